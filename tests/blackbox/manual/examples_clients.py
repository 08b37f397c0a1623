#!/usr/bin/env python3
"""The applications of examples/ that use a Redis library: what they print and what they store is exact, also when answers
are lost, and when their node dies or hangs."""

import contextlib
import functools
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered, check, main, temp_folder  # noqa: E402
from lib import SOURCE, Node, labels, own_environment, skip_part  # noqa: E402

EXAMPLES = os.path.join(SOURCE, "examples")
PASSWORD = "correct horse"
SMALL = ["--memory", "16MiB", "--log-bytes", "256MiB"]


def succeeds(*command, **options):
    return shutil.which(command[0]) and subprocess.run(command, capture_output=True, check=False, **options).returncode == 0


def build(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    check(done.returncode == 0, command, done.stdout, done.stderr)


class Payments:
    @staticmethod
    def prepare():
        """Its command; None if something is missing here."""
        return succeeds("/usr/bin/python3", "-c", "import redis") and ["/usr/bin/python3", "-B", EXAMPLES + "/python/payments.py"]

    @staticmethod
    def line(i):
        return "p%d bank ann 5" % i

    @staticmethod
    def check(printed, client, run):
        count = len(printed)
        check(printed == ["p%d done: ann has %d" % (i, 5 * i + 5) for i in range(count)], printed)
        more = run(["p0 bank ann 5", "q1 ben ann 1", "q2 ann ben 3"])
        check(more == [printed[0], "q1 refused: ben has too little", "q2 done: ben has 3"], more)
        check(answered(client, "HMGET", "{bank}:balances", "bank", "ann") == [b"%d" % (-5 * count), b"%d" % (5 * count - 3)])


class Orders:
    @staticmethod
    def prepare():
        folder = shutil.copytree(EXAMPLES + "/node", os.path.join(temp_folder(), "node"))
        install = ["npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline", "--fetch-retries=0"]
        return succeeds(*install, cwd=folder) and ["node", folder + "/orders.mjs", "add"]

    @staticmethod
    def line(i):
        return "o%d %s 2" % (i, ("apples", "pears")[i % 2])

    @staticmethod
    def check(printed, client, run):
        count = len(printed)
        check(printed == ["o%d queued" % i for i in range(count)] and answered(client, "XLEN", "{shop}:orders") == count, printed)
        for _ in range(2):
            check(run([], "work") == ["apples: %d sold" % count, "pears: %d sold" % count])
        check(answered(client, "XLEN", "{shop}:orders") == 0)


class Links:
    @staticmethod
    def prepare():
        if not shutil.which("go") or not os.path.isdir("/usr/share/gocode/src/github.com/gomodule/redigo"):
            return None
        program = os.path.join(temp_folder(), "links")
        cache = os.path.join(os.environ.get("BUILD") or temp_folder(), "go-cache")
        build("go", "build", "-o", program, EXAMPLES + "/go/links.go",
              env={**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": cache, "GOFLAGS": ""})
        return [program]

    @staticmethod
    def line(i):
        return "https://example.org/%d" % i

    @staticmethod
    def check(printed, client, run):
        urls, codes = zip(*(line.split() for line in printed))
        check(list(urls) == [Links.line(i) for i in range(len(printed))] and answered(client, "DBSIZE") == len(printed), printed)
        check(answered(client, "MGET", *("link:" + code for code in codes)) == [url.encode() for url in urls])
        check(run([codes[1], "nothing"]) == ["%s %s" % (codes[1], urls[1]), "nothing unknown"])


class Cart:
    @staticmethod
    def prepare():
        return succeeds("php", "-r", "new Redis();") and ["php", EXAMPLES + "/php/cart.php"]

    @staticmethod
    def line(i):
        return "ann item%d %d" % (i % 2, i + 1)

    @staticmethod
    def check(printed, client, run):
        carts = [{"item%d" % (j % 2): j + 1 for j in range(i + 1)} for i in range(len(printed))]
        check([json.loads(line.removeprefix("ann ")) for line in printed] == carts, printed)
        check(run(["ann item0 0"]) == ['ann {"item1":%d}' % len(printed)])
        check(answered(client, "HGETALL", "cart:ann") == [b"item1", b"%d" % len(printed)] and answered(client, "TTL", "cart:ann") > 86400)


class Invoices:
    @staticmethod
    def prepare():
        if not os.path.exists("/usr/include/hiredis/hiredis.h"):
            return None
        program = os.path.join(temp_folder(), "invoices")
        build("cc", "-Wall", "-Wextra", "-Werror", "-o", program, EXAMPLES + "/c/invoices.c", "-lhiredis")
        return [program]

    @staticmethod
    def line(i):
        return "customer %d" % i

    @staticmethod
    def check(printed, client, run):
        check(printed == ["%06d customer %d" % (i + 1, i) for i in range(len(printed))], printed)
        check(run(["Ada"]) == ["%06d Ada" % (len(printed) + 1)] and answered(client, "GET", "invoice:number") == b"%d" % (len(printed) + 1))


class Lossy(threading.Thread):
    """Stands before a node. Of the writes that the node has done, every third loses its answer: the connection is closed, or
    the answer becomes -UNKNOWN, in turn."""

    WRITE = re.compile(rb"\r\n(EVAL|EVALSHA|SET|EXEC|DURAMEN\.ONCE|XREADGROUP)\r\n", re.I)

    def __init__(self, port):
        super().__init__(daemon=True)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.node_port, self.port = port, self.listener.getsockname()[1]
        self.writes = 0
        self.start()

    def run(self):
        while True:
            threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, client):
        """The examples wait for each answer, and requests and answers are small."""
        with client, socket.create_connection(("127.0.0.1", self.node_port)) as node, contextlib.suppress(OSError):
            lose = threading.Event()
            threading.Thread(target=self.answer, args=(node, client, lose), daemon=True).start()
            while request := client.recv(65536):
                if self.WRITE.search(request):
                    self.writes += 1
                    if self.writes % 3 == 0:
                        lose.set()
                node.sendall(request)

    def answer(self, node, client, lose):
        with contextlib.suppress(OSError):
            while reply := node.recv(65536):
                if lose.is_set():
                    if self.writes % 2 == 0:
                        break
                    reply = b"-UNKNOWN the write may or may not have been applied\r\n"
                    lose.clear()
                # as a Sentinel, the node names its own port
                own, ours = (b"$%d\r\n%d\r\n" % (len(str(port)), port) for port in (self.node_port, self.port))
                client.sendall(reply.replace(own, ours))
            client.shutdown(socket.SHUT_RDWR)


@functools.cache
def command_of(example):
    command = example.prepare()
    if not command:
        skip_part("%s, whose packages are missing (scripts/install-deps suites; Node.js and npm)" % example.__name__)
    return command


def start(example, ports, password=None, action=None):
    command = command_of(example)
    environment = {**own_environment(), "DURAMEN_NODE": ",".join("127.0.0.1:%d" % port for port in ports)}
    environment.update({"DURAMEN_PASSWORD": password} if password else {})
    return subprocess.Popen(command[:-1] + [action] if action else command, env=environment, text=True, bufsize=1,
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)


def run(example, ports, password, lines, action=None):
    process = start(example, ports, password, action)
    out, err = process.communicate("".join(line + "\n" for line in lines), timeout=120)
    check(process.returncode == 0 and not err, process.returncode, out, err)
    return out.splitlines()


def on_one_node(example):
    """With a password, a dead node first in the list, and answers that are lost."""
    if not command_of(example):
        return
    with Node(args=SMALL + ["--requirepass", PASSWORD]) as node, socket.socket() as dead:
        dead.bind(("127.0.0.1", 0))
        lossy = Lossy(node.resp_port)
        again = functools.partial(run, example, [dead.getsockname()[1], lossy.port], PASSWORD)
        printed = again([example.line(i) for i in range(8)])
        check(len(printed) == 8 and lossy.writes > 10, "writes were sent again", lossy.writes, printed)
        client = node.client()
        client.must("AUTH", PASSWORD)
        example.check(printed, client, again)
        refused = start(example, [node.resp_port], "another password")
        out, err = refused.communicate(example.line(0) + "\n", timeout=120)
        check(refused.returncode == 1 and out == "" and err.count("\n") == 1 and "password" in err, out, err)


def on_three_nodes(example, fault):
    """The node that it speaks to fails while most of the lines are still to come."""
    with Cluster(3, args=SMALL) as cluster:
        ports = [node.resp_port for node in cluster]
        process = start(example, ports)
        print("\n".join(example.line(i) for i in range(100)), file=process.stdin)
        printed = [process.stdout.readline() for _ in range(20)]
        getattr(cluster[0], fault)()
        print("\n".join(example.line(i) for i in range(100, 200)), file=process.stdin)
        process.stdin.close()
        printed = "".join(printed + process.stdout.readlines()).splitlines()
        check(process.wait(60) == 0 and len(printed) == 200, process.stderr.read(), printed[-3:])
        example.check(printed, cluster.client(1), functools.partial(run, example, ports, None))


def test_python():
    on_one_node(Payments)


@labels("long")
def test_node():
    on_one_node(Orders)


@labels("long")
def test_go():
    on_one_node(Links)


@labels("long")
def test_php():
    on_one_node(Cart)


def test_c():
    on_one_node(Invoices)


@labels("long")
def test_the_lines_of_the_index():
    if not all(map(command_of, (Payments, Orders, Links, Cart, Invoices))):
        return
    folder = shutil.copytree(EXAMPLES, os.path.join(temp_folder(), "examples"))
    with open(os.path.join(folder, "README.md"), encoding="utf-8") as file:
        steps = re.findall(r"^\$ (.*)\n((?:[^$`].*\n)*)", file.read(), re.M)
    check(len(steps) >= 5, steps)
    with Node(args=SMALL) as node:
        debian = temp_folder()  # only Debian's Python has python3-redis
        os.symlink("/usr/bin/python3", debian + "/python3")
        environment = {**own_environment(), "DURAMEN_NODE": str(node.resp_port), "PATH": debian + ":" + os.environ["PATH"]}
        for line, printed in steps:
            done = subprocess.run(["sh", "-c", line], cwd=folder, env=environment, capture_output=True, text=True, check=False,
                                  timeout=300)
            check(done.returncode == 0 and re.fullmatch(re.escape(printed).replace("…", ".+"), done.stdout), line, done)


@labels("long")
def test_their_node_dies_or_hangs():
    """The last one: a cluster takes this process into a network of its own, from which npm reaches no registry."""
    for example in filter(command_of, (Payments, Orders, Links, Cart, Invoices)):
        for fault in ("kill9", "freeze"):
            on_three_nodes(example, fault)


main()
