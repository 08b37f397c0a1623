"""Measures three Duramen nodes beside a three-member etcd, and Redis or Valkey with two replicas, all on this machine.

Every row runs Duramen and its peers in turn (A B C A B C ...) in one run and compares medians. Servers are
started here, on free ports of 127.0.0.1, with their data in a temporary folder on a disk, and stopped again.
Missing Debian packages (etcd-server, etcd-client, golang-go, golang-etcd-server-dev, redis-server) are installed.
"""

import contextlib
import json
import os
import select
import shutil
import signal
import statistics
import subprocess
import sys
import time

from bench.cluster import costs, gather, jobs, leaderless, own, reads, ring, valkey
from bench.cluster.nodes import (Cluster, Node, link_is_up, load_of, p99_row, processor_of, rate_of, rate_row, rounds_of, seconds,
                                 start_with_replicas, wait_for)
from bench.cluster.probe import Probe
from bench.runner.lab import ROOT, Failure, Lab, Skip, free_port, wait_until_calm
from bench.runner.main import Suite
from bench.runner.table import Row, count, median


# --- etcd ----------------------------------------------------------------------------------------


class Etcd:
    def __init__(self, lab):
        self.lab = lab
        self.load = build_etcd_load(lab)
        self.members = [(f"m{i}", f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}")
                        for i in range(3)]
        self.endpoints = ",".join(client for _, client, _ in self.members)
        self.processes = {}
        for name, _, _ in self.members:
            self.start(name)
        self.wait_healthy()

    def start(self, name):
        initial = ",".join(f"{other}=http://{peer}" for other, _, peer in self.members)
        _, client, peer = next(member for member in self.members if member[0] == name)
        command = [shutil.which("etcd"), "--name", name, "--data-dir", self.lab.path("etcd-" + name),
                   "--listen-client-urls", f"http://{client}", "--advertise-client-urls", f"http://{client}",
                   "--listen-peer-urls", f"http://{peer}", "--initial-advertise-peer-urls", f"http://{peer}",
                   "--initial-cluster", initial, "--initial-cluster-token", "bench",
                   "--quota-backend-bytes", str(8 << 30), "--logger", "zap", "--log-level", "error"]
        with open(self.lab.path(f"etcd-{name}.log"), "ab") as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log)
        self.lab.processes.append(self.processes[name])

    def control(self, *arguments):
        return subprocess.run(["etcdctl", "--endpoints", self.endpoints, *arguments], capture_output=True, text=True,
                              env={**os.environ, "ETCDCTL_API": "3"})

    def wait_healthy(self):
        wait_for(lambda: self.control("endpoint", "health").returncode == 0, 60, "etcd is healthy", pause=0.2)

    def leader(self):
        states = json.loads(self.control("endpoint", "status", "-w", "json").stdout)
        for state in states:
            if state["Status"]["leader"] == state["Status"]["header"]["member_id"]:
                return next(name for name, client, _ in self.members if state["Endpoint"].endswith(client))
        raise Failure("etcd has no leader")

    def fill(self, keys, size):
        self.call("-op", "fill", "-clients", 16, "-keys", keys, "-value-size", size)
        # 3.4 copies the whole read buffer, which a bulk load leaves large, for every read; a restart empties it
        for process in self.processes.values():
            self.lab.stop(process)
        for name, _, _ in self.members:
            self.start(name)
        self.wait_healthy()

    def call(self, *flags):
        command = [self.load, "-endpoints", self.endpoints, *(str(flag) for flag in flags)]
        done = subprocess.run(command, capture_output=True, text=True)
        if done.returncode != 0:
            raise Failure(f"{' '.join(command)}: {done.stderr[-500:]}")
        return done.stdout

    def measure(self, op, clients, *flags):
        options = self.lab.options
        with self.lab.watching(self.lab.running()):
            out = self.call("-op", op, "-clients", clients, "-keys", options.keys, "-seconds", self.lab.seconds,
                            *flags)
        result = json.loads(out)
        if result["errors"]:
            raise Failure(f"etcd: {result['errors']} requests failed")
        return result

    def stop(self):
        for process in self.processes.values():
            self.lab.stop(process, signal.SIGKILL)


def install(group, *programs):
    if all(shutil.which(program) for program in programs):
        return
    done = subprocess.run([os.path.join(ROOT, "scripts", "install-deps"), group], stdout=sys.stderr)
    missing = [program for program in programs if shutil.which(program) is None]
    if done.returncode != 0 or missing:
        raise Skip(f"{', '.join(missing) or group} could not be installed")


def build_etcd_load(lab):
    install("etcd", "etcd", "etcdctl", "go")
    program, source = lab.path("etcd_load"), os.path.join(ROOT, "bench", "peers", "etcd_load.go")
    if not os.path.exists(program):
        environment = {**os.environ, "GOPATH": "/usr/share/gocode", "GO111MODULE": "off",
                       "GOCACHE": os.environ.get("GOCACHE", os.path.join(lab.folder, "go-cache"))}
        done = subprocess.run(["go", "build", "-o", program, source], env=environment, capture_output=True, text=True)
        if done.returncode != 0:
            raise Skip(f"{source} was not built: {done.stderr[-500:]}")
    return program


# --- the laboratory ------------------------------------------------------------------------------


class ClusterLab(Lab):
    def __init__(self, options):
        super().__init__(options)
        self.shared = {}

    def bench(self, *flags):
        """Processes started here are not the others that disturb a run."""
        with self.watching(self.running()):
            results = self.bench_once(flags)
        return {result["name"]: result for result in results}

    def running(self):
        return [process for process in self.processes if process.poll() is None]

    def note(self, row, **values):
        self.raw.setdefault(row, []).append(values)

    def shared_once(self, name, make):
        if name not in self.shared:
            self.shared[name] = make()
        return self.shared[name]

    def cluster(self, *settings):
        def make():
            cluster = Cluster(self, "node" + "".join(settings[1:]), 3, settings=settings)
            self.at_node(cluster.resp(), "--load-only", "--keys", self.options.keys)
            cluster.wait_whole(3)
            ring.let_leads_spread(cluster)
            wait_until_calm(cluster.nodes[0].http)
            return cluster
        return self.shared_once(("cluster", *settings), make)

    def etcd(self):
        def make():
            etcd = Etcd(self)
            etcd.fill(self.options.keys, 100)
            return etcd
        return self.shared_once("etcd", make)

    def redis(self):
        def make():
            install("peers", self.options.redis)
            primary, _ = start_with_replicas(self, "redis", self.options.redis)
            self.at_node(primary, "--load-only", "--keys", self.options.keys)
            return primary
        return self.shared_once("redis", make)

    def stop_shared(self):
        super().stop_shared()
        for name in os.listdir(self.folder):
            if name not in ("etcd_load", "go-cache"):
                shutil.rmtree(self.path(name), ignore_errors=True)
        self.shared = {}


# --- rows: throughput ----------------------------------------------------------------------------


def put_50_rows(lab):
    cluster, etcd, redis = lab.cluster(), lab.etcd(), lab.redis()
    leader = cluster.leader()
    put = ["--workload", "set", "--clients", 50]
    results = rounds_of(lab, "put-50", {
        "one node": load_of(lab, leader.resp, *put),
        "spread": load_of(lab, cluster.resp(), *put),
        "etcd": lambda: etcd.measure("put", 50),
        "redis": load_of(lab, redis, *put, "--wait", 1)})
    for where, words in (("one node", "to the node that leads"), ("spread", "spread over three nodes")):
        ours = results[where]
        yield rate_row("put-50", f"put, 50 clients, {words}", ours, results["etcd"], 8.0, "etcd")
        yield p99_row("put-50", f"put, 50 clients, {words}: p99", ours, results["etcd"], 0.3, "etcd")
        yield rate_row("put-50", f"put, 50 clients, {words}, against SET and WAIT 1", ours, results["redis"], 1.5,
                       "Redis")


def get_50_rows(lab):
    cluster, etcd = lab.cluster(), lab.etcd()
    leader = cluster.leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    get = ["--workload", "get", "--clients", 50]
    results = rounds_of(lab, "get-50", {
        "spread": load_of(lab, cluster.resp(), *get),
        "leader": load_of(lab, leader.resp, *get),
        "follower": load_of(lab, follower.resp, *get),
        "etcd": lambda: etcd.measure("get", 50)})
    for where, words in (("spread", "spread over three nodes"), ("leader", "through the node that leads"),
                         ("follower", "through a node that does not")):
        yield rate_row("get-50", f"linearizable get, 50 clients, {words}", results[where], results["etcd"], 20.0,
                       "etcd")


def put_1_row(lab):
    cluster, etcd, redis = lab.cluster(), lab.etcd(), lab.redis()
    put = ["--workload", "set", "--clients", 1]
    results = rounds_of(lab, "put-1", {
        "ours": load_of(lab, cluster.leader().resp, *put),
        "etcd": lambda: etcd.measure("put", 1),
        "redis": load_of(lab, redis, *put, "--wait", 1)})
    row = rate_row("put-1", "put, 1 client", results["ours"], results["etcd"], 1.5, "etcd")
    row.note += f"; Redis SET and WAIT 1 {count(median(results['redis']))}/s"
    yield row


# --- rows: failures ------------------------------------------------------------------------------


def fail_over(lab, cluster, number):
    """One failure of the leader of most ranges; seconds until all ranges were writable again."""
    victim = cluster.leader()
    others = [node for node in cluster.nodes if node is not victim]
    probe = Probe(others, len(victim.status()["ranges"]))
    try:
        probe.wait_writable(time.monotonic(), 20)
        begin = time.monotonic()
        victim.signal(number)
        took = probe.wait_writable(begin, 60)
    finally:
        if number == signal.SIGSTOP:
            victim.signal(signal.SIGCONT)
        probe.stop()
    if number == signal.SIGKILL:
        victim.process.wait()
        victim.start()
        victim.wait_ready()
    cluster.wait_whole(3)
    return took, probe.errors()


def fail_over_times(lab, row, number, rounds):
    cluster = lab.cluster()
    times = []
    for _ in range(rounds):
        took, errors = fail_over(lab, cluster, number)
        times.append(took)
        lab.note(row, seconds=took, errors=errors)
    return times


def etcd_fail_over_times(lab, rounds):
    """Gaps in the writes of one client around kill -9 of etcd's leader."""
    etcd = lab.etcd()
    times = []
    for _ in range(rounds):
        command = [etcd.load, "-endpoints", etcd.endpoints, "-op", "watch-gaps"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                              text=True) as writer:
            writer.stdout.readline()
            time.sleep(1)
            name = etcd.leader()
            begin = time.time_ns()
            etcd.processes[name].kill()
            gaps = []
            end = time.monotonic() + 6
            while time.monotonic() < end:
                ready, _, _ = select.select([writer.stdout], [], [], 0.2)
                if ready:
                    gaps.append([int(word) for word in writer.stdout.readline().split()[1:]])
            writer.stdin.close()
        after = [(until - since, until) for since, until in gaps if until > begin]
        if not after:
            raise Failure("etcd's writer saw no gap")
        times.append((max(after)[1] - begin) / 1e9)  # the longest is that of the kill
        etcd.start(name)
        etcd.wait_healthy()
        time.sleep(1)
    return times


def kill_rows(lab):
    times = fail_over_times(lab, "kill", signal.SIGKILL, lab.options.failovers)
    try:
        theirs = etcd_fail_over_times(lab, max(1, lab.options.failovers // 4))
    except Skip:
        theirs = []
    peer = f"etcd {seconds(statistics.median(theirs))}" if theirs else ""
    what = f"kill -9 of the leader, until all ranges are writable, {len(times)} times"
    yield Row("kill", f"{what}: median", seconds(statistics.median(times)), peer, statistics.median(times), 0.4,
              least=False, unit="s")
    peer = f"etcd {seconds(max(theirs))}, {len(theirs)} times" if theirs else ""
    yield Row("kill", f"{what}: worst", seconds(max(times)), peer, max(times), 1.2, least=False, unit="s")


def stop_row(lab):
    times = fail_over_times(lab, "stop", signal.SIGSTOP, max(1, lab.options.failovers // 4))
    yield Row("stop", f"SIGSTOP of the leader, until all ranges are writable, {len(times)} times: worst",
              seconds(max(times)), "", max(times), 2.0, least=False, unit="s",
              note=f"median {seconds(statistics.median(times))}")


def term_rows(lab):
    """SIGTERM under load on the other nodes: no request may fail."""
    cluster = lab.cluster()
    errors, requests, pauses = 0, 0, []
    rounds = max(1, lab.options.failovers // 4)
    for _ in range(rounds):
        victim = cluster.leader()
        others = ",".join(node.resp for node in cluster.nodes if node is not victim)
        out = lab.path("term.json")
        command = [lab.program, "bench", "--no-progress", "--node", others, "--json", out, "--workload", "mixed",
                   "--ratio", "1:1", "--clients", "20", "--seconds", "5", "--keys", str(lab.options.keys)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as load:
            time.sleep(2)
            begin = time.monotonic()
            victim.signal(signal.SIGTERM)
            code = victim.process.wait(timeout=60)
            took = time.monotonic() - begin
            load.communicate()
        if code != 0:
            raise Failure(f"{victim.name} ended with {code} after SIGTERM")
        with open(out, encoding="utf-8") as file:
            (result,) = json.load(file)["results"]
        failed = {kind: error["count"] for kind, error in result["errors"].items()}
        errors += sum(failed.values())
        requests += result["operations"]
        pauses.append(result["pause_max_ns"] / 1e9)
        lab.note("term", errors=failed, pause=pauses[-1], exit_seconds=took)
        victim.start()
        victim.wait_ready()
        cluster.wait_whole(3)
    yield Row("term", f"SIGTERM of the leader under load, {rounds} times: failed requests", count(errors), "", errors,
              0, least=False, unit="", note=f"of {count(requests)}; longest pause {seconds(max(pauses))}")


def calm_row(lab):
    """Elections under full load with busy cores; there must be none."""
    cluster = lab.cluster()
    length = lab.options.load_seconds
    before = sum(node.metric("duramen_elections_total") for node in cluster.nodes)
    result = lab.bench_once(["--node", cluster.resp(), "--workload", "mixed", "--ratio", "1:1", "--clients", 50,
                             "--busy", os.cpu_count() or 1, "--seconds", length, "--keys", lab.options.keys])[0]
    elections = sum(node.metric("duramen_elections_total") for node in cluster.nodes) - before
    yield Row("calm", f"elections in {length:g} s of full load on busy cores", count(elections), "", elections, 0,
              least=False, unit="", note=f"{count(rate_of(result))} operations/s meanwhile")


# --- rows: a new node, and nothing to do ---------------------------------------------------------


@contextlib.contextmanager
def under_load(lab, node, wanted, keys):
    """Writes without pause meanwhile, if wanted."""
    if not wanted:
        yield
        return
    command = [lab.program, "bench", "--no-progress", "--node", node, "--workload", "set", "--clients", "20",
               "--rate", str(lab.options.rate), "--seconds", "3600", "--keys", str(keys)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            time.sleep(1)
            yield
        finally:
            load.kill()


def join_seconds(lab, loaded, keys):
    """A third node joins two that have all the keys: it gets every one of them."""
    cluster = Cluster(lab, "full", 2)
    try:
        lab.at_node(cluster.nodes[0].resp, "--load-only", "--keys", keys)
        cluster.wait_whole(2)
        wait_until_calm(cluster.nodes[0].http)
        with under_load(lab, cluster.nodes[0].resp, loaded, keys):
            node = Node(lab, "full3", 2)
            begin = time.monotonic()
            node.start(cluster.nodes[0])
            cluster.nodes.append(node)
            node.wait_ready()
            wait_for(lambda: all_voters(node), 600, "the new node is a voter everywhere")
            took = time.monotonic() - begin
        received = node.metric("duramen_snapshots_received_total")
        return took, received
    finally:
        cluster.stop()


def all_voters(node):
    """It is a voter of every range, and no snapshot is coming in."""
    status = node.status()
    for part in status["ranges"]:
        mine = [replica for replica in part["replicas"] if replica["local"]]
        if len(mine) != 1 or mine[0]["role"] != "voter" or mine[0]["faulty"] or part["catching_up"] < 1:
            return False
    return True


def redis_sync_seconds(lab, loaded, keys):
    install("peers", lab.options.redis)
    settings = ["--appendonly", "no", "--repl-diskless-sync-delay", "0"]
    first, primary = lab.start_redis("sync-primary", *settings)
    second = None
    try:
        lab.at_node(primary, "--load-only", "--keys", keys)
        with under_load(lab, primary, loaded, keys):
            begin = time.monotonic()
            second, replica = lab.start_redis("sync-replica", *settings, "--replicaof", primary.replace(":", " "))
            wait_for(lambda: link_is_up(replica), 600, "the replica's link", pause=0.01)
            return time.monotonic() - begin
    finally:
        lab.stop(first, signal.SIGKILL)
        if second is not None:
            lab.stop(second, signal.SIGKILL)


def join_rows(lab):
    lab.stop_shared()
    for keys in lab.options.sync_keys:
        for loaded in (False, True):
            ours, theirs = [], []
            for _ in range(1 if keys > 1_000_000 else lab.rounds):
                took, received = join_seconds(lab, loaded, keys)
                ours.append(took)
                theirs.append(redis_sync_seconds(lab, loaded, keys))
                lab.note("join", keys=keys, loaded=loaded, ours=took, redis=theirs[-1], snapshots=received)
            mine, other = statistics.median(ours), statistics.median(theirs)
            words = f"under {count(lab.options.rate)} writes/s" if loaded else "idle"
            yield Row("join", f"new node, {count(keys)} keys, {words}, until it votes everywhere", seconds(mine),
                      f"Redis full sync {seconds(other)}", mine / other, 1.0 if keys <= 100_000 else 0.3, least=False)


def idle_rows(lab):
    lab.stop_shared()
    cluster = Cluster(lab, "idle", 3)
    try:
        time.sleep(3 if lab.options.quick else 15)
        length = 5 if lab.options.quick else 30
        names = ("duramen_frames_sent_total", "duramen_elections_total")

        def totals():
            return [sum(node.metric(name) for node in cluster.nodes) for name in names]

        used = processor_of(cluster)
        before, begin = totals(), time.monotonic()
        time.sleep(length)
        after, wall = totals(), time.monotonic() - begin
        shares = [100 * (now - was) / wall for now, was in zip(processor_of(cluster), used)]
        ranges = len(cluster.nodes[0].status()["ranges"])
        frames = (after[0] - before[0]) / wall / 3
        lab.note("idle", cpu_percent=shares, frames_per_pair=frames, elections=after[1] - before[1])
        yield Row("idle", f"idle cluster, {ranges} ranges: busiest node", f"{max(shares):.1f} % of a core", "",
                  max(shares), 2.0, least=False, unit="%",
                  note="all: " + ", ".join(f"{share:.1f}" for share in shares))
        yield Row("idle", f"idle cluster, {ranges} ranges: frames a second and pair, both directions", f"{frames:.1f}",
                  "", frames, 20.0, least=False, unit="/s")
    finally:
        cluster.stop()


ROWS = {
    "put-50": put_50_rows,
    "get-50": get_50_rows,
    "put-1": put_1_row,
    "kill": kill_rows,
    "term": term_rows,
    "stop": stop_row,
    "calm": calm_row,
    "idle": idle_rows,
    "join": join_rows,
    **valkey.ROWS,
    **costs.ROWS,
    **reads.ROWS,
    **ring.ROWS,
    **own.ROWS,
    **leaderless.ROWS,
    **jobs.ROWS,
    **gather.ROWS,
}


def add_flags(parser):
    parser.add_argument("--keys", type=int, help="keys of the throughput rows (default 200,000)")
    parser.add_argument("--sync-keys", metavar="K[,K...]",
                        help="keys a new node has to get (default 100000,1000000; targets are for 100000 and 5000000)")
    parser.add_argument("--move-keys", type=int, default=60_000, metavar="K",
                        help="keys of five nodes of which one leaves, or that a sixth joins (default 60,000)")
    parser.add_argument("--heal-keys", type=int, default=20_000, metavar="K",
                        help="keys that differ when nodes that were apart meet (default 20,000; the target is for 100,000)")
    parser.add_argument("--failovers", type=int, metavar="N", help="kills of the leader (default 20)")
    parser.add_argument("--load-seconds", type=float, help="length of the calm row (default 60; the target is for 600)")
    parser.add_argument("--rate", type=int, default=5000, help="writes a second of 'under load' (default 5000)")
    parser.add_argument("--plot", metavar="FILE.svg", help="draw the requests of the row gap")


def set_defaults(options):
    quick = options.quick
    options.keys = options.keys or (20_000 if quick else 200_000)
    sizes = options.sync_keys or ("100000" if quick else "100000,1000000")
    options.sync_keys = [int(keys) for keys in sizes.split(",")]
    options.failovers = options.failovers or (2 if quick else 20)
    options.load_seconds = options.load_seconds or (5.0 if quick else 60.0)


SUITE = Suite(ROWS, add_flags=add_flags, set_defaults=set_defaults, lab=ClusterLab, method=lambda options: (
    f", three nodes each on 127.0.0.1, {count(options.keys)} random keys, 100-byte values"))
