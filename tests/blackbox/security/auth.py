#!/usr/bin/env python3
"""Passwords on both ports: nothing but health is answered without, guessing is slow, and nothing is logged."""

import base64
import os
import socket
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, Node, RespError, check, eventually, main, temp_folder  # noqa: E402

TEST_LABELS = ["quick", "io"]

PASSWORD = "correct horse battery staple %s" % os.urandom(8).hex()


def basic(password, user="any"):
    return {"Authorization": "Basic " + base64.b64encode((user + ":" + password).encode()).decode()}


def bearer(password):
    return {"Authorization": "Bearer " + password}


def node_with_password(*args):
    file = os.path.join(temp_folder(), "password")
    with open(file, "w") as out:
        out.write(PASSWORD + "\n")
    os.chmod(file, 0o600)
    return Node(args=["--password-file", file, *args])


def test_http_needs_the_password_everywhere_but_for_health():
    with node_with_password() as node:
        for path in ("/", "/status", "/metrics", "/kv", "/kv/k", "/backup", "/nothing", "/dashboard.js", "/watch",
                     "/buckets/1/watch", "/subscribe?channel=c"):
            status, headers, _ = node.http("GET", path)
            check(status == 401 and headers["www-authenticate"].startswith("Basic "), path, status)
        check(node.http("PUT", "/kv/k", b"x")[0] == 401)
        check(node.http("DELETE", "/kv/k")[0] == 401)
        check(node.http("POST", "/publish/c", b"x")[0] == 401)
        for path in ("/health/live", "/health/ready", "/health/synced"):
            check(node.http("GET", path)[0] == 200, path)
        for headers in (bearer(PASSWORD), basic(PASSWORD), basic(PASSWORD, "")):
            check(node.http("GET", "/status", None, headers)[0] == 200)
        check(node.http("PUT", "/kv/k", b"x" * 100_000, bearer(PASSWORD))[0] == 201)
        check(node.http("GET", "/kv/k", None, basic(PASSWORD))[2] == b"x" * 100_000)


def chunked(body, size):
    pieces = [body[at:at + size] for at in range(0, len(body), size)]
    return b"".join(b"%x\r\n%b\r\n" % (len(piece), piece) for piece in pieces) + b"0\r\n\r\n"


def head(method, path, *fields, password=PASSWORD):
    lines = ["%s %s HTTP/1.1" % (method, path), "Host: localhost", "Authorization: Bearer " + password, *fields, "", ""]
    return "\r\n".join(lines).encode()


def test_requests_that_wait_for_the_password_check_keep_their_bodies():
    """All come at once after the start, so that the check of the password is under way for each."""
    small, large = b"900", os.urandom(3_000_000)
    value = "Content-Length: %d"
    command = b'{"then":[["SET","by-txn","900"]]}'
    kind = b'{"mode":"directory"}'
    writes = {  # by the path that has the value later: what is sent at once, what follows, how many answers
        "/kv/small": (head("PUT", "/kv/small", value % 3) + small, b"", 1),
        "/kv/large": (head("PUT", "/kv/large", value % len(large)), large, 1),
        "/kv/later": (head("PUT", "/kv/later", value % 3), small, 1),
        "/kv/half": (head("PUT", "/kv/half", value % 3) + small[:1], small[1:], 1),
        "/kv/chunks": (head("PUT", "/kv/chunks", "Transfer-Encoding: chunked") + chunked(small, 2), b"", 1),
        "/kv/many-chunks": (head("PUT", "/kv/many-chunks", "Transfer-Encoding: chunked"), chunked(large, 70_000), 1),
        "/kv/expected": (head("PUT", "/kv/expected", value % 3, "Expect: 100-continue"), small, 2),
        "/kv/second": (head("PUT", "/kv/first", value % 3) + b"100" + head("PUT", "/kv/second", value % 3) + small, b"", 2),
        "/buckets/new/kv/k": (head("PUT", "/buckets/new/kv/k", value % 3) + small, b"", 1),
        "/kv/by-txn": (head("POST", "/txn", value % len(command)) + command, b"", 1),
        "/buckets/kind": (head("PUT", "/buckets/kind", value % len(kind)) + kind, b"", 1),
    }
    with node_with_password() as node:
        clients = {path: socket.create_connection(("127.0.0.1", node.http_port), 120) for path in writes}
        for path, (first, _, _) in writes.items():
            clients[path].sendall(first)
        for path, (_, rest, _) in writes.items():
            clients[path].sendall(rest)
        for path, (_, _, answers) in writes.items():
            with clients[path], clients[path].makefile("rb") as file:
                for _ in range(answers):
                    status = int(file.readline().split()[1])
                    check(status in (100, 200, 201), path, status)
                    fields = dict(line.split(b": ", 1) for line in iter(file.readline, b"\r\n"))
                    file.read(int(fields.get(b"Content-Length", 0)))
        for path in writes:
            status, _, stored = node.http("GET", path, None, bearer(PASSWORD))
            if path == "/buckets/kind":
                check(b'"directory"' in stored, path, stored)
            else:
                check((status, stored) == (200, large if len(stored) > 3 else small), path, status, stored[:20])
        check(node.http("GET", "/kv/first", None, bearer(PASSWORD))[2] == b"100")


def test_a_wrong_password_learns_nothing_else():
    with node_with_password() as node:
        for method, path, fields in (("GET", "/nothing", {}), ("PATCH", "/kv/k", {}), ("PUT", "/kv/k", {"Content-Range": "bytes 0-0/2"})):
            check(node.http(method, path, b"x", {**bearer("guess"), **fields})[0] == 401, method, path)


def test_wrong_and_malformed_credentials():
    with node_with_password() as node:
        for headers in ({"Authorization": "Basic"}, {"Authorization": "Basic !!!"}, {"Authorization": "Bearer"},
                        {"Authorization": "Digest x"}, {"Authorization": PASSWORD}, {"Authorization": "Bearer " + "x" * 2000},
                        {"Authorization": "Basic " + base64.b64encode(PASSWORD.encode()).decode()},
                        bearer(PASSWORD + "x"), bearer(PASSWORD[:-1]), basic("")):
            status, _, body = node.http("GET", "/status", None, headers)
            check(status == 401 and b'"unauthorized"' in body, headers, status)


def test_a_verified_password_is_cheap_from_then_on():
    with node_with_password() as node:
        check(node.http("GET", "/health/live")[0] == 200)
        connection = node.http_connection()

        def ask():
            connection.request("GET", "/kv/absent", headers=bearer(PASSWORD))
            response = connection.getresponse()
            response.read()
            return response.status

        check(ask() == 404)
        began = node.processor_seconds()
        for _ in range(300):
            check(ask() == 404)
        each = (node.processor_seconds() - began) / 300
        connection.close()
        check(each < 0.005, "a remembered password took", each)


def test_a_pool_that_logs_in_at_once_is_one_guess():
    with node_with_password() as node:
        replies = []

        def log_in():
            client = node.client()
            replies.append(client.cmd("AUTH", PASSWORD))
            client.close()

        threads = [threading.Thread(target=log_in) for _ in range(40)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        check(replies == ["OK"] * 40, replies)


def test_guessing_is_limited():
    with node_with_password() as node:
        began = time.monotonic()
        statuses = [node.http("GET", "/status", None, bearer("guess%d" % number))[0] for number in range(40)]
        allowed = 11 + time.monotonic() - began  # ten, and one a second, however slow this machine is
        check(set(statuses) <= {401, 429} and statuses[:5] == [401] * 5, statuses)
        check(statuses.count(401) <= allowed, allowed, statuses)
        status, headers, _ = node.http("GET", "/status", None, bearer("one more"))
        check(status in (401, 429))
        check(node.http("GET", "/status", None, bearer(PASSWORD))[0] == 200, "the right one is refused")


def test_resp_needs_it_too():
    with node_with_password() as node:
        client = node.client()
        reply = client.cmd("GET", "k")
        check(isinstance(reply, RespError) and reply.word == "NOAUTH", reply)
        reply = client.cmd("AUTH", "wrong")
        check(isinstance(reply, RespError) and reply.word == "WRONGPASS", reply)
        check(isinstance(client.cmd("SET", "k", "v"), RespError))
        check(client.cmd("AUTH", PASSWORD) == "OK")
        check(client.cmd("SET", "k", "v") == "OK")
        rows = [row for command in client.must("COMMAND") for row in command[9] or [command]]
        check(client.cmd("RESET") == "RESET")
        for name, arity, *_ in rows:
            words = name.decode().split("|")
            if words[0] not in ("auth", "hello", "quit", "reset"):
                reply = client.cmd(*words, *["1"] * (abs(arity) - len(words)))
                check(isinstance(reply, RespError) and reply.word == "NOAUTH", name, reply)
        other = Client(node.resp_port)
        check(other.cmd("AUTH", "default", PASSWORD) == "OK" and other.cmd("GET", "k") == b"v")


def test_nothing_secret_is_logged():
    with node_with_password() as node:
        client = node.client()
        client.cmd("AUTH", "guess-one")
        client.must("AUTH", PASSWORD)
        node.http("GET", "/status", None, bearer(PASSWORD))
        node.http("GET", "/status", None, bearer("guess-two"))
        node.http("PUT", "/kv/secret-key", b"secret-value", bearer(PASSWORD))
        check(node.term() == 0)
        log = node.stderr()
        for secret in (PASSWORD, "guess-one", "guess-two", "secret-value", "argon2"):
            check(secret not in log, "in the log:", secret)


def test_clients_that_leave_while_their_password_is_checked():
    with node_with_password() as node:
        for number in range(30):
            with socket.create_connection(("127.0.0.1", node.http_port)) as left:
                left.sendall(b"GET /status HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer x%d\r\n\r\n" % number)
            with socket.create_connection(("127.0.0.1", node.resp_port)) as left:
                left.sendall(b"AUTH x%d\r\n" % number)
        eventually(lambda: node.http("GET", "/status", None, bearer(PASSWORD))[0] == 200, what="it still serves")
        check(node.term() == 0)


if __name__ == "__main__":
    sys.exit(main())
