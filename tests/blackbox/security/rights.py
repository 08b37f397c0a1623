#!/usr/bin/env python3
"""Rights on every way: users x commands x doors x nodes, and what a user can learn of keys that are not its own."""

import base64
import collections
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import rights_table  # noqa: E402
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import (  # noqa: E402
    Client, ConnectionLost, Node, PushReply, RespError, check, eventually, expect_outage, labels, main, skip, temp_folder)
from rights_table import ACCESS  # noqa: E402
from events.watch import Watch  # noqa: E402

PATIENT = ("--deadline-ms", "30000")  # thousands of replies are compared, and a late one would read as a wrong permission


def make(node, name, rules):
    with node.client() as admin:
        admin.must("ACL", "SETUSER", name, "reset", "on", ">pw", *re.findall(r"\(.*?\)|\S+", rules))


def login(node, name, *first):
    client = node.client()
    client.must("AUTH", name, "pw")
    for command in first:
        client.must(*command.split())
    return client


def basic(name):
    return {"Authorization": "Basic " + base64.b64encode(name.encode() + b":pw").decode()}


def is_refusal(reply):
    return isinstance(reply, RespError) and ("NOPERM" in str(reply) or "insufficient ACL permissions" in str(reply))


def refused(client, *command):
    reply = client.cmd(*command)
    check(isinstance(reply, RespError) and reply.word == "NOPERM", command, reply)


def elsewhere(cluster, key):
    """A node that sends the commands of a key on."""
    leader = json.loads(cluster[0].http("GET", "/route/" + key)[2])["leader"]
    return next(node for node in cluster if node.name != leader)


# ---- the matrix ----

# Keys and channels are in the space "a", or in "s". `may`: a category, None for all commands; "*": all keys.
Selector = collections.namedtuple("Selector", "may R W channels buckets", defaults=("", "", "", None))
FOR_DOORS = ("eval", "multi", "discard")  # in a further selector of each user
USERS = {
    "nobody": ("", [Selector("@none")]),
    "app": ("+@all ~{t}a* &a*", [Selector(None, "a", "a", "a")]),
    "reader": ("+@all %R~{t}a*", [Selector(None, R="a")]),
    "writer": ("+@all %W~{t}a* &*", [Selector(None, W="a", channels="*")]),
    "auditor": ("+@all %R~* bucket:0", [Selector(None, R="*", buckets="0")]),
    "copier": ("+@all %R~* %W~{t}a* ~{t}a*", [Selector(None, "*", "a")]),
    "viewer": ("+@read ~* &*", [Selector("@read", "*", "*", "*")]),
    "split": ("+@write %W~{t}a* (+@read ~{t}s*)", [Selector("@write", W="a"), Selector("@read", "s", "s")]),
    "tenant": ("+@all ~* &* bucket:1", [Selector(None, "*", "*", "*", "1")]),
}
# Who may give them cannot use the connection as before.
ALONE = {"monitor", "multi", "subscribe", "psubscribe", "ssubscribe", "duramen.watch", "select", "watch", "readonly", "quit", "reset"}
Cell = collections.namedtuple("Cell", "names argv keys channels more")


def describe(client):
    """Name -> arity and categories, of all that can be run."""
    known = {}
    for info in client.must("COMMAND"):
        for name, arity, _, _, _, _, categories, *_ in info[9] + ([info] if not info[9] or info[1] == -1 else []):
            known[name.decode()] = (abs(arity), set(categories))
    return known


def cells_of(known):
    """Each call with all its keys in "a", all in "s", and each one alone in "s"."""
    cells = []
    for words, more in rights_table.calls():
        names = ["|".join(words[:2]) if "|".join(words[:2]) in known else words[0]]
        names += {"fence": words[2:3], "duramen.once": words[3:4]}.get(words[0], [])
        places = [i for i, word in enumerate(words) if word in ACCESS or word in ("CHANNEL", "PATTERN")]
        for secret in sorted({(), tuple(places)} | {(i,) for i in places}):
            cell = Cell(names, list(words), [], [], more)
            for i in places:
                space = "s" if i in secret else "a"
                if words[i] in ACCESS:
                    cell.argv[i] = "{t}%s%d" % (space, i)
                    cell.keys.append((space, ACCESS[words[i]]))
                else:
                    cell.argv[i] = space + ("*" if words[i] == "PATTERN" else "1")
                    cell.channels.append(space)
            cells.append(cell)
    for name in sorted((rights_table.plain_names() | rights_table.FREE) & set(known)):
        argv = name.split("|")
        argv += ["x"] * (known[name][0] - len(argv))
        cells.append(Cell([name], argv + ["x"] * (name == "command|docs"), [], [], []))
    missing = set(known) - {cell.names[0] for cell in cells}
    check(not missing, "say in rights_table.py what these commands need:", sorted(missing))
    return cells


def selector_allows(selector, cell, known):
    def has(spaces, space):
        return spaces in ("*", space)

    def has_key(space, access):
        rights = {right for right in "RW" if has(getattr(selector, right), space)}
        return rights and access <= rights

    for name in cell.names:
        if selector.may is not None and selector.may not in known[name][1]:
            return False
    named = [need[7:] for need in cell.more if need.startswith("bucket ")]
    buckets = named + ["0"] * bool(cell.keys or (cell.more and not named)) + ["*"] * ("everywhere" in cell.more)
    return (all(selector.buckets in (None, bucket) for bucket in buckets)
            and all(has_key(space, access) for space, access in cell.keys)
            and all(getattr(selector, need[4:]) == "*" for need in cell.more if need.startswith("all "))
            and all(has(selector.channels, space) for space in cell.channels))


def allows(user, cell, known):
    return (cell.names[0] in rights_table.FREE or (cell.names[0] in FOR_DOORS and not cell.keys)
            or any(selector_allows(selector, cell, known) for selector in USERS[user][1]))


# Each door gives the cells that it takes, with whether they were refused.


def in_a_pipeline(node, user, cells):
    together = [cell for cell in cells if cell.names[0] not in ALONE]
    with login(node, user) as client:
        yield from zip(together, map(is_refusal, client.pipeline(cell.argv for cell in together)))
    for cell in cells:
        if cell.names[0] in ALONE:
            with login(node, user) as client:
                yield cell, is_refusal(client.cmd(*cell.argv))


def in_multi(node, user, cells):
    cells = [cell for cell in cells if cell.names[0] not in ("exec", "discard", "quit", "reset")]
    with login(node, user) as client:
        replies = client.pipeline(argv for cell in cells for argv in (["MULTI"], cell.argv, ["DISCARD"]))
    return zip(cells, map(is_refusal, replies[1::3]))


def in_a_script(node, user, cells):
    # it has declared no key; the first one that it may use takes it to their leader
    script = "if redis.acl_check_cmd('type', '{t}a') then redis.call('type', '{t}a') end return redis.pcall(unpack(ARGV))"
    with login(node, user) as client:
        replies = client.pipeline(["EVAL", script, 0] + cell.argv for cell in cells)
    return [(cell, is_refusal(reply)) for cell, reply in zip(cells, replies) if "is not allowed from script" not in str(reply)]


def asked_by_a_script(node, user, cells):
    script = "local all = {} for i, argv in ipairs(cjson.decode(ARGV[1])) do all[i] = redis.acl_check_cmd(unpack(argv)) end return all"
    with login(node, user) as client:
        parts = [[cell.argv for cell in cells[i:i + 50]] for i in range(0, len(cells), 50)]
        return zip(cells, [reply is None for part in parts for reply in client.must("EVAL", script, 0, json.dumps(part))])


def over_http(node, user, cells):
    connection = node.http_connection()
    for cell in cells:
        connection.request("POST", "/txn", json.dumps({"then": [cell.argv]}).encode(), basic(user))
        response = connection.getresponse()
        if b"is not about keys" not in response.read():
            yield cell, response.status == 403
    connection.close()


def in_a_dry_run(node, user, cells):
    with node.client() as admin:
        return zip(cells, [reply != "OK" for reply in admin.pipeline(["ACL", "DRYRUN", user] + cell.argv for cell in cells)])


def matrix(nodes, share):
    """Each cell goes through each door of one node in `share`."""
    with nodes[0].client() as admin:
        known = describe(admin)
        cells = cells_of(known)
        secrets = ["{t}s%d" % i for i in range(1, 12)]
        admin.must_all(("SET", key, "secret") for key in secrets)
        counts, wrong = collections.Counter(), []
        for turn, (user, (rules, _)) in enumerate(USERS.items()):
            make(nodes[0], user, rules + " (+%s)" % " +".join(FOR_DOORS))
            for door in (in_a_pipeline, in_multi, in_a_script, asked_by_a_script, over_http, in_a_dry_run):
                for index, node in enumerate(nodes):
                    for cell, is_refused in door(node, user, cells[(turn + index) % share::share]):
                        counts[door.__name__, is_refused] += 1
                        if is_refused == allows(user, cell, known):
                            wrong.append((user, door.__name__, index, " ".join(cell.argv), is_refused))
        check(not wrong, len(wrong), "cells are wrong (user, door, node, call, refused):", wrong[::len(wrong) // 12 + 1])
        check(min(counts.values()) > 400 and len(counts) == 12, counts)
        check(admin.must("MGET", *secrets) == [b"secret"] * len(secrets) and admin.must("TTL", secrets[0]) == -1)
    print(sum(counts.values()), "cells")


def test_the_matrix():
    with Cluster(3, ranges=4, args=PATIENT) as cluster:
        matrix(cluster, 3)


@labels("long")
def test_the_whole_matrix_on_every_node():
    with Node() as node:
        matrix([node], 1)
    with Cluster(3, args=PATIENT) as cluster:
        matrix(cluster, 1)


@labels("long")
def test_the_table_is_that_of_redis():
    program = os.environ.get("REDIS_SERVER") or shutil.which("redis-server")
    if not program:
        skip("there is no redis-server")
    with Node() as node, node.client() as ours:
        known, port = describe(ours), node.resp_port
    server = subprocess.Popen([program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--dir", temp_folder()],
                              stdout=subprocess.PIPE)
    try:
        check(any(b"Ready to accept" in line for line in server.stdout), "redis-server does not start")
        with Client(port) as redis:
            theirs = describe(redis)
            # Redis has no buckets, and no right to all keys
            cells = [cell for cell in cells_of(known) if cell.names[0] in theirs and not cell.more]
            differ = set()
            for user in ("app", "reader", "writer", "copier"):
                redis.must("ACL", "SETUSER", user, *USERS[user][0].split())
                replies = redis.pipeline(["ACL", "DRYRUN", user] + cell.argv for cell in cells)
                differ |= {cell.names[0] for cell, reply in zip(cells, replies) if (reply == "OK") != allows(user, cell, known)}
        check(len(cells) > 400 and differ == rights_table.STRICTER, len(cells), differ)
    finally:
        server.kill()
        server.wait()


# ---- routes ----

# Method, path, and the least that it takes. Each of these rules is needed.
ROUTES = (
    ("GET", "/kv/k", "+get %R~k bucket:0"), ("HEAD", "/buckets/b/kv/k", "+get %R~k bucket:b"), ("PUT", "/kv/k", "+set %W~k bucket:0"),
    ("PUT", "/buckets/new/kv/k", "+set %W~k bucket:new"), ("DELETE", "/buckets/3/kv/k", "+del %W~k bucket:3"),
    ("GET", "/kv/hash", "+get +hgetall %R~hash bucket:0"), ("GET", "/kv", "+scan bucket:0"), ("GET", "/buckets/no/kv", "+scan bucket:no"),
    ("POST", "/buckets/no/txn", "bucket:no"), ("POST", "/buckets/no/resp", "bucket:no"),
    ("GET", "/buckets/b/watch", "+duramen.watch bucket:b"),
    ("GET", "/route/k", "+cluster|keyslot"), ("GET", "/buckets", "+bucket|list"), ("GET", "/buckets/b", "+bucket|info %R~* bucket:b"),
    ("PUT", "/buckets/c", "+bucket|create bucket:c"), ("DELETE", "/buckets/c", "+bucket|drop %W~* bucket:c"),
    ("PUT", "/buckets/5", "+bucket|set %W~* bucket:5"), ("PUT", "/buckets/6", "+bucket|set %W~* bucket:6"),
    ("POST", "/buckets/d/own/k", "+own %W~k bucket:d"), ("GET", "/buckets/d/own", "+scan bucket:d"),
    ("POST", "/buckets/d/own/k?epoch=1", "+own.renew %W~k bucket:d"), ("GET", "/buckets/d/own/k?epoch=1", "+own.check %R~k bucket:d"),
    ("DELETE", "/buckets/d/own/k?epoch=1", "+own.release %W~k bucket:d"), ("GET", "/directory/d/k", "+own.info %R~k bucket:d"),
    ("POST", "/publish/c", "+publish &c"), ("GET", "/subscribe?channel=c&pattern=p*", "+subscribe +psubscribe &c &p*"),
    ("GET", "/status", "+info"), ("GET", "/status/stream", "+info"), ("GET", "/metrics", "+info"),
    ("GET", "/activity", "+info"), ("GET", "/history", "+info"),
    ("GET", "/backup", "+dump +acl|list %R~* allbuckets"), ("POST", "/restore/1", "+restore +bucket|create %W~* allbuckets"),
    ("POST", "/backup/verified", "+dump +acl|list %R~* allbuckets"),
    ("GET", "/backup/cut", "+dump +acl|list %R~* allbuckets"), ("PUT", "/backup/log", "+dump +acl|list %R~* allbuckets"),
    ("POST", "/admin/member/remove", "+cluster|forget"), ("POST", "/admin/member/replace", "+cluster|forget"),
    ("POST", "/admin/member/replicas", "+cluster|forget"),
    ("POST", "/admin/leader/transfer", "+cluster|failover"), ("POST", "/admin/move/pause", "+cluster|setslot"),
    ("POST", "/admin/move/resume", "+cluster|setslot"), ("POST", "/admin/move/limit", "+cluster|setslot"),
    ("POST", "/admin/drain", "+cluster|forget"), ("POST", "/admin/compact", "+config|set"), ("POST", "/admin/reload", "+config|set"),
    ("GET", "/admin/secret", "+config|get"), ("POST", "/admin/secret/rotate", "+config|set +acl|setuser"),
    ("GET", "/", ""), ("GET", "/health/live", ""), ("GET", "/health/ready", ""), ("GET", "/health/synced", ""),
)


def status_of(node, method, path, user):
    connection = node.http_connection()
    bodies = {"/buckets/c": b'{"mode":"leader"}', "/buckets/5": b'{"together":true}', "/buckets/6": b'{"max_keys":1}'}
    body = bodies.get(path) if method == "PUT" else None
    connection.request(method, path, body, basic(user))
    with connection.getresponse() as response:
        connection.close()
        return response.status


def test_each_route_needs_its_rights():
    with open(os.path.join(os.path.dirname(__file__), "../../../server/http/head.c"), encoding="utf-8") as source:
        paths = re.findall(r'^    \{"(/[^"]*)", [A-Z_]+, TAIL_', source.read(), re.M)
    missing = [path for path in paths if not any(path in tried for _, tried, _ in ROUTES)]
    check(len(paths) > 20 and not missing, "say what these routes need:", missing)
    with Node() as node, node.client() as admin:
        admin.must_all([("BUCKET", "CREATE", "b", "MODE", "leader"), ("BUCKET", "CREATE", "d", "MODE", "directory")])
        admin.must("HSET", "hash", "f", "v")
        for method, path, needs in ROUTES:
            for lacking in needs.split():
                # all that a user can have but for this one
                but = {"+": "+@all -%s ~* &*" % lacking[1:], "&": "+@all ~* " + " ".join({"&c", "&p*"} - {lacking}),
                       "%": "+@all &* ~other %s~*" % {"%R": "%W", "%W": "%R"}.get(lacking[:2])}
                if "+own.check" in needs or "+own.info" in needs:
                    but["%"] = "+@all &* ~other"
                make(node, "u", but.get(lacking[0], "+@all ~* &* bucket:other" + " bucket:0" * (lacking != "bucket:0")))
                check(status_of(node, method, path, "u") == 403, method, path, "without", lacking)
            make(node, "u", "resetbuckets " + needs)
            check(status_of(node, method, path, "u") not in (401, 403), method, path, "with", needs)
        for rules, may in (("~other", False), ("~* bucket:1", False), ("%W~* bucket:0", True)):
            make(node, "u", "+@all " + rules)
            with login(node, "u") as client:
                check((client.cmd("CONFIG", "SET", "maxmemory", "1gb") == "OK") == may, "a quota by CONFIG SET", rules)


# ---- what shows of other keys ----

OWN_KEYS = ["m%d" % i for i in range(7)] + ["x:%d:own" % i for i in range(5)] + ["zz"]
OTHER_KEYS = ["", "a", "l", "n", "x:", "zza", "{t}s"] + ["x:%d" % i for i in range(300)]


def scan(client, *options):
    pages = [client.must("SCAN", 0, *options)]
    while pages[-1][0] != b"0":
        pages.append(client.must("SCAN", pages[-1][0], *options))
    return pages


def pages_of(node, path):
    pages, cursor = [], ""
    while cursor is not None:
        status, _, body = node.http("GET", path + "&cursor=" + cursor, headers=basic("u"))
        check(status == 200, status, body)
        pages.append(body)
        cursor = json.loads(body)["cursor"]
    return pages


def all_it_is_told(node, bucket):
    with login(node, "u", "SELECT " + bucket) as client:
        told = client.pipeline(line.split() for line in (
            "GET a", "EXISTS m1 a", "TYPE a", "LPUSH a v", "SETNX a v", "RENAME a m1", "COPY m1 a", "OBJECT ENCODING a", "WATCH a",
            "SORT m1 GET *", "DBSIZE", "RANDOMKEY", "MEMORY USAGE a", "BUCKET INFO " + bucket, "INFO keyspace",
            "EVAL return(redis.pcall('exists','a')) 0", "CLUSTER GETKEYSINSLOT 15495 9", "CLUSTER COUNTKEYSINSLOT 15495"))
        stats = client.must("MEMORY", "STATS")
        told += [stats[stats.index(b"keys.count") + 1], [name for name in stats if str(name).startswith("b'db.")]]
        told += [sorted(client.must("KEYS", "*")), scan(client, "COUNT", 2), scan(client, "COUNT", 1, "MATCH", "x*")]
        check(sorted(key.decode() for _, page in told[-2] for key in page) == sorted(OWN_KEYS), told[-2])
        check(told[-3] == sorted(key.encode() for key in OWN_KEYS), told[-3])
        told += client.pipeline([("MULTI",), ("SCAN", 0, "COUNT", 1), ("KEYS", "*"), ("EXEC",)])
        told += [client.cmd("EVAL", "return redis.call('scan', 0, 'count', 1)", 0)]
    path = "/buckets/%s/kv" % bucket
    told += [node.http("GET", path + "/a", headers=basic("u"))[::2], node.http("GET", "/buckets", headers=basic("u"))[2]]
    told += [pages_of(node, path + "?limit=%d&prefix=%s" % both) for both in ((13, ""), (1, "x"), (5, "a"), (3, ""))]
    check([entry["key"] for page in told[-1] for entry in json.loads(page)["entries"]] == sorted(OWN_KEYS), told[-1])
    return told


def nothing_shows(nodes, buckets):
    make(nodes[0], "u", "+@all ~m* ~x:*:own ~zz %W~l")
    with nodes[0].client() as admin:
        for bucket, kind in buckets.items():
            admin.must("BUCKET", "CREATE", bucket, "MODE", *kind.split())
        for bucket in ["0", *buckets]:
            admin.must_all([("SELECT", bucket)] + [("SET", key, "v") for key in OWN_KEYS])
            all_it_is_told(nodes[0], bucket)  # its transaction gathers the bucket, which changes the order of SCAN
            before = [all_it_is_told(node, bucket) for node in nodes]
            check(set(admin.pipeline(("SET", key, "secret") for key in OTHER_KEYS)) == {"OK"})
            for node, told in zip(nodes, before):
                for was, now in zip(told, all_it_is_told(node, bucket)):
                    check(was == now, "it shows in bucket", bucket, was, now)


def test_answers_are_the_same_whether_other_keys_exist():
    with Node(args=("--ranges", "2")) as node:
        nothing_shows([node], {"q": "quorum", "g": "gossip"})


def test_lists_get_past_any_number_of_other_keys():
    with Node(args=("--ranges", "1")) as node, node.client() as admin:
        make(node, "u", "+@all ~*own")
        # more than a page ever passes over: a drawn number below 65,536, and the rest of a step of 10,000
        admin.must_all(["MSET"] + [word for i in range(1000) for word in ("secret%d.%d" % (part, i), "")] for part in range(80))
        admin.must("MSET", "a-own", "v", "z-own", "v")
        with login(node, "u") as client:
            pages = scan(client)
        check(len(pages) > 1 and [key for _, page in pages for key in page] == [b"a-own", b"z-own"], pages)
        pages = [json.loads(page) for page in pages_of(node, "/kv?limit=9")]
        check(len(pages) > 2 and [entry["key"] for page in pages for entry in page["entries"]] == ["a-own", "z-own"], pages)
        check(all(page["entries"] or re.fullmatch(r"\.[0-9]+", page["cursor"] or ".0") for page in pages), pages)
        make(node, "u", "+@all ~a* ~z*")
        check(len(pages_of(node, "/kv?limit=9")) == 1, "what cannot be in sight is not jumped over")


# ---- rights that change, and ways that last ----


def transactions(admin, node):
    make(node, "u", "+@all ~{t}a* bucket:0 (+@all %R~{t}a* bucket:1)")
    with login(node, "u") as client:
        refused(client, "SELECT", 2)
        check("unknown command" in str(client.pipeline([("GET", "{t}a"), ("stored|get", "{t}a", "")])[1]))
        replies = client.pipeline(line.split() for line in ("MULTI", "SELECT 1", "GET {t}a", "SET {t}a v", "EXEC"))
        check(replies[2] == "QUEUED" and is_refusal(replies[3]) and replies[4].word == "EXECABORT", replies)
        # a SELECT that fails leaves the bucket as it was
        make(node, "u", "+@all %R~{t}a* bucket:0 (+@all ~{t}a* bucket:99)")
        replies = client.pipeline(line.split() for line in ("MULTI", "SELECT 99", "SET {t}a v", "EXEC"))
        check(is_refusal(replies[2]) and replies[3].word == "EXECABORT", replies)
        for loss in ("-set", "resetkeys ~{t}a", "resetbuckets bucket:0", "resetbuckets bucket:0 (+select)"):
            make(node, "u", "+@all ~{t}a*")
            check(client.pipeline(line.split() for line in ("MULTI", "INCR {t}a", "SELECT 1", "SET {t}a1 v"))[3] == "QUEUED")
            admin.must("ACL", "SETUSER", "u", *loss.split())
            refused(client, "EXEC")
            check(admin.must("EXISTS", "{t}a") == 0 and "without MULTI" in str(client.cmd("EXEC")))
        make(node, "u", "+@all ~{t}a* bucket:0")
        client.must_all([("MULTI",), ("EVAL", "return redis.pcall('set', '{t}s', 'v')", 1, "{t}a"),
                         ("EVAL", "return redis.pcall('select', 1)", 1, "{t}a")])
        check(list(map(is_refusal, client.must("EXEC"))) == [True, True])
        client.must_all([("WATCH", "{t}a"), ("MULTI",)])
        admin.must("ACL", "SETUSER", "u", "resetkeys", "~*", "bucket:1")
        admin.must("ACL", "SETUSER", "u", "resetbuckets", "bucket:1")
        refused(client, "EXEC")
        refused(client, "GET", "{t}a")
        client.must("SELECT", 1)
        client.must("GET", "{t}a")
        admin.must("ACL", "SETUSER", "u", "resetbuckets", "bucket:0")
        refused(client, "GET", "{t}a")


def replies_and_jobs(admin, node):
    make(node, "u", "+@all -job|define ~{t}a*")
    make(node, "v", "+@all ~{t}v*")
    with login(node, "u") as mine, login(node, "v") as other:
        for client, key in ((admin, "{t}s"), (mine, "{t}a"), (other, "{t}v")):
            admin.must_all([("SET", key, key), ("RPUSH", key + "list", key)])
            for _ in range(2):
                check(client.must("DURAMEN.ONCE", "id", 1, "GETDEL", key) == key.encode(), "the reply to another user")
                check(client.must("DURAMEN.ONCE", "id", 2, "BLPOP", key + "list", 0)[1] == key.encode())
        admin.must_all([("JOB", "DEFINE", "show", "return get(KEY[1])"), ("SET", "{t}a", "mine")])
        job = mine.must("JOB", "SUBMIT", "show", "KEYS", 1, "{t}a")
        for client in (mine, admin):
            check(client.must("JOB", "WAIT", job, 60000) == client.must("JOB", "RESULT", job) == [b"finished", b"mine"])
            check(client.must("JOB", "LIST") == [[job, b"show", b"finished"]])
        for words in (("RESULT",), ("CANCEL",), ("WAIT", 1)):
            unknown = other.cmd("JOB", words[0], job[:-1] + b"x", *words[1:])
            check(isinstance(unknown, RespError) and other.cmd("JOB", words[0], job, *words[1:]) == unknown, words)
        check(other.must("JOB", "LIST") == [])
        text = b"\0\1\0\0\0x\x08\0\0\0return 1"  # as nodes put it in the place of a name
        check(isinstance(mine.cmd("JOB", "RUN", text, "KEYS", 1, "{t}a"), RespError), "a job that nobody has defined")


def waiting(admin, node):
    make(node, "u", "+@all ~{t}q*")
    with login(node, "u") as loses, login(node, "u") as keeps, node.client() as near:
        loses.send("BLPOP", "{t}q1", 0)
        keeps.send("DURAMEN.ONCE", "waits", 1, "BLPOP", "{t}q2", 0)
        eventually(lambda: b"blocked_clients:2" in near.must("INFO", "clients"))
        admin.must("ACL", "SETUSER", "u", "resetkeys", "~{t}q2")
        eventually(lambda: b"blocked_clients:1" in near.must("INFO", "clients"), 5)
        check(is_refusal(loses.read()))
        admin.must_all([("RPUSH", "{t}q1", "v"), ("RPUSH", "{t}q2", "v")])
        check(keeps.read() == [b"{t}q2", b"v"] and admin.must("LPOP", "{t}q1") == b"v")


def owning(admin, node):
    """OWN over both protocols."""
    admin.must_all([("BUCKET", "CREATE", "locks", "MODE", "directory"), ("SELECT", "locks")])
    admin.must("OWN", "k", "TTL", 60000)
    for loss in ("resetkeys", "-own", "resetbuckets", "off"):
        make(node, "u", "+@all ~k")
        with login(node, "u", "SELECT locks") as client, contextlib.closing(node.http_connection()) as http:
            client.send("OWN", "k", "WAIT", 60000)
            client.send("PING")
            http.request("POST", "/buckets/locks/own/k?wait_ms=60000", headers=basic("u"))
            eventually(lambda: len(json.loads(node.http("GET", "/directory/locks/k")[2])["queue"]) == 2)
            admin.must("ACL", "SETUSER", "u", "~other")
            admin.must("ACL", "SETUSER", "u", loss)
            check(http.getresponse().status == 403, loss)
            if loss == "off":  # a connection that is logged in stays so
                admin.must("OWN.RELEASE", "k")
                check(isinstance(client.read(), int))
            else:
                check(is_refusal(client.read()), loss)
            check(client.read() == "PONG")
        eventually(lambda: json.loads(node.http("GET", "/directory/locks/k")[2])["queue"] == [])
    admin.must("SELECT", 0)


def next_event(feed):
    while (push := feed.read())[1] == b"position":
        pass
    return push


def watching(admin, node):
    """A changefeed goes on only while its user may read the same keys of its prefix."""
    for change, ends in (("resetkeys ~{t}a*", True), ("resetkeys %W~{t}*", True), ("~{t}c?", False)):
        make(node, "u", "+@all ~{t}a* ~{t}b? ~other")
        with login(node, "u", "HELLO 3", "DURAMEN.WATCH {t}") as feed, Watch(node, "{t}", headers=basic("u")) as watch:
            admin.must("ACL", "SETUSER", "u", "resetkeys", "~{t}b?", "%R~{t}a*", "~{t}ab", "~elsewhere*", "-get")
            admin.must("SET", "{t}a", "v")
            check(next_event(feed)[3] == b"{t}a" and watch.next()["key"] == "{t}a", "a needless reset")
            admin.must("ACL", "SETUSER", "u", *change.split())
            admin.must("SET", "{t}c1", "v")
            reset = next_event(feed)
            check(reset[1] == b"reset" and (reset[2] == b"") == ends and watch.next()["event"] == "reset", change, reset)
            check(ends or (next_event(feed)[3] == b"{t}c1" and watch.next()["key"] == "{t}c1"))
    make(node, "v", "+@all ~{t}a*")
    with login(node, "u", "HELLO 3", "DURAMEN.WATCH {t}") as feed:
        feed.send("AUTH", "v", "pw")
        while (reply := next_event(feed)) == "OK":
            pass
        check(reply[1:3] == [b"reset", b""], "the feed goes on under a user with fewer keys", reply)


def streaming(admin, node):
    make(node, "u", "+@all ~* &*")
    with login(node, "u", "SUBSCRIBE a") as loses, login(node, "u", "PSUBSCRIBE a") as keeps:
        admin.must("ACL", "SETUSER", "u", "-subscribe")
        check(is_closed(loses) and not is_closed(keeps))
    with login(node, "u", "HELLO 3", "CLIENT TRACKING ON BCAST PREFIX {t}a") as cache:
        admin.must("ACL", "SETUSER", "u", "resetkeys", "~{t}a*")
        check(cache.cmd("PING") == "PONG", "a needless invalidation")
        admin.must("ACL", "SETUSER", "u", "bucket:1")
        check(cache.read() == [b"invalidate", None])
    for loser in "uv":
        for name in "uv":
            make(node, name, "+@all ~* &*")
        with login(node, "u") as cache, login(node, "v") as target:
            cache.must("CLIENT", "TRACKING", "ON", "BCAST", "REDIRECT", target.must("CLIENT", "ID"))
            target.must("SUBSCRIBE", "__redis__:invalidate")
            admin.must("ACL", "SETUSER", loser, "resetkeys")
            check(target.read() == [b"message", b"__redis__:invalidate", None], loser)
    make(node, "u", "+@all ~* &*")
    connections = {path: node.http_connection() for path in ("/subscribe?channel=a", "/status/stream", "/watch")}
    for path, connection in connections.items():
        connection.request("GET", path, headers=basic("u"))
    streams = [connection.getresponse() for connection in connections.values()]
    admin.must("ACL", "SETUSER", "u", "off")
    for stream in streams:
        with stream:
            check(stream.status == 200)
            eventually(lambda rest=stream.fp: not rest.read1(), 5, "a stream ends when its user is disabled")


def test_jobs_and_backups_end_with_their_permissions():
    jobs = temp_folder()
    with open(os.path.join(jobs, "slow"), "w") as file:
        file.write("#!/bin/sh\nexec sleep 20\n")
    os.chmod(file.name, 0o755)
    with Node(args=["--jobs-dir", jobs]) as node, node.client() as admin:
        make(node, "u", "+@all ~*")
        with login(node, "u") as runs:
            runs.send("JOB", "RUN", "slow", "KEYS", 1, "k")
            eventually(lambda: b"cmd=job|run" in admin.must("CLIENT", "LIST"))
            expect_outage()  # a job that is stopped midway gets -UNKNOWN
            admin.must("ACL", "SETUSER", "u", "resetkeys")
            check("lost its permissions" in str(runs.read()))
        admin.must_all([("SET", i, os.urandom(1 << 20)) for i in range(32)])  # more than the sockets hold
        make(node, "u", "+@all ~*")
        with contextlib.closing(node.http_connection()) as http:
            http.request("GET", "/backup", headers=basic("u"))
            backup = http.getresponse()
            admin.must("ACL", "SETUSER", "u", "-dump")
            size = 0
            with contextlib.suppress(ConnectionError):
                while part := backup.fp.read1():
                    size += len(part)
                    check(size < 32 << 20, "the backup goes on")


def test_job_wait_ends_with_its_permission():
    with Node() as node, node.client() as admin:
        make(node, "u", "+@all ~*")
        admin.must("JOB", "DEFINE", "busy", "i = 0; while i < 9000 { i = i + 1 }")
        with login(node, "u") as waits:
            job = waits.pipeline([("JOB", "SUBMIT", "busy", "KEYS", 1, "k")] * 10000)[-1]  # seconds of work, in order
            waits.send("JOB", "WAIT", job, 60000)
            waits.send("PING")
            eventually(lambda: b"cmd=job|wait" in admin.must("CLIENT", "LIST"))
            admin.must("ACL", "SETUSER", "u", "-job|wait")
            reply = waits.read()
            check(is_refusal(reply) and waits.read() == "PONG", reply)


def is_closed(client):
    try:
        return client.cmd("PING") is None
    except ConnectionLost:
        return True


def listening(admin, node):
    """The keys are in one range, so that the event of the last one comes last."""
    make(node, "u", "+@all ~{t}e* %W~{t}w* &* bucket:0")
    admin.must("CONFIG", "SET", "notify-keyspace-events", "KE$")
    events, tracked, told, feed = (login(node, "u", "HELLO 3") for _ in range(4))
    events.must("PSUBSCRIBE", "__key*")
    tracked.pipeline([("CLIENT", "TRACKING", "ON"), ("GET", "{t}s"), ("GET", "{t}e1"), ("GET", "{t}e")])
    told.must("CLIENT", "TRACKING", "ON", "BCAST")
    feed.must("DURAMEN.WATCH", "")
    with Watch(node, headers=basic("u")) as watch:
        admin.must_all([("SET", "{t}s", "v"), ("SET", "{t}w", "v"), ("SELECT", 1), ("SET", "{t}e1", "v"), ("SELECT", 0)])
        admin.must("SET", "{t}e", "v")
        check(watch.next()["key"] == "{t}e")
        check([events.read()[2:] for _ in range(2)] == [[b"__keyspace@0__:{t}e", b"set"], [b"__keyevent@0__:set", b"{t}e"]])
        check(tracked.read() == told.read() == [b"invalidate", [b"{t}e"]])
        while (push := feed.read())[1] == b"position":
            check(isinstance(push, PushReply))
        check(push[3] == b"{t}e", push)
        admin.must("CONFIG", "SET", "notify-keyspace-events", "")
        told.must("SUBSCRIBE", "kept")
        with node.client() as other:
            other.must("SUBSCRIBE", "__keyspace@0__:{t}s")
            check(tracked.must("PUBSUB", "CHANNELS") == [b"kept"])
        streams = [node.http_connection(), node.http_connection()]
        for stream, path in zip(streams, ("/subscribe?channel=lost", "/status/stream")):
            stream.request("GET", path, headers=basic("u"))
        streams = [stream.getresponse() for stream in streams]
        admin.must("ACL", "SETUSER", "u", "resetchannels", "&kept", "&__keyspace*", "-duramen.watch", "-info")
        check(is_closed(events) and not is_closed(told), "who has lost a channel is closed, and nobody else")
        admin.must("SET", "{t}e", "v")
        check(watch.next()["event"] == "reset")
        for stream in streams:
            with stream:
                check(stream.status == 200)
                eventually(lambda rest=stream.fp: not rest.read1(), 5, "a stream ends with its right")
    for client in (events, tracked, told, feed):
        client.close()


def test_a_monitor_ends_with_its_right():
    with Node() as node, node.client() as admin:
        for loss in ("-monitor", "resetkeys ~{t}a*"):
            make(node, "u", "+@all ~*")
            with login(node, "u", "MONITOR") as monitor:
                admin.must("ACL", "SETUSER", "u", "&news")
                admin.must("ECHO", "shown")
                check("shown" in monitor.read())
                admin.must("ACL", "SETUSER", "u", *loss.split())
                check(is_closed(monitor), "a monitor goes on after", loss)


LASTING = (transactions, replies_and_jobs, waiting, listening, owning, watching, streaming)


@labels("long")
def test_ways_that_last_on_one_node():
    with Node() as node, node.client() as admin:
        for part in LASTING:
            part(admin, node)


def script_denials_are_logged_on(node, cluster):
    make(node, "u", "+@all ~{t}a*")
    caught = ("EVAL", "redis.pcall('GET', '{t}x') redis.pcall('GET', '{t}x') return 7", 1, "{t}a")
    fatal = ("EVAL", "return redis.call('SET', '{t}y', 1)", 1, "{t}a")
    with login(node, "u") as client:
        check(client.cmd(*caught) == 7 and isinstance(client.cmd(*fatal), RespError))
        check([client.cmd(*command) for command in (("MULTI",), caught, ("EXEC",))][-1] == [7])
    logged = []
    for other in cluster:
        with other.client() as admin:
            log = [dict(zip(entry[::2], entry[1::2])) for entry in admin.must("ACL", "LOG", 128)]
        counts = {entry[b"object"]: entry[b"count"] for entry in log if entry[b"context"] == b"lua"}
        if [counts.get(b"{t}x"), counts.get(b"{t}y")] == [4, 1]:
            logged.append(other)
    check(node in logged and len(logged) >= 2, "the client's node and the leader have them", [one.name for one in logged])


def test_through_a_node_that_sends_commands_on():
    with Cluster(3, ranges=4, args=[*PATIENT, *KEEP_LEADER]) as cluster:
        node = elsewhere(cluster, "%7Bt%7D")
        with next(other for other in cluster if other is not node).client() as admin:
            for part in LASTING:
                part(admin, node)
            admin.must("FLUSHALL")
        nothing_shows([node], {"t": "leader TOGETHER"})
        script_denials_are_logged_on(node, cluster)


main()
