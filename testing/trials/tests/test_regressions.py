"""Tests the decisions of regressions.py with scripted measurements."""

import random
import sys
import unittest
from pathlib import Path

TRIALS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TRIALS), str(TRIALS.parent)]

from regressions_verdicts import Sample, Verdict, accepted_cells, compare, stops_release  # noqa: E402

ROUNDS = 5
OLD, SLOW = {"cell": Sample(100)}, {"cell": Sample(126)}
CHANGELOG = """# Changelog

## Unreleased

- Accepted regression "kube/replay: watch: far past": each event is verified.
- Accepted regression "features/commands: `init`": it also writes
  a client certificate.
- Accepted regression "no/gain: given":
- The cell "only/mentioned: here" is slower.

## 1.1.0

- Accepted regression "earlier/release: cell": something else.

## 1.0.0
"""


def replay(new, baseline, accepted=()):
    """Returns the verdicts, and for each run whether it was the baseline's. The last run of each list repeats."""
    order = []

    def measure(part, is_baseline):
        runs = baseline if is_baseline else new
        order.append(is_baseline)
        return runs[min(order.count(is_baseline), len(runs)) - 1]

    return {name: cell.verdict for name, cell in compare("part", measure, accepted, ROUNDS).items()}, order


class Samples(unittest.TestCase):
    def test_worse_means_over_a_quarter_and_over_the_resolution(self):
        for new, baseline, is_worse in [
            (Sample(125), Sample(100), False),
            (Sample(126), Sample(100), True),
            (Sample(50), Sample(100), False),
            (Sample(0), Sample(0), False),
            (Sample(9, 10), Sample(0, 1), False),
            (Sample(9, 1), Sample(3, 10), False),
            (Sample(11, 10), Sample(0, 10), True),
            (Sample(80, is_rate=True), Sample(100, is_rate=True), False),
            (Sample(79, is_rate=True), Sample(100, is_rate=True), True),
            (Sample(0, is_rate=True), Sample(100, is_rate=True), True),
            (Sample(200, is_rate=True), Sample(100, is_rate=True), False),
        ]:
            with self.subTest(new=new, baseline=baseline):
                self.assertEqual(new.is_worse_than(baseline), is_worse)


class Rounds(unittest.TestCase):
    def test_verdicts_and_their_rounds(self):
        for title, new, baseline, verdict, rounds in [
            ("equal", [OLD], [OLD], Verdict.PASSED, 1),
            ("always worse", [SLOW], [OLD], Verdict.WORSE, 5),
            ("worse once", [SLOW, OLD], [OLD], Verdict.PASSED, 3),
            ("worse four times", [SLOW, SLOW, OLD, SLOW, SLOW, OLD], [OLD], Verdict.PASSED, 6),
            ("hidden once by a slow baseline", [SLOW], [OLD, SLOW, OLD], Verdict.WORSE, 6),
            ("the baseline fails once", [OLD], [None, OLD], Verdict.PASSED, 3),
            ("the baseline always fails", [OLD], [None], Verdict.NO_BASELINE, 5),
        ]:
            with self.subTest(title):
                verdicts, order = replay(new, baseline)
                self.assertEqual(verdicts, {"part: cell": verdict})
                self.assertEqual(order, ([True, False, False, True] * 3)[: 2 * rounds])

    def test_a_failure_of_the_new_binary_is_neither_repeated_nor_accepted(self):
        for new in ([None, OLD], [{}, OLD], [SLOW, None, OLD]):
            self.assertEqual(replay(new, [OLD], {"part"})[0], {"part": Verdict.FAILED})

    def test_a_missing_cell_fails_even_if_it_is_accepted_or_has_passed(self):
        other = {"other": Sample(100)}
        self.assertEqual(replay([OLD], [OLD | other], {"part: other"})[0]["part: other"], Verdict.FAILED)
        self.assertEqual(replay([SLOW | other, OLD], [OLD | other])[0]["part: other"], Verdict.FAILED)

    def test_a_repetition_judges_only_the_suspect_cells(self):
        new = [SLOW | {"other": Sample(100)}, SLOW | {"other": Sample(200)}]
        verdicts, _ = replay(new, [OLD | {"other": Sample(100)}])
        self.assertEqual(verdicts, {"part: cell": Verdict.WORSE, "part: other": Verdict.PASSED})

    def test_an_acceptance_excuses_only_its_own_cell(self):
        verdicts, _ = replay([SLOW | {"cell 2": Sample(2)}], [OLD | {"cell 2": Sample(1)}], {"part: cell"})
        self.assertEqual(verdicts, {"part: cell": Verdict.ACCEPTED, "part: cell 2": Verdict.WORSE})

    def test_noise_of_a_third_hides_no_doubling_and_reports_nothing_else(self):
        for seed in range(20):
            chance = random.Random(seed)

            def measure(part, is_baseline, chance=chance):
                factors = [1 if is_baseline else 2, *[1] * 250]
                return {str(index): Sample(factor * chance.uniform(1, 4 / 3)) for index, factor in enumerate(factors)}

            cells = compare("part", measure, (), ROUNDS)
            self.assertEqual([name for name, cell in cells.items() if stops_release(cell)], ["part: 0"], f"seed {seed}")


class Changelog(unittest.TestCase):
    def test_entries_since_the_baseline_count_if_they_name_a_gain(self):
        unreleased = {"kube/replay: watch: far past", "features/commands: `init`"}
        self.assertEqual(accepted_cells(CHANGELOG, "1.1.0"), unreleased)
        self.assertEqual(accepted_cells(CHANGELOG, "1.0.0"), unreleased | {"earlier/release: cell"})

    def test_nothing_is_accepted_against_a_baseline_without_a_section(self):
        self.assertEqual(accepted_cells(CHANGELOG, "1.1"), set())


if __name__ == "__main__":
    unittest.main()
