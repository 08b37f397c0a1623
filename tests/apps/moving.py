#!/usr/bin/env python3
"""A BullMQ application moves from Redis or Valkey to three nodes by the steps of docs/FROM-REDIS.md, and loses no job."""

import os
import subprocess
import sys
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import Cluster, private  # noqa: E402
from lib import check, eventually, labels, main, temp_folder  # noqa: E402
from redis_peers import PEERS, Background, Peer, duramen, read  # noqa: E402


def move(peer: Peer, cluster: Cluster, started: list[Any]) -> None:
    def start(role: str, port: int) -> None:
        settings = {"JOURNAL": journal, "JOBS": "1000000", "BATCH": "50", "DB": "0", "PORT": str(port), "NAME": role}
        started.append(programs.start("queues/bullmq", role, environment=settings, stderr=subprocess.DEVNULL))

    def jobs(event: bytes) -> set[bytes]:
        return {line[len(event):] for line in read(journal).splitlines() if line.startswith(event)}

    journal = os.path.join(temp_folder(), "journal")
    os.mknod(journal)
    for role in ("produce", "work", "work"):
        start(role, peer.port)
    eventually(lambda: len(jobs(b"done")) > 1000, what="the application works")
    with Background(cluster[0], "follow", peer.url) as follower:
        follower.catch_up(peer)
        before = len(jobs(b"done"))
        eventually(lambda: len(jobs(b"done")) > before + 3000, what="it works on")
        duramen(cluster[1], "follow", "--promote", "--pause", says="promoted")
    while started:
        programs.end(started.pop())
    waiting = jobs(b"added") - jobs(b"done")
    check(waiting, "no job has moved")
    for node in cluster:
        start("work", node.resp_port)
    eventually(lambda: jobs(b"added") <= jobs(b"done"), what="all jobs are done")
    print(len(jobs(b"added")), "jobs were added,", len(waiting), "of them were done after the switch, and none was lost")


@labels("long")
def test_bullmq_moves() -> None:
    for program in PEERS if RUNNABLE else ():
        started: list[Any] = []
        with Peer(program=program) as peer, Cluster(3) as cluster:
            try:
                move(peer, cluster, started)
            finally:
                for process in started:
                    programs.end(process)


RUNNABLE = programs.runnable(["bullmq"])  # may need the network, which the next line leaves
private()
main()
