#!/usr/bin/env python3
"""Buckets of mode quorum while nodes are killed, frozen and cut off: whatever clients of all nodes saw is linearizable
for each key, and those of living nodes notice nothing of a minority that is gone.

    DURAMEN_LONG=1 CLUSTER_SEED=7 cluster_quorum.py       50,000 operations on each cluster
    CLUSTER_MOVES=0 cluster_quorum.py                     ranges stay where they are, and no node is replaced
"""

import contextlib
import os
import statistics
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Prober, RespError, can_cut, check, in_time, main, number, take_seed  # noqa: E402
from lib import skip  # noqa: E402
from cluster_load import KEYS_OF_A_KIND, Load  # noqa: E402
from cluster_trouble import Trouble  # noqa: E402

TEST_LABELS = ["long"]

BUCKET = "q"
FAULT_SECONDS = number("CLUSTER_SECONDS", 20)
OPERATIONS = number("CLUSTER_OPERATIONS", 50000 if os.environ.get("DURAMEN_LONG") else 6000)
MOVES = number("CLUSTER_MOVES", 1)
GAP = 0.25  # seconds; that a leader is frozen is noticed after 0.6 at least


def make_bucket(cluster):
    check(cluster.client(0).must("BUCKET", "CREATE", BUCKET, "MODE", "quorum") == "OK")
    for node in cluster:
        node.enter(BUCKET)


def keep_in_place(cluster):
    """No range is on its way, and none will be."""
    while cluster[0].run("move", "pause").code != 0 or cluster.unsettled():
        check(cluster[0].run("move", "resume").code == 0)
        cluster.settle()


class QuorumLoad(Load):
    """Commands that such a bucket takes: no write depends on what was there. Half of them are about one key, as reads can
    only contradict each other while a write is under way."""

    def __init__(self, cluster, clients, seed, name="q"):
        super().__init__(cluster, clients, seed, name, BUCKET)

    def _step(self, client, name, at, value, dice):
        kind = dice.random()
        registers = ["r%s%d" % (at[: at.rfind(":") + 1], i) for i in range(KEYS_OF_A_KIND)]
        popular = registers[int(KEYS_OF_A_KIND * dice.random() ** 4)]
        if kind < 0.45:
            return self._one(client, name, popular, "GET", (), ("GET",))
        if kind < 0.65:
            return self._one(client, name, popular, "SET", (value,), ("SET",))
        others = dice.sample(registers, 3)
        if kind < 0.73:
            return self._together(client, name, [(key, "GET") for key in others], "MGET", *others)
        if kind < 0.81:
            pairs = [word for key in others for word in (key, value)]
            return self._together(client, name, [(key, "SET", value) for key in others], "MSET", *pairs)
        # keys that are removed, too
        if kind < 0.88:
            return self._one(client, name, "d" + at, "GET", (), ("GET",))
        if kind < 0.95:
            return self._one(client, name, "d" + at, "SET", (value,), ("SET",))
        # its answer says what was there shortly before, and is not judged
        return self._together(client, name, [("d" + at, "SET", None)], "DEL", "d" + at)

    def _together(self, client, name, operations, *command):
        """A command on several keys, each of which is judged by itself."""
        self.used.update(key for key, *_ in operations)
        with contextlib.ExitStack() as stack:
            begun = [stack.enter_context(self.history.begin(name, *operation)) for operation in operations]
            reply = client.cmd(*command)
            refused = isinstance(reply, RespError)
            if refused and not self._refusal(reply):
                return False
            for i, operation in enumerate(begun):
                if refused:
                    operation.failed()
                else:
                    operation.ok(reply[i] if isinstance(reply, list) else reply)
        return True


def is_linearizable(count, seed):
    with Cluster(count, can_cut(), ["--memory", "64MiB"]) as cluster:
        if not MOVES:
            keep_in_place(cluster)
        make_bucket(cluster)
        trouble = Trouble(cluster, seed)
        with QuorumLoad(cluster, 3 * count, seed, "q%d-" % count) as load:
            trouble.run(time.monotonic() + FAULT_SECONDS)
            while load.history.counts["ok"] < OPERATIONS and not load.failures:
                trouble.run(time.monotonic() + 1)
        print("  %d nodes: trouble %s" % (count, trouble.counts), flush=True)
        cluster.settle(60)
        load.read_all([node.enter(BUCKET) for node in cluster])
        print("  " + load.judge(OPERATIONS), flush=True)


def test_linearizable_under_faults():
    seed = take_seed("CLUSTER_SEED")
    print("links are %s" % ("cut too" if can_cut() else "not cut here"), flush=True)
    for count in (3, 5):
        is_linearizable(count, seed)


def test_linearizable_while_ranges_move():
    """One node leaves, one dies for good, and a new one takes over."""
    if not MOVES:
        skip("CLUSTER_MOVES is 0")
    with Cluster(5, can_cut(), ["--memory", "64MiB", "--replace-after", "2s"]) as cluster:
        make_bucket(cluster)
        with QuorumLoad(cluster, 15, take_seed("CLUSTER_SEED"), "m") as load:
            cluster.replace_two()
        cluster.settle(60, nodes=cluster.running())
        load.read_all([node.enter(BUCKET) for node in cluster.running()])
        print("  " + load.judge(500), flush=True)


def test_a_node_that_was_frozen_takes_part_again():
    """However long its writes have waited."""
    with Cluster(3, can_cut(), ranges=8) as cluster:
        make_bucket(cluster)
        frozen, lost, witness = cluster
        with Prober(cluster.nodes, cluster.ranges, 0.01, BUCKET) as prober:
            for _ in range(2):
                prober.wait_all(time.monotonic())
                frozen.freeze()
                time.sleep(3)  # longer than a node waits for its log
                frozen.thaw()
        cluster.settle(60)
        lost.kill9()
        for node in (frozen, witness):
            check(node.enter(BUCKET).must("SET", "k", node.name) == "OK")


# ---- no gap ----


def longest(prober, since):
    """Of all requests that were under way then, or came later."""
    return max(done - sent for acks in prober.acknowledged.values() for sent, done in acks if done > since)


def gap_of(cluster, faults):
    """The longest request at living nodes while others fail. The bucket with leaders beside it says how long the test has
    to look, and what the gap would be."""
    lost = [cluster.busiest()]
    lost += [node for node in cluster if node is not lost[0]][: len(faults) - 1]
    living = [node for node in cluster if node not in lost]
    with contextlib.ExitStack() as stack:
        writes, reads, led = [
            stack.enter_context(Prober(living, cluster.ranges, 0.05, *which))
            for which in ((BUCKET,), (BUCKET, True), (0,))]
        for prober in (writes, reads, led):
            prober.wait_all(time.monotonic())
        since = time.monotonic()
        for node, fault in zip(lost, faults):
            fault(node)
        elected = led.wait_all(since) - since
        for prober in (writes, reads):
            prober.wait_all(since)
    for node in lost:
        if node.frozen:
            node.thaw()
        else:
            node.start()
    check(not writes.errors and not reads.errors, "refused", writes.errors[:3], reads.errors[:3])
    found = longest(writes, since), longest(reads, since)
    print("  %d nodes, %s: longest write %.0f ms, read %.0f ms; with leaders all can be written after %.0f ms" % (
        len(cluster), " and ".join(fault.__name__ for fault in faults), found[0] * 1000, found[1] * 1000,
        elected * 1000), flush=True)
    return max(found)


def killed(node):
    node.kill9()


def frozen(node):
    node.freeze()


def test_a_lost_minority_makes_no_gap():
    """What the machine does meanwhile may make one request wait; what the nodes do would do so each time."""
    for count, faults in ((3, (killed,)), (3, (frozen,)), (5, (killed, frozen))):
        with Cluster(count, can_cut(), ["--replicas", count], ranges=8, settle=False) as cluster:
            cluster.settle(60, count)
            make_bucket(cluster)
            gaps = []
            for _ in range(3):
                cluster.settle(60, count)
                gaps.append(gap_of(cluster, faults))
            in_time(statistics.median(gaps) < GAP, "clients of living nodes waited", gaps)


main()
