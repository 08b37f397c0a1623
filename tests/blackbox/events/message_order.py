#!/usr/bin/env python3
"""In a gathered bucket, every subscriber gets messages and keyspace events in the order of their commits."""

import itertools
import json
import os
import sys
import threading
from collections.abc import Callable, Sequence

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Clients, Cluster, ClusterNode  # noqa: E402
from lib import Client, PushReply, check, eventually, labels, main  # noqa: E402

TEST_LABELS = ["io"]

BODY = "redis.call('SET', KEYS[2], 1) redis.call(ARGV[1], 'news', KEYS[2]) return redis.call('INCR', KEYS[1])"
LIBRARY = f"#!lua name=news\nredis.register_function('say', function(KEYS, ARGV) {BODY} end)"
FAILS = "redis.call('SET', KEYS[1], 1) redis.call('PUBLISH', 'news', KEYS[1]) error('no')"
READS = "redis.call('PUBLISH', 'news', KEYS[2]) return tonumber(redis.call('GET', KEYS[1]) or 0)"
EVENT = b"__keyevent@0__:set"
EVENT_RANK, MESSAGE_RANK, READER_RANK = range(3)

Heard = tuple[bool, str]  # whether it is an event, and the message's name


def ways(name: str) -> list[tuple[list[tuple], int | None]]:
    """The commands that publish a name, and the rank of the message among those of one value of the counter."""
    write = [("INCR", "counter"), ("SET", name, 1)]
    return [
        ([("EVAL", BODY, 2, "counter", name, "PUBLISH")], MESSAGE_RANK),
        ([("PUBLISH", "news", name)], None),
        ([("MULTI",), *write, ("PUBLISH", "news", name), ("EXEC",)], MESSAGE_RANK),
        ([("EVAL", FAILS, 1, "never"), ("EVAL", READS, 2, "counter", name)], READER_RANK),
        ([("FCALL", "say", 2, "counter", name, "SPUBLISH")], MESSAGE_RANK),
        ([("MULTI",), ("GET", "counter"), ("SPUBLISH", "news", name), ("EXEC",)], READER_RANK),
        ([("EVAL", "return redis.call('PUBLISH', 'news', ARGV[1])", 0, name)], None),
    ]


class Traffic(Clients):
    """Two RESP publishers, an HTTP publisher and a subscriber on each of the nodes."""

    def __init__(self, nodes: Sequence[ClusterNode], prefix: str = "") -> None:
        self.nodes = nodes
        self.sent: list[list[str]] = []  # the names of each publisher
        self.ranks: dict[Heard, tuple[int, int]] = {}
        self.heard: list[list[Heard]] = []
        self.failures: list[Exception] = []
        self.threads, self.listeners = [], []
        for node in nodes:
            subscriber = node.client()
            for command in (("PSUBSCRIBE", "ne*"), ("SSUBSCRIBE", "news"), ("SUBSCRIBE", EVENT), ("SUBSCRIBE", "end")):
                subscriber.must(*command)
            self.heard.append([])
            self.listeners.append(self.thread(self.listen, subscriber, self.heard[-1]))
            self.listeners[-1].start()
            for work in (self.publish, self.publish, self.post):
                self.sent.append([])
                self.threads.append(self.thread(work, node, f"{prefix}{len(self.sent)}.", self.sent[-1]))

    def thread(self, work: Callable, *arguments: object) -> threading.Thread:
        def guarded() -> None:
            try:
                work(*arguments)
            except Exception as error:
                self.failures.append(error)

        return threading.Thread(target=guarded, daemon=True)

    def listen(self, subscriber: Client, heard: list[Heard]) -> None:
        ends = 0
        while ends < len(self.nodes):
            channel, payload = subscriber.read()[-2:]
            if channel == b"end":
                ends += 1
            else:
                heard.append((channel == EVENT, payload.decode()))
        subscriber.close()

    def note(self, name: str, rank: int | None, reply: object) -> None:
        counter = int((reply[0] or 0) if isinstance(reply, list) else reply)
        if rank is not None:
            self.ranks[False, name] = (counter, rank)
        if rank == MESSAGE_RANK:
            self.ranks[True, name] = (counter, EVENT_RANK)

    def publish(self, node: ClusterNode, prefix: str, sent: list[str]) -> None:
        with node.client() as client:
            while not self.stopping:
                names = [f"{prefix}{len(sent) + i}" for i in range(3)]
                chosen = [ways(name)[(len(sent) + i) % len(ways(name))] for i, name in enumerate(names)]
                replies = iter(client.pipeline(command for commands, _ in chosen for command in commands))
                for name, (commands, rank) in zip(names, chosen, strict=True):
                    self.note(name, rank, list(itertools.islice(replies, len(commands)))[-1])
                sent += names

    def post(self, node: ClusterNode, prefix: str, sent: list[str]) -> None:
        while not self.stopping:
            name = f"{prefix}{len(sent)}"
            commands = [["INCR", "counter"], ["SET", name, "1"], ["PUBLISH", "news", name]]
            status, _, body = node.http("POST", "/txn", json.dumps({"then": commands}))
            check(status == 200, "/txn", status, body)
            self.note(name, MESSAGE_RANK, json.loads(body)["answers"])
            sent.append(name)

    def go_on(self, messages: int = 100) -> None:
        wanted = len(self.heard[0]) + messages
        eventually(lambda: self.failures or len(self.heard[0]) > wanted, what="messages go on")

    def verify(self, may_lose_events: bool = False) -> None:
        for node in self.nodes:
            node.client().must("EVAL", "redis.call('PUBLISH', 'end', 1)", 1, "counter")
        for thread in self.listeners:
            thread.join(self.PATIENCE)
        check(not self.failures, self.failures)
        for heard in self.heard:
            ranks = [self.ranks[each] for each in heard if each in self.ranks]
            late = [(a, b) for a, b in itertools.pairwise(ranks) if b < a]
            check(not late, f"{len(late)} of {len(ranks)} came after a later commit", late[:3])
            events = [name for is_event, name in heard if is_event]
            wanted = {name for is_event, name in self.ranks if is_event}
            check(len(events) == len(set(events)) and set(events) <= wanted, "an event came twice, or without a commit")
            check(may_lose_events or set(events) == wanted, "events were lost", wanted - set(events))
            messages = [name for is_event, name in heard if not is_event]
            check(len(messages) == sum(map(len, self.sent)), "messages", len(messages), sum(map(len, self.sent)))
            for sent in self.sent:
                own = set(sent)
                check([name for name in messages if name in own] == sent, "in the order of their connection", sent[:1])


def prepared() -> Cluster:
    cluster = Cluster(3, ranges=4, args=[*KEEP_LEADER, "--notify-keyspace-events", "E$lx"])
    cluster.client().must("FUNCTION", "LOAD", LIBRARY)
    return cluster


def followers(cluster: Cluster) -> list[ClusterNode]:
    leader = cluster.leader_of("counter")
    return [node for node in cluster if node is not leader]


def test_all_ways_of_publishing_while_the_lead_moves() -> None:
    with prepared() as cluster:
        with Traffic(cluster.nodes) as traffic:
            for _ in range(4):
                traffic.go_on()
                moved = cluster[0].run("leader", "transfer", followers(cluster)[0].name, "--range", 1)
                check(moved.code == 0, moved)
            traffic.go_on()
        traffic.verify()

        for node in cluster:
            client = node.client()
            client.must("HELLO", 3)
            client.must("SUBSCRIBE", "own")
            for _ in range(20):
                reply = client.cmd("EVAL", "return redis.call('PUBLISH', 'own', 1)", 1, "counter")
                check(reply == 1 and isinstance(client.read(), PushReply), "the reply comes first", reply)
            client.must("UNSUBSCRIBE")


def test_events_of_expiry_and_of_a_served_pop_have_their_place() -> None:
    with prepared() as cluster:
        one, other = followers(cluster)
        subscriber, waiter, client = other.client(), other.client(), one.client()
        subscriber.must("PSUBSCRIBE", "*")
        say = "redis.call(unpack(ARGV)) redis.call('PUBLISH', 'news', ARGV[1])"
        waiter.send("BLPOP", "jobs", 0)
        eventually(lambda: b"blocked_clients:1" in other.client().must("INFO", "clients"), what="the pop waits")
        client.must_all([("EVAL", say, 1, "jobs", "RPUSH", "jobs", 1), ("EVAL", say, 1, "k", "SET", "k", 1, "PX", 1)])
        got = [b" ".join(subscriber.read()[2:]).decode().removeprefix("__keyevent@0__:") for _ in range(6)]
        check(got == ["rpush jobs", "news RPUSH", "lpop jobs", "set k", "news SET", "expired k"], got)


@labels("long")
def test_a_leader_that_stops_dies_or_hangs_loses_no_message_of_other_nodes() -> None:
    with prepared() as cluster:
        for turn, fault in enumerate(("term", "kill9", "freeze", "kill9", "term", "kill9")):
            leader = cluster.leader_of("counter")
            with Traffic(followers(cluster), f"{turn}-") as traffic:
                traffic.go_on(500)
                getattr(leader, fault)()
                traffic.go_on(1500)
            traffic.verify(may_lose_events=fault != "term")
            (leader.thaw if fault == "freeze" else leader.start)()
            cluster.settle()


@labels("long")
def test_a_transaction_counts_its_own_subscription() -> None:
    with Cluster(2, ranges=4, args=KEEP_LEADER) as cluster:
        for node in cluster:
            commands = [("MULTI",), ("SET", "k", 1), ("SUBSCRIBE", node.name), ("PUBLISH", node.name, "x"), ("EXEC",)]
            replies = node.client().pipeline(commands)
            check(replies[-1][-1] == 1, replies)


if __name__ == "__main__":
    main()
