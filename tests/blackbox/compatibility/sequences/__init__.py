"""Random commands for recorded.py, a module for each family. A module has

    sequence(rng)               yields some hundred commands, each a list of words; it knows no reply, and no clock
    canonical(command, reply)   optional: the reply without what Redis leaves open, by unordered() or shape()
    PEER = "redis"              optional: whose replies count, if not Valkey's

A reply is the bytes that were sent, or an Aggregate. Any keys may stand in one command.
"""

from collections import namedtuple

Aggregate = namedtuple("Aggregate", "head items")

NOT_INTEGERS = ["", "x", "1.5", " 1", "+1", "01", "-0", "9223372036854775808"]
EXTREMES = ["9223372036854775807", "-9223372036854775807", "-9223372036854775808"]


def flat(reply):
    return reply.head + b"".join(map(flat, reply.items)) if isinstance(reply, Aggregate) else reply


def unordered(reply, width=1):
    """Sorts the items of an aggregate, `width` of which belong together."""
    if not isinstance(reply, Aggregate):
        return reply
    items = [flat(item) for item in reply.items]
    return Aggregate(reply.head, sorted(b"".join(items[i:i + width]) for i in range(0, len(items), width)))


def shape(reply):
    """Without the strings, which were picked at random."""
    if isinstance(reply, Aggregate):
        return Aggregate(reply.head, [shape(item) for item in reply.items])
    return b"$" if reply[:1] == b"$" and reply[1:2] != b"-" else reply


class Strings:
    """Draws from few strings or from many, so that collections are small or large. The longer ones, of 300 bytes and of
    2 KB, share their beginning or differ in it. Now and then the choice changes, and with it the form of collections."""

    def __init__(self, rng):
        self.rng = rng
        self.change()

    def change(self):
        self.count = self.rng.choice([4, 12, 12, 200, 600])
        self.kinds = self.rng.choice([[0], [1], [0, 1], [0, 1, 1, 1, 2, 3], [0, 1, 1, 1, 1, 1, 2, 3, 4, 5]])

    def one(self):
        if self.rng.random() < 0.02:
            return self.rng.choice(["", "\x00", "a\r\nb", "-0", "007"] + EXTREMES)
        number = self.rng.randrange(self.count)
        kind = self.kinds[number % len(self.kinds)]
        if kind < 2:
            return "m%d" % number if kind else str(number - 3)
        return (str.ljust if kind % 2 else str.rjust)(str(number), 300 if kind < 4 else 2048, "p")

    def some(self):
        return [self.one() for _ in range(self.rng.choice([1, 1, 1, 2, 3, 5, 5, min(self.count, 150)]))]


def integer(rng, *usual):
    """Mostly one of the usual ones."""
    return rng.choice(NOT_INTEGERS + EXTREMES) if rng.random() < 0.08 else rng.choice(usual)


def key_of(rng, letter):
    """One of four; now and then one of another type."""
    return "string" if rng.random() < 0.02 else "%s%d" % (letter, rng.randrange(4))


def mixed(rng, letter, count, kinds, whole):
    """Yields `count` times what one of the functions kind(strings, key) returns, a command or a tuple of them, or a command on
    a whole key; in the end whole(key) for each key. Some single commands lose their last word, or get one more."""
    strings = Strings(rng)
    yield ["SET", "string", "x"]
    for _ in range(count):
        key, other = key_of(rng, letter), "%s%d" % (letter, rng.randrange(4))
        if rng.random() < 0.02:
            strings.change()
        if rng.random() < 0.06 and key != "string":
            yield rng.choice([["DEL", key], ["TYPE", key], ["EXISTS", key], ["RENAME", key, other], ["COPY", key, other, "REPLACE"],
                              ["PEXPIREAT", key, 4102444800000], ["PEXPIRETIME", key], ["GET", key]])
            continue
        commands = rng.choice(kinds)(strings, key)
        if isinstance(commands, tuple):
            yield from commands
        else:
            luck = rng.random()
            yield commands[:-1] if luck < 0.02 else commands + ["foo"] if luck < 0.04 else commands
    for number in range(4):
        yield whole("%s%d" % (letter, number))
        yield ["PEXPIRETIME", "%s%d" % (letter, number)]
