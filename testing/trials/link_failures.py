#!/usr/bin/env python3
"""Measures how Synod and etcd serve each region while a link between regions is down, checks Synod's targets, and prints a table in Markdown.

Five members with majority quorums on this machine: two in Virginia (us), which leads, two in Ireland (eu), one in Tokyo (ap); round trips
of 70, 152 and 204 ms. Both systems have their default timeouts. In each region, a client of one member starts a write and a linearizable
read every 50 ms, watches its key, and renews a lease of 5 s. Each trial has a fresh cluster, and heals the link 10 s after its last fault.

Trials:
  us-eu, us-ap, eu-ap     the link drops all packets
  us-to-eu, eu-to-us, …   it drops those in one direction; there are six such trials
  forwarder-dies          4 s after us-ap, kill -9 of the node in Ireland that forwards for the leader
  node-starts             the node in Tokyo is down, and starts 4 s after us-ap

Synod's targets, in every region:
  - Writes and reads work again within 3 s of the last fault, without a later pause of more than 0.5 s.
  - Their median latency is at most 1.2 times the prediction: a round trip to the leader, and one from there to a majority, with detours.
  - The watch and the lease survive.
  - From healing until the direct paths are in use, no two responses are more than 0.3 s apart.

Examples, as root:
  ./dev trial link-failures                                all trials
  ./dev trial link-failures us-ap forwarder-dies --systems synod

Exit codes: 0 all targets are met; 1 a target is missed, or a trial failed; 2 wrong arguments, or something is missing on this machine.
"""

import argparse
import json
import math
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict

import link_trials
import network
from link_trials import TRIALS, Result
from options import add_cluster_options, among, require_executable
from results import machine
from rig import peer
from rig.cluster import Failed, run_script

SYSTEMS = ("synod", "etcd")
MAX_RECOVERY_SECONDS = 3
MAX_LATENCY_RATIO = 1.2
MAX_HEALING_PAUSE_SECONDS = 0.3
COLUMNS = (
    "trial", "system", "client", "leader", "write / read again after, s", "longest pause, s", "before, ms", "during, ms",
    "predicted, ms", "watch", "lease", "pause at healing, s", "targets",
)


def run_isolated(arguments: argparse.Namespace, name: str, system: str) -> list[Result]:
    """Runs a trial in namespaces of its own, which a process can do only once. Returns nothing if the trial fails."""
    path = os.path.join(arguments.dir, f"{name}-{system}.json")

    def work() -> int:
        try:
            results = link_trials.run(arguments, TRIALS[name], system)
        except (Failed, OSError, subprocess.TimeoutExpired) as error:
            print(f"link_failures: {name}, {system}: {error}", file=sys.stderr)
            return 1
        with open(path, "w") as file:
            json.dump([asdict(result) for result in results], file)
        return 0

    if network.isolated(work) != 0:
        return []
    with open(path) as file:
        return [Result(**fields) for fields in json.load(file)]


def missed_targets(result: Result) -> list[str]:
    targets = {
        "recovery": max(result.recovery_seconds) <= MAX_RECOVERY_SECONDS,
        "latency": max(result.during_ms) <= MAX_LATENCY_RATIO * result.predicted_ms,
        "watch": result.has_watch is not False,
        "lease": result.has_lease is not False,
        "healing": result.healing_pause_seconds <= MAX_HEALING_PAUSE_SECONDS,
    }
    return [target for target, is_met in targets.items() if not is_met]


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def report(name: str, system: str, results: list[Result]) -> bool:
    """Prints the rows of a trial, and returns whether it has passed."""

    def pair(values: list[float], digits: int, missing: str = "-") -> str:
        return " / ".join(missing if math.isinf(value) else f"{value:.{digits}f}" for value in values)

    if not results:
        print_row(name, system, *[""] * (len(COLUMNS) - 3), "FAILED")
        return False
    survival, has_targets = {True: "kept", False: "lost", None: "-"}, system == "synod"
    for result in results:
        missed = missed_targets(result)
        verdict = f"MISSED: {', '.join(missed)}" if missed else "met"
        print_row(
            name, system, result.region, result.leader, pair(result.recovery_seconds, 2, "never"), pair(result.pause_seconds, 2),
            pair(result.before_ms, 0), pair(result.during_ms, 0), f"{result.predicted_ms:.0f}" if has_targets else "",
            survival[result.has_watch], survival[result.has_lease], f"{result.healing_pause_seconds:.2f}", verdict if has_targets else "",
        )
    return not has_targets or not any(map(missed_targets, results))


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trials", nargs="*", metavar="TRIAL", help="[default: all]")
    parser.add_argument("--synod", default="target/release/synod", help="[default: %(default)s]")
    parser.add_argument("--etcd", help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--systems", type=among(*SYSTEMS), default=list(SYSTEMS), help=f"[default: {','.join(SYSTEMS)}]")
    parser.add_argument("--jobs", type=int, default=1, help="clusters that run at the same time [default: %(default)s]")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.trials if name not in TRIALS]:
        parser.error(f"there is no trial {', '.join(unknown)}; there are {', '.join(TRIALS)}")
    if arguments.jobs <= 0:
        parser.error("--jobs must be above 0")
    if lack := network.missing():
        parser.error(lack)
    if "etcd" in arguments.systems:
        arguments.etcd = arguments.etcd or peer.find()
    for option in arguments.systems:
        setattr(arguments, option, require_executable(parser, option, getattr(arguments, option)))
    return arguments


def main() -> int:
    arguments = parse()
    arguments.dir = tempfile.mkdtemp(prefix="link-failures-", dir=os.path.abspath(arguments.dir))
    pool = ProcessPoolExecutor(arguments.jobs, max_tasks_per_child=1)
    try:
        runs = dict.fromkeys((name, system) for name in arguments.trials or TRIALS for system in arguments.systems)
        futures = {run: pool.submit(run_isolated, arguments, *run) for run in runs}
        print(f"{machine()}\n")
        print_row(*COLUMNS)
        print_row(*["---"] * len(COLUMNS))
        passed = [report(*run, future.result()) for run, future in futures.items()]
        return 0 if all(passed) else 1
    finally:
        pool.shutdown(cancel_futures=True)
        if not arguments.keep:
            shutil.rmtree(arguments.dir)


if __name__ == "__main__":
    run_script(main)
