#!/usr/bin/env python3
"""`duramen cert`, and the program's commands over TLS and as a user: they work, and each refusal is one sentence that says what to do."""

import json
import os
import shlex
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, labels, main, run, temp_folder  # noqa: E402
from pki import Pki, cert, tls_port  # noqa: E402

PKI = Pki()
TRUST = ["--tls", "--ca", PKI.ca]
BENCH = ["bench", "--no-progress", "--clients", 2, "--keys", 50, "--requests", 100]


def at(node, door, host="127.0.0.1"):
    return ["--node", "%s:%d" % (host, tls_port(node, door))]


def done(*args, **options):
    result = run(*args, **options)
    check(result.code == 0, args, result)
    return result.out


def refused(*args, says, code=1):
    result = run(*args)
    check(result.code == code and result.err.count("\n") == 1 and all(words in result.err for words in says), args, says, result)


def all_refuse(node, *flags, says):
    """By libcurl, and by both users of the program's own connections."""
    refused("status", *at(node, "http"), *flags, says=says)
    refused("get", "k", *at(node, "resp"), *flags, says=says)
    refused(*BENCH, *at(node, "resp"), *flags, says=says)


def contents(folder):
    found = {}
    for name in os.listdir(folder):
        with open(os.path.join(folder, name), "rb") as file:
            found[name] = file.read()
    return found


def verifies(folder, name, *flags):
    return subprocess.run(["openssl", "verify", "-x509_strict", "-auth_level", "3", "-CAfile", folder + "/ca.crt", *flags,
                           "%s/%s.crt" % (folder, name)], capture_output=True).returncode == 0


def password_file(password):
    path = os.path.join(temp_folder(), "password")
    with open(path, "w") as file:
        file.write(password + "\n")
    return path


def test_cert_makes_what_is_missing_and_keeps_the_rest():
    folder = os.path.join(temp_folder(), "a folder")
    advice = cert(folder).out
    first = contents(folder)
    check(sorted(first) == ["ca.crt", "ca.key", "client.crt", "client.key", "server.crt", "server.key"], sorted(first))
    check(all(os.stat(os.path.join(folder, name)).st_mode & 0o777 == 0o600 for name in first if name.endswith(".key")))
    check(verifies(folder, "server", "-purpose", "sslserver", "-verify_hostname", "localhost", "-verify_ip", "::1"))
    check(verifies(folder, "client", "-purpose", "sslclient") and not verifies(folder, "client", "-purpose", "sslserver"))

    cert(folder)
    cert(folder, "--name", "n2", "--host", "*.db.invalid,[fd00::2]", "--client", "alice")
    check(verifies(folder, "n2", "-verify_hostname", "a.db.invalid", "-verify_ip", "fd00::2") and verifies(folder, "alice"))
    refused("cert", "--dir", folder, "--host", "db.invalid", says=["server.crt", "--force"])
    for wrong in (["--client", "ca"], ["--client", "../x"], ["--name", "ca"], ["--host", "db:7379"], ["--host", "10.0.0.256"]):
        refused("cert", "--dir", folder, "--force", *wrong, says=[], code=2)
    check(first.items() <= contents(folder).items(), "something was replaced unasked")

    cert(folder, "--host", "db.invalid", "--force")
    check(verifies(folder, "server", "-verify_hostname", "db.invalid"))
    check([name for name, text in sorted(contents(folder).items()) if first.get(name, text) != text] == ["server.crt", "server.key"])

    # what it advises works, on other ports
    serve, status = (shlex.split(line)[1:] for line in advice.splitlines() if line.startswith("  duramen "))
    with Node(args=[word.replace(":7479", ":0").replace(":7480", ":0") for word in serve[1:]]) as node:
        done(*(word.replace(":7480", ":%d" % tls_port(node, "http")) for word in status))
    os.remove(folder + "/ca.key")
    refused("cert", "--dir", folder, "--force", says=["ca.crt", "never replaced"])


def test_a_node_is_verified():
    with Node(args=PKI.serve("foreign-server")) as node:
        all_refuse(node, *TRUST, says=["unknown CA", "--ca"])
    with Node(args=PKI.serve("misnamed-server")) as node:
        all_refuse(node, *TRUST, says=["not for the name 127.0.0.1"])
        refused("get", "k", *at(node, "resp", "localhost"), *TRUST, says=["not for the name localhost"])
    with Node(args=PKI.serve("expired-server")) as node:
        all_refuse(node, *TRUST, says=["has expired"])


def test_each_refusal_says_what_to_do():
    with Node(args=PKI.serve(clients="required")) as node:
        alice = TRUST + PKI.show("alice")
        node.client().must("ACL", "SETUSER", "alice", "on", ">unknown", "~a*", "+get", "+set")
        node.client().must("ACL", "SETUSER", "bob", "on", ">secret", "~*", "+@all")
        all_refuse(node, says=["speaks TLS", "--tls"])
        all_refuse(node, "--tls", says=["unknown CA"])
        all_refuse(node, *TRUST, says=["wants a client certificate", "--cert"])
        all_refuse(node, *TRUST, *PKI.show("expired-alice"), says=["refuses the certificate", "expired"])
        all_refuse(node, "--ca", PKI.crt("none"), says=["none.crt cannot be read"])
        all_refuse(node, *TRUST, "--cert", PKI.crt("alice"), "--key", PKI.key("client"), says=["must have the key of --cert"])
        refused("status", "--node", node.http_address, *TRUST, says=["does not speak TLS"])
        refused("get", "k", "--node", node.resp_port, *TRUST, says=["does not speak TLS"])
        value = "v" * 100000
        for door in ("resp", "http"):
            done("set", "a" + door, value, *at(node, door, "localhost"), *alice)
            check(done("get", "a" + door, *at(node, door), *alice) == value + "\n")
            refused("set", "b", "v", *at(node, door), *alice, says=["--user", "ACL SETUSER"])
            refused("set", "b", "v", *at(node, door), *alice, "--user", "bob", "--password-file", password_file("no"),
                    says=["check --user"])
            done("set", "b", "v", *at(node, door), env={
                "DURAMEN_CA_FILE": PKI.ca, "DURAMEN_CERT_FILE": PKI.crt("alice"), "DURAMEN_KEY_FILE": PKI.key("alice"),
                "DURAMEN_USERNAME": "bob", "DURAMEN_PASSWORD": "secret"})
        done(*BENCH, "--load", "--workload", "mixed", "--value-size", 40000, "--pipeline", 8, *at(node, "resp"), *alice, "--user", "bob",
             "--password", "secret")


@labels("long")
def test_the_secret_of_nodes_with_tls_alone():
    file, new = (os.path.join(temp_folder(), name) for name in ("secret", "new"))
    done("secret", "new", file)
    fingerprint = done("secret", "new", new).split()[-1]
    flags = PKI.serve(clients="required") + ["--listen", "off", "--http", "off", "--require-tls", "--cluster-secret-file", file]
    login = TRUST + PKI.show("client")
    with Node(args=flags) as first, Node(args=flags + ["--join", first.ready["peer"]]) as second:
        eventually(lambda: run("secret", "status", *at(second, "http"), *login).code == 0, what="the level")
        done("secret", "rotate", new, *at(second, "http"), *login)
        check(done("secret", "status", *at(first, "http"), *login).count(fingerprint) == 2)


@labels("long")
def test_every_command_on_three_nodes():
    """The default user may nothing, so that no command gets by without saying who it is."""
    login = TRUST + ["--user", "admin", "--password-file", password_file("secret")]
    backup = os.path.join(temp_folder(), "backup")

    def lock(node):
        client = node.client()
        client.must("ACL", "SETUSER", "admin", "on", ">secret", "~*", "&*", "+@all")
        client.must("ACL", "SETUSER", "default", "off")

    with Cluster(3, ranges=4, args=PKI.serve()) as cluster:
        lock(cluster[0])
        there = at(cluster[1], "http") + login
        for command in ("set k v", "get k", "status --wait", "member list", "leader transfer n3", "move list", "route k", "compact",
                        "bucket create d --mode directory", "bucket list", "directory job", "config reload", "backup --out " + backup):
            refused(*command.split(), *at(cluster[1], "http"), *TRUST, says=["--password-file"])
            done(*command.split(), *there)
        for members in (["--users", 3, "--resp3"], []):
            for i in range(3):
                client = cluster.client(0)
                client.must("AUTH", "admin", "secret")
                client.must("ACL", "SETUSER", "admin%d" % i, "on", ">secret", "~*", "+@all")
            done(*BENCH, *TRUST, "--user", "admin", "--password", "secret", *members,
                 *(word for node in cluster for word in at(node, "resp")))
        check(len(json.loads(done("status", "--wait", "--json", *there))["members"]) == 3)

        # its node dies while it has the right: it goes on with another member, which it has to find at its address with TLS
        kill = "kill -9 %d; sleep 12" % cluster[1].pid
        cluster[1].expected_codes.add(-9)
        done("own", "job", "--ttl", "10s", *there, "--", "sh", "-c", kill)
    with Node(args=PKI.serve()) as node:
        lock(node)
        done("restore", "--in", backup, *at(node, "http"), *login)
        eventually(lambda: run("get", "k", *at(node, "resp"), *login).out == "v\n")


main()
