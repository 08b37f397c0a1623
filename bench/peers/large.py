"""The measurements behind the row `large` of scripts/bench-peers: session records, with little memory. Nothing is pinned."""

import concurrent.futures
import os
import pathlib
import random
import shutil
import socket
import time
from collections.abc import Iterable, Iterator
from typing import Any

from one_core import Trouble, output_of
from threads import confined, drop_from_page_cache

MEMORY = 512 << 20  # of a server and its page cache
WRITERS, BATCH = 8, 200  # MSET lets Kvrocks share an fsync among keys, and a pipeline does not
WORKERS = (16, 4, 64)  # of Kvrocks: it writes with the first, and its best result counts for each read row
SESSION = (b'{"account":%08d,"token":"%032x","expires":18%08d,"role":"customer","language":"en-GB",'
           b'"consent":{"analytics":false,"mail":true},"referrer":"https://example.org/offers/%06d"}')
VALUE = len(SESSION % (0, 0, 0, 0))
PAIR = b"$16\r\nkey:%%012d\r\n$%d\r\n%s\r\n" % (VALUE, SESSION)  # the keys of `duramen bench`


def write(address: str, shares: list[Iterator[list[int]]]) -> tuple[float, float]:
    """One client writes each share of batches. Returns keys a second, and the seconds of the slowest MSET."""
    def run_client(batches: Iterable[list[int]]) -> list[float]:
        times = []
        with socket.create_connection(("127.0.0.1", int(address.split(":")[1]))) as connection, connection.makefile("rb") as replies:
            for batch in batches:
                pairs = b"".join([PAIR % (key, bits := random.getrandbits(26), random.getrandbits(128), key, bits >> 7) for key in batch])
                began = time.monotonic()
                connection.sendall(b"*%d\r\n$4\r\nMSET\r\n" % (1 + 2 * BATCH) + pairs)
                if (reply := replies.readline()) != b"+OK\r\n":
                    raise Trouble(f"MSET got {reply!r}")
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


def measure_writes(lab: Any, address: str, keys: int) -> dict[str, float]:
    order, seconds = random.sample(range(keys), keys), 20 * lab.seconds

    def overwrites() -> Iterator[list[int]]:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            yield random.choices(range(keys), k=BATCH)

    load, slowest_load = write(address, [(order[at:at + BATCH] for at in range(writer * BATCH, keys, WRITERS * BATCH))
                                         for writer in range(WRITERS)])
    before = written_bytes(lab.folder)
    rate, slowest = write(address, [overwrites() for _ in range(WRITERS)])
    return {"load": load, "overwrite": rate, "slowest": 1000 * max(slowest, slowest_load),
            "written": (written_bytes(lab.folder) - before) / (rate * seconds)}


def measure(lab: Any, server: str, keys: int) -> dict[str, float]:
    def start(workers: int) -> Any:
        if server == "duramen":
            return lab.start_duramen("large", "--memory", str(MEMORY // 2))
        return lab.start_kvrocks("large", "--workers", str(workers), "--rocksdb.compression", "lz4",
                                 "--rocksdb.block_cache_size", str(MEMORY >> 22), "--rocksdb.write_buffer_size", str(MEMORY >> 24),
                                 "--rocksdb.wal_ttl_seconds", "0", "--rocksdb.wal_size_limit_mb", "0")

    with confined(lab, MEMORY, lambda: start(WORKERS[0])) as address:
        figures = measure_writes(lab, address, keys)
    figures["disk"] = int(output_of(["du", "-sB1", "--exclude=wal", "--exclude=*.log", lab.path("large")]).split()[0]) / keys
    for workers in WORKERS if server == "Kvrocks" else WORKERS[:1]:
        for path in pathlib.Path(lab.path("large")).rglob("*.*"):
            drop_from_page_cache(str(path))  # the new cgroup would not pay for these pages
        with confined(lab, MEMORY, lambda: start(workers)) as address:
            for name, *flags in (["get"], ["mixed", "--ratio", "1:1"]):
                result = lab.at_node(address, "--workload", name, *flags, "--keys", keys, "--value-size", VALUE,
                                     "--warmup", lab.seconds, "--seconds", 3 * lab.seconds, "--seed", random.getrandbits(30))
                figures[name] = max(figures.get(name, 0), result["operations_per_second"])
    shutil.rmtree(lab.path("large"))
    return figures
