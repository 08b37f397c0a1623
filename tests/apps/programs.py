#!/usr/bin/env python3
"""The programs of this folder: where they run, what they need, and how one is run. Called by itself, it runs them against
any server on this machine, one line each:

    tests/apps/programs.py PORT [-d DB] [NAME...]
"""

import argparse
import fcntl
import filecmp
import functools
import os
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
from lib import check, skip_part  # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
SOURCE = os.path.dirname(os.path.dirname(HERE))
# a copy, since npm wants its packages above the programs, and these write logs beside themselves
FOLDER = os.path.join(os.environ.get("BUILD") or os.path.join(SOURCE, "build", "release"), "apps")
NAMES = sorted(os.listdir(os.path.join(HERE, "programs")))
SECONDS = 90  # after which a program gives up

# Debian's packages, by library. All others are for Node.js, and in package.json.
PACKAGES = {
    "cachelib": "python3-cachelib python3-redis", "celery": "python3-celery python3-redis", "django-redis": "python3-django-redis",
    "flask-session": "python3-flask-session python3-redis", "limits": "python3-limits python3-redis", "redis-py": "python3-redis",
    "rq": "python3-rq",
    "rails-cache": "ruby-activesupport ruby-redis", "redis-rb": "ruby-redis-namespace",
    "redis-store": "ruby-redis-store ruby-activesupport",
    "sidekiq": "ruby-sidekiq ruby-redis-namespace",
    "phpredis": "php-cli php-redis", "predis": "php-cli php-predis",
    "symfony": "php-cli php-redis php-symfony-redis-messenger php-symfony-cache php-symfony-lock",
    "hiredis": "libhiredis-dev libevent-dev", "perl-redis": "libredis-perl",
    "redigo": "golang-go golang-github-gomodule-redigo-dev",
}


def _output(*command):
    return subprocess.run(command, capture_output=True, text=True).stdout if shutil.which(command[0]) else ""


def _install_node_packages():
    """Why they are not there; None if they are."""
    done = subprocess.run([SOURCE + "/tests/lib/npm-install", HERE, FOLDER], stdout=subprocess.PIPE, text=True)
    return done.stdout.strip() if done.returncode else None


def _copy_changed(source, target):
    if not os.path.exists(target) or not filecmp.cmp(source, target, shallow=False):
        shutil.copy(source, target)


@functools.cache
def prepare():
    """Brings the copy up to date, which may need the network. Returns Debian's packages that are installed, and why npm's are not."""
    os.makedirs(FOLDER, exist_ok=True)
    with open(os.path.join(FOLDER, "lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        shutil.copytree(HERE, FOLDER, dirs_exist_ok=True, copy_function=_copy_changed, ignore=shutil.ignore_patterns("__pycache__"))
        no_node = _install_node_packages()
    lines = _output("dpkg-query", "-W", "-f", "${db:Status-Status} ${Package}\n").splitlines()
    return {line.split()[1] for line in lines if line.startswith("installed ")}, no_node


def runnable(names):
    """Those whose libraries are here. Says why the others are skipped."""
    installed, no_node = prepare()
    found = []
    for name in names:
        missing = [package for package in PACKAGES.get(name, "").split() if package not in installed]
        why = "not installed: " + " ".join(missing) if missing else None if name in PACKAGES else no_node
        if why:
            skip_part("%s: %s" % (name, why))
        else:
            found.append(name)
    if "redis-store" in found and "ruby-redis-activesupport" not in installed:
        skip_part("the Rails cache of redis-store: ruby-redis-activesupport is not installed")
    return found


def start(path, *arguments, environment=(), **options):
    """A program of the copy, in a group of processes of its own."""
    environment = dict(os.environ, PYTHONPATH=os.path.join(FOLDER, "lib"), APP_SECONDS=str(SECONDS)) | dict(environment)
    options.setdefault("stdin", subprocess.DEVNULL)
    return subprocess.Popen([os.path.join(FOLDER, path), *map(str, arguments)], env=environment, start_new_session=True, text=True,
                            errors="replace", **options)


def end(process):
    """With whatever it has started."""
    try:
        os.killpg(process.pid, signal.SIGKILL)
    except ProcessLookupError:
        pass
    process.wait()


def run(name, port, db, environment=(), path="programs/%s/run"):
    """Returns its closing line, which begins with `ok` if it has passed."""
    process = start(path % name, port, db, environment=environment, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    try:
        return (process.communicate(timeout=SECONDS + 30)[0].strip().splitlines() or ["failed: no output"])[-1]
    except subprocess.TimeoutExpired:
        return "failed: no end after %d s" % SECONDS
    finally:
        end(process)


def check_failures(lines):
    """Takes the closing lines of failed programs."""
    check(not lines, "programs have failed:", lines)


def main():
    parser = argparse.ArgumentParser(description="Runs programs that use well-known libraries against a server on 127.0.0.1.")
    parser.add_argument("port", type=int)
    parser.add_argument("-d", "--db", type=int, default=0)
    parser.add_argument("names", nargs="*", metavar="name", help="of a folder in programs/; default: all")
    options = parser.parse_intermixed_args()
    if not set(options.names) <= set(NAMES):
        parser.error("the programs are: " + " ".join(NAMES))
    failed = 0
    for name in runnable(options.names or NAMES):
        line = run(name, options.port, options.db)
        failed += not line.startswith("ok")
        print("%-32s %s" % (name, line), flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
