#!/usr/bin/env python3
"""Every row of docs/LIMITS.md has five cells, and the tests that it names exist.

The last cell lists them as "`file`: name, name; `file`". A file is a script or a unit test below tests/, and a name is a
part of the name of one of its tests, or of one of the abuses that it runs."""

import glob
import os
import re
import sys

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))


def files_of(name):
    below = os.path.join(SOURCE, "tests", "**")
    if name.endswith((".py", ".sh")):
        return glob.glob(os.path.join(below, name), recursive=True)
    found = glob.glob(os.path.join(below, name + ".c"), recursive=True)
    for path in glob.glob(os.path.join(below, "CMakeLists.txt"), recursive=True):
        with open(path, encoding="utf-8") as file:
            for sources in re.findall(r"\(%s\s+SOURCES([^)]*)" % re.escape(name), file.read()):
                found += [os.path.join(os.path.dirname(path), word) for word in sources.split() if word.endswith(".c")]
    return [path for path in found if os.path.exists(path)]


def tests_in(paths):
    names = []
    for path in paths:
        with open(path, encoding="utf-8") as file:
            names += re.findall(r"^(?:def |Test\(\s*\w+,\s*)(\w+)", file.read(), re.M)
    return names


def problems_of(row):
    cells = re.split(r"(?<!\\)\|", row)[1:-1]
    if len(cells) != 5:
        yield "has %d cells" % len(cells)
        return
    for part in filter(None, map(str.strip, cells[4].split(";"))):
        form = re.fullmatch(r"(`[\w./]+`(?:, `[\w./]+`)*)(?:: (\w+(?:, \w+)*))?", part)
        if form is None:
            yield "does not name a test: %s" % part
            continue
        files = {name: files_of(name) for name in re.findall(r"`([^`]+)`", form[1])}
        yield from ("names %s, which does not exist" % name for name, paths in files.items() if not paths)
        tests = tests_in(path for paths in files.values() for path in paths)
        for name in form[2].split(", ") if form[2] else ():
            if not any(name in test for test in tests):
                yield "names %s, which %s does not have" % (name, form[1])


def main():
    for wrong in ("| a | b |", "|a|b|c|d| `no_such.py` |", "|a|b|c|d| `test_resp`: no_such |", "|a|b|c|d| some |"):
        if not list(problems_of(wrong)):
            sys.exit("this is not noticed: " + wrong)
    with open(os.path.join(SOURCE, "docs", "LIMITS.md"), encoding="utf-8") as file:
        found = ["docs/LIMITS.md:%d: %s" % (number, problem) for number, row in enumerate(file, 1)
                 if row.startswith("| ") and not row.startswith(("| what |", "| --- |")) for problem in problems_of(row)]
    print("\n".join(found) or "all tests that it names exist")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
