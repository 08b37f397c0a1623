#!/usr/bin/env python3
"""Redis' own Tcl unit `tls`, and some others through TLS, against a node that requires certificates. The suite comes from
Debian's source package, as for redis_suite.sh; without it, or without tcl-tls, the test is skipped."""

import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import SOURCE, check, labels, main, skip, temp_folder  # noqa: E402
from security.tls import free_port, issue, path, port_of, tls_node  # noqa: E402

# unit, and how many of its tests have to pass
UNITS = {"unit/tls": 3, "unit/protocol": 19, "unit/pubsub": 29}
NOT_OURS = {
    "TLS: Verify tls-ciphers behaves as expected": "ciphers cannot be set, and it wants some without forward secrecy",
    "TLS: Verify tls-prefer-server-ciphers behaves as expected": "likewise",
    "TLS: Verify tls-cert-file is also used as a client cert if none specified": "there is no REPLICAOF",
    "TLS: switch between tcp and tls ports": "ports are set at the start",
    "TLS: Working with an encrypted keyfile": "no path is taken from a client, and keys have no passphrase",
}
if os.environ.get("DURAMEN_IO_THREADS") or int(os.environ["DURAMEN_CPUS"]) > 2:
    for kind in ("", "P"):
        NOT_OURS[f"PUBLISH/{kind}SUBSCRIBE after {kind}UNSUBSCRIBE without arguments"] = \
            "it publishes on a second connection without waiting for the reply on the first"
        UNITS["unit/pubsub"] -= 1
CACHE = os.path.join(os.environ.get("BUILD", os.path.join(SOURCE, "build", "release")), "redis-suite")


@labels("long", "io")
def test_units():
    tree = temp_folder()
    shutil.copytree(os.path.join(CACHE, "tree", "tests"), os.path.join(tree, "tests"))
    os.makedirs(os.path.join(tree, "tests", "tls"), exist_ok=True)
    issue("client", issue("ca"))
    for name in ("ca.crt", "client.crt", "client.key"):
        shutil.copy(path(name), os.path.join(tree, "tests", "tls"))
    with open(os.path.join(SOURCE, "tests", "blackbox", "compatibility", "redis_suite_skips.txt")) as file:
        skipped = list(NOT_OURS) + re.findall(r"^([^#\n].*[^ ]) *\| ", file.read(), re.M)
    with open(os.path.join(tree, "skips"), "w") as file:
        file.write("\n".join(skipped) + "\n")
    with tls_node("--tls-ca", path("ca.crt"), "--tls-clients", "required") as node:
        for unit, least in UNITS.items():
            # the suite listens on the 32nd port below its --baseport
            done = subprocess.run(
                ["tclsh", "tests/test_helper.tcl", "--tls", "--host", "127.0.0.1", "--port", str(port_of(node)),
                 "--baseport", str(free_port() + 32), "--singledb", "--ignore-digest", "--clients", "1", "--no-latency",
                 "--durable", "--tags", "-needs:debug -needs:repl -needs:config-maxmemory",
                 "--skipfile", "skips", "--single", unit],
                cwd=tree, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", timeout=900)
            log = re.sub(r"\x1b\[[0-9;]*m", "", done.stdout)
            passed, failed = (len(re.findall(r"^\[(%s)\]" % word, log, re.M)) for word in ("ok", "err|exception"))
            print("%s: %d passed, %d failed" % (unit, passed, failed))
            check(done.returncode == 0 and failed == 0 and passed >= least, log[-3000:])


if __name__ == "__main__":
    if subprocess.run(["sh", "-c", "echo 'exit [catch {package require tls}]' | tclsh"]).returncode != 0 or \
            subprocess.run([os.path.join(SOURCE, "tests", "lib", "debian-source"), "redis", CACHE, "bookworm"]).returncode != 0:
        skip("it needs tclsh, tcl-tls and the source of Redis")
    main()
