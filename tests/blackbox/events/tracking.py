#!/usr/bin/env python3
"""CLIENT TRACKING, as far as Redis' own suite does not ask; cluster_watch.py runs PARTS on several nodes."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, key_of_range  # noqa: E402
from lib import Node, PushReply, check, eventually, labels, main  # noqa: E402

TEST_LABELS = ["io"]


def tracked(node, *options):
    client = node.client(60)
    client.must("HELLO", 3)
    client.must("CLIENT", "TRACKING", "ON", *options)
    return client


def told(client):
    message = client.read()
    check(isinstance(message, PushReply) and message[0] == b"invalidate", message)
    return message[1]


def what_is_told(node, writer):
    with tracked(node) as client:
        client.must_all([("GET", "a"), ("MULTI",), ("HLEN", "h"), ("EXEC",), ("GET", "e")])
        for command in (("SET", "unread", 1), ("SET", "a", 1), ("SET", "a", 2), ("HSET", "h", "f", 1)):
            writer.must(*command)
        check(sorted([told(client), told(client)]) == [[b"a"], [b"h"]])
        writer.must("SET", "e", 1, "PX", 300)
        check(told(client) == [b"e"])
        if client.cmd("GET", "e") is not None:
            check(told(client) == [b"e"], "expiry is not told")
        writer.must("FLUSHALL")
        while (keys := told(client)) is not None:
            check(keys == [b"e"], keys)


def scripts(node, writer):
    with tracked(node) as client:
        client.must_all([("EVAL", "return 1", 1, "{s}unread"), ("EVAL", "return redis.call('get', KEYS[1])", 1, "{s}read"),
                         ("MULTI",), ("GET", "{s}queued"), ("EVAL", "return 1", 1, "{s}queued"), ("EXEC",)])
        writer.must("MSET", "{s}unread", 1, "{s}read", 1, "{s}queued", 1)
        check([told(client), told(client)] == [[b"{s}read"], [b"{s}queued"]])


DERIVE = "return redis.call('get', KEYS[1] .. ARGV[1])"
TAGS = [b"{%d}" % i for i in range(6)]  # in a cluster some are led elsewhere


def told_until(client, last):
    """All keys up to `last`, which is written last and has their hash tag."""
    keys = []
    while last not in keys:
        keys += told(client)
    return keys[:-1]


def derived_keys(node, writer):
    writer.must("FUNCTION", "LOAD", "REPLACE", "#!lua name=derive\nredis.register_function{function_name = 'derive', "
                "flags = {'no-writes'}, callback = function(KEYS, ARGV) %s end}" % DERIVE)
    for tag in TAGS:
        writer.must("RPUSH", tag + b"list", "x")
        with tracked(node) as client:
            client.must("EVAL_RO", DERIVE, 1, tag, "a")
            client.must("EVAL", "return redis.call('mget', ARGV[1], ARGV[2])", 0, tag + b"b", tag + b"c")
            client.pipeline([("FCALL_RO", "derive", 1, tag, "d"), ("FCALL", "derive", 1, tag, "e"), ("GET", tag + b"end"),
                             ("MULTI",), ("EVAL", DERIVE, 1, tag, "f"), ("FCALL", "derive", 1, tag, "g"), ("EXEC",),
                             ("DURAMEN.ONCE", tag, 1, "EVAL", DERIVE, 1, tag, "h"),
                             ("SORT_RO", tag + b"list", "BY", tag + b"i*", "GET", tag + b"j*->field"),
                             ("SORT", tag + b"list", "ALPHA", "GET", tag + b"k*"),
                             ("EVAL", "return redis.call('sort', KEYS[1], 'by', ARGV[1])", 1, tag + b"list", tag + b"l*"),
                             ("EVAL", "redis.call('get', KEYS[1] .. 'm') return {err = 'MINE no'}", 1, tag),
                             ("EVAL", "return 1", 1, tag + b"a")])
            read = [tag + name for name in b"a b c d e f g h ix jx kx lx m".split()]
            for key in [tag + b"unread", *read, tag + b"end"]:
                writer.must("SET", key, 1)
            keys = told_until(client, tag + b"end")
            check(keys == read, keys)


def derived_keys_by_choice(node, writer):
    for tag in TAGS:
        for mode, word, expected in ("OPTIN", "YES", b"bc"), ("OPTOUT", "NO", b"ad"):
            with tracked(node, mode) as client:
                front, choose = tag + mode.encode(), ("CLIENT", "CACHING", word)
                a, b, c, d = (("EVAL_RO", DERIVE, 1, front, name) for name in "abcd")
                client.must_all([a, choose, b, choose, ("MULTI",), c, ("EXEC",), d])
                client.must_all([choose] * (mode == "OPTIN") + [("GET", front + b"z")])
                for name in b"a b c d z".split():
                    writer.must("SET", front + name, 1)
                check(bytes(key[-1] for key in told_until(client, front + b"z")) == expected, mode)
        with tracked(node, "NOLOOP") as client:
            client.must("EVAL", "redis.call('get', KEYS[1] .. 'n') redis.call('set', KEYS[1] .. 'n', 1)", 1, tag)
            client.must("GET", tag + b"z")
            writer.must("SET", tag + b"z", 1)
            check(told(client) == [tag + b"z"], "its own write is told")
            writer.must("SET", tag + b"n", 2)
            check(told(client) == [tag + b"n"])


def too_many_derived_keys(node, writer):
    for tag in TAGS:
        with tracked(node) as client:
            client.must("EVAL_RO", "for i = 1, 300 do redis.call('get', KEYS[1] .. ('k'):rep(4000) .. i) end", 1, tag)
            check(told(client) is None)


def own_writes(node, writer):
    with tracked(node, "NOLOOP") as client:
        check(client.pipeline([("GET", "n"), ("SET", "n", 1), ("GET", "n")]) == [None, "OK", b"1"])
        client.must("GET", "{n}last")
        writer.must("MSET", "n", 2, "{n}last", 2)
        check(told(client) == [b"n"], "the read behind its own write is forgotten")


def never_stale(node, writer):
    """A cache that heeds replies and invalidations in their order has what was written last."""
    with tracked(node) as client:
        for turn in range(1, 100):
            writer.send("SET", "race", turn)
            client.send("GET", "race")
            while isinstance(cached := client.read(), PushReply):
                pass
            check(writer.read() == "OK")
            if cached != b"%d" % turn:
                check(told(client) == [b"race"])


def in_transactions(node, writer):
    with tracked(node, "OPTIN") as client:
        client.must_all([("MULTI",), ("CLIENT", "CACHING", "YES"), ("GET", "t"), ("EXEC",)])
        writer.must("SET", "t", 1)
        check(told(client) == [b"t"])
        client.must_all([("CLIENT", "CACHING", "YES"), ("CLIENT", "ID"), ("GET", "u")])
        writer.must("SET", "u", 1)
        check(told(client) == [b"u"])
        client.must("CLIENT", "TRACKING", "OFF")
        client.must_all([("MULTI",), ("CLIENT", "TRACKING", "ON"), ("GET", "t"), ("EXEC",)])
        check(told(client) is None)
    with tracked(node, "OPTOUT") as client:
        for key in (b"t%d" % i for i in range(8)):  # in a cluster some are led elsewhere
            client.must_all([("CLIENT", "CACHING", "NO"), ("MULTI",), ("GET", key), ("EXEC",), ("GET", key)])
            writer.must("SET", key, 1)
            check(told(client) == [key])


def while_it_waits(node, writer):
    with tracked(node, "BCAST", "PREFIX", "w") as client, node.client() as operator:
        client.send("XREAD", "BLOCK", 0, "STREAMS", "never", "$")
        eventually(lambda: b"blocked_clients:1\r\n" in operator.must("INFO"))
        writer.must("SET", "w", 1)
        check(told(client) == [b"w"])
        writer.must("FLUSHALL")
        check(told(client) is None)


def in_a_directory_bucket(node, writer):
    writer.must("BUCKET", "CREATE", "owned", "MODE", "directory")
    with tracked(node) as client:
        for each in (writer, client):
            each.must("SELECT", "owned")
        for key in (b"d%d" % i for i in range(8)):
            writer.must("SET", key, 1)
            client.send("GET", key)
            while isinstance(client.read(), PushReply):
                pass
            writer.must("SET", key, 2)
            check(told(client) == [key])
    writer.must("SELECT", 0)


def limits(node, writer):
    with tracked(node) as client, node.client() as operator:
        operator.must("CONFIG", "SET", "tracking-table-max-keys", 2)
        check(client.cmd("MGET", "{l}1", "{l}2", "{l}3") == [None] * 3)
        check(told(client) == [b"{l}1"])
        check(b"tracking_total_keys:2\r\n" in operator.must("INFO"))
        writer.must("BUCKET", "CREATE", "loose", "MODE", "gossip")
        eventually(lambda: client.cmd("SELECT", "loose") == "OK")
        check(client.cmd("GET", "g") is None and told(client) == [b"g"], "what has no log of changes is kept")


DERIVED = (derived_keys, derived_keys_by_choice, too_many_derived_keys)
PARTS = (what_is_told, scripts, own_writes, never_stale, in_transactions, in_a_directory_bucket, limits, while_it_waits)


def test_one_node():
    with Node() as node, node.client() as writer:
        for part in DERIVED + PARTS:
            part(node, writer)


def leader_of(cluster, wanted):
    return cluster.status()["ranges"][wanted - 1]["leader"]


def derived_key_changes_before_the_reply(cluster):
    """A frozen node holds back the script's reply until the client's node has seen the change of the key."""
    node, leader, slow = cluster
    tag, slow_tag = ("{%s}" % key_of_range(wanted, cluster.ranges) for wanted in (2, 3))
    key = tag.encode() + b"race"
    with tracked(node) as client, tracked(node) as witness, leader.client() as writer, node.client() as watcher:
        client.must("EVAL_RO", DERIVE, 1, tag, "known")
        witness.must("GET", key)
        watcher.must("CONFIG", "RESETSTAT")
        slow.freeze()
        client.send("GET", slow_tag)
        client.send("EVAL_RO", DERIVE, 1, tag, "race")
        eventually(lambda: b"cmdstat_eval_ro" in watcher.must("INFO", "commandstats") or leader_of(cluster, 2) != leader.name)
        writer.must("SET", key, 1)
        told(witness)
        slow.thaw()
        client.read()
        check(client.read() is None)
        writer.must("SET", tag + "known", 1)
        check(told(client) in ([key], None), "the stale reply is never invalidated")


@labels("spread")
def test_derived_keys_on_three_nodes():
    with Cluster(3, ranges=8, args=["--memory", "64MiB"]) as cluster, cluster[0].client() as writer:
        for wanted in range(1, 9):
            name = cluster[(wanted - 1) % 3].name
            eventually(lambda: cluster[0].run("leader", "transfer", name, "--range", wanted) and leader_of(cluster, wanted) == name)
        for part in DERIVED:
            part(cluster[1], writer)
        derived_key_changes_before_the_reply(cluster)


if __name__ == "__main__":
    main()
