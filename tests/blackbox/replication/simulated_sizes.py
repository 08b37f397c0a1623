#!/usr/bin/env python3
"""The first seeds of the simulator's scenarios for large transactions, strings in pages and long commands."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import check, labels, main, run  # noqa: E402


def simulate(scenario, runs):
    result = run("sim", "--scenario", scenario, "--seed", 1, "--runs", runs)
    check(result.code == 0, result)


def test_large():
    simulate("large", 3)


def test_steady_large_transactions_do_not_stop_timeouts():
    result = run("sim", "--scenario", "restore", "--seed", 7509211, "--ticks", 600)
    check(result.code == 0, result)


@labels("long")
def test_busy():
    simulate("busy", 3)


if __name__ == "__main__":
    main()
