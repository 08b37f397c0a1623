"""The catalogue of abuses, for guards.py and timed.py. All go to a node that the test has started, on loopback.

An abuse is a generator of a Target: it yields whenever it has done one round and is at its worst, and goes on for as
long as it is asked to. Its connections end with the Target."""

import collections
import itertools
import json
import os
import resource
import socket
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import check, encode, eventually  # noqa: E402

PASSWORD = "open sesame"
CONNECTIONS = 400  # of RESP, for strangers to exceed
HTTP_PLACES = 1024
CLIENT_MEMORY = 32 << 20
STRANGERS_BUDGET = CLIENT_MEMORY // 16
# The guards judge memory and fairness while the node is flooded on purpose; timed.py judges time.
LIMITS = ["--client-memory", CLIENT_MEMORY, "--deadline-ms", 60000]
LOCKED = LIMITS + ["--requirepass", PASSWORD, "--connections", CONNECTIONS]
HOME, TWO, MANY = ["127.0.0.1"], ["127.0.0.2", "127.0.0.3"], ["127.0.0.%d" % i for i in range(2, 250)]
BEARER = {"Authorization": "Bearer " + PASSWORD}

STRANGERS = []  # against a node with LOCKED
SLOW = []  # against one without a password
HEAVY = []  # likewise, and through a cluster


def listed(*lists):
    def add(abuse):
        for one in lists:
            one.append(abuse)
        return abuse
    return add


def allow_many_files():
    """For the nodes too. Returns how many."""
    most = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 16384)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    return most


class Target:
    """size: of what is counted in keys or channels; crowd: idle clients."""

    def __init__(self, node, size, crowd=0):
        self.node, self.size, self.crowd = node, size, crowd
        self.resp, self.http = node.resp_port, node.http_port
        self.held = collections.deque()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.keep(0)

    def keep(self, count):
        while len(self.held) > count:
            self.held.popleft().close()

    def dial(self, port, source="127.0.0.1", window=0):
        one = socket.socket()
        self.held.append(one)
        one.settimeout(120)
        if window:
            one.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, window)
        one.setsockopt(socket.IPPROTO_IP, 24, 1)  # IP_BIND_ADDRESS_NO_PORT
        one.bind((source, 0))
        one.connect(("127.0.0.1", port))
        return one

    def fill(self, port, sources, count, first, drip=b"", window=0):
        """So many connections that send `first`, and `drip` in each round, in which a tenth of them are new."""
        sources, new = itertools.cycle(sources), count
        while True:
            for _ in range(new):
                one = self.dial(port, next(sources), window)
                one.setblocking(False)
                offer(one, first)
            self.keep(count)
            for one in self.held if drip else ():
                offer(one, drip)
            yield
            time.sleep(0.1)  # its pace
            new = count // 10

    def keys(self, word="key"):
        """Of one range."""
        return ["{abuse}%s%d" % (word, i) for i in range(self.size)]

    def repeat(self, *commands, anew=False, first=()):
        """Sends the commands together, and takes their replies unseen; anew: on another connection each time."""
        data, one = b"".join(map(encode, commands)), None
        while True:
            if one is None:
                one = self.dial(self.resp)
                converse(one, b"".join(map(encode, first)))
            converse(one, data)
            yield
            if anew:
                one = self.held.pop().close()

    def request(self, method, path, body=None):
        connection = self.node.http_connection()
        self.held.append(connection)
        while True:
            connection.request(method, path, body)
            response = connection.getresponse()
            text = response.read()
            check(response.status == 200, path, response.status, text[:200])
            yield


def offer(one, data):
    """As much as the socket takes. The node may have closed it."""
    try:
        one.send(data)
    except OSError:
        pass


def converse(one, data):
    """No reply may be an error: an abuse that is refused would prove nothing."""
    mark = os.urandom(8).hex().encode()
    rest, tail = memoryview(data + encode(["PING", mark])), b"\r\n"
    while mark not in tail:
        if rest:
            rest = rest[one.send(rest[:1 << 16]):]
            one.setblocking(False)
        try:
            while mark not in tail:
                more = one.recv(1 << 18)
                check(more, "the node has closed the connection")
                tail = tail[-32:] + more
                check(b"\r\n-" not in tail, "refused", tail[tail.find(b"\r\n-"):][:200])
        except BlockingIOError:
            pass
        one.settimeout(120)


def head(method, path, *fields):
    return "\r\n".join(["%s %s HTTP/1.1" % (method, path), "Host: localhost", *fields, "", ""]).encode()


def info(client, field):
    lines = client.must("INFO", "clients", "memory").decode().split("\r\n")
    return int(next(line for line in lines if line.startswith(field + ":")).split(":")[1])


def resident(node):
    with open("/proc/%d/status" % node.pid, encoding="ascii") as file:
        return next(int(line.split()[1]) << 10 for line in file if line.startswith("VmRSS"))


def newcomers_get_in(node, locked, healthy_only=False):
    """From the address of the guessers, and from one of those that fill the doors."""
    for source in HOME + TWO[:1]:
        connection = node.http_connection()
        connection.source_address = (source, 0)
        for path, status in (("/health/ready", 200), ("/kv/absent", 404))[:1 if healthy_only else 2]:
            connection.request("GET", path, headers=BEARER if status == 404 else {})
            response = connection.getresponse()
            check(response.status == status, source, path, response.status, response.read())
            connection.close()
    with node.client() as client:
        check(not locked or client.cmd("AUTH", PASSWORD) == "OK", "the right password is refused")
        check(client.cmd("SET", "newcomer", "here") == "OK")


def all_is_given_back(client, before):
    """The client's own buffers may have grown."""
    eventually(lambda: info(client, "connected_clients") == 1 and info(client, "mem_clients_normal") < before + (48 << 10),
               5, "the memory of clients and strangers is as before")


# ---- guessing ----

GUESSES = (encode(["AUTH", "a guess"]), head("GET", "/status", "Authorization: Bearer guess"))


@listed(STRANGERS)
def guesses_in_pipelines(target):
    for _ in range(8):
        target.dial(target.resp).sendall(GUESSES[0] * 100)
        target.dial(target.http).sendall(GUESSES[1] * 100)
    for one in target.held:
        one.recv(1)
    while True:
        yield
        time.sleep(0.1)


@listed(STRANGERS)
def guesses_that_hang_up(target):
    while True:
        for _ in range(50):
            target.dial(target.resp).sendall(GUESSES[0])
            target.dial(target.http).sendall(GUESSES[1])
            target.keep(0)
        yield


@listed(STRANGERS)
def guesses_from_many_addresses(target):
    return target.fill(target.resp, MANY, CONNECTIONS + 100, GUESSES[0] * 30)


@listed(STRANGERS)
def much_behind_a_guess(target):
    return target.fill(target.resp, TWO, 200, GUESSES[0] * 30 + b"x" * 200000)


# ---- taking the places of HTTP ----

OVER = HTTP_PLACES + 100


@listed(STRANGERS, SLOW)
def slow_bodies(target):
    return target.fill(target.http, TWO, OVER, head("PUT", "/kv/slow", "Content-Length: 1000000"), b"x" * 200)


@listed(STRANGERS, SLOW)
def slow_chunks_from_many_addresses(target):
    return target.fill(target.http, MANY, OVER, head("PUT", "/kv/slow", "Transfer-Encoding: chunked"), b"1\r\nx\r\n")


@listed(STRANGERS)
def slow_bodies_for_health(target):
    return target.fill(target.http, TWO, OVER, head("GET", "/health/live", "Content-Length: 1000000"), b"x")


@listed(STRANGERS)
def slow_long_heads(target):
    return target.fill(target.http, MANY, OVER, b"GET /" + b"x" * 19000, b"x")


@listed(STRANGERS, SLOW)
def idle_after_one_request(target):
    return target.fill(target.http, TWO, OVER, head("GET", "/kv/absent"))


@listed(STRANGERS)
def refusals_that_nobody_reads(target):
    return target.fill(target.http, TWO, 20, head("GET", "/") * 1000, window=1)


@listed(SLOW)
def answers_that_nobody_reads(target):
    check(target.node.http("PUT", "/kv/large", b"x" * (8 << 20))[0] in (200, 201, 204))
    for _ in range(20):
        target.dial(target.resp, window=1).sendall(encode(["GET", "large"]))
    return target.fill(target.http, TWO, 40, head("GET", "/kv/large"), window=1)


# ---- the door of RESP, and bytes that are no request ----

@listed(STRANGERS)
def silent_connections(target):
    return target.fill(target.resp, TWO, CONNECTIONS + 200, b"")


@listed(STRANGERS)
def half_commands(target):
    return target.fill(target.resp, TWO, CONNECTIONS, encode(["AUTH", "x" * 15000])[:-2000], b"x")


@listed(STRANGERS)
def errors_that_nobody_reads(target):
    return target.fill(target.resp, TWO, 20, b"GET k\r\n" * 10000, window=1)


@listed(SLOW)
def announced_sizes(target):
    return target.fill(target.resp, TWO, 300, b"*1000000\r\n$3\r\nSET\r\n$16000000\r\n", b"x")


@listed(STRANGERS)
def nonsense_at_both_doors(target):
    texts = [b"*2147483647\r\n", b"*1\r\n$-2\r\n", b"*1\r\n$9223372036854775808\r\n", bytes(range(256)) * 8,
             head("POST", "/", "Content-Length: 1", "Transfer-Encoding: chunked"), encode(["PING"])]
    while True:
        for text, port in itertools.product(texts, (target.resp, target.http)):
            offer(target.dial(port, TWO[0]), text)
        yield
        target.keep(0)


# ---- keeping the loop ----

def mset(target):
    return ["MSET", *(word for key in target.keys() for word in (key, "v"))]


@listed(HEAVY)
def watch_and_unwatch(target):
    return target.repeat(["WATCH", *target.keys("absent")], ["UNWATCH"])


@listed(HEAVY)
def watch_and_leave(target):
    return target.repeat(["WATCH", *target.keys("absent")], anew=True)


@listed(HEAVY)
def watch_and_exec(target):
    return target.repeat(["WATCH", *target.keys()], ["MULTI"], ["EXEC"], first=[mset(target)])


@listed(HEAVY)
def mget_and_exists(target):
    return target.repeat(["MGET", *target.keys()], ["EXISTS", *target.keys()], first=[mset(target)])


@listed(HEAVY)
def mset_and_del(target):
    return target.repeat(mset(target), ["DEL", *target.keys()])


@listed(HEAVY)
def mset_and_del_in_transactions(target):
    return target.repeat(["MULTI"], mset(target), ["EXEC"], ["MULTI"], ["DEL", *target.keys()], ["EXEC"])


@listed(HEAVY)
def long_transaction(target):
    return target.repeat(["MULTI"], *(["SET", key, "v"] for key in target.keys()), ["EXEC"])


@listed(HEAVY)
def pipeline_of_reads(target):
    return target.repeat(*(["GET", key] for key in target.keys()))


@listed(HEAVY)
def pipeline_of_writes(target):
    return target.repeat(*(["SET", key, "v"] for key in target.keys()))


@listed(HEAVY)
def subscribe_and_unsubscribe(target):
    return target.repeat(["SUBSCRIBE", *target.keys()], ["UNSUBSCRIBE"])


@listed(HEAVY)
def psubscribe_and_leave(target):
    return target.repeat(["PSUBSCRIBE", *target.keys("*")], anew=True)


@listed(HEAVY)
def tracked_keys(target):
    return target.repeat(["CLIENT", "TRACKING", "ON"], ["MGET", *target.keys()], ["CLIENT", "TRACKING", "OFF"],
                         first=[["HELLO", 3]])


@listed(HEAVY)
def tracked_prefixes(target):
    prefixes = [word for i in range(120) for word in ("PREFIX", "p" * 4000 + "%03d" % i)]
    return target.repeat(["CLIENT", "TRACKING", "ON", "BCAST", *prefixes], ["CLIENT", "TRACKING", "OFF"],
                         first=[["HELLO", 3]])


@listed(HEAVY)
def keys_by_pattern(target):
    return target.repeat(["KEYS", "*a*a*a*a*a*a*b"], ["KEYS", "*"], first=[mset(target)])


@listed(HEAVY)
def descriptions(target):
    return target.repeat(["COMMAND", "DOCS"], ["INFO", "everything"])


@listed(HEAVY)
def list_of_clients(target):
    for _ in range(min(target.crowd, 8000)):  # 2.5 MB; their connections leave 2.8 MB of CLIENT_MEMORY for a reply
        target.dial(target.resp)
    return target.repeat(["CLIENT", "LIST"])


@listed(HEAVY)
def metrics(target):
    return target.request("GET", "/metrics")


@listed(HEAVY)
def mset_as_json(target):
    command = mset(target)[:1 + 2 * 30000]  # a request may have 65,536 arguments
    return target.request("POST", "/txn", json.dumps({"then": [command]}))


@listed(HEAVY)
def transaction_as_json(target):
    return target.request("POST", "/txn", json.dumps({"then": [["SET", key, "v"] for key in target.keys()[:20000:2]]}))
