#!/usr/bin/env python3
"""Values, replies and transactions that are larger than a WAL record, and strings in pages."""

import base64
import os
import random
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered  # noqa: E402
from lib import Node, RespError, check, encode, eventually, expect_outage, labels, main, run, take_seed, temp_folder  # noqa: E402
from released import V0_8, released  # noqa: E402

MB = 1_000_000


def metric(node, name):
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"duramen_{name} "))


def must_run(*args, **options):
    result = run(*args, **options)
    check(result.code == 0, result)


def edit(client, model, draw):
    """Makes one random edit of the key and of its model."""
    offset = draw.randrange(len(model) + 3000)
    patch = draw.choice([bytes, draw.randbytes])(draw.choice([1, 3, 8, 900, 3000]))
    kind = draw.choice(["APPEND", "SETRANGE", "SETBIT", "SETBIT", "BITFIELD"])
    old = bytes(model[offset:offset + 4]).ljust(4, b"\0")
    if kind == "APPEND":
        offset = len(model)
        client.must(kind, "k", patch)
    elif kind == "SETRANGE":
        client.must(kind, "k", offset, patch)
    elif kind == "SETBIT":
        patch = bytes([old[0] ^ 1])
        check(client.must(kind, "k", offset * 8 + 7, patch[0] & 1) == old[0] & 1)
    else:
        patch = draw.randbytes(4)
        check(client.must(kind, "k", "SET", "u32", offset * 8, int.from_bytes(patch, "big")) == [int.from_bytes(old, "big")])
    model.extend(bytes(max(0, offset + len(patch) - len(model))))
    model[offset:offset + len(patch)] = patch


def test_edits_of_a_string_match_a_model():
    draw, model = random.Random(take_seed()), bytearray()
    with Node() as node:
        with node.client() as client:
            for _ in range(600):
                edit(client, model, draw)
                first = draw.randrange(len(model))
                part = bytes(model[first:first + draw.choice([1, 1000, 40000])])
                last, bits = first + len(part) - 1, int.from_bytes(part, "big")
                replies = client.must_all([("GETRANGE", "k", first, last), ("BITCOUNT", "k", first, last), ("BITPOS", "k", 1, first, last)])
                check(replies == [part, bin(bits).count("1"), (last + 1) * 8 - bits.bit_length() if bits else -1])
            client.must_all([("COPY", "k", "copy"), ("RENAME", "copy", "moved")])
            client.must_all([("BITOP", "NOT", "not", "k"), ("BITOP", "NOT", "not", "not")])
            client.must("RESTORE", "restored", 0, client.must("DUMP", "k"))
            check(client.must("GETEX", "k", "EX", 1000) == model)
        node.kill9()
        node.start()
        with node.client() as client:
            keys = ["k", "moved", "not", "restored"]
            check(client.must("MGET", *keys) == [model] * 4 and client.must("TTL", "k") > 0)
            check(node.http("GET", "/kv/k")[2] == model)
            check(base64.b64encode(model) in node.http("GET", "/kv?prefix=k")[2])
            client.must("DEL", *keys)
            eventually(lambda: metric(node, "collection_parts") == 0, what="the removal of all pages")


def test_an_edit_logs_what_it_touches_and_holes_are_free():
    draw = random.Random(1)
    with Node() as node, node.client() as client:
        client.must("SETBIT", "sparse", 2**32 - 1, 1)
        check(client.must_all([("STRLEN", "sparse"), ("BITPOS", "sparse", 1, -MB)]) == [2**29, 2**32 - 1])
        check(metric(node, "log_payload_bytes_total") < MB)
        client.must_all([("SET", "dense", b"\x55" * MB), ("SETBIT", "dense", 0, 1)])
        client.must_all([("PFADD", "hll", *range(5000)), ("PFADD", "hll", *"abcdef")])
        for command in (lambda: ("SETBIT", "dense", draw.randrange(4 * MB) * 2, 1), lambda: ("APPEND", "dense", "tail"),
                        lambda: ("PFADD", "hll", draw.random())):
            before = metric(node, "log_payload_bytes_total")
            client.must_all(command() for _ in range(2000))
            check(metric(node, "log_payload_bytes_total") - before < 2000 * 300, command())


def large_values_through_a_follower(size):
    value = random.Random(2).randbytes(size)
    with Cluster(args=["--follow-clients", "no"]) as cluster:
        leader = cluster.leader_of("k")
        node = next(node for node in cluster if node is not leader)
        term = leader.status()["ranges"][0]["term"]
        with node.client(120) as client:
            for write, read in ((("SET", "s"), ("GET", "s")), (("HSET", "h", "f"), ("HGET", "h", "f")), (("RPUSH", "l"), ("LPOP", "l"))):
                client.must(*write, value)
                check(client.must(*read) == value, read)
            client.must("HSET", "h", "g", value[: size // 2])
            check(client.must("HGETALL", "h") == [b"f", value, b"g", value[: size // 2]])
            members = size // 200
            check(client.must("ZADD", "z", *(word for i in range(members) for word in (i, f"member:{i}"))) == members)
            check(node.http("PUT", "/kv/web", value, timeout=120)[0] == 201 and node.http("GET", "/kv/web", timeout=120)[2] == value)
            check(leader.status()["ranges"][0]["term"] == term, "there was an election")
            client.must("DEL", "s", "h", "z", "web")
            eventually(lambda: metric(leader, "collection_parts") == 0, what="the removal of all pages")


@labels("long")
def test_large_values_go_through_a_follower():
    large_values_through_a_follower(42 * MB)


@labels("long", "serial", "disk")
def test_values_of_100_mb_go_through_a_follower():
    large_values_through_a_follower(100 * MB)


@labels("long")
def test_reads_of_a_million_keys_cause_no_election():
    keys = [b"%d" % random.getrandbits(40) for _ in range(100_000)]
    with Cluster(args=["--follow-clients", "no"]) as cluster:
        leader = cluster.leader_of("k")
        with next(node for node in cluster if node is not leader).client(120) as client:
            client.must("MSET", *(word for key in keys for word in (key, 1)))
            term = leader.status()["ranges"][0]["term"]
            check(client.must("EXISTS", *keys * 25) == 25 * len(keys))
            check(leader.status()["ranges"][0]["term"] == term, "there was an election")


@labels("long", "serial")
def test_large_values_that_arrive_together_take_turns():
    value = bytes(20 * MB)
    with Node(args=["--client-memory", "96MiB"]) as node, ThreadPoolExecutor(8) as pool:
        check(list(pool.map(lambda key: node.client(60).cmd("SET", key, value), range(8))) == ["OK"] * 8)


def leader_dies_within(megabytes, shares):
    """Kills the leader when a follower has logged each of these shares of a transaction."""
    expect_outage()
    with Cluster(args=["--follow-clients", "no"]) as cluster:
        for share in shares:
            leader = cluster.leader_of("k")
            node, third = (node for node in cluster if node is not leader)
            keys = [f"{share}:{i}" for i in range(megabytes * 10)]
            with node.client(120) as client:
                client.must_all([("MULTI",), *(("SET", key, os.urandom(MB // 10)) for key in keys), ("INCR", share)])
                enough = metric(third, "log_payload_bytes_total") + share * megabytes * MB
                client.send("EXEC")
                deadline = time.monotonic() + 60
                while metric(third, "log_payload_bytes_total") < enough:
                    check(time.monotonic() < deadline, "the transaction does not arrive")
                leader.kill9()
                reply = client.read()
                state = answered(client, "EVAL", "return {redis.call('EXISTS', unpack(ARGV)), redis.call('GET', KEYS[1])}", 1, share, *keys)
                check(state == [len(keys), b"1"] or (state == [0, None] and isinstance(reply, RespError)), state)
            leader.start()
            cluster.settle(120)
            cluster.caught_up(120)


def test_a_large_transaction_is_whole_after_a_failover():
    leader_dies_within(40, [0.2])


@labels("long", "serial", "disk")
def test_a_transaction_of_100_mb_is_whole_after_a_failover():
    leader_dies_within(100, [0.05, 0.4, 0.8, 1.0])


@labels("long", "serial", "disk")
def test_a_small_replica_applies_a_transaction_larger_than_its_wal():
    with Cluster(2, args=["--follow-clients", "no", "--client-memory", "1GiB"], settle=False) as cluster:
        cluster.args = []
        small = cluster.add(args=["--log-bytes", "256MiB", "--memory", "32MiB", "--client-memory", "16MiB"])
        cluster.settle()
        check(cluster.leader_of("k") is not small)
        with cluster.leader_of("k").client(120) as client:
            client.must("SET", "k", os.urandom(270 * MB))
        cluster.caught_up(120)
        eventually(lambda: metric(small, "log_bytes") <= 256 << 20, what="a WAL within its budget")


def test_the_named_setting_lifts_a_limit():
    value = b"x" * (40 * MB)
    with Node(args=["--client-memory", "32MiB"]) as node, node.client() as client:
        client.must("SETRANGE", "sparse", len(value), "x")
        commands = [("SET", "k", value), ("GET", "sparse"), ("BITOP", "NOT", "dense", "sparse")]
        for command in commands:
            check("raise client-memory" in str(client.cmd(*command))[:300], command[0])
        check(client.must("DBSIZE") == 1)
        client.must("CONFIG", "SET", "client-memory", "256MiB")
        client.must_all(commands)


def test_a_script_logs_only_its_last_writes():
    script = "for i = 1, 20000 do redis.call('SET', 'k', ARGV[1] .. i) redis.call('HSET', 'h', i % 300, i) end"
    with Node(args=["--client-memory", "32MiB"]) as node, node.client() as client:
        client.must("EVAL", script, 0, "x" * 30000)
        check(client.must_all([("GETRANGE", "k", 30000, -1), ("HLEN", "h"), ("HGET", "h", 200)]) == [b"20000", 300, b"20000"])
        check(metric(node, "log_payload_bytes_total") < MB)


def test_a_pipeline_is_written_whole_before_its_replies_are_read():
    key, count = b"k" * 200, 100_000
    with Node() as node, node.client() as client:
        client.must("SET", key, b"v" * 1000)
        client.send_raw(encode(("GET", key)) * count)
        check(all(client.read() == b"v" * 1000 for _ in range(count)))


def test_a_pipeline_of_large_reads_waits_for_its_own_replies():
    with Node(args=["--client-memory", "48MiB"]) as node, node.client() as client:
        client.must_all([("SETRANGE", "small", 7 * MB - 1, "x"), ("SETRANGE", "large", 24 * MB - 1, "x")])
        replies = client.must_all([("GET", "large")] * 2 + [("GET", "small")] * 10 + [("GET", "large")])
        check([len(reply) // MB for reply in replies] == [24] * 2 + [7] * 10 + [24])


@labels("long")
def test_a_bitmap_larger_than_an_argument_is_imported():
    dump, reads = f"{temp_folder()}/dump.rdb", [("STRLEN", "k"), ("BITCOUNT", "k"), ("BITPOS", "k", 1, 9), ("PEXPIRETIME", "k")]
    with Node(args=["--client-memory", "48MiB"]) as node, node.client() as client:
        client.must_all([("SETBIT", "k", 3, 1), ("SETBIT", "k", 80 * MB, 1), ("SETBIT", "k", 320 * MB, 1), ("EXPIRE", "k", 9999)])
        wanted = client.must_all(reads)
        must_run("export", "--out", dump, "--node", node.http_address)
        client.must("FLUSHALL")
        must_run("import", dump, "--node", node.http_address)
        check(client.must_all(reads) == wanted and metric(node, "collection_parts") < 10)


@labels("long", "serial", "disk")
def test_a_transaction_of_many_keys_leaves_all_members_alive():
    with Cluster(args=["--follow-clients", "no", "--client-memory", "1GiB"]) as cluster:
        with cluster.leader_of("k").client(300) as client:
            suspicions = [node.stderr().count("state=suspect") for node in cluster]
            client.must("EVAL", "for i = 1, 2000000 do redis.call('SET', i, ARGV[1]) end", 0, "x" * 50)
        for node in cluster:  # a follower answers when it has applied the transaction
            node.http("GET", "/status", timeout=120)
        check([node.stderr().count("state=suspect") for node in cluster] == suspicions, "a busy member was suspected")


@labels("long")
def test_a_cursor_survives_other_scans():
    with Node() as node, node.client() as slow, node.client() as fast:
        fast.must("MSET", *(word for i in range(20000) for word in (i, 1)))
        kept = slow.must("SCAN", 0)[0]
        cursor = fast.must("SCAN", 0, "COUNT", 1)[0]
        while cursor != b"0":
            cursor = fast.must("SCAN", cursor, "COUNT", 1)[0]
        check(slow.must("SCAN", kept)[1])


@labels("long")
def test_large_values_survive_backup_and_export():
    folder, value = temp_folder(), random.Random(3).randbytes(18 * MB)
    reads = [("GET", "s"), ("LRANGE", "l", 0, -1), ("GET", "bits")]
    with Node() as node, node.client() as client:
        client.must_all([("SET", "s", value), ("RPUSH", "l", "first", value), ("SETBIT", "bits", 8 * MB, 1)])
        wanted = client.must_all(reads)
        must_run("backup", "--out", f"{folder}/backup", "--node", node.http_address)
        must_run("export", "--out", f"{folder}/dump.rdb", "--node", node.http_address)
    must_run("restore", "--in", f"{folder}/backup", "--data", f"{folder}/data")
    must_run("verify", f"{folder}/data")
    for data, command in ((f"{folder}/data", None), (None, ("restore", "--in", f"{folder}/backup")),
                          (None, ("import", f"{folder}/dump.rdb"))):
        with Node(data=data) as node, node.client() as client:
            if command:
                must_run(*command, "--node", node.http_address)
            check(client.must_all(reads) == wanted, command)


@labels("long")
def test_the_last_release_backs_up_a_string_in_pages():
    folder, older = temp_folder(), released(V0_8)
    with Node() as node, node.client() as client:
        client.must("SETRANGE", "k", 9000, "end")
        must_run("backup", "--out", f"{folder}/backup", "--node", node.http_address, program=older)
        client.must("SETRANGE", "k", 20 * MB, "end")
        refused = run("backup", "--out", f"{folder}/large", "--node", node.http_address, program=older)
        check(refused.code != 0 and "over 16 MiB" in refused.err, refused)
    must_run("restore", "--in", f"{folder}/backup", "--data", f"{folder}/data", program=older)
    must_run("verify", f"{folder}/data", program=older)
    with Node(data=f"{folder}/data") as node, node.client() as client:
        check(client.must("GET", "k") == bytes(9000) + b"end" and metric(node, "collection_parts") == 0)


def test_strings_stay_plain_for_an_older_continuous_backup():
    old, new = {"User-Agent": "duramen/0.8.0"}, {"User-Agent": "duramen/0.8.0 backup-format/8"}
    with Node() as node, node.client() as client:
        check(node.http("POST", "/backup/verified?log_age_ms=0", headers=old)[0] == 200)
        client.must("SETRANGE", "k", 9000, "x" * 2000)
        check(node.http("GET", "/backup/cut", headers=new)[2][8] <= 7, "a string has gone into pages")
        check(b"upgrade `duramen backup`" in node.http("GET", "/status")[2])
        check(node.http("POST", "/backup/verified?log_age_ms=0", headers=new)[0] == 200)
        client.must("APPEND", "k", "x")
        check(node.http("GET", "/backup/cut", headers=new)[2][8] == 8 and b"upgrade `duramen backup`" not in node.http("GET", "/status")[2])


def test_a_string_that_leaves_its_pages_within_a_series_keeps_its_expiry():
    keys = [f"bits:{i}" for i in range(20)]  # on a busy machine, a series may end after its first command
    with Node() as node, node.client() as client:
        client.must_all([each for key in keys for each in (("SETRANGE", key, 9000, "x" * 2000), ("EXPIRE", key, 9000))])
        check(node.http("POST", "/backup/verified?log_age_ms=0", headers={"User-Agent": "duramen/0.8.0"})[0] == 200)
        for key in keys:
            client.must_all([("SETBIT", key, 0, 0), ("SETBIT", key, 0, 1)])
            check(client.must("TTL", key) > 0, key, "has lost its expiry")


@labels("long")
def test_the_continuous_backup_of_the_last_release_goes_on():
    folder, older = temp_folder(), released(V0_8)
    with Node() as node, node.client() as client:
        with subprocess.Popen([older, "backup", "--continuous", "--dir", f"{folder}/log", "--node", node.http_address]) as shipper:
            try:
                eventually(lambda: b"upgrade `duramen backup`" in node.http("GET", "/status")[2], what="the first restorable point")
                client.must_all([("SETBIT", "bits", 8 * MB, 1), ("APPEND", "bits", "end")])
                wanted = client.must("GET", "bits")
            finally:
                shipper.terminate()
    must_run("restore", "--in", f"{folder}/log", "--data", f"{folder}/data", program=older)
    with Node(data=f"{folder}/data") as node, node.client() as client:
        check(client.must("GET", "bits") == wanted)


if __name__ == "__main__":
    main()
