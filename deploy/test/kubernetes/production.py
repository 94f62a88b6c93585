"""The steps of scenario.py for a cluster with TLS, tokens and zones, and for an upgrade from the last release."""

import json
import time

from harness import (
    BOOTSTRAP,
    CHART_MANUAL,
    CLUSTER,
    IMAGE,
    ROLLOUT,
    UPGRADE,
    Harness,
    Step,
    install_with_deadline,
    wait_for,
)
from rig.repository import manual, released_deploy

SYNOD = "kubectl -n synod exec synod-0 -- /usr/bin/synod"


def wait_for_zones(harness: Harness) -> None:
    machines = json.loads(harness.shell("kubectl get nodes -o json"))["items"]
    zones = {machine["metadata"]["name"]: machine["metadata"]["labels"]["topology.kubernetes.io/zone"] for machine in machines}
    wanted = {name.replace("synod", "local"): zones[pod["spec"]["nodeName"]] for name, pod in harness.pods().items()}
    wait_for(f"the zones {wanted}", lambda: {entry["name"]: entry["zone"] for entry in harness.member_entries()} == wanted)


def check_token_is_required(harness: Harness) -> None:
    code = harness.admin_request("synod-0", "/v1/tokens", "--output /dev/null --write-out '%{http_code}'")
    assert code == "401", f"a request without the token gets {code}"
    harness.shell(f"{SYNOD} token list")


def create_certificate(harness: Harness) -> None:
    harness.shell(manual(CHART_MANUAL, "certs ca --dir tls") + manual(CHART_MANUAL, "generic synod-tls"))
    harness.shell("kubectl create configmap synod-ca --from-file=tls/ca.pem")


def install_with_tls(harness: Harness) -> None:
    harness.shell("kubectl create namespace synod")
    create_certificate(harness)
    command = manual(CHART_MANUAL, "--create-namespace").partition(f"\n{BOOTSTRAP}")[0]
    harness.shell(f"{command} --set tls.secret=synod-tls,keyspaces.orders.port=2479,backup.schedule=@yearly")
    harness.shell(f"{BOOTSTRAP}; {ROLLOUT}; {UPGRADE}")
    harness.has_tls = True
    harness.start_writer()
    check_token_is_required(harness)
    rejection = harness.shell(f"kubectl exec writer -- {harness.etcdctl} member remove ff 2>&1 || true")
    assert "client_port_operations is false" in rejection, f"clients can change the members: {rejection}"


def set_zone_goal(harness: Harness) -> None:
    wait_for_zones(harness)
    harness.shell(manual(CHART_MANUAL, "keyspace goal default"))


def use_keyspace_port(harness: Harness) -> None:
    harness.shell(f"{SYNOD} keyspace create orders --home local --survive zone --accept-risk one-region")
    default = f"kubectl exec writer -- {harness.etcdctl}"
    orders = default.replace("2379", "2479")
    harness.shell(f"until {orders} put order 1; do sleep 1; done", 120)
    assert not harness.shell(f"{default} get order"), "the port leads to default"
    for client in (default, orders):
        # Connects to every URL of the member list.
        harness.shell(f"{client} endpoint status --cluster")


def lose_zone(harness: Harness) -> None:
    """The zone of the leader, unless the writer is there."""
    leader = json.loads(harness.admin_request("synod-0", "/v1/status"))["leader"]
    machine = max(2, int(harness.pods()[f"synod-{leader - 1}"]["spec"]["nodeName"][-1]))
    harness.shell(f"{CLUSTER} power-off {machine}")
    lost = time.time()
    harness.shell(f"kubectl wait node machine-{machine} --for condition=Ready=Unknown --timeout 3m")
    print(f"    without the zone: {harness.check_writes(lost)}", flush=True)
    harness.shell(f"kubectl exec writer -- {harness.etcdctl.replace('2379', '2479')} put order 2")
    harness.shell(f"{CLUSTER} power-on {machine}; kubectl wait node machine-{machine} --for condition=Ready --timeout 3m")
    harness.wait_until_ready()


def back_up_and_restore(harness: Harness) -> None:
    """The CronJob uses a named token."""
    harness.shell(f"{SYNOD} token create nightly --role backup >token; kubectl -n synod create secret generic nightly --from-file=token")
    harness.shell(f"{UPGRADE} --set backup.tokenSecret=nightly")
    harness.shell(manual("docs/operating/backup.md", "backup-now").replace("ap-northeast-1", "local"), 300)
    harness.shell(f"{UPGRADE} --set restore.copy=orders")
    harness.shell("kubectl -n synod wait job --selector app.kubernetes.io/name=synod-restore --for condition=Complete --timeout 5m")
    # The new port restarts the pods, which runs their preStop hooks.
    harness.shell(f"{UPGRADE} --set restore.copy=,settings.listen.keyspaces=copy=0.0.0.0:2480; {ROLLOUT}")
    assert "FailedPreStopHook" not in harness.shell("kubectl -n synod events")
    assert harness.shell(f"kubectl exec writer -- {harness.etcdctl.replace('2379', '2480')} get order").split() == ["order", "2"]


def renew_certificates(harness: Harness) -> None:
    """Those of all ports, without a restart."""

    def is_renewed(name: str, address: str) -> bool:
        issued = harness.shell("openssl x509 -in tls/node-1.pem")
        is_served = all(issued in harness.shell(f"openssl s_client -connect {address}:{port} || true") for port in (2379, 2479, 7480))
        return is_served and 'synod_tls_renewals_total{result="ok"} 1' in harness.admin_request(name, "/metrics")

    def containers() -> list[str]:
        return [pod["status"]["containerStatuses"][0]["containerID"] for pod in harness.pods().values()]

    before = containers()
    harness.shell(manual(CHART_MANUAL, "generic synod-tls") + manual(CHART_MANUAL, "mkdir -m 700 certs"))
    for index in range(3):
        commands = manual(CHART_MANUAL, "--node 4").partition("helm")[0].replace("node-3.", f"node-{index}.")
        harness.shell(commands.replace("node-4.", f"node-{index + 1}.").replace("--node 4", f"--node {index + 1}"))
    wait_for("the new certificates", lambda: all(is_renewed(name, pod["status"]["podIP"]) for name, pod in harness.pods().items()))
    assert containers() == before


def add_node_under_goal(harness: Harness) -> None:
    """The goal lets the new node vote only once its zone is known."""
    harness.shell(f"kubectl uncordon machine-{harness.machines}\n" + manual(CHART_MANUAL, "--node 4"))
    harness.wait_until_ready(4)
    wait_for_zones(harness)
    # The restored keyspace has no goal, and a majority of four nodes in three zones would not survive a zone.
    wait_for("the promotion is postponed", lambda: "in copy, the loss of one zone" in harness.shell("kubectl -n synod logs synod-3"))
    assert not harness.members()["local-3"]["voter"]
    harness.shell(manual(CHART_MANUAL, "keyspace goal default").replace("default", "copy"))
    wait_for("local-3 votes", lambda: harness.members()["local-3"]["voter"])


def install_release(harness: Harness) -> None:
    (harness.directory / "released").mkdir()
    chart = released_deploy(harness.directory / "released") / "chart"
    options = f"{chart} --set settings.listen.keyspaces=orders=0.0.0.0:2479,zones=none,adminToken.enabled=false"
    harness.shell(install_with_deadline().replace("deploy/chart", options))
    # The revision to roll back to, without the Job for certificates.
    harness.shell(UPGRADE.replace("deploy/chart", str(chart)))
    harness.start_writer()


def upgrade_chart(harness: Harness) -> None:
    """With the same values, and with --reuse-values, which hides the new chart's defaults. Both give the same pods."""
    upgrade = "helm -n synod upgrade synod deploy/chart -f values.yaml"
    harness.shell(f"helm -n synod get values synod -o yaml >values.yaml; {upgrade}; {ROLLOUT}")
    harness.check_writes(time.time())
    harness.shell(f"helm -n synod rollback synod 2; {ROLLOUT}; {UPGRADE}; {ROLLOUT}")
    pods = harness.uids()
    harness.shell(f"{upgrade}; {ROLLOUT}")
    assert harness.uids() == pods
    assert "synod-operators" not in harness.shell("kubectl -n synod get secrets")


def upgrade_image(harness: Harness) -> None:
    harness.shell(f"{UPGRADE} --set image={IMAGE}; {ROLLOUT}")


def enable_everything(harness: Harness) -> None:
    """The writer cannot change to TLS, so another one continues."""
    create_certificate(harness)
    harness.shell(f"{UPGRADE} --set tls.secret=synod-tls,zones=node,adminToken.enabled=true; {ROLLOUT}")
    harness.earlier_writes = harness.acknowledged()
    harness.shell("kubectl delete pod writer")
    harness.has_tls = True
    harness.start_writer()
    check_token_is_required(harness)
    wait_for_zones(harness)
    wait_for("the client URLs", lambda: {entry["client_url"] for entry in harness.member_entries()} == {"https://synod.synod.svc:2379"})


SCENARIOS: dict[str, list[Step]] = {
    "production": [install_with_tls, set_zone_goal, use_keyspace_port, lose_zone, back_up_and_restore, renew_certificates, add_node_under_goal],
    "upgrade": [install_release, upgrade_chart, upgrade_image, enable_everything],
}
