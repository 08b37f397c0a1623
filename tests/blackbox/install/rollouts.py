#!/usr/bin/env python3
"""Updates, drains and scaling of the chart, by Kubernetes' own controllers and with real nodes as the pods, beside a writer."""

import contextlib
import os
import random
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from containers import possible  # noqa: E402
from control_plane import CHART, api_server, call, need, previous_chart  # noqa: E402
from kubelet import CONTROLLERS, Kubelet  # noqa: E402
from lib import Client, ConnectionLost, RespError, check, eventually, main, skip  # noqa: E402
from verdict import in_time  # noqa: E402

TEST_LABELS = ["cluster", "long", "serial"]

VALUES = "auth.existingSecret=duramen,backup.mode=none,minReadySeconds=0,settings.ranges=8"
GAP_MAX_S = 2


class Writer(threading.Thread):
    """Writes numbered keys through the service, and connects anew after any failure."""

    def __init__(self, kubelet: Kubelet) -> None:
        super().__init__(daemon=True)
        self.kubelet, self.count, self.gap_s, self.is_stopping = kubelet, 0, 0.0, False
        self.written_at = time.monotonic()

    def run(self) -> None:
        while not self.is_stopping:
            with contextlib.suppress(OSError, IndexError, ConnectionLost, RespError):
                with Client(7379, host=random.choice(self.kubelet.endpoints()).address, timeout=1) as client:
                    client.must("AUTH", self.kubelet.password)
                    while not self.is_stopping:
                        client.must("SET", f"key:{self.count}", self.count)
                        self.count += 1
                        self.note_gap()
                        time.sleep(0.01)
            time.sleep(0.05)

    def note_gap(self) -> None:
        now = time.monotonic()
        self.gap_s, self.written_at = max(self.gap_s, now - self.written_at), now


@contextlib.contextmanager
def writing(kubelet: Kubelet) -> Iterator[None]:
    writer = Writer(kubelet)
    writer.start()
    try:
        yield
    finally:
        writer.is_stopping = True
        writer.join()
    writer.note_gap()
    print(f"{writer.count} writes, longest gap {writer.gap_s:.2f} s")
    with kubelet.client(kubelet.endpoints()[0]) as client:
        check(client.must("MGET", *(f"key:{i}" for i in range(writer.count))) == [b"%d" % i for i in range(writer.count)])
    in_time(writer.gap_s <= GAP_MAX_S, "the longest gap between two writes", writer.gap_s)


def members(kubelet: Kubelet) -> dict[str, Any]:
    status = kubelet.status(kubelet.endpoints()[0])
    return {member["name"]: member for member in status["members"]}


def settle(kubelet: Kubelet, count: int, tag: str) -> None:
    """Waits until exactly the first `count` pods are ready with this image, and are the cluster's only members."""
    names = {f"duramen-{i}" for i in range(count)}

    def is_settled() -> bool:
        pods = kubelet.pods()
        check(not any(2 in pod.exit_codes for pod in pods.values()), "a node refuses its settings or its volume")
        if set(pods) != names or not all(pod.is_ready and not pod.is_terminating and pod.tag == tag for pod in pods.values()):
            return False
        status = kubelet.status(pods["duramen-0"].container)
        return bool(status and status["verdict"]["state"] == "OK" and {member["name"] for member in status["members"]} == names)

    eventually(lambda: time.sleep(0.2) or is_settled(), 180, f"{count} pods of {tag}")


@contextlib.contextmanager
def installed(chart: str = CHART, tag: str = "first") -> Iterator[Kubelet]:
    need("helm", "etcd", "kube-apiserver", "kube-controller-manager", "kubectl")
    if not possible():
        skip("containers need root, namespaces and nftables")
    with api_server(CONTROLLERS) as api, Kubelet(api) as kubelet:
        call("helm", "install", "duramen", chart, "--set", f"{VALUES},image.tag={tag}")
        settle(kubelet, 3, tag)
        yield kubelet


def upgrade(values: str, code: int = 0) -> str:
    return call("helm", "upgrade", "duramen", CHART, "--reuse-values", "--set", values, code=code)


def stays_up(kubelet: Kubelet, name: str) -> None:
    """The pod is terminating, and its node runs on for longer than any timeout of the hook."""
    pod = kubelet.pods()[name]
    eventually(lambda: pod.is_terminating, what=name + " is terminating")
    time.sleep(15)
    check(pod.container.runs() and "waits until the cluster can spare it" in pod.container.log(), pod.container.log())


def test_an_upgrade_waits_for_a_pod_that_is_down() -> None:
    with installed() as kubelet, writing(kubelet):
        upgrade("image.tag=second")
        settle(kubelet, 3, "second")
        check([(pod.hook_code, pod.exit_codes) for pod in kubelet.all_pods if pod.is_gone] == [(0, [0])] * 3)

        kubelet.take_down("duramen-0")
        upgrade("image.tag=broken")
        stays_up(kubelet, "duramen-2")
        upgrade("image.tag=third")
        kubelet.held_down.clear()
        settle(kubelet, 3, "third")


def test_a_drain_waits_for_a_pod_that_has_lost_its_volume() -> None:
    with installed() as kubelet:
        survivor = kubelet.pods()["duramen-2"].container
        with kubelet.client(survivor) as client:
            for i in range(40):
                client.must("MSET", *(word for j in range(100) for word in (f"large:{i}:{j}", os.urandom(10000))))
        check(kubelet.command(survivor, "move", "limit", "512KiB").code == 0)
        with writing(kubelet):
            kubelet.take_down("duramen-0")
            kubelet.wipe_volume("duramen-0")
            eventually(lambda: kubelet.command(survivor, "member", "replace", "duramen-0").code == 0, what="it may be replaced")
            kubelet.held_down.clear()
            empty = kubelet.pods()["duramen-0"]
            eventually(lambda: "ready resp" in empty.container.log(), what="the empty node serves")
            for _ in range(10):
                check(not empty.is_ready and not kubelet.evict("duramen-1"), "the budget allows no eviction")
                time.sleep(1)
            kubelet.api.must("DELETE", "pods/duramen-1")  # as an impatient operator does
            stays_up(kubelet, "duramen-1")
            check(kubelet.command(survivor, "move", "limit", "default").code == 0)
            settle(kubelet, 3, "first")
            eventually(lambda: kubelet.evict("duramen-2"), what="the budget allows an eviction")
            eventually(lambda: not survivor.runs())
            settle(kubelet, 3, "first")


def test_scaling_down_removes_members_and_stopping_removes_none() -> None:
    with installed() as kubelet:
        with writing(kubelet):
            upgrade("replicaCount=5")
            settle(kubelet, 5, "first")
            check([members(kubelet)[f"duramen-{i}"]["zone"] for i in range(5)] == [f"zone-{i % 3}" for i in range(5)], members(kubelet))
            upgrade("replicaCount=3")
            settle(kubelet, 3, "first")
            gone = [(pod.name[-1] in "34", pod.hook_code, pod.exit_codes) for pod in kubelet.all_pods if pod.is_gone]
            check(gone == [(True, 0, [0])] * 2)

            call("kubectl", "scale", "statefulset", "duramen", "--replicas=5")  # on the volumes of before
            settle(kubelet, 5, "first")
            kubelet.take_down("duramen-4")
            call("kubectl", "scale", "statefulset", "duramen", "--replicas=3")
            settle(kubelet, 3, "first")
            call("kubectl", "scale", "statefulset", "duramen", "--replicas=4")
            settle(kubelet, 4, "first")

        joins = sum(pod.container.log().count('msg="joined"') for pod in kubelet.all_pods)
        for stop, start in ((("kubectl", "scale", "statefulset", "duramen", "--replicas=0"),
                             ("kubectl", "scale", "statefulset", "duramen", "--replicas=4")),
                            (("helm", "uninstall", "duramen"),
                             ("helm", "install", "duramen", CHART, "--set", VALUES + ",image.tag=first,replicaCount=4"))):
            call(*stop)
            eventually(lambda: not kubelet.pods(), what="all pods are gone")
            call(*start)
            settle(kubelet, 4, "first")
        check(sum(pod.container.log().count('msg="joined"') for pod in kubelet.all_pods) == joins, "no node has joined anew")

        upgrade("replicaCount=1")  # this also restarts pod 0, which the others need until they have left
        eventually(lambda: len(kubelet.pods()) == 1, 180, "one pod is left")
        settle(kubelet, 1, "first")
        check(kubelet.client(kubelet.endpoints()[0]).must("GET", "key:1") == b"1")


def test_from_the_chart_of_the_previous_release() -> None:
    with installed(previous_chart(), "previous") as kubelet, writing(kubelet):
        kubelet.take_down("duramen-0")
        ready = ("kubectl", "get", "statefulset", "duramen", "-o", "jsonpath={.status.readyReplicas}")
        eventually(lambda: call(*ready) == "2")
        check("only 2 of 3 pods are ready" in upgrade("image.tag=next", code=1))
        kubelet.held_down.clear()
        eventually(lambda: call(*ready) == "3")
        upgrade("image.tag=next")
        settle(kubelet, 3, "next")


if __name__ == "__main__":
    main()
