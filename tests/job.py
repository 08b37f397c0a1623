"""Runs one process of a test run, and gives each of its tests a verdict: passed, failed, skipped or slow."""

import functools
import json
import os
import re
import select
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
from typing import Callable, Iterable, NamedTuple

from catalog import LARGE_MACHINE, SOURCE, Test, build_folder

EXIT_SLOW, EXIT_SKIPPED = 75, 77
OUTPUT_MAX = 200000
MEMORY = "/dev/shm"
GIB = 1 << 30
# Tests end with the runner even if that is killed, so that they do not disturb the run that resumes.
TIED_TO_RUNNER = ["setpriv", "--pdeathsig", "TERM"] if shutil.which("setpriv") else []

_running: set[int] = set()


class Outcome(NamedTuple):
    verdict: str
    reasons: list[str]
    seconds: float = 0.0
    files_read: list[str] = []


@functools.cache
def files_in_memory() -> dict[str, str]:
    """The setting that keeps the files of tests in memory. Each node fills some 200 MB of WAL ahead: all together that
    is more than a disk takes in the time of a run."""
    room = os.statvfs(MEMORY) if os.access(MEMORY, os.W_OK) else None
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    fits = memory >= 15 * GIB and room and room.f_bavail * room.f_frsize >= 7 * GIB
    return {"TMPDIR": MEMORY} if fits and "TMPDIR" not in os.environ else {}


def _send(number: int, group: int) -> None:
    try:
        os.killpg(group, number)
    except ProcessLookupError:
        pass


def terminate_all() -> None:
    for group in list(_running):
        _send(signal.SIGTERM, group)


def _end_if_it_hangs(pid: int, report: str, timeout: float, each_second: Callable[[], None]) -> bool:
    """Waits for the end of a process, and returns whether it hung. Each line of its report restarts the timeout."""
    with open(os.pidfd_open(pid)) as ended:
        while (left := os.path.getmtime(report) + timeout - time.time()) > 0:
            if select.select([ended], [], [], min(left, 1))[0]:
                return False
            each_second()
        _send(signal.SIGTERM, pid)
        select.select([ended], [], [], 20)
        _send(signal.SIGKILL, pid)
        return True


class Job:
    """A program that CMake has registered, or some functions of one script."""

    def __init__(self, tests: list[Test]) -> None:
        self.tests, self.first = tests, tests[0]
        self.outcomes: list[Outcome] = []  # in the order of the tests
        self.output = ""
        self.seconds = self.cpu_seconds = 0.0

    def __str__(self) -> str:
        return str(self.first._replace(function=""))

    def settings(self) -> dict[str, str]:
        part = self.first.part
        return {"DURAMEN": os.path.join(build_folder(part.build), "duramen"),
                **(LARGE_MACHINE if "blackbox" in self.first.labels else {}), **part.environment,
                **({} if self.first.is_on_disk() else files_in_memory())}

    def run(self, note: Callable[[Test, Outcome], None]) -> None:
        """`note` gets each function's outcome within a second, while the script goes on."""
        if not self.first.command or not os.access(self.first.command[0], os.X_OK):
            self.outcomes = [Outcome("failed", ["its program was not built, or is not executable"])] * len(self.tests)
            return
        began, build = time.monotonic(), build_folder(self.first.part.build)
        with tempfile.TemporaryFile() as output, tempfile.NamedTemporaryFile() as report:
            environment = {**os.environ, "SOURCE": SOURCE, "BUILD": build, "CONFINED": os.path.join(build, "duramen"),
                           **self.first.environment, **self.settings()}
            if self.first.function:
                environment["TEST_REPORT"] = report.name
            process = subprocess.Popen(
                [*TIED_TO_RUNNER, *self.first.command, *(test.function for test in self.tests if test.function)],
                cwd=self.first.folder, env=environment, start_new_session=True, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
            _running.add(process.pid)
            reported: list[tuple[str, Outcome]] = []

            def read_report() -> None:
                report.seek(0)
                for line in report.read().split(b"\n")[len(reported):-1]:
                    name, *rest = json.loads(line)
                    reported.append((name, Outcome(*rest)))
                    note(next(test for test in self.tests if test.function == name), Outcome(*rest))

            hung = _end_if_it_hangs(process.pid, report.name, self.first.timeout, read_report)
            _running.discard(process.pid)
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
            output.seek(max(0, output.seek(0, os.SEEK_END) - OUTPUT_MAX))
            self.output = output.read().decode("utf-8", "replace")
            read_report()
        self.seconds, self.cpu_seconds = time.monotonic() - began, usage.ru_utime + usage.ru_stime
        end = self._outcome_of_process(process.returncode, hung)
        self.outcomes = [dict(reported).get(test.function, end) for test in self.tests]
        if process.returncode not in (0, EXIT_SLOW, EXIT_SKIPPED) and not self.has("failed"):
            self.outcomes[-1] = end  # the script broke after its last function

    def _outcome_of_process(self, code: int, hung: bool) -> Outcome:
        """Of a program, and of each function that its script has not reported."""
        # Criterion calls the suites outside its filter disabled
        skips = sorted(set(re.findall(r"^(?: *skipped:|\[SKIP\](?!.* is disabled$)) (.*)$", self.output, re.M)))
        if hung:
            reason = "its process made no progress for %g s" % self.first.timeout
        elif code not in (0, EXIT_SKIPPED):
            reason = "its process ended with %d" % code
        elif code == EXIT_SKIPPED or (skips and not self.first.function):
            return Outcome("skipped", skips or ["it gave no reason"], self.seconds)
        elif self.first.function or "Tested: 0 " in self.output:
            reason = "its process did not run it"
        else:
            return Outcome("passed", [], self.seconds)
        return Outcome("failed", [reason], self.seconds)

    def has(self, verdict: str) -> bool:
        return any(outcome.verdict == verdict for outcome in self.outcomes)

    def replay(self, test: Test) -> str:
        """The shell command that runs one of the tests again."""
        seeds = sorted(set(re.findall(r"^(\w*SEED=\d+)$", self.output, re.M)))
        simulated = re.search(r"^ *replay: duramen (.*)$", self.output, re.M)
        command = "build/%s/duramen %s" % (test.part.build, simulated[1]) if simulated else shlex.join(test.command)
        return " ".join([*seeds, *("%s=%s" % setting for setting in self.settings().items()), command, test.function]).strip()


def jobs_of(tests: Iterable[Test]) -> list[Job]:
    """The functions of a script share a process, which saves its start and its preparations."""
    groups: dict[tuple, list[Test]] = {}
    for test in tests:
        groups.setdefault((test.name, repr(test.part), "serial" in test.labels, test.is_on_disk()), []).append(test)
    return [Job(group) for group in groups.values()]
