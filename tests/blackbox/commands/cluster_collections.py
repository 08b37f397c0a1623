#!/usr/bin/env python3
"""Many hashes and lists and one large sorted set on three nodes: they are the same after a node was killed, one replaced,
and three more have joined, and in a backup that is restored into one node and into five.

SCALE=1 is a million hashes, 100,000 lists and a sorted set of five million members; the default is 0.004.
"""

import itertools
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import KNOWN_ERRORS, Cluster, RespError, answered, check, eventually, main, number, temp_folder  # noqa: E402
from lib import labels  # noqa: E402

SCALE = number("SCALE", 0.004)
HASHES, LISTS, MEMBERS = (max(int(count * SCALE), 1) for count in (1000000, 100000, 5000000))
PAGE = 1000
SECONDS = 60 + 1800 * SCALE


def fields_of(i):
    """One hash in 500 is large, and so is one list in 50."""
    return {b"field%d" % k: b"value %d of %d" % (k, i) for k in range(300 if i % 500 == 0 else 5)}


def elements_of(i):
    return [b"element %d of %d" % (k, i) + b"." * (300 if k % 97 == 96 else 0) for k in range(500 if i % 50 == 0 else 10)]


def page_of(first):
    """Members and scores from this rank on. The order of the scores is not that of the members."""
    ranks = range(first, min(first + PAGE, MEMBERS))
    return [(b"member:%x" % (rank * 2654435761 % (1 << 32)), b"%d" % rank) for rank in ranks]


def writes():
    for i in range(HASHES):
        yield ("HSET", "hash:%d" % i, *itertools.chain(*fields_of(i).items()))
    for i in range(LISTS):
        yield ("RPUSH", "list:%d" % i, *elements_of(i))
    for first in range(0, MEMBERS, PAGE):
        yield ("ZADD", "zset", *itertools.chain(*((score, member) for member, score in page_of(first))))


def reads():
    """Commands, each with its reply."""
    for i in range(HASHES):
        yield ("HGETALL", "hash:%d" % i), fields_of(i)
    for i in range(LISTS):
        yield ("LRANGE", "list:%d" % i, 0, -1), elements_of(i)
    for first in range(0, MEMBERS, PAGE):
        page = page_of(first)
        yield ("ZRANGE", "zset", first, first + PAGE - 1, "WITHSCORES"), list(itertools.chain(*page))
        yield ("ZMSCORE", "zset", *(member for member, _ in page)), [score for _, score in page]
    yield ("ZCARD", "zset"), MEMBERS
    yield ("DBSIZE",), HASHES + LISTS + 1


def batches(items, size):
    return iter(lambda: list(itertools.islice(items, size)), [])


def load(client):
    """A write whose outcome is not known is made anew."""
    for batch in batches(writes(), 50):
        for command, reply in zip(batch, client.pipeline(batch)):
            while isinstance(reply, RespError):
                check(reply.word in KNOWN_ERRORS, command[:2], reply)
                if command[0] == "RPUSH":
                    answered(client, "DEL", command[1])
                reply = client.cmd(*command)


def compare(client, when):
    for batch in batches(reads(), 100):
        for (command, expected), reply in zip(batch, client.pipeline(command for command, _ in batch)):
            if isinstance(reply, RespError):
                reply = answered(client, *command)
            if isinstance(expected, dict) and isinstance(reply, list) and len(reply) == 2 * len(expected):
                reply = dict(zip(reply[::2], reply[1::2]))
            check(reply == expected, when, command[:4], repr(reply)[:200])


def compare_copy(node, when):
    """From the node's own replicas, where it has any."""
    with node.client() as client:
        client.must("READONLY")
        compare(client, when)


def replace(cluster, node):
    node.kill9()
    node.wipe()
    other = cluster.running()[0]
    eventually(lambda: other.run("member", "replace", node.name).code == 0, what="member replace")
    node.member, node.join = False, [other.peer]
    node.start()


@labels("long")
def test_collections_stay_the_same():
    file = os.path.join(temp_folder(), "backup")
    with Cluster(3) as cluster:
        load(cluster.client(1))
        cluster[0].kill9()
        compare(cluster.client(1), "while a node is dead")
        cluster[0].start()
        cluster.settle(SECONDS)
        cluster.caught_up(SECONDS)
        compare_copy(cluster[0], "on the node that was killed")
        replace(cluster, cluster[2])
        cluster.settle(SECONDS)
        cluster.caught_up(SECONDS)
        compare_copy(cluster[2], "on the node that was replaced")
        for _ in range(3):
            cluster.add()
        eventually(lambda: cluster.carries(cluster[5].name), SECONDS, "the sixth has its share")
        cluster.settle(SECONDS)
        compare(cluster.client(5), "through the sixth node")
        done = cluster[3].run("backup", "--out", file, timeout=SECONDS)
        check(done.code == 0, done)
    target = os.path.join(temp_folder(), "data")
    done = lib.run("restore", "--in", file, "--data", target, timeout=SECONDS)
    check(done.code == 0, done)
    with lib.Node(data=target) as node:
        compare(node.client(), "restored into one node")
    with Cluster(5, ranges=64) as cluster:
        done = cluster[1].run("restore", "--in", file, timeout=SECONDS)
        check(done.code == 0, done)
        compare(cluster.client(4), "restored into five nodes, with other ranges")


main()
