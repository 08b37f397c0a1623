#!/usr/bin/env python3
"""Backups, restores, `verify` and the scrub take the live keys of a bucket and not its staging area, at any step of a
regrouping. A restore carries the layouts over."""

import http.server
import json
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, check, eventually, key_of_range, main, temp_folder  # noqa: E402
from lib import Client, Node, Result, labels, run  # noqa: E402
from released import V0_7, released  # noqa: E402

TEST_LABELS = ["spread"]

ARGS = ["--ranges", "4"]
FAR = 4102444800000
READS = {"string": ("GET",), "list": ("LRANGE", 0, -1), "hash": ("HGETALL",), "zset": ("ZRANGE", 0, -1, "WITHSCORES")}
A, B = key_of_range(1, 4), key_of_range(3, 4)


def info(client: Client, bucket: object = 0) -> dict[str, Any]:
    reply = client.must("BUCKET", "INFO", bucket)
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


def layout(client: Client, bucket: object = 0) -> tuple[str, bool]:
    """What was asked for, and whether the bucket is together once no regrouping runs."""
    eventually(lambda: info(client, bucket)["regrouping"] == 0, what="the end of the regrouping")
    return info(client, bucket)["layout"].decode(), "together" in info(client, bucket)


def set_layout(client: Client, wish: str, bucket: object = 0) -> None:
    eventually(lambda: client.cmd("BUCKET", "SET", bucket, wish) == "OK")
    layout(client, bucket)


def fill(client: Client, items: int = 600) -> None:
    client.must_all([("SET", f"string {i}", i) for i in range(200)])
    for name in "abcd":
        words = [f"{i:0200}" for i in range(items)]
        client.must("RPUSH", f"list {name}", *words)
        client.must("HSET", f"hash {name}", *[word for each in words[:300] for word in (each, 1)])
        client.must("HPEXPIREAT", f"hash {name}", FAR, "FIELDS", 1, words[0])
        client.must("ZADD", f"zset {name}", 1, "small")


def contents(client: Client, bucket: object = 0) -> dict[bytes, Any]:
    client.must("SELECT", bucket)
    found = {}
    for key in client.must("KEYS", "*"):
        kind = client.must("TYPE", key)
        value = client.must(READS[kind][0], key, *READS[kind][1:])
        found[key] = (sorted(value), client.must("HPEXPIRETIME", key, "FIELDS", 1, "0" * 200)) if kind == "hash" else value
    return found


def succeed(*words: object) -> str:
    done = run(*words)
    check(done.code == 0, words, done)
    return str(done.out)


def back_up(node: Node, *flags: str) -> str:
    file = os.path.join(temp_folder(), "backup")
    succeed("backup", "--out", file, "--node", node.http_address, *flags)
    return file


def verified(file: str) -> dict[str, Any]:
    return dict(json.loads(succeed("verify", "--json", file))["backup"])


def format_of(file: str) -> int:
    with open(file, "rb") as opened:
        return opened.read(9)[8]


def restored_folder(file: str) -> str:
    folder = os.path.join(temp_folder(), "data")
    succeed("restore", "--in", file, "--data", folder)
    succeed("verify", folder)
    return folder


def metric(node: Node, name: str) -> float:
    lines = node.http("GET", "/metrics")[2].decode().splitlines()
    values = [float(line.split()[-1]) for line in lines if line.startswith(f"duramen_{name}")]
    check(values, name)
    return sum(values)


def await_scrub(node: Node) -> None:
    back_up(node)  # the scrub reads the last checkpoint
    rounds = metric(node, "scrub_rounds_total")
    eventually(lambda: metric(node, "scrub_rounds_total") >= rounds + 2, what="a whole round of the scrub")


def check_restores(file: str, expected: dict[bytes, Any], wanted: tuple[str, bool]) -> None:
    """Into a folder, and into a running node with more ranges. Both end with the layout, and with one copy."""
    check(verified(file)["keys"] == len(expected), verified(file))
    with Node(data=restored_folder(file)) as node, Node(args=["--ranges", "8"]) as target:
        check(f"{len(expected)} keys" in succeed("restore", "--in", file, "--node", target.http_address))
        succeed("move", "resume", "--node", node.http_address)
        succeed("move", "limit", "default", "--node", node.http_address)
        for each in (node, target):
            client = each.client()
            check(layout(client) == wanted and contents(client) == expected, layout(client))
            verified(back_up(each))
            client.must("DEL", *expected)
            eventually(lambda each=each: verified(back_up(each))["entries"] < 60, what="the removal of all copies")


def test_after_a_regrouping() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        fill(client)
        for wish, together in (("TOGETHER", True), ("SPREAD", False)):
            set_layout(client, wish)
            client.must("SET", wish, 1)
            check_restores(back_up(node), contents(client), (wish.lower(), together))


def stop_half_way(node: Node, wish: str, bucket: object = 0) -> None:
    """Leaves headers in the staging area whose pages have not all come."""
    before = verified(back_up(node))["entries"]
    succeed("move", "limit", "64KiB", "--node", node.http_address)
    node.client().must("BUCKET", "SET", bucket, wish)
    eventually(lambda: verified(back_up(node))["entries"] > before + 50, what="the first copies")
    succeed("move", "pause", "--node", node.http_address)
    check(info(node.client(), bucket)["regrouping"] == 1)


@labels("long")
def test_during_a_regrouping() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        fill(client, 4000)
        for wish, together in (("TOGETHER", True), ("SPREAD", False)):
            stop_half_way(node, wish)
            check_restores(back_up(node), contents(client), (wish.lower(), together))
            await_scrub(node)
            check(metric(node, "broken_collections") == metric(node, "orphaned_pages") == 0)
            check(node.term() == 0)
            succeed("verify", node.data)
            node.start()
            client = node.client()
            succeed("move", "limit", "default", "--node", node.http_address)
            succeed("move", "resume", "--node", node.http_address)
            layout(client)
            eventually(lambda: verified(back_up(node))["entries"] < 1.5 * metric(node, "collection_parts") + 300)


def switch(client: Client) -> str:
    """Regroups bucket 0, and returns right after the switch."""
    wish = "SPREAD" if "together" in info(client) else "TOGETHER"
    client.must("BUCKET", "SET", 0, wish)
    while info(client)["regrouping"] == 1:
        pass
    return wish


@labels("long")
def test_between_the_switch_and_the_removal_of_the_old_keys() -> None:
    file = os.path.join(temp_folder(), "backup")
    with Node(args=ARGS) as node:
        client = node.client()
        fill(client)
        entries = verified(back_up(node))["entries"]

        def has_both_copies(wanted: str) -> bool:
            wish = switch(client)
            client.must("INCR", "string 0")  # the old copy differs from now on
            with open(file, "wb") as out:
                out.write(node.http("GET", "/backup")[2])
            return wish == wanted and verified(file)["entries"] > 1.9 * entries

        for wish, together in (("TOGETHER", True), ("SPREAD", False)):
            eventually(lambda wish=wish: has_both_copies(wish), what="a backup before the removal")
            check_restores(file, contents(client), (wish.lower(), together))


@labels("long")
def test_a_cluster_gets_the_layouts_of_the_backup() -> None:
    wanted = {0: ("auto", True), 1: ("auto", True), 2: ("spread", False), 3: ("together", True), 4: ("auto", False),
              5: ("together", True), "queue": ("auto", True)}
    with Cluster(3, ranges=4) as source, Cluster(3, ranges=8, args=("--gather-limit", "0")) as target:
        client = source.client(0)
        for bucket in wanted:
            client.must("SELECT", bucket)
            fill(client, 100)
            if wanted[bucket] == ("auto", True):
                eventually(lambda: client.cmd("MSETNX", A, 1, B, 2) == 1, what="a gather")
        set_layout(client, "SPREAD", 2)
        set_layout(client, "TOGETHER", 3)
        expected = {bucket: contents(client, bucket) for bucket in wanted}
        file = back_up(source[1])

        client = target.client(0)
        for bucket, wishes in {0: ["SPREAD"], 1: ["TOGETHER"], 2: ["TOGETHER"], 3: ["TOGETHER", "SPREAD"], 5: ["TOGETHER"]}.items():
            for wish in wishes:
                set_layout(client, wish, bucket)
        succeed("restore", "--in", file, "--node", target[2].http_address)
        check({bucket: layout(client, bucket) for bucket in wanted} == wanted)
        check({bucket: contents(client, bucket) for bucket in wanted} == expected)
        client.must("RENAME", A, B)
        client.must("SELECT", 0)
        check(client.must("COPY", "list a", "copy", "DB", 1) == 1)
        verified(back_up(target[0]))


def test_a_regrouping_waits_for_the_restore_of_its_bucket() -> None:
    with Node(args=ARGS) as node:
        client = node.client()

        def step(method: str, query: str, body: bytes | None = None) -> int:
            return int(node.http(method, f"/restore/aa?{query}", body)[0])

        check(step("POST", "step=begin") == 200)
        check(step("PUT", "done=0&bucket=0&key=k", b"v") == 200)
        check(step("PUT", "done=0&bucket=2&key=k", b"v") == 200)
        check(step("PUT", "done=0&bucket=2048&key=" + "%01" * 24, b"a page") == 200)
        for query in ("layout=auto", "bucket=1", "bucket=1&layout=near", "bucket=1&layout=auto&slot=16384"):
            check(step("POST", f"step=layout&{query}") == 400, query)
        set_layout(client, "TOGETHER", 2)
        client.must("BUCKET", "SET", 2, "SPREAD")
        client.must("BUCKET", "SET", 0, "TOGETHER")
        time.sleep(0.3)
        check(info(client)["regrouping"] == info(client, 2)["regrouping"] == 1)
        check(step("POST", "step=end&done=1") == 200)
        check(layout(client) == ("together", True) and client.must("GET", "k") == b"v")
        check(layout(client, 2) == ("spread", False))


def restore_with(file: str, target: Node, before: Callable[[str, str], None]) -> Result:
    """Calls before() with the method and path of each request, which it then passes on."""
    lock = threading.Lock()

    class Relay(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def relay(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with lock:
                before(self.command, self.path)
                status, _, answer = target.http(self.command, self.path, body)
            self.send_response(status)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        do_GET = do_PUT = do_POST = relay

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        done: Result = run("restore", "--in", file, "--node", f"127.0.0.1:{proxy.server_port}")
        proxy.shutdown()
    return done


@labels("long")
def test_a_bucket_that_is_spread_before_its_keys_come() -> None:
    with Node(args=ARGS) as source, Node(args=ARGS) as target:
        fill(source.client())
        set_layout(source.client(), "TOGETHER")
        file, client = back_up(source), target.client()

        def spread(method: str, _: str) -> None:
            if method == "PUT":
                set_layout(client, "SPREAD")

        done = restore_with(file, target, spread)
        check(done.code == 1 and "bucket 0 is spread here" in done.err and "run the same command again" in done.err, done)
        check(client.cmd("SET", "early", 1).word == "LOADING")
        succeed("restore", "--in", file, "--node", target.http_address)
        check(layout(client) == ("together", True) and contents(client) == contents(source.client()))
        verified(back_up(target))


@labels("long")
def test_a_gather_that_begins_during_a_restore_takes_all_along() -> None:
    with Node(args=ARGS) as source, Node(args=ARGS) as target:
        fill(source.client())
        file, client = back_up(source), target.client()

        def gather(_: str, path: str) -> None:
            if "check=yes" in path:
                client.must("BUCKET", "SET", 0, "TOGETHER")
            time.sleep(0.1)  # for the copy to catch up

        check(restore_with(file, target, gather).code == 0)
        check(layout(client) == ("together", True) and contents(client) == contents(source.client()))
        check(metric(target, "collection_chores") == metric(source, "collection_chores") == 4, "the expiry of fields is lost")


@labels("long")
def test_a_bucket_that_is_dropped_half_way_leaves_no_damage() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        for _ in range(3):  # the two removals have timers of their own
            client.must("SELECT", "queue")
            fill(client, 4000)
            succeed("move", "limit", "default", "--node", node.http_address)
            succeed("move", "resume", "--node", node.http_address)
            set_layout(client, "TOGETHER", "queue")
            time.sleep(0.2)
            stop_half_way(node, "SPREAD", "queue")
            client.must("SELECT", 0)
            client.must("BUCKET", "DROP", "queue")
            eventually(lambda: verified(back_up(node))["entries"] < 60, what="the removal of both copies")


@labels("long")
def test_older_programs_get_no_newer_streams() -> None:
    program = released(V0_7)
    with Node(args=ARGS) as node:
        client = node.client()
        fill(client)
        set_layout(client, "TOGETHER")
        plain, expected = back_up(node), contents(client)
        client.must("XADD", "stream", "IDMP", "producer", "iid", "*", "f", 1)
        file = back_up(node)
    with Cluster(0, ranges=4, settle=False) as cluster:
        older = cluster.add(start=False)
        older.program = program
        older.start()
        cluster.add()
        cluster.settle()
        for each in cluster:
            done = run("restore", "--in", file, "--node", each.http_address)
            check(done.code == 1 and "upgrade" in done.err and each.client().must("DBSIZE") == 0, done)
        succeed("restore", "--in", plain, "--node", cluster[1].http_address)
        check(contents(older.client()) == expected)


@labels("long")
def test_the_marks_of_a_single_node_go_along() -> None:
    with Node(args=ARGS) as node:
        client = node.client()
        for bucket in (0, "queue", 1):
            client.must("SELECT", bucket)
            client.must("MSET" if bucket == 1 else "MSETNX", A, 1, B, 2)
        time.sleep(0.1)
        file = back_up(node)
    check(format_of(file) == 4)
    with Cluster(0, ranges=4, settle=False) as grown, Cluster(2, ranges=4) as target:
        grown.add(data=restored_folder(file))
        grown.add()
        succeed("move", "pause", "--node", target[0].http_address)
        succeed("restore", "--in", file, "--node", target[0].http_address)
        for cluster in (grown, target):
            check([layout(cluster.client(0), bucket)[1] for bucket in (0, "queue", 1)] == [True, True, False])


@labels("long")
def test_only_the_backup_of_an_older_single_node_is_gathered() -> None:
    program = released(V0_7)
    for count in (1, 3):
        with Cluster(0, ranges=4, settle=False) as source:
            for _ in range(count):
                node = source.add(start=False)
                node.program = program
                node.start()
            source.settle()
            fill(source.client(0), 100)
            file = back_up(source[0])
        with Node(data=restored_folder(file), start=False) as older:
            older.program = program
            older.start()
            check(older.client().must("DBSIZE") == 212)
        with Cluster(0, ranges=4, settle=False) as grown:
            grown.add(data=restored_folder(file))
            grown.add()
            check(layout(grown.client(0)) == ("auto", count == 1), count)


@labels("long")
def test_only_a_backup_with_a_layout_has_format_7() -> None:
    for wish in ("SPREAD", "TOGETHER"):
        with Node(args=ARGS) as node:
            node.client().must("BUCKET", "CREATE", "queue", "MODE", "leader", "TOGETHER")
            check(format_of(back_up(node)) == 5)
            set_layout(node.client(), wish)
            file = back_up(node)
        with open(os.path.join(restored_folder(file), "identity")) as identity:
            check(format_of(file) == 7 and "format 6\n" in identity.read())


@labels("long")
def test_a_stream_needs_format_7() -> None:
    """It may have released entries or idempotent ids, which 0.7.0 would misread."""
    with Node(args=["--ranges", "1"]) as node:
        for command, wanted in ((("SADD", "set", 1), 5), (("XADD", "stream", "*", "f", 1), 7), (("SADD", "set", 2), 7)):
            node.client().must(*command)
            check(format_of(back_up(node)) == wanted, command)


@labels("long")
def test_a_sorted_set_with_stale_members_needs_format_7() -> None:
    """0.7.0 would find the members of a range that was removed."""
    with Node(args=["--ranges", "1"]) as node:
        node.client().must("ZADD", "z", *(word for i in range(20000) for word in (i, i)))
        for last, wanted in ((100, 5), (-2, 7)):
            node.client().must("ZREMRANGEBYRANK", "z", 0, last)
            check(format_of(back_up(node)) == wanted, last)


@labels("long")
def test_a_regrouping_is_no_sharp_drop() -> None:
    with Node(args=ARGS) as node:
        client, folder = node.client(), temp_folder()

        def kept() -> list[str]:
            return list(json.loads(succeed("backup", "--node", node.http_address, "--json", "--dir", folder, "--keep", 1)).get("kept", []))

        fill(client)
        check(kept() == [])
        set_layout(client, "TOGETHER")
        time.sleep(0.3)
        check(kept() == [] and kept() == [])
        client.must("FLUSHDB")
        check(len(kept()) == 1)


@labels("long")
def test_a_leader_too_waits_with_a_local_backup_until_its_range_knows_of_the_switch() -> None:
    """It may have been deposed before the copies came. A range notes the switch when it removes the old keys."""
    file = os.path.join(temp_folder(), "backup")
    with Node(args=ARGS) as node:
        client = node.client()
        fill(client)
        entries = verified(back_up(node))["entries"]
        for _ in range(4):
            switch(client)
            with open(file, "wb") as out:
                out.write(node.http("GET", "/backup?consistency=local")[2])
            check(verified(file)["entries"] < 1.1 * entries and verified(file)["keys"] == 212)


@labels("long")
def test_a_local_backup_does_not_mix_two_layouts() -> None:
    file = os.path.join(temp_folder(), "backup")
    with Cluster(3, ranges=4) as cluster:
        client = cluster.client(0)
        fill(client, 100)
        set_layout(client, "TOGETHER")
        expected = contents(client)

        def is_refused() -> bool:
            switch(client)
            for node in (cluster[1], cluster[2]):
                node.freeze()
            done = run("backup", "--local", "--out", file, "--node", cluster[0].http_address)
            check(done.code == 0 or "layout change" in done.err, done)
            with ThreadPoolExecutor() as pool:
                waiting = pool.submit(back_up, cluster[0], "--local")
                time.sleep(5 if done.code != 0 else 0)
                for node in (cluster[1], cluster[2]):
                    node.thaw()
            for each in [waiting.result(), *[file] * (done.code == 0)]:
                with Node(data=restored_folder(each)) as restored:
                    check(contents(restored.client()) == expected)
            cluster.wait_writable(cluster[0])
            return bool(done.code != 0)

        check(any(is_refused() for _ in range(30)), "the old keys go within 0.1 s, so some attempt must come before")


if __name__ == "__main__":
    main()
