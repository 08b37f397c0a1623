#!/usr/bin/env python3
"""Commands about the exclusive right to a key, and commands in directory buckets, as Redis clients see them."""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, RespError, check, eventually, in_time, labels, main, skip  # noqa: E402

TEST_LABELS = ["quick"]


def directory(node, name="jobs", **kind):
    client = node.client()
    words = [word for pair in kind.items() for word in pair]
    client.must("BUCKET", "CREATE", name, "MODE", "directory", *words)
    client.must("SELECT", name)
    return client


def refused(client, start, *command):
    reply = client.cmd(*command)
    check(isinstance(reply, RespError) and str(reply).startswith(start), command, reply)


def test_a_right_and_its_epochs():
    with Node() as node:
        client, other = directory(node), node.client()
        other.must("SELECT", "jobs")
        first = client.must("OWN", "a", "TTL", "60000")
        check((client.must("OWN.CHECK", "a", first), client.must("OWN.CHECK", "a", first + 1)) == (1, 0), first)
        check(other.must("OWN", "a", "WAIT", "0") is None)
        # whoever has the right need not say so; others may, through any connection
        check(client.must("SET", "a", "1") == "OK" and other.must("FENCE", first, "INCR", "a") == 2)
        refused(other, "OWNED ", "GET", "a")
        # again: the same right, for longer
        check(client.must("OWN", "a", "TTL", "60000") == first)
        client.must("OWN.RENEW", "a", first, "TTL", "50000")
        info = client.must("OWN.INFO", "a")
        info = dict(zip(info[::2], info[1::2]))
        check((info[b"state"], info[b"epoch"]) == (b"held", first) and 40000 < info[b"ttl_ms"] <= 50000, info)
        client.must("OWN.RELEASE", "a")
        refused(client, "FENCED ", "OWN.RELEASE", "a")
        refused(client, "FENCED ", "OWN.RENEW", "a", first)
        refused(other, "FENCED ", "FENCE", first, "SET", "a", "late")
        check(other.must("GET", "a") == b"2" and other.must("OWN", "a") > first)
        # that an old one is refused takes nothing from who has the right
        refused(other, "FENCED ", "OWN.RENEW", "a", first)
        refused(other, "FENCED ", "OWN.RELEASE", "a", first)
        check(other.must("INCR", "a") == 3)


@labels("long")
def test_epochs_are_numbers_that_any_reader_of_json_has():
    with Node(args=["--ranges", "16384", "--deadline-ms", "60000"]) as node:  # the first sync has an entry of every range
        check(directory(node).must("OWN", "a") < 1 << 53)


def test_a_lease_that_is_over():
    with Node() as node:
        client = directory(node)
        epoch = client.must("OWN", "a", "TTL", "2000")
        client.must("SET", "a", "mine")
        time.sleep(2.1)
        # nobody else has taken it, and yet it is over
        refused(node_client(node), "FENCED ", "FENCE", epoch, "SET", "a", "late")
        # the second one may have been sent before the first was answered
        for reply in client.pipeline([("SET", "a", "late"), ("SET", "a", "later")]):
            check(getattr(reply, "word", None) == "FENCED", reply)
        check(client.must("GET", "a") == b"mine", "as anybody")
        # until it is known that the client knows
        refused(client, "FENCED ", "OWN.RELEASE", "a")
        check(client.must("SET", "a", "mine") == "OK")
        client.must("OWN", "a", "TTL", "1")
        time.sleep(0.1)
        refused(client, "FENCED ", "GET", "a")
        client.must("RESET")
        client.must("SELECT", "jobs")
        check(client.must("GET", "a") == b"mine")


def test_who_waits_keeps_its_place_however_long_a_request_may_take():
    with Node(args=["--deadline-ms", "20000"]) as node:  # the long deadline is what is tested
        client, waiter = directory(node), node_client(node)
        client.must("OWN", "a", "TTL", "60000")
        waiter.send("OWN", "a", "WAIT", "30000")
        time.sleep(6)
        check(client.must("OWN.INFO", "a")[11] == 1, "it is in the queue")
        began = time.monotonic()
        client.must("OWN.RELEASE", "a")
        check(waiter.read(), "it has the right")
        in_time(time.monotonic() - began < 2, "it has the right at once")


def test_who_goes_away_gives_its_place_up():
    with Node() as node:
        client = directory(node)
        client.must("OWN", "a", "TTL", "60000")
        waiter = node_client(node)
        waiter.send("OWN", "a", "WAIT", "60000", "TTL", "60000")
        eventually(lambda: client.must("OWN.INFO", "a")[11] == 1, what="it waits")
        waiter.close()
        eventually(lambda: client.must("OWN.INFO", "a")[11] == 0, 3, "it leaves the queue before silent waiters do, after 5 s")


def node_client(node):
    client = node.client()
    client.must("SELECT", "jobs")
    return client


def test_transactions():
    with Node() as node:
        client = directory(node)
        client.must("MULTI")
        for command in (("SET", "{u}a", "1"), ("SET", "{u}b", "2"), ("MGET", "{u}a", "{u}b")):
            check(client.must(*command) == "QUEUED")
        check(client.must("EXEC") == ["OK", "OK", [b"1", b"2"]])
        # one old epoch among them: nothing of it happens
        old = client.must("OWN", "{u}a")
        client.must("OWN.RELEASE", "{u}a")
        new = node_client(node).must("OWN", "{u}b")
        client.must("MULTI")
        client.must("FENCE", old, "SET", "{u}a", "x")
        client.must("FENCE", new, "SET", "{u}b", "x")
        refused(client, "FENCED ", "EXEC")
        check(client.must("FENCE", new, "MGET", "{u}a", "{u}b") == [b"1", b"2"])
        # keys with different rights
        client.must("MULTI")
        client.must("SET", "c", "1")
        client.must("SET", "d", "1")
        refused(client, "CROSSSLOT ", "EXEC")
        check(client.must("EXISTS", "c") == 0)
        # what concerns all keys needs the rights to all
        for command in (("FLUSHDB",), ("FLUSHALL",), ("DBSIZE",), ("KEYS", "*")):
            for others in ((), (("GET", "{u}a"),)):
                client.must("MULTI")
                for queued in (*others, command):
                    check(client.must(*queued) == "QUEUED")
                refused(client, "ERR NOTINMODE ", "EXEC")
        check(client.must("FENCE", new, "MGET", "{u}a", "{u}b") == [b"1", b"2"])


def test_what_makes_no_sense():
    with Node() as node:
        client = directory(node)
        for command in (("PROTOCOL", "raft"), ("POLICY", "best"), ("TREE", "oak"), ("SIZE", "3"), ("PROTOCOL", "ivy", "POLICY", "ratio"),
                        ("TREE",)):
            refused(client, "ERR ", "BUCKET", "CREATE", "new", "MODE", "directory", *command)
        refused(client, "ERR ", "BUCKET", "CREATE", "jobs", "MODE", "directory")
        refused(client, "ERR ", "BUCKET", "CREATE", "3", "MODE", "directory")
        refused(client, "ERR ", "BUCKET", "INFO", "new")
        refused(client, "ERR ", "BUCKET", "DROP", "0")
        epoch = client.must("OWN", "a")
        for command in (("OWN", "b", "TTL", "0"), ("OWN", "b", "TTL", "-1"), ("OWN", "b", "WAIT", "soon"), ("OWN", "b", "TTL"),
                        ("OWN", "k" * 401), ("OWN", "x{tag}"), ("OWN.CHECK", "a", "one"), ("OWN.CHECK", "a", "0"),
                        ("FENCE", "one", "GET", "a"), ("FENCE", "-1", "GET", "a"), ("FENCE", epoch, "PING"), ("FENCE", epoch, "NOPE"),
                        ("WATCH", "a"), ("KEYS", "*"), ("SCAN", "0"), ("DBSIZE",), ("FLUSHDB",), ("DURAMEN.ONCE", "me", "1", "INCR", "n"),
                        ("FENCE", epoch, "WATCH", "a"), ("COPY", "{a}", "{a}2", "DB", "0")):
            refused(client, "ERR ", *command)
        refused(client, "FENCED ", "FENCE", epoch + 10**9, "SET", "a", "from the future")
        refused(client, "OWNED ", "BUCKET", "DROP", "jobs")
        refused(client, "ERR ", "OWN.RELEASE", "a", epoch, "b")
        client.must("SELECT", "0")
        for command in (("OWN", "a"), ("OWN.INFO", "a"), ("FENCE", epoch, "SET", "a", "1")):
            refused(client, "ERR NOTINMODE ", *command)
        client.must("SELECT", "jobs")
        check(client.must("OWN.CHECK", "a", epoch) == 1 and client.must("EXISTS", "a") == 0)
        client.must("OWN.RELEASE", "a")
        client.must("OWN", "")
        refused(client, "OWNED ", "BUCKET", "DROP", "jobs")
        client.must("OWN.RELEASE", "")
        client.must("BUCKET", "DROP", "jobs")
        check(client.must("BUCKET", "LIST") == [])


def test_values_and_their_limits():
    with Node() as node:
        client = directory(node)
        large = b"x" * ((16 << 20) - 1024)
        client.must("SET", "large", large)
        check(client.must("STRLEN", "large") == len(large))
        refused(client, "ERR ", "SET", "large", large + b"x")
        client.must("SET", "{t}0", b"x" * 65536)
        refused(client, "ERR ", "SET", "{t}0", b"x" * 65537)
        for i in range(1, 128):
            client.must("SET", "{t}%d" % i, "1")
        refused(client, "OOM ", "SET", "{t}128", "1")
        # those that are gone do not count
        for i in range(128, 300):
            client.must("DEL", "{t}%d" % (i - 128))
            client.must("SET", "{t}%d" % i, i)
        check(client.must("MGET", "{t}171", "{t}172", "{t}299") == [None, b"172", b"299"])
        client.must("SET", "gone", "1", "PX", "100")
        eventually(lambda: client.must("GET", "gone") is None, what="the key expires")
        check(client.must("TTL", "large") == -1)


def test_a_bucket_that_was_dropped():
    with Node() as node:
        client = directory(node)
        client.must("SET", "a", "1")
        client.must("BUCKET", "DROP", "jobs")
        for command in (("SET", "a", "2"), ("GET", "a")):
            refused(client, "ERR the selected bucket was dropped", *command)
        again = directory(node)
        check(again.must("GET", "a") is None)


def test_two_keys_with_one_epoch_are_told_apart():
    with Node(args=["--ranges", "1"]) as node:
        client, other, keys_by_epoch = directory(node), node_client(node), {}
        for key in range(2000):  # two grants in one millisecond
            epoch = other.must("OWN", key, "TTL", 60000)
            if keys_by_epoch.setdefault(epoch, key) != key:
                break
        else:
            skip("the disk is too slow for equal epochs")
        twin = keys_by_epoch[epoch]
        for each in (twin, key):
            client.must("OWN.RENEW", each, epoch, "TTL", 60000)
        client.must("SET", twin, "v")
        other.must("OWN.RELEASE", key, epoch)
        refused(client, "FENCED", "SET", key, "v")
        check(client.must("GET", twin) == b"v")
        client.cmd("OWN.RELEASE", key)
        other.must("OWN.RELEASE", twin, epoch)
        refused(client, "FENCED", "SET", twin, "late")


def test_values_move_with_the_right():
    with Cluster(3) as cluster:
        clients = [directory(cluster.nodes[0], PROTOCOL="ivy")]
        for node in cluster.nodes[1:]:
            clients.append(node_client(node))
        epochs = []
        for turn in range(9):
            client = clients[turn % 3]
            epochs.append(client.must("OWN", "{a}1"))
            check(client.must("INCR", "{a}1") == turn + 1 and client.must("APPEND", "{a}2", "x") == turn + 1)
            client.must("OWN.RELEASE", "{a}1")
        check(epochs == sorted(set(epochs)), epochs)
        # without OWN as well, and 4 MB at a time
        value = b"y" * (4 << 20)
        for turn in range(3):
            clients[turn].must("SET", "large", value + b"%d" % turn)
            check(clients[(turn + 1) % 3].must("GET", "large") == value + b"%d" % turn)


if __name__ == "__main__":
    main()
