#!/usr/bin/env python3
"""A replica catches up while clients write faster than its copy is sent. Writers are slowed and get no error, with the
default deadline and through any node. tests/cluster/test_catchup.c has the rules on a simulated clock."""

import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Clients, check, eventually, key_of_range, main  # noqa: E402

TEST_LABELS = ["long", "disk", "spread"]

RANGES = 2
ARGS = ["--memory", "64MiB", "--log-bytes", "256MiB"]  # at most 128 MiB of the log are kept for a replica
VALUE = os.urandom(100_000)
LARGE, BUSY = ("{%s}" % key_of_range(part, RANGES) for part in (1, 2))


class Writer(Clients):
    """Sends batches of SETs through one node. Each batch is followed by a pause."""

    def __init__(self, node, tag, value, batch, pause):
        self.errors = []
        self.bytes = 0
        self.threads = [threading.Thread(target=self.run, args=(node.client(), tag, value, batch, pause), daemon=True)]

    def run(self, client, tag, value, batch, pause):
        try:
            while not self.stopping:
                replies = client.pipeline([("SET", "%shot%d" % (tag, i), value) for i in range(batch)])
                self.errors += [reply for reply in replies if reply != "OK"]
                self.bytes += batch * len(value)
                time.sleep(pause)
        except Exception as error:
            self.errors.append(error)


def lead(node, part):
    def leads():
        if node.status()["ranges"][part - 1]["leader"] == node.name:
            return True
        node.run("leader", "transfer", node.name, "--range", part)
        return False

    eventually(leads, what="%s leads range %d" % (node.name, part))


def test_a_node_returns_while_another_leader_fills_the_log():
    """n1 sends the large range. Its log is filled by the busy range, which n2 leads and n3's clients write."""
    with Cluster(3, ranges=RANGES, args=ARGS) as cluster:
        first, second, third = cluster
        check(third.term() == 0)
        lead(first, 1)
        lead(second, 2)
        client = first.client()
        for i in range(300):
            client.must("SET", "%s%d" % (LARGE, i), VALUE)
        check(first.run("move", "limit", "2MiB").code == 0)
        with Writer(first, LARGE, VALUE[:1000], 1, 0.02) as quiet:
            with Writer(second, BUSY, VALUE, 10, 0.02) as before:
                eventually(lambda: before.bytes > 150 << 20 or before.errors, what="the log has lost what n3 lacks")
            third.start()
            with Writer(third, BUSY, VALUE, 10, 0.02) as busy:
                goal = first.status()["ranges"][0]["committed"]
                eventually(lambda: third.status()["ranges"][0]["applied"] > goal and cluster.unsettled() is None,
                           what="n3 has caught up")
        errors = before.errors + quiet.errors + busy.errors
        check(not errors, "writers were refused", errors[:3])
        sent = first.metric("duramen_snapshots_sent_total"), first.metric("duramen_snapshot_bytes_total")
        check(sent[1] < 1.5 * 300 * len(VALUE), "the large range was sent once", sent)
        check(not any("is full" in node.stderr() for node in cluster), "no log speaks of a full disk")
        cluster.caught_up()
        copy = third.client()
        copy.must("READONLY")
        check(all(copy.must("GET", "%s%d" % (LARGE, i)) == VALUE for i in range(300)), "n3 has every value")
        print("%d MB were written during the catch-up" % (busy.bytes // 1_000_000))


def test_a_damaged_replica_of_a_busy_range_is_repaired():
    with Cluster(3, ranges=RANGES, args=ARGS) as cluster:
        first, second, third = cluster
        client, marked = first.client(), os.urandom(1000)
        for i in range(300):
            client.must("SET", "%s%d" % (LARGE, i), VALUE)
        client.must("SET", LARGE, marked)
        cluster.caught_up()
        check(third.term() == 0)
        with open(os.path.join(third.data, "db", "data.mdb"), "r+b") as store:
            store.seek(store.read().index(marked))
            store.write(bytes([marked[0] ^ 1]))
        lead(first, 1)
        check(first.run("move", "limit", "2MiB").code == 0)
        with Writer(second, LARGE, VALUE, 10, 0.02) as busy:
            third.start()
            copy = third.client()
            copy.must("READONLY")
            copy.cmd("GET", LARGE)  # finds the damage
            eventually(lambda: third.metric("duramen_snapshots_received_total") > 0, what="n3 has a snapshot")
            goal = first.status()["ranges"][0]["committed"]
            eventually(lambda: third.status()["ranges"][0]["applied"] > goal and cluster.unsettled() is None,
                       what="n3 has caught up")
        check(not busy.errors, "the writer was refused", busy.errors[:3])
        check(third.metric("duramen_snapshots_received_total") == 1, "one snapshot was enough")
        check(copy.must("GET", LARGE) == marked)


main()
