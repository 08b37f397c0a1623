#!/usr/bin/env python3
"""What a recording cannot say of hashes, lists and sets: luck, time, cursors, limits."""

import collections
import json
import os
import random
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, answered  # noqa: E402
from lib import Node, RespError, check, eventually, in_time, labels, main, run, take_seed, temp_folder  # noqa: E402

SEED = take_seed()

PATIENT = ["--deadline-ms", "60000"]  # for single writes of many MiB, which may take a busy disk seconds


def refused(reply, words):
    check(isinstance(reply, RespError) and words in str(reply), words, str(reply)[:200])


def names(count, prefix=b"m"):
    return [b"%s%d" % (prefix, i) for i in range(count)]


def fill(client, members):
    """The set s, the hash h and the sorted set z. Values and scores follow from members: their lengths."""
    client.must("DEL", "s", "h", "z")
    client.must("SADD", "s", *members)
    client.must("HSET", "h", *[word for member in members for word in (member, len(member))])
    client.must("ZADD", "z", *[word for member in members for word in (len(member), member)])


@labels("quick")
def test_picks_are_different_and_fair():
    with Node() as node, node.client() as client:
        for size, count in ((10, 3), (300, 20), (300, 100)):  # small; large and drawn; large and walked
            members = names(size)
            fill(client, members)
            rounds = 60 * size // count
            picks = client.pipeline([("SRANDMEMBER", "s", count)] * rounds)
            check(all(len(set(pick)) == len(pick) == count for pick in picks), "a member is picked twice")
            repeating = client.must("SRANDMEMBER", "s", -60 * size)
            for drawn in (sum(picks, []), repeating):
                times = collections.Counter(drawn)
                check(set(times) == set(members) and 15 < min(times.values()) and max(times.values()) < 125, size, times)
            pairs = client.must("HRANDFIELD", "h", count, "WITHVALUES")
            check(len(set(pairs[::2])) == count and [b"%d" % len(field) for field in pairs[::2]] == pairs[1::2], pairs)
            popped = client.must("SPOP", "s", count) + [client.must("SPOP", "s")]
            check(sorted(popped + client.must("SMEMBERS", "s")) == sorted(members))


def scan(client, command, key, *options, between=lambda: None):
    """The pages."""
    cursor, pages = 0, []
    while cursor != b"0":
        cursor, page = client.must(command, key, cursor, *options)
        pages.append(page)
        check(len(pages) < 1000, "the scan does not end")
        between()
    return pages


@labels("quick")
def test_a_scan_meets_what_stays():
    rng = random.Random(SEED)
    stays = [b""] + names(300) + names(30, b"p" * 300) + names(30, b"q" * 5000)  # the last share more than a cursor holds
    with Node() as node, node.client() as client:
        fill(client, stays)

        def meddle():
            client.must(rng.choice(["SADD", "SADD", "SREM"]), "s", *[b"m%dx" % rng.randrange(300) for _ in range(5)])

        pages = scan(client, "SSCAN", "s", "COUNT", 7, between=meddle)
        check(len(pages) > 40 and sorted(member for member in sum(pages, []) if member[-1:] != b"x") == sorted(stays))
        for command, key, option in (("HSCAN", "h", "NOVALUES"), ("ZSCAN", "z", "NOSCORES")):
            pairs = sum(scan(client, command, key), [])
            check(sorted(zip(pairs[::2], pairs[1::2])) == sorted((member, b"%d" % len(member)) for member in stays))
            check(sorted(sum(scan(client, command, key, "MATCH", "m?", option, "COUNT", 50), [])) == names(10))
        first = client.must("HSCAN", "h", 0)
        check(client.must("HSCAN", "h", 12345) == first, "an unknown cursor begins anew")
        refused(client.cmd("SCAN", first[0]), "invalid cursor")
        fill(client, names(100, b"r" * 50))
        check(len(scan(client, "HSCAN", "h")) == 1, "as in Redis, few are one page")


@labels("quick")
def test_fields_expire():
    with Node() as node, node.client() as client:
        for members in (names(5), names(500)):
            fill(client, members)
            check(client.cmd("HEXPIRE", "h", 1000, "FIELDS", 2, "m0", "none", "NX") == [1, -2], "Redis takes options at the end")
            check(client.cmd("HSETEX", "h", "FIELDS", 1, "m1", 5, "PX", 2000000, "FXX") == 1)
            check(client.cmd("HGETEX", "h", "EX", 3000, "FIELDS", 1, "m2") == [b"2"] and client.cmd("HINCRBY", "h", "m1", 1) == 6)
            ttls = client.must("HTTL", "h", "FIELDS", 4, *names(4))
            check([-(-ttl // 100) for ttl in ttls[:3]] == [10, 20, 30] and ttls[3] == -1, ttls)
            check(900000 < client.must("HPTTL", "h", "FIELDS", 1, "m0")[0] <= 1000000)
            check(client.cmd("HPEXPIREAT", "h", 2**63 - 1, "FIELDS", 1, "m3") == [1])
            check(client.cmd("HPEXPIRETIME", "h", "FIELDS", 1, "m3") == [2**53])
            client.must("HPEXPIRE", "h", 20, "FIELDS", len(members) - 1, *members[1:])
            eventually(lambda: client.cmd("HGETALL", "h") == [b"m0", b"2"])
            check(client.cmd("HLEN", "h") == 1 and client.cmd("HRANDFIELD", "h", -2) == [b"m0"] * 2)
            client.must("HPEXPIRE", "h", 20, "FIELDS", 1, "m0")
            eventually(lambda: client.cmd("DBSIZE") == 2, what="the key goes with its last field, unasked")


@labels("quick")
def test_a_hash_keeps_the_order_of_up_to_512_short_fields():
    fields = [b"%064d" % (i * 7919 % 1000) for i in range(512)]
    pairs = [word for field in fields for word in (field, field[::-1])]

    def in_order(client, key):
        check(client.must("HGETALL", key) == pairs and client.must("HSCAN", key, 0) == [b"0", pairs], key)
        check(client.must("HKEYS", key) == pairs[::2] and client.must("HVALS", key) == pairs[1::2], key)

    with Node() as node, Node() as target:
        client, dump = node.client(), os.path.join(temp_folder(), "dump.rdb")
        client.must_all([("HSET", "h", field, "first") for field in fields])
        client.must("HSET", "h", *pairs)
        client.must("HEXPIRE", "h", 1000, "FIELDS", 1, fields[9])
        client.must("HPEXPIRE", "h", 1, "FIELDS", 1, fields[1])
        eventually(lambda: client.must("HLEN", "h") == 511)
        client.must("HDEL", "h", fields[0])
        client.must("HSET", "h", *pairs[:4])
        pairs = pairs[4:] + pairs[:4]
        client.must("COPY", "h", "copied")
        client.must("RESTORE", "restored", 0, client.must("DUMP", "h"))
        check(run("export", "--for", "valkey", "--out", dump, "--node", node.http_address).code == 0)
        check(run("import", dump, "--node", target.http_address).code == 0)
        in_order(target.client(), "h")
        node.restart()
        client = node.client()
        for key in ("h", "copied", "restored"):
            in_order(client, key)
        client.must("HSET", "h", "one more", 1)
        client.must("HSET", "copied", fields[5], "x" * 65)
        check(len(scan(client, "HSCAN", "h")) > 1 and len(scan(client, "HSCAN", "copied")) > 1, "others come in pages")


@labels("quick")
def test_a_hash_is_gone_with_its_last_field():
    with Node() as node, node.client() as client:
        def look():
            return client.pipeline([("MULTI",), ("HLEN", "h"), ("EXISTS", "h"), ("TTL", "h"), ("EXEC",)])[-1]

        for members in (names(1), names(200)) * 3:
            client.must("HSETEX", "h", "PX", 15, "FIELDS", len(members), *(word for name in members for word in (name, 1)))
            while (seen := look())[0] != 0:
                check(seen[1:] == [1, -1], seen)
            check(seen == [0, 0, -2], seen)


@labels("quick")
def test_too_many_fields_are_an_error_that_names_the_limit():
    with Node(args=["--client-memory", "64MiB"]) as node, node.client() as client:
        reply = client.cmd("HSET", "h", *[b"f"] * 2**20)
        check(isinstance(reply, RespError) and "(1048576); raise client-memory" in str(reply), reply)
        check(client.cmd("EXISTS", "h") == 0, "the connection goes on")
        client.must("CONFIG", "SET", "client-memory", "256MiB")
        check(client.must("HSET", "h", *[b"f"] * 2**20) == 1)


@labels("quick")
def test_encodings_are_those_of_valkey():
    with Node() as node, node.client() as client:
        def encoding(command, *words):
            return client.pipeline([("DEL", "k"), (command, "k", *words), ("OBJECT", "ENCODING", "k")])[-1].decode()

        for compact, other, command, fits, more in (
                ("intset", "hashtable", "SADD", range(512), [-1]), ("intset", "listpack", "SADD", [1], ["01"]),
                ("listpack", "hashtable", "SADD", names(128), ["x"]), ("listpack", "hashtable", "SADD", ["x" * 64], ["x" * 65]),
                ("listpack", "hashtable", "HSET", range(1024), ["x", 1]), ("listpack", "hashtable", "HSET", ["a", 1], ["b", "x" * 65]),
                ("listpack", "skiplist", "ZADD", range(256), [1, "x"]), ("listpack", "quicklist", "RPUSH", ["x" * 100] * 79, ["x" * 300])):
            check(encoding(command, *fits) == compact and encoding(command, *fits, *more) == other, command, more)
        check(encoding("HSETEX", "EX", 1000, "FIELDS", 1, "a", 1) == "hashtable")
        client.must("CONFIG", "SET", "list-max-ziplist-size", 2)
        check(client.cmd("CONFIG", "GET", "list-max-listpack-size")[1] == b"2")
        check(encoding("RPUSH", 1, 2) == "listpack" and encoding("RPUSH", 1, 2, 3) == "quicklist")


@labels("quick")
def test_small_sets_of_integers_are_sorted():
    with Node() as node, node.client() as client:
        for count in (20, 500):
            numbers = [b"%d" % i for i in range(-5, count)]
            fill(client, numbers[::-1])
            check(client.cmd("SMEMBERS", "s") == client.cmd("SUNION", "s", "none") == client.cmd("SINTER", "s", "s") == numbers)


@labels("quick")
def test_other_modes_refuse_in_a_sentence():
    with Node() as node, node.client() as client:
        for mode in ("gossip", "quorum", "directory"):
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            client.must("SELECT", mode)
            if mode != "quorum":
                check(client.cmd("SADD", "s", "a", "b") == 2 and client.cmd("SREM", "s", "b") == 1)
                check(client.cmd("SMEMBERS", "s") == [b"a"])
            if mode == "directory":
                refused(client.cmd("HSETEX", "h", "EX", 100, "FIELDS", 1, "a", 1), "only in buckets of mode leader")
                check(client.cmd("EXISTS", "h") == 0)
                continue
            for command in ("HSET h a 1", "LPUSH l a", "SPOP s", "SUNION s", "SSCAN s 0", "SINTERCARD 1 s", "LMPOP 1 l LEFT"):
                refused(client.cmd(*command.split()), "mode")


@labels("long")
def test_too_much_is_refused_and_changes_nothing():
    with Node(args=PATIENT) as node, node.client() as client:
        fill(client, [b"a", b"x" * (1 << 20)])
        client.must("RPUSH", "l", "a")
        for command in (("SRANDMEMBER", "s"), ("HRANDFIELD", "h")):
            refused(client.cmd(*command, 1 - 2**63), "would take minutes")
            refused(client.cmd(*command, -100000), "the reply is longer than")
        refused(client.cmd("HRANDFIELD", "h", -2**62, "WITHVALUES"), "value is out of range")
        refused(client.cmd("LSET", "l", -2**63, "b"), "index out of range")
        check(client.must("SADD", "many", *range(1000000)) == 1000000)
        check(client.pipeline([("SCARD", "s"), ("HLEN", "h"), ("LRANGE", "l", 0, -1)]) == [2, 2, [b"a"]])


@labels("long")
def test_the_order_of_a_hash_outlives_its_leader():
    fields = [b"%d" % (i * 7919 % 1000) for i in range(512)]
    with Cluster(3, ranges=1) as cluster:
        cluster.client().must_all([("HSET", "h", field, 1) for field in fields])
        cluster.leader_of("h").kill9()
        for node in cluster.running():
            check(answered(node.client(), "HKEYS", "h") == fields)


def transact(client, commands):
    return client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]


@labels("long")
def test_a_transaction_logs_each_page_once():
    """The pages that these commands write, one after the other, are more than a record of the log."""
    members = names(25000)
    scores = {member: i * 7919 % 25013 for i, member in enumerate(members)}
    with Node(args=PATIENT) as node:
        with node.client() as client:
            commands = [("ZADD", "z", scores[member], member) for member in members]
            replies = transact(client, commands[:500] + [("DEL", "z")] + commands + [("ZREM", "z", *members[:5000])])
            check(replies == [1] * 25501 + [5000], str(replies)[:200])
        node.kill9()
        node.start()
        check(node.client().must("ZRANGE", "z", 0, -1) == sorted(members[5000:], key=scores.get))


@labels("long")
def test_the_work_of_a_transaction_is_limited():
    costly = ("SRANDMEMBER", "{s}", -2**40)  # pays its steps beforehand, and so ends at once
    with Cluster(3, args=KEEP_LEADER) as cluster:
        cluster.client().must("SADD", "{s}", "x")
        for i in range(3):  # where the key is led, and forwarded
            client = cluster.client(i)
            refused(transact(client, [("SET", "{s}t", 1)] + [costly]), "Transaction discarded: ")
            check(answered(client, "EXISTS", "{s}t") == 0)


@labels("long")
def test_a_sweep_does_not_dawdle():
    """With ten slices in a second this would take 40 seconds."""
    with Node() as node, node.client() as client:
        def parts():
            return json.loads(node.http("GET", "/status")[2])["collections"]["parts"]

        for _ in range(5):
            client.must("RPUSH", "l", *["x" * 201] * 10000)
        eventually(lambda: parts() > 50000)
        began = time.monotonic()
        client.must("DEL", "l")
        eventually(lambda: parts() == 0)
        in_time(time.monotonic() - began < 25, "the sweep took", time.monotonic() - began)


@labels("long")
def test_a_list_of_millions_is_searched_and_edited():
    with Node(args=PATIENT) as node, node.client() as client:
        for _ in range(45):
            client.must("RPUSH", "l", *["x"] * 99999, "y")
        check(client.must("LPOS", "l", "z") is None)
        check(client.cmd("LINDEX", "l", 4399999) == b"y" and client.cmd("LRANGE", "l", -2, -1) == [b"x", b"y"])
        check(client.cmd("LREM", "l", -1, "y") == 1 and client.cmd("LSET", "l", -2, "z") == "OK" and client.cmd("LPOS", "l", "y") == 99999)
        check(client.cmd("LTRIM", "l", -3, -2) == "OK" and client.cmd("RPOP", "l", 5) == [b"z", b"x"])


if __name__ == "__main__":
    main()
