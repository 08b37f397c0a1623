#!/usr/bin/env python3
"""A plain write reads nothing from disk, and still removes the pages and chores of the key that it overwrites."""

import os
import sys
import tempfile

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from backups.regroup_backup import FAR, back_up, metric, restored_folder, set_layout, succeed  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import DURAMEN, Client, Node, check, eventually, labels, main, run, temp_folder  # noqa: E402
from released import PREVIOUS, released  # noqa: E402
from storage.cold_reads import page_out  # noqa: E402

TEST_LABELS = ["disk"]

ARGS = ("--scrub", "no", "--ranges", "2")  # the scrub would delete the pages that leak
ITEMS = [b"%0100d" % i for i in range(40)]
COMPLETE = "index of large values is complete"


def owners(name: str) -> dict[str, list[tuple[object, ...]]]:
    """The commands that make a key of each kind that has pages or a chore."""
    kinds: dict[str, list[tuple[object, ...]]] = {
        "list": [("RPUSH", *ITEMS)],
        "set": [("SADD", *ITEMS)],
        "zset": [("ZADD", *(word for item in ITEMS for word in (1, item)))],
        "stream": [("XADD", "*", "field", item) for item in ITEMS],
        "string": [("SETRANGE", 20000, "x"), ("SETRANGE", 0, "x" * 2000)],
        "fields": [("HSET", "field", 1), ("HPEXPIREAT", FAR, "FIELDS", 1, "field")],
    }
    return {name + kind: [(words[0], name + kind, *words[1:]) for words in commands] for kind, commands in kinds.items()}


def add_owners(client: Client, name: str) -> list[str]:
    made = owners(name)
    client.must_all([command for commands in made.values() for command in commands])
    return list(made)


def add_strings(client: Client, count: int) -> None:
    for first in range(0, count, 1000):
        client.must("MSET", *(word for i in range(first, first + 1000) for word in (f"k{i}", os.urandom(200))))


def to_store(node: Node) -> None:
    check(node.term() == 0)
    succeed("verify", node.data)
    node.start()


def overwrite_all(node: Node, *others: Node) -> None:
    """Nothing may be left of what the keys of database 0 have owned."""
    client = node.client()
    check(metric(node, "collection_parts") > 0 and metric(node, "collection_chores") > 0)
    client.must_all([("SET", key, 1) for key in client.must("KEYS", "*") if not key.startswith(b"k")])
    for each in node, *others:
        eventually(lambda each=each: metric(each, "collection_parts") + metric(each, "collection_chores") == 0,  # type: ignore[misc]
                   what="the removal of all pages and chores")


def pages_read(node: Node) -> int:
    with open(f"/proc/{node.pid}/io", encoding="ascii") as file:
        return int(dict(line.split(": ") for line in file)["read_bytes"]) // 4096


def check_plain_writes(node: Node, keys: int) -> None:
    """Each kind of write goes to 200 leaves of the store, with new keys, which the row cache cannot have."""
    client = node.client()
    writes = {
        "SET": lambda key: client.must("SET", key, 1),
        "SETEX": lambda key: client.must("SETEX", key, 10000, 1),
        "MSET": lambda key: client.must("MSET", key, 1, key + "!", 2),
        "SET PX": lambda key: client.must("SET", key, 1, "PX", 10**7),
        "EXEC": lambda key: client.must_all([("MULTI",), ("SET", key, 1), ("EXEC",)]),
    }
    for first, (kind, write) in enumerate(writes.items()):
        page_out(node)
        before = pages_read(node)
        for i in range(first, keys, keys // 200):
            write(f"k{i}{kind}")
        check(pages_read(node) - before < 40, kind, "has read", pages_read(node) - before, "pages")


def test_plain_writes_read_nothing() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        add_strings(client, 20000)
        add_owners(client, "some ")
        for kind in "list", "fields":
            client.must_all([command for i in range(5000) for command in owners(f"many {i} ")[f"many {i} {kind}"]])
        to_store(node)
        check_plain_writes(node, 20000)
        page_out(node)
        overwrite_all(node)


@labels("long")
def test_keys_that_came_in_other_ways() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        add_owners(client, "long " * 200)
        for key in add_owners(client, "a "):
            client.must_all([("COPY", key, "copied " + key), ("RESTORE", "restored " + key, 0, client.must("DUMP", key)),
                             ("RENAME", key, "renamed " + key), ("MOVE", "copied " + key, 1)])
        client.must("SELECT", 2)
        add_owners(client, "swapped ")
        client.must_all([("SWAPDB", 2, 1), ("SELECT", 0)])
        to_store(node)
        client = node.client()
        for database in 1, 2:
            client.must("SELECT", database)
            client.must_all([("MOVE", key, 0) for key in client.must("KEYS", "*")])
        to_store(node)
        overwrite_all(node)


@labels("long")
def test_regrouped_and_restored_keys() -> None:
    with Node(args=ARGS) as node, Node(args=ARGS) as target:
        add_owners(node.client(), "")
        set_layout(node.client(), "SPREAD")
        file = back_up(node)
        succeed("restore", "--in", file, "--node", target.http_address)
        with Node(data=restored_folder(file), args=ARGS) as copy:
            for each in node, target, copy:
                to_store(each)
                overwrite_all(each)


@labels("long")
def test_a_store_of_the_previous_release_converts() -> None:
    """So does one that the previous release's command has restored from an upgraded node's backup."""
    node = Node(args=ARGS, start=False)
    node.program = released(PREVIOUS)
    with node.start():
        add_strings(node.client(), 20000)
        add_owners(node.client(), "old ")
        check(node.term() == 0)
        node.program = DURAMEN
        node.start()
        file, folder = os.path.join(temp_folder(), "backup"), os.path.join(temp_folder(), "data")
        for words in ("backup", "--out", file, "--node", node.http_address), ("restore", "--in", file, "--data", folder):
            check(run(*words, program=released(PREVIOUS)).code == 0, words)
        with Node(data=folder, args=ARGS) as copy:
            for each in node, copy:
                eventually(lambda each=each: COMPLETE in each.stderr(), what="the conversion")  # type: ignore[misc]
                to_store(each)
                check_plain_writes(each, 20000)
                overwrite_all(each)


@labels("long")
def test_an_upgrade_with_a_failover_and_a_new_replica() -> None:
    with Cluster(0, ranges=2, args=ARGS[:2], settle=False) as cluster:
        for _ in range(3):
            node = cluster.add(start=False)
            node.program = released(PREVIOUS)
            node.start()
        cluster.settle()
        eventually(lambda: cluster.client().cmd("SADD", "k", 1) == 1, what="the level")
        add_strings(cluster.client(), 200000)
        add_owners(cluster.client(), "before ")

        def run_program(member: Node, program: str) -> None:
            check(member.term() == 0)
            member.program = program
            member.start()
            cluster.settle()

        for step, program in enumerate((DURAMEN, released(PREVIOUS), DURAMEN)):  # it may go back until all are upgraded
            run_program(cluster[0], program)
            add_owners(cluster.client(), f"mixed {step} ")
            check(COMPLETE not in cluster[0].stderr())
        run_program(cluster[1], DURAMEN)
        run_program(cluster[2], DURAMEN)
        leader = cluster.leader_of("k")
        leader.kill9()
        survivor = next(node for node in cluster if node is not leader)
        cluster.wait_writable(survivor)
        add_owners(survivor.client(), "after ")
        leader.wipe()
        eventually(lambda: survivor.run("member", "replace", leader.name).code == 0, what="member replace")
        leader.member, leader.join = False, [survivor.peer]
        leader.start()
        cluster.settle()
        for node in cluster:
            to_store(node)
            cluster.settle()
        succeed("leader", "transfer", leader.name, "--node", leader.http_address)
        overwrite_all(leader, *cluster)


if __name__ == "__main__":
    tempfile.tempdir = "/var/tmp"  # a file system in memory would have all pages there
    main()
