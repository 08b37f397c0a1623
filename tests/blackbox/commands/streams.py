#!/usr/bin/env python3
"""Streams: what recorded replies and Redis' suite leave open."""

import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import STAY_SPREAD, Cluster, answered  # noqa: E402
from collection_doors import job, refused, same  # noqa: E402
from lib import Node, RespError, check, eventually, labels, main  # noqa: E402


def fields(reply):
    return dict(zip(reply[::2], reply[1::2]))


def id_of(text):
    return tuple(map(int, text.split(b"-")))


def wait_blocked(client, count):
    eventually(lambda: b"blocked_clients:%d\r" % count in client.must("INFO", "clients"))


def check_times(client):
    now = int(client.must("TIME")[0]) * 1000
    check(now <= id_of(client.must("XADD", "t", "*", "f", "v"))[0] < now + 600000, "an id has the time")
    client.must("XGROUP", "CREATE", "t", "g", 0)
    client.must("XGROUP", "CREATECONSUMER", "t", "g", "idle")
    (_, ((first, _),)), = client.must("XREADGROUP", "GROUP", "g", "busy", "STREAMS", "t", ">")
    busy, idle = map(fields, client.must("XINFO", "CONSUMERS", "t", "g"))
    check(0 <= busy[b"inactive"] == busy[b"idle"] < 600000 and idle[b"inactive"] == -1, busy, idle)
    client.must("XCLAIM", "t", "g", "idle", 0, first, "IDLE", 7200000)
    check(7200000 <= client.must("XPENDING", "t", "g", "-", "+", 1)[0][2] < 7800000)


def check_asking_in_vain(node, client):
    client.must("XGROUP", "CREATE", "v", "g", "$", "MKSTREAM")
    asking = [("XREADGROUP", "GROUP", "g", "c", "STREAMS", "v", ">"), ("XREADGROUP", "GROUP", "g", "c", "BLOCK", 2, "STREAMS", "v", ">"),
              ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "v", 0), ("XAUTOCLAIM", "v", "g", "c", 0, 0), ("XACK", "v", "g", 1),
              ("XTRIM", "v", "MAXLEN", 0), ("XDEL", "v", 1)]

    def writes_nothing():  # but every ten seconds
        client.must(*asking[0])
        version = node.http("HEAD", "/kv/v")[1]["etag"]
        same(client.pipeline(asking), [None, None, [[b"v", []]], [b"0-0", [], []], 0, 0, 0])
        return node.http("HEAD", "/kv/v")[1]["etag"] == version

    check(writes_nothing() or writes_nothing(), "asking in vain writes")
    with node.client() as other:
        other.must("WATCH", "v")
        client.must("XADD", "v", 1, "f", "v")
        same(other.pipeline([("MULTI",), ("XLEN", "v"), ("EXEC",)])[-1], None)


def check_keys(client):
    same(client.must("COMMAND", "GETKEYS", "XREAD", "COUNT", 1, "STREAMS", "a", "streams", 0, 0), [b"a", b"streams"])
    same(client.must("COMMAND", "GETKEYS", "XREADGROUP", "GROUP", "streams", "streams", "NOACK", "STREAMS", "a", ">"), [b"a"])
    same(client.must("COMMAND", "GETKEYS", "XINFO", "STREAM", "a"), [b"a"])
    refused(client.cmd("COMMAND", "GETKEYS", "XREAD", "STREAMS", "a", "b", 0), "Invalid arguments")
    client.must("XGROUP", "CREATE", "empty", "g", "$", "MKSTREAM")
    client.must("PEXPIREAT", "empty", 4102444800000)
    client.must("XADD", "empty", "MAXLEN", 0, 1, "f", "v")
    client.must("COPY", "empty", "copy")
    same(client.pipeline([("PEXPIRETIME", "copy"), ("OBJECT", "ENCODING", "copy"), ("XLEN", "copy")]), [4102444800000, b"stream", 0])
    same(job(client, "return exists(KEY[1]), type(KEY[1])", "copy"), [1, b"stream"])
    check(isinstance(job(client, "return element(KEY[1], 0)", "copy"), RespError))


def check_events(node, client):
    client.must("CONFIG", "SET", "notify-keyspace-events", "Kt")
    with node.client() as listener:
        listener.must("SUBSCRIBE", "__keyspace@0__:e")
        for command in ("XADD e 1 f v", "XADD e MAXLEN 1 2 f v", "XGROUP CREATE e g 0", "XREADGROUP GROUP g c STREAMS e >",
                        "XDEL e 1", "XDEL e 2", "XSETID e 3", "XGROUP SETID e g 0", "XGROUP DELCONSUMER e g c", "XGROUP DESTROY e g"):
            client.must(*command.split())
        wanted = b"xadd xadd xtrim xgroup-create xgroup-createconsumer xdel xsetid xgroup-setid xgroup-delconsumer".split()
        wanted.append(b"xgroup-destroy")
        same([listener.read()[2] for _ in wanted], wanted)


def check_each_group_is_served(node, client):
    """One consumer of each, in their order, although the first of another group gets nothing."""
    groups = ("ahead", "g", "g", "h", "h", "", "long" * 40)
    for group in set(groups):
        client.must("XGROUP", "CREATE", "fan", group, 9 if group == "ahead" else 0, "MKSTREAM")
    line = [node.client() for _ in groups]
    for i, group in enumerate(groups):
        line[i].send("XREADGROUP", "GROUP", group, i, "BLOCK", 0, "STREAMS", "fan", ">")
        wait_blocked(client, i + 1)
    for number, served in ((1, (1, 3, 5, 6)), (2, (2, 4)), (10, (0,))):
        client.must("XADD", "fan", number, "f", "v")
        same(sum(group[5] for group in client.must("XINFO", "GROUPS", "fan")), {1: 4, 2: 6, 10: 7}[number])
        same([line[i].read()[0][1][0][0] for i in served], [b"%d-0" % number] * len(served))


def check_approximate_trimming(client):
    """Whatever LIMIT is, a stream stays within two batches of its length. A batch is 100 entries or 4 KiB."""
    for size, batch, count in ((1, 100, 450), (300, 13, 90), (5000, 1, 20)):
        for limit in ([], ["LIMIT", 1], ["LIMIT", 7], ["LIMIT", 99], ["LIMIT", 0]):
            for threshold in (lambda i: ["MAXLEN", "~", 10], lambda i: ["MINID", "~", max(0, i - 9)]):
                client.must("DEL", "near")
                client.must_all([("XADD", "near", *threshold(i), *limit, i, "f", "x" * size) for i in range(1, count)])
                length = client.must("XLEN", "near")
                check(10 <= length <= 10 + 2 * batch, size, limit, threshold(0), length)
    client.must_all([("XADD", "backlog", i, "f", "v") for i in range(1, 400)])
    same(client.pipeline([("XTRIM", "backlog", "MAXLEN", "~", 10, "LIMIT", 30)] * 2), [30, 30])


def check_progress(client):
    """Five entries, of which the group has read one; then these commands; then entries-read and lag."""
    for commands, wanted in (("XTRIM p MAXLEN 1", (1, 1)), ("XTRIM p MAXLEN 0", (1, 0)), ("XDEL p 1 2 3 4 5", (1, 0)),
                             ("XTRIM p MINID 4,XREADGROUP GROUP g c COUNT 1 STREAMS p >", (4, 1)), ("XDEL p 3", (1, None)),
                             ("XCLAIM p g c 0 1 LASTID 3", (3, 2)), ("XSETID p 9 ENTRIESADDED 50", (1, 4)),
                             ("XGROUP SETID p g $ ENTRIESREAD 99,XADD p 6 f v", (5, 1))):
        client.must_all([("DEL", "p")] + [("XADD", "p", i, "f", "v") for i in range(1, 6)])
        for command in ["XGROUP CREATE p g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS p >"] + commands.split(","):
            client.must(*command.split())
        group = fields(client.must("XINFO", "GROUPS", "p")[0])
        check((group[b"entries-read"], group[b"lag"]) == wanted, commands, group)


def check_newest_entry(client):
    client.must_all([("XADD", "n", i, "f", "v") for i in (1, 2, 3)])
    for command in (("XDEL", "n", 3), ("XSETID", "n", 9)):
        client.must(*command)
        same(client.must("XREAD", "BLOCK", 5000, "STREAMS", "n", "+"), [[b"n", [[b"2-0", [b"f", b"v"]]]]])


def check_references_to_deleted_entries(client):
    for threshold, left in (("MAXLEN 2", [1, 3, 5, 6, 7]), ("MAXLEN 0", [1, 3, 5]), ("MINID 4", [1, 3, 4, 5, 6, 7]),
                            ("MINID 2", [1, 2, 3, 4, 5, 6, 7])):
        client.must_all([("DEL", "r"), ("XGROUP", "CREATE", "r", "g", 0, "MKSTREAM")] + [("XADD", "r", i, "f", "v") for i in range(1, 8)])
        client.must_all([("XREADGROUP", "GROUP", "g", "c", "STREAMS", "r", ">"), ("XDEL", "r", 1, 3, 5)])
        client.must("XTRIM", "r", *threshold.split(), "DELREF")
        same([id_of(pending[0])[0] for pending in client.must("XPENDING", "r", "g", "-", "+", 10)], left)


def check_trims_of_many_references(client):
    """The trim takes many slices of a build, which end within a group and among entries that were deleted before."""
    count = 30000
    client.must("EVAL", """for i = 1, ARGV[1] do redis.call('XADD', KEYS[1], i, 'f', 'v') end
        for _, group in ipairs{'a', 'b', 'c'} do
            redis.call('XGROUP', 'CREATE', KEYS[1], group, 0)
            redis.call('XREADGROUP', 'GROUP', group, 'ann', 'COUNT', ARGV[1], 'STREAMS', KEYS[1], '>')
        end
        for i = 1, ARGV[1], 3 do redis.call('XDEL', KEYS[1], i) end""", 1, "many", count)
    same(client.must("XTRIM", "many", "MINID", count - 2, "DELREF"), count * 2 // 3 - 2)
    for group in "abc":
        same([id_of(pending[0])[0] for pending in client.must("XPENDING", "many", group, "-", "+", count)],
             [*range(1, count, 3), count - 1, count])
    client.must("DEL", "many")


def claim(key, idle_ms, *options, consumer="c"):
    return ("XREADGROUP", "GROUP", "g", consumer, "CLAIM", idle_ms, *options, "STREAMS", key, ">")


def claimed(reply):
    """The ids, and how often each was delivered before."""
    return [(id_of(entry[0])[0], entry[3]) for entry in reply[0][1]]


def check_blocked_claims(node, client):
    """No write wakes the second client. It does not wait behind the first, who asks for a longer idle time."""
    client.must_all([("DEL", "jobs"), ("XGROUP", "CREATE", "jobs", "g", 0, "MKSTREAM")])
    with node.client() as plain, node.client() as patient, node.client() as eager, node.client() as observer:
        plain.send("XREADGROUP", "GROUP", "g", "plain", "BLOCK", 0, "STREAMS", "jobs", ">")
        wait_blocked(observer, 1)
        patient.send(*claim("jobs", 3600000, "COUNT", 5, "NOACK", "BLOCK", 0, consumer="patient"))
        wait_blocked(observer, 2)
        eager.send(*claim("jobs", 200, "BLOCK", 0))
        wait_blocked(observer, 3)
        client.must("XADD", "jobs", 1, "f", "v")
        same(plain.read(), [[b"jobs", [[b"1-0", [b"f", b"v"]]]]])
        reply = eager.read()
        check(claimed(reply) == [(1, 1)] and reply[0][1][0][2] >= 200, reply)
        same(client.must("XNACK", "jobs", "g", "SILENT", "IDS", 1, 1), 1)
        same(claimed(patient.read()), [(1, 1)])


def check_order_of_releases_is_dumped(client):
    client.must_all([("XADD", "order", i, "f", "v") for i in (1, 2, 3)] + [("XGROUP", "CREATE", "order", "g", "$")])
    client.must("XNACK", "order", "g", "FAIL", "IDS", 3, 2, 3, 1, "FORCE")
    client.must("RESTORE", "order", 0, client.must("DUMP", "order"), "REPLACE")
    same(claimed(client.must(*claim("order", 3600000))), [(2, 0), (3, 0), (1, 0)])


def check_ids_that_are_given_out_again(client):
    def add(iid):
        return client.must("XADD", "again", "IDMP", "p", iid, "MAXLEN", 0, "*", "f", "v")

    client.must("XADD", "again", "MAXLEN", 0, 9000000000000, "f", "v")
    client.must("XCFGSET", "again", "IDMP-MAXSIZE", 2)
    first = add(1)
    client.must("XSETID", "again", 9000000000000)
    same(add(2), first)
    check(len({add(3), add(4), add(1), add(2), first}) == 5, "both iids of the id have made room")


@labels("quick")
def test_on_one_node():
    with Node() as node, node.client() as client:
        check_times(client)
        check_asking_in_vain(node, client)
        check_keys(client)
        check_approximate_trimming(client)
        check_progress(client)
        check_newest_entry(client)
        check_references_to_deleted_entries(client)
        check_events(node, client)
        check_each_group_is_served(node, client)
        check_blocked_claims(node, client)
        check_order_of_releases_is_dumped(client)
        check_ids_that_are_given_out_again(client)


def test_xinfo_has_the_fields_that_version_and_client_allow():
    def counts(client):
        full = fields(client.must("XINFO", "STREAM", "s", "FULL"))
        return len(fields(client.must("XINFO", "STREAM", "s"))), len(full), len(fields(full[b"groups"][0]))

    create = [("XADD", "s", 1, "f", "v"), ("XGROUP", "CREATE", "s", "g", "$")]
    for version, unused in (("7.2.4", (10, 9, 7)), ("7.4.0", (16, 9, 7)), ("8.8.0", (16, 15, 8))):
        with Node(args=["--redis-version", version]) as node, node.client() as client:
            client.must_all(create)
            same(counts(client), unused)
            client.must_all([("XCFGSET", "s", "IDMP-MAXSIZE", 2), ("XNACK", "s", "g", "FAIL", "IDS", 1, 1, "FORCE")])
            same(counts(client), (16, 15, 8))
    with Cluster(2, ranges=4) as cluster:
        cluster.client().must_all(create)
        for client in (node.client() for node in cluster):
            same(counts(client), (16, 9, 7))
            client.must("CLIENT", "SETINFO", "LIB-NAME", "go-redis(,go1.22.1)")
            same(counts(client), (10, 9, 7))


@labels("long")
def test_limits():
    with Node() as node, node.client() as client:
        check_trims_of_many_references(client)
        most = b"x" * 2**23
        client.must("XADD", "s", 1, "f", most)
        client.must("XADD", "larger", 1, most, most * 2)
        same(client.must("XRANGE", "larger", "-", "+"), [[b"1-0", [most, most * 2]]])
        client.must("DEL", "larger")
        same(client.must("XRANGE", "s", "-", "+"), [[b"1-0", [b"f", most]]])
        check(2**23 < client.must("MEMORY", "USAGE", "s") < 2**23 + 1000)
        for _ in range(30):
            client.must_all([("MULTI",)] + [("XADD", "long", "*", "f", "v")] * 10000 + [("EXEC",)])
        client.must("XGROUP", "CREATE", "long", "g", 0)
        pieces = [reply[0][1] for reply in client.pipeline([("XREADGROUP", "GROUP", "g", "c", "STREAMS", "long", ">")] * 8) if reply]
        check(50000 < len(pieces[0]) < 300000 and sum(pieces, []) == client.must("XRANGE", "long", "-", "+"), *map(len, pieces))
        cursor, claimed, _ = client.must("XAUTOCLAIM", "long", "g", "d", 0, 0, "COUNT", 10**9, "JUSTID")
        check(len(claimed) == 10000 and id_of(cursor) > id_of(claimed[-1]), len(claimed), cursor)
        same(client.must("XTRIM", "long", "MAXLEN", 0, "ACKED"), 0)
        same(client.pipeline([("XTRIM", "long", "MAXLEN", 1), ("XGROUP", "DESTROY", "long", "g")]), [299999, 1])
        eventually(lambda: b"\nduramen_collection_parts 3\n" in node.http("GET", "/metrics")[2], what="all else is swept")


@labels("long")
def test_claims_among_many_pending_entries():
    with Node() as node, node.client() as client:
        client.must_all([("MULTI",)] + [("XADD", "s", i + 1, "f", "v") for i in range(35000)] + [("EXEC",)])
        client.must("XGROUP", "CREATE", "s", "g", 0)
        same(len(client.must("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")[0][1]), 35000)
        client.must("XCLAIM", "s", "g", "c", 0, 34000, "IDLE", 7200000)
        # each of these sorts 10,000 entries into the claim queue, and does not block before that is complete
        same(client.pipeline([claim("s", 3600000, "BLOCK", 0)] * 3), [None] * 3)
        same(claimed(client.must(*claim("s", 3600000, "BLOCK", 0))), [(34000, 2)])
        client.must("XTRIM", "s", "MINID", 25001)
        # deleted entries are passed over once
        same(client.pipeline([claim("s", 0, "COUNT", 1, "BLOCK", 0)] * 2), [None] * 2)
        same(claimed(client.must(*claim("s", 0, "COUNT", 1))), [(25001, 1)])
        same(sorted(id for id, _ in claimed(client.must(*claim("s", 0, consumer="d")))), list(range(25001, 35001)))
        same([client.must("XGROUP", "DELCONSUMER", "s", "g", name) for name in "cd"], [25000, 10000])
        client.must("XTRIM", "s", "MAXLEN", 0)
        check(client.must("MEMORY", "USAGE", "s") < 1000, "the claim queue is empty too")


@labels("long")
def test_idempotent_ids_expire():
    with Node() as node, node.client() as client:
        def add(producer):
            return ("XADD", "s", "IDMPAUTO", producer, "MAXLEN", 0, "*", "f", "v")

        def tracked():
            info = fields(client.must("XINFO", "STREAM", "s"))
            return info[b"pids-tracked"], info[b"iids-tracked"]

        client.must("XADD", "s", "*", "f", "v")
        client.must("XCFGSET", "s", "IDMP-DURATION", 1)
        began = time.monotonic()
        ids = client.pipeline([("MULTI",)] + [add(i) for i in range(1000)] + [add(0), ("EXEC",)])[-1]
        check(len(set(ids)) == 1000 and ids[0] == ids[-1] and client.must("MEMORY", "USAGE", "s") > 30000)
        eventually(lambda: tracked() == (0, 0))
        check(time.monotonic() - began > 0.99)
        again = client.pipeline([add(i) for i in range(999, 869, -1)])
        check(len(set(ids + again)) == 1130, "expired ones are added again")
        check(client.must("MEMORY", "USAGE", "s") < 15000, "and the others are removed")


@labels("long")
def test_iids_and_releases_outlive_leaders():
    with Cluster(3, ranges=4) as cluster:
        keys = ["stream %d" % i for i in range(8)]

        def add_all(client):
            options = ("IDMP", "p", 1), ("IDMPAUTO", "q")
            return [answered(client, "XADD", key, *option, "*", "f", "v") for key in keys for option in options]

        client = cluster.client()
        ids = add_all(client)
        waiting = [cluster.client() for _ in keys]
        for key, waiter in zip(keys, waiting):
            client.must("XGROUP", "CREATE", key, "g", 0)
            client.must(*claim(key, 0, "COUNT", 1))
            client.must("XREADGROUP", "GROUP", "g", "c", "STREAMS", key, ">")
            waiter.send(*claim(key, 1500, "COUNT", 1, "BLOCK", 0))
        wait_blocked(client, len(keys))
        cluster[1].kill9()
        same(add_all(client), ids)
        same([waiter.read()[0][1][0][0] for waiter in waiting], ids[::2])
        for key, id in zip(keys, ids[1::2]):
            same(answered(client, "XNACK", key, "g", "FATAL", "IDS", 1, id), 1)
        cluster[0].kill9()
        cluster[2].kill9()
        for node in cluster:
            node.start()
        cluster.settle()
        client = cluster.client(1)
        same(add_all(client), ids)
        for key, id in zip(keys, ids[1::2]):
            (entry,) = answered(client, *claim(key, 3600000))[0][1]
            same([entry[0], entry[3], client.must("XLEN", key)], [id, 2**63 - 1, 2])


@labels("long")
def test_other_modes():
    with Cluster(3, ranges=4) as cluster:
        for mode in ("directory", "quorum", "gossip"):
            cluster.client().must("BUCKET", "CREATE", mode, "MODE", mode)
        for mode in ("quorum", "gossip"):
            client = cluster[1].enter(mode)
            for command in ("XADD s * f v", "XLEN s", "XREAD STREAMS s 0", "XREAD BLOCK 0 STREAMS s $", "XGROUP CREATE s g 0 MKSTREAM",
                            "XADD s IDMPAUTO p * f v", "XCFGSET s IDMP-MAXSIZE 1", "XNACK s g FAIL IDS 1 1",
                            "XREADGROUP GROUP g c CLAIM 0 STREAMS s >", "SET s v IFNE w", "DELIFEQ s v", "DELEX s", "MSETEX 1 s v NX"):
                refused(client.cmd(*command.split()), "NOTINMODE")
            same(client.pipeline([("MSETEX", 2, "a", "", "b", "", "EX", 100), ("DIGEST", "b")]), [1, b"2d06800538d394c2"])
        clients = [node.enter("directory") for node in cluster]
        clients[0].must("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
        for turn in range(1, 7):
            clients[turn % 3].must("XADD", "s", turn, "f", "x" * 1000)
            got = clients[turn % 2].must("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")
            same(got, [[b"s", [[b"%d-0" % turn, [b"f", b"x" * 1000]]]]])
        same(clients[1].must("XNACK", "s", "g", "FAIL", "IDS", 1, 3), 1)
        same(claimed(clients[2].must(*claim("s", 3600000))), [(3, 1)])
        same(len({client.must("XADD", "s", "IDMP", "p", 1, "*", "f", "v") for client in clients}), 1)
        refused(clients[0].cmd("XADD", "s", "*", "f", "x" * 65536), "directory bucket")
        refused(clients[0].cmd("XREAD", "BLOCK", 0, "STREAMS", "s", "$"), "NOTINMODE")


@labels("long", "spread")
def test_waiting_through_each_node():
    with Cluster(3, ranges=4, args=STAY_SPREAD) as cluster:
        first = cluster.client()
        refused(first.cmd("XREAD", "STREAMS", *"abcdefgh", *[0] * 8), "CROSSSLOT")
        for turn, node in enumerate(cluster, 1):
            with node.client() as reader, node.client() as worker, node.client() as observer:
                first.must("XGROUP", "CREATE", "{s}1", "g", "$", "MKSTREAM")
                worker.send("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "{s}1", ">")
                eventually(lambda: first.must("XINFO", "CONSUMERS", "{s}1", "g"))
                reader.send("XREAD", "BLOCK", 0, "STREAMS", "{s}2", "{s}1", "$", turn - 1)
                wait_blocked(observer, 2)
                first.must("XADD", "{s}1", turn, "f", "v")
                same([reader.read(), worker.read()], [[[b"{s}1", [[b"%d-0" % turn, [b"f", b"v"]]]]]] * 2)
                worker.send("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "{s}1", ">")
                wait_blocked(observer, 1)
                first.must("XGROUP", "DESTROY", "{s}1", "g")
                refused(worker.read(), "NOGROUP")
                for change, error in ((("DEL", "lost"), "NOGROUP No such key 'lost'"), (("SET", "lost", 1), "WRONGTYPE")):
                    first.must_all([("DEL", "lost"), ("XGROUP", "CREATE", "lost", "g", 0, "MKSTREAM")])
                    worker.send("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "lost", ">")
                    wait_blocked(observer, 1)
                    first.must(*change)
                    refused(worker.read(), error)
            check_blocked_claims(node, first)


@labels("long")
def test_each_entry_is_delivered_once_while_leaders_die():
    """Clients are on a node that lives, so what it forwards is done exactly once."""
    with Cluster(3, ranges=4) as cluster:
        keys = ["stream %d" % i for i in range(6)]
        added, delivered = ({key: [] for key in keys} for _ in range(2))
        done, failures = threading.Event(), []

        def work(key):
            try:
                with cluster.client() as client:
                    answered(client, "XGROUP", "CREATE", key, "g", 0, "MKSTREAM")
                    while not done.is_set() or len(delivered[key]) < len(added[key]):
                        new = None if done.is_set() else client.cmd("XADD", key, "*", "f", "v" * 50)
                        added[key] += [new] * isinstance(new, bytes)
                        got = client.cmd("XREADGROUP", "GROUP", "g", "c", "COUNT", 2, "BLOCK", 100, "STREAMS", key, ">")
                        check(not (got is None and done.is_set() and len(delivered[key]) < len(added[key])), "an entry is lost")
                        for entry, _ in got[0][1] if isinstance(got, list) else []:
                            delivered[key].append(entry)
                            same(answered(client, "XACK", key, "g", entry), 1)
            except Exception as error:
                failures.append(error)

        def progress():
            before = {key: len(added[key]) for key in keys}
            eventually(lambda: failures or all(len(added[key]) > before[key] + 60 for key in keys))

        workers = [threading.Thread(target=work, args=(key,), daemon=True) for key in keys]
        for worker in workers:
            worker.start()
        for victim in (cluster[1], cluster[2]):
            progress()
            victim.kill9()
            progress()
            victim.start()
            cluster.settle()
        done.set()
        for worker in workers:
            worker.join()
        check(not failures, failures)
        for key in keys:
            same(delivered[key], added[key])
            same(added[key], sorted(set(added[key]), key=id_of))
            same([entry for entry, _ in cluster.client(1).must("XRANGE", key, "-", "+")], added[key])


if __name__ == "__main__":
    main()
