#!/usr/bin/env python3
"""Linters for files that are new: all but those that older_files.txt names. Exit 1 if one finds something.

    tests/tidy/lint.py                what is new in the repository
    tests/tidy/lint.py PATH...        only the new files among these files and folders; also after --fix
    tests/tidy/lint.py --analyze      clang-tidy with the static analyzer, which takes seconds a file: the long run
    tests/tidy/lint.py --analyze K N  of that, the Kth of N slices of the files
    tests/tidy/lint.py --fix          the first, after clang-tidy and clang-format have mended what they can
    tests/tidy/lint.py --self-test    plants a violation for each linter, and expects it to be found
"""

import concurrent.futures
import os
import shutil
import subprocess
import sys
import tempfile

from tidy import listed

HERE = os.path.dirname(os.path.abspath(__file__))
SOURCE = os.path.dirname(os.path.dirname(HERE))
SKIPPED = 77
AT_ONCE = 25  # files: starting a linter takes longer than most files do
WITHOUT_HEADERS = ("tests/apps/tls/hiredis.c",)  # Debian 12's hiredis has no TLS; its test builds a newer one
ANALYZES = sys.argv[1:2] == ["--analyze"]
CHECKS = "-bugprone-sizeof-expression" + ("" if ANALYZES else ",-clang-analyzer-*")


def interpreter(root, path):
    with open(os.path.join(root, path), "rb") as file:
        return file.readline(60).rstrip() if file.read(2) == b"#!" else b""


def is_shell(root, path):
    return path.endswith(".sh") or interpreter(root, path).endswith(b"sh")


def is_python(root, path):
    return path.endswith(".py") or b"python" in interpreter(root, path)


# What a linter is for, and how it is called with a file's path behind it. A C file needs no build to be looked at.
# Arrays of pointers (base/array.h) look like a mistaken sizeof.
LINTERS = (
    (lambda root, path: path.endswith((".c", ".h")),
     ["clang-format-19", "--dry-run", "--Werror", "--style=file:" + os.path.join(SOURCE, ".clang-format")]),
    (lambda root, path: path.endswith(".c") and path not in WITHOUT_HEADERS,
     ["clang-tidy", "--quiet", "--warnings-as-errors=*", "--checks=" + CHECKS,
      "--config-file=" + os.path.join(SOURCE, ".clang-tidy"), "--header-filter=^$",
      "--extra-arg=-std=c17", "--extra-arg=-I" + SOURCE, '--extra-arg=-DDURAMEN_VERSION=""']),
    (is_shell, ["shellcheck"]),
    (is_python, ["flake8", "--config", os.path.join(SOURCE, ".flake8")]),
    (lambda root, path: is_python(root, path) and not path.startswith("tests/"),
     ["mypy", "--strict", "--ignore-missing-imports", "--follow-imports=silent", "--scripts-are-modules", "--cache-dir=/dev/null"]),
)


def lint(root, command, paths):
    """What a linter says of some files: (path, its words). It is asked about each only if it objects to all together."""
    end = ["--"] if command[0] == "clang-tidy" else []
    done = subprocess.run(command + paths + end, cwd=root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if done.returncode == 0:
        return []
    if len(paths) == 1:
        return [(paths[0], done.stdout.decode("utf-8", "replace"))]
    return [words for path in paths for words in lint(root, command, [path])]


def lint_all(root, paths):
    """For each file: (name of a linter, its words)."""
    found, runs = {path: [] for path in paths}, []
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for is_meant, command in LINTERS[1:2] if ANALYZES else LINTERS:  # the default run has the other linters
            meant = [path for path in paths if is_meant(root, path)]
            step = 1 if ANALYZES else AT_ONCE  # the analyzer takes seconds a file, and a finding would repeat its batch
            runs += [(command[0], pool.submit(lint, root, command, meant[i:i + step])) for i in range(0, len(meant), step)]
    for name, run in runs:
        for path, words in run.result():
            found[path].append((name, words))
    return found


def fix(root, path):
    """clang-tidy would break the macros of a header, so it gets only the files that it checks."""
    formats, tidies = ["clang-format-19", "-i", path], LINTERS[1][1] + ["--fix", path, "--"]
    for (is_meant, _), command in ((LINTERS[0], formats), (LINTERS[1], tidies), (LINTERS[0], formats)):
        if is_meant(root, path):
            subprocess.run(command, cwd=root, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def new_files():
    with open(os.path.join(HERE, "older_files.txt"), encoding="utf-8") as file:
        older = set(file.read().split("\n"))
    new = [path for path in listed(SOURCE) if path not in older and os.path.isfile(os.path.join(SOURCE, path))]
    return [path for path in new if any(is_meant(SOURCE, path) for is_meant, _ in LINTERS)]


PLANTED = {
    "format.c": ("int  two_spaces;\n", "clang-format-19"),
    "tidy.c": ("int add(int a, int b);\n\nint add(int a, int c)\n{\n    return a + c;\n}\n", "clang-tidy"),
    "quotes.sh": ("#!/bin/sh\nls $1\n", "shellcheck"),
    "unused.py": ("import os\n", "flake8"),
    "scripts/types.py": ('def add(number: int) -> str:\n    return number\n', "mypy"),
}


def self_test():
    with tempfile.TemporaryDirectory() as root:
        os.mkdir(os.path.join(root, "scripts"))
        for path, (text, _) in PLANTED.items():
            with open(os.path.join(root, path), "w", encoding="utf-8") as file:
                file.write(text)
        found = lint_all(root, list(PLANTED))
    wrong = [path for path, (_, linter) in PLANTED.items() if [name for name, _ in found[path]] != [linter]]
    for path in wrong:
        print("%s: expected a word of %s, and got %s" % (path, PLANTED[path][1], found[path]))
    return 1 if wrong else 0


def main():
    missing = [command[0] for _, command in LINTERS if shutil.which(command[0]) is None]
    if missing:
        print("skipped: not installed: " + " ".join(missing))
        return SKIPPED
    if sys.argv[1:] == ["--self-test"]:
        return self_test()
    paths = new_files()
    if ANALYZES and sys.argv[2:]:
        paths = paths[int(sys.argv[2]) - 1::int(sys.argv[3])]
    named = [os.path.abspath(word) + "/" for word in sys.argv[1:] if not ANALYZES and word != "--fix"]
    if named:
        paths = [path for path in paths if os.path.join(SOURCE, path, "").startswith(tuple(named))]
    if "--fix" in sys.argv:
        for path in paths:
            fix(SOURCE, path)
    found = lint_all(SOURCE, paths)
    for path, complaints in found.items():
        for linter, words in complaints:
            print("%s, by %s:\n%s" % (path, linter, words))
    print("%d new files, %d with something to mend" % (len(paths), sum(map(bool, found.values()))))
    return 1 if any(found.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
