#!/usr/bin/env python3
"""Models of the Sentinel clients that the tests cannot install: Jedis, Lettuce, Redisson, StackExchange.Redis and go-redis.

Each sends the commands that were recorded from the version it names, demands of the replies what that version demands, and
learns of a new master only in the way that it does. The models run through the faults of failover.py."""

import contextlib
import itertools
import os
import random
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import KNOWN_ERRORS, Cluster  # noqa: E402
from failover import PASSWORD, Program, check_faults, current_redis_py, freeze, kill, log_in, roll, three_nodes  # noqa: E402
from lib import PATIENCE, Client, ConnectionLost, RespError, check, eventually, labels, main  # noqa: E402

TIMEOUT = 2  # seconds, as in LIBRARIES.md
AUTH = "AUTH " + PASSWORD
HELLO = "HELLO 3 AUTH default " + PASSWORD
ASK = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"
BROKEN = (OSError, ConnectionLost)


def dial(port: int, *commands: str) -> tuple[Client, list[Any]]:
    """Connects, and sends the commands as one pipeline."""
    client = Client(port, timeout=TIMEOUT)
    return client, client.pipeline(command.split() for command in commands)


def dial_strictly(port: int, *commands: str) -> tuple[Client, list[Any]]:
    client, replies = dial(port, *commands)
    check(not any(isinstance(reply, RespError) for reply in replies), commands, replies)
    return client, replies


def port_of(address: list[bytes]) -> int:
    check(len(address) == 2 and address[0] == b"127.0.0.1", address)
    return int(address[1])


def instances(reply: list[Any]) -> dict[int, bytes]:
    """Returns the flags by port, from a list of replicas or Sentinels in RESP2 or RESP3."""
    maps = [each if isinstance(each, dict) else dict(zip(each[::2], each[1::2])) for each in reply]
    return {port_of([each[b"ip"], each[b"port"]]): each[b"flags"] for each in maps}


def first_that_answers(ports: list[int], work: Callable[[int], Any]) -> Any:
    for port in ports:
        with contextlib.suppress(*BROKEN):
            return work(port)
    raise ConnectionLost("no node answers")


class Model(Program):
    """Runs the three roles in threads. A subclass has discover(), which runs once, and connect()."""

    def __init__(self, sentinels: list[int], stopping: threading.Event) -> None:
        super().__init__(type(self).__name__)
        self.sentinels = list(sentinels)
        self.stopping = stopping
        self.threads: list[threading.Thread] = []
        self.numbers_to_write = itertools.count(1)

    @contextlib.contextmanager
    def running(self) -> Iterator["Model"]:
        try:
            self.discover()
            for role in self.write, self.consume, self.subscribe:
                self.repeat(role)
            yield self
        finally:
            self.stopping.set()
            for thread in self.threads:
                thread.join()

    def discover(self) -> None:
        """Does nothing for a client that asks only when it connects."""

    def connect(self) -> Client:
        raise NotImplementedError

    def repeat(self, work: Callable[[], None], pause: float = 0.1) -> None:
        def run() -> None:
            while not self.stopping.is_set():
                try:
                    work()
                except (*BROKEN, RespError) as error:
                    check(not isinstance(error, RespError) or error.word in KNOWN_ERRORS, self.name, error)
                    self.say("error", error)
                self.stopping.wait(pause)

        self.threads.append(threading.Thread(target=run, daemon=True))
        self.threads[-1].start()

    def say(self, verb: str, what: object) -> None:
        with self.log.open("a") as log:
            log.write(f"{verb} {what}\n")

    def write(self) -> None:
        with self.connect() as client:
            while not self.stopping.wait(0.05):
                number = next(self.numbers_to_write)
                client.must_all([("LPUSH", self.name + ":queue", number), ("PUBLISH", self.name + ":news", number)])
                self.say("wrote", number)

    def consume(self) -> None:
        with self.connect() as client:
            while not self.stopping.is_set():
                if item := client.must("BRPOPLPUSH", self.name + ":queue", self.name + ":taken", 1):
                    self.say("took", int(item))

    def subscribe(self) -> None:
        with self.connect() as client:
            client.must("SUBSCRIBE", self.name + ":news")
            while not self.stopping.is_set():
                self.say("heard", int(client.read()[2]))


class Jedis(Model):
    """7.5.3. It dials the master that it knows until +switch-master names another. It asks a Sentinel again only after it
    has lost that Sentinel, 5 s later."""

    HANDSHAKE = AUTH, "CLIENT SETINFO LIB-NAME jedis", "CLIENT SETINFO LIB-VER 7.5.3"

    def discover(self) -> None:
        masters = {port_of(dial_strictly(port, *self.HANDSHAKE, ASK)[1][-1]) for port in self.sentinels}
        check(len(masters) == 1, "it would follow the Sentinel that answers last", masters)
        (self.master,) = masters
        for port in self.sentinels:
            self.repeat(lambda port=port: self.listen(port), pause=5)

    def listen(self, port: int) -> None:
        client, replies = dial_strictly(port, *self.HANDSHAKE, ASK)
        self.master = port_of(replies[-1])
        client.must("SUBSCRIBE", "+switch-master")
        client.socket.settimeout(0.2)
        while not self.stopping.is_set():
            with contextlib.suppress(TimeoutError):
                name, _, _, *address = client.read()[2].split(b" ")
                if name == b"mymaster":
                    self.master = port_of(address)

    def connect(self) -> Client:
        return dial_strictly(self.master, *self.HANDSHAKE)[0]


class Lettuce(Model):
    """7.7.0. It asks the Sentinels in their order whenever it connects, and listens to none."""

    def open(self, port: int, *commands: str) -> tuple[Client, list[Any]]:
        client, (hello, *replies) = dial(port, HELLO, "CLIENT SETINFO lib-name Lettuce",
                                         "CLIENT MAINT_NOTIFICATIONS on moving-endpoint-type internal-ip", *commands)
        check(isinstance(hello[b"id"], int) and {b"version", b"mode"} <= hello.keys(), hello)
        return client, replies[2:]  # it ignores errors of the two before

    def connect(self) -> Client:
        return self.open(first_that_answers(self.sentinels, lambda port: port_of(self.open(port, ASK)[1][0])))[0]


class Redisson(Model):
    """3.52.0. It polls the Sentinels in a random order each second (here more often), and takes a new answer for a failover."""

    def discover(self) -> None:
        check(dial(self.sentinels[0], "PING")[1][0].word == "NOAUTH", "only after this error does it log in to Sentinels")
        self.masters: list[int] = []
        self.polls = 0
        self.repeat(lambda: first_that_answers(random.sample(self.sentinels, len(self.sentinels)), self.poll))
        eventually(lambda: self.polls > 10)
        check(len(self.masters) == 1, "the master of a healthy cluster has changed", self.masters)

    def poll(self, port: int) -> None:
        _, (*_, address, sentinels, replicas) = dial_strictly(
            port, AUTH, "PING", ASK, "SENTINEL SENTINELS mymaster", "SENTINEL SLAVES mymaster")
        check({port, *instances(sentinels)} == set(self.sentinels), "it drops the Sentinels that are not listed", sentinels)
        check(all(b"disconnected" in flags for flags in instances(replicas).values()), "it would read from other nodes", replicas)
        if self.masters[-1:] != [port_of(address)]:
            self.masters.append(port_of(address))
        self.polls += 1

    def connect(self) -> Client:
        return dial_strictly(self.masters[-1], AUTH, "PING")[0]


class GoRedis(Model):
    """9.22.0. It asks the Sentinel that answered last whenever it connects, and adds the Sentinels which that one lists."""

    HANDSHAKE = HELLO, "client setinfo LIB-NAME go-redis(,go1.26.3)", "client setinfo LIB-VER 9.22.0"

    def discover(self) -> None:
        first = self.sentinels[0]
        self.sentinels = [first, *instances(dial_strictly(first, *self.HANDSHAKE, "sentinel sentinels mymaster")[1][-1])]
        listener, _ = dial_strictly(first, *self.HANDSHAKE, "subscribe +switch-master +replica-reconf-done")
        check(listener.read() == [b"subscribe", b"+replica-reconf-done", 2] and listener.cmd("ping") == "PONG")

    def ask(self, port: int) -> int:
        master = port_of(dial_strictly(port, *self.HANDSHAKE, ASK)[1][-1])
        self.sentinels = sorted(self.sentinels, key=lambda other: other != port)
        return master

    def connect(self) -> Client:
        return dial_strictly(first_that_answers(self.sentinels, self.ask), *self.HANDSHAKE)[0]


class StackExchangeWithAllNodes(Model):
    """3.1.31, given the RESP ports. All of them say role:master, so it uses the first one that answers."""

    PROTOCOL = ["HELLO 3"]
    NAMES = ["CLIENT SETNAME host(SE.Redis-v3.1.31.0)", "CLIENT SETINFO lib-name SE.Redis", "CLIENT SETINFO lib-ver 3.1.31.0"]

    def discover(self) -> None:
        self.nodes = self.sentinels

    def open(self, port: int) -> Client:
        client, (*before, replication, server, nodes, tie_breaker, echo) = dial(
            port, AUTH, *self.PROTOCOL, *self.NAMES, "CLIENT ID", "CONFIG GET replica-read-only", "CONFIG GET databases",
            "SENTINEL MASTERS", "INFO replication", "INFO server", "CLUSTER NODES", "GET __Booksleeve_TieBreak", "ECHO tracer")
        check(not any(isinstance(reply, RespError) for reply in before[:-1]) and echo == b"tracer", before, echo)
        check(b"role:master" in replication and b"redis_mode:standalone" in server, "it writes only to a standalone master")
        check(isinstance(nodes, RespError), "it would refuse commands with keys of several slots", nodes)
        check(tie_breaker is None or tie_breaker.word in KNOWN_ERRORS, tie_breaker)
        return client

    def connect(self) -> Client:
        return first_that_answers(self.nodes, self.open)


class StackExchange(StackExchangeWithAllNodes):
    """3.1.31 with a serviceName. It connects to the master and to all replicas, whatever their flags, and then goes on as
    if it had been given these."""

    def discover(self) -> None:
        for port in self.sentinels:
            client, (*_, server, _, address, replicas, sentinels) = dial_strictly(
                port, AUTH, *self.PROTOCOL, "SENTINEL MASTERS", "INFO replication", "INFO server", "PING", ASK,
                "SENTINEL REPLICAS mymaster", "SENTINEL SENTINELS mymaster")
            check(b"redis_mode:sentinel" in server, "The ConnectionMultiplexer is not a Sentinel connection")
            check({port, *instances(sentinels)} == set(self.sentinels), sentinels)
            client.must_all(("SUBSCRIBE", channel) for channel in ("__Booksleeve_MasterChanged", "+switch-master", "+sentinel"))
            self.nodes = [port_of(address), *instances(replicas)]
        check(self.open(self.nodes[0]).cmd("ROLE")[0] == b"master")


class OlderStackExchange(StackExchange):
    """2.6.122, which speaks RESP2. Versions before it send no lib-name, so this model sends none."""

    PROTOCOL = []
    NAMES = ["CLIENT SETNAME host(SE.Redis-v2.6.122.0)"]


def check_models(sentinel_port: bool, faults: tuple) -> None:
    models = [Jedis, Lettuce, Redisson, GoRedis] + ([StackExchange, OlderStackExchange] if sentinel_port else [])
    with three_nodes(sentinel_port) as (cluster, ports), contextlib.ExitStack() as stack:
        stopping = threading.Event()
        running = [stack.enter_context(model(ports, stopping).running()) for model in models]
        running.append(stack.enter_context(StackExchangeWithAllNodes([node.resp_port for node in cluster], stopping).running()))
        check_faults(cluster, running, faults)


def test_a_kill() -> None:
    check_models(sentinel_port=True, faults=(kill,))


@labels("long", "serial")
def test_the_sentinel_ports() -> None:
    check_models(sentinel_port=True, faults=(kill, freeze, roll))


@labels("long", "serial")
def test_the_resp_ports_as_sentinels() -> None:
    check_models(sentinel_port=False, faults=(kill, freeze, roll))


def check_cache_of_jedis(cluster: Cluster) -> None:
    for node, other in itertools.permutations(cluster, 2):
        cache, (hello, *_) = dial_strictly(node.resp_port, HELLO, *Jedis.HANDSHAKE[1:], "CLIENT TRACKING ON", "GET cached")
        version = [int(part) for part in hello[b"version"].split(b".")]
        check(hello[b"server"] == b"redis" and version >= [7, 4], "Jedis would refuse to cache", hello)
        cache.socket.settimeout(PATIENCE)
        log_in(other.resp_port).must("INCR", "cached")
        check(cache.read() == [b"invalidate", [b"cached"]])


@labels("long")
def test_client_side_caches() -> None:
    with three_nodes(sentinel_port=False) as (cluster, ports):
        check_cache_of_jedis(cluster)
        for library in current_redis_py():
            process = programs.start("caches/redis-py", *ports, environment={"PASSWORD": PASSWORD, "PYTHONPATH": library},
                                     stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            output = process.communicate()[0]
            check(process.returncode == 0, output)


if __name__ == "__main__":
    programs.prepare()  # first: a cluster has a network of its own, without registries
    main()
