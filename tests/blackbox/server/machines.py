#!/usr/bin/env python3
"""Machines as they are: the node as process 1, signals that the caller ignores, addresses that come late, IPv6 alone, names
with several addresses."""

import ctypes
import os
import signal
import subprocess
import sys
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Client, Node, NodeExited, check, eventually, main, private, temp_folder  # noqa: E402
from lib import SOURCE, run, skip  # noqa: E402

TEST_LABELS = ["long"]

SMALL = ["--memory", "64MiB", "--log-bytes", "256MiB"]
MS_BIND = 4096


def write(path: str, text: str, mode: int = 0o600) -> str:
    with open(path, "w", encoding="ascii") as file:
        file.write(text)
    os.chmod(path, mode)
    return path


def folder_of_jobs() -> str:
    folder = temp_folder("duramen-jobs-")
    write(os.path.join(folder, "tell"), "#!/bin/sh\n(sleep 0.2 &)\necho told\n", 0o755)
    return folder


def ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True)


def zombies_of(process: int) -> int:
    listed = subprocess.run(["ps", "-o", "stat=", "--ppid", str(process)], capture_output=True, text=True, check=False)
    return sum(state.startswith("Z") for state in listed.stdout.split())


def test_process_1_collects_what_others_leave() -> None:
    if not private():
        skip("it needs root and namespaces")
    space = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
    with Node(wrapper=space, args=SMALL + ["--jobs-dir", folder_of_jobs()]) as node:
        listed = subprocess.run(["pgrep", "-P", str(node.pid)], capture_output=True, text=True, check=True)
        first = int(listed.stdout.split()[0])
        client = node.client()
        for _ in range(5):
            subprocess.run(["nsenter", "-t", str(first), "-p", "-m", "sh", "-c", "sleep 0.1 &"], check=True)
            check(client.cmd("JOB", "RUN", "tell", "KEYS", 0) == b"told\n", "its own it collects itself")
        time.sleep(0.3)
        eventually(lambda: zombies_of(first) == 0, what="they are collected")
        os.kill(first, signal.SIGTERM)
        check(node.wait() == 0)


def test_a_caller_that_ignores_the_end_of_children() -> None:
    ignores = "import os, signal, sys; signal.signal(signal.SIGCHLD, signal.SIG_IGN); os.execv(sys.argv[1], sys.argv[1:])"
    with Node(wrapper=[sys.executable, "-c", ignores], args=SMALL + ["--jobs-dir", folder_of_jobs()]) as node:
        check(node.client().cmd("JOB", "RUN", "tell", "KEYS", 0) == b"told\n")


def test_an_address_that_comes_late() -> None:
    if not private():
        skip("it needs root and namespaces")
    password = write(os.path.join(temp_folder(), "password"), "correct horse\n")
    late = ["--listen", "10.77.0.1:0", "--password-file", password]
    data = os.path.join(temp_folder(), "data")

    def start(*flags: str) -> int:
        try:
            with Node(data=data, args=SMALL + [*flags]):
                return 0
        except NodeExited as error:
            return int(error.code)

    # 1 is what the packaged service tries again after, for ever
    check(start(*late) == 1)
    check(start("--http", "nobody.invalid:0", "--password-file", password) == 1)
    secret = write(os.path.join(temp_folder(), "secret"), "a secret of this test alone\n")
    check(start("--peer", "nobody.invalid:0", "--cluster-secret-file", secret) == 1)
    check(start("--peer", "10.77.0.1:0", "--cluster-secret-file", secret) == 1)
    check(start("--listen", "10.77.0.1:0") == 2, "no password: that does not get better")
    ip("addr", "add", "10.77.0.1/32", "dev", "lo")
    check(start(*late) == 0)


def test_the_packaged_service_never_gives_up() -> None:
    with open(os.path.join(SOURCE, "packaging", "duramen.service"), encoding="ascii") as unit:
        lines = unit.read().splitlines()
    for line in ("Wants=network-online.target", "StartLimitIntervalSec=0", "Restart=on-failure", "RestartSec=500ms"):
        check(line in lines, line)
    check("1" not in next(line for line in lines if line.startswith("RestartPreventExitStatus=")).partition("=")[2].split())


def add_up(host: str, others: str) -> None:
    """Two nodes that listen at `host` are a cluster, found at `others`, and clients can go where they are told to."""
    flags = [word for flag in ("--listen", "--http", "--peer") for word in (flag, host + ":0")]

    def port(node: Node, name: str) -> int:
        return int(node.ready[name].rsplit(":", 1)[1])

    def client(node: Node) -> Any:
        return Client(port(node, "resp"), host=node.ready["resp"].rsplit(":", 1)[0].strip("[]"))

    with Node(args=SMALL + flags + ["--name", "one", "--ranges", "2"]) as one:
        join = ["--name", "two", "--join", "%s:%d" % (others, port(one, "peer"))]
        with Node(args=SMALL + flags + join) as two:
            client(one).must("SET", "a", "b")
            check(client(two).cmd("GET", "a") == b"b")
            listed = run("member", "list", "--node", "%s:%d" % (others, port(two, "http")))
            check(listed.code == 0 and listed.out.count("alive") == 2, listed)
            slots = client(two).must("CLUSTER", "SLOTS")
            for _, _, (at, resp, *_), *_ in slots:
                check(Client(resp, host=at.decode()).cmd("PING") == "PONG", "where CLUSTER SLOTS says")
            # what one has to say reaches two by a connection of its own
            two.restart()
            eventually(lambda: client(two).cmd("GET", "a") == b"b", what="they find each other again")


def test_loopback_of_either_kind() -> None:
    if not private():
        skip("it needs root and namespaces")
    add_up("[::1]", "[::1]")
    # a machine whose network has IPv4 alone, and then one that has IPv6 alone
    ip("link", "add", "only", "type", "bridge")
    ip("link", "set", "only", "up")
    ip("-6", "addr", "flush", "dev", "only")
    ip("addr", "add", "10.78.0.1/24", "dev", "only")
    add_up("[::1]", "[::1]")
    ip("addr", "flush", "dev", "only")
    ip("addr", "add", "fd00:78::1/64", "dev", "only", "nodad")
    add_up("127.0.0.1", "127.0.0.1")
    ip("link", "del", "only")


def test_all_addresses_of_both_kinds() -> None:
    password = write(os.path.join(temp_folder(), "password"), "correct horse\n")
    with Node(args=SMALL + ["--listen", "[::]:0", "--password-file", password]) as node:
        for host in ("127.0.0.1", "::1"):
            client = Client(node.resp_port, host=host)
            client.must("AUTH", "correct horse")
            slots = client.must("CLUSTER", "SLOTS")
            check(slots[0][2][0] == host.encode(), "told where it has found the node", slots[0])


def test_names_with_several_addresses() -> None:
    if not private():
        skip("it needs root and namespaces")
    hosts = write(os.path.join(temp_folder(), "hosts"), "::1 localhost\n127.0.0.1 both\n::1 both\n", 0o644)
    check(ctypes.CDLL(None).mount(hosts.encode(), b"/etc/hosts", None, MS_BIND, None) == 0)
    add_up("localhost", "localhost")
    add_up("127.0.0.1", "both")
    add_up("[::1]", "both")
    add_up("both", "both")


main()
