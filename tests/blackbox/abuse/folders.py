#!/usr/bin/env python3
"""What others may have put into a data folder, or could: links, pipes and wide modes."""

import os
import stat
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import EXIT_FAILED, Node, NodeExited, check, main, run, temp_folder  # noqa: E402

TEST_LABELS = ["quick"]

NOBODY = 65534
PRECIOUS = b"somebody else's file\n"


def used_folder():
    data = os.path.join(temp_folder(), "data")
    with Node(data, args=["--ranges", 1]) as node:
        node.client().must("SET", "k", "v")
        check(node.term() == 0)
    return data


def refusal(data):
    try:
        Node(data).close()
    except NodeExited as ended:
        check(ended.code == EXIT_FAILED, ended.code, ended.stderr)
        return ended.stderr
    return "it has started"


def serves(data):
    """Returns the log."""
    with Node(data) as node:
        check(node.client().cmd("GET", "k") == b"v")
        return node.stderr()


def mode_of(path):
    return stat.S_IMODE(os.stat(path).st_mode)


def test_nothing_is_written_through_a_link():
    data, aside = used_folder(), temp_folder()
    victim, kept = os.path.join(aside, "victim"), os.path.join(aside, "kept")
    with open(victim, "wb") as file:
        file.write(PRECIOUS)
    there = [os.path.relpath(os.path.join(above, name), data) for above, _, names in os.walk(data) for name in names]
    check({"db/data.mdb", "db/lock.mdb", "witness"} <= set(there), there)
    for name in there + ["opening", "peers.new", "witness.new", "db/damaged", "wal/probe.tmp", "damaged-1"]:
        path = os.path.join(data, name)
        if name in there:
            os.rename(path, kept)
        os.symlink(victim, path)
        for said in (refusal(data), run("verify", data).err):
            check("%s is a symbolic link" % path in said, name, said)
        with open(victim, "rb") as file:
            check(file.read() == PRECIOUS, name)
        os.unlink(path)
        if name in there:
            os.rename(kept, path)
    os.mkfifo(os.path.join(data, "opening"))
    check("is a pipe" in refusal(data))


def test_the_folder_and_its_two_parts_may_be_links_of_the_operator():
    data, aside = used_folder(), temp_folder()
    for part in ("wal", "db"):
        os.rename(os.path.join(data, part), os.path.join(aside, part))
        os.symlink(os.path.join(aside, part), os.path.join(data, part))
    os.symlink("/nowhere", os.path.join(data, "notes"))
    os.symlink(data, os.path.join(aside, "data"))
    check("writable by other users" not in serves(os.path.join(aside, "data")))
    if os.geteuid() == 0:
        os.lchown(os.path.join(data, "db"), NOBODY, NOBODY)
        check("that another user (%d) has made" % NOBODY in refusal(data))


def test_a_folder_that_others_can_write_to_is_tightened_or_named():
    data = temp_folder()
    os.chmod(data, 0o777)
    with Node(data, args=["--ranges", 1]) as node:
        node.client().must("SET", "k", "v")
        check("mode=0777" in node.stderr() and mode_of(data) == 0o700, node.stderr())
    folders = [data, os.path.join(data, "wal"), os.path.join(data, "db")]
    for folder in folders:
        os.chmod(folder, 0o777)
    log = serves(data)
    check(all(mode_of(folder) == 0o700 and "path=%s " % folder in log for folder in folders), log)
    if os.geteuid() == 0:
        os.chown(data, NOBODY, NOBODY)
        os.chmod(data, 0o2775)
        check("is writable by other users" in serves(data) and mode_of(data) == 0o2775, "what is another's stays as it is")


if __name__ == "__main__":
    main()
