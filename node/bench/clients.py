#!/usr/bin/env python3
"""Measures the costs of watches, leases, connections and TLS, for etcd and for Synod, and prints a table in Markdown.

Three members of each run on loopback with default settings and their data on the same disk, as in compare.py. Rounds alternate; cells are
medians. Memory is measured in clusters that run at the same time, because noise does not change it; all else runs alone.

Examples:
  node/bench/clients.py --synod target/release/synod
  node/bench/clients.py --before ~/earlier/synod       puts are compared with an earlier build, too
  node/bench/clients.py --only watches,leases --rounds 1

Exit codes: 0 measured; 1 a cluster did not start or the generator failed; 2 wrong arguments.
"""

import argparse
import copy
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

import generator
import peer
from clusters import Cluster, Etcd, Synod, run_script
from options import add_cluster_options, executable
from rows import number

SYSTEMS: tuple[type[Cluster], ...] = (Etcd, Synod)

# Puts a second in the measurements of watches.
RATE = 1000
CONNECTIONS = 2000
LEASES = 100_000


@dataclass
class Row:
    """One line of the table; `judge` computes the figure for the aim from the medians of etcd and of Synod."""

    work: str
    figure: str
    aim: str
    judge: Callable[[float, float], float] = lambda etcd, synod: synod / etcd
    etcd: list[float] = field(default_factory=list)
    synod: list[float] = field(default_factory=list)

    def note(self, cluster: Cluster, value: float) -> None:
        (self.etcd if isinstance(cluster, Etcd) else self.synod).append(value)
        print(f"  {cluster.name:5} {self.work}: {number(value)} {self.figure}", file=sys.stderr)

    def __str__(self) -> str:
        etcd, synod = (statistics.median(values) if values else float("nan") for values in (self.etcd, self.synod))
        cells = [number(etcd) if self.etcd else "–", number(synod), f"**{number(self.judge(etcd, synod))}**"]
        return "| " + " | ".join([self.work, self.figure, *cells, self.aim]) + " |"


def own(_: float, synod: float) -> float:
    """For an aim that does not depend on etcd."""
    return synod


class Bench:
    """The generator and its clusters."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments

    def begin(self, cluster: Cluster, work: str, seconds: int) -> subprocess.Popen[str]:
        return generator.begin(self.arguments.synod, cluster, work.split(), seconds)

    def end(self, cluster: Cluster, process: subprocess.Popen[str]) -> dict[str, Any]:
        run = generator.report(cluster, process)
        for reason, count in run["errors"].items():
            print(f"  {cluster.name:5} {count} errors: {reason}", file=sys.stderr)
        return run

    def run(self, cluster: Cluster, work: str, seconds: int) -> dict[str, Any]:
        return self.end(cluster, self.begin(cluster, work, seconds))

    def rounds(self, count: int) -> Iterator[Cluster]:
        """A fresh cluster of each system in each round, in changing order."""
        for turn in range(count):
            for system in SYSTEMS if turn % 2 == 0 else reversed(SYSTEMS):
                with system(self.arguments) as cluster:
                    yield cluster


def watches(bench: Bench) -> list[Row]:
    """The time from a put to its event at the watchers."""
    puts = f"{RATE:,} puts a second"
    rows = {
        "--watchers 1000": Row(f"{puts}, 1,000 watchers of a key each", "p99 to the event, ms", "at most 0.5"),
        "--watchers 1000 --prefix": Row(f"{puts}, 1,000 watchers of all keys", "p99 to the event, ms", "at most 0.5"),
    }
    for cluster in bench.rounds(bench.arguments.rounds):
        for watchers, row in rows.items():
            run = bench.run(cluster, f"watch --rate {RATE} --key-space 1000 {watchers}", bench.arguments.duration)
            row.note(cluster, run["latency_ms"]["events"]["p99"])
    return list(rows.values())


def silence(bench: Bench) -> list[Row]:
    """The cost of ten clients that watch all keys and never read their events, compared with the same puts without them."""
    row = Row("the same puts, 10 watchers that never read", "memory they take within a minute, MiB", "flat", own)
    with ExitStack() as stack:
        clusters = [[stack.enter_context(system(bench.arguments)) for _ in range(2)] for system in SYSTEMS]
        everyone = [(cluster, silent) for pair in clusters for cluster, silent in zip(pair, (0, 10), strict=True)]
        work = f"watch --rate {RATE} --key-space 1000 --value-size 1000 --watchers 0 --prefix --silent"
        runs = [bench.begin(cluster, f"{work} {silent}", 60) for cluster, silent in everyone]
        time.sleep(60)
        memory = [cluster.resident_mib() for cluster, _ in everyone]
        for (cluster, _), run in zip(everyone, runs, strict=True):
            bench.end(cluster, run)
        for index, (alone, _) in enumerate(clusters):
            row.note(alone, memory[2 * index + 1] - memory[2 * index])
    return [row]


def leases(bench: Bench) -> list[Row]:
    """The servers' processor time for leases that clients keep alive."""
    row = Row(f"{LEASES:,} leases kept alive every 5 s", "processors that three members keep busy", "at most 0.5")
    for cluster in bench.rounds(1):
        work = f"keep-alive --leases {LEASES} --clients 100 --ttl 300"
        bench.run(cluster, f"{work} --prefill", 1)
        before, begun = cluster.cpu_seconds(), time.monotonic()
        bench.run(cluster, work, 15)
        row.note(cluster, (cluster.cpu_seconds() - before) / (time.monotonic() - begun))
    return [row]


def connections(bench: Bench) -> list[Row]:
    """The memory for a client with a connection and a watch."""
    row = Row(f"{CONNECTIONS:,} connections with a watch each", "memory of each, KiB", "at most 0.5")
    for cluster in bench.rounds(1):
        bench.run(cluster, "put --key-space 1000", 2)
        before = cluster.resident_mib()
        watchers = f"watch --rate 100 --watchers {CONNECTIONS} --streams {CONNECTIONS}"
        run = bench.begin(cluster, watchers, 8)
        time.sleep(7)
        row.note(cluster, (cluster.resident_mib() - before) * 1024 / CONNECTIONS)
        bench.end(cluster, run)
    return [row]


def ratios(bench: Bench, pair: tuple[Cluster, Cluster], rounds: int) -> list[float]:
    """The ratio of the second cluster's puts a second to the first one's, measured side by side in every round."""
    found = []
    for turn in range(rounds):
        rates = {}
        for cluster in pair if turn % 2 == 0 else reversed(pair):
            rates[cluster] = bench.run(cluster, "put --clients 64", 3)["throughput_rps"]
        found.append(rates[pair[1]] / rates[pair[0]])
    return found


def encryption(bench: Bench) -> list[Row]:
    """Puts with TLS, compared with puts without."""
    row = Row("puts over TLS, 64 clients", "of the rate without", "at least 0.85", own)
    for system in SYSTEMS:
        with system(bench.arguments) as plain, system(bench.arguments, tls=True) as encrypted:
            for ratio in ratios(bench, (plain, encrypted), 3):
                row.note(encrypted, ratio)
    return [row]


def before(bench: Bench) -> list[Row]:
    """Puts without watchers, compared with an earlier build."""
    if bench.arguments.before is None:
        print("  no earlier build: name its binary with --before", file=sys.stderr)
        return []
    row = Row("puts without watches or leases, 64 clients", "of the earlier build's rate", "at least 0.98", own)
    earlier = copy.copy(bench.arguments)
    earlier.synod = bench.arguments.before
    with Synod(earlier) as old, Synod(bench.arguments) as new:
        for ratio in ratios(bench, (old, new), 8):
            row.note(new, ratio)
    return [row]


PARTS = {part.__name__: part for part in (watches, silence, leases, connections, encryption, before)}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary; also the generator")
    parser.add_argument("--etcd", type=executable, help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--before", type=executable, metavar="SYNOD", help="the binary of an earlier build")
    parser.add_argument("--only", default=",".join(PARTS), help="which parts, separated by commas [default: all: %(default)s]")
    parser.add_argument("--rounds", type=int, default=3, help="of the watches")
    parser.add_argument("--duration", type=int, default=5, help="seconds of each measurement of watches")
    add_cluster_options(parser)
    arguments = parser.parse_args()
    arguments.only = arguments.only.split(",")
    if unknown := set(arguments.only) - set(PARTS):
        parser.error(f"there is no part {', '.join(unknown)}; there are {', '.join(PARTS)}")
    arguments.etcd = os.path.abspath(arguments.etcd or peer.find())
    return arguments


def main() -> int:
    arguments = parse()
    bench, begun, rows = Bench(arguments), time.monotonic(), []
    try:
        for name in arguments.only:
            print(f"{name} ({time.monotonic() - begun:.0f} s)", file=sys.stderr)
            rows += PARTS[name](bench)
    finally:
        if rows:
            print("| work | figure | etcd | Synod | Synod / etcd, or as the figure says | aim |", "|---|---|---|---|---|---|", *rows, sep="\n")
    return 0


if __name__ == "__main__":
    run_script(main)
