#!/usr/bin/env python3
"""Gives Synod and etcd the same fixed Kubernetes work, and prints what it costs them in Markdown.

Each workload gets a new cluster on loopback. CPU time and resident memory are sums over its members, and phases that write include the
background work that they cause. Written bytes are those of the whole device, so use an idle machine. Counts of keys and events are checked.

Examples:
  ./dev trial kube --rounds 3
  ./dev trial kube --only pods-100k,pods-1m,overload --stores synod
  ./dev trial kube --only cas --baseline ~/earlier/synod --perf watched

Exit codes: 0 measured; 1 a workload failed, or Synod exceeded its memory or did not serve a client; 2 wrong arguments.
"""

import argparse
import asyncio
import json
import math
import resource
import shutil
import sys
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

import kube_apiserver
import kube_history
import kube_overload
import kube_scale
import kube_updates
from kube_objects import RANDOM
from kube_report import Report
from kube_run import Measurement, Run
from kube_stores import BASELINE, ETCD, SYNOD, Setup, start_store
from options import add_cluster_options, executable
from rig import peer
from rig.cluster import Failed, run_script


@dataclass(frozen=True)
class Workload:
    work: Callable[[Run], Awaitable[None]]
    setup: Setup = Setup()
    is_default: bool = True


MIN_SCALE = 0.01
REPLICATED = Setup(members=3)
BUDGETED = Setup(memory_budget_mib=kube_scale.BUDGET_MIB, etcd_quota_gib=32)
WORKLOADS = {
    "apiserver": Workload(kube_apiserver.apiserver, REPLICATED),
    "mix": Workload(kube_updates.mix, REPLICATED),
    "cas": Workload(kube_updates.compare_and_swap, REPLICATED),
    "replay": Workload(kube_history.replay),
    "versions": Workload(kube_history.versions),
    "churn": Workload(kube_history.churn),
    "large": Workload(kube_history.large_values),
    "expiry": Workload(kube_history.expiry),
    "agents": Workload(kube_scale.agents),
    "pause": Workload(kube_scale.paused_watcher, is_default=False),
    "revisions": Workload(kube_scale.many_revisions, is_default=False),
    "pods-100k": Workload(kube_scale.few_pods, BUDGETED, is_default=False),
    "pods-1m": Workload(kube_scale.many_pods, BUDGETED, is_default=False),
    "overload": Workload(kube_overload.overload, Setup(cgroup_mib=1024), is_default=False),
}


async def execute(workload: Workload, run: Run) -> None:
    RANDOM.seed(2)
    try:
        await asyncio.wait_for(workload.work(run), run.arguments.timeout)
    except TimeoutError as error:
        raise Failed(f"timed out; the limit is {run.arguments.timeout} s") from error
    finally:
        run.disconnect()


def measure(name: str, store_name: str, arguments: argparse.Namespace) -> tuple[list[Measurement], bool]:
    """Returns the phases that were completed, and whether the workload succeeded."""
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    with start_store(store_name, WORKLOADS[name].setup, arguments) as store:
        run = Run(store_name, store)
        try:
            asyncio.run(execute(WORKLOADS[name], run))
        except (Failed, OSError) as error:
            print(f"{store.logs()}{name} FAILED on {store_name}: {error}", file=sys.stderr)
            return run.measurements, False
        return run.measurements, True


def append_json(path: str, scale: float, measurements: list[Measurement]) -> None:
    with open(path, "a") as file:
        for measurement in measurements:
            # JSON has neither NaN nor infinity, so they become null.
            figures = json.loads(json.dumps(vars(measurement)), parse_constant=lambda _: None)
            print(json.dumps({"scale": scale, **figures}), file=file)


def selection(choices: Collection[str]) -> Callable[[str], list[str]]:
    def select(text: str) -> list[str]:
        names = list(choices) if text == "all" else text.split(",")
        if unknown := [name for name in names if name not in choices]:
            raise argparse.ArgumentTypeError(f"there is no {', '.join(unknown)}; choose from {', '.join(choices)}")
        return names

    return select


def parse() -> argparse.Namespace:
    lines = (f"  {name + ('' if workload.is_default else ' *'):13}{workload.work.__doc__}" for name, workload in WORKLOADS.items())
    epilog = "\n".join(["workloads (those with * take longer, and run only if selected):", *lines])
    defaults = [name for name, workload in WORKLOADS.items() if workload.is_default]
    parser = argparse.ArgumentParser(description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary to measure")
    parser.add_argument("--etcd", type=executable, help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--baseline", type=executable, metavar="SYNOD", help="another build of Synod to compare with")
    parser.add_argument("--only", type=selection(WORKLOADS), default=defaults, help="workloads, separated by commas, or all")
    parser.add_argument("--stores", type=selection([SYNOD, ETCD, BASELINE]), help="some of synod, etcd and baseline, separated by commas")
    parser.add_argument("--scale", type=float, default=1, help="multiplies the sizes of the workloads; phases keep their names")
    parser.add_argument("--rounds", type=int, default=1, help="runs of each workload, with the stores in alternating order")
    parser.add_argument("--overload-seconds", type=int, default=60, help="the duration of the overload [default: %(default)s]")
    parser.add_argument("--timeout", type=int, default=1800, help="seconds for one workload on one store [default: %(default)s]")
    parser.add_argument("--json", metavar="FILE", help="appends every measurement to this file, with the CPU time of all threads")
    parser.add_argument("--perf", metavar="REGEX", help="profiles Synod in the matching phases, into PHASE.perf in the current directory")
    parser.add_argument("--perf-options", default="-F 199 --call-graph dwarf,16384", help="for perf record [default: %(default)s]")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    arguments.stores = arguments.stores or [SYNOD, ETCD, *([BASELINE] if arguments.baseline else [])]
    if not MIN_SCALE <= arguments.scale < math.inf or arguments.rounds < 1:
        parser.error(f"--scale must be at least {MIN_SCALE}, and --rounds at least 1")
    if BASELINE in arguments.stores and not arguments.baseline:
        parser.error("name the binary of the baseline with --baseline")
    if "apiserver" in arguments.only and not shutil.which("kube-apiserver"):
        parser.error("kube-apiserver is not in the path: install it, or select other workloads with --only")
    if ETCD in arguments.stores:
        arguments.etcd = arguments.etcd or peer.find()
    return arguments


def main() -> int:
    arguments = parse()
    report, all_succeeded = Report(arguments.stores), True
    report.begin(arguments.scale)
    for name in arguments.only:
        measurements = []
        for turn in range(arguments.rounds):
            for store in arguments.stores if turn % 2 == 0 else reversed(arguments.stores):
                phases, succeeded = measure(name, store, arguments)
                measurements += phases
                all_succeeded &= succeeded
        report.add(measurements)
        if arguments.json:
            append_json(arguments.json, arguments.scale, measurements)
    report.finish()
    return 0 if all_succeeded else 1


if __name__ == "__main__":
    run_script(main)
