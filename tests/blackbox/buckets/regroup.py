#!/usr/bin/env python3
"""A bucket with keys is gathered into one range and spread again while it serves, on request or by itself."""

import contextlib
import os
import random
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import (  # noqa: E402
    Cluster, ClusterNode, NodeExited, RespError, check, eventually, in_time, key_of_range, main, small_disk,
    take_seed, temp_folder)
from lib import SOURCE, Client, labels, skip  # noqa: E402

TEST_LABELS = ["spread"]

RANGES = 8
LONG = bool(os.environ.get("DURAMEN_LONG"))


def info(client: Client, bucket: object = 0) -> dict[str, Any]:
    reply = client.must("BUCKET", "INFO", bucket)
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


def set_layout(client: Client, layout: str, bucket: object = 0) -> None:
    client.must("BUCKET", "SET", bucket, layout)
    eventually(lambda: info(client, bucket)["regrouping"] == 0, what="the end of the regrouping")
    check(("together" in info(client, bucket)) == (layout == "TOGETHER"))


def ready_cluster(count: int = 3, args: tuple[str, ...] = ()) -> Cluster:
    cluster = Cluster(count, ranges=RANGES, args=args)
    eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 15, "AUTO") == "OK", what="the level")
    return cluster


def fill(client: Client) -> None:
    """Small and large values of each type, some with an expiry."""
    for i in range(300):
        client.must("SET", f"string{i}", i, *(("EX", 9000) if i % 3 == 0 else ()))
    client.must("SET", "", "the empty key")
    for name, size in (("small", 3), ("large", 3000)):
        items = [f"item {i} " + "x" * (300 if i % 100 == 0 else 9) for i in range(size)]
        client.must("RPUSH", f"list {name}", *items)
        client.must("SADD", f"set {name}", *items)
        client.must("HSET", f"hash {name}", *[word for item in items for word in (item, item)])
        client.must("HEXPIRE", f"hash {name}", 9000, "FIELDS", 1, items[0])
        client.must("ZADD", f"zset {name}", *[word for i, item in enumerate(items) for word in (i, item)])
        client.must_all([("XADD", f"stream {name}", f"{i + 1}-0", "field", item) for i, item in enumerate(items)])


def contents(client: Client) -> dict[bytes, Any]:
    readers = {"string": ("GET",), "list": ("LRANGE", 0, -1), "set": ("SMEMBERS",), "hash": ("HGETALL",),
               "zset": ("ZRANGE", 0, -1, "WITHSCORES"), "stream": ("XRANGE", "-", "+")}
    found = {}
    for key in client.must("KEYS", "*"):
        kind = client.must("TYPE", key)
        value = client.must(readers[kind][0], key, *readers[kind][1:])
        found[key] = (kind, sorted(value) if kind in ("set", "hash") else value, client.must("PEXPIRETIME", key))
    check(client.must("DBSIZE") == len(found))
    return found


def test_everything_goes_along() -> None:
    with ready_cluster() as cluster:
        client = cluster.client(0)
        fill(client)
        before = contents(client)
        for step, layout in enumerate(("TOGETHER", "SPREAD", "TOGETHER", "SPREAD")):
            waiters = [cluster.client(i) for i in range(3)]
            for i, waiter in enumerate(waiters):
                waiter.send("BLPOP", f"queue{i}", 0)
            once = ("DURAMEN.ONCE", "counter", step + 1, "INCR", "counter")
            check(client.must(*once) == step + 1)
            tag = cluster[1].http("GET", "/kv/string1")[1]["etag"]
            client.must("HSET", "fleeting", "field", 1)
            client.must("HPEXPIRE", "fleeting", 500, "FIELDS", 1, "field")
            cursor, scanned = client.must("SCAN", 0, "COUNT", 100)
            set_layout(client, layout)
            while cursor != b"0":
                cursor, more = client.must("SCAN", cursor, "COUNT", 100)
                scanned += more
            check(set(before) <= set(scanned), "a scan has missed keys")
            check(client.must(*once) == step + 1)
            check(cluster[1].http("PUT", "/kv/string1", b"2", {"If-Match": tag})[0] == 412)
            check(int(cluster[1].http("GET", "/kv/string1")[1]["etag"].strip('"')) > int(tag.strip('"')))
            for i, waiter in enumerate(waiters):
                client.must("RPUSH", f"queue{i}", step)
                check(waiter.read() == [b"queue%d" % i, b"%d" % step])
            eventually(lambda: client.must("DBSIZE") == len(before) + 1, what="the expiry of a field")
            after = contents(cluster.client(step % 3))
            del after[b"counter"]
            check(after == before, layout)
        client.must("DEL", *before)
        for node in cluster:
            eventually(lambda node=node: node.metric("duramen_collection_parts") == 0, what="the removal of all pages")


class Writer(threading.Thread):
    """Pipelines writes and reads of its own keys, and knows each reply beforehand."""

    def __init__(self, node: ClusterNode, seed: int) -> None:
        super().__init__(daemon=True)
        self.client, self.dice = node.client(), random.Random(seed)
        self.counters = {f"counter {node.name} {i}": 0 for i in range(20)}
        self.list_key, self.items = f"list {node.name}", list[bytes]()
        self.stop = threading.Event()
        self.failure: object = "it has not ended"

    def draw(self) -> tuple[tuple[object, ...], object]:
        key, kind = self.dice.choice(list(self.counters)), self.dice.randrange(100)
        if kind < 40:
            self.counters[key] += 1
            return ("INCR", key), self.counters[key]
        if kind < 50:
            return ("MGET", *self.counters), [b"%d" % n if n else None for n in self.counters.values()]
        if kind < 85 or not self.items:
            self.items += [b"%090d" % self.dice.getrandbits(60) for _ in range(10)]
            return ("RPUSH", self.list_key, *self.items[-10:]), len(self.items)
        if kind < 99:
            return ("LPOP", self.list_key), self.items.pop(0)
        self.items = []
        return ("DEL", self.list_key), 1

    def run(self) -> None:
        while not self.stop.is_set():
            batch = [self.draw() for _ in range(self.dice.choice((1, 5, 50)))]
            replies = self.client.pipeline([command for command, _ in batch])
            for (command, wanted), reply in zip(batch, replies, strict=True):
                if reply != wanted:
                    self.failure = (command[:2], reply, wanted)
                    return
        whole = self.client.must("LRANGE", self.list_key, 0, -1) == self.items
        self.failure = None if whole else "the list differs"


@labels("long")
def test_clients_see_nothing_of_it() -> None:
    seed = take_seed()
    with ready_cluster() as cluster:
        writers = [Writer(node, seed + i) for i, node in enumerate(cluster)]
        for writer in writers:
            writer.start()
        for step in range(12):
            set_layout(cluster.client(step % 3), ("TOGETHER", "SPREAD")[step % 2])
        for writer in writers:
            writer.stop.set()
            writer.join()
            check(writer.failure is None, writer.failure)


A, B = key_of_range(2, RANGES), key_of_range(5, RANGES)
UNDECLARED = f"redis.call('incr', KEYS[1]) return redis.call('incr', '{B}')"
SPANNING: list[tuple[list[tuple[object, ...]], object]] = [
    ([("MULTI",), ("INCR", A), ("INCR", B), ("EXEC",)], [2, 1]),
    ([("RENAME", A, B), ("GET", B)], b"1"),
    ([("BLPOP", B, "none", key_of_range(7, RANGES), 0.01)], None),
    ([("EVAL", UNDECLARED, 1, A), ("MGET", A, B)], [b"2", b"1"]),
    ([("MULTI",), ("INCR", A), ("EVAL", UNDECLARED, 1, A), ("EXEC",)], [2, 1]),
    ([("EVAL", "return redis.call('keys', '*')", 0)], [A.encode()]),
    ([("MULTI",), ("DBSIZE",), ("EXEC",)], [1]),
]


def test_a_bucket_gathers_itself() -> None:
    with ready_cluster() as cluster:
        for number, (commands, wanted) in enumerate(SPANNING):
            for node in cluster:
                name = f"b{number}{node.name}"
                client = node.enter(name)
                client.must("SET", A, 1)
                check(client.pipeline(commands)[-1] == wanted, commands, node.name)
                check(info(client, name)["layout"] == b"auto" and info(client, name)["together"] == 1)
        client = cluster.client(1)
        client.must("SET", A, 1)
        replies = client.pipeline([("MULTI",), ("INCR", A), ("SELECT", 1), ("INCR", B), ("EXEC",), ("COPY", B, A, "DB", 2)])
        check(replies[-2:] == [[2, "OK", 1], 1], replies)
        check(info(client, 0)["range"] == info(client, 1)["range"] == info(client, 2)["range"])


def refusal(client: Client) -> str:
    reply = client.cmd("RENAME", A, B)
    check(isinstance(reply, RespError), reply)
    check(str(reply).startswith("CROSSSLOT Keys in request don't hash to the same slot"), reply)
    return str(reply)


@labels("long")
def test_what_does_not_gather() -> None:
    with ready_cluster(args=("--gather-limit", "64KiB")) as cluster:
        client = cluster.client(0)
        client.must("MSET", *[word for i in range(40) for word in (i, "x" * 1000)])
        check(client.must("MSETNX", A, 1, B, 2) == 1)
        client.must("SELECT", 1)
        client.must("MSET", A, 1, *[word for i in range(120) for word in (i, "x" * 1000)])
        check("--gather-limit" in refusal(client) and "BUCKET SET 1 TOGETHER" in refusal(client))
        client.must("SELECT", 2)
        set_layout(client, "SPREAD", 2)
        check("SPREAD" in refusal(client))
        reader = cluster[1].enter(3)
        for name, rules in (("reader", "+@all -@write"), ("scripter", "+@read +@scripting")):
            client.must("ACL", "SETUSER", name, "on", ">secret", "~*", *rules.split())
            eventually(lambda name=name: reader.cmd("AUTH", name, "secret") == "OK", what="the user")
            reply = reader.cmd("SUNION", A, B)
            check("may not write" in str(reply), rules, reply)
        check(all("together" not in info(client, bucket) for bucket in (1, 2, 3)))
        client.must("JOB", "DEFINE", "both", "set KEY[1], 1; set KEY[2], 1; return 1")
        check(reader.must("JOB", "RUN", "both", "KEYS", 2, A, B) == 1)


@labels("long")
def test_a_few_large_values_do_not_make_a_bucket_too_large() -> None:
    with ready_cluster(args=("--gather-limit", "8MiB")) as cluster:
        client = cluster.client(0)
        for bucket, large in enumerate((1, 3)):
            client.must("SELECT", bucket)
            client.must("MSET", *[word for i in range(large) for word in (f"a{{tag}}{i}", "x" * (1 << 20))])
            client.must("MSET", *[word for i in range(2000) for word in (f"user {i}", 1)])
            check(client.cmd("MSETNX", A, 1, B, 2) == 1, bucket)


@labels("long")
def test_the_limit_is_for_each_bucket_by_itself() -> None:
    with ready_cluster(args=("--gather-limit", "64KiB")) as cluster:
        clients = [node.enter(bucket) for bucket, node in enumerate(cluster)]
        for client in clients:
            client.must("MSET", *[word for i in range(40) for word in (i, "x" * 1000)])
        cluster[0].freeze()
        for client in clients:
            client.send("SINTER", A, B)
        time.sleep(0.05)
        cluster[0].thaw()
        replies = [client.read() for client in clients]
        check(replies == [[]] * 3, replies)


@labels("long")
def test_the_cures_of_errors_work_at_once() -> None:
    with ready_cluster(args=("--gather-limit", "1KiB")) as cluster:
        clients = [node.client() for node in cluster]
        for step in range(9):
            set_layout(clients[step // 3], "SPREAD", 0)
            check("SPREAD" in refusal(clients[step % 3]))
            clients[step // 3].must("BUCKET", "SET", 0, "AUTO")
            check(clients[step % 3].cmd("SINTER", A, B) == [], step)
        client = clients[0]
        for bucket, layout in ((2, "SPREAD"), (1, "TOGETHER")):
            client.must("SELECT", bucket)
            client.must("MSET", *[word for i in range(3000) for word in (f"{{tag}}{i}", "x" * 100)])
            set_layout(client, layout, bucket)
        for _ in range(6):
            reply = client.pipeline([("MULTI",), ("SET", A, 1), ("SELECT", 2), ("SET", A, 1), ("SELECT", 1), ("EXEC",)])[-1]
            if not isinstance(reply, RespError):
                break
            if "; run " in str(reply):
                client.must(*str(reply).split("; run ")[1].split())
            else:
                check("raise gather-limit" in str(reply), reply)
                limit = int(client.must("CONFIG", "GET", "gather-limit")[1])
                for each in clients:
                    each.must("CONFIG", "SET", "gather-limit", limit * 200)
        check(reply == ["OK"] * 4, reply)


@labels("long")
def test_without_a_majority_nothing_waits_for_a_gather() -> None:
    with ready_cluster(args=("--deadline-ms", "500")) as cluster:
        cluster[1].kill9()
        cluster[2].kill9()
        for commands in ([("BRPOP", A, B, 1)], SPANNING[0][0]):
            began = time.monotonic()
            reply = cluster.client(0).pipeline(commands)[-1]
            check("CLUSTERDOWN" in str(reply), reply)
            in_time(time.monotonic() - began < 0.95, time.monotonic() - began)


@labels("long")
def test_submitted_jobs_do_not_hold_up_a_regrouping() -> None:
    with ready_cluster() as cluster:
        client, stop = cluster.client(0), threading.Event()
        client.must("JOB", "DEFINE", "count", "i = 0; while i < 8000 { i = i + 1 }; set KEY[1], number(get(KEY[1])) + 1")

        def submit(own: Client) -> int:
            count = 0
            while not stop.is_set():
                replies = own.pipeline([("JOB", "SUBMIT", "count", "KEYS", 1, A)] * 20)
                count += sum(isinstance(reply, bytes) for reply in replies)
            return count

        with ThreadPoolExecutor(6) as pool:
            submitted = [pool.submit(submit, node.client()) for node in [*cluster] * 2]
            try:
                eventually(lambda: client.must("EXISTS", A), what="the first job")
                set_layout(client, "TOGETHER")
                set_layout(client, "SPREAD")
            finally:
                stop.set()
        eventually(lambda: int(client.must("GET", A)) == sum(each.result() for each in submitted), what="all jobs")


def test_growing_changes_nothing() -> None:
    with ready_cluster(1, ("--gather-limit", "0")) as cluster:
        client = cluster.client(0)
        for bucket, (commands, _) in enumerate(SPANNING):
            client.must("SELECT", bucket)
            client.must("SET", A, 1)
            client.must_all(commands)
        client.must("SELECT", 9)
        client.must("MSET", A, 1, B, 2)
        client.must("COPY", A, f"{{{A}}}")
        client.must("SELECT", 10)
        set_layout(client, "TOGETHER", 11)
        across = [("MULTI",), ("SET", A, 1), ("SELECT", 11), ("SET", A, 1), ("SELECT", 12), ("EXEC",)]
        client.must_all(across)
        client.must("SET", "moved", 1)
        check(client.must("MOVE", "moved", 0) == 1)  # only the reply of a write waits for the fsync of its mark
        cluster[0].kill9()
        cluster[0].start()
        client = cluster.client(0)
        check("together" not in info(client, 0))
        cluster.add()
        check(all("together" in info(client, bucket) for bucket in range(len(SPANNING))))
        check("together" not in info(client, 9))
        check(len({info(client, bucket).get("range") for bucket in (0, 10, 11, 12)}) == 1)
        check(info(client, 11)["layout"] == b"together")


@labels("long")
def test_the_last_member_behaves_as_one_node_at_once() -> None:
    with ready_cluster(2) as cluster:
        client = cluster.client(0)
        set_layout(client, "SPREAD")
        refusal(client)
        client.must("SET", A, 1)
        eventually(lambda: cluster[0].run("member", "remove", cluster[1].name).code == 0, what="the removal")
        deadline = time.monotonic() + 60
        while len(client.must("CLUSTER", "NODES").splitlines()) > 1:  # no sleep: the groups change right after the table
            check(time.monotonic() < deadline, "the other member stays")
        client.must("RENAME", A, B)


@labels("long")
def test_nobody_joins_an_old_folder_before_its_upgrade() -> None:
    root = temp_folder()
    subprocess.run(["tar", "-C", root, "-xJf", f"{SOURCE}/tests/golden/folder/0.7.0-stopped.tar.xz"], check=True)
    os.mkdir(f"{root}/data/identity.new")  # the node cannot record the new level
    with Cluster(0, settle=False) as cluster, ThreadPoolExecutor() as pool:
        first = cluster.add(data=f"{root}/data", start=False)
        first.member, first.args = True, []
        first.start()
        second = cluster.add(start=False)
        started = pool.submit(second.start)
        eventually(lambda: started.done() or (second.process and "waiting to join" in second.stderr()), what="an answer")
        os.rmdir(f"{root}/data/identity.new")
        started.result()
        check("together" in info(first.client()) and "BUCKET SET" in second.stderr(), second.stderr())


@labels("long")
def test_each_gather_is_waited_for_anew() -> None:
    """Commands wait for one gather for at most 20 seconds."""
    if not LONG:
        skip("needs DURAMEN_LONG=1")
    with ready_cluster() as cluster:
        client, end = cluster.client(0), time.monotonic() + 22
        while time.monotonic() < end:
            client.must("SINTER", A, B)
            set_layout(client, "SPREAD")
            client.must("BUCKET", "SET", 0, "AUTO")


@labels("long")
def test_a_joining_node_is_told_of_paused_moves() -> None:
    with ready_cluster(1) as cluster, ThreadPoolExecutor() as pool:
        cluster.client(0).must("MSETNX", A, 1, B, 2)
        check(cluster[0].run("move", "pause").code == 0)
        second = cluster.add(start=False)
        started = pool.submit(second.start)
        try:
            eventually(lambda: second.process and "duramen move resume" in second.stderr(), what="the reason")
        finally:
            check(cluster[0].run("move", "resume").code == 0)
        started.result()
        check("together" in info(cluster.client(1)))


@labels("long")
def test_without_disk_space_nothing_is_gathered_and_nobody_joins() -> None:
    folder = small_disk()
    with Cluster(0, ranges=RANGES, args=["--memory", "16MiB"], settle=False) as cluster:
        first = cluster.add(data=os.path.join(folder, "data"))
        client = first.client()
        client.must_all([("SET", i, os.urandom(200000)) for i in range(20)])
        client.must("MSETNX", A, 1, B, 2)
        eventually(lambda: first.status()["wal"]["bytes"] > 128 << 20, what="the log has grown")
        with open(f"{folder}/ballast", "wb") as ballast:
            def leave_two_mib() -> bool:
                """The node may allocate a WAL file after the free space is measured."""
                with contextlib.suppress(OSError):
                    os.posix_fallocate(ballast.fileno(), os.path.getsize(ballast.name), shutil.disk_usage(folder).free - (2 << 20))
                return shutil.disk_usage(folder).free <= 2 << 20
            eventually(leave_two_mib, what="the disk is nearly full")
        eventually(lambda: first.status()["members"][0].get("load", {}).get("disk_free", 1 << 30) < 4 << 20, what="the report of the disk")
        second = cluster.add(start=False)
        with contextlib.suppress(NodeExited):
            second.start()
        check(not second.alive() and "lacks the disk space to gather bucket 0" in second.stderr(), second.stderr())
        client.must("BUCKET", "SET", 0, "SPREAD")
        second.start()
        client.must("BUCKET", "SET", 0, "AUTO")
        check("free some" in refusal(client), refusal(client))
        check(client.cmd("BUCKET", "SET", 0, "TOGETHER").word == "OOM")
        os.unlink(f"{folder}/ballast")
        eventually(lambda: client.cmd("BUCKET", "SET", 0, "TOGETHER") == "OK", what="the room")
        eventually(lambda: client.cmd("RENAME", A, B) == "OK", what="the gather")


main()
