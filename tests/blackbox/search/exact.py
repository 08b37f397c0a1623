#!/usr/bin/env python3
"""An index agrees with its keys after every way of changing them, and across crashes. Permissions, quotas, layouts and
time limits cover it."""

import contextlib
import itertools
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, KNOWN_ERRORS, Clients, Cluster, answered  # noqa: E402
from lib import Client, ConnectionLost, Node, RespError, check, encode, eventually, labels, main, run, take_seed  # noqa: E402

CREATE = "FT.CREATE i PREFIX 1 d: SCHEMA t TEXT g TAG n NUMERIC".split()
QUERIES = {
    "*": lambda text, tag, number: True,
    "w1": lambda text, tag, number: b"w1" in (text or b"").split(),
    "@g:{g0}": lambda text, tag, number: tag == b"g0",
    "@n:[2 5]": lambda text, tag, number: 2 <= int(number or 0) <= 5,
    "-common": lambda text, tag, number: text is None,
}
# Returns the fields of all hashes with the prefix, and the results of the queries, as of one moment.
SNAPSHOT = """#!lua flags=no-writes
local hashes, results = {}, {}
for i, query in ipairs(ARGV) do results[i] = redis.call('FT.SEARCH', 'i', query, 'NOCONTENT', 'LIMIT', 0, 1000000) end
for _, key in ipairs(redis.call('KEYS', 'd:*')) do
    if redis.call('TYPE', key).ok == 'hash' then table.insert(hashes, {key, redis.call('HMGET', key, 't', 'g', 'n')}) end
end
return {hashes, results}"""


def document(key: str, number: int) -> tuple:
    return "HSET", key, "t", f"common w{number % 3} own{number}", "g", f"g{number % 2}", "n", number % 10


def fill(client: Client, count: int) -> None:
    for first in range(0, count, 2000):
        client.must_all([document(f"d:{i}", i) for i in range(first, min(count, first + 2000))])


def count_of(client: Client, query: str = "*") -> int:
    return client.must("FT.SEARCH", "i", query, "LIMIT", 0, 0)[0]


def agree(client: Client, what: object = "") -> int:
    """Compares the results of queries with the keys, and returns the number of documents."""
    reply = answered(client, "EVAL", SNAPSHOT, 0, *QUERIES)
    check(not isinstance(reply, RespError), what, reply)
    hashes = dict(reply[0])
    for (query, matches), result in zip(QUERIES.items(), reply[1], strict=True):
        wanted = {key for key, fields in hashes.items() if matches(*fields)}
        check(result[0] == len(wanted) and sorted(result[1:]) == sorted(wanted),
              what, query, result[0], len(wanted), sorted(wanted ^ set(result[1:]))[:10])
    return len(hashes)


def refused(reply: object, words: str) -> None:
    check(isinstance(reply, RespError) and words in str(reply), words, reply)


def bucket_info(client: Client, name: str) -> object:
    info = client.must("BUCKET", "INFO", 0)
    return dict(zip(info[::2], info[1::2], strict=True)).get(name.encode())


def verify(node: Node) -> None:
    node.term()
    result = run("verify", node.data)
    check(result.code == 0, result)


def test_every_way_of_changing_a_key():
    with Node() as node:
        client, other = node.client(), node.client()
        other.must("SELECT", 1)
        client.must(*CREATE)
        fill(client, 30)
        other.must_all([document(f"d:{i}", i + 1) for i in range(25, 35)])
        large = [each for i in range(5000) for each in (f"field{i}", "x" * 30)]
        client.must(*document("large", 4), *large)
        changes = """DEL d:0; UNLINK d:1; SET d:2 text; HDEL d:3 t; HDEL d:3 g n; HINCRBY d:4 n 3; HSETNX d:40 n 3;
            HINCRBYFLOAT d:5 n 1; HGETDEL d:6 FIELDS 1 g; HSETEX d:6 FIELDS 1 g g0; RENAME d:7 d:41; RENAME d:8 d:9;
            RENAME d:10 outside; RENAMENX outside d:42; RENAME d:2 d:11; COPY d:12 d:43; COPY d:12 d:13 REPLACE;
            COPY large d:44; RENAME large d:14; HSET d:14 n 9; MOVE d:15 1; SADD set a; SUNIONSTORE d:16 set;
            SORT set ALPHA STORE d:17; MSET d:18 a d:19 b; PEXPIREAT d:20 1; HPEXPIREAT d:22 1 FIELDS 1 t;
            EXPIRE d:23 100; PERSIST d:23; HEXPIRE d:24 100 FIELDS 1 n; HPERSIST d:24 FIELDS 1 n; SWAPDB 0 1; SWAPDB 1 0"""
        for change in changes.split(";"):
            client.must(*change.split())
            agree(client, change)
        other.must_all([("MOVE", "d:34", 0), ("COPY", "d:33", "d:21", "DB", 0, "REPLACE")])
        client.must("RESTORE", "d:12", 0, client.must("DUMP", "d:25"), "REPLACE")
        client.must("RESTORE", "d:45", 0, client.must("DUMP", "d:44"))
        before = agree(client)

        own = ("FT.SEARCH", "i", "own777", "NOCONTENT")
        replies = client.must_all([("MULTI",), document("d:46", 777), own, ("DEL", "d:46"), own, ("EXEC",)])[-1]
        check(replies == [3, [1, b"d:46"], 1, [0]], replies)
        client.cmd("EVAL", "redis.call('HSET', 'd:47', 'n', 3); redis.call('FT.SEARCH', 'i', '*'); error('late')", 0)
        client.must("DEL", "d:47")
        check(agree(client) == before)

        client.must_all([("PEXPIRE", "d:25", 30), ("HPEXPIRE", "d:26", 50, "FIELDS", 2, "g", "t"),
                         ("HPEXPIRE", "d:27", 70, "FIELDS", 3, "g", "t", "n")])
        eventually(lambda: agree(client, "expiry") == before - 2, what="two documents expire")
        client.must("PEXPIRE", "d:28", 50)
        node.kill9()
        time.sleep(0.05)
        node.start()
        client = node.client()
        check(agree(client, "restart") == before - 3)

        for flush in ("FLUSHDB", "FLUSHALL"):
            client.must(flush)
            check(client.must("FT._LIST") == [], flush)
            client.must(*document("d:1", 1))
            client.must(*CREATE)
            check(agree(client, flush) == 1)
        verify(node)


def test_permissions_cover_prefixes():
    with Node() as node:
        admin = node.client()
        admin.must(*CREATE)
        admin.must_all([document("d:1", 1), ("FT.ALIASADD", "alias", "i")])
        users = {}
        for name, keys in {"narrow": "~d:1* ~i ~alias", "reader": "%R~d:*", "writer": "%W~d:*", "owner": "~d:*"}.items():
            admin.must("ACL", "SETUSER", name, "on", "nopass", "+@all", *keys.split())
            users[name] = node.client()
            users[name].must("AUTH", name, "any")
        for user in (users["narrow"], users["writer"]):
            for text in ("SEARCH i *", "SEARCH alias *", "AGGREGATE i *", "AGGREGATE i * WITHCURSOR", "INFO i", "TAGVALS i g",
                         "DROPINDEX i", "ALTER i SCHEMA ADD x TAG", "ALIASDEL alias", "ALIASADD other i",
                         "CREATE k PREFIX 1 d: SCHEMA t TEXT"):
                refused(user.cmd(*("FT." + text).split()), "NOPERM")
            refused(user.cmd("EVAL", "return redis.call('FT.SEARCH', 'i', '*')", 0), "NOPERM")
            check(user.must("FT._LIST") == [])
        check(count_of(users["reader"]) == 1)
        refused(users["reader"].cmd("FT.DROPINDEX", "i", "DD"), "NOPERM")
        refused(users["owner"].cmd(*"FT.CREATE all SCHEMA t TEXT".split()), "NOPERM")
        users["owner"].must("FT.DROPINDEX", "i", "DD")
        check(admin.must("DBSIZE") == 0)


def test_quotas_count_the_index():
    with Node() as node:
        client = node.client()
        client.must("BUCKET", "SET", 0, "MAXBYTES", 100000)
        client.must(*CREATE)
        replies = client.pipeline([document(f"d:{i}", i) for i in range(1500)])
        refused(replies[-1], "OOM")
        taken = agree(client, "at the quota")
        check(taken == replies.count(3) and 100 < taken < 1000, taken)
        client.must("DEL", "d:0")
        client.must("BUCKET", "SET", 0, "MAXBYTES", 300000, "EVICTION", "allkeys-random")
        fill(client, 4000)
        check(100 < agree(client, "after evictions") < 4000 and bucket_info(client, "evicted_keys") > 0)
        client.must("FT.DROPINDEX", "i", "DD")
        eventually(lambda: bucket_info(client, "bytes") == 0, what="the records of the index are deleted")


def test_index_needs_a_gathered_bucket():
    with Node(args=("--initial-layout", "spread")) as node:
        client = node.client()
        fill(client, 100)
        client.must(*CREATE)
        check(agree(client) == 100)
        refused(client.cmd("BUCKET", "SET", 0, "SPREAD"), "index")
        client.must("FT.DROPINDEX", "i")
        eventually(lambda: client.cmd("BUCKET", "SET", 0, "SPREAD") == "OK", what="the bucket may be spread")
        eventually(lambda: not bucket_info(client, "regrouping"), what="the bucket is spread")
        refused(client.cmd(*CREATE), "one range")
        refused(client.cmd("FT.SEARCH", "i", "*"), "no such index")
        check(client.must("FT._LIST") == [] and client.must("DBSIZE") == 100)
    with Node(args=("--redis-cluster", "yes")) as node:
        client = node.client()
        fill(client, 100)
        refused(client.cmd(*CREATE), "one range")


class Writers(Clients):
    """One client for each node. It changes documents, and searches for each write that is acknowledged."""

    def __init__(self, nodes: list, seed: int):
        self.threads = [threading.Thread(target=self.work, args=(node, i, seed)) for i, node in enumerate(nodes)]
        self.found = 0

    def work(self, node: Node, own: int, seed: int) -> None:
        chance = random.Random(seed + own)
        numbers = itertools.count(10**6 * (own + 1))
        while not self.stopping:
            with contextlib.suppress(OSError, ConnectionLost), node.client() as client:
                while not self.stopping:
                    self.write(client, chance, next(numbers))
            time.sleep(0.05)

    def write(self, client: Client, chance: random.Random, number: int) -> None:
        one, other = (f"d:{chance.randrange(2000)}" for _ in range(2))
        client.cmd(*chance.choice([document(one, chance.randrange(100)), ("DEL", one), ("RENAME", one, other),
                                   ("PEXPIRE", one, 200), ("HPEXPIRE", one, 200, "FIELDS", 1, "t")]))
        key = f"d:new{number}"
        if client.cmd(*document(key, number)) == 3:
            reply = client.cmd("FT.SEARCH", "i", f"own{number}", "NOCONTENT")
            check(reply == [1, key.encode()] or isinstance(reply, RespError) and reply.word in KNOWN_ERRORS, key, reply)
            self.found += isinstance(reply, list)
        time.sleep(0.002)


def kill_leaders(count: int, rounds: int) -> None:
    with Cluster(3, args=KEEP_LEADER) as cluster:
        fill(cluster.client(), count)
        cluster.client().must(*CREATE)
        with Writers(list(cluster), take_seed()) as writers:
            for turn in range(rounds):  # the first one interrupts the backfill
                leader = cluster.leader_of("d:0")
                leader.kill9()
                agree(cluster.running()[0].client(), turn)
                leader.start()
                wanted = writers.found + 100
                eventually(lambda wanted=wanted: writers.found > wanted, what="the writers go on")
        check(agree(leader.client(), "at the end") > count - 2000)
        cluster.caught_up()
        for node in cluster:
            verify(node)


def test_leader_dies_during_the_backfill():
    kill_leaders(10000, 1)


@labels("long")
def test_leaders_die_again_and_again():
    kill_leaders(50000, 6)


@labels("long")
def test_large_index_is_stopped_and_dropped():
    with Node(args=("--busy-reply-threshold", 50)) as node:
        client = node.client()
        fill(client, 100000)
        client.must("SET", "other", "stays")
        client.must(*CREATE)
        refused(client.cmd("FT.SEARCH", "i", "nothing", "TIMEOUT", 20), "Timeout limit")
        node.kill9()
        node.start()
        client, killer = node.client(), node.client()
        check(count_of(client) == 100000)
        client.must("FT.CREATE", "j", "PREFIX", 1, "d:", "SCHEMA", "t", "TEXT")
        quick, waiting = ("FT.SEARCH", "i", "common", "LIMIT", 0, 0, "TIMEOUT", 200), ("FT.SEARCH", "j", "*", "LIMIT", 0, 0)
        check(client.must_all([("MULTI",), quick, waiting, ("EXEC",), ("FT.DROPINDEX", "j")])[-2] == [[100000], [100000]])
        slow = ("FT.AGGREGATE", "i", "*", "FILTER", "||".join(["@n<0"] * 20000))
        refused(client.cmd(*slow, "TIMEOUT", 20), "Timeout limit")
        refused(client.cmd("FT.SEARCH", "i", "*own*", "SORTBY", "t", "TIMEOUT", 1), "Timeout limit")
        for more in ((), ("WITHCURSOR",)):
            client.send(*slow, *more)
            eventually(lambda: killer.cmd("SCRIPT", "KILL") == "OK", what="the search is killed")
            refused(client.read(), "killed")
        client.must("FT.DROPINDEX", "i", "DD")
        check(client.must("DBSIZE") == 1 and client.must("FT._LIST") == [])
        verify(node)


@labels("long")
def test_a_pipeline_through_a_follower_is_no_transaction():
    with Cluster(3, args=(*KEEP_LEADER, "--busy-reply-threshold", 50, "--client-memory", "16mb")) as cluster:
        fill(cluster.client(), 100000)
        cluster.client().must(*CREATE)
        leader = cluster.leader_of("d:0")
        client, killer = next(node for node in cluster if node is not leader).client(), leader.client()
        refused(client.cmd("FT.SEARCH", "i", "nothing", "TIMEOUT", 20), "Timeout limit")
        check(count_of(client) == 100000)
        client.send_raw(encode(("SET", "other", 1)) + encode(("FT.AGGREGATE", "i", "*", "FILTER", "||".join(["@n<0"] * 2000))))
        eventually(lambda: killer.cmd("SCRIPT", "KILL") == "OK", what="the search is killed")
        check(client.read() == "OK")
        refused(client.read(), "killed")
        check(client.pipeline([("SET", "other", 2), ("FT.DROPINDEX", "i", "DD"), ("DBSIZE",)]) == ["OK", "OK", 1])


main()
