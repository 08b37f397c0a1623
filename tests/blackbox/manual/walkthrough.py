#!/usr/bin/env python3
"""Does what README.md and docs/TUTORIAL.md say, line by line, on the ports that they name, in a network of its own.

    ```sh        is the first terminal: its last command stays, and must print the `ready` line that the page quotes
    ```console   is the second: one shell gets each line behind `$ `, and must answer with the lines that follow, and no others
    ```python    is run, and prints what the comments behind its print() say

A command must end with 0, unless the remark behind it says "exit code 1". If that says "the figures vary", numbers with their
units may differ. The dashboard must be at each address that the page links to, when the page does so.
"""

import contextlib
import os
import pty
import re
import select
import shutil
import signal
import subprocess
import sys
import threading
import time
import tty
import urllib.request

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import check, eventually, in_time, main, private  # noqa: E402
from lib import DURAMEN, SOURCE, labels, own_environment, skip, temp_folder  # noqa: E402

TEST_LABELS = ["cluster"]

END = "-- ended with"
NOTES = re.compile(r"^(bash: line \d+: +\d+ (Killed|Terminated)|waiting up to) .*\n|^.*\r\x1b\[K", re.M)
STEPS = re.compile(r"^```(\w*)\n(.*?)\n```$|<(http://127\.0\.0\.1:\d+/)>", re.M | re.S)


def lines_of(text, figures_vary):
    if figures_vary:
        text = re.sub(r"its leader is n[13]$", "its leader is alive", text, flags=re.M)
        text = re.sub(r"(?<![\w.:])[0-9][0-9,.:]*(?: ?(?:[KMGT]i?B|B|s|min)\b|%)?(?![\w:])", "N", text)
        text = re.sub(r" +", " ", text)
    return [line.rstrip() for line in text.split("\n") if line.strip()]


class Terminal:
    """A shell that is given one line after the other, and prints to a terminal, where some commands say other things."""

    def __init__(self, folder, path):
        environment = {**own_environment(), "PATH": path, "HOME": folder, "PYTHONDONTWRITEBYTECODE": "1", "NO_COLOR": "1"}
        self.screen, output = pty.openpty()
        tty.setraw(output)
        self.shell = subprocess.Popen(["bash"], cwd=folder, env=environment, bufsize=0, start_new_session=True,
                                      stdin=subprocess.PIPE, stdout=output, stderr=output)
        os.close(output)
        self.reader = None

    def type(self, line):
        self.shell.stdin.write(line.encode() + b"\n")

    def read_until(self, pattern, seconds):
        said, until = b"", time.monotonic() + seconds
        while (found := re.search(pattern, said.decode(errors="replace"), re.M)) is None:
            check(select.select([self.screen], [], [], max(0, until - time.monotonic()))[0], "it takes too long:", said)
            try:
                said += os.read(self.screen, 65536)
            except OSError:
                check(False, "the shell has ended:", said)
        return found

    def run(self, command):
        """What it prints, and its exit code. Notes on jobs and on progress come by chance, and are left out."""
        self.type("{ %s\n} </dev/null\necho \"%s $?\"" % (command, END))
        found = self.read_until(END + r" (\d+)\n", 120)
        return NOTES.sub("", found.string[:found.start()]), int(found[1])

    def ignore_the_rest(self):
        """A terminal that nobody reads would hold up the node's log."""
        def read():
            with contextlib.suppress(OSError):
                while os.read(self.screen, 65536):
                    pass
        self.reader = threading.Thread(target=read, daemon=True)
        self.reader.start()

    def close(self):
        os.killpg(self.shell.pid, signal.SIGKILL)
        self.shell.wait()
        if self.reader is not None:
            self.reader.join(60)
        os.close(self.screen)


class Reader:
    """Somebody with two terminals. `clone`: the command that brings the sources."""

    def __init__(self, clone, path):
        self.home, self.clone, self.path = temp_folder("duramen-walk-"), clone, path
        self.first, self.second = Terminal(self.home, path), None
        self.commands = self.pages = 0

    def start(self, block, page):
        self.first.type(self.clone + "\n" + block)
        ready = self.first.read_until(r"^ready .*(?=\n)", 600)[0]
        check(ready in page, "the page does not show", ready)
        self.first.ignore_the_rest()
        self.second = Terminal(os.path.join(self.home, "duramen"), self.path)

    def console(self, block):
        check(block.startswith("$ "), "a block must begin with a command:", block)
        for step in re.split(r"^\$ ", block, flags=re.M)[1:]:
            command, _, expected = step.partition("\n")
            if command.endswith("<<'END'"):
                body, expected = (expected + "\n").split("END\n", 1)
                command += "\n" + body + "END"
            said, code = self.second.run(command)
            vary, until = "the figures vary" in command, time.monotonic() + 30
            # a busy machine takes longer to see what has happened than the page sleeps
            while vary and command.startswith("duramen status") and lines_of(said, vary) != lines_of(expected, vary) \
                    and time.monotonic() < until:
                said, code = self.second.run("sleep 1; " + command)
            check(lines_of(said, vary) == lines_of(expected, vary),
                  "$ %s\nshould have said:\n%s\nbut said:\n%s" % (command, expected, said))
            check(code == (1 if "exit code 1" in command else 0), command, "ended with", code)
            self.commands += 1

    def python(self, block):
        said, code = self.second.run("python3 - <<'END'\n%s\nEND" % block)
        check((said.splitlines(), code) == (re.findall(r"print\(.*\) +# (.*)", block), 0), block, said)

    def browse(self, address):
        with urllib.request.urlopen(address, timeout=30) as answer:
            check(answer.headers.get_content_type() == "text/html" and b"Duramen" in answer.read(), address)
        self.pages += 1

    def follow(self, page):
        for kind, block, address in STEPS.findall(page):
            if address:
                self.browse(address)
            elif kind == "sh" and self.second is None:
                self.start(block, page)
            elif kind == "sh":
                check(block.startswith("./scripts/test ") and "\n" not in block, "nothing runs this:", block)
            else:
                {"console": self.console, "python": self.python}[kind](block)

    def close(self):
        for terminal in (self.first, self.second):
            if terminal is not None:
                terminal.close()


def listening():
    return subprocess.run(["ss", "-Hltn"], capture_output=True, text=True, check=True).stdout.split("\n")[:-1]


def walk(name, clone, path):
    with open(os.path.join(SOURCE, name), encoding="utf-8") as file:
        page = file.read()
    reader = Reader(clone, path)
    try:
        reader.follow(page)
        check(reader.commands >= 15 and reader.pages >= 1, "too little was found:", reader.commands, reader.pages)
        eventually(lambda: len(listening()) == 3, 60, "at the end only the first terminal's node runs")
    finally:
        reader.close()
    eventually(lambda: not listening(), 60, "the ports are free")


def toolchain(*names):
    """Returns a folder with this machine's compiler and these further tools, since Debian's are too old."""
    tools = temp_folder("duramen-tools-")
    for name in ("cc", *names):
        os.symlink(shutil.which(name), os.path.join(tools, name))
    return tools


def walk_with_the_built_program(name):
    """The scripts are the real ones; their build finds that nothing is to be done."""
    clone = temp_folder("duramen-clone-")
    for folder in ("scripts", "examples"):
        shutil.copytree(os.path.join(SOURCE, folder), os.path.join(clone, folder))
    os.makedirs(os.path.join(clone, "build/release"))
    os.symlink(os.path.abspath(DURAMEN), os.path.join(clone, "build/release/duramen"))
    tools = toolchain()
    with open(os.path.join(tools, "cmake"), "w", encoding="utf-8") as cmake:
        cmake.write('#!/bin/sh\n[ "$1" != --version ] || exec %s --version\n' % shutil.which("cmake"))
    os.chmod(cmake.name, 0o755)
    walk(name, "cp -a %s duramen && cd duramen" % clone, tools + ":/usr/bin:/bin")


def test_the_readme():
    walk_with_the_built_program("README.md")


def test_the_tutorial():
    walk_with_the_built_program("docs/TUTORIAL.md")


@labels("long", "serial")
def test_the_readme_from_a_fresh_clone():
    began = time.monotonic()
    walk("README.md", "git clone -q %s duramen && cd duramen" % SOURCE, toolchain("cmake") + ":/usr/bin:/bin")
    print("%.0f s from the clone to the end" % (time.monotonic() - began))
    in_time(time.monotonic() - began < 600, "ten minutes")


if __name__ == "__main__":
    if not private():
        skip("the ports of the pages can only be used in a network namespace, which needs root")
    sys.exit(main())
