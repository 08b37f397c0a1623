"""Sorted sets. Ranges of members are taken of keys of their own, whose scores are all the same."""

import struct

from . import Aggregate, flat, integer, key_of, mixed, shape

ODD_SCORES = ["inf", "-inf", "+Infinity", "nan", "", " 1", "1e", "0x10", "1e400", "1e-400", "5e-324", "-0", ".5", "5.", "+5", "1e23",
              "4611686018427387904", "4611686018427388928", "9007199254740993", "1.7976931348623157e308", "1." + "0" * 900 + "1"]


def score(rng):
    luck = rng.random()
    if luck < 0.08:
        return rng.choice(ODD_SCORES)
    if luck < 0.14:
        return repr(struct.unpack("d", struct.pack("Q", rng.getrandbits(64)))[0])
    if luck < 0.3:
        return "%de%d" % (rng.randrange(10 ** rng.randrange(1, 19)), rng.randrange(-22, 10))
    return rng.choice([rng.randrange(-3, 8), rng.randrange(-30, 80) / 10])


def some(rng, *choices):
    """Words of options."""
    return [word for choice in rng.sample(choices, rng.choice([0, 0, 1, 1, 2])) for word in choice]


def zadd(s, key):
    members = s.some()
    scores = [score(s.rng) if len(members) < 9 else s.rng.randrange(-30, 80) / s.rng.choice([1, 7]) for _ in members]
    options = some(s.rng, ["NX"], ["XX"], ["GT"], ["lt"], ["CH"], ["INCR"]) if s.rng.random() < 0.6 else []
    return ["ZADD", key] + options + [word for pair in zip(scores, members) for word in pair]


def positions(rng):
    return [integer(rng, 0, 0, 1, 3, 70, -2, -9, -200), integer(rng, -1, -1, 0, 2, 5, 130, -3, -200)]


def scores(rng, reverse=False):
    bounds = [rng.choice(["", "", "("]) + str(rng.choice([end, score(rng)])) for end in ("-inf", "+inf")]
    return bounds[::-1] if reverse else bounds


def members(s, reverse=False):
    bounds = [s.rng.choice([end, end, "[" + s.one(), "(" + s.one()] * 6 + ["+", "-", "", "x", "+x", "(", "["]) for end in "-+"]
    return bounds[::-1] if reverse else bounds


def limit(rng):
    """What Valkey makes of an offset below 0 depends on its encoding."""
    return ["LIMIT", rng.choice([0, 0, 1, 3, 100] * 4 + ["x", 2**63 - 1, 2**63]), integer(rng, 0, 1, 3, 100, -1, -2)]


def zrange(s, key, by, bounds):
    rng, reverse = s.rng, s.rng.random() < 0.4
    options = some(rng, ["WITHSCORES"], limit(rng))
    if rng.random() < 0.4:
        return ["Z" + "REV" * reverse + "RANGE" + by, key] + bounds(reverse) + options
    start = ["ZRANGE"] if rng.random() < 0.85 else ["ZRANGESTORE", key[0] + str(rng.randrange(4))]
    return start + [key] + bounds(reverse) + [by] * bool(by) + ["REV"] * reverse + options


def counted(rng, names):
    return [integer(rng, *[len(names)] * 12, 0, -1, len(names) + 1)] + names


def combine(s, key, aggregates=("SUM", "MIN", "max")):
    rng = s.rng
    names = [key] + [rng.choice([key_of(rng, "z")] * 3 + ["set"]) for _ in range(rng.choice([0, 1, 1, 2, 4]))]
    name = rng.choice(["ZUNION", "ZUNION", "ZINTER", "ZINTER", "ZDIFF"])
    options = some(rng, ["WEIGHTS"] + [score(rng) for _ in names], ["AGGREGATE", rng.choice(aggregates)])
    if rng.random() < 0.25:
        return [name + "STORE", "z%d" % rng.randrange(4)] + counted(rng, names) + options
    if rng.random() < 0.2:
        return ["ZINTERCARD"] + counted(rng, names) + some(rng, ["LIMIT", integer(rng, 0, 1, 3, -1)], ["WITHSCORES"])
    return [name] + counted(rng, names) + options + ["WITHSCORES"] * (rng.random() < 0.8)


def whole(key):
    return ["ZRANGE", key, 0, -1, "WITHSCORES"]


def sequence(rng):
    yield from mixed(rng, "z", 700, [
        *[zadd] * 12,
        lambda s, key: ["SADD", "set"] + s.some(),
        lambda s, key: ["ZINCRBY", key, score(rng), s.one()],
        lambda s, key: ["ZREM", key] + s.some(),
        lambda s, key: rng.choice([["ZCARD", key], ["ZSCORE", key, s.one()], ["ZMSCORE", key] + s.some()]),
        lambda s, key: [rng.choice(["ZRANK", "ZREVRANK"]), key, s.one()] + some(rng, ["WITHSCORE"], []),
        lambda s, key: [rng.choice(["ZPOPMIN", "ZPOPMAX"]), key] + some(rng, [integer(rng, 0, 1, 3, 40, -1)], []),
        lambda s, key: ["ZMPOP"] + counted(rng, [key, key_of(rng, "z")]) + [rng.choice(["MIN", "max"])] +
        some(rng, ["COUNT", integer(rng, 0, 1, 3, 40)], ["COUNT", 2]),
        lambda s, key: ["ZRANDMEMBER", key] + some(rng, [rng.choice([0, 1, 5, -5, 100, "x", 2**63 - 1, -2**63])], ["WITHSCORES"]),
        *[lambda s, key: zrange(s, key, "", lambda reverse: positions(rng))] * 3,
        *[lambda s, key: zrange(s, key, "BYSCORE", lambda reverse: scores(rng, reverse))] * 4,
        *[lambda s, key: [rng.choice(["ZCOUNT", "ZCOUNT", "ZREMRANGEBYSCORE"]), key] + scores(rng)] * 2,
        lambda s, key: ["ZREMRANGEBYRANK", key] + positions(rng),
        *[combine] * 5,
    ], whole)
    yield from mixed(rng, "l", 200, [
        *[lambda s, key: ["ZADD", key] + [word for member in s.some() for word in (7, member)]] * 4,
        *[lambda s, key: zrange(s, key, "BYLEX", lambda reverse: members(s, reverse))] * 4,
        *[lambda s, key: [rng.choice(["ZLEXCOUNT", "ZLEXCOUNT", "ZREMRANGEBYLEX"]), key] + members(s)] * 2,
    ], whole)


def canonical(command, reply):
    if command[0] == b"ZRANDMEMBER":
        return reply.head if isinstance(reply, Aggregate) else shape(reply)
    # whether Valkey keeps the sign of a zero depends on its encoding
    return flat(reply).replace(b"$2\r\n-0\r\n", b"$1\r\n0\r\n").replace(b",-0\r\n", b",0\r\n")
