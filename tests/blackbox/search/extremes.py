#!/usr/bin/env python3
"""Search with unusual documents and queries, and in a bucket that evicts."""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, Node, RespError, check, eventually, main  # noqa: E402
from shop import stop_and_verify  # noqa: E402

TEST_LABELS = ["long"]

SMALL = ("--client-memory", "48mb", "--memory", "96mb")


def pairs(reply: list) -> dict:
    names = (name.decode() if isinstance(name, bytes) else name for name in reply[::2])
    return dict(zip(names, reply[1::2]))


def found(client: Client, *query: object) -> list[bytes]:
    return client.must("FT.SEARCH", "i", *query, "NOCONTENT")[1:]


def test_a_backfill_ends_although_a_batch_exceeds_a_transaction() -> None:
    with Node(args=SMALL) as node, node.client() as client:
        client.must_all([("HSET", f"d:!{i}", "t", "small") for i in range(2016)])
        for i in range(34):
            client.must("HSET", f"d:{i}", "t", f"large{'x' * 200} " * 8000)
        client.must("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
        check(client.must("FT.SEARCH", "i", "*", "LIMIT", 0, 0) == [2050])


def test_long_texts_are_found() -> None:
    with Node(args=SMALL) as node, node.client() as client:
        client.must("HSET", "long", "t", "running on and " * 700_000 + "last word")
        client.must("FT.CREATE", "i", "SCHEMA", "t", "TEXT", "g", "TAG")
        for key, count in ("fits", 90_000), ("varied", 400_000):
            client.must("HSET", key, "t", " ".join(f"w{i}" for i in range(count)))
        client.must("HSET", "varied", "g", "changed")
        client.must("EXPIRE", "long", 9000)
        check(sorted(found(client, "w89999")) == [b"fits", b"varied"])
        check(found(client, "w39999*") != [] and found(client, '"w399998 w399999"') == [b"varied"])
        check(found(client, "runs") == found(client, '"last word"') == [b"long"])
        client.must("HSET", "varied", "t", "short")
        check(found(client, "w399999") == [] and found(client, "short") == [b"varied"])
        stop_and_verify(node)


def test_texts_at_the_limit_end_no_backfill() -> None:
    limit = 16 << 20
    word = "x" * 199 + " "  # its size takes two bytes in the index
    texts = {"fits": word * (limit // 202), "grows": word * (limit // 200 - 1),
             "lower": "\u023a " * (limit // 3 - 100), "over": "y" * limit}
    with Node() as node, node.client() as client:
        client.must_all([("HSET", key, "t", text) for key, text in texts.items()])
        client.must("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
        check(found(client, "*") == found(client, "xx*") == [b"fits"])
        errors = pairs(pairs(client.must("FT.INFO", "i"))["Index Errors"])
        check(errors["indexing failures"] == 3 and "limited to" in errors["last indexing error"], errors)


def test_load_gives_the_case_of_the_document() -> None:
    with Node() as node, node.client() as client:
        client.must("FT.CREATE", "i", "SCHEMA", "t", "TEXT", "SORTABLE")
        client.must_all([("HSET", "one", "t", "Zed"), ("HSET", "two", "t", "abe")])
        rows = client.must(*"FT.AGGREGATE i * SORTBY 1 @t LOAD 1 @t".split())[1:]
        check(rows == [[b"t", b"abe"], [b"t", b"Zed"]], rows)


def test_a_document_over_the_limit_is_left_out_and_named() -> None:
    with Node() as node, node.client() as client:
        client.must("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
        client.must("HSET", "fits", "t", "word")
        client.must("HSET", "over", "t", "word" + " " * (16 << 20))
        check(found(client, "word") == [b"fits"])
        errors = pairs(pairs(client.must("FT.INFO", "i"))["Index Errors"])
        check(errors["last indexing error key"] == b"over" and "limited to" in errors["last indexing error"], errors)


def test_drop_deletes_what_a_search_finds_when_a_field_has_just_expired() -> None:
    script = """
        redis.call('HSET', 'healed', 'n', 'bad', 'g', 'x')
        redis.call('HSET', 'filtered', 'n', 1, 'g', 'x')
        redis.call('HPEXPIREAT', 'healed', ARGV[1], 'FIELDS', 1, 'n')
        redis.call('HPEXPIREAT', 'filtered', ARGV[1], 'FIELDS', 1, 'g')"""
    with Node() as node, node.client() as client:
        client.must("FT.CREATE", "i", "FILTER", "@g=='x'", "SCHEMA", "n", "NUMERIC", "g", "TAG")
        due_ms = int(time.time() * 1000) + 500
        client.must("EVAL", script, 0, due_ms)
        client.must("CLIENT", "PAUSE", 600, "WRITE")  # also holds the removal of the fields
        client.must("FT.DROPINDEX", "i", "DD")
        check(client.must("KEYS", "*") == [b"filtered"])


def test_a_field_may_be_named_like_an_option() -> None:
    with Node() as node, node.client() as client:
        client.must("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
        client.must("FT.ALTER", "i", "SCHEMA", "ADD", "weight", "NUMERIC")
        client.must("HSET", "d", "weight", 3, "t", b"\xff\xff\xff\xff\xffodd")
        check(found(client, "@weight:[3 3]") == [b"d"])
        eventually(lambda: float(pairs(client.must("FT.INFO", "i"))["inverted_sz_mb"]) > 0, what="a segment")
        check(found(client, "*odd") == [b"d"])


def test_pages_of_a_sort_agree() -> None:
    with Node() as node, node.client() as client:
        client.must("FT.CREATE", "i", "ON", "JSON", "SCHEMA", "$.n", "AS", "n", "NUMERIC")
        for key, number in ("a", "1"), ("b", "2"), ("c", "[]"), ("d", "[null,9,0]"):
            client.must("JSON.SET", key, "$", f'{{"n":{number}}}')
        for order, keys in ("ASC", b"abdc"), ("DESC", b"dbac"):
            pages = [found(client, "*", "SORTBY", "n", order, "LIMIT", i, 1)[0] for i in range(4)]
            check(b"".join(pages) == b"".join(found(client, "*", "SORTBY", "n", order)) == keys, order, pages)


def test_options_of_text() -> None:
    with Node() as node, node.client() as client:
        client.must("FT.CREATE", "i", "STOPWORDS", 1, "of", "SCHEMA", "t", "TEXT")
        client.must("HSET", "d", "t", "blue green sky of north")
        check(pairs(client.must("FT.INFO", "i"))["stopwords_list"] == [b"of"])
        for query, slop, keys in ("(blue sky)|other", 0, []), ("(blue sky)|other", 1, [b"d"]):
            check(found(client, query, "SLOP", slop, "DIALECT", 2) == keys, slop)
        check(found(client, '"sky of north"') == found(client, "sky of") == [b"d"])
        check(found(client, "sky of", "NOSTOPWORDS") == [])


def test_neither_a_reader_nor_a_dropped_index_has_keys_evicted() -> None:
    with Node() as node, node.client() as client, node.client() as reader:
        def used() -> int:
            return int(pairs(client.must("BUCKET", "INFO", 0))["bytes"])

        client.must("BUCKET", "SET", 0, "MAXBYTES", "1gb", "EVICTION", "allkeys-lru")
        client.must("FT.CREATE", "i", "SCHEMA", "g", "TAG")
        client.must_all([("HSET", f"d:{i}", "g", ",".join(f"tag{i}x{k}" for k in range(10))) for i in range(2000)])
        client.must("BUCKET", "SET", 0, "MAXBYTES", used() + 20_000)
        client.must("ACL", "SETUSER", "reader", "on", ">secret", "+@read", "%R~*")
        reader.must("AUTH", "reader", "secret")
        refusal = reader.cmd("FT.AGGREGATE", "i", "*", "LOAD", 1, "@g", "WITHCURSOR", "COUNT", 1)
        check(isinstance(refusal, RespError) and "OOM" in str(refusal), refusal)
        full = used()
        client.must_all([("FT.DROPINDEX", "i"), ("SET", "large", "x" * (full // 10))])
        eventually(lambda: used() < full, what="garbage collection")
        check(client.must("DBSIZE") == 2001)


main()
