#!/usr/bin/env python3
"""buildah builds the Dockerfile, and crun runs three containers of that image.

No registry of images is asked: debootstrap makes the base image from the machine's Debian mirror, or from DEBIAN_MIRROR,
and the machine's micromamba stands in for its image. The build gets its compiler from conda-forge."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Place, can_cut  # noqa: E402
from lib import SOURCE, Client, check, eventually, expect_outage, main, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long", "serial"]

MEMORY = 256 << 20
VALUE_SIZE = 4096
KEYS = 3 * MEMORY // 2 // VALUE_SIZE
PASSWORD = "a password of this test alone"
LOCAL_AUTHORITIES = "/usr/local/share/ca-certificates"  # the build may reach conda-forge through the machine's proxy


def call(*command: str) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    check(done.returncode == 0, command, done.stdout[-3000:], done.stderr[-3000:])
    return done.stdout.strip()


@contextlib.contextmanager
def built_image() -> Iterator[tuple[str, Any]]:
    """Gives the image's root and its settings."""
    folder = temp_folder("duramen-image-")
    os.chmod(folder, 0o755)  # apt downloads as a user of its own
    buildah = ["buildah", "--root", folder + "/images", "--runroot", folder + "/run", "--storage-driver", "vfs"]
    base = call(*buildah, "from", "scratch")
    root = call(*buildah, "mount", base)
    call("debootstrap", "--variant=minbase", "bookworm", root, *os.environ.get("DEBIAN_MIRROR", "").split())
    if os.path.isdir(LOCAL_AUTHORITIES):
        shutil.copytree(LOCAL_AUTHORITIES, root + LOCAL_AUTHORITIES)
    call(*buildah, "config", "--env", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", base)
    call(*buildah, "commit", "--rm", base, "docker.io/library/debian:12-slim")
    micromamba = call(*buildah, "from", "scratch")
    call(*buildah, "copy", micromamba, os.path.realpath(str(shutil.which("micromamba"))), "/bin/micromamba")
    call(*buildah, "commit", "--rm", micromamba, "docker.io/mambaorg/micromamba:2")
    call(*buildah, "build", "--pull-never", "--isolation", "chroot", "--format", "docker", "--tag", "duramen",
         "--file", os.path.join(SOURCE, "packaging", "container", "Dockerfile"), SOURCE)
    settings = json.loads(call(*buildah, "inspect", "--type", "image", "duramen"))["Docker"]["config"]
    yield call(*buildah, "mount", call(*buildah, "from", "--pull-never", "duramen")), settings


class Container:
    """As `docker run --read-only --cap-drop ALL --memory 256m` makes it, on a bridge."""

    def __init__(self, root: str, settings: Any, name: str) -> None:
        self.name, self.place, self.bundle = f"duramen-test-{os.getpid()}-{name}", Place(), Path(temp_folder())
        self.crun = ["crun", "--root", str(self.bundle / "state")]
        uid, gid = map(int, settings["User"].split(":"))
        (self.bundle / "volume").mkdir()
        os.chown(self.bundle / "volume", uid, gid)
        secret = self.bundle / "volume" / "secret"
        secret.write_text("a secret of this test alone\n")
        os.chown(secret, uid, gid)
        secret.chmod(0o600)
        (volume,) = settings["Volumes"]
        self.health: list[str] = settings["Healthcheck"]["Test"][1:]
        self.env = [*settings["Env"], f"DURAMEN_NAME={name}", f"DURAMEN_REQUIREPASS={PASSWORD}", f"DURAMEN_PASSWORD={PASSWORD}",
                    f"DURAMEN_CLUSTER_SECRET_FILE={volume}/secret", "DURAMEN_PEER=0.0.0.0:7381",
                    f"DURAMEN_ADVERTISE_PEER={self.place.address}:7381"]
        self.spec = {
            "ociVersion": "1.0.2", "root": {"path": root, "readonly": True},
            "process": {"args": settings["Entrypoint"] + settings["Cmd"], "env": self.env, "cwd": "/", "user": {"uid": uid, "gid": gid},
                        "noNewPrivileges": True, "capabilities": {"bounding": [], "effective": [], "permitted": []}},
            "mounts": [{"destination": "/proc", "type": "proc", "source": "proc"},
                       {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]},
                       {"destination": "/sys", "type": "sysfs", "source": "sysfs", "options": ["ro"]},
                       {"destination": "/sys/fs/cgroup", "type": "cgroup", "source": "cgroup", "options": ["ro"]},
                       {"destination": volume, "type": "bind", "source": str(self.bundle / "volume"), "options": ["rbind"]}],
            "linux": {"cgroupsPath": "/" + self.name, "resources": {"memory": {"limit": MEMORY, "swap": MEMORY}},
                      "namespaces": [{"type": "pid"}, {"type": "mount"}, {"type": "ipc"}, {"type": "uts"},
                                     {"type": "network", "path": self.place.path}]}}

    def start(self) -> None:
        (self.bundle / "config.json").write_text(json.dumps(self.spec))
        with open(self.bundle / "log", "ab") as log:
            self.process = subprocess.Popen([*self.crun, "run", "--bundle", str(self.bundle), self.name],
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def log(self) -> str:
        return (self.bundle / "log").read_text()[-2000:]

    def succeeds(self, *command: str) -> bool:
        check(self.process.poll() is None, "the container has ended", self.log())
        return subprocess.run([*self.crun, "exec", self.name, *command], stdin=subprocess.DEVNULL, capture_output=True).returncode == 0

    def stop(self, signal: str) -> int:
        expect_outage()
        call(*self.crun, "kill", self.name, signal)
        return self.process.wait(120)

    def client(self) -> Client:
        client = Client(7379, host=self.place.address)
        client.must("AUTH", PASSWORD)
        return client

    def close(self) -> None:
        subprocess.run([*self.crun, "delete", "--force", self.name], capture_output=True, check=False)
        self.place.close()


def test_three_containers_of_the_image_survive_a_kill() -> None:
    if os.geteuid() != 0 or not all(map(shutil.which, ("buildah", "crun", "debootstrap", "micromamba"))):
        skip("it needs root, micromamba, buildah, crun and debootstrap (scripts/install-deps deploy)")
    with built_image() as (root, settings), contextlib.ExitStack() as stack:
        if not can_cut():  # only now: the build needs the mirror
            return
        if os.path.ismount("/sys/fs/cgroup/unified"):  # crun refuses both versions of cgroups at once; the mounts are this test's own
            call("umount", "/sys/fs/cgroup/unified")
        tempfile.tempdir = "/var/tmp"  # volumes in tmpfs would count as the containers' memory
        first, second, third = nodes = [Container(root, settings, f"n{i}") for i in (1, 2, 3)]
        for node in nodes:
            stack.callback(node.close)
            node.env.append("DURAMEN_JOIN=" + ",".join(f"{other.place.address}:7381" for other in nodes))
            node.start()
        for node in nodes:
            eventually(lambda: node.succeeds(*node.health), 120, "the image's health check passes")
        eventually(lambda: first.succeeds("sh", "-c", "duramen status | grep -q '^OK - all 3'"))
        check(first.succeeds("sh", "-c", "grep -q '^Uid:.10001' /proc/1/status && grep -q '^CapEff:.0*$' /proc/1/status"))
        check(not first.succeeds("sh", "-c", f"head -c {2 * MEMORY} /dev/zero | tail") and first.succeeds("true"), "the limit is real")

        client = second.client()
        for key in range(0, KEYS, 64):  # values that do not compress, and more of them than a container has memory
            client.must("MSET", *(word for i in range(key, key + 64) for word in (i, b"%8d" % i + os.urandom(VALUE_SIZE - 8))))
        first.stop("KILL")
        eventually(lambda: client.cmd("SET", "after", "the kill") == "OK")
        first.start()
        eventually(lambda: third.succeeds("duramen", "status"), 240, "the killed node has caught up")
        client = first.client()
        check(client.must("GET", "after") == b"the kill" and client.must("DBSIZE") == KEYS + 1)
        check(client.must_all([("GETRANGE", i, 0, 7) for i in range(KEYS)]) == [b"%8d" % i for i in range(KEYS)])
        for node in nodes:
            check(node.stop("TERM") == 0, node.log())


if __name__ == "__main__":
    main()
