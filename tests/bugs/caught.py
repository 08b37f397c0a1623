"""Remembers which planted bugs were caught, so that the long run judges a bug again only if the bug, one of its functions
or its check has changed. The file has one fingerprint a line, and is only appended to."""

import glob
import hashlib
import os

import planted


def _files_of_check(source: str, check: str) -> list[str]:
    kind, program = (check.split(" ") + [""])[:2]
    if kind == "blackbox":
        return [os.path.join(source, "tests", "blackbox", program)]
    if kind == "sim":
        return sorted(glob.glob(os.path.join(source, "sim", "*.[ch]")))
    path = os.path.join(source, "tests" if kind == "unit" else "", program)
    # a program without a source of its name is made of its folder's
    return glob.glob(path + ".c") or sorted(glob.glob(os.path.join(os.path.dirname(path), "*.c")))


class Caught:
    def __init__(self, path: str, source: str) -> None:
        self.path, self.source = path, source
        self.functions = planted.read_functions(source)
        with open(path, "a+", encoding="ascii") as file:
            file.seek(0)
            self.known = set(file.read().split())

    def _fingerprint(self, bug: planted.Bug) -> str:
        texts = [str(bug.number), bug.check]
        for place in bug.places:
            texts += place.right + place.wrong
            texts += [line for function, _, _ in planted.find_place(place, self.functions) for line in function.lines]
        for path in filter(os.path.isfile, _files_of_check(self.source, bug.check)):
            with open(path, encoding="utf-8") as file:
                texts.append(file.read())
        return hashlib.sha256("\n".join(texts).encode()).hexdigest()[:24]

    def __contains__(self, bug: planted.Bug) -> bool:
        return self._fingerprint(bug) in self.known

    def add(self, bug: planted.Bug) -> None:
        with open(self.path, "a", encoding="ascii") as file:
            print(self._fingerprint(bug), file=file)
