#!/usr/bin/env python3
"""Bloom filters. A model in Python has Redis' hashes and sizes, and must give the same bytes."""

import math
import os
import struct
import sys
from collections.abc import Iterable
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Client, Node, RespError, check, main  # noqa: E402

TEST_LABELS = ["quick"]

HEAD, LAYER = struct.Struct("<QIII"), struct.Struct("<QQQddIQB")
LAYER_FIELDS = ("bytes", "bits", "items", "error", "bits_per_item", "hashes", "capacity", "n")


def refused(reply: Any, words: str) -> bool:
    return isinstance(reply, RespError) and words in str(reply)


def murmur(item: bytes, seed: int, width: int) -> int:
    """MurmurHash64A for a width of 8 bytes, MurmurHash2 for 4."""
    factor, shift, mask = (0xc6a4a7935bd1e995, 47, 2**64 - 1) if width == 8 else (0x5bd1e995, 24, 2**32 - 1)
    state = (seed ^ (len(item) * factor if width == 8 else len(item))) & mask
    while len(item) >= width:
        word, item = int.from_bytes(item[:width], "little") * factor & mask, item[width:]
        word = (word ^ word >> shift) * factor
        state = ((state ^ word) * factor if width == 8 else state * factor ^ word) & mask
    if item:
        state = (state ^ int.from_bytes(item, "little")) * factor & mask
    state = (state ^ state >> (47 if width == 8 else 13)) * factor & mask
    return state ^ state >> (47 if width == 8 else 15)


def layer_of(error: float, capacity: int, **changes: Any) -> dict[str, Any]:
    per_item = -math.log(error) / 0.480453013918201
    bits = -(-int(capacity * per_item) // 64) * 64
    return dict(zip(LAYER_FIELDS, (bits // 8, bits, 0, error, per_item, math.ceil(per_item * math.log(2)), capacity, 0))) | changes


def header_of(layers: list[dict[str, Any]], options: int = 5, expansion: int = 2) -> bytes:
    head = HEAD.pack(sum(layer["items"] for layer in layers), len(layers), options, expansion)
    return head + b"".join(LAYER.pack(*layer.values()) for layer in layers)


class Model:
    def __init__(self, first: dict[str, Any], expansion: int = 2, options: int = 5) -> None:
        self.layers, self.arrays, self.expansion, self.options = [first], [bytearray(first["bytes"])], expansion, options

    def bits(self, item: bytes, layer: dict[str, Any]) -> list[int]:
        width, seed = (8, 0xc6a4a7935bd1e995) if self.options & 4 else (4, 0x9747b28c)
        first = murmur(item, seed, width)
        step = murmur(item, first, width)
        return [(first + i * step) % 2**64 % (2**layer["n"] if layer["n"] else layer["bits"]) for i in range(layer["hashes"])]

    def has(self, item: bytes) -> bool:
        return any(all(array[bit // 8] >> bit % 8 & 1 for bit in self.bits(item, layer)) for layer, array in zip(self.layers, self.arrays))

    def add(self, item: bytes) -> bool:
        if self.has(item):
            return False
        if self.layers[-1]["items"] == self.layers[-1]["capacity"]:
            self.layers.append(layer_of(self.layers[-1]["error"] / 2, self.layers[-1]["capacity"] * self.expansion))
            self.arrays.append(bytearray(self.layers[-1]["bytes"]))
        for bit in self.bits(item, self.layers[-1]):
            self.arrays[-1][bit // 8] |= 1 << bit % 8
        self.layers[-1]["items"] += 1
        return True

    def dump(self) -> list[bytes]:
        return [header_of(self.layers, self.options, self.expansion), *map(bytes, self.arrays)]


def items(numbers: Iterable[int]) -> list[bytes]:
    return [b"%d" % number + b"x" * (number % 19) for number in numbers]


def chunks(client: Client, key: str) -> list[list[Any]]:
    found = [client.must("BF.SCANDUMP", key, 0)]
    while (chunk := client.must("BF.SCANDUMP", key, found[-1][0])) != [0, b""]:
        found.append(chunk)
    return found


def check_like_model(client: Client, key: str, model: Model, count: int) -> None:
    """Adds items in pipelines and in batches, with repeats."""
    for first in range(0, count, 400):
        single, batch = items(range(first, first + 40)), items([*range(first + 30, first + 400), first + 399])
        check(client.pipeline([("BF.ADD", key, item) for item in single]) == [model.add(item) for item in single], key, first)
        check(client.must("BF.MADD", key, *batch) == [model.add(item) for item in batch], key, first)
    asked = items(range(count - 100, count + 400))
    check(client.must("BF.MEXISTS", key, *asked) == [model.has(item) for item in asked], key)
    check([data for _, data in chunks(client, key)] == model.dump(), key)


def test_small_and_paged_filters_have_the_bits_of_the_model() -> None:
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        check_like_model(client, "small", Model(layer_of(0.005, 100)), 400)
        for key, error, capacity, expansion in (("grows", 0.1, 150, 90), ("dense", 0.01, 10000, 2), ("sparse", 1e-7, 300000, 2)):
            client.must("BF.RESERVE", key, error, capacity, "EXPANSION", expansion)
            check_like_model(client, key, Model(layer_of(error / 2, capacity), expansion), 800)
        for key, options, layer in (("32 bits", 1, layer_of(0.01, 300)), ("power of two", 0, layer_of(0.01, 900, n=13)),
                                    ("odd size", 5, layer_of(0.01, 900, bytes=9003, bits=72024))):
            client.must("BF.LOADCHUNK", key, 1, header_of([layer], options))
            check_like_model(client, key, Model(layer, options=options), 400)
        before = {key: chunks(client, key) for key in ("small", "grows", "dense", "sparse")}
        node.kill9()
        node.start()
        client = node.client()
        for key, dumped in before.items():
            client.must_all([("BF.LOADCHUNK", "loaded", *chunk) for chunk in dumped])
            client.must("COPY", key, "copy", "REPLACE")
            check(chunks(client, key) == chunks(client, "loaded") == chunks(client, "copy") == dumped, key)
            client.must("DEL", "loaded")


def test_replies() -> None:
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        client.must_all([("BF.RESERVE", "f", 0.001, 100), ("SET", "string", "x")])
        titles = ["Capacity", "Size", "Number of filters", "Number of items inserted", "Expansion rate"]
        check(client.must("BF.INFO", "f") == [each for pair in zip(titles, (100, 296, 1, 0, 2)) for each in pair])
        check(client.must("BF.INSERT", "g", "ERROR", 0.9, "CAPACITY", 3, "NONSCALING", "ITEMS", "a", "a") == [1, 0])
        check(client.must("BF.DEBUG", "g") == [b"size:1", b"bytes:8 bits:64 hashes:3 hashwidth:64 capacity:3 size:1 ratio:0.25"])
        check(client.pipeline([("BF.INFO", "g", "expansion"), ("BF.INFO", "g", "items"), ("BF.CARD", "g"), ("BF.CARD", "absent"),
                               ("TYPE", "g")]) == [[None], [1], 1, 0, "MBbloom--"])
        check(client.pipeline([("BF.EXISTS", "string", "a")] * 2 + [("BF.MEXISTS", "absent", "a", "b")]) == [0, 0, [0, 0]])
        for command, words in (
                ("RESERVE f 0.1 1", "item exists"), ("RESERVE n x 1", "bad error rate"), ("RESERVE n 1 1", "error rate must be"),
                ("RESERVE n 0.1 1.5", "bad capacity"), ("RESERVE n 0.1 1073741825", "capacity must be in the range [1, 1073741824]"),
                ("RESERVE n 0.1 1 EXPANSION", "no expansion"), ("RESERVE n 0.1 1 EXPANSION 32769", "expansion must be"),
                ("RESERVE n 0.1 1 NONSCALING EXPANSION 2", "Nonscaling filters cannot expand"),
                ("RESERVE n 1e-300 1073741824", "could not create"), ("RESERVE n 0.1 1 a b c d", "wrong number"),
                ("INSERT n NOCREATE ITEMS a", "not found"), ("INSERT n ERROR 0 ITEMS a", "Bad error rate"),
                ("INSERT n CAPACITY 0 ITEMS a", "Bad capacity"), ("INSERT n EXPANSION -1 ITEMS a", "Bad expansion"),
                ("INSERT n SOON ITEMS a", "Unknown argument"), ("INSERT n NONSCALING ITEMS", "wrong number"),
                ("INFO n", "not found"), ("INFO f colour", "Invalid information"), ("DEBUG n", "not found"),
                ("SCANDUMP f x", "must be numeric"), ("LOADCHUNK n 9 abc", "not found"), ("LOADCHUNK f 2 abc", "bad data"),
                ("LOADCHUNK f 3 abc", "invalid offset"), ("LOADCHUNK f 204 abc", "invalid offset"), ("LOADCHUNK f 202 abc", "Too big"),
                ("ADD string a", "WRONGTYPE"), ("CARD string", "WRONGTYPE"), ("LOADCHUNK string 1 a", "WRONGTYPE")):
            reply = client.cmd(*("BF." + command).split())
            check(refused(reply, words), command, reply)
        check(client.must("DBSIZE") == 3 and client.must("BF.SCANDUMP", "f", -2**63) == [0, b""])

        script = "redis.setresp(ARGV[1]) return type(redis.call('BF.ADD', KEYS[1], ARGV[1]))"
        check([client.must("EVAL", script, 1, "f", version) for version in (2, 3)] == [b"number", b"boolean"])
        client.must("HELLO", 3)
        new, old, many = client.pipeline([("BF.ADD", "f", "a"), ("BF.ADD", "f", "a"), ("BF.MEXISTS", "f", 2, "b")])
        check(new is True and old is False and many[0] is True and many[1] is False, new, old, many)
        check(client.must("BF.INFO", "f", "SIZE") == {"Size": 296} and list(client.must("BF.INFO", "f")) == titles)


def test_limits() -> None:
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        client.must("BF.RESERVE", "fixed", 0.0001, 2, "NONSCALING")
        reply = client.cmd("BF.MADD", "fixed", "a", "b", "a", "c", "b")
        check(reply[:3] == [1, 1, 0] and len(reply) == 4 and refused(reply[3], "non scaling filter is full"), reply)
        check(refused(client.cmd("BF.ADD", "fixed", "c"), "is full") and client.must("BF.MEXISTS", "fixed", "b", "c") == [1, 0])

        client.must("BF.RESERVE", "huge", 0.01, 10**9)
        check(client.must("BF.MADD", "huge", *range(50)) == client.must("BF.MEXISTS", "huge", *range(50)) == [1] * 50)
        check(client.must("BF.INFO", "huge", "SIZE")[0] > 10**9 and client.must("MEMORY", "USAGE", "huge") < 10**5)

        for last in (layer_of(0.01, 10**9, items=10**9), layer_of(5e-324, 1, items=1)):
            header = header_of([last], expansion=100)
            client.must_all([("DEL", "last"), ("BF.LOADCHUNK", "last", 1, header)])
            check(refused(client.cmd("BF.ADD", "last", "a"), "problem inserting") and client.must("BF.SCANDUMP", "last", 0)[1] == header)

        client.must_all([("BUCKET", "CREATE", "owned", "MODE", "directory"), ("SELECT", "owned"), ("BF.RESERVE", "f", 0.01, 40000)])
        check(client.must("BF.ADD", "f", "a") == 1 and refused(client.cmd("BF.RESERVE", "g", 0.01, 50000), "directory bucket"))


def test_bad_headers_create_nothing() -> None:
    good = header_of([layer_of(0.01, 100)])
    half = layer_of(0.01, 100, bytes=2**33, bits=2**36)
    changes: list[dict[str, Any]] = [
        {"bytes": 0, "bits": 0}, {"bits": 1024}, {"bytes": 2**61 + 120}, {"error": 0}, {"error": 1}, {"error": math.nan}, {"hashes": 6},
        {"hashes": 0, "bits_per_item": 0}, {"hashes": 693148, "bits_per_item": 1e6}, {"bits_per_item": math.inf}, {"capacity": 0},
        {"capacity": 2**63}, {"items": 2**63}, {"n": 10}, {"n": 64}]
    bad = [b"", good[:-1], good + b"x", b"\1" + good[1:], good[:8] + b"\xff" * 4 + good[12:], header_of([]), header_of([half, half]),
           header_of([layer_of(0.01, 100)], options=21), header_of([layer_of(0.01, 1)] * 1101),
           *(header_of([layer_of(0.01, 100) | change]) for change in changes)]
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        for header in bad:
            check(refused(client.cmd("BF.LOADCHUNK", "f", 1, header), "received bad data") and client.must("EXISTS", "f") == 0, header[:80])
        client.must("BF.LOADCHUNK", "f", 1, good)


def test_only_a_new_item_is_a_write() -> None:
    with Node(args=["--http", "off"]) as node:
        client, watcher, listener = node.client(), node.client(), node.client()
        client.must("CONFIG", "SET", "notify-keyspace-events", "Kd")
        listener.must("SUBSCRIBE", "__keyspace@0__:f")
        for capacity in (100, 10**5):
            client.must_all([("DEL", "f"), ("BF.RESERVE", "f", 0.01, capacity), ("EXPIRE", "f", 9000)])
            for command, writes in (("BF.ADD", True), ("BF.MADD", False)):
                watcher.must("WATCH", "f")
                client.must(command, "f", "a")
                check((watcher.pipeline([["MULTI"], ["EXEC"]])[1] is None) == writes, capacity, command)
            check(client.must("TTL", "f") > 0)
        check([listener.read()[2] for _ in range(4)] == [b"bf.reserve", b"bf.add"] * 2)


def test_through_a_follower() -> None:
    with Cluster(3, ranges=1) as cluster:
        leader = cluster.leader_of("f")
        client = next(node for node in cluster if node is not leader).client()
        client.must("BF.RESERVE", "f", 0.01, 150, "EXPANSION", 50)
        check_like_model(client, "f", Model(layer_of(0.005, 150), 50), 400)
        client.must("HELLO", 3)
        client.must("BF.RESERVE", "g", 0.0001, 1, "NONSCALING")
        added, full = client.cmd("BF.MADD", "g", "a", "b")
        check(added is True and refused(full, "is full") and client.must("BF.EXISTS", "g", "a") is True, added, full)


if __name__ == "__main__":
    main()
