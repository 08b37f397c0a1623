#!/usr/bin/env python3
"""Every node describes the same Redis: statistics, blocked clients, replicas and settings."""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, STAY_SPREAD, Cluster, ClusterNode, key_of_range  # noqa: E402
from lib import Client, Node, RespError, check, encode, eventually, labels, main  # noqa: E402

LOOP = "for i = 1, ARGV[1] do redis.call('GET', KEYS[1]) redis.pcall('LPOP', KEYS[1]) end"
WORKLOAD: list[tuple[object, ...]] = [
    ("SET", "{a}1", "x" * 200),
    ("GET", "{a}1"),
    ("GET", "absent"),
    ("INCR", "{a}1"),
    ("MSET", "b", 1, "c", 2, "d", 3),
    ("MGET", "b", "c", "absent", *range(40)),
    ("EVAL", LOOP, 1, "{a}1", 2),
    ("EVAL", "return redis.call('LPOP', KEYS[1])", 1, "{a}1"),
    ("EVAL_RO", "return redis.pcall('DEL', KEYS[1])", 1, "{a}1"),
    ("WATCH", "{a}1"),
    ("MULTI",),
    ("INCR", "{a}1"),
    ("GET", "{a}2"),
    ("EXEC",),
    ("RPUSH", "queue", 1),
    ("BLPOP", "queue", 0),
    ("BLPOP", "queue", 0.01),
    ("BLPOP", "b", 0),
    ("KEYS", "*"),
    ("DBSIZE",),
    ("DEL", "b", "c", "d"),
    ("FLUSHDB",),
]


def expect(got: object, wanted: object, *details: object) -> None:
    check(got == wanted, got, "instead of", wanted, *details)


def info(client: Client, *sections: str) -> dict[str, str]:
    lines = client.must("INFO", *sections).decode().split("\r\n")
    return dict(line.split(":", 1) for line in lines if ":" in line)


def roles(cluster: Cluster) -> tuple[ClusterNode, ...]:
    """Returns the leader of the numbered buckets, and then the other nodes."""
    leader = cluster.leader_of("k")
    return (leader, *(node for node in cluster if node is not leader))


def counts(client: Client) -> dict[str, object]:
    """Returns the statistics since CONFIG RESETSTAT, without times."""
    found: dict[str, object] = {}
    for name, value in info(client, "stats", "commandstats", "errorstats", "latencystats").items():
        if name.startswith("cmdstat_"):
            found[name] = [field for field in value.split(",") if not field.startswith("usec")]
        elif name.startswith(("errorstat_", "keyspace_", "total_commands", "total_error")):
            found[name] = value
        elif name.startswith("latency_"):
            found[name] = True
    return found


def observe(node: Node, *, pipelined: bool) -> tuple[dict[str, object], list[list[bytes]]]:
    """Runs the workload, and returns the node's statistics and slow log."""
    with node.client() as client:
        client.must("CLIENT", "SETNAME", "app")
        client.must("CONFIG", "SET", "slowlog-log-slower-than", 0)
        client.must("SLOWLOG", "RESET")
        client.must("CONFIG", "RESETSTAT")
        for commands in [WORKLOAD] if pipelined else [[one] for one in WORKLOAD]:
            client.pipeline(commands)
        entries = client.must("SLOWLOG", "GET", -1)
        client.must("CONFIG", "SET", "slowlog-log-slower-than", -1)
        client.must("EVAL", LOOP, 1, "{a}1", 0)
        client.must("SET", "{a}1", 1)
        client.must("EVAL", LOOP, 1, "{a}1", 20000)
        client.must("DEL", "{a}1")
        found = counts(client)
        address = client.must("CLIENT", "INFO").split(b" addr=")[1].split()[0]
        expect({tuple(entry[4:]) for entry in entries}, {(address, b"app")})
        return found, sorted(entry[3] for entry in entries)


def check_statistics(cluster: Cluster) -> None:
    with Node() as single:
        wanted, wanted_log = observe(single, pipelined=False)
    expect(wanted["cmdstat_lpop"], ["calls=20003", "rejected_calls=0", "failed_calls=20003"])
    for node, pipelined in zip(roles(cluster), (True, True, False), strict=True):
        others = [other.client() for other in cluster if other is not node]
        for other in others:
            other.must("CONFIG", "SET", "slowlog-log-slower-than", 0)
            other.must("SLOWLOG", "RESET")
            other.must("CONFIG", "RESETSTAT")
        found, log = observe(node, pipelined=pipelined)
        expect(found, wanted, node.name)
        expect(log, wanted_log, node.name)
        for other in others:
            idle = counts(other)
            expect([idle["total_commands_processed"], idle["total_error_replies"]], ["1", "0"])
            expect([idle["keyspace_hits"], idle["keyspace_misses"]], ["0", "0"])
            expect(other.must("SLOWLOG", "LEN"), 3)  # the two resets and INFO


def test_a_command_counts_once_at_the_node_of_its_client() -> None:
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        check_statistics(cluster)
        leader, follower, other = roles(cluster)
        client = follower.client()
        client.must("CONFIG", "SET", "slowlog-us", "5ms", "latency-monitor-threshold", 5)
        client.must("EVAL", "for i = 1, 5e6 do end", 1, "k")
        entry = client.must("SLOWLOG", "GET", 1)[0]
        check(entry[3][0] == b"EVAL" and entry[2] >= 5000, entry)
        check(b"command" in [event[0] for event in client.must("LATENCY", "LATEST")])
        for each in (leader.client(), client):
            each.must("CONFIG", "SET", "slowlog-log-slower-than", 0)
            each.cmd("DURAMEN.ONCE", "t", 1, "AUTH", "secret")
            each.cmd("DURAMEN.ONCE", "t", 1, "FENCE", 1, "HELLO", 2, "AUTH", "user", "secret")
            each.must("DURAMEN.ONCE", f"u{id(each)}", 1, "SET", "auth", "shown")
            log = str(each.must("SLOWLOG", "GET"))
            check("secret" not in log and "shown" in log, log)
        client.must_all([("SET", "brief", 1, "PX", 500), ("CLIENT", "PAUSE", 60000, "WRITE")])
        for node in (leader, other):
            node.client().must_all([("CLIENT", "PAUSE", 60000, "WRITE"), ("CLIENT", "UNPAUSE")])
        eventually(lambda: client.must("GET", "brief") is None)
        time.sleep(0.25)  # two rounds of expiry
        expect(info(client, "stats")["expired_keys"], "0")
        client.must("CLIENT", "UNPAUSE")
        for each in [node.client() for node in cluster]:
            eventually(lambda c=each: info(c, "stats")["expired_keys"] == "1")


@labels("long")
def test_a_command_over_several_ranges_counts_once() -> None:
    with Cluster(args=STAY_SPREAD) as cluster:
        check_statistics(cluster)


def test_client_unblock_ends_every_wait_that_client_list_shows() -> None:
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        leader, follower, spare = roles(cluster)
        boss = follower.client()

        def unblock(commands: list[tuple[object, ...]], *how: str, bucket: str = "0") -> object:
            with follower.enter(bucket) as worker:
                number = worker.must("CLIENT", "ID")
                worker.send_raw(b"".join(map(encode, commands)))
                shown = f"cmd={commands[-1][0]} ".lower().encode()
                while shown not in boss.must("CLIENT", "LIST", "ID", number):
                    pass
                expect(boss.must("CLIENT", "UNBLOCK", number, *how), 1, commands)
                if leader.frozen:
                    expect(boss.must("CLIENT", "UNBLOCK", number), 0)
                    leader.thaw()
                return [worker.read() for _ in commands][-1]

        pop = ("BLPOP", "jobs", 0)
        for commands in ([pop], [("SET", "k", 1), pop]):
            for _ in range(20):
                expect(unblock(commands), None)
            leader.freeze()
            expect(unblock(commands, "ERROR").word, "UNBLOCKED")  # type: ignore[attr-defined]
        expect(counts(boss)["cmdstat_blpop"], ["calls=42", "rejected_calls=0", "failed_calls=2"])
        expect(boss.pipeline([("RPUSH", "jobs", 1), ("LLEN", "jobs")]), [1, 1])

        mover = follower.client()
        mover.send("BLMOVE", "from", "to", "LEFT", "LEFT", 0)
        eventually(lambda: info(boss, "clients")["total_blocking_keys"] == "1")
        expect(info(leader.client(), "clients")["total_blocking_keys"], "0")
        mover.close()

        boss.must("BUCKET", "CREATE", "locks", "MODE", "directory")
        owner = leader.enter("locks")
        owner.must("OWN", "lock", "TTL", 60000)
        expect(unblock([("OWN", "lock")], bucket="locks"), None)

        spare.kill9()
        boss.must("SET", "k", 2)
        expect(unblock([("WAIT", 2, 0)]), 1)
        check(isinstance(unblock([("WAIT", 2, 0)], "ERROR"), RespError))
        expect(info(boss, "clients")["blocked_clients"], "0")


def replica_ports(client: Client) -> list[int]:
    """Returns the ports of the replicas, on which INFO and ROLE must agree."""
    fields, role = info(client, "replication"), client.must("ROLE")
    lines = [value for name, value in fields.items() if name.startswith("slave")]
    ports = [int(line.split("port=")[1].split(",")[0]) for line in lines]
    expect([fields["role"], int(fields["connected_slaves"])], ["master", len(ports)])
    expect([role[0], [int(replica[1]) for replica in role[2]]], [b"master", ports])
    return sorted(ports)


def test_wait_counts_the_replicas_that_have_the_write() -> None:
    with Node() as single, single.client() as client:
        expect(client.pipeline([("SET", "k", 1), ("WAIT", 1, 0)])[1], 0)
        expect(replica_ports(client), [])
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        leader, follower, spare = roles(cluster)
        clients = [leader.client(), follower.client()]
        for node, client in zip((leader, follower), clients, strict=True):
            expect(replica_ports(client), sorted(each.resp_port for each in cluster if each is not node))
            for wait, reply in (
                (("WAIT", 2, 0), 2),
                (("WAIT", 9, 0), 2),
                (("WAITAOF", 1, 2, 0), [1, 2]),
            ):
                expect(client.pipeline([("INCR", "k"), wait])[1], reply)
            expect(client.must("WAIT", 0, 0), 2)
        spare.freeze()
        for client in clients:
            began = time.monotonic()
            expect(client.pipeline([("INCR", "k"), ("WAIT", 2, 200), ("WAIT", 1, 0)])[1:], [1, 1])
            check(time.monotonic() - began >= 0.2)
            expect(client.pipeline([("MULTI",), ("WAIT", 2, 0), ("EXEC",)])[2], [1])
            expect(client.must("EVAL", "redis.call('INCR', 'k') return redis.call('WAIT', 1, 0)", 0), 0)
            client.send("WAIT", 2, 0)
        spare.thaw()
        expect([client.read() for client in clients], [2, 2])


@labels("long")
def test_wait_reaches_the_number_that_info_gives() -> None:
    with Cluster(5, args=STAY_SPREAD) as cluster:
        writes = [("INCR", key_of_range(number, 16)) for number in range(1, 17)]
        for replicas in (2, 1):
            for client in [node.client() for node in cluster.running()]:
                eventually(lambda c=client, n=replicas: info(c)["connected_slaves"] == str(n))
                expect(len(replica_ports(client)), replicas)
                client.must_all(writes)
                expect(client.must("WAIT", replicas, 0), replicas)
                expect(client.must("WAIT", 2, 300), replicas)
            if replicas == 2:
                cluster[4].kill9()
                cluster.wait_writable(cluster[0])


@labels("long")
def test_wait_goes_on_at_the_next_leader() -> None:
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        leader, follower, spare = roles(cluster)
        client = follower.client()
        spare.kill9()
        client.must("SET", "k", 1)
        client.send("WAIT", 2, 0)
        eventually(lambda: info(follower.client(), "clients")["blocked_clients"] == "1")
        leader.kill9()
        spare.start()
        cluster.wait_writable(follower)
        expect(info(follower.client(), "clients")["blocked_clients"], "1")
        leader.start()
        expect(client.read(), 2)


def test_config_set_reaches_every_leader() -> None:
    def settings(client: Client) -> list[bytes]:
        return client.must("CONFIG", "GET", "script-timeout", "set-max-intset-entries")[1::2]

    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        leader, follower, other = roles(cluster)
        client, second = follower.client(), other.client()
        client.must("SADD", "set", "1", "2")
        for limit, encoding in ((1, b"listpack"), (2, b"intset"), (0, b"listpack")):
            (client if limit else second).must("CONFIG", "SET", "set-max-intset-entries", limit)
            expect(client.must("OBJECT", "ENCODING", "set"), encoding)

        client.must("CONFIG", "SET", "busy-reply-threshold", 10, "slowlog-len", 7)
        expect(second.must("CONFIG", "GET", "slowlog-len")[1], b"128")
        client.send("EVAL", "while true do end", 1, "k")
        eventually(lambda: isinstance(second.cmd("PING"), RespError))
        replies = second.pipeline([("GET", "k"), ("MULTI",), ("INCR", "k"), ("EXEC",)])
        expect([replies[i].word for i in (0, 2, 3)], ["BUSY", "BUSY", "EXECABORT"])
        second.must("SCRIPT", "KILL")
        check(isinstance(client.read(), RespError))
        second.must("PING")

        client.must("CONFIG", "SET", "script-timeout", "100ms")
        leader.kill9()
        cluster.wait_writable(follower)
        check("100 ms" in str(second.cmd("EVAL", "while true do end", 1, "k")))
        leader.start()
        eventually(lambda: settings(leader.client()) == [b"100ms", b"0"])
        leader.args += ["--script-timeout", "7s"]
        leader.restart()
        eventually(lambda: settings(leader.client())[1] == b"0")
        expect(settings(leader.client())[0], b"7000ms")


@labels("long")
def test_waits_cost_other_commands_nothing() -> None:
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        leader, follower, spare = roles(cluster)
        client = leader.client()

        def cost() -> float:
            before = leader.processor_seconds()
            for _ in range(3000):
                client.must("GET", "k")
            return float(leader.processor_seconds() - before)

        began = time.monotonic()
        for _ in range(20):
            expect(client.pipeline([("INCR", "k"), ("WAIT", 2, 0)])[1], 2)
        check(time.monotonic() - began < 10, "an acknowledgement wakes a WAIT")
        spare.kill9()
        client.must("INCR", "k")
        usual = cost()
        waiters = [follower.client() for _ in range(800)]
        for waiter in waiters:
            waiter.send_raw(encode(("WAIT", 2, 30)) * 5 + encode(("WAIT", 2, 0)))
        for waiter in waiters:
            expect([waiter.read() for _ in range(5)], [1] * 5)
        loaded = cost()
        check(loaded < 3 * usual, loaded, usual)
        spare.start()
        expect({waiter.read() for waiter in waiters}, {2})


@labels("long")
def test_wait_without_a_leader_to_ask() -> None:
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        leader, follower, spare = roles(cluster)
        for mode, replicas in (("quorum", 1), ("gossip", 0)):
            client = follower.client()
            client.must("BUCKET", "CREATE", mode, "MODE", mode)
            for command, wanted in ((("GET", "k"), 2), (("SET", "k", 1), replicas)):
                client.must_all([("SELECT", mode), command, ("SELECT", 0)])
                expect(client.must("WAIT", 2, 0), wanted, mode, command)
        client = follower.client()
        client.must("SET", "k", 1)
        leader.kill9()
        spare.kill9()
        began = time.monotonic()
        check(client.must("WAIT", 0, 0) <= 1 and time.monotonic() - began < 1)


@labels("long")
def test_a_command_counts_the_time_of_its_slices() -> None:
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        leader, follower, _ = roles(cluster)
        fill = "for i = 1, 150000 do redis.call('SADD', KEYS[1], 'member' .. i) end"
        leader.client().must("EVAL", fill, 1, "s")
        union = ("SUNIONSTORE", "d", "s", "s")
        for client in (leader.client(), follower.client()):
            client.must("CONFIG", "SET", "slowlog-log-slower-than", 0)
            for commands in ([union], [("COPY", "s", "e", "REPLACE")], [("MULTI",), union, ("EXEC",)]):
                client.must("CONFIG", "RESETSTAT")
                began = time.monotonic()
                client.must_all(commands)
                took_us = (time.monotonic() - began) * 1e6
                name = str(commands[-1][0])
                entry = next(e for e in client.must("SLOWLOG", "GET") if e[3][0] == name.encode())
                check(300 < entry[2] < took_us, entry, took_us)
                counted = info(client, "commandstats")["cmdstat_" + name.lower()]
                usec = int(counted.removeprefix("calls=1,usec=").split(",")[0])
                check(abs(usec - entry[2]) <= 1, counted, entry)


@labels("long")
def test_every_node_counts_all_evictions() -> None:
    with Cluster(args=KEEP_LEADER, ranges=1) as cluster:
        clients = [node.client() for node in roles(cluster)]
        clients[1].must("CONFIG", "SET", "maxmemory", 50000, "maxmemory-policy", "allkeys-lru")
        clients[1].must_all([("SET", number, "x" * 1000) for number in range(200)])
        eventually(lambda: clients[1].must("DBSIZE") < 50)  # a new quota evicts in the background
        evicted = 200 - clients[1].must("DBSIZE")
        clients[0].must("CONFIG", "RESETSTAT")
        for client, wanted in zip(clients, (0, evicted, evicted), strict=True):
            eventually(lambda c=client, n=wanted: info(c, "stats")["evicted_keys"] == str(n))


if __name__ == "__main__":
    main()
