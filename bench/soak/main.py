"""Runs three nodes for a long time on data that is larger than their memory, and exits 1 if anything goes wrong.

The nodes hold sessions that expire, a BullMQ queue, a large sorted set and a bitmap, under a load at a fixed rate and with a
continuous backup. They begin on the previous release with a 25th of the data, are upgraded under load, and then grow. They also get
JSON documents with an index then, which clients write at the node that the Sentinels name, and search at all nodes. Then the leader
is killed, so is the Sentinels' master, a node is replaced, and a bucket is restored to a time under another name.

No acknowledged write may be lost, no replica may differ, and no client of a running node may get an error or wait for 5 s. Clients
return to a restarted or replaced node as soon as its /health/ready succeeds. In the last sixth of the run, memory, disk and p99 must
stay within 1.5 times those of the same span just after the filling, and followers must serve a third of the reads.

It needs root for the memory limits, Node.js 26, and six times the data's size on the disk.
"""

import argparse
import concurrent.futures
import contextlib
import datetime
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from bench.cluster.nodes import Node, wait_for
from bench.runner.cgroup import memory_group
from bench.runner.client import ask
from bench.runner.lab import ROOT, Failure, Lab, anonymous_bytes, describe_machine, folder_bytes
from bench.soak import chart
from bench.soak.clients import (BATCH, CLIENTS, COMMANDS_A_STEP, QUEUE, READS_A_STEP, SCORES, SESSION_BYTES, SESSIONS, STALL_SECONDS,
                                VISIT_SECONDS, Shopper, State, connect, scores_of)
from bench.soak.products import MERCHANTS, SESSIONS_A_PRODUCT, Merchant, create_products, verify_products

GROWTH_MAX = 1.5
RECONNECT_SECONDS = 15  # for the queue, after its node has stopped
SAMPLE_SECONDS = 10
COMMANDS_A_JOB, COMMANDS_A_PRODUCT = 40, 20
MODULES = os.path.join(ROOT, "build", "release", "apps")
PREVIOUS = "import releases as r, os; os.path.exists(p := r.program(r.PREVIOUS)) or r.build(r.PREVIOUS); print(p)"


def require(condition: object, failure: str) -> None:
    if not condition:
        raise Failure(failure)


def is_ready(node: Any) -> bool:
    try:
        with urllib.request.urlopen(f"http://{node.http}/health/ready", timeout=10):
            return True
    except urllib.error.HTTPError:
        return False


def p99_ms(latencies: list[float]) -> float:
    return sorted(latencies)[len(latencies) * 99 // 100] * 1000


class Soak:
    def __init__(self, lab: Any) -> None:
        self.lab, self.options = lab, lab.options
        self.nodes = [Node(lab, f"n{i + 1}", i) for i in range(3)]
        self.state = State(self.nodes)
        self.shoppers = [Shopper(self.state, i, self.options.rate / COMMANDS_A_STEP / CLIENTS) for i in range(CLIENTS)]
        self.products = int(self.options.gigabytes * 1e9 / SESSION_BYTES / SESSIONS_A_PRODUCT)
        self.merchants = [Merchant(self.state, i, self.options.rate / COMMANDS_A_PRODUCT / MERCHANTS, self.products)
                          for i in range(MERCHANTS)]
        self.began = time.monotonic()
        self.window = self.options.minutes * 10  # a sixth, in seconds
        self.load_began = self.began
        self.events: list[tuple[float, str]] = []
        self.outages: list[tuple[float, float]] = []  # by the wall clock
        self.samples: list[tuple[float, float, float]] = []  # time, and the largest node's MiB of memory and GB of disk
        self.backup: Any = None

    def minute(self, moment: float) -> float:
        return (moment - self.began) / 60

    def say(self, text: str) -> None:
        require(not self.state.failures, "; ".join(self.state.failures))
        print(f"{self.minute(time.monotonic()):5.1f} min  {text}", flush=True)

    def begin(self, event: str) -> None:
        self.say(event)
        self.events.append((self.minute(time.monotonic()), event))

    def wait(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            require(not self.state.failures, "; ".join(self.state.failures))
            require(self.backup.poll() is None, "the continuous backup has ended")
            time.sleep(min(left, 1))

    def command(self, *words: str) -> list[str]:
        return [self.lab.program, *words, "--node", ",".join(node.http for node in self.nodes)]

    def operate(self, *words: str) -> None:
        done = subprocess.run(self.command(*words), capture_output=True, text=True, check=False)
        require(done.returncode == 0, f"duramen {' '.join(words)}: {done.stdout[-500:]}{done.stderr[-500:]}")

    def spawn(self, command: list[str], name: str, **more: Any) -> Any:
        with open(self.lab.path(name + ".log"), "ab") as log:
            more.setdefault("stdout", log)
            self.lab.processes.append(subprocess.Popen(command, stderr=log, **more))
        return self.lab.processes[-1]

    def sample(self) -> None:
        while not self.state.ends.wait(min(SAMPLE_SECONDS, self.window / 10)):
            with contextlib.suppress(OSError, KeyError):  # a node is down
                memory = max(anonymous_bytes(node.process) for node in self.nodes)
                disk = max(folder_bytes(node.folder) for node in self.nodes)
                self.samples.append((time.monotonic(), memory / 2**20, disk / 1e9))

    # --- what the operator does ---

    def start_backup(self) -> None:
        if self.backup is not None:
            self.lab.stop(self.backup)
        self.backup = self.spawn(self.command("backup", "--continuous", "--dir", self.lab.path("backups")), "backup")

    def fill(self, share: float) -> None:
        """The sorted set gets a member for five sessions, with scores below those of the clients."""
        first, sessions = self.state.sessions, int(self.options.gigabytes * share * 1e9 / SESSION_BYTES)
        with connect(self.nodes[0], SCORES) as client:
            for start in range(first // 5, sessions // 5, BATCH):
                client.pipeline(("ZADD", "board", -1 - i * 7919 % 10**6, f"player:{i}")
                                for i in range(start, min(start + BATCH, sessions // 5)))
        self.state.fill(sessions)

    def start(self) -> None:
        self.lab.program = self.options.previous
        for node in self.nodes:
            node.start(None if node is self.nodes[0] else self.nodes[0])
            node.wait_ready()
        self.operate("status", "--wait=5m")
        for bucket in SESSIONS, QUEUE, SCORES:
            ask(self.nodes[0].resp, "BUCKET", "SET", bucket, "TOGETHER")
            wait_for(lambda: not self.nodes[0].status().get("regroupings"), 60, "the bucket is gathered")
        self.fill(1 / 25)
        self.start_backup()

    @contextlib.contextmanager
    def stopped(self, node: Any, number: int) -> Iterator[None]:
        began = time.time()
        self.state.down.add(node.name)
        node.signal(number)
        require(node.process.wait(120) == (0 if number == signal.SIGTERM else -number), f"{node.name} did not stop cleanly")
        self.outages.append((began, time.time() + RECONNECT_SECONDS))
        yield
        node.start(next(other for other in self.nodes if other is not node))
        node.wait_ready()
        wait_for(lambda: is_ready(node), 600, f"{node.name} passes its readiness probe", pause=0.5)
        self.state.down.remove(node.name)  # as a load balancer would, while the node still catches up
        self.operate("status", "--wait=1h")

    def upgrade(self) -> None:
        self.begin("upgrade")
        self.lab.program = self.options.program
        self.start_backup()
        for node in self.nodes:
            with self.stopped(node, signal.SIGTERM):
                self.wait(2)
        newest = max(member["protocol"] for member in self.nodes[0].status()["members"])
        wait_for(lambda: all(node.status()["level"] == newest for node in self.nodes), 60, "the cluster uses the new protocol")
        self.say(f"the nodes have the defaults of {self.options.cpus} CPUs, and the WAL mode {self.nodes[0].status()['log_io']}")

    def leader(self) -> Any:
        name = self.nodes[0].status()["ranges"][0]["leader"]
        return next(node for node in self.nodes if node.name == name)

    def kill_and_replace(self) -> None:
        self.begin("kill -9")
        with self.stopped(self.leader(), signal.SIGKILL):
            self.wait(self.window / 30)
        self.wait(self.window / 10)
        self.begin("kill -9 of the master")
        with self.stopped(self.merchants[0].master, signal.SIGKILL):
            self.wait(self.window / 30)
        self.wait(self.window / 10)
        self.begin("replace")
        with self.stopped(node := self.leader(), signal.SIGKILL):
            shutil.rmtree(node.folder)
            self.wait(10)
            self.operate("member", "replace", node.name)

    def restore(self) -> None:
        """A restore point is at most two seconds older than the time that was asked for."""
        self.wait(10)
        least = [shopper.steps for shopper in self.shoppers]
        self.wait(3)
        at = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
        most = [shopper.steps + 1 for shopper in self.shoppers]
        self.wait(10)
        self.begin("restore")
        self.operate("restore", "--in", self.lab.path("backups"), "--at", at, "--bucket", str(SCORES), "--as", "earlier")
        with connect(self.nodes[0], "earlier") as client:
            for number, (low, high) in enumerate(zip(least, most)):
                found = scores_of(client, number)
                require(low <= found <= high and scores_of(client, number, found) == found,
                        f"the restored bucket has {found} scores of client {number}, not the first {low} to {high}")
        self.say("the restored bucket is as it was")

    # --- the verdict ---

    def verify_data(self) -> None:
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            for done in [pool.submit(self.state.verify_sessions, self.nodes[i % 3], range(i, self.state.sessions, CLIENTS))
                         for i in range(CLIENTS)]:
                done.result()
        steps = sum(shopper.steps for shopper in self.shoppers)
        with connect(self.nodes[0], SCORES) as client:
            for shopper in self.shoppers:
                require(scores_of(client, shopper.number) == shopper.steps, f"client {shopper.number} has lost scores")
            require(int(client.ask("ZCARD", "board")) == steps + self.state.sessions // 5, "the sorted set has lost members")
            require(int(client.ask("BITCOUNT", "seen")) == steps, "the bitmap has lost bits")
        wait_for(lambda: int(ask(self.nodes[0].resp, "DBSIZE")) == self.state.sessions, 2 * VISIT_SECONDS, "visits expire", pause=5)
        self.say(f"{self.state.sessions:,} sessions and the scores and bits of {steps:,} steps are all there")

    def verify_products(self) -> None:
        versions = {number: version for merchant in self.merchants for number, version in merchant.versions.items()}
        served = self.count_reads()[0]
        for node in self.nodes:
            verify_products(node, self.products, versions)
        require(self.count_reads()[0] - served >= self.products / BATCH, "the two followers have forwarded most searches")
        require(all(len(merchant.masters) > 1 for merchant in self.merchants), "a client of Sentinel has never failed over")
        self.say(f"all nodes find the {self.products:,} products after {sum(versions.values()):,} changes")

    def count_reads(self) -> tuple[float, float]:
        """Returns how many reads the followers have served, and how many the clients have made."""
        return (sum(node.metric("duramen_follower_reads_total") for node in self.nodes),
                READS_A_STEP * sum(client.steps for client in self.shoppers + self.merchants))

    def latencies(self, clients: list[Any]) -> list[tuple[float, float]]:
        return [step for client in clients for step in client.latencies]

    def verify_logs(self) -> None:
        """A replica that differs is repaired, and no client notices."""
        for node in self.nodes:
            with open(node.folder + ".log", encoding="utf-8", errors="replace") as log:
                lines = [line for line in log if "level=error" in line or "a replica differs" in line]
            require(not lines, f"{node.name} has logged {lines[:3]}")

    def verify_queue(self, queue: Any) -> None:
        """The queue's own node may be the stopped one, so a stall or a connection error is allowed until it has reconnected."""
        due = (time.monotonic() - self.load_began) * self.options.rate / COMMANDS_A_JOB
        output = queue.communicate(timeout=300)[0]
        require(queue.returncode == 0, "the queue's program has failed")
        result = json.loads(output)
        errors = [error["message"] for error in result["errors"]
                  if error["reply"] or not any(began <= error["time"] <= ended for began, ended in self.outages)]
        require(result["lost"] == 0 and not errors, f"the queue lost {result['lost']} jobs, and had the errors {errors[:5]}")
        require(result["acknowledged"] > due / 2, f"the queue took only {result['acknowledged']} of {due:.0f} jobs")
        self.say(f"{result['acknowledged']:,} jobs have all run")

    def measures(self, began: float) -> dict[str, float]:
        samples = [sample for sample in self.samples if began <= sample[0] < began + self.window]
        latencies = [took for due, took in self.latencies(self.shoppers) if began <= due < began + self.window]
        rate = len(latencies) * COMMANDS_A_STEP / self.window
        require(rate >= 0.95 * self.options.rate, f"the clients made only {rate:,.0f} commands a second")
        return {"mean memory, MiB": statistics.mean(sample[1] for sample in samples),
                "mean disk, GB": statistics.mean(sample[2] for sample in samples), "p99 of a step, ms": p99_ms(latencies)}

    def draw(self) -> None:
        spans: dict[int, list[float]] = {}
        for due, took in self.latencies(self.shoppers):
            spans.setdefault(int((due - self.began) / SAMPLE_SECONDS), []).append(took)
        chart.draw(self.options.chart, {
            "p99 of a step of three round trips, ms (log scale)": [(i * SAMPLE_SECONDS / 60, p99_ms(spans[i])) for i in sorted(spans)],
            "a node's own memory, MiB": [(self.minute(moment), memory) for moment, memory, _ in self.samples],
            "a node's data directory, GB": [(self.minute(moment), disk) for moment, _, disk in self.samples]}, self.events)

    def run(self) -> None:
        self.start()
        self.say(f"the previous release has {self.state.sessions:,} sessions")
        ports = [node.resp.split(":")[1] for node in self.nodes]
        queue = self.spawn(["node", os.path.join(ROOT, "bench", "soak", "queue.js"), str(self.options.rate / COMMANDS_A_JOB),
                            str(STALL_SECONDS), str(QUEUE), *ports], "queue",
                           stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=dict(os.environ, NODE_PATH=MODULES + "/node_modules"))
        self.load_began = time.monotonic()
        for thread in [*self.shoppers, threading.Thread(target=self.sample, daemon=True)]:
            thread.start()
        self.wait(self.window / 10)
        self.upgrade()
        self.begin("fill")
        create_products(self.nodes[0], self.products)
        for merchant in self.merchants:
            merchant.start()
        self.fill(1)
        self.begin("filled")
        filled = time.monotonic()
        self.wait(self.window)
        self.kill_and_replace()
        self.restore()
        self.wait(self.began + self.options.minutes * 60 - self.window - time.monotonic())
        last, reads_before = time.monotonic(), self.count_reads()
        self.wait(self.window)
        served, made = (now - before for now, before in zip(self.count_reads(), reads_before))
        self.state.ends.set()
        for client in self.shoppers + self.merchants:
            client.join()
        self.draw()
        self.verify_queue(queue)
        self.verify_data()
        self.verify_products()
        self.verify_logs()
        self.say(f"followers served {served:,.0f} of the last {made:,.0f} reads")
        require(served > made / 3, "followers served too few reads")
        before, after = self.measures(filled), self.measures(last)
        for name in before:
            self.say(f"{name}: {before[name]:,.1f} after the filling, {after[name]:,.1f} at the end")
        due, slowest = max(self.latencies(self.shoppers + self.merchants), key=lambda step: step[1])
        self.say(f"the slowest step took {slowest:.1f} s, in minute {self.minute(due):.1f}")
        require(slowest < STALL_SECONDS, "clients were stalled")
        require(all(after[name] <= GROWTH_MAX * before[name] for name in before), f"a measure grew by more than {GROWTH_MAX} times")
        self.operate("status")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser("soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--minutes", type=float, default=90, help="length of the run; a slow machine may need more (default %(default)s)")
    add("--gigabytes", type=float, default=5, help="size of the sessions (default %(default)s)")
    add("--memory", type=int, default=1024, metavar="MIB", help="limit of each node with its page cache (default %(default)s)")
    add("--rate", type=float, default=1000,
        help="commands a second, beside a job for every 40 and a product for every 20 (default %(default)s)")
    add("--cpus", type=int, default=os.environ.get("DURAMEN_CPUS", 8), metavar="N",
        help="nodes take the defaults of a machine with so many CPUs; 2 has no ring WAL and no I/O threads (default %(default)s)")
    add("--program", default=os.path.join(ROOT, "build", "release", "duramen"), help="the duramen to test")
    add("--previous", metavar="PROGRAM", help="the release to begin with (default: the previous one, built from git)")
    add("--dir", default=os.environ.get("TMPDIR", "/var/tmp"), help="where data goes; must be on a disk (default %(default)s)")
    add("--chart", default="soak.svg", metavar="FILE", help="(default %(default)s)")
    parser.set_defaults(rounds=1, seconds=0, quick=False, settings=[])  # of a Lab
    options = parser.parse_args()
    if not os.access(options.program, os.X_OK):
        parser.error(f"{options.program} is not a program; scripts/run builds one")
    if os.geteuid() != 0:
        parser.error("the memory limits need root; run it with sudo")
    if not os.access(os.path.dirname(os.path.abspath(options.chart)), os.W_OK):
        parser.error(f"{options.chart} cannot be written; give --chart a file in a writable directory")
    return options


def run() -> int:
    options = parse_options()
    os.environ.pop("DURAMEN_FOLLOW_CLIENTS")  # the benchmarks set it, and the soak has default settings
    os.environ["DURAMEN_CPUS"] = str(options.cpus)
    tests = os.path.join(ROOT, "tests")
    if subprocess.run([tests + "/lib/npm-install", tests + "/apps", MODULES], check=False).returncode != 0:
        return 1
    options.previous = options.previous or subprocess.check_output([sys.executable, "-Bc", PREVIOUS], cwd=tests, text=True).strip()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(describe_machine(), flush=True)
    soak = Soak(Lab(options))
    try:
        with contextlib.ExitStack() as stack:
            for node in soak.nodes:
                group = stack.enter_context(memory_group(node.name, options.memory << 20))
                node.wrapper = ["sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$0" "$@"']
            stack.callback(soak.lab.stop_shared)
            stack.callback(soak.state.ends.set)
            soak.run()
    except (Failure, OSError, subprocess.SubprocessError, KeyboardInterrupt) as error:
        print(f"FAILED: {error!r}\nThe data and the logs stay in {soak.lab.folder}.")
        return 1
    soak.lab.close()
    print("PASSED")
    return 0
