#!/usr/bin/env python3
"""Lints all files that older_files.txt does not name. Exits 1 if a linter finds something, or is missing.

    tests/tidy/lint.py [PATH...]      the new files among these files and folders; by default, all new files
    tests/tidy/lint.py --fix ...      the same, after the linters have fixed what they can
    tests/tidy/lint.py --analyze ...  only clang-tidy, with the static analyzer, which takes seconds a file: the long run
    tests/tidy/lint.py --slice K N    the Kth of N slices of the files
    tests/tidy/lint.py --self-test    plants a violation for each linter, and expects it to be found

Without --analyze or a PATH, clang-format, clang-tidy and flake8 leave out the files that are as in the commit LINTED, where
they have passed.
ESLint and TypeScript come from npm, into build/linters: Debian's ESLint cannot parse `?.` and `??`.
"""

import argparse
import concurrent.futures
import os
import re
import shutil
import subprocess
import sys
import tempfile
from typing import Callable, NamedTuple

from tidy import listed

LINTED = "87fdcb3d1f2d0b6e57db9fef4e5a8d2c91fb5809"  # a commit whose files have all passed; move it forward with each release
HERE = os.path.dirname(os.path.abspath(__file__))
SOURCE = os.path.dirname(os.path.dirname(HERE))
NPM_FOLDER = os.path.join(SOURCE, "build", "linters")
NPM_PROGRAMS = os.path.join(NPM_FOLDER, "node_modules", ".bin", "")
PROGRESS = r"(?m)^\[\d+/\d+\] Processing file .*\n"  # clang-tidy prints it despite --quiet
WITHOUT_HEADERS = ("tests/apps/tls/hiredis.c",)  # Debian 12's hiredis has no TLS; its test builds a newer one


def interpreter(path):
    with open(path, "rb") as file:
        return file.readline(60).rstrip() if file.read(2) == b"#!" else b""


def is_c(path):
    return path.endswith((".c", ".h"))


def is_shell(path):
    return path.endswith(".sh") or interpreter(path).endswith(b"sh")


def is_python(path):
    return path.endswith(".py") or b"python" in interpreter(path)


def is_javascript(path):
    return path.endswith((".js", ".mjs")) or interpreter(path).endswith(b"node")


class Linter(NamedTuple):
    program: str
    takes: Callable  # whether it is for the file with this path
    flags: list = []  # before the paths
    last_flags: list = []  # after them
    batch: int = 1000  # files in one process: starting a linter takes longer than most files do

    def run(self, paths):
        """Returns its findings, or None."""
        done = subprocess.run([self.program, *self.flags, *paths, *self.last_flags], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace")
        return re.sub(PROGRESS, "", done.stdout) if done.returncode else None


STYLE = "--style=file:" + os.path.join(SOURCE, ".clang-format")
FORMAT = Linter("clang-format-22", is_c, [STYLE, "--dry-run", "--Werror"])  # other versions lay code out differently
# A header is compiled alone, like a source, so each finding is reported once, and none in an older header.
ANALYZER = Linter(
    "clang-tidy-22", lambda path: is_c(path) and path not in WITHOUT_HEADERS,
    ["--quiet", "--warnings-as-errors=*", "--config-file=" + os.path.join(SOURCE, ".clang-tidy"), "--header-filter=^$"],
    ["--", "-xc", "-std=c23", "-D_POSIX_C_SOURCE=200809L", "-fno-caret-diagnostics", "-I" + SOURCE, '-DDURAMEN_VERSION=""'], batch=1)
TIDY = ANALYZER._replace(flags=ANALYZER.flags + ["--checks=-clang-analyzer-*"], batch=25)
FLAKE8 = Linter("flake8", is_python, ["--config", os.path.join(SOURCE, ".flake8")])
LINTERS = (
    FORMAT,
    Linter("shellcheck", is_shell),
    FLAKE8,
    # Older files and installed libraries count as untyped, so that the verdict does not depend on them.
    Linter("mypy", lambda path: is_python(path) and not path.startswith("tests/"),
           ["--strict", "--no-site-packages", "--ignore-missing-imports",
            "--follow-imports=skip", "--scripts-are-modules", "--cache-dir=/dev/null"]),
    Linter(NPM_PROGRAMS + "eslint", is_javascript, ["--max-warnings=0", "--config", os.path.join(NPM_FOLDER, "eslint.config.mjs")]),
    Linter(NPM_PROGRAMS + "tsc", lambda path: path.startswith("web/") and path.endswith((".js", ".ts")),
           ["--checkJs", "--noEmit", "--strict", "--strictNullChecks", "false", "--useUnknownInCatchVariables", "false",
            "--target", "es2023", "--skipDefaultLibCheck", "--typeRoots", "web"]),
    TIDY,
)
FORMATTER = FORMAT._replace(flags=[STYLE, "-i"])
# clang-tidy's fixes would break the macros of a header.
FIXERS = (FORMATTER, TIDY._replace(takes=lambda path: TIDY.takes(path) and path.endswith(".c"), flags=TIDY.flags + ["--fix"]), FORMATTER)


def why_missing(program):
    """Returns None if the program is installed. Installs those that come from npm."""
    if not program.startswith(NPM_PROGRAMS):
        return None if shutil.which(program) else "it is not installed; run scripts/install-deps test"
    done = subprocess.run([os.path.join(SOURCE, "tests", "lib", "npm-install"), HERE, NPM_FOLDER], stdout=subprocess.PIPE, text=True)
    return done.stdout if done.returncode else None


def lint(linters, paths):
    """Returns (name of a linter, its findings) for each batch with findings, and for each linter that is needed but missing."""
    found, runs = [], []
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for linter in linters:
            name, taken = os.path.basename(linter.program), list(filter(linter.takes, paths))
            reason = why_missing(linter.program) if taken else None
            if reason is not None:
                found.append((name, reason))
                continue
            runs += [(name, pool.submit(linter.run, taken[i:i + linter.batch])) for i in range(0, len(taken), linter.batch)]
    return found + [(name, run.result()) for name, run in runs if run.result() is not None]


def new_files(among):
    with open(os.path.join(HERE, "older_files.txt"), encoding="utf-8") as file:
        older = set(file.read().split("\n"))
    prefixes = tuple(os.path.join(path, "") for path in among)
    return [path for path in listed(SOURCE) if path not in older and os.path.isfile(path) and
            os.path.join(os.getcwd(), path, "").startswith(prefixes)]


def linted_files():
    """Returns the files that are as in LINTED; none if git lacks that commit, or if the checks or exemptions have changed."""
    def names(*command):
        return set(subprocess.run(["git", *command, "--name-only", LINTED], capture_output=True, text=True,
                                  check=True).stdout.split("\n"))

    if subprocess.run(["git", "cat-file", "-e", LINTED], capture_output=True).returncode != 0:
        return set()
    same = names("ls-tree", "-r") - names("diff", "--no-renames")
    return same if {".clang-format", ".clang-tidy", ".flake8", "tests/tidy/older_files.txt"} <= same else set()


# path: its text, the one linter that must object, and a part of that finding
PLANTED = {
    "format.c": ("int  two_spaces;\n", "clang-format-22", "clang-format-violations"),
    "names.c": ("int add(int a, int b);\n\nint add(int a, int c)\n{\n    return a + c;\n}\n", "clang-tidy-22", "parameter-name"),
    "macro.h": ("#define TWICE(a) a * 2\n", "clang-tidy-22", "macro-parentheses"),
    "inline.h": ("static inline double half(int a)\n{\n    return 1.0 + a / 2;\n}\n", "clang-tidy-22", "integer-division"),
    "quotes.sh": ("#!/bin/sh\nls $1\n", "shellcheck", "SC2086"),
    "unused.py": ("import os\n", "flake8", "F401"),
    "scripts/returns.py": ("def add(number: int) -> str:\n    return number\n", "mypy", "return-value"),
    "web/equal.js": ("export const empty = document.title == '';\n", "eslint", "eqeqeq"),
    "tests/program": ("#!/usr/bin/env node\nprocess.exit(code);\n", "eslint", "'code' is not defined"),
    "web/wrong.js": ("/** @param {number} size */\nexport const length = (size) => size.length;\n", "tsc", "TS2339"),
    "web/untyped.js": ("export const same = (value) => value;\n", "tsc", "TS7006"),
}


def self_test():
    """A missing linter comes first: it must be reported, and must not hide the others."""
    with tempfile.TemporaryDirectory() as root:
        os.chdir(root)
        for path, (text, _, _) in PLANTED.items():
            os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
            with open(path, "w", encoding="utf-8") as file:
                file.write(text)
        found = dict(lint((Linter("absent-linter", is_c), *LINTERS), list(PLANTED)))
    wrong = ["%s: expected %s, from %s alone" % (path, part, linter) for path, (_, linter, part) in PLANTED.items()
             if [name for name in found if path in found[name]] != [linter] or part not in found[linter]]
    if "absent-linter" not in found:
        wrong.append("a missing linter was not reported")
    if wrong:
        print(*wrong, *("%s:\n%s" % one for one in found.items()), sep="\n")
    return 1 if wrong else 0


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("paths", nargs="*", type=os.path.realpath)
    parser.add_argument("--slice", nargs=2, type=int, default=(1, 1), metavar=("K", "N"))
    for flag in "--fix", "--analyze", "--self-test":
        parser.add_argument(flag, action="store_true")
    options = parser.parse_args()
    if options.self_test:
        return self_test()
    for path in options.paths:
        if not os.path.exists(path):
            parser.error("%s does not exist" % path)
    os.chdir(SOURCE)
    linted = set() if options.paths else linted_files()

    def for_changed(linter):
        return linter._replace(takes=lambda path: path not in linted and linter.takes(path))

    linters = [ANALYZER] if options.analyze else [for_changed(one) if one in (FORMAT, FLAKE8, TIDY) else one for one in LINTERS]
    paths = [path for path in new_files(options.paths or [os.getcwd()]) if any(linter.takes(path) for linter in linters)]
    paths = paths[options.slice[0] - 1::options.slice[1]]
    for fixer in FIXERS if options.fix else ():
        lint([fixer], paths)
    found = lint(linters, paths)
    for name, findings in found:
        print("%s:\n%s" % (name, findings))
    print("%d new files, %s" % (len(paths), "failed: " + " ".join(dict(found)) if found else "no findings"))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
