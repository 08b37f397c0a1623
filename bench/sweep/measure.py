"""One round of a data set at one size: new servers, their data, and a run of each row at each server."""

import concurrent.futures
import contextlib
import dataclasses
import re
import shutil
import signal
import time
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from bench.peers.one_core import Server, cpu_seconds
from bench.runner.client import Client, ask
from bench.runner.lab import Failure
from bench.sweep import stages
from bench.sweep.load import PIPELINE, Load
from bench.sweep.rows import AGAINST_KVROCKS, AGAINST_REDIS, BACKGROUND, PEER_OPERATIONS, SCRIPTS, SETTINGS, Data

CLIENTS = 16
RUN_NUMBERS = 10**9  # a run's operations have higher numbers than those of earlier runs, and than any score that was loaded
NODE_RECORDS = 1024  # bytes that a node may log by itself during a run
QUIET_SECONDS = 0.012  # more than a tick of the node's loop


@dataclasses.dataclass(frozen=True)
class Cost:
    """Of one operation."""
    cpu_us: float
    logged: float  # bytes of WAL or AOF
    traffic: float  # bytes of requests and replies


def peer_of(row: str) -> str:
    return "redis" if row in AGAINST_REDIS else "kvrocks" if row in AGAINST_KVROCKS else "valkey"


def fill(load: Load, address: str, data: Data, size: int, rows: Sequence[str]) -> None:
    for prefix in dict.fromkeys(map(data.prefix, rows)):
        for operation, count in data.loads(prefix, size):
            load.run(address, operation, count=count, pipeline=1024 if "[" not in operation else 128)


def prepare(address: str, data: Data) -> None:
    """Sets what a restart may lose."""
    with Client(address) as client:
        client.pipeline([*SCRIPTS, *SETTINGS.get(data.name, [])])


def payload(address: str, data: Data, row: str) -> bytes:
    return bytes(ask(address, "DUMP", data.prefix(row) + ":0")) if "<dump>" in data.rows()[row] else b""


def metrics(server: Server) -> dict[str, float]:
    with urllib.request.urlopen(f"http://{server.http}/metrics", timeout=600) as page:
        return {name: float(value) for name, value in re.findall(r"^duramen_(\w+) (\S+)$", page.read().decode(), re.M)}


def progress(server: Server) -> tuple[float, float]:
    """The bytes that it has logged, and the checkpoints that have ended; one that runs counts half. Kvrocks tells neither."""
    if not server.http:
        return sum(map(float, re.findall(rb"aof_current_size:(\d+)", ask(server.address, "INFO", "persistence")))), 0
    now = metrics(server)
    return now["log_payload_bytes_total"], now["checkpoints_total"] + now["checkpoint_running"] / 2


def wait_until_idle(server: Server) -> None:
    """Both servers free memory and pages after they have replied."""
    for _ in range(1000):
        before = cpu_seconds(server)
        time.sleep(QUIET_SECONDS)
        if cpu_seconds(server) - before < QUIET_SECONDS / 20:
            return


class Round:
    def __init__(self, lab: Any, data: Data, size: int) -> None:
        self.lab, self.data, self.size = lab, data, size
        self.load = Load(lab.folder)
        self.servers: dict[str, Server] = {}
        self.runs = 0
        self.loads: dict[str, tuple[str, int, float, bytes]] = {}  # by row: the arguments of the node's run()

    def start(self, name: str) -> Server:
        if name == "duramen":
            server = Server(*self.lab.start_duramen(name, "--scrub", "no", "--io-threads", "0")[:3])
        elif name == "kvrocks":
            server = Server(*self.lab.start_kvrocks(name))
        else:
            server = Server(*self.lab.start_redis(name, "--appendonly", "yes", "--appendfsync", "always",
                                                  program=getattr(self.lab.options, name)))
        self.servers[name] = server
        return server

    def restart_node(self) -> Server:
        """Its last checkpoint writes all data to the store."""
        process = self.servers["duramen"].process
        self.lab.stop(process)
        if process.returncode != 0:
            raise Failure(f"the node has ended with {process.returncode}")
        return self.start("duramen")

    def set_up(self, name: str, rows: Sequence[str]) -> None:
        server = self.start(name)
        for operation, count in BACKGROUND:
            self.load.run(server.address, operation, count=count, pipeline=1024)
        if name == "duramen":  # the values from which a node trains its first dictionary stay plain
            server = self.restart_node()
            if metrics(server)["store_compression_saved_bytes"] == 0 and "--compression=no" not in self.lab.settings:
                raise Failure("the node compresses nothing")
        fill(self.load, server.address, self.data, self.size, [row for row in rows if name in ("duramen", peer_of(row))])
        if name == "duramen":
            server = self.restart_node()
        if name != "kvrocks":
            prepare(server.address, self.data)
        wait_until_idle(server)

    @contextlib.contextmanager
    def loaded(self, rows: Sequence[str]) -> Iterator[None]:
        try:
            with concurrent.futures.ThreadPoolExecutor() as pool:
                list(pool.map(lambda name: self.set_up(name, rows), {"duramen", *map(peer_of, rows)}))
            yield
        finally:
            for name, server in self.servers.items():
                self.lab.stop(server.process, signal.SIGKILL)
                shutil.rmtree(self.lab.path(name))

    def run(self, server: Server, operation: str, clients: int, seconds: float, dump: bytes) -> tuple[float, int, int]:
        """Returns the server's CPU time, the number of operations, and their traffic."""
        self.runs += 1
        before = cpu_seconds(server)
        # Scans of one database in step with each other would find all keys in the CPU's cache.
        clients, pipeline = (1, 1) if operation.startswith("SCAN ") else (clients, PIPELINE)
        counts = self.load.run(server.address, operation, clients=clients, pipeline=pipeline, first=self.runs * RUN_NUMBERS,
                               pid=server.process.pid, cpu_seconds=seconds, dump=dump)
        if counts.empty_replies > counts.operations / 2:
            raise Failure(f"{operation[:100]}: most replies are empty")
        return cpu_seconds(server) - before, counts.operations, counts.traffic

    def cost(self, server: Server, row: str, operation: str, clients: int, dump: bytes, may_repeat: bool = True) -> Cost:
        """A checkpoint that falls into the run has the writes of earlier rows, so the run is repeated once."""
        logged, checkpoints = progress(server)
        while checkpoints % 1:
            wait_until_idle(server)
            logged, checkpoints = progress(server)
        before = cpu_seconds(server)
        used, operations, traffic = self.run(server, operation, clients, self.lab.seconds, dump)
        if row in self.data.writes:
            wait_until_idle(server)
            used = cpu_seconds(server) - before
        logged_after, checkpoints_after = progress(server)
        if checkpoints_after != checkpoints and may_repeat:
            return self.cost(server, row, operation, clients, dump, False)
        if row in self.data.reads and logged_after - logged < NODE_RECORDS:
            logged_after = logged
        return Cost(used / operations * 1e6, (logged_after - logged) / operations, traffic / operations)

    def profile(self, row: str) -> Mapping[str, float]:
        """Returns the share of each stage in one more run of a row that was measured."""
        ours = self.servers["duramen"]

        def run() -> None:
            self.run(ours, *self.loads[row])
            wait_until_idle(ours)

        return stages.profile(ours.process.pid, self.lab.path("perf.data"), run)

    def measure(self, row: str) -> tuple[Cost, Cost]:
        """Duramen's cost and the peer's. Slow operations get fewer clients, so that each sends several pipelines."""
        data, ours, peer = self.data, self.servers["duramen"], self.servers[peer_of(row)]
        sides = [(server, data.write_out(operation, data.prefix(row), self.size))
                 for server, operation in ((ours, data.rows()[row]), (peer, PEER_OPERATIONS.get(row, data.rows()[row])))]
        dump, slowest = payload(peer.address, data, row), 0.0
        for server, operation in sides:
            used, operations, _ = self.run(server, operation, 1, self.lab.seconds / 10, dump)
            slowest = max(slowest, used / operations)
        most = min(CLIENTS, data.keys[self.size]) if "{own}" in data.rows()[row] else CLIENTS
        clients = max(1, min(most, int(self.lab.seconds / slowest / PIPELINE / 2)))
        if row in data.writes:
            wait_until_idle(ours)
        self.loads[row] = sides[0][1], clients, self.lab.seconds, dump
        our_cost, their_cost = (self.cost(server, row, operation, clients, dump) for server, operation in sides)
        return our_cost, their_cost
