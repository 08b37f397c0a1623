#!/usr/bin/env python3
"""Makes data folders and a backup with a given program, for every later one to open (tests/blackbox/upgrades/golden_folders.py):

    DURAMEN=PROGRAM tests/golden/folder/make.py VERSION             # as VERSION-*.tar.xz: a node that was stopped, one that was
                                                                    # killed, the members of a cluster, a backup, and all types
    DURAMEN=PROGRAM tests/golden/folder/make.py VERSION backup      # some of them

Beside each stands what it holds, as questions with their replies (tests/lib/questions.py). What the program does not
have yet, such as modes of buckets, is left out.
"""

import hashlib
import json
import os
import random
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [os.path.join(HERE, "..", "..", folder) for folder in ("blackbox", "lib")]
import content  # noqa: E402
import lib  # noqa: E402
from cluster import Clock, Cluster  # noqa: E402
from lib import Node, RespError, check, eventually, temp_folder  # noqa: E402
from questions import answered, ask_all  # noqa: E402
from redis_peers import Background, shipped  # noqa: E402

FAR_MS = 4102444800000  # in the year 2100
NAMED = 1008  # buckets with names that there may be at once
LOOP = "i = 0; while i < 10000 { i = i + 1 }; set KEY[1], number(get(KEY[1])) + 1"


class Story:
    """Writes a bit of everything, and notes the questions about it."""

    def __init__(self, node):
        self.node = node
        self.client = node.client()
        self.questions = []
        self.bucket = "0"

    def enter(self, bucket):
        self.client.must("SELECT", bucket)
        self.bucket = bucket

    def note(self, *words, **more):
        question = {"bucket": self.bucket, "ask": list(words), **more}
        if "reply" not in question:
            question["reply"] = answered(self.client, question)
        self.questions.append(question)

    def make(self, bucket, mode):
        """False: this program has no such buckets."""
        made = self.client.cmd("BUCKET", "CREATE", bucket, "MODE", mode)
        if made == "OK":
            self.enter(bucket)
        return made == "OK"

    def strings(self):
        client = self.client
        for i in range(60):
            client.must("SET", "key%d" % i, "value %d" % i, *(("PXAT", FAR_MS + i) if i % 3 == 0 else ()))
        client.must("SET", "empty", "")
        client.must("SET", "long", "0123456789abcdef" * 400)
        client.must("INCRBY", "number", 41)
        client.must("APPEND", "key1", ", longer")
        client.must("DEL", "key2")
        client.must("SET", "{move}from", "moved")
        client.must("RENAME", "{move}from", "{move}to")
        for key in ["key%d" % i for i in range(60)] + ["empty", "long", "number", "{move}from", "{move}to"]:
            self.note("GET", key)
            self.note("PEXPIRETIME", key)
        self.enter("users")
        client.must("MSET", "anna", "1", "ben", "2")
        self.note("MGET", "anna", "ben")
        self.note("DBSIZE")
        self.enter("0")

    def numbered(self):
        for sequence in (1, 2, 3):
            self.note("DURAMEN.ONCE", "client", sequence, "INCR", "{once}n")
        for question in self.questions[-3:]:  # the first would be taken for a new client's after an hour
            question["how"] = "once"
        del self.questions[-3]
        self.note("GET", "{once}n")

    def jobs(self):
        """Some wait when the node ends, and have run once when all is over."""
        self.enter("work")
        if isinstance(self.client.cmd("JOB", "DEFINE", "add", LOOP), RespError):
            return
        keys = ["counter%d" % i for i in range(100)]
        self.client.must("MSET", *(word for key in keys for word in (key, 1)))
        self.note("JOB", "SHOW", "add")
        for reply in self.client.pipeline([("JOB", "SUBMIT", "add", "KEYS", 1, key) for key in keys]):
            check(not isinstance(reply, RespError), reply)
        self.note("MGET", *keys, reply=["2"] * len(keys), how="later")

    def owned(self):
        if not self.make("rights", "directory"):
            return
        for key in ("a", "b", "c"):
            epoch = self.client.must("OWN", key, "TTL", 3600000)
            self.client.must("FENCE", epoch, "SET", key, "of " + key)
            if key != "c":
                self.client.must("OWN.RELEASE", key)
                self.note("GET", key)
                self.note("OWN", key, "TTL", 1000, "WAIT", 30000, reply=epoch, how="above")

    def merged(self):
        if not self.make("settings", "quorum"):
            return
        self.client.must("MSET", "colour", "red", "size", "3", "gone", "x")
        self.client.must("DEL", "gone")
        for key in ("colour", "size", "gone"):
            self.note("GET", key)
        check(self.make("site", "gossip"))
        for command in (("SET", "seen", "today", "PXAT", FAR_MS), ("SET", "gone", "x"), ("DEL", "gone"), ("INCRBY", "views", 7),
                        ("DECR", "views"), ("SADD", "tags", "a", "b", "c"), ("SREM", "tags", "b")):
            self.client.must(*command)
        for question in (("GET", "seen"), ("PEXPIRETIME", "seen"), ("GET", "views"), ("SMEMBERS", "tags"), ("GET", "gone")):
            self.note(*question)

    def reused(self, clock):
        """A bucket that has the number of one that was dropped, as happens when all numbers were given out."""
        if clock is None or not self.make("old", "leader"):
            return
        self.client.must("SET", "key", "of the old one")
        self.enter("0")
        for i in range(NAMED):
            if self.client.cmd("BUCKET", "CREATE", "other%d" % i, "MODE", "leader") != "OK":
                break
        self.client.must("BUCKET", "DROP", "old")
        clock.set("+11m")  # so long it is nobody's
        eventually(lambda: self.make("new", "leader"), what="the number is free")
        self.client.must("SET", "other", "of the new one")
        self.note("GET", "key")
        self.note("GET", "other")
        self.note("DBSIZE")

    def all(self, clock=None):
        self.strings()
        self.numbered()
        self.owned()
        self.merged()
        self.reused(clock)
        self.enter("0")
        return self


def end_while_it_writes(story):
    """Killed with a log that is not in the store yet; what was acknowledged is there."""
    story.enter("load")
    story.jobs()
    story.enter("load")
    writes = [("SET", "load%d" % i, "x%d" % i) for i in range(400)]
    check(story.client.pipeline(writes[:200]) == ["OK"] * 200)
    for i in range(0, 200, 7):
        story.note("GET", "load%d" % i)
    for write in writes[200:]:
        story.client.send(*write)
    story.node.kill9()


def pack(name, root, paths, questions=()):
    """Slots of the log are mostly zeros."""
    target = os.path.join(HERE, name + ".tar.xz")
    sparse = ["tar", "--sparse", "--hole-detection=raw", "--owner=0", "--group=0"]
    subprocess.run(sparse + ["-C", root, "-cf", root + ".tar"] + paths, check=True)
    with open(target, "wb") as file:
        subprocess.run(["xz", "-9e", "-c", root + ".tar"], stdout=file, check=True)
    os.unlink(root + ".tar")
    if questions:
        with open(os.path.join(HERE, name + ".json"), "w", encoding="ascii") as file:
            json.dump(questions, file, indent=0)
            file.write("\n")
    print("%s: %d bytes, %d questions" % (name, os.path.getsize(target), len(questions)), flush=True)


def make_alone(version, killed):
    root = os.path.join(temp_folder(), "packed")
    os.mkdir(root)
    clock = Clock()
    reuses = clock.installed and not killed
    with Node(data=os.path.join(root, "data"), args=["--ranges", "4"], env=clock.env if reuses else {}) as node:
        story = Story(node).all(clock if reuses else None)
        if killed:
            end_while_it_writes(story)
        else:
            ask_all(node.client(), [one for one in story.questions if one.get("how") != "above"])
            check(node.term() == 0)
    pack("%s-%s" % (version, "killed" if killed else "stopped"), root, ["data"], story.questions)


def make_members(version):
    root = os.path.join(temp_folder(), "packed")
    os.mkdir(root)
    with Cluster(0, ranges=2) as cluster:
        for i in range(3):
            cluster.add(data=os.path.join(root, "data%d" % (i + 1)))
        cluster.settle()
        story = Story(cluster[1]).all()
        time.sleep(1)  # all replicas hear of what has no leader
        end_while_it_writes(story)
        for node in (cluster[0], cluster[2]):
            node.kill9()
    pack(version + "-members", root, ["data1", "data2", "data3"], story.questions)


def make_backup(version):
    root = os.path.join(temp_folder(), "packed")
    os.mkdir(root)
    with Node(args=["--ranges", "4"]) as node:
        story = Story(node).all()
        story.jobs()
        done = lib.run("backup", "--node", node.http_address, "--out", os.path.join(root, "backup"))
        check(done.code == 0, done)
    pack(version + "-backup", root, ["backup"], story.questions)


def make_chain(version):
    """The full backup is taken first, so all that the questions ask for comes from the pieces of the log."""
    root = os.path.join(temp_folder(), "packed")
    os.makedirs(root + "/backup")
    with Node(args=["--ranges", "4"]) as node, Background(node, "backup", "--continuous", "--dir", root + "/backup") as backup:
        shipped(backup, node)
        story = Story(node)
        story.client.must("SET", "flushed", 1)
        story.client.must("FLUSHDB")
        story.note("GET", "flushed")
        for i in range(1000):  # logged as patches of pages
            story.client.must("ZADD", "large", i * 7 % 1000, "member %d" % i)
        story.note("ZRANGE", "large", 490, 510)
        story.strings()
        story.owned()
        shipped(backup, node)
    pack(version + "-chain-backup", root, ["backup"], story.questions)


def write_round(node, writes):
    client, selected = node.client(), "0"
    for bucket, command in writes:
        if bucket != selected:
            client.must("SELECT", bucket)
            selected = bucket
        client.must(*command)


def make_types(version):
    """The data of content.py, as a killed folder and as a backup."""
    root, plan = os.path.join(temp_folder(), "packed"), content.plan(version)
    os.mkdir(root)
    with Node(data=os.path.join(root, "killed")) as node:
        write_round(node, plan.writes["a"])
        check(node.term() == 0)
        node.start()
        write_round(node, plan.writes["b"])
        node.kill9()
    # a backup makes a checkpoint, so it is taken from a copy
    subprocess.run(["cp", "-a", "--sparse=always", "killed", "copy"], cwd=root, check=True)
    with Node(data=os.path.join(root, "copy")) as node:
        done = lib.run("backup", "--node", node.http_address, "--out", os.path.join(root, "golden.backup"))
        check(done.code == 0, done)
    pack(version + "-types", root, ["killed", "golden.backup"])


def make_runs(version):
    """A store that is larger than its memory, with scattered writes in sorted runs. One script reads all keys."""
    root, chance, values = os.path.join(temp_folder(), "packed"), random.Random(1), {}
    os.mkdir(root)
    with Node(data=os.path.join(root, "data"), args=["--ranges", "2", "--memory", "16MiB", "--compression", "no"]) as node:
        story = Story(node)

        def write(numbers):
            for number in numbers:
                values[number] = "%-900d" % chance.randrange(1000)
            story.client.must("MSET", *(word for number in numbers for word in ("k%05d" % number, values[number])))

        def has_runs():
            return b"\nsorted_runs:0\r" not in story.client.must("INFO")

        for first in range(0, 48000, 400):
            write(range(first, first + 400, 2))
        while not has_runs():
            write(chance.sample(range(48000), 200))
        for number in chance.sample(sorted(values), 500):
            story.client.must("DEL", "k%05d" % number)
            del values[number]
        digest = ""
        for number in range(48000):
            digest = hashlib.sha1((digest + values.get(number, "")).encode()).hexdigest()
        story.note("EVAL_RO", "local d = '' for i = 0, 47999 do "
                   "d = redis.sha1hex(d .. (redis.call('GET', string.format('k%05d', i)) or '')) end return d", 0, reply=digest)
        story.note("DBSIZE", reply=len(values))
        check(node.term() == 0)
        node.start()
        story.client = node.client()
        check(has_runs(), "the runs were merged")
        check(node.term() == 0)
    pack(version + "-runs-stopped", root, ["data"], story.questions)


def main():
    makers = {"stopped": lambda version: make_alone(version, False), "killed": lambda version: make_alone(version, True),
              "members": make_members, "backup": make_backup, "chain": make_chain, "types": make_types,
              "runs": make_runs}
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(makers):
        print(__doc__, file=sys.stderr)
        sys.exit(2)
    for name in sys.argv[2:] or makers:
        makers[name](sys.argv[1])


if __name__ == "__main__":
    main()
