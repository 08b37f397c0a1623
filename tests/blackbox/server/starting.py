#!/usr/bin/env python3
"""What probes, clients and the log get while a node starts (docs/HTTP.md)."""

import concurrent.futures
import contextlib
import glob
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import sys
import time
from collections.abc import Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import EXIT_FAILED, Node, NodeExited, check, eventually, in_time, labels, main, run, skip, temp_folder  # noqa: E402
from pki import cert  # noqa: E402
from redis_peers import free_port  # noqa: E402
from released import released  # noqa: E402

TEST_LABELS = ["io"]

SMALL = ["--ranges", "4"]
PKI = temp_folder()


def address(port: int) -> str:
    return f"127.0.0.1:{port}"


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def connect(port: int, tls: bool = False) -> http.client.HTTPConnection:
    if not tls:
        return http.client.HTTPConnection(address(port), timeout=60)
    context = ssl.create_default_context(cafile=PKI + "/ca.crt")
    return http.client.HTTPSConnection(address(port), timeout=60, context=context)


def ask(port: int, path: str, method: str = "GET", tls: bool = False) -> tuple[int, bytes]:
    began = time.monotonic()
    with contextlib.closing(connect(port, tls)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        in_time(time.monotonic() - began < 2, f"{path} took longer than a probe waits")
        return response.status, response.read()


def tls_flags(port: int) -> list[str]:
    cert(PKI)
    return ["--tls-http", address(port), "--tls-cert", PKI + "/server.crt", "--tls-key", PKI + "/server.key"]


@contextlib.contextmanager
def starting(node: Node, port: int) -> Iterator[concurrent.futures.Future[Node]]:
    """Starts the node in the background, and waits for its HTTP port as a script would."""
    with concurrent.futures.ThreadPoolExecutor() as pool, node:
        start = pool.submit(node.start)
        eventually(lambda: is_open(port), 20, "the HTTP port is open")
        yield start


def joiner(port: int, seed: int, *flags: str) -> Node:
    """It starts until a node runs at the peer port `seed`."""
    return Node(args=[*SMALL, "--http", address(port), "--join", address(seed), *flags], start=False)


def exit_code(start: concurrent.futures.Future[Node]) -> int | None:
    error = start.exception(60)
    return error.code if isinstance(error, NodeExited) else None


def test_probes_are_answered_and_other_requests_wait() -> None:
    plain, secure, resp, seed = free_port(), free_port(), free_port(), free_port()
    node = joiner(plain, seed, "--listen", address(resp), *tls_flags(secure))
    with starting(node, plain) as start:
        ways = [(plain, False), (secure, True)]
        abandoned, *writers = (connect(*way) for way in ways[:1] + ways)
        abandoned.request("PUT", "/kv/abandoned", b"stale")
        abandoned.close()
        for number, writer in enumerate(writers):
            writer.request("PUT", f"/kv/{number}", b"v" * 30000)
        pooled = [connect(*way) for way in ways]
        for connection in pooled:
            connection.connect()
        for port, tls in ways:
            check(ask(port, "/health/live?x=1", tls=tls) == (200, b'{"live":true}\n'))
            check(ask(port, "/health/live", "HEAD", tls) == (200, b""))
            for path in ("/health/ready", "/health/ready?for=reads", "/health/synced"):
                status, body = ask(port, path, tls=tls)
                error = json.loads(body)["error"]
                check(status == 503 and error["code"] == "not_ready" and "waiting to join" in error["message"], body)
                check(ask(port, path, "HEAD", tls) == (503, b""))
        check(not is_open(resp), "a Redis client is refused, and tries another node")
        node.signal(signal.SIGHUP)

        with Node(args=[*SMALL, "--peer", address(seed)]) as first:
            start.result()
            for writer in writers:
                response = writer.getresponse()
                check(response.status == 201, response.status, response.read())
                response.read()
            for number, connection in enumerate(writers + pooled):
                connection.request("GET", f"/kv/{number % 2}")
                check(connection.getresponse().read() == b"v" * 30000)
            check(first.client().must("EXISTS", "abandoned") == 0)
            eventually(lambda: "signal=SIGHUP" in node.stderr(), what="the reload that was asked for during the start")


def check_commands(program: str | None) -> None:
    port, seed = free_port(), free_port()
    with Node(args=SMALL) as other, starting(joiner(port, seed), port), concurrent.futures.ThreadPoolExecutor() as pool:
        both, backup = f"{address(port)},{other.http_address}", temp_folder() + "/backup"
        began = time.monotonic()
        for words in ("status", "set k v", "member list", "backup --out " + backup, "del k"):
            result = run(*words.split(), "--node", both, program=program)
            check(result.code == 0, words, result)
        in_time(time.monotonic() - began < 5, "the commands have waited for the node that starts")
        result = run("restore", "--in", backup, "--node", both, program=program)
        check(result.code == 0 and other.client().must("GET", "k") == b"v", result)
        result = run("status", "--json", "--node", address(port), program=program)
        error = json.loads(result.out)["error"]
        check(result.code == EXIT_FAILED and error["code"] == "unreachable" and "is starting" in error["message"], result)
        waiting = pool.submit(run, "status", "--wait", "--node", address(port), program=program)
        with Node(args=[*SMALL, "--peer", address(seed)]):
            check(waiting.result().code == 0, waiting.result())


def test_commands_pass_over_a_node_that_starts() -> None:
    check_commands(None)


@labels("long")
def test_so_do_the_commands_of_the_last_release() -> None:
    check_commands(released("05108da4"))


def test_slow_and_malformed_requests_keep_no_probe_out() -> None:
    port = free_port()  # for both plaintext and TLS
    node = joiner(port, free_port(), *tls_flags(port))
    with starting(node, port) as start, contextlib.ExitStack() as stack:
        def send(data: bytes, source: str = "127.0.0.2") -> socket.socket:
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", port), 60, (source, 0)))
            connection.sendall(data)
            return connection

        slow_probe = send(b"GET /health/live HTTP/1.1\r\n", "127.0.0.1")
        requests = [send(b"GET /kv/k HTTP/1.1\r\nHost: localhost\r\n\r\n") for _ in range(100)]
        check(requests[-1].recv(100).startswith(b"HTTP/1.1 503"), "only so many requests wait")
        for data in (b"", b"GET /hea", b"\x16\x03\x01\x10\x00", b"\x16garbage\r\n") * 100:
            send(data)
        for data in (b"\0\r\n", b"GET /" + b"x" * 30000):
            check(send(data).recv(100).startswith(b"HTTP/1.1 503"))
        check(all(ask(port, "/health/live", tls=tls)[0] == 200 for tls in (False, True)))
        slow_probe.sendall(b"Host: localhost\r\n\r\n")
        check(slow_probe.recv(100).startswith(b"HTTP/1.1 200"), "another address has pushed it out")
        check(len(os.listdir(f"/proc/{node.pid}/fd")) < 200)
        node.signal(signal.SIGTERM)
        check(exit_code(start) == 0 and requests[0].recv(100).startswith(b"HTTP/1.1 503"))


@labels("long")
def test_a_silent_connection_is_closed() -> None:
    port = free_port()
    with starting(joiner(port, free_port()), port), socket.create_connection(("127.0.0.1", port), 30) as silent:
        check(silent.recv(1) == b"" and ask(port, "/health/live")[0] == 200)


@labels("long")
def test_a_long_replay_shows_its_progress() -> None:
    if shutil.which("strace") is None:
        skip("strace slows the disk down")
    port, data = free_port(), temp_folder() + "/data"
    flags = [*SMALL, "--http", address(port), "--log-io", "posix", "--memory", "1GiB"]
    with Node(data, flags) as node:
        node.client().must_all([("SET", key, os.urandom(100000)) for key in range(400)])
        check("still starting" not in node.stderr())
    slots = [word for slot in glob.glob(data + "/wal/slot-*") for word in ("-P", slot)]
    slow = ["strace", "-D", "-o", os.devnull, *slots, "-e", "inject=pread64:delay_enter=250ms:when=1..30"]

    def is_replaying() -> bool:
        return re.search(rb"replaying the WAL, \d+% done", ask(port, "/health/ready")[1]) is not None

    node = Node(data, flags, start=False, wrapper=slow)
    with starting(node, port) as start:
        eventually(is_replaying)
        node.signal(signal.SIGTERM)
        check(exit_code(start) == 0 and "stopped while the data was being opened" in node.stderr())
    node = Node(data, flags, start=False, wrapper=slow)
    with starting(node, port) as start:
        eventually(is_replaying)
        node.signal(signal.SIGHUP)
        check(ask(port, "/health/live")[0] == 200 and start.result().client().must("DBSIZE") == 400)
        lines = re.findall(r'"still starting" phase="replaying the WAL" done_bytes=(\d+) total_bytes=(\d+)', node.stderr())
        check(len(lines) >= 2 and int(lines[0][0]) < int(lines[-1][0]) <= int(lines[-1][1]), node.stderr())


if __name__ == "__main__":
    main()
