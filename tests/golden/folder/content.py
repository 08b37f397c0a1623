"""What the archives *-types.tar.xz hold. make.py writes each entry, and tests/blackbox/upgrades/golden_folders.py asks for it.

Expected answers are computed here, never recorded from a node. Round "a" is written before a clean stop, so it lies in
the store. Round "b" is written after the restart and followed by kill -9, so it lies in the log alone; it also changes
collections of round "a". The archives were made from this text, so its writes and answers never change.
"""
import hashlib
import json
import struct

FAR = 4102444800000  # 1 January 2100, in ms
WIDE = b"0123456789abcdef" * 40  # longer than what a page keeps inline
ALL_BYTES = bytes(range(256))


def b(x):
    return x if isinstance(x, bytes) else str(x).encode()


def flat(pairs):
    return [b(word) for pair in pairs for word in pair]


def chunks(items, n):
    return [items[i:i + n] for i in range(0, len(items), n)]


def as_dict(reply):
    return dict(zip(reply[::2], reply[1::2]))


def fields(*names):
    return lambda reply: [as_dict(reply)[b(n)] for n in names]


class Plan:
    def __init__(self):
        self.writes = {"a": [], "b": []}  # round: [(bucket, command)]
        self.questions = []               # (bucket, command, expected, view)
        self.keys = {}                    # bucket: all its keys
        self.trials = []                  # (commands of a new connection, how the last reply begins)
        self.named = []                   # the buckets that have names
        self.bucket = "0"

    def do(self, when, *command):
        self.writes[when].append((self.bucket, command))

    def ask(self, command, expected, view=lambda reply: reply):
        self.questions.append((self.bucket, command, expected, view))

    def key(self, key, kind, ends=-1, leader=True):
        self.keys.setdefault(self.bucket, set()).add(b(key))
        self.ask(("TYPE", key), kind)
        if leader:
            self.ask(("PEXPIRETIME", key), ends)


def strings(p, r):
    values = {"plain": b"hello", "empty": b"", "number": b"-9223372036854775808", "bytes": ALL_BYTES, "utf8": "Grüße 世界".encode(),
              "page": b"p" * 4000, "large": WIDE * 2000, "k" * 4000: b"under a long key"}
    for name, value in values.items():
        p.do(r, "SET", f"{r}:s:{name}", value)
        p.key(f"{r}:s:{name}", "string")
        p.ask(("GET", f"{r}:s:{name}"), value)
    odd = b(r) + b":\x00\xff\r\n key"
    p.do(r, "SET", odd, "binary key", "PXAT", FAR + 1)
    p.key(odd, "string", FAR + 1)
    p.ask(("GET", odd), b"binary key")
    p.do(r, "SET", f"{r}:deleted", "x")
    p.do("b", "DEL", f"{r}:deleted")
    p.do(r, "SET", f"{r}:expired", "x", "PX", 1)
    p.ask(("MGET", f"{r}:deleted", f"{r}:expired"), [None, None])
    for bit in (0, 7, 100003):
        p.do(r, "SETBIT", f"{r}:bits", bit, 1)
    p.key(f"{r}:bits", "string")
    p.ask(("GET", f"{r}:bits"), b"\x81" + bytes(12499) + b"\x10")
    for name, n in (("sparse", 10), ("dense", 6000)):
        p.do(r, "PFADD", f"{r}:hll:{name}", *range(n))
        p.key(f"{r}:hll:{name}", "string")
        p.ask(("PFCOUNT", f"{r}:hll:{name}"), True, lambda count, n=n: abs(count - n) <= n // 50)
    p.ask(("STRLEN", f"{r}:hll:dense"), 12304)
    p.do(r, "GEOADD", f"{r}:geo", "13.405", "52.52", "berlin", "2.3522", "48.8566", "paris")
    p.key(f"{r}:geo", "zset")
    p.ask(("GEOHASH", f"{r}:geo", "berlin", "paris"), [b"u33dc0", b"u09tvw"], lambda hashes: [h[:6] for h in hashes])


def members(n):
    return [b"m%06d" % i for i in range(n)] + ([WIDE + b"1", WIDE + b"2", ALL_BYTES, b""] if n > 100 else [])


def collections(p, r, size, n):
    def name(kind):
        return f"{r}:{kind}:{size}"

    ms = members(n)

    key, pairs = name("hash"), {m: (WIDE if i % 997 == 1 and n > 100 else b"v%d" % (i % 10)) for i, m in enumerate(ms)}
    for part in chunks(list(pairs.items()), 2000):
        p.do(r, "HSET", key, *flat(part))
    p.do("b", "HDEL", key, ms[2])
    p.do("b", "HSET", key, "late", "1")
    del pairs[ms[2]]
    pairs[b"late"] = b"1"
    p.key(key, "hash")
    p.ask(("HGETALL", key), pairs, as_dict)
    p.ask(("HLEN", key), len(pairs))

    key, few = name("hash-expiring"), ms[:3000]
    for part in chunks(few, 1000):
        p.do(r, "HSET", key, *flat((m, "v") for m in part))
    for step in (1, 2):
        p.do(r, "HPEXPIREAT", key, FAR + step, "FIELDS", len(few[step::3]), *few[step::3])
    p.do(r, "HSET", key, "gone", "x")
    p.do(r, "HPEXPIRE", key, 1, "FIELDS", 1, "gone")
    p.do("b", "PEXPIREAT", key, FAR + 9)
    p.key(key, "hash", FAR + 9)
    p.ask(("HGETALL", key), {m: b"v" for m in few}, as_dict)
    p.ask(("HPEXPIRETIME", key, "FIELDS", len(few), *few), [FAR + i % 3 if i % 3 else -1 for i in range(len(few))])

    key = name("list")
    for part in chunks(ms, 2000):
        p.do(r, "RPUSH", key, *part)
    p.do(r, "LPOP", key)
    p.do("b", "LPUSH", key, "front")
    p.do("b", "LSET", key, n // 2, "middle")
    items = [b"front"] + ms[1:]
    items[n // 2] = b"middle"
    p.key(key, "list")
    p.ask(("LRANGE", key, 0, -1), items)
    p.ask(("LINDEX", key, n - 2), items[n - 2])

    for key, given in ((name("set"), ms), (name("set-of-numbers"), [b(i - 2) for i in range(min(n, 3000))])):
        for part in chunks(given, 2000):
            p.do(r, "SADD", key, *part)
        p.do("b", "SREM", key, given[1])
        p.key(key, "set")
        p.ask(("SMEMBERS", key), sorted(given[:1] + given[2:]), sorted)
        p.ask(("SMISMEMBER", key, given[-1], given[1]), [1, 0])

    key, scores = name("zset"), {m: (i % 50) / 4 - 3 for i, m in enumerate(ms)}
    scores.update({b"lowest": float("-inf"), b"highest": float("inf"), b"tenth": 0.1})
    for part in chunks(list(scores.items()), 2000):
        p.do(r, "ZADD", key, *flat((s, m) for m, s in part))
    p.do("b", "ZINCRBY", key, 1000, ms[0])
    scores[ms[0]] += 1000
    ranked = sorted(scores.items(), key=lambda pair: (pair[1], pair[0]))
    p.do(r, "PEXPIREAT", key, FAR + 5)
    p.key(key, "zset", FAR + 5)
    p.ask(("ZRANGE", key, 0, -1, "WITHSCORES"), ranked, lambda reply: [(m, float(s)) for m, s in zip(reply[::2], reply[1::2])])
    p.ask(("ZRANK", key, ranked[len(ranked) // 2][0]), len(ranked) // 2)

    key, count = name("stream"), max(6, min(n, 1500))
    entries = [[b"%d-%d" % (1000 + i // 2, i % 2), [b"n", b(i % 10), b"text", WIDE if i % 500 == 7 else b"t"]] for i in range(count)]
    for entry_id, body in entries:
        p.do(r, "XADD", key, entry_id, *body)
    given = count // 2
    p.do(r, "XGROUP", "CREATE", key, "idle", "$")
    p.do(r, "XGROUP", "CREATE", key, "workers", "0")
    p.do(r, "XGROUP", "CREATECONSUMER", key, "workers", "unused")
    p.do(r, "XREADGROUP", "GROUP", "workers", "ann", "COUNT", given, "STREAMS", key, ">")
    p.do("b", "XACK", key, "workers", entries[0][0])
    p.do("b", "XCLAIM", key, "workers", "ben", 0, entries[1][0], "RETRYCOUNT", 7, "TIME", 1700000000000)
    p.do("b", "XDEL", key, entries[-1][0])
    p.key(key, "stream")
    p.ask(("XRANGE", key, "-", "+"), entries[:-1])
    p.ask(("XINFO", "STREAM", key), [count - 1, entries[-1][0], entries[-1][0], count, 2],
          fields("length", "last-generated-id", "max-deleted-entry-id", "entries-added", "groups"))
    p.ask(("XINFO", "GROUPS", key), [[b"idle", 0, 0, entries[-1][0]], [b"workers", 3, given - 1, entries[given - 1][0]]],
          lambda groups: [fields("name", "consumers", "pending", "last-delivered-id")(g) for g in groups])
    p.ask(("XPENDING", key, "workers", "-", "+", count), [(entries[1][0], b"ben", 7)] + [(e[0], b"ann", 1) for e in entries[2:given]],
          lambda rows: [(row[0], row[1], row[3]) for row in rows])
    p.ask(("XINFO", "STREAM", key, "FULL", "COUNT", 1), 1700000000000,
          lambda reply: as_dict(as_dict(reply)[b"groups"][1])[b"pending"][0][2])


def code(p, r):
    library = f"#!lua name=lib_{r}\nredis.register_function{{function_name='get_{r}', flags={{'no-writes'}}, " \
        "callback=function(keys) return redis.call('GET', keys[1]) end}\n"
    p.do(r, "FUNCTION", "LOAD", library)
    p.ask(("FCALL_RO", f"get_{r}", 1, f"{r}:s:plain"), b"hello")
    p.ask(("FUNCTION", "LIST", "LIBRARYNAME", f"lib_{r}", "WITHCODE"), [b(library)], lambda reply: fields("library_code")(reply[0]))
    script = f"return ARGV[1] .. ' of round {r}'"
    p.do(r, "SCRIPT", "LOAD", script)
    p.ask(("EVALSHA", hashlib.sha1(b(script)).hexdigest(), 0, "script"), b(f"script of round {r}"))


def users(p, r):
    def digest(password):
        return hashlib.sha256(b(password)).hexdigest().encode()

    p.do(r, "ACL", "SETUSER", f"app_{r}", "on", ">one", ">two", "~app:*", "%R~shared:*", "&news.*", "+@all", "-@dangerous",
         "(+get ~other:*)")
    p.ask(("ACL", "GETUSER", f"app_{r}"), [[digest("one"), digest("two")], b"+@all -@dangerous", b"~app:* %R~shared:*", b"&news.*"],
          fields("passwords", "commands", "keys", "channels"))
    for command, allowed in ((("SET", "app:1", 1), True), (("SET", "shared:1", 1), False), (("GET", "shared:1"), True),
                             (("GET", "other:1"), True), (("SET", "other:1", 1), False), (("FLUSHALL",), False),
                             (("PUBLISH", "sport", 1), False)):
        p.ask(("ACL", "DRYRUN", f"app_{r}", *command), allowed, lambda reply: reply == "OK")
    p.do(r, "ACL", "SETUSER", f"off_{r}", "off", ">one", "~*", "+@read")
    p.ask(("ACL", "GETUSER", f"off_{r}"), True, lambda reply: b"off" in map(b, as_dict(reply)[b"flags"]))
    p.do(r, "ACL", "SETUSER", f"limited_{r}", "on", ">one", "~*", "+@all", f"bucket:quota_{r}", "maxrate:5000", "maxconnections:50")
    rules = {b(f"limited_{r}"), b(f"bucket:quota_{r}"), b"maxrate:5000", b"maxconnections:50"}
    p.ask(("ACL", "LIST"), True, lambda lines: any(rules <= set(line.split()) for line in lines))
    p.trials += [([("AUTH", f"app_{r}", "two")], "OK"), ([("AUTH", f"app_{r}", "three")], "WRONGPASS"),
                 ([("AUTH", f"off_{r}", "one")], "WRONGPASS"), ([("AUTH", f"limited_{r}", "one"), ("GET", "x")], "NOPERM"),
                 ([("SELECT", f"quota_{r}"), ("SET", "fourth", "x")], "OOM")]


def own_things(p, r, quotas):
    """What Redis does not have."""
    p.bucket = "0"
    p.do(r, "JOB", "DEFINE", f"job_{r}", "return get(KEY[1]) .. ARG[1]")
    p.ask(("JOB", "SHOW", f"job_{r}"), b"return get(KEY[1]) .. ARG[1]")
    p.ask(("JOB", "READ", f"job_{r}", "KEYS", 1, f"{r}:s:plain", "ARGS", "!"), b"hello!")
    for bucket, words, info in (
            ("leader", "leader", {"mode": b"leader"}),
            ("together", "leader TOGETHER", {"mode": b"leader", "together": 1}),
            ("quota", "leader MAXKEYS 3 MAXBYTES 1mb", {"max_keys": 3, "max_bytes": 1 << 20, "eviction": b"noeviction", "keys": 3}),
            ("cache", "leader MAXBYTES 64mb EVICTION allkeys-lfu", {"max_bytes": 64 << 20, "eviction": b"allkeys-lfu"}),
            ("directory", "directory PROTOCOL ivy TREE star", {"mode": b"directory", "protocol": b"ivy", "tree": b"star"}),
            ("quorum", "quorum", {"mode": b"quorum"}),
            ("gossip", "gossip", {"mode": b"gossip"})):
        if "max_bytes" in info and not quotas:
            continue
        p.bucket = "0"
        p.named.append(f"{bucket}_{r}")
        p.do(r, "BUCKET", "CREATE", f"{bucket}_{r}", "MODE", *words.split())
        p.ask(("BUCKET", "INFO", f"{bucket}_{r}"), list(info.values()), fields(*info))
        p.bucket, leader = f"{bucket}_{r}", words.startswith("leader")
        p.do(r, "SET", "deleted", "x")
        p.do(r, "DEL", "deleted")
        p.ask(("GET", "deleted"), None)
        for key, value in (("small", b(bucket)), ("large", WIDE * 50)):
            p.do(r, "SET", key, value)
            p.key(key, "string", leader=leader)
            p.ask(("GET", key), value)
        p.do(r, "SET", "expiring", "later", "PXAT", FAR)
        p.key("expiring", "string", FAR, leader)
        p.ask(("TTL", "expiring"), True, lambda seconds: seconds > 10 ** 8)
        if bucket in ("gossip", "directory"):
            p.do(r, "INCRBY", "count", 40)
            p.do("b", "DECR", "count")
            p.do(r, "SADD", "tags", "x", "y", "z")
            p.do("b", "SREM", "tags", "y")
            p.key("count", "string", leader=False)
            p.key("tags", "set", leader=False)
            p.ask(("GET", "count"), b"39")
            p.ask(("SMEMBERS", "tags"), [b"x", b"z"], sorted)
        if bucket == "directory":
            collections_in_directory(p, r)
            del p.keys[p.bucket]  # such a bucket cannot be listed
        if bucket == "together":
            collections(p, r, "small", 5)
            collections(p, r, "large", 1200)
    p.bucket = "0"
    p.do(r, "BUCKET", "CREATE", f"dropped_{r}", "MODE", "leader")
    p.bucket = f"dropped_{r}"
    p.do(r, "SET", "ghost", "x")
    p.bucket = "0"
    p.do("b", "BUCKET", "DROP", f"dropped_{r}")


def collections_in_directory(p, r):
    for key, write, read, expected in (("h", ("HSET", "f", "v"), ("HGETALL",), [b"f", b"v"]),
                                       ("l", ("RPUSH", "1", "2"), ("LRANGE", 0, -1), [b"1", b"2"]),
                                       ("z", ("ZADD", "1.5", "m"), ("ZSCORE", "m"), b"1.5"),
                                       ("x", ("XADD", "1-1", "f", "v"), ("XRANGE", "-", "+"), [[b"1-1", [b"f", b"v"]]])):
        p.do(r, write[0], key, *write[1:])
        p.ask((read[0], key, *read[1:]), expected)


def format_6(p, r):
    """A regrouped bucket, a sorted set with stale members, a copy of a large key, and a released stream entry."""
    name, ms = f"regrouped_{r}", members(20000)[:20000]
    p.named.append(name)
    p.do(r, "BUCKET", "CREATE", name, "MODE", "leader")
    p.bucket = name
    for part in chunks(list(enumerate(ms)), 2000):
        p.do(r, "ZADD", "{z}trimmed", *flat(part))
    p.do(r, "ZREMRANGEBYRANK", "{z}trimmed", 0, -1001)
    p.do(r, "COPY", "{z}trimmed", "{z}copy")
    for key in ("{z}trimmed", "{z}copy"):
        p.key(key, "zset")
        p.ask(("ZRANGE", key, 0, -1), ms[-1000:])
        p.ask(("ZMSCORE", key, ms[-1001], ms[-1000]), [None, b"19000"])
    p.do(r, "XADD", "stream", "1-1", "f", "v")
    p.do(r, "XGROUP", "CREATE", "stream", "g", 0)
    p.do(r, "XREADGROUP", "GROUP", "g", "ann", "STREAMS", "stream", ">")
    p.do(r, "XNACK", "stream", "g", "FAIL", "IDS", 1, "1-1")
    p.do(r, "XCFGSET", "stream", "IDMP-MAXSIZE", 7)
    p.do(r, "XADD", "stream", "IDMP", "producer", "id", "*", "f", "v")
    p.key("stream", "stream")
    p.ask(("XPENDING", "stream", "g", "-", "+", 9), [[b"1-1", b"", -1, 1]])
    p.ask(("XINFO", "STREAM", "stream"), [2, 7, 1], fields("length", "idmp-maxsize", "iids-added"))
    p.do(r, "BUCKET", "SET", name, "TOGETHER")  # in round "b", the kill may interrupt it
    if r == "a":
        p.ask(("BUCKET", "INFO", name), [1], fields("together"))


def format_7(p, r):
    """Strings in pages, one of them with holes, and enough similar values for a compression dictionary."""
    p.bucket = "0"
    p.do(r, "SET", f"{r}:paged", WIDE * 2000)
    p.do("b", "SETRANGE", f"{r}:paged", 5000, "edited")
    p.do("b", "APPEND", f"{r}:paged", "tail")
    p.key(f"{r}:paged", "string")
    p.ask(("GET", f"{r}:paged"), (WIDE * 2000)[:5000] + b"edited" + (WIDE * 2000)[5006:] + b"tail")
    p.do(r, "SETBIT", f"{r}:holes", 2**28 - 1, 1)
    p.key(f"{r}:holes", "string")
    p.ask(("STRLEN", f"{r}:holes"), 2**25)
    p.ask(("BITPOS", f"{r}:holes", 1), 2**28 - 1)
    sessions = {b(f"{r}:session:{i}"): b(f'{{"user":{i * 7919},"roles":["reader","writer"],"theme":"dark","seen":{i}}}' * 2)
                for i in range(5000)}
    for part in chunks(list(sessions.items()), 1000):
        p.do(r, "MSET", *flat(part))
    p.keys["0"].update(sessions)
    p.ask(("MGET", *sessions), list(sessions.values()))


def format_8(p, r):
    """Documents, Bloom filters, a renewed expiry, and indexes whose documents change in the log."""
    name = f"indexed_{r}"
    p.bucket = "0"
    p.named.append(name)
    p.do(r, "BUCKET", "CREATE", name, "MODE", "leader", "TOGETHER")
    p.bucket = name
    for key, count in ("json:small", 3), ("json:large", 5000):
        document = {"name": "Grüße", "ratio": 0.5, "items": [{"id": i, "tags": [None, True]} for i in range(count)]}
        p.do(r, "JSON.SET", key, "$", json.dumps(document))
        p.do("b", "JSON.NUMINCRBY", key, "$.items[2].id", 2**60)
        document["items"][2]["id"] += 2**60
        p.key(key, "ReJSON-RL")
        p.ask(("JSON.GET", key), document, json.loads)
    for key, capacity in ("bloom:grown", 50), ("bloom:large", 100000):
        p.do(r, "BF.RESERVE", key, 1e-9, capacity)
        p.do(r, "BF.MADD", key, *range(300))
        p.do("b", "BF.ADD", key, "late")
        p.key(key, "MBbloom--")
        p.ask(("BF.MEXISTS", key, "late", *range(600)), [1] * 301 + [0] * 300)
    p.do(r, "SET", "renewed", WIDE * 4, "PXAT", FAR)
    p.do("b", "PEXPIREAT", "renewed", FAR + 7)
    p.key("renewed", "string", FAR + 7)
    p.ask(("GET", "renewed"), WIDE * 4)

    p.do(r, "FT.CREATE", "documents", "ON", "JSON", "PREFIX", 1, "json:", "SCHEMA", "$.items[*].id", "AS", "id", "NUMERIC")
    p.ask(("FT.SEARCH", "documents", "@id:[4999 4999]", "NOCONTENT"), [1, b"json:large"])
    vector = "VECTOR", "HNSW", 6, "TYPE", "FLOAT32", "DIM", 2, "DISTANCE_METRIC", "L2"
    p.do(r, "FT.CREATE", "items", "PREFIX", 1, "item:", "SCHEMA", "t", "TEXT", "g", "TAG", "n", "NUMERIC", "SORTABLE", "p", "GEO",
         "v", *vector)
    p.do(r, "FT.ALIASADD", "shop", "items")
    for i in range(600):
        p.do(r, "HSET", f"item:{i}", "t", f"running shoes w{i}", "g", f"g{i % 3}", "n", i, "p", f"{i / 10},50",
             "v", struct.pack("<2f", i, 1))
        p.keys[name].add(b(f"item:{i}"))
    p.do("b", "HSET", "item:7", "t", "walking boots")
    for query, keys in (("w5 runs", [5]), ("w7", []), ('"walking boots"', [7]), ("w59*", [59, *range(590, 600)]),
                        ("@g:{g1} @n:[0 8]", [1, 4, 7]), ("@p:[30 50 8 km]", [299, 300, 301])):
        p.ask(("FT.SEARCH", "shop", query, "NOCONTENT", "SORTBY", "n", "LIMIT", 0, 20), [len(keys), *(b(f"item:{i}") for i in keys)])
    p.ask(("FT.SEARCH", "shop", "*=>[KNN 2 @v $v AS d]", "PARAMS", 2, "v", struct.pack("<2f", 41.2, 1), "SORTBY", "d", "NOCONTENT",
           "DIALECT", 2), [2, b"item:41", b"item:42"])


def plan(version):
    """Users and quotas exist since 0.6.0."""
    release = tuple(map(int, version.split(".")))
    p, with_users = Plan(), release >= (0, 6)
    for r in "ab":
        p.bucket = "0"
        strings(p, r)
        collections(p, r, "small", 5)
        collections(p, r, "large", 20000 if r == "a" else 3000)
        p.do(r, "XGROUP", "CREATE", f"{r}:stream:empty", "g", "$", "MKSTREAM")
        p.key(f"{r}:stream:empty", "stream")
        p.ask(("XPENDING", f"{r}:stream:empty", "g"), [0, None, None, None])
        p.do(r, "SADD", f"{r}:set:unlinked", *members(3000))
        p.do("b", "UNLINK", f"{r}:set:unlinked")
        code(p, r)
        if with_users:
            users(p, r)
        p.bucket = "15"
        p.do(r, "SET", r, "in the last numbered bucket")
        p.key(r, "string")
        p.ask(("GET", r), b"in the last numbered bucket")
        own_things(p, r, with_users)
        if release >= (0, 8):
            format_6(p, r)
        if release >= (0, 9):
            format_7(p, r)
        if release >= (0, 10):
            format_8(p, r)
    p.bucket = "14"
    p.do("a", "SET", "flushed", "x")
    p.do("b", "FLUSHDB")
    p.keys["14"] = set()
    return p
