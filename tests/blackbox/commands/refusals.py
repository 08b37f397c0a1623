#!/usr/bin/env python3
"""A refused command must not change the meaning of the commands behind it on the same connection."""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, RespError, check, eventually, main  # noqa: E402
from lib import Node, labels  # noqa: E402


def expect(client, commands, replies):
    """Sends commands separated by ';' as a pipeline. An error is compared by its first word."""
    got = client.pipeline(command.split() for command in commands.split(";"))
    got = [reply.word if isinstance(reply, RespError) else reply for reply in got]
    check(got == replies, commands, got, "instead of", replies)


def make_unsure_of_users(cluster):
    """Leaves the first node with an uncommitted change of a user, and the other two frozen."""
    first = cluster[0]
    eventually(lambda: first.client().cmd("ACL", "SETUSER", "other", "on") == "OK", what="the level rises")
    first.run("leader", "transfer", first.name)
    eventually(lambda: first.status()["meta"]["leader"] == first.name, what="the first node leads range 0")
    admin = first.client()
    cluster[1].freeze()
    cluster[2].freeze()
    admin.send("ACL", "SETUSER", "other", "off")
    admin.read()
    first.freeze()
    time.sleep(0.8)  # the fault itself: a node that has stood still for 0.5 s asks for the users again
    first.thaw()
    eventually(lambda: "TRYAGAIN" in str(admin.cmd("PING")), what="the first node refuses commands")


def test_a_node_that_is_unsure_of_its_users():
    with Cluster(3, ranges=1) as cluster:
        node = cluster[0]
        execs, discards, resets, begins, selects, names, silent = (node.client() for _ in range(7))
        watches, repeats, differs = (node.client() for _ in range(3))
        for client in (execs, discards, resets):
            expect(client, "MULTI; INCR never", ["OK", "QUEUED"])
        make_unsure_of_users(cluster)
        new = node.client()
        expect(execs, "EXEC", ["EXECABORT"])
        expect(discards, "DISCARD", ["OK"])
        expect(resets, "RESET", ["RESET"])
        expect(begins, "MULTI; INCR never", ["OK", "TRYAGAIN"])
        expect(new, "SELECT 3; MULTI; INCR never", ["OK", "OK", "TRYAGAIN"])
        expect(selects, "SELECT 3", ["OK"])
        expect(names, "SELECT named", ["TRYAGAIN"])
        for client in (watches, repeats, differs):
            expect(client, "WATCH k", ["TRYAGAIN"])
        silent.send("CLIENT", "REPLY", "OFF")
        silent.send("PING")
        expect(silent, "CLIENT REPLY ON", ["OK"])
        cluster[1].thaw()
        cluster[2].thaw()
        cluster.wait_writable(node, 60)
        for client in (execs, discards, resets):
            expect(client, "PING", ["PONG"])
        for client in (begins, new):
            expect(client, "INCR never; EXEC", ["QUEUED", "EXECABORT"])
        expect(selects, "SET three 3", ["OK"])
        expect(new, "GET three", [b"3"])
        expect(names, "INCR never; FLUSHDB; SELECT 0; EXISTS never three", ["ERR", "ERR", "OK", 0])
        expect(watches, "MULTI; INCR k; EXEC; MULTI; INCR k; EXEC", ["OK", "QUEUED", "EXECABORT", "OK", "QUEUED", [1]])
        expect(differs, "WATCH other; MULTI; INCR k; EXEC", ["OK", "OK", "QUEUED", None])
        expect(repeats, "WATCH k; MULTI; INCR k; EXEC", ["OK", "OK", "QUEUED", [2]])


def test_a_user_without_a_free_connection():
    with Node() as node, node.client() as admin:
        admin.must("ACL", "SETUSER", "default", "maxconnections:1")
        with node.client() as late:
            expect(late, "SELECT 2; MULTI; INCR never", ["OK", "OK", "QUOTA"])
            expect(late, "EXEC; MULTI; INCR never", ["EXECABORT", "OK", "QUOTA"])
            admin.must("ACL", "SETUSER", "default", "maxconnections:0")
            expect(late, "INCR never; EXEC; SET two 2", ["QUEUED", "EXECABORT", "OK"])
        expect(admin, "EXISTS never two; SELECT 2; EXISTS never two", [0, "OK", 1])


def test_a_transaction_that_leaves_a_dropped_bucket():
    with Node() as node, node.client() as client:
        expect(client, "SELECT gone; BUCKET DROP gone", ["OK", "OK"])
        expect(client, "MULTI; INCR never; SELECT 0; INCR never; EXEC", ["OK"] + ["QUEUED"] * 3 + ["EXECABORT"])
        expect(client, "SELECT 0; EXISTS never", ["OK", 0])


def expect_refused_watch(client, keys, error):
    replies = client.pipeline([("WATCH", *keys), ("MULTI",), ("PING",), ("EXEC",)])
    check(error in str(replies[0]) and "EXECABORT" in str(replies[-1]), len(keys), replies)
    expect(client, "MULTI; PING; EXEC", ["OK", "QUEUED", ["PONG"]])


@labels("spread")
def test_a_watch_that_only_duramen_refuses():
    with Cluster(2, ranges=2, args=["--client-memory", "1MiB", "--gather-limit", 0]) as cluster:
        cluster.client().must("BUCKET", "CREATE", "leaderless", "MODE", "quorum")
        for node in cluster:  # one leads the keys, and the other forwards
            client = node.client()
            for count, size in (20000, 1), (200, 3000), (8000, 400):  # in slices; at once; skipped by the parser
                expect_refused_watch(client, ["{t}%0*d" % (size, i) for i in range(count)], "memory")
            expect_refused_watch(client, ["k" * 70000], "ERR")
            expect(client, "WATCH a b; MULTI; EXEC", ["CROSSSLOT", "OK", []])  # as in Redis Cluster
            expect_refused_watch(node.enter("leaderless"), ["k"], "NOTINMODE")


def test_a_watch_that_redis_refuses_too():
    with Node() as node, node.client() as client:
        expect(client, "ACL SETUSER default resetkeys ~mine; WATCH; WATCH other", ["OK", "ERR", "NOPERM"])
        expect(client, "MULTI; WATCH mine; INCR mine; EXEC", ["OK", "ERR", "QUEUED", [1]])


main()
