"""What Redis 8.4 to 8.8 have added to streams: XREADGROUP with CLAIM, XNACK, and idempotent XADD."""

import itertools

from . import Aggregate, integer, mixed, streams, unordered
from .streams import FUTURE, some, word_of

PEER = "redis"
HOUR = 3600000


def sequence(rng):
    draw = streams.Streams(rng)
    times = itertools.count(1000)

    def release(strings, key):
        ids = draw.ids()
        options = [["IDS", integer(rng, *[len(ids)] * 20, 0, len(ids) + 1)] + ids]
        options += [each for each in (["FORCE"], ["RETRYCOUNT", integer(rng, 0, 7, -1)]) if rng.random() < 0.2]
        rng.shuffle(options)
        return ["XNACK", key, draw.group(), rng.choice(["SILENT", "fail", "FATAL"] * 9 + ["x"])] + sum(options, [])

    def read(strings, key):
        return ["XREADGROUP", "GROUP", draw.group(), draw.consumer()] + draw.count() + ["STREAMS", key, ">"]

    def age(strings, key):
        """No two entries get the same time, so their order does not depend on the clock."""
        time = next(times) * 7919 % 10007 + 1
        return ["XCLAIM", key, draw.group(), draw.consumer(), 0, draw.id(), "TIME", time] + some(rng, ["FORCE"])

    def read_and_claim(strings, key):
        options = rng.choice([["CLAIM", integer(rng, HOUR, HOUR, HOUR, -1)] + draw.count()] * 4 + [["CLAIM", 0]])
        options += rng.choice([[]] * 5 + [["NOACK"]])
        return ["XREADGROUP", "GROUP", draw.group(), draw.consumer(), *options, "STREAMS", key, rng.choice(">>>>0")]

    def add_once(strings, key):
        producer = rng.choice(["p", "p", "p", "q", "P" * 300, ""])
        option = rng.choice([["IDMP", producer, rng.choice(["1", "2", "3", "4", "I" * 300, ""])], ["IDMPAUTO", producer]])
        pairs = rng.sample([["a", "1"], ["a", "1"], ["b", "1"], ["a1", ""]], rng.choice([1, 2]))
        options = option + rng.choice([[]] * 12 + [option, ["MAXLEN", 3]])
        return (["XADD", key, "%d-*" % (FUTURE + draw.top), "f", "v"],
                ["XADD", key, *options, rng.choice(["*"] * 20 + ["1-1", "1-*"])] + sum(pairs, []))

    def configure(strings, key):
        return ["XCFGSET", key] + some(rng, ["IDMP-MAXSIZE", integer(rng, 1, 2, 100)], ["idmp-duration", integer(rng, 100, 86400)],
                                       ["IDMP-MAXSIZE", rng.choice([2, 2, 0, 10001])])

    def manage(strings, key):
        return rng.choice([["XGROUP", "DELCONSUMER", key, draw.group(), draw.consumer()], ["XGROUP", "SETID", key, draw.group(), 0],
                           ["XAUTOCLAIM", key, draw.group(), draw.consumer(), HOUR, 0, "COUNT", 2], ["XDEL", key] + draw.ids()])

    def show(strings, key):
        return rng.choice([["XPENDING", key, draw.group()], ["XPENDING", key, draw.group(), "IDLE", rng.choice([0, HOUR]), "-", "+", 99],
                           ["XINFO", "STREAM", key], ["XINFO", "STREAM", key, "FULL"]])

    kinds = [draw.add_many, draw.create, draw.create, draw.acknowledge, read, configure, manage]
    kinds += [release, age, read_and_claim, add_once, show] * 2
    yield from mixed(rng, "x", 500, kinds, lambda key: ["XINFO", "STREAM", key, "FULL", "COUNT", 0])


def comparable(reply):
    """Without how far a group has read, where Redis and Valkey differ."""
    if not isinstance(reply, Aggregate):
        return reply
    items = [comparable(item) for item in reply.items]
    if not items or word_of(items[0]) not in (b"length", b"name"):
        return Aggregate(reply.head, items)
    fields = {word_of(name): (name, value) for name, value in zip(items[::2], items[1::2])}
    dropped = [b"lag", b"entries-read"]
    return Aggregate(reply.head[:1], [item for name, pair in fields.items() if name not in dropped for item in pair])


def without_idle_times(reply, ordered):
    if not isinstance(reply, Aggregate):
        return reply
    reply = Aggregate(reply.head, [without_idle_times(item, ordered) for item in reply.items])
    if len(reply.items) == 4 and isinstance(reply.items[1], Aggregate) and isinstance(reply.items[2], bytes):
        reply.items[2] = b"open"
    return reply if ordered or not all(isinstance(item, Aggregate) for item in reply.items) else unordered(reply)


def canonical(command, reply):
    if command[0] == b"XREADGROUP":
        return without_idle_times(reply, ordered=command[4:6] != [b"CLAIM", b"0"])
    return comparable(streams.without_times(command, reply))
