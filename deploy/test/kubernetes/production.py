"""The steps of scenario.py with a zone goal, a keyspace's port and named tokens."""

import json
import socket
import time
from urllib.error import HTTPError

from harness import CHART_MANUAL, CLUSTER, ETCDCTL, NODES, ROLLOUT, SYNOD, Harness, Step, wait_for
from rig.polling import Poller
from rig.repository import manual

wait_for_dns = Poller(timeout_seconds=60, interval_seconds=1, retried=(socket.gaierror,))


def etcdctl_at(port: int) -> str:
    return f"kubectl exec writer -- env ETCDCTL_ENDPOINTS=https://synod.synod.svc:{port} etcdctl"


def wait_for_zones(harness: Harness) -> None:
    machines = json.loads(harness.shell("kubectl get nodes -o json"))["items"]
    zones = {machine["metadata"]["name"]: machine["metadata"]["labels"]["topology.kubernetes.io/zone"] for machine in machines}
    wanted = {name.replace("synod", "local"): zones[pod["spec"]["nodeName"]] for name, pod in harness.pods().items()}

    def recorded() -> dict[str, str]:
        entries = harness.status()["configurations"][-1]["configuration"]["member"]
        return {entry["name"]: entry["zone"] for entry in entries}

    wait_for(f"the zones {wanted}", lambda: recorded() == wanted)


def check_administration_is_closed(harness: Harness) -> None:
    """The admin port requires the token, which pods have, and clients cannot change the members."""
    try:
        raise AssertionError(f"a request without the token gets {harness.admin_request('synod-0', '/v1/tokens')}")
    except HTTPError as error:
        assert error.code == 401, error
    harness.shell(f"{SYNOD} token list")
    assert "client_port_operations is false" in harness.shell(f"{ETCDCTL} member remove ff", fails=True)


def set_zone_goal(harness: Harness) -> None:
    wait_for_zones(harness)
    harness.shell(manual(CHART_MANUAL, "keyspace goal default"))


def wait_for_pod_names(harness: Harness) -> None:
    """A restarted pod has a new address. DNS caches the old one for 30 s, which can be longer than a rollout waits."""
    for name, pod in harness.pods().items():
        host, address = f"{name}.synod-peers.synod.svc.cluster.local", pod["status"]["podIP"]
        wait_for_dns(f"{host} is {address}", lambda host=host, address=address: socket.gethostbyname(host) == address)


def use_keyspace_port(harness: Harness) -> None:
    harness.upgrade(keyspaces={"orders": {"port": 2479}})
    harness.shell(f"{ROLLOUT}; {SYNOD} keyspace create orders --home local --survive zone --accept-risk one-region")
    harness.shell(f"until {etcdctl_at(2479)} put order 1; do sleep 1; done", 120)
    assert not harness.shell(f"{ETCDCTL} get order"), "the port leads to default"
    wait_for_pod_names(harness)
    for port in (2379, 2479):
        # Connects to every URL of the member list: the Service in `default`, and pods' names in other keyspaces.
        harness.shell(f"{etcdctl_at(port)} endpoint status --cluster")


def lose_zone(harness: Harness) -> None:
    """The zone of the leader, unless the writer is there."""
    machine = max(2, harness.machine_of(f"synod-{harness.status()['leader'] - 1}"))
    harness.shell(f"{CLUSTER} power-off {machine}")
    lost = time.time()
    harness.shell(f"kubectl wait node machine-{machine} --for condition=Ready=Unknown --timeout 3m")
    print(f"    without the zone: {harness.check_writes(lost)}", flush=True)
    harness.shell(f"{etcdctl_at(2479)} put order 2")
    harness.shell(f"{CLUSTER} power-on {machine}; kubectl wait node machine-{machine} --for condition=Ready --timeout 3m")
    harness.wait_until_ready()


def back_up_and_restore(harness: Harness) -> None:
    """The CronJob uses a named token."""
    harness.shell(f"{SYNOD} token create nightly --role backup >token; kubectl -n synod create secret generic nightly --from-file=token")
    harness.upgrade(backup={"schedule": "@yearly", "tokenSecret": "nightly"})
    harness.shell(manual("docs/operating/backup.md", "backup-now").replace("ap-northeast-1", "local"), 300)
    harness.upgrade(restore={"copy": "orders"})
    harness.shell("kubectl -n synod wait job --selector app.kubernetes.io/name=synod-restore --for condition=Complete --timeout 5m")
    # The new port restarts the pods, which runs their preStop hooks.
    harness.upgrade(restore={}, keyspaces={"orders": {"port": 2479}, "copy": {"port": 2480}})
    assert "FailedPreStopHook" not in harness.shell(f"{ROLLOUT}; kubectl -n synod events")
    assert harness.shell(f"{etcdctl_at(2480)} get order").split() == ["order", "2"]


def add_node_under_goal(harness: Harness) -> None:
    """The goal lets the new node vote only once its zone is known."""
    harness.shell(f"kubectl uncordon machine-{harness.machines}\n" + manual(CHART_MANUAL, "addedNodes: [4]"))
    harness.wait_until_ready(4)
    wait_for_zones(harness)
    # The restored keyspace has no goal, and a majority of four nodes in three zones would not survive a zone.
    wait_for("the promotion is postponed", lambda: "in copy, the loss of one zone" in harness.shell("kubectl -n synod logs synod-3"))
    assert not harness.members()["local-3"]["voter"]
    harness.shell(manual(CHART_MANUAL, "keyspace goal default").replace("default", "copy"))
    wait_for("local-3 votes", lambda: harness.members()["local-3"]["voter"])


def remove_node(harness: Harness) -> None:
    harness.shell(manual(CHART_MANUAL, "member remove"))
    harness.wait_until_ready(3)
    assert len(harness.members()) == 3


def enlarge_disks(harness: Harness) -> None:
    def capacities() -> list[str]:
        claims = json.loads(harness.shell(f"kubectl -n synod get pvc {NODES} -o json"))["items"]
        return [claim["status"]["capacity"]["storage"] for claim in claims]

    pods = harness.uids()
    harness.shell(manual(CHART_MANUAL, "--cascade=orphan") + ROLLOUT)
    wait_for("the disks are larger", lambda: capacities() == ["100Gi"] * 3)
    assert harness.uids() == pods


STEPS: list[Step] = [
    set_zone_goal, use_keyspace_port, lose_zone, back_up_and_restore, add_node_under_goal, remove_node, enlarge_disks,
]
