#!/usr/bin/env python3
"""Members are removed, stop and join, and leaders change, while clients work over RESP and HTTP and in buckets of all modes:
nobody is told anything but that it is done, until the member that goes closes its connections."""

import http.client
import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, ConnectionLost, Failures, check, eventually, main  # noqa: E402

TEST_LABELS = ["long", "spread"]

MODES = ("directory", "quorum", "gossip")


class Worker(threading.Thread):
    """Writes through one node until that closes the connection, or stop(). What it was told is in .done; an answer that
    should not be is added to the failures."""

    def __init__(self, node, kind, turn, failures):
        super().__init__(daemon=True)
        self.node, self.kind = node, kind
        self.name = "%s:%s:%s" % (turn, node.name, kind)
        self.done, self.over, self.lost = 0, False, None
        self.failures, self.began = failures, time.monotonic()
        self.work = getattr(self, "by_" + kind, None) or self.in_bucket
        self.start()

    def run(self):
        try:
            self.work()
        except (ConnectionLost, http.client.HTTPException, OSError) as error:
            self.lost = error

    def expect(self, answer, expected):
        """True: go on."""
        if answer != expected:
            self.failures.add(self.began, self.name, self.done, answer)
            return False
        self.done += 1
        time.sleep(0.002)
        self.began = time.monotonic()
        return not self.over

    def by_count(self):
        client = self.node.client()
        while self.expect(client.cmd("INCR", self.name), self.done + 1):
            pass

    def by_pipeline(self):
        client = self.node.client()
        keys = ["%s:%d" % (self.name, i) for i in range(20)]
        while self.expect(client.pipeline([("INCR", key) for key in keys]), [self.done + 1] * len(keys)):
            pass

    def by_transaction(self):
        client = self.node.client()
        keys = ["{%s}:%d" % (self.name, i) for i in range(3)]
        while True:
            answers = [client.cmd("WATCH", keys[0])]
            answers += client.pipeline([("MULTI",)] + [("INCR", key) for key in keys] + [("EXEC",)])
            if not self.expect(answers, ["OK", "OK"] + ["QUEUED"] * 3 + [[self.done + 1] * 3]):
                break

    def by_http(self):
        connection = self.node.http_connection()
        while True:
            connection.request("PUT", "/kv/" + self.name, b"%d" % (self.done + 1))
            response = connection.getresponse()
            body = response.read()
            if not self.expect(response.status if response.status < 300 else (response.status, body), 201 if self.done == 0 else 204):
                break

    def in_bucket(self):
        client = self.node.enter(self.kind)
        while self.expect(client.cmd("SET", self.name, self.done + 1), "OK"):
            pass

    def stop(self):
        self.over = True
        self.join(60)
        check(not self.is_alive(), self.name, "hangs")


def check_written(worker, node):
    """What was acknowledged is there; one more may be: the last answer did not arrive."""
    client = node.enter(worker.kind) if worker.kind in MODES else node.client()
    key = {"pipeline": worker.name + ":0", "transaction": "{%s}:0" % worker.name}.get(worker.kind, worker.name)
    found = int(client.must("GET", key) or 0)
    check(worker.done <= found <= worker.done + 1, worker.name, "was told of", worker.done, "and there are", found)


def begin(nodes, turn):
    """Clients of each kind at each of the nodes; with another turn, of other keys."""
    failures = Failures()
    workers = [Worker(node, kind, turn, failures) for node in nodes for kind in ("count", "pipeline", "transaction", "http") + MODES]
    eventually(lambda: all(worker.done > 20 or not worker.is_alive() for worker in workers), what="all clients work")
    return workers


def end(workers, gone, witness):
    """Only those of the node that has gone may have been disconnected."""
    for worker in workers:
        worker.stop()
    workers[0].failures.check()
    lost = [(worker.name, worker.lost) for worker in workers if worker.node is not gone and worker.lost]
    check(not lost, "clients of another node were disconnected", lost)
    for worker in workers:
        check_written(worker, witness)


def remove(cluster, leaving, via):
    """Removes the member while clients work."""
    stay = [node for node in cluster.running() if node is not leaving]
    workers = begin((leaving, stay[-1]), leaving.name)
    done = via.run("member", "remove", leaving.name)
    check(done.code == 0, done)
    check(leaving.wait(120) == 2, "who has left ends", leaving.stderr()[-2000:])
    eventually(lambda: leaving.name not in cluster.members(cluster.nodes.index(stay[0])), what="it is gone from the table")
    end(workers, leaving, stay[0])


def make_buckets(cluster):
    client = cluster[0].client()
    for mode in MODES:
        check(client.must("BUCKET", "CREATE", mode, "MODE", mode) == "OK")


def test_nobody_notices_that_two_members_leave():
    with Cluster(4, ranges=16) as cluster:
        make_buckets(cluster)
        remove(cluster, cluster[3], via=cluster[0])
        # it leads range 0, and is itself asked to remove itself
        leader = cluster.node(cluster[0].status()["meta"]["leader"])
        remove(cluster, leader, via=leader)


def test_nobody_notices_that_leaders_change_and_nodes_come_and_stop():
    with Cluster(3, ranges=16) as cluster:
        make_buckets(cluster)
        workers = begin(cluster.nodes[1:], "one")
        for node in cluster.nodes + cluster.nodes[:1]:
            check(cluster[1].run("leader", "transfer", node.name).code == 0)
            eventually(lambda: cluster.leaders(1)[node.name] == 16, 60, "all ranges are led there")
        cluster.add("n4")
        cluster.settle()
        check(cluster[2].term() == 0, "it stops")
        end(workers, cluster[2], cluster[0])


main()
