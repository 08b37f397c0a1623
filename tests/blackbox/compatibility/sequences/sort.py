"""SORT of a list, a set and a sorted set. The order of equal weights is open with ALPHA and BY, so there are none."""

from . import Strings, integer, unordered
from .zsets import some

ADD = {"list": lambda rng, element: ["RPUSH", "list", element], "set": lambda rng, element: ["SADD", "set", element],
       "zset": lambda rng, element: ["ZADD", "zset", rng.randrange(9), element]}


def fill(rng):
    strings = Strings(rng)
    numbers = rng.random() < 0.6
    yield ["FLUSHDB"]
    yield ["HSET", "hash", "field", 1]
    for element in strings.some() + strings.some():
        element = rng.choice([rng.randrange(300), rng.randrange(-50, 50) / 4]) if numbers else element.replace("\x00", "")[:300]
        for key in rng.sample(sorted(ADD), 2):
            yield ADD[key](rng, element)
        yield ["SET", "name:%s" % element, "%d %s" % (rng.randrange(50), element)]
        weight = rng.choice([rng.randrange(9)] * 200 + ["", "x", "inf", "nan", "1e400"])
        yield rng.choice([["SET", "w:%s:x" % element, weight], ["HSET", "w:%s:x" % element, "f", weight], ["PING"]])


def sequence(rng):
    for _ in range(4):
        yield from fill(rng)
        for _ in range(40):
            key = rng.choice(["list", "set", "zset"] * 6 + ["none", "hash"])
            by = rng.choice([[], [], ["ALPHA"], ["BY", "w:*:x"], ["BY", "w:*:x->f"], ["BY", "name:*", "ALPHA"],
                             ["BY", "nosort"], ["BY", "#"]])
            gets = some(rng, *[["GET", each] for each in ("#", "name:*", "w:*:x", "w:*:x->f", "w:*:x->", "w:*:x->g", "plain", "store")])
            limit = ["LIMIT", integer(rng, 0, 1, 3, 100, -1), integer(rng, 0, 1, 5, 100, -1)]
            stores = rng.random() < 0.25
            if key == "set" and by[1:] in (["nosort"], ["#"]) and not stores:
                yield ["SORT", key, "BY", "any", "GET", "name:*"]
                continue
            name = rng.choice(["SORT"] * 4 + ["SORT_RO"])
            yield [name, key] + by + gets + some(rng, limit, limit, ["DESC"], ["desc"], ["ASC"]) + ["STORE", "result"] * stores
            if stores:
                yield ["LRANGE", "result", 0, -1]
        yield ["SORT", "list", rng.choice(["BY", "GET", "STORE", "LIMIT", "foo"])]
        yield ["SORT", "list", "ALPHA", "STORE", "list"]
        yield ["LRANGE", "list", 0, -1]


def canonical(command, reply):
    return unordered(reply) if command[2:4] == [b"BY", b"any"] else reply
