"""Three regions on this machine, and the desk of a person who follows the handbook."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

import sandbox
from container import Image
from kubelet import REGIONS, Kubelet, address_of
from kubernetes import Kubernetes, Object, Store, wait_for
from writers import Writers

ROOT = Path(__file__).resolve().parents[3]
MANUAL = "docs/operator.md"
# The image of the manifests that are adopted, that of the manual's installation, and that of its upgrade.
ADOPTED, OLD, NEW = (f"registry.example.com/synod:{tag}" for tag in ("0.1.0", "0.2.0", "0.2.1"))
RESOURCES = "/apis/synod.dev/v1alpha1/namespaces"
CLUSTER = f"{RESOURCES}/synod/synodclusters/main"


def block(words: str, page: str = MANUAL) -> str:
    """The one block of a page that has these words."""
    blocks = re.findall(r"^```\w*\n(.*?)^```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
    found = [text for text in blocks if words in text]
    assert len(found) == 1, f"{page} has {len(found)} blocks with {words!r}"
    return str(found[0])


class World:
    def __init__(self, folder: Path, synod: Path, old: Path, operator: Path) -> None:
        self.desk, tools = folder / "desk", folder / "bin"
        tools.mkdir()
        synod, old, operator = (Path(shutil.copy(path, tools / name)) for path, name in ((synod, "synod"), (old, "old"), (operator, "operator")))
        images = {
            ADOPTED: Image({"synod": old}),
            OLD: Image({"synod": old}),
            NEW: Image({"synod": synod}),
            "registry.example.com/synod-operator:0.2.0": Image({"synod-operator": operator, "synod": synod}),
        }
        hosts = {region: address_of(region, 99) for region in REGIONS}
        sandbox.build_network(list(hosts.values()))
        store = Store(folder / "store", synod)
        self.regions = {region: Kubernetes(folder / region, store, host) for region, host in hosts.items()}
        for kubernetes in self.regions.values():
            kubernetes.wait()
            kubernetes.start_controllers()
        self.kubelets = {region: Kubelet(kubernetes, images) for region, kubernetes in self.regions.items()}
        for kubelet in self.kubelets.values():
            kubelet.start()
        self.writers = Writers(REGIONS, self.ready)
        shutil.copytree(ROOT / "deploy", self.desk / "deploy", symlinks=True, ignore=shutil.ignore_patterns("target"))
        kubeconfig = ":".join(str(kubernetes.kubeconfig) for kubernetes in self.regions.values())
        self.environment = {"PATH": f"{tools}:{os.environ['PATH']}", "HOME": str(self.desk), "KUBECONFIG": kubeconfig}

    def type(self, commands: str) -> str:
        """Runs commands at the desk until one fails; what they print."""
        shell = ["bash", "-e", "-o", "pipefail", "-c", commands]
        done = subprocess.run(shell, cwd=self.desk, env=self.environment, input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        with (self.desk.parent / "desk.log").open("a") as log:
            print(commands, done.stdout, sep="\n", file=log)
        assert done.returncode == 0, f"{commands}\nhas failed:\n{done.stdout[-2000:]}"
        return done.stdout

    def ready(self, region: str) -> list[str]:
        return sorted(container.address for container in self.kubelets[region].nodes().values() if container.ready)

    def all_ready(self, nodes: int = 9) -> None:
        wait_for(f"{nodes} pods are ready", lambda: sum(len(self.ready(region)) for region in REGIONS) == nodes)

    def node(self) -> str:
        """The address of any node that is ready."""
        return wait_for("a node is ready", lambda: next((address for region in REGIONS for address in self.ready(region)), None))

    def ask(self, path: str) -> Object:
        with urllib.request.urlopen(f"http://{self.node()}:7480{path}", timeout=10) as answer:
            return dict(json.load(answer))

    def members(self) -> dict[str, Object]:
        return {member["name"]: member for member in self.ask("/v1/status")["members"]}

    def made_since(self, since: float) -> list[tuple[str, str, str]]:
        """Region, name and image of the nodes' pods that were made since then, in their order."""
        pods = sorted((when, region, name, image) for region, kubelet in self.kubelets.items() for when, name, image in kubelet.history)
        return [(region, name, image) for when, region, name, image in pods if when > since and "operator" not in name]

    def patch(self, spec: Object, path: str = CLUSTER, regions: list[str] = REGIONS) -> None:
        for region in regions:
            self.regions[region].call("PATCH", path, {"spec": spec})

    def condition(self, region: str, kind: str, holds: bool, words: str = "", path: str = CLUSTER, seconds: float = 180) -> None:
        """Waits until a resource has a condition, for its present spec, with these words in its reason or message."""
        found: Object = {}

        def met() -> bool:
            nonlocal found
            resource = self.regions[region].call("GET", path)
            found = next((one for one in resource["status"].get("conditions", []) if one["type"] == kind), {})
            is_current = found.get("observedGeneration") == resource["metadata"]["generation"]
            return is_current and found["status"] == str(holds) and words in f"{found['reason']} {found['message']}"

        try:
            wait_for(f"{path} in {region} has {kind}={holds} {words}", met, seconds)
        except TimeoutError as error:
            raise TimeoutError(f"{error}, but {found}") from None

    def settle(self, seconds: float = 600) -> None:
        for region in REGIONS:
            self.condition(region, "Reconciling", False, seconds=seconds)
            self.condition(region, "Stalled", False)
            self.condition(region, "Ready", True)

    def power(self, region: str, on: bool) -> None:
        """A whole region goes dark, or comes back."""
        kubelet = self.kubelets[region]
        if not on:
            kubelet.cut_power()
        for process in self.regions[region].processes:
            process.send_signal(signal.SIGCONT if on else signal.SIGSTOP)
        if on:
            kubelet.restore_power()

    def play(self, event: Callable[["World"], str]) -> None:
        """Runs an event, and then looks for every write that was ever acknowledged."""
        begun, had_writes = time.monotonic(), bool(self.writers.acknowledged)
        said = event(self)
        before = len(self.writers.acknowledged)
        wait_for("writes go on", lambda: len(self.writers.acknowledged) > before + 10)
        pause = self.writers.longest_pause(begun if had_writes else self.writers.acknowledged[0][0])
        took, lost = time.monotonic() - begun, self.writers.lost(self.node())
        assert not lost, f"{len(lost)} acknowledged writes are lost, such as {min(lost)}"
        print(f"{event.__name__}: {said}; {took:.0f} s, longest pause {pause:.2f} s, all {before} writes are there", flush=True)
