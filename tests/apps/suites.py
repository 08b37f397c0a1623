#!/usr/bin/env python3
"""The libraries' own test suites, where Debian's packages have them: phpredis and redigo, on one node.

They count on port 6379, so they run only in a network of this test's own (root). Their tests that try other hosts, ports or
sockets are left out. Each must pass a least number, and may fail only what is named here."""

import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "blackbox"))
import programs  # noqa: E402
from cluster import private  # noqa: E402
from lib import SOURCE, Node, check, main, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

PHPREDIS = os.path.join(os.path.dirname(programs.FOLDER), "php-redis-suite")
PHPREDIS_ELSEWHERE = ["testUnixSocket", "testHighPorts", "testConnectException", "testTlsConnect"]
PHPREDIS_DIFFERS = {
    "testAcl": "there is one user",
    "testBitsets": "sets a bit at 256 MiB",
    "testObject": "wants the encodings of Redis 7.0",
}


def output_of(command, **options):
    with Node(args=["--listen", "127.0.0.1:6379"]):
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              errors="replace", **options).stdout


def judge(passed, failed, least, output):
    print("%d passed" % len(passed))
    check(not failed and len(passed) >= least, "\n".join([output[-6000:], "%d passed; failed:" % len(passed)]), failed)


def test_phpredis():
    if "phpredis" not in RUNNABLE:
        return
    folder = os.path.join(temp_folder(), "tests")
    shutil.copytree(os.path.join(PHPREDIS, "tree", "tests"), folder)
    with open(os.path.join(folder, "RedisTest.php"), "r+", encoding="latin-1") as file:
        text = file.read()
        for name in PHPREDIS_ELSEWHERE + list(PHPREDIS_DIFFERS):
            check("function %s(" % name in text, "there is no test", name)
            text = text.replace("function %s(" % name, "function left_out_%s(" % name)
        file.seek(0)
        file.write(text)
    output = output_of(["php", "-d", "log_errors=0", os.path.join(folder, "TestRedis.php"), "--nocolors"], cwd=folder,
                       env=dict(os.environ, TEST_PHP_ARGS="-d log_errors=1"))  # else it looks for an extension built here
    output = re.sub(r"\n+(Deprecated|Warning): .*\n", "", output)
    judge(re.findall(r"\[PASSED\]", output), re.findall(r"^(test\w+).*\[FAILED\]", output, re.M), 171, output)


def test_redigo():
    if "redigo" not in RUNNABLE:
        return
    folder = temp_folder()
    with open(os.open(os.path.join(folder, "server"), os.O_CREAT | os.O_WRONLY, 0o700), "w") as file:
        file.write('#!/bin/sh\necho " * Ready to accept connections"\nexec sleep 900\n')  # in place of the one that it starts
    suite = os.path.join(folder, "suite")
    package = os.path.join("src", "github.com", "gomodule", "redigo", "redis")
    # that file needs a further library, and no server
    shutil.copytree(os.path.join("/usr/share/gocode", package), os.path.join(folder, package), ignore=lambda *_: ["scan_test.go"])
    subprocess.run(["go", "test", "-vet=off", "-c", "-o", suite], check=True, cwd=os.path.join(folder, package),
                   env=dict(os.environ, GO111MODULE="off", GOPATH=folder))
    names = subprocess.run([suite, "-test.list", "^Test"], capture_output=True, text=True).stdout.split()
    wanted = "^(%s)$" % "|".join(name for name in names if not name.startswith("TestDial"))
    output = output_of([suite, "-test.v", "-test.run", wanted, "-redis-server", os.path.join(folder, "server"), "-redis-port", "6379"])
    judge(re.findall(r"^--- PASS", output, re.M), re.findall(r"^--- FAIL: (\w+)", output, re.M), 45, output)


RUNNABLE = programs.runnable(["phpredis", "redigo"])
if "phpredis" in RUNNABLE and subprocess.run([os.path.join(SOURCE, "tests", "lib", "debian-source"), "php-redis", PHPREDIS]).returncode:
    RUNNABLE.remove("phpredis")
if not RUNNABLE or not private():
    skip("the suites need their libraries, and a network of their own")
main()
