"""Lists. LSET gets no index beyond 32 bits, of which Valkey drops the upper ones."""

from . import integer, key_of, mixed


def index(rng):
    return integer(rng, 0, -1, rng.randrange(-8, 8), rng.randrange(-150, 150), rng.randrange(-700, 700))


def side(rng):
    return rng.choice(["LEFT", "right"] * 10 + ["up"])


def lmpop(rng, key):
    keys = [key] + [key_of(rng, "l") for _ in range(rng.randrange(3))]
    count = rng.choice([[], ["COUNT", integer(rng, 1, 2, 40, 0)]]) * rng.choice([1] * 9 + [2])
    return ["LMPOP", integer(rng, *[len(keys)] * 9, 0, len(keys) + 1), *keys, side(rng), *count]


def lpos_options(rng):
    choices = [["RANK", integer(rng, 1, 2, -1, -3, 0)], ["COUNT", integer(rng, 0, 0, 1, 3, -1)], ["maxlen", integer(rng, 0, 3, 100, -1)]]
    return [word for option in rng.sample(choices, rng.randrange(4)) for word in option]


def sequence(rng):
    return mixed(rng, "l", 700, [
        *[lambda s, key: [rng.choice(["LPUSH", "RPUSH"]), key] + s.some() * rng.choice([1, 1, 1, 3])] * 5,
        lambda s, key: [rng.choice(["LPUSHX", "RPUSHX"]), key] + s.some(),
        *[lambda s, key: [rng.choice(["LPOP", "RPOP"]), key] + rng.choice([[], [integer(rng, 0, 1, 3, 100, -1)]])] * 2,
        lambda s, key: lmpop(rng, key),
        lambda s, key: ["LMOVE", key, key_of(rng, "l"), side(rng), side(rng)],
        lambda s, key: ["RPOPLPUSH", key, key_of(rng, "l")],
        lambda s, key: ["LLEN", key],
        lambda s, key: ["LINDEX", key, index(rng)],
        lambda s, key: ["LSET", key, rng.choice([0, -1, "x", 2**31 - 1] + [rng.randrange(-200, 200)] * 4), s.one()],
        *[lambda s, key: ["LRANGE", key, index(rng), index(rng)]] * 2,
        lambda s, key: ["LTRIM", key, rng.choice([0, 1, 30, index(rng)]), rng.choice([-1, -2, -30, index(rng)])],
        *[lambda s, key: ["LINSERT", key, rng.choice(["BEFORE", "after"] * 5 + ["at"]), s.one(), s.one()]] * 2,
        *[lambda s, key: ["LREM", key, integer(rng, 0, 1, -1, 3, -3, -50), s.one()]] * 2,
        *[lambda s, key: ["LPOS", key, s.one()] + lpos_options(rng)] * 2,
    ], lambda key: ["LRANGE", key, 0, -1])
