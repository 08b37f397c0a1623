#!/usr/bin/env python3
"""GET /status/stream: the status as server-sent events, as programs and the dashboard follow it."""

import http.client
import json
import os
import signal
import random
import socket
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import key_of_range  # noqa: E402
from lib import Node, check, eventually, labels, main  # noqa: E402

TEST_LABELS = ["quick", "io"]


class Stream:
    """Server-sent events of /status/stream, put together as docs/HTTP.md says."""

    def __init__(self, node, headers=None):
        self.connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=30)
        self.connection.request("GET", "/status/stream", headers=headers or {})
        self.response = self.connection.getresponse()
        self.status = None

    def close(self):
        self.response.close()
        self.connection.close()

    def next(self):
        """Name and data of the next event; None at the end."""
        name = None
        while True:
            line = self.response.readline().decode()
            if line == "":
                return None
            if line.startswith("event: "):
                name = line[7:].strip()
            if line.startswith("data: "):
                data = json.loads(line[6:])
                if name == "status":
                    self.status = data
                else:
                    fresh = {part["id"]: part for part in data.get("ranges", [])}
                    ranges = [fresh.get(part["id"], part) for part in self.status["ranges"]]
                    self.status.update(data, ranges=ranges)
                return name, data


@labels("spread")
def test_the_stream_tells_what_changes():
    with Node(args=["--ranges", 64]) as node:
        first = Stream(node)
        check(first.response.status == 200 and first.response.getheader("Content-Type") == "text/event-stream")
        name, data = first.next()
        check(name == "status" and set(json.loads(node.http("GET", "/status")[2])) <= set(data), name, sorted(data))
        began = time.monotonic()
        name, data = first.next()
        check(name == "change" and "ranges" not in data, "nothing has been written", name, data)
        check(first.next()[0] == "change")
        check(time.monotonic() - began >= 0.9, "more than one a second")
        client = node.client()
        client.must("SET", key_of_range(7, 64), "1")

        def told():
            return [part["id"] for part in first.next()[1].get("ranges", [])]

        check(eventually(told, what="the write is told") == [7])
        second = Stream(node)
        check(second.next()[0] == "status")
        while second.status["uptime_seconds"] < first.status["uptime_seconds"] + 2:
            second.next()
        while first.status["uptime_seconds"] < second.status["uptime_seconds"]:
            first.next()
        check(first.status == second.status, "who listened from the start knows the same")
        first.close()
        second.close()
        for method, path, code in (("HEAD", "/status/stream", 405), ("POST", "/status/stream", 405), ("GET", "/status/stream/", 404)):
            check(node.http(method, path)[0] == code, method, path)
        check(node.term() == 0)


def test_a_stopping_node_ends_its_streams():
    with Node(args=["--ranges", 4]) as node, socket.create_connection(("127.0.0.1", node.http_port), 30) as listener:
        listener.sendall(b"GET /status/stream HTTP/1.1\r\nHost: localhost\r\n\r\n")
        got = listener.recv(65536)
        node.signal(signal.SIGTERM)
        while part := listener.recv(65536):
            got += part
        check(got.startswith(b"HTTP/1.1 200 ") and got.endswith(b"\r\n0\r\n\r\n"), "it was cut off, not ended:", got[-40:])
        check(node.wait() == 0)


def test_listeners_cost_little():
    """Many that never read, and those that leave: memory stays, others are served."""
    with Node(args=["--ranges", 1024]) as node:
        def held():
            return json.loads(node.http("GET", "/status")[2])["memory"]["clients"]

        def connections():
            return json.loads(node.http("GET", "/status")[2])["connections"]["http"]

        idle = held()
        deaf = []
        for _ in range(128):
            one = socket.socket()
            one.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            one.connect(("127.0.0.1", node.http_port))
            one.sendall(b"GET /status/stream HTTP/1.1\r\nHost: localhost\r\n\r\n")
            deaf.append(one)
        eventually(lambda: connections() > 128, what="all are there")
        eventually(lambda: Stream(node).response.status == 503, what="no more than 128")
        client, most = node.client(), 0
        for turn in range(5):
            client.must_all([("SET", "k%d" % random.randrange(100000), turn) for _ in range(3000)])
            time.sleep(1)
            most = max(most, held())
        check(most - idle < 64 << 20, "bytes for listeners that do not read:", most - idle)
        check(client.must("PING") == "PONG")
        for one in deaf:
            one.close()
        eventually(lambda: connections() <= 2, 20, "they are gone")
        check(held() < idle + (1 << 20), "memory of those that left", held(), idle)
        stream = Stream(node)
        check(stream.next()[0] == "status" and len(stream.status["ranges"]) == 1024)
        stream.close()
        check(node.term() == 0)


def test_who_may_listen():
    with Node(args=["--requirepass", "secret"]) as node:
        check(Stream(node).response.status == 401)
        check(Stream(node, {"Host": "evil.example"}).response.status == 421)
        stream = Stream(node, {"Authorization": "Bearer secret"})
        check(stream.response.status == 200 and stream.next()[0] == "status")
        stream.close()


if __name__ == "__main__":
    sys.exit(main())
