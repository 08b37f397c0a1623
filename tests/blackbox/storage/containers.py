#!/usr/bin/env python3
"""Three nodes in real memory cgroups of 256 MiB, under large values from 300 clients. The kernel kills none of them."""

import collections
import concurrent.futures
import contextlib
import os
import random
import re
import sys
import time
from collections.abc import Callable, Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster, ClusterNode, number  # noqa: E402
from lib import Client, ConnectionLost, check, eventually, expect_outage, main, skip, take_seed  # noqa: E402

TEST_LABELS = ["long", "serial", "disk"]  # files on tmpfs would count as the containers' memory

LIMIT = 256 << 20
MEGABYTES = (1, 2, 3, 5, 8, 12, 16, 17, 23, 30)
EXPORT_EVERY = int(number("EXPORT_EVERY", 3))  # of the clients; a cluster makes one export at a time, in about a second
NOISE = memoryview(os.urandom(31_000_000))


class Cgroup:
    """A child of this process's memory cgroup, of version 1 or 2, without swap."""

    def __init__(self, name: str) -> None:
        with open("/proc/self/cgroup", encoding="ascii") as file:
            own = dict(line.strip().split(":", 2)[1:] for line in file)
        self.is_v1 = "memory" in own
        parent = "/sys/fs/cgroup/memory" + own["memory"] if self.is_v1 else "/sys/fs/cgroup" + own.get("", "")
        if not self.is_v1 and own.get("") != "/":
            parent = os.path.dirname(parent)  # a group with processes gives its children no controller
        self.path = f"{parent}/duramen-test-{os.getpid()}-{name}"
        self.wrapper = ("sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', self.path)

    def write(self, name: str, value: int) -> None:
        with open(os.open(f"{self.path}/{name}", os.O_WRONLY), "w", encoding="ascii") as file:
            file.write(str(value))

    def figure(self, name: str, field: str) -> int:
        with open(f"{self.path}/{name}", encoding="ascii") as file:
            return int(re.findall(rf"^{field} (\d+)", file.read(), re.MULTILINE)[0])

    def anonymous_mib(self) -> int:
        return self.figure("memory.stat", "rss" if self.is_v1 else "anon") >> 20

    def kills(self) -> int:
        return self.figure("memory.oom_control" if self.is_v1 else "memory.events", "oom_kill")


@contextlib.contextmanager
def cgroup(name: str) -> Iterator[Cgroup]:
    group = Cgroup(name)
    try:
        try:
            os.mkdir(group.path)
            group.write("memory.limit_in_bytes" if group.is_v1 else "memory.max", LIMIT)
        except OSError as error:
            skip(f"needs root and a memory cgroup: {error}")
        with contextlib.suppress(FileNotFoundError):
            group.write(*(("memory.swappiness", 0) if group.is_v1 else ("memory.swap.max", 0)))
        yield group
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.rmdir(group.path)


def value_of(megabytes: int) -> memoryview:
    return NOISE[megabytes:][:megabytes * 1_000_000]


class Caller:
    """A client that keeps no copy of a value. Each operation returns None, or the error after which it is tried again."""

    def __init__(self, node: ClusterNode) -> None:
        self.node = node
        self.client: Client = node.client(300)
        self.file = self.client.socket.makefile("rb")

    def close(self) -> None:
        self.file.close()
        self.client.close()

    def ask(self, *command: str | memoryview) -> bytes:
        """Returns the first line of the reply."""
        self.client.socket.sendall(b"*%d\r\n" % len(command))
        for argument in command:
            data = argument.encode() if isinstance(argument, str) else argument
            for part in (b"$%d\r\n" % len(data), data, b"\r\n"):
                self.client.socket.sendall(part)
        line = self.file.readline()
        if not line:
            raise ConnectionLost("the node has closed the connection")
        return line

    def store(self, *command: str | memoryview) -> bytes | None:
        line = self.ask(*command)
        return None if line == b"+OK\r\n" else line

    def fetch(self, megabytes: int, *command: str) -> bytes | None:
        line, value = self.ask(*command), value_of(megabytes)
        if line.startswith(b"-"):
            return line
        check(line == b"$%d\r\n" % len(value), command, line)
        for at in range(0, len(value), 1 << 18):
            expected = value[at:at + (1 << 18)].tobytes()
            check(self.file.read(len(expected)) == expected, "a wrong value", command, at)
        self.file.readline()
        return None

    def write(self, megabytes: int) -> bytes | None:
        return self.store("SET", f"v{megabytes}", value_of(megabytes))

    def read(self, megabytes: int) -> bytes | None:
        return self.fetch(megabytes, "GET", f"v{megabytes}")

    def script_write(self, megabytes: int) -> bytes | None:
        return self.store("EVAL", "return redis.call('set', KEYS[1], ARGV[1])", "1", f"v{megabytes}", value_of(megabytes))

    def script_read(self, megabytes: int) -> bytes | None:
        return self.fetch(megabytes, "EVAL", "return redis.call('get', KEYS[1])", "1", f"v{megabytes}")

    def export(self, _: int) -> bytes | None:
        with contextlib.closing(Caller(self.node)) as other:
            line = other.store("REPLCONF", "rdb-only", "1") or other.ask("SYNC")
            if not line.startswith(b"$EOF:"):
                return line
            size, tail = 0, b""
            while tail != line[5:-2]:
                piece = other.file.read1(1 << 18)
                if not piece:
                    return b"the export was cut off"
                size, tail = size + len(piece), (tail + piece[-40:])[-40:]
            check(size > sum(MEGABYTES) * 1_000_000, "an export lacks values", size)
        return None


Operation = Callable[[Caller, int], bytes | None]


def complete(node: ClusterNode, operations: list[tuple[Operation, int]]) -> list[bytes]:
    """Returns the errors on the way."""
    errors: list[bytes] = []
    with contextlib.closing(Caller(node)) as caller:
        for operation, megabytes in operations:
            while (error := operation(caller, megabytes)) is not None:
                check(re.match(rb"-(TRYAGAIN|OOM|ERR .*client-memory|UNKNOWN|CLUSTERDOWN|BUSY)|the export", error), error)
                errors.append(re.sub(rb"\d+", b"N", error.strip()))
                time.sleep(0.5)
    return errors


def run_load(entries: int, clients: int) -> None:
    """The clients are shared by `entries` nodes: the followers first, then the leader."""
    dice = random.Random(take_seed())
    expect_outage()  # three nodes and the clients may share two CPUs
    with contextlib.ExitStack() as stack:
        groups = [stack.enter_context(cgroup(f"n{i + 1}")) for i in range(3)]
        wrappers = {i: group.wrapper for i, group in enumerate(groups)}
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(clients))
        cluster = stack.enter_context(Cluster(3, args=KEEP_LEADER, wrappers=wrappers))
        eventually(lambda: cluster[2].run("leader", "transfer", "n3").code == 0, what="n3 leads")
        complete(cluster[0], [(Caller.write, megabytes) for megabytes in MEGABYTES])
        began, started = time.monotonic(), []
        for i in range(clients):
            kinds: list[Operation] = [Caller.read, Caller.script_read, Caller.write if i % 2 else Caller.script_write]
            if i % EXPORT_EVERY == 0:
                kinds.append(Caller.export)
            dice.shuffle(kinds)
            started.append(pool.submit(complete, cluster[i % entries], [(k, dice.choice(MEGABYTES)) for k in kinds]))
        peaks = [0, 0, 0]
        while concurrent.futures.wait(started, 0.02).not_done and all(node.alive() for node in cluster):
            peaks = [max(peak, group.anonymous_mib()) for peak, group in zip(peaks, groups)]
        print(f"{time.monotonic() - began:.0f} s; peaks of the followers and the leader: {peaks} MiB", flush=True)
        check([group.kills() for group in groups] == [0, 0, 0], "kills", [group.kills() for group in groups])
        for error, count in collections.Counter(error for one in started for error in one.result()).items():
            print(f"{count} retries after {error.decode()}")


def test_clients_of_a_follower() -> None:
    run_load(1, int(number("CLIENTS", 300)))


def test_clients_of_all_nodes() -> None:
    run_load(3, int(number("CLIENTS", 150)))


if __name__ == "__main__":
    main()
