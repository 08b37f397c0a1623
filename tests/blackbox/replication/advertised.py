#!/usr/bin/env python3
"""Nodes behind forwarded ports: peers, clients and the command line use the addresses that a node advertises."""

import contextlib
import json
import os
import select
import socket
import ssl
import sys
import threading

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, ClusterNode, private  # noqa: E402
from lib import Client, Node, RespError, check, eventually, main, run, skip, temp_folder  # noqa: E402
from pki import Pki, tls_port  # noqa: E402
from redis_peers import free_port  # noqa: E402

TEST_LABELS = ["long", "cluster"]

OUTSIDE = "127.0.0.2"
FLAGS = {"resp": "--listen", "http": "--http", "peer": "--peer"}


class Forwarder(contextlib.AbstractContextManager["Forwarder"]):
    """Forwards a port of OUTSIDE to one of 127.0.0.1, as NAT does, and counts the bytes."""

    def __init__(self, port: int = 0, target: int = 0, host: str = OUTSIDE) -> None:
        self.listener = socket.create_server((host, port))
        self.port: int = self.listener.getsockname()[1]
        self.address = f"{host}:{self.port}"
        self.target = target or free_port()
        self.carried = 0
        threading.Thread(target=self.accept, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self) -> None:
        with contextlib.suppress(OSError):  # the listener is closed
            while True:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), daemon=True).start()

    def serve(self, outer: socket.socket) -> None:
        with contextlib.suppress(OSError), outer, socket.create_connection(("127.0.0.1", self.target)) as inner:
            threading.Thread(target=self.copy, args=(inner, outer), daemon=True).start()
            self.copy(outer, inner)

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self.carried += len(data)
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def secret_flags() -> list[str]:
    path = os.path.join(temp_folder(), "secret")
    check(run("secret", "new", path).code == 0)
    return ["--cluster-secret-file", path]


def hide(stack: contextlib.ExitStack, node: ClusterNode) -> dict[str, Forwarder]:
    """Puts the three ports of a node that has not started behind forwarders. Its peer port listens on all addresses."""
    ports = {name: stack.enter_context(Forwarder()) for name in FLAGS}
    for name, port in ports.items():
        node.addresses[FLAGS[name]] = f"{'0.0.0.0' if name == 'peer' else '127.0.0.1'}:{port.target}"
        node.args += ["--advertise-" + name, port.address]
    return ports


def test_a_cluster_works_through_forwarded_ports() -> None:
    if not private():
        skip("only a network namespace of the test's own may listen on all addresses")
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(0, args=[*secret_flags(), "--redis-cluster", "yes"], settle=False))
        ports: dict[str, dict[str, Forwarder]] = {}
        for _ in range(3):
            node = cluster.add(start=False)
            ports[node.name] = hide(stack, node)
            node.join = [ports["n1"]["peer"].address] if node.join else []
            node.start()
        cluster.settle()
        wanted = {name: {kind: port.address for kind, port in own.items()} for name, own in ports.items()}
        resp = {own["resp"] for own in wanted.values()}
        for node in cluster:
            check({each["name"]: {kind: each[kind] for kind in FLAGS} for each in node.status()["members"]} == wanted)
            check(ports[node.name]["peer"].carried > 0, "peers connect to the advertised address of", node.name)
            client = node.client()
            listed = {line.split()[1].split("@")[0] for line in client.must("CLUSTER", "NODES").decode().splitlines()}
            check(listed == resp, listed)
            host, port = client.must("SENTINEL", "get-master-addr-by-name", "mymaster")
            check(f"{host.decode()}:{port.decode()}" == wanted[cluster[0].name]["resp"], host, port)

        replies = [node.client().cmd("SET", "key", "value") for node in cluster]
        moved = {str(reply).split()[-1] for reply in replies if isinstance(reply, RespError)}
        check("OK" in replies and len(moved) == 1 and moved <= resp, replies)

        cluster[1].kill9()
        cluster[1].start()
        cluster.settle()


def test_the_command_line_finds_the_other_port_from_inside_and_outside() -> None:
    with contextlib.ExitStack() as stack:
        resp, http = stack.enter_context(Forwarder()), stack.enter_context(Forwarder())
        stack.enter_context(Node(args=["--listen", resp.target, "--http", http.target, "--requirepass", "secret",
                                       "--advertise-resp", resp.address, "--advertise-http", http.address]))
        for address in (resp.address, http.address, resp.target, http.target):
            for command in (["member", "list"], ["cli", "PING"]):
                done = run(*command, "--node", address, env={"DURAMEN_PASSWORD": "secret"})
                check(done.code == 0, address, done)


def test_the_command_line_finds_the_other_port_behind_a_load_balancer() -> None:
    """The load balancer, like a Kubernetes service, may send RESP and HTTP connections to different nodes."""
    with Cluster(2, ranges=4) as cluster:
        first, second = cluster
        with Forwarder(first.resp_port, first.resp_port) as resp, Forwarder(first.http_port, second.http_port):
            done = run("member", "list", "--node", resp.address)
            check(done.code == 0 and "n1" in done.out and "n2" in done.out, done)


def test_no_password_goes_to_a_port_that_is_not_advertised() -> None:
    for name, command in ("resp", ["member", "list"]), ("http", ["cli", "PING"]):
        with Forwarder() as port, Node(args=[FLAGS[name], port.target, "--advertise-" + name, port.address,
                                             "--requirepass", "secret"]) as node:
            other = node.http_port if name == "resp" else node.resp_port
            with socket.create_server((OUTSIDE, other)) as foreign:
                done = run(*command, "--node", port.address, env={"DURAMEN_PASSWORD": "secret"})
                check(done.code == 1 and "--node" in done.out + done.err and not select.select([foreign], [], [], 0)[0], done)


def advertised(node: Node, field: str) -> str:
    return str(json.loads(node.http("GET", "/status")[2])["members"][0][field])


def test_a_restart_keeps_an_advertised_address_unless_the_bound_one_is_given() -> None:
    with Node(args=["--advertise-resp", "db.example:1", "--advertise-http", "db.example:2"]) as node:
        check(node.http("GET", "/status", headers={"Host": "db.example:2"})[0] == 200)
        check(node.client().must("CONFIG", "GET", "advertise-resp") == [b"advertise-resp", b"db.example:1"])
        check("resp=db.example:1 http=db.example:2" in node.stderr(), node.stderr())
        check(node.term() == 0)
        node.command = lambda: [node.program, "serve", "--data", node.data, "--listen", "127.0.0.1:0"]
        node.start()
        eventually(lambda: advertised(node, "resp") == node.ready["resp"], what="the new address is advertised")
        check(advertised(node, "http") == "db.example:2")
        Client(node.resp_port).must("PING")


def test_a_tls_port_gets_the_advertised_host() -> None:
    pki = Pki()
    with Node(args=[*pki.serve(), "--advertise-resp", "db.example:1"]) as node:
        check(advertised(node, "tls_resp") == f"db.example:{tls_port(node)}")
    with Node(args=[*pki.serve(), "--listen", "off", "--advertise-resp", "db.example:1"]) as node:
        check(advertised(node, "tls_resp") == "db.example:1")


def test_tls_ports_are_advertised_apart_from_the_plain_ones() -> None:
    pki = Pki()
    with Node(args=[*pki.serve(), "--sentinel-listen", "127.0.0.1:0", "--advertise-http", "plain.example:3",
                    "--advertise-tls-resp", "db.example:1", "--advertise-tls-http", "web.example:2"]) as node:
        check([advertised(node, field) for field in ("resp", "http", "tls_resp", "tls_http")]
              == [node.ready["resp"], "plain.example:3", "db.example:1", "web.example:2"])
        check(node.http("GET", "/status", headers={"Host": "web.example:2"})[0] == 200)
        context = ssl.create_default_context(cafile=pki.ca)
        sentinel_port = int(node.ready["sentinel"].rsplit(":", 1)[1])
        for port in (tls_port(node), sentinel_port):
            client = Client(port)
            client.socket = context.wrap_socket(client.socket, server_hostname="localhost")
            check(client.must("SENTINEL", "get-master-addr-by-name", "mymaster") == [b"db.example", b"1"])
        plain = node.client().must("SENTINEL", "get-master-addr-by-name", "mymaster")
        check(plain == [b"127.0.0.1", b"%d" % node.resp_port], plain)


def test_the_command_line_finds_the_other_published_tls_port() -> None:
    pki = Pki()
    with Forwarder(host="127.0.0.1") as resp, Forwarder(host="127.0.0.1") as http, Node(args=[
            *pki.serve(), "--tls-listen", resp.target, "--tls-http", http.target, "--requirepass", "secret",
            "--advertise-tls-resp", resp.address, "--advertise-tls-http", http.address]):
        for address in (resp.address, http.address):
            for command in (["member", "list"], ["cli", "PING"]):
                done = run(*command, "--node", address, "--tls", "--ca", pki.ca, env={"DURAMEN_PASSWORD": "secret"})
                check(done.code == 0, address, done)


def test_an_address_that_nobody_can_connect_to_is_refused() -> None:
    for name in FLAGS:
        for address in ("0.0.0.0:7381", "[::]:7381", "db.example:0", "db.example", "7381", "off"):
            done = run("config", "check", "--advertise-" + name, address)
            check(done.code == 2 and "--advertise-" + name in done.err, done)
    done = run("config", "check", "--peer", "0.0.0.0:7381", *secret_flags())
    check(done.code == 2 and "--advertise-peer" in done.err, done)
    done = run("config", "check", "--peer", "0.0.0.0:7381", "--advertise-peer", "db.example:7381")
    check(done.code == 2 and "--cluster-secret-file" in done.err, done)


if __name__ == "__main__":
    main()
