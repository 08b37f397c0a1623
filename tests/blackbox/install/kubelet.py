"""As much of a scheduler and a kubelet as the chart's StatefulSet needs. Its pods are containers of runtime.py.

Pod N runs on machine N, which is in zone N modulo 3. The image tag `previous` is the previous release, `broken` cannot be pulled, and
any other is the program under test. Secrets come from Kubernetes.secrets, not from the API.
"""

import os
import shutil
import signal
import ssl
import threading
import time
import urllib.request
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from containers import NAMESPACE, Kubernetes, read
from control_plane import BRIDGE, PORT, Api
from lib import check, temp_folder
from released import PREVIOUS, released
from runtime import Container, Image

CONTROLLERS = "statefulset,garbagecollector,serviceaccount,endpointslice,disruption"
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
MACHINES = 5
STEP_S = 0.25


class Pod(threading.Thread):
    """One pod from its creation to its deletion. Its container starts again whenever it ends."""

    def __init__(self, kubelet: "Kubelet", pod: Any) -> None:
        super().__init__(name=pod["metadata"]["name"], daemon=True)
        self.kubelet, self.uid, self.spec = kubelet, pod["metadata"]["uid"], pod["spec"]
        self.main = self.spec["containers"][0]
        self.tag = self.main["image"].rsplit(":", 1)[1]
        self.is_terminating = self.is_ready = self.is_gone = False
        self.hook_code: int | None = None
        self.exit_codes: list[int] = []
        self.container = self.make_container()

    def make_container(self) -> Container:
        kubelet = self.kubelet
        is_token = [volume["name"] for volume in self.spec["volumes"] if "projected" in volume]
        own = dict(self.main, volumeMounts=[mount for mount in self.main["volumeMounts"] if mount["name"] not in is_token])
        container = kubelet.pod(self.name, dict(self.spec, containers=[own]), names=kubelet.names_of(self.name))
        container.image = Image(released(PREVIOUS)) if self.tag == "previous" else kubelet.image
        container.env.update(KUBERNETES_SERVICE_HOST=BRIDGE, KUBERNETES_SERVICE_PORT=PORT)
        if is_token:
            folder = Path(temp_folder())
            folder.chmod(0o755)
            token = kubelet.api.must("POST", f"serviceaccounts/{self.spec['serviceAccountName']}/token", {"spec": {}})["status"]["token"]
            for name, text in (("token", token), ("namespace", NAMESPACE), ("ca.crt", Path(kubelet.api.certificate).read_text())):
                (folder / name).write_text(text)
                (folder / name).chmod(0o644)
            container.mounts.append((str(folder), ACCOUNT, True))
        return container

    def report(self, is_ready: bool) -> None:
        self.is_ready = is_ready
        since = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": since}]}
        if self.container.runs():
            status.update(podIP=self.container.address, podIPs=[{"ip": self.container.address}])
        self.kubelet.api.ask("PATCH", f"pods/{self.name}/status", {"status": status})

    def probe(self) -> bool:
        request = self.main["readinessProbe"]["httpGet"]
        try:
            return bool(self.kubelet.opener.open(f"{request['scheme']}://{self.container.address}:7380{request['path']}", timeout=2))
        except OSError:
            return False

    def keep_running(self) -> None:
        container = self.container
        if container.place is not None and not container.runs():
            with self.kubelet.lock:
                self.exit_codes.append(container.wait())
            self.report(False)
            time.sleep(1)
        elif container.place is None and self.tag != "broken" and self.name not in self.kubelet.held_down:
            with self.kubelet.lock:
                container.start()
            self.report(False)
        elif container.place is not None and self.probe() != self.is_ready:
            self.report(not self.is_ready)

    def terminate(self) -> None:
        container = self.container
        if container.runs() and "lifecycle" in self.main:
            hook = container._spawn(self.main["lifecycle"]["preStop"]["exec"]["command"])
            while hook.poll() is None and container.runs() and not self.kubelet.is_closing:
                time.sleep(0.05)
            hook.kill()
            self.hook_code = hook.wait()
        if container.runs():
            container.send(signal.SIGTERM)
            container.process.wait(120)
        if container.place is not None:
            with self.kubelet.lock:
                self.exit_codes.append(container.wait())

    def run(self) -> None:
        machine = "machine-" + self.name.rsplit("-", 1)[1]
        self.kubelet.api.ask("POST", f"pods/{self.name}/binding", {"metadata": {"name": self.name}, "target": {"name": machine}})
        while not self.is_terminating and not self.kubelet.is_closing:
            self.keep_running()
            time.sleep(STEP_S)
        if self.kubelet.is_closing:
            self.container.close()
            return
        self.terminate()
        self.is_gone = True
        self.kubelet.api.ask("DELETE", "pods/" + self.name, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})


class Kubelet(Kubernetes):
    def __init__(self, api: Api) -> None:
        super().__init__(read("kubernetes.yaml"))
        self.api = api
        self.all_pods: list[Pod] = []
        self.held_down: set[str] = set()  # the containers of these pods do not start
        self.is_closing = False
        self.lock = threading.Lock()  # of addresses and names
        unverified = ssl._create_unverified_context()  # as a kubelet's
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=unverified))
        for number in range(MACHINES):
            labels = {"topology.kubernetes.io/zone": f"zone-{number % 3}"}
            api.must("POST", "/api/v1/nodes", {"metadata": {"name": f"machine-{number}", "labels": labels}})
        self.watcher = threading.Thread(target=self.watch, daemon=True)
        self.watcher.start()

    def __exit__(self, kind: Any, *rest: Any) -> Any:
        self.is_closing = True
        for thread in [self.watcher, *self.all_pods]:
            thread.join()
        for pod in self.all_pods if kind is not None else ():
            if os.path.exists(pod.container.log_path):
                print(f"---- {pod.name}:{pod.tag}, hook {pod.hook_code}, exits {pod.exit_codes}\n{pod.container.log()[-2500:]}")
        return super().__exit__(kind, *rest)

    def watch(self) -> None:
        while not self.is_closing:
            known = {pod.uid: pod for pod in self.all_pods}
            for item in self.api.must("GET", "pods?labelSelector=app.kubernetes.io/component%3Dnode")["items"]:
                metadata = item["metadata"]
                if metadata["uid"] in known:
                    known[metadata["uid"]].is_terminating = "deletionTimestamp" in metadata
                elif "deletionTimestamp" not in metadata:
                    self.all_pods.append(Pod(self, item))
                    self.all_pods[-1].start()
            time.sleep(STEP_S)

    def pods(self) -> dict[str, Pod]:
        return {pod.name: pod for pod in self.all_pods if not pod.is_gone}

    def endpoints(self) -> list[Container]:
        """Returns the containers to which the service sends new clients."""
        return [pod.container for pod in self.pods().values() if pod.is_ready and not pod.is_terminating]

    def take_down(self, name: str) -> None:
        """Kills the pod's container, which does not start again while its name is in held_down."""
        pod = self.pods()[name]
        self.held_down.add(name)
        pod.container.send(signal.SIGKILL)
        while pod.container.place is not None:
            time.sleep(0.05)

    def wipe_volume(self, name: str) -> None:
        check(name in self.held_down)
        shutil.rmtree(os.path.join(self.claims["data-" + name], "data"))

    def evict(self, name: str) -> bool:
        """Asks as `kubectl drain` does. Returns whether the PodDisruptionBudget has allowed it."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        code, answer = self.api.ask("POST", f"pods/{name}/eviction", eviction)
        check(code in (201, 429), answer)
        return code == 201
