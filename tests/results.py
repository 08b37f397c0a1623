"""The results of the long run, kept in a file so that the run can go on after it was stopped.

A build is identified by a hash of the source tree without its documents. A test is open until it has run on this build,
with the present text of the documents that it has read.
"""

import hashlib
import json
import os
import textwrap
from typing import Iterable, NamedTuple

DONE = ("passed", "skipped")
FAILED = "failed on this build"  # final: a second try would draw other seeds
# The states of an open test, in the order in which such tests run. New information comes first, so a tree that changes
# between two parts still gets through all tests.
UNTRIED = "not passed yet"
EARLIER = "passed on an earlier build"
OPEN = (UNTRIED, EARLIER)


class Result(NamedTuple):
    build: str  # includes the documents
    verdict: str
    seconds: float
    documents: list[str] | None = None  # None: all


def is_document(path: str) -> bool:
    return path.endswith(".md") or path.startswith(("docs/images/", "docs/man/"))


class Results:
    def __init__(self, path: str, root: str, files: Iterable[str]) -> None:
        """`files` are relative to `root`. A file that git lists may have been deleted."""
        self.path = path
        self.digests: dict[str, bytes] = {}
        for name in files:
            if os.path.isfile(os.path.join(root, name)):
                with open(os.path.join(root, name), "rb") as source:
                    self.digests[name] = hashlib.sha256(os.fsencode(name) + b"\0" + source.read()).digest()
        self.build = self._hash(name for name in self.digests if not is_document(name))
        self.last: dict[str, Result] = {}
        if os.path.exists(path):
            with open(path, encoding="utf-8") as file:
                self.last = {name: Result(**one) for name, one in json.load(file).items()}

    def _hash(self, names: Iterable[str]) -> str:
        return hashlib.sha256(b"".join(self.digests.get(name, b"") for name in names)).hexdigest()[:12]

    def _build_with(self, documents: list[str] | None) -> str:
        return self.build + self._hash(filter(is_document, self.digests) if documents is None else documents)

    def record(self, name: str, verdict: str, seconds: float, files_read: list[str] | None) -> None:
        """The file is replaced as a whole, so a run that is killed loses only the tests that were running."""
        if self.state(name) == FAILED:
            return
        documents = None if files_read is None else list(filter(is_document, files_read))
        self.last[name] = Result(self._build_with(documents), verdict, round(seconds, 1), documents)
        with open(self.path + ".new", "w", encoding="utf-8") as file:
            file.write(json.dumps({name: one._asdict() for name, one in self.last.items()}))
        os.replace(self.path + ".new", self.path)

    def state(self, name: str) -> str:
        """FAILED, or one of DONE or OPEN."""
        result = self.last.get(name)
        if result is None:
            return UNTRIED
        if result.build == self._build_with(result.documents):
            return result.verdict if result.verdict in DONE else FAILED
        return EARLIER if result.verdict == "passed" else UNTRIED

    def summary(self, names: list[str]) -> list[str]:
        """Lines that count the tests that have not passed on this build, and name the first of each state."""
        by_state = {state: [name for name in names if self.state(name) == state] for state in (*DONE, *OPEN, FAILED)}
        lines = [textwrap.fill("%s (%d): %s" % (state, len(tests), ", ".join(tests)), 120, break_on_hyphens=False, max_lines=20)
                 for state, tests in by_state.items() if tests and state != "passed"]
        still_open = sum(len(by_state[state]) for state in OPEN)
        return lines + ["long run of build %s: %d of %d tests passed, %d skipped, %d failed, %d still open%s" % (
            self.build, len(by_state["passed"]), len(names), len(by_state["skipped"]), len(by_state[FAILED]), still_open,
            "; scripts/test --long goes on with them" if still_open else "")]
