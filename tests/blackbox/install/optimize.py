#!/usr/bin/env python3
"""scripts/optimize, without a compiler: its load runs without an error, and a build goes on if it does not."""

import os
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import DURAMEN, check, main, temp_folder  # noqa: E402

TEST_LABELS = ["long"]


def optimize(program):
    """Returns what the script said. `echo` stands in for CMake."""
    build = temp_folder()
    open(build + "/CMakeCache.txt", "wb").close()
    os.symlink(program, build + "/duramen")
    done = subprocess.run([os.environ["SOURCE"] + "/scripts/optimize", build], env={**os.environ, "CMAKE": "echo"},
                          capture_output=True, text=True, timeout=600)
    check(done.returncode == 0 and done.stdout.count("--build") == 2, done)
    check(sorted(os.listdir(build)) == ["CMakeCache.txt", "duramen"], os.listdir(build))
    return done.stderr


def test_the_training_load_runs():
    said = optimize(DURAMEN)
    check(said == "", said)


def test_a_node_that_does_not_start_fails_no_build():
    check("building without a profile" in optimize("/bin/false"))


if __name__ == "__main__":
    main()
