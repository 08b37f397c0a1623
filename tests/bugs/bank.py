#!/usr/bin/env python3
"""The bank of planted bugs: the tests of the tests.

Each bug in the text files beside this program (planted.py says how to read them) must make its check fail. Without the
bug the same check must pass, as often and under the same time limits. A copy of the sources, in build/bugs, has all
bugs; the environment variable DURAMEN_BUG chooses one at run time. Prints a table; exit 1 if a bug goes unnoticed.

    tests/bugs/bank.py [NUMBER ...]     all, or some
    tests/bugs/bank.py --sample         some of each folder, and some in functions that have changed since the last release;
                                        they have a build of their own, build/sample
    tests/bugs/bank.py --slice K N      the Kth of N slices, which together have all bugs
    tests/bugs/bank.py --names          only whether each bug has its place and its check; builds nothing
    tests/bugs/bank.py --configure      only makes the copy, and configures its build
    tests/bugs/bank.py --self-test      whether --names finds what it should, and a planted bug is one

With --remember FILE it leaves out the bugs that it has caught before, unless their function or check has changed.
With --build FOLDER it builds elsewhere, with --build-only it runs no check, and with --no-build it takes what was built.
"""

import argparse
import concurrent.futures
import glob
import itertools
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time

sys.dont_write_bytecode = True
sys.path.append(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
import planted
import releases
import sample
from caught import Caught
from self_test import self_test

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
FOLDER = os.path.join(SOURCE, "tests", "bugs")
RELEASE = os.path.join(SOURCE, "build", "release")
SEARCH_SECONDS = 300  # for a seed that shows a bug
CHECK_SECONDS, SIM_SECONDS = 300, 60
EXIT_SLOW, EXIT_SKIPPED = 75, 77
RACES = 5  # that a check may run until it fails: some bugs only show when processes meet in an unlucky way


def command_of(check):
    """What a check builds, and what it runs in the build folder."""
    kind, words = check.split(" ")[0], check.split(" ")[1:]
    if kind == "unit":
        return os.path.basename(words[0]), "tests/%s --filter '%s' -j1 --fail-fast --timeout 120" % (words[0], (words + ["*"])[1])
    if kind == "run":
        return os.path.basename(words[0]), " ".join(words)
    if kind == "sim":
        return "duramen", "./duramen sim --ticks 1500 %s" % " ".join(words)
    if kind == "blackbox":
        return "duramen", "python3 %s/tests/blackbox/%s" % (SOURCE, " ".join(words))
    raise ValueError("there is no kind of check '%s'" % kind)


class CannotRun(Exception):
    """The check was skipped, so it says nothing about its bugs."""


def fails(command, bug, build, seconds, may_repeat=True):
    """Whether the check fails; one that does not end within so many seconds does. Without a bug it tells why. As in a
    test run, a check that only misses a measured bound is repeated once."""
    environment = dict(os.environ, DURAMEN=os.path.join(build, "duramen"), SOURCE=SOURCE, BUILD=build)
    environment["DURAMEN_BUG"] = str(bug)
    # A check that crashes or is killed leaves its files. They would fill TMPDIR, and a check that fails for lack of
    # space would count as having caught its bug.
    environment["TMPDIR"] = tempfile.mkdtemp(prefix="bug-")
    os.chmod(environment["TMPDIR"], 0o1777)  # like /tmp, for tests that run a node as another user
    try:
        done = subprocess.run("exec " + command, shell=True, cwd=build, env=environment, timeout=seconds,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        code, output = done.returncode, done.stdout
    except subprocess.TimeoutExpired as late:
        code, output = 1, (late.stdout or b"") + b"\nit does not end within %d s" % seconds
    finally:
        shutil.rmtree(environment["TMPDIR"], ignore_errors=True)
    if code == EXIT_SLOW and may_repeat:
        return fails(command, bug, build, seconds, may_repeat=False)
    if code == EXIT_SKIPPED:
        raise CannotRun
    if b"Tested: 0 " in output:
        sys.exit("no such test: " + command)
    if code != 0 and bug == 0:
        print("%s\n%s" % (command, output[-4000:].decode("utf-8", "replace")), flush=True)
    return code != 0


def judge_simulated(command, number, build):
    """A seed that shows a bug no longer does when the code around it has changed: then a later one will."""
    first = int(re.search(r"--seed (\d+)", command).group(1))
    deadline = time.monotonic() + SEARCH_SECONDS
    for seed in itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count(first)):
        with_seed = command.replace("--seed %d" % first, "--seed %d" % seed)
        if fails(with_seed, number, build, SIM_SECONDS):
            if seed != first:
                print("%d: seed %d no longer shows it, but %d does" % (number, first, seed), flush=True)
            return "the check fails without any bug" if fails(with_seed, 0, build, SIM_SECONDS) else "caught"
    return "MISSED"


def judge_one(command, number, build, seconds):
    """The check has passed once without a bug, within `seconds`. It must pass once more for each further try that the bug
    needed, or a flaky check would catch any bug."""
    for further_tries in range(RACES):
        if fails(command, number, build, seconds):
            is_flaky = any(fails(command, 0, build, seconds) for _ in range(further_tries))
            return "the check fails without any bug" if is_flaky else "caught"
    return "MISSED"


def judge(command, numbers, build):
    """Each number with what became of it: whether the command, which passes without a bug, fails with this one."""
    if " --seed " in command:
        return [(number, judge_simulated(command, number, build)) for number in numbers]
    began = time.monotonic()
    try:
        if fails(command, 0, build, CHECK_SECONDS):
            return [(number, "the check fails without any bug") for number in numbers]
        seconds = 30 + 5 * (time.monotonic() - began)
        return [(number, judge_one(command, number, build, seconds)) for number in numbers]
    except CannotRun:
        return [(number, "skipped") for number in numbers]


def text_of(pattern):
    paths = sorted(glob.glob(os.path.join(SOURCE, pattern), recursive=True))
    return "".join(open(path, encoding="utf-8").read() for path in paths)


def without_check(bugs):
    """A sentence for each bug whose check does not exist."""
    units = text_of("tests/**/*.c")
    for bug in bugs.values():
        unit = re.match(r"unit \S+ (\w+)/(\w+)(\*?)", bug.check)
        if unit and not re.search(r"Test\(%s,\s*%s%s" % (unit[1], unit[2], "" if unit[3] else r"\b"), units):
            yield "%d: there is no test %s/%s" % (bug.number, unit[1], unit[2])
        script = re.match(r"blackbox (\S+) (\w+)", bug.check)
        if script and "def %s(" % script[2] not in text_of("tests/blackbox/" + script[1]):
            yield "%d: there is no test %s in %s" % (bug.number, script[2], script[1])


def quietly(command):
    """Runs a command of the build, which is heard of only when it fails."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode != 0:
        sys.exit("%s\n%s" % (" ".join(command), done.stdout[-8000:].decode("utf-8", "replace")))


def configure_copy(build, bugs, reuses_release):
    """Makes a copy with bugs that have their places. It has the checks that look at everything (no NDEBUG). It is
    built with -O1 and without debug information, because the build takes longer than the default run's checks, and
    without warnings: a mistake may leave something unused. With few bugs, most objects can be those of the release build."""
    copy = os.path.join(build, "source")
    planted.copy_sources(SOURCE, copy, bugs)
    cache = os.path.join(build, "CMakeCache.txt")
    if os.path.exists(cache) and copy not in open(cache, encoding="utf-8").read():
        os.unlink(cache)  # the folder was built from other sources
    quietly(["cmake", "-S", copy, "-B", build, "-G", "Ninja",
             "-DCMAKE_BUILD_TYPE=None", "-DCMAKE_C_FLAGS=-O1 -D_FORTIFY_SOURCE=2 -w -fno-lto -Wl,-S",
             *(["-DCMAKE_C_COMPILER_LAUNCHER=%s/reuse-object;%s" % (FOLDER, RELEASE)] if reuses_release else [])])


def run(bugs, misplaced, build, caught_before):
    """Judges the bugs, two at a time for each CPU because many checks wait, and prints a table."""
    by_command, skipped, missed = {}, 0, [misplaced[number] for number in bugs if number in misplaced]
    for number, bug in bugs.items():
        if number in misplaced:
            continue
        if caught_before is not None and bug in caught_before:
            print("%2d  was caught before, and neither its function nor its check has changed" % number)
            continue
        by_command.setdefault(command_of(bug.check)[1], []).append(number)
    with concurrent.futures.ThreadPoolExecutor(2 * os.cpu_count()) as pool:
        for verdicts in pool.map(lambda command: judge(command, by_command[command], build), by_command):
            for number, verdict in verdicts:
                line = "%2d  %-7s %s\n      by %s" % (number, verdict, bugs[number].what, bugs[number].check)
                print(line, flush=True)
                if verdict == "skipped":
                    skipped += 1
                    print("skipped: the check of bug %d cannot run here" % number)
                elif verdict != "caught":
                    missed.append(line)
                elif caught_before is not None:
                    caught_before.add(bugs[number])
    if missed:
        print("not caught:\n" + "\n".join(missed))
    print("%d planted bugs, %d caught" % (len(bugs), len(bugs) - len(missed) - skipped))
    return 1 if missed else 0


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--names", action="store_true")
    parser.add_argument("--self-test", action="store_true")
    parser.add_argument("--sample", action="store_true")
    parser.add_argument("--slice", nargs=2, type=int, metavar=("K", "N"))
    parser.add_argument("--remember", metavar="FILE")
    parser.add_argument("--build")
    parser.add_argument("--configure", action="store_true")
    parser.add_argument("--build-only", action="store_true")
    parser.add_argument("--no-build", action="store_true")
    parser.add_argument("numbers", nargs="*", type=int)
    arguments = parser.parse_args()
    if arguments.self_test:
        return self_test(text_of("tests/bugs/choose.c"), fails, judge)
    bugs = planted.read_bugs(FOLDER)
    misplaced = planted.misplaced(bugs, planted.read_functions(SOURCE))
    if arguments.names:
        wrong = list(misplaced.values()) + list(without_check(bugs))
        print("\n".join(wrong) or "%d planted bugs, each with its place and its check" % len(bugs))
        return 1 if wrong else 0
    fitting = {number: bug for number, bug in bugs.items() if number not in misplaced}
    arguments.build = arguments.build or os.path.join(SOURCE, "build", "sample" if arguments.sample else "bugs")
    numbers = arguments.numbers or sorted(bugs)
    if arguments.sample:
        numbers, told = sample.choose(SOURCE, bugs, releases.PREVIOUS)
        print("%d of %d planted bugs: %s" % (len(numbers), len(bugs), told), flush=True)
        fitting = {number: bug for number, bug in fitting.items() if number in numbers}
    if not arguments.no_build:
        configure_copy(arguments.build, fitting, reuses_release=arguments.sample)
    if arguments.configure:
        return 0
    if arguments.slice:
        # bugs with the same check stay together, so that the check runs once without a bug
        checks = sorted({bug.check for bug in bugs.values()})[arguments.slice[0] - 1::arguments.slice[1]]
        numbers = [number for number in numbers if bugs[number].check in checks]
    chosen = {number: bugs[number] for number in sorted(numbers)}
    if not arguments.no_build:
        if arguments.sample and os.path.exists(os.path.join(RELEASE, "build.ninja")):
            quietly(["cmake", "--build", RELEASE, "--target", "duramen"])  # no stale object is reused
        quietly(["cmake", "--build", arguments.build, "--target", *sorted({command_of(bug.check)[0] for bug in chosen.values()})])
    caught_before = Caught(arguments.remember, SOURCE) if arguments.remember else None
    return 0 if arguments.build_only else run(chosen, misplaced, arguments.build, caught_before)


if __name__ == "__main__":
    sys.exit(main())
