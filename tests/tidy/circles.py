#!/usr/bin/env python3
"""Circles among the product's sources: who includes whom, and who uses a name that another file defines.

    tests/tidy/circles.py             prints the circles; exit 1 if folders form one, or too many files of a folder
    tests/tidy/circles.py --edges F   also the uses that hold the circles of folder F together
    tests/tidy/circles.py --self-test plants one of each, and expects them to be found
"""

import os
import re
import sys

from tidy import folder_of, listed, without_comments

SOURCE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
FILES_MAX = 11

DECORATION = re.compile(r"(?:__attribute__\(\(.*?\)\)\)?|\[\[noreturn\]\]|_Noreturn|MUST_CHECK)\s+")
FUNCTION = re.compile(r"^(?!static|typedef)(?:[\w*][\w *]*[ *])?(\w+)\((?:[^;{}]*)\)\n\{", re.M)
VARIABLE = re.compile(r"^(?!static|typedef|extern)\w[\w *]*[ *](\w+)(?:\[\w*\])? =", re.M)
STATIC = re.compile(r"^static [^=(;{]*?(\w+)(?:\(|\[| =|;)", re.M)


def uses(texts):
    """{file: {other file: names}}: the names that a source takes from another, and the headers that it includes."""
    code = {path: DECORATION.sub("", without_comments(text)) for path, text in texts.items()}
    homes = {}
    for path, text in code.items():
        if path.endswith(".c"):
            for name in FUNCTION.findall(text) + VARIABLE.findall(text):
                homes.setdefault(name, set()).add(path)
    homes.pop("main", None)
    graph = {path: {} for path in texts}
    for path, text in code.items():
        for header in re.findall(r'^#include "([^"]+)"', texts[path], re.M):
            if header in texts:
                graph[path].setdefault(header, set()).add("#include")
        if path.endswith(".h"):  # what its inline functions call
            text = "".join(re.findall(r"^\{\n.*?^\}", text, re.M | re.S))
        for name in set(re.findall(r"(?<![\w.>])(?<!struct )(?<!enum )\w+", text)) - set(STATIC.findall(code[path])):
            if path not in homes.get(name, ()):
                for home in homes.get(name, ()):
                    graph[path].setdefault(home, set()).add(name)
    return graph


def circles(graph):
    """The sets of two or more of which each reaches every other."""
    reached = {}
    for start in graph:
        seen, todo = set(), list(graph[start])
        while todo:
            if (one := todo.pop()) not in seen:
                seen.add(one)
                todo += graph.get(one, ())
        reached[start] = seen
    found = {frozenset(other for other in reached[one] if one in reached.get(other, ())) for one in graph}
    return sorted((sorted(circle) for circle in found if len(circle) > 1), key=len, reverse=True)


def folder_circles(graph):
    folders = {}
    for path, used in graph.items():
        folders.setdefault(folder_of(path), set()).update(map(folder_of, used))
    return circles(folders)


def file_circles(graph):
    """Within each folder, by the names that sources use: headers close none."""
    return circles({path: [other for other in used if other.endswith(".c") and
                           folder_of(other) == folder_of(path)]
                    for path, used in graph.items() if path.endswith(".c")})


def self_test():
    def source(name, other):
        return "void %s(void)\n{\n    %s();\n}\n" % (name, other)
    count = FILES_MAX + 1
    texts = {"ring/f%d.c" % i: source("f%d" % i, "f%d" % ((i + 1) % count)) for i in range(count)}
    texts.update({"low/low.c": source("low", "high"), "low/low.h": "", "high/high.c": '#include "low/low.h"\n' +
                  source("high", "f1"), "apart/apart.c": "static " + source("low", "high")})
    graph = uses(texts)
    return 0 if folder_circles(graph) == [["high", "low"]] and list(map(len, file_circles(graph))) == [count] else 1


def main():
    if sys.argv[1:] == ["--self-test"]:
        return self_test()
    texts = {}
    for path in listed(SOURCE):
        if path.endswith((".c", ".h")) and not path.startswith("tests/") and os.path.exists(os.path.join(SOURCE, path)):
            with open(os.path.join(SOURCE, path), encoding="utf-8") as file:
                texts[path] = file.read()
    graph = uses(texts)
    of_folders, of_files = folder_circles(graph), file_circles(graph)
    for circle in of_folders:
        print("folders that need each other: " + " ".join(circle))
    for circle in of_files:
        print("%2d files of %s: %s" % (len(circle), folder_of(circle[0]), " ".join(map(os.path.basename, circle))))
    if sys.argv[1:2] == ["--edges"]:
        for circle in of_folders + of_files:
            for path, used in graph.items():
                for other, names in sorted(used.items()):
                    ends = {path, other} if circle in of_files else set(map(folder_of, (path, other)))
                    if folder_of(path) == sys.argv[2] and len(ends) == 2 and ends <= set(circle):
                        print("  %s -> %s: %s" % (path, other, " ".join(sorted(names))))
    return 1 if of_folders or any(len(circle) > FILES_MAX for circle in of_files) else 0


if __name__ == "__main__":
    sys.exit(main())
