#!/usr/bin/env python3
"""DUMP and RESTORE: payloads that Redis and Valkey have written, those of older versions made by hand, ours given to the
installed redis-server, and what is no payload.

tests/golden/payloads has a file for each server, with a line for each of SAMPLES. RECORD=name=PORT asks the server on this
machine, whose key `k` is overwritten, and rewrites the file of that name.
"""

import base64
import glob
import os
import random
import shutil
import struct
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from differential import Redis  # noqa: E402
from lib import Client, Node, RespError, check, main  # noqa: E402
from rdb_bytes import length, listpack, repeated, sealed, string  # noqa: E402

TEST_LABELS = ["quick"]

FOLDER = os.path.join(lib.SOURCE, "tests", "golden", "payloads")
LATER = 4102444800000
BAD = RespError("ERR Bad data format")
WRONG = RespError("ERR DUMP payload version or checksum are wrong")

# both sides of each width that an integer or a length is written in
NUMBERS = [sign * 2**bits + step for bits in (7, 12, 15, 23, 31) for sign in (1, -1) for step in (-1, 0)] + [0, 12, 13, 2**63 - 1, -(2**63)]
SHORT = NUMBERS + ["", "01", "\0\r\n", "a" * 63, "b" * 64]
LONG = SHORT + ["c" * size for size in (125, 126, 4095, 4096, 16377, 16378, 16379, 16384)]
SCORES = ["0.1", "-inf", "inf", "1e300", "-5", "4096", "5e-324"]


def pairs(firsts, seconds):
    return [word for i, first in enumerate(firsts) for word in (first, seconds[i % len(seconds)])]


def scored(members):
    return ["ZADD", "k", *pairs(members, SCORES)[::-1]]


EXPIRIES = [["HPEXPIREAT", "k", LATER + 70000, "FIELDS", 2, 0, "01"], ["HPEXPIREAT", "k", LATER, "FIELDS", 1, 13]]
ENTRIES = [["XADD", "k", "%d-%d" % (i * i * 10**12 + 1, 2**64 - 1 - i if i % 3 else i), *pairs(["f", i % 2][:1 + i % 4], [value])]
           for i, value in enumerate(SHORT + ["c" * size for size in (125, 126, 4095, 4096, 16378)] + list(range(120)))]
GROUPS = [["XGROUP", "CREATE", "k", 7, 0], ["XGROUP", "CREATE", "k", "unread", "$"],
          ["XREADGROUP", "GROUP", 7, "a", "COUNT", 9, "STREAMS", "k", ">"], ["XCLAIM", "k", 7, "", 0, "1-0", "RETRYCOUNT", 70000],
          ["XDEL", "k", "1-0", "9000000000001-3"], ["XGROUP", "CREATECONSUMER", "k", 7, 8]]
OF_REDIS_8 = ("released stream", "idempotent stream")
SAMPLES = {
    **{"string%d" % i: [["SET", "k", value]] for i, value in enumerate(["", -128, 128, -32769, 2**31, "text", "abc" * 9000])},
    "noise": [["SET", "k", random.Random(1).randbytes(1100) * 2 + b"\0" * 300]],
    "list": [["RPUSH", "k", *SHORT, 0]],
    "long list": [["RPUSH", "k", *LONG, *range(200)]],
    **{"integers%d" % bits: [["SADD", "k", 0, -(2**bits), 2**bits - 1]] for bits in (15, 31, 63)},
    "set": [["SADD", "k", *SHORT]],
    "long set": [["SADD", "k", *LONG]],
    "hash": [["HSET", "k", *pairs(SHORT, SHORT[::-1])]],
    "long hash": [["HSET", "k", *pairs(LONG, LONG[::-1])]],
    "zset": [scored(SHORT)],
    "long zset": [scored(LONG)],
    "stream": ENTRIES,
    "empty stream": [["XADD", "k", "MAXLEN", 0, 5, "f", "v"], ["XGROUP", "CREATE", "k", "g", 0]],
    "active stream": ENTRIES[:20] + GROUPS,
    "released stream": ENTRIES[:20] + GROUPS + [["XNACK", "k", 7, "FATAL", "IDS", 3, *[ENTRIES[i][2] for i in (5, 2, 4)]]],
    "idempotent stream": [["XADD", "k", LATER, "f", "v"], ["XCFGSET", "k", "IDMP-MAXSIZE", 2]] +
                         [["XADD", "k", "IDMP", producer, iid, "*", "f", "v"] for producer in (7, "p") for iid in (1, 2, "i" * 300, 2)],
    "expiring": [["HSET", "k", *pairs(SHORT, [1])], *EXPIRIES],
    "long expiring": [["HSET", "k", *pairs(LONG, [1])], *EXPIRIES],
}


def ziplist(*entries, count=None):
    body, last = b"", b""
    for entry in entries:
        last = (bytes([len(last)]) if len(last) < 254 else b"\xfe" + struct.pack("<I", len(last))) + entry
        body += last
    return string(struct.pack("<IIH", len(body) + 11, 10 + len(body) - len(last), count or len(entries)) + body + b"\xff")


ZIPPED = [b"\1a", b"\x41\0" + b"b" * 256, b"\x80\0\0\x40\0" + b"c" * 16384, b"\xf1", b"\xfd", b"\xfe\x80", b"\xc0\0\x80", b"\xf0\0\0\x80",
          b"\xd0\0\0\0\x80", b"\xe0" + b"\0" * 7 + b"\x80"]
UNZIPPED = ["a", "b" * 256, "c" * 16384, 0, 12, -(2**7), -(2**15), -(2**23), -(2**31), -(2**63)]
# what only Redis 2.6 to 6.2 write, or read from still older files
OLD = [
    (b"\1\2\1a\xc0\xff", ["RPUSH", "k", "a", -1]),
    (b"\3\3\1a\0030.5\1b\xfe\1c\xff", ["ZADD", "k", 0.5, "a", "inf", "b", "-inf", "c"]),
    (b"\x09" + string(b"\2\1a\1\2bxx\1c\xfe\0\1\0\0\0" + b"d" * 256 + b"\xff"), ["HSET", "k", "a", "b", "c", "d" * 256]),
    (b"\x0a" + ziplist(*ZIPPED, count=65535), ["RPUSH", "k", *UNZIPPED]),
    (b"\x0c" + ziplist(b"\1a", b"\xf3", b"\xf1", b"\0032.5"), ["ZADD", "k", 2, "a", 2.5, 0]),
    (b"\x0d" + ziplist(*ZIPPED), ["HSET", "k", *UNZIPPED]),
    (b"\x0e\3" + ziplist(*ZIPPED) + ziplist() + ziplist(b"\1z"), ["RPUSH", "k", *UNZIPPED, "z"]),
    (b"\x12\2\1\1a\2" + listpack(b"\x81b"), ["RPUSH", "k", "a", "b"]),
]


def raw_id(ms):
    return struct.pack(">QQ", ms, 0)


def stream(entries=(0, 1), state=b"\2\2\0", pending=(1,), owned=((1,),), groups=1):
    """As Redis 5.0 has it; the ids of entries are counted from 1."""
    node = [b"\2", b"\0", b"\1", b"\x81f", b"\0"] + [word for ms in entries for word in (b"\2", bytes([ms]), b"\0", b"\x81v", b"\4")]
    group = b"\1g\1\0" + length(len(pending)) + b"".join(raw_id(ms) + bytes(8) + b"\1" for ms in pending) + length(len(owned))
    for name, ids in enumerate(owned):
        group += string(b"%d" % (name % 2)) + bytes(8) + length(len(ids)) + b"".join(map(raw_id, ids))
    return b"\x0f\1" + string(raw_id(1)) + listpack(*node) + state + length(groups) + group * groups


def stream_of_redis_8(released=(1,), dedup=b"\1\1\1\1p\1\1i\1\0\1\0"):
    """Entry 1 is pending for no consumer."""
    entries = stream(state=b"\2\2\0\1\0\0\0\2", groups=0)[1:-1]
    group = b"\1g\1\0\1\1" + raw_id(1) + bytes(8) + b"\1\0" + length(len(released)) + b"".join(map(raw_id, released))
    return b"\x1b" + entries + b"\1" + group + dedup


NOT_VALUES = {
    "neither owned nor released": stream_of_redis_8(released=()),
    "released twice": stream_of_redis_8(released=(1, 1)),
    "released, but not pending": stream_of_redis_8(released=(1, 2)),
    "iids that last no time": stream_of_redis_8(dedup=b"\0\1\0\0\0"),
    "no room for iids": stream_of_redis_8(dedup=b"\1\0\0\0\0"),
    "2^63 producers": stream_of_redis_8(dedup=b"\1\1\x81\x80" + bytes(7)),
    "an entry twice": stream(entries=(1, 1)),
    "fewer entries than a node says": stream(entries=(0,), state=b"\1\2\0"),
    "more entries than a node says": stream(entries=(0, 1, 2), state=b"\2\3\0"),
    "a wrong length": stream(state=b"\3\2\0"),
    "an entry behind the last id": stream(state=b"\2\1\0"),
    "a group twice": stream(groups=2),
    "a consumer twice": stream(owned=((1,), (), ())),
    "pending twice": stream(pending=(1, 1)),
    "pending for nobody": stream(owned=((),)),
    "pending for two": stream(owned=((1,), (1,))),
    "pending for a consumer alone": stream(owned=((1, 2),)),
    "nothing": b"",
    "no type": b"\x63\0",
    "no string": b"\0\xc4",
    "a short string": b"\0\3a",
    "a string of 2^64": b"\0\x81" + b"\xff" * 8,
    "more than is compressed": b"\0\xc3\2\x80\0\x10\0\0\0x",
    "less than is compressed": b"\0\xc3\5\4\0x\xe0\xff\0",
    "a repetition of what is before the string": b"\0\xc3\4\4\0x\x20\1",
    "no elements": b"\1\0",
    "2^63 elements": b"\2\x81\x80" + b"\0" * 7 + b"\1a",
    "a member twice": b"\2\2\xc0\1\0011",
    "a field twice": b"\x10" + listpack(b"\1", b"\2", b"\x811", b"\3"),
    "a member twice, with two scores": b"\3\2\1a\0011\1a\0012",
    "an integer twice": b"\x0b" + string(struct.pack("<IIhh", 2, 2, 7, 7)),
    "integers of no width": b"\x0b" + string(struct.pack("<IIh", 0, 1, 7)),
    "NaN": b"\5\1\1a" + struct.pack("<d", float("nan")),
    "NaN as a mark": b"\3\1\1a\xfd",
    "NaN as text": b"\x11" + listpack(b"\1", b"\x83nan"),
    "a field without a value": b"\x10" + listpack(b"\1"),
    "a wrong count": b"\x14" + listpack(b"\1", count=2),
    "an entry longer than its listpack": b"\x14" + listpack(b"\xf0\xff\xff\xff\xff"),
    "a wrong size behind an entry": b"\x14" + listpack(b"\1").replace(b"\1\1\xff", b"\1\2\xff"),
    "a wrong size before an entry": b"\x0a" + ziplist(b"\1a", b"\1b").replace(b"\3\1b", b"\2\1b"),
    "no kind of node": b"\x12\1\3" + listpack(b"\1"),
    "an expiry beyond Redis' times": b"\x18" + b"\xff" * 7 + b"\x7f\1\1\1a\1b",
}

NO_IDEMPOTENT_IDS = [100, 100, 0, 0, 0, 0]  # the fields of XINFO STREAM that Redis 7.0 lacks


def content(client, expiries=False):
    kind = client.must("TYPE", "k")
    if kind == "hash":
        words = client.must("HGETALL", "k")
        times = client.must("HPEXPIRETIME", "k", "FIELDS", len(words) // 2, *words[::2]) if expiries else [-1] * len(words)
        return kind, sorted(zip(words[::2], words[1::2], times))
    if kind == "zset":
        words = client.must("ZRANGE", "k", 0, -1, "WITHSCORES")
        return kind, list(zip(words[::2], map(float, words[1::2])))
    if kind == "stream":
        groups = [group[:10] for group in client.must("XINFO", "GROUPS", "k")]
        pending = [[each[:2] + each[3:] for each in client.must("XPENDING", "k", group[1], "-", "+", 99)] for group in groups]
        state = client.must("XINFO", "STREAM", "k")[6:-6]
        return kind, client.must("XRANGE", "k", "-", "+"), state[:8], state[9::2] or NO_IDEMPOTENT_IDS, groups, pending
    if kind == "set":
        return kind, sorted(client.must("SMEMBERS", "k"))
    return kind, client.must("LRANGE", "k", 0, -1) if kind == "list" else client.must("GET", "k")


def make(client, commands):
    """False: the server does not know them."""
    return not any(isinstance(reply, RespError) for reply in client.pipeline([["DEL", "k"], *commands]))


def restored(client, payload, expiries=False):
    client.must("SET", "k", "before")
    client.must("RESTORE", "k", 0, payload, "REPLACE")
    return content(client, expiries)


def recorded():
    for path in sorted(glob.glob(os.path.join(FOLDER, "*.txt"))):
        with open(path) as file:
            for name, payload in (line.rsplit(" ", 1) for line in file):
                yield os.path.basename(path)[:-4], name, base64.b64decode(payload)


def record():
    name, port = os.environ["RECORD"].split("=")
    with Client(int(port)) as client, open(os.path.join(FOLDER, name + ".txt"), "w") as file:
        for sample, commands in SAMPLES.items():
            if make(client, commands):
                print(sample, base64.b64encode(client.must("DUMP", "k")).decode(), file=file)


def test_what_redis_and_valkey_have_written_is_read():
    with Node(args=["--http", "off"]) as node:
        client, expected, forms = node.client(), {}, set()
        for name, commands in SAMPLES.items():
            check(make(client, commands), name)
            expected[name], ours = content(client, True), client.must("DUMP", "k")
            check(restored(client, ours, True) == expected[name], "our own", name)
            disputed = b"\xf0" + struct.pack("<I", 16378) in ours  # a listpack entry that Redis 7 would misread
            version = 80 if "expiring" in name or disputed else 11 if "active" in name else 10 if "stream" in name else 9
            check(ours[-10] == (14 if name in OF_REDIS_8 else version), "the version", name)
        for server, name, payload in recorded():
            check(restored(client, payload, True) == expected[name], server, name)
            forms.add(payload[0])
        check(forms == {0, 2, 4, 5, 11, 16, 17, 18, 19, 20, 21, 22, 24, 25, 27}, forms)
        make(client, [["HSET", "k", "a", "b", "c", "d"], ["HPEXPIREAT", "k", LATER, "FIELDS", 1, "a"]])
        expected, when = content(client, True), struct.pack("<q", LATER)
        check(client.must("DUMP", "k") == sealed(b"\x16\2\1a\1b" + when + b"\1c\1d" + b"\xff" * 8, 80))
        for early in (b"\x16\2\x81" + when[::-1] + b"\1a\1b\0\1c\1d",
                      b"\x17" + listpack(b"\x81a", b"\x81b", b"\xf4" + when, b"\x81c", b"\x81d", b"\0")):
            check(restored(client, sealed(early, 12), True) == expected, "of the release candidates of Redis 7.4")


def test_old_forms_are_read_and_the_installed_redis_reads_ours():
    with Node(args=["--http", "off"]) as node:
        client, dumps = node.client(), []
        for body, command in OLD:
            make(client, [command])
            dumps.append((sealed(body, 6), content(client)))
            check(restored(client, dumps[-1][0]) == dumps[-1][1], body[:20])
        for name, commands in SAMPLES.items():
            if "expiring" not in name and "active" not in name and name not in OF_REDIS_8 and make(client, commands):
                if name == "stream":  # an entry of a listpack with 16,383 bytes: Redis 7.0 and newer ones do not read each other's
                    client.must("XDEL", "k", *[entry[2] for entry in ENTRIES if len(str(entry[-1])) == 16378])
                dumps.append((client.must("DUMP", "k"), content(client)))
        for size in (16377, 16378, 16379, 2097145, 2097146, 2097147):
            for entry in (["f", "c" * size], ["c" * size, "v"]):
                make(client, [["XADD", "k", 1, *entry], ["XADD", "k", 2, "f", "v"]])
                dumps.append((client.must("DUMP", "k"), None if size in (16378, 2097146) else content(client)))
    if shutil.which("redis-server"):
        with Redis() as redis, Client(redis.port) as client:
            for payload, expected in dumps:
                if expected is None:
                    check(client.cmd("RESTORE", "k", 0, payload, "REPLACE") == WRONG, "Redis 7 must refuse what it would misread")
                else:
                    check(restored(client, payload) == expected, payload[:20])


def test_what_is_no_payload_changes_nothing():
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        client.must("SET", "k", "before")

        def restore(payload):
            return client.cmd("RESTORE", "k", 0, payload, "REPLACE")

        for name, body in NOT_VALUES.items():
            check(restore(sealed(body)) == BAD, name)
        for body, _ in OLD[:3] + OLD[4:5] + OLD[7:]:
            check(all(restore(sealed(body[:size])) == BAD for size in range(min(len(body), 40))), "cut off", body[:20])
        good = sealed(b"\0\1a")
        unknown = [sealed(b"\0\1a", version) for version in (0, 16, 79, 81)]
        for payload in [b"", good[:-1], good[:2] + b"b" + good[3:], good[:-8] + bytes(8), *unknown]:
            check(restore(payload) == WRONG, payload)
        check("the module type 'AAAAAAAAA'" in str(restore(sealed(b"\7\0"))), "a module's")
        client.must("RESTORE", "whole", 0, sealed(stream()))
        check(client.must("XPENDING", "whole", "g") == [1, b"1-0", b"1-0", [[b"0", b"1"]]] and client.must("DEL", "whole"))
        check(all(restore(sealed(stream()[:size])) == BAD for size in range(len(stream()))), "a stream that is cut off")
        client.must("RESTORE", "whole", 0, sealed(stream_of_redis_8()))
        check(client.must("XPENDING", "whole", "g") == [1, b"1-0", b"1-0", []] and client.must("DEL", "whole"))
        check(all(restore(sealed(stream_of_redis_8()[:-cut])) == BAD for cut in range(1, 40)), "the same of Redis 8")
        check("maximum allowed size" in str(restore(sealed(b"\0" + repeated(2**29 + 1)))))
        check("maximum allowed size" in str(restore(sealed(b"\1\2\1a" + repeated(2**29 + 1)))))
        check(client.must("GET", "k") == b"before" and client.must("DBSIZE") == 1)


def test_options_and_times():
    with Node(args=["--http", "off"]) as node:
        client, text, many = node.client(), sealed(b"\0\1a"), sealed(b"\1\x42\0" + b"\1a" * 512)
        for payload in (text, many):
            check(client.must("RESTORE", "k", 100000, payload, "IDLETIME", 5) == "OK" and 0 < client.must("PTTL", "k") <= 100000)
            check(client.cmd("RESTORE", "k", -1, "x") == RespError("BUSYKEY Target key name already exists."))
            for when, expected in ((LATER, LATER), (0, -1), (int(time.time()), -2)):
                client.must("RESTORE", "k", when, payload, "absttl", "FREQ", 255, "REPLACE")
                check(client.must("PEXPIRETIME", "k") == expected, when)
            check(client.must("DUMP", "k") is None and client.must("DBSIZE") == 0)
        for words, error in (([-1, text], "Invalid TTL value, must be >= 0"), (["x", text], "value is not an integer or out of range"),
                             ([0, text, "FREQ", 256], "Invalid FREQ value, must be >= 0 and <= 255"), ([0, text, "FREQ"], "syntax error"),
                             ([0, text, "IDLETIME", -1], "Invalid IDLETIME value, must be >= 0"),
                             ([0, text, "IDLETIME", 1, "FREQ", 1], "syntax error"), ([0, text, "FREQ", 1, "IDLETIME", 1], "syntax error")):
            check(client.cmd("RESTORE", "k", *words) == RespError("ERR " + error), words)
        client.must("RESTORE", "k", 2**63 - 1, text)
        check(client.must("PEXPIRETIME", "k") == 2**63 - 1)
        gone = b"\1a\1b" + bytes(8)
        check(restored(client, sealed(b"\x16\2" + gone + b"\1c\1d" + b"\xff" * 8, 80)) == ("hash", [(b"c", b"d", -1)]))
        check(client.must("DUMP", "k") == sealed(b"\4\1\1c\1d"), "a field that has expired asks for no newer version")
        check(restored(client, sealed(b"\x16\1" + gone, 80)) == ("none", None))


if __name__ == "__main__":
    record() if os.environ.get("RECORD") else main()
