#!/usr/bin/env python3
"""All Sentinels name one master and publish each change, on the RESP port and on the port of --sentinel-listen."""

import contextlib
import os
import signal
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, SUBNET, Cluster, ClusterNode, can_cut  # noqa: E402
from cluster_load import Load  # noqa: E402
from lib import DURAMEN, Client, ConnectionLost, Node, RespError, check, eventually, labels, main, skip, temp_folder  # noqa: E402
from pki import Pki, tls_port  # noqa: E402
from released import PREVIOUS, released  # noqa: E402
from verdict import in_time  # noqa: E402

TEST_LABELS = ["cluster"]

OWN_PORT = ("--sentinel-listen", "127.0.0.1:0")
SERVICE = "orders"  # it is not among the default names


def sentinel_port(node: Node) -> int:
    return int(node.ready["sentinel"].rsplit(":", 1)[1])


def sentinel(node: ClusterNode, timeout: float = 30) -> Client:
    with node.inside():
        return Client(sentinel_port(node), timeout=timeout)


def fields(flat: list[bytes]) -> dict[str, str]:
    return {name.decode(): value.decode() for name, value in zip(flat[::2], flat[1::2], strict=True)}


def master_port(client: Client) -> int:
    return int(client.must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE)[1])


def named(nodes: list[ClusterNode]) -> set[int]:
    """The ports that these nodes name, through both of their ports."""
    ports = set()
    for node in nodes:
        with sentinel(node) as own, node.client() as resp:
            ports |= {master_port(own), master_port(resp)}
    return ports


class Subscriber:
    """Listens to a Sentinel's events. It does not ask for the master there: Lettuce asks only one Sentinel."""

    def __init__(self, client: Client, command: str = "SUBSCRIBE", topic: str = "+switch-master") -> None:
        self.client = client
        client.must(command, topic)

    def events(self) -> Iterator[tuple[str, list[str]]]:
        """Yields the channel and words of each message about the service, until a PING has come back."""
        self.client.send("PING")
        while (message := self.client.read())[0] != b"pong":
            if SERVICE in (words := message[-1].decode().split()):
                yield message[-2].decode(), words

    def switches(self) -> list[tuple[int, int]]:
        return [(int(words[2]), int(words[4])) for channel, words in self.events() if channel == "+switch-master"]

    def next_switch(self) -> tuple[int, int]:
        while (words := self.client.read()[-1].decode().split())[0] != SERVICE:
            pass
        return int(words[2]), int(words[4])


def subscribers(nodes: list[ClusterNode]) -> list[Subscriber]:
    return [Subscriber(client) for node in nodes for client in (sentinel(node), node.client())]


@contextlib.contextmanager
def three(links: bool = False) -> Iterator[tuple[Cluster, list[int]]]:
    with Cluster(3, links=links, args=OWN_PORT, ranges=4) as cluster:
        ports = [node.resp_port for node in cluster]
        check(master_port(sentinel(cluster[0])) == ports[0], "the founder is the first master")
        yield cluster, ports


def test_a_dead_master_is_replaced_once_and_for_good() -> None:
    with three() as (cluster, ports):
        listeners = subscribers(cluster.nodes[1:])
        everything = Subscriber(sentinel(cluster[2]), "PSUBSCRIBE", "*")
        application = Subscriber(cluster[2].client(), "PSUBSCRIBE", "*")
        node_redis = Subscriber(cluster[2].client(), "PSUBSCRIBE", "+slave")
        dotnet = Subscriber(cluster[2].client(), "SUBSCRIBE", "__Booksleeve_MasterChanged")
        began = time.monotonic()
        cluster[0].kill9()
        check({each.next_switch() for each in listeners} == {(ports[0], ports[1])})
        in_time(time.monotonic() - began < 1, "the change is published within a second")
        check(named(cluster.nodes[1:]) == {ports[1]})
        heard: list[tuple[str, str]] = []

        def hears(event: tuple[str, str]) -> bool:
            heard.extend((channel, words[0]) for channel, words in everything.events())
            return event in heard

        eventually(lambda: hears(("+sdown", "sentinel")))  # a Sentinel does not report a restart of a few milliseconds
        cluster[0].start()
        check(named(cluster.nodes[:1]) == {ports[1]}, "the first reply after a restart is current")
        cluster.settle()
        check(named(cluster.nodes) == {ports[1]} and not any(each.switches() for each in listeners))

        eventually(lambda: hears(("-sdown", "slave")))
        check({("+sdown", "master"), ("+sdown", "sentinel"), ("+switch-master", SERVICE), ("-sdown", "sentinel")} <= set(heard), heard)
        check([int(words[3]) for _, words in node_redis.events()] == [ports[0], ports[2]], "the replicas follow the switch")
        check(dotnet.client.read()[2] == b"*")
        check(list(application.events()) == [], "with a Sentinel port, the patterns of applications match no event")

        cluster[2].kill9()
        eventually(lambda: "2 usable" in cluster[0].client().must("SENTINEL", "CKQUORUM", SERVICE))
        check(named(cluster.nodes[:2]) == {ports[1]}, "the death of another node changes nothing")


def test_a_stopping_master_announces_its_successor_first() -> None:
    with three() as (cluster, ports):
        for old, new in ((0, 1), (1, 0)):
            listeners = subscribers(cluster.nodes)
            check(cluster[old].term() == 0)
            check({each.next_switch() for each in listeners} == {(ports[old], ports[new])}, "its own subscribers hear it too")
            cluster[old].start()
            cluster.settle()
            # A node publishes a change only after it has learnt the master. It must get SERVICE from the other nodes.
            check(int(sentinel(cluster[old]).must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[1]) == ports[new])
        listeners = subscribers(cluster.nodes)
        check(sentinel(cluster[2]).must("SENTINEL", "FAILOVER", SERVICE) == "OK")
        check({each.next_switch() for each in listeners} == {(ports[0], ports[1])})
        check(fields(sentinel(cluster[0]).must("SENTINEL", "MASTER", SERVICE))["config-epoch"] == "4")


@labels("long")
def test_a_master_that_hangs_is_replaced_and_learns_it() -> None:
    with three() as (cluster, ports):
        listeners, waiting = subscribers(cluster.nodes), sentinel(cluster[0])
        master_port(waiting)
        began = time.monotonic()
        cluster[0].freeze()
        check({each.next_switch() for each in listeners[2:]} == {(ports[0], ports[1])})
        in_time(time.monotonic() - began < 5, "a hung master is replaced within 5 s", time.monotonic() - began)
        waiting.send("SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE)
        cluster[0].thaw()
        check(int(waiting.read()[1]) == ports[1], "a question that has waited in the socket gets the current master")
        check({each.next_switch() for each in listeners[:2]} == {(ports[0], ports[1])})
        cluster.settle()
        check(named(cluster.nodes) == {ports[1]} and not any(each.switches() for each in listeners))


@labels("long")
def test_both_sides_of_a_partition_name_the_same_master() -> None:
    if not can_cut():
        skip("cutting links needs root, namespaces and nftables")
    with three(links=True) as (cluster, ports):
        cluster.isolate(cluster[2])
        eventually(lambda: isinstance(sentinel(cluster[2]).cmd("SENTINEL", "CKQUORUM", SERVICE), RespError))
        check(named(cluster.nodes) == {ports[0]})
        cluster.heal()
        cluster.settle()
        listeners = subscribers(cluster.nodes)
        cluster.isolate(cluster[0])
        check({each.next_switch() for each in listeners} == {(ports[0], ports[1])})
        cluster.heal()
        cluster.settle()
        check(named(cluster.nodes) == {ports[1]} and not any(each.switches() for each in listeners))


@labels("long")
def test_a_master_that_has_lost_the_majority_does_not_call_its_clients_back() -> None:
    with three() as (cluster, ports):
        listener = Subscriber(sentinel(cluster[0]))
        for node in cluster.nodes[1:]:
            node.freeze()
        check(listener.next_switch() == (ports[0], ports[1]))
        for node in cluster.nodes[1:]:
            node.thaw()
        eventually(lambda: named(cluster.nodes) == {ports[1]})
        check(listener.switches() == [])


@labels("long")
def test_a_master_that_was_replaced_without_a_majority_does_not_come_back() -> None:
    with Cluster(2, args=OWN_PORT, ranges=4) as cluster:
        ports = [node.resp_port for node in cluster]
        check(named(cluster.nodes) == {ports[0]})
        listener = Subscriber(sentinel(cluster[1]))
        cluster[0].kill9()
        check(listener.next_switch() == (ports[0], ports[1]))
        cluster[0].start()
        eventually(lambda: named(cluster.nodes) == {ports[1]})
        check(listener.switches() == [])


@labels("long")
def test_a_busy_node_is_a_sentinel_until_the_master_falls_silent() -> None:
    with Cluster(3, args=(*OWN_PORT, *KEEP_LEADER, "--busy-reply-threshold", "100"), ranges=4) as cluster:
        eventually(lambda: cluster[2].run("leader", "transfer", "n3").code == 0)
        worker, other, asker = cluster[2].client(), cluster[2].client(), sentinel(cluster[2])
        worker.send("EVAL", "while true do end", 1, "key")
        eventually(lambda: isinstance(other.cmd("PING"), RespError))
        for _ in range(30):
            check(asker.must_all([("CLIENT", "SETNAME", "app"), ("PING",)]) == ["OK", "PONG"])
            check(master_port(asker) == cluster[0].resp_port)
            time.sleep(0.1)
        cluster[0].kill9()
        eventually(lambda: master_port(sentinel(cluster[1])) == cluster[1].resp_port)
        time.sleep(0.5)
        asker.send("SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE)
        time.sleep(0.5)
        other.must("SCRIPT", "KILL")
        check(int(asker.read()[1]) == cluster[1].resp_port, "the reply waits, and does not name the dead master")


@labels("long")
def test_members_without_a_replica_of_range_0_follow() -> None:
    with Cluster(7, args=OWN_PORT, ranges=4) as cluster:
        ports = [node.resp_port for node in cluster]
        check(named(cluster.nodes) == {ports[0]})
        for old, stop in ((0, signal.SIGKILL), (1, signal.SIGTERM)):
            listeners = subscribers(cluster.nodes[old + 1:])
            cluster[old].signal(stop)
            check({each.next_switch() for each in listeners} == {(ports[old], ports[old + 1])})
            cluster[old].wait()
        cluster[6].restart()
        check(named(cluster.nodes[6:]) == {ports[2]})


@labels("long", "serial")
def test_load_and_long_scripts_change_no_master() -> None:
    """SECONDS=600 is the full run."""
    with three() as (cluster, ports):
        listeners = subscribers(cluster.nodes)
        end = time.monotonic() + int(os.environ.get("SECONDS", "20"))
        spin = "local t = redis.call('TIME')[1] for i = 1, 3e8 do end return redis.call('INCR', KEYS[1])"
        with Load(cluster):
            while time.monotonic() < end:
                for node in cluster:
                    node.client().must("EVAL", spin, 1, "spins")
                    check(node.run("leader", "transfer", node.name).code == 0)
                    for _ in range(20):
                        check(named(cluster.nodes) == {ports[0]})
                        time.sleep(0.1)
        check(not any(each.switches() for each in listeners))


@labels("long")
def test_an_upgrade_brings_the_sentinels_together() -> None:
    Node.program = released(PREVIOUS)
    try:
        with Cluster(3, ranges=4) as cluster:
            listeners = []
            for node in reversed(cluster.nodes):
                check({master_port(each.client()) - each.resp_port for each in cluster} == {0}, "each node names itself")
                node.program, node.args = DURAMEN, [*node.args, *OWN_PORT]
                node.restart()
                if node is not cluster[0]:
                    master_port(sentinel(node))
                    listeners.append((node.resp_port, Subscriber(sentinel(node))))
                cluster.settle()
            eventually(lambda: len(named(cluster.nodes)) == 1)
            master = master_port(sentinel(cluster[0]))  # n2 if the upgrade ended before the others had reached n1 again
            for port, listener in listeners:
                check(port == master or listener.next_switch()[0] == port)
            eventually(lambda: len(sentinel(cluster[0]).must("SENTINEL", "SENTINELS", SERVICE)) == 2)
    finally:
        Node.program = DURAMEN


@labels("long")
def test_a_client_on_another_network_is_told_an_address_that_it_reaches() -> None:
    if not can_cut():
        skip("further networks need root, namespaces and nftables")
    with Cluster(0, links=True, args=("--requirepass", "secret"), ranges=4, settle=False) as cluster:
        for _ in range(2):
            node = cluster.add(start=False)
            node.addresses["--listen"] = "0.0.0.0:7379"
            node.start()
        subprocess.run([*node.place.wrapper, "ip", "address", "add", "10.98.0.2/32", "dev", "lo"], check=True)
        for asked, told in ((node.place.address, cluster[0].place.address), ("10.98.0.2", "10.98.0.2")):
            with node.inside(), Client(7379, asked) as client:
                client.must("AUTH", "secret")
                check(client.must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE) == [told.encode(), b"7379"], asked)


@labels("long")
def test_a_client_need_not_resolve_the_names_of_peers() -> None:
    """The layout of the Compose file. A client on the host reaches the containers' IP addresses, but has no names for them."""
    if not can_cut():
        skip("further networks need root, namespaces and nftables")
    hosts = os.path.join(temp_folder(), "hosts")
    with open(hosts, "w") as file:
        file.writelines(f"{SUBNET}{number} container{number}\n" for number in range(1, 254))
    resolving = ["unshare", "--mount", "sh", "-c", f'mount --bind {hosts} /etc/hosts && exec "$@"', "sh"]
    pki = Pki()
    context = ssl.create_default_context(cafile=pki.ca)
    context.check_hostname = False  # as redis-cli; the certificate has neither the containers' names nor their addresses
    args = ("--requirepass", "secret", "--tls-listen", "0.0.0.0:7382", "--tls-cert", pki.crt("server"), "--tls-key", pki.key("server"))
    for program in (released(PREVIOUS), DURAMEN):
        with Cluster(0, links=True, args=args, ranges=4, settle=False) as cluster:
            for _ in range(3):
                node = cluster.add(start=False, wrapper=resolving)
                node.program = program
                node.addresses.update({"--listen": "0.0.0.0:7379", "--peer": f"container{node.place.index}:7381"})
                node.start()

            def masters() -> set[str]:
                hosts_named = set()
                for node in cluster:
                    with Client(7379, node.place.address) as plain, Client(7382, node.place.address) as encrypted:
                        encrypted.socket = context.wrap_socket(encrypted.socket)
                        for client in plain, encrypted:
                            client.must("AUTH", "secret")
                            hosts_named.add(client.must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE)[0].decode())
                return hosts_named

            addresses = [node.place.address for node in cluster]
            check(masters() <= set(addresses), program, masters())
            if program == DURAMEN:
                eventually(lambda: masters() == {addresses[0]})


def test_the_sentinel_port_is_only_a_sentinel() -> None:
    with Cluster(2, args=(*OWN_PORT, "--sentinel", "shop,jobs"), ranges=4) as cluster:
        client, resp = sentinel(cluster[1]), cluster[1].client()
        info = client.must("INFO").decode().split()
        master = f"master0:name=shop,status=ok,address=127.0.0.1:{cluster[0].resp_port},slaves=1,sentinels=2"
        check({"redis_mode:sentinel", f"tcp_port:{sentinel_port(cluster[1])}", "sentinel_masters:2", master} <= set(info), info)
        check(client.must("INFO", "replication", "keyspace") == b"" == client.must("INFO", "status"))
        check(client.must("ROLE") == [b"sentinel", [b"shop", b"jobs"]] and b"sentinel" in client.must("HELLO", 2))
        check(client.cmd("GET", "k") == RespError("ERR unknown command 'GET', with args beginning with: 'k' "))
        for command in ("MULTI", "EVAL", "CONFIG", "CLUSTER", "SELECT", "MONITOR", "SSUBSCRIBE", "x\r\n" * 200):
            check("unknown command" in str(client.cmd(command, "0")), command)
        check("Only HELLO" in str(client.cmd("PUBLISH", "news", "x")))
        for asker, port in ((client, sentinel_port(cluster[0])), (resp, cluster[0].resp_port)):
            check([fields(other)["port"] for other in asker.must("SENTINEL", "SENTINELS", "shop")] == [str(port)])
            check([fields(other)["port"] for other in asker.must("SENTINEL", "REPLICAS", "shop")] == [str(cluster[1].resp_port)])
        check(client.must("SENTINEL", "RESET", "s*") == 1 and "its own cluster" in str(client.cmd("SENTINEL", "REMOVE", "shop")))

        check("subcommand" in str(client.cmd("CLIENT", "PAUSE", 1000)))
        everything = Subscriber(client, "PSUBSCRIBE", "*")
        check(resp.must("CLIENT", "KILL", "TYPE", "pubsub") == 0)
        check(resp.must("PUBLISH", "+switch-master", SERVICE) == 0 == resp.must("PUBSUB", "NUMPAT"))
        check(list(everything.events()) == [], "the channels of applications do not reach the Sentinel port")
        third = cluster.add(args=("--advertise-sentinel", "sentinel.example:26379"))
        heard: list[tuple[str, list[str]]] = []
        wanted = [("+slave", ["127.0.0.1", str(third.resp_port)]), ("+sentinel", ["sentinel.example", "26379"])]
        while not all(each in heard for each in wanted):
            message = client.read()
            heard.append((message[2].decode(), message[3].decode().split()[2:4]))

        resp.must("CLIENT", "PAUSE", 60000)
        check(master_port(sentinel(cluster[1])) == cluster[0].resp_port, "a pause stops only the clients of data")


def test_the_sentinel_port_has_the_users_and_tls_of_the_resp_port() -> None:
    pki = Pki()
    context = ssl.create_default_context(cafile=pki.ca)

    def encrypted(port: int) -> Client:
        client = Client(port)
        client.socket = context.wrap_socket(client.socket, server_hostname="127.0.0.1")
        return client

    with Node(args=(*OWN_PORT, *pki.serve(), "--requirepass", "secret")) as node, node.client() as admin:
        admin.must("AUTH", "secret")
        admin.must("ACL", "SETUSER", "shop", "on", ">word", "+sentinel|myid")
        for client, port in ((Client(sentinel_port(node)), node.resp_port), (encrypted(sentinel_port(node)), tls_port(node))):
            check(client.cmd("SENTINEL", "MASTERS").word == "NOAUTH")
            client.must("AUTH", "shop", "word")
            check(client.cmd("SENTINEL", "MASTERS").word == "NOPERM" and len(client.must("SENTINEL", "MYID")) == 40)
            client.must("AUTH", "secret")
            check(master_port(client) == port, "a client with TLS is sent to the port with TLS")
    with Node(args=(*OWN_PORT, *pki.serve(), "--require-tls")) as node:
        check(master_port(encrypted(sentinel_port(node))) == tls_port(node))
        with contextlib.suppress(ConnectionLost, ConnectionError):
            check(False, "plaintext is refused", Client(sentinel_port(node)).cmd("PING"))


def test_clients_that_probe_find_a_standalone_server() -> None:
    def probes(node: Node, *introduction: str) -> tuple[bool, bool]:
        with node.client() as client:
            client.must(*introduction)
            cluster, masters = client.cmd("CLUSTER", "NODES"), client.cmd("SENTINEL", "MASTERS")
            check(isinstance(cluster, bytes) or cluster == RespError("ERR This instance has cluster support disabled"), cluster)
            check(isinstance(masters, list) or str(masters).startswith("ERR unknown command 'SENTINEL'"), masters)
            return isinstance(cluster, bytes), isinstance(masters, list)

    dotnet, insight = ("CLIENT", "SETNAME", "web1(SE.Redis-v2.6.122.38350)"), ("HELLO", "2", "SETNAME", "redisinsight-common-1")
    with Node(args=OWN_PORT) as node:
        check(probes(node, *dotnet) == probes(node, "CLIENT", "SETINFO", "lib-name", "SE.Redis") == (False, True))
        check(probes(node, *insight) == (False, False) and probes(node, "CLIENT", "SETNAME", "worker") == (True, True))
        with Client(sentinel_port(node)) as client:
            client.must(*insight)
            check(len(client.must("SENTINEL", "MASTERS")) > 0)
    for flags in (("--redis-cluster", "yes"), ("--initial-layout", "spread")):
        with Node(args=flags) as node:
            check(probes(node, *dotnet) == probes(node, *insight) == (True, True), flags)


main()
