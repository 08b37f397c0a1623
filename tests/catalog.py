"""Which tests there are, and which run has them.

A test is either a test_* function of a Python script below tests/, or a program that CMake registers. Without labels it is
in the default run and in the long one. A function gets its labels from @labels() and from its script's TEST_LABELS.

The default run has the tests whose faults would cost users most: acknowledged writes, failover, upgrades, backups and
compatibility. Slow tests of rare cases and of tools are long.
"""

import ast
import functools
import json
import os
import re
import subprocess
import sys
from typing import Iterable, Iterator, NamedTuple

SOURCE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path.insert(0, os.path.join(SOURCE, "tests", "tidy"))
from tidy import listed as source_files  # noqa: E402

LABELS = {
    "quick": "also in the quick run",
    "long": "only in the long run",
    "default": "in the default run although its script is long",
    "serial": "runs alone",
    "early": "takes a minute or more, so it starts before the other tests of clusters",
    "disk": "in the long run its files are on a disk, not in memory, also as on two CPUs",
    "io": "tests sockets, WAL, memory or failover: the long run repeats it without io_uring, and as on two CPUs",
    "epoll": "every run but the quick one repeats it without io_uring",
    "two_cpus": "every run but the quick one repeats it with the defaults of two CPUs: a WAL thread, and no I/O threads",
    "races": "the long run repeats it under ThreadSanitizer",
    "confined": "the long run repeats it with nodes and commands under the packaged service's system call filter",
    "arm64": "the long run repeats it with the program for arm64, under qemu-user",
    "arm64_only": "like arm64, but it does not run with this machine's program",
    "native": "a unit test that qemu-user cannot run: it turns vfork() into fork()",
    "spread": "tests sharding: its nodes get --initial-layout spread",
    "docs": "a program that it starts may read any document",
    "cluster": "waits until all builds are done; a script that uses Cluster has this label by itself",
    "search": "a C test that computes much: under the sanitizers only in the long run",
    "sim": "a simulation: like search",
}
KINDS = {"blackbox", "unit", "stress", "fuzz", "libfuzzer", "bank", "sample"}  # labels that tests/CMakeLists.txt and this file add
TIMEOUT = 600  # seconds for one test, as in tests/CMakeLists.txt
TEST_PROGRAM = r"tests/.*/(test|stress|fuzz)_\w+\.c"
BANK_SLICES = 16
CAUGHT_BUGS = os.path.join(SOURCE, "build", "caught-bugs.txt")
# The long run gives each of these its own verdict. A fault of the last two is in the tests or the style, not in what is shipped.
PRODUCT, PACKAGES, PLANTED_BUGS, ANALYZER = SUBJECTS = ("product", "packages", "planted bugs", "analyzer")
BLOCKING = (PRODUCT, PACKAGES)


class Part(NamedTuple):
    """The tests of one build that have one of the labels `only`, and none of `without`."""

    build: str
    only: str
    without: str = ""
    environment: dict[str, str] = {}
    suffix: str = ""  # tells a repetition from the plain test
    on_disk: bool = False  # its C tests, and its tests with the label disk, keep their files on a disk
    launcher: tuple[str, ...] = ()  # the words before the command of each test

    def __str__(self) -> str:
        return "%s %s" % (self.build, self.suffix or "(%s)" % self.only)

    def selects(self, labels: frozenset[str]) -> bool:
        return not labels.isdisjoint(self.only.split()) and labels.isdisjoint(self.without.split())


class Test(NamedTuple):
    name: str
    labels: frozenset[str]
    command: tuple[str, ...]  # empty until its program is built
    function: str = ""
    folder: str = SOURCE
    environment: dict[str, str] = {}
    timeout: float = TIMEOUT
    part: Part = Part("release", "")

    def __str__(self) -> str:
        return " ".join(filter(None, (self.part.build, self.name, self.function, self.part.suffix)))

    def subject(self) -> str:
        if self.name.startswith(("bank.", "tidy.bank")):
            return PLANTED_BUGS
        return PACKAGES if self.name.startswith("install/") else ANALYZER if self.name.startswith("tidy.lint") else PRODUCT

    def input_groups(self) -> set[str]:
        """The groups of file_groups() of which the test may use any file. A script reports the single files that it uses."""
        if self.name.startswith("tidy.lint.analyze"):
            return {"programs"}
        if self.name.startswith("bank."):
            return {"scripts", "programs", "bugs"}
        if self.name.startswith("tidy") and not self.function:
            return {"documents", "scripts", "programs", "bugs"}
        return ({"documents"} if "docs" in self.labels else set()) | (set() if "blackbox" in self.labels else {"programs"})

    def is_on_disk(self) -> bool:
        return self.part.on_disk and ("disk" in self.labels or "blackbox" not in self.labels)

    def needs_whole_cpu(self) -> bool:
        """Emulated C tests, and searches under the sanitizers or at long sizes, miss their timeouts on a shared CPU."""
        if self.part.build == "arm64":
            return "blackbox" not in self.labels
        is_large = self.part.build == "dev" or "DURAMEN_LONG" in self.part.environment
        return is_large and not self.labels.isdisjoint({"search", "sim"})

    def is_named(self, names: Iterable[str]) -> bool:
        """By its build, its folder, its script or program, or its function."""
        return not {self.part.build, self.name, *self.name.split("/"), self.function}.isdisjoint(names)


# Black-box tests run with this unless their part says otherwise: the ring WAL and three I/O threads (base/cpus.h).
LARGE_MACHINE = {"DURAMEN_CPUS": "8"}
EPOLL = {"DURAMEN_NO_URING": "1"}, "without io_uring"
TWO_CPUS = {"DURAMEN_CPUS": "2"}, "as on two CPUs"
LONG = {"DURAMEN_LONG": "1"}  # larger sizes and fresh seeds
PRODUCTION = {**LONG, "CONFINE_NODES": "1"}  # nodes run under the packaged service's filter
QEMU = (os.path.join(SOURCE, "tests", "lib", "arm64-run"),)
RUNS = {
    "quick": [Part("release", "unit fuzz quick", "long")],
    "default": [
        Part("release", "blackbox", "long"),
        Part("release", "epoll", "long", *EPOLL),
        Part("release", "two_cpus", "long", *TWO_CPUS),
        Part("sample", "search sim sample", "long"),
        Part("dev", "unit fuzz", "long search"),
        Part("stress", "stress", "long search"),
    ],
    "long": [
        Part("release", "unit stress disk", "", PRODUCTION, on_disk=True),
        Part("release", "blackbox fuzz", "disk arm64_only", PRODUCTION),
        Part("release", "io epoll", "", *EPOLL),
        Part("release", "io two_cpus", "", *TWO_CPUS, on_disk=True),
        Part("release", "epoll", "", {**EPOLL[0], **TWO_CPUS[0]}, TWO_CPUS[1] + " " + EPOLL[1]),
        Part("release", "confined", "", {**LONG, "DURAMEN": os.path.join(SOURCE, "tests", "lib", "confined")}, "confined"),
        Part("stress", "races", "", {"TSAN_OPTIONS": "halt_on_error=1"}),
        Part("stress", "stress"),
        Part("dev", "unit fuzz sim", "", LONG),
        Part("arm64", "unit fuzz", "long sim native", launcher=QEMU),
        Part("arm64", "arm64 arm64_only", launcher=QEMU),
        Part("bugs", "bank"),
        Part("fuzz", "libfuzzer"),
    ],
}


def build_folder(build: str) -> str:
    return os.path.join(SOURCE, "build", build)


def _read(path: str) -> str:
    with open(path, encoding="utf-8", errors="replace") as file:
        return file.read()


@functools.cache
def _test_files() -> list[str]:
    paths = (os.path.join(SOURCE, path) for path in source_files(SOURCE) if path.startswith("tests/"))
    return list(filter(os.path.isfile, paths))


def _functions_of(path: str) -> Iterator[Test]:
    """Parses the script instead of importing it: many scripts prepare their tests at import."""
    text = _read(path)
    if "def test_" not in text:
        return
    name = os.path.relpath(path, os.path.join(SOURCE, "tests")).removeprefix("blackbox/").removesuffix(".py")
    shared = {"blackbox", "cluster"} if re.search(r"\bCluster\b|--join", text) else {"blackbox"}
    tree = ast.parse(text, path)
    for node in tree.body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "TEST_LABELS":
            shared.update(ast.literal_eval(node.value))
    for node in ast.walk(tree):  # a nested function is listed too, and fails because the script cannot run it
        if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
            own = {ast.literal_eval(label) for call in node.decorator_list
                   if isinstance(call, ast.Call) and ast.unparse(call.func).endswith("labels") for label in call.args}
            yield Test(name, frozenset(shared | own) - {"long" if "default" in own else ""}, (path,), node.name)


@functools.cache
def _functions() -> list[Test]:
    return [test for path in _test_files() if path.endswith(".py") for test in _functions_of(path)]


def file_groups() -> dict[str, set[str]]:
    """The files on which only some tests depend. A change to any other file reopens the whole long run."""
    files = source_files(SOURCE)
    return {
        "documents": {path for path in files if path.endswith(".md") or path.startswith(("docs/images/", "docs/man/", "docs/reference/"))},
        "scripts": {os.path.relpath(test.command[0], SOURCE) for test in _functions()},
        "programs": {path for path in files if re.fullmatch(TEST_PROGRAM, path)},
        "bugs": {path for path in files if path.startswith("tests/bugs/")},
    }


def _programs(build: str) -> Iterator[Test]:
    listing = subprocess.run(["ctest", "--test-dir", build_folder(build), "--show-only=json-v1"], stdout=subprocess.PIPE, check=True)
    for one in json.loads(listing.stdout)["tests"]:
        has = {entry["name"]: entry["value"] for entry in one["properties"]}
        yield Test(one["name"], frozenset(has.get("LABELS", [])), tuple(one.get("command", ())), "", has["WORKING_DIRECTORY"],
                   dict(entry.split("=", 1) for entry in has.get("ENVIRONMENT", [])), has.get("TIMEOUT", TIMEOUT))


def _bank() -> Iterator[Test]:
    """The bank uses all CPUs, so its slices run alone."""
    bank = os.path.join(SOURCE, "tests", "bugs", "bank.py"), "--no-build"
    yield Test("bank.sample", frozenset({"sample"}), (*bank, "--sample"))
    for number in range(1, BANK_SLICES + 1):
        yield Test("bank.%d" % number, frozenset({"bank", "serial"}),
                   (*bank, "--slice", str(number), str(BANK_SLICES), "--remember", CAUGHT_BUGS))


def all_tests(build: str) -> list[Test]:
    """The build must be configured."""
    return [*_functions(), *_programs(build), *_bank()]


def builds_of(run: str) -> list[str]:
    return list(dict.fromkeys(part.build for part in RUNS[run]))


def selected(run: str, build: str, tests: list[Test]) -> list[Test]:
    """Each test once for each part that has it."""
    return [test._replace(part=part, command=test.command and part.launcher + test.command)
            for part in RUNS[run] if part.build == build for test in tests if part.selects(test.labels)]


def never_run(build: str, tests: list[Test]) -> Iterator[str]:
    """A sentence for each test that no run would start, as far as this build shows."""
    seen = set()
    for test in tests:
        name = (test.name + " " + test.function).strip()
        if unknown := test.labels - KINDS - set(LABELS):
            yield "%s has the unknown label %s" % (name, ", ".join(sorted(unknown)))
        elif not any(part.selects(test.labels) for parts in RUNS.values() for part in parts):
            yield "%s has no label that a run selects" % name
        elif name in seen:
            yield "%s is defined twice, which hides the first" % name
        seen.add(name)
    if build != "arm64":  # its programs need their launcher
        yield from _unnamed_suites(tests)
    if build == "release":
        yield from _unregistered_files(tests)


def _unnamed_suites(tests: list[Test]) -> Iterator[str]:
    names = {test.name for test in tests}
    for program in sorted({test.command[0] for test in tests if "unit" in test.labels and test.command}):
        listing = subprocess.run([program, "--list"], stdout=subprocess.PIPE, text=True, errors="replace", check=True).stdout
        for suite in re.findall(r"^(\w+): \d+ tests?$", listing, re.M):
            if "%s.%s" % (os.path.basename(program), suite) not in names:
                yield "the suite %s is not among the SUITES of %s" % (suite, os.path.basename(program))


def _unregistered_files(tests: list[Test]) -> Iterator[str]:
    compiled = json.loads(_read(os.path.join(build_folder("release"), "compile_commands.json")))
    used = {os.path.realpath(path) for path in [*(one["file"] for one in compiled), *(test.command[0] for test in tests if test.command)]}
    for path in _test_files():
        name = os.path.relpath(path, SOURCE)
        is_program = re.fullmatch(TEST_PROGRAM, name)
        is_script = re.match(r"tests/(blackbox|crash|bench|nemesis|tidy)/", name) and os.access(path, os.X_OK)
        if (is_program or is_script) and os.path.realpath(path) not in used:
            yield "no CMakeLists.txt registers %s" % name
