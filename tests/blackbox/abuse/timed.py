#!/usr/bin/env python3
"""Each abuse beside a well-behaved client, whose p99 may at most double. Prints a table. For a quiet machine.

The client asks one GET after the other, in turn by RESP and by HTTP, on connections that it keeps; every so often
newcomers log in and ask for health. The nodes have the first processor. The abuser has the last, and yields it to the
client if there are only two. A p99 below FLOOR_MS passes: there the scheduler and Python decide, not the node.

The node misses that target beside clients who are let in and send megabytes at a time (abuses.HEAVY; docs/LIMITS.md).
Their rows then say OVER, and fail only above a ceiling, so that it does not get worse.

    timed.py [test_...]     with ONLY=name,name for some abuses, SECONDS_EACH=n for longer runs"""

import multiprocessing
import os
import socket
import time

import abuses
from security import tls
import tls_abuses
from abuses import CLIENT_MEMORY, PASSWORD, Target, head, info, resident
from cluster import Cluster
from lib import Node, check, eventually, main

TEST_LABELS = ["long", "serial"]

FLOOR_MS = 1.5
SECONDS = float(os.environ.get("SECONDS_EACH", 2))
ONLY = [name for name in os.environ.get("ONLY", "").split(",") if name]
PROCESSORS = sorted(os.sched_getaffinity(0))
PINNED = ["env", "-u", "DURAMEN_CPUS", "taskset", "-c", str(PROCESSORS[0])]
MEMTABLES = 64 << 20
ARGS = ["--memory", MEMTABLES]


def abuser(abuse, node, rounds, stop):
    os.sched_setaffinity(0, PROCESSORS[-1:])
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    with Target(node, size=60000, crowd=min(9900, abuses.allow_many_files() - 2000)) as target:
        for _ in abuse(target):
            rounds.value += 1
            if stop.value:
                return


def measure(node, client, locked):
    """Returns the p99 and the longest wait in ms, and the most memory that clients had."""
    request, waits, most = head("GET", "/kv/good", "Authorization: Bearer " + PASSWORD), [], 0
    for _ in range(4):
        abuses.newcomers_get_in(node, locked)
        if "tls-resp" in node.ready and node.ready["tls-resp"] != "off":
            tls_abuses.newcomers_get_in(node)
        most = max(most, info(client, "mem_clients_normal"))
        with socket.create_connection(("127.0.0.1", node.http_port), 120) as http:
            def by_http():
                http.sendall(request)
                answer = b""
                while not answer.endswith(b"\r\n\r\nvalue"):
                    answer += http.recv(4096)
                    check(answer.startswith(b"HTTP/1.1 200"), answer)

            by_http()  # a login may wait; what follows may not
            end = time.perf_counter() + SECONDS / 4
            while (began := time.perf_counter()) < end:
                check(client.cmd("GET", "good") == b"value")
                between = time.perf_counter()
                by_http()
                waits += [between - began, time.perf_counter() - between]
    waits.sort()
    return waits[len(waits) * 99 // 100] * 1000, waits[-1] * 1000, most


def beside(abuse, node, client, locked):
    fork = multiprocessing.get_context("fork")
    rounds, stop = fork.Value("i", 0, lock=False), fork.Value("i", 0, lock=False)
    process = fork.Process(target=abuser, args=(abuse, node, rounds, stop), daemon=True)
    process.start()
    try:
        while rounds.value == 0 and process.is_alive():
            process.join(0.01)
        first = rounds.value
        figures = measure(node, client, locked)
        stop.value = 1
        process.join(120)
        check(process.exitcode == 0, "the abuser has failed", abuse.__name__)
        return (*figures, rounds.value - first)
    finally:
        process.kill()


def table(title, node, catalogue, locked=False, ceiling_ms=10):
    os.sched_setaffinity(0, PROCESSORS[1:2] or PROCESSORS)
    print("\n%-34s %9s %9s %7s %10s %11s %9s %7s" % (
        title, "quiet p99", "p99 (ms)", "ratio", "worst (ms)", "clients MiB", "RSS +MiB", "rounds"), flush=True)
    failed = []
    with tls.connect(node) if catalogue is tls_abuses.ALL else node.client() as client:
        if locked:
            client.must("AUTH", PASSWORD)
        client.must("SET", "good", "value")
        before = info(client, "mem_clients_normal")
        for abuse in (one for one in catalogue if not ONLY or one.__name__ in ONLY):
            for _ in range(2):  # only a missed time is measured again
                quiet, size = measure(node, client, locked)[0], resident(node)
                p99, worst, most, rounds = beside(abuse, node, client, locked)
                grown = resident(node) - size
                abuses.all_is_given_back(client, before)
                prompt = p99 <= max(2 * quiet, FLOOR_MS)
                bounded = most <= CLIENT_MEMORY * 3 // 2 and grown <= 2 * (CLIENT_MEMORY + MEMTABLES)
                if prompt or not bounded:
                    break
            known = abuse in abuses.HEAVY and p99 <= ceiling_ms
            verdict = "  MEMORY" if not bounded else "" if prompt else "  OVER" if known else "  SLOW"
            print("%-34s %9.2f %9.2f %7.1f %10.1f %11.1f %9d %7d%s" % (
                abuse.__name__, quiet, p99, p99 / quiet, worst, most / 2**20, grown >> 20, rounds, verdict), flush=True)
            if verdict not in ("", "  OVER"):
                failed.append(abuse.__name__)
    os.sched_setaffinity(0, PROCESSORS)
    check(not failed, "others are hurt by", failed)


def test_strangers():
    with Node(args=abuses.LOCKED + ARGS, wrapper=PINNED) as node:
        table("strangers", node, abuses.STRANGERS, locked=True)


def test_strangers_at_the_ports_of_tls():
    with tls_abuses.node(*ARGS, wrapper=PINNED) as node:
        table("strangers, TLS", node, tls_abuses.ALL, locked=True)


def test_without_a_password():
    with Node(args=abuses.LIMITS + ARGS, wrapper=PINNED) as node:
        table("one node, no password", node, abuses.SLOW + abuses.HEAVY)


def test_through_three_nodes():
    with Cluster(3, args=abuses.LIMITS + ARGS, wrappers=dict.fromkeys(range(3), PINNED)) as cluster:
        # the founder hands its ranges over one by one, and a node is not ready in the moment of each
        eventually(lambda: min(cluster.leaders().values()) >= cluster.ranges // 3, 120, "the leaders are spread")
        cluster.settle()
        table("through one of three nodes", cluster[2], abuses.HEAVY, ceiling_ms=100)


if __name__ == "__main__":
    check(abuses.allow_many_files() >= 4096, "ulimit -n is too low for these tests")
    main()
