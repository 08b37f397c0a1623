#!/usr/bin/env python3
"""Data folders and backups of released versions (tests/golden/folder) are opened by this program, and have all that they had.

Each is verified, opened, asked the questions that stand beside it, stopped, verified, opened and asked once more.
"""

import glob
import json
import os
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, folder) for folder in ("..", "../../lib", "../../golden/folder")]
import content  # noqa: E402
import lib  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, labels, main, run, temp_folder  # noqa: E402
from questions import ask_all  # noqa: E402

TEST_LABELS = ["early", "arm64"]

GOLDEN = os.path.join(lib.SOURCE, "tests", "golden", "folder")


def extract(name):
    root = temp_folder()
    subprocess.run(["tar", "-C", root, "-xJf", os.path.join(GOLDEN, name + ".tar.xz")], check=True)
    return root


def unpack(name):
    """Where it is, and what it has to answer."""
    with open(os.path.join(GOLDEN, name + ".json"), encoding="ascii") as file:
        return extract(name), json.load(file)


def verify(folder):
    done = run("verify", folder)
    check(done.code == 0, done)


def format_of(folder):
    """Earlier programs go by this line when they say that a folder is of a newer version."""
    with open(os.path.join(folder, "identity"), encoding="ascii") as file:
        return file.read().splitlines()[1]


def is_raised(folder):
    return format_of(folder) == "format 8"


def ask_twice(folder, questions):
    with Node(data=folder) as node:
        ask_all(node.client(), questions)
        eventually(lambda: is_raised(folder), what="the folder is of the present format")
        check(node.term() == 0)
        verify(folder)
        node.start()
        ask_all(node.client(), questions)
        check(node.term() == 0)
    lib._remove(os.path.dirname(folder))


def try_alone(kind):
    names = sorted(os.path.basename(path)[: -len(".tar.xz")] for path in glob.glob(os.path.join(GOLDEN, "*-%s.tar.xz" % kind)))
    check(names, "no folder of this kind")
    for name in names:
        print("  " + name, flush=True)
        root, questions = unpack(name)
        verify(os.path.join(root, "data"))
        ask_twice(os.path.join(root, "data"), questions)


@labels("long")
def test_nodes_that_were_stopped():
    try_alone("stopped")


@labels("disk")
def test_nodes_that_were_killed():
    try_alone("killed")


@labels("long")
def test_members():
    for path in sorted(glob.glob(os.path.join(GOLDEN, "*-members.tar.xz"))):
        root, questions = unpack(os.path.basename(path)[: -len(".tar.xz")])
        folders = [os.path.join(root, "data%d" % i) for i in (1, 2, 3)]
        for folder in folders:
            verify(folder)
        with Cluster(0, ranges=2) as cluster:
            for folder in folders:
                cluster.add(data=folder)
            cluster.settle()
            for node in cluster:
                ask_all(node.client(), [one for one in questions if one.get("how") != "above"])
            ask_all(cluster.client(), questions)
            eventually(lambda: all(map(is_raised, folders)), what="the folders are of the present format")
            for node in cluster:
                check(node.term() == 0)
            for folder in folders:
                verify(folder)
            for node in cluster:
                node.start()
            cluster.settle()
            ask_all(cluster.client(2), questions)


@labels("disk")
def test_backups():
    for path in sorted(glob.glob(os.path.join(GOLDEN, "*-backup.tar.xz"))):
        name = os.path.basename(path)[: -len(".tar.xz")]
        print("  " + name, flush=True)
        root, questions = unpack(name)
        file, folder = os.path.join(root, "backup"), os.path.join(root, "data")
        verify(file)
        done = run("restore", "--in", file, "--data", folder)
        check(done.code == 0, done)
        verify(folder)
        ask_twice(folder, questions)


def ask_plan(node, plan, scripts=True):
    """`restore --node` leaves out the scripts of SCRIPT LOAD."""
    client, selected = node.client(), "0"
    # before SELECT can make a bucket that is missing
    names = [(row if isinstance(row, bytes) else content.as_dict(row)[b"name"]).decode() for row in client.must("BUCKET", "LIST")]
    check(sorted(name for name in names if not name.isdigit()) == sorted(plan.named), names)
    questions = [question for question in plan.questions if scripts or question[1][0] != "EVALSHA"]
    for bucket, keys in plan.keys.items():
        questions += [(bucket, ("KEYS", "*"), sorted(keys), sorted), (bucket, ("DBSIZE",), len(keys), int)]
    for bucket, command, expected, view in questions:
        if bucket != selected:
            client.must("SELECT", bucket)
            selected = bucket
        reply = view(client.must(*command))
        check(reply == expected, bucket, str(command)[:200], str(reply)[:200], str(expected)[:200])
    for commands, begins in plan.trials:
        reply = node.client().pipeline(commands)[-1]
        check(str(reply).startswith(begins), commands, reply)


def test_all_types():
    """The killed folder, also after a restart, and the backup, restored in both ways."""
    releases = [("0.5.0", "format 4"), ("0.7.0", "format 5"), ("0.8.0", "format 6"), ("0.9.0", "format 7"),
                ("0.10.0", "format 8")]
    for version, folder_format in releases if os.environ.get("DURAMEN_LONG") else releases[-2:]:
        print("  " + version, flush=True)
        root, plan = extract(version + "-types"), content.plan(version)
        killed, backup, restored = (os.path.join(root, name) for name in ("killed", "golden.backup", "restored"))
        check(format_of(killed) == folder_format, format_of(killed))
        verify(killed)
        verify(backup)
        done = run("restore", "--in", backup, "--data", restored)
        check(done.code == 0, done)
        for folder in (killed, killed, restored):
            with Node(data=folder) as node:
                ask_plan(node, plan)
                check(node.term() == 0)
            verify(folder)
        with Node() as node:
            done = run("restore", "--in", backup, "--node", node.http_address)
            check(done.code == 0, done)
            ask_plan(node, plan, scripts=False)
        lib._remove(root)


if __name__ == "__main__":
    main()
