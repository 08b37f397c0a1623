#!/usr/bin/env python3
"""This build and the previous release work together: as members of one cluster, and as command and node."""

import os
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from backups.regroup_backup import back_up, contents, fill, layout, set_layout  # noqa: E402
from cluster import Cluster, ClusterNode  # noqa: E402
from lib import DURAMEN, Node, check, eventually, main, run, temp_folder  # noqa: E402
from released import PREVIOUS, released  # noqa: E402

TEST_LABELS = ["long"]


def must(program: str, *words: object) -> str:
    done = run(*words, program=program)
    check(done.code == 0, program, words, done)
    return str(done.out)


def restored(program: str, place: str) -> Node:
    node = Node(data=os.path.join(temp_folder(), "data"), start=False)
    must(program, "verify", place)
    must(program, "restore", "--in", place, "--data", node.data)
    node.program = program
    return node.start()


def use_features(one: Node, other: Node, name: str) -> None:
    """Each feature is used through one node, and its result is seen through the other."""
    writer, reader = one.client(), other.client()
    with other.client() as waiter, other.client() as subscriber:
        subscriber.must("SUBSCRIBE", name)
        waiter.send("BLPOP", name, 0)
        writer.must("RPUSH", name, "job")
        writer.must("PUBLISH", name, "news")
        check(waiter.read()[1] == b"job" and subscriber.read()[2] == b"news")
        for client in (reader, writer):
            client.must("EVAL", "redis.call('PUBLISH', KEYS[1], 'script')", 1, name)
            check(client.pipeline([("MULTI",), ("EXISTS", name), ("PUBLISH", name, "exec"), ("EXEC",)])[-1] == [0, 1])
            check([subscriber.read()[2] for _ in range(2)] == [b"script", b"exec"])
    digest = writer.must("SCRIPT", "LOAD", f"return redis.call('INCR', KEYS[1]) -- {name}")
    for client in (reader, writer):
        check(client.must("DURAMEN.ONCE", name, 1, "INCR", name) == 1)
    check(reader.must("EVALSHA", digest, 1, name) == 2)
    check(writer.must("WAIT", 1, 0) == 1 and writer.must("CONFIG", "SET", "script-timeout", "1min") == "OK")
    writer.must("ACL", "SETUSER", name, "on", ">secret")
    other.client().must("AUTH", name, "secret")
    for mode in ("leader", "directory", "quorum", "gossip"):
        writer.must("BUCKET", "CREATE", name + mode, "MODE", mode)
        for client in (writer, reader):
            client.must("SELECT", name + mode)
        writer.must("SET", "key", mode)
        eventually(lambda mode=mode: reader.must("GET", "key") == mode.encode(), what=f"the write in mode {mode}")
        if mode != "directory":
            reader.must("FLUSHDB")
            eventually(lambda: writer.must("GET", "key") is None, what=f"the flush in mode {mode}")


def check_mixed(programs: list[str]) -> None:
    with Cluster(0, ranges=4, settle=False) as cluster:
        for program in programs:
            node = cluster.add(start=False)
            node.program = program
            node.start()
        cluster.settle()
        use_features(cluster[0], cluster[1], "there")
        use_features(cluster[1], cluster[0], "back")
        fill(cluster.client(0))
        expected = contents(cluster.client(1))
        for node, other, wish in ((cluster[0], cluster[1], "TOGETHER"), (cluster[1], cluster[0], "SPREAD")):
            set_layout(node.client(), wish)
            with restored(other.program, back_up(node)) as copy:
                check(contents(copy.client()) == expected, wish)
            node.kill9()
            cluster.wait_writable(other)
            found = contents(other.client())
            check(all(found[key] == value for key, value in expected.items()), "after the loss of", node.program)
            expected = found
            node.start()
            cluster.settle()
        cluster.caught_up()
        check(not any("differs" in node.stderr() for node in cluster), "the replicas are equal")


def test_one_new_member() -> None:
    check_mixed([released(PREVIOUS), DURAMEN, released(PREVIOUS)])


def test_one_old_member() -> None:
    """The old one is the founder, because a new founder would at once use a protocol that the old one lacks."""
    check_mixed([released(PREVIOUS), DURAMEN, DURAMEN])


def test_new_replicas_get_compressed_values_before_and_after_the_upgrade() -> None:
    values = {b"%d" % i: b'{"user":%d,"plan":"team","theme":"dark"}' % i * 10 for i in range(40000)}
    plain_bytes = sum(map(len, values.values()))

    def copy(source: ClusterNode, target: ClusterNode, program: str) -> float:
        """Starts a new node, and returns the bytes of the snapshots that it gets."""
        eventually(lambda: source.run("leader", "transfer", source.name).code == 0, what="one node leads all ranges")
        before = source.metric("duramen_snapshot_bytes_total")
        target.program = program
        target.start()
        cluster.settle(replicas=len(cluster))
        cluster.caught_up()
        client = target.client()
        client.must("READONLY")
        check(client.must_all([("GET", key) for key in values]) == list(values.values()))
        check(target.metric("duramen_store_compression_saved_bytes") > plain_bytes / 2)
        return float(source.metric("duramen_snapshot_bytes_total") - before)

    with Cluster(0, ranges=1, settle=False) as cluster:
        first = cluster.add(start=False)
        first.program = released(PREVIOUS)
        first.start().client().must_all([("SET", *pair) for pair in values.items()])
        first.restart()  # the store has the values now
        check(copy(first, cluster.add(start=False), DURAMEN) > plain_bytes)
        check(copy(cluster[1], cluster.add(start=False), released(PREVIOUS)) > plain_bytes)
        for node in (first, cluster[2]):
            node.program = DURAMEN
            node.restart()
            cluster.settle()
        eventually(lambda: all("protocol=8" in node.stderr() for node in cluster), what="the upgrade")
        check(cluster[1].run("member", "replicas", 4).code == 0)
        check(0 < copy(first, cluster.add(start=False), DURAMEN) < plain_bytes / 2)


def test_a_setting_of_a_mixed_cluster_stays_on_its_node() -> None:
    with Cluster(0, ranges=1, settle=False) as cluster:
        for program in (released(PREVIOUS), DURAMEN, DURAMEN):
            node = cluster.add(start=False)
            node.program = program
            node.start()
        cluster.settle()
        setter, other = cluster.client(1), cluster.client(2)
        setter.must("CONFIG", "SET", "set-max-intset-entries", 7)
        cluster[0].program = DURAMEN
        cluster[0].restart()

        def is_shared() -> bool:
            setter.must("CONFIG", "SET", "set-max-listpack-value", 9)
            return bool(other.must("CONFIG", "GET", "set-max-listpack-value")[1] == b"9")

        eventually(is_shared)
        check(other.must("CONFIG", "GET", "set-max-intset-entries")[1] == b"512")


def test_it_reads_and_changes_a_hash_that_keeps_its_order() -> None:
    program = released(PREVIOUS)
    fields = [b"%064d" % (i * 7919 % 1000) for i in range(500)]
    with Node() as node:
        for key in ("read", "changed"):
            node.client().must("HSET", key, *[word for field in fields[:300] for word in (field, 1)])
        file = os.path.join(temp_folder(), "backup")
        must(program, "backup", "--out", file, "--node", node.http_address)
    with restored(program, file) as node:
        client = node.client()
        check(client.must("HKEYS", "read") == sorted(fields[:300]))
        client.must("HDEL", "changed", *fields[:100])
        client.must("HSET", "changed", *[word for field in fields[300:] for word in (field, 1)])
        node.program = DURAMEN
        node.restart()
        client = node.client()
        check(client.must("HKEYS", "read") == fields[:300])
        found = client.must("HKEYS", "changed")
        check(sorted(found) == sorted(fields[100:]))
        client.must("HSET", "changed", fields[0], 1)
        check(client.must("HKEYS", "changed") in (found + fields[:1], sorted(found + fields[:1])))
        must(DURAMEN, "verify", back_up(node))


def test_its_commands_operate_a_new_cluster() -> None:
    program = released(PREVIOUS)
    with Cluster(4, ranges=4) as cluster:
        eventually(lambda: cluster[0].run("status").code == 0, what="a healthy cluster")
        for line, wanted in (
            ("status", "OK"), ("status --json", "cluster_id"), ("top --once", "n3"), ("member list", "n4"),
            ("set greeting hello", ""), ("get greeting", "hello"), ("scan gr", "greeting"), ("route greeting", "range"),
            ("cli STRLEN greeting", "5"), ("del greeting", ""), ("cli EXISTS greeting", "0"),
            ("bucket create orders --mode leader", ""), ("bucket ls", "orders"), ("bucket info orders", "leader"),
            ("move pause", ""), ("move list", "paused"), ("move resume", ""),
            ("leader transfer n2 --range 0", ""), ("member remove n4", ""),
        ):
            command, *words = line.split()
            shown = must(program, command, "--node", cluster[0].http_address, *words)
            check(wanted in shown, line, shown)
        check(cluster[3].wait() == 2, "a removed member exits")


def test_its_commands_copy_the_data_of_a_new_node() -> None:
    program, folder, dump = released(PREVIOUS), temp_folder(), os.path.join(temp_folder(), "dump.rdb")
    with Node(args=["--ranges", 4]) as node:
        client = node.client()
        fill(client)
        with subprocess.Popen([program, "backup", "--continuous", "--dir", folder, "--node", node.http_address]) as job:
            try:
                eventually(lambda: any(name.endswith(".backup") for name in os.listdir(folder)), what="a full backup")
                set_layout(client, "TOGETHER")
                client.must("RPUSH", "list a", "only in the log")
            finally:
                job.terminate()
        expected = contents(client)
        must(program, "export", "--for", "redis-8", "--out", dump, "--node", node.http_address)
    for reader in (program, DURAMEN):
        with restored(reader, folder) as copy:
            check(contents(copy.client()) == expected and layout(copy.client()) == ("together", True), reader)
    for words in (("restore", "--in", folder), ("import", dump)):
        with Node(args=["--ranges", 4]) as target:
            must(program, *words, "--node", target.http_address)
            check(contents(target.client()) == expected, words)


if __name__ == "__main__":
    main()
