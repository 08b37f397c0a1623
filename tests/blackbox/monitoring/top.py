#!/usr/bin/env python3
"""GET /activity and `duramen top`: in a terminal, in a pipe, as JSON, and with members that hang or die.
"""

import base64
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, range_of  # noqa: E402
from lib import DURAMEN, ConnectionLost, Node, check, eventually, labels, main, own_environment, run, temp_folder  # noqa: E402
from terminal import Terminal  # noqa: E402
from released import V0_5, released  # noqa: E402

FAST = ["--interval", "100ms"]
EVIL = b"\x1b]0;x\x07\xff\x00"
SLOW = "local n=0 for i=1,50000 do n=n+i end return n"


class Load:
    """A named client that reads `key` with every third command, and writes others that never come again."""

    def __init__(self, node, name, key, batch=10):
        self.client, self.key, self.batch = node.client(), key, batch
        self.client.must("CLIENT", "SETNAME", name)
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.ended.set()
        self.thread.join()
        self.client.close()

    def _run(self):
        number = 0
        while not self.ended.wait(0.05):
            commands = []
            for number in range(number + 1, number + 1 + self.batch):
                commands += [("GET", "cold:%d" % number), ("GET", self.key), ("SET", "other:%d" % number, 1)]
            try:
                self.client.must_all(commands)
            except ConnectionLost:
                return


def activity(node, login=None):
    headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {}
    code, _, body = node.http("GET", "/activity", headers=headers)
    check(code == 200, "GET /activity", code, body)
    return json.loads(body)


def counts(answer, name, *fields):
    """The rows of a list, with their rates as shares of all commands."""
    return {tuple(row.get(field) for field in fields): row["per_second"] / answer["commands_per_second"] for row in answer[name]}


def frame_of(address, *args):
    result = run("top", "--node", address, "--once", "--json", *(args or ["--interval", "300ms"]))
    check(result.code == 0 and result.out.count("\n") == 1, "one line", result)
    return json.loads(result.out)


@labels("spread")
def test_what_a_node_counts_and_who_may_see_it():
    with Node(args=["--slowlog-us", "0", "--ranges", "16"]) as node:
        client, monitor = node.client(), node.client()
        client.must("GET", "before")
        check(activity(node)["keys"] == [], "nothing is counted until somebody looks")
        began = time.monotonic()
        monitor.must("MONITOR")
        long_keys = [b"k" * 4000 + end for end in (b"1", b"2")]
        client.must_all([("MULTI",), ("SELECT", 3), ("SET", "queued", 1), ("EXEC",), ("SELECT", 0), ("GET", EVIL),
                         ("MSET", long_keys[0], "value", long_keys[1], "value")])
        node.http("PUT", "/kv/web", b"1")
        check("MULTI" in monitor.read(), "a monitor is served meanwhile")
        monitor.close()
        answer = activity(node)
        keys = {(row["bucket"], row.get("key", "").encode() or base64.b64decode(row["key_base64"])): row["writes_per_second"] > 0
                for row in answer["keys"]}
        # on a machine that stands still for seconds the first may be forgotten, but nothing is made up
        expected = {("3", b"queued"): True, ("0", EVIL): False, ("0", b"web"): True, **{("0", key): True for key in long_keys}}
        check(keys == expected or (time.monotonic() - began > 3 and keys.items() <= expected.items()), "keys", keys)
        ranges = {range_of(key, 16) for _, key in keys}
        check({row["range"] for row in answer["ranges"]} == ranges, "ranges", answer["ranges"], ranges)
        eventually(lambda: node.http("GET", "/kv/web") and
                   ("http", "127.0.0.1") in counts(activity(node), "clients", "protocol", "address"))

        rules = {"little": [], "some": ["+slowlog|get", "+monitor", "+client|list", "~a*"],
                 "all": ["+slowlog|get", "+monitor", "+client|list", "~*"]}
        client.must("SLOWLOG", "RESET")
        for user, more in rules.items():
            client.must("ACL", "SETUSER", user, "on", ">sesame", "+info", *more)
        client.must("AUTH", "all", "sesame")
        seen = {user: activity(node, user + ":sesame") for user in rules}
        shown = {user: [name for name in ("slow", "keys", "clients") if answer[name] is not None] for user, answer in seen.items()}
        check(shown == {"little": [], "some": ["clients"], "all": ["slow", "keys", "clients"]}, "rights", shown)
        check("AUTH (redacted) (redacted)" in str(seen["all"]["slow"]) and "sesame" not in str(seen), "secrets", seen["all"]["slow"])
        check(node.client().must("ACL", "LOG") == [], "what was left out was not refused")
        result = run("top", "--node", node.resp_port, "--once", "--user", "little", *FAST, env={"DURAMEN_PASSWORD": "sesame"})
        check(result.code == 0 and result.out.count("not shown") == 3, "top says what it may not show", result)


def node_with_a_slow_command():
    """The only one in its slow log, however slow the machine is."""
    node = Node(args=["--slowlog-us", "0"])
    node.client().must_all([("EVAL", SLOW, 0), ("CONFIG", "SET", "slowlog-log-slower-than", -1)])
    return node


@labels("spread")
def test_the_screen_and_what_is_left_of_the_terminal():
    with node_with_a_slow_command() as node, Load(node, "shop", b"hot" + EVIL):
        top = ["top", "--node", node.resp_port, *FAST]
        hot = r'^BUSIEST KEYS.*\n"hot\\x1b.*\\xff\\x00" +0 '
        with Terminal(top) as terminal:
            terminal.wait_for(r"\AOK", hot, r"^BUSIEST CLIENTS.*\n127\.0\.0\.1:\d+ +shop +default", r'^EVAL "local.* [um]s ',
                              r"^SLOWEST COMMANDS.*\n\w+ .* [um]s ", r" up +[1-9]\d* ")
            check(terminal.screen.overflows == 0 and b"\x1b]" not in terminal.raw and b"\x1b[7m" in terminal.raw, "it fits")
            terminal.resize(150, 50)
            terminal.wait_for(hot, r"\A(.*\n){45}.")
            terminal.resize(40, 10)
            terminal.wait_for(r"\AOK", r"^NODE.*\.\.\.$")
            terminal.type("\x1a")
            eventually(lambda: terminal.lines() and terminal.is_stopped(), what="Ctrl-Z stops it")
            check(terminal.is_as_found(), "while it is stopped")
            terminal.signal(signal.SIGCONT)
            terminal.wait_for(r"\AOK", r"^NODE")
            terminal.type("q")
            check(terminal.wait() == 0 and terminal.is_as_found() and terminal.text().strip() == "", "after q")
        for end in (lambda: terminal.type("\x03"), lambda: terminal.signal(signal.SIGTERM)):
            with Terminal(top, env={"NO_COLOR": "1"}) as terminal:
                terminal.wait_for(hot)
                end()
                check(terminal.wait() == 0 and terminal.is_as_found(), "after a signal")
                check(not re.search(rb"\x1b\[[0-9;]*m", terminal.raw), "no colors")
        with Terminal(top, rows=100, env={"TERM": "dumb"}) as terminal:
            terminal.wait_for(hot, r"^OK(.*\n)+OK")
            check(b"\x1b" not in terminal.raw, "a dumb terminal gets plain text")
            terminal.type("q")
            check(terminal.wait() == 0 and terminal.is_as_found(), "and its q is heard")
        result = run(*top, "--count", 2)
        check(result.code == 0 and len(re.findall(r"^OK", result.out, re.M)) == 2 and "\x1b" not in result.out, "a pipe", result)
        ended = subprocess.run(["bash", "-o", "pipefail", "-c", '"$@" | head -1', "-", DURAMEN, *map(str, top)], capture_output=True,
                               env=own_environment(), timeout=120)
        check(ended.returncode == 0 and ended.stderr == b"", "a reader that has had enough", ended)
        with Terminal(top) as terminal:
            terminal.wait_for(hot)
            node.kill9()
            text = terminal.wait_for(r"\ANO ANSWER", r"still trying.*\s*\Z")
            check("hot" not in text, "nothing old is shown", text)
        result = run(*top, "--once")
        check(result.code == 1 and result.out == "" and "--node" in result.err, "no node", result)


def three_nodes():
    """Of which the second has no HTTP."""
    cluster = Cluster(1, ranges=4, settle=False)
    cluster.add(args=["--http", "off"])
    cluster.add()
    eventually(lambda: cluster[0].run("status").code == 0, what="OK")
    return cluster


@labels("spread")
def test_three_nodes_add_up_and_one_hangs():
    with three_nodes() as cluster, Load(cluster[0], "one", "hot"), Load(cluster[1], "two", "hot"), Load(cluster[2], "three", "warm"):
        def whole():
            frame = frame_of(cluster[1].resp_port)
            return {"one", "two", "three"} <= {row["name"] for row in frame["clients"]} and frame["keys"][0]["key"] == "hot" and frame

        frame = eventually(whole, what="all three clients are counted")
        hot, clients = frame["keys"][0], {row["name"]: row for row in frame["clients"]}
        check(sorted(hot["nodes"]) == ["n1", "n2"] and clients["three"]["nodes"] == ["n3"], "counted at the client's node", frame)
        share = hot["per_second"] / (clients["one"]["per_second"] + clients["two"]["per_second"])
        check(0.28 < share < 0.39, "a third of what two clients ask", share)
        check(frame["ranges"][0]["range"] == range_of(b"hot", 4), "the busiest range", frame["ranges"])
        with Terminal(["top", "--node", cluster[2].resp_port, *FAST]) as terminal:
            terminal.wait_for(r"from n3", r"^warm ", r" three ")
            cluster[2].freeze()
            text = terminal.wait_for(r"from n[12]", r"^n3 +(no answer|suspect|dead) +- +- +- ", r"^BUSIEST CLIENTS")
            check("warm" not in text and " three " not in text.split("BUSIEST CLIENTS")[1], "nothing old is shown", text)
            cluster[2].thaw()
            terminal.wait_for(r"^n3 +up +\d", r"^warm ")
            cluster[2].freeze()
            terminal.wait_for(r"^n3 +(no answer|suspect|dead)")
            terminal.type("q")
            check(terminal.wait() == 0 and terminal.is_as_found(), "it ends while a member hangs")
            cluster[2].thaw()


@labels("long")
def test_a_key_shows_under_full_load_and_is_forgotten():
    with Node() as node:
        activity(node)
        with Load(node, "flood", "hot", batch=5000):
            eventually(lambda: activity(node)["seconds"] > 3)
            answer = activity(node)
        check(list(counts(answer, "keys", "key")) == [("hot",)], "only one key stands out", answer["keys"])
        check(0.29 < counts(answer, "keys", "key")["hot",] < 0.38, "a third", answer)
        eventually(lambda: activity(node)["keys"] == [], what="it is forgotten")
        client = node.client()
        client.must("MGET", *(["many"] * 500 + ["cold:%d" % i for i in range(500)]))
        check(activity(node)["keys"][0]["key"] == "many", "of many keys some are counted")
        node.signal(signal.SIGSTOP)
        time.sleep(7)  # the time is what is tested
        node.signal(signal.SIGCONT)
        check(activity(node)["keys"] == [], "also by a node that has stood still")


@labels("long")
def test_moves_and_a_password():
    password = os.path.join(temp_folder(), "password")
    with open(os.open(password, os.O_CREAT | os.O_WRONLY, 0o600), "w") as file:
        file.write("sesame\n")
    with Node(args=["--password-file", password]) as node:
        result = run("top", "--node", node.http_address, "--once", "--json")
        check(result.code == 1 and "password" in json.loads(result.out)["error"]["message"], "without it", result)
        check(frame_of(node.http_address, "--password-file", password)["nodes"][0]["not_counted"] is None, "with it")
    with Cluster(1, ranges=4) as cluster:
        cluster.client().must_all([("SET", i, os.urandom(50000)) for i in range(400)])
        check(cluster[0].run("move", "limit", "200KiB").code == 0)
        cluster.add()
        with Terminal(["top", "--node", cluster[0].resp_port]) as terminal:
            terminal.wait_for(r"^Replicas to move: \d.* about \d", r"^MOVES.*\nrange \d +n1 +n2 .* \d+ (s|min) ")


@labels("long")
def test_with_an_older_member():
    program = released(V0_5)
    with Cluster(0, settle=False) as cluster:
        older = cluster.add(start=False)
        older.program = program
        older.start()
        with Load(cluster.add(), "new", "hot"):
            for node in cluster:
                result = run("top", "--once", "--node", node.http_address)
                check(result.code == 0 and re.match("OK|DEGRADED", result.out) and "\nhot " in result.out, result)
                check("lack n1, which runs an older version" in result.out, result)


if __name__ == "__main__":
    main()
