#!/usr/bin/env python3
"""A single node or a follower that stands still replies late, but with the real results.

A connection that hangs cannot keep a node from stopping."""

import itertools
import os
import re
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import EXIT_FAILED, Node, check, eventually, labels, main  # noqa: E402
from stopped_thread import find_thread, stopped  # noqa: E402

STALL_SECONDS = 2.2  # longer than the deadline
PIPELINES = [  # a bucket, and commands in which # is a new number each time
    ("0", "INCR n; GET n"),
    ("0", "WATCH w; MULTI; INCR w; INCR other; EXEC"),
    ("0", "EVAL return(redis.call('incr','s')) 0"),
    ("0", "BLPOP list 0.01"),
    ("0", "RPUSH list x"),
    ("0", "BLPOP empty 0.001"),
    ("0", "ACL SETUSER user on"),
    ("0", "SCRIPT LOAD return(#)"),
    ("1", "SET k v; KEYS *; FLUSHDB"),
    ("directory", "SET k# v; GET k#"),
    ("directory", "OWN lock; OWN.RELEASE lock"),
    ("quorum", "SET k v; GET k"),
    ("quorum", "DBSIZE"),
    ("gossip", "INCR n; GET n"),
    ("gossip", "FLUSHDB"),
]


def check_no_errors(node, stall):
    """Calls stall() while clients of every kind are at work."""
    over = threading.Event()
    rounds = itertools.count()

    def over_resp(bucket, commands):
        client = node.client()
        client.must("SELECT", bucket)
        while not over.is_set():
            client.must_all([command.split() for command in commands.replace("#", str(next(rounds))).split(";")])

    def over_http(bucket):
        while not over.is_set():
            reply = node.http("PUT", f"/buckets/{bucket}/kv/web", b"v")
            check(reply[0] < 300, bucket, reply)

    for mode in "directory", "quorum", "gossip":
        node.client().must("BUCKET", "CREATE", mode, "MODE", mode)
    with ThreadPoolExecutor(len(PIPELINES) + 3) as pool:
        clients = [pool.submit(over_resp, *pipeline) for pipeline in PIPELINES]
        clients += [pool.submit(over_http, bucket) for bucket in ("0", "directory", "quorum")]
        try:
            eventually(lambda: next(rounds) > 200, what="the clients are at work")
            stall()
        finally:
            over.set()
    errors = [str(client.exception()) for client in clients if client.exception()]
    check(not errors, errors)


def pause(node: Node) -> None:
    node.signal(signal.SIGSTOP)
    time.sleep(STALL_SECONDS)
    node.signal(signal.SIGCONT)


@labels("io")
def test_no_command_fails_after_a_long_command_or_a_pause():
    def stall():
        node.client().must("DEBUG", "SLEEP", STALL_SECONDS)
        pause(node)

    with Node(args=["--ranges", 4, "--enable-debug-command", "yes"]) as node:
        check_no_errors(node, stall)


def test_no_command_fails_after_a_pause_of_a_follower() -> None:
    with Cluster(3, ranges=1, args=KEEP_LEADER) as cluster:
        follower = next(node for node in cluster if cluster.leaders()[node.name] == 0)
        check_no_errors(follower, lambda: pause(follower))
        eventually(lambda: any(int(ms) > 2000 for ms in re.findall(r"loop was blocked.* blocked_ms=(\d+)", follower.stderr())),
                   what="the follower logs its pause")


def test_a_count_that_begins_right_before_a_long_command():
    with Node(args=["--ranges", 4, "--enable-debug-command", "yes"]) as node:
        counter, sleeper = node.client(), node.client()
        counter.must_all([("BUCKET", "CREATE", "votes", "MODE", "quorum"), ("SELECT", "votes"), ("SET", "k", "v")])
        sleeper.send("DEBUG", "SLEEP", 0.3)  # the node reads the next two commands in one turn
        time.sleep(0.1)
        counter.send("DBSIZE")
        sleeper.send("DEBUG", "SLEEP", 3.2)  # longer than the node keeps an unwanted exchange of records
        check(counter.read() == 1)


@labels("long")
def test_a_node_stops_although_a_connection_never_closes():
    with Node(args=["--io-threads", 1]) as node, node.client() as client:
        client.must("SET", "k", "v")
        thread = find_thread(node, "io-1")
        eventually(lambda: "sleeping" in (thread / "status").read_text(), what="the I/O thread holds no lock")
        with stopped(thread):
            node.signal(signal.SIGTERM)
            eventually(lambda: "zombie" in (thread / "status").read_text(), 15, "the node exits, having waited 7 s")
        check(node.wait() == EXIT_FAILED and "did not close in time" in node.stderr(), node.stderr())
        node.start()
        check(node.client().must("GET", "k") == b"v")


main()
