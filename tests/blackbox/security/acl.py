#!/usr/bin/env python3
"""The subcommands of ACL: what they show, the log of refusals, and random rules here and in the installed redis-server
(7.0), which must allow the same. SEED=n repeats a run, ROUNDS=n sets its length."""

import hashlib
import os
import random
import re
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from compatibility.differential import SEED, Redis  # noqa: E402
from lib import Client, Node, RespError, check, main, skip  # noqa: E402

TEST_LABELS = ["quick"]

ROUNDS = int(os.environ.get("ROUNDS") or (1500 if os.environ.get("DURAMEN_LONG") else 80))


def fields(reply):
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2]))


def has_redis():
    there = shutil.which("redis-server") and b" v=7.0." in subprocess.check_output(["redis-server", "--version"])
    if not there:
        print("not compared: no redis-server 7.0 is installed")
    return there


def test_users_are_shown():
    with Node() as node, node.client() as admin:
        digest = hashlib.sha256(b"secret").hexdigest().encode()
        admin.must("CONFIG", "SET", "slowlog-log-slower-than", 0)
        admin.must("ACL", "SETUSER", "zoe", "on", ">secret", "%R~a*", "&c", "+get", "bucket:0", "maxrate:900", "(+set", "~b)")
        admin.cmd("ACL", "SETUSER", "zoe", "<secret", "nonsense")
        admin.must("ACL", "DRYRUN", "zoe", "AUTH", "secret")
        check("secret" not in repr(admin.must("SLOWLOG", "GET", -1)), "a password in the slow log")
        admin.must("ACL", "SETUSER", "ann")
        check(admin.must("ACL", "USERS") == [b"ann", b"default", b"zoe"])
        line = b"user zoe on #%s maxrate:900 %%R~a* resetchannels &c bucket:0 -@all +get (~b resetchannels -@all +set)" % digest
        listed = admin.must("ACL", "LIST")
        check(listed == [b"user ann off resetchannels -@all", b"user default on nopass ~* &* +@all", line], listed)
        admin.must("ACL", "SETUSER", "copy", *line.split()[2:])
        check(admin.must("ACL", "GETUSER", "copy") == admin.must("ACL", "GETUSER", "zoe"), "a line makes the same user")
        admin.must("HELLO", 3)
        shown = admin.must("ACL", "GETUSER", "zoe")
        check(shown == {b"flags": [b"on"], b"passwords": [digest], b"commands": b"-@all +get", b"keys": b"%R~a*",
                        b"channels": b"&c", b"selectors": [{b"commands": b"-@all +set", b"keys": b"~b", b"channels": b""}],
                        b"buckets": b"bucket:0", b"maxrate": 900}, shown)

        check(admin.must("ACL", "DRYRUN", "zoe", "GET", "a") == "OK")
        admin.must("SELECT", 1)
        check(b"'1' bucket" in admin.must("ACL", "DRYRUN", "zoe", "GET", "a"))
        check(admin.must("ACL", "DRYRUN", "zoe", "SET", "b", "x") == "OK" and admin.must("EXISTS", "b") == 0)

        admin.must("CONFIG", "SET", "acl-pubsub-default", "allchannels")
        admin.must("ACL", "SETUSER", "open")
        check([admin.must("ACL", "GETUSER", name)[b"channels"] for name in ("open", "ann")] == [b"&*", b""])
        check(admin.must("ACL", "DELUSER", "ann", "nobody", "open", "ann") == 2 and admin.must("ACL", "GETUSER", "ann") is None)

        drawn = [admin.must("ACL", "GENPASS", *bits) for bits in ([], [], [1], [5], [4096])]
        check([len(one) for one in drawn] == [64, 64, 1, 2, 1024] and drawn[0] != drawn[1], drawn)
        check(re.fullmatch(b"[0-9a-f]+", b"".join(drawn)) and len(set(drawn[4][-256:])) > 8)
        check(all(isinstance(admin.cmd("ACL", "GENPASS", bits), RespError) for bits in (0, 4097, "x")))


def test_refusals_are_logged():
    with Node() as node, node.client() as admin, node.client() as client:
        admin.must("ACL", "SETUSER", "u", "on", ">right", "~mine", "bucket:0", "+@all", "-incr")
        client.cmd("AUTH", "u", "wrong")
        client.must("AUTH", "u", "right")
        client.must("CLIENT", "SETNAME", "worker")
        client.pipeline([("GET", "other"), ("INCR", "mine"), ("GET", "other"), ("PUBLISH", "news", "x"), ("SELECT", 1),
                         ("EVAL", "return redis.call('incr', 'mine')", 0), ("MULTI",), ("INCR", "mine"), ("DISCARD",),
                         ("GET", "k" * 4000)])
        log = [fields(entry) for entry in admin.must("ACL", "LOG")]
        told = [(entry[b"reason"], entry[b"context"], entry[b"object"], entry[b"count"]) for entry in log]
        check(told == [(b"key", b"toplevel", b"k" * 256, 1), (b"command", b"multi", b"incr", 1),
                       (b"command", b"lua", b"incr", 1), (b"bucket", b"toplevel", b"1", 1),
                       (b"channel", b"toplevel", b"news", 1), (b"key", b"toplevel", b"other", 2),
                       (b"command", b"toplevel", b"incr", 1), (b"auth", b"toplevel", b"AUTH", 1)], told)
        check({entry[b"username"] for entry in log} == {b"u"} and b" name=worker " in log[0][b"client-info"], log)
        check(b"addr=127.0.0.1:" in log[-1][b"client-info"] and "wrong" not in repr(log), log[-1])
        counted = dict(re.findall(rb"acl_access_denied_(\w+):(\d+)", admin.must("INFO", "stats")))
        check(counted == {b"auth": b"1", b"cmd": b"3", b"key": b"3", b"channel": b"1", b"bucket": b"1", b"db": b"0"}, counted)

        client.pipeline(("GET", i) for i in range(300))
        check([len(admin.must("ACL", "LOG", *count)) for count in ([], [1000], [-1])] == [10, 128, 0])
        admin.must("CONFIG", "SET", "acllog-max-len", 2)
        check([fields(entry)[b"object"] for entry in admin.must("ACL", "LOG")] == [b"299", b"298"])
        check(admin.must("ACL", "LOG", "RESET") == "OK" and admin.must("ACL", "LOG") == [])


def test_rules_about_databases():
    with Node() as node, node.client() as admin, node.client() as client:
        admin.must("ACL", "SETUSER", "u", "on", "nopass", "~*", "+@all", "db=10,0")
        check(admin.must("ACL", "LIST")[1] == b"user u on nopass ~* resetchannels db=0,10 +@all")
        check(fields(admin.must("ACL", "GETUSER", "u"))[b"databases"] == b"db=0,10")
        client.must("AUTH", "u", "any")
        check(client.pipeline([("SET", "k", 1), ("COPY", "k", "k", "DB", 10), ("SELECT", 10)]) == ["OK", 1, "OK"])
        for command in (("SELECT", "named"), ("FLUSHALL",), ("COPY", "k", "k", "DB", 1)):
            check(client.cmd(*command) == RespError("NOPERM No permissions to access database"), command)
        entry = fields(admin.must("ACL", "LOG")[0])
        check((entry[b"reason"], entry[b"object"]) == (b"database", b"1") and b"denied_db:3" in admin.must("INFO", "stats"), entry)
        check(node.http("GET", "/buckets/1/kv/k", headers={"Authorization": "Bearer u:any"})[0] == 403)


def categories_of(client):
    found = {name: set() for name in client.must("COMMAND", "LIST")}
    for category in client.must("ACL", "CAT"):
        for name in client.must("ACL", "CAT", category):
            found[name].add(category.decode())
    return found


def test_categories():
    with Node() as node, node.client() as client:
        ours = categories_of(client)
        for name, categories in ours.items():
            info = client.must("COMMAND", "INFO", name)[0]
            check({word[1:] for word in info[6]} == categories, "COMMAND INFO differs from ACL CAT", name)
            check(len(categories & {"fast", "slow"}) == 1, "is fast or slow", name, categories)
            check("admin" not in categories or "dangerous" in categories, "-@dangerous must forbid it", name)
            like_redis = name == b"exec" or name.startswith((b"script|", b"ft.cursor|"))
            check("write" not in info[2] or "write" in categories or like_redis, "-@write must forbid it", name)
    if not has_redis():
        skip("no redis-server 7.0 is installed")
    with Redis() as redis, Client(redis.port) as client:
        theirs = categories_of(client)
    both = ours.keys() & theirs.keys()
    differ = {name: (ours[name], theirs[name]) for name in both if ours[name] != theirs[name]}
    check(len(both) > 300 and not differ, len(both), differ)


def test_key_flags():
    if not has_redis():
        skip("no redis-server 7.0 is installed")
    # These need other permissions than in Redis, or Redis 7.0 reports no flags for them.
    forms = [form for form in FORMS if "K" in form and form[0] not in ("pfcount", "watch", "spublish", "ssubscribe")]
    batch = [("COMMAND", "GETKEYSANDFLAGS", *form) for form in forms + [["get", "a", "b"], ["ping", "x"], ["nosuch", "x"]]]
    with Node() as node, Redis() as redis, node.client() as ours, Client(redis.port) as theirs:
        differ = [row for row in zip(batch, ours.pipeline(batch), theirs.pipeline(batch)) if row[1] != row[2]]
        check(not differ, differ)


KEYS = ["a", "ab", "b", "b1", "long-prefix:1", "long-prefix:2", "long-prefiy:1", "*"]
PATTERNS = KEYS + ["a*", "b?", "[ab]", "long-prefix:*", "*1", "\\*", "?*"]
# K is a key or a channel. Not here: XREADGROUP, which changes its group and so needs the right to write, unlike in Redis.
FORMS = """get K|set K v|set K v get|set K v nx ex 1|getdel K|getex K|getset K v|append K v|setrange K 0 v|strlen K|incr K|mget K K
mset K v K v|msetnx K v|del K K|unlink K|exists K K|type K|touch K|ttl K|expire K 1|persist K|rename K K|renamenx K K|copy K K|dump K
restore K 0 v|object encoding K|memory usage K|lcs K K|setbit K 0 1|getbit K 0|bitop and K K K|bitfield K get u4 0|bitcount K
bitfield K set u4 0 1|hset K f v|hget K f|hdel K f|hexists K f|hlen K|hincrby K f 1|hscan K 0|lpush K v|lpop K|lrange K 0 1|llen K
lmove K K left left|rpoplpush K K|blpop K K 0|lmpop 2 K K left|ltrim K 0 1|lset K 0 v|sadd K v|srem K v|spop K|smove K K v|scard K
sismember K v|sinter K K|sunionstore K K K|sintercard 2 K K|zadd K 1 v|zscore K v|zrem K v|zpopmin K|zunionstore K 2 K K|zdiff 2 K K
zrangestore K K 0 1|pfadd K v|pfcount K K|pfmerge K K|geoadd K 0 0 v|georadius K 0 0 1 m store K|xadd K * f v|xlen K|xrange K - +
geosearchstore K K frommember v byradius 1 m|xread streams K K 0 0|xack K g 0|xtrim K maxlen 0
xgroup create K g 0|xinfo stream K|sort K|sort K store K|sort_ro K|watch K K|eval s 1 K|eval_ro s 2 K K|eval s 0 K|fcall f 1 K
publish K m|spublish K m|subscribe K K|ssubscribe K|psubscribe K|unsubscribe K|select 0|select 1|ping|ping 0|echo 0|multi|auth p
hello|config get x|config set x y|config help|client id|client kill x|acl whoami|acl list|command|command count|info"""
FORMS = [form.split() for form in re.split("[|\n]", FORMS)]


def random_rule(rng, categories, nested=False):
    sign, form = rng.choice("++-"), rng.choice(FORMS)
    kinds = [sign + "@" + rng.choice(categories), sign + form[0], "+@all", rng.choice(["allcommands", "nocommands", "-@all"]),
             sign + rng.choice(["config|get", "config|set", "client|id", "xinfo|stream", "command|count", "config", "command"]),
             rng.choice(["+select|0", "+ping|0", "+echo|0", "+get|a", "-select"]),
             rng.choice(["~", "~", "%R~", "%W~"]) + rng.choice(PATTERNS), "&" + rng.choice(PATTERNS),
             rng.choice(["allkeys", "resetkeys", "allchannels", "resetchannels"]),
             rng.choice(["on", "off", "nopass", "resetpass", ">p", ">q", "<p", "#" + "0" * 64, "!" + "0" * 64, "reset",
                         "clearselectors", "sanitize-payload", "skip-sanitize-payload", ""]),
             rng.choice(["x", "+nosuch", "+@nosuch", "-select|0", "+config|x", "+config|get|x", "+get|", "%X~a", "#0", ")", "+"]),
             "("]
    rule = rng.choices(kinds, [8, 5, 4, 1, 2, 2, 12, 4, 2, 0.2 if nested else 4, 0.6, 0 if nested else 3])[0]
    if rule == "(":
        return "(%s)" % " ".join(random_rule(rng, categories, True) for _ in range(rng.randrange(6)))
    return rule


def without_commands(reply):
    """Redis 7.0 describes commands by what they come to, and later ones as we do; DRYRUN compares their meaning."""
    if not isinstance(reply, list):
        return reply
    return [without_commands(item) for i, item in enumerate(reply) if i == 0 or reply[i - 1] != b"commands"]


def test_random_rules_allow_what_they_do_in_redis():
    if not has_redis():
        skip("no redis-server 7.0 is installed")
    rng = random.Random(SEED)
    verdicts = {}
    with Node() as node, Redis() as redis, node.client() as ours, Client(redis.port) as theirs:
        categories = [name.decode() for name in theirs.must("ACL", "CAT")]
        history = []
        for _ in range(ROUNDS):
            rules = [random_rule(rng, categories) for _ in range(rng.randrange(8))]
            if rng.random() < 0.5:
                rules = " ".join(rules).split(" ")[:rng.choice([100] * 9 + [3])]
            if {"%R~*", "%W~*"} <= set(re.split("[ ()]", " ".join(history + rules))):
                continue  # Redis keeps this as a pattern among others, and cannot read that back; here it is allkeys
            history += rules
            batch = [("ACL", "SETUSER", "u", *rules), ("ACL", "GETUSER", "u")]
            batch += [("ACL", "DRYRUN", "u", *(rng.choice(KEYS) if word == "K" else word for word in form)) for form in FORMS]
            if rng.random() < 0.25:
                batch.append(("ACL", "DELUSER", "u"))
            for command, here, there in zip(batch, ours.pipeline(batch), theirs.pipeline(batch)):
                check(without_commands(here) == without_commands(there), "seed", SEED, history, command, here, there)
                kind = here.split()[-1] if isinstance(here, bytes) else here if here == "OK" else None
                verdicts[kind] = verdicts.get(kind, 0) + 1
            if batch[-1][1] == "DELUSER":
                history = []
    print(verdicts)
    check(all(verdicts.get(kind, 0) > ROUNDS // 2 for kind in ("OK", b"command", b"key", b"channel")), verdicts)


if __name__ == "__main__":
    main()
