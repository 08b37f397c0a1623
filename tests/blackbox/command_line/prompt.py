#!/usr/bin/env python3
"""duramen cli: one command, a pipe, and a person at a terminal; and what becomes of commands when a connection is lost."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import pki  # noqa: E402
from lib import (  # noqa: E402
    DURAMEN, EXIT_FAILED, EXIT_USAGE, Node, check, eventually, labels, main, own_environment, run, temp_folder)
from terminal import Terminal  # noqa: E402

UP, LEFT, CTRL_A, CTRL_C, CTRL_D, CTRL_Z = "\x1b[A", "\x1b[D", "\x01", "\x03", "\x04", "\x1a"
SMALL = ["--ranges", 1]


def cli(nodes, *words, lines=None, **more):
    return run("cli", "--node", nodes, *words, stdin=None if lines is None else "\n".join(lines).encode(), **more)


class Prompt(Terminal):
    def __init__(self, nodes, home, *flags):
        super().__init__(["cli", "--node", nodes, *flags], columns=200, rows=50, env={"HOME": home, "LC_ALL": "C"})
        self.ends_with(r"> ?")

    def ends_with(self, pattern):
        """Waits until this is the last thing on the screen."""
        return self.wait_for(pattern + r"\s*\Z")

    def say(self, keys, answer, prompt=r"\d>"):
        """Types a line, and waits for the answer and the next prompt."""
        self.type(keys + "\r")
        return self.ends_with(r"%s\n.*%s" % (answer, prompt))


class Relay:
    """In front of a node. It hangs up on a client, in place of the answer, when that sends `fatal`."""

    def __init__(self, node, fatal):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port, self.target, self.fatal = self.listener.getsockname()[1], node.resp_port, fatal
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        while True:
            with self.listener.accept()[0] as client, socket.create_connection(("127.0.0.1", self.target)) as node:
                while request := client.recv(1 << 16):
                    node.sendall(request)
                    answer = node.recv(1 << 16)
                    if self.fatal in request:
                        break
                    client.sendall(answer)


def test_one_command_and_a_pipe():
    with Node(args=SMALL) as node:
        at = node.resp_port
        check(cli(at, "ZADD", "z", "-inf", "a", 2, "-b-").out == "2\n" and cli(at, "SET", "k", "v", "-b", 3).out == "OK\n")
        check(cli(node.http_address, "-b", 3, "--hex", "GET", "k").out == "76\n")
        failed = cli(at, "GET", "z")
        check(failed.code == EXIT_FAILED and failed.out == "" and "WRONGTYPE" in failed.err, failed)
        check("WRONGTYPE" in json.loads(cli(at, "--json", "GET", "z").out)["error"]["message"])
        check(cli(at, "--raw", "--hex", "PING").code == EXIT_USAGE)

        lines = [r'HSET h "a b" "\x1b\xff\n"', "", "HGETALL h\r", "GET none", "SET p HTTP/1.1", "UNSUBSCRIBE a b", "EVAL 'return {1,{}}' 0"]
        typed = cli(at, "--no-raw", lines=lines + ["HELLO 3", "HGETALL h", "ZSCORE z a"])
        check(typed.code == 0 and typed.out.startswith('(integer) 1\n1) "a b"\n2) "\\x1b\\xff\\n"\n(nil)\nOK\n'), typed)
        check("\n1) (integer) 1\n2) (empty array)\n1# " in typed.out, typed)
        check(typed.out.endswith('1# "a b" => "\\x1b\\xff\\n"\n(double) -inf\n'), typed)
        check(cli(at, lines=["HGETALL h", "GET none"], text=False).out == b"a b\n\x1b\xff\n\n\n")
        values = [json.loads(line) for line in cli(at, "--json", lines=["HGETALL h", "NOSUCH", "PING"]).out.splitlines()]
        check(values[0] == {"a b": {"base64": "G/8K"}} and set(values[1]["error"]) == {"code", "message"} and values[2] == "PONG")

        for lines, says in ((["PING", "INCR z", "PING"], "line 2: WRONGTYPE"), (["MULTI", "INCR z", "EXEC"], "line 3: WRONGTYPE"),
                            (["MULTI", "SET t 1"], "inside MULTI"), (["MULTI", "SET t 1", "SET u '", "EXEC"], "quote"),
                            (["SET t\0 1"], "NUL"), (["CLIENT REPLY OFF"], "every reply")):
            failed = cli(at, lines=lines)
            check(failed.code == EXIT_FAILED and says in failed.err and failed.err.count("\n") == 1, lines, failed)
        check(node.client().must("EXISTS", "t") == 0)


def test_input_stops_where_its_context_is_wrong():
    with Node(args=SMALL) as node, node.client() as client:
        at = node.resp_port
        client.must("SET", "k", "v")
        for lines in (["SELECT 99"], ["SELECT '5"], ["SELCT 5"], ["SELECT\u00a05"], ["AUTH a b"], ["HELLO 3 AUTH a b"], ["MULTI now"],
                      ["WATCH"], ["RESET all"], ["MULTI", "SELECT 99", "EXEC"], ["MULTI", "SELECT 5", "NOSUCH", "EXEC"],
                      ["MULTI", "SELECT 5", "SET u '", "EXEC"], ["WATCH w", "INCR w", "MULTI", "SELECT 5", "EXEC"]):
            stopped = cli(at, lines=[*lines, "FLUSHDB"])
            check(stopped.code == EXIT_FAILED and "stopped at line %d" % len(lines) in stopped.err, lines, stopped)
        check(cli(at, lines=["\ufeffSELECT 4\r", "\ufeff SELECT 5\r", "FLUSHDB\r"]).out == "OK\nOK\nOK\n")
        check(cli(at, lines=["# select nothing", "SET", "NOSUCH", "GET k"]).out.endswith("\nv\n"))


def test_scripts_and_values_that_begin_with_dashes():
    path = os.path.join(temp_folder(), "script.lua")
    with open(path, "w", encoding="utf-8-sig") as file:
        file.write("-- shows its input\r\nreturn {KEYS, ARGV}")
    with Node(args=SMALL) as node, node.client() as client:
        at = node.resp_port
        for script in ("-- a\nreturn 7", "--[[a]] return 7", "--json\nreturn 7", "--a=1\nreturn 7", "---\nreturn 7"):
            check(cli(at, "EVAL", script, 0).out == "7\n", script)
        for value in ("-----BEGIN X-----", "-- a", "--a b", "- a"):
            check(run("set", "k", value, "--node", at).code == 0 and client.must("GET", "k") == value.encode(), value)
        check(cli(at, "ECHO", "--", "--verbose").out == "--verbose\n" and cli(at, "ECHO", "a", "--hex").out == "61\n")
        for flag in (["--ndoe", 1], ["--port", 1], ["--node 1"], ["--dry-run"], ["--dry-run=yes"]):
            check(cli(at, "DEL", "k", *flag).code == EXIT_USAGE and client.must("EXISTS", "k") == 1, flag)
        for words, seen in (([], [[], []]), (["a", "b"], [["a", "b"], []]), ([",", "-x", ","], [[], ["-x", ","]]),
                            (["help", ",", "1"], [["help"], ["1"]])):
            check(json.loads(cli(at, "--json", "--eval", path, *words).out) == seen, words)
        check(cli(at, "--eval", "-", lines=["return 7"]).out == "7\n" and cli(at, "--eval", "-", lines=["("]).code == EXIT_FAILED)
        check(all(cli(at, "--eval", bad).code == EXIT_USAGE for bad in (path + "x", os.path.dirname(path), "/dev/zero")))


def test_a_lost_connection_repeats_no_write():
    with Node(args=SMALL) as node:
        client = node.client()
        client.must("SELECT", 2)

        def lose(fatal, *lines):
            return cli("%d,%d" % (Relay(node, fatal).port, node.resp_port), lines=["MULTI", "SELECT 2", "EXEC", *lines])

        lost = lose(b"INCR", "INCR n", "GET n")
        check(lost.code == EXIT_FAILED and "not known" in lost.err and lost.out.endswith("\n1\n"), lost)
        lost = lose(b"GET", "GET n")
        check(lost.code == 0 and lost.out.endswith("\n1\n"), "a read is repeated", lost)
        for lines in (["MULTI", "SET first 1", "INCR n", "EXEC"], ["WATCH n", "GET first", "MULTI", "INCR n", "EXEC"]):
            lost = lose(b"first", *lines, "ECHO after")
            check(lost.code == EXIT_FAILED and "lost with the connection" in lost.err and lost.out.endswith("after\n"), lost)
        check(client.must("MGET", "n", "first") == [b"1", None])


def test_a_person_at_a_terminal():
    home = temp_folder()
    history = os.path.join(home, ".duramen_history")
    with Node(args=SMALL) as node:
        client = node.client()
        with Prompt(node.resp_port, home) as prompt:
            prompt.say("ET k grün" + CTRL_A + "S", "OK")
            prompt.say("GETk" + LEFT + " ", r'"gr\\xc3\\xbcn"')
            prompt.type(b"ECHO \xe9t\xe9a")  # Latin-1
            prompt.say("", '"ta"')
            prompt.say("strl\tk", r"\(integer\) 5")
            prompt.type("CLIENT GET\t")
            prompt.wait_for("GETNAME +GETREDIR")
            prompt.say("N\t", r"\(nil\)")
            prompt.say("help setra\t", "SETRANGE key offset value\n    .+")
            prompt.type("DEL k")
            prompt.ends_with("> DEL k")
            prompt.type(CTRL_C)
            prompt.ends_with(r"\^C\n.*>")
            for secret in "AUTH hunter1", "hello 2 auth a hunter2", "ACL SETUSER a >hunter3", "AUHT hunter4", "auth 'hunter5", \
                          "CONFIG SET timeout 0 requirepass hunter6":
                prompt.say(secret, secret[-7:] + r"\n(OK|\(error\) .*)")
            prompt.say("SELECT 4", "OK", r"\[4\]>")
            prompt.say("MULTI", "OK", r"\[4\]\(TX\)>")
            prompt.say("DISCARD", "OK", r"\[4\]>")

            prompt.type("SUBSCRIBE news\r")
            prompt.ends_with(r"\(integer\) 1")
            client.must("PUBLISH", "news", "\x1b[2Jhello")
            prompt.ends_with(r'"\\x1b\[2Jhello"')
            prompt.type(CTRL_C)
            prompt.ends_with(r"\[4\]>")
            prompt.type("BLPOP list 0\r")
            eventually(lambda: b"blocked_clients:1" in client.must("INFO", "clients"))
            prompt.type(CTRL_C)
            prompt.ends_with(r"interrupted.*\n.*\[4\]>")
            prompt.say("EXISTS k", r"\(integer\) 0", r"\[4\]>")
            prompt.type(CTRL_D)
            check(prompt.wait() == 0 and prompt.is_as_found() and client.must("EXISTS", "k") == 1)
        with open(history, encoding="utf-8") as file:
            lines = file.read()
        check(lines.startswith("SET k grün\nGET k\n") and "hunter" not in lines and os.stat(history).st_mode & 0o777 == 0o600, lines)

        with Prompt(node.resp_port, home) as prompt:
            prompt.say(UP, r"EXISTS k\n\(integer\) 1")
            prompt.type("PI")
            prompt.ends_with("> PI")
            prompt.type(CTRL_Z)
            eventually(prompt.is_stopped)
            check(prompt.is_as_found())
            prompt.signal(signal.SIGCONT)
            eventually(lambda: not prompt.is_as_found())
            prompt.say("NG", "PONG")
            prompt.signal(signal.SIGTERM)
            check(prompt.wait() == -signal.SIGTERM and prompt.is_as_found())


def test_help_has_the_arguments_of_every_command():
    with Node(args=SMALL) as node:
        rows = [row for top in node.client().must("COMMAND") for row in top[9] or [top]]
        names = [row[0].decode().replace("|", " ") for row in rows if abs(row[1]) > 1 + row[0].count(b"|")]
        shown = cli(node.resp_port, lines=["help " + name for name in names])
        bare = set(names) - {name for name in names if "\n%s " % name.upper() in "\n" + shown.out}
        check(shown.code == 0 and len(names) > 250 and not bare, bare, shown.err)


@labels("long")
def test_nodes_die_hang_and_want_a_password():
    files, home = pki.Pki(), temp_folder()
    with Node(args=SMALL + files.serve() + ["--requirepass", "sesame"]) as first, \
            Node(args=SMALL + files.serve() + ["--requirepass", "sesame"]) as second:
        ports = [pki.tls_port(node) for node in (first, second)]
        with Prompt("%d,%d" % tuple(ports), home, "--ca", files.ca) as prompt:
            prompt.say("GET k", "NOAUTH.*")
            prompt.say("AUTH sesame", "OK")
            first.signal(signal.SIGSTOP)
            prompt.say("INCR n", "not known.*\n?.*", "connected>")
            prompt.say("PING", "PONG", "%d>" % ports[1])
            first.signal(signal.SIGCONT)
            prompt.say("MULTI", "OK", r"\(TX\)>")
            second.kill9()
            prompt.say("SET t 1", "lost.*", r"\(TX lost\)>")
            prompt.say("EXEC", "begin it again", "connected>")
            prompt.say("EXISTS t", r"\(integer\) 0", "%d>" % ports[0])
            first.kill9()
            prompt.say("PING", r"\(error\) .*\n?.*", "not connected>")
            prompt.type("quit\r")
            check(prompt.wait() == 0 and prompt.is_as_found())


@labels("long")
def test_a_subscription_goes_on_at_the_next_node():
    with Node(args=SMALL) as first, Node(args=SMALL) as second:
        command = [DURAMEN, "cli", "--json", "--node", "%d,%d" % (first.resp_port, second.resp_port), "SUBSCRIBE", "news"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=own_environment()) as process:
            try:
                for node in first, second:
                    check(json.loads(process.stdout.readline()) == ["subscribe", "news", 1])
                    node.client().must("PUBLISH", "news", node.pid)
                    check(json.loads(process.stdout.readline()) == ["message", "news", str(node.pid)])
                    first.kill9()
                process.send_signal(signal.SIGINT)
                check(process.wait(60) == 0 and b"missed" in process.stderr.read())
            finally:
                process.kill()


main()
