#!/usr/bin/env python3
"""A cluster as clients of Redis Cluster see it, and those clients: ioredis, node-redis, redis-py, redis-cli, redis-benchmark."""

import json
import os
import shutil
import subprocess
import sys
import threading
import time
import urllib.parse

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KNOWN_ERRORS, Cluster, RespError, check, eventually, in_time, main, range_of  # noqa: E402
from lib import SOURCE, Client, Node, labels, skip, skip_part  # noqa: E402

TEST_LABELS = ["long"]

BUILD = os.environ.get("BUILD") or os.path.join(SOURCE, "build", "release")
DIRECT = ["--redis-cluster", "yes"]
SLOTS = 16384


def spread(cluster, turn=0):
    """Each node leads one arc of neighbouring ranges; with another turn, another arc."""
    names = [node.name for node in cluster.running()]
    via = cluster.running()[0]
    now = leaders(via)
    for index in range(1, cluster.ranges + 1):
        name = names[((index - 1) * len(names) // cluster.ranges + turn) % len(names)]
        if name != now[index]:
            eventually(lambda: via.run("leader", "transfer", name, "--range", index).code == 0, what="range %d moves" % index)


def leaders(node):
    """Leader of each range, from 1, as the node knows them."""
    return [None] + [part["leader"] for part in node.status()["ranges"]]


def known(cluster):
    """Waits until all nodes name the same leaders."""
    def agreed():
        all_ = [leaders(node) for node in cluster.running()]
        return all_[0] if all(one == all_[0] for one in all_) and None not in all_[0][1:] else None

    return eventually(agreed, what="all know the leaders")


# ---- what the commands say ----


def test_the_slots_are_where_their_leaders_are():
    with Cluster(3, ranges=8) as cluster:
        spread(cluster)
        leader_of = known(cluster)
        names = {node.resp_port: node.name for node in cluster}
        ids = {}
        for node in cluster:
            client = node.client()
            ids[node.name] = client.must("CLUSTER", "MYID")
            check(len(ids[node.name]) == 40 and int(ids[node.name], 16) > 0, ids)
        check(len(set(ids.values())) == 3, ids)
        for node in cluster:
            client, next_slot = node.client(), 0
            arcs = client.must("CLUSTER", "SLOTS")
            check(len(arcs) == 3, "neighbours are one arc", arcs)
            for first, last, *nodes in arcs:
                check(first == next_slot, arcs)
                next_slot = last + 1
                check(sorted(names[port] for _, port, _, _ in nodes) == ["n1", "n2", "n3"], nodes)
                for host, port, id_, more in nodes:
                    check((host, id_, more) == (b"127.0.0.1", ids[names[port]], []), nodes)
                parts = range(first * cluster.ranges // SLOTS + 1, last * cluster.ranges // SLOTS + 2)
                check({leader_of[part] for part in parts} == {names[nodes[0][1]]}, first, last, nodes)
            check(next_slot == SLOTS, arcs)
            check(client.must("HELLO", 3)[b"mode"] == b"standalone")
            check(client.must("CLUSTER", "SLOTS")[0][2][3] == {}, "RESP3 has a map there")
            shards = client.must("CLUSTER", "SHARDS")
            check(sum(shard[b"slots"][1] - shard[b"slots"][0] + 1 for shard in shards) == SLOTS, shards)
            check(all([one[b"role"] for one in shard[b"nodes"]] == [b"master", b"replica", b"replica"] for shard in shards))
            lines = [line.split(" ") for line in client.must("CLUSTER", "NODES").decode().split("\n")[:-1]]
            check(sorted(line[0].encode() for line in lines) == sorted(ids.values()), lines)
            check([line[0].encode() for line in lines if "myself" in line[2]] == [ids[node.name]], lines)
            check(sum(int(part.split("-")[1]) - int(part.split("-")[0]) + 1 for line in lines for part in line[8:]) == SLOTS, lines)
            info = client.must("CLUSTER", "INFO").decode()
            check("cluster_state:ok\r\n" in info and "cluster_known_nodes:3\r\n" in info and "cluster_size:3\r\n" in info, info)


def test_a_node_alone_has_all_slots():
    with Node() as node:
        client = node.client()
        check([arc[:2] for arc in client.must("CLUSTER", "SLOTS")] == [[0, SLOTS - 1]])
        check(client.must("CLUSTER", "NODES").endswith(b" 0-16383\n"))
        check(client.must("CLUSTER", "KEYSLOT", "foo{hash_tag}") == 2515)
        check(client.must("CLUSTER", "KEYSLOT", "somekey") == 11058)
        check(client.pipeline([("SET", "{t}%d" % i, i) for i in range(30)]) == ["OK"] * 30)
        slot = client.must("CLUSTER", "KEYSLOT", "{t}")
        check(client.must("CLUSTER", "COUNTKEYSINSLOT", slot) == 30)
        check(client.must("CLUSTER", "COUNTKEYSINSLOT", slot - 1) == 0)
        found = client.must("CLUSTER", "GETKEYSINSLOT", slot, 7)
        check(len(set(found)) == 7 and all(key.startswith(b"{t}") for key in found), found)
        check(len(client.must("CLUSTER", "GETKEYSINSLOT", slot, 100)) == 30)
        check(client.must("CLUSTER", "GETKEYSINSLOT", slot, 0) == [])
        for command, error in ((("COUNTKEYSINSLOT", SLOTS), "ERR Invalid slot"),
                               (("GETKEYSINSLOT", 1, -1), "ERR Invalid slot or number of keys"),
                               (("GETKEYSINSLOT", 1, "x"), "ERR value is not an integer or out of range"),
                               (("REPLICAS", "x"), "ERR Unknown node x"),
                               (("NOSUCH",), "ERR unknown subcommand 'NOSUCH'. Try CLUSTER HELP.")):
            check(client.cmd("CLUSTER", *command) == RespError(error), command)
        for command in (("MEET", "127.0.0.1", 1), ("ADDSLOTS", 1), ("FAILOVER",), ("RESET", "HARD"), ("SETSLOT", 1, "STABLE")):
            check("nothing was changed" in str(client.cmd("CLUSTER", *command)), command)
        check(client.must("DBSIZE") == 30)


def test_who_listens_everywhere_is_where_the_client_found_it():
    with Node(args=["--listen", "0.0.0.0:0", "--requirepass", "secret"]) as node:
        for host in ("127.0.0.1", "127.0.0.2"):
            client = Client(node.resp_port, host=host)
            check(client.cmd("CLUSTER", "SLOTS").word == "NOAUTH" and client.must("AUTH", "secret") == "OK")
            check(client.must("CLUSTER", "SLOTS")[0][2][:2] == [host.encode(), node.resp_port])


def leader_by_answer(cluster, node, client, key, value):
    """Whom the node's answer names, if that is who leads: itself by the value, another one by MOVED. Else None: on a busy
    machine a leader may change, or be out of reach for a moment; then the value comes through this node."""
    slot = client.must("CLUSTER", "KEYSLOT", key)
    name = leaders(node)[range_of(key, cluster.ranges)]
    answer = client.cmd("GET", key)
    check(answer == value or str(answer).startswith("MOVED %d " % slot), key, answer)
    port = next((other.resp_port for other in cluster if other.name == name), None)
    expected = value if name == node.name else RespError("MOVED %d 127.0.0.1:%s" % (slot, port))
    return name if answer == expected else None


@labels("spread")
def test_who_asks_for_the_slots_is_told_where_to_go_and_nobody_else():
    with Cluster(3, ranges=8) as cluster:
        spread(cluster)
        known(cluster)
        for node in cluster:
            plain, direct = node.client(), node.client()
            check(b"cluster_enabled:0" in plain.must("INFO", "cluster"))
            check(direct.must("ASKING") == "OK")
            told = late = 0
            for i in range(60):
                key = "key%d" % i
                check(plain.must("SET", key, i) == "OK")
                asked = (cluster, node, direct, key, b"%d" % i)
                at_once = leader_by_answer(*asked)
                late += at_once is None
                told += (at_once or eventually(lambda: leader_by_answer(*asked), what="the leader is named")) != node.name
            check(told > 20 and late <= 3, told, late)
            # what concerns several nodes still works, and so does the rest of the connection
            check(direct.must("MGET", *["key%d" % i for i in range(60)]) == [b"%d" % i for i in range(60)])
            check(direct.must("DBSIZE") == 60)
            check(direct.must("RESET") == "RESET")
            check(direct.must("GET", "key1") == b"1" and direct.must("GET", "key2") == b"2")


@labels("spread")
def test_a_transaction_is_sent_to_its_leader_whole():
    with Cluster(3, ranges=8, args=DIRECT) as cluster:
        spread(cluster)
        leader_of = known(cluster)
        leader = cluster.node(leader_of[range_of("k", cluster.ranges)])
        other = next(node for node in cluster if node is not leader)
        client = other.client()
        check(b"cluster_enabled:1" in client.must("INFO", "cluster"))
        replies = client.pipeline([("MULTI",), ("SET", "k", 1), ("EXEC",)])
        check(replies[1].word == "MOVED" and str(replies[1]).endswith(":%d" % leader.resp_port), replies)
        check(replies[2] == RespError("EXECABORT Transaction discarded because of previous errors."), replies)
        check(client.cmd("WATCH", "k").word == "MOVED")
        client = leader.client()
        check(client.must("SET", "k", 0) == "OK")
        check(client.must("WATCH", "k") == "OK" and client.must("MULTI") == "OK" and client.must("SET", "k", 1) == "QUEUED")
        # its leader moves before the end: the transaction goes there by itself
        moved = other.run("leader", "transfer", other.name, "--range", range_of("k", cluster.ranges))
        check(moved.code == 0, moved)
        check(client.cmd("EXEC") == ["OK"])
        # keys of two nodes are refused, and do not send the client to and fro
        far = next("f%d" % i for i in range(99) if leader_of[range_of("f%d" % i, cluster.ranges)] == other.name)
        near = next("n%d" % i for i in range(99) if leader_of[range_of("n%d" % i, cluster.ranges)] == leader.name and
                    range_of("n%d" % i, cluster.ranges) != range_of("k", cluster.ranges))
        replies = client.pipeline([("MULTI",), ("SET", near, 1), ("SET", far, 1), ("EXEC",)])
        check(replies[:3] == ["OK", "QUEUED", "QUEUED"] and replies[3].word == "CROSSSLOT", replies)


@labels("spread")
def test_a_readonly_connection_reads_from_the_replica():
    with Cluster(3, ranges=8, args=DIRECT) as cluster:
        leader_of = known(cluster)
        leader = cluster.node(leader_of[range_of("k", cluster.ranges)])
        # clients that know a node by one role would lose their way if it had two
        check(all(len(arc) == 3 for arc in leader.client().must("CLUSTER", "SLOTS")))
        check(leader.client().must("SET", "k", "v") == "OK")
        for node in cluster:
            client = node.client()
            if node is not leader:
                check(client.cmd("GET", "k").word == "MOVED")
            check(client.must("READONLY") == "OK")
            eventually(lambda: client.must("GET", "k") == b"v", what="the replica has it")
            if node is not leader:
                check(client.cmd("SET", "k", "w").word == "MOVED")
                check(client.must("READWRITE") == "OK" and client.cmd("GET", "k").word == "MOVED")


def test_it_can_be_switched_off():
    with Cluster(3, ranges=8, args=["--redis-cluster", "no"]) as cluster:
        for node in cluster:
            client = node.client()
            for command in (("CLUSTER", "SLOTS"), ("CLUSTER", "KEYSLOT", "k"), ("CLUSTER", "HELP"), ("ASKING",)):
                check(client.cmd(*command) == RespError("ERR This instance has cluster support disabled"), command)
            check(client.must("SET", "k", 1) == "OK" and client.must("GET", "k") == b"1")


# ---- the clients ----


class Load:
    """A program of tests/clients that works until it is told to stop."""

    def __init__(self, command):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.line = self.process.stdout.readline()
        if self.line != b"ready\n":
            self.process.kill()
            check(False, "the client does not start:", command, self.process.communicate()[1][-2000:])

    def stop(self):
        out, error = self.process.communicate(timeout=60)
        check(self.process.returncode == 0, "the client fell over:", error[-2000:])
        return json.loads(out.splitlines()[-1])


class RedisCli:
    """redis-cli -c, a command at a time, each first sent to another node."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.report = {"client": "redis-cli", "done": 0, "errors": {}, "wrong": [], "registers": {}, "counters": {}}
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.work, daemon=True)
        self.thread.start()

    def work(self):
        count = 0
        while not self.stopping.is_set():
            count += 1
            key, port = "redis-cli:%d" % (count % 10), self.nodes[count % len(self.nodes)].resp_port
            tried = self.report["registers"].setdefault(key, [0, 0])
            tried[1] = count
            done = subprocess.run(["redis-cli", "-e", "-c", "-p", str(port), "SET", key, str(count)], stdin=subprocess.DEVNULL,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=60)
            text = done.stdout.decode().strip()
            if done.returncode == 0 and text == "OK":
                tried[0] = count
                self.report["done"] += 1
            else:
                kind = text.split(" ")[0] if text[:3].isupper() else text.split(": ")[-1][:40]
                self.report["errors"][kind] = self.report["errors"].get(kind, 0) + 1

    def stop(self):
        self.stopping.set()
        self.thread.join(timeout=60)
        return self.report


def install_node_clients():
    why = subprocess.run([SOURCE + "/tests/lib/npm-install", SOURCE + "/tests/clients", os.path.join(BUILD, "clients")],
                         stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if why.returncode != 0:
        skip_part(why.stdout.decode().strip())


def start_clients(cluster, cluster_enabled=True):
    """Those that this machine has."""
    loads, ports = [], [str(node.resp_port) for node in cluster]
    here = os.path.join(SOURCE, "tests", "clients")
    if os.path.exists(os.path.join(BUILD, "clients", "installed-lock.json")):
        loads += [Load(["node", os.path.join(BUILD, "clients", "load.mjs"), name] + ports) for name in ("ioredis", "node-redis")]
    if not cluster_enabled:
        return loads
    for python in (sys.executable, "/usr/bin/python3"):
        if subprocess.run([python, "-c", "import redis.cluster"], stderr=subprocess.DEVNULL).returncode == 0:
            loads.append(Load([python, os.path.join(here, "load.py")] + ports))
            break
    else:
        skip_part("python3-redis is not installed")
    if shutil.which("redis-cli"):
        loads.append(RedisCli(cluster.nodes))
    else:
        skip_part("redis-cli is not installed")
    return loads


def forwarded(cluster, seconds=2.0):
    """Which part of the commands is forwarded now."""
    def counts():
        return [sum(node.metric(name) for node in cluster) for name in ("duramen_forwarded_total", "duramen_commands_total")]

    before = counts()
    time.sleep(seconds)
    sent, done = (now - then for now, then in zip(counts(), before))
    in_time(done > 50, "there is hardly any load:", done)
    print("  %d of %d commands were forwarded" % (sent, done), flush=True)
    return sent / done


def judge(cluster, report):
    """Nothing that was acknowledged is lost, and every error has a name that is expected when nodes fail."""
    print("  %s: %d done, errors %s" % (report["client"], report["done"], report["errors"]), flush=True)
    in_time(report["done"] > 20, report["client"], report["done"])
    check(not report["wrong"], report["client"], report["wrong"][:5])

    def read(key):  # through a node that forwards
        status, _, body = cluster.nodes[0].http("GET", "/kv/" + urllib.parse.quote(key, safe=""))
        check(status in (200, 404), key, status, body)
        return int(body) if status == 200 else 0

    for key, (acknowledged, tried) in report["registers"].items():
        value = read(key)
        check(acknowledged <= value <= tried, report["client"], key, value, acknowledged, tried)
    for key, (acknowledged, _) in report["counters"].items():
        value = read(key)  # clients send again what they lost sight of: it may be more
        check(value >= acknowledged, report["client"], key, value, acknowledged)
    for kind in report["errors"]:
        connection = any(word in kind.lower() for word in ("conn", "closed", "timeout", "unavailable"))
        # redis-py 4.3 cannot ask for the slots while the first node of its map is dead, with Redis neither
        connection = connection or (report["client"] == "redis-py" and kind == "RedisClusterException")
        check(kind.upper().startswith(KNOWN_ERRORS) or connection, "an error that nobody expects:", report["client"], kind)


def test_clients_follow_the_leaders():
    with Cluster(3, ranges=8, args=DIRECT) as cluster:
        spread(cluster)
        known(cluster)
        loads = start_clients(cluster)
        check(loads, "there is no client at all")
        eventually(lambda: forwarded(cluster) < 0.02, what="clients go to the leaders")
        for turn in (1, 2):
            spread(cluster, turn)
        eventually(lambda: forwarded(cluster) < 0.02, what="clients follow leaders that moved")
        for victim in cluster.nodes[:2]:
            victim.kill9()
            eventually(lambda: forwarded(cluster.running()) < 0.02, what="clients follow leaders after a node died")
            victim.start()
            cluster.settle()
            spread(cluster)
        eventually(lambda: forwarded(cluster) < 0.02, what="clients use the nodes that came back")
        reports = [load.stop() for load in loads]
        for report in reports:
            judge(cluster, report)


@labels("long")
def test_clients_work_with_the_default_settings():
    with Cluster(3, ranges=8) as cluster:
        known(cluster)
        loads = start_clients(cluster, cluster_enabled=False)
        for victim in cluster if loads else []:
            eventually(lambda: victim.metric("duramen_commands_total") > 1000, what="the clients use each node")
            victim.kill9()
            victim.start()
            cluster.settle()
        for report in [load.stop() for load in loads]:
            judge(cluster, report)


def test_the_benchmark_finds_the_leaders():
    if not shutil.which("redis-benchmark"):
        skip("redis-benchmark is not installed")
    with Cluster(3, ranges=8, args=DIRECT) as cluster:
        spread(cluster)
        known(cluster)
        before = sum(node.metric("duramen_forwarded_total") for node in cluster)
        command = ["redis-benchmark", "--cluster", "-p", str(cluster.nodes[1].resp_port), "-t", "set,get", "-r", "1000", "-c", "9", "-q"]
        done = subprocess.run(command + ["-n", "3000"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=100)
        check(done.returncode == 0 and b"3 master nodes" in done.stdout and b"rror" not in done.stdout, done.stdout[-2000:])
        check(sum(node.metric("duramen_forwarded_total") for node in cluster) - before < 60, "it was forwarded")
        # leaders move while it runs
        running = subprocess.Popen(command + ["-n", "5000"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        spread(cluster, 1)
        out, _ = running.communicate(timeout=100)
        check(running.returncode == 0 and b"rror" not in out, out[-2000:])


install_node_clients()  # first: a cluster has a network namespace of its own, from which npm reaches no registry
main()
