#!/usr/bin/env python3
"""Builds the programs of earlier releases from git into build/releases/, for the tests of upgrades.

    tests/releases.py    builds those that are not there yet

A release is left out if the clone lacks its commit, or the machine a library that only this release needs. The tests
that start it are then skipped.
"""

import os
import shutil
import subprocess
import sys
import tempfile

SOURCE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

V0_1 = "e319a48d4086dc944a581bb0814cad477d0f0b9d"
V0_2 = "53c43fb76fa84d0fe86ca41478323ca69fa4a9fa"
V0_5 = "ec1fe72e534a827fc0b9f0c534d268747c180183"  # the last version without session keys and without `top`
V0_7 = "09fd409bcd35b44cfa2c789c239aa0c0779aba46"
V0_8 = "e0e6b2232e3467314cf881dbfd466898bccd3172"
V0_9 = "05108da43a4fcedc198421963573c3d8356c487e"
PREVIOUS = V0_9

# For each release, the libraries that today's program no longer needs: pkg-config's names, and Debian's.
FORMER_LIBRARIES = {"libmicrohttpd": "libmicrohttpd-dev", "inih": "libinih-dev"}
RELEASES = {V0_9: {}, V0_8: {}, V0_7: {}, V0_5: {}, V0_2: FORMER_LIBRARIES, V0_1: FORMER_LIBRARIES}


def program(commit: str) -> str:
    """Returns the path that the release's program has once it is built."""
    return os.path.join(SOURCE, "build", "releases", commit[:8], "duramen")


def succeeds(*command: str) -> bool:
    return shutil.which(command[0]) is not None and subprocess.run(command, capture_output=True).returncode == 0


def obstacle(commit: str) -> str | None:
    """Returns why the release cannot be built here, or None if it can."""
    if not succeeds("git", "-C", SOURCE, "cat-file", "-e", commit):
        return f"release {commit[:8]} is not in the git history"
    missing = [package for name, package in RELEASES[commit].items() if not succeeds("pkg-config", "--exists", name)]
    return f"release {commit[:8]} needs {' and '.join(missing)}" if missing else None


def build(commit: str) -> None:
    """Only the previous release runs under load, so the others are not optimised."""
    folder = os.path.dirname(program(commit))
    os.makedirs(folder, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder) as scratch:
        for command in (
            ["git", "-C", SOURCE, "archive", "--output", f"{scratch}/source.tar", commit],
            ["tar", "-xf", "source.tar"],
            ["cmake", "-B", "build", "-G", "Ninja", "-DCMAKE_BUILD_TYPE=None", "-DDURAMEN_TESTS=OFF",
             "-DDURAMEN_CRITERION=OFF", "-DDURAMEN_BENCH_ROCKSDB=OFF",
             f"-DCMAKE_C_FLAGS=-w -O{int(commit == PREVIOUS)}"],
            ["cmake", "--build", "build", "--target", "duramen"],
        ):
            done = subprocess.run(command, cwd=scratch, capture_output=True, text=True)
            if done.returncode != 0:
                sys.exit(f"release {commit[:8]} does not build:\n{done.stdout}{done.stderr}")
        os.replace(f"{scratch}/build/duramen", program(commit))


def main() -> None:
    for commit in RELEASES:
        if os.path.exists(program(commit)):
            continue
        why = obstacle(commit)
        print(f"skipped: {why}" if why else f"building release {commit[:8]}", flush=True)
        if not why:
            build(commit)


if __name__ == "__main__":
    main()
