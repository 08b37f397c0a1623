#!/usr/bin/env python3
"""A restore leaves every collection whole or absent, whatever is removed meanwhile and whichever request comes again;
`verify` and the scrub find collections that are not whole, and nothing else."""

import http.server
import json
import os
import random
import re
import struct
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, check, eventually, labels, main, run, take_seed, temp_folder  # noqa: E402

TEST_LABELS = ["spread"]

ARGS = ["--ranges", "2", "--memory", "16MiB"]
KEEPS_ORPHANS = [*ARGS, "--scrub", "no"]  # the leader deletes the pages that the scrub finds
FAR = 4102444800000
PARTS, LARGE = 2048, 0x80
READS = {"hash": ("HGETALL",), "set": ("SMEMBERS",), "list": ("LRANGE", 0, -1), "zset": ("ZRANGE", 0, -1),
         "stream": ("XRANGE", "-", "+")}


def adding(key, kind, numbers):
    words = ["%050d" % number for number in numbers]
    if kind == "stream":
        return [("XADD", key, "*", "f", word) for word in words]
    command = {"hash": "HSET", "set": "SADD", "list": "RPUSH", "zset": "ZADD"}[kind]
    return [(command, key, *[each for word in words for each in ((1, word) if kind == "zset" else
                                                                 (word, 1) if kind == "hash" else (word,))])]


def fill(client):
    for kind in READS:
        client.must_all(adding(kind, kind, range(600)))
    client.must("HPEXPIREAT", "hash", FAR, "FIELDS", 1, "%050d" % 1)


def content(client):
    """Fails if a collection cannot be read."""
    return {kind: client.must(read[0], kind, *read[1:]) for kind, read in READS.items()}


def back_up(node):
    file = os.path.join(temp_folder(), "backup")
    check(run("backup", "--out", file, "--node", node.http_address).code == 0)
    return file


def metric(node, name):
    return sum(map(float, re.findall(r"\nduramen_%s(?:{.*})? (\S+)" % name, node.http("GET", "/metrics")[2].decode())))


def await_scrub(node):
    rounds = metric(node, "scrub_rounds_total")
    eventually(lambda: metric(node, "scrub_rounds_total") >= rounds + 2, what="a whole round of the scrub")


def await_garbage_collection(node):
    def entries():
        return json.loads(run("verify", "--json", back_up(node)).out)["backup"]["entries"]

    eventually(lambda: entries() < 30, what="all pages are gone")


def entries_of(body):
    """(bucket, flags, bytes) of each entry in the body of a request."""
    while body:
        _, key_size, value_size, flags, expires = struct.unpack_from("<HHIBB", body)
        head = 16 + 8 * expires
        yield int.from_bytes(body[head:head + 2], "big"), flags, body[:head + key_size + value_size]
        body = body[head + key_size + value_size:]


def record_restore():
    """The content of a node, and the requests by which `duramen restore` brings it to another."""
    requests = []
    with Node(args=ARGS) as source, Node(args=ARGS) as target:
        class Recorder(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def relay(self):
                request = (self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))))
                requests.append(request)
                status, _, answer = target.http(*request)
                self.send_response(status)
                self.send_header("Content-Length", str(len(answer)))
                self.end_headers()
                self.wfile.write(answer)

            do_GET = do_PUT = do_POST = relay

            def log_message(self, *_):
                pass

        fill(source.client())
        with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Recorder) as proxy:
            threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
            done = run("restore", "--in", back_up(source), "--node", "127.0.0.1:%d" % proxy.server_port)
            proxy.shutdown()
        check(done.code == 0 and "step=end" in requests[-1][1], done)
        # without the lock, as the commands of older releases send them
        return content(source.client()), [(method, path.replace("&lock=yes", ""), body) for method, path, body in requests
                                          if path.startswith("/restore/") and not re.search("step=(look|evicts|versions)", path)]


def send(node, requests):
    for request in requests:
        status, _, answer = node.http(*request)
        check(status == 200, request[:2], answer)


def has_headers(request):
    return any(flags & LARGE for _, flags, _ in entries_of(request[2]))


def stop_and_verify(node):
    check(node.term() == 0)
    return run("verify", node.data)


def test_requests_that_come_again_bring_back_no_part_of_a_removed_collection():
    def evict(client):
        client.must("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-lru")
        eventually(lambda: client.must("DBSIZE") == 0, what="eviction")
        client.must("CONFIG", "SET", "maxmemory", 0)

    def expire(client):
        client.must_all([("PEXPIRE", kind, 1) for kind in READS])
        eventually(lambda: client.must("DBSIZE") == 0, what="expiry")

    def expire_fields(client):
        client.must("HPEXPIRE", "hash", 1, "FIELDS", 400, *["%050d" % number for number in range(400)])
        eventually(lambda: client.must("HLEN", "hash") == 200, what="expiry of fields")

    expected, requests = record_restore()
    puts = [each for each in requests[1:-1] if "check" not in each[1]]
    for remove in (evict, expire, expire_fields):
        with Node(args=ARGS) as node:
            client = node.client()
            send(node, requests[:-1])
            check(content(client) == expected)
            remove(client)
            left = content(client)
            send(node, filter(has_headers, puts))
            if remove != expire_fields:
                await_garbage_collection(node)
            send(node, filter(has_headers, puts))
            check(content(client) == left, remove.__name__)
            send(node, requests[1:])
            check(content(client) == left, remove.__name__)
            verified = stop_and_verify(node)
            check(verified.code == 0, remove.__name__, verified)


def test_a_restore_that_starts_over_after_all_was_removed_is_whole():
    expected, requests = record_restore()
    with Node(args=ARGS) as node:
        send(node, requests[:-1])
        node.client().must("DEL", *READS)
        await_garbage_collection(node)
        send(node, requests)
        check(content(node.client()) == expected)


def test_a_restore_into_a_bucket_that_evicts():
    def restore(file, target):
        target.client().must("FLUSHALL")
        target.client().must("CONFIG", "SET", "maxmemory", "150kb", "maxmemory-policy", "allkeys-lru")
        done = run("restore", "--in", file, "--node", target.http_address, "--allow-eviction")
        check(done.code == 0, done)
        return done

    with Node(args=ARGS) as source, Node(args=ARGS) as target:
        client = source.client()
        fill(client)
        client.must_all([("SET", number, "x" * 100) for number in range(3000)])
        expected = content(client)
        file = back_up(source)
        # eviction runs in the background, so a fast restore may end before it begins
        eventually(lambda: "evicted" in restore(file, target).err, what="a restore meets eviction")
        check(all(found in (expected[kind], []) for kind, found in content(target.client()).items()))
        check(run("verify", back_up(target)).code == 0)

        # the quota of the backup replaces the smaller one, which must evict nothing before that
        client.must("CONFIG", "SET", "maxmemory", "100mb")
        restore(back_up(source), target)
        check(content(target.client()) == expected and target.client().must("DBSIZE") == 3005)


def test_a_missing_page_is_found_everywhere():
    _, requests = record_restore()
    method, path, body = next(each for each in requests if each[2])
    entries = list(entries_of(body))
    lost = [each for each in entries if each[0] == PARTS][-1]
    with Node(args=ARGS) as node, Node(args=ARGS) as other:
        send(node, [requests[0], (method, path, b"".join(each[2] for each in entries if each is not lost))])
        check(run("verify", back_up(node)).code == 0, "pages without a header are normal during a restore")
        check(stop_and_verify(node).code == 0)
        node.start()
        await_scrub(node)
        check(metric(node, "orphaned_pages") == 0)

        send(node, [each for each in requests if has_headers(each)] + requests[-1:])
        file = back_up(node)
        verified = stop_and_verify(node)
        keys = re.findall(r'bucket 0, key "(\w+)": a page of the collection is missing', verified.err)
        check(verified.code == 3 and len(keys) == 1, verified)
        for words in (("verify", file), ("restore", "--in", file, "--data", os.path.join(temp_folder(), "data")),
                      ("restore", "--in", file, "--node", other.http_address)):
            done = run(*words)
            check(done.code == 3 and '"%s"' % keys[0] in done.err, done)
        check(other.client().must("DBSIZE") == len(READS))
        other.client().must("SET", keys[0], "sound")
        done = run("restore", "--in", file, "--node", other.http_address, "--bucket", 0, "--replace")
        check(done.code == 1 and other.client().cmd("GET", keys[0]) == b"sound", done)

        node.start()
        await_scrub(node)
        check(metric(node, "broken_collections") == 1 and node.stderr().count("key=%s " % keys[0]) == 1, node.stderr())
        eventually(lambda: "broken collections" in run("status", "--node", node.http_address).out, what="the verdict")
        node.client().must("DEL", keys[0])
        node.term()
        node.start()
        eventually(lambda: run("status", "--node", node.http_address).code == 0, what="the verdict")
        await_scrub(node)
        check(metric(node, "broken_collections") == 0)


def test_a_missing_page_is_found_under_the_staged_numbers():
    _, requests = record_restore()
    method, path, body = next(each for each in requests if each[2])
    entries = list(entries_of(body))
    lost = [each for each in entries if each[0] == PARTS][-1]
    with Node(args=ARGS) as node:
        node.client().must("BUCKET", "SET", 0, "TOGETHER")
        send(node, [requests[0], (method, path, b"".join(each[2] for each in entries if each is not lost)),
                    *filter(has_headers, requests), requests[-1]])
        client = node.client()
        client.must("SELECT", 1)
        fill(client)  # these come first in the store
        eventually(lambda: run("verify", back_up(node)).code == 3, what="the end of the regrouping")
        for verified in (run("verify", back_up(node)), stop_and_verify(node)):
            found = re.findall(r'bucket (\d+), key "\w+": a page of the collection is missing', verified.err)
            check(verified.code == 3 and found == ["0"], verified)
        node.start()
        await_scrub(node)
        check(metric(node, "broken_collections") == 1 and "bucket=0 key=" in node.stderr(), node.stderr())


def test_orphaned_pages_are_found():
    _, requests = record_restore()
    with Node(args=KEEPS_ORPHANS) as node:
        data = next(each for each in requests if each[2])
        send(node, [requests[0], data, requests[-1]])
        pages = sum(bucket == PARTS for bucket, _, _ in entries_of(data[2]))
        for verified in (run("verify", back_up(node)), stop_and_verify(node)):
            found = sum(map(int, re.findall(r"bucket 0: (\d+) orphaned pages", verified.err)))
            check(verified.code == 3 and found == pages > 0, pages, verified)
        node.start().client().must("CONFIG", "SET", "scrub", "yes")
        await_scrub(node)
        check(metric(node, "orphaned_pages") == pages and "orphaned" in node.stderr())


def page_count(node):
    return json.loads(node.http("GET", "/status")[2])["collections"]["parts"]


def test_orphaned_pages_are_deleted_but_not_those_of_a_running_restore():
    expected, requests = record_restore()
    pages = next(each for each in requests if each[2])
    with Node(args=ARGS) as node:
        send(node, [requests[0], pages])
        node.term()
        await_scrub(node.start())
        send(node, [*filter(has_headers, requests), requests[-1]])
        check(content(node.client()) == expected)
    with Node(args=KEEPS_ORPHANS) as node:
        send(node, [requests[0], pages, requests[-1]])
        orphaned = sum(bucket == PARTS for bucket, _, _ in entries_of(pages[2]))
        fill(node.client())
        live, expected = page_count(node) - orphaned, content(node.client())
        node.term()
        node.start().client().must("CONFIG", "SET", "scrub", "yes")
        eventually(lambda: page_count(node) == live, what="the deletion of %d pages" % orphaned)
        check(content(node.client()) == expected and stop_and_verify(node).code == 0)


@labels("long")
def test_orphaned_pages_are_deleted_in_a_busy_cluster():
    """The scrub reads a range for seconds, and so misses collections that are renamed from its end to its start."""
    _, requests = record_restore()
    with Cluster(3, args=["--memory", "16MiB"], ranges=2) as cluster:
        client, filler = cluster.client(), os.urandom(100000)
        send(cluster[0], [requests[0], next(each for each in requests if each[2]), requests[-1]])
        eventually(lambda: page_count(cluster[0]) > 0)
        names = [["{t}%s%d" % (end, number) for end in "az"] for number in range(40)]
        client.must_all([("SET", "{t}m%d" % number, filler) for number in range(120)])
        for pair in names:
            client.must_all(adding(pair[0], "hash", range(600)))
        rounds = min(metric(node, "scrub_rounds_total") for node in cluster)
        chance = random.Random(take_seed())

        def churn():
            pair = chance.choice(names)
            client.must_all([("RENAME", *pair), *[("SET", "{t}m0", filler)] * 5])
            pair.reverse()
            return min(metric(node, "scrub_rounds_total") for node in cluster) >= rounds + 8

        eventually(churn, 300, "eight rounds of the scrub")
        check(all(len(client.must("HGETALL", pair[0])) == 1200 for pair in names))
        check(run("verify", back_up(cluster[0])).code == 0)
        client.must("DEL", *[pair[0] for pair in names])
        eventually(lambda: not any(page_count(node) for node in cluster), what="no page is left")


@labels("long")
def test_no_alarm_while_collections_change():
    """With little memory checkpoints are frequent, so the scrub and kill -9 meet ranges that are half written."""
    chance = random.Random(take_seed())
    with Node(args=ARGS) as node:
        for _ in range(int(os.environ.get("ROUNDS", 3))):
            client = node.client()
            for _ in range(150):
                kind = chance.choice(list(READS))
                key, other = ("{%s}%d" % (kind, chance.randrange(3)) for _ in range(2))
                first = chance.randrange(5000)
                client.pipeline(adding(key, kind, range(first, first + (200 if kind == "stream" else 1500))) + [
                    chance.choice([("DEL", other), ("RENAME", other, key + "x"), ("LTRIM", other, 900, -900),
                                   ("XTRIM", other, "MAXLEN", 5), ("ZPOPMIN", other, 700), ("PEXPIRE", other, 20)]),
                    ("SET", "filler", "x" * 200000)])
            check(run("verify", back_up(node)).code == 0)
            check(metric(node, "broken_collections") == metric(node, "orphaned_pages") == 0, node.stderr())
            check("orphaned" not in node.stderr() and "broken" not in node.stderr(), node.stderr())
            node.kill9()
            verified = run("verify", node.data)
            check(verified.code == 0, verified)
            node.start()


main()
