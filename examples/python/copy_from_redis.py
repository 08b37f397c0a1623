#!/usr/bin/env python3
"""Copies all keys of a Redis or Valkey to Duramen, with their times to live, and the functions. Needs redis-py.

    copy_from_redis.py redis://:PASSWORD@old:6379 redis://:PASSWORD@new:7379

Stop the writers first. Each database goes to the bucket of its number. The source is only read. Keys of the same name are
replaced, so the copy may be run again. Exit code 1: something was not copied, and standard error says what.
"""

import itertools
import sys
import time
import urllib.parse
from typing import Any, Iterable, Iterator

import redis  # type: ignore[import]

BATCH = 200  # keys, or elements of a large collection
PAYLOAD_MAX = 16 << 20  # of RESTORE
PASSING = ("UNKNOWN", "CLUSTERDOWN", "TRYAGAIN")


def connect(url: str, database: int) -> redis.Redis:
    return redis.Redis.from_url(urllib.parse.urlsplit(url)._replace(path=f"/{database}").geturl(), socket_timeout=60)


def batches(items: Iterable[Any]) -> Iterator[list[Any]]:
    rest = iter(items)
    while batch := list(itertools.islice(rest, BATCH)):
        yield batch


def ask(server: redis.Redis, commands: Iterable[tuple[Any, ...]]) -> list[Any]:
    """In one pipeline; errors are among the answers."""
    pipeline = server.pipeline(transaction=False)
    for command in commands:
        pipeline.execute_command(*command)
    return list(pipeline.execute(raise_on_error=False))


def pieces(source: redis.Redis, key: bytes) -> Iterator[tuple[Any, ...]]:
    """Commands that build a collection which is too large for one RESTORE."""
    kind = source.type(key)
    if kind == b"list":
        for start in range(0, source.llen(key), BATCH):
            yield ("RPUSH", key, *source.lrange(key, start, start + BATCH - 1))
    elif kind == b"set":
        for members in batches(source.sscan_iter(key, count=BATCH)):
            yield ("SADD", key, *members)
    elif kind == b"zset":
        for pairs in batches(source.zscan_iter(key, count=BATCH)):
            yield ("ZADD", key, *(word for member, score in pairs for word in (score, member)))
    elif kind == b"hash":
        for pairs in batches(source.hscan_iter(key, count=BATCH)):
            yield ("HSET", key, *itertools.chain(*pairs))
            fields = [field for field, _ in pairs]
            (ends,) = ask(source, [("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)])
            if isinstance(ends, list):
                yield from (("HPEXPIREAT", key, end, "FIELDS", 1, field) for field, end in zip(fields, ends) if end > 0)
            elif "unknown command" not in str(ends):  # servers without it have no fields that expire
                raise ends


def copy_in_pieces(source: redis.Redis, target: redis.Redis, key: bytes, end_ms: int, refusal: Exception) -> Exception | None:
    """Why the key was not copied; None if it was. No part of it stays behind."""
    commands = pieces(source, key)
    first = next(commands, None)
    if first is None:
        return refusal
    try:
        target.delete(key)
        for command in itertools.chain([first], commands, [("PEXPIREAT", key, end_ms)] if end_ms else []):
            target.execute_command(*command)
    except redis.ResponseError as error:
        target.delete(key)
        return ValueError(error)
    return None


def copy_database(source: redis.Redis, target: redis.Redis, number: int) -> int:
    """How many keys were not copied."""
    copied = failed = 0
    for keys in batches(source.scan_iter(count=BATCH)):
        payloads = ask(source, (("DUMP", key) for key in keys))
        now_ms = time.time_ns() // 1_000_000
        lives = ask(source, (("PTTL", key) for key in keys))
        for answer in payloads + lives:
            if isinstance(answer, Exception):
                raise answer
        # a key may have expired meanwhile; an end of 0 is never
        found = [(key, 0 if life == -1 else now_ms + life, payload)
                 for key, life, payload in zip(keys, lives, payloads) if payload is not None and life != -2]
        answers = iter(ask(target, (("RESTORE", *each, "REPLACE", "ABSTTL") for each in found if len(each[2]) <= PAYLOAD_MAX)))
        for key, end_ms, payload in found:
            answer = next(answers) if len(payload) <= PAYLOAD_MAX else ValueError("it has more than 16 MiB")
            if isinstance(answer, redis.exceptions.ClusterDownError) or str(answer).startswith(PASSING):
                raise answer
            error = copy_in_pieces(source, target, key, end_ms, answer) if isinstance(answer, Exception) else None
            if error is None:
                copied += 1
            else:
                failed += 1
                print(f"database {number}: {key[:100]!r} was not copied: {error}", file=sys.stderr)
    print(f"database {number}: {copied} keys copied" + (f", {failed} not" if failed else ""))
    return failed


def copy_functions(source: redis.Redis, target: redis.Redis) -> None:
    (libraries,) = ask(source, [("FUNCTION", "LIST", "WITHCODE")])
    if isinstance(libraries, Exception):
        if "unknown command" in str(libraries):  # before Redis 7.0
            return
        raise libraries
    for library in libraries:
        fields = library if isinstance(library, dict) else dict(zip(library[::2], library[1::2]))
        target.execute_command("FUNCTION", "LOAD", "REPLACE", fields[b"library_code"])
        print(f"library {fields[b'library_name'].decode()}: copied")


def main(source: str, target: str) -> int:
    try:
        numbers = sorted(int(name.removeprefix("db")) for name in connect(source, 0).info("keyspace"))
        if numbers and numbers[-1] > 15:
            sys.exit(f"database {numbers[-1]} has keys, but buckets have the numbers 0 to 15 only: move them first")
        failed = sum(copy_database(connect(source, number), connect(target, number), number) for number in numbers)
        copy_functions(connect(source, 0), connect(target, 0))
    except (redis.RedisError, ValueError) as error:
        sys.exit(f"the copy is not complete; mend this and run it again: {error}")
    return 1 if failed else 0


if __name__ == "__main__":
    if len(sys.argv) != 3:
        print(__doc__, file=sys.stderr)
        sys.exit(2)
    sys.exit(main(sys.argv[1], sys.argv[2]))
