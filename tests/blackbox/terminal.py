"""A pseudo-terminal with a program in it, and the screen that a user would see. Only the standard library.

    with Terminal(["top", "--node", address]) as terminal:
        terminal.wait_for("BUSIEST KEYS")
        terminal.type("q")
        check(terminal.wait() == 0 and terminal.is_as_found())

The program is a job in the foreground of a small shell, so Ctrl-C and Ctrl-Z do what they do for a user. The screen knows
the control sequences that our programs have a use for; any other fails the test.
"""

import codecs
import contextlib
import fcntl
import os
import re
import select
import signal
import struct
import subprocess
import sys
import termios

from lib import DURAMEN, CheckFailed, WaitRanOut, eventually, own_environment, to_bytes

# Without a parent in its session a job would not be stopped by Ctrl-Z. Tells the job's pid, and then its exit code.
SHELL = r"""
import fcntl, os, signal, sys, termios
told = int(sys.argv[1])
fcntl.ioctl(1, termios.TIOCSCTTY, 0)
job = os.fork()
if job == 0:
    os.close(told)
    os.setpgid(0, 0)
    signal.signal(signal.SIGTTOU, signal.SIG_IGN)
    os.tcsetpgrp(1, os.getpid())
    for number in (signal.SIGTTOU, signal.SIGINT, signal.SIGTSTP, signal.SIGPIPE, signal.SIGHUP):
        signal.signal(number, signal.SIG_DFL)
    os.execv(sys.argv[2], sys.argv[2:])
os.write(told, b"%d\n" % job)
os.write(told, b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(job, 0)[1]))
signal.pause()
"""
PIECE = re.compile(r"\x1b\[([?0-9;]*)([@-~])|[^\x1b]", re.S)


class Screen:
    """As much of a VT100 as is needed. .modes has the private modes that are set: 1049 is the alternate screen."""

    def __init__(self, columns, rows):
        self.columns, self.rows = columns, rows
        self.cells = [[] for _ in range(rows)]
        self.row = self.column = 0
        self.modes = {7, 25}
        self.normal = None
        self.overflows = 0  # characters beyond the right edge, and moves below the last row
        self.decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self.rest = ""

    def lines(self):
        return ["".join(cells).rstrip() for cells in self.cells]

    def resize(self, columns, rows):
        self.columns, self.rows = columns, rows
        self.cells = [cells[:columns] for cells in self.cells[:rows]] + [[] for _ in range(rows - len(self.cells))]
        self.row, self.column = min(self.row, rows - 1), min(self.column, columns - 1)

    def feed(self, data):
        text, at = self.rest + self.decoder.decode(data), 0
        while at < len(text):
            piece = PIECE.match(text, at)
            if piece is None:
                if not re.fullmatch(r"\x1b(\[[?0-9;]*)?", text[at:]):
                    raise CheckFailed("unknown control sequence %r" % text[at:at + 20])
                break
            at = piece.end()
            if piece.group(2):
                self._control(piece.group(1), piece.group(2))
            else:
                self._character(piece.group())
        self.rest = text[at:]

    def _line_feed(self):
        if self.row + 1 < self.rows:
            self.row += 1
        else:
            self.cells = self.cells[1:] + [[]]

    def _character(self, character):
        if character == "\n":
            self._line_feed()
        elif character in "\r\b":
            self.column = 0 if character == "\r" else max(min(self.column, self.columns - 1) - 1, 0)
        elif character == "\t":
            self.column = min(self.column // 8 * 8 + 8, self.columns - 1)
        elif character >= " ":
            if self.column == self.columns:
                self.overflows += 1
                self.column = 0 if 7 in self.modes else self.columns - 1
                if 7 in self.modes:
                    self._line_feed()
            cells = self.cells[self.row]
            cells += " " * (self.column + 1 - len(cells))
            cells[self.column] = character
            self.column += 1

    def _mode(self, mode, on):
        if mode == 1049 and on and mode not in self.modes:
            self.normal = self.cells, self.row, self.column
            self.cells = [[] for _ in range(self.rows)]
        elif mode == 1049 and not on and mode in self.modes:
            self.cells, self.row, self.column = self.normal
            self.resize(self.columns, self.rows)
        (self.modes.add if on else self.modes.discard)(mode)

    def _control(self, text, letter):
        numbers = [int(word or 0) for word in text.lstrip("?").split(";")] + [0]
        count = max(numbers[0], 1)
        if letter == "m":
            return
        if letter in "hl":
            return self._mode(numbers[0], letter == "h")
        row, column = self.row, min(self.column, self.columns - 1)
        places = {"H": (count - 1, max(numbers[1], 1) - 1), "A": (row - count, column), "B": (row + count, column),
                  "C": (row, column + count), "D": (row, column - count), "G": (row, count - 1)}
        if letter in places:
            row, column = places[letter]
            self.overflows += row >= self.rows
            self.row, self.column = max(0, min(row, self.rows - 1)), max(0, min(column, self.columns - 1))
        elif letter in "@P":
            cells = self.cells[row]
            cells[column:column + count * (letter == "P")] = " " * count * (letter == "@")
            del cells[self.columns:]
        elif letter in "JK" and numbers[0] in (0, 2):
            del self.cells[row][0 if numbers[0] else column:]
            for other in range(0 if numbers[0] else row + 1, self.rows) if letter == "J" else ():
                self.cells[other] = []
        else:
            raise CheckFailed("unknown control sequence %r" % (text + letter))


class Terminal:
    """`duramen ARGS` in a terminal. .raw has all that it has written."""

    def __init__(self, args, columns=80, rows=24, env=None):
        self.master, self.slave = os.openpty()
        self.screen = Screen(columns, rows)
        self.raw = b""
        self.code = None
        self.resize(columns, rows)
        self.found = termios.tcgetattr(self.slave)
        environment = {name: value for name, value in own_environment().items() if name != "NO_COLOR"}
        told, telling = os.pipe()
        self.shell = subprocess.Popen(
            [sys.executable, "-IS", "-c", SHELL, str(telling), DURAMEN] + [str(arg) for arg in args], stdin=self.slave,
            stdout=self.slave, stderr=self.slave, pass_fds=[telling], start_new_session=True,
            env={**environment, "TERM": "xterm", **(env or {})})
        os.close(telling)
        self.told = os.fdopen(told, "rb", buffering=0)
        self.pid = int(self.told.readline())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if not self.has_ended():
            with contextlib.suppress(ProcessLookupError):  # it has just ended, and the shell has not said so yet
                self.signal(signal.SIGKILL)
        self.shell.kill()
        self.shell.wait()
        self.told.close()
        os.close(self.master)
        os.close(self.slave)

    def type(self, keys):
        os.write(self.master, to_bytes(keys))

    def signal(self, number):
        os.kill(self.pid, number)

    def resize(self, columns, rows):
        self.lines()
        self.screen.resize(columns, rows)
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def lines(self):
        """The screen, after all that has come."""
        while select.select([self.master], [], [], 0)[0]:
            data = os.read(self.master, 1 << 16)
            self.raw += data
            self.screen.feed(data)
        return self.screen.lines()

    def text(self):
        return "\n".join(self.lines())

    def is_drawing(self):
        """A full-screen program has drawn only part of a frame, so rows of the last frame may still show."""
        return 1049 in self.screen.modes and self.screen.row < self.screen.rows - 1 and not self.raw.endswith(b"\033[J")

    def wait_for(self, *patterns, seconds=None):
        """Returns the screen's text when it has all these regular expressions at once; ^ and $ are about lines."""
        def shown():
            text = self.text()
            return not self.is_drawing() and all(re.search(pattern, text, re.M) for pattern in patterns) and (text,)

        try:
            return eventually(shown, seconds, "the screen shows %r" % (patterns,))[0]
        except WaitRanOut as error:
            raise WaitRanOut("%s\n%s" % (error, self.text())) from None

    def has_ended(self):
        if self.code is None and select.select([self.told], [], [], 0)[0]:
            self.code = int(self.told.readline())
        return self.code is not None

    def wait(self):
        """Returns the exit code; negative: ended by that signal."""
        eventually(lambda: self.lines() and self.has_ended(), what="the program ends")
        self.lines()
        return self.code

    def is_stopped(self):
        with open("/proc/%d/stat" % self.pid, encoding="ascii") as stat:
            return stat.read().rsplit(")", 1)[1].split()[0] == "T"

    def is_as_found(self):
        """The normal screen, with its cursor, and the settings of the start."""
        self.lines()
        return self.screen.modes == {7, 25} and termios.tcgetattr(self.slave) == self.found
