#!/usr/bin/env python3
"""A script or EXEC logs and counts only what it leaves: the values that it creates and removes again cost nothing."""

import contextlib
import os
import random
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, RespError, check, eventually, labels, main, run  # noqa: E402

MB = 1_000_000
SMALL = ["--client-memory", "32MiB"]  # a transaction may write about 32 MiB
LOGGED_MAX = 5000  # bytes: some deletes and a reply, but no page

# Each leaves a large value under the key "tmp".
MAKERS = [
    [("BITOP", "OR", "tmp", "bits", "bits")],
    [("COPY", "bits", "tmp", "REPLACE"), ("APPEND", "tmp", "x"), ("SETRANGE", "tmp", 5000, "x")],
    [("SUNIONSTORE", "tmp", "set", "set")],
    [("ZUNIONSTORE", "tmp", 2, "zset", "set")],
    [("ZRANGESTORE", "tmp", "zset", 0, -1)],
    [("SORT", "set", "ALPHA", "STORE", "tmp")],
    [("GEOSEARCHSTORE", "tmp", "zset", "FROMLONLAT", -180, -85, "BYRADIUS", 100, "km")],
    [("COPY", "hash", "tmp", "REPLACE"), ("HPEXPIRE", "tmp", 999999, "FIELDS", 1, "0")],
    [("COPY", "stream", "tmp", "REPLACE"), ("XADD", "tmp", "*", "f", "v")],
    [("COPY", "long", "other", "REPLACE"), ("RENAME", "other", "tmp")],
    [("DEL", "tmp"), ("PFMERGE", "tmp", "hll")],
]
REMOVERS = [
    [("DEL", "tmp")],
    [("UNLINK", "tmp")],
    [("SET", "tmp", 1), ("DEL", "tmp")],
    [("PEXPIREAT", "tmp", 1)],
    [("SET", "other", 1), ("RENAME", "other", "tmp"), ("GETDEL", "tmp")],
    [("MOVE", "tmp", 1), ("SELECT", 1), ("FLUSHDB",), ("SELECT", 0)],
]


def metric(node, name):
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"duramen_{name} "))


def fill(client, count=3000):
    members = [f"member:{i:020d}" for i in range(count)]
    client.must_all([("SET", "bits", random.randbytes(40 * count)), ("SADD", "set", *members), ("PFADD", "hll", *members),
                     ("ZADD", "zset", *[word for pair in enumerate(members) for word in pair]),
                     ("HSET", "hash", *[word for pair in enumerate(members) for word in pair]),
                     ("RPUSH", "long", random.randbytes(20 * count), random.randbytes(20 * count))])
    client.must_all([("XADD", "stream", "*", "f", member) for member in members])


def as_script(commands):
    return " ".join("redis.call(%s)" % ", ".join(f"'{word}'" for word in command) for command in commands)


def both_ways(client, commands):
    client.must("EVAL", as_script(commands), 0)
    replies = client.must_all([("MULTI",), *commands, ("EXEC",)])[-1]
    check(not any(isinstance(reply, RespError) for reply in replies), commands, replies)


def cost(node, work):
    """Returns the bytes that work() logs."""
    before = metric(node, "log_payload_bytes_total")
    work()
    return metric(node, "log_payload_bytes_total") - before


def pages_and_tasks(node):
    time.sleep(1.01)  # a node caches these gauges for a second
    return [metric(node, "collection_parts"), metric(node, "collection_chores")]


@contextlib.contextmanager
def leaving_no_pages(node):
    before = pages_and_tasks(node)
    yield
    after = pages_and_tasks(node)
    check(after == before, "pages or GC tasks were left", before, after)


def check_free(node, client, commands):
    logged = cost(node, lambda: both_ways(client, commands))
    check(logged < LOGGED_MAX * 2, commands[:8], logged)


def verify(node):
    node.term()
    verified = run("verify", node.data)
    check(verified.code == 0, verified)


def test_any_large_value_may_be_scratch():
    with Node() as node, node.client() as client:
        fill(client)
        with leaving_no_pages(node):
            for maker in MAKERS:
                for remover in REMOVERS:
                    check_free(node, client, maker * 2 + remover)
        verify(node)


def test_what_is_trimmed_is_not_logged():
    with Node() as node, node.client() as client:
        fill(client)
        for commands in ([("SORT", "set", "ALPHA", "STORE", "tmp"), ("LTRIM", "tmp", 1500, 1501)],
                         [("COPY", "zset", "tmp"), ("ZREMRANGEBYRANK", "tmp", 1, -2)],
                         [("COPY", "stream", "tmp"), ("XTRIM", "tmp", "MAXLEN", 2)],
                         [("COPY", "set", "tmp"), ("SPOP", "tmp", 2998)],
                         [("COPY", "long", "tmp"), ("RPUSH", "tmp", 1, 2), ("LPOP", "tmp", 2)]):
            logged = cost(node, lambda: client.must("EVAL", as_script(commands), 0))
            tasks = pages_and_tasks(node)[1]
            check(logged < LOGGED_MAX * 2 and tasks == 0, commands, logged, tasks)
            client.must("DEL", "tmp")
            eventually(lambda: pages_and_tasks(node)[1] == 0, what="the end of the GC")
        capped = "for i = 1, 50000 do redis.call('rpush', 'capped', ARGV[1] .. i) end redis.call('ltrim', 'capped', -1000, -1)"
        for _ in range(2):  # the second time, the list is older than the script
            check(cost(node, lambda: client.must("EVAL", capped, 0, "x" * 100)) < MB / 4)
        check(client.must("LINDEX", "capped", 0) == b"x" * 100 + b"49001")
        verify(node)


@labels("long")
def test_scratch_values_do_not_add_up_to_a_limit():
    bitop = "for i = 1, 100 do redis.call('bitop', 'not', ARGV[1] .. i * ARGV[2], 'bits') %s end redis.call('del', 'tmp0')"
    with Node(args=SMALL) as node, node.client() as client:
        client.must_all([("SET", "bits", random.randbytes(MB)), ("BUCKET", "SET", 0, "MAXBYTES", 5 * MB)])
        eventually(lambda: b"bytes" in client.must("BUCKET", "INFO", 0), what="the quota")
        used = client.must("BUCKET", "INFO", 0)
        with leaving_no_pages(node):
            for remove, step in ("", 0), ("redis.call('del', 'tmp' .. i)", 1):
                logged = cost(node, lambda: client.must("EVAL", bitop % remove, 0, "tmp", step))
                check(logged < LOGGED_MAX, remove, logged)
        now = client.must("BUCKET", "INFO", 0)
        check(now[now.index(b"bytes") + 1] == used[used.index(b"bytes") + 1], used, now)
        client.must("SELECT", 1)
        for script in ("for i = 1, 500000 do redis.call('set', ARGV[1] .. i, i) redis.call('del', ARGV[1] .. i) end",
                       "for i = 1, 100 do redis.call('setrange', i, 0, string.rep(ARGV[1], 10000)) redis.call('flushdb') end"):
            check(cost(node, lambda: client.must("EVAL", script, 0, "k" * 100)) < MB / 4, script)
        check(client.must("DBSIZE") == 0)
        verify(node)


def test_a_rollback_brings_a_removed_value_back():
    failing = as_script([("BITOP", "NOT", "tmp", "tmp")] * 9 + [("DEL", "tmp", "set"), ("FLUSHDB",)]) + " error('no')"
    caught = "redis.call('sunionstore', 'tmp', 'set') redis.pcall('sunionstore', 'tmp', 'bits') redis.pcall('incr', 'tmp')"
    with Node() as node, node.client() as client:
        fill(client, 20000)
        bits = client.must("GET", "bits")
        replies = client.pipeline([("MULTI",), ("BITOP", "OR", "tmp", "bits"), ("SADD", "set", "new"), ("EVAL", failing, 0), ("EXEC",)])
        check(isinstance(replies[-1][2], RespError) and client.must_all([("GET", "tmp"), ("SCARD", "set")]) == [bits, 20001])
        client.must("EVAL", caught * 9, 0)
        eventually(lambda: metric(node, "collection_chores") == 0, what="the end of the GC")
        node.restart()
        check(len(node.client().must("SMEMBERS", "tmp")) == 20001)
        verify(node)


def test_a_script_runs_once_unless_a_result_needs_a_build():
    def runs_of(script):
        client.must("CONFIG", "RESETSTAT")
        reply = client.pipeline([("MULTI",), ("EVAL", "redis.call('strlen', 'runs')", 0), *script, ("EXEC",)]
                                if isinstance(script, list) else [("EVAL", "redis.call('strlen', 'runs') " + script, 0)])[-1]
        return reply, int(client.must("INFO", "commandstats").split(b"cmdstat_strlen:calls=")[1].split(b",")[0])

    with Node(args=SMALL) as node, node.client() as client:
        for i in range(20):
            client.must("SADD", "two" if i < 2 else "large", random.randbytes(MB))
        copies = "for i = 1, 100 do redis.call('copy', 'two', %s, 'replace') redis.call('sunionstore', %s, 'two') end return 1"
        check(runs_of(copies % ("'tmp'", "'tmp'")) == (1, 1))
        reply, runs = runs_of("for i = 1, 100 do redis.call('sunionstore', 'a' .. i, 'two') end")
        check(isinstance(reply, RespError) and runs == 1, reply, runs)
        reply, runs = runs_of([("SUNIONSTORE", f"a{i}", "two") for i in range(100)])
        check(isinstance(reply, RespError) and runs == 1, reply, runs)
        # later commands wait for what this script leaves of its builds, and then run again
        reply, runs = runs_of(copies % ("'a' .. i", "'b' .. i"))
        check(isinstance(reply, RespError) and "nothing was changed" in str(reply) and runs <= 20, reply, runs)
        check(runs_of("for i = 1, 3 do redis.call('copy', 'large', i) end return redis.call('scard', 3)")[0] == 18)
        commands = [("COPY", "large", key) for key in "xyz"] + [("LTRIM", key, 0, 0) for key in "xyz"]
        check(client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1][:3] == [1, 1, 1])
        verify(node)


@labels("long")
def test_a_few_small_results_over_the_limit_get_builds():
    commands = [("SUNIONSTORE", f"a{i}", "two") for i in range(24)]
    with Node(args=SMALL) as node, node.client() as client:
        client.must("SADD", "two", random.randbytes(MB), random.randbytes(MB))
        both_ways(client, commands + [("DEL", "other")])
        check(client.must_all([("SCARD", key) for _, key, _ in commands]) == [2] * len(commands))
        plain = "redis.call('sunionstore', 'tmp', 'two') for i = 1, 40 do redis.call('set', i, ARGV[1]) end"
        reply = client.cmd("EVAL", plain, 0, bytes(MB))
        check(isinstance(reply, RespError) and "nothing was changed" in str(reply) and client.must("EXISTS", "tmp", 1) == 0, reply)
        verify(node)


def test_through_a_follower():
    with Cluster(3, ranges=4) as cluster:
        leader = cluster.node(cluster.status()["ranges"][0]["leader"])
        client = next(node for node in cluster if node is not leader).client()
        fill(client)
        with leaving_no_pages(leader):
            for maker, remover in zip(MAKERS, REMOVERS * 2):
                cluster.caught_up()
                check_free(leader, client, [("EXISTS", "tmp")] + maker * 2 + remover)
        client.must("EVAL", as_script(MAKERS[0] * 100 + [("SETBIT", "bits", 0, 1)]), 1, "tmp")
        cluster.caught_up()
        for node in cluster:
            verify(node)


@labels("long")
def test_long_commands_on_scratch_values_are_not_logged():
    with Node() as node, node.client(300) as client:
        client.must("EVAL", "for i = 1, 400000 do redis.call('zadd', 'z', i, 'm' .. i * 7919 % 1000003) end", 0)
        with leaving_no_pages(node):
            check_free(node, client, [("ZUNIONSTORE", "tmp", 2, "z", "z"), ("ZINTERSTORE", "tmp", 2, "tmp", "z"), ("DEL", "tmp")])
            check_free(node, client, [("COPY", "z", "tmp"), ("ZREMRANGEBYRANK", "tmp", 1, -2), ("ZPOPMIN", "tmp", 2)])
        verify(node)


main()
