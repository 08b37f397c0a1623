#!/usr/bin/env python3
"""Removals, unions and copies of a million elements: on one node and through three, beside writers, and with kills."""

import itertools
import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered, range_of  # noqa: E402
from lib import Node, RespError, check, eventually, in_time, labels, main, run, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

COUNT = 1000000
HALF = COUNT // 2
SECONDS = 300
# The arguments for the number i. The order of the scores is not that of the members.
ELEMENTS = {
    "zadd": "a[#a+1] = i; a[#a+1] = 'm' .. i * 7919 % 1000003",
    "sadd": "a[#a+1] = 'm' .. 10000000 + i",
    "rpush": "a[#a+1] = i % 2 == 0 and -1 or i",
}


def member(score):
    return b"m%d" % (score * 7919 % 1000003)


def fill(client, command, key, first=0, end=COUNT):
    script = "local a = {} for i = tonumber(ARGV[1]), ARGV[1] + 999 do %s end return redis.call('%s', KEYS[1], unpack(a))"
    for start in range(first, end, 1000):
        client.must("EVAL", script % (ELEMENTS[command], command), 1, key, start)


def stored(node):
    """How many parts and chores the node has."""
    names = ("duramen_collection_parts ", "duramen_collection_chores ")
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return [int(line.split()[1]) for line in lines if line.startswith(names)]


def timed(client, *command):
    began = time.monotonic()
    reply = client.must(*command)
    print("%5.1f s %s" % (time.monotonic() - began, " ".join(map(str, command[:8]))), flush=True)
    return reply


class Writer:
    """Sends a write again and again. It must never be refused."""

    def __init__(self, node, *command):
        self.client, self.command, self.replies, self.stops = node.client(SECONDS), command, [], False
        self.thread = threading.Thread(target=self.write)

    def write(self):
        while not self.stops:
            self.replies.append(self.client.cmd(*self.command))
            time.sleep(0.002)
        self.replies.append("ended")

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, kind, *_):
        self.stops = True
        self.thread.join()
        errors = [reply for reply in self.replies if isinstance(reply, RespError)]
        check(kind is not None or (self.replies[-1] == "ended" and not errors), self.command, errors[:3])


def verify(node):
    node.term()
    verified = run("verify", node.data, timeout=SECONDS)
    check(verified.code == 0, verified)


def test_removed_members_are_gone_at_once_and_purged_later():
    count = 40000
    with Node() as node, node.client() as client:
        fill(client, "zadd", "z", end=count)
        parts = stored(node)[0]
        script = "redis.call('zadd', KEYS[1], -1, 'x') return redis.call('zremrangebyscore', KEYS[1], '-inf', ARGV[1])"
        replies = client.pipeline([
            ("MULTI",), ("EVAL", script, 1, "z", count - 1001), ("ZSCORE", "z", member(5)), ("ZREM", "z", member(6)),
            ("ZADD", "z", 7, member(7)), ("ZADD", "z", "XX", 8, member(8)), ("ZINTERCARD", 2, "z", "z"),
            ("ZSCAN", "z", 0, "COUNT", 3000), ("RENAME", "z", "{z}2"), ("EXEC",)])[-1]
        check(replies[:6] == [count - 999, None, 0, 1, 0, 1001], replies[:6])
        check(all(int(score) >= count - 1000 or int(score) == 7 for score in replies[6][1][1::2]), "ZSCAN")
        eventually(lambda: stored(node)[1] == 0 and stored(node)[0] < parts / 10, what="the pages are freed")
        check(client.pipeline([("ZCARD", "{z}2"), ("ZSCORE", "{z}2", member(7))]) == [1001, b"7"])
        verify(node)


def test_a_short_copy_takes_over_what_its_source_has_left_to_remove():
    """Its pages are copied as they are, with removed members and with fields that will expire."""
    count, fields = 15000, ["field:%d" % i for i in range(1000)]
    with Node() as node, node.client() as client:
        fill(client, "zadd", "z", end=count)
        client.must("HSET", "h", "long", "x" * 5000, *itertools.chain(*zip(fields, fields)))
        parts = stored(node)[0]
        replies = client.pipeline([
            ("MULTI",), ("ZREMRANGEBYSCORE", "z", "-inf", count - 101), ("HPEXPIRE", "h", 300, "FIELDS", len(fields), *fields),
            ("COPY", "z", "z2"), ("COPY", "h", "h2"), ("DEL", "z", "h"), ("ZSCORE", "z2", member(5)), ("HLEN", "h2"), ("EXEC",)])[-1]
        check(replies[2:] == [1, 1, 2, None, len(fields) + 1], replies[2:])
        eventually(lambda: stored(node)[1] == 0 and stored(node)[0] < parts / 20, what="the pages are freed")
        check(client.pipeline([("ZCARD", "z2"), ("HGETALL", "h2")]) == [100, [b"long", b"x" * 5000]])
        client.must("DEL", "z2", "h2")
        eventually(lambda: stored(node) == [0, 0], what="no page is left")
        verify(node)


def test_a_build_notices_a_new_source_and_holds_writers():
    def begin_union():
        client.send("SUNIONSTORE", "u", "b", "a", "a")
        # another I/O thread may deliver the other client's commands first
        eventually(lambda: any(b"cmd=sunionstore" in other.must("CLIENT", "LIST") for _ in range(100)))
        for _ in range(10):  # the union reads b at once, and takes hundreds of turns
            other.must("PING")

    count = 250000
    with Node() as node, node.client() as client, node.client() as other:
        fill(client, "sadd", "a", end=count)
        with Writer(node, "EVAL", "redis.call('sadd', 'b', 1) redis.call('srem', 'b', 1) redis.call('sadd', 'b', 2)", 0):
            eventually(lambda: client.must("EXISTS", "b") == 1)
            replies = client.pipeline([("WATCH", "n"), ("MULTI",), ("INCR", "n"), ("SUNIONSTORE", "u", "a", "a", "b"), ("EXEC",)])
            check(replies[-1] == [1, count + 1], replies)
        other.must("SELECT", 1)
        other.must("SADD", "b", "x", "y")
        begin_union()
        other.must("COPY", "b", "b", "DB", 0, "REPLACE")  # this write is not held: it names a key of another bucket
        in_time(other.must_all([("SELECT", 0), ("SISMEMBER", "u", 2)])[1] == 1, "the union has ended early")
        check(client.read() == count + 2 and client.must("SMISMEMBER", "u", 2, "x") == [0, 1])
        begin_union()
        other.must("SADD", "b", "z")
        check(client.read() == count + 2, "a write to a source did not wait for the union")


@labels("serial")
def test_a_result_without_room_stops_counting_at_once():
    def used():
        return int(client.must("INFO", "memory").split(b"used_memory:")[1].split()[0]) >> 20

    with Node() as node, node.client() as client:
        client.must("CONFIG", "SET", "maxmemory", 48 << 20)
        for _ in range(40):
            client.must("RPUSH", "a", "x" * (1 << 20))
        check(isinstance(client.cmd("COPY", "a", "b"), RespError) and client.must("EXISTS", "b") == 0)
        eventually(lambda: used() == 40, 10, "only the source counts, before the result's chore is due after 15 s")


def use_sorted_sets(client, beside):
    fill(client, "zadd", "{t}z")
    with Writer(beside, "ZINCRBY", "{t}z", 1, member(COUNT - 1)):
        check(timed(client, "ZUNIONSTORE", "{t}u", 2, "{t}z", "{t}none", "WEIGHTS", 2, 1) == COUNT)
        check(client.must("ZRANGE", "{t}u", HALF, HALF, "WITHSCORES") == [member(HALF), b"%d" % COUNT])
        check(timed(client, "ZRANGESTORE", "{t}r", "{t}z", HALF, -1) == HALF)
        check(timed(client, "ZDIFFSTORE", "{t}d", 2, "{t}z", "{t}r") == HALF)
        check(timed(client, "ZINTERCARD", 2, "{t}z", "{t}u") == COUNT)
        check(timed(client, "ZUNION", 2, "{t}d", "{t}d", "WITHSCORES")[-2:] == [member(HALF - 1), b"%d" % (COUNT - 2)])
        check(timed(client, "ZREMRANGEBYSCORE", "{t}z", "-inf", "(%d" % HALF) == HALF)
        check(timed(client, "COPY", "{t}z", "{t}c") == 1)
        check(timed(client, "ZINTERSTORE", "{t}d", 2, "{t}u", "{t}c") == HALF)
        check(timed(client, "ZREMRANGEBYRANK", "{t}u", 1, -2) == COUNT - 2)
        check(len(timed(client, "ZPOPMIN", "{t}z", HALF - 1)) == COUNT - 2)
    check(client.must("ZMSCORE", "{t}c", member(HALF - 1), member(HALF)) == [None, b"%d" % HALF])
    check(client.must("ZSCORE", "{t}d", member(HALF)) == b"%d" % (3 * HALF))
    client.must("DEL", "{t}r", "{t}d")


def use_sets(client, beside):
    fill(client, "sadd", "{t}a")
    fill(client, "sadd", "{t}b", HALF, HALF + COUNT)
    client.must("EXPIRE", "{t}a", 9999)
    with Writer(beside, "EVAL", "return redis.call('sadd', '{t}b', 'm11000000')", 1, "{t}other"):
        replies = client.pipeline([("WATCH", "{t}runs"), ("MULTI",), ("INCR", "{t}runs"), ("DEL", "{t}s"),
                                   ("SUNIONSTORE", "{t}s", "{t}a", "{t}b"), ("SINTERCARD", 2, "{t}a", "{t}b"), ("EXEC",)])
        check(replies[-1] == [1, 0, HALF + COUNT, HALF], replies)
        check(client.must("SMISMEMBER", "{t}s", "m10000000", "m11499999", "m11500000") == [1, 1, 0])
        check(timed(client, "EVAL", "return redis.call('sdiffstore', unpack(KEYS))", 3, "{t}s", "{t}a", "{t}b") == HALF)
        check(len(set(timed(client, "SUNION", "{t}s", "{t}b"))) == HALF + COUNT)
    popped = timed(client, "SPOP", "{t}a", HALF)
    check(len(set(popped)) == HALF == client.must("SCARD", "{t}a") and client.must("TTL", "{t}a") > 0)
    check(not any(client.must("SMISMEMBER", "{t}a", *popped[::100])))
    replies = client.pipeline([("MULTI",), ("SADD", "{t}b", "new"), ("SUNIONSTORE", "{t}s", "{t}b"), ("EXEC",)])
    check(replies[-1] == [1, COUNT + 1] and client.must("SCARD", "{t}s") == COUNT + 1, replies)
    replies = client.pipeline([("MULTI",), ("SUNIONSTORE", "{t}new", "{t}b"), ("RENAME", "{t}new", "{t}s"), ("EXEC",)])
    check(replies[-1] == [COUNT + 1, "OK"] and client.must("SCARD", "{t}s") == COUNT + 1, replies)
    client.must("DEL", "{t}b", "{t}s")


def use_lists_and_streams(client, beside):
    fill(client, "rpush", "{t}l")
    check(timed(client, "SORT", "{t}l", "DESC", "STORE", "{t}sorted") == COUNT)
    check(client.must("LRANGE", "{t}sorted", HALF - 2, HALF) == [b"3", b"1", b"-1"])
    check(timed(client, "SORT", "{t}l", "LIMIT", HALF - 1, 2) == [b"-1", b"1"])
    with Writer(beside, "RPUSH", "{t}l", "x") as writer:
        check(timed(client, "LREM", "{t}l", 1 - HALF, -1) == HALF - 1)
    check(client.must("LLEN", "{t}l") == HALF + len(writer.replies) and client.must("LRANGE", "{t}l", 0, 2) == [b"-1", b"1", b"3"])
    check(len(timed(client, "LPOP", "{t}sorted", COUNT - 1)) == COUNT - 1)
    for _ in range(COUNT // 2000):
        client.must("EVAL", "for i = 1, 2000 do redis.call('xadd', KEYS[1], '1-*', 'f', 'v') end", 1, "{t}x")
    client.must("XGROUP", "CREATE", "{t}x", "g", 0)
    for consumer in itertools.islice(itertools.cycle("ab"), COUNT // 5000):
        client.must("EVAL", "redis.call('xreadgroup', 'group', 'g', ARGV[1], 'count', 5000, 'streams', KEYS[1], '>')",
                    1, "{t}x", consumer)
    check(timed(client, "XGROUP", "DELCONSUMER", "{t}x", "g", "a") == HALF)
    check(timed(client, "XTRIM", "{t}x", "MAXLEN", 10, "DELREF") == COUNT - 10)
    check(client.must("XLEN", "{t}x") == 10 == client.must("XPENDING", "{t}x", "g")[0])


@labels("serial")
def test_on_one_node():
    with Node() as node:
        with node.client(SECONDS) as client:
            for use in (use_sorted_sets, use_sets, use_lists_and_streams):
                use(client, node)
        eventually(lambda: stored(node)[1] == 0, SECONDS, "the chores end")
        verify(node)


def roles(cluster):
    """The leader of the keys, and the two others."""
    name = next(part["leader"] for part in cluster.status()["ranges"] if part["id"] == range_of("t", 16))
    leader = cluster.node(name)
    return (leader, *(node for node in cluster if node is not leader))


@labels("serial", "spread")
def test_through_three_nodes():
    with Cluster() as cluster:
        leader, first, second = roles(cluster)
        use_sorted_sets(first.client(SECONDS), second)
        use_sets(second.client(SECONDS), leader)
        use_lists_and_streams(leader.client(SECONDS), first)


@labels("serial", "spread")
def test_the_leader_dies_during_a_union():
    with Cluster() as cluster:
        leader, first, _ = roles(cluster)
        client = first.client(SECONDS)
        fill(client, "zadd", "{t}a")
        began = time.monotonic()
        client.must("ZUNIONSTORE", "{t}s", 1, "{t}a")
        seconds = time.monotonic() - began
        client.must("SET", "{t}s", "old")
        client.send("ZUNIONSTORE", "{t}s", 1, "{t}a")
        time.sleep(seconds / 2)
        kind = first.client().must("TYPE", "{t}s")
        leader.kill9()
        check(kind in ("string", "zset"), kind)
        in_time(kind == "string", "the kill did not meet the union")
        check(answered(first.client(), "TYPE", "{t}s") in ("string", "zset"))
        check(client.read() == COUNT == client.must("ZCARD", "{t}s"))
        leader.start()
        client.must("DEL", "{t}a", "{t}s")
        eventually(lambda: all(stored(node) == [0, 0] for node in cluster), 120, "the first result is removed")


def restore_during_a_purge(leader, entry):
    file = os.path.join(temp_folder(), "backup")
    with entry.client(SECONDS) as client:
        fill(client, "zadd", "{t}z")
        client.must("ZREMRANGEBYRANK", "{t}z", 0, -1001)
        check(entry.run("backup", "--node", entry.http_address, "--out", file, timeout=SECONDS).code == 0)
        parts = stored(leader)[0]
        eventually(lambda: stored(leader)[0] < parts - 100 or stored(leader)[1] == 0)
        in_time(stored(leader)[1] > 0, "the purge has ended before the flush")
        client.must("FLUSHALL")
        check(entry.run("restore", "--in", file, "--node", entry.http_address, timeout=SECONDS).code == 0)
        eventually(lambda: stored(leader)[1] == 0, SECONDS, "the purge ends")
        scores = client.must("ZMSCORE", "{t}z", *map(member, range(0, COUNT - 1000, 100)))
        check(not any(scores) and client.must("ZCARD", "{t}z") == 1000, "removed members are back")
    verify(leader)


@labels("serial", "spread")
def test_a_restore_restarts_a_purge():
    for count in (1, 3):
        with Cluster(count) as cluster:
            nodes = roles(cluster)
            restore_during_a_purge(nodes[0], nodes[-1])


@labels("serial", "spread")
def test_long_commands_wait_for_their_turn_without_working():
    for count in (1, 3):
        with Cluster(count) as cluster:
            leader, entry = roles(cluster)[0], roles(cluster)[-1]
            union, removal, other = leader.client(SECONDS), entry.client(SECONDS), leader.client(SECONDS)
            fill(union, "zadd", "{t}z")
            fill(union, "rpush", "{t}l")
            union.send("ZUNIONSTORE", "{t}u", 1, "{t}z")
            other.must("PING")
            removal.send("LREM", "{t}l", 0, -1)
            turns = []
            while len(turns) < 100:  # the union takes more turns, and a direct attempt of LREM many times as long as a slice
                began = time.monotonic()
                other.must("PING")
                turns.append(time.monotonic() - began)
            in_time(sorted(turns)[50] < 0.05, "LREM runs again in each turn", sorted(turns)[50])
            check(union.read() == COUNT and removal.read() == HALF)


@labels("serial")
def test_many_inputs():
    keys = ["s%d" % i for i in range(10000)]
    script = "local a = {} for i = 1, 100 do a[i] = 'm' .. 10000000 + ARGV[1] + i - 1 end redis.call('sadd', KEYS[1], unpack(a))"
    with Node() as node, node.client(60) as client:
        client.must_all([("EVAL", script, 1, key, 100 * i) for i, key in enumerate(keys)])
        check(timed(client, "SUNIONSTORE", "u", *keys) == COUNT)
        check(timed(client, "SDIFFSTORE", "d", "u", *keys[1:5001], "absent") == HALF)
        check(client.must("SMISMEMBER", "d", "m10000099", "m10000100", "m10500099", "m10500100") == [1, 0, 0, 1])
        check(timed(client, "ZDIFF", len(keys), "u", *keys[1:], "WITHSCORES")[-2:] == [b"m10000099", b"1"])


@labels("serial")
def test_what_cannot_run_in_the_background_runs_in_one_piece():
    script = "local t = redis.call('time') return redis.call('zrangestore', 'o', 'z', '-inf', t[1] .. t[2], 'byscore')"
    with Node(args=("--memory", "64MiB")) as node, node.client(SECONDS) as client:
        fill(client, "zadd", "z", end=HALF)
        replies = client.pipeline([("MULTI",), ("ZUNIONSTORE", "new", 1, "z"), ("RENAME", "new", "live"), ("EXEC",)])[-1]
        check(replies == [HALF, "OK"], replies)
        check(client.must("EVAL", script, 0) == HALF)
        check(client.must("ZUNIONSTORE", "o", 2, "z", "live") == HALF)


if __name__ == "__main__":
    main()
