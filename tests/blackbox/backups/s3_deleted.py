#!/usr/bin/env python3
"""Backups behind the delete markers of a versioned bucket, which is all that Object Lock keeps of them."""

import contextlib
import os
import sys
from collections.abc import Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import s3_servers  # noqa: E402
from backup_tools import TINY, listed, must, restored, stamp, time_of  # noqa: E402
from lib import Node, check, labels, main, run  # noqa: E402
from redis_peers import Background, duramen, shipped  # noqa: E402

PLACE = "s3://bucket/prefix"


@contextlib.contextmanager
def three_backups() -> Iterator[tuple[Node, s3_servers.Mock, list[str]]]:
    """The backups have one, two and three keys."""
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.is_versioned = True
        for key in "abc":
            node.client().must("SET", key, 1)
            duramen(node, "backup", "--dir", PLACE)
        yield node, s3, sorted(s3.objects)


def must_restore(keys: int, *flags: str, place: str = PLACE) -> str:
    """Returns the notes."""
    return str(must("restore", "--in", place, "--dry-run", *flags, says=f" {keys} keys").err)


def test_deleted_backups_are_restored() -> None:
    with three_backups() as (_, s3, names):
        s3.delete(names[2])
        check("--deleted yes" in must_restore(2) and must_restore(2, "--deleted", "no") == "", "a deletion may be deliberate")
        check("--deleted yes" in must("verify", PLACE, says="2 full backups").err)
        must_restore(3, "--deleted", "yes")
        must_restore(3, "--at", stamp(time_of(names[2]) + 1))
        s3.objects[names[2]] = b"ransom note"
        for name in names * 2:
            s3.delete(name)
        with restored(PLACE) as client:
            check(client.must("DBSIZE") == 3)
        must_restore(1, place="s3://bucket/" + names[0])
        must("verify", "s3://bucket/" + names[2], says=" 3 keys")
        must("restore", "--in", PLACE, "--list", says="3 full backups")
        must("verify", PLACE, code=3, says="--deleted yes")
        must("verify", PLACE, "--deleted", "yes", says="3 full backups")
        check(not s3.objects, "the commands have changed the bucket")


def test_what_retention_has_deleted_raises_no_alarm() -> None:
    with three_backups() as (node, s3, names):
        node.client().must("SET", "d", 1)
        duramen(node, "backup", "--dir", PLACE, "--keep", 2)
        duramen(node, "backup", "--dir", PLACE, "--keep", 3)
        check([len(s3.history.get(name, [])) for name in names] == [2, 2, 0], "each is removed once")
        targets: list[str] = []
        s3.before = lambda method, target, fields: targets.append(target)
        check(must("verify", PLACE, says="3 full backups").err == "" and must_restore(4) == "")
        check(all("key-marker" in target for target in targets if "versions" in target), "all versions were listed", targets)
        must("restore", "--in", PLACE, "--list", says="--deleted yes")
        must_restore(2, "--at", stamp(time_of(names[2]) - 0.001))
        s3.delete(names[2])
        s3.objects[names[0]] = s3.history[names[0]][0] or b""
        must_restore(3, "--at", stamp(time_of(sorted(s3.objects)[1]) - 0.001), "--allow-older")


def test_the_deleted_backups_of_another_cluster_are_left_alone() -> None:
    with three_backups() as (_, s3, names), Node(args=TINY) as other:
        duramen(other, "backup", "--dir", PLACE)
        (foreign,) = set(s3.objects) - set(names)
        s3.delete(foreign)
        check(must_restore(3) == "" and must("verify", PLACE).err == "")
        must_restore(0, "--cluster", foreign[-15:-7])


def test_a_service_or_policy_without_versions() -> None:
    with three_backups() as (_, s3, names):
        s3.delete(names[2])
        for answer in (s3_servers.error(403, "AccessDenied"), s3_servers.error(501, "NotImplemented"),
                       (200, b"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>", {})):
            s3.fault = lambda method, target: answer if "versions" in target else None
            check(must_restore(2) == "" and must("verify", PLACE).err == "")
            must("restore", "--in", "s3://bucket/" + names[2], "--dry-run", code=1, says="NoSuchKey")
        answer = s3_servers.error(403, "AccessDenied")
        must("restore", "--in", PLACE, "--dry-run", "--deleted", "yes", code=1, says="cannot be listed")
        must("restore", "--in", PLACE + "/empty", "--dry-run", code=1, says="the deleted files of")


@labels("long")
def test_a_deleted_log_undoes_a_flush() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.is_versioned = True
        with Background(node, "backup", "--continuous", "--dir", PLACE) as backup:
            for command in [("SET", key, 1) for key in "abc"] + [("FLUSHDB",), ("SET", "d", 1)]:
                shipped(backup, node)
                node.client().must(*command)
            shipped(backup, node)
        whole, flush = dict(s3.objects), listed(PLACE)["events"][0]["id"]
        for lost in [[name] for name in whole] + [list(whole)]:
            s3.objects, s3.history = dict(whole), {}
            for name in lost:
                s3.delete(name)
            must_restore(1, "--deleted", "yes")
            must_restore(3, "--before", flush)
            must("verify", PLACE, "--deleted", "yes", says="sound")
            if lost[0].endswith((".log", ".backup")) and lost != [min(whole)]:
                check("--deleted yes" in run("verify", PLACE).err, lost)


main()
