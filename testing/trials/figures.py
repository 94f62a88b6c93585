#!/usr/bin/env python3
"""Measures the headline tables of docs/reference/performance.md: this build beside etcd and other builds.

Each workload runs on a new cluster on loopback, once per store and round, and the order of the stores rotates. A cell is the median of
the rounds with their range. A ratio is computed within each round. The load generator is always that of this build.

Examples:
  ./dev figures
  ./dev figures --only puts --rounds 3 --baseline /usr/bin/synod
  ./dev figures --synod shipped/synod --baseline 'dev install=target/release/synod' --baseline dist=target/dist/synod

Exit codes: 0 measured; 1 a cluster or a request failed; 2 wrong arguments.
"""

import argparse
import operator
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Any

import kube
from kube_report import cpu_microseconds, print_header, print_row
from kube_stores import BASELINE, ETCD, SYNOD, start_store
from options import add_cluster_options, among, executable
from results import machine
from rig import generator, peer
from rig.cluster import Cluster, Failed, run_script
from rig.formatting import median_and_range, number

SUBJECT = "Synod"
DURATION_SECONDS = 4
PREFILL = " --prefill"
# A measurement starts when the members have been idle for this long.
IDLE_SECONDS = 0.4
THROUGHPUT, LATENCY, CPU_TIME = "requests per second", "p99 latency, ms", "CPU ms per operation"

# By table and row.
Figures = dict[tuple[str, str], float]


@dataclass(frozen=True)
class Contender:
    """A store in the comparison."""

    title: str
    # ETCD, SYNOD or BASELINE.
    kind: str
    # Only for a baseline.
    binary: str | None = None


@dataclass(frozen=True)
class Load:
    """One run of `synod bench`."""

    label: str
    words: str
    # The only member to connect to, counted from the leader.
    member: int | None = None


def run_load(load: Load, cluster: Cluster, arguments: argparse.Namespace) -> Figures:
    members = range(cluster.members) if load.member is None else [(cluster.leader() + load.member) % cluster.members]

    def run(words: str) -> dict[str, Any]:
        report = generator.report(cluster, generator.begin_at(arguments.synod, list(map(cluster.url, members)), words.split()))
        if any(report["errors"].values()):
            raise Failed(f"{load.label}: requests to {cluster.name} failed: {report['errors']}")
        return report

    if PREFILL in load.words:
        run(f"{load.words} --warm-up 0s --duration 100ms")
    cluster.settle(IDLE_SECONDS)
    report = run(f"{load.words.replace(PREFILL, '')} --warm-up 500ms --duration {arguments.duration}s")
    p99 = max(kind["p99"] for kind in report["latency_ms"].values() if kind["requests"])
    return {(THROUGHPUT, load.label): report["throughput_rps"], (LATENCY, load.label): p99}


def throughput(loads: list[Load], store: str, arguments: argparse.Namespace) -> Figures:
    with start_store(store, kube.REPLICATED, arguments) as cluster:
        return {row: value for load in loads for row, value in run_load(load, cluster, arguments).items()}


def cpu_time(workload: str, labels: dict[str, str], store: str, arguments: argparse.Namespace) -> Figures:
    """Runs a workload of kube.py. `labels` selects and names its phases."""
    measurements, succeeded = kube.measure(workload, store, arguments)
    if not succeeded:
        raise Failed(f"{workload} failed on {store}")
    phases = {measurement.phase: measurement for measurement in measurements}
    return {(CPU_TIME, label): cpu_microseconds(phases[phase]) / 1000 for phase, label in labels.items()}


LOADS = {
    "puts": [
        Load("put, 1 client of the leader", "put --value-size 256 --clients 1", member=0),
        Load("put, 1 client of a follower", "put --value-size 256 --clients 1", member=1),
        Load("put, 64 clients", "put --value-size 256 --clients 64"),
        Load("put, 256 clients", "put --value-size 256 --clients 256"),
        Load("transaction of 100 puts, 32 clients", "txn-put --ops 100 --value-size 256 --clients 32"),
    ],
    "large": [Load("put of 10 kB, 64 clients", "put --value-size 10000 --clients 64")],
    "reads": [
        Load("linearizable read among 10,000 keys, 64 clients", f"range --key-space 10000 --value-size 256 --clients 64{PREFILL}"),
        Load("range of 100 of these keys, 64 clients", "range --limit 100 --key-space 10000 --clients 64"),
    ],
}
PHASES = {
    "apiserver": {"API server: mix, per request": "a request to a real kube-apiserver: Pods, Leases and Events"},
    "mix": {"mix over gRPC, per call": "a call of the same mix over gRPC"},
    "replay": {
        "3 kB Pods: list, pages of 500": "a list of 40,000 Pods in pages of 500",
        "watch: one update of every Pod": "a watch that replays one update of each",
        "3 kB Pods: compact half": "a compaction of half their history",
    },
    "versions": {
        "60 versions: list": "a list of 5,000 keys with 60 versions each",
        "60 versions: list in the past": "the same at a past revision",
        "60 versions: limit 1": "the same with `limit 1`",
        "versions: compact": "the compaction of these versions",
    },
}
WORKLOADS: dict[str, Callable[[str, argparse.Namespace], Figures]] = {
    **{name: partial(throughput, loads) for name, loads in LOADS.items()},
    **{name: partial(cpu_time, name, labels) for name, labels in PHASES.items()},
}


def measure(stores: list[Contender], arguments: argparse.Namespace) -> dict[str, list[Figures]]:
    """Returns the rounds of each store, by its title."""
    rounds: dict[str, list[Figures]] = {store.title: [{} for _ in range(arguments.rounds)] for store in stores}
    for turn, workload, position in product(range(arguments.rounds), arguments.only, range(len(stores))):
        store, begun = stores[(turn + position) % len(stores)], time.monotonic()
        figures = WORKLOADS[workload](store.kind, argparse.Namespace(**vars(arguments), baseline=store.binary))
        run = f"round {turn + 1}, {workload}, {store.title}, {time.monotonic() - begun:.0f} s"
        print(f"{run}: {'; '.join(map(number, figures.values()))}", file=sys.stderr)
        rounds[store.title][turn].update(figures)
    return rounds


def print_tables(rounds: dict[str, list[Figures]]) -> None:
    others = [title for title in rounds if title != SUBJECT]
    # The first is etcd, whose version is in the title of its own column.
    ratio_titles = [f"{SUBJECT} / {title}" for title in ("etcd", *others[1:])]
    caption = f"Medians of {len(rounds[SUBJECT])} rounds, with their range:"
    for table in (THROUGHPUT, LATENCY, CPU_TIME):
        if labels := [label for unit, label in rounds[SUBJECT][0] if unit == table]:
            print_header(caption, table, *rounds, *ratio_titles)
        for label in labels:
            values = {title: [figures[table, label] for figures in rounds[title]] for title in rounds}
            ratios = [list(map(operator.truediv, values[SUBJECT], values[title])) for title in others]
            ratio_cells = [median_and_range(ratio, "{:.2f}".format) for ratio in ratios]
            print_row(label, *map(median_and_range, values.values()), *ratio_cells)


def baseline(text: str) -> Contender:
    """Reads `TITLE=PATH`, or a path, whose title is then its version."""
    title, separator, path = text.partition("=")
    if not separator or os.path.exists(text):
        title, path = "", text
    binary = executable(path)
    if not title:
        version = subprocess.run([binary, "--version"], capture_output=True, text=True).stdout.split()
        if len(version) < 2:
            raise argparse.ArgumentTypeError(f"{path} --version prints no version")
        title = f"release {version[1]}"
    return Contender(title, BASELINE, binary)


def parse() -> argparse.Namespace:
    workloads = list(WORKLOADS)
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary to measure")
    parser.add_argument(
        "--baseline", type=baseline, action="append", default=[], dest="baselines", metavar="[TITLE=]PATH",
        help="another build to compare with; may be repeated. ./dev uses the build of ./dev install by default",
    )
    parser.add_argument("--etcd", type=executable, help="the binary to compare with [default: version 3.5 or newer, installed or downloaded]")
    parser.add_argument("--only", type=among(*workloads), default=workloads, help=f"some of {','.join(workloads)}")
    parser.add_argument("--rounds", type=int, default=5, help="runs of each workload on each store [default: %(default)s]")
    parser.add_argument("--duration", type=int, default=DURATION_SECONDS, help="seconds of each load [default: %(default)s]")
    add_cluster_options(parser)
    parser.set_defaults(scale=1, timeout=1800, perf=None)
    arguments = parser.parse_args()
    if min(arguments.rounds, arguments.duration) < 1:
        parser.error("--rounds and --duration must be at least 1")
    titles = [SUBJECT, *(store.title for store in arguments.baselines)]
    if taken := [title for title in titles if titles.count(title) > 1 or title.startswith("etcd")]:
        parser.error(f"the title '{taken[0]}' is taken: choose another with --baseline TITLE=PATH")
    if "apiserver" in arguments.only and not shutil.which("kube-apiserver"):
        parser.error("kube-apiserver is not in the path: install it, or select other workloads with --only")
    arguments.etcd = arguments.etcd or peer.find()
    return arguments


def main() -> int:
    arguments = parse()
    etcd = "etcd " + ".".join(map(str, peer.version(arguments.etcd) or ()))
    print(machine(), flush=True)
    print_tables(measure([Contender(etcd, ETCD), Contender(SUBJECT, SYNOD), *arguments.baselines], arguments))
    return 0


if __name__ == "__main__":
    run_script(main)
