#!/usr/bin/env python3
"""Each suite of scripts/benchmark measures a row, briefly, under the name that it has had in earlier releases.

No speed is judged. Debian's Redis stands in for Valkey.
"""

import os
import re
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "blackbox"))
from lib import DURAMEN, SOURCE, check, labels, main, skip  # noqa: E402
from released import PREVIOUS, released  # noqa: E402

TEST_LABELS = ["long", "serial", "disk"]

DISK = os.environ.get("TMPDIR", "/var/tmp")  # the scripts refuse a tmpfs, which /tmp often is
TWO_RATES = r".* [1-9][\d,]*/s .* [1-9][\d,]*/s"


def check_measures(script: str, result: str, *flags: str) -> None:
    name, *suite = script.split()
    command = [os.path.join(SOURCE, "scripts", name), *suite, "--rounds", "1", "--seconds", "0.5", "--dir", DISK, *flags]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    check(done.returncode == 0 and "not measured" not in done.stdout, script, done.stdout, done.stderr)
    check(re.search(result, done.stdout), "no result", done.stdout)


def test_peers() -> None:
    check_measures("bench-peers", "set-1" + TWO_RATES, "--program", DURAMEN, "--quick", "--only", "set-1")


def test_cluster() -> None:
    check_measures("bench-cluster", r"join .*\d s .*\d s", "--program", DURAMEN, "--only", "join", "--sync-keys", "2000")


def test_tls() -> None:
    check_measures("bench-tls", "valkey" + TWO_RATES, "--program", DURAMEN, "--valkey", "redis-server", "valkey")


def test_programs() -> None:
    check_measures("bench-programs", "xadd" + TWO_RATES, "--program", DURAMEN, "--valkey", "redis-server", "xadd")


def test_sweep() -> None:
    check_measures("benchmark sweep", r"(?s)hset-40 .* µs, \d+ B .* µs, \d+ B .*geometric mean of 4 ratios", "--program", DURAMEN,
                   "--valkey", "redis-server", "hset")


def test_versions() -> None:
    check_measures("bench-versions", "set-1" + TWO_RATES, DURAMEN, "--after", DURAMEN, "--keys", "2000", "--only", "set-1")


def test_eviction() -> None:
    check_measures("compare-eviction", r"three nodes +\d+\.\d% +\d+\.\d%", "--program", DURAMEN, "--peer", "redis-server",
                   "--requests", "20000", "allkeys-lru")


@labels("two_cpus")
def test_a_short_soak() -> None:
    """Its verdict on growth is not judged: windows of ten seconds say nothing about that."""
    if os.geteuid() != 0:
        skip("memory limits need root")
    with tempfile.TemporaryDirectory(dir=DISK) as folder:
        done = subprocess.run([os.path.join(SOURCE, "scripts", "soak"), "--minutes", "1", "--gigabytes", "0.02", "--rate", "200",
                               "--program", DURAMEN, "--previous", released(PREVIOUS), "--dir", folder, "--chart", folder + "/chart.svg"],
                              capture_output=True, text=True, check=False)
        check("are all there" in done.stdout and (done.returncode == 0 or "a measure grew" in done.stdout), done.stdout, done.stderr)
        check("the defaults of %s CPUs" % os.environ["DURAMEN_CPUS"] in done.stdout, done.stdout)
        check(os.path.getsize(folder + "/chart.svg") > 0)


if __name__ == "__main__":
    main()
