#!/usr/bin/env python3
"""The files of packaging/container work. Commands, environment, volumes and probes are taken out of them and run by
runtime.py: first start, a kill, new addresses, all nodes restarting together, a lost volume, a backup."""

import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import sys

import yaml

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Client, answered, can_cut, check, eventually, main, temp_folder  # noqa: E402
from lib import SOURCE, skip_part  # noqa: E402
from runtime import FILES, Container, Image, Names  # noqa: E402

sys.path.insert(0, os.path.join(SOURCE, "tests", "tidy"))
import lint  # noqa: E402

TEST_LABELS = ["cluster", "long"]

KEYS = ["key:%d" % i for i in range(200)]  # in most ranges
NAMESPACE = "as-long-as-a-namespace-may-be-32"
SECRET = {"secret": "a secret of this test alone", "password": "a password of this test alone"}


def read(name):
    with open(os.path.join(FILES, name), encoding="utf-8") as file:
        return list(yaml.safe_load_all(file))


def get(address, path, host=None, password=None, port=7380):
    """Status and body; (0, "") if nobody answers."""
    connection = http.client.HTTPConnection(address, port, timeout=2)
    headers = {"Host": "%s:%d" % (host or address, port), **({"Authorization": "Bearer " + password} if password else {})}
    try:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException):
        return 0, ""
    finally:
        connection.close()


class Deployment(contextlib.ExitStack):
    """Three nodes, however they are described. A subclass has `nodes`, `password`, is_ready() and command()."""

    def __init__(self):
        super().__init__()
        self.image, self.hosts = Image(), Names()

    def container(self, command, env, mounts, names=()):
        container = Container(self.image, self.hosts, command, env, mounts, names)
        self.callback(container.close)
        return container

    def client(self, node):
        client = Client(7379, host=node.address)
        client.must("AUTH", self.password)
        return client

    def status(self, node):
        code, body = get(node.address, "/status", password=self.password)
        return json.loads(body) if code == 200 else None

    def is_whole(self):
        """Every node is ready, sees all others, and knows of three voters in each range."""
        for node in self.nodes:
            check(node.runs(), "a node has ended", node.log())
        for node in self.nodes:
            status = self.status(node)
            if not status or [m["state"] for m in status["members"] if m["state"] != "left"] != ["alive"] * len(self.nodes):
                return False
            alive = {member["name"] for member in status["members"] if member["state"] == "alive"}
            for part in status["ranges"]:
                if part["changing"] or [(r["role"], r["name"] in alive) for r in part["replicas"]] != [("voter", True)] * 3:
                    return False
        return all(self.is_ready(node) for node in self.nodes)

    def wait_whole(self):
        eventually(self.is_whole, 240, "the cluster is whole")

    def write(self, node, value):
        with self.client(node) as client:
            for key in KEYS:
                check(answered(client, "SET", key, value) == "OK")

    def expect(self, value):
        for node in self.nodes:
            with self.client(node) as client:
                check(answered(client, "MGET", *KEYS) == [value] * len(KEYS), "all data through every node")

    def master(self, node):
        """Returns the node that this one's Sentinel port names, after a check of the other Sentinels that it lists."""
        with Client(26379, host=node.address) as client:
            check(client.cmd("PING").word == "NOAUTH")
            client.must("AUTH", self.password)
            check(b"redis_mode:sentinel" in client.must("INFO"))
            others = {(each[3].decode(), each[5]) for each in client.must("SENTINEL", "SENTINELS", "mymaster")}
            check(others == {(other.names[0], b"26379") for other in self.nodes if other is not node}, others)
            host, port = client.must("SENTINEL", "get-master-addr-by-name", "mymaster")
        named = {other.address if isinstance(self, Compose) else other.names[0]: other for other in self.nodes}
        check(port == b"7379" and host.decode() in named, host, port)
        return named[host.decode()]

    def lose_volume(self, node):
        folder = next(source for source, path, _ in node.mounts if path == self.image.volume)
        for name in os.listdir(folder):
            shutil.rmtree(os.path.join(folder, name))


class Compose(Deployment):
    def __init__(self):
        super().__init__()
        described = read("compose.yaml")[0]
        self.volumes = {}
        services = {name: self.service(name, service) for name, service in described["services"].items()}
        first = services.pop("secrets")
        self.nodes = list(services.values())
        passwords = set()
        for _ in range(2):  # as at every `up`
            check(first.start().wait() == 0, first.log())
            with open(os.path.join(self.volumes["secrets"], "password"), encoding="ascii") as file:
                passwords.add(file.read().strip())
        (self.password,) = passwords
        self.http_names = lambda node: node.names

    def service(self, name, service):
        mounts = []
        for volume, path, *mode in (text.split(":") for text in service["volumes"]):
            if volume not in self.volumes:
                self.volumes[volume] = self.image.new_volume(path)
            mounts.append((self.volumes[volume], path, mode == ["ro"]))
        command = service.get("entrypoint", self.image.entrypoint) + service.get("command", self.image.command)
        return self.container(command, service.get("environment", {}), mounts, [name])

    def is_ready(self, node):
        return node.exec(*self.image.health).code == 0

    def command(self, node, *words):
        return node.exec("duramen", *words, "--password-file", node.env["DURAMEN_PASSWORD_FILE"])


class Kubernetes(Deployment):
    password = SECRET["password"]

    def __init__(self, manifest=None):
        super().__init__()
        self.secrets = {"duramen": SECRET}
        self.objects = {(each["kind"], each["metadata"]["name"]): each.get("spec") for each in manifest or read("kubernetes.yaml")}
        self.set = self.objects["StatefulSet", "duramen"]
        self.main = self.set["template"]["spec"]["containers"][0]
        self.claims = {}
        self.nodes = [] if manifest else [self.node(i) for i in range(self.set["replicas"])]
        service = ["duramen", "duramen." + NAMESPACE, "duramen.%s.svc.cluster.local" % NAMESPACE]
        self.http_names = lambda node: node.names + service

    def names_of(self, pod):
        short = "%s.%s" % (pod, self.set["serviceName"])
        return ["%s.%s.svc.cluster.local" % (short, NAMESPACE), short]

    def node(self, number):
        name = "duramen-%d" % number
        claims = [{"name": claim["metadata"]["name"], "persistentVolumeClaim": {"claimName": name}}
                  for claim in self.set["volumeClaimTemplates"]]
        return self.pod(name, self.set["template"]["spec"], claims, self.names_of(name))

    def volume(self, volume, group):
        """As a kubelet prepares one: it belongs to root and to the pod's fsGroup."""
        claim = volume.get("persistentVolumeClaim", {}).get("claimName")
        if claim in self.claims:
            return self.claims[claim]
        folder = temp_folder("duramen-volume-")
        os.chown(folder, 0, group)
        os.chmod(folder, 0o2775)
        if claim:
            self.claims[claim] = folder
        for key, text in self.secrets[volume["secret"]["secretName"]].items() if "secret" in volume else ():
            with open(os.path.join(folder, key), "w", encoding="ascii") as file:
                file.write(text)
                os.fchmod(file.fileno(), volume["secret"].get("defaultMode", 0o644) | 0o440)
        return folder

    def pod(self, name, spec, claims=(), names=()):
        (container,), security = spec["containers"], spec["securityContext"]
        check((security["runAsUser"], security["runAsGroup"]) == (self.image.uid, self.image.gid))
        fields, env = {"metadata.name": name, "metadata.namespace": NAMESPACE}, {}
        for variable in container["env"]:
            source = variable.get("valueFrom", {})
            if "fieldRef" in source:
                env[variable["name"]] = fields.get(source["fieldRef"]["fieldPath"], "")  # a label may be absent
            elif "secretKeyRef" in source:
                env[variable["name"]] = SECRET[source["secretKeyRef"]["key"]]
            else:
                env[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: env[match.group(1)], variable["value"])
        volumes = {volume["name"]: self.volume(volume, security["fsGroup"]) for volume in [*spec["volumes"], *claims]}
        mounts = [(volumes[each["name"]], each["mountPath"], each.get("readOnly", False)) for each in container["volumeMounts"]]
        return self.container(self.image.entrypoint + container["args"], env, mounts, names)

    def probe(self, node, kind):
        request = self.main[kind + "Probe"]["httpGet"]
        port = next(port["containerPort"] for port in self.main["ports"] if port["name"] == request["port"])
        return get(node.address, request["path"], port=port)[0] == 200

    def is_ready(self, node):
        return all(self.probe(node, kind) for kind in ("startup", "liveness", "readiness"))

    def command(self, node, *words):
        return node.exec("duramen", *words)


def by_tool(*command):
    if not shutil.which(command[0]):
        skip_part("%s is not installed" % command[0])
        return
    done = subprocess.run(command, cwd=SOURCE, capture_output=True, text=True, timeout=120, check=False)
    check(done.returncode == 0, command, done.stdout, done.stderr)


def test_files_by_tools():
    """Runs first: the other tests move this process into a network namespace, where npm cannot install the linter."""
    by_tool("yamllint", "--strict", "-d", "{extends: default, ignore: templates/, rules: {line-length: {max: 140}}}", "packaging")
    by_tool("docker-compose", "-f", os.path.join(FILES, "compose.yaml"), "config", "--quiet")
    linter = lint.NPM_PROGRAMS + "dockerfile-utils"
    if reason := lint.why_missing(linter):
        skip_part(reason)
    else:
        by_tool(linter, "lint", os.path.join(FILES, "Dockerfile"))


def possible():
    if not can_cut():
        skip_part("containers need root, namespaces and nftables")
    return can_cut()


def asks_in_vain(deployment, nodes):
    """They have asked for seconds, which is many times each of the others, and serve nobody."""
    for node in nodes:
        eventually(lambda: "still trying to join" in node.log() or not node.runs(), 60, "it goes on asking")
        check(node.runs() and "ready " not in node.log() and not deployment.is_ready(node), node.log())


def first_start(deployment):
    for node in deployment.nodes:
        node.start()
    deployment.wait_whole()
    deployment.write(deployment.nodes[1], b"first")
    deployment.expect(b"first")
    for node in deployment.nodes:
        check("is unknown" not in node.log(), "all variables are understood", node.log())
        for name in deployment.http_names(node):
            check(get(node.address, "/metrics", name, deployment.password)[0] == 200, "HTTP by the name", name)
        check(get(node.address, "/metrics")[0] == 401 and get(node.address, "/health/live", "other.example")[0] == 421)
    check(len({deployment.master(node) for node in deployment.nodes}) == 1, "all Sentinels name one master")
    status = deployment.command(deployment.nodes[2], "status", "--wait")
    check(status.code == 0 and status.out.startswith("OK"), status)


def restarts(deployment):
    """Every start has another address."""
    first, second, _ = nodes = deployment.nodes
    first.stop(signal.SIGKILL)
    deployment.write(second, b"without the first")
    eventually(lambda: deployment.master(second) is not first, what="the Sentinels name a node that runs")
    first.start()
    deployment.wait_whole()
    for node in reversed(nodes):
        check(node.stop() == 0, "SIGTERM stops process 1", node.log())
        node.start()
        deployment.wait_whole()
    for node in nodes:
        node.send(signal.SIGKILL)
    for node in nodes:
        node.wait()
    second.start()
    eventually(lambda: deployment.status(second), 60, "one alone starts, though the others' names are unknown")
    check(not deployment.is_ready(second), "without a majority")
    if isinstance(deployment, Kubernetes):
        check(deployment.probe(second, "startup") and deployment.probe(second, "liveness"), "which is no reason to kill it")
    for node in nodes:
        if node is not second:
            node.start()
    deployment.wait_whole()
    deployment.expect(b"without the first")


def the_first_loses_its_volume(deployment):
    first, second, third = deployment.nodes
    deployment.write(second, b"before the loss")
    for node in deployment.nodes:
        node.stop(signal.SIGKILL)
    deployment.lose_volume(first)
    asks_in_vain(deployment, [first.start()])
    second.start()
    third.start()
    name = first.env["DURAMEN_NAME"]
    check(first.wait() == 1 and "member replace" in first.log() and "ready " not in first.log(), first.log())
    eventually(lambda: deployment.command(second, "member", "replace", name).code == 0, 60, "it may be replaced")
    first.start()
    deployment.wait_whole()
    deployment.expect(b"before the loss")


def test_one_container():
    if not possible():
        return
    with Deployment() as deployment:
        image = deployment.image
        mounts = [(image.new_volume(image.volume), image.volume, False)]
        node = deployment.container(image.entrypoint + image.command, {}, mounts)
        check(node.start().wait() == 2 and "password" in node.log(), "no password", node.log())
        deployment.password = node.env["DURAMEN_REQUIREPASS"] = "correct horse"
        for reply in ("OK", None):
            node.start()
            eventually(lambda: not node.runs() or node.exec(*image.health).code == 0, 60, "it is healthy")
            check(node.runs() and deployment.client(node).cmd("SET", "k", "v", "NX") == reply, node.log())
            check(node.stop() == 0, node.log())


def test_compose():
    if not possible():
        return
    with Compose() as deployment:
        first_start(deployment)
        restarts(deployment)
        the_first_loses_its_volume(deployment)
        done = deployment.command(deployment.nodes[0], "backup", "--dir", "/var/backups/duramen", "--keep", "24")
        check(done.code == 0 and os.listdir(deployment.volumes["backups"]), done)


def test_kubernetes():
    if not possible():
        return
    with Kubernetes() as deployment:
        first, second, third = deployment.nodes
        asks_in_vain(deployment, [first.start(), second.start()])  # the third, which is silent, may have the data
        first.stop()
        second.stop()
        first_start(deployment)
        restarts(deployment)
        the_first_loses_its_volume(deployment)

        deployment.hosts.set(["duramen"], third.address)
        template = deployment.objects["CronJob", "duramen-backup"]["jobTemplate"]["spec"]["template"]
        job = deployment.pod("backup", template["spec"])
        check(job.start().wait() == 0, job.log())
        (backup,) = (name for name in os.listdir(deployment.claims["duramen-backups"]) if name.endswith(".backup"))

        # two volumes are lost: the node that has data keeps the others from starting afresh
        for node in (first, second):
            node.stop(signal.SIGKILL)
            deployment.lose_volume(node)
        # as long as the third leads range 0 it refuses them, and they exit
        eventually(lambda: deployment.status(third)["meta"]["leader"] != third.env["DURAMEN_NAME"], 60, "the third steps down")
        asks_in_vain(deployment, [first.start(), second.start()])
        # the operator gives that one up, too, and restores
        third.stop(signal.SIGKILL)
        deployment.lose_volume(third)
        deployment.hosts.set(["duramen"], third.start().address)
        deployment.wait_whole()
        job.command = ["duramen", "restore", "--node", "duramen:7380", "--in", "/var/backups/duramen/" + backup]
        check(job.start().wait() == 0, job.log())
        deployment.expect(b"before the loss")

        deployment.nodes.append(deployment.node(3).start())
        deployment.wait_whole()
        deployment.expect(b"before the loss")


def test_what_only_kubernetes_would_notice():
    """What the test above takes for granted: pods start together and have names before they are ready."""
    objects = {(each["kind"], each["metadata"]["name"]): each.get("spec") for each in read("kubernetes.yaml")}
    nodes = objects["StatefulSet", "duramen"]
    headless = objects["Service", nodes["serviceName"]]
    check(nodes["podManagementPolicy"] == "Parallel" and headless["clusterIP"] == "None" and headless["publishNotReadyAddresses"])
    check(not objects["Service", "duramen"].get("publishNotReadyAddresses"), "clients get only nodes that are ready")
    budget = objects["PodDisruptionBudget", "duramen"]
    check(budget["maxUnavailable"] == 1)
    apart = nodes["template"]["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0]
    job = objects["CronJob", "duramen-backup"]["jobTemplate"]["spec"]["template"]
    check("activeDeadlineSeconds" in objects["CronJob", "duramen-backup"]["jobTemplate"]["spec"], "a pending pod stops no later backup")
    for selector in (headless["selector"], objects["Service", "duramen"]["selector"], budget["selector"]["matchLabels"],
                     apart["labelSelector"]["matchLabels"]):
        check(selector.items() <= nodes["template"]["metadata"]["labels"].items(), "it means the nodes", selector)
        check(not selector.items() <= job["metadata"]["labels"].items(), "and not a backup's pod", selector)


if __name__ == "__main__":
    main()
