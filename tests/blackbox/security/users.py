#!/usr/bin/env python3
"""Where users are kept, and logging in: one node, clusters, restarts, backups, and who has locked himself out."""

import base64
import ctypes
import os
import socket
import ssl
import struct
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from backups.backup_tools import crc32c  # noqa: E402
from cluster import Cluster, can_cut  # noqa: E402
from released import V0_7, released  # noqa: E402
from lib import (  # noqa: E402
    ConnectionLost, Node, NodeExited, RespError, check, eventually, labels, main, run, skip, temp_folder)

ALL = ("~*", "&*", "+@all")


def word(reply):
    return reply.word if isinstance(reply, RespError) else reply


def once(node, *commands):
    """The answers to commands on a new connection, errors as their first word."""
    with node.client() as client:
        return [word(client.cmd(*command.split())) for command in commands]


def login(node, name, password):
    client = node.client()
    client.must("AUTH", name, password)
    return client


def is_closed(client):
    try:
        client.cmd("PING")
    except ConnectionLost:
        return True
    return False


def basic(text):
    return {"Authorization": "Basic " + base64.b64encode(text.encode()).decode()}


def bearer(text):
    return {"Authorization": "Bearer " + text}


def status(node, headers=None):
    """404: let in."""
    return node.http("GET", "/kv/absent", headers=headers)[0]


def refusal(**how):
    try:
        Node(**how).close()
    except NodeExited as ended:
        return ended.code, ended.stderr
    return 0, ""


def test_every_way_to_log_in():
    with Node(args=["--requirepass", "own:secret", "--peer", "off"]) as node:
        admin = login(node, "default", "own:secret")
        admin.must("ACL", "SETUSER", "ann", "on", ">plain-one", *ALL)
        admin.must("ACL", "SETUSER", "off", "off", ">plain-two", *ALL)
        check(once(node, "GET k", "AUTH ann plain-one", "ACL WHOAMI", "RESET", "GET k") == ["NOAUTH", "OK", b"ann", "RESET", "NOAUTH"])
        with node.client() as client:
            client.must("HELLO", "3", "AUTH", "ann", "plain-one")
            check(b" user=ann " in client.cmd("CLIENT", "INFO"))
            wrong = [client.cmd("AUTH", *words) for words in (("ann", "own:secret"), ("nobody", "x"), ("off", "plain-two"))]
            check(word(wrong[0]) == "WRONGPASS" and wrong[0] == wrong[1] == wrong[2], wrong)
            check(client.cmd("ACL", "WHOAMI") == b"ann", "a login that fails changes nothing")
            check(admin.cmd("CLIENT", "KILL", "USER", "ann") >= 1 and is_closed(client))
        for headers in (basic("ann:plain-one"), bearer("ann:plain-one"), bearer("own:secret"),
                        basic("any:own:secret"), basic(":own:secret")):
            check(status(node, headers) == 404, headers)
        for headers in (None, basic("ann:x"), bearer("plain-one"), basic("off:plain-two")):
            check(status(node, headers) == 401, headers)

        kept, gone = login(node, "ann", "plain-one"), login(node, "ann", "plain-one")
        admin.must("ACL", "SETUSER", "ann", "off")
        check(kept.cmd("PING") == "PONG", "who is logged in stays")
        admin.must("ACL", "SETUSER", "ann", "on")
        stream = socket.create_connection(("127.0.0.1", node.http_port), 60)
        stream.sendall(b"GET /status/stream HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ann:plain-one\r\n\r\n")
        check(stream.recv(12) == b"HTTP/1.1 200")
        check(kept.cmd("ACL", "DELUSER", "ann", "nobody") == 1 and is_closed(kept) and is_closed(gone))
        end = time.monotonic() + 60
        while stream.recv(1 << 16):
            check(time.monotonic() < end, "the stream of a deleted user goes on")
        node.kill9()
        for folder, _, files in os.walk(node.data):
            for name in files:
                with open(os.path.join(folder, name), "rb") as file:
                    check(b"plain-" not in file.read(1 << 20), "a password is in", name)


def test_the_password_of_the_node_is_not_dropped_by_accident():
    with Node(args=["--requirepass", "own", "--peer", "off"]) as node:
        admin = login(node, "default", "own")
        for rules, answers in (("-flushall", ["NOAUTH", "OK", "WRONGPASS"]), (">more", ["NOAUTH", "OK", "OK"]),
                               ("nopass", ["NOAUTH", "OK", "WRONGPASS"]), ("resetpass >more", ["NOAUTH", "WRONGPASS", "OK"]),
                               ("nopass off", ["NOAUTH", "WRONGPASS", "WRONGPASS"]), ("on", ["NOAUTH", "OK", "WRONGPASS"])):
            admin.must("ACL", "SETUSER", "default", *rules.split())
            got = once(node, "GET k", "AUTH own", "AUTH more")
            check(got == answers, rules, got)
        check(word(admin.cmd("CONFIG", "SET", "requirepass", "")) == "ERR")
    with Node() as node:
        admin = node.client()
        admin.must("CONFIG", "SET", "requirepass", "set")
        check(once(node, "GET k", "AUTH set", "GET k") == ["NOAUTH", "OK", None] and status(node) == 401)
        stranger = node.client()
        admin.must("CONFIG", "SET", "requirepass", "")
        check(stranger.cmd("GET", "k") is None and status(node) == 404)


def test_who_is_locked_out_gets_in_at_the_machine():
    data = os.path.join(temp_folder(), "data")
    with Node(data) as node:
        node.client().must("ACL", "SETUSER", "default", "off", "-@all")
        node.kill9()
        check(once(node.start(), "GET k") == ["NOAUTH"] and status(node) == 401)
    with Node(data, env={"DURAMEN_RESCUE": "yes"}, args=["--listen", "0.0.0.0:0"]) as node:
        check(once(node, "GET k") == ["NOAUTH"], "users guard an address, and only the flag rescues")
    code, said = refusal(data=data, args=["--rescue", "--listen", "0.0.0.0:0"])
    check(code == 2 and "--rescue" in said, code, said)
    with Node(data, args=["--rescue"]) as node:
        check(once(node, "ACL SETUSER default on +@all") == ["OK"] and "RESCUE" in node.stderr())
    code, said = refusal(data=data, args=["--listen", "0.0.0.0:0"])
    check(code == 2 and "needs a password" in said, code, said)


def backup_of(node, name, **env):
    path = os.path.join(temp_folder(), name)
    check(run("backup", "--node", node.http_address, "--out", path, env=env).code == 0)
    with open(path, "rb") as file:
        return path, struct.unpack("<I", file.read(12)[8:])[0]


@labels("spread")
def test_users_are_in_backups():
    with Node() as node:
        admin = node.client()
        admin.must("SET", "k", "v")
        admin.must("ACL", "SETUSER", "ann")
        admin.must("ACL", "DELUSER", "ann")
        check(backup_of(node, "without")[1] == 4)
        admin.must("ACL", "SETUSER", "ann", "on", ">one", *ALL)
        admin.must("ACL", "SETUSER", "default", "off")
        users = admin.cmd("ACL", "LIST")
        path, form = backup_of(node, "with", DURAMEN_USERNAME="ann", DURAMEN_PASSWORD="one")
        check(form == 6 and "2 users" in run("verify", path).out)
    data = os.path.join(temp_folder(), "data")
    check(run("restore", "--in", path, "--data", data).code == 0)
    with Node(data) as node:
        check(once(node, "GET k", "AUTH ann one", "GET k", "ACL LIST", "ACL SETUSER bob") == ["NOAUTH", "OK", b"v", users, "OK"])
    with Node() as node:
        node.client().must("ACL", "SETUSER", "weak", "on", ">two", *ALL, "-acl")
        refused = run("restore", "--in", path, "--node", node.http_address, env={"DURAMEN_USERNAME": "weak", "DURAMEN_PASSWORD": "two"})
        check(refused.code == 1 and once(node, "DBSIZE", "ACL DELUSER weak") == [0, 1], refused)
        done = run("restore", "--in", path, "--node", node.http_address)  # as default, whom it switches off
        check(done.code == 0, done)
        check(once(node, "GET k", "AUTH ann one", "GET k", "ACL LIST") == ["NOAUTH", "OK", b"v", users])


def replace_in_backup(path, old, new):
    """With checksums that fit: docs/formats/backup.md."""
    zstd = ctypes.CDLL("libzstd.so.1")
    with open(path, "rb") as file:
        made = file.read(256)
        crc = struct.unpack("<I", made[-4:])[0]
        while head := file.read(32):
            size, stored = struct.unpack_from("<II", head, 12)
            content = file.read(stored)
            if head[5]:
                room = ctypes.create_string_buffer(size)
                zstd.ZSTD_decompress(room, ctypes.c_size_t(size), content, ctypes.c_size_t(stored))
                content = room.raw
            content = content[:16] + struct.pack("<Q", len(made)) if head[4] == 3 else content.replace(old, new)
            head = head[:5] + b"\0" + head[6:16] + struct.pack("<I", size) + head[20:28]
            crc = crc32c(crc, head + content)
            made += head + struct.pack("<I", crc) + content
    with open(path, "wb") as file:
        file.write(made)


@labels("long")
def test_a_record_that_cannot_be_read_allows_nothing():
    with Node() as node, node.client() as admin:
        admin.must("ACL", "SETUSER", "root", "on", ">root", *ALL)
        for name in ("ann", "default"):
            admin.must("ACL", "SETUSER", name, "on", "nopass", *ALL, "maxconnections:777")
        path = backup_of(node, "users")[0]
    replace_in_backup(path, b"maxconnections:777", b"maxconnectives:777")
    with Node() as node:
        check(run("restore", "--in", path, "--node", node.http_address).code != 0 and once(node, "ACL USERS") == [[b"default"]])
    data = os.path.join(temp_folder(), "data")
    check(run("restore", "--in", path, "--data", data).code == 0)
    with Node(data) as node:
        check(once(node, "GET k", "AUTH ann any", "AUTH default any") == ["NOAUTH", "WRONGPASS", "WRONGPASS"] and status(node) == 401)
        check("cannot be read" in node.stderr() and "cannot be read" in str(login(node, "root", "root").cmd("ACL", "GETUSER", "ann")))
        got = once(node, "AUTH root root", "ACL SETUSER ann on >one +get ~k", "AUTH ann one", "GET k", "GET l")
        check(got == ["OK", "OK", "OK", None, "NOPERM"], got)


@labels("long")
def test_an_executable_gets_only_its_users_keys():
    folder = temp_folder()
    with open(os.open(os.path.join(folder, "put"), os.O_WRONLY | os.O_CREAT, 0o755), "w", encoding="ascii") as file:
        file.write('#!/bin/sh\necho "SET $1 v" >&3\n')
    with Cluster(3, ranges=2, args=["--jobs-dir", folder]) as cluster:
        eventually(lambda: once(cluster[0], "ACL SETUSER ann on >one +job|run ~{t}own %R~{t}read") == ["OK"], what="the level rises")
        for node in cluster:
            got = once(node, "AUTH ann one", *("JOB RUN put KEYS 1 {t}%s ARGS {t}%s" % keys for keys in (
                ("own", "own"), ("own", "other"), ("other", "other"), ("read", "read"))))
            check(got == ["OK", b"", "JOBFAILED", "NOPERM", "NOPERM"], got)
            check(once(node, "EXISTS {t}other {t}read", "DEL {t}own") == [0, 1])


def revoke_through_each(nodes, rounds):
    admins = [node.client() for node in nodes]
    for i in range(rounds):
        admin, others = admins[i % len(nodes)], admins[:i % len(nodes)] + admins[i % len(nodes) + 1:]
        admin.must("ACL", "SETUSER", "ann", "reset", "on", ">p%d" % i, "+get", "~k%d" % i)
        for other in others:
            other.send("ACL", "GETUSER", "ann")
        for other in others:
            user = other.read()
            check(user is not None and b"~k%d" % i in user, i, user)
    clients = [login(node, "ann", "p%d" % (rounds - 1)) for node in nodes]
    check(admins[-1].cmd("ACL", "DELUSER", "ann") == 1 and all(is_closed(client) for client in clients))


def transact(client, *commands):
    """The answer to EXEC, behind which the client is in no transaction."""
    replies = client.pipeline(command.split() for command in ("MULTI", *commands, "EXEC", "PING"))
    check(replies[-1] == "PONG", replies)
    return word(replies[-2])


def change_in_transactions(client, other):
    client.must("ACL", "SETUSER", "t", "reset", "~*")
    done = transact(client, "ACL DELUSER t none", "ACL SETUSER t on >a >b ~k", "ACL SETUSER t <a +get", "ACL DELUSER none")
    check(done == [1, "OK", "OK", 0], done)
    check(once(other, "AUTH t b", "GET k", "GET l") == ["OK", None, "NOPERM"])
    users = client.must("ACL", "LIST")
    for wrong in ("ACL SETUSER t nonsense", "ACL SETUSER t <a", "ACL DELUSER default"):
        check(transact(client, "ACL SETUSER t off", "ACL SETUSER new", wrong) == "ERR", wrong)
    for mixed in (("ACL DELUSER t", "SET k v"), ("SET k v", "ACL DELUSER t")):
        check(transact(client, *mixed) == "EXECABORT", mixed)
    client.must("WATCH", "k")
    check(transact(client, "ACL DELUSER t") == "EXECABORT")
    check(word(client.cmd("EVAL", "return redis.call('acl', 'deluser', 't')", 0)) == "ERR")
    check(client.must("ACL", "LIST") == users and client.must("GET", "k") is None, "half a transaction")


@labels("long")
def test_the_number_of_users_is_bounded():
    with Node() as node, node.client() as admin:
        make = ["ACL SETUSER u%d" % i for i in range(10001)]
        check(transact(admin, *make) == "ERR" and transact(admin, *make[1:]) == ["OK"] * 10000)
        node.restart()
        check(once(node, make[0], "ACL SETUSER u1 on", "ACL DELUSER u1", make[0]) == ["ERR", "OK", 1, "OK"])
        check(len(node.client().must("ACL", "USERS")) == 10001, "with default")
    with Node() as node, node.client() as admin:
        made = [word(admin.cmd("ACL", "SETUSER", "u%d" % i, "~" + "k" * 250000)) for i in range(34)]
        check(made == ["OK"] * 33 + ["ERR"], made)
        check(transact(admin, *["ACL SETUSER u0 off"] * 10000) == "ERR", "the work of a transaction has no bound")


def test_a_change_holds_on_every_node_at_once():
    with Cluster(3, ranges=2) as cluster:
        eventually(lambda: once(cluster[0], "ACL SETUSER root on >root ~* &* +@all") == ["OK"], what="the level rises")
        revoke_through_each(cluster.nodes, 12)
        admins = [node.client() for node in cluster]
        for i, admin in enumerate(admins):
            change_in_transactions(admin, cluster[i - 1])
        for i, admin in enumerate(admins):
            admin.send("ACL", "SETUSER", "shared", "~of%d" % i)
        check([admin.read() for admin in admins] == ["OK"] * 3)
        check(all(admin.cmd("ACL", "GETUSER", "shared")[7].count(b"~of") == 3 for admin in admins), "changes that meet all count")
        cluster[2].kill9()
        eventually(lambda: admins[0].cmd("ACL", "SETUSER", "default", "off") == "OK")
        for node in (cluster[2].start(), cluster.add()):
            check(once(node, "PING")[0] in ("NOAUTH", "TRYAGAIN"), node.name, "serves before it knows the users")
            eventually(lambda node=node: once(node, "AUTH root root", "PING") == ["OK", "PONG"])


@labels("long")
def test_newer_rules_wait_for_an_older_member():
    program = released(V0_7)
    with Cluster(0, settle=False) as cluster:
        for older in (True, False):
            node = cluster.add(start=False)
            if older:
                node.program = program
            node.start()
        old, new = cluster[0].client(), cluster[1].client()
        cluster.settle()  # a transfer leaves out the ranges in which the node has no vote yet
        eventually(lambda: cluster[1].run("leader", "transfer", "n2").code == 0 and cluster.status(1)["meta"]["leader"] == "n2",
                   what="the newer one leads range 0")
        new.must("ACL", "SETUSER", "u", "~*", "alldbs", "+@all", "-shutdown", "-json.set")
        for rule in ("db=0", "resetdbs", "-@json"):
            check("until all members run" in str(new.cmd("ACL", "SETUSER", "u", rule)), rule)
        check(old.must("ACL", "DRYRUN", "u", "GET", "k") == "OK")


@labels("long")
def test_members_without_a_replica_of_range_0():
    with Cluster(7, ranges=2, settle=False) as cluster:
        eventually(lambda: once(cluster[0], "ACL SETUSER root on >root ~* &* +@all") == ["OK"], what="the level rises")
        eventually(lambda: len(cluster.status()["meta"]["replicas"]) == 5 and
                   all(list(cluster.members(i).values()) == ["alive"] * 7 for i in range(7)), what="two have copies only")

        def make(node, first):
            node.client().must_all([("ACL", "SETUSER", "u%d" % i, "on", ">p", "~%d:*" % i) for i in range(first, 1200, 6)])

        threads = [threading.Thread(target=make, args=(cluster[i], i)) for i in range(6)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        revoke_through_each(cluster.nodes, 28)
        lists = [once(node, "ACL LIST")[0] for node in cluster]
        check(len(lists[0]) == 1202 and all(one == lists[0] for one in lists), len(lists[0]))
        informed = [replica["name"] for replica in cluster.status()["meta"]["replicas"]]
        outer = next(node for node in cluster if node.name not in informed)
        check(once(outer, "ACL SETUSER default off") == ["OK"])
        for node in cluster:
            node.kill9()
        check(once(outer.start(), "PING") == ["TRYAGAIN"] and status(outer) == 503, "it cannot know the users")
        check(once(outer, "DEL" + " key" * 20) == ["TRYAGAIN"], "too long for a client that has not logged in")
        for node in cluster:
            if node is not outer:
                node.start()
        eventually(lambda: once(outer, "PING", "AUTH root root") == ["NOAUTH", "OK"])


@labels("long")
def test_nodes_that_stand_still_or_start_alone():
    with Cluster(3, ranges=2) as cluster:
        eventually(lambda: once(cluster[0], "ACL SETUSER ann on >one ~* +@all") == ["OK"], what="the level rises")
        admin, waiting = cluster.client(0), login(cluster[2], "ann", "one")
        cluster[2].freeze()
        eventually(lambda: admin.cmd("ACL", "SETUSER", "ann", "-ping") == "OK")
        waiting.send("PING")
        cluster[2].thaw()
        check(word(waiting.read()) == "NOPERM")
        cluster.settle()
        admin.must("ACL", "SETUSER", "default", "off")
        for node in cluster:
            node.kill9()
        check(once(cluster[1].start(), "PING")[0] in ("NOAUTH", "TRYAGAIN"), "alone, it goes by what it knew, or by nothing")
        cluster[0].start()
        cluster[2].args.append("--rescue")
        eventually(lambda: once(cluster[2] if cluster[2].alive() else cluster[2].start(), "ACL SETUSER default on") == ["OK"])
        eventually(lambda: once(cluster[0], "PING") == once(cluster[1], "PING") == ["PONG"])


@labels("long")
def test_an_open_default_is_not_for_other_machines():
    if not can_cut():
        skip("no network namespaces")
    with Cluster(1, links=True, ranges=2) as cluster:
        node = cluster[0]
        check(once(node, "ACL SETUSER default >one") == ["OK"])
        node.term()
        node.addresses["--listen"] = "0.0.0.0:7379"
        check(once(node.start(), "AUTH one", "ACL SETUSER default nopass", "RESET", "PING") == ["OK", "OK", "RESET", "PONG"])
        with socket.create_connection((node.place.address, 7379)) as far, far.makefile("rb") as answers:
            far.sendall(b"PING\r\nAUTH default any\r\n")
            check(answers.readline().startswith(b"-NOAUTH") and answers.readline().startswith(b"-WRONGPASS"))


def test_a_certificate_names_the_user():
    folder = temp_folder()
    check(run("cert", "--dir", folder).code == 0 and run("cert", "--dir", folder, "--client", "ann").code == 0)
    context = ssl.create_default_context(cafile=folder + "/ca.crt")
    context.load_cert_chain(folder + "/ann.crt", folder + "/ann.key")
    with Node(args=["--requirepass", "own", "--peer", "off", "--tls-listen", "127.0.0.2:0", "--tls-cert", folder + "/server.crt",
                    "--tls-key", folder + "/server.key", "--tls-ca", folder + "/ca.crt"]) as node:
        def lines(text, count):
            host, port = node.ready["tls-resp"].split(":")
            with context.wrap_socket(socket.create_connection((host, int(port))), server_hostname="localhost") as stream:
                stream.sendall(text)
                answers = stream.makefile("rb")
                return [answers.readline().split()[0] for _ in range(count)]

        admin = login(node, "default", "own")
        check(lines(b"PING\r\n", 1) == [b"-NOAUTH"], "there is no such user")
        admin.must("ACL", "SETUSER", "ann", "on", *ALL)
        check(lines(b"AUTH own\r\nRESET\r\nACL WHOAMI\r\n", 4) == [b"+OK", b"+RESET", b"$3", b"ann"])
        admin.must("ACL", "SETUSER", "ann", "off")
        check(lines(b"PING\r\n", 1) == [b"-NOAUTH"])


main()
