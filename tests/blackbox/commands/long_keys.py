#!/usr/bin/env python3
"""Keys of up to 4 KiB are keys like any other, in memory and in the store."""

import base64
import json
import mmap
import os
import random
import sys
import urllib.parse

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered  # noqa: E402
from lib import Node, RespError, check, dump, eventually, labels, main, run, temp_folder  # noqa: E402

LONGEST = 4096
HEAD = 478  # what the store's name of a long key has of it
SHARED = b"\xff" * (LONGEST - 6)  # each byte is three in a URL


def some_keys():
    dice = random.Random(1)
    keys = [b"k" * size for size in (1, 400, 401, HEAD - 1, HEAD, HEAD + 1, 511, 512, HEAD + 480, HEAD + 481, 1024, LONGEST)]
    keys += [b"k" * 1000 + b"%d" % i for i in range(150)] + [SHARED + b"%06d" % i for i in range(20)]
    return keys + [dice.randbytes(dice.randrange(401, LONGEST)) for _ in range(40)]


def write(client, keys):
    replies = client.pipeline([("SET", key, key[-9:], *(("EX", 9999) if i % 3 == 0 else ())) for i, key in enumerate(keys)])
    check(set(replies) == {"OK"}, set(map(str, replies)))


def quoted(key):
    return urllib.parse.quote(key, safe="")


def pages(node, prefix=b"", bucket=""):
    """The ends of the keys, which are their values, page by page."""
    ends, cursor = [], ""
    while cursor is not None:
        status, _, body = node.http("GET", "%s/kv?limit=7&prefix=%s&cursor=%s" % (bucket, quoted(prefix), cursor))
        check(status == 200, status, body)
        page = json.loads(body)
        ends += [base64.b64decode(entry["value_base64"]) for entry in page["entries"]]
        cursor = page["cursor"]
    return ends


def expect(node, keys):
    with node.client() as client:
        found = dump(client)
        check({key: value for key, (value, _) in found.items()} == {key: key[-9:] for key in keys})
        check(client.must("DBSIZE") == len(keys) and sorted(client.must("KEYS", "*")) == sorted(keys))
    for prefix in (b"", SHARED):
        check(pages(node, prefix) == [key[-9:] for key in sorted(keys) if key.startswith(prefix)], len(prefix))
    return found


def back_up(node):
    file = os.path.join(temp_folder(), "backup")
    for command in (("backup", "--node", node.http_address, "--out", file), ("verify", file)):
        result = run(*command)
        check(result.code == 0, result)
    return file


@labels("quick")
def test_they_outlive_restarts_and_a_backup():
    keys = some_keys()
    with Node() as node:
        write(node.client(), keys[::2])
        check(node.term() == 0)  # these are in the store now
        node.start()
        write(node.client(), keys[1::2])
        check(node.client().must("DEL", *keys[::5]) == len(keys[::5]))
        keys = [key for i, key in enumerate(keys) if i % 5]
        node.client().must("SET", SHARED + b"larger", bytes(3 << 20))
        node.kill9()
        node.start()
        file = back_up(node)
        check(node.client().must("DEL", SHARED + b"larger") == 1)
        before = expect(node, keys)
        check(node.term() == 0 and run("verify", node.data).code == 0)
    folder = os.path.join(temp_folder(), "data")
    check(run("restore", "--in", file, "--data", folder).code == 0)
    with Node(data=folder) as offline, Node() as running:
        result = run("restore", "--in", file, "--node", running.http_address)
        check(result.code == 0, result)
        for node in (offline, running):
            check(node.client().must("GETDEL", SHARED + b"larger") == bytes(3 << 20))
            check(expect(node, keys) == before)


@labels("quick")
def test_they_expire_in_memory_and_in_the_store():
    with Node() as node:
        keys = [SHARED + b"%06d" % i for i in range(600)]
        node.client().must_all([("SET", key, "v", "PX", 1000) for key in keys[:300]])
        check(node.term() == 0)
        node.start()
        client = node.client()
        client.must_all([("SET", key, "v", "PX", 50) for key in keys[300:]])
        eventually(lambda: client.must("DBSIZE") == 0, what="all are removed")


@labels("quick")
def test_both_doors_and_their_limits():
    key = SHARED + b"\xff" * 6
    with Node() as node, node.client() as client, node.client() as other:
        check(node.http("PUT", "/kv/" + quoted(key), b"v")[0] in (200, 201, 204) and client.must("GET", key) == b"v")
        for address in (node.ready["resp"], node.ready["http"]):
            check(run("set", "--node", address, "%" * LONGEST, address).code == 0)
            check(run("get", "--node", address, "%" * LONGEST).out.strip() == address)
        client.must("WATCH", key)
        other.must("SET", key, "w")
        check(client.pipeline([("MULTI",), ("SET", key, "x"), ("EXEC",)])[2] is None)
        status, _, body = node.http("GET", "/kv?prefix=" + quoted(key + b"x"))
        check(status == 400 and b"4096 bytes" in body, status, body)
        for path, expected in (("/kv/" + "k" * 4097, 400), ("/kv/" + "k" * 9000, 414), ("/" + "x" * 9000, 414)):
            status, _, body = node.http("GET", path)
            check(status == expected and b"4096 bytes" in body, len(path), status, body)

        client.must("BUCKET", "CREATE", "rights", "MODE", "directory")
        for method, path in (("PUT", "kv"), ("GET", "kv"), ("POST", "own")):
            status, _, body = node.http(method, "/buckets/rights/%s/%s" % (path, "k" * 401))
            check(status == 400 and b"400 bytes" in body, path, status, body)
        client.must("SELECT", "rights")
        for command in (("OWN", "k" * 401), ("GET", "k" * 401), ("SET", "{a}" + "k" * 4000, "v")):
            reply = client.cmd(*command)
            check(isinstance(reply, RespError) and "400 bytes" in str(reply), reply)


@labels("long")
def test_three_nodes_and_all_modes():
    keys = some_keys()
    with Cluster(3, ranges=4) as cluster:
        write(cluster[0].client(), keys)
        for mode in ("quorum", "gossip"):
            answered(cluster[0].client(), "BUCKET", "CREATE", mode, "MODE", mode)
            write(cluster[0].enter(mode), keys)
        file = back_up(cluster[1])
        joined = cluster.add()  # it gets snapshots, and the records of its neighbours
        eventually(lambda: cluster.carries(joined.name), what="the new node has its share")
        cluster.settle()
        before = expect(joined, keys)
        ends = [key[-9:] for key in sorted(keys)]
        for mode in ("quorum", "gossip"):
            eventually(lambda: pages(joined, bucket="/buckets/" + mode) == ends, what=mode)
        check(joined.term() == 0)
        result = run("verify", joined.data)
        check(result.code == 0, result)
    with Node() as node:
        result = run("restore", "--in", file, "--node", node.http_address)
        check(result.code == 0 and expect(node, keys) == before, result)
        check(pages(node, bucket="/buckets/gossip") == ends)


@labels("long")
def test_values_are_mended_when_no_replica_is_whole():
    values = {SHARED + b"%06d" % i: b"the value of replica %d" % i for i in range(3)}
    with Cluster(3, ranges=1) as cluster:
        for key, value in values.items():
            answered(cluster[0].client(), "SET", key, value)
        cluster.caught_up()
        for node in cluster:
            check(node.term() == 0)
        for node, value in zip(cluster, values.values()):
            with open(os.path.join(node.data, "db", "data.mdb"), "r+b") as file, mmap.mmap(file.fileno(), 0) as stored:
                stored[stored.find(value)] ^= 1
            check(run("verify", node.data).code != 0)
            node.start()

        def is_whole(node):
            return all(node.http("GET", "/kv/%s?consistency=local" % quoted(key))[2] == value for key, value in values.items())

        eventually(lambda: all(map(is_whole, cluster)), what="each replica has all values")


main()
