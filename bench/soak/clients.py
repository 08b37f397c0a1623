"""The soak's clients. Each knows what it was acknowledged, and checks that the cluster still has it."""

import contextlib
import hashlib
import random
import threading
import time
from collections.abc import Sequence
from typing import Any

from bench.runner.client import Client
from bench.runner.lab import Failure

SESSIONS, QUEUE, SCORES, PRODUCTS = 0, 1, 2, 3  # buckets
STALL_SECONDS = 5
CLIENTS = 16
COMMANDS_A_STEP, READS_A_STEP = 6, 2
SESSION_BYTES = 1000
SESSION_SECONDS, VISIT_SECONDS = 86400, 60
BITS = 1 << 29
BATCH = 200

Command = Sequence[object]


def session_key(number: int) -> str:
    return "session:" + hashlib.blake2s(b"%d" % number, digest_size=12).hexdigest()


def session_value(number: int, version: int) -> str:
    head = f'{{"user":{number},"version":{version},"cart":"'
    return (head + hashlib.shake_128(head.encode()).hexdigest(SESSION_BYTES // 2))[:SESSION_BYTES - 2] + '"}'


def store_session(number: int, version: int) -> Command:
    return "SET", session_key(number), session_value(number, version), "EX", SESSION_SECONDS


def connect(node: Any, bucket: object) -> Any:
    client = Client(node.resp)
    client.ask("SELECT", bucket)
    return client


def scores_of(client: Any, number: int, below: int = 10**9) -> int:
    """Counts the members that a client has added in its steps before `below`."""
    return int(client.ask("ZCOUNT", "board", number * 10**9, f"({number * 10**9 + below}"))


class State:
    """What the clients and the operator share."""

    def __init__(self, nodes: list[Any]) -> None:
        self.nodes = nodes
        self.down: set[str] = set()  # nodes that the operator has stopped, or is about to
        self.sessions = 0  # those with lower numbers are stored
        self.versions: dict[int, int] = {}  # of the renewed ones
        self.failures: list[str] = []
        self.ends = threading.Event()

    def fill(self, sessions: int) -> None:
        with connect(self.nodes[0], SESSIONS) as client:
            while self.sessions < sessions and not self.failures:
                end = min(self.sessions + 5 * BATCH, sessions)
                client.pipeline(store_session(number, 0) for number in range(self.sessions, end))
                self.sessions = end

    def verify_sessions(self, node: Any, numbers: range) -> None:
        with connect(node, SESSIONS) as client:
            for first in range(0, len(numbers), BATCH):
                batch = numbers[first:first + BATCH]
                for number, value in zip(batch, client.pipeline(("GET", session_key(number)) for number in batch)):
                    self.check_session(number, value)

    def check_session(self, number: int, value: bytes | None) -> None:
        version = self.versions.get(number, 0)
        if value != session_value(number, version).encode():
            raise Failure(f"session {number} should have version {version}, but is {value!r:.60}")


class PacedClient(threading.Thread):
    """Makes steps at a fixed rate.

    An error reply or a broken connection fails the soak, unless the operator is stopping that node. The step is then
    repeated at another node; its writes are idempotent."""

    def __init__(self, state: State, number: int, steps_a_second: float) -> None:
        super().__init__(daemon=True)
        self.state, self.number, self.period = state, number, 1 / steps_a_second
        self.steps = 0  # acknowledged
        self.latencies: list[tuple[float, float]] = []  # when a step was due, and how much later it ended
        self.node: Any = None
        self.connections: dict[int, Any] = {}

    def disconnect(self) -> None:
        while self.connections:
            with contextlib.suppress(OSError):
                self.connections.popitem()[1].__exit__()

    def send(self, bucket: int, *commands: Command) -> Any:
        nodes = self.state.nodes
        while True:
            turn = self.number % len(nodes)
            wanted = next(node for node in nodes[turn:] + nodes[:turn] if node.name not in self.state.down)
            # a client stays with a node that is being stopped, so that the stop meets commands in flight
            if self.node is not wanted and not (self.connections and self.node.name in self.state.down):
                self.disconnect()
                self.node = wanted
            try:
                if bucket not in self.connections:
                    self.connections[bucket] = connect(self.node, bucket)
                return self.connections[bucket].pipeline(commands, nested=True)
            except (OSError, Failure):
                if self.node.name not in self.state.down:
                    raise
                self.disconnect()

    def step(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        due = time.monotonic() + random.random() * self.period
        try:
            while not self.state.ends.wait(due - time.monotonic()):
                self.step()
                self.steps += 1
                now = time.monotonic()
                self.latencies.append((due, now - due))
                due = max(due + self.period, now - 1)  # it makes up for at most a second
        except (OSError, Failure) as error:
            self.state.failures.append(f"{type(self).__name__} {self.number} of {self.node and self.node.name}: {error!r}")
        finally:
            self.disconnect()


class Shopper(PacedClient):
    """A step reads and renews a session, stores one for a minute, adds a score and sets a bit."""

    def step(self) -> None:
        state = self.state
        session = random.randrange(self.number, state.sessions, CLIENTS)
        version = state.versions.get(session, 0) + 1
        value, left = self.send(SESSIONS, ("GET", session_key(session)), ("TTL", session_key(session)))
        state.check_session(session, value)
        if not 0 < int(left) <= SESSION_SECONDS:
            raise Failure(f"session {session} has the TTL {int(left)}")
        visit = "SET", f"visit:{self.number}:{self.steps}", value.decode(), "EX", VISIT_SECONDS
        self.send(SESSIONS, store_session(session, version), visit)
        state.versions[session] = version
        index = self.steps * CLIENTS + self.number
        bit = index * 2654435761 % BITS  # no two steps share one
        self.send(SCORES, ("ZADD", "board", self.number * 10**9 + self.steps, f"game:{index}"), ("SETBIT", "seen", bit, 1))
