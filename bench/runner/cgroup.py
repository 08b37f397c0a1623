"""Memory limits for servers, with either version of cgroups."""

import contextlib
import os
from collections.abc import Iterator


def write_to(path: str, number: int) -> None:
    with open(path, "w", encoding="ascii") as file:
        file.write(str(number))


def own_group() -> str:
    with open("/proc/self/cgroup", encoding="ascii") as file:
        groups = dict(line.strip().split(":", 2)[1:] for line in file)
    return "/sys/fs/cgroup" + ("/memory" + groups["memory"] if "memory" in groups else groups[""])


@contextlib.contextmanager
def memory_group(name: str, memory: int) -> Iterator[str]:
    """Gives the path of a new cgroup, which must be empty again at the end. OSError: that is not allowed."""
    parent, limit = own_group(), "memory.limit_in_bytes"
    if not os.path.exists(f"{parent}/{limit}"):  # version 2 has no limits below a group with processes, except the root
        parent, limit = os.path.dirname(parent), "memory.max"
    group = f"{parent}/bench-{name}.{os.getpid()}"
    os.mkdir(group)
    try:
        write_to(f"{group}/{limit}", memory)
        yield group
    finally:
        os.rmdir(group)
