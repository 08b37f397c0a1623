"""The programs of earlier releases, which tests/releases.py builds."""

import os
import sys

from verdict import skip

sys.path.append(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from releases import PREVIOUS, V0_1, V0_2, V0_5, V0_7, V0_8, V0_9, obstacle, program  # noqa: E402, F401


def released(commit: str) -> str:
    """Returns the path of the release's program, or skips the test."""
    if not os.path.exists(program(commit)):
        skip(obstacle(commit) or f"release {commit[:8]} is not built: run tests/releases.py")
    return program(commit)
