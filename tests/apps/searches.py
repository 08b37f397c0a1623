#!/usr/bin/env python3
"""Programs that search through well-known libraries (search/), through a follower, also while the leader is killed. Each tries
its library's features, and then for APP_BUSY_SECONDS writes documents and expects the very next search to find them.

They have npm packages of their own, so that the default run does not install them. REDISVL names a Python environment."""

import concurrent.futures
import os
import subprocess
import sys
from collections.abc import Callable

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import KEEP_LEADER, Cluster, ClusterNode  # noqa: E402
from lib import SOURCE, check, main, skip, skip_part  # noqa: E402

TEST_LABELS = ["long"]


def runnable() -> list[str]:
    names = []
    programs.prepare()
    folders = [os.path.join(root, "search") for root in (programs.HERE, programs.FOLDER)]
    installed = subprocess.run([SOURCE + "/tests/lib/npm-install", *folders], stdout=subprocess.PIPE, text=True)
    if installed.returncode:
        skip_part(installed.stdout.strip())
    else:
        names += ["langchain", "langgraph", "redis-om"]
    if os.environ.get("REDISVL"):
        names.append("redisvl-cache-router")
    else:
        skip_part("REDISVL names no Python environment with RedisVL")
    return names


def check_all(node: ClusterNode, busy_seconds: int, meanwhile: Callable[[list], None] = concurrent.futures.wait) -> None:
    environment = {"APP_BUSY_SECONDS": str(busy_seconds), "PATH": f"{os.environ.get('REDISVL', '')}/bin:{os.environ['PATH']}"}
    with concurrent.futures.ThreadPoolExecutor(len(RUNNABLE)) as pool:
        runs = [pool.submit(programs.run, name, node.resp_port, 0, environment, "search/%s") for name in RUNNABLE]
        while not all(run.done() for run in runs):
            meanwhile(runs)
    lines = {name: run.result() for name, run in zip(RUNNABLE, runs)}
    print("\n".join(lines.values()))
    programs.check_failures({name: line for name, line in lines.items() if not line.startswith("ok")})


def test_through_a_follower() -> None:
    with Cluster(3, ranges=1, args=KEEP_LEADER) as cluster:
        check_all(next(node for node in cluster if node is not cluster.leader_of("any")), 1)


def test_while_the_leader_is_killed() -> None:
    with Cluster(3, ranges=1, args=KEEP_LEADER) as cluster:
        victim, led = cluster[2], []

        def kill(runs: list) -> None:
            victim.run("leader", "transfer", victim.name)
            concurrent.futures.wait(runs, timeout=1)
            led.append(cluster.leader_of("any") is victim)
            victim.kill9()
            concurrent.futures.wait(runs, timeout=2)
            victim.start()
            cluster.settle()

        check_all(cluster[0], 20, kill)
        print(sum(led), "kills of the leader")
        check(sum(led) >= 2, "the node has hardly led when it was killed", led)


RUNNABLE = runnable()  # first: a cluster has a network of its own, without registries
if not RUNNABLE:
    skip("no library is installed")
main()
