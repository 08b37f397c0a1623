#!/usr/bin/env python3
"""CONFIG SET: which settings change while a node runs, that they take effect, and what the others answer."""

import json
import os
import re
import signal
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import SOURCE, Node, RespError, check, eventually, labels, main, run, temp_folder  # noqa: E402

# setting: a value as typed, and as it is shown
CHANGES = {
    "allowed-hosts": ("a.example, b.example", "a.example,b.example"), "client-memory": ("1GiB", "1073741824"),
    "connections": ("20", "20"), "deadline-ms": ("500", "500"), "idle-timeout": ("5min", "300"), "jobs-timeout": ("3s", "3"),
    "gather-limit": ("1MiB", "1048576"), "follow-clients": ("off", "no"), "busy-reply-threshold": ("70", "70"),
    "log-format": ("json", "json"), "log-level": ("debug", "debug"), "notify-keyspace-events": ("g", "g"),
    "output-limit": ("64KiB", "65536"), "redis-cluster": ("no", "no"), "replace-after": ("off", "off"),
    "script-memory": ("1MiB", "1048576"), "script-timeout": ("100ms", "100ms"), "sentinel-names": ("ours", "ours"),
    "scrub": ("off", "no"), "slowlog-len": ("2", "2"), "slowlog-us": ("0", "0")}


def get(client, name):
    return client.must("CONFIG", "GET", name)[1].decode()


def thread_names(node):
    return subprocess.run(["ps", "-Lo", "comm=", "-p", str(node.pid)], capture_output=True, text=True, check=True).stdout.split()


def documented():
    with open(os.path.join(SOURCE, "docs", "reference", "settings.md"), encoding="utf-8") as file:
        return {entry.split()[0] for entry in file.read().split("\n### ") if "**Changed by:** CONFIG SET" in entry}


def test_each_setting_changes_or_names_its_flag():
    names = set(re.findall(r"^\*--([a-z-]+)\*", run("config", "list").out, re.M))
    check(documented() == set(CHANGES) | {"requirepass"}, "the docs list others", documented() ^ set(CHANGES))
    with Node(args=["--ranges", 1]) as node:
        client = node.client()
        before = client.must("CONFIG", "GET", "*")
        for name, value in zip(before[::2], before[1::2]):
            if not name.startswith(b"tls-"):
                check(client.cmd("CONFIG", "SET", name, value) == "OK", "it is that already", name, value)
        for name in names - documented() - {"databases"}:  # that has the text of Redis
            said = str(client.cmd("CONFIG", "SET", "log-level", "debug", name, "7"))
            check("restart the node with --%s " % name in said or "fixed at" in said or "member %s N" % name in said, name, said)
        for name, (typed, _) in CHANGES.items():
            for wrong in ("? ?", typed + "\0", "9" * 5000):
                said = client.cmd("CONFIG", "SET", "timeout", 9, name, wrong)
                check(isinstance(said, RespError) and "'%s'" % name in str(said), name, said)
        check("write at most 60000" in str(client.cmd("CONFIG", "SET", "deadline-ms", 60001)))
        check(client.must("CONFIG", "GET", "*") == before, "a command that was refused has changed something")

        client.must("CONFIG", "SET", *[word for name, (typed, _) in CHANGES.items() for word in (name, typed)])
        check({name: get(client, name) for name in CHANGES} == {name: shown for name, (_, shown) in CHANGES.items()})
        redis = "maxclients maxmemory-clients timeout loglevel lua-time-limit slowlog-max-len slowlog-log-slower-than".split()
        check([get(client, name) for name in redis] == ["20", "1073741824", "300", "debug", "70", "2", "0"])
        client.must("CONFIG", "SET", "loglevel", "warning", "lua-time-limit", 50, "maxclients", 21)
        check([get(client, name) for name in ("log-level", "script-timeout", "connections")] == ["warn", "100ms", "21"])
        check("are not stored" in str(client.cmd("CONFIG", "REWRITE")))
        check(get(node.restart().client(), "connections") != "21")


def test_changes_take_effect():
    audit = os.path.join(temp_folder(), "audit")
    with Node(args=["--ranges", 1, "--audit-log", audit], wrapper=["prlimit", "--nofile=256"]) as node:
        client = node.client()

        def change(*pairs):
            client.must("CONFIG", "SET", *pairs)

        change("log-format", "json")
        change("slowlog-us", 0, "slowlog-len", 1)
        check(any("slowlog-len" in str(json.loads(line)) for line in node.stderr().splitlines() if line.startswith("{")))
        change("log-level", "error")
        change("jobs-timeout", 5)
        check("jobs-timeout" not in node.stderr() and client.must("SLOWLOG", "LEN") == 1)

        client.must("SET", "long", "v" * 100000)
        greedy = "return #string.rep('x', 4000000)"
        check(client.cmd("EVAL", greedy, 0) == 4000000)
        change("output-limit", "64KiB", "script-memory", "1MiB", "sentinel-names", "ours")
        check(isinstance(client.cmd("GET", "long"), RespError) and isinstance(client.cmd("EVAL", greedy, 0), RespError))
        check([master[1] for master in client.must("SENTINEL", "MASTERS")] == [b"ours"])

        for scrubs in False, True:
            change("scrub", "yes" if scrubs else "no")
            eventually(lambda: ("scrub" in thread_names(node)) == scrubs)

        for hosts, let_in in ("db.example", True), ("", False):
            change("allowed-hosts", hosts)
            check((node.http("GET", "/status", headers={"Host": "db.example"})[0] == 200) == let_in, hosts)

        check("open files" in str(client.cmd("CONFIG", "SET", "maxclients", 1000)))
        change("maxclients", 1)
        check("max number of clients" in str(node.client().read()))
        change("maxclients", 5)
        client.must("ACL", "SETUSER", "reader", "on", ">secret", "+get", "+config|get")
        reader = node.client()
        reader.must("AUTH", "reader", "secret")
        check(reader.cmd("CONFIG", "SET", "maxclients", 9).word == "NOPERM" and get(reader, "maxclients") == "5")
        node.term()
        with open(audit, encoding="utf-8") as file:
            lines = file.read()
        check("CONFIG SET maxclients 5" in lines and ">secret" not in lines, lines)


@labels("long")
def test_deadline_and_replacement_in_a_cluster():
    flags = ["--ranges", 1, "--replace-after", "off", "--deadline-ms", 60000]  # CONFIG SET lowers both
    nodes = [Node(args=flags + ["--name", "n0"])]
    nodes += [Node(args=flags + ["--name", "n%d" % i, "--join", nodes[0].ready["peer"]]) for i in (1, 2, 3)]

    def members():
        return {member["name"]: member for member in json.loads(nodes[0].http("GET", "/status")[2])["members"]}

    def holders():
        return {name for name, member in members().items() if member["copies"]["whole"] > 0}

    eventually(lambda: len(holders()) >= 3 and run("status", "--node", nodes[0].http_address).code == 0)
    dead = int(max(holders())[1:])
    nodes.pop(dead).close()
    eventually(lambda: members()["n%d" % dead]["state"] == "dead")
    for node in nodes:
        node.client().must("CONFIG", "SET", "replace-after", "1s", "deadline-ms", 100)
    eventually(lambda: members()["n%d" % dead]["copies"] == {"whole": 0, "missing": 0})
    for node in nodes[1:]:
        node.signal(signal.SIGSTOP)
    check(isinstance(nodes[0].client(timeout=30).cmd("SET", "k", "v"), RespError))  # not after the 60 s of the start
    for node in nodes:
        node.close()


main()
