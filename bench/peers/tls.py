"""Measures what TLS and users cost, beside Valkey with TLS.

Each row starts new servers and runs its loads one after the other, round by round. Servers have the first core, and the
load the last. The note says how busy both were: a load at 100 % of its core hides what the server could do.
"""

import os
import subprocess
from collections.abc import Iterator
from typing import Any

from bench.runner.client import ask
from bench.runner.lab import free_port, wait_until_calm
from bench.runner.main import Suite
from bench.runner.table import Row, count, median

KEYS = ["--keys", "100k"]
GET = ["--workload", "get", "--clients", "50", "--pipeline", "16"]
SET = ["--workload", "set", "--clients", "50"]
USERS, PATTERNS = 1000, 10
PASSWORD = "measured"
Results = list[dict[str, Any]]


def over_tls(lab: Any, port: int) -> list[str]:
    return [f"127.0.0.1:{port}", "--tls", "--ca", lab.path("tls/ca.crt")]


def start_duramen(lab: Any, name: str) -> tuple[list[str], list[str]]:
    """A node with keys. Returns how the bench reaches it without TLS, and with it."""
    port = free_port()
    _, address, http, _ = lab.start_duramen(name, "--tls-listen", f"127.0.0.1:{port}", "--tls-cert", lab.path("tls/server.crt"),
                                            "--tls-key", lab.path("tls/server.key"))
    lab.at_node(address, "--load-only", *KEYS)
    wait_until_calm(http)
    return [address], over_tls(lab, port)


def start_valkey(lab: Any) -> list[str]:
    port = free_port()
    _, address = lab.start_redis("valkey", "--tls-port", str(port), "--tls-cert-file", lab.path("tls/server.crt"),
                                 "--tls-key-file", lab.path("tls/server.key"), "--tls-auth-clients", "no", program=lab.options.valkey)
    lab.at_node(address, "--load-only", *KEYS)
    return over_tls(lab, port)


def measure(lab: Any, load: list[str], *targets: list[str]) -> list[Results]:
    results: list[Results] = [[] for _ in targets]
    for turn in range(lab.rounds):
        for target, each in list(zip(targets, results))[::-1 if turn % 2 else 1]:
            each.append(lab.at_node(*target, *load, *KEYS, "--seconds", lab.seconds, "--warmup", 0.5))
    return results


def row(name: str, what: str, results: list[Results], target: float) -> Any:
    ours, theirs = results

    def busy(who: str) -> str:
        return " and ".join(f"{median(each, lambda result: result['cpu_percent'][who]):.0f} %" for each in (ours, theirs))

    return Row(name, what, f"{count(median(ours))}/s", f"{count(median(theirs))}/s", median(ours) / median(theirs), target,
               note=f"server {busy('server')}, load {busy('self')}")


def get_rows(lab: Any) -> Iterator[Any]:
    plain, encrypted = start_duramen(lab, "get")
    yield row("get", "GET, pipeline 16, TLS against plain", measure(lab, GET, encrypted, plain), 0.65)


def valkey_rows(lab: Any) -> Iterator[Any]:
    valkey = start_valkey(lab)
    _, encrypted = start_duramen(lab, "against-valkey")
    yield row("valkey", "GET, pipeline 16, against Valkey, both with TLS", measure(lab, GET, encrypted, valkey), 1.0)


def set_rows(lab: Any) -> Iterator[Any]:
    plain, encrypted = start_duramen(lab, "set")
    yield row("set", "SET synced, 50 clients, TLS against plain", measure(lab, SET, encrypted, plain), 0.9)


def with_users(lab: Any, users: int, patterns: int) -> list[str]:
    """Only the last pattern of each user lets the bench's keys through."""
    plain, _ = start_duramen(lab, f"users-{users}-{patterns}")
    for user in range(users):
        others = [f"~tenant{user}:part{part}:*" for part in range(patterns - 1)]
        ask(plain[0], "ACL", "SETUSER", f"user{user}", "on", f">{PASSWORD}", *others, "~key:*", "+@read", "+info")
    return [*plain, "--user", "user", "--users", str(users), "--password", PASSWORD]


def user_rows(lab: Any) -> Iterator[Any]:
    many, one, default = measure(lab, GET, with_users(lab, USERS, PATTERNS), with_users(lab, 1, PATTERNS), start_duramen(lab, "default")[0])
    yield row("users", f"GET, pipeline 16, {count(USERS)} users of {PATTERNS} patterns against one such user", [many, one], 0.97)
    yield row("users", "the same against the default user, who may everything", [many, default], 0.97)


def before_row(lab: Any) -> None:
    lab.stop_shared()
    lab.pin = True
    if not os.path.exists(lab.path("tls")):
        subprocess.run([lab.program, "cert", "--dir", lab.path("tls")], check=True, stdout=subprocess.DEVNULL)


SUITE = Suite({"get": get_rows, "valkey": valkey_rows, "set": set_rows, "users": user_rows}, rounds=5, seconds=3,
              add_flags=lambda parser: parser.set_defaults(retries=1), before_row=before_row)
