#!/usr/bin/env python3
"""A join that fails names its cause, and leaves the cluster as it was."""

import concurrent.futures
import contextlib
import fcntl
import os
import signal
import sys
from collections.abc import Iterator

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, ClusterNode, answered, key_of_range  # noqa: E402
from lib import NodeExited, RespError, check, eventually, labels, main  # noqa: E402
from redis_peers import free_port  # noqa: E402
from released import V0_9, released  # noqa: E402

TEST_LABELS = ["cluster"]


def fail_to_join(node: ClusterNode, *flags: str) -> str:
    """Returns the node's last message."""
    args, node.args = node.args, [*node.args, "--join-timeout", "1s", *flags]
    try:
        node.start()
    except NodeExited as ended:
        check(ended.code == 1, ended)
        return str(ended.stderr).strip().splitlines()[-1]
    finally:
        node.args = args
    raise AssertionError("the node has joined")


def join_with_wrong_address(node: ClusterNode, address: str = "") -> None:
    address = address or f"127.0.0.1:{free_port()}"
    said = fail_to_join(node, "--advertise-peer", address)
    check(f"cannot reach it back at {address}" in said and "--advertise-peer" in said, said)


def names(node: ClusterNode) -> list[str]:
    return sorted(member["name"] for member in node.status()["members"])


@contextlib.contextmanager
def held_after_admission(node: ClusterNode) -> Iterator[None]:
    """The node stores its number. Then a lease on the next file that it opens blocks it, until this context ends."""
    join_with_wrong_address(node)  # creates the data directory
    node.addresses = {flag: f"127.0.0.1:{free_port()}" for flag in node.addresses}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        with open(os.open(os.path.join(node.data, "opening"), os.O_CREAT | os.O_RDONLY, 0o600)) as file:
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # is ignored, unlike SIGIO
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            pool.submit(node.start)
            eventually(lambda: node.alive() and 'msg="joined"' in node.stderr(), 20, "the admission")
            yield


def is_alone(node: ClusterNode) -> bool:
    """Only a single node runs a transaction over the ranges of a spread bucket."""
    return not isinstance(node.client().cmd("MSETNX", key_of_range(1, 4), 1, key_of_range(2, 4), 2), RespError)


def test_a_node_that_cannot_be_reached_back_is_not_admitted() -> None:
    with Cluster(2, ranges=4) as cluster:
        node = cluster.add(start=False, via=cluster[1])
        join_with_wrong_address(node)
        join_with_wrong_address(node, cluster[0].peer)
        check(names(cluster[0]) == ["n1", "n2"])
        node.wipe()
        node.start()
        cluster.settle()


@labels("long")
def test_an_upgraded_seed_keeps_an_unreachable_node_from_an_older_leader() -> None:
    with Cluster(0, ranges=4, settle=False) as cluster:
        leader = cluster.add(start=False)
        leader.program = released(V0_9)
        leader.start()
        seed = cluster.add()
        cluster.settle()
        check(seed.status()["meta"]["leader"] == "n1")
        node = cluster.add(start=False, via=seed)
        join_with_wrong_address(node)
        check(names(leader) == ["n1", "n2"], names(leader))
        node.wipe()
        node.start()


@labels("long")
def test_an_upgrade_drops_the_member_that_a_failed_join_has_left_in_the_previous_release() -> None:
    with Cluster(0, ranges=4, settle=False) as cluster:
        founder = cluster.add(start=False)
        today, founder.program = founder.program, released(V0_9)
        founder.start()
        node = cluster.add(start=False)
        node.program = founder.program
        fail_to_join(node, "--advertise-peer", f"127.0.0.1:{free_port()}")
        check(names(founder) == ["n1", "n2"] and founder.term() == 0)
        founder.program = today
        founder.start()
        eventually(lambda: names(founder) == ["n1"], 40, "the join is undone")


@labels("long")
def test_a_cluster_without_a_majority_is_not_taken_for_a_wrong_address() -> None:
    with Cluster(2, ranges=4) as cluster:
        cluster[0].kill9()
        said = fail_to_join(cluster.add(start=False, via=cluster[1]))
        check("majority" in said and "advertise" not in said, said)


@labels("long")
def test_a_member_that_restarts_with_a_wrong_address_says_so() -> None:
    with Cluster(3, ranges=4) as cluster:
        node, address = cluster[2], f"127.0.0.1:{free_port()}"
        check(node.term() == 0)
        node.addresses["--peer"] = "127.0.0.1:0"
        node.args += ["--advertise-peer", address]
        node.start()
        eventually(lambda: any("they cannot reach it" in line and address in line for line in node.stderr().splitlines()))


@labels("long", "spread")
def test_a_founder_is_alone_again_and_a_slow_node_joins_again() -> None:
    with Cluster(1, ranges=4) as cluster:
        founder, node = cluster[0], cluster.add(start=False)
        founder.client().must("BUCKET", "SET", 0, "SPREAD")
        with held_after_admission(node):
            check(names(founder) == ["n1", "n2"] and not is_alone(founder))
            eventually(lambda: names(founder) == ["n1"] and is_alone(founder), what="the join is undone")
            eventually(lambda: founder.status()["verdict"]["state"] == "OK")
        eventually(lambda: cluster.carries("n2"), what="n2 joins again")
        cluster.settle()
        check(answered(node.client(), "GET", key_of_range(1, 4)) == b"1")
        founder.client().must("BUCKET", "CREATE", "votes", "MODE", "quorum")
        node.enter("votes").must("SET", "key", "needs both nodes")
        check(node.term() == 0)


@labels("long")
def test_a_killed_node_joins_again_with_its_directory_and_without_join() -> None:
    with Cluster(3, ranges=4) as cluster:
        node = cluster.add(start=False)
        with held_after_admission(node):
            node.kill9()
        eventually(lambda: names(cluster[0]) == ["n1", "n2", "n3"], what="the join is undone")
        eventually(lambda: cluster.status()["verdict"]["state"] == "OK")
        node.member = True
        node.start()
        eventually(lambda: cluster.carries("n4"), what="n4 joins again")
        cluster.settle()


@labels("long")
def test_a_failed_replacement_can_be_repeated() -> None:
    with Cluster(3, ranges=4) as cluster:
        cluster.client().must("SET", "key", "value")
        cluster[2].kill9()
        eventually(lambda: cluster[0].run("member", "replace", "n3").code == 0)
        node = cluster.add("n3", start=False)
        with held_after_admission(node):
            node.kill9()
        node.wipe()
        node.start()
        check("waiting to join" in node.stderr(), node.stderr())
        cluster.settle()
        check(answered(node.client(), "GET", "key") == b"value")


@labels("long")
def test_a_member_may_return_after_its_replacement_has_failed() -> None:
    with Cluster(3, ranges=4) as cluster:
        cluster[2].kill9()
        eventually(lambda: cluster[0].run("member", "replace", "n3").code == 0)
        node = cluster.add("n3", start=False)
        with held_after_admission(node):
            node.kill9()
        eventually(lambda: all(names(each) == ["n1", "n2", "n3"] for each in cluster.running()), what="the join is undone")
        cluster[2].start()
        cluster.settle()
        eventually(lambda: cluster.status()["verdict"]["state"] == "OK")


if __name__ == "__main__":
    main()
