#!/usr/bin/env python3
"""A restore gives what was asked for, or refuses and names the flag that accepts less."""

import os
import shutil
import sys
import threading
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from backup_tools import TINY, files, listed, must, restored, stamp  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, labels, main, temp_folder  # noqa: E402
from redis_peers import SMALL, Background, duramen, refused, shipped  # noqa: E402


def test_clusters_and_times() -> None:
    place = temp_folder()
    dry = ("restore", "--in", place, "--dry-run")
    with Node(args=TINY) as old, Node(args=TINY) as wiped:
        old.client().must("SET", "k", "old")
        duramen(old, "backup", "--dir", place)
        moment = stamp(time.time())
        for text in ("2030-01-02 03:04 UTC", "2030-01-02T03:04Z", "2030-01-02 04:04 +01:00", "2030-01-02T03:04:00utc"):
            must(*dry, "--at", text.replace("2030", "2130"), code=1, says="before 2130-01-02T03:04:00.000Z; nothing was restored")
        for text in ("10min ago", "1h30m ago", "2 days ago"):
            must(*dry, "--at", text, code=1, says="nothing as old")
        for text in ("2030-01-02 03:04", "2030-01-02 03:04.5Z", "2030-01-02 03:04 UTC+1", "10 ago", "10min", "ago", "999999999d ago"):
            must(*dry, "--at", text, code=2)
        must(*dry, "--at", "0s ago", "--allow-older", says=" 1 keys")
        must(*dry, "--at", "2130-01-01T00:00Z", "--allow-older", says="warning")
        must(*dry, "--data", place, code=1, says="not an empty directory")
        duramen(old, *dry, code=1, says="holds keys")

        wiped.client().must("SET", "k", "live")
        duramen(wiped, "backup", "--dir", place)
        replace = ("restore", "--in", place, "--bucket", 0, "--replace", "--at", moment)
        must(*dry, code=1, says="--cluster")
        must(*dry, "--at", moment)
        duramen(wiped, *replace, code=1, says="--cluster")
        for flags, value in ((["--dry-run"], b"live"), ([], b"old")):
            duramen(wiped, *replace, "--cluster", files(place, "backup")[0][-15:-7], *flags)
            check(wiped.client().must("GET", "k") == value)


def test_a_new_quorum_bucket_and_a_lost_full_backup() -> None:
    place = temp_folder()
    with Node(args=TINY) as node, Background(node, "backup", "--continuous", "--dir", place) as backup:
        shipped(backup, node)
        node.client().must_all([("SET", "k", 1), ("BUCKET", "CREATE", "votes", "MODE", "quorum"), ("SELECT", "votes"), ("SET", "k", 1)])
        shipped(backup, node)
        must("restore", "--in", place, "--data", place + "/data", code=1, says="--allow-empty")
        must("restore", "--in", place, "--data", place + "/data", "--allow-empty", says="bucket votes is empty")
        duramen(node, "restore", "--in", place, "--bucket", 0, "--as", "copy")
        duramen(node, "backup", "--out", place + "/file")
        for _ in range(2):  # each begins the log anew
            duramen(node, "restore", "--in", place + "/file", "--bucket", "votes", "--replace")
            moment = shipped(backup, node)
    must("verify", place)
    check(len(files(place, "backup")) == 3)
    for lost in map(os.path.basename, files(place, "backup")):
        copy = shutil.copytree(place, temp_folder() + "/copy")
        os.remove(f"{copy}/{lost}")
        must("verify", copy, code=3, says=lost)
    for flags in ([], ["--at", stamp(moment)]):
        must("restore", "--in", copy, "--dry-run", *flags, code=1, says="--allow-older")
        must("restore", "--in", copy, "--dry-run", *flags, "--allow-older", says="the log continues to")


@labels("long")
def test_idle_time_can_be_restored_and_downtime_cannot() -> None:
    place = temp_folder()
    with Cluster(3, args=SMALL) as cluster, Background(cluster[0], "backup", "--continuous", "--dir", place) as backup:
        node, client = cluster[0], cluster.client(1)
        client.must("SET", "k", "old")
        began, count = shipped(backup, node), len(os.listdir(place))
        while shipped(backup, node) < began + 15:
            must("restore", "--in", place, "--dry-run", "--at", "0s ago")
        check(len(os.listdir(place)) <= count + 3, os.listdir(place))
        client.must("SET", "k", "new")
        shipped(backup, node)
        check("stopped advancing" not in cluster[2].run("status").out)
        backup.kill()
        with restored(place, "--at", stamp(began + 14)) as copy:
            check(copy.must("GET", "k") == b"old")
        check(len(listed(place)["spans"]) == 1, listed(place))
        client.must("SET", "k", "only here")
        eventually(lambda: "stopped advancing" in cluster[2].run("status").out, what="the warning")
        duramen(node, "restore", "--in", place, "--at", "1s ago", "--bucket", 0, "--replace", code=1, says="--allow-older")
        check(client.must("GET", "k") == b"only here")
        client.must("FLUSHDB")
        backup.start()
        shipped(backup, node)
    must("restore", "--in", place, "--dry-run", "--before", listed(place)["events"][0]["id"], code=1, says="--allow-older")
    must("verify", place)


def test_a_retired_backup_is_not_stalled() -> None:
    with Node(args=TINY) as node:
        for _ in range(2):
            check(node.http("POST", "/backup/verified?log_age_ms=60000")[0] == 200)
            duramen(node, "backup", "--retire", "--dir", temp_folder(), code=2)
            duramen(node, "status", says="stopped advancing")
            duramen(node, "backup", "--retire", says="retired")
            check("continuous" not in duramen(node, "status").out and b"restorable" not in node.http("GET", "/metrics")[2])
        check(b"duramen_backup_last_success_timestamp_seconds 0\n" in node.http("GET", "/metrics")[2])


def test_quota_and_layout_come_back() -> None:
    def settings() -> dict[bytes, Any]:
        info = client.must("BUCKET", "INFO", "cache")
        return {name: value for name, value in zip(info[::2], info[1::2]) if name.startswith((b"layout", b"max_", b"eviction"))}

    path = temp_folder() + "/file"
    with Node(args=TINY) as node:
        client = node.client()
        client.must_all([("MSET", *range(20)), "BUCKET CREATE cache MODE leader TOGETHER MAXBYTES 50mb EVICTION allkeys-lru".split()])
        node.client().must_all([("SELECT", "cache"), ("SET", "k", 1)])
        before = settings()
        duramen(node, "backup", "--out", path)
        node.client().must_all([("BUCKET", "DROP", "cache"), ("SELECT", "cache")])
        duramen(node, "restore", "--in", path, "--bucket", "cache", "--replace")
        check(settings() == before, settings(), before)
        client.must_all([("FLUSHDB",), "BUCKET SET 0 MAXKEYS 9 EVICTION allkeys-lru".split()])
        duramen(node, "restore", "--in", path, "--bucket", 0, code=1, says="--allow-eviction")
        check(client.must("DBSIZE") == 0)


def test_no_etag_is_given_twice() -> None:
    def write(node: Node) -> None:
        for _ in range(30):
            node.client().must("INCR", "k")
            tags.append({name.lower(): value for name, value in node.http("GET", "/kv/k")[1].items()}["etag"])
        check(len(set(tags)) == len(tags), tags)

    path = temp_folder() + "/file"
    tags: list[str] = []
    with Node(args=TINY) as old:
        write(old)
        duramen(old, "backup", "--out", path)
        write(old)
    for data in (path + "1", path + "2"):
        must("restore", "--in", path, "--data", data)
        with Node(data=data, args=TINY) as copy:
            write(copy)
    for flags in ([], ["--bucket", "0", "--replace"]):
        with Node(args=TINY) as new:
            duramen(new, "restore", "--in", path, *flags)
            write(new)


@labels("long")
def test_no_etag_is_given_twice_in_a_bucket_that_is_created_again() -> None:
    def write(node: Node) -> None:
        client = node.client()
        client.must("SELECT", "late")
        for _ in range(200):
            client.must("INCR", "k")
            tags.append({name.lower(): value for name, value in node.http("GET", "/buckets/late/kv/k")[1].items()}["etag"])
        check(len(set(tags)) == len(tags), tags)

    path = temp_folder() + "/file"
    tags: list[str] = []
    with Node(args=TINY) as old:
        old.client().must("SET", "k", 1)
        duramen(old, "backup", "--out", path)
        write(old)
    with Cluster(3, args=SMALL, ranges=2) as cluster:
        duramen(cluster[0], "restore", "--in", path)
        write(cluster[2])
    with Node(args=TINY) as new:
        duramen(new, "restore", "--in", path, "--bucket", 0, "--replace")
        write(new.restart())
        duramen(new, "backup", "--out", path)
        duramen(new, "restore", "--in", path, "--bucket", "late", "--replace")
        write(new)
        new.client().must("BUCKET", "DROP", "late")
        write(new)


def check_workers(nodes: list[Node]) -> None:
    path, client = temp_folder() + "/file", nodes[0].client()
    client.must_all([("RPUSH", "queue", "a", "b"), ("XADD", "stream", "1-1", "f", "v")])
    duramen(nodes[0], "backup", "--out", path)
    for flags in ([], ["--bucket", "0"]):
        client.must("FLUSHALL")
        worker, reader = nodes[-1].client(), nodes[-1].client()
        worker.send("BLPOP", "queue", 0)
        reader.send("XREAD", "BLOCK", 0, "STREAMS", "stream", "$")
        eventually(lambda: "blocked_clients:2" in str(nodes[-1].client().must("INFO", "clients")), what="both wait")
        duramen(nodes[0], "restore", "--in", path, *flags)
        check(worker.read() == [b"queue", b"a"] and "1-1" in str(reader.read()) and client.must("LRANGE", "queue", 0, -1) == [b"b"])
    client.must("FLUSHALL")


def check_locks(nodes: list[Node]) -> None:
    def step(query: str) -> None:
        reply = nodes[0].http("POST", f"/restore/{query}&lock=yes")
        check(reply[0] == 200, query, reply)

    def locked() -> list[str]:
        return [name for name in names for node in nodes if refused(node.client().pipeline([("SELECT", name), ("GET", "k")])[1], "LOADING")]

    client, names = nodes[-1].client(), ["0", "1", "leader", "quorum", "gossip", "directory"]
    client.must_all([("BUCKET", "CREATE", mode, "MODE", mode) for mode in names[2:]])
    for end in (lambda: step("aa?step=end"), lambda: client.must("FLUSHALL")):
        step("aa?step=begin")
        check(len(locked()) == len(names) * len(nodes) and refused(client.cmd("FLUSHDB"), "LOADING"), locked())
        end()
        check(not locked(), locked())
    for flush in ("FLUSHALL", "FLUSHDB"):
        step("bucket-0-a?step=begin")
        if len(nodes) == 1:
            client = nodes[0].restart().client()
        check(locked() == ["0"] * len(nodes), locked())
        commands = ["SET k 1", "RPUSH l 1", "RPUSH l 2", "MGET a b", "DBSIZE", "SCAN 0", "BLPOP l 0", "SWAPDB 0 1"]
        for reply in client.pipeline([*map(str.split, commands), ("EVAL", "return redis.call('GET', 'k')", 0)]):
            check("LOADING" in str(reply), reply)
        check(all(nodes[-1].http("GET", path)[0] == 503 for path in ("/kv/k", "/kv")))
        client.must(flush)
        check(not locked(), locked())
    step("bucket-17-a?step=begin")
    check(locked() == ["quorum"] * len(nodes), locked())
    client.must_all([("BUCKET", "DROP", "quorum"), ("BUCKET", "CREATE", "quorum", "MODE", "quorum")])
    eventually(lambda: not locked(), what="every node knows the new bucket")
    client.must("BUCKET", "SET", 0, "SPREAD")
    client.must("MSET", *range(100))


def test_a_half_restored_bucket_is_locked() -> None:
    with Node(args=TINY) as node:
        check_workers([node])
        check_locks([node])


@labels("long")
def test_it_is_locked_at_every_node() -> None:
    with Cluster(4, args=SMALL) as cluster:
        check_workers(list(cluster))
        check_locks(list(cluster))


@labels("long", "spread")
def test_a_restore_that_loses_the_race_with_a_write_leaves_no_lock() -> None:
    def write() -> None:
        with cluster.client(1) as writer:
            while not done.is_set():
                writer.cmd("SET", "k", 1)
                writer.cmd("DEL", "k")

    done, thread = threading.Event(), threading.Thread(target=write, daemon=True)
    with Cluster(2, args=SMALL, ranges=4) as cluster:
        client, refusals = cluster.client(0), 0
        thread.start()
        for number in range(200):
            if cluster[0].http("POST", f"/restore/bucket-0-{number}?step=begin&lock=yes")[0] == 200:
                client.must("FLUSHDB")
            else:
                refusals += 1
            client.must("MGET", *range(40))
        done.set()
        thread.join()
        check(refusals > 0)


@labels("long")
def test_before_a_late_flush_in_a_gap() -> None:
    place = temp_folder()
    with Node(args=TINY) as node, Background(node, "backup", "--continuous", "--dir", place) as backup:
        shipped(backup, node)
        node.client().must("SET", "k", 1)
        shipped(backup, node)
        backup.kill()
        node.client().must_all([("FLUSHDB",), ("SET", "k", 2)])
        time.sleep(8)
        node.client().must("FLUSHDB")
        backup.start()
        shipped(backup, node)
    early, late = listed(place)["events"]
    must("restore", "--in", place, "--dry-run", "--before", early["id"])
    must("restore", "--in", place, "--dry-run", "--before", late["id"], code=1, says="--allow-older")


@labels("long")
def test_before_a_flush_that_may_have_begun_in_a_lost_piece() -> None:
    place = temp_folder()
    with Node(args=TINY) as node, Background(node, "backup", "--continuous", "--dir", place) as backup:
        client = node.client()
        shipped(backup, node)
        client.must_all([("SET", "k", 1), ("FLUSHDB",)])
        shipped(backup, node)
        backup.kill()
        while ".flush." not in files(place, "log")[-1]:
            os.remove(files(place, "log")[-1])
        older = files(place, "*")
        client.must("SET", "k", 2)
        duramen(node, "backup", "--dir", place)
        client.must("FLUSHDB")
        backup.start()
        shipped(backup, node)
    for path in older:
        os.remove(path)
    dry = ("restore", "--in", place, "--dry-run")
    refusal = must(*dry, "--before", listed(place)["events"][-1]["id"], code=1, says="may have begun")
    must(*dry, *refusal.err.split()[-2:], says=" 1 keys")


@labels("long")
def test_a_state_from_within_a_restore() -> None:
    place, data = temp_folder(), temp_folder() + "/data"
    with Node(args=TINY) as node, Node(args=TINY) as target, Background(node, "backup", "--continuous", "--dir", place) as backup:
        shipped(backup, node)
        check(node.http("POST", "/restore/aa?step=begin&lock=yes")[0] == 200)
        duramen(node, "export", "--out", data, code=1, says="half restored")
        duramen(node, "backup", "--out", place + "/file")
        shipped(backup, node)
        for source in (place, place + "/file"):
            must("restore", "--in", source, "--data", data, code=1, says="--allow-partial")
            duramen(target, "restore", "--in", source, code=1, says="--allow-partial")
        check(not os.path.exists(data))
        duramen(target, "restore", "--in", place, "--allow-partial", says="may lack keys")
        check(target.client().must("DBSIZE") == 0)
        node.client().must("FLUSHALL")
        shipped(backup, node)
        must("restore", "--in", place, "--data", data)


@labels("long")
def test_a_state_from_within_the_restore_of_one_bucket() -> None:
    file, data, rdb = (temp_folder() + "/it" for _ in range(3))
    with Node(args=TINY) as node, Node(args=TINY) as target:
        node.client().must("SET", "k", "v")
        check(node.http("POST", "/restore/bucket-3-aa?step=begin&lock=yes")[0] == 200)
        duramen(node, "export", "--out", rdb, code=1, says="half restored")
        duramen(node, "export", "--out", rdb, "--bucket", "0")
        duramen(node, "backup", "--out", file)
        must("verify", file, says="unfinished restore of bucket 3")
        duramen(target, "restore", "--in", file, code=1, says="--allow-partial")
        duramen(target, "restore", "--in", file, "--bucket", "0")
        must("restore", "--in", file, "--dry-run", code=1, says="bucket 3")
        must("restore", "--in", file, "--data", data, code=1, says="--allow-partial")
        check(not os.listdir(os.path.dirname(data)))
        must("restore", "--in", file, "--data", data, "--allow-partial", says="may lack keys")
    with Node(data=data) as restored:
        duramen(restored, "export", "--out", rdb)
        duramen(restored, "backup", "--out", file)
        must("restore", "--in", file, "--dry-run")


@labels("long")
def test_the_lock_of_a_dropped_bucket_spares_the_next_with_its_id() -> None:
    file, rdb = (temp_folder() + "/it" for _ in range(2))
    with Node(args=TINY) as node:
        client = node.client()
        client.must_all([("BUCKET", "CREATE", f"b{number}", "MODE", "leader") for number in range(16, 1024)])
        check(node.http("POST", "/restore/bucket-16-aa?step=begin&lock=yes")[0] == 200)
        client.must("BUCKET", "DROP", "b16")
        client.must_all([("BUCKET", "CREATE", "next", "MODE", "leader"), ("SELECT", "next"), ("GET", "k")])
        for code in (0, 1):
            duramen(node, "backup", "--out", file)
            must("restore", "--in", file, "--dry-run", code=code, says="bucket next" * code)
            duramen(node, "export", "--out", rdb, "--bucket", "next", code=code, says="half restored" * code)
            check(node.http("POST", "/restore/bucket-16-bb?step=begin&lock=yes")[0] == 200)


main()
