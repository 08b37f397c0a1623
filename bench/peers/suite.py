"""Measures Duramen beside its peers and prints how far it is from its targets.

Every row runs Duramen and the peer in turn (A B A B ...) on this machine and compares medians, so a row
is a ratio and not a number of some other day. Peers are Redis, and Debian's RocksDB and LMDB
in process; for collections Valkey and Kvrocks; for the rows on one core Valkey. Servers are started here,
on free ports, with their data in a temporary folder on a disk, and stopped again.
"""

import contextlib
import os
import re
import shutil
import signal
import statistics
import subprocess
import threading
import time

from bench.peers import backlog, bitmap, chart, continuous, documents, large, migration, one_core, search, threads
from bench.runner.client import ask
from bench.runner.lab import ROOT, Failure, Skip, anonymous_bytes, backup, describe_machine, folder_bytes, free_port, wait_until_calm
from bench.runner.main import Suite
from bench.runner.table import Row, count, median, milliseconds


def resp_row(lab, name, kind, target, what, *flags):
    duramen, redis = lab.resp_pair(kind)
    ours, theirs = [], []
    for _ in range(lab.rounds):
        for node, results in ((duramen, ours), (redis, theirs)):
            results.append(lab.at_node(node, "--seconds", lab.seconds, "--warmup", 0.3, *flags))
    ours_rate, their_rate = median(ours), median(theirs)

    def tail(results):
        return milliseconds(median(results, lambda result: result["latency_ns"]["p99"]))

    yield Row(name, what, f"{count(ours_rate)}/s", f"{count(their_rate)}/s", ours_rate / their_rate,
              target, note=f"p99 {tail(ours)} against {tail(theirs)}")


def set_row(name, clients, pipeline, kind, target):
    def run(lab):
        what = f"SET, {clients} client{'s' if clients > 1 else ''}"
        what += f", pipeline {pipeline}" if pipeline > 1 else ""
        return resp_row(lab, name, kind, target, f"{what}, against Redis {kind}",
                        "--workload", "set", "--clients", clients, "--pipeline", pipeline)
    return run


def get_row(name, pipeline, target):
    def run(lab):
        what = "GET, 50 clients" + (f", pipeline {pipeline}" if pipeline > 1 else "")
        return resp_row(lab, name, "everysec", target, f"{what}, against Redis",
                        "--workload", "get", "--clients", 50, "--pipeline", pipeline)
    return run


def mixed_row(lab):
    return resp_row(lab, "mixed-50", "always", 2.0, "SET:GET 1:10, 50 clients, against Redis always",
                    "--workload", "mixed", "--ratio", "1:10", "--clients", 50)


def command_row(command, kind, targets):
    """`kind`: "add", "pop" or "read"; `targets` by peer."""
    def flags_for(lab, name):
        if kind == "pop":  # loads, and takes all; as many as keep the server busy for about the time of a run
            return ["--keys", round(lab.seconds * (1500 if name == "Kvrocks" else 8000)), "--elements", 10]
        return ["--keys", 1_000_000 if kind == "add" else 10_000, "--seconds", lab.seconds, "--warmup", 0.2]

    def run(lab):
        peers = [peer for peer in targets if peer != "Kvrocks" or shutil.which(lab.options.kvrocks)]
        results = {name: [] for name in ["duramen", *peers]}
        with lab.collection_servers(*results) as servers:
            for turn in range(lab.rounds):
                for name, (_, node) in servers.items():
                    load = ["--load"] if kind == "read" and turn == 0 else []
                    results[name].append(lab.at_node(node, "--command", command, *load, *flags_for(lab, name)))
        ours = median(results["duramen"])
        for peer in peers:
            theirs = median(results[peer])
            busy = [median(results[name], lambda result: result["cpu_percent"]["server"]) for name in ("duramen", peer)]
            yield Row(command, f"{command.upper()}, 50 clients, against {peer}", f"{count(ours)}/s",
                      f"{count(theirs)}/s", ours / theirs, targets[peer],
                      note=f"servers busy {busy[0]:.0f} % and {busy[1]:.0f} %")
        if len(peers) < len(targets):
            raise Skip(f"against Kvrocks: {lab.options.kvrocks} is not installed")
    return run


def queue_rows(lab):
    """The first and the last minute, or third of a shorter run; the most memory and disk in each half."""
    seconds = lab.options.queue_seconds
    samples, done = [], threading.Event()
    with lab.collection_servers("duramen") as servers:
        process, node = servers["duramen"]

        def watch():
            while not done.wait(seconds / 100):
                samples.append((anonymous_bytes(process), folder_bytes(lab.path("new-duramen"))))

        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            timeline = lab.at_node(node, "--workload", "queue", "--seconds", seconds, "--warmup", 1)["timeline"]
        finally:
            done.set()
            watcher.join()
    rates = [interval[0] * 1e9 / timeline["interval_ns"] for interval in timeline["intervals"][:-1]]
    part = max(1, round(min(60, seconds / 3) * 1e9 / timeline["interval_ns"]))
    first, last = statistics.mean(rates[:part]), statistics.mean(rates[-part:])
    what = f"ZADD and ZPOPMIN in turn on one key, {seconds:g} s"
    yield Row("queue", f"{what}: pairs at the end, against the beginning", f"{count(last)}/s", f"{count(first)}/s",
              last / first, 0.95)
    half = len(samples) // 2
    for column, name in enumerate(("memory", "disk")):
        early, late = (max(sample[column] for sample in some) for some in (samples[:half], samples[half:]))
        yield Row("queue", f"{what}: {name} in the second half, against the first", f"{late / 2**20:,.0f} MiB",
                  f"{early / 2**20:,.0f} MiB", late / early, 1.1, least=False)


def drop_row(lab):
    """The longest wait of one client that writes a string, while a large hash is swept, and just before."""
    fields = 2_000_000 if lab.options.quick else 10_000_000
    key = "hsh:000000000000"
    flags = ["--workload", "set", "--clients", 1, "--keys", 1000, "--warmup", 0, "--seconds", fields / 250_000]
    waits = []
    for _ in range(lab.rounds):
        with lab.collection_servers("duramen") as servers:
            process, node = servers["duramen"]
            lab.at_node(node, "--load-only", "--workload", "hash", "--keys", 1, "--elements", fields)
            lab.stop(process)  # the load's checkpoint is no part of the row
            _, node = servers["duramen"] = lab.start_duramen("new-duramen")[:2]
            before = lab.at_node(node, *flags)["latency_ns"]["max"]
            timer = threading.Timer(0.5, ask, (node, "DEL", key))
            timer.start()
            (during,) = lab.bench_once(["--node", node, *flags])
            timer.join()
            if ask(node, "EXISTS", key) != b"0":
                raise Failure("the hash was not deleted")
            waits.append((during["latency_ns"]["max"], before))
    during, before = (statistics.median(column) for column in zip(*waits))
    yield Row("drop", f"another client's longest wait after DEL of {count(fields)} fields, against without",
              milliseconds(during), milliseconds(before), during / before, 1.5, least=False)


def space_rows(lab):
    """Fields and values have 16 bytes each, and so have the keys and values of as many strings."""
    keys = 200_000 if lab.options.quick else 1_000_000

    def taken(*flags):
        with lab.collection_servers("duramen") as servers:
            process, node = servers["duramen"]
            lab.at_node(node, "--load-only", "--value-size", 16, *flags)
            memory = anonymous_bytes(process)
            lab.stop(process)  # with a checkpoint
            return memory, folder_bytes(os.path.join(lab.path("new-duramen"), "db"))

    strings = taken("--keys", 5 * keys)
    for what, shape in ((f"{count(keys)} hashes of 5", (keys, 5)), (f"one hash of {count(5 * keys)}", (1, 5 * keys))):
        hashes = taken("--workload", "hash", "--keys", shape[0], "--elements", shape[1])
        for name, ours, theirs in zip(("memory", "disk"), hashes, strings):
            yield Row("space", f"{name} for {what} fields, against as many strings", f"{ours / 2**20:,.0f} MiB",
                      f"{theirs / 2**20:,.0f} MiB", ours / theirs, 1.3, least=False)


def has_rocksdb(lab):
    probe = [lab.program, "bench", "--engine", "rocksdb", "--keys", "1", "--load-only", "--no-progress", "--dir", lab.folder]
    return subprocess.run(probe, capture_output=True).returncode == 0


def engine_pair(lab, name, what, target, ours, peer, *flags):
    lab.stop_servers()
    results = lab.bench("--engine", f"{ours},{peer}", "--rounds", lab.rounds, "--seconds", lab.seconds,
                        "--warmup", 0.3, *flags)
    rate = results[ours]["operations_per_second"]
    other = results[peer]["operations_per_second"]
    p99 = milliseconds(results[ours]["latency_ns"]["p99"])
    return Row(name, what, f"{count(rate)}/s", f"{count(other)}/s", rate / other, target,
               note=f"p99 {p99} against {milliseconds(results[peer]['latency_ns']['p99'])}")


def engine_row(name, what, target, ours, peer, *flags):
    def run(lab):
        if peer == "rocksdb" and not has_rocksdb(lab):
            raise Skip("librocksdb is not installed, or this build has no RocksDB driver")
        yield engine_pair(lab, name, what, target, ours, peer, *flags)
    return run


def log_busy_row(lab):
    lab.stop_servers()
    cores = os.cpu_count() or 1
    quiet, busy = [], []
    flags = ["--engine", "log", "--in-flight", 64, "--seconds", lab.seconds, "--warmup", 0.3]
    for _ in range(lab.rounds):
        quiet.append(lab.bench(*flags)["log"])
        busy.append(lab.bench(*flags, "--busy", cores)["log"])
    rate, other = median(busy), median(quiet)
    yield Row("log-busy", f"log, 64 in flight, {cores} cores busy, against quiet", f"{count(rate)}/s",
              f"{count(other)}/s", rate / other, 0.5)


def checkpoint_rows(lab):
    lab.stop_servers()
    keys = lab.big
    long = 10 if lab.options.quick else 60
    flags = ["--engine", "duramen", "--keys", keys, "--in-flight", 64, "--warmup", 1,
             "--log-bytes", "32GiB"]
    bare = [*flags, "--checkpoint", "off", "--seconds", 4 if lab.options.quick else 8]
    without = [lab.bench(*bare)["duramen"]]
    sustained = lab.bench(*flags, "--seconds", long)["duramen"]
    without.append(lab.bench(*bare)["duramen"])
    rate = sustained["operations_per_second"]
    other = median(without)
    what = f"random overwrite, {count(keys)} keys, 64 in flight, {long} s with checkpoints"
    yield Row("checkpoint", f"{what}, against none", f"{count(rate)}/s", f"{count(other)}/s",
              rate / other, 0.7)
    p99 = sustained["latency_ns"]["p99"] / 1e6
    yield Row("checkpoint", f"{what}: p99", f"{p99:.2f} ms", "", p99, 2.0, least=False, unit="ms")
    pause = sustained["pause_max_ns"] / 1e6
    yield Row("checkpoint", f"{what}: longest pause", f"{pause:.1f} ms", "", pause, 20.0, least=False,
              unit="ms")


def apply_rows(lab):
    lab.stop_servers()
    keys = lab.big
    results = lab.bench("--engine", "duramen,lmdb", "--workload", "apply", "--keys", keys,
                        "--rounds", lab.rounds, "--memory", "4GiB", "--log-bytes", "32GiB")
    rate = results["duramen"]["operations_per_second"]
    other = results["lmdb"]["operations_per_second"]
    enough = rate >= 350_000
    yield Row("apply", f"LMDB apply of 10 % of {count(keys)} keys, against plain LMDB in as many chunks",
              f"{count(rate)}/s", f"{count(other)}/s", max(rate / other, 0.8 if enough else 0), 0.8,
              note=f"ratio {rate / other:.2f}; 350,000/s is enough by itself")
    size = results["duramen"]["file_bytes"] / results["duramen"]["data_bytes"]
    yield Row("apply", "LMDB file against keys and values",
              f"{results['duramen']['file_bytes'] / 2**20:,.0f} MiB",
              f"{results['duramen']['data_bytes'] / 2**20:,.0f} MiB", size, 1.5, least=False,
              note=f"plain LMDB {results['lmdb']['file_bytes'] / results['lmdb']['data_bytes']:.2f} x")


def engine_get_rows(lab):
    lab.stop_servers()
    names = ["duramen", "lmdb"] + (["rocksdb"] if has_rocksdb(lab) else [])
    results = lab.bench("--engine", ",".join(names), "--read", "--dirty", 10, "--rounds", lab.rounds,
                        "--seconds", lab.seconds, "--warmup", 0.3)
    rate = results["duramen"]["operations_per_second"]
    for peer, target, what in (("lmdb", 0.75, "bare mdb_get"), ("rocksdb", 2.0, "RocksDB")):
        if peer not in results:
            continue
        other = results[peer]["operations_per_second"]
        yield Row("engine-get", f"engine GET, 10 % in the memtable, against {what}", f"{count(rate)}/s",
                  f"{count(other)}/s", rate / other, target)


def restart_rows(lab):
    lab.stop_servers()
    keys = 1_000_000 if lab.options.quick else 5_000_000
    settings = ["--memory", "8GiB", "--log-bytes", "16GiB"]
    process, node, _, _ = lab.start_duramen("restart", *settings)
    lab.at_node(node, "--load-only", "--keys", keys)
    lab.stop(process, signal.SIGKILL)
    with lab.watching():
        process, _, _, ours = lab.start_duramen("restart", *settings)
        lab.stop(process, signal.SIGKILL)
    with open(lab.path("restart.log"), encoding="utf-8") as file:
        lines = [line for line in file if 'msg="recovered"' in line or "msg=recovered" in line]
    facts = dict(re.findall(r"(\w+)=(\d+)", lines[-1])) if lines else {}
    replayed, took = int(facts.get("replayed", 0)), max(int(facts.get("took_ms", 0)), 1)
    rate = replayed * 1000 / took
    yield Row("restart", f"kill -9 with {count(keys)} keys, records replayed a second",
              f"{count(rate)}/s", "", rate, 1_000_000, unit="/s",
              note=f"{count(replayed)} records in {took} ms")
    redis, node = lab.start_redis("restart-redis", "--appendonly", "yes", "--appendfsync", "everysec")
    lab.at_node(node, "--load-only", "--keys", keys)
    time.sleep(1.5)  # appendfsync everysec: the last second may be in the process only
    lab.stop(redis, signal.SIGKILL)
    with lab.watching():
        start = time.monotonic()
        redis, node = lab.start_redis(
            "restart-redis", "--appendonly", "yes", "--appendfsync", "everysec")
        theirs = time.monotonic() - start
        lab.stop(redis, signal.SIGKILL)
    yield Row("restart", f"start until ready after kill -9, {count(keys)} keys, against Redis with its AOF",
              f"{ours:.2f} s", f"{theirs:.2f} s", ours / theirs, 0.5, least=False)
    shutil.rmtree(lab.path("restart"), ignore_errors=True)
    shutil.rmtree(lab.path("restart-redis"), ignore_errors=True)


def memory_row(lab):
    lab.stop_servers()
    keys = lab.big
    memory = 512
    process, node, _, _ = lab.start_duramen("memory", "--memory", f"{memory}MiB")
    highest = 0
    running = True

    def watch():
        nonlocal highest
        while running:
            with contextlib.suppress(OSError, KeyError):
                highest = max(highest, anonymous_bytes(process))
            time.sleep(0.05)

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        lab.at_node(node, "--load-only", "--keys", keys)
        lab.at_node(node, "--keys", keys, "--pipeline", 16, "--seconds", 5 if lab.options.quick else 20)
    finally:
        running = False
        watcher.join()
    lab.stop(process)
    shutil.rmtree(lab.path("memory"), ignore_errors=True)
    used = highest / 2**20
    yield Row("memory", f"private memory at most, {count(keys)} keys, --memory {memory}MiB",
              f"{used:,.0f} MiB", "", used, memory + 100, least=False, unit="MiB")


def backup_rows(lab):
    lab.stop_servers()
    keys = 1_000_000 if lab.options.quick else 5_000_000
    zstd = shutil.which("zstd")
    if zstd is None:
        raise Skip("zstd is not installed")
    process, node, http, _ = lab.start_duramen("backup")
    lab.at_node(node, "--load-only", "--keys", keys, "--random-values")
    wait_until_calm(http)
    raw, out = lab.path("raw"), lab.path("out")
    subprocess.run([lab.program, "bench", "--emit", raw, "--keys", str(keys), "--random-values"],
                   check=True)
    ours, theirs = [], []
    for _ in range(lab.rounds):
        with lab.watching([process]):
            start = time.monotonic()
            backup(lab, http, out)
            ours.append(keys * 116 / (time.monotonic() - start))
            start = time.monotonic()
            subprocess.run([zstd, "-1", "-T1", "-q", "-f", raw, "-o", lab.path("raw.zst")], check=True)
            theirs.append(os.path.getsize(raw) / (time.monotonic() - start))
    rate, other = statistics.median(ours), statistics.median(theirs)
    yield Row("backup", f"hot backup of {count(keys)} keys, against zstd -1 -T1", f"{rate / 1e6:,.0f} MB/s",
              f"{other / 1e6:,.0f} MB/s", rate / other, 0.7)
    flags = ["--workload", "get", "--keys", keys, "--rate", 20000, "--seconds", 3, "--warmup", 0.3]
    idle = lab.at_node(node, *flags)["latency_ns"]["p99"]
    running = True

    def keep_backing_up():
        while running:
            backup(lab, http, out)

    worker = threading.Thread(target=keep_backing_up)
    worker.start()
    try:
        (during,) = lab.bench_once(["--node", node, *flags])  # the backup is the other that disturbs
        during = during["latency_ns"]["p99"]
    finally:
        running = False
        worker.join()
    lab.stop(process)
    yield Row("backup", "GET p99 during a backup, 20,000/s, against idle", milliseconds(during),
              milliseconds(idle), during / idle, 3.0, least=False)


def core_row(name, work):
    def run(lab):
        one_core.require_valkey(lab)
        runs = one_core.against_valkey(lab, work)
        # a median would leave out the runs that had a checkpoint
        rates, cpu_rates = ([statistics.harmonic_mean(map(key, side)) for side in runs]
                            for key in (lambda run: run.rate, lambda run: run.cpu_rate))
        (ours, theirs), other = (cpu_rates, rates) if work.cpu else (rates, cpu_rates)
        ratios = [a.cpu_rate / b.cpu_rate if work.cpu else a.rate / b.rate for a, b in zip(*runs)]
        yield Row(name, f"{work.what}, against Valkey", f"{count(ours)}/s", f"{count(theirs)}/s", ours / theirs, work.target,
                  note=f"{len(ratios)} rounds, {min(ratios):.2f} to {max(ratios):.2f}; "
                       f"by {'rate' if work.cpu else 'CPU'} {other[0] / other[1]:.2f}")
        if work.logged:
            logged = median(runs[0], lambda run: run.logged)
            yield Row(name, f"bytes logged for one {work.command.split()[0]}", f"{count(logged)} B", "", logged, 500,
                      least=False, unit="B")
    return run


def core_scale_rows(lab):
    keys = lab.options.keys
    for workload, many, few in one_core.ten_times_the_keys(lab):
        yield Row("core-scale", f"{workload.upper()}, pipeline 16, {count(10 * keys)} keys against {count(keys)}",
                  f"{count(many)}/s", f"{count(few)}/s", many / few, 0.7 if workload == "get" else 0.85)


def core_idle_rows(lab):
    process = lab.start_duramen("idle", "--peer", f"127.0.0.1:{free_port()}")[0]
    time.sleep(3)
    wake_ups = one_core.wake_ups_a_second(process.pid, 5)
    disk = folder_bytes(lab.path("idle")) / 2**20
    lab.stop(process)
    yield Row("core-idle", "an empty node: disk", f"{disk:.0f} MiB", "", disk, 32, least=False, unit="MiB")
    yield Row("core-idle", "an empty node: wake-ups of all threads", f"{wake_ups:.1f}/s", "", wake_ups, 10, least=False,
              unit="/s")


def threads_rows(lab):
    for what, target, seconds in threads.main_thread_times(lab, free_port()):
        shown = {name: f"{each * 1e6:.2f} us" for name, each in seconds.items()}
        yield Row("threads", f"{what}: the main thread's time, one I/O thread against none", shown["one"], shown["none"],
                  seconds["one"] / seconds["none"], target, least=False)
        yield Row("threads", f"{what}: the same, TLS against plain", shown["tls"], shown["one"],
                  seconds["tls"] / seconds["one"], 1.05, least=False)


def cold_rows(lab):
    if shutil.which("fio") is None:
        raise Skip("fio is not installed")
    try:
        got = threads.cold_reads(lab)
    except OSError as error:
        raise Skip(f"it needs a cgroup with a limit on memory: {error}") from error
    yield Row("cold", "GET, data 4 x memory, 50 clients, against the device", f"{count(got['50'])}/s",
              f"{count(got['device'])}/s", got["50"] / got["device"], 0.8)
    yield Row("cold", "the same, 200 clients against 50", f"{count(got['200'])}/s", f"{count(got['50'])}/s",
              got["200"] / got["50"], 1.0)
    yield Row("cold", "p99 of hot keys beside that, against alone", milliseconds(got["beside"]), milliseconds(got["alone"]),
              got["beside"] / got["alone"], 3.0, least=False)


def large_pair(lab, measure):
    if shutil.which(lab.options.kvrocks) is None:
        raise Skip(f"{lab.options.kvrocks} is not installed")
    lab.stop_servers()
    try:
        return [measure(lab, server, lab.big // 2) for server in ("duramen", "Kvrocks")]
    except (PermissionError, FileNotFoundError) as error:
        raise Skip(f"it needs a cgroup with a limit on memory, and a block device: {error}") from error


def large_rows(lab):
    ours, theirs = large_pair(lab, large.measure)
    for name, what, unit, target in (
            ("load", "load in random order", "/s", 1.3), ("overwrite", "overwrites", "/s", 2.0), ("get", "GET", "/s", 4.0),
            ("mixed", "half GET and half SET", "/s", 2.5), ("slowest", "slowest write", " ms", 0.25),
            ("written", "written for an overwrite", " B", 0.52), ("disk", "disk for a key", " B", 1.0)):
        yield Row("large", f"{count(lab.big // 2)} keys in 512 MiB, {what}, against Kvrocks", count(ours[name]) + unit,
                  count(theirs[name]) + unit, ours[name] / theirs[name], target, least=unit == "/s")


def large_iops_rows(lab):
    ours, theirs = large_pair(lab, large.measure_on_cloud_disk)
    for name, what in (("overwrite", "overwrites"), ("mixed", "half GET and half SET"), ("get", "GET")):
        yield Row("large-iops", f"{count(lab.big // 2)} keys in 512 MiB at {count(large.IOPS)} IOPS, {what}, against Kvrocks",
                  f"{count(ours[name])}/s", f"{count(theirs[name])}/s", ours[name] / theirs[name], 1.2)


def large_growth_rows(lab):
    lab.stop_servers()
    keys = lab.big // 2
    try:
        plain = large.measure_after_ordered_load(lab, keys)
        for what, size, expires, targets in ((f"{count(keys)} keys that expire, against plain ones", keys, True, {"overwrite": 0.85}),
                                             (f"{count(10 * keys)} keys against a tenth", 10 * keys, False, {"overwrite": 0.8, "get": 0.7})):
            got = large.measure_after_ordered_load(lab, size, expires)
            for name, target in targets.items():
                yield Row("large-growth", f"{name} in 512 MiB, {what}", f"{count(got[name])}/s", f"{count(plain[name])}/s",
                          got[name] / plain[name], target)
    except (PermissionError, FileNotFoundError) as error:
        raise Skip(f"it needs a cgroup with a limit on memory: {error}") from error


def backlog_rows(lab):
    program = os.path.join(ROOT, "build", "release", "apps", "backlogs", "bullmq")
    if not os.path.exists(program):
        raise Skip("BullMQ is not installed: run tests/apps/backlogs.py once")
    runs = [[backlog.measure(lab, program, peer) for peer in (False, True)] for _ in range(lab.rounds)]
    for name, what in (("drain", "drain of 200,000 jobs"), ("retention", "retention over 200,000"), ("flow", "a flow of 10,000")):
        ours, theirs = (statistics.median(run[side][name] for run in runs) for side in (0, 1))
        yield Row("backlog", f"BullMQ, {what}, three nodes against one Valkey", f"{ours:.2f} s", f"{theirs:.2f} s", ours / theirs, 3.0,
                  least=False)


def bitmap_rows(lab):
    runs = bitmap.measure(lab)
    ours, theirs = (median(side, lambda run: run.rate) for side in runs.values())
    logged = median(runs["duramen"], lambda run: run.logged)
    yield Row("bitmap", "SETBIT on 100 MB, pipeline 16, against Valkey", f"{count(ours)}/s", f"{count(theirs)}/s", ours / theirs, 0.7)
    yield Row("bitmap", "bytes logged for one SETBIT", f"{count(logged)} B", "", logged, 300, least=False, unit="B")


def import_rows(lab):
    for size in (16, 100):
        got = migration.importing(lab, size)
        yield Row("import", f"5 M strings of {size} bytes from an RDB file, against Valkey's start", f"{got['duramen']:.1f} s",
                  f"{got['valkey']:.1f} s", got["duramen"] / got["valkey"], 3.0, least=False)
        yield Row("import", "the same: memory of the command", f"{got['mib']:.0f} MiB", "", got["mib"], 256, least=False, unit="MiB")


def follow_rows(lab):
    got = migration.following(lab)
    for name, what, unit in (("lag", f"following {count(got['rate'])} writes a second: longest lag", "s"),
                             ("copies", "the same: full copies", "x"), ("pause", "the same: a writer's pause at the switch", "s")):
        yield Row("follow", what, f"{got[name]:.2f} {unit}", "", got[name], 1, least=False, unit=unit)


def continuous_rows(lab):
    got = continuous.measure(lab)
    yield Row("continuous", "SET, 50 clients, with a continuous backup against without", f"{count(got['rate with'])}/s",
              f"{count(got['rate without'])}/s", got["rate with"] / got["rate without"], 0.9)
    yield Row("continuous", "the same: p99", milliseconds(got["p99 with"]), milliseconds(got["p99 without"]),
              got["p99 with"] / got["p99 without"], 1.5, least=False)
    yield Row("continuous", "20,000 writes a second: highest age of the newest point", f"{got['age']:.2f} s", "", got["age"], 3,
              least=False, unit="s")
    yield Row("continuous", "a whole restore of those writes, against their time", f"{got['restore']:.1f} s", f"{got['written']:.1f} s",
              got["written"] / got["restore"], 5)


def overwrite_rows(lab):
    """The first minute begins as the later ones do, with the checkpoint already behind."""
    lab.stop_servers()
    keys, minutes = 2 * lab.big, 2 if lab.options.quick else 10
    process, node, *_ = lab.start_duramen("overwrite")
    lab.at_node(node, "--load-only", "--keys", keys)
    result = lab.at_node(node, "--workload", "set", "--keys", keys, "--pipeline", 16, "--warmup", 20, "--seconds", 60 * minutes)
    lab.stop(process)
    shutil.rmtree(lab.path("overwrite"))
    counts = [interval[0] for interval in result["timeline"]["intervals"]]
    first, last = (sum(part) / 60 for part in (counts[:len(counts) // minutes], counts[-(len(counts) // minutes):]))
    what = f"random overwrites of {count(keys)} keys for {minutes} minutes, pipeline 16"
    yield Row("overwrite", f"{what}: last minute against first", f"{count(last)}/s", f"{count(first)}/s", last / first, 0.9)
    pause = result["pause_max_ns"] / 1e6
    yield Row("overwrite", f"{what}: longest pause", f"{pause:.1f} ms", "", pause, 50.0, least=False, unit="ms")


CORE_ROWS = {
    **{name: core_row(name, work) for name, work in one_core.WORKS.items()},
    "core-scale": core_scale_rows,
    "core-idle": core_idle_rows,
}
WRITE_TARGETS = {"Valkey": 1.2, "Kvrocks": 5.0}
COLLECTION_ROWS = {
    **{name: command_row(name, "add", WRITE_TARGETS) for name in ("hset", "sadd", "lpush", "rpush", "zadd", "hincrby")},
    **{name: command_row(name, "pop", WRITE_TARGETS) for name in ("lpop", "zpopmin")},
    **{name: command_row(name, "read", {"Valkey": 0.9})
       for name in ("hget", "hgetall", "sismember", "zscore", "lrange", "zrange")},
    "drop": drop_row,
    "space": space_rows,
    "queue": queue_rows,
}
ROWS = {
    "set-1": set_row("set-1", 1, 1, "always", 1.3),
    "set-50": set_row("set-50", 50, 1, "always", 1.8),
    "set-200": set_row("set-200", 200, 1, "always", 1.5),
    "set-16": set_row("set-16", 50, 16, "always", 1.3),
    "set-16-everysec": set_row("set-16-everysec", 50, 16, "everysec", 0.9),
    "get-50": get_row("get-50", 1, 1.0),
    "get-16": get_row("get-16", 16, 1.0),
    "mixed-50": mixed_row,
    "engine-put-1": engine_row("engine-put-1", "engine, synced puts, 1 thread, against RocksDB", 1.7,
                               "duramen", "rocksdb", "--threads", 1),
    "engine-put-64": engine_row("engine-put-64", "engine, synced puts, 64 threads, against RocksDB", 3.5,
                                "duramen", "rocksdb", "--threads", 64),
    "engine-flight-64": engine_row(
        "engine-flight-64", "engine, synced puts, 64 in flight, against RocksDB with 64 threads", 6.0,
        "duramen", "rocksdb", "--in-flight", 64),
    "engine-lmdb-64": engine_row(
        "engine-lmdb-64", "engine, synced puts, 64 in flight, against an LMDB transaction each", 50.0,
        "duramen", "lmdb", "--in-flight", 64),
    "log-1": engine_row("log-1", "log, 1 in flight, against the disk", 0.8, "log", "disk",
                        "--in-flight", 1),
    "log-64": engine_row("log-64", "log, 64 in flight, against the disk", 0.65, "log", "disk",
                         "--in-flight", 64),
    "log-busy": log_busy_row,
    "engine-get": engine_get_rows,
    "scan": engine_row("scan", "engine, ordered scan, entries a second, against a bare LMDB cursor", 0.4,
                       "duramen", "lmdb", "--scan"),
    "apply": apply_rows,
    "checkpoint": checkpoint_rows,
    "restart": restart_rows,
    "memory": memory_row,
    "backup": backup_rows,
    "threads": threads_rows,
    "cold": cold_rows,
    "large": large_rows,
    "large-iops": large_iops_rows,
    "large-growth": large_growth_rows,
    "continuous": continuous_rows,
    "backlog": backlog_rows,
    "bitmap": bitmap_rows,
    "import": import_rows,
    "follow": follow_rows,
    "overwrite": overwrite_rows,
    **documents.ROWS,
    **search.ROWS,
    **COLLECTION_ROWS,
    **CORE_ROWS,
}


def add_flags(parser):
    parser.add_argument("--collections", action="store_true", help="only the rows from hset to queue")
    parser.add_argument("--one-core", action="store_true", help="only the rows named core-..., whose runs take 2 s by default")
    parser.add_argument("--keys", type=int, help="keys or elements of those rows (default 1,000,000; with --quick 100,000)")
    parser.add_argument("--checkpoints", type=int, metavar="N",
                        help="those that overwrite get more rounds until Duramen has made so many (default 3; with --quick 0)")
    parser.add_argument("--queue-seconds", type=float, help="length of the row queue (default 180; with --quick 15)")
    parser.add_argument("--search-size", type=float, metavar="SHARE",
                        help="share of their data that the rows named search-... use (default 1; with --quick 0.02)")
    parser.add_argument("--faiss-python", default="/usr/bin/python3", metavar="PROGRAM",
                        help="a Python that has faiss and numpy (default %(default)s)")
    parser.add_argument("--plot", metavar="FILE.svg", help="draw the rows that compare a rate with a peer's")


def set_defaults(options):
    options.keys = options.keys or (100_000 if options.quick else 1_000_000)
    options.queue_seconds = options.queue_seconds or (15.0 if options.quick else 180.0)
    options.search_size = options.search_size or (0.02 if options.quick else 1.0)
    if options.checkpoints is None:
        options.checkpoints = 0 if options.quick else 3
    options.names = options.names or list(COLLECTION_ROWS if options.collections else CORE_ROWS if options.one_core else ROWS)
    if set(options.names) <= set(CORE_ROWS):
        options.seconds = options.seconds or 2.0


def plot(rows, path):
    bars = [(row.what, row.value) for row, _ in rows if row.peer.endswith("/s") and ", against " in row.what]
    with open(path, "w", encoding="utf-8") as file:
        file.write(chart.draw(bars, describe_machine()))


SUITE = Suite(ROWS, add_flags=add_flags, set_defaults=set_defaults, plot=plot, method=lambda options: (
    f", strings: 1,000,000 random keys (core- rows: {count(options.keys)}), 100-byte values unless said otherwise"))
