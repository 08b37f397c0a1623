#!/usr/bin/env python3
"""Clients of a node that lives see no error while the others are killed or hang, and nothing of theirs runs twice."""

import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, Failures, check, eventually, main, number  # noqa: E402
from lib import labels  # noqa: E402

TEST_LABELS = ["long", "io", "spread"]


class Worker:
    """Does step(1), step(2), ... until it is stopped or one fails."""

    def __init__(self, step, failures):
        self.step = step
        self.count = 0
        self.failures = failures
        self.stopping = False
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        try:
            while not self.stopping:
                began = time.monotonic()
                self.step(self.count + 1)
                self.count += 1
        except Exception as error:
            self.failures.add(began, error)


def counter(client, key):
    def step(n):
        reply = client.cmd("INCR", key)
        check(reply == n, "INCR", n, reply)
    return step


def queue(client, key, size):
    def step(n):
        jobs = [b"%d:%d:" % (n, i) + b"j" * size for i in range(4)]
        replies = client.pipeline([("RPUSH", key, job) for job in jobs] + [("LPOP", key)] * 3)
        replies.append(client.cmd("LPOP", key))
        check(replies == [1, 2, 3, 4] + jobs, "queue", n, [str(reply)[:80] for reply in replies])
    return step


def transaction(client, tag):
    def step(n):
        replies = client.pipeline([("MULTI",), ("INCR", tag + "a"), ("DECR", tag + "b"), ("EXEC",)])
        check(replies[-1] == [n, -n], "EXEC", n, replies)
    return step


def flusher(client):
    client.must("SELECT", 5)

    def step(n):
        replies = [client.cmd("INCR", "k%d" % (n % 50)), client.cmd("FLUSHDB")]
        check(replies == [1, "OK"], "FLUSHDB", n, replies)
    return step


def maker(client):
    def step(n):
        replies = [client.cmd("BUCKET", "CREATE", "made", "MODE", "leader"), client.cmd("BUCKET", "DROP", "made")]
        check(replies == ["OK", "OK"], "BUCKET", n, replies)
    return step


def creator(node):
    def step(n):
        status, _, body = node.http("PUT", "/kv/new%d" % n, b"v", {"If-None-Match": "*"})
        check(status // 100 == 2, "PUT", n, status, body)
    return step


def go_on(workers, failures):
    wanted = [worker.count + 3 for worker in workers]
    eventually(lambda: failures or all(worker.count >= count for worker, count in zip(workers, wanted)), 60)
    failures.check()


def outlive(go, back):
    with Cluster(3, ranges=8) as cluster:
        own = cluster[0]
        steps = [flusher(own.client()), maker(own.client()), creator(own)]
        for i in range(4):
            steps += [counter(own.client(), "counter%d" % i), transaction(own.client(), "{%d}" % i),
                      queue(own.client(), "queue%d" % i, 10 ** i)]
        failures = Failures()
        workers = [Worker(step, failures) for step in steps]
        repeated = 0
        for i in range(40):
            victim, other = cluster[1 + i % 2], cluster[2 - i % 2]
            own.run("leader", "transfer", victim.name)  # as many ranges as will go
            go_on(workers, failures)
            before = sum(node.metric("duramen_writes_repeated_total") for node in (own, other))
            go(victim)
            go_on(workers, failures)
            repeated += sum(node.metric("duramen_writes_repeated_total") for node in (own, other)) - before
            back(victim)
            cluster.settle(60)
            if repeated > 0 and i + 1 >= number("CLUSTER_ROUNDS", 4):
                break
        go_on(workers, failures)
        for worker in workers:
            worker.stopping = True
        for worker in workers:
            worker.thread.join()
        print("%d writes were sent again, %d answered from their receipts" % (own.metric("duramen_writes_resent_total"), repeated))
        check(repeated > 0, "no write was ever caught between its entry and its reply")


@labels("default")
def test_leaders_are_killed():
    outlive(lambda node: node.kill9(), lambda node: node.start())


def test_leaders_hang():
    outlive(lambda node: node.freeze(), lambda node: node.thaw())


main()
