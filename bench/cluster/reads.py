"""Rows about how reads scale: over the replicas of a gathered bucket, and over the cores of one node."""

# The modules beside this one have no annotations.
# mypy: allow-untyped-calls

import os
import statistics
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from bench.cluster import nodes
from bench.peers import one_core
from bench.peers.threads import main_thread_seconds
from bench.runner.client import ask
from bench.runner.lab import Skip
from bench.runner.table import Row, count

HGETALL = ("HGETALL", "hash")
CHEAP_HGETALL = ("--command", "hgetall", "--keys", 1, "--elements", 100, "--value-size", 16)  # flags of `duramen bench`
SHORT_REPLIES = {"SINTERCARD of two sets of 1,000": ("SINTERCARD", "2", "odd", "all"),
                 "SINTERCARD of two sets of 100": ("SINTERCARD", "2", "few", "few")}


def fill(address: str) -> None:
    ask(address, "HSET", "hash", *(word for i in range(100) for word in (f"field:{i}", f"value:{i:010}")))
    ask(address, "SADD", "all", *(f"member:{i}" for i in range(1000)))
    ask(address, "SADD", "odd", *(f"member:{2 * i + 1}" for i in range(1000)))
    ask(address, "SADD", "few", *(f"member:{i}" for i in range(100)))


def load(lab: Any, node: Any, command: Sequence[str], requests: int, clients: int, pipeline: int = 1) -> one_core.Run:
    return one_core.benchmark(lab, one_core.Server(node.process, node.resp), command,
                              one_core.whole_batches(requests, clients, pipeline), "-c", clients, "-P", pipeline)


def requests_for(lab: Any, node: Any, command: Sequence[str], clients: int, pipeline: int = 1) -> int:
    """So many take about lab.seconds. This run also warms the caches."""
    return int(load(lab, node, command, 40 * clients * pipeline, clients, pipeline).rate * lab.seconds)


def busiest_rate(lab: Any, cluster: Any, entries: Sequence[Any], requests: int) -> float:
    """Reads for a CPU second of the busiest node, with 48 clients that are spread over the entries."""
    servers = [one_core.Server(node.process, node.resp) for node in cluster.nodes]
    before = [one_core.cpu_seconds(server) for server in servers]
    with ThreadPoolExecutor(len(entries)) as pool:
        list(pool.map(lambda node: load(lab, node, HGETALL, requests // len(entries), 48 // len(entries)), entries))
    return requests / max(one_core.cpu_seconds(server) - then for server, then in zip(servers, before))


def replica_rows(lab: Any) -> Iterator[Any]:
    one_core.require_valkey(lab)
    cluster = lab.cluster()
    leader = cluster.leader()
    fill(leader.resp)
    requests = requests_for(lab, leader, HGETALL, 48)
    pairs = [[busiest_rate(lab, cluster, entries, requests) for entries in (cluster.nodes, [leader])] for _ in range(lab.rounds)]
    everywhere, at_leader = (statistics.median(side) for side in zip(*pairs))
    yield Row("read-replicas", "HGETALL of 100 fields for a CPU second of the busiest node: clients at all nodes, against the leader",
              f"{count(everywhere)}/s", f"{count(at_leader)}/s", statistics.median(a / b for a, b in pairs), 2.0)


def start(lab: Any, name: str, wrapper: Sequence[str], io_threads: int) -> Any:
    node = nodes.Node(lab, name, 0, ("--io-threads", str(io_threads)))
    node.wrapper = list(wrapper)
    node.start()
    node.wait_ready()
    fill(node.resp)
    return node


def core_rows(lab: Any) -> Iterator[Any]:
    """The load has short replies and pipelines, so it takes little of the second core."""
    one_core.require_valkey(lab)
    cpus = [str(cpu) for cpu in sorted(os.sched_getaffinity(0))[:2]]
    if len(cpus) < 2:
        raise Skip("it needs two CPUs")
    lab.stop_shared()
    sides = start(lab, "two-cores", ("taskset", "-c", ",".join(cpus)), 1), start(lab, "one-core", ("taskset", "-c", cpus[0]), 0)
    for what, command in SHORT_REPLIES.items():
        requests = [requests_for(lab, node, command, 50, 16) for node in sides]
        pairs = [[load(lab, node, command, each, 50, 16) for node, each in zip(sides, requests)] for _ in range(lab.rounds)]
        rates = [statistics.median(run.rate for run in side) for side in zip(*pairs)]
        cpu_rates = [statistics.median(run.cpu_rate for run in side) for side in zip(*pairs)]
        yield Row("read-cores", f"{what}: two cores against one", f"{count(rates[0])}/s", f"{count(rates[1])}/s",
                  statistics.median(two.rate / one.rate for two, one in pairs), 1.8)
        yield Row("read-cores", f"{what}: CPU time, two cores against one", f"{1e6 / cpu_rates[0]:.1f} us", f"{1e6 / cpu_rates[1]:.1f} us",
                  statistics.median(one.cpu_rate / two.cpu_rate for two, one in pairs), 1.1, least=False)
    lab.stop_shared()


def serial_micros(lab: Any, node: Any) -> tuple[float, float]:
    """The main thread's CPU time outside of phases for a command, and the share of the commands that phases have run."""
    def figures() -> tuple[float, float]:
        return (main_thread_seconds(node.process.pid) - node.metric("duramen_read_phase_cpu_seconds_total"),
                node.metric("duramen_read_phase_commands_total"))

    before = figures()
    requests = lab.at_node(node.resp, *CHEAP_HGETALL, "--clients", 200, "--seconds", lab.seconds)["operations"]
    seconds, in_phases = (now - then for now, then in zip(figures(), before))
    return seconds * 1e6 / requests, in_phases / requests


def serial_rows(lab: Any) -> Iterator[Any]:
    """The node assumes a CPU for each thread, so that all of them take part. It has only one, so that the load keeps it busy."""
    lab.stop_shared()
    for threads in (2, 32):
        node = start(lab, f"threads{threads}", ("env", f"DURAMEN_CPUS={threads + 1}", "taskset", "-c", str(min(os.sched_getaffinity(0)))),
                     threads)
        lab.at_node(node.resp, *CHEAP_HGETALL, "--load", "--seconds", 2)
        micros, share = (statistics.median(each) for each in zip(*(serial_micros(lab, node) for _ in range(lab.rounds))))
        yield Row("read-serial", f"HGETALL of 100 fields, {threads} I/O threads: the main thread's time outside phases", f"{micros:.2f} us",
                  "", 1000 * micros, 1600, least=False, unit="ns", note=f"{share:.0%} of the commands ran in phases")
        lab.stop_shared()


ROWS = {"read-replicas": replica_rows, "read-cores": core_rows, "read-serial": serial_rows}
