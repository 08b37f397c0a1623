"""Sets. SPOP takes from a copy, since what it leaves is luck."""

from . import Aggregate, integer, key_of, mixed, shape, unordered


def keys(rng, key):
    return [key] + [key_of(rng, "s") for _ in range(rng.choice([0, 1, 1, 2, 5]))]


def sintercard(rng, names):
    limit = rng.choice([[], ["LIMIT", integer(rng, 0, 1, 3, 100, -1)]])
    return ["SINTERCARD", integer(rng, *[len(names)] * 9, 0, len(names) + 1), *names, *limit]


def sequence(rng):
    return mixed(rng, "s", 600, [
        *[lambda s, key: ["SADD", key] + s.some()] * 7,
        *[lambda s, key: ["SREM", key] + s.some()] * 2,
        *[lambda s, key: [rng.choice(["SCARD", "SMEMBERS"]), key]] * 2,
        lambda s, key: ["SISMEMBER", key, s.one()],
        lambda s, key: ["SMISMEMBER", key] + s.some(),
        *[lambda s, key: ["SMOVE", key, key_of(rng, "s"), s.one()]] * 2,
        *[lambda s, key: [rng.choice(["SINTER", "SUNION", "SDIFF"])] + keys(rng, key)] * 3,
        lambda s, key: [rng.choice(["SINTERSTORE", "SUNIONSTORE", "SDIFFSTORE"]), "s%d" % rng.randrange(4)] + keys(rng, key),
        lambda s, key: sintercard(rng, keys(rng, key)),
        lambda s, key: ["SRANDMEMBER", key] + rng.choice([[], [rng.choice([0, 1, 5, -5, 100, -300, "x", 2**63 - 1, -2**63])]]),
        lambda s, key: (["COPY", key, "copy"], ["SPOP", "copy"] + rng.choice([[], [integer(rng, 0, 1, 3, 100, -1)]]),
                        ["SINTERCARD", 2, "copy", key], ["DEL", "copy"]),
        lambda s, key: ["SSCAN", key, 0, "COUNT", 5000] + rng.choice([[], ["MATCH", "*1"], ["NOVALUES"]]),
    ], lambda key: ["SMEMBERS", key])


def canonical(command, reply):
    name = command[0]
    if name == b"SSCAN" and isinstance(reply, Aggregate):
        return Aggregate(reply.head, [reply.items[0], unordered(reply.items[1])])
    if name in (b"SMEMBERS", b"SINTER", b"SUNION", b"SDIFF"):
        return unordered(reply)
    return shape(reply) if name in (b"SRANDMEMBER", b"SPOP") else reply
