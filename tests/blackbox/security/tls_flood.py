#!/usr/bin/env python3
"""Floods of handshakes beside a well-behaved client with TLS, whose p99 may at most double. Prints a table. For a quiet
machine. The flood sends one recorded hello again and again, so that only the node works, and yields its processor to
others. A p99 below FLOOR_MS passes: there the scheduler and Python decide, not the node. One p99 scatters widely, so
the test compares the medians of several rounds, each with a new node."""

import collections
import json
import multiprocessing
import os
import socket
import ssl
import statistics
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import check, eventually, labels, main  # noqa: E402
from tls import connect, context, issue, port_of, tls_node  # noqa: E402

FLOOR_MS = 0.5
ROUNDS = 5
SECONDS = float(os.environ.get("SECONDS_EACH", 3))


def recorded_hello():
    out = ssl.MemoryBIO()
    try:
        context().wrap_bio(ssl.MemoryBIO(), out, server_hostname="127.0.0.1").do_handshake()
    except ssl.SSLWantReadError:
        pass
    return out.read()


def flood(port, hello):
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    waiting = collections.deque()
    while True:
        waiting.append(socket.create_connection(("127.0.0.1", port), source_address=("127.0.0.2", 0)))
        waiting[-1].sendall(hello)
        if len(waiting) > 200:
            with waiting.popleft() as oldest:
                oldest.recv(1)


def p99_ms(client):
    waits, end = [], time.perf_counter() + SECONDS
    while (began := time.perf_counter()) < end:
        check(client.cmd("GET", "k") == b"v")
        waits.append(time.perf_counter() - began)
    return sorted(waits)[len(waits) * 99 // 100] * 1000


def failures(node):
    return json.loads(node.http("GET", "/status")[2])["tls"]["failures"]


def measure(kind):
    """Returns the p99 without and with a flood."""
    # a node paces its handshakes if it has few CPUs, so it must not assume more than there are
    cpus = {"DURAMEN_CPUS": str(min(int(os.environ["DURAMEN_CPUS"]), len(os.sched_getaffinity(0))))}
    with tls_node(name=issue(kind, issue("ca"), kind=kind), env=cpus) as node, connect(node) as client:
        client.must("SET", "k", "v")
        quiet, using = p99_ms(client), context()
        process = multiprocessing.get_context("fork").Process(target=flood, args=(port_of(node), recorded_hello()))
        process.start()
        try:
            before = eventually(lambda: failures(node), what="the flood")
            p99 = p99_ms(client)
            rate, began = (failures(node) - before) / SECONDS, time.perf_counter()
            with connect(node, using) as newcomer:
                newcomer.must("PING")
            print("%-5s %10.3f %10.3f %6.1f %13d %14.1f" % (
                kind, quiet, p99, p99 / quiet, rate, (time.perf_counter() - began) * 1000), flush=True)
            check(process.is_alive(), "the flood has ended")
        finally:
            process.kill()
    return quiet, p99


@labels("long", "serial", "io")
def test_others_are_not_hurt():
    print("%-5s %10s %10s %6s %13s %14s" % ("key", "quiet p99", "p99 (ms)", "ratio", "handshakes/s", "newcomer (ms)"))
    for kind in ("ec", "rsa"):
        quiet, p99 = map(statistics.median, zip(*(measure(kind) for _ in range(ROUNDS))))
        check(p99 <= max(2 * quiet, FLOOR_MS), "others are hurt", kind, quiet, p99)


if __name__ == "__main__":
    main()
