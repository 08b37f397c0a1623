#!/usr/bin/env python3
"""A cluster of three as clients see it: every command through every node, whoever leads its key."""

import json
import os
import select
import socket
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import STAY_SPREAD, Cluster, Failures, RespError, check, eventually, in_time, main  # noqa: E402
from lib import encode, labels, run  # noqa: E402

TEST_LABELS = ["io", "spread"]

CROSSSLOT = ("CROSSSLOT Keys in request don't hash to the same slot: bucket 0 is too large to be gathered automatically (--gather-limit); "
             "run BUCKET SET 0 TOGETHER")


def each_client(cluster):
    """(node, connection) of every node; the leaders are spread, so each node serves some keys and forwards others."""
    return [(node, node.client()) for node in cluster.nodes]


def spread(cluster):
    """Leaders on all nodes, so that whatever is asked is forwarded by some of them."""
    names = [node.name for node in cluster.nodes]
    for index in range(1, cluster.ranges + 1):
        eventually(lambda: run("leader", "transfer", names[index % 3], "--range", index, "--node",
                               cluster.nodes[0].http_address).code == 0, what="range %d moves" % index)


@labels("quick")
def test_every_command_works_through_every_node():
    with Cluster(3, args=STAY_SPREAD) as cluster:
        for node, client in each_client(cluster):
            name = node.name
            for i in range(40):
                check(client.cmd("SET", "%s:%d" % (name, i), i) == "OK", name, i)
        for node, client in each_client(cluster):
            for other in cluster.nodes:
                for i in range(40):
                    check(client.cmd("GET", "%s:%d" % (other.name, i)) == b"%d" % i, node.name, other.name, i)
            check(client.cmd("DBSIZE") == 120)
            check(len(set(client.cmd("KEYS", "*"))) == 120)
            check(client.cmd("RANDOMKEY") is not None)
            check(client.cmd("EXISTS", "{t}a", "{t}b") == 0)
            check(client.cmd("MSET", "{t}a", "1", "{t}b", "2") == "OK")
            check(client.cmd("MGET", "{t}a", "{t}b", "{t}c") == [b"1", b"2", None])
            check(client.cmd("DEL", "{t}a", "{t}b") == 2)
            check(client.cmd("MSETNX", "a", "1", "b", "2") == RespError(CROSSSLOT))
            check(client.cmd("SET", "k", "v", "NX", "GET") is None)
            check(client.cmd("GETDEL", "k") == b"v")
            check(client.cmd("GET") == RespError("ERR wrong number of arguments for 'get' command"))
            check(client.cmd("WAIT", 1, 100) == 1)


@labels("quick")
def test_several_keys_may_be_anywhere():
    with Cluster(3) as cluster:
        spread(cluster)
        keys = [b"many:%d" % i for i in range(500)]
        for node, client in each_client(cluster):
            pairs = [word for i, key in enumerate(keys) for word in (key, b"%s:%d" % (node.name.encode(), i))]
            check(client.cmd("MSET", *pairs) == "OK")
            for _, other in each_client(cluster):
                values = other.cmd("MGET", b"absent", *reversed(keys))
                check(values == [None] + [b"%s:%d" % (node.name.encode(), i) for i in reversed(range(500))])
                check(other.cmd("EXISTS", b"absent", *keys) == 500 and other.cmd("TOUCH", *keys) == 500)
            check(client.cmd("DEL", b"absent", *keys[:100]) == 100 and client.cmd("UNLINK", *keys[:200]) == 100)
            check(client.cmd("DBSIZE") == 300)


def while_leaders_die(work):
    """Runs work(client, number, count) again and again on four connections to nodes that live, while a third one dies and
    comes back with its leaderships. Each counts what was answered (True) and what was an error (False)."""
    with Cluster(3) as cluster:
        spread(cluster)
        stop, faults, counts = threading.Event(), [], [0, 0]

        def repeat(number):
            client, count = cluster.nodes[1 + number % 2].client(), 0
            try:
                while not stop.is_set():
                    count += 1
                    for answered in work(client, number, count):
                        counts[answered] += 1
            except Exception as fault:  # told below, by the thread that checks
                faults.append(fault)

        threads = [threading.Thread(target=repeat, args=(number,)) for number in range(4)]
        for thread in threads:
            thread.start()
        for _ in range(3):
            time.sleep(1)
            cluster.nodes[0].kill9()
            time.sleep(1)
            cluster.nodes[0].start()
            run("leader", "transfer", cluster.nodes[0].name, "--node", cluster.nodes[1].http_address)
        stop.set()
        for thread in threads:
            thread.join()
        check(not faults, faults[:5])
        check(counts[True] > 10 * counts[False] and counts[True] > 500, counts)


@labels("long")
def test_a_pipeline_keeps_its_order_while_leaders_die():
    """What is read in a pipeline is what was written just before, or an error."""
    def work(client, number, count):
        keys = ["p%d:%d" % (number, i) for i in range(20)]
        replies = client.pipeline([command for key in keys
                                   for command in (("SET", key, count), ("APPEND", key, "x"), ("GET", key))])
        for key in keys:
            three, replies = replies[:3], replies[3:]
            answered = not any(isinstance(reply, RespError) for reply in three)
            check(not answered or three == ["OK", len(str(count)) + 1, b"%dx" % count], key, count, three)
            yield answered

    while_leaders_die(work)


@labels("long")
def test_many_keys_at_once_while_leaders_die():
    """MSET is there when it was answered; when it was not, each key has its old value or the new one."""
    values = {}

    def work(client, number, count):
        keys = ["m%d:%d" % (number, i) for i in range(30)]
        possible = values.setdefault(number, {None})
        possible.add(b"%d" % count)
        wrote = client.cmd("MSET", *[word for key in keys for word in (key, count)])
        if wrote == "OK":
            possible.clear()
            possible.add(b"%d" % count)
        else:
            check(wrote.word in ("UNKNOWN", "CLUSTERDOWN"), wrote)
        read = client.cmd("MGET", *keys)
        check(isinstance(read, RespError) or (len(read) == 30 and set(read) <= possible), count, read, possible)
        yield wrote == "OK" and not isinstance(read, RespError)

    while_leaders_die(work)


@labels("quick")
def test_transactions_within_a_hash_tag_go_through_every_node():
    with Cluster(3, args=STAY_SPREAD) as cluster:
        for count, (node, client) in enumerate(each_client(cluster), 1):
            check(client.pipeline([("MULTI",), ("INCR", "{t}n"), ("PING",), ("SELECT", 3), ("SET", "{t}x", count),
                                   ("GET", "{t}x"), ("SELECT", 0), ("EXEC",)])[-1] ==
                  [count, "PONG", "OK", "OK", b"%d" % count, "OK"], node.name)
            check(client.pipeline([("MULTI",), ("SET", "a", 1), ("SET", "b", 1), ("EXEC",)])[-1] == RespError(CROSSSLOT))
            check(client.pipeline([("MULTI",), ("INCR", "{t}n", 1), ("EXEC",)])[-1].word == "EXECABORT")
            other = cluster.client(count % 3)
            check(client.cmd("WATCH", "{t}n", "{t}absent") == "OK")
            other.must("INCR", "{t}other")
            check(client.pipeline([("MULTI",), ("GET", "{t}n"), ("EXEC",)])[-1] == [b"%d" % count])
            check(client.cmd("WATCH", "{t}absent") == "OK")
            other.must("SET", "{t}absent", 1)
            other.must("DEL", "{t}absent")
            check(client.pipeline([("MULTI",), ("SET", "{t}y", 1), ("EXEC",)])[-1] is None, "came and went", node.name)


@labels("long")
def test_a_transaction_is_answered_whole_also_through_another_node():
    with Cluster(3) as cluster:
        leader = cluster.leader_of("k")
        client = next(node for node in cluster if node is not leader).client()
        check(client.must("SET", "k", "v") == "OK")
        leader.freeze()
        client.send_raw(b"".join(encode(command) for command in (("MULTI",), ("SET", "k", "w"), ("EXEC",))))
        early = select.select([client.socket], [], [], 0.1)[0]
        leader.thaw()
        check(not early, "a part of the answers came before the transaction was done")
        check([client.read() for _ in range(3)][:2] == ["OK", "QUEUED"])


@labels("long")
def test_a_scan_through_any_node_meets_every_key_once():
    with Cluster(3) as cluster:
        client = cluster.client()
        wanted = {b"key:%d" % i for i in range(300)}
        check(set(client.pipeline([("SET", key, 1) for key in wanted])) == {"OK"})
        for node, client in each_client(cluster):
            met, cursor = [], b"0"
            while True:
                cursor, keys = client.must("SCAN", cursor, "COUNT", 7, "MATCH", "key:*")
                met += keys
                if cursor == b"0":
                    break
            check(len(met) == 300 and set(met) == wanted, node.name, len(met))


@labels("long")
def test_buckets_are_the_same_everywhere():
    with Cluster(3) as cluster:
        for node, client in each_client(cluster):
            check(client.cmd("SELECT", "made-by-" + node.name) == "OK")
            check(client.cmd("SET", "k", node.name) == "OK")
        for node, client in each_client(cluster):
            for other in cluster.nodes:
                check(client.cmd("SELECT", "made-by-" + other.name) == "OK")
                check(client.cmd("GET", "k") == other.name.encode(), node.name, other.name)
        for node, client in each_client(cluster):
            check(client.cmd("SELECT", "made-by-" + node.name) == "OK" and client.cmd("DBSIZE") == 1)
            check(client.cmd("FLUSHDB") == "OK" and client.cmd("DBSIZE") == 0)


def own_writes(client, key):
    """Commands in one pipeline: each sees what stands before it."""
    client.must("DEL", key)
    size = client.must("DBSIZE")
    commands = [("SET", key, 1), ("DBSIZE",), ("KEYS", key), ("DEL", key), ("DBSIZE",), ("KEYS", key), ("SET", key, 2), ("GET", key)]
    wanted = ["OK", size + 1, [key.encode()], 1, size, [], "OK", b"2"]
    commands += [("FLUSHDB",), ("DBSIZE",), ("SET", key, 3), ("SCAN", 0, "COUNT", 1000), ("RANDOMKEY",)]
    wanted += ["OK", 0, "OK", [b"0", [key.encode()]], key.encode()]
    answers = client.pipeline(commands)
    check(answers == wanted, answers)


@labels("long")
def test_a_connection_sees_its_own_writes():
    with Cluster(3, ranges=16) as cluster:
        for mode in "quorum", "gossip":
            cluster.client().must("BUCKET", "CREATE", mode, "MODE", mode)
        for node, client in each_client(cluster):
            for bucket in 5, "quorum", "gossip":
                check(client.cmd("SELECT", bucket) == "OK")
                for i in range(40 if bucket == 5 else 8):
                    own_writes(client, "%s-%d" % (node.name, i))
            check(client.cmd("SELECT", 5) == "OK")
            for i in range(40):
                name, key = "p%d" % (i % 7), "k%d" % i
                answers = client.pipeline([
                    ("JOB", "DEFINE", name, "return %d" % i), ("JOB", "RUN", name, "KEYS", 1, key), ("JOB", "NAMES"),
                    ("DURAMEN.ONCE", node.name + key, 1, "SET", key, "x"), ("KEYS", key), ("JOB", "DROP", name), ("JOB", "NAMES")])
                check(answers[:2] == ["OK", i] and name.encode() in answers[2], answers)
                check(answers[3:6] == ["OK", [key.encode()], "OK"] and name.encode() not in answers[6], answers)
            client.must("READONLY")
            for i in range(40):
                check([client.must("SET", "own", i), client.must("GET", "own")] == ["OK", b"%d" % i])


@labels("long")
def test_a_bucket_that_was_made_or_dropped_is_so_everywhere():
    with Cluster(3) as cluster:
        clients = [node.client() for node in cluster.nodes]
        for i in range(45):
            here, there = clients[i % 3], clients[(i + 1) % 3]
            here.must("BUCKET", "CREATE", "b", "MODE", "leader")
            check(b"b" in [bucket[1] for bucket in there.must("BUCKET", "LIST")], "a bucket is missing", i)
            answers = there.pipeline([("SELECT", "b"), ("SET", "k", i), ("BUCKET", "INFO", "b"), ("SELECT", 0)])
            check(answers[:2] == ["OK", "OK"] and answers[2][5] == 1, answers)
            here.must("BUCKET", "DROP", "b")
            check(b"b" not in [bucket[1] for bucket in there.must("BUCKET", "LIST")], "a bucket is left", i)
            here, there = cluster.nodes[i % 3], cluster.nodes[(i + 1) % 3]
            check(here.http("PUT", "/buckets/h%d" % i, b'{"mode":"quorum"}')[0] == 201)
            names = [bucket["name"] for bucket in json.loads(there.http("GET", "/buckets")[2])["buckets"]]
            check("h%d" % i in names, "a bucket is missing", names)


@labels("long")
def test_requests_behind_each_other_see_what_was_written():
    def request(method, path, body=b""):
        return b"%s %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s" % (method, path, len(body), body)

    with Cluster(3, ranges=16) as cluster:
        for node in cluster.nodes:
            for i in range(40):
                key = b"%s-%d" % (node.name.encode(), i)
                size = node.client().must("DBSIZE")
                with socket.create_connection(("127.0.0.1", node.http_port), timeout=60) as connection:
                    connection.sendall(
                        request(b"PUT", b"/kv/" + key, b"v") + request(b"GET", b"/kv?prefix=" + key) +
                        request(b"POST", b"/txn", b'{"then":[["DBSIZE"]]}') + request(b"DELETE", b"/kv/" + key) +
                        request(b"GET", b"/kv?prefix=" + key + b"&limit=5"))
                    text = b""
                    while text.count(b"HTTP/1.1 ") < 5 or not text.endswith(b"}\n"):
                        text += connection.recv(65536)
                    answers = text.split(b"HTTP/1.1 ")[1:]
                    check(key in answers[1] and b'"answers":[%d]' % (size + 1) in answers[2], answers)
                    check(answers[3].startswith(b"204") and key not in answers[4], answers)


@labels("quick")
def test_http_goes_through_every_node():
    with Cluster(3) as cluster:
        for index, node in enumerate(cluster.nodes):
            other = cluster.nodes[(index + 1) % 3]
            name = node.name
            for i in range(12):
                status, headers, _ = node.http("PUT", "/kv/%s%d" % (name, i), b"%d" % i)
                check(status == 201, status)
                tag = headers["etag"]
                check(other.http("GET", "/kv/%s%d" % (name, i))[2] == b"%d" % i)
                status, kept, _ = other.http("GET", "/kv/%s%d" % (name, i), None, {"If-None-Match": tag})
                check((status, kept["content-length"]) == (304, str(len(str(i)))), status, kept)
                check(other.http("PUT", "/kv/%s%d" % (name, i), b"x", {"If-None-Match": "*"})[0] == 412)
                check(other.http("PUT", "/kv/%s%d" % (name, i), b"y", {"If-Match": tag})[0] == 204)
                check(node.http("PUT", "/kv/%s%d" % (name, i), b"z", {"If-Match": tag})[0] == 412)
                check(node.http("GET", "/kv/%s%d?consistency=local" % (name, i))[0] in (200, 404))
            check(node.http("GET", "/buckets/of-%s/kv/a" % name)[0] == 404)
            check(node.http("PUT", "/buckets/of-%s/kv/a" % name, b"1")[0] == 201)
            check(other.http("GET", "/buckets/of-%s/kv/a" % name)[2] == b"1")
            check(other.http("DELETE", "/buckets/of-%s/kv/a" % name)[0] == 204)
            check(node.http("DELETE", "/buckets/of-%s/kv/a" % name)[0] == 404)
        for node in cluster.nodes:
            keys, cursor = [], ""
            while cursor is not None:
                status, _, body = node.http("GET", "/kv?limit=5" + ("&cursor=" + cursor if cursor else ""))
                check(status == 200, body)
                page = json.loads(body)
                check(len(page["entries"]) <= 5)
                keys += [entry["key"] for entry in page["entries"]]
                cursor = page["cursor"]
            check(keys == sorted(name.name + str(i) for name in cluster.nodes for i in range(12)), node.name, keys)


@labels("long")
def test_commands_as_json_go_through_every_node():
    def post(node, **body):
        status, _, answer = node.http("POST", "/txn", json.dumps(body).encode())
        return status, json.loads(answer)

    with Cluster(3, args=STAY_SPREAD) as cluster:
        spread(cluster)
        for i in range(30):
            node, other, key = cluster.nodes[i % 3], cluster.nodes[(i + 1) % 3], "{t%d}" % i
            absent = [{"key": key + "a", "version": 0}]
            check(post(node, compare=absent, then=[["SET", key + "a", i], ["SET", key + "b", i]]) ==
                  (200, {"succeeded": True, "answers": ["OK", "OK"]}), i)
            check(post(other, **{"compare": absent, "then": [["SET", key + "a", "no"]], "else": [["GETRANGE", key + "b", 0, -1]]}) ==
                  (200, {"succeeded": False, "answers": [str(i)]}), i)
            check(post(other, then=[["INCRBY", key + "b", 1]]) == (200, {"succeeded": True, "answers": [i + 1]}), i)
        # a command by itself may have its keys anywhere, a transaction may not
        keys = ["{t%d}a" % i for i in range(30)]
        check(post(cluster.nodes[0], then=[["MGET"] + keys])[1]["answers"] == [[str(i) for i in range(30)]])
        status, answer = post(cluster.nodes[0], then=[["INCR", key] for key in keys])
        check(status == 409 and answer["error"]["code"] == "several_ranges", status, answer)
        check(cluster.nodes[1].client().cmd("GET", keys[3]) == b"3")


@labels("long")
def test_a_write_with_a_number_is_run_once_through_any_node():
    with Cluster(3) as cluster:
        for sequence in range(1, 25):
            replies = [client.cmd("DURAMEN.ONCE", "me", sequence, "INCR", "n") for _, client in each_client(cluster)]
            check(replies == [sequence] * 3, sequence, replies)
        client = cluster.client()
        check(client.cmd("DURAMEN.ONCE", "me", 1, "INCR", "n").word == "SEQOLD")
        check(client.cmd("DURAMEN.ONCE", "nobody", 2, "INCR", "n").word == "SESSIONEXPIRED")
        check(client.cmd("GET", "n") == b"24" and client.cmd("DBSIZE") == 1)
        headers = {"Duramen-Client": "me", "Duramen-Sequence": "1"}
        check([node.http("PUT", "/kv/h", b"%d" % i, headers)[0] for i, node in enumerate(cluster.nodes)] == [201] * 3)
        check(cluster.nodes[2].http("GET", "/kv/h")[2] == b"0")
        headers = {"Duramen-Client": "other", "Duramen-Sequence": "2"}
        check(cluster.nodes[0].http("PUT", "/kv/h", b"x", headers)[0] == 409)
        # that nothing was changed is an answer too
        headers = {"Duramen-Client": "third", "Duramen-Sequence": "1"}
        check(cluster.nodes[0].http("DELETE", "/kv/d", b"", headers)[0] == 404)
        check(cluster.nodes[0].http("PUT", "/kv/d", b"v")[0] == 201)
        check([node.http("DELETE", "/kv/d", b"", headers)[0] for node in cluster.nodes] == [404] * 3)
        headers["Duramen-Sequence"] = "2"
        check(cluster.nodes[1].http("DELETE", "/kv/d", b"", headers)[0] == 204)


@labels("long")
def test_a_readonly_connection_may_see_what_is_old_and_others_never():
    with Cluster(3) as cluster:
        stale = [node.client() for node in cluster.nodes]
        for client in stale:
            check(client.cmd("READONLY") == "OK")
        for i in range(50):
            writer, readers = cluster.client(i % 3), each_client(cluster)
            writer.must("SET", "k", i)
            check([client.cmd("GET", "k") for _, client in readers] == [b"%d" % i] * 3)
            for client in stale:
                value = client.must("GET", "k")
                check(value is None or int(value) <= i)
        for client in stale:
            eventually(lambda: client.cmd("GET", "k") == b"49", what="a replica catches up")


@labels("long")
def test_leaders_move_where_they_are_told_and_commands_follow():
    with Cluster(3) as cluster:
        spread(cluster)
        client = cluster.client()

        def leaders():
            return {range_["leader"] for range_ in cluster.status()["ranges"]}

        # a node hears of a new leader a moment after the command that made it
        eventually(lambda: leaders() == {node.name for node in cluster.nodes}, what="leaders are everywhere")
        name = cluster.nodes[1].name
        moved = run("leader", "transfer", name, "--node", cluster.nodes[2].http_address)
        check(moved.code == 0 and name in moved.out, moved)
        for i in range(100):
            check(client.cmd("INCR", "n%d" % i) == 1)
        refused = run("leader", "transfer", "nobody", "--node", cluster.nodes[0].http_address)
        check(refused.code == 1 and "there is no " in refused.err, refused)


@labels("long")
def test_without_a_majority_everything_says_so_in_time():
    with Cluster(3) as cluster:
        left = cluster.nodes[2]
        client, stale = left.client(), left.client()
        check(client.cmd("SET", "k", "v") == "OK")
        check(stale.cmd("READONLY") == "OK")
        eventually(lambda: stale.cmd("GET", "k") == b"v", what="the replica has it")
        for node in cluster.nodes[:2]:
            node.kill9()

        def timed(ask):
            began = time.monotonic()
            answer = ask()
            took = time.monotonic() - began
            in_time(took < 2.3, "the deadline is 2 s", took, answer)
            return answer

        for command in (("SET", "k", "w"), ("GET", "k"), ("MGET", "{a}1", "{a}2"), ("DBSIZE",), ("SCAN", "0"), ("FLUSHALL",),
                        ("DURAMEN.ONCE", "c", 1, "INCR", "n"), ("SELECT", "unheard-of")):
            reply = timed(lambda: client.cmd(*command))
            check(isinstance(reply, RespError) and reply.word in ("UNKNOWN", "CLUSTERDOWN"), command, reply)
        check(client.pipeline([("SELECT", 0), ("MULTI",), ("SET", "k", "w")]) == ["OK", "OK", "QUEUED"])
        reply = timed(lambda: client.cmd("EXEC"))
        check(isinstance(reply, RespError) and reply.word in ("UNKNOWN", "CLUSTERDOWN"), reply)
        status, _, body = timed(lambda: left.http("PUT", "/kv/k", b"w"))
        check((status, json.loads(body)["error"]["code"]) in ((503, "unavailable"), (504, "unknown")), status, body)
        check(timed(lambda: left.http("GET", "/kv/k"))[0] == 503)
        check(timed(lambda: left.http("GET", "/kv"))[0] == 503)
        check(timed(lambda: left.http("GET", "/status"))[0] == 200)
        check(left.http("GET", "/health/live")[0] == 200)
        eventually(lambda: left.http("GET", "/health/ready")[0] == 503, 10, "it says that it does not serve")
        check(stale.cmd("GET", "k") == b"v" and stale.cmd("PING") == "PONG")
        check(left.http("GET", "/kv/k?consistency=local")[2] == b"v")
        for node in cluster.nodes[:2]:
            node.start()
        eventually(lambda: client.cmd("SET", "k", "x") == "OK", what="it serves again")
        check(cluster.nodes[0].client().cmd("GET", "k") == b"x")


def test_a_planned_stop_fails_no_request_at_other_nodes():
    with Cluster(3) as cluster:
        first = cluster.nodes[0]
        check(run("leader", "transfer", first.name, "--node", first.http_address).code == 0)
        errors, stop = Failures(), threading.Event()

        def work(node, index):
            client, count = node.client(), 0
            while not stop.is_set():
                count += 1
                began = time.monotonic()
                reply = client.cmd("SET", "k%d:%d" % (index, count % 100), count)
                if reply != "OK":
                    errors.add(began, node.name, reply)

        threads = [threading.Thread(target=work, args=(cluster.nodes[1 + index % 2], index)) for index in range(4)]
        for thread in threads:
            thread.start()
        time.sleep(0.5)
        code = first.term()
        time.sleep(0.5)
        stop.set()
        for thread in threads:
            thread.join()
        check(code == 0, code)
        errors.check()


main()
