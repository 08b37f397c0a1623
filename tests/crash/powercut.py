#!/usr/bin/env python3
"""Power cuts: the data folder lies on an ext4 of its own (loop-mounted, with a journal), whose shutdown ioctl
drops everything that was not synced, journal included, as a power cut does. Then kill, unmount, mount (the
journal replays), start, compare with the ledger.

Needs root, loop devices and mkfs.ext4; skipped (77) where they are missing. CUTS (default 12;
with DURAMEN_LONG 60) comes from the environment.
"""

import os
import random
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), folder) for folder in (".", "../lib")]
from disks import LoopFileSystem, can_cut_power  # noqa: E402
from ledger import Load  # noqa: E402
from lib import Node, check, in_time, labels, main, skip, take_seed  # noqa: E402
from storage.runs import ARGS, crash_in_a_merge, stop_and_verify, with_runs  # noqa: E402

TEST_LABELS = ["spread"]

CUTS = int(os.environ.get("CUTS") or (60 if os.environ.get("DURAMEN_LONG") else 12))


@labels("disk", "io")
def test_power_cuts_lose_nothing():
    seed = take_seed()
    chance = random.Random(seed)
    load = Load(3, seed)
    with LoopFileSystem(700) as disk:
        disk.mount()
        data = os.path.join(disk.mountpoint, "data")
        with Node(data=data, args=["--memory", "16MiB", "--log-bytes", "320MiB"]) as node:
            for _ in range(CUTS):
                load.start(node)
                time.sleep(chance.uniform(0.05, 0.6))  # how long the load lasts
                disk.cut(node)
                node.kill9()
                load.join()
                disk.unmount()
                disk.mount()
                node.start()
                load.settle(node)
            check(node.term() == 0, "a clean stop ends with 0")
        disk.unmount()
    in_time(load.acknowledged > CUTS * 10, "too little load", load.acknowledged)
    print("%d cuts, %d commands acknowledged, %d more survived"
          % (CUTS, load.acknowledged, load.survived - load.acknowledged), flush=True)


@labels("disk", "long")
def test_power_cuts_during_merges_lose_nothing():
    with LoopFileSystem(700) as disk:
        disk.mount()
        with Node(data=os.path.join(disk.mountpoint, "data"), args=[*ARGS, "--log-bytes", "320MiB"]) as node:
            keys = with_runs(node.client())
            for _ in range(CUTS // 3):
                keys.delete(node.client(), 1000)
                crash_in_a_merge(node, keys, lambda: (disk.cut(node), node.kill9()))
                disk.unmount()
                disk.mount()
                node.start()
                keys.compare(node.client())
            stop_and_verify(node)
        disk.unmount()


if not can_cut_power():
    skip("power cuts need root, loop devices and ext4's shutdown ioctl")
main()
