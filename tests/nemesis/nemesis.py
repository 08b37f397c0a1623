#!/usr/bin/env python3
"""Black-box checker of Duramen under faults, in the manner of Jepsen. DURAMEN names the program.

workloads  append  list-append transactions (MULTI, Lua, pipelines, WATCH), checked for strict serializability as Elle does
           bank    transfers between large hashes by scripts that roll back; totals read; a ledger of every transfer
           queue   LPUSH / BLMOVE / LREM and plain BRPOP: nothing lost, doubled, out of order, or left with a waiter asleep
           stream  XADD, XREADGROUP BLOCK, XACK, XAUTOCLAIM, XTRIM, and a reader that follows with XREAD
           zset    large sorted sets, every reply against a model
           feed    a changefeed that resumes through any node, and must see each write once and end in the final state
           pubsub  at most once, in order, only what is committed
           cache   large collections in a bucket that evicts: each is whole or gone; the quota's count is right
           order   whoever sees a pipelined write also sees those before it; its bucket keeps the initial layout
faults     kill, killall, stop (SIGSTOP), term, join, remove, transfer, backup, regroup (buckets are gathered and spread),
           cut (root; in a network namespace of its own)
at the end all replicas are compared, backups are restored (to a folder, and into a node with other ranges) and compared,
           all keys are deleted and no page of a collection may be left, and no node may have ended by itself.
to see it fail:  --readonly (reads of old copies), or --valkey PROGRAM (a server that loses its last second when killed);
           for order, --extra='--initial-layout spread'.
Exit code: 0 fine, 1 a violation, 2 the run says nothing. The last line is a summary.
"""

import argparse
import base64
import bisect
import collections
import ctypes
import itertools
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.request

from harness import Node, Resp, RespError, binary, free_ports

now, INF = time.monotonic, float("inf")
counts, violations, lock = collections.Counter(), collections.defaultdict(list), threading.Lock()
stop, drained = threading.Event(), threading.Event()
SURE = ("CLUSTERDOWN", "TRYAGAIN", "OOM", "EXECABORT", "NOSCRIPT", "LOADING")  # errors after which nothing has changed
PATIENCE = 20.0
REMOVED = 2  # the exit code of a node that is no longer a member


def count(name, n=1):
    with lock:
        counts[name] += n


def violation(kind, text):
    with lock:
        violations[kind].append(text)
        if len(violations[kind]) <= 3:
            print(f"VIOLATION {kind}: {str(text)[:500]}", flush=True)


def pairs(flat):
    return dict(zip(flat[::2], flat[1::2]))


def padded(n):
    """A value that names itself. Some are over 200 bytes, which a large collection keeps outside its pages."""
    return b"%d:" % n + bytes([97 + n % 26]) * (n * 7919 % 260 if n % 3 == 0 else n % 20)


def number(value):
    head = value.split(b":")[0]
    if not head.isdigit() or padded(int(head)) != value:
        violation("corrupt-value", value[:80])
        return -1
    return int(head)


# ---------------------------------------------------------------- nodes and faults

class Member(Node):
    def __init__(self, folder, index, join, extra):
        super().__init__(folder, f"n{index}", W.ports, join, extra)
        self.group, self.leaving, self.harmed = 40000 + index, False, []
        if "cut" in A.faults:  # the firewall of our namespace knows a node's sockets by their group
            self.prefix = ["setpriv", f"--regid={self.group}", "--clear-groups"]

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def check_end(self, expected):
        code = self.process.returncode
        if code != expected and not (self.leaving and code == REMOVED):
            violation("node-ended", f"{self.name} with {code}: {self.tail()}")

    def kill(self):
        super().kill()
        if self.process:
            self.check_end(-signal.SIGKILL)

    def stop(self, wait=20):
        super().stop(wait)
        self.check_end(0)

    def start(self, wait=30.0):
        if not A.valkey:
            return super().start(wait)
        os.makedirs(self.data, exist_ok=True)
        self.process = subprocess.Popen([A.valkey, "--bind", self.host, "--port", str(self.resp), "--dir", self.data, "--save", "1", "1"],
                                        stdout=self.log, stderr=self.log, start_new_session=True)
        time.sleep(0.3)


class World:
    def __init__(self):
        self.folder = tempfile.mkdtemp(prefix="nemesis-", dir=A.dir)
        self.nodes, self.everyone, self.backups, self.helpers = [], [], [], []
        self.rng, self.index = random.Random(A.seed), itertools.count(1)
        self.ports, self.spreads = free_ports(A.port), []

    def make(self, join=None, ranges=None):
        extra = ["--ranges", str(ranges or A.ranges), "--memory", A.memory, "--log-bytes", "1GiB"] + A.extra.split()
        self.everyone.append(Member(self.folder, next(self.index), join, extra))
        return self.everyone[-1]

    def add(self):
        node = self.make(",".join(f"127.0.0.1:{n.peer}" for n in self.nodes if not n.leaving) or None)
        node.start()
        self.nodes = self.nodes + [node]

    def cli(self, *args, nodes=None, timeout=60):
        where = ["--node", ",".join(f"127.0.0.1:{n.http}" for n in nodes)] if nodes else []
        try:
            done = subprocess.run([binary(), *args, *where], capture_output=True, text=True, timeout=timeout)
            return done.returncode, (done.stdout + done.stderr).strip()
        except subprocess.TimeoutExpired:
            return -1, "no end"

    def staying(self):
        return self.rng.sample(*(lambda all: (all, len(all)))([n for n in self.nodes if not n.leaving]))

    def look(self):
        for node in self.nodes:
            if node.alive():
                continue
            node.harmed.append([now() - 5, now()])
            if node.leaving and node.process.returncode == REMOVED:
                self.nodes = [n for n in self.nodes if n is not node]
            else:
                violation("node-ended", f"{node.name} with {node.process.returncode}: {node.tail()}")
                self.restart(node)

    def restart(self, node):
        try:
            node.start()
        except RuntimeError as e:
            if not node.leaving:
                violation("no-restart", e)
            node.kill()
            self.nodes = [n for n in self.nodes if n is not node]

    def harm(self, nodes, begin, end, most):
        span = [now(), INF]
        for node in nodes:
            node.harmed.append(span)
            begin(node)
        time.sleep(self.rng.uniform(0.05, most))
        for node in nodes:
            end(node)
        span[1] = now()

    def kill(self):
        self.harm([self.rng.choice(self.nodes)], Node.kill, self.restart, 2)

    def killall(self):
        self.harm(self.nodes, lambda n: n.signal(signal.SIGKILL), lambda n: (n.kill(), self.restart(n)), 0.3)

    def term(self):
        self.harm([self.rng.choice(self.nodes)], lambda n: n.stop(60), self.restart, 1)

    def stop(self):
        some = self.rng.sample(self.nodes, min(len(self.nodes), self.rng.choice((1, 1, 1, 2))))
        self.harm(some, lambda n: n.signal(signal.SIGSTOP), lambda n: n.signal(signal.SIGCONT), 4)

    def cut(self):
        order = self.rng.sample(self.nodes, len(self.nodes))
        side = self.rng.choice((1, 1, len(order) // 2))
        links = [(a, b) for a in order[:side] for b in order[side:]][:self.rng.choice((1, 9, 9))]
        links += [(b, a) for a, b in links] if self.rng.random() < 0.7 else []
        rules = "".join(f"add rule inet cut out meta skgid {a.group} tcp dport {b.peer} drop;" for a, b in links)
        subprocess.run(["nft", rules or "list tables"], check=True, stdout=subprocess.DEVNULL)
        time.sleep(self.rng.uniform(0.3, 5))
        subprocess.run(["nft", "flush chain inet cut out"], check=True)

    def join(self):
        if len(self.nodes) >= 5:
            return False
        self.add()

    def remove(self):
        staying = self.staying()
        if len(staying) <= min(3, A.nodes) or len(staying) < len(self.nodes):
            return False
        staying[0].leaving = True
        code, text = self.cli("member", "remove", staying[0].name, nodes=staying[1:], timeout=20)
        if code != 0:
            count("note.removal refused or unsure")
            return False

    def transfer(self):
        return self.cli("leader", "transfer", self.staying()[0].name, nodes=self.staying(), timeout=10)[0] == 0

    def backup(self):
        """In the background, so that the next fault meets it."""
        def run(path, nodes):
            began = now()
            if self.cli("backup", "--out", path, nodes=nodes)[0] == 0:
                self.backups.append((path, began, now()))
        self.helpers.append(threading.Thread(target=run, args=(f"{self.folder}/{len(self.helpers)}.backup", self.staying())))
        self.helpers[-1].start()

    def regroup(self):
        """In the background, too. Bucket 1 has commands on keys of several ranges, so it gathers itself once that is allowed."""
        def run(rng):
            c = Client("regroup", 0, rng)
            for _ in range(4):
                time.sleep(rng.uniform(0, A.pause))
                bucket, layout = rng.randrange(4), rng.choice(("TOGETHER", "SPREAD"))
                span = [now(), INF]
                if (bucket, layout) == (1, "SPREAD"):
                    self.spreads.append(span)
                c("BUCKET", "SET", bucket, layout)
                if (bucket, layout) == (1, "SPREAD"):
                    time.sleep(rng.uniform(0, 0.5))
                    c.sure("BUCKET", "SET", bucket, "AUTO")
                span[1] = now() + 5   # a node that was paused hears of it late
            c.close()
        self.helpers.append(threading.Thread(target=guarded, args=(run, random.Random(self.rng.random()))))
        self.helpers[-1].start()

    def rage(self, until):
        while now() < until:
            time.sleep(self.rng.uniform(0.1, 2 * A.pause))
            self.look()
            fault = self.rng.choice(A.faults) if A.faults else None
            began = now()
            if fault and getattr(self, fault)() is not False:
                count("fault." + fault)
                if A.verbose:
                    print(f"{began - START:7.2f} to {now() - START:7.2f} {fault}", flush=True)

    def settle(self):
        for helper in self.helpers:
            helper.join()
        self.look()
        if not A.valkey:
            code, text = self.cli("status", "--wait=90s", nodes=self.staying(), timeout=100)
            if code != 0:
                violation("no-recovery", text)
            self.look()


class Client:
    """Outcomes are as Jepsen's: ok, fail (certainly without effect) and info (not known)."""

    def __init__(self, name, bucket, rng, node=None, readonly=False):
        self.name, self.bucket, self.rng, self.only, self.readonly, self.conn = name, bucket, rng, node, readonly, None

    def close(self):
        if self.conn:
            self.conn.close()
        self.conn = None

    def connect(self):
        while self.conn is None:
            self.node = self.only or self.rng.choice(W.nodes)
            try:
                self.conn = self.node.client(PATIENCE)
                self.conn("SELECT", self.bucket)
                if self.readonly:
                    self.conn("READONLY")
            except (OSError, RespError):
                self.close()
                time.sleep(0.05)

    def judge(self, reply):
        if not isinstance(reply, RespError):
            return "ok"
        word = str(reply).split()[0]
        if "on purpose" in str(reply):
            return "fail"
        count("error." + word)
        if word == "CROSSSLOT" and self.bucket == 1 and any(a < now() and b > self.t0 for a, b in W.spreads):
            time.sleep(0.01)
            return "fail"
        if "damaged" in str(reply) or word not in SURE + ("UNKNOWN",) and "Script exceeded" not in str(reply):
            violation("strange-error", f"{self.name}: {reply}")
        time.sleep(0.01)
        return "fail" if word in SURE or "nothing was changed" in str(reply) else "info"

    def batch(self, commands):
        """Returns the replies, or None if the connection was lost."""
        if self.rng.random() < 0.002:
            self.close()
        self.connect()
        self.t0 = now()
        try:
            if not stop.is_set() and self.name in A.workloads and threading.current_thread().daemon and self.rng.random() < A.impatience:
                self.conn.sock.sendall(b"".join(map(Resp.pack, commands)))   # and goes away while they are under way
                time.sleep(self.rng.random() ** 3 * 0.02)
                count("note.clients that left")
                return self.close()
            return self.conn.pipeline(commands)
        except OSError as e:
            if isinstance(e, TimeoutError) and not any(a < now() and b > self.t0 for a, b in self.node.harmed):
                violation("hang", f"{self.node.name} was well, and did not answer {commands[0][:3]} in {PATIENCE} s")
            count("error.connection")
            self.close()
        finally:
            self.t1 = now()

    def finish(self, status, reply):
        count(f"{self.name}.{status}")
        return status, reply

    def __call__(self, *args):
        replies = self.batch([args])
        return self.finish(self.judge(replies[0]), replies[0]) if replies else self.finish("info", None)

    def multi(self, commands, watch=()):
        replies = self.batch(([("WATCH", *watch)] if watch else []) + [("MULTI",), *commands, ("EXEC",)])
        if not replies:
            return self.finish("info", None)
        if isinstance(replies[-1], list):
            for reply in replies[-1]:
                if isinstance(reply, RespError):
                    violation("error-inside-exec", reply)
                    return self.finish("info", None)
        return self.finish("fail" if replies[-1] is None else self.judge(replies[-1]), replies[-1])

    def sure(self, *args):
        for _ in range(300):
            status, reply = self(*args)
            if status == "ok":
                return reply
            time.sleep(0.05)
        raise RuntimeError(f"{args[:2]} keeps failing: {reply}")


class Workload:
    bucket = 0

    def __init__(self):
        self.name, self.ids, self.rng = type(self).__name__.lower(), itertools.count(1), random.Random(A.seed)

    def client(self, rng=None, bucket=None, **more):
        return Client(self.name, self.bucket if bucket is None else bucket, rng or self.rng, **more)

    def setup(self, c): pass
    def workers(self): return []   # called again and again until the faults end
    def readers(self): return []   # called once; they end when `drained` is set and they have seen all
    def drain(self, c): pass
    def check(self, c): pass
    def snapshot(self, node, began, ended): pass   # a restored backup that was made between these times


# ---------------------------------------------------------------- list-append

def cycles(edges):
    """The strongly connected components of more than one vertex (Tarjan)."""
    index, low, stack, on_stack = {}, {}, [], set()
    for root in list(edges):
        work = [] if root in index else [(root, None)]
        while work:
            v, rest = work.pop()
            if rest is None:
                index[v] = low[v] = len(index)
                stack.append(v), on_stack.add(v)
                rest = iter(edges.get(v, ()))
            for w in rest:
                if w not in index:
                    work += [(v, rest), (w, None)]
                    break
                if w in on_stack:
                    low[v] = min(low[v], index[w])
            else:
                if work:
                    low[work[-1][0]] = min(low[work[-1][0]], low[v])
                if low[v] == index[v]:
                    found = []
                    while not found or found[-1] != v:
                        found.append(stack.pop())
                    on_stack.difference_update(found)
                    if len(found) > 1:
                        yield found


class Append(Workload):
    """Groups 0 to 3 have hash tags; group 4 has none, and a bucket that gathers itself."""
    LUA = """local out = {}
        for i, k in ipairs(KEYS) do
          if ARGV[i] == '' then out[i] = redis.call('lrange', k, 0, -1) else out[i] = redis.call('rpush', k, ARGV[i]) end
        end
        if ARGV[#KEYS + 1] == 'abort' then error('on purpose') end
        return out"""

    def setup(self, c):
        self.txns, self.used = [], collections.Counter()
        self.sha = c.sure("SCRIPT", "LOAD", self.LUA)

    def workers(self):
        return [self.step] * 4

    def step(self, rng, state):
        group = rng.randrange(5)
        stale = A.readonly and rng.random() < 0.4
        c = state.setdefault((group == 4, stale), None) or self.client(rng, int(group == 4), readonly=stale)
        state[group == 4, stale] = c
        how = "single" if stale else rng.choice(("multi", "multi", "watch", "lua", "lua", "sha", "abort", "single", "pipeline"))
        ops = []
        for _ in range(1 if how == "single" else rng.randint(1, 4)):
            slot = (group, rng.randrange(3))
            key = ("t:" if group == 4 else "{a%d}" % group) + f"{slot[1]}:{self.used[slot] // 50}"
            ops.append([key, None if stale or rng.random() < 0.4 else next(self.ids)])
            self.used[slot] += ops[-1][1] is not None
        commands = [("RPUSH", k, padded(v)) if v else ("LRANGE", k, 0, -1) for k, v in ops]
        if how == "pipeline":
            replies = c.batch(commands) or [None] * len(ops)
            for op, reply in zip(ops, replies):
                status, _ = c.finish("info" if reply is None else c.judge(reply), reply)
                self.note(c, status, [op], [reply])
            return
        if how == "single":
            status, reply = c(*commands[0])
            replies = [reply]
        elif how in ("multi", "watch"):
            status, replies = c.multi(commands, [ops[0][0]] if how == "watch" else ())
        else:
            status, replies = c(*(("EVALSHA", self.sha) if how == "sha" else ("EVAL", self.LUA)), len(ops), *(k for k, _ in ops),
                                *(padded(v) if v else "" for _, v in ops), how)
        self.note(c, "fail" if how == "abort" else status, ops, replies)

    def note(self, c, status, ops, replies):
        results = [r if v else tuple(map(number, r)) for (_, v), r in zip(ops, replies)] if status == "ok" else [None] * len(ops)
        self.txns.append((status, c.t0, c.t1 if status == "ok" else INF, [(k, v, r) for (k, v), r in zip(ops, results)]))

    def read_all(self, node=None):
        both = [self.client(bucket=b, node=node) for b in (0, 1)]
        keys = {k for txn in self.txns for k, _, _ in txn[3]}
        return {k: tuple(map(number, both[k[0] == "t"].sure("LRANGE", k, 0, -1))) for k in keys}

    def check(self, c):
        self.final = final = self.read_all()
        writer = {v: i for i, txn in enumerate(self.txns) for _, v, _ in txn[3] if v}
        place = {(k, v): at for k, values in final.items() for at, v in enumerate(values)}
        edges = collections.defaultdict(set)
        for key, values in final.items():
            if len(set(values)) != len(values):
                violation("append-duplicated", f"{key}: {values}")
            if not all(v in writer for v in values):
                return violation("append-from-nowhere", f"{key}: {values}")
            for a, b in zip(values, values[1:]):
                edges[writer[a]].add(writer[b])
        for i, (status, t0, t1, ops) in enumerate(self.txns):
            there = [(k, v) in place for k, v, _ in ops if v]
            if status == "ok" and not all(there):
                violation("append-lost", ops)
            elif status == "fail" and any(there):
                violation("append-aborted-but-there", ops)
            elif any(there) and not all(there):
                violation("append-half-a-transaction", ops)
            for n, (key, value, result) in enumerate(ops if status == "ok" else ()):
                values = final[key]
                if value:
                    if place.get((key, value), result - 1) != result - 1:
                        violation("append-wrong-length", f"RPUSH {key} {value} answered {result}, and is at {place[key, value] + 1}")
                elif result != values[:len(result)]:
                    aborted = any(v in writer and self.txns[writer[v]][0] == "fail" for v in result)
                    violation("append-aborted-read" if aborted else "append-read-of-another-order", f"{key}: {result}, in the end {values}")
                else:
                    if any((v in result) != (m < n) for m, (k, v, _) in enumerate(ops) if v and k == key):
                        violation("append-own-write", ops)
                    if result:
                        edges[writer[result[-1]]].add(i)
                    if len(result) < len(values):
                        following = writer[values[len(result)]]
                        edges[i].add(following)
                        if self.txns[following][2] < t0:
                            violation("append-stale-read",
                                      f"{key} lacked {values[len(result)]}, acknowledged {t0 - self.txns[following][2]:.4f} s before")
        ends = sorted((txn[2], i) for i, txn in enumerate(self.txns) if txn[0] == "ok")
        for n, (_, i) in enumerate(ends):   # real time: vertex -1-n is the moment at which the n-th has ended
            edges[i].add(-1 - n), edges[-1 - n].add(-2 - n)
        for i, txn in enumerate(self.txns):
            before = bisect.bisect_left(ends, (txn[1],))
            if before and txn[0] != "fail":
                edges[-before].add(i)
        for found in cycles(edges):
            some = [self.txns[i][3] for i in found if i >= 0]
            violation("append-cycle", f"{len(some)} transactions, among them {some[:2]}")

    def snapshot(self, node, began, ended):
        held = self.read_all(node)
        for key, values in held.items():
            if values != self.final[key][:len(values)]:
                violation("backup-append-order", key)
        newest = 0
        for status, t0, t1, ops in self.txns:
            there = [v in held[k] for k, v, _ in ops if v]
            newest = max(newest, t0) if any(there) else newest
            if (t1 < began or any(there)) and not all(there):
                violation("backup-lacks-append", ops)
        for status, t0, t1, ops in self.txns:
            if t1 < newest and not all(v in held[k] for k, v, _ in ops if v):
                violation("backup-is-no-moment", ops)


# ---------------------------------------------------------------- bank

class Bank(Workload):
    ACCOUNTS, EACH, KEYS = 200, 100, ("{bank}0", "{bank}1", "{bank}ledger")
    MOVE = """redis.call('hincrby', KEYS[2], ARGV[2], ARGV[3]); redis.call('hincrby', KEYS[3], ARGV[4], 1)
        if redis.call('hincrby', KEYS[1], ARGV[1], -ARGV[3]) < 0 then error('on purpose: not enough money') end
        return 1"""
    TOTAL = """local sum = 0
        for _, k in ipairs(KEYS) do for _, v in ipairs(redis.call('hvals', k)) do sum = sum + v end end
        return sum"""

    def field(self, account):
        return b"account-%d" % account + b"." * (220 if account % 17 == 0 else 10)

    def setup(self, c):
        self.moves = {}
        for half in (0, 1):
            c.sure("HSET", self.KEYS[half], *(x for a in range(half, self.ACCOUNTS, 2) for x in (self.field(a), self.EACH)))

    def workers(self):
        return [self.step] * 2

    def step(self, rng, state):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        x = rng.random()
        if x < 0.85:
            a, b, amount, n = *rng.sample(range(self.ACCOUNTS), 2), rng.randint(1, 90), next(self.ids)
            status, _ = c("EVAL", self.MOVE, 3, self.KEYS[a % 2], self.KEYS[b % 2], self.KEYS[2], self.field(a), self.field(b), amount, n)
            self.moves[n] = (a, b, amount, status, c.t1)
            return
        status, reply = c("EVAL_RO", self.TOTAL, 2, *self.KEYS[:2]) if x < 0.95 else c.multi([("HVALS", k) for k in self.KEYS[:2]])
        if status == "ok":
            values = [reply] if x < 0.95 else [int(v) for half in reply for v in half]
            if sum(values) != self.ACCOUNTS * self.EACH or min(values) < 0:
                violation("bank-total", f"{sum(values)}, least {min(values)}")

    def check(self, c, before=INF, prefix=""):
        ledger = {int(k): int(v) for k, v in pairs(c.sure("HGETALL", self.KEYS[2])).items()}
        expected = [self.EACH] * self.ACCOUNTS
        for n, (a, b, amount, status, t1) in self.moves.items():
            times = ledger.get(n, 0)
            if times > (status != "fail") or (status == "ok" and t1 < before and not times):
                violation(prefix + "bank-transfer", f"transfer {n} was answered {status}, and was made {times} times")
            expected[a] -= amount * times
            expected[b] += amount * times
        held = {**pairs(c.sure("HGETALL", self.KEYS[0])), **pairs(c.sure("HGETALL", self.KEYS[1]))}
        if held != {self.field(a): b"%d" % v for a, v in enumerate(expected)}:
            violation(prefix + "bank-balances", "they are not what the ledger says")

    def snapshot(self, node, began, ended):
        self.check(self.client(node=node), began, "backup-")


# ---------------------------------------------------------------- queue

class Queue(Workload):
    """Queue 0 is taken from by BLMOVE, to a list that is new after every doubt; queue 1 by BRPOP and BLMPOP."""
    bucket = 1

    def setup(self, c):
        self.pushes, self.pops, self.empties, self.doubts, self.lists, self.undone = {}, [], [], [], {}, set()

    def workers(self):
        return [self.push, self.push] + [lambda rng, state, q=q: self.pop(rng, state, q) for q in (0, 0, 1, 1)]

    def push(self, rng, state):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        q, items = rng.randrange(2), [next(self.ids) for _ in range(60 if rng.random() < 0.01 else 1)]
        status, _ = c("LPUSH", f"q{q}", *map(padded, items))
        self.pushes.update({n: (q, status, c.t0, c.t1) for n in items})
        time.sleep(rng.random() * (0.6 if rng.random() < 0.01 else 0.01))

    def pop(self, rng, state, q):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        wait = rng.choice((0.01, 0.05, 1, 3))
        if q == 0:
            mine = state.get("list") or state.setdefault("list", f"work{next(self.ids)}")
            self.lists.setdefault(mine, False)
            status, value = c("BLMOVE", "q0", mine, "RIGHT", "LEFT", wait)
            if status == "info":
                self.lists[state.pop("list")] = True
        elif rng.random() < 0.5:
            status, value = c("BRPOP", "none", "q1", wait)
            value = value[1] if status == "ok" and value else None
        else:
            status, value = c("BLMPOP", wait, 1, "q1", "RIGHT")
            value = value[1][0] if status == "ok" and value else None
        if status == "info" and q == 1:
            self.doubts.append(c.t0)
        if status == "ok" and value is None:
            self.empties.append((q, c.t0, c.t1))
        if status == "ok" and value is not None:
            self.pops.append((number(value), c.t0, c.t1))
            if q == 0:
                status, removed = c("LREM", mine, 0, value)
                if status != "ok":
                    self.undone.add(number(value))
                elif removed != 1:
                    violation("queue-lrem", f"{removed} of an element that BLMOVE had moved")

    def check(self, c):
        left = [number(v) for q in (0, 1) for v in c.sure("LRANGE", f"q{q}", 0, -1)]
        taken, stranded = {}, []
        for n, t0, t1 in self.pops:
            if n in taken or n in left:
                violation("queue-duplicated", n)
            taken[n] = (t0, t1)
        for name, doubted in self.lists.items():
            unasked = [n for n in map(number, c.sure("LRANGE", name, 0, -1)) if n not in self.undone]
            if len(unasked) > doubted:
                violation("queue-moved-untold", f"{name} has {unasked}")
            stranded += unasked
        if len(set(stranded + left)) != len(stranded + left) or set(stranded) & set(taken):
            violation("queue-duplicated", "an element is in two places")
        found, lost = set(taken) | set(left) | set(stranded), [[], []]
        for n, (q, status, t0, t1) in self.pushes.items():
            if status == "fail" and n in found:
                violation("queue-failed-push-there", n)
            if status == "ok" and n not in found:
                lost[q].append(n)
        if lost[0] or len(lost[1]) > len(self.doubts):
            violation("queue-lost", f"{lost[0][:9]} by BLMOVE; {len(lost[1])} by {len(self.doubts)} pops without an answer")
        count("queue.lost with its client", len(lost[1]))
        for q in (0, 1):   # what was pushed before a moment, and when the pop began that took the last of that
            done = sorted((t1, taken[n][0] if n in taken else INF, n) for n, (p, status, _, t1) in self.pushes.items()
                          if p == q and status == "ok" and (n in taken or n in left))
            latest = list(itertools.accumulate((d[1:] for d in done), max))
            asked = [(self.pushes[n][2], t[1], f"the pop of the later {n}") for n, t in taken.items() if self.pushes.get(n, (9,))[0] == q]
            for pushed, ended, what in asked + [(t0, t1, "a pop that found nothing") for p, t0, t1 in self.empties if p == q]:
                at = bisect.bisect_left(done, (pushed,))
                if at and latest[at - 1][0] > ended:
                    violation("queue-order", f"{latest[at - 1][1]} was in the queue during all of {what}")
            for p, t0, t1 in self.empties:   # pushed while it waited, and nobody took it for 2.5 s
                at = bisect.bisect_left(done, (t1 - 2.5,))
                if p == q and t1 - t0 > 2.5 and at and latest[at - 1][0] > t1:
                    count("note.a pop timed out beside an element")


# ---------------------------------------------------------------- stream

class Stream(Workload):
    KEY = "stream"
    TRIM = """local function less(a, b)
          local a1, a2 = a:match('(%d+)-(%d+)'); local b1, b2 = b:match('(%d+)-(%d+)')
          if a1 + 0 < b1 + 0 or (a1 == b1 and a2 + 0 < b2 + 0) then return a end
          return b end
        local least = less(ARGV[1], redis.call('xinfo', 'groups', KEYS[1])[1][8])
        return redis.call('xtrim', KEYS[1], 'minid', less(least, redis.call('xpending', KEYS[1], 'g')[2] or least))"""

    def setup(self, c):
        self.adds, self.fresh, self.given, self.acks, self.seen = {}, [], [], [], []
        c.sure("XGROUP", "CREATE", self.KEY, "g", 0, "MKSTREAM")

    def workers(self):
        return [self.add, self.consume, self.consume, self.consume]

    def readers(self):
        return [self.follow]

    def parse(self, entry):
        if entry[1] is None:
            violation("stream-pending-entry-gone", entry[0])
        return tuple(map(int, entry[0].split(b"-"))), number(entry[1][1]) if entry[1] else -1

    def add(self, rng, state):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        n = next(self.ids)
        status, got = c("XADD", self.KEY, "*", "v", padded(n))
        self.adds[n] = (status, tuple(map(int, got.split(b"-"))) if status == "ok" else None, c.t1)
        if rng.random() < 0.002 and self.seen:
            c("EVAL", self.TRIM, 1, self.KEY, "%d-%d" % self.seen[-1][0])
        time.sleep(rng.random() * 0.004)

    def consume(self, rng, state, drains=False):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        me, mine = state.get("me") or state.setdefault("me", (f"c{next(self.ids)}", set()))
        x = rng.random()
        if x < (0.5 if drains else 0.85):
            status, reply = c("XREADGROUP", "GROUP", "g", me, "COUNT", rng.randint(1, 5), "BLOCK",
                              rng.choice((5, 50, 5 if drains else 2000)), "STREAMS", self.KEY, ">")
            entries = [self.parse(e) for e in reply[0][1]] if status == "ok" and reply else []
            self.fresh += entries
        elif x < 0.95:
            status, reply = c("XAUTOCLAIM", self.KEY, "g", me, 0 if drains else 500, 0, "COUNT", 30)
            entries = [self.parse(e) for e in reply[1]] if status == "ok" else []
            if status == "ok" and reply[2]:
                violation("stream-pending-entry-gone", reply[2])
        else:
            status, reply = c("XREADGROUP", "GROUP", "g", me, "STREAMS", self.KEY, 0)
            entries = [self.parse(e) for e in reply[0][1]] if status == "ok" else []
            if not mine.issuperset(entries):
                violation("stream-delivered-untold", f"{me} has {set(entries) - mine} pending")
        if status == "info":
            del state["me"]
        mine.update(entries)
        self.given += [(entry, c.t0) for entry in entries]
        for entry in entries:
            if drains or rng.random() < 0.85:
                status, acked = c("XACK", self.KEY, "g", "%d-%d" % entry[0])
                self.acks.append((entry, status, acked, c.t1))

    def follow(self, rng):
        c = self.client(rng)
        while True:
            last = drained.is_set()
            status, reply = c("XREAD", "COUNT", 200, "BLOCK", 300, "STREAMS", self.KEY,
                              "%d-%d" % (self.seen[-1][0] if self.seen else (0, 0)))
            if status == "ok" and reply:
                self.seen += map(self.parse, reply[0][1])
            elif status == "ok" and last:
                return
            time.sleep(0.01)

    def drain(self, c):
        state = {}
        for _ in range(20000):
            group = pairs(c.sure("XINFO", "GROUPS", self.KEY)[0])
            if group[b"pending"] == 0 and not c.sure("XRANGE", self.KEY, b"(" + group[b"last-delivered-id"], "+", "COUNT", 1):
                return
            self.consume(self.rng, state, True)
        violation("stream-never-drains", group)

    def check(self, c):
        ids = {n: at for at, n in self.seen}
        if len(ids) != len(self.seen) or self.seen != sorted(set(self.seen)):
            violation("stream-duplicated", "the reader met an entry twice, or out of order")
        for n, (status, at, _) in self.adds.items():
            if (status == "ok" and ids.get(n) != at) or (status == "fail" and n in ids):
                violation("stream-lost" if status == "ok" else "stream-failed-add-there",
                          f"{n} was answered {status} {at}; read: {ids.get(n)}")
        order = [at for status, at, _ in self.adds.values() if status == "ok"]
        if order != sorted(set(order)):
            violation("stream-ids-fall", "")
        for entry, times in collections.Counter(self.fresh).items():
            if times > 1:
                violation("stream-delivered-twice", entry)
        acked, unsure = {}, {entry for entry, status, _, _ in self.acks if status == "info"}
        for entry, status, done, t1 in self.acks:
            if status == "ok" and done:
                if entry in acked:
                    violation("stream-acknowledged-twice", entry)
                acked[entry] = t1
        for entry, t0 in self.given:
            if acked.get(entry, INF) < t0 or ids.get(entry[1]) != entry[0]:
                violation("stream-given-after-ack-or-unknown", entry)
        for entry in self.seen:
            if entry not in acked and entry not in unsure:
                violation("stream-never-delivered", entry)

    def snapshot(self, node, began, ended):
        c = self.client(node=node)
        held = [self.parse(e) for e in c.sure("XRANGE", self.KEY, "-", "+")]
        at = bisect.bisect_left(self.seen, held[0]) if held else 0
        if held != self.seen[at:at + len(held)] or len(held) != c.sure("XLEN", self.KEY):
            violation("backup-stream", "its entries are no piece of the stream")


# ---------------------------------------------------------------- sorted sets

class Zset(Workload):
    """One writer for each set. After a write without an answer the set must be as before it or as after it."""

    def workers(self):
        return [self.step] * 2

    def member(self, n):
        return (b"x" * 90 if n % 5 == 0 else b"") + padded(n)

    def read(self, c, key):
        flat = c.sure("ZRANGE", key, 0, -1, "WITHSCORES")
        return [(int(s), m) for m, s in zip(flat[::2], flat[1::2])]

    def step(self, rng, state):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        if "key" not in state:
            state.update(key="{z%d}0" % next(self.ids), model=[])
        key, old = state["key"], state["model"]
        size, flat = len(old), lambda part: [x for s, m in part for x in (m, b"%d" % s)]

        def without(members):
            return [e for e in old if e[1] not in members]

        first, x, new, target = rng.randrange(size + 1), rng.random(), old, key
        if x < 0.25 or size < 2500:
            some = {self.member(rng.randrange(9000)): rng.randrange(500) for _ in range(rng.choice((1, 5, 400 if size < 2500 else 40)))}
            command, new = ("ZADD", key,
                            *(x for m, s in some.items() for x in (s, m))), sorted(without(some) + [(s, m) for m, s in some.items()])
            expected = len(new) - size
        elif x < 0.45:
            score, member = rng.choice(old)
            command, expected, new = ("ZINCRBY", key, 7, member), b"%d" % (score + 7), without({member})
            bisect.insort(new, (score + 7, member))
        elif x < 0.55:
            some = {self.member(rng.randrange(9000)) for _ in range(20)}
            command, new = ("ZREM", key, *some), without(some)
            expected = size - len(new)
        elif x < 0.63:
            command, expected, new = ("ZPOPMIN", key, 3), flat(old[:3]), old[3:]
        elif x < 0.66:
            last = first + rng.choice((0, 30, 500))
            command, new = ("ZREMRANGEBYRANK", key, first, last), old[:first] + old[last + 1:]
            expected = size - len(new)
        elif x < 0.68:
            target = key.split("}")[0] + "}%d" % next(self.ids)
            command, expected = ("RENAME", key, target), "OK"
        elif x < 0.685:
            command, expected = ("ZUNIONSTORE", key, 1, key), size
        elif x < 0.687:
            command, expected, new = ("DEL", key), 1, []
        elif x < 0.8:
            command, expected = ("ZRANK", key, old[first - 1][1]), (first - 1) % size
        elif x < 0.9:
            command, expected = ("ZCOUNT", key, first % 500, first % 500 + 60), sum(first % 500 <= s <= first % 500 + 60 for s, _ in old)
        else:
            command, expected = ("ZRANGE", key, first, first + 40, "WITHSCORES"), flat(old[first:first + 41])
        status, reply = c(*command)
        wrong = status == "ok" and reply != expected
        if wrong:
            violation("zset-reply", f"{command[0]} answered {str(reply)[:80]}, not {str(expected)[:80]}")
        if status == "ok":
            state.update(key=target, model=new)
        doubt = status == "info" and command[0] not in ("ZRANK", "ZCOUNT", "ZRANGE")
        if not wrong and (doubt or rng.random() < 0.01 or stop.is_set()):
            held = self.read(c, state["key"]) or self.read(c, target)
            wrong = held != state["model"] and not (doubt and held == new)
            if wrong:
                violation("zset-content", f"after {command[0]} ({status}): {len(held)} members, the model has {len(state['model'])}")
        if wrong or doubt:
            c("DEL", state.pop("key"), target)


# ---------------------------------------------------------------- changefeed

class Feed(Workload):
    bucket = 2

    def setup(self, c):
        self.writes, self.flushes, self.results = [], [], []

    def workers(self):
        return [self.write] * 2

    def readers(self):
        return [self.follow] * 2

    def write(self, rng, state):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        key, n, x = b"f:%d:%d" % (state.setdefault("me", next(self.ids)), rng.randrange(40)), next(self.ids), rng.random()
        if x < 0.001:
            self.flushes.append((c("FLUSHDB")[0], c.t0))
        elif x < 0.1:
            c("DEL", key)
        elif x < 0.2:
            c("RPUSH", key + b":list", *[padded(n)] * 20)
        elif x < 0.22:
            c("PEXPIRE", key + b":list", 30)
        else:
            self.writes.append((key, n, c("SET", key, padded(n))[0], c.t0))
        time.sleep(rng.random() * 0.004)

    def pages(self):
        for _ in range(600):
            try:
                held, cursor, node = {}, "", self.rng.choice(W.nodes)
                while cursor is not None:
                    after = cursor and "&cursor=" + urllib.parse.quote(cursor)
                    page = node.get_json(f"/buckets/{self.bucket}/kv?prefix=f:&limit=1000" + after)
                    held.update({e["key"].encode(): (e["version"], base64.b64decode(e["value_base64"]) if "value_base64" in e else None)
                                 for e in page["entries"]})
                    cursor = page["cursor"]
                return held
            except (OSError, ValueError, urllib.request.http.client.HTTPException):
                time.sleep(0.05)
        raise RuntimeError("no pages")

    def follow(self, rng):
        """As docs/WATCH.md says: open the feed, read the pages, apply the events; anew after a reset."""
        c, position, epochs, copy, shown, versions, quiet = self.client(rng), None, [], {}, {}, {}, 0
        while quiet < 2:
            c.close()
            if c("DURAMEN.WATCH", "f:", *(("FROM", position) if position else ()))[0] != "ok":
                continue
            leave = now() + rng.uniform(0.05, 4)
            try:
                while (now() < leave or drained.is_set()) and quiet < 2:
                    event = c.conn.read()
                    if isinstance(event, RespError):
                        break
                    kind = event[1].decode()
                    count("feed.event " + kind + (": " + event[3].decode() if kind == "reset" else ""))
                    if position is None or kind == "reset":
                        epochs.append({"began": now(), "puts": [], "clears": 0})
                        copy, versions = self.pages(), {}
                        shown = {key: version for key, (version, _) in copy.items()}
                    position, quiet = event[2], quiet + 1 if kind == "position" and drained.is_set() else 0
                    if kind == "clear":
                        copy, shown = {}, {}
                        epochs[-1]["clears"] += 1
                    elif kind in ("put", "delete"):
                        key, version, value = event[3], int(event[4]), event[6] if kind == "put" else None
                        if version <= versions.get(key, 0):
                            violation("feed-version-does-not-rise", f"{key}: {version} after {versions[key]}")
                        versions[key] = version
                        if value is not None:
                            epochs[-1]["puts"].append((key, number(value)))
                        if version > shown.get(key, 0) and kind == "put":
                            copy[key] = (version, value)
                        elif version > shown.get(key, 0):
                            copy.pop(key, None)
            except OSError:
                pass
            c.close()
            time.sleep(rng.choice((0, 0, 0.1, 2)))
        self.results.append((epochs, copy))

    def check(self, c):
        final, status_of, acknowledged = self.pages(), {n: s for _, n, s, _ in self.writes}, collections.defaultdict(list)
        for key, n, status, t0 in self.writes:
            if status == "ok":
                acknowledged[key].append((n, t0))
        for epochs, copy in self.results:
            if copy != final:
                violation("feed-final-state",
                          [(k, copy.get(k), final.get(k)) for k in set(copy) | set(final) if copy.get(k) != final.get(k)][:3])
            for epoch in epochs:
                told = collections.defaultdict(list)
                if len(set(epoch["puts"])) != len(epoch["puts"]):
                    violation("feed-duplicated", "a write was told twice")
                for key, n in epoch["puts"]:
                    if status_of.get(n, "fail") == "fail":
                        violation("feed-failed-write-told", n)
                    if status_of.get(n) == "ok":
                        told[key].append(n)
                for key, all in acknowledged.items():
                    low, high = (told[key] or [INF])[0], INF if epoch is epochs[-1] else (told[key] or [0])[-1]
                    due = [n for n, t0 in all if (n >= low or t0 > epoch["began"]) and n <= high]
                    if due != told[key]:
                        violation("feed-gap-or-order", f"{key}: not told {sorted(set(due) - set(told[key]))[:5]}")
            least = sum(status == "ok" and t0 > epochs[-1]["began"] for status, t0 in self.flushes)
            if (epochs[-1]["clears"] < least and A.nodes > 1) or sum(e["clears"] for e in epochs) > sum(s != "fail" for s,
                                                                                                        _ in self.flushes):
                violation("feed-clears", f"{[e['clears'] for e in epochs]} for {self.flushes}")


# ---------------------------------------------------------------- publish and subscribe

class Pubsub(Workload):
    LUA = """redis.call('sadd', KEYS[1], ARGV[2]); redis.call('publish', ARGV[1], ARGV[2])
        if ARGV[3] == 'abort' then error('on purpose') end return 1"""

    def setup(self, c):
        self.sent, self.got = {}, []

    def workers(self):
        return [self.publish]

    def readers(self):
        return [self.subscribe] * 2

    def publish(self, rng, state):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        plan = [(next(self.ids), "{p%d}" % rng.randrange(6), rng.choice(("lua", "multi", "abort", "plain")))
                for _ in range(rng.randint(1, 5))]
        commands = [[("PUBLISH", "news", n)] if how == "plain" else [("MULTI",), ("SADD", key, n), ("PUBLISH", "news", n), ("EXEC",)]
                    if how == "multi"
                    else [("EVAL", self.LUA, 1, key, "news", n, how)] for n, key, how in plan]
        replies, at = c.batch([x for some in commands for x in some]), 0
        connection = c.conn and c.conn.__dict__.setdefault("serial", next(self.ids))
        for (n, key, how), some in zip(plan, commands):
            at += len(some)
            self.sent[n] = (key, how, c.finish(c.judge(replies[at - 1]) if replies else "info", None)[0], connection)
        time.sleep(0.01)

    def subscribe(self, rng):
        while not drained.is_set():
            c, got = self.client(rng), []
            if c("SUBSCRIBE", "news")[0] == "ok":
                self.got.append(got)
                try:
                    c.conn.sock.settimeout(3)
                    while not drained.is_set():
                        got.append(int(c.conn.read()[2]))
                except OSError:
                    pass
            c.close()

    def check(self, c):
        stored = {int(n) for p in range(6) for n in c.sure("SMEMBERS", "{p%d}" % p)}
        for got in self.got:
            count("pubsub.received", len(got))
            last = {}
            if len(set(got)) != len(got):
                violation("pubsub-duplicated", [n for n, times in collections.Counter(got).items() if times > 1][:5])
            for n in got:
                key, how, status, connection = self.sent[n]
                if how == "abort" or status == "fail" or (how != "plain" and n not in stored):
                    violation("pubsub-uncommitted", f"{n}: {how}, {status}")
                if connection and n < last.get(connection, 0):
                    violation("pubsub-order", f"{n} {self.sent[n]} after {last[connection]} {self.sent[last[connection]]}")
                last[connection] = n


# ---------------------------------------------------------------- eviction

class Order(Workload):
    bucket, KEYS = 4, 24

    def setup(self, c):
        self.acknowledged, self.overtaken = set(), set()

    def workers(self):
        return [self.write, self.read, self.read]

    @staticmethod
    def key(n, k):
        return f"{k}:{n}" if n % 2 else f"{k}:{{{n}}}"

    def write(self, rng, state):
        c, n = state.setdefault("c", self.client(rng)), next(self.ids)
        value = "x" * (20000 if n % 16 == 0 else 1)  # a range gets large values in several RPCs
        replies = c.batch([("SET", self.key(n, k), value) for k in range(self.KEYS)] + [("RPUSH", "announced", n)]) or []
        self.acknowledged.update((n, k) for k, reply in enumerate(replies) if c.judge(reply) == "ok")

    def read(self, rng, state):
        c = state.setdefault("c", self.client(rng))
        status, popped = c("BRPOP", "announced", 0.2)
        if status == "ok" and popped:
            n = int(popped[1])
            keys = [self.key(n, k) for k in range(self.KEYS)]
            replies = c.batch([("EXISTS", key) for key in keys]) or []
            self.overtaken.update((n, k) for k, reply in enumerate(replies) if reply == 0)
            c("DEL", *keys)

    def check(self, c):
        for n, k in sorted(self.acknowledged & self.overtaken):
            violation("pipeline-order", f"the last write of pipeline {n} was visible before its write {k}")


class Cache(Workload):
    bucket, QUOTA = 3, 500000
    FILL = """redis.call('del', KEYS[1])
        for i = 1, ARGV[2] + 0 do redis.call('hset', KEYS[1], i, ARGV[1]) end
        redis.call('hset', KEYS[1], 'size', ARGV[2]) return 1"""

    def setup(self, c):
        c.sure("BUCKET", "SET", self.bucket, "MAXBYTES", self.QUOTA, "EVICTION", "allkeys-lru")

    def workers(self):
        return [self.step]

    def step(self, rng, state):
        c = state.get("c") or state.setdefault("c", self.client(rng))
        key, newest, n = f"c{rng.randrange(120)}", state.setdefault("newest", {}), next(self.ids)
        if rng.random() < 0.4:
            status, _ = c("EVAL", self.FILL, 1, key, padded(n), rng.choice((3, 150, 300)))
            if status != "fail":
                newest[key] = {n} | (newest.get(key, set()) if status == "info" else state.get("unsure", set()))
            if status == "info":
                state.setdefault("unsure", set()).add(n)
            return
        status, reply = c("HGETALL", key)
        if status == "ok" and reply:
            held = pairs(reply)
            if int(held.pop(b"size", -1)) != len(held) or len(set(held.values())) != 1 or number(held[b"1"]) not in newest.get(key, ()):
                violation("cache-not-whole-or-old", key)

    def check(self, c):
        for _ in range(100):
            info, keys = pairs(c.sure("BUCKET", "INFO", self.bucket)), c.sure("DBSIZE")
            if info[b"keys"] == keys and info[b"bytes"] <= self.QUOTA:
                return
            time.sleep(0.1)
        violation("cache-quota", f"{info[b'keys']} keys and {info[b'bytes']} bytes at rest; DBSIZE is {keys}")


# ---------------------------------------------------------------- the end

def contents(node=None, readonly=False):
    held = {}
    for bucket in range(4):
        c = Client("final", bucket, random.Random(0), node, readonly)
        for key in c.sure("KEYS", "*"):
            held[bucket, key] = hash(c.sure("DUMP", key))
        c.close()
    return held


def compare(kind, what, one, other):
    if one != other:
        violation(kind, f"{what}: {[k for k in set(one) | set(other) if one.get(k) != other.get(k)][:5]}")
    count("compared." + kind)
    return one == other


def no_pages_left(nodes, what):
    Client("final", Order.bucket, random.Random(0), nodes[0]).sure("DEL", "announced")
    for bucket in range(4):
        c = Client("final", bucket, random.Random(0), nodes[0])
        for key in c.sure("KEYS", "*"):
            c.sure("DEL", key)
    for _ in range(150):
        left = [n.get_json("/status")["collections"] for n in nodes]
        info = pairs(c.sure("BUCKET", "INFO", 3))
        if not any(v for each in left for v in each.values()) and not info.get(b"bytes"):
            return
        time.sleep(0.2)
    violation("pages-left", f"{what}: 30 s after all keys were deleted: {left}, and {info.get(b'bytes')} bytes count against the quota")


def check_backup(path, began, ended, workloads, live=None):
    folder, other = W.make(), W.make(ranges=W.rng.choice([r for r in (1, 4, 64, 256) if r != A.ranges]))
    try:
        other.start()
        for code, text in (W.cli("restore", "--in", path, "--data", folder.data), W.cli("restore", "--in", path, nodes=[other])):
            if code != 0:
                return violation("restore-fails", text)
        folder.start()
        for workload in workloads:
            workload.snapshot(folder, began, ended)
        time.sleep(0.5)   # for what expires, or is evicted
        held = contents(folder)

        def spared(all):
            return {k: v for k, v in all.items() if live or k[0] != 3}

        compare("restores-differ", path, spared(held), spared(contents(other)))
        if live:
            compare("backup-differs", path, held, live)
        no_pages_left([folder], "restored into a folder"), no_pages_left([other], "restored into a node")
    finally:
        folder.kill(), other.kill()


def guarded(function, *args):
    try:
        function(*args)
    except Exception:
        violation("checker-stopped", traceback.format_exc()[-480:])


def repeat(step, rng):
    state = {}
    while not stop.is_set():
        step(rng, state)
        time.sleep(A.think)
    step(rng, state)


def join_all(threads):
    limit = now() + 120
    for thread in threads:
        thread.join(max(0, limit - now()))
    if any(thread.is_alive() for thread in threads):
        violation("hang", "a client has not ended 120 s after the last fault")


def run():
    workloads = [{w.__name__.lower(): w for w in Workload.__subclasses__()}[name]() for name in A.workloads]
    for _ in range(A.nodes):
        W.add()
    W.settle()
    for bucket in () if A.valkey else (0, 2, 3):
        if W.rng.random() < 0.5:
            Client("regroup", 0, W.rng).sure("BUCKET", "SET", bucket, "SPREAD")
    for workload in workloads:
        workload.setup(workload.client())
    seeds = itertools.count(A.seed * 1000)

    def start(*args):
        thread = threading.Thread(target=guarded, args=(*args, random.Random(next(seeds))), daemon=True)
        thread.start()
        return thread

    readers = [start(reader) for w in workloads for reader in w.readers()]
    workers = [start(repeat, step) for w in workloads for step in w.workers()]
    W.rage(now() + A.seconds)
    stop.set()
    W.settle()
    join_all(workers)
    time.sleep(3)   # what nobody waits for any more has ended
    for workload in workloads:
        guarded(workload.drain, workload.client())
    drained.set()
    join_all(readers)
    for workload in workloads:
        guarded(workload.check, workload.client())
    if A.valkey:
        return
    W.settle()
    live = contents()
    for node in W.staying():
        compare("replicas-differ", node.name, live, contents(node, True))
    if "backup" in A.faults:
        for backup in W.rng.sample(W.backups, min(2, len(W.backups))):
            check_backup(*backup, workloads)
        began = now()
        code, text = W.cli("backup", "--out", W.folder + "/last.backup", nodes=W.staying())
        check_backup(W.folder + "/last.backup", began, now(), workloads, live) if code == 0 else violation("backup-fails", text)
    no_pages_left(W.staying(), "the cluster")
    W.look()


if __name__ == "__main__":
    ap = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)

    def words(text):
        return [word for word in text.split(",") if word]

    ap.add_argument("--seconds", type=float, default=60)
    ap.add_argument("--seed", type=int, default=int(time.time()) % 100000)
    ap.add_argument("--workloads", type=words, default="append,bank,queue,stream,zset,feed,pubsub,cache,order")
    ap.add_argument("--faults", type=words, default="kill,kill,killall,stop,stop,term,join,remove,transfer,backup,regroup,regroup",
                    help="add cut as root")
    ap.add_argument("--nodes", type=int, default=3, help="at the start, and at least")
    ap.add_argument("--ranges", type=int, default=16)
    ap.add_argument("--memory", default="16MiB", help="small, for many checkpoints")
    ap.add_argument("--extra", default="", help="more flags of duramen serve")
    ap.add_argument("--pause", type=float, default=1.0, help="mean seconds between faults")
    ap.add_argument("--think", type=float, default=0.001, help="seconds between a client's operations")
    ap.add_argument("--impatience", type=float, default=0.005, help="share of operations whose client does not wait for the answer")
    ap.add_argument("--port", type=int, default=23000, help="the first of up to 200")
    ap.add_argument("--dir")
    ap.add_argument("--readonly", action="store_true")
    ap.add_argument("--valkey", metavar="PROGRAM")
    ap.add_argument("--keep", action="store_true", help="keep the data; logs stay after a violation anyway")
    ap.add_argument("--verbose", action="store_true")
    A = ap.parse_args()
    if A.valkey:
        A.nodes, A.faults, A.workloads = 1, ["kill"], [w for w in A.workloads if w not in ("feed", "cache")]
    if "cut" in A.faults:
        if ctypes.CDLL(None).unshare(0x40000000) != 0:   # CLONE_NEWNET; so no rule is ever made outside
            sys.exit("cuts need a network namespace: run as root")
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        subprocess.run(["nft", "add table inet cut; add chain inet cut out { type filter hook output priority 0; }"], check=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    START, W = now(), World()
    try:
        guarded(run)
    finally:
        for node in W.everyone:
            node.kill()
            for line in open(node.log.name, errors="replace"):
                if re.search(r"(?i)assert|unreachable code|sanitizer|differs|damaged", line):
                    violation("log", f"{node.name}: {line.strip()}")
            if not A.keep:
                shutil.rmtree(node.data, ignore_errors=True)
        if violations or A.keep:
            print("logs are in", W.folder)
        else:
            shutil.rmtree(W.folder, ignore_errors=True)

    def of(prefix):
        return {k[len(prefix):]: v for k, v in sorted(counts.items()) if k.startswith(prefix)}

    for name in A.workloads + ["regroup", "error", "compared", "note"]:
        print(name, of(name + "."))
    done = {name: counts[name + ".ok"] for name in A.workloads}
    print(f"{'FAILED' if violations else 'OK'} seed={A.seed} ok={sum(done.values())} {done} "
          f"unknown={sum(counts[n + '.info'] for n in A.workloads)} "
          f"faults={sum(of('fault.').values())} {of('fault.')} violations={({k: len(v) for k, v in violations.items()})}", flush=True)
    os._exit(1 if violations else 2 if min(done.values()) < 100 else 0)
