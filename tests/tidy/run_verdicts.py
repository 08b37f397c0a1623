#!/usr/bin/env python3
"""What tests/run.py makes of tests that pass, fail, wait too long or hang, and what it does again."""

import os
import re
import sys
import time

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [os.path.join(SOURCE, "tests"), os.path.join(SOURCE, "tests", "blackbox")]
import results  # noqa: E402
import run  # noqa: E402
from lib import check, main, temp_folder  # noqa: E402

SCRIPT = """#!/usr/bin/env python3
import os, sys
sys.path.insert(0, %r)
import lib
marks = sys.argv[1] if sys.argv[1:] else ""

def test_fine():
    open(os.path.join(%r, "fine"), "a").write("x")

def test_slow():
    again = os.path.join(%r, "again")
    if not os.path.exists(again):
        open(again, "w").close()
        lib.PATIENCE = 0
        lib.eventually(lambda: False, 0, "nothing")

def test_wrong():
    lib.take_seed()
    lib.check("wrong" not in marks, "a wrong value")

lib.main()
"""


def run_of(script, name="one", **properties):
    listed = [{"name": key, "value": value} for key, value in {"WORKING_DIRECTORY": "/", **properties}.items()]
    return run.Test(run.Part("release", ""), {"name": name, "command": script, "properties": listed})


def script_in(folder):
    path = os.path.join(folder, "script.py")
    with open(path, "w", encoding="utf-8") as file:
        file.write(SCRIPT % (os.path.join(SOURCE, "tests", "blackbox"), folder, folder))
    os.chmod(path, 0o755)
    return path


def judged(test):
    """The report of one test, run as all are."""
    report = run.Report()
    run.run([test], report)
    return report


def test_a_wait_that_ran_out_is_tried_once_more():
    folder = temp_folder()
    report = judged(run_of([script_in(folder)]))
    check(report.counts == {"passed": 1, "failed": 0, "skipped": 0}, report.counts)
    check(report.lines == ["slow: release one: test_slow: not within 0.0 s: nothing"], report.lines)
    with open(os.path.join(folder, "fine"), encoding="utf-8") as file:
        check(file.read() == "x", "what has passed does not run again")


def test_a_wrong_value_fails_at_once():
    report = judged(run_of([script_in(temp_folder()), "wrong"]))
    check(report.counts["failed"] == 1 and len(report.lines) == 1, report.lines)
    repeat = report.lines[0]
    check(re.search(r" SEED=\d+ ", repeat) and repeat.endswith("script.py wrong test_slow test_wrong"), report.lines)


def test_checks_that_a_passing_test_skipped_are_reported():
    report = judged(run_of(["printf", r"skipped: no npm\nok   test_a\n  skipped: no npm\n"]))
    check(report.counts["passed"] == 1 and report.lines == ["skipped in release one: no npm"], report.lines)


def test_a_test_that_hangs_is_ended():
    report = judged(run_of(["sleep", "60"], TIMEOUT=0.2))
    check(report.counts["failed"] == 1 and "did not end" in report.lines[0], report.lines)
    check("ctest --test-dir build/release -R '^one$'" in report.lines[1], report.lines)


def test_a_script_that_hangs_after_another_verdict():
    """The functions after the hang have not run, so the slow one alone must not make the script pass."""
    hangs = run_of(["sh", "-c", 'test "$1" = test_a || { echo "slow test_a: x"; exec sleep 60; }', "sh"], TIMEOUT=0.5)
    check(judged(hangs).counts["failed"] == 1, hangs.output)
    hangs.output = "FAIL test_a: x\n"
    check(hangs.judge(-15, True) == "failed", "a wrong value before the hang gets a second try")


def test_what_unit_tests_say():
    says = {
        "[FAIL] a::b: (0.1s)": "failed",
        "[FAIL] a::b: Timed out. (1.1s)": "slow",
        "slow: it comes late\n[----] assertion\n[FAIL] a::b: (0.1s)": "slow",
        "slow: it comes late\n[FAIL] a::b: (0.1s)\n[FAIL] a::c: (0.1s)": "failed",
        "killed": "failed",
    }
    for text, verdict in says.items():
        test = run_of(["sh", "-c", "printf '%s\\n' \"$0\"; exit 1", text]).run()
        check(test.verdict == verdict, text, test.verdict)
    check(run_of(["sh", "-c", "exit 77"], SKIP_RETURN_CODE=77).run().verdict == "skipped")
    check(run_of(["echo", "Tested: 0 "], FAIL_REGULAR_EXPRESSION=["Tested: 0 "]).run().verdict == "failed")


def long_part(folder, build, scripts, deadline=float("inf")):
    """A part of a long run over tests that are shell commands. Returns the names of those that ran, and the summary."""
    trace = os.path.join(folder, "trace")
    open(trace, "w").close()
    tests = [run_of(["sh", "-c", "echo %s >>%s; %s" % (name, trace, script)], name, RUN_SERIAL=True)
             for name, script in scripts.items()]
    recorded = results.Results(os.path.join(folder, "results.json"), build)
    run.run_stages(run.open_stages(recorded, tests), {"release": tests}, lambda _: tests, run.Report(recorded), deadline)
    with open(trace, encoding="utf-8") as file:
        return file.read().split(), recorded.summary([str(test) for test in tests])


def test_the_long_run_goes_on_where_it_stopped():
    folder, scripts = temp_folder(), {"bad": "false", "good": "sleep 3", "late": "true"}
    ran, summary = long_part(folder, "one", scripts, time.monotonic() + 3)
    check(ran == ["bad", "good"], ran)
    check(summary[:2] == ["not passed yet (1): release late", "failed on this build (1): release bad"], summary)
    check("1 of 3 tests passed, 0 skipped, 2 still open" in summary[2], summary)
    scripts["good"] = "true"
    check(long_part(folder, "one", scripts)[0] == ["late", "bad"], "what has passed is left out; what has failed comes last")
    scripts = {"good": "true", "late": "true", "bad": "true"}
    ran, summary = long_part(folder, "two", scripts, 0)
    check(not ran and "passed on an earlier build (2): release good, release late" in summary, ran, summary)
    ran, summary = long_part(folder, "two", scripts)
    check(ran == ["bad", "good", "late"], "a new build runs all, and first what may have been fixed", ran)
    check(summary == ["long run of build two: 3 of 3 tests passed, 0 skipped, 0 still open"], summary)


def test_the_long_run_leaves_out_only_what_another_test_repeats():
    whole, some = run_of(["a.py"]), run_of(["a.py", "test_one", "test_two"])
    check(some.is_subset_of(whole) and not whole.is_subset_of(some) and not whole.is_subset_of(whole))
    check(not some.is_subset_of(run_of(["b.py"])), "another script")
    check(not run_of(["a.py", "--cluster"]).is_subset_of(whole), "a flag changes what the script does")
    check(not some.is_subset_of(run_of(["a.py"], ENVIRONMENT=["DURAMEN=confined"])), "another program")
    check(not run_of(None).is_subset_of(whole), "a test whose program is not built yet")
    whole.part = run.Part("release", "", environment=run.POSIX)
    check(not some.is_subset_of(whole), "another part")


def test_a_changed_file_makes_another_build():
    folder, hashes = temp_folder(), set()
    for name, text in (("a", "1"), ("a", "2"), ("b", "2"), ("a", "1")):
        with open(os.path.join(folder, name), "w", encoding="utf-8") as file:
            file.write(text)
        hashes.add(results.hash_of(folder, [name, "deleted"]))
    check(len(hashes) == 3, hashes)


main()
