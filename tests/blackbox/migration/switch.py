#!/usr/bin/env python3
"""The switch harms neither side, and the follower survives failovers of its source."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, private  # noqa: E402
from lib import Client, Node, check, encode, eventually, labels, main, temp_folder  # noqa: E402
from redis_peers import PEERS, SMALL, Background, Peer, duramen, free_port, library, refused  # noqa: E402


def unreplicated(peer: Peer, *command: object) -> None:
    peer.client.must("EVAL", "redis.set_repl(redis.REPL_NONE) redis.call(unpack(ARGV))", 0, *command)


def arrives(follower: Background, master: Peer, node: Node) -> None:
    mark, client = os.urandom(8), node.client()
    Client(master.port).must("SET", "mark", mark)
    follower.until(lambda: client.cmd("GET", "mark") == mark, "a new write arrives")


def check_paused(peer: Peer, key: str) -> None:
    writer = Client(peer.port)
    writer.socket.sendall(encode(["SET", key, "late"]))
    eventually(lambda: b"flags=b" in peer.client.must("CLIENT", "LIST"), what="the write waits")


def replica_of(master: Peer, program: str = PEERS[0]) -> Peer:
    replica = Peer("--replicaof", "127.0.0.1", master.port, program=program)
    eventually(lambda: replica.info("master_link_status") == "up", what="the replica is in sync")
    return replica


@contextlib.contextmanager
def sentinel_of(master: Peer, replicas: int) -> Iterator[Client]:
    path, port = temp_folder() + "/conf", free_port()
    with open(path, "w", encoding="ascii") as file:
        file.write(f"bind 127.0.0.1\nport {port}\nsentinel monitor shop 127.0.0.1 {master.port} 1\n"
                   "sentinel down-after-milliseconds shop 2000\nsentinel failover-timeout shop 5000\n")
    with subprocess.Popen([PEERS[0], path, "--sentinel"], stdout=subprocess.DEVNULL) as process:
        try:
            eventually(lambda: master.client.must("PUBSUB", "NUMSUB", "__sentinel__:hello")[1], what="Sentinel connects")
            client = Client(port)
            eventually(lambda: len(client.must("SENTINEL", "REPLICAS", "shop")) >= replicas, what="Sentinel knows the replicas")
            yield client
        finally:
            process.kill()


def test_large_values_are_compared_in_little_memory() -> None:
    def element(index: int) -> bytes:
        return b"%08d" % index * (50000 if index == 90 else 1000)

    with Peer() as peer, Node(args=SMALL) as node:
        for i in range(1, 151):
            peer.client.must_all([("RPUSH", "list", element(i)), ("HSET", "hash", i, element(i)), ("SADD", "set", element(i)),
                                  ("ZADD", "zset", i, element(i)), ("XADD", "stream", i, "f", element(i)),
                                  ("APPEND", "string", element(i)), ("SET", i, element(i))])
        with Background(node, "follow", peer.url) as follower:
            follower.catch_up(peer)
            peer.client.must("CONFIG", "SET", "client-output-buffer-limit", "normal 600kb 0 0")
            for change, back in ((("LSET", "list", 89, "x"), ("LSET", "list", 89, element(90))),
                                 (("HSET", "hash", 149, "x"), ("HSET", "hash", 149, element(149))),
                                 (("ZADD", "zset", 150.5, element(150)), ("ZADD", "zset", 150, element(150))),
                                 (("SETRANGE", "string", 1500000, "x"), ("SETRANGE", "string", 1500000, "0"))):
                unreplicated(peer, *change)
                duramen(node, "follow", "--promote", "--pause", code=1, says=f"key '{change[1]}' of database 0 differs")
                unreplicated(peer, *back)
            node.client().must("BUCKET", "SET", 0, "MAXKEYS", 100, "EVICTION", "allkeys-lru")
            duramen(node, "follow", "--promote", "--pause", code=1, says="over its quota")
            node.client().must("BUCKET", "SET", 0, "MAXKEYS", 0)
            peer.client.must("CONFIG", "SET", "maxmemory", int(peer.info("used_memory")) + 300000, "maxmemory-policy", "allkeys-lru")
            said = duramen(node, "follow", "--promote", "--pause", says="the same 157 keys").out
        check(peer.info("evicted_keys") == "0" and "large elements were not compared" in said, said)


def test_functions_are_replaced_and_locked() -> None:
    with Peer() as peer, Node(args=SMALL) as node:
        client = node.client()
        client.must("FUNCTION", "LOAD", library("mine", "own"))
        peer.client.must("FUNCTION", "LOAD", library("one", "price"))
        with Background(node, "follow", peer.url) as follower:
            follower.ends(1, "library 'mine'")
        with Background(node, "follow", peer.url, "--drop-functions") as follower:
            follower.catch_up(peer)
        for command in (("LOAD", library("mine", "own")), ("DELETE", "one"), ("FLUSH",)):
            check(refused(client.cmd("FUNCTION", *command), "READONLY"), command)
        peer.client.must_all([("FUNCTION", "DELETE", "one"), ("FUNCTION", "LOAD", library("two", "price"))])
        with Background(node, "follow", peer.url, "--restart") as follower:
            follower.catch_up(peer)
            check([each[1] for each in client.must("FUNCTION", "LIST")] == [b"two"])
            peer.client.must("DEBUG", "REPLICATE", "FUNCTION", "LOAD", "REPLACE", library("two", "other"))
            duramen(node, "follow", "--promote", "--pause", code=1, says="library 'two'")
            peer.client.must("FUNCTION", "LOAD", "REPLACE", library("two", "price"))
            duramen(node, "follow", "--promote", "--pause")
        check(client.pipeline([("FCALL", "price", 0), ("FUNCTION", "FLUSH")]) == [b"two", "OK"])


@labels("long")
def test_the_source_may_delete_a_library_that_both_sides_had() -> None:
    with Peer() as peer, Node(args=SMALL) as node:
        for client in (peer.client, node.client()):
            client.must("FUNCTION", "LOAD", library("one", "price"))
        with Background(node, "follow", peer.url) as follower:
            follower.catch_up(peer)
            follower.kill()
            peer.client.must("FUNCTION", "DELETE", "one")
            follower.start()
            arrives(follower, peer, node)
        check(client.must("FUNCTION", "LIST") == [])


@labels("long")
def test_a_switch_right_after_a_failover() -> None:
    with Peer() as master, replica_of(master) as replica, Node(args=SMALL) as node, Background(node, "follow", master.url) as follower:
        arrives(follower, master, node)
        eventually(lambda: b"cmd=info" in replica.client.must("CLIENT", "LIST"), what="the follower knows the replica")
        master.process.kill()
        master.process.wait()
        replica.client.must("REPLICAOF", "NO", "ONE")
        arrives(follower, replica, node)
        duramen(node, "follow", "--promote", "--pause", says="promoted")


@labels("long")
def test_a_disconnected_replica_is_paused_too() -> None:
    with Peer() as master, replica_of(master) as replica, replica_of(master) as ended, replica_of(master) as detached:
        with Node(args=SMALL) as node, Background(node, "follow", master.url) as follower:
            arrives(follower, master, node)
            eventually(lambda: b"cmd=info" in replica.client.must("CLIENT", "LIST"), what="the follower knows the replica")
            ended.process.kill()
            detached.client.must("REPLICAOF", "NO", "ONE")
            replica.client.must_all([("CONFIG", "SET", "masterauth", "wrong"), ("CLIENT", "KILL", "TYPE", "master")])
            eventually(lambda: master.info("connected_slaves") == "1", what="only the follower is connected")
            replica.process.send_signal(signal.SIGSTOP)
            duramen(node, "follow", "--promote", "--pause", code=1, says=f":{replica.port} does not answer")
            replica.process.send_signal(signal.SIGCONT)
            duramen(node, "follow", "--promote", "--pause", says=f":{replica.port} stay paused")
        replica.client.must("REPLICAOF", "NO", "ONE")
        check_paused(replica, "key")
        detached.client.must("SET", "key", "its own")


@labels("long")
def test_a_failed_switch_ends_only_its_own_pause() -> None:
    for program in PEERS:
        with Peer(program=program) as peer, Node(args=SMALL) as node, Background(node, "follow", peer.url) as follower:
            follower.catch_up(peer)
            unreplicated(peer, "SET", "marker", "differs")
            check("paused" not in duramen(node, "follow", "--promote", "--pause", code=1, says="differs").err)
            peer.client.must("CLIENT", "PAUSE", 600000, "WRITE")
            said = duramen(node, "follow", "--promote", "--pause", code=1, says="differs").err
            check_paused(peer, "key")
            check("were paused before" in said, said)


@labels("long")
def test_the_keys_are_counted_again_before_writes_are_paused() -> None:
    """A count can take seconds, and writers must not wait for it. A wrong count shows whether it came before the pause."""
    with Peer() as peer, Node(args=SMALL) as node:
        peer.client.must("DEBUG", "POPULATE", 200000)
        with Background(node, "follow", peer.url) as follower:
            follower.catch_up(peer)
            with Background(node, "follow", "--promote", "--pause") as switch:
                eventually(lambda: b"cmdstat_scan:" in peer.client.must("INFO", "commandstats"), what="the comparison begins")
                unreplicated(peer, "SET", "extra", 1)
                switch.ends(1, "200002 keys at the source and 200001 here")
        check(b"client|pause" not in peer.client.must("INFO", "commandstats"), "the source was paused")


@labels("long")
def test_only_a_successful_switch_lengthens_a_pause_to_a_day() -> None:
    def longest_pause_ms() -> int:
        return max(int(entry[3][2]) for entry in master.client.must("SLOWLOG", "GET", -1) if entry[3][:2] == [b"CLIENT", b"PAUSE"])

    with Peer("--slowlog-log-slower-than", 0, "--slowlog-max-len", 100000) as master, replica_of(master) as replica:
        with Node(args=SMALL) as node, Background(node, "follow", master.url) as follower:
            arrives(follower, master, node)
            master.client.must("CLIENT", "PAUSE", 600000, "WRITE")
            replica.client.must("ACL", "SETUSER", "default", "-client|pause")
            said = duramen(node, "follow", "--promote", "--pause", code=1, says="cannot be paused").err
            check(longest_pause_ms() == 600000 and "a day" not in said, longest_pause_ms(), said)
            replica.client.must("ACL", "SETUSER", "default", "+client|pause")
            duramen(node, "follow", "--promote", "--pause", says=f":{master.port} stay paused for a day")
            check(longest_pause_ms() == 86400000)


@labels("long")
def test_a_rare_write_refuses_the_switch_and_expiry_does_not() -> None:
    for program in PEERS:
        with Peer(program=program) as master, replica_of(master, program) as replica, Node(args=SMALL) as node:
            with Background(node, "follow", replica.url) as follower:
                master.client.must_all([("SET", "token", 1, "EX", 9999)] + [("SET", i, 1, "PX", 20 * i) for i in range(1, 2000)])
                master.client.pipeline([("HSETEX", f"h{i // 20}", "PX", 10 * i, "FIELDS", 1, i, 1) for i in range(1, 4000)])
                arrives(follower, master, node)
                with Background(node, "follow", "--promote") as switch:
                    time.sleep(6)  # most of the time that must pass without a write
                    master.client.must("DEL", "token")
                    switch.ends(1, "writes still arrive")
                duramen(node, "follow", "--promote", says="promoted")


@labels("long")
def test_sentinel_replaces_a_living_and_a_frozen_master() -> None:
    def successor(old: Peer) -> Peer:
        def port() -> int:
            return int(sentinel.must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "shop")[1])

        eventually(lambda: port() != old.port, 90, "the failover")
        return next(peer for peer in (first, one, other) if peer.port == port())

    with Peer() as first, replica_of(first) as one, replica_of(first) as other, Node(args=SMALL) as node:
        with Background(node, "follow", first.url) as follower:
            with sentinel_of(first, 2) as sentinel:
                arrives(follower, first, node)
                duramen(node, "follow", "--promote", "--pause", code=1, says="Sentinel watches")
                eventually(lambda: sentinel.cmd("SENTINEL", "FAILOVER", "shop") == "OK")
                second = successor(first)
                arrives(follower, second, node)
                first.process.kill()
                eventually(lambda: b"connected_slaves:2" in Client(second.port).must("INFO"), what="the other replica has moved")
                second.process.send_signal(signal.SIGSTOP)
                third = successor(second)
                arrives(follower, third, node)
            follower.process.terminate()
            follower.ends(0, "resumes")
            follower.start()
            arrives(follower, third, node)
            with replica_of(third) as replica, replica_of(replica) as chained:
                duramen(node, "follow", "--promote", "--pause", says=f":{chained.port} stay paused")
                chained.client.must("REPLICAOF", "NO", "ONE")
                check_paused(chained, "key")


@labels("long")
def test_a_redis_cluster_stays_paused_after_a_failover() -> None:
    def add(master: Peer | None) -> Peer:
        bus = free_port()
        peer = stack.enter_context(Peer("--cluster-enabled", "yes", "--cluster-port", bus, program=program))
        if master is None:
            peer.client.must_all([("CLUSTER", "SET-CONFIG-EPOCH", 1), ("CLUSTER", "ADDSLOTSRANGE", 0, 16383)])
            eventually(lambda: b"state:ok" in peer.client.must("CLUSTER", "INFO"))
        else:
            master.client.must("CLUSTER", "MEET", "127.0.0.1", peer.port, bus)
            name = master.client.must("CLUSTER", "MYID")
            eventually(lambda: peer.client.cmd("CLUSTER", "REPLICATE", name) == "OK")
            eventually(lambda: peer.info("master_link_status") == "up" and b"slave" in master.client.must("CLUSTER", "NODES"))
        return peer

    def replace(old: Peer, new: Peer) -> None:
        old.process.kill()
        new.client.must("CLUSTER", "FAILOVER", "TAKEOVER")
        eventually(lambda: b"state:ok" in new.client.must("CLUSTER", "INFO"))

    for program in PEERS:
        with contextlib.ExitStack() as stack, Node(args=SMALL) as node:
            first = add(None)
            follower = stack.enter_context(Background(node, "follow", first.url))
            arrives(follower, first, node)
            second = add(first)
            eventually(lambda: b"cmd=cluster|nodes" in second.client.must("CLIENT", "LIST"), what="the follower finds the new replica")
            replace(first, second)
            arrives(follower, second, node)
            third = add(second)
            third.process.send_signal(signal.SIGSTOP)
            duramen(node, "follow", "--promote", "--pause", code=1, says=f":{third.port} does not answer")
            third.process.send_signal(signal.SIGCONT)
            arrives(follower, second, node)
            duramen(node, "follow", "--promote", "--pause", says="promoted")
            replace(second, third)
            check_paused(third, "key")
            check(third.client.must("GET", "mark") == node.client().must("GET", "mark"))


@labels("long", "spread")
def test_nodes_without_the_record_know_of_the_follower() -> None:
    def all_say(text: str, wanted: bool = True) -> None:
        eventually(lambda: all((text in node.run("status").out) == wanted for node in cluster), what=text)

    with Peer() as peer, Cluster(4, args=SMALL) as cluster, Background(cluster[0], "follow", peer.url) as follower:
        follower.catch_up(peer)
        cluster.client(0).must("BUCKET", "CREATE", "loose", "MODE", "gossip")
        cluster[0].enter(9).must_all([("SET", i, 1) for i in range(300)])
        for node in cluster:
            reply = node.client().cmd("FLUSHALL")
            check(refused(reply, "READONLY") and node.enter(9).must("DBSIZE") == 300, reply)
        peer.process.send_signal(signal.SIGSTOP)
        all_say("replication from Redis has stalled")
        duramen(cluster[0], "follow", "--promote", code=1, says="wait for a master")
        peer.process.send_signal(signal.SIGCONT)
        all_say("replication from Redis has stalled", False)
        follower.kill()
        all_say("`duramen follow` is not running")


private()  # before the first peer, or it would stay outside the namespace of a cluster
main()
