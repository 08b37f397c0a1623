#!/usr/bin/env python3
"""A node at its limits: large replies and writes wait, refusals name their setting, and docs/LIMITS.md has the figures."""

import concurrent.futures
import contextlib
import os
import pathlib
import re
import socket
import sys
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, ClusterNode  # noqa: E402
from lib import Client, Node, RespError, check, eventually, labels, main, run, skip  # noqa: E402
from stopped_thread import find_thread, stopped  # noqa: E402

PAGE = pathlib.Path(__file__).resolve().parents[3] / "docs" / "LIMITS.md"
MIB = 1 << 20

# The clients ask at once for many times the nodes' pools, and for more than their sockets hold. They read late.
SMALL_POOL = ("--client-memory", "16MiB", "--memory", "16MiB")
CLIENTS, VALUE_BYTES, LATE_S = 30, 7_000_000, 1


def container(mebibytes: int) -> tuple[str, ...]:
    """Shows a node a memory limit that nothing enforces."""
    script = f'mount -t tmpfs limit /sys/fs/cgroup && echo {mebibytes * MIB} >/sys/fs/cgroup/memory.high && exec "$@"'
    wrapper = ("unshare", "--map-root-user", "--mount", "sh", "-c", script, "-")
    if run(*wrapper[1:], "grep", "^0::", "/proc/self/cgroup", program=wrapper[0]).code != 0:
        skip("needs mount namespaces and cgroup v2")
    return wrapper


def own_mib(node: Node) -> int:
    return int(re.findall(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())[0]) >> 10


def growth_mib(nodes: list[ClusterNode] | list[Node], clients: int, work: Callable[[int], object]) -> int:
    """The most by which the memory of any node grows while the clients work."""
    before, most = [own_mib(node) for node in nodes], 0
    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        started = [pool.submit(work, number) for number in range(clients)]
        while concurrent.futures.wait(started, 0.01).not_done:
            most = max(most, *(own_mib(node) - mib for node, mib in zip(nodes, before)))
    for one in started:
        one.result()
    return most


@contextlib.contextmanager
def follower_of_three(*args: str) -> Iterator[tuple[Cluster, ClusterNode]]:
    with Cluster(3, args=(*KEEP_LEADER, *args)) as cluster:
        eventually(lambda: cluster[2].run("leader", "transfer", "n3").code == 0, what="n3 leads")
        yield cluster, cluster[0]


def check_table(column: int, node: Node) -> None:
    rows = {cells[0]: cells for line in PAGE.read_text().splitlines()
            if len(cells := [cell.strip() for cell in line.split("|")[1:-1]]) == 5 and cells[1][0].isdigit()}
    client = node.client()

    def figure(name: str) -> int:
        return int(rows[name][column].replace(",", ""))

    def refused(name: str, reply: object, slack: int | None = 0) -> None:
        """The error begins as in the table. It has the table's figure, or up to `slack` less, and names its setting."""
        check(str(reply).startswith(rows[name][3].split("`")[1][1:]) and isinstance(reply, RespError), name, reply)
        check(slack is None or 0 <= figure(name) - int(re.findall(r"\d+", str(reply))[0]) <= slack, name, reply)
        check(not rows[name][4] or f"raise {rows[name][4].split('`')[1]}" in str(reply), name, reply)
        del rows[name]

    def send_zeros(*sizes: int) -> object:
        client.send_raw(b"*%d\r\n$4\r\nMSET\r\n" % (1 + 2 * len(sizes)))
        for number, size in enumerate(sizes):
            client.send_raw(b"$1\r\n%d\r\n$%d\r\n" % (number, size))
            client.send_raw(bytes(size))
            client.send_raw(b"\r\n")
        return client.read()

    refused("key", client.cmd("GET", "k" * (figure("key") + 1)))
    name = "string value, element or stream entry"
    value = figure(name)
    refused(name, send_zeros(value + 1))
    refused("one command", send_zeros(value - 2, value))
    name = "arguments of one command (a count)"
    client.send_raw(b"*%d\r\n$3\r\nDEL\r\n" % (figure(name) + 1) + b"$0\r\n\r\n" * figure(name))
    refused(name, client.read())
    client.must("SETBIT", "sparse", 2**32 - 1, 1)
    refused("reply to a command or transaction", client.cmd("GET", "sparse"), MIB)
    refused("memory of a script", client.cmd("EVAL", "return #string.rep('x', 2^30)", 0))
    name = "data written by a command or transaction"
    fill = "local s = string.rep('x', 2^20) for i = 1, ARGV[1] do redis.call('set', i, s) end"
    mebibytes = figure(name) // MIB
    refused(name, client.cmd("EVAL", fill, 0, mebibytes), None)
    client.must("EVAL", fill, 0, mebibytes - 1)
    for name, cells in rows.items():
        check(client.must("CONFIG", "GET", cells[4].strip("`"))[1] == b"%d" % figure(name), name)


def test_the_main_table_has_the_figures_of_a_small_container() -> None:
    with Node(wrapper=container(256)) as node:
        check_table(2, node)


@labels("long")
def test_the_main_table_has_the_defaults() -> None:
    if os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") < 8 << 30:
        skip("needs 8 GiB of RAM")
    with Node(wrapper=container(8192)) as node:
        check_table(1, node)


def test_a_pipelined_transaction_may_fill_the_clients_memory() -> None:
    value = bytes(16 * MIB - 50)
    with Node(args=("--client-memory", "48MiB")) as node:
        replies = node.client().must_all([("MULTI",), ("SET", "a", value), ("SET", "b", value), ("EXEC",)])
        check(replies[-1] == ["OK", "OK"], replies)


def ask_at_once(names: list[str]) -> None:
    value = os.urandom(VALUE_BYTES)
    kinds: dict[str, list[tuple[object, ...]]] = {
        "a pipeline": [("GET", "v"), ("GET", "v")],
        "a script": [("EVAL", "return redis.call('get', KEYS[1])", 1, "v")],
        "a script that writes": [("EVAL", "redis.call('incr', 'n') return redis.call('get', 'v')", 0)],
        "a transaction": [("MULTI",), ("INCR", "n"), ("GET", "v"), ("EXEC",)],
        "several keys": [("MGET", "none", "v")],
    }
    with follower_of_three(*SMALL_POOL) as (cluster, follower):
        follower.client().must("SET", "v", value)
        for name in names:
            commands = kinds[name]

            def ask(_: int) -> None:
                with follower.client() as client:
                    for command in commands:
                        client.send(*command)
                    time.sleep(LATE_S)
                    last = [client.read() for _ in commands][-1]
                    check((last[-1] if isinstance(last, list) else last) == value, name, repr(last)[:200])

            grown = growth_mib(cluster.nodes, CLIENTS, ask)
            check(grown < 80, name, f"{grown} MiB")
        writes = CLIENTS * sum("incr" in str(kinds[name]).lower() for name in names)
        check(int(follower.client().must("GET", "n")) == writes, "each write has run once")


@labels("long")
def test_forwarded_replies_of_every_kind_wait_for_memory() -> None:
    ask_at_once(["a pipeline", "a script", "a transaction", "several keys"])


@labels("long")
def test_values_over_http_wait_for_memory() -> None:
    value = os.urandom(VALUE_BYTES)
    with follower_of_three(*SMALL_POOL) as (cluster, follower):
        follower.client().must("SET", "v", value)

        def ask(_: int) -> None:
            with contextlib.closing(follower.http_connection()) as connection:
                connection.request("GET", "/kv/v")
                time.sleep(LATE_S)
                response = connection.getresponse()
                check(response.read() == value, response.status)

        grown = growth_mib(cluster.nodes, CLIENTS, ask)
        check(grown < 80, f"{grown} MiB")


@labels("long")
def test_forwarded_scripts_wait_for_memory() -> None:
    ask_at_once(["a script that writes"])


def test_a_long_script_gets_the_memory_that_is_freed_while_it_runs() -> None:
    value = b"x" * VALUE_BYTES
    script = "redis.log(redis.LOG_WARNING, 'begun') for i = 1, 5e7 do end return string.rep('x', ARGV[1])"
    for command in (("EVAL", script, 0, VALUE_BYTES), ("EVAL_RO", script, 0, VALUE_BYTES)):
        with Node(args=SMALL_POOL) as node, node.client() as reader, node.client() as client:
            reader.must("SET", "v", value)
            reader.send("GET", "v")
            reader.socket.recv(1, socket.MSG_PEEK)
            client.send(*command)
            eventually(lambda: "begun" in node.stderr(), what="the script runs")
            check(reader.read() == value)
            reply = client.read()
            check(reply == value, command[0], str(reply)[:200])


@labels("long")
def test_refused_replies_leave_room_for_those_that_fit() -> None:
    values = {"large": os.urandom(VALUE_BYTES), "small": os.urandom(MIB)}
    with follower_of_three(*SMALL_POOL) as (_, follower), follower.client() as holder:
        holder.must("CONFIG", "SET", "notify-keyspace-events", "Em")  # with these events, a follower forwards its reads
        for key, value in values.items():
            holder.must("SET", key, value)
        holder.send("GET", "large")
        holder.socket.recv(1, socket.MSG_PEEK)
        keys = list(values) * (CLIENTS // 2)
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            replies = list(pool.map(lambda key: follower.client().cmd("GET", key), keys))
        check(all(isinstance(reply, RespError) for reply in replies[::2]), "the holder leaves no room for a large reply")
        refusals = [reply for reply in replies[1::2] if reply != values["small"]]
        check(not refusals, len(refusals), refusals[:1])


def test_blocked_clients_get_large_elements_once() -> None:
    with follower_of_three("--client-memory", "16MiB") as (_, follower):
        waiters = [follower.client() for _ in range(12)]
        for waiter in waiters:
            waiter.send("BLPOP", "jobs", 0)
        with concurrent.futures.ThreadPoolExecutor(len(waiters)) as pool:
            popped = [pool.submit(waiter.read) for waiter in waiters]
            jobs = [bytes([number]) * 3_000_000 for number in range(len(waiters))]
            follower.client().must_all([("RPUSH", "jobs", job) for job in jobs])
            check(sorted(one.result()[1] for one in popped) == jobs)


@labels("long")
def test_a_large_request_and_reply_outlast_a_pause_of_their_node() -> None:
    value = os.urandom(2_000_000)
    with follower_of_three() as (cluster, follower), follower.client() as client:
        client.must("SET", "k", value)
        for command, expected in ((("GET", "k"), value), (("SET", "other", value), "OK")):
            forwarded = follower.metric("duramen_forwarded_total")
            cluster[2].freeze()
            client.send(*command)
            eventually(lambda: follower.metric("duramen_forwarded_total") > forwarded, what="the RPC is sent")
            follower.freeze()
            cluster[2].thaw()
            time.sleep(2.5)  # longer than the leader keeps an offer
            follower.thaw()
            reply = client.read()
            check(reply == expected, command[0], str(reply)[:100])


@contextlib.contextmanager
def stalled_checkpoints() -> Iterator[tuple[Cluster, contextlib.ExitStack]]:
    """No node of the cluster checkpoints until the stack is closed."""
    with follower_of_three("--memory", "16MiB") as (cluster, follower), contextlib.ExitStack() as stack:
        follower.client().must("SET", "source", os.urandom(3_000_000))
        for node in cluster:
            stack.enter_context(stopped(find_thread(node, "checkpoint")))
        yield cluster, stack


@labels("long")
def test_transactions_wait_for_a_checkpoint_and_reads_do_not() -> None:
    turns = 8  # of 3 MB each, which no two memtables hold

    def store(node: ClusterNode) -> None:
        client = node.client()
        for turn in range(turns):
            replies = client.must_all([("MULTI",), ("BITOP", "NOT", f"{node.pid}:{turn}", "source"), ("INCR", "n"), ("EXEC",)])
            check(replies[-1][0] == 3_000_000, replies)

    with concurrent.futures.ThreadPoolExecutor(2) as pool, stalled_checkpoints() as (cluster, stall):
        writers = [pool.submit(store, node) for node in (cluster[0], cluster[2])]
        for new_leader in ("n2", "n3"):
            concurrent.futures.wait(writers, 0.7)
            for node in cluster:
                check(node.client().must("STRLEN", "source") == 3_000_000)
            done = cluster[2].run("leader", "transfer", new_leader)
            check(done.code == 0, done.err)
        check(not any(writer.done() for writer in writers), [writer.exception(0) for writer in writers if writer.done()])
        stall.close()
        for writer in writers:
            writer.result()
        check(cluster[0].client().must("GET", "n") == b"%d" % (2 * turns))


@labels("long")
def test_a_write_that_has_waited_for_30_s_names_its_cause() -> None:
    writes: list[list[tuple[object, ...]]] = [
        [("SET", "k", bytes(3_000_000))],
        [("MULTI",), ("BITOP", "NOT", "k", "source"), ("EXEC",)],
        [("EVAL", "return redis.call('bitop', 'not', 'k', 'source')", 0)]]
    with stalled_checkpoints() as (cluster, _):
        def write(number: int) -> None:
            client, reply, began = cluster[number % 3].client(120), None, 0.0
            while not isinstance(reply, RespError):
                began = time.monotonic()
                reply = client.pipeline(writes[number // 3])[-1]
            check(re.search("TRYAGAIN writes have been slowed for 30 s, because .* memtable", str(reply)), number, reply)
            check(time.monotonic() - began >= 29, number, "was refused early")

        growth_mib(cluster.nodes, 3 * len(writes), write)


def test_only_a_refusal_counts_as_hitting_a_limit() -> None:
    def hit(client: Client, *command: object) -> None:
        for _ in range(4):
            check(isinstance(client.cmd(*command), RespError), command)

    with follower_of_three("--script-memory", "16MiB") as (_, follower):
        client = follower.client()
        hit(client, "EVAL", "return #string.rep('x', 2^25)", 1, "k")
        hit(client, "EVAL", "return redis.error_reply('ERR you should raise client-memory')", 1, "k")
        note = "hitting a limit at n1: if their commands are meant to run, raise script-memory"
        eventually(lambda: note in " ".join(follower.run("status").out.split()), what="the follower names the setting")


def read_export(client: Client, pause_s: float = 0) -> Iterator[bytes]:
    client.must("REPLCONF", "rdb-only", 1)
    client.send("SYNC")
    with client.socket.makefile("rb") as stream:
        mark, tail = stream.readline()[5:-2], b""
        time.sleep(pause_s)
        while tail != mark:
            piece = stream.read1(MIB)
            check(piece, "the export was cut off")
            tail = (tail + piece[-40:])[-40:]
            yield piece


@labels("long")
def test_an_export_goes_on_while_other_clients_fill_the_pool() -> None:
    with Node(args=SMALL_POOL) as node:
        value, holder = os.urandom(12 * MIB - 60_000), node.client()
        holder.must("SET", "v", value)
        holder.send("GET", "v")
        holder.socket.recv(1, socket.MSG_PEEK)
        check(value in b"".join(read_export(node.client(), 0.5)))
        check(holder.read() == value)


@labels("long")
def test_an_export_streams_large_strings_and_elements() -> None:
    element = os.urandom(17 * MIB)
    with Node(wrapper=container(256)) as node:
        client = node.client()
        client.must("SETBIT", "sparse", 2**30 - 1, 1)
        for _ in range(8):
            client.must("RPUSH", "list", element)
        node.restart()
        path = pathlib.Path(node.data).parent / "dump.rdb"

        def fetch(_: int) -> None:
            with path.open("wb") as file:
                file.writelines(read_export(node.client()))

        grown = growth_mib([node], 1, fetch)
        check(grown < 128, f"{grown} MiB")
        dump = path.read_bytes()
        check(dump.count(element) == 8 and b"sparse\x80\x08\0\0\0" + bytes(2**27 - 1) + b"\1" in dump)


main()
