#!/usr/bin/env python3
"""Buckets come and go: all are empty when they are new, and after they were emptied."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, RespError, check, eventually, labels, main, run, temp_folder  # noqa: E402

MODES = ("leader", "directory", "quorum", "gossip")
NAMED = 1008  # buckets with names that there may be at once
GONE = "the selected bucket was dropped"


def use_all_numbers(client, made=0):
    """But for those of the buckets that there are."""
    rest = client.pipeline([("BUCKET", "CREATE", "more%d" % i, "MODE", "leader") for i in range(NAMED - made)])
    check(rest == ["OK"] * len(rest))
    check("too many buckets" in str(client.cmd("BUCKET", "CREATE", "last", "MODE", "leader")))


@labels("long")
def test_a_number_that_is_used_again():
    """All numbers were used, so that the next bucket gets that of the one that was dropped: nobody gets in from there, and nothing comes
    along, nor by way of a backup."""
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        for i, mode in enumerate(MODES):
            client.must("BUCKET", "CREATE", "old%d" % i, "MODE", mode)
        use_all_numbers(client, len(MODES))
        inside = [node.client() for _ in MODES]
        for i, old in enumerate(inside):
            old.must("SELECT", "old%d" % i)
            old.must("SET", "secret", "old")
            if i % 2 == 0:
                client.must("BUCKET", "DROP", "old%d" % i)
                client.must("BUCKET", "CREATE", "new%d" % i, "MODE", MODES[-i - 1])
        for i in (0, 2):
            new = node.client()
            new.must("SELECT", "new%d" % i)
            check(new.must("GET", "secret") is None, i)
            new.must("SET", "secret", "new")
            for command in (("GET", "secret"), ("SET", "secret", "overwritten"), ("DBSIZE",), ("WATCH", "secret")):
                answer = inside[i].cmd(*command)
                check(isinstance(answer, RespError) and GONE in str(answer), command, answer)
            check(new.must("GET", "secret") == b"new", i)
        file, target = os.path.join(temp_folder(), "backup"), os.path.join(temp_folder(), "restored")
        for command in (("backup", "--node", node.http_address, "--out", file), ("restore", "--in", file, "--data", target)):
            result = run(*command)
            check(result.code == 0, result)
        node.restart()
        with Node(data=target) as restored:
            for where in (node, restored):
                for name, value in (("old1", b"old"), ("old3", b"old"), ("new0", b"new"), ("new2", b"new")):
                    there = where.client()
                    there.must("SELECT", name)
                    check(there.must("GET", "secret") == value, name)


@labels("long")
def test_jobs_that_wait_come_with_a_backup():
    """Their buckets have other numbers there, which were used as often or not."""
    with Node(args=["--ranges", "4"]) as node, Node(args=["--ranges", "4"]) as new:
        client = node.client()
        use_all_numbers(client)
        client.must("BUCKET", "DROP", "more0")
        client.must("SELECT", "late")
        client.must("JOB", "DEFINE", "add", "i = 0; while i < 10000 { i = i + 1 }; set KEY[1], number(get(KEY[1])) + 1")
        keys = ["key%d" % i for i in range(3000)]
        client.must("MSET", *(word for key in keys for word in (key, 1)))
        for reply in client.pipeline([("JOB", "SUBMIT", "add", "KEYS", 1, key) for key in keys]):
            check(not isinstance(reply, RespError), reply)
        file = os.path.join(temp_folder(), "backup")
        for command in (("backup", "--node", node.http_address, "--out", file), ("restore", "--in", file, "--node", new.http_address)):
            result = run(*command)
            check(result.code == 0, result)
        there = new.client()
        there.must("SELECT", "late")
        eventually(lambda: not [job for job in there.must("JOB", "LIST") if b"waiting" in job], what="no job waits")
        check(set(there.must("MGET", *keys)) == {b"2"})


@labels("quick")
def test_a_transaction_in_a_bucket_that_is_dropped():
    with Node() as node:
        client, other = node.client(), node.client()
        client.must("BUCKET", "CREATE", "jobs", "MODE", "leader")
        client.must("SELECT", "jobs")
        client.must("MULTI")
        client.must("SET", "a", "1")
        other.must("BUCKET", "DROP", "jobs")
        answer = client.cmd("EXEC")
        check(isinstance(answer, RespError) and GONE in str(answer), answer)
        client.must("SELECT", 0)
        check(client.must("SET", "a", "1") == "OK")


@labels("quick")
def test_all_buckets_are_emptied():
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        for mode in MODES[:1] + MODES[2:]:
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
        for command in ("FLUSHDB", "FLUSHALL"):
            for mode in MODES[:1] + MODES[2:]:
                client.must("SELECT", mode)
                check(client.pipeline([("SET", "key%d" % i, "x") for i in range(3000)]) == ["OK"] * 3000)
                if mode == "gossip":
                    client.must("SADD", "set", "a")
                    client.must("INCR", "counter")
                if command == "FLUSHDB":
                    check(client.must(command) == "OK" and client.must("DBSIZE") == 0, mode)
            client.must("SELECT", 0)
            client.must("SET", "key0", "x")
            if command == "FLUSHALL":
                client.must("MULTI")
                client.must(command)
                refused = client.must("EXEC")[0]
                check("NOTINMODE" in str(refused) and client.must("DBSIZE") == 1, refused)
                check(client.must(command) == "OK" and client.must("DBSIZE") == 0)
            for mode in MODES[:1] + MODES[2:]:
                client.must("SELECT", mode)
                check(client.must("DBSIZE") == 0 and client.must("GET", "key0") is None and client.must("KEYS", "*") == [], mode)
        client.must("SELECT", 0)
        client.must("MULTI")
        client.must("FLUSHALL")
        check(client.must("EXEC") == ["OK"], "there is nothing that a transaction could not empty")


@labels("quick")
def test_a_scan_tells_sets_from_strings():
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        client.must("BUCKET", "CREATE", "talk", "MODE", "gossip")
        client.must("SELECT", "talk")
        client.must("SADD", "set", "a")
        client.must("SET", "text", "x")
        client.must("INCR", "counter")
        for options, keys in ((("TYPE", "set"), [b"set"]), (("TYPE", "string"), [b"counter", b"text"]), (("TYPE", "hash"), []),
                              (("TYPE", "SET", "MATCH", "t*"), []), ((), [b"counter", b"set", b"text"])):
            cursor, found = client.must("SCAN", 0, "COUNT", 1000, *options)
            check(cursor == b"0" and sorted(found) == keys, options, found)


@labels("quick")
def test_a_job_is_defined_behind_a_write_without_a_leader():
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        client.must("BUCKET", "CREATE", "votes", "MODE", "quorum")
        client.must("SELECT", "votes")
        answers = client.pipeline([("SET", "a", "1"), ("JOB", "DEFINE", "one", "return 1"), ("JOB", "SHOW", "one"), ("GET", "a")])
        check(answers[:2] == ["OK", "OK"] and answers[2].strip() == b"return 1" and answers[3] == b"1", answers)


@labels("quick")
def test_a_transaction_tells_of_a_bucket_in_its_place():
    with Node(args=["--ranges", "4"]) as node:
        client = node.client()
        client.must("BUCKET", "CREATE", "some", "MODE", "leader")
        info = client.must("BUCKET", "INFO", "some")
        answers = client.pipeline([("MULTI",), ("BUCKET", "INFO", "some"), ("BUCKET", "INFO", "none"), ("PING",), ("EXEC",)])[-1]
        check(answers[0] == info and isinstance(answers[1], RespError) and answers[2] == "PONG", answers)


if __name__ == "__main__":
    main()
