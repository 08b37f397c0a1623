#!/usr/bin/env python3
"""The sweep of scripts/benchmark has a row for each command that uses keys, its rows do their work, and its summary is right."""

import dataclasses
import os
import sys
import xml.dom.minidom

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, "..", "blackbox"), os.path.join(HERE, "..", "..")]
from bench.peers import chart  # noqa: E402
from bench.runner.lab import Failure  # noqa: E402
from bench.sweep import measure, stages, summary  # noqa: E402
from bench.sweep.load import Load, commands_of  # noqa: E402
from bench.sweep.rows import DATA_SETS, EXEMPT, KEYSPACE  # noqa: E402
from lib import Node, check, main, temp_folder  # noqa: E402


def text(word):
    return word.decode() if isinstance(word, bytes) else word


def commands_with_keys(client):
    """A channel is no key, and neither is the text of a script."""
    for command in client.must("COMMAND"):
        for name, _, flags, _, _, _, categories, _, specs, _ in command[9] or [command]:
            marks = set(map(text, [*flags, *categories]))
            uses_keys = specs or (marks & {"readonly", "write", "@keyspace"} and "@scripting" not in marks)
            if uses_keys and "@pubsub" not in marks and not text(name).endswith("|help"):
                yield text(name)


def test_each_command_with_keys_has_a_row():
    with Node() as node:
        wanted = set(commands_with_keys(node.client()))
    check({"get", "scan", "eval", "xinfo|stream", "flushall"} <= wanted, "COMMAND was misread", wanted)
    covered = set()
    for data in DATA_SETS:
        for row, operation in data.rows().items():
            names = {"|".join(words[:count]).lower() for words in commands_of(operation) for count in (1, 2)}
            covered |= {name for name in names if len(data.keys) == 3 and f"{row}-".startswith(name.replace("|", "-") + "-")}
    missing = {name for name in wanted - covered if name not in EXEMPT and name.split("|")[0] not in EXEMPT}
    check(not missing, "bench/sweep/rows.py has no row for", sorted(missing))
    needless = set(EXEMPT) - {part for name in wanted - covered for part in (name, name.split("|")[0])}
    check(not needless, "these need no exemption", sorted(needless))
    labels = [f"{row}-{size}" for data in DATA_SETS for row in data.rows() for size in data.keys]
    check(len(labels) == len(set(labels)), "two rows have one name")


def test_rows_find_their_data_and_keep_it():
    """At the smallest size, with few keys."""
    load = Load(temp_folder())
    with Node() as node:
        client, address = node.client(), f"127.0.0.1:{node.resp_port}"
        server = measure.Server(node.process, address, node.http_address)
        for whole in sorted(DATA_SETS, key=lambda data: data.name in measure.SETTINGS):
            size = min(whole.keys)
            if size > 1000:
                continue
            data = dataclasses.replace(whole, keys={size: 2000 if whole is KEYSPACE else min(whole.keys[size], 8)})
            client.must("FLUSHALL")
            measure.fill(load, address, data, size, list(data.rows()))
            client.must("RPUSH", "other:list", "x")
            measure.prepare(address, data)
            for row, operation in data.rows().items():
                keys, logged = client.must("DBSIZE"), measure.progress(server)[0]
                counts = load.run(address, data.write_out(operation, data.prefix(row), size), first=measure.RUN_NUMBERS, count=32,
                                  dump=measure.payload(address, data, row))
                check(counts.operations == 32 and counts.empty_replies <= 16, row, counts)
                check(row in data.reads or measure.progress(server)[0] > logged, row, "writes nothing")
                check(row == "flushall" or client.must("DBSIZE") - keys in (0, 1), row, "changes the number of keys")


def test_the_load_follows_cursors_and_reports_errors():
    load = Load(temp_folder())
    with Node() as node:
        client, address = node.client(), f"127.0.0.1:{node.resp_port}"
        load.run(address, "MSET [10 key:<turn:1000> <json:30000>] ; INCR count:<op:50>", count=100, clients=4)
        check(client.must("MGET", "count:0", "count:1") == [b"50", b"50"] and client.must("STRLEN", "key:999") == 30000)
        check(load.run(address, "GET key:<any:1000> ; GET absent", count=100).empty_replies == 100)
        check(load.run(address, "SCAN <cursor> COUNT 10", count=3).traffic > 3 * 1000 * len("$5\r\nkey:0\r\n"))
        try:
            load.run(address, "MULTI ; INCR key:1 ; EXEC", count=1)
            check(False, "an error inside a reply went unnoticed")
        except Failure as reason:
            check("not an integer" in str(reason), reason)


def test_a_profile_gives_each_sample_one_stage():
    samples = [(7, "ffffffff81 page_fault", "5a run_get"), (7, "5b page_locate.part.0", "5c run_hget"), (8, "5d pwritev"),
               (7, "5b tree_insert", "5e group_apply")]
    shares = stages.shares_of("\n\n".join("\n".join(map(str, sample)) for sample in samples), 7)
    check(shares == {"WAL": 0.25, "memtable": 0.25, "pages": 0.25, "store": 0, "rest": 0.25}, shares)
    results = [summary.Result(name, 100, "", measure.Cost(cpu, 0, 0), measure.Cost(1, 0, 0)) for name, cpu in (("a", 4), ("b", 10))]
    lines = summary.profile_lines({"set": [(result, shares) for result in results]})
    check(lines[-1] == "Bounds below 0.5: `b-100` (0.40)." and "| set | `a` `b` | 0.10 | 25% |" in lines[-3], lines)


def test_summary():
    def row(name, cpu, logged=(0, 0), traffic=(50, 50), sizes=(100, 10000)):
        return [summary.Result(name, size, "", measure.Cost(cpu[i], logged[i], traffic[i]), measure.Cost(1, 50, traffic[i]))
                for i, size in enumerate(sizes)]

    rows = [row("flat", (0.25, 0.25)), row("logarithm", (0.5, 1)), row("linear", (1, 16)), row("logs", (1, 1), logged=(100, 10000)),
            row("whole", (0.125, 0.5), traffic=(100, 10000))]
    lines = summary.lines(rows)
    check("10 ratios is 1.41; 1 of them (10.0%)" in lines[1], lines[1])
    named = [line.split("`")[1] for line in lines if "`" in line]
    check(named[0] == "linear-10000" and named[len(rows)] == "whole-100", named)
    check(named[2 * len(rows):] == ["linear", "whole", "logs"], named)
    check([line.split("`")[1] for line in lines if line.endswith("| yes |")] == ["whole"], lines)
    check(summary.growth_of(row("scan", (1, 1), sizes=(200, 20000))).cpu[0] > 30, "the same time for fewer keys is growth")
    picture = xml.dom.minidom.parseString(chart.draw_distribution([0.0001, 1, 1.1, 1000], "title", "footer"))
    check(len(picture.getElementsByTagName("rect")) == 1 + 3, "a background and three bars")


if __name__ == "__main__":
    main()
