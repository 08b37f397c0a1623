#!/usr/bin/env python3
"""duramen import, duramen export and `redis-cli --rdb`."""

import glob
import os
import re
import resource
import shutil
import socket
import subprocess
import sys
import threading
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, private  # noqa: E402
from lib import Node, check, encode, eventually, labels, main, temp_folder  # noqa: E402
from redis_peers import (GOLDEN, PEERS, SMALL, Background, Peer, check_same, duramen, empty, fill_large, golden, library,  # noqa: E402
                         read, refused, snapshot, written)

NOTHING: dict[str, Any] = {"keys": [], "libraries": []}


def by_redis_cli(node: Node, path: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["redis-cli", "-p", str(node.resp_port), "--rdb", path], capture_output=True, text=True, timeout=300, check=False)


def feed(process: Background, data: bytes) -> None:
    assert process.process.stdin is not None
    process.process.stdin.write(data)


def test_the_files_of_three_servers() -> None:
    with Node(args=SMALL) as node:
        client = node.client()
        for pattern in ("all.rdb", "small-*.rdb", "empty.rdb", "changes*.aof"):
            for folder, path in [(folder, path) for folder in GOLDEN for path in glob.glob(os.path.join(folder, pattern))]:
                duramen(node, "import", path, "--dry-run", says="would import")
                duramen(node, "import", path, says="imported")
                check_same(snapshot(client), NOTHING if pattern == "empty.rdb" else golden(folder, pattern.split(".")[0].rstrip("-*")))
                empty(client)
        one_file = b"".join(map(read, sorted(glob.glob(GOLDEN[1] + "/changes.aof/*.2.*"))))
        duramen(node, "import", "-", stdin=one_file + encode(["MULTI"]) + encode(["DEL", "counter"]) + b"*1\r\n$4\r\nEX", says="cut off")
        check_same(snapshot(client), golden(GOLDEN[1], "changes"))


def test_a_bad_file_changes_nothing() -> None:
    whole, huge = read(GOLDEN[0] + "/all.rdb"), b"\x81" + (1 << 62).to_bytes(8, "big")
    commands = encode(["SET", "a", "text"])
    cases = [(whole[:5000], 3, "cut off"), (whole.replace(b"hello", b"jello"), 3, "checksum"), (whole + b"more", 3, "other bytes"),
             (b"REDIS0016" + whole[9:], 1, "newer"), (b"VALKEY081" + whole[9:], 1, "newer"), (b"", 1, "neither"),
             (b"\x1f\x8b compressed", 1, "neither"), (b"REDIS0009\x00\x01k" + huge, 3, "cut off"),
             (b"REDIS0009\x02\x01k" + huge + b"\x01a", 3, "cut off"), (b"REDIS0009\x63", 3, "malformed"),
             (read(GOLDEN[0] + "/foreign.rdb"), 1, "--skip-unsupported"), (commands + b"junk\r\n" + commands, 3, "no valid command"),
             (commands + encode(["TS.ADD", "b", "*", 1]), 1, "TS.ADD"), (commands + encode(["INCR", "a"]), 1, "INCR a"),
             (commands + encode(["APPEND", "a", bytes(17 << 20)]), 1, "APPEND")]
    with Node(args=[*SMALL, "--client-memory", "24MiB"]) as node:
        client = node.client()
        for data, code, text in cases:
            check(duramen(node, "import", written(data), code=code, says=text).err.count("\n") == 1, "one sentence")
            check_same(snapshot(client), NOTHING)
        folder = shutil.copytree(GOLDEN[0] + "/changes.aof", temp_folder() + "/aof")
        os.remove(folder + "/appendonly.aof.2.incr.aof")
        duramen(node, "import", folder, code=1, says="incr.aof cannot be opened")
        listed = duramen(node, "import", GOLDEN[1] + "/foreign.rdb", "--dry-run", code=1).out
        check(all(word in listed for word in ("'vectorset'", "array", "5000 bytes", "database 20")), listed)
        duramen(node, "import", GOLDEN[1] + "/foreign.rdb", "--skip-unsupported", says="skipped: 4")
        for name in ("small-lru.rdb", "changes.aof"):
            duramen(node, "import", os.path.join(GOLDEN[0], name), code=1, says="bucket 0 is not empty")
        check(client.must("KEYS", "*") == [b"before"])
        duramen(node, "import", GOLDEN[0] + "/small-lru.rdb", "--merge")
        check(client.must("DBSIZE") == 5)


def test_an_interrupted_import_leaves_no_half_key_and_runs_again() -> None:
    with Peer() as peer, Cluster(3, args=SMALL + ["--redis-cluster", "yes"]) as cluster:
        peer.client.must_all([("DEBUG", "POPULATE", 1100), ("SELECT", 1)])  # more than the first pass reads of a pipe
        fill_large(peer.client, 6000)
        data, wanted, client = read(peer.save()), snapshot(peer.client), cluster.client(0)
        client.must("MIGRATION", "GET")  # from now on this connection gets no MOVED, either, and counts the keys of all nodes
        duramen(cluster[0], "import", "-", stdin=data[:-5000], code=3, says="cut off")
        found = [key for key in snapshot(client)["keys"] if key["db"] == 1]
        check(len(found) == 4 and all(key in wanted["keys"] for key in found), [key["key"] for key in found])
        check([node.client().pipeline([("MIGRATION", "GET"), ("SELECT", 1), ("DBSIZE",)])[2] for node in cluster.nodes] == [4] * 3)
        with Background(cluster[1], "import", "-") as again:
            feed(again, data[:len(data) // 2])
            time.sleep(1.3)  # so long the command keeps a batch that is not full
            cluster[1].kill9()
            again.process.communicate(data[len(data) // 2:], 120)
            again.ends(0, "imported 1105 keys")
        check_same(snapshot(client), wanted)
        duramen(cluster[0], "import", peer.rdb, code=1, says="not empty")


def test_commands_are_not_repeated_after_a_kill() -> None:
    commands = encode(["INCR", "n"]) * 3000
    with Node(args=SMALL) as node, Background(node, "import", "-") as first:
        client = node.client()
        feed(first, commands)
        first.until(lambda: client.must("MIGRATION", "COUNT", 0) == 1, "some commands have run")
        first.kill()
        check(refused(client.cmd("GET", "n"), "LOADING"))
        duramen(node, "export", "--out", written(), code=1, says="still being copied")
        duramen(node, "export", "--out", written(), "--bucket", 0, code=1, says="still being copied")
        status, _, body = node.http("GET", "/backup", headers={"User-Agent": "duramen/0.7.0"})
        check(status == 409 and b"an unfinished copy from Redis" in body, "0.7.0 would restore the keys without their lock", status)
        duramen(node, "import", written(commands))
        check(client.must("INCR", "n") == 3001)


@labels("long")
def test_the_last_batch_of_a_killed_import_does_not_stop_the_next() -> None:
    commands = encode(["INCR", "n"]) * 3000
    with Node(args=SMALL) as node, Background(node, "import", "-") as second:
        client = node.client()
        second.until(lambda: b"cmd=config" in client.must("CLIENT", "LIST"), "it has read the record")
        with Background(node, "import", "-") as first:
            feed(first, commands)
            first.until(lambda: client.must("MIGRATION", "COUNT", 0) == 1, "some commands have run")
        second.process.communicate(commands, 120)
        second.ends(0, "commands: 3000")
        check(client.must("INCR", "n") == 3001)


@labels("long")
def test_an_import_does_not_resume_one_that_has_finished_since() -> None:
    data = b"REDIS0009" + b"".join(b"\x00\x05%05d\x1e" % i + b"old" * 10 for i in range(60000)) + b"\xff" + bytes(8)
    with Node(args=SMALL) as node, Background(node, "import", "-") as first:
        client = node.client()
        feed(first, data[:-100])
        first.until(lambda: b"importing" in node.http("GET", "/status")[2], "it has begun")
        newest = node.client().must("CLIENT", "ID")
        with Background(node, "import", "-") as second:
            second.until(lambda: b"cmd=config" in client.must("CLIENT", "LIST", "ID", *range(newest + 1, newest + 9)),
                         "it has read the record")
            first.process.communicate(data[-100:], 120)
            first.ends(0, "imported 60000 keys")
            client.must("SET", "00005", "new")
            second.process.communicate(data, 120)
            second.ends(1, "not empty")
        check(client.must("GET", "00005") == b"new")


def test_pieces_and_batches_run_once() -> None:
    def piece(token: str, number: int, *expiry: int) -> Any:
        return client.cmd("MIGRATION", "PIECE", "list", token, number, b"\x01\x09\x00" + b"\x01x" * 2000, *expiry)

    def apply(old: int, new: int, locked: int, *command: object) -> Any:
        record = bytes([locked, 0, 0, 3, 1]) + new.to_bytes(8, "little") + bytes(44)
        return client.cmd("MIGRATION", "APPLY", old, record, *command)

    with Node(args=SMALL) as node:
        client = node.client()
        check([piece("a", 0), piece("a", 1), piece("a", 1), client.must("EXISTS", "list")] == ["OK", "OK", "OK", 0])
        check([piece("a", 2, 0), piece("a", 0), piece("a", 2, 0), client.must("LLEN", "list")] == ["OK", "OK", "OK", 6000])
        check(piece("b", 0) == "OK" and refused(piece("b", 2, 0), "ERR"), "a piece is missing")
        check(client.must("FLUSHDB") == "OK" and "pieces are gone" in str(piece("b", 1, 0)))
        client.must("MIGRATION", "GATHER", 0)
        client.must("SET", "mine", 1)
        check(apply(0, 1, 0) == "OK" and "not empty" in str(apply(1, 2, 1)) and "not locked" in str(apply(1, 2, 0, 0, 1, "FLUSHDB")))
        client.must("DEL", "mine")
        check([apply(1, 2, 1), apply(2, 3, 1, 0, 2, "INCR", "n"), apply(2, 3, 1, 0, 2, "INCR", "n")] == ["OK"] * 3)
        check(refused(apply(2, 4, 1, 0, 2, "INCR", "n"), "FENCED"))
        check(refused(apply(3, 4, 1, 0, 2, "INCR", "n", 0, 2, "LPOP", "n"), "WRONGTYPE") and client.must("GET", "n") == b"1")


def test_redis_loads_what_is_exported() -> None:
    with Peer() as source, Cluster(3, args=SMALL) as cluster:
        node, client, paths = cluster[1], cluster.client(0), [written(), written()]
        client.must("BUCKET", "SET", 1, "TOGETHER")
        duramen(node, "import", GOLDEN[0] + "/all.rdb")
        source.client.must("SELECT", 1)
        fill_large(source.client, 3000)
        duramen(node, "import", source.save(), "--merge")
        wanted = snapshot(client)
        for database, mode in enumerate(("gossip", "quorum", "directory"), 2):
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            node.enter(mode).must("SET", "key", mode)
            wanted["keys"].append({"db": database, "key": "key", "type": "string", "value": mode})
        node.enter("gossip").must("SADD", "set", "a", "b")
        wanted["keys"].append({"db": 2, "key": "set", "type": "set", "value": ["a", "b"]})
        duramen(node, "export", "--out", paths[0], says="bucket quorum becomes database 3")
        with socket.create_connection(("127.0.0.1", node.resp_port)) as leaver:
            leaver.sendall(encode(["REPLCONF", "rdb-only", 1]) + encode(["SYNC"]))
        eventually(lambda: by_redis_cli(node, paths[1]).returncode == 0, what="SYNC after a client that has left")
        for program, path in [(program, path) for program in PEERS for path in paths]:
            with Peer(program=program, rdb=path) as peer:
                check_same(snapshot(peer.client), wanted)
        duramen(node, "export", "--out", paths[0], "--bucket", "gossip", says=" 2 keys")
        check(refused(client.cmd("SYNC"), "ERR"), "a replica would wait for a stream")


def test_what_the_servers_write_differently() -> None:
    """Our own import stands in for the servers that are not installed."""
    with Node(args=SMALL) as node, Node(args=SMALL) as other:
        client, path = node.client(), written(b"old")
        duramen(node, "import", GOLDEN[1] + "/all.rdb")
        client.must("XADD", "disputed", "1-1", "field", "x" * 16378)
        duramen(node, "export", "--out", path, code=1, says="--for")
        check(os.listdir(os.path.dirname(path)) == ["file"] and read(path) == b"old" and "--for" in by_redis_cli(node, path).stderr)
        wanted = snapshot(client)
        # released stream entries and XADD IDMP need Redis 8.8
        for target, version in (("redis-8", r"Redis server v=8\.(?![0-7]\.)"), ("valkey", "Valkey"),
                                ("redis-8.0", r"Redis server v=8\.0"), ("redis-7", r"Redis server v=(7|8\.0)")):
            for key in wanted["keys"]:
                if target == "valkey" and key["key"] == "stream:given-back":
                    key["value"]["groups"][0]["consumers"].insert(0, "")
                if target == "redis-7":
                    key.pop("fields_expire_ms", None)
            duramen(node, "export", "--out", path, "--for", target, says="needs Redis 8.8" if target == "redis-8" else "are left out")
            check(target != "redis-8.0" or read(path).startswith(b"REDIS0012"))
            empty(other.client())
            duramen(other, "import", path)
            check_same(snapshot(other.client()), wanted)
            for program in [each for each in PEERS if re.match(version, subprocess.getoutput(each + " --version"))]:
                with Peer(program=program, rdb=path) as peer:
                    check_same(snapshot(peer.client), wanted)


def test_a_library_that_redis_cannot_load() -> None:
    with Node(args=SMALL) as node:
        client, path = node.client(), written()
        client.must("FUNCTION", "LOAD", library("plain", "f", "local server = redis server"))
        client.must("FUNCTION", "LOAD", library("newer", "g", "server"))
        duramen(node, "export", "--out", path, "--for", "redis-7", code=1, says="library 'newer'")
        duramen(node, "export", "--out", path, says="only Valkey loads")
        check(duramen(node, "export", "--out", path, "--for", "valkey").err == "")
        duramen(node, "export", "--out", path, "--for", "redis-7", "--skip-unsupported", says="left out")
        with Peer(rdb=path) as peer:
            check(peer.client.must("FCALL", "f", 0) == b"plain")


@labels("long")
def test_an_export_is_of_one_moment() -> None:
    def write() -> None:
        while not done.is_set():
            for key in keys:
                client.must("INCR", key)

    with Cluster(3, args=SMALL) as cluster:
        client, keys, done, path = cluster.client(0), [f"k{i}" for i in range(40)], threading.Event(), written()
        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        for _ in range(5):
            duramen(cluster[1], "export", "--out", path)
            with Peer(rdb=path) as peer:
                counts = [int(count or 0) for count in peer.client.must("MGET", *keys)]
            check(counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1, counts)
        done.set()
        writer.join()
        check(counts[0] > 0)


@labels("long", "serial")
def test_five_million_members_and_a_long_stream_go_in_and_out() -> None:
    with Peer() as source, Node() as node:
        for first in range(0, 5_000_000, 100_000):
            source.client.must("EVAL", """for i = ARGV[1], ARGV[1] + 99999 do redis.call('ZADD', 'zset', i * 7919 % 1000003, 'member:' .. i)
                if i % 10 == 0 then redis.call('XADD', 'stream', '*', 'field', string.rep(redis.sha1hex(i), 5)) end end""", 0, first)
        path = written()
        print(duramen(node, "import", source.save()).out, duramen(node, "export", "--out", path).out)
        most_kib = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss
        print("the commands have taken at most", most_kib >> 10, "MiB")
        check(most_kib < 256 << 10)
        with Peer(rdb=path) as copy:
            check(copy.client.must("ZCARD", "zset") == 5_000_000 and copy.client.must("XLEN", "stream") == 500_000)
            check(copy.client.must("DEBUG", "DIGEST") == source.client.must("DEBUG", "DIGEST"))


private()  # before the first peer, or it would stay outside the namespace of a cluster
main()
