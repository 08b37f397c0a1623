#!/usr/bin/env python3
"""Programs that use well-known libraries as their users do (programs/), on one node and on three, also while one is killed;
and clients of Sentinel (sentinel/) whose node dies. The default run leaves out a few that cost much and add little."""

import concurrent.futures
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import Node, check, in_time, labels, main  # noqa: E402

AT_A_TIME = 4
BUCKETS = 16
ONLY_LONG = ["bottleneck", "celery", "django-redis", "graphql-redis-subscriptions", "redigo", "redis-semaphore",
             "socket.io-redis-streams-adapter"]


def run_all(names, nodes, db, meanwhile=None):
    """Each program through one of the nodes; calls meanwhile() again and again. Returns the failures by name."""
    with concurrent.futures.ThreadPoolExecutor(AT_A_TIME) as pool:
        runs = {name: pool.submit(programs.run, name, nodes[i % len(nodes)].resp_port, db) for i, name in enumerate(names)}
        while meanwhile and not all(run.done() for run in runs.values()):
            meanwhile(runs.values())
    failures = {name: run.result() for name, run in runs.items() if not run.result().startswith("ok")}
    for name, line in failures.items():
        print("%s: %s" % (name, line), flush=True)
    return failures


def check_all(nodes, db, meanwhile=None):
    programs.check_failures(run_all(RUNNABLE, nodes, db, meanwhile))
    print("%d programs passed" % len(RUNNABLE))


@labels("long", "two_cpus")
def test_on_one_node():
    with Node() as node:
        check_all([node], 0)


@labels("long", "two_cpus")
def test_through_each_of_three_nodes():
    with Cluster(3, ranges=4, args=KEEP_LEADER) as cluster:
        for db, node in enumerate(cluster):
            check_all([node], db)


@labels("long", "two_cpus", "spread")
def test_each_is_the_first_to_use_its_bucket():
    """Each has to gather it, as in an older cluster."""
    for first in range(0, len(RUNNABLE), BUCKETS):
        with Cluster(3, ranges=4) as cluster, concurrent.futures.ThreadPoolExecutor(AT_A_TIME) as pool:
            failures = pool.map(lambda db, name: run_all([name], [cluster[db % 3]], db), range(BUCKETS), RUNNABLE[first:])
            programs.check_failures({name: line for failed in failures for name, line in failed.items()})


def test_while_the_leader_is_killed_and_comes_back():
    with Cluster(3, ranges=4) as cluster:
        victim, kills = cluster[2], []

        def kill(runs):
            victim.run("leader", "transfer", victim.name)
            kills.append(cluster.leaders()[victim.name])
            concurrent.futures.wait(runs, timeout=0.5)
            victim.kill9()
            concurrent.futures.wait(runs, timeout=2)
            victim.start()
            cluster.settle()

        check_all(cluster[:2], 0, kill)
        print("%d kills" % len(kills))
        in_time(cluster.ranges in kills, "the node never led all ranges when it was killed", kills)


@labels("long", "two_cpus")
def test_clients_of_sentinel_take_the_next_node():
    """Each counts in a key of its own, says with which node it speaks, and does both again when it is told to."""
    names = programs.runnable(sorted(os.listdir(os.path.join(programs.HERE, "sentinel"))))
    with Cluster(3, ranges=4) as cluster:
        ports = [node.resp_port for node in cluster]
        clients = {name: programs.start("sentinel/" + name, *ports, stdin=subprocess.PIPE, stdout=subprocess.PIPE) for name in names}
        try:
            for name, client in clients.items():
                line = client.stdout.readline()
                check(line.split() == ["1", str(ports[0])], name, line)
            cluster[0].kill9()
            cluster.wait_writable(cluster[1])
            for name, client in clients.items():
                line = client.communicate("go on\n")[0]
                check(line.split() in (["2", str(port)] for port in ports[1:]), name, line)
        finally:
            for client in clients.values():
                programs.end(client)


# first: a cluster has a network of its own, without registries
RUNNABLE = programs.runnable([name for name in programs.NAMES if os.environ.get("DURAMEN_LONG") or name not in ONLY_LONG])
if not RUNNABLE:
    sys.exit(77)
main()
