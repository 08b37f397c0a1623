#!/usr/bin/env python3
"""Small changes of large collections are logged as patches of pages: they take few bytes, and every replica gets the same pages.

ELEMENTS is the size of the collections. The upgrades start from 0.7.0, the last release without patches.
"""

import os
import random
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered, number, range_of  # noqa: E402
from lib import DURAMEN, ConnectionLost, Node, RespError, check, eventually, labels, main, take_seed  # noqa: E402
from released import V0_7, released  # noqa: E402

ELEMENTS = int(number("ELEMENTS", 10000))
LOGGED_MAX = 500


class Model:
    """Draws commands, and knows what the collections have after them. All but LPUSH, RPOP and XADD may run twice."""

    def __init__(self):
        self.chance = random.Random(take_seed())
        self.hash, self.zset, self.set, self.list, self.stream = {}, {}, set(), [], []

    def member(self):
        return b"element:%012d" % self.chance.randrange(ELEMENTS)

    def value(self):
        return self.chance.randbytes(100)

    def hset(self, field=None):
        field = field or self.member() + self.chance.choice((b"", b"+"))
        self.hash[field] = self.value()
        return "HSET", "hash", field, self.hash[field]

    def zadd(self, member=None):
        member = member or self.member()
        self.zset[member] = self.chance.randrange(1 << 40)
        return "ZADD", "zset", self.zset[member], member

    def sadd(self, _=None):
        member = self.value()
        self.set.add(member)
        return "SADD", "set", member

    def lpush(self, _=None):
        self.list.append(self.value())
        return "LPUSH", "list", self.list[-1]

    def rpop(self):
        del self.list[0]
        return "RPOP", "list"

    def xadd(self, _=None):
        self.stream.append(self.value())
        return "XADD", "stream", "*", "f", self.stream[-1]

    def fill(self, client, *draws):
        order = self.chance.sample(range(ELEMENTS), ELEMENTS)
        for draw in draws:
            for first in range(0, ELEMENTS, 1000):
                run(client, [draw(b"element:%012d" % i) for i in order[first:first + 1000]])

    def compare(self, client, when):
        fields, ranked = answered(client, "HGETALL", "hash"), answered(client, "ZRANGE", "zset", 0, -1, "WITHSCORES")
        check(dict(zip(fields[::2], fields[1::2])) == self.hash, "the hash differs", when)
        check(list(zip(map(int, ranked[1::2]), ranked[::2])) == sorted(zip(self.zset.values(), self.zset)), "the sorted set differs", when)
        check(set(answered(client, "SMEMBERS", "set")) == self.set, "the set differs", when)
        check(answered(client, "LRANGE", "list", 0, -1)[::-1] == self.list, "the list differs", when)
        check([entry[1][1] for entry in answered(client, "XRANGE", "stream", "-", "+")] == self.stream, "the stream differs", when)


def run(client, commands):
    refused = [reply for reply in client.pipeline(commands) if isinstance(reply, RespError)]
    check(not refused, "commands were refused", refused[:3])


def logged_for(client, commands):
    """Bytes for each command, with the header of its WAL record."""
    def so_far():
        return int(client.must("INFO", "everything").split(b"log_payload_bytes:")[1].split()[0])

    before = so_far()
    run(client, [each for command in commands for each in (command, ("PING",))])  # so they are no series
    return 32 + (so_far() - before) // len(commands)


@labels("disk")
def test_a_small_change_logs_few_bytes_and_survives_a_kill():
    model = Model()
    with Node(args=["--http", "off"]) as node:
        model.fill(node.client(), model.hset, model.zadd, model.sadd, model.lpush, model.xadd)
        node.restart()  # the bases of the next patches are in LMDB
        client = node.client()
        for draw in (model.hset, model.zadd, model.sadd, model.lpush, model.rpop, model.xadd):
            logged = logged_for(client, [draw() for _ in range(2000)])
            print(draw.__name__, logged, "bytes", flush=True)
            check(logged <= LOGGED_MAX, "too many bytes are logged", draw.__name__, logged)
        for _ in range(200):  # several commands of a transaction change the same pages
            run(client, [("MULTI",), model.zadd(), model.lpush(), model.zadd(), model.lpush(), model.rpop(), ("EXEC",)])
        node.kill9()
        node.start()
        if ELEMENTS <= 100000:  # a reply has a limit
            model.compare(node.client(), "after the replay of the WAL")
        check("damaged" not in node.stderr(), node.stderr())


def test_a_transaction_patches_pages_that_it_has_decompressed():
    fields = {b"%d" % i: b'{"user":%d,"plan":"team","at":%d}' % (i, i * 7) * 8 for i in range(80000)}
    with Node(args=["--memory", "16MiB"]) as node:  # the row cache has no room for the pages
        node.client().must_all([("HSET", "hash", *pair) for pair in sorted(fields.items())])
        client = node.restart().client()
        check(b"\nduramen_store_compression_saved_bytes 0\n" not in node.http("GET", "/metrics")[2], "nothing is compressed")
        changed = {field: b"!" + fields[field][1:] for field in list(fields)[::100]}
        logged = logged_for(client, [("MULTI",), *(("HSET", "hash", *pair) for pair in changed.items()), ("EXEC",)])
        check(logged < 650, "the patches have other bases", logged)  # 520 with the right ones, 870 without
        node.kill9()
        stored = node.start().client().must("HGETALL", "hash")
        check(dict(zip(stored[::2], stored[1::2])) == {**fields, **changed})


@labels("long")
def test_a_rolling_upgrade_under_load():
    model, stop, failures = Model(), threading.Event(), []

    def write(cluster):
        try:
            while not stop.is_set():
                commands = [draw() for draw in (model.hset, model.zadd) * 20]
                eventually(lambda: any(ran_through(node, commands) for node in cluster.running()), what="a node takes the writes")
        except Exception as error:
            failures.append(error)

    Node.program = released(V0_7)
    with Cluster(3) as cluster:
        model.fill(cluster.client(0), model.hset, model.zadd)
        writer = threading.Thread(target=write, args=(cluster,), daemon=True)
        writer.start()
        for node in cluster:
            check(node.term() == 0)
            node.program = DURAMEN
            node.start()
            cluster.settle()
        eventually(lambda: all(node.status()["level"] >= 6 for node in cluster), what="the level rises")
        cluster[1].kill9()
        cluster[1].start()
        cluster.settle()
        stop.set()
        writer.join()
        check(not failures, failures)
        cluster.caught_up()
        for node in cluster:
            with node.client() as client:
                client.must("READONLY")
                model.compare(client, "on " + node.name)
            check("damaged" not in node.stderr() and "differs" not in node.stderr(), node.stderr())


@labels("long", "spread")
def test_older_members_go_on_with_the_pages_of_a_newer_leader():
    model = Model()
    Node.program = released(V0_7)
    with Cluster(3) as cluster:
        newer = cluster[0]
        check(newer.term() == 0)
        newer.program = DURAMEN
        newer.start()
        cluster.settle()
        for key in ("hash", "zset"):
            def leads(range_id=range_of(key, 16)):
                cluster[1].run("leader", "transfer", newer.name, "--range", range_id)
                return cluster.status()["ranges"][range_id - 1]["leader"] == newer.name

            eventually(leads, what="the newer member leads")
        model.fill(newer.client(), model.hset, model.zadd)
        newer.kill9()
        for _ in range(10):
            commands = [draw() for draw in (model.hset, model.zadd) * 500]
            eventually(lambda commands=commands: ran_through(cluster[1], commands), what="the others take the writes")
        model.compare(cluster.client(2), "on the older members")


@labels("disk")
def test_the_patches_of_one_command_may_be_larger_than_a_value():
    def fields(first, end):
        return [word for i in range(first, end) for word in (b"field:%024d" % i, os.urandom(200))]

    with Node() as node:
        client = node.client()
        for first in range(0, 90000, 10000):
            client.must("HSET", "hash", *fields(first, first + 10000))
        new = fields(0, 90000)
        check(client.cmd("HSET", "hash", *new) == 0)
        node.kill9()
        check(node.start().client().cmd("HMGET", "hash", new[0], new[-2]) == [new[1], new[-1]])


def ran_through(node, commands):
    try:
        with node.client() as client:
            return not any(isinstance(reply, RespError) for reply in client.pipeline(commands))
    except (OSError, ConnectionLost):
        return False


main()
