#!/usr/bin/env python3
"""Job queues on three nodes of which one is killed every 10 seconds: what is lost, and what is done twice.
And on a cluster that grows from one node to five and shrinks again, where nothing may go wrong.

    [JOBS=100000] [KILL_EVERY=10] tests/apps/queues.py [test_bullmq test_rq test_sidekiq ...]

A producer adds numbered jobs, and workers do one at a time (queues/). All find the master by SENTINEL, ask different
nodes first, and are started again if they end, as a service manager would. Each writes what it has done into a journal.

A job counts if its producer was told that it was added. BullMQ moves a job to a list of active ones, and may lose none. RQ and
Sidekiq pop: they may lose one for each worker that was connected to a node when that was killed. A job may be done twice only
where a connection broke: the producer sends again what was not answered, and BullMQ gives an unfinished job to another worker."""

import collections
import os
import re
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import check, eventually, main, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

# RQ starts a process for each job
JOBS = {library: int(os.environ.get("JOBS", jobs)) for library, jobs in (("bullmq", 20000), ("rq", 2500), ("sidekiq", 20000))}
KILL_EVERY = float(os.environ.get("KILL_EVERY", 10))
WORKERS = 3
BATCH = 50  # jobs that a producer adds at once
BUCKET = 0
QUIET_S = 30  # without a job done, after the last was added: the others are lost. BullMQ takes 15 to find a stalled one
STUCK_S = 120


class Journal:
    """Lines of an event and a job's number, which all processes append to one file."""

    def __init__(self, folder):
        self.path = os.path.join(folder, "journal")
        self.file = open(self.path, "a+")
        self.rest = ""
        self.events = collections.defaultdict(collections.Counter)
        self.grew = time.monotonic()
        self.longest_gap = 0.0

    def read(self):
        *lines, self.rest = (self.rest + self.file.read()).split("\n")
        if lines and self.events["done"]:
            self.longest_gap = max(self.longest_gap, time.monotonic() - self.grew)
        for event, number in map(str.split, lines):
            self.events[event][int(number)] += 1
            self.grew = time.monotonic()

    def undone(self):
        return self.events["added"].keys() - self.events["done"].keys()


class Queue:
    """The processes of one library."""

    def __init__(self, library, nodes, jobs):
        self.library, self.nodes, self.jobs = library, nodes, jobs
        folder = temp_folder()
        self.journal = Journal(folder)
        self.log = open(os.path.join(folder, "log"), "a+")
        self.restarts = 0
        self.producer = self.start("produce", 0)
        self.workers = [self.start("work", i) for i in range(WORKERS)]

    def start(self, role, index):
        ports = [self.nodes[(index + i) % len(self.nodes)].resp_port for i in range(len(self.nodes))]
        settings = {"JOURNAL": self.journal.path, "JOBS": self.jobs, "BATCH": BATCH, "DB": BUCKET,
                    "PORTS": " ".join(map(str, ports)), "NAME": "%s-%d" % (role, index)}
        return programs.start("queues/" + self.library, role, environment={name: str(value) for name, value in settings.items()},
                              stdout=self.log, stderr=self.log)

    def tend(self, seconds):
        """Returns whether it is over."""
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            time.sleep(0.1)
            for i, worker in enumerate(self.workers):
                if worker.poll() is not None:
                    self.restarts += 1
                    self.workers[i] = self.start("work", i)
            ended = self.producer.poll() is not None
            self.journal.read()
            quiet = time.monotonic() - self.journal.grew
            if quiet > STUCK_S or (ended and (quiet > QUIET_S or not self.journal.undone())):
                return True
        return False

    def close(self):
        for process in [self.producer] + self.workers:
            programs.end(process)
        self.log.seek(0)
        return self.log.read()


def soak(library, spared=0):
    """The first `spared` nodes are never killed, and if there are such, they have all clients."""
    if library not in RUNNABLE:
        return
    jobs = JOBS[library] // (2 if spared else 1)
    with Cluster(3) as cluster:
        queue, began = Queue(library, cluster[:spared or 3], jobs), time.monotonic()
        kills = workers_cut = producers_cut = 0
        try:
            while not queue.tend(KILL_EVERY * 0.7):
                victim = cluster[spared + kills % (3 - spared)]
                if spared or kills % 2 == 0:
                    victim.run("leader", "transfer", victim.name)
                names = set(re.findall(rb" name=(\S+)", victim.client().must("CLIENT", "LIST")))
                victim.kill9()
                kills += 1
                workers_cut += sum(name.startswith(b"work-") for name in names)
                producers_cut += b"produce-0" in names
                queue.tend(KILL_EVERY * 0.3)
                victim.start()
                cluster.settle()
        finally:
            status, log = queue.producer.poll(), queue.close()
    events, lost = queue.journal.events, sorted(queue.journal.undone())
    twice = sum(count - 1 for count in events["done"].values())
    print("%s: %d jobs added and %d refused in %d s; %d kills, which cut off %d workers and %d producers; %d lost, %d done twice; "
          "%d workers started again; %.1f s at most without progress" % (
              library, len(events["added"]), len(events["refused"]), time.monotonic() - began, kills, workers_cut, producers_cut,
              len(lost), twice, queue.restarts, queue.journal.longest_gap), flush=True)
    check(kills > 0, "the jobs were done before a node was killed; raise JOBS")
    pops = library != "bullmq"
    check(status == 0 and len(events["added"]) >= jobs - BATCH * producers_cut, "the producer did not add its jobs", status, log[-3000:])
    check(len(lost) <= (workers_cut if pops else 0), "jobs were lost", lost[:20], log[-3000:])
    check(twice <= BATCH * producers_cut + (0 if pops else workers_cut), "jobs were done twice without a reason", log[-3000:])
    check(queue.restarts <= workers_cut, "workers ended without a reason", log[-3000:])


def test_bullmq():
    soak("bullmq")


def test_rq():
    soak("rq")


def test_sidekiq():
    soak("sidekiq")


def test_nothing_is_lost_or_doubled_when_the_leader_is_another_node():
    for library in RUNNABLE:
        soak(library, spared=2)


def test_no_error_while_the_cluster_grows_and_shrinks():
    with Cluster(1) as cluster:
        queues = [Queue(library, cluster[:1], 10**8) for library in RUNNABLE if library != "rq"]

        def all_go_on():
            for queue in queues:
                queue.tend(0.1)
                wanted = len(queue.journal.events["done"]) + 4 * BATCH
                eventually(lambda: queue.tend(0.1) or len(queue.journal.events["done"]) > wanted, STUCK_S, "more jobs are done")

        try:
            all_go_on()
            for _ in range(4):
                cluster.add()
                cluster.settle(120)
                all_go_on()
            for node in reversed(cluster[1:]):
                eventually(lambda: cluster[0].run("member", "remove", node.name).code == 0, what="the removal")
                check(node.wait() == 2, "a removed member exits")
                cluster.settle(120)
                all_go_on()
            statuses = [queue.producer.poll() for queue in queues]
            for queue in queues:
                programs.end(queue.producer)
                queue.tend(STUCK_S)
        finally:
            logs = [queue.close() for queue in queues]
    for queue, status, log in zip(queues, statuses, logs):
        events = queue.journal.events
        print("%s: %d jobs done" % (queue.library, len(events["done"])), flush=True)
        errors = [line for line in log.splitlines() if "INFO: Booting Sidekiq" not in line]
        check(status is None and not errors and not events["refused"] and queue.restarts == 0, queue.library, status, errors[:20])
        check(not queue.journal.undone() and set(events["done"].values()) == {1}, queue.library, "has lost jobs, or done them twice")


RUNNABLE = programs.runnable(["bullmq", "rq", "sidekiq"])  # first: a cluster has a network of its own, without registries
if not RUNNABLE:
    sys.exit(77)
main()
