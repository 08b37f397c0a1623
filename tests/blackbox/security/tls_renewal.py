#!/usr/bin/env python3
"""A node loads renewed TLS files by itself (docs/operations/tls.md)."""

import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, check, eventually, labels, main, run, skip, temp_folder  # noqa: E402
from pki import cert, tls_port  # noqa: E402
from security.tls_chains import Authority, stamp  # noqa: E402
from stopped_thread import find_thread, stopped  # noqa: E402

TEST_LABELS = ["io"]

FILES = ("server.crt", "server.key", "ca.crt")


def issue() -> pathlib.Path:
    """Returns a directory with a new CA, and its certificates for a node and for the client alice."""
    folder = temp_folder()
    cert(folder, "--client", "alice")
    return pathlib.Path(folder)


def serve(folder: pathlib.Path, *flags: str) -> Node:
    paths = [word for flag, name in zip(("--tls-cert", "--tls-key", "--tls-ca"), FILES) for word in (flag, folder / name)]
    return Node(args=["--ranges", 4, "--tls-listen", "127.0.0.1:0", "--tls-http", "127.0.0.1:0", *paths, *flags])


def shows(node: Node, certificate: pathlib.Path) -> bool:
    shown = ssl.get_server_certificate(("127.0.0.1", tls_port(node)))
    return shown.split() == certificate.read_text().split()


def admits(node: Node, issued: pathlib.Path) -> bool:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(issued / "alice.crt", issued / "alice.key")
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", tls_port(node)), 60)) as link:
            link.sendall(b"PING\r\n")
            return link.recv(100) == b"+PONG\r\n"
    except (ssl.SSLError, ConnectionError):
        return False


def reloads(node: Node) -> tuple[int, int]:
    """Returns the numbers of all reloads and of the failed ones."""
    counts = dict(re.findall(r"^duramen_(reload\w+)_total (\d+)", node.http("GET", "/metrics")[2].decode(), re.M))
    return int(counts["reloads"]), int(counts["reload_failures"])


def mount(volume: pathlib.Path, issued: pathlib.Path) -> None:
    """Updates the volume as the kubelet does: its files are links through the link ..data."""
    (volume / "..new").symlink_to(issued)
    (volume / "..new").rename(volume / "..data")
    for name in FILES:
        if not (volume / name).is_symlink():
            (volume / name).symlink_to("..data/" + name)


def test_a_mounted_secret_is_followed() -> None:
    volume, old, new = pathlib.Path(temp_folder()), issue(), issue()
    mount(volume, old)
    with serve(volume) as node:
        check(admits(node, old) and not admits(node, new))
        mount(volume, new)
        eventually(lambda: shows(node, new / "server.crt"), 5, "the new certificate")
        check(admits(node, new) and not admits(node, old) and reloads(node) == (1, 0))


@labels("long")
def test_files_that_are_written_one_by_one() -> None:
    live, first, second = issue(), issue(), issue()
    with serve(live) as node:
        for name in FILES[:2]:
            shutil.copyfile(first / name, live / name)
            time.sleep(0.3)
        eventually(lambda: shows(node, first / "server.crt"), 5, "the new certificate")
        check(reloads(node) == (1, 0), "a short pause between the files is no error")

        shutil.copyfile(second / "server.crt", live / "server.crt")
        eventually(lambda: "does not belong" in node.stderr(), 5, "the complaint")
        time.sleep(3)
        check(shows(node, first / "server.crt") and reloads(node) == (2, 1) and node.stderr().count("does not belong") == 1)
        (live / "server.key").unlink()
        eventually(lambda: reloads(node) == (3, 2), 5, "the complaint about the missing key")
        shutil.copy2(second / "server.key", live / "server.key")  # with its old time of modification
        eventually(lambda: shows(node, second / "server.crt"), 5, "the matching pair")

        shutil.copyfile(second / "ca.crt", live / "ca.crt")
        check(run("config", "reload", "--node", node.http_address).code == 0)
        time.sleep(3)
        check(admits(node, second) and reloads(node) == (5, 2), "the files were loaded twice", reloads(node))


@labels("long")
def test_a_certificate_that_comes_too_early_is_loaded_later() -> None:
    pki = Authority()
    with pki.serve() as node:
        pki.issue("early", "root", "subjectAltName=IP:127.0.0.1")
        pki.write("index", b"")
        pki.openssl("ca -config openssl.conf -batch -notext -cert root.crt -keyfile root.key -in request -out early.crt "
                    f"-startdate {stamp(330)} -enddate {stamp(86400 * 30)}")  # a node allows for 300 s of clock skew
        for kind in (".crt", ".key"):
            shutil.copyfile(pki.path("early" + kind), pki.path("node" + kind))
        eventually(lambda: shows(node, pathlib.Path(pki.path("early.crt"))), 90, "the new certificate")
        check(node.stderr().count("is not valid before") == 1, node.stderr())


@labels("long")
def test_a_hanging_look_at_the_files_delays_no_client() -> None:
    with serve(issue()) as node, stopped(find_thread(node, "tls-files")):
        time.sleep(1.5)
        check(node.client(5).cmd("PING") == "PONG" and run("config", "reload", "--node", node.http_address).code == 0)


@labels("long")
def test_files_that_only_root_can_see_cause_no_error() -> None:
    if os.getuid() != 0:
        skip("--user needs root")
    data = pathlib.Path(temp_folder())
    data.chmod(0o755)
    issued = issue()
    flags = ["--tls-listen", "127.0.0.1:0", "--tls-cert", issued / "server.crt", "--tls-key", issued / "server.key"]
    with Node(str(data / "data"), ["--ranges", 4, "--user", "nobody", *flags]) as node:
        time.sleep(3)
        check(reloads(node) == (0, 0), node.stderr())


@labels("long")
def test_a_continuous_backup_outlasts_a_new_ca() -> None:
    volume, store = pathlib.Path(temp_folder()), temp_folder() + "/store"
    mount(volume, issue())
    with serve(volume) as node, subprocess.Popen(
            [node.program, "backup", "--continuous", "--dir", store, "--node", node.ready["tls-http"], "--ca", volume / "ca.crt"],
            stdout=subprocess.DEVNULL) as backup:
        def has_shipped(key: str) -> bool:
            data = temp_folder() + "/data"
            if run("restore", "--in", store, "--data", data).code != 0:
                return False
            with Node(data) as restored:
                return restored.client().must("EXISTS", key) == 1

        try:
            node.client().must("SET", "before", 1)
            eventually(lambda: has_shipped("before"))
            new = issue()
            mount(volume, new)
            eventually(lambda: shows(node, new / "server.crt"), 5, "the new certificate")
            node.client().must("SET", "after", 1)
            eventually(lambda: has_shipped("after"))
        finally:
            backup.terminate()


def test_post_quantum_key_exchange_where_openssl_has_it() -> None:
    if b"X25519MLKEM768" not in subprocess.run(["openssl", "list", "-kem-algorithms"], capture_output=True, check=False).stdout:
        skip("needs OpenSSL 3.5")
    with serve(issue()) as node:
        for group in ("X25519MLKEM768", "SecP256r1MLKEM768", "SecP384r1MLKEM1024", "X25519", "P-256", "ffdhe2048"):
            done = subprocess.run(["openssl", "s_client", "-tls1_3", "-groups", group, "-connect", node.ready["tls-resp"]],
                                  input=b"", capture_output=True, check=False)
            check((done.returncode == 0) == (group != "ffdhe2048"), group, done.stderr)


if __name__ == "__main__":
    main()
