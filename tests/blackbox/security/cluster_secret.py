#!/usr/bin/env python3
"""The secret of a cluster and the certificates of its nodes are changed while clients use it, and no request fails.
"""

import json
import os
import signal
import ssl
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Clients, Cluster, Failures, NodeExited, check, eventually, main, temp_folder  # noqa: E402
from lib import DURAMEN, Client, Node, run  # noqa: E402
from released import V0_5, released  # noqa: E402

TEST_LABELS = ["long"]

FIRST = b"a secret of two lines,\nwith a byte \xff that is no text\n"


def must(result):
    check(result.code == 0, result)
    return result.out


def write(path, content):
    with open(os.open(path, os.O_CREAT | os.O_WRONLY | os.O_TRUNC, 0o600), "wb") as file:
        file.write(content)
    return path


def read(path):
    with open(path, "rb") as file:
        return file.read()


class Secured(Cluster):
    """Each node has a secret file and a certificate of its own."""

    def __init__(self, tls=True, program=DURAMEN):
        self.files, self.tls, self.program = temp_folder(), tls, program
        super().__init__(3, ranges=4)

    def add(self, name=None, secret=FIRST, program=None, args=(), **more):
        name = name or "n%d" % (len(self.nodes) + 1)
        base = os.path.join(self.files, name)
        args = ["--cluster-secret-file", write(base + ".secret", secret), *args]
        if self.tls:
            self.certify(name)
            args += ["--tls-cert", base + ".crt", "--tls-key", base + ".key"]
        node = super().add(name, args=args, start=False, **more)
        node.file, node.program = base + ".secret", program or self.program
        if self.tls:
            node.addresses["--tls-listen"] = "127.0.0.1:0"
        return node.start()

    def certify(self, name):
        must(run("cert", "--dir", self.files, "--name", name, "--force"))

    def secure_client(self, node):
        client = Client(int(node.ready["tls-resp"].rsplit(":", 1)[1]))
        context = ssl.create_default_context(cafile=os.path.join(self.files, "ca.crt"))
        client.socket = context.wrap_socket(client.socket, server_hostname="localhost")
        return client


class Load(Clients):
    """One connection to each of these nodes, which writes to all ranges and reads what it wrote."""

    def __init__(self, cluster, nodes):
        clients = [cluster.secure_client(node) if cluster.tls else node.client() for node in nodes]
        self.done, self.failures = [0] * len(clients), Failures()
        self.threads = [threading.Thread(target=self.work, args=pair, daemon=True) for pair in enumerate(clients)]

    def work(self, index, client):
        try:
            while not self.stopping:
                began = time.monotonic()
                key, value = "k%d.%d" % (index, self.done[index] % 50), b"%d" % self.done[index]
                client.must("SET", key, value)
                check(client.must("GET", key) == value, key, "was lost")
                self.done[index] += 1
        except Exception as error:  # shown by goes_on()
            self.failures.add(began, error)

    def goes_on(self):
        before = list(self.done)
        eventually(lambda: self.failures or all(now > then + 10 for now, then in zip(self.done, before)), what="requests")
        self.failures.check()


def links(node):
    return {member["name"]: member["link"] for member in node.status()["members"] if "link" in member}


def wait_for_links(nodes, fingerprint):
    wanted = {"keys": "ephemeral", "secret": fingerprint}
    for node in nodes:
        eventually(lambda node=node: all(links(node)[other.name] == wanted for other in nodes if other is not node),
                   what="the connections of %s are under %s" % (node.name, fingerprint))


def fingerprint_of(path):
    return must(run("secret", "show", path)).split("uses ")[1][:16]


def survey(node):
    return {member["name"]: member for member in json.loads(must(node.run("secret", "status", "--json")))["members"]}


def test_secret_and_certificates_are_rotated_under_load():
    with Secured() as cluster, Load(cluster, cluster) as load:
        first, second, third = (os.path.join(cluster.files, name) for name in ("first", "second", "third"))
        wait_for_links(cluster, fingerprint_of(write(first, FIRST)))
        # by files, one node at a time
        must(run("secret", "new", second))
        check(os.stat(second).st_mode & 0o777 == 0o600 and run("secret", "new", second).code == 1)
        for flags in (("--use", first, "--new", second), ("--use", second, "--old", first), ("--use", second)):
            for node in cluster:
                must(run("secret", "combine", node.file, *flags))
                cluster.certify(node.name)
                must(node.run("config", "reload"))
                check(node.status()["secret"]["uses"] == fingerprint_of(flags[1]))
                with cluster.secure_client(node) as client:
                    pem = read(os.path.join(cluster.files, node.name + ".crt")).decode()
                    check(client.socket.getpeercert(True) == ssl.PEM_cert_to_DER_cert(pem), "the new certificate")
                load.goes_on()
            wait_for_links(cluster, fingerprint_of(flags[1]))
        # a file that is of no use changes nothing
        write(cluster[0].file, b"short")
        check(cluster[0].run("config", "reload").code == 1)
        check(cluster[0].status()["secret"] == {"uses": fingerprint_of(second)})
        # by the command, which another node goes on with
        must(run("secret", "new", third))
        must(cluster[0].run("secret", "rotate", third, "--until", "accept"))
        check(all(member["new"] == fingerprint_of(third) for member in survey(cluster[2]).values()))
        check(all(read(third).strip() in read(node.file) for node in cluster), "what is accepted is in the files")
        refused = cluster[1].run("secret", "rotate", first)
        check(refused.code == 1 and "under way" in refused.err, refused)
        said = must(cluster[1].run("secret", "rotate"))
        check(all(read(node.file) == read(third) for node in cluster))
        wait_for_links(cluster, fingerprint_of(third))
        load.goes_on()
        # nothing begins while a member cannot follow
        os.chmod(cluster[2].file, 0o400)
        refused = cluster[0].run("secret", "rotate")
        check(refused.code == 1 and "n3 cannot replace" in refused.err, refused)
        shown = said + "".join(node.stderr() + json.dumps(node.status()) for node in cluster)
        check(not any(read(path).strip().decode() in shown for path in (second, third)), "no secret is shown")


def test_a_member_that_is_away_stops_it_and_any_may_restart():
    with Secured(tls=False) as cluster:
        eventually(lambda: cluster[0].run("secret", "status").code == 0, what="the level")
        for step in ("accept", "use", "drop"):
            cluster[2].kill9()
            before = [read(node.file) for node in cluster]
            refused = cluster[0].run("secret", "rotate")
            check(refused.code == 1 and "n3 does not answer" in refused.err, refused)
            check(survey(cluster[1])["n3"]["away"] and before == [read(node.file) for node in cluster])
            cluster[2].start()
            cluster.settle()
            must(cluster[2].run("secret", "rotate", "--until", step))
            for node in cluster:
                node.kill9()
            for node in cluster:
                node.start()
            cluster.settle()
        new = read(cluster[0].file)
        check(new != FIRST and all(read(node.file) == new for node in cluster))
        try:
            cluster.add("n4", args=("--join-timeout", "2s"))
            check(False, "a node with the old secret has joined")
        except NodeExited as error:
            check("no member has admitted this node" in error.stderr, error.stderr)
        check("does not accept" in cluster[0].stderr())
        cluster.nodes.pop().close()
        # one joins with the present secret alone while the next is in use, and leads the rest
        must(cluster[0].run("secret", "rotate", "--until", "use"))
        late = cluster.add("n5", secret=new)
        cluster.settle()
        must(late.run("secret", "rotate"))
        wait_for_links(cluster, fingerprint_of(late.file))
        # a member that goes back to an old secret is alone at once
        write(late.file, new)
        late.signal(signal.SIGHUP)
        eventually(lambda: links(cluster[0])["n5"] == {"keys": "down"}, what="its connections end")


def test_nodes_that_share_a_file_and_two_operators_at_once():
    file = write(os.path.join(temp_folder(), "secret"), FIRST)
    with Cluster(3, ranges=4, args=("--cluster-secret-file", file)) as cluster:
        for _ in range(5):
            before = read(file)
            threads = [threading.Thread(target=node.run, args=("secret", "rotate")) for node in cluster[:2]]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            must(cluster[2].run("secret", "rotate"))
            check(read(file) != before and os.listdir(os.path.dirname(file)) == ["secret"])
            wait_for_links(cluster, fingerprint_of(file))


def test_a_reload_does_not_wait_for_a_pipe():
    pipe = os.path.join(temp_folder(), "pipe")
    os.mkfifo(pipe, 0o600)
    threading.Thread(target=write, args=(pipe, FIRST), daemon=True).start()
    with Node(args=("--cluster-secret-file", pipe)) as node:
        check("stays as it is" in must(run("config", "reload", "--node", node.http_address)))


def change(cluster, node, program):
    check(node.term() == 0)
    node.program = program
    node.start()
    cluster.settle()


def test_older_programs():
    program = released(V0_5)

    def keys(node):
        return {name: link["keys"] for name, link in links(node).items()}

    with Secured(tls=False, program=program) as cluster:
        with Load(cluster, cluster[2:]) as load:
            change(cluster, cluster[0], DURAMEN)
            change(cluster, cluster[1], DURAMEN)
            eventually(lambda: keys(cluster[0]) == {"n2": "ephemeral", "n3": "static"})
            check("between versions" in cluster[0].run("secret", "rotate").err)
            load.goes_on()
            change(cluster, cluster[1], program)
            eventually(lambda: keys(cluster[0]) == {"n2": "static", "n3": "static"})
            cluster.add("n4", program=DURAMEN, via=cluster[2])
            cluster.add("n5", via=cluster[0])
            cluster.settle()
            load.goes_on()
        with Load(cluster, cluster[:1]) as load:
            for node in (cluster[1], cluster[2], cluster[4]):
                change(cluster, node, DURAMEN)
            wait_for_links(cluster, fingerprint_of(cluster[0].file))
            eventually(lambda: cluster[0].run("secret", "rotate").code == 0, what="a rotation")
            load.goes_on()
        try:
            cluster.add("n6", secret=read(cluster[0].file), program=program)
            check(False, "an older program has joined")
        except NodeExited as error:
            check("was refused" in error.stderr and "runs version 0.5.0" in error.stderr, error.stderr)


main()
