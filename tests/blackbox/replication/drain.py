#!/usr/bin/env python3
"""`duramen drain` and /health/synced let a node stop only when the cluster can spare it. install/rollouts.py runs them in Kubernetes."""

import itertools
import os
import subprocess
import sys
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, ClusterNode, answered  # noqa: E402
from lib import DURAMEN, check, eventually, labels, main  # noqa: E402

TEST_LABELS = ["cluster"]


def start_drain(node: ClusterNode) -> subprocess.Popen[str]:
    return subprocess.Popen([DURAMEN, "drain", "--node", node.http_address], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def probe(node: ClusterNode, name: str) -> int:
    return int(node.http("GET", "/health/" + name)[0])


def fill_slowly_moving(node: ClusterNode) -> None:
    """Stores 20 MB, which then take a minute to copy."""
    client = node.client()
    for i in range(20):
        client.must("MSET", *(word for j in range(100) for word in (f"key:{i}:{j}", os.urandom(10000))))
    check(node.run("move", "limit", "300KiB").code == 0)


def voters(part: Any) -> set[str]:
    return {replica["name"] for replica in part["replicas"] if replica["role"] == "voter"}


def test_a_drain_waits_while_another_node_is_down_or_drained() -> None:
    with Cluster(3, ranges=4) as cluster:
        cluster[0].kill9()
        refused = cluster[1].run("drain", "--timeout", "1s")
        check(refused.code == 1 and "no majority, because n1 is down" in refused.err, refused)
        cluster[0].start()
        drains = [start_drain(node) for node in cluster[1:]]
        eventually(lambda: any(drain.poll() is not None for drain in drains))
        first = 0 if drains[0].poll() is not None else 1
        check(drains[first].wait() == 0)
        check("waiting for" in (drains[1 - first].stdout or sys.stdin).readline() and drains[1 - first].poll() is None)
        cluster[1 + first].restart()
        check(drains[1 - first].wait(60) == 0)


def test_a_drain_outlasts_a_quota() -> None:
    """Kubernetes stops the pod as soon as its hook fails."""
    with Cluster(1, ranges=4) as cluster:
        with cluster[0].client() as client:
            client.must("ACL", "SETUSER", "default", "maxconnections:1")
            drain = start_drain(cluster[0])
            line = (drain.stdout or sys.stdin).readline()
            check(line.startswith("waiting for"), line)
        check(drain.wait(30) == 0)


def test_a_replacement_is_synced_only_with_its_data() -> None:
    with Cluster(3, ranges=4) as cluster:
        fill_slowly_moving(cluster[1])
        cluster[0].kill9()
        eventually(lambda: cluster[1].run("member", "replace", "n1").code == 0)
        new = cluster.add("n1")
        for is_restart in (False, True):
            if is_restart:
                new.restart()
            eventually(lambda: check(probe(new, "synced") == 503) or probe(new, "ready") == 200)
            eventually(lambda: b"that it replaces" in new.http("GET", "/health/synced?for=reads")[2])
        check([probe(node, "synced") for node in cluster[1:3]] == [200, 200])
        check(cluster[1].run("drain", "--timeout", "1s").code == 1)
        check(cluster[1].run("move", "limit", "default").code == 0)
        eventually(lambda: probe(new, "synced") == 200)
        cluster[1].term()
        check(answered(cluster[2].client(), "SET", "k", "v") == "OK")


@labels("long")
def test_a_drain_does_not_wait_where_that_helps_nobody() -> None:
    for count, args in ((1, ()), (2, ()), (3, ("--replicas", "1"))):
        with Cluster(count, args=args, ranges=4, settle=False) as cluster:
            check(cluster[0].run("status", "--wait").code == 0 == cluster[0].run("drain", "--timeout", "4s").code, count)
    with Cluster(3, ranges=4) as cluster:
        check([drain.wait(30) for drain in [start_drain(node) for node in cluster]] == [0] * 3, "all nodes stop")
        cluster[0].kill9()
        cluster[1].kill9()
        check(cluster[2].run("drain", "--timeout", "30s").code == 0, "the majority is gone already")


@labels("long")
def test_concurrent_drains_never_both_succeed() -> None:
    with Cluster(3, ranges=4) as cluster:
        for _ in range(8):
            drains = [start_drain(node) for node in cluster[:2]]
            eventually(lambda: any(drain.poll() is not None for drain in drains))
            time.sleep(2)
            check(sorted(str(drain.poll()) for drain in drains) == ["0", "None"])
            for drain, node in zip(drains, cluster):
                if drain.poll() is None:
                    drain.kill()
                    drain.wait()
                node.restart()
            cluster.settle()


@labels("long", "spread")
def test_rebalancing_and_repairs_leave_the_nodes_synced() -> None:
    with Cluster(4, args=("--replace-after", "2s"), ranges=8) as cluster:
        fill_slowly_moving(cluster[0])
        new = cluster.add()
        eventually(lambda: probe(new, "synced") == 200, 20, "a node that only takes over replicas is synced")
        check(cluster.status()["moves"])
        cluster[1].kill9()
        eventually(lambda: any(move["repair"] for move in cluster.status()["moves"]))
        cluster[2].restart()
        eventually(lambda: probe(cluster[2], "synced") == 200, 20, "a node that restarts during a repair is synced")
        for _ in range(20):
            check([probe(node, "synced") for node in cluster.running()] == [200] * 4)
            time.sleep(0.25)
        check(cluster.status()["moves"] and cluster.status()["verdict"]["copies_missing"], "the repair is still under way")


@labels("long")
def test_nodes_stay_ready_while_only_range_0_lacks_a_majority() -> None:
    for _ in range(5):
        with Cluster(5, ranges=16) as cluster:
            eventually(lambda: not cluster.status()["verdict"]["notes"] and not cluster.unsettled())
            status = cluster.status()
            data = voters(next(part for part in status["ranges"] if part["gathered"]))
            down = next((pair for pair in itertools.combinations(sorted(voters(status["meta"])), 2) if not set(pair) <= data), ())
            if not down:
                continue
            for name in down:
                cluster.node(name).kill9()
            eventually(lambda: all(node.status()["meta"]["leader"] is None for node in cluster.running()))
            for node in cluster.running():
                check(answered(node.client(), "SET", "k", "v") == "OK")
                eventually(lambda: probe(node, "ready") == 200 == probe(node, "synced"), 10)
            needed = next(node for node in cluster.running() if node.name in data)
            check(len(data - set(down)) == 3 or needed.run("drain", "--timeout", "8s").code == 1)
            return
    check(False, "range 0 and the data always had the same voters")


if __name__ == "__main__":
    main()
