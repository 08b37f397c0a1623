#!/usr/bin/env python3
"""Job queues with the backlogs and payloads of production (backlogs/), through a node that does not lead."""

import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import check, main  # noqa: E402

TEST_LABELS = ["long", "serial", "disk"]


def passes(library):
    if library not in RUNNABLE:
        return
    with Cluster(args=["--follow-clients", "no"]) as cluster:
        leader = cluster.leader_of("any")
        term = leader.status()["ranges"][0]["term"]
        node = next(node for node in cluster if node is not leader)
        process = programs.start(f"backlogs/{library}", node.resp_port, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        try:
            output = process.communicate(timeout=500)[0]
        finally:
            programs.end(process)
        check(process.returncode == 0, output[-3000:])
        check(leader.status()["ranges"][0]["term"] == term, "there was an election")


def test_bullmq():
    passes("bullmq")


def test_celery():
    passes("celery")


def test_rq():
    passes("rq")


RUNNABLE = programs.runnable(["bullmq", "celery", "rq"])
main()
