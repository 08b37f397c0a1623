"""The pops that may wait, with time-outs that are wrong or short."""

from . import integer, key_of, mixed

PEER = "redis"  # Valkey 9.1 stalls in a long pipeline of these
TIMEOUTS = ["0.001"] * 12 + ["1e-3", "0.0001", "-1", "-0.5", "x", "", " 1", "nan", "inf", "1e30", "9223372036854775"]


def sequence(rng):
    def other():
        return key_of(rng, "k")

    def timeout():
        return rng.choice(TIMEOUTS)

    def side():
        return rng.choice(["LEFT", "right"] * 8 + ["MIN"])

    def many(name, key, where):
        count = rng.choice([[], [], ["COUNT", integer(rng, 1, 2, 5, 0)]])
        return [name, timeout(), integer(rng, 2, 2, 2, 1, 3, 0), key, other(), where] + count

    def pop(_, key):
        return rng.choice([
            [rng.choice(["BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX"]), key] + [other() for _ in range(rng.randrange(3))] + [timeout()],
            ["BLMOVE", key, other(), side(), side(), timeout()], ["BRPOPLPUSH", key, other(), timeout()],
            many("BLMPOP", key, side()), many("BZMPOP", key, rng.choice(["MIN", "max"] * 8 + ["LEFT"]))])

    def push(strings, key):
        return rng.choice([["RPUSH", key, strings.one(), strings.one()], ["ZADD", key, rng.randrange(9) / 2, strings.one()]])

    def in_transaction(strings, key):
        return ["MULTI"], pop(strings, key), ["EXEC"]

    # a word more or less could make a time-out of a number that is none
    return mixed(rng, "k", 200, [push, push, in_transaction] + [lambda strings, key: (pop(strings, key),)] * 3,
                 lambda key: ["TYPE", key])
