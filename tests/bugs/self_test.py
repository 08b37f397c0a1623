"""Whether the bank notices what does not fit, and a planted bug is one: on sources of a few lines."""

import os
import subprocess
import tempfile
import unittest.mock

import planted
import sample
from caught import Caught

CHECK = "#include <stdlib.h>\n"
SOURCE = """\
#include <stdio.h>

static int least(int a, int b)
{
    int result = a;
    if (b < a) goto other;
    return result;
other:
    return b;
}

int main(void)
{
    printf("%d", least(2,
                     1));
    return 0;
}
"""
RIGHT = """\
1: it fits, however it is written
by x
in main
-    printf("%d", least(2, 1));
+    printf("%d", least(1, 2) + 6);
"""
SECOND = "2: a label\nby x\nin least\n-    if (b < a) goto other;\n"
WRONG = {
    "10: not there\nby x\nin least\n-    if (b > a) goto other;\n": "10: least has these lines no more",
    "11: there twice\nby x\nin twice\n-    x++;\n": "11: twice has these lines 2 times",
    "12: no such function\nby x\nin most\n-    x++;\n": "12: there is no function most",
    "13: a part of a line\nby x\nin least\n-    return\n": "13: least has these lines no more",
    "14: no mistake\nby x\nin least\n     return b;\n": "14: nothing is wrong in least",
    "15: no place\nby x\n": "15: it has no place",
}


def write(root, path, text):
    os.makedirs(os.path.dirname(os.path.join(root, path)), exist_ok=True)
    with open(os.path.join(root, path), "w", encoding="utf-8") as file:
        file.write(text)


def read(root):
    return planted.read_bugs(os.path.join(root, "tests", "bugs"))


def sentences(root):
    return list(planted.misplaced(read(root), planted.read_functions(root)).values())


def wrong_places(root):
    """What is said of places that do not fit, and of those that do."""
    write(root, "tests/bugs/wal.txt", RIGHT + SECOND + "".join(WRONG))
    said = sentences(root)
    for expected in WRONG.values():
        if not any(sentence.startswith(expected) for sentence in said):
            yield "not said: " + expected
    if len(said) != len(WRONG):
        yield "said of what fits: " + "\n".join(said)


def wrong_programs(root):
    """What a program with planted bugs prints, by the bug that was chosen."""
    write(root, "tests/bugs/wal.txt", RIGHT + SECOND)
    copy, program = os.path.join(root, "build", "source"), os.path.join(root, "program")
    planted.copy_sources(root, copy, read(root))
    subprocess.run(["cc", "-w", "-I", copy, "-o", program, copy + "/wal/one.c", copy + "/base/check.c"], check=True)
    for bug, expected in (("0", b"1"), ("1", b"7"), ("2", b"2")):
        printed = subprocess.run([program], env={"DURAMEN_BUG": bug}, stdout=subprocess.PIPE, check=True).stdout
        if printed != expected:
            yield "with bug %s the program printed %r" % (bug, printed)


def wrong_samples(root):
    """What else is in the sample when a function of two has changed since the release."""
    write(root, "tests/bugs/wal.txt", (RIGHT + SECOND).replace("by x", "by unit x"))
    for words in (["init", "-q"], ["add", "wal"], ["commit", "-q", "-m", "release"], ["tag", "v1"]):
        sample.git(root, "-c", "user.name=test", "-c", "user.email=test@localhost", *words)
    write(root, "wal/one.c", SOURCE.replace("int result = a;", "int result = b;"))
    with unittest.mock.patch.object(sample, "fixed", lambda bugs: set()):
        chosen, told = sample.choose(root, read(root), "v1")
    if chosen != {2}:
        yield "the sample has %s: %s" % (sorted(chosen), told)


def wrong_memory(root):
    """Which bugs are judged again after each change."""
    write(root, "tests/bugs/wal.txt", RIGHT.replace("by x", "by unit wal/test_one") + SECOND.replace("by x", "by blackbox two.py test_a"))
    for path, text, expected in (
            ("wal/one.c", SOURCE, [1, 2]), ("wal/one.c", "/* moved */\n" + SOURCE, []),
            ("wal/one.c", SOURCE.replace("return 0;", "return 1;"), [1]), ("tests/wal/test_one.c", "new", [1]),
            ("tests/wal/test_other.c", "new", []), ("tests/blackbox/two.py", "new", [2])):
        write(root, path, text)
        caught = Caught(os.path.join(root, "caught"), root)
        again = [bug for bug in read(root).values() if bug not in caught]
        if [bug.number for bug in again] != expected:
            yield "after a change of %s these bugs are judged again: %s" % (path, [bug.number for bug in again])
        for bug in again:
            caught.add(bug)


def wrong_leftovers(root, fails):
    """A check that crashes leaves its files behind, and the bank must remove them."""
    if not fails("sh -c 'mktemp > left; exit 1'", 1, root, 60):
        yield "a check that exits with 1 did not fail"
    with open(os.path.join(root, "left"), encoding="utf-8") as file:
        left = file.read().strip()
    if os.path.exists(left):
        os.unlink(left)
        yield "the files of a failed check were not removed"


def wrong_verdicts(root, judge):
    """Each check is a shell command, in which $n counts its runs."""
    checks = {
        "exit $DURAMEN_BUG": "caught",
        "true": "MISSED",
        "false": "the check fails without any bug",
        "test $n -le 2": "the check fails without any bug",  # it breaks by itself, in the bug's second try
        "test $n != 2 || exit 75": "MISSED",  # a busy machine, once
        "exit $((DURAMEN_BUG * 75))": "caught",
        "exit $((DURAMEN_BUG * 77))": "skipped",
    }
    for check, expected in checks.items():
        write(root, "runs", "")
        (_, verdict), = judge("sh -c 'echo >>runs; n=$(wc -l <runs); %s'" % check, [1], root)
        if verdict != expected:
            yield "the verdict on `%s` is: %s" % (check, verdict)


def self_test(choose, fails, judge):
    with tempfile.TemporaryDirectory() as root:
        write(root, "base/check.c", CHECK)
        write(root, "tests/bugs/choose.c", choose)
        write(root, "wal/one.c", SOURCE)
        write(root, "storage/two.c", "void twice(int x)\n{\n    x++;\n    x++;\n}\n")
        wrong = list(wrong_places(root)) + list(wrong_programs(root)) + list(wrong_samples(root))
        wrong += [*wrong_memory(root), *wrong_leftovers(root, fails), *wrong_verdicts(root, judge)]
    print("\n".join(wrong) or "the bank finds what does not fit")
    return 1 if wrong else 0
