#!/usr/bin/env python3
"""docs/FROM-REDIS.md is true, and MIGRATE brings data over, against each server of redis_peers.py."""

import fnmatch
import os
import re
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import RespError, answered, check, main  # noqa: E402
from lib import SOURCE, Node, labels, skip_part  # noqa: E402
from redis_peers import PEERS, SMALL, Peer  # noqa: E402

PASSWORD = "correct-horse"
DAY_MS = 86400 * 1000

with open(os.path.join(SOURCE, "docs", "FROM-REDIS.md"), encoding="utf-8") as page:
    SECTIONS = dict(re.findall(r"^#+ ([^\n]*)\n(.*?)(?=^#|\Z)", page.read(), re.M | re.S))


def rows(section):
    """Of its table: the words in backticks of the first column, and the second column."""
    return [(re.findall(r"`([^`]*)`", first), second) for first, second in re.findall(r"^\| (.*?) \| (.*) \|$", SECTIONS[section], re.M)]


def first_column(section):
    return [word.lower() for words, _ in rows(section) for word in words]


def peers():
    """A connection to each, which knows its `version`, as "Valkey 9.1"."""
    for program in PEERS:
        with Peer(program=program) as peer:
            name, number = re.findall(r"(redis|valkey)_version:(\d+\.\d+)", peer.client.must("INFO", "server").decode())[-1]
            peer.client.version = "%s %s" % (name.title(), number)
            print("against", peer.client.version)
            yield peer.client


def commands_of(client):
    return {name.decode().lower().replace("|", " ") for name in client.must("COMMAND", "LIST")}


def matches(name, patterns):
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)


def test_the_page_is_true():
    with Node(args=SMALL) as node:
        client = node.client()
        ours = commands_of(client)
        for section in SECTIONS:
            if section.startswith("Missing from"):
                check(not [name for name in ours if matches(name, first_column(section))], "it is not missing", section)
        for names, advice in rows("Settings"):
            for name in names if advice.startswith("The same, by `CONFIG SET`") else ():
                value = {"acl-pubsub-default": "allchannels", "maxmemory": "1gb", "maxmemory-policy": "allkeys-lru"}.get(name, 77)
                check(client.cmd("CONFIG", "SET", name, value) == "OK", name)
    for theirs in peers():
        section = "Missing from " + theirs.version
        if section not in SECTIONS:
            skip_part("the page has no list for %s" % theirs.version)
            continue
        listed = first_column("Missing from Redis 7.0") + first_column(section)
        # of a command that is missing as a whole, the subcommands are not named
        missing = {name for name in commands_of(theirs) - ours if " " not in name or name.split()[0] in ours}
        check(all(matches(name, listed) for name in missing), "not on the page", [name for name in missing if not matches(name, listed)])
        check(all(fnmatch.filter(missing, pattern) for pattern in listed), "on the page in vain", listed, missing)
        if theirs.version == "Redis 7.0":
            settings = [name.decode() for name in theirs.must("CONFIG", "GET", "*")[::2]]
            unnamed = [name for name in settings if not matches(name, first_column("Settings"))]
            check(not unnamed and all(fnmatch.filter(settings, pattern) for pattern in first_column("Settings")), unnamed)


@labels("long")
def test_users_are_made_from_the_lines_of_acl_list():
    with Node(args=SMALL) as node:
        client = node.client()
        for theirs in peers():
            names = [b"@" + name for name in theirs.must("ACL", "CAT")] + theirs.must("COMMAND", "LIST")
            for name in names:
                theirs.must("ACL", "SETUSER", name, "reset", "~*", "+@all", b"-" + name, "(%R~a*", b"+" + name + b")")
            theirs.cmd("ACL", "SETUSER", "valkey", "db=1,0", "(resetdbs +get)")
            lines = [line.split()[1:] for line in theirs.must("ACL", "LIST") if not line.startswith(b"user default ")]
            replies = client.pipeline(("ACL", "SETUSER", name, "reset", *rules) for name, *rules in lines)
            check(all(reply == "OK" for reply in replies), [reply for reply in replies if reply != "OK"])
            check(client.must("ACL", "DRYRUN", "shutdown", "GET", "k") == "OK")


def fill(client):
    """Every type, in a small and in a large encoding, without and with a time to live."""
    for size in (3, 600):
        for life in (0, DAY_MS):
            def key(kind):
                return b"%s:%d:%d \xff\0" % (kind.encode(), size, life)

            words = [b"word \xfe\0%d" % i for i in range(size)]
            made = [("SET", key("string"), b"".join(words)), ("INCRBY", key("number"), size), ("RPUSH", key("list"), *words),
                    ("SADD", key("set"), *words), ("SADD", key("numbers"), *range(size)), ("PFADD", key("count"), *words),
                    ("HSET", key("hash"), *(part for word in words for part in (word, word[::-1]))),
                    ("ZADD", key("zset"), "-inf", "least", *(part for i, word in enumerate(words) for part in (i / 7, word))),
                    ("SETBIT", key("bits"), size, 1), ("GEOADD", key("places"), 13.4, 52.5, "Berlin"),
                    *(("XADD", key("stream"), "%d-1" % (i + 1), "field", word) for i, word in enumerate(words))]
            more = [("XGROUP", "CREATE", key("stream"), "group", 0), ("XDEL", key("stream"), "3-1"),
                    ("XREADGROUP", "GROUP", "group", "ann", "COUNT", 2, "STREAMS", key("stream"), ">")]
            ends = [("PEXPIRE", name, life) for name in {command[1] for command in made} if life]
            check(not [reply for reply in client.pipeline(made + more + ends) if isinstance(reply, RespError)])
    client.must("HSET", "fields", "stays", 1, "goes", 2)
    client.cmd("HPEXPIRE", "fields", DAY_MS, "FIELDS", 1, "goes")  # where fields can expire


def content(client, key):
    kind = answered(client, "TYPE", key)
    if kind == "stream":
        return client.must("XRANGE", key, "-", "+"), client.must("XPENDING", key, "group"), client.must("XINFO", "GROUPS", key)[0][:8]
    if kind == "string":
        return client.must("GET", key)
    if kind == "list":
        return client.must("LRANGE", key, 0, -1)
    if kind == "set":
        return sorted(client.must("SMEMBERS", key))
    if kind == "zset":
        words = client.must("ZRANGE", key, 0, -1, "WITHSCORES")
        return words[::2], [float(score) for score in words[1::2]]
    check(kind == "hash", key, kind)
    words = client.must("HGETALL", key)
    return dict(zip(words[::2], words[1::2]))


def compare(theirs, ours, keys):
    check(keys and sorted(answered(ours, "KEYS", "*")) == sorted(keys))
    for key in keys:
        check(content(theirs, key) == content(ours, key), key)
        ends = [client.must("PEXPIRETIME", key) for client in (theirs, ours)]
        check(abs(ends[0] - ends[1]) < 60000 and (ends[0] == -1) == (ends[1] == -1), key, ends)
        fields = ("HPEXPIRETIME", key, "FIELDS", 2, "stays", "goes")
        if not isinstance(times := theirs.cmd(*fields), RespError):
            check(ours.cmd(*fields) == times, key, times)


def test_all_types_come_over():
    for theirs in peers():
        with Node(args=SMALL + ["--requirepass", PASSWORD]) as node:
            ours = node.client()
            ours.must("AUTH", PASSWORD)
            fill(theirs)
            keys = theirs.must("KEYS", "*")
            theirs.must("MIGRATE", "127.0.0.1", node.resp_port, "", 1, 60000, "COPY", "AUTH", PASSWORD, "KEYS", *keys)
            ours.must("SELECT", 1)
            compare(theirs, ours, keys)


main()
