"""Runs a script's test functions, and decides whether each has passed, failed, was skipped or was slow.

A function fails if it raises, if one of its threads raises, or if fail_later() was called, which no `except` of the test
can undo. It is slow if in_time() has noted a missed bound and nothing else is wrong. Tests import these names from lib.
"""

import json
import os
import sys
import threading
import time
import traceback
from typing import Callable, NoReturn

EXIT_SLOW, EXIT_SKIPPED = 75, 77
# tests/run.py reads one line of JSON for each function from this file. A script that the test starts must not write there.
_REPORT = os.environ.pop("TEST_REPORT", None)

_failures: list[str] = []
_missed_bounds: list[str] = []
_skips: list[str] = []
_labels: dict[Callable | None, tuple[str, ...]] = {}
_running: Callable | None = None


class CheckFailed(Exception):
    pass


def labels(*names: str) -> Callable:
    """Says how and in which runs a test function runs. tests/catalog.py lists the labels, and reads them from the source."""
    def label(function: Callable) -> Callable:
        _labels[function] = names
        return function
    return label


def has_label(name: str) -> bool:
    """Of the running test function, or of its script."""
    return name in (*_labels.get(_running, ()), *getattr(sys.modules["__main__"], "TEST_LABELS", ()))


def skip_part(reason: str) -> None:
    """The test goes on without some of its checks, and counts as skipped unless it fails. A call before main() applies
    to all tests of the script."""
    print("skipped: " + reason, flush=True)
    _skips.append(reason)


def skip(reason: str) -> NoReturn:
    """Ends a test that cannot run here. A call before main() ends the script."""
    skip_part(reason)
    sys.exit(EXIT_SKIPPED)


def fail_later(reason: str) -> None:
    """Makes the running test fail when it ends. Any thread may call this."""
    _failures.append(reason)


def in_time(condition: object, message: object, *details: object) -> None:
    """Checks a measured time or rate, or that a fault came at the intended moment. A busy machine may spoil either, so a
    test that misses only such a bound is repeated once, alone. The test goes on after a miss: a wrong value that it
    finds later in the same try is final. Never use this for a reply or a value."""
    if not condition:
        _missed_bounds.append(" ".join([str(message), *map(repr, details)]))


def _run_one(function: Callable, clean_up: Callable[[bool], None]) -> tuple[str, list[str]]:
    """Returns the verdict and its reasons."""
    global _running
    _running = function
    script_skips = len(_skips)
    try:
        function()
    except SystemExit as end:
        if end.code != EXIT_SKIPPED or len(_skips) == script_skips:
            raise
    except Exception as error:
        traceback.print_exc()
        _failures.append("%s: %s" % (type(error).__name__, error))
    clean_up(bool(_failures or _missed_bounds))
    found = (("failed", _failures[:3]), ("slow", _missed_bounds[:3]), ("skipped", _skips[:]))
    del _failures[:], _missed_bounds[:], _skips[script_skips:]
    return next((pair for pair in found if pair[1]), ("passed", []))


def run_functions(clean_up: Callable[[bool], None], files_used: Callable[[], list[str]]) -> int:
    """Runs the script's test_* functions, or those that the command line names, and returns the exit code. After each,
    clean_up() is told whether it has failed."""
    tests = {name: function for name, function in vars(sys.modules["__main__"]).items()
             if name.startswith("test_") and callable(function)}
    wanted = [name for name in sys.argv[1:] if name.startswith("test_")] or list(tests)
    if not wanted or not set(wanted) <= set(tests):
        print("no such test: %s" % ", ".join(sorted(set(wanted) - set(tests))))
        return 1
    threading.excepthook = _thread_failed
    verdicts = set()
    for name in wanted:
        began = time.monotonic()
        verdict, reasons = _run_one(tests[name], clean_up)
        seconds = time.monotonic() - began
        print("%-7s %s (%.1f s)" % (verdict, name, seconds), *reasons, sep="\n    ", flush=True)
        verdicts.add(verdict)
        if _REPORT:
            with open(_REPORT, "a", encoding="utf-8") as report:
                print(json.dumps([name, verdict, reasons, seconds, files_used()]), file=report)
    return 1 if "failed" in verdicts else EXIT_SLOW if "slow" in verdicts else EXIT_SKIPPED if "skipped" in verdicts else 0


def _thread_failed(failure: threading.ExceptHookArgs) -> None:
    threading.__excepthook__(failure)
    fail_later("a thread of the test ended with %r" % failure.exc_value)
