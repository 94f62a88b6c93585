#!/usr/bin/env python3
"""Measures puts in many keyspaces on a disk with an IOPS limit, beside the same load in one keyspace.

Each node has a simulated cloud volume (see simulated_disk.py), which all its keyspaces share. Every case also runs
without the IOPS limit, with the same sync latency: if that changes nothing, the CPUs are the limit and not the disk.

All cases run on one cluster on loopback, with the same clients, connections and total number of keys. Clients connect
to the leader of their keyspace, and put values of 256 bytes. While one keyspace has the load, the others are idle.
At a fixed rate, latency includes the time by which a client is behind its schedule.

A cell is the median of the rounds with their range. Syncs and write operations are those of the busiest node.
The nodes' CPU time is their sum; the machine's includes the load generator.

Examples:
  ./dev trial busy-keyspaces
  ./dev trial busy-keyspaces --members 3 --rate 1000

Exit codes: 0 measured; 1 a node did not start, a request failed, or the disk was not simulated; 2 wrong arguments.
"""

import argparse
import math
import os
import shutil
import signal
import sys
import time
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from keyspace_costs import TIMEOUT_SECONDS, ManyKeyspaces
from keyspaces import THROTTLING_ENDS_SECONDS
from kube_report import print_header, print_row
from options import add_cluster_options, executable
from results import machine
from rig import generator
from rig.cluster import Failed, fetch, free_port, run_script
from rig.formatting import median_and_range, number
from simulated_disk import Counters, SimulatedDisk, compile_library

KEYS = 100_000
WARM_UP_SECONDS = 1
COLUMNS = [
    "puts per second", "median, ms", "p99, ms", "syncs per second and node", "writes per second and node",
    "nodes' CPU, cores", "machine busy, %",
]


@dataclass(frozen=True)
class Case:
    # Puts per second; without it, each client sends its next put at once.
    rate: int | None
    iops: int | None
    keyspaces: int

    def cells(self) -> list[str]:
        load = f"{self.rate:,} per second" if self.rate else "saturation"
        return [load, f"{self.iops:,}" if self.iops else "none", str(self.keyspaces)]


class BusyKeyspaces(ManyKeyspaces):
    """Nodes on simulated disks, with a port for each keyspace."""

    stop_signal = signal.SIGKILL

    def start(self) -> None:
        folder = Path(self.folder)
        library = compile_library(folder)
        self.disks = [SimulatedDisk(library, folder / f"disk-{index}") for index in range(self.members)]
        self.ports = [{f"k{n}": free_port() for n in range(self.arguments.keyspaces)} for _ in range(self.members)]
        super().start()

    def spawn(self, command: list[str]) -> None:
        super().spawn(self.disks[len(self.processes)].launcher + command)

    def more(self, index: int) -> list[str]:
        listeners = ",".join(f"{name}=127.0.0.1:{port}" for name, port in self.ports[index].items())
        return ["--set", f"listen.keyspaces={listeners}"]

    def leader_urls(self, count: int) -> list[str]:
        """Returns the address of each of the first keyspaces at its leader."""
        keyspaces = fetch(self.admin_url(0, "/v1/keyspaces"), timeout=TIMEOUT_SECONDS)
        leaders = {keyspace["name"]: keyspace["leader"] for keyspace in keyspaces}
        names = list(self.ports[0])[:count]
        if leaderless := [name for name in names if not leaders[name]]:
            raise Failed(f"these keyspaces have no leader: {', '.join(leaderless)}\n{self.logs()}")
        return [f"http://127.0.0.1:{self.ports[leaders[name] - 1][name]}" for name in names]


@dataclass(frozen=True)
class Usage:
    """Totals at one moment."""

    seconds: float
    disks: list[Counters]
    cpu_seconds: float
    idle_seconds: float

    @staticmethod
    def read(cluster: BusyKeyspaces) -> "Usage":
        # The fields are idle and iowait.
        idle = sum(map(int, Path("/proc/stat").read_text().split()[4:6])) / os.sysconf("SC_CLK_TCK")
        return Usage(time.monotonic(), [disk.counters() for disk in cluster.disks], cluster.cpu_seconds(), idle)

    def rates_since(self, earlier: "Usage") -> list[float]:
        """Returns the last four columns."""
        seconds, disks = self.seconds - earlier.seconds, list(zip(self.disks, earlier.disks, strict=True))
        return [
            max(now.syncs - then.syncs for now, then in disks) / seconds,
            max(now.operations - then.operations for now, then in disks) / seconds,
            (self.cpu_seconds - earlier.cpu_seconds) / seconds,
            100 * (1 - (self.idle_seconds - earlier.idle_seconds) / seconds / (os.cpu_count() or 1)),
        ]


def run_case(case: Case, cluster: BusyKeyspaces, arguments: argparse.Namespace) -> list[float]:
    """Returns a figure for each of COLUMNS."""
    for disk in cluster.disks:
        disk.configure(case.iops, arguments.sync_ms)
    words = f"put --clients {arguments.clients} --connections {arguments.keyspaces} --value-size 256"
    words += f" --key-space {math.ceil(KEYS / case.keyspaces)}"
    words += f" --warm-up {WARM_UP_SECONDS}s --duration {arguments.duration}s"
    words += f" --rate {case.rate}" if case.rate else ""
    load = generator.begin_at(arguments.synod, cluster.leader_urls(case.keyspaces), words.split())
    try:
        time.sleep(WARM_UP_SECONDS)
        before = Usage.read(cluster)
        time.sleep(arguments.duration)
        after = Usage.read(cluster)
        report = generator.report(cluster, load)
    finally:
        load.kill()
    if report["errors"] or len(report["endpoints"]) != case.keyspaces:
        reached = f"{len(report['endpoints'])} of {case.keyspaces} keyspaces were reached"
        raise Failed(f"{reached}; failed requests: {report['errors']}\n{cluster.logs()}")
    latency = report["latency_ms"]["writes"]
    return [report["throughput_rps"], latency["p50"], latency["p99"], *after.rates_since(before)]


def measure(arguments: argparse.Namespace) -> dict[Case, list[list[float]]]:
    """Returns the rounds of each case."""
    counts = [1, arguments.keyspaces]
    cases = [Case(*case) for case in product([None, arguments.rate], [arguments.iops, None], counts)]
    rounds: dict[Case, list[list[float]]] = {case: [] for case in cases}
    with BusyKeyspaces(arguments) as cluster:
        if not all(disk.counters().syncs for disk in cluster.disks):
            raise Failed(f"the syncs of {arguments.synod} were not intercepted: it must be linked dynamically")
        cluster.grow(arguments.keyspaces)
        cluster.wait_until_idle()
        for turn, count in product(range(arguments.rounds), counts):
            if turn > 0 and count == 1:
                # Otherwise the recent requests to the other keyspaces would get this one throttled.
                time.sleep(THROTTLING_ENDS_SECONDS)
            for case in (case for case in cases if case.keyspaces == count):
                rounds[case].append(figures := run_case(case, cluster, arguments))
                label = ", ".join(case.cells())
                print(f"round {turn + 1}, {label}: {'; '.join(map(number, figures))}", file=sys.stderr)
    return rounds


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary to measure")
    counts = {
        "keyspaces": (100, "the number of busy keyspaces"),
        "members": (1, "the number of nodes"),
        "clients": (400, "the number of clients of all keyspaces together"),
        "rate": (2000, "puts per second of the cases with a fixed rate"),
        "iops": (3000, "write operations per second that each node's disk allows"),
        "rounds": (3, "runs of each case"),
        "duration": (3, "seconds of each measurement"),
    }
    for name, (default, text) in counts.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"{text} [default: %(default)s]")
    parser.add_argument("--sync-ms", type=float, default=1, help="the latency of a sync [default: %(default)s]")
    add_cluster_options(parser)
    arguments = parser.parse_args()
    for name in counts:
        if getattr(arguments, name) < 1:
            parser.error(f"--{name} must be at least 1")
    if not 2 <= arguments.keyspaces <= arguments.clients:
        parser.error("--keyspaces must be at least 2, and at most --clients")
    if not 0 <= arguments.sync_ms <= 1000:
        parser.error("--sync-ms must be between 0 and 1000")
    if not shutil.which("cc"):
        parser.error("the simulated disk needs a C compiler: apt-get install gcc")
    return arguments


def main() -> int:
    arguments = parse()
    print(machine(), flush=True)
    rounds = measure(arguments)
    setup = f"Members: {arguments.members}; clients: {arguments.clients}; syncs of {arguments.sync_ms:g} ms."
    caption = f"{setup} Medians of {arguments.rounds} rounds, with their range:"
    print_header(caption, "load", "IOPS limit", "keyspaces", *COLUMNS)
    for case, figures in rounds.items():
        print_row(*case.cells(), *map(median_and_range, zip(*figures, strict=True)))
    return 0


if __name__ == "__main__":
    run_script(main)
