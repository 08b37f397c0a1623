"""The rows `calls` and `scale-out` of scripts/benchmark cluster: what a put costs the nodes."""

# The modules beside this one have no annotations.
# mypy: allow-untyped-calls

import json
import shutil
import statistics
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from bench.cluster import nodes, ring
from bench.peers.one_core import output_of
from bench.runner.lab import Failure, Skip
from bench.runner.table import Row


def put_flags(lab: Any, *more: object) -> list[str]:
    return [str(flag) for flag in ("--workload", "set", "--keys", lab.options.keys, "--seconds", lab.seconds, "--warmup", 0, *more)]


def calls_for_a_put(lab: Any, cluster: Any, clients: int) -> float:
    """System calls of all threads of all nodes, heartbeats included."""
    pids = ",".join(str(node.process.pid) for node in cluster.nodes)
    done = subprocess.run(["perf", "stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", pids, "--", lab.program, "bench", "--node",
                           cluster.resp(), *put_flags(lab, "--clients", clients), "--no-progress", "--json", "-"],
                          capture_output=True, text=True, check=False)
    calls = [line.split(",")[0] for line in done.stderr.splitlines() if ",raw_syscalls:" in line]
    if done.returncode != 0 or not calls or not calls[0].isdigit():
        raise Skip(f"perf cannot count system calls: {done.stderr[-300:]}")
    return int(calls[0]) / int(json.JSONDecoder().raw_decode(done.stdout)[0]["results"][0]["operations"])


def calls_rows(lab: Any) -> Iterator[Any]:
    if shutil.which("perf") is None:
        raise Skip("perf is not installed")
    for clients, target in ((50, 2.0), (1, 30.0)):
        calls = statistics.median(calls_for_a_put(lab, lab.cluster(), clients) for _ in range(lab.rounds))
        yield Row("calls", f"system calls for a put, clients: {clients}", f"{calls:.1f}", "", calls, target,
                  least=False, unit="calls")


def busiest_seconds(lab: Any, cluster: Any) -> float:
    before = nodes.processor_of(cluster)
    result = lab.at_node(cluster.resp(), *put_flags(lab, "--pipeline", 16, "--clients", 16 * len(cluster.nodes)))
    return float(max(now - then for now, then in zip(nodes.processor_of(cluster), before)) / result["operations"])


def separate_seconds(lab: Any, clusters: list[Any]) -> float:
    """The same for independent clusters under load at once. They share only the CPUs, so this is the best that nine nodes can show."""
    def puts(cluster: Any) -> int:
        report = output_of([lab.program, "bench", "--node", cluster.resp(), *put_flags(lab, "--pipeline", 16, "--clients", 48),
                            "--no-progress", "--json", "-"])
        return int(json.JSONDecoder().raw_decode(report)[0]["results"][0]["operations"])

    def used() -> list[float]:
        return [seconds for cluster in clusters for seconds in nodes.processor_of(cluster)]

    before = used()
    with ThreadPoolExecutor(len(clusters)) as pool:
        operations = sum(pool.map(puts, clusters))
    return max(now - then for now, then in zip(used(), before)) / operations


def scale_out_rows(lab: Any) -> Iterator[Any]:
    lab.stop_shared()
    clusters = {size: nodes.Cluster(lab, f"of{size}-", size, copies=3, settings=nodes.SPREAD) for size in (3, 6, 9)}
    separate = [clusters[3], *(nodes.Cluster(lab, f"apart{i}-", 3, settings=nodes.SPREAD) for i in range(2))]
    for cluster in (*clusters.values(), *separate[1:]):
        if not ring.let_leads_spread(cluster):
            raise Failure(f"the nodes lead {ring.leads_of(cluster)} ranges, and that stays so")
        cluster.wait_whole(3)
        lab.at_node(cluster.resp(), "--load-only", "--keys", lab.options.keys)
    rounds = [{size: busiest_seconds(lab, cluster) for size, cluster in clusters.items()} for _ in range(lab.rounds)]
    control = statistics.median(separate_seconds(lab, separate) for _ in range(lab.rounds)) * 1e6
    lab.stop_shared()
    micros = {size: statistics.median(each[size] for each in rounds) * 1e6 for size in clusters}
    for size, target in ((6, 1.8), (9, 2.6)):
        yield Row("scale-out", f"the busiest node's CPU time for a put, pipeline 16: three nodes against {size}",
                  f"{micros[3]:.1f} µs", f"{micros[size]:.1f} µs", micros[3] / micros[size], target)
    yield Row("scale-out", "the control: three nodes against three separate clusters of three", f"{micros[3]:.1f} µs", f"{control:.1f} µs",
              micros[3] / control, 2.6)


ROWS = {"calls": calls_rows, "scale-out": scale_out_rows}
