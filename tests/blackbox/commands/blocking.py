#!/usr/bin/env python3
"""Clients that wait for keys: on one node, through any of three, and while nodes come and go."""

import json
import os
import resource
import socket
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import STAY_SPREAD, Cluster, Failures, RespError, check, eventually, key_of_range, main, number  # noqa: E402
from lib import Node, encode, labels  # noqa: E402

TEST_LABELS = ["io"]


def blocked(node):
    with node.client() as client:
        return int(client.cmd("INFO", "clients").split(b"blocked_clients:")[1].split()[0])


def waiter(node, *command, bucket=None):
    """A client that waits, when this returns."""
    client, before = node.client(), blocked(node)
    if bucket is not None:
        client.must("SELECT", bucket)
    client.id = client.must("CLIENT", "ID")
    client.send(*command)
    eventually(lambda: blocked(node) > before, what="it waits")
    return client


def staying(cluster):
    return sum(node.metric("duramen_waiting_commands") for node in cluster.running() if not node.frozen)


def expect(got, wanted):
    check(got == wanted, got, "instead of", wanted)


def is_error(reply, word):
    check(isinstance(reply, RespError) and word in str(reply), reply, "instead of", word)


# ---- what holds on one node, and through any; all keys have one hash tag


def in_the_order_of_their_coming(nodes):
    line = [waiter(nodes[i % len(nodes)], "BLPOP", "{q}none", "{q}", 0) for i in range(5)]
    client = nodes[-1].client()
    expect(client.cmd("RPUSH", "{q}", *range(6)), 6)
    expect(client.cmd("LRANGE", "{q}", 0, -1), [b"5"])
    expect([each.read() for each in line], [[b"{q}", b"%d" % i] for i in range(5)])
    client.must("DEL", "{q}")


def however_the_key_comes(nodes):
    client = nodes[0].client()
    client.must("RPUSH", "{q}from", "1")
    for command in (("COPY", "{q}from", "{q}"), ("SORT", "{q}from", "STORE", "{q}"),
                    ("RESTORE", "{q}", 0, client.must("DUMP", "{q}from")), ("RENAME", "{q}from", "{q}")):
        one = waiter(nodes[-1], "BRPOP", "{q}", 0)
        client.must(*command)
        expect(one.read(), [b"{q}", b"1"])
    chain = [waiter(nodes[i % len(nodes)], "BLMOVE", "{q}%d" % i, "{q}%d" % (i + 1), "LEFT", "LEFT", 0) for i in (2, 1, 0)]
    client.must("RPUSH", "{q}0", "x")
    expect([each.read() for each in chain] + [client.cmd("LPOP", "{q}3")], [b"x"] * 4)


def other_types_are_passed_over(nodes):
    client = nodes[0].client()
    for_list = waiter(nodes[-1], "BLMPOP", 0, 2, "{q}", "{q}list", "LEFT", "COUNT", 5)
    for_zset = waiter(nodes[-1], "BZPOPMAX", "{q}", 0)
    client.must("ZADD", "{q}", 1, "low", 2, "high")
    expect(for_zset.read(), [b"{q}", b"high", b"2"])
    client.must("RPUSH", "{q}list", "a", "b")
    expect(for_list.read(), [b"{q}list", [b"a", b"b"]])
    is_error(client.cmd("BLPOP", "{q}", 0), "WRONGTYPE")
    client.must("DEL", "{q}")


def commands_behind_it_wait(nodes):
    client = nodes[-1].client()
    client.send_raw(b"".join(encode(command) for command in (
        ("SET", "{q}n", 1), ("BLPOP", "{q}", 0), ("INCR", "{q}n"), ("BLPOP", "{q}", 0.01), ("DEL", "{q}n"))))
    expect(client.read(), "OK")
    eventually(lambda: blocked(nodes[-1]) == 1)
    expect(nodes[0].client().pipeline([("GET", "{q}n"), ("RPUSH", "{q}", "x")]), [b"1", 1])
    expect([client.read() for _ in range(4)], [[b"{q}", b"x"], 2, None, 1])


def waits_end(nodes):
    client = nodes[-1].client()
    began = time.monotonic()
    expect(client.cmd("BRPOPLPUSH", "{q}", "{q}to", 0.05), None)
    check(time.monotonic() - began >= 0.05, "too early")
    one = waiter(nodes[-1], "BLPOP", "{q}", 0)
    check(b"flags=b" in client.cmd("CLIENT", "LIST", "ID", one.id))
    expect([client.cmd("CLIENT", "UNBLOCK", one.id, "ERROR"), client.cmd("CLIENT", "UNBLOCK", one.id)], [1, 0])
    is_error(one.read(), "UNBLOCKED")
    expect(client.pipeline([("MULTI",), ("BLPOP", "{q}", 0), ("EXEC",)])[-1], [None])
    status, _, body = nodes[-1].http("POST", "/txn", json.dumps({"then": [["BLPOP", "{q}", "0"]]}))
    check(status == 200 and b"null" in body, status, body)


def nothing_is_popped_for_who_has_gone(nodes):
    client = nodes[-1].client()
    killed = waiter(nodes[-1], "BLPOP", "{q}", 0)
    expect(client.pipeline([("CLIENT", "KILL", "ID", killed.id), ("RPUSH", "{q}", "x"), ("LPOP", "{q}")]), [1, 1, b"x"])
    closed, halved = (waiter(nodes[-1], "BLPOP", "{q}", 0) for _ in range(2))
    closed.close()
    eventually(lambda: blocked(nodes[-1]) == 1)
    verbose = nodes[-1].client()
    verbose.send_raw(encode(("BLPOP", "{q}", 0)) + encode(("SET", "{q}behind", "v" * 1000)) * 1000)
    eventually(lambda: blocked(nodes[-1]) == 2)
    verbose.close()
    halved.send("SET", "{q}behind", 1)
    halved.socket.shutdown(socket.SHUT_WR)
    check(halved.closed_by_server())
    eventually(lambda: blocked(nodes[-1]) == 0)
    expect(client.pipeline([("RPUSH", "{q}", "x"), ("LPOP", "{q}"), ("EXISTS", "{q}behind")]), [1, b"x", 0])


def once(nodes):
    client = nodes[0].client()
    expect(client.cmd("DURAMEN.ONCE", "me", 1, "BLPOP", "{q}", 0.001), None)
    both = [waiter(node, "DURAMEN.ONCE", "me", 2, "BLPOP", "{q}", 0) for node in (nodes[0], nodes[-1])]
    client.must("RPUSH", "{q}", "x", "y")
    expect([each.read() for each in both], [[b"{q}", b"x"]] * 2)
    expect(client.cmd("LPOP", "{q}"), b"y")


def buckets(nodes):
    client = nodes[0].client()
    client.must("BUCKET", "CREATE", "doomed", "MODE", "leader")
    one = waiter(nodes[-1], "BLPOP", "{q}", 0, bucket="doomed")
    client.must("BUCKET", "DROP", "doomed")
    is_error(one.read(), "dropped")
    for mode in ("directory", "quorum"):
        client.must("BUCKET", "CREATE", mode, "MODE", mode)
        client.must("SELECT", mode)
        is_error(client.cmd("BLPOP", "{q}", 0), "NOTINMODE")


EVERYWHERE = (in_the_order_of_their_coming, however_the_key_comes, other_types_are_passed_over, commands_behind_it_wait,
              waits_end, nothing_is_popped_for_who_has_gone, once, buckets)


@labels("quick", "epoll")
def test_who_waits_leaves_room():
    with Node(args=("--connections", "20")) as node:
        def is_refused(count):
            late = node.client()
            eventually(lambda: b"rejected_connections:%d" % count in watcher.cmd("INFO", "stats"))
            is_error(late.read(), "max number of clients")

        watcher = node.client()
        line = [node.client() for _ in range(19)]
        expect([client.cmd("PING") for client in line], ["PONG"] * 19)
        is_refused(1)
        for client in line:
            client.send("BLPOP", "q", 0)
        eventually(lambda: b"blocked_clients:19" in watcher.cmd("INFO", "clients"))
        more = [node.client() for _ in range(2)]
        expect([client.cmd("PING") for client in more], ["PONG"] * 2)
        is_refused(2)


@labels("quick", "epoll")
def test_on_one_node():
    with Node() as node:
        for each in EVERYWHERE:
            each([node])
        client = node.client()
        one = waiter(node, "BLPOP", *("key%d" % i for i in range(100)), 0)
        client.must("RPUSH", "key77", "x")
        expect(one.read(), [b"key77", b"x"])
        is_error(client.cmd("BLPOP", *range(16385), 0), "16384 keys")
        one = waiter(node, "BLPOP", "q", 0)
        expect(node.term(), 0)
        check(one.closed_by_server())


@labels("long", "spread")
def test_through_three_nodes():
    with Cluster(3, ranges=4, args=STAY_SPREAD) as cluster:
        for each in EVERYWHERE:
            each(cluster.nodes)
        is_error(cluster.client(1).cmd("BLPOP", key_of_range(1, 4), key_of_range(2, 4), 0), "CROSSSLOT")
        eventually(lambda: staying(cluster) == 0)


@labels("long")
def test_who_waits_is_not_idle():
    with Node(args=("--idle-timeout", "1")) as node:
        one = waiter(node, "BLPOP", "q", 0)
        check(node.client().closed_by_server() and node.client().closed_by_server())
        node.client().must("RPUSH", "q", "x")
        expect(one.read(), [b"q", b"x"])
        began = time.monotonic()
        check(one.closed_by_server() and time.monotonic() - began > 0.5, "its wait has counted as idle")


# ---- nodes come and go


@labels("long", "spread")
def test_a_single_node_is_joined():
    with Cluster(1, ranges=4) as cluster:
        keys = [key_of_range(i + 1, 4) for i in range(4)]
        line = [waiter(cluster[0], "BLPOP", key, 0) for key in keys]
        spread = waiter(cluster[0], "BLPOP", keys[0], keys[1], 0)
        cluster.add()
        cluster.add()
        cluster.settle(60)
        for key, one in zip(keys + keys[1:2], line + [spread]):
            cluster.client(2).must("RPUSH", key, "x")
            expect(one.read()[1], b"x")


@labels("long")
def test_places_are_kept_and_the_dead_get_nothing():
    with Cluster(3, ranges=4) as cluster:
        for end in (lambda node: node.kill9(), lambda node: node.term()):
            eventually(lambda: cluster[2].run("leader", "transfer", "n3") and cluster.leaders()["n3"] == 4)
            dead = waiter(cluster[2], "BLPOP", "q", 0)
            line = [waiter(cluster[i % 2], "BLPOP", "q", 0) for i in range(6)]
            end(cluster[2])
            check(dead.closed_by_server())
            eventually(lambda: staying(cluster) == 6)
            cluster.client(0).must("RPUSH", "q", *range(6))
            expect([int(each.read()[1]) for each in line], list(range(6)))
            cluster[2].start()
            cluster.settle(60)
        eventually(lambda: cluster[0].run("leader", "transfer", "n1") and cluster.leaders()["n1"] == 4)
        dead = waiter(cluster[2], "BLPOP", "q", 0)
        cluster[2].kill9()
        eventually(lambda: staying(cluster) == 0)
        expect(cluster.client(1).pipeline([("RPUSH", "q", "x"), ("LLEN", "q")]), [1, 1])


def queues_outlive(go, back):
    """The clients of the first node get every job once, and no error."""
    with Cluster(3, ranges=4) as cluster:
        keys = [key_of_range(i + 1, 4) for i in range(4)]
        pushed, taken, errors, stopping = [], [], Failures(), threading.Event()

        def produce(key):
            client = cluster.client(0)
            while not stopping.wait(0.002):
                job = b"%s:%d" % (key.encode(), len(pushed))
                began, reply = time.monotonic(), client.cmd("RPUSH", key, job)
                errors.add(began, reply) if isinstance(reply, RespError) else pushed.append(job)

        def consume(key, timeout):
            client, began = cluster.client(0, timeout=600), time.monotonic()
            while (reply := client.cmd("BLPOP", key, timeout)) != [key.encode(), b"end"]:
                if reply is not None:
                    errors.add(began, reply) if isinstance(reply, RespError) else taken.append(reply[1])
                began = time.monotonic()

        producers = [threading.Thread(target=produce, args=(key,), daemon=True) for key in keys]
        consumers = [threading.Thread(target=consume, args=(key, t), daemon=True) for key in keys for t in (0, 0, 0.002)]
        for thread in producers + consumers:
            thread.start()

        def go_on():
            wanted = len(taken) + 200
            eventually(lambda: errors or len(taken) >= wanted)
            errors.check()

        for i in range(int(number("CLUSTER_ROUNDS", 4))):
            victim = cluster[1 + i % 2]
            cluster[0].run("leader", "transfer", victim.name)
            go_on()
            go(victim)
            go_on()
            back(victim)
            cluster.settle(60)
        stopping.set()
        for thread in producers:
            thread.join()
        for key in keys:
            cluster.client(0).must("RPUSH", key, "end", "end", "end")
        for thread in consumers:
            thread.join(60)
        errors.check()
        check(sorted(taken) == sorted(pushed), len(taken), len(pushed))


@labels("long", "spread")
def test_leaders_are_killed():
    queues_outlive(lambda node: node.kill9(), lambda node: node.start())


@labels("long", "spread")
def test_leaders_hang():
    queues_outlive(lambda node: node.freeze(), lambda node: node.thaw())


@labels("long")
def test_thousands_cost_no_time():
    count, seconds = int(number("WAITERS", 10000)), 5
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    count = min(count, most // 2)
    with Cluster(3, ranges=4, args=("--connections", count)) as cluster:
        def shares():
            before = [node.processor_seconds() for node in cluster]
            time.sleep(seconds)
            return [(node.processor_seconds() - used) / seconds for node, used in zip(cluster, before)]

        eventually(lambda: cluster[0].run("leader", "transfer", "n1") and cluster.leaders()["n1"] == 4)
        without = shares()
        line = [cluster.client(1) for _ in range(count)]
        for i, client in enumerate(line):
            client.send("BLPOP", "q", 0 if i % 2 else 3600)
        eventually(lambda: blocked(cluster[1]) == count)
        waiting = shares()
        print("shares of a processor: %s without, %s with %d clients that wait" % (without, waiting, count))
        check(all(now - before <= 0.01 for now, before in zip(waiting, without)), without, waiting)
        cluster[0].kill9()
        cluster.client(2).must("RPUSH", "q", *range(count))
        expect(sorted(int(client.read()[1]) for client in line), list(range(count)))


main()
