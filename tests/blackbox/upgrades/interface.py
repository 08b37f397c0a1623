#!/usr/bin/env python3
"""What programs and people may rely on is never taken away: commands, flags, settings, routes, fields, metrics.

The list of a release is tests/golden/interface/VERSION.txt, a fact a line, as the program itself tells them: by its help
texts and completions, COMMAND, CONFIG, INFO, the schemas of --json, /status, /metrics, and by which methods a path takes.
Each fact has to hold in all later versions; more may come. Of 0.1.0 there are only the flags. A release adds its own list:

    tests/blackbox/upgrades/interface.py --list > tests/golden/interface/0.2.0.txt
"""

import collections
import glob
import json
import os
import re
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import SOURCE, Node, check, eventually, main, run, temp_folder  # noqa: E402

TEST_LABELS = ["quick"]

LISTS = os.path.join(SOURCE, "tests", "golden", "interface")

# A fact that was a fault, and why it may go.
CORRECTED: dict[str, str] = {
    fact: "the limit was lifted"
    for name, old in (("script-timeout", "300ms"), ("script-memory", "64MiB"), ("output-limit", "64MiB"))
    for fact in (f"config: flag --{name} is {old} if not given", f"serve: flag --{name} is {old} if not given",
                 f"setting {name}: {old} if not given")
}

# One of each kind of path. What stands in braces is any.
PATHS = ("/", "/kv", "/kv/{key}", "/txn", "/buckets", "/buckets/{bucket}", "/buckets/{bucket}/kv", "/buckets/{bucket}/kv/{key}",
         "/buckets/{bucket}/txn", "/buckets/{bucket}/own/{key}", "/buckets/{bucket}/route/{key}", "/directory/{bucket}/{key}",
         "/route/{key}", "/status", "/status/stream", "/metrics", "/activity", "/history",
         "/health/live", "/health/ready", "/health/synced", "/backup", "/restore/{id}",
         "/backup/verified", "/backup/cut", "/backup/log",
         "/admin/secret", "/admin/secret/rotate",
         "/admin/compact", "/admin/drain", "/admin/member/replicas",
         "/admin/member/remove", "/admin/member/replace", "/admin/leader/transfer", "/admin/move/pause",
         "/admin/reload",
         "/admin/move/resume", "/admin/move/limit", "/publish/{channel}", "/subscribe", "/watch", "/buckets/{bucket}/watch",
         "/buckets/{bucket}/own", "/resp", "/buckets/{bucket}/resp")


def kind_of(value):
    """Of JSON, or of a text that may be a number."""
    if isinstance(value, str) and re.fullmatch(r"-?[0-9]+", value):
        return "number"
    if isinstance(value, str) and re.fullmatch(r"-?[0-9]+\.[0-9]+", value):
        return "number"
    kinds = {bool: "true or false", int: "number", float: "number", str: "text", list: "list", dict: "object", type(None): "null"}
    return kinds[type(value)]


# ---- the program ----


def flags_of(command):
    """From the help text."""
    text = run(*command.split(), "--help").out
    for start in re.finditer(r"^ {2,6}(?:-(\S), )?--([a-z-]+)(\[?=\S+)?(.*(?:\n {20,}.*)*)", text, re.M):
        name, value, rest = start.group(2), start.group(3) or "", " ".join(start.group(4).split())
        default = re.search(r"\(default (.*?)\)(?:$| )", rest)
        takes = "may take" if value.startswith("[") else "takes" if value else "takes no"
        yield "%s: flag --%s %s value" % (command, name, takes)
        if start.group(1):
            yield "%s: flag -%s is --%s" % (command, start.group(1), name)
        if default:
            yield "%s: flag --%s is %s if not given" % (command, name, default.group(1))


def program_facts():
    """Commands, their words and flags; exit codes."""
    completions = run("completion", "bash").out
    for command, words in re.findall(r"^ +([a-z]+)\) words='([^']*)'", completions, re.M):
        yield "program: command " + command
        for word in words.split():
            if not word.startswith("-"):
                yield "%s: word %s" % (command, word)
        yield from flags_of(command)
    for number, meaning in re.findall(r"([0-9]) ([a-z ]+)[,.]", re.search("Exit codes: .*(?:\n.*)*", run("--help").out).group()):
        yield "program: exit code %s is for %s" % (number, meaning)


def setting_facts():
    """Each is a flag, a name in the environment and one in the file."""
    told = run("config", "list").out
    settings = re.findall(r"^\*--([a-z-]+)\* (\S+), (DURAMEN_[A-Z_]+)(?:, default (.*))?$", told, re.M)
    check(len(settings) > 20, "there are hardly any settings", told[:300])
    shown = {name: value for name, value in re.findall(r"^(\S+) += (.*?) *;", run("config", "show").out, re.M)}
    path = os.path.join(temp_folder(), "duramen.conf")
    with open(path, "w", encoding="ascii") as file:
        file.write("".join("%s = %s\n" % (name, shown[name]) for name, _, _, _ in settings if shown[name]))
    read = run("config", "show", "--config", path).out
    given = run("config", "show", env={variable: shown[name] for name, _, variable, _ in settings if shown[name]}).out
    for name, kind, variable, default in settings:
        yield "setting %s: a %s" % (name, kind)
        yield "setting %s: %s if not given" % (name, default or "nothing")
        if shown[name]:
            check(re.search("^%s .*; .*duramen.conf" % name, read, re.M), "it is not taken from the file", name, read)
            check(re.search("^%s .*; .*%s" % (name, variable), given, re.M), "it is not taken from the environment", name, given)
        yield "setting %s: in the environment as %s" % (name, variable)


def schema_facts(schema, path):
    """The fields of --json, which json_output.py holds against the program: their types, and which are always there."""
    types = schema.get("type", [])
    for kind in [types] if isinstance(types, str) else types:
        yield "%s may be of type %s" % (path, kind)
    for name in schema.get("required", ()):
        yield "%s has %s" % (path, name)
    for name, part in {**schema.get("$defs", {}), **schema.get("properties", {})}.items():
        yield from schema_facts(part, "%s.%s" % (path, name))
    if isinstance(schema.get("items"), dict):
        yield from schema_facts(schema["items"], path + "[]")
    for part in schema.get("oneOf", []) + schema.get("anyOf", []):
        yield from schema_facts(part, path)


def json_facts():
    for path in glob.glob(os.path.join(SOURCE, "docs", "schemas", "*.json")):
        with open(path, encoding="utf-8") as file:
            yield from schema_facts(json.load(file), "--json: " + os.path.basename(path)[:-5])


# ---- a node ----


def command_facts(client):
    """COMMAND and COMMAND DOCS, subcommands included."""
    def facts(entry):
        name, arity, flags, first, last, step = entry[:6]
        name = name.decode()
        yield "command %s: arity %d, keys %d %d %d" % (name, arity, first, last, step)
        for flag in flags:
            yield "command %s: flag %s" % (name, flag if isinstance(flag, str) else flag.decode())
        for part in entry[9] if len(entry) > 9 else ():
            yield from facts(part)

    for entry in client.must("COMMAND"):
        yield from facts(entry)
    docs = client.must("COMMAND", "DOCS")
    for name, told in zip(docs[::2], docs[1::2]):
        yield "command %s: has docs" % name.decode()
        for field in told[::2]:
            yield "COMMAND DOCS: " + field.decode()


def pairs_of(text):
    """a=1,b=2 -> its names, if it is of that form."""
    return re.findall(r"(?:^|,)([a-z0-9_.]+)=", text)


def info_facts(client):
    """Sections and fields of INFO, CLIENT INFO and CLUSTER INFO; names of CONFIG GET."""
    section = ""
    for line in client.must("INFO", "everything").decode().split("\r\n"):
        if line.startswith("# "):
            section = line[2:]
            yield "INFO: section " + section
        elif ":" in line:
            name, value = line.split(":", 1)
            name = re.sub(r"^(cmdstat_|latency_percentiles_usec_|errorstat_|db)[A-Za-z0-9_|.]+$", r"\1*", name)
            parts = pairs_of(value)
            yield "INFO %s: %s is a %s" % (section, name, "list" if parts else kind_of(value))
            for part in parts:
                yield "INFO %s: %s has %s" % (section, name, part)
    for field in re.findall(r"(?:^| )([a-z-]+)=", client.must("CLIENT", "INFO").decode()):
        yield "CLIENT INFO: " + field
    for line in client.must("CLUSTER", "INFO").decode().split():
        yield "CLUSTER INFO: %s is a %s" % (line.split(":")[0], kind_of(line.split(":")[1]))
    for name in client.must("CONFIG", "GET", "*")[::2]:
        yield "CONFIG GET: " + name.decode()


def route_facts(node):
    """Which methods each kind of path takes. None takes PATCH, so that the answer names them."""
    with open(os.path.join(SOURCE, "server", "http", "head.c"), encoding="utf-8") as source:
        for path in re.findall(r'"(/[a-z/]+)"', source.read()):
            check(any(path in known for known in PATHS), "PATHS lacks a kind of path", path)
    for path in PATHS:
        status, headers, body = node.http("PATCH", re.sub(r"\{[a-z]+\}", "a", path))
        check(status == 405, path, status, body)
        for method in headers["allow"].replace(" ", "").split(","):
            yield "HTTP: %s %s" % (method, path)


def status_facts(value, path="GET /status"):
    """Fields and their types. What is null now says nothing of its type."""
    yield path
    if value is not None:
        yield "%s is a %s" % (path, "text" if isinstance(value, str) else kind_of(value))
    for name, part in value.items() if isinstance(value, dict) else ():
        yield from status_facts(part, path + "." + name)
    for part in value if isinstance(value, list) else ():
        yield from status_facts(part, path + "[]")


def metric_facts(text):
    """Names, types and labels."""
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)$", text, re.M):
        yield "metric %s: a %s" % (name, kind)
    for name, labels in re.findall(r"^([a-z_]+)\{(.*)\} ", text, re.M):
        for label in re.findall(r'([a-z_]+)="', labels):
            yield "metric %s: label %s" % (name, label)


def node_facts():
    """Of two nodes, as some fields are there only while data moves."""
    quick = ["--ranges", 4, "--memory", "64MiB", "--log-bytes", "512MiB"]
    with Node(args=quick) as node:
        client = node.client()
        for mode in ("directory", "quorum", "gossip"):
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
        client.must_all([("SET", "key:%d" % i, "v" * 1000, "EX", 1000) for i in range(2000)])
        client.cmd("GET")
        client.must("SLOWLOG", "GET")
        facts = set(command_facts(client)) | set(info_facts(client)) | set(route_facts(node))
        check(run("move", "limit", "100KiB", "--node", node.http_address).code == 0)
        with Node(args=["--join", "127.0.0.1:%d" % node.peer_port, "--memory", "64MiB", "--log-bytes", "512MiB"]):
            def moving():
                told = json.loads(node.http("GET", "/status")[2])
                metrics = node.http("GET", "/metrics")[2].decode()
                # when it will be over is known last
                known = told["moves"] and all(move["eta_seconds"] is not None for move in told["moves"])
                return (told, metrics) if known and "duramen_move_eta_seconds{" in metrics else None

            told, metrics = eventually(moving, 60, "data moves")
            facts |= set(status_facts(told)) | set(metric_facts(metrics))
        return facts


def take_list():
    """All facts, each once, in order."""
    return sorted(set(program_facts()) | set(setting_facts()) | set(json_facts()) | node_facts())


def releases():
    """The version and the facts of each release."""
    lists = sorted(glob.glob(os.path.join(LISTS, "*.txt")))
    check(lists, "there is no list of any release")
    for path in lists:
        with open(path, encoding="utf-8") as file:
            yield os.path.basename(path)[:-4], [line for line in file.read().split("\n") if line]


def test_what_a_release_had_is_there():
    now = set(take_list())
    for version, then in releases():
        gone = [fact for fact in then if fact not in now and fact not in CORRECTED]
        check(not gone, "since %s this has gone or changed:\n%s\n" % (version, "\n".join(gone)))


def abbreviations(facts):
    """Maps (command, prefix) to the flag, for each prefix that names one flag of the command and no other."""
    flags = collections.defaultdict(set)
    for command, flag in re.findall(r"^([a-z]+): flag --([a-z-]+) ", "\n".join(facts), re.M):
        flags[command].add(flag)
    return {(command, flag[:size]): flag for command, names in flags.items() for flag in names for size in range(1, len(flag) + 1)
            if size == len(flag) or sum(name.startswith(flag[:size]) for name in names) == 1}


def test_abbreviated_flags_keep_their_meaning():
    """A new flag can make an old abbreviation ambiguous. The program names the flag that it has understood when it
    refuses a value for a flag that takes none, or misses the value of a flag that needs one."""
    facts = list(program_facts())
    plain = abbreviations(facts)
    contested = {(*typed, flag) for _, then in releases() for typed, flag in abbreviations(then).items() if plain.get(typed) != flag}
    check(("serve", "sc", "scrub") in contested, "--script-timeout came after --scrub", contested)
    # a flag of its own since 0.6.0, so the value decides
    contested.remove(("bench", "key", "keys"))
    check("key:000000000000" in run("bench", "--key", "1", "--requests", "1", "--emit", "-").out)
    wrong = []
    for command, prefix, flag in sorted(contested):
        needs_value = "%s: flag --%s takes value" % (command, flag) in facts
        result = run(command, "--" + prefix + ("" if needs_value else "=?"))
        if not re.search(r": --%s(?: needs a value| takes no value|: '\?' is not valid)" % flag, result.err):
            wrong.append("%s --%s was --%s: %s" % (command, prefix, flag, result.err))
    check(not wrong, "these belong in old_abbreviations of base/subcommand.c:\n" + "".join(wrong))


if sys.argv[1:] == ["--list"]:
    print("\n".join(take_list()))
else:
    main()
