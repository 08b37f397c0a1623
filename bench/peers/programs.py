"""Measures what programs written for Redis do beyond single keys, beside Valkey with `appendfsync always`.

Each row starts new servers and runs its load against one after the other, round by round. A single server has the
first core and the load the last; three nodes and their load share all.
"""

import argparse
import concurrent.futures
import contextlib
import json
import os
import resource
import select
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

from bench.cluster.nodes import Cluster, start_with_replicas, wait_for
from bench.runner.client import ask
from bench.runner.lab import ROOT, Failure, Skip, anonymous_bytes, folder_bytes, processor_seconds
from bench.runner.main import Rows, Suite
from bench.runner.table import Row, count, median, milliseconds

DATABASE = 1
WAITERS = 10_000
STEADY = {"queue": 500, "stream": 250, "sorted": 500, "publish": 20}  # operations a second
Result = dict[str, Any]


def load(lab: Any, work: str, addresses: list[str], seconds: float, rate: int = 0) -> Result:
    ports = [address.split(":")[1] for address in addresses]
    command = [lab.path("program_load"), work, str(seconds), str(rate), str(DATABASE), *ports]
    if work == "bullmq":
        if not os.path.isdir(os.path.join(lab.options.modules, "bullmq")):
            raise Skip(f"{lab.options.modules} has no bullmq")
        command = ["node", os.path.join(ROOT, "bench", "peers", "bullmq_load.js"), str(seconds), str(DATABASE), *ports]
    done = subprocess.run(lab.pinned(command, -1), capture_output=True, text=True,
                          env=dict(os.environ, NODE_PATH=lab.options.modules))
    if done.returncode != 0:
        raise Failure(done.stderr[-1000:])
    result: Result = json.loads(done.stdout)
    return result


@contextlib.contextmanager
def three_nodes(lab: Any) -> Iterator[Any]:
    cluster = Cluster(lab, "three", 3)

    def together() -> bool:
        with contextlib.suppress(Failure):
            return bool(ask(cluster.nodes[0].resp, "BUCKET", "SET", str(DATABASE), "TOGETHER"))
        return False

    try:
        wait_for(together, 30, "a bucket in one range")
        yield cluster
    finally:
        cluster.stop()


def rate_rows(work: str, what: str, target: float, of_three: float = 0) -> Rows:
    def rows(lab: Any) -> Iterator[Any]:
        results: dict[str, list[Result]] = {"duramen": [], "Valkey": []}
        with lab.collection_servers(*results) as servers:
            for _ in range(lab.rounds):
                for name, (_, address) in servers.items():
                    if work == "group":
                        load(lab, "xadd", [address], 2 * lab.seconds)
                    results[name].append(load(lab, work, [address], lab.seconds))
        ours, theirs = median(results["duramen"]), median(results["Valkey"])
        yield Row(work, f"{what}, against Valkey", f"{count(ours)}/s", f"{count(theirs)}/s", ours / theirs, target)
        if of_three:
            primary, valkeys = start_with_replicas(lab, work, lab.options.valkey)
            with three_nodes(lab) as cluster:
                pairs = [[load(lab, work, addresses, lab.seconds) for addresses in (cluster.resp().split(","), [primary])]
                         for _ in range(lab.rounds)]
            for process in valkeys:
                lab.stop(process)
            three, replicated = (median(side) for side in zip(*pairs))
            yield Row(work, "the same through three nodes, against Valkey", f"{count(three)}/s", f"{count(theirs)}/s",
                      three / theirs, of_three)
            yield Row(work, "the same through three nodes, against Valkey with two replicas", f"{count(three)}/s",
                      f"{count(replicated)}/s", three / replicated, 1.0)
    return rows


def connect(address: str) -> socket.socket:
    host, port = address.split(":")
    return socket.create_connection((host, int(port)), timeout=60)


def waiter_rows(lab: Any) -> Iterator[Any]:
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    lab.pin = True
    process, address, _, _ = lab.start_duramen("waiters", "--connections", str(WAITERS + 100))
    lab.pin = False
    with contextlib.ExitStack() as stack, select.epoll() as poller:
        pusher = stack.enter_context(connect(address))
        waiters = {each.fileno(): each for each in (stack.enter_context(connect(address)) for _ in range(WAITERS))}
        for waiter in waiters.values():
            waiter.sendall(b"BLPOP jobs 0\r\n")
            poller.register(waiter, select.EPOLLIN)
        time.sleep(3)
        before = processor_seconds(f"/proc/{process.pid}/stat")
        time.sleep(10)
        percent = 10 * (processor_seconds(f"/proc/{process.pid}/stat") - before)
        writes, wakes = [], []
        for _ in range(2000):
            began = time.monotonic_ns()
            pusher.sendall(b"SET key value\r\n")
            pusher.recv(100)
            written = time.monotonic_ns()
            pusher.sendall(b"LPUSH jobs job\r\n")
            ((woken, _),) = poller.poll(60)
            waiters[woken].recv(100)
            wakes.append(time.monotonic_ns() - written)
            writes.append(written - began)
            pusher.recv(100)
    lab.stop(process)
    yield Row("waiters", f"{count(WAITERS)} clients in BLPOP: processor", f"{percent:.1f} %", "", percent, 1, least=False,
              unit="%")
    wake, write = statistics.median(wakes), statistics.median(writes)
    yield Row("waiters", "from a push to the answer of one, against a write", milliseconds(wake), milliseconds(write),
              wake / write, 2, least=False)


def steady_rows(lab: Any) -> Iterator[Any]:
    """In thirty parts; the first half has the time in which log and memtable grow to their sizes."""
    process, address, _, _ = lab.start_duramen("steady", "--memory", "64MiB")
    samples = []
    with concurrent.futures.ThreadPoolExecutor(len(STEADY)) as pool:
        for _ in range(30):
            runs = {work: pool.submit(load, lab, work, [address], lab.options.steady_seconds / 30, rate)
                    for work, rate in STEADY.items()}
            sample = {f"median latency of {work}, ms": run.result()["latency_ns"]["p50"] / 1e6 for work, run in runs.items()}
            sample["memory, MiB"] = anonymous_bytes(process) / 2**20
            sample["disk, MiB"] = folder_bytes(lab.path("steady")) / 2**20
            print(" ".join(f"{value:.2f}" for value in sample.values()), file=sys.stderr, flush=True)
            samples.append(sample)
    lab.stop(process)
    for name in samples[0]:
        values = [sample[name] for sample in samples]
        early, late = (max(half) if name.endswith("MiB") else statistics.median(half) for half in (values[:15], values[15:]))
        yield Row("steady", f"{name}: second half of {lab.options.steady_seconds:g} s, against the first", f"{late:.2f}",
                  f"{early:.2f}", late / early, 1.1, least=False)


ROWS: dict[str, Rows] = {
    "limiter": rate_rows("limiter", "EVALSHA of a rate limiter", 1.2),
    "bullmq": rate_rows("bullmq", "BullMQ: jobs added and done, 8 workers", 1.0, 0.5),
    "publish": rate_rows("publish", "PUBLISH to 100 subscribers", 0.9, 0.5),
    "xadd": rate_rows("xadd", "XADD", 1.2),
    "group": rate_rows("group", "XREADGROUP and XACK", 1.0),
    "waiters": waiter_rows,
    "steady": steady_rows,
}


def add_flags(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--steady-seconds", type=float, default=1800,
                        help="length of the row steady, which runs only if it is named (default 1800)")
    parser.add_argument("--modules", default=os.path.join(ROOT, "build", "release", "apps", "node_modules"),
                        help="where BullMQ is")


def set_defaults(options: argparse.Namespace) -> None:
    options.names = options.names or [name for name in ROWS if name != "steady"]


def build_load(lab: Any) -> None:
    if not os.path.exists(lab.path("program_load")):
        subprocess.run(["gcc", "-O2", "-o", lab.path("program_load"), os.path.join(ROOT, "bench", "peers", "program_load.c"),
                        "-lhiredis"], check=True)


SUITE = Suite(ROWS, add_flags=add_flags, set_defaults=set_defaults, before_row=build_load)
