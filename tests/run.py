#!/usr/bin/env python3
"""Builds and runs the tests; scripts/test calls this when what is needed is installed.

    tests/run.py [default|quick|long]     all tests of that run (catalog.py)
    tests/run.py RUN NAME...              those of these builds, folders, scripts, programs or functions
    tests/run.py RUN --list               only their names
    tests/run.py RUN --install GROUP      runs scripts/install-deps GROUP beside the first build
    tests/run.py long --minutes N         the next part of the long run: no test starts after N minutes
    tests/run.py long --commit REV        moves the long run to this commit, even if it is unfinished
    tests/run.py long --again             the long run from its beginning, on HEAD

The whole long run tests a frozen copy of one commit (frozen.py). It records each result (results.py), and leaves out the
tests whose inputs are unchanged. It exits with 1 if the product or the packages have failed, and with 3 if only planted bugs
or the analyzer have. Tests that are named run on the checkout, and are not recorded.

A failure is final, with one exception. A function that measures time and misses its bound (in_time() of
blackbox/lib.py) is repeated once, alone, and the summary lists it.
"""

import argparse
import concurrent.futures
import contextlib
import ctypes
import functools
import math
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from typing import Iterable

import catalog
import frozen
import results
import summary
from catalog import SOURCE, Test
from job import MEMORY, Job, Outcome, files_in_memory, jobs_of, terminate_all

RESULTS = os.path.join(SOURCE, "build", "long-results.json")
FAILURES = os.path.join(SOURCE, "build", "long-failures.log")
EXIT_NOT_BLOCKING = 3
CPUS = len(os.sched_getaffinity(0))
BANK = {"bugs": ["tests/bugs/bank.py"], "sample": ["tests/bugs/bank.py", "--sample"]}  # builds with planted bugs
# Line numbers are enough for a sanitizer's report, and its checks compile faster as calls.
DEBUG_FLAGS = "-g1 --param=asan-instrumentation-with-call-threshold=0"
# what the default run needs of a build, and what the long run needs of the cross build
TARGETS = {"release": ["duramen", "duramen-check", "duramen_next", "stop_at", "print_s3_endpoint"], "sample": ["search_tests"],
           "dev": ["unit_tests"], "stress": ["stress_tests"], "arm64": ["duramen", "unit_tests", "search_tests"]}


def prepare_process() -> None:
    """Turns address space randomisation off for all tests: the sanitizers cannot place their shadow memory in
    every layout. Gives the run its own tmpfs with huge pages, where it may mount one: nodes fill WAL files there in less
    than half the CPU time, and the files of a killed test vanish with the run."""
    addr_no_randomize, clone_newns, recursive_slave = 0x40000, 0x20000, 0x4000 | 0x80000
    libc = ctypes.CDLL(None)
    libc.personality(addr_no_randomize)
    if files_in_memory() and not SOURCE.startswith(MEMORY) and libc.unshare(clone_newns) == 0 and \
            libc.mount(b"none", b"/", None, recursive_slave, None) == 0:
        libc.mount(b"tmpfs", os.fsencode(MEMORY), b"tmpfs", 0, b"huge=within_size")


class Report:
    """Collects the summary, from any thread. In the long run each result also goes to `recorded`."""

    def __init__(self) -> None:
        self.recorded: results.Results | None = None
        self.counts = {"passed": 0, "failed": 0, "skipped": 0}
        self.lines: list[str] = []
        self.broken: set[str] = set()  # the subjects with a failure outside any test
        self.times: list[tuple[Test, float]] = []
        self.build_seconds: dict[str, float] = {}
        self.installing: subprocess.Popen | None = None  # no test starts before its end
        self.lock = threading.RLock()

    def stop(self, number: int, _frame: object) -> None:
        """A signal handler. It keeps the lock, so that the tests that it ends are not recorded as failed."""
        with self.lock:
            terminate_all()
            os._exit(128 + number)

    def fail(self, reason: str, subject: str = catalog.PRODUCT) -> None:
        with self.lock:
            self.broken.add(subject)
            if "failed: " + reason not in self.lines:  # several builds may show the same fault
                self.counts["failed"] += 1
                self.lines.append("failed: " + reason)

    def take(self, job: Job, may_repeat: bool) -> list[Test]:
        """Returns the tests that are to be repeated."""
        repeat = []
        with self.lock:
            worst = next(filter(job.has, ("failed", "slow", "skipped", "passed")))
            print("%-7s %s (%.1f s, CPU %.1f s)" % (worst, job, job.seconds, job.cpu_seconds), flush=True)
            if worst in ("failed", "slow"):
                print(job.output, flush=True)
            for test, outcome in zip(job.tests, job.outcomes):
                reasons = "; ".join(reason.split("\n")[0][:300] for reason in outcome.reasons)
                if outcome.verdict == "slow" and may_repeat:
                    repeat.append(test)
                    self.lines.append("repeated alone: %s: %s" % (test, reasons))
                elif outcome.verdict in ("failed", "slow"):
                    self.lines.append("failed: %s: %s\n    %s" % (test, reasons, job.replay(test)))
                    self._count(test, outcome._replace(verdict="failed"))
                    if self.recorded:
                        with open(FAILURES, "a", encoding="utf-8") as log:
                            print(time.strftime("== %F %T"), self.lines[-1], "\n" + job.output, file=log)
                else:
                    self.lines += ["skipped: %s: %s" % (test, reasons)] if reasons else []
                    self._count(test, outcome)
        return repeat

    def _count(self, test: Test, outcome: Outcome) -> None:
        self.counts[outcome.verdict] += 1
        self.times.append((test, outcome.seconds))
        self.record(test, outcome)

    def record(self, test: Test, outcome: Outcome) -> None:
        if self.recorded and outcome.verdict != "slow":
            # a script that has reported nothing may have failed to import any other
            groups = test.input_groups() | ({"scripts"} if test.function and not outcome.files_read else set())
            with self.lock:
                self.recorded.record(str(test), outcome.verdict, outcome.seconds, outcome.files_read, groups)

    def record_build(self, build: str, seconds: float) -> None:
        print("== %s: built in %d s" % (build, seconds), flush=True)
        self.build_seconds[build] = seconds
        if self.recorded:
            with self.lock:
                self.recorded.record_build(build, seconds)


def build_step(build: str, command: list[str], report: Report) -> bool:
    done = subprocess.run(command, cwd=SOURCE, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode != 0:
        lines = done.stdout.decode("utf-8", "replace").splitlines()
        wrong = [i for i, line in enumerate(lines) if re.search("error:|FAILED|CMake Error|undefined reference", line)]
        print("\n".join(lines[wrong[0]:][:60] if wrong else lines[-40:]))
        report.fail("the %s build: %s" % (build, " ".join(command)), catalog.PLANTED_BUGS if build in BANK else catalog.PRODUCT)
    return done.returncode == 0


def unpack_arm64_libraries(report: Report) -> bool:
    if os.uname().machine == "x86_64" and all(map(shutil.which, ("clang-22", "aarch64-linux-gnu-ld", "qemu-aarch64"))):
        return build_step("arm64", ["tests/lib/arm64-root", "build/arm64-root"], report)
    report.lines.append("skipped: the arm64 build: it needs Debian on x86-64, and scripts/install-deps arm64")
    return False


def configure(run: str, build: str, report: Report) -> list[Test]:
    """Returns the run's tests of this build."""
    if build == "arm64" and not unpack_arm64_libraries(report):
        return []
    # the long run's searches take much longer than their build, and unoptimised some miss their timeouts
    flags = ["-DDURAMEN_WERROR=ON", "-DCMAKE_C_FLAGS_DEBUG=" + DEBUG_FLAGS + (" -O1" if (run, build) == ("long", "dev") else "")]
    command = BANK[build] + ["--configure"] if build in BANK else ["cmake", "--preset", build, *flags]
    return catalog.selected(run, build, catalog.all_tests(build)) if build_step(build, command, report) else []


@functools.cache
def compile_tests(run: str, build: str, report: Report) -> list[Test]:
    """Returns the run's tests of this build, now with their commands."""
    began = time.monotonic()
    print("== %s: build" % build, flush=True)
    steps = {("default", "sample"): [BANK["sample"] + ["--build-only"]], ("long", "release"): [["tests/releases.py"]]}.get((run, build), [])
    targets = ["--target", *TARGETS[build]] if run == "default" or build == "arm64" else []
    steps.append(["cmake", "--build", catalog.build_folder(build), *targets])
    if not all(build_step(build, step, report) for step in steps):
        return []
    report.record_build(build, time.monotonic() - began)
    if report.installing:
        report.installing.wait()  # a test whose libraries could not be installed says that it is skipped
    tests = catalog.all_tests(build)
    faults = list(catalog.never_run(build, tests))
    for fault in faults:
        report.fail("a test is in no run: " + fault)
    if faults and report.recorded:
        return []  # the tests stay open, so that the next part reports the faults again
    return catalog.selected(run, build, tests)


def run_tests(builds: Iterable[list[Test]], report: Report, deadline: float) -> None:
    """The tests of a build start while `builds` compiles the next. Tests of clusters wait for the last build, because a
    member without CPU time looks dead to the others. Tests that need a whole CPU follow them. Only repetitions start
    after the deadline."""
    def start(job: Job) -> list[Test]:
        if time.monotonic() >= deadline:
            return []
        job.run(report.record)
        return report.take(job, may_repeat=True)

    # black-box tests mostly wait for their nodes, and the others compute
    with concurrent.futures.ThreadPoolExecutor(CPUS) as computing, concurrent.futures.ThreadPoolExecutor(2 * CPUS) as waiting:
        serial, clusters, searches, started = [], [], [], []
        for job in (job for tests in builds for job in jobs_of(tests)):
            if "serial" in job.first.labels:
                serial.append(job)
            elif job.first.needs_whole_cpu():
                searches.append(job)
            elif "cluster" in job.first.labels:
                clusters.append(job)
            else:
                started.append((waiting if "blackbox" in job.first.labels else computing).submit(start, job))
        # each thread of both pools goes on with the tests of clusters
        queue = iter(sorted(clusters, key=lambda job: "early" not in job.first.labels))
        for pool in (waiting, waiting, computing) * CPUS:
            started.append(pool.submit(lambda: [test for job in queue for test in start(job)]))
    with concurrent.futures.ThreadPoolExecutor(CPUS) as computing:
        started += [computing.submit(start, job) for job in searches]
    slow = [test for future in started for test in future.result()] + [test for job in serial for test in start(job)]
    for job in jobs_of(slow):
        job.run(report.record)
        report.take(job, may_repeat=False)


def run_stage(run: str, tests: list[Test], report: Report, deadline: float) -> None:
    """Compiles only the builds that these tests need."""
    names = set(map(str, tests))
    builds = (build for build in dict.fromkeys(test.part.build for test in tests) if time.monotonic() < deadline)
    run_tests(([test for test in compile_tests(run, build, report) if str(test) in names] for build in builds), report, deadline)


def run_once(run: str, tests: list[Test], report: Report, deadline: float) -> int:
    """Returns the exit code."""
    run_stage(run, tests, report, deadline)
    print("", *summary.times(report.times, report.build_seconds), "", *sorted(report.lines, reverse=True), sep="\n")
    return 1 if report.counts["failed"] else 0


def run_open_tests(tests: list[Test], report: Report, deadline: float) -> int:
    """The long run, from where it has stopped. Tests that decide on a release come first. Returns the exit code."""
    recorded = report.recorded = results.Results(RESULTS, SOURCE, catalog.source_files(SOURCE), catalog.file_groups())
    stages = [[test for test in tests if (test.subject() in catalog.BLOCKING, recorded.state(str(test))) == (blocks, state)]
              for blocks in (True, False) for state in results.OPEN]
    for stage in stages:
        run_stage("long", stage, report, deadline)
    done = [test for test in tests if recorded.state(str(test)) not in results.OPEN]
    if len(done) == len(tests) or time.monotonic() < deadline:  # the tests of a broken build stay open
        frozen.finish(SOURCE)
    failed = report.broken | summary.failed_subjects(tests, recorded)
    print("", *summary.times([(test, recorded.last[str(test)].seconds) for test in done], recorded.build_seconds),
          "", *sorted(report.lines, reverse=True), "the long run of %.12s:" % (frozen.commit_of(SOURCE) or "this tree"),
          *summary.verdicts(tests, recorded, failed), sep="\n")
    if failed and os.path.exists(FAILURES):
        print("%s has the output of failed tests, and the commands that replay them" % FAILURES)
    return 1 if failed.intersection(catalog.BLOCKING) else EXIT_NOT_BLOCKING if failed else 0


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("run", nargs="?", choices=catalog.RUNS, default="default")
    parser.add_argument("names", nargs="*")
    parser.add_argument("--minutes", type=float, default=math.inf)
    parser.add_argument("--install", metavar="GROUP")
    parser.add_argument("--commit", metavar="REV")
    parser.add_argument("--again", action="store_true")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--frozen", action="store_true", help=argparse.SUPPRESS)  # this tree is the copy
    arguments = parser.parse_args()
    arguments.is_recorded = arguments.run == "long" and not arguments.names and not arguments.list
    if arguments.commit and not (arguments.is_recorded and frozen.commit_of(SOURCE)):
        parser.error("--commit is only for the whole long run, in a git checkout")
    return arguments


def main() -> int:
    arguments, began, report = parse_arguments(), time.monotonic(), Report()
    run, names, deadline = arguments.run, arguments.names, began + 60 * arguments.minutes
    if arguments.is_recorded and not arguments.frozen and frozen.commit_of(SOURCE):
        copy = frozen.freeze(SOURCE, arguments.commit or ("HEAD" if arguments.again else None))
        os.chdir(copy)
        os.execv(sys.executable, [sys.executable, os.path.join(copy, "tests", "run.py"), *sys.argv[1:], "--frozen"])
    for path in (RESULTS, FAILURES, catalog.CAUGHT_BUGS) if arguments.is_recorded and arguments.again else ():
        with contextlib.suppress(FileNotFoundError):
            os.unlink(path)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, report.stop)
    if arguments.install:
        report.installing = subprocess.Popen([os.path.join(SOURCE, "scripts", "install-deps"), arguments.install])
    prepare_process()
    with concurrent.futures.ThreadPoolExecutor(CPUS) as pool:
        configured = pool.map(lambda build: configure(run, build, report), catalog.builds_of(run))
    tests = [test for some in configured for test in some if not names or test.is_named(names)]
    for name in names:
        if not any(test.is_named([name]) for test in tests):
            report.fail("the %s run has no test %s" % (run, name))
    if arguments.list:
        print(*tests, *report.lines, sep="\n")
        return 1 if report.counts["failed"] else 0
    code = run_open_tests(tests, report, deadline) if arguments.is_recorded else run_once(run, tests, report, deadline)
    print("%d seconds" % (time.monotonic() - began))
    print("tests: %(passed)d passed, %(failed)d failed, %(skipped)d skipped" % report.counts)
    return code


if __name__ == "__main__":
    sys.exit(main())
