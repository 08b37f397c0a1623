#!/usr/bin/env python3
"""What a bucket tells of itself: how it is used, through any door, and whether its replicas differ."""

import json
import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, RespError, check, eventually, main  # noqa: E402
from lib import Node  # noqa: E402

TEST_LABELS = ["long"]

MODES = ("leader", "directory", "quorum", "gossip")


def make(node):
    """A bucket of each mode, named like it."""
    client = node.client()
    for mode in MODES:
        client.must("BUCKET", "CREATE", mode, "MODE", mode)
    return client


def told(node, bucket):
    status, _, body = node.http("GET", "/buckets/" + bucket)
    check(status == 200, status, body)
    return json.loads(body)


def counted(nodes, bucket, what):
    """By all nodes together, since they were started."""
    name = 'duramen_bucket_%s_total{bucket="%s"} ' % (what, bucket)
    lines = [line for node in nodes for line in node.http("GET", "/metrics")[2].decode().splitlines()]
    return sum(int(line[len(name):]) for line in lines if line.startswith(name))


def test_every_command_is_counted_once():
    with Cluster(3) as cluster:
        make(cluster[0])
        for mode in MODES:
            client = cluster[1].enter(mode)
            for i in range(30):
                client.must("SET", "k%d" % i, "v")
                client.must("GET", "k%d" % i)
            check(isinstance(client.cmd("SET", "k", "v", "NONSENSE"), RespError))
            check(cluster[2].http("PUT", "/buckets/%s/kv/http" % mode, b"v")[0] in (201, 204))
            check(cluster[2].http("GET", "/buckets/%s/kv/http" % mode)[0] == 200)
            check(cluster[2].http("GET", "/buckets/%s/kv/absent" % mode)[0] == 404)
            # one that is passed on is counted where it runs, too; in directories whoever hands a right over may see it again
            found = [counted(cluster, mode, what) for what in ("reads", "writes", "errors")]
            check(found[0] >= 32 and found[1] >= 31 and found[2] == 1, mode, found)
            check(mode == "directory" or found[:2] == [32, 32], mode, found)
            eventually(lambda name=mode: told(cluster[0], name)["keys"] == 31, what="all keys of " + mode)


def test_rates_are_those_of_all_nodes():
    with Cluster(3) as cluster:
        make(cluster[0])
        clients = [node.enter("quorum") for node in cluster]
        since, done, most = time.monotonic(), 0, {}
        while time.monotonic() < since + 10:
            for client in clients:
                client.must("SET", "a", "1")
            done += 3
            for node in cluster if done % 60 == 0 else ():
                seen = told(node, "quorum")
                check(seen["reads_per_second"] == 0, seen)
                most[node.name] = max(most.get(node.name, 0), seen["writes_per_second"])
        mean = done / (time.monotonic() - since)
        check(min(most.values()) > 0.7 * mean, "each node knows of all clients", most, mean)
        eventually(lambda: all(told(node, "quorum")["replicas"] == 3 for node in cluster))
        answer = clients[0].must("BUCKET", "INFO", "quorum")
        names = [name.decode() for name in answer[::2]]
        check(names == list(told(cluster[0], "quorum")), "RESP tells the same as HTTP", names)
        eventually(lambda: told(cluster[1], "quorum")["writes_per_second"] == 0, what="nobody writes any more")


def test_replicas_that_differ():
    with Cluster(3) as cluster:
        make(cluster[0])
        client = cluster[0].enter("gossip")
        check(told(cluster[1], "gossip")["replicas_differ"] is False)
        cluster[2].kill9()
        for i in range(50):
            client.must("SET", "k%d" % i, "v")
        eventually(lambda: told(cluster[1], "gossip")["hints"] == 50, what="any node says what n3 lacks")
        check(told(cluster[1], "gossip")["replicas_differ"] is True)
        check("hints" not in told(cluster[1], "quorum"))
        cluster[2].start()
        eventually(lambda: told(cluster[2], "gossip")["hints"] == 0, 60, "n3 has got them")


def hints(cluster):
    """All figures of all nodes that tell of them."""
    for node in cluster.running():
        listed = [part for part in node.status()["buckets"] if part["name"] == "gossip"]
        yield not listed  # it has not heard of the bucket yet
        for part in [told(node, "gossip")] + listed:
            yield from (part["hints"], part["replicas_differ"])
        yield node.metric("duramen_hints")


def test_what_is_gone_lacks_nothing():
    with Cluster(4) as cluster:
        make(cluster[0])
        check(cluster[0].client().must("BUCKET", "CREATE", "brief", "MODE", "gossip") == "OK")

        def lose(node, bucket):
            eventually(lambda: not any(hints(cluster)), 60, "all have everything")
            node.kill9()
            client = cluster[0].enter(bucket)
            for i in range(50):
                client.must("SET", "k%d" % i, node.name)
            eventually(lambda: all(told(other, "gossip")["hints"] > 0 for other in cluster.running()), 60, "any node says so")
            eventually(lambda: cluster.members()[node.name] == "dead", 60, "it looks dead")

        lose(cluster[3], "gossip")
        eventually(lambda: cluster[1].run("member", "remove", "n4").code == 0, 60, "it is removed")
        lose(cluster[2], "brief")
        check(cluster[1].client().must("BUCKET", "DROP", "brief") == "OK")
        eventually(lambda: not any(hints(cluster)), 60, "nobody lacks what is in no bucket")
        check(cluster[1].run("member", "replace", "n3").code == 0)
        cluster[2].wipe()
        cluster[2].member, cluster[2].join = False, [cluster[0].peer]
        cluster[2].start()
        eventually(lambda: not any(hints(cluster)), 60, "the new one has everything")


def test_no_majority_is_an_error_of_the_bucket():
    with Cluster(3) as cluster:
        make(cluster[0])
        client = cluster[0].enter("quorum")
        client.must("SET", "a", "1")
        cluster[1].kill9()
        cluster[2].kill9()
        before = counted([cluster[0]], "quorum", "errors")
        check(isinstance(client.cmd("SET", "a", "2"), RespError))
        check(counted([cluster[0]], "quorum", "errors") == before + 1)
        check(isinstance(client.cmd("GET", "a"), RespError))
        eventually(lambda: told(cluster[0], "quorum")["errors_per_second"] > 0, what="it is told in the second after it")


def test_a_node_alone():
    with Node() as node:
        make(node)
        check(told(node, "gossip") == {"name": "gossip", "mode": "gossip", "keys": 0, "replicas": 1, "reads_per_second": 0,
                                       "writes_per_second": 0, "errors_per_second": 0, "hints": 0, "replicas_differ": False})
        client = node.client()

        def busy():
            for _ in range(100):
                client.must("SET", "a", "1")
            return told(node, "0")["writes_per_second"] >= 100
        eventually(busy)


if __name__ == "__main__":
    sys.exit(main())
