#!/usr/bin/env python3
"""How many planted bugs have the check that finds them in the default run of scripts/test. Exit 1 if there are fewer
than 85 in 100.

    tests/tidy/covered.py              only the numbers
    tests/tidy/covered.py --missing    the bugs whose check is left to the long run, too
"""

import os
import sys

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [os.path.join(SOURCE, "tests"), os.path.join(SOURCE, "tests", "bugs")]
import catalog  # noqa: E402
import planted  # noqa: E402

LEAST_PERCENT = 85


def runs_check(name, function, check):
    """Whether the test of this name does what a bug's check does, and perhaps more."""
    kind, program, *words = check.split()
    if kind == "blackbox":
        return name + ".py" == program.removeprefix("../") and words in ([], [function])
    program = os.path.splitext(os.path.basename(program))[0]
    if kind == "unit":
        return name == "%s.%s" % (program, words[0].split("/")[0]) if words else name.startswith(program + ".")
    # a number is how many seeds are searched: the default run has fewer
    return kind != "sim" and name == program and not (kind == "run" and words and words[0].isdigit())


def main():
    tests = [(test.name, test.function) for test in catalog.all_tests(os.path.basename(os.environ.get("BUILD", "release")))
             if any(part.selects(test.labels) for part in catalog.RUNS["default"])]
    bugs = planted.read_bugs(os.path.join(SOURCE, "tests", "bugs"))
    missing = [bug for bug in bugs.values() if not any(runs_check(*test, bug.check) for test in tests)]
    if "--missing" in sys.argv:
        for bug in missing:
            print("%d: %s\n      by %s" % (bug.number, bug.what, bug.check))
    found = len(bugs) - len(missing)
    print("the default run has the checks of %d of %d planted bugs: %.1f %%"
          % (found, len(bugs), 100 * found / len(bugs)))
    return 0 if 100 * found >= LEAST_PERCENT * len(bugs) else 1


if __name__ == "__main__":
    sys.exit(main())
