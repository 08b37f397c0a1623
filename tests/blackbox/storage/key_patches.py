#!/usr/bin/env python3
"""A small change of a key logs a patch: it takes few bytes, and replicas, backups and changefeeds still get whole values."""

import contextlib
import json
import os
import random
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered  # noqa: E402
from lib import DURAMEN, Client, ConnectionLost, Node, check, eventually, labels, main, run, take_seed, temp_folder  # noqa: E402
from released import V0_9, released  # noqa: E402

LOGGED_MAX = 300
FAR = 4102444800
SCRIPT = "for i = 1, 9 do redis.call('APPEND', KEYS[1], i) redis.call('EXPIRE', KEYS[1], 9000) end"
RENEWS_FIRST = "for i = 1, 2 do redis.call('EXPIRE', KEYS[1], 9000 + i) end redis.call('APPEND', KEYS[1], 'x')"
Command = tuple[Any, ...]


def logged_for(client: Client, *commands: Command) -> int:
    def so_far() -> int:
        return int(client.must("INFO", "everything").split(b"log_payload_bytes:")[1].split()[0])

    before = so_far()
    client.must_all(commands)
    return so_far() - before


def contents(client: Client) -> dict[bytes, Any]:
    return {key: (answered(client, "DUMP", key), answered(client, "PEXPIRETIME", key)) for key in answered(client, "KEYS", "*")}


def fill(client: Client, count: int) -> None:
    for i in range(count):
        client.must_all([("SET", f"session:{i}", os.urandom(10000).hex()), ("SET", f"note:{i}", os.urandom(500).hex()),
                         ("HSET", f"user:{i}", *(word for field in range(30) for word in (field, os.urandom(10).hex())))])


def renewals(chance: random.Random, count: int) -> list[Command]:
    """Each of these commands may run twice."""
    i = chance.randrange(count)
    return [("EXPIREAT", f"session:{i}", FAR + chance.randrange(9999)), ("SETRANGE", f"note:{i}", chance.randrange(999), chance.random()),
            ("HSET", f"user:{i}", chance.randrange(30), chance.random()), ("EXPIREAT", f"user:{i}", FAR + chance.randrange(9999))]


@contextlib.contextmanager
def renewing(cluster: Cluster, count: int) -> Iterator[None]:
    stop, chance = threading.Event(), random.Random(take_seed())

    def write() -> None:
        while not stop.wait(0.002):
            with contextlib.suppress(OSError, ConnectionLost), chance.choice(cluster.running()).client() as client:
                client.pipeline([command for _ in range(5) for command in renewals(chance, count)])

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        yield
    finally:
        stop.set()
        writer.join()


@contextlib.contextmanager
def continuous_backup(program: str, node: Node) -> Iterator[str]:
    folder = temp_folder()
    with subprocess.Popen([program, "backup", "--continuous", "--dir", folder, "--node", node.http_address]) as shipper:
        try:
            eventually(lambda: any(name.endswith(".backup") for name in os.listdir(folder)), what="the full backup")
            yield folder
        finally:
            shipper.terminate()
    check(shipper.returncode == 0, "the continuous backup has ended with", shipper.returncode)
    check(sum(name.endswith(".backup") for name in os.listdir(folder)) == 1, "the log was given up")


def restored(program: str, folder: str) -> dict[bytes, Any]:
    data = os.path.join(temp_folder(), "data")
    done = run("restore", "--in", folder, "--data", data, program=program)
    check(done.code == 0, done)
    with Node(data=data, start=False) as node:
        node.program = DURAMEN
        return contents(node.start().client())


def check_replicas(cluster: Cluster) -> dict[bytes, Any]:
    expected = contents(cluster.client(0))
    cluster.caught_up()
    for node in cluster:
        with node.client() as client:
            client.must("READONLY")
            check(all(client.must("DUMP", key) == value for key, (value, _) in expected.items()), "a value differs on", node.name)
        check("damaged" not in node.stderr() and "differs" not in node.stderr(), node.stderr())
    return expected


@labels("disk")
def test_a_small_change_logs_few_bytes_and_survives_a_kill() -> None:
    words = [f"element:{i:04}" for i in range(3000)]
    with Node() as node:
        node.client().must_all([
            ("SET", "session", os.urandom(20000)), ("SET", "json", '{"plan":"team"}' * 1400), ("SET", "huge", os.urandom(9 << 20)),
            ("SET", "note", os.urandom(3000)), ("HSET", "hash", *words[:80]), ("SADD", "set", *words[:60]), ("RPUSH", "list", *words[:60]),
            ("ZADD", "zset", *(word for pair in enumerate(words[:40]) for word in pair)), ("HSET", "large", *words),
            ("SETRANGE", "paged", 0, os.urandom(50000)), ("PFADD", "hll", *words[:500]),
            *(("XADD", "stream", "*", "field", word) for word in words[:25])])
        client = node.restart().client()  # the bases are in LMDB
        eventually(lambda: json.loads(node.http("GET", "/status")[2])["members"][0]["http"] == node.http_address,
                   what="the node has logged its new ports")
        changes: list[Command] = [
            *((name, key, *rest) for key in ("session", "json", "huge", "hash", "large", "paged")
              for name, *rest in (("EXPIRE", 9000), ("PERSIST",), ("PEXPIREAT", FAR * 1000))),
            ("GETEX", "session", "EX", 9000), ("APPEND", "note", "x"), ("SETRANGE", "note", 9, "x"), ("SETBIT", "note", 9, 1),
            ("BITFIELD", "note", "INCRBY", "u8", 80, 3), ("HSET", "hash", words[40], "x"), ("HINCRBY", "hash", "visits", 1),
            ("HDEL", "hash", words[2]), ("SADD", "set", "x"), ("SREM", "set", words[9]), ("LPUSH", "list", "x"), ("RPOP", "list"),
            ("ZADD", "zset", 99, "x"), ("ZPOPMIN", "zset"), ("XADD", "stream", "*", "field", "x"), ("PFADD", "hll", "x"),
            *(("EVALSHA", client.must("SCRIPT", "LOAD", script), 1, "note") for script in (SCRIPT, RENEWS_FIRST))]
        large = [(command, size) for command in changes if (size := logged_for(client, command)) > LOGGED_MAX]
        check(not large, "these commands log too many bytes:", large)
        expected = contents(client)
        node.kill9()
        check(contents(node.start().client()) == expected)
        check("damaged" not in node.stderr(), node.stderr())


def own_memory(node: Node) -> int:
    with open(f"/proc/{node.pid}/status", encoding="ascii") as status:
        return next(int(line.split()[1]) << 10 for line in status if line.startswith("RssAnon:"))


@labels("long")
def test_an_expiry_copies_no_value_also_beside_a_long_script() -> None:
    sessions = {f"session:{i}": f'{{"user":{i}}}' * 2000 if i % 2 else os.urandom(10000).hex() for i in range(1500)}
    slow = "for _, key in ipairs(KEYS) do redis.call('PERSIST', key) end for i = 1, 3e7 do end return redis.call('GET', KEYS[1])"
    with Node(args=("--memory", "1GiB")) as node:
        node.client().must_all([("SET", key, value) for key, value in sessions.items()])
        client = node.restart().client()
        before = own_memory(node)
        client.must_all([("EXPIREAT", key, FAR) for key in sessions])
        check(own_memory(node) - before < 10 << 20, "the values take 30 MB, and the node has grown by", own_memory(node) - before)
        first = list(sessions)[:100]
        script = threading.Thread(target=node.client().must, args=("EVAL", slow, len(first), *first))
        script.start()
        replies = client.pipeline([command for key in list(sessions)[100:] for command in (("EXPIREAT", key, FAR + 1), ("GET", key))])
        script.join()
        check(replies[1::2] == [value.encode() for value in list(sessions.values())[100:]])
        expected = {key.encode(): (value.encode(), -1 if key in first else FAR + 1) for key, value in sessions.items()}
        for stop in (node.kill9, node.term):  # the WAL is replayed, and then the checkpoint is read
            stop()
            client = node.start().client()
            check({key: (client.must("GET", key), client.must("EXPIRETIME", key)) for key in client.must("KEYS", "*")} == expected)


def test_writes_of_one_key_in_any_order_are_replayed() -> None:
    """A follower forwards a pipeline as one transaction, which logs each write of a string."""
    chance = random.Random(take_seed())

    def draw() -> Command:
        key = f"{{t}}{chance.randrange(3)}"
        return chance.choice([
            ("SET", key, chance.randbytes(400)), ("APPEND", key, "x"), ("APPEND", key, "y"), ("EXPIREAT", key, FAR + chance.randrange(99)),
            ("PERSIST", key), ("DEL", key), ("HSET", key, *(chance.randbytes(9).hex() for _ in range(20))), ("RENAME", key, "{t}0"),
            ("COPY", "{t}0", key, "REPLACE"), ("GETEX", key, "EXAT", FAR), ("EVAL", RENEWS_FIRST, 1, key),
            ("EVAL", "redis.call('EXPIREAT', KEYS[1], ARGV[1]) error('no')", 1, key, FAR)])

    with Cluster(3) as cluster:
        for turn in range(600):
            commands = [draw() for _ in range(chance.randrange(1, 7))]
            with cluster.client(turn % 3) as client:
                client.pipeline([("MULTI",), *commands, ("EXEC",)] if turn % 4 == 0 else commands)
        check_replicas(cluster)


def test_replicas_and_backups_get_whole_values() -> None:
    with Cluster(3, args=("--initial-layout", "spread")) as cluster:
        fill(cluster.client(0), 200)
        with continuous_backup(DURAMEN, cluster[0]) as folder:
            with renewing(cluster, 200):
                cluster[1].kill9()
                cluster[1].start()
                cluster.settle()
                client = cluster.client(0)
                eventually(lambda: client.cmd("BUCKET", "SET", 0, "TOGETHER") == "OK")
                eventually(lambda: b"together" in answered(client, "BUCKET", "INFO", 0)[::2], what="the end of the regrouping")
                cluster.add()
                cluster.settle()
            check(min(logged_for(node.client(), ("EXPIRE", "session:0", 9000)) for node in cluster) <= LOGGED_MAX)
            expected = contents(client)
        check(restored(DURAMEN, folder) == expected)
        check(not any("damaged" in node.stderr() for node in cluster))


def events_from(node: Node, position: str, count: int, program: str = DURAMEN) -> list[dict[str, Any]]:
    done = run("watch", "w:", "--json", "--from", position, "--limit", count, "--node", node.http_address, program=program)
    check(done.code == 0, done)
    return [json.loads(line) for line in done.out.splitlines()]


def position_of(node: Node) -> str:
    with contextlib.closing(node.http_connection()) as connection:
        connection.request("GET", "/watch?prefix=w:")
        return str(connection.getresponse().readline().split()[1].decode())


def check_feed(node: Node, position: str, program: str = DURAMEN) -> None:
    client = node.client()
    client.must_all([("SET", "w:s", "s" * 999), ("HSET", "w:h", "long", "h" * 60, *range(100))])
    client.must_all([("EXPIRE", "w:s", 9000), ("APPEND", "w:s", "t"), ("HSET", "w:h", 0, 0)])
    client.must("DEL", "w:s", "w:h")
    events = events_from(node, position, 7, program)
    check([event.get("value") for event in events if event["key"] == "w:s"] == ["s" * 999] * 2 + ["s" * 999 + "t", None], events)
    check([event.get("type") for event in events if event["key"] == "w:h"] == ["hash", "hash", None], events)


def test_a_feed_gets_whole_values_and_other_keys_stay_cheap() -> None:
    with Node() as node:
        check_feed(node, position_of(node))
        node.client().must("SET", "other", "o" * 999)
        check(logged_for(node.client(), ("EXPIRE", "other", 9000)) <= LOGGED_MAX)


def test_a_command_that_cannot_read_patches_gets_none() -> None:
    with Node() as node, node.client() as client:
        client.must("SET", "session", "s" * 999)
        check(logged_for(client, ("EXPIRE", "session", 9000)) <= LOGGED_MAX)
        check(node.http("GET", "/backup/cut", headers={"User-Agent": "duramen/0.9.0 backup-format/8"})[0] == 200)
        check(logged_for(node.restart().client(), ("EXPIRE", "session", 9000)) > 999)


@labels("long")
def test_the_continuous_backup_of_0_9_begins_beside_patches() -> None:
    with Cluster(3) as cluster:
        fill(cluster.client(0), 50)
        with contextlib.ExitStack() as load:
            load.enter_context(renewing(cluster, 50))
            with continuous_backup(released(V0_9), cluster[0]) as folder:
                cluster.leader_of("session:0").run("leader", "transfer", cluster[2].name)
                load.close()
                expected = check_replicas(cluster)
        check(restored(released(V0_9), folder) == expected)


@labels("long")
def test_a_rolling_upgrade_under_renewals_beside_the_backup_and_a_feed_of_0_9() -> None:
    Node.program = older = released(V0_9)
    with Cluster(3) as cluster:
        fill(cluster.client(0), 50)
        position = position_of(cluster[0])
        with continuous_backup(older, cluster[0]) as folder:
            with renewing(cluster, 50):
                for node in cluster:
                    check(node.term() == 0)
                    node.program = DURAMEN
                    node.start()
                    cluster.settle()
                eventually(lambda: all(node.status()["level"] >= 8 for node in cluster), what="the level rises")
            check_feed(cluster[0], position, older)
            expected = check_replicas(cluster)
        check(restored(older, folder) == expected)


@labels("long")
def test_patches_begin_once_no_feed_of_0_9_can_resume() -> None:
    Node.program = released(V0_9)
    with Node(args=("--memory", "64MiB")) as node:
        position = position_of(node)
        node.program = DURAMEN
        node.restart().client().must("SET", "upgraded", "yes")
        check_feed(node.restart(), position)
        client = node.client()
        client.must("SET", "session", "s" * 999)

        def is_cheap() -> bool:
            client.must_all([("SET", "filler", bytes(8 << 20))] * 4)
            return logged_for(client, ("EXPIRE", "session", 9000)) <= LOGGED_MAX

        eventually(is_cheap, what="the older WAL is gone")


if __name__ == "__main__":
    main()
