"""What Valkey 8.1 to 9.1 have added to strings: SET with IFEQ, DELIFEQ and MSETEX."""

from . import integer, key_of, mixed

LATER = 4102444800000
VALUES = ["a", "a", "b", "", "7", "get"]
OPTIONS = [["NX"], ["xx"], ["GET"], ["KEEPTTL"], ["PXAT", LATER], ["EXAT", LATER // 1000 + 1], ["PXAT", 1], ["EX", 0]]


def show(strings, key):
    return ["GET", key], ["PEXPIRETIME", key]


def make_list(strings, key):
    return ["RPUSH", key, "a"]


def sequence(rng):
    def options(*more):
        return [word for option in rng.sample(OPTIONS + list(more), rng.choice([0, 1, 1, 2])) for word in option]

    def set_if(strings, key):
        condition = ["IFEQ", rng.choice(VALUES)]
        return ["SET", key, rng.choice(VALUES)] + rng.choice([condition + options(condition), options() + condition, []])

    def delete_if(strings, key):
        return ["DELIFEQ", key, rng.choice(VALUES)]

    def set_many(strings, key):
        keys = [key] + [key_of(rng, "s") for _ in range(rng.randrange(3))]
        count = integer(rng, *[len(keys)] * 12, 0, len(keys) + 1, len(keys) - 1, 2**31 - 1, 2**31)
        return ["MSETEX", count] + [word for key in keys for word in (key, rng.choice(VALUES))] + options(["IFEQ", "a"])

    yield from mixed(rng, "s", 300, [set_if, set_many, show] * 3 + [delete_if] * 2 + [make_list], lambda key: ["GET", key])
    yield ["MSETEX", 200] + list(range(400))
    yield ["MGET", 0, 398]
