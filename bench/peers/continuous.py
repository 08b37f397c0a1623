"""The measurements behind the row `continuous` of scripts/benchmark peers. Nothing is pinned, and the backup shares the node's disk."""

import concurrent.futures
import contextlib
import json
import math
import shutil
import statistics
import subprocess
import time
import urllib.request
from collections.abc import Iterator
from typing import Any

from bench.peers.one_core import output_of
from bench.runner.lab import Failure


def age_of_newest_point(http: str) -> float:
    with urllib.request.urlopen(f"http://{http}/status") as reply:
        return float(json.load(reply).get("backup_restorable_age_ms", math.inf)) / 1000


@contextlib.contextmanager
def backing_up(lab: Any, http: str) -> Iterator[None]:
    """From when the backup has caught up."""
    began = time.monotonic()
    command = [lab.program, "backup", "--continuous", "--dir", lab.path("chain"), "--node", http]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as backup:
        try:
            while age_of_newest_point(http) > min(0.3, time.monotonic() - began):
                if backup.poll() is not None:
                    raise Failure("the backup has ended")
                time.sleep(0.05)
            yield
        finally:
            backup.terminate()


def measure(lab: Any) -> dict[str, float]:
    process, node, http, _ = lab.start_duramen("continuous")
    figures = {"age": 0.0, "written": lab.rounds * lab.seconds}
    with backing_up(lab, http), concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(lab.at_node, node, "--workload", "set", "--rate", 20000, "--seconds", figures["written"], "--warmup", 0)
        while not concurrent.futures.wait([load], 0.1).done:
            figures["age"] = max(figures["age"], age_of_newest_point(http))
        load.result()
    began = time.monotonic()
    output_of([lab.program, "restore", "--in", lab.path("chain"), "--data", lab.path("chain/restored")])
    figures["restore"] = time.monotonic() - began
    runs: dict[str, list[Any]] = {"without": [], "with": []}
    for _ in range(lab.rounds):
        for name, results in runs.items():
            with backing_up(lab, http) if name == "with" else contextlib.nullcontext():
                results.append(lab.at_node(node, "--workload", "set", "--seconds", lab.seconds))
    for name, results in runs.items():
        figures["rate " + name] = statistics.median(each["operations_per_second"] for each in results)
        figures["p99 " + name] = statistics.median(each["latency_ns"]["p99"] for each in results)
    lab.stop(process)
    shutil.rmtree(lab.path("chain"))
    return figures
