#!/usr/bin/env python3
"""What a node shows of itself on its machine, such as iowait and audit records, and how it takes another LMDB."""

import ctypes
import errno
import os
import pathlib
import re
import struct
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import DURAMEN, EXIT_USAGE, Node, check, eventually, main, run, skip, temp_folder  # noqa: E402

LMDB_1_0 = 'char *mdb_version(int *major, int *minor, int *patch) { *major = 1, *minor = 0, *patch = 1; return "LMDB 1.0.1"; }'


def preloading(source: str) -> dict[str, str]:
    library = temp_folder() + "/front.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-", "-o", library], input=source, text=True, check=True)
    return {"LD_PRELOAD": library}


def test_no_function_replaces_one_of_a_library() -> None:
    """The linker exports a function of the program only if a shared library has or calls one of that name."""
    lines = subprocess.run(["nm", "--dynamic", "--defined-only", DURAMEN], capture_output=True, text=True, check=True).stdout
    exported = set(re.findall(r" T ([a-z]\w*)$", lines, re.M))  # the hooks of sanitizers begin with _
    check(exported == {"getaddrinfo"}, "only base/getaddrinfo.c means to replace a function; rename the others:", exported)


def test_an_idle_node_shows_no_iowait() -> None:
    """Linux counts iowait only for the whole machine, so this applies its rule to the system call of each thread: a
    wait in io_uring_enter() counts, unless it has a flag."""
    io_uring_enter, no_iowait = "426", 1 << 7
    if [int(part) for part in re.findall(r"\d+", os.uname().release)[:2]] < [6, 15]:
        skip("the flag needs Linux 6.15")

    def waits_of_all_rings() -> list[int] | None:
        calls = [path.read_text().split() for path in pathlib.Path("/proc/%d/task" % node.pid).glob("*/syscall")]
        flags = [int(call[4], 16) for call in calls if call[0] == io_uring_enter and int(call[3], 16) > 0]  # awaited completions
        return flags if len(flags) == 4 else None

    with Node(args=["--io-threads", 3]) as node:
        if "io=uring" not in node.stderr():
            skip("this system has no io_uring")
        waits = eventually(waits_of_all_rings, what="the main thread and the I/O threads sleep")
        check(all(flags & no_iowait for flags in waits), waits)


def seccomp_filters(pid: int) -> list[tuple[bytes, bool]]:
    """The program of each filter, and whether the kernel logs its refusals. The oldest comes first."""
    attach, detach, get_filter, get_metadata = 16, 17, 0x420C, 0x420D
    ptrace = ctypes.CDLL(None).ptrace
    ptrace.argtypes = [ctypes.c_int, ctypes.c_int, ctypes.c_size_t, ctypes.c_void_p]
    if ptrace(attach, pid, 0, None) != 0:
        skip("it needs ptrace")
    os.waitpid(pid, 0)
    found: list[tuple[bytes, bool]] = []
    program = ctypes.create_string_buffer(8 * 4096)
    while (length := ptrace(get_filter, pid, len(found), program)) > 0:
        metadata = (ctypes.c_uint64 * 2)(len(found))
        check(ptrace(get_metadata, pid, ctypes.sizeof(metadata), metadata) > 0)
        found.append((program.raw[:8 * length], metadata[1] != 0))
    check(ptrace(detach, pid, 0, None) == 0)
    return found


def action_of(program: bytes, call: bytes) -> int:
    """Runs a filter for a system call whose arguments are 0."""
    library = ctypes.CDLL("libseccomp.so.2")
    data = struct.pack("ii56x", library.seccomp_syscall_resolve_name(call), library.seccomp_arch_native())
    at = value = 0
    while True:
        code, if_true, if_false, constant = struct.unpack_from("HBBI", program, 8 * at)
        at += 1
        if code == 0x06:
            return constant
        if code == 0x20:
            value = struct.unpack_from("I", data, constant)[0]
        elif code == 0x54:
            value &= constant
        elif code == 0x05:
            at += constant
        else:
            at += if_true if {0x15: value == constant, 0x25: value > constant, 0x35: value >= constant}[code] else if_false


def test_the_kernel_logs_forbidden_calls_but_not_the_start_of_a_thread() -> None:
    no_such_call, kill, allow = 0x50000 | errno.ENOSYS, 0x80000000, 0x7FFF0000
    for how, forbidden in ("auto", no_such_call), ("kill", kill):
        with Node(args=["--seccomp", how], env={"CONFINE_NODES": ""}) as node:
            filters = seccomp_filters(node.pid)
        if not filters:
            skip("reading the filters needs root, and a build without sanitizers")

        def refusals(call: bytes) -> list[tuple[int, bool]]:
            return [(action, logs) for program, logs in filters if (action := action_of(program, call)) != allow]

        check(refusals(b"clone3") == [(no_such_call, False)], how, refusals(b"clone3"))
        check(refusals(b"execve") == refusals(b"clone") == [(forbidden, True)], how, refusals(b"execve"))


def test_lmdb_1_0_is_named_and_no_data_is_called_damaged() -> None:
    env, new = preloading(LMDB_1_0), temp_folder() + "/new"
    with Node() as node:
        node.client().must("SET", "key", "value")
        backup = temp_folder() + "/backup"
        check(run("backup", "--out", backup, "--node", node.http_address, env=env).code == 0, "a client needs no LMDB")
        check(node.term() == 0)
        ports = [word for flag in ("--listen", "--http", "--peer") for word in (flag, "127.0.0.1:0")]
        for command in (["serve", "--data", node.data, *ports], ["serve", "--data", new, *ports], ["verify", node.data],
                        ["restore", "--in", backup, "--data", new]):
            done = run(*command, env=env, timeout=30)
            check(done.code == EXIT_USAGE and "LMDB 1.0.1" in done.err and "LMDB 0.9" in done.err, command, done)
        check(not os.path.exists(new))
        check(node.start().client().cmd("GET", "key") == b"value")


if __name__ == "__main__":
    main()
