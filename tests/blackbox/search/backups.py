#!/usr/bin/env python3
"""Backups carry search indexes without a rebuild, and `verify` compares them with their documents."""

import contextlib
import http.server
import os
import re
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator

sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))  # or this script would hide the folder backups
from backups.backup_tools import TINY, must, restored, stamp  # noqa: E402
from cluster import Cluster  # noqa: E402
from lib import DURAMEN, Node, RespError, check, eventually, labels, main, run, temp_folder  # noqa: E402
from redis_peers import SMALL, Background, duramen, shipped  # noqa: E402
from released import V0_9, released  # noqa: E402
from search import shop  # noqa: E402

PARTS = 2048
TABLE_DOCUMENTS = 2


def back_up(node: Node) -> str:
    file = os.path.join(temp_folder(), "backup")
    duramen(node, "backup", "--out", file)
    return file


def fetch_for_0_9(node: Node) -> tuple[int, bytes]:
    status, _, body = node.http("GET", "/backup", headers={"User-Agent": "duramen/0.9.0 backup-format/8"})
    return status, body


def filled_backup(*further: tuple[object, ...]) -> tuple[str, list[list[bytes]]]:
    with Node(args=TINY) as node:
        client = node.client()
        shop.fill(client)
        client.must_all(list(further))
        return back_up(node), shop.results(client)


def table_of(bucket: int, key: bytes) -> int | None:
    """Returns None unless the entry is a record of an index."""
    return int.from_bytes(key[14:18], "big") if PARTS <= bucket % 16384 < PARTS + 1024 and key[2:8] == b"\xff" * 6 else None


@contextlib.contextmanager
def relay(node: Node, edit: Callable[[int, bytes, bytes], bytes], end_delay: float = 0) -> Iterator[str]:
    """Gives an address for `restore`. The node gets each entry as edit(bucket, key, entry) returns it."""
    class Relay(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def pass_on(self) -> None:
            body, kept = self.rfile.read(int(self.headers.get("Content-Length", 0))), b""
            while body and "step=" not in self.path.replace("step=check", ""):
                _, key_size, value_size, _, expires = struct.unpack_from("<HHIBB", body)
                head = 16 + 8 * expires
                entry, body = body[:head + key_size + value_size], body[head + key_size + value_size:]
                kept += edit(int.from_bytes(entry[head:head + 2], "big"), entry[head + 2:head + key_size], entry)
            time.sleep(end_delay * ("step=end" in self.path))
            status, _, answer = node.http(self.command, self.path, kept + body)
            self.send_response(status)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        do_GET = do_PUT = do_POST = do_DELETE = pass_on

        def log_message(self, *_: object) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Relay) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{proxy.server_port}"
        finally:
            proxy.shutdown()


def test_every_restore_carries_the_indexes() -> None:
    file, wanted = filled_backup()
    must("verify", file)
    folder = temp_folder() + "/data"
    must("restore", "--in", file, "--data", folder)
    check(must("verify", folder).err == "")
    with Node(data=folder, args=SMALL) as offline, Node(args=SMALL + ["--ranges", "4"]) as node:
        shop.check_carried(offline.client(), wanted)
        client = node.client()
        client.must(*"FT.CREATE own SCHEMA text TEXT".split())
        duramen(node, "restore", "--in", file)
        check(len(client.must("FT._LIST")) == 3, "the index from before the restore is gone")
        shop.check_carried(client, wanted)
        duramen(node, "restore", "--in", file, "--bucket", 0, "--as", "beside")
        for bucket in ("beside", 0):
            client.must("SELECT", bucket)
            shop.check_carried(client, wanted)
            shop.check_kept_up(client)
        shop.stop_and_verify(node)


@labels("long")
def test_a_bucket_is_replaced_in_another_slot() -> None:
    with Node(args=TINY) as source:
        client = source.client()
        client.must_all([("BUCKET", "CREATE", "shop", "MODE", "leader"), ("SELECT", "shop")])
        shop.fill(client, 3000)
        file, wanted = back_up(source), shop.results(client)
    with Cluster(3, ranges=8, args=SMALL) as cluster:
        admin = cluster.client(1)
        for name in ("first", "second", "shop"):
            admin.must("BUCKET", "CREATE", name, "MODE", "leader")
        client = cluster[2].enter("shop")
        client.must_all([shop.good(5000), ("BUCKET", "SET", "shop", "SPREAD")])
        replace = ("restore", "--in", file, "--bucket", "shop", "--replace")
        duramen(cluster[1], *replace, code=1, says="must not have the layout SPREAD")
        check(client.must("DBSIZE") == 1)
        client.must("BUCKET", "SET", "shop", "TOGETHER")
        before = shop.await_regrouping(client, "shop")
        client.must(*"FT.CREATE own SCHEMA text TEXT".split())
        duramen(cluster[1], *replace)
        check(shop.bucket_info(client, "shop")["range"] == before["range"] and len(client.must("FT._LIST")) == 3)
        for node in cluster:
            shop.check_carried(node.enter("shop"), wanted)
        shop.check_kept_up(client)
        client.must("FT.DROPINDEX", "notes", "DD")
        check(b"bucket shop has a search index" in fetch_for_0_9(cluster[0])[1])
        shop.stop_and_verify(*cluster)


@labels("long")
def test_keys_expire_before_and_during_a_restore() -> None:
    for flags in ((), ("--bucket", 0, "--replace")):
        begun = time.time()
        file, _ = filled_backup(*[("PEXPIRE", f"good:{i}", 2000 + 25 * (i - 100)) for i in range(100, 300)],
                                *[("HPEXPIRE", f"good:{i}", 2000 + 25 * (i - 300), "FIELDS", 1, "text") for i in range(300, 500)])

        def delay(bucket: int, key: bytes, entry: bytes) -> bytes:
            time.sleep(0.001)
            return entry

        with Node(args=TINY) as node, relay(node, delay, end_delay=1) as address:
            client = node.client()
            if flags:
                client.must("SET", "old", 1)
            time.sleep(max(0, begun + 3 - time.time()))
            must("restore", "--in", file, "--node", address, *flags)
            eventually(lambda client=client: client.must("HTTL", "good:498", "FIELDS", 1, "text") == [-2], what="the last expiry")
            found = shop.results(client)
            shop.check_carried(client, found)
            shop.stop_and_verify(node)
            node.start()
            check(shop.results_of_new_indexes(node.client()) == found)


@labels("long")
def test_a_quota_evicts_during_a_restore() -> None:
    """Only the first keys can be evicted, and they are gone before the catalog arrives."""
    def await_eviction(bucket: int, key: bytes, entry: bytes) -> bytes:
        if table_of(bucket, key) == 0 and not key[10:14].strip(b"\0"):
            time.sleep(2)
        return entry

    first = [command for number in range(50) for command in (("HSET", f"good:0{number}", "price", 1), ("EXPIRE", f"good:0{number}", 9000))]
    file, _ = filled_backup(*first, ("PERSIST", "good:1"), *[("SET", f"padding:{number}", bytes(10000)) for number in range(500)])
    with Node(args=TINY) as node, relay(node, await_eviction) as address:
        client = node.client()
        client.must("BUCKET", "SET", 0, "MAX_KEYS", 100, "EVICTION", "volatile-random")
        must("restore", "--in", file, "--node", address, "--allow-eviction")
        check(client.must("KEYS", "good:0?*") == [])
        client.must("BUCKET", "SET", 0, "MAX_KEYS", 0)
        check(sorted(client.must("FT.SEARCH", "goods", "*", "NOCONTENT", "LIMIT", 0, 10000)[1:]) == sorted(client.must("KEYS", "good:*")))
        shop.stop_and_verify(node)


@labels("long")
def test_a_continuous_backup_has_the_indexes_of_each_time() -> None:
    place, states = temp_folder(), []
    with Cluster(3, ranges=4, args=SMALL) as cluster, Background(cluster[0], "backup", "--continuous", "--dir", place) as backup:
        client = cluster.client(1)
        client.must("SET", "first", 1)
        empty = shipped(backup, cluster[0])
        shop.fill(client)
        for version in (2, 3):
            client.must_all([shop.good(number, version) for number in range(0, 1500, version)])
            states.append((shop.results(client), shipped(backup, cluster[0])))
        must("verify", place)
        for wanted, moment in states:
            with restored(place, "--at", stamp(moment)) as copy:
                shop.check_carried(copy, wanted)
        with restored(place, "--at", stamp(empty)) as copy:
            check(copy.must("FT._LIST") == [])
        duramen(cluster[2], "restore", "--in", place, "--at", stamp(states[0][1]), "--bucket", 0, "--replace")
        shop.check_carried(client, states[0][0])
        shop.check_kept_up(client)


def test_verify_finds_what_differs() -> None:
    """The entries are changed on their way through a restore, which does not index them."""
    def edit(bucket: int, key: bytes, entry: bytes) -> bytes:
        if key == b"good:11":
            return b""
        if key == b"good:12":
            return entry.replace(b"t2,all", b"t4,all")
        if key == b"note:4":
            return entry.replace(b"shoes", b"boots")
        return entry.replace(b"plain:13", b"good:new") if key == b"plain:13" else entry

    file, _ = filled_backup(("HSET", "plain:13", "text", "lamp"))
    with Node(args=TINY) as node, relay(node, edit) as address:
        must("restore", "--in", file, "--node", address)
        check(node.term() == 0)
        done = run("verify", node.data)
        named = set(re.findall(r'bucket 0, search index "(\w+)", key "(\S+)": ', done.err))
        check(done.code == 3 and named == {("goods", "good:11"), ("goods", "good:12"), ("goods", "good:new"), ("notes", "note:4")}, done)
        client = node.start().client()
        shop.results_of_new_indexes(client)
        shop.stop_and_verify(node)


@labels("long")
def test_verify_finds_a_missing_record_in_each_table() -> None:
    file, _ = filled_backup()
    firsts: dict[int | None, bytes] = {}

    def note(bucket: int, key: bytes, entry: bytes) -> bytes:
        firsts.setdefault(table_of(bucket, key), key)
        return entry

    with Node(args=TINY) as node, relay(node, note) as address:
        must("restore", "--in", file, "--node", address)
    check(len(firsts) > 5, firsts)
    for table, lost in firsts.items():
        if not table:
            continue
        with Node(args=TINY) as node, relay(node, lambda _, key, entry, lost=lost: entry * (key != lost)) as address:
            must("restore", "--in", file, "--node", address)
            folder = temp_folder() + "/data"
            must("restore", "--in", back_up(node), "--data", folder)
            must("verify", folder, code=3, says='search index "goods"')


@labels("long")
def test_verify_leaves_out_an_unfinished_restore() -> None:
    def stop_at_the_documents(bucket: int, key: bytes, entry: bytes) -> bytes:
        return entry if table_of(bucket, key) != TABLE_DOCUMENTS else bytes(len(entry))

    file, wanted = filled_backup(*[shop.good(number) for number in range(1000, 4000)])
    with Node(args=TINY) as node:
        with relay(node, stop_at_the_documents) as address:
            must("restore", "--in", file, "--node", address, code=1, says="not complete")
        check(node.term() == 0)
        must("verify", node.data)
        duramen(node.start(), "restore", "--in", file)
        shop.check_carried(node.client(), wanted)
        shop.stop_and_verify(node)


@labels("long")
def test_the_scrub_and_a_crash_leave_the_indexes_alone() -> None:
    def metric(name: str) -> float:
        return sum(map(float, re.findall(rf"\nduramen_{name}(?:{{.*}})? (\S+)", node.http("GET", "/metrics")[2].decode())))

    with Node(args=["--ranges", "2", "--memory", "16MiB"]) as node:
        shop.fill(node.client())
        wanted = shop.results(node.client())
        node.restart()
        eventually(lambda: metric("scrub_rounds_total") >= 2, what="a whole round of the scrub")
        check(metric("orphaned_pages") == 0)
        shop.check_carried(node.client(), wanted)
        node.client().must_all([shop.good(number) for number in range(1000, 20000)])
        node.kill9()
        must("verify", node.data)
        shop.stop_and_verify(node.start())


def test_a_backup_for_0_9_is_refused_while_there_is_an_index() -> None:
    with Node(args=TINY) as node:
        client = node.client()
        client.must_all(["FT.CREATE goods SCHEMA text TEXT".split(), shop.good(1)])
        status, body = fetch_for_0_9(node)
        check(status != 200 and b"bucket 0 has a search index" in body, status, body[:300])
        client.must("FT.DROPINDEX", "goods")
        eventually(lambda: fetch_for_0_9(node)[0] == 200, what="garbage collection")


@labels("long")
def test_indexes_wait_for_the_upgrade_of_all_members() -> None:
    with Node(args=TINY) as source:
        source.client().must_all(["FT.CREATE goods SCHEMA text TEXT".split(), shop.good(1)])
        file = back_up(source)
    must("verify", file)
    done = run("verify", file, program=released(V0_9))
    check(done.code == 1 and "newer" in done.err, done)
    with Cluster(0, ranges=4, settle=False) as cluster:
        for program in (released(V0_9), DURAMEN, DURAMEN):
            node = cluster.add(start=False)
            node.program = program
            node.start()
        cluster.settle()
        client, create = cluster.client(1), "FT.CREATE goods SCHEMA text TEXT".split()
        for leader in (cluster[0], cluster[1]):
            eventually(lambda leader=leader: leader.run("leader", "transfer", leader.name).code == 0, what="one node leads all ranges")
            reply = client.cmd(*create)
            check(isinstance(reply, RespError) and ("until all members run" in str(reply) or leader is cluster[0]), leader.name, reply)
        duramen(cluster[1], "restore", "--in", file, code=1, says="older version")
        cluster[0].program = DURAMEN
        cluster[0].restart()
        eventually(lambda: client.cmd(*create) == "OK", what="the upgrade")
        duramen(cluster[1], "restore", "--in", file)
        check(client.must("FT.SEARCH", "goods", "*", "NOCONTENT") == [1, b"good:1"])
        done = run("backup", "--out", temp_folder() + "/file", "--node", cluster[2].http_address, program=released(V0_9))
        check(done.code == 1 and "has a search index" in done.err, done)


main()
