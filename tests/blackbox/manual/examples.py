#!/usr/bin/env python3
"""The programs of examples/ do what they say, also while a node dies."""

import os
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, in_time, main  # noqa: E402
from lib import SOURCE  # noqa: E402

TEST_LABELS = ["long"]


def start(cluster, name, *words):
    nodes = ",".join(node.http_address for node in cluster)
    return subprocess.Popen([sys.executable, os.path.join(SOURCE, "examples", name), *map(str, words)], text=True,
                            env={**os.environ, "DURAMEN_NODES": nodes, "PYTHONDONTWRITEBYTECODE": "1"},
                            stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def end(process, code=0, seconds=60):
    out, err = process.communicate(timeout=seconds)
    check(process.returncode == code, process.args, process.returncode, out, err)
    return out + err


def run(cluster, *words, code=0):
    return end(start(cluster, *words), code)


def test_transfer():
    with Cluster(3) as cluster:
        check(run(cluster, "transfer.py", "open", "ann", 100) == "ann 100\n")
        check(run(cluster, "transfer.py", "send", "ann", "ben", 30) == "ann 70\nben 30\n")
        check("has only 70" in run(cluster, "transfer.py", "send", "ann", "ben", 71, code=1))
        cluster[0].kill9()
        senders = [start(cluster, "transfer.py", "send", "ann", "ben", 10) for _ in range(4)]
        refused = [out for out in map(lambda one: one.communicate(timeout=60)[1], senders) if out]
        check(len(refused) == 2 and all("3 times" in text for text in refused), refused)
        check(run(cluster, "transfer.py", "show", "ann", "ben") == "ann 50\nben 50\n")


def test_lock():
    with Cluster(3) as cluster:
        lines = run(cluster, "lock.py", "report", 5).splitlines()
        check(lines[0].startswith("worker 3 came too late: "), lines)
        check(sorted(lines[1:]) == ["worker %d" % worker for worker in range(1, 6)], lines)


def test_presence():
    with Cluster(3) as cluster:
        service = start(cluster, "presence.py", "run", "ann", 8)
        time.sleep(3)
        check("ann since" in run(cluster, "presence.py", "who", "ann"))
        cluster[0].kill9()
        text = end(service)
        pause = float(text.split()[-2])
        check(text.startswith("ann: the longest pause was"), text)
        in_time(pause < 2, text)
        time.sleep(2.5)
        check(run(cluster, "presence.py", "who", "ann", "ben") == "ann is not there\nben is not there\n")


def test_views():
    with Cluster(3) as cluster:
        last = run(cluster, "views.py", "home", 50).splitlines()[-3:]
        check(last == ["node %d: 150 views, from-node-1 from-node-2 from-node-3" % node for node in (1, 2, 3)], last)


if __name__ == "__main__":
    sys.exit(main())
