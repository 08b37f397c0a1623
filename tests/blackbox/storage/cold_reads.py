#!/usr/bin/env python3
"""Commands whose pages are not in memory give the same replies, and another thread than the loop waits for the disk."""

import collections
import concurrent.futures
import ctypes
import itertools
import os
import random
import re
import sys
import tempfile
import time
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, eventually  # noqa: E402
from lib import Client, Node, check, labels, main, skip  # noqa: E402

TEST_LABELS = ["disk"]

KEYS, ROUND = 40000, 300
ARGS = ("--memory", "16MiB", "--scrub", "no", "--compression", "no")  # compressed, these values have few pages
PROCESS_MADVISE, MADV_PAGEOUT = 440, 21


def value(i: int) -> bytes:
    return b"%d;" % i * (2000 if i % 100 == 0 else 60)


def fill(client: Client) -> None:
    client.must_all([("SET", "%0200d" % i, value(i)) for i in range(10 * ROUND)])
    for first in range(0, KEYS, 1000):
        some = range(first, first + 1000)
        client.must_all([("SET", f"k{i}", value(i)) for i in some])
        client.must("HSET", "hash", *[word for i in some for word in (i, value(i + 1)[:200])])


def page_out(node: Node) -> None:
    """Takes the node's store out of the page cache, while it runs."""
    with open(f"/proc/{node.pid}/maps", encoding="utf-8") as file:
        maps = [line.split()[0].split("-") for line in file if line.endswith("/data.mdb\n")]
    path = os.path.join(node.data, "db", "data.mdb")
    with open(path, "rb") as store, open(os.pidfd_open(node.pid), "rb") as process:
        for start, _ in maps:
            vector = (ctypes.c_size_t * 2)(int(start, 16), os.path.getsize(path))
            if ctypes.CDLL(None).syscall(PROCESS_MADVISE, process.fileno(), vector, 1, MADV_PAGEOUT, 0) < 0:
                skip("paging out another process needs CAP_SYS_NICE")
        os.posix_fadvise(store.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def loop_faults(node: Node, major: bool = True) -> int:
    with open(f"/proc/{node.pid}/task/{node.pid}/stat", encoding="ascii") as stat:
        return int(stat.read().rsplit(")", 1)[1].split()[9 if major else 7])


def waits(*nodes: Node) -> tuple[int, int]:
    """How often the loops have waited for the disk, and how often the reader threads."""
    faults, reads = zip(*map(waits_of, set(nodes)))
    return sum(faults), sum(reads)


def waits_of(node: Node) -> tuple[int, int]:
    before, metrics = loop_faults(node), node.http("GET", "/metrics")[2]
    faults, reads = (int(re.findall(rb"^duramen_%s_total (\d+)" % name, metrics, re.M)[0])
                     for name in (b"loop_major_faults", b"disk_reads"))
    check(before <= faults <= loop_faults(node), "the metric differs from the kernel's count", before, faults)
    return faults, reads


def each_kind_of_read(node: Node) -> dict[str, Callable[[], bool]]:
    """No key is read twice, so none is in the row cache."""
    client = node.client()
    unread = iter(sorted(range(KEYS), key=lambda i: i * 7919 % KEYS))

    payload = client.must("DUMP", "%0200d" % 0)

    def each(is_right: Callable[[int], bool]) -> Callable[[], bool]:
        return lambda: all(map(is_right, itertools.islice(unread, ROUND)))

    def pipeline() -> bool:
        keys = list(itertools.islice(unread, ROUND))
        replies = client.pipeline([command for i in keys for command in (("APPEND", f"k{i}", "!"), ("GET", f"k{i}"))])
        return replies == [reply for i in keys for reply in (len(value(i)) + 1, value(i) + b"!")]

    def series() -> bool:
        fields = list(itertools.islice(unread, ROUND))
        return client.pipeline([("HSET", "hash", i, "x") for i in fields]) == [0] * ROUND and \
            client.must("HMGET", "hash", *fields) == [b"x"] * ROUND

    return {
        "GET": each(lambda i: client.must("GET", f"k{i}") == value(i)),
        "HTTP": each(lambda i: node.http("GET", f"/kv/k{i}")[2] == value(i)),
        "PUT": each(lambda i: node.http("PUT", f"/kv/k{i}", b"new")[0] == 204),
        "RESTORE": each(lambda i: client.cmd("RESTORE", f"k{i}", 0, payload).word == "BUSYKEY"),
        "a pipeline with writes": pipeline,
        "EXEC": each(lambda i: client.pipeline([("MULTI",), ("GETDEL", f"k{i}"), ("EXEC",)])[-1] == [value(i)]),
        "a script": each(lambda i: client.must("EVAL", "return redis.call('get', KEYS[1])", 1, f"k{i}") == value(i)),
        "HGET": each(lambda i: client.must("HGET", "hash", i) == value(i + 1)[:200]),
        "HGET in EXEC": each(lambda i: client.pipeline([("MULTI",), ("INCR", f"n{i}"), ("HGET", "hash", i), ("EXEC",)])[-1] ==
                             [1, value(i + 1)[:200]]),
        "a long key": lambda: all(client.must("GET", "%0200d" % i) == value(i) for i in range(1, 10 * ROUND, 10)),
        "HDEL": each(lambda i: client.must("HDEL", "hash", i) == 1),
        "a series of HSET": series,
    }


def check_reads(entry: Node, leader: Node) -> None:
    """A follower serves most reads itself, so both stores are cold, and the waits of both count."""
    client = leader.client()
    fill(client)
    for kind, run in each_kind_of_read(entry).items():
        client.must("DBSIZE")  # counting looks up the keys that were written, and would do so later
        for node in {entry, leader}:
            page_out(node)
        before = waits(entry, leader)
        check(run(), kind, "has a wrong reply")
        loop, reader = (now - then for now, then in zip(waits(entry, leader), before))
        check(reader > 2 * loop, kind, f"the loop has waited {loop} times, and the reader {reader} times")
    check(client.must("HLEN", "hash") == KEYS - ROUND)
    check(b"cmdstat_incr:calls=%d," % ROUND in entry.client().must("INFO", "commandstats"), "an EXEC that starts over counts once")


@labels("races")
def test_on_one_node() -> None:
    with Node(args=(*ARGS, "--ranges", "2")) as node:
        check_reads(node, node)


@labels("long", "spread")
def test_through_another_node() -> None:
    with Cluster(3, ranges=1, args=ARGS) as cluster:
        eventually(lambda: cluster.client().cmd("HSET", "hash", 0, 0) == 1, what="the level")
        leader = cluster.busiest()
        check_reads(next(node for node in cluster if node is not leader), leader)


@labels("long")
def test_beside_a_long_script() -> None:
    """The script waits for the disk itself, and the other clients' reads are under way when it begins."""
    script = ("local began, size = os.clock(), 0 while os.clock() - began < 1 do end "
              f"for i = 1, {KEYS} do size = size + #redis.call('GET', 'k' .. i * 7919 % {KEYS}) end return size")

    def read(client: Client, running: concurrent.futures.Future) -> None:
        while not running.done():
            i = random.randrange(KEYS)
            for reply, right in zip(client.pipeline([("GET", f"k{i}"), ("HGET", "hash", i)]), (value(i), value(i + 1)[:200])):
                check(reply == right or reply.word == "BUSY", reply)

    with Cluster(3, ranges=2, args=(*ARGS, *KEEP_LEADER, "--busy-reply-threshold", "300")) as cluster:
        leader = cluster.leader_of("k")
        fill(leader.client())
        term = leader.status()["ranges"][0]["term"]
        for node in leader, next(node for node in cluster if node is not leader):
            runner, readers = node.client(120), [member.client() for member in cluster for _ in range(2)]
            runner.must_all([("DBSIZE",), ("READONLY",)])
            page_out(node)
            with concurrent.futures.ThreadPoolExecutor(len(readers) + 1) as pool:
                running = pool.submit(runner.must, "EVAL_RO", script, 1, "k")
                list(pool.map(read, readers, itertools.repeat(running)))
            check(running.result() == sum(len(value(i)) for i in range(KEYS)))
        check(leader.status()["ranges"][0]["term"] == term, "there was an election")


def check_long_reads(entry: Node, leader: Node) -> None:
    """Each of these reads hundreds of pages."""
    client = entry.client()
    texts = [random.randbytes(120).hex().encode() for _ in range(KEYS)]
    for first in range(0, KEYS, 1000):
        some = texts[first:first + 1000]
        pairs = [word for i, text in enumerate(some, first) for word in (i, text)]
        client.must_all([("HSET", "hash", *pairs), ("SADD", "set", *some), ("LPUSH", "list", *some), ("ZADD", "zset", *pairs),
                         ("HSET", "other", *pairs), ("MSET", *pairs), *(("XADD", "stream", "*", "f", text) for text in some)])

    def scan() -> int:
        cursor, keys = client.must("SCAN", 0, "COUNT", 500)
        while cursor != b"0":
            cursor, more = client.must("SCAN", cursor, "COUNT", 500)
            keys += more
        return len(keys)

    def count_after_overwrites() -> bool:
        client.must_all([("SET", i, texts[i]) for i in range(0, KEYS, 7)])
        return b"db0:keys=" in client.must("INFO") and client.must("DBSIZE") == KEYS + 6

    reads: dict[str, Callable[[], bool]] = {
        "HGETALL": lambda: sorted(client.must("HGETALL", "hash")[1::2]) == sorted(texts),
        "HMGET": lambda: client.must("HMGET", "other", *range(0, KEYS, 19)) == texts[::19],
        "SMEMBERS": lambda: sorted(client.must("SMEMBERS", "set")) == sorted(texts),
        "SMEMBERS in EXEC": lambda: len(client.pipeline([("MULTI",), ("SMEMBERS", "set"), ("EXEC",)])[-1][0]) == KEYS,
        "RANDOMKEY": lambda: len({client.must("RANDOMKEY") for _ in range(100)}) > 90,
        "SRANDMEMBER": lambda: len(set(client.must("SRANDMEMBER", "set", 1000)) & set(texts)) == 1000,
        "LRANGE": lambda: client.must("LRANGE", "list", 0, -1) == texts[::-1],
        "ZRANGE": lambda: client.must("ZRANGE", "zset", 5000, 25000) == texts[5000:25001],
        "XRANGE": lambda: [fields[1] for _, fields in client.must("XRANGE", "stream", "-", "+")] == texts,
        "MGET": lambda: client.must("MGET", *range(0, KEYS, 11)) == texts[::11],
        "SCAN": lambda: scan() == KEYS + 6,
        "KEYS": lambda: len(client.must("KEYS", "*")) == KEYS + 6,
        "INFO and DBSIZE": count_after_overwrites,
    }
    for kind, read in reads.items():
        check_off_the_loop({entry, leader}, kind, read)
    due = int(time.time()) + 20
    client.must_all([("PEXPIREAT", i, due * 1000 + i % 97) for i in range(KEYS)])
    check_off_the_loop({leader}, "expiry", lambda: eventually(lambda: client.must("DBSIZE") == 6))


def check_off_the_loop(nodes: set[Node], kind: str, read: Callable[[], bool]) -> None:
    for node in nodes:
        check(node.http("POST", "/admin/compact")[0] < 300)
        eventually(lambda: b'"compacting":false' in node.http("GET", "/status")[2].replace(b" ", b""))
        page_out(node)
    before = waits(*nodes)
    check(read(), kind, "has a wrong reply")
    loop, reader = (now - then for now, then in zip(waits(*nodes), before))
    print(f"  {kind}: the loop has waited {loop} times, and the reader {reader} times")
    check(reader > 4 * loop, kind)


@labels("long")
def test_long_reads_on_one_node() -> None:
    with Node(args=("--memory", "16MiB", "--scrub", "no")) as node:
        check_long_reads(node, node)


@labels("long")
def test_long_reads_through_another_node() -> None:
    with Cluster(3, args=("--memory", "16MiB", "--scrub", "no", "--follow-clients", "no")) as cluster:
        leader = cluster.leader_of("hash")
        check_long_reads(next(node for node in cluster if node is not leader), leader)


def check_large_reads(*commands: tuple) -> None:
    """Each run of a command copies what it reads to new memory, so the loop's minor faults measure all runs together."""
    data = random.randbytes(60_000_000)
    elements = [data[at:at + 1000] for at in range(0, len(data), 1000)]
    faults = []

    def read() -> bool:
        before = loop_faults(node, major=False)
        is_right = client.must(*command) == reply
        faults.append(loop_faults(node, major=False) - before)
        return is_right

    with Node(args=ARGS) as node:
        client = node.client()
        for first in range(0, len(elements), 1000):
            some = elements[first:first + 1000]
            client.must_all([("APPEND", "string", b"".join(some)), ("RPUSH", "list", *some)])
        for command in commands:
            reply = elements if "list" in command else data
            check_off_the_loop({node}, str(command[0]), read)
            check(read())
            print(f"  {faults[-2]} minor faults cold, {faults[-1]} warm")
            check(faults[-2] < 5 * faults[-1], command)


@labels("long")
def test_a_large_value_is_read_in_a_few_runs() -> None:
    check_large_reads(("GET", "string"), ("LRANGE", "list", 0, -1))


@labels("long", "serial")  # a script does not wait for the reader thread, so that thread needs a free CPU
def test_a_script_reads_ahead_in_a_large_value() -> None:
    check_large_reads(("EVAL", "return redis.call('GET', KEYS[1])", 1, "string"))


@labels("long", "serial")
def test_a_follower_reads_ahead_of_patches() -> None:
    """One of the two followers gets its entries late, when they are already committed."""
    with Cluster(3, args=(*ARGS, "--follow-clients", "no")) as cluster:
        leader = cluster.leader_of("hash")
        client = leader.client()
        fill(client)
        marks = iter((b"!", b"?"))

        def patch() -> bool:
            mark = next(marks)
            return all(client.must("HSET", "hash", i, mark + value(i + 1)[1:200]) == 0 for i in range(0, KEYS, 41))

        for follower in (node for node in cluster if node is not leader):
            check_off_the_loop({follower}, "patches", patch)


@labels("long")
def test_stale_reads_at_a_follower() -> None:
    with Cluster(3, args=(*ARGS, "--follow-clients", "no")) as cluster:
        leader = cluster.leader_of("hash")
        fill(leader.client())
        cluster.caught_up()
        follower = next(node for node in cluster if node is not leader)
        client = follower.client()
        client.must("READONLY")
        reads: dict[str, Callable[[], bool]] = {
            "GET": lambda: all(client.must("GET", f"k{i}") == value(i) for i in range(0, KEYS, 41)),
            "HTTP": lambda: all(follower.http("GET", f"/kv/k{i}?consistency=local")[2] == value(i) for i in range(1, KEYS, 41)),
            "MGET": lambda: client.must("MGET", *(f"k{i}" for i in range(2, KEYS, 41))) == list(map(value, range(2, KEYS, 41))),
            "HGET": lambda: all(client.must("HGET", "hash", i) == value(i + 1)[:200] for i in range(0, KEYS, 41)),
            "HGETALL": lambda: len(client.must("HGETALL", "hash")) == 2 * KEYS,
        }
        for kind, read in reads.items():
            check_off_the_loop({follower}, kind, read)


@labels("long")
def test_a_member_measures_its_buckets_off_the_loop() -> None:
    """A member samples the keys of one bucket in each second, for the advice of `status`."""
    def idle() -> bool:
        time.sleep(8)
        return True

    with Cluster(2, args=ARGS) as cluster:
        cluster.client().must_all([("SET", i, b"x" * 1500) for i in range(KEYS)])
        cluster.caught_up()
        check_off_the_loop({cluster[0]}, "measuring", idle)


@labels("long")
def test_set_with_an_expiry_reads_nothing() -> None:
    with Node(args=ARGS) as node:
        node.client().must_all([("SET", i, value(i)) for i in range(KEYS)])
        node.term()
        node.start()
        page_out(node)
        before = sum(waits(node))
        node.client().must_all([("SET", i, 1, "EX", 1000) for i in range(0, KEYS, 20)])
        check(sum(waits(node)) - before < 400, before, waits(node))  # /metrics looks up some of the new keys


def while_the_leader_counts(operate: Callable[[Node], bool]) -> None:
    """The leader needs longer than the deadline to count its keys. The follower's other clients must not notice."""
    with Cluster(2, args=("--follow-clients", "no")) as cluster:
        load = [("MSET", *(word for i in range(first, first + 1000) for word in (i * 7919 % 10**6, 1))) for first in range(0, 10**6, 1000)]
        cluster.client().must_all(load)
        for node in cluster:
            node.term()
        for node in cluster:
            node.args += ["--deadline-ms", "400"]
            node.start()
        cluster.settle()
        leader = cluster.status()["ranges"][0]["leader"]
        follower = next(node for node in cluster if node.name != leader)
        client = follower.client()
        for command in load:
            client.must(*command)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            done = pool.submit(operate, follower)
            while not done.done():
                client.must("SET", 0, 1)
            check(done.result())


@labels("long", "serial")
def test_a_count_may_take_longer_than_the_deadline() -> None:
    while_the_leader_counts(lambda node: node.client().must("DBSIZE") == 10**6)


@labels("long", "serial")
def test_a_restore_that_waits_for_a_count_blocks_no_client() -> None:
    while_the_leader_counts(lambda node: node.http("POST", "/restore/bucket-1-1-any?step=look")[0] == 200)


def test_randomkey_is_uniform() -> None:
    """A third of the keys fills most of the store's pages, a third is small, and a third is in the memtable."""
    with Node(args=("--compression", "no")) as node:
        node.client().must_all([("SET", f"{name}{i}", b"x" * size) for name, size in (("a", 600), ("b", 1)) for i in range(6000)])
        node.term()
        node.start()
        client = node.client()
        client.must_all([("SET", f"{name}{i}", 1) for name in "bc" for i in range(6000)])
        client.must("DBSIZE")
        names = [key[0] for key in client.must_all([("RANDOMKEY",)] * 1801)]
        pairs = collections.Counter(zip(names, names[1:]))
        check(len(pairs) == 9 and all(120 < count < 290 for count in pairs.values()), pairs)  # 200, with a deviation of up to 16


@labels("long")
def test_random_picks_do_not_favour_what_is_in_memory() -> None:
    members = [b"%08d" % i + b"x" * 90 for i in range(200000)]
    with Node(args=ARGS) as node:
        node.client().must_all([("SADD", "set", *members[first:first + 4000]) for first in range(0, len(members), 4000)])
        node.term()
        node.start()
        client = node.client()
        for command in ("SRANDMEMBER", "SPOP"):
            page_out(node)
            client.must_all([("SISMEMBER", "set", member) for member in members[:20000:5]])
            hits = sum(client.must(command, "set") < members[20000] for _ in range(400))
            check(10 <= hits <= 75, command, hits)  # 40 are expected, with a deviation of 6


if __name__ == "__main__":
    tempfile.tempdir = "/var/tmp"  # a file system in memory would have all pages there
    main()
