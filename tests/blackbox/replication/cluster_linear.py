#!/usr/bin/env python3
"""Nine clients on all nodes while nodes are killed, frozen and cut off in one direction: whatever the clients saw is
linearizable, and every error was of a documented kind.

    CLUSTER_SECONDS=180 CLUSTER_SEED=7 cluster_linear.py       a longer run
"""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, can_cut, main, number, take_seed  # noqa: E402
from lib import labels  # noqa: E402
from cluster_load import Load  # noqa: E402
from cluster_trouble import Trouble  # noqa: E402

OPERATIONS = 13000


@labels("disk", "io")
def test_linearizable_under_faults():
    seconds = number("CLUSTER_SECONDS", 45 if os.environ.get("DURAMEN_LONG") else 20)
    seed = take_seed("CLUSTER_SEED")
    print("links are %s" % ("cut too" if can_cut() else "not cut here"), flush=True)
    with Cluster(3, links=can_cut(), args=["--memory", "64MiB"]) as cluster:
        trouble = Trouble(cluster, seed)
        with Load(cluster, 9, seed) as load:
            trouble.run(time.monotonic() + seconds)
            while load.history.counts["ok"] < OPERATIONS and not load.failures:
                trouble.run(time.monotonic() + 1)
        print("trouble: %s" % trouble.counts)
        cluster.settle(60)
        load.read_all([node.client() for node in cluster])
        print(load.judge(OPERATIONS))


main()
