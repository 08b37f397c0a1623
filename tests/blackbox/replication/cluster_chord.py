#!/usr/bin/env python3
"""Nodes that ask their way to a key's leader (--routing chord), and what GET /route and `duramen route` tell."""

import json
import os
import sys
import urllib.parse

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Prober, RespError, check, eventually, key_of_range, main, range_of  # noqa: E402
from lib import Node  # noqa: E402

TEST_LABELS = ["long", "spread"]


def route(node, key, bucket=None):
    path = ("/buckets/%s" % bucket if bucket else "") + "/route/" + urllib.parse.quote(key, safe="")
    code, _, body = node.http("GET", path)
    check(code == 200, path, code, body)
    return json.loads(body)


def whole_ring(cluster, key="probe"):
    """Every node has an answer of the ring."""
    for node in cluster.running():
        eventually(lambda: route(node, key)["chord_hops"] is not None, what="%s asks the ring" % node.name)


def leader_of(cluster, key):
    part = cluster.running()[0].status()["ranges"][range_of(key, cluster.ranges) - 1]
    return part["leader"]


def test_a_node_alone_is_everything():
    with Node() as node:
        told = route(node, "user:1")
        name = json.loads(node.http("GET", "/status")[2])["node"]
        check(told["leader"] == name and told["replicas"] == [name] and told["path"] == [name], told)
        check(told["hops"] == told["map_hops"] == told["chord_hops"] == 0 and told["routing"] == "map", told)
        check(int(told["identifier"], 16) >> 50 == told["slot"], told)
        check(route(node, "{user:1}x")["slot"] == told["slot"], "hash tags count")
        check(route(node, "user:1", 3)["identifier"] != told["identifier"], "the bucket counts")
        check(route(node, "a/b c%\u00e9")["key"] == "a/b c%\u00e9")
        check(node.http("GET", "/route/" + "k" * 4097)[0] == 400)
        check(node.http("GET", "/buckets/nobody/route/k")[0] == 404)
        check(node.http("PUT", "/route/k", b"v")[0] == 405)


def check_route(cluster, node, key, routing):
    told = route(node, key)
    names = {each.name for each in cluster.nodes}
    leader = leader_of(cluster, key)
    check(told["leader"] == leader and told["range"] == range_of(key, cluster.ranges), told, leader)
    check(len(told["replicas"]) == 3 and set(told["replicas"]) <= names, told)
    check(told["routing"] == routing, told)
    for prefix in ("", "map_", "chord_"):
        path = told[prefix + "path"]
        check(path[0] == node.name and path[-1] == leader, path)
        check(told[prefix + "hops"] == len(path) - 1, told)
    check(told["map_hops"] == (0 if node.name == leader else 1), told)
    check(told["hops"] == told["chord_hops" if routing == "chord" else "map_hops"], told)
    return told


def test_both_ways_are_told():
    with Cluster(3) as cluster:
        whole_ring(cluster)
        for node in cluster.nodes:
            for index in range(1, cluster.ranges + 1):
                check_route(cluster, node, key_of_range(index, cluster.ranges, "k"), "map")
        told = cluster[0].run("route", "user:1", "--json")
        check(told.code == 0 and json.loads(told.out)["key"] == "user:1", told)
        told = cluster[0].run("route", "user:1")
        check(told.code == 0 and "by chord" in told.out and "leader      n" in told.out, told)
        check(cluster[0].run("route").code == 2 and cluster[0].run("route", "k" * 4097).code == 2)


def write_and_read(cluster, word, count=60):
    """Every node writes to every range, and every other reads it."""
    for node in cluster.running():
        client = node.client()
        for i in range(count):
            check(client.cmd("SET", "%s:%s:%d" % (word, node.name, i), i) == "OK", word, node.name, i)
    for node in cluster.running():
        client = node.client()
        for other in cluster.running():
            for i in range(count):
                check(client.cmd("GET", "%s:%s:%d" % (word, other.name, i)) == b"%d" % i, word, node.name, other.name, i)


def test_five_nodes_that_ask_their_way():
    with Cluster(5, args=["--routing", "chord"]) as cluster:
        whole_ring(cluster)
        write_and_read(cluster, "first")
        hops = [check_route(cluster, node, key_of_range(index, cluster.ranges, "k"), "chord")["hops"]
                for node in cluster.nodes for index in range(1, cluster.ranges + 1)]
        check(max(hops) <= 4, hops)
        # hints are wrong now, and each costs one "not here"
        names = [node.name for node in cluster.nodes]
        for index in range(1, cluster.ranges + 1):
            part = cluster[0].status()["ranges"][index - 1]
            other = next(each["name"] for each in part["replicas"] if each["name"] != part["leader"])
            eventually(lambda: cluster[0].run("leader", "transfer", other, "--range", index).code == 0,
                       what="range %d moves to %s" % (index, other))
        write_and_read(cluster, "moved")
        victim = cluster.node(leader_of(cluster, "k"))
        victim.kill9()
        for node in cluster.running():
            client = node.client()
            for index in range(1, cluster.ranges + 1):
                key = key_of_range(index, cluster.ranges, "after")
                eventually(lambda: client.cmd("SET", key, node.name) == "OK", what="%s writes %s" % (node.name, key))
        write_and_read(cluster, "without")
        victim.start()
        cluster.settle()
        write_and_read(cluster, "again")
        check(len(names) == 5)


def test_members_change_and_no_request_fails():
    with Cluster(5, args=["--routing", "chord"]) as cluster:
        whole_ring(cluster)
        leaves, stay = cluster[4], list(cluster.nodes[:4])
        with Prober(stay, cluster.ranges, pause=0.1) as prober:
            check(stay[0].run("member", "remove", leaves.name).code == 0)
            eventually(lambda: leaves.process.poll() is not None, 60, "%s has left" % leaves.name)
            cluster.nodes.remove(leaves)
            cluster.add(args=["--routing", "chord"])
            cluster.settle()
        check(not prober.errors, prober.errors)


def test_a_leader_that_hangs_is_passed_over():
    with Cluster(5, args=["--routing", "chord"]) as cluster:
        whole_ring(cluster)
        write_and_read(cluster, "before", 20)
        victim = cluster.node(leader_of(cluster, "k"))
        victim.freeze()
        for node in cluster.running():
            client = node.client()
            eventually(lambda: client.cmd("SET", "k", node.name) == "OK", 10, "%s writes" % node.name)
            check(client.cmd("GET", "k") == node.name.encode())
        victim.thaw()
        eventually(lambda: victim.client().cmd("SET", "k", "v") == "OK", what="it is back")


def test_nodes_that_route_differently():
    with Cluster(2) as cluster:
        for _ in range(3):
            cluster.add(args=["--routing", "chord"])
        cluster.settle()
        whole_ring(cluster)
        write_and_read(cluster, "mixed")
        check({route(node, "k")["routing"] for node in cluster.nodes} == {"map", "chord"})


def test_the_first_commands_keep_their_order():
    """A connection's first commands wait for the ring's answer, and go on as they came."""
    with Cluster(5, args=["--routing", "chord"]) as cluster:
        whole_ring(cluster)
        for node in cluster.nodes:
            node.term()
            node.start()
            eventually(lambda: node.client().cmd("SET", "up", "1") == "OK", what="%s is back" % node.name)
            client = node.client()
            keys = [key_of_range(index, cluster.ranges, "order") for index in range(1, cluster.ranges + 1)]
            commands = [("SET", key, i) for i in range(20) for key in keys] + [("GET", key) for key in keys]
            replies = client.pipeline(commands)
            check(not any(isinstance(reply, RespError) for reply in replies), node.name, replies[:5])
            check(replies[-len(keys):] == [b"19"] * len(keys), node.name, replies[-len(keys):])


main()
