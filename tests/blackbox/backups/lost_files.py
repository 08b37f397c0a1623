#!/usr/bin/env python3
"""`verify` proves what `restore --list` offers. A store that real runs have made is sound, wherever retention was killed.
Without any one of its files, the store offers and restores as much as before, or `verify` names the loss.

SEED replays the random steps."""

import contextlib
import json
import os
import random
import re
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import s3_servers  # noqa: E402
from backup_tools import TINY, listed, must, time_of  # noqa: E402
from lib import DURAMEN, Node, check, labels, main, run, take_seed, temp_folder  # noqa: E402
from redis_peers import Background, duramen, read, shipped  # noqa: E402
from released import V0_9, released  # noqa: E402

PLACE = "s3://bucket"
Store = dict[str, bytes]


def of_kind(store: Store, *kinds: str) -> list[str]:
    return sorted(name for name in list(store) if name.rpartition(".")[2] in kinds)


class History:
    """A node with a continuous backup into S3, and the steps that can happen to them."""

    def __init__(self, node: Node, s3: s3_servers.Mock, backup: Background) -> None:
        self.node, self.s3, self.backup = node, s3, backup
        self.program = DURAMEN  # makes the single backups

    def until_more(self, kind: str, command: tuple[object, ...] = ("INCR", "n")) -> None:
        newest = of_kind(self.s3.objects, kind)[-1:]
        self.backup.until(lambda: self.node.client().must(*command) and of_kind(self.s3.objects, kind)[-1:] > newest, kind)

    def write(self) -> None:
        self.until_more("log")

    def idle(self) -> None:
        self.until_more("idle", ("PING",))
        self.write()

    def full_backup(self, *flags: object) -> None:
        done = run("backup", "--node", self.node.http_address, "--dir", PLACE, *flags, program=self.program)
        check(done.code == 0 or "another backup" in done.err, done)

    def flush(self, *command: str) -> None:
        self.node.client().must_all([("SELECT", "orders"), ("MSET", *range(100 + 2 * len(self.s3.metadata)))])
        self.full_backup()
        self.write()
        self.node.client().must(*command or ["FLUSHALL"])
        self.write()

    def drop(self) -> None:
        self.flush("BUCKET", "DROP", "orders")
        self.node.client().must("BUCKET", "CREATE", "orders", "MODE", "leader")

    def stop(self) -> None:
        shipped(self.backup, self.node)
        self.backup.process.terminate()
        self.backup.ends(0, "")

    def restart(self) -> None:
        self.stop()
        self.backup.start()
        self.write()

    def downtime(self) -> None:
        """Only a full backup has a state from the middle of it."""
        self.backup.kill()
        time.sleep(2.1)
        self.full_backup()
        time.sleep(2.1)
        self.backup.start()
        self.write()

    def new_log(self) -> None:
        """The log cannot go on past a replaced quorum bucket."""
        path = temp_folder() + "/file"
        self.node.client().must_all([("SELECT", "votes"), ("SET", "k", 1)])
        shipped(self.backup, self.node)
        duramen(self.node, "backup", "--out", path)
        duramen(self.node, "restore", "--in", path, "--bucket", "votes", "--replace")
        shipped(self.backup, self.node)

    def retention(self, *flags: object) -> list[Store]:
        """Returns what a kill before each request of a round would leave, and what the whole round leaves."""
        stores: list[Store] = []
        self.s3.fault = lambda method, _: s3_servers.error(501, "NotImplemented") if method == "POST" else None
        self.s3.before = lambda method, *_: method in ("PUT", "DELETE") and stores.append(dict(self.s3.objects))
        self.full_backup(*flags)
        self.s3.before = lambda *_: None
        return stores + [dict(self.s3.objects)]


@contextlib.contextmanager
def history(*flags: object) -> Iterator[History]:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.page = 1000
        node.client().must_all([("BUCKET", "CREATE", "orders", "MODE", "leader"), ("BUCKET", "CREATE", "votes", "MODE", "quorum")])
        with Background(node, "backup", "--continuous", "--dir", PLACE, *flags) as backup:
            shipped(backup, node)
            yield History(node, s3, backup)


def in_folder(store: Store) -> str:
    folder = temp_folder()
    for name, content in store.items():
        with open(f"{folder}/{name}", "wb") as file:
            file.write(content)
    return folder


def offers_all(chain: Any, before: Any) -> bool:
    def has(span: Any) -> bool:
        return any(each["from"] <= span["from"] and span["to"] <= each["to"] for each in chain["spans"])

    return all(map(has, before["spans"])) and all(event in chain["events"] for event in before["events"])


def restores(place: str, chain: Any) -> list[int]:
    """Returns the number of keys at both ends of each span."""
    dry = ("restore", "--in", place, "--dry-run", "--allow-empty")
    return [int(re.findall(r"(\d+) keys", must(*dry, "--at", span[end]).out)[0]) for span in chain["spans"] for end in ("from", "to")]


def cannot_be_missed(store: Store) -> list[str]:
    """Returns the files without which the store is one that real runs leave, too."""
    backups, made = of_kind(store, "backup"), set(map(time_of, of_kind(store, "made")))
    plain = [name for name in backups if name + ".keep" not in store]
    # retention removes this one next; that of 0.9.0 shows itself by a later backup without a marker
    due = [name for name in plain[:1]
           if any(time_of(marker) <= time_of(name) < int(marker.split(".")[-2]) / 1000 for marker in of_kind(store, "removing"))
           or any(later > name and time_of(later) not in made for later in backups)]
    # the store has no log, or the command was stopped right after it had stored the backup
    return due + [name for name in plain if time_of(name) not in made]


def check_each_loss(store: Store, put: Callable[[Store], str]) -> int:
    """Returns how many losses were reported."""
    place = put(store)
    offered = json.loads(must("verify", place, "--json").out)["chains"][-1]
    check(listed(place) == offered, "the two commands differ", offered)
    keys, reported = restores(place, offered), 0
    for lost in sorted(set(store) - set(cannot_be_missed(store))):
        place = put({name: content for name, content in store.items() if name != lost})
        done = run("verify", place)
        if done.code == 0:
            left = listed(place)
            check(offers_all(left, offered), "the loss is not reported", lost, sorted(store), offered, left)
            if lost in of_kind(store, "backup", "log", "idle"):  # a restore reads no other file
                # the quorum bucket comes from the full backup alone
                check(restores(place, offered) == keys or lost.endswith(".backup"), "another state is restored", lost, sorted(store))
            continue
        # a marker names the last file of a log only by its position or time
        position = lost.rpartition("-")[2].split(".")[0]
        signs = [lost, "its full backup is missing", f".{position}.idle", f".{time_of(lost) * 1000:.0f}.end"]
        is_needless = lost.rpartition(".")[2] in ("made", "extra")
        is_named = any(sign in done.err for sign in signs) or lost.rpartition(".")[2] in ("removing", "end", "keep", "unkept")
        check(done.code == 3 and is_named and not is_needless, lost, sorted(store), done)
        reported += 1
    return reported


def test_each_loss_behind_a_kept_backup_and_a_marker() -> None:
    with history() as story:
        for step in (History.flush, History.full_backup, History.write, History.stop):
            step(story)
        stores = story.retention("--keep", 1)
    marked = [store for store in stores if of_kind(store, "removing")]
    check(of_kind(marked[0], "keep") and len(of_kind(stores[-1], "backup")) == 2, sorted(stores[-1]))
    for store in (marked[0], stores[-1]):
        check(check_each_loss(store, in_folder) >= 4, sorted(store))
    (keep,) = of_kind(stores[-1], "keep")  # the manual says to delete both files
    must("verify", in_folder({name: content for name, content in stores[-1].items() if not keep.startswith(name)}), says="sound")


@labels("long")
def test_each_loss_in_random_stores() -> None:
    def in_s3(store: Store) -> str:
        story.s3.objects = store
        return PLACE

    dice = random.Random(take_seed())
    steps = [History.flush, History.drop, History.idle, History.restart, History.downtime, History.new_log]
    stores: list[Store] = []
    with history(*dice.choice([(), ("--every", "5s")])) as story:
        for step in dice.sample(steps + [History.write, History.full_backup] * 2, len(steps) + 4):
            print(step.__name__)
            step(story)
            if dice.random() < 0.3:
                story.stop()
                killed = story.retention(*dice.choice([("--keep", 1), ("--keep", 2), ("--retain", "8s")]))
                stores += killed
                story.s3.objects = dict(dice.choice(killed))
                story.backup.start()
        story.stop()
        stores += story.retention("--keep", dice.choice([1, 2]))
        for store in stores:
            done = run("verify", in_folder(store))
            check(done.code == 0, sorted(store), done)
        for store, put in zip([*dice.sample(stores, 3), stores[-1]], (in_folder, in_s3) * 2):
            check_each_loss(store, put)


@labels("long")
def test_a_kept_backup_goes_while_an_earlier_removal_is_unfinished() -> None:
    with history() as story:
        for step in (History.flush, History.downtime, History.write, History.stop):
            step(story)
        killed = [store for store in story.retention("--keep", 1) if len(of_kind(store, "backup")) == 2][0]
        story.s3.objects = dict(killed)
        story.backup.start()
        story.flush()  # of more keys, so the first kept backup is due
        story.stop()
        stores = story.retention("--keep", 1)
    check(of_kind(killed, "removing") and of_kind(killed, "keep")[0] not in stores[-1], sorted(killed), sorted(stores[-1]))
    for store in stores:
        must("verify", in_folder(store), says="sound")


@labels("long")
def test_the_previous_release_shares_the_store() -> None:
    """Each of the two programs stores the log, makes the single backups and removes old files, and verifies."""
    older = released(V0_9)
    for writer, remover in ((DURAMEN, older), (older, DURAMEN), (older, older), (DURAMEN, DURAMEN)):
        with history() as story:
            story.stop()
            story.s3.objects.clear()
            story.backup.command[0], story.program = writer, remover
            story.backup.start()
            for step in (History.idle, History.flush, History.new_log, History.flush, History.full_backup, History.write):
                step(story)
            story.stop()
            stores = story.retention("--keep", 2) + story.retention("--keep", 1)
        for place in map(in_folder, stores):
            must("verify", place, says="sound")
        done = run("verify", in_folder(stores[0]), "--json", program=older)
        check(done.code == 0 and json.loads(done.out)["chains"] == [listed(in_folder(stores[0]))], done)


@labels("long")
def test_retention_between_any_two_requests_of_verify_is_no_loss() -> None:
    with history() as story:
        for step in (History.flush, History.full_backup, History.write, History.full_backup, History.write, History.stop):
            step(story)
        stores, s3 = story.retention("--keep", 1), story.s3
        s3.page = 3
        for is_gradual in (False, True):
            for first in range(30):
                future = iter([stores[0]] * first + stores * is_gradual)
                s3.before = lambda *_, future=future: setattr(s3, "objects", next(future, stores[-1]))  # type: ignore[misc]
                must("verify", PLACE, says="sound")


@labels("long")
def test_verify_beside_a_running_backup() -> None:
    with Node(args=TINY) as node, s3_servers.mock():
        for place in (temp_folder(), PLACE):
            node.client().must("MSET", *range(100))
            with Background(node, "backup", "--continuous", "--every", "1s", "--keep", 1, "--dir", place) as backup:
                shipped(backup, node)
                node.client().must("FLUSHALL")
                while read(backup.log).count(b": removed") < 10:
                    check(backup.process.poll() is None, read(backup.log))
                    node.client().must("INCR", "n")
                    must("verify", place, says="sound")


main()
