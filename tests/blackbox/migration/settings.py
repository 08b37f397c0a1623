#!/usr/bin/python3
"""The switch names the settings of the source that differ, and carries them if asked. Debian's Python has python3-jsonschema."""

import json
import os
import shlex
import sys
from typing import Any

import jsonschema

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, private  # noqa: E402
from lib import SOURCE, Client, Node, check, eventually, labels, main, skip  # noqa: E402
from redis_peers import PEERS, SMALL, Background, Peer, duramen, pairs, read  # noqa: E402

CHANGED = {"maxmemory": "104857600", "maxmemory-policy": "allkeys-lfu", "notify-keyspace-events": "g$K", "timeout": "300",
           "busy-reply-threshold": "9000", "stream-node-max-entries": "7", "acl-pubsub-default": "allchannels",
           "tracking-table-max-keys": "5", "client-output-buffer-limit": "pubsub 1 2 3"}
FLAGS = [word for name, value in CHANGED.items() for word in ("--" + name, *value.split())]


def switch(peer: Peer, node: Node, *flags: str) -> dict[str, Any]:
    with Background(node, "follow", peer.url) as follower:
        follower.catch_up(peer)
        done = duramen(node, "follow", "--promote", "--pause", "--json", *flags)
    result: dict[str, Any] = json.loads(done.out)
    check(all(each["problem"] in done.err for each in result["settings"] if "problem" in each), "a failure is no warning", done)
    jsonschema.validate(result, json.loads(read(os.path.join(SOURCE, "docs", "schemas", "follow.json"))))
    return result


def check_changed(client: Client, names: Any = CHANGED) -> None:
    for name in names:
        check(client.must("CONFIG", "GET", name)[1].decode().endswith(CHANGED[name]), name)


def quota(node: Node, bucket: int) -> tuple[object, object]:
    info = dict(pairs(node.client().must("BUCKET", "INFO", bucket)))
    return info.get(b"max_bytes", 0), info.get(b"eviction", b"noeviction")


def test_the_defaults_do_not_differ() -> None:
    for program in PEERS:
        with Peer(program=program) as peer, Node(args=SMALL) as node:
            result = switch(peer, node, "--carry-settings")
            check(result["settings"] == [] and "settings_unread" not in result, result)
            duramen(node, "follow", "--promote", "--force", "--carry-settings", code=2, says="without --force")


def test_the_printed_commands_and_flags_work() -> None:
    with Peer(*FLAGS, "--databases", 2000, "--proto-max-bulk-len", "1gb") as peer, Node(args=SMALL) as node:
        result = switch(peer, node)
        found = {each["name"]: each for each in result["settings"]}
        check(set(found) == {*CHANGED, "databases", "proto-max-bulk-len"} and not any(each["carried"] for each in found.values()), found)
        check(quota(node, 0) == (0, b"noeviction") and "client-memory" in found["proto-max-bulk-len"]["advice"])
        commands = [line.strip() for line in result["done"].splitlines() if line.startswith("  ") and "ACL" not in line]
        check(set(commands) == {found[name]["command"] for name in CHANGED}, commands)
        node.client().must_all([shlex.split(command) for command in commands])
        check_changed(node.client())
        flagged = {name: each["flag"] for name, each in found.items() if "flag" in each}
        check(all(flag in result["done"] for flag in flagged.values()))
        node.args += shlex.split(" ".join(flagged.values()))
        node.restart()
        check_changed(node.client(), {*flagged, "maxmemory", "maxmemory-policy"} - {"databases"})
        node.client().must("SELECT", 1023)


def test_a_quota_that_would_evict_is_not_carried() -> None:
    """Redis compresses the list, so it fits into its maxmemory there. Without CONFIG, INFO has the limit."""
    limit = ["--maxmemory", "5mb", "--maxmemory-policy", "allkeys-lru"]
    with Peer(*limit, "--list-compress-depth", 1, "--rename-command", "CONFIG", "") as peer:
        peer.client.must_all([("RPUSH", "list", *[b"x" * 1000] * 10)] * 700 + [("SELECT", 2), ("SET", "k", 1), ("SELECT", 0)])
        with Node(args=SMALL) as node:
            result = switch(peer, node, "--carry-settings")
            check([(each["bucket"], each["carried"]) for each in result["settings"]] == [(0, False)] * 2 + [(2, True)] * 2, result)
            check("would evict keys" in result["settings"][0]["problem"] and "NOT carried" in result["done"], result)
            check("INFO" in result["settings_unread"] and result["settings_unread"] in result["done"], result)
            check([quota(node, bucket) for bucket in range(3)] == [(0, b"noeviction")] * 2 + [(5 << 20, b"allkeys-lru")])
            check(node.client().must("LLEN", "list") == 7000)


def test_a_policy_of_redis_8_6_becomes_the_nearest_one() -> None:
    for program in PEERS:
        with Peer("--maxmemory", "100mb", program=program) as peer, Node(args=SMALL) as node:
            if peer.client.cmd("CONFIG", "SET", "maxmemory-policy", "allkeys-lrm") == "OK":
                check("'allkeys-lrm' at the source" in switch(peer, node, "--carry-settings")["done"])
                check(quota(node, 0) == (100 << 20, b"allkeys-lru"))
                return
    skip("PEERS names no Redis 8.6")


@labels("long")
def test_a_bucket_is_measured_whole() -> None:
    """Counting so many keys takes a while, and only the last of them exceed the limit."""
    with Peer() as peer, Node() as node:
        peer.client.must("DEBUG", "POPULATE", 1000000)
        with Background(node, "follow", peer.url) as follower:
            follower.catch_up(peer)
            peer.client.must("CONFIG", "SET", "maxmemory", "20mb", "maxmemory-policy", "volatile-lru")
            duramen(node, "follow", "--promote", "--pause", "--carry-settings", says="NOT carried")
        check(quota(node, 0) == (0, b"noeviction"))


@labels("long")
def test_carried_settings_reach_all_nodes() -> None:
    private()
    with Peer(*FLAGS) as peer, Cluster(3, args=SMALL) as cluster:
        result = switch(peer, cluster[0], "--carry-settings")
        check(all(each["carried"] for each in result["settings"]) and "to 3 of the nodes" in result["done"], result)
        cluster[0].kill9()
        cluster.wait_writable(cluster[1])
        for node in (cluster[1], cluster[2]):
            check_changed(node.client())
        cluster[0].start()
        eventually(lambda: cluster.client().must("CONFIG", "GET", "notify-keyspace-events")[1] == b"g$K", what="n1 learns the classes")


@labels("long")
def test_a_node_that_is_down_is_named() -> None:
    private()
    with Peer("--timeout", 300) as peer, Cluster(3, args=SMALL) as cluster:
        cluster[2].kill9()
        cluster.wait_writable(cluster[0])
        [timeout] = switch(peer, cluster[0], "--carry-settings")["settings"]
        check(not timeout["carried"] and cluster[2].http_address in timeout["problem"], timeout)
        check_changed(cluster.client(1), ["timeout"])


main()
