#!/usr/bin/env python3
"""The nodes that tests start have the defaults of a large machine, and in a repetition those of two CPUs."""

import glob
import json
import os
import re
import sys

TESTS = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [os.path.join(TESTS, "blackbox"), os.path.join(TESTS, "nemesis")]
import harness  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import Client, Node, check, main, temp_folder  # noqa: E402

TEST_LABELS = ["quick", "epoll", "two_cpus"]

IS_LARGE = os.environ["DURAMEN_CPUS"] != "2"


def read(path: str) -> str:
    with open(path, encoding="ascii") as file:
        return file.read()


def sleeps_of_io_threads(pid: int) -> list[int]:
    statuses = map(read, sorted(glob.glob(f"/proc/{pid}/task/*/status")))
    return [int(re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", status, re.M)[0]) for status in statuses
            if re.match(r"Name:\s+io-\d", status)]


def check_defaults(pid: int, port: int, status: dict) -> None:
    """Asks the kernel as well as the node. Each event loop has a ring, and the WAL may have one more."""
    before = sleeps_of_io_threads(pid)
    clients = [Client(port) for _ in range(6)]
    for number in range(20):
        for client in clients:
            client.must("SET", "key", number)
    after = sleeps_of_io_threads(pid)
    check(len(after) == (3 if IS_LARGE else 0) and all(now > then for now, then in zip(after, before)), "I/O threads", before, after)
    rings = sum(os.path.realpath(path).endswith("[io_uring]") for path in glob.glob(f"/proc/{pid}/fd/*"))
    if status["io"] != "uring":
        check(status["log_io"] == "dsync" and rings == 0, "without io_uring", status["log_io"], rings)
    elif IS_LARGE:
        check(status["log_io"] in ("ring-link", "ring-dsync") and rings == len(after) + 2, status["log_io"], rings)
    else:
        check((status["log_io"], rings) in (("dsync", 1), ("ring-dsync", 2)), "only a disk with FUA has the ring", status["log_io"], rings)


def test_the_node_of_crash_tests_and_differential_runs() -> None:
    with Node(args=["--ranges", 1]) as node:
        check_defaults(node.pid, node.resp_port, json.loads(node.http("GET", "/status")[2]))


def test_the_members_of_a_cluster() -> None:
    with Cluster(2, ranges=1) as cluster:
        for node in cluster:
            check_defaults(node.pid, node.resp_port, node.status())


def test_the_node_of_the_nemesis() -> None:
    node = harness.Node(temp_folder(), "n1", harness.free_ports(24000 + os.getpid() % 2000 * 3), extra=["--ranges", "1"])
    try:
        node.start(60)
        check_defaults(node.process.pid, node.resp, node.get_json("/status"))
    finally:
        node.kill()


main()
