"""Rows of scripts/benchmark cluster about jobs: a program that runs where its keys are, against a client's round trips."""

from bench.cluster.nodes import load_of, rate_row, rounds_of
from bench.cluster.ring import let_leads_spread
from bench.runner.table import Row, count

PLACES = ("leader", "copy")


def runs_by_place(cluster):
    return [sum(node.metric("duramen_jobs_total", f'place="{place}"') for node in cluster.nodes) for place in PLACES]


def jobs_rows(lab):
    cluster, keys = lab.cluster(), max(1000, lab.options.keys // 20)
    let_leads_spread(cluster)
    jobs = ["--workload", "jobs", "--keys", keys]
    lab.at_node(cluster.resp(), *jobs, "--distribution", "sweep", "--requests", keys)  # from now on all keys exist
    before = runs_by_place(cluster)
    results = rounds_of(lab, "jobs", {
        "job": load_of(lab, cluster.resp(), *jobs, "--clients", 50),
        "trips": load_of(lab, cluster.resp(), "--workload", "trips", "--keys", keys, "--clients", 50)})
    led, copies = (now - was for now, was in zip(runs_by_place(cluster), before))
    yield rate_row("jobs", "10 reads and 2 writes, 50 clients spread over three nodes: a JOB RUN, against WATCH, ten times "
                   "GET, MULTI SET SET EXEC", results["job"], results["trips"], 3.0, "trips")
    share = 100 * led / (led + copies)
    yield Row("jobs", "of these jobs, run by the node that leads their keys", f"{share:.1f} %",
              f"any node {100 / len(cluster.nodes):.1f} %", share, 95, unit="%", note=f"of {count(led + copies)}")


ROWS = {"jobs": jobs_rows}
