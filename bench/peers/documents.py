"""The rows `json-` and `bloom-` of scripts/benchmark peers. Each has new servers on the first core, and its load on the last."""

import concurrent.futures
import contextlib
import functools
import json
import os
import shutil
import statistics
import time
from collections.abc import Iterator, Sequence
from typing import Any

from bench.peers.one_core import Run, Server, counter, cpu_seconds, new_servers, running
from bench.runner.client import Client
from bench.runner.lab import Skip, anonymous_bytes
from bench.runner.table import Row, count
from bench.sweep.load import Load

KEYS, CLIENTS = 10_000, 50
# 1 KB: 19 members, and 10 objects in an array
DOCUMENT = ('{"id":<op>,"visits":0,' + "".join(f'"field{i}":"<text:20>",' for i in range(16)) + '"cart":['
            + ",".join(['{"item":"<text:12>","price":19.99,"n":2}'] * 10) + "]}")
KEY = f"<any:{KEYS}>"
FILL = f"JSON.SET doc:<op> $ {DOCUMENT}"
FILL_FILTERS = "BF.RESERVE filter:<op> 0.01 100000 ; BF.MADD filter:<op> [500 <any:1000>]"
FILTERS = 100
AGAINST_KVROCKS = {
    "json-set-member": ("JSON.SET of one member", FILL, KEYS, f'JSON.SET doc:{KEY} $.field8 "<text:20>"'),
    "json-get-member": ("JSON.GET of one member", FILL, KEYS, f"JSON.GET doc:{KEY} $.field8"),
    "json-numincrby": ("JSON.NUMINCRBY", FILL, KEYS, f"JSON.NUMINCRBY doc:{KEY} $.visits 1"),
    "bloom-add": ("BF.ADD", FILL_FILTERS, FILTERS, f"BF.ADD filter:<any:{FILTERS}> <op>"),
    "bloom-exists": ("BF.EXISTS", FILL_FILTERS, FILTERS, f"BF.EXISTS filter:<any:{FILTERS}> <any:1000>"),
}
ITEM, ITEM_SIZE = '{"name":"<text:20>"}', 31


@contextlib.contextmanager
def last_core(lab: Any) -> Iterator[Load]:
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    try:
        yield Load(lab.folder)
    finally:
        os.sched_setaffinity(0, cores)


def measure(lab: Any, load: Load, server: Server, operation: str, pipeline: int) -> Run:
    cpu, began = cpu_seconds(server), time.monotonic()
    done = load.run(server.address, operation, clients=CLIENTS, pipeline=pipeline, first=time.monotonic_ns(), pid=server.process.pid,
                    cpu_seconds=lab.seconds).operations
    return Run(done / (time.monotonic() - began), done / (cpu_seconds(server) - cpu), 0)


def medians(rounds: Sequence[Sequence[float]]) -> list[float]:
    return [statistics.median(column) for column in zip(*rounds)]


def kvrocks_row(name: str, lab: Any) -> Iterator[Any]:
    what, fill, keys, operation = AGAINST_KVROCKS[name]
    if not shutil.which(lab.options.kvrocks):
        raise Skip(f"{lab.options.kvrocks} is not installed")

    def rate(server: Server) -> float:
        with running(server):
            return float(measure(lab, load, server, operation, 1).rate)

    with new_servers(lab, "duramen", "kvrocks") as servers, last_core(lab) as load:
        for server in servers.values():
            with running(server):
                load.run(server.address, fill, count=keys)
        ours, theirs = medians([[rate(server) for server in servers.values()] for _ in range(lab.rounds)])
    yield Row(name, f"{what}, {CLIENTS} clients, against Kvrocks", f"{count(ours)}/s", f"{count(theirs)}/s", ours / theirs, 1.5)


def whole_rows(lab: Any) -> Iterator[Any]:
    pairs = (("SET", 0.5, f"JSON.SET doc:{KEY} $ {DOCUMENT}", f"SET string:{KEY} {DOCUMENT}"),
             ("GET", 0.7, f"JSON.GET doc:{KEY} $", f"GET string:{KEY}"))
    with new_servers(lab, "duramen") as servers, running(servers["duramen"]), last_core(lab) as load:
        server = servers["duramen"]
        load.run(server.address, f"{FILL} ; SET string:<op> {DOCUMENT}", count=KEYS)
        for name, target, *operations in pairs:
            ours, plain = medians([[measure(lab, load, server, each, 16).cpu_rate for each in operations] for _ in range(lab.rounds)])
            yield Row("json-whole", f"JSON.{name} of 1 KB, pipeline 16, CPU: against our {name}", f"{count(ours)}/s", f"{count(plain)}/s",
                      ours / plain, target)


def array_rows(lab: Any) -> Iterator[Any]:
    keys, sizes = 4 if lab.options.quick else 32, (100_000, 100)

    def append_cost(size: int) -> float:
        """The arrays are trimmed between short runs, so that they stay near their size."""
        used, done = 0.0, 0
        while used < lab.seconds:
            before = cpu_seconds(server)
            operation = f"JSON.ARRAPPEND {size}:<any:{keys}> $ {ITEM}"
            done += load.run(server.address, operation, clients=4, count=50 * keys, first=done).operations
            used += cpu_seconds(server) - before
            load.run(server.address, f"JSON.ARRTRIM {size}:<op> $ 0 {size - 1}", count=keys)
        return used / done

    def read_cost(size: int) -> float:
        return 1 / float(measure(lab, load, server, f"JSON.GET {size}:<any:{keys}> $[<any:{size}>]", 16).cpu_rate)

    with new_servers(lab, "duramen") as servers, running(servers["duramen"]), last_core(lab) as load:
        server = servers["duramen"]
        for size in sizes:
            load.run(server.address, f"JSON.SET {size}:<op> $ []", count=keys)
            load.run(server.address, f"JSON.ARRAPPEND {size}:<op:{size // 100}> $ [100 {ITEM}]", count=keys * size // 100)
        for what, cost in ("JSON.ARRAPPEND", append_cost), ("JSON.GET by index", read_cost):
            long, short = medians([[cost(size) for size in sizes] for _ in range(lab.rounds)])
            yield Row("json-array", f"{what}, CPU: 100,000 items against 100", f"{long * 1e6:.1f} µs", f"{short * 1e6:.1f} µs",
                      long / short, 3.0, least=False)
        before = counter(server, "log_payload_bytes")
        done = load.run(server.address, f"JSON.ARRAPPEND {sizes[0]}:0 $ {ITEM}", pipeline=1, count=1000).operations
        logged = (counter(server, "log_payload_bytes") - before) / done - ITEM_SIZE
    yield Row("json-array", "bytes logged for that append, beyond the item", f"{logged:.0f} B", "", logged, 600, least=False, unit="B")


def memory_rows(lab: Any) -> Iterator[Any]:
    """Each step has a restarted node. The growth of its private memory includes the memtable and the row cache."""
    text = json.dumps([{"id": i, "text": f"{i:0180}"} for i in range(50_000 if lab.options.quick else 500_000)], separators=(",", ":"))

    def growth(*commands: Sequence[object]) -> float:
        process, node, *_ = lab.start_duramen("document", "--client-memory", "256MiB")
        samples = [anonymous_bytes(process)]
        with Client(node) as client, concurrent.futures.ThreadPoolExecutor() as pool:
            replies = pool.submit(client.pipeline, commands)
            while concurrent.futures.wait([replies], 0.002).not_done:
                samples.append(anonymous_bytes(process))
        replies.result()
        lab.stop(process)
        return float(max(samples) - samples[0]) / 2**20

    lab.stop_servers()
    steps = {
        "set": growth(("JSON.SET", "doc", "$", text)),
        "edit": growth(("JSON.ARRAPPEND", "doc", ".", 1), ("JSON.NUMINCRBY", "doc", "[1000].id", 1)),
        "search": growth(("JSON.GET", "doc", "$[?(@.id==5)]")),
        "get": growth(("JSON.GET", "doc")),
    }
    string = growth(("SET", "string", text))
    shutil.rmtree(lab.path("document"))
    for what, grown in steps.items():
        yield Row("json-memory", f"memory to {what} a document of {len(text) / 1e6:.0f} MB", f"{grown:.0f} MiB", "", grown, 256,
                  least=False, unit="MiB", note=f"as a string {string:.0f} MiB" if what == "set" else "")


ROWS = {
    "json-whole": whole_rows,
    "json-array": array_rows,
    "json-memory": memory_rows,
    **{name: functools.partial(kvrocks_row, name) for name in AGAINST_KVROCKS},
}
