#!/usr/bin/env python3
"""--io-threads: what the threads add. The other tests run with threads when DURAMEN_IO_THREADS is set."""

import functools
import glob
import json
import os
import re
import signal
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, check, encode, eventually, main, run  # noqa: E402

TEST_LABELS = ["races"]

TWO = ("--io-threads", "2")


def threads_of(node: Node) -> dict[str, int]:
    """The I/O threads by name, and how often each has gone to sleep."""
    found = {}
    for path in glob.glob(f"/proc/{node.pid}/task/*/status"):
        with open(path, encoding="ascii") as file:
            fields = dict(line.split(":\t", 1) for line in file.read().splitlines() if ":\t" in line)
        if fields["Name"].startswith("io-"):
            found[fields["Name"]] = int(fields["voluntary_ctxt_switches"])
    return found


def are_asleep(node: Node) -> bool:
    before = threads_of(node)
    time.sleep(0.3)
    return threads_of(node) == before


def test_the_setting() -> None:
    for wrong in ("-1", "65", "many"):
        result = run("serve", "--io-threads", wrong)
        check(result.code == 2 and "io-threads" in result.err, result)
    one_cpu = ("env", "-u", "DURAMEN_CPUS", "taskset", "-c", str(min(os.sched_getaffinity(0))))
    with Node(args=("--io-threads", "auto"), wrapper=one_cpu) as node:
        check(node.client().must("CONFIG", "GET", "io-threads") == [b"io-threads", b"auto"])
        check(threads_of(node) == {})


def test_threads_share_the_clients_and_sleep_without_them() -> None:
    def talk(number: int) -> None:
        client = node.client()
        for size in (0, 10, 20000, 300000):
            value = os.urandom(size)
            replies = client.pipeline([("SET", number, value), ("GET", number), ("INCR", f"n{number}")] * 8)
            check(replies[1::3] == [value] * 8)
        check(client.must("GET", f"n{number}") == b"32")

    for io in ("auto", "posix"):
        with Node(args=(*TWO, "--io", io)) as node:
            before = threads_of(node)
            with ThreadPoolExecutor(6) as pool:
                list(pool.map(talk, range(6)))
            check(all(threads_of(node)[name] > before[name] for name in ("io-1", "io-2")))
            eventually(functools.partial(are_asleep, node), what="the threads' sleep")
            check(node.term() == 0)


def test_a_value_that_looks_like_a_command_is_not_run() -> None:
    """A thread parses each received piece as if it began with a command."""
    with Node(args=TWO) as node:
        client, other = node.client(), node.client()
        inner = encode(("SET", "smuggled", 1))
        whole = encode(("SET", "key", inner))
        client.must("PING")
        client.send_raw(whole[:-len(inner) - 2])
        eventually(lambda: re.search(rb"qbuf=[1-9]", other.must("CLIENT", "LIST", "ID", 1)), what="the first piece")
        client.send_raw(inner + b"\r\n")
        check(client.read() == "OK")
        check(client.must("MGET", "key", "smuggled") == [inner, None])


def test_the_load_of_each_thread_is_shown() -> None:
    with Node(args=TWO) as node:
        check(b"io_threads:2\r\n" in node.client().must("INFO", "server"))
        seconds = re.findall(r'^duramen_thread_cpu_seconds_total{thread="(.*)"} (.*)$',
                             node.http("GET", "/metrics")[2].decode(), re.M)
        check([name for name, used in seconds if float(used) > 0] == ["main", "io-1", "io-2"], seconds)
        frame = json.loads(run("top", "--node", node.http_address, "--once", "--json").out)
        check(sorted(row["name"] for row in frame["threads"]) == ["io-1", "io-2", "main"], frame)
        screen = run("top", "--node", node.http_address, "--once").out
        check(re.search(r"THREAD +BUSY", screen) and re.search(r" io-2 +\d+%", screen), screen)


def test_large_writes_that_arrive_together_wait_for_memory() -> None:
    command = encode(("SET", "k", bytes(1000000)))
    with Node(args=("--client-memory", "32MiB", "--io-threads", "8")) as node, ThreadPoolExecutor(100) as pool:
        clients = [node.client() for _ in range(100)]
        for client in clients:
            client.must("PING")
        node.signal(signal.SIGSTOP)
        sent = [client.socket.send(command[:-1], socket.MSG_DONTWAIT) for client in clients]
        node.signal(signal.SIGCONT)
        list(pool.map(lambda client, size: client.send_raw(command[size:]), clients, sent))
        check([client.read() for client in clients] == ["OK"] * 100)


if __name__ == "__main__":
    main()
