#!/usr/bin/env python3
"""Moves of ranges as an operator sees and governs them: listed, limited, paused, resumed, and whole whatever dies."""

import json
import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, eventually, main, number  # noqa: E402

TEST_LABELS = ["long", "spread"]

RANGES = 16
FIELDS = ("bytes_done", "bytes_left", "rate")


class Data:
    """So many keys with values of about that size."""

    def __init__(self, cluster, count, size):
        self.count, self.size = int(count * number("MOVES_SCALE", 1)), size
        client = cluster.client()
        for start in range(0, self.count, 500):
            for reply in client.pipeline([("SET", "key%d" % i, self.value(i)) for i in range(start, start + 500)]):
                check(reply == "OK", reply)

    def value(self, i):
        return b"%d" % i + b"v" * self.size

    def verify(self, nodes):
        for node in nodes:
            client = node.client()
            for start in range(0, self.count, 500):
                values = client.pipeline([("GET", "key%d" % i) for i in range(start, start + 500)])
                wrong = [start + i for i, value in enumerate(values) if value != self.value(start + i)]
                check(not wrong, "keys read through", node.name, wrong[:5], str(values[0])[:80])


def carries(node, name):
    return sum(1 for part in node.status()["ranges"] for r in part["replicas"] if r["name"] == name)


def run_ok(node, *words):
    result = node.run("move", *words)
    check(result.code == 0 and result.err == "", words, result)
    return result.out


def sending(node):
    """Moves that have begun, as a node sees them."""
    return [move for move in node.status()["moves"] if move["bytes_done"] > 0]


def total(cluster):
    return sum(node.metric("duramen_moved_bytes_total") for node in cluster.running())


def test_moves_are_seen_limited_paused_and_resumed():
    with Cluster(5, ranges=RANGES) as cluster:
        data = Data(cluster, 6000, 4000)
        size = data.count * data.size
        names = [node.name for node in cluster]
        eventually(lambda: "nothing is being moved" in run_ok(cluster[0], "list"), what="the last moves are over")
        run_ok(cluster[1], "limit", "256KiB", "--at-once", "2")
        eventually(lambda: all(n.status()["move_settings"]["limit"] == 256 << 10 for n in cluster), what="a limit holds everywhere")
        leaving = cluster[4]
        check(cluster[0].run("member", "remove", leaving.name).code == 0)

        # every node tells of them, also one that sends nothing itself
        for node in cluster:
            eventually(lambda: sending(node), what="moves are seen through %s" % node.name)
            for move in node.status()["moves"]:
                check(1 <= move["range"] <= RANGES and move["from"] in names and move["to"] in names, move)
                check(move["from"] != move["to"] and move["to"] != leaving.name, move)
                check(all(isinstance(move[field], int) and 0 <= move[field] <= size for field in FIELDS), move)
        # once some seconds are measured, what it says adds up
        share = size / RANGES
        eventually(lambda: any(m["rate"] > 0 and share / 3 < m["bytes_done"] + m["bytes_left"] < share * 3
                               for m in sending(cluster[0])), what="done and left are about a range's share")
        table = run_ok(cluster[2], "list")
        check("256 KiB a second" in table and "RANGE" in table, table)
        shown = json.loads(run_ok(cluster[3], "list", "--json"))
        check(shown["moves"] and shown["move_settings"]["at_once"] == 2, shown)
        began, before = time.monotonic(), total(cluster)
        time.sleep(3)
        rate = (total(cluster) - before) / (time.monotonic() - began)
        # each of five, a chunk ahead; nobody waits for more than it
        check(rate < 5 * (256 << 10) * 1.5 + 5 * (256 << 10) / 3, "the limit is kept", rate)

        run_ok(cluster[3], "pause")
        eventually(lambda: all(n.status()["move_settings"]["paused"] for n in cluster), what="a pause holds everywhere")
        time.sleep(0.5)  # what was in flight
        before, left = total(cluster), carries(cluster[0], leaving.name)
        check(left > 0, "it was paused in the middle")
        time.sleep(3)
        check(total(cluster) == before, "nothing is sent during a pause", total(cluster) - before)
        eventually(lambda: all(m["paused"] for m in cluster[1].status()["moves"]), what="they are shown as paused")
        check("paused" in run_ok(cluster[0], "list"))

        # it outlives whoever has committed it, and a restart
        cluster.busiest().kill9()
        dead = next(node for node in cluster if not node.alive())
        dead.start()
        eventually(lambda: dead.status()["move_settings"]["paused"], what="a restarted node knows of the pause")
        check(dead.status()["move_settings"]["limit"] == 256 << 10)

        run_ok(dead, "limit", "off")
        run_ok(dead, "resume")
        staying = [node for node in cluster if node is not leaving]
        eventually(lambda: carries(cluster[0], leaving.name) == 0, 60, "the node is drained")
        eventually(lambda: not any(n.status()["moves"] for n in staying), what="what has ended is not shown any more")
        check("nothing is being moved" in run_ok(cluster[0], "list"))
        data.verify(staying)


def test_a_wrong_limit_changes_nothing():
    with Cluster(1, ranges=4) as cluster:
        node = cluster[0]
        before = node.status()["move_settings"]
        check(before["limit"] == 100 << 20 and not before["paused"] and before["default"], before)
        for words in (["limit", "0"], ["limit", "-5MiB"], ["limit", "fast"], ["limit", "10"], ["limit", "5XiB"], ["limit", ""],
                      ["limit"], ["limit", "1MiB", "2MiB"], ["limit", "1MiB", "--at-once", "0"], ["limit", "1MiB", "--at-once", "x"],
                      ["pause", "n1"], ["resume", "--all"], ["stop"], [], ["limit", "99999999999999TiB"], ["list", "--at-once", "2"]):
            result = node.run("move", *words)
            check(result.code == 2 and result.out == "" and len(result.err) > 20, words, result)
        for path in ("limit?rate=0", "limit", "limit?rate=1MiB", "limit?rate=", "limit?rate=-1", "limit?rate=1%20000000", "limit?rate=5000&at_once=9",
                     "pause?all=maybe", "pause?rate=5000", "resume?all=yes", "limit?rate=off%00", "limit?rate=" + "9" * 300):
            code, _, body = node.http("POST", "/admin/move/" + path)
            check(code == 400 and json.loads(body)["error"]["message"], path, code, body)
        check(node.http("GET", "/admin/move/pause")[0] == 405)
        check(node.status()["move_settings"] == before, "nothing was changed")
        run_ok(node, "limit", "50MiB")
        check(node.status()["move_settings"]["limit"] == 50 << 20)
        run_ok(node, "limit", "--at-once", "1")
        after = node.status()["move_settings"]
        check(after["limit"] == 50 << 20 and after["at_once"] == 1, after)
        run_ok(node, "limit", "default")
        check(node.status()["move_settings"]["default"])


def test_without_a_majority_it_is_refused():
    with Cluster(3, ranges=4) as cluster:
        cluster[1].kill9()
        cluster[2].kill9()
        result = cluster[0].run("move", "pause")
        check(result.code == 1 and result.out == "" and result.err.strip(), result)


def test_a_pause_keeps_no_range_in_danger():
    with Cluster(1, ranges=4) as cluster:
        data = Data(cluster, 400, 4000)
        run_ok(cluster[0], "pause")
        for _ in range(2):
            cluster.add()
        cluster.settle()  # three copies of everything are wanted
        cluster.add()
        eventually(lambda: cluster.members(0).get("n4") == "alive", what="the fourth is a member")
        time.sleep(3)
        check(carries(cluster[0], "n4") == 0, "it would only be tidier")
        run_ok(cluster[3], "resume")
        eventually(lambda: carries(cluster[0], "n4") > 0, what="it gets its share")
        cluster.settle()
        data.verify(cluster)


def moving(cluster):
    """Waits for a move in the middle; returns (its sender, its receiver)."""
    found = eventually(lambda: next((m for m in sending(cluster[0]) if m["bytes_left"] > 0), None), what="a move is under way")
    return cluster.node(found["from"]), cluster.node(found["to"])


def drains(ranges, keys, value_size, by_snapshot, *args):
    """A node is drained slowly, and who sends and who receives are killed meanwhile, one after the other."""
    with Cluster(5, ranges=ranges, args=args) as cluster:
        data = Data(cluster, keys, value_size)
        run_ok(cluster[0], "limit", "512KiB")
        leaving = cluster[4]
        check(cluster[0].run("member", "remove", leaving.name).code == 0)
        for end in (0, 1):
            victim = moving(cluster)[end]
            if by_snapshot and end == 0:
                eventually(lambda: victim.status()["replication"]["snapshots_sent"] > 0, what="it is sent as a snapshot")
            victim.kill9()
            time.sleep(0.5)
            victim.start()
        run_ok(cluster[0], "limit", "default")
        eventually(lambda: carries(cluster[0], leaving.name) == 0, 90, "the node is drained")
        staying = [node for node in cluster if node is not leaving]
        cluster.settle(nodes=staying)
        data.verify(staying)


def test_whoever_is_killed_it_completes():
    drains(RANGES, 6000, 4000, False)


def test_whoever_is_killed_a_snapshot_completes():
    # too many entries to be worth repeating, and too little memory to have them
    drains(4, 40000, 500, True, "--memory", "16MiB")


main()
