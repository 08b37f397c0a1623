#!/usr/bin/env python3
"""What is shipped: `make install`, the tarballs, the systemd units, and the Debian package from installation to purge.

The package is installed by the real dpkg, in a throwaway overlay of this machine's root. OLD_DEB may name the package of
an earlier release to upgrade from; else that is this one with a lower version."""

import contextlib
import functools
import glob
import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import lib  # noqa: E402
from cluster import Cluster, private  # noqa: E402
from lib import SOURCE, Client, Node, check, eventually, labels, main, skip, skip_part, temp_folder  # noqa: E402

TEST_LABELS = ["docs"]

BUILD = os.environ.get("BUILD") or os.path.join(SOURCE, "build", "release")
UNITS = ("duramen.service", "duramen-backup.service", "duramen-backup.timer", "duramen-backup-continuous.service")


def call(*command, code=0, **more):
    more.setdefault("env", {name: value for name, value in lib.own_environment().items() if not name.startswith("MAKE")})
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=3000, **more)
    check(code is None or done.returncode == code, command, done.returncode, done.stdout[-3000:])
    return done.stdout


def has(*programs):
    missing = [program for program in programs if not shutil.which(program)]
    if missing:
        skip_part("it needs %s (scripts/install-deps docs)" % ", ".join(missing))
    return not missing


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


def write(path, text, mode="w"):
    with open(path, mode, encoding="utf-8") as file:
        file.write(text)


def files_in(folder):
    return {os.path.relpath(os.path.join(parent, name), folder) for parent, _, names in os.walk(folder) for name in names}


def make(*words):
    """On the build that is there. `-o all`: it is not built again under the other tests."""
    return call("make", "-C", SOURCE, "-s", "-o", "all", "-o", "optimize", "BUILD=" + BUILD, *words)


def build_manual():
    """If only the program was built."""
    if not os.path.exists(BUILD + "/changelog.gz"):
        call("cmake", "--build", BUILD, "--target", "changelog")
    if not os.path.exists(BUILD + "/duramen.1.gz") and "duramen.1.gz" in read(BUILD + "/cmake_install.cmake"):
        call("cmake", "--build", BUILD, "--target", "manual")


def serves(program, root=""):
    """Three nodes, outside the checkout, survive the kill of one. With `root` they see only that directory."""
    wrapper = ["chroot", root] if root else ["env", "--chdir=/"]
    # the script that confines nodes is in the checkout, which `root` does not have
    with Cluster(0, ranges=2, settle=False, env={"CONFINE_NODES": ""} if root else None) as cluster:
        for number in range(3):
            node = cluster.add(start=False, data=root and "/n%d" % number, wrapper=wrapper)
            node.program = program
            node.start()
        cluster.settle()
        call(*wrapper, program, "set", "k", "v", "--node", cluster[1].ready["resp"])
        cluster[0].kill9()
        eventually(lambda: call(*wrapper, program, "get", "k", "--node", cluster[2].ready["resp"], code=None) == "v\n")


def test_make_installs_and_uninstalls():
    if not has("make"):
        return
    build_manual()
    stage = temp_folder()
    place = ("PREFIX=/opt/my duramen", "DESTDIR=" + stage)
    root = stage + "/opt/my duramen"
    make("install", *place)
    wanted = {"bin/duramen", "share/duramen/duramen.conf", "share/duramen/backup.conf", "lib/sysusers.d/duramen.conf",
              "share/doc/duramen/operations/backup.md", "share/zsh/site-functions/_duramen",
              *("lib/systemd/system/" + unit for unit in UNITS)}
    check(wanted <= files_in(root) and os.listdir(stage) == ["opt"], wanted - files_in(root), os.listdir(stage))
    manual = root + "/share/doc/duramen/"
    # only the manual's pages are checked: the examples and the files for contributors are not installed
    pages = set(re.findall(r"\(([\w/-]+\.md)", read(manual + "README.md") + read(manual + "CHANGELOG.md"))) - {"CONTRIBUTING.md"}
    check(pages and pages <= files_in(manual), "links lead nowhere", pages - files_in(manual))
    for unit in UNITS[:2]:
        check('ExecStart="/opt/my duramen/bin/duramen" ' in read(root + "/lib/systemd/system/" + unit), unit)
    check(not re.search("RPATH|RUNPATH", call("readelf", "-d", root + "/bin/duramen")), "it needs the compiler's folder")
    serves(root + "/bin/duramen")
    write(root + "/bin/other", "")
    make("uninstall", *place)
    check(files_in(root) == {"bin/other"}, files_in(root))

    place, settings = ("PREFIX=/usr", "DESTDIR=" + stage), stage + "/etc/duramen/duramen.conf"
    os.makedirs(os.path.dirname(settings))
    write(settings, "memory = 1GiB\n")
    make("install", *place)
    make("uninstall", *place)
    check(read(settings) == "memory = 1GiB\n" and not files_in(stage + "/usr"), files_in(stage))
    check(os.path.exists(stage + "/etc/duramen/backup.conf"))


def test_systemd_accepts_the_units():
    if not has("systemd-analyze"):
        return
    folder = temp_folder()
    for unit in UNITS:
        text = read(os.path.join(SOURCE, "packaging", unit))
        write(os.path.join(folder, unit), text.replace("=/usr/bin/duramen ", '="%s" ' % lib.DURAMEN))
    said = call("systemd-analyze", "verify", "--man=no", *(os.path.join(folder, unit) for unit in UNITS))
    check("duramen" not in said, said)
    # the threshold is a tenth of systemd's scale of exposure
    call("systemd-analyze", "security", "--offline=yes", "--threshold=25", os.path.join(folder, UNITS[1]))


# ---- the long run ----

@labels("long", "serial")
def test_three_nodes_run_from_the_tarball_in_an_empty_root():
    """It has no C library, no shell, no /dev and no /proc."""
    if os.geteuid() != 0:
        skip("chroot needs root")
    build_manual()
    folder, root = temp_folder(), temp_folder()
    call("tar", "-C", folder, "-xf", call(SOURCE + "/scripts/package", "program", BUILD, folder).strip())
    shutil.move(glob.glob(folder + "/*/")[0].rstrip("/"), root + "/another name")
    os.symlink("another name/bin/duramen", root + "/link")
    serves("/link", root)

    # this command starts the program once more
    write(root + "/appendonly.aof", "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n")
    with Node() as node:
        call(root + "/link", "import", "--merge", root + "/appendonly.aof", "--node", node.ready["resp"])
        check(node.client().must("GET", "k") == b"v")


@labels("long", "serial")
def test_the_sources_build_from_their_tarball():
    """With a compiler, make, CMake and pkg-config alone."""
    if not has("make", "git") or not os.path.exists(SOURCE + "/.git"):
        return
    folder, tools, modules = temp_folder(), temp_folder(), temp_folder()
    call("tar", "-C", folder, "-xf", call("make", "-s", "-C", SOURCE, "dist", "BUILD=" + folder).strip())
    tree = glob.glob(folder + "/*/")[0]
    for tool in "sh make cmake pkg-config cc ar ranlib as ld uname getconf grep gzip sed mktemp rm rmdir find dirname".split():
        os.symlink(shutil.which(tool), os.path.join(tools, tool))
    for place in reversed(call("pkg-config", "--variable", "pc_path", "pkg-config").strip().split(":")):
        for module in glob.glob(place + "/*.pc"):
            shutil.copy(module, modules)
    bare = {"PATH": tools, "PKG_CONFIG_LIBDIR": modules}
    for module in glob.glob(modules + "/criterion.pc"):
        os.remove(module)
    for name in "lmdb", "liburing":
        os.rename("%s/%s.pc" % (modules, name), "%s/%s" % (modules, name))
    said = call("make", "-C", tree, env=bare, code=2)
    check("liblmdb-dev" in said and "liburing-dev" in said and "libsodium" not in said, said)
    for name in "lmdb", "liburing":
        os.rename("%s/%s" % (modules, name), "%s/%s.pc" % (modules, name))
    call("cmake", "-S", tree, "-B", folder + "/plain", env=bare)
    check("installed" in call("make", "-C", folder + "/plain", "help", env=bare))
    call("make", "-C", tree, "install", "PREFIX=" + folder + "/prefix", "CMAKE_FLAGS=" + os.environ.get("CMAKE_FLAGS", ""), env=bare)
    serves(folder + "/prefix/bin/duramen")
    call("make", "-C", tree, "uninstall", "PREFIX=" + folder + "/prefix", env=bare)
    check(not files_in(folder + "/prefix"))


@functools.cache
def package():
    folder = temp_folder()
    build_manual()
    call("cpack", "--config", BUILD + "/CPackConfig.cmake", "-G", "DEB", "-B", folder)
    return glob.glob(folder + "/*.deb")[0]


def older_package():
    if os.environ.get("OLD_DEB"):
        return os.environ["OLD_DEB"]
    tree = temp_folder() + "/older"
    call("dpkg-deb", "--raw-extract", package(), tree)
    write(tree + "/DEBIAN/control", re.sub(r"(?m)^Version: .*", r"\g<0>~older", read(tree + "/DEBIAN/control")))
    write(tree + "/etc/duramen/duramen.conf", "# a line that the newer package does not have\n", "a")
    call("dpkg-deb", "-Znone", "--build", tree)
    return tree + ".deb"


@labels("long", "serial")
def test_lintian_finds_no_error():
    if has("lintian", "scdoc", "dpkg-shlibdeps", "file"):
        call("lintian", "--fail-on", "error", package())


class Machine:
    """This machine's files, with all changes going to memory. systemctl only notes what it is told."""

    def __init__(self, stack):
        base = temp_folder()
        self.root = base + "/root"
        call("mount", "-t", "tmpfs", "changes", base)
        stack.callback(call, "umount", "--recursive", "--lazy", base)
        for name in "upper", "work", "root":
            os.mkdir(os.path.join(base, name))
        call("mount", "-t", "overlay", "root", "-o", "lowerdir=/,upperdir=%s/upper,workdir=%s/work" % (base, base), self.root)
        for name in "/dev", "/run", "/tmp":
            call("mount", "-t", "tmpfs", "empty", self.root + name)
        call("mount", "-t", "proc", "-o", "ro", "proc", self.root + "/proc")
        for name, minor in ("null", 3), ("urandom", 9):
            call("mknod", "-m", "666", "%s/dev/%s" % (self.root, name), "c", "1", str(minor))
        os.makedirs(self.root + "/run/systemd/system")
        self.run("rm", "-f", "/usr/sbin/policy-rc.d", "/usr/bin/systemctl")
        write(self.root + "/usr/bin/systemctl", '#!/bin/sh\necho "$*" >>/run/told\n')
        os.chmod(self.root + "/usr/bin/systemctl", 0o755)

    def run(self, *command, code=0):
        return call("chroot", self.root, *command, code=code, env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"})

    def dpkg(self, *words):
        """Returns what systemd was to start, stop or enable meanwhile."""
        write(self.root + "/run/told", "")
        self.run("dpkg", "--force-confold", *words)
        return re.findall(r"\b(?:try-restart|restart|start|stop|enable|preset) .*", read(self.root + "/run/told"))

    def install(self, path):
        shutil.copy(path, self.root + "/tmp/duramen.deb")
        return self.dpkg("--install", "/tmp/duramen.deb")

    def has(self, path):
        return os.path.lexists(self.root + path)

    def command_of(self, name):
        """What systemd would run for a service: with its folder, user and variables."""
        unit = dict(re.findall(r"(?m)^(\w+)=(.*)", read(self.root + "/usr/lib/systemd/system/" + name)))
        user = unit["User"]
        self.run("install", "-d", "-o", user, "-g", unit["Group"], "-m", "0700", "/var/lib/" + unit["StateDirectory"])
        script = "set -a; . %s; exec setpriv --reuid %s --regid %s --clear-groups --pdeathsig keep %s" % (
            unit.get("EnvironmentFile", "/dev/null"), user, unit["Group"], unit["ExecStart"])
        return ["sh", "-c", script]

    def start_node(self):
        node = Node(start=False)
        node.command = lambda: ["chroot", self.root, *self.command_of("duramen.service")]
        return node.start()


@labels("long", "serial")
def test_the_package_is_installed_upgraded_removed_and_purged():
    if not has("dpkg", "scdoc", "dpkg-shlibdeps", "file", "setpriv"):
        return
    if not private() or os.path.exists("/etc/duramen") or os.path.exists("/var/lib/duramen"):
        skip("it needs root, namespaces, and a machine on which Duramen is not installed")
    settings, enabled = "/etc/duramen/duramen.conf", "/etc/systemd/system/timers.target.wants/duramen-backup.timer"
    with contextlib.ExitStack() as stack:
        machine = Machine(stack)
        check(machine.install(older_package()) == [])
        write(machine.root + settings, "listen = 127.0.0.1:6379\ndata = /var/lib/duramen\nranges = 4\n")
        edited = read(machine.root + settings)
        with machine.start_node() as node:
            Client(6379).must("SET", "written", "before the upgrade")
            told = machine.install(package())
            check(told == ["try-restart duramen.service duramen-backup-continuous.service"], told)
            check(node.term() == 0)
        check(read(machine.root + settings) == edited)
        check(machine.run("stat", "-c", "%U:%G %a", settings, "/etc/duramen/backup.conf") == "root:duramen 640\nroot:root 600\n")
        with machine.start_node():
            check(machine.run("duramen", "get", "written", "--node", "6379") == "before the upgrade\n")
            backup = machine.run(*machine.command_of("duramen-backup.service")).split(": ")[0]
            check(", 1 key" in machine.run("duramen", "verify", backup), backup)
        check(not glob.glob(machine.root + "/etc/systemd/system/*/duramen*"), "something is enabled")
        os.makedirs(os.path.dirname(machine.root + enabled), exist_ok=True)
        os.symlink("/usr/lib/systemd/system/duramen-backup.timer", machine.root + enabled)

        stopped = " ".join(machine.dpkg("--remove", "duramen"))
        check(stopped.startswith("stop ") and set(UNITS) <= set(stopped.split()), stopped)
        check(not machine.has("/usr/bin/duramen") and read(machine.root + settings) == edited)
        machine.dpkg("--purge", "duramen")
        check(not machine.has("/etc/duramen") and not machine.has(enabled) and machine.has(backup))

        # as on a machine that only needs the client, but for the data that is still there
        check(machine.install(package()) == [] and not glob.glob(machine.root + "/etc/systemd/system/*/duramen*"))
        with machine.start_node():
            check(machine.run("duramen", "get", "written") == "before the upgrade\n")
        serves("/usr/bin/duramen", machine.root)
        os.remove(machine.root + settings)
        machine.install(package())
    with contextlib.ExitStack() as stack:
        machine = Machine(stack)
        machine.run("rm", "-rf", "/run/systemd", "/usr/bin/systemd-sysusers")
        check(machine.install(package()) == [] and not machine.has("/var/lib/duramen"), "without systemd")
        machine.run("id", "duramen", "duramen-backup")
    check(not os.path.exists("/etc/duramen"))


if __name__ == "__main__":
    main()
