"""The rows `large`, `large-iops` and `large-growth` of scripts/benchmark peers: session records, with little memory. Nothing is pinned."""

import concurrent.futures
import contextlib
import os
import pathlib
import random
import shutil
import socket
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from bench.peers.one_core import output_of
from bench.peers.threads import add_large_list, confined, drop_from_page_cache
from bench.runner.cgroup import limited_disk
from bench.runner.lab import Failure, Skip

MEMORY = 512 << 20  # of a server and its page cache
IOPS, BANDWIDTH = 3000, 125_000_000  # the baseline of a gp3 volume on AWS
WRITERS, BATCH = 8, 200  # MSET lets Kvrocks share an fsync among keys, and a pipeline does not
MEMTABLE_KEYS = 600_000  # about as many fill one
WORKERS = (16, 4, 64)  # of Kvrocks: it writes with the first, and its best result counts for each read row
READS = {"get": ["get"], "mixed": ["mixed", "--ratio", "1:1"]}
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


def device_of(folder: str) -> pathlib.Path:
    device = os.stat(folder).st_dev
    return pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve()


def written_bytes(folder: str) -> int:
    return int((device_of(folder) / "stat").read_text().split()[6]) * 512


@contextlib.contextmanager
def cloud_disk(lab: Any) -> Iterator[None]:
    """Limits the disk for the server that was started last."""
    device = device_of(lab.folder)
    disk = device.parent if (device / "partition").exists() else device
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(limited_disk(lab.processes[-1].pid, (disk / "dev").read_text().strip(), IOPS, BANDWIDTH))
        except OSError as error:
            raise Skip(f"it needs a cgroup with a limit on a block device: {error}") from error
        yield


def in_batches(keys: Sequence[int]) -> list[Iterator[Sequence[int]]]:
    """Leaves out the keys of a last, partial batch, for which the server would wait in vain."""
    def share(writer: int) -> Iterator[Sequence[int]]:
        return (keys[at:at + BATCH] for at in range(writer * BATCH, len(keys) - BATCH + 1, WRITERS * BATCH))

    return [share(writer) for writer in range(WRITERS)]


def read_rate(lab: Any, address: str, keys: int, name: str, times: int = 1) -> float:
    return float(lab.at_node(address, "--workload", *READS[name], "--keys", keys, "--value-size", VALUE, "--warmup", times * lab.seconds,
                             "--seconds", 3 * times * lab.seconds, "--seed", random.getrandbits(30))["operations_per_second"])


def empty_page_cache(lab: Any) -> None:
    """The next cgroup would not pay for these pages."""
    for path in pathlib.Path(lab.path("large")).rglob("*.*"):
        drop_from_page_cache(str(path))


def start_duramen(lab: Any) -> Any:
    return lab.start_duramen("large", "--memory", str(MEMORY // 2))


def start(lab: Any, server: str, workers: int) -> Any:
    if server == "duramen":
        return start_duramen(lab)
    return lab.start_kvrocks("large", "--workers", str(workers), "--rocksdb.compression", "lz4",
                             "--rocksdb.block_cache_size", str(MEMORY >> 22), "--rocksdb.write_buffer_size", str(MEMORY >> 24),
                             "--rocksdb.wal_ttl_seconds", "0", "--rocksdb.wal_size_limit_mb", "0")


def load(address: str, keys: int) -> tuple[float, float]:
    add_large_list(address)
    return write(address, in_batches(random.sample(range(keys), keys)))


def overwrite(address: str, keys: int, seconds: float) -> tuple[float, float]:
    def batches() -> Iterator[list[int]]:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            yield random.choices(range(keys), k=BATCH)

    return write(address, [batches() for _ in range(WRITERS)])


def measure_writes(lab: Any, address: str, keys: int) -> dict[str, float]:
    seconds = 20 * lab.seconds
    load_rate, slowest_load = load(address, keys)
    before = written_bytes(lab.folder)
    rate, slowest = overwrite(address, keys, seconds)
    return {"load": load_rate, "overwrite": rate, "slowest": 1000 * max(slowest, slowest_load),
            "written": (written_bytes(lab.folder) - before) / (rate * seconds)}


def measure(lab: Any, server: str, keys: int) -> dict[str, float]:
    with confined(lab, MEMORY, lambda: start(lab, server, WORKERS[0])) as address:
        figures = measure_writes(lab, address, keys)
    figures["disk"] = int(output_of(["du", "-sB1", "--exclude=wal", "--exclude=*.log", lab.path("large")]).split()[0]) / keys
    for workers in WORKERS if server == "Kvrocks" else WORKERS[:1]:
        empty_page_cache(lab)
        with confined(lab, MEMORY, lambda: start(lab, server, workers)) as address:
            for name in READS:
                figures[name] = max(figures.get(name, 0), read_rate(lab, address, keys, name))
    shutil.rmtree(lab.path("large"))
    return figures


def measure_on_cloud_disk(lab: Any, server: str, keys: int) -> dict[str, float]:
    """The load has the whole disk. Kvrocks gets its most workers, since each of them waits for one read at a time."""
    try:
        with confined(lab, MEMORY, lambda: start(lab, server, max(WORKERS))) as address:
            with cloud_disk(lab):
                pass  # skips the row before the long load
            load(address, keys)
            with cloud_disk(lab):
                rate, _ = overwrite(address, keys, 60 * lab.seconds)
                mixed = read_rate(lab, address, keys, "mixed", 8)
                return {"overwrite": rate, "mixed": mixed, "get": read_rate(lab, address, keys, "get", 5)}
    finally:
        shutil.rmtree(lab.path("large"), ignore_errors=True)


def measure_after_ordered_load(lab: Any, keys: int, expires: bool = False) -> dict[str, float]:
    """Duramen alone. The first overwrites are not timed: they fill the memtables and the sorted runs, so that merges begin."""
    with confined(lab, MEMORY, lambda: start_duramen(lab)) as address:
        add_large_list(address)
        write(address, in_batches(range(keys)), expires)
        for count in (MEMTABLE_KEYS + keys // 3, max(6 * MEMTABLE_KEYS, keys // 5)):
            rate, _ = write(address, in_batches(random.choices(range(keys), k=count)), expires)
    empty_page_cache(lab)
    with confined(lab, MEMORY, lambda: start_duramen(lab)) as address:
        figures = {"overwrite": rate, "get": read_rate(lab, address, keys, "get")}
    shutil.rmtree(lab.path("large"))
    return figures
