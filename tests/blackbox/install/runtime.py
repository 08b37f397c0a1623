"""As much of a container runtime as the files of packaging/container need, for machines that have none.

A Container is a process with namespaces of its own. It is process 1, runs as the image's user on a read-only root, may
not use io_uring, has an address that is new at every start, and finds names in a hosts file that the test writes. Its root
has this machine's /usr and the program under test: image.py builds and runs the real image.

Called as a program, this file enters the container that its argument describes.
"""

import ctypes
import errno
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import MS_REC, Place, Result, _call, _libc, check, temp_folder  # noqa: E402
from lib import DURAMEN, SOURCE, _die_with_parent, expect_outage, fail_later  # noqa: E402

FILES = os.path.join(SOURCE, "packaging", "container")
MS_RDONLY, MS_REMOUNT, MS_BIND = 1, 32, 4096
PR_SET_PDEATHSIG = 1
SCMP_ACT_ALLOW, SCMP_ACT_ERRNO = 0x7FFF0000, 0x50000
HOSTS_SIZE = 4096


class Image:
    """What the last stage of the Dockerfile says."""

    def __init__(self, program=DURAMEN):
        with open(os.path.join(FILES, "Dockerfile"), encoding="utf-8") as file:
            stage = re.split(r"^FROM ", file.read().replace("\\\n", " "), flags=re.M)[-1]
        said = dict(re.findall(r"^([A-Z]+) +(.*)", stage, re.M))
        self.env = dict(word.split("=", 1) for word in shlex.split(said["ENV"]))
        self.uid, self.gid = map(int, said["USER"].split(":"))
        self.entrypoint, self.command = json.loads(said["ENTRYPOINT"]), json.loads(said["CMD"])
        self.health = json.loads(said["HEALTHCHECK"].split("CMD", 1)[1])
        self.volume = said["VOLUME"]
        self.own_folders = re.search(r"install -d -o duramen -g duramen -m 0700 ([^&]*)", said["RUN"]).group(1).split()
        self.programs = temp_folder("duramen-image-")
        os.chmod(self.programs, 0o755)
        shutil.copy(program, os.path.join(self.programs, "duramen"))

    def new_volume(self, path):
        """As Docker makes one: like the image's folder at that path."""
        folder = temp_folder("duramen-volume-")
        if path in self.own_folders:
            os.chown(folder, self.uid, self.gid)
        else:
            os.chmod(folder, 0o755)
        return folder


class Names:
    """The hosts file of all containers."""

    def __init__(self):
        self.path = os.path.join(temp_folder(), "hosts")
        self.known = {"localhost": "127.0.0.1"}
        self.set([], None)

    def set(self, names, address):
        """None: the names are unknown from now on."""
        self.known.update(dict.fromkeys(names, address))
        text = "".join("%s %s\n" % (at, name) for name, at in self.known.items() if at)
        file = os.open(self.path, os.O_WRONLY | os.O_CREAT, 0o644)
        os.write(file, text.ljust(HOSTS_SIZE, "\n").encode())  # in place, and never shorter: it is mounted and being read
        os.close(file)


class Container:
    """`mounts` are (folder, path inside, read-only). It is known by `names` while it runs."""

    def __init__(self, image, hosts, command, env, mounts, names=()):
        self.image, self.hosts, self.command, self.mounts, self.names = image, hosts, command, mounts, names
        self.env = {"PATH": "/image:/usr/bin", "DURAMEN_SECCOMP": "kill", **image.env, **env}
        self.process = self.place = None
        self.log_path = os.path.join(temp_folder("duramen-log-"), "output")

    def _spawn(self, command, **files):
        mounts = [("/usr", "/usr", True), ("/dev", "/dev", False), (self.image.programs, "/image", True),
                  ("/etc/ld.so.cache", "/etc/ld.so.cache", True), (self.hosts.path, "/etc/hosts", True), *self.mounts]
        spec = {"root": temp_folder("duramen-root-"), "mounts": mounts, "uid": self.image.uid, "gid": self.image.gid,
                "command": command, "env": self.env}
        spaces = ["unshare", "--mount", "--pid", "--fork", "--kill-child"]
        return subprocess.Popen([*self.place.wrapper, *spaces, sys.executable, "-B", __file__, json.dumps(spec)],
                                stdin=subprocess.DEVNULL, preexec_fn=_die_with_parent(), **files)

    def start(self):
        self.place = Place()
        self.address = self.place.address
        self.hosts.set(self.names, self.address)
        with open(self.log_path, "wb") as log:
            self.process = self._spawn(self.command, stdout=log, stderr=log)
        return self

    def runs(self):
        return self.place is not None and self.process.poll() is None

    def log(self):
        with open(self.log_path, encoding="utf-8", errors="replace") as file:
            return file.read()

    def exec(self, *command):
        process = self._spawn(list(command), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        out, err = process.communicate(timeout=120)
        return Result(process.returncode, out, err)

    def send(self, number):
        """To its process 1."""
        first = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, text=True, check=False).stdout
        check(first, "the container runs", self.log())
        expect_outage()
        os.kill(int(first), number)

    def wait(self):
        """Its exit code. Its address and its names go with it."""
        code = self.process.wait(120)
        self.hosts.set(self.names, None)
        subprocess.run(["ip", "link", "del", "v%d" % self.place.index], check=True)
        self.place.close()
        self.place = None
        return code

    def stop(self, number=signal.SIGTERM):
        self.send(number)
        return self.wait()

    def close(self):
        if self.place is not None:
            self.process.kill()
            if (code := self.wait()) != -signal.SIGKILL:
                fail_later("a container ended unexpectedly with %d:\n%s" % (code, self.log()[-1500:]))


def _mount(source, target, flags, kind=None):
    _call(_libc.mount(source.encode(), target.encode(), kind, flags, None))


def _forbid_io_uring():
    """As the default profiles of Docker and containerd do."""
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(seccomp.seccomp_init(SCMP_ACT_ALLOW))
    for name in (b"io_uring_setup", b"io_uring_enter", b"io_uring_register"):
        _call(seccomp.seccomp_rule_add(rules, SCMP_ACT_ERRNO | errno.EPERM, seccomp.seccomp_syscall_resolve_name(name), 0))
    _call(seccomp.seccomp_load(rules))


def _enter(root, mounts, uid, gid, command, env):
    os.umask(0o022)
    _mount("root", root, 0, b"tmpfs")
    for source, path, read_only in mounts:
        os.makedirs(root + (path if os.path.isdir(source) else os.path.dirname(path)), exist_ok=True)
        if not os.path.isdir(source):
            os.mknod(root + path)
        _mount(source, root + path, MS_BIND | MS_REC)
        if read_only:
            _mount("none", root + path, MS_BIND | MS_REMOUNT | MS_RDONLY)
    for name in ("bin", "lib", "lib64"):
        os.symlink("usr/" + name, os.path.join(root, name))
    with open(root + "/etc/nsswitch.conf", "w", encoding="ascii") as file:
        file.write("hosts: files\n")
    os.mkdir(root + "/proc")
    _mount("proc", root + "/proc", 0, b"proc")
    _mount("none", root, MS_BIND | MS_REMOUNT | MS_RDONLY)
    _forbid_io_uring()
    program = shutil.which(command[0], path=":".join(root + folder for folder in env["PATH"].split(":")))
    os.chroot(root)
    os.chdir("/")
    os.setgroups([])
    os.setgid(gid)
    os.setuid(uid)
    _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)  # a new user has cleared it
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execve(program[len(root):], command, env)


if __name__ == "__main__":
    _enter(**json.loads(sys.argv[1]))
