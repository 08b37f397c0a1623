"""Duramen clusters for benchmarks, and what the rows about them need."""

import contextlib
import os
import re
import select
import shutil
import signal
import subprocess
import time
import urllib.request

from bench.runner.client import ask
from bench.runner.lab import Failure, free_port, processor_seconds, status_of
from bench.runner.table import Row, count, median, milliseconds

SPREAD = ("--initial-layout", "spread")  # for rows about sharding
os.environ.setdefault("DURAMEN_FOLLOW_CLIENTS", "no")  # rows choose their leader; older programs have no such flag


def wait_for(condition, seconds, what, pause=0.02):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        result = condition()
        if result:
            return result
        time.sleep(pause)
    raise Failure(f"not within {seconds} s: {what}")


class Node:
    def __init__(self, lab, name, index, settings=()):
        self.lab, self.name, self.index, self.settings = lab, name, index, settings
        self.folder = lab.path(name)
        self.resp, self.http, self.peer = (f"127.0.0.1:{free_port()}" for _ in range(3))
        self.process = None
        self.wrapper = []

    def start(self, join=None):
        command = [*self.wrapper, self.lab.program, "serve", "--data", self.folder, "--name", self.name, "--listen", self.resp,
                   "--http", self.http, "--peer", self.peer, *self.lab.settings, *self.settings]
        if join is not None:
            command += ["--join", join.peer]
        with open(self.folder + ".log", "ab") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log)
        self.lab.processes.append(self.process)

    def wait_ready(self):
        ready, _, _ = select.select([self.process.stdout], [], [], 120)
        line = self.process.stdout.readline().decode() if ready else ""
        if not line.startswith("ready "):
            with open(self.folder + ".log", encoding="utf-8", errors="replace") as file:
                raise Failure(f"{self.name} did not become ready: {file.read()[-1000:]}")

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def status(self):
        return status_of(self.http)

    def metric(self, name, labels="[^}]*"):
        with urllib.request.urlopen(f"http://{self.http}/metrics", timeout=10) as answer:
            text = answer.read().decode()
        return sum(float(value) for value in re.findall(rf"^{name}(?:{{{labels}}})? (\S+)$", text, re.M))


class Cluster:
    def __init__(self, lab, name, size, copies=None, settings=()):
        self.lab = lab
        self.nodes = [Node(lab, f"{name}{i + 1}", i, settings) for i in range(size)]
        self.nodes[0].start()
        self.nodes[0].wait_ready()
        for node in self.nodes[1:]:
            node.start(self.nodes[0])
        for node in self.nodes[1:]:
            node.wait_ready()
        self.wait_whole(copies or size)

    def wait_whole(self, voters, seconds=180):
        """Until every range has that many voters, a leader, and nobody behind."""
        def whole():
            with contextlib.suppress(OSError):
                return self.is_whole(voters)
        wait_for(whole, seconds, f"{voters} voters in every range, none behind", pause=0.05)

    def is_whole(self, voters):
        for node in self.nodes:
            status = node.status()
            for part in status["ranges"] + [status["meta"]]:
                here = [replica for replica in part["replicas"] if replica["role"] == "voter"]
                if part["leader"] is None or len(here) != voters:
                    return False
                # whoever does not vote in range 0 learns its entries for good
                if part["id"] != 0 and len(here) != len(part["replicas"]):
                    return False
                if any(replica["match"] < part["committed"] or replica["faulty"] for replica in here):
                    return False
        return True

    def resp(self):
        return ",".join(node.resp for node in self.nodes)

    def leader(self, among=None):
        """Who leads the gathered buckets, or else most ranges."""
        ranges = (among or self.nodes[0]).status()["ranges"]
        leads = [part["leader"] for part in (ranges[:1] if ranges[0].get("gathered") else ranges)]
        name = max(set(leads), key=leads.count)
        return next((node for node in self.nodes if node.name == name), None)

    def stop(self):
        for node in self.nodes:
            self.lab.stop(node.process, signal.SIGKILL)
        for node in self.nodes:
            shutil.rmtree(node.folder, ignore_errors=True)


def start_with_replicas(lab, name, program):
    """Returns the address of a Redis or Valkey with two replicas, and the three processes."""
    durable = ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"]
    process, primary = lab.start_redis(f"{name}-primary", *durable, program=program)
    processes = [process]
    for i in range(2):
        process, replica = lab.start_redis(f"{name}-replica{i}", *durable, "--replicaof", primary.replace(":", " "), program=program)
        wait_for(lambda: link_is_up(replica), 60, "a replica's link")
        processes.append(process)
    return primary, processes


def link_is_up(address):
    """The Redis there is a replica that has everything."""
    with contextlib.suppress(Failure):  # -LOADING
        return b"master_link_status:up" in ask(address, "INFO", "replication")
    return False


# --- results of runs ---


def rate_of(result):
    return result["operations_per_second"]


def p99_of(result):
    return result["latency_ns"]["p99"]


def rate_row(name, what, ours, theirs, target, peer):
    mine, other = median(ours), median(theirs)
    return Row(name, what, f"{count(mine)}/s", f"{peer} {count(other)}/s", mine / other, target,
               note=f"p99 {milliseconds(median(ours, p99_of))} against {milliseconds(median(theirs, p99_of))}")


def p99_row(name, what, ours, theirs, target, peer):
    mine, other = median(ours, p99_of), median(theirs, p99_of)
    return Row(name, what, milliseconds(mine), f"{peer} {milliseconds(other)}", mine / other, target, least=False)


def rounds_of(lab, name, runs):
    """Each run once a round, in turn."""
    results = {each: [] for each in runs}
    for _ in range(lab.rounds):
        for each, run in runs.items():
            result = run()
            results[each].append(result)
            lab.note(name, run=each, rate=rate_of(result), latency_ns=result["latency_ns"])
    return results


def processor_of(cluster):
    """Seconds that each node has used so far."""
    return [processor_seconds(f"/proc/{node.process.pid}/stat") for node in cluster.nodes]


def load_of(lab, node, *flags):
    return lambda: lab.at_node(node, "--seconds", lab.seconds, "--warmup", 0.3, "--keys", lab.options.keys, *flags)


def seconds(number):
    return f"{number:.2f} s"
