"""The rows of scripts/benchmark cluster about gathering a bucket into one range."""

# The modules beside this one have no annotations.
# mypy: allow-untyped-calls

import shutil
import signal
import socket
import statistics
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from bench.cluster.nodes import SPREAD, Cluster, Node, load_of, rate_row, rounds_of, seconds, wait_for
from bench.cluster.probe import Probe
from bench.runner.client import ask
from bench.runner.lab import Failure, status_of, wait_until_calm
from bench.runner.table import Row, count, median

MANY_KEYS = 10_000_000
LARGE_KEYS = 5_000_000  # with values of 1,000 bytes
NEAR_LIMIT = 900_000  # keys of 16 bytes with values of 100 that just fit the default --gather-limit


def time_transaction(address: str) -> float:
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=60) as connection, connection.makefile("rb") as replies:
        began = time.monotonic()
        connection.sendall(b"MULTI\r\nINCR a\r\nINCR b\r\nEXEC\r\n")
        reply = [replies.readline() for _ in range(4)][-1]
        if reply != b"*2\r\n":
            raise Failure(f"EXEC: {reply!r}")
        return time.monotonic() - began


def first_transaction_rows(lab: Any) -> Iterator[Any]:
    for keys, target in ((1000, 0.2), (100_000, 2.0), (NEAR_LIMIT, 5.0)):
        times = []
        for turn in range(lab.rounds):
            cluster = Cluster(lab, "gather", 3, settings=SPREAD)
            try:
                lab.at_node(cluster.resp(), "--load-only", "--keys", keys)
                times.append(time_transaction(cluster.nodes[turn % 3].resp))
            finally:
                cluster.stop()
        took = statistics.median(times)
        yield Row("gather", f"the first transaction on {count(keys)} keys", seconds(took), "", took, target, least=False,
                  unit="s", note=f"at most {seconds(max(times))}")


def set_layout(address: str, http: str, layout: str) -> None:
    ask(address, "BUCKET", "SET", "0", layout)
    wait_for(lambda: not status_of(http)["regroupings"], 1800, "the end of the regrouping", pause=0.5)


def pause_rows(lab: Any) -> Iterator[Any]:
    keys = MANY_KEYS // 50 if lab.options.quick else MANY_KEYS
    cluster = Cluster(lab, "pause", 3, settings=SPREAD)
    try:
        lab.at_node(cluster.resp(), "--load-only", "--keys", keys)
        for layout in ("TOGETHER", "SPREAD"):
            for node in cluster.nodes:
                wait_until_calm(node.http)
            probe = Probe(cluster.nodes, 8)
            began = time.monotonic()
            set_layout(cluster.nodes[0].resp, cluster.nodes[0].http, layout)
            took = time.monotonic() - began
            time.sleep(10)  # the old keys are removed
            probe.stop()
            if probe.errors():
                raise Failure(f"{layout}: {probe.errors()}")
            longest = max(each.ended - each.sent for requests in probe.requests.values() for each in requests)
            yield Row("gather-pause", f"the slowest write during {layout} of {count(keys)} keys", seconds(longest), "", longest,
                      0.3, least=False, unit="s", note=f"it took {seconds(took)}")
    finally:
        cluster.stop()


def single_node_rows(lab: Any) -> Iterator[Any]:
    nodes = {}
    lab.pin = True
    try:
        for layout in ("TOGETHER", "SPREAD"):
            nodes[layout] = lab.start_duramen(f"one-{layout}")
            _, address, http, _ = nodes[layout]
            lab.at_node(address, "--load-only", "--keys", lab.options.keys)
            set_layout(address, http, layout)
        for workload in ("set", "get"):
            flags = ("--workload", workload, "--pipeline", 16, "--seconds", lab.seconds, "--keys", lab.options.keys)
            results = rounds_of(lab, "gather-one", {
                layout: lambda node=node, flags=flags: lab.at_node(node[1], *flags) for layout, node in nodes.items()})
            together, spread = median(results["TOGETHER"]), median(results["SPREAD"])
            yield Row("gather-one", f"one node, {workload.upper()}, gathered against spread", f"{count(together)}/s",
                      f"{count(spread)}/s", together / spread, 1.0)
    finally:
        lab.pin = False
        for process, *_ in nodes.values():
            lab.stop(process)


def follow_rows(lab: Any) -> Iterator[Any]:
    """All clients use a node that does not lead at first."""
    clusters = {word: lab.cluster("--follow-clients", word) for word in ("yes", "no")}
    nodes = {word: next(node for node in cluster.nodes if node is not cluster.leader()) for word, cluster in clusters.items()}
    wait_for(lambda: load_of(lab, nodes["yes"].resp, "--workload", "get")() and clusters["yes"].leader() is nodes["yes"], 60,
             "the lead follows the clients")
    for workload, clients in (("set", 1), ("get", 1), ("set", 50), ("get", 50)):
        results = rounds_of(lab, "follow", {
            word: load_of(lab, node.resp, "--workload", workload, "--clients", clients) for word, node in nodes.items()})
        yield rate_row("follow", f"{workload.upper()}, {clients} at one node: follow-clients yes against no", results["yes"],
                       results["no"], 1.0, "no")


def replace(cluster: Any, victim: Any, other: Any) -> None:
    shutil.rmtree(victim.folder)
    command = [cluster.lab.program, "member", "replace", victim.name, "--node", other.resp]
    wait_for(lambda: subprocess.run(command, capture_output=True).returncode == 0, 30, "the member is declared lost", pause=1)
    fresh = cluster.nodes[victim.index] = Node(cluster.lab, victim.name, victim.index)
    fresh.start(other)
    fresh.wait_ready()


def fail_under_load(cluster: Any, number: signal.Signals, replaces: bool = False) -> float:
    """Returns the seconds until writes resumed, or with `replaces` until the leader's replacement was complete."""
    victim = cluster.leader()
    others = [node for node in cluster.nodes if node is not victim]
    probe = Probe(others, 64, pause=64 / 2000, counts=True)
    try:
        time.sleep(3)
        began = time.monotonic()
        victim.signal(number)
        took: float = probe.wait_writable(began, 60)
        if number == signal.SIGSTOP:
            victim.signal(signal.SIGCONT)
        else:
            victim.process.wait()
            if replaces:
                replace(cluster, victim, others[0])
            else:
                victim.start()
                victim.wait_ready()
        wait_for(lambda: all(node.status()["verdict"]["state"] == "OK" for node in cluster.nodes), 1800, "OK", pause=0.5)
        took = time.monotonic() - began if replaces else took
    finally:
        probe.stop()
    if probe.errors():
        raise Failure(f"{number.name}: {probe.errors()}")
    returned = cluster.nodes[victim.index]
    subprocess.run([cluster.lab.program, "leader", "transfer", returned.name, "--node", returned.resp], check=True, capture_output=True)
    for part, key in probe.keys.items():
        if int(ask(returned.resp, "DECRBY", key, str(len(probe.requests[part])))) != 0:
            raise Failure(f"{number.name}: {key} does not count its acknowledged writes")
    return took


def large_rows(lab: Any) -> Iterator[Any]:
    keys = LARGE_KEYS // 100 if lab.options.quick else LARGE_KEYS
    cluster = Cluster(lab, "large", 3)

    def row(what: str, took: float, target: float) -> Any:
        return Row("gather-large", f"{keys / 1e6:g} GB in one range: {what}", seconds(took), "", took, target, least=False, unit="s")

    try:
        lab.at_node(cluster.leader().resp, "--load-only", "--keys", keys, "--value-size", 1000, "--random-values")
        kills = [fail_under_load(cluster, signal.SIGKILL) for _ in range(lab.options.failovers)]
        yield row("kill -9, median", statistics.median(kills), 0.4)
        yield row("kill -9, worst", max(kills), 1.2)
        yield row("SIGSTOP, worst", max(fail_under_load(cluster, signal.SIGSTOP) for _ in range(lab.rounds)), 2.0)
        yield row("SIGTERM, worst", max(fail_under_load(cluster, signal.SIGTERM) for _ in range(lab.rounds)), 0.4)
        yield row("a replaced node is complete", fail_under_load(cluster, signal.SIGKILL, replaces=True), 600)
        if int(ask(cluster.leader().resp, "DBSIZE")) != keys + 64:
            raise Failure("the replaced node lacks keys")
    finally:
        cluster.stop()


ROWS = {"gather": first_transaction_rows, "gather-pause": pause_rows, "gather-one": single_node_rows, "follow": follow_rows,
        "gather-large": large_rows}
