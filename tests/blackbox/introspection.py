#!/usr/bin/env python3
"""What clients and tools ask of a server before and beside their work: SENTINEL, MONITOR, LATENCY, MEMORY, ACL."""

import re
import time

from cluster import Cluster, key_of_range, private
from lib import Client, Node, RespError, check, eventually, main


def fields(reply):
    return {name.decode(): value.decode() for name, value in zip(reply[::2], reply[1::2])}


def master_port(client):
    return int(client.must("SENTINEL", "get-master-addr-by-name", "any name")[1])


def shown(monitor):
    """Bucket, client and command of a monitor's next line."""
    line = monitor.read()
    match = re.fullmatch(r"(\d+\.\d{6}) \[(\d+) (\S+)\] (.*)", line)
    check(match and abs(float(match[1]) - time.time()) < 600, "a monitor's line", line)
    return int(match[2]), match[3], match[4]


def check_monitor(node, password):
    monitor, client = node.client(), node.client()
    monitor.must("AUTH", password)
    check(monitor.cmd("MONITOR") == "OK" and monitor.cmd("MONITOR") == "OK" and monitor.cmd("PING") == "PONG")
    check(client.cmd("GET", "of a stranger").word == "NOAUTH")
    address = "%s:%d" % client.socket.getsockname()
    client.must("AUTH", password)
    client.pipeline([
        ("HELLO", 2, "SETNAME", "auth", "AUTH", "default", password), ("NOSUCH",), ("CONFIG", "GET", "save"), ("SELECT", 3),
        ("MULTI",), ("SET", "k", b'a"\\\r\n\xff\0'), ("EXEC",), ("SET", "long", "x" * 20000, "GET")])
    check(shown(monitor) == (0, address, '"AUTH" "(redacted)"'))
    hello = shown(monitor)[2]
    check(hello.startswith('"HELLO"') and password not in hello, hello)
    for wanted in ((0, '"SELECT" "3"'), (3, '"MULTI"'), (3, r'"SET" "k" "a\"\\\r\n\xff\x00"'), (3, '"EXEC"'),
                   (3, '"SET" "long" "%s... (3623 more bytes)" "... (1 more arguments)"' % ("x" * 16377))):
        got = shown(monitor)
        check(got[::2] == wanted, "shown", got[2][-80:], wanted[1][-80:])
    client.pipeline([("SET", "k", "v"), ("INFO", "cpu"), ("PING",)])
    check([shown(monitor)[2] for _ in range(3)] == ['"SET" "k" "v"', '"INFO" "cpu"', '"PING"'], "what has to wait is shown once")
    script = "return redis.call('get', KEYS[1])"
    client.must("EVAL", script, 1, "k")
    check([shown(monitor) for _ in range(2)] == [(3, address, '"EVAL" "%s" "1" "k"' % script), (3, "lua", '"get" "k"')])
    check(b"flags=O" in client.must("CLIENT", "LIST"))
    check("DENY BLOCKING" in str(client.pipeline([("MULTI",), ("MONITOR",), ("EXEC",)])[2][0]))
    check([shown(monitor)[2] for _ in range(2)] == ['"MULTI"', '"EXEC"'])
    check(monitor.cmd("RESET") == "RESET" and client.cmd("PING") == "PONG" and monitor.cmd("AUTH", password) == "OK")


def check_latency(client):
    client.must("DEBUG", "SLEEP", 0.03)
    check(client.cmd("LATENCY", "LATEST") == [] and b"disabled" in client.cmd("LATENCY", "DOCTOR"))
    client.must("CONFIG", "SET", "latency-monitor-threshold", 25)
    client.must("DEBUG", "SLEEP", 0.03)
    name, at, latest, highest = client.cmd("LATENCY", "LATEST")[0]
    check(name == b"command" and abs(at - time.time()) < 600 and 30 <= latest <= highest, name, at, latest, highest)
    check([at, latest] in client.cmd("LATENCY", "HISTORY", "command"))
    check(b"#" in client.cmd("LATENCY", "GRAPH", "command") and b"syncs took" in client.cmd("LATENCY", "DOCTOR"))
    check(client.cmd("LATENCY", "GRAPH", "other") == RespError("ERR No samples available for event 'other'"))
    name, (_, calls, _, steps) = client.cmd("LATENCY", "HISTOGRAM", "debug", "debug", "nosuch")
    check(name == b"debug" and calls == 2 == steps[-1] and steps[0] >= 30000, calls, steps)
    client.must("CONFIG", "SET", "latency-monitor-threshold", 0)
    check([client.cmd("LATENCY", "RESET", name) for name in ("other", "command", "command")] == [0, 1, 0])


def test_one_node():
    private()  # where it can, "all addresses" are those of this test
    password = "open-sesame"
    with Node(args=["--listen", "0.0.0.0:0", "--peer", "off", "--requirepass", password, "--enable-debug-command",
                    "--sentinel-names", "shop,jobs"]) as node:
        check_monitor(node, password)
        client = Client(node.resp_port, host="127.0.0.2")
        check(client.cmd("SENTINEL", "masters").word == "NOAUTH")
        client.must("AUTH", password)
        check_latency(client)

        check(client.cmd("SENTINEL", "get-master-addr-by-name", "x") == [b"127.0.0.2", b"%d" % node.resp_port], "where it was reached")
        check([fields(master)["name"] for master in client.cmd("SENTINEL", "masters")] == ["shop", "jobs"])
        check(client.cmd("SENTINEL", "sentinels", "x") == [] and client.cmd("SENTINEL", "ckquorum", "x").startswith("OK 1 usable"))

        check(client.cmd("ACL", "WHOAMI") == b"default" and client.cmd("ACL", "LIST") == [b"user default on ~* &* +@all"])
        check(client.cmd("ACL", "GETUSER", "other") is None and b"hget" in client.cmd("ACL", "CAT", "hash"))
        check(client.cmd("ACL", "CAT", "nosuch") == RespError("ERR Unknown category 'nosuch'"))
        used = {word[1:].encode() for command in client.cmd("COMMAND") for word in command[6]}
        check(used <= set(client.cmd("ACL", "CAT")), "every category of a command is listed", used)
        check(client.cmd("WAITAOF", 1, 0, 0) == [1, 0] and client.cmd("MODULE", "LIST") == [] and b"Redis ver." in client.cmd("LOLWUT"))
        check(b"rdb_last_save_time:%d" % client.cmd("LASTSAVE") in client.cmd("INFO", "persistence"))
        check(client.cmd("CLIENT", "SETNAME", "n" * 255) == "OK" and "255 bytes" in str(client.cmd("CLIENT", "SETNAME", "n" * 256)))
        client.must("HELLO", 3)
        stats = client.cmd("MEMORY", "STATS")
        check(stats[b"keys.count"] == 2 and 20000 < stats[b"dataset.bytes"] < stats[b"total.allocated"] <= stats[b"peak.allocated"], stats)
        check(client.cmd("MEMORY", "PURGE") == "OK" and b"No memory issue" in client.cmd("MEMORY", "DOCTOR"))


def test_every_node_is_sentinel_and_master():
    with Cluster(3, ranges=4) as cluster:
        ports = [node.resp_port for node in cluster]
        clients = [node.client() for node in cluster]
        for port, client in zip(ports, clients):
            eventually(lambda: client.cmd("SENTINEL", "ckquorum", "x") ==
                       "OK 3 usable Sentinels. Quorum and failover authorization can be reached", what="all are reached")
            master = fields(client.cmd("SENTINEL", "masters")[0])
            check(list(master)[:5] == ["name", "ip", "port", "runid", "flags"], "some clients go by places", master)
            check([master[name] for name in ("name", "port", "flags", "num-other-sentinels")] == ["mymaster", str(port), "master", "2"])
            check(master_port(client) == port and master["runid"].encode() == client.cmd("SENTINEL", "myid"))
            for kind in ("sentinels", "replicas"):
                others = [int(fields(other)["port"]) for other in client.cmd("SENTINEL", kind, "x")]
                check(sorted(others + [port]) == sorted(ports), kind, others)

        monitor, first = cluster[0].client(), clients[0]
        monitor.must("MONITOR")
        keys = [key_of_range(part, 4) for part in range(1, 5)]
        first.pipeline(("GET", key) for key in keys)
        check([shown(monitor)[2] for _ in keys] == ['"GET" "%s"' % key for key in keys], "what is forwarded is shown")

        def flags():
            return sorted(fields(other)["flags"] for other in first.cmd("SENTINEL", "sentinels", "x"))

        cluster[2].kill9()
        eventually(lambda: flags() == ["s_down,sentinel,disconnected", "sentinel"], what="the dead one is down")
        check(master_port(first) == ports[0])
        cluster[1].kill9()
        eventually(lambda: {master_port(first) for _ in range(40)} == set(ports[1:]), 10, "who is cut off names the others")
        check(first.cmd("SENTINEL", "ckquorum", "x").word == "NOQUORUM")


main()
