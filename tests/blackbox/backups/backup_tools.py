"""What the tests of folders and S3 prefixes with backups share."""

import contextlib
import datetime
import glob
import json
from collections.abc import Iterator
from typing import Any

from lib import Client, Node, Result, check, run, temp_folder
from redis_peers import SMALL

TINY = SMALL + ["--ranges", "2"]


def must(*arguments: object, code: int = 0, says: str = "") -> Result:
    result: Result = run(*arguments)
    check(result.code == code and says in result.out + result.err, arguments, result)
    return result


def stamp(seconds: float) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.timezone(datetime.timedelta(hours=2))).isoformat()


def listed(place: str, *flags: str) -> Any:
    return json.loads(must("restore", "--in", place, "--list", "--json", *flags).out)["chains"][-1]


@contextlib.contextmanager
def restored(place: str, *flags: str) -> Iterator[Client]:
    folder = temp_folder() + "/data"
    must("restore", "--in", place, "--data", folder, *flags, says=" as of 20")
    must("verify", folder)
    with Node(data=folder, args=SMALL) as node:
        yield node.client()


def crc32c(crc: int, data: bytes) -> int:
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def files(place: str, kind: str) -> list[str]:
    return sorted(glob.glob(f"{place}/*.{kind}"))


def time_of(path: str) -> float:
    return datetime.datetime.strptime(path.rpartition("duramen-")[2][:20], "%Y%m%dT%H%M%S.%f%z").timestamp()
