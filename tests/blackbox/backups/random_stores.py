#!/usr/bin/env python3
"""Builds a store of backups by random steps, and asks for random restores. Each must give the state that was asked for, or
refuse and leave its target unchanged. SEED replays the steps."""

import contextlib
import json
import os
import random
import shutil
import sys
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from backup_tools import TINY, files, stamp, time_of  # noqa: E402
from lib import Node, check, dump, main, run, take_seed, temp_folder  # noqa: E402
from redis_peers import Background, duramen, shipped  # noqa: E402

TEST_LABELS = ["long"]
MISS_S, RETAIN_S = 6.5, 25


class Source:
    """A cluster whose write number n sets the key n to the cluster's id, and its continuous backup."""

    def __init__(self, stack: contextlib.ExitStack, place: str) -> None:
        self.node, self.place = stack.enter_context(Node(args=TINY)), place
        self.id = json.loads(self.node.http("GET", "/status")[2])["cluster_id"][:8]
        self.writes: list[tuple[float, float]] = []  # when each was sent, and acknowledged
        self.promised: list[float] = []  # times that the cluster has called restorable
        self.write()
        flags = ("--every", "9s", "--retain", RETAIN_S, "--dir", place)
        self.backup = stack.enter_context(Background(self.node, "backup", "--continuous", *flags))
        self.catch_up()

    def write(self) -> None:
        sent = time.time()
        self.node.client().must("SET", len(self.writes), self.id)
        self.writes.append((sent, time.time()))

    def catch_up(self) -> None:
        if self.backup.process.poll() is not None:
            self.backup.start()
        self.promised.append(shipped(self.backup, self.node))

    def idle(self) -> None:
        time.sleep(MISS_S + 2)

    def gap(self) -> None:
        self.backup.kill()
        self.write()
        self.idle()

    def break_log(self) -> None:
        """The backup cannot go on from a damaged piece, so it begins a new log."""
        self.backup.kill()
        os.truncate([path for path in files(self.place, "log") if self.id in path][-1], 9)
        self.promised.clear()
        self.catch_up()

    def full_backup(self) -> None:
        duramen(self.node, "backup", "--dir", self.place, "--keep", 1, "--retain", RETAIN_S)


def restore(dice: random.Random, place: str, target: Node, flags: list[str]) -> dict[bytes, Any] | None:
    """Returns the restored keys, or None after a refusal."""
    client, data, way = target.client(), temp_folder() + "/data", dice.choice(["data", "cluster", "replace"])
    client.must_all([("FLUSHALL",)] + [("SET", "live", 1)] * (way == "replace"))
    before = dump(client), client.must("BUCKET", "LIST")
    where = ["--data", data] if way == "data" else ["--node", target.http_address] + ["--bucket", "0", "--replace"] * (way == "replace")
    done = run("restore", "--in", place, *where, *flags)
    if done.code != 0:
        check(done.code in (1, 3) and (dump(client), client.must("BUCKET", "LIST")) == before and not os.path.exists(data), flags, done)
        return None
    with Node(data=data, args=TINY) if way == "data" else contextlib.nullcontext(target) as node:
        return dict(dump(node.client()))


def check_state(keys: dict[bytes, Any], source: Source, earliest: float, latest: float) -> None:
    least, most = sum(done < earliest for _, done in source.writes), sum(sent <= latest for sent, _ in source.writes)
    check(keys == {b"%d" % n: (source.id.encode(), -1) for n in range(len(keys))} and least <= len(keys) <= most, keys, least, most)


def ask_at_random(dice: random.Random, whole: str, sources: list[Source], target: Node) -> bool:
    place, source = shutil.copytree(whole, temp_folder() + "/copy"), dice.choice(sources)
    for kind in dice.choices(["backup", "log", "idle"], k=dice.choice([0, 0, 1, 2, 5])):
        for path in dice.sample(files(place, kind), min(1, len(files(place, kind)))):
            os.remove(path)
    left = [path for kind in ("backup", "log") for path in files(place, kind)]
    moment = dice.uniform(min(map(time_of, left)) - 3, max(map(time_of, left)) + 12) if dice.random() < 0.7 else None
    names_cluster = dice.random() < 0.8
    keys = restore(dice, place, target, (["--at", stamp(moment)] if moment else []) + ["--cluster", source.id] * names_cluster)
    if keys is None:
        return False
    if not names_cluster:
        possible = [each for each in sources if any(each.id in path and time_of(path) <= (moment or time.time()) for path in left)]
        check(len(possible) == 1, "it has chosen between clusters")
        source = possible[0]
    stored = max(time_of(path) for path in left if source.id in path and time_of(path) <= (moment or time.time()))
    check_state(keys, source, max(stored - 0.5, (moment or 0) - MISS_S - 0.5), moment or time.time())  # a cut precedes its name
    return True


def test_random_restores_from_a_random_store() -> None:
    dice, place = random.Random(take_seed()), temp_folder()
    steps = [Source.catch_up] * 8 + [Source.full_backup, Source.gap, Source.break_log] * 2 + [Source.idle]
    with contextlib.ExitStack() as stack:
        sources, second = [Source(stack, place)], dice.randrange(len(steps))
        for number, step in enumerate(dice.sample(steps, len(steps)) + [Source.catch_up]):
            if number == second:
                sources.append(Source(stack, place))
            source = dice.choice(sources)
            source.write()
            step(source)
    horizon = time.time() - RETAIN_S
    with Node(args=TINY) as target:
        for source, moment in [(each, moment) for each in sources for moment in each.promised if moment > horizon]:
            keys = restore(dice, place, target, ["--cluster", source.id, "--at", stamp(moment)])
            check_state(keys or {}, source, moment, moment)
        results = [ask_at_random(dice, place, sources, target) for _ in range(100)]
    check(10 <= sum(results) <= 90, "too few restores, or too few refusals", sum(results))


main()
