#!/usr/bin/env python3
"""Follows the manuals in real Kubernetes clusters on this machine, while clients write.

README.md describes the scenarios. Exits with 0, and says so, on a machine that cannot run the clusters.
"""

import argparse
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import alerts
import certificates
import continuous_backup
import first_month
import first_month_operator
import operator_goals
import operator_grid
import operator_growth
import operator_lifecycle
import operator_recovery
import production
import upgrade
from harness import CHART_MANUAL, CLUSTER, IMAGE, NODES, ROLLOUT, STRANGER, SYNOD, UPGRADE, Harness, wait_for
from operators import OPERATOR_IMAGE, Operators, OperatorStep
from regions import ADDED_REGION, MACHINES, REGIONS, Regions
from rig.repository import ROOT, manual

RESTORE_MANUAL = "docs/operating/restore.md"
# Limits in seconds: for stopping a cluster, for a hung node to be ready again, and for writes to resume after a machine dies.
STOP_TIMEOUT, HANG_TIMEOUT, FAILOVER_TIMEOUT = 90, 120, 10
# The longest scenario takes about an hour on two CPUs.
LIFETIME_SECONDS = 7200


def check_duration(what: str, seconds: float, limit: float) -> None:
    print(f"    {what} after {seconds:.0f} s", flush=True)
    assert seconds <= limit, f"the limit is {limit} s"


def install(harness: Harness) -> None:
    harness.shell(manual(CHART_MANUAL, "--create-namespace") + manual(CHART_MANUAL, "put hello"))
    record = harness.shell("kubectl -n synod get configmap synod-bootstrap -o jsonpath={.data.bootstrapped}")
    assert record.startswith("cluster "), record
    harness.start_writer()
    production.check_administration_is_closed(harness)
    harness.shell(f"{STRANGER} get hello", fails=True)


def rolling_restart(harness: Harness) -> None:
    """Changes a setting, so that the preflight Job runs too."""
    pods = harness.uids()
    harness.upgrade(settings={"log": {"format": "json"}})
    harness.shell(ROLLOUT)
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


def hang(harness: Harness) -> None:
    harness.signal(harness.machine_of("synod-1"), "^/usr/bin/synod start", "STOP")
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


def restore(harness: Harness) -> None:
    """The check of the writes after this step reads the restored cluster."""
    harness.upgrade(backup={"schedule": "@yearly"})
    harness.stop_writer()
    harness.shell(manual("docs/operating/backup.md", "backup-now").replace("ap-northeast-1", "local"))
    harness.shell(manual(RESTORE_MANUAL, "yesterday: default"))
    assert "yesterday" in harness.shell(f"{SYNOD} keyspace list")
    harness.shell(manual(RESTORE_MANUAL, "bootstrapFrom"))
    assert harness.shell("kubectl -n synod get cronjob synod-backup -o jsonpath={.spec.suspend}") == "false", "backups stay suspended"
    harness.start_writer()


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
    uninstall(harness)
    harness.shell(UPGRADE)
    harness.wait_until_ready()


def join_with_document(harness: Harness) -> None:
    """Without self-join, a pod that has lost its disk needs a join document."""
    before = harness.members()["local-1"]["incarnation"]
    harness.upgrade(settings={"self_join": {"role": "none"}})
    harness.shell(f"{ROLLOUT}; kubectl -n synod delete pvc/data-synod-1 pod/synod-1")
    harness.shell(f"{SYNOD} member replace local-1")
    function = manual("docs/reference/behaviour/membership.md", "start_pod_with_document")
    harness.shell(function.replace("us-east-1", "local") + "start_pod_with_document local 1")
    # With its data, it starts without the document.
    harness.shell("kubectl -n synod delete pod synod-1")
    harness.wait_until_ready()
    assert harness.members()["local-1"]["incarnation"] > before


def delete_namespace(harness: Harness) -> None:
    """First as documented for the default grace period, then with a single command for a disposable cluster."""
    wait_until_stopped(harness, manual("docs/reference/kustomize.md", "delete namespace"))
    commands = manual(CHART_MANUAL, "--create-namespace")
    harness.shell(commands.replace("\nEND", "\nterminationGracePeriodSeconds: 60\nEND"))
    wait_until_stopped(harness, "kubectl delete namespace synod")


@dataclass(frozen=True)
class Scenario:
    """Its first step installs Synod."""

    steps: list[Callable[[Any], None]]
    # Returns the argument of the steps, given their directory.
    connect: Callable[[Path], Harness | Regions | Operators]
    machines: int
    regions: list[str]


def in_one_cluster(*steps: Callable[[Harness], None], machines: int = 3) -> Scenario:
    """Where machines fail, a fourth one is reserved for the writer."""
    def connect(directory: Path) -> Harness:
        harness = Harness(directory, machines)
        harness.shell(f"./dev image --push {IMAGE}" + "; kubectl cordon machine-4" * (machines == 4))
        return harness

    return Scenario(list(steps), connect, machines, ["local"])


def in_first_month(steps: list[Callable[[Regions], None]], nodes_per_region: int) -> Scenario:
    return Scenario(steps, partial(Regions, nodes=nodes_per_region), MACHINES, [*REGIONS, ADDED_REGION])


def with_operators(steps: list[OperatorStep], regions: list[str], machines: int = 3) -> Scenario:
    def connect(directory: Path) -> Operators:
        operators = Operators(directory, machines, regions)
        operators.shell(f"./dev image --push {IMAGE}; ./dev image --operator --push {OPERATOR_IMAGE}")
        return operators

    return Scenario(steps, connect, machines, regions)


SCENARIOS = {
    "quick": in_one_cluster(install, rolling_restart, uninstall),
    "faults": in_one_cluster(
        install, alerts.restart_without_alerts, drain, delete_all_pods, hang, lose_machine, restore, scale_to_zero,
        reinstall, join_with_document, delete_namespace, machines=4,
    ),
    "production": in_one_cluster(install, *production.STEPS, uninstall, machines=4),
    "certificates": in_one_cluster(install, *certificates.STEPS, uninstall),
    "drill": in_one_cluster(install, *continuous_backup.STEPS, uninstall),
    "upgrade-helm": in_one_cluster(*upgrade.FROM_HELM, uninstall),
    "upgrade-manifests": in_one_cluster(*upgrade.FROM_MANIFESTS, uninstall),
    "first-month": in_first_month(first_month.STEPS, first_month.NODES_PER_REGION),
    "operator-first-month": in_first_month(first_month_operator.STEPS, first_month_operator.NODES_PER_REGION),
    "operator-lifecycle": with_operators(operator_lifecycle.STEPS, REGIONS),
    "operator-goals": with_operators(operator_goals.STEPS, REGIONS),
    "operator-grid": with_operators(operator_grid.STEPS, REGIONS),
    "operator-growth": with_operators(operator_growth.STEPS, [operator_growth.REGION]),
    "operator-recovery": with_operators(operator_recovery.STEPS, operator_recovery.SITES, machines=2),
}


def run_steps(directory: Path, scenario: Scenario) -> None:
    """Runs in the network of the clusters. Skips the steps that have passed in this directory."""
    subject = scenario.connect(directory)
    for step in scenario.steps:
        started, passed = time.time(), directory / f"{step.__name__}.passed"
        if passed.exists():
            continue
        try:
            summary = subject.run(step, started)
        except (AssertionError, TimeoutError):
            subject.print_state()
            raise
        print(f"{step.__name__}: {time.time() - started:.0f} s; {summary}", flush=True)
        passed.touch()


def prepare_directory(directory: Path, arguments: argparse.Namespace) -> None:
    """Imitates a clone after `./dev install`. Its `./dev image` packages the given binaries, and compiles nothing."""
    for name in ("deploy", "dashboards"):
        shutil.rmtree(directory / name, ignore_errors=True)
        shutil.copytree(ROOT / name, directory / name, ignore=shutil.ignore_patterns("target"))
    (directory / "bin").mkdir(exist_ok=True)
    operator = arguments.scenario.startswith("operator") and arguments.operator_binary
    binaries = {"synod": arguments.synod, "synod-released": arguments.old, "synod-operator": operator}
    for name, binary in binaries.items():
        if binary:
            shutil.copy(binary, directory / "bin" / name)
    (directory / "dev").write_text(f"""#!/bin/sh
        [ "$2" != --operator ] || set -- "$@" --operator-binary bin/synod-operator
        shift
        exec {shlex.quote(str(ROOT / "dev"))} image --binary bin/synod "$@"
    """)
    (directory / "dev").chmod(0o755)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=Path)
    parser.add_argument("--scenario", choices=SCENARIOS, default="first-month")
    parser.add_argument("--quick", action="store_const", dest="scenario", const="quick", help="that scenario")
    parser.add_argument("--operator-binary", type=Path, help="for the operator's scenarios")
    parser.add_argument("--old", type=Path, help="the binary of the last release, for the upgrade")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="keep the clusters, or continue in them")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.scenario.startswith("upgrade") and not arguments.old:
        parser.error(f"{arguments.scenario} needs --old")
    if arguments.scenario.startswith("operator") and not arguments.operator_binary:
        parser.error(f"{arguments.scenario} needs --operator-binary")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    scenario = SCENARIOS[arguments.scenario]
    if arguments.inside:
        run_steps(arguments.inside, scenario)
        return 0
    if (check := subprocess.run([CLUSTER, "check"], capture_output=True, text=True)).returncode != 0:
        print(f"LEFT OUT: this machine cannot run Kubernetes: {check.stderr.strip()}", file=sys.stderr)
        return 0
    # Stops the clusters after SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = Path(arguments.keep or tempfile.mkdtemp(prefix="synod-scenario-", dir="/var/tmp")).resolve()
    os.environ["CLUSTER_STATE"] = str(directory / "kubernetes")
    os.environ.setdefault("CLUSTER_LIFETIME", str(LIFETIME_SECONDS))
    prepare_directory(directory, arguments)
    try:
        if not (directory / "kubernetes").exists():
            subprocess.run([CLUSTER, "up", str(scenario.machines), *scenario.regions], check=True)
        status = subprocess.call([CLUSTER, "run", sys.executable, "-B", *sys.argv, f"--inside={directory}"])
    finally:
        if not arguments.keep:
            subprocess.run([CLUSTER, "down"], check=True)
    if status or arguments.keep:
        print(f"The logs are in {directory}/kubernetes/logs", file=sys.stderr)
    else:
        shutil.rmtree(directory)
    return status


if __name__ == "__main__":
    sys.exit(main())
