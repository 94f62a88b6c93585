"""Decides which parts regressions.py repeats, and which of their cells stop a release."""

import enum
import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

MAX_RATIO = 1.25
# A cell that was worse in the first round needs this many good rounds, because one can be luck too.
CLEARING_ROUNDS = 2
ACCEPTANCE = re.compile(r'^- Accepted regression "([^"\n]+)": +\S', re.MULTILINE)


@dataclass(frozen=True)
class Sample:
    """One measurement of a cell."""

    value: float
    # The largest difference that timers and background work alone can cause.
    resolution: float = 0
    is_rate: bool = False

    def is_worse_than(self, baseline: "Sample") -> bool:
        cost, allowed = (baseline.value, self.value) if self.is_rate else (self.value, baseline.value)
        return cost > MAX_RATIO * allowed and cost - allowed > max(self.resolution, baseline.resolution)


# The cells of one run of a part, by name.
Samples = dict[str, Sample]
# Runs a part on the baseline if the flag is set, or else on the new binary. Returns None if that fails.
Measure = Callable[[str, bool], Samples | None]


class Verdict(enum.StrEnum):
    """Those in upper case stop the release."""

    PASSED = "passed"
    ACCEPTED = "accepted"
    WORSE = "WORSE"
    NO_BASELINE = "NO BASELINE"
    FAILED = "FAILED"


@dataclass
class Comparison:
    """The rounds of one cell. It has no verdict while it needs another round."""

    new: list[float] = field(default_factory=list)
    baseline: list[float] = field(default_factory=list)
    good_rounds: int = 0
    bad_rounds: int = 0
    verdict: Verdict | None = None

    def add(self, new: Sample | None, baseline: Sample | None, is_accepted: bool, rounds: int) -> None:
        if baseline:
            self.baseline.append(baseline.value)
        if not new:
            self.verdict = Verdict.FAILED
            return
        self.new.append(new.value)

        if baseline and not new.is_worse_than(baseline):
            self.good_rounds += 1
            if self.bad_rounds == 0 or self.good_rounds == CLEARING_ROUNDS:
                self.verdict = Verdict.PASSED
            return

        self.bad_rounds += 1
        if is_accepted:
            self.verdict = Verdict.ACCEPTED
        elif self.bad_rounds == rounds:
            self.verdict = Verdict.WORSE if self.baseline else Verdict.NO_BASELINE


def compare(part: str, measure: Measure, accepted: Collection[str], rounds: int) -> dict[str, Comparison]:
    """Repeats a part on both binaries until each of its cells has a verdict. Returns them by their full names."""
    cells: dict[str, Comparison] = {}
    order = [True, False]
    while not cells or any(cell.verdict is None for cell in cells.values()):
        runs = {is_baseline: measure(part, is_baseline) for is_baseline in order}
        order.reverse()
        new, baseline = runs[False], runs[True] or {}
        if not new:
            return {part: Comparison(verdict=Verdict.FAILED)}

        for label in new | baseline:
            cells.setdefault(f"{part}: {label}", Comparison())
        for name, cell in cells.items():
            label = name.removeprefix(f"{part}: ")
            if cell.verdict is None or label not in new:
                cell.add(new.get(label), baseline.get(label), name in accepted, rounds)
    return cells


def stops_release(cell: Comparison) -> bool:
    return cell.verdict not in (Verdict.PASSED, Verdict.ACCEPTED)


def accepted_cells(changelog: str, baseline_version: str) -> set[str]:
    """Reads only the sections above that of the baseline, if it has one, so an entry excuses only its own release."""
    since, heading, _ = changelog.partition(f"\n## {baseline_version}\n")
    return set(ACCEPTANCE.findall(since)) if heading else set()
