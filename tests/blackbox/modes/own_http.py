#!/usr/bin/env python3
"""Directory buckets over HTTP: buckets of a kind, and the exclusive right to a key, which one client has at a time,
whatever becomes of the others."""

import json
import os
import re
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, main  # noqa: E402

TEST_LABELS = ["quick"]


def ask(node, method, path, body=None, **options):
    """Status and JSON (None: no body)."""
    status, _, body = node.http(method, path, json.dumps(body) if isinstance(body, dict) else body, **options)
    return status, json.loads(body) if body else None


def refused(node, method, path, status, code, body=None):
    got, answer = ask(node, method, path, body)
    check((got, answer and answer.get("error", {}).get("code")) == (status, code), method, path, got, answer)
    check(len(answer["error"]["message"]) > 10, answer)
    return answer["error"]["message"]


def make_directory(node, name="jobs", **kind):
    status, answer = ask(node, "PUT", "/buckets/" + name, {"mode": "directory", **kind})
    check((status, answer) == (201, None), status, answer)


class Waiter:
    """A POST for the right to a key, in a thread of its own."""

    def __init__(self, node, path):
        self.status = self.answer = None
        self.thread = threading.Thread(target=self.wait, args=(node, path), daemon=True)
        self.thread.start()

    def wait(self, node, path):
        self.status, self.answer = ask(node, "POST", path)

    def result(self, seconds=30):
        self.thread.join(seconds)
        check(not self.thread.is_alive(), "no answer came")
        return self.status, self.answer


def kind_of(bucket):
    """Without how it is used."""
    return {name: value for name, value in bucket.items() if name in ("name", "mode", "protocol", "policy", "tree")}


def queue_of(node, key="/directory/jobs/a"):
    return ask(node, "GET", key)[1]["queue"]


def test_buckets_have_a_kind():
    with Node() as node:
        check(ask(node, "GET", "/buckets") == (200, {"buckets": []}))
        refused(node, "GET", "/buckets/jobs", 404, "bucket_not_found")
        refused(node, "DELETE", "/buckets/jobs", 404, "bucket_not_found")
        make_directory(node, protocol="ivy")
        jobs = {"name": "jobs", "mode": "directory", "protocol": "ivy", "policy": "ivy", "tree": "zonestar"}
        check(kind_of(ask(node, "GET", "/buckets/jobs")[1]) == jobs, ask(node, "GET", "/buckets/jobs"))
        refused(node, "PUT", "/buckets/jobs", 409, "bucket_exists", {"mode": "directory"})
        check(ask(node, "PUT", "/buckets/plain", {"mode": "leader"}) == (201, None))
        plain = {"name": "plain", "mode": "leader"}
        check([kind_of(bucket) for bucket in ask(node, "GET", "/buckets")[1]["buckets"]] == [jobs, plain])
        make_directory(node, "far", protocol="arvy", policy="edge-min", tree="mst")
        check(kind_of(ask(node, "GET", "/buckets/far")[1]) == {
            "name": "far", "mode": "directory", "protocol": "arvy", "policy": "edge-min", "tree": "mst"})
        # the same as RESP has
        check(node.client().cmd("BUCKET", "INFO", "far")[1:10:2] == [b"far", b"directory", b"arvy", b"edge-min", b"mst"])
        for name in ("plain", "far", "jobs"):
            check(ask(node, "DELETE", "/buckets/" + name) == (204, None))
        check(ask(node, "GET", "/buckets") == (200, {"buckets": []}))
        check(kind_of(ask(node, "GET", "/buckets/3")[1]) == {"name": "3", "mode": "leader"})


def test_a_bucket_that_makes_no_sense():
    with Node() as node:
        for body, word in (({"mode": "directory", "protocol": "raft"}, "arrow, ivy and arvy"),
                           ({"mode": "tree"}, "leader"), ({"mode": "directory", "size": "3"}, "size"),
                           ({"protocol": "ivy"}, "MODE"), ({"mode": "leader", "tree": "mst"}, "directory"),
                           ({"mode": "directory", "protocol": "ivy", "policy": "edge-min"}, "edge-min"),
                           ({"mode": 3}, "strings"), ({}, "MODE"), ("{", "JSON"), ("[]", "JSON"), ("", "JSON")):
            message = refused(node, "PUT", "/buckets/jobs", 400, "bad_settings", body)
            check(word in message, body, message)
        refused(node, "PUT", "/buckets/jobs", 413, "too_large", "x" * 5000)
        refused(node, "PUT", "/buckets/4jobs", 400, "bad_bucket", {"mode": "directory"})
        refused(node, "PUT", "/buckets/4", 409, "bucket_exists", {"mode": "directory"})
        refused(node, "DELETE", "/buckets/4", 400, "bad_bucket")
        refused(node, "GET", "/buckets/jobs?x=1", 400, "bad_query")
        status, headers, _ = node.http("POST", "/buckets/jobs")
        check((status, headers["allow"]) == (405, "GET, HEAD, PUT, DELETE"))
        check(node.http("GET", "/buckets/jobs/nothing")[0] == 404)


def test_a_right_has_an_epoch():
    with Node() as node:
        make_directory(node)
        status, first = ask(node, "POST", "/buckets/jobs/own/a?ttl_ms=5000&wait_ms=0")
        check(status == 200 and first["epoch"] > 0 and 0 < first["ttl_ms"] <= 5000, status, first)
        of_first = "/buckets/jobs/own/a?epoch=%d" % first["epoch"]
        check(ask(node, "GET", of_first) == (200, {"held": True}))
        refused(node, "POST", "/buckets/jobs/own/a?wait_ms=1", 409, "owned")
        status, renewed = ask(node, "POST", of_first + "&ttl_ms=100000")
        check(status == 200 and renewed["epoch"] == first["epoch"] and renewed["ttl_ms"] > 90000, renewed)
        refused(node, "DELETE", "/buckets/jobs", 409, "owned")
        check(ask(node, "DELETE", of_first) == (204, None))
        check(ask(node, "GET", of_first) == (200, {"held": False}))
        refused(node, "DELETE", of_first, 409, "fenced")
        refused(node, "POST", of_first, 409, "fenced")
        second = ask(node, "POST", "/buckets/jobs/own/a?ttl_ms=1")[1]
        check(second["epoch"] > first["epoch"], first, second)
        eventually(lambda: not ask(node, "GET", "/buckets/jobs/own/a?epoch=%d" % second["epoch"])[1]["held"])


def test_a_request_for_a_right_that_makes_no_sense():
    with Node() as node:
        make_directory(node)
        own = "/buckets/jobs/own/a"
        for query, code in (("ttl_ms=0", "bad_ttl"), ("ttl_ms=x", "bad_ttl"), ("ttl_ms=86400001", "bad_ttl"),
                            ("wait_ms=soon", "bad_wait"), ("wait_ms=-1", "bad_wait"), ("epoch=0", "bad_epoch"),
                            ("epoch=x", "bad_epoch"), ("ttl=5", "bad_query"), ("ttl_ms=5&ttl_ms=5", "bad_query")):
            refused(node, "POST", own + "?" + query, 400, code)
        for method in ("GET", "DELETE"):
            refused(node, method, own, 400, "bad_epoch")
            refused(node, method, own + "?epoch=7&ttl_ms=5", 400, "bad_query")
        check(ask(node, "GET", own + "?epoch=1") == (200, {"held": False}))
        refused(node, "DELETE", own + "?epoch=99999999999999", 409, "fenced")
        refused(node, "POST", own + "x" * 400, 400, "key_too_large")
        refused(node, "POST", "/buckets/jobs/own/a{b}", 400, "bad_key")
        check(ask(node, "PUT", "/buckets/plain", {"mode": "leader"})[0] == 201)
        for bucket in ("plain", "0"):
            refused(node, "POST", "/buckets/%s/own/a" % bucket, 400, "not_in_mode")
            refused(node, "GET", "/directory/%s/a" % bucket, 400, "not_in_mode")
        refused(node, "POST", "/buckets/none/own/a", 404, "bucket_not_found")
        refused(node, "GET", "/directory/none/a", 404, "bucket_not_found")
        refused(node, "GET", "/directory/jobs/a?x", 400, "bad_query")
        status, headers, _ = node.http("PUT", own)
        check((status, headers["allow"]) == (405, "GET, HEAD, POST, DELETE"))


def test_who_waits_gets_it_when_it_is_free():
    with Node() as node:
        make_directory(node)
        own = "/buckets/jobs/own/a"
        first = ask(node, "POST", own + "?ttl_ms=60000")[1]["epoch"]
        waiters = []
        for count in (1, 2):
            waiters.append(Waiter(node, own + "?wait_ms=30000&ttl_ms=60000"))
            eventually(lambda: len(queue_of(node)) == count, what="it waits")
        check(ask(node, "DELETE", own + "?epoch=%d" % first)[0] == 204)
        status, answer = waiters[0].result()
        check(status == 200 and answer["epoch"] > first, answer)
        check(waiters[1].thread.is_alive(), "two have it")
        check(ask(node, "DELETE", own + "?epoch=%d" % answer["epoch"])[0] == 204)
        check(waiters[1].result()[1]["epoch"] > answer["epoch"])


def test_who_goes_away_gives_its_place_up():
    with Node() as node:
        make_directory(node)
        own = "/buckets/jobs/own/a"
        first = ask(node, "POST", own + "?ttl_ms=60000")[1]["epoch"]
        leaver = node.http_connection()
        leaver.request("POST", own + "?wait_ms=60000&ttl_ms=60000")
        eventually(lambda: len(queue_of(node)) == 1, what="it waits")
        stayer = Waiter(node, own + "?wait_ms=60000")
        eventually(lambda: len(queue_of(node)) == 2, what="another one waits")
        leaver.close()
        eventually(lambda: len(queue_of(node)) == 1, 3, "it leaves the queue before silent waiters do, after 5 s")
        check(ask(node, "DELETE", own + "?epoch=%d" % first)[0] == 204)
        check(stayer.result(10)[0] == 200)


def test_what_is_sent_behind_a_wait_takes_little_memory_and_hides_no_end():
    with Node() as node:
        make_directory(node)
        ask(node, "POST", "/buckets/jobs/own/a?ttl_ms=60000")
        wait = b"POST /buckets/jobs/own/a?wait_ms=60000 HTTP/1.1\r\nHost: localhost\r\n\r\n"
        put = b"PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n"
        leavers = [node.http_connection() for _ in range(20)]
        for number, leaver in enumerate(leavers):
            leaver.connect()
            leaver.sock.setblocking(False)
            leaver.sock.send(wait + put + b"x" * (40000 if number == 0 else 4000000))
        eventually(lambda: len(queue_of(node)) == 20, what="they wait")
        held = int(re.search(rb"client_memory:(\d+)", node.client().must("INFO", "everything"))[1])
        check(held < 20 * (256 << 10), held)
        leavers[0].close()
        eventually(lambda: len(queue_of(node)) == 19, 3, "it leaves the queue before silent waiters do, after 5 s")


def test_who_waits_when_the_node_stops_is_told():
    with Node() as node:
        make_directory(node)
        ask(node, "POST", "/buckets/jobs/own/a?ttl_ms=60000")
        waiter = Waiter(node, "/buckets/jobs/own/a?wait_ms=60000")
        eventually(lambda: len(queue_of(node)) == 1, what="it waits")
        check(node.term(20) == 0)
        status, answer = waiter.result(5)
        check((status, answer["error"]["code"]) == (503, "stopping"), status, answer)


def test_a_value_behind_a_fence():
    with Node() as node:
        make_directory(node)
        epoch = ask(node, "POST", "/buckets/jobs/own/a?ttl_ms=60000")[1]["epoch"]
        fenced = "/buckets/jobs/kv/a?fence=%d" % epoch
        check(node.http("PUT", fenced, b"1")[0] == 201)
        status, headers, body = node.http("GET", fenced)
        check((status, body, headers.get("etag")) == (200, b"1", None), status, headers)
        for method in ("GET", "PUT", "DELETE"):
            refused(node, method, "/buckets/jobs/kv/a?fence=%d" % (epoch - 16), 409, "fenced", "2")
            refused(node, method, "/buckets/jobs/kv/a?fence=x", 400, "bad_fence")
            refused(node, method, "/kv/a?fence=%d" % epoch, 400, "not_in_mode")
            refused(node, method, "/buckets/new/kv/a?fence=%d" % epoch,
                    *((400, "not_in_mode") if method == "PUT" else (404, "bucket_not_found")))
        refused(node, "GET", "/buckets/jobs/kv", 400, "not_in_mode")
        check(node.http("DELETE", fenced)[0] == 204)
        check(ask(node, "DELETE", "/buckets/jobs/own/a?epoch=%d" % epoch)[0] == 204)
        refused(node, "PUT", fenced, 409, "fenced", "2")
        check(node.http("PUT", "/buckets/jobs/kv/a", b"3")[0] == 201)


def test_commands_in_a_directory():
    with Node() as node:
        make_directory(node)
        epoch = ask(node, "POST", "/buckets/jobs/own/a?ttl_ms=60000")[1]["epoch"]

        def txn(*command, bucket="jobs"):
            status, answer = ask(node, "POST", "/buckets/%s/txn" % bucket, {"then": [command]})
            return answer["answers"][0] if status == 200 else (status, answer["error"]["code"])

        check(txn("FENCE", epoch, "SET", "a", "1") == "OK")
        check(txn("FENCE", epoch - 16, "SET", "a", "2") == (409, "fenced"))
        check(txn("SET", "a", "2") == (409, "owned"))
        check(txn("KEYS", "*") == (400, "not_in_mode"))
        check(txn("FENCE", epoch, "GET", "a") == "1")
        check(txn("FENCE", epoch, "GET", "a", bucket="0") == (400, "not_in_mode"))


def test_a_directory_can_be_seen():
    with Node() as node:
        make_directory(node, protocol="arvy")
        seen = ask(node, "GET", "/directory/jobs/a")[1]
        check((seen["state"], seen["epoch"], seen["owner"], seen["vertices"]) == ("unused", 0, None, []), seen)
        epoch = ask(node, "POST", "/buckets/jobs/own/a?ttl_ms=60000")[1]["epoch"]
        seen = ask(node, "GET", "/directory/jobs/a")[1]
        check(list(seen) == ["key", "bucket", "protocol", "policy", "tree", "state", "epoch", "ttl_ms", "owner", "queue", "missing",
                             "repairs", "repairing", "vertices", "history"], seen)
        check((seen["key"], seen["bucket"], seen["protocol"], seen["state"]) == ("a", "jobs", "arvy", "held"), seen)
        check(seen["epoch"] == epoch and 0 < seen["ttl_ms"] <= 60000 and seen["queue"] == [], seen)
        check((seen["repairs"], seen["repairing"]) == (0, False), seen)
        vertex, = seen["vertices"]
        check(vertex["role"] == "owner" and vertex["held"] and vertex["answered"] and vertex["grants"] == 1, vertex)
        check(vertex["link"] == vertex["group"] and vertex["machine"] == seen["owner"], vertex)
        owner, = seen["history"]["owners"]
        check((owner["epoch"], owner["group"]) == (epoch, vertex["group"]), owner)
        check(ask(node, "DELETE", "/buckets/jobs/own/a?epoch=%d" % epoch)[0] == 204)
        seen = ask(node, "GET", "/directory/jobs/a")[1]
        check((seen["state"], seen["epoch"], seen["ttl_ms"]) == ("free", 0, 0), seen)


def test_the_newest_that_has_happened_is_shown():
    with Node() as node:
        make_directory(node)
        client = node.client()
        client.must("SELECT", "jobs")
        for _ in range(300):
            epoch = client.must("OWN", "a")
            client.must("OWN.RELEASE", "a")
        owners = ask(node, "GET", "/directory/jobs/a")[1]["history"]["owners"]
        check((len(owners), owners[-1]["epoch"]) == (256, epoch), len(owners), owners[-1], epoch)


def test_the_keys_in_use_are_listed():
    def listed(node, query="", **options):
        status, page = ask(node, "GET", "/buckets/jobs/own" + query, **options)
        check(status == 200 and all(list(entry) == ["key"] for entry in page["entries"]), status, page)
        return [entry["key"] for entry in page["entries"]], page["cursor"]

    for count in (1, 2):
        with Cluster(count, ranges=4) as cluster:
            first, last = cluster[0], cluster[-1]
            make_directory(first)
            client = last.enter("jobs")
            check(listed(last) == ([], None))
            client.must("OWN", "held", "TTL", 600000)
            client.must_all([("SET", key, "v") for key in ("a1", "a2", "{tag}x", "{tag}y")])
            check(listed(first) == (["a1", "a2", "held", "tag"], None), "each once, also one without a value:", listed(first))
            keys, cursor = listed(last, "?prefix=a&limit=1")
            check(keys == ["a1"] and listed(last, "?prefix=a&cursor=" + cursor) == (["a2"], None), keys)
            refused(first, "GET", "/buckets/0/own", 400, "not_in_mode")
            client.must("ACL", "SETUSER", "u", "on", ">secret", "+scan", "+own.info", "~a2", "~h*")
            check(listed(first, headers={"Authorization": "Bearer u:secret"}) == (["a2", "held"], None), "only the user's own")


def test_other_sites_and_strangers_are_refused():
    with Node() as node:
        make_directory(node)
        foreign = {"Origin": "http://elsewhere.example"}
        for method, path in (("PUT", "/buckets/b"), ("DELETE", "/buckets/jobs"), ("POST", "/buckets/jobs/own/a")):
            check(node.http(method, path, None, foreign)[0] == 403, method, path)


def test_a_right_goes_from_node_to_node():
    with Cluster(3) as cluster:
        make_directory(cluster[0], protocol="ivy")
        own = "/buckets/jobs/own/a"
        epochs = []
        for node in list(cluster) * 2:
            status, answer = ask(node, "POST", own + "?ttl_ms=60000&wait_ms=20000")
            check(status == 200, status, answer)
            epochs.append(answer["epoch"])
            for other in cluster:
                check(ask(other, "GET", own + "?epoch=%d" % epochs[-1]) == (200, {"held": True}))
            check(ask(cluster[0], "DELETE", own + "?epoch=%d" % epochs[-1])[0] == 204)
        check(epochs == sorted(set(epochs)), epochs)
        # each node uses a vertex of its own, which it is to lead; they have come in this order
        for node, vertex in zip(cluster, ask(cluster[0], "GET", "/directory/jobs/a")[1]["vertices"]):
            eventually(lambda: node.run("leader", "transfer", node.name, "--range", vertex["group"]).code == 0)
        held = ask(cluster[0], "POST", own + "?ttl_ms=60000")[1]["epoch"]
        waiters = []
        for node in (cluster[2], cluster[1]):
            waiters.append(Waiter(node, own + "?wait_ms=60000&ttl_ms=60000"))
            eventually(lambda: len(queue_of(cluster[0])) == len(waiters), what="it waits")
        seen = ask(cluster[1], "GET", "/directory/jobs/a")[1]
        check(seen["owner"] == cluster[0].name and seen["queue"] == [cluster[2].name, cluster[1].name], seen)
        check(len(seen["vertices"]) == 3 and len(seen["history"]["moves"]) > 0, seen)
        check(sorted(vertex["role"] for vertex in seen["vertices"]) == ["owner", "waiter", "waiter"], seen)
        check(ask(cluster[1], "DELETE", own + "?epoch=%d" % held)[0] == 204)
        status, answer = waiters[0].result()
        check(status == 200 and waiters[1].thread.is_alive(), status, answer)
        refused(cluster[1], "DELETE", "/buckets/jobs", 409, "owned")
        check(ask(cluster[0], "DELETE", own + "?epoch=%d" % answer["epoch"])[0] == 204)
        status, answer = waiters[1].result()
        check(ask(cluster[0], "DELETE", own + "?epoch=%d" % answer["epoch"])[0] == 204)
        check(ask(cluster[2], "DELETE", "/buckets/jobs") == (204, None))
        eventually(lambda: ask(cluster[0], "GET", "/buckets") == (200, {"buckets": []}))


main()
