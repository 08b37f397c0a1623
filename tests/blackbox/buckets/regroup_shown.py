#!/usr/bin/env python3
"""What operators see of a bucket's layout, and how they set it: status, move list, events, HTTP and `duramen bucket`."""

import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, ClusterNode, check, eventually, key_of_range, main, small_disk  # noqa: E402

TEST_LABELS = ["long", "spread"]

RANGES = 8
A, B = key_of_range(2, RANGES), key_of_range(5, RANGES)


def ready_cluster(*args: str) -> Cluster:
    cluster = Cluster(3, ranges=RANGES, args=args)
    for node in cluster:
        eventually(lambda node=node: node.client().cmd("BUCKET", "SET", 15, "AUTO") == "OK", what="the level")
    return cluster


def get(node: ClusterNode, path: str) -> Any:
    return json.loads(node.http("GET", path)[2])


def txn(node: ClusterNode, bucket: object, **body: object) -> tuple[int, Any]:
    status, _, reply = node.http("POST", f"/buckets/{bucket}/txn", json.dumps(body))
    return status, json.loads(reply)


def events(node: ClusterNode, words: str) -> list[str]:
    return [event["text"] for event in get(node, "/history")["events"] if words in event["text"]]


def notes(node: ClusterNode, words: str) -> list[str]:
    return [note for note in node.status()["verdict"]["notes"] if words in note]


def test_progress_and_events() -> None:
    """The pause keeps the gather running for longer than a request's deadline."""
    with ready_cluster("--deadline-ms", "1000") as cluster, ThreadPoolExecutor() as pool:
        cluster.client(0).must("MSET", *[word for i in range(100) for word in (i, "x" * 1000)])
        check(cluster[0].run("move", "pause").code == 0)
        check(cluster[1].run("bucket", "set", "0", "--layout", "together").code == 0)
        waiting = [pool.submit(txn, node, 0, then=[["INCR", A], ["INCR", B]]) for node in cluster]
        for node in cluster:
            shown, = eventually(lambda node=node: node.status()["regroupings"], what="the regrouping")
            check(shown["bucket"] == "0" and shown["state"] == "gathering" and shown["bytes_left"] > 50000, shown)
            for words in (("status",), ("move", "list")):
                result = node.run(*words)
                check(result.code == 0 and "gathering bucket 0: " in result.out and ", paused" in result.out, result)
                check("nothing is being moved" not in result.out, result)
        check(json.loads(cluster[2].run("move", "list", "--json").out)["regroupings"][0]["paused"])
        check(get(cluster[2], "/buckets/0")["regrouping"] is True)
        check("regrouping" in cluster[2].run("bucket", "list").out)
        time.sleep(2.5)
        check(not any(each.done() for each in waiting), [each.result() for each in waiting if each.done()])
        check(cluster[0].run("move", "resume").code == 0)
        check(sorted(each.result()[1]["answers"] for each in waiting) == [[1, 1], [2, 2], [3, 3]])

        cluster.client(0).must("BUCKET", "SET", 2, "TOGETHER")
        cluster[1].enter("quick").cmd("RENAME", A, B)
        for node in cluster:
            eventually(lambda node=node: events(node, "bucket quick was gathered automatically"), what="the event")
            check(len(events(node, "bucket 0 was gathered")) == 1 and node.status()["regroupings"] == [])
        cluster.client(0).must("BUCKET", "SET", 0, "SPREAD")
        eventually(lambda: events(cluster[2], "bucket 0 was spread"), what="the event")
        cluster[2].restart()
        cluster.add()
        time.sleep(2.5)
        for node in (cluster[2], cluster[3]):
            check(events(node, "bucket") == [], "old changes are no events", node.name, events(node, "bucket"))


def test_a_gather_fails_no_comparison_with_an_absent_key() -> None:
    with ready_cluster() as cluster:
        for bucket, node in enumerate(cluster):
            reply = txn(node, bucket, compare=[{"key": A, "version": 0}], then=[["INCR", A], ["INCR", B]])
            check(reply == (200, {"succeeded": True, "answers": [1, 1]}), reply)


def test_crossslot_is_noted_on_every_node() -> None:
    with ready_cluster("--gather-limit", "0") as cluster:
        check(notes(cluster[0], "CROSSSLOT") == [])
        status, reply = txn(cluster[1], 3, then=[["RENAME", A, B]])
        check(status == 409 and "BUCKET SET 3 TOGETHER" in reply["error"]["message"], reply)
        for node in cluster:
            eventually(lambda node=node: notes(node, "CROSSSLOT"), what="the note")
            result = node.run("status")
            check(result.code == 0 and "`BUCKET SET 3 TOGETHER`" in result.out, result)
        cluster.client(2).must("BUCKET", "SET", 3, "TOGETHER")
        for node in cluster:
            eventually(lambda node=node: not notes(node, "CROSSSLOT"), 10, "the note ends before it would expire")


def test_writes_over_several_ranges_are_counted() -> None:
    with ready_cluster() as cluster:
        client = cluster.client(1)
        client.must_all([("MSET", A, 1, B, 2), ("MGET", A, B), ("DEL", A, B), ("DEL", A)])
        check(client.must("BUCKET", "INFO", 0)[-6:] == [b"layout", b"auto", b"regrouping", 0, b"split_writes", 2])


def test_layouts_over_http_and_the_command_line() -> None:
    with Cluster(1, ranges=RANGES) as cluster:
        node = cluster[0]
        node.client().must("SET", "key", 1)
        for name, body, wanted, layout in (
                ("0", {"together": True}, 204, "together"), ("0", {"layout": "AUTO"}, 204, "auto"),
                ("0", {"mode": "leader", "layout": "spread"}, 204, "spread"),
                ("a", {"mode": "leader", "layout": "auto"}, 201, "auto"),
                ("s", {"mode": "leader", "layout": "spread", "max_keys": 9}, 201, "spread"),
                ("t", {"mode": "leader", "layout": "together"}, 201, "together"),
                ("t", {"mode": "leader", "layout": "spread"}, 409, "together"),
                ("t", {"layout": "apart"}, 400, "together"), ("t", {"layout": 1}, 400, "together"),
                ("t", {"layout": "spread", "together": True}, 400, "together"),
                ("t", {"layout": "spread", "max_keys": 1}, 400, "together"),
                ("none", {"layout": "spread"}, 404, None), ("g", {"mode": "gossip", "layout": "spread"}, 400, None),
                ("g", {"mode": "gossip"}, 201, None), ("g", {"layout": "auto"}, 400, None)):
            reply = node.http("PUT", f"/buckets/{name}", json.dumps(body))
            check(reply[0] == wanted and get(node, f"/buckets/{name}").get("layout") == layout, name, body, reply)
        check(get(node, "/buckets/t")["together"] and get(node, "/buckets/s")["max_keys"] == 9)

        for words, code in (("create c --mode leader --layout spread", 0), ("set a --together", 0), ("set a --layout auto", 0),
                            ("set a --layout apart", 2), ("set a --layout auto --max-keys 1", 2),
                            ("set a --layout auto --together", 2), ("create d --layout auto", 2),
                            ("info a --layout auto", 2), ("set none --layout auto", 1)):
            result = node.run("bucket", *words.split())
            check(result.code == code, words, result)
        rows = {row.split()[0]: row for row in node.run("bucket", "list").out.splitlines()}
        check(rows["c"].endswith(" spread") and rows["g"].endswith(" -"), rows)
        check("together in range" in rows["a"] and rows["a"].endswith("(auto)") and "(" not in rows["t"], rows)
        check(node.run("bucket", "info", "c").out.splitlines()[1].endswith(" spread"))


def fill_up(folder: str) -> None:
    subprocess.run(["dd", "if=/dev/zero", f"of={folder}/ballast", "bs=1M"], stderr=subprocess.DEVNULL, check=False)


def test_a_full_disk_is_noted() -> None:
    folder = small_disk()
    with Cluster(0, ranges=RANGES, args=["--memory", "16MiB"], settle=False) as cluster:
        small, other = cluster.add(data=os.path.join(folder, "data")), cluster.add()
        cluster.settle(replicas=2)
        client = other.client()
        eventually(lambda: client.cmd("BUCKET", "SET", 1, "TOGETHER") == "OK")
        other.enter(1).must("SET", "key", 1)
        check(notes(other, f"must fit on {small.name}") == [])
        fill_up(folder)
        eventually(lambda: notes(other, f"bucket 1 is in one range and must fit on {small.name}"), what="the note")


def test_a_full_disk_fails_a_regrouping() -> None:
    """On one node: a full member of a cluster would hand its ranges over, and the regrouping would wait for it."""
    folder = small_disk()
    with Cluster(0, ranges=RANGES, args=["--memory", "16MiB"], settle=False) as cluster:
        node = cluster.add(data=os.path.join(folder, "data"))
        client, filler = node.client(), node.enter("filler")
        check(client.pipeline([("SET", i, os.urandom(200000)) for i in range(20)]) == ["OK"] * 20)
        check(node.run("move", "pause").code == 0)
        client.must("BUCKET", "SET", 0, "TOGETHER")
        fill_up(folder)

        def stays_full() -> bool:
            """A refusal starts a checkpoint, which frees some reserved space."""
            wal = node.status()["wal"]
            return filler.cmd("SET", time.monotonic(), os.urandom(1000000)) != "OK" and wal["checkpoint"] == wal["last"]
        eventually(stays_full, 60, "the end of its reserves")
        check(node.run("move", "resume").code == 0)
        eventually(lambda: node.status()["regroupings"][0]["state"] == "failed", what="the failure")
        for words in (("status",), ("move", "list")):
            check("bucket 0 did not change its layout: a node lacked the disk space" in node.run(*words).out, node.run(*words))


def test_a_saturated_leader_is_noted() -> None:
    spin = "local n = 0 for i = 1, 1e6 do n = n + i end return redis.call('exists', KEYS[1])"
    with ready_cluster() as cluster:
        client = cluster.client(0)
        client.must("BUCKET", "SET", 0, "TOGETHER")
        check(notes(cluster[0], "one CPU core") == [])

        def noted() -> bool:
            client.must_all([("EVAL", spin, 1, A)] * 50)
            return all(notes(node, "one CPU core") for node in cluster)
        eventually(noted, 60, "the note")
        eventually(lambda: not notes(cluster[1], "one CPU core"), what="the end of the note")


main()
