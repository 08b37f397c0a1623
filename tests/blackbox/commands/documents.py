#!/usr/bin/env python3
"""The JSON commands: their replies in both protocols, on small documents and on those in pages."""

import json
import os
import re
import sys
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Client, Node, RespError, check, eventually, labels, main  # noqa: E402

SHOP = ('{"name":"corner","open":true,"staff":3,"rate":1.5,"owner":null,"tags":["a","b","c"],'
        '"cellar":{"name":"dark","open":false,"staff":"none","tags":[]}}')
NO_KEY = "ERR could not perform this operation on a key that doesn't exist"
NO_PATH = "ERR Path does not exist"
NOT_JSON = "WRONGTYPE Existing key has wrong Redis type"
DEEP = "[" * 127 + "]" * 127

# A line is a command without "JSON.", and its reply: in RESP2, and behind || in RESP3 if that differs. Each paragraph begins
# with SHOP in the key k. `text` is a bulk string, and !text an error that begins so, after which k must be as it was.
REPLIES = rf"""
GET k name -> `"corner"`
GET k $..name -> `["corner","dark"]`
GET k ..name -> `"corner"`
GET k $.nothing -> `[]`
GET k .nothing -> !{NO_PATH}
GET k .staff rate .staff -> `{{".staff":3,"rate":1.5}}`
GET k .staff $["rate"] .nothing -> `{{".staff":[3],"$[\"rate\"]":[1.5],".nothing":[]}}`
GET k .staff .nothing -> !{NO_PATH}
GET k NOESCAPE INDENT > NEWLINE / SPACE _ $..tags -> `[/>[/>>"a",/>>"b",/>>"c"/>],/>[]/]`
GET k SPACE _ cellar -> `{{"name":_"dark","open":_false,"staff":_"none","tags":_[]}}`
GET k NEWLINE / staff rate -> `{{/"staff":3,/"rate":1.5/}}`
GET k staff INDENT -> !ERR wrong number of arguments
GET k $[ -> !ERR
GET absent $ -> None
GET string -> !{NOT_JSON}
MGET k absent string k $..staff -> [`[3,"none"]`, None, None, `[3,"none"]`]
MGET k k .nothing -> [None, None]
TYPE k $..staff -> [`integer`, `string`] || [[`integer`, `string`]]
TYPE k $['rate','owner','open','tags'] -> [`number`, `null`, `boolean`, `array`] || [[`number`, `null`, `boolean`, `array`]]
TYPE k -> `object` || [`object`]
TYPE k nothing -> None || [None]
TYPE absent $ -> None || [None]
STRLEN k $..staff -> [None, 4]
STRLEN k staff -> !WRONGTYPE wrong type of path value - expected string
STRLEN k nothing -> !{NO_PATH}
STRLEN absent -> None
STRLEN absent $ -> !{NO_KEY}
ARRLEN k $..tags -> [3, 0]
ARRLEN k name -> !{NO_PATH} or not an array
OBJLEN k cellar -> 4
OBJLEN k nothing -> None
OBJLEN k name -> !WRONGTYPE wrong type of path value - expected object
OBJKEYS k $['cellar','name'] -> [[`name`, `open`, `staff`, `tags`], None]
OBJKEYS k name -> !{NO_PATH} or not an object
RESP k cellar -> ['{{', `name`, `dark`, `open`, 'false', `staff`, `none`, `tags`, ['[']]
RESP k $['staff','rate','owner'] -> [3, `1.5`, None] || [3, 1.5, None]
DEBUG MEMORY k $..tags -> [13, 2]
DEBUG MEMORY absent -> 0

SET k $.tags [1,2.0,2,{{"a":1,"b":[]}},1] -> 'OK'
ARRINDEX k tags 2 -> 2
ARRINDEX k tags 2.0 -> 1
ARRINDEX k tags {{"b":[],"a":1}} -> 3
ARRINDEX k tags 1 1 -> 4
ARRINDEX k tags 1 -2 0 -> 4
ARRINDEX k tags 1 1 -1 -> -1
ARRINDEX k $['tags','name'] 1 -> [0, None]
ARRINDEX absent $ 1 -> !{NO_PATH}

SET k $..name "x" -> 'OK'
SET k cellar.wine 1e3 NX -> 'OK'
SET k cellar.wine 2 NX -> None
SET k cellar.beer 2 XX -> None
SET k attic.beer 2 -> None
SET k name.first 2 -> None
SET k $.cellar.open 18446744073709551615 XX -> 'OK'
GET k cellar -> `{{"name":"x","open":18446744073709551615,"staff":"none","tags":[],"wine":1000.0}}`
SET k $..beer 2 -> !ERR wrong static path
SET k $.tags[3] 2 -> !ERR array index out of range
SET k name 2 NX XX -> !ERR syntax error
SET k name [1, -> !ERR
SET k name "\ud800" -> !ERR
SET k name 1e999 -> !ERR
SET k $ 1 NX -> None
SET absent $ 1 XX -> None
SET absent a 1 -> !ERR new objects must be created at the root
SET string $ 1 -> !{NOT_JSON}
SET k $..name {DEEP} -> !ERR recursion limit exceeded
SET k cellar.deep {DEEP} -> !ERR recursion limit exceeded
MERGE k $..name {DEEP} -> !ERR recursion limit exceeded
ARRAPPEND k tags {DEEP} -> !ERR recursion limit exceeded
SET k name {DEEP} -> 'OK'

SET k tags {{"v":[0.1,3.14159265,-7,1e-9],"mixed":[3.14159265,"[3.14159265]"],"one":3.14159265}} FPHA FP16 -> 'OK'
GET k tags -> `{{"v":[0.1,3.14,-7,0.0],"mixed":[3.14159265,"[3.14159265]"],"one":3.14159265}}`
SET k tags [[257.0,0.3]] FPHA BF16 -> 'OK'
GET k tags -> `[[256.0,0.3]]`
SET k tags [3.14159265358979] FPHA FP32 -> 'OK'
GET k tags -> `[3.1415927]`
SET k tags [65520.0] FPHA FP16 -> !ERR value out of range
SET k tags [1.0] FPHA FP8 -> !ERR invalid FPHA type

MSET new $ {{}} k name 1 new a [5] new a[0] 6 -> 'OK'
MGET new k $['a','name'] -> [`[[6]]`, `[1]`]
MSET k tags [] k tags[1] 5 -> 'OK'
GET k tags -> `[]`
MSET k name 2 k tags[1] 5 -> !ERR array index out of range
MSET k name 2 string $ 1 -> !{NOT_JSON}
MSET k name 2 new $ -> !ERR wrong number of arguments

MERGE k $ {{"tags":{{"a":{{"b":null,"c":[null]}}}},"cellar":{{"name":null,"open":1,"no":null,"new":{{"a":null}}}}}} -> 'OK'
GET k tags cellar -> `{{"tags":{{"a":{{"c":[null]}}}},"cellar":{{"open":1,"staff":"none","tags":[],"new":{{}}}}}}`
MERGE k attic {{"b":{{"b":1}}}} -> 'OK'
MERGE k $..b {{"f":3}} -> 'OK'
GET k attic -> `{{"b":{{"b":{{"f":3}},"f":3}}}}`
MERGE k name.first 1 -> None
MERGE absent a 1 -> !ERR new objects must be created at the root

GET k $.tags[-99,99] -> `["a"]`
DEL k $.tags[2,0,2] -> 2
GET k tags -> `["b"]`
SET k cellar.cellar 1 -> 'OK'
FORGET k $..cellar -> 1
DEL k nothing -> 0
DEL absent -> 0
CLEAR k $['name','staff','rate','tags','open'] -> 3
CLEAR k $['staff','tags'] -> 0
GET k $['name','staff','rate','tags','open'] -> `["corner",0,0,[],true]`
CLEAR absent -> !{NO_KEY}
CLEAR k -> 1
GET k -> `{{}}`
GET k $ -> `[{{}}]`
DEL k -> 1
GET k -> None

TOGGLE k $..open -> [0, 1]
TOGGLE k ..open -> `false`
TOGGLE k name -> !{NO_PATH} or not a bool
STRAPPEND k $..staff "\né" -> [None, 7]
GET k cellar.staff -> `"none\né"`
STRAPPEND k ..name "s" -> 5
STRAPPEND k name 5 -> !WRONGTYPE wrong type of path value - expected string
STRAPPEND k "s" -> !{NO_PATH} or not a string
STRAPPEND absent "s" -> !{NO_KEY}

NUMINCRBY k $..staff 2 -> `[5,null]` || [5, None]
NUMINCRBY k $['staff','staff'] 1 -> `[6,7]` || [6, 7]
NUMMULTBY k rate 2 -> `3.0` || [3.0]
NUMPOWBY k staff 22 -> `3909821048582988049` || [3909821048582988049]
NUMMULTBY k $['staff','rate'] 3 -> !ERR numeric overflow
NUMPOWBY k staff 9000000000000000000 -> !ERR numeric overflow
NUMPOWBY k rate 1000 -> !ERR result is not a number
NUMINCRBY k rate "1" -> !ERR bad input number
NUMINCRBY k $.nothing 1 -> `[]` || []
SET k tags [9223372036854775807] -> 'OK'
NUMINCRBY k tags[0] 2 -> `9223372036854775809` || [9223372036854775809.0]
GET k tags -> `[9223372036854775809]`

ARRAPPEND k $..tags 1 [2] -> [5, 2]
ARRINSERT k ..tags -1 null -> 3
ARRINSERT k $..tags 4 0 -> !ERR index out of bounds
ARRAPPEND k tags 1 nonsense -> !ERR
ARRAPPEND k name 1 -> !{NO_PATH} or not an array
GET k $..tags -> `[["a","b","c",1,null,[2]],[1,null,[2]]]`
ARRPOP k $..tags -> [`[2]`, `[2]`]
ARRPOP k tags -99 -> `"a"`
ARRPOP k tags 99 -> `null`
ARRPOP k tags first -> !ERR Couldn't parse as integer
ARRTRIM k $..tags 1 -1 -> [2, 1]
GET k $..tags -> `[["c",1],[null]]`
ARRTRIM k $..tags 1 99 -> [1, 0]
ARRPOP k cellar.tags -> None
SET k tags [[1,2],[3,4]] -> 'OK'
ARRINSERT k $.tags..* 0 0 -> [3, 3, None, None, None, None]
ARRTRIM k $.tags[*] -2 -2 -> [1, 1]
GET k tags -> `[[1],[3]]`
"""


def expected_reply(text: str) -> Any:
    return eval(re.sub(r"`([^`]*)`", lambda match: repr(match[1].encode()), text), {})


def paragraphs(protocol: int) -> Iterator[list[tuple[list[str], str]]]:
    for paragraph in REPLIES.strip().split("\n\n"):
        lines = [line.split(" -> ") for line in paragraph.splitlines()]
        yield [(("JSON." + command).split(), reply.split(" || ")[0 if protocol == 2 else -1]) for command, reply in lines]


def check_replies(client: Client, protocol: int, padding: int) -> None:
    """With padding, the members of the document are in pages."""
    client.must_all([("HELLO", protocol), ("SET", "string", "v")])
    for paragraph in paragraphs(protocol):
        client.must_all([("JSON.SET", "k", "$", SHOP), ("JSON.SET", "k", "padding", json.dumps("x" * padding))])
        for command, expected in paragraph:
            if expected.startswith("!"):
                before, reply, after = client.pipeline([("JSON.GET", "k"), command, ("JSON.GET", "k")])
                check(isinstance(reply, RespError) and str(reply).startswith(expected[1:]) and before == after, command, reply)
            else:
                reply = client.cmd(*command)
                check(repr(reply) == repr(expected_reply(expected)), protocol, padding, command, reply)


def metric(node: Node, name: str) -> float:
    return float(re.findall(rf"^duramen_{name} (\S+)$", node.http("GET", "/metrics")[2].decode(), re.M)[0])


def compact(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def test_replies() -> None:
    with Node() as node:
        for protocol in 2, 3:
            check_replies(node.client(), protocol, 0)
            check_replies(node.client(), protocol, 100_000)
        eventually(lambda: metric(node, "collection_parts") > 0, what="pages")


def test_expiry_events_transactions_and_scripts() -> None:
    with Node() as node:
        client, listener = node.client(), node.client()
        client.must_all([("JSON.SET", "k", "$", "[]"), ("EXPIRE", "k", 1000)])
        client.must("JSON.SET", "k", "$", '{"n":0}')
        # These share one transaction, in which the key is deleted and created again.
        replies = client.pipeline([("JSON.NUMINCRBY", "k", "n", 1), ("JSON.SET", "k", "$", '{"n":5}'), ("JSON.NUMINCRBY", "k", "n", "x"),
                                   ("JSON.NUMINCRBY", "k", "n", 1), ("TTL", "k"), ("JSON.SET", "k", "n", 7), ("JSON.DEL", "k", "n"),
                                   ("JSON.SET", "k", "$", '{"n":0,"big":1e308}', "NX"), ("TTL", "k")])
        check(replies[3] == b"6" and replies[4] > 0 and replies[6:] == [1, "OK", -1], replies)

        replies = client.pipeline([("MULTI",), ("JSON.NUMINCRBY", "k", "n", 1), ("JSON.NUMINCRBY", "k", "$['big','n']", "1e308"),
                                   ("JSON.MSET", "k", "n", 9, "z", "a", 1), ("JSON.GET", "k", "n"), ("EXEC",)])[-1]
        check([isinstance(reply, RespError) for reply in replies] == [False, True, True, False] and replies[3] == b"1", replies)
        script = "redis.call('JSON.SET', KEYS[1], 'list', '[1]'); return redis.call('JSON.ARRAPPEND', KEYS[1], '$.list', ARGV[1])"
        check(isinstance(client.cmd("EVAL", script, 1, "k", "{"), RespError) and client.must("JSON.GET", "k", "$.list") == b"[]")
        check(client.must("EVAL", script, 1, "k", 2) == [2])
        check(isinstance(client.cmd("JSON.SET", "k", "n", b'"\xff"'), RespError))

        client.must("CONFIG", "SET", "notify-keyspace-events", "Kd")
        listener.must("SUBSCRIBE", "__keyspace@0__:k")
        silent = [("JSON.SET", "k", "a.b", 1), ("JSON.DEL", "k", "a"), ("JSON.TOGGLE", "k", "$.n"), ("JSON.ARRPOP", "k", "$.list")]
        client.must_all([("JSON.CLEAR", "k", "list"), *silent, ("JSON.MSET", "k", "a", 1), ("JSON.NUMPOWBY", "k", "a", 2),
                         ("JSON.FORGET", "k", "a"), ("JSON.SET", "k", "$", 1)])
        events = [listener.read()[2] for _ in range(5)]
        check(events == [b"json.clear", b"json.mset", b"json.numpowby", b"json.del", b"json.set"], events)


def test_an_append_logs_what_it_touches() -> None:
    items, item = [{"id": i} for i in range(100_000)], {"id": "x" * 50}
    with Node(args=["--output-limit", "4MiB"]) as node:
        client = node.client()
        client.must_all([("JSON.SET", "k", "$", compact({"items": items})), ("JSON.ARRAPPEND", "k", "$.items", compact(item))])
        before = metric(node, "log_payload_bytes_total")
        for _ in range(100):
            client.must("JSON.ARRAPPEND", "k", "$.items", compact(item))
        logged = (metric(node, "log_payload_bytes_total") - before) / 100 - len(compact(item))
        check(logged < 600, "bytes of WAL beyond the item:", logged)
        check(client.must("JSON.DEL", "k", "$.items[?(@.id<1000)]") == 1000)
        for too_long in [("JSON.GET", "k", "INDENT", " " * 100_000), ("JSON.MGET", *["k"] * 5, "$"),
                         ("JSON.RESP", "k", "$['items','items','items']")]:
            check("the reply is longer than the limit" in str(client.cmd(*too_long))[:100], too_long[0])
        node.kill9()
        node.start()
        client = node.client()
        check(client.must("JSON.GET", "k") == compact({"items": items[1000:] + [item] * 101}))
        eventually(lambda: metric(node, "collection_parts") > 0, what="pages")
        client.must("JSON.SET", "k", "$", "{}")
        eventually(lambda: metric(node, "collection_parts") == 0, what="the removal of all pages")


@labels("long")
def test_one_command_edits_many_matches() -> None:
    count = 1_000_000
    with Node() as node:
        client = node.client()
        client.must("JSON.SET", "k", "$", compact({"items": [9] * count}))
        check(client.cmd("JSON.NUMINCRBY", "k", "$.items[*]", 1) == compact([10] * count))
        check(client.must("JSON.GET", "k") == compact({"items": [10] * count}))
        client.must("JSON.SET", "k", "$", compact([{"n": 1, "text": "x" * 170}] * (count // 2)))
        check(client.cmd("JSON.NUMINCRBY", "k", "$[*].n", 1) == compact([2] * (count // 2)))
        check(client.must("JSON.GET", "k") == compact([{"n": 2, "text": "x" * 170}] * (count // 2)))


def test_through_a_follower() -> None:
    with Cluster(3, ranges=4) as cluster:
        client = next(node for node in cluster if node is not cluster.leader_of("k")).client()
        check_replies(client, 3, 100_000)
        client.must_all([("BUCKET", "CREATE", "spread", "MODE", "leader"), ("BUCKET", "SET", "spread", "SPREAD"), ("SELECT", "spread")])
        keys = [f"key{i}" for i in range(20)]
        client.must_all([("JSON.SET", key, "$", compact({"key": key})) for key in keys[1:]])
        check(client.must("JSON.MGET", *keys, "$.key") == [None] + [compact([key]) for key in keys[1:]])
        check(client.cmd("JSON.MSET", *(word for key in keys for word in (key, "$", 1))).word == "CROSSSLOT")


@labels("long")
def test_a_document_of_100_megabytes() -> None:
    items = [{"id": i, "text": f"{i:0180}"} for i in range(500_000)]
    with Node() as node:
        client = node.client()
        client.must("JSON.SET", "k", "$", compact(items))
        check(client.must("JSON.ARRAPPEND", "k", "$", 1) == [len(items) + 1])
        check(client.must("JSON.NUMINCRBY", "k", "$[250000].id", 1) == b"[250001]")
        items[250_000]["id"] = 250_001
        client = node.restart().client()
        check(client.must("JSON.GET", "k", "$[?(@.id==250001)].id") == b"[250001,250001]")
        check(client.must("JSON.GET", "k") == compact([*items, 1]))
        check(client.must("JSON.ARRTRIM", "k", ".", -2, -1) == 2 and client.must("JSON.GET", "k") == compact([items[-1], 1]))


if __name__ == "__main__":
    main()
