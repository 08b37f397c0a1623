#!/usr/bin/env python3
"""MOVE and SWAPDB, on one node and through each of three. differential.py compares their replies with those of Redis."""

import json
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, RespError, check, eventually, main  # noqa: E402
from lib import Client, Node, labels  # noqa: E402

TEST_LABELS = ["long"]

KEYS_MAX = 100000


def refused(reply: object, text: str) -> None:
    check(isinstance(reply, RespError) and text in str(reply), text, reply)


def fill(client: Client, bucket: int, shift: int) -> None:
    """Small and large values of each type. With another `shift`, the same keys have other types."""
    client.must("SELECT", bucket)
    client.must("SET", f"only {shift}", shift, "EX", 9000)
    for size in (3, 600):
        items = [f"{shift} {i} " + "x" * (300 if i % 100 == 0 else 9) for i in range(size)]
        keys = [f"{size}:{(i + shift) % 7}" for i in range(6)]
        client.must("SET", keys[0], items[0])
        client.must("RPUSH", keys[1], *items)
        client.must("SADD", keys[2], *items)
        client.must("HSET", keys[3], *[word for item in items for word in (item, item)])
        client.must("HEXPIRE", keys[3], 9000, "FIELDS", 1, items[0])
        client.must("ZADD", keys[4], *[word for i, item in enumerate(items) for word in (i, item)])
        client.must_all([("XADD", keys[5], f"{i + 1}-0", "field", item) for i, item in enumerate(items)])
        client.must("EXPIRE", keys[1], 9000)


def contents(client: Client, bucket: int) -> dict[bytes, object]:
    client.must("SELECT", bucket)
    return {key: (client.must("DUMP", key), client.must("PEXPIRETIME", key)) for key in client.must("KEYS", "*")}


def check_values(client: Client, one: int, other: int) -> None:
    fill(client, one, 0)
    fill(client, other, 1)
    first, second = contents(client, one), contents(client, other)
    client.must("SWAPDB", one, other)
    check((contents(client, one), contents(client, other)) == (second, first))
    check(client.pipeline([("MULTI",), ("SET", "new", 1), ("SWAPDB", other, one), ("EXISTS", "new"), ("EXEC",)])[-1] == ["OK", "OK", 0])
    check(client.must("EVAL", f"redis.call('swapdb', {one}, {other}) return redis.call('del', 'new')", 0) == 1)
    check((contents(client, one), contents(client, other)) == (second, first))
    check([key for key in first if client.must("MOVE", key, one) != (key not in second)] == [])
    check(contents(client, one) == first | second and contents(client, other).keys() == first.keys() & second.keys())


def check_others(client: Client, waiter: Client, watcher: Client) -> None:
    """Blocked clients, WATCH, tracking and the expiry of fields follow the keys."""
    for queue, command in ((b"swapped", ("SWAPDB", 6, 7)), (b"moved", ("MOVE", "moved", 7))):
        client.must_all([("SELECT", 6), ("RPUSH", queue, "a", "b")])
        watcher.must_all([("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("SELECT", 7), ("WATCH", queue), ("LLEN", queue)])
        waiter.must("SELECT", 7)
        waiter.send("BLPOP", queue, 0)
        client.must(*command)
        check(waiter.read() == [queue, b"a"], command)
        check(watcher.read() == [b"invalidate", [queue]], command)
        check(watcher.pipeline([("MULTI",), ("EXEC",)])[-1] is None, command)
    client.must_all([("HSET", "hash", "field", 1), ("HPEXPIRE", "hash", 300, "FIELDS", 1, "field"), ("SWAPDB", 6, 8), ("SELECT", 8)])
    eventually(lambda: client.must("DBSIZE") == 0, what="the removal of the hash")


def test_on_one_node() -> None:
    with Node() as node:
        client = node.client()
        check_values(client, 0, 1)
        client.must("BUCKET", "SET", 3, "TOGETHER")
        check_values(client, 2, 3)
        check_others(client, node.client(), node.client())
        for bucket in range(16):
            client.must_all([("SELECT", bucket), ("DEL", "none", *contents(client, bucket))])
        eventually(lambda: not any(json.loads(node.http("GET", "/status")[2])["collections"].values()), what="the removal of all pages")


@labels("spread")
def test_through_each_of_three_nodes() -> None:
    with Cluster(3, ranges=8) as cluster:
        eventually(lambda: cluster.client().cmd("BUCKET", "SET", 15, "SPREAD") == "OK", what="the level")
        for i in range(3):
            check_values(cluster.client(i), 2 * i, 2 * i + 1)
        check_others(*map(cluster.client, range(3)))
        client = cluster.client(1)
        refused(client.cmd("SWAPDB", 0, 15), "CROSSSLOT")
        check(client.pipeline([("SELECT", 14), ("SET", "k", 1), ("MOVE", "k", 15)])[-1] == 1)
        check(b"together" not in client.must("BUCKET", "INFO", 14), "MOVE between spread buckets needs no gathering")
        for mode in ("directory", "quorum", "gossip"):
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            other = cluster[2].enter(mode)
            other.must("SET", "k", 1)
            refused(other.cmd("MOVE", "k", 0), "NOTINMODE")
            check(isinstance(other.pipeline([("MULTI",), ("SET", "k", 2), ("SWAPDB", 0, 1), ("EXEC",)])[-1], RespError))
            check(other.must("SWAPDB", 0, 1) == "OK" and other.must("GET", "k") == b"1")


def test_events_and_quotas() -> None:
    with Node() as node:
        client, listener = node.client(), node.client()
        client.must("CONFIG", "SET", "notify-keyspace-events", "EAn")
        client.must("MSET", "a", 1, "b", 2)
        listener.must("PSUBSCRIBE", "*")
        client.must_all([("SWAPDB", 0, 1), ("SELECT", 1), ("MOVE", "a", 0)])
        check([listener.read()[2] for _ in range(3)] == [b"__keyevent@0__:new", b"__keyevent@1__:move_from", b"__keyevent@0__:move_to"])
        client.must("SET", "c", 3)
        client.must("BUCKET", "SET", 0, "MAXKEYS", 1)
        for command in (("MOVE", "b", 0), ("SWAPDB", 0, 1)):
            refused(client.cmd(*command), "over its quota")
        check(contents(client, 0).keys() == {b"a"} and contents(client, 1).keys() == {b"b", b"c"})


def test_limits() -> None:
    with Node(args=["--client-memory", "40MiB"]) as node:
        client = node.client()
        client.must_all([("MSET", *[word for i in range(first, first + 1000) for word in (i, i)]) for first in range(0, KEYS_MAX, 1000)])
        client.must("SWAPDB", 0, 1)
        client.must("SET", "one more", 1)
        refused(client.cmd("SWAPDB", 0, 1), "too large for SWAPDB")
        check(client.must("DBSIZE") == 1)
        client.must("FLUSHALL")
        client.must_all([("SET", i, "x" * ((1 << 20) + 1)) for i in range(16)])
        refused(client.cmd("SWAPDB", 0, 1), "too large for SWAPDB")
        client.must("FLUSHALL")
        client.must_all([("RPUSH", f"list {i % 40}", *["x" * 1000] * 900) for i in range(40)] * 2)
        check(isinstance(client.cmd("SWAPDB", 0, 1), RespError))
        check(isinstance(client.pipeline([("MULTI",), ("SWAPDB", 0, 1), ("EXEC",)])[-1], RespError))
        check(client.must("DBSIZE") == 40 and contents(client, 1) == {})


main()
