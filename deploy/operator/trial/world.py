"""The regions under test, and a shell for the manual's commands."""

import os
import shutil
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from node_client import NODES
from pods import PodTracker
from rig.apiserver import ApiClient, wait_for
from rig.gateway import Object
from rig.repository import ROOT, manual
from writers import Writers

RIG = ROOT / "deploy/test/kubernetes/cluster"
MANUAL = "docs/operating/operator.md"
REFERENCE = "docs/reference/behaviour/operator.md"
REGIONS = ["us-east-1", "eu-west-1", "ap-northeast-1"]
# The image of the manual's installation and of the adopted manifests, and that of the upgrade.
OLD, NEW = (f"registry.example.com/synod:{tag}" for tag in ("0.8.0", "0.8.1"))
OPERATOR = "registry.example.com/synod-operator:0.8.0"
OPERATOR_UPGRADE = "-n synod upgrade --install synod-operator deploy/operator/chart -f operator.yaml"
VALUES = f"""
image: {OLD}
operator: true
zones: node
monitoring: {{enabled: false}}
settings: {{listen: {{domain: synod.example}}}}
"""
# The first month tests the operator with client certificates.
PLAINTEXT = "tls: {enabled: false}\n"
COMMAND_TIMEOUT_SECONDS = 1200
RESOURCES = "/apis/synod.dev/v1alpha1/namespaces"
CLUSTER = f"{RESOURCES}/synod/synodclusters/main"


@dataclass(frozen=True)
class Layout:
    """One Kubernetes cluster for each region, with this many machines."""

    regions: list[str]
    machines: int


THREE_REGIONS = Layout(REGIONS, machines=3)


def block(words: str, page: str = MANUAL) -> str:
    """The only code block of a page that contains these words."""
    return manual(page, words)


class World:
    def __init__(self, directory: Path, layout: Layout) -> None:
        """Connects to the running clusters. Commands run in `directory`, which has bin/synod."""
        self.directory, self.state = directory, Path(os.environ["CLUSTER_STATE"])
        self.machines = [f"machine-{number + 1}" for number in range(layout.machines)]
        token = (self.state / "pki/tokens").read_text().partition(",")[0]
        self.regions = {region: ApiClient(f"10.{number}.0.1", 6443, token, self.state / "pki/ca.crt") for number, region in enumerate(layout.regions, 1)}
        self.trackers = {region: PodTracker(api) for region, api in self.regions.items()}
        # Kubernetes needs almost a minute to notice that these regions' pods are not ready.
        self.powered_off: set[str] = set()
        for tracker in self.trackers.values():
            tracker.poll()
            tracker.start()
        self.writers = Writers(layout.regions, self.ready)
        shutil.copytree(ROOT / "deploy", directory / "deploy", ignore=shutil.ignore_patterns("target"), dirs_exist_ok=True)
        self.environment = {"PATH": f"{directory}/bin:{os.environ['PATH']}", "HOME": str(directory), "KUBECONFIG": os.environ["KUBECONFIG"]}

    def shell(self, commands: str) -> str:
        """Runs commands until one fails, and returns their output."""
        shell = ["timeout", str(COMMAND_TIMEOUT_SECONDS), "bash", "-e", "-o", "pipefail", "-c", commands]
        done = subprocess.run(shell, cwd=self.directory, env=self.environment, input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        with (self.directory / "shell.log").open("a") as log:
            print(commands, done.stdout, sep="\n", file=log)
        assert done.returncode == 0, f"{commands}\nhas failed:\n{done.stdout[-2000:]}"
        return done.stdout

    def install_operators(self) -> None:
        (self.directory / "operator.yaml").write_text(f"image: {OPERATOR}\n")
        for region in self.regions:
            self.shell(f"helm --kube-context {region} {OPERATOR_UPGRADE}")

    def ready(self, region: str) -> list[str]:
        """The addresses of a region's ready pods."""
        return sorted(pod.address for pod in self.trackers[region].pods.values() if pod.ready and region not in self.powered_off)

    def all_ready(self, nodes: int = 9) -> None:
        wait_for(f"{nodes} pods are ready", lambda: sum(len(self.ready(region)) for region in self.regions) == nodes, 400)

    def node(self) -> str:
        """The address of any node that is ready."""
        return wait_for("a node is ready", lambda: next((address for region in self.regions for address in self.ready(region)), None))

    def get(self, path: str) -> Object:
        """Reads from the admin port of any ready node."""
        return wait_for(f"a node responds to {path}", lambda: NODES.fetch(f"{self.node()}:7480{path}"))

    def members(self) -> dict[str, Object]:
        return {member["name"]: member for member in self.get("/v1/status")["members"]}

    def created_since(self, since: float) -> list[tuple[str, str, str]]:
        """The region, name and image of each Synod pod that was created after `since`, oldest first."""
        pods = sorted((when, region, name, image) for region, tracker in self.trackers.items() for when, name, image in tracker.history.values())
        return [(region, name, image) for when, region, name, image in pods if when > since]

    def patch(self, spec: Object, path: str = CLUSTER, regions: list[str] | None = None) -> None:
        for region in regions or self.regions:
            self.regions[region].call("PATCH", path, {"spec": spec})

    def condition(self, region: str, kind: str, holds: bool, words: str = "", path: str = CLUSTER, seconds: float = 180) -> None:
        """Waits until a resource has a condition, for its current spec, with these words in its reason or message."""
        found: Object = {}

        def met() -> bool:
            nonlocal found
            resource = self.regions[region].call("GET", path)
            found = next((one for one in resource.get("status", {}).get("conditions", []) if one["type"] == kind), {})
            is_current = found.get("observedGeneration") == resource["metadata"]["generation"]
            return is_current and found["status"] == str(holds) and words in f"{found['reason']} {found['message']}"

        try:
            wait_for(f"{path} in {region} has {kind}={holds} {words}", met, seconds)
        except TimeoutError as error:
            raise TimeoutError(f"{error}, but {found}") from None

    def settle(self, seconds: float = 600) -> None:
        for region in self.regions:
            self.condition(region, "Reconciling", False, seconds=seconds)
            self.condition(region, "Stalled", False)
            self.condition(region, "Ready", True)

    def power_machine(self, region: str, machine: str, on: bool) -> None:
        subprocess.run([RIG, "power-on" if on else "power-off", f"{region}/{machine.removeprefix('machine-')}"], check=True)

    def power_region(self, region: str, on: bool) -> None:
        """Cuts or restores the power of all machines of a region. Its control plane keeps running."""
        tracker = self.trackers[region]
        before = tracker.pods
        self.powered_off.add(region)
        for machine in self.machines:
            self.power_machine(region, machine, on)
        if on:
            wait_for(f"the nodes of {region} restart", lambda: all(pod.restarts > before[pod.name].restarts for pod in tracker.pods.values()))
            self.powered_off.remove(region)

    def print_state(self) -> None:
        for region in self.regions:
            kubectl = f"kubectl --context {region} -n synod --request-timeout 20s"
            logs = f"{kubectl} logs deployment/synod-operator --tail 15"
            print(self.shell(f"{kubectl} get pods,pvc,synodcluster -o wide || true; {kubectl} events | tail -n 15; {logs} || true"), flush=True)

    def run_step(self, step: Callable[["World"], str]) -> None:
        """Runs a step, then checks that every write that was ever acknowledged is still there."""
        begun, had_writes = time.monotonic(), bool(self.writers.times)
        try:
            summary = step(self)
            before = len(self.writers.times)
            wait_for("writes continue", lambda: len(self.writers.times) > before + 10)
        except (AssertionError, TimeoutError):
            self.print_state()
            raise
        pause = self.writers.longest_pause(begun if had_writes else self.writers.times[0])
        took = time.monotonic() - begun
        (lost,) = wait_for("the writes are read back", lambda: [self.writers.lost(self.node())])
        assert not lost, f"{len(lost)} acknowledged writes are lost, such as {min(lost)}"
        print(f"{step.__name__}: {summary}; {took:.0f} s, longest pause {pause:.2f} s, all {before} writes are there", flush=True)
