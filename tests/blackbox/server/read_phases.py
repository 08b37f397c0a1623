#!/usr/bin/env python3
"""Read phases: the I/O threads run reads, and clients get the same replies as from the event loop."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import Client, Node, RespError, check, eventually, main  # noqa: E402

TEST_LABELS = ["races"]

ALWAYS = ("--io-threads", "3", "--read-phase-us", "0")
NEVER = ("--read-phase-us", "off")

# One use of each command that reads keys. % stands for the size: each key exists as a small value and in pages.
READS = """
get s%; mget s% s%; strlen s%; getrange s% 3 40; substr s% 3 40; getbit s% 9; bitcount s%; bitpos s% 1; lcs s0 s0 LEN
bitfield_ro s% GET u8 0; digest s%; exists s% h% x; touch s% x; type z%; ttl x; pttl s%; expiretime t; pexpiretime t
dump l%; object encoding h%; object refcount h%; object freq h%; object idletime x; memory usage h%
hget h% f1; hmget h% f1 f2; hgetall h%; hkeys h%; hvals h%; hlen h%; hexists h% f1; hstrlen h% f1; hrandfield one
httl h% FIELDS 1 f1; hpttl h% FIELDS 1 f1; hexpiretime h% FIELDS 1 f2; hpexpiretime h% FIELDS 1 f2; hscan h0 0
lrange l% 0 -1; lindex l% 2; llen l%; lpos l% 3; sort_ro l% DESC
smembers e%; sismember e% m1; smismember e% m1 x; scard e%; srandmember x 3; sscan e0 0
sinter e0 e%; sunion e0 e%; sdiff e% e0; sintercard 2 e1 e%
zrange z% 0 -1 WITHSCORES; zrevrange z% 0 9; zrangebyscore z% 1 50; zrevrangebyscore z% 50 1; zrangebylex z% - +
zrevrangebylex z% + -; zlexcount z% - +; zcount z% 1 50; zcard z%; zscore z% m1; zmscore z% m1 x; zrank z% m2
zrevrank z% m2; zrandmember x; zscan z0 0; zinter 2 z0 z%; zunion 2 z0 z%; zdiff 2 z% z0; zintercard 2 z1 z%
geopos g% m1; geohash g% m1; geodist g% m1 m2; geosearch g% FROMMEMBER m1 BYRADIUS 500 km ASC
georadius_ro g% 0 0 500 km ASC; georadiusbymember_ro g% m1 500 km ASC; pfcount p%; pfcount p0 p%
xrange x% - +; xrevrange x% + - COUNT 5; xlen x%; xread STREAMS x% 0; xpending x% group; xinfo stream x%
xinfo groups x%; xinfo consumers x% group
json.get j%; json.get j% $.a[?(@.s=~"^m1")].n; json.mget j0 j% $.a[1]; json.type j% $.a; json.resp j% $.a[2]; json.debug memory j%
json.strlen j% $.a[0].s; json.arrlen j% $.a; json.arrindex j% $.a 1; json.objkeys j%; json.objlen j%
bf.exists b% 1; bf.mexists b% 1 x; bf.card b%; bf.info b%; bf.debug b%; bf.scandump b% 1
ft.search i% m1*|m2 WITHSCORES; ft.search i% @n:[1,400] SORTBY n; ft.aggregate i% * GROUPBY 1 @g REDUCE COUNT 0 SORTBY 1 @g
ft.search i% *=>[KNN~3~@v~$v] PARAMS 2 v aaaabbbb DIALECT 2; ft.tagvals i% g; ft.info tags
"""
# These always run on the event loop.
ON_THE_LOOP = {"hscan", "sscan", "zscan", "sort_ro", "eval_ro", "evalsha_ro", "fcall_ro",
               "job|read", "job|result", "job|show"}


def read_commands() -> list[list[str]]:
    lines = READS.strip().replace("\n", ";").split(";")
    return [[word.replace("~", " ") if "KNN" in word else word for word in line.replace("%", size).split()]
            for line in lines for size in "01"]


def fill(client: Client) -> None:
    client.must_all([("HSET", "one", "f", "v"), ("SET", "t", "v", "EXAT", 4000000000),
                     ("FT.CREATE", "tags", "PREFIX", 1, "d", "SCHEMA", "g", "TAG")])
    for size, count in enumerate((5, 600)):
        numbers = range(count)
        client.must_all([
            ("SETRANGE", f"s{size}", 20 * count, "end"),
            ("HSET", f"h{size}", *(word for i in numbers for word in (f"f{i}", i))),
            ("HEXPIREAT", f"h{size}", 4000000000, "FIELDS", 1, "f2"),
            ("RPUSH", f"l{size}", *numbers),
            ("SADD", f"e{size}", *(f"m{i}" for i in numbers)),
            ("ZADD", f"z{size}", *(word for i in numbers for word in (i, f"m{i}"))),
            ("GEOADD", f"g{size}", *(word for i in numbers for word in (i / 100, i / 100, f"m{i}"))),
            ("PFADD", f"p{size}", *numbers),
            ("JSON.SET", f"j{size}", "$", '{"a":[]}'),
            ("JSON.ARRAPPEND", f"j{size}", "$.a", *(f'{{"n":{i},"s":"m{i}"}}' for i in numbers)),
            ("BF.INSERT", f"b{size}", "CAPACITY", 20 * count, "ITEMS", *numbers),
            *(("XADD", f"x{size}", f"{i + 1}-0", "f", i) for i in numbers),
            ("XGROUP", "CREATE", f"x{size}", "group", 0),
            ("FT.CREATE", f"i{size}", "PREFIX", 1, f"d{size}:", "SCHEMA", "t", "TEXT", "g", "TAG", "n", "NUMERIC",
             "v", "VECTOR", "HNSW", 6, "TYPE", "FLOAT32", "DIM", 2, "DISTANCE_METRIC", "L2"),
            *(("HSET", f"d{size}:{i}", "t", f"m{i} words", "g", i % 7, "n", i, "v", f"{i:03}abbbb") for i in numbers)])


def figure(client: Client, field: str) -> int:
    return int(client.must("INFO", "everything").decode().split(f"\n{field}:")[1].split()[0])


def runs_in_phase(client: Client, *command: object) -> bool:
    before = figure(client, "read_phase_commands")
    client.cmd(*command)
    return figure(client, "read_phase_commands") > before


def warm_client(node: Node) -> Client:
    """A store counts as cold for a moment after the start, and a cold store has no phases."""
    client = node.client()
    eventually(lambda: runs_in_phase(client, "TYPE", "x"), what="a phase")
    return client


def names_of_reads(client: Client) -> set[str]:
    rows = client.must("COMMAND")
    rows += [subcommand for row in rows for subcommand in row[9]]
    return {row[0].decode() for row in rows if "readonly" in row[2] and row[8]}


def test_each_read_command_gives_the_same_reply_in_a_phase() -> None:
    commands = read_commands()
    with Node(args=NEVER) as node:
        fill(node.client())
        expected = node.client().pipeline(commands)
        hits = figure(node.client(), "keyspace_hits")
        names = names_of_reads(node.client())
    used = {command[0] for command in commands} | {"|".join(command[:2]) for command in commands}
    check(names - used - ON_THE_LOOP == set(), "READS lacks", names - used - ON_THE_LOOP)

    def read_beside_writes(number: int) -> None:
        with node.client() as client:
            for first in range(0, len(commands), 7):
                part = commands[first:first + 7]
                check(client.pipeline(part) == expected[first:first + 7], part)
                client.must("HINCRBY", f"written{number}", "f", 1)

    with Node(args=ALWAYS) as node:
        fill(warm_client(node))
        check(node.client().pipeline(commands) == expected)
        check(figure(node.client(), "keyspace_hits") == hits)
        for source in ("the memtable", "the store and the row cache"):
            if source != "the memtable":
                check(node.term() == 0)
                node.start()
            client = warm_client(node)
            with ThreadPoolExecutor(6) as pool:
                list(pool.map(read_beside_writes, range(6)))
            for command, reply in zip(commands, expected):
                if command[0] not in ON_THE_LOOP and not isinstance(reply, RespError):
                    eventually(lambda: runs_in_phase(client, *command), what=f"a phase for {command}")


def test_unusual_reads_run_again_on_the_loop() -> None:
    value = b"a value that is damaged in the store"
    with Node(args=(*ALWAYS, "--scrub", "no")) as node:
        client = node.client()
        client.must("MSET", "k", "v", "damaged", value, "large", bytes(2 << 20))
        client.must("XADD", "stream", "*", "f", bytes(900 << 10))
        client.must("XADD", "stream", "*", "f", "v")
        check(node.term() == 0)
        node.damage_value(value)
        node.start()
        client = warm_client(node)
        replies = client.pipeline([("GET", "k"), ("LLEN", "k"), ("GET", "damaged"), ("GET", "large"), ("GET", "k")])
        check(replies[0] == replies[4] == b"v" and replies[1].word == "WRONGTYPE" and replies[3] == bytes(2 << 20))
        check("damaged" in str(replies[2]), replies[2])
        check(len(client.must("XREAD", "STREAMS", "stream", 0)[0][1]) == 2, "a phase's limit does not shorten a reply")

        client.must("ACL", "SETUSER", "reader", "on", "nopass", "+get", "~k")
        client.must("AUTH", "reader", "")
        replies = client.pipeline([("GET", "k"), ("GET", "large"), ("GET", "k")])
        check(replies[0] == replies[2] == b"v" and replies[1].word == "NOPERM", replies)


def test_a_pipeline_sees_its_own_writes() -> None:
    def count(number: int) -> None:
        with node.client() as client:
            for first in range(0, 300, 30):
                replies = client.pipeline([("INCR", number), *[("GETRANGE", number, 0, -1)] * 20] * 30)
                check(replies == [reply for i in range(first + 1, first + 31) for reply in (i, *[b"%d" % i] * 20)])

    with Node(args=ALWAYS) as node, ThreadPoolExecutor(4) as pool:
        before = figure(warm_client(node), "read_phase_commands")
        list(pool.map(count, range(4)))
        check(figure(node.client(), "read_phase_commands") > before)


def test_only_costly_reads_of_several_clients_on_several_cpus_have_phases() -> None:
    def load(node: Node, count: int, *command: object) -> int:
        clients = [node.client() for _ in range(count)]
        for _ in range(30):
            for client in clients:
                client.send(*command)
            for client in clients:
                client.read()
        return figure(node.client(), "read_phases")

    costly = ("SINTERCARD", 2, "e", "e")
    with (Node(args=("--io-threads", "2"), env={"DURAMEN_CPUS": "1"}) as small,
          Node(args=("--io-threads", "2"), env={"DURAMEN_CPUS": "4"}) as large):
        for node in (small, large):
            node.client().must("SADD", "e", *(f"m{i}" for i in range(5000)))
        eventually(lambda: load(large, 16, *costly) > 0, what="a phase")
        check(load(large, 0) == load(large, 1, *costly))
        check(load(small, 16, *costly) == 0)


main()
