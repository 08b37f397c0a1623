"""The results of the long run, kept in a file so that the run can go on after it was stopped.

A result holds while the test's inputs are unchanged. Most files are inputs of every test. The others, such as documents
and test scripts, are inputs only of the tests that use them (catalog.py), so a change to one reopens only these tests.
"""

import hashlib
import json
import os
from typing import Iterable, NamedTuple

PASSED, SKIPPED = DONE = ("passed", "skipped")
FAILED = "failed"  # final until an input changes: a second try would draw other seeds
# The states of an open test, in the order in which such tests run: new information comes first.
UNTRIED, EARLIER = OPEN = ("not passed yet", "passed before its inputs changed")


class Result(NamedTuple):
    verdict: str
    seconds: float
    inputs: list[str]  # beyond the common ones; a name that ends in "*" stands for a group of files
    digest: str  # of all inputs


class Results:
    def __init__(self, path: str, root: str, files: Iterable[str], groups: dict[str, set[str]]) -> None:
        """`files` are relative to `root`; one that git lists may have been deleted. Those in no group are common inputs."""
        self.path = path
        self.digests: dict[str, bytes] = {}
        for name in files:
            if os.path.isfile(os.path.join(root, name)):
                with open(os.path.join(root, name), "rb") as source:
                    self.digests[name] = hashlib.sha256(os.fsencode(name) + b"\0" + source.read()).digest()
        self.grouped = set().union(*groups.values())
        self.common = self._hash(self.digests.keys() - self.grouped)
        self.digests.update({name + "*": self._hash(group) for name, group in groups.items()})
        self.last: dict[str, Result] = {}
        self.build_seconds: dict[str, float] = {}  # of all builds since the common inputs changed
        if os.path.exists(path):
            with open(path, encoding="utf-8") as file:
                stored = json.load(file)
            self.last = {name: Result(*one) for name, one in stored["tests"].items()}
            self.build_seconds = stored["builds"].get(self.common.hex(), {})

    def _hash(self, names: Iterable[str]) -> bytes:
        return hashlib.sha256(b"".join(self.digests.get(name, b"") for name in sorted(names))).digest()

    def _digest(self, inputs: list[str]) -> str:
        return hashlib.sha256(self.common + self._hash(inputs)).hexdigest()[:16]

    def _save(self) -> None:
        """The file is replaced as a whole, so a run that is killed loses only the tests that were running."""
        with open(self.path + ".new", "w", encoding="utf-8") as file:
            file.write(json.dumps({"tests": self.last, "builds": {self.common.hex(): self.build_seconds}}))
        os.replace(self.path + ".new", self.path)

    def record(self, name: str, verdict: str, seconds: float, files_read: Iterable[str], groups: Iterable[str]) -> None:
        if self.state(name) == FAILED:
            return
        inputs = sorted(self.grouped.intersection(files_read)) + [group + "*" for group in groups]
        self.last[name] = Result(verdict, round(seconds, 1), inputs, self._digest(inputs))
        self._save()

    def record_build(self, build: str, seconds: float) -> None:
        self.build_seconds[build] = self.build_seconds.get(build, 0) + seconds
        self._save()

    def state(self, name: str) -> str:
        """FAILED, or one of DONE or OPEN."""
        result = self.last.get(name)
        if result is None:
            return UNTRIED
        if result.digest == self._digest(result.inputs):
            return result.verdict
        return EARLIER if result.verdict == PASSED else UNTRIED
