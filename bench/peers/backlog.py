"""The measurements behind the row `backlog` of scripts/benchmark peers. Nothing is pinned, and the nodes share one disk."""

import json
import shutil
from typing import Any

from bench.cluster.nodes import Cluster
from bench.peers.one_core import output_of


def run(program: str, address: str) -> dict[str, float]:
    seconds: dict[str, float] = json.loads(output_of([program, address.split(":")[1]]).splitlines()[-1])
    return seconds


def measure(lab: Any, program: str, peer: bool) -> dict[str, float]:
    """Runs tests/apps/backlogs/bullmq against one Valkey, or through a node of three that does not lead."""
    if peer:
        process, address = lab.start_redis("valkey", "--appendonly", "yes", "--appendfsync", "always", program=lab.options.valkey)
        seconds = run(program, address)
        lab.stop(process)
        shutil.rmtree(lab.path("valkey"))
        return seconds
    cluster = Cluster(lab, "backlog", 3, settings=("--follow-clients", "no"))
    leader = cluster.leader()
    seconds = run(program, next(node.resp for node in cluster.nodes if node is not leader))
    cluster.stop()
    return seconds
