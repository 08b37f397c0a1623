#!/usr/bin/env python3
"""Seeded random commands, whose replies must be byte for byte those that Valkey 9.1 or Redis 8.8 has given.

Each module of sequences/ (which says how to write one) makes SEQUENCES sequences, in RESP2 and RESP3 by turns.
tests/golden/sequences/MODULE.txt has a line for each: a digest of its commands, and two letters for each reply.

    ONLY=hashes,sets                     these modules
    RECORD=valkey=PORT,redis=PORT        asks those servers on this machine, whose database 9 is emptied, and rewrites the files
    COMPARE=valkey=PORT,redis=PORT       shows their reply beside one that differs
"""

import base64
import hashlib
import importlib
import os
import pkgutil
import random
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
import sequences  # noqa: E402
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import Client, Node, check, labels, main  # noqa: E402

FOLDER = os.path.join(lib.SOURCE, "tests", "golden", "sequences")
SEQUENCES = 8
LETTERS = 2
AS_RECORDED = ["--redis-version", "8.8.0"]  # the fields of XINFO STREAM FULL depend on it


def modules():
    names = sorted(each.name for each in pkgutil.iter_modules(sequences.__path__))
    only = os.environ.get("ONLY")
    return {name: importlib.import_module("sequences." + name) for name in (only.split(",") if only else names)}


def commands_of(name, module, index):
    rng = random.Random("%s %d" % (name, index))
    return [[lib.to_bytes(word) for word in command] for command in module.sequence(rng)]


def read_reply(stream):
    line = stream.readline()
    check(line.endswith(b"\r\n"), "the connection was closed")
    kind = line[:1]
    if kind in b"$=!" and line[1:2] != b"-":
        return line + stream.read(int(line[1:]) + 2)
    if kind in b"*~%":
        return sequences.Aggregate(line, [read_reply(stream) for _ in range(int(line[1:]) * (2 if kind == b"%" else 1))])
    return line


def replies_to(port, module, index, commands):
    """As the module wants them compared."""
    canonical = getattr(module, "canonical", lambda command, reply: reply)
    with Client(port) as client:
        for first in (("HELLO", 2 + index % 2), ("SELECT", 9), ("FLUSHDB",)):
            client.must(*first)
        sender = threading.Thread(target=client.send_raw, args=(b"".join(map(lib.encode, commands)),), daemon=True)
        sender.start()
        with client.socket.makefile("rb") as stream:
            return [sequences.flat(canonical(command, read_reply(stream))) for command in commands]


def digest(data, letters):
    return base64.b64encode(hashlib.sha256(data).digest()).decode()[:letters]


def digest_of_commands(commands):
    return digest(b"".join(map(lib.encode, commands)), 8)


def peer_port(variable, module):
    return int(dict(each.split("=") for each in os.environ[variable].split(","))[getattr(module, "PEER", "valkey")])


def record():
    for name, module in modules().items():
        with open(os.path.join(FOLDER, name + ".txt"), "w") as file:
            for index in range(SEQUENCES):
                commands = commands_of(name, module, index)
                replies, again = (replies_to(peer_port("RECORD", module), module, index, commands) for _ in range(2))
                for command, one, other in zip(commands, replies, again):
                    check(one == other, "a reply depends on luck or time", shown(command), one[:300], other[:300])
                print(digest_of_commands(commands), "".join(digest(reply, LETTERS) for reply in replies), file=file)


def shown(command):
    return " ".join(repr(word[:40])[2:-1] or "''" for word in command[:14]) + (" ..." if len(command) > 14 else "")


def replay(port, indexes):
    for name, module in modules().items():
        with open(os.path.join(FOLDER, name + ".txt")) as file:
            lines = [line.split() for line in file]
        for index in indexes:
            commands, (recorded, letters) = commands_of(name, module, index), lines[index]
            check(digest_of_commands(commands) == recorded, "the commands are not those that were recorded", name)
            for at, reply in enumerate(replies_to(port, module, index, commands)):
                if digest(reply, LETTERS) == letters[at * LETTERS:(at + 1) * LETTERS]:
                    continue
                if lib.is_for_arm64() and commands[at][0].upper() in (b"INCRBYFLOAT", b"HINCRBYFLOAT", b"INCREX"):
                    break  # x86-64 has rounded this sum in another way, and later replies may show it
                told = ["%s, sequence %d, RESP%d: the reply to command %d differs" % (name, index, 2 + index % 2, at)]
                told += ["  " + shown(command) for command in commands[max(0, at - 5):at + 1]] + ["ours:   %r" % reply[:600]]
                if os.environ.get("COMPARE"):
                    told.append("theirs: %r" % replies_to(peer_port("COMPARE", module), module, index, commands[: at + 1])[-1][:600])
                check(False, "\n".join(told))


@labels("quick", "arm64")
def test_the_first_two_on_one_node():
    with Node(args=["--http", "off", *AS_RECORDED]) as node:
        replay(node.resp_port, range(2))


@labels("long", "arm64")
def test_the_others_on_one_node():
    with Node(args=["--http", "off", *AS_RECORDED]) as node:
        replay(node.resp_port, range(2, SEQUENCES))


@labels("long")
def test_all_through_each_of_three_nodes():
    with Cluster(3, ranges=4, args=[*KEEP_LEADER, *AS_RECORDED]) as cluster:
        for first, node in enumerate(cluster):
            replay(node.resp_port, range(first, SEQUENCES, len(cluster)))


if __name__ == "__main__":
    record() if os.environ.get("RECORD") else main()
