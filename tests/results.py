"""The results of the long run, kept in a file so that the run can go on after it was stopped.

A build is identified by a hash of the source tree without its documents. A test is open until it has passed, or was
skipped, on this build and with the present text of the documents that it has read.
"""

import hashlib
import json
import os
import textwrap
from typing import Iterable, NamedTuple

DONE = ("passed", "skipped")
# The states of an open test, in the order in which such tests run. New information comes first, so a tree that changes
# between two parts still gets through all tests, and a test that keeps failing does not use up every part.
UNTRIED = "not passed yet"
EARLIER = "passed on an earlier build"
FAILED = "failed on this build"
OPEN = (UNTRIED, EARLIER, FAILED)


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
        documents = None if files_read is None else list(filter(is_document, files_read))
        self.last[name] = Result(self._build_with(documents), verdict, round(seconds, 1), documents)
        with open(self.path + ".new", "w", encoding="utf-8") as file:
            file.write(json.dumps({name: one._asdict() for name, one in self.last.items()}))
        os.replace(self.path + ".new", self.path)

    def state(self, name: str) -> str:
        """One of DONE or OPEN."""
        result = self.last.get(name)
        if result is None:
            return UNTRIED
        if result.build == self._build_with(result.documents):
            return result.verdict if result.verdict in DONE else FAILED
        return EARLIER if result.verdict == "passed" else UNTRIED

    def summary(self, names: list[str]) -> list[str]:
        """Lines that count the tests that have not passed on this build, and name the first of each state."""
        by_state = {state: [name for name in names if self.state(name) == state] for state in DONE + OPEN}
        lines = [textwrap.fill("%s (%d): %s" % (state, len(tests), ", ".join(tests)), 120, break_on_hyphens=False, max_lines=20)
                 for state, tests in by_state.items() if tests and state != "passed"]
        still_open = sum(len(by_state[state]) for state in OPEN)
        return lines + ["long run of build %s: %d of %d tests passed, %d skipped, %d still open%s" % (
            self.build, len(by_state["passed"]), len(names), len(by_state["skipped"]), still_open,
            "; scripts/test --long goes on with them" if still_open else "")]
