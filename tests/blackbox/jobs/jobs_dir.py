#!/usr/bin/env python3
"""Executables of the operator as jobs: what they get, what is taken of them, and that one that does not end well has done
nothing."""

import json
import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, RespError, check, eventually, main, temp_folder  # noqa: E402

TEST_LABELS = ["long", "confined"]

RANGES = 8

SCRIPTS = {
    "tell": 'echo "$#|$1|$2|$DURAMEN_KEYS|$DURAMEN_KEY_1|$DURAMEN_KEY_2|$DURAMEN_BUCKET|$DURAMEN_PORT"',
    "write": 'printf "SET %s %s\\nSET %s %s PX 60000\\n" "$DURAMEN_KEY_1" "$1" "$DURAMEN_KEY_2" "$2" >&3; echo done',
    "count": 'echo "$#"',
    "remove": 'echo "DEL $DURAMEN_KEY_1" >&3',
    "fail": 'echo "SET $DURAMEN_KEY_1 wrong" >&3; echo "it is so" >&2; exit 3',
    "signal": 'echo "SET $DURAMEN_KEY_1 wrong" >&3; kill -9 $$',
    "slow": 'echo "SET $DURAMEN_KEY_1 wrong" >&3; echo $$ > "$1"; sleep 60',
    "wait": 'echo "SET $DURAMEN_KEY_1 $2" >&3; sleep "$1"',
    "talk": 'echo "SET $DURAMEN_KEY_1 wrong" >&3; yes | head -c 100000',
    "stranger": 'echo "SET $DURAMEN_KEY_1 wrong" >&3; echo "SET other wrong" >&3',
    "half": 'printf "SET $DURAMEN_KEY_1 wrong" >&3',
    "other": 'echo "SET $DURAMEN_KEY_1 wrong" >&3; echo "FLUSHALL" >&3',
    "expiry": 'echo "SET $DURAMEN_KEY_1 wrong" >&3; echo "SET $DURAMEN_KEY_2 wrong PX 9223372036854775807" >&3',
}

# reads its key over a connection of its own, and adds to it
ADD = """#!/usr/bin/env python3
import os, socket, sys
key = os.environ["DURAMEN_KEY_1"]
with socket.create_connection((os.environ["DURAMEN_HOST"], int(os.environ["DURAMEN_PORT"]))) as node:
    node.sendall(b"GET %s\\r\\n" % key.encode())
    answer = node.makefile("rb")
    number = int(answer.readline()[1:]) > 0 and int(answer.readline()) or 0
os.write(3, b"SET %s %d\\n" % (key.encode(), number + int(sys.argv[1])))
print(number, end="")
"""


# as programs do that compile while they run
COMPILES = """#!/usr/bin/env python3
import mmap
code = mmap.mmap(-1, 4096, prot=mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC)
print("compiled")
"""


def folder_of_jobs():
    folder = temp_folder("duramen-jobs-")
    for name, text in SCRIPTS.items():
        write(folder, name, "#!/bin/sh\n" + text + "\n")
    write(folder, "add", ADD)
    write(folder, "compile", COMPILES)
    write(folder, "plain", "#!/bin/sh\n", 0o644)
    write(folder, "open", "#!/bin/sh\n", 0o777)
    return folder


def write(folder, name, text, mode=0o755):
    path = os.path.join(folder, name)
    with open(path, "w") as file:
        file.write(text)
    os.chmod(path, mode)


def start(count, *args):
    return Cluster(count, ranges=RANGES, args=["--memory", "64MiB", "--jobs-dir", folder_of_jobs(), *args])


def run(client, name, keys, *args):
    return client.cmd("JOB", "RUN", name, "KEYS", len(keys), *keys, "ARGS", *args)


def refused(reply, *words):
    return isinstance(reply, RespError) and all(word in str(reply) for word in words)


def test_an_executable_runs_where_its_keys_are():
    with start(3) as cluster:
        for i in range(12):
            keys = ["{%d}a" % i, "{%d}b" % i]
            client = cluster[i % 3].client()
            told = b"2|one|$HOME; two|2|%s|%s|0|" % (keys[0].encode(), keys[1].encode())

            def where(client=client, keys=keys, told=told):
                answer = run(client, "tell", keys, "one", "$HOME; two")
                check(answer.startswith(told), answer, told)
                return int(answer[len(told):])

            # who leads may change at any time
            eventually(lambda keys=keys, where=where: where() == cluster.leader_of(keys[0]).resp_port, what="the leader runs it")
            check(run(client, "write", keys, "x", i) == b"done\n")
            check(client.must("MGET", *keys) == [b"x", b"%d" % i] and client.must("PTTL", keys[1]) > 50000)
            check(run(client, "remove", keys) == b"" and client.must("GET", keys[0]) is None)
            client.must("SADD", keys[0], "x")
            check(run(client, "remove", keys) == b"" and client.must("EXISTS", keys[0]) == 0, "a set")
            check(run(client, "add", keys[1:], 5) == b"%d" % i and client.must("GET", keys[1]) == b"%d" % (i + 5))
        check(run(cluster.client(), "tell", [], "x").startswith(b"1|x||0|||0|"), "without keys")
        check(refused(run(cluster.client(), "tell", ["a"], "x" * (2 << 20)), "1 MiB"))
        check([run(node.client(), "count", ["a"], *["x" * 100000] * 9) for node in cluster] == [b"9\n"] * 3)
        command = {"then": [["JOB", "RUN", "write", "KEYS", 2, "{h}a", "{h}b", "ARGS", 1, 2]]}
        for node in cluster:
            status, _, body = node.http("POST", "/txn", json.dumps(command).encode())
            check(status == 200 and json.loads(body)["answers"] == ["done\n"], status, body)
        # programs come first
        cluster.client().must("JOB", "DEFINE", "tell", "return 7")
        check(run(cluster[1].client(), "tell", ["a"]) == 7)


WRONG = {
    "fail": ("JOBFAILED exit code 3: it is so",), "signal": ("JOBFAILED", "signal 9"), "slow": ("JOBFAILED", "more than 1 s"),
    "talk": ("JOBFAILED", "64 KiB"), "stranger": ("JOBFAILED", "not given"), "half": ("JOBFAILED", "not a complete command"),
    "other": ("JOBFAILED", "SET key value"), "expiry": ("ERR line 2",), "plain": ("chmod +x",), "open": ("chmod go-w",),
    "unknown": ("no job",), "../tell": ("no job",), "..": ("no job",), "/bin/true": ("no job",), "a/tell": ("no job",)}


def test_what_does_not_end_well_has_written_nothing():
    for count in 1, 3:
        with start(count, "--jobs-timeout", "1s") as cluster:
            for i, (name, words) in enumerate(WRONG.items()):
                client, keys = cluster[i % count].client(), ["{%d}a" % i, "{%d}b" % i]
                client.must("SET", keys[0], "right")
                answer = run(client, name, keys, "/dev/null")
                check(refused(answer, *words), name, answer)
                check(client.must("MGET", *keys) == [b"right", None], "a job that failed has written", name)
                check(refused(client.cmd("JOB", "SUBMIT", name, "KEYS", 1, "a"), "no job", "only in JOB RUN"), name)
            client.must("BUCKET", "CREATE", "rights", "MODE", "directory")
            eventually(lambda: client.cmd("SELECT", "rights") == "OK")
            check(refused(run(client, "tell", ["a"]), "NOTINMODE"))


def test_without_the_setting_nothing_runs():
    with Cluster(1) as cluster:
        check(refused(run(cluster.client(), "true", ["a"]), "no job 'true'"))


def test_an_interpreter_may_compile():
    with start(1) as cluster:
        check(run(cluster.client(), "compile", ["a"]) == b"compiled\n")


def test_a_key_that_others_change_meanwhile_stays_theirs():
    with start(3) as cluster:
        answers = []
        thread = threading.Thread(target=lambda: answers.append(run(cluster[0].client(), "wait", ["k"], 1, "mine")))
        thread.start()
        time.sleep(0.5)
        cluster[1].client().must("SET", "k", "theirs")
        thread.join()
        check(refused(answers[0], "another client has changed") and cluster[2].client().must("GET", "k") == b"theirs", answers)


def test_a_node_that_is_busy_is_waited_for_and_then_another_one_runs_it():
    with start(1) as cluster:
        clients = [cluster.client() for _ in range(17)]
        for i, client in enumerate(clients):
            client.send("JOB", "RUN", "wait", "KEYS", 1, "k%d" % i, "ARGS", 2, i)
        answers = [client.read() for client in clients]
        check(sum(answer == b"" for answer in answers) == 16, answers)
        check(sum(refused(answer, "too many jobs") for answer in answers) == 1, answers)


class Started:
    """A job that writes its process number, and waits; its client is at one of the nodes."""

    def __init__(self, node, key):
        path = os.path.join(temp_folder(), "number")
        self.client = node.client()
        self.client.send("JOB", "RUN", "slow", "KEYS", 1, key, "ARGS", path)
        eventually(lambda: os.path.exists(path) and os.path.getsize(path) > 0, what="the job runs")
        with open(path) as file:
            self.number = int(file.read())

    def status(self):
        """State and parent; nothing: it is no more."""
        try:
            with open("/proc/%d/stat" % self.number) as file:
                state, parent = file.read().rsplit(")", 1)[1].split()[:2]
        except (FileNotFoundError, ProcessLookupError):  # the process ended before the open, or before the read
            return None
        return None if state == "Z" else (state, int(parent))

    def wait_for_end(self, seconds, why):
        eventually(lambda: self.status() is None, seconds, why)


def test_a_run_that_was_given_up_leaves_nothing():
    with start(3, "--jobs-timeout", "60s") as cluster:
        cluster.client().must("SET", "k", "right")
        started = [Started(node, "k") for node in cluster]
        runner = next(node for node in cluster if node.process.pid == started[0].status()[1])
        first, second, third = sorted(range(3), key=lambda i: cluster[i] is runner)
        started[third].client.close()
        started[third].wait_for_end(5, "nobody waits for it")
        cluster[first].kill9()
        started[first].wait_for_end(15, "nobody asks for it")
        check(started[second].status() is not None, "this one is still waited for")
        runner.kill9()
        started[second].wait_for_end(5, "it dies with its node")
        answer = started[second].client.read()
        check(refused(answer, "UNKNOWN"), answer)
        for node in cluster[first], runner:
            node.start()
        cluster.settle()
        check(cluster.client().must("GET", "k") == b"right")


main()
