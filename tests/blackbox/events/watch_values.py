#!/usr/bin/env python3
"""A changefeed gives each put of a string up to 16 MiB its value, and only the keys that it watches pay for that."""

import base64
import json
import os
import sys
import urllib.parse

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered  # noqa: E402
from lib import Node, check, eventually, labels, main, run, temp_folder  # noqa: E402
from released import V0_8, V0_9, released  # noqa: E402
from watch import Watch  # noqa: E402

MIB = 1 << 20
SCRIPT = "redis.call('SETBIT', KEYS[1], 9, 1) return redis.call('APPEND', KEYS[1], 'lua')"


def must_run(*args, **options):
    result = run(*args, **options)
    check(result.code == 0, result)
    return result.out


def position_of(node, prefix):
    with Watch(node, prefix) as watch:
        return watch.position


def value_of(event):
    return base64.b64decode(event["value_base64"]) if "value_base64" in event else event["value"].encode()


def puts_until_end(watch):
    """The values of each key, up to the put of `w:end` in the same range."""
    found = {}
    while (event := watch.next()).get("key") != "w:end{t}":
        check(event["event"] != "reset" and "type" not in event, event)
        if event["event"] == "put":
            found.setdefault(event["key"], []).append(value_of(event))
    return found


def make_paged_strings(client):
    names = ("append", "range", "bit", "field", "expire", "persist", "script", "exec", "pipeline", "target")
    for key in [f"w:{name}{{t}}" for name in names] + ["from{t}", "renamed{t}"]:
        client.must("SETRANGE", key, 9000, key * 300)
    client.must_all([("EXPIRE", "w:persist{t}", 5000), ("SETRANGE", "long{t}", 0, os.urandom(3 * MIB))])
    for key in ("w:hll{t}", "w:merged{t}", "hll{t}"):
        client.must_all([("PFADD", key, *range(5000)), ("PFADD", key, *(f"{key}{i}" for i in range(50)))])
    client.must_all([("SELECT", 1), ("SETRANGE", "w:moved{t}", 9000, "moved"), ("SELECT", 0)])


def write_in_every_way(client):
    """Returns the values that each key has had. None of them is left in the store."""
    had = {}

    def write(name, *commands):
        key = f"w:{name}{{t}}"
        client.must_all([key if word is None else word for word in command] for command in commands)
        had.setdefault(key, []).append(client.must("GET", key))

    for turn in range(2):
        write("append", ("APPEND", None, "more"))
        write("range", ("SETRANGE", None, 20000 * turn, "range"))
        write("bit", ("SETBIT", None, turn, 1))
        write("field", ("BITFIELD", None, "INCRBY", "u8", 80, 3))
        write("expire", ("EXPIRE", None, 5000 + turn))
        write("script", ("EVAL", SCRIPT, 1, None))
        write("exec", ("MULTI",), ("APPEND", None, "a"), ("PEXPIRE", None, 5000000), ("EXEC",))
        write("hll", ("PFADD", None, *range(6000 + 100 * turn, 6100 + 100 * turn)))
        write("new", ("SETRANGE", None, 5000 + turn, "new"))
        write("target", ("BITOP", "XOR", None, None, "from{t}"))
    write("persist", ("PERSIST", None))
    write("merged", ("PFMERGE", None, "hll{t}"))
    write("copy", ("COPY", "from{t}", None))
    write("copy", ("COPY", "long{t}", None, "REPLACE"))
    write("renamed", ("RENAME", "renamed{t}", None))
    write("restored", ("RESTORE", None, 0, client.must("DUMP", "from{t}")))
    write("moved", ("SELECT", 1), ("MOVE", None, 0), ("SELECT", 0))
    write("largest", ("SETRANGE", None, 16 * MIB - 1, "z"))
    before = client.must("GET", "w:pipeline{t}")
    client.must_all([("APPEND", "w:pipeline{t}", "p")] * 3)
    had["w:pipeline{t}"] = [before + b"p" * count for count in (1, 2, 3)]
    client.must_all([("DEL", *had), ("SET", "w:end{t}", "")])
    return had


def check_values(found, had):
    wrong = [key for key in {**had, **found} if found.get(key) != had.get(key)]
    check(not wrong, "these keys have other values:", wrong)


def test_a_feed_that_was_away_gets_the_values_of_all_writers():
    with Node() as node, node.client() as client:
        make_paged_strings(client)
        position = position_of(node, "w:")
        node.restart()
        with node.client() as client:
            had = write_in_every_way(client)
        with Watch(node, "w:", position) as watch:
            check_values(puts_until_end(watch), had)
        node.term()
        must_run("verify", node.data)  # no page is orphaned


@labels("long")
def test_values_outlast_a_failover_and_a_restart_of_all_nodes():
    with Cluster(3) as cluster:
        leader = cluster.leader_of("{t}")
        follower, other = (node for node in cluster if node is not leader)
        with follower.client() as client:
            make_paged_strings(client)
        position = position_of(follower, "w:")
        leader.kill9()
        with other.client() as client:
            answered(client, "EXISTS", "from{t}")
            had = write_in_every_way(client)
        for node in cluster.running():
            node.kill9()
        for node in cluster:
            node.start()
        cluster.settle()
        with Watch(leader, "w:", position) as watch:
            check_values(puts_until_end(watch), had)


def fill_bitmaps(client, count, size):
    """Returns their values by key, with the first bit set. The store has them in pages, without that bit."""
    values = {f"w:{number}{{t}}": b"\x80" + os.urandom(size - 1) for number in range(count)}
    for key, value in values.items():
        client.must_all([("SET", key, value), ("SETBIT", key, 0, 0)])
    return values


def set_first_bits(client, keys):
    client.must_all([("MULTI",), *(("SETBIT", key, 0, 1) for key in keys), ("EXEC",)])


@labels("long")
def test_a_transaction_without_room_for_all_values_commits():
    with Node(args=("--client-memory", "32MiB")) as node, node.client() as client:
        values = fill_bitmaps(client, 20, 2 * MIB)
        position = position_of(node, "w:")
        set_first_bits(client, values)
        client.must_all([("DEL", "w:0{t}"), ("SET", "w:end{t}", "")])
        with Watch(node, "w:", position) as watch:
            check_values(puts_until_end(watch), {key: [value] for key, value in values.items()})
        client.must("SETBIT", "w:19{t}", 1, 1)
        with Watch(node, "w:", position) as watch:
            while (event := watch.next())["event"] != "reset":
                check(value_of(event) == values[event["key"]], event["key"])


@labels("long")
def test_a_transaction_logs_each_value_once():
    script = "for i = 1, 100000 do redis.call('SETBIT', KEYS[1], 0, i % 2) end"
    with Node() as node, node.client() as client:
        (key, value), = fill_bitmaps(client, 1, 12_500_000).items()
        position = position_of(node, "w:")
        before = logged(node)
        client.must("EVAL", script, 1, key)
        set_first_bits(client, [key] * 100000)
        check(logged(node) - before < 2.1 * len(value))
        client.must_all([("DEL", key), ("SET", "w:end{t}", "")])
        with Watch(node, "w:", position) as watch:
            check_values(puts_until_end(watch), {key: [b"\0" + value[1:], value]})


def test_a_transaction_of_several_entries_gives_true_versions():
    with Node() as node, node.client() as client:
        values = fill_bitmaps(client, 6, 2 * MIB)
        client.must("BUCKET", "SET", 0, "MAXBYTES", 14 * MIB)  # copies do not count
        position = position_of(node, "w:")
        set_first_bits(client, values)
        versions = {key: int(node.http("HEAD", f"/kv/{urllib.parse.quote(key)}")[1]["etag"].strip('"')) for key in values}
        check(len(set(versions.values())) > 1, versions)
        client.must_all([("MULTI",), ("SETBIT", "w:0{t}", 1, 1), ("FLUSHDB",), ("EXEC",)])
        for key, value in values.items():
            with Watch(node, "w:", position) as watch:
                event, position = watch.next(), watch.position
            check((event["key"], event["version"]) == (key, versions[key]) and value_of(event) == value, key)
        with Watch(node, "w:", position) as watch:
            check(watch.next()["event"] == "clear")


@labels("long")
def test_the_copies_of_a_forwarded_pipeline_do_not_pile_up():
    with Cluster(3, args=("--memory", "32MiB")) as cluster:
        leader = cluster.leader_of("{t}")
        with next(node for node in cluster if node is not leader).client() as client:
            position_of(leader, "w:")
            client.must_all([("SETBIT", "w:bits{t}", 100_000_000 + i, 1) for i in range(60)])
        with open(f"/proc/{leader.process.pid}/status", encoding="ascii") as status:
            peak = next(int(line.split()[1]) >> 10 for line in status if line.startswith("VmHWM:"))
        check(peak < 256, "MiB at the leader", peak)


def check_two_appends(node, client, position):
    keys = [f"w:{number}" for number in range(20)]
    client.must_all([("APPEND", key, piece) for piece in ("x" * 5000, "y") for key in keys])
    wanted = sorted((key, value) for key in keys for last in [client.must("GET", key)] for value in (last[:-1], last))
    client.must_all([("DEL", key) for key in keys])
    with Watch(node, "w:", position) as watch:
        events = watch.take(3 * len(keys))
    check(sorted((event["key"], value_of(event)) for event in events if event["event"] == "put") == wanted)


@labels("long")
def test_a_feed_gets_values_in_each_new_layout():
    with Node() as node, node.client() as client:
        for layout in ("SPREAD", "TOGETHER"):
            with Watch(node, "w:") as watch:
                client.must("BUCKET", "SET", 0, layout)
                check(watch.next()["event"] == "reset")
            check_two_appends(node, client, watch.position)


def test_a_restore_and_an_import_log_values():
    folder = temp_folder()
    with Node() as node, node.client() as client:
        client.must("SETRANGE", "w:bits{t}", 9000, "x" * 2000)
        had = {"w:bits{t}": [client.must("GET", "w:bits{t}")]}
        must_run("backup", "--out", f"{folder}/backup", "--node", node.http_address)
        must_run("export", "--out", f"{folder}/dump.rdb", "--node", node.http_address)
    for command in (("restore", "--in", f"{folder}/backup"), ("import", f"{folder}/dump.rdb")):
        with Node() as node, node.client() as client:
            position = position_of(node, "w:")
            must_run(*command, "--node", node.http_address)
            client.must_all([("DEL", *had), ("SET", "w:end{t}", "")])
            with Watch(node, "w:", position) as watch:
                check_values(puts_until_end(watch), had)


def test_a_position_of_another_prefix_gets_values_or_a_reset():
    """The first feed stays open, so the node has the changes in memory, without the values of other prefixes."""
    with Node() as node, node.client() as client, Watch(node, "w:") as first:
        position = first.position
        client.must_all([("APPEND", key, "x" * 5000) for key in ("w:narrow", "other")])
        with Watch(node, "other", position) as watch:
            check(watch.next().get("value") == "x" * 5000)
        client.must_all([("APPEND", "third", "x" * 5000), ("DEL", "w:narrow"), ("SET", "third", "y")])
        with Watch(node, "w:n", position) as watch:
            check(watch.next().get("value") == "x" * 5000)
        with Watch(node, "third", position) as watch:
            check(watch.next()["event"] == "reset")


def logged(node):
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("duramen_log_payload_bytes_total "))


def logged_by_setbit(node, client, key):
    client.must("SETBIT", key, 0, 1)
    before = logged(node)
    client.must("SETBIT", key, 0, 0)
    return logged(node) - before


def test_only_watched_strings_are_logged_whole():
    folder = temp_folder()
    with Node() as node, node.client() as client:
        client.must_all([("SET", key, b"\x55" * MIB) for key in ("w:bits", "w", "other")])
        with Watch(node, "w:"), Watch(node, "other", bucket=1):
            check(logged_by_setbit(node, client, "w:bits") > MIB)
            check(all(logged_by_setbit(node, client, key) < MIB / 10 for key in ("w", "other")))
        must_run("backup", "--out", f"{folder}/backup", "--node", node.http_address)
    must_run("restore", "--in", f"{folder}/backup", "--data", f"{folder}/data")
    with Node(data=f"{folder}/data") as node, node.client() as client:
        check(logged_by_setbit(node, client, "w:bits") < MIB / 10, "no feed can resume in a restored cluster")


@labels("long")
def test_setbit_is_cheap_again_once_no_feed_can_resume():
    with Node(args=("--memory", "64MiB")) as node, node.client() as client:
        client.must_all([("SET", key, b"\x55" * MIB) for key in ("gone", "stays")])
        position_of(node, "gone")

        def is_cheap():
            client.must_all([("SET", "filler", bytes(8 * MIB))] * 4)
            return logged_by_setbit(node, client, "gone") < MIB / 10

        with Watch(node, "stays"):
            eventually(is_cheap, what="the mark has expired")
            check(logged_by_setbit(node, client, "stays") > MIB)
        node.restart()
        with node.client() as client:
            check(logged_by_setbit(node, client, "gone") < MIB / 10)


def watch_with(program, node, position, count):
    """Returns the events that the command prints, over both protocols."""
    return [json.loads(line) for address in (node.http_address, f"127.0.0.1:{node.resp_port}")
            for line in must_run("watch", "w:", "--json", "--from", position, "--limit", count, "--node", address,
                                 program=program).splitlines()]


def check_longer_string(program):
    with Node() as node, node.client() as client:
        position = position_of(node, "w:")
        client.must("SETRANGE", "w:long", 16 * MIB, "z")
        with Watch(node, "w:", position) as watch:
            check(watch.next().get("type") == "string")
        events = watch_with(program, node, position, 1)
        check(len(events) == 2 and not any("value" in event for event in events), events)
        return events


def test_a_longer_string_has_no_value():
    check(all(event["type"] == "string" for event in check_longer_string(None)))


@labels("long")
def test_older_commands_print_no_value_for_a_longer_string():
    for commit in (V0_8, V0_9):
        check_longer_string(released(commit))


@labels("long")
def test_the_log_of_0_9_gives_no_wrong_value():
    with Cluster(0, settle=False) as cluster:
        node = cluster.add(start=False)
        today, node.program = node.program, released(V0_9)
        node.start()
        position = position_of(node, "w:")
        with node.client() as client:
            for piece in ("x" * 5000, "y"):
                client.must("APPEND", "w:journal", piece)
        check([event.get("value") for event in watch_with(None, node, position, 2)] == [None, "x" * 5000 + "y"] * 2)
        node.program = today
        node.restart()
        for program in (None, released(V0_8), released(V0_9)):
            check([event.get("value") for event in watch_with(program, node, position, 2)] == [None, "x" * 5000 + "y"] * 2)


if __name__ == "__main__":
    main()
