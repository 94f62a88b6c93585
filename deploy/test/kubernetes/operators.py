"""Regions that each run an operator: their resources, their nodes, and their installation."""

import json
import secrets
import urllib.request
from collections.abc import Callable
from typing import Any

from harness import CLUSTER, IMAGE, SYNOD, Clusters, Harness, count_restarts, fetch, is_ready
from regions import REGIONS
from rig.apiserver import wait_for
from rig.gateway import Object, decode, encode
from rig.repository import manual

MANUAL = "docs/operating/operator.md"
REFERENCE = "docs/reference/behaviour/operator.md"
OPERATOR_IMAGE = "registry.example.com/synod-operator:0.8.0"
OPERATOR_UPGRADE = "-n synod upgrade --install synod-operator deploy/operator/chart -f operator.yaml"
VALUES = f"""
image: {IMAGE}
operator: true
zones: node
monitoring: {{enabled: false}}
settings: {{listen: {{domain: synod.example}}}}
"""
# The first month tests the operator with client certificates.
PLAINTEXT = "tls: {enabled: false}\n"
BOOTSTRAP = f"until {SYNOD} bootstrap; do sleep 5; done"
RESOURCES = "/apis/synod.dev/v1alpha1/namespaces"
MAIN = f"{RESOURCES}/synod/synodclusters/main"
ORDERS = f"{RESOURCES}/default/synodkeyspaces/orders"
STATUS_PATHS = ["/v1/status", "/keyspaces/orders/v1/status"]


def wait_for_condition(
    harness: Harness, kind: str, holds: bool, words: str = "", path: str = MAIN, seconds: float = 180
) -> None:
    """Waits until a resource has a condition, for its current spec, with these words in its reason or message."""
    found: Object = {}

    def is_met() -> bool:
        nonlocal found
        resource = harness.api.call("GET", path)
        found = next((one for one in resource.get("status", {}).get("conditions", []) if one["type"] == kind), {})
        is_current = found.get("observedGeneration") == resource["metadata"]["generation"]
        return is_current and found["status"] == str(holds) and words in f"{found['reason']} {found['message']}"

    try:
        wait_for(f"{path} in cluster {harness.cluster} has {kind}={holds} {words}", is_met, seconds)
    except TimeoutError as error:
        raise TimeoutError(f"{error}, but {found}") from None


def call_keyspace(address: str, host: str, method: str, body: Object) -> Any:
    """Calls etcd's API without TLS. `host` selects the keyspace."""
    request = urllib.request.Request(f"http://{address}:2379/v3/{method}", headers={"Host": host})
    return json.loads(fetch(request, json.dumps(body).encode()))


def put_order(address: str, host: str, name: str) -> Any:
    return call_keyspace(address, host, "kv/put", {"key": encode(f"order/{name}")})


def list_orders(address: str, host: str) -> set[str]:
    found = call_keyspace(address, host, "kv/range", {"key": encode("order/"), "range_end": encode("order0")})
    return {decode(row["key"]).removeprefix("order/") for row in found.get("kvs", [])}


class Operators(Clusters):
    def shell(self, commands: str) -> str:
        """Returns the errors too, in which kubectl reports rejections."""
        return self.first.shell(f"exec 2>&1\n{commands}", 1200)

    def synod(self, arguments: str) -> str:
        """Runs the command in a pod of the first region."""
        return self.shell(f"{SYNOD} {arguments}")

    def start_writers(self, secret: str | None = None, **variables: str) -> None:
        """They write slowly, because all regions share this machine."""
        for harness in self.all.values():
            harness.start_writer_with(secret, 2, **variables)

    def install_operators(self) -> None:
        (self.directory / "operator.yaml").write_text(f"image: {OPERATOR_IMAGE}\n")
        for region in self.all:
            self.shell(f"helm --kube-context {region} {OPERATOR_UPGRADE}")

    def ready_pods(self, region: str) -> list[Any]:
        """Kubernetes needs almost a minute to notice that a region has lost its power."""
        harness = self.all[region]
        has_power = not (harness.state / f"stopped/machine-{harness.cluster}-1").exists()
        return [pod for pod in harness.pods().values() if has_power and is_ready(pod)]

    def addresses(self, *regions: str) -> list[str]:
        """Those of the ready pods in these regions, or in all."""
        return [pod["status"]["podIP"] for region in regions or self.all for pod in self.ready_pods(region)]

    def address(self) -> str:
        return wait_for("a node is ready", self.addresses)[0]

    def wait_until_ready(self, count: int = 9) -> None:
        wait_for(f"{count} pods are ready", lambda: len(self.addresses()) == count, 400)

    def get(self, path: str) -> Object:
        """Reads from the admin port of any ready node."""
        def read() -> Object | None:
            for region, harness in self.all.items():
                for pod in self.ready_pods(region):
                    return dict(json.loads(harness.admin_request(pod["metadata"]["name"], path)))
            return None

        return wait_for(f"a node responds to {path}", read)

    def members(self) -> dict[str, Object]:
        return {member["name"]: member for member in self.get("/v1/status")["members"]}

    def create(self, path: str, spec: Object, regions: list[str] | None = None) -> None:
        collection, _, name = path.rpartition("/")
        kind = "SynodCluster" if path == MAIN else "SynodKeyspace"
        resource = {"apiVersion": "synod.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        for region in regions or self.all:
            self.all[region].api.call("POST", collection, resource)

    def patch(self, spec: Object, path: str = MAIN, regions: list[str] | None = None) -> None:
        for region in regions or self.all:
            self.all[region].api.call("PATCH", path, {"spec": spec})

    def condition(
        self, region: str, kind: str, holds: bool, words: str = "", path: str = MAIN, seconds: float = 180
    ) -> None:
        wait_for_condition(self.all[region], kind, holds, words, path, seconds)

    def settle(self, seconds: float = 600) -> None:
        for region in self.all:
            self.condition(region, "Reconciling", False, seconds=seconds)
            self.condition(region, "Stalled", False)
            self.condition(region, "Ready", True)

    def power_off(self, region: str) -> None:
        """Stops all machines of a region, and its writer. Its control plane keeps running."""
        self.all[region].stop_writer()
        for machine in range(self.first.machines):
            self.shell(f"{CLUSTER} power-off {region}/{machine + 1}")

    def power_on(self, region: str) -> None:
        pods = self.all[region].pods
        before = {name: count_restarts(pod) for name, pod in pods().items()}
        for machine in range(self.first.machines):
            self.shell(f"{CLUSTER} power-on {region}/{machine + 1}")
        wait_for("the nodes restart", lambda: all(count_restarts(pod) > before[name] for name, pod in pods().items()))

    def run(self, step: "OperatorStep", since: float) -> str:
        step(self)
        return self.check_writes(since)


OperatorStep = Callable[[Operators], None]


def create_node_certificates(operators: Operators) -> None:
    """For three nodes in each of the manual's regions."""
    operators.shell("synod certs ca --dir certs --cluster example")
    operators.shell(manual("docs/reference/kustomize.md", "number=0"))


def wait_for_zones(operators: Operators) -> None:
    def has_zones() -> bool:
        return all(member["zone"] != member["region"] for member in operators.members().values())

    wait_for("the nodes have recorded their zones", has_zones)
    operators.condition("eu-west-1", "KeyspacesReady", True)


def install_nine_nodes(operators: Operators, topology: str, values: str) -> None:
    """Installs a topology whose certificates exist, and hands it over to the operators."""
    common = f"{VALUES}{values}certificates: secret\nadminToken: {{value: '{secrets.token_hex(32)}'}}\n"
    for region in REGIONS:
        (operators.directory / f"{region}.yaml").write_text(f"{common}topology: {topology}/{region}\n")
        operators.shell(f"helm --kube-context {region} -n synod upgrade --install synod deploy/chart -f {region}.yaml")
    operators.shell(BOOTSTRAP)
    operators.wait_until_ready()
    pods = operators.uids()
    operators.install_operators()
    operators.shell("mkdir shop\n" + manual(MANUAL, "cat >shop/synodcluster.yaml"))
    wait_for_zones(operators)
    operators.settle()
    for kind in ("CanElect", "CertificatesValid"):
        operators.condition("eu-west-1", kind, True)
    assert operators.uids() == pods
