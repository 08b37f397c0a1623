#!/usr/bin/env python3
"""Nodes that all get the same --join list found one cluster if all have empty folders, and never a second one."""

import concurrent.futures
import contextlib
import os
import socket
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, ClusterNode, NodeExited, check, eventually, main  # noqa: E402
from lib import labels  # noqa: E402

SMALL = ["--memory", "16MiB", "--log-bytes", "256MiB", "--ranges", "2"]
SOON = ["--join-timeout", "1s"]


def free_addresses(count):
    with contextlib.ExitStack() as stack:
        return ["127.0.0.1:%d" % stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def new_node(cluster, peer, seeds, flags=()):
    node = ClusterNode(cluster, "n" + peer.split(":")[1], seeds, SMALL + list(flags))
    node.addresses["--peer"] = peer
    cluster.nodes.append(node)
    return node


def start_together(nodes):
    """For each, None or what it has said before it ended."""
    def start(node):
        try:
            node.start()
        except NodeExited as error:
            check(error.code == 1, error)
            return node.stderr()
        return None

    with concurrent.futures.ThreadPoolExecutor(len(nodes)) as pool:
        return list(pool.map(start, nodes))


def test_one_list_for_all():
    with Cluster(0, settle=False) as cluster:
        peers = free_addresses(3)
        nodes = [new_node(cluster, peer, peers) for peer in peers]
        check(start_together(nodes) == [None] * 3)
        cluster.settle()
        check(["starts a new cluster" in node.stderr() for node in nodes] == [True, False, False])

        # the first two lose their folders, and the third, which has the data, is silent
        for node in nodes:
            node.kill9()
        for said in start_together([new_node(cluster, peer, peers, SOON) for peer in peers[:2]]):
            check(said is not None and "within 1 second" in said and "all nodes of --join run" in said, said)


def test_lists_that_differ_found_nothing():
    with Cluster(0, settle=False) as cluster:
        a, b, c, d, alone = free_addresses(5)
        lists = {a: [a, b], b: [b, a], c: [c, d], d: [c, d, "127.0.0.1:1"], alone: [alone]}
        for said in start_together([new_node(cluster, peer, seeds, SOON) for peer, seeds in lists.items()]):
            check(said is not None and "within 1 second" in said, said)


def fewest_voters(node):
    return min(sum(each["role"] == "voter" for each in group["replicas"]) for group in node.status()["ranges"])


def test_two_of_three_listed_voters_elect_a_leader():
    """The promotion of a new voter takes a moment, in which the founder is still needed for every majority."""
    with Cluster(3, ranges=64, settle=False) as cluster:
        eventually(lambda: all(fewest_voters(node) == 3 for node in cluster))
        cluster[0].kill9()
        eventually(lambda: all(group["leader"] in ("n2", "n3") for group in cluster[1].status()["ranges"]), 10)


@labels("long")
def test_a_listed_majority_elects_a_leader_whoever_dies_after_the_joins():
    for count, victims in (3, [1]), (3, [2]), (5, [0]), (5, [4]), (5, [0, 1]):
        with Cluster(count, ranges=64, args=["--replicas", count], settle=False) as cluster:
            eventually(lambda: all(fewest_voters(node) == count for node in cluster))
            for victim in victims:
                cluster[victim].kill9()
            alive = [node.name for node in cluster.running()]
            eventually(lambda: all(group["leader"] in alive for group in cluster.running()[0].status()["ranges"]), 10)


main()
