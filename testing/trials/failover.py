#!/usr/bin/env python3
"""Measures how Synod and etcd replace a failed or slow leader, checks Synod's targets, and prints a table in Markdown.

Five members on this machine: two in Virginia, which leads, two in Ireland, one in Tokyo; round trips of 70, 152 and 204 ms. Each has a
network namespace, so ICMP errors are delayed and rate-limited as on a real network. Both systems have their default timeouts. A client of the
leader's neighbour starts a write every 20 ms; a pause is the longest time without an acknowledgement.

The trials kill and freeze also run etcd-tuned, which has the timeouts that etcd's tuning guide recommends for these
round trips: heartbeats every 200 ms, and an election timeout of 2 s.

Short trials, for an idle machine:
  kill              kill -9 of the leader
  kill-busy         the same, while the neighbour's clients put 1,000 times per second
  freeze            SIGSTOP of the leader, which is like the loss of its machine
  far-successor     kill -9 of the leader, while its neighbour is so reluctant that Ireland takes over
  single-node-home  kill -9 of the leader in Tokyo, which is the home region; the client is in Virginia
  slow-disk         each sync of the leader takes 300 ms longer (needs strace)
  slow-cpu          the leader is stopped for 450 of every 500 ms
  adapt             with `keyspace goal --adapt`, kill -9 of both nodes in Ireland, and of the leader 10 s later
  throughput        puts over links that lose 0.5 % on each hop, compared with the build --baseline

Long trials, of --minutes each:
  load              puts at full speed with compaction, first small and then large
  lossy             puts over links that lose 2 % on each hop
  flapping          with `keyspace goal --adapt`, a node in Ireland is stopped for 10 of every 20 s

Examples, as root:
  ./dev trial failover                                   the short trials
  ./dev trial failover kill freeze --systems weights,etcd --jobs 2
  ./dev trial failover load lossy flapping --jobs 3
  ./dev trial failover throughput --baseline old/synod

Exit codes: 0 all targets are met; 1 a target is missed, or a trial failed; 2 wrong arguments, or something is missing on this machine.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field

import failover_trials as trials
import network
from failover_stage import ETCDS
from failover_trials import Figures
from options import add_cluster_options, among, executable
from results import machine
from rig import peer
from rig.cluster import Failed, run_script

SYSTEMS = ("weights", "majority", *ETCDS)
MEDIAN, LONGEST, WINS = "median pause, s", "longest pause, s", "won by the client's node"
# The share by which throughput may be below the baseline's, to allow for noise.
THROUGHPUT_TOLERANCE = 0.05


@dataclass(frozen=True)
class Trial:
    run: Callable[[argparse.Namespace, str], Figures]
    systems: tuple[str, ...]
    # The highest value of each figure that meets Synod's target.
    limits: dict[str, float] = field(default_factory=dict)
    is_long: bool = False


TRIALS = {
    "kill": Trial(trials.killed, SYSTEMS, {MEDIAN: 0.5, LONGEST: 0.8}),
    "kill-busy": Trial(trials.killed_under_load, ("weights",), {MEDIAN: 0.8}),
    "freeze": Trial(trials.frozen, SYSTEMS, {LONGEST: 1.5}),
    "far-successor": Trial(trials.far_successor, ("majority",), {MEDIAN: 0.8}),
    "single-node-home": Trial(trials.single_node_home, ("majority",), {MEDIAN: 1.5}),
    "slow-disk": Trial(trials.slow_disk, ("weights", "etcd"), {"new leader after, s": 10}),
    "slow-cpu": Trial(trials.slow_cpu, ("weights", "etcd"), {"new leader after, s": 10}),
    "adapt": Trial(trials.region_then_leader, ("weights",), {LONGEST: 2}),
    "throughput": Trial(trials.throughput, ("majority",)),
    "load": Trial(trials.full_load, ("weights",), {"elections and transfers": 0}, is_long=True),
    "lossy": Trial(trials.lossy_links, ("majority",), {"elections and transfers": 0}, is_long=True),
    "flapping": Trial(trials.flapping, ("weights",), {"configuration changes": 2}, is_long=True),
}


def run_isolated(arguments: argparse.Namespace, name: str, system: str) -> Figures | None:
    """Runs a trial in namespaces of its own, which a process can do only once. Returns nothing if the trial fails."""
    path = os.path.join(arguments.dir, f"{name}-{system}.json")

    def work() -> int:
        try:
            figures = TRIALS[name].run(arguments, system)
        except (Failed, OSError, subprocess.TimeoutExpired) as error:
            print(f"failover: {name}, {system}: {error}", file=sys.stderr)
            return 1
        print(f"{name}, {system}: {describe(figures)}", file=sys.stderr)
        with open(path, "w") as file:
            json.dump(figures, file)
        return 0

    if network.isolated(work) != 0:
        return None
    with open(path) as file:
        figures: Figures = json.load(file)
    return figures


def describe(figures: Figures) -> str:
    return "; ".join(f"{name}: {round(value, 2):,.10g}".replace(": inf", ": never") for name, value in figures.items())


def missed_targets(name: str, figures: Figures, etcd: Figures | None) -> list[str]:
    """The targets that Synod misses with these figures."""
    missed = [f"{figure} at most {limit:g}" for figure, limit in TRIALS[name].limits.items() if figures[figure] > limit]
    if name == "kill" and figures[WINS] < figures["rounds"]:
        missed.append("the neighbour always wins")
    if name == "kill" and etcd and 3 * figures[MEDIAN] > etcd[MEDIAN]:
        missed.append("a median of at most a third of etcd's")
    if name == "throughput" and figures["ratio"] < 1 - THROUGHPUT_TOLERANCE:
        missed.append("no lower than the baseline")
    return missed


def report(results: dict[tuple[str, str], Figures | None]) -> int:
    print(f"{machine()}\n\n| trial | system | figures | targets |\n|---|---|---|---|")
    code = 0
    for (name, system), figures in results.items():
        if figures is None:
            verdict, code = "FAILED", 1
        elif system in ETCDS:
            verdict = ""
        elif missed := missed_targets(name, figures, results.get((name, "etcd"))):
            verdict, code = "MISSED: " + "; ".join(missed), 1
        else:
            verdict = "met"
        print(f"| {name} | {system} | {describe(figures or {})} | {verdict} |")
    return code


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trials", nargs="*", metavar="TRIAL", help="[default: the short ones; throughput only with --baseline]")
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="[default: %(default)s]")
    parser.add_argument("--baseline", type=executable, help="an earlier build of Synod, for the trial throughput")
    parser.add_argument("--etcd", type=executable, help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--systems", type=among(*SYSTEMS), default=list(SYSTEMS), help=f"[default: {','.join(SYSTEMS)}]")
    parser.add_argument("--kills", type=int, default=20, help="rounds of the trial kill [default: %(default)s]")
    parser.add_argument("--rounds", type=int, default=5, help="rounds of the other trials that measure a pause [default: %(default)s]")
    parser.add_argument("--minutes", type=float, default=10, help="[default: %(default)g]")
    parser.add_argument("--jobs", type=int, default=1, help="clusters that run at the same time [default: %(default)s]")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    short = [name for name, trial in TRIALS.items() if not trial.is_long and (name != "throughput" or arguments.baseline)]
    names = arguments.trials or short
    if unknown := [name for name in names if name not in TRIALS]:
        parser.error(f"there is no trial {', '.join(unknown)}; there are {', '.join(TRIALS)}")
    arguments.runs = [(name, system) for name in dict.fromkeys(names) for system in TRIALS[name].systems if system in arguments.systems]
    if not arguments.runs:
        parser.error("none of these trials runs on these --systems")
    if min(arguments.kills, arguments.rounds, arguments.minutes, arguments.jobs) <= 0:
        parser.error("--kills, --rounds, --minutes and --jobs must be above 0")
    if "throughput" in names and not arguments.baseline:
        parser.error("the trial throughput needs --baseline")
    if "slow-disk" in names and not shutil.which("strace"):
        parser.error("the trial slow-disk needs strace: apt-get install strace")
    if lack := network.missing():
        parser.error(lack)
    if any(system in ETCDS for _, system in arguments.runs):
        arguments.etcd = arguments.etcd or os.path.abspath(peer.find())
    return arguments


def main() -> int:
    arguments = parse()
    arguments.dir = tempfile.mkdtemp(prefix="failover-", dir=os.path.abspath(arguments.dir))
    pool = ProcessPoolExecutor(arguments.jobs, max_tasks_per_child=1)
    try:
        futures = {(name, system): pool.submit(run_isolated, arguments, name, system) for name, system in arguments.runs}
        return report({run: future.result() for run, future in futures.items()})
    finally:
        pool.shutdown(cancel_futures=True)
        if not arguments.keep:
            shutil.rmtree(arguments.dir)


if __name__ == "__main__":
    run_script(main)
