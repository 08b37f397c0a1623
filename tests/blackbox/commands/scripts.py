#!/usr/bin/env python3
"""Lua scripts and functions, on one node and through every node of several: each is a transaction, any node knows any,
and one that never ends harms nobody."""

import contextlib
import hashlib
import itertools
import json
import os
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import STAY_SPREAD, Cluster, answered, key_of_range  # noqa: E402
from lib import Node, RespError, check, eventually, expect_outage, labels, main, run, temp_folder  # noqa: E402

RANGES = 4
SMALL = ["--memory", "64MiB"]
PATIENT = ["--script-timeout", "200ms", "--deadline-ms", 5000]
INCR = "return redis.call('incr', KEYS[1])"
LOOP = "redis.call('set', KEYS[1], 'half') while true do end"
HALF = """redis.call('set', KEYS[1], 'half') redis.call('rpush', KEYS[1] .. ':list', 'half')
redis.call('del', KEYS[1] .. ':kept') return redis.call('incr', KEYS[1])"""
UNDECLARED = "return redis.call('incr', ARGV[1])"


def sha(text):
    return hashlib.sha1(text.encode()).hexdigest()


def refused(reply, *words):
    return isinstance(reply, RespError) and all(word in str(reply) for word in words)


def library(result, name="lib"):
    return "#!lua name=%s\nredis.register_function('%s_f', function() return %s end)" % (name, name, result)


def only_reply(replies):
    return replies if isinstance(replies, RespError) else replies[0]


def transaction(client, *commands):
    return client.pipeline([["MULTI"], *commands, ["EXEC"]])[-1]


def every_range():
    return [key_of_range(wanted, RANGES) for wanted in range(1, RANGES + 1)]


def leaves_nothing(client, key):
    key = "{%s}" % key
    names = key, key + ":list", key + ":kept", key + ":count"
    client.must("DEL", *names)
    client.must("SET", key + ":kept", "kept")
    client.must("RPUSH", key + ":list", "first")
    half, count = ["EVAL", HALF, 1, key], ["EVAL", INCR, 1, key + ":count"]
    check(refused(client.cmd(*half), "not an integer"))
    check(refused(client.cmd("DURAMEN.ONCE", "me", 1, *half), "not an integer"))
    push = ["RPUSH", key + ":list", "x"]
    for replies, first in (transaction(client, count, push, half, count), 1), (client.pipeline([count, push, half, count]), 3):
        check(replies[0] == first and refused(replies[2], "not an integer") and replies[3] == first + 1, replies)
    check(client.must("MGET", key, key + ":kept") == [None, b"kept"])
    check(client.must("LRANGE", key + ":list", 0, -1) == [b"first", b"x", b"x"])


WORDS = ("TRYAGAIN", "CLUSTERDOWN", "UNKNOWN", "NOPERM", "NOAUTH", "OOM", "MOVED", "QUOTA", "NOSCRIPT", "FENCED", "DAMAGED",
         "ERR NOTINMODE", "EXECABORT Transaction discarded because of: OOM")
RETURNS = "redis.call('incr', KEYS[1]) return {err = ARGV[1] .. ' no'}"
RAISES = "redis.call('incr', KEYS[1]) error({err = ARGV[1] .. ' no'})"


def over_http(node, *commands):
    status, headers, body = node.http("POST", "/txn", json.dumps({"then": commands}).encode())
    check("retry-after" not in headers, commands)
    return status, json.loads(body).get("error") or json.loads(body)["answers"]


def error_text_decides_no_status(node, key):
    expect_outage()  # the scripts return these words
    client = node.client()
    client.must("DEL", key)
    client.must("FUNCTION", "LOAD", "REPLACE", "#!lua name=words\nredis.register_function('words', function(KEYS, ARGV) %s end)" % RETURNS)
    for word in WORDS:
        once = ["DURAMEN.ONCE", "%s %d" % (word[:20], node.http_port), 1, "EVAL", RETURNS, 1, key, word]
        for command in ["EVAL", RETURNS, 1, key, word], ["EVAL", RAISES, 1, key, word], ["FCALL", "words", 1, key, word], once, once:
            status, error = over_http(node, command)
            check((status, error["code"]) == (400, "bad_command") and word + " no" in error["message"], command, status, error)
        check(client.cmd(*once) == RespError(word + " no"))
    check(client.must("GET", key) == b"%d" % (3 * len(WORDS)))
    check(over_http(node, ["EVAL", RETURNS, 1, key, "ERR"]) == (400, {"code": "bad_command", "message": "no"}))
    check(over_http(node, ["DEL", key], ["EVAL", RETURNS, 1, key, "OOM"]) == (200, [1, {"error": "OOM no"}]))
    # the node's own errors keep their status, also one that a command raises in a script
    check(over_http(node, ["EVALSHA", sha("unknown"), 1, key])[0] == 404)
    check(over_http(node, ["EVAL", "redis.call('lpush', KEYS[1], 1)", 1, key])[1]["code"] == "wrong_type")
    check(over_http(node, ["EVAL", "return redis.pcall('lpush', KEYS[1], 1)", 1, key])[1]["code"] == "bad_command")


def test_error_text_of_a_script_decides_nothing():
    with Cluster(3, ranges=RANGES, args=SMALL) as cluster:
        for node in cluster:
            error_text_decides_no_status(node, "k")
        client, nodes = cluster.client(), ",".join("127.0.0.1:%d" % node.resp_port for node in cluster)
        for word in "TRYAGAIN", "CLUSTERDOWN":
            done = run("cli", "--json", "--node", nodes, "EVAL", RETURNS, 1, word, word)
            check(done.code == 1 and json.loads(done.out)["error"]["code"] == "unknown", done)
            check(client.must("GET", word) == b"1", "the script was sent again")
        # a connection that was told FENCED by the node reads without its epoch from then on
        client.must("BUCKET", "CREATE", "owned", "MODE", "directory")
        for node, key in itertools.product(cluster, "abcd"):
            with node.enter("owned") as owner:
                key += node.name
                owner.must("OWN", key, "TTL", 60000)
                check(refused(owner.cmd("EVAL", RETURNS, 1, key, "FENCED"), "FENCED no"))
                check(owner.cmd("GET", key) == b"1", "the owner is taken to have lost its key")


def test_on_one_node():
    with Node(args=SMALL + ["--script-timeout", "30ms"]) as node:
        client = node.client()
        error_text_decides_no_status(node, "words")
        leaves_nothing(client, "k")
        check(client.must("EVAL", "return {redis.call('cluster', 'keyslot', 'a'), redis.call('pubsub', 'numpat')}", 0) == [15495, 0])
        check(client.must("EVAL", "return redis.call('wait', 0, 0)", 0) == 0)
        check(refused(client.cmd("EVAL", "redis.log(9, 'a')", 0), "Invalid log level."))
        # an error that it chooses, or catches, keeps what it wrote
        check(client.cmd("EVAL", "redis.call('set', 'a', 1) return redis.error_reply('MINE no')", 0) == RespError("MINE no"))
        check(client.must("EVAL", "redis.pcall('lpush', 'a', 1) redis.call('select', 3) return redis.call('incrby', 'a', 5)", 0) == 5)
        check(client.must("GET", "a") == b"1")
        for text, words in (
                (LOOP, "nothing was changed"),
                ("redis.call('set', KEYS[1], 1) local t = {} while true do t[#t + 1] = ('x'):rep(1e7) .. #t end", "nothing was changed"),
                ("redis.call('set', KEYS[1], 1) redis.call('client', 'id')", "not allowed from script"),
                ("redis.call('set', KEYS[1], 1) redis.call('eval', 'return 1', 0)", "not allowed from script")):
            reply = client.cmd("EVAL", text, 1, "gone")
            check(refused(reply, words) and client.must("EXISTS", "gone") == 0, text, reply)
        check(refused(client.cmd("SCRIPT", "KILL"), "NOTBUSY"))
        client.must("XGROUP", "CREATE", "empty", "g", 0, "MKSTREAM")
        for command in ("BLPOP none 0", "BLMOVE none to LEFT LEFT 0", "BLMPOP 0 1 none LEFT", "BZPOPMIN none 0",
                        "XREAD BLOCK 0 STREAMS empty $", "XREADGROUP GROUP g c BLOCK 0 STREAMS empty >"):
            check(client.must("EVAL", "return redis.call(unpack(ARGV)) == false", 0, *command.split()) == 1, command)
        client.must("DEL", "empty")
        client.must("CONFIG", "SET", "lua-time-limit", 4000)
        check(client.must("CONFIG", "GET", "busy-reply-threshold")[1] == b"4000")
        # a transaction sees its own functions, and takes them with it
        check(transaction(client, ["FUNCTION", "LOAD", library(1)], ["FCALL", "lib_f", 0]) == [b"lib", 1])
        replies = transaction(client, ["SCRIPT", "FLUSH"], ["EVALSHA", sha(INCR), 1, "n"], ["SCRIPT", "LOAD", UNDECLARED])
        check(refused(replies[1], "NOSCRIPT"), replies)
        client.must("EVAL", INCR, 1, "n")
        client.must("FLUSHALL")
        node.kill9()
        node.start()
        client = node.client()
        check(client.must("EVALSHA", sha(INCR), 1, "n") == 1 and client.must("EVALSHA", sha(UNDECLARED), 0, "n") == 2)
        status, _, body = node.http("POST", "/txn", json.dumps({"then": [["FCALL", "lib_f", "0"], ["SCRIPT", "LOAD", ""]]}).encode())
        check(status == 200 and json.loads(body)["answers"] == [1, sha("")], body)
        check(client.must("EVALSHA", sha(""), 0) is None)
        # generated scripts push each other out, and leave those that were loaded
        client.must_all([["EVAL", "return %d" % i, 0] for i in range(501)])
        known = client.must("SCRIPT", "EXISTS", sha(INCR), sha("return 0"), sha("return 1"), sha(UNDECLARED))
        check(known == [0, 0, 1, 1], known)


def keeps_to_one_range(client, key, other):
    client.must("DEL", key, other)
    caught = "redis.call('set', KEYS[1], 1) pcall(redis.pcall, 'set', ARGV[1], 1) return 1"
    check(refused(client.cmd("EVAL", caught, 1, key, other), "CROSSSLOT"))
    check(client.must("MGET", key, other) == [None, None])
    check(client.must("EVAL", UNDECLARED, 0, key) == 1)
    check(transaction(client, ["EVAL", "return 7", 0], ["EVAL", UNDECLARED, 0, key]) == [7, 2])
    check(refused(transaction(client, ["INCR", other], ["EVAL", UNDECLARED, 0, key])[1], "CROSSSLOT"))
    check(client.must("EVAL_RO", "return redis.call('get', ARGV[1])", 0, key) == b"2")


@labels("spread")
def test_through_every_node():
    with Cluster(3, ranges=RANGES, args=[*SMALL, *STAY_SPREAD]) as cluster:
        clients, keys = [node.client() for node in cluster], every_range()
        for turn, client in enumerate(clients):
            for key, other in zip(keys, keys[1:] + keys[:1]):
                leaves_nothing(client, key)
                keeps_to_one_range(client, key, other)
            # as ioredis does: the text once, and its SHA-1 right behind it
            text = "return %d" % turn
            replies = client.pipeline([["EVAL", text, 1, keys[0]]] + [["EVALSHA", sha(text), 1, key] for key in keys])
            check(replies == [turn] * (1 + RANGES), replies)
            client.must("SCRIPT", "FLUSH")
            for key in keys:
                check(refused(clients[turn - 1].cmd("EVALSHA", sha(text), 1, key), "NOSCRIPT"), "after a flush", key)
            for result in 2 * turn, 2 * turn + 1:
                client.must("FUNCTION", "LOAD", "REPLACE", library(result))
                check([other.must("FCALL", "lib_f", 0) for other in clients] == [result] * 3, "an old function")
        clients[0].must("SCRIPT", "LOAD", INCR)
        lost = cluster.node(cluster.status()["ranges"][0]["leader"])
        lost.kill9()
        for node in cluster.running():
            client = node.client()
            check(answered(client, "SCRIPT", "EXISTS", sha(INCR)) == [1])
            check(answered(client, "FCALL", "lib_f", 0) == 5)


@labels("long", "spread")
def test_scripts_outlast_all_nodes_and_need_no_round_trip():
    with Cluster(5, ranges=RANGES, args=SMALL) as cluster:
        keys = every_range()
        cluster.client().must("SCRIPT", "LOAD", INCR)
        for node in cluster:
            node.kill9()
        for node in cluster:
            node.start()
        cluster.settle()
        began, runs = time.monotonic(), 200
        for node in cluster:
            client = node.client()
            for _ in range(runs):
                for key in keys:
                    client.must("EVALSHA", sha(INCR), 1, key)
        check(client.must("MGET", *keys) == [b"%d" % (5 * runs)] * RANGES)
        questions = sum(node.metric("duramen_script_questions_total") for node in cluster)
        check(questions <= 5 * (20 * (time.monotonic() - began) + 10), questions)


@labels("long", "spread")
def test_readers_use_the_copy_and_what_is_known_needs_no_catalog():
    with Cluster(3, ranges=RANGES, args=SMALL) as cluster:
        read = "return redis.call('get', KEYS[1])"
        cluster.client().must("FUNCTION", "LOAD", library(1))
        for node in cluster:
            client = node.client()
            client.must("READONLY")
            for key in every_range():
                client.must("EVAL", INCR, 1, key)  # which goes to the leader
            client.must("EVAL", read, 1, key)
        cluster.caught_up()
        client = cluster.client()
        client.must("READONLY")
        cluster[1].kill9()
        cluster[2].kill9()
        for key in every_range():
            check(client.must("EVAL", read, 1, key) == client.must("EVALSHA_RO", sha(read), 1, key) == b"3")
        check(client.must("EVAL", "return 'new'", 0) == b"new")
        check(refused(client.cmd("EVALSHA", "0" * 40, 0), "CLUSTERDOWN"), "cannot read is not NOSCRIPT")
        check(refused(client.cmd("FCALL", "lib_f", 0), "CLUSTERDOWN"))


@contextlib.contextmanager
def sent_again_and_again(nodes, command_of):
    """By one connection to each of the nodes; each must be ended."""
    wrong, stop, turns = [], threading.Event(), itertools.count()

    def loop(node):
        with node.client() as client:
            while not stop.is_set():
                commands = command_of(next(turns))
                reply = client.pipeline(commands)[-1]
                reply = reply[0] if isinstance(reply, list) else reply
                if not refused(reply, "nothing was changed") and not refused(reply, "stack overflow"):
                    wrong.append((commands, reply))

    threads = [threading.Thread(target=loop, args=(node,)) for node in nodes]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    check(not wrong, wrong[:3])


@labels("long")
def test_scripts_that_never_end_hold_up_few_requests_of_others():
    """Each run holds up one request of another client, who makes a thousand a second. Runs are counted, as the times of
    requests would be those of the machine."""
    hog = "redis.call('set', KEYS[1], 1) local t = {} while true do t[#t + 1] = ('x'):rep(1e5) .. #t end"
    writer = "local v = ('x'):rep(1e5) for i = 1, 1e9 do redis.call('set', KEYS[1] .. i, v) end"
    ways = {
        "the same": lambda turn: [["EVAL", LOOP, 1, "{k}"]],
        "new texts": lambda turn: [["EVAL", "%s --%d" % (LOOP, turn), 1, "{k}"]],
        "in transactions": lambda turn: [["MULTI"], ["EVAL", "%s ---%d" % (LOOP, turn), 1, "{k}"], ["EXEC"]],
        "memory": lambda turn: [["EVAL", hog, 1, "{k}", turn]],
        "recursion": lambda turn: [["EVAL", "local function f() return 1 + f() end f()", 1, "{k}"]],
        "writes": lambda turn: [["EVAL", writer, 1, "{k}", turn]]}
    with Cluster(3, ranges=1, args=PATIENT) as cluster:  # one range: its leader stays
        leader = cluster.node(cluster.status()["ranges"][0]["leader"])
        client = leader.client()
        sound = ["EVAL", "for i = 1, 1e6 do end return 1", 1, "{k}"]
        client.must(*sound)
        for way, command_of in ways.items():
            began, spent = time.monotonic(), leader.metric("duramen_script_seconds_total")
            runs = leader.metric("duramen_script_rests_total") + leader.metric("duramen_scripts_total")
            with sent_again_and_again(2 * list(cluster), command_of):
                eventually(lambda: time.monotonic() > began + 3 and leader.metric("duramen_script_rests_total") > 0, what=way)
                check(client.must(*sound) == 1 and client.must("EVAL", "return 2 --" + way, 1, "{k}") == 2, way)
            passed = time.monotonic() - began
            spent = leader.metric("duramen_script_seconds_total") - spent
            runs = leader.metric("duramen_script_rests_total") + leader.metric("duramen_scripts_total") - runs
            check(runs < 6 * 6 * (passed + 1), way, runs, passed)
            check(spent < 0.3 + (0.05 if way == "the same" else 0.25) * passed, way, spent, passed)
            check(client.must("DBSIZE") == 0, way)


@labels("long")
def test_endless_scripts_fail_no_slow_one_that_comes_after_them():
    slow = "local began = os.clock() while os.clock() < began + 0.02 do end return 1 --%s"
    with Cluster(3, ranges=RANGES, args=SMALL + PATIENT) as cluster:
        for turn, node in enumerate(cluster):
            client = node.client()
            for how, ask in (
                    ("alone", lambda text: client.cmd("EVAL", text, 1, "k")),
                    ("transaction", lambda text: only_reply(transaction(client, ["EVAL", text, 1, "k"]))),
                    ("pipeline", lambda text: client.pipeline([["GET", "k"], ["EVAL", text, 1, "k"]])[1])):
                name = "%s %d" % (how, turn)
                check(refused(ask(LOOP + " --" + name), "limit of 200 ms", "nothing was changed"), name)
                text = "local n = 0 %s return n --%s" % ("n = n + 1 " * 20000, name)
                check(client.must("SCRIPT", "LOAD", text) == sha(text).encode(), name)
                check(ask(slow % name) == 1, name)
            check(refused(client.cmd("FUNCTION", "LOAD", library(turn) + " while true do end"), "timeout"))
            check(client.must("FUNCTION", "LOAD", "REPLACE", library(turn) + " for i = 1, 2e6 do end") == b"lib")


@labels("long", "spread")
def test_modes_of_buckets():
    with Cluster(3, ranges=RANGES, args=SMALL) as cluster:
        for mode in "directory", "quorum", "gossip":
            cluster.client().must("BUCKET", "CREATE", mode, "MODE", mode)
        cluster.client().must("BUCKET", "SET", 0, "SPREAD")
        for turn, node in enumerate(cluster, 1):
            client = node.client()
            for mode in "quorum", "gossip":
                client.must("SELECT", mode)
                check(refused(client.cmd("EVAL", INCR, 1, "k"), "NOTINMODE"))
            client.must("SELECT", "directory")
            check(client.must("EVAL", UNDECLARED, 1, "{k}a", "{k}b") == turn)
            check(refused(client.cmd("EVAL", UNDECLARED, 1, "{k}a", "other"), "CROSSSLOT"))
            client.must("SELECT", 1)
            both = "redis.call('incr', 'a') redis.call('incr', 'b') return {#redis.call('keys', '*'), redis.call('dbsize')}"
            check(client.must("EVAL", both, 0) == [2, 2])
            check(refused(client.cmd("EVAL", "redis.call('select', 'directory') return redis.call('get', 'k')", 0), "NOTINMODE"))
            client.must("SELECT", 0)
            check(refused(client.cmd("EVAL", "return redis.call('keys', '*')", 0), "CROSSSLOT"))


@labels("long")
def test_functions_come_through_backups():
    file, folder = os.path.join(temp_folder(), "backup"), os.path.join(temp_folder(), "restored")
    with Node(args=SMALL) as node:
        node.client().must("FUNCTION", "LOAD", library(7))
        check(run("backup", "--node", node.http_address, "--out", file).code == 0)
    check(run("verify", file).code == 0 and run("restore", "--in", file, "--data", folder).code == 0)
    with Node(data=folder, args=SMALL) as node:
        check(node.client().must("FCALL", "lib_f", 0) == 7)
    with Cluster(3, ranges=RANGES, args=SMALL) as cluster:
        check(refused(cluster.client(2).cmd("FCALL", "lib_f", 0), "not found"))
        done = cluster[1].run("restore", "--in", file)
        check(done.code == 0, done)
        check([node.client().must("FCALL", "lib_f", 0) for node in cluster] == [7] * 3)


if __name__ == "__main__":
    main()
