#!/usr/bin/env python3
"""Random commands to a node and to the installed redis-server (7.0), whose keyspace events must agree.

Skipped (77) where no Redis 7.0 is installed. SEED=n repeats a run, COMMANDS=n sets its length.
"""

import os
import random
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from differential import COMMANDS, SEED, Redis, draw  # noqa: E402
from lib import Client, Node, check, main, skip  # noqa: E402

TEST_LABELS = ["long"]


class Observed:
    def __init__(self, port):
        self.client, self.subscriber = Client(port), Client(port)
        # not x: when a key is removed whose time is over from the start, is each server's own matter
        self.client.must("CONFIG", "SET", "notify-keyspace-events", "KEg$lshz")
        self.subscriber.must("PSUBSCRIBE", "__key*")

    def events_of(self, command):
        self.client.cmd(*command)
        self.subscriber.send("PING")
        return [message[2:] for message in iter(self.subscriber.read, [b"pong", b""])]


def test_events_are_those_of_redis_7_0():
    rng = random.Random(SEED)
    seen = set()
    with Redis() as redis, Node(args=["--http", "off"]) as node:
        ours, theirs = Observed(node.resp_port), Observed(redis.port)
        for count in range(10 * COMMANDS):
            if count >= COMMANDS and len(seen) > 30:  # some kinds of events are rare
                break
            command = draw(rng)
            if command[0] == "BITFIELD" and "FAIL" in command:
                continue  # see test_events_of_a_refused_bitfield
            mine, their = ours.events_of(command), theirs.events_of(command)
            check(mine == their, "seed %d: events differ (ours, Redis)" % SEED, command, mine, their)
            seen.update(event for channel, event in mine if channel.startswith(b"__keyspace"))
    check(len(seen) > 30 or COMMANDS < 10000, "few kinds of events", seen)


def test_events_of_a_refused_bitfield():
    """A refused write can still extend the string. Redis 7.0 sends no event for that change; Duramen does."""
    setbit = [[b"__keyspace@0__:k", b"setbit"], [b"__keyevent@0__:setbit", b"k"]]
    with Redis() as redis, Node(args=["--http", "off"]) as node:
        ours, theirs = Observed(node.resp_port), Observed(redis.port)
        for writes, mine, their in (("SET u4 0 16", setbit, []),  # creates the key
                                    ("SET u4 0 16", [], []),
                                    ("SET u4 8 16", setbit, []),  # extends it
                                    ("INCRBY u4 0 16", [], []),
                                    ("INCRBY u4 0 15", setbit, setbit),
                                    ("SET u4 0 16 SET u4 0 1", setbit, setbit)):
            command = ["BITFIELD", "k", "OVERFLOW", "FAIL", *writes.split()]
            events = ours.events_of(command), theirs.events_of(command)
            check(events == (mine, their), command, events)
            check(ours.client.must("GET", "k") == theirs.client.must("GET", "k"), command)


if __name__ == "__main__":
    found = shutil.which("redis-server")
    if not found or " v=7.0." not in subprocess.run([found, "--version"], capture_output=True, text=True).stdout:
        skip("no redis-server 7.0 is installed")
    main()
