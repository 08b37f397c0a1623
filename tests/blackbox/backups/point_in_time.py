#!/usr/bin/env python3
"""Continuous backups into a folder and into S3, restores to a time, and restores of one bucket."""

import contextlib
import datetime
import glob
import json
import os
import re
import shlex
import shutil
import signal
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import s3_servers  # noqa: E402
from backup_tools import files, listed, must, restored, stamp  # noqa: E402
from cluster import Cluster, private  # noqa: E402
from lib import (  # noqa: E402
    SOURCE, Client, ConnectionLost, Node, check, eventually, labels, main, skip, temp_folder)
from redis_peers import SMALL, Background, check_same, duramen, fill_large, read, shipped, snapshot  # noqa: E402

KEYS = [f"key:{i}" for i in range(20)]


@contextlib.contextmanager
def writing(node: Node) -> Iterator[list[float]]:
    """Write n sets KEYS[n % 20] to n, when the one before is acknowledged. Gives the times of the acknowledgements."""
    def write() -> None:
        while not done.is_set():
            with contextlib.suppress(OSError, ConnectionLost), node.client() as client:
                while not done.wait(0.001):
                    if client.cmd("SET", KEYS[len(times) % len(KEYS)], len(times)) == "OK":
                        times.append(time.time())

    times: list[float] = []
    done, thread = threading.Event(), threading.Thread(target=write, daemon=True)
    thread.start()
    try:
        eventually(lambda: len(times) > len(KEYS), what="the first writes")
        yield times
    finally:
        done.set()
        thread.join()


def last_write(client: Client) -> int:
    numbers = sorted(map(int, client.must("MGET", *KEYS)))
    check(numbers[-1] - numbers[0] == len(KEYS) - 1, "a write is there without an earlier one", numbers)
    return numbers[-1]


def fill(client: Client) -> None:
    for command in ("RPUSH list W", "SADD set W", "HSET hash W N", "ZADD zset N W", "XADD stream * word W", "SET W N EX 9999"):
        count = 60 if "EX" in command else 1200
        client.must_all([command.replace("W", f"member-{i:020}").replace("N", str(i)).split() for i in range(count)])
    client.must("HEXPIRE", "hash", 9999, "FIELDS", 1, f"member-{0:020}")


@labels("long")
def test_the_page_about_flushall() -> None:
    page, place = read(SOURCE + "/docs/operations/flushall.md").decode(), temp_folder()
    start, listing, *repairs = (shlex.split(line.replace("/backup", place))[1:] for line in re.findall(r"^ *(duramen .*)", page, re.M))
    with Cluster(3, args=SMALL) as cluster, Background(cluster[0], *start) as backup:
        client = cluster.client(1)
        fill(client)
        with writing(cluster[2]) as times:
            shipped(backup, cluster[0])
        wanted = [key for key in snapshot(client)["keys"] if key["key"] not in KEYS]
        client.must("FLUSHALL")
        client.must("SET", "afterwards", 1)
        cluster[0].enter(1).must("SET", "other", 1)
        shipped(backup, cluster[1])
        check(cluster[2].metric("duramen_backup_restorable_age_seconds") < 60 and "restorable point" in cluster[2].run("status").out)
        (flush,), (shown,) = (re.findall(r"id (\S+) .*FLUSHALL", text) for text in (must(*listing).out, page))
        for repair in repairs:
            duramen(cluster[1], *(word.replace(shown, flush) for word in repair if word not in ("--node", "127.0.0.1:7380")))
        check_same({"keys": [key for key in snapshot(client, 1)["keys"] if key["key"] not in KEYS], "libraries": []},
                   {"keys": wanted, "libraries": []})
        check(cluster[2].enter(1).must("GET", "other") == b"1" and "restore" not in str(client.must("BUCKET", "LIST")))
        check(times[-1] - times[last_write(client)] <= 2, "too many writes are lost")


def test_each_time_has_its_state() -> None:
    place, key, states = temp_folder(), temp_folder() + "/key", []
    must("backup", "--make-key", key)
    with Node(args=SMALL) as node:
        client = node.client()
        fill_large(client, 1200)
        client.must_all([("BUCKET", "CREATE", "votes", "MODE", "quorum"), ("SELECT", "votes"), ("SET", "k", "old"), ("SELECT", 0)])
        with Background(node, "backup", "--continuous", "--dir", place, "--key-file", key) as backup:
            for commands in ("PING", "ZADD zset 3 a; HSET hash secret-field 1; LPOP list 9; DEL set; ZADD zset 4 a; BUCKET SET 0 TOGETHER",
                             "FLUSHDB; SET a 1; FLUSHDB; SET b 1; BUCKET DROP votes; ACL SETUSER ann on"):
                for command in commands.split(";"):
                    client.must(*command.split())
                states.append((shipped(backup, node), snapshot(client)))
            backup.kill()
            backup.start()
            backup.until(lambda: b"continues from" in read(backup.log), "it resumes")
            client.must("SET", "last", 1)
            backup.process.terminate()
            backup.ends(0, "")
    chain = listed(place, "--key-file", key)
    events = {event["what"][:17]: event["id"] for event in reversed(chain["events"])}
    check(chain["backups"] == 1 and len(chain["events"]) == 3 and set(events) == {"flush of bucket 0", "drop of bucket vo"}, chain)
    check(not any(b"secret" in read(path) for path in glob.glob(place + "/*")))
    for flags, state in ((["--at", stamp(states[0][0])], 0), (["--before", events["flush of bucket 0"]], 1)):
        with restored(place, "--key-file", key, *flags) as copy:
            check_same(snapshot(copy), states[state][1])
            check(copy.pipeline([("SELECT", "votes"), ("GET", "k")])[1] == b"old")
    with Node(args=SMALL) as other:
        duramen(other, "restore", "--in", place, "--key-file", key)
        duramen(other, "restore", "--in", place, "--key-file", key, "--at", stamp(states[0][0]), "--bucket", "votes", says="not in the log")
        check(sorted(other.client().must("KEYS", "*")) == [b"b", b"last"] and b"ann" in other.client().must("ACL", "USERS"))
    must("verify", "--in", place, "--key-file", key, says="sound")
    must("verify", place, code=1, says="--key-file")
    must("restore", "--in", place, "--key-file", key, "--dry-run", "--at", "2020-01-01T00:00:00Z", code=1, says="the oldest state")


@labels("long")
def test_the_simulator_restores_under_faults() -> None:
    said = must("sim", "--scenario", "continuous", "--ticks", 2000, "--seed", 1, "--runs", 2, "--coverage").out
    check(int(re.findall(r"restores to a point of the log +(\d+)", said)[0]) >= 50, said)


def test_a_bad_piece_is_named() -> None:
    sound, foreign = temp_folder(), temp_folder()
    with contextlib.ExitStack() as stack:
        for place in (foreign, sound):
            node = stack.enter_context(Node(args=SMALL))
            stack.enter_context(writing(node))
            backup = stack.enter_context(Background(node, "backup", "--continuous", "--dir", place))
        shipped(backup, node)
        count = len(glob.glob(sound + "/*.log"))
        backup.until(lambda: len(glob.glob(sound + "/*.log")) >= count + 2, "more pieces")
    before, name, behind = map(os.path.basename, sorted(glob.glob(sound + "/*.log"))[-3:])
    whole, stranger = read(f"{sound}/{name}"), sorted(glob.glob(foreign + "/*.log"))[-1]
    good_time = "{}-{}-{}:{}:{}".format(*re.findall(r"-(....)(..)(..T..)(..)(.*Z)", before)[0])
    for content, says in ((None, "is missing"), (whole[:-9], "cut off"), (b"", "too short"),
                          (read(f"{sound}/{behind}"), "another log segment"),
                          (read(stranger), "another cluster"), (whole[:-99] + bytes([whole[-99] ^ 1]) + whole[-98:], "checksum")):
        place = shutil.copytree(sound, temp_folder() + "/copy")
        os.remove(f"{place}/{name}")
        if content is not None:
            with open(f"{place}/{name}", "wb") as file:
                file.write(content)
        for command in (["verify", place], ["restore", "--in", place, "--data", place + "/data"]):
            said = must(*command, code=3, says=says).err
            check(name in said and good_time in said and not os.path.exists(place + "/data"), said)
        must("restore", "--in", place, "--dry-run", "--at", good_time, says="as of " + good_time)
    must("verify", os.path.dirname(shutil.copy(stranger, sound)), code=3, says=os.path.basename(stranger))
    shutil.copytree(foreign, sound, dirs_exist_ok=True)
    must("verify", sound)
    must("restore", "--in", sound, "--dry-run", code=1, says="--cluster")
    must("restore", "--in", sound, "--dry-run", "--cluster", name[29:37], says="cluster " + name[29:37])


def test_one_bucket_is_restored_while_others_serve() -> None:
    def restore(*flags: object, **expected: Any) -> None:
        duramen(cluster[1], "restore", "--in", path, "--bucket", *flags, **expected)

    path, modes = temp_folder() + "/file", ("leader", "quorum", "gossip", "directory")
    with Cluster(3, args=SMALL) as cluster:
        client, cache = cluster.client(0), cluster.client(2)
        fill(client)
        for mode in modes:
            client.must("BUCKET", "CREATE", mode, "MODE", mode, *["TOGETHER"] * (mode == "leader"))
            cluster[0].enter(mode).must("SET", "k", "old")
        wanted = snapshot(client)
        duramen(cluster[0], "backup", "--out", path)
        cache.must_all([("HELLO", 3), ("CLIENT", "TRACKING", "ON"), ("GET", "cached")])
        client.must_all([("DURAMEN.ONCE", "c", 1, "INCR", "n"), ("ZREMRANGEBYRANK", "zset", 0, 600), ("DEL", "hash")])
        restore(0, code=1, says="--replace")
        restore("absent", code=1, says="no bucket absent")
        restore(3, "--replace", code=1, says="no keys in bucket 3")
        duramen(cluster[0], "move", "pause")
        with Background(cluster[1], "restore", "--in", path, "--bucket", 0, "--replace") as killed:
            killed.until(lambda: "replacing" in str(cluster.status()["regroupings"]), "the last step")
        client.must("BUCKET", "DROP", "duramen-restore.0")
        duramen(cluster[0], "move", "resume")
        eventually(lambda: not cluster.status()["regroupings"], what="the replacement is given up")
        check(client.must("GET", "n") == b"1" and cache.read() == [b"invalidate", None], "the old keys stay")
        restore(0, "--replace")
        check(client.must("DURAMEN.ONCE", "c", 1, "INCR", "n") == 1)
        restore(0, "--as", 5)
        check_same(snapshot(client), {**wanted, "keys": wanted["keys"] + [{**key, "db": 5} for key in wanted["keys"]]})
        for mode in modes:
            cluster[0].enter(mode).must_all([("SET", "k", "new"), ("SET", "more", 1)])
            restore(mode, "--as", mode + "-copy", says=" 1 keys")
            restore(mode, "--replace")
            for name in (mode, mode + "-copy"):
                eventually(lambda: cluster[2].enter(name).pipeline([("GET", "k"), ("GET", "more")]) == [b"old", None], what=name)
        duramen(cluster[0], "backup", "--out", path)
        must("verify", path)


def test_a_replacement_ends_with_a_flush_and_with_its_cluster() -> None:
    def check_given_up(node: Node) -> None:
        node.client().must("SET", "afterwards", 1)
        duramen(node, "move", "resume")
        eventually(lambda: b"replacing" not in node.http("GET", "/status")[2], what="the replacement ends")
        check(node.client().must("MGET", "k", "afterwards") == [None, b"1"], "the bucket was replaced")

    folder = temp_folder()
    with Node(args=SMALL) as node:
        client, restore = node.client(), ("restore", "--in", folder + "/old", "--replace", "--bucket")
        client.must_all([("SELECT", 2), ("SET", "k", 2, "PX", 1000), ("SELECT", 1), ("SET", "k", 1), ("SELECT", 0), ("SET", "k", 0)])
        duramen(node, "backup", "--out", folder + "/old")
        client.must("FLUSHALL")
        duramen(node, "move", "pause")
        with Background(node, *restore, 0) as first, Background(node, *restore, 1) as second:
            first.until(lambda: node.http("GET", "/status")[2].count(b'"replacing"') == 2, "the last step of both")
            duramen(node, "backup", "--out", folder + "/meanwhile")
            client.must_all([("SELECT", "duramen-restore.0"), ("FLUSHDB",)])
            check_given_up(node)
            first.ends(1, "aborted the replacement")
            second.ends(0, "restored bucket 1")
        must("restore", "--in", folder + "/meanwhile", "--data", folder + "/data")
        with Node(data=folder + "/data", args=SMALL) as other:
            check_given_up(other)
        client.must_all([("SELECT", 2), ("SET", "live", 1), ("BLPOP", "until k has expired", 1)])
        duramen(node, *restore, 2, code=1, says="changed")
        duramen(node, *restore, "absent", "--dry-run", code=1, says="no bucket absent")
        check(client.must("GET", "live") == b"1")


def with_key(node: Node, bucket: str, mode: str) -> Client:
    client: Client = node.client()
    check(client.pipeline([("BUCKET", "CREATE", bucket, "MODE", mode), ("SELECT", bucket), ("SET", "k", mode)]) == ["OK"] * 3)
    return client


def begin_a_long_flush(node: Node, bucket: str) -> Client:
    """Returns the client that waits for the flush, which stops when that client disconnects."""
    reader = node.client()
    flusher: Client = node.client()
    reader.must_all([("SELECT", bucket), *(("SET", i, "restored") for i in range(20000))])
    flusher.must("SELECT", bucket)
    flusher.send("FLUSHDB")
    while reader.must("EXISTS", 0):
        pass
    return flusher


def test_a_flushed_quorum_bucket_replaces_nothing() -> None:
    def step(query: str) -> Any:
        return json.loads(node.http("POST", f"/restore/bucket-{number}-test?{query}")[2])

    with Node(args=SMALL + ["--ranges", "1"]) as node:
        live, number = with_key(node, "q", "quorum"), 0
        number = step("bucket=duramen-restore.q&kind=2")["bucket"]
        for flush in ("FLUSHDB", "FLUSHALL"):
            check("error" not in step("step=begin") and "error" not in step("step=end&done=0"))
            node.client().must_all([("SELECT", "duramen-restore.q"), ("SET", "k", "restored"), (flush,)])
            live.must("SET", "k", flush)
            refusal = step("step=replace&bucket=q")
            check("were flushed" in str(refusal) and live.must("GET", "k") == flush.encode(), refusal)
        # a bucket whose flush is still running replaces nothing either
        check("error" not in step("step=begin") and "error" not in step("step=end&done=0"))
        with begin_a_long_flush(node, "duramen-restore.q"):
            check("were flushed" in str(step("step=replace&bucket=q")))


@labels("long")
def test_a_restore_does_not_resume_after_half_a_flush() -> None:
    with Node(args=SMALL + ["--ranges", "1"]) as node:
        check(all(node.http("POST", "/restore/abc?" + query)[0] == 200 for query in ("step=begin", "bucket=q&kind=2")))
        node.client().must("SET", "k", "restored")
        check(node.http("POST", "/restore/abc?step=begin")[0] == 200)
        with begin_a_long_flush(node, "q"):
            node.kill9()
        node.start()
        reply = node.http("POST", "/restore/abc?step=begin")
        check(reply[0] == 409, reply)


def test_the_log_does_not_lead_past_a_replaced_quorum_bucket() -> None:
    place = temp_folder()
    replace = ("restore", "--in", place, "--bucket", "q", "--replace")
    with Node(args=SMALL) as node:
        with_key(node, "q", "quorum")
        with Background(node, "backup", "--continuous", "--dir", place) as backup:
            shipped(backup, node)
            duramen(node, *replace)
            shipped(backup, node)
        with restored(place) as copy:
            check(copy.pipeline([("SELECT", "q"), ("GET", "k")])[1] == b"quorum")
        node.client().must("BUCKET", "DROP", "q")
        live = with_key(node, "q", "leader")
        duramen(node, *replace, code=1, says="mode")
        check(live.must("GET", "k") == b"leader")


@labels("long")
def test_a_backup_that_stops_at_a_gap_says_so() -> None:
    place = temp_folder()
    with Node(args=SMALL) as node:
        with_key(node, "q", "quorum")
        with Background(node, "backup", "--continuous", "--dir", place) as backup:
            shipped(backup, node)
            backup.process.send_signal(signal.SIGSTOP)
            duramen(node, "restore", "--in", place, "--bucket", "q", "--replace")
            backup.process.terminate()
            backup.process.send_signal(signal.SIGCONT)
            backup.ends(1, "the newest writes may not be in the backup")


@labels("long")
def test_a_new_key_a_lost_folder_and_swapped_backups() -> None:
    folder = temp_folder()
    place, keys = folder + "/place", [("--key-file", f"{folder}/key{i}") for i in range(2)]
    with Node(args=SMALL) as node:
        for key in keys:
            must("backup", "--make-key", key[1])
            with Background(node, "backup", "--continuous", "--dir", place, *key) as backup:
                for command in (("SET", "k", 1), ("FLUSHALL",)):
                    node.client().must(*command)
                    shipped(backup, node)
        for key in keys:
            (flush,) = listed(place, *key)["events"]
            must("restore", "--in", place, "--before", flush["id"], "--dry-run", *key, says=" 1 keys")
            must("verify", place, *key, code=1, says="another key")
        with Background(node, "backup", "--continuous", "--dir", place, *key) as backup:
            shipped(backup, node)
            os.rename(place, folder + "/lost")
            backup.until(lambda: b"is lost" in read(backup.log), "the command notices")
            for _ in range(3):
                shipped(backup, node)
        duramen(node, "backup", "--dir", place, *key)
    must("verify", place, *key)
    older, newer = sorted(glob.glob(place + "/*.backup"))
    for old, new in ((older, folder + "/third"), (newer, older), (folder + "/third", newer)):
        os.rename(old, new)
    must("verify", place, *key, code=3, says="swapped")


def back_up_with_a_clock_ahead(node: Node, place: str) -> None:
    """The name of this backup is later than those of all log segments."""
    duramen(node, "backup", "--dir", elsewhere := temp_folder())
    (path,) = files(elsewhere, "backup")
    shutil.copy(path, os.path.join(place, re.sub(r"-\d{4}", "-2100", os.path.basename(path), count=1)))


def test_the_log_continues_a_backup_from_a_machine_whose_clock_is_ahead() -> None:
    place, moments = temp_folder(), []
    with Node(args=SMALL) as node, Background(node, "backup", "--continuous", "--dir", place) as backup:
        shipped(backup, node)
        back_up_with_a_clock_ahead(node, place)
        for key in KEYS[:2]:
            node.client().must("SET", key, 1)
            moments.append(shipped(backup, node))
    must("restore", "--in", place, "--dry-run", says=" 2 keys")
    os.remove(files(place, "backup")[0])
    must("restore", "--in", place, "--dry-run", says=" 2 keys")
    must("restore", "--in", place, "--dry-run", "--at", stamp(moments[0]), says=" 1 keys")


@labels("long")
def test_a_restore_to_a_time_finds_a_backup_whose_name_is_in_the_future() -> None:
    """Each later backup gets such a name too. No log continues the one backup that has a correct name."""
    place, earlier = temp_folder(), temp_folder()
    with Node(args=SMALL) as node:
        duramen(node, "backup", "--dir", earlier)
        node.client().must("SET", "in the gap", 1)
        with Background(node, "backup", "--continuous", "--dir", place) as backup:
            shipped(backup, node)
            back_up_with_a_clock_ahead(node, place)
            node.client().must("SET", "in the log", 1)
            moment = shipped(backup, node)
            node.client().must("FLUSHALL")
            duramen(node, "backup", "--dir", place)
            node.client().must("SET", "after the flush", 1)
            shipped(backup, node)
    os.remove(files(place, "backup")[0])
    shutil.copy(files(earlier, "backup")[0], place)
    must("restore", "--in", place, "--dry-run", "--at", stamp(moment), says=" 2 keys")
    must("restore", "--in", place, "--dry-run", "--before", listed(place)["events"][0]["id"], says=" 2 keys")
    os.truncate(files(place, "backup")[-1], 10)
    must("restore", "--in", place, "--dry-run", "--at", stamp(moment), says=" 2 keys")


@labels("long")
def test_a_gap_after_a_backup_from_a_machine_whose_clock_is_ahead_is_reported() -> None:
    place, later = temp_folder(), temp_folder()
    with Node(args=SMALL) as node:
        back_up_with_a_clock_ahead(node, place)
        node.client().must("SET", "k", 1)
        written = time.time()
        with Background(node, "backup", "--continuous", "--dir", later) as backup:
            shipped(backup, node)
    shutil.copy(files(later, "log")[0], place)
    must("restore", "--in", place, "--dry-run", code=1, says="--allow-older")
    restored_to = json.loads(must("restore", "--in", place, "--dry-run", "--allow-older", "--json").out)["at"]
    check(datetime.datetime.fromisoformat(restored_to).timestamp() <= written, "it claims the missing write", restored_to)


@labels("long")
def test_a_log_from_before_a_disk_rollback_does_not_continue_a_later_backup() -> None:
    """The cluster keeps its id, and that log ends at a higher position than the backup."""
    place, data = temp_folder(), temp_folder() + "/data"
    with Node(data=data, args=SMALL) as node:
        node.client().must("SET", "k", 1)
    disk_snapshot = shutil.copytree(data, temp_folder() + "/data")
    with Node(data=data, args=SMALL) as node, Background(node, "backup", "--continuous", "--dir", place) as backup:
        shipped(backup, node)
        for number in range(200):
            node.client().must("SET", number, 1)
        shipped(backup, node)
    with Node(data=disk_snapshot, args=SMALL) as node:
        duramen(node, "backup", "--dir", place)
    must("restore", "--in", place, "--dry-run", says=" 1 keys")


@labels("long")
def test_a_replaced_bucket_is_whole_at_any_time() -> None:
    path = temp_folder() + "/file"
    with Cluster(3, args=SMALL) as cluster:
        client, keys = cluster.client(0), [f"k{i}" for i in range(60000)]
        client.must_all([("SET", key, "old" * 30) for key in keys])
        duramen(cluster[0], "backup", "--out", path)
        for delay in (0.2, 0.6, 1, 1.5):
            client.must_all([("DEL", key) for key in keys[:100]])
            with Background(cluster[0], "restore", "--in", path, "--bucket", 0, "--replace") as restore:
                time.sleep(delay)
                cluster[1].kill9()
                cluster[1].start()
                seen = []
                while restore.process.poll() is None:
                    seen += [reply for reply in client.pipeline([("EXISTS", keys[len(seen) % 100])]) if isinstance(reply, int)]
                    check(client.cmd("EXISTS", keys[-1 - len(seen) % 100]) != 0)
                restore.ends(0, "60000 keys")
            check(seen == sorted(seen) and client.must("DBSIZE") == len(keys))
            cluster.settle()


@labels("long")
def test_kills_a_failover_and_moves_leave_no_gap() -> None:
    place, moments = temp_folder(), []
    with Cluster(3, args=SMALL) as cluster, writing(cluster[2]) as times:
        with Background(cluster[0], "backup", "--continuous", "--dir", place) as backup:
            for fault in (backup.kill, backup.start, cluster[0].kill9, cluster[0].start, cluster[1].freeze, cluster[1].thaw,
                          cluster.add, cluster.add, cluster.settle, cluster[1].kill9, time.time):
                if backup.process.poll() is None:
                    moments.append(shipped(backup, cluster[2]))
                fault()
    check(listed(place)["backups"] == 1, read(backup.log))
    must("verify", place)
    for moment in moments:
        with restored(place, "--at", stamp(moment)) as copy:
            last = last_write(copy)
            check(times[last - 1] <= moment, "the state is too new")
            check(times[min(last + 1, len(times) - 1)] >= moment - 2, "the state is too old")


@labels("long")
def test_the_wal_is_kept_for_a_backup_but_not_without_bounds() -> None:
    place = temp_folder()
    with Node(args=["--memory", "64MiB", "--log-bytes", "1GiB"]) as node:
        with Background(node, "backup", "--continuous", "--dir", place) as backup:
            client = node.client()
            shipped(backup, node)
            for mib, backups in ((330, 1), (1300, 2)):
                backup.kill()
                for i in range(mib):
                    client.must("SET", i % 200, b"%d" % i + bytes(1 << 20))
                backup.start()
                shipped(backup, node)
                check(listed(place)["backups"] == backups and (b"too far behind" in read(backup.log)) == (backups == 2), read(backup.log))
                with restored(place) as copy:
                    check(copy.must("GET", (mib - 1) % 200).startswith(b"%d\0" % (mib - 1)) and copy.must("DBSIZE") == 200)
    must("verify", place, says="gap")


def test_before_takes_a_backup_inside_the_piece_of_the_flush() -> None:
    """While the log is not shipped, one full backup is made before the flush and one after it."""
    def state_before_flush() -> Any:
        with restored(place, "--before", flush) as copy:
            return snapshot(copy)

    place = temp_folder()
    with Node(args=SMALL) as node, Background(node, "backup", "--continuous", "--dir", place) as backup:
        client = node.client()
        shipped(backup, node)
        client.must("SET", "early", 1)
        shipped(backup, node)
        backup.kill()
        early, pieces = snapshot(client), glob.glob(place + "/*.log")
        client.must("MSET", *KEYS)
        late = snapshot(client)
        duramen(node, "backup", "--dir", place)
        client.must("FLUSHDB")
        client.must("SET", "afterwards", 1)
        duramen(node, "backup", "--dir", place)
        backup.start()
        shipped(backup, node)
    flush, (*older, inside, _) = listed(place)["events"][0]["id"], sorted(glob.glob(place + "/*.backup"))
    check_same(state_before_flush(), early)  # the log is preferred
    for paths in (pieces, older):  # as --keep does; an older backup may stay for an earlier flush
        for path in paths:
            os.remove(path)
        check_same(state_before_flush(), late)
    os.remove(inside)
    must("restore", "--in", place, "--before", flush, "--data", temp_folder() + "/data", code=1, says="nothing as old as that")


def check_keeping(place: str) -> None:
    """--keep removes old pieces, but not those up to a flush."""
    with Node(args=SMALL) as node:
        client = node.client()
        client.must_all([("SET", i, os.urandom(1 << 20)) for i in range(20)])
        with Background(node, "backup", "--continuous", "--every", "3s", "--keep", 2, "--dir", place) as backup:
            backup.until(lambda: b"removed" in read(backup.log), "a backup is removed")
            client.must_all([("SET", i, os.urandom(1 << 20)) for i in range(10, 30)])
            wanted = snapshot(client)
            shipped(backup, node)
            client.must("FLUSHALL")
            removed = read(backup.log).count(b": removed")
            # an idle node would have no pieces to remove
            backup.until(lambda: client.must("INCR", "n") and read(backup.log).count(b": removed") >= removed + 4, "more are removed")
    must("verify", place, says="gap")
    chain = listed(place)
    spans = [datetime.datetime.fromisoformat(span["to"]) - datetime.datetime.fromisoformat(span["from"]) for span in chain["spans"]]
    needed = sum(span.seconds + 3 for span in spans)  # a piece each second, one at each end, and one at the stop
    check(chain["backups"] == 3 and chain["pieces"] <= needed, chain)
    with restored(place, "--before", chain["events"][0]["id"]) as copy:
        check_same(snapshot(copy), wanted)


@labels("long")
def test_keeping_in_a_folder_and_in_s3() -> None:
    check_keeping(temp_folder())
    with s3_servers.mock():
        check_keeping("s3://bucket")


@labels("long")
def test_seaweedfs() -> None:
    if SEAWEED is None:
        skip("SeaweedFS is not installed, and micromamba cannot get it")
    with s3_servers.seaweed(SEAWEED):
        check_keeping("s3://bucket/a/b.c/")


def check_s3_faults(*first: Any) -> None:
    def fault(method: str, target: str) -> Any:
        kind = method + re.sub(r"^[^?]*|=[^&]*", "", target)
        return next(scripts.setdefault(kind, iter(faults[:2] if method == "GET" else faults + [*first][:kind == "PUT"])), None)

    faults, place = [s3_servers.error(503, "SlowDown"), "lose", s3_servers.error(200, "InternalError")], "s3://bucket/prefix"
    scripts: dict[str, Iterator[Any]] = {"POST?uploadId": reversed(faults)}
    with Node(args=SMALL) as node, s3_servers.mock() as s3:
        s3.fault = fault
        for count in (1, 1, 1, 1, 1, 9):
            node.client().must_all([("SET", i, os.urandom(1 << 20)) for i in range(count)])
            duramen(node, "backup", "--dir", place)
        s3.fault = lambda method, target: (200, b"rot", {}) if method == "GET" and "?" not in target else None
        duramen(node, "backup", "--dir", place, "--keep", 1, code=1, says="failed verification and stays")
        check(sum(key.endswith(".backup") for key in s3.objects) == 7 and len(s3.uploads) == 1, list(s3.objects), list(s3.uploads))
        for key in sorted(s3.objects)[-2:]:  # with its marker
            del s3.objects[key]
        s3.fault = fault
        duramen(node, "backup", "--dir", place, "--keep", 4)
        check(len(s3.objects) == 4 and not s3.uploads, list(s3.objects))
        must("verify", "s3://bucket/" + min(s3.objects), says=" 1 keys")
        with restored(place) as copy:
            check_same(snapshot(copy), snapshot(node.client()))
        for wrong, says in (("s3://other/prefix", "NoSuchBucket"), ("s3://bucket/a b", "only letters")):
            duramen(node, "backup", "--continuous", "--dir", wrong, code=1, says=says)
        os.environ["AWS_SECRET_ACCESS_KEY"] = "wrong"
        must("verify", place, code=1, says="AWS_SECRET_ACCESS_KEY")


@labels("long")
def test_s3_fails_in_many_ways() -> None:
    check_s3_faults()


@labels("long")
def test_s3_hangs() -> None:
    check_s3_faults("hang")


SEAWEED = s3_servers.find_seaweed() if not sys.argv[1:] or "test_seaweedfs" in sys.argv else None
private()
main()
