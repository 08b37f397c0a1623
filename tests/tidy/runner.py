#!/usr/bin/env python3
"""tests/run.py itself: each test makes a small project with the real runner and a few tests, and looks at the summary."""

import json
import os
import re
import shutil
import subprocess
import sys
import textwrap

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
sys.path.append(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from catalog import BANK_SLICES  # noqa: E402
from lib import DURAMEN, SOURCE, check, eventually, main, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

RUNNER = ("run.py", "catalog.py", "frozen.py", "job.py", "results.py", "summary.py", "tidy/tidy.py", "blackbox/lib.py",
          "blackbox/verdict.py")
HEAD = """#!/usr/bin/env python3
import os, signal, sys, threading, time
from lib import *
TEST_LABELS = ["quick"]

def runs(name):
    with open("build/" + name, "a") as file:
        file.write("x")
        return file.tell()

def small_node():
    return Node(args=["--ranges", 1])
"""


class Project:
    """`cmake` and `ctest` are stand-ins, so nothing is compiled."""

    def __init__(self, script: str = "", end: str = "main()") -> None:
        self.root, self.programs, self.output = temp_folder(), [], ""
        for name in RUNNER:
            self.write("tests/" + name, "")
            shutil.copyfile(os.path.join(SOURCE, "tests", name), os.path.join(self.root, "tests", name))
        for name in ("build/bin/cmake", "tests/bugs/bank.py", "tests/releases.py", "tests/lib/arm64-root"):
            self.write(name, "#!/bin/sh\n")
        self.write("build/bin/ctest", "#!/bin/sh\ncat %s/build/programs.json\n" % self.root)
        self.write("build/release/compile_commands.json", "[]")
        os.symlink(os.path.abspath(DURAMEN), os.path.join(self.root, "build/release/duramen"))
        if script:
            self.write("tests/blackbox/one.py", HEAD + textwrap.dedent(script) + end)

    def write(self, name: str, text: str) -> str:
        path = os.path.join(self.root, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        os.chmod(path, 0o755 if text.startswith("#!") else 0o644)
        return path

    def add_program(self, name: str, shell: str, labels: str = "blackbox quick", timeout: float = 60) -> None:
        properties = {"LABELS": labels.split(), "WORKING_DIRECTORY": self.root, "TIMEOUT": timeout}
        self.programs.append({"name": name, "command": [self.write("build/bin/" + name.split(".")[0], "#!/bin/sh\n" + shell)],
                              "properties": [{"name": key, "value": value} for key, value in properties.items()]})

    def commit(self) -> str:
        """From the first commit on, the long run takes a frozen copy, which gets the same stand-ins."""
        self.write(".gitignore", "/build\n")
        shutil.copytree(self.root + "/build/release", self.root + "/build/frozen/build/release", dirs_exist_ok=True,
                        ignore=shutil.ignore_patterns("duramen"))
        if not os.path.exists(self.root + "/.git"):
            os.symlink(os.path.abspath(DURAMEN), self.root + "/build/frozen/build/release/duramen")
        for words in (["init"], ["add", "."], ["commit", "-m", "next"], ["rev-parse", "--short=12", "HEAD"]):
            done = subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=test@localhost", *words], cwd=self.root,
                                  capture_output=True, text=True, check=True)
        return done.stdout.strip()

    def start(self, *arguments: str) -> subprocess.Popen:
        self.write("build/programs.json", json.dumps({"tests": self.programs}))
        environment = {"PATH": self.root + "/build/bin:" + os.environ["PATH"], "TMPDIR": temp_folder(), "PYTHONDONTWRITEBYTECODE": "1"}
        return subprocess.Popen([sys.executable, "tests/run.py", *arguments], cwd=self.root, env=environment, text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def run(self, *arguments: str, passed: int = 0, failed: int = 0, skipped: int = 0, code: int | None = None) -> None:
        process = self.start(*arguments)
        self.output = process.communicate()[0]
        self.says(r"^tests: %d passed, %d failed, %d skipped\n\Z" % (passed, failed, skipped))
        check(process.returncode == (int(failed > 0) if code is None else code), self.output, process.returncode)

    def says(self, *patterns: str) -> None:
        for pattern in patterns:
            check(re.search(pattern, self.output, re.M), "no line matches %s in:\n%s" % (pattern, self.output))

    def read(self, name: str) -> str:
        """A file that is not there is empty."""
        try:
            with open(os.path.join(self.root, "build", name), encoding="utf-8") as file:
                return file.read()
        except (FileNotFoundError, ProcessLookupError):
            return ""

    def runs(self, name: str) -> int:
        path = os.path.join(self.root, "build", name)
        return os.path.getsize(path) if os.path.exists(path) else 0


def test_a_node_that_ends_unasked_turns_the_run_red() -> None:
    project = Project("""
        def end(node, number):
            os.kill(node.pid, number)
            eventually(lambda: not node.alive())
            return node

        def test_aborts():
            with small_node() as node:
                end(node, signal.SIGABRT)

        def test_is_killed_before_the_kill_and_restarted():
            node = end(small_node(), signal.SIGKILL)
            node.kill9()
            node.start()

        def test_exits_and_is_never_closed():
            end(small_node(), signal.SIGTERM)

        def test_crashes_at_a_start_that_may_fail():
            try:
                Node(wrapper=["sh", "-c", "kill -SEGV $$"])
            except NodeExited:
                pass

        def test_crashes_and_is_slow():
            end(small_node(), signal.SIGABRT)
            in_time(runs("slow") > 1, "late")

        def test_asks():
            with small_node() as node:
                node.kill9()
                node.start().term()
        """)
    project.run("quick", passed=1, failed=5)
    project.says("^failed: release one test_aborts: .* with SIGABRT", "^failed: .*_restarted: .* with SIGKILL",
                 "^failed: .*_never_closed: .* with exit code 0", "^failed: .*_may_fail: .* with SIGSEGV")
    check(project.runs("slow") == 1)


def test_an_unexpected_error_reply_turns_the_run_red_at_once() -> None:
    project = Project("""
        def failing(word):
            return "EVAL", "return redis.error_reply('%s this is a test')" % word, 0

        def test_expects_it():
            expect_outage()
            small_node().client().cmd(*failing("UNKNOWN"))

        def test_ignores_it():
            small_node().client().cmd(*failing("CLUSTERDOWN"))

        def test_has_only_closed_an_unrelated_node():
            node = small_node()
            small_node().close()
            node.client().cmd(*failing("UNKNOWN"))

        def test_would_pass_a_second_time():
            if runs("raised") == 1:
                small_node().client().must(*failing("UNKNOWN"))

        def test_gets_it_in_a_thread():
            thread = threading.Thread(target=small_node().client().must_all, args=[[failing("TRYAGAIN")]])
            thread.start()
            thread.join()
        """)
    project.run("quick", passed=1, failed=4)
    project.says("^failed: .*_ignores_it: .*-CLUSTERDOWN", "^failed: .*_second_time: .*-UNKNOWN", "^failed: .*_thread: .*TRYAGAIN")
    check(project.runs("raised") == 1)


def test_a_test_that_no_run_selects_turns_the_run_red() -> None:
    project = Project("""
        @labels("lnog")
        def test_label(): pass
        @labels("long")
        def test_twice(): pass
        def test_twice(): pass
        """)
    project.write("tests/blackbox/no_main.py", HEAD + "def test_a(): pass\n")
    project.write("tests/blackbox/below_main.py", HEAD + "main()\ndef test_a(): pass\n")
    project.write("tests/blackbox/forgotten.sh", "#!/bin/sh\n")
    project.write("tests/wal/test_forgotten.c", "")
    project.add_program("no_kind", "", labels="long")
    project.add_program("test_unit.named", r"printf 'named: 1 test\nunnamed: 2 tests\n'", labels="unit")
    project.run("quick", passed=3, failed=8)
    project.says("unknown label lnog", "test_twice is defined twice", "no_main test_a: its process did not run it",
                 "^failed: release below_main test_a", "registers tests/blackbox/forgotten.sh", "registers tests/wal/test_forgotten.c",
                 "no_kind has no label", "the suite unnamed is not")
    Project().run("quick", "misspelt", failed=1)


def test_only_a_measured_time_is_repeated() -> None:
    project = Project("""
        def test_fine():
            runs("fine")

        def test_slow_once():
            in_time(runs("once") > 1, "late")

        def test_slow_always():
            in_time(not runs("always"), "late")

        def test_waits_in_vain():
            take_seed()
            eventually(lambda: runs("waits") > 1, 0)

        def test_is_slow_and_then_wrong():
            in_time(False, "late")
            check(runs("wrong") > 1)

        def test_comes_after_its_deadline():
            began = time.monotonic()
            eventually(lambda: time.monotonic() > began + 3, 0.1)

        def test_answers_after_its_deadline():
            eventually(lambda: runs("answers") > 1 or not time.sleep(1.1), 1)
        """)
    project.add_program("claims_to_be_slow", "printf x >>build/claims; exit 75")
    project.add_program("hangs", "exec sleep 60", timeout=0.2)
    project.run("quick", passed=3, failed=6)
    check([project.runs(name) for name in ("fine", "once", "always", "waits", "wrong", "answers", "claims")] == [1, 2, 2, 1, 1, 2, 1])
    project.says("^repeated alone: release one test_slow_once: .*late", "^ +SEED=1 .*one.py test_waits_in_vain$",
                 "^failed: release hangs: .*no progress", "^failed: .*_comes_after_its_deadline: .*not within 0.1 s")


def test_what_cannot_run_counts_as_skipped() -> None:
    project = Project("""
        def test_whole(): skip("no root")
        def test_in_part(): skip_part("no npm")
        def test_fine(): pass
        """)
    project.write("tests/blackbox/two.py", HEAD + "def test_a(): pass\nskip('no browser')\n")
    project.add_program("script", "echo 'skipped: no tclsh'")
    project.add_program("unit", "echo '[SKIP] a::b: no io_uring'")
    project.add_program("other_suite", "echo '[SKIP] a::b: Test is disabled'")
    project.run("quick", passed=2, skipped=5)
    project.says("^skipped: release one test_in_part: no npm$", "^skipped: release two test_a: no browser$")


def test_a_process_that_ends_early_or_badly_fails() -> None:
    project = Project("def test_a(): pass\n", end="try:\n    main()\nfinally:\n    os._exit(3)")
    project.write("tests/blackbox/two.py", HEAD + "def test_a(): sys.exit(0)\ndef test_b(): pass\nmain()")
    project.add_program("empty", "echo 'Tested: 0 '")
    project.run("quick", failed=4)


def test_the_default_run_takes_one_test_of_a_long_script_after_its_libraries() -> None:
    project = Project("""
        TEST_LABELS = ["long"]
        def test_rare(): pass
        @labels("default")
        def test_vital(): check(os.path.exists("build/apps"))
        """)
    project.write("scripts/install-deps", '#!/bin/sh\nsleep 1; touch "build/$1"; exit 1')
    project.run("default", "one", "--install", "apps", passed=1)


def test_a_change_reopens_only_the_tests_that_it_can_affect() -> None:
    project = Project("""
        def test_plain(): pass
        @labels("long", "io")
        def test_sockets(): runs("sockets" + os.environ.get("DURAMEN_NO_URING", "") + os.environ["DURAMEN_CPUS"])
        def test_fails_once(): check(runs("fails") > 1)
        """)
    reads = HEAD + "def test_reads(): open(SOURCE + '/README.md')\nif __name__ == '__main__': main()\n"
    project.write("tests/blackbox/two.py", reads)
    project.write("tests/blackbox/three.py", HEAD + "import two\ndef test_imports(): pass\nmain()")
    project.add_program("links", "", labels="blackbox docs")
    project.write("README.md", "one")
    total = 8 + BANK_SLICES
    project.run("long", passed=total - 1, failed=1)
    check([project.runs("sockets" + how) for how in ("8", "18", "2")] == [1, 1, 1])
    project.run("long", "test_fails_once", passed=1)
    project.run("long", code=1)
    project.says(r"^failed \(1\): release one test_fails_once", "long-failures.log")
    check("one.py test_fails_once" in project.read("long-failures.log"), "the command that replays it is kept")
    project.run("long", "--again", "--minutes", "0")
    project.says("^product: +unfinished 0 passed, 0 skipped, 0 failed, 8 still open", "^release: not decided yet")
    project.run("long", passed=total)
    # the bank looks at its bugs after a change of any test, and remembers by itself which need no new verdict
    for path, text, reopened in (("docs/OTHER.md", "new", {"links"}), ("README.md", "two", {"links", "two"}),
                                 ("tests/blackbox/two.py", reads + "# new", {"two", "three"}), ("tests/bugs/wal.txt", "new", set())):
        project.write(path, text)
        project.run("long", passed=len(reopened) + (BANK_SLICES if path.startswith("tests/") else 0))
        check(set(re.findall(r"^passed +release (\w+)", project.output, re.M)) == reopened, project.output)
    project.says("^product: +passed +8 passed, 0 skipped, 0 failed, 0 still open", "^release: not blocked")
    project.write("wal/wal.c", "new")
    project.run("long", passed=total)
    project.write("wal/wal.c", "newer")
    project.write("tests/wal/test_forgotten.c", "")
    project.run("long", passed=BANK_SLICES, failed=1)
    project.run("long", failed=1)


def test_the_long_run_stays_on_its_commit_through_edits_and_a_kill() -> None:
    project = Project("""
        def test_fails_once(): check(runs("fails") > 1)
        def test_is_killed():
            with open("build/pid", "w") as file:
                file.write(str(os.getpid()))
            if runs("begun") == 1:
                time.sleep(600)
        def test_sees_its_commit(): check(open("wal/wal.c").read() == "first")
        """)
    project.write("wal/wal.c", "first")
    first = project.commit()
    project.write("wal/wal.c", "not committed")
    runner = project.start("long")
    eventually(lambda: project.runs("frozen/build/begun") and "test_fails_once" in project.read("frozen/build/long-results.json"))
    check("another long run" in project.start("long").communicate()[0])
    runner.kill()
    project.output = runner.communicate()[0]
    project.says("tests commit " + first, "does not test the checkout's uncommitted changes")
    status = "/proc/%s/status" % project.read("frozen/build/pid")
    eventually(lambda: "sleeping" not in project.read(status), what="the test ends with the runner")
    second = project.commit()
    project.run("long", passed=2 + BANK_SLICES, code=1)
    project.says("stays at that commit", "^the long run of %s:" % first, "^product: +FAILED +2 passed, 0 skipped, 1 failed")
    check(project.runs("frozen/build/fails") == 1)
    project.run("long", "--minutes", "0")
    project.says("^the long run of %s:" % second, "^product: +unfinished")
    project.run("long", "--commit", first, code=1)
    project.says("^the long run of %s:" % first, "^product: +FAILED +2 passed")


def test_only_the_product_and_the_packages_block_a_release() -> None:
    project = Project("def test_naps(): time.sleep(0.5)\n")
    project.add_program("tidy.lint.analyze.1", "exit 1", labels="blackbox long")
    project.write("tests/bugs/bank.py", '#!/bin/sh\ntest "$3" != 7')
    project.run("long", passed=BANK_SLICES, failed=2, code=3)
    project.says("^product: +passed", "^planted bugs: +FAILED", "^analyzer: +FAILED", "^release: not blocked")
    project.write("tests/blackbox/install/deb.py", HEAD.replace("from lib", "sys.path[0] += '/..'\nfrom lib") +
                  "def test_installs(): check(False)\nmain()")
    project.write("tests/bugs/bank.py", "#!/bin/sh\n")
    project.run("long", passed=BANK_SLICES, failed=1)
    project.says("^product: +passed", "^packages: +FAILED", "^planted bugs: +passed", "^release: blocked by the packages$",
                 r"^ +\d+ +0 +1  product, release \(blackbox fuzz\)$", r"^ +\d+ +the release build$",
                 r"^the slowest tests:\n(.*\n)* +(0\.[5-9]|[1-9]\d*\.\d)  release one test_naps$")


main()
