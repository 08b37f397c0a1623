#!/usr/bin/env python3
"""What --keep and --retain remove and spare, and what --after gets of a continuous backup."""

import fcntl
import os
import struct
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import s3_servers  # noqa: E402
from backup_tools import TINY, files, must, restored, stamp, time_of  # noqa: E402
from lib import DURAMEN, Node, check, eventually, labels, main, run, temp_folder  # noqa: E402
from redis_peers import Background, duramen, read, shipped  # noqa: E402

PLACE = "s3://bucket/prefix"


def full_backups(s3: s3_servers.Mock) -> list[str]:
    return sorted(key for key in list(s3.objects) if key.endswith(".backup"))


@labels("long")
def test_retain_keeps_its_span_and_no_more() -> None:
    place, moments = temp_folder(), []
    flags = ("--every", "2s", "--retain", "7s", "--keep", 1, "--dir", place)
    with Node(args=TINY) as node, Background(node, "backup", "--continuous", *flags) as backup:
        while read(backup.log).count(b": removed") < 2:
            moments.append((node.client().must("INCR", "n"), shipped(backup, node)))
    oldest, second, *_, last, _ = map(time_of, files(place, "backup"))
    horizon = time.time() - 7
    check(oldest <= horizon and second > last - 8 and time_of(files(place, "log")[0]) >= oldest - 4, os.listdir(place))
    number, moment = next(each for each in moments if each[1] > horizon)
    with restored(place, "--at", stamp(moment)) as copy:
        check(int(copy.must("GET", "n")) == number)
    must("verify", place)


def kill_before_the_report(node: Node, s3: s3_servers.Mock) -> None:
    """Kills a continuous backup after its last upload, and before it reports that upload to the cluster.

    The report would be a write. Without it, the next full backup has exactly the position at which the log ends."""
    def hold_log(method: str, target: str, _: object) -> None:
        if method == "PUT" and target.endswith(".log"):
            is_held.set()
            is_killed.wait()

    is_held, is_killed = threading.Event(), threading.Event()
    with Background(node, "backup", "--continuous", "--dir", PLACE) as backup:
        shipped(backup, node)
        s3.before, stored = hold_log, set(s3.objects)
        node.client().must("SET", "k", 1)
        backup.until(is_held.is_set, "the log is sent")
    is_killed.set()
    eventually(lambda: any(key.endswith(".log") for key in set(s3.objects) - stored), what="the log is stored")


def test_a_segment_that_ends_exactly_at_the_oldest_backup_is_removed() -> None:
    """`verify` would call that segment damaged, because its own full backup is gone."""
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        kill_before_the_report(node, s3)
        duramen(node, "backup", "--dir", PLACE, "--keep", 1)
        must("verify", PLACE, says="1 full backups, 0 log segments")


@labels("long")
def test_a_segment_that_ends_exactly_at_the_backup_before_a_drop_is_removed() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        kill_before_the_report(node, s3)
        duramen(node, "backup", "--dir", PLACE)
        node.client().must("FLUSHALL")
        duramen(node, "backup", "--dir", PLACE, "--keep", 1)
        must("verify", PLACE, says="2 full backups, 0 log segments")


def test_unplanned_backups_do_not_count() -> None:
    place, path = temp_folder(), temp_folder() + "/file"
    with Node(args=TINY) as node:
        node.client().must_all([("BUCKET", "CREATE", "q", "MODE", "quorum"), ("SELECT", "q"), ("SET", "k", 1)])
        duramen(node, "backup", "--out", path)
        with Background(node, "backup", "--continuous", "--keep", 2, "--dir", place) as backup:
            moment = shipped(backup, node)
            for _ in range(2):
                duramen(node, "backup", "--dir", place)
                duramen(node, "restore", "--in", path, "--bucket", "q", "--replace")  # the log begins anew
                shipped(backup, node)
        for _ in range(2):
            with Background(node, "backup", "--every", "1h", "--keep", 2, "--dir", place) as restarted:
                restarted.until(lambda: b"checked" in read(restarted.log), "a backup")
        duramen(node, "backup", "--dir", place, "--keep", 2)
        must("restore", "--in", place, "--dry-run", "--at", stamp(moment))
        duramen(node, "backup", "--dir", place, "--keep", 2)
        # the backups before each replacement stay, as before any drop
        check(len(files(place, "backup")) - 2 == len(files(place, "keep")) == len(files(place, "extra")) == 2, os.listdir(place))


def test_a_full_store_is_pruned_and_an_unreadable_one_is_not() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        for _ in range(5):
            duramen(node, "backup", "--dir", PLACE)
        made = full_backups(s3)
        s3.fault = lambda method, target: s3_servers.error(403, "QuotaExceeded") if method == "PUT" else None
        for flags, left in ((["--retain", "1d"], made), ([], made[1:])):
            duramen(node, "backup", "--dir", PLACE, "--keep", 4, *flags, code=1, says="is full")
            check(full_backups(s3) == left, full_backups(s3))
        s3.fault = lambda method, target: s3_servers.error(403, "AccessDenied") if method == "GET" and target[8:] > made[-1] else None
        duramen(node, "backup", "--dir", PLACE, "--keep", 1, code=1, says="stays")
        check(full_backups(s3)[:-1] == made[1:])
        s3.fault = lambda method, target: s3_servers.error(403, "ObjectLocked") if method == "DELETE" else None
        duramen(node, "backup", "--dir", PLACE, "--keep", 1, says="when its lock has ended")


@labels("long")
def test_a_log_that_cannot_be_stored_makes_room() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        with Background(node, "backup", "--continuous", "--every", "1s", "--dir", PLACE) as backup:
            backup.until(lambda: len(full_backups(s3)) >= 5, "five backups")
        s3.fault = lambda method, target: s3_servers.error(403, "QuotaExceeded") if method == "PUT" and len(full_backups(s3)) > 2 else None
        with Background(node, "backup", "--continuous", "--keep", 2, "--dir", PLACE) as backup:
            shipped(backup, node)
        check(len(full_backups(s3)) == 2)
        must("verify", PLACE)


def is_locked(path: str) -> bool:
    with open(path, "rb") as file:
        lock = fcntl.fcntl(file, fcntl.F_GETLK, struct.pack("h62x", fcntl.F_WRLCK))
    return bool(struct.unpack_from("h", lock)[0] != fcntl.F_UNLCK)


def test_a_running_restore_keeps_its_backup() -> None:
    """The restore's output is a full pipe, so it waits for any length of time when it has chosen its backup."""
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        node.client().must("SET", "k", 1)
        for bucket, place in enumerate((temp_folder(), PLACE), 1):
            duramen(node, "backup", "--dir", place)
            outlet, inlet = os.pipe()
            os.write(inlet, bytes(fcntl.fcntl(inlet, fcntl.F_GETPIPE_SZ)))
            command = [DURAMEN, "restore", "--in", place, "--bucket", "0", "--as", str(bucket), "--node", node.http_address]
            with subprocess.Popen(command, stdout=inlet) as restore, open(outlet, "rb") as output:
                os.close(inlet)
                eventually(lambda: len(s3.objects) > 1 or any(map(is_locked, files(place, "backup"))), what="a marker or a lock")
                duramen(node, "backup", "--dir", place, "--keep", 1, says="a restore is reading it")
                check(b"1 keys" in output.read() and restore.wait() == 0)
            check(duramen(node, "backup", "--dir", place, "--keep", 1).out.count("removed") == 2)


@labels("long")
def test_after_gets_the_log_despite_failures_and_a_kill() -> None:
    place, vault = temp_folder(), temp_folder() + "/vault"
    with Node(args=TINY) as node, Background(node, "backup", "--continuous", "--dir", place, "--after", f'cp "$1" {vault}/') as backup:
        backup.until(lambda: b"later files wait" in read(backup.log), "the command fails")
        check(b"restorable" not in node.http("GET", "/status")[2])
        os.mkdir(vault)
        shipped(backup, node)
        os.rename(vault, vault + ".away")
        node.client().must("SET", "early", 1)
        backup.until(lambda: read(backup.log).count(b"later files wait") == 2, "it fails again")
        backup.kill()
        os.rename(vault + ".away", vault)
        backup.start()
        shipped(backup, node)
        node.client().must("SET", "late", 1)
        backup.process.terminate()
        backup.ends(0, "")
    must("verify", vault)
    with restored(vault) as copy:
        check(copy.must("DBSIZE") == 2)


@labels("long")
def test_a_stop_succeeds_if_after_has_time_for_the_last_segment_only() -> None:
    place, vault = temp_folder(), temp_folder()
    after = f'case $1 in *.idle) sleep 5;; esac; cp "$1" {vault}/'
    with Node(args=TINY) as node, Background(node, "backup", "--continuous", "--dir", place, "--after", after) as backup:
        backup.until(lambda: node.client().must("INCR", "n") and b"restorable" in node.http("GET", "/status")[2], "the copy")
        count = node.client().must("INCR", "n")
        backup.process.terminate()
        backup.ends(0, "")
    with restored(vault) as copy:
        check(int(copy.must("GET", "n")) == count)


@labels("long")
def test_a_stop_that_leaves_writes_out_is_a_failure() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.fault = lambda method, target: s3_servers.error(403, "AccessDenied") if ".backup" in target else None
        for place, flags, sign in ((PLACE, [], b"AccessDenied"), (temp_folder(), ["--after", "false"], b"later files wait")):
            with Background(node, "backup", "--continuous", "--dir", place, *flags) as backup:
                backup.until(lambda: sign in read(backup.log), "the failure")
                backup.process.terminate()
                backup.ends(1, "may not be in the backup")


@labels("long")
def test_manual_backups_do_not_count_after_a_restart() -> None:
    place = temp_folder()
    flags = ("backup", "--continuous", "--keep", 2, "--dir", place)
    with Node(args=TINY) as node:
        with Background(node, *flags) as backup:
            moment = shipped(backup, node)
            duramen(node, "backup", "--dir", place)
            backup.until(lambda: time.time() > moment + 6, "the next backup is due")
        with Background(node, *flags, "--every", "6s") as backup:
            backup.until(lambda: b"checked" in read(backup.log), "the second planned backup")
    must("restore", "--in", place, "--dry-run", "--at", stamp(moment))


@labels("long")
def test_manual_backups_beside_a_schedule_do_not_count() -> None:
    place = temp_folder()
    flags = ("backup", "--every", "3s", "--keep", 2, "--dir", place)
    with Node(args=TINY) as node, Background(node, *flags) as backup:
        backup.until(lambda: b"checked" in read(backup.log), "the first backup")
        duramen(node, "backup", "--dir", place)
        backup.until(lambda: b"removed" in read(backup.log), "a removal")
        check(read(backup.log).count(b"checked") >= 3, read(backup.log))


def test_manual_backups_beside_cron_do_not_count() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        for place in (folder := temp_folder(), PLACE):
            cron = ["--keep", "2"]
            runs = [duramen(node, "backup", "--dir", place, *flags).out for flags in (cron, [], [], cron, cron)]
            check([out.count("removed") for out in runs] == [0, 0, 0, 0, 3], runs)
        check(len(os.listdir(folder)) == len(s3.objects) == 2, os.listdir(folder), list(s3.objects))


@labels("long")
def test_manual_backups_beside_a_schedule_in_s3_do_not_count() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        node.client().must_all([("SET", i, os.urandom(1 << 20)) for i in range(20)])  # several parts
        with Background(node, "backup", "--every", "1h", "--keep", 2, "--dir", PLACE) as backup:
            backup.until(lambda: b"checked" in read(backup.log), "the first backup")
            duramen(node, "backup", "--dir", PLACE)
        duramen(node, "backup", "--dir", PLACE, "--keep", 2)
        check(len(full_backups(s3)) == 3, list(s3.objects))


@labels("long")
def test_a_span_in_the_environment_is_only_for_schedules() -> None:
    with Node(args=TINY) as node:
        command = ("backup", "--node", node.http_address, "--out", temp_folder() + "/file")
        done = run(*command, env={"DURAMEN_BACKUP_RETAIN": "7d"})
        check(done.code == 0, done)
        must(*command, "--retain", "7d", code=2, says="--retain needs a directory")
        place = temp_folder()
        for _ in range(3):
            run("backup", "--node", node.http_address, "--dir", place, env={"DURAMEN_BACKUP_RETAIN": "1ms"})
        check(len(files(place, "backup")) == 3)


@labels("long")
def test_a_folder_that_takes_no_new_file_is_pruned() -> None:
    place = temp_folder()
    with Node(args=TINY) as node:
        for _ in range(3):
            duramen(node, "backup", "--dir", place)
        made = files(place, "backup")
        os.mkdir(place + "/duramen-next.partial")
        for span, left in (("1d", made), ("", made[1:])):
            done = run("backup", "--node", node.http_address, "--dir", place, "--keep", 2, env={"DURAMEN_BACKUP_RETAIN": span})
            check(done.code == 1 and files(place, "backup") == left, os.listdir(place))


main()
