#!/usr/bin/env python3
"""Scripts that run for long: the node stays the leader, tells others -BUSY, and can be made to stop."""

import json
import os
import ssl
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Client, Node, RespError, check, eventually, labels, main  # noqa: E402
from pki import Pki, tls_port  # noqa: E402

ENDLESS = "redis.call('SET', KEYS[1], 'half') while true do end"
# The clock of a script may stand still, so this one counts.
COUNTING = "for i = 1, tonumber(ARGV[1]) do end return redis.call('INCR', KEYS[1])"


def is_error(reply, text):
    return isinstance(reply, RespError) and text in str(reply)


def notes(node):
    return " ".join(json.loads(node.http("GET", "/status")[2])["verdict"]["notes"])


def begin_endless(node, client):
    client.send("EVAL", ENDLESS, 1, "k")
    eventually(lambda: "busy with the command eval" in notes(node), what="a note about the script")


def rounds_for(client, seconds):
    """How far COUNTING gets in that time."""
    rounds, began = 20_000_000, time.monotonic()
    client.must("EVAL", COUNTING, 1, "probe", rounds)
    return int(rounds * seconds / (time.monotonic() - began))


@labels("epoll", "two_cpus")
def test_others_get_busy_and_can_kill_the_script():
    with Node(args=["--busy-reply-threshold", "700"]) as node, node.client() as runner, node.client() as early:
        early.must_all([("SET", "k", "old"), ("CLIENT", "TRACKING", "ON")])
        begin_endless(node, runner)
        runner.send("GET", "k")
        check(early.cmd("GET", "k").word == "BUSY")
        replies = early.pipeline([("MULTI",), ("SET", "other", 1), ("EXEC",)])
        check([replies[1].word, replies[2].word] == ["BUSY", "EXECABORT"], replies)
        for path in ("/health/live", "/health/ready", "/metrics"):
            check(node.http("GET", path)[0] == 200, path)
        check(node.http("PUT", "/kv/other", b"1")[0] == 503)
        with node.client() as late:
            late.must("SCRIPT", "KILL")
            check(is_error(runner.read(), "Script killed by user"))
            check(runner.read() == b"old")
            check(late.cmd("SCRIPT", "KILL").word == "NOTBUSY")
        check(early.must("MGET", "k", "other") == [b"old", None])


@labels("epoll", "two_cpus")
def test_commands_wait_in_order_until_the_threshold():
    with Node() as node, node.client() as runner, node.client() as other, node.client() as killer:
        other.must("CONFIG", "SET", "lua-time-limit", 0)
        begin_endless(node, runner)
        for number in range(100):
            other.send("RPUSH", "theirs", number)
            runner.send("RPUSH", "own", number)
            time.sleep(0.001)
        killer.must("FUNCTION", "KILL")
        check(is_error(runner.read(), "killed"))
        for client, key in ((other, "theirs"), (runner, "own")):
            check([client.read() for _ in range(100)] == list(range(1, 101)))
            check(client.must("LRANGE", key, 0, -1) == [b"%d" % number for number in range(100)])


def test_a_new_client_with_tls_and_a_password_can_kill():
    pki = Pki()
    args = [*pki.serve(), "--requirepass", "secret", "--busy-reply-threshold", "100"]
    with Node(args=args) as node, node.client() as runner, node.client() as other:
        runner.must("AUTH", "secret")
        runner.must("ACL", "SETUSER", "reader", "on", ">word", "+get", "~*")
        runner.send("EVAL", ENDLESS, 1, "k")
        eventually(lambda: "busy-reply-threshold" in node.stderr())
        check(other.cmd("SCRIPT", "KILL").word == "NOAUTH")
        other.must("AUTH", "reader", "word")
        check(other.cmd("SCRIPT", "KILL").word == "NOPERM")
        with Client(tls_port(node)) as killer:
            killer.socket = ssl.create_default_context(cafile=pki.ca).wrap_socket(killer.socket, server_hostname="localhost")
            killer.must_all([("AUTH", "secret"), ("SCRIPT", "KILL")])
        check(is_error(runner.read(), "killed"))


def test_sigterm_rolls_a_script_back():
    with Node() as node:
        with node.client() as runner:
            begin_endless(node, runner)
            node.term(20)
        node.start()
        with node.client() as client:
            check(client.must("GET", "k") is None)


def stays_leader(seconds):
    with Cluster(args=["--follow-clients", "no", "--busy-reply-threshold", "0"]) as cluster:
        leader = cluster.leader_of("k")
        near, far = (node for node in cluster if node is not leader)
        with near.client(120) as runner, far.client(120) as other, far.client() as killer:
            term = leader.status()["ranges"][0]["term"]  # the empty ranges of a new cluster still change leaders
            runner.send("EVAL", COUNTING, 1, "k", rounds_for(runner, seconds))
            check(other.must("INCR", "k") + runner.read() == 3)
            begin_endless(far, runner)
            other.send("INCR", "k")
            time.sleep(seconds)
            killer.must("SCRIPT", "KILL")
            check(is_error(runner.read(), "killed"))
            check(other.read() == 3)
            with leader.client() as local:
                local.must("CONFIG", "SET", "busy-reply-threshold", 100)
            begin_endless(far, runner)
            replies = other.pipeline([("GET", "k"), ("INCR", "k"), ("DBSIZE",), ("MULTI",), ("INCR", "k"), ("EXEC",)])
            check(all(is_error(replies[i], "BUSY") for i in (0, 1, 2, 5)), replies)
            killer.must("SCRIPT", "KILL")
            check(is_error(runner.read(), "killed") and other.must("GET", "k") == b"3")
            check(leader.status()["ranges"][0]["term"] == term, "there was an election")


def test_a_busy_node_stays_the_leader():
    stays_leader(3)


@labels("long")
def test_a_script_of_20_seconds_causes_no_election():
    stays_leader(20)


def test_each_of_several_queued_scripts_can_be_killed_at_the_leader():
    with Cluster(args=["--follow-clients", "no", "--busy-reply-threshold", "0"]) as cluster:
        leader = cluster.leader_of("k")
        first, second = (node.client() for node in cluster if node is not leader)
        for client in (first, second):
            client.must("SCRIPT", "LOAD", ENDLESS)
        begin_endless(leader, first)
        second.send("EVAL", ENDLESS, 1, "k")
        with leader.client() as killer:
            for client in (first, second):
                time.sleep(0.3)
                eventually(lambda: "busy with" in notes(leader))
                killer.must("SCRIPT", "KILL")
                check(is_error(client.read(), "killed"))


def test_a_user_has_a_short_limit_on_any_node():
    with Cluster(args=["--follow-clients", "no"]) as cluster:
        node = next(node for node in cluster if node is not cluster.leader_of("k"))
        with node.client() as admin, node.client() as tenant:
            admin.must("ACL", "SETUSER", "tenant", "on", ">word", "+@all", "~*", "maxscripttime:50")
            tenant.must("AUTH", "tenant", "word")
            check(is_error(tenant.cmd("EVAL", ENDLESS, 1, "k"), "limit of 50 ms"))
            check(admin.must("EVAL", COUNTING, 1, "k", 30_000_000) == 1)
            for _ in range(2):
                check(is_error(tenant.cmd("EVAL", ENDLESS, 1, "k"), "script-timeout"))
            eventually(lambda: "raise script-timeout" in notes(node), what="a note about the limit")


def test_a_limit_that_redis_lacks_aborts_everything():
    args = ["--output-limit", "1MiB", "--client-memory", "16MiB", "--script-memory", "8MiB"]
    with Node(args=args) as node, node.client() as client:
        client.must("SET", "long", b"x" * (2 << 20))
        client.must("SETBIT", "sparse", 400_000_000, 1)
        for command in (("GET", "long"), ("BITOP", "NOT", "dense", "sparse"), ("SET", "k" * 5000, 1)):
            script = "redis.call('SET', 'before', 1) redis.pcall(unpack(ARGV)) return redis.call('SET', 'after', 1)"
            check(isinstance(client.cmd("EVAL", script, 0, *command), RespError), command[0])
            for queued in (command, ("EVAL", script, 0, *command)):
                replies = client.pipeline([("MULTI",), ("SET", "before", 1), queued, ("SET", "after", 1), ("EXEC",)])
                check(is_error(replies[-1], "EXECABORT"), command[0], replies[-1])
        replies = client.pipeline([("MULTI",), ("SET", "before", 1), ("EVAL", "return #string.rep('x', 1e8)", 0), ("EXEC",)])
        check(is_error(replies[-1], "EXECABORT"), replies)
        check(client.must("EXISTS", "before", "after", "dense") == 0)


if __name__ == "__main__":
    main()
