#!/usr/bin/env python3
"""Every row of docs/LIMITS.md has a line in limits.txt, and the sources and tests that a line names exist.

Its last cell lists tests as "`file`: name, name; `file`". A file is a script or a unit test below tests/, and a name is
a part of the name of one of its tests, or of one of the abuses that it runs."""

import glob
import os
import re
import sys

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.realpath(__file__))))
PAGE, INDEX = "docs/LIMITS.md", "tests/tidy/limits.txt"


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


def cells_of(row):
    return [cell.strip() for cell in re.split(r"(?<!\\)\|", row)]


def problems_of(line):
    cells = cells_of(line)
    if len(cells) != 3:
        yield "has %d cells" % len(cells)
        return
    for path in re.findall(r"`([^`]+)`", cells[1]):
        if not os.path.exists(os.path.join(SOURCE, path)):
            yield "names %s, which does not exist" % path
    for part in filter(None, map(str.strip, cells[2].split(";"))):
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


def problems_of_row(row, known):
    cells = cells_of(row)[1:-1]
    if len(cells) not in (2, 5):
        yield "has %d cells" % len(cells)
    elif cells[0] not in known:
        yield "has no line in %s" % INDEX


def numbered_lines(path):
    with open(os.path.join(SOURCE, path), encoding="utf-8") as file:
        return list(enumerate(file, 1))


def rows_of_limits():
    """A table of limits begins with the column `what`."""
    is_in_table = False
    for number, row in numbered_lines(PAGE):
        if is_in_table and row.startswith("| ") and not row.startswith("| --- |"):
            yield number, row
        is_in_table = row.startswith("| what |") or (is_in_table and row.startswith("|"))


def main():
    for wrong in ("a | b", "a|b| `no_such.py`", "a|b| `test_resp`: no_such", "a|b| some", "a| `no/such.c` |"):
        if not list(problems_of(wrong)):
            sys.exit("this is not noticed: " + wrong)
    for wrong in ("| a |", "| b | 1 |"):
        if not list(problems_of_row(wrong, {"a"})):
            sys.exit("this is not noticed: " + wrong)
    lines = [(number, line) for number, line in numbered_lines(INDEX) if line.strip() and not line.startswith("#")]
    known = {cells_of(line)[0] for _, line in lines}
    found = ["%s:%d: %s" % (INDEX, number, problem) for number, line in lines for problem in problems_of(line)]
    found += ["%s:%d: %s" % (PAGE, number, problem) for number, row in rows_of_limits()
              for problem in problems_of_row(row, known)]
    print("\n".join(found) or "all tests that it names exist")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
