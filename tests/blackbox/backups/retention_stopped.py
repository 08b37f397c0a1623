#!/usr/bin/env python3
"""Retention that stops half way, by a kill or at a locked object: `verify` finds no damage, and a later round goes on."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import s3_servers  # noqa: E402
from backup_tools import TINY, must  # noqa: E402
from lib import Node, check, main  # noqa: E402
from redis_peers import Background, duramen, shipped  # noqa: E402

TEST_LABELS = ["long"]

PLACE = "s3://bucket/prefix"


def stored(s3: s3_servers.Mock, kind: str) -> list[str]:
    return sorted(key for key in list(s3.objects) if key.endswith("." + kind))


def make_chain(node: Node, s3: s3_servers.Mock, backups: int) -> None:
    """Stores full backups with log segments after each, and stops the continuous backup."""
    with Background(node, "backup", "--continuous", "--every", "2s" if backups > 1 else "1h", "--dir", PLACE) as backup:
        backup.until(lambda: node.client().must("INCR", "n") and len(stored(s3, "backup")) >= backups, "the full backups")
        shipped(backup, node)
        backup.process.terminate()
        backup.ends(0, "")


def write_segments(backup: Background, node: Node, s3: s3_servers.Mock, count: int) -> list[str]:
    before = len(stored(s3, "log"))
    backup.until(lambda: node.client().must("INCR", "n") and len(stored(s3, "log")) >= before + count, "the log segments")
    return stored(s3, "log")[before:]


def refuse_batches(method: str, target: str) -> s3_servers.Answer | None:
    return s3_servers.error(501, "NotImplemented") if method == "POST" and "delete=" in target else None


def states_of_a_round(node: Node, s3: s3_servers.Mock) -> list[dict[str, bytes]]:
    """Runs a backup with --keep 1, and returns what a kill before each of its removals would leave."""
    states: list[dict[str, bytes]] = []
    s3.fault = refuse_batches
    s3.before = lambda method, target, _: states.append(dict(s3.objects)) if method == "DELETE" else None
    duramen(node, "backup", "--dir", PLACE, "--keep", 1)
    s3.before = lambda *_: None
    check(len(states) >= 5, list(s3.objects))
    return states


def must_miss(s3: s3_servers.Mock, state: dict[str, bytes], lost: str) -> None:
    s3.objects = {key: value for key, value in state.items() if key != lost}
    must("verify", PLACE, code=3, says="is missing")


def must_leave_one_backup(node: Node, s3: s3_servers.Mock) -> None:
    duramen(node, "backup", "--dir", PLACE, "--keep", 1)
    check(len(s3.objects) == 1, list(s3.objects))


def test_a_kill_before_any_removal_leaves_a_sound_store() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 2)
        for state in states_of_a_round(node, s3):
            s3.objects = state
            must("verify", PLACE, says="sound")
            must_leave_one_backup(node, s3)


def make_chain_with_drop(node: Node, s3: s3_servers.Mock) -> list[str]:
    """Returns the backup from before a drop in size, and two segments of its log. Retention keeps them."""
    node.client().must_all([("SET", i, i) for i in range(100)])
    with Background(node, "backup", "--continuous", "--dir", PLACE) as backup:
        shipped(backup, node)
        kept = stored(s3, "backup") + write_segments(backup, node, s3, 2)
        node.client().must("FLUSHALL")
        shipped(backup, node)
    make_chain(node, s3, 3)
    return kept


def test_a_kill_leaves_a_sound_store_behind_a_backup_from_before_a_drop() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        kept = make_chain_with_drop(node, s3)
        states = states_of_a_round(node, s3)
        check(len(stored(s3, "keep")) == 1, list(s3.objects))
        whole, segments = s3.objects, stored(s3, "log")
        for lost in segments[segments.index(kept[1]):]:
            must_miss(s3, whole, lost)
        for state in [*states, whole]:
            for lost in [*kept, segments[-1]]:
                must_miss(s3, state, lost)
            s3.objects = state
            must("verify", PLACE, says="sound")
            duramen(node, "backup", "--dir", PLACE, "--keep", 1)
            must("verify", PLACE, says="sound")
            check(stored(s3, "log") == segments and not stored(s3, "removing"), list(s3.objects))


def test_a_kill_leaves_a_sound_store_if_the_backup_from_before_a_drop_has_no_log() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        node.client().must_all([("SET", i, i) for i in range(100)])
        duramen(node, "backup", "--dir", PLACE)
        node.client().must("FLUSHALL")
        make_chain(node, s3, 4)
        for state in states_of_a_round(node, s3):
            s3.objects = state
            must("verify", PLACE, says="sound")


def test_a_kill_leaves_a_sound_store_when_the_backup_from_before_a_drop_goes() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        old = make_chain_with_drop(node, s3)[0]
        node.client().must_all([("SET", i, i) for i in range(100)])
        duramen(node, "backup", "--dir", PLACE, "--keep", 1)
        del s3.objects[old + ".keep"]
        for state in states_of_a_round(node, s3):
            s3.objects = state
            must("verify", PLACE, says="sound")
        must_leave_one_backup(node, s3)


def test_segments_are_removed_as_their_locks_end() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 3)
        segments = stored(s3, "log")
        s3.fault = refuse_batches
        for first_locked in segments[1:]:
            s3.is_locked = first_locked.__le__
            duramen(node, "backup", "--dir", PLACE, "--keep", 1, says="when its lock has ended")
            must("verify", PLACE, says="sound")
            # a locked backup keeps the segment that was cut while it was made
            check(len([key for key in stored(s3, "log") if key < min(first_locked, stored(s3, "backup")[0])]) == 0, list(s3.objects))
        check(len(stored(s3, "log")) < len(segments))


def test_a_legal_hold_keeps_only_its_segment() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 3)
        whole, held = s3.objects, stored(s3, "log")[1]
        for fault in (s3.fault, refuse_batches):
            s3.objects, s3.fault, s3.is_locked = dict(whole), fault, held.__eq__
            duramen(node, "backup", "--dir", PLACE, "--keep", 1, says="when its lock has ended")
            must("verify", PLACE, says="sound")
            check(stored(s3, "log") == [held], list(s3.objects))
            s3.is_locked = lambda _: False
            must_leave_one_backup(node, s3)


def test_a_segment_that_cannot_be_removed_keeps_no_other() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 2)
        first = stored(s3, "log")[0]
        denied = s3_servers.error(403, "AccessDenied")
        s3.fault = lambda method, target: denied if method == "DELETE" and first in target else refuse_batches(method, target)
        for _ in range(2):
            duramen(node, "backup", "--dir", PLACE, "--keep", 1, code=1, says="cannot be removed")
            must("verify", PLACE, says="sound")
            check(stored(s3, "log") == [first] and len(stored(s3, "removing")) == 1, list(s3.objects))


def test_a_locked_marker_is_no_obstacle() -> None:
    """All due files are unlocked, as with a lock that is shorter than the retention."""
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 2)
        s3.is_locked = lambda key: key.endswith(".removing")
        for _ in range(2):
            check("stays" not in duramen(node, "backup", "--dir", PLACE, "--keep", 1).err)
            must("verify", PLACE, says="1 full backups, 0 log segments")
        s3.is_locked = lambda _: False
        must_leave_one_backup(node, s3)


def test_a_locked_marker_hides_no_loss_of_a_later_backup() -> None:
    """Another process makes the later backups, so all segments name the first one as their base."""
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.is_locked = lambda key: key.endswith(".removing")
        with Background(node, "backup", "--continuous", "--dir", PLACE) as backup:
            shipped(backup, node)
            for _ in range(2):
                write_segments(backup, node, s3, 2)
                duramen(node, "backup", "--dir", PLACE, "--keep", 2)
        check(len(stored(s3, "removing")) == 1, list(s3.objects))
        must("verify", PLACE, says="2 full backups")
        must_miss(s3, s3.objects, stored(s3, "backup")[0])


def test_the_marker_stays_after_a_removal_with_an_unknown_outcome() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 2)
        first = stored(s3, "backup")[0]
        s3.fault = lambda method, target: s3_servers.error(500, "InternalError") if method == "DELETE" and first in target else None
        duramen(node, "backup", "--dir", PLACE, "--keep", 1, code=1, says="cannot be removed")
        del s3.objects[first]
        must("verify", PLACE, says="sound")


def test_a_higher_keep_after_a_kill_leaves_a_sound_store() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain_with_drop(node, s3)
        for state in states_of_a_round(node, s3):
            s3.objects = dict(state)
            duramen(node, "backup", "--dir", PLACE, "--keep", 100)
            must("verify", PLACE, says="sound")
            check(all(key in s3.objects or key.endswith(".removing") for key in state), list(s3.objects))


def test_a_loss_is_damage_after_a_kill_and_a_higher_keep() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 2)
        s3.objects = states_of_a_round(node, s3)[0]
        duramen(node, "backup", "--dir", PLACE, "--keep", 100)
        whole = s3.objects
        for lost in (stored(s3, "backup")[0], stored(s3, "log")[-2]):
            must_miss(s3, whole, lost)


def test_a_last_segment_that_was_cut_as_a_backup_began_is_no_damage() -> None:
    """A backup is named when it starts, and reaches its consistent point later."""
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        make_chain(node, s3, 1)
        last, old = stored(s3, "log")[-1], set(s3.objects)
        node.client().must("INCR", "n")
        duramen(node, "backup", "--dir", PLACE)
        made = stored(s3, "backup")[-1]
        check(made not in old)
        s3.objects[last.rsplit(".", 2)[0] + ".backup"] = s3.objects.pop(made)
        s3.fault = lambda method, target: s3_servers.error(403, "QuotaExceeded") if method == "PUT" else None
        for marker in stored(s3, "extra"):
            del s3.objects[marker]
        duramen(node, "backup", "--dir", PLACE, "--keep", 1, code=1, says="is full")
        must("verify", PLACE, says="1 full backups, 1 log segments")


main()
