#!/usr/bin/env python3
"""CLIENT TRACKING on one node, as far as Redis' own suite does not ask; cluster_watch.py asks the same of several."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from lib import Node, PushReply, check, eventually, main  # noqa: E402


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
        client.pipeline([("GET", "a"), ("MULTI",), ("HLEN", "h"), ("EXEC",), ("GET", "e")])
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
        client.pipeline([("EVAL", "return 1", 1, "{s}unread"), ("EVAL", "return redis.call('get', KEYS[1])", 1, "{s}read"),
                         ("MULTI",), ("GET", "{s}queued"), ("EVAL", "return 1", 1, "{s}queued"), ("EXEC",)])
        writer.must("MSET", "{s}unread", 1, "{s}read", 1, "{s}queued", 1)
        check([told(client), told(client)] == [[b"{s}read"], [b"{s}queued"]])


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
        client.pipeline([("MULTI",), ("CLIENT", "CACHING", "YES"), ("GET", "t"), ("EXEC",)])
        writer.must("SET", "t", 1)
        check(told(client) == [b"t"])
        client.pipeline([("CLIENT", "CACHING", "YES"), ("CLIENT", "ID"), ("GET", "u")])
        writer.must("SET", "u", 1)
        check(told(client) == [b"u"])
        client.must("CLIENT", "TRACKING", "OFF")
        client.pipeline([("MULTI",), ("CLIENT", "TRACKING", "ON"), ("GET", "t"), ("EXEC",)])
        check(told(client) is None)
    with tracked(node, "OPTOUT") as client:
        for key in (b"t%d" % i for i in range(8)):  # in a cluster some are led elsewhere
            client.pipeline([("CLIENT", "CACHING", "NO"), ("MULTI",), ("GET", key), ("EXEC",), ("GET", key)])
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


PARTS = (what_is_told, scripts, own_writes, never_stale, in_transactions, in_a_directory_bucket, limits, while_it_waits)


def test_one_node():
    with Node() as node, node.client() as writer:
        for part in PARTS:
            part(node, writer)


if __name__ == "__main__":
    main()
