#!/usr/bin/env python3
"""The program as a client: get, set, del, scan, watch, values from files and pipes, and how each command finds a node."""

import base64
import contextlib
import json
import os
import re
import select
import signal
import socket
import subprocess
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import DURAMEN, Node, check, eventually, labels, main, own_environment, run, temp_folder  # noqa: E402
from pki import Pki, tls_port  # noqa: E402
from terminal import Terminal  # noqa: E402

ALL_BYTES = bytes(range(256))
RESP_REFUSAL = b"-ERR unknown command\r\n"
HTTP_REFUSAL = b'HTTP/1.1 405 No\r\nConnection: close\r\n\r\n{"error":{"code":"x"}}'


def doors(node):
    return node.ready["resp"], node.ready["http"]


def fails(code, says, *args, env=None):
    result = run(*args, env=env)
    check(result.code == code and result.out == "" and says in result.err and result.err.count("\n") == 1, args, result)


@contextlib.contextmanager
def impostor(*connections):
    """Answers what it receives with the replies of one connection after the other, and closes each."""
    def serve():
        for replies in connections:
            with server.accept()[0] as connection:
                for reply in replies:
                    connection.recv(65536)
                    connection.sendall(reply)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        yield "127.0.0.1:%d" % server.getsockname()[1]


def out(*args, **options):
    result = run(*args, text=False, **options)
    check(result.code == 0, args, result.code, result.err)
    return result.out


def lines(*args, **options):
    return out(*args, **options).split(b"\n")[:-1]


def member(line, name):
    value = json.loads(line)
    return value[name].encode() if name in value else base64.b64decode(value[name + "_base64"])


@contextlib.contextmanager
def relay(address, most=float("inf")):
    """Passes connections on, until so many bytes have come back; then it is dead."""
    host, port = address.rsplit(":", 1)
    left = [most]

    def carry(near):
        with contextlib.suppress(OSError), near, socket.create_connection((host, int(port))) as far:
            while left[0] > 0:
                source = select.select([near, far], [], [])[0][0]
                data = source.recv(int(min(left[0], 65536)) if source is far else 65536)
                if not data:
                    return
                left[0] -= len(data) if source is far else 0
                (near if source is far else far).sendall(data)

    def serve():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=carry, args=(server.accept()[0],), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        yield "127.0.0.1:%d" % server.getsockname()[1]


class Watcher:
    """`duramen watch` into a pipe. It has begun when this is made."""

    def __init__(self, *args, env=None):
        self.process = subprocess.Popen(
            [DURAMEN, "watch", "--json", "--positions", *map(str, args)], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            env={**own_environment(), **(env or {})}, preexec_fn=lib._die_with_parent())
        self.first = self.line()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def line(self):
        line = self.process.stdout.readline()
        if not line:
            check(False, "the watch has ended", self.process.stderr.read())
        return json.loads(line)

    def next(self):
        for _ in range(30):  # a position comes every two seconds
            event = self.line()
            if event["event"] != "position":
                return event
        return check(False, "no change has come")

    def end(self):
        return self.process.wait(60), self.process.stderr.read().decode()


@labels("quick")
def test_keys_and_values_through_both_doors():
    with Node() as node:
        client = node.client()
        client.must("SET", "binary", bytes(range(256)) * 300)
        for door in doors(node):
            for key, value in (("a/b", "x\r\ny"), ("%41 ?#+", ""), ("..", "-5"), ("a/../b", "-.5"), ("\udcff", "\udcfe"),
                               ("k" * 4096, "v" * 100000)):
                check(run("set", key, value, "--node", door).out == "OK\n", door, key)
                check(client.must("GET", os.fsencode(key)) == os.fsencode(value), door, key)
                got = run("get", "--node", door, key, text=False)
                check(got.code == 0 and got.out == os.fsencode(value) + b"\n", door, key, got.err)
                client.must("DEL", os.fsencode(key))
            env = {"DURAMEN_NODE": door.rsplit(":", 1)[1]}
            check(run("get", "binary", env=env, text=False).out == bytes(range(256)) * 300 + b"\n")
            check(run("set", "--ttl", "60s", "--", "-k", "--v", env=env).code == 0)
            check(client.must("GET", "-k") == b"--v" and 0 < client.must("PTTL", "-k") <= 60000)
            fails(5, "no such key", "get", "absent", env=env)
        metrics = node.http("GET", "/metrics")[2].decode()
        check(re.search(r"^\w*protocol_errors\w* 0$", metrics, re.M), "the probe counts as a protocol error")
        check("level=warn" not in node.stderr().partition("ready")[2], node.stderr())


@labels("quick")
def test_wrong_usage():
    fails(2, "get KEY", "get")
    fails(2, "set KEY VALUE", "set", "k")
    fails(2, "unexpected argument", "get", "k", "v")
    fails(2, "4096 bytes", "get", "k" * 4097)
    fails(2, "at least 1ms", "set", "k", "v", "--ttl", "0")
    fails(2, "DURAMEN_NODE", "get", "k", env={"DURAMEN_NODE": "host:port"})
    fails(2, "neither a port nor", "get", "k", "--node", "x" * 64)  # too long for any resolver to be asked


@labels("quick")
def test_the_password():
    path = os.path.join(temp_folder(), "password")
    with open(path, "w", encoding="ascii") as file:
        file.write("open sesame\n")
    with Node(args=["--password-file", path]) as node:
        for door in doors(node):
            fails(1, "--password-file", "get", "k", "--node", door)
            check(run("set", "k", "v", "--node", door, "--password-file", path).out == "OK\n", door)


@labels("quick")
def test_finding_a_node_is_no_error():
    path = os.path.join(temp_folder(), "password")
    with open(path, "w", encoding="ascii") as file:
        file.write("secret\n")
    with Node(args=["--ranges", 1, "--password-file", path]) as node:
        env = {"DURAMEN_PASSWORD": "secret"}
        for door in doors(node):
            out("set", "k", "v", "--node", door, env=env)
            out("member", "list", "--node", door, env=env)
        text = node.http("GET", "/metrics", headers={"Authorization": "Bearer secret"})[2].decode()
        metrics = dict(line.rsplit(" ", 1) for line in text.splitlines() if line[:1] != "#")
        for name in ("error_replies_total", 'http_answers_total{status="4xx"}'):
            check(metrics["duramen_" + name] == "0", name, metrics["duramen_" + name])


@labels("quick")
def test_nodes_are_tried_in_turn():
    with Node() as node, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        dead = "127.0.0.1:%d" % closed.getsockname()[1]
        fails(1, dead + " cannot be reached", "get", "k", "--node", dead)
        result = run("scan", "k*", "--node", node.resp_port)
        check(result.code == 0 and result.out == "" and "not a pattern" in result.err, result)
        check(run("member", "list", "--node", dead + "," + node.ready["http"]).code == 0)
        for replies in ([b"SSH-2.0\r\n"], [b"HTTP/1.0 404 Not Found\r\n\r\n"], [b""],
                        [RESP_REFUSAL, b"-CLUSTERDOWN no majority\r\n"]):
            with impostor(replies) as other:
                check(run("set", "k", "v", "--node", ",".join((dead, other, node.ready["resp"]))).code == 0, replies)
        cut_off = [RESP_REFUSAL, b"-CLUSTERDOWN no majority\r\n"]
        with impostor(cut_off) as other:
            check(out("cli", "INCR", "n", "--node", ",".join((other, dead, node.ready["resp"]))) == b"1\n")
        with impostor(cut_off, cut_off) as other:
            fails(1, "CLUSTERDOWN", "cli", "INCR", "n", "--node", other + "," + dead)
        with impostor([RESP_REFUSAL, b"+OK\r\n", cut_off[1]]) as other:
            result = run("cli", "--node", other + "," + node.ready["resp"], stdin=b"WATCH n\nINCR n\n")
            check(result.code == 1 and "CLUSTERDOWN" in result.err, "a WATCH stays with its node", result)
        with impostor([RESP_REFUSAL, b"-MOVED 7629 %s\r\n" % node.ready["resp"].encode()]) as other:
            check(run("get", "k", "--node", other).out == "v\n", "the leader that a node names is asked")
        for connections in ([[RESP_REFUSAL, b"-UNKNOWN in time\r\n"]], [[RESP_REFUSAL, b""]], [[HTTP_REFUSAL], [b""]],
                            [[HTTP_REFUSAL], [b"HTTP/1.1 504 Late\r\nContent-Length: 0\r\n\r\n"]]):
            with impostor(*connections) as other:
                fails(1, "not known whether", "set", "k", "twice", "--node", other + "," + node.ready["resp"])
            with impostor(*connections) as other:
                check(run("get", "k", "--node", other + "," + node.ready["resp"]).out == "v\n", connections)


@labels("long")
def test_values_from_pipes_and_files():
    path = os.path.join(temp_folder(), "value")
    with open(path, "wb") as file:
        file.write(ALL_BYTES + b"\n")
    with Node() as node:
        client = node.client()
        for door in doors(node):
            env = {"DURAMEN_NODE": door}
            for words, given, stored in (
                    (["k"], ALL_BYTES, ALL_BYTES), (["k", "-"], b"x\n", b"x\n"), (["k", "-"], b"", b""),
                    (["k", "--file", path], None, ALL_BYTES + b"\n"), (["k", "@" + path], None, b"@" + path.encode()),
                    (["--", "k", "-"], b"no", b"-"), (["k", "-", "--raw"], b"no", b"-"),
                    (["k", "--hex", "00Ff"], None, b"\0\xff"), (["--hex-key", "6b", "--hex"], b"0a 0b\n", b"\n\v")):
                check(out("put", *words, stdin=given, env=env) == b"OK\n" and client.must("GET", "k") == stored, door, words)
                check(out("get", "k", "--raw", env=env) == stored, door, words)
            check(out("get", "k", "--hex", env=env) == b"0a0b\n")
            out("set", "--hex-key", "00ff", "--file", path, env=env)
            line = out("get", "--hex-key", "00ff", "--json", env=env)
            check(member(line, "key") == b"\0\xff" and member(line, "value") == ALL_BYTES + b"\n", line)
            client.must("MSET", "a", 1, "b", 2)
            check(out("del", "a", "absent", "b", "a", env=env) == b"2\n" and client.must("EXISTS", "a", "b") == 0)
            result = run("del", "a", "b", env=env)
            check((result.code, result.out) == (5, "0\n"), result)
            check(json.loads(run("get", "a", "--json", env=env).out)["error"]["code"] == "not_found")
        client.must("SET", "k", "\033]0;title\a")
        with Terminal(["get", "k", "--node", door]) as terminal:
            terminal.wait_for(r'"\\x1b\]0;title\\a"')
        check(run("set", "k", "--node", door, stdin=b"").code == 2, "an empty pipe is no value")
    fails(2, "set KEY -- -", "set", "k", "-")
    fails(2, "cannot be read", "set", "k", "--file", path + ".absent")
    fails(2, "not both", "set", "k", "v", "--file", path)
    fails(2, "512 MiB", "set", "k", "--file", "/dev/zero")
    fails(2, "not hex", "set", "k", "--hex", "abc")
    fails(2, "only one of", "get", "k", "--raw", "--hex")
    fails(2, "0 to 1023", "get", "k", "-b", "a/b")


@labels("long")
def test_a_typo_in_a_bucket_is_noticed():
    with Node() as node:
        for name, door in zip(("one", "one.more"), doors(node)):
            for command in ("get", "del", "scan", "watch"):
                fails(1, "no bucket '%s'" % name, command, "k", "-b", name, "--node", door)
            check("was made" in run("set", "k", name, "-b", name, "--node", door).err)
            check(run("set", "k", name, "--bucket", name, "--node", door).err == "")
            check(out("get", "k", "-b", name, "--node", door) == name.encode() + b"\n")
            fails(5, "no such key", "get", "k", "-b", "3", "--node", door)


@labels("long")
def test_scan_gives_each_key_once_and_in_order():
    keys = sorted([b"", b"a*", b"a*\n\xff", b"a[", b"ab"] + [b"n:%d" % i for i in range(2500)])
    with Node() as node:
        client = node.client()
        client.must_all([("SET", key, key) for key in keys])
        client.must("HSET", "z", "f", "v")
        for door, other in (doors(node), doors(node)[::-1]):
            found = lines("scan", "--json", "--values", "--node", door)
            check(json.loads(found.pop()) == {"key": "z", "type": "hash"})
            check([(member(line, "key"), member(line, "value")) for line in found] == list(zip(keys, keys)), door)
            check(lines("scan", "a*", "--node", door) == [b"a*", b'"a*\\n\\xff"'], door)
            check(lines("scan", "a[", "--values", "--hex", "--node", door) == [b"615b\t615b"], door)
            check(lines("scan", "n:", "--limit", 1001, "--node", door) == keys[5:1006], door)
            check(lines("scan", "nothing", "--node", door) == [])
            most = 45000 if door == node.ready["resp"] else 100000  # more than a page, and less than all
            with relay(door, most) as dying:
                check(lines("scan", "n:", "--node", dying + "," + other) == keys[5:], door)
            with relay(door, most) as dying:
                result = run("scan", "n:", "--node", dying)
                check(result.code == 1 and result.out and "not complete" in result.err, door, result.err)
        client.must("ACL", "SETUSER", "old", "on", ">p", "~*", "+scan", "+get", "+type")
        client.must("ACL", "SETUSER", "blind", "on", ">p", "~*", "+@all", "-scan")
        env = {"DURAMEN_NODE": node.ready["resp"], "DURAMEN_PASSWORD": "p"}
        check(sorted(lines("scan", "n:", "--user", "old", env=env)) == keys[5:], "SCAN serves who may do no more")
        check(lines("scan", "a[", "--values", "--user", "old", env=env) == [b"a[\ta["])
        fails(1, "NOPERM", "scan", "--user", "blind", env=env)
        page = client.pipeline([("SET", "new", "v"), ("DURAMEN.PAGE", "n", "AFTER", keys[-1])])[1]
        check(page == [[[b"new", b"string", b"v"]], None], page)
        for words in (["COUNT"], ["COUNT", 0], ["AFTER"], ["AFTER", "k" * 5000], ["CURSOR", 7], ["OTHER", 1]):
            check(isinstance(client.cmd("DURAMEN.PAGE", "", *words), lib.RespError), words)


@labels("long")
def test_watch_goes_on_where_it_was():
    with Node() as node:
        client = node.client()
        for door, other in (doors(node), doors(node)[::-1]):
            with relay(door, 60000) as dying, Watcher("w:", "--node", dying + "," + other) as watcher:
                for i in range(10):
                    client.must("SET", "x", i)
                    client.must("SET", "w:{one range}%d" % i, "v" * 10000)
                told = [watcher.next()["key"] for _ in range(10)]
                check(told == ["w:{one range}%d" % i for i in range(10)], door, told)
                client.must("SET", b"w:\xff", ALL_BYTES)
                event = watcher.next()
                check(member(json.dumps(event), "value") == ALL_BYTES and event["key_base64"] == "dzr/", event)
                watcher.process.send_signal(signal.SIGINT)
                check(watcher.end() == (0, ""))
            client.must("HSET", "w:h", "f", "v")
            client.must("FLUSHDB")
            told = lines("watch", "w:", "--from", event["position"], "--limit", 2, "--node", door)
            check(told == [b"put\tw:h\t(hash)", b"clear"], told)
            with Watcher("w:", "--from", event["position"], "-b", 1, "--node", door) as watcher:
                check(watcher.first["event"] == "reset", watcher.first)
                watcher.process.stdout.close()
                code, said = watcher.end()
                check(code == 0 and "changes were missed" in said, code, said)
            fails(1, "not a valid position", "watch", "w:", "--from", "nonsense", "--node", door)


@labels("long")
def test_any_address_of_a_node_will_do():
    secret = os.path.join(temp_folder(), "secret")
    with open(os.open(secret, os.O_CREAT | os.O_WRONLY, 0o600), "w", encoding="ascii") as file:
        file.write("a secret of this test alone")
    with Node(args=["--requirepass", "p", "--cluster-secret-file", secret]) as node, socket.create_server(("127.0.0.1", 0)) as hung:
        env = {"DURAMEN_PASSWORD": "p"}
        for address in (node.resp_port, "redis://localhost:%d/" % node.resp_port, "http://" + node.http_address,
                        "%d,%d,%d" % (node.peer_port, hung.getsockname()[1], node.resp_port)):
            check(out("bucket", "ls", "--json", env={"DURAMEN_NODE": str(address), **env}), address)
        for command in (["get", "k"], ["member", "ls"], ["bench"]):
            fails(1, "peer address", *command, "--node", node.peer_port)
        fails(1, "DURAMEN_PASSWORD", "member", "ls", "--node", node.resp_port)
        fails(2, "--user", "get", "k", "--node", "redis://u:p@localhost")
        with relay(node.ready["resp"]) as mapped:
            fails(1, "is %s on its own machine" % node.http_address, "member", "ls", "--node", mapped, env=env)
        out("bench", "--no-progress", "--clients", 1, "--requests", 5, env={"DURAMEN_NODE": node.http_address, **env})
    with Node() as node:
        for cluster_id in "0", json.loads(node.http("GET", "/status")[2])["cluster_id"]:
            info = f"node_name:another\r\ncluster_id:{cluster_id}\r\nhttp_address:{node.http_address}\r\n".encode()
            with impostor([RESP_REFUSAL, b"$%d\r\n%s\r\n" % (len(info), info)]) as other:
                fails(1, "on its own machine", "move", "pause", "--node", other)
        check(not json.loads(node.http("GET", "/status")[2])["move_settings"]["paused"], "it was sent to another node")
        # a cluster behind a tunnel, whose members' addresses are those of another cluster here
        far = json.loads(node.http("GET", "/status")[2])
        far["members"].append({**far["members"][0], "name": "another"})
        text = b"status:" + json.dumps(far).encode()
        with impostor([RESP_REFUSAL, b"$%d\r\n%s\r\n" % (len(text), text)]) as tunnel:
            watch = subprocess.Popen([DURAMEN, "status", "--watch=100ms", "--json", "--node", tunnel], stdout=subprocess.PIPE,
                                     env=own_environment(), preexec_fn=lib._die_with_parent())
            check("verdict" in json.loads(watch.stdout.readline()))
        later = json.loads(watch.stdout.readline())
        watch.kill()
        watch.wait()
        check("error" in later, "another cluster is shown in its place")


@labels("long")
def test_restore_and_the_environment():
    folder = temp_folder()
    with Node() as node, Node() as empty:
        out("set", "k", "v", "--node", node.resp_port)
        out("backup", "--out", folder + "/b", "--node", node.resp_port)
        env = {"DURAMEN_NODE": "%d,%d" % (empty.peer_port, empty.resp_port)}
        out("restore", "--in", folder + "/b", "--data", folder + "/data", env=env)
        fails(5, "no such key", "get", "k", env=env)
        out("restore", "--in", folder + "/b", env=env)
        check(out("get", "k", env=env) == b"v\n")


@labels("long")
def test_one_door_alone_with_tls_and_large_values():
    pki, value = Pki(), os.urandom(16 << 20)
    for door, flag in (("resp", "--tls-listen"), ("http", "--tls-http")):
        with Node(args=pki.serve()[4:] + ["--listen", "off", "--http", "off", flag, "127.0.0.1:0", "--requirepass", "p"]) as node:
            env = {"DURAMEN_NODE": str(tls_port(node, door)), "DURAMEN_CA_FILE": pki.ca, "DURAMEN_PASSWORD": "p"}
            with Watcher("", env=env) as watcher:
                out("set", "k", stdin=value, env=env)
                check(member(json.dumps(watcher.next()), "value") == value)
            check(out("get", "k", "--raw", env=env) == value)
            check(out("scan", "--values", "--raw", env=env) == b"k\t" + value + b"\n")
            check(out("del", "k", env=env) == b"1\n")
            out("set", "k", stdin=value + b"x", env=env)  # more than one record holds
            check(out("get", "k", "--raw", env=env) == value + b"x")
            check("DURAMEN_PASSWORD" in run("set", "k", stdin=value, env={**env, "DURAMEN_PASSWORD": ""}).err)
            if door == "resp":
                fails(1, "start it with --tls-http", "member", "ls", env=env)
    with Node(args=pki.serve()) as node:
        out("member", "ls", "--node", "rediss://localhost:%d" % tls_port(node), "--ca", pki.ca)


@labels("long")
def test_scan_gets_past_keys_out_of_sight():
    with Node() as node:
        client = node.client()
        for start in range(0, 70000, 1000):
            client.must("MSET", *[word for i in range(start, start + 1000) for word in ("hidden:%d" % i, "")])
        client.must("MSET", "a.seen", 1, "z.seen", 1)
        client.must("ACL", "SETUSER", "u", "on", "nopass", "~*.seen", "+@all")
        for door in doors(node):
            check(lines("scan", "--user", "u", "--node", door) == [b"a.seen", b"z.seen"], door)


@labels("long")
def test_three_nodes_of_which_one_dies_or_hangs():
    keys = sorted(b"k%d" % i for i in range(3000))
    with Cluster(3) as cluster:
        first = cluster[0]
        cluster.client().must_all([("SET", key, "v") for key in keys])
        for door in ("resp", "http"):
            env = {"DURAMEN_NODE": ",".join(node.ready[door] for node in cluster)}
            for harm, mend in ((first.kill9, first.start), (first.freeze, first.thaw)):
                with Watcher("w", "--node", first.ready[door]) as watcher:
                    out("set", "w0", "v", env=env)
                    harm()
                    cluster.wait_writable(cluster[1], 60)
                    for i in range(1, 4):
                        out("set", "w%d" % i, "v", env=env)
                    check(sorted(watcher.next()["key"] for _ in range(4)) == ["w0", "w1", "w2", "w3"], door)
                    check(lines("scan", "k", env=env) == keys, door)
                    check(out("del", "w3", "absent", env=env) == b"1\n" and watcher.next()["event"] == "delete")
                    out("member", "ls", env=env)
                mend()
                cluster.settle(60)
        with Watcher("w", "--wait", "1s", "--node", first.ready["resp"]) as watcher:
            for node in cluster:
                node.kill9()
            code, said = watcher.end()
            check(code == 1 and "--from " in said, code, said)


@labels("long")
def test_buckets_of_each_mode():
    with Node() as node:
        client = node.client()
        for mode in ("quorum", "gossip", "directory", "leader"):
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            for door in doors(node):
                where = ["-b", mode, "--node", door]
                out("set", "k", "v", *where)
                check(out("get", "k", *where) == b"v\n", where)
                if mode == "directory":
                    fails(1, "no list", "scan", *where)
                else:
                    check(lines("scan", "--values", *where) == [b"k\tv"], where)
                check(out("del", "k", *where) == b"1\n", where)
                if mode != "leader":
                    fails(1, "leader", "watch", "k", *where)
        with Watcher("", "-b", mode, "--node", doors(node)[0]) as one, Watcher("", *where) as other:
            client.must("BUCKET", "DROP", mode)
            for watcher in (one, other):
                check(watcher.next()["event"] == "reset")
                code, said = watcher.end()
                check(code == 1 and "no bucket" in said, code, said)


@labels("long")
def test_nodes_that_do_not_forward():
    with Cluster(3, args=["--redis-cluster", "yes"]) as cluster:
        env = {"DURAMEN_NODE": cluster[0].ready["resp"]}
        keys = ["k%d" % i for i in range(10)]
        for key in keys:
            eventually(lambda key=key: run("set", key, "v", env=env).code == 0)
        check(lines("scan", env=env) == [key.encode() for key in keys])
        check(out("del", *keys, env=env) == b"10\n")


main()
