"""The operations of BITOP that only Redis has."""

from .bitmaps import with_operations

PEER = "redis"


def sequence(rng):
    return with_operations(rng, 150, ["DIFF", "DIFF1", "andor", "ONE"], [])
