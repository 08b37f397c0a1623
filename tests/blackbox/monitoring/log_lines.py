#!/usr/bin/env python3
"""The log begins with the version, names members and clients readably, and has no field twice."""

import os
import re
import shlex
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, labels, main  # noqa: E402


def lines_of(node: Node) -> list[dict[str, str]]:
    """Each line's fields, of which none may stand twice."""
    lines = []
    for line in node.stderr().splitlines():
        pairs = [word.split("=", 1) for word in shlex.split(line)]
        lines.append({key: value for key, value in pairs})
        check(len(lines[-1]) == len(pairs), "a field stands twice", line)
    return lines


def test_the_log_begins_with_the_version_and_names_a_client() -> None:
    with Node(args=["--requirepass", "secret"]) as node:
        client = node.client()
        client.cmd("AUTH", "wrong")
        node.http("GET", "/status", headers={"Authorization": "Bearer wrong"})
        client.must("AUTH", "secret")
        lines = lines_of(node)
        check(f"duramen_version:{lines[0]['version']}\r".encode() in client.must("INFO", "server"), lines[0])
        clients = [line["client"] for line in lines if line["msg"] == "wrong password"]
        check(len(clients) == 2 and all(re.fullmatch(r"127\.0\.0\.1:\d+", each) for each in clients), clients)


@labels("cluster")
def test_the_log_names_a_member_that_dies() -> None:
    with Cluster(3, ranges=2) as cluster:
        cluster[2].kill9()
        eventually(lambda: any((line.get("member"), line.get("state")) == ("n3", "dead") for line in lines_of(cluster[0])))
        for node in cluster:
            check(all(line["member"].startswith("n") for line in lines_of(node) if "member" in line), node.stderr())


@labels("cluster")
def test_a_replacement_does_not_log_its_own_death() -> None:
    with Cluster(3, ranges=2) as cluster:
        cluster[2].kill9()
        eventually(lambda: any(line.get("state") == "dead" for line in lines_of(cluster[0])))
        check(cluster[0].run("member", "replace", "n3").code == 0)
        new = cluster.add("n3")
        dead = eventually(lambda: {line["member"] for line in lines_of(new) if line.get("state") == "dead"})
        check(dead == {"the previous n3"}, new.stderr())


if __name__ == "__main__":
    main()
