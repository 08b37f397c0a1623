"""Streams and their groups. Ids are given, or counted on from one in the far future, so that none has the time."""

from . import Aggregate, Strings, integer, mixed

FUTURE = 9000000000000
BAD_IDS = ["", "x", "1-", "-1", "1-x", "1-2-3", "18446744073709551616", "(-", "(+", "$", ">", "1-*", "-", "+"]
TOP = "18446744073709551615-18446744073709551615"
GROWING = b"growing"


def some(rng, *choices):
    return [word for choice in choices if rng.random() < 0.3 for word in choice]


class Streams:
    """Functions that each draw a command; ids go up slowly, so that most of them hit something."""

    def __init__(self, rng, references=()):
        self.rng, self.top = rng, 1
        self.references = references

    def id(self):
        rng = self.rng
        if rng.random() < 0.03:
            return rng.choice(BAD_IDS + [TOP, "0", "0-0"])
        ms = FUTURE + max(0, self.top - int(rng.expovariate(1 / rng.choice([3, 30]))))
        return rng.choice(["%d" % ms, "%d-0" % ms, "%d-%d" % (ms, rng.randrange(3))])

    def ids(self):
        return [self.id() for _ in range(self.rng.choice([1, 2, 5, 30]))]

    def bound(self, end):
        return self.rng.choice([end, end, self.id(), self.id(), "(" + self.id()])

    def group(self):
        return self.rng.choice(["g"] * 6 + ["streams"] * 3 + ["", "G" * 300])

    def consumer(self):
        return self.rng.choice(["a", "a", "b", "b", "", "c" * 300, "c" * 301])

    def count(self):
        return self.rng.choice([[], ["COUNT", integer(self.rng, 0, 1, 2, 3, 10, 50, -1)]])

    def threshold(self):
        rng = self.rng
        words = rng.choice([["MAXLEN", integer(rng, 0, 3, 20, 100, 200, 300, -1)], ["MINID", self.id()]])
        words = words[:1] + rng.choice([[], ["="]]) + words[1:] + rng.choice([[]] * 20 + [["LIMIT", 5], ["MAXLEN", 3]])
        return words + self.reference()

    def reference(self):
        return self.rng.choice([[]] + [[each] for each in self.references]) if self.references else []

    def entry(self, strings, key, *options):
        rng = self.rng
        self.top += rng.random() < 0.7
        new = rng.choice(["%d-*" % (FUTURE + self.top)] * 8 + [self.id()])
        return ["XADD", key, *options, new] + [strings.one() for _ in range(2 * rng.choice([1, 1, 2, 5]))]

    def add(self, strings, key):
        return self.entry(strings, key, *self.rng.choice([[], [], ["NOMKSTREAM"], self.threshold()]))

    def add_many(self, strings, key):
        return tuple(self.entry(strings, key) for _ in range(self.rng.choice([2, 5, 30])))

    def range(self, strings, key):
        if self.rng.random() < 0.5:
            return ["XRANGE", key, self.bound("-"), self.bound("+")] + self.count()
        return ["XREVRANGE", key, self.bound("+"), self.bound("-")] + self.count()

    def remove(self, strings, key):
        return self.rng.choice([["XDEL", key] + self.ids(), ["XDEL", key, self.id()], ["XTRIM", key] + self.threshold()])

    def set_id(self, strings, key):
        return ["XSETID", key, self.id().replace(TOP, "1")] + some(
            self.rng, ["ENTRIESADDED", self.rng.choice([0, 500, 1000, -1, "x"])], ["MAXDELETEDID", self.id()])

    def sources(self, key, *ids):
        keys = [key] + self.rng.choice([[], [], [], [key], ["x0"], ["x1", "x2"]])
        return ["STREAMS"] + keys + [self.rng.choice(ids + (self.id(),)) for _ in keys]

    def read(self, strings, key):
        """Without +, for which Valkey finds nothing after the last entry was deleted."""
        return ["XREAD"] + self.count() + self.sources(key, "0", "$")

    def create(self, strings, key):
        return ["XGROUP", "CREATE", key, self.group(), self.rng.choice(["0", "0", "$", self.id()])] + some(self.rng, ["MKSTREAM"])

    def manage(self, strings, key):
        rng = self.rng
        read = rng.choice([[], [], ["ENTRIESREAD", rng.choice([0, 1, -1, -2, "x"])]])
        name, *words = rng.choice([["SETID", rng.choice(["0", "$", self.id()])] + read, ["CREATE", self.id()] + read, ["DESTROY"],
                                   ["CREATECONSUMER", self.consumer()], ["DELCONSUMER", self.consumer()]])
        return ["XGROUP", name, key, self.group()] + words

    def read_group(self, strings, key):
        options = self.count() + self.rng.choice([[]] * 5 + [["NOACK"]])
        return ["XREADGROUP", "GROUP", self.group(), self.consumer()] + options + self.sources(key, ">", ">", ">", "0")

    def acknowledge(self, strings, key):
        return ["XACK", key, self.group()] + self.ids()

    def pending(self, strings, key):
        rng = self.rng
        listing = [self.bound("-"), self.bound("+"), integer(rng, 0, 1, 10, 1000)] + some(rng, [self.consumer()])
        return ["XPENDING", key, self.group()] + rng.choice([[], listing, listing, ["IDLE", self.idle()] + listing])

    def idle(self):
        return self.rng.choice([0, 0, 0, 0, -5, 3600000, 3600000, "x"])

    def claim(self, strings, key):
        rng = self.rng
        options = some(rng, ["FORCE"], ["JUSTID"], ["IDLE", 7200000], ["TIME", rng.choice([1000, -1, FUTURE, "x"])],
                       ["RETRYCOUNT", rng.choice([0, 7, -1, "x"])], ["LASTID", self.id()])
        return ["XCLAIM", key, self.group(), self.consumer(), self.idle()] + self.ids() + options

    def claim_any(self, strings, key):
        return ["XAUTOCLAIM", key, self.group(), self.consumer(), self.idle(), self.bound("0")] + self.count() + some(self.rng, ["JUSTID"])

    def info(self, strings, key):
        return self.rng.choice([["XLEN", key], ["XINFO", "STREAM", key], ["XINFO", "STREAM", key, "FULL"] + self.count(),
                                ["XINFO", "GROUPS", key], ["XINFO", "GROUPS", key], ["XINFO", "CONSUMERS", key, self.group()]])


def only_growing(rng):
    """A stream that loses no entry. Valkey is right about XREAD +, lag and entries-read there, so all are compared."""
    top = 0
    yield ["XGROUP", "CREATE", GROWING, "g", 0, "MKSTREAM"]
    for _ in range(60):
        group, start = rng.choice("gh"), rng.choice([0, "$", rng.randrange(top + 1)])
        add = ["XADD", GROWING, top + 1, "f", "v"]
        read = ["XREADGROUP", "GROUP", group, "a", "COUNT", rng.choice([1, 2, 9]), "STREAMS", GROWING, ">"]
        command = rng.choice([add] * 4 + [read] * 3 + [["XGROUP", rng.choice(["CREATE", "SETID"]), GROWING, group, start],
                                                       ["XREAD", "COUNT", 2, "STREAMS", GROWING, "+"]])
        top += command is add
        yield command
        yield ["XINFO", "GROUPS", GROWING]


def sequence(rng):
    draw = Streams(rng)
    kinds = [draw.add, draw.add, draw.add_many, draw.range, draw.remove, draw.read, draw.create, draw.create, draw.manage,
             draw.acknowledge, draw.pending, draw.claim, draw.claim_any] + [draw.read_group, draw.info] * 3
    kinds += [draw.set_id] * rng.randrange(2)
    yield from mixed(rng, "x", 400, kinds, lambda key: ["XINFO", "STREAM", key, "FULL", "COUNT", 0])
    strings = Strings(rng)
    yield ["XADD", "ids", FUTURE, "f", "v"]
    for new in ("*", "%d-18446744073709551615" % FUTURE, "%d-*" % FUTURE, "*", "0-0", "0-*", TOP, "*", "1"):
        yield ["XADD", "ids", new, strings.one(), strings.one()]
    for i in range(350):
        yield ["XADD", "about", "MAXLEN", "~", 120, i + 1, "f", "v"]
    for words in (["MINID", "~", 290], ["MINID", "~", 310], ["MAXLEN", "~", 0, "LIMIT", 49], ["MAXLEN", "~", 0]):
        yield ["XTRIM", "about"] + words
    yield from only_growing(rng)


OPEN = (b"radix-tree-keys", b"radix-tree-nodes", b"idle", b"inactive", b"seen-time", b"active-time")
ONLY_REDIS = (b"idmp-duration", b"idmp-maxsize", b"pids-tracked", b"iids-tracked", b"iids-added", b"iids-duplicates", b"nacked-count")


def word_of(reply):
    return reply.split(b"\r\n")[1] if isinstance(reply, bytes) and reply[:1] == b"$" else None


def timeless(reply):
    """Of XINFO and XPENDING, in which a pending entry is an array that ends with two numbers: a time, and a count."""
    if not isinstance(reply, Aggregate):
        return reply
    items = [timeless(item) for item in reply.items]
    for i in range(1, len(items)):
        if word_of(items[i - 1]) in OPEN and items[i] != b":-1\r\n":
            items[i] = b"open"
        # Valkey's numbers drift after trimming, so only whether they are known is compared
        if word_of(items[i - 1]) in (b"lag", b"entries-read") and items[i][:1] == b":":
            items[i] = b"known"
    if len(items) in (3, 4) and all(isinstance(item, bytes) and item[:1] == b":" for item in items[-2:]):
        items[-2] = b"open"
    return Aggregate(reply.head, items)


def as_valkey(reply):
    """Of XINFO: without the fields that only Redis 8.8 has, which stream_claims.py compares."""
    if not isinstance(reply, Aggregate):
        return reply
    items = [as_valkey(item) for item in reply.items]
    if not items or word_of(items[0]) not in (b"length", b"name"):
        return Aggregate(reply.head, items)
    items = [item for pair in zip(items[::2], items[1::2]) if word_of(pair[0]) not in ONLY_REDIS for item in pair]
    return Aggregate(b"%%%d\r\n" % (len(items) // 2) if reply.head[:1] == b"%" else b"*%d\r\n" % len(items), items)


def canonical(command, reply):
    return without_times(command, as_valkey(reply) if command[0] == b"XINFO" else reply)


def without_times(command, reply):
    return timeless(reply) if command[0] in (b"XINFO", b"XPENDING") and GROWING not in command else reply
