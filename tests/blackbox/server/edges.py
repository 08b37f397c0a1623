#!/usr/bin/env python3
"""Limits of docs/LIMITS.md that no other test reaches: what is just within each works, and what is beyond gets its error."""

import base64
import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Node, NodeExited, RespError, check, eventually, main, range_of, temp_folder  # noqa: E402
from lib import labels  # noqa: E402
from pki import cert  # noqa: E402

TEST_LABELS = ["long", "io"]

MIB = 1 << 20


def refused(reply, word="ERR"):
    check(isinstance(reply, RespError) and reply.word == word, "not refused with " + word, str(reply)[:200])


def all_taken(client, commands):
    errors = [reply for reply in client.pipeline(commands) if isinstance(reply, RespError)]
    check(not errors, errors[:1])


def test_jobs():
    with Node(args=["--ranges", 1]) as node, node.client() as client:
        client.must("JOB", "DEFINE", "j", "return 1")
        words = [f"{{j}}{i}" for i in range(129)]
        client.must("JOB", "RUN", "j", "KEYS", 128, *words[:128], "ARGS", *words[:128])
        refused(client.cmd("JOB", "RUN", "j", "KEYS", 129, *words))
        refused(client.cmd("JOB", "RUN", "j", "KEYS", 1, "k", "ARGS", *words))
        ids = client.pipeline([("JOB", "SUBMIT", "j", "KEYS", 1, "k")] * 1010)
        check(None not in client.pipeline([("JOB", "WAIT", one, 86400000) for one in ids]))
        refused(client.cmd("JOB", "WAIT", ids[0], 86400001))
        check(len(client.must("JOB", "LIST")) == 1000)
        all_taken(client, [("JOB", "DEFINE", f"j{i}", "return 1") for i in range(1010)])
        check(len(client.must("JOB", "NAMES")) == 1000)


def test_scripts_and_functions():
    def text(size, head="return 1"):
        return (head + " --").ljust(size, "x")

    def library(name, size):
        return text(size, f"#!lua name={name}\nredis.register_function('{name}', function() return 1 end)")

    with Node(args=["--deadline-ms", 60000]) as node, node.client() as client:  # syncs of many MiB
        client.must("SCRIPT", "LOAD", text(4 * MIB))
        refused(client.cmd("SCRIPT", "LOAD", text(4 * MIB + 1)))
        refused(client.cmd("EVAL", "local v = ARGV[1] return redis.call('exists', v, v, v)", 0, "x" * 11 * MIB))
        client.must("SCRIPT", "FLUSH")
        loaded = [client.cmd("SCRIPT", "LOAD", text(4 * MIB - 1024, f"return {i}")) for i in range(17)]
        refused(loaded.pop(), "OOM")
        check([client.cmd("EVALSHA", digest, 0) for digest in loaded] == list(range(16)), "more than memory keeps")
        client.must("SCRIPT", "FLUSH")
        client.must("FUNCTION", "LOAD", library("a", 3 * MIB))
        check(isinstance(client.cmd("FUNCTION", "LOAD", library("b", 2 * MIB)), RespError))
        check(len(client.must("FUNCTION", "LIST")) == 1)


def test_scripts_of_one_transaction():
    with Node(args=["--script-timeout", "1s"]) as node, node.client() as client:
        short = ("EVAL", "for i = 1, 1000000 do end", 0)
        client.must(*short)
        refused(client.pipeline([("MULTI",), ("SET", "k", "v"), *[short] * 2000, ("EXEC",)])[-1], "EXECABORT")
        check(client.must("EXISTS", "k") == 0)


def test_large_collections():
    with Node(args=["--client-memory", "40MiB"]) as node, node.client() as client:
        all_taken(client, [("RPUSH", "{a}list", "x" * MIB)] * 40)
        refused(client.pipeline([("MULTI",), ("LPOP", "{a}list"), ("COPY", "{a}list", "{a}copy"), ("EXEC",)])[-1], "EXECABORT")
        check(client.must("EXISTS", "{a}copy") == 0)
        client.must("RENAME", "{a}list", "{a}other")
        add = "for i = 1, 5000 do redis.call('xadd', KEYS[1], '*', 'f', 'v') end"
        for _ in range(300):
            client.must("EVAL", add, 1, "stream")
        refused(client.cmd("XRANGE", "stream", "-", "+"))
        check(len(client.must("XRANGE", "stream", "-", "+", "COUNT", 100000)) == 100000)


def test_names_of_a_client():
    with Node() as node, node.client() as client:
        prefixes = [("PREFIX", f"p{i:03}") for i in range(257)]
        client.must("HELLO", 3)
        for start in range(0, 256, 64):
            client.must("CLIENT", "TRACKING", "ON", "BCAST", *sum(prefixes[start:start + 64], ()))
        refused(client.cmd("CLIENT", "TRACKING", "ON", "BCAST", *prefixes[256]))
        client.must("DURAMEN.ONCE", "c" * 128, 1, "SET", "k", "v")
        refused(client.cmd("DURAMEN.ONCE", "c" * 129, 1, "SET", "k", "v"))


def test_parts_of_an_http_request():
    def as_user(password):
        return {"Authorization": "Basic " + base64.b64encode(b"u:" + password).decode()}

    with Node() as node, node.client() as client:
        check([node.http("GET", "/kv?limit=" + "1".zfill(size))[0] for size in (10, 700)] == [200, 400])
        check([node.http("GET", "/kv?prefix=" + "k" * size)[0] for size in (4096, 6200)] == [200, 400])
        check(node.http("PUT", "/buckets/a", '{"mode":"leader"}'.ljust(4096))[0] == 201)
        check(node.http("PUT", "/buckets/b", '{"mode":"leader"}'.ljust(4097))[0] in (400, 413))
        client.must("ACL", "SETUSER", "u", "on", "nopass", "~*", "+@all")
        check([node.http("GET", "/kv/k", headers=as_user(b"p" * size))[0] for size in (1000, 2100)] == [404, 401])


def test_a_file_of_certificates():
    folder = temp_folder()
    cert(folder)
    path = os.path.join(folder, "server.crt")
    flags = ["--tls-listen", "127.0.0.1:0", "--tls-cert", path, "--tls-key", os.path.join(folder, "server.key")]
    for fits in True, False:
        with open(path, "a", encoding="ascii") as file:
            file.write(("#" * 63 + "\n") * (3 * MIB // 64))
        try:
            Node(args=flags).close()
            check(fits, "the node started")
        except NodeExited as exited:
            check(not fits and exited.code == 2, exited)


def test_refusals_of_a_user_are_paced():
    """The node's own clock is the judge, and a slow machine only takes longer."""
    def now():
        seconds, microseconds = admin.must("TIME")
        return int(seconds) + int(microseconds) / 1e6

    with Node() as node, node.client() as admin, node.client() as client:
        admin.must("ACL", "SETUSER", "u", "on", "nopass", "+@all", "maxrate:1")
        client.must("AUTH", "u", "")
        began = now()
        refused(client.pipeline([("PING",)] * 40000)[-2], "QUOTA")
        check(now() - began > 2.5)


def test_a_connection_with_many_rights():
    with Node() as node, node.client() as client:
        client.must("BUCKET", "CREATE", "d", "MODE", "directory")
        client.must("SELECT", "d")
        epochs = [client.must("OWN", f"k{i}", "TTL", 600000) for i in range(257)]
        client.must("SET", "k1", "v")
        check(isinstance(client.cmd("SET", "k0", "v"), RespError), "the oldest is still known")
        client.must("FENCE", epochs[0], "SET", "k0", "v")


@labels("spread")
def test_through_another_node():
    with Cluster(3, args=["--deadline-ms", 60000]) as cluster:  # 5,000 writes and 42 MiB wait behind each other
        def elsewhere():
            leader = next(part["leader"] for part in cluster.status()["ranges"] if part["id"] == range_of("{t}", cluster.ranges))
            return next(node for node in cluster if node.name != leader).client()

        def transaction(absent):
            with elsewhere() as client:
                client.must("WATCH", *(f"{{t}}absent{i}" for i in range(absent)))
                return client.pipeline([("MULTI",), ("SET", "{t}", "v"), ("EXEC",)])[-1]

        eventually(lambda: transaction(32768) == ["OK"], what="as many absent keys as can be watched")
        eventually(lambda: transaction(32769) is None, what="one more counts as a change")
        with elsewhere() as client:
            check(client.pipeline([("INCR", "{t}n")] * 5000) == list(range(1, 5001)), "more than are in flight at once")
            replies = client.pipeline([("MULTI",), *[("SET", "{t}large", "x" * 14 * MIB)] * 3, ("EXEC",)])
            check(replies[-1] == ["OK"] * 3 and client.must("STRLEN", "{t}large") == 14 * MIB, replies[-1])


main()
