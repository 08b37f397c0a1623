#!/usr/bin/env python3
"""The tips of COMMAND INFO: they are those of Redis, and a cluster client that acts on them gets right results."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import STAY_SPREAD, Cluster  # noqa: E402
from lib import Client, Node, check, eventually, labels, main, skip  # noqa: E402
from redis_peers import PEERS, Peer  # noqa: E402


def all_tips(client: Client) -> dict[str, list[str]]:
    rows = [row for command in client.must("COMMAND") for row in [command, *command[9]]]
    return {row[0].decode(): [tip.decode() for tip in row[7]] for row in rows}


@labels("quick")
def test_on_one_node() -> None:
    with Node() as node, node.client() as client:
        tips = all_tips(client)
    for name, wanted in {"get": "", "ttl": "nondeterministic_output", "command": "nondeterministic_output_order", "command|count": "",
                         "scan": "nondeterministic_output request_policy:special response_policy:special", "script": "",
                         "dbsize": "request_policy:all_shards response_policy:agg_sum", "mget": "request_policy:multi_shard",
                         "function|load": "request_policy:all_shards response_policy:all_succeeded", "set": ""}.items():
        check(tips[name] == wanted.split(), name, tips[name])


@labels("long")
def test_all_are_those_of_redis_8_8() -> None:
    for program in PEERS:
        with Peer(program=program) as peer:
            if peer.info("redis_version").startswith("8.8."):
                theirs = all_tips(peer.client)
                break
    else:
        skip("PEERS names no Redis 8.8")
    with Node() as node, node.client() as client:
        different = {name: (tips, theirs[name]) for name, tips in all_tips(client).items() if tips != theirs.get(name, tips)}
    check(not different, different)


def run_by_tips(cluster: Cluster, name: str, *arguments: object) -> list[object]:
    """The replies of the nodes that the request policy names."""
    first = cluster[0].client()
    tips = all_tips(first)[name]
    arcs = first.must("CLUSTER", "SLOTS")
    masters = {arc[2][1] for arc in arcs}
    check(len(masters) > 1, arcs)
    ports = masters if "request_policy:all_shards" in tips else {node.resp_port for node in cluster} \
        if "request_policy:all_nodes" in tips else {cluster[0].resp_port}
    return [Client(port).must(*name.split("|"), *arguments) for port in ports]


@labels("long", "spread")
def test_a_cluster_client_gets_right_results() -> None:
    keys = [b"key%d" % i for i in range(20)]
    for mode in ("auto", "yes"):
        with Cluster(3, ranges=4, args=[*STAY_SPREAD, "--redis-cluster", mode]) as cluster:
            eventually(lambda: len({arc[2][1] for arc in cluster[0].client().must("CLUSTER", "SLOTS")}) > 1)
            for key in keys:
                check(cluster[0].http("PUT", "/kv/" + key.decode(), b"v")[0] < 300)
            check(sum(run_by_tips(cluster, "dbsize")) == len(keys), mode)
            check(sorted(sum(run_by_tips(cluster, "keys", "*"), [])) == sorted(keys), mode)
            library = "#!lua name=one\nredis.register_function('one', function() return 1 end)"
            check(set(run_by_tips(cluster, "function|load", library)) == {b"one"})
            check(set(run_by_tips(cluster, "function|delete", "one")) == {"OK"})
            check(run_by_tips(cluster, "acl|setuser", "ann") == ["OK"] * 3)
            check(set(run_by_tips(cluster, "acl|deluser", "ann")) == {1})
            check(set(run_by_tips(cluster, "flushall")) == {"OK"} and sum(run_by_tips(cluster, "dbsize")) == 0)


main()
