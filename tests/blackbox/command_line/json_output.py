#!/usr/bin/python3
"""With --json every command, and every action of it, prints what its schema in docs/schemas says.

The commands and actions are those that the program's own completions have, so a new one fails here until it has a line in
CASES and a schema. Errors are the business of mistakes.py. This runs with Debian's Python, which has python3-jsonschema.
"""

import json
import os
import re
import shlex
import subprocess
import sys

import jsonschema
sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import DURAMEN, SOURCE, Node, check, eventually, main, own_environment, run, temp_folder  # noqa: E402

SCHEMAS = os.path.join(SOURCE, "docs", "schemas")
SMALL = ["--ranges", "2", "--log-bytes", "256MiB", "--memory", "16MiB"]
OPEN = ("cli", "status")  # any reply of Redis; and all of GET /status, which docs/HTTP.md describes
STREAMS = ("scan", "watch", "top", "cli", "serve")


def kill_n3(world):
    world.others[1].kill9()
    eventually(lambda: world.states()["n3"] == "dead", what="n3 is known to be dead")


def cut_an_import(world):
    cut = b"REDIS0009" + b"".join(b"\x00\x04%04d\x00" % i for i in range(2000))  # more than the first pass reads of a pipe
    check(run("import", "-", "--merge", "--node", world.node.http_address, stdin=cut).code == 3)


def join_two(world):
    for name in ("n2", "n3"):
        world.others.append(Node(args=["--name", name, "--join", world.node.ready["peer"], *world.secret(name)]))
    check(run("status", "--wait", "--node", world.node.http_address).code == 0)


# In this order, in one folder, with DURAMEN_NODE naming a node. Behind a command line: a part of what it has to print, and
# what it reads. A function changes the world.
CASES = [
    ("version", '"version":"'),
    ("help", '"syntax":"key"'),
    ("help get", '"name":"raw"'),
    ("completion bash", "complete -o default"),
    ("completion zsh", "#compdef"),
    ("completion fish", "complete -c duramen"),
    ("passwd", "$argon2id$", b"a password\n"),
    ("cert --client alice", '"cert":"tls/alice.crt"'),
    ("config check", "valid"),
    ("config show --requirepass hidden --zone z1", '{"name":"requirepass","value":"(set)","origin":"--requirepass"}'),
    ("config list", '"variable":"DURAMEN_DATA"'),
    ("config reload", '"done"'),
    ("secret new 'a \"b\\\udcff'", '"file":"a \\"b\\\\\ufffd"'),
    ("secret new next", '"new":null'),
    ("secret combine both --use n1.secret --new next", '"new":"'),
    ("secret show both", '"new":"'),
    ("secret status", '"name":"n1"'),
    ("secret rotate next", '"step":"drop"'),
    ("set k v", ""),
    ("put 'k \udcff' --ttl 1h", "", b"\0\xff"),
    ("get k", '"value":"v"'),
    ("get 'k \udcff'", '"value_base64":"AP8="'),
    ("scan --values", '"key_base64"'),
    ("watch k --limit 1", '"event":"put"'),
    ("del 'k \udcff' absent", ""),
    ("cli", '"v"', b"GET k\nMGET k absent\n"),
    ("status", '"verdict"'),
    ("top --once --interval 100ms", '"n1"'),
    ("route k", '"leader":"n1"'),
    ("backup --out b", '"keys":1'),
    ("backup --dir series --keep 1", '"removed":[]'),
    ("backup --retire", '"done"'),
    ("backup --make-key key", '"key_file"'),
    ("verify b", '"keys":1'),
    ("verify series", '"backups":1'),
    ("restore --in series --list", '"spans"'),
    ("restore --in series --dry-run", '"at":"20'),
    ("restore --in b --dry-run", '"result":"can be restored"'),
    ("restore --in b --data restored", '"place":"restored"'),
    ("verify restored", '"log_records"'),
    ("del k", ""),
    ("restore --in b --node {node}", '"result":"restored"'),
    ("export --out dump.rdb", '"keys":1'),
    ("import dump.rdb --merge", '"buckets":{"0":1}'),
    cut_an_import,
    ("follow --cancel", "cancelled"),
    ("bucket create jobs --mode directory", "jobs"),
    ("bucket create small --mode leader", "small"),
    ("bucket set small --max-keys 5", "changed"),
    ("bucket info small", '"max_keys":5'),
    ("bucket list", '"mode":"directory"'),
    ("bucket drop small", "gone"),
    ("own k -- echo not JSON", '"exit_code":0'),
    ("directory k", '"owner":"n1"'),
    ("move limit 50MiB", "50 MiB"),
    ("move pause", "paused"),
    ("move list", '"limit":52428800'),
    ("move resume", "moves are on"),
    ("drain", "may stop now"),
    ("compact", '"freed_bytes"'),
    ("bench --node {resp} --requests 10 --keys 10 --clients 1", '"operations":10'),
    ("sim --seed 1 --nodes 1 --ticks 10", '"outcome":"ok"'),
    ("sim --scenario placement", '"copies_min"'),
    ("sim --scenario chord --nodes 4 --ticks 10", '"converged":true'),
    ("sim --scenario scale --nodes 4 --ranges 2", '"ok":true'),
    ("sim --scenario directory --nodes 2 --runs 1", '"costs"'),
    ("serve --data served --listen 0 --http off --peer off " + " ".join(SMALL), '"http":null'),
    join_two,
    ("member replicas 3", "3 replicas"),
    ("member list", '"name":"n3"'),
    ("leader transfer n1", "n1"),
    kill_n3,
    ("member replace n3", "n3"),
    ("member remove n3", "n3"),
]


def schema_of(command):
    path = os.path.join(SCHEMAS, command + ".json")
    check(os.path.exists(path), "there is no schema", path)
    with open(path, encoding="utf8") as file:
        schema = json.load(file)
    jsonschema.Draft202012Validator.check_schema(schema)
    return jsonschema.Draft202012Validator(schema, resolver=jsonschema.RefResolver("file://%s/" % SCHEMAS, schema))


def notices_a_change(schema, value, name):
    """Schemas let unknown fields pass, as later versions may add some; so a field that was renamed would go unnoticed."""
    return not schema.is_valid({**value, name: 0.5 if isinstance(value[name], bool) else True})


class World:
    def __init__(self):
        os.chdir(temp_folder())
        check(run("secret", "new", "n1.secret").code == 0)
        self.node = Node(args=["--name", "n1", "--cluster-secret-file", "n1.secret", *SMALL])
        self.others = []

    def secret(self, name):
        check(run("secret", "combine", name + ".secret", "--use", "n1.secret").code == 0)
        return ["--cluster-secret-file", name + ".secret", *SMALL[2:]]

    def states(self):
        return {member["name"]: member["state"] for member in json.loads(self.node.http("GET", "/status")[2])["members"]}

    def output_of(self, line, stdin=b""):
        """With --json before the command, which is the same as behind it."""
        words = shlex.split(line.format(node=self.node.http_address, resp=self.node.ready["resp"]))
        environment = dict(own_environment(), DURAMEN_NODE=self.node.http_address)
        with subprocess.Popen([DURAMEN, "--json", *words], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=subprocess.PIPE, env=environment) as process:
            try:
                first = process.stdout.readline() if words[0] == "serve" else b""
                if words[0] == "serve":
                    process.terminate()
                if words[0] == "watch":
                    with self.node.client() as client:
                        eventually(lambda: client.must("SET", "k", "v") and process.poll() is not None, what="watch sees a change")
                out, err = process.communicate(stdin, timeout=120)
            finally:
                process.kill()
        check(process.returncode == 0, line, process.returncode, out, err)
        return (first + out).decode("utf8")


def test_every_command_and_action_has_a_case_and_a_schema():
    cases = [case[0] + " " for case in CASES if not callable(case)]
    commands = re.findall(r"^ +([a-z]+)\) words='([^']*)'", run("completion", "bash").out, re.M)
    check(len(commands) >= 28, "there are hardly any commands", commands)
    for command, words in commands:
        check("--json" in words.split(), command, "does not offer --json")
        for action in [word + " " for word in words.split() if not word.startswith("-")] or [""]:
            check(any(case.startswith(command + " " + action) for case in cases), "CASES lacks", command, action)
        for anything in ({}, {"error": 1}) if command != "cli" else ():
            check(not schema_of(command).is_valid(anything), "the schema takes anything", command)
    check(sorted(os.listdir(SCHEMAS)) == sorted(name + ".json" for name in ["error", "help"] + [name for name, _ in commands]),
          "each command has one schema", os.listdir(SCHEMAS))


def test_results_match_their_schemas():
    world = World()
    for case in CASES:
        if callable(case):
            case(world)
            continue
        line, part = case[:2]
        command = line.split()[0]
        out = world.output_of(line, *case[2:])
        check(part in out and out.endswith("\n"), line, "does not print", part, out[:2000])
        values = [json.loads(each) for each in out.split("\n")[:-1]] if command in STREAMS else [json.loads(out)]
        schema = schema_of(command)
        for value in values:
            error = jsonschema.exceptions.best_match(schema.iter_errors(value))
            check(error is None, line, error and (list(error.absolute_path), error.message[:500]))
            lax = [name for name in value if not notices_a_change(schema, value, name)] if command not in OPEN else []
            check(not lax, line, "prints fields that its schema does not describe", lax)


def test_a_result_is_not_followed_by_an_error():
    """The exit code of own is its command's; a stream may end with an error."""
    with Node(args=SMALL) as node:
        check(node.client().must("BUCKET", "CREATE", "jobs", "MODE", "directory"))
        result = run("own", "k", "--json", "--node", node.http_address, "--", "sh", "-c", "echo said; exit 7", "--json")
        check(result.code == 7 and json.loads(result.out)["exit_code"] == 7 and result.err == "said\n", result)
        plain = run("own", "k", "--node", node.http_address, "--", "sh", "-c", "exit 7", "--json")
        check(plain.code == 7 and plain.out == "", "behind -- it is no flag", plain)
        with subprocess.Popen([DURAMEN, "serve", "--json", "--data", temp_folder(), "--listen", "off", "--http", "off", "--peer",
                               "0", "--name", "n2", "--join", node.ready["peer"], *SMALL[2:]], env=own_environment(),
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as joined:
            try:
                check(json.loads(joined.stdout.readline())["ready"])
                eventually(lambda: run("member", "remove", "n2", "--node", node.http_address).code == 0, what="n2 is removed")
                last = json.loads(joined.communicate(timeout=120)[0])
            finally:
                joined.kill()
        check(schema_of("error").is_valid(last) and "was removed" in last["error"]["message"], last)


main()
