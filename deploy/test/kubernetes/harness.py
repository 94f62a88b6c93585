"""What the steps of scenario.py use: a shell, a view of each Kubernetes cluster, and a client that writes in it.

The steps run in the network of the clusters.
"""

import contextlib
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from rig.apiserver import ApiClient
from rig.polling import Poller
from rig.repository import manual

CLUSTER = Path(__file__).resolve().with_name("cluster")
NODES = "--selector app.kubernetes.io/name=synod"
CHART_MANUAL = "deploy/chart/README.md"
IMAGE = "registry.example.com/synod:0.8.0"
NEW_IMAGE = "registry.example.com/synod:0.8.1"
UPGRADE = "helm -n synod upgrade --install synod deploy/chart -f values.yaml"
ROLLOUT = "kubectl -n synod rollout status statefulset synod"
SYNOD = "kubectl -n synod exec synod-0 -- synod"
ETCDCTL = "kubectl exec writer -- etcdctl"
STRANGER = "kubectl exec writer -- env -u ETCDCTL_CERT -u ETCDCTL_KEY etcdctl"

# Every write makes a new connection to the Service. The log has a line for each acknowledged one.
WRITER = """
while sleep $PAUSE; do
    key=load/$CLUSTER/$(date +%s)/$((number += 1))
    etcdctl --dial-timeout 1s --command-timeout 2s put $key x >/dev/null 2>&1 && echo $key $(date +%s)
done
"""
# A pod without one gets almost no CPU time on a busy machine.
CPU_REQUEST = {"requests": {"cpu": "300m"}}

wait_for = Poller(timeout_seconds=300, interval_seconds=1)


def unverified_tls() -> ssl.SSLContext:
    """For connections to the addresses of pods, which no certificate contains."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def fetch(
    url: str | urllib.request.Request, body: bytes | None = None, context: ssl.SSLContext | None = None,
    seconds: float = 10,
) -> str:
    handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context or unverified_tls())
    with urllib.request.build_opener(*handlers).open(url, body, seconds) as response:
        return str(response.read().decode())


def is_running(pod: Any) -> bool:
    return any("running" in container["state"] for container in pod["status"].get("containerStatuses", []))


def is_ready(pod: Any) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


def count_restarts(pod: Any) -> int:
    return sum(container["restartCount"] for container in pod["status"].get("containerStatuses", []))


class Harness:
    def __init__(self, directory: Path, machines: int, cluster: int = 1) -> None:
        """Commands run in `directory`, which has deploy/ and bin/synod. Their default context is that of `cluster`."""
        self.directory, self.machines, self.cluster = directory, machines, cluster
        self.state = Path(os.environ["CLUSTER_STATE"])
        token = (self.state / "pki/tokens").read_text().partition(",")[0]
        self.api = ApiClient(f"10.{cluster}.0.1", 6443, token, self.state / "pki/ca.crt")

    def shell(self, commands: str, seconds: float = 600, fails: bool = False) -> str:
        """Runs commands until one fails, and returns their standard output, or with `fails` their errors.

        Kills any background processes that they leave.
        """
        environment = os.environ | {
            "HELM_CACHE_HOME": str(self.directory),
            "KUBECACHEDIR": f"{self.directory}/cache",
            "KUBECONFIG": f"{self.state}/pki/admin-{self.cluster}:{self.state}/kubeconfig",
            "PATH": f"{self.directory}/bin:{os.environ['PATH']}",
            "SSL_CERT_FILE": f"{self.state}/pki/ca.crt",
        }
        with TemporaryFile("w+") as stdout, TemporaryFile("w+") as stderr:
            process = subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-c", commands], cwd=self.directory, env=environment,
                stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, start_new_session=True,
            )
            try:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(seconds)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            stdout.seek(0)
            stderr.seek(0)
            status, output, errors = process.wait(), stdout.read(), stderr.read()
        with (self.state / "logs/shell.log").open("a") as log:
            print(f"--- {time.strftime('%T')}", commands, output[-6000:], errors[-6000:], sep="\n", file=log)
        assert status >= 0, f"{commands}\nhas timed out:\n{output[-2000:]}{errors[-2000:]}"
        assert bool(status) == fails, f"{commands}\nhas exited with {status}:\n{output[-2000:]}{errors[-2000:]}"
        return errors if fails else output

    def set_values(self, path: str = "values.yaml", /, **values: object) -> None:
        """Replaces top-level keys in a values file."""
        text = (self.directory / path).read_text()
        for key, value in values.items():
            text = re.sub(rf"(?m)^{key}:.*\n([ -].*\n)*", "", text) + f"{key}: {json.dumps(value)}\n"
        (self.directory / path).write_text(text)

    def upgrade(self, **values: object) -> str:
        self.set_values(**values)
        return self.shell(UPGRADE)

    def print_state(self) -> None:
        logs = "kubectl -n synod logs --selector app.kubernetes.io/name --all-containers --prefix --ignore-errors"
        commands = f"kubectl get pods -A -o wide; kubectl -n synod events | tail -n 20; {logs} --tail 10 || true"
        print(self.shell(commands), file=sys.stderr)

    def pods(self) -> dict[str, Any]:
        listing = self.api.call("GET", "/api/v1/namespaces/synod/pods?labelSelector=app.kubernetes.io/name=synod")
        return {pod["metadata"]["name"]: pod for pod in listing["items"]}

    def uids(self) -> set[str]:
        """Those of the pods that are not terminating."""
        return {pod["metadata"]["uid"] for pod in self.pods().values() if "deletionTimestamp" not in pod["metadata"]}

    def machine_of(self, pod: str) -> int:
        return int(self.pods()[pod]["spec"]["nodeName"].removeprefix("machine-"))

    def wait_until_ready(self, count: int = 3) -> None:
        wait_for(f"{count} pods are ready", lambda: list(map(is_ready, self.pods().values())) == [True] * count)

    def admin_request(self, name: str, path: str) -> str:
        pod = self.pods()[name]
        scheme = pod["spec"]["containers"][0]["readinessProbe"]["httpGet"]["scheme"].lower()
        return fetch(f"{scheme}://{pod['status']['podIP']}:7480{path}")

    def status(self) -> Any:
        return json.loads(self.admin_request("synod-0", "/v1/status"))

    def members(self) -> dict[str, Any]:
        return {member["name"]: member for member in self.status()["members"]}

    def start_writer(self) -> None:
        """Issues a certificate to the writer, as the chart's manual does for an application."""
        self.shell(manual(CHART_MANUAL, "--ca-secret"))
        self.start_writer_with("orders")

    def start_writer_with(self, secret: str | None, pause_seconds: float = 0.7, **variables: str) -> None:
        """Replaces the writer with one that has only this Secret, or that uses no TLS."""
        variables |= {"CLUSTER": str(self.cluster), "PAUSE": str(pause_seconds)}
        variables["ETCDCTL_ENDPOINTS"] = "http://synod.synod.svc:2379"
        container: dict[str, Any] = {"name": "writer", "image": "localhost/client:1", "command": ["sh", "-c", WRITER]}
        container["resources"] = CPU_REQUEST
        spec = {"nodeName": f"machine-{self.machines}", "terminationGracePeriodSeconds": 0, "containers": [container]}
        if secret:
            variables |= {"ETCDCTL_ENDPOINTS": "https://synod.synod.svc:2379", "ETCDCTL_CACERT": "/tls/ca.crt"}
            if "tls.key" in self.api.call("GET", f"/api/v1/namespaces/default/secrets/{secret}")["data"]:
                variables |= {"ETCDCTL_CERT": "/tls/tls.crt", "ETCDCTL_KEY": "/tls/tls.key"}
            container["volumeMounts"] = [{"name": "tls", "mountPath": "/tls"}]
            spec["volumes"] = [{"name": "tls", "secret": {"secretName": secret}}]
        container["env"] = [{"name": name, "value": value} for name, value in variables.items()]
        self.stop_writer()
        metadata = {"name": "writer", "labels": {"synod.dev/client": "true"}}
        self.api.call("POST", "/api/v1/namespaces/default/pods", {"metadata": metadata, "spec": spec})
        self.shell("kubectl wait pod writer --for condition=Ready --timeout 3m")

    def has_writer(self) -> bool:
        return bool(self.api.find("/api/v1/namespaces/default/pods/writer"))

    def stop_writer(self) -> None:
        self.acknowledged()
        self.shell("kubectl delete pod writer --ignore-not-found")

    def signal(self, machine: int, pattern: str, name: str) -> None:
        """Signals the oldest process of a machine whose command line matches."""
        self.shell(f"{CLUSTER} machine {machine} sh -ec 'kill -{name} $(pgrep --oldest --full \"{pattern}\")'")

    def acknowledged(self) -> dict[str, int]:
        """Each acknowledged key, with its time. A file keeps those of earlier writers."""
        record = self.directory / f"acknowledged-{self.cluster}.json"
        written: dict[str, int] = json.loads(record.read_text()) if record.exists() else {}
        if self.has_writer():
            log = self.api.send("GET", "/api/v1/namespaces/default/pods/writer/log").decode()
            written |= {key: int(second) for key, second in re.findall(r"(load/\S+) (\d+)\n", log)}
            record.write_text(json.dumps(written))
        return written

    def check_stored(self, written: dict[str, int]) -> None:
        stored = self.shell(f"until {ETCDCTL} get load/ --prefix --keys-only; do sleep 1; done", 120).split()
        lost = written.keys() - set(stored)
        assert not lost, f"{len(lost)} acknowledged writes are lost, such as {min(lost)}"

    def wait_for_write(self, since: float) -> int:
        """Waits for a new write, and returns the longest pause since that time, in seconds."""
        now = time.time()
        wait_for("a write is acknowledged", lambda: max(self.acknowledged().values(), default=0) > now)
        times = list(self.acknowledged().values())
        return max((later - earlier for earlier, later in pairwise(times) if later >= since), default=0)

    def check_writes(self, since: float) -> str:
        """Waits for a new write, and checks that all earlier ones are there."""
        pause, written = self.wait_for_write(since), self.acknowledged()
        self.check_stored(written)
        return f"longest pause {pause} s, all {len(written)} writes are there"

    def run(self, step: "Step", since: float) -> str:
        step(self)
        return self.check_writes(since) if self.pods() else "no pod is left"


Step = Callable[[Harness], None]


class Clusters:
    """One Kubernetes cluster for each region."""

    def __init__(self, directory: Path, machines: int, regions: list[str]) -> None:
        self.directory = directory
        self.all = {name: Harness(directory, machines, number) for number, name in enumerate(regions, 1)}
        self.first = self.all[regions[0]]

    def pods(self) -> list[Any]:
        return [pod for harness in self.all.values() for pod in harness.pods().values()]

    def uids(self) -> set[str]:
        return {uid for harness in self.all.values() for uid in harness.uids()}

    def images(self) -> set[str]:
        return {pod["spec"]["containers"][0]["image"] for pod in self.pods()}

    def check_writes(self, since: float, regions: list[str] | None = None) -> str:
        """These regions, or all with a writer, must accept writes, and have those that any region has acknowledged."""
        regions = regions or [region for region, harness in self.all.items() if harness.has_writer()]
        assert regions, "no client writes"
        pauses = [self.all[region].wait_for_write(since) for region in regions]
        written = {key: second for harness in self.all.values() for key, second in harness.acknowledged().items()}
        for region in regions:
            self.all[region].check_stored(written)
        return f"longest pauses {pauses} s, all {len(written)} writes are there"

    def print_state(self) -> None:
        for harness in self.all.values():
            harness.print_state()
