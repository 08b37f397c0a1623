#!/usr/bin/env python3
"""The verdict and `duramen status`: what they say is what a write gets."""

import itertools
import json
import os
import pty
import re
import subprocess
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, can_cut, check, eventually, in_time, key_of_range, main, small_disk  # noqa: E402
from lib import DURAMEN, Node, expect_outage, labels, own_environment, run, skip  # noqa: E402
from terminal import Terminal  # noqa: E402

LABELS = {"OK": "ok", "DEGRADED": "degraded", "NO WRITES": "no_writes"}


def verdict(node):
    return node.status()["verdict"]


def comes(node, state, words="", seconds=None):
    """Waits for the verdict, and sees that the command, /metrics and INFO show it. Returns what the command prints."""
    def shown():
        told, result = verdict(node), node.run("status")
        first = result.out.split("\n")[0]
        check(result.code == (0 if first.startswith("OK") else 1), "0 only for OK", result)
        same = first.startswith("%s - %s." % (state, told["why"])) and \
            ('duramen_verdict{state="%s"} 1' % LABELS[state]).encode() in node.http("GET", "/metrics")[2] and \
            ("verdict:%s\r\n" % LABELS[state]).encode() in node.client().must("INFO")
        return told["state"] == state and words in first and same and result.out

    try:
        return eventually(shown, seconds, "%s says %s %s" % (node.name, state, words))
    except Exception:
        print(node.run("status").out)
        raise


def row(text, name):
    return next(line for line in text.split("\n") if line.startswith(name + " "))


def test_it_fits_a_terminal():
    """A stand-in answers with a real status whose members are changed."""
    class Answers(BaseHTTPRequestHandler):
        def do_GET(self):
            body = json.dumps(status).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with Node() as node:
        status = json.loads(node.http("GET", "/status")[2])
    own = status["members"][0]
    status["verdict"].update(state="DEGRADED", why="a long reason " * 9, notes=["a long note " * 9])
    server = HTTPServer(("127.0.0.1", 0), Answers)
    Thread(target=server.serve_forever, daemon=True).start()
    address = "127.0.0.1:%d" % server.server_port
    for name, parts in (("n", 1), ("duramen-eu-west-1a-", 2), ("n" * 62, 7)):
        status["members"] = [
            {**own, "name": name + "1", "zone": "", "resp": "[2001:db8:85a3:8d3:1319:8a2e:370:7348]:7379"},
            {**own, "name": name + "2", "state": "dead", "reachable": False, "state_seconds": 6, "repair_in_seconds": 590}]
        for flags in ([], ["--details"]) if len(name) < 30 else ([],):
            with Terminal(["status", "--node", address, *flags], rows=100) as terminal:
                terminal.wait()
                text = terminal.text()
                check(terminal.screen.overflows == 0 and name + "2" in text, text)
            check(flags or ("in 10 min" in text and "since" in text and text.count("\nNODE ") <= parts), text)
    check(len(row(run("member", "list", "--node", address).out, name + "1").split()) == 7, "an empty cell is not -")
    check(re.search(r"dead since .* in 10 min", row(run("status", "--node", address).out, name + "2")), "a pipe has whole rows")
    server.shutdown()


def refused(node, ranges):
    """How many ranges refuse a write through the node."""
    clients = [node.client() for _ in range(ranges)]
    for part, client in enumerate(clients, 1):
        client.send("SET", key_of_range(part, ranges), "x" * 1000)
    return sum(client.read() != "OK" for client in clients)


def on_terminal(*args, **variables):
    ours, theirs = pty.openpty()
    environment = {**own_environment(), "TERM": "xterm", "NO_COLOR": "", **variables}
    subprocess.run([DURAMEN, *args], stdout=theirs, env=environment, timeout=60, check=True)
    text = os.read(ours, 1 << 16).decode()
    os.close(ours)
    os.close(theirs)
    return text


def test_one_node():
    with Node(args=["--name", "alpha", "--http", "off", "--ranges", "4"]) as node:
        there = ("status", "--node", node.ready["resp"])
        result = run(*there)
        check(result.code == 0 and result.out.startswith("OK - alpha is up"), "at once, and without HTTP", result)
        check("loss of its disk" in result.out and not re.search("LAG|UNAPPLIED|\033", result.out), result)
        node.client().must("MSET", "a", 1, "b", 2)
        check(json.loads(run(*there, "--json").out)["cluster_keys"] == 2)
        check("\nLAG: " in run(*there, "--details").out)
        check(on_terminal(*there).startswith("\033[1;32mOK") and "\033" not in on_terminal(*there, NO_COLOR="1"))
        for wrong in (["--wait=soon"], ["--wait", "--watch"], ["now"], ["--watch=1ms"]):
            check(run(*there, *wrong).code == 2, wrong)
    result = run(*there, "--wait", "300ms")
    check(result.code == 1 and result.out == "" and "cannot be reached" in result.err, result)


@labels("spread")
def test_three_nodes_die_one_by_one():
    with Cluster(3, ranges=4, settle=False) as cluster:
        first, second, third = cluster
        check(third.run("status", "--wait").out.startswith("OK - all 3 nodes"))
        first.kill9()
        text = comes(second, "DEGRADED", "n1 is dead or cut off; 4 of 12 copies are missing")
        check(re.fullmatch(r"n1 +dead since [0-9:]{8} \(\d+ s\) +0 +0 +4 +- +- +\S+ +manual", row(text, "n1")), text)
        check("load" not in second.status()["members"][0], "nothing old is shown of it")
        check(third.run("status", "--json").code == 1)
        cluster.wait_writable(third)
        second.kill9()
        comes(third, "NO WRITES", "all 4 ranges refuse writes (no majority)")
        nodes = ",".join(node.http_address for node in cluster)
        result = run("status", "--wait=0", "--json", "--node", nodes)
        check(result.code == 1 and json.loads(result.out)["verdict"]["ranges_refusing"] == 4, result)


def test_a_removal_that_leaves_two_warns():
    with Cluster(4, ranges=4) as cluster:
        result = cluster[0].run("member", "remove", "n4")
        check(result.code == 0 and result.err == "", result)
        result = cluster[1].run("member", "remove", "n3", "--json")
        check(result.code == 0 and "failure of either now stops all writes" in result.err, result)
        check(json.loads(result.out)["warning"] in result.err and "n1 and n2" in result.err, result)
        check("either" in comes(cluster[0], "OK", "both nodes"))


@labels("long", "spread")
def test_nodes_that_hang():
    with Cluster(3, ranges=4) as cluster:
        comes(cluster[0], "OK")
        for node, state, count in ((cluster[2], "DEGRADED", 0), (cluster[1], "NO WRITES", 4)):
            node.freeze()
            began = time.monotonic()
            comes(cluster[0], state, node.name)
            in_time(time.monotonic() - began < 5, state, time.monotonic() - began)
            check(refused(cluster[0], 4) == count)
        for node in cluster:
            node.thaw()
        check(len({comes(node, "OK").split("\n")[0] for node in cluster}) == 1)


@labels("long", "spread")
def test_a_node_that_is_cut_off():
    if not can_cut():
        skip("links cannot be cut here")
    with Cluster(3, ranges=4, links=True) as cluster:
        cluster.isolate(cluster[0])
        comes(cluster[0], "NO WRITES", "n1 is cut off")
        check(len({comes(node, "DEGRADED", "n1 is dead or cut off; 4 of").split("\n")[0] for node in cluster[1:]}) == 1)
        check(refused(cluster[0], 4) == 4 and refused(cluster[1], 4) == 0)
        cluster.heal()
        for node in cluster:
            comes(node, "OK")


@labels("long", "serial", "spread")
def test_hand_overs_and_a_rolling_restart_refuse_nothing():
    with Cluster(3, ranges=16) as cluster:
        comes(cluster[0], "OK")
        watch = subprocess.Popen([DURAMEN, "status", "--watch=100ms", "--json", "--node", cluster[0].http_address],
                                 stdout=subprocess.PIPE)
        try:
            for name in ("n2", "n3", "n1"):
                check(cluster[1].run("leader", "transfer", name).code == 0)
                for _ in range(12):
                    told = json.loads(watch.stdout.readline())["verdict"]
                    check(told["state"] == "OK", "a hand-over does not show", told)
        finally:
            watch.kill()
            watch.wait()
        for node in cluster:
            check(node.term() == 0)
            other = next(each for each in cluster if each is not node)
            comes(other, "DEGRADED", node.name)
            check(refused(other, 16) == 0)
            waiting = subprocess.Popen([DURAMEN, "status", "--wait", "--node", node.http_address], stdout=subprocess.PIPE)
            node.start()
            check(waiting.communicate(timeout=90)[0].startswith(b"OK") and waiting.returncode == 0)


@labels("long")
def test_watch_goes_on_through_other_members():
    with Cluster(3, ranges=4) as cluster:
        watch = subprocess.Popen([DURAMEN, "status", "--watch=200ms", "--node", cluster[0].http_address], stdout=subprocess.PIPE, text=True)

        def shows(start):
            check(any(watch.stdout.readline().startswith(start) for _ in range(2000)), start)

        try:
            shows("OK - ")
            cluster[0].kill9()
            shows("DEGRADED - n1 ")
            cluster[1].kill9()
            cluster[2].kill9()
            shows("NO ANSWER - ")
            cluster[2].start()
            shows("NO WRITES - ")
            shows("n1    dead  ")  # since before n3 started
        finally:
            watch.kill()
            watch.wait()


@labels("long", "spread")
def test_full_disks():
    folders = [small_disk(), small_disk()]
    with Cluster(0, ranges=4, args=["--memory", "16MiB"], settle=False) as cluster:
        for folder in folders:
            cluster.add(data=os.path.join(folder, "data"))
        roomy = cluster.add()
        comes(roomy, "OK")
        client, numbers = roomy.client(), itertools.count()
        check(roomy.run("leader", "transfer", "n1").code == 0)
        eventually(lambda: roomy.run("leader", "transfer", "n3", "--range", 1) and roomy.status()["ranges"][0]["leader"] == "n3")

        def write():
            """To the range that n3 leads: nobody else has a client to refuse."""
            return client.cmd("SET", "{%s}%d" % (key_of_range(1, 4), next(numbers)), os.urandom(200000))

        def fill(node, folder):
            subprocess.run(["dd", "if=/dev/zero", "of=" + os.path.join(folder, "ballast"), "bs=1M"], stderr=subprocess.DEVNULL, check=False)
            comes(roomy, "DEGRADED", node.name)

        fill(cluster[0], folders[0])
        eventually(lambda: write() and "disk of n1 is full" in verdict(roomy)["why"], 60, "its reserves are used up")
        eventually(lambda: write() and cluster.leaders(2)["n1"] == 0, what="it hands over by itself")
        comes(roomy, "DEGRADED", "disk of n1")
        check(refused(cluster[0], 4) == 0)
        expect_outage()  # two of the three disks get full
        fill(cluster[1], folders[1])
        eventually(lambda: write() != "OK" and verdict(roomy)["state"] == "NO WRITES", 120, "a refusal, and the verdict says so")
        for folder in folders:
            subprocess.run(["mount", "-o", "remount,size=2g", folder], check=True)
        comes(roomy, "OK", seconds=90)
    for folder in folders:
        subprocess.run(["umount", "-l", folder], check=False)


@labels("long")
def test_damage_shows_until_it_is_gone():
    value = b"a value that is going to be damaged"
    with Node(args=["--name", "n1", "--ranges", "4"]) as node:
        node.client().must("SET", "k", value)
        check(node.term() == 0)
        with open(os.path.join(node.data, "db", "data.mdb"), "r+b") as file:
            file.seek(file.read().index(value))
            file.write(b"A")
        node.start()
        check(node.client().cmd("GET", "k") != value)
        there = ("status", "--node", node.http_address)
        start = "DEGRADED - damaged data was found on n1; 1 of 4 copies is missing. Write"
        eventually(lambda: run(*there).out.startswith(start), what="damage")
        node.client().must("SET", "k", "anew")
        result = run(*there, "--wait=100s")
        check(result.code == 0 and "is repaired" in result.out, result)


@labels("long", "spread")
def test_five_nodes_count_each_key_once_and_repair():
    with Cluster(5, ranges=16, args=["--replace-after", "8s"]) as cluster:
        client = cluster[0].client()
        client.must_all([("SET", "k%d" % i, i) for i in range(5000)])
        client.must("BUCKET", "CREATE", "q", "MODE", "quorum")
        cluster[0].enter("q").must_all([("SET", "k%d" % i, i) for i in range(100)])
        for node in cluster:
            eventually(lambda node=node: node.status()["cluster_keys"] == 5100, what="the keys at " + node.name)
            check(node.status()["keys"] < 5100)
            eventually(lambda node=node: all(each.get("load", {}).get("memory_bytes") for each in node.status()["members"]), what="memory")
        cluster[4].kill9()
        text = comes(cluster[0], "DEGRADED", "n5 is dead or cut off; ")
        check(re.search(r"  in \d s$", row(text, "n5")), text)
        text = comes(cluster[0], "DEGRADED", "n5 is dead or cut off. ", 60)
        eventually(lambda: sum(each["copies"]["whole"] for each in cluster.status()["members"]) == 48, what="all copies")
        cluster[3].kill9()
        cluster[2].kill9()
        comes(cluster[0], "NO WRITES", "n3, n4 and n5 are dead")
        eventually(lambda: verdict(cluster[0])["ranges_refusing"] == refused(cluster[0], 16) < 16, what="as many as refuse")
        check(cluster.status()["cluster_keys"] is None)


@labels("long", "serial")
def test_followers_count_keys_while_clients_write():
    with Cluster(3, ranges=64) as cluster:
        client = cluster[0].client()
        comes(cluster[2], "OK")
        eventually(lambda: cluster[2].status()["cluster_keys"] == 0, what="no keys")
        unknown, end = 0, time.monotonic() + 6
        while time.monotonic() < end:
            client.must_all([("SET", "k%d" % i, i) for i in range(200)])
            unknown += cluster[2].status()["cluster_keys"] is None
        check(unknown == 0, "times that the keys were not known", unknown)


@labels("long", "spread")
def test_a_node_that_only_forwards_has_a_load():
    with Cluster(3, ranges=1) as cluster:
        leader = cluster.busiest()
        other = next(node for node in cluster if node is not leader)
        client = other.client()
        for ask in (lambda: client.must("SET", "k", "v"), lambda: other.http("PUT", "/kv/k", b"v")):
            def loads():
                return {each["name"]: each.get("load", {}) for each in leader.status()["members"]}

            def counted():
                for _ in range(20):
                    ask()
                now = loads()
                return now[other.name].get("commands_per_second", 0) > 10 and now[other.name]["p99_us"] > 0 and now

            check(eventually(counted, what="its clients' commands")[leader.name]["commands_per_second"] == 0)
            eventually(lambda: loads()[other.name]["commands_per_second"] == 0, what="nothing")


@labels("long", "serial")
def test_estimates_of_moves_come_true():
    with Cluster(3, ranges=16) as cluster:
        cluster[0].client().must_all([("SET", "k%d" % i, os.urandom(1000)) for i in range(8000)])
        check(cluster[0].run("move", "limit", "256KiB").code == 0 and cluster[0].run("move", "pause").code == 0)
        cluster.add()
        total = eventually(lambda: (lambda now: now["copies"] == 12 and now)(cluster.status()["moves_total"]), what="all is counted")
        check(3e6 < total["bytes_left"] < 12e6 and total["eta_seconds"] is None, "of 6 MB that have not begun", total)
        check("paused" in comes(cluster[0], "OK"))
        check(cluster[0].run("move", "resume").code == 0)
        ends = []
        while total["copies"] > 0:
            time.sleep(0.5)
            status = cluster.status(1)
            total = status["moves_total"]
            check(status["verdict"]["state"] == "OK", status["verdict"])
            if total["eta_seconds"] is not None:
                ends.append(time.monotonic() + total["eta_seconds"])
        errors = sorted(abs(end - time.monotonic()) for end in ends)
        check(len(errors) >= 10, errors)
        in_time(errors[len(errors) * 3 // 4] < 3, "seconds by which the end was missed", errors)


@labels("long")
def test_a_node_without_a_verdict_is_judged_by_its_figures():
    """As an older one answers: the same, without what is new."""

    class Older(BaseHTTPRequestHandler):
        def do_GET(self):
            status = cluster.status()
            for name in ("verdict", "cluster_keys", "moves_total"):
                del status[name]
            for member in status["members"]:
                for name in ("reachable", "leaving", "leads", "copies", "state_seconds", "repair_in_seconds"):
                    del member[name]
                member["version"] += "\033[2J"
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(status).encode())

        def log_message(self, *_):
            pass

    with Cluster(3, ranges=4) as cluster, HTTPServer(("127.0.0.1", 0), Older) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        for dying, start in ((None, "OK - all 3"), (2, "DEGRADED - n3 is dead"), (1, "NO WRITES - all 4 ranges")):
            if dying:
                cluster[dying].kill9()
            eventually(lambda start=start: run("status", "--node", server.server_port).out.startswith(start), what=start)
        result = run("status", "--node", server.server_port)
        check(result.code == 1 and "older than 0.7" in result.out and "\033" not in result.out, result)
        server.shutdown()


main()
