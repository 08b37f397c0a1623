#!/usr/bin/env python3
"""FT.AGGREGATE: its steps and reducers in both protocols, its memory, and cursors that outlast their node."""

import json
import os
import random
import re
import statistics
import struct
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, answered  # noqa: E402
from lib import Client, Node, RespError, check, eventually, labels, main, take_seed  # noqa: E402

SHOP = [
    {"t": "red apple", "g": "Fruit", "s": "Zed", "n": "1.50", "v": struct.pack("<f", 1), "note": "a, b"},
    {"t": "green apple", "g": "Fruit", "s": "abe", "n": "4", "v": struct.pack("<f", 2), "note": "b"},
    {"t": "red brick", "g": "stone", "n": "-3", "v": struct.pack("<f", 4)},
    {"t": "nothing"},
]


def plain(reply: object) -> object:
    if isinstance(reply, dict):
        return {plain(name): plain(value) for name, value in reply.items()}
    if isinstance(reply, list):
        return [plain(each) for each in reply]
    return reply.decode("latin-1") if isinstance(reply, bytes) else reply


def rows_of(reply: list | dict) -> list[dict]:
    if isinstance(reply, dict):
        return [plain(result["extra_attributes"]) for result in reply["results"]]
    return [dict(zip(row[::2], row[1::2], strict=True)) for row in plain(reply[1:])]


def command(text: str) -> list[str]:
    """Splits at blanks outside of backquotes."""
    return ["FT.AGGREGATE", *(word.strip("`") for word in re.findall(r"`[^`]*`|\S+", text))]


def rows(client: Client, text: str, *more: object) -> list[dict]:
    return rows_of(client.must(*command(text), *more))


def expect(client: Client, text: str, *expected: dict) -> None:
    found = rows(client, text)
    check(found == list(expected), text, found)


def refused(reply: object, words: str) -> None:
    check(isinstance(reply, RespError) and words in str(reply), words, reply)


def fill_shop(client: Client) -> None:
    schema = "t TEXT g TAG s TAG SORTABLE n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
    client.must(*f"FT.CREATE i PREFIX 1 d: SCHEMA {schema}".split())
    client.must_all([("HSET", f"d:{i}", *sum(fields.items(), ())) for i, fields in enumerate(SHOP)])


def fill_numbers(client: Client, numbers: list[int] | range, pad: str = "") -> None:
    client.must(*"FT.CREATE c PREFIX 1 c: SCHEMA n NUMERIC".split())
    for first in range(0, len(numbers), 2000):
        part = enumerate(numbers[first:][:2000], first)
        client.must_all([("HSET", f"c:{i}", "n", n, "pad", pad) for i, n in part])


def open_cursors(client: Client) -> int:
    info = client.must("FT.INFO", "c")
    stats = info[info.index("cursor_stats") + 1]
    return stats[stats.index("index_total") + 1]


def stored_bytes(client: Client) -> int:
    client.must("BUCKET", "SET", 0, "MAXBYTES", "1gb")
    eventually(lambda: b"bytes" in client.must("BUCKET", "INFO", 0), what="the bytes are counted")
    info = client.must("BUCKET", "INFO", 0)
    return info[info.index(b"bytes") + 1]


def check_steps(client: Client) -> None:
    expect(client, "i red LOAD 1 @__key APPLY @n/3 AS third",
           {"__key": "d:0", "n": "1.5", "third": "0.5"}, {"__key": "d:2", "n": "-3", "third": "-1"})
    expect(client, "i green LOAD 4 note AS x @g APPLY upper(@x)", {"x": "b", "g": "Fruit", "upper(@x)": "B"})
    expect(client, "i nothing LOAD * APPLY strlen(@t) AS t APPLY @n+1 AS absent", {"t": "7"})
    expect(client, "i * FILTER `@n > $least` PARAMS 2 least 1.5", {"n": "4"})
    expect(client, "i * LOAD 1 __key LIMIT 1 2", {"__key": "d:1"}, {"__key": "d:2"})
    expect(client, "i * SORTBY 2 @n DESC", {"n": "4"}, {"n": "1.5"}, {"n": "-3"}, {})
    expect(client, "i * LIMIT 1 1 SORTBY 4 @g DESC @n ASC", {"g": "Fruit", "n": "1.5"})
    expect(client, "i apple SORTBY 1 @s APPLY @n AS m", {"s": "abe", "n": "4", "m": "4"}, {"s": "zed", "n": "1.5", "m": "1.5"})
    expect(client, "i * GROUPBY 1 @g REDUCE COUNT 0 AS c REDUCE AVG 1 @n SORTBY 2 @c DESC MAX 3",
           {"g": "Fruit", "c": "2", "__generated_aliasavgn": "2.75"},
           {"g": "stone", "c": "1", "__generated_aliasavgn": "-3"}, {"g": None, "c": "1", "__generated_aliasavgn": "0"})
    expect(client, "i apple LOAD 1 note APPLY split(@note) AS w GROUPBY 1 @w REDUCE TOLIST 1 n AS l",
           {"w": "a", "l": ["1.5"]}, {"w": "b", "l": ["1.5", "4"]})
    expect(client, "i * GROUPBY 0 REDUCE FIRST_VALUE 4 @t BY @n DESC AS most REDUCE FIRST_VALUE 3 @s BY @n AS least "
           "REDUCE FIRST_VALUE 1 @t AS first", {"most": "green apple", "least": None, "first": "red apple"})
    expect(client, "i * GROUPBY 1 @g GROUPBY 0 REDUCE COUNT 0 AS c", {"c": "3"})
    expect(client, "j * GROUPBY 2 @tags @sizes REDUCE COUNT 0 AS c FILTER `@c > 1 || @sizes == 2`",
           {"tags": "x", "sizes": "2", "c": "1"}, {"tags": "y", "sizes": "1", "c": "2"}, {"tags": "y", "sizes": "2", "c": "1"})
    expect(client, "j * LOAD 3 $.sizes[1] AS second FILTER exists(@second)", {"second": "2"})

    hybrid = rows(client, "i `(~@t:brick)=>[KNN 3 @v $v AS d]` ADDSCORES APPLY 100*@__score-@d AS h SORTBY 2 @h DESC "
                  "DIALECT 2 PARAMS 2 v", struct.pack("<f", 0))
    check([row["d"] for row in hybrid] == ["16", "1", "4"] and float(hybrid[0]["__score"]) > 0, hybrid)


def test_steps_in_both_protocols():
    with Node() as node:
        client = node.client()
        fill_shop(client)
        client.must(*"FT.CREATE j ON JSON PREFIX 1 j: SCHEMA $.tags[*] AS tags TAG $.sizes AS sizes NUMERIC".split())
        for i, document in enumerate([{"tags": ["x", "y"], "sizes": [1, 2]}, {"tags": ["y"], "sizes": [1]}]):
            client.must("JSON.SET", f"j:{i}", "$", json.dumps(document))
        totals = {"i *": (1, 4), "i absent": (0, 0), "i * LIMIT 0 0": (0, 4), "i * WITHCOUNT LIMIT 0 1": (4, 4),
                  "i * SORTBY 1 @n MAX 1": (4, 4), "i * GROUPBY 1 @g LIMIT 0 1": (3, 3)}
        for protocol in (2, 3):
            client.must("HELLO", protocol)
            check_steps(client)
            for text, total in totals.items():
                reply = client.must(*command(text))
                check(reply[0 if protocol == 2 else "total_results"] == total[protocol - 2], text, reply)

        for text, words in {
            "APPLY @note": "Property `note` not loaded nor in schema",
            "GROUPBY 1 @g SORTBY 1 @n": "Property `n` not loaded nor in pipeline",
            "GROUPBY 1 g": "Did you mean `@g`",
            "GROUPBY 1 @g LOAD 1 n": "LOAD cannot",
            "GROUPBY 1 @g REDUCE COUNT 0 AS g": "more than once",
            "GROUPBY 0 REDUCE COLLECT 1 *": "COLLECT",
            "GROUPBY 0 REDUCE QUANTILE 2 @n 2": "between 0.0 and 1.0",
            "GROUPBY 0 REDUCE SUM 0": "Bad arguments for SUM",
            "SORTBY 3 @n": "Bad arguments for SORTBY",
            "LIMIT 5 0": "must be 0",
            "WITHSCHEMA": "does not support WITHSCHEMA",
            "FILTER 1 " * 300: "more than 256 steps",
            "APPLY case(@n<0,@t+1,0)": "Invalid numeric value",
            "APPLY case(@n<0,@t+1,0) WITHCURSOR COUNT 1": "Invalid numeric value",
        }.items():
            refused(client.cmd(*command("i * " + text)), words)


def test_reducers_and_sorts_agree_with_python():
    chance = random.Random(take_seed())
    numbers = [chance.randrange(-1500, 1500) for _ in range(2000)]
    with Node() as node:
        client = node.client()
        fill_numbers(client, numbers)
        functions = "SUM MIN MAX AVG STDDEV COUNT_DISTINCT COUNT_DISTINCTISH TOLIST".split()
        groups = rows(client, "c * APPLY abs(@n%2) AS odd GROUPBY 1 @odd REDUCE QUANTILE 2 @n 0.25 AS quartile "
                      "REDUCE RANDOM_SAMPLE 2 @n 50 AS sample " + " ".join(f"REDUCE {f} 1 @n AS {f}" for f in functions))
        check(len(groups) == 2)
        for row in groups:
            own = [n for n in numbers if n % 2 == int(row["odd"])]
            exact = {"SUM": sum(own), "MIN": min(own), "MAX": max(own), "AVG": statistics.mean(own),
                     "STDDEV": statistics.stdev(own), "COUNT_DISTINCT": len(set(own)),
                     "quartile": sorted(own)[(len(own) - 1) // 4]}
            check(all(abs(float(row[name]) - value) < 1e-6 for name, value in exact.items()), exact, row)
            check(abs(int(row["COUNT_DISTINCTISH"]) / len(set(own)) - 1) < 0.05, row["COUNT_DISTINCTISH"])
            check(list(map(int, row["TOLIST"])) == list(dict.fromkeys(own)))
            sample = list(map(int, row["sample"]))
            check(len(sample) == 50 and set(sample) <= set(own) and not set(sample) <= set(own[:100]), sample)
        for limit, wanted in {"": slice(10), "MAX 77": slice(77), "LIMIT 1990 50": slice(1990, None)}.items():
            found = [int(row["n"]) for row in rows(client, f"c * SORTBY 2 @n DESC {limit}")]
            check(found == sorted(numbers, reverse=True)[wanted], limit, found)


def test_cursors_end_and_leave_nothing():
    with Node() as node:
        client, other = node.client(), node.client()
        other.must("HELLO", 3)
        # no text, whose flush would change the bucket's bytes later
        client.must(*"FT.CREATE i PREFIX 1 d: SCHEMA g TAG".split())
        fill_numbers(client, range(7), "x" * 20000)
        before = stored_bytes(client)
        opening = command("c * LOAD 2 pad absent GROUPBY 2 @n @pad REDUCE FIRST_VALUE 1 absent AS no WITHCURSOR COUNT 2")
        batch, cursor = client.must(*opening)
        check(0 < cursor < 2**53 and open_cursors(client) == 1 and stored_bytes(client) > before + 100000)
        refused(client.cmd("FT.CURSOR", "READ", "i", cursor), "Cursor not found")
        client.must(*"ACL SETUSER stranger on nopass +@all ~d:*".split())
        stranger = node.client()
        stranger.must("AUTH", "stranger", "any")
        for verb in ("READ", "DEL"):
            refused(stranger.cmd("FT.CURSOR", verb, "c", cursor), "NOPERM")
        second, cursor = other.must("FT.CURSOR", "READ", "c", cursor)
        third, end = client.must("FT.CURSOR", "READ", "c", cursor, "COUNT", 3)
        found = rows_of(batch) + rows_of(second) + rows_of(third)
        check(end == 0 and found == [{"n": str(n), "pad": "x" * 20000, "no": None} for n in range(7)])
        refused(client.cmd("FT.CURSOR", "READ", "c", cursor), "Cursor not found")
        check(stored_bytes(client) == before)

        cursors = [reply[1] for reply in client.must_all([command("c * WITHCURSOR COUNT 1")] * 128)]
        refused(client.cmd(*opening), "Too many cursors")
        client.must_all([("FT.CURSOR", "DEL", "c", each) for each in cursors])
        refused(client.cmd("FT.CURSOR", "DEL", "c", cursors[0]), "Cursor does not exist")
        check(stored_bytes(client) == before)

        lasting, brief = client.must(*opening)[1], client.must(*opening, "MAXIDLE", 50)[1]
        eventually(lambda: open_cursors(client) == 1, what="the idle cursor expires")
        refused(client.cmd("FT.CURSOR", "READ", "c", brief), "Cursor not found")
        check(client.must("FT.CURSOR", "READ", "c", lasting, "MAXIDLE", 50)[1] == lasting)
        eventually(lambda: stored_bytes(client) == before, what="the rows of idle cursors are deleted")


def test_cursor_outlasts_its_leader():
    with Cluster(3, args=KEEP_LEADER) as cluster:
        leader = cluster.leader_of("c:0")
        first, second = (node.client() for node in cluster if node is not leader)
        fill_numbers(first, range(300), "x" * 200)
        check(rows(second, "c * GROUPBY 0 REDUCE SUM 1 n AS sum") == [{"sum": "44850"}])
        opening = command("c * LOAD 2 n pad WITHCURSOR COUNT 100")
        batch, cursor = first.must(*opening)
        found = rows_of(batch) + rows_of(second.must("FT.CURSOR", "READ", "c", cursor)[0])
        first.must("DEL", "c:299")
        before = stored_bytes(first)
        first.must(*opening, "MAXIDLE", 1000)
        leader.kill9()
        eventually(lambda: second.cmd("SET", "c:string", "") == "OK", what="a new leader")
        answered(second, "DEL", "c:string")
        eventually(lambda: stored_bytes(second) == before, what="the new leader deletes the idle cursor")
        batch, cursor = second.must("FT.CURSOR", "READ", "c", cursor)
        check(cursor == 0 and [int(row["n"]) for row in found + rows_of(batch)] == list(range(300)))


@labels("long")
def test_large_results_in_bounded_memory():
    count = 100000
    wide = "c * LOAD 2 n pad APPLY `format('" + "%s" * 50 + "'" + ",@pad" * 50 + ")` AS wide "  # 500 MB in all
    with Node(args=("--client-memory", "48MiB")) as node:
        client = node.client()
        fill_numbers(client, range(count), "x" * 100)
        check([int(row["n"]) for row in rows(client, "c * LOAD *")] == list(range(count)))
        batch, cursor = client.must(*command("c * LOAD * WITHCURSOR"))
        found = rows_of(batch)
        check(len(found) == 1000)
        while cursor != 0:
            batch, cursor = client.must("FT.CURSOR", "READ", "c", cursor, "COUNT", 7000)
            found += rows_of(batch)
        check([int(row["n"]) for row in found] == list(range(count)))
        expect(client, "c * GROUPBY 1 @n REDUCE COUNT 0 AS c GROUPBY 0 REDUCE SUM 1 c AS sum", {"sum": str(count)})

        # each row replaces a kept one, which is shorter
        growing = wide + "APPLY substr(@wide,0,@n/20) AS wide "
        check(rows(client, growing + "SORTBY 2 @n DESC MAX 100")[0]["n"] == str(count - 1))
        check(len(rows(client, growing + "GROUPBY 0 REDUCE FIRST_VALUE 4 wide BY n DESC AS last")[0]["last"]) == 4999)
        expect(client, wide + "GROUPBY 0 REDUCE COUNT_DISTINCT 1 wide AS c", {"c": "1"})
        for text in ("GROUPBY 2 @n @wide", f"SORTBY 1 @n MAX {count}", "WITHCURSOR"):
            refused(client.cmd(*command(wide + text)), "memory")
        refused(client.cmd(*command(wide)), "reply is longer")
        with open(f"/proc/{node.pid}/status", encoding="ascii") as status:
            peak_mib = int(re.findall(r"VmHWM:\s+(\d+)", status.read())[0]) >> 10
        check(peak_mib < 400, peak_mib)
        check(open_cursors(client) == 0)


main()
