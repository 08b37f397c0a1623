#!/usr/bin/env python3
"""Clients that send more than a node can take are slowed. They get no errors, and the node keeps to its memory."""

import concurrent.futures
import os
import random
import re
import socket
import sys
import time
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Client, Node, check, eventually, labels, main, run, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long"]


def anonymous_mib(node: Node) -> int:
    with open(f"/proc/{node.pid}/status", encoding="ascii") as file:
        return int(re.findall(r"RssAnon:\s+(\d+)", file.read())[0]) >> 10


def peak_mib(node: Node, clients: int, work: Callable[[int, Client], object]) -> int:
    """The most anonymous memory of the node while the clients work."""
    peak = 0
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        started = [pool.submit(work, number, node.client()) for number in range(clients)]
        while concurrent.futures.wait(started, 0.02).not_done:
            peak = max(peak, anonymous_mib(node))
    for one in started:
        one.result()
    return peak


def container(mebibytes: int) -> tuple[str, ...]:
    """Shows a node a memory limit that nothing enforces, so that its peak can be measured."""
    script = f'mount -t tmpfs limit /sys/fs/cgroup && echo {mebibytes << 20} >/sys/fs/cgroup/memory.high && exec "$@"'
    wrapper = ("unshare", "--map-root-user", "--mount", "sh", "-c", script, "-")
    if run(*wrapper[1:], "grep", "^0::", "/proc/self/cgroup", program=wrapper[0]).code != 0:
        skip("needs mount namespaces and cgroup v2")
    return wrapper


@labels("io")
def test_default_settings_fit_a_small_container() -> None:
    value = os.urandom(1000000)
    small = [("SET", i, value[:1000]) for i in range(3000)]
    loads: dict[str, Callable[[int, Client], object]] = {
        "large values": lambda number, client: [client.must("SET", f"{number}:{i}", value) for i in range(5)],
        "deep pipelines": lambda _, client: client.must_all(small),
        "deep pipelines of large values": lambda number, client: client.must_all([("SET", number, value[:200000])] * 20),
    }
    with Node(wrapper=container(256)) as node:
        for name, load in loads.items():
            peak = peak_mib(node, 100, load)
            check(peak < 256, name, f"{peak} MiB")


@labels("io")
def test_slow_senders_of_large_values_wait_for_memory() -> None:
    """The senders' incomplete commands would take twice the memory for clients."""
    command = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\n%b\r\n" % os.urandom(1000000)

    def send_slowly(_: int, client: Client) -> None:
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16 << 10)
        for start in range(0, len(command), 32 << 10):
            client.socket.sendall(command[start:start + (32 << 10)])
            time.sleep(0.005)
        check((reply := client.read()) == "OK", reply)

    with Node(wrapper=container(256)) as node:
        check((peak := peak_mib(node, 100, send_slowly)) < 256, f"{peak} MiB")


def test_the_largest_commands_fit_a_small_container() -> None:
    """Each may be refused, but none may take the node over its limit."""
    commands = [("SET", "k", os.urandom(31 << 20)), ("EVAL", "for i = 1, 3000000 do redis.call('SET', i, '') end", 0),
                ("SORT", "list", "BY", "nosort", "GET", "s*"), ("SADD", "set", *range(1000000))]
    with Node(wrapper=container(256)) as node:
        node.client().must_all([("SETRANGE", "small", 3999999, "x"), ("RPUSH", "list", *["mall"] * 100)])
        for command in commands:
            peak = peak_mib(node, 1, lambda _, client: client.cmd(*command))
            check(peak < 256, command[0], f"{peak} MiB")


def test_a_transaction_frees_the_values_that_it_has_decompressed() -> None:
    def peak(node: Node) -> int:
        with open(f"/proc/{node.pid}/status", encoding="ascii") as file:
            return int(re.findall(r"VmHWM:\s+(\d+)", file.read())[0]) >> 10

    values = [b"".join(b'{"user":%d,"at":%d}' % (i, at) for at in range(4000))[:60000] for i in range(1000)]
    script = "local sum = 0 for i = 0, 9999 do sum = sum + redis.call('STRLEN', i % 1000) end return sum"
    with Node(args=["--memory", "16MiB"]) as node:
        node.client().must_all([("SET", i, value) for i, value in enumerate(values)])
        client = node.restart().client()
        before = peak(node)
        check(client.must("EVAL", script, 0) == 10000 * 60000)
        client.must_all([("MULTI",), *(("SETNX", i % 1000, "") for i in range(5000)), ("EXEC",)])
        check(peak(node) - before < 64, before, peak(node))
        check(client.must("MGET", *range(0, 1000, 9)) == values[::9])


def test_forwarded_commands_fit_small_containers() -> None:
    def read_late(_: int, client: Client) -> None:
        client.send("GET", "sparse")
        time.sleep(4)
        client.read()

    with Cluster(0, args=["--follow-clients", "no"], settle=False) as cluster:
        for _ in range(3):
            cluster.add(wrapper=container(256))
        cluster.settle()
        leader = cluster.leader_of("sparse")
        node = next(node for node in cluster if node is not leader)
        node.client().must("SETRANGE", "sparse", 29999999, "x")
        peak = peak_mib(node, 12, read_late)
        check(peak < 256, "replies", f"{peak} MiB")
        peak = peak_mib(leader, 8, lambda number, _: node.client(60).must("BITOP", "NOT", number, "sparse"))
        check(peak < 256, "writes", f"{peak} MiB")


@labels("disk")
def test_a_slow_checkpoint_slows_writers_and_says_so() -> None:
    with Cluster(3, args=("--memory", "16MiB")) as cluster:
        seen: set[str] = set()
        until = time.monotonic() + 120

        def write(client: Client) -> None:
            while len(seen) < 3 and time.monotonic() < until:
                client.must("MSET", *[random.randbytes(size) for _ in range(500) for size in (16, 900)])

        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            writers = [pool.submit(write, cluster.client(i % 3)) for i in range(6)]
            while concurrent.futures.wait(writers, 0.3).not_done:
                node = random.choice(cluster.nodes)
                shown = {"metric": b'duramen_writes_slowed{reason="checkpoint"} 1' in node.http("GET", "/metrics")[2],
                         "status": "writes are being slowed" in node.run("status").out,
                         "log": "writes are slowed because checkpoints" in node.stderr()}
                seen.update(place for place, is_shown in shown.items() if is_shown)
        for writer in writers:
            writer.result()
        check(len(seen) == 3, seen)


@labels("disk")
def test_a_restore_is_slowed_like_a_client() -> None:
    """Only the node that the restore connects to can throttle it, and that node has no replica whose memtable could be full."""
    backup = os.path.join(temp_folder(), "backup")
    with Node() as source:
        source.client().must_all([("SET", i, random.randbytes(10000)) for i in range(10000)])
        check(run("backup", "--out", backup, "--node", source.http_address).code == 0)
    with Cluster(2, args=("--memory", "16MiB", "--replicas", "1", "--follow-clients", "no"), settle=False) as cluster:
        cluster.settle(replicas=1)
        entry = next(node for node in cluster if node.name != cluster.leader_of("k").name)
        check((result := entry.run("restore", "--in", backup, timeout=300)).code == 0, result)
        check(entry.client().must("DBSIZE") == 10000 and entry.metric("duramen_throttled_total") > 0)


def test_the_memory_of_a_burst_goes_back_to_the_kernel() -> None:
    """The cached scripts lie between the clients' buffers, so the heap cannot shrink from its end."""
    with Node() as node:
        for client in [node.client() for _ in range(6)]:  # each I/O thread keeps its 8 MiB of receive buffers
            with client:
                for _ in range(100):
                    client.must("EXISTS", *[b"x" * 1000] * 100)
        before, clients = anonymous_mib(node), [node.client() for _ in range(800)]
        for number, client in enumerate(clients):
            client.must_all([("SCRIPT", "LOAD", f"return {number}" + " " * 2000), ("MULTI",), ("ECHO", b"x" * 100000)])
        check(anonymous_mib(node) > before + 64, "the burst is too small")
        for client in clients:
            client.close()
        eventually(lambda: anonymous_mib(node) < before + 32, what="the node returns the memory")


if __name__ == "__main__":
    main()
