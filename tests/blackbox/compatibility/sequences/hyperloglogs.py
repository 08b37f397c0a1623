"""HyperLogLogs, sparse and dense, and their bytes. Counted is a copy, in which Redis may cache what it likes."""

import re

from . import key_of


def elements(rng):
    return [rng.randbytes(rng.randrange(20)) for _ in range(rng.choice([0, 1, 1, 1, 5, 5, 30, 700]))]


def damaged(rng, key):
    """A copy with other bytes somewhere, or more of them."""
    change = rng.choice([["APPEND", "copy", rng.randbytes(2)], ["SETRANGE", "copy", rng.randrange(20), rng.randbytes(1)]])
    return [change, rng.choice([["PFCOUNT", "copy"], ["PFCOUNT", key, "copy"], ["PFMERGE", "copy"]]), ["DEL", "copy"]]


def sequence(rng):
    yield ["SET", "string", "x"]
    for _ in range(150):
        key, others = key_of(rng, "h"), [key_of(rng, "h") for _ in range(rng.randrange(3))]
        copy = ["COPY", key, "copy", "REPLACE"]
        yield from rng.choice([
            *[lambda: [["PFADD", key, *elements(rng)], ["GET", key]]] * 5,
            *[lambda: [copy, ["PFCOUNT", "copy", *others], ["DEL", "copy"]]] * 3,
            lambda: [["PFMERGE", key, *others], ["GET", key], ["PEXPIRETIME", key]],
            lambda: [copy, *damaged(rng, key)],
            lambda: [["PFDEBUG", rng.choice(["ENCODING", "encoding", "TODENSE", "x"]), key], ["GET", key]],
            lambda: [["DEL", "h%d" % rng.randrange(4)], ["PEXPIREAT", key, 4102444800000]],
        ])()


def canonical(command, reply):
    """Five equal registers in a row need two runs; where Redis cuts them depends on the order in which they were set."""
    head, magic, rest = reply.partition(b"HYLL\1")
    runs = re.findall(b"[\x40-\x7f].|.", rest[11:], re.DOTALL)
    return head + magic + rest[:11] + b"".join(bytes([run[0] & 0xFC]) * (run[0] % 4 + 1) if run[0] >= 0x80 else run for run in runs)
