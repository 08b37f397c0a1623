#!/usr/bin/env python3
"""Buckets of modes quorum and gossip in backups: taken while nodes write there, and restored into a folder, which grows
to a cluster, and into a running cluster. And what becomes of their records when a node's store is damaged."""

import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import Cluster, RespError, can_cut, check, eventually, main, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

RANGES = 8
KEPT = 40  # what a writer has written before that, it deletes
MODES = ("quorum", "gossip")


class Writer(threading.Thread):
    """Writes n = 1, 2, ... through one node to both buckets, and counts."""

    def __init__(self, node, number):
        super().__init__(daemon=True)
        self.clients = {mode: node.enter(mode) for mode in MODES}
        self.number = number
        self.done = 0
        self.stopping = False
        self.error = None

    def run(self):
        try:
            while not self.stopping:
                self.step(self.done + 1)
                self.done += 1
        except Exception as error:  # shown by the test
            self.error = error

    def step(self, n):
        for mode in MODES:
            self.must(mode, "SET", "w%d:%d" % (self.number, n), n)
            self.must(mode, "DEL", "w%d:%d" % (self.number, n - KEPT))
        self.must("gossip", "INCR", "own:%d" % self.number)
        self.must("gossip", "INCRBY", "all", 2)
        self.must("gossip", "SADD", "set:%d" % self.number, n)

    def must(self, mode, *command):
        reply = self.clients[mode].cmd(*command)
        check(not isinstance(reply, RespError), command, reply)

    def judge(self, client, low, high):
        """All that was acknowledged before the backup, and nothing that came after it."""
        for mode in MODES:
            client.must("SELECT", mode)
            values = client.pipeline([("GET", "w%d:%d" % (self.number, n)) for n in range(1, high + 2)])
            for n, value in enumerate(values, 1):
                if high - KEPT < n <= low:
                    check(value == b"%d" % n, "an acknowledged key is lost", mode, self.number, n, value, low, high)
                if n <= low - KEPT or n > high:
                    check(value is None, "a key that is gone, or to come", mode, self.number, n, value, low, high)
        check(low <= int(client.must("GET", "own:%d" % self.number)) <= high, "a counter", self.number, low, high)
        members = {int(member) for member in client.must("SMEMBERS", "set:%d" % self.number)}
        check(set(range(1, low + 1)) <= members <= set(range(1, high + 1)), "a set", self.number, low, high, members)


def fill(cluster):
    """Keys that nobody writes again, through all nodes; returns what is to be found of them."""
    expected = {mode: {} for mode in MODES}
    for i, node in enumerate(cluster):
        for mode in MODES:
            client = node.enter(mode)
            for n in range(300):
                key = b"k:%d:%d" % (i, n)
                check(client.must("SET", key, n, *(("EX", 100000) if n % 3 == 0 else ())) == "OK")
                if n % 5 == 0:
                    check(client.must("DEL", key) == 1)
                else:
                    expected[mode][key] = (b"%d" % n, n % 3 == 0)
        client.must("SET", "soon:%d" % i, "gone", "PX", 1)
        client.must("INCRBY", "counter", 100 + i)
        client.must("SADD", "names", "both", "from %d" % i, "not %d" % i)
        client.must("SREM", "names", "not %d" % i)
    client.must("SET", "large", b"x" * (3 << 20))
    client.must("SET", "", "the empty key")
    return expected


def check_all(client, expected):
    for mode, keys in expected.items():
        found = {key: (value, expires > 0) for key, (value, expires) in lib.dump(client, mode).items() if key.startswith(b"k:")}
        wrong = [key for key in set(keys) | set(found) if keys.get(key) != found.get(key)]
        check(not wrong, "differs from what was acknowledged", mode, len(keys), len(found), wrong[:3])
    check(client.must("GET", "counter") == b"303", client.must("GET", "counter"))
    check(sorted(client.must("SMEMBERS", "names")) == [b"both", b"from 0", b"from 1", b"from 2"], client.must("SMEMBERS", "names"))
    check(client.must("GET", "large") == b"x" * (3 << 20) and client.must("GET", "") == b"the empty key")
    check(client.must("EXISTS", "soon:0", "soon:1", "soon:2") == 0)


def take_backup(writing):
    """A cluster of three is backed up; returns the file, what is in it, and a function that judges the rest."""
    file = os.path.join(temp_folder(), "backup")
    with Cluster(3, ranges=RANGES) as cluster:
        for mode in MODES:
            cluster.client(0).must("BUCKET", "CREATE", mode, "MODE", mode)
        expected = fill(cluster)
        writers = [Writer(node, i) for i, node in enumerate(cluster)] if writing else []
        for writer in writers:
            writer.start()
        eventually(lambda: all(writer.done > KEPT or writer.error for writer in writers), 60, "writers at work")
        began = [writer.done for writer in writers]
        done = cluster[1].run("backup", "--out", file)
        ended = [writer.done + 1 for writer in writers]
        check(done.code == 0, done)
        for writer in writers:
            writer.stopping = True
            writer.join(30)
            check(writer.error is None, writer.error)

    def judge(client):
        for writer, low, high in zip(writers, began, ended):
            writer.judge(client, low, high)
        if writers:
            client.must("SELECT", "gossip")
            check(2 * sum(began) <= int(client.must("GET", "all")) <= 2 * sum(ended), "a counter of all")

    check(lib.run("verify", file).code == 0)
    return file, expected, judge


def test_a_folder_has_all_and_grows():
    file, expected, judge = take_backup(writing=True)
    target = os.path.join(temp_folder(), "restored")
    done = lib.run("restore", "--in", file, "--data", target)
    check(done.code == 0, done)
    done = lib.run("verify", target)
    check(done.code == 0, done)
    with Cluster(0, ranges=RANGES) as cluster:
        first = cluster.add(data=target)
        check_all(first.client(), expected)
        judge(first.client())
        first.name = first.status()["node"]
        cluster.add("new1")
        cluster.add("new2")
        # nodes with the numbers of old ones count on before they have heard of anything
        for node in cluster:
            client = node.enter("gossip")
            client.must("INCRBY", "counter", 1000)
            client.must("SADD", "names", "new")
        cluster.settle(60)
        cluster.caught_up()
        first.kill9()
        cluster.wait_writable(cluster[1])
        client = cluster[2].enter("gossip")
        eventually(lambda: client.must("GET", "counter") == b"3303", what="counters of old and new nodes")
        check(client.must("SREM", "names", "new") == 1)
        client.must("INCRBY", "counter", -3000)
        check_all(client, expected)
        judge(client)
    done = lib.run("verify", target)
    check(done.code == 0, done)


def test_a_running_cluster_gets_all():
    file, expected, judge = take_backup(writing=True)
    with Cluster(3, ranges=16) as cluster:
        # so that numbers of named buckets differ
        cluster.client(1).must("SELECT", "other")
        done = cluster[1].run("restore", "--in", file)
        check(done.code == 0 and "restored" in done.out, done)
        for node in cluster:
            client = node.enter("gossip")
            eventually(lambda: client.must("GET", "counter") == b"303", what="what one node has taken comes to all")
        cluster.caught_up()
        check_all(cluster[2].enter("gossip"), expected)
        judge(cluster[0].enter("gossip"))
        again = cluster[2].run("restore", "--in", file)
        check(again.code == 1 and "holds keys" in again.err, again)


def test_nothing_is_restored_over_keys_without_a_leader():
    file, _, _ = take_backup(writing=False)
    with Cluster(3, ranges=RANGES) as cluster:
        cluster.client(0).must("BUCKET", "CREATE", "quorum", "MODE", "quorum")
        cluster[2].enter("quorum").must("SET", "mine", "1")
        done = cluster[1].run("restore", "--in", file)
        check(done.code == 1 and "holds keys" in done.err, done)


def flip(node, keys):
    """One byte of what a stopped node's store has of each of these keys' values."""
    with open(os.path.join(node.data, "db", "data.mdb"), "r+b") as file:
        content = file.read()
        for key in keys:
            found = 0
            at = content.find(value_of(key))
            while at >= 0:  # pages that were given up may have it, too
                file.seek(at + 5)
                file.write(bytes([content[at + 5] ^ 4]))
                found += 1
                at = content.find(value_of(key), at + 1)
            check(found > 0, "the store has the key", key)


def wrong(node, mode, keys):
    """Keys that are not answered right now; a quorum may only say that it does not know. All are asked for at once."""
    clients = [node.enter(mode) for _ in keys]
    for client, key in zip(clients, keys):
        client.send("GET", key)
    replies = [client.read() for client in clients]
    for client in clients:
        client.close()
    missed = [(key, reply) for key, reply in zip(keys, replies) if reply != value_of(key)]
    check(mode != "quorum" or all(isinstance(reply, RespError) for _, reply in missed), "lost or wrong", node.name, missed[:3])
    return missed


def value_of(key):
    return b"<the value of %s>" % key


def test_damaged_records_come_back_from_other_replicas():
    keys = {mode: [b"%s %d" % (mode.encode(), n) for n in range(400)] for mode in MODES}
    with Cluster(3, ranges=RANGES) as cluster:
        for mode in MODES:
            cluster.client(0).must("BUCKET", "CREATE", mode, "MODE", mode)
        one, two, three = cluster
        clients = {mode: one.enter(mode) for mode in MODES}
        three.kill9()  # it never heard of these keys
        for mode in MODES:
            for reply in clients[mode].pipeline([("SET", key, value_of(key)) for key in keys[mode]]):
                check(reply == "OK", reply)
        # what was written without a leader is at other nodes a moment later
        eventually(lambda: not wrong(two, "gossip", keys["gossip"]), what="both have all keys")
        two.term()
        one.term()
        damaged = [key for mode in MODES for key in keys[mode][::20]]
        flip(one, damaged)
        done = lib.run("verify", one.data)
        check(done.code == 3 and "range %d" % (RANGES + 1) in done.out + done.err, done)
        one.start()
        three.start()
        # these two are a majority, and one has lost what the other never had
        deadline = time.monotonic() + 6
        while time.monotonic() < deadline:
            for node in (one, three):
                wrong(node, "quorum", damaged[: len(damaged) // 2])
        two.start()
        began = time.monotonic()
        for mode in MODES:
            for node in cluster:
                what = "every key is right at %s in mode %s" % (node.name, mode)
                eventually(lambda: not wrong(node, mode, keys[mode][::10]), what=what)
        for mode in MODES:
            for node in cluster:
                check(not wrong(node, mode, keys[mode]), "all keys", node.name, mode)
        print("right again after %.1f s" % (time.monotonic() - began), flush=True)
        one.term()
        done = lib.run("verify", one.data)
        check(done.code == 0, done)


def write_past_a_leader(cluster):
    """Each mode gets 200 keys that the first node lacks."""
    one, _, three = cluster
    for mode in MODES:
        one.client().must("BUCKET", "CREATE", mode, "MODE", mode)
    clients = {mode: three.enter(mode) for mode in MODES}
    check(one.run("move", "pause").code == 0)
    cluster.caught_up()  # who lacks a change of voters, and is cut off from their leader, has no say
    cluster.cut(one, three)
    cluster.cut(three, one)
    check(cluster.leaders(1)[one.name] > 0, "a leader that hears nothing of the third node")
    for mode, client in clients.items():
        for reply in client.pipeline([("SET", "%s %d" % (mode, n), n) for n in range(200)]):
            check(reply == "OK", reply)


# the last ones: what they do to this process's network stays
def test_dbsize_has_what_a_leader_lacks_that_is_busy_counting():
    if not can_cut():
        lib.skip("links cannot be cut here")
    with Cluster(3, links=True, ranges=RANGES) as cluster:
        write_past_a_leader(cluster)
        loader, reader, writer = cluster[1].client(), cluster[1].enter("quorum"), cluster[2].enter("quorum")
        for size in range(201, 209):  # the replicas may exchange the key first
            writer.must("SET", size, 1)
            loader.must("MSET", *(word for n in range(30000) for word in (f"{size} {n}", n)))
            check((counted := reader.must("DBSIZE")) == size, counted, size)


def test_a_backup_has_what_the_leaders_lack():
    if not can_cut():
        print("links cannot be cut here", flush=True)
        return
    file, target = (os.path.join(temp_folder(), name) for name in ("backup", "restored"))
    with Cluster(3, links=True, ranges=RANGES) as cluster:
        write_past_a_leader(cluster)
        done = cluster[1].run("backup", "--out", file)
        check(done.code == 0, done)
    done = lib.run("restore", "--in", file, "--data", target)
    check(done.code == 0, done)
    with Cluster(0, links=True, ranges=RANGES) as cluster:
        client = cluster.add(data=target).client()
        for mode in MODES:
            found = lib.dump(client, mode)
            check(len(found) == 200, "what was acknowledged is not all there", mode, len(found))


main()
