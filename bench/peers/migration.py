"""The measurements behind the rows `import` and `follow` of scripts/benchmark peers. Nothing is pinned."""

import concurrent.futures
import contextlib
import json
import os
import shutil
import socket
import statistics
import subprocess
import time
import urllib.request
from typing import Any

from bench.peers.one_core import output_of, tool
from bench.runner.lab import Failure

KEYS, RATE = 5_000_000, 50_000


def ask(lab: Any, address: str, *words: object) -> str:
    return output_of([tool(lab, "valkey-cli") or "redis-cli", "-u", f"redis://{address}", *map(str, words)])


def start_source(lab: Any) -> Any:
    return lab.start_redis("source", "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0", program=lab.options.valkey)


def import_round(lab: Any) -> dict[str, float]:
    start = time.monotonic()
    source, _ = start_source(lab)
    figures = {"valkey": time.monotonic() - start}
    lab.stop(source)
    node, _, http, _ = lab.start_duramen("imported")
    command = [lab.program, "import", lab.path("source/dump.rdb"), "--node", http]
    start = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise Failure("the import has failed")
    figures.update(duramen=time.monotonic() - start, mib=usage.ru_maxrss / 1024)
    lab.stop(node)
    shutil.rmtree(lab.path("imported"))
    return figures


def importing(lab: Any, value_size: int) -> dict[str, float]:
    """The seconds in which each side loads one file of strings, and the memory of the command. Medians of the rounds."""
    source, address = start_source(lab)
    ask(lab, address, "DEBUG", "POPULATE", KEYS, "key", value_size)
    ask(lab, address, "SAVE")
    lab.stop(source)
    rounds = [import_round(lab) for _ in range(lab.rounds)]
    shutil.rmtree(lab.path("source"))
    return {name: statistics.median(each[name] for each in rounds) for name in rounds[0]}


def incr(link: socket.socket) -> bytes:
    link.sendall(b"INCR counted\r\n")
    return link.recv(1000)


def connect(address: str) -> socket.socket:
    return socket.create_connection(("127.0.0.1", int(address.split(":")[1])), timeout=60)


def is_following(http: str) -> bool:
    with urllib.request.urlopen(f"http://{http}/status") as reply:
        return bool(json.load(reply).get("migration", {}).get("state") == "following")


def lag_of_a_write(source: socket.socket, node: socket.socket) -> float:
    number = incr(source)[1:]
    start, seen = time.monotonic(), b""
    while not seen.endswith(b"\n" + number) and time.monotonic() - start < 60:
        time.sleep(0.005)
        node.sendall(b"GET counted\r\n")
        seen = node.recv(1000)
    return time.monotonic() - start


def pause_of_a_writer(source: socket.socket, node: socket.socket, switch: concurrent.futures.Future[str]) -> float:
    """From the last write that the source has answered to the first that the node takes."""
    source.settimeout(0.01)
    answered = time.monotonic()
    while not incr(node).startswith(b":"):
        if switch.done():
            switch.result()
        with contextlib.suppress(TimeoutError):
            incr(source)
            answered = time.monotonic()
            time.sleep(0.005)
    return time.monotonic() - answered


def following(lab: Any) -> dict[str, float]:
    """Under RATE writes a second: the longest time until one can be read at the node, the full copies, and the pause."""
    (server, source), (process, node, http, _) = start_source(lab), lab.start_duramen("following")
    lab.at_node(source, "--load-only")
    load = subprocess.Popen([lab.program, "bench", "--node", source, "--workload", "set", "--rate", str(RATE), "--seconds", "3600",
                             "--keys", str(lab.options.keys), "--clients", "4", "--pipeline", "256", "--no-progress"],
                            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    follower = subprocess.Popen([lab.program, "follow", f"redis://{source}", "--node", http], stdout=subprocess.DEVNULL)
    lab.processes += [load, follower]
    while not is_following(http):
        if follower.poll() is not None:
            raise Failure("the follower has ended")
        time.sleep(0.1)
    with connect(source) as old, connect(node) as new, concurrent.futures.ThreadPoolExecutor() as pool:
        while lag_of_a_write(old, new) > 0.2 and follower.poll() is None and load.poll() is None:
            continue  # the writes that came during the copy
        lag, end = 0.0, time.monotonic() + lab.rounds * lab.seconds
        while time.monotonic() < end:
            lag = max(lag, lag_of_a_write(old, new))
        stats = dict(line.partition(":")[::2] for line in ask(lab, source, "INFO", "stats").split())
        pause = pause_of_a_writer(old, new, pool.submit(output_of, [lab.program, "follow", "--promote", "--pause", "--node", http]))
    for each in (load, follower, server, process):
        lab.stop(each)
    return {"lag": lag, "pause": pause, "copies": int(stats["sync_full"]), "rate": int(stats["instantaneous_ops_per_sec"])}
