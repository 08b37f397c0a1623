#!/usr/bin/env python3
"""A node's ports of TLS, as Python's ssl and `openssl s_client` meet them (docs/operations/tls.md)."""

import http.client
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import (  # noqa: E402
    EXIT_FAILED, EXIT_USAGE, PATIENCE, Client, ConnectionLost, Node, RespError, check, encode, eventually, labels, main, run,
    temp_folder)
from redis_peers import free_port  # noqa: E402

TEST_LABELS = ["io"]

SMALL = ["--ranges", "4", "--log-bytes", "256MiB"]
KINDS = {"ec": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"], "rsa": ["rsa:2048"], "weak": ["rsa:1024"],
         "ed25519": ["ed25519"]}
HOSTS = "subjectAltName=IP:127.0.0.1,DNS:db.example"
FOLDER = temp_folder()


def path(name):
    return os.path.join(FOLDER, name)


def openssl(*args, stdin=b""):
    return subprocess.run(["openssl", *map(str, args)], input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          timeout=120)


def issue(name, by=None, kind="ec", days=30, extension=HOSTS, subject=None):
    """Makes NAME.crt and NAME.key, once. Without `by` it is a CA."""
    crt, key = path(name + ".crt"), path(name + ".key")
    if os.path.exists(crt):
        return name
    new = ["req", "-newkey", *KINDS[kind], "-nodes", "-keyout", key, "-subj", subject or "/CN=" + name]
    if by is None:
        done = openssl(*new, "-x509", "-out", crt)
    else:
        openssl(*new, "-addext", extension, "-out", path("request"))
        done = openssl("x509", "-req", "-in", path("request"), "-CA", path(by + ".crt"), "-CAkey", path(by + ".key"),
                       "-days", days, "-copy_extensions", "copy", "-out", crt)
    check(done.returncode == 0, done.stdout)
    return name


def join(target, *names):
    with open(path(target), "wb") as out:
        for name in names:
            with open(path(name), "rb") as part:
                out.write(part.read())
    return path(target)


def files(name):
    return ["--tls-cert", path(name + ".crt"), "--tls-key", path(name + ".key")]


def tls_node(*args, name="server", env=None, wrapper=()):
    issue("server", issue("ca"))
    ports = [part for flag in ("--tls-listen", "--tls-http") if flag not in args for part in (flag, "127.0.0.1:0")]
    return Node(args=SMALL + ports + (files(name) if "--tls-cert" not in args else []) + list(args), env=env, wrapper=wrapper)


def port_of(node, door="resp"):
    return int(node.ready["tls-" + door].rsplit(":", 1)[1])


def context(name=None, version=None, ca="ca"):
    made = ssl.create_default_context(cafile=path(ca + ".crt"))
    made.verify_flags &= ~ssl.VERIFY_X509_STRICT
    made.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
    if name is not None:
        made.load_cert_chain(path(name + ".crt"), path(name + ".key"))
    if version is not None:
        made.minimum_version = made.maximum_version = version
    return made


def connect(node, using=None, door="resp", session=None):
    """An end without close_notify is an error to it."""
    client = Client(port_of(node, door))
    client.socket = (using or context()).wrap_socket(client.socket, server_hostname="127.0.0.1", session=session,
                                                     suppress_ragged_eofs=False)
    return client


def is_served(node, using, session=None):
    """With TLS 1.3 a client hears of a refusal only when it reads."""
    try:
        with connect(node, using, session=session) as client:
            return client.cmd("PING") == "PONG"
    except (ssl.SSLError, ConnectionError, ConnectionLost):
        return False


def https(node, method, target, body=None, headers=None, using=None):
    connection = http.client.HTTPSConnection("127.0.0.1", port_of(node, "http"), timeout=120, context=using or context())
    try:
        connection.request(method, target, body=body, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def read_to_end(sock):
    return b"".join(iter(lambda: sock.recv(1 << 18), b""))


def shown_name(node):
    with connect(node) as client:
        return client.socket.getpeercert()["subject"][0][0][1]


def refused(*args, says):
    result = run("serve", "--data", path("never"), "--peer", "off", *args, timeout=max(PATIENCE, 5))
    lines = [line for line in result.err.splitlines() if not line.startswith("time=")]
    check(result.code == EXIT_USAGE and len(lines) == 1 and says in lines[0], args, result)


def test_both_doors_work_as_without_tls():
    big = os.urandom(3 << 20)
    with tls_node() as node, connect(node) as client:
        check(list(node.ready) == ["resp", "http", "peer", "tls-resp", "tls-http"], node.ready)
        check(client.cmd("SET", "big", big) == "OK" and node.client().cmd("GET", "big") == big)
        check(client.pipeline([("GET", "big"), ("PING",)] * 3) == [big, "PONG"] * 3)
        check(https(node, "PUT", "/kv/other", big[::-1])[0] < 300 and https(node, "GET", "/kv/other") == (200, big[::-1]))
        check(b"<html" in https(node, "GET", "/")[1] and https(node, "GET", "/backup")[1].startswith(
            node.http("GET", "/backup")[2][:8]))
        check([https(node, "GET", "/status", headers={"Host": host})[0] for host in ("db.example", "evil.example")] ==
              [200, 421], "the certificate's names are served, and no others")

        with connect(node, door="http") as events, connect(node) as subscriber:
            events.send_raw(b"GET /subscribe?channel=c HTTP/1.1\r\nHost: localhost\r\n\r\n")
            subscriber.must("SUBSCRIBE", "c")
            heard = events.socket.recv(1000)
            client.must("PUBLISH", "c", "news")
            check(subscriber.read() == [b"message", b"c", b"news"])
            while b"news" not in heard:
                heard += events.socket.recv(1000)

        # each ends with close_notify, behind all that is owed
        with connect(node, door="http") as last:
            last.send_raw(b"GET /kv/big HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            check(read_to_end(last.socket).endswith(big))
        with connect(node) as last:
            last.send_raw(encode(["SET", "k", "v"]) + encode(["QUIT"]))
            check(read_to_end(last.socket) == b"+OK\r\n+OK\r\n")

        with Client(port_of(node)) as plain:
            plain.send("PING")
            check(plain.closed_by_server())
        check(client.cmd("CONFIG", "GET", "tls-port") == [b"tls-port", b"%d" % port_of(node)])
        eventually(lambda: b'tls_handshake_failures_total{reason="failed"} 1\n' in node.http("GET", "/metrics")[2])
        status = json.loads(node.http("GET", "/status")[2])
        check(status["tls"]["certificate"] == "server" and 29 < (status["tls"]["expires"] - time.time()) / 86400 < 31 and
              status["tls"]["handshakes"] == 11 and status["members"][0]["tls_http"] == node.ready["tls-http"], status["tls"])
        check(node.ready["tls-resp"] in run("member", "list", "--node", node.http_address).out)
        check(node.term() == 0 and client.closed_by_server())


def test_versions_and_client_certificates():
    issue("alice", issue("ca"))
    issue("expired", "ca", days=0)
    issue("foreign", issue("other-ca"))
    issue("for-servers", "ca", extension="extendedKeyUsage=serverAuth")
    for mode in ("optional", "required"):
        with tls_node("--tls-ca", path("ca.crt"), "--tls-clients", mode) as node:
            for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                served = [name for name in (None, "alice", "expired", "foreign", "for-servers")
                          if is_served(node, context(name, version))]
                check(served == ([None] if mode == "optional" else []) + ["alice"], mode, version, served)
            if mode == "required":
                continue
            check(not is_served(node, context(ca="other-ca")))
            s_client = ["s_client", "-connect", node.ready["tls-resp"], "-CAfile", path("ca.crt"), "-verify_return_error"]
            for flags, says in ((["-tls1_1", "-cipher", "ALL:@SECLEVEL=0"], b"alert protocol version"),
                                (["-tls1_2", "-cipher", "ECDHE-ECDSA-AES128-SHA"], b"alert handshake failure"),
                                (["-tls1_2"], b"+PONG"), (["-tls1_3"], b"+PONG"),
                                (["-groups", "X448:X25519"], b"+PONG"),  # by a second hello
                                (["-tls1_3", "-groups", "ffdhe2048"], b"alert handshake failure")):
                said = openssl(*s_client, "-quiet", *flags, stdin=b"PING\r\nQUIT\r\n").stdout
                check(says in said, flags, said)


def test_a_certificate_names_the_user():
    issue("alice", issue("ca"))
    issue("nameless", "ca", subject="/O=shop", extension="subjectAltName=IP:127.0.0.1,DNS:bob,DNS:alice")
    issue("twice", "ca", subject="/CN=alice/CN=bob")
    with tls_node("--tls-ca", path("ca.crt")) as node:
        for user in ("alice", "bob"):
            node.client().must("ACL", "SETUSER", user, "on", "+acl|whoami")
        for name, user in (("alice", b"alice"), ("nameless", b"bob"), ("twice", b"default"), (None, b"default")):
            with connect(node, context(name)) as client:
                check(client.cmd("ACL", "WHOAMI") == user, name)


def test_wrong_files_and_settings_get_one_sentence():
    issue("server", issue("ca"))
    issue("alice", "ca")
    cert, key = path("server.crt"), path("server.key")
    os.chmod(shutil.copy(key, path("open.key")), 0o644)
    openssl("pkey", "-in", key, "-aes128", "-passout", "pass:word", "-out", path("locked.key"))
    ports = ["--listen", "off", "--http", "off", "--tls-listen", "127.0.0.1:0"]
    for crt, own, says in ((cert, path("alice.key"), "does not belong"), (cert, path("open.key"), "chmod 600"),
                           (cert, path("locked.key"), "is encrypted"), (cert, path("absent"), "cannot be read"),
                           (key, key, "holds no certificate"), (cert, FOLDER, "not a regular file"),
                           (join("upside-down.crt", "ca.crt", "server.crt"), key, "first certificate")):
        refused(*ports, "--tls-cert", crt, "--tls-key", own, says=says)
    refused(*ports, says="needs tls-cert and tls-key")
    refused(*files("server"), says="nothing is encrypted")
    refused(*ports, *files("server"), "--tls-clients", "required", says="needs tls-ca")
    refused(*ports, *files("server"), "--tls-ca", key, says="holds no certificate")
    for flag, other in (("--listen", "--http"), ("--http", "--listen")):
        refused(flag, "0.0.0.0:0", other, "off", "--require-tls", "--requirepass", "secret", says="--require-tls forbids")


def test_a_reload_loses_no_connection():
    issue("server", issue("ca"))
    issue("renewed", "ca")
    issue("alice", "ca")
    issue("foreign", issue("other-ca"))

    def put(name, ca="ca"):
        for source, target in ((name + ".crt", "live.crt"), (name + ".key", "live.key"), (ca + ".crt", "live-ca.crt")):
            shutil.copy(path(source), path(target))

    put("server")
    with tls_node("--tls-ca", path("live-ca.crt"), name="live") as node:
        alice, stop, counts = context("alice"), threading.Event(), []
        clients = [connect(node) for _ in range(2)]

        def load(client, key):
            count = 0
            while not stop.is_set():
                count += 1
                check(client.cmd("INCR", key) == count)
            counts.append(count)

        threads = [threading.Thread(target=load, args=(client, i), daemon=True) for i, client in enumerate(clients)]
        for thread in threads:
            thread.start()
        with connect(node, alice) as first:
            first.must("PING")
            session = first.socket.session
        with connect(node, alice, session=session) as again:
            check(again.socket.session_reused and again.cmd("PING") == "PONG")

        put("renewed")
        node.signal(signal.SIGHUP)
        eventually(lambda: shown_name(node) == "renewed", what="the new certificate")
        shutil.copy(path("server.key"), path("live.key"))
        result = run("config", "reload", "--node", node.http_address)
        check(result.code == EXIT_FAILED and "old certificate stays" in result.err and "does not belong" in result.err, result)
        check(shown_name(node) == "renewed")

        put("server", ca="other-ca")
        result = run("config", "reload", "--node", node.ready["tls-http"], "--tls", "--ca", path("ca.crt"))
        check(result.code == 0 and shown_name(node) == "server", result)
        check(is_served(node, context("foreign")) and not is_served(node, alice), "the CA is the new one")
        check(not is_served(node, alice, session), "a session does not outlive its CA")
        stop.set()
        for thread in threads:
            thread.join()
        check(len(counts) == len(clients), "a connection was lost")


def test_an_expired_certificate_stops_no_start_and_replaces_no_valid_one():
    issue("server", issue("ca"))
    issue("expired", "ca", days=0)

    def put(name):
        for kind in (".crt", ".key"):
            shutil.copy(path(name + kind), path("dated" + kind))

    def reload(name):
        put(name)
        return run("config", "reload", "--node", node.http_address)

    put("expired")
    with tls_node(name="dated") as node:
        check(any("level=error" in line and "expired on" in line for line in node.stderr().splitlines()), node.stderr())
        check(node.client().cmd("SET", "k", "v") == "OK" and not is_served(node, context()))
        result = reload("expired")
        check(result.code == EXIT_FAILED and "read again, but" in result.err and "expired on" in result.err, result)
        check(reload("server").code == 0 and shown_name(node) == "server")
        result = reload("expired")
        check(result.code == EXIT_FAILED and "old certificate stays" in result.err and "expired on" in result.err, result)
        check(shown_name(node) == "server")


@labels("long")
def test_what_config_set_can_change():
    issue("alice", issue("ca"))
    for kind in ("crt", "key"):
        shutil.copy(path(issue("server", "ca") + "." + kind), path("set." + kind))
    with tls_node("--tls-ca", path("ca.crt"), name="set") as node, connect(node) as client:
        client.must("CONFIG", "SET", "tls-auth-clients", "yes", "tls-protocols", "TLSv1.3")
        check(not is_served(node, context()) and not is_served(node, context("alice", ssl.TLSVersion.TLSv1_2)))
        check(is_served(node, context("alice")))
        client.must("CONFIG", "SET", "tls-auth-clients", "no", "tls-protocols", "")
        for name, value in (("tls-protocols", "TLSv1.1"), ("tls-auth-clients", "maybe"), ("tls-key-file", path("alice.key"))):
            check(isinstance(client.cmd("CONFIG", "SET", name, value), RespError), name)
        shutil.copy(path(issue("renewed", "ca") + ".crt"), path("set.crt"))
        check("Unable to update TLS" in str(client.cmd("CONFIG", "SET", "tls-cert-file", path("set.crt"))))
        shutil.copy(path("renewed.key"), path("set.key"))
        check(client.cmd("CONFIG", "SET", "tls-cert-file", path("set.crt")) == "OK" and shown_name(node) == "renewed")
    with tls_node("--tls-ca", path("ca.crt"), "--tls-clients", "required", "--tls-http", "0.0.0.0:0") as node:
        check("other machines" in str(node.client().cmd("CONFIG", "SET", "tls-auth-clients", "optional")))


def test_one_port_for_both_and_none_without_tls():
    address = "127.0.0.1:%d" % free_port()
    shared = ["--listen", address, "--tls-listen", address, "--http", "off"]
    with tls_node(*shared) as node, connect(node) as client:
        check(node.ready["resp"] == node.ready["tls-resp"] == address and node.ready["http"] == "off", node.ready)
        check(node.client().cmd("SET", "k", "v") == "OK" and client.cmd("GET", "k") == b"v")
        check(https(node, "GET", "/kv/k") == (200, b"v"))
        check(node.term() == 0)
        node.args.append("--require-tls")
        node.start()
        check(node.ready["resp"] == "off" and is_served(node, context()), node.ready)
        with Client(port_of(node)) as plain:
            plain.send("GET", "k")
            check(plain.closed_by_server())


@labels("spread")
def test_clients_with_tls_are_told_addresses_with_tls():
    with tls_node("--replicas", "2") as first, tls_node("--join", first.ready["peer"]) as second:
        nodes = (first, second)
        for node in nodes:
            with connect(node) as client, node.client() as plain:
                for asker, ports in ((client, {port_of(n) for n in nodes}), (plain, {n.resp_port for n in nodes})):
                    eventually(lambda: {place[1] for arc in asker.must("CLUSTER", "SLOTS") for place in arc[2:]} == ports,
                               what="both nodes in CLUSTER SLOTS")
                    lines = asker.must("CLUSTER", "NODES").decode().splitlines()
                    check({int(line.split()[1].split("@")[0].rsplit(":")[1]) for line in lines} == ports, lines)
                    others = asker.must("SENTINEL", "SENTINELS", "mymaster")
                    check(others and {int(other[other.index(b"port") + 1]) for other in others} <= ports, others)
                shard = client.must("CLUSTER", "SHARDS")[0][3][0]
                check(shard[shard.index(b"tls-port") + 1] in {port_of(n) for n in nodes}, shard)

        def moved():
            for node, other in (nodes, nodes[::-1]):
                with connect(node) as client:
                    client.must("CLUSTER", "SLOTS")
                    for reply in client.pipeline([("GET", i) for i in range(20)]):
                        if isinstance(reply, RespError) and reply.word == "MOVED":
                            return str(reply).split()[2], other.ready["tls-resp"]
            return None

        told, wanted = eventually(moved, what="a redirection")
        check(told == wanted, told, wanted)


@labels("long")
def test_kinds_of_keys_chains_and_mounted_secrets():
    issue("middle", issue("ca"), extension="basicConstraints=critical,CA:true")
    for kind in ("rsa", "ed25519"):
        name = issue("leaf-" + kind, "middle", kind=kind)
        both = join(name + ".pem", name + ".key", name + ".crt", "middle.crt")
        os.chmod(both, 0o440 if os.getuid() == 0 else 0o400)  # as Kubernetes mounts it
        os.symlink(both, both + ".link")
        with tls_node("--tls-cert", both + ".link", "--tls-key", both + ".link") as node:
            check(all(is_served(node, context(version=v)) for v in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)), kind)
    refused("--tls-listen", "127.0.0.1:0", *files(issue("weak", "ca", kind="weak")), says="too small")


@labels("long")
def test_a_revoked_certificate_is_refused_after_a_reload():
    issue("alice", issue("ca"))
    issue("thief", "ca")
    open(path("index"), "w").close()
    with open(path("ca.conf"), "w") as conf:
        conf.write("[ca]\ndefault_ca=own\n[own]\ndatabase=%s\ndefault_md=sha256\ndefault_crl_days=9\n" % path("index"))
    as_ca = ["ca", "-config", path("ca.conf"), "-cert", path("ca.crt"), "-keyfile", path("ca.key")]
    with tls_node("--tls-ca", join("trusted", "ca.crt")) as node:
        check(is_served(node, context("thief")))
        openssl(*as_ca, "-revoke", path("thief.crt"))
        openssl(*as_ca, "-gencrl", "-out", path("crl"))
        join("trusted", "ca.crt", "crl")
        check(run("config", "reload", "--node", node.http_address).code == 0)
        check(is_served(node, context("alice")) and not is_served(node, context("thief")))


@labels("long")
def test_renegotiation_is_refused_and_keys_may_be_updated():
    with tls_node() as node:
        for version, letter, says in (("-tls1_2", b"R", b"no renegotiation"), ("-tls1_3", b"K", b"+PONG")):
            with subprocess.Popen(["openssl", "s_client", "-connect", node.ready["tls-resp"], version], bufsize=0,
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as client:
                client.stdin.write(letter + b"\n")
                for line in client.stdout:
                    if b"KEYUPDATE" in line:
                        client.stdin.write(b"ping\r\n")
                    if says in line:
                        break
                else:
                    check(False, "never said", says)


@labels("long")
def test_silent_connections_keep_nobody_out():
    with tls_node("--client-memory", "1MiB") as node:  # eight places
        silent = [socket.create_connection(("127.0.0.1", port_of(node)), timeout=120) for _ in range(20)]
        for sock in silent[::2]:
            sock.sendall(b"\x16\x03\x01\x01\x00half")
        check(is_served(node, context()))
        check(json.loads(node.http("GET", "/status")[2])["tls"]["under_way"] <= 8)
        for sock in silent:
            check(read_to_end(sock) == b"", "each is ended, at the latest by the deadline")


@labels("long")
def test_a_pool_may_connect_before_it_logs_in():
    """Together they hold more than the budget of strangers. It is counted, and given back."""
    with tls_node("--client-memory", "16MiB", "--requirepass", "secret") as node, node.client() as watcher:
        def counted():
            return int(watcher.must("INFO", "memory").split(b"mem_clients_normal:")[1].split()[0])

        watcher.must("AUTH", "secret")
        using = context()
        pool = [connect(node, using) for _ in range(100)]
        check(all(client.cmd("AUTH", "secret") == "OK" for client in pool))
        pool += [connect(node, using, door="http") for _ in range(50)]
        eventually(lambda: counted() > 150 * (14 << 10), what="the memory of all is counted")
        for client in pool:
            client.close()
        eventually(lambda: counted() < 100 << 10, what="it is given back")


@labels("long")
def test_an_open_plain_address_is_warned_of():
    with tls_node("--listen", "0.0.0.0:0", "--tls-http", "0.0.0.0:0", "--requirepass", "a long secret") as node:
        warnings = [line for line in node.stderr().splitlines() if "without TLS" in line]
        check(len(warnings) == 1 and "level=warn" in warnings[0] and "listen=" + node.ready["resp"] in warnings[0], warnings)


if __name__ == "__main__":
    main()
