"""What the sweep's rows say together: the figures, the rows that grow, the worst and the best rows, and the picture."""

import dataclasses
import statistics
from collections.abc import Mapping, Sequence

from bench.sweep.measure import Cost
from bench.sweep.rows import KEYSPACE, STORE_WHOLE, WALKS
from bench.sweep.stages import REST, STAGES

FLOOR = 0.5
LOGARITHM = 2  # from 100 to 10,000 a logarithm doubles
SHOWN = 10  # of the worst rows, and of the best


@dataclasses.dataclass(frozen=True)
class Result:
    """A row at one size: the round with the median ratio."""
    name: str
    size: int
    operation: str
    ours: Cost
    peer: Cost

    def label(self) -> str:
        return f"{self.name}-{self.size}"

    def ratio(self) -> float:
        return float(self.peer.cpu_us / self.ours.cpu_us)


Profile = tuple[Result, Mapping[str, float]]  # with the share of each stage


@dataclasses.dataclass(frozen=True)
class Growth:
    """By which factors a row's costs grow from its smallest size to its largest."""
    name: str
    cpu: tuple[float, float]  # ours and the peer's
    logged: tuple[float, float]
    is_whole: bool  # a value of the row's size is sent, returned or stored

    def is_faster(self) -> bool:
        return any(ours > LOGARITHM * max(theirs, 1) for ours, theirs in (self.cpu, self.logged))


def growth_of(sizes: Sequence[Result]) -> Growth:
    small, large = sizes[0], sizes[-1]
    sides = (small.ours, large.ours), (small.peer, large.peer)
    fewer_keys = KEYSPACE.keys[small.size] / KEYSPACE.keys[large.size] if small.name in WALKS else 1
    our_cpu, their_cpu = (fewer_keys * after.cpu_us / before.cpu_us for before, after in sides)
    our_log, their_log = (max(after.logged, 1) / max(before.logged, 1) for before, after in sides)
    travels = large.peer.traffic / small.peer.traffic > large.size / small.size / 10
    is_stored = small.name.endswith("store") or small.name in STORE_WHOLE
    return Growth(small.name, (our_cpu, their_cpu), (our_log, their_log), travels or is_stored)


def figure(number: float) -> str:
    """With at least two digits that count."""
    return f"{number:,.0f}" if number >= 100 else f"{number:.1f}" if number >= 10 else f"{number:.2f}" if number >= 0.1 else f"{number:.2g}"


def table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    return ["", *("| " + " | ".join(cells) + " |" for cells in (heads, ["---"] * len(heads), *rows)), ""]


def results_table(results: Sequence[Result]) -> list[str]:
    return table(["row", "ratio", "Duramen, µs", "peer, µs", "WAL, bytes", "AOF, bytes"],
                 [[f"`{result.label()}`", *map(figure, (result.ratio(), result.ours.cpu_us, result.peer.cpu_us)),
                   f"{result.ours.logged:,.0f}", f"{result.peer.logged:,.0f}"] for result in results])


def lines(rows: Sequence[Sequence[Result]]) -> list[str]:
    """As Markdown. Each of `rows` has the results of one row, by size."""
    results = sorted((result for sizes in rows for result in sizes), key=Result.ratio)
    if not results:
        return []
    low = sum(result.ratio() < FLOOR for result in results)
    growing = sorted(filter(Growth.is_faster, map(growth_of, rows)), key=lambda growth: growth.cpu[1] / growth.cpu[0])
    worst = sorted((min(sizes, key=Result.ratio) for sizes in rows), key=Result.ratio)[:SHOWN]
    best = sorted((max(sizes, key=Result.ratio) for sizes in rows), key=Result.ratio, reverse=True)[:SHOWN]
    return [
        "", f"The geometric mean of {len(results)} ratios is {statistics.geometric_mean(map(Result.ratio, results)):.2f}; "
        f"{low} of them ({low / len(results):.1%}) are below {FLOOR}. The worst rows, each at its worst size:",
        *results_table(worst),
        "The best rows, each at its best size:",
        *results_table(best),
        f"In {len(growing)} of {len(rows)} rows, CPU time or WAL grows over {LOGARITHM} times as much as the peer's"
        f" ({sum(growth.is_whole for growth in growing)} of them send, return or store whole values)."
        " From the smallest size to the largest:",
        *table(["row", "CPU time", "the peer's", "WAL", "AOF", "whole values"],
               [[f"`{growth.name}`", *(figure(factor) + " ×" for factor in (*growth.cpu, *growth.logged)), "yes" if growth.is_whole else ""]
                for growth in growing]),
    ]


def bound_of(profile: Profile) -> float:
    """The ratio if durability and paging cost nothing."""
    result, shares = profile
    return result.ratio() / max(shares[REST], 0.01)


def profile_lines(by_data_set: Mapping[str, Sequence[Profile]]) -> list[str]:
    """A line of Markdown for each data set, with the mean shares of its rows."""
    if not by_data_set:
        return []
    rows = [[name, " ".join(dict.fromkeys(f"`{result.name}`" for result, _ in profiles)),
             figure(min(result.ratio() for result, _ in profiles)),
             *(f"{statistics.mean(shares[stage] for _, shares in profiles):.0%}" for stage in (*STAGES, REST)),
             figure(min(map(bound_of, profiles)))] for name, profiles in by_data_set.items()]
    short = [f"`{profile[0].label()}` ({figure(bound_of(profile))})"
             for profiles in by_data_set.values() for profile in profiles if bound_of(profile) < FLOOR]
    return [f"Profiles of the rows below {FLOOR}. A bound is the ratio with only the rest of the CPU time:",
            *table(["data set", "rows", "lowest ratio", *STAGES, REST, "lowest bound"], rows),
            f"Bounds below {FLOOR}: {', '.join(short) or 'none'}."]
