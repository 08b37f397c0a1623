#!/usr/bin/env python3
"""An import gives the keys of its source, or says which are missing. SEED sets the random tests."""

import gzip
import json
import os
import random
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Clock, Cluster, private  # noqa: E402
from lib import Node, check, encode, eventually, labels, main, skip, take_seed, temp_folder  # noqa: E402
from rdb_bytes import listpack, string  # noqa: E402
from redis_peers import (GOLDEN, PEERS, SMALL, Background, Peer, check_same, duramen, empty, golden, library, pairs, read,  # noqa: E402
                         refused, snapshot, written)

APPEND_ONLY = ["--appendonly", "yes", "--appendfsync", "no", "--auto-aof-rewrite-percentage", 0]


def file_of(*commands: Sequence[object]) -> str:
    return written(b"".join(map(encode, commands)))


def test_compressed_files() -> None:
    def zstd(data: bytes) -> bytes:
        return subprocess.run(["zstd", "-c"], input=data, capture_output=True, check=True).stdout

    whole, commands = read(GOLDEN[0] + "/all.rdb"), b"".join(encode(["SET", i, os.urandom(9)]) for i in range(9000))
    with Node(args=SMALL) as node:
        client = node.client()
        for pack in (lambda data: gzip.compress(data), zstd):
            for damaged in (pack(commands)[:-900], pack(whole)[:-1] + b"\xaa", pack(whole) + b"more"):
                duramen(node, "import", written(damaged), code=3, says="is damaged")
            duramen(node, "import", written(pack(whole[:999]) + pack(whole[999:])))
            check_same(snapshot(client), golden(GOLDEN[0], "all"))
            empty(client)
            duramen(node, "import", "-", stdin=pack(commands), says="imported 9000 keys")
            empty(client)


def test_padding_and_other_compression() -> None:
    packed = gzip.compress(read(GOLDEN[0] + "/all.rdb"))
    with Node(args=SMALL) as node:
        for padding in (1, 600000):
            duramen(node, "import", written(packed + bytes(padding)), "--dry-run")
            duramen(node, "import", written(packed + bytes(padding) + packed), "--dry-run", code=3, says="other bytes follow")
        duramen(node, "import", written(b"VCS\1\1\0\1\x04\x22\x4d\x18"), code=1, says="tail -c +8 FILE | lz4 -d")


def expiring_dumps(expiry_ms: int) -> dict[str, list[bytes]]:
    """For each way to expire, the type and value of a key. `other` is a field that stays."""
    stamp, field, other = expiry_ms.to_bytes(8, "little"), b"\1f\1v", b"\1g\1v"
    return {"key": [b"\xfc" + stamp + b"\0", b"\1v"],
            "table": [b"\x18", stamp + b"\1\1" + field],
            "listpack": [b"\x19", stamp + listpack(b"\x81f", b"\x81v", b"\xf4" + stamp)],
            "valkey": [b"\x16", b"\1" + field + stamp],
            "table with other": [b"\x18", stamp + b"\2\1" + field + b"\0" + other],
            "listpack with other": [b"\x19", stamp + listpack(b"\x81f", b"\x81v", b"\xf4" + stamp, b"\x81g", b"\x81v", b"\0")],
            "valkey with other": [b"\x16", b"\2" + field + stamp + other + b"\xff" * 8]}


def import_around(node: Node, name: str, expiry_ms: int, meanwhile: Callable[[], object], *, code: int, says: str) -> None:
    """Calls meanwhile() when the first keys are loaded. Keys of another database follow, which push those out of the import's buffers."""
    kind, value = expiring_dumps(expiry_ms)[name]
    keys = b"".join(kind + string(b"k%d" % i) + value for i in range(1100))
    filler = b"\xfe\1\0\1k\1v" + b"".join(b"\0" + string(b"%d" % i) + string(bytes(9000)) for i in range(90))
    with Background(node, "import", "-") as loading:
        assert loading.process.stdin is not None
        loading.process.stdin.write((b"VALKEY080" if "valkey" in name else b"REDIS0012") + keys + filler)
        loading.until(lambda: node.client().pipeline([("SELECT", 1), ("DBSIZE",)])[1] > 0, "the first keys are loaded")
        meanwhile()
        loading.process.stdin.write(b"\xff" + bytes(8))
        loading.process.stdin.close()
        loading.ends(code, says)
    empty(node.client())


def test_flushed_keys_do_not_count_as_expired() -> None:
    with Node(args=SMALL) as node:
        client = node.client()
        for name in expiring_dumps(0):
            expiry_ms = int(time.time() * 1000) + (0 if "other" in name else 50000)
            import_around(node, name, expiry_ms, lambda: client.must("FLUSHDB"), code=1, says="has 1100 for it")
        import_around(node, "listpack", expiry_ms + 50000, lambda: client.must("DEL", "k1"), code=1, says="has 1099 keys")


@labels("long")
def test_keys_that_expire_during_an_import_count_as_expired() -> None:
    def expire() -> None:
        eventually(lambda: node.client().must("DBSIZE") == 0, what="the keys expire")

    def expire_and_flush() -> None:
        expire()
        node.client().must("FLUSHDB")

    with Node(args=SMALL) as node:
        for name in ("key", "table", "listpack", "valkey"):
            import_around(node, name, int(time.time() * 1000) + 2000, expire, code=0, says="expired: 1100")
        import_around(node, "table", int(time.time() * 1000) + 2000, expire_and_flush, code=0, says="expired: 0")


@labels("long")
def test_a_node_whose_clock_is_ahead_expires_keys_earlier() -> None:
    clock = Clock()
    if not clock.installed:
        skip("libfaketime is not installed")
    clock.set("+30")
    with Node(args=SMALL, env=clock.env) as node:
        import_around(node, "key", int(time.time() * 1000) + 25000, lambda: eventually(lambda: node.client().must("DBSIZE") == 0),
                      code=0, says="expired: 1100")


@labels("long")
def test_a_flush_right_after_the_buckets_open_is_no_expiry() -> None:
    private()
    path = file_of(*(("MSET", *(i * 1000 + k // 2 for k in range(2000))) for i in range(300)))
    with Cluster(3, args=SMALL) as cluster, Background(cluster[0], "import", path) as loading:
        client = cluster.client(2)
        loading.until(lambda: refused(client.cmd("EXISTS", 0), "LOADING"), "the bucket is locked")
        while client.cmd("FLUSHDB") != "OK":
            time.sleep(0.002)
        loading.ends(0, "expired: 0")


def test_quotas_and_expiry_are_counted() -> None:
    with Peer(*APPEND_ONLY) as peer, Node(args=SMALL) as node:
        client = node.client()
        peer.client.must_all([("SET", i, "x" * 100, "EX", 50) for i in range(5000)])
        client.must("BUCKET", "SET", 0, "MAXKEYS", 4000, "EVICTION", "allkeys-lru")
        for path in (peer.save(), peer.folder + "/appendonlydir"):
            duramen(node, "import", path, code=1, says="--allow-eviction")
            check(client.must("DBSIZE") == 0)
            counted = json.loads(duramen(node, "import", path, "--allow-eviction", "--json", says="evicted").out)
            check(counted["keys"] == client.must("DBSIZE") <= 4000, counted)
            empty(client)
        said = duramen(node, "import", file_of(("SET", "old", 1, "PXAT", 5), ("SET", "new", 1), ("FUNCTION", "LOAD", library("a", "f"))))
        check("imported 1 keys" in said.out and "libraries: 1, expired: 1" in said.out, said)
        empty(client)
        peer.client.must_all([("APPEND", i, os.urandom(100)) for i in range(5000)])
        duramen(node, "import", "-", stdin=read(peer.save()), code=1, says="has reached its quota")


def test_the_count_does_not_wait_for_expired_keys_to_be_removed() -> None:
    """A node comes back to the keys of a locked bucket only after a while."""
    old = [("SET", "old", 1, "PXAT", 5), ("HSET", "hash", "f", 1), ("HPEXPIREAT", "hash", 5, "FIELDS", 1, "f")]
    with Node(args=SMALL) as node:
        for pause in (1.3, 1.6, 1.9):
            with Background(node, "import", "-") as loading:
                assert loading.process.stdin is not None
                loading.process.stdin.write(b"".join(map(encode, old + [("SET", i, 1) for i in range(2500)])))
                time.sleep(pause)
                loading.process.stdin.close()
                loading.ends(0, "imported 2500 keys")
            empty(node.client())


@labels("long")
def test_a_folder_that_is_compressed_whole() -> None:
    with Peer(*APPEND_ONLY) as peer, Node(args=SMALL) as node:
        peer.client.must("MSET", "a", 1, "b", 2)
        for program in (["gzip"], ["gzip", "-k"], ["zstd", "-q", "--rm"]):
            folder = shutil.copytree(peer.folder + "/appendonlydir", temp_folder() + "/copy")
            subprocess.run([*program, "-r", folder], check=True)
            duramen(node, "import", folder, says="imported 2 keys")
            empty(node.client())
        os.truncate(folder + "/appendonly.aof.manifest.zst", 20)
        duramen(node, "import", folder, code=3, says="its manifest")


@labels("long")
def test_a_merge_needs_quota_only_for_what_it_adds() -> None:
    def dump(first: int, end: int) -> str:
        peer.client.must_all([("FLUSHALL",), *(("SET", i, "x" * 1000) for i in range(first, end))])
        return peer.save()

    with Peer() as peer, Node(args=SMALL) as node:
        client = node.client()
        duramen(node, "import", dump(0, 900))
        for keys, size, policy in ((1000, 0, "allkeys-lru"), (0, 1000000, "allkeys-lru"), (1000, 0, "noeviction")):
            client.must("BUCKET", "SET", 0, "MAXKEYS", keys, "MAXBYTES", size, "EVICTION", policy)
            for end in (20, 900):
                duramen(node, "import", dump(0, end), "--merge", says=f"imported {end} keys")
            duramen(node, "import", dump(800, 1100), "--merge", code=1, says="do not fit")
            check(client.must("EXISTS", *range(900)) == client.must("DBSIZE") == 900)


@labels("long")
def test_a_merge_that_may_evict_old_keys_says_so() -> None:
    with Peer() as peer, Node(args=SMALL) as node:
        client = node.client()
        client.must("BUCKET", "SET", 0, "MAXKEYS", 1000, "EVICTION", "allkeys-lru")
        for first in (0, 400, 800):
            peer.client.must_all([("FLUSHALL",), *(("SET", first + i, 1) for i in range(400))])
            said = duramen(node, "import", peer.save(), "--merge", "--allow-eviction").err
            check(("bucket 0 may have evicted old and new keys" in said) == (first == 800), first, said)
        check(client.must("DBSIZE") <= 1000)


@labels("long")
def test_a_nearly_full_cache_fails_only_if_it_evicts() -> None:
    """Only the first keys of a pipe are looked up, so the others seem to be new."""
    private()
    with Peer() as peer, Cluster(3, args=SMALL) as cluster:
        peer.client.must_all([("SET", i, os.urandom(1000)) for i in range(4500)])
        cluster.client().must("BUCKET", "SET", 0, "MAXKEYS", 5000, "EVICTION", "allkeys-lru")
        for node in cluster:
            duramen(node, "import", "-", "--merge", stdin=read(peer.save()), says="imported 4500 keys")
        peer.client.must_all([("SET", i, os.urandom(1000)) for i in range(4500, 5100)])
        for node in cluster:
            cluster.client().must("FLUSHDB")
            duramen(node, "import", "-", stdin=read(peer.save()), code=1, says="has reached its quota")


@labels("long")
def test_evicted_hashes_do_not_count_as_expired() -> None:
    with Node(args=SMALL) as node:
        client, path = node.client(), written()
        client.must_all([("HSETEX", i, "EX", 9999, "FIELDS", 1, "f", os.urandom(1000)) for i in range(1400)])
        duramen(node, "export", "--out", path, "--for", "redis-8")
        client.must_all([("FLUSHDB",), ("BUCKET", "SET", 0, "MAXBYTES", 1000000, "EVICTION", "allkeys-lru")])
        duramen(node, "import", path, code=1, says="--allow-eviction")


@labels("long")
def test_commands_that_use_skipped_keys_without_naming_them() -> None:
    long = "x" * 5000
    with Node(args=SMALL) as node:
        path = file_of(("RPUSH", "ids", long), ("SET", "name:" + long, "ann"), ("SORT", "ids", "ALPHA", "GET", "name:*", "STORE", "names"),
                       ("SORT", "ids", "ALPHA", "GET", "age:*", "STORE", "ages"))
        duramen(node, "import", path, "--skip-unsupported", says="skipped: key 'names'")
        check(sorted(node.client().must("KEYS", "*")) == [b"ages", b"ids"])
        path = file_of(("SELECT", 20), ("MSET", "a", 1, "b", 1), ("SWAPDB", 20, 21), ("SELECT", 21), ("DEL", "a"))
        duramen(node, "import", path, "--skip-unsupported", says="skipped: 1\n")


def test_only_the_named_keys_are_skipped() -> None:
    """A capital letter is a String, List, sEt or any Key, a Word or a Database. Some keys and one database do not fit."""
    patterns = """SET S W; SET S W XX; SET S W KEEPTTL; MSET S W S W; MSETNX S W S W; APPEND S W; DEL K K; RENAME S S; RENAMENX L L
        COPY S S DB D REPLACE; MOVE K D; RPUSH L W W; RPUSH L W; LMOVE L L LEFT RIGHT; RPOPLPUSH L L; SADD E W W; SMOVE E E W
        SUNIONSTORE E E E; BITOP OR S S S; GETDEL S; SELECT D; SWAPDB 0 1""".replace("\n", ";").split(";")

    def word(text: str) -> object:
        if text in ("W", "D"):
            return rng.choice([0, 0, 1, 1, 17])
        if text not in ("S", "L", "E", "K"):
            return text
        return (rng.choice("SLE") if text == "K" else text) + rng.choice(["x" * 5000, *"0123456789"])

    rng = random.Random(take_seed())
    with Peer(*APPEND_ONLY, "--databases", 18) as peer, Node(args=SMALL) as node:
        client = node.client()
        for _ in range(4):
            peer.client.pipeline([list(map(word, rng.choice(patterns).split())) for _ in range(400)])
            said = duramen(node, "import", peer.folder + "/appendonlydir", "--skip-unsupported", "--json")
            ours, theirs = snapshot(client, 2)["keys"], snapshot(peer.client, 18)["keys"]
            check(len(ours) > 5 and all(key in theirs for key in ours), [key for key in ours if key not in theirs])
            check(all(key in ours or f"skipped: key '{key['key'][:48]}" in said.err for key in theirs))
            check(json.loads(said.out)["skipped"] >= len(theirs) - len(ours), said.out)
            empty(client)


@labels("long")
def test_keys_that_outgrow_a_limit_are_skipped() -> None:
    big, node = bytes(9 << 20), Node(args=["--client-memory", "24MiB"])
    with Peer(*APPEND_ONLY) as peer, node, Background(node, "follow", peer.url, "--skip-unsupported") as follower:
        client = node.client()
        follower.catch_up(peer)
        peer.client.must_all([("MSET", "value", 1, "back", 1), ("MSET", "value", big * 2, "back", big * 2, "fits", 1), ("SET", "back", 2),
                              ("RPUSH", "list", 1), ("RPUSH", "list", big * 2), ("APPEND", "grows", big), ("APPEND", "grows", big * 2),
                              ("MULTI",), ("INCR", "fits"), ("SETBIT", "bits", 1 << 29, 1), ("BITOP", "NOT", "bits", "bits"),
                              ("INCR", "fits"), ("EXEC",)])
        for _ in range(2):
            peer.client.must_all([("APPEND", "grows", 1), ("RPUSH", "list", 2)])
            follower.catch_up(peer)
            check(client.pipeline([("MGET", "fits", "back"), ("DBSIZE",)]) == [[b"3", b"2"], 3], client.must("KEYS", "*"))
            duramen(node, "follow", "--promote", "--pause", code=1, says="4 skipped keys")
            follower.kill()
            follower.start()
        follower.catch_up(peer)
        duramen(node, "follow", "--cancel")
        said = duramen(node, "import", peer.folder + "/appendonlydir", "--skip-unsupported", says="skipped: 4")
        check(set(re.findall(r"^skipped: key '(\w+)", said.err, re.M)) == {"value", "back", "list", "grows", "bits"}, said)
        check(client.pipeline([("MGET", "fits", "back"), ("DBSIZE",)]) == [[b"3", b"2"], 3])


def test_commands_of_a_second_shard_touch_only_its_keys() -> None:
    os.environ["TMPDIR"] = scratch = temp_folder()
    with Node(args=SMALL) as node:
        client = node.client()
        client.must("FUNCTION", "LOAD", library("mine", "own"))
        duramen(node, "import", file_of(("FUNCTION", "LOAD", library("gone", "f")), ("FUNCTION", "FLUSH"), ("MSET", "moved", 1, "both", 7)))
        second = file_of(("SET", "early", 1), ("FLUSHALL",), ("SET", "moved", 0), ("DEL", "moved"), ("INCR", "both"),
                         ("RESTORE-ASKING", "came", 0, client.must("DUMP", "both")), ("FUNCTION", "LOAD", library("new", "f", "server")))
        duramen(node, "import", second, code=1, says="--merge")
        with Background(node, "import", "-", "--merge") as killed:
            assert killed.process.stdin is not None
            killed.process.stdin.write(read(second))
            killed.until(lambda: os.listdir(scratch), "the temporary node starts")
        eventually(lambda: not os.listdir(scratch), what="the temporary node is removed")
        duramen(node, "import", second, "--merge", says="their buckets have 3, counted in the cluster; commands: 6, libraries: 1")
        check(client.must("MGET", "moved", "both", "came") == [b"1", b"1", b"7"] and not os.listdir(scratch))
        check(sorted(each[1] for each in client.must("FUNCTION", "LIST")) == [b"mine", b"new"])


@labels("long", "spread")
def test_a_piped_shard_stays_spread() -> None:
    with Peer() as peer, Node(args=SMALL) as node:
        client = node.client()
        slots = client.pipeline([("CLUSTER", "KEYSLOT", i) for i in range(30000)])
        peer.client.must_all([("SET", i, os.urandom(50)) for i, slot in enumerate(slots) if slot < 5000])
        for data in (read(peer.save()), read(GOLDEN[1] + "/small-cluster.rdb"), read(GOLDEN[2] + "/small-cluster.rdb")):
            duramen(node, "import", "-", stdin=data)
            check(b"together" not in client.must("BUCKET", "INFO", 0))
            empty(client)


def test_trims_are_replayed_as_redis_runs_them() -> None:
    def stream(key: str, count: int, pending: int) -> list[Sequence[object]]:
        return [*(("XADD", key, i + 1, "n", i) for i in range(count)), ("XGROUP", "CREATE", key, "g", "$"),
                ("XCLAIM", key, "g", "ann", 0, *range(1, pending + 1), "FORCE", "JUSTID")]

    with Node(args=SMALL) as node:
        duramen(node, "import", file_of(*stream("acked", 10200, 10100), ("XTRIM", "acked", "MAXLEN", 0, "ACKED"), *stream("delref", 6, 6),
                                        ("XDEL", "delref", 1, 3), ("XTRIM", "delref", "MAXLEN", 2, "DELREF")))
        length, pending = node.client().pipeline([("XLEN", "acked"), ("XPENDING", "delref", "g", "-", "+", 9)])
        check(length == 10100 and [each[0] for each in pending] == [b"1-0", b"3-0", b"5-0", b"6-0"], length, pending)


@labels("long")
def test_random_trims_of_redis_8() -> None:
    """Redis propagates some trims with ~ inexactly, so the model is what it loads from its own file."""
    def command(i: int) -> list[object]:
        key, group, near = f"s{i % 40}", rng.choice("gh"), max(1, i - 40 * rng.randrange(40))
        policy, about = rng.choice(["KEEPREF", "DELREF", "ACKED"]), rng.choice("=~")
        trim = rng.choice([f"MAXLEN {about} {rng.randrange(20)}", f"MINID {about} {near}"])
        return list(rng.choice([f"XADD {key} {i} f v"] * 8 + [
            f"XADD {key} {policy} {trim} {i} f v", f"XTRIM {key} {trim} {policy}", f"XDEL {key} {near}", f"XGROUP CREATE {key} {group} 0",
            f"XREADGROUP GROUP {group} ann COUNT 5 STREAMS {key} >", f"XREADGROUP GROUP {group} ann COUNT 5 NOACK STREAMS {key} >",
            f"XACKDEL {key} {group} {policy} IDS 1 {near}", f"XDELEX {key} {policy} IDS 1 {near}", f"XACK {key} {group} {near}"]).split())

    programs = [each for each in PEERS if re.match(r"Redis server v=8\.(?![01]\.)", subprocess.getoutput(each + " --version"))]
    if not programs:
        skip("PEERS names no Redis 8.2 or later")
    rng = random.Random(take_seed())
    with Peer(*APPEND_ONLY, "--stream-node-max-entries", 4, program=programs[0]) as peer, Node() as node:
        client = node.client()
        peer.client.pipeline([command(i) for i in range(1, 12000)])
        for policy in ("DELREF", "ACKED"):  # more than one transaction can do
            peer.client.must("EVAL", """redis.call('XGROUP', 'CREATE', KEYS[1], 'g', 0, 'MKSTREAM')
                for i = 1, 200000 do redis.call('XADD', KEYS[1], i, 'f', 'v') end
                redis.call('XREADGROUP', 'GROUP', 'g', 'ann', 'COUNT', ARGV[1], 'STREAMS', KEYS[1], '>')
                redis.call('XGROUP', 'SETID', KEYS[1], 'g', '$')""", 1, policy, 200000 if policy == "DELREF" else 12000)
            peer.client.must_all([("XDEL", policy, 7), ("XTRIM", policy, "MAXLEN", 5, policy)])
        peer.client.must("DEBUG", "LOADAOF")
        duramen(node, "import", peer.folder + "/appendonlydir")
        check_same(snapshot(client), snapshot(peer.client))
        for key in client.must("KEYS", "*"):
            ours, theirs = (dict(pairs(side.must("XINFO", "STREAM", key))) for side in (client, peer.client))
            check(all(ours[name] == theirs[name] for name in (b"max-deleted-entry-id", b"recorded-first-entry-id")), ours, theirs)


main()
