#!/usr/bin/env python3
"""Disk space of what was removed goes back to the file system: `duramen compact`, while the node serves."""

import json
import os
import random
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from lib import Node, check, main, run  # noqa: E402

TEST_LABELS = ["long", "disk"]

MIB = 1 << 20


def disk_use(node):
    return os.stat(os.path.join(node.data, "db", "data.mdb")).st_blocks * 512


def store(node):
    return json.loads(node.http("GET", "/status")[2])["store"]


def fill(client, first, count, size):
    dice = random.Random(first)
    for start in range(first, first + count, 200):
        for reply in client.pipeline([("SET", "k:%06d" % i, dice.randbytes(size)) for i in range(start, start + 200)]):
            check(reply == "OK", reply)


def test_removed_data_gives_its_space_back():
    with Node(args=["--ranges", "8", "--memory", "64MiB"]) as node:
        client = node.client()
        fill(client, 0, 20000, 8000)
        check(run("compact", "--node", node.http_address).code == 0)
        full = disk_use(node)
        keep = {"k:%06d" % i: None for i in range(0, 20000, 50)}
        for key in keep:
            keep[key] = client.must("GET", key)
        for start in range(0, 20000, 1000):
            client.must_all([("DEL", "k:%06d" % i) for i in range(start, start + 1000) if i % 50])
        stop, errors = threading.Event(), []

        def work():
            other, n = node.client(), 0
            while not stop.is_set():
                n += 1
                if other.cmd("SET", "busy", n) != "OK" or other.cmd("GET", "busy") != b"%d" % n:
                    errors.append(n)

        worker = threading.Thread(target=work, daemon=True)
        worker.start()
        done = run("compact", "--node", node.http_address)
        stop.set()
        worker.join()
        check(done.code == 0 and "given back" in done.out, done)
        check(not errors, errors[:3])
        print(done.out.strip())
        check(disk_use(node) < full / 2, "the file takes as much as before", full // MIB, disk_use(node) // MIB)
        check(store(node)["disk_bytes"] == disk_use(node) or store(node)["disk_bytes"] < full / 2, store(node))
        for key, value in keep.items():
            check(client.must("GET", key) == value, "lost or changed", key)
        node.kill9()
        node.start()
        client = node.client()
        check(client.must("DBSIZE") == len(keep) + 1)
        fill(client, 20000, 4000, 8000)
        for key, value in keep.items():
            check(client.must("GET", key) == value, "lost or changed", key)
        check(node.term() == 0)
        done = run("verify", node.data)
        check(done.code == 0, done)


def test_a_wrong_request_changes_nothing():
    with Node() as node:
        check(node.http("GET", "/admin/compact")[0] == 405)
        check(node.http("POST", "/admin/compact?range=3")[0] == 400)
        check(store(node)["compactions"] == 0)
        check(run("compact", "--node", "127.0.0.1:1").code == 1)
        check(run("compact", "everything").code == 2)


main()
