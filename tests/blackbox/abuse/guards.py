#!/usr/bin/env python3
"""Beside each abuse newcomers get in, a client that was there is answered, memory stays within what is set, and all of
it is given back. No time is judged here: timed.py does that."""

import signal
import time

import abuses
import tls_abuses
from abuses import BEARER, CLIENT_MEMORY, HTTP_PLACES, PASSWORD, STRANGERS_BUDGET, TWO, Target, head, info
from cluster import Cluster
from lib import Node, RespError, check, eventually, labels, main

TEST_LABELS = ["io"]


def withstand(node, catalogue, locked, most):
    with node.client() as client:
        if locked:
            client.must("AUTH", PASSWORD)
        before = info(client, "mem_clients_normal")
        kept = node.http_connection()
        for abuse in catalogue:
            began = time.monotonic()
            print(" ", abuse.__name__, end=" ", flush=True)
            with Target(node, size=3000, crowd=100) as target:
                if locked:  # strangers do not push it out
                    kept.request("GET", "/kv/absent", headers=BEARER)
                    check(kept.getresponse().read())
                next(abuse(target))
                abuses.newcomers_get_in(node, locked)
                if catalogue is tls_abuses.ALL:
                    tls_abuses.newcomers_get_in(node)
                used = info(client, "mem_clients_normal") - before
                check(used < most, abuse.__name__, "bytes of clients' memory", used)
            abuses.all_is_given_back(client, before)
            print("%.1f s, %d KiB" % (time.monotonic() - began, used >> 10))
        kept.close()
    check(node.term() == 0, node.stderr()[-2000:])


def test_strangers():
    """Each door has its budget, and one stranger may be over it with what the loop has received."""
    with Node(args=abuses.LOCKED) as node:
        withstand(node, abuses.STRANGERS, True, 2 * STRANGERS_BUDGET + (2 << 20))


@labels("long")
def test_strangers_whose_input_arrives_at_once():
    with Node(args=abuses.LOCKED) as node, node.client() as client, Target(node, 0) as target:
        client.must("AUTH", PASSWORD)
        node.signal(signal.SIGSTOP)
        next(abuses.much_behind_a_guess(target))
        node.signal(signal.SIGCONT)
        most = max(info(client, "mem_clients_normal") for _ in range(2000))
        check(most < 2 * STRANGERS_BUDGET, "bytes of clients' memory", most)


@labels("long")
def test_strangers_at_the_ports_of_tls():
    with tls_abuses.node() as node:
        withstand(node, tls_abuses.ALL, True, CLIENT_MEMORY // 2 + 2 * STRANGERS_BUDGET)


def test_slow_clients_without_a_password():
    with Node(args=abuses.LIMITS) as node:
        withstand(node, abuses.SLOW, False, CLIENT_MEMORY + (8 << 20))


def test_heavy_commands():
    with Node(args=abuses.LIMITS) as node:
        withstand(node, abuses.HEAVY, False, CLIENT_MEMORY)


def test_the_first_right_password_gets_in_among_guesses():
    with Node(args=abuses.LOCKED) as node, Target(node, 0) as target:
        guesses = [target.dial(target.http) for _ in range(30)]
        for i, one in enumerate(guesses):
            one.sendall(head("GET", "/status", "Authorization: Bearer guess%d" % i))
        abuses.newcomers_get_in(node, True)
        for one in guesses[:5] + guesses[-5:]:
            one.shutdown(1)  # or its answer is held back
            check(one.recv(12)[9:] in (b"401", b"429"))


@labels("long")
def test_health_is_told_when_all_places_are_streams():
    with Node() as node, Target(node, 0) as target:
        for i in range(HTTP_PLACES):
            target.dial(target.http, TWO[i % 2]).sendall(head("GET", "/subscribe?channel=c"))
        for one in target.held:
            check(one.recv(12) == b"HTTP/1.1 200")
        abuses.newcomers_get_in(node, False, healthy_only=True)
        status, fields, _ = node.http("GET", "/kv/absent")
        check(status == 503 and fields["connection"] == "close", status, fields)
        target.keep(0)
        eventually(lambda: node.http("GET", "/kv/absent")[0] == 404, what="places come free")


def sliced_commands_mean_the_same(client, other):
    keys = ["{w}%d" % i for i in range(1000)]
    client.must("MSET", *(word for key in keys[::2] for word in (key, "v")))
    for written in (None, keys[0], keys[1], keys[500], keys[-1], None):
        check(client.pipeline([["WATCH", *keys, *keys[:300]], ["PING"]]) == ["OK", "PONG"])
        if written:
            other.must("SET", written, "w")
        replies = client.pipeline([["MULTI"], ["SET", "{w}", "x"], ["EXEC"]])
        check(replies[2] == (None if written else ["OK"]), written, replies)
    # the same keys again, while the first watches are still being freed
    check(client.pipeline([["WATCH", *keys], ["UNWATCH"], ["WATCH", keys[0]]]) == ["OK"] * 3)
    other.must("SET", keys[0], "again")
    check(client.pipeline([["MULTI"], ["EXEC"]])[1] is None)

    names = [key.encode() for key in keys]
    client.send("SUBSCRIBE", *names)
    client.send("PING")
    check([client.read() for _ in names] == [[b"subscribe", name, i + 1] for i, name in enumerate(names)])
    check(client.read() == [b"pong", b""] and other.cmd("PUBLISH", names[-1], "m") == 1)
    check(client.read() == [b"message", names[-1], b"m"])
    client.send("UNSUBSCRIBE", *names[:400])
    client.send("UNSUBSCRIBE")
    check([client.read() for _ in names] == [[b"unsubscribe", name, 999 - i] for i, name in enumerate(names)])
    client.send("PSUBSCRIBE", *names)
    check([client.read() for _ in names][-1][2] == 1000 and client.cmd("RESET") == "RESET")
    other.must("PUBLISH", names[-1], "unheard")
    check(client.cmd("GET", "{w}") == b"x")
    eventually(lambda: other.cmd("PUBSUB", "NUMPAT") == 0, what="the patterns are forgotten")


def test_sliced_commands_mean_the_same():
    with Node(args=["--client-memory", "4MiB"]) as node, node.client() as client, node.client() as other:
        sliced_commands_mean_the_same(client, other)
        client.must("WATCH", "kept")
        reply = client.cmd("WATCH", *range(40000))
        check(isinstance(reply, RespError) and reply.word == "OOM", reply)
        check(client.pipeline([["MULTI"], ["EXEC"]])[1] is None, "the transaction ran without its WATCH")


@labels("long")
def test_through_three_nodes():
    with Cluster(3, args=abuses.LIMITS) as cluster:
        for i, node in enumerate(cluster):
            with node.client() as client, cluster[i - 1].client() as other:
                client.must("FLUSHALL")
                sliced_commands_mean_the_same(client, other)
        withstand(cluster[2], abuses.HEAVY, False, CLIENT_MEMORY)


@labels("long")
def test_the_body_of_a_refused_stranger_is_not_waited_for():
    with Node(args=abuses.LOCKED) as node, Target(node, 0) as target:
        one = target.dial(target.http)
        one.sendall(head("PUT", "/kv/k", "Content-Length: 16000000") + b"x" * 1000000)
        check(one.recv(12) == b"HTTP/1.1 401")


if __name__ == "__main__":
    check(abuses.allow_many_files() >= 4096, "ulimit -n is too low for these tests")
    main()
