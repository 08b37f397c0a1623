#!/usr/bin/env python3
"""Every kind of stored record goes through backup, both restores, regrouping, flush and export.

Each kind has a sample with a mark in it. Commands write most samples. Those that a node keeps only for a moment are
planted in a backup file. The expectations are stated here, apart from the table in base/registry.h."""

import ctypes
import os
import re
import struct
import sys
from typing import NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from backup_tools import crc32c  # noqa: E402
from lib import SOURCE, Node, check, eventually, labels, main, temp_folder  # noqa: E402
from regroup_backup import FAR, back_up, info, restored_folder, set_layout, succeed  # noqa: E402

# Where a kind's sample is found afterwards. "moved" is in the staged set, and "flushed" is gone after FLUSHALL.
KINDS = {
    "NODE_KEY_BUCKETS": "offline online moved flushed exported",
    "NODE_PART_BUCKETS": "offline online moved flushed exported",
    "NODE_CHORE_BUCKETS": "offline online moved flushed",
    "ONCE_BUCKET": "offline online shared",
    "OWN_LANE_BUCKET": "offline unwrapped exported",
    "JOB_TEXT_BUCKET": "offline online",
    "JOB_ENDED_BUCKET": "offline online",
    "JOB_WAITING_BUCKET": "offline online",
    "SCRIPT_BUCKET": "offline",
    "LIBRARY_BUCKET": "offline online exported",
    "RECEIPT_BUCKET": "",
    "FLUSH_ALL_BUCKET": "",
    "FEED_COPY_BUCKET": "",
    "NUMBERS_BUCKET": "offline",
    "USE_BUCKET": "offline",
    "REGROUP_BUCKET": "offline",
    "MIGRATION_BUCKET": "offline",
    "NODE_CHARGE_BUCKETS": "offline",
    "NODE_VERTEX_BUCKETS": "offline",
    "NODE_HOME_BUCKETS": "offline",
    "NODE_SIZE_BUCKETS": "offline recounted flushed",
}
META_RESTORED = {"bucket", "dropped", "quota", "user", "users", "closings", "marked", "versions", "level", "moves"}
META_LEFT = {"switched", "node", "program", "cluster", "placement", "backup", "restorable", "commanded", "master"}
STAGED, RANGES = 16384, 2

with open(os.path.join(SOURCE, "base", "registry.h")) as header:
    REGISTRY = header.read()
NUMBERS = {name: int(number) for name, number in re.findall(r"(?:SHARED|OWNED)\((\w+), (\d+),", REGISTRY)}


class Entry(NamedTuple):
    range: int
    bucket: int
    key: bytes
    value: bytes
    flags: int = 0
    version: int = 1
    expires_ms: int = 0


def read_backup(file: str) -> tuple[bytes, list[Entry]]:
    """Returns the header with the block of ranges, and the entries (docs/formats/backup.md)."""
    with open(file, "rb") as opened:
        data = opened.read()
    at = front = 256 + 32 + struct.unpack_from("<I", data, 256 + 16)[0]
    raw, entries = b"", []
    while data[at + 4] == 1:
        size, stored = struct.unpack_from("<II", data, at + 12)
        content, room = data[at + 32:at + 32 + stored], ctypes.create_string_buffer(size)
        ctypes.CDLL("libzstd.so.1").ZSTD_decompress(room, ctypes.c_size_t(size), content, ctypes.c_size_t(stored))
        raw += room.raw if data[at + 5] else content
        at += 32 + stored
    while raw:
        range_id, key_size, value_size, packed = struct.unpack_from("<HHIQ", raw)
        key_at = 24 if packed & 256 else 16
        value_at = key_at + key_size
        entries.append(Entry(range_id, int.from_bytes(raw[key_at:key_at + 2], "big"), raw[key_at + 2:value_at],
                             raw[value_at:value_at + value_size], packed & 255, packed >> 16,
                             int.from_bytes(raw[16:key_at], "little")))
        raw = raw[value_at + value_size:]
    return data[:front], entries


def write_backup(file: str, data: bytes, entries: list[Entry]) -> None:
    raw = b""
    for entry in sorted(entries):
        expiry = struct.pack("<q", entry.expires_ms) if entry.expires_ms else b""
        raw += struct.pack("<HHIQ", entry.range, 2 + len(entry.key), len(entry.value),
                           entry.version << 16 | bool(expiry) << 8 | entry.flags)
        raw += expiry + entry.bucket.to_bytes(2, "big") + entry.key + entry.value
    footer = struct.pack("<QQQ", len(entries), 2, len(data) + 32 + len(raw))
    crc = struct.unpack_from("<I", data, 256 + 28)[0]
    for sequence, kind, count, content in ((1, 1, len(entries), raw), (2, 3, 0, footer)):
        head = struct.pack("<4sB3xIIII4x", b"DBLK", kind, sequence, len(content), len(content), count)
        crc = crc32c(crc, head + content)
        data += head + struct.pack("<I", crc) + content
    with open(file, "wb") as out:
        out.write(data)


def mark(kind: str) -> bytes:
    """A chore's value is the key of its hash."""
    return b"NODE_KEY_BUCKETS" if kind == "NODE_CHORE_BUCKETS" else kind.encode()


def samples(entries: list[Entry], staged: int = 0) -> dict[str, list[Entry]]:
    found = {kind: [entry for entry in entries if entry.range != 0 and entry.bucket == staged + number and
                    mark(kind) in entry.key + entry.value] for kind, number in NUMBERS.items()}
    return {kind: each for kind, each in found.items() if each}


def stored(node: Node) -> list[Entry]:
    return read_backup(back_up(node))[1]


def having(word: str) -> set[str]:
    return {kind for kind, words in KINDS.items() if word in words.split()}


def expect(path: str, found: set[str], wanted: set[str]) -> None:
    check(found == wanted, path, "has too many:", found - wanted, "lacks:", wanted - found)


def meta_words(entries: set[Entry]) -> set[str]:
    return {entry.key.split(b"/")[0].decode() for entry in entries if entry.range == 0}


def write_samples(node: Node) -> None:
    """The keys are in bucket 0, in range 2. Gathering takes them to range 1."""
    client, key = node.client(), "{a}NODE_KEY_BUCKETS"
    client.must("BUCKET", "SET", 0, "MAXBYTES", "1mb")
    client.must("HSET", key, "large", mark("NODE_PART_BUCKETS") + os.urandom(9000), "brief", 1)
    client.must("HPEXPIREAT", key, FAR, "FIELDS", 1, "brief")
    client.must("DURAMEN.ONCE", "ONCE_BUCKET", 1, "INCR", "{a}counter")
    client.must("JOB", "DEFINE", "JOB_TEXT_BUCKET", "return ARG[1]")
    job = client.must("JOB", "SUBMIT", "JOB_TEXT_BUCKET", "KEYS", 1, "a", "ARGS", "JOB_ENDED_BUCKET")
    client.must("JOB", "WAIT", job, 60000)
    client.must("SCRIPT", "LOAD", "return 'SCRIPT_BUCKET'")
    client.must("FUNCTION", "LOAD", "#!lua name=LIBRARY_BUCKET\nredis.register_function('f', function() end)")
    client.must("ACL", "SETUSER", "anna")
    client.must("BUCKET", "CREATE", "gone", "MODE", "leader")
    client.must("BUCKET", "DROP", "gone")
    set_layout(client, "TOGETHER", 1)
    succeed("move", "limit", "1GiB", "--node", node.http_address)
    succeed("member", "replicas", 3, "--node", node.http_address)
    check(node.http("POST", "/restore/aa?step=versions&bucket=2&floor=1000")[0] == 200)
    for query in ("", "?log_age_ms=0"):
        check(node.http("POST", "/backup/verified" + query)[0] == 200)


def planted() -> list[Entry]:
    def text(data: bytes) -> bytes:
        return struct.pack("<I", len(data)) + data

    in_transit = struct.pack("<BH", 2, 3) + 2 * text(b"moving") + bytes(8) + text(b"OWN_LANE_BUCKET")
    plain = ["RECEIPT_BUCKET", "FLUSH_ALL_BUCKET", "FEED_COPY_BUCKET", "NUMBERS_BUCKET", "USE_BUCKET", "REGROUP_BUCKET",
             "MIGRATION_BUCKET", "NODE_CHARGE_BUCKETS", "NODE_VERTEX_BUCKETS", "NODE_HOME_BUCKETS", "NODE_SIZE_BUCKETS"]
    return [Entry(2, NUMBERS[kind], mark(kind), struct.pack("<Q", 7)) for kind in plain] + [
        Entry(0, 1, b"placement", b"only a cluster has one"),
        Entry(0, 1, b"master", struct.pack("<HQ", 2, 5)),
        Entry(2, NUMBERS["OWN_LANE_BUCKET"], b"o" + struct.pack(">HQ", RANGES + 1, 1), in_transit),
        Entry(2, NUMBERS["JOB_WAITING_BUCKET"], b"{a}JOB_WAITING_BUCKET", struct.pack("<BH8x", 1, 3), expires_ms=FAR)]


def check_online_restore(file: str) -> None:
    with Node(args=["--ranges", 2 * RANGES]) as node:
        succeed("restore", "--in", file, "--node", node.http_address)
        expect("an online restore", set(samples(stored(node))), having("online"))
        client = node.client()
        check(b"anna" in client.must("ACL", "USERS") and "together" in info(client, 1))
        check(info(client)["max_bytes"] == 1 << 20, info(client))
        client.must("SELECT", 3)
        expect("its keys", {client.must("GET", "moving").decode()}, having("unwrapped"))


def check_export(node: Node) -> None:
    file = os.path.join(temp_folder(), "dump.rdb")
    succeed("export", "--for", "redis-8", "--out", file, "--node", node.http_address)
    with open(file, "rb") as opened:
        content = opened.read()
    expect("an export", {kind for kind in KINDS if kind.encode() in content}, having("exported"))


def check_regrouping(node: Node, before: dict[str, list[Entry]]) -> None:
    client = node.client()
    client.must("MIGRATION", "GATHER", 0)
    stay = having("offline") - having("moved") - having("recounted")
    eventually(lambda: not set(samples(stored(node))) & having("moved"), what="the removal of the old set")
    entries = stored(node)
    after = samples(entries)
    expect("the staged set", set(samples(entries, STAGED)), having("moved"))
    expect("the plain set", set(after), stay)
    expect("other ranges", {kind for kind in after if after[kind] != before[kind]}, having("shared"))
    eventually(lambda: info(client)["bytes"] > 9000, what="the new count of the usage")


@labels("spread")
def test_every_kind_takes_every_path() -> None:
    expect("base/registry.h", set(NUMBERS), set(KINDS))
    expect("base/registry.h", set(re.findall(r"\(META_\w+, (\w+),", REGISTRY)), META_RESTORED | META_LEFT)
    with Node(args=["--ranges", RANGES]) as node:
        write_samples(node)
        file = back_up(node)
    front, entries = read_backup(file)
    entries += planted()
    expect("the backup", set(samples(entries)), set(KINDS))
    expect("the backup", meta_words(set(entries)), META_RESTORED | META_LEFT)
    write_backup(file, front, entries)
    check_online_restore(file)
    with Node(data=restored_folder(file)) as node:
        restored = stored(node)
        expect("an offline restore and a backup", set(samples(restored)), having("offline"))
        # the node has raised the level above that of backups, which gave its record a new version
        old, new = ({one._replace(version=0) if one.key == b"level" else one for one in some} for some in (entries, restored))
        expect("their range 0", meta_words(old & new), META_RESTORED)
        check(samples(restored)["REGROUP_BUCKET"][0].value == bytes(8), "the attempt is reset")
        check_export(node)
        check_regrouping(node, samples(restored))
    with Node(data=restored_folder(file)) as node:
        node.client().must("FLUSHALL")
        expect("a flush", set(samples(stored(node))), having("offline") - having("flushed"))
        eventually(lambda: info(node.client())["bytes"] < 1000, what="the new count of the usage")


if __name__ == "__main__":
    main()
