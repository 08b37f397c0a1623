#!/usr/bin/env python3
"""What the manual of a release showed works in every later version, with the same answers.

tests/golden/uses/VERSION.txt has short uses in the form of the manual, each behind its `$`, and then what that version
answered. They are run in their order, against one node. `redis-cli` and `curl` stand for this file's own clients: what
counts is what the program answers, not how others print it. A release adds what is new in its manual:

    DURAMEN=build/release/duramen tests/blackbox/upgrades/uses.py --record tests/golden/uses/0.2.0.txt
"""

import glob
import json
import os
import re
import shlex
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import DURAMEN, SOURCE, Node, RespError, check, labels, main, own_environment, temp_folder  # noqa: E402

FILES = os.path.join(SOURCE, "tests", "golden", "uses")
# Answers that were wrong, and why they are others now.
CORRECTED: dict[str, str] = {
    "$ redis-cli LPUSH list a": "it was an unknown command; there are lists since 0.5.0",
}
# Complaints that are worded anew, and what they still have to say. They stay one line, with the same exit code.
REWORDED = {
    "$ duramen serve --data": "--data",
    "$ duramen verify nothing": "No such file or directory",
    "$ duramen member remove n1": "n1 is the only member",
    "$ duramen member replace nobody": 'there is no member called "nobody"',
    "$ duramen leader transfer nobody": "there is no ",
}
# Explanations behind an error's code that are in other words now. All else in the answer stays.
NEW_WORDS = {
    "this epoch does not have the right to the key (any more)": "this epoch does not hold the key's lease",
    "what this command writes depends on what the key has, and that": "this command reads the key before it writes, which",
    "nothing is known of this client here; nothing was run: start anew":
        "this client id is unknown or has expired; nothing was run: start again",
    "is not an empty folder": "is not an empty directory",
    "log records checked": "WAL records checked",
}
# Outputs that have moved behind a flag, where they have to be whole.
MOVED = {
    # `status` has to begin with the verdict since 0.7.0, and shows a row a node in the place of raw fields
    "$~ duramen status": "$~ duramen status --details",
}
ASKS_A_NODE = ("status", "member", "leader", "move", "route", "bucket", "own", "directory", "backup", "compact",
               "get", "set", "put", "del", "scan", "cli", "import", "export")
HEADERS = ("content-type", "etag", "allow", "retry-after", "accept-encoding")
SETTINGS = "data = here\nname = a\nlisten = 127.0.0.1:7379\nhttp = 127.0.0.1:7380\npeer = 127.0.0.1:7381\n"


def shown(reply, indent=""):
    """As redis-cli shows it."""
    if isinstance(reply, RespError):
        return "(error) " + str(reply)
    if isinstance(reply, list):
        lines = ["%s%d) %s" % (indent if i else "", i + 1, shown(part, indent + "   ")) for i, part in enumerate(reply)]
        return "\n".join(lines) or "(empty array)"
    if isinstance(reply, bytes):
        return json.dumps(reply.decode("latin-1"))
    return {int: "(integer) %s", str: "%s", type(None): "(nil)%.0s"}[type(reply)] % (reply if reply is not None else 0)


def without_numbers(line):
    """N for each, with its unit; identifiers and what depends on the machine, too."""
    line = re.sub(r"\b[0-9a-f]{16,}\b", "ID", re.sub(r"\b(uring|posix|dsync|ring-[a-z]+)\b", "IO", line))
    return re.sub(r" +", " ", re.sub(r"[0-9]+(?:\.[0-9]+)?(?: ?[KMGT]i?B\b| B\b)?", "N", line))


def holds(use, then, now):
    """The same; or, where that is marked, nothing is missing: later versions may say more."""
    for old, new in NEW_WORDS.items():
        then = then.replace(old, new)
    if use in REWORDED:
        return REWORDED[use] in now and now.split("\n")[1:] == then.split("\n")[-1:]
    if not use.startswith("$~"):
        return then == now
    words = iter(re.findall(r"[\w./-]+", now))
    return all(word in words for word in re.findall(r"[\w./-]+", then))


class Session:
    """One node, a client's connection, and a folder where commands run."""

    def __init__(self, node):
        self.node, self.client = node, node.client()
        self.folder = temp_folder()
        self.actual = {"127.0.0.1:7379": "127.0.0.1:%d" % node.resp_port, "127.0.0.1:7380": node.http_address,
                       "127.0.0.1:7381": "127.0.0.1:%d" % node.peer_port}
        for name, text in (("photo.jpg", "a photo"), ("duramen.conf", SETTINGS)):
            with open(os.path.join(self.folder, name), "w", encoding="ascii") as file:
                file.write(text)

    def by_curl(self, words):
        """-X, -I, -H, -d, --data-binary and a path."""
        method, body, headers, path = None, None, {}, None
        words = iter(words)
        for word in words:
            if word == "-X":
                method = next(words)
            elif word == "-I":
                method = "HEAD"
            elif word == "-H":
                name, value = next(words).split(": ", 1)
                headers[name] = value
            elif word in ("-d", "--data-binary"):
                body = next(words)
            else:
                path = word
        if body is not None and body.startswith("@"):
            with open(os.path.join(self.folder, body[1:]), encoding="ascii") as file:
                body = file.read()
        status, told, answer = self.node.http(method or ("GET" if body is None else "POST"), path, body, headers)
        lines = ["%d" % status] + ["%s: %s" % (name, told[name]) for name in HEADERS if name in told]
        return "\n".join(lines + [answer.decode("utf8", "backslashreplace").rstrip("\n")])

    def by_program(self, words):
        """What it prints, and how it ends."""
        words = [self.actual.get(word, word) if flag == "--node" else word for flag, word in zip([""] + words, words)]
        if words[0] in ASKS_A_NODE:
            at = words.index("--") if "--" in words else len(words)
            words = words[:at] + ["--node", self.node.http_address] + words[at:]
        done = subprocess.run([DURAMEN] + words, cwd=self.folder, env=own_environment(), stdin=subprocess.DEVNULL, timeout=120,
                              stdout=subprocess.PIPE, stderr=subprocess.PIPE, encoding="utf8", check=False)
        # times of the log, and progress that is shown in one line
        said = [line for line in re.split("[\r\n]+", done.stderr) if line and not line.startswith("time=")]
        return "\n".join([done.stdout.rstrip("\n")] + said + ["exit code %d" % done.returncode])

    def run(self, use):
        """The answer, without what differs from run to run."""
        alike, words = use.startswith("$~"), shlex.split(use[2:])
        if words[0] == "redis-cli":
            answer = shown(self.client.cmd(*words[1:]))
        else:
            answer = self.by_curl(words[1:]) if words[0] == "curl" else self.by_program(words[1:])
        for known, address in self.actual.items():
            answer = answer.replace(address, known)
        answer = re.sub(r'etag: "[0-9]+"|"version":[0-9]+', lambda found: re.sub("[0-9]+", "N", found.group()), answer)
        lines = [line.rstrip() for line in answer.split("\n") if line.strip()]
        if alike:  # but for the status and the exit code
            lines = [line if re.fullmatch("exit code [0-9]+|[0-9]{3}", line) else without_numbers(line) for line in lines]
        return "\n".join(lines)


def parse(text):
    """Headings and uses, each with its answer."""
    parts = re.split(r"^(?=[$#])", text, flags=re.M)
    for part in parts:
        first, _, rest = part.partition("\n")
        yield first, rest.rstrip("\n")


def run_all(path):
    """(use, recorded answer, answer now)"""
    with open(path, encoding="utf8") as file:
        text = file.read()
    with Node(args=["--name", "n1", "--ranges", "16", "--memory", "64MiB", "--log-bytes", "512MiB"]) as node:
        session = Session(node)
        for first, answer in parse(text):
            yield first, answer, session.run(MOVED.get(first, first)) if first.startswith("$") else None


def record(path):
    """Writes the answers of this program into the file."""
    lines = []
    for first, answer, now in run_all(path):
        lines += [""] if first.startswith("##") else []
        lines += [first] + [part for part in (answer if now is None else now,) if part]
    with open(path, "w", encoding="utf8") as file:
        file.write("\n".join(lines).strip() + "\n")


@labels("quick")
def test_the_manuals_of_earlier_releases_hold():
    files = sorted(glob.glob(os.path.join(FILES, "*.txt")))
    check(files, "there are no recorded uses")
    for path in files:
        uses = [(use, then, now) for use, then, now in run_all(path) if now is not None]
        check(len(uses) >= 60, "there are hardly any", len(uses))
        others = [(use, then, now) for use, then, now in uses if not holds(use, then, now) and use not in CORRECTED]
        text = "\n\n".join("%s\n- %s\n+ %s" % (use, then.replace("\n", "\n- "), now.replace("\n", "\n+ ")) for use, then, now in others)
        check(not others, "%d uses of %s are answered otherwise:\n%s\n" % (len(others), os.path.basename(path)[:-4], text))


if sys.argv[1:2] == ["--record"]:
    record(sys.argv[2])
else:
    main()
