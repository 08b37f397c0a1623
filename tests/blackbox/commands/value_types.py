#!/usr/bin/env python3
"""Every type of value, small and in pages, goes through every path of the server and the command line.

A new row of REGISTRY_VALUE_TYPES fails here until it has a sample."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from typing import Any, NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(sys.path[0], "backups"))
from cluster import Cluster  # noqa: E402
from lib import DURAMEN, Client, Node, RespError, check, eventually, labels, main, run, temp_folder  # noqa: E402
from record_kinds import REGISTRY, read_backup  # noqa: E402
from redis_peers import SMALL, duramen, pairs, read, refused, written  # noqa: E402
from regroup_backup import FAR, back_up, format_of, metric, restored_folder, set_layout, succeed  # noqa: E402
from released import V0_9, released  # noqa: E402

Command = tuple[object, ...]  # without its key


class Sample(NamedTuple):
    category: str
    fill: Callable[[list[str]], list[Command]]
    edit: Command  # always changes and enlarges the value
    event: str  # of the edit
    reads: list[Command]  # the first is the one that HTTP uses
    shown: Callable[[list[str]], object]  # by HTTP


def filter_of(words: list[str]) -> list[Command]:
    """The large one has two layers."""
    return [("BF.RESERVE", 1e-30 if len(words) > 10 else 0.01, 400), ("BF.MADD", *words)]


def filter_shown(words: list[str]) -> object:
    layers = 1 + (len(words) > 400)
    return {"Capacity": 800 * layers - 400, "Number of filters": layers, "Number of items inserted": len(words), "Expansion rate": 2}


WORDS = {"small": ["a", "b", "c"], "large": [f"{i:040}" for i in range(600)]}
NEW = "new" * 400
SAMPLES = {
    "string": Sample("string", lambda words: [("SET", "".join(words[1:])), ("APPEND", words[0])], ("APPEND", NEW), "append",
                     [("GET",)], lambda words: "".join(words[1:] + words[:1])),
    "set": Sample("set", lambda words: [("SADD", *words)], ("SADD", NEW), "sadd", [("SMEMBERS",)], lambda words: words),
    "hash": Sample("hash", lambda words: [("HSET", *(each for word in words for each in (word, "v")))], ("HSET", NEW, 1), "hset",
                   [("HGETALL",)], lambda words: dict.fromkeys(words, "v")),
    "list": Sample("list", lambda words: [("RPUSH", *words)], ("RPUSH", NEW), "rpush", [("LRANGE", 0, -1)], lambda words: words),
    "zset": Sample("sortedset", lambda words: [("ZADD", *(each for word in words for each in (1.5, word)))], ("ZADD", 2, NEW), "zadd",
                   [("ZRANGE", 0, -1, "WITHSCORES")], lambda words: [[word, 1.5] for word in words]),
    "stream": Sample("stream", lambda words: [("XADD", f"1-{i}", "f", word) for i, word in enumerate(words)], ("XADD", "*", NEW, 1),
                     "xadd", [("XRANGE", "-", "+")], lambda words: [[f"1-{i}", ["f", word]] for i, word in enumerate(words)]),
    "ReJSON-RL": Sample("json", lambda words: [("JSON.SET", "$", '{"z":1.0,"a":[]}'), ("JSON.ARRAPPEND", "$.a", *map(json.dumps, words))],
                        ("JSON.ARRAPPEND", "$.a", json.dumps(NEW)), "json.arrappend", [("JSON.GET",)],
                        lambda words: {"z": 1.0, "a": words}),
    "MBbloom--": Sample("bloom", filter_of, ("BF.MADD", *(f"new {i}" for i in range(700))), "bf.madd",
                        [("BF.INFO",), ("BF.DEBUG",), ("BF.MEXISTS", *WORDS["small"], *WORDS["large"][::9]), ("DUMP",)], filter_shown),
}
KEYS = {f"{kind}:{size}": (kind, size) for kind in SAMPLES for size in WORDS}
NEWEST = [key for key, (kind, _) in KEYS.items() if kind in ("ReJSON-RL", "MBbloom--")]
LARGE = 0x80
ARGS = [*SMALL, "--ranges", "4"]


def sample_of(key: str) -> Sample:
    return SAMPLES[KEYS[key][0]]


def on(key: str, command: Command) -> Command:
    return (command[0], key, *command[1:])


def writes(key: str) -> list[Command]:
    return [on(key, command) for command in sample_of(key).fill(WORDS[KEYS[key][1]])]


def filled(node: Node) -> Client:
    """The large values expire."""
    client = node.client()
    client.must_all([command for key in KEYS for command in writes(key)])
    client.must_all([("PEXPIREAT", key, FAR) for key in KEYS if key.endswith("large")])
    return client


def state(client: Client, key: str, name: str | None = None) -> list[Any]:
    """Of the key `name`, which has the type of `key`."""
    return list(client.must_all([on(name or key, each) for each in [("TYPE",), ("PEXPIRETIME",), *sample_of(key).reads]]))


def states(client: Client) -> dict[str, Any]:
    return {key.decode(): state(client, key.decode()) for key in client.must("KEYS", "*")}


def check_same(what: str, client: Client, wanted: dict[str, Any]) -> None:
    found = states(client)
    check(found == wanted, what, [key for key in KEYS if found.get(key) != wanted.get(key)])


def check_no_pages_stay(node: Node) -> None:
    client = node.client()
    for database in (1, 0):
        client.must("SELECT", database)
        client.must("DEL", "none", *client.must("KEYS", "*"))
    eventually(lambda: metric(node, "collection_parts ") == 0, what="all pages are swept")


def test_every_type_has_a_sample() -> None:
    rows = re.findall(r'(TYPE|MODULE)\(TYPE_\w+, +(\d+), +\w+, +"([^"]+)".*"([^"]*)"\)', REGISTRY)
    check({name for _, _, name, _ in rows} == set(SAMPLES), rows)
    with Node(args=ARGS) as node:
        client, modules = filled(node), [module.encode() for kind, _, _, module in rows if kind == "MODULE"]
        modules.append(b"search")  # it has no type
        stored = {entry.key.decode(): entry.flags for entry in read_backup(back_up(node))[1] if entry.key.decode("latin-1") in KEYS}
        flags = {f"{name}:{size}": int(number) | LARGE * (size == "large") for _, number, name, _ in rows for size in WORDS}
        check(stored == flags, stored)
        check([dict(pairs(each))[b"name"] for each in client.must("MODULE", "LIST")] == modules)
        check(re.findall(rb"module:name=(\w+),ver=\d+,", client.must("INFO", "modules")) == modules)
        check(all(client.must("COMMAND", "LIST", "FILTERBY", "MODULE", module) for module in modules))
        for key, (kind, size) in KEYS.items():
            check(client.must("TYPE", key) == kind and client.must("OBJECT", "ENCODING", key), key)
            check((client.must("MEMORY", "USAGE", key) > 8000) == (size == "large"), key, client.must("MEMORY", "USAGE", key))
            listed = client.must("SCAN", 0, "TYPE", kind, "COUNT", 1000)[1]
            check(sorted(listed) == [f"{kind}:{size}".encode() for size in sorted(WORDS)], listed)
            for other, sample in SAMPLES.items():
                for command in (sample.edit, sample.reads[0]) * (other != kind):
                    check(refused(client.cmd(*on(key, command)), "WRONGTYPE"), key, command[0])
            check(refused(client.cmd("SORT", key, "ALPHA"), "WRONGTYPE") == (kind not in ("list", "set", "zset")), key)


def test_whole_keys() -> None:
    with Node(args=ARGS) as node:
        client = filled(node)
        for key, wanted in states(client).items():
            payload = client.must("DUMP", key)
            client.must_all([("COPY", key, "copy"), ("RENAME", "copy", "renamed"), ("COPY", key, "moved"), ("MOVE", "moved", 1),
                             ("RESTORE", "restored", max(wanted[1], 0), payload, "ABSTTL"), ("RESTORE", "late", 1, payload, "ABSTTL"),
                             on(key, sample_of(key).edit)])
            check(state(client, key)[:2] == wanted[:2] and state(client, key) != wanted, "an edit keeps the expiry", key)
            check(state(client, key, "renamed") == state(client, key, "restored") == wanted, key)
            check(client.must("EXISTS", "copy", "moved", "late") == 0 and client.must("SELECT", 1) == "OK", key)
            check(state(client, key, "moved") == wanted, key)
            client.must_all([("UNLINK", "moved"), ("SELECT", 0), ("SET", "renamed", 1), ("DEL", "restored", "renamed")])
            client.must("PEXPIRE", key, 1)
        eventually(lambda: client.must("DBSIZE") == 0, what="all keys expire")
        check_no_pages_stay(node)


def test_those_who_watch_see_an_edit() -> None:
    with Node(args=ARGS) as node:
        client, watcher, tracker, subscriber, feed = filled(node), *(node.client() for _ in range(4))
        client.must("CONFIG", "SET", "notify-keyspace-events", "KA")
        tracker.must_all([("HELLO", 3), ("CLIENT", "TRACKING", "ON")])
        subscriber.must("PSUBSCRIBE", "__keyspace@0__:*")
        feed.must("DURAMEN.WATCH", "")
        for key, (kind, _) in KEYS.items():
            sample = sample_of(key)
            watcher.must("WATCH", key)
            tracker.must(*on(key, sample.reads[0]))
            client.must(*on(key, sample.edit))
            check(watcher.pipeline([("MULTI",), ("PING",), ("EXEC",)])[-1] is None, key)
            check(tracker.read() == [b"invalidate", [key.encode()]], key)
            check(subscriber.read()[2:] == [b"__keyspace@0__:" + key.encode(), sample.event.encode()], key)
            while (event := feed.read())[1] == b"position":
                pass
            check(event[1] == b"put" and event[3] == key.encode() and event[5] == kind.encode(), key, event[:6])


def test_permissions_and_quotas() -> None:
    with Node(args=ARGS) as node:
        client, user = filled(node), node.client()
        login = {"Authorization": "Basic dTpw"}  # u:p
        for key, (kind, _) in KEYS.items():
            sample = sample_of(key)
            client.must("ACL", "SETUSER", "u", "reset", "on", ">p", "~*", "+@all", f"-@{sample.category}", "+get")
            user.must("AUTH", "u", "p")
            check(refused(user.cmd(*on(key, sample.edit)), "NOPERM"), key)
            check(node.http("GET", f"/kv/{key}", headers=login)[0] == (200 if kind == "string" else 403), key)
            client.must("ACL", "SETUSER", "u", "-@all", "+get", f"+@{sample.category}", "-@write")
            check(node.http("GET", f"/kv/{key}", headers=login)[0] == 200 and refused(user.cmd(*on(key, sample.edit)), "NOPERM"), key)
        before = states(client)
        client.must("BUCKET", "SET", 0, "MAXBYTES", 1000)
        for key in KEYS:
            check(refused(client.cmd(*on(key, sample_of(key).edit)), "OOM"), key)
        check_same("a refused write changes nothing", client, before)
        client.must("BUCKET", "SET", 0, "MAXBYTES", 1, "EVICTION", "allkeys-lru")
        eventually(lambda: client.must("DBSIZE") == 0, what="all keys are evicted")


def test_http_and_the_command_line() -> None:
    with Node(args=ARGS) as node:
        client = filled(node)
        listed = {entry["key"]: entry.get("type", "string") for entry in json.loads(node.http("GET", "/kv?limit=100")[2])["entries"]}
        check(listed == {key: kind for key, (kind, _) in KEYS.items()}, listed)
        for key, (kind, size) in KEYS.items():
            status, fields, body = node.http("GET", f"/kv/{key}")
            shown = body.decode() if kind == "string" else json.loads(body)
            check(kind != "MBbloom--" or shown.pop("Size") > 0)
            check((status, fields["duramen-type"], shown) == (200, kind, sample_of(key).shown(WORDS[size])), key, body[:300])
            check(succeed("get", key, "--node", f"127.0.0.1:{node.resp_port}") == body.decode() + "\n", key)
            check(node.http("PUT", f"/kv/{key}", b"text")[0] == 204 and client.must("GET", key) == b"text", key)
        check_no_pages_stay(node)


def test_backups_layouts_and_files() -> None:
    rdb = os.path.join(temp_folder(), "dump.rdb")
    with Node(args=ARGS) as node, Node(args=[*SMALL, "--ranges", "2"]) as target:
        client = filled(node)
        wanted = states(client)
        for wish in ("TOGETHER", "SPREAD"):
            set_layout(client, wish)
            check_same(wish, client, wanted)
        file = back_up(node)
        succeed("verify", file)
        with Node(data=restored_folder(file), args=SMALL) as copy:
            check_same("a restored folder", copy.client(), wanted)
        duramen(node, "export", "--out", rdb)
        for words in (("import", rdb), ("restore", "--in", file)):
            duramen(target, *words)
            check_same(words[0], target.client(), wanted)
            check_no_pages_stay(target)
        check_same("a restart", node.restart().client(), wanted)


def test_other_modes() -> None:
    """A directory bucket has small values of all types. Buckets without a leader have only strings and sets."""
    with Node(args=ARGS) as node:
        wanted, client = states(filled(node)), node.client()
        for mode in ("directory", "quorum", "gossip"):
            client.must_all([("BUCKET", "CREATE", mode, "MODE", mode), ("SELECT", mode)])
            for key in (key for key in KEYS if key.endswith("small") and KEYS[key][0] not in ("string", "set")):
                replies = client.pipeline(writes(key))
                if mode == "directory":
                    check(state(client, key) == wanted[key], key, replies)
                else:
                    check(all("NOTINMODE" in str(reply) for reply in replies), mode, key, replies)


@labels("long")
def test_followers_and_new_members() -> None:
    with Cluster(1, ranges=4) as cluster:
        wanted = states(filled(cluster[0]))
        cluster.add()
        cluster.add()
        cluster.settle()
        for key in KEYS:
            check(len({node.http("GET", f"/kv/{key}")[::2] for node in cluster}) == 1, key)
        cluster[0].kill9()
        cluster.wait_writable(cluster[1])
        check_same("after a failover", cluster.client(1), wanted)


def back_up_as_0_9(node: Node, program: str, file: str) -> str:
    """Returns why it was refused. This build only sends the request of that release."""
    if program != DURAMEN:
        done = run("backup", "--out", file, "--node", node.http_address, program=program)
        return str(done.err) if done.code != 0 else ""
    status, _, body = node.http("GET", "/backup", headers={"User-Agent": "duramen/0.9.0 backup-format/8"})
    with open(file, "wb") as out:
        out.write(body)
    return str(body.decode()) if status != 200 else ""


def check_older_backup(program: str) -> None:
    def check_copy() -> None:
        file = os.path.join(temp_folder(), "backup")
        check(back_up_as_0_9(node, program, file) == "" and format_of(file) == 8)
        with Node(data=os.path.join(temp_folder(), "data"), args=SMALL, start=False) as copy:
            for words in (("verify", file), ("restore", "--in", file, "--data", copy.data)):
                check((done := run(*words, program=program)).code == 0, done)
            copy.program = program
            check_same("an older backup", copy.start().client(), states(client))
            copy.client().must("SET", "string:small", "new")

    with Node(args=ARGS) as node:
        client = node.client()
        client.must_all([command for key in KEYS if key not in NEWEST for command in writes(key)])
        check(format_of(back_up(node)) == 8)
        check_copy()
        for key in NEWEST:
            client.must_all(writes(key))
            why = back_up_as_0_9(node, program, os.path.join(temp_folder(), "backup"))
            check(f"bucket 0 has a key of type {KEYS[key][0]}" in why and "damaged" not in why, why)
            client.must("DEL", key)
        check(format_of(back_up(node)) == 9)
        check_copy()


def test_an_older_backup_is_refused_only_while_a_key_has_a_newer_type() -> None:
    check_older_backup(DURAMEN)


@labels("long")
def test_the_backup_command_of_0_9() -> None:
    check_older_backup(released(V0_9))
    with Node(args=ARGS) as node:
        filled(node)
        done = run("verify", back_up(node), program=released(V0_9))
        check(done.code == 1 and "newer" in done.err, done)
        log = written()
        with open(log, "wb") as out, subprocess.Popen(
                [released(V0_9), "backup", "--continuous", "--dir", temp_folder(), "--node", node.http_address], stderr=out) as shipper:
            try:
                eventually(lambda: re.search(b"has stored JSON documents or Bloom filters|has a key of type", read(log)), what="the reason")
            finally:
                shipper.kill()


@labels("long")
def test_new_types_wait_for_the_cluster_version() -> None:
    with Node(args=ARGS) as source:
        wanted, file = states(filled(source)), back_up(source)
        payloads = {key: source.client().must("DUMP", key) for key in NEWEST}
    with Cluster(0, ranges=4, settle=False) as cluster:
        for program in (released(V0_9), DURAMEN, DURAMEN):
            node = cluster.add(start=False)
            node.program = program
            node.start()
        cluster.settle()
        client = cluster.client(1)
        for leader in (cluster[0], cluster[1]):
            eventually(lambda leader=leader: leader.run("leader", "transfer", leader.name).code == 0, what="one node leads all ranges")
            for key in NEWEST:
                for command in (writes(key)[0], ("RESTORE", key, 0, payloads[key])):
                    reply = client.cmd(*command)
                    is_true = "until all members run" in str(reply) or leader is cluster[0]  # 0.9.0 refuses in its own words
                    check(isinstance(reply, RespError) and is_true, leader.name, command[:2], reply)
        done = run("restore", "--in", file, "--node", cluster[1].http_address)
        check(done.code == 1 and "older version" in done.err and client.must("DBSIZE") == 0, done)
        cluster[0].program = DURAMEN
        cluster[0].restart()
        eventually(lambda: client.cmd(*writes(NEWEST[0])[0]) == "OK", what="the upgrade")
        client.must("FLUSHALL")
        succeed("restore", "--in", file, "--node", cluster[1].http_address)
        check_same("after the upgrade", cluster.client(0), wanted)


if __name__ == "__main__":
    main()
