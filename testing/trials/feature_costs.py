#!/usr/bin/env python3
"""Compares the CPU time of each feature with etcd's, and prints a table in Markdown, followed by the worst cells.

Each scenario runs at a size n on new clusters on loopback, and checks the responses. A cell is the CPU time of all
members and commands per operation. It lasts until the members are quiet again, so it includes background work, and
their idle CPU time is subtracted. A figure with ~ is smaller than what was subtracted, and so is imprecise.

Exit codes: 0 all responses were correct; 1 one was not, or a cluster failed; 2 wrong arguments.
"""

import argparse
import asyncio
import random
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from feature_costs_coordination import leases, locks, watches
from feature_costs_keys import connections, gateway, logins, ranges, transactions, values
from feature_costs_operations import administration, commands, idle, maintenance, random_order
from feature_costs_run import Cost, Run
from kube_stores import ETCD, SYNOD, Setup, start_store
from options import add_cluster_options, among, executable, positive
from results import machine, markdown
from rig import peer
from rig.cluster import Failed, run_script
from rig.formatting import number

WORST_CELLS = 12


@dataclass(frozen=True)
class Scenario:
    work: Callable[[Run, int], Awaitable[None]]
    size: int
    min_size: int = 10
    max_size: int = 1_000_000
    # With None, the size is the number of members.
    members: int | None = 1
    tls: bool = False
    has_etcd: bool = True

    def limit(self, size: int) -> int:
        """Returns the nearest size that the scenario supports."""
        return min(max(size, self.min_size), self.max_size)


SCENARIOS = {
    "values": Scenario(values, 256),
    "values-3": Scenario(values, 2560, members=3),
    "large-values": Scenario(values, 1_000_000),
    "large-values-3": Scenario(values, 100_000, members=3),
    "tls": Scenario(values, 2560, tls=True),
    "connections": Scenario(connections, 200),
    "tls-connections": Scenario(connections, 200, tls=True),
    "logins": Scenario(logins, 1000),
    "gateway": Scenario(gateway, 3000),
    "transactions": Scenario(transactions, 120, max_size=120),
    "ranges": Scenario(ranges, 20_000, min_size=200),
    "watches": Scenario(watches, 1000),
    "watches-3": Scenario(watches, 1000, members=3),
    "leases": Scenario(leases, 1000),
    "leases-3": Scenario(leases, 1000, members=3),
    "locks": Scenario(locks, 200),
    "maintenance": Scenario(maintenance, 20_000),
    "random-order": Scenario(random_order, 20_000),
    "idle": Scenario(idle, 10_000),
    "idle-3": Scenario(idle, 10_000, members=3),
    "commands": Scenario(commands, 15, min_size=8, max_size=64, has_etcd=False),
    "large-commands": Scenario(commands, 64, min_size=8, max_size=64, has_etcd=False),
    "members": Scenario(administration, 9, min_size=3, max_size=15, members=None, has_etcd=False),
    "keyspaces": Scenario(administration, 100, min_size=2, max_size=200, has_etcd=False),
}


@dataclass
class Result:
    """The costs of one scenario at one size. After a failure, later cells are missing."""

    name: str
    size: int
    synod: dict[str, Cost] = field(default_factory=dict)
    etcd: dict[str, Cost] = field(default_factory=dict)

    def ratio(self, cell: str) -> float | None:
        etcd = self.etcd.get(cell)
        return self.synod[cell].value / etcd.value if etcd and etcd.value else None

    def row(self, cell: str) -> list[str]:
        costs = (self.synod[cell], self.etcd.get(cell))
        figures = [f"{'~' if cost.is_noisy else ''}{number(cost.value)}" if cost else "" for cost in costs]
        ratio = self.ratio(cell)
        return [f"{self.name}: {cell}", f"{self.size:,}", *figures, "" if ratio is None else f"{ratio:.2f}"]


async def perform(scenario: Scenario, size: int, run: Run) -> None:
    try:
        async with asyncio.timeout(run.store.arguments.timeout):
            await run.start()
            await scenario.work(run, size)
    except (Failed, OSError, subprocess.TimeoutExpired) as error:
        raise run.store.failure(str(error) or "it exceeded --timeout") from error
    finally:
        run.disconnect()


def measure_store(
    scenario: Scenario, size: int, name: str, costs: dict[str, Cost], arguments: argparse.Namespace
) -> None:
    """Fills in the costs, so the caller keeps those from before a failure."""
    random.seed(1)
    with start_store(name, Setup(members=scenario.members or size, tls=scenario.tls), arguments) as store:
        asyncio.run(perform(scenario, size, Run(store, costs)))


def measure(result: Result, arguments: argparse.Namespace) -> bool:
    """Fills in the costs, and returns whether the scenario ran to its end on each store."""
    scenario, is_complete = SCENARIOS[result.name], True
    for name, costs in ((SYNOD, result.synod), (ETCD, result.etcd)):
        if name == ETCD and (arguments.without_etcd or not scenario.has_etcd):
            continue
        try:
            measure_store(scenario, result.size, name, costs, arguments)
        except Failed as error:
            print(f"feature_costs: {result.name}: {error}", file=sys.stderr)
            is_complete = False
    return is_complete


def sizes_of(scenario: Scenario, arguments: argparse.Namespace) -> list[int]:
    sizes = arguments.size or [round(scenario.size * scale) for scale in arguments.scale or [1]]
    return sorted({scenario.limit(size) for size in sizes})


def report(results: list[Result]) -> None:
    columns = ["CPU µs per operation", "n", "Synod", "etcd", "Synod / etcd"]
    cells = [(result, cell) for result in results for cell in result.synod]
    print(f"{machine()}\n\n{markdown(columns, [result.row(cell) for result, cell in cells])}")

    compared = [(ratio, result.row(cell)) for result, cell in cells if (ratio := result.ratio(cell)) is not None]
    if compared:
        worst = [row for _, row in sorted(compared, reverse=True)[:WORST_CELLS]]
        cheaper = sum(ratio < 1 for ratio, _ in compared)
        print(f"\nSynod costs less in {cheaper} of {len(compared)} cells. The worst are:\n\n{markdown(columns, worst)}")


def parse_arguments() -> argparse.Namespace:
    listing = (f"  {name:<16} n = {each.size:<10,} {each.work.__doc__}" for name, each in SCENARIOS.items())
    epilog = "scenarios; those that end in -3 have three members:\n" + "\n".join(listing)
    parser = argparse.ArgumentParser(
        description=__doc__, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--synod", type=executable, default="target/release/synod", help="[default: %(default)s]")
    add("--etcd", type=executable, help="[default: version 3.5 or newer, installed or fetched]")
    add("--without-etcd", action="store_true", help="measure only Synod")
    add("--only", type=among(*SCENARIOS), default=list(SCENARIOS), help="scenarios, with commas [default: all]")
    sizes = parser.add_mutually_exclusive_group()
    sizes.add_argument("--scale", type=positive(float), action="append", help="multiplies each n; may be repeated")
    sizes.add_argument("--size", type=positive(int), action="append", help="replaces each n; may be repeated")
    add("--cpu-seconds", type=positive(float), default=0.15, help="of a cell that can be repeated [default: 0.15]")
    add("--timeout", type=positive(float), default=300, help="seconds for a scenario on one store [default: 300]")
    add_cluster_options(parser, any_system=False)
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    if not arguments.without_etcd:
        arguments.etcd = arguments.etcd or peer.find()

    results = [Result(name, size) for name in arguments.only for size in sizes_of(SCENARIOS[name], arguments)]
    status = 0
    try:
        for result in results:
            started = time.monotonic()
            if not measure(result, arguments):
                status = 1
            print(f"  {result.name}, n = {result.size:,}: {time.monotonic() - started:.0f} s", file=sys.stderr)
    finally:
        # An interrupted run still shows what it has measured.
        report(results)
    return status


if __name__ == "__main__":
    run_script(main)
