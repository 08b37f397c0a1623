"""What only Redis has of sorted sets: AGGREGATE COUNT."""

from . import Strings, zsets

PEER = "redis"
canonical = zsets.canonical


def sequence(rng):
    strings = Strings(rng)
    yield ["SADD", "set"] + strings.some()
    for _ in range(20):
        names = [rng.choice(["z0", "z1", "z2", "set", "none"]) for _ in range(rng.randrange(1, 4))]
        weights = ["WEIGHTS"] + [rng.choice([0, 1, 2.5, -3, "inf", "-inf"]) for _ in names]
        yield ["ZADD", "z%d" % rng.randrange(3)] + [word for member in strings.some() for word in (rng.randrange(9), member)]
        yield [rng.choice(["ZUNION", "ZINTER"]), len(names), *names, *rng.choice([[], weights]), "AGGREGATE", "COUNT", "WITHSCORES"]
