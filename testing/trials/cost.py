#!/usr/bin/env python3
"""Counts the instructions, allocations, copied bytes and system calls of a request, and prints tables in Markdown.

Each run starts a cluster under callgrind, on one CPU, and sends fixed work to its leader. The cluster has one member,
or three for the workloads that end in -3, whose counts are sums. To keep time and load out of the counts:
  - Requests are sent in rounds of a fixed size, and a round begins when all threads of the nodes sleep.
  - Background threads are not counted, and what the others do while idle is subtracted.
  - Each system call counts as in the lower quartile of the rounds, so one that only some rounds make is left out.
  - Each workload begins after the periodic flush and a defragmentation, and must end before the next flush.

So the counts leave out flushes, compactions and the kernel. Instructions exclude those of memcpy and memmove,
and those in mimalloc. Allocations include reallocations, and those of RocksDB. Waits and wake-ups are the
calls of futex, epoll_wait and sched_yield, and writes to an eventfd; system calls are all others. The instructions in
mimalloc and the waits vary between runs. With three members, so do the packets that QUIC's timers send.

Examples:
  ./dev trial cost --repeat 3
  ./dev trial cost --baseline ~/earlier/synod --only put,put-64 --functions 20
  ./dev trial cost --only update --keep        keeps the profiles, for callgrind_annotate or KCachegrind

Exit codes: 0 measured; 1 a node or a request failed; 2 wrong arguments.
"""

import argparse
import asyncio
import copy
import itertools
import platform
import shutil
import statistics
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

import callgrind
from callgrind import INSTRUCTIONS, METRICS, Counts
from cost_cluster import CountedCluster
from cost_workloads import WORKLOADS, Cost, measure
from options import add_cluster_options, among, executable
from rig.cluster import Failed, run_script

TOOLS = ("valgrind", "vgdb", "objcopy", "taskset", "chrt")
NAME_WIDTH = 110

# The cost of each workload.
Run = dict[str, Cost]


def run_once(arguments: argparse.Namespace, binary: str) -> Run:
    with tempfile.TemporaryDirectory(dir=arguments.dir) as folder:
        prepared = Path(folder, "synod").absolute()
        callgrind.prepare(binary, prepared)
        own = copy.copy(arguments)
        own.synod = str(prepared)
        run: Run = {}
        selected = (name for name in WORKLOADS if name in arguments.only)
        for members, names in itertools.groupby(selected, lambda name: WORKLOADS[name].members):
            with CountedCluster(own, members) as cluster:
                if arguments.keep:
                    print(f"  profiles: {cluster.folder}", file=sys.stderr)
                run |= asyncio.run(measure(cluster, list(names)))
        return run


def mean(runs: list[Run], name: str) -> Counts:
    """Returns the counts of all threads."""
    counts = Counts()
    for run in runs:
        for thread in run[name].values():
            counts.add(thread, 1 / len(runs))
    return counts


def number(value: float, sign: str = "") -> str:
    decimals = sum(abs(value) < limit for limit in (1, 10, 1000))
    return f"{value:{sign},.{decimals}f}"


def print_table(header: Iterable[str], rows: Iterable[Iterable[str]]) -> None:
    columns = list(header)
    print(f"\n| {' | '.join(columns)} |\n|{'---|' * len(columns)}")
    for row in rows:
        print(f"| {' | '.join(row)} |")


def print_totals(title: str, runs: list[Run]) -> None:
    def cell(name: str, metric: str) -> str:
        totals = [mean([run], name).total(metric) for run in runs]
        average = statistics.mean(totals)
        spread = (max(totals) - min(totals)) / (average or 1)
        return number(average) + (f" ({spread:.1%})" if len(runs) > 1 else "")

    header = [f"{title}, per request" + (f" (spread of {len(runs)} runs)" if len(runs) > 1 else ""), *METRICS]
    rows = ([f"{name}: {WORKLOADS[name].description}", *(cell(name, metric) for metric in METRICS)] for name in runs[0])
    print_table(header, rows)


def changes(new: Counts, old: Counts) -> list[str]:
    totals = ((new.total(metric), old.total(metric)) for metric in METRICS)
    return [f"{after / before - 1:+.1%}" if before else number(after, "+") for after, before in totals]


def print_threads(runs: list[Run], name: str) -> None:
    threads = {thread: Counts() for run in runs for thread in run[name]}
    for run in runs:
        for thread, counts in run[name].items():
            threads[thread].add(counts, 1 / len(runs))
    ranked = sorted(threads.items(), key=lambda item: -item[1].total(INSTRUCTIONS))
    busy = [(thread, counts) for thread, counts in ranked if counts.total(INSTRUCTIONS) >= 1]
    rows = ([thread, *(number(counts.total(metric)) for metric in METRICS)] for thread, counts in busy)
    print_table([f"{name}: thread", *METRICS], rows)


def print_functions(name: str, counts: Counts, baseline: Counts | None, limit: int) -> None:
    """Lists the largest counts, or with a baseline the largest changes."""
    shown = Counts()
    shown.add(counts)
    if baseline:
        shown.add(baseline, -1)
    for metric in METRICS:
        total, sign = (baseline or counts).total(metric) or 1, "+" if baseline else ""
        ranked = sorted(shown.functions[metric].items(), key=lambda item: -abs(item[1]))[:limit]
        rows = (
            [number(count, sign), f"{count / total:{sign}.1%}", f"`{function[:NAME_WIDTH]}`"]
            for function, count in ranked
            if abs(count) >= total / 10_000
        )
        print_table([f"{name}: {metric}", "share", "function"], rows)


def report(runs: list[Run], baseline: list[Run], functions: int) -> None:
    names = list(runs[0])
    for name in names if functions else ():
        print_threads(runs, name)
        print_functions(name, mean(runs, name), mean(baseline, name) if baseline else None, functions)
    print_totals("Synod", runs)
    if "put-64" in names and "put-64-top" in names:
        added = changes(mean(runs, "put-64-top"), mean(runs, "put-64"))
        print_table(["added to put-64", *METRICS], [["by `synod top`", *added]])
    if baseline:
        print_totals("baseline", baseline)
        rows = ([name, *changes(mean(runs, name), mean(baseline, name))] for name in names)
        print_table(["change from the baseline", *METRICS], rows)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary, with symbols")
    parser.add_argument("--baseline", type=executable, metavar="SYNOD", help="a binary to compare with")
    parser.add_argument("--only", type=among(*WORKLOADS), default=list(WORKLOADS), help=f"of {','.join(WORKLOADS)}")
    parser.add_argument("--repeat", type=int, default=1, metavar="N",
                        help="run each binary N times, and show the mean and the spread: (max - min) / mean")
    parser.add_argument("--functions", type=int, default=5, metavar="N",
                        help="list the N largest counts, or changes from the baseline; 0 prints only the totals")
    add_cluster_options(parser)
    arguments = parser.parse_args()
    if arguments.repeat < 1 or arguments.functions < 0:
        parser.error("--repeat must be at least 1, and --functions at least 0")
    return arguments


def main() -> int:
    arguments = parse()
    if platform.machine() != "x86_64":
        raise Failed("counting copied bytes needs x86-64")
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        raise Failed(f"not in the path: {', '.join(missing)}")
    runs: list[Run] = []
    baseline: list[Run] = []
    for turn in range(arguments.repeat):
        for binary, results in ((arguments.synod, runs), (arguments.baseline, baseline)):
            if binary:
                print(f"run {turn + 1} of {arguments.repeat}: {binary}", file=sys.stderr)
                results.append(run_once(arguments, binary))
    report(runs, baseline, arguments.functions)
    return 0


if __name__ == "__main__":
    run_script(main)
