#!/usr/bin/env python3
"""Commands in buckets of mode quorum, as Redis clients see them."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, RespError, check, main  # noqa: E402

TEST_LABELS = ["quick"]


def registers(node):
    client = node.client()
    client.must("BUCKET", "CREATE", "registers", "MODE", "quorum")
    client.must("SELECT", "registers")
    return client


def test_a_command_that_is_refused_behind_others_is_answered_once():
    with Node() as node:
        client = registers(node)
        replies = client.pipeline([("SET", "a", "1"), ("SET", "a", "2", "WRONG"), ("GET", "a"), ("SET", "a", "3", "EX", "0"), ("GET", "a")])
        refused = [isinstance(reply, RespError) for reply in replies]
        check(refused == [False, True, False, True, False] and replies[2] == replies[4] == b"1", replies)


def test_commands_that_come_together_are_answered_in_order():
    """Those of different keys are under way together; what the client has written, it reads."""
    with Node() as node:
        for mode in ("quorum", "gossip"):
            client = node.client()
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            client.must("SELECT", mode)
            commands, expected = [], []
            for i in range(500):
                same, own = "same%d" % (i % 3), "own%d" % i
                commands += [("SET", same, str(i)), ("GET", same), ("SET", own, "x"), ("DEL", own), ("EXISTS", own), ("ECHO", str(i))]
                expected += ["OK", b"%d" % i, "OK", 1, 0, b"%d" % i]
            check(client.pipeline(commands) == expected, mode)
            keys = ["key%d" % i for i in range(4096)]
            check(client.pipeline([("SET", key, key) for key in keys]) == ["OK"] * len(keys), mode)
            values = [key.encode() for key in keys]
            check(client.pipeline([("GET", key) for key in keys]) == values, mode)
            check(client.must("MGET", *keys) == values and client.must("MGET", *(keys[:1] * 4096)) == values[:1] * 4096, mode)
            check(client.must("MSET", *(keys + keys)) == "OK" and client.must("DEL", *keys) == 4096, mode)
            check("the limit is 4096" in str(client.cmd("MGET", "one more", *keys)), mode)


def test_an_answer_that_would_be_too_long_is_refused():
    with Node(args=["--client-memory", "32MiB"]) as node:
        for mode in ("quorum", "gossip"):
            client = node.client()
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            client.must("SELECT", mode)
            client.must("SET", "large", b"x" * (4 << 20))
            for i in range(16):
                client.must("SET", "large%d" % i, b"x" * (4 << 20))
            reply = client.cmd("MGET", *["large%d" % i for i in range(16)])
            check(isinstance(reply, RespError) and "longer than the limit" in str(reply), mode, str(reply)[:200])
            check(client.must("EXISTS", "large") == 1 and len(client.must("GET", "large")) == 4 << 20)


def test_commands_that_show_all_buckets_run_beside_one_without_leaders():
    with Node() as node:
        client = registers(node)
        check(isinstance(client.must("SLOWLOG", "GET"), list))
        check(client.must("MONITOR") == "OK")


def test_values_and_their_limit():
    with Node() as node:
        for mode in ("quorum", "gossip"):
            client = node.client()
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            client.must("SELECT", mode)
            large = b"x" * (14 << 20)
            check(client.must("SET", "large", large) == "OK" and client.must("GET", "large") == large)
            for size in (len(large) + 1, 16 << 20):
                reply = client.cmd("SET", "large", b"y" * size)
                check(isinstance(reply, RespError) and "exceeds" in str(reply), mode, size, reply)
                code, _, body = node.http("PUT", "/buckets/%s/kv/large" % mode, b"y" * size)
                check(code == 413, mode, size, code, body)
            check(client.must("GET", "large") == large)


if __name__ == "__main__":
    main()
