#!/usr/bin/env python3
"""The audit: one line for each event, with user, address and request; no values, no passwords, and little of strangers."""

import base64
import contextlib
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import Node, NodeExited, check, eventually, main, run, skip, temp_folder  # noqa: E402

TEST_LABELS = ["quick"]

PASSWORD, VALUE = "a-password-of-alice", "a-value-that-is-private"


class Audited(Node):
    def __init__(self, *args):
        self.audit = os.path.join(temp_folder(), "audit.log")
        super().__init__(args=["--audit-log", self.audit, *args])

    def text(self, path=None):
        with open(path or self.audit, encoding="utf-8") as file:
            return file.read()

    def events(self):
        """After the node has stopped."""
        check(self.term() == 0)
        lines = self.text().splitlines()
        return [json.loads(line) if line[0] == "{" else dict(f.split("=", 1) for f in shlex.split(line)) for line in lines]


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(("%s:%s" % (user, password)).encode()).decode()}


def test_each_event_has_its_line():
    with Audited() as node:
        admin, alice = node.client(), node.client()
        admin.pipeline([
            ("SET", "k", VALUE), ("GET", "k"), ("ACL", "SETUSER", "alice", "on", ">" + PASSWORD, "~a:*", "+set", "+eval"),
            ("ACL", "SETUSER", "alice", PASSWORD), ("CONFIG", "SET", "slowlog-max-len", 7), ("SELECT", 3), ("FLUSHDB",),
            ("SWAPDB", 5, 6), ("BUCKET", "CREATE", "b", "MODE", "leader"), ("MULTI",), ("FLUSHALL",), ("DISCARD",),
            ("MULTI",), ("SET", "k", VALUE), ("MGET", "k", "l"), ("SELECT", 4), ("FLUSHDB",), ("CONFIG", "SET", "nonsense", PASSWORD),
            ("CONFIG", "SET", "slowlog-max-len", 8), ("EXEC",), ("EVAL", "return redis.call('flushall')", 0),
            ("ACL", "LOG"), ("ACL", "LOG", "RESET"), ("MULTI",), ("ACL", "SETUSER", "bob", "~" + "x" * 300), ("EXEC",)])
        alice.pipeline([
            ("AUTH", "alice", VALUE), ("AUTH", PASSWORD, "alice"), ("AUTH", "alice", PASSWORD), ("SET", "a:1", VALUE),
            ("SET", "b\nevent=change", VALUE), ("FLUSHALL",), ("EVAL", "redis.call('set', 'c', ARGV[1])", 0, VALUE)])
        connection = node.http_connection()
        for key in ("a:1", "a:2", "d"):
            connection.request("PUT", "/kv/" + key, VALUE, basic("alice", PASSWORD))
            connection.getresponse().read()
        for method, path in ("GET", "/backup"), ("POST", "/backup"), ("PUT", "/buckets/no-settings"):
            connection.request(method, path, headers=basic("alice", PASSWORD))
            connection.getresponse().read()
        node.http("DELETE", "/buckets/b")
        node.http("GET", "/status")
        check(run("backup", "--node", node.http_address, "--out", os.path.join(temp_folder(), "backup")).code == 0)
        node.http("POST", "/admin/member/remove?name=nobody")
        admin.must("ACL", "DELUSER", "alice")
        addresses = ["127.0.0.1:%d" % each.getsockname()[1] for each in (admin.socket, alice.socket, connection.sock)]
        events = node.events()
        check(PASSWORD not in node.text() and VALUE not in node.text(), node.text())
        check(os.stat(node.audit).st_mode & 0o777 == 0o600)
    check(all(event["address"].startswith("127.0.0.1:") for event in events if event["event"] != "node"), events)
    told = [(e["event"], e["user"], addresses.index(e["address"]) if e["address"] in addresses else None, e["request"],
             e["result"]) for e in events]
    check(told[0][3] == "start" and told[-1][3] == "stop", told)
    wanted = [
        ("change", "default", 0, "ACL SETUSER alice on (redacted) ~a:* +set +eval", "ok"),
        ("change", "default", 0, "ACL SETUSER alice", "ERR"),
        ("change", "default", 0, "CONFIG SET slowlog-max-len 7", "ok"),
        ("change", "default", 0, "FLUSHDB in bucket 3", "ok"),
        ("change", "default", 0, "SWAPDB 5 6", "ok"),
        ("change", "default", 0, "BUCKET CREATE b MODE leader", "ok"),
        ("change", "default", 0, "FLUSHDB in bucket 4", "ok"),
        ("change", "default", 0, "CONFIG SET nonsense", "ERR"),
        ("change", "default", 0, "CONFIG SET slowlog-max-len 8", "ok"),
        ("change", "default", 0, "flushall", "ran in a script"),
        ("change", "default", 0, "ACL LOG RESET", "ok"),
        ("change", "default", 0, "ACL SETUSER bob ~" + "x" * 255 + "(cut)", "ok"),
        ("login-failed", "alice", 1, "password", "WRONGPASS"),
        ("login-failed", "", 1, "password", "WRONGPASS"),
        ("login", "alice", 1, "password", "ok"),
        ("refused", "alice", 1, "set", "NOPERM: the key b\\u000aevent=change"),
        ("refused", "alice", 1, "flushall", "NOPERM: the command"),
        ("refused", "alice", 1, "set", "NOPERM in a script: the key c"),
        ("login", "alice", 2, "password", "ok"),
        ("refused", "alice", 2, "set", "NOPERM: the key d"),
        ("refused", "alice", 2, "GET /backup", "NOPERM: the command"),
        ("change", "default", None, "DELETE /buckets/b", "204"),
        ("change", "default", None, "GET /backup", "200"),
        ("change", "default", None, "POST /admin/member/remove?name=nobody", "409"),
        ("change", "default", 0, "ACL DELUSER alice", "ok")]
    check(told[1:-1] == wanted, [pair for pair in zip(told[1:], wanted) if pair[0] != pair[1]][:2], len(told))


def test_changes_in_pipelines_and_wrappers():
    path = os.path.join(temp_folder(), "audit.log")  # all nodes append to it
    wanted = []
    with Cluster(2, ranges=4, args=("--audit-log", path, "--log-format", "json", "--deadline-ms", "30000")) as cluster:
        for node in cluster:
            name = node.name
            commands = [("JOB", "DEFINE", name + "a", "return 1"), ("JOB", "DEFINE", name + "b", "return ("),
                        ("DURAMEN.ONCE", name, 1, "JOB", "DEFINE", name + "c", "return 1"), ("JOB", "DROP", name + "a"),
                        ("FUNCTION", "LOAD", "#!lua name=%s\nredis.register_function('%s', function() end)" % (name, name)),
                        ("FUNCTION", "DELETE", name), ("SCRIPT", "FLUSH"), ("ACL", "DELUSER", name)]
            with node.client() as client:
                client.must("ACL", "SETUSER", name, "on", "nopass", "~*", "+@all")
                client.must("AUTH", name, "any")
                with contextlib.suppress(lib.ConnectionLost):  # the last command deletes this user
                    client.pipeline([each for command in commands for each in [("SET", i, "v") for i in range(8)] + [command]])
            wanted += [(name, request) for request in (
                "JOB DEFINE %sa" % name, "JOB DEFINE %sb" % name, "JOB DEFINE %sc" % name, "JOB DROP %sa" % name,
                "FUNCTION LOAD", "FUNCTION DELETE " + name, "SCRIPT FLUSH", "ACL DELUSER " + name)]

        def changes():
            with open(path, encoding="utf-8") as file:
                events = [json.loads(line) for line in file if line.endswith("\n")]
            return [e for e in events if e["event"] == "change" and e["user"] != "default"]
        eventually(lambda: sum("DELUSER" in e["request"] for e in changes()) == 2)
        check(sorted((e["user"], e["request"]) for e in changes()) == sorted(wanted), changes())
        check(all((e["result"] == "ok") != e["request"].endswith("b") for e in changes() if "JOB" in e["request"]), changes())


def test_any_bytes_stay_text():
    texts = {b"caf\xe9": "caf\ufffd", b"C:\\tmp\\": "C:\\tmp\\", b'a"b=c\n': 'a"b=c\n', b"\xc2\x9b\xe2\x80\xa8\x7f": "\x9b\u2028\x7f"}
    long_texts = [b"x" * 2000, b"\\" * 2000, b"\xff" * 2000, b"\x01" * 2000]
    field = r'[a-z_-]+=(?:"(?:[^"\\]|\\.)*"|[^\s"=]+)'

    def fields(line):
        check(re.fullmatch("(?:%s(?: |$))*" % field, line), line)
        pairs = (each.split("=", 1) for each in re.findall(field, line))
        return {key: json.loads(value) if value[0] == '"' else value for key, value in pairs}

    for form in ("logfmt", "json"):
        with Audited("--log-format", form) as node, node.client() as client:
            for text in [*texts, *long_texts]:
                client.must("EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", 0, text)
                client.cmd("JOB", "DROP", text)
            check(node.term() == 0)
            with open(node.log_path, "rb") as file:
                log, audit = file.read().decode(), node.text()
        check(all(letter.isprintable() or letter == "\n" for letter in log + audit), log, audit)
        parse = json.loads if form == "json" else fields
        logged = [parse(line) for line in log.splitlines() if "redis.log" in line]
        logged = [(fields(line["details"]) if form == "json" else line)["text"] for line in logged]
        check(logged[:len(texts)] == list(texts.values()) and len(logged) == len(texts) + len(long_texts), logged)
        audited = [parse(line)["request"] for line in audit.splitlines() if "JOB DROP" in line]
        check(audited[:len(texts)] == ["JOB DROP " + text for text in texts.values()], audited)


def test_strangers_do_not_fill_it():
    with Audited("--log-format", "json") as node:
        admin = node.client()
        admin.must("ACL", "SETUSER", "default", ">" + PASSWORD)
        for source in range(2, 62):  # each within the guesses that are answered at once
            with socket.create_connection(("127.0.0.1", node.resp_port), source_address=("127.0.0.%d" % source, 0)) as guesser:
                guesser.sendall(lib.encode(("AUTH", "x" * 4000, "y")) * 8 + lib.encode(("FLUSHALL",)) * 9 + lib.encode(("QUIT",)))
                while guesser.recv(65536):
                    pass
        admin.must("FLUSHALL")
        events = node.events()
        failed = sum(event["event"] == "login-failed" for event in events)
        omitted = sum(int(event["result"].split()[2]) for event in events if event["request"] == "omitted")
        check(200 <= failed < 230 and failed + omitted == 480 and len(node.text()) < 50000, failed, omitted)
        check([e["request"] for e in events if e["event"] == "change"] == ["ACL SETUSER default (redacted)", "FLUSHALL"])


def test_the_file_is_rotated_and_members_are_told():
    with Audited() as node:
        client = node.client()
        client.must("FLUSHALL")
        eventually(lambda: "FLUSHALL" in node.text(), what="the line")
        os.rename(node.audit, node.audit + ".1")
        node.signal(signal.SIGHUP)
        eventually(lambda: os.path.exists(node.audit) and "reload" in node.text(), what="a new file")
        with Audited("--name", "second", "--join", "127.0.0.1:%d" % node.peer_port) as second:
            eventually(lambda: 'request="member joins" result=second' in node.text(), what="the join")
            with second.client() as there:  # the founder still leads
                there.must("SELECT", 1)
                eventually(lambda: there.cmd("EVAL", "return redis.call('flushdb')", 1, "k") == "OK", what="the script's flush")
                wanted = 'user=default address=127.0.0.1:%d request="flushdb in bucket 1"' % there.socket.getsockname()[1]
            eventually(lambda: wanted in node.text() + second.text(), what="whose script it was")
            eventually(lambda: node.http("POST", "/admin/member/remove?name=second")[0] == 200, what="the removal")
            eventually(lambda: 'request="member leaves" result=second' in node.text(), what="the leave")
            check(second.wait() == 2, "a removed node exits")
        check("FLUSHALL" not in node.text() and "member" not in node.text(node.audit + ".1"))


def test_a_target_that_fails_stops_no_client():
    try:
        Node(args=["--audit-log", os.path.join(temp_folder(), "absent", "audit.log")])
        check(False, "the node started")
    except NodeExited as exited:
        check(exited.code == 2 and "audit-log" in exited.stderr, exited)
    with Node(args=["--audit-log", "/dev/full"]) as node:
        node.client().must("FLUSHALL")
        eventually(lambda: b"\nduramen_audit_omitted_total 0" not in node.http("GET", "/metrics")[2], what="the count")
        check("the audit log cannot be written" in node.stderr())


def test_syslog():
    """In a mount namespace whose /dev/log is the test's."""
    if subprocess.run(["unshare", "-m", "true"], stderr=subprocess.DEVNULL).returncode != 0:
        skip("no mount namespace")
    folder = temp_folder()
    path = os.path.join(folder, "log")
    script = 'cp -a /dev/null /dev/urandom "$0" && mkdir "$0/shm" && mount --bind /dev/shm "$0/shm" && mount --rbind "$0" /dev'
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
        log.bind(path)
        log.settimeout(60)
        with Node(args=["--audit-log", "syslog"], wrapper=["unshare", "-m", "sh", "-c", script + ' && exec "$@"', folder]) as node:
            node.client().must("FLUSHALL")
            lines = [log.recv(9000), log.recv(9000)]
    check(lines[1].startswith(b"<85>") and b"duramen-audit" in lines[1] and lines[1].endswith(b"request=FLUSHALL result=ok"), lines)


main()
