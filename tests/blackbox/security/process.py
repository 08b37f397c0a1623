#!/usr/bin/env python3
"""What a node's process gives up: root and capabilities, new privileges, system calls, core dumps; and where its secrets
do not show."""

import glob
import importlib.machinery
import os
import pwd
import re
import signal
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from lib import Node, NodeExited, check, main, run, skip, skip_part, temp_folder  # noqa: E402

TEST_LABELS = ["quick", "io"]

SECRET = "a-password-that-nobody-guesses"


def threads(node):
    """The fields of /proc/PID/task/*/status."""
    found = []
    for path in glob.glob("/proc/%d/task/*/status" % node.pid):
        try:
            with open(path, encoding="ascii") as status:
                found.append({name: value.strip() for name, _, value in (line.partition(":") for line in status)})
        except (FileNotFoundError, ProcessLookupError):
            pass  # it has ended
    check(len(found) > 3, found)
    return found


def is_root():
    if os.geteuid() != 0:
        skip_part("it needs root")
    return os.geteuid() == 0


def open_folder():
    folder = temp_folder()
    os.chmod(folder, 0o755)
    return folder


def refusal(**node):
    try:
        Node(**node).close()
    except NodeExited as exited:
        return exited
    raise lib.CheckFailed("the node started")


def test_root_is_given_up_in_every_thread():
    if not is_root():
        return
    folder, nobody = open_folder(), pwd.getpwnam("nobody")
    secret = os.path.join(folder, "secret")  # root's alone
    with open(os.open(secret, os.O_CREAT | os.O_WRONLY, 0o600), "w", encoding="ascii") as file:
        file.write(SECRET)
    with Node(data=os.path.join(folder, "data"), args=["--user", "nobody", "--cluster-secret-file", secret]) as node:
        node.client().must("SET", "k", "v")
        for thread in threads(node):
            check(thread["Uid"].split() == [str(nobody.pw_uid)] * 4, thread)
            check(thread["Gid"].split() == [str(nobody.pw_gid)] * 4 and "0" not in thread["Groups"].split(), thread)
            check(all(int(thread["Cap" + kind], 16) == 0 for kind in ("Inh", "Prm", "Eff", "Bnd", "Amb")), thread)
        node.kill9()
        check(node.start().client().cmd("GET", "k") == b"v")
        check(node.term() == 0)
        owners = {os.lstat(path).st_uid for path in glob.glob(node.data + "/**", recursive=True)}
        check(owners == {nobody.pw_uid}, owners)


def test_who_stays_root_keeps_no_capability():
    if is_root():
        with Node(args=["--user", "0"]) as node:
            check(all(int(thread["CapPrm"], 16) == 0 for thread in threads(node)))


def test_mistakes_about_the_user():
    exited = refusal(args=["--user", "no-such-user"])
    check(exited.code == 2 and "no such user" in exited.stderr, exited)
    if not is_root():
        return
    exited = refusal(args=["--user", "12345:no-such-group"])
    check(exited.code == 2 and "no such group" in exited.stderr, exited)
    data = os.path.join(open_folder(), "data")
    Node(data=data).close()
    exited = refusal(data=data, args=["--user", "12345"])
    check(exited.code == 2 and "chown -R 12345" in exited.stderr and os.stat(data).st_uid == 0, exited)


def test_no_thread_gains_privileges_or_makes_other_calls():
    with Node(args=["--seccomp", "no"]) as free, Node(args=["--seccomp", "auto"]) as node:
        check(node.client().cmd("SET", "k", "v") == "OK")
        check(all(thread["NoNewPrivs"] == "1" for thread in threads(free) + threads(node)))
        if "not supported here" in node.stderr():
            skip("this build or kernel takes no filter")
        outer = int(threads(free)[0]["Seccomp_filters"])
        check(all(int(thread["Seccomp_filters"]) == outer + 2 for thread in threads(node)), threads(node))


def test_the_unit_allows_all_that_the_filter_does():
    """So what passes under the node's own filter, as all tests of this folder do, passes under that of the service."""
    confined = importlib.machinery.SourceFileLoader("confined", os.path.join(lib.SOURCE, "tests/lib/confined")).load_module()
    with open(os.path.join(lib.SOURCE, "server/seccomp.c"), encoding="ascii") as file:
        source = file.read()
    table = source[source.index("allowed[] ="):source.index("static bool allow_names")]
    own = set(" ".join(re.findall(r'"(.*)"', table)).split()) | set(re.findall(r"SCMP_SYS\((\w+)\)", source))
    check(len(own) > 80 and not own & {"execve", "execveat", "fork", "vfork", "ptrace", "mount", "setuid"}, own)
    lacking = own - confined.calls_of(confined.read_unit()["SystemCallFilter"].split())
    check(not lacking, lacking)


def cores_after_a_crash(*args):
    folder = temp_folder()
    wrapper = ["sh", "-c", 'ulimit -c "$(ulimit -Hc)"; cd "$0" && exec "$@"', folder]
    with Node(args=["--requirepass", SECRET, "--memory", "16MiB", *args], wrapper=wrapper) as node:
        node.client().must("AUTH", SECRET)
        with open("/proc/%d/coredump_filter" % node.pid, encoding="ascii") as file:
            kinds = int(file.read(), 16)
        with open("/proc/%d/limits" % node.pid, encoding="ascii") as file:
            limit = re.search(r"Max core file size +(\S+)", file.read()).group(1)
        if not args:
            node.signal(signal.SIGABRT)
            check(node.wait() == -signal.SIGABRT)
    return kinds, limit, os.listdir(folder)


def test_a_crash_leaves_no_memory_behind():
    check(cores_after_a_crash() == (0, "0", []))
    check(cores_after_a_crash("--core-dumps")[0] != 0)


def test_a_password_shows_nowhere():
    for node in (Node(args=["--requirepass", SECRET]), Node(env={"DURAMEN_REQUIREPASS": SECRET})):
        with node:
            for name in ("cmdline", "environ"):
                with open("/proc/%d/%s" % (node.pid, name), "rb") as file:
                    check(SECRET.encode() not in file.read(), name)
            check(node.client().cmd("AUTH", SECRET) == "OK")
    with Node(args=["--requirepass", SECRET, "--slowlog-us", "0", "--log-level", "debug"]) as node:
        monitor, client = node.client(), node.client()
        monitor.must("AUTH", SECRET)
        monitor.must("MONITOR")
        client.pipeline([
            ("AUTH", SECRET), ("AUTH", "default", SECRET), ("AUTH", SECRET, "swapped"), ("HELLO", 2, "AUTH", "default", SECRET),
            ("ACL", "SETUSER", "u", ">" + SECRET), ("ACL", "SETUSER", "u", "<" + SECRET, "nonsense"),
            ("MULTI",), ("ACL", "SETUSER", "v", ">" + SECRET), ("EXEC",), ("CONFIG", "SET", "requirepass", SECRET),
            ("CONFIG", "SET", "slowlog-max-len", 99, "REQUIREPASS", SECRET), ("ECHO", "the end")])
        shown = [monitor.read()]
        while "the end" not in shown[-1]:
            shown.append(monitor.read())
        shown += client.pipeline([("SLOWLOG", "GET", -1), ("CONFIG", "GET", "*"), ("INFO", "everything"), ("CLIENT", "LIST"),
                                  ("ACL", "LIST")])
        check(SECRET not in repr(shown) + node.stderr() and "(redacted)" in repr(shown), shown)
        check(SECRET not in run("config", "show", "--requirepass", SECRET).out)


main()
