"""The planted bugs: reads them, finds their places in the sources, and makes a copy of the sources that has them all.

A file of the bank (tests/bugs/*.txt) looks like a diff without line numbers:

    7: the checksum of a stored value is not looked at
    by unit storage/test_kv_value
    in kv_value_decode
    -    if (crc != load_u32(stored.at + CRC)) return ERR_CORRUPT;

The number and what is wrong; the check that must fail; and for each place the function, wherever it stands, with the
lines that it has (" " and "-") and those of the mistake (" " and "+"). White space does not matter.
"""

import glob
import os
import re

FOLDERS = ("base", "tls", "wal", "storage", "cluster", "types", "resp", "exec", "modules", "commands", "server",
           "cli", "sim")
CHOICE = "base/check.c"  # has the number of the bug that was chosen: it is linked into every program


class Place:
    """What one bug changes in one spot of one function."""

    def __init__(self, function):
        self.function, self.right, self.wrong = function, [], []


class Bug:
    def __init__(self, number, what, room):
        self.number, self.what, self.room, self.check, self.places = number, what, room, "", []


class Function:
    """The lines `first` to `end` of a file, without the braces around them."""

    def __init__(self, name, path, lines, first, end):
        self.name, self.path, self.first, self.end = name, path, first, end
        self.lines = lines[first:end]


def read_bugs(folder):
    """All bugs by their numbers, in the order of the files."""
    bugs = {}
    for path in sorted(glob.glob(os.path.join(folder, "**", "*.txt"), recursive=True)):
        bug = None
        with open(path, encoding="utf-8") as file:
            for at, line in enumerate(file.read().split("\n"), 1):
                start = re.match(r"(\d+): (.+)", line)
                if start:
                    bug = Bug(int(start.group(1)), start.group(2), os.path.relpath(path, folder)[:-4])
                    if bug.number in bugs:
                        raise ValueError("%s:%d: there is another bug %d" % (path, at, bug.number))
                    bugs[bug.number] = bug
                elif line == "" or line.startswith("#"):
                    continue
                elif bug and line.startswith("by "):
                    bug.check = line[3:]
                elif bug and line.startswith("in "):
                    bug.places.append(Place(line[3:]))
                elif bug and bug.places and line[0] in " +-":
                    if line[0] != "+":
                        bug.places[-1].right.append(line[1:])
                    if line[0] != "-":
                        bug.places[-1].wrong.append(line[1:])
                else:
                    raise ValueError("%s:%d: neither a bug, nor its check, nor a place: %s" % (path, at, line))
    return bugs


def name_of(lines, brace):
    """The name of the function whose body begins at this line: what stands before its parameters."""
    depth, signature = 0, ""
    for at in range(brace - 1, -1, -1):
        signature = lines[at] + " " + signature
        depth += lines[at].count(")") - lines[at].count("(")
        if depth == 0:
            break
    depth = 0
    for at in range(len(signature) - 1, -1, -1):
        depth += {")": 1, "(": -1}.get(signature[at], 0)
        if signature[at] == "(" and depth == 0:
            return re.search(r"(\w*)\s*$", signature[:at]).group(1)
    return ""


def functions_of(path, text):
    """The functions of a source. Their outer braces, and no others, stand alone at the beginning of a line."""
    lines, first = text.split("\n"), None
    for at, line in enumerate(lines):
        if line == "{":
            first = at + 1
        elif line == "}" and first is not None:
            yield Function(name_of(lines, first - 1), path, lines, first, at)
            first = None


def read_functions(source):
    """The functions of all sources and headers by their names."""
    by_name = {}
    for folder in FOLDERS:
        for path in sorted(glob.glob(os.path.join(source, folder, "**", "*.[ch]"), recursive=True)):
            with open(path, encoding="utf-8") as file:
                for function in functions_of(os.path.relpath(path, source), file.read()):
                    by_name.setdefault(function.name, []).append(function)
    return by_name


def squeeze(text):
    return "".join(text.split())


def find_lines(lines, wanted):
    """Where the wanted lines stand, as pairs of begin and end."""
    have, want = [squeeze(line) for line in lines], squeeze("".join(wanted))
    for begin, line in enumerate(have):
        end, seen = begin, ""
        while line and end < len(have) and len(seen) < len(want):
            seen += have[end]
            end += 1
        if seen and seen == want:
            yield begin, end


def find_place(place, by_name):
    """Every function and pair of lines that the place could mean; there should be one."""
    return [(function, begin, end) for function in by_name.get(place.function, ())
            for begin, end in find_lines(function.lines, place.right)]


def fault_of(place, by_name):
    """Why this is not one place in the sources; None if it is."""
    if place.function not in by_name:
        return "there is no function %s" % place.function
    if squeeze("".join(place.right)) == squeeze("".join(place.wrong)):
        return "nothing is wrong in %s" % place.function
    count = len(find_place(place, by_name))
    if count == 1:
        return None
    return "%s has these lines %s:\n%s" % (
        place.function, "%d times" % count if count else "no more", "\n".join(place.right))


def misplaced(bugs, by_name):
    """A sentence for each bug that does not fit the sources, by its number."""
    sentences = {}
    for number, bug in bugs.items():
        faults = [fault_of(place, by_name) for place in bug.places] or ["it has no place in the sources"]
        if any(faults):
            sentences[number] = "%d: %s" % (number, "\n".join(filter(None, faults)))
    return sentences


def body(function, changes):
    """The function's body with the changes made; each variant has its labels for itself."""
    lines = list(function.lines)
    for begin, end, wrong in sorted(changes, reverse=True):
        lines[begin:end] = wrong
    labels = {match.group(1) for match in (re.match(r"\s*(\w+):$", line) for line in lines) if match} - {"default"}
    declared = ["__label__ %s;" % ", ".join(sorted(labels))] if labels else []
    return declared + ['#line %d "%s"' % (function.first + 1, function.path)] + lines


def with_bugs(function, by_bug):
    """The body of a function that is right unless one of its bugs was chosen."""
    lines = []
    for number, changes in sorted(by_bug.items()):
        lines += ["if (planted_bug == %d) {" % number] + body(function, changes) + ["} else"]
    return lines + ["{"] + body(function, ()) + ["}", "#line %d" % (function.end + 1)]


def plant(source, bugs):
    """The text of each source that is not as it was, by its path. Every bug has its places."""
    by_name, by_path = read_functions(source), {}
    for bug in bugs.values():
        for place in bug.places:
            (function, begin, end), = find_place(place, by_name)
            changed = by_path.setdefault(function.path, {}).setdefault(function.first, (function, {}))[1]
            changed.setdefault(bug.number, []).append((begin, end, place.wrong))
    texts = {}
    for path, changed in by_path.items():
        with open(os.path.join(source, path), encoding="utf-8") as file:
            lines = file.read().split("\n")
        for first, (function, by_bug) in sorted(changed.items(), reverse=True):
            lines[first:function.end] = with_bugs(function, by_bug)
        texts[path] = "\n".join(["extern int planted_bug;", '#line 1 "%s"' % path] + lines)
    if CHOICE not in texts:
        with open(os.path.join(source, CHOICE), encoding="utf-8") as file:
            texts[CHOICE] = file.read()
    texts[CHOICE] += '#include "tests/bugs/choose.c"\n'
    return texts


def lay(path, text, target):
    """A file with this text or, without one, a link; what is so already stays as it is, and so does what was built."""
    if text is None:
        if os.path.islink(path) and os.readlink(path) == target:
            return
    elif os.path.isfile(path) and not os.path.islink(path):
        with open(path, encoding="utf-8") as file:
            if file.read() == text:
                return
    if os.path.lexists(path):
        os.unlink(path)
    if text is None:
        os.symlink(target, path)
        return
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)


def copy_sources(source, copy, bugs):
    """A source tree with all bugs. What has none is linked, so that a build notices every later change."""
    texts, wanted = plant(source, bugs), set()
    os.makedirs(copy, exist_ok=True)
    for name in os.listdir(source):
        if name not in FOLDERS and not name.startswith((".", "build")):
            lay(os.path.join(copy, name), None, os.path.join(source, name))
    for top in FOLDERS:
        for folder, _, files in os.walk(os.path.join(source, top)):
            os.makedirs(os.path.join(copy, os.path.relpath(folder, source)), exist_ok=True)
            for name in files:
                path = os.path.relpath(os.path.join(folder, name), source)
                lay(os.path.join(copy, path), texts.get(path), os.path.join(source, path))
                wanted.add(path)
        for folder, _, files in os.walk(os.path.join(copy, top)):
            for name in files:
                if os.path.relpath(os.path.join(folder, name), copy) not in wanted:
                    os.unlink(os.path.join(folder, name))
