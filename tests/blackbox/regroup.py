#!/usr/bin/env python3
"""A bucket with keys is gathered into one range and spread again while it serves, on request or by itself."""

import os
import random
import sys
import threading
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from cluster import Cluster, ClusterNode, RespError, check, eventually, key_of_range, main, take_seed
from lib import Client

RANGES = 8


def info(client: Client, bucket: object = 0) -> dict[str, Any]:
    reply = client.must("BUCKET", "INFO", bucket)
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


def set_layout(client: Client, layout: str, bucket: object = 0) -> None:
    client.must("BUCKET", "SET", bucket, layout)
    eventually(lambda: info(client, bucket)["regrouping"] == 0, what="the end of the regrouping")
    check(("together" in info(client, bucket)) == (layout == "TOGETHER"))


def ready_cluster(count: int = 3, args: tuple[str, ...] = ()) -> Cluster:
    cluster = Cluster(count, ranges=RANGES, args=args)
    eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 15, "AUTO") == "OK", what="the level")
    return cluster


def fill(client: Client) -> None:
    """Small and large values of each type, some with an expiry."""
    for i in range(300):
        client.must("SET", f"string{i}", i, *(("EX", 9000) if i % 3 == 0 else ()))
    client.must("SET", "", "the empty key")
    for name, size in (("small", 3), ("large", 3000)):
        items = [f"item {i} " + "x" * (300 if i % 100 == 0 else 9) for i in range(size)]
        client.must("RPUSH", f"list {name}", *items)
        client.must("SADD", f"set {name}", *items)
        client.must("HSET", f"hash {name}", *[word for item in items for word in (item, item)])
        client.must("HEXPIRE", f"hash {name}", 9000, "FIELDS", 1, items[0])
        client.must("ZADD", f"zset {name}", *[word for i, item in enumerate(items) for word in (i, item)])
        client.pipeline([("XADD", f"stream {name}", f"{i + 1}-0", "field", item) for i, item in enumerate(items)])


def contents(client: Client) -> dict[bytes, Any]:
    readers = {"string": ("GET",), "list": ("LRANGE", 0, -1), "set": ("SMEMBERS",), "hash": ("HGETALL",),
               "zset": ("ZRANGE", 0, -1, "WITHSCORES"), "stream": ("XRANGE", "-", "+")}
    found = {}
    for key in client.must("KEYS", "*"):
        kind = client.must("TYPE", key)
        value = client.must(readers[kind][0], key, *readers[kind][1:])
        found[key] = (kind, sorted(value) if kind in ("set", "hash") else value, client.must("PEXPIRETIME", key))
    check(client.must("DBSIZE") == len(found))
    return found


def test_everything_goes_along() -> None:
    with ready_cluster() as cluster:
        client = cluster.client(0)
        fill(client)
        before = contents(client)
        for step, layout in enumerate(("TOGETHER", "SPREAD", "TOGETHER", "SPREAD")):
            waiters = [cluster.client(i) for i in range(3)]
            for i, waiter in enumerate(waiters):
                waiter.send("BLPOP", f"queue{i}", 0)
            once = ("DURAMEN.ONCE", "counter", step + 1, "INCR", "counter")
            check(client.must(*once) == step + 1)
            tag = cluster[1].http("GET", "/kv/string1")[1]["etag"]
            client.must("HSET", "fleeting", "field", 1)
            client.must("HPEXPIRE", "fleeting", 500, "FIELDS", 1, "field")
            cursor, scanned = client.must("SCAN", 0, "COUNT", 100)
            set_layout(client, layout)
            while cursor != b"0":
                cursor, more = client.must("SCAN", cursor, "COUNT", 100)
                scanned += more
            check(set(before) <= set(scanned), "a scan has missed keys")
            check(client.must(*once) == step + 1)
            check(cluster[1].http("PUT", "/kv/string1", b"2", {"If-Match": tag})[0] == 412)
            check(int(cluster[1].http("GET", "/kv/string1")[1]["etag"].strip('"')) > int(tag.strip('"')))
            for i, waiter in enumerate(waiters):
                client.must("RPUSH", f"queue{i}", step)
                check(waiter.read() == [b"queue%d" % i, b"%d" % step])
            eventually(lambda: client.must("DBSIZE") == len(before) + 1, what="the expiry of a field")
            after = contents(cluster.client(step % 3))
            del after[b"counter"]
            check(after == before, layout)
        client.must("DEL", *before)
        for node in cluster:
            eventually(lambda node=node: node.metric("duramen_collection_parts") == 0, what="the removal of all pages")


class Writer(threading.Thread):
    """Pipelines writes and reads of its own keys, and knows each reply beforehand."""

    def __init__(self, node: ClusterNode, seed: int) -> None:
        super().__init__(daemon=True)
        self.client, self.dice = node.client(), random.Random(seed)
        self.counters = {f"counter {node.name} {i}": 0 for i in range(20)}
        self.list_key, self.items = f"list {node.name}", list[bytes]()
        self.stop = threading.Event()
        self.failure: object = "it has not ended"

    def draw(self) -> tuple[tuple[object, ...], object]:
        key, kind = self.dice.choice(list(self.counters)), self.dice.randrange(100)
        if kind < 40:
            self.counters[key] += 1
            return ("INCR", key), self.counters[key]
        if kind < 50:
            return ("MGET", *self.counters), [b"%d" % n if n else None for n in self.counters.values()]
        if kind < 85 or not self.items:
            self.items += [b"%090d" % self.dice.getrandbits(60) for _ in range(10)]
            return ("RPUSH", self.list_key, *self.items[-10:]), len(self.items)
        if kind < 99:
            return ("LPOP", self.list_key), self.items.pop(0)
        self.items = []
        return ("DEL", self.list_key), 1

    def run(self) -> None:
        while not self.stop.is_set():
            batch = [self.draw() for _ in range(self.dice.choice((1, 5, 50)))]
            replies = self.client.pipeline([command for command, _ in batch])
            for (command, wanted), reply in zip(batch, replies, strict=True):
                if reply != wanted:
                    self.failure = (command[:2], reply, wanted)
                    return
        whole = self.client.must("LRANGE", self.list_key, 0, -1) == self.items
        self.failure = None if whole else "the list differs"


def test_clients_see_nothing_of_it() -> None:
    seed = take_seed()
    with ready_cluster() as cluster:
        writers = [Writer(node, seed + i) for i, node in enumerate(cluster)]
        for writer in writers:
            writer.start()
        for step in range(12):
            set_layout(cluster.client(step % 3), ("TOGETHER", "SPREAD")[step % 2])
        for writer in writers:
            writer.stop.set()
            writer.join()
            check(writer.failure is None, writer.failure)


A, B = key_of_range(2, RANGES), key_of_range(5, RANGES)
UNDECLARED = f"redis.call('incr', KEYS[1]) return redis.call('incr', '{B}')"
SPANNING: list[tuple[list[tuple[object, ...]], object]] = [
    ([("MULTI",), ("INCR", A), ("INCR", B), ("EXEC",)], [2, 1]),
    ([("RENAME", A, B), ("GET", B)], b"1"),
    ([("BLPOP", B, "none", key_of_range(7, RANGES), 0.01)], None),
    ([("EVAL", UNDECLARED, 1, A), ("MGET", A, B)], [b"2", b"1"]),
    ([("MULTI",), ("INCR", A), ("EVAL", UNDECLARED, 1, A), ("EXEC",)], [2, 1]),
    ([("EVAL", "return redis.call('keys', '*')", 0)], [A.encode()]),
    ([("MULTI",), ("DBSIZE",), ("EXEC",)], [1]),
]


def test_a_bucket_gathers_itself() -> None:
    with ready_cluster() as cluster:
        for number, (commands, wanted) in enumerate(SPANNING):
            for node in cluster:
                name = f"b{number}{node.name}"
                client = node.enter(name)
                client.must("SET", A, 1)
                check(client.pipeline(commands)[-1] == wanted, commands, node.name)
                check(info(client, name)["layout"] == b"auto" and info(client, name)["together"] == 1)
        client = cluster.client(1)
        client.must("SET", A, 1)
        replies = client.pipeline([("MULTI",), ("INCR", A), ("SELECT", 1), ("INCR", B), ("EXEC",), ("COPY", B, A, "DB", 2)])
        check(replies[-2:] == [[2, "OK", 1], 1], replies)
        check(info(client, 0)["range"] == info(client, 1)["range"] == info(client, 2)["range"])


def refusal(client: Client) -> str:
    reply = client.cmd("RENAME", A, B)
    check(isinstance(reply, RespError), reply)
    check(str(reply).startswith("CROSSSLOT Keys in request don't hash to the same slot"), reply)
    return str(reply)


def test_what_does_not_gather() -> None:
    with ready_cluster(args=("--gather-limit", "64KiB")) as cluster:
        client = cluster.client(0)
        client.must("MSET", *[word for i in range(40) for word in (i, "x" * 1000)])
        check(client.must("MSETNX", A, 1, B, 2) == 1)
        client.must("SELECT", 1)
        client.must("MSET", A, 1, *[word for i in range(40) for word in (i, "x" * 1000)])
        check("--gather-limit" in refusal(client) and "BUCKET SET 1 TOGETHER" in refusal(client))
        client.must("SELECT", 2)
        set_layout(client, "SPREAD", 2)
        check("SPREAD" in refusal(client))
        client.must("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+select")
        reader = cluster.client(1)
        reader.must("AUTH", "reader", "secret")
        reader.must("SELECT", 3)
        check("may not write" in str(reader.cmd("SUNION", A, B)))
        check(all("together" not in info(client, bucket) for bucket in (1, 2, 3)))


def test_growing_changes_nothing() -> None:
    with ready_cluster(1, ("--gather-limit", "0")) as cluster:
        client = cluster.client(0)
        for bucket, (commands, _) in enumerate(SPANNING):
            client.must("SELECT", bucket)
            client.must("SET", A, 1)
            client.pipeline(commands)
        client.must("SELECT", 9)
        client.must("MSET", A, 1, B, 2)
        time.sleep(0.1)
        cluster[0].restart()
        client = cluster.client(0)
        check("together" not in info(client, 0))
        cluster.add()
        check(all("together" in info(client, bucket) for bucket in range(len(SPANNING))))
        check("together" not in info(client, 9))


main()
