"""The tables at the end of a run: where its time went, and the long run's verdicts."""

import collections
import textwrap
from typing import Iterator

import results
from catalog import BLOCKING, SUBJECTS, Test

SLOWEST = 30


def times(tests: list[tuple[Test, float]], build_seconds: dict[str, float]) -> Iterator[str]:
    """Tests overlap, so their sum is more than the run took. Only those that run alone count in full."""
    parts: dict[str, list[tuple[Test, float]]] = collections.defaultdict(list)
    for test, seconds in tests:
        parts["%s, %s" % (test.subject(), test.part)].append((test, seconds))
    rows = [(sum(seconds for _, seconds in part), sum(seconds for test, seconds in part if "serial" in test.labels), len(part), name)
            for name, part in parts.items()]
    yield "%8s %8s %6s  part" % ("seconds", "alone", "tests")
    yield from ("%8.0f %8.0f %6d  %s" % row for row in sorted(rows, reverse=True))
    yield from ("%8.0f %15s  the %s build" % (seconds, "", build) for build, seconds in build_seconds.items())
    yield "the slowest tests:"
    yield from ("%8.1f  %s" % (seconds, test) for test, seconds in sorted(tests, key=lambda one: -one[1])[:SLOWEST])


def failed_subjects(tests: list[Test], recorded: results.Results) -> set[str]:
    return {test.subject() for test in tests if recorded.state(str(test)) == results.FAILED}


def verdicts(tests: list[Test], recorded: results.Results, failed: set[str]) -> Iterator[str]:
    """`failed` has the subjects with a failed test or build."""
    states = {str(test): recorded.state(str(test)) for test in tests}
    for state in (results.SKIPPED, *results.OPEN, results.FAILED):
        if names := [name for name in states if states[name] == state]:
            yield textwrap.fill("%s (%d): %s" % (state, len(names), ", ".join(names)), 120, break_on_hyphens=False,
                                max_lines=4 if state in results.OPEN else 20)
    unfinished = set()
    for subject in SUBJECTS:
        count = collections.Counter(states[str(test)] for test in tests if test.subject() == subject)
        still_open = sum(count[state] for state in results.OPEN)
        if still_open:
            unfinished.add(subject)
        yield "%-13s %-10s %d passed, %d skipped, %d failed, %d still open" % (
            subject + ":", "FAILED" if subject in failed else "unfinished" if still_open else "passed",
            count[results.PASSED], count[results.SKIPPED], count[results.FAILED], still_open)
    if blocking := [subject for subject in BLOCKING if subject in failed]:
        yield "release: blocked by the " + " and the ".join(blocking)
    else:
        yield "release: " + ("not decided yet" if unfinished.intersection(BLOCKING) else "not blocked")
    if unfinished:
        yield "scripts/test --long goes on with the open tests"
