#!/usr/bin/env python3
"""To everybody else, a long command is only a wait: blocked clients, subscribers, jobs and leases lose nothing."""

import contextlib
import json
import os
import signal
import socket
import ssl
import struct
import sys
import threading
import time
from typing import Any, Callable, Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, can_cut, small_disk  # noqa: E402
from lib import Client, ConnectionLost, Node, RespError, check, eventually, in_time, labels, main, temp_folder  # noqa: E402
from pki import Pki, tls_port  # noqa: E402
from released import PREVIOUS, released  # noqa: E402

KEEP_LEADER = ["--follow-clients", "no"]
NO_BUSY_REPLY = ["--busy-reply-threshold", "0"]
PUSH_TO_ALL = "for _, key in ipairs(KEYS) do redis.call('RPUSH', key, 'job') end"


def work(seconds: float) -> str:
    return f"local began = os.clock() while os.clock() - began < {seconds} do end "


def is_busy(node: Node) -> bool:
    return "busy with the command" in " ".join(json.loads(node.http("GET", "/status")[2])["verdict"]["notes"])


def blocked(node: Node) -> int:
    with node.client() as client:
        return int(client.must("INFO", "clients").split(b"blocked_clients:")[1].split()[0])


def block(node: Node, client: Client, key: str) -> Client:
    before = blocked(node)
    client.send("BRPOP", key, 0)
    eventually(lambda: blocked(node) == before + 1, what="the client is blocked")
    return client


def roles(cluster: Cluster) -> tuple[Any, Any, Any]:
    leader = cluster.leader_of("k")
    return (leader, *(node for node in cluster if node is not leader))


@contextlib.contextmanager
def busy(node: Node, is_follower: bool = False) -> Iterator[None]:
    """The node runs a script until the block ends."""
    with node.client() as runner, node.client() as killer:
        if is_follower:
            runner.must("READONLY")
        runner.send("EVAL_RO", "while true do end", 1, "k")
        eventually(lambda: is_busy(node), what="the script runs")
        yield
        killer.must("SCRIPT", "KILL")
        check("killed" in str(runner.read()))


def reset(client: Client) -> None:
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()


def leave_after(*command: str) -> Callable[[Client], None]:
    def leave(client: Client) -> None:
        client.send(*command)
        time.sleep(0.02)  # two packets, so that the node reads the first one alone
        client.close()
    return leave


WAYS_TO_LEAVE: list[Callable[[Client], None]] = [
    Client.close, reset, leave_after("QUIT"), leave_after("PING"), lambda client: client.send("QUIT")]


def workers_leave(leader: Node, runner: Client, doors: list[tuple[Node, Callable[[], Client]]]) -> None:
    """Each worker has a list of its own. It blocks before the script, or sends its BRPOP during it."""
    early = [(block(node, connect(), f"early{door}:{way}"), leave, f"early{door}:{way}")
             for door, (node, connect) in enumerate(doors) for way, leave in enumerate(WAYS_TO_LEAVE)]
    late = [(connect(), leave, f"late{door}:{way}")
            for door, (_, connect) in enumerate(doors) for way, leave in enumerate(WAYS_TO_LEAVE[:-1])]
    keys = [key for _, _, key in early + late]
    runner.send("EVAL", work(2.5) + PUSH_TO_ALL, len(keys), *keys)
    eventually(lambda: is_busy(leader), what="the script runs")
    for worker, _, key in late:
        worker.send("BRPOP", key, 0)
    for worker, leave, _ in early + late:
        leave(worker)
    left_in_time = is_busy(leader)
    in_time(left_in_time, "the script has ended before the workers had left")
    check(runner.read() is None)
    eventually(lambda: all(blocked(node) == 0 for node, _ in doors), what="no client is blocked")
    lost = [key for key in keys if runner.must("LLEN", key) != 1]
    check(not lost or not left_in_time, "jobs were popped for workers that had left", lost)


@labels("long", "io", "epoll")
def test_a_single_node_pops_nothing_for_workers_that_have_left() -> None:
    pki = Pki()
    with Node(args=pki.serve()) as node, node.client() as runner:
        def with_tls() -> Client:
            client = Client(tls_port(node))
            client.socket = ssl.create_default_context(cafile=pki.ca).wrap_socket(client.socket, server_hostname="localhost")
            return client
        workers_leave(node, runner, [(node, node.client), (node, with_tls)])


@labels("io")
def test_a_cluster_pops_nothing_for_workers_that_have_left() -> None:
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, far = roles(cluster)
        workers_leave(leader, far.client(), [(leader, leader.client), (near, near.client)])


def waiters_keep_their_order(cluster: Cluster) -> None:
    leader, near, far = roles(cluster)
    waiters = [block(node, node.client(), "jobs") for node in (near, leader, far)]
    with leader.client() as runner, far.client() as thief:
        runner.send("EVAL", work(3.5) + "redis.call('LPUSH', KEYS[1], 1, 2)", 1, "jobs")
        runner.send("RPOP", "jobs")
        eventually(lambda: is_busy(leader), what="the script runs")
        thief.send("RPOP", "jobs")
        check([runner.read(), runner.read()] == [None, None])
        stolen = thief.read()
        check(stolen is None or stolen.word == "BUSY", stolen)
        runner.must("LPUSH", "jobs", 3)
    check([waiter.read()[1] for waiter in waiters] == [b"1", b"2", b"3"])


@labels("long")
def test_waiters_keep_their_order() -> None:
    with Cluster(args=KEEP_LEADER) as cluster:
        waiters_keep_their_order(cluster)


@labels("long")
def test_waiters_on_the_previous_release_keep_their_order() -> None:
    with Cluster(count=0, args=KEEP_LEADER, settle=False) as cluster:
        for program in (released(PREVIOUS), released(PREVIOUS), None):
            node = cluster.add(start=False)
            node.program = program or node.program
            node.start()
        cluster.settle()
        eventually(lambda: node.run("leader", "transfer", node.name).code == 0, what="the new program leads")
        waiters_keep_their_order(cluster)


@labels("long")
def test_the_waiters_of_a_busy_follower_keep_their_place_unless_they_leave() -> None:
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, _ = roles(cluster)
        leaver, first, second = (block(node, node.client(), "jobs") for node in (near, near, leader))
        with leader.client() as producer:
            with busy(near, is_follower=True):
                leaver.close()
                producer.must("LPUSH", "jobs", 1, 2, 3)
            check([first.read()[1], second.read()[1], producer.must("RPOP", "jobs")] == [b"1", b"2", b"3"])


@labels("long")
def test_a_new_pop_does_not_wait_for_a_busy_follower() -> None:
    """Its client might give up meanwhile, and the job would be lost."""
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, far = roles(cluster)
        waiter = block(near, near.client(), "jobs")
        with busy(near, is_follower=True):
            leader.client().must("LPUSH", "jobs", 1, 2, 3)
            check([node.client().must("RPOP", "jobs") for node in (leader, far)] == [b"1", b"2"])
        check(waiter.read() == [b"jobs", b"3"])


def leases_keep_their_order(cluster: Cluster, near: Node) -> None:
    """The holders release some leases during the script, and let the others run out."""
    one, other = (node for node in cluster if node is not near)
    holder, keys = one.client(), [f"lock{i}" for i in range(8)]
    holder.must_all([("BUCKET", "CREATE", "locks", "MODE", "directory"), ("SELECT", "locks")])

    def ask(node: Node, key: str, ttl_ms: int = 3000, wait_ms: int = 60000) -> Client:
        client = node.client()
        client.must("SELECT", "locks")
        client.send("OWN", key, "TTL", ttl_ms, "WAIT", wait_ms)
        return client

    def queue(client: Client, key: str) -> Client:
        eventually(lambda: json.loads(one.http("GET", f"/directory/locks/{key}")[2])["queue"], what="it waits")
        return client

    holder.must_all([("OWN", key, "TTL", 60000 if i % 2 else 3000) for i, key in enumerate(keys)])
    holder.must("OWN", "brief", "TTL", 60000)
    firsts, impatient = [queue(ask(near, key), key) for key in keys], queue(ask(near, "brief", 60000, 3000), "brief")
    seconds = [other.client() for _ in keys]
    for client in seconds:
        client.must("SELECT", "locks")
    with busy(near, is_follower=True):
        holder.send("OWN.RELEASE", "brief")
        for client, key in zip(seconds, keys):
            client.send("OWN", key, "TTL", 3000)
        time.sleep(8)  # longer than a silent waiter is kept
        for key in keys[1::2]:
            holder.send("OWN.RELEASE", key)
        time.sleep(1)
    epochs = [client.read() for client in firsts]
    time.sleep(2)  # the TTL begins when the client can learn of the lease
    writes = [client.cmd("SET", key, "first") for client, key in zip(firsts, keys)]
    check(writes == ["OK"] * len(keys), writes)
    check(all(epoch < client.read() for epoch, client in zip(epochs, seconds)), "the leases were not granted in order")
    if impatient.read() is not None:
        impatient.must("OWN.RELEASE", "brief")
    check(ask(other, "brief", wait_ms=3000).read() is not None, "a client that has stopped waiting keeps the lease")


@labels("long")
def test_a_lease_waits_for_the_client_of_a_busy_follower() -> None:
    with Cluster(args=KEEP_LEADER + NO_BUSY_REPLY) as cluster:
        eventually(lambda: min(cluster.leaders().values()) >= cluster.ranges // 3, what="the leaders are spread")
        leases_keep_their_order(cluster, roles(cluster)[1])


@labels("long")
def test_a_lease_waits_for_the_client_of_a_busy_node_that_leads_nothing() -> None:
    with Cluster(args=KEEP_LEADER + NO_BUSY_REPLY) as cluster:
        leader, near, _ = roles(cluster)
        eventually(lambda: leader.run("leader", "transfer", leader.name).code == 0, what="one node leads all ranges")
        leases_keep_their_order(cluster, near)


@labels("long", "spread")
def test_no_range_is_handed_to_a_busy_node() -> None:
    """The founder gives its ranges to the others a few seconds after they have joined. A range that waits for its next leader is closed."""
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, _ = roles(cluster)
        with leader.client() as reader, busy(near, is_follower=True):
            check(cluster.leaders()[near.name] == 0)
            slowest, until = 0.0, time.monotonic() + 8
            while (began := time.monotonic()) < until:
                reader.must_all([("GET", i) for i in range(100)])
                time.sleep(0.02)
                slowest = max(slowest, time.monotonic() - began)
        in_time(slowest < 0.55, f"a read has waited for {slowest} s")


@labels("long")
def test_the_lease_of_a_busy_node_runs_out() -> None:
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, far = roles(cluster)
        eventually(lambda: leader.run("leader", "transfer", leader.name).code == 0, what="one node leads all ranges")
        with near.client() as holder, far.client() as waiter:
            holder.must_all([("BUCKET", "CREATE", "locks", "MODE", "directory"), ("SELECT", "locks"), ("OWN", "lock", "TTL", 1500)])
            with busy(near, is_follower=True):
                check(waiter.must_all([("SELECT", "locks"), ("OWN", "lock", "TTL", 60000, "WAIT", 3000)])[1] is not None)
            check(holder.cmd("SET", "lock", 1).word == "FENCED")


@labels("long")
def test_nothing_is_popped_for_a_node_that_was_cut_off_during_the_script() -> None:
    if not can_cut():
        return
    with Cluster(links=True, args=KEEP_LEADER + NO_BUSY_REPLY) as cluster:
        leader, near, far = roles(cluster)
        unreachable, second = (block(node, node.client(), "jobs") for node in (near, far))
        with leader.client() as runner:
            runner.send("EVAL", work(6) + PUSH_TO_ALL, 1, "jobs")
            eventually(lambda: is_busy(leader), what="the script runs")
            cluster.isolate(near)
            unreachable.close()
            check(runner.read() is None)
            check(second.read() == [b"jobs", b"job"])


@labels("long", "disk")
def test_a_disk_that_fills_up_during_the_script_loses_no_job() -> None:
    folder = small_disk()
    with Node(data=os.path.join(folder, "data")) as node, node.client() as runner:
        worker = block(node, node.client(), "jobs")
        runner.send("EVAL", work(2) + PUSH_TO_ALL, 1, "jobs")
        eventually(lambda: is_busy(node), what="the script runs")
        with open(os.path.join(folder, "ballast"), "wb", buffering=0) as ballast, contextlib.suppress(OSError):
            while ballast.write(bytes(1 << 20)):
                pass
        reply = runner.read()
        os.unlink(ballast.name)
        if isinstance(reply, RespError):
            eventually(lambda: runner.cmd("RPUSH", "jobs", "job") == 1, what="the node takes writes again")
        check(worker.read() == [b"jobs", b"job"] and runner.must("LLEN", "jobs") == 0, reply)


def count_messages(subscriber: Client) -> int | None:
    """Until the message "end". None: the node has disconnected the subscriber."""
    count = 0
    try:
        while subscriber.read()[2] != b"end":
            count += 1
    except ConnectionLost:
        return None
    return count


FLOOD = [("PUBLISH", "prices", bytes(100_000))] * 200  # more than a node keeps for a hung peer


@labels("long")
def test_publishers_wait_for_a_busy_node() -> None:
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, _ = roles(cluster)
        with leader.client() as subscriber, near.client() as publisher:
            subscriber.must("SUBSCRIBE", "prices")
            counts: list[int] = []
            flood = threading.Thread(target=lambda: counts.extend(publisher.must_all([*FLOOD, ("PUBLISH", "prices", "end")])))
            with busy(leader):
                flood.start()
                flood.join(2.5)  # a hung node is waited for one second
            check(count_messages(subscriber) == len(FLOOD))
            flood.join()
            check(set(counts) == {1}, counts)


def test_a_subscriber_that_misses_a_counted_message_is_disconnected() -> None:
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, _ = roles(cluster)
        with near.client() as subscriber, near.client() as bystander, leader.client() as publisher:
            subscriber.must("SUBSCRIBE", "prices")
            bystander.must("SUBSCRIBE", "other")
            near.freeze()
            publisher.must_all(FLOOD)
            near.thaw()
            eventually(lambda: leader.metric("duramen_messages_queued_bytes") == 0, what="the node has its messages")
            publisher.must("PUBLISH", "prices", "end")
            check(count_messages(subscriber) is None)
            check(bystander.cmd("PING") == [b"pong", b""])


def stop_the_leader_under(*commands: tuple[Any, ...]) -> Any:
    """Returns the last reply. A script that is queued behind those commands must succeed too."""
    with Cluster(args=KEEP_LEADER + NO_BUSY_REPLY) as cluster:
        leader, near, far = roles(cluster)
        with near.client() as first, far.client() as queued:
            first.must_all(commands[:-1])
            first.send(*commands[-1])
            eventually(lambda: is_busy(leader), what="the script runs")
            queued.send("EVAL", "return redis.call('INCR', KEYS[1])", 1, "queued")
            leader.signal(signal.SIGTERM)
            check(queued.read() == 1 and leader.wait() == 0)
            return first.read()


@labels("long")
def test_a_stopping_leader_hands_no_range_to_a_busy_node() -> None:
    with Cluster(args=KEEP_LEADER) as cluster:
        leader, near, far = roles(cluster)
        cluster.caught_up()
        with busy(near, is_follower=True):
            began = time.monotonic()
            leader.signal(signal.SIGTERM)
            check(leader.wait() == 0)
            in_time(time.monotonic() - began < 2, "the leader has waited for the busy node")
        check(far.client().must("INCR", "n") == 1)


SLOW_INCR = ("EVAL", work(1.5) + "return redis.call('INCR', KEYS[1])", 1, "runs")


def test_a_stopping_leader_leaves_a_forwarded_script_to_the_next() -> None:
    reply = stop_the_leader_under(SLOW_INCR)
    check(reply == 1, reply)


@labels("long")
def test_a_stopping_leader_leaves_a_forwarded_transaction_to_the_next() -> None:
    reply = stop_the_leader_under(("MULTI",), ("INCR", "runs"), SLOW_INCR, ("EXEC",))
    check(reply == [1, 2], reply)


@labels("long")
def test_http_waits_through_several_scripts() -> None:
    with Node(args=NO_BUSY_REPLY) as node, node.client() as runner:
        for _ in range(3):
            runner.send("EVAL", work(2.2), 0)
        eventually(lambda: is_busy(node), what="the script runs")
        status, _, body = node.http("PUT", "/kv/k", b"v")
        check(status == 201, status, body)


@labels("long", "serial")
def test_a_large_table_causes_no_election() -> None:
    with Cluster(args=[*KEEP_LEADER, "--script-memory", "2GiB"]) as cluster:
        leader, near, _ = roles(cluster)
        term = leader.status()["ranges"][0]["term"]
        script = "local seen = {} for i = 1, 9e6 do seen['user:' .. i] = true end return redis.call('INCR', KEYS[1])"
        check(near.client(120).must("EVAL", script, 1, "runs") == 1)
        check(near.status()["ranges"][0]["term"] == term, "there was an election")


@labels("long")
def test_executables_leases_and_users_outlast_a_long_script() -> None:
    folder = temp_folder()
    with open(os.open(os.path.join(folder, "slow"), os.O_CREAT | os.O_WRONLY, 0o700), "w") as file:
        file.write(f'#!/bin/sh\ntouch {folder}/$DURAMEN_KEY_1\nsleep 2\necho "SET $DURAMEN_KEY_1 done" >&3\n')
    with Cluster(args=[*KEEP_LEADER, *NO_BUSY_REPLY, "--jobs-dir", folder]) as cluster:
        leader, near, far = roles(cluster)
        holder, *candidates = (node.client() for node in (far, near, leader))
        holder.must("BUCKET", "CREATE", "locks", "MODE", "directory")
        holder.must_all([("SELECT", "locks"), ("OWN", "lock", "TTL", 60000)])
        for count, candidate in enumerate(candidates, 1):
            candidate.must("SELECT", "locks")
            candidate.send("OWN", "lock", "TTL", 1000)
            eventually(lambda: len(json.loads(far.http("GET", "/directory/locks/lock")[2])["queue"]) == count, what="it waits")
        jobs = {node.name: node.client() for node in (leader, near)}
        for key, client in jobs.items():
            client.send("JOB", "RUN", "slow", "KEYS", 1, key)
            eventually(lambda: os.path.exists(os.path.join(folder, key)), what="the executable runs")
        with busy(leader):
            time.sleep(7)
        for key, client in jobs.items():
            check(client.read() == b"" and client.must("GET", key) == b"done", key)
        holder.must("OWN.RELEASE", "lock")
        check(candidates[0].read() < candidates[1].read(), "the leases were not granted in order")
        with busy(near, is_follower=True):
            holder.send("ACL", "SETUSER", "reader", "on")
            time.sleep(4)
        check(holder.read() == "OK")


@labels("long")
def test_a_listing_through_a_follower_says_that_the_leader_is_busy() -> None:
    with Cluster(args=[*KEEP_LEADER, "--busy-reply-threshold", "100"]) as cluster:
        leader, near, _ = roles(cluster)
        with busy(leader):
            status, _, body = near.http("GET", "/kv")
            check(status == 503 and json.loads(body)["error"]["code"] == "busy", status, body)


if __name__ == "__main__":
    main()
