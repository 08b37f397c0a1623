"""The runner: it parses the command line, measures the chosen rows of one suite, and reports them."""

import argparse
import dataclasses
import functools
import importlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from bench.runner.lab import ROOT, Failure, Lab, Skip, describe_machine
from bench.runner.table import table_lines

SUITES = {"peers": "bench.peers.suite", "programs": "bench.peers.programs", "tls": "bench.peers.tls",
          "eviction": "bench.peers.eviction", "cluster": "bench.cluster.suite", "versions": "bench.versions",
          "sweep": "bench.sweep.suite"}
Rows = Callable[[Any], Iterable[Any]]  # takes a Lab, and yields Rows of table.py
Results = list[tuple[Any, float]]  # each Row, with the per cent of a core that other processes used meanwhile


def do_nothing(*_: object) -> None:
    pass


@dataclasses.dataclass(frozen=True)
class Suite:
    """Each module of SUITES has one, named SUITE."""
    rows: Mapping[str, Rows]
    rounds: int = 3
    seconds: float = 5
    add_flags: Callable[[argparse.ArgumentParser], None] = do_nothing
    set_defaults: Callable[[argparse.Namespace], None] = do_nothing  # those that depend on other flags
    lab: Callable[[argparse.Namespace], Any] = Lab
    before_row: Callable[[Any], None] = do_nothing
    method: Callable[[argparse.Namespace], str] = lambda _: ""  # ends the heading
    lines: Callable[[Results], list[str]] = functools.partial(table_lines, markdown=False)
    summary: Callable[[], list[str]] = list  # lines of Markdown after the table
    plot: Callable[[Results, str], None] = do_nothing


def parse_options(suite: Suite, parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    suite.add_flags(parser)
    add = parser.add_argument
    add("rows", nargs="*", default=[], metavar="ROW", help="only these rows: " + ", ".join(suite.rows))
    add("--only", metavar="ROW[,ROW...]", default="", help="the same as a flag")
    add("--quick", action="store_true", help="one short round, with less data")
    add("--rounds", type=int, help=f"rounds of a row (default {suite.rounds}; with --quick 1)")
    add("--seconds", type=float, help=f"length of a run (default {suite.seconds:g}; with --quick {min(suite.seconds, 2):g})")
    add("--retries", type=int, default=parser.get_default("retries") or 0,
        help="how often a run is repeated if other processes disturb it (default %(default)s)")
    add("--program", default=os.environ.get("DURAMEN", os.path.join(ROOT, "build", "release", "duramen")), help="the duramen to measure")
    add("--serve-flag", action="append", default=[], metavar="FLAG=VALUE", dest="settings",
        help="a further flag of `duramen serve`, as in --serve-flag=--ranges=16")
    for name, program in ("redis", "redis-server"), ("valkey", "valkey-server"), ("kvrocks", "kvrocks"):
        add("--" + name, default=program, metavar="PROGRAM", help="that server (default %(default)s)")
    add("--dir", default=os.environ.get("TMPDIR", "/var/tmp"), help="where data goes; must be on a disk (default %(default)s)")
    add("--markdown", metavar="FILE", help="write the table as Markdown too")
    add("--json", metavar="FILE", help="write every row as JSON, and the single runs of a cluster's rows")
    add("--strict", action="store_true", help="exit 1 if a row is short of its target")
    options = parser.parse_intermixed_args(arguments)
    options.names = options.rows + [name for name in options.only.split(",") if name]
    suite.set_defaults(options)
    options.names = options.names or list(suite.rows)
    options.rounds = options.rounds or (1 if options.quick else suite.rounds)
    options.seconds = options.seconds or (min(suite.seconds, 2.0) if options.quick else suite.seconds)
    for name in set(options.names) - set(suite.rows):
        parser.error(f"there is no row {name}; there are {', '.join(suite.rows)}")
    for program in options.program, getattr(options, "before", options.program):
        if not os.access(program, os.X_OK):
            parser.error(f"{program} is not a program; `cmake --preset release && cmake --build --preset release` builds one")
    return options


def measure(suite: Suite, lab: Any) -> tuple[Results, list[str], bool]:
    """Returns the results, a sentence for each row that has none, and whether a row has failed."""
    results: Results = []
    troubles, has_failed = [], False
    for name in lab.options.names:
        lab.others = 0.0
        print(f"{name} ...", file=sys.stderr, flush=True)
        try:
            suite.before_row(lab)
            for row in suite.rows[name](lab):
                results.append((row, lab.others))
                print(f"  {row.what}: {row.ours} {row.peer and 'against ' + row.peer} {'PASS' if row.passes() else 'short'}",
                      file=sys.stderr, flush=True)
        except Skip as reason:
            troubles.append(f"{name} was not measured: {reason}")
        except (Failure, OSError, subprocess.SubprocessError) as reason:
            troubles.append(f"{name} failed: {reason}")
            has_failed = True
            lab.stop_shared()
        except KeyboardInterrupt:
            return results, [*troubles, f"interrupted at {name}: the run failed: later rows are missing"], True
    return results, troubles, has_failed


def report(suite: Suite, lab: Any, results: Results, troubles: list[str]) -> None:
    options = lab.options
    heading = f"{describe_machine()}; {options.rounds} round(s) of {options.seconds:g} s{suite.method(options)}"
    print(heading, "", *suite.lines(results), *suite.summary(), *troubles, sep="\n")
    if options.markdown:
        with open(options.markdown, "w", encoding="utf-8") as file:
            print(heading, "\n".join(table_lines(results, True) + suite.summary()), *troubles, sep="\n\n", file=file)
    if options.json:
        table = [{"row": row.name, "what": row.what, "ours": row.ours, "peer": row.peer, "value": row.value, "unit": row.unit,
                  "target": row.target, "at_least": row.least, "pass": row.passes(), "note": row.note, "others_percent": others}
                 for row, others in results]
        with open(options.json, "w", encoding="utf-8") as file:
            json.dump({"machine": heading, "rows": table, "runs": lab.raw, "troubles": troubles}, file, indent=1)
    if getattr(options, "plot", None):
        suite.plot(results, options.plot)


def run(argv: list[str]) -> int:
    """The suite is the end of the program's name, as in bench-peers, or else the first argument."""
    program, arguments = os.path.basename(argv[0]), argv[1:]
    name = program.split("-")[-1]
    if name not in SUITES:
        chooser = argparse.ArgumentParser(program, description="Runs a suite of benchmarks; `SUITE --help` has its rows and flags.")
        chooser.add_argument("suite", choices=SUITES)
        name, arguments = chooser.parse_args(arguments[:1]).suite, arguments[1:]
        program += " " + name
    module = importlib.import_module(SUITES[name])
    suite: Suite = module.SUITE
    parser = argparse.ArgumentParser(program, description=module.__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options = parse_options(suite, parser, arguments)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    lab = suite.lab(options)
    try:
        results, troubles, has_failed = measure(suite, lab)
    finally:
        lab.close()
    report(suite, lab, results, troubles)
    return int(has_failed or (options.strict and not all(row.passes() for row, _ in results)))
