#!/usr/bin/env python3
"""Follows docs/operating/operator.md in real Kubernetes clusters on this machine, while clients write. No acknowledged write may be lost.

deploy/test/kubernetes/README.md describes the clusters and what they require. Exits with 0, and says so, on a machine that cannot run them.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from growth_steps import ONE_CLUSTER
from recovery_steps import TWO_SITES
from rig.repository import ROOT
from steps import SCENARIOS
from world import NEW, OLD, OPERATOR, RIG, THREE_REGIONS, Layout, World

# The slower scenario takes about half an hour on two CPUs.
LIFETIME_SECONDS = 7200


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=Path)
    parser.add_argument("--operator", required=True, type=Path)
    parser.add_argument("--old", type=Path, help="the binary before the upgrade, such as a released one; by default the same")
    parser.add_argument("--scenario", choices=SCENARIOS, help="run only this scenario")
    steps = sorted({step.__name__ for scenario in SCENARIOS.values() for step in scenario[1:]})
    parser.add_argument("--only", nargs="+", choices=steps, help="the steps after the installation")
    parser.add_argument("--keep", action="store_true", help="keep the logs after a success too")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    return parser.parse_args()


def layout_of(scenario: str) -> Layout:
    return {"recovery": TWO_SITES, "growth": ONE_CLUSTER}.get(scenario, THREE_REGIONS)


def images_of(scenario: str, arguments: argparse.Namespace) -> dict[str, Path]:
    """The binary for each image of the nodes. The current one is last."""
    if scenario in ("recovery", "growth"):
        return {OLD: arguments.synod}
    return {OLD: arguments.old or arguments.synod, NEW: arguments.synod}


def run_steps(arguments: argparse.Namespace) -> None:
    """Runs in the network namespace of the clusters."""
    first, *others = SCENARIOS[arguments.scenario]
    world = World(arguments.inside, layout_of(arguments.scenario))
    binary = next(iter(images_of(arguments.scenario, arguments).values()))
    world.needs_deadline = subprocess.run([binary, "bootstrap", "--help"], capture_output=True).returncode != 0
    for step in [first, *(step for step in others if not arguments.only or step.__name__ in arguments.only)]:
        world.run_step(step)


def start_clusters(arguments: argparse.Namespace, scenario: str, directory: Path) -> None:
    """Also leaves the current `synod` in `directory`/bin, for the manual's commands."""
    layout = layout_of(scenario)
    subprocess.run([RIG, "up", str(layout.machines), *layout.regions], check=True)
    (directory / "bin").mkdir()
    synod = directory / "bin/synod"
    for image, binary in images_of(scenario, arguments).items():
        shutil.copy(binary, synod)
        subprocess.run([RIG, "image", image, ROOT / "deploy/container/Containerfile", synod], check=True)
    operator = shutil.copy(arguments.operator, directory / "bin/synod-operator")
    subprocess.run([RIG, "image", OPERATOR, ROOT / "deploy/operator/Containerfile", operator, synod], check=True)


def run_scenario(arguments: argparse.Namespace, scenario: str) -> bool:
    directory = Path(tempfile.mkdtemp(prefix=f"synod-{scenario}-", dir="/var/tmp"))
    os.environ.update(CLUSTER_STATE=str(directory / "kubernetes"), CLUSTER_LIFETIME=str(LIFETIME_SECONDS))
    try:
        start_clusters(arguments, scenario, directory)
        inside: list[str | Path] = [RIG, "run", sys.executable, "-B", *sys.argv, f"--scenario={scenario}", f"--inside={directory}"]
        passed = subprocess.run(inside, check=False).returncode == 0
    finally:
        subprocess.run([RIG, "down"], check=True)
    if passed and not arguments.keep:
        shutil.rmtree(directory)
    else:
        print(f"The logs of {scenario} are in {directory}", file=sys.stderr)
    return passed


def main() -> int:
    arguments = parse_arguments()
    if arguments.inside:
        run_steps(arguments)
        return 0
    if (check := subprocess.run([RIG, "check"], capture_output=True, text=True)).returncode != 0:
        print(f"LEFT OUT: this machine cannot run Kubernetes: {check.stderr.strip()}", file=sys.stderr)
        return 0
    # Stops the clusters after SIGTERM too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results = [run_scenario(arguments, scenario) for scenario in ([arguments.scenario] if arguments.scenario else SCENARIOS)]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
