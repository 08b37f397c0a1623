#!/usr/bin/env python3
"""registry.py COMPILER: base/registry.h compiles as it is, and does not compile with a collision in any list."""

import os
import re
import subprocess
import sys

HEADER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "base", "registry.h")

RULES, META = "COPY, COPY, SKIP, STAY, KEEP, SKIP, 7", "META, COPY, SKIP, 7"
# For each list: an entry that is free (None if the list has no gaps), and entries that collide.
LISTS = {
    "RECORDS": (f"SHARED(NEW, 1035, {RULES})",
                [*(f"SHARED(NEW, {number}, {RULES})" for number in (1034, 3071, 1023, 65535)), f"OWNED(NEW, 6145, {RULES})"]),
    "META_KEYS": (f"KEY(NEW, new, {META})", [f"KEY(NEW, users, {META})", f"PREFIX(NEW, quota, {META})"]),
    "WIRE_TYPES": (None, ["ONE(NEW, 30)", "ONE(NEW, 0)", "ONE(NEW, 1000)"]),
    "TELL_WORDS": ("ONE(NEW, 127)", ["ONE(NEW, 65)", "ONE(NEW, 63)", "ONE(NEW, 255)", "ONE(NEW, 256)"]),
    "REQUEST_KINDS": (None, ["ONE(NEW, 7)", "ONE(NEW, 0)", "ONE(NEW, 255)"]),
    "REPLY_NOTES": ("ONE(NEW, 'z')", ["ONE(NEW, '@')", "ONE(NEW, '+')"]),
}


def errors(text):
    done = subprocess.run([sys.argv[1], "-std=gnu23", "-fsyntax-only", "-x", "c", "-"], input=text, text=True,
                          stderr=subprocess.PIPE, env=dict(os.environ, LC_ALL="C"))
    return done.stderr if done.returncode != 0 else ""


def with_entry(text, name, entry):
    return re.sub(r"(#define REGISTRY_%s\(.*?\))" % name, r"\1 " + entry, text)


def main():
    with open(HEADER, encoding="utf-8") as file:
        text = file.read()
    assert errors(text) == ""
    assert set(re.findall(r"#define REGISTRY_(\w+)\((?:ONE|KEY|SHARED)", text)) == set(LISTS), "a list has no test"
    for name, (free, collisions) in LISTS.items():
        assert free is None or errors(with_entry(text, name, free)) == "", (name, free)
        for entry in collisions:
            found = errors(with_entry(text, name, entry))
            assert re.search("duplicate|redeclaration|redefinition", found), (name, entry, found)


if __name__ == "__main__":
    main()
