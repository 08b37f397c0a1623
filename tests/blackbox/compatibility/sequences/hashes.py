"""Hashes, and the expiry of their fields: at times that are past, or far ahead."""

from . import Aggregate, integer, mixed, shape, unordered

FLOATS = ["0.1", "-0.5", "1e2", "3", "1.23456789012345678", "-3.0", "1e-10", "nan", "inf", "", "x", " 1", "1e400"]


def instant(rng, unit):
    """In seconds, or with a unit of 1000 in ms."""
    if rng.random() < 0.05:
        return rng.choice(["x", "-1", "", "9223372036854775808"])
    return rng.choice([0, 1]) if rng.random() < 0.15 else (4102444800 + rng.randrange(5)) * unit + rng.randrange(unit)


def pairs(strings):
    return [word for field in strings.some() for word in (field, strings.one())]


def fields(rng, words, width=1):
    count = len(words) // width
    return ["FIELDS", count if rng.random() < 0.95 else rng.choice([0, -1, "x", count + 1, 2**63 - 1])] + words


def options(rng, *choices):
    return [word for _ in range(rng.choice([0, 1, 1, 1, 1, 2])) for word in rng.choice(choices)]


def lifetimes(rng):
    return ["EXAT", instant(rng, 1)], ["pxat", instant(rng, 1000)], ["PX", rng.choice([0, -1, 2**63 - 1])]


def conditions(rng):
    return options(rng, ["NX"], ["XX"], ["gt"], ["LT"], ["NX"], ["XX"], ["GT"], ["lt"], ["foo"])


def sequence(rng):
    return mixed(rng, "h", 700, [
        *[lambda s, key: ["HSET", key] + pairs(s)] * 4,
        lambda s, key: ["HMSET", key] + pairs(s),
        lambda s, key: ["HSETNX", key, s.one(), s.one()],
        *[lambda s, key: ["HDEL", key] + s.some()] * 2,
        *[lambda s, key: [rng.choice(["HGET", "HEXISTS", "HSTRLEN"]), key, s.one()]] * 2,
        lambda s, key: ["HMGET", key] + s.some(),
        *[lambda s, key: [rng.choice(["HLEN", "HLEN", "HGETALL", "HKEYS", "HVALS"]), key]] * 2,
        lambda s, key: ["HINCRBY", key, s.one(), integer(rng, 1, -7, 2**62)],
        lambda s, key: ["HINCRBYFLOAT", key, s.one(), rng.choice(FLOATS)],
        lambda s, key: (["HRANDFIELD", key] + rng.choice([[], [rng.choice([0, 1, 5, -5, 100, -300, "x", -2**63])]]),
                        ["HRANDFIELD", key, rng.choice([0, 2, -3, 1000, 2**62, -2**62]), rng.choice(["WITHVALUES", "withvalues", "foo"])]),
        lambda s, key: ["HSCAN", key, rng.choice([0] * 9 + ["x"]), "COUNT", rng.choice([5000] * 9 + [0])] +
        options(rng, ["MATCH", rng.choice(["m1*", "*2", "?"])], ["NOSCORES"]),
        lambda s, key: ["HEXPIREAT", key, instant(rng, 1)] + conditions(rng) + fields(rng, s.some()),
        *[lambda s, key: ["HPEXPIREAT", key, instant(rng, 1000)] + conditions(rng) + fields(rng, s.some())] * 2,
        lambda s, key: [rng.choice(["HEXPIRE", "HPEXPIRE"]), key, rng.choice([0, -1, 2**63 - 1])] +
        conditions(rng) + fields(rng, [s.one()]),
        *[lambda s, key: [rng.choice(["HEXPIRETIME", "HPEXPIRETIME"]), key] + fields(rng, s.some())] * 3,
        lambda s, key: [rng.choice(["HPERSIST", "HGETDEL"]), key] + fields(rng, s.some()),
        lambda s, key: ["HGETEX", key] + options(rng, ["PERSIST"], ["KEEPTTL"], *lifetimes(rng)) + fields(rng, s.some()),
        *[lambda s, key: ["HSETEX", key] + options(rng, ["NX"], ["XX"], ["FNX"], ["fxx"], [], []) +
          options(rng, ["KEEPTTL"], *lifetimes(rng)) + fields(rng, pairs(s), 2)] * 2,
    ], lambda key: ["HGETALL", key])


def canonical(command, reply):
    name = command[0]
    if name == b"HSCAN" and isinstance(reply, Aggregate):
        return Aggregate(reply.head, [reply.items[0], unordered(reply.items[1], 2)])
    if name in (b"HGETALL", b"HKEYS", b"HVALS"):
        return unordered(reply, 2 if name == b"HGETALL" else 1)
    return shape(reply) if name == b"HRANDFIELD" else reply
