"""Requests to every range at a steady pace, whatever the answers do."""

import binascii
import collections
import selectors
import socket
import threading
import time

from bench.cluster.nodes import wait_for


def range_of(key, ranges):
    return binascii.crc_hqx(key.encode(), 0) % 16384 // (16384 // ranges) + 1


def keys_of_ranges(ranges):
    """A key for every range."""
    keys, number = {}, 0
    while len(keys) < ranges:
        key = f"probe:{number}"
        keys.setdefault(range_of(key, ranges), key)
        number += 1
    return keys


Request = collections.namedtuple("Request", "sent ended error")  # error "": it was acknowledged


class Probe:
    """Writes to every range every `pause` seconds through the given nodes, each write on a connection of its own while it
    is under way, so that a write that waits does not hide the next one."""

    DRAIN = 5  # seconds for what is under way at the end

    def __init__(self, nodes, ranges, pause=0.025, bucket="0", counts=False):
        self.addresses = [(host, int(port)) for host, port in (node.resp.split(":") for node in nodes)]
        self.keys = keys_of_ranges(ranges)
        self.pause = pause
        self.bucket = bucket
        self.counts = counts  # writes are INCR
        self.requests = {part: [] for part in self.keys}  # that have ended
        self.running = True
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def connect(self, address):
        connection = socket.create_connection(address)
        connection.sendall(b"SELECT %s\r\n" % self.bucket.encode())
        connection.recv(512)
        return connection

    def run(self):
        selector = selectors.DefaultSelector()
        idle = {address: [] for address in self.addresses}
        due = {part: time.monotonic() + self.pause * part / len(self.keys) for part in self.keys}
        turn, end = 0, None
        while self.running or (selector.get_map() and time.monotonic() < end):
            now = time.monotonic()
            end = now + self.DRAIN if self.running else end
            for part, key in self.keys.items():
                if due[part] > now or not self.running:
                    continue
                due[part] = max(due[part] + self.pause, now)
                turn += 1
                address = self.addresses[turn % len(self.addresses)]
                connection = idle[address].pop() if idle[address] else self.connect(address)
                connection.sendall(b"INCR %s\r\n" % key.encode() if self.counts else b"SET %s %d\r\n" % (key.encode(), turn))
                selector.register(connection, selectors.EVENT_READ, (address, part, time.monotonic()))
            for event, _ in selector.select(0.003):
                connection, (address, part, sent) = event.fileobj, event.data
                selector.unregister(connection)
                reply = connection.recv(512)
                error = "" if reply[:1] in (b"+", b":") else reply.split()[0].decode() if reply.split() else "connection lost"
                self.requests[part].append(Request(sent, time.monotonic(), error))
                if reply:
                    idle[address].append(connection)
                else:
                    connection.close()
        for each in list(selector.get_map().values()):
            _, part, sent = each.data
            self.requests[part].append(Request(sent, time.monotonic(), "no answer"))
            each.fileobj.close()
        for connections in idle.values():
            for connection in connections:
                connection.close()

    def errors(self):
        return dict(collections.Counter(
            request.error for requests in self.requests.values() for request in requests if request.error))

    def wait_writable(self, since, seconds):
        """Seconds from `since` until every range has acknowledged a write that was sent after it."""
        def first(part):
            return min((each.ended for each in self.requests[part][-200:] if each.sent > since and not each.error),
                       default=None)
        wait_for(lambda: all(first(part) for part in self.keys), seconds, "all ranges writable again")
        return max(first(part) for part in self.keys) - since

    def stop(self):
        self.running = False
        self.thread.join()
