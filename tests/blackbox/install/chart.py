#!/usr/bin/env python3
"""The Helm chart: the files that are generated from it, its pods with TLS, and an API server that installs it.

That server has no kubelet, so it starts no pod: rollouts.py does that."""

import base64
import filecmp
import json
import os
import re
import shutil
import ssl
import sys
import urllib.request
from pathlib import Path
from typing import Any

import yaml

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import private  # noqa: E402
from containers import NAMESPACE, Kubernetes, possible, read  # noqa: E402
from control_plane import CHART, api_server, call, need, previous_chart, render  # noqa: E402
from lib import SOURCE, Client, Node, check, eventually, labels, main, skip, temp_folder  # noqa: E402
from pki import cert  # noqa: E402

TEST_LABELS = ["long"]

PACKAGING = os.path.join(SOURCE, "packaging")
FULL_DOMAIN = f"duramen-nodes.{NAMESPACE}.svc.cluster.local"  # too long for a peer address
EVERYTHING = ("replicaCount=5,storage.size=1Ti,storage.className=fast,resources.limits.memory=8Gi,antiAffinity=preferred,"
              "tls.existingSecret=certificate,backup.mode=continuous,backup.s3.url=s3://bucket/prefix,backup.s3.existingSecret=s3,"
              "monitoring.enabled=true,monitoring.labels.release=prometheus,settings.replicas=5,nodeSelector.disk=ssd,"
              "serviceAccount.annotations.role=s3,podAnnotations.scrape=true,podLabels.team=1,commonLabels.cost=shop,"
              "workloadAnnotations.a=b,priorityClassName=high,service.type=LoadBalancer,service.port=6379,service.nodePort=30079,"
              "networkPolicy.ingress[0].from[0].namespaceSelector.matchLabels.team=shop,networkPolicy.egress[0].ports[0].port=9000,"
              "env.DURAMEN_LOG_FORMAT=json,env.POD_IP.valueFrom.fieldRef.fieldPath=status.podIP,extraVolumes[0].name=aws,"
              "extraVolumes[0].configMap.name=aws,extraVolumeMounts[0].name=aws,extraVolumeMounts[0].mountPath=/aws,"
              "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0].matchExpressions[0].key=db,"
              "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms[0]."
              "matchExpressions[0].operator=Exists")


def test_the_generated_files_are_current() -> None:
    need("helm")
    call("helm", "lint", "--strict", CHART, "--set", EVERYTHING)
    folder = temp_folder()
    call(os.path.join(SOURCE, "scripts", "manifests"), folder)
    for path in ("container/kubernetes.yaml", "container/kubernetes-backup.yaml", "helm/duramen/files/alerts.yaml"):
        check(filecmp.cmp(os.path.join(folder, path), os.path.join(PACKAGING, path), False), "run scripts/manifests for", path)


def test_wrong_values_are_refused() -> None:
    need("helm")
    for values in ("replicaCount=0", "replicas=5", "backup.mode=hourly", "backup.s3.url=bucket", "storage.size=much",
                   "replicaCount=null", "clusterDomain=null", "listenHost=null"):
        check("schema" in call("helm", "template", "duramen", CHART, "--set", values, code=1), values)


def pods_of(objects: list[Any]) -> dict[str, Any]:
    specs = {each["kind"]: each["spec"].get("jobTemplate", each)["spec"] for each in objects if "spec" in each}
    return {kind: spec["template"] for kind, spec in specs.items() if "template" in spec}


def test_the_values_of_a_platform_team_reach_the_objects() -> None:
    need("helm")
    objects = render(EVERYTHING)
    check(all(each["metadata"]["labels"]["cost"] == "shop" for each in objects))
    for pod in pods_of(objects).values():
        spec, main = pod["spec"], pod["spec"]["containers"][0]
        check(pod["metadata"]["annotations"] == {"scrape": "true"} and pod["metadata"]["labels"]["team"] == "1", pod)
        check((spec["serviceAccountName"], spec["priorityClassName"]) == ("duramen", "high") and "nodeAffinity" in spec["affinity"], pod)
        check({"name": "DURAMEN_LOG_FORMAT", "value": "json"} in main["env"])
        check({"name": "aws", "mountPath": "/aws"} in main["volumeMounts"])
    check("podAntiAffinity" in pods_of(objects)["StatefulSet"]["spec"]["affinity"])
    (service,) = (each["spec"] for each in objects if each["kind"] == "Service" and each["metadata"]["name"] == "duramen")
    check(service["type"] == "LoadBalancer")
    check(service["ports"][0] == {"name": "resp", "port": 6379, "targetPort": 7379, "nodePort": 30079})
    (policy,) = (each["spec"] for each in objects if each["kind"] == "NetworkPolicy")
    check(policy["ingress"][0] == {"from": [{"podSelector": {"matchLabels": {"app.kubernetes.io/name": "duramen"}}}]}, policy)

    pods = pods_of(render("podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=null"))
    check(all(set(pod["spec"]["securityContext"]) == {"runAsNonRoot", "fsGroupChangePolicy", "seccompProfile"} for pod in pods.values()))
    check("serviceAccountName" not in pods["CronJob"]["spec"], "backups keep the role of the account `default`")


def test_the_chart_is_a_dependency() -> None:
    need("helm")
    parent = Path(temp_folder())
    shutil.copytree(CHART, parent / "charts" / "duramen")
    dependency = {"name": "duramen", "version": ">=0.0.0", "condition": "duramen.enabled"}
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}))
    values = {"enabled": True, "image": {"tag": 20270104}, "podSecurityContext": {"runAsUser": None}}
    (parent / "values.yaml").write_text(json.dumps({"duramen": values, "global": {"imageRegistry": "mirror.example"}}))
    spec = pods_of(render("duramen.replicaCount=3", "shop", chart=str(parent)))["StatefulSet"]["spec"]
    check(spec["containers"][0]["image"] == "mirror.example/duramen:20270104" and "runAsUser" not in spec["securityContext"], spec)
    check(render("duramen.enabled=false", "shop", chart=str(parent)) == [])


def test_a_new_password_restarts_the_nodes_and_the_backup() -> None:
    need("helm")
    old, new = ({each["kind"]: each["spec"]["template"] for each in render("backup.mode=continuous,auth.password=" + password)
                 if each["kind"] in ("StatefulSet", "Deployment")} for password in ("old", "new"))
    check(len(old) == 2 and all(old[kind] != new[kind] for kind in old), old)


def test_a_list_in_the_settings_is_joined_with_commas() -> None:
    need("helm")
    (nodes,) = (each for each in render("settings.sentinel-names={a,b},settings.allowed-hosts={c,d}") if each["kind"] == "StatefulSet")
    node = nodes["spec"]["template"]["spec"]["containers"][0]
    check("--sentinel-names=a,b" in node["args"], node["args"])
    check(any(each.get("value", "").endswith("-nodes,c,d") for each in node["env"]), node["env"])


def test_the_sentinel_port_follows_the_settings() -> None:
    need("helm")
    for values, ports in (("replicaCount=1", [26379]), ("settings.sentinel=a", [26379]), ("settings.sentinel-listen=false", []),
                          ("settings.sentinel-listen=off", []), ("settings.sentinel-listen=0.0.0.0:5000", [5000]),
                          ("tls.existingSecret=tls,settings.listen=0.0.0.0:26379", [])):
        objects = render(values)
        (node,) = (each["spec"]["template"]["spec"]["containers"][0] for each in objects if each["kind"] == "StatefulSet")
        check([each["value"] for each in node["env"] if "SENTINEL" in each["name"]] == [f"0.0.0.0:{port}" for port in ports], values)
        for owner in [node] + [each["spec"] for each in objects if each["kind"] == "Service"]:
            check([each.get("port") or each["containerPort"] for each in owner["ports"] if each["name"] == "sentinel"] == ports, values)


def test_a_pod_mounts_the_backup_volume_at_once() -> None:
    """Otherwise the claim stays pending until the CronJob runs, and `helm install --wait` times out."""
    need("helm")
    for mode in "scheduled", "continuous":
        objects = render("backup.mode=" + mode)
        (claim,) = (each["metadata"]["name"] for each in objects if each["kind"] == "PersistentVolumeClaim")
        (pod,) = (each["spec"]["template"]["spec"] for each in objects if each["kind"] in ("Job", "Deployment"))
        (volume,) = (each["name"] for each in pod["volumes"] if each.get("persistentVolumeClaim") == {"claimName": claim})
        check(any(each["name"] == volume for each in pod["containers"][0]["volumeMounts"]), mode, pod)


def test_addresses_fit_with_the_longest_names() -> None:
    need("helm")
    (nodes,) = (each for each in render("replicaCount=99", "r" * 53, "n" * 63) if each["kind"] == "StatefulSet")
    env = {each["name"]: each.get("value") for each in nodes["spec"]["template"]["spec"]["containers"][0]["env"]}
    check(len(f"{nodes['metadata']['name']}-98.{env['NODES']}:7381") <= 79 and "$" not in env["NODES"], env)
    variables = {"DURAMEN_NAME": nodes["metadata"]["name"] + "-98", "NAMESPACE": "n" * 63, "NODES": env["NODES"]}
    settings = {name: re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], env[name])
                for name in ("DURAMEN_ADVERTISE_PEER", "DURAMEN_ADVERTISE_RESP", "DURAMEN_ALLOWED_HOSTS")}
    with Node(env=settings) as node:
        host = node.client().must("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")[0].decode()
        check(host == settings["DURAMEN_ADVERTISE_RESP"].removesuffix(":7379") and host.endswith("n" * 63 + ".svc.cluster.local"), host)


def variables_of_a_node(objects: list[Any]) -> list[tuple[str, Any]]:
    return [(each["name"], each.get("value")) for each in pods_of(objects)["StatefulSet"]["spec"]["containers"][0]["env"]]


def test_own_peer_names_are_also_those_for_clients() -> None:
    """A node refuses a long advertise-resp that does not extend its advertise-peer."""
    need("helm")
    objects = render("settings.advertise-peer=$(DURAMEN_NAME).db.example:7381", "r" * 53, "n" * 63)
    check("DURAMEN_ADVERTISE_RESP" not in dict(variables_of_a_node(objects)))


def test_the_hook_can_log_in_as_another_user() -> None:
    """Server-side apply refuses a variable that is there twice."""
    need("helm")
    variables = variables_of_a_node(render("env.DURAMEN_USERNAME=admin,env.DURAMEN_PASSWORD=word"))
    check([value for name, value in variables if name == "DURAMEN_PASSWORD"] == ["word"], variables)


def run_with_tls(domain: str, certified: list[str], values: str = "") -> None:
    """Sentinels must name the pods within this domain. `certified`: the certificate's names, with POD for each pod."""
    need("helm")
    if not possible():
        return
    values += "auth.existingSecret=duramen,tls.existingSecret=tls,backup.mode=continuous,"
    values += "settings.ranges=4,settings.slowlog-us=20000000,settings.replace-after=false,settings.allowed-hosts=db.example"
    with Kubernetes(render(values)) as deployment:
        names = [f"duramen-{i}.{domain}" for i in range(3)]
        folder = Path(temp_folder())
        cert(str(folder), "--host", ",".join({name.replace("POD", f"duramen-{i}") for name in certified for i in range(3)}))
        deployment.secrets["tls"] = {"tls.crt": (folder / "server.crt").read_text(), "tls.key": (folder / "server.key").read_text(),
                                     "ca.crt": (folder / "ca.crt").read_text()}
        nodes = [deployment.node(i).start() for i in range(3)]
        eventually(lambda: all("ready resp" in node.log() for node in nodes), what="the nodes are ready")
        status = nodes[0].exec("duramen", "status", "--wait=100s")
        check(status.out.startswith("OK - all 3"), status)
        check(nodes[1].exec("duramen", "set", "k", "v").code == 0 and nodes[2].exec("duramen", "get", "k").out == "v\n")
        check(nodes[0].exec(*deployment.main["lifecycle"]["preStop"]["exec"]["command"]).code == 0)
        check(not any("is unknown;" in node.log() or "too long" in node.log() for node in nodes), nodes[0].log())

        probe = deployment.main["readinessProbe"]["httpGet"]
        unverified = ssl._create_unverified_context()  # as a kubelet's
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=unverified))
        check(opener.open(f"{probe['scheme']}://{nodes[0].address}:7380{probe['path']}").status == 200)

        for node, name in zip(nodes, names):
            with Client(26379, host=node.address) as sentinel:
                verified = ssl.create_default_context(cafile=str(folder / "ca.crt"))
                sentinel.socket = verified.wrap_socket(sentinel.socket, server_hostname=name if "POD" in certified[-1] else certified[0])
                sentinel.must("AUTH", deployment.password)
                host, port = sentinel.must("SENTINEL", "get-master-addr-by-name", "mymaster")
                check(host.decode() in names and port == b"7379", host, port)
                others = {(each[3].decode(), each[5]) for each in sentinel.must("SENTINEL", "SENTINELS", "mymaster")}
                check(others == {(other, b"26379") for other in names if other != name}, others)

        deployment.hosts.set(["duramen"], nodes[0].address)
        backup = deployment.pod("backup", deployment.objects["Deployment", "duramen-backup"]["template"]["spec"]).start()
        eventually(lambda: "backup_restorable_age_ms" in nodes[0].exec("duramen", "status", "--json").out or not backup.runs())
        check(backup.runs(), backup.log())


@labels("cluster")
def test_the_pods_run_with_tls_and_a_continuous_backup() -> None:
    run_with_tls(FULL_DOMAIN, ["duramen", "POD.duramen-nodes", "POD." + FULL_DOMAIN])


@labels("cluster")
def test_a_certificate_for_the_short_names_of_the_previous_release() -> None:
    run_with_tls("duramen-nodes", ["duramen", "POD.duramen-nodes"])


@labels("cluster")
def test_a_certificate_with_only_a_public_name() -> None:
    run_with_tls(FULL_DOMAIN, ["db.example.com"], "tls.serverName=db.example.com,")


def operator_resource(kind: str) -> str:
    """Stands in for a resource of the Prometheus Operator, and takes any fields."""
    path, group, plural = os.path.join(temp_folder(), "resource.json"), "monitoring.coreos.com", kind.lower() + "s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    Path(path).write_text(json.dumps({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": f"{plural}.{group}"},
        "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                 "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}}))
    return path


def test_an_api_server_takes_the_chart_and_the_manifests() -> None:
    """Strictly, and with the pod security standard "restricted"."""
    need("helm", "etcd", "kube-apiserver", "kubectl")
    if not private():
        skip("it needs root and namespaces")

    def secret(name: str) -> dict[str, bytes]:
        data = json.loads(call("kubectl", "get", "secret", name, "-o", "json"))["data"]
        return {key: base64.b64decode(value) for key, value in data.items()}

    with api_server():
        for name in ("kubernetes.yaml", "kubernetes-backup.yaml"):
            said = call("kubectl", "apply", "--validate=strict", "-f", os.path.join(PACKAGING, "container", name))
            check(said.count(" created") == len(read(name)), said)

        call("helm", "install", "plain", CHART)
        first = secret("plain-duramen")
        check(len(first["secret"]) >= 32 and len(first["password"]) >= 32)
        call("helm", "upgrade", "plain", CHART, "--set", "replicaCount=5,image.tag=next,resources.limits.memory=1Gi")
        template = json.loads(call("kubectl", "get", "statefulset", "plain-duramen", "-o", "json"))["spec"]["template"]["spec"]
        check(template["containers"][0]["resources"] == {"limits": {"memory": "1Gi"}, "requests": {"cpu": "1"}}, template)
        call("helm", "uninstall", "plain")
        call("helm", "install", "plain", CHART)
        check(secret("plain-duramen") == first, "the volumes stay, and so must the secrets")

        for kind in ("PodMonitor", "PrometheusRule"):
            call("kubectl", "apply", "-f", operator_resource(kind))
        call("kubectl", "wait", "--for=condition=Established", "customresourcedefinitions", "--all")
        manifest = Path(temp_folder(), "all.yaml")
        manifest.write_text(yaml.safe_dump_all(render(EVERYTHING, "all")))
        call("kubectl", "apply", "--validate=strict", "--dry-run=server", "-f", str(manifest))
        call("helm", "install", "all", CHART, "--set", EVERYTHING + ",auth.password=chosen")
        check(secret("all-duramen")["password"] == b"chosen")
        check("DuramenNoWrites" in call("kubectl", "get", "prometheusrule", "all-duramen", "-o", "yaml"))


def test_an_upgrade_from_the_previous_chart_does_not_shrink() -> None:
    """Its pods have no hook, so they would stop with their replicas."""
    need("helm", "etcd", "kube-apiserver", "kubectl")
    if not private():
        skip("it needs root and namespaces")
    values = "replicaCount=5,tls.existingSecret=tls,backup.mode=continuous"
    with api_server() as api:
        call("helm", "install", "duramen", previous_chart(), "--set", values)
        path = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/duramen/status"
        api.must("PATCH", path, {"status": {"replicas": 5, "readyReplicas": 5}})
        upgrade = ("helm", "upgrade", "duramen", CHART, "--reuse-values", "--set")
        check("upgrade first" in call(*upgrade, "image.tag=next,replicaCount=3", code=1))
        call(*upgrade, "image.tag=next")
        call(*upgrade, "replicaCount=3")


def test_a_new_storage_size_keeps_the_pods() -> None:
    """The steps are those of containers.md. The controllers create pods and claims, which stay pending."""
    need("helm", "etcd", "kube-apiserver", "kube-controller-manager", "kubectl")
    if not private():
        skip("it needs root and namespaces")

    def items(kind: str) -> list[Any]:
        return list(json.loads(call("kubectl", "get", kind, "-o", "json"))["items"])

    def pods_of_the_set() -> set[str]:
        """Returns the ids of the pods that the StatefulSet owns, and that an update would not restart."""
        (nodes,) = items("statefulsets")
        return {pod["uid"] for pod in (each["metadata"] for each in items("pods"))
                if [owner["uid"] for owner in pod.get("ownerReferences", [])] == [nodes["metadata"]["uid"]]
                and pod["labels"]["controller-revision-hash"] == nodes["status"].get("updateRevision")}

    with api_server("statefulset,garbagecollector,serviceaccount"):
        call("helm", "install", "duramen", CHART, "--set", "storage.size=1Gi")
        eventually(lambda: len(pods_of_the_set()) == 3, what="three pods")
        before = pods_of_the_set()
        call("kubectl", "delete", "statefulset", "duramen", "--cascade=orphan")
        call("helm", "upgrade", "duramen", CHART, "--set", "storage.size=2Gi,replicaCount=4")
        eventually(lambda: pods_of_the_set() > before, what="the old pods and a new one")
        sizes = {each["metadata"]["name"]: each["spec"]["resources"]["requests"]["storage"] for each in items("persistentvolumeclaims")}
        check(sizes["data-duramen-3"] == "2Gi", sizes)


if __name__ == "__main__":
    main()
