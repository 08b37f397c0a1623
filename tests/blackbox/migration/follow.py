#!/usr/bin/env python3
"""duramen follow and its switch, against real servers (see redis_peers.py) and recorded ones. SEED and ROUNDS set the random test."""

import contextlib
import json
import os
import random
import shlex
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, private  # noqa: E402
from lib import Client, Node, RespError, check, encode, eventually, labels, main, run, skip_part, take_seed, temp_folder  # noqa: E402
from redis_peers import (GOLDEN, PEERS, SMALL, Background, Peer, check_same, duramen, fill_large, free_port, golden, read,  # noqa: E402
                         refused, snapshot)

# A word of one capital letter is replaced: by a key of a type, by any Key, a Word, a Number, a Time to live, or a Database.
COMMANDS = """SET S W; SET S N PX T; SET S W KEEPTTL; INCR S; INCRBYFLOAT S 0.1; APPEND S W; SETRANGE S N W; GETEX S PX T; GETDEL S
MSET S N S W; SETBIT S N 1; BITOP XOR S S S; PFADD P W W; PFCOUNT P; PFMERGE P P; PEXPIRE K T; PEXPIRE K T GT; PERSIST K; DEL K
RENAME L L; COPY Z Z DB D REPLACE; MOVE K D; SELECT D; SWAPDB D D; LPUSH L W W W; RPUSH L W W W; LPOP L; LREM L 1 W; LSET L 0 W
LINSERT L BEFORE W W; LMOVE L L LEFT RIGHT; LTRIM L 1 -1; SORT E ALPHA STORE L; SADD E W W N; SADD E W W W; SPOP E 2; SMOVE E E W
SUNIONSTORE E E E; SDIFFSTORE E E E; HSET H W W W N; HSET H W N; HDEL H W; HINCRBY H W N; HINCRBYFLOAT H W 0.5; HPERSIST H FIELDS 1 W
HPEXPIRE H T FIELDS 2 W W; HSETEX H PX T FIELDS 1 W N; HGETEX H PX T FIELDS 1 W; HSETNX H W N; ZADD Z N W N W; ZINCRBY Z 0.1 W; ZPOPMIN Z
ZREMRANGEBYSCORE Z N N; ZUNIONSTORE Z 2 Z Z AGGREGATE MAX; ZRANGESTORE Z Z 0 N; GEOADD Z N N W; XADD X * W W; XADD X MAXLEN ~ N * W W
XADD X IDMP W W * W W; XTRIM X MAXLEN ~ N LIMIT 200; XGROUP CREATE X g 0 MKSTREAM; XREADGROUP GROUP g ann COUNT 2 STREAMS X >
XAUTOCLAIM X g bob 0 0 COUNT 2; XGROUP DELCONSUMER X g bob; PUBLISH W W; INCR counted; RPUSH pushed N
INCREX S BYINT N UBOUND N SATURATE PX T ENX; INCREX S BYFLOAT 0.1 PERSIST; XTRIM X MAXLEN N DELREF
EVAL redis.call('INCR',KEYS[1])redis.call('RPUSH',KEYS[2],redis.call('TIME')[2]) 2 S L""".replace("\n", ";").split(";")


def random_commands(rng: random.Random, patterns: list[str]) -> list[list[object]]:
    def word(text: str) -> object:
        choices: dict[str, object] = {"W": f"w{rng.randrange(12)}", "N": rng.randrange(40), "D": rng.randrange(3),
                                      "T": rng.choice([rng.randrange(1, 300), 10 ** 8])}
        if len(text) > 1 or not text.isupper():
            return text
        return choices.get(text, (rng.choice("SLEHZX") if text == "K" else text) + str(rng.randrange(8)))

    commands = [[word(text) for text in rng.choice(patterns).split()] for _ in range(30)]
    return commands[5:] + [["MULTI"], *commands[:5], ["EXEC"]]


@contextlib.contextmanager
def repeating(step: Callable[[], object]) -> Iterator[None]:
    def repeat() -> None:
        while not done.wait(0.002):
            step()

    done, thread = threading.Event(), threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
    thread.join()


@contextlib.contextmanager
def recorded(recording: bytes, heard: list[list[bytes]], hangs_up: bool = False) -> Iterator[str]:
    """A source that answers PSYNC with these bytes, and all before with OK."""
    def serve() -> None:
        with contextlib.suppress(OSError, ValueError), listener.accept()[0] as link, link.makefile("rb") as file:
            while not (hangs_up and heard and heard[-1][0] == b"PSYNC" and heard.pop()):
                heard.append([file.readline() and file.readline().strip() for _ in range(int(file.readline()[1:]))])
                link.sendall(recording if heard[-1][0] == b"PSYNC" else b"" if b"ACK" in heard[-1] else b"+OK\r\n")

    with socket.create_server(("127.0.0.1", 0)) as listener, repeating(serve):
        listener.settimeout(0.1)
        yield f"redis://127.0.0.1:{listener.getsockname()[1]}"


def migration(node: Node) -> Any:
    return json.loads(run("status", "--json", "--node", node.http_address).out).get("migration", {})


def test_a_stream_of_redis_8_10() -> None:
    """HIMPORT SET arrives as a RESTORE without a checksum, and BLMOVEM as LMOVEM."""
    dump = b"REDIS0015\xf2\5\2\1a\1b\x20\4hash\5\1x\1y\xff" + bytes(8)
    writes = b"".join(map(encode, [("RESTORE", "new", 0, b"\x1f\1\1\1c\1z\x0f\0" + bytes(8), "REPLACE"), ("RPUSH", "from", 1, 2, 3),
                                   ("LMOVEM", "from", "to", "LEFT", "LEFT", "EXACTLY", 2, "OBO")]))
    heard: list[list[bytes]] = []
    with Node(args=SMALL) as node, recorded(b"+FULLRESYNC %040d 0\r\n$%d\r\n" % (1, len(dump)) + dump + writes, heard) as url:
        with Background(node, "follow", url) as follower:
            follower.until(lambda: [b"REPLCONF", b"ACK", b"%d" % len(writes)] in heard, "the last offset")
        found = node.client().pipeline([("HGETALL", "hash"), ("HGETALL", "new"), ("LRANGE", "to", 0, -1)])
        check(found == [[b"a", b"x", b"b", b"y"], [b"c", b"z"], [b"2", b"1"]], found)


def test_recorded_streams() -> None:
    with Node(args=SMALL) as node:
        for folder in GOLDEN:
            wanted = golden(folder, "changes")
            heard: list[list[bytes]] = []
            with recorded(read(folder + "/changes.psync"), heard) as url, Background(node, "follow", url) as follower:
                follower.until(lambda: [b"REPLCONF", b"ACK", b"%d" % wanted["psync_last_offset"]] in heard, "the last offset")
                check_same(snapshot(node.client()), wanted)
                duramen(node, "follow", "--cancel")
                follower.ends(0, "stopped")
            check(snapshot(node.client())["keys"] == [])
        unknown = encode(["SET", "before", 1]) + encode(["CF.ADD", "filter", 1]) + encode(["SET", "after", 1])
        with recorded(read(GOLDEN[0] + "/changes.psync") + unknown, []) as url:
            duramen(node, "follow", url, code=1, says="'CF.ADD'")
        duramen(node, "follow", "--promote", code=1, says="--force")
        duramen(node, "follow", "--promote", "--force")
        check(node.client().pipeline([("INCR", "before"), ("GET", "after")]) == [2, None])


def test_a_partial_copy_cannot_be_read() -> None:
    with Node(args=SMALL) as node, recorded(b"+FULLRESYNC %040d 0\r\n$99\r\nREDIS0009\0\1k\1v" % 1, []) as url:
        with Background(node, "follow", url) as follower:
            client = node.client()
            follower.until(lambda: all(refused(reply, "LOADING") for reply in client.pipeline([("GET", "k"), ("DBSIZE",)])), "refusals")


def test_a_database_above_15_is_followed() -> None:
    with Peer("--databases", 256) as peer, Cluster(2, args=[*SMALL, "--databases", 256]) as cluster:
        peer.client.must_all([("SELECT", 200), ("MSET", "copied", 1, "moved", 2)])
        with Background(cluster[1], "follow", peer.url) as follower:
            follower.catch_up(peer)
            peer.client.must_all([("MOVE", "moved", 17), ("SELECT", 255), ("SET", "swapped", 3), ("SWAPDB", 255, 40)])
            follower.catch_up(peer)
            check(refused(cluster[0].enter(17).cmd("INCR", "moved"), "READONLY"))
            duramen(cluster[0], "follow", "--promote", "--pause")
        check([cluster[0].enter(db).must("INCR", key) for db, key in ((200, "copied"), (17, "moved"), (40, "swapped"))] == [2, 3, 4])


def test_a_followed_bucket_changes_only_with_its_source() -> None:
    with Peer() as peer, Cluster(3, args=SMALL) as cluster, Background(cluster[0], "follow", peer.url) as follower:
        cluster[0].enter(9).must("SET", "mine", 1)
        peer.client.must("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        peer.client.must_all([("SET", "brief", 1, "PX", 50), ("RPUSH", "list", 1)])
        follower.catch_up(peer)
        cluster.client(0).must("BUCKET", "SET", 0, "MAXKEYS", 1, "EVICTION", "allkeys-random")
        peer.client.must("SET", "more", 1)
        follower.catch_up(peer)
        time.sleep(0.5)  # for expiry and eviction, which must not come
        for node in cluster:
            client = node.client()
            for command in ("SET k v", "DEL list", "BLPOP list 1", "FLUSHDB", "FLUSHALL", "BUCKET SET 0 SPREAD", "DURAMEN.ONCE c 1 INCR n",
                            "EVAL redis.call('DEL','list') 0"):
                check(refused(reply := client.cmd(*command.split()), "READONLY"), command, reply)
            check(all(refused(reply, "READONLY") for reply in client.pipeline([("LPUSH", "list", 1)] * 4)))
            check(all(refused(node.enter(9).cmd(*command.split()), "READONLY") for command in ("MOVE mine 0", "SWAPDB 9 0")))
            check(node.http("PUT", "/kv/k", b"v")[0] == 409 and node.enter(9).must("INCR", "mine") > 1)
            check(client.pipeline([("DBSIZE",), ("GET", "brief"), ("EVAL", "return redis.call('LLEN', 'list')", 0)]) == [4, b"1", 1])
            eventually(lambda: node.metric("duramen_follow_lag_seconds") < 1, what="the lag is reported")
            check(f"following {peer.url}, lag" in node.run("status").out)
        cluster.client(0).must("BUCKET", "SET", 0, "MAXKEYS", 0)
        duramen(cluster[1], "import", GOLDEN[0] + "/empty.rdb", code=1, says="follows")
        duramen(cluster[1], "follow", "--promote", "--force")
        check(cluster.client(0).must("GET", "brief") is None)


@labels("long")
def test_expired_fields_wait_for_the_source() -> None:
    commands = encode(["HSET", "brief", "a", 1]) + encode(["HPEXPIREAT", "brief", 1000, "FIELDS", 1, "a"])
    with Node(args=SMALL) as node, recorded(read(GOLDEN[1] + "/changes.psync") + commands, []) as url:
        with Background(node, "follow", url) as follower:
            client = node.client()
            follower.until(lambda: client.cmd("HPEXPIRETIME", "brief", "FIELDS", 1, "a") == [1000], "the field has its expiry")
            time.sleep(0.5)  # for its removal, which must not come
            check(client.pipeline([("EXISTS", "brief"), ("HTTL", "brief", "FIELDS", 1, "a")]) == [1, [0]])
            keys = client.must("DBSIZE")
            duramen(node, "follow", "--promote", "--force")
            eventually(lambda: client.must("DBSIZE") == keys - 1, what="the hash is removed")


def test_a_source_that_cannot_resume_is_copied_again() -> None:
    with Peer("--repl-backlog-size", 16384, "--repl-diskless-sync", "no") as peer, Node(args=SMALL) as node:
        with Background(node, "follow", peer.url) as follower:
            client, own = node.client(), node.client()
            own.must_all([("SELECT", 9), ("SET", "mine", 1)])
            peer.client.must("SET", "gone", 1)
            follower.catch_up(peer)
            follower.process.terminate()
            follower.ends(0, "resumes")
            check(migration(node)["running"] is False, migration(node))
            check(refused(client.cmd("SET", "k", 1), "READONLY"))
            with Peer() as other:
                duramen(node, "follow", other.url, code=1, says="other data")
            peer.client.must("DEL", "gone")
            fill_large(peer.client, 5000)
            eventually(lambda: int(peer.info("repl_backlog_histlen")) < 100000, what="the backlog is trimmed")
            peer.client.must("CONFIG", "SET", "rdb-key-save-delay", 10 ** 8)
            follower.start()
            follower.until(lambda: b"copied again" in read(follower.log), "the follower asks for a copy")
            time.sleep(0.2)  # for the flush, which must not come before the copy
            check(client.cmd("GET", "gone") == b"1")
            peer.client.must_all([("CONFIG", "SET", "rdb-key-save-delay", 0), ("CLIENT", "KILL", "TYPE", "replica")])
            follower.catch_up(peer)
            check_same(snapshot(client, 9), snapshot(peer.client))
            peer.client.must("FLUSHALL")
            follower.catch_up(peer)
            check(client.must("KEYS", "*") == [b"marker"] and own.must("INCR", "mine") == 2 and peer.info("sync_full") == "3")
            with Background(node, "follow", peer.url) as second:
                follower.ends(1, "run only one")
                second.catch_up(peer)


def test_the_switch() -> None:
    def write() -> None:
        if not counts or counts[-1] is not None:
            counts.append(None)
            with contextlib.suppress(OSError, AssertionError):
                counts[-1] = writer.cmd("INCR", "counted")

    def unreplicated(command: str) -> None:
        peer.client.must("EVAL", "redis.set_repl(redis.REPL_NONE) redis.call(unpack(ARGV))", 0, *command.split())

    with Peer() as peer, Node(args=SMALL) as node:
        client, writer = node.client(), Client(peer.port, timeout=2)
        counts: list[int | None] = []
        duramen(node, "follow", "--promote", code=1, says="follows no source")
        fill_large(peer.client, 1500)
        peer.client.must_all([("HSET", "small", "a", 1, "b", 2), ("DEBUG", "POPULATE", 2000), ("CONFIG", "SET", "requirepass", "p@ss")])
        for side, name, password in ((peer.client, "new", ">a"), (peer.client, "old", ">a"), (client, "old", ">b")):
            side.must("ACL", "SETUSER", name, "on", password, "~*", "+get", "(~it's +set)")
        with Background(node, "follow", peer.url.replace("//", "//:p%40ss@")) as follower:
            follower.catch_up(peer)
            for change, back in (("SET key:7 other", "SET key:7 value:7"), ("HSET small a 2 b 1", "HSET small a 1 b 2"),
                                 ("EXPIRE set 9999", "PERSIST set"), ("RPUSH list x", "RPOP list"), ("DEL key:8", "SET key:8 value:8")):
                unreplicated(change)
                duramen(node, "follow", "--promote", "--pause", code=1, says="differ")
                unreplicated(back)
            with repeating(write):
                duramen(node, "follow", "--promote", code=1, says="writes still arrive")
                said = duramen(node, "follow", "--promote", "--pause", says="'new' was copied").out
            follower.ends(0, "promoted")
        check(counts[-1] is None and client.must("INCR", "counted") == len(counts) and migration(node) == {}, counts[-2:])
        check("ACL SETUSER old reset on" in said and client.pipeline([("AUTH", "new", "a"), ("AUTH", "old", "b")]) == ["OK", "OK"], said)
        pasted = next(line for line in said.splitlines() if "SETUSER" in line and "old" in line)
        node.client().must(*shlex.split(pasted, comments=True))
        check(client.cmd("AUTH", "old", "a") == "OK", pasted)


@labels("long")
def test_promote_without_a_follower_while_keys_expire() -> None:
    with Peer() as peer, Node(args=SMALL) as node, Background(node, "follow", peer.url) as follower:
        follower.catch_up(peer)
        follower.process.terminate()
        follower.ends(0, "stopped")
        peer.client.must_all([("SET", "late", 1)] + [("SET", ms, 1, "PX", ms) for ms in range(10, 5000, 10)])
        duramen(node, "follow", "--promote", says="promoted")
        check(node.client().must("INCR", "late") == 2)


@labels("long")
def test_large_transactions_and_a_switch_while_fields_expire() -> None:
    has_hsetex = False
    for program in PEERS:
        with Peer("--repl-backlog-size", "256mb", program=program) as peer, Node(args=SMALL) as node:
            with Background(node, "follow", peer.url) as follower:
                client = node.client()
                follower.catch_up(peer)
                peer.client.must("EVAL", "for i = 1, 200000 do redis.call('ZADD', 'z', i % 977, i) redis.call('INCR', 'n') end", 0)
                follower.until(lambda: client.must("GET", "n"), "a part is applied")
                follower.kill()
                follower.start()
                follower.catch_up(peer)
                check(client.must("GET", "n") == b"200000" and peer.info("sync_full") == "1")
                if peer.client.must("COMMAND", "INFO", "HSETEX") != [None]:
                    peer.client.must_all([("HSETEX", i % 20, "PX", i + 1, "FIELDS", 1, i, 1) for i in range(6000)])
                    has_hsetex = True
                duramen(node, "follow", "--promote", "--pause", says="promoted")
    if not has_hsetex:
        skip_part("PEERS names no server with HSETEX")


def test_refusals_of_the_source_and_tls() -> None:
    folder, port = temp_folder(), free_port()
    check(run("cert", "--dir", folder, "--name", "source").code == 0)
    tls = ["--tls-port", port, "--tls-cert-file", folder + "/source.crt", "--tls-key-file", folder + "/source.key"]
    with Peer(*tls, "--tls-auth-clients", "no") as peer, Node(args=SMALL) as node:
        client = node.client()
        peer.client.must_all([("SET", "k", 1), ("ACL", "SETUSER", "reader", "on", ">a", "+@read", "+ping"),
                              ("ACL", "SETUSER", "replica", "on", ">a", "+psync", "+replconf"), ("CONFIG", "SET", "requirepass", "right")])
        for login, text in (("", "password"), (":secret@", "password"), ("reader:a@", "+psync")):
            said = duramen(node, "follow", peer.url.replace("//", "//" + login), code=1, says=text).err
            check(said.count("\n") == 1 and "secret" not in said and migration(node) == {}, said)
        client.must("SET", "mine", 1)
        for login in (":right@", "replica:a@"):
            duramen(node, "follow", peer.url.replace("//", "//" + login), code=1, says="bucket 0 is not empty")
        check(client.must("DEL", "mine") == 1)
        duramen(node, "follow", f"rediss://replica:a@127.0.0.1:{port}", code=1, says="--source-ca")
        with Background(node, "follow", f"rediss://replica:a@127.0.0.1:{port}", "--source-ca", folder + "/ca.crt") as follower:
            follower.catch_up(peer)
            check(client.must("GET", "k") == b"1")


@labels("long")
def test_a_source_that_drops_every_copy() -> None:
    with Node(args=SMALL) as node, recorded(read(GOLDEN[0] + "/changes.psync")[:400], [], hangs_up=True) as url:
        duramen(node, "follow", url, code=1, says="client-output-buffer-limit")
        check(node.client().must("DBSIZE") == 0 and migration(node) == {})


def test_random_commands_while_all_is_killed() -> None:
    """The lists of consumers are not compared: a master does not tell its replicas of every idle one."""
    seed = take_seed()
    for program in PEERS:
        rng, faults = random.Random(seed), random.Random(seed)
        with Peer("--repl-backlog-size", "256mb", program=program) as peer, Cluster(3, args=SMALL) as cluster:
            writer, patterns = Client(peer.port), COMMANDS
            if peer.info("redis_version").startswith("8.0."):  # its own replicas lose a field's expiry at HINCRBYFLOAT
                patterns = [each.replace("HINCRBYFLOAT H W", "HINCRBYFLOAT H lasting") for each in COMMANDS]
                skip_part("HINCRBYFLOAT of expiring fields: Redis 8.0 replicates it wrongly")
            with Background(cluster[0], "follow", peer.url) as follower:
                with repeating(lambda: writer.pipeline(random_commands(rng, patterns))):
                    follower.catch_up(peer)
                    for turn in range(3 * int(os.environ.get("ROUNDS", 2))):
                        time.sleep(faults.uniform(0.1, 0.6))
                        follower.until(lambda: True, "it runs")
                        if turn % 3 == 0:
                            follower.kill()
                            follower.start()
                        elif turn % 3 == 1:
                            peer.client.must("CLIENT", "KILL", "TYPE", "replica")
                        else:
                            leader = next(part["leader"] for part in cluster.status(0)["ranges"] if part["id"] == 1)
                            victim = cluster.node(leader) if turn % 2 == 1 else faults.choice(list(cluster))
                            victim.kill9()
                            victim.start()
                            cluster.settle()
                time.sleep(0.6)  # all short times to live end
                for database in (2, 1, 0):  # and the source notices that
                    peer.client.must_all([("SELECT", database), ("EXISTS", *(kind + str(i) for kind in "SLEHZXP" for i in range(8)))])
                snapshot(peer.client)
                follower.catch_up(peer)
                sides = [snapshot(cluster.client(1)), snapshot(peer.client)]
                for group in [each for side in sides for key in side["keys"] if key["type"] == "stream" for each in key["value"]["groups"]]:
                    del group["consumers"]
                check_same(*sides)
                check(peer.info("sync_full") == "1" and int(peer.info("sync_partial_ok")) >= 2 and len(sides[0]["keys"]) > 30)
                said = duramen(cluster[2], "follow", "--promote", "--pause").out
                print(program, peer.info("total_commands_processed"), "commands;", said[:50])


@labels("long")
def test_a_redis_cluster() -> None:
    def write_and_wait(masters: list[Peer]) -> None:
        for master in masters:
            master.client.pipeline([("INCR", key) for key in keys])  # it refuses the keys of the others
        replies = zip(*(master.client.pipeline([("GET", key) for key in keys]) for master in masters))
        wanted = [next(reply for reply in each if not isinstance(reply, RespError)) for each in replies]
        follower.until(lambda: client.cmd("MGET", *keys) == wanted, "the keys of all masters")

    with contextlib.ExitStack() as stack:
        buses, keys = [free_port() for _ in range(3)], [f"k{i}" for i in range(50)]
        one, two, spare = peers = [stack.enter_context(Peer("--cluster-enabled", "yes", "--cluster-port", bus)) for bus in buses]
        for epoch, peer in enumerate(peers, 1):  # while epochs collide, a takeover may lose against the dead master
            peer.client.must("CLUSTER", "SET-CONFIG-EPOCH", epoch)
        one.client.must("CLUSTER", "ADDSLOTSRANGE", 0, 8000)
        two.client.must("CLUSTER", "ADDSLOTSRANGE", 8001, 16383)
        for peer, bus in zip(peers[1:], buses[1:]):
            one.client.must("CLUSTER", "MEET", "127.0.0.1", peer.port, bus)
        eventually(lambda: spare.client.cmd("CLUSTER", "REPLICATE", two.client.must("CLUSTER", "MYID")) == "OK")
        eventually(lambda: all(b"state:ok" in peer.client.must("CLUSTER", "INFO") for peer in peers))
        eventually(lambda: b"slave" in one.client.must("CLUSTER", "NODES") and spare.info("master_link_status") == "up")
        node = stack.enter_context(Node(args=SMALL))
        client, follower = node.client(), stack.enter_context(Background(node, "follow", one.url))
        write_and_wait([one, two])
        one.client.must("FLUSHALL")
        write_and_wait([one, two])
        two.client.must("WAIT", 2, 10000)
        two.process.kill()
        spare.client.must("CLUSTER", "FAILOVER", "TAKEOVER")
        eventually(lambda: spare.port in [master[1] for _, _, master, *_ in one.client.must("CLUSTER", "SLOTS")])
        write_and_wait([one, spare])
        one.client.must("CLUSTER", "SETSLOT", 5, "MIGRATING", spare.client.must("CLUSTER", "MYID"))
        follower.ends(1, "migrates slots")
        one.client.must("CLUSTER", "SETSLOT", 5, "STABLE")
        for master in (one, spare):
            master.client.must("CONFIG", "SET", "maxmemory", 100000000)
        said = duramen(node, "follow", "--promote", "--pause", says="the same 50 keys").out
        check("BUCKET SET 0 MAXBYTES 200000000 " in said, said)


private()  # before the first peer, or it would stay outside the namespace of a cluster
main()
