#!/usr/bin/env python3
"""A conversation with RediSearch 2.10, replayed through a follower. The replies must be the recorded ones, also in their RESP
types, except for what this file names."""

import io
import json
import os
import sys
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import SOURCE, check, main  # noqa: E402

RECORDING = os.path.join(SOURCE, "tests", "golden", "redis", "search-replies.jsonl")

# Our replies, by the first two words of the command. Libraries match these errors, and any bucket may have an index.
CHANGED = {
    ("FT.SEARCH", "nope"): b"-nope: no such index\r\n",
    ("FT.AGGREGATE", "nope"): b"-nope: no such index\r\n",
    ("FT.DROPINDEX", "nope"): b"-Unknown index name\r\n",
    ("FT.INFO", "nope"): b"-Unknown index name: not found\r\n",
    ("FT.CREATE", "j"): b"+OK\r\n",
}
# The other fields of FT.INFO are figures of Redis' memory and its upkeep.
INFO_FIELDS = (b"index_name", b"index_options", b"index_definition", b"attributes", b"num_docs", b"indexing", b"percent_indexed",
               b"hash_indexing_failures")


def read_reply(stream: io.BufferedIOBase) -> Any:
    """Returns the bytes of a plain reply. An aggregate is a list of its first line and its elements."""
    line = stream.readline()
    check(line.endswith(b"\r\n"), "the connection was closed")
    if line.startswith(b"$") and line != b"$-1\r\n":
        return line + stream.read(int(line[1:]) + 2)
    if line.startswith((b"*", b"~", b"%")):
        return [line] + [read_reply(stream) for _ in range(int(line[1:]) * (2 if line.startswith(b"%") else 1))]
    return line


def rows_of(command: list[str], reply: list) -> tuple[list, list]:
    """Splits the reply of a search or an aggregation into its rows and the rest."""
    if reply[0].startswith(b"%"):
        at = reply.index(b"+results\r\n") + 1
        return reply[at][1:], reply[:at] + reply[at][:1] + reply[at + 1:]
    size = 1
    if command[0] == "FT.SEARCH":
        has_content = "NOCONTENT" not in command and "RETURN 0" not in " ".join(command)
        size += has_content + ("WITHSCORES" in command)
    return [reply[at:at + size] for at in range(2, len(reply), size)], reply[:2]


def comparable(command: list[str], reply: Any) -> Any:
    if not isinstance(reply, list) or "WITHCURSOR" in command:
        return reply
    if command[0] == "FT.INFO":
        return [(name, value) for name, value in zip(reply[1::2], reply[2::2]) if name[1:-2] in INFO_FIELDS]
    if command[0] == "COMMAND":  # 2.10 gives no arity and no ACL categories, so only the positions of the key count
        return reply[1][4:7]
    if command[0] == "FT.TAGVALS":
        return sorted(reply)
    if command[0] not in ("FT.SEARCH", "FT.AGGREGATE"):
        return reply
    rows, rest = rows_of(command, reply)
    for row in rows if "WITHSCORES" in command else []:  # we score as Redis 8 does
        at = row.index(b"+score\r\n") + 1 if b"+score\r\n" in row else 1
        row[at] = row[at][:1]
    return rest, rows if "SORTBY" in command else sorted(rows, key=repr)


def test_replies_are_the_recorded_ones() -> None:
    with open(RECORDING) as file:
        records = [json.loads(line) for line in file]
    differences = []
    with Cluster(3, ranges=1, args=KEEP_LEADER) as cluster:
        follower = next(node for node in cluster if node is not cluster.leader_of("any"))
        for protocol in (2, 3):
            with follower.client() as client, client.socket.makefile("rb") as stream:
                client.must_all([("HELLO", protocol), ("FLUSHALL",)])
                for record in (record for record in records if record["resp"] == protocol):
                    command = record["command"]
                    recorded = CHANGED.get(tuple(command[:2]), record["reply"].encode("latin-1"))
                    client.send(*(word.encode("latin-1") for word in command))
                    got, wanted = (comparable(command, read_reply(source)) for source in (stream, io.BytesIO(recorded)))
                    if got != wanted:
                        differences.append(f"RESP{protocol} {command}\n   got {got}\nwanted {wanted}")
    check(not differences, "\n".join(differences))
    print(len(records), "replies")


main()
