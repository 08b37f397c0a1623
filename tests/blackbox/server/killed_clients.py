#!/usr/bin/env python3
"""A killed client is gone for the next command, although an I/O thread closes its socket only later."""

import os
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Node, check, main  # noqa: E402


def test_info_counts_no_killed_client() -> None:
    with Node() as node, node.client() as admin:
        for _ in range(3):
            others = [node.client() for _ in range(4)]
            for client in others:
                client.must("PING")
            before, killed, after = admin.must_all([("INFO", "clients"), ("CLIENT", "KILL", "SKIPME", "yes"), ("INFO", "clients")])
            check(b"connected_clients:5\r\n" in before and killed == 4 and b"connected_clients:1\r\n" in after, before, killed, after)
            check(all(client.closed_by_server() for client in others))


main()
