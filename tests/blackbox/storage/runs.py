#!/usr/bin/env python3
"""A store that is larger than --memory gets sorted runs. Clients and operators see the same keys as without them."""

import contextlib
import itertools
import os
import random
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from backups.regroup_backup import back_up, metric, restored_folder, succeed  # noqa: E402
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import DURAMEN, Client, ConnectionLost, Node, RespError, check, eventually, labels, main, take_seed  # noqa: E402
from released import PREVIOUS, released  # noqa: E402
from storage.containers import LIMIT, cgroup  # noqa: E402

TEST_LABELS = ["disk"]

MEMORY = ("--memory", "16MiB")
CLUSTER_ARGS = (*MEMORY, *KEEP_LEADER)
ARGS = (*MEMORY, "--ranges", "2")
KEYS, SIZE, BATCH = 24000, 900, 200
ROUNDS_MAX = 5000


def info(client: Client, field: str) -> int:
    return int(client.must("INFO").decode().split(f"\n{field}:")[1].split()[0])


class Keys:
    """Writes keys at random, and knows what they hold."""

    def __init__(self, count: int = KEYS) -> None:
        self.count = count
        self.chance = random.Random(take_seed())
        self.noise = self.chance.randbytes(1 << 20)
        self.values: dict[bytes, int] = {}  # where each begins in the noise
        self.open: dict[bytes, int] = {}  # sent, and not acknowledged

    def value(self, start: int | None) -> bytes | None:
        return None if start is None else self.noise[start:start + SIZE]

    def write(self, client: Client, numbers: list[int] | range) -> None:
        self.open = {b"k%07d" % number: self.chance.randrange(len(self.noise) - SIZE) for number in numbers}
        client.must("MSET", *(word for key, start in self.open.items() for word in (key, self.value(start))))
        self.values.update(self.open)
        self.open = {}

    def load(self, client: Client) -> None:
        """In order, and with gaps for new keys."""
        for first in range(0, 2 * self.count, 2 * BATCH):
            self.write(client, range(first, first + 2 * BATCH, 2))

    def scatter(self, client: Client) -> None:
        self.write(client, self.chance.sample(range(2 * self.count), BATCH))

    def scatter_until(self, client: Client, field: str) -> None:
        """Until that figure of INFO has risen."""
        before = info(client, field)
        for _ in range(ROUNDS_MAX):
            self.scatter(client)
            before, previous = info(client, field), before
            if before > previous:
                return
        check(False, field, "does not rise")

    def delete(self, client: Client, count: int) -> None:
        keys = self.chance.sample(sorted(self.values), count)
        for first in range(0, count, BATCH):
            client.must("DEL", *keys[first:first + BATCH])
        for key in keys:
            del self.values[key]

    def compare(self, client: Client) -> None:
        for key, start in self.open.items():
            if client.must("GET", key) == self.value(start):
                self.values[key] = start
        self.open = {}
        check(client.must("DBSIZE") == len(self.values), "DBSIZE", client.must("DBSIZE"), len(self.values))
        cursor, scanned = client.must("SCAN", 0, "COUNT", 1000)
        while cursor != b"0":
            cursor, more = client.must("SCAN", cursor, "COUNT", 1000)
            scanned += more
        check(sorted(scanned) == sorted(self.values), "SCAN", sorted(set(scanned) ^ set(self.values))[:5])
        for first in range(0, len(scanned), BATCH):
            keys = scanned[first:first + BATCH]
            check(client.must("MGET", *keys) == [self.value(self.values[key]) for key in keys], "values from", keys[0])


def with_runs(client: Client, count: int = KEYS) -> Keys:
    keys = Keys(count)
    keys.load(client)
    keys.scatter_until(client, "sorted_runs")
    return keys


def crash_in_a_merge(node: Node, keys: Keys, crash: Callable[[], None]) -> None:
    """The figure rises with each step of a merge, and a checkpoint has several."""
    watcher, writer = node.client(), node.client()
    merged = info(watcher, "merged_entries")

    def write() -> None:
        with contextlib.suppress(ConnectionLost, OSError, RespError):
            while True:
                keys.scatter(writer)

    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    eventually(lambda: any(info(watcher, "merged_entries") > merged for _ in range(100)), what="a merge")
    crash()
    thread.join()


def stop_and_verify(node: Node) -> None:
    check(node.term() == 0)
    succeed("verify", node.data)


def test_kill9_during_merges_loses_nothing() -> None:
    with Node(args=ARGS) as node:
        keys = with_runs(node.client())
        for _ in range(20 if os.environ.get("DURAMEN_LONG") else 2):
            keys.delete(node.client(), 1000)
            crash_in_a_merge(node, keys, node.kill9)
            node.start()
            keys.compare(node.client())
        stop_and_verify(node)


def test_keys_in_runs_expire_and_are_flushed() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        keys = with_runs(client)
        doomed = keys.chance.sample(sorted(keys.values), 1000)
        client.must_all([("PEXPIRE", key, 2000) for key in doomed])
        stop_and_verify(node)  # the memtable no longer knows them
        client = node.start().client()
        check(info(client, "sorted_runs") > 0)
        for key in doomed:
            del keys.values[key]
        eventually(lambda: client.must("DBSIZE") == len(keys.values), what="active expiry")
        keys.compare(client)
        client.must("FLUSHDB")
        keys.values.clear()
        keys.scatter(client)
        keys.compare(client)
        stop_and_verify(node)
        client = node.start().client()
        keys.compare(client)
        check(info(client, "sorted_runs") == 0)


def test_a_backup_during_merges_has_one_moment() -> None:
    """One client writes, so the backup must have the keys as they were after one of its commands."""
    with Node(args=ARGS) as node, ThreadPoolExecutor() as pool:
        client = node.client()
        keys = with_runs(client)
        keys.delete(client, 1000)
        keys.scatter_until(client, "merged_entries")
        then, batches = dict(keys.values), []
        backup = pool.submit(back_up, node)
        while not backup.done():
            numbers = keys.chance.sample(range(2 * KEYS), BATCH)
            keys.write(client, numbers)
            batches.append({key: keys.values[key] for key in (b"k%07d" % number for number in numbers)})
            client.must("SELECT", 1)
            client.must_all([("SET", "batches", len(batches)), ("SELECT", 0)])
        with Node(data=restored_folder(backup.result()), args=ARGS) as copy:
            client = copy.client()
            done = int(client.must_all([("SELECT", 1), ("GET", "batches"), ("SELECT", 0)])[1] or 0)
            for batch in batches[:done]:
                then.update(batch)
            keys.values, keys.open = then, batches[done] if done < len(batches) else {}
            keys.compare(client)


@labels("long")
def test_compact_merges_the_runs_and_gives_their_space_back() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        keys = with_runs(client, 4 * KEYS)
        file = os.path.join(node.data, "db", "data.mdb")
        full = os.stat(file).st_blocks
        deleted = len(keys.values) * 9 // 10
        keys.delete(client, deleted)
        succeed("compact", "--node", node.http_address)
        check(info(client, "sorted_runs") == 0 and info(client, "merge_backlog") == 0)
        check((full - os.stat(file).st_blocks) * 512 > 0.8 * deleted * SIZE, "blocks", full, os.stat(file).st_blocks)
        keys.compare(client)
        stop_and_verify(node)


@labels("long")
def test_a_long_script_sees_one_state_while_a_merge_goes_on() -> None:
    script = """local first, began = redis.call('mget', unpack(KEYS)), os.clock()
        while os.clock() - began < 2 do
            for i, value in ipairs(redis.call('mget', unpack(KEYS))) do assert(value == first[i]) end
            assert(redis.call('exists', redis.call('randomkey')) == 1)
        end
        return redis.call('dbsize')"""
    with Node(args=ARGS) as node:
        keys = with_runs(node.client())
        keys.delete(node.client(), 1000)
        keys.scatter_until(node.client(), "merged_entries")
        check(node.client(60).must("EVAL", script, BATCH, *keys.chance.sample(sorted(keys.values), BATCH)) == len(keys.values))
        keys.compare(node.client())
        stop_and_verify(node)


@labels("long")
def test_a_new_replica_gets_the_keys_of_runs() -> None:
    with Cluster(3, ranges=2, args=CLUSTER_ARGS) as cluster:
        keys = with_runs(cluster.client())
        keys.delete(cluster.client(), 1000)
        leader = cluster.leader_of("k0000000")
        keys.scatter_until(leader.client(), "merged_entries")
        keys.scatter_until(leader.client(), "sorted_runs")
        new = next(node for node in cluster if node is not leader)
        new.kill9()
        new.wipe()
        eventually(lambda: leader.run("member", "replace", new.name).code == 0, what="member replace")
        new.member, new.join = False, [leader.peer]
        new.start()
        for _ in range(100):
            keys.scatter(leader.client())
        cluster.settle()
        succeed("leader", "transfer", new.name, "--node", new.http_address)
        eventually(lambda: cluster.leader_of("k0000000") is new, what="the transfer")
        keys.compare(new.client())
        stop_and_verify(new)


@labels("long")
def test_dbsize_is_exact_where_checkpoints_guess() -> None:
    """They do so once the store has half of the container's memory."""
    with contextlib.ExitStack() as stack:
        wrappers = {i: stack.enter_context(cgroup(str(i))).wrapper for i in range(3)}
        cluster = stack.enter_context(Cluster(3, ranges=2, args=CLUSTER_ARGS, wrappers=wrappers))
        leader = cluster.leader_of("k0000000")
        follower = next(node for node in cluster if node is not leader)
        keys = with_runs(leader.client(), LIMIT * 5 // 8 // SIZE)
        script = ("EVAL", "return redis.call('dbsize')", 0)
        for node, command in itertools.product((follower, leader), (("DBSIZE",), script)):
            stop_and_verify(leader)  # it forgets that somebody has wanted counts
            leader.start()
            cluster.settle()
            for _ in range(4):
                keys.scatter_until(leader.client(), "sorted_runs")
            check(node.client().must(*command) == len(keys.values), node.name, command)
        keys.compare(follower.client())


@labels("long")
def test_an_upgrade_makes_no_run_until_all_nodes_can_read_it() -> None:
    with Cluster(0, ranges=2, args=CLUSTER_ARGS, settle=False) as cluster:
        for _ in range(3):
            node = cluster.add(start=False)
            node.program = released(PREVIOUS)
            node.start()
        cluster.settle()
        eventually(lambda: cluster.client().cmd("SADD", "k", 1) == 1, what="the level")
        cluster.client().must("DEL", "k")
        keys = Keys()
        keys.load(cluster.client())

        def run_program(member: Node, program: str) -> None:
            check(member.term() == 0)
            member.program = program
            member.start()
            cluster.settle()

        for node in cluster[:2]:
            run_program(node, DURAMEN)
        checkpoints = metric(cluster[0], "checkpoints_total")
        while metric(cluster[0], "checkpoints_total") < checkpoints + 4:
            keys.scatter(cluster.client())
            check(info(cluster.client(), "sorted_runs") + info(cluster.client(), "merged_entries") == 0)
        run_program(cluster[0], released(PREVIOUS))
        keys.compare(cluster.client())
        for node in cluster[0], cluster[2]:
            run_program(node, DURAMEN)
        for node in cluster:
            keys.scatter_until(node.client(), "merged_entries")
        keys.compare(cluster.client())
        for node in cluster:
            stop_and_verify(node)


def test_a_scan_ends_before_the_renewed_keys_of_another_database() -> None:
    with Node(args=(*MEMORY, "--ranges", "1", "--initial-layout", "spread")) as node, node.client() as first, node.client() as second:
        second.must("SELECT", 1)
        keys = with_runs(second)
        second.must("SET", "a", "x" * SIZE)
        first.must("SET", "only", "one")
        keys.scatter_until(second, "sorted_runs")
        keys.scatter_until(second, "sorted_runs")
        second.must("EXPIRE", "a", 9000)
        check(first.must("KEYS", "*") == [b"only"])


if __name__ == "__main__":
    main()
