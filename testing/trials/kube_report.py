"""Prints the measurements of kube.py as Markdown. Figures are medians over the rounds."""

import math
import statistics
from collections.abc import Callable

from kube_run import Measurement
from kube_scale import FEW_PODS, MANY_PODS
from kube_stores import ETCD, SYNOD
from kube_updates import BLIND_PUT, UNWATCHED_UPDATE, WATCHED_UPDATE
from rig.formatting import number

SINGLE_THREADS = ("applier", "watches", "journal")

Figure = Callable[[Measurement], float]


def cpu_microseconds(measurement: Measurement) -> float:
    return measurement.cpu_seconds / measurement.operations * 1e6


def other_figure(label: str) -> Figure:
    return lambda measurement: measurement.other.get(label, math.nan)


def thread_microseconds(thread: str) -> Figure:
    return lambda measurement: max(member.get(thread, 0) for member in measurement.thread_nanoseconds) / measurement.operations / 1000


def cell(value: float) -> str:
    return "–" if math.isnan(value) else "∞" if math.isinf(value) else number(value)


def ratio(dividend: float, divisor: float) -> str:
    return cell(dividend / divisor if divisor else math.nan)


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def print_header(caption: str, *titles: str) -> None:
    print(f"\n{caption}\n")
    print_row(*titles)
    print("|---" * len(titles) + "|", flush=True)


class Report:
    def __init__(self, stores: list[str]) -> None:
        self.stores = stores
        self.compared = [store for store in stores if store != SYNOD] if SYNOD in stores else []
        self.phases: dict[str, list[Measurement]] = {}

    def median(self, phase: str, store: str, figure: Figure = cpu_microseconds) -> float:
        values = [figure(measurement) for measurement in self.phases.get(phase, []) if measurement.store == store]
        return statistics.median(values) if values else math.nan

    def side_by_side(self, phase: str, figure: Figure) -> str:
        values = [self.median(phase, store, figure) for store in self.stores]
        return "" if all(map(math.isnan, values)) else " / ".join(map(cell, values))

    def begin(self, scale: float) -> None:
        print_header(
            f"Scale {scale:g}. CPU time is per operation. Cells with several figures show {' / '.join(self.stores)}.",
            "phase", "operations", *(f"{store}, CPU µs" for store in self.stores), *(f"{SYNOD} / {store}" for store in self.compared),
            "seconds", "memory, MiB", "written, MiB", "other",
        )

    def add(self, measurements: list[Measurement]) -> None:
        """Prints the rows of one workload."""
        for measurement in measurements:
            self.phases.setdefault(measurement.phase, []).append(measurement)
        for phase, operations in {measurement.phase: measurement.operations for measurement in measurements}.items():
            labels = dict.fromkeys(label for measurement in self.phases[phase] for label in measurement.other)
            print_row(
                phase,
                f"{operations:,}",
                *(cell(self.median(phase, store)) for store in self.stores),
                *(f"**{ratio(self.median(phase, SYNOD), self.median(phase, store))}**" for store in self.compared),
                self.side_by_side(phase, lambda measurement: measurement.seconds),
                self.side_by_side(phase, lambda measurement: measurement.resident_mib),
                self.side_by_side(phase, lambda measurement: round(measurement.written_mib, 1)),
                "; ".join(f"{label}: {self.side_by_side(phase, other_figure(label))}" for label in labels),
            )

    def finish(self) -> None:
        self.print_threads()
        self.print_growth()
        self.print_losses()

    def print_threads(self) -> None:
        phases = [phase for phase in (BLIND_PUT, UNWATCHED_UPDATE, WATCHED_UPDATE) if phase in self.phases]
        rows = [(phase, store) for phase in phases for store in self.stores if store != ETCD]
        if rows:
            caption = "CPU µs per update on the member where the thread is busiest, and the updates a second that a whole core would permit:"
            print_header(caption, "phase", "store", *SINGLE_THREADS, "tokio, all threads")
        for phase, store in rows:
            *single, tokio = (self.median(phase, store, thread_microseconds(thread)) for thread in (*SINGLE_THREADS, "tokio"))
            print_row(phase, store, *(f"{cell(cost)} ({cell(round(1e6 / cost, -2))}/s)" if cost >= 0.1 else "–" for cost in single), cell(tokio))

    def print_growth(self) -> None:
        pairs = [(phase, phase.replace(MANY_PODS, FEW_PODS)) for phase in self.phases if phase.startswith(MANY_PODS)]
        if pairs := [(many, few) for many, few in pairs if few in self.phases]:
            print_header(f"CPU time per Pod, as a multiple of that with {FEW_PODS}:", "phase", *self.stores)
        for many, few in pairs:
            print_row(many, *(ratio(self.median(many, store), self.median(few, store)) for store in self.stores))

    def print_losses(self) -> None:
        if losses := [phase for phase in self.phases if self.median(phase, SYNOD) > self.median(phase, ETCD)]:
            print_header("Phases in which etcd needs less CPU time:", "phase", "CPU seconds of the whole phase")
        for phase in losses:
            print_row(phase, self.side_by_side(phase, lambda measurement: measurement.cpu_seconds))
