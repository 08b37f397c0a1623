#!/usr/bin/env python3
"""Search indexes move with their bucket, to new replicas, and to and from Redis. No packaged Redis has the search module, so
its files and its replication stream are made here."""

import contextlib
import json
import os
import socket
import struct
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import SOURCE, Client, ConnectionLost, Node, RespError, check, encode, eventually, labels, main, run, temp_folder  # noqa: E402
from rdb_bytes import dump, key, length, module_id, string  # noqa: E402
from redis_peers import SMALL, Background, Peer, duramen, read, refused, written  # noqa: E402
from search import shop  # noqa: E402

HASH, NONE = 4, 2**64 - 1
TEXT, NUMERIC, GEO, TAG, VECTOR, GEOSHAPE = 1, 2, 4, 8, 16, 32


@contextlib.contextmanager
def writing(node: Node, bucket: object) -> Iterator[None]:
    """Rewrites documents until the block ends, and fails at any error."""
    def write() -> None:
        with node.client() as client:
            client.must("SELECT", bucket)
            while not done.is_set():
                rounds.append(client.must_all([shop.good(number, len(rounds)) for number in range(len(rounds) % 50, 3000, 50)]))

    rounds: list[object] = []
    done, thread = threading.Event(), threading.Thread(target=write)
    thread.start()
    try:
        eventually(lambda: rounds, what="the first writes")
        yield
    finally:
        done.set()
        thread.join()


# ---- layouts and replicas ----

def test_a_bucket_is_spread_only_without_an_index() -> None:
    with Node(args=SMALL + ["--ranges", "4"]) as node:
        client = node.client()
        shop.fill(client)
        wanted, reply = shop.results(client), client.cmd("BUCKET", "SET", 0, "SPREAD")
        check(refused(reply, "ERR") and "with a search index cannot be spread" in str(reply), reply)
        shop.check_carried(client, wanted)
        client.must_all([("FT.DROPINDEX", name) for name in client.must("FT._LIST")] + [("BUCKET", "SET", 0, "SPREAD")])
        check("together" not in shop.await_regrouping(client, 0))
        client.must("BUCKET", "SET", 0, "AUTO")
        check(shop.results_of_new_indexes(client) == wanted)
        shop.stop_and_verify(node)


@labels("long")
def test_an_index_cancels_a_spread() -> None:
    with Cluster(3, ranges=8, args=SMALL) as cluster:
        client, other = cluster.client(1), cluster.client(2)
        client.must_all([shop.good(number) for number in range(3000)])
        create = "FT.CREATE goods SCHEMA price NUMERIC".split()
        check(cluster[0].run("move", "pause").code == 0)
        client.must("BUCKET", "SET", 0, "SPREAD")
        check(shop.bucket_info(client, 0)["regrouping"] != 0)
        other.must(*create)
        check(shop.await_regrouping(client, 0)["layout"] == b"together")
        check(any("is not spread, because it has got a search index" in node.stderr() for node in cluster))
        check(other.must_all([("FT.SEARCH", "goods", "*", "LIMIT", 0, 0), ("FT.DROPINDEX", "goods")])[0] == [3000])
        check(cluster[0].run("move", "resume").code == 0)
        for turn in range(24):
            client.send("BUCKET", "SET", 0, "SPREAD")
            time.sleep(0.0005 * turn * turn)
            created, spread = other.cmd(*create), client.read()
            is_together = "together" in shop.await_regrouping(client, 0)
            if created == "OK":
                check(is_together and other.must("FT.SEARCH", "goods", "*", "LIMIT", 0, 0) == [3000], turn, spread)
                other.must("FT.DROPINDEX", "goods")
            else:
                check(spread == "OK" and not is_together, turn, spread, created)
            client.must("BUCKET", "SET", 0, "TOGETHER")
            shop.await_regrouping(client, 0)
        shop.stop_and_verify(*cluster)


@labels("long")
def test_indexes_follow_their_bucket_into_another_range() -> None:
    """A command on two buckets gathers them into one range."""
    with Cluster(3, ranges=8, args=SMALL) as cluster:
        client = cluster.client(1)
        client.must_all([("BUCKET", "CREATE", "shop", "MODE", "leader"), ("SELECT", "shop")])
        shop.fill(client, 9000)
        client.must("BUCKET", "SET", "shop", "MAX_BYTES", "1gb")
        shared = shop.bucket_info(client, 0)["range"]
        check(shop.bucket_info(client, "shop")["range"] != shared)
        with writing(cluster[2], "shop"):
            client.must_all([("MULTI",), ("SELECT", 0), ("SET", "k", 1), ("SELECT", "shop"), ("SET", "k", 1), ("EXEC",)])
        check(shop.bucket_info(client, "shop")["range"] == shared)
        found = shop.results(client)
        shop.check_carried(cluster[0].enter("shop"), found)
        shop.check_kept_up(client)
        shop.stop_and_verify(*cluster)
        for node in cluster:
            node.start()
        cluster.settle()
        check(shop.results_of_new_indexes(cluster[1].enter("shop")) == found)


@labels("long")
def test_a_new_replica_gets_the_indexes() -> None:
    with Cluster(1, ranges=4, args=["--memory", "16MiB", "--log-bytes", "256MiB"]) as cluster:
        shop.fill(cluster.client(), 10000)
        cluster[0].restart()
        with writing(cluster[0], 0):
            cluster.add()
            cluster.add()
            cluster.settle()
        wanted = shop.results(cluster.client())
        cluster.caught_up()
        cluster[0].kill9()
        cluster.wait_writable(cluster[1])
        for node in cluster[1:]:
            shop.check_carried(node.client(), wanted)
        shop.check_kept_up(cluster.client(2))
        shop.stop_and_verify(*cluster[1:])


@labels("long")
def test_a_database_with_only_an_index_keeps_its_id() -> None:
    with Node(args=SMALL + ["--databases", 1024]) as node:
        client = node.client()
        client.must_all([("SELECT", 16), "FT.CREATE goods SCHEMA text TEXT".split()])
        client.must_all([command for database in range(17, 1024) for command in (("SELECT", database), ("SET", "k", 1), ("DEL", "k"))])
        for number in range(200):
            client.must("BUCKET", "CREATE", f"named{number}", "MODE", "leader")
        check(client.must_all([("SELECT", 16), ("FT.SEARCH", "goods", "*")])[1] == [0])


# ---- from Redis ----

def tagged(*values: Any) -> bytes:
    """The fields of a module's record. A str gets the NUL of a name."""
    def one(value: Any) -> bytes:
        if isinstance(value, float):
            return struct.pack("<Bd", 4, value)
        if isinstance(value, int):
            return b"\2" + length(value)
        return b"\5" + string(value.encode() + b"\0" if isinstance(value, str) else value)

    return b"".join(map(one, values))


def index(name: str, *fields: tuple[Any, ...], version: int = 26, flags: int = 0, on: str = "HASH",
          optional: tuple[Any, ...] = (0, 0, 0, 0), score: float = 1.0, language: int = 0, lists: tuple[Any, ...] = (),
          timeout: int = NONE - 999, aliases: tuple[str, ...] = ()) -> bytes:
    return tagged(name, flags, len(fields), *sum(fields, ()), on, 1, "d:", *optional, score, language, *[0] * (version >= 24), *lists,
                  timeout, len(aliases), *aliases)


def record(*indexes: bytes, version: int = 26) -> bytes:
    return b"\xf7" + module_id("ft_index0", version) + tagged(1, len(indexes)) + b"".join(indexes) + b"\0"


def hash_of(name: str, text: str) -> bytes:
    return key(name, HASH, b"\1" + string(b"t") + string(text.encode()))


def names(client: Client) -> list[str]:
    return sorted(name.decode() if isinstance(name, bytes) else name for name in client.must("FT._LIST"))


def exported_commands(node: Node) -> list[str]:
    out = temp_folder() + "/dump.rdb"
    duramen(node, "export", "--out", out, says=out + ".indexes has the commands")
    return [b" ".join(command.split(b"\r\n")[2::2]).decode() for command in (b"\r\n" + read(out + ".indexes")).split(b"\r\n*")[1:]]


WORDS = ("t", 0, TEXT, 0, NONE, 0, 1.0)


def test_the_definition_in_a_file_of_redis() -> None:
    recorded = read(os.path.join(SOURCE, "tests", "golden", "redis", "search-2.10.aux"))
    path = written(dump(recorded, hash_of("d:1", "red apples foo"), hash_of("x:1", "apples"), version=14))
    with Node(args=SMALL) as node:
        client = node.client()
        duramen(node, "import", path)
        check(client.must("FT.SEARCH", "other", "@text:apple", "NOCONTENT") == [1, b"d:1"])
        duramen(node, "import", path, "--merge", says="FT.CREATE 'docs' in database 0 is not applied: Index already exists")
        check(exported_commands(node) == [
            "SELECT 0",
            "FT.CREATE docs ON HASH PREFIX 2 d: e: STOPWORDS 1 foo SCHEMA t AS text TEXT WEIGHT 2 SORTABLE g TAG SEPARATOR | CASESENSITIVE "
            "n NUMERIC p GEO v VECTOR HNSW 12 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200 EF_RUNTIME 10 "
            "w VECTOR FLAT 6 TYPE FLOAT64 DIM 3 DISTANCE_METRIC L2",
            "FT.ALIASADD other docs"], exported_commands(node))


@labels("long")
def test_later_versions_and_what_does_not_fit() -> None:
    fitting = index("json", ("a", 1, "$.a", TEXT, 2 | 64 | 256 | 512, NONE, 0, 0.5), ("g", 1, "$.g", TAG, 1 | 32 | 4, 0, 2, b"\0"),
                    ("v", 1, "$.v", VECTOR, 0, NONE, 8, 2, 1, 0, 3, 4, 1, 0, 8, 100, 20, 0.01), on="JSON", optional=(1, "@a!='x'", 0, 0, 0),
                    score=0.5, language=9, flags=8, lists=(0,), aliases=("one", "two"))
    unfitting = {
        "GEOSHAPE": index("bad", ("s", 0, GEOSHAPE, 0, NONE, 1), aliases=("unused",)),
        "PHONETIC": index("bad", ("t", 0, TEXT, 8, NONE, 0, 1.0)),
        "SVS-VAMANA": index("bad", ("v", 0, VECTOR, 0, NONE, 8, 2, 3, 0, 0, 2, 0, 0, 1.2, 32)),
        "TEMPORARY": index("bad", WORDS, timeout=5000),
        "SCORE_FIELD": index("bad", WORDS, optional=(0, 0, 1, "s", 0)), "LANGUAGE": index("bad", WORDS, language=99)}
    with Node(args=SMALL) as node:
        client = node.client()
        for version in range(24, 28):
            duramen(node, "import", written(dump(record(fitting, version=version))))
            check(exported_commands(node)[1:] == [
                "FT.CREATE json ON JSON PREFIX 1 d: FILTER @a!='x' SCORE 0.5 LANGUAGE german STOPWORDS 0 SCHEMA $.a AS a TEXT WEIGHT 0.5 "
                "NOSTEM WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING $.g AS g TAG SORTABLE UNF NOINDEX "
                "$.v AS v VECTOR HNSW 12 TYPE FLOAT16 DIM 4 DISTANCE_METRIC IP M 8 EF_CONSTRUCTION 100 EF_RUNTIME 20",
                "FT.ALIASADD one json", "FT.ALIASADD two json"], exported_commands(node))
            client.must("FLUSHALL")
        for feature, definition in unfitting.items():
            path = written(dump(record(definition, index("good", WORDS)), hash_of("d:1", "word")))
            dry = run("import", path, "--dry-run")
            check(dry.code == 1 and "does not fit: index 'bad' in database 0" in dry.out and feature in dry.out, dry)
            duramen(node, "import", path, code=1, says=feature)
            check(client.must("DBSIZE") == 0 and names(client) == [])
            duramen(node, "import", path, "--skip-unsupported", says="skipped: 1")
            check(names(client) == ["good"] and client.must("FT.SEARCH", "good", "word", "NOCONTENT") == [1, b"d:1"])
            client.must("FLUSHALL")
        for definition, text in ((index("bad", WORDS, flags=256), "synonyms"), (tagged("bad", 0, NONE), "cannot read its definition")):
            done = duramen(node, "import", written(dump(record(definition, index("hidden", WORDS)))), "--skip-unsupported", says=text)
            check("1 further search indexes cannot be read" in done.err and names(client) == [], done)
        client.must("BUCKET", "SET", 0, "SPREAD")
        path = written(dump(record(index("good", WORDS, aliases=("one",))), hash_of("d:1", "word")))
        duramen(node, "import", path, code=1, says="index 'good' in database 0")
        duramen(node, "import", path, "--skip-unsupported", says="imported 1 keys")


STREAM = [
    "FT._CREATEIFNX a PREFIX 1 d: SCHEMA t TEXT", "HSET d:2 t word g x", "FT._CREATEIFNX a SCHEMA other TAG",
    "FT._ALTERIFNX a SCHEMA ADD g TAG", "FT._ALTERIFNX a SCHEMA ADD g TAG", "FT._ALIASADDIFNX first a", "FT._ALIASADDIFNX first a",
    "FT._ALIASADDIFNX second a", "FT._ALIASDELIFX second", "FT._ALIASDELIFX second", "MULTI", "FT.CREATE b SCHEMA t TEXT",
    "FT.ALTER b SKIPINITIALSCAN SCHEMA ADD n NUMERIC", "FT.ALIASUPDATE moved b", "FT.ALIASUPDATE moved a", "FT.CREATE c SCHEMA t TEXT",
    "FT.CREATE d SCHEMA t TEXT", "EXEC", "FT._DROPIFX c", "SELECT 3", "FT._DROPINDEXIFX d _FORCEKEEPDOCS", "FT._DROPINDEXIFX d",
    "SELECT 0", "FT.DROPINDEX b DD", "FT._ALTERIFNX b SCHEMA ADD x TAG", "HSET d:3 t word g x"]


def encoded(commands: list[str]) -> bytes:
    return b"".join(encode(command.split()) for command in commands)


def check_stream(client: Client) -> None:
    for name in ("a", "first", "moved"):
        check(sorted(client.must("FT.SEARCH", name, "word @g:{x}", "NOCONTENT")[1:]) == [b"d:2", b"d:3"], name)
    check(isinstance(client.cmd("FT.SEARCH", "second", "*"), RespError))


def test_the_commands_of_an_append_only_file() -> None:
    with Node(args=SMALL) as node:
        client = node.client()
        unfitting = ["FT._CREATEIFNX bad SCHEMA s GEOSHAPE", "FT._ALIASADDIFNX third bad", "FT._ALTERIFNX a SCHEMA ADD s GEOSHAPE"]
        path = written(encoded(STREAM + unfitting))
        duramen(node, "import", path, code=1, says="index 'bad' in database 0: Duramen does not support GEOSHAPE")
        duramen(node, "import", path, "--skip-unsupported", says="skipped: 2")
        check(names(client) == ["a"], names(client))
        check_stream(client)
        client.must("DEL", "d:2", "d:3")
        duramen(node, "import", written(encoded(STREAM)), code=1, says="bucket 0 has a search index, but must be empty")
        check(names(client) == ["a"])


class Master:
    """Answers a replica with this RDB file, and then with the commands that it is given."""

    def __init__(self, rdb: bytes) -> None:
        self.rdb, self.stream, self.copies = rdb, b"", 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"redis://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, connection: socket.socket) -> None:
        asker = Client.__new__(Client)
        asker.socket, asker.buffer, asker.at = connection, bytearray(), 0
        with contextlib.suppress(OSError, ConnectionLost), connection:
            while (words := asker.read())[0].upper() != b"PSYNC":
                connection.sendall(b"+OK\r\n" if words[0].upper() in (b"PING", b"REPLCONF") else b"-ERR unknown command\r\n")
            if words[1] == b"?":
                self.copies, sent = self.copies + 1, 0
                connection.sendall(b"+FULLRESYNC %s 0\r\n$%d\r\n%s" % (b"a" * 40, len(self.rdb), self.rdb))
            else:
                sent = int(words[2]) - 1
                connection.sendall(b"+CONTINUE\r\n")
            while not threading.Event().wait(0.01):
                sent += connection.send(self.stream[sent:])


@labels("long")
def test_follow() -> None:
    master = Master(dump(record(index("old", WORDS, aliases=("older",))), *(hash_of(f"d:old{number}", "old") for number in range(3000))))
    with Cluster(3, ranges=4, args=SMALL) as cluster, Background(cluster[1], "follow", master.url) as follower:
        client = cluster.client(2)
        follower.until(lambda: client.cmd("FT.SEARCH", "older", "old", "LIMIT", 0, 0) == [3000], "the first copy")
        check(refused(client.cmd("FT.DROPINDEX", "old"), "READONLY") and refused(client.cmd(*STREAM[11].split()), "READONLY"))
        master.stream += encoded(STREAM[:6])
        follower.until(lambda: client.cmd("FT.SEARCH", "first", "old", "LIMIT", 0, 0) == [3000], "a backfill in the locked bucket")
        follower.kill()
        master.stream += encoded(STREAM[6:])
        follower.start()
        follower.until(lambda: client.cmd("EXISTS", "d:3") == 1, "the rest of the stream")
        check(names(client) == ["a", "old"] and master.copies == 1)
        check_stream(client)
        duramen(cluster[0], "follow", "--promote", "--force")
        eventually(lambda: client.cmd("DEL", "d:old1") == 1, what="the switch")
        check(client.must("FT.SEARCH", "old", "old", "LIMIT", 0, 0) == [2999])
        shop.stop_and_verify(*cluster)


# ---- to Redis, and back ----

@labels("long")
def test_export() -> None:
    out = temp_folder() + "/dump.rdb"
    with Cluster(3, ranges=4, args=SMALL) as cluster, Node(args=SMALL) as node:
        theirs, client = cluster.client(1), node.client()
        shop.fill(theirs)
        wanted = shop.results(theirs)
        theirs.must_all([("BUCKET", "CREATE", "bare", "MODE", "leader"), ("SELECT", "bare"), "FT.CREATE alone SCHEMA t TEXT".split(),
                         "FT.ALTER alone SCHEMA ADD added TAG".split(), "FT.CREATE dropped SCHEMA t TEXT".split(),
                         ("FT.DROPINDEX", "dropped")])
        export = ("export", "--out", out, "--for", "redis-8")
        done = duramen(cluster[2], *export, "--json", says="bucket bare becomes database 1")
        check(json.loads(done.out)["index_file"] == out + ".indexes", done)

        def pipe() -> None:
            with node.client() as piped:
                piped.send_raw(read(out + ".indexes") + encode(["PING"]))
                while (reply := piped.read()) != "PONG":
                    check(reply == "OK", reply)

        for load in (lambda: duramen(node, "import", out), pipe, lambda: duramen(node, "import", out + ".indexes", "--merge")):
            for database in (1, 0):
                client.must("SELECT", database)
                client.must_all([("FT.DROPINDEX", name) for name in names(client)])
            load()
            check(shop.results(client) == wanted)
            check(client.must_all([("SELECT", 1), ("FT.SEARCH", "alone", "@added:{x}"), ("SELECT", 0)])[1] == [0])
        duramen(cluster[2], *export, "--bucket", "bare")
        check(b"goods" not in read(out + ".indexes"))
        duramen(cluster[2], "export", "--out", out, "--bucket", "bare")
        with Peer(rdb=out) as peer:
            check(peer.client.must("DBSIZE") == 0, "Redis ignores the definitions in the RDB file")
        piped = run("export", "--out", "-", "--bucket", "bare", "--node", cluster[0].http_address, text=False)
        check(piped.code == 0 and "only `duramen import` finds" in piped.err, piped.err)
        duramen(cluster[2], "export", "--out", out, "--bucket", 5, says="is not of this export")


main()
