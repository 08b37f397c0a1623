#!/usr/bin/env python3
"""Walks over keys, and reads of a key's header: they leave the values alone, and hide no key because of damage."""

import json
import os
import random
import struct
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, RespError, check, eventually, main  # noqa: E402

TEST_LABELS = ["quick"]

PLAIN = ["--compression", "no", "--scrub", "no"]
LATE = 4 * 10**12
# Of the stored form (docs/formats/store.md), counted from the first byte of a value that expires.
FLAGS, EXPIRY = -16, -8


def metric(node: Node, name: str) -> float:
    return next(float(line.split()[1]) for line in node.http("GET", "/metrics")[2].decode().splitlines() if line.startswith(name + " "))


def overwrite(node: Node, text: bytes, offset: int, new: bytes) -> None:
    """The node has the file mapped, and so sees this at once."""
    with open(os.path.join(node.data, "db", "data.mdb"), "r+b") as file:
        data = file.read()
        check(data.count(text) == 1, data.count(text))
        file.seek(data.index(text) + offset)
        file.write(new)


def store(node: Node, size: int) -> None:
    node.client().must_all([("SET", "key", b"the value".ljust(size), "PXAT", LATE), ("SET", "other", 1)])
    node.restart()


def is_damage(reply: object) -> bool:
    return isinstance(reply, RespError) and "damaged" in str(reply)


def test_a_walk_does_not_read_a_large_value() -> None:
    with Node(args=PLAIN) as node:
        store(node, 20000)
        overwrite(node, b"the value", 10000, b"!")
        client = node.client()
        check(sorted(client.must("KEYS", "*")) == sorted(client.must("SCAN", 0, "TYPE", "string")[1]) == [b"key", b"other"])
        check(set(client.must_all([("RANDOMKEY",)] * 50)) == {b"key", b"other"} and b"keys=2,expires=1" in client.must("INFO", "keyspace"))
        check([entry[0] for entry in client.must("DURAMEN.PAGE", "", "NOVALUES")[0]] == [b"key", b"other"])
        for command in ("GET", "TYPE", "TTL", "EXISTS", "STRLEN"):
            check(is_damage(client.cmd(command, "key")), command)
        check("cannot be read" in str(client.cmd("DURAMEN.PAGE", "")))
        check(client.must("DEL", "key") == 1)


def test_a_page_begins_with_the_empty_key() -> None:
    with Node() as node, node.client() as client:
        for mode in ("leader", "quorum", "gossip"):
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            client.must_all([("SELECT", mode), ("SET", "", 1), ("SET", "a", 1)])
            for words, keys in (([""], [b"", b"a"]), (["", "AFTER", ""], [b"a"]), (["a"], [b"a"])):
                check([entry[0] for entry in client.must("DURAMEN.PAGE", *words)[0]] == keys, mode, words)


def test_a_damaged_header_hides_no_key() -> None:
    with Node(args=PLAIN) as node:
        store(node, 20000)
        client = node.client()
        overwrite(node, b"the value", FLAGS, b"\x01")
        check(is_damage(client.cmd("SCAN", 0, "TYPE", "string")))
        overwrite(node, b"the value", FLAGS, b"\x00")
        overwrite(node, b"the value", EXPIRY, struct.pack("<q", 1000))
        check(is_damage(client.cmd("KEYS", "*")) and is_damage(client.cmd("SCAN", 0)) and client.must("DBSIZE") == 2)


def test_a_damaged_name_of_a_small_value_is_not_listed() -> None:
    with Node(args=PLAIN) as node:
        node.client().must("SET", "the key", "v" * 100)
        node.restart()
        overwrite(node, b"the key", 6, b"g")
        client = node.client()
        check(is_damage(client.cmd("KEYS", "the*")) and is_damage(client.cmd("SCAN", 0)) and is_damage(client.cmd("RANDOMKEY")))


def test_a_damaged_value_is_not_deleted_as_expired() -> None:
    with Node(args=PLAIN) as node:
        expires_ms = int(time.time() * 1000) + 2000
        node.client().must("SET", "sound", "v" * 20000, "PXAT", expires_ms + 1)
        node.client().must("SET", "key", b"the value".ljust(20000), "PXAT", expires_ms)
        node.term()
        overwrite(node, b"the value", 10000, b"!")
        node.start()
        client = node.client()
        eventually(lambda: client.must("DBSIZE") < 2, what="the sound key is deleted")
        check(client.must("DBSIZE") == 1 and is_damage(client.cmd("GET", "key")))


def test_headers_of_compressed_values() -> None:
    """A value that is decompressed enters the row cache. These are too large for the start to put them there."""
    rng = random.Random(1)
    count, size = 300, 40000
    with Node() as node:
        client = node.client()
        client.must_all([("SET", f"a sample for the dictionary {i}", rng.randbytes(1000).hex()) for i in range(1000)])
        client.must_all([("SET", f"k{i}", rng.randbytes(size // 2).hex(), "PXAT", LATE) for i in range(count)])
        client.must_all([("SADD", "set", *[f"member {i}" for i in range(50)]), ("SETRANGE", "paged", 9999, "x")])
        node.restart()
        check(metric(node, "duramen_store_compression_saved_bytes") > count * size / 4)
        client, cached = node.client(), metric(node, "duramen_row_cache_bytes")
        for *command, reply in (("TYPE", "string"), ("STRLEN", size), ("PEXPIRETIME", LATE), ("EXISTS", 1),
                                ("TOUCH", 1), ("OBJECT", "ENCODING", b"raw")):
            check(client.pipeline([(*command, f"k{i}") for i in range(count)]) == [reply] * count, command)
        check(metric(node, "duramen_row_cache_bytes") - cached < count * size / 4)
        check(client.must("OBJECT", "ENCODING", "set") == b"listpack" and client.must("STRLEN", "paged") == 10000)
        check(len(client.must("GET", "k0")) == size)
        client.must_all([("SET", "k1", "short"), ("DEL", "k2")])
        check(node.http("POST", "/admin/compact")[0] < 300)
        eventually(lambda: not json.loads(node.http("GET", "/status")[2])["store"]["compacting"], what="a checkpoint")
        check(client.pipeline([("STRLEN", "k1"), ("TTL", "k1"), ("EXISTS", "k2")]) == [5, -1, 0])


if __name__ == "__main__":
    main()
