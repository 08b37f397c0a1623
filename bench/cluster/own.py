"""Rows of scripts/benchmark cluster about directory buckets: what the right to a key costs where it is, and on its way."""

import contextlib

from bench.cluster.nodes import load_of, rate_of, rate_row, rounds_of
from bench.cluster.ring import lead, lead_all, leads, let_leads_spread
from bench.runner.lab import Failure
from bench.runner.table import Row, count, median, milliseconds


def cluster_at_home(lab):
    """Every node leads its own ranges: those in which it has the rights that its clients use."""
    cluster = lab.cluster()
    if not let_leads_spread(cluster):
        raise Failure("the leads did not spread over the nodes")
    return cluster


@contextlib.contextmanager
def led_by(cluster, node):
    """A plain request to this node is not forwarded meanwhile."""
    home = leads(cluster.nodes[0])
    lead_all(cluster, node)
    try:
        yield
    finally:
        lead(cluster, home)


def keys_of(lab):
    """Fewer than elsewhere: each has a tree, which is made when the key is."""
    return max(1000, lab.options.keys // 10)


def p50_of(result):
    return result["latency_ns"]["p50"]


def sweep(lab, node, bucket, clients, keys):
    """Each key is read there once."""
    return lab.at_node(node.resp, "--workload", "get", "--distribution", "sweep", "--bucket", bucket,
                       "--clients", clients, "--keys", keys, "--requests", keys)


def bring(lab, node, bucket, keys):
    """The node has the right to all keys: the first command uses a key where it is at home, the next ones here."""
    lab.at_node(node.resp, "--load-only", "--bucket", bucket, "--keys", keys)
    sweep(lab, node, bucket, 50, keys)


def own_get_rows(lab):
    cluster, keys = cluster_at_home(lab), keys_of(lab)
    node = cluster.nodes[0]
    bring(lab, node, "near", keys)
    get = ["--workload", "get", "--clients", 50, "--keys", keys]
    with led_by(cluster, node):
        results = rounds_of(lab, "own-get", {
            "own": load_of(lab, node.resp, *get, "--bucket", "near"),
            "plain": load_of(lab, node.resp, *get)})
    yield rate_row("own-get", "get, 50 clients, in a directory bucket at the owner, against plain at the leader",
                   results["own"], results["plain"], 0.9, "plain")


def own_rmw_rows(lab):
    cluster, keys = cluster_at_home(lab), keys_of(lab)
    node = cluster.nodes[0]
    increment = ["--workload", "own-incr", "--bucket", "near", "--keys", keys]
    for _ in range(2):  # as bring(), but with numbers
        lab.at_node(node.resp, *increment, "--clients", 50, "--distribution", "sweep", "--requests", keys)
    with led_by(cluster, node):
        results = rounds_of(lab, "own-rmw", {
            "own": load_of(lab, node.resp, *increment, "--clients", 1),
            "plain": load_of(lab, node.resp, "--workload", "watch", "--clients", 1, "--keys", keys)})
    yield rate_row("own-rmw", "read-modify-write, 1 client: INCR at the owner, against a plain WATCH GET MULTI SET EXEC",
                   results["own"], results["plain"], 1.5, "plain")


def own_moves_rows(lab):
    """One of two nodes has all keys; the other reads each of them once, so that every request is a move."""
    cluster, keys = cluster_at_home(lab), keys_of(lab)
    pair = cluster.nodes[:2]
    loads = {"many": (50, keys), "one": (1, keys // 10)}
    for name, (_, moved) in loads.items():
        lab.at_node(pair[0].resp, "--load-only", "--bucket", f"moves-{name}", "--keys", moved)
        sweep(lab, pair[1], f"moves-{name}", 50, moved)  # the first time at a node it becomes a part of the key's tree
    runs = {"many": [], "one": [], "write": []}
    for number in range(lab.rounds):
        node = pair[number % 2]
        for name, (clients, moved) in loads.items():
            runs[name].append(sweep(lab, node, f"moves-{name}", clients, moved))
        with led_by(cluster, node):
            runs["write"].append(load_of(lab, node.resp, "--workload", "set", "--clients", 1)())
        lab.note("own-moves", **{name: {"rate": rate_of(results[-1]), "latency_ns": results[-1]["latency_ns"]}
                                 for name, results in runs.items()})
    rate, move, write = median(runs["many"]), median(runs["one"], p50_of), median(runs["write"], p50_of)
    yield Row("own-moves", "keys that move from one node to another, 50 clients", f"{count(rate)}/s", "", rate, 3000,
              unit="/s", note=f"p50 {milliseconds(median(runs['many'], p50_of))}")
    yield Row("own-moves", "one move, against a replicated write at the leader, 1 client: median latency",
              milliseconds(move), f"write {milliseconds(write)}", move / write, 3.0, least=False)


def own_etcd_rows(lab):
    cluster, etcd, keys = cluster_at_home(lab), lab.etcd(), keys_of(lab)
    own = ["--workload", "own", "--keys", keys]
    lab.at_node(cluster.resp(), *own, "--load-only")
    results = rounds_of(lab, "own-etcd", {
        "own": load_of(lab, cluster.resp(), *own, "--locality", 90, "--clients", 50),
        "etcd": lambda: etcd.measure("lock", 50, "-keys", keys, "-locality", 90)})
    yield rate_row("own-etcd", "lock, read, write, unlock, 50 clients, 90 % of the keys are their node's own",
                   results["own"], results["etcd"], 2.0, "etcd")


ROWS = {
    "own-get": own_get_rows,
    "own-rmw": own_rmw_rows,
    "own-moves": own_moves_rows,
    "own-etcd": own_etcd_rows,
}
