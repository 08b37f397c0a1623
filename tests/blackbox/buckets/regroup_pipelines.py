#!/usr/bin/env python3
"""Pipelines, transactions and blocked clients while their bucket is gathered or spread."""

import os
import sys
import threading
import time
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, RespError, check, eventually, key_of_range, main  # noqa: E402
from lib import Client  # noqa: E402

TEST_LABELS = ["long", "spread"]

RANGES = 8
A, B = key_of_range(2, RANGES), key_of_range(5, RANGES)
READ_ARGUMENT = "redis.call('incr', KEYS[1]) return ARGV[1] and redis.call('get', ARGV[1])"


def info(client: Client, bucket: object) -> dict[bytes, object]:
    reply = client.must("BUCKET", "INFO", bucket)
    return dict(zip(reply[::2], reply[1::2], strict=True))


def await_layout(client: Client, bucket: object, together: bool) -> None:
    def is_there() -> bool:
        found = info(client, bucket)
        return found[b"regrouping"] == 0 and (b"together" in found) == together
    eventually(is_there, what="the end of the regrouping")


def ready_cluster(count: int = 3, args: tuple[str, ...] = ()) -> Cluster:
    cluster = Cluster(count, ranges=RANGES, args=args)
    for node in cluster:
        eventually(lambda node=node: node.client().cmd("BUCKET", "SET", 15, "AUTO") == "OK", what="the level")
    return cluster


def is_error(reply: object, word: str) -> bool:
    return isinstance(reply, RespError) and reply.word == word


def moves(cluster: Cluster, verb: str) -> None:
    check(cluster[0].run("move", verb).code == 0)


def test_a_pop_waits_for_the_gather() -> None:
    with ready_cluster() as cluster:
        client, gone, patient = (cluster.client(i) for i in range(3))
        client.must("SET", "x", 1)
        moves(cluster, "pause")
        client.must("BUCKET", "SET", 0, "TOGETHER")
        gone.send("BRPOP", A, B, 0)
        patient.send("BRPOP", A + "x", B + "x", "y", 2)
        time.sleep(0.2)
        gone.close()
        time.sleep(1.8)
        client.must("RPUSH", A, "job")
        moves(cluster, "resume")
        await_layout(client, 0, True)
        began = time.monotonic()
        check(patient.read() is None and time.monotonic() - began < 1.5, "the timeout began after the gather")
        check(client.must("LLEN", A) == 1, "the job was popped for a client that had gone")


def test_later_commands_stay_later() -> None:
    cases: list[tuple[tuple[object, ...], object]] = [
        (("SORT", "list", "GET", "w_*"), [b"3", b"2", b"1"]),
        (("SORT_RO", "list", "BY", "w_*"), [b"3", b"2", b"1"]),
        (("SORT", "list", "BY", "w_*", "GET", "w_*", "STORE", "{list}"), 3),
        (("EVAL", "return redis.call('mget', 'w_1', 'w_2', 'w_3')", 1, "list"), [b"3", b"2", b"1"]),
    ]
    with ready_cluster() as cluster:
        for number, (command, wanted) in enumerate(cases):
            for node in cluster:
                client = node.enter(f"b{number}{node.name}")
                client.must("MSET", "w_1", 3, "w_2", 2, "w_3", 1)
                client.must("RPUSH", "list", 1, 2, 3)
                replies = client.pipeline([command, ("DEL", "w_1", "w_2", "w_3"), ("LRANGE", "{list}", 0, -1)])
                check(replies == [wanted, 3, [b"1", b"2", b"3"] if wanted == 3 else []], command, replies)


def test_known_scripts_are_overtaken() -> None:
    with ready_cluster() as cluster:
        for node in cluster:
            client = node.enter(node.name)
            before = node.metric("duramen_forwarded_total")
            check(client.pipeline([("EVAL", READ_ARGUMENT, 1, f"k{i}") for i in range(500)]) == [None] * 500)
            check(node.metric("duramen_forwarded_total") - before < 150, "the scripts were sent one by one")
            client.must("SET", B, "early")
            # the MGET puts the script in flight, even on the node that leads its range
            client.must_all([("MGET", A, B), ("EVAL", READ_ARGUMENT, 1, A)])
            replies = client.pipeline([("MGET", A, B), ("EVAL", READ_ARGUMENT, 1, A, B), ("SET", B, "late"), ("GET", A)])
            refused = is_error(replies[1], "TRYAGAIN")
            check(replies[2:] == ["OK", b"1"] if refused else replies[1:] == [b"early", "OK", b"2"], replies)
            await_layout(client, node.name, True)


def while_regrouping(cluster: Cluster, work: Callable[[Client], None], layouts: tuple[str, ...]) -> None:
    """Repeats `work` through each node while bucket 0 gets the layouts."""
    stop, failures = threading.Event(), []

    def repeat(client: Client) -> None:
        try:
            while not stop.is_set():
                work(client)
        except Exception as error:  # noqa: BLE001
            failures.append(error)
    threads = [threading.Thread(target=repeat, args=(node.client(),)) for node in cluster]
    for thread in threads:
        thread.start()
    client = cluster.client(0)
    try:
        for layout in layouts:
            client.must("BUCKET", "SET", 0, layout)
            await_layout(client, 0, layout != "SPREAD")
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    check(not failures, failures)


def test_commands_in_flight_follow_the_keys() -> None:
    keyless = ("EVAL", f"return redis.call('incr', '{B}')", 0)

    def run_scripts(client: Client) -> None:
        key = f"{{{B}}}{id(client)}"
        replies = client.pipeline([keyless, ("MULTI",), keyless, ("EXEC",)])
        check(isinstance(replies[0], int) and isinstance(replies[3][0], int), replies)
        replies = client.pipeline([("SET", key, "early"), ("EVAL", READ_ARGUMENT, 1, A), ("EVAL", READ_ARGUMENT, 1, A, key),
                                   ("SET", key, "late")])
        check(replies[1] is None and replies[2] != b"late", replies)

    def count_keys(client: Client) -> None:
        reply = client.pipeline([("MULTI",), ("DBSIZE",), ("EXEC",)])[-1]
        check(is_error(reply, "EXECABORT") or isinstance(reply[0], int), reply)

    with ready_cluster() as cluster:
        cluster.client(0).must("BUCKET", "SET", 0, "SPREAD")
        while_regrouping(cluster, run_scripts, ("TOGETHER", "SPREAD") * 6)
        while_regrouping(cluster, count_keys, ("AUTO", "SPREAD") * 6)
        client, blocked = cluster.client(0), cluster.client(1)
        blocked.must("BUCKET", "SET", 0, "AUTO")
        blocked.send("BLPOP", A + "x", B + "x", "y", 0)
        await_layout(client, 0, True)
        time.sleep(0.2)
        client.must("BUCKET", "SET", 0, "SPREAD")
        reply = blocked.read()
        check(is_error(reply, "CROSSSLOT") and "BUCKET SET 0 AUTO" in str(reply), reply)


def test_who_does_not_gather() -> None:
    script = ("EVAL", f"redis.call('get', '{A}') return redis.call('get', '{B}')", 0)
    with ready_cluster() as cluster:
        admin = cluster.client(0)
        admin.must("RPUSH", "list", *range(9))
        admin.must("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read")
        for node in cluster:
            client, reader = node.client(), node.client()
            client.must("CLUSTER", "SLOTS")
            replies = client.pipeline([script, ("MULTI",), script, ("EXEC",)])
            check(is_error(replies[0], "CROSSSLOT") and is_error(replies[3][0], "CROSSSLOT"), replies)
            reader.must("AUTH", "reader", "secret")
            reply = reader.cmd("SORT_RO", "list", "BY", "w_*")
            check(is_error(reply, "CROSSSLOT"), node.name, reply)
        await_layout(admin, 0, False)


def test_scripts_in_multi_mark_their_bucket() -> None:
    first, second = (("EVAL", f"return redis.call('incr', '{key}')", 0) for key in (A, B))
    with ready_cluster(1, ("--gather-limit", "0")) as cluster:
        client = cluster.client(0)
        for bucket, commands in enumerate(([("INCR", A), second], [first, second], [("INCR", A), first])):
            client.must("SELECT", bucket)
            client.must_all([("MULTI",), *commands, ("EXEC",)])
        cluster.add()
        check([b"together" in info(client, bucket) for bucket in range(3)] == [True, True, False])


def test_a_gather_that_takes_too_long() -> None:
    script = ("EVAL", READ_ARGUMENT, 1, A, B)
    with ready_cluster() as cluster:
        clients = [node.client() for node in cluster]
        clients[0].must("SET", "x", 1)
        moves(cluster, "pause")
        clients[0].must("BUCKET", "SET", 0, "TOGETHER")
        began = time.monotonic()
        for client in clients:
            client.send(*script)
        for client in clients:
            check(is_error(client.read(), "TRYAGAIN") and time.monotonic() - began < 25)
        for client in clients:
            reply = client.pipeline([("MULTI",), ("INCR", A), script, ("EXEC",)])[-1]
            check(is_error(reply, "TRYAGAIN"), reply)
        check(clients[0].must("GET", A) is None)


main()
