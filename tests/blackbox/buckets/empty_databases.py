#!/usr/bin/env python3
"""An empty database gives its id up when another bucket needs it, and its clients do not notice."""

import contextlib
import os
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, RespError, check, eventually, labels, main, run, temp_folder  # noqa: E402
from redis_peers import Background, Peer  # noqa: E402
from released import V0_9, released  # noqa: E402

ALL = ["--databases", 1024]
FURTHER = range(16, 1024)  # these need an id, and there are as many ids
LOOKS = [[("DBSIZE",)], [("GET", "k")], [("SCAN", 0)], [("FLUSHDB",)], [("DEL", "k")], [("WATCH", "k")], [("BLPOP", "k", 0.001)],
         [("EVAL_RO", "return redis.call('get', 'k')", 0)], [("MULTI",), ("GET", "k"), ("EXEC",)], [("SET", "k", 1), ("DEL", "k")]]


def browse(client, databases=FURTHER):
    for database in databases:
        client.must_all([("SELECT", database), *LOOKS[database % len(LOOKS)]])
    client.must("SELECT", 0)


def create(client, count, prefix="named"):
    for i in range(count):
        client.must("BUCKET", "CREATE", f"{prefix}{i}", "MODE", "leader")


def selected(node, database, *commands):
    client = node.client()
    client.must_all([("SELECT", database), *commands])
    return client


@contextlib.contextmanager
def repeating(step, arguments):
    """Calls step() with each tuple of arguments in a thread of its own, until the block ends. Any result is a fault."""
    def work(*args):
        while not done.is_set():
            wrong.extend(filter(None, [step(*args)]))

    done, wrong = threading.Event(), []
    threads = [threading.Thread(target=work, args=args) for args in arguments]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        done.set()
        for thread in threads:
            thread.join()
    check(not wrong, len(wrong), wrong[:5])


def check_that_clients_do_not_notice(node, other):
    """The clients of `node` have the oldest ids, which are taken first."""
    writer = other.client()
    writer.must("CONFIG", "SET", "notify-keyspace-events", "KA")
    selected(node, 16, ("SET", "k", "kept"))
    selected(node, 17, ("BUCKET", "SET", 17, "MAXKEYS", 5))
    idle, aborted = selected(node, 18), selected(node, 19)
    too_long = ("EVAL", "redis.call('get', string.rep('k', 5000))", 0)
    check(aborted.pipeline([("MULTI",), ("SELECT", 16), too_long, ("EXEC",)])[-1].word == "EXECABORT")
    queued = selected(node, 0, ("MULTI",), ("SELECT", 20), ("SET", "k", "queued"))
    changed, unchanged = selected(node, 21, ("WATCH", "k")), selected(node, 22, ("WATCH", "k"))
    subscriber = selected(node, 23, ("SUBSCRIBE", "__keyspace@23__:k"))
    tracker = selected(node, 24, ("HELLO", 3))
    blocked = selected(node, 25)
    blocked.send("BLPOP", "list", 0)
    browse(writer, range(26, 1024))
    tracker.must_all([("CLIENT", "TRACKING", "ON"), ("GET", "tracked")])  # after the flushes, which invalidate all keys
    create(writer, 70)
    for i in range(70):
        writer.must_all([("SELECT", f"named{i}"), ("SET", "k", "of another bucket")])
    check(b" db=18 " in idle.must("CLIENT", "INFO") and aborted.must("GET", "k") is None)
    for database in 18, 21, 23:
        writer.must_all([("SELECT", database), ("SET", "k", database)])
    writer.must_all([("SELECT", 24), ("SET", "tracked", 1), ("SELECT", 25), ("RPUSH", "list", "job")])
    check(idle.must("GET", "k") == b"18" and queued.must("EXEC") == ["OK", "OK"])
    check([client.pipeline([("MULTI",), ("INCR", "n"), ("EXEC",)])[-1] for client in (changed, unchanged)] == [None, [1]])
    check(subscriber.read()[-1] == b"set" and b"tracked" in tracker.read()[-1] and blocked.read() == [b"list", b"job"])
    check([selected(other, database).must("GET", "k") for database in (16, 20, 0)] == [b"kept", b"queued", None])
    check(b"max_keys" in writer.must("BUCKET", "INFO", 17))


def test_on_one_node():
    with Node(args=ALL) as node:
        check_that_clients_do_not_notice(node, node)
        node.restart()
        check(selected(node, 18).must("GET", "k") == b"18" and len(node.client().must("BUCKET", "LIST")) == 71)


@labels("long")
def test_through_three_nodes():
    with Cluster(3, ranges=4, args=ALL) as cluster:
        check_that_clients_do_not_notice(cluster[1], cluster[2])


def test_only_databases_with_keys_keep_their_ids():
    with Node(args=ALL) as node, node.client() as client:
        client.must_all([command for database in FURTHER for command in [("SELECT", database), ("SET", "k", database)]])
        check("too many buckets" in str(client.cmd("BUCKET", "CREATE", "named", "MODE", "leader")))
        watcher = selected(node, 500, ("FLUSHDB",), ("WATCH", "k"))
        check(node.http("PUT", "/buckets/named/kv/other", b"v")[0] == 201)
        check("too many buckets" in str(client.cmd("SELECT", 500)) and watcher.must("PING") == "PONG")
        client.must_all([("SELECT", 501), ("FLUSHDB",), ("SELECT", 500), ("SET", "k", 1), ("DEL", "k")])
        check(watcher.pipeline([("MULTI",), ("GET", "k"), ("EXEC",)])[-1] is None, "the watch has missed a write")
        both = "redis.call('select', 500) redis.call('get', 'k') redis.call('select', 501) return redis.call('get', 'k')"
        check("too many buckets" in str(client.cmd("EVAL", both, 0)), "there is one id for two databases")
        check(client.must("INFO", "keyspace").count(b"keys=1,") >= len(FURTHER) - 2)
        client.must_all([("SELECT", 500), ("BUCKET", "CREATE", "last", "MODE", "leader")])  # it takes the client's own id
        client.must_all([("SELECT", 0), ("FLUSHALL",), ("SELECT", "another"), ("SET", "k", 1)])
        check(run("get", "k", "-b", 700, "--node", node.http_address).code == 5)


NAMES = [*range(900, 940), *(f"named{i}" for i in range(40))]  # more than one round of reclaiming frees


def make_backup():
    path = temp_folder() + "/backup"
    with Node(args=ALL) as source:
        create(source.client(), 40)
        source.client().must_all([command for name in NAMES for command in [("SELECT", name), ("SET", "k", name)]])
        check(run("backup", "--out", path, "--node", source.http_address).code == 0)
    return path


def borrow_all_ids(node):
    node.client().must_all([("SELECT", database) for database in FURTHER])


def succeeds_without_free_ids(node, *words):
    borrow_all_ids(node)
    result = run(*words, "--node", node.http_address)
    check(result.code == 0, result)


def check_keys(node, names):
    check([selected(node, name).must("GET", "k") for name in names] == [str(name).encode() for name in names])


@labels("long")
def test_a_restore_takes_ids_back():
    with Node(args=ALL) as node:
        succeeds_without_free_ids(node, "restore", "--in", make_backup())
        check_keys(node, NAMES)


@labels("long")
def test_every_way_to_make_a_bucket_takes_ids_back():
    backup = make_backup()
    with Cluster(3, ranges=4, args=ALL) as cluster:
        node = cluster[1]
        for words in ((), ("--bucket", "named0", "--as", "copy"), ("--bucket", 901, "--as", 100), ("--bucket", "named1", "--replace")):
            succeeds_without_free_ids(node, "restore", "--in", backup, *words)
        succeeds_without_free_ids(node, "bucket", "create", "made", "--mode", "leader")
        succeeds_without_free_ids(node, "set", "k", "written", "--bucket", "written")
        check_keys(node, [*NAMES, "written"])
        check([selected(node, name).must("GET", "k") for name in ("copy", 100)] == [b"named0", b"901"])


@labels("long")
def test_a_migration_takes_ids_back():
    databases = range(20, 1000, 14)
    with Peer(*ALL) as source:
        source.client.must_all([command for name in databases for command in [("SELECT", name), ("SET", "k", name)]])
        source.client.must("SAVE")
        for is_import in True, False:
            with Node(args=ALL) as node:
                create(node.client(), 500)  # so half of the databases have no id
                if is_import:
                    succeeds_without_free_ids(node, "import", source.rdb)
                else:
                    borrow_all_ids(node)
                    with Background(node, "follow", source.url) as follower:
                        follower.catch_up(source)
                check_keys(node, databases)


@labels("long")
def test_no_write_is_lost_while_ids_change_hands():
    def count(client, databases):
        replies = [(database, client.pipeline([("SELECT", database), ("INCR", "n"), ("GETDEL", "n")])) for database in databases]
        return [one for one in replies if one[1] != ["OK", 1, b"1"]]

    with Cluster(3, args=ALL) as cluster:
        create(cluster.client(), 1000)
        with repeating(count, [(node.client(), range(100 * i + 16, 100 * i + 21)) for i, node in enumerate(cluster)]):
            browse(cluster.client(), range(400, 900))


@labels("long")
def test_a_forwarded_transaction_stays_atomic_while_ids_change_hands():
    def transact(client, database):
        commands = [("MULTI",), ("SELECT", 0), ("SET", "a", 1), ("SELECT", database), ("SET", "b", 1), ("DEL", "b"), ("EXEC",)]
        reply = client.pipeline(commands)[-1]
        is_refused = isinstance(reply, RespError) and reply.word in ("TRYAGAIN", "EXECABORT")
        return None if is_refused or reply == ["OK", "OK", "OK", "OK", 1] else [reply]

    with Cluster(3, args=[*ALL, "--follow-clients", "no"]) as cluster, cluster.client() as client:
        # the other members then lead no range, so nobody asks what their clients use
        eventually(lambda: cluster[0].run("leader", "transfer", cluster[0].name).code == 0, what="one node leads all ranges")
        create(client, 900)
        with repeating(transact, [(cluster[i % 3].client(), 20 + i) for i in range(6)]):
            for database in range(100, 1024):
                client.pipeline([("SELECT", database), ("DBSIZE",)])


@labels("long")
def test_ids_that_the_previous_release_has_used_up():
    with Cluster(0, ranges=4, args=ALL, settle=False) as cluster:
        for _ in range(3):
            node = cluster.add(start=False)
            node.program = released(V0_9)
            node.start()
        cluster.settle()
        browse(cluster.client())
        for node in cluster:
            check(isinstance(cluster.client().cmd("BUCKET", "CREATE", "named", "MODE", "leader"), RespError))
            node.term()
            node.program = Node.program
            node.start()
            cluster.settle()
            browse(node.client(), range(500, 520))
        eventually(lambda: cluster.client().cmd("BUCKET", "CREATE", "named", "MODE", "leader") == "OK", what="the new protocol")


main()
