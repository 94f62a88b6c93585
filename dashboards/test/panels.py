#!/usr/bin/env python3
"""Checks the dashboards for options with which Grafana would hide an outage. It needs no cluster; outage.py tests the effect."""

from __future__ import annotations

import copy
import json
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

DASHBOARDS = Path(__file__).resolve().parent.parent
Json = dict[str, Any]
# Panels whose subject is a fixed period.
FIXED_WINDOWS = {"Leader changes in 15 minutes, by cause", "Free disk space in 24 hours, predicted"}


def panel_faults(panel: Json) -> Iterator[str]:
    kind, defaults = panel["type"], panel["fieldConfig"]["defaults"]
    expressions = " ".join(target["expr"] for target in panel["targets"])
    states = [state for mapping in defaults["mappings"] if mapping["type"] == "value" for state in mapping["options"].values()]
    missing = [mapping["options"]["result"] for mapping in defaults["mappings"] if mapping["type"] == "special"]
    if not panel["description"].strip():
        yield "has no description"
    if re.search(r"\[\d+[smhdw]", expressions) and panel["title"] not in FIXED_WINDOWS:
        yield "has a fixed window, which skips events in a long time range: use $__rate_interval"
    if kind != "stat" and re.search(r":\w*rate\d+[mh]\b|throughput_rps|consensus_latency_ms", expressions):
        yield "draws a recording rule with a fixed window"
    if kind in ("stat", "table") and any(target["range"] or not target["instant"] for target in panel["targets"]):
        yield "has a range query, and so shows series that have ended"
    if kind in ("stat", "state-timeline") and (not missing or "green" in missing[0]["color"]):
        yield "does not mark missing data"
    if kind == "stat" and panel["options"]["textMode"] == "name" and "vector(" not in expressions:
        yield "is blank without a series"
    if kind == "state-timeline":
        if defaults["color"]["mode"] == "thresholds":
            yield "has the colour mode thresholds, in which Grafana ignores value mappings"
        if len(states) < 2 or len({state["color"] for state in states + missing}) < len(states + missing):
            yield "needs a different colour for each state"
    if kind == "timeseries" and "min" in defaults:
        yield "has a hard minimum, which hides negative values"
    if kind == "timeseries" and defaults["custom"]["spanNulls"]:
        yield "draws a line across missing data"


def dashboard_faults(dashboard: Json) -> Iterator[str]:
    for panel in dashboard["panels"]:
        yield from (f'"{panel["title"]}" {fault}' for fault in panel_faults(panel))
    for annotation in dashboard["annotations"]["list"]:
        if annotation.get("expr") != annotation["target"]["expr"]:
            yield f'annotation "{annotation["name"]}" needs its query in expr, for Grafana 11, and in target'
        if not annotation.get("titleFormat"):
            yield f'annotation "{annotation["name"]}" has no title'


def first(dashboard: Json, kind: str) -> Json:
    return next(panel for panel in dashboard["panels"] if panel["type"] == kind)


MUTANTS: dict[str, Callable[[Json], object]] = {
    "no description": lambda board: first(board, "stat").update(description=""),
    "a fixed window": lambda board: first(board, "timeseries")["targets"][0].update(expr="rate(a[5m])"),
    "a stat over a range": lambda board: first(board, "stat")["targets"][0].update(instant=False, range=True),
    "green without data": lambda board: first(board, "stat")["fieldConfig"]["defaults"].update(mappings=[]),
    "a timeline by thresholds": lambda board: first(board, "state-timeline")["fieldConfig"]["defaults"].update(color={"mode": "thresholds"}),
    "a hard minimum": lambda board: first(board, "timeseries")["fieldConfig"]["defaults"].update(min=0),
    "an annotation without expr": lambda board: board["annotations"]["list"][0].pop("expr"),
}


def main() -> int:
    dashboards = {path.stem: json.loads(path.read_text()) for path in sorted(DASHBOARDS.glob("*.json"))}
    faults = [f"{name}: {fault}" for name, dashboard in dashboards.items() for fault in dashboard_faults(dashboard)]
    overview = dashboards["synod-overview"]
    for name, mutate in MUTANTS.items():
        mutant = copy.deepcopy(overview)
        mutate(mutant)
        if set(dashboard_faults(mutant)) <= set(dashboard_faults(overview)):
            faults.append(f"the mutant with {name} is not noticed")
    for fault in faults:
        print(fault, file=sys.stderr)
    print(f"panels: {sum(len(dashboard['panels']) for dashboard in dashboards.values())} checked, {len(MUTANTS)} mutants, {len(faults)} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
