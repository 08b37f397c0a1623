#!/usr/bin/env python3
"""A regrouping that takes many seconds ends at its first attempt, whatever a healthy cluster does meanwhile."""

import os
import sys
import threading
import time
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, eventually, main  # noqa: E402
from lib import Client  # noqa: E402

TEST_LABELS = ["long", "spread"]


def is_regrouping(cluster: Cluster) -> bool:
    return bool(cluster.status()["regroupings"])


def check_one_attempt(cluster: Cluster) -> None:
    eventually(lambda: not is_regrouping(cluster), what="the end of the regrouping")
    check(not any("a layout change restarts" in node.stderr() for node in cluster))


def test_leaders_stay_until_it_ends() -> None:
    with Cluster(3) as cluster:
        client = cluster.client(0)
        client.must("MSET", *[word for i in range(100) for word in (i, i)])
        check(cluster[0].run("move", "pause").code == 0)
        eventually(lambda: client.cmd("BUCKET", "SET", 0, "TOGETHER") == "OK", what="the level")
        time.sleep(8)  # leaders begin to go to their home nodes 5 s after a join
        check(is_regrouping(cluster))
        check(cluster[0].run("move", "resume").code == 0)
        check_one_attempt(cluster)
        eventually(lambda: min(cluster.leaders().values()) > 0, what="a leader on each node")


def spread_under_writes(writer_count: int, batch_of: Callable[[int], list[tuple[object, ...]]], *flags: str) -> None:
    """Each writer repeats its batch, in which every command has a key of its own."""
    stop = threading.Event()
    replies: set[str] = set()

    def write(client: Client, name: int) -> None:
        batch = batch_of(name)
        while not stop.is_set():
            replies.update(str(reply) for reply in client.pipeline(batch))

    with Cluster(1, args=("--log-bytes", "256MiB", *flags)) as cluster:
        client = cluster.client(0)
        eventually(lambda: client.cmd("BUCKET", "SET", 0, "TOGETHER") == "OK", what="the level")
        writers = [threading.Thread(target=write, args=(cluster.client(0), i), daemon=True) for i in range(writer_count)]
        for writer in writers:
            writer.start()
        try:
            eventually(lambda: client.must("DBSIZE") == writer_count * len(batch_of(0)), what="the first writes")
            client.must("BUCKET", "SET", 0, "SPREAD")
            check_one_attempt(cluster)
        finally:
            stop.set()
            for writer in writers:
                writer.join()
        check(replies == {"OK"}, replies)


def test_writers_do_not_outrun_it() -> None:
    """The node makes the values, so the speed of this program does not limit the writes."""
    script = "return redis.call('SET', KEYS[1], string.rep(ARGV[1], 15))"
    spread_under_writes(32, lambda name: [("EVAL", script, 1, f"{name} {i}", os.urandom(1000)) for i in range(100)])


def test_writers_do_not_outrun_it_in_little_memory() -> None:
    spread_under_writes(8, lambda name: [("SET", f"{name} {i}", b"x" * 100_000) for i in range(20)], "--memory", "64MiB")


main()
