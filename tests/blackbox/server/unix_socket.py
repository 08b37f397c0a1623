#!/usr/bin/env python3
"""--unixsocket and --redis-version."""

import os
import socket
import stat
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import EXIT_FAILED, EXIT_USAGE, Client, Node, NodeExited, check, main, run, temp_folder  # noqa: E402

TEST_LABELS = ["io"]


def connect(node: Node, path: str) -> Client:
    client = node.client()
    client.socket.close()
    client.socket = socket.socket(socket.AF_UNIX)
    client.socket.settimeout(60)
    client.socket.connect(path)
    return client


def refusal(*args: str) -> tuple[int, str]:
    try:
        with Node(args=args):
            return 0, "it serves"
    except NodeExited as exited:
        return exited.code, exited.stderr


def test_a_unix_socket_serves_resp() -> None:
    folder = temp_folder()
    path = os.path.join(folder, "s" * (107 - len(folder) - 1))
    with Node(args=("--unixsocket", path, "--unixsocketperm", "770", "--requirepass", "secret")) as node:
        check(stat.S_IMODE(os.stat(path).st_mode) == 0o770)
        with connect(node, path) as client:
            check(client.cmd("GET", "k").word == "NOAUTH")
            value = os.urandom(1 << 20)
            check(client.must_all([("AUTH", "secret"), ("SET", "k", value), ("GET", "k")])[2] == value)
            check({f"addr={path}:0", f"laddr={path}:0", "flags=U"} <= set(client.must("CLIENT", "INFO").decode().split()))
            check(client.must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "x") == [b"127.0.0.1", b"%d" % node.resp_port])
            check(client.must("CONFIG", "GET", "unixsocket") == [b"unixsocket", path.encode()])
        code, said = refusal("--unixsocket", path)
        check(code == EXIT_FAILED and "another process's socket" in said, code, said)
        node.kill9()
        node.start()
        check(connect(node, path).must("AUTH", "secret") == "OK", "the file of a killed node is replaced")
        check(node.term() == 0 and not os.path.exists(path), "a clean stop removes the file")


def test_a_unix_socket_replaces_no_other_file() -> None:
    path = os.path.join(temp_folder(), "notes")
    with open(path, "w") as file:
        file.write("keep")
    check(refusal("--unixsocket", path)[0] == EXIT_FAILED and os.path.getsize(path) == 4)
    check(refusal("--unixsocket", path + "x" * 108)[0] == EXIT_USAGE)
    for mode in ("888", "7777", "rwx"):
        check("in octal" in run("config", "show", "--unixsocketperm", mode).err, mode)


def test_the_reported_version_can_be_set() -> None:
    with Node(args=("--redis-version", "6.2.14")) as node, node.client() as client:
        check(b"redis_version:6.2.14" in client.must("INFO", "server").split() and b"6.2.14" in client.must("HELLO", 2))
        check(client.must("EVAL", "return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}", 0) == [b"6.2.14", 0x06020E])
    for version in ("7.4", "7.4.0.1", "7.256.0", "7..0", "v7.4.0"):
        result = run("config", "show", "--redis-version", version)
        check(result.code == EXIT_USAGE and "three numbers" in result.err, version, result)


main()
