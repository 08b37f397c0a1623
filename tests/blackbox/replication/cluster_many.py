#!/usr/bin/env python3
"""More members than have a replica of range 0: the others know the cluster from copies, and nobody can tell."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, eventually, main  # noqa: E402
from lib import labels  # noqa: E402

TEST_LABELS = ["spread"]

NODES = 9
INFORMED = 5  # voters of range 0 and its observers


def informed_by(node):
    return {replica["name"] for replica in node.status()["meta"]["replicas"]}


def knows_all(node, names, ranges):
    """It sees all members alive, how they are doing, and a leader of every range."""
    status = node.status()
    members = {member["name"]: member for member in status["members"]}
    return (set(members) == names
            and all(member["state"] == "alive" and "load" in member for member in members.values())
            and len(status["ranges"]) == ranges
            and all(part["leader"] in names and len(part["replicas"]) >= 3 for part in status["ranges"] + [status["meta"]]))


@labels("long")
def test_nine_nodes():
    with Cluster(NODES, ranges=32, settle=False) as cluster:
        names = {node.name for node in cluster}
        for node in cluster:
            eventually(lambda node=node: knows_all(node, names, 32), 60, "%s knows the whole cluster" % node.name)
        eventually(lambda: len(informed_by(cluster[0])) == INFORMED, 60, "few replicas of range 0")
        outsiders = [node for node in cluster if node.name not in informed_by(cluster[0])]
        check(len(outsiders) == NODES - INFORMED, [node.name for node in outsiders])
        check(all(node.metric("duramen_table_copies_total") > 0 for node in outsiders), "they have copies")

        for i, node in enumerate(cluster):
            node.client().must("SET", "key%d" % i, str(i))
        for node in cluster:
            for i in range(NODES):
                check(node.client().cmd("GET", "key%d" % i) == str(i).encode(), node.name, i)

        # a bucket that an outsider has made is known to the next one at once
        maker, other = outsiders[0], outsiders[-1]
        client = maker.client()
        client.must("SELECT", "orders")
        client.must("SET", "first", "1")
        client = other.client()
        client.must("SELECT", "orders")
        check(client.cmd("GET", "first") == b"1")

        # one that comes back has nothing in memory, and asks
        maker.kill9()
        maker.start()
        eventually(lambda: knows_all(maker, names, 32), what="it knows the cluster again")
        client = maker.client()
        client.must("SELECT", "orders")
        check(client.cmd("GET", "first") == b"1")

        # the leader of range 0 leaves, by the word of an outsider, who hears of it as well
        leader = cluster.node(cluster[0].status()["meta"]["leader"])
        done = other.run("member", "remove", leader.name)
        check(done.code == 0, done)
        rest = names - {leader.name}
        eventually(
            lambda: {member["name"] for member in other.status()["members"] if member["state"] != "left"} == rest,
            90, "the member is gone from an outsider's table")
        for i in range(NODES):
            check(other.client().cmd("GET", "key%d" % i) == str(i).encode(), "a key after the removal", i)


main()
