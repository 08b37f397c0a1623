"""Builds load.c, and runs it with an operation that is written as text.

An operation is commands with " ; " between them. `[N words]` repeats the words N times. A word may have these placeholders:

    <a:N>      a random number below N; one letter is one number throughout the operation
    <any:N>    another one each time
    <own:N>    like a letter, but no other client gets this number
    <client>   the client's number
    <op:D>     the operation's number, divided by D
    <turn:N>   counts from 0 to N - 1, again and again
    <json:N>   N bytes of JSON, which compress to about a third
    <text:N>   N random letters and digits
    <cursor>   the cursor of the last reply; the operation goes on until that is 0
    <dump>     as a whole word: the payload that the caller gives
"""

import base64
import dataclasses
import functools
import json
import os
import random
import re
import struct
import subprocess

from bench.runner.lab import Failure

TEXT, WORD_BEGIN, WORD_END, SLICE, DRAW, ANY, OWN, CLIENT, NUMBER, TURN, CURSOR = range(11)  # as in load.c
NUMBERS = {"any": ANY, "own": OWN, "client": CLIENT, "op": NUMBER, "turn": TURN, "cursor": CURSOR}
HALVES = {"json": 0, "text": 1}  # of the file of samples
HALF_SIZE = 2 << 20
PIPELINE = 16


@dataclasses.dataclass(frozen=True)
class Counts:
    operations: int
    empty_replies: int  # null, or an array of nothing
    traffic: int  # bytes of requests and replies


def commands_of(operation: str) -> list[list[str]]:
    written_out = re.sub(r"\[(\d+) ([^]]*)\]", lambda match: " ".join([match[2]] * int(match[1])), operation)
    return [command.split() for command in written_out.split(" ; ")]


@functools.lru_cache(maxsize=4)
def encode(operation: str, dump: bytes) -> bytes:
    """The end of load.c's struct plan, the pieces and their text."""
    commands, text = commands_of(operation), bytearray()
    pieces: list[tuple[int, int, int]] = []

    def add_text(more: bytes) -> None:
        _, size, start = pieces.pop() if pieces and pieces[-1][0] == TEXT else (TEXT, 0, len(text))
        pieces.append((TEXT, size + len(more), start))
        text.extend(more)

    for words in commands:
        add_text(b"*%d\r\n" % len(words))
        for word in words:
            if word == "<dump>" or "<" not in word:
                whole = dump if word == "<dump>" else word.encode()
                add_text(b"$%d\r\n%s\r\n" % (len(whole), whole))
                continue
            pieces.append((WORD_BEGIN, 0, 0))
            for plain, name, size in re.findall(r"([^<]+)|<(\w+):?(\d*)>", word):
                if plain:
                    add_text(plain.encode())
                elif name in HALVES:
                    pieces.append((SLICE, int(size), HALVES[name]))
                else:
                    pieces.append((DRAW, int(size), ord(name)) if len(name) == 1 else (NUMBERS[name], int(size or 1), 0))
            pieces.append((WORD_END, 0, 0))
    return b"".join(struct.pack("3Q", *three) for three in [(len(commands), len(pieces), len(text)), *pieces]) + text


def samples() -> bytes:
    draw, records = random.Random(1), bytearray()
    while len(records) < HALF_SIZE:
        number = draw.getrandbits(64)
        records += (b'{"id":%d,"user":"user%d@example.com","state":"%s","updated":%d,"cart":[{"item":%d,"price":%d.99}]},' % (
            number % 10**8, number % 99991, (b"new", b"paid", b"shipped")[number % 3], 1_700_000_000 + number % 9999991,
            number % 9973, number % 499))
    return bytes(records[:HALF_SIZE]) + base64.b64encode(draw.randbytes(HALF_SIZE))[:HALF_SIZE]


class Load:
    def __init__(self, folder: str) -> None:
        self.command = [os.path.join(folder, "sweep_load"), os.path.join(folder, "sweep_samples")]
        if not os.path.exists(self.command[1]):
            subprocess.run(["cc", "-O2", "-o", self.command[0], os.path.join(os.path.dirname(__file__), "load.c")], check=True)
            with open(self.command[1], "wb") as file:
                file.write(samples())

    def run(self, address: str, operation: str, *, clients: int = 1, pipeline: int = PIPELINE, first: int = 0, count: int = 1 << 62,
            pid: int = 0, cpu_seconds: float = 0, dump: bytes = b"") -> Counts:
        """Ends after `count` operations, or when the process `pid` has used `cpu_seconds`. An error reply raises Failure."""
        plan = struct.pack("7Q", int(address.split(":")[1]), clients, pipeline, first, count, pid, round(cpu_seconds * 1e9))
        done = subprocess.run(self.command, input=plan + encode(operation, dump), capture_output=True, check=False)
        if done.returncode != 0:
            raise Failure(f"{operation[:100]}: {done.stderr.decode(errors='replace').strip()}")
        return Counts(**json.loads(done.stdout))
