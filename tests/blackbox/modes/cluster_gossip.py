#!/usr/bin/env python3
"""Buckets of mode gossip: every node takes every write, whoever else is away, and when all have met they have the same:
every count and every addition, and nothing that was deleted.

    DURAMEN_LONG=1 cluster_gossip.py        halves are apart for 20 seconds, and 100,000 keys differ then
"""

import contextlib
import os
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Clock, Cluster, ConnectionLost, can_cut, check, eventually, in_time, main, number  # noqa: E402
from lib import SOURCE, encode, skip  # noqa: E402

TEST_LABELS = ["long"]

BUCKET = "g"
LONG = bool(os.environ.get("DURAMEN_LONG"))
KEYS = int(number("CLUSTER_KEYS", 100000 if LONG else 6000))
APART_SECONDS = number("CLUSTER_SECONDS", 20 if LONG else 2)
VALUE = 100  # bytes
SAME_TIME = 0.005  # seconds: clients send several commands at once
BATCH = 250
COUNTS = 500


def make_bucket(cluster):
    cluster[0].client().must("BUCKET", "CREATE", BUCKET, "MODE", "gossip")
    for node in cluster:
        node.enter(BUCKET)


def together(client, commands):
    """Replies to many commands, none of which may be refused."""
    replies = []
    for i in range(0, len(commands), BATCH):
        replies += client.pipeline(commands[i : i + BATCH])
    for command, reply in zip(commands, replies):
        check(not isinstance(reply, Exception), "refused", command[:2], reply)
    return replies


def store(client, values):
    """Many at once."""
    pairs = list(values.items())
    together(client, [["MSET"] + [word for pair in pairs[i : i + BATCH] for word in pair] for i in range(0, len(pairs), BATCH)])


class Truth:
    """What must be there in the end, of keys that clients of several nodes write at the same time."""

    def __init__(self):
        self.values = {}  # of one writer each; None: deleted
        self.counts = {}
        self.members = {}
        self.writes = {}  # key -> of several writers: (sent, answered, value)
        self.lock = threading.Lock()

    def newest(self, key):
        """Those values of which none was certainly written before another one."""
        last = max(sent for sent, _, _ in self.writes[key])
        return {value for _, answered, value in self.writes[key] if answered + SAME_TIME >= last}

    def check(self, node):
        client = node.enter(BUCKET)
        for key, value in zip(self.values, together(client, [("GET", key) for key in self.values])):
            check(value == self.values[key], node.name, key, value, self.values[key])
        for key, total in self.counts.items():
            check(int(client.must("GET", key)) == total, "increments", node.name, key, client.must("GET", key), total)
        for key, members in self.members.items():
            found = set(client.must("SMEMBERS", key))
            check(found == members, "members", node.name, key, "more", found - members, "less", members - found)
        last = {key: client.must("GET", key) for key in self.writes}
        for key, value in last.items():
            check(value in self.newest(key), "not the last writer's", node.name, key, value)
        client.close()
        return last

    def check_all(self, nodes):
        found = [self.check(node) for node in nodes]
        check(all(each == found[0] for each in found), "replicas differ", found)


def prepare(cluster, truth):
    """What all have before they part: keys and members, of which each node is going to remove its own."""
    client = cluster[0].enter(BUCKET)
    old = {"old:%s:%d" % (node.name, i): b"old" for node in cluster for i in range(100)}
    store(client, old)
    client.must("SADD", "set", *old)
    truth.values.update(old)
    truth.members["set"] = {key.encode() for key in old}
    wait_same(cluster.nodes)


def write_apart(node, truth, keys):
    """A node's own keys, and some that all write; removes what it has seen."""
    client = node.enter(BUCKET)
    mine = {"%s:%d" % (node.name, i): (b"%d." % i).ljust(VALUE, b"v") for i in range(keys)}
    added = ["%s:%d" % (node.name, i) for i in range(100)]
    old = ["old:%s:%d" % (node.name, i) for i in range(50)]
    store(client, mine)
    together(client, [("SADD", "set", member) for member in added])
    together(client, [("INCRBY", "count%d" % (i % 7), i) for i in range(COUNTS)])

    def remove(keys, *command):
        # one of five nodes that has no copy, and finds nobody who has, says that there is nothing, and removes nothing
        return [key for key, found in zip(keys, together(client, [command + (key,) for key in keys])) if found]

    gone = remove(old + list(mine)[:50], "DEL")
    left = remove(old + added[:50], "SREM", "set")
    with truth.lock:
        truth.values.update(mine)
        truth.values.update(dict.fromkeys(gone))
        truth.members["set"] |= {member.encode() for member in added}
        truth.members["set"] -= {member.encode() for member in left}
        for i in range(COUNTS):
            truth.counts["count%d" % (i % 7)] = truth.counts.get("count%d" % (i % 7), 0) + i
    for i in range(40):
        key, value = "all%d" % (i % 10), b"%s:%d" % (node.name.encode(), i)
        sent = time.time()
        client.must("SET", key, value)
        with truth.lock:
            truth.writes.setdefault(key, []).append((sent, time.time(), value))
    client.close()
    return len(gone) + len(left)


def at_once(work, items):
    """Each in a thread of its own; the first failure is raised."""
    failures = []

    def run(item):
        try:
            work(item)
        except Exception as error:  # shown by the test that waits
            failures.append(error)

    threads = [threading.Thread(target=run, args=(item,), daemon=True) for item in items]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]


def wait_same(nodes):
    """Until no node has anything that another one lacks; returns how long that took."""
    began = time.monotonic()
    eventually(lambda: all(node.metric("duramen_hints") == 0 for node in nodes), what="all have heard of everything")
    return time.monotonic() - began


def sent_bytes(cluster):
    return sum(node.metric("duramen_frame_bytes_sent_total") for node in cluster)


def part_and_meet(count):
    """The smaller half is one of three nodes, or two of five."""
    with Cluster(count, True, ["--memory", "64MiB"]) as cluster:
        make_bucket(cluster)
        truth = Truth()
        prepare(cluster, truth)
        halves = cluster[: count // 2], cluster[count // 2 :]
        for one in halves[0]:
            for other in halves[1]:
                cluster.cut(one, other)
                cluster.cut(other, one)
        parted = time.monotonic()
        at_once(lambda node: write_apart(node, truth, KEYS // count), cluster.nodes)
        written = time.monotonic() - parted
        time.sleep(max(0, APART_SECONDS - written))
        hints = sum(node.metric("duramen_hints") for node in cluster)
        before = sent_bytes(cluster)
        cluster.heal()
        took = wait_same(cluster.nodes)
        sent = sent_bytes(cluster) - before
        if count > 3:
            time.sleep(1)  # one without a copy asks no more for so long when nobody has answered
        truth.check_all(cluster.nodes)
        difference = hints * (VALUE + len("n1:12345"))
        # what it shall cost is measured by scripts/benchmark cluster: here nodes have been dead to each other for a minute
        check(not LONG or sent <= 5 * difference, "too much was sent", sent / difference)
        in_time(not LONG or took <= 5, "too long", took)
        print("  %d nodes: %d keys written in %.1f s while apart; the same %.2f s after they met; sent %.1f MB for %d records of "
              "%.1f MB: %.1f times" % (count, len(truth.values), written, took, sent / 1e6, hints, difference / 1e6,
                                       sent / difference), flush=True)


def test_halves_that_were_apart_have_the_same():
    if not can_cut():
        skip("links cannot be cut here")
    for count in (3, 5):
        part_and_meet(count)


def test_who_adds_wins_over_who_removes():
    """And who removes has removed only what it has seen."""
    if not can_cut():
        skip("links cannot be cut here")
    with Cluster(3, True, ranges=4) as cluster:
        make_bucket(cluster)
        clients = [node.enter(BUCKET) for node in cluster]
        clients[0].must("SADD", "s", "removed", "both", "kept")
        clients[0].must("SET", "k", "old")
        wait_same(cluster.nodes)
        cluster.isolate(cluster[0])
        check(clients[0].must("SREM", "s", "removed", "both", "unseen") == 2)
        clients[1].must("SADD", "s", "both", "unseen")
        check(clients[0].must("DEL", "k") == 1)
        time.sleep(0.1)
        clients[1].must("SET", "k", "new")
        cluster.heal()
        wait_same(cluster.nodes)
        for client in clients:
            check(set(client.must("SMEMBERS", "s")) == {b"both", b"kept", b"unseen"}, client.must("SMEMBERS", "s"))
            check(client.must("GET", "k") == b"new")


def write_until_it_dies(node, stored):
    client = node.enter(BUCKET)
    try:
        while True:
            key = "%d:%d" % (threading.get_ident(), len(stored))
            client.must("SET", key, key)
            client.must("INCR", "count")
            stored.append(key)
    except (ConnectionLost, OSError):
        pass


def write_again_until_it_stops(node, keys, stored):
    """The same keys again and again, with the next command always under way: so the others hardly ever have all of the
    newest. Appends each value that was answered."""
    client = node.enter(BUCKET)
    command = encode(["MSET"] + [word for key in keys for word in (key, "(number)")])

    def send(value):
        client.send_raw(command.replace(b"(number)", b"%08d" % value))

    with contextlib.suppress(ConnectionLost, OSError):
        send(0)
        while True:
            with contextlib.suppress(ConnectionLost, OSError):  # it may have answered before it was gone
                send(len(stored) + 1)
            check(client.read() == "OK", "refused")
            stored.append(len(stored))


def test_a_node_that_stops_has_told_the_others():
    with Cluster(3, ranges=4) as cluster:
        make_bucket(cluster)
        for node in cluster:
            keys = [["%s:%d:%d" % (node.name, writer, i) for i in range(3000)] for writer in range(2)]
            stored = [[] for _ in keys]

            def stop(node=node, stored=stored):
                eventually(lambda: all(len(values) > 5 for values in stored), what="each has written")
                node.term()

            at_once(lambda work: work(), [stop] + [
                lambda own=own, values=values, node=node: write_again_until_it_stops(node, own, values) for own, values in zip(keys, stored)])
            for other in cluster.running():
                for own, values in zip(keys, stored):
                    found = together(other.enter(BUCKET), [("GET", key) for key in own])
                    old = [value for value in found if value is None or int(value) < values[-1]]
                    check(not old, "only where it was written", node.name, other.name, len(old))
            node.start()
            wait_same(cluster.nodes)


def test_one_node_goes_on_alone():
    """It is killed while it writes, and comes back before the others do: everything that it has answered is there."""
    with Cluster(3, ranges=4) as cluster:
        make_bucket(cluster)
        alone = cluster[0]
        stored = [[] for _ in range(4)]

        def kill_all():
            for node in (*cluster[1:], alone):
                time.sleep(1.5)
                node.kill9()

        at_once(lambda work: work(), [kill_all] + [lambda keys=keys: write_until_it_dies(alone, keys) for keys in stored])
        keys = [key for each in stored for key in each]
        in_time(len(keys) > 100, "hardly any writes", len(keys))
        alone.start()

        def check_stored(node):
            client = node.enter(BUCKET)
            for key, value in zip(keys, together(client, [("GET", key) for key in keys])):
                check(value == key.encode(), "acknowledged and gone", node.name, key, value)
            return int(client.must("GET", "count"))

        count = check_stored(alone)
        check(len(keys) <= count <= len(keys) + len(stored), count, len(keys))
        for node in cluster[1:]:
            node.start()
        # hints went with the process: a comparison of all records finds what the others lack
        began = time.monotonic()
        for node in cluster[1:]:
            client = node.enter(BUCKET)
            eventually(lambda: client.must("GET", "count") == b"%d" % count and client.must("GET", keys[-1]), what="it hears of all")
            eventually(lambda: all(together(client, [("GET", key) for key in keys])), what="it hears of all")
            check(check_stored(node) == count, node.name)
        print("  %d writes of a node alone; the others have them after %.1f s" % (len(keys), time.monotonic() - began), flush=True)


def test_a_flush_deletes_what_only_a_dead_node_has():
    with Cluster(3, ranges=4) as cluster:
        make_bucket(cluster)
        absent, others = cluster[0], cluster[1:]
        client = absent.enter(BUCKET)
        client.must("SET", "shared", "old")
        wait_same(cluster.nodes)
        for node in others:
            node.kill9()
        together(client, [("SET", "key%d" % i, "old") for i in range(50)] + [("INCRBY", "count", 5), ("SADD", "set", "old")])
        absent.kill9()
        for node in others:
            node.start()
        client = others[0].enter(BUCKET)
        eventually(lambda: client.cmd("FLUSHDB") == "OK", what="two of three nodes flush")
        together(client, [("INCR", "count"), ("SADD", "set", "new")])
        absent.start()
        reads = [("EXISTS", "shared", *("key%d" % i for i in range(50))), ("GET", "count"), ("SMEMBERS", "set")]
        for node in cluster:
            client = node.enter(BUCKET)
            eventually(lambda: together(client, reads) == [0, b"1", [b"new"]], what="only the later writes are left")
        check(sorted(client.must("KEYS", "*")) == [b"count", b"set"])


def test_a_clock_an_hour_ahead():
    """What is written there does not win over what is written later."""
    clock = Clock()
    if not clock.installed:
        skip("faketime is not installed")
    with Cluster(2, ranges=4) as cluster:
        ahead = cluster.add(start=False)
        ahead.env.update(clock.env)
        ahead.start()
        cluster.settle()
        make_bucket(cluster)
        clients = [node.enter(BUCKET) for node in cluster]

        def overwrite(key):
            clients[2].must("SET", key, "early")
            time.sleep(0.1)
            clients[0].must("SET", key, "late")
            wait_same(cluster.nodes)
            for client in clients:
                check(client.must("GET", key) == b"late", key, client.must("GET", key))

        def correction(node):
            return node.metric("duramen_clock_correction_seconds")

        overwrite("before")
        clock.set("+1h")
        overwrite("at once")
        eventually(lambda: abs(correction(ahead) + 3600) < 2, what="it goes by the others' time")
        check(correction(cluster[0]) == correction(cluster[1]) == 0)
        # now even one that has not heard of it wins
        ahead.freeze()
        clients[0].must("SET", "unheard", "late")
        ahead.thaw()
        overwrite("corrected")
        ahead.kill9()
        ahead.start()
        clients[2] = ahead.enter(BUCKET)
        check(abs(correction(ahead) + 3600) < 2, "it has kept what it knew of its clock", correction(ahead))
        overwrite("started again")


def test_what_was_deleted_stays_deleted():
    """Though the others have wanted to forget the deletion while a node was away that still has the keys."""
    with Cluster(3, ranges=4, args=["--forget-after", "1s"]) as cluster:
        make_bucket(cluster)
        client = cluster[0].enter(BUCKET)
        keys = ["k%d" % i for i in range(300)]
        store(client, dict.fromkeys(keys, "v"))
        client.must("SADD", "s", *keys)
        wait_same(cluster.nodes)
        for away, gone in ((cluster[2], keys[:100]), (cluster[0], keys[100:200])):
            here = [node for node in cluster if node is not away]
            away.kill9()
            client = here[0].enter(BUCKET)
            check(client.must("DEL", *gone) == client.must("SREM", "s", *gone) == len(gone))
            time.sleep(4)
            away.start()
            cluster.settle()
            reader = away.enter(BUCKET)
            eventually(lambda: not any(reader.must("MGET", *gone)), what="it hears of deletions")
            time.sleep(3)  # now they can be forgotten
            left = keys[keys.index(gone[-1]) + 1 :]
            for node in cluster:
                reader = node.enter(BUCKET)
                check(not any(reader.must("MGET", *gone)), "deleted keys came back", node.name)
                check(all(reader.must("MGET", *left)), "keys are gone", node.name)
                check(set(reader.must("SMEMBERS", "s")) == {key.encode() for key in left}, "members", node.name)


def test_clients_use_the_buckets_unchanged():
    with Cluster(3, ranges=4) as cluster:
        for python in (sys.executable, "/usr/bin/python3"):
            if subprocess.run([python, "-c", "import redis"], stderr=subprocess.DEVNULL).returncode == 0:
                break
        else:
            skip("python3-redis is not installed")
        for mode in ("gossip", "quorum"):
            cluster[0].client().must("BUCKET", "CREATE", mode, "MODE", mode)
            for node in cluster:
                node.enter(mode)
        done = subprocess.run([python, os.path.join(SOURCE, "tests", "clients", "buckets.py")] + [str(node.resp_port) for node in cluster],
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE, timeout=60)
        check(done.returncode == 0, done.stderr.decode()[-2000:])
        print("  " + done.stdout.decode().strip(), flush=True)


main()
