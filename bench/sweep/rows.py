"""The data sets of the sweep, and their rows.

A row's name begins with the command that it measures, unless another row has that. Its other commands keep the data as it was.
An operation has the placeholders of load.py, and these fields:

    {key} {other}   two random keys of the data set
    {any}           another one each time
    {own}           a random key that no other client uses
    {new}           a key of this client outside the data set
    {next}          while the data set is loaded: each key in turn
    {prefix} {size} what the keys begin with, and the size of this row
    {i}             a random number below the size
    {value}         as many bytes of JSON as the size says
    {wide}          four times the size
"""

import dataclasses
import hashlib
from collections.abc import Mapping, Sequence

# Commands of which COMMAND says that they use keys, and that have no row. A name covers its subcommands.
EXEMPT = {
    **dict.fromkeys(("bf.debug", "bf.loadchunk", "bf.scandump"), "no packaged server has them"),
    "bucket|drop": "Valkey has no buckets; the keys are removed as by FLUSHDB",
    "duramen.once": "Valkey has nothing like it; it wraps a command that has a row",
    "duramen.page": "Valkey has nothing like it; it walks the keys as SCAN does",
    "duramen.watch": "Valkey has no changefeeds",
    **dict.fromkeys((f"ft.{name}" for name in "_list aggregate aliasadd aliasdel aliasupdate alter create cursor drop dropindex info "
                     "search tagvals".split()), "no packaged server has them; the suite peers measures search"),
    "job": "Valkey has no jobs; the suite cluster measures them",
    "migration": "internal to `duramen import`, which the suite peers measures",
    **dict.fromkeys(("fence", "own", "own.check", "own.info", "own.release", "own.renew"),
                    "Valkey has no leases of keys; the suite cluster measures them"),
}
AGAINST_REDIS = {"delex", "digest", "increx", "xackdel", "xcfgset", "xdelex", "xnack"}  # rows whose commands Valkey lacks
# Rows that store a whole value of the row's size, which no client sends. Their names may also end in "store".
STORE_WHOLE = {"bitop", "copy", "copy-hash", "move", "pfmerge", "rename", "renamenx", "sort"}
WALKS = {"scan", "scan-type", "keys"}  # larger values come with fewer keys, so the growth of these rows is that for one key
PEER_OPERATIONS = {  # the same work; no peer has the command
    "lmovem": "LMOVE {key} {key} LEFT RIGHT ; LMOVE {key} {key} LEFT RIGHT",
    "json.numpowby": "JSON.SET {key} $.count <any:1000> ; JSON.NUMMULTBY {key} $.count 2",
}


@dataclasses.dataclass(frozen=True)
class Data:
    name: str
    keys: Mapping[int, int]  # their number for each size
    # Operations that load it, each with the number of elements that it adds to {next}; with 0 it runs once for each key.
    fills: Sequence[tuple[str, int]]
    reads: Mapping[str, str] = dataclasses.field(default_factory=dict)
    writes: Mapping[str, str] = dataclasses.field(default_factory=dict)
    elements: int = 0  # of a key, if the size is not their number
    is_shared: bool = False  # rows that write use the same keys as those that read; otherwise each has a copy

    def rows(self) -> dict[str, str]:
        return {**self.reads, **self.writes}

    def prefix(self, row: str) -> str:
        return "k" if self.is_shared or row in self.reads else f"w{list(self.writes).index(row)}"

    def write_out(self, operation: str, prefix: str, size: int, fills_per_key: int = 1) -> str:
        keys = self.keys[size]
        return operation.format(
            key=f"{prefix}:<k:{keys}>", other=f"{prefix}:<o:{keys}>", any=f"{prefix}:<any:{keys}>", own=f"{prefix}:<own:{keys}>",
            new=f"{prefix}:new<client>", next=f"{prefix}:<op:{fills_per_key}>", prefix=prefix, size=size, i=f"<i:{size}>",
            value=f"<json:{size}>", wide=4 * size)

    def loads(self, prefix: str, size: int) -> list[tuple[str, int]]:
        """The operations that load one copy, and how often each runs."""
        times = [(self.elements or size) // step if step else 1 for _, step in self.fills]
        return [(self.write_out(fill, prefix, size, each), each * self.keys[size]) for (fill, _), each in zip(self.fills, times)]


# In the database beside each data set. It is enough for the node to train a dictionary.
BACKGROUND = [
    ("SET other:session:<op> <json:4096> EX 9000 ; SET other:page:<op> <json:4096>", 200),
    ("RPUSH other:list <json:100> ; SADD other:set <text:20> ; ZADD other:zset <op> <text:20> ; XADD other:stream * data <json:100> ; "
     "HSET other:hash <op> <json:100> ; HSET other:user:<op> name <text:10> ; EXPIRE other:user:<op> 9000", 200),
]

READ_SCRIPT = "return(redis.call('GET',KEYS[1]))"
WRITE_SCRIPT = "return(redis.call('SET',KEYS[1],ARGV[1],'EX',9000))"
LIBRARY = """#!lua name=sweep
redis.register_function{function_name='read', callback=function(keys) return redis.call('GET', keys[1]) end, flags={'no-writes'}}
redis.register_function('write', function(keys, args) return redis.call('SET', keys[1], args[1], 'EX', 9000) end)"""
SCRIPTS = [("SCRIPT", "LOAD", READ_SCRIPT), ("SCRIPT", "LOAD", WRITE_SCRIPT), ("FUNCTION", "LOAD", "REPLACE", LIBRARY)]


def sha(script: str) -> str:
    return hashlib.sha1(script.encode()).hexdigest()


COLLECTIONS = {100: 400, 1000: 40, 10000: 8}
SESSION = [("SET {next} {value} EX 9000", 0)]
SET_AGAIN = " ; SET {key} {value} EX 9000"
SECONDS, MILLISECONDS = "40<any:9>0000000", "40<any:9>0000000<any:9>00"  # times in the year 2096 and after
FIELD = "FIELDS 1 field:{i}"
SCORED = "<any:1000000> user:<turn:{size}>"
ADD_SCORED = "ZADD {key} <any:1000000> job:<op> ; "
PLACE = "13.<any:10><any:10><any:1000> 52.<any:10><any:10><any:1000>"
ADD_ENTRY = "XADD {own} MAXLEN ~ {size} <op>-0 data <json:100> ; "
READ_ENTRY = ADD_ENTRY + "XREADGROUP GROUP readers one COUNT 1 STREAMS {own} > ; "
CLAIM = "XCLAIM {key} workers one 0 1-{i} FORCE JUSTID"

KEYSPACE = Data("keyspace", {200: 100000, 2000: 30000, 20000: 3000}, SESSION, is_shared=True, reads={
    "scan": "SCAN <cursor> MATCH k:1999* COUNT 1000",
    "scan-type": "SCAN <cursor> COUNT 1000 TYPE list",
    "keys": "KEYS k:1999*",
    "randomkey": "RANDOMKEY",
    "dbsize": "DBSIZE",
    "info-keyspace": "INFO keyspace",
    "get": "GET {key}",
    "mget": "MGET [10 {any}]",
    **{name: name.upper() + " {key}" for name in ("exists", "touch", "type", "ttl", "pttl", "expiretime", "pexpiretime", "strlen")},
    **{f"object-{name}": f"OBJECT {name.upper()} {{key}}" for name in ("encoding", "idletime", "refcount")},
    "memory-usage": "MEMORY USAGE {key}",
}, writes={
    "expire": "EXPIRE {key} 9000",
    "getex": "GETEX {key} EX 9000",
})

STRINGS = Data("strings", {200: 10000, 2000: 2000, 20000: 300}, SESSION, reads={
    "getrange": "GETRANGE {key} 100 149",
    "substr": "SUBSTR {key} -50 -1",
    "digest": "DIGEST {key}",
    "dump": "DUMP {key}",
    "watch": "WATCH {key} ; UNWATCH",
    "eval_ro": f"EVAL_RO {READ_SCRIPT} 1 {{key}}",
    "evalsha_ro": f"EVALSHA_RO {sha(READ_SCRIPT)} 1 {{key}}",
    "fcall_ro": "FCALL_RO read 1 {key}",
}, writes={
    "set": "SET {key} {value}",
    "set-keepttl": "SET {key} {value} XX KEEPTTL",
    "setex": "SETEX {key} 9000 {value}",
    "psetex": "PSETEX {key} 9000000 {value}",
    "setnx": "DEL {key} ; SETNX {key} {value}",
    "getset": "GETSET {key} {value}",
    "mset": "MSET [4 {any} {value}]",
    "msetex": "MSETEX 4 [4 {any} {value}] EX 9000",
    "msetnx": "DEL {key} {other} ; MSETNX {key} {value} {other} {value}",
    "append": "APPEND {key} x",
    "setrange": "SETRANGE {key} 100 <text:8>",
    "getdel": "GETDEL {key}" + SET_AGAIN,
    "del": "DEL {key}" + SET_AGAIN,
    "unlink": "UNLINK {key}" + SET_AGAIN,
    "delex": "DELEX {key} IFNE x" + SET_AGAIN,
    "delifeq": "DELIFEQ {key} x ; SET {new} <op> EX 9000 ; DELIFEQ {new} <op>",
    "pexpire": "PEXPIRE {key} 9000000",
    "expireat": "EXPIREAT {key} " + SECONDS,
    "pexpireat": "PEXPIREAT {key} " + MILLISECONDS,
    "persist": "PERSIST {key} ; EXPIRE {key} 9000",
    "rename": "RENAME {own} {new} ; RENAME {new} {own}",
    "renamenx": "RENAMENX {own} {new} ; RENAMENX {new} {own}",
    "move": "MOVE {own} 1 ; SELECT 1 ; MOVE {own} 0 ; SELECT 0",
    "copy": "COPY {key} {new} REPLACE",
    "restore": "RESTORE {key} 9000000 <dump> REPLACE",
    "exec": "MULTI ; GET {key} ; SET {other} {value} EX 9000 ; EXEC",
    "eval": f"EVAL {WRITE_SCRIPT} 1 {{key}} {{value}}",
    "evalsha": f"EVALSHA {sha(WRITE_SCRIPT)} 1 {{key}} {{value}}",
    "fcall": "FCALL write 1 {key} {value}",
})

# Only a bucket that evicts has frequencies.
FREQUENCIES = Data("frequencies", STRINGS.keys, SESSION, reads={"object-freq": "OBJECT FREQ {key}"})
SETTINGS = {FREQUENCIES.name: [("CONFIG", "SET", "maxmemory", 1 << 32), ("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")]}

# The work of LCS is the square of the size.
TEXTS = Data("texts", {20: 1000, 200: 1000, 2000: 100}, SESSION, reads={"lcs": "LCS {key} {other}"})

COUNTERS = Data("counters", {100: 100, 1000: 1000, 10000: 10000}, [("SET {next} <any:1000000> EX 9000", 0)], writes={
    "incr": "INCR {key}",
    "decr": "DECR {key}",
    "incrby": "INCRBY {key} 5",
    "decrby": "DECRBY {key} 5",
    "incrbyfloat": "INCRBYFLOAT {key} 0.25",
    "increx": "INCREX {key} BYINT 5 EX 9000",
})

# The size is the number of keys in a database.
DATABASES = Data("databases", {100: 1, 1000: 1, 10000: 1}, is_shared=True, fills=[
    (f"SELECT {number} ; MSET [100 key:<turn:{{size}}> <json:100>]", 100) for number in (1, 2)
], writes={
    "swapdb": "SWAPDB 1 2",
    "flushdb": "SELECT 1 ; FLUSHDB ; MSET [{size} key:<turn:{size}> <json:100>]",
    "flushall": "FLUSHALL ; MSET [{size} key:<turn:{size}> <json:100>]",
})

BITMAP = [("SET {next} <text:{size}> ; SETBIT {next} 5 1", 0)]
BITMAPS = Data("bitmaps", {200: 5000, 2000: 1000, 20000: 200}, BITMAP, reads={
    "getbit": "GETBIT {key} {i}",
    "bitcount": "BITCOUNT {key}",
    "bitpos": "BITPOS {key} 1 {i}",
    "bitfield_ro": "BITFIELD_RO {key} GET u8 #{i}",
}, writes={
    "setbit": "SETBIT {key} {i} <any:2>",
    "bitfield": "BITFIELD {key} INCRBY u8 #{i} 1",
    "bitop": "BITOP AND {new} {key} {other}",
})
LARGE_BITMAPS = Data("large-bitmaps", {128000: 100}, BITMAP, is_shared=True,
                     reads={"bitcount": BITMAPS.reads["bitcount"]}, writes={"bitop": BITMAPS.writes["bitop"]})

HYPERLOGLOGS = Data("hyperloglogs", {100: 200, 1000: 200, 20000: 50}, [("PFADD {next} [100 <any:1000000000>]", 100)], reads={
    "pfcount": "PFCOUNT {key}",
    "pfcount-union": "PFCOUNT {key} {other}",
    "pfdebug": "PFDEBUG ENCODING {key}",
}, writes={
    "pfadd": "PFADD {key} <any:300>",
    "pfmerge": "DEL {new} ; PFMERGE {new} {key} {other}",
})

HASH = ("HSET {next} [20 field:<turn:{size}> <json:20>]", 20)
HASHES = Data("hashes", COLLECTIONS, [HASH], reads={
    **{name: name.upper() + " {key} field:{i}" for name in ("hget", "hexists", "hstrlen")},
    **{name: name.upper() + " {key}" for name in ("hlen", "hgetall", "hkeys", "hvals", "hrandfield")},
    "hmget": "HMGET {key} [10 field:<any:{size}>]",
    "hscan": "HSCAN {key} <cursor> COUNT 100",
    "dump-hash": "DUMP {key}",
    "object-encoding-hash": "OBJECT ENCODING {key}",
    "memory-usage-hash": "MEMORY USAGE {key}",
}, writes={
    "hset": "HSET {key} field:{i} <json:20>",
    "hmset": "HMSET {key} [4 field:<any:{size}> <json:20>]",
    "hsetnx": "HSETNX {key} field:{i}x <json:20> ; HDEL {key} field:{i}x",
    "hdel": "HDEL {key} field:{i} ; HSET {key} field:{i} <json:20>",
    "hgetdel": f"HGETDEL {{key}} {FIELD} ; HSET {{key}} field:{{i}} <json:20>",
    "hincrby": "HINCRBY {key} count:<any:4> 1",
    "hincrbyfloat": "HINCRBYFLOAT {key} count:<any:4> 0.25",
    "expire-hash": "EXPIRE {key} 9000",
    "rename-hash": STRINGS.writes["rename"],
    "copy-hash": STRINGS.writes["copy"],
    "restore-hash": "RESTORE {key} 0 <dump> REPLACE",
})
SMALL_HASHES = Data("small-hashes", {40: 5000}, [HASH], is_shared=True,
                    reads={"hgetall": HASHES.reads["hgetall"]}, writes={"hset": HASHES.writes["hset"]})
HASH_VALUES = Data("hash-values", {50: 3000, 500: 3000, 5000: 300}, [("HSET {next} [20 field:<turn:20> {value}]", 0)],
                   writes={"hset-values": "HSET {key} field:<any:20> {value}"})

EXPIRING_FIELDS = Data("expiring-fields", COLLECTIONS, [
    ("HSETEX {next} EX 9000 FIELDS 100 [100 field:<turn:{size}> <json:20>]", 100)
], reads={
    name: f"{name.upper()} {{key}} {FIELD}" for name in ("httl", "hpttl", "hexpiretime", "hpexpiretime")
}, writes={
    "hexpire": f"HEXPIRE {{key}} 9000 {FIELD}",
    "hpexpire": f"HPEXPIRE {{key}} 9000000 {FIELD}",
    "hexpireat": f"HEXPIREAT {{key}} {SECONDS} {FIELD}",
    "hpexpireat": f"HPEXPIREAT {{key}} {MILLISECONDS} {FIELD}",
    "hpersist": f"HPERSIST {{key}} {FIELD} ; HEXPIRE {{key}} 9000 {FIELD}",
    "hgetex": f"HGETEX {{key}} EX 9000 {FIELD}",
    "hsetex": f"HSETEX {{key}} EX 9000 {FIELD} <json:20>",
})

LISTS = Data("lists", COLLECTIONS, [("RPUSH {next} [100 waiting:item:<turn:{size}>]", 100)], reads={
    "llen": "LLEN {key}",
    "lindex": "LINDEX {key} {i}",
    "lrange": "LRANGE {key} 0 -1",
    "lpos": "LPOS {key} waiting:item:{i}",
    "dump-list": "DUMP {key}",
}, writes={
    "lpush": "LPUSH {key} <json:20> ; RPOP {key}",
    "rpush": "RPUSH {key} <json:20> ; LPOP {key}",
    "lpushx": "LPUSHX {key} <json:20> ; RPOP {key}",
    "rpushx": "RPUSHX {key} <json:20> ; LPOP {key}",
    "lpop": "LPOP {key} ; LPUSH {key} <json:20>",
    "rpop": "RPOP {key} ; RPUSH {key} <json:20>",
    "blpop": "BLPOP {key} 1 ; RPUSH {key} <json:20>",
    "brpop": "BRPOP {key} 1 ; LPUSH {key} <json:20>",
    "lmpop": "LMPOP 1 {key} LEFT COUNT 4 ; RPUSH {key} [4 <json:20>]",
    "blmpop": "BLMPOP 1 1 {key} LEFT COUNT 4 ; RPUSH {key} [4 <json:20>]",
    "lmove": "LMOVE {key} {other} LEFT RIGHT ; LMOVE {other} {key} LEFT RIGHT",
    "blmove": "BLMOVE {key} {other} LEFT RIGHT 1 ; BLMOVE {other} {key} LEFT RIGHT 1",
    "rpoplpush": "RPOPLPUSH {key} {other} ; RPOPLPUSH {other} {key}",
    "brpoplpush": "BRPOPLPUSH {key} {other} 1 ; BRPOPLPUSH {other} {key} 1",
    "lmovem": "LMOVEM {key} {key} LEFT RIGHT COUNT 2 OBO",
    "lset": "LSET {key} {i} <json:20>",
    "ltrim": "RPUSH {key} <json:20> ; LTRIM {key} -{size} -1",
    "linsert": "LINSERT {key} BEFORE waiting:item:{i} <op> ; LREM {key} 1 <op>",
    "lrem": "LREM {own} 1 waiting:item:{i} ; RPUSH {own} waiting:item:{i}",
    "restore-list": HASHES.writes["restore-hash"],
})
QUEUES = Data("queues", {100: 10, 1000: 10, 10000: 10}, [("RPUSH {next} [10 {value}]", 10)], elements=1000,
              writes={"queue": "LPUSH {key} {value} ; RPOP {key}"})

NUMBERS = Data("numbers", COLLECTIONS, is_shared=True, fills=[
    ("RPUSH {next} [100 <any:{size}>]", 100), ("MSET [100 weight:<turn:{size}> <any:1000000>]", 100)
], reads={
    "sort_ro": "SORT_RO {key} LIMIT 0 10",
    "sort-by": "SORT {key} BY weight:*",
}, writes={
    "sort": "SORT {key} STORE {new}",
})

SETS = Data("sets", COLLECTIONS, [("SADD {next} [100 user:<turn:{size}>]", 100)], reads={
    **{name: name.upper() + " {key}" for name in ("scard", "smembers", "srandmember")},
    "sismember": "SISMEMBER {key} user:{i}",
    "smismember": "SMISMEMBER {key} [10 user:<any:{wide}>]",
    "sscan": "SSCAN {key} <cursor> COUNT 100",
    "dump-set": "DUMP {key}",
}, writes={
    "sadd-srem": "SADD {key} x ; SREM {key} x",
    "srem": "SREM {key} user:{i} ; SADD {key} user:{i}",
    "spop": "SPOP {key} ; SADD {key} <text:10>",
    "smove": "SMOVE {key} {new} user:{i} ; SMOVE {new} {key} user:{i}",
    "restore-set": HASHES.writes["restore-hash"],
})

# Two of these sets have about a quarter of their members in common.
SET_ALGEBRA = Data("set-algebra", {100: 1000, 1000: 100, 10000: 10}, [("SADD {next} [100 user:<any:{wide}>]", 100)], is_shared=True, reads={
    **{name: name.upper() + " {key} {other}" for name in ("sinter", "sunion", "sdiff")},
    "sintercard": "SINTERCARD 2 {key} {other}",
}, writes={
    name: name.upper() + " {new} {key} {other}" for name in ("sinterstore", "sunionstore", "sdiffstore")
})
INTEGER_SETS = Data("integer-sets", SET_ALGEBRA.keys, [("SADD {next} [100 <any:{wide}>]", 100)],
                    reads={"sinter-integers": "SINTER {key} {other}"})

SORTED_SETS = Data("sorted-sets", COLLECTIONS, [(f"ZADD {{next}} [100 {SCORED}]", 100)], reads={
    **{name: name.upper() + " {key} user:{i}" for name in ("zscore", "zrank", "zrevrank")},
    **{name: name.upper() + " {key}" for name in ("zcard", "zrandmember")},
    "zmscore": "ZMSCORE {key} [10 user:<any:{size}>]",
    "zcount": "ZCOUNT {key} <any:500000> 750000",
    "zrange": "ZRANGE {key} <any:500000> +inf BYSCORE LIMIT 0 100 WITHSCORES",
    "zrevrange": "ZREVRANGE {key} 0 -1",
    "zrangebyscore": "ZRANGEBYSCORE {key} <any:500000> +inf LIMIT 0 10",
    "zrevrangebyscore": "ZREVRANGEBYSCORE {key} +inf <any:500000> LIMIT 0 10",
    "zscan": "ZSCAN {key} <cursor> COUNT 100",
    "dump-zset": "DUMP {key}",
}, writes={
    "zadd": "ZADD {key} <any:1000000> user:{i}",
    "zincrby": "ZINCRBY {key} 1 user:{i}",
    "zadd-zpopmin": "ZADD {key} <op> <text:12> ; ZPOPMIN {key}",
    "zrem": "ZREM {key} user:{i} ; ZADD {key} <any:1000000> user:{i}",
    "zpopmin": ADD_SCORED + "ZPOPMIN {key}",
    "zpopmax": ADD_SCORED + "ZPOPMAX {key}",
    "bzpopmin": "ZADD {key} <op> job:<op> ; BZPOPMIN {key} 1",
    "bzpopmax": "ZADD {key} -<op> job:<op> ; BZPOPMAX {key} 1",
    "zmpop": "ZADD {key} [4 <op> <text:12>] ; ZMPOP 1 {key} MIN COUNT 4",
    "bzmpop": "ZADD {key} [4 <op> <text:12>] ; BZMPOP 1 1 {key} MIN COUNT 4",
    "zremrangebyrank": ADD_SCORED + "ZREMRANGEBYRANK {key} {i} {i}",
    "zremrangebyscore": "ZADD {key} <s:1000000>.5 job:<op> ; ZREMRANGEBYSCORE {key} <s:1000000>.5 <s:1000000>.5",
    "zrangestore": "ZRANGESTORE {new} {key} 0 -1",
    "restore-zset": HASHES.writes["restore-hash"],
})
LARGE_SORTED_SET = Data("large-sorted-set", {1000000: 1}, SORTED_SETS.fills, is_shared=True, reads={"zrange": SORTED_SETS.reads["zrange"]},
                        writes={name: SORTED_SETS.writes[name] for name in ("zadd", "zincrby", "zadd-zpopmin")})
SCHEDULES = Data("schedules", {38: 1, 380: 1, 3800: 1}, [("ZADD {next} [10 <any:1000000000> {value}]", 10)], elements=10000,
                 writes={"scheduled-jobs": "ZADD {key} <any:1000000000> {value} ; ZPOPMIN {key}"})

NAMES = Data("names", COLLECTIONS, [("ZADD {next} [100 0 user:<turn:{size}>]", 100)], reads={
    "zlexcount": "ZLEXCOUNT {key} (user:{i} +",
    "zrangebylex": "ZRANGEBYLEX {key} (user:{i} + LIMIT 0 10",
    "zrevrangebylex": "ZREVRANGEBYLEX {key} (user:{i} - LIMIT 0 10",
}, writes={
    "zremrangebylex": "ZADD {key} 0 user:{i}.b ; ZREMRANGEBYLEX {key} (user:{i}.a (user:{i}.c",
})

SORTED_ALGEBRA = Data("sorted-algebra", SET_ALGEBRA.keys, is_shared=True, fills=[
    ("ZADD {next} [100 <any:1000000> user:<any:{wide}>]", 100)
], reads={
    name: name.upper() + " 2 {key} {other}" for name in ("zinter", "zunion", "zdiff", "zintercard")
}, writes={
    name: name.upper() + " {new} 2 {key} {other}" for name in ("zinterstore", "zunionstore", "zdiffstore")
})

# A search finds about a twenty-fifth of the places.
PLACES = Data("places", COLLECTIONS, [(f"GEOADD {{next}} [100 {PLACE} place:<turn:{{size}}>]", 100)], is_shared=True, reads={
    "geopos": "GEOPOS {key} place:{i}",
    "geohash": "GEOHASH {key} place:{i}",
    "geodist": "GEODIST {key} place:{i} place:<any:{size}>",
    "geosearch": f"GEOSEARCH {{key}} FROMLONLAT {PLACE} BYBOX 18 18 km ASC",
    "georadius": f"GEORADIUS {{key}} {PLACE} 10 km WITHDIST",
    "georadius_ro": f"GEORADIUS_RO {{key}} {PLACE} 10 km COUNT 10",
    "georadiusbymember": "GEORADIUSBYMEMBER {key} place:{i} 10 km WITHCOORD",
    "georadiusbymember_ro": "GEORADIUSBYMEMBER_RO {key} place:{i} 10 km",
}, writes={
    "geosearchstore": "GEOSEARCHSTORE {new} {key} FROMMEMBER place:{i} BYRADIUS 10 km",
    "geoadd": f"GEOADD {{key}} {PLACE} place:{{i}}",
})

STREAM = [("XADD {next} 1-<turn:{size}> data <json:100>", 1), ("XGROUP CREATE {next} readers $", 0)]
STREAMS = Data("streams", {100: 96, 1000: 16, 10000: 4}, STREAM, reads={
    "xlen": "XLEN {key}",
    "xrange": "XRANGE {key} - +",
    "xrevrange": "XREVRANGE {key} 1-{i} - COUNT 10",
    "xread": "XREAD COUNT 10 STREAMS {key} 1-{i}",
    "xinfo-stream": "XINFO STREAM {key}",
    "dump-stream": "DUMP {key}",
}, writes={
    "xadd": "XADD {key} MAXLEN ~ {size} * data <json:100>",
    "xtrim": "XADD {key} * data <json:100> ; XTRIM {key} MAXLEN {size}",
    "xdel": "XADD {own} <op>-0 data <json:100> ; XDEL {own} <op>-0",
    "xdelex": "XADD {own} <op>-0 data <json:100> ; XDELEX {own} DELREF IDS 1 <op>-0",
    "xreadgroup": READ_ENTRY + "XACK {own} readers <op>-0",
    "xackdel": READ_ENTRY + "XACKDEL {own} readers IDS 1 <op>-0",
    "xsetid": "XSETID {own} <op>-0",
    "xcfgset": "XCFGSET {key} IDMP-DURATION 1<any:1000>",
    "xgroup-create": "XGROUP CREATE {key} <op> $ ; XGROUP DESTROY {key} <op>",
    "xgroup-destroy": "XGROUP CREATE {key} <op> 0 ; XREADGROUP GROUP <op> one COUNT 10 STREAMS {key} > ; XGROUP DESTROY {key} <op>",
    "xgroup-setid": "XGROUP SETID {key} readers 1-{i}",
    "restore-stream": HASHES.writes["restore-hash"],
})

# All entries of these streams are pending.
PENDING = Data("pending", STREAMS.keys, [
    STREAM[0], ("XGROUP CREATE {next} workers 0", 0), ("XREADGROUP GROUP workers one COUNT 100 STREAMS {next} >", 100)
], reads={
    "xpending": "XPENDING {key} workers",
    "xpending-range": "XPENDING {key} workers 1-{i} + 10",
    "xinfo-groups": "XINFO GROUPS {key}",
    "xinfo-consumers": "XINFO CONSUMERS {key} workers",
}, writes={
    "xack": "XACK {key} workers 1-{i} ; " + CLAIM,
    "xnack": "XNACK {key} workers FAIL IDS 1 1-{i} ; " + CLAIM,
    "xclaim": "XCLAIM {key} workers worker<any:4> 0 1-{i}",
    "xautoclaim": "XAUTOCLAIM {key} workers worker<any:4> 0 1-{i} COUNT 10",
    "xgroup-createconsumer": "XGROUP CREATECONSUMER {key} workers <op> ; XGROUP DELCONSUMER {key} workers <op>",
    "xgroup-delconsumer": "XCLAIM {key} workers <op> 0 1-{i} FORCE JUSTID ; XGROUP DELCONSUMER {key} workers <op> ; " + CLAIM,
})

ITEM = '{{"id":<turn:{size}>,"name":"<text:10>"}}'
ADD_ITEM = " ; JSON.ARRAPPEND {key} $.items " + ITEM
DOCUMENTS = Data("documents", COLLECTIONS, [
    ('JSON.SET {next} $ {{"name":"<text:20>","count":1,"active":true,"owner":{{"id":1,"name":"<text:10>"}},"items":[]}}', 0),
    (f"JSON.ARRAPPEND {{next}} $.items [100 {ITEM}]", 100)
], reads={
    "json.get": "JSON.GET {key} $",
    "json.get-item": "JSON.GET {key} $.items[{i}]",
    "json.get-filter": "JSON.GET {key} $.items[?(@.id=={i})]",
    "json.mget": "JSON.MGET [10 {any}] $.name",
    "json.type": "JSON.TYPE {key} $.items[{i}].id",
    "json.strlen": "JSON.STRLEN {key} $.name",
    "json.arrlen": "JSON.ARRLEN {key} $.items",
    "json.arrindex": "JSON.ARRINDEX {key} $.items {i}",
    **{f"json.{name}": f"JSON.{name.upper()} {{key}} $.owner" for name in ("objkeys", "objlen", "resp")},
    "json.debug-memory": "JSON.DEBUG MEMORY {key} $.owner",
}, writes={
    "json.set": 'JSON.SET {key} $.items[{i}].name "<text:10>"',
    "json.mset": 'JSON.MSET [4 {any} $.name "<text:20>"]',
    "json.merge": 'JSON.MERGE {key} $.owner {{"name":"<text:10>"}}',
    "json.del": "JSON.DEL {key} $.items[{i}]" + ADD_ITEM,
    "json.forget": "JSON.FORGET {key} $.count ; JSON.SET {key} $.count <op>",
    "json.clear": "JSON.CLEAR {key} $.owner ; JSON.SET {key} $.owner.id <op>",
    "json.toggle": "JSON.TOGGLE {key} $.active",
    "json.numincrby": "JSON.NUMINCRBY {key} $.items[{i}].id 1",
    "json.nummultby": "JSON.NUMMULTBY {key} $.count -1",
    "json.numpowby": "JSON.SET {key} $.count <any:1000> ; JSON.NUMPOWBY {key} $.count 2",
    "json.strappend": 'JSON.SET {key} $.name "<text:10>" ; JSON.STRAPPEND {key} $.name "<text:10>"',
    "json.arrappend": "JSON.ARRPOP {key} $.items 0" + ADD_ITEM,
    "json.arrinsert": f"JSON.ARRINSERT {{key}} $.items {{i}} {ITEM} ; JSON.ARRPOP {{key}} $.items",
    "json.arrpop": "JSON.ARRPOP {key} $.items" + ADD_ITEM,
    "json.arrtrim": "JSON.ARRTRIM {key} $.items 1 -1" + ADD_ITEM,
})
FILTERS = Data("filters", {100: 400, 10000: 40, 100000: 4}, [
    ("BF.RESERVE {next} 0.01 {wide}", 0),
    ("BF.MADD {next} [100 <turn:{size}>]", 100)
], reads={
    "bf.exists": "BF.EXISTS {key} <any:{wide}>",
    "bf.mexists": "BF.MEXISTS {key} [10 <any:{wide}>]",
    "bf.card": "BF.CARD {key}",
    "bf.info": "BF.INFO {key}",
}, writes={
    "bf.add": "BF.ADD {key} <op>",
    "bf.madd": "BF.MADD {key} [10 <text:10>]",
    "bf.insert": "BF.INSERT {key} NOCREATE ITEMS [10 <text:10>]",
    "bf.reserve": "DEL {new} ; BF.RESERVE {new} 0.01 {size}",
})
AGAINST_KVROCKS = {*DOCUMENTS.rows(), *FILTERS.rows()}  # the only packaged server that has these commands

DATA_SETS = [
    KEYSPACE, STRINGS, FREQUENCIES, TEXTS, COUNTERS, DATABASES, BITMAPS, LARGE_BITMAPS, HYPERLOGLOGS, HASHES, SMALL_HASHES, HASH_VALUES,
    EXPIRING_FIELDS, LISTS, QUEUES, NUMBERS, SETS, SET_ALGEBRA, INTEGER_SETS, SORTED_SETS, LARGE_SORTED_SET, SCHEDULES, NAMES,
    SORTED_ALGEBRA, PLACES, STREAMS, PENDING, DOCUMENTS, FILTERS,
]
