#!/usr/bin/env python3
"""A bucket whose keys are together in one range is one Redis through any node; and no write is lost while it becomes so."""

import json
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import (  # noqa: E402
    KNOWN_ERRORS, Cluster, ConnectionLost, RespError, answered, check, eventually, main, take_seed)
from lib import Node, labels, run  # noqa: E402

TEST_LABELS = ["spread"]

KEYS = ["key%d" % i for i in range(20)]


def info(client, bucket):
    reply = client.must("BUCKET", "INFO", bucket)
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2])}


def transact(client, *commands):
    return client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


def refused(reply, words):
    check(isinstance(reply, RespError) and words in str(reply), words, reply)


def use_as_one_redis(client, other):
    check(client.cmd("MSETNX", *[word for key in KEYS for word in (key, key)]) == 1)
    check(client.cmd("RENAME", "key0", "renamed") == "OK" and other.cmd("GET", "renamed") == b"key0")
    check(client.cmd("COPY", "renamed", "key0") == 1)
    check(client.cmd("DURAMEN.ONCE", os.urandom(8).hex(), 1, "DEL", "renamed", "none") == 1)
    for changed in (None, "key7", "absent"):
        client.must("WATCH", "absent", *KEYS)
        if changed:
            check(transact(other, ("SET", changed, changed), ("DEL", "absent"))[0] == "OK")
        check(transact(client, ("INCR", "a"), ("INCR", "b"), ("DEL", "a", "b")) == (None if changed else [1, 1, 2]))
    wanted = sorted(key.encode() for key in KEYS)
    size, names, drawn = client.cmd("DBSIZE"), client.must("KEYS", "*"), client.cmd("RANDOMKEY")
    check(size == 20 and sorted(names) == wanted and drawn in wanted, size, names, drawn)
    cursor, found = client.must("SCAN", 0, "COUNT", 3)
    while cursor != b"0":
        cursor, more = client.must("SCAN", cursor, "COUNT", 3)
        found += more
    check(sorted(found) == wanted, found)
    replies = transact(
        client, ("SET", "new", 1), ("DBSIZE",), ("PING",), ("KEYS", "n*"), ("SCAN", 0, "MATCH", "n*", "COUNT", 100),
        ("FLUSHDB",), ("SET", "last", 1), ("RANDOMKEY",))
    check(replies == ["OK", 21, "PONG", [b"new"], [b"0", [b"new"]], "OK", "OK", b"last"], replies)
    check(other.cmd("FLUSHDB") == "OK" and client.cmd("DBSIZE") == 0)


def test_one_redis_through_any_node():
    with Cluster(3, ranges=8) as cluster:
        admin = cluster.client(0)
        eventually(lambda: admin.cmd("BUCKET", "CREATE", "queue", "MODE", "leader", "TOGETHER") == "OK")
        admin.must("JOB", "DEFINE", "kept", "return 'a program'")
        admin.must("BUCKET", "CREATE", "later", "MODE", "leader")
        for index, bucket in enumerate((0, 1, "later", 1, "queue")):
            check(cluster.client(index % 3).cmd("BUCKET", "SET", bucket, "TOGETHER") == "OK", bucket)
            for i, node in enumerate(cluster):
                use_as_one_redis(node.enter(bucket), cluster[i - 1].enter(bucket))
        admin.must("FLUSHALL")
        told = [info(admin, bucket) for bucket in (0, 1, "later", "queue")]
        check(len({each["range"] for each in told}) == 4 and all(each["cost"] for each in told), told)
        check("together" not in info(admin, 2) and len(admin.must("BUCKET", "LIST")) == 4)

        for node in cluster:
            client = node.client()
            check(client.cmd("JOB", "RUN", "kept", "KEYS", 2, "a", "b") == b"a program", "names are not in bucket 0")
            check(transact(client, ("SELECT", 1), ("SET", "a", 1), ("MSET", "b", 1, "c", 1)) == ["OK"] * 3)
            refused(transact(client, ("SET", "a", 2), ("SELECT", 0), ("SET", "a", 2)), "CROSSSLOT")
            node.client().must("SET", "in bucket 0", 1)
            refused(transact(client, ("FLUSHALL",)), "has keys in other ranges")
            refused(client.cmd("COPY", "a", "a", "DB", 0), "CROSSSLOT")
            direct = node.client()
            direct.must("CLUSTER", "SLOTS")
            check(direct.pipeline([("GET", key) for key in KEYS]) == [None] * 20, "cluster clients are forwarded")
            route = json.loads(node.http("GET", "/buckets/1/route/a")[2])
            check(route["range"] == told[1]["range"], route)
            page = json.loads(node.http("GET", "/buckets/1/kv?limit=2")[2])
            check([item["key"] for item in page["entries"]] == ["a", "b"], page)

        check(admin.cmd("SET", "a", "before") == "OK")
        for node in cluster:
            node.kill9()
        for node in cluster:
            node.start()
        for node in cluster:
            eventually(lambda: node.client().cmd("MSETNX", "a", 1, "b", 2) == 0, what="the setting is kept")


@labels("long")
def test_a_cluster_client_sorts_by_other_keys_in_a_transaction():
    sort = ("SORT", "ids", "BY", "weight:*", "GET", "#", "GET", "item:*->name")
    with Cluster(3, ranges=8) as cluster:
        eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 0, "TOGETHER") == "OK")
        for node in cluster:
            client = node.client()
            client.must("CLUSTER", "SLOTS")
            client.must("WATCH", "ids", "weight:1")
            replies = transact(
                client, ("FLUSHDB",), ("RPUSH", "ids", 1, 2), ("MSET", "weight:1", 9, "weight:2", 3),
                ("HSET", "item:1", "name", node.name), sort, (*sort, "STORE", "sorted"), ("DBSIZE",))
            expected = [b"2", None, b"1", node.name.encode()]
            check(replies == ["OK", 2, "OK", 1, expected, 4, 5], node.name, replies)
            check(client.cmd(*sort) == expected and client.cmd("LLEN", "sorted") == 4)


def test_what_is_said_of_it():
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        refused(client.cmd("BUCKET", "CREATE", "b", "MODE", "gossip", "TOGETHER"), "mode leader")
        refused(client.cmd("BUCKET", "CREATE", "b", "TOGETHER", "MODE"), "syntax")
        client.must("BUCKET", "CREATE", "b", "MODE", "directory")
        refused(client.cmd("BUCKET", "SET", "b", "TOGETHER"), "mode leader")
        refused(client.cmd("BUCKET", "SET", "none", "TOGETHER"), "no such bucket")
        refused(client.cmd("BUCKET", "SET", 16, "TOGETHER"), "a bucket's name")
        refused(client.cmd("BUCKET", "SET", 1, "APART"), "TOGETHER")
        client.must("SET", "k", "v")
        for name, body, status in (
                ("0", '{"together":true}', 204), ("1", '{"together":true}', 204), ("1", '{"together":true}', 204),
                ("none", '{"together":true}', 404), ("2", '{"together":"yes"}', 400),
                ("q", '{"mode":"leader","together":true}', 201), ("q", '{"mode":"leader","together":true}', 409)):
            answer = node.http("PUT", "/buckets/" + name, body=body)
            check(answer[0] == status, name, body, answer)
        check(run("bucket", "set", "2", "--together", "--node", node.http_address).code == 0)
        check(run("bucket", "create", "r", "--mode", "leader", "--together", "--node", node.http_address).code == 0)
        check(run("bucket", "set", "3", "--node", node.http_address).code == 2)
        eventually(lambda: run("bucket", "list", "--node", node.http_address).out.count("together in range") == 5)
        shown = json.loads(node.http("GET", "/status")[2])["buckets"]
        check(sorted(each["name"] for each in shown if each.get("together")) == ["0", "1", "2", "q", "r"], shown)
        check(client.cmd("COPY", "k", "copy", "DB", 1) == 1 and node.http("GET", "/buckets/1/kv/copy")[2] == b"v")
        # its number does not hand the setting on
        client.must("BUCKET", "DROP", "q")
        client.must("SELECT", "q")
        check("together" not in info(client, "q"))


def write_until(node, bucket, name, delay, written):
    time.sleep(delay)
    try:
        client = node.enter(bucket)
        for i in range(8):
            reply = client.cmd("SET", "%s %d" % (name, i), 1)
            check(reply == "OK" or reply.word in KNOWN_ERRORS, reply)
            if reply == "OK":
                written.append("%s %d" % (name, i))
    except (ConnectionLost, OSError):
        pass


def race(cluster, dice, bucket, victim):
    """Writes through all nodes race with the change; the victim dies in the middle."""
    written = []
    asking = cluster.client(dice.randrange(3))
    asking.must("SELECT", bucket)
    start = dice.uniform(0, 0.02)
    writers = [
        threading.Thread(target=write_until, args=(node, bucket, node.name, start + dice.uniform(0, 0.005), written))
        for node in cluster]
    for writer in writers:
        writer.start()
    asking.send("BUCKET", "SET", bucket, "TOGETHER")
    if victim is not None:
        time.sleep(dice.uniform(0, 0.02))
        victim.kill9()
    try:
        reply = asking.read()
    except (ConnectionLost, OSError):
        reply = None
    for writer in writers:
        writer.join()
    if victim is not None:
        victim.start()
    for node in cluster:
        client = node.enter(bucket)
        for key in written:
            check(answered(client, "GET", key) == b"1", "lost", key, reply)
        eventually(lambda: client.cmd("SET", "after", 1) == "OK", what="the bucket is open")
        # if a write came first, the keys move after the reply
        eventually(lambda: reply != "OK" or "together" in info(client, bucket), what="the bucket is gathered")
    return reply == "OK"


@labels("long")
def test_no_write_is_lost_in_the_change():
    dice = random.Random(take_seed())
    with Cluster(3, ranges=8) as cluster:
        eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 0, "TOGETHER") == "OK")
        won = [race(cluster, dice, "b%d" % i, None) for i in range(40)]
        for i in range(8):
            won.append(race(cluster, dice, 1 + i, cluster[dice.randrange(3)]))
            cluster.settle()
        print("the change won %d of %d races" % (sum(won), len(won)))


@labels("long")
def test_a_node_that_has_slept_through_the_change_loses_nothing():
    with Cluster(3, ranges=8) as cluster:
        eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 0, "TOGETHER") == "OK")
        clients = {key: cluster[2].enter(1) for key in KEYS}
        cluster[2].freeze()
        for key, client in clients.items():
            client.send("SET", key, 1)
        eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 1, "TOGETHER") == "OK")
        cluster[2].thaw()
        reader = cluster[1].enter(1)
        for key, client in clients.items():
            reply = client.read()
            check(reply == "OK" or reply.word in KNOWN_ERRORS, reply)
            if reply == "OK" or reply.word != "UNKNOWN":
                check(answered(reader, "EXISTS", key) == (reply == "OK"), key, reply)


@labels("long")
def test_a_node_that_has_not_heard_refuses_no_keys():
    # what the frozen node had begun must outlast the freeze, which lasts until the others have changed the bucket
    with Cluster(3, ranges=8, args=("--deadline-ms", "20000")) as cluster:
        late = cluster[2]
        single, queued, waiting = (late.enter(1) for _ in range(3))
        queued.must_all([("MULTI",), ("SET", "c", 1), ("SET", "d", 1)])
        late.freeze()
        single.send("MSETNX", "a", 1, "b", 1)
        queued.send("EXEC")
        waiting.send("BLPOP", "e", "f", 0.01)
        eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 1, "TOGETHER") == "OK")
        late.thaw()
        replies = [client.read() for client in (single, queued, waiting)]
        check(replies == [1, ["OK", "OK"], None], replies)

        late.kill9()
        eventually(lambda: cluster.client(0).cmd("BUCKET", "SET", 2, "TOGETHER") == "OK")
        late.start()
        replies = late.client().pipeline([("SELECT", 2), ("MSETNX", "a", 1, "b", 1)])
        check(replies == ["OK", 1], replies)


@labels("long")
def test_members_without_range_0_hear_of_it_and_leads_are_spread():
    with Cluster(1, ranges=32) as cluster:
        for bucket in range(7):
            cluster.client(0).must("BUCKET", "SET", bucket, "TOGETHER")
        for _ in range(6):
            cluster.add()
        cluster.settle(120)

        def leaders():
            return {info(cluster.client(0), bucket)["leader"] for bucket in range(7)}

        eventually(lambda: len(leaders()) >= 6, what="other leaders")
        for bucket in range(7, 11):
            check(cluster.client(bucket % 7).cmd("BUCKET", "SET", bucket, "TOGETHER") == "OK")
            for node in cluster:
                reply = node.enter(bucket).cmd("MSETNX", node.name, 1, "of " + node.name, 2)
                check(reply == 1, node.name, reply)


main()
