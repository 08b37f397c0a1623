"""What Redis 8.2 has added to streams: entries that are removed with regard to groups."""

from . import integer, mixed, streams

PEER = "redis"
canonical = streams.canonical


def sequence(rng):
    draw = streams.Streams(rng, ["KEEPREF", "DELREF", "ACKED", "acked"])

    def counted():
        ids = draw.ids()
        words = ["IDS", integer(rng, *[len(ids)] * 20, 0, 1, len(ids) + 1)] + ids
        return rng.choice([draw.reference() + words] * 10 + [draw.reference() + words + draw.reference()])

    def delete(strings, key):
        return rng.choice([["XDELEX", key] + counted(), ["XACKDEL", key, draw.group()] + counted()])

    def read(strings, key):
        return ["XREADGROUP", "GROUP", draw.group(), draw.consumer()] + draw.count() + ["STREAMS", key, ">"]

    def pending(strings, key):
        return ["XPENDING", key, draw.group(), "-", "+", 1000]

    kinds = [draw.add, draw.add_many, draw.range, draw.remove, draw.create, draw.acknowledge, pending] + [read, delete] * 2
    yield from mixed(rng, "x", 300, kinds, lambda key: ["XRANGE", key, "-", "+"])
