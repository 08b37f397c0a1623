"""A node on 127.0.0.1 and a RESP client, for nemesis.py. DURAMEN names the program."""

import contextlib
import itertools
import json
import os
import signal
import socket
import subprocess
import time
import urllib.request

os.environ.setdefault("DURAMEN_CPUS", "8")  # nodes take the defaults of a large machine: the ring WAL and I/O threads


def binary():
    return os.path.abspath(os.environ.get("DURAMEN") or os.path.join(os.path.dirname(__file__), "../../build/release/duramen"))


class RespError(Exception):
    pass


class Resp:
    """A minimal RESP2 client: one connection, blocking, with a timeout."""

    def __init__(self, port, host="127.0.0.1", timeout=5.0):
        self.sock = socket.create_connection((host, port), timeout=timeout)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.file = self.sock.makefile("rb")

    def close(self):
        try:
            self.file.close()
            self.sock.close()
        except OSError:
            pass

    @staticmethod
    def pack(args):
        out = [b"*%d\r\n" % len(args)]
        for a in args:
            a = a if isinstance(a, bytes) else str(a).encode()
            out.append(b"$%d\r\n%s\r\n" % (len(a), a))
        return b"".join(out)

    def read(self):
        line = self.file.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("closed")
        kind, rest = line[:1], line[1:-2]
        if kind == b"+":
            return rest.decode()
        if kind == b"-":
            return RespError(rest.decode())
        if kind == b":":
            return int(rest)
        if kind == b"$":
            n = int(rest)
            if n < 0:
                return None
            data = self.file.read(n + 2)
            if len(data) != n + 2:
                raise ConnectionError("closed")
            return data[:-2]
        if kind == b"*":
            n = int(rest)
            return None if n < 0 else [self.read() for _ in range(n)]
        raise ConnectionError(f"not RESP: {line!r}")

    def __call__(self, *args):
        self.sock.sendall(self.pack(args))
        reply = self.read()
        if isinstance(reply, RespError):
            raise reply
        return reply

    def pipeline(self, commands):
        self.sock.sendall(b"".join(self.pack(c) for c in commands))
        return [self.read() for _ in commands]


def free_ports(first):
    """Ports below those that the system hands out, so that no client takes one while its node is down."""
    for port in itertools.count(first):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            probe.close()
            yield port


class Node:
    def __init__(self, folder, name, ports, join=None, extra=(), prefix=(), host="127.0.0.1"):
        self.data = os.path.join(folder, name)
        self.name, self.join, self.extra, self.prefix, self.host = name, join, list(extra), list(prefix), host
        self.resp, self.http, self.peer = itertools.islice(ports, 3)
        self.log = open(os.path.join(folder, name + ".log"), "ab")
        self.process = None

    def start(self, wait=15.0):
        args = self.prefix + [binary(), "serve", "--data", self.data, "--name", self.name]
        args += ["--listen", f"{self.host}:{self.resp}", "--http", f"{self.host}:{self.http}", "--peer", f"{self.host}:{self.peer}"]
        args += self.extra
        if self.join:
            args += ["--join", self.join]
        self.process = subprocess.Popen(args, stdout=self.log, stderr=self.log, start_new_session=True)
        began = time.monotonic()
        while time.monotonic() - began < wait:
            if self.process.poll() is not None:
                raise RuntimeError(f"{self.name} exited {self.process.returncode}: {self.tail()}")
            try:
                c = self.client(1.0)
                if c("PING") == "PONG":
                    c.close()
                    return time.monotonic() - began
            except (OSError, RespError, ConnectionError):
                pass
            time.sleep(0.02)
        raise RuntimeError(f"{self.name} not ready in {wait} s: {self.tail()}")

    def tail(self):
        with open(self.log.name, "rb") as f:
            return f.read()[-400:].decode(errors="replace")

    def client(self, timeout=5.0):
        return Resp(self.resp, self.host, timeout)

    def get_json(self, path, timeout=5.0):
        with urllib.request.urlopen(f"http://{self.host}:{self.http}{path}", timeout=timeout) as r:
            return json.load(r)

    def signal(self, sig):
        if self.process and self.process.poll() is None:
            self.process.send_signal(sig)

    def kill(self):
        self.signal(signal.SIGCONT)
        self.signal(signal.SIGKILL)
        if self.process:
            self.process.wait()

    def stop(self, wait=20):
        self.signal(signal.SIGTERM)
        return self.process.wait(wait) if self.process else None
