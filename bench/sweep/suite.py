"""Measures every command that reads or writes keys at three sizes, beside Valkey with `appendfsync always`.

A ratio is Valkey's CPU time for an operation divided by Duramen's: above 1 is better. Commands that Valkey lacks are
measured against --redis, if that is 8.8 or later. Those of JSON are measured against --kvrocks, and are left out of the
summary and the plot. ROW is a data set, a row such as hset, or one size of it, as in hset-1000.
"""

import argparse
import dataclasses
import functools
import re
import shutil
import subprocess
from collections.abc import Iterator
from typing import Any

from bench.peers import chart
from bench.runner.lab import Failure, Skip, describe_machine
from bench.runner.main import Results, Suite
from bench.runner.table import Row, table_lines
from bench.sweep import summary
from bench.sweep.measure import Cost, Round, peer_of
from bench.sweep.rows import AGAINST_KVROCKS, AGAINST_REDIS, DATA_SETS, Data
from bench.sweep.summary import FLOOR, Profile, Result, figure, growth_of

measured: list[list[Result]] = []  # each row's results, by size
profiles: dict[str, list[Profile]] = {}  # of each data set's rows below the floor


def names_of(data: Data, row: str, size: int) -> set[str]:
    return {data.name, row, f"{row}-{size}"}


@functools.cache
def is_new_redis(program: str) -> bool:
    said = subprocess.run([program, "--version"], capture_output=True, text=True, check=False).stdout if shutil.which(program) else ""
    match = re.match(r"Redis server v=(\d+)\.(\d+)", said)
    return match is not None and (int(match[1]), int(match[2])) >= (8, 8)


def median_of(rounds: list[Result]) -> Result:
    return sorted(rounds, key=Result.ratio)[(len(rounds) - 1) // 2]


def describe(cost: Cost) -> str:
    return f"{figure(cost.cpu_us)} µs" + (f", {cost.logged:,.0f} B" if cost.logged >= 0.5 else "")


def table_rows(sizes: list[Result]) -> Iterator[Any]:
    growth = growth_of(sizes)
    note = f"CPU time grows {figure(growth.cpu[0])} ×, the peer's {figure(growth.cpu[1])} ×"
    if sizes[-1].ours.logged >= 0.5:
        note += f"; WAL {figure(growth.logged[0])} ×, AOF {figure(growth.logged[1])} ×"
    for result in sizes:
        what = result.operation[:60] + {"redis": ", against Redis", "kvrocks": ", against Kvrocks"}.get(peer_of(result.name), "")
        yield Row(result.label(), what, describe(result.ours), describe(result.peer), result.ratio(), FLOOR,
                  note=note if len(sizes) > 1 else "")


def data_rows(data: Data, lab: Any) -> Iterator[Any]:
    """A row that fails does not keep the others from being measured."""
    chosen = {size: [row for row in data.rows() if names_of(data, row, size) & lab.options.chosen] for size in data.keys}
    left_out = set() if is_new_redis(lab.options.redis) else AGAINST_REDIS.intersection(sum(chosen.values(), []))
    if AGAINST_KVROCKS.issuperset(data.rows()) and not shutil.which(lab.options.kvrocks):
        raise Skip(f"{lab.options.kvrocks} is not installed")
    rounds: dict[tuple[str, int], list[Result]] = {}
    failures = []
    for size in list(data.keys) * lab.rounds:
        if rows := [row for row in chosen[size] if row not in left_out]:
            this = Round(lab, data, size)
            with this.loaded(rows):
                for row in rows:
                    try:
                        so_far = rounds.setdefault((row, size), [])
                        so_far.append(Result(row, size, data.rows()[row], *this.measure(row)))
                        if lab.options.profile and len(so_far) == lab.rounds and median_of(so_far).ratio() < FLOOR:
                            profile = median_of(so_far), this.profile(row)
                            profiles.setdefault(data.name, []).append(profile)
                    except Failure as reason:
                        failures.append(f"{row}-{size}: {reason}")
    lab.raw.update({each[0].label(): [dataclasses.asdict(result) for result in each] for each in rounds.values() if each})
    for row in data.rows():
        if sizes := [median_of(each) for size in data.keys if (each := rounds.get((row, size)))]:
            if row not in AGAINST_KVROCKS:
                measured.append(sizes)
            yield from table_rows(sizes)
    if failures:
        raise Failure("\n".join(failures))
    if left_out:
        raise Skip(f"{', '.join(sorted(left_out))}: Valkey lacks the command, and --redis is not Redis 8.8 or later")


def add_flags(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--plot", metavar="FILE.svg", help="draw the distribution of the ratios")
    parser.add_argument("--profile", action="store_true", help=f"profile the rows below {FLOOR} with perf")


def set_defaults(options: argparse.Namespace) -> None:
    """The runner gets the data sets that have the chosen rows, and the names that choose nothing, which it refuses."""
    options.chosen = set(options.names or [data.name for data in DATA_SETS])
    known = {data.name: {name for row in data.rows() for size in data.keys for name in names_of(data, row, size)} for data in DATA_SETS}
    options.names = [name for name in known if known[name] & options.chosen] + sorted(options.chosen.difference(*known.values()))


def worst_first(results: Results) -> list[str]:
    return list(table_lines(sorted(results, key=lambda result: float(result[0].value)), markdown=False))


def plot(results: Results, path: str) -> None:
    with open(path, "w", encoding="utf-8") as file:
        ratios = [row.value for row, _ in results if not row.what.endswith("against Kvrocks")]
        file.write(chart.draw_distribution(ratios, "Valkey's CPU time divided by Duramen's", describe_machine()))


SUITE = Suite({data.name: functools.partial(data_rows, data) for data in DATA_SETS}, seconds=0.05, add_flags=add_flags,
              set_defaults=set_defaults, method=lambda _: " of each server's CPU time; B: bytes of WAL or AOF", plot=plot,
              lines=worst_first, summary=lambda: summary.lines(measured) + summary.profile_lines(profiles))
