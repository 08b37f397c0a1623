"""Bitmaps and LCS. Strings are mostly of one byte or a few, so that there are long runs to go over."""

from . import integer, key_of


def string(rng):
    alphabet = rng.choice([b"\0", b"\xff", b"ab", b"abcd", b"\0" * 30 + b"\x10", b"\xff" * 30 + b"\xef", bytes(range(256))])
    return bytes(rng.choices(alphabet, k=rng.choice([0, 1, 3, 9, 30, 70, 150])))


def index(rng):
    return integer(rng, *[rng.randrange(-most, most) for most in (5, 40, 400)])


def span(rng):
    return [index(rng), index(rng), rng.choice(["bit", "BIT", "BYTE", "x"]), "x"][: rng.choice([0, 1, 2, 2, 3, 3, 3, 4])]


def offset(rng):
    return integer(rng, *[rng.randrange(20), rng.randrange(400)] * 10, -1, 2**32)


def field(rng):
    if rng.random() < 0.25:
        return ["OVERFLOW", rng.choice(["wrap", "SAT", "FAIL"] * 8 + ["x"])]
    kind = rng.choice("iu") + str(rng.choice([1, 2, 5, 8, 16, 31, 32, 62, 63, 64, rng.randrange(66)]))
    place = rng.choice([rng.randrange(200), "#%d" % rng.randrange(5)] * 25 + ["#", "#-1", -1, 2**32])
    power = rng.choice([1, -1]) * 2 ** rng.randrange(63) + rng.choice([0, -1, 1])
    number = integer(rng, 0, 1, -1, rng.randrange(-300, 300), -(2**63) + rng.randrange(300), power, power)
    return rng.choice([["GET", kind, place], ["SET", kind, place, number], ["INCRBY", kind, place, number]] * 15 + [["GET", kind]])


def lcs_options(rng):
    known = [["LEN"], ["IDX"], ["IDX"], ["WITHMATCHLEN"], ["MINMATCHLEN", integer(rng, -1, 2, 3)], ["MINMATCHLEN"]]
    return [word for option in rng.choices(known, k=rng.randrange(4)) for word in option]


def with_operations(rng, count, operations, kinds):
    """Yields what kinds(key) return, among commands that make strings and combine them. `string` is a list here."""
    yield ["RPUSH", "string", "x"]
    for _ in range(count):
        key = key_of(rng, "b")
        if rng.random() < 0.4 or not kinds:
            key = "b%d" % rng.randrange(4)
            sources = [key_of(rng, "b") for _ in range(rng.choice([1, 1, 2, 2, 3, 5]))]
            yield rng.choice([*[["SET", key, string(rng)], ["BITOP", rng.choice(operations), key, *sources]] * 4,
                              ["DEL", key], ["PEXPIREAT", key, 4102444800000]])
        else:
            yield rng.choice(kinds)(key)
        yield [rng.choice(["GET", "GET", "GET", "PEXPIRETIME"]), key]


def sequence(rng):
    return with_operations(rng, 400, ["AND", "or", "XOR", "NOT", "x"], [
        lambda key: ["SETBIT", key, offset(rng), integer(rng, 0, 1, 0, 1, 2)],
        lambda key: ["GETBIT", key, offset(rng)],
        *[lambda key: ["BITCOUNT", key, *span(rng)]] * 2,
        *[lambda key: ["BITPOS", key, integer(rng, 0, 1), *span(rng)]] * 2,
        *[lambda key: ["BITFIELD", key] + [word for _ in range(rng.randrange(5)) for word in field(rng)]] * 3,
        lambda key: ["BITFIELD_RO", key, "GET", "i13", offset(rng), *rng.choice([[], field(rng)])],
        *[lambda key: ["LCS", key, key_of(rng, "b"), *lcs_options(rng)]] * 2,
    ])
