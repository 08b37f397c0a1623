#!/usr/bin/env python3
"""Ranges move between nodes while clients go on: nobody sees an error, nothing is lost, and it does not take long."""

import os
import random
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KNOWN_ERRORS, Cluster, check, eventually, key_of_range, main, number, take_seed  # noqa: E402

TEST_LABELS = ["long", "spread"]

RANGES = 16
KEYS = int(number("CLUSTER_KEYS", 4000))


class Writer:
    """Writes its own keys through one node, and reads what it wrote; knows what each must be."""

    def __init__(self, node, name):
        self.node, self.name = node, name
        self.values, self.errors, self.count = {}, [], 0
        self.stopping = False
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        client = self.node.client()
        while not self.stopping:
            key = "%s:%d" % (self.name, self.count % 300)
            was = self.values.get(key)
            value = b"%d" % self.count
            replies = client.pipeline([("GET", key), ("SET", key, value)])
            if replies != [was, "OK"]:
                self.errors.append((key, was, replies))
                return
            self.values[key] = value
            self.count += 1

    def stop(self):
        self.stopping = True
        self.thread.join(60)
        check(not self.errors, "a request failed or read something else", self.errors[:3])
        check(self.count > 0, "nothing was written")


def holds(node, name):
    """Ranges that have a replica on the named node, as this one sees it."""
    return [part["id"] for part in node.status()["ranges"] if any(r["name"] == name for r in part["replicas"])]


def is_at_rest(node):
    return all(len(part["replicas"]) == 3 and all(r["role"] == "voter" for r in part["replicas"])
               for part in node.status()["ranges"])


def check_keys(node, expected):
    names = list(expected)
    found = node.client().pipeline([("GET", name) for name in names])
    wrong = [(name, got) for name, got in zip(names, found) if got != expected[name]]
    check(not wrong, "keys that are not as written", len(wrong), wrong[:3])


def test_a_node_goes_and_another_comes_under_load():
    with Cluster(5, ranges=RANGES) as cluster:
        first, leaving = cluster[0], cluster[4]
        expected = {"key:%d" % i: b"value %d" % i for i in range(KEYS)}
        replies = first.client().pipeline([("SET", key, value) for key, value in expected.items()])
        check(set(replies) == {"OK"}, set(replies))
        writers = [Writer(cluster[i % 4], "writer%d" % i) for i in range(4)]
        eventually(lambda: holds(first, leaving.name), what="it has something to give up")
        check(first.run("member", "remove", leaving.name).code == 0)
        eventually(lambda: leaving.name not in cluster.members(), 60, "the node has gone")
        leaving.kill9()
        sixth = cluster.add("n6")
        eventually(lambda: len(holds(first, "n6")) >= RANGES // 3 and is_at_rest(first), 60, "the sixth has its share")
        for writer in writers:
            writer.stop()
            expected.update(writer.values)
        check_keys(sixth, expected)
        check_keys(first, expected)


def test_a_large_value_arrives_whole_while_its_range_moves():
    seed = take_seed()
    with Cluster(4, ranges=4) as cluster:
        first, leaving = cluster[0], cluster[3]
        key = key_of_range(eventually(lambda: holds(first, leaving.name))[0], 4, "large")
        client, written = first.client(timeout=120), {}
        check(first.run("member", "remove", leaving.name).code == 0)
        while not written or leaving.name in cluster.members():
            check(len(written) < 60, "the node has not gone")
            name, value = "%d:{%s}" % (len(written), key), random.Random(seed + len(written)).randbytes(16 << 20)
            # on a slow machine a write of that size may outlast its deadline, or its leader: then it is sent again
            eventually(lambda: is_written(client.cmd("SET", name, value)), 60, "the value is taken")
            written[name] = value
        for node in cluster.nodes[:3]:
            for name in list(written)[-3:]:
                found = eventually(lambda: read(node, name), 60)
                check(found == written[name], "the value is not whole through", node.name, len(found))


def read(node, name):
    reply = node.client(timeout=120).cmd("GET", name)
    check(isinstance(reply, bytes) or reply.word in KNOWN_ERRORS, reply)
    return reply if isinstance(reply, bytes) else None


def is_written(reply):
    check(reply == "OK" or reply.word in KNOWN_ERRORS, reply)
    return reply == "OK"


main()
