#!/usr/bin/env python3
"""Publishing and subscribing, and what docs/PUBSUB.md promises of it, on one node and on three."""

import json
import os
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KNOWN_ERRORS, Cluster, RespError, check, eventually, key_of_range, main, number  # noqa: E402
from lib import Node, PushReply, labels  # noqa: E402

TEST_LABELS = ["io"]

RANGES = 16
SAYS = "redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'news', ARGV[1]) if ARGV[2] then error('no') end"


def subscribed(node, *names, verb="SUBSCRIBE"):
    client = node.client()
    client.send(verb, *names)
    for name in names:
        reply = client.read()
        check(reply[:2] == [verb.lower().encode(), name.encode()], verb, reply)
    return client


def next_event(response):
    lines = iter(response.readline, b"\n")
    fields = dict(line.rstrip(b"\n").decode().split(": ", 1) for line in lines)
    return fields["event"], json.loads(fields["data"])


def follow(node, query):
    connection = node.http_connection()
    connection.request("GET", "/subscribe?" + query)
    response = connection.getresponse()
    check(response.status == 200 and response.getheader("content-type") == "text/event-stream", query, response.status)
    check(next_event(response) == ("subscribed", {}))
    return connection, response


def saying(count, key):
    """The commands that publish a count, in one of three ways."""
    return [[("PUBLISH", "news", count)], [("MULTI",), ("INCR", key), ("PUBLISH", "news", count), ("EXEC",)],
            [("EVAL", SAYS, 1, key, "failed", "fails"), ("EVAL", SAYS, 1, key, count)]][count % 3]


@labels("quick")
def test_one_node_through_both_doors():
    with Node(args=["--notify-keyspace-events", "Exh"]) as node, node.client() as client:
        old, new = subscribed(node, "news", "more"), node.client()
        new.must("HELLO", 3)
        check(isinstance(new.cmd("PSUBSCRIBE", "n*"), PushReply))
        connection, events = follow(node, "channel=news&pattern=%2Aws")
        status, _, body = node.http("POST", "/publish/news", b"two\nlines")
        check((status, json.loads(body)) == (200, {"receivers": 4}), "POST", status, body)
        check(old.read() == [b"message", b"news", b"two\nlines"])
        check(new.read() == [b"pmessage", b"n*", b"news", b"two\nlines"] and new.cmd("GET", "k") is None)
        check(next_event(events) == ("message", {"channel": "news", "message": "two\nlines"}))
        check(next_event(events) == ("message", {"pattern": "*ws", "channel": "news", "message": "two\nlines"}))
        client.must("PUBLISH", "news", b"\xff")
        check(next_event(events)[1]["message"] == {"base64": "/w=="} and old.read()[2] == b"\xff")
        check(str(old.cmd("GET", "k")).startswith("ERR Can't execute 'get': only (P|S)SUBSCRIBE"))
        listed = client.must("CLIENT", "LIST", "TYPE", "pubsub").decode()
        check(listed.count("flags=P") == listed.count("\n") == 2 and " sub=2 psub=0 ssub=0 " in listed, "CLIENT LIST", listed)
        info = client.must("INFO").decode().split()
        check({"pubsub_clients:3", "pubsub_channels:2", "pubsub_patterns:2"} <= set(info), "INFO", info)
        events.close()
        connection.close()
        eventually(lambda: client.must("PUBSUB", "NUMSUB", "news") == [b"news", 1], what="a closed stream counts no more")
        for query in ("", "?name=x", "?channel=a&pattern=%zz"):
            check(node.http("GET", "/subscribe" + query)[0] == 400, "no channels", query)
        check(sorted(client.must("PUBSUB", "CHANNELS")) == [b"more", b"news"])
        body = node.http("POST", "/txn", json.dumps({"then": [["SET", "k", "v"], ["PUBLISH", "more", "k"]]}))[2]
        check(json.loads(body)["answers"] == ["OK", 1] and old.read() == [b"message", b"more", b"k"], "/txn", body)

        expiries = subscribed(node, "__keyevent@named__:expired", "__keyevent@named__:hexpired")
        client.must("SELECT", "named")
        client.must("SET", "brief", "v", "PX", 1)
        check(expiries.read()[1:] == [b"__keyevent@named__:expired", b"brief"])
        client.must("HSETEX", "hash", "PX", 50, "FIELDS", 1, "f", "v")
        check(expiries.read()[1:] == [b"__keyevent@named__:hexpired", b"hash"])


def served(replies):
    """A command that has run into the deadline ends the test as slow: its message may be missing."""
    for reply in replies:
        if isinstance(reply, RespError) and reply.word in KNOWN_ERRORS:
            raise reply


@labels("spread")
def test_through_any_node():
    with Cluster(3, ranges=RANGES) as cluster:
        clients = [node.client() for node in cluster]
        subscribers = []
        for node in cluster:
            subscribers.append(subscribed(node, "news"))
            counts = [client.must("PUBSUB", "NUMSUB", "news")[1] for client in clients]
            check(counts == [len(subscribers)] * 3, "NUMSUB", counts)
        for client in clients:
            served(client.pipeline(each for count in range(96) for each in saying(count, key_of_range(1 + count % RANGES, RANGES))))
            check(client.must("PUBLISH", "news", 96) == 3)
            for subscriber in subscribers:
                got = [subscriber.read()[2] for _ in range(97)]
                check(got == [b"%d" % count for count in range(97)], "in the publisher's order", got)

        # a script that names no key finds out where it belongs by running
        for client in clients:
            for range_ in (0, 1, 2, 3, 4):
                write = "redis.call('INCR', '%s')" % key_of_range(range_, RANGES) if range_ else ""
                script = ("EVAL", "redis.call('PUBLISH', 'news', ARGV[1]) " + write, 0)
                served(client.pipeline([script + ("alone",), ("MULTI",), script + ("queued",), ("EXEC",), ("PUBLISH", "news", "end")]))
                got = [subscribers[0].read()[2] for _ in range(3)]
                check(got == [b"alone", b"queued", b"end"], "once each", range_, got)

        clients[0].must("CONFIG", "SET", "notify-keyspace-events", "KA")
        check(clients[2].must("CONFIG", "GET", "notify-keyspace-events")[1] == b"AK")
        watcher = subscribed(cluster[1], "__keyspace@0__:*", verb="PSUBSCRIBE")
        for range_ in range(1, RANGES + 1):
            key = key_of_range(range_, RANGES, "list")
            for client, command in zip(clients, (("RPUSH", key, "a"), ("LSET", key, 0, "b"), ("LPOP", key))):
                client.must(*command)
            events = [watcher.read()[3] for _ in range(4)]
            check(events == [b"rpush", b"lset", b"lpop", b"del"], "in the order of the key's changes", events)


@labels("long")
def test_while_nodes_die_and_hang():
    with Cluster(3, ranges=RANGES) as cluster:
        client = cluster[0].client()
        client.must("CONFIG", "SET", "notify-keyspace-events", "Ex")
        subscribers = [subscribed(node, "news") for node in cluster]

        def reaches(publisher, those):
            check(publisher.must("PUBLISH", "news", "now") >= len(those))
            check(all(each.read()[2] == b"now" for each in those))

        cluster[2].freeze()
        late = subscribed(cluster[1], "news")
        reaches(client, subscribers[:2] + [late])
        cluster[2].thaw()
        check(subscribers[2].read()[2] == b"now", "what waited for a node that hung")

        cluster[1].kill9()
        cluster[2].kill9()
        eventually(lambda: client.must("PUBSUB", "NUMSUB", "news")[1] == 1, what="the dead count no more")
        subscribers = [subscribers[0], subscribed(cluster[0], "news")]
        reaches(client, subscribers)

        for index in (1, 2, 3):
            if index < 3:
                cluster[index].start()
            else:
                cluster.settle()
                cluster.add()
            node = cluster[index]
            newcomer = node.client()
            reaches(newcomer, subscribers)
            check(newcomer.must("CONFIG", "GET", "notify-keyspace-events")[1] == b"xE")
            subscribers.append(subscribed(node, "news"))
            reaches(client, subscribers)


@labels("long", "spread")
def test_nothing_is_lost_with_a_leader():
    """Each message of a client whose own node lives comes once, and its write is there by then."""
    with Cluster(3, ranges=RANGES) as cluster:
        home = cluster[0]
        subscriber, done, failures = subscribed(home, "news"), threading.Event(), []
        keys = [key_of_range(1 + i, RANGES) for i in range(RANGES)]
        heard = [0]

        def publish():
            with home.client() as client:
                count = 0
                while not done.is_set():
                    served(client.pipeline(each for i in range(count, count + 48) for each in saying(i, keys[i % RANGES])))
                    count += 48
                client.must("PUBLISH", "news", "end %d" % count)

        def listen():
            with home.client() as reader:
                for count, message in enumerate(iter(subscriber.read, None)):
                    heard[0] = count
                    if message[2] != b"%d" % count:
                        check(message[2] == b"end %d" % count, "message", count, message)
                        return
                    if count % 48 == 47:  # the last of two writes of this key in each round
                        check(int(reader.must("GET", keys[-1])) >= 2 * (count // 48 + 1), "the write is not there", count)

        def guarded(work):
            try:
                work()
            except Exception as error:
                failures.append(error)

        threads = [threading.Thread(target=guarded, args=(work,), daemon=True) for work in (publish, listen)]
        for thread in threads:
            thread.start()
        for turn in range(int(number("KILLS", 4))):
            victim = cluster[1 + turn % 2]
            eventually(lambda: cluster.leaders().get(victim.name, 0) > 0, what="the victim leads")
            victim.kill9()
            before = heard[0]
            eventually(lambda: failures or heard[0] > before + 100, what="messages go on")
            victim.start()
            cluster.settle()
        done.set()
        for thread in threads:
            thread.join(60)
        if failures:
            raise failures[0]
        check(not any(thread.is_alive() for thread in threads), "a client hangs")


@labels("long")
def test_a_fast_publisher_and_a_slow_subscriber():
    with Cluster(3, ranges=RANGES) as cluster:
        slow, quick = subscribed(cluster[1], "news"), subscribed(cluster[1], "news")
        frozen = subscribed(cluster[2], "news")
        client, payload = cluster[0].client(), b"x" * 100000
        cluster[2].freeze()
        for _ in range(16):
            client.must_all([("PUBLISH", "news", payload)] * 50)
            check(all(quick.read()[2] == payload for _ in range(50)))
            queued = cluster[0].metric("duramen_messages_queued_bytes")
            check(queued < 12 << 20, "what waits for other nodes is bounded", queued)
        cluster[2].thaw()
        check(cluster[1].metric("duramen_slow_readers_total") == 1 and cluster[0].metric("duramen_messages_dropped_total") > 0)
        check(frozen.read()[2] == payload)
        slow.close()
        script = "for i = 1, ARGV[2] do redis.pcall('PUBLISH', 'nobody', ARGV[1]) end"
        replies = [client.cmd("EVAL", script, 0, b"x" * (12 << 20), count) for count in (3, 17)]
        check(replies[0] is None and "can publish no more than" in str(replies[1]), "a transaction's limit", replies)


if __name__ == "__main__":
    main()
