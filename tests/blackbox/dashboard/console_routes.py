#!/usr/bin/env python3
"""What the console needs of a node, without a browser: POST /resp, the activity of all nodes, and the span of backups."""

import base64
import json
import os
import shlex
import sys
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, encode, eventually, labels, main, run, temp_folder  # noqa: E402

Headers = dict[str, str]


def basic(user: str) -> Headers:
    return {"Authorization": "Basic " + base64.b64encode(user.encode() + b":secret").decode()}


def body_of(*lines: str) -> bytes:
    return b"".join(encode(shlex.split(line)) for line in lines)


def post(node: Node, *lines: str, path: str = "/resp", headers: Headers | None = None) -> tuple[int, bytes]:
    status, _, body = node.http("POST", path, body_of(*lines), headers)
    return status, body


def version_of(node: Node, key: str) -> str | None:
    _, headers, _ = node.http("POST", "/resp", body_of("WATCH " + key, "PING"))
    return {name.lower(): value for name, value in dict(headers).items()}.get("etag")


def test_commands_and_refusals() -> None:
    with Node() as node, node.client() as client:
        check(post(node, "HSET h error x", "HGETALL h", "GET h", "INCRBY n 9223372036854775807", "MULTI", "PING", "EXEC") == (200, (
            b":1\r\n%1\r\n$5\r\nerror\r\n$1\r\nx\r\n-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
            b":9223372036854775807\r\n+OK\r\n+QUEUED\r\n*1\r\n+PONG\r\n")))
        check(post(node, "SET k 3", path="/buckets/3/resp")[0] == 200 and node.http("GET", "/buckets/3/kv/k")[2] == b"3")
        for line in ("SUBSCRIBE c", "MONITOR", "MULTI", "WATCH k", "BLPOP q 0", "XREAD BLOCK 0 STREAMS s $", "WAIT 9 0", "SELECT 1",
                     "HELLO 2", "CLIENT SETNAME x", "SYNC", "DURAMEN.ONCE c 1 BLPOP q 0"):
            status, body = post(node, "SET before 1", line)
            check(status == 400 and json.loads(body)["error"]["code"] == "needs_connection", line, status, body)
        for tail in (b"PING\r\n", b"*0\r\n", b"*1\r\n:1\r\n", b"*2\r\n$1\r\na\r\n", b"*1\r\n$9\r\nPING\r\n", b"*-1\r\n"):
            check(node.http("POST", "/resp", body_of("SET before 1") + tail)[0] == 400, tail)
        check(node.http("POST", "/resp", b"")[0] == 400 and post(node, "SET before 1", "DEL" + " k" * 65533)[0] == 413)
        for headers, status in (({"Origin": "http://elsewhere.example"}, 403), ({"Origin": "null"}, 403),
                                ({"Host": "elsewhere.example"}, 421),
                                ({"If-Match": '"1"'}, 400), ({"Duramen-Client": "c", "Duramen-Sequence": "1"}, 400)):
            check(post(node, "SET before 1", headers=headers)[0] == status, headers)
        check(node.http("GET", "/resp")[0] == 404 and client.must("EXISTS", "before") == 0, "a refused request runs nothing")

        harmless = ("GET h", "SET h 1", "INFO", "ACL LOG", "CONFIG GET x", "SUNION a b", "EVAL_RO x 0", "XADD x * a b", "nonsense")
        destructive = ("flushall", "FLUSHDB ASYNC", "SWAPDB 0 1", "DEL h", "UNLINK h", "BUCKET DROP b", "FT.DROPINDEX i DD", "EVAL x 0",
                       "DURAMEN.ONCE c 1 DEL h", "RENAME n h", "SUNIONSTORE h a", "SORT n STORE h", "EXPIRE h 0", "LTRIM l 1 0",
                       "JSON.DEL j", "XADD x MAXLEN 0 * a b", "XADD x NOMKSTREAM MINID 9 * a b",
                       "FUNCTION FLUSH", "SCRIPT FLUSH", "ACL DELUSER a", "ACL LOG RESET", "CLIENT KILL ID 1", "CONFIG SET maxmemory 1")
        answers = post(node, *harmless, *destructive, path="/resp?dry_run=yes")[1].split()
        check(answers == [b":0"] * len(harmless) + [b":1"] * len(destructive), list(zip(harmless + destructive, answers)))
        check(client.must("TYPE", "h") == "hash", "a dry run runs nothing")


def test_every_command_is_answered() -> None:
    """A command that takes its client for a RESP session would end the node."""
    with Node() as node, node.client() as client:
        rows = client.must("COMMAND")
        rows += [sub for row in rows for sub in row[9]]
        statuses = []
        for name, arity, *_ in rows:
            words = name.decode().split("|")
            if name != b"client|pause":
                statuses.append(post(node, " ".join(words + ["1"] * (abs(arity) - len(words))))[0])
        check(set(statuses) == {200, 400} and statuses.count(200) > 350, statuses)
        check(b"cmd=command" in post(node, "CLIENT LIST")[1] and post(node, "CLIENT KILL TYPE normal") == (200, b":1\r\n"))


def test_actions_are_permitted_and_audited() -> None:
    audit = os.path.join(temp_folder(), "audit.log")
    with Node(args=["--audit-log", audit, "--log-format", "json"]) as node, node.client() as admin:
        admin.must_all([("SET", "theirs", 1), ("ACL", "SETUSER", "ada", "on", ">secret", "+@all", "~a:*", "&*"),
                        ("BUCKET", "CREATE", "d", "MODE", "directory")])
        replies = post(node, "SET a:1 private", "GET a:1", "TYPE a:1", "SCAN 0", "DEL theirs", "MULTI", "LPUSH a:1 private", "DEL a:1 a:2",
                       "EXEC", "CONFIG SET slowlog-max-len 7", headers=basic("ada"))[1]
        check(b"theirs" not in replies and b"-NOPERM" in replies and admin.must("EXISTS", "theirs") == 1, replies)
        origin = {"Origin": "http://" + node.http_address, **basic("ada")}
        check(all(node.http("GET", path)[0] == 200 for path in ("/", "/favicon.svg", "/dashboard.js")))
        check(post(node, "SISMEMBER a:3 private", "PUBLISH news private", headers=basic("ada"))[0] == 200)
        check(node.http("POST", "/buckets/d/own/a:1", None, origin)[0] == 200 and node.term() == 0)
    with open(audit, encoding="utf-8") as file:
        events = [json.loads(line) for line in file]
    lines = [(one["event"], one["request"], one["result"]) for one in events if one["user"] == "ada" and one["event"] != "login"]
    check(lines == [("change", "set a:1 in bucket 0", "ok"), ("command", "get a:1 in bucket 0", "ok"),
                    ("command", "scan in bucket 0", "ok"),
                    ("refused", "del", "NOPERM: the key theirs"), ("change", "lpush a:1 in bucket 0", "WRONGTYPE"),
                    ("change", "del a:1 a:2 in bucket 0", "ok"), ("change", "CONFIG SET slowlog-max-len 7", "ok"),
                    ("command", "sismember a:3 in bucket 0", "ok"), ("command", "publish news", "ok"),
                    ("change", "POST /buckets/d/own/a:1", "200")], lines)


@labels("long")
def test_a_user_cannot_flood_the_node_or_the_audit_log() -> None:
    audit = os.path.join(temp_folder(), "audit.log")
    with Node(args=["--audit-log", audit]) as node, node.client() as admin:
        admin.must("ACL", "SETUSER", "ada", "on", ">secret", "+@all", "~*")
        check(post(node, "MULTI", *["SET k 1"] * 15000, "EXEC", headers=basic("ada"))[0] == 200)
        admin.must("ACL", "SETUSER", "ada", "maxrate:20")
        began = time.monotonic()
        check(post(node, *["GET k"] * 50, headers=basic("ada")) == (200, b"$1\r\n1\r\n" * 50))
        check(time.monotonic() - began > 1, "maxrate does not pace the commands")
        check(node.term() == 0)
    with open(audit, encoding="utf-8") as file:
        text = file.read()
    check(1000 < text.count("set k in bucket") < 11000 and "maxrate:20" in text and "writes" in text, text[-500:])


def activity_of(node: Node, names: str, headers: Headers | None = None) -> dict[str, Any]:
    """The reports, once they are those of these nodes: on a busy machine one may come too late."""
    def ask() -> dict[str, Any] | None:
        reports = {one["node"]: one for one in json.loads(node.http("GET", "/activity?nodes=all", None, headers)[2])["nodes"]}
        return reports if sorted(reports) == names.split() else None
    return dict(eventually(ask, what="the reports of " + names))


def test_versions_and_activity_through_any_node() -> None:
    with Cluster(3, ranges=4) as cluster:
        admin = cluster.client(2)
        for node in cluster:
            key, absent = "k" + node.name, {"If-None-Match": "*"}
            write = ("WATCH " + key, "MULTI", "INCR " + key, "EXEC")
            check(version_of(node, key) is None and [post(node, *write, headers=absent)[0] for _ in range(2)] == [200, 412])
            seen = {"If-Match": str(version_of(node, key))}
            check([post(node, *write, headers=seen)[0] for _ in range(2)] == [200, 412] and admin.must("GET", key) == b"2")

        admin.must("ACL", "SETUSER", "ada", "on", ">secret", "+@all", "-client", "~a:*")
        admin.must("CONFIG", "SET", "slowlog-log-slower-than", 0)

        def is_reported() -> bool:
            admin.must("GET", "hidden")
            report = activity_of(cluster[0], "n1 n2 n3")["n3"]
            return "GET hidden" in [one["command"] for one in report["slow"]] and "hidden" in [one["key"] for one in report["keys"]]
        eventually(is_reported, what="n3's slow command and hot key")
        seen_by_ada = activity_of(cluster[0], "n1 n2 n3", basic("ada"))
        check(all(one[name] is None for one in seen_by_ada.values() for name in ("slow", "keys", "clients")))
        cluster[2].freeze()
        check(activity_of(cluster[0], "n1 n2"), "a silent node is left out")
        cluster[2].thaw()


def test_the_oldest_backup_is_reported() -> None:
    folder = temp_folder()
    with Node() as node:
        def back_up(*flags: str) -> int:
            done = run("backup", "--node", node.http_address, *flags)
            check(done.code == 0, done)
            return int(json.loads(node.http("GET", "/status")[2])["oldest_backup_ms"] or 0)

        single = ("--out", os.path.join(temp_folder(), "one.backup"))
        check(back_up(*single) == 0, "a single file says nothing of others")
        began_ms = time.time() * 1000
        first = back_up("--dir", folder, "--keep", "2")
        second_ms = time.time() * 1000
        check(began_ms - 1 <= first <= second_ms and back_up("--dir", folder, "--keep", "2") == back_up(*single) == first)
        third_ms = time.time() * 1000
        second = back_up("--dir", folder, "--keep", "2")
        check(second_ms - 1 <= second <= third_ms, "the first was removed", first, second)
        node.restart()
        eventually(lambda: json.loads(node.http("GET", "/status")[2])["oldest_backup_ms"] == second, what="it is stored")
        check(back_up("--dir", folder) == second, "without retention, too")


@labels("long", "serial")
def test_a_long_request_lets_others_run() -> None:
    with Node() as node, node.client() as client:
        client.must("SET", "n", 0)
        connection = node.http_connection()
        connection.request("POST", "/resp", body_of("INCR n") + body_of("MEMORY USAGE n") * 20000 + body_of("INCR n"))
        between = 0
        while (seen := client.must("GET", "n")) != b"2":
            between += seen == b"1"
        check(between >= 10 and connection.getresponse().status == 200, "reads between its first and last command:", between)


if __name__ == "__main__":
    main()
