"""File systems of a test's own whose power can be cut: ext4 in a file, loop-mounted, with a journal. The shutdown ioctl drops
everything that was not synced, journal included, as a power cut does; the next mount replays the journal."""

import ctypes
import fcntl
import os
import shutil
import struct
import subprocess
import tempfile

EXT4_IOC_SHUTDOWN = 0x8004587D  # _IOR('X', 125, u32)
GOING_FLAGS_NOLOGFLUSH = 2
EXIT_DURABILITY = 4
CLONE_NEWNS, MS_REC, MS_SLAVE = 0x00020000, 0x4000, 0x80000


class LoopFileSystem:
    """An ext4 in a file, mounted; unmounted and removed at the end whatever happens."""

    def __init__(self, megabytes):
        self.folder = tempfile.mkdtemp(prefix="duramen-powercut-")
        self.image = os.path.join(self.folder, "disk.img")
        self.mountpoint = os.path.join(self.folder, "mnt")
        os.mkdir(self.mountpoint)
        with open(self.image, "wb") as image:
            image.truncate(megabytes << 20)
        # without blocks that only root can use: a full disk is full for everybody
        subprocess.run(["mkfs.ext4", "-qF", "-m", "0", self.image], check=True)

    def mount(self):
        subprocess.run(["mount", "-o", "loop", self.image, self.mountpoint], check=True)

    def unmount(self):
        subprocess.run(["umount", self.mountpoint], check=True)

    def cut(self, *nodes):
        """`nodes` run on this disk, and may notice the failing writes before the test kills them."""
        for node in nodes:
            node.expected_codes.add(EXIT_DURABILITY)
        handle = os.open(self.mountpoint, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(handle, EXT4_IOC_SHUTDOWN, struct.pack("I", GOING_FLAGS_NOLOGFLUSH))
        finally:
            os.close(handle)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        subprocess.run(["umount", "-l", self.mountpoint], stderr=subprocess.DEVNULL)
        shutil.rmtree(self.folder, ignore_errors=True)


def leave_the_hosts_mounts():
    """Tests that run beside this one take copies of the host's mounts, and each would keep a disk alive that was cut off
    and unmounted here: mounted again, it would still be cut off."""
    libc = ctypes.CDLL(None)
    if libc.unshare(CLONE_NEWNS) == 0:
        libc.mount(b"none", b"/", None, MS_REC | MS_SLAVE, None)


def can_cut_power():
    """Root, loop devices, mkfs.ext4 and the ioctl are there."""
    if os.geteuid() != 0 or shutil.which("mkfs.ext4") is None:
        return False
    leave_the_hosts_mounts()
    with LoopFileSystem(32) as disk:
        try:
            disk.mount()
            disk.cut()
            disk.unmount()
        except (subprocess.CalledProcessError, OSError):
            return False
    return True
