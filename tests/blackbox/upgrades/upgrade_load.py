"""Clients that go on while the nodes of a cluster are stopped and started one by one, and note whatever fails.

Each talks to one node, over RESP or HTTP, and knows the others: when its connection ends it goes on with the next one,
and comes back when its own node runs again. A node that stops may end each connection once; whatever else goes wrong is
a failure. At the end everything that was acknowledged has to be there.
"""

import http.client
import itertools
import threading
import time

from cluster import Clients, ConnectionLost, Failures, RespError, check

KEYS = 100


class Visitor:
    """One client. write() and read() raise what ends a connection, and answer what was refused as a text."""

    def __init__(self, load, number):
        self.load = load
        self.name = "%s%d" % (self.kind, number)
        self.home = load.nodes[number % len(load.nodes)]
        # (bucket, key) -> what it may have: the serial last acknowledged, None before that, and those that came after
        self.written = {}
        self.done = 0
        self.began = time.monotonic()  # of the last step
        self.breaks = []  # the nodes that ended a connection

    def run(self):
        try:
            at = self.load.nodes.index(self.home)
            nodes = self.load.nodes[at:] + self.load.nodes[:at]
            serials = itertools.count(1)
            while not self.load.stopping:
                connection, node = self._connect(nodes)
                if connection is not None:
                    self._visit(connection, node, serials)
        except Exception as error:  # told by judge()
            self.load.failures.add(self.began, self.name, error)

    def _connect(self, nodes):
        """To the first node that runs."""
        for node in nodes:
            try:
                return self.connect(node), node
            except OSError:
                continue
        time.sleep(0.01)
        return None, None

    def _visit(self, connection, node, serials):
        came = time.monotonic()
        try:
            # away from home, it looks now and then whether that is back
            while not self.load.stopping and (node is self.home or time.monotonic() - came < 0.5):
                self._step(connection, next(serials))
        except ConnectionRefusedError:
            pass  # over HTTP the node had said that it would stop
        except (ConnectionLost, OSError, http.client.HTTPException) as error:
            self.breaks.append(node)
            self.load.told.append("%.3f %s at %s: %r" % (time.monotonic(), self.name, node.name, error))
        finally:
            connection.close()

    def _step(self, connection, serial):
        bucket = self.load.buckets[serial % len(self.load.buckets)]
        key = "%s-%d" % (self.name, serial % KEYS)
        may = self.written.setdefault((bucket, key), [None])
        may.append(serial)
        self.began = time.monotonic()
        refused = self.write(connection, bucket, key, serial)
        self._note(refused, "write %s" % key)
        if not refused:
            may[:] = [serial]
        if serial % 3 == 0:
            key = "%s-%d" % (self.name, (serial - 1) % KEYS)
            bucket = self.load.buckets[(serial - 1) % len(self.load.buckets)]
            may = self.written.get((bucket, key), [])
            found = self.read(connection, bucket, key)
            if isinstance(found, str):
                self._note(found, "read %s" % key)
            elif may and found not in may:
                self._note("%s is there, not %s" % (found, may), "read %s" % key)
        self.done += 1

    def _note(self, trouble, what):
        if trouble:
            self.load.failures.add(self.began, self.name, what, trouble)


class RespVisitor(Visitor):
    kind = "resp"

    def connect(self, node):
        client = node.client(timeout=20.0)
        client.bucket = "0"
        return client

    def _ask(self, client, bucket, *command):
        if client.bucket != bucket:
            reply = client.cmd("SELECT", bucket)
            if isinstance(reply, RespError):
                return reply
            client.bucket = bucket
        return client.cmd(*command)

    def write(self, client, bucket, key, serial):
        reply = self._ask(client, bucket, "SET", key, serial)
        return None if reply == "OK" else str(reply)

    def read(self, client, bucket, key):
        reply = self._ask(client, bucket, "GET", key)
        return str(reply) if isinstance(reply, RespError) else None if reply is None else int(reply)


class BitmapVisitor(RespVisitor):
    """Keeps its numbers far into bitmaps, which go into pages once the cluster version allows that."""

    kind = "bits"
    FIELD = ("u32", 50000)

    def write(self, client, bucket, key, serial):
        reply = self._ask(client, bucket, "BITFIELD", key, "SET", *self.FIELD, serial)
        return str(reply) if isinstance(reply, RespError) else None

    def read(self, client, bucket, key):
        reply = self._ask(client, bucket, "BITFIELD_RO", key, "GET", *self.FIELD)
        return str(reply) if isinstance(reply, RespError) else reply[0] or None


def serial_of(value):
    if value is None:
        return None
    return int.from_bytes(value, "big") if value.startswith(b"\0") else int(value)


class HttpVisitor(Visitor):
    kind = "http"

    def connect(self, node):
        return node.http_connection(timeout=20.0)

    @staticmethod
    def _ask(connection, method, bucket, key, body=None):
        connection.request(method, "/buckets/%s/kv/%s" % (bucket, key), body)
        response = connection.getresponse()
        return response.status, response.read()

    def write(self, connection, bucket, key, serial):
        code, body = self._ask(connection, "PUT", bucket, key, b"%d" % serial)
        return None if code in (200, 201, 204) else "%d %r" % (code, body)

    def read(self, connection, bucket, key):
        code, body = self._ask(connection, "GET", bucket, key)
        return int(body) if code == 200 else None if code == 404 else "%d %r" % (code, body)


class UpgradeLoad(Clients):
    """with UpgradeLoad(cluster) as load: ... load.leave(node) ...; then load.judge()."""

    def __init__(self, cluster, each=2):
        self.nodes = list(cluster)
        self.stops = []
        self.buckets = ["0"]
        self.failures, self.told = Failures(), []
        self.visitors = [kind(self, i) for kind in (RespVisitor, HttpVisitor) for i in range(each * len(self.nodes))]
        self.visitors += [BitmapVisitor(self, i) for i in range(len(self.nodes))]
        self.threads = [threading.Thread(target=visitor.run, daemon=True) for visitor in self.visitors]

    def leave(self, node):
        """Stops it as an operator does. Its clients notice by themselves."""
        self.stops.append(node)
        check(node.term() == 0, "a clean stop", node.process.returncode, node.stderr()[-2000:])

    def make_bucket(self, through, name):
        check(through.client().must("BUCKET", "CREATE", name, "MODE", "leader") == "OK", "a new bucket", name)
        self.buckets = self.buckets + [name]

    def judge(self, client):
        """Reads everything; returns a sentence."""
        for visitor in self.visitors:
            for node in self.nodes:
                if visitor.breaks.count(node) > self.stops.count(node):
                    self.failures.append("%s lost %s %d times, not %d" % (
                        visitor.name, node.name, visitor.breaks.count(node), self.stops.count(node)))
        if self.failures:  # what the nodes say of that time
            for node in self.nodes:
                print("%s:\n%s" % (node.name, "\n".join(node.stderr().splitlines()[-60:])), flush=True)
        self.failures.check(self.told[-20:])
        lost, count = [], 0
        for bucket in self.buckets:
            client.must("SELECT", bucket)
            wanted = [(key, may) for visitor in self.visitors
                      for (where, key), may in visitor.written.items() if where == bucket]
            replies = client.pipeline([("GET", key) for key, _ in wanted])
            lost += [(bucket, key, may, reply) for (key, may), reply in zip(wanted, replies)
                     if serial_of(reply) not in may]
            count += len(wanted)
        check(not lost, "%d writes are lost:" % len(lost), lost[:8])
        done = [visitor.done for visitor in self.visitors]
        check(min(done) > 0, "each client has done something", done)
        return "%d steps, %d keys, %d reconnects for %d stops" % (
            sum(done), count, sum(len(visitor.breaks) for visitor in self.visitors), len(self.stops))
