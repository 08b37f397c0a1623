"""A bucket with indexes of every kind of field, for the tests that carry it elsewhere."""

import json
import random
import struct
from typing import Any

from lib import Client, Node, check, eventually, run

WORDS = "red green apples running shoes kettle wooden table lamp garden river stone".split()
QUERIES = [
    ("goods", "run"), ("goods", "@tags:{t1} @price:[10 400]"), ("goods", '"red apples"'), ("wares", "gard* -lamp"),
    ("goods", "@place:[10 50 300 km]"), ("notes", "@text:kettle"),
    ("goods", "*=>[KNN 5 @shape $v]", "PARAMS", 2, "v", struct.pack("<2f", 0.3, 0.7), "DIALECT", 2)]


def good(number: int, version: int = 0) -> tuple[Any, ...]:
    """Every 50th one is stored in pages."""
    pick = random.Random(number * 1000 + version)
    padding = [word for i in range(300 * (number % 50 == 0)) for word in (f"field {i}", "x" * 30)]
    return ("HSET", f"good:{number}", "text", " ".join(pick.choices(WORDS, k=6)), "tags", f"t{number % 5},all", "price", number,
            "place", f"{pick.uniform(5, 15):.4f},50", "shape", struct.pack("<2f", pick.random(), pick.random()), *padding)


def create(client: Client) -> None:
    client.must(*"""FT.CREATE goods PREFIX 1 good: SCHEMA text TEXT tags TAG price NUMERIC SORTABLE place GEO
                    shape VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2""".split())
    client.must(*"FT.CREATE notes ON JSON PREFIX 1 note: SCHEMA $.text AS text TEXT".split())
    client.must("FT.ALIASADD", "wares", "goods")


def fill(client: Client, count: int = 600) -> None:
    """So many documents make segments, and leave some fresh and some deleted ones."""
    create(client)
    client.must_all([("HSET", "skipped:1", "n", 1), "FT.CREATE late PREFIX 1 skipped: SKIPINITIALSCAN SCHEMA n NUMERIC".split(),
                     ("HSET", "skipped:2", "n", 2)])
    client.must_all([good(number) for number in range(count)])
    client.must_all([good(number, 1) for number in range(0, count, 7)] + [("DEL", f"good:{number}") for number in range(3, count, 31)])
    client.must_all([("JSON.SET", f"note:{number}", "$", json.dumps({"text": word})) for number, word in enumerate(WORDS)])
    client.must_all([("EXPIRE", "good:1", 9000), ("HEXPIRE", "good:2", 9000, "FIELDS", 1, "tags")])


def results(client: Client) -> list[list[bytes]]:
    found = []
    for query in QUERIES:
        total, *keys = client.must("FT.SEARCH", *query, "NOCONTENT", "LIMIT", 0, 10000)
        check(total == len(keys) > 0, query, total)
        found.append(sorted(keys))
    return found


def check_carried(client: Client, wanted: list[list[bytes]]) -> None:
    """A rebuild would find the key that SKIPINITIALSCAN has left out."""
    check(results(client) == wanted, "other results")
    check(client.must("FT.SEARCH", "late", "*", "NOCONTENT") == [1, b"skipped:2"], "the indexes were rebuilt")


def check_kept_up(client: Client) -> None:
    """Writes are indexed, and the upkeep runs: only that ends a backfill."""
    client.must("HSET", "good:new", "text", "unheard")
    check(client.must("FT.SEARCH", "wares", "unheard", "NOCONTENT") == [1, b"good:new"], "a write is not indexed")
    client.must_all([("DEL", "good:new"), "FT.CREATE further PREFIX 1 good: SCHEMA price NUMERIC".split()])
    check(client.must("FT.SEARCH", "further", "*", "LIMIT", 0, 0) == client.must("FT.SEARCH", "goods", "*", "LIMIT", 0, 0))
    client.must("FT.DROPINDEX", "further")


def results_of_new_indexes(client: Client) -> list[list[bytes]]:
    for name in client.must("FT._LIST"):
        client.must("FT.DROPINDEX", name)
    create(client)
    return results(client)


def bucket_info(client: Client, bucket: object) -> dict[str, Any]:
    reply = client.must("BUCKET", "INFO", bucket)
    return {name.decode(): value for name, value in zip(reply[::2], reply[1::2], strict=True)}


def await_regrouping(client: Client, bucket: object) -> dict[str, Any]:
    eventually(lambda: bucket_info(client, bucket)["regrouping"] == 0, what="the end of the regrouping")
    return bucket_info(client, bucket)


def stop_and_verify(*nodes: Node) -> None:
    """Fails also if an index was left out."""
    for node in nodes:
        check(node.term() == 0)
    for node in nodes:
        done = run("verify", node.data)
        check(done.code == 0 and done.err == "", done)
