"""The scenario `operator-lifecycle`: evictions, a lost region, keyspaces, and changes of the members."""

from invariants import QuorumCheck
from operators import (
    MAIN,
    MANUAL,
    ORDERS,
    PLAINTEXT,
    REFERENCE,
    RESOURCES,
    Operators,
    OperatorStep,
    create_node_certificates,
    install_nine_nodes,
    list_orders,
    put_order,
)
from regions import REGIONS
from rig.apiserver import wait_for
from rig.repository import manual

CLAIMS = "/api/v1/namespaces/synod/persistentvolumeclaims"
STATEFULSET = "/apis/apps/v1/namespaces/synod/statefulsets/synod"
KEYSPACE = f"{RESOURCES}/shop/synodkeyspaces/orders"
# The order of the regions in the manual's resource.
ORDER = REGIONS[::-1]


def install(operators: Operators) -> None:
    create_node_certificates(operators)
    install_nine_nodes(operators, "nested-3x3", PLAINTEXT)
    operators.condition("eu-west-1", "SurvivesRegion", True)
    operators.condition("ap-northeast-1", "BackedUp", False, "Never")
    operators.start_writers()


def drain(operators: Operators, spare: int = 3) -> None:
    """One machine in each region, all at once. The quorums can spare this many of their nodes."""
    pods = {region: harness.uids() for region, harness in operators.all.items()}
    with QuorumCheck(operators, spare):
        operators.shell(manual(MANUAL, "drain machine-1"))
        operators.wait_until_ready()
    assert [len(pods[region] - harness.uids()) for region, harness in operators.all.items()] == [1, 1, 1]
    operators.settle()


def reject_eviction(operators: Operators) -> None:
    # Evicting the operator would disable its webhook, and the writer is on the third machine.
    listing = "kubectl -n synod get pods --selector app.kubernetes.io/name=synod-operator -o wide"
    machine = "machine-2" if "machine-1" in operators.shell(listing) else "machine-1"
    drain = f"kubectl drain {machine} --delete-emptydir-data"
    wait_for("all maintenance permits have ended", lambda: not operators.get("/v1/maintenance")["leaves"])
    for node in ("eu-west-1-0", "eu-west-1-1"):
        operators.synod(f"maintenance request {node} --duration 10m")
    output = operators.shell(f"! {drain} --timeout 8s; kubectl uncordon {machine}")
    assert "will retry" in output and "eu-west-1-0" in output and len(operators.addresses()) == 9, output
    for node in ("eu-west-1-0", "eu-west-1-1"):
        operators.synod(f"maintenance end {node}")
    operators.shell(f"{drain} --dry-run=server --timeout 1m")
    assert not operators.get("/v1/maintenance")["leaves"], "a dry run has taken a maintenance permit"


def lose_region(operators: Operators) -> None:
    """The region with the leader loses its power, and returns."""
    status, pods = operators.get("/v1/status"), operators.uids()
    lost = next(member["region"] for member in status["members"] if member["node"] == status["leader"])
    other = next(region for region in REGIONS if region != lost)
    operators.power_off(lost)
    operators.condition(other, "SurvivesRegion", False)
    operators.condition(other, "Ready", True)

    # A change of the pod template waits until the region is back. The test reverts the change before then.
    operators.patch({"template": {"metadata": {"annotations": {"trial": "changed"}}}}, STATEFULSET, [other])
    operators.condition(other, "Reconciling", True, f"while {lost} is unreachable")
    operators.patch({"template": {"metadata": {"annotations": {"trial": None}}}}, STATEFULSET, [other])
    operators.condition(other, "Reconciling", False)

    operators.power_on(lost)
    operators.wait_until_ready()
    operators.condition(other, "SurvivesRegion", True)
    operators.settle()
    assert operators.uids() == pods
    operators.start_writers()


def reject_quorum_system(operators: Operators) -> None:
    """A system for nine voters is rejected for ten, before a pod starts."""
    pods = operators.uids()
    for nodes, quorums, is_stalled in ((4, {"system": "counts 5/5"}, True), (3, None, False)):
        regions = [{"name": region, "nodes": nodes if region == "eu-west-1" else 3} for region in ORDER]
        operators.patch({"regions": regions, "quorums": quorums}, regions=["eu-west-1"])
        operators.condition("eu-west-1", "Stalled", is_stalled, "Choose a quorums.system that fits" * is_stalled)
        assert operators.uids() == pods


def manage_keyspace(operators: Operators) -> None:
    """It is created, protected from another tenant, moved, and deleted with its last resource."""
    operators.shell(manual(MANUAL, "cat >orders.yaml"))
    host = operators.first.api.call("GET", KEYSPACE)["status"]["url"].removeprefix("http://")
    address = operators.address()
    put_order(address, host, "first")
    assert list_orders(address, host) == {"first"} and not list_orders(address, address)

    # Another tenant can neither take it nor delete it.
    operators.create(ORDERS, {"cluster": "synod/main", "home": "us-east-1", "whenDeleted": "Delete"}, ["us-east-1"])
    operators.condition("us-east-1", "Stalled", True, "choose another name", ORDERS)
    operators.shell("kubectl -n default delete synodkeyspace orders --timeout 3m")

    operators.patch({"system": "counts 8/2"}, KEYSPACE)
    operators.condition("us-east-1", "Stalled", True, "add to acceptRisks", KEYSPACE)
    risks = ["one-zone", "one-region", "one-zone-stops"]
    operators.patch({"home": "us-east-1", "acceptRisks": risks, "whenDeleted": "Delete"}, KEYSPACE)
    for region in REGIONS:
        operators.condition(region, "Stalled", False, path=KEYSPACE)
        operators.condition(region, "Reconciling", False, path=KEYSPACE)
    status = operators.get("/keyspaces/orders/v1/status")
    assert status["home"] == "us-east-1" and status["quorum_system"].startswith("counts"), status

    for region in REGIONS:
        assert list_orders(address, host) == {"first"}
        operators.shell(f"kubectl --context {region} -n shop delete synodkeyspace orders --timeout 3m")
    assert "deleted" in operators.synod("keyspace list")


def enlarge_disks(operators: Operators) -> None:
    pods = operators.uids()
    operators.patch({"storage": "100Gi"})
    operators.settle()
    for harness in operators.all.values():
        assert harness.api.call("GET", f"{CLAIMS}/data-synod-2")["status"]["capacity"] == {"storage": "100Gi"}
    assert operators.uids() == pods


def shrink(operators: Operators) -> None:
    """The deleted keyspace needs eight members for an election, so it could not be undeleted with seven."""
    def statuses() -> str:
        return str([harness.api.call("GET", MAIN)["status"] for harness in operators.all.values()])

    regions = [{"name": region, "nodes": 3 if region == "eu-west-1" else 2} for region in ORDER]
    operators.patch({"regions": regions, "quorums": {"system": "majority"}})
    wait_for("an operator names the remedy", lambda: "synod keyspace purge" in statuses())
    operators.synod("keyspace purge orders")
    operators.settle()
    operators.wait_until_ready(7)
    assert len(operators.members()) == 7 and operators.first.api.find(f"{CLAIMS}/data-synod-2"), operators.members()


def enable_authentication(operators: Operators) -> None:
    """The operator asks for credentials, and needs permissions only for its own keys."""
    for line in (
        "user add root:secret", "user add operator:PASSWORD", "role add operator", "user grant-role operator operator",
        "role grant-permission operator --prefix readwrite synod.dev/operator/", "auth enable",
    ):
        operators.shell(f"kubectl exec writer -- etcdctl {line}")
    operators.start_writers(ETCDCTL_USER="root:secret")
    operators.condition("us-east-1", "Reconciling", True, "Secret synod-operator-user")
    for region in REGIONS:
        operators.shell(manual(REFERENCE, "synod-operator-user").replace("us-east-1", region))
    operators.settle()


def remove_lost_region(operators: Operators) -> None:
    lost, *others = ORDER

    def find_refusal() -> str | None:
        statuses = [operators.all[region].api.call("GET", MAIN)["status"] for region in others]
        messages = [condition["message"] for status in statuses for condition in status["conditions"]]
        return next((message for message in messages if "acceptRisks: " in message), None)

    operators.power_off(lost)
    regions = operators.first.api.call("GET", MAIN)["spec"]["regions"]
    operators.patch({"regions": regions[1:], "quorums": {"system": "majority"}}, regions=others)
    risks = wait_for("a risk is named", find_refusal).split("acceptRisks: ")[1].split(", ")
    operators.patch({"quorums": {"acceptRisks": risks}}, regions=others)
    for region in others:
        operators.condition(region, "Stalled", False)
        operators.condition(region, "Reconciling", False)
    assert {member["region"] for member in operators.members().values()} == set(others), operators.members()


STEPS: list[OperatorStep] = [
    install, drain, reject_eviction, lose_region, reject_quorum_system, manage_keyspace, enlarge_disks, shrink,
    enable_authentication, remove_lost_region,
]
