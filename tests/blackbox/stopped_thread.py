"""Stops one thread of a node with ptrace, while its other threads go on."""

import contextlib
import ctypes
import os
import pathlib
from collections.abc import Callable, Iterator

from lib import Node, eventually, skip

DETACH, SYSCALL, SEIZE, INTERRUPT = 17, 24, 0x4206, 0x4207
ANY_THREAD = 0x40000000


def find_thread(node: Node, name: str) -> pathlib.Path:
    """Returns its directory in /proc. A thread sets its own name, which may be after the node is ready."""
    tasks = pathlib.Path(f"/proc/{node.pid}/task")
    return eventually(lambda: [task for task in tasks.iterdir() if name in (task / "comm").read_text()], what=f"the thread {name}")[0]


@contextlib.contextmanager
def stopped(thread: pathlib.Path, where: Callable[[pathlib.Path], bool] = lambda _: True) -> Iterator[None]:
    """The thread runs from one system call to the next until `where` holds for it."""
    ptrace, number = ctypes.CDLL(None).ptrace, int(thread.name)
    if ptrace(SEIZE, number, None, None) != 0:
        skip("ptrace cannot stop a thread here")
    ptrace(INTERRUPT, number, None, None)
    os.waitpid(number, ANY_THREAD)
    try:
        while not where(thread):
            ptrace(SYSCALL, number, None, None)
            os.waitpid(number, ANY_THREAD)
        yield
    finally:
        if ptrace(DETACH, number, None, None) != 0:  # the thread has exited, and its tracer must reap it
            os.waitpid(number, ANY_THREAD)
