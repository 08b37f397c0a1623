"""Helpers for black-box tests: run the built program, talk to it, and leave nothing behind.

Only the standard library. The program's path comes from $DURAMEN (as script_test sets it), else from
build/release. A node started here dies with the test, whatever ends the test.

    from lib import Node, run, check, main

    def test_value_survives_kill9():
        with Node() as node:
            client = node.client()
            check(client.cmd("SET", "k", "v") == "OK")
            node.kill9()
            node.start()
            check(node.client().cmd("GET", "k") == b"v")

    main()          # runs every test_* function of the calling script

Replies: simple strings are str, bulk strings bytes, integers int, nil None, errors RespError objects
(returned, not raised), arrays lists, RESP3 maps dict, sets a SetReply list, pushes a PushReply list.

tests/run.py finds the functions by itself. @labels("long") on one, or TEST_LABELS = ["long"] for a whole script, says
in which runs it is (tests/catalog.py). A test that cannot run here calls skip(reason).

Whatever a test checks, it also fails if:
- a node or a command crashes, or a node ends although the test has not signalled it, removed it or waited for its end;
- a client gets -UNKNOWN or -CLUSTERDOWN before the test has stopped or cut off one of several nodes, or called
  expect_outage().
"""

import atexit
import ctypes
import http.client
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

from verdict import CheckFailed, fail_later, has_label, in_time, labels, run_functions, skip, skip_part  # noqa: F401

SOURCE = os.environ.get("SOURCE") or os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
DURAMEN = os.environ.get("DURAMEN") or os.path.join(SOURCE, "build", "release", "duramen")
CONFINED = os.path.join(SOURCE, "tests", "lib", "confined")

EXIT_DONE, EXIT_FAILED, EXIT_USAGE, EXIT_DAMAGED, EXIT_DURABILITY = 0, 1, 2, 3, 4

CRASH_SIGNALS = (signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGSYS)
CRASH_LINE = re.compile(r"duramen: bug: .*|\w+Sanitizer: .*|\S+ runtime error: .*")
PATIENCE = 60  # seconds that a test waits for an event without a deadline
os.environ.setdefault("DURAMEN_CPUS", "8")  # nodes take the defaults of a large machine: the ring WAL and I/O threads

_nodes = []
_folders = []
_outage_expected = False
_files_read = set()


def _note_open(event, arguments):
    if event == "open" and isinstance(arguments[0], str) and arguments[0].startswith(SOURCE):
        _files_read.add(arguments[0])


sys.addaudithook(_note_open)


def _files_used():
    """What this script has read or imported, relative to SOURCE. The long run reopens its tests when one of these changes."""
    modules = {os.path.abspath(getattr(module, "__file__", None) or "/") for module in list(sys.modules.values())}
    return sorted({os.path.relpath(path, SOURCE) for path in _files_read | modules if path.startswith(SOURCE)})


class RespError(Exception):
    """An error reply. str() is the whole line without the leading '-'; .word is its first word."""

    @property
    def word(self):
        return str(self).split(" ", 1)[0]

    def __eq__(self, other):
        return isinstance(other, RespError) and str(self) == str(other)

    __hash__ = Exception.__hash__


class PushReply(list):
    """A RESP3 push message."""


class SetReply(list):
    """A RESP3 set."""


class ConnectionLost(Exception):
    """The server closed the connection, or died, before a whole reply had come."""


class NodeExited(Exception):
    """The process ended before it was ready. .code and .stderr say how."""

    def __init__(self, code, stderr):
        super().__init__("node exited with %s: %s" % (code, stderr.strip()))
        self.code = code
        self.stderr = stderr


class WaitRanOut(CheckFailed):
    """An event that the test waited for did not happen."""


def expect_outage():
    """Allows -UNKNOWN and -CLUSTERDOWN, and their HTTP forms, until the test's last node is closed. Stopping a node or
    cutting a link calls this. A test that causes an outage in another way calls it, and says how."""
    global _outage_expected
    _outage_expected = True


def _note_outage(reply):
    if not _outage_expected:
        fail_later("the test has caused no outage, but a client got %r" % reply)


def check(condition, message="", *details):
    """Like assert, but never switched off. details are shown with repr()."""
    if not condition:
        raise CheckFailed(" ".join([str(message)] + [repr(detail) for detail in details]).strip() or "check failed")


def eventually(predicate, seconds=None, what="condition"):
    """Calls predicate() until it returns something true, which is returned.

    `seconds` is a deadline that must hold. State one only if the product promises it, or if a fallback would bring the
    same result later. The test fails if the result is still false at the deadline. A true result that a slow call
    returns after it counts as a missed in_time()."""
    deadline = PATIENCE if seconds is None else seconds
    began = time.monotonic()
    while True:
        result = predicate()
        waited = time.monotonic() - began
        if result:
            in_time(seconds is None or waited <= seconds, "only after %.1f s: %s" % (waited, what))
            return result
        if waited >= deadline:
            raise WaitRanOut("not within %.1f s: %s" % (deadline, what))
        time.sleep(min(max(0.005, waited / 10), 0.05))  # polling takes CPU time from the nodes


def temp_folder(prefix="duramen-test-"):
    """A new folder, removed when the test ends."""
    folder = tempfile.mkdtemp(prefix=prefix)
    _folders.append(folder)
    return folder


def take_seed(name="SEED"):
    """What a test's dice begin with, printed for a replay: the environment's; else always the same, so that CI judges the
    change and not its luck; with DURAMEN_LONG a new one."""
    seed = int(os.environ.get(name) or (random.SystemRandom().randrange(1 << 30) if os.environ.get("DURAMEN_LONG") else 1))
    print("%s=%d" % (name, seed), flush=True)
    return seed


def own_environment():
    """Without the settings of the caller's node."""
    meant = ("DURAMEN_BUG", "DURAMEN_CPUS", "DURAMEN_NO_URING", "DURAMEN_IO_THREADS")
    return {name: value for name, value in os.environ.items() if name in meant or not name.startswith("DURAMEN_")}


def to_bytes(value):
    if isinstance(value, bytes):
        return value
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    return str(value).encode()


def encode(args):
    """One command as RESP bytes."""
    parts = [b"*%d\r\n" % len(args)]
    for arg in args:
        arg = to_bytes(arg)
        parts.append(b"$%d\r\n%b\r\n" % (len(arg), arg))
    return b"".join(parts)


class Client:
    """A RESP connection. Not thread-safe."""

    def __init__(self, port, host="127.0.0.1", timeout=120.0):
        self.socket = socket.create_connection((host, port), timeout=timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = bytearray()
        self.at = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.socket.close()

    def cmd(self, *args):
        """Sends one command and returns its reply."""
        self.send_raw(encode(args))
        return self.read()

    def must(self, *args):
        """cmd(), but an error reply is raised."""
        reply = self.cmd(*args)
        if isinstance(reply, RespError):
            raise reply
        return reply

    def pipeline(self, commands):
        """Sends all commands (each a tuple or list) at once; returns their replies in order. Sends from a
        thread of its own, so that neither side can block the other however much is sent."""
        commands = list(commands)
        data = b"".join(encode(command) for command in commands)
        if len(data) < 32768:
            self.send_raw(data)
            return [self.read() for _ in commands]
        failed = []

        def send():
            try:
                self.socket.sendall(data)
            except OSError as error:
                failed.append(error)

        sender = threading.Thread(target=send, daemon=True)
        sender.start()
        try:
            return [self.read() for _ in commands]
        finally:
            sender.join(timeout=60)

    def must_all(self, commands):
        """pipeline(), but the first error reply is raised."""
        replies = self.pipeline(commands)
        for reply in replies:
            if isinstance(reply, RespError):
                raise reply
        return replies

    def send(self, *args):
        """Sends one command without waiting for its reply."""
        self.send_raw(encode(args))

    def send_raw(self, data):
        try:
            self.socket.sendall(data)
        except (BrokenPipeError, ConnectionResetError) as error:
            raise ConnectionLost(str(error))

    def _fill(self):
        if self.at > 0:
            del self.buffer[: self.at]
            self.at = 0
        try:
            data = self.socket.recv(1 << 18)
        except ConnectionResetError as error:
            raise ConnectionLost(str(error))
        if not data:
            raise ConnectionLost("closed by the server")
        self.buffer += data

    def _line(self):
        while True:
            end = self.buffer.find(b"\r\n", self.at)
            if end >= 0:
                line = bytes(self.buffer[self.at : end])
                self.at = end + 2
                return line
            self._fill()

    def _exactly(self, size):
        while len(self.buffer) - self.at < size + 2:
            self._fill()
        data = bytes(self.buffer[self.at : self.at + size])
        if bytes(self.buffer[self.at + size : self.at + size + 2]) != b"\r\n":
            raise ValueError("reply is not RESP: no line end after %d bytes" % size)
        self.at += size + 2
        return data

    def closed_by_server(self):
        """Waits until the server closes the connection; False if it sends something instead."""
        try:
            self._fill()
            return False
        except ConnectionLost:
            return True

    def read(self):
        """Reads one reply."""
        line = self._line()
        kind, rest = line[:1], line[1:]
        if kind == b"+":
            return rest.decode("latin-1")
        if kind == b"-":
            if rest.startswith((b"UNKNOWN ", b"CLUSTERDOWN ")):
                _note_outage(line)
            return RespError(rest.decode("latin-1"))
        if kind == b":":
            return int(rest)
        if kind == b"$":
            size = int(rest)
            return None if size < 0 else self._exactly(size)
        if kind == b"!":
            return RespError(self._exactly(int(rest)).decode("latin-1"))
        if kind == b"=":
            return self._exactly(int(rest))[4:]
        if kind == b"_":
            return None
        if kind == b"#":
            return rest == b"t"
        if kind == b",":
            return float(rest)
        if kind == b"(":
            return int(rest)
        if kind in (b"*", b"~", b">"):
            size = int(rest)
            if size < 0:
                return None
            items = [self.read() for _ in range(size)]
            return items if kind == b"*" else SetReply(items) if kind == b"~" else PushReply(items)
        if kind == b"%":
            reply = {}
            for _ in range(int(rest)):
                key = self.read()
                reply[key if not isinstance(key, list) else tuple(key)] = self.read()
            return reply
        if kind == b"|":
            for _ in range(2 * int(rest)):
                self.read()
            return self.read()
        raise ValueError("reply is not RESP: %r" % line[:80])


_libc = ctypes.CDLL(None)


def _ask_for_death_signal():
    _libc.prctl(1, signal.SIGKILL, 0, 0, 0)  # PR_SET_PDEATHSIG


def _die_with_parent():
    """What to run in a child. The kernel ties it to the starting thread, so only the main one asks for it."""
    return _ask_for_death_signal if threading.current_thread() is threading.main_thread() else None


class Node:
    """A running `duramen serve` on free ports. data=None: a temporary folder of its own.

    args are added to the command line, env to the environment; wrapper is put before the program
    (["strace", ...]). start=False only prepares. A with block ends the process and removes what is
    temporary. Another `program` may be set before a start."""

    program = DURAMEN

    def __init__(self, data=None, args=(), env=None, start=True, wrapper=(), ready_seconds=120.0):
        self.own_folder = data is None
        self.data = data if data is not None else os.path.join(temp_folder(), "data")
        self.args = list(args)
        self.env = dict(env or {})
        self.wrapper = list(wrapper)
        self.ready_seconds = ready_seconds
        self.process = None
        self.expected_codes = set()  # the exit codes of this process that the test has asked for
        self.ready = {}
        self.resp_port = self.http_port = self.peer_port = None
        self.log_path = os.path.join(temp_folder("duramen-log-"), "stderr")
        _nodes.append(self)
        if start:
            self.start()

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None:
            self.print_log()
        self.close()

    def command(self):
        command = self.wrapper + [self.program, "serve", "--data", self.data]
        for flag in ("--listen", "--http", "--peer"):
            if flag not in self.args:
                command += [flag, "127.0.0.1:0"]
        return command + [str(arg) for arg in self.args]

    def start(self):
        """Starts (again) on the same data and waits for the ready line. NodeExited if it ends first."""
        check(self.process is None or self.process.poll() is not None, "the node runs already")
        self.check_end()
        self.expected_codes = set()
        environment = own_environment()
        environment["DURAMEN_SECCOMP"] = "kill"  # so that every test shows that the filter fits
        if has_label("spread"):
            environment["DURAMEN_INITIAL_LAYOUT"] = "spread"
        environment.update({name: str(value) for name, value in self.env.items()})
        command = self.command()
        # what is preloaded would count and stop the calls of the wrapper, too
        if environment.get("CONFINE_NODES") and self.program != CONFINED and "LD_PRELOAD" not in environment:
            environment["CONFINED"] = self.program
            command = [CONFINED if word == self.program else word for word in command]
        with open(self.log_path, "ab") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
                env=environment, start_new_session=True, preexec_fn=_die_with_parent())
        line = self._ready_line()
        self.ready = dict(part.split("=", 1) for part in line.split()[1:] if "=" in part)

        def port(name):
            text = self.ready.get(name, "off")
            return int(text.rsplit(":", 1)[1]) if ":" in text else None

        self.resp_port, self.http_port, self.peer_port = port("resp"), port("http"), port("peer")
        return self

    def _ready_line(self):
        timer = threading.Timer(self.ready_seconds, self.process.kill)
        timer.start()
        try:
            for line in self.process.stdout:
                line = line.decode("utf-8", "replace").strip()
                if line.startswith("ready "):
                    threading.Thread(target=self._drain, args=(self.process.stdout,), daemon=True).start()
                    return line
        finally:
            timer.cancel()
        raise NodeExited(self.wait(), self.stderr())

    @staticmethod
    def _drain(stream):
        try:
            while stream.read(65536):
                pass
        except (OSError, ValueError):
            pass

    @property
    def pid(self):
        return self.process.pid

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def stderr(self):
        """What this run has written to stderr so far."""
        with open(self.log_path, "rb") as log:
            log.seek(self.log_start)
            return log.read().decode("utf-8", "replace")

    def print_log(self):
        """Prints the end of the log, for a test that has failed."""
        if self.process is not None and self in _nodes:
            print("stderr of the node on %s:\n%s" % (self.data, self.stderr()[-2000:]), flush=True)

    def processor_seconds(self):
        """What the process has used: what others do on this machine is not in it."""
        clock = ctypes.c_int()  # /proc/PID/stat counts in steps of 10 ms, too coarse for an idle node
        check(ctypes.CDLL(None).clock_getcpuclockid(self.pid, ctypes.byref(clock)) == 0, "the process runs")
        return time.clock_gettime(clock.value)

    def check_end(self):
        """Fails the test if the process has ended, and not in a way that the test asked for. The log shows a crash that
        a kill has overtaken, and a sanitizer's report, whose exit code is an ordinary one."""
        if self.process is None or self.process.poll() is None or self not in _nodes:
            return
        code, log = self.process.returncode, self.stderr()
        crash = CRASH_LINE.search(log)
        if crash or code not in self.expected_codes:
            fail_later("the node on %s ended unexpectedly with %s:\n%s" % (
                self.data, signal.Signals(-code).name if code < 0 else "exit code %d" % code,
                log[crash.start():][:4000] if crash else log[-1500:]))

    def has_peers(self):
        return "--join" in self.args or any(":%s" % self.peer_port in str(node.command()) for node in _nodes if node is not self)

    def signal(self, number):
        """Sends a signal, unless the process has ended."""
        if not self.alive():
            return
        if number in (signal.SIGTERM, signal.SIGINT):
            self.expected_codes.add(EXIT_DONE)
        elif number == signal.SIGKILL or number in CRASH_SIGNALS:
            self.expected_codes.add(-number)
        if number not in (signal.SIGHUP, signal.SIGCONT) and self.has_peers():  # a single node knows every outcome
            expect_outage()
        self.process.send_signal(number)

    def wait(self, seconds=120.0):
        """Waits for the process to end by itself; returns its exit code (negative: killed by that signal), which the
        caller checks."""
        code = self.process.wait(timeout=seconds)
        if code >= 0:
            self.expected_codes.add(code)
        return code

    def kill9(self):
        """Kills the process at once, and whatever it started; returns when it is gone."""
        self.signal(signal.SIGKILL)
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        return self.process.wait(timeout=60)

    def damage_value(self, value: bytes) -> None:
        """Flips a bit of a value of the stopped node, wherever the store's file has it."""
        with open(os.path.join(self.data, "db", "data.mdb"), "r+b") as file:
            content = file.read()
            check(value in content, "the value is in the store", self.data, value)
            file.seek(0)
            file.write(content.replace(value, bytes([value[0] ^ 1]) + value[1:]))

    def term(self, seconds=120.0):
        """SIGTERM, as an operator stops a node; returns the exit code."""
        self.signal(signal.SIGTERM)
        return self.process.wait(timeout=seconds)

    def restart(self):
        check(self.term() == 0, "clean stop failed:", self.process.returncode, self.stderr()[-2000:])
        return self.start()

    def close(self):
        """Ends the process and removes a temporary data folder."""
        global _outage_expected
        if self.process is not None:
            self.kill9()
            self.process.stdout.close()
            self.check_end()
        if self in _nodes:
            _nodes.remove(self)
        if not _nodes:
            _outage_expected = False
        if self.own_folder:
            _remove(os.path.dirname(self.data))
        _remove(os.path.dirname(self.log_path))

    def client(self, timeout=120.0):
        return Client(self.resp_port, timeout=timeout)

    def http(self, method, path, body=None, headers=None, timeout=120.0):
        """One request; returns (status, headers as a dict with lower-case names, body bytes)."""
        connection = http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=timeout)
        try:
            connection.request(method, path, body=body, headers=headers or {})
            response = connection.getresponse()
            reply = response.read()
            if response.status == 504 or (response.status == 503 and b'"code":"unavailable"' in reply):
                _note_outage(reply)
            return response.status, {name.lower(): value for name, value in response.getheaders()}, reply
        finally:
            connection.close()

    def http_connection(self, timeout=120.0):
        return http.client.HTTPConnection("127.0.0.1", self.http_port, timeout=timeout)

    @property
    def http_address(self):
        return "127.0.0.1:%d" % self.http_port


class Result:
    """What a finished command left: .code, .out, .err (text)."""

    def __init__(self, code, out, err):
        self.code, self.out, self.err = code, out, err
        if -code in CRASH_SIGNALS or CRASH_LINE.search(err):
            fail_later("a command has crashed: %r" % self)

    def __repr__(self):
        return "exit %s, out %r, err %r" % (self.code, self.out[-800:], self.err[-800:])


def run(*args, timeout=300.0, env=None, stdin=None, text=True, program=None):
    """Runs `duramen ARGS` to its end."""
    environment = own_environment()
    environment.pop("DURAMEN_IO_THREADS", None)  # it is meant for nodes, and would outrank a test's config file
    environment.update(env or {})
    done = subprocess.run(
        [program or DURAMEN] + [str(arg) for arg in args], input=stdin,
        stdin=None if stdin is not None else subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.PIPE, timeout=timeout, env=environment, preexec_fn=_die_with_parent())
    error = done.stderr.decode("utf-8", "replace")
    return Result(done.returncode, done.stdout.decode("utf-8", "replace") if text else done.stdout, error)


def is_for_arm64():
    """There long double has more digits than on x86-64, in Redis too."""
    with open(DURAMEN, "rb") as program:
        return program.read(20)[18] == 0xB7


def dump(client, bucket=0):
    """Every key of a bucket with its value and its expiry time (ms since 1970, -1: never)."""
    client.must("SELECT", bucket)
    keys, cursor = [], "0"
    while True:
        cursor, page = client.must("SCAN", cursor, "COUNT", 1000)
        keys += page
        if cursor == b"0":
            break
    keys = sorted(set(keys))
    found = {}
    for start in range(0, len(keys), 500):
        part = keys[start : start + 500]
        values = client.pipeline([("GET", key) for key in part])
        expires = client.pipeline([("PEXPIRETIME", key) for key in part])
        for key, value, expiry in zip(part, values, expires):
            if value is not None:
                found[key] = (value, expiry)
    return found


def _remove(folder):
    if folder in _folders:
        _folders.remove(folder)
    shutil.rmtree(folder, ignore_errors=True)


@atexit.register
def _cleanup():
    for node in list(_nodes):
        try:
            node.close()
        except Exception as error:  # the others still have to go
            print("cleanup: %s" % error, file=sys.stderr)
    for folder in list(_folders):
        _remove(folder)


def _end_test(failed):
    """Closes the nodes that a test has left, so that each test answers for its own."""
    global _outage_expected
    for node in list(_nodes):
        if failed:
            node.print_log()
        node.close()
    _outage_expected = False


def main():
    """Runs the caller's test_* functions in order (or those named on the command line); exit 1 if one fails, else 75 if
    one was slow, else 77 if one was skipped."""
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))
    if not os.access(DURAMEN, os.X_OK):
        sys.exit("no program at %s: build it, or set DURAMEN" % DURAMEN)
    sys.exit(run_functions(_end_test, _files_used))
