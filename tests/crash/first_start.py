#!/usr/bin/env python3
"""A first start, a join and a restore are interrupted at every step in which they change files (tests/lib/stop_at.c): by the
death of the process, by a disk that is full from there on, by a power cut. What comes next goes on or begins anew, and
nothing is ever called damage or another program's.

The default run takes every twelfth step; STEP=N takes one alone.
"""

import os
import shutil
import subprocess
import signal
import sys

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), folder) for folder in ("../lib", "../blackbox")]
import lib  # noqa: E402
from disks import LoopFileSystem, can_cut_power  # noqa: E402
from lib import DURAMEN, Node, NodeExited, check, main, run, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long", "disk"]

LIBRARY = os.path.join(os.environ.get("BUILD") or os.path.dirname(DURAMEN), "stop_at.so")
ONLY = int(os.environ.get("STEP") or 0)
STRIDE = 1 if os.environ.get("DURAMEN_LONG") else 12
STEPS_MAX = 1000
DAMAGED = 3


def stopping(step, how, folder=""):
    """The environment of a process that ends there. io_uring's writes would not be seen, and the node's filter would forbid
    the ioctl that cuts the power."""
    return {"LD_PRELOAD": LIBRARY, "STOP_AT": step, "STOP_HOW": how, "STOP_FOLDER": folder, "DURAMEN_NO_URING": 1,
            "DURAMEN_SECCOMP": "no" if how == "cut" else "kill"}


def at_each_step(attempt):
    """attempt(step) returns whether it came to its end before that step."""
    steps = [ONLY] if ONLY else range(1, STEPS_MAX, STRIDE)
    for step in steps:
        if attempt(step):
            print("  %d steps" % step, flush=True)
            check(ONLY or step > 10, "too few steps: is the library loaded?", step)
            return
    check(ONLY, "it never comes to its end")


def start_until(node, env):
    """True: the node serves."""
    plain, node.env = node.env, {**node.env, **env}
    try:
        node.start()
        return True
    except NodeExited as exited:
        check(exited.code != DAMAGED, exited.stderr)
        return False
    finally:
        node.env = plain
        node.expected_codes |= {-signal.SIGKILL, lib.EXIT_DURABILITY}  # the step may also come after the ready line


def expect_a_start(node, step):
    """It is no damage to `verify`, and the next start serves."""
    verified = run("verify", node.data)
    check(verified.code != DAMAGED, step, verified)
    try:
        node.start()
    except NodeExited as exited:
        raise lib.CheckFailed("step %d: %s" % (step, exited)) from exited
    client = node.client()
    check(client.cmd("SET", "key", step) == "OK" and client.cmd("GET", "key") == b"%d" % step)


def interrupt_a_first_start(how, args=("--ranges", "2")):
    root = temp_folder()

    def attempt(step):
        with Node(data=os.path.join(root, "data%d" % step), args=args, start=False) as node:
            served = start_until(node, stopping(step, how))
            if served:
                node.kill9()
            expect_a_start(node, step)
        shutil.rmtree(node.data)
        return served

    at_each_step(attempt)


def test_a_first_start_that_is_killed():
    interrupt_a_first_start("kill")


def test_a_first_start_on_a_disk_that_gets_full():
    interrupt_a_first_start("full")


def test_a_first_start_in_a_power_cut():
    if not can_cut_power():
        skip("power cuts need root, loop devices and ext4's shutdown ioctl")
    with LoopFileSystem(700) as disk:
        disk.mount()

        def attempt(step):
            with Node(data=os.path.join(disk.mountpoint, "data"), args=["--ranges", "2"], start=False) as node:
                served = start_until(node, stopping(step, "cut", disk.mountpoint))
                if served:
                    disk.cut(node)
                    node.kill9()
                disk.unmount()
                disk.mount()
                expect_a_start(node, step)
            shutil.rmtree(node.data)
            return served

        at_each_step(attempt)
        disk.unmount()


def test_a_join_that_is_killed():
    root = temp_folder()

    def attempt(step):
        with Node(args=["--ranges", "2"]) as first:
            first.client().must("SET", "there", "already")
            args = ["--name", "second", "--join", "127.0.0.1:%d" % first.peer_port]
            with Node(data=os.path.join(root, "data%d" % step), args=args, start=False) as node:
                served = start_until(node, stopping(step, "kill"))
                if served:
                    node.kill9()
                expect_a_start(node, step)
                check(node.client().cmd("GET", "there") == b"already", step)
        shutil.rmtree(node.data)
        return served

    at_each_step(attempt)


def make_backup(root):
    file = os.path.join(root, "backup")
    with Node(args=["--ranges", "2"]) as node:
        check(node.client().pipeline([("SET", "key%d" % i, i) for i in range(50)]) == ["OK"] * 50)
        check(run("backup", "--node", node.http_address, "--out", file).code == 0)
    return file


def interrupt_a_restore(there, how, disk=None):
    """The same command goes on, and leaves nothing else behind; a node can start in between, too."""
    root = temp_folder()
    file = make_backup(root)
    if disk is not None:
        root = disk.mountpoint

    def attempt(step):
        above = os.path.join(root, "step%d" % step)
        data = os.path.join(above, "data")
        os.makedirs(data if there else above)
        restore = ("restore", "--in", file, "--data", data)
        done = run(*restore, env={name: str(value) for name, value in stopping(step, how, root).items()})
        if how == "cut" and done.code != 0:
            disk.unmount()
            disk.mount()
            os.makedirs(data if there else above, exist_ok=True)
        again = None
        if done.code != 0:
            check(done.code == (1 if how == "full" else -9), step, done)
            copy = above + "-copy"
            subprocess.run(["cp", "-a", above, copy], check=True)
            with Node(data=os.path.join(copy, "data"), start=False) as node:
                expect_a_start(node, step)
            shutil.rmtree(copy)
            again = run(*restore)
            # it may have been complete, but for what only a power cut would have undone
            check(again.code == 0 or "not an empty directory" in again.err, step, again)
        parts = sorted(name for name in os.listdir(data) if name != "lock")
        check(os.listdir(above) == ["data"] and parts[:3] == ["db", "identity", "wal"], step, os.listdir(above), parts)
        # the folder that it has worked in may be left, empty, behind the last step
        check(len(parts) == 3 or (again is not None and again.code != 0), step, parts)
        with Node(data=data) as node:
            check(node.client().must("DBSIZE") == 50, step)
        shutil.rmtree(above)
        return done.code == 0

    at_each_step(attempt)


def test_a_restore_that_is_killed():
    interrupt_a_restore(there=False, how="kill")


def test_a_restore_into_an_empty_folder_that_is_killed():
    interrupt_a_restore(there=True, how="kill")


def test_a_restore_on_a_disk_that_gets_full():
    interrupt_a_restore(there=True, how="full")


def test_a_restore_in_a_power_cut():
    if not can_cut_power():
        skip("power cuts need root, loop devices and ext4's shutdown ioctl")
    # room for several nodes' logs: that of a killed one may be given back late on a busy machine
    with LoopFileSystem(3000) as disk:
        disk.mount()
        interrupt_a_restore(there=True, how="cut", disk=disk)
        disk.unmount()


def test_a_first_start_after_a_restore_that_is_killed():
    root = temp_folder()
    file = make_backup(root)

    def attempt(step):
        data = os.path.join(root, "data%d" % step)
        check(run("restore", "--in", file, "--data", data).code == 0)
        with Node(data=data, start=False) as node:
            served = start_until(node, stopping(step, "kill"))
            if served:
                node.kill9()
            expect_a_start(node, step)
            check(node.client().must("DBSIZE") == 51, step)
        shutil.rmtree(data)
        return served

    at_each_step(attempt)


if __name__ == "__main__":
    main()
