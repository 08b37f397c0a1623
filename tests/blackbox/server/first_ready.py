#!/usr/bin/env python3
"""A new node serves as soon as its data directory is created."""

import datetime
import os
import re
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, in_time, main  # noqa: E402


def test_a_founder_does_not_wait_for_its_next_announcement() -> None:
    """Announcements are a second apart."""
    with Node() as node:
        created, ready = (datetime.datetime.fromisoformat(re.findall(f'time=(\\S+)Z .*msg="{message}"', node.stderr())[0])
                          for message in ("created a new store", "process privileges"))
    in_time((ready - created).total_seconds() < 0.9, "the first start waited for", str(ready - created))


main()
