#!/usr/bin/env python3
"""docs/MODES.md says which commands a bucket of each mode takes: they are sent, and it has to be so."""

import os
import re
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, RespError, check, main  # noqa: E402
from lib import SOURCE, labels  # noqa: E402

MODES = ["leader", "directory", "quorum", "gossip"]
# of a text `t`, a number `n` and a set `s`; keys in braces share a right
ARGUMENTS = {
    "SET": "t v", "SETEX": "t 9 v", "MGET": "{t} {t}2", "MSET": "{t} 1 {t}2 2", "SETNX": "t v", "GETSET": "t v", "APPEND": "t v",
    "EXPIRE": "t 9", "INCRBYFLOAT": "n 1", "INCR": "n", "DECR": "n", "INCRBY": "n 2", "DECRBY": "n 2", "SADD": "s a", "SREM": "s a",
    "SMEMBERS": "s", "SISMEMBER": "s a", "SCARD": "s", "DURAMEN.ONCE": "me 1 SET t v", "FLUSHDB": "", "KEYS": "*", "SCAN": "0", "DBSIZE": "",
    "GETBIT": "t 1", "BITPOS": "t 1", "BITFIELD_RO": "t GET u8 0", "PFCOUNT": "n", "LCS": "{t} {t}2", "SETBIT": "t 1 1",
    "BITFIELD": "t SET u8 0 1", "BITOP": "NOT {t} {t}2", "PFADD": "n a", "PFMERGE": "{t}3 {t}4", "HSET": "s a 1", "LPUSH": "s a",
    "ZADD": "s 1 a", "SPOP": "s", "HEXPIRE": "s 9 FIELDS 1 a",
    "EVAL": "return(1) 1 t", "FCALL": "one 1 t", "BLPOP": "s 0.01", "CLIENT TRACKING": "ON",
    "MSETEX": "2 {t} 1 {t}2 2 EX 9", "DELIFEQ": "t v", "INCREX": "n UBOUND 9 EX 9", "MOVE": "t 1",
    "JOB RUN": "look KEYS 1 t", "JOB SUBMIT": "look KEYS 1 t"}


def rows():
    """Of the table: the commands, and what each mode says to them."""
    with open(os.path.join(SOURCE, "docs", "MODES.md"), encoding="utf-8") as file:
        table = file.read().split("| commands | leader |")[1].split("\n\n")[0]
    for line in table.splitlines()[2:]:
        first, *cells = [cell.strip() for cell in line.strip("|").split("|")]
        yield re.findall("`([A-Z._ ]+)`", first.split(";")[0]), [cell.split(",")[0] for cell in cells]


def answer(client, command):
    if command == "MULTI":
        client.must("MULTI")
        client.cmd("SET", "t", "v")
        return client.cmd("EXEC")
    if command in ("OWN", "FENCE"):
        own = client.cmd("OWN", "t")
        fenced = client.cmd("FENCE", own if isinstance(own, int) else 1, "GET", "t")
        client.cmd("OWN.RELEASE", "t")
        return own if command == "OWN" else fenced
    if command == "HEXPIRE":
        client.cmd("HSET", "s", "a", 1)
    return client.cmd(*command.split(), *ARGUMENTS.get(command, "t").split())


@labels("long")
def test_the_table_of_commands():
    with Cluster(3) as cluster:
        for mode in MODES:
            cluster[0].client().must("BUCKET", "CREATE", mode, "MODE", mode)
        cluster[0].client().must("JOB", "DEFINE", "look", "return get(KEY[1])")
        cluster[0].client().must("FUNCTION", "LOAD", "#!lua name=ones\nredis.register_function('one', function() return 1 end)")
        seen = 0
        for commands, cells in rows():
            for command in commands:
                for mode, cell in zip(MODES, cells):
                    with cluster[1].enter(mode) as client:
                        if command not in ("KEYS", "SCAN", "DBSIZE", "FLUSHDB"):
                            client.must("SET", "t", "v")
                            client.must("DEL", "n")
                            client.must("DEL", "s")
                        result = answer(client, command)
                        refused = isinstance(result, RespError)
                        check(cell == ("no" if refused else "yes"), command, mode, cell, result)
                        check(not refused or "NOTINMODE" in str(result), command, mode, result)
                        seen += 1
        check(seen > 100, seen)


if __name__ == "__main__":
    sys.exit(main())
