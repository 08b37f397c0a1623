#!/usr/bin/env python3
"""A full disk: new writes are refused with a clear error, reads go on, and writes come back by themselves
once there is space again. Nothing acknowledged is lost on the way. Needs root for a small file system of its own."""

import glob
import json
import os
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "blackbox"))
sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "lib"))
from disks import LoopFileSystem, can_cut_power  # noqa: E402
from lib import Node, RespError, check, eventually, labels, main, run, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long", "disk", "two_cpus"]


def mount_tmpfs(folder, megabytes):
    return subprocess.run(["mount", "-t", "tmpfs", "-o", "size=%dm" % megabytes, "tmpfs", folder]).returncode == 0


def fill(path, leave):
    """Takes all the space there is, then gives `leave` bytes of it back."""
    size = 0
    with open(path, "wb", buffering=0) as handle:
        try:
            while True:
                size += handle.write(b"b" * (1 << 20))
        except OSError:
            pass
        handle.truncate(max(0, size - leave))


def told(node):
    """Who says that writes are refused for a full disk: a probe, Prometheus, a program, a person."""
    code, _, body = node.http("GET", "/health/ready")
    check(code == (503 if b"disk is full" in body else 200), code, body)
    check(node.http("GET", "/health/ready?for=reads")[0] == 200, "it can be read from")
    status = json.loads(node.http("GET", "/status")[2])
    return {who for who, full in (
        ("ready", code == 503), ("metrics", b"\nduramen_log_full 1\n" in node.http("GET", "/metrics")[2]),
        ("json", status["disk"]["full"]), ("status", run("status", "--node", node.http_address).out.startswith("NO WRITES"))) if full}


def fill_by_clients(client, size):
    """Until nothing more is taken; returns how many were."""
    stored = 0
    while True:
        replies = client.pipeline([("SET", "k%d" % (stored + i), os.urandom(size)) for i in range(100)])
        refused = sum(isinstance(reply, RespError) for reply in replies)
        stored += 100 - refused
        if refused == 100:
            return stored


@labels("default")
def test_full_disk_refuses_and_recovers():
    folder = temp_folder("duramen-full-")
    if not mount_tmpfs(folder, 420):
        skip("cannot mount")
    try:
        ballast = os.path.join(folder, "ballast")
        with Node(data=os.path.join(folder, "data"), args=["--memory", "16MiB"]) as node:
            client = node.client()
            value = b"v" * 20000
            stored = 0
            # the ballast takes all but a little of what is left once the log has its spare slots
            fill(ballast, 24 << 20)
            refused = None
            for i in range(40000):
                reply = client.cmd("SET", "k%d" % i, value)
                if isinstance(reply, RespError):
                    refused = reply
                    break
                stored += 1
            check(refused is not None, "the disk did not fill")
            check("full" in str(refused), "the error does not say that the disk is full", refused)
            check(refused.word not in ("READONLY", "LOADING", "CLUSTERDOWN", "TRYAGAIN", "MASTERDOWN", "NOREPLICAS"), refused)
            for i in range(0, stored, 97):
                check(client.cmd("GET", "k%d" % i) == value, "reads go on while the disk is full", i)
            node.kill9()
            fill(os.path.join(folder, "rest"), 0)
            node.start()
            client = node.client()
            for i in range(0, stored, 97):
                check(client.cmd("GET", "k%d" % i) == value, "a node starts on a full disk, and reads go on", i)
            os.unlink(os.path.join(folder, "rest"))
            os.unlink(ballast)
            eventually(lambda: not told(node), what="everybody is told, though nobody writes")
            eventually(lambda: client.cmd("SET", "again", "1") == "OK", what="writes after space is back")
            node.kill9()
            node.start()
            client = node.client()
            for i in range(stored):
                check(client.cmd("STRLEN", "k%d" % i) == len(value), "acknowledged before the disk was full", i)
            check(client.cmd("GET", "again") == b"1")
            print("%d values stored before the disk was full: %s" % (stored, refused))
    finally:
        subprocess.run(["umount", "-l", folder])


def test_a_write_too_large_for_the_first_log_files_blocks_nothing():
    folder = temp_folder("duramen-full-")
    if not mount_tmpfs(folder, 90):
        skip("cannot mount")
    try:
        with Node(data=os.path.join(folder, "data")) as node:
            client = node.client()
            replies = client.pipeline([("MULTI",), *(("SET", i, os.urandom(5 << 20)) for i in range(4)), ("EXEC",)])
            check(isinstance(replies[-1], RespError) and "OOM disk full" in str(replies[-1]), replies)
            for i in range(600):
                eventually(lambda: client.cmd("SET", "key", b"%d" % i * 20000) == "OK", what="the small files are reused")
            node.kill9()
            check(node.start().client().cmd("GET", "key") == b"599" * 20000)
    finally:
        subprocess.run(["umount", "-l", folder])


def test_a_transaction_larger_than_the_free_space_is_refused_whole():
    folder = temp_folder("duramen-full-")
    if not mount_tmpfs(folder, 1200):
        skip("cannot mount")
    try:
        ballast, value = os.path.join(folder, "ballast"), os.urandom(100 << 20)
        with Node(data=os.path.join(folder, "data")) as node:
            client = node.client()
            client.must("SET", "k", value[:40 << 20])  # the WAL's files have their full size now
            fill(ballast, 90 << 20)
            reply = client.cmd("SET", "k", value)
            check(isinstance(reply, RespError) and "no space" in str(reply), reply)
            check(client.must_all([("SET", "small", 1), ("STRLEN", "k")]) == ["OK", 40 << 20])
            os.unlink(ballast)
            eventually(lambda: client.cmd("SET", "k", value) == "OK", what="the write after space is back")
    finally:
        subprocess.run(["umount", "-l", folder])


def test_a_node_on_a_full_disk_restarts_reads_and_deletes():
    folder = temp_folder("duramen-full-")
    if not mount_tmpfs(folder, 420):
        skip("cannot mount")
    try:
        with Node(data=os.path.join(folder, "data"), args=["--memory", "16MiB"]) as node:
            client = node.client()
            value = os.urandom(20000)  # compression must not make it smaller
            stored = 0
            while client.cmd("SET", "k%d" % stored, value) == "OK":
                stored += 1
                check(stored < 40000, "the disk did not fill")
            # the log's small first files are spare by now, and would make room when it removes them
            node.kill9()
            for path in glob.glob(node.data + "/wal/slot-000[012]") + glob.glob(node.data + "/wal/*.new"):
                os.unlink(path)
            # whoever else writes there takes the last byte, too
            fill(os.path.join(folder, "rest"), 0)
            check(os.statvfs(folder).f_bavail == 0, "the disk is not full")
            left = set(range(stored))
            for run in range(6):
                if run > 0:
                    node.kill9()
                node.start()
                client = node.client()
                for i in list(left)[:: 53]:
                    check(client.cmd("GET", "k%d" % i) == value, "reads go on", run, i)
                gone = sorted(left)[run:: 17]
                for i in gone[:-2]:
                    check(client.cmd("DEL", "k%d" % i) == 1, "a key can be deleted", run, i)
                check(client.cmd("MULTI") == "OK" and client.cmd("UNLINK", "k%d" % gone[-2]) == "QUEUED")
                check(client.cmd("EXEC") == [1], "a transaction that only deletes is taken")
                check(node.http("DELETE", "/kv/k%d" % gone[-1])[0] == 204, "and so is that of HTTP")
                left -= set(gone)
            eventually(lambda: client.cmd("SET", "again", value) == "OK", what="writes after keys were deleted")
            check(os.statvfs(folder).f_bavail == 0, "nobody has made room on the disk")
            node.kill9()
            node.start()
            client = node.client()
            check(client.cmd("GET", "again") == value)
            for i in range(stored):
                check(client.cmd("STRLEN", "k%d" % i) == (len(value) if i in left else 0), "after the last start", i)
            print("%d values stored, %d deleted" % (stored, stored - len(left)))
    finally:
        subprocess.run(["umount", "-l", folder])


def test_buckets_without_leaders_refuse_and_delete():
    folder = temp_folder("duramen-full-")
    if not mount_tmpfs(folder, 300):
        skip("cannot mount")
    try:
        with Node(data=os.path.join(folder, "data"), args=["--memory", "64MiB"]) as node:
            client = node.client()
            value = b"v" * 500000
            for mode in ("quorum", "gossip"):
                client.must("BUCKET", "CREATE", mode, "MODE", mode)
            for mode in ("quorum", "gossip"):
                client.must("SELECT", mode)
                eventually(lambda: client.cmd("SET", "k0", value) == "OK", what="room for a first key")
                refused = 0
                for i in range(1, 2000):
                    reply = client.cmd("SET", "k%d" % i, value)
                    check(reply == "OK" or reply.word == "OOM", mode, reply)
                    refused = 0 if reply == "OK" else refused + 1
                    if refused < 20:
                        continue
                    # the room of what was deleted before may come back just now
                    status = node.http("PUT", "/buckets/%s/kv/large%d" % (mode, i), value * 24)[0]
                    check(status in (204, 507), mode, status)
                    if status == 507:
                        break
                check(refused >= 20 and status == 507, "the disk did not fill")
                reply = client.cmd("DEL", "k0")
                check(reply == 1, "a key can be deleted", mode, reply)
                check(client.cmd("FLUSHDB") == "OK", mode)
                eventually(lambda: client.cmd("SET", "again", value) == "OK", what="writes after keys were deleted")
    finally:
        subprocess.run(["umount", "-l", folder])


def test_a_node_with_holes_in_its_file_lives_on_a_full_disk():
    folder = temp_folder("duramen-full-")
    if not mount_tmpfs(folder, 600):
        skip("cannot mount")
    try:
        with Node(data=os.path.join(folder, "data"), args=["--memory", "16MiB"]) as node:
            client = node.client()
            value = os.urandom(20000)
            for size, count in ((20000, 4000), (300, 40000)):
                for start in range(0, count, 500):
                    client.must_all([("SET", "k%d:%d" % (size, i), value[:size]) for i in range(start, start + 500)])
            check(run("compact", "--node", node.http_address).code == 0)
            for start in range(0, 3600, 400):
                client.must_all([("DEL", "k20000:%d" % i) for i in range(start, start + 400)])
            before = os.statvfs(folder).f_bavail
            done = run("compact", "--node", node.http_address)
            check(done.code == 0, done)
            check((os.statvfs(folder).f_bavail - before) * 4096 > 20 << 20, "no disk space came back", done)
            fill(os.path.join(folder, "ballast"), 0)
            refused = 0
            for i in range(20000):
                refused += isinstance(client.cmd("SET", "n%d" % i, os.urandom(20000 if i % 2 else 300)), RespError)
                if refused > 20:
                    break
            check(refused > 20, "the disk did not fill")
            for i in range(3600, 4000):
                check(client.cmd("GET", "k20000:%d" % i) == value, "reads go on", i)
            for start in range(0, 40000, 500):
                for reply in client.pipeline([("DEL", "k300:%d" % i) for i in range(start, start + 500)]):
                    check(reply == 1, "a removal was refused on a full disk", start, reply)
            node.kill9()
            node.start()
            client = node.client()
            check(client.must("EXISTS", "k300:1", "k300:39999") == 0)
            os.unlink(os.path.join(folder, "ballast"))
            eventually(lambda: client.cmd("SET", "again", "1") == "OK", what="writes come back")
            check(node.term() == 0)
            check(run("verify", node.data).code == 0)
    finally:
        subprocess.run(["umount", "-l", folder])


def test_a_disk_that_is_full_again_after_a_compaction():
    if not can_cut_power():
        skip("cannot mount")
    with LoopFileSystem(500) as disk:
        disk.mount()
        with Node(data=os.path.join(disk.mountpoint, "data"), args=["--memory", "16MiB"]) as node:
            for round in range(2):
                client = node.client()
                # values of several pages want neighbours, and free pages are none
                stored = [fill_by_clients(client, size) for size in (20000, 2000)]
                check(stored[0] > 2000, "most of the disk could be used", round, stored)
                # a checkpoint makes room for a few more now and then
                all_told = set()
                eventually(lambda: fill_by_clients(client, 2000) >= 0 and (all_told.update(told(node)) or len(all_told) == 4), 60,
                           "everybody is told that the disk is full")
                if round > 0:
                    node.kill9()
                    node.start()
                    client = node.client()
                check(client.cmd("FLUSHALL") == "OK")
                eventually(lambda: not told(node), 60, "everybody is told that there is room, though nobody writes")
                check((reply := client.cmd("SET", "k", "v")) == "OK", "writes after everything was deleted", round, reply)
                done = run("compact", "--node", node.http_address, timeout=120)
                check(done.code == 0, done)
            check(node.term() == 0)
            check(run("verify", node.data).code == 0)


main()
