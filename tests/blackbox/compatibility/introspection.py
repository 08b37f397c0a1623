#!/usr/bin/env python3
"""What clients and tools ask of a server before and beside their work: SENTINEL, MONITOR, LATENCY, MEMORY, ACL,
CLIENT LIST, KILL and PAUSE, SAVE."""

import os
import re
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, key_of_range, private  # noqa: E402
from lib import Client, Node, RespError, check, encode, eventually, labels, main  # noqa: E402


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
    client.must_all([("SET", "k", "v"), ("INFO", "cpu"), ("PING",)])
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
        check(client.cmd("WAITAOF", 1, 0, 0) == [1, 0] and b"Redis ver." in client.cmd("LOLWUT"))
        check(b"rdb_last_save_time:%d" % client.cmd("LASTSAVE") in client.cmd("INFO", "persistence"))
        check(client.cmd("CLIENT", "SETNAME", "n" * 255) == "OK" and "255 bytes" in str(client.cmd("CLIENT", "SETNAME", "n" * 256)))
        client.must("HELLO", 3)
        stats = client.cmd("MEMORY", "STATS")
        check(stats[b"keys.count"] == 2 and 20000 < stats[b"dataset.bytes"] < stats[b"total.allocated"] <= stats[b"peak.allocated"], stats)
        check(client.cmd("MEMORY", "PURGE") == "OK" and b"No memory issue" in client.cmd("MEMORY", "DOCTOR"))


def test_client_filters():
    with Node() as node, node.client() as admin, node.client() as worker, node.client() as listener:
        worker.must_all([("CLIENT", "SETNAME", "w"), ("CLIENT", "SETINFO", "LIB-NAME", "lib"), ("CLIENT", "SETINFO", "LIB-VER", "1"),
                         ("CLIENT", "NO-EVICT", "ON"), ("CLIENT", "CAPA", "redirect"), ("SELECT", "shop"), ("MULTI",)])
        ids = dict(zip("wal", (int(re.search(rb"id=(\d+) \S+ \S+ \S+ name=w ", admin.must("CLIENT", "LIST"))[1]),
                               admin.must("CLIENT", "ID"), listener.must("CLIENT", "ID"))))
        listener.must("SUBSCRIBE", "news")

        def listed(words):
            found = re.findall(rb"^id=(\d+)", admin.must("CLIENT", "LIST", *words.format(**ids).split()), re.M)
            return "".join(name for one in found for name in ids if ids[name] == int(one))

        for words, wanted in {"ID {l} {a} ID {w} NOT-ID {a}": "lw", "NAME w": "w", "NOT-NAME w": "al", "NAME x NAME w": "w",
                              "LIB-NAME lib LIB-VER 1": "w", "NOT-LIB-VER 1 SKIPME YES": "l", "DB shop": "w", "NOT-DB 0": "w",
                              "FLAGS ex": "w", "FLAGS eP": "", "NOT-FLAGS eP": "awl", "FLAGS N": "a", "CAPA r": "w",
                              "NOT-TYPE normal": "l", "TYPE replica": "", "IP 127.0.0.1 USER default": "awl", "IP 127.0.0": "",
                              "MAXAGE 9999": "", "IDLE 9999": ""}.items():
            check(listed(words) == wanted, words, listed(words))
        for words in ("ID", "ID x", "ID 0", "NAME w NAME", "NOT-IDLE 1", "NOT- x", "DB 16", "DB nosuch", "FLAGS Q", "MAXAGE 0"):
            check(isinstance(admin.cmd("CLIENT", "LIST", *words.split()), RespError), words)
        eventually(lambda: listed("MAXAGE 1 IDLE 1") == "wl")
        wrapped = "redis-py(django-redis_v5.4.0;celery_v5.4.0)"
        admin.must("CLIENT", "SETINFO", "LIB-NAME", wrapped)
        check(listed("LIB-NAME " + wrapped) == "a", "the name of a library has those of its wrappers")
        check(admin.must("CLIENT", "KILL", "NOT-FLAGS", "P") == 1 and worker.closed_by_server() and listed("") == "al")


def is_in_info(client, line):
    return line.encode() + b"\r\n" in client.must("INFO", "clients", "persistence", "stats")


@labels("spread")
def test_client_pause():
    with Cluster(2, ranges=4, settle=False) as cluster:
        cluster.settle(replicas=2)
        admin, writer, gone, other = (cluster[index].client() for index in (0, 0, 0, 1))
        eventually(lambda: cluster.leaders()[cluster[1].name], what="the second node leads a range")
        leaders = {part["id"]: part["leader"] for part in cluster.status()["ranges"]}
        keys = [key_of_range(part, 4) for part in sorted(range(1, 5), key=lambda part: leaders[part] == cluster[0].name)]
        admin.must("CLIENT", "PAUSE", 2**62, "WRITE")
        admin.must("CLIENT", "PAUSE", 1, "WRITE")
        # the first write comes while the read is on its way to the other node
        writer.send_raw(b"".join(map(encode, [("GET", keys[0])] + [("INCR", key) for key in keys])))
        check(writer.read() is None)
        eventually(lambda: is_in_info(admin, "blocked_clients:1") or other.must("GET", keys[0]))
        check(other.must("GET", keys[0]) is None, "a write has passed")
        gone.send("SET", "gone", 1)
        eventually(lambda: is_in_info(admin, "blocked_clients:2") and is_in_info(admin, "paused_actions:write"))
        gone.close()
        eventually(lambda: is_in_info(admin, "blocked_clients:1"))
        check([other.must("INCR", key) for key in keys] == [1] * 4, "clients of other nodes go on, in ranges led here too")
        check(admin.must("EVAL", "#!lua flags=no-writes\nreturn 7", 0) == 7)
        check([cluster[0].http(method, "/kv/" + keys[0], body)[0] for method, body in (("GET", None), ("PUT", b"9"))] == [200, 503])
        check(cluster[0].http("POST", "/txn", b'{"then": [["SET", "k", "9"], ["SET", "k", "8"]]}')[0] == 503)
        admin.must("CLIENT", "UNPAUSE")
        check([writer.read() for _ in keys] == [2] * 4 and admin.must("EXISTS", "gone", "k") == 0)

        began = time.monotonic()
        check(admin.pipeline([("CLIENT", "PAUSE", 200), ("PING",)]) == ["OK", "PONG"] and time.monotonic() - began >= 0.2)
        admin.must("CLIENT", "PAUSE", 600000, "WRITE")
        writer.send("SET", "k", 1)
        eventually(lambda: is_in_info(admin, "blocked_clients:1"))
        check(cluster[0].term() == 0 and writer.closed_by_server())


def test_expiry_is_counted_and_waits_for_the_end_of_a_pause():
    with Node() as node, node.client() as client, node.client() as listener:
        listener.must("SUBSCRIBE", "__keyevent@0__:expired")
        listener.must("SUBSCRIBE", "__keyevent@0__:del")
        for classes, event in (("Egx", b"del"), ("Ex", b"expired")):
            client.must_all([("CONFIG", "SET", "notify-keyspace-events", classes), ("SET", classes, 1), ("EXPIRE", classes, -1)])
            check(listener.read()[1:] == [b"__keyevent@0__:" + event, classes.encode()], "a time in the past", classes)
        client.must_all([("HSETEX", "hash", "PX", 0, "FIELDS", 1, "a", 1), ("HSETEX", "hash", "PX", 1, "FIELDS", 1, "b", 1)])
        eventually(lambda: is_in_info(client, "expired_fields:2") and is_in_info(client, "expired_keys:2"))

        client.must("CONFIG", "RESETSTAT")
        client.must_all([("MULTI",), ("SET", "brief", 1, "PX", 1), ("CLIENT", "PAUSE", 600000, "WRITE"), ("EXEC",)])
        time.sleep(0.25)  # two rounds of expiry
        check(client.must("GET", "brief") is None and is_in_info(client, "expired_keys:0"))
        client.must("CLIENT", "UNPAUSE")
        check(listener.read()[2] == b"brief" and is_in_info(client, "expired_keys:1"))


def test_blocking_keys_are_counted_once():
    with Node() as node, node.client() as client, node.client() as popper, node.client() as reader:
        def counts(keys, on_nokey):
            eventually(lambda: is_in_info(client, "total_blocking_keys:%d" % keys) and
                       is_in_info(client, "total_blocking_keys_on_nokey:%d" % on_nokey))

        popper.send("BLPOP", "k", "other", 0)
        counts(2, 0)
        client.must("XGROUP", "CREATE", "k", "g", "$", "MKSTREAM")
        reader.send("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "k", ">")
        counts(2, 1)
        client.must("RPUSH", "other", 1)
        counts(1, 1)
        client.must("DEL", "k")
        counts(0, 0)


def test_info_has_the_counts_of_redis_7_4():
    with Node() as node, node.client() as client, node.client() as other:
        def watches(clients, keys):
            return is_in_info(client, "watching_clients:%d" % clients) and is_in_info(client, "total_watched_keys:%d" % keys)

        client.must("WATCH", "a", "b", "a")
        other.must("WATCH", *range(20000))
        check(watches(2, 20002))
        other.close()
        eventually(lambda: watches(1, 2))
        client.must_all([("MULTI",), ("HSETEX", "hash", "PX", 0, "FIELDS", 1, "a", 1), ("EXEC",)])
        check(watches(0, 0) and is_in_info(client, "expired_subkeys:1") and is_in_info(client, "evicted_scripts:0"))
        client.must_all(("EVAL", "return %d" % i, 0) for i in range(503))
        eventually(lambda: client.must("EVAL", "return 502", 0) and is_in_info(client, "evicted_scripts:3"))


def test_help_names_every_subcommand():
    with Node() as node, node.client() as client:
        names = [name.decode().upper().split("|") for name in client.must("COMMAND", "LIST") if b"|" in name]
        for container in {container for container, subcommand in names if subcommand == "HELP"}:
            first, *lines = client.must(container, "HELP")
            check(first.startswith(container + " <subcommand> "), first)
            check([line.split()[0] for line in lines[::2]] == [name for owner, name in names if owner == container], lines)
        check({"SETNAME name", "    Set the current connection name"} <= set(client.must("CLIENT", "HELP")))


def test_saves_succeed():
    with Node() as node, node.client() as client:
        for command, reply in (("BGSAVE", "Background saving started"), ("SAVE", "OK")):
            before = client.must("LASTSAVE")
            # INFO follows at once, because the node's own records count as changes
            _, saved, info = client.pipeline([("SET", "k", command), (command,), ("INFO", "persistence")])
            check(saved == reply and {b"rdb_changes_since_last_save:0", b"rdb_last_bgsave_status:ok"} <= set(info.split()), info)
            eventually(lambda: client.must("LASTSAVE") > before, 10, "this checkpoint, not a later one of the timer")
            check(client.must("LASTSAVE") <= time.time() + 0.1)
        check(is_in_info(client, "rdb_saves:2") and client.cmd("BGSAVE", "NOW") == RespError("ERR syntax error"))


@labels("spread")
def test_every_node_is_a_sentinel():
    with Cluster(3, ranges=4) as cluster:
        ports = [node.resp_port for node in cluster]
        clients = [node.client() for node in cluster]
        for port, client in zip(ports, clients):
            eventually(lambda: client.cmd("SENTINEL", "ckquorum", "x") ==
                       "OK 3 usable Sentinels. Quorum and failover authorization can be reached", what="all are reached")
            master = fields(client.cmd("SENTINEL", "masters")[0])
            check(list(master)[:5] == ["name", "ip", "port", "runid", "flags"], "some clients go by places", master)
            check([master[name] for name in ("name", "port", "flags", "num-other-sentinels")] == ["mymaster", str(ports[0]), "master", "2"])
            check(master_port(client) == ports[0] and master["runid"].encode() == clients[0].cmd("SENTINEL", "myid"))
            for kind, left_out in (("sentinels", port), ("replicas", ports[0])):
                others = [int(fields(other)["port"]) for other in client.cmd("SENTINEL", kind, "x")]
                check(sorted(others + [left_out]) == sorted(ports), kind, others)

        monitor, first = cluster[0].client(), clients[0]
        monitor.must("MONITOR")
        keys = [key_of_range(part, 4) for part in range(1, 5)]
        first.must_all(("GET", key) for key in keys)
        check([shown(monitor)[2] for _ in keys] == ['"GET" "%s"' % key for key in keys], "what is forwarded is shown")

        def flags():
            return sorted(fields(other)["flags"] for other in first.cmd("SENTINEL", "sentinels", "x"))

        cluster[2].kill9()
        eventually(lambda: flags() == ["s_down,sentinel,disconnected", "sentinel"], what="the dead one is down")
        check(master_port(first) == ports[0])
        cluster[1].kill9()
        eventually(lambda: master_port(first) == ports[1], what="a master that is cut off names its successor")
        check(first.cmd("SENTINEL", "ckquorum", "x").word == "NOQUORUM")


main()
