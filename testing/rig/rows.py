"""The rows of the comparison with etcd: the operation, the number of clients, and the compared figure.

Each kind of row has its own cluster, so that large values of one row are not in the files of the next.
"""

import csv
import json
import os
import statistics
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from rig import generator
from rig.cluster import Cluster, fetch

Figures = dict[str, float]

MILLION = 1_000_000
PREFILL = " --prefill"


@dataclass(frozen=True)
class Work:
    """One run of the generator."""

    name: str
    operation: str
    clients: int
    value: int = 256


SMALL = [
    Work("put 256 B, 1 client", "put", 1),
    *(Work(f"put 256 B, {clients} clients", "put", clients) for clients in (64, 256, 1000)),
]
READS = [Work(f"linearizable read, {clients} clients", f"range{PREFILL}", clients) for clients in (64, 256)]
SIZES = [
    Work("put 256 B, compacted", "put", 64),
    Work("put 1 kB, compacted", "put", 64, 1_000),
    Work("put 10 kB, compacted", "put", 64, 10_000),
    Work("put 100 kB, compacted", "put --key-space 1000", 64, 100_000),
    Work("put 1 MB, compacted", "put --key-space 100", 64, 1_000_000),
]
TRANSACTIONS = [Work("transaction of 100 puts, 32 clients", "txn-put --ops 100", 32)]


def lists(keys: int) -> Work:
    return Work(f"100 of {keys:,} keys, 64 clients", f"range --limit 100 --key-space {keys}{PREFILL}", 64)


def generate(synod: str, cluster: Cluster, work: Work, seconds: int, *more: str) -> subprocess.Popen[str]:
    words = [*work.operation.split(), "--clients", str(work.clients), "--value-size", str(work.value)]
    return generator.begin(synod, cluster, [*words, *more], seconds)


def told(cluster: Cluster, process: subprocess.Popen[str]) -> Figures:
    """Requests a second, and the 99th percentile in milliseconds."""
    run = generator.report(cluster, process)
    slowest = max(kind["p99"] for kind in run["latency_ms"].values() if kind["requests"])
    return {"per second": run["throughput_rps"], "p99 ms": slowest}


def measured(synod: str, cluster: Cluster, work: Work, seconds: int) -> Figures:
    """One run. If the store is filled before, the run waits until its background work is done."""
    if PREFILL in work.operation:
        told(cluster, generate(synod, cluster, work, 1))
        cluster.settle()
        work = replace(work, operation=work.operation.replace(PREFILL, ""))
    return told(cluster, generate(synod, cluster, work, seconds))


def resident(cluster: Cluster) -> float:
    return float(cluster.resident_mib())


def compacted(synod: str, cluster: Cluster, work: Work, seconds: int) -> Figures:
    """One run, with the mean of the members' memory. Each second the store is compacted at the revision of the second before."""
    process = generate(synod, cluster, work, seconds)
    memory, revision = [], 0
    while process.poll() is None:
        if revision > 1:
            fetch(f"{cluster.url(0)}/v3/kv/compaction", json.dumps({"revision": revision}).encode(), timeout=60)
        now = int(fetch(f"{cluster.url(0)}/v3/maintenance/status", b"{}", timeout=60)["header"]["revision"])
        time.sleep(1)
        revision = now if now > revision else 0
        memory.append(resident(cluster))
    return {**told(cluster, process), "MiB": statistics.mean(memory)}


class Rows:
    """Measures everything once for one system."""

    def __init__(self, synod: str, start: Callable[[], Cluster], seconds: int) -> None:
        self.synod = synod
        self.start = start
        self.seconds = seconds
        self.figures: dict[str, Figures] = {}

    def run(self, cluster: Cluster, work: Work) -> None:
        self.figures[work.name] = measured(self.synod, cluster, work, self.seconds)

    def measure(self) -> dict[str, Figures]:
        with self.start() as cluster:
            for work in SMALL[:3]:
                self.run(cluster, work)
            self.figures["memory of three nodes under 256 writers"] = {"MiB": resident(cluster)}
            for work in [*SMALL[3:], *READS]:
                self.run(cluster, work)
        self.measure_sizes()
        with self.start() as cluster:
            for work in TRANSACTIONS:
                self.run(cluster, work)
        for keys in (1_000, 100_000):
            with self.start() as cluster:
                self.run(cluster, lists(keys))
        with self.start() as cluster:
            self.connections(cluster)
        with self.start() as cluster:
            self.count(cluster)
        with self.start() as cluster:
            self.kill(cluster)
        return self.figures

    def measure_sizes(self) -> dict[str, Figures]:
        for work in SIZES:
            with self.start() as cluster:
                self.figures[work.name] = compacted(self.synod, cluster, work, self.seconds)
        return self.figures

    def connections(self, cluster: Cluster) -> None:
        """The costs of 2,000 connections with one request a second each."""
        before = resident(cluster)
        work = Work("memory of each of 2,000 connections that ask once a second", "range --connections 2000 --rate 2000 --key-space 1000", 2000)
        process = generate(self.synod, cluster, work, 8)
        time.sleep(7)
        after = resident(cluster)
        told(cluster, process)
        self.figures[work.name] = {"KiB": (after - before) * 1024 / 2000}

    def count(self, cluster: Cluster) -> None:
        """The time of one client's count over a million keys."""
        work = Work("count of a million keys", f"range --count --key-space {MILLION}{PREFILL}", 1, 16)
        run = measured(self.synod, cluster, work, self.seconds)
        self.figures[work.name] = {"ms": 1000 / run["per second"]}

    def kill(self, cluster: Cluster) -> None:
        """The longest time without an answer when the leader is killed under writing clients; the median of three."""
        gaps = []
        for number in range(3):
            series = os.path.join(cluster.folder, f"series-{number}.csv")
            process = generate(self.synod, cluster, Work("", "put", 8), 8, "--series", series)
            time.sleep(3)
            victim = cluster.leader()
            cluster.kill(victim)
            process.communicate(timeout=120)
            with open(series, newline="") as file:
                gaps.append(max(float(row["longest_stall_ms"]) for row in csv.DictReader(file)))
            cluster.restart(victim)
        self.figures["kill -9 of the leader, longest gap"] = {"ms": statistics.median(gaps)}


def table(runs: dict[str, list[dict[str, Figures]]]) -> str:
    """Markdown: the medians of both, the ratio of Synod to etcd, and the spread of its rounds."""
    lines = ["| work | figure | etcd | Synod | Synod / etcd | rounds |", "|---|---|---|---|---|---|"]
    for name, figures in runs["synod"][0].items():
        for figure in figures:
            etcd, synod = ([run[name][figure] for run in runs[system]] for system in ("etcd", "synod"))
            ratios = sorted(ours / theirs for ours, theirs in zip(synod, etcd, strict=True))
            middle = statistics.median(synod) / statistics.median(etcd)
            cells = [name, figure, number(statistics.median(etcd)), number(statistics.median(synod)), f"**{middle:.2f}×**"]
            lines.append("| " + " | ".join([*cells, f"{ratios[0]:.2f} to {ratios[-1]:.2f}"]) + " |")
    return "\n".join(lines)


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def median_and_range(values: Sequence[float], form: Callable[[float], str] = number) -> str:
    """Formats the rounds of a figure. A single round has no range."""
    median = form(statistics.median(values))
    return f"{median} ({form(min(values))}–{form(max(values))})" if len(values) > 1 else median
