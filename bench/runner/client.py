"""A RESP client for preparing rows and for loads that count instead of timing."""

import socket
from collections.abc import Iterable, Sequence
from typing import Any, Self

from bench.runner.lab import Failure


def encode(*words: object) -> bytes:
    encoded = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(encoded) + b"".join([b"$%d\r\n%s\r\n" % (len(word), word) for word in encoded])


class Client:
    """Only read_nested() and a nested pipeline take arrays. An error reply raises Failure."""

    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=600)
        self.replies = self.socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.replies.close()
        self.socket.close()

    def read(self) -> bytes | None:
        line = self.replies.readline()
        if line[:1] not in (b"+", b":", b"$"):
            raise Failure(f"unexpected reply: {line!r}")
        if line[:1] != b"$":
            return line[1:-2]
        return None if int(line[1:]) < 0 else self.replies.read(int(line[1:]) + 2)[:-2]

    def read_nested(self) -> Any:
        if self.replies.peek(1)[:1] != b"*":
            return self.read()
        return [self.read_nested() for _ in range(int(self.replies.readline()[1:]))]

    def pipeline(self, commands: Iterable[Sequence[object]], nested: bool = False) -> list[Any]:
        encoded = [encode(*command) for command in commands]
        self.socket.sendall(b"".join(encoded))
        return [self.read_nested() if nested else self.read() for _ in encoded]

    def ask(self, *words: object) -> bytes:
        return self.pipeline([words])[0] or b""


def ask(address: str, *words: object) -> bytes:
    """Runs one command on a connection of its own."""
    with Client(address) as client:
        return client.ask(*words)
