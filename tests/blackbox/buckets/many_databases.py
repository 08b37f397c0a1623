#!/usr/bin/env python3
"""Databases from 16 on get their ids on first use, and keep their numbers wherever they go."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Client, Node, check, eventually, labels, main, run, temp_folder  # noqa: E402

MANY = ["--databases", 300]


def keyspace(client: Client) -> dict[int, int]:
    lines = client.must("INFO", "keyspace").decode().split()[2:]
    return {int(line[2:].split(":")[0]): int(line.split("keys=")[1].split(",")[0]) for line in lines}


def must(*words) -> str:
    done = run(*words)
    check(done.code == 0, done)
    return done.out + done.err


def use_for_the_first_time(node: Node, first: int) -> None:
    """Leaves one key in each of eight databases."""
    client = node.client()
    check(client.must_all([("SELECT", first), ("SET", "k", 1), ("COPY", "k", "k", "DB", first + 1)])[-1] == 1)
    check(client.must_all([("SET", "m", 1), ("MOVE", "m", first + 2), ("SWAPDB", first, first + 3)])[1] == 1)
    replies = client.must_all([("MULTI",), ("INCR", "n"), ("COPY", "n", "n", "DB", first + 4),
                               ("SELECT", first + 5), ("INCR", "n"), ("EXEC",)])
    check(replies[-1] == [1, 1, "OK", 1] and b" db=%d " % (first + 5) in client.must("CLIENT", "INFO"), replies)
    check(client.must("EVAL", "redis.call('select', ARGV[1]) return redis.call('incr', 'n')", 0, first + 6) == 1)
    check(node.http("PUT", f"/buckets/{first + 7}/kv/k", b"v")[0] < 300 and node.http("GET", f"/buckets/{first + 8}/kv")[0] == 200)
    check(client.must("BUCKET", "INFO", first + 9)[1] == b"%d" % (first + 9))
    check("out of range" in str(client.cmd("SELECT", 300)) and client.cmd("BUCKET", "DROP", first).word == "ERR")
    check(client.cmd("BUCKET", "CREATE", first + 10, "MODE", "quorum").word == "ERR")
    for command in ("SELECT %s", "BUCKET INFO %s", "BUCKET SET %s MAXKEYS 1", "BUCKET SET %s SPREAD", "BUCKET CREATE %s MODE leader",
                    "BUCKET DROP %s"):
        for name in (700, "duramen.db.700"):
            client.cmd(*(command % name).split())
            node.http("PUT", f"/buckets/{name}", b'{"max_keys":1}')
            check("out of range" in str(client.cmd("SELECT", 700)), "it got past the setting", command % name)


def test_the_command_line_selects_and_shows_any_database() -> None:
    with Node(args=MANY) as node:
        for database, address in (299, node.resp_port), (298, node.http_address):
            must("set", "k", database, "-b", database, "--node", address)
            check(must("get", "k", "-b", database, "--node", address) == f"{database}\n")
            done = run("get", "k", "-b", 300, "--node", address)
            check(done.code == 1, "a database that the node lacks is an error, not an absent key", done)
        check(keyspace(node.client()) == {298: 1, 299: 1})
        eventually(lambda: "keys: 1 on this node" in must("bucket", "info", 299, "--node", node.http_address), what="the count")
        node.client().must("BUCKET", "SET", 299, "MAXKEYS", 5)
        shown = must("bucket", "info", 299, "--node", node.http_address)
        check("of 5 keys" in shown and "keys:" not in shown, "the quota's line has the count", shown)


def test_any_command_can_be_the_first_of_a_database() -> None:
    with Cluster(1, ranges=4, args=MANY) as cluster:
        cluster.client().must_all([("SELECT", "named"), ("SET", "k", "of id 16")])
        use_for_the_first_time(cluster[0], 16)
        cluster.add(), cluster.add(), cluster.settle()
        for node, first in zip(cluster, (200, 100, 280)):
            use_for_the_first_time(node, first)
        cluster[1].restart()
        cluster.settle()
        client = cluster.client(1)
        check(list(keyspace(client).items()) == [(first + i, 1) for first in (16, 100, 200, 280) for i in range(8)], keyspace(client))
        check(client.must("CONFIG", "GET", "databases")[1] == b"300" and len(client.must("BUCKET", "LIST")) == 1)
        check(cluster[2].enter("named").must("GET", "k") == b"of id 16")
        client.must_all([("BUCKET", "SET", 299, "MAXKEYS", 5), ("FLUSHALL",)])
        check(keyspace(client) == {})


def test_backups_exports_and_imports_keep_the_numbers() -> None:
    folder, wanted = temp_folder(), {0: 1, 17: 1, 255: 1}
    with Node(args=MANY) as node:
        client = node.client()
        for database in reversed(wanted):
            client.must_all([("SELECT", database), ("RPUSH", "list", *range(3000))])
        must("backup", "--node", node.http_address, "--out", folder + "/backup")
        check("databases 256" in must("export", "--node", node.http_address, "--out", folder + "/rdb"))
        client.must("FLUSHALL")
        must("restore", "--node", node.http_address, "--in", folder + "/backup", "--bucket", 255, "--replace")
        check(keyspace(client) == {255: 1})
    must("restore", "--in", folder + "/backup", "--data", folder + "/data")
    with Node(folder + "/data") as offline, Node() as online, Node(args=MANY) as imported:
        refused = run("import", folder + "/rdb", "--node", online.http_address)
        check(refused.code == 1 and "`databases`" in refused.err and keyspace(online.client()) == {}, refused)
        must("restore", "--node", online.http_address, "--in", folder + "/backup")
        must("import", folder + "/rdb", "--node", imported.http_address)
        for client in offline.client(), online.client(), imported.client():
            check(keyspace(client) == wanted and client.must_all([("SELECT", 255), ("LINDEX", "list", 2999)])[1] == b"2999")


@labels("spread")
def test_an_import_gathers_empty_buckets_unless_the_file_is_a_shard() -> None:
    folder = temp_folder()
    with Node(args=["--ranges", 4]) as node:
        client = node.client()
        slots = client.must_all([("CLUSTER", "KEYSLOT", key) for key in range(600)])
        for database, slots_end, layout, gathers in (1, 16384, "AUTO", True), (2, 16384, "SPREAD", False), (3, 8192, "AUTO", False):
            client.must_all([("FLUSHALL",), ("SELECT", database)] + [("SET", key, 1) for key in range(600) if slots[key] < slots_end])
            must("export", "--node", node.http_address, "--out", f"{folder}/{database}")
            client.must_all([("FLUSHDB",), ("BUCKET", "SET", database, layout)])
            must("import", f"{folder}/{database}", "--node", node.http_address)
            check((b"together" in client.must("BUCKET", "INFO", database)) == gathers, database)


main()
