#!/usr/bin/env python3
"""An idle node is light: it takes little disk space and seldom wakes up, but its timers are as prompt as a busy one's."""

import glob
import os
import re
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, in_time, labels, main  # noqa: E402

TEST_LABELS = ["disk", "io"]

MIB = 1 << 20


def disk_bytes(node):
    total = 0
    for path in glob.glob(node.data + "/**", recursive=True):
        try:
            stat = os.stat(path)
        except FileNotFoundError:
            continue
        total += max(stat.st_size, stat.st_blocks * 512)
    return total


def full_slots(node):
    return sum(os.path.getsize(path) == 64 * MIB for path in glob.glob(node.data + "/wal/slot-????"))


def sleeps(node):
    """How often the threads have gone to sleep."""
    total = 0
    for path in glob.glob("/proc/%d/task/*/status" % node.pid):
        with open(path, encoding="ascii") as status:
            total += int(re.search(r"^voluntary_ctxt_switches:\s+(\d+)", status.read(), re.M)[1])
    return total


def expect_quiet(node, what):
    def is_quiet():
        before, began = sleeps(node), time.monotonic()
        time.sleep(0.6)
        return sleeps(node) - before <= 10 * (time.monotonic() - began)
    eventually(is_quiet, what="at most 10 wake-ups a second " + what)


def test_an_empty_node_takes_little_disk_space():
    with Node() as node:
        for i in range(4):
            for key in range(10):
                node.client().must("SET", key, i)
            check(disk_bytes(node) <= 32 * MIB, i, disk_bytes(node))
            check(node.term() == 0)
            node.start()


def test_an_idle_node_seldom_wakes_up():
    with Node() as node:
        client, waiter = node.client(), node.client()
        client.must_all([("SET", i, i, "EX", 1000) for i in range(5000)] + [("HSET", "hash", i, i) for i in range(500)])
        waiter.send("BLPOP", "queue", 1000)
        expect_quiet(node, "after writes, with distant timers")
        client.must("LPUSH", "queue", "job")
        check(waiter.read() == [b"queue", b"job"])


@labels("long")
def test_the_log_grows_ahead_of_the_writes():
    with Node() as node:
        client = node.client()
        client.must("SET", "large", b"v" * (16 * MIB))
        check(b"v" * (16 * MIB) in open(node.data + "/wal/slot-0000", "rb").read(), "the value has not waited for a slot")
        eventually(lambda: full_slots(node) == 2, 60, "two spare slots")
    with Node() as node:
        for i in range(30):
            node.client().must("SET", i, b"v" * 100_000)
        eventually(lambda: full_slots(node) == 2, 60, "two spare slots, long before the first small one is full")


@labels("long")
def test_a_member_of_a_cluster_does_not_stay_small():
    with Cluster(2) as cluster:
        eventually(lambda: all(full_slots(node) == 2 for node in cluster.nodes), 60, "two spare slots without a write")


def test_a_short_command_may_write_more_than_a_small_slot_takes():
    """A transaction that fits one WAL record finds its room on the disk in another way than a larger one."""
    script = "return redis.call('APPEND', KEYS[1], string.rep('v', ARGV[1]))"
    for size in 3 * MIB, 10 * MIB:
        with Node() as node:
            replies = node.client().pipeline([("MULTI",), *(("EVAL", script, 1, i, size) for i in range(2)), ("EXEC",)])
            check(replies[-1] == [size] * 2, replies)
            node.kill9()
            check(node.start().client().cmd("STRLEN", 1) == size)


def expect_prompt(what, limit_ms, lateness, delays_ms=(1000, 1080, 1160)):
    """lateness(delay_ms) sets a timer and waits for it. A node that slept through them would be 170 ms late for one."""
    for delay_ms in delays_ms:
        in_time(any(1000 * lateness(delay_ms) < limit_ms for _ in range(4)), what + " is late on an idle node", delay_ms)


@labels("long")
def test_a_timeout_is_prompt():
    def lateness(delay_ms):
        began = time.monotonic()
        check(client.cmd("BLPOP", "queue", delay_ms / 1000) is None)
        return time.monotonic() - began - delay_ms / 1000

    with Node() as node:
        client = node.client()
        expect_prompt("the timeout of BLPOP", 80, lateness)


@labels("long")
def test_a_short_timeout_interrupts_a_long_tick():
    def lateness(delay_ms):
        client.must("PING")
        time.sleep(delay_ms / 1000)
        began = time.monotonic()
        check(client.cmd("BLPOP", "queue", 0.01) is None)
        return time.monotonic() - began - 0.01

    with Node() as node:
        client = node.client()
        time.sleep(2)  # a start has some timers of its own
        expect_prompt("a timeout of 10 ms", 80, lambda first_ms: max(lateness(first_ms + 40 * i) for i in range(3)), (560,))


def expect_prompt_expiry(stored):
    def lateness(delay_ms):
        due = time.time() + (2 if stored else 0) + delay_ms / 1000
        node.client().must("SET", "key", "value", "PXAT", round(due * 1000))
        if stored:
            check(node.term() == 0)
            node.start()
        listener = node.client()
        listener.must("CONFIG", "SET", "notify-keyspace-events", "Ex")
        time.sleep(max(0, due - delay_ms / 1000 - time.time()))
        listener.must("SUBSCRIBE", "__keyevent@0__:expired")
        if time.time() > due - 0.9:
            return 1
        check(listener.read()[2] == b"key")
        return time.time() - due

    with Node() as node:
        expect_prompt("expiry", 150, lateness)


@labels("long")
def test_expiry_is_prompt():
    expect_prompt_expiry(stored=False)


@labels("long")
def test_expiry_of_a_checkpointed_key_is_prompt():
    expect_prompt_expiry(stored=True)


if __name__ == "__main__":
    main()
