#!/usr/bin/env python3
"""Each subcommand waits through a long script, on its own node or on the leader, and then completes."""

import contextlib
import glob
import http.client
import os
import pty
import signal
import subprocess
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import DURAMEN, Node, check, eventually, labels, main, run, temp_folder  # noqa: E402
from redis_peers import Background, Peer, shipped  # noqa: E402


@contextlib.contextmanager
def script(node, seconds):
    """The node runs a script during the block, and for at least so long."""
    with node.client() as runner, node.client() as killer:
        runner.send("EVAL_RO", "while true do end", 1, "k")
        began = time.monotonic()
        eventually(lambda: b"busy with the command" in node.http("GET", "/status")[2], what="the script runs")
        yield
        time.sleep(max(0, began + seconds - time.monotonic()))  # the duration is the test's input
        killer.must("SCRIPT", "KILL")
        check("killed" in str(runner.read()).lower())


class Commands(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.running = []

    def start(self, address, *words, prints=b"", lines=b""):
        command = [DURAMEN, words[0], "--node", address, *map(str, words[1:])]
        with tempfile.TemporaryFile() as file:
            file.write(lines)
            file.seek(0)
            process = self.enter_context(subprocess.Popen(command, stdin=file, stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        self.callback(process.kill)
        self.running.append((process, prints))
        return process

    def complete(self):
        results = [(process.args[1:], *process.communicate(timeout=120), process.returncode, prints) for process, prints in self.running]
        failed = [(words, code, out[-200:], err) for words, out, err, code, prints in results if code != 0 or prints not in out]
        self.running = []
        check(not failed, "these commands have failed:", *failed)


def addresses(node):
    return node.http_address, f"127.0.0.1:{node.resp_port}"


def start_clients(commands, address, name):
    commands.start(address, "get", "k", prints=b"value")
    commands.start(address, "set", name, "new", "--bucket", 3)
    commands.start(address, "del", "doomed:" + name, prints=b"1")
    commands.start(address, "scan", "k", "--values", prints=b"k\tvalue")
    commands.start(address, "bucket", "create", name, "--mode", "leader")
    commands.start(address, "member", "list")
    commands.start(address, "cli", "GET", "k", prints=b"value")
    commands.start(address, "cli", lines=f"SELECT 6\nINCR {name}\n".encode(), prints=b"OK\n1\n")
    commands.start(address, "cli", lines=f"MULTI\nSELECT 7\nINCR {name}\nEXEC\n".encode(), prints=b"OK\nQUEUED\nQUEUED\nOK\n1\n")
    commands.start(address, "status")


def start_operators(commands, address, name):
    commands.start(address, "own", name, "--bucket", "locks", "--wait", "3s", "--", "echo", "owned", prints=b"owned")
    commands.start(address, "bucket", "list", prints=b"locks")
    commands.start(address, "move", "resume")
    commands.start(address, "route", "k")
    commands.start(address, "top", "--once")
    commands.start(address, "bench", "--workload", "set", "--keys", 10, "--clients", 1, "--seconds", 0.2, "--bucket", 4)


def test_clients_wait_on_one_node():
    with Node(args=("--busy-reply-threshold", "200")) as node, node.client() as client, Commands() as commands:
        client.must("MSET", "k", "value", "doomed:http", 1, "doomed:resp", 1)
        with script(node, 2):
            for address, name in zip(addresses(node), ("http", "resp")):
                start_clients(commands, address, name)
            commands.start(node.http_address, "backup", "--out", temp_folder() + "/backup")
            commands.start(node.http_address, "bench", "--keys", 10, "--clients", 1, "--seconds", 0.2, "--bucket", 4)
        commands.complete()
        check(client.must_all([("SELECT", 3), ("MGET", "http", "resp")])[1] == [b"new"] * 2)


def test_a_report_that_has_waited_for_counts_is_not_held_by_a_script():
    with Node(args=("--busy-reply-threshold", "100")) as node, node.client() as client, node.client() as killer:
        for turn, path in enumerate(("/status", "/metrics") * 2):
            for first in range(0, 50000, 5000):
                client.must("MSET", *[word for i in range(first, first + 5000) for word in (f"{turn}:{i}", 1)])
            with contextlib.closing(http.client.HTTPConnection(node.http_address, timeout=10)) as connection:
                connection.request("GET", "/health/live")
                connection.getresponse().read()
                connection.request("GET", path)
                client.send("EVAL_RO", "while true do end", 0)
                check(connection.getresponse().status == 200)
            eventually(lambda: killer.cmd("SCRIPT", "KILL") == "OK", what="the script is killed")
            check("killed" in str(client.read()).lower())


@contextlib.contextmanager
def piped(node, *lines):
    """Yields a `duramen cli` that has the replies to these lines."""
    command = [DURAMEN, "cli", "--node", addresses(node)[1]]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
        for line in lines:
            process.stdin.write(line + b"\n")
            process.stdout.readline()
        try:
            yield process
        finally:
            process.kill()


def test_cli_repeats_a_transaction_only_as_a_whole():
    with Node(args=("--busy-reply-threshold", "100")) as node, node.client() as client:
        with piped(node, b"MULTI", b"INCR a") as at_exec, piped(node, b"MULTI", b"INCR b") as within, \
                piped(node, b"WATCH c", b"MULTI", b"INCR c") as watching, piped(node, b"MULTI", b"INCR d", b"INCR") as spoilt, \
                piped(node, b"PING") as at_watch, piped(node, b"PING") as interrupted:
            with script(node, 1):
                for process, lines in (at_exec, b""), (within, b"INCR b\n"), (watching, b""), (spoilt, b""):
                    process.stdin.write(lines + b"EXEC\n")
                at_watch.stdin.write(b"WATCH e\nMULTI\nINCR e\nEXEC\n")
                interrupted.stdin.write(b"INCR f\n")
                check(b"BUSY" in watching.stdout.readline())
                interrupted.send_signal(signal.SIGINT)
                check(interrupted.wait(5) == 1)
            ends = [(process.communicate()[0], process.returncode) for process in (at_exec, within, at_watch, watching, spoilt)]
        check(ends[:3] == [(b"1\n", 0), (b"QUEUED\n1\n2\n", 0), (b"OK\nOK\nQUEUED\n1\n", 0)] and ends[3][1] == ends[4][1] == 1, ends)
        check(client.must("MGET", *"abcdef") == [b"1", b"2", None, None, b"1", None])


def test_cli_kills_a_script_and_repeats_no_error_of_one():
    with Node(args=("--busy-reply-threshold", "100")) as node, node.client() as runner:
        http_address, address = addresses(node)
        runner.send("EVAL", "while true do end", 0)
        eventually(lambda: b"busy with the command" in node.http("GET", "/status")[2], what="the script runs")
        check(address in run("cli", "--node", http_address, "SCRIPT", "KILL", timeout=10).err)
        killed = run("cli", "--node", address, "--bucket", 3, "SCRIPT", "KILL", timeout=10)
        check(killed.code == 0 and "killed" in str(runner.read()), killed)
        own_error = "redis.call('INCR', 'runs') return redis.error_reply('BUSY try later')"
        check(run("cli", "--node", address, "EVAL", own_error, 0, timeout=10).code == 1 and runner.must("GET", "runs") == b"1")


def test_the_prompt_of_cli_shows_busy():
    with Node(args=("--busy-reply-threshold", "100")) as node, script(node, 0):
        keyboard, terminal = pty.openpty()
        command = [DURAMEN, "cli", "--node", addresses(node)[1], "--history", "off"]
        with subprocess.Popen(command, stdin=terminal, stderr=terminal, stdout=subprocess.PIPE) as process:
            shown = b""
            while b"> " not in shown:
                shown += os.read(keyboard, 1000)
            os.write(keyboard, b"GET k\n")
            check(b"BUSY" in process.stdout.readline())
            process.kill()
        os.close(keyboard)
        os.close(terminal)


def test_the_follower_of_a_redis_waits():
    with Peer() as source, Node(args=("--busy-reply-threshold", "200")) as node, Commands() as commands:
        with Background(node, "follow", source.url) as follower:
            follower.catch_up(source)
            with script(node, 2):
                source.client.must("SET", "during", "the script")
                commands.start(node.http_address, "follow", "--promote", "--pause", prints=b"promoted")
            commands.complete()
        with node.client() as client:
            check(client.must("GET", "during") == b"the script")


def everything_waits(seconds, threshold_ms, is_own_node):
    folder = temp_folder()
    with Cluster(3, args=(*KEEP_LEADER, "--busy-reply-threshold", str(threshold_ms))) as cluster, Commands() as commands:
        leader = cluster.leader_of("k")
        node = leader if is_own_node else next(other for other in cluster if other is not leader)
        check(leader.run("leader", "transfer", leader.name).code == 0)
        with node.client() as client:
            client.must_all([("SET", "k", "value"), ("BUCKET", "CREATE", "locks", "MODE", "directory")])
            check(node.run("export", "--out", f"{folder}/dump.rdb", "--bucket", 0).code == 0)
            client.must("MSET", "doomed:http", 1, "doomed:resp", 1)
            client.must_all([("SELECT", 1)] + [("SET", f"photo:{i}", os.urandom(4000)) for i in range(12000)])
        with Background(node, "backup", "--continuous", "--dir", f"{folder}/log") as shipper:
            shipped(shipper, node)
            backup = commands.start(node.http_address, "backup", "--out", "-")
            backup.stdout.read(1 << 20)
            reader = threading.Thread(target=backup.stdout.read)
            for address in addresses(node):
                watch = commands.start(address, "watch", "seen", "--positions", "--limit", 1, "--wait", "2s", prints=b"put\tseen")
                watch.stdout.readline()
            load = ("bench", "--workload", "mixed", "--keys", 10, "--clients", 4, "--rate", 50, "--seconds", 3, "--bucket", 5)
            commands.start(node.http_address, *load)
            eventually(lambda: b"db5" in node.client().must("INFO", "keyspace"), what="the load has begun")
            with script(leader, seconds):
                reader.start()
                for address, name in zip(addresses(node), ("http", "resp")):
                    start_clients(commands, address, name)
                    start_operators(commands, address, name)
                commands.start(node.http_address, "compact")
                commands.start(node.http_address, "import", f"{folder}/dump.rdb", "--merge")
                commands.start(node.http_address, "bucket", "set", 1, "--layout", "spread")
            with node.client() as client:
                client.must("SET", "seen", 1)
            reader.join()
            commands.complete()
            with script(leader, seconds / 4):  # a cluster makes one backup at a time
                commands.start(node.http_address, "export", "--out", f"{folder}/later.rdb", "--bucket", 0)
            commands.complete()
            shipped(shipper, node)
            with open(shipper.log) as log:
                check("duramen:" not in log.read() and len(glob.glob(f"{folder}/log/*.backup")) == 1, open(shipper.log).read())


@labels("long")
def test_a_restore_a_snapshot_and_changes_of_members_wait():
    folder = temp_folder()
    with Node() as node, node.client() as client:
        client.must_all([("SET", f"photo:{i}", os.urandom(4000)) for i in range(30000)])
        check(run("backup", "--out", f"{folder}/backup", "--node", node.http_address).code == 0)
    with Cluster(3, args=KEEP_LEADER) as cluster, Commands() as commands:
        leader = cluster.leader_of("k")
        follower, other = (node for node in cluster if node is not leader)
        check(leader.run("leader", "transfer", leader.name).code == 0)
        with script(leader, 35):
            commands.start(follower.http_address, "restore", "--in", f"{folder}/backup")
        commands.complete()
        check(leader.run("move", "limit", "10MiB").code == 0)
        late = cluster.add()
        check(leader.run("member", "replicas", 4).code == 0)
        eventually(lambda: any(move["range"] == 1 for move in leader.status()["moves"]), what="a snapshot is being sent")
        with script(leader, 35):
            commands.start(follower.http_address, "leader", "transfer", leader.name)
            commands.start(other.http_address, "move", "limit", "1GiB")
        commands.complete()
        cluster.settle(replicas=4)
        check("snapshot" not in "".join(line for node in (leader, late) for line in node.stderr().splitlines() if "level=warn" in line))
        with script(leader, 8):
            commands.start(follower.http_address, "member", "replicas", 3)
        commands.complete()


@labels("long")
def test_everything_waits_for_its_own_node():
    everything_waits(58, 5000, True)


@labels("long")
def test_everything_waits_for_the_leader():
    everything_waits(58, 5000, False)


@labels("long")
def test_everything_waits_without_busy_replies():
    everything_waits(40, 0, True)


if __name__ == "__main__":
    main()
