#!/usr/bin/env python3
"""A pipeline of commands on one collection shares a transaction, and no client can tell."""

import json
import os
import random
import sys
from collections.abc import Callable
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, Node, RespError, check, eventually, main, take_seed  # noqa: E402

TEST_LABELS = ["io"]

Command = tuple[Any, ...]
READS: dict[str, Command] = {
    "list": ("LRANGE", "list", 0, -1), "hash": ("HGETALL", "hash"), "set": ("SMEMBERS", "set"),
    "zset": ("ZRANGE", "zset", 0, -1, "WITHSCORES"), "stream": ("XRANGE", "stream", "-", "+"),
}


def draws(chance: random.Random) -> list[Callable[[], Command]]:
    """Some of the commands fail before they open their key, some after, and some remove the last element."""
    def member() -> bytes:
        number = chance.randrange(600)
        return b"%d" % number + b"." * (300 if number % 50 == 0 else 20)

    def mostly(usual: object, *others: object) -> object:
        return chance.choice(others) if chance.random() < 0.04 else usual

    ids = iter(range(1, 1 << 30))
    return [
        lambda: ("LPUSH", "list", member(), member()),
        lambda: ("RPUSH", mostly("list", "hash"), member()),
        lambda: ("RPOP", "list"),
        lambda: ("LPOP", "list", mostly(1, "x", 0, 70)),
        lambda: (chance.choice(("LPUSHX", "RPUSHX")), "list", member()),
        lambda: ("LSET", "list", chance.randrange(-30, 30), member()),
        lambda: ("LTRIM", "list", mostly(1, 200, 9999), mostly(-1, 300)),
        lambda: ("HINCRBYFLOAT", "hash", member(), 0.5),
        lambda: ("HGETDEL", "hash", "FIELDS", 1, member()),
        lambda: ("ZREMRANGEBYRANK", "zset", 5, mostly(5, 40)),
        lambda: ("ZREMRANGEBYSCORE", "zset", *[chance.randrange(400)] * 2),
        lambda: (mostly("XDEL", "XACK"), "stream", chance.randrange(1, 1500)),
        lambda: ("XDELEX", "stream", "IDS", 1, chance.randrange(1, 1500)),
        lambda: ("HSET", "hash", member(), chance.randrange(9), *[b"odd"][:chance.random() < 0.04]),
        lambda: ("HINCRBY", "hash", member(), mostly(1, (1 << 63) - 1)),
        lambda: ("HSETNX", "hash", member(), member()),
        lambda: ("HDEL", "hash", member(), member()),
        lambda: ("SADD", "set", member()),
        lambda: ("SREM", "set", member()),
        lambda: ("ZADD", "zset", mostly(chance.randrange(99), "x", "inf"), member(), 1, member()),
        lambda: ("ZADD", "zset", "GT", "CH", chance.randrange(99), member()),
        lambda: ("ZINCRBY", "zset", mostly(1, "-inf"), member()),
        lambda: ("ZREM", "zset", member()),
        lambda: ("ZPOPMIN", "zset"),
        lambda: ("ZPOPMAX", "zset", mostly(1, 30)),
        lambda: ("XADD", "stream", "MAXLEN", mostly(300, 0, 20), mostly(next(ids), 1), "f", member()),
        lambda: (mostly("HGET", "HEXISTS"), mostly("hash", "list", "none"), member()),
        lambda: ("HSTRLEN", "hash", member()),
        lambda: ("SISMEMBER", "set", member()),
        lambda: ("ZSCORE", "zset", member()),
        lambda: ("ZREVRANK", "zset", member(), mostly("WITHSCORE", "x")),
        lambda: ("EXPIRE", chance.choice(list(READS)), 10000),
    ]


def contents(client: Client, bucket: int) -> list[object]:
    client.must("SELECT", bucket)
    return [(client.must(*read), client.must("TTL", key) > 0) for key, read in READS.items()]


def entries(node: Node) -> int:
    return sum(one["applied"] for one in json.loads(node.http("GET", "/status")[2])["ranges"])


def test_a_series_answers_and_stores_what_single_commands_do() -> None:
    chance = random.Random(take_seed())
    kinds = draws(chance)
    with Node(args=["--http", "off"]) as node:
        together, single = node.client(), node.client()
        single.must("SELECT", 1)
        for client in (together, single):
            client.must("HSET", "hash", "keeps its type", 1)
        for _ in range(1200):
            draw = chance.choice(kinds)
            key = draw()[1]
            mixed = [draw] + [other for other in kinds if other()[1] == key and chance.random() < 0.2]
            commands = [chance.choice(mixed)() for _ in range(chance.randrange(2, 40))]
            apart = single.pipeline([each for command in commands for each in (command, ("PING",))])[::2]
            check(together.pipeline(commands) == apart, "the replies differ", commands)
        expected = contents(single, 1)
        check(contents(together, 0) == expected, "the collections differ")
        node.kill9()
        node.start()
        check(contents(node.client(), 0) == expected, "the collections differ after the replay of the WAL")


def test_a_series_is_one_entry_and_each_command_is_counted_once() -> None:
    with Node() as node:
        client = node.client()
        before = entries(node)
        check(client.pipeline([("RPUSH", "list", i) for i in range(1600)]) == list(range(1, 1601)))
        check(entries(node) - before < 800, "each command has an entry of its own")
        for field in range(50):  # on a busy machine, a series may run out of time before the command that fails
            replies = client.pipeline([("HINCRBY", "hash", field, amount) for amount in (1, 1, 1, (1 << 63) - 1, 1, 1)])
            check(replies[:3] + replies[4:] == [1, 2, 3, 4, 5] and isinstance(replies[3], RespError), replies)
        stats = client.must("INFO", "commandstats")
        check(b"cmdstat_rpush:calls=1600," in stats and b"cmdstat_hincrby:calls=300," in stats, stats)


def test_different_commands_share_a_series_only_where_nobody_can_tell() -> None:
    with Node() as node:
        client, watcher = node.client(), node.client()
        client.must("ZADD", "queue", 0, "first")
        before = entries(node)
        client.must_all([each for i in range(800) for each in (("ZADD", "queue", i, i), ("ZPOPMIN", "queue"))])
        check(entries(node) - before < 800, "each command has an entry of its own")
        stats = client.must("INFO", "commandstats")
        check(b"cmdstat_zadd:calls=801," in stats and b"cmdstat_zpopmin:calls=800," in stats, stats)
        replies = client.pipeline([("ZADD", "queue", 1, "a"), ("LPUSH", "queue", "b"), ("ZCARD", "queue")])
        check(isinstance(replies[1], RespError) and replies[::2] == [1, 2], replies)
        watcher.must("WATCH", "brief")
        client.must_all([("SADD", "brief", 1), ("SREM", "brief", 1)])
        check(watcher.pipeline([("MULTI",), ("EXEC",)])[-1] is None, "WATCH has missed a key that came and went")
        client.must("ACL", "SETUSER", "producer", "on", ">secret", "~*", "+zadd")
        client.must("AUTH", "producer", "secret")
        replies = client.pipeline([("ZADD", "queue", 1, "b"), ("ZPOPMIN", "queue")])
        check(replies[0] == 1 and isinstance(replies[1], RespError), replies)


def test_a_series_of_reads_sees_its_clients_writes_and_counts_each_lookup() -> None:
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        for number in range(50):
            replies = client.pipeline([("ZADD", "zset", number, "a")] + [("ZSCORE", "zset", "a")] * 3)
            check(replies[1:] == [b"%d" % number] * 3, replies)
            replies = client.pipeline([("ZRANK", "zset", "a", word) for word in ("WITHSCORE", "WITHSCORE", "x")])
            check(replies[:2] == [[0, b"%d" % number]] * 2 and isinstance(replies[2], RespError), replies)
            check(client.pipeline([("HGET", "none", "a")] * 2) == [None, None])
        stats = client.must("INFO", "stats")
        check(b"keyspace_hits:250\r" in stats and b"keyspace_misses:100\r" in stats, stats)


def test_blocked_clients_and_subscribers_see_each_command() -> None:
    with Node(args=["--http", "off"]) as node:
        client, worker, subscriber = node.client(), node.client(), node.client()
        worker.send("BLPOP", "list", 0)
        eventually(lambda: b"blocked_clients:1" in client.must("INFO", "clients"), what="the worker is blocked")
        check(client.pipeline([("LPUSH", "list", name) for name in "abc"]) == [1, 1, 2])
        check(worker.read() == [b"list", b"a"])
        client.must("CONFIG", "SET", "notify-keyspace-events", "Kz")
        subscriber.must("SUBSCRIBE", "__keyspace@0__:zset")
        client.must_all([("ZADD", "zset", 1, "a")] * 3 + [("ZREM", "zset", "a")])
        check([subscriber.read()[2] for _ in range(2)] == [b"zadd", b"zrem"], "a ZADD that changed nothing has an event")


if __name__ == "__main__":
    main()
