#!/usr/bin/env python3
"""Builds, runs and judges the tests; scripts/test calls this when what is needed is installed.

    tests/run.py [default|quick|long [NAME...]]     all that belongs to it, or the tests of these names
    tests/run.py long BUILD...                      the long run's tests of these builds, such as `dev fuzz`
    tests/run.py long --minutes N                   the next part of the long run: no test starts after N minutes
    tests/run.py long --again                       the long run from its beginning

The long run records each result in build/long-run.json (results.py), and leaves out what has passed on this build.

What there is to run, ctest says. The label `long` keeps a test out of the default run, `epoll` lets it run there a
second time, with io_uring forbidden (tests/CMakeLists.txt).

A wrong value fails at once. Where only a wait ran out, the test is tried once more, alone, and named in the closing
lines: it is a fault to mend, of the test or of the program. How a test says so: exit code 75, or in unit tests a line
`slow: what it waited for` before each that failed.
"""

import argparse
import concurrent.futures
import ctypes
import functools
import json
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from typing import NamedTuple

import results

SOURCE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(SOURCE, "tests", "tidy"))
from tidy import listed as source_files  # noqa: E402

RESULTS = os.path.join(SOURCE, "build", "long-run.json")
PROCESSORS = len(os.sched_getaffinity(0))
SKIPPED, SLOW = 77, 75
OUTPUT_MAX = 200000
MEMORY = "/dev/shm"
GIB = 1 << 30
TIMEOUT = 600  # seconds, as in tests/CMakeLists.txt
BANK_SLICES = 8


def only_waited(output):
    """Whether each unit test that failed says that a wait ran out."""
    pieces = re.split(r"^(\[FAIL\].*)$", output, flags=re.M)
    failed = list(zip(pieces[::2], pieces[1::2]))
    return bool(failed) and all("Timed out" in line or re.search("^slow: ", before, re.M) for before, line in failed)


class Part(NamedTuple):
    """Tests of one build: those with a label that `only` matches, and none that `without` does."""

    build: str
    only: str
    without: str = "-"
    environment: dict = {}
    on_disk: bool = False  # else its nodes keep their files in memory, if there is enough


POSIX = {"DURAMEN_NO_URING": "1"}
THREADS = {"DURAMEN_IO_THREADS": "4"}
RACES = {**THREADS, "TSAN_OPTIONS": "halt_on_error=1"}
LONG = {"DURAMEN_LONG": "1"}  # larger sizes and fresh seeds
CONFINED = {**LONG, "CONFINE_NODES": "1"}  # under the packaged service's filter, as in production
ON_DISK = "unit|stress|crash|disk"
BANK = Part("bugs", "bank")
PARTS = {
    "quick": [Part("release", "unit|fuzz|quick", "long")],
    "default": [
        Part("release", "blackbox", "long"),
        Part("release", "epoll", "long", POSIX),
        Part("release", "threads", "long", THREADS),
        Part("bugs", "search|sim", "long"),
        Part("dev", "unit|fuzz", "long|search"),
        Part("stress", "stress", "long|search"),
    ],
    "long": [
        Part("release", ON_DISK, environment=CONFINED, on_disk=True),
        Part("release", "", ON_DISK, CONFINED),
        # the posix back ends of log and loop serve what io_uring serves; tests of what is far from both run once
        Part("release", "blackbox", "crash|once", POSIX),
        Part("release", "blackbox", "crash|once", THREADS),
        Part("release", "threads", "quick", THREADS),  # some of those that otherwise run once
        Part("stress", "races", environment=RACES),
        Part("dev", "unit|fuzz|sim", environment=LONG),
        Part("stress", "stress"),
        BANK,
        Part("fuzz", "libfuzzer"),
    ],
}
# what the default run needs of a build
TARGETS = {"release": ["duramen", "duramen-check", "duramen_next", "stop_at"], "bugs": ["search_tests"],
           "dev": ["unit_tests"], "stress": ["stress_tests"]}


class Test:
    """One test of one part, and what became of it."""

    def __init__(self, part, listed):
        self.part = part
        self.name = listed["name"]
        self.command = listed.get("command")
        self.properties = {one["name"]: one["value"] for one in listed["properties"]}
        self.labels = self.properties.get("LABELS", [])
        self.verdict = self.output = ""
        self.late = False  # it was ended at its timeout
        self.skip_reasons = set()  # of all tries: a script may leave out some of its checks and still pass
        self.seconds = self.processor_seconds = 0.0

    def __str__(self):
        how = " without io_uring" if self.part.environment == POSIX else ""
        how += " with I/O threads" if self.part.environment in (THREADS, RACES) else ""
        return "%s %s%s" % (self.part.build, self.name, how)

    def is_in(self, part):
        return any(re.search(part.only, label) for label in self.labels) and \
            not any(re.search(part.without, label) for label in self.labels)

    def is_subset_of(self, other):
        """Whether this test runs only some functions of a script that `other` runs whole, in the same way."""
        script, *words = self.command or [None]
        return bool(words) and all(word.startswith("test_") for word in words) and other.command == [script] and \
            (self.part, self.properties.get("ENVIRONMENT")) == (other.part, other.properties.get("ENVIRONMENT"))

    def settings(self):
        return {**self.part.environment, **({} if self.part.on_disk else files_in_memory())}

    def run(self):
        """Once; tried again, only with the functions whose waits ran out."""
        environment = dict(os.environ, **self.settings())
        environment.update(one.split("=", 1) for one in self.properties.get("ENVIRONMENT", []))
        patience = self.properties.get("TIMEOUT", TIMEOUT)
        began = time.monotonic()
        with tempfile.TemporaryFile() as output:
            process = subprocess.Popen(
                fixed_layout() + self.command + self.functions(), cwd=self.properties["WORKING_DIRECTORY"],
                env=environment, start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)
            code, usage, self.late = end_of(process, patience)
            size = output.seek(0, os.SEEK_END)
            output.seek(max(0, size - OUTPUT_MAX))
            self.output = output.read().decode("utf-8", "replace")
        if self.late:
            self.output += "\nslow: it did not end within %d s\n" % patience
        self.seconds, self.processor_seconds = time.monotonic() - began, usage.ru_utime + usage.ru_stime
        self.skip_reasons.update(re.findall(r"^ *skipped: (.*)$", self.output, re.M))
        self.verdict = self.judge(code, self.late)
        return self

    def judge(self, code, late):
        empty = self.properties.get("FAIL_REGULAR_EXPRESSION", [])
        if any(re.search(one, self.output) for one in empty) or (late and re.search("^FAIL test_", self.output, re.M)):
            return "failed"
        if code in (0, self.properties.get("SKIP_RETURN_CODE")) and not late:
            return "skipped" if code else "passed"
        return "slow" if late or code == SLOW or only_waited(self.output) else "failed"

    def functions(self):
        """Those of a script that did not pass the last time. None, which means all, if it did not get to its end."""
        return [] if self.late else re.findall(r"^(?:FAIL|slow) (test_\w+)", self.output, re.M)

    def repeat(self):
        """The command that does the same again, from the top folder."""
        seeds = re.findall(r"^(\w*SEED=\d+)$", self.output, re.M)
        settings = sorted(set(seeds)) + ["%s=%s" % one for one in self.settings().items()]
        told = re.findall(r"^ *replay: duramen (.*)$", self.output, re.M)
        if told:
            command = "build/%s/duramen %s" % (self.part.build, told[0])
        elif self.functions():
            command = " ".join([os.path.relpath(self.command[0], SOURCE)] + self.command[1:] + self.functions())
        else:
            command = "ctest --test-dir build/%s -R '^%s$' --output-on-failure" % (
                self.part.build, re.escape(self.name))
        return " ".join(settings + [command])


class BankSlice(Test):
    """A slice of the planted bugs. The bank uses all CPUs, so a slice runs alone."""

    def __init__(self, number):
        properties = {"LABELS": ["bank"], "WORKING_DIRECTORY": SOURCE, "RUN_SERIAL": True}
        super().__init__(BANK, {
            "name": "bank.%d" % number,
            "command": ["tests/bugs/bank.py", "--no-build", "--slice", str(number), str(BANK_SLICES)],
            "properties": [{"name": name, "value": value} for name, value in properties.items()]})

    def functions(self):
        return []

    def repeat(self):
        return "tests/run.py long " + self.name


def fixed_layout():
    """The sanitizers of gcc 12 cannot place their shadow with every randomised layout."""
    wrapper = ["setarch", os.uname().machine, "-R"]
    return wrapper if subprocess.run(wrapper + ["true"], stderr=subprocess.DEVNULL).returncode == 0 else []


@functools.cache
def files_in_memory():
    """The setting that keeps the files of tests in memory. Each node fills some 200 MB of WAL ahead: all together that
    is more than a disk takes in the time of a run."""
    room = os.statvfs(MEMORY) if os.access(MEMORY, os.W_OK) else None
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    fits = memory >= 15 * GIB and room and room.f_bavail * room.f_frsize >= 7 * GIB
    return {"TMPDIR": MEMORY} if fits and "TMPDIR" not in os.environ else {}


def mount_huge_pages():
    """Gives this run its own tmpfs with huge pages, where it may mount one. Nodes fill WAL files there in less than half
    the CPU time, and the files of a killed test vanish with the run."""
    clone_newns, recursive_slave = 0x20000, 0x4000 | 0x80000
    libc = ctypes.CDLL(None)
    if files_in_memory() and not SOURCE.startswith(MEMORY) and libc.unshare(clone_newns) == 0 and \
            libc.mount(b"none", b"/", None, recursive_slave, None) == 0:
        libc.mount(b"tmpfs", os.fsencode(MEMORY), b"tmpfs", 0, b"huge=within_size")


running = set()


def send(number, process):
    try:
        os.killpg(process.pid, number)
    except ProcessLookupError:
        pass


def end_of(process, patience):
    """Its exit code, what it used, and whether it was ended because it took too long."""
    running.add(process)
    timers = [threading.Timer(patience, send, (signal.SIGTERM, process)),
              threading.Timer(patience + 20, send, (signal.SIGKILL, process))]
    for timer in timers:
        timer.start()
    _, status, usage = os.wait4(process.pid, 0)
    late = timers[0].finished.is_set()
    for timer in timers:
        timer.cancel()
    running.discard(process)
    process.returncode = os.waitstatus_to_exitcode(status)
    return process.returncode, usage, late


def stop(number, _frame):
    for process in list(running):
        send(signal.SIGTERM, process)
    os._exit(128 + number)


class Report:
    """What the closing lines tell. In the long run each result also goes to `recorded`."""

    def __init__(self, recorded=None):
        self.recorded = recorded
        self.counts = {"passed": 0, "failed": 0, "skipped": 0}
        self.lines = []

    def add(self, verdict, line="", count=1):
        self.counts[verdict] += count
        if line:
            self.lines.append(line)

    def take(self, test):
        verdict = "failed" if test.verdict == "slow" else test.verdict
        self.add(verdict, "failed: %s\n    %s" % (test, test.repeat()) if verdict == "failed" else "")
        self.lines += ["skipped in %s: %s" % (test, reason) for reason in sorted(test.skip_reasons)]
        if self.recorded:
            self.recorded.record(str(test), verdict, test.seconds)

    def close(self, seconds):
        print("\n" + "\n".join(self.lines))
        print("%d seconds" % seconds)
        print("tests: %(passed)d passed, %(failed)d failed, %(skipped)d skipped" % self.counts)


def how_to_build(name, which):
    targets = TARGETS[name] if which == "default" else []
    if name == "bugs":
        return [[sys.executable, "tests/bugs/bank.py", "--build-only", *targets]]
    chosen = ["--target", *targets] if targets else []
    return [["cmake", "--preset", name], ["cmake", "--build", "--preset", name, *chosen]]


def build(name, which, report):
    """Whether it could be built."""
    print("== %s: build" % name, flush=True)
    os.makedirs(os.path.join(SOURCE, "build"), exist_ok=True)
    log_path = os.path.join(SOURCE, "build", name + ".log")
    with open(log_path, "wb") as log:
        for command in how_to_build(name, which):
            if subprocess.run(command, cwd=SOURCE, stdin=subprocess.DEVNULL, stdout=log, stderr=log).returncode != 0:
                break
        else:
            return True
    with open(log_path, encoding="utf-8", errors="replace") as log:
        lines = log.read().splitlines()
    wrong = [i for i, line in enumerate(lines) if re.search("error:|FAILED|CMake Error|undefined reference", line)]
    print("\n".join(lines[wrong[0]:][:60] if wrong else lines[-40:]))
    report.add("failed", "failed: the %s build" % name)
    return False


def listed(part):
    if part is BANK:
        return [BankSlice(number + 1) for number in range(BANK_SLICES)]
    done = subprocess.run(["ctest", "--test-dir", "build/" + part.build, "--show-only=json-v1"], cwd=SOURCE,
                          stdout=subprocess.PIPE, check=True)
    return [Test(part, one) for one in json.loads(done.stdout)["tests"]]


def tell(test):
    print("%-7s %s (%.1f s, computing %.1f s)" % (test.verdict, test, test.seconds, test.processor_seconds), flush=True)
    if test.verdict in ("failed", "slow"):
        print(test.output, flush=True)


def run_together(tests, report, deadline):
    """Those that wait for processes, which is most of their time, beside those that compute. Clusters take longest, and
    begin."""
    def start(test):
        return test.run() if time.monotonic() < deadline else None

    pools = [concurrent.futures.ThreadPoolExecutor(PROCESSORS * many) for many in (1, 2)]
    tests = sorted(tests, key=lambda test: "cluster" not in test.labels)
    ends = [pools["blackbox" in test.labels].submit(start, test) for test in tests]
    for test in filter(None, (end.result() for end in concurrent.futures.as_completed(ends))):
        tell(test)
        if test.verdict != "slow":
            report.take(test)


def run(tests, report, deadline=math.inf):
    """No test starts after the deadline, except for the second try of a slow one."""
    missing = [test for test in tests if test.command is None]
    for test in missing:
        report.add("failed", "failed: %s: its program was not built" % test)
    tests = [test for test in tests if test.command is not None]
    run_together([test for test in tests if not test.properties.get("RUN_SERIAL")], report, deadline)
    for test in tests:
        if test.properties.get("RUN_SERIAL") and time.monotonic() < deadline:
            tell(test.run())
        elif test.verdict != "slow":
            continue
        if test.verdict == "slow":
            reasons = re.findall(r"^slow:? (.*)$", test.output, re.M)
            report.lines.append("slow: %s: %s" % (test, "; ".join(reasons) or "a wait ran out"))
            print("once more, alone:")
            tell(test.run())
        report.take(test)


def judge_sample(report):
    print("== bugs: the bank", flush=True)
    done = subprocess.run([sys.executable, "tests/bugs/bank.py", "--sample"], cwd=SOURCE, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, text=True, env=dict(os.environ, **files_in_memory()))
    print(re.sub(r"^ *\d+  caught .*\n.*\n", "", done.stdout, flags=re.M), flush=True)
    last = re.search(r"^(\d+) planted bugs, (\d+) caught\n\Z", done.stdout, re.M)
    if last is None:
        report.add("failed", "failed: tests/bugs/bank.py")
        return
    planted, caught = int(last.group(1)), int(last.group(2))
    report.add("passed", count=caught)
    if caught < planted:
        report.add("failed", "failed: planted bugs that nobody noticed: tests/bugs/bank.py", planted - caught)


def in_default(tests):
    """Whether some part of the default run has the test; the tests may be listed by any build."""
    return [test for test in tests if any(test.is_in(part) for part in PARTS["default"])]


def run_short(which, names):
    parts, report = PARTS[which], Report()
    built = {name: build(name, which, report) for name in dict.fromkeys(part.build for part in parts)}
    tests = [test for part in parts if built[part.build] for test in listed(part)]
    chosen = [test for test in tests if test.is_in(test.part) and (not names or test.name in names)]
    run(chosen, report)
    if which != "quick" and not names:
        judge_sample(report)
    left_out = sorted({test.name for test in tests} - {test.name for test in chosen})
    if left_out and not names:
        report.lines.append(textwrap.fill("left out, for scripts/test --long: " + " ".join(left_out), 120))
    return report, report.counts["passed"] > 0


def long_tests(name):
    """The long run's tests of one build. They have no commands until their programs are built."""
    tests = [test for part in PARTS["long"] if part.build == name for test in listed(part) if test.is_in(part)]
    return [test for test in tests if not any(test.is_subset_of(other) for other in tests)]


def run_stages(stages, tests_of, build_of, report, deadline):
    """Runs the tests that each stage, a function of a test, selects. `tests_of` gives the tests of each build, and
    `build_of` builds one and returns its tests: only builds that get their turn are made."""
    for selects in stages:
        for name, tests in tests_of.items():
            chosen = {str(test) for test in tests if selects(test)}
            if chosen and time.monotonic() < deadline:
                run([test for test in build_of(name) if str(test) in chosen], report, deadline)


def open_stages(recorded, tests):
    """The open tests, by their state before the run: a test that fails now is not selected a second time."""
    before = {str(test): recorded.state(str(test)) for test in tests}
    return [lambda test, state=state: before[str(test)] == state for state in results.OPEN]


def run_long(names, deadline):
    recorded = results.Results(RESULTS, results.hash_of(SOURCE, source_files(SOURCE)))
    report, tests_of = Report(recorded), {}
    for name in dict.fromkeys(part.build for part in PARTS["long"]):
        if name != BANK.build:
            subprocess.run(["cmake", "--preset", name, "--log-level=WARNING"], cwd=SOURCE, stdout=subprocess.DEVNULL,
                           check=True)
        tests_of[name] = long_tests(name)
    tests = [test for some in tests_of.values() for test in some]
    stages = [lambda test: test.name in names or test.part.build in names] if names else open_stages(recorded, tests)
    run_stages(stages, tests_of, lambda name: long_tests(name) if build(name, "long", report) else [], report, deadline)
    if names:
        return report, report.counts["passed"] > 0
    report.lines += recorded.summary([str(test) for test in tests])
    return report, all(recorded.state(str(test)) != results.FAILED for test in tests)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("which", nargs="?", choices=PARTS, default="default")
    parser.add_argument("names", nargs="*")
    parser.add_argument("--minutes", type=float, default=math.inf)
    parser.add_argument("--again", action="store_true")
    arguments, began = parser.parse_args(), time.monotonic()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, stop)
    mount_huge_pages()
    if arguments.again and os.path.exists(RESULTS):
        os.unlink(RESULTS)
    if arguments.which == "long":
        report, good = run_long(arguments.names, began + 60 * arguments.minutes)
    else:
        report, good = run_short(arguments.which, arguments.names)
    report.close(time.monotonic() - began)
    return 0 if good and not report.counts["failed"] else 1


if __name__ == "__main__":
    sys.exit(main())
