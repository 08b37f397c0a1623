#!/usr/bin/env python3
"""What counts for a bucket's quota of bytes, and from when to when (docs/QUOTAS.md)."""

import json
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Node, RespError, check, eventually, main  # noqa: E402
from lib import run, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

ELEMENT = "x" * 100
COUNT = 2000
BUILDERS = {
    "list": lambda key: [("RPUSH", key, *[ELEMENT] * COUNT)],
    "set": lambda key: [("SADD", key, *(f"{i}{ELEMENT}" for i in range(COUNT)))],
    "hash": lambda key: [("HSET", key, *(word for i in range(COUNT) for word in (i, ELEMENT)))],
    "zset": lambda key: [("ZADD", key, *(word for i in range(COUNT // 2) for word in (i, f"{i}{ELEMENT}")))],
    "stream": lambda key: [("XADD", key, "*", "f", ELEMENT * 10)] * (COUNT // 10),
}
# Each takes the value of the key {k} away.
REMOVALS = [
    [("DEL", "{k}")],
    [("SET", "{k}", "v")],
    [("PEXPIREAT", "{k}", 1)],
    [("SET", "{k}from", "v"), ("RENAME", "{k}from", "{k}")],
    [("SADD", "{k}from", "v"), ("COPY", "{k}from", "{k}", "REPLACE"), ("DEL", "{k}from")],
    [("SUNIONSTORE", "{k}", "{k}none")],
]


def used(client, bucket=0):
    reply = client.must("BUCKET", "INFO", bucket)
    return reply[reply.index(b"bytes") + 1]


def is_over(reply):
    return isinstance(reply, RespError) and reply.word == "OOM"


def run_all(client, commands):
    replies = client.pipeline(commands)
    errors = [reply for reply in replies if isinstance(reply, RespError)]
    check(not errors, commands[-1][:2], errors[:1])
    return replies


def chores(node):
    return json.loads(node.http("GET", "/status")[2])["collections"]["chores"]


def test_a_collection_stops_counting_with_its_key():
    with Node() as node, node.client() as client:
        run_all(client, BUILDERS["list"]("{k}"))
        client.must("BUCKET", "SET", 0, "MAXBYTES", 300000)
        check(200000 < used(client) < 250000, "what was there is counted", used(client))
        client.must("DEL", "{k}")
        for name, build in BUILDERS.items():
            for removal in REMOVALS:
                run_all(client, build("{k}"))
                check(is_over(client.cmd("SET", "{k}new", "y" * 250000)), name)
                run_all(client, [("MULTI",), *removal, ("SET", "{k}new", "y" * 250000), ("EXEC",)])
                client.must("DEL", "{k}", "{k}new")
                check(used(client) == 0, name, removal, used(client))
        for build in BUILDERS["list"]("{k}"), BUILDERS["hash"]("{k}"), [("SET", "{k}", "y" * 250000)]:
            run_all(client, [*build, ("PEXPIRE", "{k}", 20)])
            while client.must("EXISTS", "{k}"):
                pass
            run_all(client, [("SET", "new", "y" * 250000), ("DEL", "new")])
        run_all(client, BUILDERS["list"]("{k}"))
        before = used(client)
        client.must("RENAME", "{k}", "{j}")
        client.must("RENAME", "{j}", "j{j}")
        check(abs(used(client) - before) < 100, "a renamed collection counts once")
        # what LTRIM cuts off is removed later; the next write waits for that
        run_all(client, [("LTRIM", "j{j}", 0, 0), ("SET", "new", "y" * 250000)])


def replacing_evicts_nothing(owner, writer):
    owner.must("BUCKET", "SET", 0, "MAXBYTES", "3mb", "EVICTION", "allkeys-lru")
    small = [f"small{i}" for i in range(800)]
    run_all(owner, [("SET", key, "v" * 1000) for key in small])
    ways = [("list", ("DEL", "big")), ("hash", ("UNLINK", "big")), ("list", ("LTRIM", "big", 0, 0)),
            ("stream", ("XTRIM", "big", "MAXLEN", 1))]
    for number, (name, removal) in enumerate(ways):
        commands = BUILDERS[name]("big") * 8
        if name == "hash":
            commands = [("HSET", "big", i, ELEMENT * 10) for i in range(1600)]
        run_all(owner, commands)
        owner.must(*removal)
        writer.must("SET", f"new{number}", "y" * 1600000)
        eventually(lambda: used(owner) < 2600000, what="the removed elements stop counting")
        check(owner.must("EXISTS", *small) == len(small), removal, owner.must("EXISTS", *small))
        owner.must("DEL", "big", f"new{number}")


def test_replacing_a_collection_evicts_nothing():
    with Node() as node, node.client() as client:
        replacing_evicts_nothing(client, client)


def test_field_expiries_count_and_go_with_their_hash():
    def expire(key, fields):
        return [("HSET", key, *(word for i in range(fields) for word in (i, "v"))), ("HEXPIRE", key, 100000, "FIELDS", 1, 0)]

    def wait_for_chores(count, what):
        eventually(lambda: chores(node) == count, what=what)

    ends = REMOVALS + [
        [("HPERSIST", "{k}", "FIELDS", 1, 0)], [("HDEL", "{k}", 0)], [("HSET", "{k}", 0, "w")], [("PEXPIRE", "{k}", 1)],
        [("RENAME", "{k}", "{k}to"), ("DEL", "{k}to")], [("RENAME", "{k}", "to{k}to"), ("HDEL", "to{k}to", 0)],
        [("HSET", "{k}from", "f", "v"), ("RENAME", "{k}from", "{k}")],
        [("HSET", "{k}from", "f", "v"), ("COPY", "{k}from", "{k}", "REPLACE")]]
    trials = [(f"{{{fields}-{i}}}", fields, end) for fields in (2, 300) for i, end in enumerate(ends)]
    with Node() as node, node.client() as client:
        for key, fields, _ in trials:
            run_all(client, expire(key, fields))
        run_all(client, expire("a", 2) + [("RENAME", "a", "b")])
        wait_for_chores(len(trials) + 1, "each hash has a chore")
        for key, _, end in trials:
            run_all(client, [[str(word).replace("{k}", key) for word in command] for command in end])
        wait_for_chores(1, "only the renamed hash has a chore")
        client.must("FLUSHDB")

        key = "k" * 1000
        run_all(client, expire(key, 2))
        client.must("BUCKET", "SET", 0, "MAXBYTES", "1mb", "MAXKEYS", 10, "EVICTION", "allkeys-lru")
        check(2000 < used(client) < 2100, "the chore has the key again", used(client))
        run_all(client, [command for i in range(100) for command in expire(f"{key}{i}", 2)])
        wait_for_chores(10, "evicted hashes have left no chores")
        check(20000 < used(client) < 21000, used(client))
        client.must("FLUSHALL")
        check(used(client) == 0)


def replies_count(client, bucket, policy, slack=0):
    quota, value = 50000, "v" * 2000
    client.must("BUCKET", "SET", bucket, "MAXBYTES", quota, "EVICTION", policy)
    client.must("SELECT", bucket)
    echo = ("EVAL", "return ARGV[1]", 1)
    replies = [client.cmd("DURAMEN.ONCE", f"{bucket}-{i}", 1, *echo, f"k{i}", value) for i in range(60)]
    kept = [i for i, reply in enumerate(replies) if not is_over(reply)]
    check(20 <= len(kept) <= 25 + slack and quota - 2100 < used(client, bucket) <= quota + slack * 2100, len(kept))
    check(is_over(client.cmd("SET", "key", value * 2)), "stored replies take the room of keys")
    client.must("FLUSHDB")
    for i in kept:
        check(client.cmd("DURAMEN.ONCE", f"{bucket}-{i}", 1, *echo, f"k{i}", "other") == value.encode(), "a reply is gone")
    check(used(client, bucket) > quota - 2100, "what is still stored still counts")


def test_stored_replies_count():
    with Node() as node, node.client() as client:
        replies_count(client, 1, "noeviction")
        replies_count(client, 2, "allkeys-lru")

        run_all(client, [("SELECT", 3), ("RPUSH", "q", *[ELEMENT] * 5), ("SET", "k", "old")])
        client.must("BUCKET", "SET", 3, "MAXBYTES", 500)
        check(is_over(client.cmd("DURAMEN.ONCE", "c", 1, "SET", "k", "new")) and client.must("GET", "k") == b"old")
        for number in range(1, 3):
            check(client.must("DURAMEN.ONCE", "c", number, "LPOP", "q") == ELEMENT.encode(), "a full bucket can be emptied")
        replies = client.pipeline([("DURAMEN.ONCE", f"id{i}", 1, "DEL", "none") for i in range(100)])
        check(is_over(replies[-1]) and used(client, 3) <= 1000, "without a bound", used(client, 3))
        client.must("BUCKET", "SET", 3, "MAXBYTES", 1)
        check(client.must("DURAMEN.ONCE", "c", 3, "LPOP", "q") == ELEMENT.encode(), "however far it is over its quota")


def test_jobs_count():
    def outcome(job, *arguments):
        reply = client.cmd("JOB", "SUBMIT", job, "KEYS", 1, "k", "ARGS", *arguments)
        return reply if is_over(reply) else client.must("JOB", "WAIT", reply, 20000)

    with Node() as node, node.client() as client:
        client.must("JOB", "DEFINE", "echo", "return ARG[1]")
        client.must("JOB", "DEFINE", "swap", "old = get(KEY[1])\nset KEY[1], ARG[1]\nreturn old, old")
        client.must("BUCKET", "SET", 0, "MAXBYTES", 50000)
        client.must("SET", "k", "v" * 30000)
        state, text = outcome("swap", "w")
        check(state == b"failed" and b"quota" in text and client.must("STRLEN", "k") == 30000, state, text[:100])
        client.must("DEL", "k")
        states = [outcome("echo", "v" * 5000) for _ in range(20)]
        check(sum(not is_over(state) for state in states) == 9 and 45000 < used(client) <= 50000, used(client))


def restore(source, target):
    file = os.path.join(temp_folder(), "backup")
    check(run("backup", "--out", file, "--node", source.http_address).code == 0)
    done = run("restore", "--in", file, "--node", target.http_address, "--allow-eviction")
    check(done.code == 0, done)


def test_a_restore_leaves_no_field_expiry_without_its_hash():
    with Node(args=["--ranges", "2"]) as source, Node(args=["--ranges", "2"]) as target:
        run_all(source.client(), [("HSETEX", f"hash{i}", "EX", 86400, "FIELDS", 1, "f", "v") for i in range(1000)])
        # The records of field expiry are sent last. These values go before them, so that hashes are evicted by then.
        run_all(source.client(), [("SELECT", 1)] + [("SET", i, "x" * 100000) for i in range(200)])
        client = target.client()
        client.must("BUCKET", "SET", 0, "MAXBYTES", 10000, "EVICTION", "allkeys-lru")
        restore(source, target)
        eventually(lambda: 0 < client.must("DBSIZE") == chores(target), what="one record for each hash")
        client.must("SET", "key", "value")


def test_replies_that_a_restore_removes_stop_counting():
    with Node(args=["--ranges", "2"]) as source, Node(args=["--ranges", "2"]) as target:
        client = target.client()
        client.must("BUCKET", "SET", 0, "MAXBYTES", 10000)
        run_all(client, [("DURAMEN.ONCE", "client", 1, "INCR", "key"), ("FLUSHALL",)])
        check(used(client) > 0)
        restore(source, target)
        eventually(lambda: used(client) == 0, what="an empty bucket")


def test_through_three_nodes():
    with Cluster(3) as cluster, cluster.client(1) as first, cluster.client(2) as second:
        replacing_evicts_nothing(first, second)
        replies_count(second, 1, "noeviction", slack=3)


main()
