#!/usr/bin/env python3
"""Changefeeds and tracked keys through any node, while nodes are killed, and beyond what memory has."""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import tracking  # noqa: E402
from cluster import Cluster, Failures, answered, check, main  # noqa: E402
from server.idle import full_slots  # noqa: E402
from lib import Node, PushReply, eventually  # noqa: E402
from watch import Watch, kinds_of_events  # noqa: E402

TEST_LABELS = ["long", "io"]

KEYS = 40


class Counters:
    """Keys that count from 1: each event must have the next number of its key."""

    def __init__(self):
        self.written = 0
        self.seen, self.versions = {}, {}

    def write(self, node, rounds):
        with node.client() as client:
            for _ in range(rounds):
                failures, began = Failures(), time.monotonic()
                for reply in client.pipeline([("INCR", "c%d" % key) for key in range(KEYS)]):
                    if not isinstance(reply, int):
                        failures.add(began, reply)
                failures.check()
                self.written += KEYS

    def heed(self, watch, leave=0):
        while sum(self.seen.values()) < self.written - leave:
            event = watch.next()
            key = event.get("key")
            check(event.get("value") == str(self.seen.get(key, 0) + 1), event, self.seen.get(key))
            check(event["version"] > self.versions.get(key, 0), event)
            self.seen[key], self.versions[key] = int(event["value"]), event["version"]


def test_five_nodes_with_kills():
    with Cluster(5) as cluster:
        with cluster[1].client() as client:
            kinds_of_events(cluster[4], client)
        counters = Counters()
        with Watch(cluster[4], "c") as watch:
            counters.write(cluster[0], 3)
            cluster[1].kill9()
            counters.write(cluster[0], 3)
            counters.heed(watch, leave=25)
            cluster[1].start()
            cluster.settle(120)
            cluster[4].kill9()
        for via in (1, 2, 3):
            counters.write(cluster[0], 2)
            with Watch(cluster[via], "c", watch.position) as watch:
                counters.heed(watch, leave=25)
        for node in cluster.running():
            node.kill9()
        for node in cluster:
            node.start()
        cluster.settle(120)
        with Watch(cluster[4], "c", watch.position) as watch, cluster[2].client() as client:
            counters.heed(watch)
            for flush in ("FLUSHDB", "FLUSHALL", "FLUSHDB"):
                client.must_all([("SET", "c%d" % key, "old") for key in range(3)])
                client.must(flush)
                client.must_all([("SET", "c%d" % key, "new") for key in range(KEYS)])
                check([event.get("value") for event in watch.take(4 + KEYS)] == ["old"] * 3 + [None] + ["new"] * KEYS)


def test_tracking_through_another_node():
    with Cluster(3) as cluster:
        with cluster[0].client() as writer:
            for part in tracking.PARTS:
                part(cluster[2], writer)
        with tracking.tracked(cluster[2]) as client, cluster[1].client() as writer:
            keys = [b"k%d" % i for i in range(KEYS)]
            client.must_all([("GET", key) for key in keys[:2]])
            cluster[0].kill9()
            answered(writer, "SET", keys[0], 1)
            check(tracking.told(client) in (keys[:1], None))
            while isinstance(client.cmd("GET", keys[1]), PushReply):
                pass
            with Watch(cluster[2]) as watch:
                cluster[1].kill9()
                check(tracking.told(client) is None, "a node that is cut off does not say so")
                while watch.block().get("event") != "stalled":
                    pass
            check(cluster[2].http("GET", "/watch")[0] == 503)


def memory_of(node):
    with node.client() as client:
        return int(client.must("INFO", "clients").split(b"client_memory:")[1].split()[0])


def with_full_size_wal(node):
    """A new node reuses its small WAL files while it makes the full-size ones, and a watcher then gets `reset`."""
    with node.client() as client:
        client.must_all([("SET", "filler", "v" * 20000)] * 200)
    eventually(lambda: full_slots(node) >= 2, what="the WAL has two full-size files")
    return node


def test_a_slow_watcher_is_read_for_from_the_log():
    value = "v" * 20000
    with Node(args=("--memory", "32MB")) as node, node.client() as client, Watch(with_full_size_wal(node)) as watch:
        for first in range(0, 4000, 100):
            client.must_all([("SET", "k%d" % i, value) for i in range(first, first + 100)])
        check(memory_of(node) < 2 << 20, memory_of(node))
        keys = set()
        for _ in range(4000):
            event = watch.next()
            check(event.get("value") == value, event.get("reason"))
            keys.add(event["key"])
        check(len(keys) == 4000)


def test_positions_that_do_not_fit():
    with Node() as node, Node() as other:
        with Watch(node) as watch:
            position = watch.position
        with Watch(other, position=position) as watch:
            check("another cluster" in watch.first["reason"], watch.first)
        for _ in range(6):  # each start takes a slot of the log
            node.http("PUT", "/kv/k", b"v")
            check(node.term() == 0)
            node.start()
        with Watch(node, position=position) as watch:
            check("not kept" in watch.next().get("reason", ""))
            node.http("PUT", "/kv/k", b"anew")
            check(watch.next()["value"] == "anew")


if __name__ == "__main__":
    main()
