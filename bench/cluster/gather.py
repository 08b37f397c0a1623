"""The rows of scripts/bench-cluster about gathering a bucket into one range."""

# The modules beside this one have no annotations.
# mypy: allow-untyped-calls

import socket
import statistics
import time
from collections.abc import Iterator
from typing import Any

from nodes import Cluster, Failure, Row, count, median, peers, rounds_of, seconds, wait_for
from probe import Probe

MANY_KEYS = 10_000_000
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
            cluster = Cluster(lab, "gather", 3)
            try:
                lab.at_node(cluster.resp(), "--load-only", "--keys", keys)
                times.append(time_transaction(cluster.nodes[turn % 3].resp))
            finally:
                cluster.stop()
        took = statistics.median(times)
        yield Row("gather", f"the first transaction on {count(keys)} keys", seconds(took), "", took, target, least=False,
                  unit="s", note=f"at most {seconds(max(times))}")


def set_layout(address: str, http: str, layout: str) -> None:
    peers.ask(address, "BUCKET", "SET", "0", layout)
    wait_for(lambda: not peers.status_of(http)["regroupings"], 1800, "the end of the regrouping", pause=0.5)


def pause_rows(lab: Any) -> Iterator[Any]:
    keys = MANY_KEYS // 50 if lab.options.quick else MANY_KEYS
    cluster = Cluster(lab, "pause", 3)
    try:
        lab.at_node(cluster.resp(), "--load-only", "--keys", keys)
        for layout in ("TOGETHER", "SPREAD"):
            for node in cluster.nodes:
                peers.wait_until_calm(node.http)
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


ROWS = {"gather": first_transaction_rows, "gather-pause": pause_rows, "gather-one": single_node_rows}
