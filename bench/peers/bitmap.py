"""The measurements behind the row `bitmap` of scripts/benchmark peers. valkey-benchmark cannot send a random offset."""

import os
import random
import selectors
import socket
import time
from typing import Any

from bench.peers.one_core import Run, Server, cpu_seconds, logged_bytes, new_servers, running
from bench.runner.lab import Failure

SIZE, PIECE, CLIENTS, PIPELINE, REQUESTS = 100_000_000, 1_000_000, 50, 16, 800_000
REPLY_SIZE = len(":0\r\n")


def encode(*words: bytes) -> bytes:
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)


def connect(server: Server) -> socket.socket:
    return socket.create_connection(("127.0.0.1", int(server.address.split(":")[1])))


def fill(server: Server) -> None:
    """One bit in eight is set, so there is no hole, and most commands change their bit."""
    single_bits = bytes(1 << byte % 8 for byte in range(256))
    with connect(server) as client:
        for _ in range(SIZE // PIECE):
            client.sendall(encode(b"APPEND", b"bitmap", os.urandom(PIECE).translate(single_bits)))
            if not client.recv(100).startswith(b":"):
                raise Failure("APPEND has failed")


def set_bits(server: Server) -> Run:
    commands = [encode(b"SETBIT", b"bitmap", b"%d" % random.randrange(8 * SIZE), b"1") for _ in range(REQUESTS)]
    batches = [b"".join(commands[first:first + PIPELINE]) for first in range(0, REQUESTS, PIPELINE)]
    selector, clients = selectors.DefaultSelector(), [connect(server) for _ in range(CLIENTS)]
    logged, cpu, began = logged_bytes(server), cpu_seconds(server), time.monotonic()
    for client in clients:
        selector.register(client, selectors.EVENT_READ, client)
        client.sendall(batches.pop())
    while selector.get_map():
        for key, _ in selector.select():
            if key.data.recv(PIPELINE * REPLY_SIZE, socket.MSG_WAITALL).count(b":") != PIPELINE:
                raise Failure("SETBIT has failed")
            if batches:
                key.data.sendall(batches.pop())
            else:
                selector.unregister(key.data).data.close()
    return Run(REQUESTS / (time.monotonic() - began), REQUESTS / (cpu_seconds(server) - cpu), (logged_bytes(server) - logged) / REQUESTS)


def measure(lab: Any) -> dict[str, list[Run]]:
    runs: dict[str, list[Run]] = {"duramen": [], "valkey": []}
    cores = os.sched_getaffinity(0)
    with new_servers(lab, *runs) as servers:
        os.sched_setaffinity(0, {max(cores)})
        for number in range(lab.rounds):
            for name, server in servers.items():
                with running(server):
                    if number == 0:
                        fill(server)
                    runs[name].append(set_bits(server))
    os.sched_setaffinity(0, cores)
    return runs
