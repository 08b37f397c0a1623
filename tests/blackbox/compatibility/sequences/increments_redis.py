"""INCREX of Redis 8.8."""

import random
from collections.abc import Iterator

from . import EXTREMES, NOT_INTEGERS, Strings, mixed
from .strings import LATER, make_list, show

PEER = "redis"
INTEGERS = [0, 1, -1, 3, -7, 10, 100, -100]
FLOATS = ["0.5", "-1.25", "0.1", "1e3", "3.0", "-0", "0x10"]
HUGE = ["inf", "-inf", "nan", "1e4932", "-1e4932", "1e5000"]


def sequence(rng: random.Random) -> Iterator[list[object]]:
    def number(real: bool) -> object:
        return rng.choice(rng.choice([INTEGERS] * 9 + [FLOATS, FLOATS, FLOATS, HUGE] * real + [EXTREMES] * 3 + [NOT_INTEGERS]))

    def increment(strings: Strings, key: str) -> list[object]:
        real = rng.random() < 0.4
        lifetime = rng.choice([["PXAT", LATER + rng.randrange(9)], ["exat", LATER // 1000], ["PERSIST"]] * 4 +
                              [["PXAT", 1], ["EX", 0], ["PX", "x"], ["EX", EXTREMES[0]], ["KEEPTTL"]])
        chances = [(0.9, ["BYFLOAT" if real else "byint", number(real)]), (0.4, ["LBOUND", number(real)]),
                   (0.4, ["ubound", number(real)]), (0.5, ["SATURATE"]), (0.4, lifetime), (0.1, ["ENX"])]
        options = [option for chance, option in chances if rng.random() < chance]
        options += [["ENX"]] * (lifetime in options and rng.random() < 0.3) + [rng.choice(chances)[1]] * (rng.random() < 0.05)
        rng.shuffle(options)
        return ["INCREX", key] + sum(options, [])

    def increment_and_show(strings: Strings, key: str) -> tuple[list[object], ...]:
        return increment(strings, key), *show(strings, key)

    def reset(strings: Strings, key: str) -> list[object]:
        return ["SET", key, number(rng.random() < 0.4)]

    kinds = [increment, increment_and_show, increment_and_show, reset] * 12 + [make_list]
    yield from mixed(rng, "n", 500, kinds, lambda key: ["GET", key])
