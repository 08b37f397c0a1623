#!/usr/bin/env python3
"""With io_uring a replicated write needs no read call: neither for the peers' packets, nor for the end of a WAL write."""

import os
import re
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, labels, main, skip  # noqa: E402

TEST_LABELS = ["spread"]

WRITES = 1000


def read_calls(node: Node) -> int:
    with open(f"/proc/{node.pid}/io", encoding="ascii") as file:
        return int(re.findall(r"syscr: (\d+)", file.read())[0])


@labels("races")
def test_followers_make_no_read_call_for_a_write() -> None:
    with Node() as node:
        if not re.search(rb'"io": ?"uring"', node.http("GET", "/status")[2]):
            skip("io_uring is not allowed here")
    with Cluster(3, ranges=1) as cluster:
        leader = cluster.busiest()
        client = leader.client()
        before = {node: read_calls(node) for node in cluster if node is not leader}
        for i in range(WRITES):
            client.must("SET", "key", i)
        for node, then in before.items():
            calls = read_calls(node) - then
            check(calls < WRITES / 2, f"{calls} read calls for {WRITES} writes")


if __name__ == "__main__":
    main()
