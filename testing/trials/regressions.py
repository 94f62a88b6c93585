#!/usr/bin/env python3
"""Compares a build with the last release, prints a table in Markdown, and fails if a cell stays over 25 % worse.

The parts are the loads of figures.py, the default workloads of kube.py, and the scenarios of feature_costs.py. Use an
idle machine, and two binaries that were built in the same way. docs/reference/performance.md describes the method, and
how the changelog accepts a regression.

Examples:
  ./dev trial regressions --baseline /usr/bin/synod
  ./dev trial regressions --baseline /usr/bin/synod --only kube/replay,figures

Exit codes: 0 every cell has passed or is accepted; 1 one is worse, has no baseline, or has failed; 2 wrong arguments.
"""

import argparse
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial

import feature_costs
import figures
import kube
from feature_costs_run import Cost
from kube_report import cpu_microseconds, print_header, print_row, ratio
from kube_run import RESOLUTION_CPU_SECONDS
from kube_stores import BASELINE, SYNOD
from options import add_cluster_options, among, executable, positive
from regressions_verdicts import Comparison, Sample, Samples, Verdict, accepted_cells, compare, stops_release
from results import machine, measured_cell
from rig.cluster import Failed, run_script
from rig.repository import ROOT

LATENCY_RESOLUTION_MS = 1
# For a feature that can be repeated. A change by a quarter must exceed the resolution of three members.
CELL_CPU_SECONDS = 0.4


def measure_load(name: str, store: str, arguments: argparse.Namespace) -> Samples:
    samples = {}
    for (table, label), value in figures.throughput(figures.LOADS[name], store, arguments).items():
        is_rate = table == figures.THROUGHPUT
        samples[f"{label}, {table}"] = Sample(value, 0 if is_rate else LATENCY_RESOLUTION_MS, is_rate)
    return samples


def measure_workload(name: str, store: str, arguments: argparse.Namespace) -> Samples:
    phases, succeeded = kube.measure(name, store, arguments)
    if not succeeded:
        raise Failed("the workload did not finish")
    microseconds = RESOLUTION_CPU_SECONDS * kube.WORKLOADS[name].setup.members * 1e6
    return {phase.phase: Sample(cpu_microseconds(phase), microseconds / phase.operations) for phase in phases}


def measure_scenario(name: str, store: str, arguments: argparse.Namespace) -> Samples:
    scenario = feature_costs.SCENARIOS[name]
    size = scenario.limit(round(scenario.size * arguments.scale))
    costs: dict[str, Cost] = {}
    feature_costs.measure_store(scenario, size, store, costs, arguments)
    return {label: Sample(cost.value, cost.resolution) for label, cost in costs.items()}


# The table of CPU time in figures.py selects phases of kube.py, so it needs no part of its own.
PARTS: dict[str, Callable[[str, argparse.Namespace], Samples]] = {
    **{f"figures/{name}": partial(measure_load, name) for name in figures.LOADS},
    **{f"kube/{name}": partial(measure_workload, name) for name, each in kube.WORKLOADS.items() if each.is_default},
    **{f"features/{name}": partial(measure_scenario, name) for name in feature_costs.SCENARIOS},
}
GROUPS = list(dict.fromkeys(part.partition("/")[0] for part in PARTS))


def measure(arguments: argparse.Namespace, part: str, is_baseline: bool) -> Samples | None:
    store, begun = BASELINE if is_baseline else SYNOD, time.monotonic()
    try:
        samples = PARTS[part](store, arguments)
    except (Failed, OSError, subprocess.TimeoutExpired) as error:
        print(f"  {part} FAILED on {store}: {error}", file=sys.stderr)
        return None
    print(f"  {part}, {store}: {time.monotonic() - begun:.0f} s", file=sys.stderr)
    return samples


def print_cells(cells: dict[str, Comparison]) -> None:
    for name, each in cells.items():
        medians = [statistics.median(values) for values in (each.new, each.baseline) if values]
        columns = (measured_cell(tuple(values)) for values in (each.new, each.baseline))
        quotient = ratio(*medians) if len(medians) == 2 else "–"
        print_row(name, *columns, quotient, str(len(each.new)), str(each.verdict))


def version(binary: str) -> str:
    words = subprocess.run([binary, "--version"], capture_output=True, text=True).stdout.split()
    if len(words) < 2:
        raise Failed(f"{binary} --version prints no version")
    return words[1]


def parse() -> argparse.Namespace:
    epilog = "\n  ".join(["parts:", *PARTS])
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--synod", type=executable, default="target/release/synod", help="the new binary [default: %(default)s]")
    add("--baseline", type=executable, required=True, metavar="SYNOD", help="the binary of the last release")
    add("--only", type=among(*GROUPS, *PARTS), default=GROUPS, help=f"parts, or some of {','.join(GROUPS)}")
    add("--rounds", type=positive(int), default=5, help="in which a cell must be worse to fail [default: %(default)s]")
    add("--scale", type=positive(float), default=1, help="multiplies sizes and durations, to try the script")
    add("--timeout", type=positive(float), default=1800, help="seconds for one run of a part [default: %(default)s]")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()

    arguments.parts = [part for part in PARTS if {part, part.partition("/")[0]} & set(arguments.only)]
    if arguments.scale < kube.MIN_SCALE:
        parser.error(f"--scale must be at least {kube.MIN_SCALE}")
    if "kube/apiserver" in arguments.parts and not shutil.which("kube-apiserver"):
        parser.error("kube-apiserver is not in the path: install it, or select other parts with --only")
    arguments.duration = max(1, round(figures.DURATION_SECONDS * arguments.scale))
    arguments.cpu_seconds = CELL_CPU_SECONDS * arguments.scale
    arguments.perf = None
    return arguments


def main() -> int:
    arguments = parse()
    accepted = accepted_cells((ROOT / "CHANGELOG.md").read_text(), version(arguments.baseline))
    columns = ("cell", "new", "baseline", "new / baseline", "rounds", "verdict")
    print(machine())
    print_header("CPU µs per operation, unless the cell names its unit. Medians, with their range:", *columns)

    cells: dict[str, Comparison] = {}
    for part in arguments.parts:
        compared = compare(part, partial(measure, arguments), accepted, arguments.rounds)
        print_cells(compared)
        cells |= compared

    if notable := {name: each for name, each in cells.items() if each.verdict != Verdict.PASSED}:
        print_header("These have not passed:", *columns)
        print_cells(notable)
    failures = sum(map(stops_release, cells.values()))
    print(f"\n{failures} of {len(cells)} cells stop the release.")
    return 1 if failures else 0


if __name__ == "__main__":
    run_script(main)
