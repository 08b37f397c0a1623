#!/usr/bin/env python3
"""Each way of writing the WAL keeps what was acknowledged, and the node names the one in use."""

import contextlib
import json
import os
import sys
import threading
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, ConnectionLost, Node, check, eventually, main  # noqa: E402

TEST_LABELS = ["disk"]

WRITERS, WRITES = 4, 200


def status_of(node: Node) -> Any:
    return json.loads(node.http("GET", "/status")[2])


def count_up(client: Client, number: int, acknowledged: list[int]) -> None:
    with contextlib.suppress(ConnectionLost):  # the node is killed
        while True:
            acknowledged[number] = client.must("INCR", number)


def kill_under_load(node: Node) -> None:
    acknowledged = [0] * WRITERS
    writers = [threading.Thread(target=count_up, args=(node.client(), number, acknowledged)) for number in range(WRITERS)]
    for writer in writers:
        writer.start()
    eventually(lambda: min(acknowledged) >= WRITES, what="all clients write")
    node.kill9()
    for writer in writers:
        writer.join()
    node.start()
    found = [int(value) for value in node.client().must("MGET", *range(WRITERS))]
    check(all(0 <= stored - told <= 1 for stored, told in zip(found, acknowledged)), found, acknowledged)


def test_each_mode_keeps_acknowledged_writes_through_a_kill() -> None:
    with Node() as node:
        has_ring = status_of(node)["io"] == "uring"
    for mode in ["dsync", "posix", *(["ring-dsync", "ring-link"] if has_ring else [])]:
        with Node(args=["--log-io", mode]) as node:
            check(status_of(node)["log_io"] == mode)
            kill_under_load(node)


def test_the_default_is_the_ring_unless_the_node_has_two_cpus() -> None:
    cpus = sorted(os.sched_getaffinity(0))
    for count in range(1, min(len(cpus), 3) + 1):
        with Node(wrapper=["env", "-u", "DURAMEN_CPUS", "taskset", "-c", ",".join(map(str, cpus[:count]))]) as node:
            status = status_of(node)
        without_fua = "dsync" if count == 2 else "ring-link"
        expected = [without_fua, "ring-dsync"] if status["io"] == "uring" else ["dsync"]
        check(status["log_io"] in expected, "with", count, "CPUs the default is", status["log_io"])


def test_io_posix_keeps_the_wal_from_the_ring_too() -> None:
    with Node(args=["--io", "posix"]) as node:
        check(status_of(node)["log_io"] == "dsync")


if __name__ == "__main__":
    main()
