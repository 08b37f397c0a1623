"""Helm, and Kubernetes' API server and controllers, in the test's own network namespace."""

import contextlib
import json
import os
import shutil
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml
from containers import NAMESPACE
from lib import SOURCE, check, eventually, skip, temp_folder
from pki import cert
from released import PREVIOUS, released

CHART = os.path.join(SOURCE, "packaging", "helm", "duramen")
BRIDGE, PORT = "10.99.0.254", "6443"  # where containers reach the API server
TOKEN = "of-this-test"


def need(*tools: str) -> None:
    missing = [tool for tool in tools if not shutil.which(tool)]
    if missing:
        skip("it needs " + ", ".join(missing))


def call(*command: str, code: int = 0) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    check(done.returncode == code and "Warning" not in done.stderr, command, done.stdout, done.stderr)
    return done.stdout if code == 0 else done.stderr


def render(values: str, release: str = "duramen", namespace: str = NAMESPACE, chart: str = CHART) -> list[Any]:
    return [each for each in yaml.safe_load_all(call("helm", "template", release, chart, "-n", namespace, "--set", values)) if each]


def previous_chart() -> str:
    """Returns a folder with the chart of the previous release."""
    released(PREVIOUS)
    folder = temp_folder()
    call("git", "-C", SOURCE, "archive", "--output", folder + "/chart.tar", PREVIOUS + ":packaging/helm/duramen")
    call("tar", "-C", folder, "-xf", folder + "/chart.tar")
    os.remove(folder + "/chart.tar")
    return folder


class Api:
    """Requests with all permissions. They cost far less than kubectl."""

    def __init__(self, certificate: str) -> None:
        self.certificate = certificate
        context = ssl.create_default_context(cafile=certificate)
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))

    def ask(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """A path without a leading slash is below the test's namespace. Returns the HTTP status and the object."""
        url = f"https://127.0.0.1:{PORT}" + (path if path[0] == "/" else f"/api/v1/namespaces/{NAMESPACE}/{path}")
        headers = {"Authorization": "Bearer " + TOKEN,
                   "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
        request = urllib.request.Request(url, None if body is None else json.dumps(body).encode(), headers, method=method)
        try:
            with self.opener.open(request, timeout=30) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)

    def must(self, method: str, path: str, body: object = None) -> Any:
        code, answer = self.ask(method, path, body)
        check(code < 300, method, path, answer)
        return answer


@contextlib.contextmanager
def api_server(controllers: str = "") -> Iterator[Api]:
    """Runs it with RBAC, and with these controllers. KUBECONFIG names it."""
    folder = temp_folder()
    cert(folder, "--host", "127.0.0.1," + BRIDGE)
    call("openssl", "genrsa", "-out", folder + "/key", "2048")
    Path(folder, "tokens").write_text(TOKEN + ",test,1,system:masters\n")
    Path(folder, "config").write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:" + PORT, "certificate-authority": "ca.crt"}}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}]}))
    os.chmod(folder + "/config", 0o600)
    os.environ.update(KUBECONFIG=folder + "/config", HOME=folder)
    with contextlib.ExitStack() as stack:
        log = stack.enter_context(open(os.path.join(folder, "log"), "wb"))

        def start(*command: str) -> None:
            stack.callback(stack.enter_context(subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)).kill)

        start("etcd", "--listen-client-urls=http://127.0.0.1:2379", "--advertise-client-urls=http://127.0.0.1:2379")
        start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=0.0.0.0",
              "--tls-cert-file=server.crt", "--tls-private-key-file=server.key",
              "--advertise-address=" + BRIDGE, "--service-cluster-ip-range=10.96.0.0/24", "--token-auth-file=tokens",
              "--service-account-key-file=key", "--service-account-signing-key-file=key", "--service-account-issuer=test",
              "--authorization-mode=RBAC")
        create = ["kubectl", "create", "namespace", NAMESPACE]
        eventually(lambda: time.sleep(1) or subprocess.run(create, capture_output=True).returncode == 0, 180, "the API server answers")
        call("kubectl", "label", "namespace", NAMESPACE, "pod-security.kubernetes.io/warn=restricted")
        if controllers:
            start("kube-controller-manager", "--kubeconfig=config", "--secure-port=0", "--leader-elect=false",
                  "--controllers=" + controllers)
        yield Api(folder + "/ca.crt")
