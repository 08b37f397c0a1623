#!/usr/bin/env python3
"""Commands whose collection or pattern is too large to be handled in one piece."""

import json
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, RespError, check, eventually, in_time, labels, main, run  # noqa: E402

TEST_LABELS = ["long"]

MIB = 1 << 20
FILLS = {
    "hash": (lambda key, i, value: ("HSET", key, i, value), ("HGETALL",)),
    "list": (lambda key, i, value: ("RPUSH", key, value), ("LRANGE", 0, -1)),
    "set": (lambda key, i, value: ("SADD", key, value), ("SMEMBERS",)),
    "zset": (lambda key, i, value: ("ZADD", key, -i, value), ("ZRANGE", 0, -1, "WITHSCORES")),
    "stream": (lambda key, i, value: ("XADD", key, "%d-1" % (i + 1), "f", value), ("XRANGE", "-", "+")),
}


def fill(client, kind, key, count, size):
    replies = client.pipeline(FILLS[kind][0](key, i, b"%*d" % (size, i)) for i in range(count))
    check(not any(isinstance(reply, RespError) for reply in replies), replies[-1])


def content(client, kind, key):
    name, *options = FILLS[kind][1]
    return client.must(name, key, *options)


def stored(node):
    """How many parts and chores the node has."""
    names = ("duramen_collection_parts ", "duramen_collection_chores ")
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return [int(line.split()[1]) for line in lines if line.startswith(names)]


@labels("spread")
def test_each_type_is_copied_whole():
    with Node() as node:
        with node.client() as client:
            wanted = {}
            for kind in FILLS:
                fill(client, kind, "new", 3000, 150)
                client.must(*FILLS[kind][0]("new", 3000, "v" * MIB))
                client.must("EXPIRE", "new", 9999)
                wanted[kind] = content(client, kind, "new")
                check(client.pipeline([("COPY", "new", "copy", "REPLACE"), ("RENAMENX", "new", kind)]) == [1, 1])
                check(client.must("EXISTS", "new") == 0 and client.must("TTL", kind) > 9000, kind)
                check(content(client, kind, "copy") == wanted[kind], kind)
            client.must("HPEXPIRE", "hash", 9999999, "FIELDS", 1, 7)
            client.must("RENAME", "hash", "other")
            client.must("RENAME", "other", "hash")
            check(client.must("HTTL", "hash", "FIELDS", 1, 7)[0] > 9000)
        node.term()
        verified = run("verify", node.data)
        check(verified.code == 0, verified)
        with node.start().client() as client:
            for kind in FILLS:
                check(content(client, kind, kind) == wanted[kind], kind)


@labels("spread")
def test_a_collection_larger_than_a_log_record_is_renamed():
    with Node() as node, node.client() as client, node.client() as other:
        fill(client, "list", "a", 40, MIB)
        client.send("RENAME", "a", "b")
        pushed = 0
        while pushed < 100 and other.must("RPUSHX", "a", "x") != 0:
            pushed += 1
        check(client.read() == "OK" and client.must("LLEN", "b") == 40 + pushed, "a write beside it was lost")
        replies = client.pipeline([("MULTI",), ("RENAME", "b", "c"), ("EXPIRE", "c", 999), ("EXEC",)])
        check(replies[-1] == ["OK", 1], replies)
        script = "redis.call('INCR', 'runs') return redis.call('RENAME', KEYS[1], KEYS[2])"
        check(client.pipeline([("EVAL", script, 2, "c", "d"), ("GET", "runs")]) == ["OK", b"1"])
        status, _, body = node.http("POST", "/txn", json.dumps({"then": [["RENAME", "d", "e"]]}))
        check(status == 200 and client.must("LINDEX", "e", 39) == b"%*d" % (MIB, 39), status, body)
        check(sorted(client.must("KEYS", "*")) == [b"e", b"runs"])


@labels("spread")
def test_a_quota_counts_the_renamed_collection_once():
    def used():
        return int(client.must("INFO", "memory").split(b"used_memory:")[1].split()[0])

    with Node() as node, node.client() as client:
        client.must("CONFIG", "SET", "maxmemory", 10 * MIB, "maxmemory-policy", "allkeys-lru")
        client.must("SET", "cold", 1)
        fill(client, "list", "a", 4, MIB)
        client.must("RENAME", "a", "b")
        eventually(lambda: 4 * MIB < used() < 5 * MIB, 10, "only the new name counts")  # a chore is due only after 15 s
        fill(client, "list", "b", 4, MIB)
        client.must("RENAME", "b", "c")  # there is no room for a second copy in the background
        eventually(lambda: 8 * MIB < used() < 9 * MIB, 10, "the abandoned copy does not count")
        check(client.must("EXISTS", "cold", "c") == 2, "the copy has evicted a key")


@labels("spread")
def test_a_crash_during_the_copy_leaves_nothing_behind():
    with Node() as node:
        with node.client() as client, node.client() as other:
            fill(client, "list", "a", 100, MIB)
            client.send("RENAME", "a", "b")
            for _ in range(2):  # the copy takes 100 turns of the loop
                other.must("PING")
            other.must("SET", "barrier", 1)  # its fsync includes the start of the copy
            node.kill9()
        node.start()
        lengths = node.client().pipeline([("LLEN", "a"), ("LLEN", "b")])
        chores = stored(node)[1]
        check(lengths in ([100, 0], [0, 100]) and chores <= 1, lengths, chores)
        in_time(lengths[0] == 100 and chores == 1, "the kill did not meet the copy", lengths, chores)
        node.term()
        check(run("verify", node.data).code == 0)
        node.start().client().must("DEL", "a", "b")
        eventually(lambda: stored(node) == [0, 0], 90, "the unfinished copy is removed")


def test_a_long_pattern_is_not_copied_for_each_range():
    def peak():
        with open("/proc/%d/status" % node.process.pid) as status:
            return next(int(line.split()[1]) << 10 for line in status if line.startswith("VmHWM"))

    with Node() as node, node.client() as client:
        client.must("MSET", *[word for i in range(30000) for word in (i, 1)])
        before = peak()
        check(client.must("KEYS", "x" * 4 * MIB) == [])
        check(peak() - before < 64 * MIB, peak() - before)


main()
