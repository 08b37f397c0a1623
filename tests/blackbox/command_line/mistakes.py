#!/usr/bin/env python3
"""Each mistake gets one sentence on standard error that says what to do, nothing on standard output, and its exit code.

With --json, wherever that stands, standard output has the same sentence as an error object with its code.
"""

import concurrent.futures
import contextlib
import json
import os
import re
import shlex
import socket
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import private  # noqa: E402
from lib import DURAMEN, Node, check, labels, main, own_environment, run, skip, temp_folder  # noqa: E402

SMALL = "--ranges 2 --log-bytes 256MiB --memory 16MiB"
SERVE = "serve --listen 0 --http 0 --peer 0 " + SMALL
NEW = SERVE + " --data {new}"

# The command line, its exit code, the code of its error object, and the part of the sentence that says what to do.
# DURAMEN_NODE names the node n1, which runs on the folder `running`; prepare() makes the files.
MISTAKES = [
    # commands
    ("stauts", 2, "usage", "did you mean 'status'?"),
    ("server", 2, "usage", "did you mean 'serve'?"),
    ("start", 2, "usage", "did you mean 'serve'?"),
    ("GET k", 2, "usage", "did you mean 'get'?"),
    ("keys", 2, "usage", "did you mean 'scan'?"),
    ("stop", 2, "usage", "SIGTERM"),
    ("frobnicate", 2, "usage", "`duramen --help` lists them"),
    ("help frobnicate", 2, "usage", "`duramen --help` lists them"),
    ("--port 7000", 2, "usage", "write one first"),
    ("-v", 2, "usage", "did you mean --version?"),
    ("'\x1b[2J\udcff\"\\\n'", 2, "usage", "'\\x1b[2J\\xff\"\\\\x0a'; `duramen --help`"),
    # flags and words
    ("serve --lisen 7000", 2, "usage", "did you mean --listen?"),
    ("serve -p 7000", 2, "usage", "did you mean --listen?"),
    ("serve --port 7000", 2, "usage", "did you mean --listen?"),
    ("serve --dir d", 2, "usage", "did you mean --data?"),
    ("serve -data d", 2, "usage", "did you mean --data?"),
    ("serve --jo 1", 2, "usage", "write the flag in full"),
    ("serve --data", 2, "usage", "write --data DIR"),
    ("serve --data --listen 7000", 2, "usage", "write --data DIR"),
    ("serve ./data", 2, "usage", "did you mean --data ./data?"),
    ("serve redis.conf", 2, "usage", "did you mean --config redis.conf?"),
    ("serve", 2, "usage", "give --data DIR"),
    ("get k -p 7379", 2, "usage", "did you mean --node?"),
    ("set -h db1 k v", 2, "usage", "name a host with --node"),
    ("get k -a secret", 2, "usage", "did you mean --password-file?"),
    ("get k --raw=yes", 2, "usage", "write it alone"),
    ("status --frobnicate", 2, "usage", "`duramen status --help` lists them"),
    ("status -w", 2, "usage", "--help` lists them"),
    ("-b config get k", 1, "bucket_not_found", "`duramen bucket ls` lists them"),
    ("status 7380", 2, "usage", "did you mean --node 7380?"),
    ("version 2", 2, "usage", "leave it out"),
    # settings
    (NEW + " --listen 99999", 2, "usage", "write HOST:PORT"),
    (NEW + " --memory lots", 2, "usage", "such as 64MiB"),
    (NEW + " --memory 1", 2, "usage", "write at least 16MiB"),
    (NEW + " --log-level loud", 2, "usage", "write one of"),
    (NEW + " --listen 0.0.0.0:0", 2, "usage", "set requirepass"),
    (NEW + " --password-file absent", 2, "usage", "check the path"),
    (NEW + " --password-file empty", 2, "usage", "name a file whose first line is the password"),
    (NEW + " --cluster-secret-file absent", 2, "usage", "check the path"),
    (NEW + " --cluster-secret-file text", 2, "usage", "chmod 600"),
    (NEW + " --tls-listen 0", 2, "usage", "`duramen cert` makes them"),
    (NEW + " --tls-listen 0 --tls-cert text --tls-key text", 2, "usage", "name the right file"),
    (NEW + " --user nobody-at-all", 2, "usage", "useradd"),
    ("serve --config absent", 2, "usage", "check the path"),
    ("config check --config redis.conf", 2, "usage", "write `name = value`"),
    ("config check --config typo.conf", 2, "usage", "did you mean 'listen'?"),
    ("config check --join 7381 --requirepass hunter2hunter2", 2, "usage", "set --cluster-secret-file"),
    ("config check --join 7381 --peer off", 2, "usage", "give --peer HOST:PORT"),
    ("config check --peer 192.0.2.1:7381", 2, "usage", "set --cluster-secret-file"),
    ("config check --peer 0.0.0.0:7381", 2, "usage", "add --advertise-peer HOST:PORT"),
    ("config set memory 1GiB", 2, "usage", "CONFIG SET"),
    # ports and folders
    (NEW + " --listen {resp}", 1, "failed", "stop it or choose another"),
    (NEW + " --http {http}", 1, "failed", "stop it or choose another"),
    (NEW + " --peer {peer}", 1, "failed", "stop it or choose another"),
    (NEW + " --listen {dead} --http {dead}", 2, "usage", "give each a port of its own"),
    (SERVE + " --data running", 1, "failed", "stop it first"),
    (SERVE + " --data foreign", 1, "failed", "choose another"),
    (SERVE + " --data text", 1, "failed", "check the path"),
    (SERVE + " --data absent/data", 1, "failed", "create its parent directory first"),
    (SERVE + " --data stopped --ranges 8", 2, "usage", "leave the setting out"),
    (SERVE + " --data stopped2 --name other", 2, "usage", "leave the setting out"),
    # joining
    (NEW + " --join {dead} --join-timeout 1", 1, "unreachable", "start that node"),
    (NEW + " --join {resp}", 1, "failed", "give --join that node's --peer address"),
    (NEW + " --join {http}", 1, "failed", "give --join that node's --peer address"),
    (NEW + " --join {peer} --join-timeout 1 --cluster-secret-file secret", 1, "unreachable", "the same secret"),
    (NEW + " --join {peer} --name n1", 1, "failed", "choose another --name"),
    (NEW + " --join {peer} --peer off", 2, "usage", "give --peer HOST:PORT"),
    # finding a node, and getting in
    ("status --node {dead}", 1, "unreachable", "name a running node with --node"),
    ("get k --node {dead}", 1, "unreachable", "name a running node with --node"),
    ("top --once --node {dead}", 1, "unreachable", "name a running node with --node"),
    ("cli --node {dead}", 1, "unreachable", "name a running node with --node"),
    ("member list --node {peer}", 1, "unreachable", "RESP or HTTP address"),
    ("get k --node 1:2:3", 2, "usage", "write HOST:PORT"),
    ("get k --tls", 1, "tls", "leave out --tls"),
    ("get k --ca absent", 1, "tls", "check the path"),
    ("get k --node {locked}", 1, "unauthorized", "--password-file"),
    ("status --node {locked} --password-file text", 1, "unauthorized", "check --user and the password"),
    ("status --password hunter2", 1, "failed", "DURAMEN_PASSWORD"),
    # keys
    ("get", 2, "usage", "get KEY"),
    ("get a b", 2, "usage", "with quotes around"),
    ("get k -b absent", 1, "bucket_not_found", "`duramen bucket ls` lists them"),
    ("set k two words", 2, "usage", "write `duramen set KEY"),
    ("set k v EX 10", 2, "usage", "write --ttl TIME"),
    ("set k v NX", 2, "usage", "`duramen cli SET"),
    ("get --prefix k", 2, "usage", "`duramen scan PREFIX --values`"),
    ("cli -n 1 PING", 2, "usage", "with -b"),
    ("hset h a b", 2, "usage", "`duramen cli hset ...`"),
    ("set k v --ttl soon", 2, "usage", "write a time such as"),
    ("set k --file absent", 2, "usage", "check the path"),
    ("put k -v", 2, "usage", "may follow --"),
    ("del", 2, "usage", "del KEY"),
    ("scan --limit many", 2, "usage", "write a whole number"),
    ("watch", 2, "usage", "watch PREFIX"),
    ("route", 2, "usage", "write route KEY"),
    # the cluster
    ("status --wait=soon", 2, "usage", "write a time"),
    ("status --wait --watch", 2, "usage", "give one of them"),
    ("member", 2, "usage", "write member list"),
    ("member add n2", 2, "usage", "`duramen serve --join`"),
    ("member list n1", 2, "usage", "write `duramen member list`"),
    ("member remove", 2, "usage", "`duramen member list` shows"),
    ("member remove n9", 1, "refused", "`duramen member list` shows"),
    ("member remove n1", 1, "refused", "let another node join first"),
    ("member replace n1", 1, "refused", "stop it first"),
    ("leader transfer n9", 1, "refused", "`duramen member list` shows"),
    ("leader transfer n1 --range 999", 1, "bad_query", "give one from 0 to 2"),
    ("move limit fast", 2, "usage", "like 50MiB"),
    ("move list --all", 2, "usage", "use it with `move pause`"),
    ("drain --node 7380,7390", 2, "usage", "a single node"),
    ("compact now", 2, "usage", "leave it out"),
    # buckets and rights
    ("bucket create", 2, "usage", "write bucket create NAME"),
    ("bucket create b --together", 2, "usage", "add --mode leader"),
    ("bucket create b --mode fast", 1, "bad_settings", "leader, directory, quorum"),
    ("bucket set b --max-bytes many", 2, "usage", "such as 64MiB"),
    ("bucket create taken --mode leader", 1, "bucket_exists", "choose another"),
    ("bucket drop absent", 1, "bucket_not_found", "`duramen bucket list` shows"),
    ("own k", 2, "usage", "write own KEY -- COMMAND"),
    ("own k ls -l", 2, "usage", "may follow --"),
    ("own k -- true", 1, "failed", "make one with `duramen bucket create"),
    ("directory k --bucket absent", 1, "bucket_not_found", "`duramen bucket list` shows"),
    # backups
    ("backup", 2, "usage", "--out FILE"),
    ("backup monday", 2, "usage", "did you mean --out monday?"),
    ("backup --out foreign", 1, "failed", "name a file"),
    ("backup --out absent/b", 1, "failed", "check that its directory exists"),
    ("backup --every 1h", 2, "usage", "give --dir DIR"),
    ("backup --keep 3 --out {new}", 2, "usage", "in place of --out"),
    ("backup --out {new} --key key", 1, "tls", "write --key-file"),
    ("backup --make-key text", 1, "failed", "name a new file"),
    ("restore good.backup", 2, "usage", "did you mean --in good.backup?"),
    ("restore --data {new}", 2, "usage", "give --in FILE and --data DIR"),
    ("restore --in absent --data {new}", 1, "failed", "check the path"),
    ("restore --in text --data {new}", 3, "corrupt", "name a file that `duramen backup` has written"),
    ("restore --in dump.rdb --data {new}", 3, "corrupt", "name a file that `duramen backup` has written"),
    ("restore --in cut.backup --data {new}", 3, "corrupt", "take another"),
    ("restore --in foreign --data {new}", 1, "failed", "name a file that `duramen backup` has written"),
    ("restore --in good.backup --data absent/data", 1, "failed", "a directory that exists"),
    ("restore --in good.backup --data foreign", 1, "failed", "choose a new one"),
    ("restore --in good.backup --data {new} --node {http}", 2, "usage", "give only"),
    ("restore --in good.backup --node {http}", 1, "refused", "take an empty one"),
    ("restore --in good.backup --node {dead}", 1, "unreachable", "name a running node"),
    ("verify encrypted.backup", 1, "failed", "give its key with --key-file"),
    ("verify absent", 1, "failed", "check the path"),
    ("verify foreign", 1, "failed", "check the path"),
    ("verify running", 1, "failed", "stop it first"),
    ("backup --continuous", 2, "usage", "give --dir DIR"),
    ("restore --in good.backup --list", 2, "usage", "give --in the --dir"),
    ("restore --in foreign --dry-run --at yesterday", 2, "usage", "write it as"),
    ("restore --in good.backup --data {new} --bucket 0", 2, "usage", "give --bucket NAME and --node"),
    ("import text", 1, "failed", "use `duramen restore`"),
    ("follow localhost", 2, "usage", "name the source as"),
    ("export", 2, "usage", "--out FILE"),
    # the rest
    ("passwd", 1, "failed", "type a password"),
    ("secret new secret", 1, "failed", "choose another name"),
    ("secret show absent", 1, "failed", "check the path"),
    ("secret rotate", 1, "refused", "set cluster-secret-file"),
    ("cert --host db1:7379", 2, "usage", "without ports"),
    ("cert --dir text", 1, "failed", "check the path"),
    ("completion tcsh", 2, "usage", "bash, zsh or fish"),
    ("bench --node {dead}", 1, "unreachable", "name a running node"),
    ("bench -c 50", 2, "usage", "did you mean --clients?"),
    ("bench --node {resp} --plot absent/a.svg", 1, "failed", "check the path"),
    ("sim --nodes 2", 2, "usage", "write 1, or"),
    ("sim --scenario earthquake", 2, "usage", "--help` lists them"),
]

# Without DURAMEN_NODE, where no node has the default ports; `full` is a file system without room.
IN_NAMESPACES = [
    ("status", 1, "unreachable", "name a running node with --node"),
    ("get k", 1, "unreachable", "name a running node with --node"),
    ("restore --in good.backup", 2, "usage", "give --in FILE and --data DIR"),
    ("backup --out {new}", 1, "unreachable", "name a running node with --node"),
    (SERVE + " --data full/{new}", 1, "full", "free some space"),
    ("restore --in good.backup --data full/restored-{new}", 1, "failed", "free some space"),
    ("backup --node {http} --out full/{new}.backup", 1, "failed", "free some space there"),
]


@contextlib.contextmanager
def prepare():
    """Makes the files in a new current folder; gives the addresses."""
    os.chdir(temp_folder())
    os.mkdir("foreign")
    for name, content in (("foreign/letter", b"x"), ("text", b"a text\n"), ("empty", b""), ("redis.conf", b"port 6379\n"),
                          ("typo.conf", b"lisen = 7000\n"), ("dump.rdb", b"REDIS0011" + bytes(1000))):
        with open(name, "wb") as file:
            file.write(content)
        os.chmod(name, 0o644)
    with Node("running", ["--name", "n1", *SMALL.split()]) as node, Node(args=["--requirepass", "p", *SMALL.split()]) as locked, \
            socket.socket() as dead:
        # bound, so that nobody else gets it; a node may bind it too, as long as nobody listens
        dead.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        dead.bind(("127.0.0.1", 0))
        for words in (["secret", "new", "secret"], ["set", "k", "v"], ["bucket", "create", "taken", "--mode", "leader"],
                      ["backup", "--out", "good.backup"],
                      ["backup", "--make-key", "key"], ["backup", "--out", "encrypted.backup", "--key-file", "key"]):
            check(run(*words, env={"DURAMEN_NODE": node.http_address}).code == 0, words)
        with open("good.backup", "rb") as good, open("cut.backup", "wb") as cut:
            cut.write(good.read()[:-10])
        for name in ("stopped", "stopped2"):
            with Node(name, SMALL.split()) as stopped:
                stopped.term()
        yield dict(node.ready, locked=locked.http_address, dead="127.0.0.1:%d" % dead.getsockname()[1])


def flaws_of(number, mistake, addresses, environment):
    """Makes it twice, the second time with --json."""
    line, exit_code, code, advice = mistake
    flaws = []
    for with_json in (False, True):
        words = shlex.split(line.format(new="new%d%s" % (number, "j" * with_json), **addresses))
        if with_json:
            words.insert((0, words.index("--") if "--" in words else len(words))[number % 2], "--json")
        result = run(*words, env=environment, timeout=50)  # before a join's own minute is over
        said = re.fullmatch(r"duramen[a-z ]*: ([^\n]+)\n", result.err)
        sentence = said.group(1) if said else ""
        wanted = [{"error": {"code": code, "message": sentence}}] if with_json else []
        try:
            printed = [json.loads(each) for each in result.out.splitlines()]
        except ValueError:
            printed = None
        if result.code != exit_code or advice not in sentence or re.search(r"[.?!] [A-Z]", sentence) or printed != wanted:
            flaws.append("duramen %s\n    %r" % (ascii(shlex.join(words)), result))
    return flaws


def make_all(mistakes, addresses, environment):
    with concurrent.futures.ThreadPoolExecutor(6) as pool:  # some of them wait
        found = pool.map(lambda each: flaws_of(*each, addresses, environment), enumerate(mistakes))
        flaws = [flaw for some in found for flaw in some]
    check(not flaws, "%d answers are wrong:\n%s\n" % (len(flaws), "\n".join(flaws)))


@labels("long")
def test_each_mistake_gets_one_sentence():
    commands = re.findall(r"^ +([a-z]+)\) words=", run("completion", "bash").out, re.M)
    check(commands and not set(commands) - {line.split()[0] for line, *_ in MISTAKES}, "a command has no mistake", commands)
    own = private()
    with prepare() as addresses:
        make_all(MISTAKES, addresses, {"DURAMEN_NODE": addresses["http"]})
        if not own:
            skip("the default ports and a full disk need namespaces")
        os.mkdir("full")
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "none", "full"], check=True)
        try:
            for mistake in IN_NAMESPACES:
                if "full/" in mistake[0] and mistake[0].startswith("backup"):
                    subprocess.run(["dd", "if=/dev/zero", "of=full/rest"], stderr=subprocess.DEVNULL, check=False)
                make_all([mistake], addresses, {})
        finally:
            subprocess.run(["umount", "full"], check=True)


def test_what_only_looks_like_a_mistake():
    """Abbreviations that older versions took, and values that are called like commands."""
    for line, part in (("config show --n a --req b --scr=no", "name = a"), ("config show --require=b", "requirepass = (set)"),
                       ("--name status --zone=get config show", "name = status"), ("--scrub config show --name get", "name = get"),
                       ("bench --ke 1 --requests 1 --emit -", "key:000000000000")):
        result = run(*line.split())
        check(result.code == 0 and part in " ".join(result.out.split()), line, result)


def test_a_join_that_waits_says_why_and_goes_on():
    """Scripts start all nodes at once, and rely on the wait."""
    with socket.socket() as later:
        later.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        later.bind(("127.0.0.1", 0))
        address = "127.0.0.1:%d" % later.getsockname()[1]
        words = shlex.split(NEW.format(new=temp_folder())) + ["--join", address, "--join-timeout", "1h"]
        with subprocess.Popen([DURAMEN, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                              env=own_environment()) as joiner:
            try:
                check("version=" in joiner.stderr.readline(), "the log begins with the version")
                said = next(line for line in joiner.stderr if "level=warn" in line)
                check("still trying to join" in said and "start that node" in said, said)
                with Node(args=["--peer", address, *SMALL.split()]):
                    check(joiner.stdout.readline().startswith("ready "))
            finally:
                joiner.kill()


main()
