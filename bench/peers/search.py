"""The rows `search-` of scripts/benchmark peers. Servers and SQLite have the first core, and the load has the last.

Queries are sent one at a time, and cost the CPU time of the whole server, with its network calls.
"""

import collections
import contextlib
import functools
import itertools
import json
import os
import random
import shutil
import signal
import sqlite3
import statistics
import subprocess
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from bench.cluster.nodes import Cluster, Node, wait_for
from bench.peers.documents import medians
from bench.peers.one_core import Server, cpu_seconds, new_servers, running
from bench.peers.search_data import DICTIONARY, DIMENSIONS, IMAGES, NEAREST, QUERIES, VECTORS, entries
from bench.peers.threads import confined
from bench.runner.client import Client, ask, encode
from bench.runner.lab import ROOT, Failure, Skip, folder_bytes
from bench.runner.table import Row, count

BATCH = 100  # documents
CONTAINER = 256 << 20
RECALL = 0.99
EFFORTS = (10, 15, 20, 30, 50, 75, 100, 150, 200, 300, 500, 1000)  # EF of VSIM


def scaled(lab: Any, size: int, unit: int = BATCH) -> int:
    return max(round(size * float(lab.options.search_size) / unit), 1) * unit


def micros(seconds: float) -> str:
    return f"{count(seconds * 1e6)} µs"


def require(path: str, package: str) -> None:
    if not os.path.exists(path):
        raise Skip(f"{package} is not installed")


@contextlib.contextmanager
def on_core(position: int, cores: Sequence[int] = tuple(sorted(os.sched_getaffinity(0)))) -> Iterator[None]:
    """Pins this process, and those that it starts meanwhile."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {cores[position]})
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


@contextlib.contextmanager
def new_node(lab: Any, *definition: object) -> Iterator[Server]:
    with new_servers(lab, "duramen") as servers, running(servers["duramen"]), on_core(-1):
        ask(servers["duramen"].address, "FT.CREATE", "index", *definition)
        yield servers["duramen"]


def in_batches(commands: Iterable[bytes]) -> Iterator[list[bytes]]:
    rest = iter(commands)
    return iter(lambda: list(itertools.islice(rest, BATCH)), [])


def load(address: str, batches: Iterable[list[bytes]], ahead: int = 1) -> float:
    """Sends each batch once all but `ahead` of the earlier ones are answered. Returns the seconds."""
    unanswered: collections.deque[int] = collections.deque()

    def read_until(left: int) -> None:
        while len(unanswered) > left:
            for _ in range(unanswered.popleft()):
                client.read_nested()

    with Client(address) as client:
        began = time.monotonic()
        for batch in batches:
            client.socket.sendall(b"".join(batch))
            unanswered.append(len(batch))
            read_until(ahead)
        read_until(0)
        return time.monotonic() - began


def settle(server: Server) -> float:
    """Waits until flushes and merges have ended, which is after two quiet seconds. Returns their CPU time."""
    used = [cpu_seconds(server)]
    while len(used) <= 8 or used[-1] - used[-9] > 0.02:
        time.sleep(0.25)
        used.append(cpu_seconds(server))
    return float(used[-1] - used[0])


def replies_to(address: str, commands: Iterable[bytes]) -> list[Any]:
    with Client(address) as client:
        replies = []
        for command in commands:
            client.socket.sendall(command)
            replies.append(client.read_nested())
        return replies


def query_cost(server: Server, commands: Sequence[bytes]) -> float:
    before = cpu_seconds(server)
    replies_to(server.address, commands)
    return float(cpu_seconds(server) - before) / len(commands)


def search(query: str, *options: object) -> bytes:
    return bytes(encode("FT.SEARCH", "index", query, "NOCONTENT", *options, "DIALECT", 2))


# --- text ---


def text_queries(texts: Sequence[bytes]) -> dict[str, list[str]]:
    """Draws neighbouring words from the text. Both have four letters or more, and are in at most 5 % of the entries."""
    sample = [text.decode().lower().split() for text in texts[:5000]]
    holders = collections.Counter(word for words in sample for word in set(words))
    pairs = random.Random(1).sample([pair for words in sample for pair in itertools.pairwise(words) if all(
        len(word) >= 4 and word.isalpha() and holders[word] <= len(sample) / 20 for word in pair)], QUERIES)
    forms = {"one word": "{0}", "two words": "{0} {1}", "a phrase": '"{0} {1}"', "a prefix": "{0:.4}*"}
    return {what: [form.format(*pair) for pair in pairs] for what, form in forms.items()}


def text_rows(lab: Any) -> Iterator[Any]:
    """Neither side has stop words. Each batch is a transaction, and is synced before the next begins."""
    require(DICTIONARY + ".index", "dict-gcide")
    texts = entries()[:scaled(lab, len(entries()))]
    writes = (encode("HSET", f"doc:{i}", "text", text) for i, text in enumerate(texts))
    batches = [[encode("MULTI"), *batch, encode("EXEC")] for batch in in_batches(writes)]

    def fill_fts5() -> float:
        database.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144;"
                               "CREATE VIRTUAL TABLE docs USING fts5(text, tokenize = porter)")
        rows = [(text.decode(),) for text in texts]
        with on_core(0):
            began = time.monotonic()
            for first in range(0, len(rows), BATCH):
                with database:
                    database.executemany("INSERT INTO docs VALUES (?)", rows[first:first + BATCH])
            return time.monotonic() - began

    def fts5_cost(queries: Sequence[str]) -> float:
        with on_core(0):
            began = time.process_time()
            for query in queries:
                database.execute("SELECT rowid FROM docs WHERE docs MATCH ? ORDER BY bm25(docs) LIMIT 10", (query,)).fetchall()
            return (time.process_time() - began) / len(queries)

    with contextlib.closing(sqlite3.connect(lab.path("fts5"))) as database, new_node(lab, "STOPWORDS", 0, "SCHEMA", "text", "TEXT") as node:
        theirs = fill_fts5()
        loading, later = load(node.address, batches, ahead=0), settle(node)
        yield Row("search-text", f"indexing {count(len(texts))} entries, {BATCH} to a commit, against FTS5",
                  f"{count(len(texts) / (loading + later))}/s", f"{count(len(texts) / theirs)}/s", theirs / (loading + later), 1.5,
                  note=f"{loading:.1f} s, and {later:.1f} s of CPU after the last reply; SQLite {sqlite3.sqlite_version}")
        ratios = []
        for what, queries in text_queries(texts).items():
            commands = [search(query) for query in queries]
            found = statistics.mean(int(reply[0]) for reply in replies_to(node.address, commands))
            matched = statistics.mean(database.execute("SELECT count(*) FROM docs WHERE docs MATCH ?", (query,)).fetchone()[0]
                                      for query in queries)
            ours, theirs = medians([[query_cost(node, commands), fts5_cost(queries)] for _ in range(lab.rounds)])
            ratios.append(theirs / ours)
            yield Row("search-text", f"top 10 for {what}, CPU, against FTS5", micros(ours), micros(theirs), ratios[-1], 2,
                      note=f"{found:,.1f} matches against {matched:,.1f}")
    yield Row("search-text", "the geometric mean of those four", "", "", statistics.geometric_mean(ratios), 2)


# --- tags and numbers ---

ORDERS = ("SCHEMA", "owner", "TAG", "price", "NUMERIC", "SORTABLE", "kind", "TAG", "time", "NUMERIC", "SORTABLE")


def order(number: int, size: int, *more: object) -> bytes:
    """An owner has 1,000 orders, each at another price. A tenth of all orders are of each kind."""
    price, owner = divmod(number, size // 1000)
    return bytes(encode("HSET", f"doc:{number}", "owner", f"o{owner}", "price", price, "kind", f"k{number % 10}", "time", number, *more))


def shuffled(size: int) -> list[int]:
    return random.Random(1).sample(range(size), size)


def scale_rows(lab: Any) -> Iterator[Any]:
    """Each query has 100 matches. One of its clauses holds for 1,000 documents, and the other for a tenth of all."""
    def costs(size: int) -> dict[str, float]:
        draw, owners = random.Random(1).randrange, size // 1000
        kinds = {  # the queries, and the first of their results
            "a rare tag and a wide range": [
                (search(f"@owner:{{o{owner}}} @price:[{low} {low + 99}]", "SORTBY", "price"), low * owners + owner)
                for owner, low in ((draw(owners), draw(900)) for _ in range(1000))],
            "a common tag and a narrow range": [
                (search(f"@kind:{{k{low % 10}}} @time:[{low} {low + 999}]", "SORTBY", "time"), low)
                for low in (draw(size - 999) for _ in range(1000))]}
        with new_node(lab, *ORDERS) as node:
            load(node.address, in_batches(order(number, size) for number in shuffled(size)), ahead=8)
            settle(node)
            for queries in kinds.values():
                for reply, (_, first) in zip(replies_to(node.address, (command for command, _ in queries)), queries):
                    if reply[:2] != [b"100", b"doc:%d" % first]:
                        raise Failure(f"a search must find 100 documents from doc:{first} on, and gave {reply}")
            return {what: statistics.median(query_cost(node, [command for command, _ in queries]) for _ in range(lab.rounds))
                    for what, queries in kinds.items()}

    size = scaled(lab, 100_000, 1000)
    few, many = costs(size), costs(10 * size)
    for what in few:
        yield Row("search-scale", f"{what}, sorted, top 10, CPU: {count(10 * size)} documents against {count(size)}",
                  micros(many[what]), micros(few[what]), many[what] / few[what], 1.3, least=False)


def recovery_rows(lab: Any) -> Iterator[Any]:
    """The leader is stopped right after a write, which the first result must have. The first kill comes at the end of the load, so
    that start replays a long WAL. The longest round counts."""
    size, written = scaled(lab, 1_000_000, 1000), itertools.count(101)
    query = search("@owner:{o0} @price:[0 99] @note:(parcel)")

    def is_exact(node: Any, total: int) -> bool:
        try:
            (reply,) = replies_to(node.resp, [query])
        except (Failure, OSError):
            return False
        if int(reply[0]) != total:
            raise Failure(f"a search must find {total} documents, and gave {reply}")
        return True

    def recover(leader: Any, asked: Any, number: int = signal.SIGKILL) -> float:
        total = next(written)
        ask(leader.resp, "HSET", f"late:{total}", "owner", "o0", "price", 0, "note", "parcel")
        lab.stop(leader.process, number)
        began = time.monotonic()
        if asked is leader:
            with on_core(0):
                leader.start()
        wait_for(lambda: is_exact(asked, total), 120, "a result", pause=0.005)
        return time.monotonic() - began

    def fail_over() -> float:
        cluster.wait_whole(3)
        leader = cluster.leader()
        seconds = recover(leader, next(node for node in cluster.nodes if node is not leader))
        with on_core(0):
            leader.start()
        leader.wait_ready()
        return seconds

    def row(what: str, times: list[float]) -> Any:
        return Row("search-recovery", f"from {what} to the first exact result, {count(size)} documents", f"{max(times):.2f} s", "",
                   max(times), 2, least=False, unit="s", note="rounds: " + ", ".join(f"{each:.2f} s" for each in times))

    lab.stop_servers()
    with on_core(0):
        cluster = Cluster(lab, "recovery", 1)
    with contextlib.ExitStack() as stack, on_core(-1):
        stack.callback(cluster.stop)
        first = cluster.nodes[0]
        ask(first.resp, "FT.CREATE", "index", *ORDERS, "note", "TEXT")
        load(first.resp, in_batches(order(number, size, "note", f"parcel w{number % 9973} x{number % 101}") for number in range(size)), 8)
        yield row("a start after SIGKILL", [recover(first, first)])
        yield row("a start after SIGTERM", [recover(first, first, signal.SIGTERM) for _ in range(lab.rounds)])
        for i in 1, 2:
            cluster.nodes.append(Node(lab, f"recovery{i + 1}", i))
            with on_core(0):
                cluster.nodes[i].start(first)
            cluster.nodes[i].wait_ready()
        yield row("the death of the leader of three", [fail_over() for _ in range(lab.rounds)])


# --- vectors ---


def run_faiss(lab: Any, *arguments: object) -> str:
    with on_core(0):
        done = subprocess.run([lab.options.faiss_python, "-B", "-m", "bench.peers.search_data", *map(str, arguments)], cwd=ROOT,
                              capture_output=True, text=True, check=False)
    if "ModuleNotFoundError" in done.stderr:
        raise Skip(f"{lab.options.faiss_python} lacks faiss: install python3-faiss, or pass --faiss-python")
    if done.returncode != 0:
        raise Failure(done.stderr[-1000:])
    return done.stdout


class VectorSet:
    """Its file is made once, and stays in the folder of --dir."""

    def __init__(self, lab: Any, name: str) -> None:
        require(DICTIONARY + ".index", "dict-gcide")
        require(IMAGES, "dataset-fashion-mnist")
        self.lab, self.name, self.path = lab, name, os.path.join(lab.options.dir, "duramen-search-data", name + ".f32")
        if not os.path.exists(self.path):
            os.makedirs(os.path.dirname(self.path), exist_ok=True)
            run_faiss(lab, "make", name, os.path.abspath(self.path))
        with open(self.path, "rb") as file:
            self.queries = [file.read(4 * DIMENSIONS[name]) for _ in range(QUERIES)]
            self.vectors = [file.read(4 * DIMENSIONS[name]) for _ in range(scaled(lab, VECTORS))]
        self.what = f"{name}, {count(len(self.vectors))} x {DIMENSIONS[name]}"

    def field(self, algorithm: str, metric: str) -> tuple[object, ...]:
        return "v", "VECTOR", algorithm, 6, "TYPE", "FLOAT32", "DIM", DIMENSIONS[self.name], "DISTANCE_METRIC", metric

    def writes(self) -> list[list[bytes]]:
        return list(in_batches(encode("HSET", i, "v", vector) for i, vector in enumerate(self.vectors)))

    def searches(self) -> list[bytes]:
        return [search(f"*=>[KNN {NEAREST} @v $v]", "PARAMS", 2, "v", query) for query in self.queries]

    def faiss(self, metric: str) -> Any:
        return json.loads(run_faiss(self.lab, "search", self.name, os.path.abspath(self.path), len(self.vectors), metric))


def recall_of(address: str, commands: Sequence[bytes], exact: Any) -> float:
    """The last elements of each reply are the numbers of the vectors."""
    found = (map(int, reply[-NEAREST:]) for reply in replies_to(address, commands))
    return sum(len(set(nearest).intersection(numbers)) for nearest, numbers in zip(exact["nearest"], found)) / int(QUERIES * NEAREST)


def flat_rows(lab: Any) -> Iterator[Any]:
    for name, metric in ("images", "L2"), ("text", "COSINE"):
        data = VectorSet(lab, name)
        with new_node(lab, "SCHEMA", *data.field("FLAT", metric)) as node:
            load(node.address, data.writes())
            settle(node)
            exact = data.faiss(metric)
            if (recall := recall_of(node.address, data.searches(), exact)) < 0.998:  # rounding may order near ties differently
                raise Failure(f"FLAT and faiss agree on only {recall:.1%} of the results")
            ours = query_cost(node, data.searches())
        yield Row("search-flat", f"FLAT, {data.what}, {metric}, CPU, against faiss", micros(ours), micros(exact["seconds"]),
                  exact["seconds"] / ours, 1, note=f"faiss {exact['build']}")


def hnsw_rows(lab: Any) -> Iterator[Any]:
    for name, metric in ("images", "L2"), ("text", "COSINE"):
        data = VectorSet(lab, name)
        with new_node(lab, "SCHEMA", *data.field("HNSW", metric)) as node:
            load(node.address, data.writes())
            recall = recall_of(node.address, data.searches(), data.faiss(metric))
        yield Row("search-hnsw", f"HNSW, {data.what}, {metric}: recall of the nearest {NEAREST}", f"{recall:.4f}", "", 100 * recall,
                  100 * RECALL, unit="%")


@contextlib.contextmanager
def new_redis(lab: Any) -> Iterator[Server]:
    with on_core(0):
        server = Server(*lab.start_redis("vector-sets", "--appendonly", "yes", "--appendfsync", "always"))
    try:
        if replies_to(server.address, [encode("COMMAND", "INFO", "VADD")]) == [[None]]:
            raise Skip("this Redis has no vector sets: run `micromamba create -y -p DIR -c conda-forge redis-server=8.8` "
                       "and pass --redis DIR/bin/redis-server")
        with on_core(-1):
            yield server
    finally:
        lab.stop(server.process, signal.SIGKILL)
        shutil.rmtree(lab.path("vector-sets"))


def vector_set_rows(name: str, lab: Any) -> Iterator[Any]:
    """Vector sets know only cosines. They have their defaults, and the least EF that reaches our recall or the goal, if one does."""
    data = VectorSet(lab, name)
    exact, size = data.faiss("COSINE"), len(data.vectors)

    def similar(effort: int) -> list[bytes]:
        return [encode("VSIM", "set", "FP32", query, "COUNT", NEAREST, "EF", effort, "NOTHREAD") for query in data.queries]

    with new_redis(lab) as redis:
        theirs = load(redis.address, list(in_batches(encode("VADD", "set", "FP32", vector, i) for i, vector in enumerate(data.vectors))))
        recalls = {effort: recall_of(redis.address, similar(effort), exact) for effort in EFFORTS}
        their_costs = {effort: query_cost(redis, similar(effort)) for effort in recalls}
    with new_node(lab, "SCHEMA", *data.field("HNSW", "COSINE")) as node:
        ours = load(node.address, data.writes()) + settle(node)
        recall = recall_of(node.address, data.searches(), exact)
        cost = statistics.median(query_cost(node, data.searches()) for _ in range(lab.rounds))
    wanted = min(recall, RECALL, max(recalls.values()) - 0.002)
    effort = min(effort for effort, reached in recalls.items() if reached >= wanted)
    yield Row(f"search-sets-{name}", f"inserts, {data.what}, against Redis' vector sets", f"{count(size / ours)}/s",
              f"{count(size / theirs)}/s", theirs / ours, 20)
    yield Row(f"search-sets-{name}", "the same: queries, CPU", micros(cost), micros(their_costs[effort]), their_costs[effort] / cost, 0.5,
              note=f"recall {recall:.4f} against {recalls[effort]:.4f} at EF {effort}")


# --- larger than memory ---


def large_rows(lab: Any) -> Iterator[Any]:
    """Documents have an entry, an image, tags and numbers. They are added until the store, without the WAL, has the size."""
    data, texts = VectorSet(lab, "images"), entries()
    wanted, size = scaled(lab, 10 * CONTAINER), 0
    queries = {what: search(some[0]) for what, some in text_queries(texts).items()} | {
        "a word of most documents": search("webster"),
        "a tag and a range": search("@kind:{k1} @time:[0 +inf]", "SORTBY", "time", "DESC"),
        "KNN": data.searches()[0],
        "GROUPBY of a tenth": encode("FT.AGGREGATE", "index", "@kind:{k1}", "GROUPBY", 1, "@owner",
                                     "REDUCE", "AVG", 1, "@price")}

    def stored() -> int:
        return int(folder_bytes(lab.path("container")) - folder_bytes(lab.path("container/wal")))

    def start() -> Any:
        with on_core(0):
            return lab.start_duramen("container")

    def seconds_of(command: bytes) -> float:
        began = time.monotonic()
        replies_to(address, [command])
        return time.monotonic() - began

    lab.stop_servers()
    with contextlib.ExitStack() as stack, on_core(-1):
        stack.callback(lambda: shutil.rmtree(lab.path("container"), ignore_errors=True))
        try:
            address = stack.enter_context(confined(lab, CONTAINER, start))
        except OSError as error:
            raise Skip(f"it needs a cgroup with a limit on memory: {error}") from error
        ask(address, "FT.CREATE", "index", *ORDERS, "text", "TEXT", *data.field("HNSW", "L2"))
        loading = 0.0
        while stored() < wanted:
            loading += load(address, in_batches(order(i, 1_000_000, "text", texts[i % len(texts)], "v", data.vectors[i % len(data.vectors)])
                                                for i in range(size, size + 2000)))
            size += 2000
        times = {what: seconds_of(command) for what, command in queries.items()}
        if (total := int(replies_to(address, [search("*")])[0][0])) != size:
            raise Failure(f"the index has {total} of {size} documents")
        yield Row("search-large", f"{count(size)} documents and their index, against a container of {CONTAINER >> 20} MiB",
                  f"{count(stored() >> 20)} MiB", "", stored() / CONTAINER, 10,
                  note=f"loaded {count(size / loading)}/s; " + ", ".join(f"{what} {each:.2f} s" for what, each in times.items()))


ROWS = {
    "search-text": text_rows,
    "search-scale": scale_rows,
    "search-recovery": recovery_rows,
    "search-flat": flat_rows,
    "search-hnsw": hnsw_rows,
    **{f"search-sets-{name}": functools.partial(vector_set_rows, name) for name in DIMENSIONS},
    "search-large": large_rows,
}
