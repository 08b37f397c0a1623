#!/usr/bin/env python3
"""A backup fills a running, empty cluster of any size: all of it, nothing over data, and on from where it was broken off."""

import json
import os
import random
import re
import signal
import struct
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import DURAMEN, Cluster, check, eventually, key_of_range, main, temp_folder  # noqa: E402
from lib import Node, labels  # noqa: E402

RANGES = ["--ranges", "8"]
BUCKETS = (0, 3, "stock", "a.b-c_d")


def fill(client, count, size):
    dice = random.Random(11)
    for start in range(0, count, 1000):
        for reply in client.pipeline([
                ("SET", b"k:%06d\0\xff" % i, dice.randbytes(dice.randrange(size))) + (("EX", 100000) if i % 5 == 0 else ())
                for i in range(start, min(count, start + 1000))]):
            check(reply == "OK", reply)


def backup(folder, count=3000, size=300, large=()):
    """A backup of a single node, and what is in it."""
    with Node(args=RANGES + ["--name", "original"]) as node:
        client = node.client()
        fill(client, count, size)
        for number, value in enumerate(large):
            client.must("SET", "large %d&=%%" % number, value)
        for bucket in BUCKETS[1:]:
            client.must("SELECT", bucket)
            fill(client, 100, 50)
            client.must("SET", "in", bucket)
            client.must("SET", "", "the empty key")
        client.must("DURAMEN.ONCE", "somebody", 1, "SET", "once", "1")
        client.must("JOB", "DEFINE", "kept", "return 'a program'")
        file = os.path.join(folder, "backup")
        check(node_run(node, "backup", "--out", file).code == 0)
        return file, {bucket: lib.dump(client, bucket) for bucket in BUCKETS}


def node_run(node, *args):
    return lib.run(*args, "--node", node.http_address)


def compare(cluster, expected):
    for index in (0, len(cluster.nodes) - 1):
        client = cluster.client(index)
        check(client.must("JOB", "RUN", "kept", "KEYS", 1, "k") == b"a program")
        for bucket, keys in expected.items():
            found = lib.dump(client, bucket)
            wrong = [key for key in set(keys) | set(found) if keys.get(key) != found.get(key)]
            check(not wrong, "differs from the backup", bucket, len(keys), len(found), len(wrong), wrong[:3])


@labels("long")
def test_three_nodes_get_all_of_a_single_one():
    dice = random.Random(1)
    file, expected = backup(temp_folder(), large=[dice.randbytes(16 << 20), dice.randbytes(3 << 20)])
    with Cluster(3, ranges=16) as cluster:
        # so that numbers of named buckets differ
        cluster.client(1).must("SELECT", "other")
        done = node_run(cluster[1], "restore", "--in", file)
        check(done.code == 0 and "restored" in done.out, done)
        compare(cluster, expected)
        again = node_run(cluster[2], "restore", "--in", file)
        check(again.code == 1 and "holds keys" in again.err and "before" in again.err, again)
        cluster.client(0).must("DEL", "k:000001")
        # who clears it may begin anew
        cluster.client(0).must("FLUSHALL")
        done = node_run(cluster[2], "restore", "--in", file)
        check(done.code == 0, done)
        compare(cluster, expected)


@labels("long")
def test_nothing_is_restored_over_data():
    folder = temp_folder()
    file, expected = backup(folder, count=300)
    with open(file, "rb") as source:
        whole = source.read()
    damaged = os.path.join(folder, "damaged")
    with open(damaged, "wb") as out:
        out.write(whole[:-400] + bytes([whole[-400] ^ 4]) + whole[-399:])
    with Cluster(3, ranges=16) as cluster:
        client = cluster.client(0)
        result = node_run(cluster[0], "restore", "--in", damaged)
        check(result.code == 3 and "damaged" in result.err, result)
        check(client.must("DBSIZE") == 0, "something was written before the whole file was checked")
        client.must("SELECT", "precious")
        client.must("SET", "key", "1")
        result = node_run(cluster[1], "restore", "--in", file)
        check(result.code == 1 and "holds keys" in result.err, result)
        check(client.must("GET", "key") == b"1")
        for bucket in (0, "stock", "precious"):
            client.must("SELECT", bucket)
            check(client.must("DBSIZE") == (1 if bucket == "precious" else 0), "something was changed", bucket)
        both = node_run(cluster[1], "restore", "--in", file, "--data", os.path.join(folder, "never"))
        check(both.code == 2, both)
        client.must("FLUSHALL")
        check(node_run(cluster[1], "restore", "--in", file).code == 0)
        compare(cluster, expected)


def entry(key, value, bucket=0, expires=0):
    """As docs/formats/backup.md has it."""
    key = struct.pack(">H", bucket) + key
    head = struct.pack("<HHIQ", 9, len(key), len(value), 77 << 16 | (256 if expires else 0))
    return head + (struct.pack("<q", expires) if expires else b"") + key + value


def test_steps_are_refused_out_of_turn():
    with Node(args=RANGES) as node:
        client = node.client()

        def step(method, path, body=None):
            status, _, answer = node.http(method, "/restore/" + path, body=body)
            return status, json.loads(answer)

        check(step("PUT", "aa?done=0", entry(b"k", b"1"))[0] == 409, "it has not begun")
        check(step("POST", "aa?step=begin") == (200, {"done": 0}))
        check(step("PUT", "aa?done=0", entry(b"k", b"1") + entry(b"l", b"2", expires=1))[0] == 200)
        check(client.must("GET", "k") == b"1" and client.must("EXISTS", "l") == 0, "one of them has expired long ago")
        check(step("PUT", "aa?done=5&bucket=3&key=%00%ff&expires_ms=99999999999999", b"whole")[0] == 200)
        check(step("POST", "bb?step=begin")[0] == 409, "there are keys of another")
        check(step("PUT", "bb?done=0", entry(b"k", b"2"))[0] == 409)
        check(step("POST", "aa?step=begin") == (200, {"done": 5}), "it does not know how far it was")
        check(step("POST", "aa?bucket=stock")[1] == step("POST", "aa?bucket=stock")[1] == {"bucket": 16})
        for path, body in (("aa?done=0", b"no entries"), ("aa?done=0", entry(b"k", b"2")[:-1]), ("aa?done=x", entry(b"k", b"2")),
                           ("aa?done=0", entry(b"k", b"2", bucket=1024)), ("AG?done=0", entry(b"k", b"2")), ("?done=0", b"")):
            check(step("PUT", path, body)[0] == 400, path, body)
        check(step("POST", "aa?step=end&done=7")[0] == 200)
        check(step("PUT", "aa?done=5", entry(b"k", b"late"))[0] == 409, "taken after the end")
        check(client.must("GET", "k") == b"1")
        status, answer = step("POST", "aa?step=begin")
        check(status == 409 and "before" in answer["error"]["message"], status, answer)
        client.must("FLUSHALL")
        check(step("POST", "aa?step=begin") == (200, {"done": 0}), "what was cleared has to come again")
        check(step("POST", "bb?step=begin") == (200, {"done": 0}))
        check(step("PUT", "aa?done=5", entry(b"k", b"1"))[0] == 409, "another one has begun")
        check(client.must("DBSIZE") == 0)
        for goes_on in (3, 0):
            check(step("PUT", "bb?done=3", entry(b"k", b"1"))[0] == 200)
            if not goes_on:
                client.must("DEL", "k")
            check(step("POST", "bb?step=begin") == (200, {"done": goes_on}), "what was cleared has to come again")
        check(step("PUT", "bb?done=3", entry(b"k", b"1"))[0] == 200)
        client.must("FLUSHALL")
        check(step("PUT", "bb?done=4", entry(b"l", b"1"))[0] == 409, "it was given up")
        client.must("SET", "k", "new")
        check(step("POST", "bb?step=begin")[0] == 409, "what clients have written since is data")
        check(client.must("GET", "k") == b"new")
        # FLUSHALL leaves keys to which clients may have the right
        client.must("BUCKET", "CREATE", "rights", "MODE", "directory")
        client.must("SELECT", "rights")
        client.must("SET", "k", "1")
        client.must("FLUSHALL")
        status, answer = step("POST", "bb?step=begin")
        check(status == 409 and "BUCKET DROP" in answer["error"]["message"], status, answer)
        client.must("BUCKET", "DROP", "rights")
        eventually(lambda: step("POST", "bb?step=begin") == (200, {"done": 0}), what="the end of what the bucket had")


@labels("spread")
def test_what_was_cleared_in_part_comes_again():
    keys = [key_of_range(wanted, 8, "k").encode() for wanted in (1, 2)]
    for nodes in (1, 2):  # a node alone clears all ranges at once, a cluster one after the other
        with Cluster(nodes, ranges=8) as cluster:
            client = cluster.client(0)

            def step(method, path, body=None):
                return cluster[0].http(method, "/restore/" + path, body=body)[0::2]

            check(step("POST", "aa?step=begin") == (200, b'{"done":0}\n'))
            check(step("PUT", "aa?done=5", entry(keys[0], b"1") + entry(keys[1], b"1", bucket=3))[0] == 200)
            check(step("POST", "aa?step=begin") == (200, b'{"done":5}\n'))
            client.must("FLUSHDB")
            check(step("POST", "aa?step=begin") == (200, b'{"done":0}\n'), "it would leave out what is gone")
            check(step("PUT", "aa?done=5", entry(keys[0], b"1") + entry(keys[0], b"1", bucket=3))[0] == 200)
            client.must("FLUSHDB")
            check(step("POST", "aa?step=begin")[0] == 409, "nobody knows whose the rest is")
            client.must("FLUSHALL")
            check(step("POST", "aa?step=begin") == (200, b'{"done":0}\n'))


def test_what_was_done_after_the_backup_is_not_done_after_the_restore():
    def add(sequence, amount):
        return client.cmd("DURAMEN.ONCE", "till", sequence, "INCRBY", "account", amount)

    file = os.path.join(temp_folder(), "backup")
    with Node(args=RANGES) as node:
        client = node.client()
        client.must("JOB", "DEFINE", "mark", "set KEY[1], 1")
        check(add(1, 100) == 100)
        check(lib.run("backup", "--node", node.http_address, "--out", file).code == 0)
        for empty in (("FLUSHALL",), ("DEL", "account", "marked")):  # after the second the ranges know of the restore before
            check(add(2, 1) == 101)
            job = client.must("JOB", "SUBMIT", "mark", "KEYS", 1, "marked")
            check(client.must("JOB", "WAIT", job, 60000)[0] == b"finished")
            client.must(*empty)
            check(lib.run("restore", "--in", file, "--node", node.http_address).code == 0)
            check("no job" in str(client.cmd("JOB", "RESULT", job)), "what the job has written is gone", empty)
            check(add(1, 100) == 100 and client.must("GET", "account") == b"100", "it ran twice", empty)
            check(add(2, 1) == 101 and client.must("GET", "account") == b"101", "acknowledged, and not applied", empty)


def test_a_restore_that_goes_on_forgets_no_numbered_write():
    with Node(args=RANGES) as node:
        client = node.client()
        check(node.http("POST", "/restore/aa?step=begin")[0] == 200)
        check(client.must("DURAMEN.ONCE", "till", 1, "INCR", "account") == 1 and client.must("INCR", "account") == 2)
        check(node.http("POST", "/restore/aa?step=begin")[0] == 200)
        check(client.must("DURAMEN.ONCE", "till", 1, "INCR", "account") == 1 and client.must("GET", "account") == b"2", "it ran twice")


def start_restore(file, node):
    return subprocess.Popen([DURAMEN, "restore", "--in", file, "--node", node.http_address],
                            stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def keys_of(cluster, index=0):
    return sum(map(int, re.findall(r"db0:keys=(\d+)", str(cluster.client(index).cmd("INFO", "keyspace")))))


@labels("long")
def test_what_was_broken_off_goes_on():
    file, expected = backup(temp_folder(), count=60000, size=2000)
    total = len(expected[0])
    with Cluster(3, ranges=16) as cluster:
        for share in (10, 3):
            client = start_restore(file, cluster[0])
            eventually(lambda: keys_of(cluster) > total // share or client.poll() is not None, 60, "some keys")
            check(client.poll() is None, "the restore was over too early")
            client.send_signal(signal.SIGKILL)
            client.wait()
            client.stdout.close()
            client.stderr.close()
        before = keys_of(cluster)
        check(before < total and cluster.client(2).cmd("DBSIZE").word == "LOADING", before)
        client = start_restore(file, cluster[1])
        eventually(lambda: keys_of(cluster) > before or client.poll() is not None, 60, "some more")
        cluster[2].kill9()
        out, err = client.communicate(timeout=120)
        check(client.returncode == 0, client.returncode, out, err)
        check(b"resuming after" in err, "it began anew", err)
        cluster[2].start()
        cluster.settle(60)
        compare(cluster, expected)


main()
