"""Formats the figures of tables."""

import statistics
from collections.abc import Callable, Sequence


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def median_and_range(values: Sequence[float], form: Callable[[float], str] = number) -> str:
    """Formats the rounds of a figure. A single round has no range."""
    median = form(statistics.median(values))
    return f"{median} ({form(min(values))}–{form(max(values))})" if len(values) > 1 else median
