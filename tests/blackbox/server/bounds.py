#!/usr/bin/env python3
"""One greedy client or stranger: what it costs is bounded, and PING and SET of others go on.

Judged by counts, processor time and memory of the node, not by waiting times: the machine may be busy."""

import os
import resource
import signal
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, Node, RespError, check, encode, eventually, labels, main  # noqa: E402

TEST_LABELS = ["quick", "io", "epoll", "two_cpus"]

VALUE = 16 << 20
PATIENT = ["--deadline-ms", "60000"]  # a write of 16 MiB may take a busy machine long


def info(client, field):
    for line in client.must("INFO", "everything").decode().split("\r\n"):
        if line.startswith(field + ":"):
            return line.split(":", 1)[1]
    raise KeyError(field)


def cpu_seconds(client):
    return float(info(client, "used_cpu_user")) + float(info(client, "used_cpu_sys"))


def cost(node, *command, transaction=False):
    """The reply, and the processor time it took the node."""
    with node.client() as client, node.client() as other:
        if transaction:
            client.must("MULTI")
            client.must(*command)
            command = ["EXEC"]
        before = cpu_seconds(other)
        reply = client.must(*command)
        return reply, cpu_seconds(other) - before


def resident(node):
    with open("/proc/%d/status" % node.pid) as file:
        return next(int(line.split()[1]) << 10 for line in file if line.startswith("VmRSS"))


def go_on(client, count=20, size=100000):
    for i in range(count):
        check(client.cmd("PING") == "PONG")
        reply = client.cmd("SET", "other%d" % i, b"x" * size)
        check(reply == "OK", "others' writes are taken", reply)


def test_many_arguments_cost_a_little_each():
    with Node(args=PATIENT) as node:
        reply, spent = cost(node, "WATCH", *("key%d" % i for i in range(60000)))
        check(reply == "OK" and spent < 1, spent)
        once, _ = cost(node, "INFO", "everything")
        often, spent = cost(node, "INFO", *["everything"] * 60000)
        check(len(often) < 2 * len(once) and spent < 0.5, len(often), spent)
        for words in (["COMMAND", "DOCS"], ["CLIENT", "LIST", "ID"], ["CONFIG", "GET"], ["COMMAND", "INFO"]):
            with node.client() as client:
                reply = client.cmd(*words, *["1"] * 60000)
                check(isinstance(reply, RespError) and "up to 256" in str(reply), words, reply)


def test_patterns_cost_a_little_each():
    """A class as long as this costs a third of a millisecond for each name it is held against."""
    pattern = "[" + "a" * 300000 + "]*"
    with Node(args=PATIENT) as node, node.client() as client:
        client.must_all([("SET", "key%d" % i, "v") for i in range(20000)])
        scan = ["SCAN", "0", "COUNT", "1000000", "MATCH", pattern]
        page, spent = cost(node, *scan)
        check(page[0] != b"0" and spent < 0.5, page, spent)
        (page,), spent = cost(node, *scan, transaction=True)
        check(page[0] != b"0" and spent < 0.5, "a transaction is one turn, whatever is in it", page, spent)
        for words in (["CONFIG", "GET"] + [pattern] * 100, ["COMMAND", "LIST", "FILTERBY", "PATTERN", pattern]):
            reply = client.cmd(*words)
            check(isinstance(reply, RespError) and "too long to match" in str(reply), words[:2], reply)
        check(len(client.must("CONFIG", "GET", *["*a*"] * 200)) > 2)


def test_others_have_their_turns_beside_a_long_pipeline():
    """KEYS takes turns by itself; that any pipeline does is seen by session/a_long_pipeline_lets_others_go_first."""
    with Node(args=PATIENT) as node, node.client() as busy, node.client() as other:
        busy.must_all([("SET", "key%d" % i, "v") for i in range(20000)])
        work = [("KEYS", "*a*b*")] * 300
        turns = 0
        worker = threading.Thread(target=busy.pipeline, args=(work,))
        worker.start()
        while worker.is_alive():
            check(other.cmd("PING") == "PONG")
            turns += 1
        check(turns > 8, "all of the pipeline ran in one turn", turns)


def test_answers_that_nobody_reads_are_of_the_clients_memory():
    readers, resp = [], []
    with Node(args=PATIENT + ["--client-memory", "64MiB"]) as node, node.client() as client:
        client.must("SET", "big", b"x" * VALUE)
        before = resident(node)
        for _ in range(60):
            readers.append(Client(node.http_port))
            readers[-1].send_raw(b"GET /kv/big HTTP/1.1\r\nHost: localhost\r\n\r\n")
        eventually(lambda: node.http("GET", "/kv/big")[0] == 503, what="the memory is used up")
        go_on(client)
        check(node.http("PUT", "/kv/small", b"x")[0] == 201 and node.http("GET", "/kv/small")[0] == 200)
        grown = resident(node) - before
        check(grown < 10 * VALUE, "60 answers of 16 MiB wait in %d MiB" % (grown >> 20))
        for _ in range(60):
            resp.append(node.client())
            resp[-1].send("GET", "big")
        go_on(client)
        grown = resident(node) - before
        check(grown < 10 * VALUE, "120 answers of 16 MiB wait in %d MiB" % (grown >> 20))
        check(node.http("GET", "/health/live")[0] == 200 and node.http("GET", "/status")[0] == 200)
        for reader in readers + resp:
            reader.close()
        eventually(lambda: node.http("GET", "/kv/big")[0] == 200, what="memory comes free")


@labels("long")
def test_thousands_of_clients_stay_near_the_budget():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    writes = encode(["SET", "key", "x" * 1000]) * 100
    for data in (writes, encode(["MULTI"]) + writes):
        with Node(args=["--client-memory", "48MiB", "--memory", "32MiB"]) as node:
            clients = [node.client() for _ in range(4000)]
            node.signal(signal.SIGSTOP)
            for client in clients:
                client.send_raw(data)
            node.signal(signal.SIGCONT)
            replies = {str(client.read()).split()[0] for client in clients for _ in range(100)}
            check(replies == ({"OK"} if data == writes else {"OK", "QUEUED", "OOM"}), replies)
            with open("/proc/%d/status" % node.pid) as status:
                peak = int(status.read().split("VmHWM:")[1].split()[0]) >> 10
            check(peak < 192, "MiB", peak)
            for client in clients:
                client.close()


def test_strangers_share_a_small_budget():
    """Half a command each, before any password; then all connections."""
    half = encode(["AUTH", "x" * 15000])[:-20]
    with Node(args=PATIENT + ["--requirepass", "open sesame", "--client-memory", "4MiB", "--connections", "400"]) as node:
        with node.client() as client:
            client.must("AUTH", "open sesame")
            strangers = []
            for _ in range(380):
                strangers.append(node.client())
                strangers[-1].send_raw(half)
            go_on(client)
            used = int(info(client, "mem_clients_normal"))
            check(used < 4 << 20, "strangers take %d bytes" % used)
            strangers += [node.client() for _ in range(100)]
            with node.client() as late:
                check(late.cmd("AUTH", "open sesame") == "OK", "strangers do not keep others out")
                go_on(late, count=3)
            go_on(client, count=3)
            for stranger in strangers:
                stranger.close()


main()
