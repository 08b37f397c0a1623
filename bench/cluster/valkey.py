"""Rows about three nodes beside a Valkey with two replicas: `appendfsync always` on all three, and no WAIT but in `set-p99`.

A row's name says how its clients reach the keys: `leader` and `follower` by that node of a gathered bucket, `leases` by the
leader of a cluster with --leases, and `spread` by one node of a spread bucket.
"""

import dataclasses
import statistics
from collections.abc import Iterator
from typing import Any

from bench.cluster.nodes import SPREAD, load_of, p99_row, rate_of, rounds_of, start_with_replicas
from bench.peers import one_core
from bench.runner.main import Rows
from bench.runner.table import Row, count

JOB = ("EVAL", "local id = redis.call('INCR', KEYS[1]) redis.call('HSET', 'job:' .. id, 'data', ARGV[1]) redis.call('LPUSH', KEYS[2], id) "
       "return redis.call('XADD', KEYS[3], 'MAXLEN', '~', 10000, '*', 'added', id)", "3", "id", "wait", "events", "__data__")
SETTINGS = {"leader": (), "follower": (), "leases": ("--leases", "yes"), "spread": SPREAD}


@dataclasses.dataclass(frozen=True)
class Load:
    what: str
    command: tuple[str, ...]
    clients: int
    pipeline: int
    targets: dict[str, float]  # by the first word of the row's name


SET, GET = tuple(one_core.SET.split()), tuple(one_core.GET.split())
LOADS = {
    "set-1": Load("SET, 1 client", SET, 1, 1, {"spread": 1.0}),
    "set-50": Load("SET, 50 clients", SET, 50, 1, {"leader": 1.4, "follower": 1.3, "spread": 1.0}),
    "set-p16": Load("SET, pipeline 16", SET, 50, 16, {"spread": 1.2}),
    "get-1": Load("GET, 1 client", GET, 1, 1, {"leader": 0.5, "follower": 0.5, "leases": 1.0, "spread": 0.5}),
    "get-50": Load("GET, 50 clients", GET, 50, 1, {"leader": 1.0, "follower": 1.0, "leases": 1.0, "spread": 0.8}),
    "get-p16": Load("GET, pipeline 16", GET, 50, 16, {"spread": 0.8}),
    "job-50": Load("a queue's script, 50 clients", JOB, 50, 1, {"leader": 1.5, "follower": 1.4}),
}


def run(lab: Any, load: Load, server: one_core.Server, requests: int) -> one_core.Run:
    requests = one_core.whole_batches(requests, load.clients, load.pipeline)
    return one_core.benchmark(lab, server, load.command, requests, "-c", load.clients, "-P", load.pipeline)


def start_valkeys(lab: Any) -> one_core.Server:
    address, processes = start_with_replicas(lab, "valkey", lab.options.valkey)
    lab.at_node(address, "--load-only", "--keys", lab.options.keys)
    return one_core.Server(processes[0], address, replicas=processes[1:])


def rows_of(way: str, name: str, load: Load) -> Rows:
    def rows(lab: Any) -> Iterator[Any]:
        one_core.require_valkey(lab)
        cluster = lab.cluster(*SETTINGS[way])
        leader = cluster.leader()
        entry = next(node for node in cluster.nodes if (node is leader) != (way == "follower"))
        sides = [one_core.Server(entry.process, entry.resp, replicas=[node.process for node in cluster.nodes if node is not entry]),
                 lab.shared_once("valkey", lambda: start_valkeys(lab))]
        requests = [round(run(lab, load, side, 500 * load.pipeline + 100 * load.clients).rate * lab.seconds) for side in sides]
        with lab.watching(lab.running()):
            pairs = [[run(lab, load, side, each) for side, each in zip(sides, requests)] for _ in range(lab.rounds)]

        def medians(field: str) -> list[float]:
            return [statistics.median(getattr(pair[side], field) for pair in pairs) for side in (0, 1)]

        rates, p99_ms, cpu_rates = medians("rate"), medians("p99_ms"), medians("cpu_rate")
        yield Row(name, f"{load.what}, against Valkey", f"{count(rates[0])}/s", f"{count(rates[1])}/s",
                  statistics.median(ours.rate / theirs.rate for ours, theirs in pairs), load.targets[way],
                  note=f"p99 {p99_ms[0]:.2f} against {p99_ms[1]:.2f} ms; CPU {1e6 / cpu_rates[0]:.1f} against {1e6 / cpu_rates[1]:.1f} us")
    return rows


def p99_rows(lab: Any) -> Iterator[Any]:
    """With WAIT 1, Valkey too has each write on two nodes before its client goes on."""
    one_core.require_valkey(lab)
    cluster = lab.cluster()
    leader = cluster.leader()
    valkey = lab.shared_once("valkey", lambda: start_valkeys(lab)).address
    flags = ("--workload", "set", "--clients", 50)
    rate = round(statistics.median(rate_of(load_of(lab, valkey, *flags, "--wait", 1)()) for _ in range(3)) / 2)
    entries = {"the leader": leader.resp, "a follower": next(node for node in cluster.nodes if node is not leader).resp}
    results = rounds_of(lab, "set-p99", {"valkey": load_of(lab, valkey, *flags, "--wait", 1, "--rate", rate),
                                         **{way: load_of(lab, address, *flags, "--rate", rate) for way, address in entries.items()}})
    for way in entries:
        yield p99_row("set-p99", f"p99 of {count(rate)} SETs a second through {way}, against SET and WAIT 1", results[way],
                      results["valkey"], 0.7, "Valkey")


ROWS = {f"{way}-{name}": rows_of(way, f"{way}-{name}", load) for way in SETTINGS for name, load in LOADS.items() if way in load.targets}
ROWS["set-p99"] = p99_rows
