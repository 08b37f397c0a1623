"""What Redis 8.4 has added to strings: conditions on a value or its digest."""

from . import mixed
from .strings import LATER, make_list, show

PEER = "redis"
DIGESTS = {"a": "e6c632b61e964e1f", "": "2d06800538d394c2", "w": "ACEEE8F5DE193E29"}


def sequence(rng):
    def condition():
        if rng.random() < 0.5:
            return [rng.choice(["IFEQ", "ifne"]), rng.choice(list(DIGESTS))]
        return [rng.choice(["IFDEQ", "ifdne"]), rng.choice(list(DIGESTS.values()) + ["z" * 16])]

    def set_if(strings, key):
        options = rng.choice([[], [], ["GET"], ["KEEPTTL"], ["PXAT", LATER], ["EX", 0]])
        return ["SET", key, rng.choice(list(DIGESTS))] + rng.choice([condition() + options] * 6 + [["IFDNE", "short"], []])

    def delete_if(strings, key):
        return ["DELEX", key] + rng.choice([condition()] * 8 + [[], ["IFDEQ", "short"], ["IF", "a"]])

    def digest(strings, key):
        return ["DIGEST", key]

    yield from mixed(rng, "s", 300, [set_if, set_if, delete_if, digest, show] * 2 + [make_list], lambda key: ["GET", key])
    for number in range(40):  # some of these digests begin with a zero
        yield ["SET", "long", "%d" % rng.randrange(1000) * number]
        yield ["DIGEST", "long"]
