"""Limits on memory and disk for servers, with either version of cgroups."""

import contextlib
import os
from collections.abc import Iterator


def write_to(path: str, value: object) -> None:
    with open(path, "w", encoding="ascii") as file:
        file.write(str(value))


def group_of(pid: int, controller: str) -> str:
    """`controller` has its name of version 1."""
    with open(f"/proc/{pid}/cgroup", encoding="ascii") as file:
        groups = dict(line.strip().split(":", 2)[1:] for line in file)
    return "/sys/fs/cgroup" + (f"/{controller}{groups[controller]}" if controller in groups else groups.get("", ""))


def own_group() -> str:
    return group_of(os.getpid(), "memory")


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


@contextlib.contextmanager
def limited_disk(pid: int, device: str, iops: int, bandwidth: int) -> Iterator[None]:
    """Limits reads and writes, each by itself, of a process that is alone in a memory_group(). `device` is major:minor of a
    whole disk. Version 1 does not limit the kernel's background writeback. OSError: that is not allowed."""
    home = group_of(pid, "blkio")
    if os.path.exists(path := f"{home}/io.max"):
        write_to(path, f"{device} riops={iops} wiops={iops} rbps={bandwidth} wbps={bandwidth}")
        try:
            yield
        finally:
            write_to(path, f"{device} riops=max wiops=max rbps=max wbps=max")
        return
    if not home.startswith("/sys/fs/cgroup/blkio/"):
        raise FileNotFoundError(f"{path} does not exist")
    group = f"{home}/bench-disk.{pid}"
    os.mkdir(group)
    try:
        for name, limit in (("read_iops", iops), ("write_iops", iops), ("read_bps", bandwidth), ("write_bps", bandwidth)):
            write_to(f"{group}/blkio.throttle.{name}_device", f"{device} {limit}")
        write_to(f"{group}/cgroup.procs", pid)
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            write_to(f"{home}/cgroup.procs", pid)
        os.rmdir(group)
