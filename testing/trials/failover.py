#!/usr/bin/env python3
"""Measures how Synod and etcd replace a failed or slow leader, checks Synod's targets, and prints a table in Markdown.

Five members on this machine: two in Virginia, which leads, two in Ireland, one in Tokyo; round trips of 70, 152 and 204 ms. Each has a
network namespace, so ICMP errors are delayed and rate-limited as on a real network. Both systems have their default timeouts. A client of the
leader's neighbour starts a write every 20 ms; a pause is the longest time without an acknowledgement.
A write has failed if it has no acknowledgement when its round ends. Each round's pause and time go to the standard
error; --keep keeps the members' logs.

The system baseline is the build --baseline with majority quorums. It runs in kill, freeze, machine, region, both
outages and all long trials, and has no targets.

The trials kill and freeze also run etcd-tuned, which has the timeouts that etcd's tuning guide recommends for these
round trips: heartbeats every 200 ms, and an election timeout of 2 s.

Short trials, for an idle machine:
  kill              kill -9 of the leader
  kill-busy         the same, while the neighbour's clients put 1,000 times per second
  freeze            SIGSTOP of the leader, whose kernel still responds
  machine           the leader's machine silently drops all packets; 3 s later, it returns with a new process
  region            the same for all of Virginia; the client is in Ireland
  outage            the leader's machine drops all packets for each of --outages, on a new cluster each time
  region-outage     the same for the link of Virginia
  far-successor     kill -9 of the leader, while its neighbour is so reluctant that Ireland takes over
  single-node-home  kill -9 of the leader in Tokyo, which is the home region; the client is in Virginia
  slow-disk         each sync of the leader takes 300 ms longer (needs strace)
  slow-cpu          the leader is stopped for 450 of every 500 ms
  adapt             with `keyspace goal --adapt`, kill -9 of both nodes in Ireland, and of the leader 10 s later

Long trials, of --minutes each:
  load              puts at full speed with compaction, first small and then large
  lossy             puts over links that lose 5 % of the packets from one region to another
  cpu-limit         puts at full speed, while a cgroup limits each member to a tenth of a core
  flapping-link     the preferred leader's machine drops all packets for 0.5 s every 5 to 7 s; failback_delay is 2 s
  flapping-region   the same for the link of Virginia
  flapping          with `keyspace goal --adapt`, a node in Ireland is stopped for 10 of every 20 s

Examples, as root:
  ./dev trial failover                                   the short trials
  ./dev trial failover kill freeze --systems weights,etcd --jobs 2
  ./dev trial failover machine region outage --baseline old/synod --jobs 2
  ./dev trial failover load lossy flapping --jobs 3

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
from functools import partial

import failover_load as load
import failover_losses as losses
import failover_outages as outages
import failover_trials as trials
import network
from failover_metrics import BALLOTS, ELECTIONS, TRANSFERS
from failover_stage import BASELINE, ETCDS, FAILED_WRITES, LONGEST, MEDIAN, Figures
from options import add_cluster_options, among, executable
from results import machine
from rig import peer
from rig.cluster import Failed, run_script

SYSTEMS = ("weights", "majority", BASELINE, *ETCDS)
BEFORE_AND_AFTER = ("majority", BASELINE)
# The seconds by which the pause of a short outage may exceed the baseline's: one heartbeat interval.
OUTAGE_TOLERANCE = 0.1
# A flapping link may cause one election, and the failback after it.
FLAPPING_LIMITS: dict[str, float] = {ELECTIONS: 1, TRANSFERS: 1}


@dataclass(frozen=True)
class Trial:
    run: Callable[[argparse.Namespace, str], Figures]
    systems: tuple[str, ...]
    # The highest value of each figure that meets Synod's target.
    limits: dict[str, float] = field(default_factory=dict)
    is_long: bool = False
    # For some systems, the highest ratio of their median pause to etcd's.
    ratios_to_etcd: dict[str, float] = field(default_factory=dict)


TRIALS = {
    "kill": Trial(
        losses.killed, SYSTEMS, {MEDIAN: 0.5, LONGEST: 0.8}, ratios_to_etcd={"weights": 1 / 3, "majority": 1 / 3}
    ),
    "kill-busy": Trial(losses.killed_under_load, ("weights",), {MEDIAN: 0.8}),
    "freeze": Trial(losses.frozen, SYSTEMS, {LONGEST: 1.5}),
    "machine": Trial(
        losses.machine, ("weights", *BEFORE_AND_AFTER, "etcd"), {LONGEST: 0.8}, ratios_to_etcd={"majority": 1 / 3}
    ),
    "region": Trial(losses.region, (*BEFORE_AND_AFTER, "etcd"), ratios_to_etcd={"majority": 0.6}),
    "outage": Trial(partial(outages.sweep, outages.machine), BEFORE_AND_AFTER),
    "region-outage": Trial(partial(outages.sweep, outages.region), BEFORE_AND_AFTER),
    "far-successor": Trial(losses.far_successor, ("majority",), {MEDIAN: 0.8}),
    "single-node-home": Trial(losses.single_node_home, ("majority",), {MEDIAN: 1.5}),
    "slow-disk": Trial(trials.slow_disk, ("weights", "etcd"), {"new leader after, s": 10}),
    "slow-cpu": Trial(trials.slow_cpu, ("weights", "etcd"), {"new leader after, s": 10}),
    "adapt": Trial(trials.region_then_leader, ("weights",), {LONGEST: 2}),
    "load": Trial(load.full_load, ("weights", *BEFORE_AND_AFTER), {BALLOTS: 0}, is_long=True),
    "lossy": Trial(load.lossy_links, BEFORE_AND_AFTER, {BALLOTS: 0}, is_long=True),
    "cpu-limit": Trial(load.cpu_limit, BEFORE_AND_AFTER, {ELECTIONS: 0}, is_long=True),
    "flapping-link": Trial(partial(outages.flapping, outages.machine), BEFORE_AND_AFTER, FLAPPING_LIMITS, is_long=True),
    "flapping-region": Trial(
        partial(outages.flapping, outages.region), BEFORE_AND_AFTER, FLAPPING_LIMITS, is_long=True
    ),
    "flapping": Trial(trials.flapping, ("weights", BASELINE), {"configuration changes": 2}, is_long=True),
}


def run_isolated(arguments: argparse.Namespace, name: str, system: str) -> Figures | None:
    """Runs a trial in namespaces of its own, which a process can do only once. Returns nothing if the trial fails."""
    path = os.path.join(arguments.dir, f"{name}-{system}.json")
    arguments.label = f"{name}, {system}"

    def work() -> int:
        try:
            figures = TRIALS[name].run(arguments, system)
        except (Failed, OSError, subprocess.TimeoutExpired) as error:
            print(f"failover: {arguments.label}: {error}", file=sys.stderr)
            return 1
        print(f"{arguments.label}: {describe(figures)}", file=sys.stderr)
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


def missed_targets(
    name: str, system: str, figures: Figures, etcd: Figures | None, baseline: Figures | None
) -> list[str]:
    """The targets that Synod misses with these figures. A comparison needs the figures of the other system."""
    trial = TRIALS[name]
    missed = [f"{figure} at most {limit:g}" for figure, limit in trial.limits.items() if figures[figure] > limit]
    if etcd and (ratio := trial.ratios_to_etcd.get(system)) and figures[MEDIAN] > ratio * etcd[MEDIAN]:
        missed.append(f"a median of at most {ratio:.2g} of etcd's")
    if name == "kill" and figures[losses.WINS] < figures["rounds"]:
        missed.append("the neighbour always wins")
    if name in ("outage", "region-outage") and baseline:
        for figure, before in baseline.items():
            if figure.endswith(outages.PAUSE) and figures[figure] > before + OUTAGE_TOLERANCE:
                missed.append(f"{figure} at most {OUTAGE_TOLERANCE:g} above the baseline's")
            if figure.endswith(FAILED_WRITES) and figures[figure] > before:
                missed.append(f"{figure} at most the baseline's")
    if name in ("flapping-link", "flapping-region") and 2 * figures[outages.LEADER_OUTAGES] <= figures["outages"]:
        missed.append("the preferred node leads before more than half of the outages")
    return missed


def report(results: dict[tuple[str, str], Figures | None]) -> int:
    print(f"{machine()}\n\n| trial | system | figures | targets |\n|---|---|---|---|")
    code = 0
    for (name, system), figures in results.items():
        etcd, baseline = results.get((name, "etcd")), results.get((name, BASELINE))
        is_compared = etcd if TRIALS[name].ratios_to_etcd else baseline
        if figures is None:
            verdict, code = "FAILED", 1
        elif system in (*ETCDS, BASELINE):
            verdict = ""
        elif missed := missed_targets(name, system, figures, etcd, baseline):
            verdict, code = "MISSED: " + "; ".join(missed), 1
        else:
            verdict = "met" if TRIALS[name].limits or is_compared else "not compared"
        print(f"| {name} | {system} | {describe(figures or {})} | {verdict} |")
    return code


def lengths(text: str) -> list[float]:
    seconds = [float(word) for word in text.split(",")]
    if not all(0 < length <= 60 for length in seconds):
        raise argparse.ArgumentTypeError("each length must be above 0 and at most 60 seconds")
    return seconds


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trials", nargs="*", metavar="TRIAL", help="[default: the short ones]")
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="[default: %(default)s]")
    parser.add_argument("--baseline", type=executable, help="an earlier build of Synod, to compare with")
    parser.add_argument("--etcd", type=executable, help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--systems", type=among(*SYSTEMS), help=f"[default: {','.join(SYSTEMS)}]")
    parser.add_argument("--kills", type=int, default=20, help="rounds of kill, machine, region [default: %(default)s]")
    parser.add_argument("--rounds", type=int, default=5, help="rounds of the other trials that measure a pause [default: %(default)s]")
    parser.add_argument(
        "--outages",
        type=lengths,
        default="0.1,0.2,0.3,0.4,0.5,0.8",
        metavar="SECONDS,...",
        help="the lengths of short outages; repeat one for more rounds [default: %(default)s]",
    )
    parser.add_argument("--keyspaces", type=int, default=0, help="idle keyspaces in both outages [default: none]")
    parser.add_argument("--minutes", type=float, default=10, help="[default: %(default)g]")
    parser.add_argument("--jobs", type=int, default=1, help="clusters that run at the same time [default: %(default)s]")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    short = [name for name, trial in TRIALS.items() if not trial.is_long]
    names = arguments.trials or short
    if unknown := [name for name in names if name not in TRIALS]:
        parser.error(f"there is no trial {', '.join(unknown)}; there are {', '.join(TRIALS)}")
    if BASELINE in (arguments.systems or ()) and not arguments.baseline:
        parser.error("the system baseline needs --baseline")
    systems = arguments.systems or [system for system in SYSTEMS if system != BASELINE or arguments.baseline]
    arguments.runs = [(name, system) for name in dict.fromkeys(names) for system in TRIALS[name].systems if system in systems]
    if not arguments.runs:
        parser.error("none of these trials runs on these --systems")
    if min(arguments.kills, arguments.rounds, arguments.minutes, arguments.jobs) <= 0:
        parser.error("--kills, --rounds, --minutes and --jobs must be above 0")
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
