#!/usr/bin/env python3
"""Quotas of buckets and of users, and eviction (docs/QUOTAS.md). Every bound here is the one that the manual states."""

import json
import os
import random
import socket
import struct
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, KNOWN_ERRORS, Cluster, Node, RespError, check, eventually, main, temp_folder  # noqa: E402
from lib import dump, labels, run  # noqa: E402

LEADERS = 3


def info(client, bucket):
    reply = client.must("BUCKET", "INFO", bucket)
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2])}


def is_over(reply):
    return isinstance(reply, RespError) and reply.word == "OOM"


def fill(client, keys, value="v"):
    """Returns how many were taken; the others were refused for the quota."""
    replies = client.pipeline([("SET", key, value) for key in keys])
    check(all(reply == "OK" or is_over(reply) for reply in replies), "another error", set(map(str, replies)))
    return replies.count("OK")


def names(count, prefix="k", start=0):
    return [f"{prefix}{i:06}" for i in range(start, start + count)]


def field(client, name):
    lines = client.must("INFO").decode().splitlines()
    return next(line.split(":")[1] for line in lines if line.startswith(name + ":"))


def metric(node, series):
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    return next((int(line.split()[1]) for line in lines if line.startswith(f"duramen_{series} ")), None)


def put(node, bucket, **settings):
    return node.http("PUT", f"/buckets/{bucket}", json.dumps(settings))[0]


def together(clients, work):
    """Runs work(number, client) for all at once; returns the results."""
    results = [None] * len(clients)

    def one(number):
        try:
            results[number] = work(number, clients[number])
        except Exception as error:  # it is raised again below
            results[number] = error

    threads = [threading.Thread(target=one, args=(number,)) for number in range(len(clients))]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for result in results:
        if isinstance(result, Exception):
            raise result
    return results


def test_sizes_have_the_units_of_redis_and_may_have_decimals():
    sizes = {"7": 7, "32m": 32_000_000, "32MB": 32 << 20, "1.5gb": 3 << 29, "1.5g": 1_500_000_000, "512Mi": 1 << 29, "1.5GiB": 3 << 29}
    with Node() as node, node.client() as client:
        for text, size in sizes.items():
            client.must("BUCKET", "SET", 0, "MAXBYTES", text)
            check(info(client, 0)["max_bytes"] == size, text)
        for text in ("", "1.5", "-1", "gb", "1gb\0", "1" * 40, "9000000000gb"):
            check("a quota is a number" in str(client.cmd("BUCKET", "SET", 0, "MAXBYTES", text)), text)


@labels("quick")
def test_keys_and_bytes_on_one_node():
    with Node() as node, node.client() as client:
        check(fill(client, names(3000)) == 3000)
        client.must("BUCKET", "SET", "0", "MAXKEYS", "3010")
        check(fill(client, names(50, "more")) == 10, "what was there before counts")
        refusal = client.cmd("SET", "new", "v")
        check("'0'" in str(refusal) and "3010 keys" in str(refusal), refusal)
        client.must("SET", "k000001", "longer than before")
        client.must("RENAME", "k000002", "renamed")
        client.must("DEL", "k000003")
        check(is_over(client.cmd("MSET", "a", "1", "b", "2")))
        check(is_over(client.cmd("EVAL", "redis.call('set', 'a', 1) redis.call('set', 'b', 2)", 0)))
        replies = client.pipeline([("MULTI",), ("SET", "a", "1"), ("SET", "b", "2"), ("EXEC",)])
        check(is_over(replies[-1]) and client.must("EXISTS", "a", "b") == 0, replies)
        client.must("SET", "a", "1")
        client.must_all([("SELECT", "1"), ("SET", "c", "1")])
        check(is_over(client.cmd("COPY", "c", "c", "DB", "0")))
        status, _, body = node.http("PUT", "/kv/new", "v")
        check(status == 507 and json.loads(body)["error"]["code"] == "over_quota", status, body)
        check(metric(node, 'bucket_quota_used_keys{bucket="0"}') == 3010)
        check(metric(node, 'bucket_quota_refusals_total{bucket="0"}') == 46)

        check(put(node, "sized", mode="leader", max_bytes=100000) == 201)
        client.must("SELECT", "sized")
        client.must("SET", "key", "12345")
        client.must("APPEND", "key", "67")
        check(info(client, "sized")["bytes"] == 10)
        replies = client.pipeline([("RPUSH", "list", *["x" * 100] * 10)] * 200)
        taken = sum(not is_over(reply) for reply in replies)
        check(80 <= taken <= 100 and client.must("LLEN", "list") == 10 * taken, taken)
        client.must("LPOP", "list")
        node.kill9()
        node.start()
        with node.client() as again:
            check(is_over(again.cmd("SET", "new", "v")), "after a restart")
            again.must("SELECT", "sized")
            check(is_over(again.cmd("SET", "big", "x" * 20000)))
            again.must("DEL", "list")
            eventually(lambda: info(again, "sized")["bytes"] == 10, what="the parts are given back")
            again.must("FLUSHDB")
            check(info(again, "sized")["bytes"] == 0)
            again.must("BUCKET", "DROP", "sized")
            again.must("BUCKET", "SET", "0", "MAXKEYS", "0")
            again.must_all([("SELECT", "0")])
            again.must("SET", "new", "v")
            again.must("BUCKET", "CREATE", "q", "MODE", "quorum")
            for command in ("SET q MAXKEYS 5", "CREATE g MODE gossip MAXKEYS 5", "SET 0 MAXKEYS -1", "SET none MAXKEYS 1",
                            "SET 0 EVICTION never", "SET 0 MAXKEYS", "SET 0 MAXKEYS 1 MAXKEYS 2"):
                check(again.cmd("BUCKET", *command.split()).word == "ERR", command)


def test_a_long_run_of_hot_keys_survives_eviction():
    with Node() as node, node.client() as client:
        client.must("BUCKET", "SET", 0, "MAXKEYS", 40000, "EVICTION", "allkeys-lfu")
        hot = names(20000, "hot")
        fill(client, hot)
        client.must_all([("MGET", *hot)] * 5)
        fill(client, names(40000))
        check(client.must("EXISTS", *hot) >= 19800, client.must("EXISTS", *hot))


@labels("quick")
def test_eviction_on_one_node():
    with Node() as node, node.client() as client, node.client() as listener:
        client.must("CONFIG", "SET", "maxmemory", "50kb", "maxmemory-policy", "allkeys-lru", "notify-keyspace-events", "Ee")
        told = client.must("CONFIG", "GET", "maxmemory*")
        check({b"maxmemory": b"51200", b"maxmemory-policy": b"allkeys-lru"}.items() <= dict(zip(told[::2], told[1::2])).items(), told)
        listener.must("SUBSCRIBE", "__keyevent@0__:evicted")
        hot = names(50, "hot")
        fill(client, hot, "x" * 93)
        for start in range(0, 2000, 50):
            check(fill(client, names(50, start=start), "x" * 93) == 50)
            check(None not in client.must("MGET", *hot), "a hot key was evicted")
        check(51200 - 100 < int(field(client, "used_memory")) <= 51200)
        check(int(field(client, "evicted_keys")) == 2050 - client.must("DBSIZE"))
        check(client.must("EXISTS", listener.read()[2]) == 0)
        check(is_over(client.cmd("SET", "big", "x" * 60000)), "more than all is refused")

        client.must("SELECT", "1")
        check(client.must("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"0"])
        client.must("BUCKET", "SET", "1", "MAXKEYS", "100", "EVICTION", "allkeys-lfu")
        fill(client, hot)
        client.must_all([("MGET", *hot)] * 20)
        check(fill(client, names(1000)) == 1000 and client.must("EXISTS", *hot) == 50)
        check(client.must("OBJECT", "FREQ", hot[0]) > 5)

        client.must("BUCKET", "SET", "1", "MAXKEYS", "10")
        eventually(lambda: client.must("DBSIZE") == 10, what="it has shrunk")
        for key in names(100, "new"):
            check(client.pipeline([("SET", key, "v"), ("GET", key)])[1] == b"v", "a write has evicted its own key")

        client.must("SELECT", "2")
        client.must("BUCKET", "SET", "2", "MAXKEYS", "20", "EVICTION", "volatile-ttl")
        client.must_all([("SET", f"t{i}", "v", "EX", 1000 * 3**i) for i in range(10)])
        check(fill(client, names(15)) == 15 and sorted(client.must("KEYS", "t*")) == [b"t%d" % i for i in range(5, 10)])
        check(fill(client, names(15, "more")) == 5, "keys without an expiry stay")

        client.must("SELECT", "3")
        client.must("BUCKET", "SET", "3", "MAXBYTES", "1mb", "EVICTION", "allkeys-lru")
        for key in names(20):
            client.must("RPUSH", key, *["x" * 100] * 1000)
        check(8 <= client.must("DBSIZE") <= 10 and info(client, "3")["bytes"] <= 1 << 20, info(client, "3"))


@labels("quick")
def test_rate_and_connections_of_a_user():
    with Node() as node, node.client() as admin, node.client() as first, node.client() as second:
        admin.must("ACL", "SETUSER", "app", "on", ">secret", "~*", "+@all", "maxconnections:1")
        as_app = {"Authorization": "Bearer app:secret"}
        first.must("AUTH", "app", "secret")
        check(second.cmd("AUTH", "app", "secret").word == "QUOTA")
        check(node.http("GET", "/kv/k", headers=as_app)[0] == 429)
        first.close()
        with node.client() as third:
            eventually(lambda: third.cmd("AUTH", "app", "secret") == "OK", what="its place is given back")
            third.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        eventually(lambda: b"user=app" not in admin.must("CLIENT", "LIST"), what="the reset is noticed")
        check(second.cmd("AUTH", "app", "secret") == "OK", "a connection that is reset keeps its place")
        admin.must("ACL", "SETUSER", "app", "maxconnections:0", "maxrate:1")
        replies = second.pipeline([("INCR", "n")] * 500)
        refused = [reply for reply in replies if isinstance(reply, RespError)]
        check(replies[0] == 1 and len(refused) > 400 and {reply.word for reply in refused} == {"QUOTA"}, replies[:3])
        check(int(admin.must("GET", "n")) == 500 - len(refused))
        check(metric(node, 'user_quota_refused_requests_total{user="app"}') == len(refused))
        eventually(lambda: second.pipeline([("PING",), ("MULTI",), ("INCR", "n"), ("EXEC",)])[-1].word == "EXECABORT")
        eventually(lambda: node.http("GET", "/kv/n", headers=as_app)[0] == 429)
        admin.must("ACL", "SETUSER", "app", "maxrate:0")
        second.must("PING")


def spread(cluster, ranges=64):
    """At first the founder leads all ranges."""
    def done():
        leaders = {part["id"]: part["leader"] for part in cluster.status()["ranges"]}
        wrong = [part for part in range(1, ranges + 1) if leaders[part] != cluster[part % LEADERS].name]
        for part in wrong:
            cluster[0].http("POST", f"/admin/leader/transfer?name={cluster[part % LEADERS].name}&range={part}")
        return min(cluster.leaders().values()) >= ranges // 4

    eventually(done, what="all nodes lead")


def hammer(cluster, bucket, work, count=51):
    """work(number, client) by so many clients, through all nodes."""
    nodes = cluster.running()
    clients = [nodes[number % len(nodes)].enter(bucket) for number in range(count)]
    try:
        return together(clients, work)
    finally:
        for client in clients:
            client.close()


def near(used, quota, write=1, below=0):
    check(quota - below <= used <= quota + quota // 100 + (LEADERS - 1) * write, "not within the bound", used, quota)


@labels("long")
def test_the_bound_through_three_nodes():
    """A write that is forgotten while it waits goes on at three quarters of its deadline: here, too late for its client."""
    with Cluster(3, ranges=64, args=["--deadline-ms", 60000]) as cluster, cluster.client(1) as client:
        spread(cluster)
        client.must("BUCKET", "CREATE", "small", "MODE", "leader", "MAXKEYS", "100")
        taken = sum(hammer(cluster, "small", lambda n, c: fill(c, names(30, f"c{n}-"))))
        near(taken, 100)
        client.must("SELECT", "small")
        check(client.must("DBSIZE") == taken == info(client, "small")["keys"])
        client.must("DEL", *client.must("KEYS", "*")[:20])
        eventually(lambda: fill(client, names(100, "{one}")) >= 0 and client.must("DBSIZE") >= 100)
        near(client.must("DBSIZE"), 100)
        statuses = {node.http("PUT", f"/buckets/small/kv/new{i}", "v")[0] for node in cluster for i in range(4)}
        check(507 in statuses and statuses <= {201, 204, 507}, statuses)
        client.must("FLUSHDB")
        eventually(lambda: fill(client, names(90)) == 90, what="there is room again")

        client.must("BUCKET", "CREATE", "cache", "MAXKEYS", "300", "EVICTION", "allkeys-lfu")
        client.must("SELECT", "cache")
        hot = names(30, "hot")
        fill(client, hot)
        client.must_all([("MGET", *hot)] * 30)
        check(sum(hammer(cluster, "cache", lambda n, c: fill(c, names(150, f"c{n}-")), 9)) == 9 * 150)
        check(fill(client, names(400, "{one}")) == 400)
        eventually(lambda: 290 <= client.must("DBSIZE") <= 300, what="it is at its quota")
        check(client.must("EXISTS", *hot) >= 27, "hot keys were evicted")  # it samples

        client.must("BUCKET", "SET", "cache", "MAXKEYS", "100", "EVICTION", "allkeys-lru")
        written = hammer(cluster, "cache", lambda n, c: sum(fill(c, names(16, f"d{n}-{i}-")) for i in range(70)), 6)
        check(sum(written) == 6 * 70 * 16)


@labels("long")
def test_all_ways_of_writing_through_three_nodes():
    def transactions(number, client):
        for i in range(20):
            tag = f"{{{number}-{i}}}"
            reply = client.pipeline([("MULTI",), ("SET", tag + "a", "v"), ("SET", tag + "b", "v"), ("EXEC",)])[-1]
            check(reply == ["OK", "OK"] or is_over(reply), reply)

    def scripts(number, client):
        text = "redis.call('set', KEYS[1], 1) return redis.call('set', KEYS[1] .. 'b', 1)"
        replies = client.pipeline([("EVAL", text, 1, f"{{{number}-{i}}}") for i in range(20)])
        check(all(reply == "OK" or is_over(reply) for reply in replies), replies)

    def hashes(number, client):
        replies = client.pipeline([("HSET", f"h{i % 7}", f"{number}-{i}", "x" * 200) for i in range(200)])
        check(all(reply == 1 or is_over(reply) for reply in replies), replies)

    with Cluster(3, ranges=64) as cluster, cluster.client(2) as client:
        spread(cluster)
        for bucket, work in ("1", transactions), ("2", scripts):
            client.must("BUCKET", "SET", bucket, "MAXKEYS", "200")
            hammer(cluster, bucket, work)
            check(info(client, bucket)["keys"] % 2 == 0, "half a transaction")
            near(info(client, bucket)["keys"], 200, write=2)
        client.must("BUCKET", "SET", "3", "MAXBYTES", "1mb")
        hammer(cluster, "3", hashes)
        near(info(client, "3")["bytes"], 1 << 20, write=8192, below=8192)
        client.must("BUCKET", "SET", "4", "MAXKEYS", "20000")
        near(sum(hammer(cluster, "4", lambda n, c: fill(c, names(600, f"c{n}-")))), 20000)
        client.must("BUCKET", "CREATE", "whole", "MODE", "leader", "TOGETHER", "MAXKEYS", "100")
        check(sum(hammer(cluster, "whole", lambda n, c: fill(c, names(10, f"c{n}-")))) == 100)

        # lowered, it shrinks while it takes writes, and no further than it has to
        client.must("BUCKET", "SET", "4", "MAXKEYS", "2000", "EVICTION", "allkeys-lru")
        written = hammer(cluster, "4", lambda n, c: sum(fill(c, names(20, f"d{n}-{i}-")) for i in range(30)))
        check(sum(written) == 51 * 600)
        eventually(lambda: 1950 <= info(client, "4")["keys"] <= 2000, what="it is at its quota")


@labels("long")
def test_hot_keys_survive_a_writer_through_another_node():
    with Cluster(3, ranges=64) as cluster, cluster[0].enter("5") as writer, cluster[1].enter("5") as reader:
        spread(cluster)
        writer.must("BUCKET", "SET", "5", "MAXKEYS", "1000", "EVICTION", "allkeys-lru")
        hot = names(100, "hot")
        fill(writer, hot)
        for prefix in "k", "{one}":
            for start in range(0, 6000, 100):
                check(fill(writer, names(100, prefix, start)) == 100)
                reader.must("MGET", *hot)
                check(reader.must("DBSIZE") <= 1010 + LEADERS, "over the bound")
        left = reader.must("EXISTS", *hot)
        check(left >= 90, "hot keys were evicted", left)  # it samples
        evicted = 12100 - reader.must("DBSIZE")
        eventually(lambda: all(int(field(node.client(), "evicted_keys")) == evicted for node in cluster), what="the cluster's count")


@labels("long")
def test_the_bound_through_failovers_restarts_and_moves():
    def write(number, client, prefix):
        for start in range(0, 300, 30):
            for reply in client.pipeline([("SET", key, "v") for key in names(30, f"{prefix}{number}-", start)]):
                check(reply == "OK" or reply.word in KNOWN_ERRORS + ("OOM",), reply)

    def is_full(quota):
        hammer(cluster, "0", lambda n, c: write(n, c, f"again{quota}-"), 6)
        with cluster.running()[0].client() as client:
            keys = client.must("DBSIZE")
            check(keys == info(client, "0")["keys"], "the count has drifted")
            check(quota <= keys <= quota + quota // 100 + len(cluster) - 1, keys, quota)
            client.must("BUCKET", "SET", "0", "MAXKEYS", quota + 1000)

    with Cluster(3, ranges=64) as cluster:
        spread(cluster)
        cluster.client(0).must("BUCKET", "SET", "0", "MAXKEYS", "1000")
        survivors = [cluster.client(number % 2) for number in range(20)]
        together(survivors + [None], lambda n, c: write(n, c, "a") if c else cluster[2].kill9())
        is_full(1000)
        cluster[2].start()
        is_full(2000)
        for node in cluster:
            node.kill9()
        for node in cluster:
            node.start()
        cluster.settle(120)
        is_full(3000)
        cluster.add()
        is_full(4000)
        cluster.settle(120)
        is_full(5000)


@labels("long")
def test_what_is_written_while_a_bucket_is_counted():
    def write(number, client):
        chance = random.Random(number)
        for step in range(60):
            if number == 0 and step == 10:
                client.must("BUCKET", "SET", "0", "MAXBYTES", "1gb")
            keys = [f"k{chance.randrange(400000):06}" for _ in range(100)]
            client.must_all([("DEL", key) if chance.random() < 0.3 else ("SET", key, "x" * chance.randrange(50))
                             for key in keys])

    with Node(args=["--ranges", "1"]) as node, node.client() as client:
        for start in range(0, 300000, 1000):
            client.must("MSET", *(word for key in names(1000, start=start) for word in (key, "v")))
        together([node.client() for _ in range(4)], write)
        keys = dump(client)
        size = sum(len(key) + len(value) for key, (value, _) in keys.items())
        eventually(lambda: info(client, "0")["bytes"] == size, what="the count is exact")
        check(info(client, "0")["keys"] == len(keys))


@labels("long")
def test_backups_have_quotas():
    with Cluster(3) as cluster, Node() as node, node.client() as client:
        folder = temp_folder()
        fill(client, names(50))
        check(run("bucket", "set", "0", "--max-keys", "10", "--node", node.http_address).code == 0)
        check(run("bucket", "create", "cache", "--mode", "leader", "--max-bytes", "1MiB", "--eviction", "allkeys-lfu",
                  "--node", node.http_address).code == 0)
        check(run("backup", "--node", node.http_address, "--out", folder + "/backup").code == 0)
        check(run("restore", "--in", folder + "/backup", "--data", folder + "/data").code == 0)
        restored = cluster[0].run("restore", "--in", folder + "/backup")
        check(restored.code == 0, restored)
        with Node(data=folder + "/data") as alone:
            for there in alone.client(), cluster.client(1):
                check(there.must("DBSIZE") == 50 and is_over(there.cmd("SET", "new", "v")))
                eventually(lambda: "max_bytes" in info(there, "cache"), what="this node has applied the restored quota")
                cache = info(there, "cache")
                check((cache["max_bytes"], cache["eviction"]) == (1 << 20, b"allkeys-lfu"), cache)
                there.close()


@labels("long")
def test_reads_with_no_touch_do_not_count():
    with Cluster(3, ranges=4, args=KEEP_LEADER) as cluster:
        cluster.client().must("BUCKET", "SET", "0", "MAXKEYS", "100", "EVICTION", "allkeys-lfu")
        for node in cluster:
            client, key = node.client(), node.name

            def counts(*commands):
                client.must_all([("DEL", key), ("SET", key, "v")])
                before = client.must("OBJECT", "FREQ", key)
                client.must_all(commands * 100)
                return client.must("OBJECT", "FREQ", key) > before

            reads = [("GET", key), ("EVAL", "return redis.call('GET', KEYS[1])", 1, key), ("MULTI",), ("GET", key), ("EXEC",)]
            client.must("CLIENT", "NO-TOUCH", "ON")
            check(b" flags=T " in client.must("CLIENT", "INFO") and not counts(*reads), node.name)
            key += " touched"
            check(counts(("TOUCH", key)), node.name)
            client.must("RESET")
            key += " and read"
            check(counts(("GET", key)), node.name)


main()
