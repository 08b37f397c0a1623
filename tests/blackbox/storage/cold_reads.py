#!/usr/bin/env python3
"""Commands whose pages are not in memory give the same replies, and another thread than the loop waits for the disk."""

import ctypes
import itertools
import os
import re
import sys
import tempfile
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, eventually  # noqa: E402
from lib import Client, Node, check, labels, main, skip  # noqa: E402

TEST_LABELS = ["disk"]

KEYS, ROUND = 40000, 300
ARGS = ("--memory", "16MiB", "--scrub", "no")
PROCESS_MADVISE, MADV_PAGEOUT = 440, 21


def value(i: int) -> bytes:
    return b"%d;" % i * (2000 if i % 100 == 0 else 60)


def fill(client: Client) -> None:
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


def waits(node: Node) -> tuple[int, int]:
    """How often the loop has waited for the disk, and how often the reader thread."""
    with open(f"/proc/{node.pid}/task/{node.pid}/stat", encoding="ascii") as stat:
        faults = int(stat.read().rsplit(")", 1)[1].split()[9])
    return faults, int(re.findall(rb"^duramen_disk_reads_total (\d+)", node.http("GET", "/metrics")[2], re.M)[0])


def each_kind_of_read(node: Node, leads: bool) -> dict[str, Callable[[], bool]]:
    """No key is read twice, so none is in the row cache."""
    client = node.client()
    unread = iter(sorted(range(KEYS), key=lambda i: i * 7919 % KEYS))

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
        "a pipeline with writes": pipeline,
        "EXEC": each(lambda i: client.pipeline([("MULTI",), ("GETDEL", f"k{i}"), ("EXEC",)])[-1] == [value(i)]),
        "a script": each(lambda i: client.must("EVAL", "return redis.call('get', KEYS[1])", 1, f"k{i}") == value(i)),
        "HGET": each(lambda i: client.must("HGET", "hash", i) == value(i + 1)[:200]),
        "HDEL": each(lambda i: client.must("HDEL", "hash", i) == 1),
        **({"a series of HSET": series} if leads else {}),  # pages of a forwarded pipeline are read on the loop
    }


def check_reads(entry: Node, leader: Node) -> None:
    client = leader.client()
    fill(client)
    for kind, run in each_kind_of_read(entry, entry is leader).items():
        client.must("DBSIZE")  # counting looks up the keys that were written, and would do so later
        page_out(leader)
        before = waits(leader)
        check(run(), kind, "has a wrong reply")
        loop, reader = (now - then for now, then in zip(waits(leader), before))
        check(reader > 2 * loop, kind, f"the loop has waited {loop} times, and the reader {reader} times")
    check(client.must("HLEN", "hash") == KEYS - ROUND)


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


if __name__ == "__main__":
    tempfile.tempdir = "/var/tmp"  # a file system in memory would have all pages there
    main()
