"""Trims and deletions with KEEPREF, DELREF and ACKED, among pending entries of which some are deleted already.

Redis ends an ACKED trim early at the end of one of its nodes, so those trims get streams of one node."""

import random
from collections.abc import Iterator

from . import streams

PEER = "redis"
canonical = streams.canonical


def one_stream(rng: random.Random) -> Iterator[str]:
    top = 0
    yield from ("DEL s", "XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATE s h 0")
    for _ in range(40):
        policy, group = rng.choice(["KEEPREF", "DELREF", "DELREF", "ACKED"]), rng.choice("gh")
        ids = " ".join(str(rng.randint(1, top + 1)) for _ in range(2))
        sign = rng.choice("=~")
        trim = rng.choice([f"MAXLEN {sign} {rng.randrange(12)}", f"MINID {sign} {rng.randint(0, top + 1)}"])
        trim += rng.choice(["", "", f" LIMIT {rng.choice([0, 2, 8, 1000])}"]) * (sign == "~")
        for _ in range(rng.randrange(2)):
            top += 1
            yield f"XADD s {top} f v"
        top += 1
        yield rng.choice([f"XREADGROUP GROUP {group} ann COUNT {rng.randint(1, 9)} STREAMS s >"] * 3 + [
            f"XADD s {policy} {trim} {top} f v", f"XTRIM s {trim} {policy}", f"XDEL s {ids}", f"XACK s {group} {ids}",
            f"XDELEX s {policy} IDS 2 {ids}", f"XACKDEL s {group} {policy} IDS 2 {ids}"])
        yield f"XPENDING s {group} - + 99"
    yield "XRANGE s - +"


def sequence(rng: random.Random) -> Iterator[list[str]]:
    for _ in range(6):
        yield from map(str.split, one_stream(rng))
    yield from (["XADD", "long", str(i + 1), "f", "v"] for i in range(700))
    for length in (690, 560, 300, 250, 0):
        yield f"XTRIM long MAXLEN ~ {length} LIMIT {rng.choice([0, 100, 150, 250])} DELREF".split()
