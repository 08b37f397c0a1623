#!/usr/bin/env python3
"""The exclusive right to keys of directory buckets, while nodes are killed, frozen, cut off, replaced and restored: one
client has it at a time, whoever waits gets it in turn, and nothing that was acknowledged is lost.

    DURAMEN_LONG=1 CLUSTER_SEED=7 cluster_own.py       a minute of faults instead of 20 seconds
"""

import collections
import json
import os
import random
import select
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import (  # noqa: E402
    KNOWN_ERRORS, Clients, Cluster, ConnectionLost, RespError, can_cut, check, eventually, in_time, main, number, range_of,
    take_seed, temp_folder)
from lib import labels  # noqa: E402
from cluster_trouble import Trouble  # noqa: E402

FAULT_SECONDS = number("CLUSTER_SECONDS", 60 if os.environ.get("DURAMEN_LONG") else 20)
RANGES = 8
PROTOCOLS = ("arrow", "ivy", "arvy")
LONG_MS = 60000  # nothing here takes so long


def start(count, *args):
    return Cluster(count, links=can_cut(), ranges=RANGES, args=["--memory", "64MiB"] + list(args))


def make_directory(cluster, bucket="jobs", protocol="arvy"):
    check(cluster.client(0).must("BUCKET", "CREATE", bucket, "MODE", "directory", "PROTOCOL", protocol) == "OK")


def enter(node, bucket="jobs"):
    return node.enter(bucket)


def seen(node, key, bucket="jobs"):
    """How the right to the key stands."""
    status, _, body = node.http("GET", "/directory/%s/%s" % (bucket, key))
    check(status == 200, status, body)
    return json.loads(body)


def info(client, key):
    flat = client.must("OWN.INFO", key)
    return dict(zip(flat[::2], flat[1::2]))


def own(client, key, ttl_ms=LONG_MS, wait_ms=LONG_MS):
    epoch = client.must("OWN", key, "TTL", ttl_ms, "WAIT", wait_ms)
    check(epoch is not None, "waited in vain", key)
    return epoch


def lead_where_used(cluster, nodes, key, bucket):
    """Each vertex of the key is led by the node that uses it from now on: they have come in the order of `nodes`."""
    for node, vertex in zip(nodes, seen(cluster[0], key, bucket)["vertices"]):
        transfer = ("leader", "transfer", node.name, "--range", vertex["group"])
        eventually(lambda: cluster[0].run(*transfer).code == 0, what="a transfer")


# ---- in turn ----


def leads_to_one_end(view, vertices):
    """There are so many, and all their links lead to the same one."""
    link = {vertex["group"]: vertex["link"] for vertex in view["vertices"]}
    ends = set()
    for at in link:
        for _ in link:
            at = link.get(at, 0)
        ends.add(at)
    return len(link) == vertices and len(ends) == 1 and all(link.get(end) == end for end in ends)


def goes_from_node_to_node(cluster, bucket):
    clients = [enter(node, bucket) for node in cluster]
    newest, last = 0, None
    for turn, client in enumerate(clients * 2):
        epoch = own(client, "k")
        check(epoch > newest, "epochs rise", newest, epoch)
        check(client.must("GET", "k") == last, "the value has come along", turn)
        last = b"of turn %d" % turn
        check(client.must("FENCE", epoch, "SET", "k", last) == "OK")
        check(clients[turn % 3 - 1].cmd("FENCE", newest or 1, "SET", "k", "late").word == "FENCED")
        check(client.must("OWN.RELEASE", "k", epoch) == "OK")
        newest = epoch
        for node in cluster:
            eventually(lambda: leads_to_one_end(seen(node, "k", bucket), min(turn + 1, 3)), what="links lead to one end")
        if turn == 2:
            lead_where_used(cluster, cluster, "k", bucket)


def waits_in_line(cluster, bucket, count):
    """Requests for the right to a key that somebody has; each when the one before stands in the queue."""
    waiters = []
    for i in range(count):
        began = time.monotonic()
        waiters.append(enter(cluster[i % 3], bucket))
        waiters[i].send("OWN", "q", "TTL", LONG_MS, "WAIT", LONG_MS)
        eventually(lambda: len(seen(cluster[0], "q", bucket)["queue"]) == i + 1, what="number %d is in the queue" % i)
        time.sleep(max(0, began + 0.03 - time.monotonic()))
    return waiters


def is_served_in_order(cluster, bucket):
    holder = enter(cluster[2], bucket)
    newest = own(holder, "q")
    waiters = waits_in_line(cluster, bucket, 20)
    lead_where_used(cluster, (cluster[2], cluster[0], cluster[1]), "q", bucket)
    line = eventually(lambda: seen(cluster[0], "q", bucket)["queue"])
    check(line == [cluster[i % 3].name for i in range(20)], line)
    for turn, waiter in enumerate(waiters):
        check(not select.select([one.socket for one in waiters[turn:]], [], [], 0)[0], "two have the right", turn)
        check(holder.must("OWN.RELEASE", "q", newest) == "OK")
        came = select.select([one.socket for one in waiters[turn:]], [], [], 30)[0]
        check(came == [waiter.socket], "out of order", bucket, turn, [one.socket in came for one in waiters])
        epoch = waiter.read()
        check(isinstance(epoch, int) and epoch > newest, newest, epoch)
        check(waiter.must("INCR", "q") == turn + 1)
        holder, newest = waiter, epoch


def test_the_queue_is_served_in_order():
    with start(3) as cluster:
        for protocol in PROTOCOLS:
            make_directory(cluster, protocol, protocol)
            goes_from_node_to_node(cluster, protocol)
            is_served_in_order(cluster, protocol)


# ---- an owner that is gone ----


def killed(cluster, node):
    node.kill9()
    return node.start


def paused(cluster, node):
    node.freeze()
    return node.thaw


def mute(cluster, node):
    for other in cluster:
        if other is not node:
            cluster.cut(node, other)
    return cluster.heal


def deaf(cluster, node):
    for other in cluster:
        if other is not node:
            cluster.cut(other, node)
    return cluster.heal


def is_succeeded(cluster, fault, lost, ttl_ms=3000):
    """The node of a client that has the right fails; the one that waits elsewhere gets it when the lease is over."""
    key, others = fault.__name__, [node for node in cluster if node is not lost]
    # all vertices are where it hurts most
    check(others[0].run("leader", "transfer", lost.name).code == 0)
    eventually(lambda: cluster.leaders()[lost.name] == RANGES, what="it leads everything")
    old, late, waiter = enter(lost), enter(others[0]), enter(others[1])
    epoch = own(old, key, ttl_ms)
    check(old.must("SET", key, "acknowledged") == "OK")
    waiter.send("OWN", key, "TTL", LONG_MS, "WAIT", LONG_MS)
    eventually(lambda: seen(others[0], key)["queue"], what="it waits")
    check(old.must("OWN.RENEW", key, epoch, "TTL", ttl_ms) == "OK")
    began = time.monotonic()
    mend = fault(cluster, lost)
    if lost.frozen:
        old.send("SET", key, "from the past")  # the first thing that it finds when it goes on
    successor = waiter.read()
    took = time.monotonic() - began
    print("  %s: the next one has it after %.2f s" % (key, took), flush=True)
    check(isinstance(successor, int) and successor > epoch, epoch, successor)
    in_time(took < ttl_ms / 1000 + 2, "lease and 2 s are over", key, took)
    check(waiter.must("GET", key) == b"acknowledged")
    check(late.cmd("FENCE", epoch, "SET", key, "late").word == "FENCED")
    was_frozen = lost.frozen
    mend()
    if was_frozen:
        check(old.read().word == "FENCED", "a write of before")
    if not was_frozen and fault is not killed:
        eventually(lambda: old.cmd("SET", key, "late").word == "FENCED", what="the old owner hears of it")
    check(waiter.must("FENCE", successor, "GET", key) == b"acknowledged")
    check(waiter.must("OWN.RELEASE", key, successor) == "OK")
    cluster.settle()
    check(enter(lost).must("GET", key) == b"acknowledged")


@labels("long")
def test_an_owner_that_is_gone():
    with start(3) as cluster:
        make_directory(cluster)
        for i, fault in enumerate([killed, paused] + [mute, deaf] * cluster.links):
            is_succeeded(cluster, fault, cluster[i % 3])


@labels("long")
def test_keys_are_spread():
    """Each key has a tree of its own, and no vertex is the first one of many more than the others."""
    count = int(number("OWN_KEYS", 1200))
    with start(3) as cluster:
        make_directory(cluster)
        clients, firsts = [enter(node) for node in cluster], collections.Counter()
        for i in range(count):
            for command in "OWN", "OWN.INFO", "OWN.RELEASE":
                clients[i % 3].send(command, "key%d" % i)
        for i in range(count):
            _, flat, _ = (clients[i % 3].read() for _ in range(3))
            firsts[flat[flat.index(b"range") + 1]] += 1
        print("  the busiest of %d vertices has %.2f times the mean" % (RANGES, max(firsts.values()) * RANGES / count))
        check(max(firsts.values()) <= 2 * count / RANGES, firsts)


def key_that_two_take_away(cluster):
    """Used once: a majority of the range that has its right, but not of its home, is on two nodes that are no others."""
    client = enter(cluster[0])
    replicas = {one["id"]: {copy["name"] for copy in one["replicas"]} for one in cluster.status()["ranges"]}
    for i in range(200):
        key = "lost%d" % i
        own(client, key)
        check(client.must("SET", key, i) == "OK" and client.must("OWN.RELEASE", key) == "OK")
        there = replicas[info(client, key)[b"range"]]
        home = replicas[range_of(key.encode(), RANGES)]
        others = sorted(there - {"n1"})
        if len(others) == 2 and not home.issuperset(others):
            return key, others
    raise AssertionError("no such key")


@labels("long")
def test_it_says_who_must_come_back():
    with start(5) as cluster:
        make_directory(cluster)
        check(cluster[0].run("move", "pause").code == 0)
        cluster.settle()
        key, names = key_that_two_take_away(cluster)
        for name in names:
            cluster.node(name).kill9()
        eventually(lambda: seen(cluster[0], key)["state"] == "unavailable", what="the right is out of reach")
        view = seen(cluster[0], key)
        check(view["missing"] == names, view)
        check(names[0] in cluster[0].run("directory", key, "--bucket", "jobs").out)
        client = enter(cluster[0])
        check(info(client, key)[b"missing_nodes"] == [name.encode() for name in names])
        refusal = client.cmd("OWN", key, "WAIT", 300)
        check(refusal is None or refusal.word == "CLUSTERDOWN", refusal)
        cluster.node(names[0]).start()
        check(own(client, key) > 0 and client.must("GET", key) is not None, "it is back")


def test_a_waiter_that_is_gone():
    """The right is not kept for it."""
    with start(3) as cluster:
        make_directory(cluster)
        holder, lost, behind = (enter(node) for node in cluster)
        epoch = own(holder, "k")
        for place, waiter in enumerate((lost, behind)):
            waiter.send("OWN", "k", "TTL", LONG_MS, "WAIT", LONG_MS)
            eventually(lambda: len(seen(cluster[0], "k")["queue"]) == place + 1, what="it waits")
        cluster[1].kill9()
        check(holder.must("OWN.RELEASE", "k", epoch) == "OK")
        began = time.monotonic()
        check(behind.read() > epoch)
        in_time(time.monotonic() - began < 10, "as long as the right of the one that is gone")


# ---- a key that nobody needs ----


@labels("long")
def test_a_key_without_a_value_is_forgotten_however_old_it_was():
    with start(1) as cluster:
        make_directory(cluster)
        client = enter(cluster[0])
        client.must("SET", "a", "1")
        time.sleep(12)  # it has been looked at, and is needed
        client.must("DEL", "a")
        eventually(lambda: client.must("OWN.INFO", "a")[1] == b"unused", 20, "it is forgotten after 10 s without use")


# ---- exclusive sections ----

Seen = collections.namedtuple("Seen", "began ended epoch")  # it had the right at some moment between these
Swap = collections.namedtuple("Swap", "epoch old new")


class Sections(Clients):
    """Clients on the nodes that have the right to a key for a moment each, and read and write under its fence. They
    note what they saw. with Sections(nodes): ...; then judge().

    Every few seconds they use other keys. Those that are left without a value are forgotten before their turn comes
    again, and their epochs have to go on all the same."""

    KEYS_AT_ONCE, GENERATION_SECONDS, GENERATIONS = 5, 6, 3

    def __init__(self, nodes, seed, clients=9):
        self.began = time.monotonic()
        self.keys = ["s%d" % i for i in range(self.KEYS_AT_ONCE * self.GENERATIONS)]
        self.seen = {key: [] for key in self.keys}
        self.swaps = {key: [] for key in self.keys}  # acknowledged
        self.tried = {key: {} for key in self.keys}  # value -> epoch, of all that were sent
        self.deletions = {key: [] for key in self.keys}  # epochs of all that were sent
        self.told = collections.Counter()
        self.failures = []
        self.threads = [
            threading.Thread(target=self._client, args=(i, nodes[i % len(nodes)], seed * 1000 + i), daemon=True)
            for i in range(clients)]

    def _client(self, name, node, seed):
        dice, serial = random.Random(seed), 0
        while not self.stopping and not self.failures:
            try:
                client = enter(node)
                while not self.stopping and not self.failures:
                    serial += 1
                    self._section(client, "%d.%d" % (name, serial), dice)
            except TimeoutError:
                self.failures.append("a request to %s does not end" % node.name)
            except (ConnectionLost, OSError):
                self.told["lost"] += 1
                time.sleep(0.03)
            except Exception as error:  # told by judge()
                self.failures.append(repr(error))

    def _section(self, client, name, dice):
        generation = int((time.monotonic() - self.began) / self.GENERATION_SECONDS) % self.GENERATIONS
        key = dice.choice(self.keys[generation :: self.GENERATIONS])
        try:
            epoch = self._note(key, None, client, "OWN", key, "TTL", dice.choice((200, 1000, 3000)), "WAIT", 5000)
            if epoch is None:
                self.told["in vain"] += 1
                return
            value = self._note(key, epoch, client, "GET", key)
            for i in range(dice.randrange(1, 4)):
                new = b"%s/%d" % (name.encode(), i)
                self.tried[key][new] = epoch
                value = self._swap(key, epoch, value, new, client, "GETSET", key, new)
            if dice.random() < 0.3:
                self.deletions[key].append(epoch)
                self._swap(key, epoch, value, None, client, "GETDEL", key)
            if dice.random() < 0.9:  # else its lease ends by itself
                client.must("OWN.RELEASE", key, epoch)
            self.told["done"] += 1
        except RespError as error:
            self.told[error.word] += 1
            check(error.word in KNOWN_ERRORS + ("FENCED",), "an error that nobody expects", str(error))

    def _swap(self, key, epoch, value, new, client, *command):
        old = self._note(key, epoch, client, *command)
        self.swaps[key].append(Swap(epoch, old, new))
        check(old == value, "an update was lost", key, epoch, "read", value, "replaced", old)
        return new

    def _note(self, key, epoch, client, *command):
        """A command of whoever has the right, which shows that it had it. Without an epoch it asks for one."""
        began = time.monotonic()
        reply = client.must(*(command if epoch is None else ("FENCE", epoch) + command))
        if epoch is not None or reply is not None:
            self.seen[key].append(Seen(began, time.monotonic(), epoch or reply))
        return reply

    def judge(self, nodes, least):
        check(not self.failures, self.failures[:3], dict(self.told))
        clients = [enter(node) for node in nodes]
        for key in self.keys:
            # everybody can have it again
            for client in clients:
                epoch = own(client, key)
                self._note(key, epoch, client, "GET", key)
                client.must("OWN.RELEASE", key, epoch)
            judge_holds(key, self.seen[key])
            judge_values(key, self.swaps[key], self.tried[key], len(self.deletions[key]), clients[0].must("GET", key))
        print("  sections: %s" % dict(self.told), flush=True)
        in_time(self.told["done"] >= least, "too few sections")


def judge_holds(key, seen_):
    """Nobody had the right with an older epoch after somebody had it with a newer one."""
    ended = collections.deque(sorted(seen_, key=lambda one: one.ended))
    newest = ended[0]
    for one in sorted(seen_):
        while ended[0].ended < one.began:
            newest = max(newest, ended.popleft(), key=lambda other: other.epoch)
        check(one.epoch >= newest.epoch or one.began <= newest.ended, "two had the right", key, newest, one)


def judge_values(key, swaps, tried, deletions, final):
    """Each acknowledged value was replaced once, by one with its epoch or a newer one, or it is there."""
    replaced = collections.Counter(swap.old for swap in swaps if swap.old is not None)
    check(not replaced or max(replaced.values()) == 1, "a value was replaced twice", key, replaced.most_common(1))
    for swap in swaps:
        check(swap.old is None or tried[swap.old] <= swap.epoch, "an older epoch wrote later", key, swap)
    acknowledged = {swap.new for swap in swaps} - {None}
    present = (set(replaced) | {final}) - {None}
    # whose answer was lost, but they may have taken effect
    unknown = len(present - acknowledged) + deletions - sum(swap.new is None for swap in swaps)
    check(len(acknowledged - present) <= unknown, "an acknowledged value is gone", key, acknowledged - present, final)


def test_exclusive_sections():
    with start(3) as cluster:
        seed = take_seed("CLUSTER_SEED")
        make_directory(cluster, protocol=PROTOCOLS[seed % 3])
        trouble = Trouble(cluster, seed)
        trouble.kinds += [trouble.lead, trouble.lead]
        with Sections(cluster.nodes, seed) as sections:
            trouble.run(time.monotonic() + FAULT_SECONDS)
            while sections.told["done"] < 2 * FAULT_SECONDS and not sections.failures:
                trouble.run(time.monotonic() + 1)
        print("  trouble: %s" % trouble.counts, flush=True)
        cluster.settle(60)
        sections.judge(cluster, 2 * FAULT_SECONDS)


# ---- counters ----


class Counting(threading.Thread):
    """Increments counters, many at a time, without asking for any right, until it has sent `count` commands."""

    COUNTERS = ["c%d" % i for i in range(10)]
    AT_ONCE = 20

    def __init__(self, node, count, dice):
        super().__init__(daemon=True)
        self.node, self.left, self.dice = node, count, dice
        self.numbers = {key: [] for key in self.COUNTERS}  # the answers
        self.unknown = collections.Counter()
        self.error = None
        self.start()

    def run(self):
        while self.left > 0 and self.error is None:
            try:
                client = enter(self.node)
                while self.left > 0:
                    self._increment(client, self.dice.choice(self.COUNTERS), min(self.AT_ONCE, self.left))
            except TimeoutError:
                self.error = "a request to %s does not end" % self.node.name
            except (ConnectionLost, OSError):
                time.sleep(0.03)
            except Exception as error:  # told by the test
                self.error = repr(error)

    def _increment(self, client, key, count):
        self.left -= count
        self.unknown[key] += count
        client.send_raw(lib.encode(("INCR", key)) * count)
        for _ in range(count):
            reply = client.read()
            if isinstance(reply, int):
                self.numbers[key].append(reply)
            elif reply.word != "UNKNOWN":
                check(reply.word in KNOWN_ERRORS + ("OWNED",), "an error that nobody expects", str(reply))
            self.unknown[key] -= not isinstance(reply, RespError) or reply.word != "UNKNOWN"


@labels("long")
def test_counters():
    clients, total = 9, 30000
    with start(3) as cluster:
        seed = take_seed("CLUSTER_SEED")
        make_directory(cluster, protocol=PROTOCOLS[(seed + 1) % 3])
        trouble = Trouble(cluster, seed)
        began = time.monotonic()
        counting = [Counting(cluster[i % 3], total // clients, random.Random(seed + i)) for i in range(clients)]
        while any(one.is_alive() for one in counting):
            trouble.run(time.monotonic() + 0.5)
        check(not any(one.error for one in counting), [one.error for one in counting])
        took = time.monotonic() - began
        cluster.settle(60)
        client, sums = enter(cluster[1]), collections.Counter()
        for key in Counting.COUNTERS:
            numbers = [answer for one in counting for answer in one.numbers[key]]
            unknown = sum(one.unknown[key] for one in counting)
            value = int(client.must("GET", key))
            check(len(set(numbers)) == len(numbers), "two were given the same number", key)
            check(max(numbers) <= value, "a number was given that was not reached", key, max(numbers), value)
            check(len(numbers) <= value <= len(numbers) + unknown, key, len(numbers), unknown, value)
            sums.update(acknowledged=len(numbers), unknown=unknown, value=value)
        print("  %s in %.1f s, trouble %s" % (dict(sums), took, trouble.counts), flush=True)
        in_time(sums["acknowledged"] > total * 0.8, "too few were acknowledged")


# ---- nodes that come and go ----

VALUES = 100


def put_values(cluster):
    """Each where another node has put it."""
    clients = [enter(node) for node in cluster]
    for i in range(VALUES):
        check(clients[i % len(clients)].must("SET", "v%d" % i, i) == "OK")


def check_values(nodes):
    for node in nodes:
        client = enter(node)
        for i in range(VALUES):
            check(client.must("GET", "v%d" % i) == b"%d" % i, "lost", i, node.name)


@labels("long")
def test_ranges_move_and_a_node_is_replaced():
    with start(5, "--replace-after", "2s") as cluster:
        make_directory(cluster)
        put_values(cluster)
        with Sections(cluster.nodes, take_seed("CLUSTER_SEED"), clients=10) as sections:
            cluster.replace_two()
        cluster.settle(60, nodes=cluster.running())
        sections.judge(cluster.running(), 50)
        check_values(cluster.running())


# ---- backup ----


@labels("long")
def test_a_backup_keeps_fences():
    file, target = (os.path.join(temp_folder(), name) for name in ("backup", "data"))
    with start(3) as cluster:
        make_directory(cluster, protocol="ivy")
        client = enter(cluster[1])
        put_values(cluster)
        kind = client.must("BUCKET", "INFO", "jobs")[:10]  # without how it is used
        before = own(client, "v1")
        done = cluster[0].run("backup", "--out", file)
        check(done.code == 0, done)
        check(client.must("OWN.RELEASE", "v1", before) == "OK")
        after = own(enter(cluster[2]), "v1")
        check(after > before, before, after)
    done = lib.run("restore", "--in", file, "--data", target)
    check(done.code == 0, done)
    with start(0) as cluster:
        client = enter(cluster.add(data=target))
        check(client.must("BUCKET", "INFO", "jobs")[:10] == kind, kind, client.must("BUCKET", "INFO", "jobs"))
        check(client.cmd("FENCE", before, "SET", "v1", "late").word == "FENCED")
        check_values(cluster)
        check(own(client, "v1") > after, "epochs go on")


main()
