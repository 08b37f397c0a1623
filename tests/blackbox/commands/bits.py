#!/usr/bin/env python3
"""Bitmaps, HyperLogLogs and LCS where a Redis is no measure: limits, what is written at all, modes of buckets.
recorded.py compares their replies."""

import os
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
