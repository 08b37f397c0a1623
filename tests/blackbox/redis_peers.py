"""For the tests of import, follow and export: servers of Redis or Valkey, a follower's process, and the content of either side.

The servers are Debian's redis-server, valkey-server if there is one, and the programs that PEERS names (separated by spaces)."""

import collections
import contextlib
import json
import os
import random
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from lib import DURAMEN, SOURCE, Client, ConnectionLost, Node, RespError, Result, check, eventually, run, temp_folder

PEERS = ["redis-server"] + ["valkey-server"] * bool(shutil.which("valkey-server")) + os.environ.get("PEERS", "").split()
GOLDEN = [os.path.join(SOURCE, "tests", "golden", "redis", name) for name in ("redis-7.0", "redis-8.8", "valkey-9.1")]
SMALL = ["--memory", "64MiB", "--log-bytes", "256MiB"]
RECENT_PORTS: collections.deque[int] = collections.deque(maxlen=100)


def free_port() -> int:
    """The kernel may offer a port again that an earlier caller has not bound yet."""
    while True:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = int(free.getsockname()[1])
        if port not in RECENT_PORTS:
            RECENT_PORTS.append(port)
            return port


class Peer:
    """A server that is killed at the end of its `with` block. `rdb` is a file to start on."""

    def __init__(self, *flags: object, program: str = PEERS[0], rdb: str | None = None) -> None:
        self.port, self.folder = free_port(), temp_folder()
        self.url, self.rdb = f"redis://127.0.0.1:{self.port}", os.path.join(self.folder, "dump.rdb")
        if rdb is not None:
            shutil.copy(rdb, self.rdb)
        self.process = subprocess.Popen(
            [program, "--bind", "127.0.0.1", "--port", str(self.port), "--save", "", "--dir", self.folder, "--logfile", "log",
             "--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes", "--sanitize-dump-payload", "yes", *map(str, flags)])
        try:
            self.client: Client = eventually(self._connect, 120, program + " serves")
        except BaseException:
            self.__exit__()
            raise

    def _connect(self) -> Client | None:
        if self.process.poll() is not None:
            check(False, "the server has ended", read(os.path.join(self.folder, "log"))[-1000:])
        with contextlib.suppress(OSError, ConnectionLost):
            client = Client(self.port)
            return client if client.cmd("PING") == "PONG" else None
        return None

    def __enter__(self) -> "Peer":
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def info(self, name: str) -> str:
        return str(self.client.must("INFO").decode().split(f"\n{name}:")[1].split("\r")[0])

    def save(self) -> str:
        self.client.must("SAVE")
        return self.rdb


class Background:
    """`duramen ARGUMENTS`, killed at the end of its `with` block."""

    def __init__(self, node: Node, *arguments: object) -> None:
        self.command = [DURAMEN, *map(str, arguments), "--node", node.http_address]
        self.log = os.path.join(temp_folder(), "log")
        self.start()

    def start(self) -> None:
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def __enter__(self) -> "Background":
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def ends(self, code: int, text: str) -> None:
        check(self.process.wait(60) == code and text.encode() in read(self.log), self.process.returncode, read(self.log))

    def until(self, condition: Any, what: str) -> None:
        def holds() -> Any:
            check(self.process.poll() is None, "it has ended", read(self.log))
            return condition()

        eventually(holds, 120, what)

    def catch_up(self, peer: Peer) -> None:
        """The follower acknowledges only what is committed. A write before the source's first replica has no offset to wait for."""
        for _ in range(2):
            peer.client.must("SET", "marker", random.getrandbits(60))
            self.until(lambda: peer.client.must("WAIT", 1, 200) >= 1, "the follower catches up")


def shipped(backup: Background, node: Node) -> float:
    """Waits until the present state can be restored, and returns a time that gives it."""
    def is_restorable() -> bool:
        asked = time.time()
        return bool(asked - json.loads(node.http("GET", "/status")[2]).get("backup_restorable_age_ms", 1e12) / 1000 > since)

    for _ in range(2):  # the first cut may have been under way
        since = time.time()
        backup.until(is_restorable, "the backup catches up")
    return time.time()


def read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def written(data: bytes = b"") -> str:
    path = os.path.join(temp_folder(), "file")
    with open(path, "wb") as file:
        file.write(data)
    return path


def library(name: str, function: str, table: str = "redis") -> str:
    """Its one function returns the library's name."""
    return f"#!lua name={name}\n{table}.register_function('{function}', function() return '{name}' end)"


def duramen(node: Node, *arguments: object, code: int = 0, says: str = "", stdin: bytes | None = None) -> Result:
    result: Result = run(*arguments, "--node", node.http_address, stdin=stdin, timeout=900)
    check(result.code == code and says in result.out + result.err, arguments, result)
    return result


def refused(reply: object, word: str) -> bool:
    return isinstance(reply, RespError) and reply.word == word


def plain(reply: Any) -> Any:
    if isinstance(reply, (list, tuple)):
        return [plain(each) for each in reply]
    try:
        return reply.decode() if isinstance(reply, bytes) else reply
    except UnicodeDecodeError:
        return {"hex": reply.hex()}


def pairs(flat: list[Any]) -> list[tuple[Any, Any]]:
    return list(zip(flat[::2], flat[1::2]))


def _stream(client: Client, key: bytes) -> dict[str, Any]:
    info = dict(pairs(plain(client.must("XINFO", "STREAM", key, "FULL", "COUNT", 0))))
    groups = [{"name": group["name"], "last_delivered": group["last-delivered-id"], "consumers": [each[1] for each in group["consumers"]],
               "pending": [{"id": each[0], "consumer": each[1], "deliveries": each[3]} for each in group["pending"]]}
              for group in map(dict, map(pairs, info["groups"]))]
    return {"entries": info["entries"], "last_id": info["last-generated-id"], "entries_added": info["entries-added"], "groups": groups}


def _fields(client: Client, key: bytes) -> Iterator[tuple[str, Any]]:
    kind, expires = client.pipeline([("TYPE", key), ("PEXPIRETIME", key)])
    yield from [("key", plain(key)), ("type", kind)] + [("expires_ms", expires)] * (expires > 0)
    if kind == "stream":
        yield "value", _stream(client, key)
    elif kind == "zset":
        scored = pairs(client.must("ZRANGE", key, 0, -1, "WITHSCORES"))
        yield "value", [[plain(member), repr(float(score) + 0.0)] for member, score in scored]
    elif kind == "hash":
        fields = sorted(pairs(client.must("HGETALL", key)))
        yield "value", plain(fields)
        times = client.cmd("HPEXPIRETIME", key, "FIELDS", len(fields), *dict(fields))
        if isinstance(times, list) and max(times) > 0:
            yield "fields_expire_ms", [[plain(field), time] for field, time in zip(dict(fields), times) if time > 0]
    elif kind == "set":
        yield "value", plain(sorted(client.must("SMEMBERS", key)))
    else:
        yield "value", plain(client.must("GET", key) if kind == "string" else client.must("LRANGE", key, 0, -1))


def snapshot(client: Client, databases: int = 16) -> dict[str, Any]:
    """All keys and libraries, in the form of tests/golden/redis."""
    keys = []
    for database in reversed(range(databases)):
        client.must("SELECT", database)
        keys += [{"db": database, **dict(_fields(client, key))} for key in client.must("KEYS", "*")]
    return {"keys": keys, "libraries": sorted(plain(each[-1]) for each in client.must("FUNCTION", "LIST", "WITHCODE"))}


def golden(folder: str, name: str) -> dict[str, Any]:
    return dict(json.loads(read(os.path.join(folder, name + ".json"))))


def check_same(found: dict[str, Any], wanted: dict[str, Any]) -> None:
    ours, theirs = ({(key["db"], str(key["key"])): key for key in side["keys"]} for side in (found, wanted))
    wrong = [(str(ours.get(name))[-1500:], str(theirs.get(name))[-1500:]) for name in ours | theirs if ours.get(name) != theirs.get(name)]
    check(not wrong, f"{len(wrong)} keys differ", wrong[:2])
    check(found["libraries"] == wanted["libraries"], "the libraries differ", found["libraries"])


def empty(client: Client) -> None:
    client.must("FLUSHALL")
    client.must("FUNCTION", "FLUSH")


def fill_large(client: Client, count: int) -> None:
    """One key of each type, each of several pieces; so are the pending entries of one consumer."""
    client.must("EVAL", """for i = 1, tonumber(ARGV[1]) do local word = redis.sha1hex(i)
        redis.call('RPUSH', 'list', word) redis.call('SADD', 'set', word) redis.call('HSET', 'hash', word, i)
        redis.call('ZADD', 'zset', i % 97 / 7, word) redis.call('XADD', 'stream', i .. '-1', 'word', word) end""", 0, count)
    client.must("XGROUP", "CREATE", "stream", "group", 0)
    for consumer in ("ann", "bob"):
        client.must("XREADGROUP", "GROUP", "group", consumer, "COUNT", count // 2 - 1, "STREAMS", "stream", ">")
    client.must("PEXPIRE", "zset", 10 ** 9)
