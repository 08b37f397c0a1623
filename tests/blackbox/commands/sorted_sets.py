#!/usr/bin/env python3
"""Sorted sets, places and SORT, where recorded replies (recorded.py) cannot judge: where keys are, what is left to luck,
what is ours on purpose, and the limits."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import STAY_SPREAD, Cluster  # noqa: E402
from lib import Node, RespError, check, labels, main  # noqa: E402


def same(got, wanted):
    check(got == wanted, "not what was expected", got, wanted)


def refused(reply, words):
    check(isinstance(reply, RespError) and words in str(reply), "not refused with", words, reply)


def words(text):
    return text.encode().split()


def test_what_recorded_replies_leave_open():
    with Node(args=["--http", "off"]) as node, node.client() as client:
        client.must(*words("ZADD z -0 a 2 b 3 c 4 d"))
        same(client.must(*words("ZSCORE z a")), b"0")
        same(client.must(*words("ZRANGE z -inf inf BYSCORE LIMIT -1 2")), [])
        same(client.must(*words("ZRANGE z [b (d BYLEX")), words("b c"))  # although their scores differ
        same(client.must(*words("ZRANGE z [c - BYLEX REV LIMIT 1 5")), words("b a"))
        same(client.must(*words("ZADD z CH 0 a 2 b inf d")), 1)
        refused(client.cmd(*words("ZINCRBY z -inf d")), "ERR resulting score is not a number (NaN)")
        refused(client.cmd(*words("ZADD z 9 a nan b")), "ERR value is not a valid float")
        same(client.must(*words("ZMSCORE z a d")), words("0 inf"))

        client.must("ZADD", "many", *[word for number in range(300) for word in (number, number)])
        for count in (1, 20, 299, 300, 400, -400):
            drawn = client.must("ZRANDMEMBER", "many", count, "WITHSCORES")
            same(drawn[::2], drawn[1::2])
            same(len(drawn) // 2 if count < 0 else len(set(drawn)), -count if count < 0 else min(count, 300))

        client.must(*words("GEOADD g -175 0 west 0 0 middle 175 0 east"))
        same(sorted(client.must(*words("GEOSEARCH g BYPOLYGON 4 -179 -9 179 -9 179 9 -179 9"))), words("east middle west"))
        same(client.must(*words("GEOSEARCH g FROMLONLAT 9 9 BYRADIUS 30000 km ASC")), words("middle east west"))
        client.must(*words("ZADD g -5 negative inf endless"))
        same(len(client.must(*words("GEOPOS g negative endless"))), 2)

        client.must("RPUSH", "list", "x" * 5000, "B", "a")  # of the first no key can be made
        same(client.pipeline([words("MSET w:a -1 w:B 1"), words("SORT_RO list BY w:* GET w:*")])[1], [b"-1", None, b"1"])
        same(client.must(*words("SORT list ALPHA LIMIT 0 2")), words("B a"))


def test_keys_are_described_as_valkey_does():
    with Node(args=["--http", "off"]) as node, node.client() as client:
        for name, places, searches in (("zunion", [0, 0, 0], "index"), ("zmpop", [0, 0, 0], "index"),
                                       ("zinterstore", [1, 1, 1], "index index"), ("sort", [1, 1, 1], "index unknown"),
                                       ("georadius", [1, 1, 1], "index keyword keyword")):
            info = client.must("COMMAND", "INFO", name)[0]
            same(("movablekeys" in info[2], info[3:6], [spec[3][1] for spec in info[8]]), (True, places, words(searches)))
        for command, keys in (("ZUNIONSTORE d 2 a b WEIGHTS 1 2", "d a b"), ("ZMPOP 2 a b MIN", "a b"), ("SORT a BY store GET x", "a"),
                              ("SORT a STORE b STORE c", "a c"), ("GEORADIUSBYMEMBER a store 1 m STOREDIST b", "a b")):
            same(client.must("COMMAND", "GETKEYS", *words(command)), words(keys))
        refused(client.cmd(*words("COMMAND GETKEYS ZUNIONSTORE d 3 a b")), "ERR Invalid arguments specified for command")


MISCOUNTED = [
    ("ZUNION 0 a", "at least 1 input key is needed for 'zunion' command"),
    ("ZINTERCARD 9223372036854775807 a", "syntax error"),
    ("ZUNIONSTORE d -1 a", "at least 1 input key is needed for 'zunionstore' command"),
    ("ZDIFFSTORE d x a", "value is not an integer or out of range"),
    ("ZINTERSTORE d 2 a", "syntax error"),
    ("ZMPOP 0 a MIN", "numkeys should be greater than 0"),
    ("ZMPOP 3 a MIN", "syntax error"),
]


def check_miscounted(client):
    for command, error in MISCOUNTED:
        refused(client.cmd(*words(command)), error)
        for front in (["DURAMEN.ONCE", "me", 1], ["FENCE", 1]):
            refused(client.cmd(*front, *words(command)), "")
        for others in ([], [("SET", "k", "v")]):
            reply = client.pipeline([["MULTI"], *others, words(command), ["EXEC"]])[-1]
            refused(*((reply[-1], error) if isinstance(reply, list) else (reply, "")))
    same(client.must("EXISTS", "d"), 0)


def check_ranges(client):
    client.must(*words("GEOADD {a}g 1 1 x"))
    client.must(*words("MSET {a}x near {b}x far"))
    for command, reply in (("ZUNIONSTORE {a}d 2 {a}g {a}none", 1), ("SORT {a}g ALPHA GET {a}* STORE {a}d", 1),
                           ("SORT_RO {a}g BY nosort GET {a}*", [b"near"]), ("GEORADIUS {a}g 1 1 1 km STORE {a}d", 1)):
        same(client.pipeline([words(command), ["MULTI"], words(command), ["EXEC"]])[::3], [reply, [reply]])
    for command in ("ZUNIONSTORE {b}d 1 {a}g", "ZINTER 2 {a}g {b}g", "SORT {a}g ALPHA STORE {b}d", "SORT {a}g BY {b}*",
                    "SORT {a}g ALPHA GET {b}* STORE {a}d", "GEORADIUS {a}g 1 1 1 km STORE {b}d"):
        refused(client.cmd(*words(command)), "CROSSSLOT")
    same(client.must("TYPE", "{a}d"), "zset")


@labels("spread")
def test_keys_through_three_nodes():
    with Cluster(3, ranges=4, args=STAY_SPREAD) as cluster:
        for mode in ("directory", "quorum", "gossip"):
            cluster.client().must("BUCKET", "CREATE", mode, "MODE", mode)
            with cluster[1].enter(mode) as client:
                check_miscounted(client)
        for node in cluster:
            with node.client() as client:
                check_miscounted(client)
                check_ranges(client)
        with cluster[2].enter("directory") as client:
            client.must(*words("ZADD {t}z 1 b 2 a"))
            same(client.pipeline([words("ZUNIONSTORE {t}u 1 {t}z"), words("SORT {t}u ALPHA STORE {t}l")]), [2, 2])
            refused(client.cmd(*words("SORT {t}z BY {t}*")), "NOTINMODE")


@labels("long")
def test_commands_go_through_many_members():
    count = 600000
    with Node(args=["--http", "off"]) as node, node.client() as client:
        for first in range(0, count, 20000):
            client.must("ZADD", "z", *[word for number in range(first, first + 20000) for word in (number, "%07d" % number)])
        client.must("SET", "d", "kept")
        same(client.pipeline([words("SORT z BY w:* LIMIT 0 1"), words("GEORADIUS z -180 -85 99 km ASC STORE near")]), [[b"0000000"], count])
        refused(client.cmd(*words("ZRANDMEMBER z -9223372036854775807")), "would take minutes")
        same(client.pipeline([words("GET d"), words("ZCOUNT z (0 inf"), words("ZRANGE z 7 inf BYSCORE LIMIT 500000 1"),
                              words("ZREVRANK z 0000009"), words("SORT z BY nosort DESC LIMIT 1 1")]),
             [b"kept", count - 1, [b"0500007"], count - 10, [b"0599998"]])


if __name__ == "__main__":
    main()
