#!/usr/bin/env python3
"""A follower serves its clients' reads from its own replica, and they stay linearizable."""

import functools
import os
import sys
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Clock, Cluster, ClusterNode, answered  # noqa: E402
from lib import Client, RespError, check, eventually, expect_outage, main  # noqa: E402

FOLLOWER_READS = "duramen_follower_reads_total"
FRAMES = "duramen_frames_sent_total"
NO_WRITES = "#!lua flags=no-writes\nreturn redis.call('GET', KEYS[1])"


def roles(cluster: Cluster) -> tuple[ClusterNode, ClusterNode]:
    """The leader of the gathered buckets, and a follower."""
    leader = cluster.leader_of("k")
    return leader, next(node for node in cluster if node is not leader)


def served_by(node: ClusterNode, action: Callable[[], object]) -> int:
    before = node.metric(FOLLOWER_READS)
    action()
    return int(node.metric(FOLLOWER_READS) - before)


def until_served(node: ClusterNode, action: Callable[[], object], count: int = 1) -> None:
    """A read is forwarded whenever its round is late, so a busy machine may need several attempts."""
    eventually(lambda: served_by(node, action) >= count, what="a read at the follower")


def expect(client: Client, commands: list[tuple[object, ...]], replies: list[object]) -> None:
    found = client.pipeline(commands)
    check(found == replies, commands, found)


def test_a_follower_shows_each_acknowledged_write() -> None:
    """With five voters the leader needs a round of its own. Of three, one follower gets its entries late."""
    for voters in (3, 5):
        with Cluster(voters, args=(*KEEP_LEADER, "--replicas", voters), ranges=2, settle=False) as cluster:
            cluster.settle(replicas=voters)
            leader, _ = roles(cluster)
            writer = leader.client()
            for follower in (node for node in cluster if node is not leader):
                def write_and_read(reader: Client = follower.client()) -> None:
                    for _ in range(50):
                        value = writer.must("INCR", "k")
                        check(reader.must("GET", "k") == b"%d" % value)

                until_served(follower, write_and_read, 40)


def test_what_a_follower_serves_and_what_it_forwards() -> None:
    with Cluster(3, args=KEEP_LEADER, ranges=4) as cluster:
        leader, follower = roles(cluster)
        client = follower.client()
        client.must_all([("SET", "k", "v"), ("HSET", "h", "f", "1")])
        until_served(follower, lambda: expect(client, [("HGETALL", "h"), ("MGET", "k", "x")], [[b"f", b"1"], [b"v", None]]), 2)
        until_served(follower, lambda: expect(client, [("EVAL_RO", "return redis.call('GET', 'k')", 0)], [b"v"]))
        until_served(follower, lambda: expect(client, [("EVAL", NO_WRITES, 1, "k")], [b"v"]))
        until_served(follower, lambda: expect(
            client, [("MULTI",), ("GET", "k"), ("HLEN", "h"), ("EXEC",)], ["OK", "QUEUED", "QUEUED", [b"v", 1]]))
        until_served(follower, lambda: check(follower.http("GET", "/kv/k")[2] == b"v"))

        # reads before and behind a write of the same pipeline
        for count in (1, 40):
            value = int(client.must("GET", "n") or 0)
            expect(client, [("GET", "k")] * count + [("INCR", "n"), ("GET", "n")],
                   [*[b"v"] * count, value + 1, b"%d" % (value + 1)])
        check(served_by(follower, lambda: client.pipeline([("GET", "k")] * 8)) == 0, "its next pipeline is forwarded too")
        until_served(follower, lambda: client.pipeline([("GET", "k")] * 8), 8)

        # a script that has given up once is not tried here again
        other_bucket = ("EVAL_RO", "redis.call('TYPE', 'k') redis.call('SELECT', 1) return redis.call('GET', 'k')", 0)
        expect(follower.client(), [other_bucket] * 5, [None] * 5)
        calls = client.must("INFO", "commandstats").decode().split("cmdstat_type:calls=")[1].split(",")[0]
        check(int(calls) <= 6, calls)

        # the pipeline of a user with a rate limit shares one round too
        client.must("ACL", "SETUSER", "limited", "on", "nopass", "+@all", "~*", "maxrate:1000000")
        limited = follower.client()
        limited.must("AUTH", "limited", "")
        frames = follower.metric(FRAMES)
        until_served(follower, lambda: expect(limited, [("GET", "k")] * 500, [b"v"] * 500), 500)
        check(follower.metric(FRAMES) - frames < 250)

        client.must("WATCH", "k")
        leader.client().must("SET", "k", "v")
        expect(client, [("MULTI",), ("GET", "k"), ("EXEC",)], ["OK", "QUEUED", None])

        tracked = follower.client()
        tracked.must_all([("HELLO", 3), ("CLIENT", "TRACKING", "ON")])
        check(served_by(follower, lambda: tracked.must("GET", "k")) == 0)

        leader.client().must("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lfu")
        eventually(lambda: served_by(follower, lambda: client.pipeline([("GET", "k")] * 100)) == 0, what="forwarding")
        check(client.must("OBJECT", "FREQ", "k") > 5, "the leader has counted the reads")


def test_a_pipeline_over_all_ranges_is_served_by_one_node() -> None:
    with Cluster(3, args=("--initial-layout", "spread")) as cluster:
        keys = [f"key:{number}" for number in range(300)]
        values: list[object] = [key.encode() for key in keys]
        cluster.client(1).must_all([("SET", key, key) for key in keys])
        client = cluster.client(0)
        until_served(cluster[0], lambda: expect(client, [("GET", key) for key in keys], values), len(keys) // 2)
        until_served(cluster[0], lambda: expect(client, [("MGET", *keys)], [values]))


def test_keys_expire_by_the_clock_of_the_leader() -> None:
    clock = Clock()
    check(clock.installed, "faketime is installed")
    with Cluster(3, args=KEEP_LEADER, ranges=1, env=None) as cluster:
        leader, follower = roles(cluster)
        check(follower.term() == 0)
        follower.env.update(clock.env)
        clock.set("-1h")
        follower.start()
        cluster.settle()
        client = follower.client()
        leader.client().must("SET", "lasting", "v", "EX", 1000)
        until_served(follower, lambda: check(900 < client.must("TTL", "lasting") <= 1000))
        writer = leader.client()
        for _ in range(20):
            writer.must("SET", "brief", "v", "PX", 3)
            writer.must_all([("HSET", "fields", "f", "v"), ("HPEXPIRE", "fields", 3, "FIELDS", 1, "f")])
            while writer.must("PTTL", "brief") > 0 or writer.must("HEXISTS", "fields", "f"):
                pass
            expect(client, [("GET", "brief"), ("HGET", "fields", "f")], [None, None])


def test_a_follower_without_a_majority_serves_nothing() -> None:
    """Of three voters the follower is alone. Of five it still hears the leader, which has no majority either."""
    for voters in (3, 5):
        with Cluster(voters, args=(*KEEP_LEADER, "--deadline-ms", 300, "--replicas", voters), ranges=1, settle=False) as cluster:
            cluster.settle(replicas=voters)
            leader, follower = roles(cluster)
            client = follower.client()
            answered(client, "SET", "k", "v")
            read = functools.partial(client.cmd, "GET", "k")
            until_served(follower, read)
            expect_outage()
            others = [node for node in cluster if node is not follower and (voters == 3 or node is not leader)]
            for node in others:
                node.freeze()
            reply = read()
            check(isinstance(reply, RespError) and reply.word == "CLUSTERDOWN", reply)
            for node in others:
                node.thaw()
            until_served(follower, read)


def test_a_value_that_is_damaged_on_the_follower_comes_from_the_leader() -> None:
    value = b"a value that only one replica loses"
    with Cluster(3, args=(*KEEP_LEADER, "--scrub", "no"), ranges=1) as cluster:
        _, follower = roles(cluster)
        follower.client().must("MSET", "k", value, "sound", "v")
        cluster.caught_up()
        check(follower.term() == 0)
        follower.damage_value(value)
        follower.start()
        client = follower.client()
        until_served(follower, lambda: client.cmd("GET", "sound"))
        check(client.must("GET", "k") == value)


main()
