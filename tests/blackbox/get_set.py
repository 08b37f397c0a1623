#!/usr/bin/env python3
"""`duramen get` and `duramen set`, through both doors of a node, and against addresses that are none."""

import contextlib
import os
import re
import socket
import threading

from lib import Node, check, main, run, temp_folder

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


def test_wrong_usage():
    fails(2, "get KEY", "get")
    fails(2, "set KEY VALUE", "set", "k")
    fails(2, "unexpected argument", "get", "k", "v")
    fails(2, "4096 bytes", "get", "k" * 4097)
    fails(2, "write at least 1ms", "set", "k", "v", "--ttl", "0")
    fails(2, "DURAMEN_NODE", "get", "k", env={"DURAMEN_NODE": "nonsense"})


def test_the_password():
    path = os.path.join(temp_folder(), "password")
    with open(path, "w", encoding="ascii") as file:
        file.write("open sesame\n")
    with Node(args=["--password-file", path]) as node:
        for door in doors(node):
            fails(1, "--password-file", "get", "k", "--node", door)
            check(run("set", "k", "v", "--node", door, "--password-file", path).out == "OK\n", door)


def test_nodes_are_tried_in_turn():
    with Node() as node, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        dead = "127.0.0.1:%d" % closed.getsockname()[1]
        fails(1, dead + " cannot be reached", "get", "k", "--node", dead)
        check(run("member", "list", "--node", dead + "," + node.ready["http"]).code == 0)
        for replies in ([b"SSH-2.0\r\n"], [b"HTTP/1.0 404 Not Found\r\n\r\n"], [b""],
                        [RESP_REFUSAL, b"-CLUSTERDOWN no majority\r\n"]):
            with impostor(replies) as other:
                check(run("set", "k", "v", "--node", ",".join((dead, other, node.ready["resp"]))).code == 0, replies)
        with impostor([RESP_REFUSAL, b"-MOVED 7629 %s\r\n" % node.ready["resp"].encode()]) as other:
            check(run("get", "k", "--node", other).out == "v\n", "the leader that a node names is asked")
        for connections in ([[RESP_REFUSAL, b"-UNKNOWN in time\r\n"]], [[RESP_REFUSAL, b""]], [[HTTP_REFUSAL], [b""]],
                            [[HTTP_REFUSAL], [b"HTTP/1.1 504 Late\r\nContent-Length: 0\r\n\r\n"]]):
            with impostor(*connections) as other:
                fails(1, "not known whether", "set", "k", "twice", "--node", other + "," + node.ready["resp"])
            with impostor(*connections) as other:
                check(run("get", "k", "--node", other + "," + node.ready["resp"]).out == "v\n", connections)


main()
