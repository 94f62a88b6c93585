"""What happens to the cluster. Each event types the manual's lines, checks their effect, and says what it has seen."""

import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import writers
from kubelet import CLAIMS, REGIONS
from kubernetes import Object, wait_for
from world import ADOPTED, CLUSTER, NEW, RESOURCES, ROOT, World, block

RELEASE = "3a7ed714"
SET = "/apis/apps/v1/namespaces/synod/statefulsets/synod"
KEYSPACE = f"{RESOURCES}/shop/synodkeyspaces/orders"
# The order of upgrades in the manual.
ORDER = REGIONS[::-1]
# GKE has this kind, which `nested-3x3` uses.
SERVICE_EXPORTS: Object = {
    "metadata": {"name": "serviceexports.net.gke.io"},
    "spec": {
        "group": "net.gke.io", "scope": "Namespaced", "names": {"kind": "ServiceExport", "plural": "serviceexports"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}],
    },
}


@contextmanager
def absences(world: World) -> Iterator[set[frozenset[str]]]:
    """Collects the sets of the nine nodes that did not run at one time."""
    seen: set[frozenset[str]] = set()
    done = threading.Event()

    def watch() -> None:
        everybody = {f"{region}-{index}" for region in REGIONS for index in range(3)}
        while not done.wait(0.05):
            pods = [(region, pod) for region, kubelet in world.kubelets.items() for pod in kubelet.nodes().values()]
            running = {pod.name.replace("synod", region) for region, pod in pods if pod.process and pod.process.poll() is None}
            seen.add(frozenset(everybody - running))

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    try:
        yield seen
    finally:
        done.set()
        watcher.join()


def make_certificates(world: World) -> None:
    world.type("synod certs ca --dir certs --cluster example\n" + block("number=0", "deploy/README.md"))


def install(world: World) -> str:
    for kubernetes in world.regions.values():
        kubernetes.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", SERVICE_EXPORTS)
    make_certificates(world)
    world.type(block("cat >nodes.yaml"))
    world.type(block("cat >cluster.yaml"))
    world.all_ready()
    world.settle()
    for kind in ("CanElect", "SurvivesRegion", "CertificatesValid"):
        world.condition("eu-west-1", kind, True)
    world.condition("ap-northeast-1", "BackedUp", False, "Never")
    assert len(world.made_since(0)) == 9, world.made_since(0)
    return " ".join(world.type("kubectl --context eu-west-1 -n synod get synodcluster --no-headers").split())


def upgrade(world: World) -> str:
    begun = time.monotonic()
    with absences(world) as away:
        world.type(block("synod:0.2.1"))
    made = world.made_since(begun)
    assert [(region, image) for region, _, image in made] == [(region, NEW) for region in ORDER for _ in range(3)], made
    assert max(map(len, away)) == 1, away
    return "nine pods, region by region, one at a time"


def drain(world: World) -> str:
    begun = time.monotonic()
    with absences(world) as away:
        refusals = world.type(block("drain machine-1")).count('"evictions.synod.dev" denied')
        world.all_ready()
    assert sorted(name for _, name, _ in world.made_since(begun)) == ["synod-1"] * 3, world.made_since(begun)
    # A grid commits in one whole region; nested quorums can spare a node of each.
    is_grid, most = world.ask("/v1/status")["quorum_system"].startswith("grid"), max(map(len, away))
    assert not is_grid or most < 3 and refusals, f"{refusals} refusals, and these were away: {away}"
    world.settle()
    return f"three machines at once; the webhook refused {refusals} times, and at most {most} nodes were away"


def refuse(world: World) -> str:
    kubectl = "kubectl --context us-east-1 -n synod"
    world.type(f"{kubectl} get secret synod-operators -o jsonpath='{{.data.token}}' | base64 -d >token")
    absence = f"SYNOD_OPERATORS_TOKEN_FILE=token SYNOD_ENDPOINTS={world.ready('us-east-1')[0]}:7480 synod absence"
    wait_for("all leaves have ended", lambda: not world.ask("/v1/absence")["leaves"])
    world.type(f"{absence} ask eu-west-1-0 --for 10m; {absence} ask eu-west-1-1 --for 10m")
    said = world.type(f"! {kubectl} drain machine-0 --delete-emptydir-data --timeout 8s; {kubectl} uncordon machine-0")
    assert "will retry" in said and "eu-west-1-0" in said and len(world.ready("us-east-1")) == 3, said
    world.type(f"{absence} end eu-west-1-0; {absence} end eu-west-1-1")
    world.type(f"{kubectl} drain machine-0 --delete-emptydir-data --dry-run=server --timeout 1m")
    assert not world.ask("/v1/absence")["leaves"], "a dry run has taken leave"
    return next(line for line in said.splitlines() if "will retry" in line).split("denied the request: ")[1]


def lose_disk(world: World) -> str:
    before = world.members()["eu-west-1-1"]["incarnation"]
    world.kubelets["eu-west-1"].lose_volume("synod-1")
    remedy = "delete --wait=false pvc/data-synod-1 pod/synod-1"
    world.condition("eu-west-1", "Stalled", True, remedy)
    world.type(block(remedy))
    world.all_ready()
    world.settle()
    after = world.members()["eu-west-1-1"]
    assert after["incarnation"] > before and after["voter"] and after["connected"], after
    return f"eu-west-1-1 votes again, in incarnation {after['incarnation']}"


def lose_region(world: World) -> str:
    status = world.ask("/v1/status")
    lost = next(member["region"] for member in status["members"] if member["node"] == status["leader"])
    other = next(region for region in REGIONS if region != lost)
    begun = time.monotonic()
    world.power(lost, on=False)
    world.condition(other, "SurvivesRegion", False)
    world.condition(other, "Ready", True)
    # A change of the pods waits until the region is back; here it is taken back before.
    world.regions[other].call("PATCH", SET, {"spec": {"template": {"metadata": {"annotations": {"trial": "changed"}}}}})
    world.condition(other, "Reconciling", True, f"while {lost} does not answer")
    world.regions[other].call("PATCH", SET, {"spec": {"template": {"metadata": {"annotations": None}}}})
    world.condition(other, "Reconciling", False)
    world.power(lost, on=True)
    world.all_ready()
    world.condition(other, "SurvivesRegion", True)
    world.settle()
    assert not world.made_since(begun), world.made_since(begun)
    return f"{lost}, with the leader, was dark and is back"


def grow(world: World) -> str:
    begun = time.monotonic()
    world.patch({"regions": [{"name": region, "nodes": 4 if region == "eu-west-1" else 3} for region in ORDER]}, regions=["eu-west-1"])
    world.condition("eu-west-1", "Stalled", True, "Name a quorums.system that fits")
    world.type(block("--node 10"))
    status = world.ask("/v1/status")
    assert status["quorum_system"] == "majority" and sum(member["voter"] for member in status["members"]) == 10, status
    assert [pod[:2] for pod in world.made_since(begun)] == [("eu-west-1", "synod-3")], world.made_since(begun)
    return "ten voters under majority; the old system was refused for them"


def keyspace(world: World) -> str:
    world.type(block("kind: SynodKeyspace"))
    host = world.regions["us-east-1"].call("GET", KEYSPACE)["status"]["url"].removeprefix("http://")
    writers.put(world.node(), "order", host)
    assert writers.keys(world.node(), "order", host) == {"order"} and not writers.keys(world.node(), "order")

    # Another tenant can neither take it nor delete it.
    kubernetes, foreign = world.regions["us-east-1"], f"{RESOURCES}/default/synodkeyspaces"
    spec = {"cluster": "synod/main", "home": "us-east-1", "whenDeleted": "Delete"}
    kubernetes.call("POST", foreign, {"apiVersion": "synod.dev/v1alpha1", "kind": "SynodKeyspace", "metadata": {"name": "orders"}, "spec": spec})
    world.condition("us-east-1", "Stalled", True, "take another name", f"{foreign}/orders")
    world.type("kubectl --context us-east-1 -n default delete synodkeyspace orders --timeout 3m")

    world.patch({"system": "counts 9/2" if len(world.members()) == 10 else "counts 8/2"}, KEYSPACE)
    world.condition("us-east-1", "Stalled", True, "add to acceptRisks", KEYSPACE)
    world.patch({"home": "us-east-1", "acceptRisks": ["one-zone", "one-region", "one-zone-stops"], "whenDeleted": "Delete"}, KEYSPACE)
    for region in REGIONS:
        world.condition(region, "Stalled", False, path=KEYSPACE)
        world.condition(region, "Reconciling", False, path=KEYSPACE)
    status = world.ask("/keyspaces/orders/v1/status")
    assert status["home"] == "us-east-1" and status["quorum_system"].startswith("counts"), status

    for region in REGIONS:
        assert writers.keys(world.node(), "order", host) == {"order"}
        world.type(f"kubectl --context {region} -n shop delete synodkeyspace orders --timeout 3m")
    assert "deleted" in world.type(f"synod keyspace list --endpoint {world.node()}:7480")
    return f"made at {host}, kept from another tenant, moved, and deleted with its last resource"


def enlarge(world: World) -> str:
    begun = time.monotonic()
    world.patch({"storage": "100Gi"})
    world.settle()
    for kubernetes in world.regions.values():
        assert kubernetes.call("GET", f"{CLAIMS}/data-synod-2")["status"]["capacity"] == {"storage": "100Gi"}
    assert not world.made_since(begun)
    return "100Gi everywhere, without a restart"


def shrink(world: World) -> str:
    world.patch({"regions": [{"name": region, "nodes": 2 if region == "us-east-1" else 3} for region in ORDER], "quorums": {"system": "majority"}})
    world.settle()
    world.all_ready(8)
    assert len(world.members()) == 8 and world.regions["us-east-1"].find(f"{CLAIMS}/data-synod-2"), world.members()
    return "eight members and pods; the claims stay"


def bad_image(world: World) -> str:
    begun, first = time.monotonic(), ORDER[0]
    good = world.regions[first].call("GET", SET)["spec"]["template"]["spec"]["containers"][0]["image"]
    world.patch({"image": "registry.example.com/synod:none"})
    wait_for("a pod with the image that does not exist", lambda: world.made_since(begun))
    world.condition(ORDER[1], "Reconciling", True, f"{first} is upgraded first")
    world.patch({"image": good})
    world.settle()
    assert len(world.made_since(begun)) == 2, world.made_since(begun)
    return "the upgrade halted at its first pod, and was taken back"


def users(world: World) -> str:
    etcdctl = f"ETCDCTL_API=3 etcdctl --endpoints {world.node()}:2379"
    lines = [
        "user add root:secret", "user add operator:PASSWORD", "role add operator", "user grant-role operator operator",
        "role grant-permission operator --prefix readwrite synod.dev/operator/", "auth enable",
    ]
    world.type("\n".join(f"{etcdctl} {line}" for line in lines))
    writers.LOGIN["Authorization"] = writers.call(world.node(), "auth/authenticate", {"name": "root", "password": "secret"})["token"]
    world.condition("us-east-1", "Reconciling", True, "Secret synod-operator-user")
    for region in REGIONS:
        world.type(block("synod-operator-user").replace("us-east-1", region))
    world.settle()
    return "the operator asked for a user, and works with one that has only its keys"


def give_up_region(world: World) -> str:
    lost, others = ORDER[0], ORDER[1:]
    world.power(lost, on=False)
    spec = world.regions[others[0]].call("GET", CLUSTER)["spec"]
    world.patch({"regions": spec["regions"][1:], "quorums": {"system": "majority"}}, regions=others)
    conditions = lambda: [one for region in others for one in world.regions[region].call("GET", CLUSTER)["status"]["conditions"]]
    refusal = wait_for("a risk is named", lambda: next((one["message"] for one in conditions() if "acceptRisks: " in one["message"]), None))
    risks = refusal.split("acceptRisks: ")[1].split(", ")
    world.patch({"quorums": {"acceptRisks": risks}}, regions=others)
    for region in others:
        world.condition(region, "Stalled", False)
        world.condition(region, "Reconciling", False)
    assert {member["region"] for member in world.members().values()} == set(others), world.members()
    return f"{lost} is lost for good, and has left the quorums after {', '.join(risks)} was accepted"


def adopt(world: World) -> str:
    make_certificates(world)
    for region in REGIONS:
        released = subprocess.check_output(["git", "show", f"{RELEASE}:deploy/rendered/grid-3x3/{region}.yaml"], cwd=ROOT)
        (world.desk / f"{region}.yaml").write_bytes(released)
        world.type(f"kubectl --context {region} -n synod create configmap synod-founding --from-literal=bootstrap=true")
        world.type(f"kubectl --context {region} apply -f {region}.yaml")
    world.all_ready()
    for region in REGIONS:
        world.type(f"kubectl --context {region} -n synod delete configmap synod-founding")
    world.type(block("--take-ownership"))
    world.settle()
    pods = [pod for kubelet in world.kubelets.values() for pod in kubelet.nodes().values()]
    assert [image for _, _, image in world.made_since(0)] == [ADOPTED] * 9 and all(pod.starts == 1 for pod in pods), world.made_since(0)
    assert all(kubernetes.call("GET", SET)["spec"]["updateStrategy"] == {"type": "OnDelete"} for kubernetes in world.regions.values())
    return "the released manifests belong to chart and operator, and no pod has restarted"


def modernise(world: World) -> str:
    begun = time.monotonic()
    with absences(world) as away:
        world.type(block("--set manifests="))
        wait_for("nine new pods", lambda: len(world.made_since(begun)) == 9, 900)
        world.settle()
    assert [image for _, _, image in world.made_since(begun)] == [NEW] * 9 and max(map(len, away)) == 1, (world.made_since(begun), away)
    return "nine pods have today's template and a token, one at a time"


# The first event of each makes the cluster.
STORIES = {
    "life": [install, upgrade, drain, refuse, lose_disk, lose_region, grow, keyspace, enlarge, shrink, bad_image, users, give_up_region],
    "adoption": [adopt, upgrade, modernise, drain],
}
