#!/usr/bin/env python3
"""Intersections and differences of inputs that are searched, merged or put into a hash table, against Python's sets."""

import itertools
import os
import random
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, Node, check, main  # noqa: E402

TEST_LABELS = ["quick"]

Scores = dict[bytes, int]


def member(number: int) -> bytes:
    return b"%d" % number + (b"x" * 300 if number % 97 == 0 else b"")


def inputs() -> list[Scores]:
    rng = random.Random(1)
    numbers = [rng.sample(range(-40, 97), 5), rng.sample(range(1, 97), 40), rng.sample(range(-96, 0), 30) + list(range(1, 30)),
               rng.sample(range(3000), 300), rng.sample(range(3000), 1500), [*range(100, 200), *range(900, 1000)], list(range(2900))]
    return [{member(number): rng.randrange(50) for number in each} for each in numbers]


def load(client: Client, name: object, scores: Scores) -> None:
    client.must("SADD", f"s{name}", *scores)
    client.must("ZADD", f"z{name}", *[word for each, score in scores.items() for word in (score, each)])


def compare(client: Client, every: list[Scores], chosen: tuple[int, ...]) -> None:
    first, *others = (every[i] for i in chosen)
    sets, zsets = [f"s{i}" for i in chosen], [len(chosen), *[f"z{i}" for i in chosen]]
    common = {each: score + sum(other[each] for other in others) for each, score in first.items() if all(each in other for other in others)}
    own = {each: score for each, score in first.items() if not any(each in other for other in others)}
    for name, scores in (("INTER", common), ("DIFF", own)):
        ranked = [word for score, each in sorted((score, each) for each, score in scores.items()) for word in (each, b"%d" % score)]
        check(sorted(client.must("S" + name, *sets)) == sorted(scores), name, chosen)
        check(client.must("Z" + name, *zsets, "WITHSCORES") == ranked, name, chosen)
        replies = client.must_all([(f"S{name}STORE", "to", *sets), ("SMEMBERS", "to"),
                                   (f"Z{name}STORE", "to", *zsets), ("ZRANGE", "to", 0, -1, "WITHSCORES")])
        check(sorted(replies[1]) == sorted(scores) and replies[3] == ranked, name, chosen)
    check(client.must("SINTERCARD", len(sets), *sets, "LIMIT", 20) == min(20, len(common)), chosen)
    check(client.must("ZINTERCARD", len(sets), zsets[1], *sets[1:]) == len(common), chosen)


def test_all_pairs_and_some_triples() -> None:
    every = inputs()
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        for i, scores in enumerate(every):
            load(client, i, scores)
        for chosen in [*itertools.product(range(len(every)), repeat=2), (3, 4, 6), (4, 5, 3), (6, 1, 4), (5, 6, 6)]:
            compare(client, every, chosen)


def test_inputs_that_take_a_build() -> None:
    every = [{b"%d" % number: number % 50 for number in range(0, 160000, step)} for step in (2, 3, 4000)]
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        for i, scores in enumerate(every):
            load(client, i, scores)
        compare(client, every, (0, 1))
        check(client.must("SDIFFSTORE", "to", "s1", "s2") == len(every[1].keys() - every[2].keys()))


def test_integers_come_sorted() -> None:
    numbers = [-2**63, -100, -99, -9, -1, 0, 1, 9, 10, 99, 2**63 - 1, *range(200, 500)]
    with Node(args=["--http", "off"]) as node:
        client = node.client()
        client.must_all([("SADD", "a", *numbers), ("SADD", "b", "text", *numbers)])
        check([int(each) for each in client.must("SINTER", "b", "a")] == sorted(numbers))


if __name__ == "__main__":
    main()
