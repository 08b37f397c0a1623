"""The measurements behind the rows `threads` and `cold` of scripts/benchmark peers. Nothing is pinned."""

import concurrent.futures
import contextlib
import json
import os
import shutil
import statistics
import time
from collections.abc import Callable, Iterator
from typing import Any

from bench.peers.one_core import output_of
from bench.runner.cgroup import memory_group, own_group, write_to
from bench.runner.client import ask

MEMORY = 256 << 20  # of the node and its page cache, in the row `cold`
VALUE = 500
LOADS = {"GET": ("get", 1, 0.25), "GET, pipeline 16": ("get", 16, 0.6), "SET": ("set", 1, 0.45)}


def main_thread_seconds(pid: int) -> float:
    with open(f"/proc/{pid}/task/{pid}/schedstat", encoding="ascii") as file:
        return int(file.read().split()[0]) / 1e9


def main_thread_times(lab: Any, port: int) -> Iterator[tuple[str, float, dict[str, float]]]:
    """For each load: its target, and the main thread's seconds for a command: with no I/O thread, one, and one with TLS."""
    output_of([lab.program, "cert", "--dir", lab.path("tls")])
    tls = ["--tls-listen", f"127.0.0.1:{port}", "--tls-cert", lab.path("tls/server.crt"), "--tls-key", lab.path("tls/server.key")]
    alone, threaded = lab.start_duramen("none", "--io-threads", "0"), lab.start_duramen("one", "--io-threads", "1", *tls)
    targets = {"none": (alone[0].pid, [alone[1]]), "one": (threaded[0].pid, [threaded[1]]),
               "tls": (threaded[0].pid, [f"127.0.0.1:{port}", "--tls", "--ca", lab.path("tls/ca.crt")])}
    for node in (alone, threaded):
        lab.at_node(node[1], "--load-only", "--keys", lab.options.keys)
    for what, (workload, pipeline, target) in LOADS.items():
        times: dict[str, list[float]] = {name: [] for name in targets}
        for _ in range(lab.rounds):
            for name, (pid, address) in targets.items():
                before = main_thread_seconds(pid)
                result = lab.at_node(*address, "--workload", workload, "--pipeline", pipeline, "--keys", lab.options.keys,
                                     "--seconds", lab.seconds, "--warmup", 0)
                times[name].append((main_thread_seconds(pid) - before) / result["operations"])
        yield what, target, {name: statistics.median(each) for name, each in times.items()}
    for node in (alone, threaded):
        lab.stop(node[0])


@contextlib.contextmanager
def confined(lab: Any, memory: int, start: Callable[[], Any]) -> Iterator[str]:
    """Starts a server in a new cgroup, and gives its address. OSError: that is not allowed."""
    home = own_group()
    with memory_group("server", memory) as group:
        write_to(f"{group}/cgroup.procs", os.getpid())
        try:
            process, address, *_ = start()
        finally:
            write_to(f"{home}/cgroup.procs", os.getpid())
        try:
            yield address
        finally:
            lab.stop(process)


def add_large_list(address: str) -> None:
    """Most databases have a large collection, and a write must then find out whether it replaces one."""
    ask(address, "RPUSH", "jobs", *(f"job:{number:028}" for number in range(10_000)))


def drop_from_page_cache(path: str) -> None:
    with open(path, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def device_rate(lab: Any, path: str, size: int) -> float:
    """Random reads of 4 KiB at depth 16, past the page cache."""
    report = output_of(["fio", "--name=device", f"--filename={path}", f"--size={size}", "--readonly", "--rw=randread", "--bs=4k",
                        "--direct=1", "--ioengine=libaio", "--iodepth=16", "--time_based", f"--runtime={lab.seconds * 1000:.0f}ms",
                        "--output-format=json"])
    return float(json.loads(report)["jobs"][0]["read"]["iops"])


def cold_round(lab: Any, address: str, keys: int, seed: int) -> dict[str, float]:
    def load(clients: int, seconds: float) -> float:
        result = lab.at_node(address, "--workload", "get", "--keys", keys, "--clients", clients, "--seconds", seconds,
                             "--warmup", 0.3, "--value-size", VALUE, "--seed", seed * 1000 + clients)
        return float(result["operations_per_second"])

    def hot_p99() -> float:
        report = output_of([lab.program, "bench", "--node", address, "--workload", "get", "--keys", "100", "--clients", "1",
                            "--seconds", str(lab.seconds), "--warmup", "0.3", "--value-size", str(VALUE), "--no-progress", "--json", "-"])
        return float(json.JSONDecoder().raw_decode(report)[0]["results"][0]["latency_ns"]["p99"])

    figures = {"50": load(50, lab.seconds), "200": load(200, lab.seconds), "alone": hot_p99()}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        beside = pool.submit(load, 51, lab.seconds + 1)
        time.sleep(0.5)
        figures["beside"] = hot_p99()
        beside.result()
    return figures


def cold_reads(lab: Any) -> dict[str, float]:
    """With data four times the memory: the rates of 50 and 200 clients and of the device, and the p99 of a client that
    reads hot keys, alone and beside the others. Medians of the rounds."""
    keys, store = 4 * MEMORY // VALUE, lab.path("cold/db/data.mdb")
    process, address, *_ = lab.start_duramen("cold")
    add_large_list(address)
    lab.at_node(address, "--load-only", "--keys", keys, "--value-size", VALUE, "--random-values")
    lab.stop(process)
    drop_from_page_cache(store)
    with confined(lab, MEMORY, lambda: lab.start_duramen("cold", "--memory", str(MEMORY // 4), "--scrub", "no")) as address:
        rounds = [{**cold_round(lab, address, keys, seed), "device": device_rate(lab, store, keys * VALUE)}
                  for seed in range(lab.rounds + 1)]  # the first fills the memory
    shutil.rmtree(lab.path("cold"))
    return {name: statistics.median(each[name] for each in rounds[1:]) for name in rounds[0]}
