#!/usr/bin/env python3
"""Each scripts/bench-* measures a row, briefly. They share their code for starting servers, so a change to one can break another.

No speed is judged. Debian's Redis stands in for Valkey.
"""

import os
import re
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "blackbox"))
from lib import DURAMEN, SOURCE, check, main, temp_folder  # noqa: E402


def check_measures(script: str, result: str, *flags: str) -> None:
    command = [os.path.join(SOURCE, "scripts", script), "--rounds", "1", "--seconds", "0.5", "--dir", temp_folder(), *flags]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    check(done.returncode == 0 and "not measured" not in done.stdout, script, done.stdout, done.stderr)
    check(re.search(result, done.stdout), "no result", done.stdout)


def test_peers() -> None:
    check_measures("bench-peers", r"set-1 .*\d/s .*\d/s", "--program", DURAMEN, "--quick", "--only", "set-1")


def test_cluster() -> None:
    check_measures("bench-cluster", r"join .*\d s .*\d s", "--program", DURAMEN, "--only", "join", "--sync-keys", "2000")


def test_tls() -> None:
    check_measures("bench-tls", r"valkey .*\d/s .*\d/s", "--program", DURAMEN, "--valkey", "redis-server", "valkey")


def test_programs() -> None:
    check_measures("bench-programs", r"xadd .*\d/s .*\d/s", "--program", DURAMEN, "--valkey", "redis-server", "xadd")


def test_versions() -> None:
    check_measures("bench-versions", r"set-1 .*\d/s .*\d/s", DURAMEN, "--after", DURAMEN, "--keys", "2000", "--only", "set-1")


if __name__ == "__main__":
    main()
