#!/usr/bin/env python3
"""Three nodes are upgraded one by one while clients use them: nothing is lost, and no request fails.

The default run upgrades this build to a mock of the next release (tests/next). The long run also upgrades releases to this build.
"""

import os
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, NodeExited, check, eventually, main, number  # noqa: E402
from lib import DURAMEN, Node, labels, skip  # noqa: E402
from upgrade_load import UpgradeLoad  # noqa: E402
from released import PREVIOUS, V0_7, V0_8, released  # noqa: E402

BUILD = os.environ.get("BUILD") or os.path.dirname(DURAMEN)
NEXT = os.path.join(BUILD, "tests", "next", "duramen_next")


def version_of(program):
    return subprocess.run([program, "--version"], stdout=subprocess.PIPE, check=True).stdout.decode().split()[1]


def level_of(node):
    return node.status().get("level", 1)


def lead(cluster, node):
    """The node leads range 0."""
    other = next(other for other in cluster if other is not node)

    def leads():
        if cluster.status(cluster.nodes.index(other))["meta"]["leader"] == node.name:
            return True
        other.run("leader", "transfer", node.name, "--range", 0)
        return False

    eventually(leads, what="%s leads range 0" % node.name)


def change(cluster, load, node, program):
    """What an operator does with each node in turn."""
    lead(cluster, node)
    load.leave(node)
    node.program = program
    load.make_bucket(next(other for other in cluster if other is not node), "b%d" % len(load.buckets))
    node.start()
    cluster.settle()


def refused(node, program, *texts):
    """The node does not start with this program, and says why in one sentence."""
    check(node.term() == 0)
    node.program = program
    try:
        node.start()
        code, said = node.wait(60), node.stderr()
    except NodeExited as error:
        code, said = error.code, error.stderr
    check(code in (1, 2), "an exit code that tells of no damage", code, said)
    last = said.strip().splitlines()[-1]
    # a real older release may be stopped by its folder, and cannot know which version that is of
    told = all(text in last for text in texts) or (program != DURAMEN and "newer version" in last)
    check(told, "the last line names", texts, last)


def look_between(cluster, newer, level):
    shown = cluster[0].run("member", "list").out
    check(newer in shown, "member list shows versions", shown)
    check("between versions" in cluster[0].run("status").out, "the status says so")
    check(any("runs another version" in node.stderr() for node in cluster), "and so does a log")
    check(level_of(cluster[0]) == level, "the level waits for all", level_of(cluster[0]), level)


def upgraded(old_program, new_program, rounds):
    """Two of three nodes are upgraded and go back, so often; then all are upgraded."""
    if not os.access(new_program, os.X_OK):
        skip("%s is not built" % new_program)
    older, newer, played = version_of(old_program), version_of(new_program), new_program == NEXT
    Node.program = new_program
    with Cluster(1) as alone:
        new_level = level_of(alone[0])
    Node.program = old_program
    with Cluster(3) as cluster:
        level = level_of(cluster[0])
        check(new_level > level or not played, "the mock has a new protocol", new_level, level)
        with UpgradeLoad(cluster) as load:
            for _ in range(rounds):
                for node in cluster[:2]:
                    if node.program != new_program:
                        change(cluster, load, node, new_program)
                if older != newer:
                    look_between(cluster, newer, level)
                change(cluster, load, cluster[1], old_program)
            for node in cluster[1:]:
                change(cluster, load, node, new_program)
            for node in cluster:
                eventually(lambda node=node: level_of(node) == new_level, what="the level rises")
            time.sleep(1)  # the load goes on with what is new
        if played:
            logs = "".join(node.stderr() for node in cluster)
            check("not supported" in logs, "until then it was told that others cannot do it")
            check("a record of a further kind is written" in logs, "then the new release does something new")
        print(load.judge(cluster.client(0)))
        if new_level > level:
            refused(cluster[2], old_program, newer, *([older] if played else []))
            cluster[2].program = new_program
            cluster[2].start()
        cluster.settle()
        check("between versions" not in cluster[0].run("status").out)


def test_one_by_one():
    upgraded(DURAMEN, NEXT, 1)


@labels("long")
def test_to_and_fro():
    upgraded(DURAMEN, NEXT, int(number("ROUNDS", 8)))


@labels("long")
def test_from_the_previous_release():
    upgraded(released(PREVIOUS), DURAMEN, 2)


@labels("long")
def test_from_release_0_8():
    upgraded(released(V0_8), DURAMEN, 1)


@labels("long")
def test_from_release_0_7():
    upgraded(released(V0_7), DURAMEN, 1)


main()
