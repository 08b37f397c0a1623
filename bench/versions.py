"""Compares two builds of Duramen: every row runs both in turn (A B B A ...) on this machine.

Servers of both stand side by side, loaded with the same keys, and the same client drives them; engine and log rows run
each program's own bench. A ratio is the median over the pairs, so that a machine that others slow down for a while
slows both. Above 1 the new one is faster.

Rows http-* need wrk. Rows follower-cpu-* count SETs for each second of the follower's own processor time.
"""

import re
import shutil
import statistics
import subprocess

from bench.cluster.nodes import Cluster
from bench.cluster.ring import let_leads_spread
from bench.cluster.suite import ClusterLab
from bench.runner.lab import Failure, Skip, wait_until_calm
from bench.runner.main import Suite
from bench.runner.table import Row, count


def resp(*flags):
    """Against one node of each build."""
    return "node", flags


def large(*flags):
    """Against nodes of their own, whose values are large; each is let come to rest before the other runs."""
    return "large", (*LARGE, *flags)


def at_leader(*flags):
    """Against the leader of a cluster of three."""
    return "leader", flags


def at_follower(*flags):
    return "follower", flags


def follower_cpu(*flags):
    """Not a rate of the clock, but of the processor time that the follower uses."""
    return "follower-cpu", flags


def over_http(method):
    """Values of 100 bytes on the keys that the bench has loaded, against one node."""
    return "http", (method,)


def engine(*flags):
    """The program's own engine or log, without a server."""
    return "engine", flags


LARGE = ("--value-size", 16000, "--keys", 20_000)
SET, GET = ("--workload", "set"), ("--workload", "get")
LOADS = {
    "set-1": resp(*SET, "--clients", 1),
    "set-50": resp(*SET, "--clients", 50),
    "set-200": resp(*SET, "--clients", 200),
    "set-50-pipeline-16": resp(*SET, "--clients", 50, "--pipeline", 16),
    "set-50-16KB": large(*SET, "--clients", 50),
    "get-50-16KB": large(*GET, "--clients", 50),
    "get-50": resp(*GET, "--clients", 50),
    "get-50-pipeline-16": resp(*GET, "--clients", 50, "--pipeline", 16),
    "mixed-50": resp("--workload", "mixed", "--ratio", "1:10", "--clients", 50),
    "engine-put-1": engine("--engine", "duramen", "--threads", 1),
    "engine-put-64": engine("--engine", "duramen", "--in-flight", 64),
    "engine-get": engine("--engine", "duramen", "--read", "--dirty", 10),
    "engine-scan": engine("--engine", "duramen", "--scan"),
    "log-64": engine("--engine", "log", "--in-flight", 64),
    "cluster-put-1": at_leader(*SET, "--clients", 1),
    "cluster-put-50": at_leader(*SET, "--clients", 50),
    "cluster-get-50": at_leader(*GET, "--clients", 50),
    "cluster-put-10-pipeline-64": at_leader(*SET, "--clients", 10, "--pipeline", 64),
    "follower-put-10": at_follower(*SET, "--clients", 10),
    "follower-put-10-pipeline-64": at_follower(*SET, "--clients", 10, "--pipeline", 64),
    "follower-get-50": at_follower(*GET, "--clients", 50),
    "follower-mixed-50": at_follower("--workload", "mixed", "--ratio", "1:1", "--clients", 50),
    "follower-mixed-10-pipeline-16": at_follower("--workload", "mixed", "--ratio", "1:10", "--clients", 10, "--pipeline", 16),
    "follower-cpu-put-50": follower_cpu(*SET, "--clients", 50),
    "follower-cpu-put-10-pipeline-64": follower_cpu(*SET, "--clients", 10, "--pipeline", 64),
    "follower-cpu-put-10-16KB": follower_cpu(*SET, "--clients", 10, *LARGE),
    "http-get-32": over_http("GET"),
    "http-put-32": over_http("PUT"),
}

# The requests are made beforehand, so that wrk takes little of the processors.
WRK_SCRIPT = """
local requests, last = {}, 0
function init(args)
    local body = args[1] == "PUT" and string.rep("v", 100) or nil
    for i = 1, 10000 do
        requests[i] = wrk.format(args[1], string.format("/kv/key:%012d", math.random(args[2]) - 1), nil, body)
    end
end
function request()
    last = last % #requests + 1
    return requests[last]
end
"""


def http_rate(lab, address, method):
    if shutil.which("wrk") is None:
        raise Skip("wrk is not installed: scripts/install-deps peers")
    script = lab.path("wrk.lua")
    with open(script, "w", encoding="ascii") as file:
        file.write(WRK_SCRIPT)
    command = ["wrk", "-t1", "-c32", f"-d{max(1, round(lab.seconds))}s", "-s", script, f"http://{address}", "--",
               method, str(lab.options.keys)]
    done = subprocess.run(command, capture_output=True, text=True)
    rate = re.search(r"Requests/sec: +([\d.]+)", done.stdout)
    if rate is None or "Non-2xx" in done.stdout or "Socket errors" in done.stdout:
        raise Failure(f"{' '.join(command)}\n{done.stdout}{done.stderr}")
    return float(rate.group(1))


class Version:
    """One build: its servers are started when a row first needs them."""

    def __init__(self, lab, name, program):
        self.lab, self.name, self.program = lab, name, program
        self.addresses = {}
        self.leader = None

    def start(self, kind):
        self.lab.program = self.program
        if kind in ("node", "large"):
            _, address, http, _ = self.lab.start_duramen(f"{self.name}-{kind}")
            self.addresses[kind] = address, http
        else:
            cluster = Cluster(self.lab, self.name, 3)
            let_leads_spread(cluster)  # or the follower may become the leader during a row
            leader = cluster.leader()
            follower = next(node for node in cluster.nodes if node is not leader)
            self.leader = leader.name
            self.addresses["leader"] = leader.resp, leader.http
            self.addresses["follower"] = follower.resp, leader.http
        self.lab.program = self.lab.options.program
        load = LARGE if kind == "large" else ("--keys", self.lab.options.keys)
        address, http = self.addresses[kind]
        self.lab.at_node(address, "--load-only", *load)
        wait_until_calm(http)

    def rate(self, kind, flags):
        length = ["--seconds", self.lab.seconds, "--warmup", 0.3, "--keys", self.lab.options.keys]
        if kind == "engine":
            self.lab.program = self.program
            (result,) = self.lab.bench(*length, *flags).values()
            return result["operations_per_second"]
        place = {"http": "node", "follower-cpu": "follower"}.get(kind, kind)
        if place not in self.addresses:
            self.start(place)
        self.lab.program = self.lab.options.program
        address, http = self.addresses[place]
        if kind == "http":
            return http_rate(self.lab, http, *flags)
        if kind == "follower-cpu":  # leaders are spread in time, and this follower is to lead nothing
            subprocess.run([self.program, "leader", "transfer", self.leader, "--node", http], check=True,
                           stdout=subprocess.DEVNULL)
        result = self.lab.at_node(address, *length, *flags)
        if kind == "follower-cpu":
            return result["operations_per_second"] / (result["cpu_percent"]["server"] / 100)
        if kind == "large":
            wait_until_calm(http)
        return result["operations_per_second"]


def compare(before, after, rounds, kind, flags):
    """Rates of both, in pairs."""
    pairs = []
    for number in range(rounds):
        order = (before, after) if number % 2 == 0 else (after, before)
        rates = {version.name: version.rate(kind, flags) for version in order}
        pairs.append((rates[before.name], rates[after.name]))
    return pairs


def row_of(name, kind, flags):
    def run(lab):
        before, after = lab.shared_once("versions", lambda: (Version(lab, "before", lab.options.before),
                                                             Version(lab, "after", lab.options.program)))
        pairs = compare(before, after, lab.rounds, kind, flags)
        ratios = sorted(new / old for old, new in pairs)
        old, new = (statistics.median(rates) for rates in zip(*pairs))
        yield Row(name, "the new build", f"{count(new)}/s", f"{count(old)}/s", statistics.median(ratios), lab.options.least,
                  note=f"{ratios[0]:.2f} to {ratios[-1]:.2f}")
    return run


def lines(rows):
    shown = [f"{row.name:32} {row.peer:>14} {row.ours:>14}   {row.value:.3f}   ({row.note})" for row, _ in rows]
    rates = [row.value for row, _ in rows if LOADS[row.name][0] not in ("http", "follower-cpu")]
    if len(rates) > 1:
        shown.append(f"geometric mean, without http-* and follower-cpu-*: {statistics.geometric_mean(rates):.3f}")
    return shown


def add_flags(parser):
    parser.add_argument("before", help="the older duramen program")
    parser.add_argument("--after", help="the newer one: the same as --program")
    parser.add_argument("--keys", type=int, default=200_000, help="keys (default 200,000)")
    parser.add_argument("--least", type=float, default=0.0, metavar="RATIO",
                        help="exit 1 if a row's ratio is below this")


def set_defaults(options):
    options.program, options.strict = options.after or options.program, True


SUITE = Suite({name: row_of(name, *load) for name, load in LOADS.items()}, rounds=5, seconds=2, add_flags=add_flags,
              set_defaults=set_defaults, lab=ClusterLab, lines=lines)
