"""Rows of scripts/benchmark cluster about buckets of mode quorum and gossip: what they cost beside one with leaders, and what
clients notice of a node that is gone."""

import signal
import socket
import statistics
import time

from bench.cluster.gap_plot import draw
from bench.cluster.nodes import load_of, rate_row, rounds_of, seconds, wait_for
from bench.cluster.probe import Probe
from bench.runner.lab import Failure
from bench.runner.table import Row, count

MODES = ("leader", "quorum", "gossip")
SLOW = 0.1  # seconds
WINDOW = 5  # of a failure
RECORD = 116  # bytes of a key and its value


def side_by_side(lab, name, mode, *flags):
    """The same load on a bucket of the mode and on one with leaders, spread over three nodes."""
    cluster = lab.cluster()
    for each in (mode, "leader"):
        lab.at_node(cluster.resp(), "--load-only", "--mode", each, "--keys", lab.options.keys)
    return rounds_of(lab, name, {
        each: load_of(lab, cluster.resp(), "--clients", 50, "--mode", each, *flags) for each in (mode, "leader")})


def total(cluster, name):
    return sum(node.metric(name) for node in cluster.nodes)


def quorum_get_rows(lab):
    cluster = lab.cluster()
    names = ("duramen_quorum_fast_reads_total", "duramen_quorum_reads_total")
    before = [total(cluster, name) for name in names]
    results = side_by_side(lab, "quorum-get", "quorum", "--workload", "get")
    fast, reads = (total(cluster, name) - was for name, was in zip(names, before))
    yield rate_row("quorum-get", "get, 50 clients spread over three nodes: quorum against leaders", results["quorum"],
                   results["leader"], 0.6, "leader")
    yield Row("quorum-get", "of these, reads that took one round", f"{100 * fast / reads:.1f} %", "", 100 * fast / reads,
              95, unit="%", note=f"of {count(reads)}")


def put_row(name, mode, target):
    def rows(lab):
        results = side_by_side(lab, name, mode, "--workload", "set")
        yield rate_row(name, f"put, 50 clients spread over three nodes: {mode} against leaders", results[mode],
                       results["leader"], target, "leader")
    return rows


# --- what clients notice ---


def longest_gap(requests):
    """Seconds in which a key could not be written: from the first request that failed to an answer, or of one that was slow."""
    longest, since = 0, None
    for request in sorted(requests):
        since = request.sent if since is None else since
        if not request.error:
            longest, since = max(longest, request.ended - since), None
    return longest


def fail(cluster, number):
    """Of one failure of the node that leads most: all requests of each mode, by range, with times counted from it."""
    victim = cluster.leader()
    others = [node for node in cluster.nodes if node is not victim]
    ranges = len(victim.status()["ranges"])
    probes = {mode: Probe(others, ranges, 0.1, f"bench-{mode}") for mode in MODES}
    try:
        for probe in probes.values():
            probe.wait_writable(time.monotonic(), 20)
        time.sleep(1)
        begin = time.monotonic()
        victim.signal(number)
        time.sleep(WINDOW)
        for probe in probes.values():
            probe.wait_writable(begin, 60)
    finally:
        for probe in probes.values():
            probe.stop()
        if number == signal.SIGSTOP:
            victim.signal(signal.SIGCONT)
    if number == signal.SIGKILL:
        victim.process.wait()
        victim.start()
        victim.wait_ready()
    cluster.wait_whole(3)
    return {mode: [[each._replace(sent=each.sent - begin, ended=each.ended - begin) for each in part
                    if each.ended > begin - 1 and each.sent < begin + WINDOW]
                   for part in probe.requests.values()] for mode, probe in probes.items()}


def gap_rows(lab):
    cluster = lab.cluster()
    for mode in MODES:
        lab.at_node(cluster.resp(), "--load-only", "--mode", mode, "--keys", 1000)
    panels = {}
    for number, what in ((signal.SIGKILL, "kill -9"), (signal.SIGSTOP, "SIGSTOP")):
        rounds = [fail(cluster, number) for _ in range(max(1, lab.options.failovers // 4))]
        gaps, slow = {}, {}
        for mode in MODES:
            gaps[mode] = max(longest_gap(part) for found in rounds for part in found[mode])
            after = [each for found in rounds for part in found[mode] for each in part if each.ended > 0]
            slow[mode] = 100 * sum(bool(each.error) or each.ended - each.sent > SLOW for each in after) / len(after)
            panels[f"{what}, {mode}"] = [each for part in rounds[0][mode] for each in part]
            lab.note("gap", failure=what, mode=mode, gap_seconds=gaps[mode], slow_percent=slow[mode])
        for mode in MODES[1:]:
            yield Row("gap", f"{what} of one of three nodes, {len(rounds)} times: longest time in which a key cannot be "
                      f"written, {mode}", seconds(gaps[mode]), f"leader {seconds(gaps['leader'])}", gaps[mode], 0.25,
                      least=False, unit="s", note=f"refused or above {SLOW * 1000:.0f} ms in the {WINDOW} s after it: "
                      f"{slow[mode]:.2f} % against {slow['leader']:.2f} %")
    if lab.options.plot:
        draw(lab.options.plot, panels, WINDOW, "Every write at the other two nodes, by when it was sent and how long it took")


# --- nodes that were apart ---


def look_dead(node, others):
    """Nothing is sent to them any more."""
    states = {member["name"]: member["state"] for member in node.status()["members"]}
    return all(states[other.name] == "dead" for other in others)


def store(address, bucket, keys):
    """The load generator makes the bucket first, which takes a majority."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), timeout=30) as connection, connection.makefile("rb") as replies:
        def ask(*words):
            parts = [f"${len(word)}\r\n{word}\r\n" for word in words]
            connection.sendall(f"*{len(words)}\r\n{''.join(parts)}".encode())
            reply = replies.readline()
            if reply != b"+OK\r\n":
                raise Failure(f"{words[0]}: {reply.decode()}")
        ask("SELECT", bucket)
        for i in range(0, keys, 500):
            pairs = [(f"key:{key:012}", "v" * 100) for key in range(i, min(i + 500, keys))]
            ask("MSET", *(word for pair in pairs for word in pair))


def write_alone(awake, asleep, bucket, keys):
    """Through a node that nobody of the others hears, as these are stopped."""
    for node in asleep:
        node.signal(signal.SIGSTOP)
    for node in awake:
        node.signal(signal.SIGCONT)
    wait_for(lambda: all(look_dead(node, asleep) for node in awake), 30, "nodes that are stopped seem dead")
    store(awake[0].resp, bucket, keys)


def gossip_heal_rows(lab):
    """One node and the other two never run at the same time, and each side takes half of the writes."""
    cluster, keys = lab.cluster(), lab.options.heal_keys // 2
    one, rest = cluster.nodes[0], cluster.nodes[1:]
    sides = ((one, "bench-one"), (rest[0], "bench-rest"))
    times, shares = [], []
    for _ in range(lab.rounds):
        for node, bucket in sides:
            lab.at_node(node.resp, "--load-only", "--mode", "gossip", "--bucket", bucket, "--keys", 1)
        wait_for(lambda: total(cluster, "duramen_hints") == 0, 60, "all have the same")
        write_alone([one], rest, "bench-one", keys)
        write_alone(rest, [one], "bench-rest", keys)
        one.signal(signal.SIGCONT)
        begin, before = time.monotonic(), total(cluster, "duramen_frame_bytes_sent_total")
        wait_for(lambda: total(cluster, "duramen_hints") == 0, 120, "all have the same")
        times.append(time.monotonic() - begin)
        # what one node has written lacks twice
        shares.append((total(cluster, "duramen_frame_bytes_sent_total") - before) / (3 * keys * RECORD))
        lab.note("gossip-heal", keys=2 * keys, seconds=times[-1], sent_to_difference=shares[-1])
        cluster.wait_whole(3)
    what = f"one node and two were apart, {count(2 * keys)} keys differ"
    yield Row("gossip-heal", f"{what}: until all have the same", seconds(statistics.median(times)), "",
              statistics.median(times), 5.0, least=False, unit="s")
    yield Row("gossip-heal", f"{what}: bytes sent, against keys and values that lacked", f"{statistics.median(shares):.1f}",
              "", statistics.median(shares), 3.0, least=False, unit="")


ROWS = {
    "quorum-get": quorum_get_rows,
    "quorum-put": put_row("quorum-put", "quorum", 0.5),
    "gossip-put": put_row("gossip-put", "gossip", 1.2),
    "gap": gap_rows,
    "gossip-heal": gossip_heal_rows,
}
