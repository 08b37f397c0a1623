#!/usr/bin/env python3
"""A node receives a snapshot, and one of the transactions that store it takes long, as on a busy disk."""

import contextlib
import os
import pathlib
import sys
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, eventually, main  # noqa: E402
from stopped_thread import find_thread, stopped  # noqa: E402

TEST_LABELS = ["long", "disk"]

KEYS = 8000
VALUE = os.urandom(10_000)  # together over twice what a receiver queues
SILENCE_SECONDS = 15  # after which a sender gives up


def is_writing(thread: pathlib.Path) -> bool:
    """Whether the stopped thread is in a system call on the store's file."""
    call, first_argument = (thread / "syscall").read_text().split()[:2]
    descriptor = thread / "fd" / str(int(first_argument, 16))
    return call != "-1" and descriptor.resolve().name == "data.mdb"


@contextlib.contextmanager
def hanging_install() -> Iterator[tuple[Any, Any, Any]]:
    """Yields the leader, the other voter, and a new node whose transaction does not end. Afterwards that node must get all keys."""
    with Cluster(2, ranges=1, args=["--memory", "64MiB", "--follow-clients", "no"]) as cluster:
        client = cluster.client()
        for i in range(KEYS):
            client.must("SET", i, VALUE)
        check(cluster[0].run("move", "limit", "4MiB").code == 0)
        leader = cluster.node(cluster.status()["ranges"][0]["leader"])
        other = next(node for node in cluster if node is not leader)
        receiver = cluster.add()
        eventually(lambda: leader.metric("duramen_snapshot_bytes_total") > 1 << 20, what="the snapshot is being sent")
        # the same thread installs the metadata range, and must not be stopped in that transaction
        eventually(lambda: receiver.metric("duramen_snapshots_received_total") == 1, what="the metadata range has arrived")
        with stopped(find_thread(receiver, "snapshot in"), is_writing):
            check(leader.metric("duramen_snapshot_bytes_total") < KEYS * len(VALUE) / 2, "most of the snapshot is still to be sent")
            check(leader.run("move", "limit", "64MiB").code == 0)
            yield leader, other, receiver
        cluster.settle(120)
        cluster.caught_up()
        copy = receiver.client()
        copy.must("READONLY")
        check(all(copy.must("GET", i) == VALUE for i in range(KEYS)), "the new node has every value")


def test_the_sender_does_not_start_again() -> None:
    with hanging_install() as (leader, _, _):
        offers = leader.metric("duramen_snapshots_sent_total")
        time.sleep(SILENCE_SECONDS + 10)
        check(leader.metric("duramen_snapshots_sent_total") == offers, leader.stderr())


def test_the_receiver_serves_clients_when_the_leader_changes() -> None:
    with hanging_install() as (_, other, receiver):
        client = receiver.client(timeout=5)
        check(other.run("leader", "transfer", other.name, "--range", 1).code == 0)
        # the new leader offers a snapshot every 200 ms, and the receiver gives the old one up after 3 s
        eventually(lambda: client.must("SET", "other", 1) and other.metric("duramen_snapshots_sent_total") >= 25, 60, "25 offers are made")


main()
