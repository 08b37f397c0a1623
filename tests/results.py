"""The results of the long run, kept in a file so that the run can go on after it was stopped.

A build is identified by a hash of the source tree. A test is open until it has passed, or was skipped, on this build.
"""

import hashlib
import json
import os
import textwrap
import threading
from typing import Iterable, NamedTuple

DONE = ("passed", "skipped")
# The states of an open test, in the order in which such tests run. New information comes first, so a tree that changes
# between two parts still gets through all tests, and a test that keeps failing does not use up every part.
UNTRIED = "not passed yet"
EARLIER = "passed on an earlier build"
FAILED = "failed on this build"
OPEN = (UNTRIED, EARLIER, FAILED)


class Result(NamedTuple):
    build: str
    verdict: str
    seconds: float


def hash_of(root: str, paths: Iterable[str]) -> str:
    """Of the names and contents of these files. A file that git lists may have been deleted."""
    digest = hashlib.sha256()
    for path in paths:
        if os.path.isfile(os.path.join(root, path)):
            with open(os.path.join(root, path), "rb") as file:
                digest.update(os.fsencode(path) + b"\0" + hashlib.sha256(file.read()).digest())
    return digest.hexdigest()[:12]


class Results:
    def __init__(self, path: str, build: str) -> None:
        self.path, self.build = path, build
        self.lock = threading.Lock()
        self.last: dict[str, Result] = {}
        if os.path.exists(path):
            with open(path, encoding="utf-8") as file:
                self.last = {name: Result(**one) for name, one in json.load(file).items()}

    def record(self, name: str, verdict: str, seconds: float) -> None:
        """The file is replaced as a whole, so a run that is killed loses only the tests that were running."""
        with self.lock:
            self.last[name] = Result(self.build, verdict, round(seconds, 1))
            with open(self.path + ".new", "w", encoding="utf-8") as file:
                json.dump({name: one._asdict() for name, one in sorted(self.last.items())}, file, indent=1)
            os.replace(self.path + ".new", self.path)

    def state(self, name: str) -> str:
        """One of DONE or OPEN."""
        result = self.last.get(name)
        if result is None:
            return UNTRIED
        if result.build == self.build:
            return result.verdict if result.verdict in DONE else FAILED
        return EARLIER if result.verdict == "passed" else UNTRIED

    def summary(self, names: list[str]) -> list[str]:
        """Lines that name each test that has not passed on this build."""
        by_state = {state: [name for name in names if self.state(name) == state] for state in DONE + OPEN}
        lines = [textwrap.fill("%s (%d): %s" % (state, len(tests), ", ".join(tests)), 120, break_on_hyphens=False)
                 for state, tests in by_state.items() if tests and state != "passed"]
        still_open = sum(len(by_state[state]) for state in OPEN)
        return lines + ["long run of build %s: %d of %d tests passed, %d skipped, %d still open%s" % (
            self.build, len(by_state["passed"]), len(names), len(by_state["skipped"]), still_open,
            "; scripts/test --long goes on with them" if still_open else "")]
