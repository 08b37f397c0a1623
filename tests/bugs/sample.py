"""What `bank.py --sample` judges: some bugs of each folder, and some in functions that have changed since the last
release."""

import subprocess

import planted

OF_A_FOLDER = 1
CHANGED_MAX = 8  # or the default run would grow until the next release
# their checks wait for what does not come, or calculate for seconds
SLOW = {10, 12, 41, 105, 254, 518, 10222, 10306, 10310, 10312}


def git(source, *words):
    """What git says, or None: a source tree without its history is one, too."""
    try:
        done = subprocess.run(["git", "-C", source, *words], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    except OSError:
        return None
    return done.stdout.decode("utf-8", "replace") if done.returncode == 0 else None


def text_of(function):
    return function.name, planted.squeeze("".join(function.lines))


def changed_since(source, release, by_name):
    """The functions that are not in the release, wherever they stood there."""
    def differing(*options):
        return (git(source, "diff", "--name-only", "--no-renames", *options, release, "--", *planted.FOLDERS) or "").split()

    paths = set(differing())
    old = ["%s:%s" % (release, path) for path in differing("--diff-filter=a") if path.endswith((".c", ".h"))]
    before = {text_of(function) for function in planted.functions_of("", git(source, "show", *old) if old else "")}
    return {(function.path, function.first) for functions in by_name.values() for function in functions
            if function.path in paths and text_of(function) not in before}


def fixed(bugs):
    """Of each folder the same few, spread over its numbers: those of unit tests, which take a moment, if it has any."""
    numbers, chosen = {}, set()
    for number, bug in sorted(bugs.items()):
        if number not in SLOW:
            numbers.setdefault((bug.room, bug.check.split(" ")[0]), []).append(number)
    for room in {bug.room for bug in bugs.values()}:
        quick = numbers.get((room, "unit")) or numbers.get((room, "sim"), [])
        chosen.update(quick[::max(1, len(quick) // OF_A_FOLDER)][:OF_A_FOLDER])
    return chosen


def choose(source, bugs, release):
    """The numbers of the sample, and a sentence that tells what it is."""
    by_name = planted.read_functions(source)
    # a bug in a header would be missing from the objects that reuse-object takes
    bugs = {number: bug for number, bug in bugs.items()
            if not any(function.path.endswith(".h") for place in bug.places for function in by_name.get(place.function, ()))}
    chosen, told = fixed(bugs), "a sample of each folder"
    if git(source, "cat-file", "-e", release) is None:
        return chosen, told + "; git does not have the last release"
    changed = changed_since(source, release, by_name)
    new = {bug.number for bug in bugs.values() for place in bug.places
           if any((function.path, function.first) in changed for function in by_name.get(place.function, ()))}
    quick = sorted(number for number in new - SLOW if bugs[number].check.startswith("unit "))[-CHANGED_MAX:]
    return chosen | set(quick), "%s, and %d of the %d bugs in functions that have changed since %.8s" % (
        told, len(quick), len(new), release)
