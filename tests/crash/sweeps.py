#!/usr/bin/env python3
"""kill -9 and power cuts while large collections are deleted, overwritten, trimmed and renamed, and their parts swept.

Afterwards all keys are as after some of the commands, at least those that were acknowledged; they are still so when the
sweeps are done; and when all keys are deleted no part is left. ROUNDS and ELEMENTS come from the environment.
"""

import os
import random
import sys
import time

sys.path[:0] = [os.path.join(os.path.dirname(os.path.abspath(__file__)), folder) for folder in ("../blackbox", "../lib")]
from disks import LoopFileSystem, can_cut_power  # noqa: E402
from lib import ConnectionLost, Node, RespError, check, encode, eventually, in_time, labels, main, skip, take_seed  # noqa: E402

TEST_LABELS = ["disk", "io", "spread"]

ROUNDS = int(os.environ.get("ROUNDS") or 10)
ELEMENTS = int(os.environ.get("ELEMENTS") or 4000)
ARGS = ["--memory", "16MiB", "--log-bytes", "320MiB"]
TYPES = ("hash", "list", "set", "zset")
WAYS = {"deleted": "DEL", "overwritten": "SET", "expired": "PEXPIREAT", "{a}renamed": "RENAME", "trimmed": "LTRIM"}
KEYS = [*WAYS, "{a}replaced"]


def make(kind, label, count):
    """A value as read() gives it. Every other element is long enough to be a part of its own."""
    return kind, [b"%06d %s" % (i, label.encode()) + b"." * (i % 2 * 250) for i in range(count)]


def adding(key, kind, elements):
    if kind == "hash":
        return ("HSET", key, *(word for element in elements for word in (element[:6], element)))
    if kind == "zset":
        return ("ZADD", key, *(word for element in elements for word in (int(element[:6]), element)))
    return ("RPUSH" if kind == "list" else "SADD", key, *elements)


def read(client, key):
    kind = client.must("TYPE", key)
    if kind in ("none", "string"):
        return None if kind == "none" else (kind, client.must("GET", key))
    if kind in ("list", "zset"):
        elements = client.must("LRANGE" if kind == "list" else "ZRANGE", key, 0, -1)
    else:
        elements = sorted(client.must("HVALS" if kind == "hash" else "SMEMBERS", key))
    count = client.must({"hash": "HLEN", "list": "LLEN", "set": "SCARD", "zset": "ZCARD"}[kind], key)
    check(count == len(elements), "the count is not that of the elements", key, count, len(elements))
    return kind, elements


def gauge(node, name):
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("duramen_collection_%s " % name))


def draw_losses(chance, state, label):
    """Commands by which each key loses all or much, and the state before each of them and after the last."""
    commands, states = [], [state]

    def then(command, changes):
        commands.append(command)
        states.append({**states[-1], **changes})

    for key, way in chance.sample(sorted(WAYS.items()), len(WAYS)):
        kind, elements = state[key]
        if way == "LTRIM":
            first, last = len(elements) // 3, len(elements) * 2 // 3
            then((way, key, first, last), {key: (kind, elements[first:last + 1])})
        elif way == "SET":
            then((way, key, label), {key: ("string", label.encode())})
        else:
            if way == "RENAME":
                then((way, key, "{a}replaced"), {key: None, "{a}replaced": (kind, elements)})
            else:
                then((way, key, 1) if way == "PEXPIREAT" else (way, key), {key: None})
            value = make(chance.choice(TYPES), label + key, 100)  # large too, while the old one is swept
            then(adding(key, *value), {key: value})
    return commands, states


def one_round(node, chance, crash, number, count):
    """Returns whether the crash has left chores undone. Every other one comes after the last acknowledgement."""
    label = "round %d" % number
    state = {key: make("list" if key == "trimmed" else chance.choice(TYPES), label, count) for key in KEYS}
    commands, states = draw_losses(chance, state, "new " + label)
    with node.client() as client:
        for key, (kind, elements) in state.items():
            client.must("DEL", key)
            for first in range(0, len(elements), 500):
                client.must(*adding(key, kind, elements[first:first + 500]))
        client.send_raw(b"".join(map(encode, commands)))
        acknowledged = len(commands) if number % 2 == 0 else 0
        for command in commands[:acknowledged]:
            check(not isinstance(client.read(), RespError), "refused", command[:2])
        time.sleep(chance.random() * (0.1 if acknowledged else 0.003))  # how far it gets, not a synchronisation
        crash()
        try:
            while not isinstance(client.read(), RespError):
                acknowledged += 1
        except ConnectionLost:
            pass
    node.start()
    undone = gauge(node, "chores") > 0
    with node.client() as client:
        found = {key: read(client, key) for key in KEYS}
        check(found in states[acknowledged:], "no prefix of the commands explains what is there", acknowledged,
              [command[:2] for command in commands], {key: value and (value[0], len(value[1])) for key, value in found.items()})
        eventually(lambda: gauge(node, "chores") == 0, what="the sweeps end")
        check({key: read(client, key) for key in KEYS} == found, "a sweep has harmed a key that lives")
    return undone


def crash_often(node, crash, rounds=ROUNDS, count=ELEMENTS):
    chance = random.Random(take_seed())
    undone = sum(one_round(node, chance, crash, i, count) for i in range(rounds))
    node.client().must("DEL", *KEYS)
    # a minute after the start, the scrub would delete the parts that have leaked
    eventually(lambda: gauge(node, "parts") + gauge(node, "chores") == 0, 30, what="no part is left")
    in_time(undone > 0 or rounds == 1, "no crash came during a sweep")
    print("%d rounds, %d of them during a sweep" % (rounds, undone), flush=True)


def test_one_kill9():
    with Node(args=ARGS) as node:
        crash_often(node, node.kill9, 1, 1500)


@labels("long")
def test_kill9():
    with Node(args=ARGS) as node:
        crash_often(node, node.kill9)


@labels("long")
def test_power_cuts():
    if not can_cut_power():
        skip("power cuts need root, loop devices and ext4's shutdown ioctl")
    with LoopFileSystem(700) as disk:
        disk.mount()
        with Node(data=os.path.join(disk.mountpoint, "data"), args=ARGS) as node:

            def cut():
                disk.cut(node)
                node.kill9()
                disk.unmount()
                disk.mount()

            crash_often(node, cut)
        disk.unmount()


main()
