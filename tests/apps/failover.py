#!/usr/bin/env python3
"""Sentinel clients go on by themselves when their master is killed, hangs or restarts.

A program in failover/ is started as `PROGRAM ROLE NAME SENTINEL_PORT...`, with the variable PASSWORD, once for each role:

    write       pushes 1, 2, 3... to NAME:queue and publishes them on NAME:news; prints `wrote N`
    consume     blocks until it can move an item from NAME:queue to NAME:taken; prints `took N`
    subscribe   prints `heard N`

It prints `error TEXT` for each error that reaches it. Its lines that connect are those of LIBRARIES.md.
"""

import contextlib
import functools
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import Cluster, ClusterNode  # noqa: E402
from lib import PATIENCE, SOURCE, Client, check, eventually, has_label, in_time, labels, main, skip, skip_part, temp_folder  # noqa: E402

PASSWORD = "of-this-test"
ROLES = ("write", "consume", "subscribe")
VERBS = ("wrote", "took", "heard")
NAMES = sorted(os.listdir(os.path.join(programs.HERE, "failover")))
STOP_SECONDS = 5  # until a program works again after a kill or a stop
HANG_SECONDS = 10  # after a freeze, a client may wait first for its master and then for that node's Sentinel


class Program:
    """The output of one client's three roles."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.log = Path(temp_folder(), "log")
        self.log.touch()

    def start(self, stack: contextlib.ExitStack, ports: list[int], path: str, **environment: str) -> "Program":
        with self.log.open("a") as log:
            for role in ROLES:
                process = programs.start(path, role, self.name, *ports, environment={"PASSWORD": PASSWORD, **environment},
                                         stdout=log, stderr=subprocess.STDOUT)
                stack.callback(programs.end, process)
        return self

    def numbers(self, verb: str) -> list[int]:
        return [int(number) for number in re.findall(rf"(?m)^{verb} (\d+)\n", self.log.read_text())]

    def last(self, verb: str) -> int:
        return max(self.numbers(verb), default=0)

    def errors(self) -> list[str]:
        return [line for line in self.log.read_text().splitlines() if not line.startswith(VERBS)]


@contextlib.contextmanager
def three_nodes(sentinel_port: bool) -> Iterator[tuple[Cluster, list[int]]]:
    """Yields a cluster with a password, and its ports for Sentinel clients."""
    secret = Path(temp_folder(), "secret")
    secret.touch(0o600)
    secret.write_text("a secret of this test alone\n")
    with Cluster(0, ranges=4, args=["--requirepass", PASSWORD, "--cluster-secret-file", secret], settle=False) as cluster:
        for _ in range(3):
            node = cluster.add(start=False)
            node.http = functools.partial(node.http, headers={"Authorization": "Bearer " + PASSWORD})
            if sentinel_port:
                node.addresses["--sentinel-listen"] = "127.0.0.1:0"
                node.addresses["--sentinel-listen"] = node.start().ready["sentinel"]
            else:
                node.start()
        cluster.settle()
        yield cluster, [int(node.ready["sentinel" if sentinel_port else "resp"].rpartition(":")[2]) for node in cluster]


def current_redis_py() -> list[str]:
    """Returns the folder with a newer redis-py than Debian's, if there is one. The long run takes it from conda-forge."""
    if not os.environ.get("REDIS_PY"):
        skip_part("REDIS_PY names no folder with a current redis-py")
        return []
    return [os.environ["REDIS_PY"]]


def log_in(port: int) -> Client:
    client = Client(port)
    client.must("AUTH", PASSWORD)
    return client


def master_of(cluster: Cluster) -> ClusterNode:
    with log_in(cluster.running()[0].resp_port) as client:
        port = int(client.must("SENTINEL", "get-master-addr-by-name", "mymaster")[1])
    return next(node for node in cluster if node.resp_port == port)


def check_all_go_on(running: list[Program], what: str, seconds: float) -> None:
    """Each role must handle an item whose write begins after this call."""
    began = time.monotonic()
    waiting = {(program, verb): program.last("wrote") + 2 for program in running for verb in VERBS}
    delays: dict[str, dict[str, float]] = {program.name: {} for program in running}
    while waiting and time.monotonic() < began + PATIENCE:
        time.sleep(0.05)
        for (program, verb), number in list(waiting.items()):
            if program.last(verb) >= number:
                del waiting[program, verb]
                delays[program.name][verb] = round(time.monotonic() - began, 1)
    print(what + ":", ", ".join(f"{name} {max(each.values(), default=0)} s" for name, each in delays.items()), flush=True)
    check(not waiting, what, "has stopped", [(program.name, verb, program.errors()[-3:]) for program, verb in waiting])
    late = {name: each for name, each in delays.items() if max(each.values(), default=0) > seconds}
    in_time(not late, f"{what} has stopped clients for more than {seconds} s:", late)


def kill(cluster: Cluster, running: list[Program]) -> None:
    master = master_of(cluster)
    master.kill9()
    check_all_go_on(running, "a kill of " + master.name, STOP_SECONDS)
    master.start()
    cluster.settle()


def freeze(cluster: Cluster, running: list[Program]) -> None:
    master = master_of(cluster)
    master.freeze()
    check_all_go_on(running, "a freeze of " + master.name, HANG_SECONDS)
    master.thaw()
    cluster.settle()
    check_all_go_on(running, "the return of " + master.name, STOP_SECONDS)


def roll(cluster: Cluster, running: list[Program]) -> None:
    for node in cluster:
        check(node.term() == 0, node.stderr())
        check_all_go_on(running, "a stop of " + node.name, STOP_SECONDS)
        node.start()
        cluster.settle()


def check_faults(cluster: Cluster, running: list[Program], faults: tuple = (kill, freeze, roll)) -> None:
    for program in running:
        eventually(lambda: all(map(program.last, VERBS)) or program.errors(), what=program.name + " works")
    check_all_go_on(running, "the start", PATIENCE)
    for fault in faults:
        fault(cluster, running)
    with log_in(cluster[0].resp_port) as client:
        for program in running:
            written = set(program.numbers("wrote"))
            stored = {int(item) for key in (":queue", ":taken") for item in client.must("LRANGE", program.name + key, 0, -1)}
            check(written <= stored, program.name, "has lost", sorted(written - stored))


def check_libraries(sentinel_port: bool, first: int, faults: tuple = (kill, freeze, roll)) -> None:
    """`first` is the node whose Sentinel the clients ask first. Node 0 begins as the master."""
    if not RUNNABLE:
        skip("no library is installed")
    with three_nodes(sentinel_port) as (cluster, ports), contextlib.ExitStack() as stack:
        ports = ports[first:] + ports[:first]
        running = [Program(name).start(stack, ports, "failover/" + name) for name in RUNNABLE]
        for library in current_redis_py() if has_label("long") else []:
            running.append(Program("current-redis-py").start(stack, ports, "failover/redis-py", PYTHONPATH=library))
        check_faults(cluster, running, faults)


def test_a_kill() -> None:
    check_libraries(sentinel_port=True, first=0, faults=(kill,))


@labels("long", "serial")
def test_the_master_is_the_first_sentinel() -> None:
    check_libraries(sentinel_port=True, first=0)


@labels("long", "serial")
def test_another_node_is_the_first_sentinel() -> None:
    """A client whose Sentinel survives has to hear of the change."""
    check_libraries(sentinel_port=True, first=2)


@labels("long", "serial")
def test_the_resp_ports_as_sentinels() -> None:
    check_libraries(sentinel_port=False, first=2)


def test_the_manual_has_the_lines_that_run() -> None:
    manual = Path(SOURCE, "docs", "LIBRARIES.md").read_text()
    for name in NAMES:
        block = re.search(rf"\(\.\./tests/apps/failover/{name}\)[^`]*(?:`[^`]+`[^`]*)*?```\w+\n(.*?)```", manual, re.S)
        check(block, "LIBRARIES.md has no lines for", name)
        check(block[1] in Path(programs.HERE, "failover", name).read_text(), name, "runs other lines than", block[1])


if __name__ == "__main__":
    RUNNABLE = programs.runnable(NAMES)  # first: a cluster has a network of its own, without registries
    main()
