#!/usr/bin/env python3
"""The WAL gives its disk space back: to the store, at `duramen compact`, and after a burst."""

import glob
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, labels, main, run, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long", "disk"]

MIB = 1 << 20
FILE = 64 * MIB
VALUES = [os.urandom(20000) for _ in range(50)]


@contextmanager
def volume(mebibytes: int) -> Iterator[str]:
    folder = temp_folder("duramen-volume-")
    if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m,mode=700", "tmpfs", folder]).returncode != 0:
        skip("cannot mount")
    try:
        yield os.path.join(folder, "data")
    finally:
        subprocess.run(["umount", "-l", folder])


def write(client: Any, prefix: str, megabytes: int, distinct: int = 1 << 30) -> None:
    """Fails if a write is refused. After `distinct` megabytes it overwrites the same keys."""
    for i in range(megabytes):
        client.must("MSET", *(word for j, value in enumerate(VALUES) for word in (f"{prefix}:{i % distinct}:{j}", value)))


def check_stored(client: Any, prefix: str, megabytes: int) -> None:
    for i in range(megabytes):
        check(client.must("MGET", *(f"{prefix}:{i}:{j}" for j in range(len(VALUES)))) == VALUES, prefix, i)


def wal_bytes(node: Node) -> int:
    """Counts the small files of a new WAL as full ones."""
    return len(glob.glob(node.data + "/wal/slot-*")) * FILE


def compact_and_fill_the_disk(node: Node) -> None:
    check(run("compact", "--node", node.http_address).code == 0)
    with open(node.data + ".ballast", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(node.data).free)


def test_spare_files_give_way_to_data_and_no_write_is_refused() -> None:
    with volume(600) as data, Node(data=data, args=["--memory", "96MiB"]) as node:
        client = node.client()
        write(client, "hot", 520, distinct=5)
        check(wal_bytes(node) > 4 * FILE, "the burst did not grow the WAL")
        write(client, "data", 270)
        node.kill9()
        check_stored(node.start().client(), "data", 270)


def test_a_gibibyte_stores_600_mb_after_10_gb_of_overwrites() -> None:
    with volume(1024) as data, Node(data=data) as node:
        client = node.client()
        write(client, "hot", 5000, distinct=10)
        write(client, "data", 5000, distinct=600)
        node.kill9()
        check_stored(node.start().client(), "data", 600)


def test_large_writes_take_the_space_of_spare_files() -> None:
    with volume(900) as data, Node(data=data, args=["--memory", "96MiB"]) as node:
        client, value = node.client(), b"x" * (100 * MIB)
        for _ in range(3):  # the WAL's files are spare, or a checkpoint has yet to free them
            write(client, "hot", 800, distinct=5)
            client.must("SET", "large", value)
        node.kill9()
        check(node.start().client().must("GET", "large") == value)


def test_a_large_write_takes_the_space_that_the_store_has_reserved() -> None:
    with volume(1900) as data, Node(data=data, args=["--client-memory", "1GiB"]) as node:
        client, value = node.client(), b"y" * (190 * MIB)
        # compressed, this leaves most of the space unused that the store reserves for it
        client.must("SET", "larger", b"x" * (420 * MIB))
        compact_and_fill_the_disk(node)
        client.must("SET", "large", value)
        node.kill9()
        check(node.start().client().must("GET", "large") == value)


@labels("serial")
def test_a_follower_logs_a_large_write_in_the_space_that_its_store_has_reserved() -> None:
    with volume(1900) as one, volume(1900) as two, Cluster(0, args=["--client-memory", "1GiB"], settle=False) as cluster:
        for data in (one, two):
            cluster.add(data=data)
        cluster.settle()
        client, value = cluster.leader_of("large").client(), b"y" * (190 * MIB)
        client.must("SET", "large", b"x" * (420 * MIB))
        cluster.caught_up()
        for node in cluster:
            compact_and_fill_the_disk(node)
        client.must("SET", "large", value)
        check(client.must("GET", "large") == value)


def test_compact_deletes_spare_files() -> None:
    with Node(args=["--memory", "96MiB"]) as node:
        write(node.client(), "hot", 400, distinct=5)
        check(wal_bytes(node) > 4 * FILE, "the burst did not grow the WAL")
        done = run("compact", "--json", "--node", node.http_address)
        check(done.code == 0, done)
        result = json.loads(done.out)
        check(result["wal_bytes_before"] > result["wal_bytes"] == wal_bytes(node) == 3 * FILE, done)
        node.kill9()
        check(run("verify", node.data).code == 0)
        check_stored(node.start().client(), "hot", 5)


def test_the_wal_shrinks_after_a_burst_while_light_writes_go_on() -> None:
    with Node(args=["--memory", "96MiB"]) as node:
        client = node.client()
        write(client, "hot", 400, distinct=5)
        check(wal_bytes(node) > 4 * FILE, "the burst did not grow the WAL")
        eventually(lambda: client.must("SET", "time", time.time()) and wal_bytes(node) <= 4 * FILE, 150, "a smaller WAL")


def test_files_that_are_kept_for_a_stopped_follower_give_way_to_data() -> None:
    with volume(700) as one, volume(700) as two, volume(700) as three, Cluster(0, args=["--memory", "96MiB"], settle=False) as cluster:
        for data in (one, two, three):
            cluster.add(data=data)
        cluster.settle()
        write(cluster.client(), "hot", 500, distinct=5)
        leader = cluster.leader_of("data")
        follower = next(node for node in cluster if node is not leader)
        follower.kill9()
        write(leader.client(), "data", 370)
        follower.start()
        cluster.settle()
        cluster.caught_up()
        leader.kill9()
        cluster.wait_writable(follower)
        check_stored(follower.client(), "data", 370)


main()
