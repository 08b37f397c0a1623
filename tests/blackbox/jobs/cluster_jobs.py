#!/usr/bin/env python3
"""Jobs from every node of a cluster: each is done as a whole or not at all, while nodes are killed, frozen and cut off.

    DURAMEN_LONG=1 CLUSTER_SEED=7 cluster_jobs.py       30,000 transfers
"""

import collections
import json
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import (  # noqa: E402
    KNOWN_ERRORS, Clients, Cluster, ConnectionLost, RespError, answered, can_cut, check, eventually, in_time, main,
    number, range_of, take_seed)
from lib import labels  # noqa: E402
from cluster_trouble import Trouble  # noqa: E402

RANGES = 8
TRANSFERS = number("CLUSTER_TRANSFERS", 30000 if os.environ.get("DURAMEN_LONG") else 10000)
TRANSFER = """
    from = number(get(KEY[1]))
    if from < ARG[1] { fail "not enough money" }
    set KEY[1], from - ARG[1]
    set KEY[2], number(get(KEY[2])) + ARG[1]
    return from - ARG[1], "left"
"""


def start(count):
    return Cluster(count, links=can_cut(), ranges=RANGES, args=["--memory", "64MiB"])


def run(client, name, keys, *args, how="RUN"):
    return client.cmd("JOB", how, name, "KEYS", len(keys), *keys, "ARGS", *args)


def http(node, *command):
    status, _, body = node.http("POST", "/txn", json.dumps({"then": [command]}).encode())
    check(status == 200, status, body)
    return json.loads(body)["answers"][0]


def refused(reply, *words):
    return isinstance(reply, RespError) and all(word in str(reply) for word in words)


# ---- in order ----


def test_a_new_text_is_what_every_node_runs():
    with start(3) as cluster:
        clients = [node.client() for node in cluster]
        for turn in range(30):
            check(clients[turn % 3].must("JOB", "DEFINE", "tell", "return %d" % turn) == "OK")
            for client in clients:
                check(run(client, "tell", ["k%d" % turn]) == turn, "an old text", turn)
        check(clients[1].must("JOB", "SHOW", "tell") == b"return 29")
        check(clients[2].must("JOB", "DROP", "tell") == "OK")
        for client in clients:
            check(refused(run(client, "tell", ["k"]), "no job 'tell'"))


@labels("long")
def test_what_a_job_returns_is_its_answer():
    with start(3) as cluster:
        for node in cluster:
            client = node.client()
            for text, answer in (
                    ("return 7", 7), ("return 'a' .. ARG[1]", b"ax"), ("return null", None), ("", "OK"),
                    ("return 1, 'b', null", [1, b"b", None]), ("return KEYS, ARGS, KEY[1]", [1, 1, b"k"])):
                client.must("JOB", "DEFINE", "one", text)
                check(run(client, "one", ["k"], "x") == answer, text)


MISTAKES = {
    "loop": ("set KEY[1], 0\nwhile 1 { }", "line 2"),
    "division": ("set KEY[1], 0\nset KEY[2], 1 / 0", "line 2"),
    "stranger": ("set KEY[1], 0\n\nset KEY[3], 0", "line 3"),
    "output": ("set KEY[1], 0\nx = 'abcdefgh'\nwhile length(x) < 60000 { x = x .. x }\nreturn x, x", "line 4"),
    "refusal": ("set KEY[1], 0\ndelete KEY[2]\nfail 'it is ' .. ARG[1]", "JOBFAILED it is so"),
}


def mistakes_change_nothing(client):
    keys = ["{m}1", "{m}2"]
    check(client.must("MSET", "{m}1", "one", "{m}2", "two") == "OK")
    for name, (text, words) in MISTAKES.items():
        client.must("JOB", "DEFINE", name, text)
        check(refused(run(client, name, keys, "so"), words), name, run(client, name, keys, "so"))
        # nor within a transaction, whose other commands stay
        check(client.must("MULTI") == "OK")
        run(client, name, keys, "so")
        client.must("INCR", "{m}n")
        answers = client.must("EXEC")
        check(refused(answers[0], words) and isinstance(answers[1], int), name, answers)
        check(client.must("MGET", *keys) == [b"one", b"two"], "a job that failed has written", name)
    check(refused(run(client, "unknown", keys), "no job 'unknown'"))
    for count in (0, 1, 3, "x", -1):
        check(refused(client.cmd("JOB", "RUN", "loop", "KEYS", count, *keys), "the number of keys"), count)
    check(refused(client.cmd("JOB", "DEFINE", "bad", "x = 1\ny = = 2"), "line 2"))
    check(refused(client.cmd("JOB", "DEFINE", "1", "return 1"), "a job's name"))
    check(refused(client.cmd("JOB", "SHOW", "bad"), "no job 'bad'"))


@labels("spread")
def test_mistakes_are_one_error_and_change_nothing():
    with start(3) as cluster:
        for node in cluster:
            mistakes_change_nothing(node.client())
        cluster.client().must("BUCKET", "SET", 0, "SPREAD")
        check(run(cluster.client(), "loop", ["a", "b", "c", "d"]).word == "CROSSSLOT")
    with start(1) as cluster:
        mistakes_change_nothing(cluster.client())


def test_a_key_that_is_given_twice_is_one_key():
    with start(1) as cluster:
        client = cluster.client()
        client.must("JOB", "DEFINE", "transfer", TRANSFER)
        client.must("SET", "own", 100)
        check(run(client, "transfer", ["own", "own"], 30) == [70, b"left"])
        check(client.must("GET", "own") == b"100", "money from nowhere", client.must("GET", "own"))


@labels("long")
def test_a_program_without_keys_computes_anywhere():
    with start(3) as cluster:
        cluster.client().must("JOB", "DEFINE", "add", "return ARG[1] + ARG[2], KEYS")
        cluster.client().must("JOB", "DEFINE", "write", "set KEY[1], 1")
        for mode in "directory", "quorum":
            cluster.client().must("BUCKET", "CREATE", mode, "MODE", mode)
        for node in cluster:
            client = node.client()
            for bucket in 0, "directory", "quorum":
                eventually(lambda: client.cmd("SELECT", bucket) == "OK")
                check(run(client, "add", [], 2, 3) == [5, 0] == run(client, "add", [], 2, 3, how="READ"), bucket)
            client.must("SELECT", 0)
            check(refused(client.cmd("JOB", "RUN", "write", "KEYS", 0), "line 1"))
            check(refused(run(client, "add", [], 2, 3, how="SUBMIT"), "JOB RUN"))
            check(refused(client.cmd("DURAMEN.ONCE", "me", 1, "JOB", "RUN", "add", "KEYS", 0), "write keys"))
            client.must("MULTI")
            run(client, "add", [], 2, 3)
            client.must("SET", "k", 1)
            check(client.must("EXEC") == [[5, 0], "OK"])


@labels("long")
def test_others_notice_what_a_job_writes():
    with start(3) as cluster:
        clients = [node.client() for node in cluster]
        clients[0].must("JOB", "DEFINE", "write", "if exists(KEY[1]) { delete KEY[1] } else { set KEY[1], 1 }")
        for client in clients:
            for other in clients:
                for _ in range(2):
                    client.must("WATCH", "w")
                    check(run(other, "write", ["w"]) == "OK")
                    check(client.must("MULTI") == "OK" and client.must("PING") == "QUEUED")
                    check(client.must("EXEC") is None, "a write that WATCH did not see")


@labels("long")
def test_jobs_go_through_every_door():
    with start(3) as cluster:
        client = cluster.client()
        client.must("JOB", "DEFINE", "add", "set KEY[1], number(get(KEY[1])) + ARG[1]\nreturn number(get(KEY[1]))")
        client.must("BUCKET", "CREATE", "rights", "MODE", "directory")
        for node in cluster:
            there = node.client()
            for _ in range(2):
                there.must("DURAMEN.ONCE", node.name, 1, "JOB", "RUN", "add", "KEYS", 1, "once", "ARGS", 1)
            check(isinstance(http(node, "JOB", "RUN", "add", "KEYS", 1, "http", "ARGS", 1), int))
            eventually(lambda: there.cmd("SELECT", "rights") == "OK")
            check(isinstance(run(there, "add", ["owned"], 1), int))
            check(there.must("JOB", "SHOW", "add").startswith(b"set"), "names are in no bucket")
            submitted = http(node, "JOB", "SUBMIT", "add", "KEYS", 1, "later", "ARGS", 1)
            check(http(node, "JOB", "WAIT", submitted, 5000)[0] == "finished")
        check(client.must("MGET", "once", "http", "later") == [b"3"] * 3)
        client.must("BUCKET", "CREATE", "quorum", "MODE", "quorum")
        eventually(lambda: client.cmd("SELECT", "quorum") == "OK")
        for how in "RUN", "SUBMIT":
            check(refused(run(client, "add", ["k"], 1, how=how), "NOTINMODE"))


@labels("long")
def test_jobs_run_where_their_data_is():
    with start(3) as cluster:
        clients = [node.client() for node in cluster]
        clients[0].must("JOB", "DEFINE", "look", "return get(KEY[1])")
        clients[0].must("JOB", "DEFINE", "write", "set KEY[1], ARG[1]")
        dice = random.Random(3)
        for turn in range(600):
            client, key = clients[turn % 3], "k%d" % dice.randrange(100)
            if turn == 300:
                check([client.must("READONLY") for client in clients] == ["OK"] * 3)
            check(run(client, "write", [key], turn) == "OK" and isinstance(run(client, "look", [key]), bytes))
        led, copies = (sum(node.metric('duramen_jobs_total{place="%s"}' % place) for node in cluster) for place in ("leader", "copy"))
        check(led + copies == 1200 and led >= 0.95 * 1200, led, copies)


# ---- later ----

SLOW = "i = 0\nwhile i < %d { i = i + 1 }\n"
NOTE = SLOW + "set KEY[1], text(get(KEY[1])) .. ARG[1] .. ','\nreturn ARG[1]"


def submit_all(client, name, key, labels):
    """Sends them at once; returns {label: id} of those that were taken, and the errors."""
    for label in labels:
        client.send("JOB", "SUBMIT", name, "KEYS", 1, key, "ARGS", label)
    taken, errors = {}, []
    for label in labels:
        try:
            answer = client.read()
        except (ConnectionLost, OSError):
            break
        if isinstance(answer, RespError):
            errors.append(answer)
        else:
            taken[str(label)] = answer
    return taken, errors


def submit_together(client, name, key, labels):
    """In one transaction, so that none has ended when their ids are known. Returns {label: id}; none if the lead of their
    range has moved meanwhile, and nobody knows."""
    check(client.must("MULTI") == "OK")
    submit_all(client, name, key, labels)
    ids = client.cmd("EXEC")
    check(isinstance(ids, list) or ids.word in KNOWN_ERRORS, ids)
    return dict(zip(map(str, labels), ids if isinstance(ids, list) else []))


def noted(client, key):
    text = client.cmd("GET", key)
    return text.decode().split(",")[:-1] if isinstance(text, bytes) else []


@labels("long")
def test_a_submitted_job_tells_how_it_stands():
    with start(3) as cluster:
        clients = [node.client() for node in cluster]
        clients[0].must("JOB", "DEFINE", "note", NOTE % 10)
        clients[0].must("JOB", "DEFINE", "slow", NOTE % 10000)
        clients[0].must("JOB", "DEFINE", "refuse", MISTAKES["refusal"][0])
        for i, client in enumerate(clients):
            done = client.must("JOB", "SUBMIT", "note", "KEYS", 1, "k", "ARGS", i)
            refusal = run(client, "refuse", ["k", "{k}"], "so", how="SUBMIT")
            slow = list(submit_together(client, "slow", "s", range(300)).values())
            other = clients[i - 1]
            check(other.must("JOB", "WAIT", slow[-1], 0) is None, "it cannot have ended")
            check(other.must("JOB", "RESULT", slow[-1]) == [b"waiting", None])
            check(other.must("JOB", "CANCEL", slow[-1]) == 1 and other.must("JOB", "CANCEL", slow[-1]) == 0)
            check(other.must("JOB", "WAIT", slow[-2], 20000) == [b"finished", b"298"])
            check(client.must("JOB", "RESULT", slow[-1]) == [b"cancelled", None])
            check(other.must("JOB", "WAIT", done, 5000) == [b"finished", b"%d" % i])
            check(other.must("JOB", "WAIT", refusal, 5000) == [b"failed", b"JOBFAILED it is so"])
            jobs = {one[0]: one[1:] for one in other.must("JOB", "LIST")}
            check(jobs[done] == [b"note", b"finished"] and jobs[slow[-1]][1] == b"cancelled", jobs)
            for how in (("RESULT",), ("CANCEL",), ("WAIT", 10)):
                check(refused(client.cmd("JOB", how[0], "{1}j0", *how[1:]), "no job with this id"))
            check(noted(client, "s") == [str(n) for n in range(299)] and client.must("DEL", "s") == 1, "in their order")
        check(sorted(clients[0].must("JOB", "NAMES")) == [b"note", b"refuse", b"slow"])
        check(refused(run(clients[0], "unknown", ["k"], how="SUBMIT"), "no job 'unknown'"))


@labels("long")
def test_too_many_jobs_are_refused():
    with start(1) as cluster:
        client = cluster.client()
        client.must("JOB", "DEFINE", "slow", NOTE % 10000)
        check(submit_all(client, "slow", "k", range(16000))[1] == [], "a gathered database has the room of all ranges")
        client.must("SELECT", "spread")
        taken, errors = submit_all(client, "slow", "k", range(16000))
        check(len(taken) >= 10000 and errors and refused(errors[0], "OOM 10000 jobs wait already"), len(taken), errors[:1])


def happen_once(cluster, fault, turn, goes_on):
    """The leader of jobs that wait goes away. Those that were acknowledged are done, and none twice. A client that goes on
    submitting leads the next leader to them."""
    key = "turn%d" % turn
    leader = cluster.leader_of(key)
    others = [node for node in cluster if node is not leader]
    taken = submit_together(others[0].client(), "note", key, range(1500))
    late, labels = {}, range(1500, 1700 if goes_on else 1500)
    thread = threading.Thread(target=lambda: late.update(submit_all(others[1].client(), "note", key, labels)[0]))
    thread.start()
    before = len(noted(others[0].client(), key))
    mend = fault(leader)
    thread.join()
    taken.update(late)
    client = others[0].client()
    # nobody asks for them: their new leader finds them by itself
    eventually(lambda: set(noted(client, key)) >= set(taken), 20, "acknowledged jobs are found within about 10 s, and done")
    mend()
    for label, job in taken.items():
        answer = others[1].client().must("JOB", "WAIT", job, 5000) if int(label) % 100 == 0 else None
        check(answer in (None, [b"finished", label.encode()]), answer)
    cluster.settle()
    labels = noted(client, key)
    check(len(labels) == len(set(labels)), "a job was done twice", collections.Counter(labels).most_common(3))
    for first, last in (0, 1500), (1500, 1700):  # one client each; what it was not told of may have come late
        done = [int(label) for label in labels if label in taken and first <= int(label) < last]
        check(done == sorted(done), "jobs ran in another order than they were submitted in", done)
    print("  %d of %d jobs were done before %s" % (before, len(taken), fault.__name__), flush=True)
    return before < len(taken)


def killed(node):
    node.kill9()
    return node.start


def frozen(node):
    node.freeze()
    return node.thaw


@labels("long", "serial")
def test_jobs_of_a_leader_that_is_gone_happen_once():
    with start(3) as cluster:
        cluster.client().must("JOB", "DEFINE", "note", NOTE % 10000)
        for goes_on in False, True:
            turns = range(4 if os.environ.get("DURAMEN_LONG") else 2)
            left = [happen_once(cluster, (killed, frozen)[i % 2], 2 * i + goes_on, goes_on) for i in turns]
            in_time(any(left), "nothing was left to do")


@labels("long", "spread")
def test_jobs_run_in_order_whichever_node_took_them():
    """Submitted through one node after the other, while the lead of their range moves and some are cancelled."""
    with start(3) as cluster:
        clients = [node.client() for node in cluster]
        clients[0].must("JOB", "DEFINE", "note", NOTE % 10000)
        wanted, unsure = [], set()
        for turn in range(10):
            taken = submit_together(clients[turn % 3], "note", "{o}", range(turn * 200, turn * 200 + 200))
            cluster[0].run("leader", "transfer", cluster[turn % 3].name, "--range", range_of("{o}", RANGES))
            if not taken:
                unsure |= set(map(str, range(turn * 200, turn * 200 + 200)))
            some = [label for label in taken if int(label) % 7 == 6]
            dropped = [label for label in some if clients[(turn + 1) % 3].must("JOB", "CANCEL", taken[label]) == 1]
            wanted += [label for label in taken if label not in dropped]
        check(len(wanted) > 800, "an invalid run: too few were taken", len(wanted))
        eventually(lambda: set(noted(clients[2], "{o}")) >= set(wanted), 60, "all jobs are done")
        done = [label for label in noted(clients[2], "{o}") if label not in unsure]
        check(done == wanted, "in another order", done)


# ---- with faults ----


class Bank(Clients):
    """Clients on all nodes that move money between the accounts of a hash tag. with Bank(cluster): ...; then judge()."""

    ACCOUNTS, MONEY = 4, 1000
    PATIENCE = 900  # they end by themselves

    def __init__(self, cluster, seed, transfers, clients=12):
        self.cluster, self.left = cluster, transfers
        self.lock = threading.Lock()
        self.told = collections.Counter()
        self.failures = []
        self.tags = ["{bank%d}" % i for i in range(RANGES)]
        client = cluster.client()
        client.must("JOB", "DEFINE", "transfer", TRANSFER)
        for tag in self.tags:
            for account in range(self.ACCOUNTS):
                client.must("SET", "%s%d" % (tag, account), self.MONEY)
        self.threads = [
            threading.Thread(target=self._client, args=(cluster[i % len(cluster)], seed * 1000 + i), daemon=True)
            for i in range(clients)]

    def _take_one(self):
        with self.lock:
            self.left -= 1
            return self.left >= 0 and not self.failures

    def is_busy(self):
        return self.left > 0 and not self.failures

    def _client(self, node, seed):
        dice, client = random.Random(seed), None
        while self._take_one():
            tag = dice.choice(self.tags)
            keys = ["%s%d" % (tag, dice.randrange(self.ACCOUNTS)) for _ in range(2)]
            try:
                client = client or node.client(20.0)
                answer = self._move(client, keys, dice.randrange(1, 400))
                word = answer.word if isinstance(answer, RespError) else "done"
                self.told[word] += 1
                if word not in KNOWN_ERRORS + ("done", "JOBFAILED"):
                    self.failures.append(str(answer))
            except TimeoutError:
                self.failures.append("a request to %s does not end" % node.name)
            except (ConnectionLost, OSError):
                self.told["lost"] += 1
                client = None
                time.sleep(0.02)
            except Exception as error:  # told by judge()
                self.failures.append(repr(error))

    def _move(self, client, keys, money):
        return run(client, "transfer", keys, money)

    def judge(self):
        print("  transfers: %s" % dict(self.told), flush=True)
        check(not self.failures, self.failures[:3])
        for node in self.cluster:
            for tag in self.tags:
                there = answered(node.client(), "MGET", *["%s%d" % (tag, i) for i in range(self.ACCOUNTS)])
                money = [int(one) for one in there]
                check(sum(money) == self.ACCOUNTS * self.MONEY and min(money) >= 0, tag, money)


@labels("long")
def test_transfers_while_nodes_fail():
    seed = take_seed()
    with start(3) as cluster:
        trouble = Trouble(cluster, seed)
        with Bank(cluster, seed, TRANSFERS) as bank:
            while bank.is_busy():
                trouble.run(time.monotonic() + 2)
        cluster.settle()
        bank.judge()
        in_time(bank.told["done"] > TRANSFERS / 4, "too few transfers")


main()
