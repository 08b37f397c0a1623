#!/usr/bin/env python3
"""Bitmaps, HyperLogLogs and LCS where a Redis is no measure: limits, what is written at all, modes of buckets.
recorded.py compares their replies."""

import os
import random
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, RespError, check, main  # noqa: E402

TEST_LABELS = ["quick"]

MOST = 2**24


def refused(reply, words):
    return isinstance(reply, RespError) and words in str(reply)


def test_limits():
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        reply = client.cmd("BITFIELD", "k", "SET", "u8", 0, 1, "INCRBY", "u2", 2**32 - 1, 1)
        check(refused(reply, "maximum allowed size") and client.must("EXISTS", "k") == 0, reply)
        client.must("SETBIT", "k", 8 * MOST - 1, 1)
        check(client.must("BITPOS", "k", 1) == 8 * MOST - 1 and client.must("BITCOUNT", "k") == 1)
        check(client.must("GETBIT", "k", 2**32 - 1) == 0 and client.must("BITFIELD_RO", "k", "GET", "u2", 8 * MOST - 1) == [2])
        check(client.must("BITOP", "OR", "to", *["k"] * 17) == MOST and client.must("BITCOUNT", "to") == 1)
        check(client.must("BITFIELD", "many", *["INCRBY", "u16", 0, 1] * 1000) == list(range(1, 1001)))

        client.must("MSET", "a", "ab" * 5500, "b", "ba" * 5500, "c", "c" * 130000)
        check(client.must("LCS", "a", "b", "LEN") == 10999 and client.must("LCS", "k", "absent") == b"")
        check(refused(client.cmd("LCS", "a", "c"), "exceeds proto-max-bulk-len"))

        client.must("PFADD", "h", *range(3000))
        check(client.must("PFMERGE", "all", *["h"] * 6000) and client.must("PFCOUNT", "all") == client.must("PFCOUNT", "h"))
        check(client.must("PFSELFTEST") == "OK")


def test_what_changes_nothing_is_no_write():
    with Node(args=["--http", "off"]) as node:
        client, other = node.client(), node.client()
        client.must_all([["SET", "k", "\x7f"], ["PFADD", "h", "a"]])

        def writes(*command):
            client.must("WATCH", "k", "h", "absent")
            other.must(*command)
            return client.pipeline([["MULTI"], ["EXEC"]])[1] is None

        check(not writes("SETBIT", "k", 1, 1) and not writes("BITFIELD", "k", "OVERFLOW", "SAT", "INCRBY", "i8", 0, 1))
        check(not writes("PFADD", "h", "a") and not writes("PFCOUNT", "h") and not writes("BITOP", "NOT", "absent", "absent"))
        check(writes("SETBIT", "k", 8, 0) and writes("BITFIELD", "k", "SET", "u1", 16, 0), "the string grows")
        check(writes("BITFIELD", "k", "SET", "u1", 0, 1, "SET", "u1", 0, 0) and writes("PFADD", "h", "b"))


def test_a_cached_count_is_believed_until_the_registers_change():
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        for change in (["PFADD", "h", "b"], ["PFMERGE", "h", "other"]):
            client.must_all([["DEL", "h"], ["PFADD", "h", "a"], ["PFADD", "other", "b"], ["SETRANGE", "h", 8, (77).to_bytes(8, "little")]])
            check(client.must("PFCOUNT", "h") == 77 and client.must("PFCOUNT", "h", "h") == 1)
            client.must(*change)
            check(client.must("PFCOUNT", "h") == 2, change)


def test_a_remembered_count_follows_every_change():
    """PFCOUNT of two keys remembers nothing, and so is the measure."""
    counts = [["PFCOUNT", "h"], ["PFCOUNT", "h"], ["PFCOUNT", "h", "absent"]]
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        for size in (10, 5000):
            client.must_all([["PFADD", "h", *range(size)], ["PFADD", "other", *range(-300, 0)]])
            added = [["PFADD", "h", *range(10000 + 50 * i, 10050 + 50 * i)] for i in range(6)]
            for change in (added[0], ["SETRANGE", "h", 5, "x"], added[1], ["PFMERGE", "h", "other"], ["COPY", "other", "h", "REPLACE"],
                           ["SWAPDB", 0, 1], ["SWAPDB", 0, 1], ["PFADD", "h", *range(size)]):
                client.must(*change)
                check(len({client.must(*count) for count in counts}) == 1, size, change[:3])
            replies = client.pipeline([["MULTI"], added[2], *counts, added[3], *counts, added[4], ["EXEC"]])[-1]
            check(len(set(replies[1:4])) == 1 and len(set(replies[5:8])) == 1 and replies[1] < replies[5], replies)
            check(len({client.must(*count) for count in counts}) == 1 and client.must("PFCOUNT", "h") > replies[5])
            client.must("FLUSHALL")
            check(client.must("PFCOUNT", "h") == 0)


def test_long_bitmaps_plain_and_in_pages():
    rng = random.Random(1)
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        for size in (20000, 300000, 1100000):
            a = rng.randbytes(size // 3) + bytes(size // 3) + b"\xff" * 3000 + rng.randbytes(size // 3)
            b = bytes(size // 2) + b"\x10" + bytes(5000) + rng.randbytes(777)
            client.must_all([["DEL", "a", "b"], ["SETRANGE", "a", 0, a], ["SETRANGE", "b", 0, b]])
            x, y = (int.from_bytes(each.ljust(len(a), b"\0"), "big") for each in (a, b))
            for operation, sources, result in (("AND", "ab", x & y), ("XOR", "ab", x ^ y), ("DIFF", "ab", x & ~y), ("ONE", "bab", x & ~y)):
                check(client.must("BITOP", operation, "to", *sources) == len(a))
                check(client.must("GET", "to") == result.to_bytes(len(a), "big"), operation, size)
            bits = format(x, f"0{8 * len(a)}b")
            for first in (3, 8 * (size // 3) + 5, 16 * (size // 3) + 1):
                last = rng.randrange(first, len(bits))
                check(client.must("BITCOUNT", "a", first, last, "BIT") == bits.count("1", first, last + 1), size, first, last)
                for bit in "01":
                    check(client.must("BITPOS", "a", bit, first, last, "BIT") == bits.find(bit, first, last + 1), size, first, last)


def test_a_transaction_sees_its_own_strings():
    with Node(args=["--http", "off"]) as node:
        commands = [["SETBIT", "a", 800000, 1], ["BITOP", "NOT", "b", "a"], ["BITOP", "XOR", "a", "a", "b", "absent"], ["BITCOUNT", "a"]]
        check(node.client().pipeline([["MULTI"], *commands, ["EXEC"]])[-1] == [0, 100001, 100001, 800008])


def test_modes():
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        client.must("PFADD", "h", "a", "b")
        client.must("RPUSH", "l", "a")
        counter, elements = client.must("DUMP", "h"), client.must("DUMP", "l")
        for mode in ("directory", "quorum", "gossip"):
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            client.must("SELECT", mode)
            client.must("RESTORE", "{t}h", 0, counter, "REPLACE")
            client.must("SET", "{t}k", "a")
            reads = [["GETBIT", "{t}k", 1], ["BITCOUNT", "{t}k"], ["BITPOS", "{t}k", 1], ["BITFIELD_RO", "{t}k", "GET", "u8", 0],
                     ["LCS", "{t}k", "{t}k"], ["PFCOUNT", "{t}h", "{t}absent"], ["DUMP", "{t}h"]]
            check(client.pipeline(reads) == [1, 3, 1, [97], b"a", 2, counter], mode)
            for command in (["SETBIT", "{t}k", 0, 1], ["BITFIELD", "{t}k", "SET", "u8", 0, 1], ["BITOP", "NOT", "{t}k", "{t}k"],
                            ["BITOP", "NOT", "{t}to", "{t}absent"], ["PFADD", "{t}h", "c"], ["PFMERGE", "{t}to", "{t}h"],
                            ["RESTORE", "{t}new", 0, counter], ["RESTORE", "{t}l", 0, elements, "REPLACE"]):
                reply = client.cmd(*command)
                check(not isinstance(reply, RespError) if mode == "directory" else refused(reply, "NOTINMODE"), mode, command, reply)


if __name__ == "__main__":
    main()
