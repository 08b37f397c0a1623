"""The measurements behind the `core-` rows of scripts/benchmark peers: a server on one core, with a million keys or elements.

The servers of a row have the first core and the load has the last. A server is stopped (SIGSTOP) while the other one
is measured, so its checkpoint neither slows the other nor gets done outside its own runs.
"""

import contextlib
import dataclasses
import glob
import os
import random
import re
import shutil
import signal
import statistics
import subprocess
import time
import urllib.request
from collections.abc import Iterator, Sequence
from typing import Any

from bench.runner.lab import Failure, Skip, wait_until_calm

LIMITER = ("local used = tonumber(redis.call('GET', KEYS[1]) or 0) "
           "if used >= tonumber(ARGV[1]) then return 0 end "
           "redis.call('INCR', KEYS[1]) redis.call('PEXPIRE', KEYS[1], ARGV[2]) return 1")
VALUE = "__rand_int__" + "x" * 88  # a write of the value that is there already would cost less
SET = f"SET key:__rand_int__ {VALUE}"
GET = "GET key:__rand_int__"
INCR = "INCR counter:__rand_int__"
HSET = f"HSET hash element:__rand_int__ {VALUE}"
ZADD = "ZADD zset __rand_int__ element:__rand_1st__"
LPUSH = "LPUSH list __data__"
SADD = "SADD set element:__rand_int__"
XADD = "XADD stream * field __data__"


@dataclasses.dataclass(frozen=True)
class Work:
    what: str
    target: float
    command: str  # in the syntax of valkey-benchmark
    fill: str = ""  # runs once for each key or element, before the rounds
    clients: int = 50
    pipeline: int = 16
    cpu: bool = False  # of reads: compare requests for a second of the server's CPU time, not for a second
    restart: bool = False  # between the fill and the rounds
    refill: bool = False  # the command removes an element, so each run is preceded by as many fills
    inserts: bool = False  # each run has new, empty servers, and as many requests as there are keys to draw from
    logged: bool = False  # report the bytes that a request adds to the WAL, too


WORKS = {
    "core-set-1": Work("SET, 1 client", 1.3, SET, SET, clients=1, pipeline=1),
    "core-set-50": Work("SET, 50 clients", 1.5, SET, SET, pipeline=1),
    "core-set": Work("SET, pipeline 16", 1.8, SET, SET),
    "core-set-new": Work("SET from empty, pipeline 16", 1.4, SET, inserts=True),
    "core-incr": Work("INCR, pipeline 16", 1.3, INCR, INCR),
    "core-incr-new": Work("INCR from empty, pipeline 16", 1.4, INCR, inserts=True),
    "core-get-50": Work("GET, 50 clients, CPU", 1.2, GET, SET, pipeline=1, cpu=True),
    "core-get": Work("GET, pipeline 16, CPU", 1.5, GET, SET, cpu=True),
    "core-restart": Work("GET after a restart, pipeline 16, CPU", 1.3, GET, SET, cpu=True, restart=True),
    "core-hset": Work("HSET on one hash, pipeline 16", 1.0, HSET, HSET, logged=True),
    "core-hset-new": Work("HSET on one hash from empty, pipeline 16", 1.2, HSET, inserts=True, logged=True),
    "core-hget": Work("HGET on one hash, pipeline 16, CPU", 0.8, "HGET hash element:__rand_int__", HSET, cpu=True),
    "core-zadd": Work("ZADD on one sorted set, pipeline 16", 0.9, ZADD, ZADD, logged=True),
    "core-zadd-new": Work("ZADD on one sorted set from empty, pipeline 16", 1.0, ZADD, inserts=True, logged=True),
    "core-sadd-new": Work("SADD on one set from empty, pipeline 16", 1.2, SADD, inserts=True, logged=True),
    "core-lpush": Work("LPUSH on one list, pipeline 16", 1.1, LPUSH, LPUSH, logged=True),
    "core-rpop": Work("RPOP on one list, pipeline 16", 1.1, "RPOP list", LPUSH, refill=True, logged=True),
    "core-xadd": Work("XADD on one stream, pipeline 16", 1.1, XADD, XADD, logged=True),
    "core-limiter": Work("a rate limiter in Lua, pipeline 16", 1.2, "EVALSHA {sha} 1 limit:__rand_int__ 100 60000"),
}


@dataclasses.dataclass
class Server:
    process: subprocess.Popen[bytes]
    address: str
    http: str = ""  # Duramen only
    replicas: Sequence[subprocess.Popen[bytes]] = ()  # their CPU time counts too


@dataclasses.dataclass
class Run:
    rate: float
    cpu_rate: float
    logged: float  # bytes for a request, with headers and padding; Duramen only
    p99_ms: float = 0


def tool(lab: Any, name: str) -> str | None:
    """One of Valkey's programs: the one beside its server, or else the one in PATH."""
    server = shutil.which(lab.options.valkey)
    return shutil.which(name, path=os.path.dirname(server)) or shutil.which(name) if server else None


def require_valkey(lab: Any) -> None:
    if tool(lab, "valkey-benchmark") is None:
        raise Skip("Valkey is not installed: run `micromamba create -y -p DIR -c conda-forge valkey-server=9.1` "
                   "and pass --valkey DIR/bin/valkey-server")


def output_of(command: list[str]) -> str:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"{' '.join(command)}\n{done.stdout[-500:]}{done.stderr[-1000:]}")
    return done.stdout


def cpu_seconds(server: Server) -> float:
    """Of all threads; the scheduler's count is finer than the ticks of /proc/PID/stat."""
    clocks = ((~process.pid << 3) | 2 for process in (server.process, *server.replicas))  # what clock_getcpuclockid(3) returns
    return sum(map(time.clock_gettime, clocks))


def counter(server: Server, name: str) -> int:
    if not server.http:
        return 0
    with urllib.request.urlopen(f"http://{server.http}/metrics", timeout=60) as answer:
        return int(re.findall(rf"^duramen_{name}_total (\d+)", answer.read().decode(), re.M)[0])


def logged_bytes(server: Server) -> int:
    return counter(server, "log_written_bytes")


@contextlib.contextmanager
def running(server: Server) -> Iterator[None]:
    server.process.send_signal(signal.SIGCONT)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGSTOP)


def start(lab: Any, name: str) -> Server:
    if name == "valkey":
        server = Server(*lab.start_redis(name, "--appendonly", "yes", "--appendfsync", "always", program=lab.options.valkey))
    elif name == "kvrocks":
        server = Server(*lab.start_kvrocks(name))
    else:
        server = Server(*lab.start_duramen(name)[:3])
    server.process.send_signal(signal.SIGSTOP)
    return server


@contextlib.contextmanager
def new_servers(lab: Any, *names: str) -> Iterator[dict[str, Server]]:
    lab.stop_servers()
    lab.pin = True
    servers: dict[str, Server] = {}
    try:
        for name in names:
            servers[name] = start(lab, name)
        yield servers
    finally:
        lab.pin = False
        for name, server in servers.items():
            lab.stop(server.process, signal.SIGKILL)
            shutil.rmtree(lab.path(name), ignore_errors=True)


def benchmark(lab: Any, server: Server, command: Sequence[str], requests: int, *flags: object) -> Run:
    # its own seed is time XOR pid, which often repeats; a repeated ZADD changes nothing and costs a third
    words = [tool(lab, "valkey-benchmark"), "-p", server.address.split(":")[1], "--csv", "-d", 100, "-r", lab.options.keys,
             "-n", requests, "--seed", random.getrandbits(31), *flags, "--", *command]
    logged, cpu = logged_bytes(server), cpu_seconds(server)
    last_line = output_of(lab.pinned([str(word) for word in words], -1)).splitlines()[-1]
    cpu = cpu_seconds(server) - cpu
    _, rate, *_, p99_ms, _ = last_line.rsplit('","', 7)
    return Run(float(rate), requests / cpu, (logged_bytes(server) - logged) / requests, float(p99_ms))


def fill(lab: Any, server: Server, work: Work, requests: int) -> None:
    """On one connection, where the benchmark's sequence reaches every key exactly once."""
    if work.fill:
        benchmark(lab, server, work.fill.split(), requests, "--sequential", "-c", 1, "-P", 1000)


def whole_batches(requests: int, clients: int, pipeline: int) -> int:
    """valkey-benchmark sends whole pipelines, so other counts would falsify the CPU time of a request."""
    return max(requests // (clients * pipeline), 1) * clients * pipeline


def measure(lab: Any, server: Server, work: Work, requests: int) -> Run:
    requests = whole_batches(requests, work.clients, work.pipeline)
    command = work.command
    if "{sha}" in command:
        cli = [str(tool(lab, "valkey-cli")), "-p", server.address.split(":")[1]]
        command = command.format(sha=output_of([*cli, "SCRIPT", "LOAD", LIMITER]).strip())
    if work.refill:
        fill(lab, server, work, requests)
    return benchmark(lab, server, command.split(), requests, "-c", work.clients, "-P", work.pipeline)


def checkpoints(server: Server) -> int:
    with running(server):
        return counter(server, "checkpoints")


def against_valkey(lab: Any, work: Work) -> tuple[list[Run], list[Run]]:
    """Duramen's runs and Valkey's. A short run that does not count tells how many requests fill `lab.seconds`."""
    runs: dict[str, list[Run]] = {"duramen": [], "valkey": []}
    requests = {}
    if work.inserts:
        for name in list(runs) * lab.rounds:
            with new_servers(lab, name) as servers, running(servers[name]):
                runs[name].append(measure(lab, servers[name], work, lab.options.keys))
        return runs["duramen"], runs["valkey"]
    with new_servers(lab, *runs) as servers:
        for name in runs:
            with running(servers[name]):
                fill(lab, servers[name], work, lab.options.keys)
                if work.restart:
                    lab.stop(servers[name].process)
            if work.restart:
                servers[name] = start(lab, name)
            with running(servers[name]):
                probe = min(lab.options.keys, 1000 * work.pipeline + 200 * work.clients)
                requests[name] = round(measure(lab, servers[name], work, probe).rate * lab.seconds)
        with lab.watching([server.process for server in servers.values()]):
            wanted = 0 if work.cpu else checkpoints(servers["duramen"]) + lab.options.checkpoints
            while len(runs["valkey"]) < lab.rounds or checkpoints(servers["duramen"]) < wanted:
                for name, server in servers.items():
                    with running(server):
                        runs[name].append(measure(lab, server, work, requests[name]))
    return runs["duramen"], runs["valkey"]


def ten_times_the_keys(lab: Any) -> Iterator[tuple[str, float, float]]:
    """For GET and SET by `duramen bench`: the median rate with ten times the keys, and that with the usual number."""
    keys = {"large": 10 * lab.options.keys, "small": lab.options.keys}
    with new_servers(lab, *keys) as servers:
        for name, server in servers.items():
            with running(server):
                lab.at_node(server.address, "--load-only", "--keys", keys[name])
                wait_until_calm(server.http)
        for workload in ("get", "set"):
            rates: dict[str, list[float]] = {name: [] for name in keys}
            for _ in range(lab.rounds):
                for name, server in servers.items():
                    with running(server):
                        result = lab.at_node(server.address, "--workload", workload, "--keys", keys[name], "--pipeline", 16,
                                             "--seconds", lab.seconds, "--warmup", 0.3, "--seed", len(rates[name]) + 1)
                    rates[name].append(result["operations_per_second"])
            yield workload, statistics.median(rates["large"]), statistics.median(rates["small"])


def wake_ups_a_second(pid: int, seconds: float) -> float:
    """How often any thread of the process has gone to sleep."""
    def sleeps() -> int:
        total = 0
        for path in glob.glob(f"/proc/{pid}/task/*/status"):
            with contextlib.suppress(OSError), open(path, encoding="utf-8") as file:
                total += int(re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", file.read(), re.M)[0])
        return total

    before = sleeps()
    time.sleep(seconds)
    return (sleeps() - before) / seconds
