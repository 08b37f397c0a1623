"""The frozen copy on which the long run runs: build/frozen, a git repository with one commit checked out.

The copy has its own builds and results. It stays at its commit until the run has reached its end, whatever happens to the
checkout. It then moves to the next commit in place, so builds are incremental and unaffected results still count.
"""

import contextlib
import fcntl
import os
import subprocess
import sys

BRANCH = "long-run"


def _git(folder: str, *words: str) -> str:
    """Names the repository, or git would take the checkout's for a copy that has lost its own."""
    done = subprocess.run(["git", "-C", folder, "--git-dir=.git", "--work-tree=.", *words],
                          capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit("the long run cannot freeze the sources: git %s: %s" % (" ".join(words), done.stderr.strip()))
    return done.stdout.strip()


def _unfinished(copy: str) -> str:
    """This file exists while the run has not reached its end."""
    return os.path.join(copy, "build", "unfinished")


def commit_of(source: str) -> str | None:
    """None for sources without git, as from a tarball."""
    return _git(source, "rev-parse", "HEAD") if os.path.exists(os.path.join(source, ".git")) else None


def _lock(copy: str) -> None:
    """The lock lasts as long as this process, also beyond exec()."""
    lock = os.open(os.path.join(copy, "build", "lock"), os.O_CREAT | os.O_WRONLY)
    os.set_inheritable(lock, True)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit("another long run is using %s; wait for its end, or stop it" % copy)


def _fetch(source: str, copy: str, commit: str) -> None:
    _git(copy, "init", "--quiet")
    _git(copy, "fetch", "--quiet", "--update-shallow", source, commit)
    os.makedirs(os.path.join(source, "build", "releases"), exist_ok=True)  # they take minutes to build, so both share them
    with contextlib.suppress(FileExistsError):
        os.symlink(os.path.join("..", "..", "releases"), os.path.join(copy, "build", "releases"))


def _check_out(copy: str, commit: str) -> None:
    """Also undoes what a killed run or test has left in the sources."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(os.path.join(copy, ".git", "index.lock"))
    _git(copy, "checkout", "--quiet", "--force", "-B", BRANCH, commit)
    _git(copy, "clean", "--quiet", "-d", "--force", "--exclude=/build")


def freeze(source: str, revision: str | None) -> str:
    """Returns the copy, locked. It has `revision`; without one, the commit of an unfinished run, or else HEAD."""
    copy = os.path.join(source, "build", "frozen")
    os.makedirs(os.path.join(copy, "build"), exist_ok=True)
    _lock(copy)
    if revision is None and os.path.exists(_unfinished(copy)):
        commit = _git(copy, "rev-parse", BRANCH)
    else:
        commit = _git(source, "rev-parse", "--verify", (revision or "HEAD") + "^{commit}")
        finish(copy)
        _fetch(source, copy, commit)
    _check_out(copy, commit)
    with open(_unfinished(copy), "w", encoding="ascii"):
        pass
    print("== the long run tests commit %.12s, in %s" % (commit, copy), flush=True)
    if revision is None and commit != commit_of(source):
        print("== it is unfinished, so it stays at that commit; --commit HEAD would move it", flush=True)
    if _git(source, "status", "--porcelain"):
        print("== it does not test the checkout's uncommitted changes", flush=True)
    return copy


def finish(copy: str) -> None:
    """The run has reached its end, so the next one may take a newer commit."""
    with contextlib.suppress(FileNotFoundError):
        os.unlink(_unfinished(copy))
