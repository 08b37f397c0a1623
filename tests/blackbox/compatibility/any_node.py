#!/usr/bin/env python3
"""What a client sees does not depend on the node that it is connected to, nor on timing in the background."""

import os
import resource
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, check, eventually, main  # noqa: E402
from lib import Node  # noqa: E402

TEST_LABELS = ["long"]


def expect(got, wanted, *details):
    check(got == wanted, got, "instead of", wanted, *details)


def commands(text):
    return [command.split() for command in text.split(";")]


def waiter(node, command):
    """Returns a client that is blocked in the command."""
    def blocked():
        with node.client() as client:
            return int(client.must("INFO", "clients").split(b"blocked_clients:")[1].split()[0])

    client, before = node.client(), blocked()
    client.send(*command.split())
    eventually(lambda: blocked() > before, what="the client blocks")
    return client


def test_a_pipeline_serves_blocked_clients_after_each_command():
    with Cluster(3, ranges=1, args=KEEP_LEADER) as cluster:
        eventually(lambda: cluster.client().cmd("BLPOP", "q", 0.001) is None, what="the level rises")
        for node in cluster:
            client = node.client()
            line = [waiter(cluster[i], "BLPOP q 5") for i in range(3)]
            replies = client.pipeline(commands("LPUSH q a; LLEN q; LPUSH q b; LPUSH q c d; LLEN q; DEL q; EXISTS q"))
            expect(replies, [1, 0, 1, 2, 1, 1, 0], node.name)
            expect([each.read()[1] for each in line], [b"a", b"b", b"d"])
            for wait, write, reply in (("BZPOPMIN q 5", "ZADD q 1 m", [b"q", b"m", b"1"]),
                                       ("BLMOVE q to LEFT LEFT 5", "RPUSH q x", b"x"),
                                       ("XREAD BLOCK 5000 STREAMS q $", "XADD q 1-1 f v",
                                        [[b"q", [[b"1-1", [b"f", b"v"]]]]])):
                one = waiter(node, wait)
                client.must_all(commands(write + "; DEL q"))
                expect(one.read(), reply, node.name)


def test_more_blocked_clients_than_one_turn_serves():
    count = 3200
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with Node() as node, node.client() as client:
        line = [node.client() for _ in range(count)]
        for each in line:
            each.send("BLPOP", "q", 0)
        eventually(lambda: b"blocked_clients:%d" % count in client.must("INFO", "clients"))
        expect(client.pipeline([("RPUSH", "q", *range(count)), ("DEL", "q")]), [count, 0])
        expect(sorted(int(each.read()[1]) for each in line), list(range(count)))


def scan_in_turn(pool, *command):
    cursor, found = b"0", []
    for call in range(200):
        cursor, page = pool[call % len(pool)](*command, cursor, "COUNT", 40)
        found += page
        if cursor == b"0":
            return found
    check(False, "the scan does not end", command)


def test_a_scan_goes_on_through_any_node():
    names = [b"m%04d" % i for i in range(600)]
    with Cluster(3, ranges=4, args=KEEP_LEADER) as cluster:
        writer = cluster.client()
        eventually(lambda: writer.cmd("SADD", "s", *names) == 600, what="the level rises")
        writer.must("HSET", "h", *[word for name in names for word in (name, 1)])
        writer.must("ZADD", "z", *[word for name in names for word in (1, name)])
        writer.must("MSET", *[word for name in names for word in (name, 1)])
        cluster.caught_up()
        replicas = [node.client() for node in cluster]
        for client in replicas:
            client.must("READONLY")

        def in_transaction(*command):
            return writer.pipeline([("MULTI",), command, ("EXEC",)])[-1][0]

        def in_script(name, key, *rest):
            return writer.must("EVAL", "return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))", 1, key, name, *rest)

        plain = [client.must for client in replicas]
        mixed = [plain[0], writer.must, plain[1], in_transaction, plain[2], in_script]
        for pool in (plain, mixed):
            expect(scan_in_turn(pool, "SSCAN", "s"), names)
            expect(scan_in_turn(pool, "HSCAN", "h")[::2], names)
            expect(scan_in_turn(pool, "ZSCAN", "z")[::2], names)
        expect(sorted(scan_in_turn(plain, "SCAN")), sorted(names + [b"h", b"s", b"z"]))
        cursor = int(writer.must("SCAN", 0)[0])
        check("invalid cursor" in str(replicas[1].cmd("SCAN", cursor + 1)), "a cursor that no node has given out")


def keyspace(client, section="keyspace"):
    lines = client.must("INFO", section).decode().split()
    return [line.rsplit(",", 1)[0] for line in lines if line.startswith("db")]


def test_info_counts_the_expiring_keys_of_each_database():
    with Node() as node:
        with node.client() as client:
            client.must_all(commands("SET a 1; HSETEX h EX 999 FIELDS 1 f v; SELECT 3; SET a 1 EX 999; SET b 1 EX 999"))
            expect(keyspace(client), ["db0:keys=2,expires=0", "db3:keys=2,expires=2"])
            client.must_all(commands("PERSIST a; EXPIRE b 888; SELECT 5"))
            client.must_all([("SET", i, 1, *(("EX", 999) if i < 9000 else ())) for i in range(30000)])
            wanted = ["db0:keys=2,expires=0", "db3:keys=2,expires=1", "db5:keys=30000,expires=9000"]
            expect(keyspace(client), wanted)
        node.restart()
        expect(keyspace(node.client(), "default"), wanted)


def test_info_keyspace_covers_the_cluster():
    with Cluster(3, ranges=4, args=("--replicas", "1"), settle=False) as cluster:
        def spread():
            ranges = cluster.status()["ranges"]
            return all(len(one["replicas"]) == 1 for one in ranges) and len({one["leader"] for one in ranges}) == 3

        eventually(spread, what="each node has ranges that the others lack")
        writer, clients = cluster.client(), [node.client() for node in cluster]
        writer.must("SELECT", 2)
        eventually(lambda: writer.pipeline([("SET", i, 1) for i in range(100)]) == ["OK"] * 100)
        eventually(lambda: keyspace(clients[1]) == ["db2:keys=100,expires=0"], what="the level rises")
        for i, section in enumerate(("keyspace", "default", "all")):
            writer.must("EXPIRE", i, 999)
            for client in clients:
                expect(keyspace(client, section), ["db2:keys=100,expires=%d" % (i + 1)])
        for client in clients:  # for two of them another node runs the GET and the script
            replies = client.pipeline(commands("MULTI; GET k; INFO keyspace; EXEC"))[-1]
            replies.append(client.must("EVAL", "return redis.call('INFO', 'keyspace')", 1, "k"))
            check(replies[0] is None and all(b"db2:keys=100," in text for text in replies[1:]), replies)
        cluster[2].freeze()
        expect(keyspace(clients[0]), ["db2:keys=100,expires=3"], "a silent range counts as it last replied")
        cluster[2].thaw()


def test_a_monitor_sees_the_clients_of_all_nodes():
    def lines(monitor, count):
        return sorted(monitor.read().split("] ", 1)[1] for _ in range(count))

    script = "return redis.call('INCR', KEYS[1])"
    with Cluster(3, ranges=1, args=KEEP_LEADER) as cluster:
        clients = [node.client() for node in cluster]
        eventually(lambda: all(client.cmd("EVAL", script, 1, "n") in range(999) for client in clients))
        monitors = []
        for node in cluster:
            monitors.append(node.client(10))
            monitors[-1].must("MONITOR")
            for i, client in enumerate(clients):
                client.must("SET", "k", i)
            clients[1].must("EVAL", script, 1, "n")
            wanted = ['"EVAL" "%s" "1" "n"' % script, '"INCR" "n"'] + ['"SET" "k" "%d"' % i for i in range(3)]
            for monitor in monitors:
                expect(lines(monitor, 5), wanted)
        check(b"pubsub_clients:0" in clients[0].must("INFO", "clients"))
        for monitor in monitors:
            expect(lines(monitor, 1), ['"INFO" "clients"'], "no line comes twice")


def test_a_write_right_after_an_expiry_does_not_hide_its_event():
    many = " ".join("f%d v" % i for i in range(200))
    cases = [("SET k v PX 2", "EXISTS k", write, "expired new " + event) for write, event in (
        ("SET k w", "set"), ("INCR k", "incrby"), ("RPUSH k w", "rpush"), ("HSET k f w", "hset"),
        ("XADD k * f w", "xadd"), ("COPY other k", "copy_to"))]
    for write, event in (("SET k w", "set"), ("HSET k f w", "hset"), ("HSET k g w", "hset")):
        cases.append(("HSETEX k PX 2 FIELDS 1 f v", "EXISTS k", write, "hexpired del new " + event))
    for others in ("g v", many):
        fill = "HSET k %s; HSETEX k PX 2 FIELDS 2 e v f v" % others
        cases += [(fill, "HEXISTS k f", write, "hexpired " + event) for write, event in (
            ("HSET k f w", "hset"), ("HINCRBY k f 1", "hincrby"), ("SET k w", "set"), ("DEL k", "del"))]
    with Node() as node, node.client() as client, node.client() as listener:
        client.must("SET", "other", 1)
        client.must("CONFIG", "SET", "notify-keyspace-events", "KAn")
        listener.must("SUBSCRIBE", "__keyspace@0__:k")
        for fill, look, write, wanted in cases * 3:
            client.must_all(commands("MULTI; DEL k; %s; PUBLISH __keyspace@0__:k begin; EXEC" % fill))
            while client.must(*look.split()) != 0:
                pass
            client.must(*write.split())
            client.must("PUBLISH", "__keyspace@0__:k", "end")
            events = b" ".join(iter(lambda: listener.read()[2], b"end")).decode()
            expect(events.split("begin ")[1], wanted, fill[:40], write)


main()
