"""Six situations that an operator meets, made of real nodes, and what each of a node's reports says in them.

    for situation in situations():      # each lasts until the next is asked for
        report = agreed_report(situation)

A Situation says what is true because of what was done to the cluster; nothing in it is read from a node."""

import json
import os
import re
import subprocess
import threading
import time
from dataclasses import dataclass, field

from cluster import Clients, Cluster, ClusterNode, RespError, check, eventually, key_of_range, small_disk

RANGES = 16
KEYS = 400
LARGE = os.urandom(1 << 20)
LABELS = {"OK": "ok", "DEGRADED": "degraded", "NO WRITES": "no_writes"}


@dataclass
class Situation:
    name: str
    cluster: Cluster
    state: str
    dead: list = field(default_factory=list)  # names
    missing: int = 0  # copies, of each that is dead
    keys: int | None = KEYS + RANGES  # None: cannot be known
    full: bool = False
    moving: bool = False

    @property
    def node(self) -> ClusterNode:
        """The one that is asked."""
        return self.cluster[0]


def write_to_every_range(node, value="1"):
    """The replies. The keys are always the same."""
    with node.client() as client:
        return client.pipeline([("SET", key_of_range(part, RANGES), value) for part in range(1, RANGES + 1)])


def store_keys(node):
    with node.client() as client:
        check(set(client.pipeline([("SET", "user:%d" % i, os.urandom(4000).hex()) for i in range(KEYS)])) == {"OK"})
    check(set(write_to_every_range(node)) == {"OK"})


def _of_a_growing_cluster():
    with Cluster(1, ranges=RANGES) as cluster:
        store_keys(cluster[0])
        yield Situation("one-node", cluster, "OK")
        cluster.add()
        cluster.add()
        cluster.settle()
        yield Situation("three-nodes", cluster, "OK")
        cluster[2].kill9()
        yield Situation("one-dead", cluster, "DEGRADED", ["n3"], RANGES)
        cluster[1].kill9()
        yield Situation("two-dead", cluster, "NO WRITES", ["n2", "n3"], RANGES, keys=None)
        cluster[1].start()
        cluster[2].start()
        cluster.settle()
        # a limit would also hold back a copy that is still catching up
        eventually(lambda: all(node.status()["verdict"]["state"] == "OK" for node in cluster), what="all copies are whole again")
        check(cluster[0].run("move", "limit", "4KiB").code == 0)
        eventually(lambda: all(node.status()["move_settings"]["limit"] == 4096 for node in cluster), what="all know the limit")
        cluster.add()
        yield Situation("moving", cluster, "OK", moving=True)


class Filler(Clients):
    """A client that goes on storing large values. Small ones may fit into what the log has reserved long after these are refused."""

    def __init__(self, situation):
        self.situation = situation
        self.refusals = 0  # in a row
        self.threads = [threading.Thread(target=self.fill)]

    def fill(self):
        with self.situation.node.client() as client:
            while not self.stopping:
                stored = client.cmd("SET", "large:%d" % self.situation.keys, LARGE) == "OK"
                self.situation.keys += stored
                self.refusals = 0 if stored else self.refusals + 1
                time.sleep(0 if stored else 0.2)


def _of_a_full_disk():
    folder = small_disk(280)
    try:
        with Cluster(0, ranges=RANGES) as cluster:
            node = cluster.add(data=os.path.join(folder, "data"))
            store_keys(node)
            situation = Situation("disk-full", cluster, "NO WRITES", full=True)
            with Filler(situation) as filler:
                eventually(lambda: filler.refusals >= 10, what="the disk is full for good")
                yield situation
    finally:
        subprocess.run(["umount", "-l", folder])


def situations():
    yield from _of_a_growing_cluster()
    yield from _of_a_full_disk()


def metrics_of(node):
    """By name with its labels."""
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return {line.rsplit(" ", 1)[0]: float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith("duramen_")}


def _untrue(situation, status):
    """In what /status differs from the situation."""
    members = status["members"]
    told = {"state": status["verdict"]["state"], "nodes": len(members), "dead": [one["name"] for one in members if one["state"] == "dead"],
            "figures": [one["name"] for one in members if "load" in one],
            "missing": {one["copies"]["missing"] for one in members if one["state"] == "dead"},
            "led": sum(one["leads"] for one in members), "full": any(one.get("load", {}).get("disk_full") for one in members),
            "keys": situation.keys and status["cluster_keys"],
            "moving": status["moves_total"]["eta_seconds"] is not None and bool(status["moves"])}
    true = {"state": situation.state, "nodes": len(situation.cluster), "dead": situation.dead,
            "figures": [node.name for node in situation.cluster.running()], "missing": {situation.missing} if situation.dead else set(),
            "led": 0 if len(situation.dead) > 1 else RANGES, "full": situation.full, "keys": situation.keys, "moving": situation.moving}
    wrong = {name: (told[name], true[name]) for name in true if told[name] != true[name]}
    return wrong and (wrong, status["verdict"])


def _disagreement(situation, status, others):
    """Which report says something else than /status, and what; None: none."""
    verdict = status["verdict"]
    metrics = metrics_of(situation.node)
    wanted = {'duramen_verdict{state="%s"}' % label: state == verdict["state"] for state, label in LABELS.items()}
    wanted.update(duramen_ranges_refusing_writes=verdict["ranges_refusing"], duramen_copies_missing=verdict["copies_missing"],
                  duramen_cluster_keys=status["cluster_keys"])
    if any(metrics.get(name) != value for name, value in wanted.items()):
        return "/metrics", {name: (metrics.get(name), value) for name, value in wanted.items()}
    done = situation.node.run("status")
    first = done.out.partition("\n")[0]
    if not first.startswith(verdict["state"]) or verdict["why"] not in first or (verdict["advice"] or "").lower() not in first.lower():
        return "duramen status", done, verdict
    if done.code != (0 if verdict["state"] == "OK" else 1):
        return "the exit code of duramen status", done
    for member in status["members"]:
        row = re.search(r"^%s\b.*" % member["name"], done.out.partition("\n")[2], re.M)
        figures = r" %d +%d +%d " % (member["leads"], member["copies"]["whole"], member["copies"]["missing"])
        if row is None or ("dead" in row.group()) != (member["name"] in situation.dead) or not re.search(figures, row.group()):
            return "the row of " + member["name"], done
    return others(status)


def agreed_report(situation, others=lambda status: None):
    """Waits until /status tells the situation and all other reports agree with it; others(status) says what a further one has
    else. Then the verdict is held against what writes get. Returns /status."""
    last = []

    def agreed():
        status = situation.node.status()
        last[:] = [_untrue(situation, status) or _disagreement(situation, status, others)]
        if last[0]:
            time.sleep(0.1)  # reports change once a second
        return None if last[0] else status

    try:
        status = eventually(agreed, what="the reports agree in the situation " + situation.name)
    except Exception:
        print("what differed last:", json.dumps(last, default=repr))
        raise
    refused = [reply for reply in write_to_every_range(situation.node, LARGE if situation.full else "2") if isinstance(reply, RespError)]
    check(len(refused) == status["verdict"]["ranges_refusing"] == (RANGES if situation.state == "NO WRITES" else 0),
          "the verdict is not what writes get:", situation.name, status["verdict"], refused)
    return status
