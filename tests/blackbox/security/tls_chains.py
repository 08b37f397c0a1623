#!/usr/bin/env python3
"""Chains of certificates: revocation, expiry, the reports of both, and the host names that clients verify (docs/operations/tls.md)."""

import contextlib
import http.client
import itertools
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import (  # noqa: E402
    EXIT_FAILED, EXIT_USAGE, Client, ConnectionLost, Node, RespError, check, eventually, main, run, skip, temp_folder)

TEST_LABELS = ["long"]

SMALL = ["--ranges", "4", "--log-bytes", "256MiB"]
VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
CA, DAY = "basicConstraints=critical,CA:true", 86400
CONFIG = """[req]\ndistinguished_name=dn\n[dn]\n[ca]\ndefault_ca=own\n[any]\ncommonName=supplied
[own]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=sha256\npolicy=any\ncopy_extensions=copy\nunique_subject=no\n"""


def stamp(seconds_from_now):
    return time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds_from_now))


class Authority:
    """A folder of certificates and revocation lists. It begins with `root`, and with `node` for 127.0.0.1."""

    def __init__(self):
        self.folder = temp_folder()
        self.write("openssl.conf", CONFIG.encode())
        self.issue("root", None, CA)
        self.issue("node", "root", "subjectAltName=IP:127.0.0.1")

    def path(self, name):
        return os.path.join(self.folder, name)

    def read(self, name):
        with open(self.path(name), "rb") as file:
            return file.read()

    def write(self, name, content):
        with open(os.open(self.path(name), os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            file.write(content)
        return self.path(name)

    def join(self, name, parts):
        return self.write(name, b"".join(self.read(part) for part in parts.split()))

    def openssl(self, words):
        done = subprocess.run(["openssl", *words.split()], cwd=self.folder, capture_output=True, timeout=120)
        check(done.returncode == 0, words, done.stderr)

    def issue(self, name, by, extension="keyUsage=digitalSignature", lasts=100 * DAY, subject=None):
        self.write("index", b"")
        self.openssl(f"req -config openssl.conf -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key "
                     f"-subj /CN={subject or name} -addext {extension} -out request")
        signer = f"-cert {by}.crt -keyfile {by}.key" if by else f"-selfsign -keyfile {name}.key"
        self.openssl(f"ca -config openssl.conf -batch -notext {signer} -in request -out {name}.crt "
                     f"-startdate {stamp(-9 * DAY)} -enddate {stamp(lasts)}")

    def list(self, name, by, revoked="", lasts=30 * DAY, age=60):
        self.write("index", b"")
        as_ca = f"ca -config openssl.conf -cert {by}.crt -keyfile {by}.key"
        for each in revoked.split():
            self.openssl(f"{as_ca} -revoke {each}.crt")
        self.openssl(f"{as_ca} -gencrl -crl_lastupdate {stamp(-age)} -crl_nextupdate {stamp(lasts)} -out {name}")

    def serve(self, *args, name="node", host="127.0.0.1", trust=None):
        flags = ["--tls-listen", host + ":0", "--tls-http", host + ":0", "--tls-cert", self.path(name + ".crt"),
                 "--tls-key", self.path(name + ".key")]
        return Node(args=SMALL + flags + (["--tls-ca", self.join("trust", trust)] if trust else []) + list(args))

    def reload(self, node, trust):
        self.join("trust", trust)
        return run("config", "reload", "--node", node.http_address)

    def context(self, chain=None, version=None):
        made = ssl.create_default_context(cafile=self.path("root.crt"))
        made.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if chain is not None:
            made.load_cert_chain(self.join("chain", chain), self.path(chain.split()[0].replace(".crt", ".key")))
        if version is not None:
            made.minimum_version = made.maximum_version = version
        return made


def port_of(node, door="resp"):
    return int(node.ready["tls-" + door].rsplit(":", 1)[1])


def visit(node, context, door="resp", session=None):
    """The session and whether it was resumed; None if the node refuses the client."""
    try:
        with socket.create_connection(("127.0.0.1", port_of(node, door)), 120) as plain, \
                context.wrap_socket(plain, server_hostname="127.0.0.1", session=session) as link:
            link.sendall(b"PING\r\n" if door == "resp" else b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return (link.session, link.session_reused) if link.recv(100) else None
    except (ssl.SSLError, ConnectionError, ConnectionLost):
        return None


def fetch(node, target):
    connection = http.client.HTTPConnection(node.http_address, timeout=120)
    try:
        connection.request("GET", target)
        return connection.getresponse().read().decode()
    finally:
        connection.close()


def test_a_list_revokes_any_certificate_of_the_chain():
    pki = Authority()
    pki.issue("upper", "root", CA)
    pki.issue("lower", "upper", CA)
    pki.issue("alice", "lower")
    pki.list("lower.crl", "lower")
    pki.list("root.crl", "root")
    pki.list("no-upper.crl", "root", "upper", age=30)
    pki.list("no-lower.crl", "upper", "lower")
    pki.list("earlier.crl", "root", "upper", age=DAY)
    contexts = [pki.context("alice.crt lower.crt upper.crt", version) for version in VERSIONS]
    with pki.serve(trust="root.crt") as node:
        for cas in ("root.crt", "root.crt upper.crt lower.crt"):
            for lists, served in (("", True), ("root.crl", True), ("no-upper.crl", False), ("earlier.crl root.crl", True),
                                  ("root.crl no-upper.crl", False), ("no-lower.crl", False)):
                check(pki.reload(node, f"{cas} lower.crl {lists}").code == 0)
                for context, door in zip(contexts, ("resp", "http")):
                    check((visit(node, context, door) is not None) == served, cas, lists, door)
        # files as `cat` joins them: with a byte-order mark each, and without their last newlines
        pki.write("marked.crl", b"\xef\xbb\xbf" + pki.read("no-upper.crl").replace(b"\n", b"\r\n"))
        pki.write("cut.crl", pki.read("lower.crl").rstrip())
        for trust in ("root.crt lower.crl marked.crl", "root.crt cut.crl no-upper.crl"):
            check(pki.reload(node, trust).code == 0 and visit(node, contexts[0]) is None, trust)
    pki.list("stale.crl", "root", lasts=-60, age=DAY)
    with pki.serve(trust="root.crt lower.crl stale.crl") as node:
        check(visit(node, contexts[0]) is not None, "only the issuer's list must be current")


def test_no_session_outlives_its_chain():
    pki = Authority()
    with pki.serve(trust="root.crt") as node:
        for lasts in (2, 6, 18, 54):  # a busy machine needs a longer one
            pki.issue("brief", "root", CA, lasts=lasts)
            ends = time.time() + lasts
            pki.issue("alice", "brief")
            ways = [(pki.context("alice.crt brief.crt", version), door) for version in VERSIONS for door in ("resp", "http")]
            first = [visit(node, *way) for way in ways]
            again = [made and visit(node, *way, made[0]) for way, made in zip(ways, first)]
            if all(made and made[1] for made in again):
                break
        check(all(made and made[1] for made in again), "sessions are resumed while the chain is valid", again)
        time.sleep(max(0, ends + 1.1 - time.time()))
        for way, made, resumed in zip(ways, first, again):
            check(visit(node, *way, made[0]) is None and visit(node, *way, resumed[0]) is None, way[0].maximum_version, way[1])


def test_any_node_reports_the_dates_of_all():
    pki = Authority()
    pki.issue("old", "root", "subjectAltName=IP:127.0.0.1", lasts=-60)
    pki.issue("retired", None, CA, lasts=-60)
    pki.list("stale.crl", "root", lasts=-60, age=DAY)
    pki.list("fresh.crl", "root")
    pki.join("n2.crt", "old.crt")
    pki.join("n2.key", "old.key")

    def says(state, *texts):
        def found():
            verdict = json.loads(fetch(first, "/status"))["verdict"]
            return verdict["state"] == state and all(text in str(verdict) for text in texts)
        eventually(found, what=f"{state}: {texts}")

    def expiry(kind):
        return int(re.search(r'duramen_tls_cluster_expiry_seconds{kind="%s"} (\d+)' % kind, fetch(first, "/metrics")).group(1))

    with Node(args=SMALL + ["--name", "n1"]) as first, \
            pki.serve("--name", "n2", "--join", first.ready["peer"], name="n2", trust="retired.crt stale.crl") as second:
        says("DEGRADED", "the TLS certificate on n2 has expired", "CA certificate for clients on n2", "revocation list on n2")
        result = run("status", "--node", first.http_address)
        check(result.code == EXIT_FAILED and "certificate" in result.out, result)
        check(all(0 < expiry(kind) < time.time() for kind in ("certificate", "ca", "crl")))
        pki.join("n2.crt", "node.crt")
        pki.join("n2.key", "node.key")
        check(pki.reload(second, "retired.crt root.crt stale.crl fresh.crl").code == 0)
        says("OK", "CA certificate for clients on n2 has less than 14 days left")
        check(expiry("crl") > time.time() + 29 * DAY and expiry("certificate") > time.time() + 99 * DAY)
        member = json.loads(fetch(first, "/status"))["members"][1]
        check(member["tls_expires"] == {kind: expiry(kind) for kind in ("certificate", "ca", "crl")}, member)
        result = pki.reload(second, "root.crt stale.crl")
        check(result.code == EXIT_FAILED and "revocation list that expired on" in result.err, result)


def connect(pki, host, port):
    client = Client(port)
    client.socket = pki.context().wrap_socket(client.socket, server_hostname=host)
    return client


def hosts_told(client):
    """The hosts in every reply that names nodes, once the slots have two."""
    def slots():
        places = [place for arc in client.must("CLUSTER", "SLOTS") for place in arc[2:]]
        return len({place[1] for place in places}) == 2 and places

    hosts = {place[0] for place in eventually(slots, what="both nodes in CLUSTER SLOTS")}
    hosts.add(client.must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "any")[0])
    hosts |= {line.split()[1].split(b":")[0] for line in client.must("CLUSTER", "NODES").splitlines()}
    records = [each for shard in client.must("CLUSTER", "SHARDS") for each in shard[3]] + client.must("SENTINEL", "MASTERS")
    records += client.must("SENTINEL", "SENTINELS", "any") + client.must("SENTINEL", "REPLICAS", "any")
    hosts |= {record[record.index(b"ip") + 1] for record in records}
    moves = [reply for reply in client.pipeline([("GET", i) for i in range(20)]) if isinstance(reply, RespError)]
    return hosts | {str(move).split()[2].split(":")[0].encode() for move in moves if move.word == "MOVED"}


def test_clients_are_told_names_that_they_can_verify():
    pki = Authority()
    pki.issue("named", "root", "subjectAltName=DNS:localhost,DNS:db.example")
    if socket.getaddrinfo("localhost", 0, flags=socket.AI_PASSIVE)[0][4][0] != "127.0.0.1":
        skip("localhost is not 127.0.0.1 first")
    named = {"name": "named", "host": "localhost"}
    with pki.serve("--listen", "localhost:0", **named) as first, \
            pki.serve("--listen", "localhost:0", "--join", first.ready["peer"], **named) as second:
        with connect(pki, "localhost", port_of(first)) as client, second.client() as plain:
            check(hosts_told(client) == hosts_told(plain) == {b"localhost"}, hosts_told(client), hosts_told(plain))
    # the certificate has only the IP address; the node listens on an address that it does not have
    for flags, host in (({"host": "localhost"}, "127.0.0.1"), ({"name": "named"}, "db.example")):
        with pki.serve(**flags) as node, connect(pki, host, port_of(node)) as client:
            check(client.must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "any")[0] == host.encode(), flags)


def test_commands_trust_the_same_over_resp_and_http():
    pki = Authority()
    pki.issue("common", "root", "subjectAltName=IP:127.0.0.1", subject="localhost")
    pki.issue("alice", "root")
    os.mkdir(pki.path("cas"))
    pki.join("cas/root.pem", "root.crt")
    pki.openssl("rehash cas")
    saved = {name: pki.write("saved-" + name, b"\xef\xbb\xbf  " + pki.read(name).replace(b"\n", b" \r  "))
             for name in ("root.crt", "alice.crt", "alice.key")}
    with pki.serve(name="common", trust="saved-root.crt") as node:
        for door, command in (("resp", ["cli", "PING"]), ("http", ["status"])):
            address = "localhost:%d" % port_of(node, door)
            for flags, env in ((["--tls"], {"SSL_CERT_DIR": pki.path("cas")}),
                               (["--ca", saved["root.crt"], "--cert", saved["alice.crt"], "--key", saved["alice.key"]], {})):
                result = run(*command, "--node", address, *flags, env=env)
                check(result.code == 0, flags, result)
        result = run("status", "--node", "localhost:%d" % port_of(node, "http"), "--ca", pki.path("alice.crt"),
                     env={"SSL_CERT_DIR": pki.path("cas")})
        check(result.code == EXIT_FAILED and "unknown CA" in result.err, result)


def relay(listener, ports):
    """Gives each connection to the next of the ports, and those after that to the last."""
    def pump(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    with contextlib.suppress(OSError):
        for port in itertools.chain(ports, itertools.repeat(ports[-1])):
            ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            for way in (ends, ends[::-1]):
                threading.Thread(target=pump, args=way, daemon=True).start()


def test_each_https_connection_is_verified():
    """A command probes an address before libcurl asks it, so a wrong certificate must be shown to the second connection."""
    pki = Authority()
    pki.issue("misnamed", "root", "subjectAltName=DNS:db.example")
    pki.issue("foreign", None, "subjectAltName=IP:127.0.0.1")
    with pki.serve() as good:
        for name, code, says in (("node", 0, ""), ("misnamed", EXIT_FAILED, "not for the name"), ("foreign", EXIT_FAILED, "unknown CA")):
            with pki.serve(name=name) as other, socket.create_server(("127.0.0.1", 0)) as listener:
                threading.Thread(target=relay, args=(listener, [port_of(good, "http"), port_of(other, "http")]), daemon=True).start()
                result = run("member", "list", "--node", listener.getsockname()[1], "--ca", pki.path("root.crt"))
                check(result.code == code and says in result.err, name, result)


def test_config_check_reads_the_files():
    pki = Authority()
    pki.openssl("x509 -in node.crt -outform DER -out node.der")
    pki.openssl("pkey -in node.key -outform DER -out key.der")
    pki.openssl("pkcs12 -export -in node.crt -inkey node.key -passout pass: -out node.p12")
    pki.write("wide.crt", pki.read("node.crt").decode().encode("utf-16"))
    for cert, key, says in (("node.crt", "node.key", ""), ("node.crt", "root.key", "does not belong"),
                            ("node.der", "node.key", "openssl x509 -inform DER"), ("node.crt", "key.der", "openssl pkey -inform DER"),
                            ("node.p12", "node.p12", "openssl pkcs12"), ("wide.crt", "node.key", "is UTF-16")):
        result = run("config", "check", "--tls-listen", "7479", "--tls-cert", pki.path(cert), "--tls-key", pki.path(key))
        check(result.code == (EXIT_USAGE if says else 0) and says in result.err, cert, key, result)
    for flag in ("--password-file", "--cluster-secret-file"):
        check(run("config", "check", flag, pki.write("empty", b"")).code == EXIT_USAGE, flag)


def test_no_two_ports_are_the_same():
    pki = Authority()
    with socket.socket() as taken:  # bound, so that nobody else gets it; a node may bind it too, as long as nobody listens
        taken.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        for one, other, host in (("listen", "tls-http", "127.0.0.1"), ("tls-listen", "tls-http", "127.0.0.1"),
                                 ("tls-listen", "peer", "127.0.0.1"), ("http", "listen", "0.0.0.0")):
            addresses = dict.fromkeys(("listen", "http", "peer", "tls-listen", "tls-http"), "0")
            addresses.update({one: port, other: f"{host}:{port}"})
            result = run("serve", "--data", temp_folder(), *SMALL, *[f"--{flag}={text}" for flag, text in addresses.items()],
                         "--tls-cert", pki.path("node.crt"), "--tls-key", pki.path("node.key"), "--requirepass", "word",
                         "--cluster-secret-file", pki.write("secret", b"s" * 32))
            check(result.code == EXIT_USAGE and "a port of its own" in result.err, one, other, result)


if __name__ == "__main__":
    main()
