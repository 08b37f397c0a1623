#!/usr/bin/env python3
"""One machine of three fails while clients use all of them, in every way that machines fail. What was acknowledged is
there, no read is stale (histories are judged), and the cluster is whole again by itself, or with the one command that the
node's last message names.

    FAULTS=20 cluster_faults.py test_rollback         20 rounds of one kind; without FAULTS one, with DURAMEN_LONG=1 two
"""

import collections
import http.client
import os
import random
import re
import shutil
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), folder) for folder in ("..", "../../lib")]
from cluster import Cluster, NodeExited, check, eventually, main, number, take_seed, temp_folder  # noqa: E402
from lib import EXIT_USAGE, labels, skip  # noqa: E402
from cluster_load import Load  # noqa: E402
from disks import LoopFileSystem, can_cut_power  # noqa: E402

TEST_LABELS = ["long", "disk", "io", "spread"]

LONG = bool(os.environ.get("DURAMEN_LONG"))
ROUNDS = int(number("FAULTS", 2 if LONG else 1))
FROZEN_SECONDS = 15 if LONG else 5
RANGES = 8
BLOCK = 4096
HOW_TO_GO_ON = r"duramen member replace ([\w.-]+)"
ARGS = ["--memory", "32MiB", "--log-bytes", "256MiB"]


def bring_back(cluster, node):
    """Starts the node as its supervisor would; does what its message says if it needs help. Returns which it was."""

    def whole_or_told():
        try:
            return re.search(HOW_TO_GO_ON, node.stderr()) or cluster.unsettled() is None
        except (OSError, http.client.HTTPException):
            return False  # it ends while it is asked, and says why

    try:
        node.start()
        # one that has nothing left cannot know who it was: it waits until the others tell, and serves nobody
        eventually(whole_or_told, 60, "it is whole, or says how to go on")
        told = node.stderr()
        if re.search(HOW_TO_GO_ON, told) is None:
            return "by itself"
        node.expected_codes.add(EXIT_USAGE)  # a node that the cluster refuses ends by itself
        node.kill9()
    except NodeExited as exited:
        told = exited.stderr
        check(exited.code == 3, "a node with lost or damaged data ends with 3", exited.code, told[-1000:])
    named = re.search(HOW_TO_GO_ON, told)
    check(named is not None and named.group(1) in ("NAME", node.name), "it says how to go on", told[-1000:])
    other = next(n for n in cluster.running() if n is not node)
    eventually(lambda: other.run("member", "replace", node.name).code == 0, what="member replace")
    shutil.rmtree(node.data, ignore_errors=True)
    node.member, node.join = False, [other.peer]
    node.start()
    return "by member replace"


def rounds_of(fault, cluster, victim=None):
    """fault(node, dice) makes the node fail and leaves it stopped, or heals it itself and returns True."""
    seed = take_seed("CLUSTER_SEED")
    dice = random.Random(seed)
    tally = collections.Counter()
    slowest = 0.0
    for i in range(ROUNDS):
        node = victim or (cluster.busiest() if dice.random() < 0.5 else dice.choice(cluster.nodes))
        with Load(cluster, 6, seed + i, name="%s%d-" % (fault.__name__, i)) as load:
            time.sleep(dice.uniform(0.3, 1.2))
            healed = fault(node, dice)
            began = time.monotonic()
            way = "by itself" if healed else bring_back(cluster, node)
            cluster.settle(60)
            slowest = max(slowest, time.monotonic() - began)
            time.sleep(0.3)
        tally[way] += 1
        # every key through every node: also what the one that was away has now
        for other in cluster:
            load.read_all([other.client()])
        told = load.judge()
        if os.environ.get("VERBOSE"):
            print("%s %s %s: %s" % (fault.__name__, node.name, way, told), flush=True)
    cluster.caught_up(60)
    print("%s: %d rounds, whole again after %.1f s at most, %s" % (fault.__name__, ROUNDS, slowest, dict(tally)), flush=True)


def run(fault):
    with Cluster(3, ranges=RANGES, args=ARGS) as cluster:
        rounds_of(fault, cluster)


def used_blocks(path):
    """Numbers of the file's blocks that are not all zero."""
    with open(path, "rb") as file:
        return [i for i, block in enumerate(iter(lambda: file.read(BLOCK), b"")) if block.strip(b"\0")]


def newest_slot(node):
    """The slot of the log that was written last."""
    folder = os.path.join(node.data, "wal")
    slots = [os.path.join(folder, name) for name in os.listdir(folder) if name.startswith("slot-")]
    return max((slot for slot in slots if used_blocks(slot)), key=os.path.getmtime)


def test_kill():
    def kill(node, dice):
        node.kill9()
        time.sleep(dice.uniform(0.0, 1.0))

    run(kill)


def test_freeze():
    def freeze(node, dice):
        node.freeze()
        time.sleep(FROZEN_SECONDS)
        node.thaw()
        return True

    run(freeze)


def test_lost_slot():
    def lost_slot(node, dice):
        node.kill9()
        os.unlink(newest_slot(node))

    run(lost_slot)


def test_zeroed_tail():
    def zeroed_tail(node, dice):
        node.kill9()
        slot = newest_slot(node)
        blocks = used_blocks(slot)
        first = blocks[-min(len(blocks) - 1, dice.randrange(1, 40))]
        with open(slot, "r+b") as file:
            file.seek(first * BLOCK)
            file.write(b"\0" * ((blocks[-1] + 1 - first) * BLOCK))

    run(zeroed_tail)


@labels("default")
def test_lost_folder():
    def lost_folder(node, dice):
        node.kill9()
        for part in dice.choice((("wal",), ("db",), ("wal", "db"), ("",))):
            shutil.rmtree(os.path.join(node.data, part))

    run(lost_folder)


def test_rollback():
    def rollback(node, dice):
        """An older copy of the folder comes back: of this start, or of the one before."""
        copy = os.path.join(temp_folder("duramen-copy-"), "data")
        if dice.random() < 0.5:
            node.kill9()
            shutil.copytree(node.data, copy)
            node.start()
        else:
            eventually(lambda: copied(node.data, copy), what="a copy of a folder in use")
        time.sleep(dice.uniform(0.5, 1.5))
        node.kill9()
        shutil.rmtree(node.data)
        os.rename(copy, node.data)

    def copied(source, target):
        shutil.rmtree(target, ignore_errors=True)
        try:
            shutil.copytree(source, target)
        except shutil.Error:  # a file was renamed meanwhile
            return False
        return True

    run(rollback)


@labels("default")
def test_power_cut():
    if not can_cut_power():
        skip("power cuts need root, loop devices and ext4's shutdown ioctl")
    with LoopFileSystem(500) as disk, Cluster(2, ranges=RANGES, args=ARGS) as cluster:
        disk.mount()
        victim = cluster.add(data=os.path.join(disk.mountpoint, "data"))
        cluster.settle()

        def power_cut(node, dice):
            disk.cut(node)
            node.kill9()
            time.sleep(dice.uniform(0.0, 1.0))
            disk.unmount()
            disk.mount()

        rounds_of(power_cut, cluster, victim)
        check(victim.term() == 0, "a clean stop")
        disk.unmount()


main()
