"""Places, around one point of the map for each sequence: some near the poles, or where longitudes wrap."""

from . import Aggregate, integer, mixed
from .zsets import some


def sequence(rng):
    middle = rng.choice([0, 13.4, -179.9, 179.99, -70]), rng.choice([0, 52.5, -33, 70, -82, 85])
    spread = rng.choice([0.0001, 0.01, 1, 30, 200])

    def place(sound=False):
        if not sound and rng.random() < 0.03:
            return rng.choice([[181, 0], [0, 86], ["x", 0], [0, "nan"], ["inf", 1e30], [180, 0], [-180, -85.05112878]])
        return [round((middle[0] + rng.uniform(-spread, spread) + 180) % 360 - 180, 9),
                round((middle[1] + rng.uniform(-spread, spread) + 85) % 170 - 85, 9)]

    def lengths(count):
        unit, metres = rng.choice([("m", 1), ("KM", 1000), ("ft", 0.3), ("mi", 1600)] * 9 + [("yd", 1)])
        usual = [round(spread * 111000 * rng.choice([0.1, 0.5, 1, 3]) * rng.random() / metres, 6) for _ in range(count)]
        return [rng.choice([each] * 30 + [0, -1, "x", "inf"]) for each in usual] + [unit]

    def options():
        # which of equally distant places COUNT takes is open, so it is rare that any are
        return some(rng, ["ASC"], ["DESC"], ["COUNT", integer(rng, 1, 3, 20, 0)], ["COUNT", 4, "ANY"], ["ANY"] * (rng.random() < 0.1))

    def extras():
        return some(rng, ["WITHDIST"], ["WITHCOORD"], ["WITHHASH"])

    def stored(command):
        return command, ["ZRANGE", "result", 0, -1, "WITHSCORES"]

    def radius(s, key):
        name, centre = rng.choice([("GEORADIUS", place()), ("GEORADIUSBYMEMBER", [s.one()])])
        command = [name + rng.choice(["", "", "_RO"]), key] + centre + lengths(1) + options()
        if rng.random() < 0.25:
            return stored(command + some(rng, ["STORE", "result"], ["STOREDIST", "result"], ["WITHDIST"]))
        return command + extras()

    def area(s):
        corners = [place() for _ in range(rng.choice([3, 3, 4, 7, 2]))]
        if abs(middle[0]) + spread > 170:  # Valkey misses places in a polygon that is wider than half the map
            corners = [[abs(east), north] for east, north in corners if east not in ("x", "inf")]
        centre = rng.choice([["FROMLONLAT"] + place(), ["FROMLONLAT"] + place(), ["FROMMEMBER", s.one()]])
        return rng.choice([centre + ["BYRADIUS"] + lengths(1), ["BYBOX"] + lengths(2) + centre,
                           ["BYPOLYGON", len(corners)] + sum(corners, [])] * 5 + [centre + ["ASC"] * 3])

    def geoadd(s, key):
        members = s.some()
        return ["GEOADD", key] + some(rng, ["NX"], ["XX"], ["CH"], [], []) + [
            word for member in members for word in place(len(members) > 9) + [member]]

    return mixed(rng, "g", 300, [
        *[geoadd] * 5,
        lambda s, key: [rng.choice(["GEOPOS", "GEOHASH"]), key] + s.some(),
        lambda s, key: ["GEODIST", key, s.one(), s.one()] + lengths(0),
        *[radius] * 3,
        *[lambda s, key: ["GEOSEARCH", key] + area(s) + options() + extras() + (area(s) if rng.random() < 0.05 else [])] * 4,
        lambda s, key: stored(["GEOSEARCHSTORE", "result", key] + area(s) + options() + some(rng, ["STOREDIST"], ["WITHHASH"], [])),
    ], lambda key: ["ZRANGE", key, 0, -1, "WITHSCORES"])


def canonical(command, reply):
    """Our errors do not repeat all of a long member. The last digits of a stored distance depend on the library of mathematics."""
    if reply[:1] == b"-":
        return reply[:500]
    if command[:2] != [b"ZRANGE", b"result"]:
        return reply
    words = [word for item in reply.items for word in (item.items if isinstance(item, Aggregate) else [item])]
    numbers = [float(word.split()[-1].lstrip(b",")) for word in words[1::2]]
    return Aggregate(reply.head, words[::2] + [b"%d" % each if each > 1e9 else b"%.5g" % each for each in numbers])
