"""The results of a comparison across regions, and their table."""

import math
import os
import platform
import statistics
import subprocess
import sys
import time
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any, Self

from outages import Outage
from rig.formatting import median_and_range, number


@dataclass(frozen=True)
class Cell:
    """The conditions of a measurement."""

    mbit: float
    loss: float
    clients_in: str

    def __str__(self) -> str:
        return f"{self.mbit:g} Mbit/s, {self.loss:g} % lost, clients in {self.clients_in}"


@dataclass(frozen=True)
class Figures:
    """One run."""

    rate: float
    median: float
    p99: float
    failed: float
    # Bytes from the leader's region to others for each byte of a value.
    outgoing: float

    @classmethod
    def of(cls, run: dict[str, Any], outgoing: float) -> Self:
        kinds = [kind for kind in run["latency_ms"].values() if kind["requests"]]
        median, p99 = (max((kind[name] for kind in kinds), default=math.nan) for name in ("p50", "p99"))
        return cls(run["throughput_rps"], median, p99, sum(run["errors"].values()), outgoing)

    @classmethod
    def middle(cls, runs: list[Self]) -> Self:
        return cls(*(statistics.median(values) for values in zip(*map(astuple, runs), strict=True)))


class Results:
    """The runs of all systems at all cells."""

    def __init__(self) -> None:
        self.runs: dict[Cell, dict[str, list[Figures]]] = {}
        self.outages: list[str] = []

    def note(self, cell: Cell, system: str, figures: Figures) -> None:
        self.runs.setdefault(cell, {}).setdefault(system, []).append(figures)
        print(f"  {cell}, {system}: {number(figures.rate)}/s, p99 {number(figures.p99)} ms, {figures.failed:.0f} failed", file=sys.stderr)

    def note_outage(self, cell: Cell, system: str, kind: str, outage: Outage) -> None:
        self.outages.append(f"| {kind} | {cell.mbit:g} | {cell.loss:g} % | {cell.clients_in} | {system} | {outage} |")
        print(f"  {self.outages[-1]}", file=sys.stderr)

    def tables(self) -> str:
        """Markdown: medians of all rounds with their range, and each outage by itself."""
        if self.outages:
            head = f"| outage | Mbit/s | lost | clients in | system | {Outage.HEAD} |"
            return "\n".join([head, "|" + "---|" * (head.count("|") - 1), *self.outages])
        if not self.runs:
            return ""
        lines = ["| Mbit/s | lost | clients in | system | puts a second | p50, ms | p99, ms | failed | bytes out | / better etcd |"]
        lines.append("|" + "---|" * 10)
        for cell, systems in self.runs.items():
            middle = {name: Figures.middle(runs) for name, runs in systems.items()}
            peer = max((figures.rate for name, figures in middle.items() if name.startswith("etcd")), default=0.0)
            for name, figures in middle.items():
                ratio = f"**{figures.rate / peer:.2f}×**" if peer and not name.startswith("etcd") else ""
                columns = zip(*map(astuple, systems[name]), strict=True)
                told = [*map(measured_cell, columns), ratio]
                lines.append("| " + " | ".join([f"{cell.mbit:g}", f"{cell.loss:g} %", cell.clients_in, name, *told]) + " |")
        return "\n".join(lines)


def measured_cell(rounds: tuple[float, ...]) -> str:
    """Leaves out the rounds that have no figure, such as a latency when no request succeeded."""
    values = [value for value in rounds if not math.isnan(value)]
    return median_and_range(values) if values else "–"


def markdown(columns: list[str], rows: list[list[str]]) -> str:
    head, *lines = (f"| {' | '.join(cells)} |" for cells in (columns, *rows))
    return "\n".join([head, "|---" * len(columns) + "|", *lines])


def machine() -> str:
    """The machine and the commit of the measurement."""
    here = Path(__file__).parent
    command = ["git", "-c", f"safe.directory={here.parent.parent}", "-C", str(here), "describe", "--always", "--dirty", "--exclude=*"]
    commit = subprocess.run(command, capture_output=True, text=True).stdout.strip() or "unknown"
    processor = platform.machine()
    with open("/proc/cpuinfo") as file:
        processor = next((line.split(": ", 1)[1].strip() for line in file if line.startswith("model name")), processor)
    return f"Commit {commit}, {time.strftime('%B %Y')}; {os.cpu_count()} × {processor}, Linux {platform.release()}"
