#!/usr/bin/env python3
"""COMMAND DOCS is true: the calls that its arguments describe are accepted, and a parser knows no option that they lack."""

import json
import os
import re
import sys
from pathlib import Path
from typing import Any, Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import SOURCE, Client, Node, RespError, check, labels, main, run  # noqa: E402
from redis_peers import PEERS, Peer  # noqa: E402

Doc = dict[bytes, Any]

NODE = ["--ranges", 1, "--enable-debug-command", "--log-level", "warn"]
# These end the connection, change how it replies, or take internal records.
NOT_CALLED = r"p?s?(un)?subscribe|monitor|sync|quit|reset|multi|hello|client\|(reply|kill)|duramen\.watch|migration.*"
# Their values are passwords, ACL rules, commands, the names of settings, or keys that would be waited for.
NOT_PROBED = r"auth|acl\|(setuser|dryrun)|fence|duramen\.once|command\|getkeys.*|config\|set|b[lrz]pop.*"
VALUES = {"timeout": "0.001", "duration": "0", "error-rate": "0.1", "id": "1-1", "path": "$", "first-id": "-", "last-id": "1-1",
          "deleted-id": "0-1", "bucket": "0", "type": "u8", "index-name": "i", "query": "*", "property": "@f", "field": "f", "member": "f",
          "expression": "1", "language": "english", "user": "default", "flags": "N", "capabilities": "r", "alias": "a", "group": "g",
          "rule": "on", "setting": "timeout"}
# Creates the key `k` that the commands of a group need.
FIXTURES = {
    "string": ["SET k 1"], "bitmap": ["SET k 1"], "generic": ["RPUSH k 1"], "hash": ["HSET k f 1"], "list": ["RPUSH k 1 1 1"],
    "set": ["SADD k f"], "sorted-set": ["ZADD k 1 f"], "geo": ["GEOADD k 1 1 f"], "hyperloglog": ["PFADD k f"], "bloom": ["BF.ADD k f"],
    "json": ["JSON.SET k $ [1]"], "stream": ["XADD k 1-0 f 1", "XGROUP CREATE k g 0"], "search": ["FT.CREATE i SCHEMA f NUMERIC SORTABLE"]}
MALFORMED = re.compile(r"(?i)syntax|wrong number|unknown (argument|sub|option)|unrecognized|unsupported|expected an arg|bad arguments")
# A parser may know a word only to refuse it. The last two are errors about a value: JSON, or a query.
REFUSED = re.compile(r"not support|not compatible|can only be used|only supported|expected ident|at offset")
NONSENSE = "zzzz"
VALUE_WORDS = {"true", "false", "null"}  # of JSON
HIDDEN = (("bitop", "DIFF1"), ("zscan", "NOSCORES"), ("hsetex", "NX"), ("geosearch", "BYPOLYGON"), ("xclaim", "LASTID"),
          ("restore", "FREQ"), ("zunion", "COUNT"), ("bucket|create", "MAX_KEYS"), ("command|list", "MODULE"), ("ft.create", "NOHL"),
          ("ft.create", "NOSTEM"), ("ft.create", "EF_RUNTIME"), ("ft.search", "GEOFILTER"), ("ft.aggregate", "ADDSCORES"),
          ("ft.cursor|read", "MAXIDLE"))


def all_docs(client: Client) -> dict[str, Doc]:
    client.must("HELLO", 3)
    docs = client.must("COMMAND", "DOCS")
    docs |= {name: doc for top in docs.values() for name, doc in top.get(b"subcommands", {}).items()}
    return {name.decode().lower(): doc for name, doc in docs.items()}


def each_argument(doc: Doc) -> Iterator[Doc]:
    for argument in doc.get(b"arguments", ()):
        yield argument
        yield from each_argument(argument)


def tokens(doc: Doc) -> set[str]:
    return {argument[b"token"].decode().lower() for argument in each_argument(doc) if b"token" in argument}


def shown(argument: Doc) -> str:
    kind, flags = argument[b"type"].decode(), argument.get(b"flags", ())
    parts = ("|" if kind == "oneof" else " ").join(map(shown, argument.get(b"arguments", ())))
    token = argument.get(b"token", b"").decode()
    text = "" if kind == "pure-token" else argument[b"name"].decode() + (f"({parts})" if parts else ":" + kind)
    marks = "".join(mark for flag, mark in (("optional", "?"), ("multiple", "+"), ("multiple_token", "*")) if flag in flags)
    return "=".join(filter(None, (token, text))) + str(argument.get(b"key_spec_index", "")) + marks


def test_arguments_have_the_form_of_redis() -> None:
    with Node(args=NODE) as node:
        docs = all_docs(node.client())
    for name, expected in (
            ("dbsize", ""), ("client|reply", "on-off-skip(ON|OFF|SKIP)"), ("mset", "key-value(key:key0 value:string)+"),
            ("pfmerge", "target:key0 key:key1?+"), ("own.check", "key:string epoch:integer"), ("blpop", "key:key0+ timeout:double"),
            ("hpersist", "key:key0 FIELDS=count:integer field:string+"),
            ("getex", "key:key0 ex-px-exat(EX=seconds:integer|PX=ms:integer|EXAT=time:unix-time|PXAT=time-ms:unix-time|PERSIST)?"),
            ("sort_ro", "key:key0 BY=pattern:pattern? LIMIT=limit(offset:integer count:integer)? GET=get-pattern:pattern?+* "
                        "asc-desc(ASC|DESC)? ALPHA?"),
            ("zunion", "key-count:integer key:key0+ WEIGHTS=weight:double?+ AGGREGATE=aggregate(SUM|MIN|MAX|COUNT)? WITHSCORES?")):
        check(" ".join(map(shown, docs[name].get(b"arguments", ()))) == expected, name, list(map(shown, docs[name].get(b"arguments", ()))))
    for name, doc in docs.items():
        for parent in doc, *each_argument(doc):
            names = [argument[b"name"].decode() for argument in parent.get(b"arguments", ())]
            check(len(set(names)) == len(names) and all(re.fullmatch(r"[a-z][a-z0-9-]*", each) for each in names), name, names)
            check(parent is doc or (len(names) > 1) == (parent[b"type"] in (b"oneof", b"block")), name, parent)
            check(re.fullmatch(rb"[A-Z0-9_.*$=~-]+", parent.get(b"token", b"X")), name, parent)


def test_the_reply_is_not_too_deep_for_json() -> None:
    with Node(args=NODE) as node:
        lines = b'HELLO 3\nCOMMAND DOCS\nEVAL "return {map={a={map={[1]={2}}}}}" 0\n'
        _, docs, mixed = map(json.loads, run("cli", "--json", "--node", node.resp_port, stdin=lines).out.splitlines())
    check(docs["ft.aggregate"]["arguments"][0]["name"] == "index-name" and mixed == {"a": [[1, [2]]]}, mixed)


def sequences(arguments: list[Doc]) -> list[list[str]]:
    """The shortest call comes first. Each further one has one more option, or another alternative."""
    forms = [forms_of(argument) for argument in arguments]
    least = [[] if "optional" in argument.get(b"flags", ()) else own[0] for argument, own in zip(arguments, forms)]
    calls = [least] + [least[:i] + [form] + least[i + 1:] for i, own in enumerate(forms) for form in own if form != least[i]]
    return [sum(call, []) for call in calls]


def forms_of(argument: Doc) -> list[list[str]]:
    kind, below = argument[b"type"], argument.get(b"arguments", [])
    if kind == b"oneof":
        forms = [form for each in below for form in forms_of(each)]
    elif kind == b"block":
        forms = sequences(below)
    else:
        forms = [[] if kind == b"pure-token" else ["k" if kind == b"key" else VALUES.get(argument[b"display_text"].decode(), "1")]]
    return [[argument[b"token"].decode()] + form for form in forms] if b"token" in argument else forms


def with_counts(call: list[str]) -> list[str]:
    """Corrects what the arguments cannot express: counts of arguments, and options that need others."""
    line = " ".join(call)
    line = re.sub(r"(FLAT|HNSW) 1 (.*)", lambda found: f"HNSW {len(found[2].split())} {found[2]}", line)
    line = re.sub(r"(RETURN|LOAD|SORTBY|PARAMS|STOPWORDS|GROUPBY) 1\b((?:(?! REDUCE| MAX| SCHEMA).)*)",
                  lambda found: f"{found[1]} {len(found[2].split())}{found[2]}", line)
    line = re.sub(r"(REDUCE (?:COUNT|FIRST_VALUE)) 1 (BY .*)",
                  lambda found: f"REDUCE FIRST_VALUE {len(found[2].split()) + 1} @f {found[2]}", line)
    for old, new in ((r"REDUCE COUNT 1( @?1)?", "REDUCE COUNT 0"), (r"(QUANTILE|RANDOM_SAMPLE) 1", r"\1 2 @f 1"),
                     (r"(REDUCE \w+ 1)$", r"\1 @f"), (r"BYPOLYGON 1 1 1", "BYPOLYGON 3 1 1 2 2 3 1"),
                     (r"(MAXLEN|MINID) 1 LIMIT", r"\1 ~ 1 LIMIT"), (r"^(zrange(store)? .*) LIMIT", r"\1 BYSCORE LIMIT")):
        line = re.sub(old, new, line)
    return line.split()


def calls_of(docs: dict[str, Doc]) -> Iterator[tuple[str, list[list[str]]]]:
    for name, doc in sorted(docs.items()):
        if not re.fullmatch(NOT_CALLED, name) and b"subcommands" not in doc:
            yield name, [with_counts(name.split("|") + call) for call in sequences(doc.get(b"arguments", []))]


def replies_to(client: Client, doc: Doc, calls: list[list[str]]) -> list[Any]:
    fixture = [line.split() for line in ["CLIENT TRACKING OFF", "FLUSHALL", *FIXTURES.get(doc[b"group"].decode(), [])]]
    return client.pipeline(fixture + calls)[len(fixture):] if calls else []


def test_every_documented_option_is_accepted() -> None:
    with Node(args=NODE) as node:
        client = node.client()
        docs = all_docs(client)
        results = [(call, reply) for name, calls in calls_of(docs) for call, reply in zip(calls, replies_to(client, docs[name], calls))]
    refused = [f"{' '.join(call)}: {reply}" for call, reply in results if isinstance(reply, RespError) and MALFORMED.search(str(reply))]
    check(len(results) > 1000 and not refused, "\n".join(refused))


def vocabularies() -> dict[str, set[str]]:
    """For each command, the words in the strings of its file and of the files whose headers that includes from its folder."""
    def words_of(path: Path) -> set[str]:
        text = re.sub(r"(answer|reply|search_refuse|log|\w+_field)\w*\([^;]*;", "", path.read_text())
        return {word.lower() for word in re.findall(r'"([A-Za-z][\w.-]*)"', text.partition("\nconst struct command commands_")[0])}

    found = {}
    for path in (path for folder in ("commands", "modules", "server/redis", "exec") for path in Path(SOURCE, folder).rglob("*.c")):
        rows = path.read_text().partition("\nconst struct command commands_")[2]
        included = [Path(SOURCE, name + ".c") for name in re.findall(r'#include "(commands/.*|modules/.*)\.h"', path.read_text())]
        if path.parent.name == "search":
            included = [each for each in path.parent.rglob("*.c") if "arguments_accept" in each.read_text()]
        elif path.parent.name == "buckets":
            included += [Path(SOURCE, "modules/quota/syntax.c")]
        words = set().union(*(words_of(each) for each in [path, *included] if each.exists())) if rows else set()
        found |= {name: words for name in re.findall(r'(?:\{|ROW\()"([a-z][^" ]*)",', rows)}
    return found


def unknown_options(client: Client, name: str, doc: Doc, calls: list[list[str]], words: set[str]) -> Iterator[str]:
    """Tries each word at each place of the shortest call, and instead of each option. A parser knows a word if it refuses nonsense
    there, and replies otherwise to the word."""
    known, first = tokens(doc), 1 + name.count("|")
    places = {(tuple(calls[0][:i]), tuple(calls[0][i:])) for i in range(first, len(calls[0]) + 1)}
    places |= {(tuple(call[:i]), tuple(call[i + 1:])) for call in calls for i in range(first, len(call))
               if call[i].lower() in known and (call is calls[0] or call[i] not in calls[0])}
    # one of these operands stands behind the word, and may be wrong for it
    patterns = sorted({(before, operands + after) for before, after in places for operands in ((), ("1",), ("1", "1"))})
    baseline = replies_to(client, doc, [[*before, NONSENSE, *after] for before, after in patterns])
    refusals: dict[tuple[tuple[str, ...], int], tuple[tuple[str, ...], str]] = {}
    for (before, after), usual in zip(patterns, baseline):
        if isinstance(usual, RespError) and "wrong number" not in str(usual):
            refusals[before, min(len(after), 3)] = after, str(usual).lower()
    probes = [([*before, word, *after], usual.replace(NONSENSE, word))
              for (before, _), (after, usual) in refusals.items() for word in sorted(words - known)]
    for (call, usual), reply in zip(probes, replies_to(client, doc, [call for call, _ in probes])):
        if str(reply).lower() != usual and not REFUSED.search(str(reply)):
            yield f"{' '.join(call)}: {reply}"


def without(arguments: list[Doc], token: bytes) -> list[Doc]:
    return [argument | {b"arguments": without(argument.get(b"arguments", []), token)}
            for argument in arguments if argument.get(b"token") != token]


def test_no_parser_knows_an_option_that_is_not_documented() -> None:
    words = vocabularies()
    with Node(args=NODE) as node:
        client = node.client()
        docs = all_docs(client)
        calls = dict(calls_of(docs))
        found = [line for name in calls if not re.fullmatch(NOT_PROBED, name)
                 for line in unknown_options(client, name, docs[name], calls[name], words.get(name, set()) - VALUE_WORDS)]
        check(not found, "\n".join(found))
        # Each option is found when the documentation lacks it.
        for name, option in HIDDEN:
            doc = docs[name] | {b"arguments": without(docs[name][b"arguments"], option.encode())}
            found = list(unknown_options(client, name, doc, dict(calls_of({name: doc}))[name], words[name] & {option.lower()}))
            check(found, "the test misses an option", name, option)


@labels("long")
def test_the_options_of_redis_and_valkey_are_documented() -> None:
    with Node(args=NODE) as node:
        ours = all_docs(node.client())
    for program in PEERS:
        with Peer(program=program) as peer:
            theirs = all_docs(peer.client)
        lacking = {name: tokens(theirs[name]) - tokens(ours[name]) for name in ours
                   if name in theirs and not ours[name][b"summary"].startswith(b"Refused")}
        check(not any(lacking.values()), program, {name: sorted(words) for name, words in lacking.items() if words})


if __name__ == "__main__":
    main()
