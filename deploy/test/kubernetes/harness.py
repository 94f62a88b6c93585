"""Helpers for the steps of scenario.py: a shell that reaches the cluster, and a client that writes."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any

from rig.polling import Poller
from rig.repository import manual

CLUSTER = Path(__file__).resolve().with_name("cluster")
NODES = "--selector app.kubernetes.io/name=synod"
CHART_MANUAL = "deploy/chart/README.md"
IMAGE, OLD_IMAGE = "registry.example.com/synod:0.7.0", "registry.example.com/synod:released"
UPGRADE = "helm -n synod upgrade synod deploy/chart --reuse-values"
BOOTSTRAP = "until kubectl -n synod exec synod-0 -- synod bootstrap; do sleep 5; done"
ROLLOUT = "kubectl -n synod rollout status statefulset synod"
ETCDCTL = "etcdctl --endpoints synod.synod.svc:2379"

# Every write makes a new connection to the Service. The log has a line for each acknowledged one.
WRITER = """
number={first}
while sleep 0.5; do
    number=$((number + 1))
    {etcdctl} --dial-timeout 1s --command-timeout 2s put load/$number x >/dev/null 2>&1 && echo load/$number $(date +%s)
done
"""

wait_for = Poller(timeout_seconds=300, interval_seconds=1)


def install_with_deadline() -> str:
    """The manual's installation, for a release without `synod bootstrap`."""
    commands = manual(CHART_MANUAL, "--create-namespace").replace(f"{BOOTSTRAP}\n", "").replace(IMAGE, OLD_IMAGE)
    return commands.replace("zones=node", "bootstrapUntil=$(date -u -d '+15 min' +%FT%TZ)")


class Harness:
    def __init__(self, directory: Path, machines: int, cluster: int | None = None) -> None:
        """Commands run in `directory`, which has deploy/ and bin/synod. With `cluster`, they see only that one."""
        self.directory, self.machines, self.cluster = directory, machines, cluster
        self.has_tls = False
        # Whether the writer presents the client certificate in the ConfigMap synod-ca.
        self.has_client_certificate = False
        # The acknowledged writes of a writer that was replaced.
        self.earlier_writes: dict[str, int] = {}

    @property
    def etcdctl(self) -> str:
        """The command in the writer's pod."""
        if not self.has_tls:
            return ETCDCTL
        identity = " --cert /tls/client-root.pem --key /tls/client-root.key" if self.has_client_certificate else ""
        return f"etcdctl --cacert /tls/ca.pem{identity} --endpoints https://synod.synod.svc:2379"

    def shell(self, commands: str, seconds: float = 600) -> str:
        """Runs commands until one fails, and returns their standard output. Kills any background processes that they leave."""
        variables = [f"HELM_CACHE_HOME={self.directory}"]
        if self.cluster:
            variables.append(f"KUBECONFIG={os.environ['CLUSTER_STATE']}/pki/admin-{self.cluster}")
        line = [str(CLUSTER), "run", "env", *variables, "bash", "-e", "-o", "pipefail", "-c", commands]
        environment = os.environ | {"PATH": f"{self.directory}/bin:{os.environ['PATH']}", "KUBECACHEDIR": f"{self.directory}/cache"}
        with TemporaryFile("w+") as output, TemporaryFile("w+") as errors:
            process = subprocess.Popen(
                line, cwd=self.directory, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=errors, start_new_session=True
            )
            try:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(seconds)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            output.seek(0)
            errors.seek(0)
            assert process.wait() == 0, f"{commands}\nhas failed or timed out:\n{output.read()[-2000:]}{errors.read()[-2000:]}"
            return output.read()

    def print_state(self) -> None:
        logs = "kubectl -n synod logs --selector app.kubernetes.io/name --all-containers --prefix --ignore-errors"
        commands = f"kubectl get pods -A -o wide; kubectl -n synod events | tail -n 30; {logs} --tail 15 || true"
        print(self.shell(commands), file=sys.stderr)

    def pods(self) -> dict[str, Any]:
        return {pod["metadata"]["name"]: pod for pod in json.loads(self.shell(f"kubectl -n synod get pods {NODES} -o json"))["items"]}

    def uids(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def wait_until_ready(self, count: int = 3) -> None:
        def is_ready(pod: Any) -> bool:
            conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
            return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]

        wait_for(f"{count} pods are ready", lambda: list(map(is_ready, self.pods().values())) == [True] * count)

    def admin_request(self, pod: str, path: str, options: str = "--fail") -> str:
        """Connects as Prometheus does: to the pod's address, with the Service's name."""
        address = self.pods()[pod]["status"]["podIP"]
        url = f"--cacert tls/ca.pem --resolve synod.synod.svc:7480:{address} https://synod.synod.svc" if self.has_tls else f"http://{address}"
        return self.shell(f"curl --silent --show-error --noproxy '*' {options} {url}:7480{path}")

    def member_entries(self) -> list[Any]:
        return list(json.loads(self.admin_request("synod-0", "/v1/status"))["configurations"][-1]["configuration"]["member"])

    def members(self) -> dict[str, Any]:
        status = json.loads(self.admin_request("synod-0", "/v1/status"))
        return {member["name"]: member for member in status["members"]}

    def start_writer(self) -> None:
        # No two writers share a key.
        first = 10_000_000 * (self.cluster or 0) + (1_000_000 if self.earlier_writes else 0)
        script = WRITER.format(etcdctl=self.etcdctl, first=first)
        container: dict[str, Any] = {"name": "writer", "image": "localhost/client:1", "command": ["/usr/bin/sh", "-c", script]}
        spec = {"nodeName": f"machine-{self.machines}", "terminationGracePeriodSeconds": 0, "containers": [container]}
        if self.has_tls:
            container["volumeMounts"] = [{"name": "tls", "mountPath": "/tls"}]
            spec["volumes"] = [{"name": "tls", "configMap": {"name": "synod-ca"}}]
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "writer", "labels": {"synod.dev/client": "true"}}, "spec": spec}
        (self.directory / "writer.json").write_text(json.dumps(pod))
        self.shell("kubectl create -f writer.json; kubectl wait pod writer --for condition=Ready --timeout 3m")

    def pause_writer(self, paused: bool) -> None:
        # The first process of a container ignores SIGSTOP from inside, so it is sent from the machine.
        self.signal(self.machines, "^/usr/bin/sh -c", "STOP" if paused else "CONT")

    def signal(self, machine: int, pattern: str, name: str) -> None:
        """Signals the oldest process of a machine whose command line matches."""
        self.shell(f"{CLUSTER} machine {machine} sh -ec 'kill -{name} $(pgrep --oldest --full \"{pattern}\")'")

    def acknowledged(self) -> dict[str, int]:
        """Each acknowledged key, with its time."""
        return self.earlier_writes | {key: int(second) for key, second in map(str.split, self.shell("kubectl logs writer").splitlines())}

    def check_stored(self, written: dict[str, int]) -> None:
        stored = self.shell(f"until kubectl exec writer -- {self.etcdctl} get load/ --prefix --keys-only; do sleep 1; done", 120).split()
        assert not (lost := written.keys() - set(stored)), f"{len(lost)} acknowledged writes are lost, such as {min(lost)}"

    def check_writes(self, since: float) -> str:
        """Waits for a new write, and checks that all earlier ones are there."""
        now = time.time()
        wait_for("a write is acknowledged", lambda: max(self.acknowledged().values(), default=0) > now)
        written = self.acknowledged()
        self.check_stored(written)
        times = [second for second in written.values() if second < since][-1:] + [second for second in written.values() if second >= since]
        return f"longest pause {max((later - earlier for earlier, later in pairwise(times)), default=0)} s, all {len(written)} writes are there"


Step = Callable[[Harness], None]
