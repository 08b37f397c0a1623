#!/usr/bin/env python3
"""The continuous backup of an older release, beside strings in pages."""

import contextlib
import glob
import os
import subprocess
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import DURAMEN, Node, check, eventually, labels, main, run, temp_folder  # noqa: E402
from released import V0_8, V0_9, released  # noqa: E402

MIB = 1 << 20
KEYS = ("visitors", "bits", "journal", "untouched", "expiring", "deleted", "renamed", "new name", "copy", "plain")


def must_run(*args, **options):
    result = run(*args, **options)
    check(result.code == 0, result)


def make_paged_strings(client):
    client.must_all([("PFADD", "visitors", *range(5000)), ("PFADD", "visitors", *range(5000, 5100))])
    client.must_all([("SETRANGE", key, 50000, os.urandom(300000)) for key in KEYS[1:7]])
    client.must("HSET", "hash", *range(4000))


def values(client):
    return client.must_all([("GET", key) for key in KEYS] + [("HLEN", "hash")])


@contextlib.contextmanager
def continuous(program, node, folder):
    """Backs up from before the body's first write until after its last."""
    def count():
        return len(glob.glob(f"{folder}/*.backup"))

    command = [program, "backup", "--continuous", "--dir", folder, "--node", node.http_address]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as shipper:
        try:
            eventually(lambda: count() > 0 and b'"backup_restorable_age_ms":null' not in node.http("GET", "/status")[2],
                       what="the first restorable point")
            yield count
        finally:
            shipper.terminate()
            print(shipper.communicate()[1])


def check_restores(folder, wanted, programs):
    for program in programs:
        data = temp_folder() + "/data"
        must_run("verify", folder, program=program)
        must_run("restore", "--in", folder, "--data", data, program=program)
        must_run("verify", data, program=program)
        with Node(data=data, start=False) as node:
            node.command = lambda whole=node.command(): [program if word == DURAMEN else word for word in whole]
            node.start()
            with node.client() as client:
                check(values(client) == wanted, "a data directory has other values", program)
        with Node() as node, node.client() as client:
            must_run("restore", "--in", folder, "--node", node.http_address, program=program)
            check(values(client) == wanted, "a running node has other values", program)


def test_an_older_cut_keeps_strings_out_of_the_pages():
    old = {"User-Agent": "duramen/0.8.0"}
    with Node() as node, node.client() as client:
        client.must("SETRANGE", "k", 9000, "x" * 2000)
        status, _, cut = node.http("GET", "/backup/cut", headers=old)
        check(status == 200 and cut[8] == 7 and node.http("GET", "/backup/cut")[2][8] == 8, status, cut[:200])
        client.must("APPEND", "k", "x")
        eventually(lambda: b"\nduramen_collection_parts 0\n" in node.http("GET", "/metrics")[2], what="no pages are left")


@labels("long")
def test_it_begins_while_strings_in_pages_are_written():
    folder, older, stop = temp_folder(), released(V0_8), threading.Event()
    with Cluster(3) as cluster, cluster[1].client() as client:
        def write():
            with cluster[2].client() as writer:
                while not stop.wait(0.02):
                    writer.must_all([("PFADD", "visitors", os.urandom(8)), ("APPEND", "journal", "line")])

        make_paged_strings(client)
        writer = threading.Thread(target=write)
        writer.start()
        try:
            with continuous(older, cluster[1], folder) as full_backups:
                client.must_all([("COPY", "untouched", "copy"), ("RENAME", "renamed", "new name"), ("EXPIRE", "expiring", 5000),
                                 ("SETBIT", "bits", 8 * MIB, 1), ("HSET", "hash", "a", "b")])
                stop.set()
                writer.join()
                client.must("DEL", "deleted")
        finally:
            stop.set()
        check(full_backups() == 1, "the log has a gap")
        wanted = values(client)
    check_restores(folder, wanted, (older, DURAMEN))


@labels("long")
def test_it_begins_anew_after_what_it_cannot_hold():
    folder, older = temp_folder(), released(V0_8)
    with Node() as node, node.client() as client:
        make_paged_strings(client)
        with continuous(older, node, folder) as full_backups:
            client.must_all([("SETRANGE", "long", 16 * MIB, "z"), ("DEL", "long")])
            eventually(lambda: full_backups() > 1, what="a new full backup")
            client.must("BUCKET", "SET", 0, "SPREAD")  # this copies pages
            eventually(lambda: full_backups() > 2, what="a new full backup")
            client.must("APPEND", "journal", "line")
        wanted = values(client)
    check_restores(folder, wanted, (older, DURAMEN))


@labels("long")
def test_a_restore_of_any_release_ignores_the_copies_for_changefeeds():
    folder, older = temp_folder(), released(V0_9)
    with Node() as node, node.client() as client, node.client() as watcher:
        make_paged_strings(client)
        watcher.must("DURAMEN.WATCH", "")
        with continuous(older, node, folder):
            client.must_all([("APPEND", "journal", "line"), ("SETRANGE", "bits", 16 * MIB - 1, "z"), ("RENAME", "renamed", "new name")])
        wanted = values(client)
    check_restores(folder, wanted, (older, DURAMEN))


@labels("long")
def test_a_newer_command_continues_its_log():
    folder, older = temp_folder(), released(V0_8)
    with Node(args=("--memory", "64MiB")) as node, node.client() as client:
        def has_pages():
            client.must_all([("SET", "filler", bytes(4 * MIB)), ("DEL", "probe"), ("SETRANGE", "probe", 0, "x" * 5000)])
            return node.http("GET", "/backup/cut", headers={"User-Agent": "curl"})[0] == 200 and parts() > before

        def parts():
            lines = node.http("GET", "/metrics")[2].decode().splitlines()
            return next(float(line.split()[1]) for line in lines if line.startswith("duramen_collection_parts "))

        make_paged_strings(client)
        before = parts()
        with continuous(older, node, folder):
            client.must("SET", "plain", "old")
        with continuous(DURAMEN, node, folder) as full_backups:
            eventually(has_pages, what="strings go into pages again")
            client.must_all([("SETBIT", "bits", 500000, 1), ("SETBIT", "bits", 500001, 1), ("EXPIRE", "expiring", 5000),
                             ("RENAME", "renamed", "new name"), ("SETRANGE", "journal", 17 * MIB, "z")])
        check(full_backups() == 1, "the log has a gap")
        wanted = values(client)
    check_restores(folder, wanted, (DURAMEN,))


if __name__ == "__main__":
    main()
