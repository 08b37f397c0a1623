#!/usr/bin/env python3
"""Collections come back from a backup as they were, wherever their keys are then; and what nobody needs of them goes."""

import os
import re
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, eventually, main, number, temp_folder  # noqa: E402
from lib import Node, labels, run  # noqa: E402

# together in the backup: 1 and "queue"; only where it is restored: 2; in both, with other slots: 1
BUCKETS = (0, 1, 2, "plain", "queue")
FAR = 4102444800000


def write(client, commands):
    for reply in client.pipeline(commands):
        check(not isinstance(reply, Exception), reply)


def add(client, name, count):
    for start in range(0, count, 1000):
        some = range(start, min(count, start + 1000))
        write(client, [
            ("HSET", name + " hash", *[word for i in some for word in ("f%d" % i, i)]),
            ("SADD", name + " set", *["m%d" % i for i in some]),
            ("RPUSH", name + " list", *some),
            ("ZADD", name + " zset", *[word for i in some for word in (i % 97, "m%d" % i)]),
            *[("XADD", name + " stream", "*", "f", i) for i in some[:100]]])
    client.cmd("XGROUP", "CREATE", name + " stream", "group", 0)
    client.must("XREADGROUP", "GROUP", "group", "consumer", "COUNT", 150, "STREAMS", name + " stream", ">")


def fill(client, count):
    for bucket in BUCKETS:
        client.must("SELECT", bucket)
        add(client, "small", 3)
        add(client, "large", count if bucket == 0 else 1200)
        write(client, [
            ("SET", "string", bucket), ("PEXPIREAT", "large set", FAR), ("RPUSH", "large list", b"long" * 400000),
            ("HPEXPIREAT", "large hash", FAR, "FIELDS", 1, "f1"), ("HPEXPIREAT", "small hash", FAR, "FIELDS", 1, "f1")])


def elements(client, key, kind):
    if kind == "string":
        return client.must("GET", key)
    if kind == "stream":
        return client.must("EXISTS", key) and client.must("XINFO", "STREAM", key, "FULL", "COUNT", 0)
    if kind in ("list", "zset"):
        size, words = client.must("LLEN" if kind == "list" else "ZCARD", key), ("WITHSCORES",) * (kind == "zset")
        command = "LRANGE" if kind == "list" else "ZRANGE"
        return [hash(tuple(client.must(command, key, at, at + 9999, *words))) for at in range(0, size, 10000)]
    found, cursor = set(), 0
    while cursor != b"0":
        cursor, page = client.must("HSCAN" if kind == "hash" else "SSCAN", key, cursor, "COUNT", 5000)
        found.update(zip(page[::2], page[1::2]) if kind == "hash" else page)
    return found, kind == "hash" and client.must("HPEXPIRETIME", key, "FIELDS", 2, "f1", "f2")


def content(client):
    found = {}
    for bucket in BUCKETS:
        client.must("SELECT", bucket)
        for key in client.must("KEYS", "*"):
            kind = client.must("TYPE", key)
            found[bucket, key] = (kind, client.must("PEXPIRETIME", key), elements(client, key, kind))
    return found


def back_up(node):
    """The file, and how many entries and keys it has."""
    file = os.path.join(temp_folder(), "backup")
    check(run("backup", "--out", file, "--node", node.http_address).code == 0)
    told = run("verify", file)
    return (file, *map(int, re.search(r"(\d+) entries .* (\d+) keys", told.out).groups()))


def restore(file, node):
    done = run("restore", "--in", file, "--node", node.http_address, timeout=600)
    check(done.code == 0, done)
    return done


def compare(node, expected, together):
    client = node.client()
    found = content(client)
    check(found == expected, "differs", [key for key in {*found, *expected} if found.get(key) != expected.get(key)])
    check([each[1].decode() for each in client.must("BUCKET", "LIST") if b"together" in each] == together)
    # they are whole: they can be changed, renamed and swept
    for bucket in BUCKETS:
        client.must("SELECT", bucket)
        add(client, "large", 10)
        if str(bucket) in together:
            client.must("RENAME", "large zset", "another")
        client.must("DEL", *client.must("KEYS", "*"))
    eventually(lambda: back_up(node)[1] < 150, what="the parts are gone")


def prepare_source(client):
    eventually(lambda: client.cmd("BUCKET", "SET", 1, "TOGETHER") == "OK")
    client.must("BUCKET", "CREATE", "queue", "MODE", "leader", "TOGETHER")


def prepare_target(client):
    client.must("BUCKET", "CREATE", "other", "MODE", "leader")
    for bucket in (2, 1):
        eventually(lambda: client.cmd("BUCKET", "SET", bucket, "TOGETHER") == "OK")


def restore_twice(file, expected, target):
    folder = os.path.join(temp_folder(), "data")
    check(run("restore", "--in", file, "--data", folder, timeout=600).code == 0)
    check(run("verify", folder, timeout=600).code == 0)
    with Node(data=folder) as node:
        compare(node, expected, ["1", "queue"])
    prepare_target(target.client())
    check("%d keys" % len(expected) in restore(file, target).out)
    compare(target, expected, ["1", "2", "queue"])


@labels("spread")
def test_into_a_folder_and_into_other_ranges():
    with Node(args=["--ranges", "4"]) as node:
        prepare_source(node.client())
        fill(node.client(), 2000)
        expected = content(node.client())
        file, _, keys = back_up(node)
    check(keys == len(expected), "parts are no keys", keys)
    with Node(args=["--ranges", "1"]) as target:
        restore_twice(file, expected, target)


@labels("spread")
def test_only_a_backup_that_older_programs_would_misread_has_the_new_format():
    for command in (("SADD", "s", 1), ("SET", "k" * 401, 1), ("BUCKET", "CREATE", "queue", "MODE", "leader", "TOGETHER")):
        with Node(args=["--ranges", "2"]) as node:
            for form, write_first in ((4, ("SET", "k" * 400, 1)), (5, command)):
                node.client().must(*write_first)
                with open(back_up(node)[0], "rb") as file:
                    check(file.read(9)[8] == form, write_first)


@labels("long", "spread")
def test_long_keys_without_a_leader_need_the_new_format_too():
    def back_up_as(node, form):
        name = back_up(node)[0]
        with open(name, "rb") as file:
            check(file.read(9)[8] == form, form)
        return name

    with Node(args=["--ranges", "2"]) as node:
        client = node.client()
        client.must("BUCKET", "CREATE", "votes", "MODE", "quorum")
        client.must("SELECT", "votes")
        for form, size in ((4, 400), (5, 401)):
            client.must("SET", "k" * size, 1)
            name = back_up_as(node, form)
    folder = os.path.join(temp_folder(), "data")
    check(run("restore", "--in", name, "--data", folder).code == 0 and run("verify", folder).code == 0)
    with Node(data=folder) as node:
        check(back_up(node)[2] == 2)
        back_up_as(node, 5)


@labels("long", "spread")
def test_from_three_nodes_into_one_and_five():
    with Cluster(3, ranges=8) as cluster:
        prepare_source(cluster.client(0))
        fill(cluster.client(1), int(number("ELEMENTS", 20000)))
        expected = content(cluster.client(2))
        file = back_up(cluster[0])[0]
    with Cluster(5, ranges=32) as cluster:
        restore_twice(file, expected, cluster[4])


@labels("long")
def test_a_numbered_write_is_not_done_again_where_its_bucket_is_together():
    writes = [("DURAMEN.ONCE", "client%d" % i, 1, "RPUSH", "list%d" % i, "once") for i in range(8)]
    with Node(args=["--ranges", "8"]) as node:
        write(node.client(), writes)
        file = back_up(node)[0]
    with Node(args=["--ranges", "8"]) as target:
        target.client().must("BUCKET", "SET", 0, "TOGETHER")
        restore(file, target)
        check(target.client().pipeline(writes) == [1] * 8)


@labels("long")
def test_collections_of_a_directory_arrive_where_clients_have_looked_for_them():
    def enter(node):
        node.client().must("BUCKET", "CREATE", "way", "MODE", "directory")
        client = node.client()
        client.must("SELECT", "way")
        return client

    def read(client):
        return [(elements(client, "small " + kind, kind), client.must("PEXPIRETIME", "small " + kind))
                for kind in ("hash", "set", "list", "zset", "stream")]

    with Node(args=["--ranges", "4"]) as node, Node(args=["--ranges", "8"]) as target:
        source, client = enter(node), enter(target)
        add(source, "small", 3)
        source.must("PEXPIREAT", "small set", FAR)
        check(read(client) != read(source))  # from now on the right to each is somewhere
        check("5 keys" in restore(back_up(node)[0], target).out)
        check(read(client) == read(source), read(client))
        check("unknown command" in str(client.cmd("stored|put", "k", 1, "anything", 0)))


def test_what_expires_meanwhile_leaves_nothing():
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        add(client, "large", 3000)
        add(client, "small", 3)
        end = client.must("TIME")
        end_ms = int(end[0]) * 1000 + int(end[1]) // 1000 + 1500
        write(client, [("PEXPIREAT", "large " + kind, end_ms) for kind in ("hash", "set", "list", "zset", "stream")])
        client.must("HPEXPIREAT", "small hash", end_ms, "FIELDS", 3, "f0", "f1", "f2")
        file = back_up(node)[0]
    with Node(args=["--ranges", "8"]) as target:
        empty = back_up(target)[1]
        time.sleep(max(0, end_ms / 1000 - time.time()))
        restore(file, target)
        eventually(lambda: target.client().cmd("DBSIZE") == 4 and back_up(target)[1] < empty + 25, what="all of it is gone")


@labels("long")
def test_a_sweep_of_the_same_collection_takes_nothing_from_it():
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        add(client, "large", 200000)
        expected = content(client)
        file = back_up(node)[0]
        client.must("SELECT", 0)
        client.must("DEL", *client.must("KEYS", "*"))
        restore(file, node)
        check(content(client) == expected)


main()
