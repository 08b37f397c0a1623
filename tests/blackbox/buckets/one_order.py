#!/usr/bin/env python3
"""The databases of a new cluster are gathered, and behave as those of one Redis until an operator spreads them."""

import contextlib
import itertools
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, small_disk  # noqa: E402
from lib import SOURCE, Client, Node, check, eventually, labels, main, run, temp_folder  # noqa: E402

KEYS = ["price", "currency", "version", "stock", "seller", "tax"]
TRANSFER = [("MULTI",), ("DECR", "alice"), ("INCR", "bob"), ("INCR", "transfers"), ("EXEC",)]


def info(client: Client, bucket: int | str = 0) -> dict:
    reply = client.must("BUCKET", "INFO", bucket)
    return dict(zip(map(bytes.decode, reply[::2]), reply[1::2]))


def regroup(client: Client, bucket: int, layout: str) -> None:
    client.must("BUCKET", "SET", bucket, layout)
    eventually(lambda: not info(client, bucket)["regrouping"], what="the regrouping ends")


def notes(node: Node) -> str:
    return "\n".join(node.status()["verdict"]["notes"])


def leader_name(node: Node) -> str | None:
    return node.status()["ranges"][0]["leader"]


def transfer(cluster: Cluster, node: Node) -> None:
    check(node.run("leader", "transfer", node.name).code == 0)
    eventually(lambda: all(leader_name(each) == node.name for each in cluster), what="all know the new leader")


def test_commands_have_one_order_through_any_node() -> None:
    with Cluster(3, ranges=8) as cluster:
        clients = [node.client() for node in cluster]
        check(clients[2].must("BUCKET", "LIST") == [] and info(clients[2], 15)["layout"] == b"auto")
        check(clients[2].must_all([("WATCH", "alice"), *TRANSFER])[-1] == [-1, 1, 1])
        for turn in range(30):
            first, second = clients[turn % 3], clients[(turn + 1) % 3]
            for value, client in enumerate((first, second)):
                client.send("MSET", *(word for key in KEYS for word in (key, value)))
            check(first.read() == second.read() == "OK" and len(set(first.must("MGET", *KEYS))) == 1)
            second.send("BRPOP", "queue", 0)
            for command in [("SET", key, f"job {turn}") for key in KEYS] + [("RPUSH", "queue", turn)]:
                first.send(*command)
            check(second.read() and second.must("MGET", *KEYS) == [b"job %d" % turn] * len(KEYS))
            check([first.read() for _ in range(len(KEYS) + 1)][-1] == 1)
        said = cluster[1].run("status").out
        check("in 1 range\n" in said and "data    range 1 on n1, n2, n3; its leader is n" in said, said)

        flush = [("MULTI",), ("SET", "before", 1), ("FLUSHALL",), ("SET", "after", 1), ("EXEC",)]
        clients[0].must("BUCKET", "CREATE", "votes", "MODE", "quorum")
        for client in clients:
            client.must_all([("SELECT", 3), ("SET", "other", 1), ("SELECT", 0)])
            check(client.must_all(flush)[-1] == ["OK"] * 3 and client.must("KEYS", "*") == [b"after"] and info(client, 3)["keys"] == 0)
            check(client.must("EVAL", "redis.call('flushall') return redis.call('dbsize')", 0) == 0)
        for bucket, client in zip(("named", "votes", "named"), clients):
            elsewhere = cluster[1].enter(bucket)
            elsewhere.must("SET", "k", 1)
            refusal = client.pipeline(flush)[-1]
            check(refusal.word == "EXECABORT" and f"bucket {bucket} has keys" in str(refusal) and client.must("DBSIZE") == 0, refusal)
            check(client.cmd("EVAL", "return redis.pcall('flushall')", 0).word == "CROSSSLOT" and elsewhere.must("DEL", "k") == 1)
        for client, key in itertools.product(clients, KEYS):
            replies = client.pipeline([("SELECT", "named"), ("SET", key, bytes(1 << 20)), ("SELECT", 0), *flush])
            check(replies[-1].word == "EXECABORT" and elsewhere.must("DEL", key) == 1, "the client's own pending write counts")
        with ThreadPoolExecutor() as pool:
            check(all(pool.map(lambda client: client.must_all(flush * 200), clients)), "no node's client starves")


def test_randomkey_reaches_all_of_a_gathered_bucket() -> None:
    with Cluster(1, ranges=4) as cluster:
        cluster.client().must_all([("SET", f"{number:04}", 1) for number in range(5000)])
        cluster[0].enter(1).must_all([("SET", f"z{number}", 1) for number in range(300)])
        in_turn = [("SELECT", 0), ("RANDOMKEY",), ("SELECT", 1), ("RANDOMKEY",)] * 1000
        for node in (lambda: cluster[0], cluster.add):
            check(len({key[:2] for key in node().client().must_all(in_turn)[1::4]}) == 50)


def test_the_initial_layout_is_chosen_once() -> None:
    for args, gathered in (([], True), (["--initial-layout", "spread"], False), (["--redis-cluster", "yes"], False),
                           (["--gather-limit", 0], False), (["--gather-limit", 0, "--initial-layout", "gathered"], True)):
        with Node(args=["--ranges", 4, *args]) as node:
            check(node.client().must("CONFIG", "GET", "initial-layout")[1] == (b"gathered" if gathered else b"spread"), args)
            node.kill9()
            node.args = ["--initial-layout", "spread" if gathered else "gathered"]
            check(("together" in info(node.start().client(), 7)) == gathered, args)


def test_a_restored_backup_keeps_its_layout() -> None:
    for layout, other in ("spread", "gathered"), ("gathered", "spread"):
        folder = temp_folder()
        with Node(args=["--ranges", 4, "--initial-layout", layout]) as node:
            node.client().must("RPUSH", "list", *range(5000))
            check(run("backup", "--node", node.http_address, "--out", folder + "/backup").code == 0)
        check(run("restore", "--in", folder + "/backup", "--data", folder + "/data").code == 0)
        args = ["--ranges", 4, "--initial-layout", other]
        with Node(folder + "/data", args) as offline, Node(args=args) as online:
            done = run("restore", "--in", folder + "/backup", "--node", online.http_address)
            check(done.code == 0, done)
            for client in offline.client(), online.client():
                for shown in info(client, 0), info(client, 9):
                    check(("together" in shown) == (layout == "gathered") and shown["layout"] == b"auto", layout, shown)
                check(len(client.must("LRANGE", "list", 0, -1)) == 5000)


def test_bucket_info_counts_what_spreading_would_break() -> None:
    def counts(node: Node) -> list[int]:
        return [info(node.client())["spread_would_" + verb] for verb in ("refuse", "split", "reorder")]

    with Cluster(3) as cluster:
        for node in cluster:
            client = node.client()
            client.must_all([("MSET", "{a}1", 1, "{a}2", 2), ("RENAME", "{a}1", "{a}3"), ("GET", "a"), ("GET", "b")])
            for key in KEYS:
                client.must("SET", key, 1)
        check(counts(cluster[0]) == counts(cluster[2]) == [0, 0, 0])
        for node in cluster:
            client = node.client()
            client.must_all(TRANSFER)
            client.must("EVAL", "return redis.call('get', 'b')", 1, "a")
            client.must("MSET", "a", 1, "b", 2)
            client.must_all([("SET", "a", 1), ("DEL", "b")])
        eventually(lambda: all(counts(node) == [6, 3, 3] for node in cluster), what="each node knows the counts of all")
        regroup(client, 0, "SPREAD")
        client.must("BUCKET", "SET", 0, "AUTO")
        eventually(lambda: "TOGETHER" not in notes(cluster[0]), what="the counts begin again")
        client.must_all([("SET", "a", 1), ("DEL", "b")])
        eventually(lambda: "BUCKET SET 0 TOGETHER" in notes(cluster[0]), what="a note on the lost order")
        client.must("BUCKET", "SET", 0, "SPREAD")
        check("TOGETHER" not in notes(cluster[2]))


def check_watches_survive(cluster: Cluster, change) -> None:
    """Through each node, only the EXECs whose key was written before or after change() return null."""
    writer, watchers = cluster.client(0), []
    for node in cluster:
        for exists in False, True:
            for written in "never", "before", "after":
                key, client = f"{node.name} {exists} {written}", node.client()
                client.must_all([("SET", key, 1)] * exists + [("WATCH", key)])
                watchers.append((client, key, written, [("SET", key, 1)] + [("DEL", key)] * (not exists)))
    writer.must_all([command for *_, written, commands in watchers if written == "before" for command in commands])
    change()
    writer.must_all([command for *_, written, commands in watchers if written == "after" for command in commands])
    for client, key, written, _ in watchers:
        check((client.must_all(TRANSFER)[-1] is not None) == (written == "never"), key)


@labels("spread")
def test_a_watch_survives_a_gather_and_a_new_leader() -> None:
    with Cluster(3, ranges=4) as cluster:
        client = cluster.client(2)
        check(client.must_all([("SELECT", 1), ("SET", "alice", 10), ("WATCH", "alice"), *TRANSFER, ("SELECT", 0)])[-2] == [9, 1, 1])
        check_watches_survive(cluster, lambda: client.must_all(TRANSFER))
        follower = next(node for node in cluster if node.name != leader_name(node))
        check_watches_survive(cluster, lambda: transfer(cluster, follower))
    with Cluster(1, ranges=4) as cluster:
        client, watcher = cluster.client(), cluster.client()
        check_watches_survive(cluster, lambda: regroup(client, 0, "TOGETHER"))
        watcher.must("WATCH", *KEYS)
        regroup(client, 0, "SPREAD")
        client.must_all([("SET", KEYS[0], 1), ("DEL", KEYS[0])])
        regroup(client, 0, "TOGETHER")
        check(watcher.must_all(TRANSFER)[-1] is None, "a write between two switches")
        script = ("EVAL", "for _, key in ipairs(ARGV) do redis.call('set', key, 1) end", 0, *KEYS)
        for command, layout in itertools.product([script, ("COPY", "tax", "tax", "DB", 5), ("SELECT", "fresh")], ("SPREAD", "TOGETHER")):
            watcher.must_all([("SET", "tax", 1), ("WATCH", "tax")])
            regroup(client, 0, layout)
            replies = watcher.must_all([("MULTI",), command, ("SET", "tax", 2), ("EXEC",)])[-1]
            check(replies in (None, [1, "OK"]), "a single node confines no transaction to a range", command, replies)


def transact(node: Node, seconds: float, until=lambda: False) -> set[str | None]:
    """Runs transactions without a rival through the node, and returns the leaders that it has seen."""
    client, end, leaders = node.client(), time.monotonic() + seconds, set()
    while time.monotonic() < end and not until():
        for _ in range(10):
            client.must("WATCH", "absent")
            time.sleep(0.005)
            check(client.must_all(TRANSFER)[-1] is not None)
        leaders.add(leader_name(node))
    return leaders


@labels("long")
def test_the_leader_goes_to_its_clients() -> None:
    with Cluster(3, ranges=1) as cluster:
        follower = next(node for node in cluster if node.name != leader_name(node))
        transact(follower, 90, lambda: leader_name(follower) == follower.name)
        check(leader_name(follower) == follower.name)


@labels("long")
def test_the_leader_stays_for_the_operator_the_setting_and_an_even_load() -> None:
    with Cluster(3, ranges=1) as moved, Cluster(3, ranges=1) as chosen, Cluster(3, ranges=1, args=KEEP_LEADER) as kept:
        transfer(chosen, chosen[1])
        with ThreadPoolExecutor(2) as pool:
            seen = pool.map(lambda cluster: transact(cluster[2], 25), (chosen, kept))
            transact(moved[2], 90, lambda: leader_name(moved[2]) == "n3")
            check([transact(moved[turn % 3], 4) for turn in range(2, 8)] == [{"n3"}] * 6)
            check(list(seen) == [{"n2"}, {"n1"}])
        transact(moved[0], 30, lambda: leader_name(moved[0]) == "n1")
        check(leader_name(moved[0]) == "n1")


@labels("long")
def test_unused_ranges_do_not_count() -> None:
    with Cluster(4, ranges=8, args=["--replicas", 1], settle=False) as cluster:
        eventually(lambda: all(cluster.carries(node.name) for node in cluster), what="each node has ranges")
        check(cluster[0].run("status", "--wait").code == 0)
        eventually(lambda: all(len(part["replicas"]) == 1 and not part["changing"] for part in cluster.status()["ranges"]) and
                   cluster.status()["moves_total"]["copies"] == 0, what="the ranges have moved")
        status = cluster.status()
        check([part["id"] for part in status["ranges"] if part["used"]] == [1])
        node = cluster.leader_of("k")
        next(other for other in cluster if other.name not in (node.name, status["meta"]["leader"])).kill9()
        eventually(lambda: any(part["leader"] is None for part in node.status()["ranges"]), what="some ranges have no leader")
        eventually(lambda: node.http("GET", "/health/ready")[0] == 200, what="the node is ready")
        check(node.status()["verdict"]["state"] == "DEGRADED" and b"cluster_state:ok" in node.client().must("CLUSTER", "INFO"))
        node.client().must_all([("SET", "k", 1), ("FLUSHALL",), ("SELECT", "spread")])
        check(node.http("GET", "/health/ready")[0] == 503)
        eventually(lambda: node.status()["verdict"]["state"] == "NO WRITES", what="a spread bucket needs all ranges")


@labels("long")
def test_status_advises_spreading_while_there_is_room() -> None:
    disk = small_disk(700)
    with Cluster(3, ranges=4, args=["--gather-limit", "1MiB"]) as cluster:
        client = cluster.client()
        client.must_all([("SET", key, "v" * 10000) for key in range(2000)])
        time.sleep(3)
        check("SPREAD" not in notes(cluster[0]) + cluster[0].stderr())
        fourth = cluster.add(data=disk + "/data")
        eventually(lambda: all("bucket 0 is large" in notes(node) and "SPREAD" in node.stderr() for node in cluster), what="all advise")

        def warns() -> bool:
            """Keeps 60 MiB free, three times the bucket, while the node makes its reserves."""
            with open(disk + "/ballast", "ab") as ballast, contextlib.suppress(OSError):
                room = os.statvfs(disk)
                size = ballast.truncate(os.fstat(ballast.fileno()).st_blocks * 512 + room.f_bavail * room.f_frsize - (60 << 20))
                os.posix_fallocate(ballast.fileno(), 0, size)
            return "will soon lack the space" in notes(fourth)
        eventually(warns, what="a warning")
        check(info(client)["together"] == 1)
        eventually(lambda: "the disks" in notes(cluster[0]), what="a warning of another node")
        os.unlink(disk + "/ballast")
        eventually(lambda: "the disks" not in notes(cluster[0]), what="the report of the free space")
        regroup(client, 0, "SPREAD")
        check("SPREAD" not in notes(cluster[0]) and client.must("DBSIZE") == 2000)


@labels("long")
def test_the_simulator_finds_the_lost_order_of_a_spread_bucket() -> None:
    words = "sim", "--scenario", "order", "--seed", 1, "--ticks", 1000
    done = run(*words, "--spread")
    check(done.code == 1 and "visible before an earlier one" in done.out + done.err and run(*words).code == 0, done)


@labels("long")
def test_the_nemesis_finds_the_lost_order_of_a_spread_bucket() -> None:
    done = subprocess.run([SOURCE + "/tests/nemesis/nemesis.py", "--workloads=order", "--faults=stop", "--seconds=15", "--port=24000",
                           "--dir", temp_folder(), "--extra=--initial-layout spread"], capture_output=True, text=True)
    check(done.returncode == 1 and "VIOLATION pipeline-order" in done.stdout, done)


main()
