#!/usr/bin/env python3
"""The programs of programs/ over TLS, each as a user with only the rights of rights.txt: on one node, on three, and on Redis, which
must take the same rules. What was refused is printed from ACL LOG.

    tests/apps/rights.py [test_...] [NAME...]"""

import concurrent.futures
import os
import re
import secrets
import shutil
import socket
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import Client, Node, check, main, skip  # noqa: E402
from pki import Pki, tls_port  # noqa: E402
from tunnel import Tunnel  # noqa: E402

TEST_LABELS = ["long"]

AT_A_TIME = 3
PKI = Pki()
with open(os.path.join(programs.HERE, "rights.txt")) as file:
    RIGHTS = {name: rules.split() for name, rules in re.findall(r"^([\w.-]+):(.*(?:\n .*)*)", file.read(), re.M)}


class Server:
    """Where a program connects, and where users are made. `own`: rules that only Duramen has; `lacks`: those that it has not."""

    def __init__(self, port, admin_port, db=0, own=(), lacks=()):
        self.port, self.admin_port, self.db, self.own, self.lacks = port, admin_port, db, list(own), lacks

    def run(self, name, rights):
        """Returns the program's last line, and what it was refused."""
        run, password = "r" + secrets.token_hex(4), secrets.token_hex(16)
        user = "%s-%s" % (name, run)
        rules = [rule.replace("RUN", run).replace("DB", str(self.db)) for rule in rights if rule not in self.lacks]
        with Client(self.admin_port) as admin, Tunnel(self.port, PKI.ca, user, password) as tunnel:
            admin.must("ACL", "SETUSER", user, "on", ">" + password, "+select|%d" % self.db, *rules, *self.own)
            line = programs.run(name, tunnel.port, self.db, {"APP_RUN": run} if "RUN" in " ".join(rights) else {})
            entries = [dict(zip(entry[::2], entry[1::2])) for entry in admin.must("ACL", "LOG", 128)]
        check(not tunnel.problems, name, tunnel.problems)
        return line, [(entry[b"reason"].decode(), entry[b"object"].decode()) for entry in entries if entry[b"username"] == user.encode()]


def failures_among(names, servers):
    with concurrent.futures.ThreadPoolExecutor(AT_A_TIME) as pool:
        runs = {name: pool.submit(servers[i % len(servers)].run, name, RIGHTS[name]) for i, name in enumerate(names)}
    for name, run in runs.items():
        line, refused = run.result()
        if refused or not line.startswith("ok"):
            print("%s: %s; refused: %s" % (name, line, refused), flush=True)
    return {name: run.result()[0] for name, run in runs.items() if not run.result()[0].startswith("ok")}


def check_all(servers):
    programs.check_failures(failures_among(RUNNABLE, servers))
    print("%d programs passed" % len(RUNNABLE))


def door_of(node, db):
    return Server(tls_port(node), node.resp_port, db, own=["bucket:%d" % db])


def test_each_program_has_its_rights():
    check(sorted(RIGHTS) == programs.NAMES, set(RIGHTS) ^ set(programs.NAMES))
    check(not [rule for rules in RIGHTS.values() for rule in rules if rule in ("~*", "&*") or rule.startswith(("+@", "all"))])


def test_with_less_they_fail():
    """Of each kind of right one is taken away; HINCRBY is given by a script."""
    with Node(args=PKI.serve()) as node:
        for name, rule, reason in (("cachelib", "~app-cachelib:*", "key"), ("hiredis", "&app-hiredis:*", "channel"),
                                   ("phpredis", "+hincrby", "command")):
            if name in RUNNABLE:
                line, refused = door_of(node, 0).run(name, [each for each in RIGHTS[name] if each != rule])
                check(line.startswith("failed") and reason in dict(refused), name, line, refused)


def test_on_one_node():
    with Node(args=PKI.serve()) as node:
        check_all([door_of(node, 0)])


def test_on_three_nodes():
    with Cluster(3, ranges=4, args=PKI.serve()) as cluster:
        check_all([door_of(node, 1) for node in cluster])


def test_on_redis():
    if not shutil.which("redis-server"):
        skip("redis-server is not installed")
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        port, admin_port = one.getsockname()[1], other.getsockname()[1]
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(admin_port), "--tls-port", str(port), "--tls-auth-clients", "no",
               "--tls-cert-file", PKI.crt("server"), "--tls-key-file", PKI.key("server"), "--save", "", "--dir", PKI.folder]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as redis:
        try:
            check(any("Ready to accept" in line for line in redis.stdout), "Redis has ended")
            check_all([Server(port, admin_port, lacks=["+client|setinfo"])])  # came with 7.2
        finally:
            redis.kill()


RUNNABLE = programs.runnable([word for word in sys.argv[1:] if word in programs.NAMES] or programs.NAMES)
if not RUNNABLE:
    sys.exit(77)
main()
