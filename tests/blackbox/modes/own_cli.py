#!/usr/bin/env python3
"""`duramen own`, `directory` and `bucket`: a command runs while, and only while, it has the exclusive right to a key."""

import atexit
import json
import os
import signal
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, can_cut  # noqa: E402
from lib import DURAMEN, Node, check, eventually, in_time, labels, main, run, temp_folder  # noqa: E402


def make_directory(node):
    check(node.client().cmd("BUCKET", "CREATE", "jobs", "MODE", "directory") == "OK")


def seen(node):
    """How the right to the key stands."""
    return json.loads(run("directory", "a", "--json", "--node", node.http_address).out)


def own(node, *command, flags=()):
    """A running `duramen own a -- COMMAND`."""
    process = subprocess.Popen([DURAMEN, "own", "a", "--node", node.http_address, *flags, "--", *command],
                               stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    atexit.register(process.kill)  # when a check has failed; its command ends with it
    return process


def has_begun(process):
    """Waits until the command, a script that says its number at first, runs; returns the number."""
    return int(process.stdout.readline())


def lives(pid):
    try:
        with open("/proc/%d/stat" % pid, encoding="ascii") as stat:
            return stat.read().rsplit(")", 1)[1].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def ends(process, code, says="", seconds=15):
    out, err = process.communicate(timeout=seconds)
    check(process.returncode == code and says in err, process.returncode, out, err)
    return out


STAYS = "echo $$; trap '' TERM; while :; do sleep 0.1; done"


@labels("long")
def test_buckets_on_the_command_line():
    with Node() as node:
        def bucket(*words):
            return run("bucket", *words, "--node", node.http_address)

        check(bucket("create", "jobs", "--mode", "directory", "--protocol", "ivy").code == 0)
        check(bucket("info", "jobs").out.splitlines()[1].split() == ["jobs", "directory", "ivy", "ivy", "zonestar"])
        check(json.loads(bucket("list", "--json").out) == json.loads(node.http("GET", "/buckets")[2]))
        result = bucket("create", "jobs", "--mode", "leader")
        check(result.code == 1 and "there is a bucket of this name" in result.err, result)
        result = bucket("create", "b", "--mode", "directory", "--protocol", "raft")
        check(result.code == 1 and "arrow, ivy and arvy" in result.err, result)
        for words in ((), ("make",), ("create",), ("list", "jobs"), ("drop", "jobs", "--mode", "leader"), ("info", "x" * 65)):
            check(bucket(*words).code == 2, words)
        check(bucket("drop", "jobs").code == 0 and bucket("drop", "jobs").code == 1)
        result = run("own", "a", "--node", node.http_address, "--", "true")
        check(result.code == 1 and "bucket create" in result.err, result)


@labels("long")
def test_a_command_that_has_the_right():
    with Node() as node:
        make_directory(node)
        shows = own(node, "sh", "-c", "echo $DURAMEN_FENCE $DURAMEN_KEY $DURAMEN_BUCKET; exit 7")
        epoch, key, bucket = ends(shows, 7).split()
        check(int(epoch) > 0 and (key, bucket) == ("a", "jobs"))
        check(seen(node)["state"] == "free", "it is given up in the end")
        ends(own(node, "sh", "-c", "kill -9 $$"), 137)
        ends(own(node, "no-such-command"), 127, "no-such-command")
        ends(own(node, "/etc/passwd"), 126, "/etc/passwd")
        # one after the other, and whoever does not get it in time is told
        pipe = os.path.join(temp_folder(), "go")
        os.mkfifo(pipe)
        first = own(node, "sh", "-c", "echo $$; read line < " + pipe)
        has_begun(first)
        ends(own(node, "true", flags=("--wait", "200ms")), 1, "was not granted within 0.2 s")
        second = own(node, "true")
        eventually(lambda: len(seen(node)["queue"]) == 1, what="it waits")
        with open(pipe, "w", encoding="ascii") as go:
            go.write("\n")
        ends(first, 0)
        ends(second, 0)


@labels("long")
def test_signals_reach_the_command():
    with Node() as node:
        make_directory(node)
        for number in (signal.SIGTERM, signal.SIGINT):
            process = own(node, "sh", "-c", "trap 'exit 9' TERM INT; echo $$; while :; do sleep 0.1; done")
            has_begun(process)
            process.send_signal(number)
            ends(process, 9)
        # nobody renews the right any more, so the command must not go on
        process = own(node, "sh", "-c", STAYS)
        pid = has_begun(process)
        process.kill()
        eventually(lambda: not lives(pid), what="the command ends")


def test_a_right_that_is_lost_ends_the_command():
    with Node() as node:
        make_directory(node)
        process = own(node, "sh", "-c", STAYS, flags=("--ttl", "1500ms"))
        pid = has_begun(process)
        check(node.http("DELETE", "/buckets/jobs/own/a?epoch=%d" % seen(node)["epoch"])[0] == 204)
        ends(process, 1, "was lost")
        check(not lives(pid), "it lives")
        # nor does it go on if no node says anything
        process = own(node, "sh", "-c", STAYS, flags=("--ttl", "1500ms"))
        pid = has_begun(process)
        time.sleep(1)
        node.kill9()
        killed = time.monotonic()
        eventually(lambda: not lives(pid), what="the command ends")
        in_time(time.monotonic() - killed < 1.7, "it has outlived its right")
        ends(process, 1, "was lost")


# a shell whose worker is in a session of its own, and takes no signal seriously
WORKER = "setsid sh -c 'trap \"\" TERM HUP USR1 USR2 ALRM; echo $$; while :; do sleep 0.1; done' & wait"


def test_nothing_runs_on_without_the_right():
    with Node() as node:
        make_directory(node)
        ways = [(number, "") for number in (
            signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGALRM, signal.SIGKILL, signal.SIGSTOP)]
        # a shell that traps the signal ends as if by itself, also if it has not come to its wait yet
        for number, trap in ways + [(signal.SIGUSR1, "trap 'exit 0' USR1; ")]:
            process = own(node, "sh", "-c", trap + WORKER, flags=("--ttl", "3s"))
            worker = has_begun(process)
            process.send_signal(number)
            other = node.client()
            other.must("SELECT", "jobs")
            check(other.must("OWN", "a", "WAIT", 60000) is not None, "the right is kept", number, trap)
            check(not lives(worker), "another has the right, and the worker runs", number)
            other.must("OWN.RELEASE", "a")
            process.kill()
            process.communicate()
        # what a command leaves that ends by itself is its own affair
        process = own(node, "sh", "-c", "setsid sleep 60 > /dev/null 2>&1 & echo $!")
        left = int(ends(process, 0))
        check(lives(left))
        os.kill(left, signal.SIGKILL)


@labels("long")
def test_members_that_listen_on_all_addresses():
    if not can_cut():
        return
    password = os.path.join(temp_folder(), "password")
    with open(password, "w", encoding="ascii") as file:
        file.write("correct horse\n")
    with Cluster(3, links=True) as cluster:
        for node in cluster:
            check(node.term() == 0)
            node.args += ["--password-file", password]
            node.addresses["--http"] = "0.0.0.0:7380"
        for node in cluster:
            node.start()
        # on another machine; there 0.0.0.0 is that machine
        flags = ("--password-file", password, "--node", cluster[0].place.address + ":7380")
        eventually(lambda: run("bucket", "create", "jobs", "--mode", "directory", *flags).code == 0, what="they serve")

        def all_are_known():
            status = run("status", "--json", *flags)
            return status.code == 0 and all(member["http"] == "0.0.0.0:7380" for member in json.loads(status.out)["members"])

        eventually(all_are_known, 60, "the members' new addresses are known")
        process = own(cluster[0], "sh", "-c", "echo $$; sleep 12", flags=("--ttl", "10s") + flags)
        has_begun(process)
        cluster[0].kill9()
        ends(process, 0, seconds=60)


@labels("long")
def test_a_command_outlives_the_node_that_it_asked():
    with Cluster(3) as cluster:
        make_directory(cluster[1])
        process = own(cluster[0], "sh", "-c", "echo $$; sleep 7", flags=("--ttl", "6s"))
        has_begun(process)
        cluster[0].kill9()
        ends(process, 0)
        # a list of nodes does, too; and the one that died is in nobody's way
        process = own(cluster[0], "true", flags=("--node", "%s,%s" % (cluster[0].http_address, cluster[1].http_address)))
        ends(process, 0, seconds=30)
        result = run("directory", "a", "--node", cluster[2].http_address)
        check(result.code == 0 and "\033" not in result.out, result)
        check(max(map(len, result.out.splitlines())) <= 80 and "gets it, epoch" in result.out, result.out)


main()
