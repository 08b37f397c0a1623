#!/usr/bin/env python3
"""A backup of five nodes is of one moment: whoever had seen a write acknowledged before he sent the next finds the first
wherever the second is. It becomes a cluster of one and of three."""

import http.client
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import Cluster, RespError, check, eventually, key_of_range, main, temp_folder  # noqa: E402
from lib import labels  # noqa: E402

TEST_LABELS = ["spread"]

RANGES = 16


class Chain(threading.Thread):
    """Writes n to one key after the other, each in another range and through another node, when the one before is
    acknowledged; for n = 1, 2, ..."""

    def __init__(self, cluster, number):
        super().__init__(daemon=True)
        dice = random.Random(number)
        nodes = list(cluster)
        ranges = dice.sample(range(1, RANGES + 1), 6)
        self.keys = [key_of_range(wanted, RANGES, "chain%d" % number).encode() for wanted in ranges]
        self.clients = [nodes[(number + i) % len(nodes)].client() for i in range(len(ranges))]
        self.acknowledged = 0  # writes
        self.stopping = False
        self.error = None

    def run(self):
        try:
            n = 0
            while not self.stopping:
                n += 1
                for key, client in zip(self.keys, self.clients):
                    reply = client.cmd("SET", key, n)
                    check(not isinstance(reply, RespError), reply)
                    self.acknowledged += 1
        except Exception as error:  # shown by the test
            self.error = error

    def judge(self, found, least):
        numbers = [int(found.get(key, (b"0",))[0]) for key in self.keys]
        in_order = all(left >= right for left, right in zip(numbers, numbers[1:])) and numbers[0] <= numbers[-1] + 1
        check(in_order, "a write without one that was acknowledged before it was sent", numbers)
        check(sum(numbers) >= least, "an acknowledged write is missing", sum(numbers), least)


def backup_under_load(cluster, folder, chains):
    """Three of them, through different nodes: the file and what was acknowledged when each began."""
    taken = []
    for i in range(3):
        file = os.path.join(folder, "backup-%d" % i)
        least = [chain.acknowledged for chain in chains]
        done = cluster[i].run("backup", "--out", file, timeout=120)
        check(done.code == 0, done)
        result = lib.run("verify", file)
        check(result.code == 0 and "sound" in result.out, result)
        taken.append((file, least, result.out))
    return taken


def test_five_nodes_under_load_become_one_and_three():
    folder = temp_folder()
    dice = random.Random(3)
    expected = {b"k:%05d" % i: dice.randbytes(dice.randrange(300)) for i in range(6000)}
    with Cluster(5, ranges=RANGES) as cluster:
        for reply in cluster.client(1).pipeline([("SET", key, value) for key, value in expected.items()]):
            check(reply == "OK", reply)
        check(sum(led > 0 for led in cluster.leaders().values()) > 1, "the test wants several leaders", cluster.leaders())
        chains = [Chain(cluster, i) for i in range(8)]
        for chain in chains:
            chain.start()
        eventually(lambda: all(chain.acknowledged > 30 or chain.error for chain in chains), what="writers at work")
        taken = backup_under_load(cluster, folder, chains)
        for chain in chains:
            chain.stopping = True
        for chain in chains:
            chain.join(30)
            check(chain.error is None, chain.error)
    check(any("nodes" in said for _, _, said in taken), "it came from several nodes", taken[0][2])
    for i, (file, least, _) in enumerate(taken):
        target = os.path.join(folder, "restored-%d" % i)
        done = lib.run("restore", "--in", file, "--data", target)
        check(done.code == 0, done)
        check(lib.run("verify", target).code == 0)
        grow(target, expected, chains, least, 3 if i == 2 else 1)


def grow(target, expected, chains, least, nodes):
    with Cluster(0, ranges=RANGES) as cluster:
        first = cluster.add(data=target)
        first.name = first.status()["node"]
        for i in range(nodes - 1):
            cluster.add("new%d" % i)
        if nodes > 1:
            cluster.settle(60)
            cluster.caught_up()
        found = lib.dump(cluster[nodes - 1].client())
        for chain, acknowledged in zip(chains, least):
            chain.judge(found, acknowledged)
        wrong = [key for key, value in expected.items() if found.get(key, (None,))[0] != value]
        check(not wrong, "keys are lost or wrong", len(wrong), wrong[:3])


@labels("long")
def test_a_node_stops_well_while_its_backup_waits_for_others():
    dice = random.Random(1)
    with Cluster(3, ranges=RANGES) as cluster:
        client = cluster.client(0)
        for i in range(200):
            check(client.must("SET", "big:%d" % i, dice.randbytes(200000)) == "OK")
        eventually(lambda: min(cluster.leaders().values()) > 2, 60, "leaders everywhere")
        connection = cluster[0].http_connection(timeout=60)
        connection.request("GET", "/backup")
        response = connection.getresponse()
        check(response.status == 200, response.status)
        cluster[1].freeze()
        ended = []

        def read_on():
            try:
                while response.read(1 << 20):
                    pass
            except (http.client.HTTPException, OSError) as error:
                ended.append(error)

        reader = threading.Thread(target=read_on, daemon=True)
        reader.start()
        second = cluster[0].http_connection(timeout=60)  # waits for its turn
        second.request("GET", "/backup")
        time.sleep(1)  # what was under way has come
        check(cluster[0].term() == 0, "it stops in order", cluster[0].stderr()[-500:])
        reader.join(10)
        check(ended, "the client is told that this is not all")


def leads(cluster, node, range_id):
    return any(part["id"] == range_id and part["leader"] == node.name for part in cluster.status()["ranges"])


@labels("long")
def test_a_leader_that_dies_while_it_sends_ends_the_backup_with_a_reason():
    dice = random.Random(1)
    with Cluster(5, ranges=RANGES) as cluster:
        client = cluster.client(0)
        # one range has it all, which is more than its leader may send ahead of the reader
        eventually(lambda: min(cluster.leaders().values()) > 2, 60, "leaders everywhere")
        victim = cluster[1]
        full = next(part["id"] for part in cluster.status()["ranges"] if part["leader"] == victim.name)
        for i in range(300):
            check(client.must("SET", "{%s}%d" % (key_of_range(full, RANGES), i), dice.randbytes(200000)) == "OK")
        eventually(lambda: leads(cluster, victim, full), 60, "the range is led where it belongs")
        connection = cluster[0].http_connection(timeout=60)
        connection.request("GET", "/backup")
        response = connection.getresponse()
        check(response.status == 200, response.status)
        got = response.read(1 << 20)
        check(leads(cluster, victim, full), "it has kept the lead")
        victim.kill9()
        whole = True
        try:
            while part := response.read(1 << 20):
                got += part
        except http.client.IncompleteRead as error:  # the last chunk does not come
            got += error.partial
            whole = False
        check(not whole, "a backup without a range ends as if it were whole")
        file = os.path.join(temp_folder(), "half")
        with open(file, "wb") as out:
            out.write(got)
        result = lib.run("verify", file)
        check(result.code == 3 and victim.name in result.err, "the reason is in it", result)
        check(lib.run("restore", "--in", file, "--data", file + ".data").code == 3)
        # the others have everything, and another moment; the program looks for it by itself
        victim.start()
        cluster.settle(60)
        eventually(lambda: leads(cluster, victim, full), 60, "it leads again")
        partial = file + ".partial"
        results = []
        program = threading.Thread(target=lambda: results.append(cluster[0].run("backup", "--out", file, timeout=120)))
        program.start()
        eventually(lambda: results or (os.path.exists(partial) and os.path.getsize(partial) > 1 << 20), 60, "bytes")
        victim.kill9()
        program.join(150)
        check(results[0].code == 0, results)
        print("it was begun %s" % ("anew" if "anew" in results[0].err else "once"))
        check(lib.run("verify", file).code == 0)


main()
