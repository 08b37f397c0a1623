#!/usr/bin/env python3
"""What strings have, for collections: HTTP, pages, SCAN, exactly once, jobs, directory buckets, reports and the command
line; on one node, and through each of three."""

import json
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster  # noqa: E402
from lib import Node, RespError, SetReply, check, eventually, main, run  # noqa: E402

MANY = 300  # elements: such a collection has parts
NAMES = ["m%03d" % i for i in range(MANY)]
FILLING = [
    ("SET", "string", "text"),
    ("HSET", "hash", "name", "Ada", "photo", b"\xff\x00"),
    ("RPUSH", "list", "b", "a", b"\xfe"),
    ("SADD", "set", "only"),
    ("ZADD", "zset", 1.5, "a", "-inf", "b", "1e100", "c"),
    ("XADD", "stream", "1-2", "f", "v", "f", b"\xff"),
    ("HSET", "hash:binary", "a", "1", b"\xff", "2"),
    ("HSET", "hash:large", *[word for name in NAMES for word in (name, name.upper())]),
    ("RPUSH", "list:large", *NAMES),
    ("SADD", "set:large", *NAMES),
    ("ZADD", "zset:large", *[word for place, name in enumerate(NAMES) for word in (place, name)]),
]
AS_JSON = {
    "hash": {"name": "Ada", "photo": {"base64": "/wA="}},
    "list": ["b", "a", {"base64": "/g=="}],
    "set": ["only"],
    "zset": [["b", "-inf"], ["a", 1.5], ["c", 1e100]],
    "stream": [["1-2", ["f", "v", "f", {"base64": "/w=="}]]],
    "hash:binary": [["a", "1"], [{"base64": "/w=="}, "2"]],
    "hash:large": {name: name.upper() for name in NAMES},
    "list:large": NAMES,
    "set:large": NAMES,
    "zset:large": [[name, place] for place, name in enumerate(NAMES)],
}


def same(got, wanted):
    check(got == wanted, "not what was expected", got, wanted)


def refused(reply, words):
    check(isinstance(reply, RespError) and words in str(reply), "not refused so", reply, words)


def type_of(key):
    return key.split(":")[0]


def filled(node):
    client = node.client()
    client.must("FLUSHALL")
    for command in FILLING:
        client.must(*command)
    return client


def txn(node, *commands):
    status, _, body = node.http("POST", "/txn", json.dumps({"then": commands}).encode())
    check(status == 200, status, body)
    return json.loads(body)["answers"]


def job(client, text, *keys, how="RUN"):
    client.must("JOB", "DEFINE", "j", text)
    return client.cmd("JOB", how, "j", "KEYS", len(keys), *keys)


def check_get(node):
    for key, wanted in AS_JSON.items():
        status, fields, body = node.http("GET", "/kv/" + key)
        same((status, fields["duramen-type"], fields["content-type"]), (200, type_of(key), "application/json"))
        same(json.loads(body), wanted)
        status, head, nothing = node.http("HEAD", "/kv/" + key)
        same((status, head["etag"], head["content-length"], nothing), (200, fields["etag"], str(len(body)), b""))
        status, head, _ = node.http("GET", "/kv/" + key, headers={"If-None-Match": fields["etag"]})
        same((status, head["duramen-type"], head.get("content-length")), (304, type_of(key), None))
    status, fields, body = node.http("GET", "/kv/string")
    same((status, fields["duramen-type"], body), (200, "string", b"text"))


def check_pages(node):
    entries, cursor = [], ""
    while cursor is not None:
        page = json.loads(node.http("GET", "/kv?limit=4&cursor=" + cursor)[2])
        entries, cursor = entries + page["entries"], page["cursor"]
    wanted = [(key, type_of(key), None) for key in AS_JSON] + [("string", None, "dGV4dA==")]
    same([(entry["key"], entry.get("type"), entry.get("value_base64")) for entry in entries], sorted(wanted))


def check_scan(client):
    for name in ("string", "HASH", "list", "set", "zset", "stream", "record"):
        cursor, keys = client.must("SCAN", 0, "TYPE", name, "COUNT", 1000)
        same((cursor, sorted(keys)), (b"0", sorted(row[1].encode() for row in FILLING if type_of(row[1]) == name.lower())))


def check_txn(node):
    same(txn(node, ["HGETALL", "hash"], ["HLEN", "hash"]), [AS_JSON["hash"], 2])
    same(txn(node, ["SMEMBERS", "set"]), [["only"]])
    same(txn(node, ["ZRANGE", "zset", 0, -1, "WITHSCORES"], ["ZSCORE", "zset", "a"]), [AS_JSON["zset"], 1.5])


def check_writes(node, client):
    for key in ("hash:large", "list"):
        old = node.http("HEAD", "/kv/" + key)[1]["etag"]
        client.must(*(("HSET", key, "m150", "new") if key != "list" else ("LPOP", key)))
        status, fields, _ = node.http("PUT", "/kv/" + key, b"plain", {"If-Match": old})
        same(status, 412)
        same(node.http("PUT", "/kv/" + key, b"plain", {"If-Match": fields["etag"]})[0], 204)
        same(client.must("GET", key), b"plain")
    same(node.http("DELETE", "/kv/zset:large")[0], 204)
    same(node.http("GET", "/kv/zset:large")[0], 404)


def check_once(first, second):
    """The reply that is repeated is one that the second client's version of RESP has."""
    with first.client() as three, second.client() as two:
        three.must("HELLO", 3)
        three.must("SADD", "{o}s", "x")
        add, pop = ("DURAMEN.ONCE", "c", 1, "ZINCRBY", "{o}z", 1.5, "m"), ("DURAMEN.ONCE", "c", 2, "SPOP", "{o}s", 1)
        same([three.must(*add), three.must(*add), two.must(*add)], [1.5, 1.5, b"1.5"])
        same([three.must(*pop), three.must(*pop)], [[b"x"], [b"x"]])
        again = two.must(*pop)
        check(again == [b"x"] and not isinstance(again, SetReply), again)
        same(txn(second, add[:4] + ("{o}z", "1.5", "m")), [1.5])


def check_job_functions(client):
    keys = ["{j}h", "{j}l", "{j}s", "{j}z"]
    same(job(client, """
        count = hset(KEY[1], "a", 1) + hset(KEY[1], "a", 2) + hset(KEY[1], "b", 3) + hdel(KEY[1], "b")
        rpush(KEY[2], "b"); rpush(KEY[2], "c"); lpush(KEY[2], "a"); rpush(KEY[2], "d")
        sadd(KEY[3], "x"); sadd(KEY[3], "y"); srem(KEY[3], "x")
        zadd(KEY[4], "1.5", "p"); zadd(KEY[4], -2, "q"); zadd(KEY[4], 9, "r"); zrem(KEY[4], "r")
        return count, hget(KEY[1], "a"), hget(KEY[1], "b"), lpop(KEY[2]), rpop(KEY[2]), element(KEY[2], -1),
            sismember(KEY[3], "x"), sismember(KEY[3], "y"), zscore(KEY[4], "p"), zrank(KEY[4], "p"), expire(KEY[4], 90000)
    """, *keys), [3, b"2", None, b"a", b"d", b"c", 0, 1, b"1.5", 2, 1])
    same(client.pipeline([("HGETALL", keys[0]), ("LRANGE", keys[1], 0, -1), ("SMEMBERS", keys[2]), ("ZRANGE", keys[3], 0, -1)]),
         [[b"a", b"2"], [b"b", b"c"], [b"y"], [b"q", b"p"]])
    check(0 < client.must("TTL", keys[3]) <= 90)
    for key in ("hash:large", "list:large", "set:large", "zset:large"):
        same(job(client, "k = 1; return type(KEY[k]), exists(KEY[k]), ttl(KEY[k]), count(KEY[k]), element(KEY[k], 200),"
                 "element(KEY[k], 0), element(KEY[k], 301), element(KEY[k], -301)", key, how="READ"),
             [type_of(key).encode(), 1, None, MANY, b"m199", None, None, None])
        same(job(client, "return expire(KEY[1], 90000)", key), 1)
        check(client.must("TTL", key) > 0)
    same(job(client, 'return type(KEY[1]), count(KEY[1]), lpop(KEY[1]), expire(KEY[1], 5)', "none"), [None, 0, None, 0])
    refused(job(client, "return lpop(KEY[1])", "list", how="READ"), "this program writes")


def check_job_is_whole(client):
    for text, words in (("return get(KEY[1])", "WRONGTYPE"), ("lpop(KEY[1])", "WRONGTYPE"), ("hdel(KEY[2], 1)", "WRONGTYPE"),
                        ("fail 'no'", "JOBFAILED no"), ("zadd(KEY[3], 'nan', 1)", 'line 2: this text is not a score: "nan"')):
        client.must("JOB", "DEFINE", "j", "hset(KEY[1], 'a', 'lost'); set KEY[2], 'lost'\n" + text)
        command = ("JOB", "RUN", "j", "KEYS", 3, "{j}h", "{j}text", "{j}z")
        refused(client.pipeline([("MULTI",), command, ("SET", "{j}other", 1), ("EXEC",)])[-1][0], words)
        same(client.pipeline([("HGET", "{j}h", "a"), ("EXISTS", "{j}text")]), [b"2", 0])
    # the last word about a key counts, also by its second name
    for text, wanted in (("hset(KEY[1], 1, 1); set KEY[2], 1", "string"), ("delete KEY[1]; sadd(KEY[2], 1)", "set"),
                         ("srem(KEY[1], 1); rpush(KEY[2], 1)", "list"), ("rpush(KEY[1], 2); delete KEY[2]", "none")):
        same(job(client, text, "{j}h", "{j}h"), "OK")
        same(client.must("TYPE", "{j}h"), wanted)
    name = job(client, "i = 0; while i < 300 { i = rpush(KEY[1], i) }; return i", "later", how="SUBMIT")
    same(client.must("JOB", "WAIT", name, 60000), [b"finished", 300])
    same(client.must("LINDEX", "later", 299), b"299")


def check_command_line(node):
    for key in ("hash", "list", "set", "zset", "stream", "hash:large"):
        for port in (node.resp_port, node.http_port):
            same(json.loads(run("get", key, "--node", port).out), AS_JSON[key])


def check_doors(nodes):
    filled(nodes[0]).close()
    for node in nodes:
        with node.client() as client:
            check_get(node)
            check_pages(node)
            check_scan(client)
            check_txn(node)
    check_command_line(nodes[-1])
    check_once(nodes[0], nodes[-1])
    with nodes[-1].client() as client:
        check_job_functions(client)
        check_job_is_whole(client)
        check_writes(nodes[0], client)


def check_directory(cluster):
    cluster.client().must("BUCKET", "CREATE", "moving", "MODE", "directory")
    clients = [node.enter("moving") for node in cluster]
    for turn, client in enumerate(clients * 2):
        same(client.pipeline([("RPUSH", "list", turn), ("HSET", "{t}h", turn, "v"), ("SADD", "{t}s", turn),
                              ("ZADD", "{t}z", turn, turn)]), [turn + 1, 1, 1, 1])
    for node in cluster:
        same(json.loads(node.http("GET", "/buckets/moving/kv/list")[2]), list("012345"))
    check(json.loads(cluster[0].http("GET", "/directory/moving/list")[2])["history"]["moves"], "it has not travelled")
    same(job(clients[1], "return count(KEY[1]), sadd(KEY[2], 'x'), zrank(KEY[3], 5)", "{t}h", "{t}s", "{t}z"), [6, 1, 6])
    refused(clients[2].cmd("RPUSH", "list", *range(1024)), "a collection in a directory bucket can have up to 1024 elements")
    refused(clients[2].cmd("HEXPIRE", "{t}h", 10, "FIELDS", 1, 0), "NOTINMODE")
    refused(clients[2].cmd("LMPOP", 0, "list", "LEFT"), "ERR numkeys should be greater than 0")
    same(clients[0].must("LLEN", "list"), 6)


def check_without_leaders(cluster):
    for mode in ("quorum", "gossip"):
        cluster.client().must("BUCKET", "CREATE", mode, "MODE", mode)
        with cluster[1].enter(mode) as client:
            for command in (("HSET", "k", 1, 1), ("HGET", "k", 1), ("LPUSH", "k", 1), ("LPOP", "k"), ("ZADD", "k", 1, 1),
                            ("SPOP", "k"), ("SUNIONSTORE", "k", "l"), ("ZUNION", 2, "k", "l")):
                refused(client.cmd(*command), "NOTINMODE")
            refused(client.cmd("LMPOP", 0, "k", "LEFT"), "ERR numkeys should be greater than 0")
    cluster[1].enter("gossip").must("SADD", "k", "x")
    status, fields, body = cluster[1].http("GET", "/buckets/gossip/kv/k?consistency=all")
    same((status, fields["duramen-type"], json.loads(body)), (200, "set", ["x"]))


def test_one_node():
    with Node() as node:
        check_doors([node])


def test_three_nodes():
    with Cluster(3, ranges=4) as cluster:
        check_doors(list(cluster))
        check_directory(cluster)
        check_without_leaders(cluster)


def test_a_collection_too_long_for_a_reply():
    with Node(args=["--output-limit", "1MiB"]) as node, node.client() as client:
        for _ in range(3):
            client.must("RPUSH", "long", "x" * 500000)
        status, _, body = node.http("GET", "/kv/long")
        check(status == 413 and b"the list is longer than the limit" in body, status, body[:200])
        same(node.http("DELETE", "/kv/long")[0], 204)


def test_fields_that_have_expired_are_not_shown():
    with Node() as node, node.client() as client:
        client.must("HSET", "h", "a", 1, "b", 2)
        for field, status, count in (("a", 200, 1), ("b", 404, 0)):
            client.must("HPEXPIRE", "h", 1, "FIELDS", 1, field)
            eventually(lambda field=field: client.must("HEXISTS", "h", field) == 0)
            answer = node.http("GET", "/kv/h")
            check(answer[0] == status and b'"a"' not in answer[2], answer)
            same(job(client, "return exists(KEY[1]), count(KEY[1])", "h"), [count, count])


def test_reports():
    with Node() as node, filled(node) as client:
        client.must("HEXPIRE", "hash", 1000, "FIELDS", 1, "name")
        client.must("RPUSH", "heavy", *["x" * 100] * 1000)
        for samples in ((), ("SAMPLES", 0), ("SAMPLES", 5)):
            check(100000 < client.must("MEMORY", "USAGE", "heavy", *samples) < 130000)
        check(50 < client.must("MEMORY", "USAGE", "hash") < 150)
        eventually(lambda: json.loads(node.http("GET", "/status")[2])["keys"] == 12)  # they are counted once a second
        status = json.loads(node.http("GET", "/status")[2])
        check(status["collections"]["parts"] > 100 and status["collections"]["chores"] == 1, status["collections"])
        check(b"db0:keys=12,expires=0," in client.must("INFO", "keyspace"), client.must("INFO", "keyspace"))
        metrics = node.http("GET", "/metrics")[2].decode()
        for line in ("duramen_keys 12\n", "duramen_collection_chores 1\n", 'duramen_commands_total{family="list"} 3\n'):
            check(line in metrics, line)
        for option in ("--bigkeys", "--memkeys") if shutil.which("redis-cli") else ():
            told = subprocess.run(["redis-cli", "-p", str(node.resp_port), option], capture_output=True, text=True, check=True)
            check(any("Biggest" in line and "list found" in line and "heavy" in line and " has " in line
                      for line in told.stdout.splitlines()), told.stdout)


if __name__ == "__main__":
    main()
