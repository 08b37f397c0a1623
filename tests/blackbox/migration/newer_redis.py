#!/usr/bin/env python3
"""Data of Redis 8.10 and of Redis Stack. No such server is packaged, so the bytes are made here, by the formats in their sources."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, Node, RespError, check, encode, labels, main, temp_folder  # noqa: E402
from rdb_bytes import dump, key, length, listpack, module_id, repeated, sealed, string  # noqa: E402
from redis_peers import SMALL, duramen, empty, pairs, written  # noqa: E402

NAMES = {"packed": b"\0" + listpack(b"\7", b"\x83age", b"\x84name"), "counted": b"\1\3\xc0\7\3age\4name"}
LISTPACK, STRINGS = listpack(b"\5", b"\x80", b"\x2a", b"\x83ann"), b"\0\xc0\x2a\3ann"
FIELDS = {b"7": b"", b"age": b"42", b"name": b"ann"}
TEMPLATE = b"\xf2\5" + NAMES["counted"][1:]
WHOLE = {f"{kind} {form}": (kind, names + values) for form, names in NAMES.items() for kind, values in ((29, LISTPACK), (31, STRINGS))}
BY_ID = {"30": (30, LISTPACK), "32": (32, b"\5" + STRINGS)}
DAMAGED = {"too few values": (29, NAMES["packed"] + listpack(b"\5", b"\1", b"\2")),
           "too many values": (29, NAMES["counted"] + listpack(b"\5", b"\1", b"\2", b"\3", b"\4")),
           "no names": (31, b"\1\0"), "no packed names": (29, b"\0" + listpack() + listpack(b"\5")),
           "another format": (31, b"\2" + NAMES["counted"][1:] + STRINGS),
           "a wrong count of names": (31, b"\0" + listpack(b"\7", count=2) + b"\1v")}


def fields(client: Client, name: str) -> dict[bytes, bytes]:
    return dict(pairs(client.must("HGETALL", name)))


def test_files_with_templates() -> None:
    wide = {b"f%d" % i: b"%d" % i * 30 for i in range(5000)}
    data = dump(b"\xf2" + length(1 << 30) + length(len(wide)) + b"".join(map(string, wide)), TEMPLATE, b"\xf2\6\1" + repeated(300),
                *(key(name, *value) for name, value in (WHOLE | BY_ID).items()), key("compressed", 32, b"\6" + repeated(400)),
                b"\xfc" + (1 << 42).to_bytes(8, "little"), key("wide", 32, length(1 << 30) + b"".join(map(string, wide.values()))))
    folder = temp_folder()
    for name, content in (("a.manifest", b"file base seq 1 type b\nfile incr seq 1 type i\n"), ("base", data),
                          ("incr", encode(["SET", "s", 1]))):
        with open(os.path.join(folder, name), "wb") as file:
            file.write(content)
    with Node(args=SMALL) as node:
        client = node.client()
        for path in (written(data), written(data + encode(["SET", "s", 1])), folder):
            duramen(node, "import", path)
            check(all(fields(client, name) == FIELDS for name in WHOLE | BY_ID), path)
            check(fields(client, "compressed") == {b"x" * 300: b"x" * 400})
            check(fields(client, "wide") == wide and client.must("PEXPIRETIME", "wide") == 1 << 42)
            empty(client)


def test_damaged_templates() -> None:
    cases = [(dump(TEMPLATE, TEMPLATE), "template 5 twice"), (dump(key("k", *BY_ID["30"])), "lacks hash template 5"),
             (dump(TEMPLATE, key("k", 32, b"\6" + STRINGS)), "lacks hash template 6"), (dump(b"\xf2\5\0"), "malformed"),
             (dump(b"\xf2\5" + length(1 << 31) + b"\1a")[:-9], "cut off"), (dump(TEMPLATE, version=14), "malformed"),
             (dump(TEMPLATE, key("k", 30, listpack(b"\x81x", b"\1", b"\2", b"\3"))), "malformed"),
             *((dump(key("k", *value)), "malformed") for value in DAMAGED.values())]
    with Node(args=SMALL) as node:
        for data, text in cases:
            duramen(node, "import", written(data), code=3, says=text)
        check(node.client().must("DBSIZE") == 0)


@labels("long")
def test_the_limits_of_templates() -> None:
    with Node(args=[*SMALL, "--client-memory", "24MiB"]) as node:
        name = repeated(10 << 20)
        duramen(node, "import", written(dump(*(b"\xf2" + length(i) + b"\1" + name for i in range(26)))), code=1, says="over 256 MiB")
        data = dump(TEMPLATE, key("k" * 5000, *BY_ID["30"]), key("large", 32, b"\5\0" + repeated(20 << 20) + b"\0"), key("k", *BY_ID["32"]))
        duramen(node, "import", "-", "--skip-unsupported", stdin=data, says="skipped: 2")
        check(node.client().must("KEYS", "*") == [b"k"] and fields(node.client(), "k") == FIELDS)


def test_payloads_with_templates() -> None:
    def restore(kind: int, value: bytes, version: int = 15) -> object:
        return client.cmd("RESTORE", "k", 0, sealed(bytes([kind]) + value, version), "REPLACE")

    with Node(args=SMALL) as node:
        client, bad = node.client(), RespError("ERR Bad data format")
        for name, (kind, value) in WHOLE.items():
            check(restore(kind, value) == "OK" and fields(client, "k") == FIELDS, name)
            check(all(restore(kind, value[:size]) == bad for size in range(len(value))) and restore(kind, value, 14) == bad, name)
        for name, (kind, value) in (DAMAGED | BY_ID | {"a name twice": (31, b"\1\2\1a\1a\1v\1w")}).items():
            check(restore(kind, value) == bad, name)
        check(restore(0, b"\1v") == "OK" and client.must("GET", "k") == b"v")
        check("checksum" in str(client.cmd("RESTORE", "k", 0, sealed(b"\0\1v", 15)[:-8] + b"\1" + bytes(7), "REPLACE")))


def test_lmovem() -> None:
    """Each line has the arguments, the reply, and both lists afterwards."""
    moves = [("a b LEFT LEFT", "1", "234", "156"), ("a b LEFT LEFT COUNT 2 OBO", "21", "34", "2156"),
             ("a b LEFT LEFT COUNT 2 BULK", "12", "34", "1256"), ("a b LEFT RIGHT EXACTLY 2 OBO", "12", "34", "5612"),
             ("a b LEFT RIGHT COUNT 9 BULK", "1234", "", "561234"), ("a b RIGHT LEFT COUNT 2 OBO", "34", "12", "3456"),
             ("a b RIGHT LEFT COUNT 2 BULK", "34", "12", "3456"), ("a b RIGHT RIGHT COUNT 2 OBO", "43", "12", "5643"),
             ("a b RIGHT RIGHT COUNT 2 BULK", "34", "12", "5634"), ("a a LEFT LEFT COUNT 2 OBO", "21", "2134", "56"),
             ("a a LEFT RIGHT COUNT 4 BULK", "1234", "1234", "56"), ("a b LEFT LEFT EXACTLY 5 OBO", "", "1234", "56"),
             ("none b LEFT LEFT", "", "1234", "56")]
    with Node(args=SMALL) as node:
        client = node.client()
        for words, *wanted in moves:
            client.must_all([("DEL", "a", "b"), ("RPUSH", "a", 1, 2, 3, 4), ("RPUSH", "b", 5, 6), ("SET", "text", 1)])
            found = client.pipeline([("LMOVEM", *words.split()), ("LRANGE", "a", 0, -1), ("LRANGE", "b", 0, -1)])
            check([b"".join(each or []).decode() for each in found] == wanted, words, found)
        for words in ("a text LEFT LEFT", "a b LEFT UP", "a b LEFT LEFT COUNT 2", "a b LEFT LEFT COUNT 0 OBO", "a b LEFT LEFT ALL 1 OBO"):
            check(isinstance(client.cmd("LMOVEM", *words.split()), RespError) and client.must("LLEN", "a") == 4, words)
        many = [b"%0100d" % i for i in range(20000)]
        client.must("RPUSH", "long", *many)
        check(client.must("LMOVEM", "long", "other", "RIGHT", "RIGHT", "EXACTLY", 15000, "BULK") == many[5000:])
        check(client.pipeline([("LRANGE", "long", 0, -1), ("LRANGE", "other", 0, -1)]) == [many[:5000], many[5000:]])
        commands = [("RPUSH", "c", 1, 2, 3), ("LMOVEM", "c", "x" * 5000, "RIGHT", "LEFT", "COUNT", 2, "OBO")]
        empty(client)
        duramen(node, "import", written(b"".join(map(encode, commands))), "--skip-unsupported", says="skipped: 1")
        check(client.must("LRANGE", "c", 0, -1) == [b"1"])


def module(name: str, values: bytes) -> bytes:
    return module_id(name, 1) + values + b"\0"


def test_unused_modules_of_redis_stack() -> None:
    unused = [b"\xf7" + module(name, values) for name, values in (("scdtype00", b"\2\1"), ("ft_index0", b"\2\1\2\0"),
                                                                  ("graphdata", b"\2\1\2\0"), ("scdtype00", b"\2\2\2\0"))]
    used = {"ft_index0": b"\xf7" + module("ft_index0", b"\2\1\2\1\5\4idx\0"), "scdtype00": b"\xf7" + module("scdtype00", b"\2\2\2\1"),
            "GearsType": b"\xf7" + module("GearsType", b"\2\1\5\0"), "homegrown": b"\xf7" + module("homegrown", b"\2\1\2\0"),
            "graphdata": key("graph", 7, module("graphdata", b"\2\0"))}
    with Node(args=SMALL) as node:
        duramen(node, "import", written(dump(*unused[:3], key("k", 0, b"\1v"), unused[3], version=11)), says="skipped: 0")
        check(node.client().must("GET", "k") == b"v")
        for name, record in used.items():
            path = written(dump(*unused, record, key("k", 0, b"\1v"), version=11))
            duramen(node, "import", path, "--merge", code=1, says=f"module type '{name}'")
            duramen(node, "import", path, "--merge", "--skip-unsupported", says="skipped: 1")


main()
