#!/usr/bin/env python3
"""Who holds and leads what: balance, leads that go home, weights, and the copies of a node that does not come back."""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Prober, check, eventually, key_of_range, main  # noqa: E402

TEST_LABELS = ["long", "spread"]


def copies(cluster, index=0):
    """How many voters' copies each node has."""
    counts = {node.name: 0 for node in cluster}
    for part in cluster.status(index)["ranges"]:
        for replica in part["replicas"]:
            counts[replica["name"]] += replica["role"] == "voter"
    return counts


def even(counts):
    return max(counts.values()) - min(counts.values()) <= 1


def placed(cluster, voters=3):
    """Every range has so many voters, and nobody is on the way."""
    return all([replica["role"] for replica in part["replicas"]] == ["voter"] * voters
               for part in cluster.status(cluster.nodes.index(cluster.running()[0]))["ranges"])


def test_leaders_spread_by_themselves_and_no_client_notices():
    ranges = 16
    with Cluster(3, ranges=ranges) as cluster:
        with Prober(cluster.nodes, ranges) as prober:
            polls = []

            def is_even():
                polls.append((time.monotonic(), cluster.leaders()))
                return even(polls[-1][1])

            eventually(is_even, 60, "every node leads 5 or 6 ranges")
            took = time.monotonic() - max(asked for asked, leaders in polls if leaders == polls[0][1])
            moved = max(polls[0][1].values()) - max(polls[-1][1].values())
        gaps = []
        for acknowledged in prober.acknowledged.values():
            ends = sorted(end for _, end in acknowledged)
            gaps += [later - earlier for earlier, later in zip(ends, ends[1:])]
        writes = sum(len(acknowledged) for acknowledged in prober.acknowledged.values())
        print("%s after %.1f s; %d writes, %d errors, the longest without one in a range %.0f ms" % (
            cluster.leaders(), took, writes, len(prober.errors), max(gaps) * 1000), flush=True)
        check(not prober.errors, "a hand-over costs no client an error", prober.errors[:3])
        check(took >= (moved - 2) / 10, "they go one by one, ten a second", took, moved)

        # where the operator wants them they stay, unless the placement has changed in the last ten seconds
        time.sleep(max(0, polls[0][0] + 11 - time.monotonic()))
        target = cluster[2]
        eventually(lambda: cluster[0].run("leader", "transfer", target.name).code == 0 and
                   cluster.leaders()[target.name] == ranges, what="n3 leads all")
        time.sleep(8)
        check(cluster.leaders()[target.name] == ranges, "nothing moves back", cluster.leaders())
        # until the others start anew, as after maintenance
        for node in cluster.nodes[:2]:
            node.term()
            node.start()
            cluster.settle()
        eventually(lambda: even(cluster.leaders()), 60, "all of them lead again")


def test_five_nodes_are_even_and_a_sixth_takes_its_share():
    ranges = 64
    with Cluster(5, ranges=ranges, settle=False) as cluster:
        with Prober(list(cluster.nodes), ranges, pause=0.2) as prober:
            eventually(lambda: placed(cluster) and set(copies(cluster).values()) == {38, 39}, 60, "38 or 39 copies each")
            eventually(lambda: set(cluster.leaders().values()) == {12, 13}, 90, "12 or 13 leads each")
            before = {part["id"]: {replica["name"] for replica in part["replicas"]} for part in cluster.status()["ranges"]}
            began = time.monotonic()
            cluster.add()
            eventually(lambda: placed(cluster) and set(copies(cluster).values()) == {32}, 60, "32 copies each")
            copied = time.monotonic() - began
            eventually(lambda: even(cluster.leaders()), 60, "10 or 11 leads each")
        moved = sum(len({replica["name"] for replica in part["replicas"]} - before[part["id"]])
                    for part in cluster.status()["ranges"])
        print("a sixth node: %d of 192 copies moved within %.1f s, leads were even after %.1f s" % (
            moved, copied, time.monotonic() - began), flush=True)
        check(moved == 32, "nothing moves that need not", moved)
        check(not prober.errors, "and no request fails", prober.errors[:3])


def test_copies_follow_the_weights():
    with Cluster(4, ranges=64, settle=False) as cluster:
        eventually(lambda: placed(cluster) and set(copies(cluster).values()) == {48}, 60, "48 copies each")
        cluster.add(args=["--weight", "2.5"])
        check(cluster.status()["members"][-1]["weight"] == 2.5)
        # 192 copies over a weight of 6.5, but nobody has more than all 64
        eventually(lambda: placed(cluster) and copies(cluster)["n5"] == 64, 90, "n5 has every range")
        check(all(copies(cluster)[node.name] == 32 for node in cluster.nodes[:4]), copies(cluster))
        # a weight is what the node says at its start
        cluster[4].term()
        cluster[4].args[-1] = "1"
        cluster[4].start()
        eventually(lambda: cluster.status()["members"][-1]["weight"] == 1, what="the others know it")
        eventually(lambda: placed(cluster) and even(copies(cluster)), 90, "38 or 39 copies each")


def test_a_dead_node_is_replaced_and_gets_work_again():
    ranges = 16
    with Cluster(5, ranges=ranges, args=["--replace-after", "5s"]) as cluster:
        eventually(lambda: placed(cluster) and even(copies(cluster)), 60, "an even cluster")
        client = cluster.client(0)
        values = {key_of_range(1 + i % ranges, ranges, "k%d" % i): str(i) for i in range(400)}
        for key, value in values.items():
            client.must("SET", key, value)
        victim = cluster[3]
        victim.kill9()
        began = time.monotonic()
        eventually(lambda: placed(cluster) and copies(cluster)[victim.name] == 0, 60, "three live voters everywhere")
        print("replaced %.1f s after its death: %s" % (time.monotonic() - began, copies(cluster)), flush=True)
        check(even({name: count for name, count in copies(cluster).items() if name != victim.name}), copies(cluster))
        # now another one may die, whichever it is
        cluster[4].kill9()
        cluster.wait_writable(cluster[0], 15)
        for key, value in values.items():
            check(client.cmd("GET", key) == value.encode(), "lost", key)
        cluster[4].start()
        victim.start()
        eventually(lambda: placed(cluster) and even(copies(cluster)), 90, "all five have their share again")
        for key, value in values.items():
            check(victim.client().cmd("GET", key) == value.encode(), "lost", key)


def test_nobody_replaces_a_node_that_only_restarts_or_whose_copies_fit_nowhere():
    with Cluster(3, ranges=8, args=["--replace-after", "1s"]) as cluster:
        cluster[2].kill9()
        eventually(lambda: cluster.members()["n3"] == "dead", what="n3 looks dead")
        time.sleep(4)
        check(copies(cluster) == {"n1": 8, "n2": 8, "n3": 8}, "nobody else could have them", copies(cluster))
        cluster[2].start()
        cluster.settle()


main()
