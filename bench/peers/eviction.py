"""Hit rates of a cache under each policy of eviction, beside those of Valkey or Redis. The rows count; they do not time.

Keys are drawn by Zipf's law (0.99) from 50,000; a miss is followed by a SET. The peer gets a maxmemory, and Duramen
as many keys as the peer then holds, on one node and on three.
"""

import argparse
import itertools
import random
from collections.abc import Iterator
from typing import Any

from bench.cluster.nodes import Cluster
from bench.runner.client import Client, ask
from bench.runner.main import Rows, Suite
from bench.runner.table import Row, count

KEYS, AT_ONCE, VALUE = 50000, 50, "x" * 1000


def draw_keys(requests: int) -> list[str]:
    chance = random.Random(1)
    names = [f"key:{number:05}" for number in chance.sample(range(KEYS), KEYS)]
    weights = list(itertools.accumulate(rank ** -0.99 for rank in range(1, KEYS + 1)))
    return chance.choices(names, cum_weights=weights, k=requests)


def hit_rate(address: str, keys: list[str]) -> float:
    """Returns that of the second half, when the cache is warm."""
    hits = 0
    with Client(address) as client:
        for start in range(0, len(keys), AT_ONCE):
            asked = keys[start:start + AT_ONCE]
            missed = [key for key, value in zip(asked, client.pipeline(("GET", key) for key in asked)) if value is None]
            client.pipeline(("SET", key, VALUE) for key in missed)
            hits += len(asked) - len(missed) if start >= len(keys) // 2 else 0
    return hits / (len(keys) / 2)


def policy_rows(policy: str) -> Rows:
    def rows(lab: Any) -> Iterator[Any]:
        keys = draw_keys(lab.options.requests)
        peer, address = lab.start_redis(policy, "--maxmemory", "6mb", "--maxmemory-policy", policy, program=lab.options.valkey)
        theirs, held = hit_rate(address, keys), int(ask(address, "DBSIZE"))
        lab.stop(peer)
        for size, nodes in (1, "one node"), (3, "three nodes"):
            cluster = Cluster(lab, f"{policy}-{size}-", size)
            ask(cluster.nodes[-1].resp, "BUCKET", "SET", 0, "MAXKEYS", held, "EVICTION", policy)
            ours = hit_rate(cluster.nodes[-1].resp, keys)
            cluster.stop()
            yield Row(policy, f"hit rate with {count(held)} keys held, {nodes}", f"{ours:.1%}", f"{theirs:.1%}", ours / theirs, 0.98)
    return rows


def add_flags(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--peer", dest="valkey", default="valkey-server", metavar="PROGRAM", help="the same as --valkey")
    parser.add_argument("--requests", type=int, default=200000, help="GETs of a row (default 200,000)")


SUITE = Suite({policy: policy_rows(policy) for policy in ("allkeys-lru", "allkeys-lfu", "allkeys-random")}, rounds=1, add_flags=add_flags,
              method=lambda options: f", {count(options.requests)} requests")
