"""The measurements behind the row `backlog` of scripts/benchmark peers. Nothing is pinned, and the nodes share one disk."""

import json
import shutil
import time
import urllib.request
from typing import Any

from bench.peers.one_core import output_of
from bench.runner.lab import free_port


def leader_of_bucket(http: str) -> str:
    """Waits until its range has three voters."""
    while True:
        with urllib.request.urlopen(f"http://{http}/status") as reply:
            status = json.load(reply)
        if status["verdict"]["state"].upper() == "OK" and len(status["ranges"][0]["replicas"]) == 3:
            return str(status["ranges"][0]["leader"])
        time.sleep(0.2)


def measure(lab: Any, program: str, peer: bool) -> dict[str, float]:
    """Runs tests/apps/backlogs/bullmq against one Valkey, or through a node of three that does not lead."""
    servers = {}
    if peer:
        servers["valkey"] = lab.start_redis("valkey", "--appendonly", "yes", "--appendfsync", "always", program=lab.options.valkey)
    else:
        peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        for number, address in enumerate(peers):
            join = ["--join", peers[0]] if number > 0 else []
            servers[f"n{number}"] = lab.start_duramen(f"n{number}", "--name", f"n{number}", "--follow-clients", "no", *join, peer=address)
    leader = None if peer else leader_of_bucket(servers["n0"][2])
    address = next(server[1] for name, server in servers.items() if name != leader)
    seconds: dict[str, float] = json.loads(output_of([program, address.split(":")[1]]).splitlines()[-1])
    for name, server in servers.items():
        lab.stop(server[0])
        shutil.rmtree(lab.path(name))
    return seconds
