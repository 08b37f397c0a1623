#!/usr/bin/env python3
"""Clients over TLS: each connects, or is refused, as versions and certificates say; and the dashboard over https.

The programs of tls/ are called with PORT CA CERT KEY USER PASSWORD, where "" is none, and TLS_VERSION in the environment. They
have a large value echoed, and print the user whom the node takes them for."""

import base64
import functools
import glob
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import browser  # noqa: E402
import programs  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import SOURCE, Node, check, labels, main, skip, skip_part, temp_folder  # noqa: E402
from pki import Pki, tls_port  # noqa: E402

PKI = Pki()
VERSIONS = ("TLSv1.2", "TLSv1.3")
DISTRUST = re.compile(r"certificate|verif|did not match", re.I)
BLIND_TO_NAMES = ("redis-cli", "hiredis")  # they check the chain only
BOB = ("bob", "secret")
NOBODY = ("", "")

# by the node's certificate and --tls-clients: the client's certificate, its login, and whom it is taken for. None: the node
# refuses it; DISTRUST: it refuses the node.
CELLS = {
    ("server", None): [(None, NOBODY, "default"), (None, BOB, "bob"), (None, ("bob", "wrong"), None), ("alice", NOBODY, "default")],
    ("server", "optional"): [(None, NOBODY, "default"), ("alice", NOBODY, "alice"), ("alice", BOB, "bob"), ("expired-alice", NOBODY, None)],
    ("server", "required"): [(None, NOBODY, None), (None, BOB, None), ("alice", NOBODY, "alice"), ("client", BOB, "bob"),
                             ("expired-alice", NOBODY, None), ("foreign-alice", NOBODY, None)],
    ("foreign-server", None): [(None, NOBODY, DISTRUST)],
    ("expired-server", None): [(None, NOBODY, DISTRUST)],
    ("misnamed-server", None): [(None, NOBODY, DISTRUST)],
}


@functools.cache
def only(version):
    """An environment in which OpenSSL speaks this version alone: few libraries have a setting for that."""
    path = os.path.join(temp_folder(), "openssl.cnf")
    with open(path, "w") as file:
        file.write("openssl_conf = init\n[init]\nssl_conf = ssl\n[ssl]\nsystem_default = all\n[all]\n"
                   "MinProtocol = %s\nMaxProtocol = %s\nCipherString = DEFAULT@SECLEVEL=0\n" % (version, version))
    return dict(os.environ, OPENSSL_CONF=path, TLS_VERSION=version)


def output_of(command, version, stdin=""):
    done = subprocess.run(list(map(str, command)), env=only(version), input=stdin, text=True, errors="replace", capture_output=True,
                          timeout=120)
    return done.stdout, done.stderr


def last_line(command, version):
    out, errors = output_of(command, version)
    return (out.splitlines() or [""])[-1], out + errors


def library(path, node, version, cert, login):
    return last_line([path, tls_port(node), PKI.ca, *((PKI.crt(cert), PKI.key(cert)) if cert else NOBODY), *login], version)


def redis_cli(node, version, cert, login):
    """After a wrong password it goes on as the default user."""
    flags = (PKI.show(cert) if cert else []) + (["--user", login[0], "--pass", login[1], "--no-auth-warning"] if login[0] else [])
    who, said = last_line(["redis-cli", "-h", "127.0.0.1", "-p", tls_port(node), "--tls", "--cacert", PKI.ca, *flags,
                           "ACL", "WHOAMI"], version)
    return None if "WRONGPASS" in said else who, said


def s_client(node, version, cert, login):
    flags = ["-cert", PKI.crt(cert), "-key", PKI.key(cert)] if cert else []
    lines = ("AUTH %s %s\r\n" % login if login[0] else "") + "ACL WHOAMI\r\nQUIT\r\n"
    out, errors = output_of(["openssl", "s_client", "-connect", "127.0.0.1:%d" % tls_port(node), "-CAfile", PKI.ca, "-verify_return_error",
                             "-verify_ip", "127.0.0.1", "-x509_strict", "-brief", "-ign_eof", *flags], version, lines)
    who = re.search(r"^\$\d+\n(\w+)\n\+OK", out, re.M)
    check(not who or "Protocol version: " + version in errors, errors)
    return who[1] if who and "WRONGPASS" not in out else None, out + errors


def curl(node, version, cert, login):
    """Each user may read one key, whose value is the user's name; `default` may read all, and so the first."""
    flags = (PKI.show(cert) if cert else []) + (["--user", "%s:%s" % login] if login[0] else [])
    urls = ["https://127.0.0.1:%d/kv/%s" % (tls_port(node, "http"), name) for name in ("default", "alice", "bob")]
    out, errors = output_of(["curl", "-q", "-sS", "--fail", "--noproxy", "*", "--cacert", PKI.ca, "--tls-max", version[4:], "-w", " ",
                             *flags, *urls], version)
    return (out.split() or [None])[0], out + errors


def build_hiredis():
    """Debian 12's is too old for TLS, but Redis' source package has a newer one. None if that cannot be had."""
    cache = os.path.join(os.path.dirname(programs.FOLDER), "redis-suite")
    fetched = subprocess.run([SOURCE + "/tests/lib/debian-source", "redis", cache, "bookworm"], capture_output=True, text=True)
    found = glob.glob(os.path.join(cache, "**", "deps", "hiredis"), recursive=True)
    if fetched.returncode != 0 or not found:
        skip_part("hiredis: %s" % fetched.stdout.strip())
        return None
    program = os.path.join(temp_folder(), "hiredis")
    sources = [os.path.join(found[0], name + ".c") for name in ("alloc", "async", "hiredis", "net", "read", "sds", "ssl")]
    subprocess.run(["cc", "-w", "-I", os.path.dirname(found[0]), "-o", program, os.path.join(programs.HERE, "tls", "hiredis.c"), *sources,
                    "-lssl", "-lcrypto"], check=True)
    return program


def check_matrix(clients, kinds=CELLS, versions=VERSIONS):
    wrong, count = [], 0
    for certificate, asking in kinds:
        with Node(args=PKI.serve(certificate, asking)) as node:
            admin = node.client()
            for name in ("default", "alice", "bob"):
                admin.must("SET", name, name)
            admin.must("ACL", "SETUSER", "alice", "on", ">unknown", "~alice", "+@all")
            admin.must("ACL", "SETUSER", "bob", "on", ">" + BOB[1], "~bob", "+@all")
            for cert, login, expected in CELLS[certificate, asking]:
                for name, client in clients.items():
                    wanted = "default" if certificate == "misnamed-server" and name in BLIND_TO_NAMES else expected
                    for version in versions:
                        who, said = client(node, version, cert, login)
                        who = who if who in ("default", "alice", "bob") else None
                        count += 1
                        if (who or not DISTRUST.search(said)) if wanted is DISTRUST else who != wanted:
                            wrong.append((name, version, certificate, asking, cert, login[0], wanted, said[-300:]))
            check(admin.cmd("PING") == "PONG")
    check(not wrong, "\n".join(map(repr, wrong)))
    print("%d cells of %s" % (count, ", ".join(clients)))


def tools():
    return {name: client for name, client in (("redis-cli", redis_cli), ("openssl", s_client), ("curl", curl)) if shutil.which(name)}


def test_a_sample():
    check_matrix(tools(), [("server", "required")], VERSIONS[1:])


@labels("long")
def test_tools():
    check_matrix(tools())


@labels("long")
def test_libraries():
    names = programs.runnable(["ioredis", "node-redis", "redis-py", "phpredis"])
    paths = {name: os.path.join(programs.FOLDER, "tls", name) for name in names}
    paths["hiredis"] = build_hiredis()
    check_matrix({name: functools.partial(library, path) for name, path in paths.items() if path})


@labels("long")
def test_older_versions_are_refused():
    with Node(args=PKI.serve()) as node:
        for door in ("resp", "http"):
            for version in ("TLSv1", "TLSv1.1"):
                _, errors = output_of(["openssl", "s_client", "-connect", "127.0.0.1:%d" % tls_port(node, door), "-brief"], version)
                check("alert protocol version" in errors, door, version, errors)


def pin_of(certificate):
    """How Chromium is told to trust one key."""
    pem = subprocess.run(["openssl", "x509", "-in", certificate, "-noout", "-pubkey"], capture_output=True, text=True, check=True).stdout
    return base64.b64encode(hashlib.sha256(base64.b64decode("".join(pem.splitlines()[1:-1]))).digest()).decode()


@labels("long")
def test_the_dashboard_as_a_user():
    """PICTURE=FILE.png keeps what it looks like."""
    if not browser.find_browser():
        skip("there is no browser")
    with Cluster(2, ranges=4, args=PKI.serve()) as cluster:
        admin = cluster.client()
        admin.must("ACL", "SETUSER", "viewer", "on", ">secret", "+info")
        admin.must("ACL", "SETUSER", "default", "off")
        address, other = ("127.0.0.1:%d/" % tls_port(node, "http") for node in cluster)
        with browser.Browser() as page:
            refusal = page.call("Page.navigate", url="https://" + address)
            check(refusal.get("errorText") == "net::ERR_CERT_AUTHORITY_INVALID", refusal)
        with browser.Browser(flags=["--ignore-certificate-errors-spki-list=" + pin_of(PKI.crt("server"))]) as page:
            page.open("https://viewer:secret@" + address)
            page.wait("document.getElementById('verdict-state').textContent === 'OK'", 60, "the stream takes the page's login")
            check(page.run("isSecureContext && location.protocol === 'https:'"))
            check(all(url.startswith(("https:", "data:")) for url in page.requests()), page.requests())
            page.wait("document.querySelector('#own-pages a')?.href === 'https://%s'" % other, 60, "a link to the other's port with TLS")
            check(page.complaints() == [], json.dumps(page.complaints()))
            if os.environ.get("PICTURE"):
                page.picture(os.environ["PICTURE"])


main()
