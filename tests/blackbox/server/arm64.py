#!/usr/bin/env python3
"""The program for arm64, under qemu-user: tests/lib/arm64-run starts this script. docs/TESTING.md says what it cannot show."""

import ctypes
import os
import re
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, eventually, main, temp_folder  # noqa: E402
from lib import DURAMEN, SOURCE, Client, Node, dump, run, skip  # noqa: E402

TEST_LABELS = ["long", "arm64_only", "spread"]

NATIVE = os.path.join(SOURCE, "build", "release", "duramen")
VALUES = {b"key:%d" % size: os.urandom(size) for size in [*range(70), 4095, 70_000, 2_000_001]}
# qemu takes no seccomp filter. With this in front of libseccomp, a node writes its last filter to a file instead.
EXPORT_FILTER = """
#include <fcntl.h>
int seccomp_export_pfc(void *filter, int file);
int seccomp_attr_set(void) { return 0; }
int seccomp_load(void *filter) { return seccomp_export_pfc(filter, creat(FILE, 0600)); }
"""


def fill(client: Client) -> None:
    client.must_all([("SET", key, value) for key, value in VALUES.items()])


def has_all(client: Client) -> bool:
    return all(client.cmd("GET", key) == value for key, value in VALUES.items())


def lose_each_node_in_turn(cluster: Cluster) -> None:
    fill(cluster.client(0))
    for index, victim in enumerate(cluster):
        survivor = cluster[index - 1]
        victim.kill9()
        cluster.wait_writable(survivor)
        eventually(lambda: has_all(survivor.client()), what="all values, without " + victim.name)
        victim.start()
        cluster.settle()
    cluster.caught_up()
    for node in cluster:
        check(node.term() == 0)
        verified = run("verify", node.data)
        check(verified.code == 0, verified)


def calls_under_the_filter(folder: str) -> set[str]:
    with open(folder + "/trace", encoding="utf-8", errors="replace") as file:
        trace = file.read().rpartition(folder + "/filter")[2]
    name_of = ctypes.CDLL("libseccomp.so.2").seccomp_syscall_resolve_num_arch
    name_of.restype = ctypes.c_char_p
    arm64 = ctypes.c_uint32(0xC00000B7)
    return {name or name_of(arm64, int(number)).decode() for name, number in re.findall(r"\d+ (?:(\w+)\(|Unknown syscall (\d+))", trace)}


def test_three_nodes_fail_over_and_make_only_calls_that_the_filter_allows() -> None:
    folder = temp_folder()
    subprocess.run(["clang-22", "--target=aarch64-linux-gnu", "--sysroot", os.path.join(SOURCE, "build", "arm64-root", "tree"),
                    "-shared", "-fPIC", '-DFILE="%s/filter"' % folder, "-xc", "-", "-o", folder + "/front.so"],
                   input=EXPORT_FILTER, text=True, check=True)
    traced = ["env", "DURAMEN_SECCOMP=auto", "QEMU_SET_ENV=LD_PRELOAD=%s/front.so" % folder, "QEMU_STRACE=1",
              "QEMU_LOG_FILENAME=%s/trace" % folder]
    with Cluster(3, wrappers={0: traced}) as cluster:
        check('seccomp="on"' in cluster[0].stderr(), "the filter can be built for arm64")
        backup = cluster[0].run("backup", "--out", folder + "/backup")
        check(backup.code == 0, backup)
        calls = calls_under_the_filter(folder)
        lose_each_node_in_turn(cluster)
    calls |= calls_under_the_filter(folder)
    with open(folder + "/filter", encoding="ascii") as file:
        allowed = set(re.findall(r'filter for syscall "(\w+)"', file.read()))
    check({"epoll_pwait", "sendmsg", "fdatasync"} <= calls <= allowed, calls - allowed, calls)


def test_a_member_on_x86_64_works_with_members_on_arm64() -> None:
    if not os.path.exists(NATIVE):
        skip("it needs the release build")
    with Cluster(2, settle=False) as cluster:
        native = cluster.add(start=False)
        native.program = NATIVE
        native.start()
        cluster.settle()
        lose_each_node_in_turn(cluster)


def test_a_data_directory_moves_between_processors() -> None:
    if not os.path.exists(NATIVE):
        skip("it needs the release build")
    with Node(start=False) as node:
        stored = {}
        for turn, program in enumerate([DURAMEN, NATIVE, DURAMEN]):
            node.program = program
            client = node.start().client()
            check(dump(client) == stored, node.program)
            fill(client)
            check(node.term() == 0)
            client = node.start().client()
            client.must("SET", "only in the WAL", turn)
            stored = dump(client)
            node.kill9()


if __name__ == "__main__":
    main()
