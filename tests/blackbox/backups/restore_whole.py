#!/usr/bin/env python3
"""A restore into a running node has all that the backup has, whoever uses the node meanwhile, or says what is missing.
Clusters with other numbers of ranges, buckets of all modes, numbered writes, jobs, epochs, and the time."""

import json
import os
import re
import subprocess
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from lib import Node, RespError, check, eventually, main, run, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

MODES = {"plain": "leader", "empty": "leader", "way": "directory", "votes": "quorum", "talk": "gossip"}
KEYS = ["order:%d" % i for i in range(40)] + ["{pair}:a", "{pair}:b", "late"]


def node(ranges=8, **more):
    return Node(args=["--ranges", ranges, "--memory", "64MiB", "--name", "n"], **more)


def enter(server, bucket):
    client = server.client()
    check(client.must("SELECT", bucket) == "OK")
    return client


def fill(server):
    admin = server.client()
    for bucket, mode in MODES.items():
        admin.must("BUCKET", "CREATE", bucket, "MODE", mode)
    admin.must("BUCKET", "CREATE", "ring", "MODE", "directory", "PROTOCOL", "ivy")
    for bucket in ("0", "plain", "way", "votes", "talk"):
        client = enter(server, bucket)
        for key in KEYS:
            client.must("SET", key, "%s in %s" % (key, bucket), *(("EX", 100000) if key == "late" else ()))
        client.must("SET", "soon", "gone", "PX", 1)
    enter(server, "talk").must("SADD", "set", "a", "b")
    enter(server, "talk").must("INCRBY", "counter", 7)


def read(server):
    found = {}
    for bucket in ("0", "plain", "way", "votes", "talk"):
        client = enter(server, bucket)
        found[bucket] = [(client.must("GET", key), client.must("PEXPIRETIME", key)) for key in KEYS + ["soon"]]
    client = enter(server, "talk")
    found["items"] = client.must("SCARD", "set"), client.must("GET", "counter")
    return found


def buckets(server):
    return sorted(json.dumps([word.decode() for word in bucket]) for bucket in server.client().must("BUCKET", "LIST"))


def backup(server):
    file = os.path.join(temp_folder(), "backup")
    done = run("backup", "--node", server.http_address, "--out", file)
    check(done.code == 0, done)
    return file


def restore(file, server):
    return run("restore", "--in", file, "--node", server.http_address)


def keys_of(result):
    return int(re.search(r", (\d+) keys$", result.out.strip()).group(1))


def test_all_is_there_although_clients_read_meanwhile():
    with node() as old, node(ranges=16) as new:
        fill(old)
        expected, kinds, file = read(old), buckets(old), backup(old)
        counted = 2 + sum(len([value for value, _ in expected[bucket] if value]) for bucket in MODES if bucket != "empty") + len(KEYS)
        check(keys_of(run("verify", file)) == counted, counted, run("verify", file))
        new.client().must("BUCKET", "CREATE", "way", "MODE", "directory")
        client = enter(new, "way")
        for key in KEYS[::2]:
            check(client.must("GET", key) is None)  # from now on the right to it is somewhere
        epoch = client.must("OWN", "order:3")
        client.must("OWN.RELEASE", "order:3", epoch)
        done = restore(file, new)
        check(done.code == 0 and keys_of(done) == counted, done, counted)
        found = read(new)
        for bucket in expected:
            check(found[bucket] == expected[bucket], "differs from the backup", bucket, found[bucket], expected[bucket])
        check(buckets(new) == kinds, kinds, buckets(new))
        check(enter(new, "plain").must("DBSIZE") == len(KEYS))


def restore_and_look(file, server, look=lambda: None):
    """Calls look() while the restore waits for a key of the bucket `way`, to which a client keeps the right."""
    server.client().must("BUCKET", "CREATE", "way", "MODE", "directory")
    client = enter(server, "way")
    epoch = client.must("OWN", "order:3", "TTL", 600000)
    with subprocess.Popen([lib.DURAMEN, "restore", "--in", file, "--node", server.http_address],
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        said = process.stderr.readline()
        check("order:3" in said and "way" in said and "trying again" in said, said)
        look()
        client.must("OWN.RELEASE", "order:3", epoch)
        out, err = process.communicate(timeout=120)
        check(process.returncode == 0 and "restored" in out, out, err)


def test_a_key_that_somebody_keeps_is_named_and_waited_for():
    with node() as old, node() as new:
        fill(old)
        restore_and_look(backup(old), new)
        check(read(new) == read(old))


def test_a_bucket_of_another_kind_is_refused_before_anything_is_written():
    with node() as old, node() as new:
        fill(old)
        file = backup(old)
        admin = new.client()
        for wrong in (("way", "MODE", "leader"), ("ring", "MODE", "directory", "PROTOCOL", "arrow"), ("plain", "MODE", "gossip")):
            before = buckets(new)
            admin.must("BUCKET", "CREATE", *wrong)
            done = restore(file, new)
            check(done.code == 1 and wrong[0] in done.err, done)
            check(admin.must("DBSIZE") == 0, "something was written")
            admin.must("BUCKET", "DROP", wrong[0])
            check(buckets(new) == before, "a bucket was made", buckets(new))
        check(restore(file, new).code == 0)


def put_once(server, client, sequence, key, value):
    headers = {"Duramen-Client": client, "Duramen-Sequence": str(sequence)}
    return server.http("PUT", "/kv/" + key, value, headers)[0]


def test_numbered_writes_run_once_whatever_ranges_there_are():
    with node() as old:
        client = old.client()
        for i in range(30):
            check(client.must("DURAMEN.ONCE", "till-%d" % i, 1, "INCRBY", "account:%d" % i, 100) == 100)
            check(put_once(old, "web-%d" % i, 1, "page:%d" % i, b"first") == 201)
        file = backup(old)
    for ranges in (8, 2, 32):
        with node(ranges=ranges) as new:
            check(restore(file, new).code == 0)
            client = new.client()
            for i in range(30):
                client.must("SET", "page:%d" % i, "second")
                again = client.cmd("DURAMEN.ONCE", "till-%d" % i, 1, "INCRBY", "account:%d" % i, 100)
                check(again == 100, "it ran twice", ranges, i, again)
                check(put_once(new, "web-%d" % i, 1, "page:%d" % i, b"first") == 201)
                check(client.must("GET", "page:%d" % i) == b"second", "it was written twice", ranges, i)
                check(client.must("DURAMEN.ONCE", "till-%d" % i, 2, "INCRBY", "account:%d" % i, 1) == 101)


class Submitter(threading.Thread):
    """Submits jobs that take a while, each with a key of its own, which it is to raise from 1000 by one."""

    def __init__(self, server):
        super().__init__(daemon=True)
        self.client = server.client()
        self.done = 0
        self.stopping = False

    def run(self):
        while not self.stopping:
            keys = range(self.done, self.done + 100)
            self.client.must("MSET", *(word for key in keys for word in ("job:%d" % key, 1000)))
            for reply in self.client.pipeline([("JOB", "SUBMIT", "add", "KEYS", 1, "job:%d" % key) for key in keys]):
                check(not isinstance(reply, RespError), reply)
            self.done += len(keys)


def waiting(client):
    return [job for job in client.must("JOB", "LIST") if b"waiting" in job]


def test_jobs_that_wait_run_once_over_the_restored_data():
    with node() as old:
        old.client().must("BUCKET", "CREATE", "way", "MODE", "directory")
        enter(old, "way").must("SET", "order:3", "x")
        old.client().must("JOB", "DEFINE", "add", "i = 0; while i < 10000 { i = i + 1 }; set KEY[1], number(get(KEY[1])) + 1")
        submitter = Submitter(old)
        submitter.start()
        eventually(lambda: submitter.done >= 1000, what="jobs are submitted")
        known = submitter.done
        ended = next(job for job in old.client().must("JOB", "LIST") if b"finished" in job)[0]
        file = backup(old)
        submitter.stopping = True
        submitter.join()
    for ranges in (8, 32):
        with node(ranges=ranges) as new:
            client = new.client()
            # those that came before all data have ended by now, and what they wrote is lost, or some still wait
            restore_and_look(file, new, lambda: check(not waiting(client), "jobs came before all data", ranges))
            check(client.must("JOB", "RESULT", ended)[0] == b"finished", "what became of a job is known")
            eventually(lambda: not waiting(client), what="no job waits")
            values = client.must("MGET", *("job:%d" % key for key in range(submitter.done)))
            check(set(values[:known]) == {b"1001"}, "jobs were lost, or ran twice", ranges, set(values))
            check(set(values) <= {b"1001", b"1000", None}, "jobs ran twice", ranges, set(values))


def test_time_and_epochs_go_on():
    hour = 3600 * 1000
    with node(ranges=4) as server:
        client = server.client()
        client.must("BUCKET", "CREATE", "way", "MODE", "directory")
        ahead = int(time.time() * 1000) + hour
        epoch = 64 * (ahead - 1600000000000)  # of a cluster with 64 ranges
        status, _, body = server.http("POST", "/restore/aa?step=begin&time_ms=%d&epoch=%d" % (ahead, epoch))
        check(status == 200, status, body)
        seconds = int(client.must("TIME")[0])
        check(ahead // 1000 <= seconds < ahead // 1000 + 600, "the other cluster's time", seconds, ahead)
        client.must("SELECT", "way")
        first = client.must("OWN", "k")
        check(first > epoch, "epochs go back", first, epoch)
        check(client.cmd("FENCE", epoch - 1, "SET", "k", "late").word == "FENCED", "an epoch of the other cluster")
        server.restart()
        client = enter(server, "way")
        check(int(client.must("TIME")[0]) >= seconds and client.must("OWN", "new") > first, "after a restart")
        for wrong in ("time_ms=x", "epoch=%d" % (1 << 53), "time_ms=-1"):
            check(server.http("POST", "/restore/aa?step=begin&" + wrong)[0] == 400, wrong)


def test_a_folder_has_the_time_too():
    """The clock of the node that was backed up is ahead, as after a restore."""
    hour = 3600 * 1000
    with node() as old:
        ahead = int(time.time() * 1000) + hour
        check(old.http("POST", "/restore/aa?step=begin&time_ms=%d" % ahead)[0] == 200)
        old.client().must("SET", "session", "x", "EX", 60)
        file = backup(old)
    target = os.path.join(temp_folder(), "data")
    check(run("restore", "--in", file, "--data", target).code == 0)
    with node(data=target) as folder, node() as filled:
        check(restore(file, filled).code == 0)
        for server in (folder, filled):
            check(0 <= server.client().must("TTL", "session") <= 60, server.client().must("TTL", "session"))


if __name__ == "__main__":
    main()
