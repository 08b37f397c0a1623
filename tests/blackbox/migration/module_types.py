#!/usr/bin/env python3
"""JSON documents and Bloom filters in payloads, files and replication streams of Redis. No packaged server has these
modules, so the bytes are made here."""

import contextlib
import json
import os
import random
import socket
import struct
import sys
import threading
import time
from collections.abc import Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, ConnectionLost, Node, RespError, check, encode, eventually, labels, main, temp_folder  # noqa: E402
from rdb_bytes import dump, key, length, module_id, sealed, string  # noqa: E402
from redis_peers import SMALL, Background, Peer, duramen, read, written  # noqa: E402

MODULE = 7
BAD = RespError("ERR Bad data format")
CBOR = {
    "a2617a016161f6": '{"z":1,"a":null}', "83f4f5a0": "[false,true,{}]", "6600225c0ac3a9": r'"\u0000\"\\\né"',
    "841bffffffffffffffff3b7fffffffffffffff182038ff": "[18446744073709551615,-9223372036854775808,32,-256]",
    "84f94200f90001fa3e99999afb3fb999999999999a": "[3.0,5.960464477539063e-8,0.30000001192092896,0.1]",
    "d8404201ff": "[1,255]", "d8484201ff": "[1,-1]", "d84542feff": "[65534]", "d84d42feff": "[-2]", "d84644feffffff": "[4294967294]",
    "d84e44feffffff": "[-2]", "d84748" + "ff" * 8: "[18446744073709551615]", "d84f48" + "ff" * 8: "[-1]", "d85540": "[]",
    "d85446cd3400c20100": "[0.3,-3.0,6e-8]", "da00010000429a3e": "[0.3]", "d855489a99993effff7f7f": "[0.3,3.4028235e38]",
    "d85548ca1b0ed9acc527b7": "[-2500000000000000.0,-0.00001]",
    "d856489a9999999999b93f": "[0.1]", "81" * 127 + "80": "[" * 128 + "]" * 128,
}
BAD_CBOR = ["", "0101", "4100", "a10101", "61ff", "f7", "1c", "9f01ff", "f97c00", "d85442007e", "3bffffffffffffffff", "d845410a",
            "d84180", "d8414100", "9bffffffffffffffff", "81" * 128 + "80", "81" * 128 + "d84040", "81" * 10000]


def document(data: bytes, version: int = 3) -> bytes:
    return module_id("ReJSON-RL", version) + b"\5" + string(data) + b"\0"


def unsigned(*numbers: int) -> bytes:
    return b"".join(b"\2" + length(number) for number in numbers)


def bloom(*layers: tuple[int, bytes], items: int = 0, hashes: int = 7) -> bytes:
    """Each layer is its size and its RDB string, and has one item."""
    value = module_id("MBbloom--", 4) + unsigned(items or len(layers), len(layers), 5, 2)
    for size, data in layers:
        value += unsigned(100) + struct.pack("<Bd", 4, 0.01) + unsigned(hashes) + struct.pack("<Bd", 4, 9.585)
        value += unsigned(8 * size, 0) + b"\5" + data + unsigned(1)
    return value + b"\0"


def raw(data: bytes) -> tuple[int, bytes]:
    return len(data), string(data)


def compressed(start: bytes, runs: int) -> tuple[int, bytes]:
    """`start`, and then runs of 264 bytes that repeat it. It has up to 8,192 bytes, and is a multiple of 32."""
    back = len(start) - 1
    data = b"".join(b"\x1f" + start[at:at + 32] for at in range(0, len(start), 32)) + bytes([0xe0 | back >> 8, 255, back & 255]) * runs
    return len(start) + 264 * runs, b"\xc3" + length(len(data)) + length(len(start) + 264 * runs) + data


def chunks(client: Client, name: str) -> Iterator[bytes]:
    cursor = 1
    while (reply := client.must("BF.SCANDUMP", name, cursor))[0] != 0:
        cursor = reply[0]
        yield reply[1]


def restore(client: Client, value: bytes) -> object:
    return client.cmd("RESTORE", "k", 0, sealed(bytes([MODULE]) + value), "REPLACE")


def test_payloads() -> None:
    with Node(args=SMALL) as node:
        client, two_layers = node.client(), bloom(raw(b"12345678"), raw(bytes(16)))
        for digits, text in CBOR.items():
            check(restore(client, document(bytes.fromhex(digits), 4)) == "OK", digits)
            check(client.must("DUMP", "k") == sealed(b"\7" + document(text.encode())), digits, client.must("JSON.GET", "k"))
        check(restore(client, two_layers) == "OK" and client.must("DUMP", "k") == sealed(b"\7" + two_layers))
        check(restore(client, document(b' { "a" : 1.50 } ')) == "OK")
        damaged = [document(bytes.fromhex(digits), 4) for digits in BAD_CBOR]
        damaged += [document(text) for text in (b"", b"{", b'"\xff"', b"1e999", b"[" * 129 + b"]" * 129)]
        damaged += [bloom(), bloom(raw(b"")), bloom(raw(bytes(8)), items=2), bloom(raw(bytes(8)), hashes=0), bloom((9, string(bytes(8)))),
                    bloom(raw(b"x" * 20000), raw(b""))]
        damaged += [whole[:size] for whole in (two_layers, document(b"[1]")) for size in range(len(whole))]
        for value in damaged:
            check(restore(client, value) == BAD, value[:80])
        half = sealed(b"\7" + bloom(raw(b"x" * 20000), raw(b"")))
        client.must("EVAL", "redis.pcall('RESTORE', KEYS[1], 0, ARGV[1]) redis.call('SET', KEYS[1], 1)", 1, "half", half)
        replies = client.pipeline([("MULTI",), ("RESTORE", "half", 0, half, "REPLACE"), ("INCR", "half"), ("EXEC",)])[-1]
        check(replies == [BAD, 2], replies)
        for name, version, text in (("MBbloomCF", 4, "'MBbloomCF'"), ("rejson-rl", 3, "'rejson-rl'"), ("ReJSON-RL", 5, "in version 5")):
            check(text in str(restore(client, module_id(name, version) + b"\0")), name)
        check(client.must("JSON.GET", "k") == b'{"a":1.5}' and b"\nduramen_collection_parts 0\n" in node.http("GET", "/metrics")[2])


def test_files() -> None:
    noise, exported = random.Random(1).randbytes(300000), os.path.join(temp_folder(), "dump.rdb")
    arrays = {"raw": noise + bytes(100000) + b"12345678", "far": (noise[:8192] * 40)[:8192 + 264 * 1000], "number": b"12345678",
              "zeros": bytes(32 + 264 * 1000), "layers": noise}
    filters = {"raw": [raw(arrays["raw"])], "far": [compressed(noise[:8192], 1000)], "zeros": [compressed(bytes(32), 1000)],
               "number": [(8, b"\xc2" + struct.pack("<i", 12345678))],
               "layers": [raw(noise[at:at + 3000]) for at in range(0, 300000, 3000)]}
    text = json.dumps(list(range(50000)), separators=(",", ":")).encode()
    data = dump(b"\xf7" + module_id("ReJSON-RL", 3) + unsigned(2, 1) + b"\0", key("text", MODULE, document(text)),
                key("cbor", MODULE, document(bytes.fromhex("d8404201ff"), 4)),
                *(key(name, MODULE, bloom(*layers)) for name, layers in filters.items()))
    with Node(args=SMALL) as node:
        client = node.client()
        for path in (written(data), exported):
            client.must("FLUSHALL")
            duramen(node, "import", path)
            check(client.must_all([("JSON.GET", "text"), ("JSON.GET", "cbor"), ("BF.CARD", "layers")]) == [text, b"[1,255]", 100])
            for name, array in arrays.items():
                check(b"".join(chunks(client, name)) == array, name)
            duramen(node, "export", "--out", exported, says="needs a module for keys of type ReJSON-RL")
        duramen(node, "export", "--out", exported, "--for", "valkey", code=1, says="Valkey cannot load keys of type MBbloom--")
        duramen(node, "export", "--out", exported, "--for", "valkey", "--skip-unsupported", says="left out")
        check(document(text) in read(exported) and module_id("MBbloom--", 4) not in read(exported))
        client.must("FLUSHALL")
        size, far = compressed(noise[:8192], 100)
        for array in (far.replace(length(size), length(size + 1)), far.replace(length(size), length(size - 1)), b"\xc3\2\x08\xc0\0"):
            duramen(node, "import", written(dump(key("k", MODULE, bloom((size, array))))), code=3, says="malformed")
        duramen(node, "import", written(dump(key("k", MODULE, document(b"1", 2)))), code=1, says="'ReJSON-RL' in version 2")
        for value in (document(b"{"), bloom(raw(noise), items=2)):
            duramen(node, "import", written(dump(key("k", MODULE, value))), code=1, says="Bad data format")
        check(client.must("DBSIZE") == 0)


class WithModules:
    """A proxy that makes a Redis look as if it had the modules. A node answers the reads of their keys. Redis has a string
    for each key, whose SET becomes a module's command of the same length in the replication stream."""

    def __init__(self, peer: Peer, twin: Node) -> None:
        self.peer, self.twin = peer, twin
        self.commands: dict[bytes, bytes] = {}
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"redis://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def write(self, *words: object) -> None:
        command = encode([*words[:-1], str(words[-1]).ljust(20)])
        sets = (["SET", words[1], "%0*d" % (size, len(self.commands))] for size in range(len(command)))
        stand_in = next(each for each in sets if len(encode(each)) == len(command))
        self.commands[encode(stand_in)] = command
        self.twin.client().cmd(*words[:-1], str(words[-1]).ljust(20))
        self.peer.client.must(*stand_in)

    def accept(self) -> None:
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, connection: socket.socket) -> None:
        asker, redis, twin = Client(self.peer.port), Client(self.peer.port), self.twin.client()
        asker.close()
        asker.socket = connection
        with contextlib.suppress(OSError, ConnectionLost), asker, redis, twin:
            while (words := asker.read())[0].upper() != b"PSYNC":
                is_ours = words[0].startswith((b"JSON.", b"BF.")) or (words[0] == b"TYPE" and twin.must("EXISTS", words[1]))
                if words[0] == b"JSON.OBJLEN":
                    time.sleep(0.06)  # the follower then polls its target within the comparison
                connection.sendall(self.reply_of(twin if is_ours else redis, words))
            redis.send(*words)
            threading.Thread(target=self.pass_on, args=(connection, redis.socket), daemon=True).start()
            self.pass_on(redis.socket, connection)

    @staticmethod
    def reply_of(server: Client, words: list[bytes]) -> bytes:
        server.send(*words)
        server.buffer.clear()
        server.at, fill, seen = 0, server._fill, bytearray()

        def fill_and_keep() -> None:
            seen.extend(server.buffer[:server.at])
            fill()

        server._fill = fill_and_keep
        server.read()
        del server._fill
        return bytes(seen + server.buffer)

    def pass_on(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                while any(len(tail := data[data.rfind(b"*"):]) < len(each) and each.startswith(tail) for each in list(self.commands)):
                    data += source.recv(1 << 20)
                for stand_in, command in list(self.commands.items()):
                    data = data.replace(stand_in, command)
                target.sendall(data)


@labels("long")
def test_follow_and_its_comparison() -> None:
    with Peer() as peer, Node(args=SMALL) as twin, Node(args=SMALL) as node:
        source, theirs = WithModules(peer, twin), twin.client()
        with Background(node, "follow", source.url) as follower:
            follower.catch_up(peer)
            source.write("JSON.SET", "small", "$", '{"a":[0.123456789012,2],"b":{"c":1,"d":"x"}}')
            for name, value in (("paged", {"n": [0] * 100}), ("array", [0] * 2500), ("object", {"n": [0] * 2500})):
                source.write("JSON.SET", name, "$", json.dumps(value))
                source.write("JSON.SET", name, "$[*]" if name == "array" else "$.n[*]", json.dumps(os.urandom(900).hex()))
            source.write("BF.INSERT", "full", "CAPACITY", 1, "NONSCALING", "ITEMS", "a", "b")
            source.write("BF.ADD", "full", "refused")
            source.write("BF.ADD", "filter", "a")
            follower.catch_up(peer)
            theirs.must("JSON.SET", "small", "$", '{"b":{"d":"x","c":1},"a":[0.12345679,2]}')
            changes = [("JSON.SET", "small", "$.a", "[2,0.12345679]"), ("JSON.SET", "paged", "$.n[0]", 2), ("BF.ADD", "filter", "b"),
                       ("JSON.SET", "array", "$[-1]", 2), ("JSON.ARRPOP", "object", "$.n")]
            for change in changes:
                theirs.must_all([("COPY", change[1], "saved"), change])
                duramen(node, "follow", "--promote", "--pause", code=1, says=f"key '{change[1]}' of database 0 differs")
                theirs.must("RENAME", "saved", change[1])
            duramen(node, "follow", "--promote", "--pause")
        client = node.client()
        eventually(lambda: client.cmd("JSON.GET", "array") == theirs.must("JSON.GET", "array"))
        check(client.must("BF.CARD", "full") == 1)


@labels("long")
def test_a_document_of_100_mb_and_a_filter_of_1_gb() -> None:
    text = b"[" + b",".join(b'{"id":%d,"name":"%090d"}' % (i, i) for i in range(900000)) + b"]"
    noise, exported = random.Random(1).randbytes(8192), os.path.join(temp_folder(), "dump.rdb")
    size, array = compressed(noise, 4 << 20)
    with Node(args=["--client-memory", "1GiB"]) as node:
        client = node.client()
        for path in (written(dump(key("text", MODULE, document(text)), key("bits", MODULE, bloom((size, array))))), exported):
            client.must("FLUSHALL")
            duramen(node, "import", path)
            check(client.must("JSON.GET", "text") == text)
            at = 0
            for chunk in chunks(client, "bits"):
                check(chunk == (noise * (len(chunk) // 8192 + 2))[at % 8192:][:len(chunk)], at)
                at += len(chunk)
            check(at == size)
            if path != exported:
                duramen(node, "export", "--out", exported)


if __name__ == "__main__":
    main()
