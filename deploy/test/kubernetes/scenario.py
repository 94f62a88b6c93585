#!/usr/bin/env python3
"""Follows the chart's manual in a real Kubernetes cluster on this machine, while a client writes. No acknowledged write may be lost.

    scenario.py --synod PATH [--quick | --scenario NAME] [--old PATH] [--only STEP...] [--node-binary PATH]

The scenario `guide` follows docs/install/kubernetes.md instead, in three clusters.
Exits with 0, and says so, on a machine that cannot run the cluster.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

import certificates
import continuous_backup
import guide
import production
from harness import (
    CHART_MANUAL,
    CLUSTER,
    IMAGE,
    NODES,
    OLD_IMAGE,
    ROLLOUT,
    UPGRADE,
    Harness,
    Step,
    install_with_deadline,
    wait_for,
)
from rig.repository import ROOT, manual, released_deploy

RESTORE_MANUAL = "docs/operating/restore.md"
RESTORE_REFERENCE = "docs/reference/behaviour/restore.md"
# Limits in seconds: for stopping a cluster, for a hung node to be ready again, and for writes to resume after a machine dies.
STOP_TIMEOUT, HANG_TIMEOUT, FAILOVER_TIMEOUT = 90, 120, 10


def check_duration(what: str, seconds: float, limit: float) -> None:
    print(f"    {what} after {seconds:.0f} s", flush=True)
    assert seconds <= limit, f"the limit is {limit} s"


def install(harness: Harness) -> None:
    harness.shell(manual(CHART_MANUAL, "--create-namespace"))
    harness.start_writer()


def install_release(harness: Harness) -> None:
    (harness.directory / "released").mkdir()
    chart = released_deploy(harness.directory / "released") / "chart"
    harness.shell(install_with_deadline().replace("deploy/chart", str(chart)))
    harness.start_writer()


def upgrade(harness: Harness) -> None:
    """Also clears the bootstrap deadline, which must not restart a pod."""
    harness.shell(f"{UPGRADE} --set image={IMAGE},backup.schedule=@yearly; {ROLLOUT}")
    pods = harness.uids()
    harness.shell(f"{UPGRADE} --set bootstrapUntil=; {ROLLOUT}")
    assert harness.uids() == pods, "an upgrade that does not concern the pods has restarted one"


def rolling_restart(harness: Harness) -> None:
    pods = harness.uids()
    harness.shell(f"kubectl -n synod rollout restart statefulset synod; {ROLLOUT}")
    assert not harness.uids() & pods


def drain(harness: Harness) -> None:
    """A pod that the quorum needs keeps running, for longer than the pods of a stopping cluster wait."""
    machine = harness.pods()["synod-1"]["spec"]["nodeName"]
    harness.shell(f"kubectl drain {machine} --delete-emptydir-data --timeout 5m; kubectl -n synod delete pod synod-2 --wait=false")
    time.sleep(70)
    assert "running" in harness.pods()["synod-2"]["status"]["containerStatuses"][0]["state"], "synod-2 has stopped while synod-1 was down"
    harness.shell(f"kubectl uncordon {machine}")
    harness.wait_until_ready()


def delete_all_pods(harness: Harness) -> None:
    """The pods must restart one at a time."""
    harness.shell(f"kubectl -n synod delete pod {NODES}")
    harness.wait_until_ready()


def machine_of(harness: Harness, pod: str) -> int:
    return int(harness.pods()[pod]["spec"]["nodeName"].removeprefix("machine-"))


def hang(harness: Harness) -> None:
    harness.signal(machine_of(harness, "synod-1"), "^/usr/bin/synod start", "STOP")
    started = time.monotonic()
    wait_for("the hung node is restarted", lambda: harness.pods()["synod-1"]["status"]["containerStatuses"][0]["restartCount"])
    harness.wait_until_ready()
    check_duration("the hung node is ready again", time.monotonic() - started, HANG_TIMEOUT)


def lose_machine(harness: Harness) -> None:
    """The writer is in the zone of machine 1, and writes before Kubernetes has noticed the loss."""
    harness.shell(f"{CLUSTER} power-off 1")
    lost = time.time()
    wait_for("a write without machine 1", lambda: max(harness.acknowledged().values()) > lost + 1)
    resumed = min(second for second in harness.acknowledged().values() if second > lost + 1)
    check_duration("the zone's client writes again", resumed - lost, FAILOVER_TIMEOUT)
    assert " Ready " in harness.shell("kubectl get node machine-1 --no-headers"), "the zone's clients had to wait for Kubernetes"
    harness.shell(f"kubectl wait node machine-1 --for condition=Ready=Unknown --timeout 3m; {CLUSTER} power-on 1")
    harness.shell("kubectl wait node machine-1 --for condition=Ready --timeout 3m")
    harness.wait_until_ready()


def lose_claim(harness: Harness) -> None:
    before = harness.members()["local-1"]["incarnation"]
    commands = manual("docs/operating/replace-node.md", "delete pvc data-synod-1").replace("eu-west-1", "local")
    harness.shell(commands)
    wait_for("local-1 has a new identity", lambda: harness.members()["local-1"]["incarnation"] > before)


def scale(harness: Harness) -> None:
    harness.shell(f"kubectl uncordon machine-{harness.machines}")
    harness.shell(manual(CHART_MANUAL, "mkdir -m 700 certs") + manual(CHART_MANUAL, "--node 4"))
    harness.wait_until_ready(4)
    wait_for("local-3 is a member", lambda: "local-3" in harness.members())
    harness.shell(manual(CHART_MANUAL, "member remove") + f"kubectl cordon machine-{harness.machines}")
    harness.wait_until_ready(3)
    assert len(harness.members()) == 3


def restore(harness: Harness) -> None:
    """The check of the writes after this step reads the restored cluster."""
    harness.pause_writer(True)
    harness.shell(manual("docs/operating/backup.md", "backup-now").replace("ap-northeast-1", "local"))
    harness.shell(manual(RESTORE_MANUAL, "restore.yesterday") + manual(RESTORE_REFERENCE, "restore/job.yaml"))
    keyspaces = harness.shell("kubectl -n synod exec synod-0 -- /usr/bin/synod keyspace list")
    assert "yesterday" in keyspaces and "copy" in keyspaces, keyspaces
    harness.shell(manual(RESTORE_MANUAL, "cluster=restored"))
    assert harness.shell("kubectl -n synod get cronjob synod-backup -o jsonpath={.spec.suspend}") == "false", "backups stay suspended"
    harness.pause_writer(False)


def wait_until_stopped(harness: Harness, command: str) -> None:
    started = time.monotonic()
    harness.shell(command, STOP_TIMEOUT)
    wait_for("all pods have exited", lambda: not harness.pods(), STOP_TIMEOUT)
    check_duration(f"{command.splitlines()[-1]}: done, and no pod is left,", time.monotonic() - started, STOP_TIMEOUT)


def scale_to_zero(harness: Harness) -> None:
    wait_until_stopped(harness, "kubectl -n synod scale statefulset synod --replicas 0")
    harness.shell("kubectl -n synod scale statefulset synod --replicas 3")
    harness.wait_until_ready()


def uninstall(harness: Harness) -> None:
    wait_until_stopped(harness, manual(CHART_MANUAL, "uninstall synod"))


def reinstall(harness: Harness) -> None:
    harness.shell("helm -n synod get values synod -o yaml >values.yaml")
    uninstall(harness)
    harness.shell("helm -n synod install synod deploy/chart -f values.yaml")
    harness.wait_until_ready()


def delete_namespace(harness: Harness) -> None:
    """First as documented for the default grace period, then with a single command for a disposable cluster."""
    wait_until_stopped(harness, manual("docs/reference/kustomize.md", "delete namespace"))
    harness.shell(manual(CHART_MANUAL, "--create-namespace").replace("--create-namespace", "--create-namespace --set terminationGracePeriodSeconds=60"))
    wait_until_stopped(harness, "kubectl delete namespace synod")


# The first step installs the cluster, and the last one removes it.
QUICK: list[Step] = [install, rolling_restart, uninstall]
FULL: list[Step] = [
    install_release, upgrade, rolling_restart, drain, delete_all_pods, hang, lose_machine, lose_claim, scale, restore, scale_to_zero, reinstall,
    delete_namespace,
]
SCENARIOS: dict[str, list[Step]] = production.SCENARIOS | {"certificates": [install, *certificates.STEPS], "drill": [install, *continuous_backup.STEPS]}


def run_steps(harness: Harness, steps: list[Step]) -> None:
    for step in steps:
        started = time.time()
        try:
            step(harness)
            took = time.time() - started
            print(f"{step.__name__}: {took:.0f} s", *([] if step is steps[-1] else [harness.check_writes(started)]), sep="; ", flush=True)
        except (AssertionError, TimeoutError):
            harness.print_state()
            raise


def run_in_one_cluster(directory: Path, arguments: argparse.Namespace) -> None:
    steps = [step for step in FULL if step not in FULL[2:-1] or not arguments.only or step.__name__ in arguments.only]
    if arguments.scenario:
        steps = [*SCENARIOS[arguments.scenario], uninstall]
    images = {IMAGE: arguments.synod} | ({} if arguments.quick else {OLD_IMAGE: arguments.old or arguments.synod})
    shutil.copytree(ROOT / "deploy", directory / "deploy", ignore=shutil.ignore_patterns("target"))
    (directory / "bin").mkdir()
    harness = Harness(directory, 3 if arguments.quick else 4)
    subprocess.run([CLUSTER, "up", str(harness.machines)], check=True)
    for image, binary in reversed(images.items()):
        copy = shutil.copy(binary, directory / "bin/synod")
        subprocess.run([CLUSTER, "image", image, ROOT / "deploy/container/Containerfile", copy], check=True)
    if not arguments.quick:
        # The writer gets a machine of its own.
        harness.shell(f"kubectl cordon machine-{harness.machines}")
    run_steps(harness, QUICK if arguments.quick else steps)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=Path)
    parser.add_argument("--quick", action="store_true", help="only install, rolling restart and uninstall")
    parser.add_argument("--scenario", choices=[*SCENARIOS, "guide"], help="other steps, which README.md describes")
    parser.add_argument("--node-binary", type=Path, help="the binary in the image of `guide`; by default the same")
    parser.add_argument("--old", type=Path, help="the binary before the upgrade; by default the same")
    parser.add_argument("--only", nargs="+", choices=[step.__name__ for step in FULL[2:-1]], help="the steps after the upgrade")
    arguments = parser.parse_args()
    if (check := subprocess.run([CLUSTER, "check"], capture_output=True, text=True)).returncode != 0:
        print(f"LEFT OUT: this machine cannot run Kubernetes: {check.stderr.strip()}", file=sys.stderr)
        return 0
    # Stops the cluster after SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with TemporaryDirectory(prefix="synod-scenario-") as name:
        directory = Path(name)
        os.environ.setdefault("CLUSTER_STATE", f"/var/tmp/{directory.name}")
        try:
            if arguments.scenario == "guide":
                guide.run(directory, arguments.synod, arguments.node_binary or arguments.synod)
            else:
                run_in_one_cluster(directory, arguments)
        finally:
            subprocess.run([CLUSTER, "down"], check=True)
    shutil.rmtree(os.environ["CLUSTER_STATE"])
    return 0


if __name__ == "__main__":
    sys.exit(main())
