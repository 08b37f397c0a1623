"""Rows of scripts/benchmark cluster about ranges: who holds and leads them, what their moves, their number, and a backup of
all of them cost."""

import contextlib
import json
import os
import shutil
import statistics
import subprocess
import threading
import time
import urllib.request

from bench.cluster.nodes import SPREAD, Cluster, Node, load_of, processor_of, rate_row, rounds_of, seconds, wait_for
from bench.runner.lab import Failure, Skip, backup, wait_until_calm
from bench.runner.table import Row, count, median, milliseconds

COPIES = 3


# --- who holds and leads what --------------------------------------------------------------------


def holders(node):
    """Of each range: the names of its voters."""
    return {part["id"]: {replica["name"] for replica in part["replicas"] if replica["role"] == "voter"}
            for part in node.status()["ranges"]}


def leads(node):
    return {part["id"]: part["leader"] for part in node.status()["ranges"]}


def by_node(cluster, names):
    """How often each node is named."""
    names = list(names)
    return [names.count(node.name) for node in cluster.nodes]


def copies_of(cluster):
    return by_node(cluster, (name for names in holders(cluster.nodes[0]).values() for name in names))


def leads_of(cluster):
    return by_node(cluster, leads(cluster.nodes[0]).values())


def width(counts):
    return max(counts) - min(counts)


def least_and_most(counts):
    return f"{min(counts)} to {max(counts)}"


def let_leads_spread(cluster):
    """They go home by themselves. Returns whether they did."""
    with contextlib.suppress(Failure):
        wait_for(lambda: width(leads_of(cluster)) <= 1, 120, "every node leads its share", pause=0.2)
        return True
    return False


def lead(cluster, wanted):
    """Hands each range to the node named for it, where its lead stays for ten minutes."""
    def ask(part):
        url = f"http://{cluster.nodes[0].http}/admin/leader/transfer?name={wanted[part]}&range={part}"
        with contextlib.suppress(OSError):  # not now: it is asked again
            urllib.request.urlopen(urllib.request.Request(url, method="POST"), timeout=10).close()

    def done():
        now = leads(cluster.nodes[0])
        wrong = [part for part in wanted if now[part] != wanted[part]]
        for part in wrong:
            ask(part)
        return not wrong

    for part in wanted:  # also where it is right already: else it might go home meanwhile
        ask(part)
    wait_for(done, 120, "the leads are where the row wants them", pause=0.2)


def lead_all(cluster, node):
    lead(cluster, dict.fromkeys(leads(cluster.nodes[0]), node.name))


# --- rows: balance -------------------------------------------------------------------------------


def stored_bytes(cluster):
    """Of each node, when everything is in its store."""
    for node in cluster.nodes:
        url = f"http://{node.http}/admin/compact"
        urllib.request.urlopen(urllib.request.Request(url, method="POST"), timeout=10).close()
    wait_for(lambda: not any(node.status()["store"]["compacting"] or node.metric("duramen_memtable_entries")
                             for node in cluster.nodes), 180, "every node has written its memtable", pause=0.2)
    return [node.status()["store"]["used_bytes"] for node in cluster.nodes]


def off_the_mean(sizes):
    """In per cent, the one that is farthest off."""
    mean = statistics.mean(sizes)
    return 100 * max(abs(size - mean) for size in sizes) / mean


def balance_rows(lab):
    lab.stop_shared()
    keys = 50_000 if lab.options.quick else 1_000_000
    cluster = Cluster(lab, "balance", 5, copies=COPIES, settings=SPREAD)
    first = cluster.nodes[0]
    try:
        lab.at_node(cluster.resp(), "--load-only", "--keys", keys)
        let_leads_spread(cluster)
        copies, led, sizes = copies_of(cluster), leads_of(cluster), stored_bytes(cluster)
        lab.note("balance", copies=copies, leads=led, bytes=sizes)
        what = f"five nodes, {len(leads(first))} ranges, {count(keys)} keys"
        yield Row("balance", f"{what}: copies a node, most less least", least_and_most(copies), "", width(copies), 1,
                  least=False, unit="")
        yield Row("balance", f"{what}: leads a node, most less least", least_and_most(led), "", width(led), 1,
                  least=False, unit="")
        off = off_the_mean(sizes)
        yield Row("balance", f"{what}: bytes a node, farthest from the mean", f"{off:.1f} %", "", off, 8.0,
                  least=False, unit="%", note=f"mean {statistics.mean(sizes) / 2**20:,.0f} MiB")
        yield sixth_row(lab, cluster)
    finally:
        cluster.stop()


def sixth_row(lab, cluster):
    """What is sent when a sixth node joins, moves that were in vain included."""
    def finished():
        return sum(node.metric("duramen_moves_finished_total") for node in cluster.nodes)
    before, sent = holders(cluster.nodes[0]), finished()
    join_sixth(cluster)
    wait_for(lambda: width(copies_of(cluster)) <= 1, 120, "every node has its share", pause=0.2)
    cluster.wait_whole(COPIES)
    after = holders(cluster.nodes[0])
    moved = sum(len(after[part] - before[part]) for part in after)
    sent = finished() - sent
    least = len(after) * COPIES // len(cluster.nodes)
    lab.note("balance", moved=moved, sent=sent, least=least, copies=copies_of(cluster))
    return Row("balance", "a sixth node joins: copies moved, against the least possible", count(max(moved, sent)),
               count(least), max(moved, sent) / least, 1.15, least=False,
               note=f"then {least_and_most(copies_of(cluster))} copies a node")


# --- rows: a node leaves, a node joins -----------------------------------------------------------


def moves_are_done(node, name, wanted):
    """Every range has its three voters and nothing else, and the named node at least so many of them."""
    parts = [[(replica["name"], replica["role"]) for replica in part["replicas"]] for part in node.status()["ranges"]]
    at_rest = all(len(part) == 3 and all(role == "voter" for _, role in part) for part in parts)
    return at_rest and sum((name, "voter") in part for part in parts) >= wanted


def move_seconds(lab, row, move):
    """Five nodes with --move-keys small keys, and clients at the first four; move(cluster) returns when it is done."""
    cluster = Cluster(lab, "move", 5, copies=3, settings=SPREAD)
    out = lab.path("move.json")
    try:
        lab.at_node(cluster.resp(), "--load-only", "--keys", lab.options.move_keys, "--value-size", 20)
        wait_until_calm(cluster.nodes[0].http)
        command = [lab.program, "bench", "--no-progress", "--json", out, "--workload", "mixed", "--ratio", "1:1",
                   "--node", ",".join(node.resp for node in cluster.nodes[:4]), "--clients", "20", "--value-size", "20",
                   "--rate", str(lab.options.rate), "--seconds", "20", "--keys", str(lab.options.move_keys)]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
            time.sleep(1)
            begin = time.monotonic()
            move(cluster)
            took = time.monotonic() - begin
            load.wait()
        with open(out, encoding="utf-8") as file:
            (result,) = json.load(file)["results"]
        failed = sum(error["count"] for error in result["errors"].values())
        lab.note(row, seconds=took, failed=failed, operations=result["operations"], pause=result["pause_max_ns"] / 1e9)
        return took, failed, result["pause_max_ns"] / 1e9
    finally:
        cluster.stop()


def drain(cluster):
    first, last = cluster.nodes[0], cluster.nodes[-1]
    done = subprocess.run([cluster.lab.program, "member", "remove", last.name, "--node", first.http],
                          capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"member remove: {done.stderr}")
    wait_for(lambda: last.name not in [member["name"] for member in first.status()["members"]], 300,
             "the node has gone", pause=0.05)


def join_sixth(cluster):
    node = Node(cluster.lab, "move6", 5)
    node.start(cluster.nodes[0])
    cluster.nodes.append(node)
    node.wait_ready()
    share = len(node.status()["ranges"]) * 3 // 6
    wait_for(lambda: moves_are_done(cluster.nodes[0], node.name, share * 4 // 5), 300, "the sixth node has its share",
             pause=0.05)


def move_rows(lab, row, what, move):
    lab.stop_shared()
    runs = [move_seconds(lab, row, move) for _ in range(lab.rounds)]
    times = [took for took, _, _ in runs]
    failed = sum(errors for _, errors, _ in runs)
    load = f"{count(lab.options.move_keys)} small keys, under {count(lab.options.rate)} operations/s"
    yield Row(row, f"{what}, {load}, {len(times)} times: worst", seconds(max(times)), "", max(times), 15.0, least=False,
              unit="s", note=f"longest pause {seconds(max(pause for _, _, pause in runs))}")
    yield Row(row, f"{what}: failed requests", count(failed), "", failed, 0, least=False, unit="")


def drain_rows(lab):
    yield from move_rows(lab, "drain", "one of five nodes leaves", drain)


def join_sixth_rows(lab):
    yield from move_rows(lab, "join-sixth", "a sixth node joins five", join_sixth)


# --- rows: what clients notice of a move ---------------------------------------------------------


def open_loop(lab, node, *flags):
    """A run whose errors are counted and do not end the row."""
    out = lab.path("open.json")
    with contextlib.suppress(FileNotFoundError):
        os.unlink(out)
    command = [lab.program, "bench", "--no-progress", "--json", out, "--node", node, *(str(flag) for flag in flags)]
    done = subprocess.run(command, capture_output=True, text=True)
    if not os.path.exists(out):
        raise Failure(f"{' '.join(command)}: {done.stderr[-500:]}")
    with open(out, encoding="utf-8") as file:
        (result,) = json.load(file)["results"]
    return result


def bearable_rate(lab, node, *flags):
    """A third of what the nodes can do: above that an open loop measures its own queue."""
    result = lab.at_node(node, *flags, "--clients", 50, "--seconds", lab.seconds)
    return max(100, min(lab.options.rate, int(result["operations_per_second"] / 3)))


def failures(runs):
    return sum(error["count"] for run in runs for error in run["errors"].values())


def p99_of_all(runs):
    """Of all requests of several runs; those that could not even be sent waited as long as the slowest."""
    steps = sorted([tuple(step) for run in runs for step in run["histogram_ns"]] +
                   [(run["latency_ns"]["max"], run["unsent"]) for run in runs])
    left = 0.99 * sum(number for _, number in steps)
    for latency, number in steps:
        left -= number
        if left <= 0:
            return latency
    raise Failure("no request was answered")


def move_p99_rows(lab):
    """A fourth node joins three: it gets three quarters of the data."""
    lab.stop_shared()
    size, value = (128 << 20) if lab.options.quick else (1 << 30), 1024
    keys = size * 4 // 3 // value
    flags = ["--workload", "mixed", "--ratio", "1:1", "--keys", keys, "--value-size", value, "--random-values"]
    cluster = Cluster(lab, "moved", 3, settings=SPREAD)
    first, nodes = cluster.nodes[0], cluster.resp()
    try:
        lab.at_node(nodes, "--load-only", "--keys", keys, "--value-size", value, "--random-values")
        let_leads_spread(cluster)
        wait_until_calm(first.http)
        rate = bearable_rate(lab, nodes, *flags)
        flags += ["--clients", 50, "--rate", rate, "--seconds", lab.seconds]
        before = [open_loop(lab, nodes, *flags) for _ in range(lab.rounds)]
        node = Node(lab, "moved4", 3)
        node.start(first)
        cluster.nodes.append(node)
        begin, during = time.monotonic(), []
        while not moves_are_done(first, node.name, len(leads(first)) * 3 // 4):
            if time.monotonic() - begin > 900:
                raise Failure("the fourth node did not get its share within 900 s")
            during.append(open_loop(lab, nodes, *flags))
        took = time.monotonic() - begin
        sent = sum(each.metric("duramen_moved_bytes_total") for each in cluster.nodes)
    finally:
        cluster.stop()
    was, now, failed = p99_of_all(before), p99_of_all(during), failures(before + during)
    lab.note("move-p99", before=was, during=now, seconds=took, bytes=sent, errors=[run["errors"] for run in during],
             each=[run["latency_ns"] for run in during], pause=max(run["pause_max_ns"] for run in during) / 1e9)
    what = f"{sent / 2**20:,.0f} MiB move at the default limit, under {count(rate)} operations/s"
    yield Row("move-p99", f"{what}: p99, against before", milliseconds(now), milliseconds(was), now / was, 2.0,
              least=False, note=f"{seconds(took)}")
    yield Row("move-p99", f"{what}: failed requests", count(failed), "", failed, 0, least=False, unit="",
              note=f"of {count(sum(run['operations'] for run in during))}")


# --- rows: who leads, and who is asked -----------------------------------------------------------


def spread_rows(lab):
    cluster = lab.cluster(*SPREAD)
    if not let_leads_spread(cluster):
        raise Failure(f"the nodes lead {leads_of(cluster)} ranges, and that stays so")
    home = leads(cluster.nodes[0])
    one = dict.fromkeys(home, cluster.nodes[0].name)
    runs = {(kind, where): [] for kind in ("set", "get") for where in ("spread", "one")}
    busiest = {each: [] for each in runs}
    for _ in range(lab.rounds):
        for where, wanted in (("spread", home), ("one", one)):
            lead(cluster, wanted)
            for kind in ("set", "get"):
                before = processor_of(cluster)
                result = load_of(lab, cluster.resp(), "--workload", kind, "--clients", 50)()
                used = max(now - was for now, was in zip(processor_of(cluster), before))
                runs[kind, where].append(result)
                busiest[kind, where].append(used / result["operations"])
                lab.note("spread", leads=where, kind=kind, rate=result["operations_per_second"],
                         latency_ns=result["latency_ns"], busiest_seconds=used)
    lead(cluster, home)
    for kind, words, target in (("set", "put", 1.1), ("get", "linearizable get", 1.2)):
        yield rate_row("spread", f"{words}, 50 clients over three nodes: leads spread, against all on one",
                       runs[kind, "spread"], runs[kind, "one"], target, "on one")
        spread, one = (statistics.median(busiest[kind, where]) * 1e6 for where in ("spread", "one"))
        yield Row("spread", f"{words}: operations that the busiest node has processor time for, where each is a machine",
                  f"{spread:.1f} µs each", f"on one {one:.1f} µs", one / spread, target)


def forward_rows(lab):
    """The median latency of one client, who asks the node that leads everything, or one that leads nothing."""
    cluster = lab.cluster()
    home = leads(cluster.nodes[0])
    lead_all(cluster, cluster.nodes[0])
    nodes = {"leader": cluster.nodes[0], "other": cluster.nodes[1]}
    results = rounds_of(lab, "forward", {
        f"{kind} {where}": load_of(lab, node.resp, "--workload", kind, "--clients", 1)
        for kind in ("set", "get") for where, node in nodes.items()})
    lead(cluster, home)
    for kind, words in (("set", "put"), ("get", "linearizable get")):
        forwarded, direct = (median(results[f"{kind} {where}"], lambda result: result["latency_ns"]["p50"])
                             for where in ("other", "leader"))
        yield Row("forward", f"{words}, 1 client at a node that leads nothing, against the leader: median latency",
                  milliseconds(forwarded), milliseconds(direct), forwarded / direct, 1.6, least=False)


# --- rows: many ranges ---------------------------------------------------------------------------


def ranges_rows(lab):
    """Both clusters run all the time, so that both are measured in the same minutes."""
    lab.stop_shared()
    clusters = {}
    try:
        for ranges in (64, 1024):
            clusters[ranges] = Cluster(lab, f"of{ranges}-", 3, settings=("--ranges", str(ranges), *SPREAD))
            lab.at_node(clusters[ranges].resp(), "--load-only", "--keys", lab.options.keys)
            names = [node.name for node in clusters[ranges].nodes]
            lead(clusters[ranges], {part: names[part % 3] for part in leads(clusters[ranges].nodes[0])})
        for cluster in clusters.values():
            wait_until_calm(cluster.nodes[0].http)
        few, many = idle_shares(lab, clusters)
        yield Row("ranges", "three idle nodes, 1,024 ranges against 64: processor of all", f"{many:.1f} % of a core",
                  f"{few:.1f} %", many / few, 2.0, least=False)
        results = rounds_of(lab, "ranges", {
            (kind, ranges): load_of(lab, cluster.resp(), "--workload", kind, "--clients", 50)
            for kind in ("set", "get") for ranges, cluster in clusters.items()})
        for kind, words in (("set", "put"), ("get", "linearizable get")):
            yield rate_row("ranges", f"{words}, 50 clients over three nodes, 1,024 ranges against 64",
                           results[kind, 1024], results[kind, 64], 0.85, "64 ranges")
    finally:
        for cluster in clusters.values():
            cluster.stop()


def idle_shares(lab, clusters):
    def used():
        return [sum(processor_of(cluster)) for cluster in clusters.values()]
    before, begin = used(), time.monotonic()
    time.sleep(10 if lab.options.quick else 30)
    after, wall = used(), time.monotonic() - begin
    shares = [max(100 * (now - was) / wall, 0.1) for was, now in zip(before, after)]
    lab.note("ranges", idle_percent=dict(zip(clusters, shares)))
    return shares


# --- rows: a backup of all -----------------------------------------------------------------------


def cluster_backup_rows(lab):
    lab.stop_shared()
    zstd = shutil.which("zstd")
    if zstd is None:
        raise Skip("zstd is not installed")
    keys = 1_000_000 if lab.options.quick else 5_000_000
    cluster = Cluster(lab, "saved", 5, copies=COPIES, settings=SPREAD)
    try:
        lab.at_node(cluster.resp(), "--load-only", "--keys", keys, "--random-values")
        let_leads_spread(cluster)
        wait_until_calm(cluster.nodes[0].http)
        yield backup_rate_row(lab, cluster, zstd, keys)
        yield backup_p99_row(lab, cluster, keys)
    finally:
        cluster.stop()


def backup_rate_row(lab, cluster, zstd, keys):
    """Against one thread of zstd, or the disk that has to take the file, whichever is slower."""
    raw, out, copy = lab.path("raw"), lab.path("out"), lab.path("copy")
    subprocess.run([lab.program, "bench", "--emit", raw, "--keys", str(keys), "--random-values"], check=True)
    size = keys * 116
    rates = {"backup": [], "zstd -1 -T1": [], "disk": []}

    def measure(name, amount, run, *arguments):
        begin = time.monotonic()
        run(*arguments)
        rates[name].append(amount / (time.monotonic() - begin))

    for _ in range(lab.rounds):
        measure("backup", size, backup, lab, cluster.nodes[0].http, out)
        measure("zstd -1 -T1", os.path.getsize(raw), subprocess.check_call,
                [zstd, "-1", "-T1", "-q", "-f", raw, "-o", copy])
        measure("disk", size, subprocess.check_call,
                ["dd", f"if={out}", f"of={copy}", "bs=1M", "conv=fsync", "status=none"])
    for name in (raw, copy):
        os.unlink(name)
    lab.note("cluster-backup", **rates)
    ours, *limits = (statistics.median(each) for each in rates.values())
    limit, name = min(zip(limits, list(rates)[1:]))
    return Row("cluster-backup", f"backup of five nodes, {count(keys)} keys, against what {name} allows",
               f"{ours / 1e6:,.0f} MB/s", f"{limit / 1e6:,.0f} MB/s", ours / limit, 0.7)


def backup_p99_row(lab, cluster, keys):
    flags = ["--workload", "get", "--keys", keys]
    rate = bearable_rate(lab, cluster.resp(), *flags)
    flags += ["--clients", 50, "--rate", rate, "--seconds", lab.seconds, "--warmup", 0.3]
    idle = p99_of_all([open_loop(lab, cluster.resp(), *flags)])
    running, troubles = True, []

    def keep_backing_up():
        try:
            while running:
                backup(lab, cluster.nodes[0].http, lab.path("out"))
        except Failure as trouble:
            troubles.append(trouble)

    worker = threading.Thread(target=keep_backing_up)
    worker.start()
    try:
        result = open_loop(lab, cluster.resp(), *flags)
    finally:
        running = False
        worker.join()
    if troubles:
        raise troubles[0]
    during, failed = p99_of_all([result]), failures([result])
    lab.note("cluster-backup", idle_p99=idle, during_p99=during, errors=result["errors"])
    return Row("cluster-backup", f"GET p99 during a backup, {count(rate)}/s, against idle",
               milliseconds(during), milliseconds(idle), during / idle, 3.0, least=False,
               note=f"{count(failed)} failed requests")


ROWS = {
    "drain": drain_rows,
    "join-sixth": join_sixth_rows,
    "balance": balance_rows,
    "move-p99": move_p99_rows,
    "spread": spread_rows,
    "forward": forward_rows,
    "ranges": ranges_rows,
    "cluster-backup": cluster_backup_rows,
}
