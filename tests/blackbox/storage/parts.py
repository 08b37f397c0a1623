#!/usr/bin/env python3
"""Each file and folder of a stopped node's data lost, zeroed, cut in half, or put back from an older copy.

Whatever is missing, the node refuses (exit 3, and `verify` says damaged too) or has every acknowledged key. It
never makes a new node of what is left.
"""

import os
import shutil
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, NodeExited, check, main, run, temp_folder
from corruption import copy_tree

TEST_LABELS = ["long", "disk", "io"]

KEYS = 120
ARGS = ["--ranges", "4", "--memory", "16MiB"]


def gone(path, _):
    shutil.rmtree(path) if os.path.isdir(path) else os.unlink(path)


def zeroed(path, _):
    if os.path.isdir(path):  # as an unmounted disk leaves it
        shutil.rmtree(path)
        os.mkdir(path, 0o700)
        return
    size = os.path.getsize(path)
    os.truncate(path, 0)
    os.truncate(path, size)


def half(path, _):
    if os.path.isdir(path):
        for name in sorted(os.listdir(path))[1::2]:
            os.unlink(os.path.join(path, name))
    else:
        os.truncate(path, os.path.getsize(path) // 2)


def older(path, old):
    gone(path, old)
    if os.path.exists(old):
        copy_tree(old, path)


DAMAGES = (gone, zeroed, half, older)
# without these nothing is left to serve: only a refusal is right
NEEDED = {("db", gone), ("db", zeroed), ("db", older), ("db/data.mdb", gone), ("db/data.mdb", zeroed), ("db/data.mdb", older),
          ("wal", gone), ("wal", zeroed), ("identity", gone), ("identity", zeroed)}


def write(node, first, last):
    replies = node.client().pipeline([("SET", "key:%d" % i, "value %d" % i) for i in range(first, last)])
    check(replies == ["OK"] * (last - first), replies)


def try_all(end):
    """The node is stopped by end(node) after an idle moment; then every part is damaged in every way."""
    root = temp_folder()
    base, old = os.path.join(root, "base"), os.path.join(root, "old")
    with Node(data=base, args=ARGS) as node:
        write(node, 0, 40)
        check(node.term() == 0)
        node.start()
        write(node, 40, 80)
        check(node.term() == 0)
        copy_tree(base, old)
        node.start()
        write(node, 80, 100)
        node.restart()
        write(node, 100, KEYS)
        time.sleep(0.2)  # the idle moment after which nothing may be lost unnoticed
        end(node)
    parts = ["wal", "db"]
    for folder, _, names in os.walk(base):
        parts += [os.path.relpath(os.path.join(folder, name), base) for name in names]
    wrong = []
    for part in sorted(parts):
        for damage in DAMAGES:
            outcome = try_one(root, part, damage)
            print("%-16s %-7s %s" % (part, damage.__name__, outcome), flush=True)
            if outcome != "refused" and (outcome != "whole" or (part, damage) in NEEDED):
                wrong.append((part, damage.__name__, outcome))
    check(not wrong, wrong)


def try_one(root, part, damage):
    folder = os.path.join(root, "trial")
    copy_tree(os.path.join(root, "base"), folder)
    try:
        damage(os.path.join(folder, part), os.path.join(root, "old", part))
        verified = run("verify", folder).code
        with Node(data=folder, args=ARGS, start=False) as node:
            try:
                node.start()
            except NodeExited as exited:
                if exited.code != 3 or "duramen:" not in exited.stderr:
                    return "exit %d: %s" % (exited.code, exited.stderr)
                return "refused" if verified == 3 else "refused, but verify says %d: %s" % (verified, exited.stderr)
            replies = node.client().pipeline([("GET", "key:%d" % i) for i in range(KEYS)])
            missing = sum(reply != b"value %d" % i for i, reply in enumerate(replies))
            return "%d of %d keys are lost: %s" % (missing, KEYS, node.stderr()) if missing else "whole"
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def test_parts_after_a_kill():
    try_all(lambda node: node.kill9())


def test_parts_after_a_clean_stop():
    try_all(lambda node: check(node.term() == 0))


if __name__ == "__main__":
    main()
