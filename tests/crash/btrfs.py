#!/usr/bin/env python3
"""Btrfs needs new blocks to overwrite an ordinary file. A node must survive a full disk there all the same."""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "blackbox"))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from disks import leave_the_hosts_mounts  # noqa: E402
from lib import Node, RespError, check, eventually, main, run, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long", "disk"]

ARGS = ["--memory", "64MiB"]
VALUE = os.urandom(20000)


@contextlib.contextmanager
def btrfs(mebibytes: int) -> Iterator[str]:
    if os.geteuid() != 0 or shutil.which("mkfs.btrfs") is None:
        skip("needs root and mkfs.btrfs")
    leave_the_hosts_mounts()
    image, folder = os.path.join(temp_folder(), "image"), temp_folder()
    with open(image, "wb") as file:
        file.truncate(mebibytes << 20)
    subprocess.run(["mkfs.btrfs", "-q", image], check=True, capture_output=True)
    if subprocess.run(["mount", "-o", "loop", image, folder]).returncode != 0:
        skip("cannot mount btrfs")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "-l", folder])


def fill(folder: str) -> None:
    for size in (1 << 20, 4096, 4096):
        with open(os.path.join(folder, "ballast"), "ab", buffering=0) as file, contextlib.suppress(OSError):
            while True:
                file.write(bytes(size))
        subprocess.run(["sync", "-f", folder], check=True)


def store(node: Node, count: int) -> None:
    client = node.client()
    for first in range(0, count, 100):
        client.must_all([("SET", i, VALUE) for i in range(first, first + 100)])


def older_directory(folder: str) -> str:
    """A data directory whose files lack the attribute NOCOW, as release 0.9.0 leaves them."""
    with Node(args=ARGS) as node:
        store(node, 300)
        node.kill9()
        data = shutil.copytree(node.data, os.path.join(folder, "data"))
        reserved = os.stat(node.data + "/db/data.mdb").st_blocks * 512
        subprocess.run(["fallocate", "--keep-size", "--length", str(reserved), data + "/db/data.mdb"], check=True)
        return data


def survive_a_full_disk(node: Node, folder: str) -> None:
    check("level=warn" not in node.stderr(), node.stderr())
    for restart in range(5):
        fill(folder)
        client = node.client()
        for i in range(300):
            reply = client.cmd("SET", f"more:{restart}:{i}", VALUE * 10)
            check(reply == "OK" or (isinstance(reply, RespError) and reply.word == "OOM"), reply)
        check(client.must("DEL", restart) == 1 and client.must("GET", 299) == VALUE)
        node.kill9()
        node.start()
    check(node.client().must("EXISTS", *range(300)) == 295)
    os.unlink(os.path.join(folder, "ballast"))
    eventually(lambda: node.client().cmd("SET", "again", VALUE) == "OK", what="writes after space is back")
    check(node.term() == 0 and run("verify", node.data).code == 0)


def test_a_new_node_survives_a_full_disk() -> None:
    with btrfs(520) as folder, Node(data=os.path.join(folder, "data"), args=ARGS) as node:
        store(node, 300)
        survive_a_full_disk(node, folder)


def test_the_directory_of_an_older_release_survives_a_full_disk() -> None:
    with btrfs(620) as folder, Node(data=older_directory(folder), args=ARGS) as node:
        survive_a_full_disk(node, folder)


def test_a_start_warns_of_files_that_it_cannot_copy() -> None:
    with btrfs(620) as folder:
        data = older_directory(folder)
        fill(folder)
        os.truncate(os.path.join(folder, "ballast"), os.path.getsize(os.path.join(folder, "ballast")) - (40 << 20))
        subprocess.run(["sync", "-f", folder], check=True)
        with Node(data=data, args=ARGS) as node:
            check("a full disk can stop the node" in node.stderr(), node.stderr())
            check(node.client().must("GET", 299) == VALUE)


def test_deleted_wal_files_make_room_at_once() -> None:
    with btrfs(720) as folder, Node(data=os.path.join(folder, "data"), args=ARGS) as node:
        for _ in range(80):
            store(node, 300)
        store(node, 12000)


main()
