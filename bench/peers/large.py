"""The rows `large` and `large-growth` of scripts/benchmark peers: session records, with little memory. Nothing is pinned."""

import concurrent.futures
import os
import pathlib
import random
import shutil
import socket
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from bench.peers.one_core import output_of
from bench.peers.threads import confined, drop_from_page_cache
from bench.runner.lab import Failure

MEMORY = 512 << 20  # of a server and its page cache
WRITERS, BATCH = 8, 200  # MSET lets Kvrocks share an fsync among keys, and a pipeline does not
MEMTABLE_KEYS = 600_000  # about as many fill one
WORKERS = (16, 4, 64)  # of Kvrocks: it writes with the first, and its best result counts for each read row
SESSION = (b'{"account":%08d,"token":"%032x","expires":18%08d,"role":"customer","language":"en-GB",'
           b'"consent":{"analytics":false,"mail":true},"referrer":"https://example.org/offers/%06d"}')
VALUE = len(SESSION % (0, 0, 0, 0))
PAIR = b"$16\r\nkey:%%012d\r\n$%d\r\n%s\r\n" % (VALUE, SESSION)  # the keys of `duramen bench`


def write(address: str, shares: list[Iterator[Sequence[int]]], expires: bool = False) -> tuple[float, float]:
    """One client writes each share of batches. Returns keys a second, and the seconds of the slowest MSET."""
    command = b"*%d\r\n$4\r\nMSET\r\n%%s" % (1 + 2 * BATCH)
    if expires:
        command = b"*%d\r\n$6\r\nMSETEX\r\n$3\r\n%d\r\n%%s$2\r\nEX\r\n$5\r\n86400\r\n" % (4 + 2 * BATCH, BATCH)

    def run_client(batches: Iterable[Sequence[int]]) -> list[float]:
        times = []
        with socket.create_connection(("127.0.0.1", int(address.split(":")[1]))) as connection, connection.makefile("rb") as replies:
            for batch in batches:
                pairs = b"".join([PAIR % (key, bits := random.getrandbits(26), random.getrandbits(128), key, bits >> 7) for key in batch])
                began = time.monotonic()
                connection.sendall(command % pairs)
                if (reply := replies.readline()) not in (b"+OK\r\n", b":1\r\n"):
                    raise Failure(f"MSET got {reply!r}")
                times.append(time.monotonic() - began)
        return times

    start = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(len(shares)) as pool:
        all_times = [seconds for times in pool.map(run_client, shares) for seconds in times]
    return len(all_times) * BATCH / (time.monotonic() - start), max(all_times)


def written_bytes(folder: str) -> int:
    device = os.stat(folder).st_dev
    with open(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat", encoding="ascii") as file:
        return int(file.read().split()[6]) * 512


def in_batches(keys: Sequence[int]) -> list[Iterator[Sequence[int]]]:
    def share(writer: int) -> Iterator[Sequence[int]]:
        return (keys[at:at + BATCH] for at in range(writer * BATCH, len(keys), WRITERS * BATCH))

    return [share(writer) for writer in range(WRITERS)]


def read_rate(lab: Any, address: str, keys: int, *workload: str) -> float:
    return float(lab.at_node(address, "--workload", *workload, "--keys", keys, "--value-size", VALUE, "--warmup", lab.seconds,
                             "--seconds", 3 * lab.seconds, "--seed", random.getrandbits(30))["operations_per_second"])


def empty_page_cache(lab: Any) -> None:
    """The next cgroup would not pay for these pages."""
    for path in pathlib.Path(lab.path("large")).rglob("*.*"):
        drop_from_page_cache(str(path))


def start_duramen(lab: Any) -> Any:
    return lab.start_duramen("large", "--memory", str(MEMORY // 2))


def measure_writes(lab: Any, address: str, keys: int) -> dict[str, float]:
    order, seconds = random.sample(range(keys), keys), 20 * lab.seconds

    def overwrites() -> Iterator[list[int]]:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            yield random.choices(range(keys), k=BATCH)

    load, slowest_load = write(address, in_batches(order))
    before = written_bytes(lab.folder)
    rate, slowest = write(address, [overwrites() for _ in range(WRITERS)])
    return {"load": load, "overwrite": rate, "slowest": 1000 * max(slowest, slowest_load),
            "written": (written_bytes(lab.folder) - before) / (rate * seconds)}


def measure(lab: Any, server: str, keys: int) -> dict[str, float]:
    def start(workers: int) -> Any:
        if server == "duramen":
            return start_duramen(lab)
        return lab.start_kvrocks("large", "--workers", str(workers), "--rocksdb.compression", "lz4",
                                 "--rocksdb.block_cache_size", str(MEMORY >> 22), "--rocksdb.write_buffer_size", str(MEMORY >> 24),
                                 "--rocksdb.wal_ttl_seconds", "0", "--rocksdb.wal_size_limit_mb", "0")

    with confined(lab, MEMORY, lambda: start(WORKERS[0])) as address:
        figures = measure_writes(lab, address, keys)
    figures["disk"] = int(output_of(["du", "-sB1", "--exclude=wal", "--exclude=*.log", lab.path("large")]).split()[0]) / keys
    for workers in WORKERS if server == "Kvrocks" else WORKERS[:1]:
        empty_page_cache(lab)
        with confined(lab, MEMORY, lambda: start(workers)) as address:
            for name, *flags in (["get"], ["mixed", "--ratio", "1:1"]):
                figures[name] = max(figures.get(name, 0), read_rate(lab, address, keys, name, *flags))
    shutil.rmtree(lab.path("large"))
    return figures


def measure_after_ordered_load(lab: Any, keys: int, expires: bool = False) -> dict[str, float]:
    """Duramen alone. The first overwrites are not timed: they only fill the memtables."""
    with confined(lab, MEMORY, lambda: start_duramen(lab)) as address:
        write(address, in_batches(range(keys)), expires)
        for count in (MEMTABLE_KEYS, 2 * MEMTABLE_KEYS):
            rate, _ = write(address, in_batches(random.choices(range(keys), k=count)), expires)
    empty_page_cache(lab)
    with confined(lab, MEMORY, lambda: start_duramen(lab)) as address:
        figures = {"overwrite": rate, "get": read_rate(lab, address, keys, "get")}
    shutil.rmtree(lab.path("large"))
    return figures
