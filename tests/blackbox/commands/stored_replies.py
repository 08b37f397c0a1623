#!/usr/bin/env python3
"""Stored replies of DURAMEN.ONCE and results of jobs: which client gets them, and when."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Node, RespError, check, eventually, main  # noqa: E402
from lib import run, temp_folder  # noqa: E402

# the blocking command, and the write that serves it
BLOCKING = [
    ("BLPOP {k} 0", "RPUSH {k} job"),
    ("BRPOP {k}other {k} 0", "RPUSH {k} job"),
    ("BLMOVE {k} {k}to LEFT RIGHT 0", "RPUSH {k} job"),
    ("BRPOPLPUSH {k} {k}to 0", "RPUSH {k} job"),
    ("BLMPOP 0 1 {k} LEFT", "RPUSH {k} job"),
    ("BZPOPMIN {k} 0", "ZADD {k} 1 job"),
    ("BZMPOP 0 1 {k} MAX", "ZADD {k} 1 job"),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS {k}s >", "XADD {k}s * job 1"),
]


def blocked_clients(node):
    with node.client() as client:
        return int(client.must("INFO", "clients").split(b"blocked_clients:")[1].split()[0])


def block(node, *command):
    client, before = node.client(), blocked_clients(node)
    client.send(*command)
    eventually(lambda: blocked_clients(node) > before, what="the client is blocked")
    return client


def copies_get_one_reply(nodes):
    with nodes[0].client() as producer:
        producer.must("XGROUP", "CREATE", "{k}s", "g", "$", "MKSTREAM")
        for number, (pop, push) in enumerate(BLOCKING, 1):
            command = ("DURAMEN.ONCE", "worker", number, *pop.split())
            with block(nodes[-1], *command) as first, block(nodes[len(nodes) // 2], *command) as copy:
                producer.must(*push.split())
                reply = first.read()
                eventually(lambda: not any(map(blocked_clients, nodes)), what=f"the copy of {pop} is answered")
                check("job" in repr(reply) and copy.read() == reply, pop, reply)
        # the first copy has timed out: that is the reply, and the second copy must not take a later element
        command = ("DURAMEN.ONCE", "worker", len(BLOCKING) + 1, "BLPOP", "{k}")
        with block(nodes[-1], *command, 0) as copy:
            check(producer.cmd(*command, 0.01) is None and copy.read() is None)


def create_user(admin, node):
    admin.must("ACL", "SETUSER", "app", "on", ">secret", "~mine*", "+@all", "-@dangerous")
    client = node.client()
    client.must("AUTH", "app", "secret")
    return client


def store_results(client):
    """Writes to enough keys that some are led by another node. Returns the ids of the jobs."""
    jobs = []
    for i in range(8):
        client.must("SET", f"mine{i}", "private")
        check(client.must("DURAMEN.ONCE", f"id{i}", 1, "GETSET", f"mine{i}", "gone") == b"private")
        jobs.append(client.must("JOB", "SUBMIT", "echo", "KEYS", 1, f"mine{i}", "ARGS", "private"))
        client.must("JOB", "WAIT", jobs[-1], 20000)
    return jobs


def check_results(client, jobs, visible):
    check(len(client.must("JOB", "LIST")) == (len(jobs) if visible else 0))
    for i, job in enumerate(jobs):
        for command in ("RESULT", job), ("WAIT", job, 20000):
            reply = client.cmd("JOB", *command)
            check("private" in repr(reply) if visible else isinstance(reply, RespError), command, reply)
        reply = client.must("DURAMEN.ONCE", f"id{i}", 1, "GETSET", f"mine{i}", "gone")
        check(reply == (b"private" if visible else b"gone"), reply)


def new_user_inherits_nothing(nodes):
    with nodes[0].client() as admin:
        admin.must("JOB", "DEFINE", "echo", "return ARG[1]")
        with create_user(admin, nodes[-1]) as old:
            jobs = store_results(old)
        admin.must("ACL", "SETUSER", "app", "reset")
        with create_user(admin, nodes[0]) as same:
            check_results(same, jobs, visible=True)
        admin.must("ACL", "DELUSER", "app")
        with create_user(admin, nodes[-1]) as new:
            check_results(new, jobs, visible=False)


def test_one_node():
    with Node() as node:
        copies_get_one_reply([node])
        new_user_inherits_nothing([node])


def test_three_nodes():
    with Cluster(3) as cluster:
        copies_get_one_reply(list(cluster))
        new_user_inherits_nothing(list(cluster))


def test_a_restored_user_keeps_its_results():
    backup = temp_folder() + "/backup"
    with Node() as node, node.client() as admin, Node() as target:
        admin.must("JOB", "DEFINE", "echo", "return ARG[1]")
        with create_user(admin, node) as client:
            jobs = store_results(client)
        check(run("backup", "--node", node.http_address, "--out", backup).code == 0)
        restored = run("restore", "--in", backup, "--node", target.http_address)
        check(restored.code == 0, restored)
        with target.client() as client:
            client.must("AUTH", "app", "secret")
            check_results(client, jobs, visible=True)


main()
