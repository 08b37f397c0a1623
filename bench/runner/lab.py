"""The servers of a benchmark, and the load generator."""

import contextlib
import json
import os
import random
import re
import resource
import select
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import urllib.request

from bench.runner.table import DISTURBED

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


class Skip(Exception):
    """A row that cannot be measured here; the text says why."""


class Failure(Exception):
    """A program that did not do what it was asked."""


GIVEN_PORTS = set()  # a caller may not have bound its port yet, or its server may be restarting


def free_port():
    """Below those that the system gives to connections: one that is free now is so a moment later, too."""
    while True:
        port = random.randrange(10000, 32000)
        if port in GIVEN_PORTS:
            continue
        GIVEN_PORTS.add(port)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


class Lab:
    """Folder, programs, settings, and every process started."""

    def __init__(self, options):
        self.options = options
        self.program = options.program
        self.folder = tempfile.mkdtemp(prefix="benchmark.", dir=options.dir)
        kind = subprocess.run(
            ["stat", "-f", "-c", "%T", self.folder], capture_output=True, text=True, check=True
        ).stdout.strip()
        if kind in ("tmpfs", "ramfs"):
            shutil.rmtree(self.folder)
            raise SystemExit(f"{options.dir} is in memory ({kind}), where a sync costs nothing; "
                             "give a folder on a disk with --dir")
        self.processes = []
        self.servers = {}
        self.rounds = options.rounds
        self.seconds = options.seconds
        self.big = 2_000_000 if options.quick else 10_000_000
        self.others = 0.0
        self.pin = False
        self.settings = options.settings
        self.raw = {}

    def stop_shared(self):
        for process in self.processes:
            self.stop(process, signal.SIGKILL)
        self.servers = {}

    def close(self):
        self.stop_shared()
        shutil.rmtree(self.folder, ignore_errors=True)

    def stop(self, process, number=signal.SIGTERM):
        if process.poll() is None:
            process.send_signal(number)
            try:
                process.wait(timeout=60)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def pinned(self, command, core):
        """Rows about collections give the server the first core, and the load the last."""
        return ["taskset", "-c", str(sorted(os.sched_getaffinity(0))[core]), *command] if self.pin else command

    def path(self, name):
        return os.path.join(self.folder, name)

    # --- running the bench ---

    def bench(self, *flags):
        """The least disturbed of up to `retries` + 1 runs; returns its results by name."""
        best, least = None, None
        for _ in range(self.options.retries + 1):
            results = self.bench_once(flags)
            others = max(result.get("cpu_percent", {}).get("others", 0) for result in results)
            if least is None or others < least:
                best, least = results, others
            if others <= DISTURBED:
                break
        self.others = max(self.others, least)
        return {result["name"]: result for result in best}

    def bench_once(self, flags):
        out = self.path("bench.json")
        with contextlib.suppress(FileNotFoundError):
            os.unlink(out)
        command = [self.program, "bench", "--no-progress", "--json", out, "--dir", self.folder]
        command += [str(flag) for flag in flags]
        done = subprocess.run(self.pinned(command, -1), capture_output=True, text=True)
        if done.returncode != 0:
            raise Failure(f"{' '.join(command)}\n{done.stdout[-1500:]}{done.stderr[-1500:]}")
        with open(out, encoding="utf-8") as file:
            results = json.load(file)["results"]
        for result in results:
            if result.get("misses"):
                raise Failure(f"{' '.join(command)}: {result['misses']} reads found no key")
        return results

    def at_node(self, node, *flags):
        (result,) = self.bench("--node", node, *flags).values()
        return result

    # --- servers ---

    @contextlib.contextmanager
    def watching(self, servers=()):
        """Notes how much of a core others used meanwhile; `servers` are ours and still run at the end."""
        def ours():
            done = resource.getrusage(resource.RUSAGE_CHILDREN)
            own = resource.getrusage(resource.RUSAGE_SELF)
            return (done.ru_utime + done.ru_stime + own.ru_utime + own.ru_stime +
                    sum(processor_seconds(f"/proc/{server.pid}/stat") for server in servers))
        start, used, busy = time.monotonic(), ours(), machine_seconds()
        yield
        wall = time.monotonic() - start
        others = machine_seconds() - busy - (ours() - used)
        self.others = max(self.others, 100 * others / wall)

    def start_redis(self, name, *settings, program=None):
        program = program or self.options.redis
        binary = shutil.which(program)
        if binary is None:
            raise Skip(f"{program} is not installed")
        port = free_port()
        folder = self.path(name)
        os.makedirs(folder, exist_ok=True)
        log = open(os.path.join(folder, "log"), "ab")
        command = [binary, "--port", str(port), "--bind", "127.0.0.1", "--dir", folder, "--save", "",
                   "--auto-aof-rewrite-percentage", "0", "--daemonize", "no", *settings]
        return self.start_peer(command, port, log)

    def start_kvrocks(self, name, *settings):
        port = free_port()
        command = [self.options.kvrocks, "--port", str(port), "--bind", "127.0.0.1", "--dir", self.path(name),
                   "--rocksdb.write_options.sync", "yes", *settings]
        return self.start_peer(command, port, open(self.path(name + ".log"), "ab"))

    def start_peer(self, command, port, log):
        process = subprocess.Popen(self.pinned(command, 0), stdout=log, stderr=log)
        self.processes.append(process)
        wait_for_pong(port, process)
        return process, f"127.0.0.1:{port}"

    def start_duramen(self, name, *settings, peer="off"):
        """Returns process, RESP address, HTTP address and the seconds until it was ready."""
        folder = self.path(name)
        log = open(folder + ".log", "ab")
        command = [self.program, "serve", "--data", folder, "--listen", "127.0.0.1:0",
                   "--http", "127.0.0.1:0", "--peer", peer, *self.settings, *settings]
        start = time.monotonic()
        process = subprocess.Popen(self.pinned(command, 0), stdout=subprocess.PIPE, stderr=log)
        self.processes.append(process)
        ready, _, _ = select.select([process.stdout], [], [], 120)
        line = process.stdout.readline().decode() if ready else ""
        match = re.match(r"ready resp=(\S+) http=(\S+)", line)
        if match is None:
            with open(folder + ".log", encoding="utf-8", errors="replace") as file:
                raise Failure(f"duramen serve did not become ready: {file.read()[-1000:]}")
        return process, match[1], match[2], time.monotonic() - start

    def resp_pair(self, kind):
        """Loaded servers that the RESP rows share: duramen, and Redis with appendfsync `kind`."""
        if "duramen" not in self.servers:
            process, node, http, _ = self.start_duramen("duramen")
            self.at_node(node, "--load-only")
            wait_until_calm(http)
            self.servers["duramen"] = (process, node)
        if kind not in self.servers:
            process, node = self.start_redis(
                f"redis-{kind}", "--appendonly", "yes", "--appendfsync", kind)
            self.at_node(node, "--load-only")
            self.servers[kind] = (process, node)
        return self.servers["duramen"][1], self.servers[kind][1]

    @contextlib.contextmanager
    def collection_servers(self, *names):
        """New servers, so that no row finds the keys or the background work of another: process and address by name."""
        starts = {
            "duramen": lambda: self.start_duramen("new-duramen")[:2],
            "Valkey": lambda: self.start_redis("new-Valkey", "--appendonly", "yes", "--appendfsync", "always",
                                               program=self.options.valkey),
            "Kvrocks": lambda: self.start_kvrocks("new-Kvrocks"),
        }
        self.stop_servers()
        self.pin = True
        servers = {}
        try:
            for name in names:
                servers[name] = starts[name]()
            yield servers
        finally:
            self.pin = False
            for name, (process, _) in servers.items():
                self.stop(process, signal.SIGKILL)
                shutil.rmtree(self.path(f"new-{name}"), ignore_errors=True)

    def stop_servers(self):
        for process, _ in self.servers.values():
            self.stop(process)
        self.servers = {}


def processor_seconds(file):
    with contextlib.suppress(OSError), open(file, encoding="utf-8") as stat:
        fields = stat.read().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
    return 0


def machine_seconds():
    with open("/proc/stat", encoding="utf-8") as stat:
        user, nice, kernel, _, _, interrupt, soft = map(int, stat.readline().split()[1:8])
    return (user + nice + kernel + interrupt + soft) / os.sysconf("SC_CLK_TCK")


def wait_for_pong(port, process):
    deadline = time.monotonic() + 300
    while time.monotonic() < deadline and process.poll() is None:
        with contextlib.suppress(OSError):
            with socket.create_connection(("127.0.0.1", port), timeout=1) as connection:
                connection.sendall(b"PING\r\n")
                if connection.recv(64).startswith(b"+PONG"):
                    return
        time.sleep(0.005)
    raise Failure(f"{' '.join(process.args)} did not answer PING")


def status_of(http):
    with urllib.request.urlopen(f"http://{http}/status", timeout=10) as answer:
        return json.load(answer)


def wait_until_calm(http):
    """Until no checkpoint has moved for two seconds: the load's own work is not part of a row."""
    before = None
    for _ in range(60):
        now = status_of(http)["wal"]["checkpoint"]
        if now == before:
            return
        before = now
        time.sleep(2)


def backup(lab, http, out):
    with contextlib.suppress(FileNotFoundError):
        os.unlink(out)
    done = subprocess.run([lab.program, "backup", "--node", http, "--out", out],
                          capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"duramen backup: {done.stderr[-500:]}")


def folder_bytes(folder):
    total = 0
    for place, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(place, name)).st_blocks * 512
    return total


def anonymous_bytes(process):
    with open(f"/proc/{process.pid}/status", encoding="utf-8") as file:
        fields = dict(line.split(":", 1) for line in file)
    return int(fields["RssAnon"].split()[0]) * 1024


def describe_machine():
    with open("/proc/cpuinfo", encoding="utf-8") as file:
        cpu = next((line.split(":", 1)[1].strip() for line in file if line.startswith("model name")), "?")
    return f"{os.cpu_count()} cores ({cpu}), Linux {os.uname().release}"
