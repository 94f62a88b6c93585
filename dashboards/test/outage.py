#!/usr/bin/env python3
"""Takes a real cluster through an outage under a real Prometheus, and checks what the dashboards display in each phase.

Five nodes with majority quorums lose the leader's region, then their quorum, then every node, and recover. Nodes fail by SIGSTOP.
The dashboards run in Chromium on Grafana's npm packages (../preview).
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from live import HERE, Stage, wait_for

Json = dict[str, Any]
PHASES = ("healthy", "failover", "no quorum", "all down", "recovered")
PHASE_TIMEOUT = 180
SCRAPE_SECONDS = 2
# Annotations have a step of 30 s, and must have one in each phase with a new leader or an alert.
ANNOTATION_STEP_SECONDS = 30
AVAILABLE = 'synod_quorum_available{phase="2"}'


@dataclass
class Recording:
    """A Prometheus that has scraped the outage, and the time at which each phase ended."""

    prometheus: str
    nodes: list[str]
    start: float
    ends: dict[str, float]

    def view(self, uid: str, phase: str, **options: object) -> Json:
        dashboard = json.loads((HERE / f"{uid}.json").read_text())
        return {"dashboard": dashboard, "start": self.start, "end": self.ends[phase], "scrapeInterval": f"{SCRAPE_SECONDS}s", **options}


def node_processes(stage: Stage) -> list[int]:
    """The process ids of the demo's nodes, in the order of `stage.nodes`."""
    children = [int(pid) for path in Path(f"/proc/{stage.demo.pid}/task").glob("*/children") for pid in path.read_text().split()]
    return sorted(children, key=lambda pid: re.findall(r"node-(\d+)\.toml", Path(f"/proc/{pid}/cmdline").read_text()))


def run_outage(stage: Stage, phase_seconds: float) -> Recording:
    def reach(name: str, conditions: tuple[str, ...]) -> None:
        try:
            wait_for(name, lambda: all(map(stage.query, conditions)), PHASE_TIMEOUT)
        except TimeoutError as error:
            sys.exit(f"{error}; unmet: {[condition for condition in conditions if not stage.query(condition)]}")

    def phase(name: str, *conditions: str, seconds: float = phase_seconds) -> None:
        reach(name, conditions)
        time.sleep(seconds)
        reach(name, conditions)
        recording.ends[name] = time.time()
        # A sample has the time at which its scrape began, so scrapes in progress must end before the next phase.
        time.sleep(2 * SCRAPE_SECONDS)

    def send(number: signal.Signals, pids: list[int]) -> None:
        for pid in pids:
            os.kill(pid, number)

    # Each node serves two keyspaces.
    healthy = (f"sum({AVAILABLE}) == 10", 'min(synod_quorum_slack{scope="node"}) == 2', "consensus_latency_ms > 0")
    reach("Prometheus has data", healthy)
    recording = Recording(stage.prometheus, [node["name"] for node in stage.nodes], time.time(), {})
    pids = node_processes(stage)
    try:
        phase("healthy", *healthy, 'synod_leader{keyspace="",region="us-east-1"} == 1')
        send(signal.SIGSTOP, pids[:2])
        failed_over = ("sum(up) == 3", f"sum({AVAILABLE}) == 6", 'max(synod_quorum_slack{scope="node"}) == 0')
        phase("failover", *failed_over, seconds=max(phase_seconds, ANNOTATION_STEP_SECONDS))
        # The leader survives: it keeps its role without a quorum, which a dashboard can mistake for health.
        last_leads = stage.query(f'synod_leader{{keyspace="",node="{recording.nodes[4]}"}} == 1')
        send(signal.SIGSTOP, [pids[3 if last_leads else 4]])
        stopped = ("sum(up) == 2", f"max({AVAILABLE}) == 0", "max(synod_quorum_slack) == -1")
        phase("no quorum", *stopped, 'ALERTS{alertname="SynodWritesStopped",alertstate="firing"}', seconds=ANNOTATION_STEP_SECONDS)
        send(signal.SIGSTOP, pids)
        phase("all down", "sum(up) == 0", "absent(synod_leader)", seconds=max(phase_seconds / 2, 3 * SCRAPE_SECONDS))
    finally:
        send(signal.SIGCONT, pids)
    phase("recovered", *healthy, 'absent(ALERTS{alertstate="firing",severity="critical"})')
    return recording


@contextmanager
def recorded_outage(synod: str, phase_seconds: float) -> Iterator[Recording]:
    with tempfile.TemporaryDirectory(prefix="synod-outage-") as directory:
        stage = Stage(synod, Path(directory))
        try:
            stage.start("--system", "majority")
            recording = run_outage(stage, phase_seconds)
            # Only Prometheus is still needed; it was started last.
            for child in stage.children[:-1]:
                child.send_signal(signal.SIGINT)
            yield recording
        finally:
            stage.stop()


class Renderer:
    """Chromium with one version of Grafana's packages."""

    def __init__(self, version: str = "") -> None:
        self.name = f"Grafana {version or 'of package-lock.json'}"
        self.chromium = shutil.which("chromium") or shutil.which("google-chrome") or sys.exit("Please install chromium.")
        self.packages = subprocess.run([HERE / "test" / "packages", version], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()

    def render(self, recording: Recording, views: list[Json]) -> list[Json]:
        command = ["node", HERE / "preview" / "render.mjs", self.packages, self.chromium, recording.prometheus]
        return json.loads(subprocess.run(command, input=json.dumps(views), stdout=subprocess.PIPE, text=True, check=True).stdout)


def label(cell: Json) -> str:
    return f"{cell['text']} ({cell['color']})"


def expectations(displays: dict[tuple[str, str], Json], nodes: list[str]) -> Iterator[tuple[str, str, str]]:
    """What is checked, what the dashboards display there, and a regular expression that this must match."""

    def panel(phase: str, title: str) -> Any:
        return next(display["panels"][title] for (when, _), display in displays.items() if when == phase and title in display["panels"])

    number, no_data, stopped, unknown = r"[\d.]+[^(]*", r"no data \(orange\)", r"stopped \(red\)", r"unknown \(orange\)"
    working, no_leader, no_commits = r"working \(green\)", r"no active leader \(red\)", r"no commits \(orange\)"
    some, served, none = rf"{number} \(.+\)", rf"(?!0 ){number} \(.+\)", r"0 \(green\)"
    some_state = rf"{working}|failing \(red\)"
    stats = {
        # In the phases healthy, failover, no quorum, all down, recovered.
        "Writes": (working, working, stopped, no_data, working),
        "Nodes down": (none, r"2 \(red\)", r"3 \(red\)", r"5 \(red\)", none),
        "Leader's region": (r"us-east-1 \(green\)", r"(eu-west-1|ap-northeast-1) \(green\)", no_leader, no_leader, r"[\w-]+ \(green\)"),
        "Critical alerts": (none, some, r"[1-9]\d* \(red\)", some, none),
        "Requests": (served, served, r"0 req/s .*", no_data, served),
        "Consensus latency, p99": (some, some, no_commits, no_commits, some),
        "Refused proposals": (some, some, rf"{number} \(red\)", no_data, some),
        "Node failures that all keyspaces survive": (r"2 \(green\)", r"0 \(orange\)", stopped, unknown, r"2 \(green\)"),
        "Region failures that all keyspaces survive": (r"1 \(green\)", r"0 \(orange\)", stopped, unknown, r"1 \(green\)"),
        "Nodes counted as lost": (*[r"not adapting \(.+\)"] * 3, no_data, r"not adapting \(.+\)"),
        "Continuous backup": (working, working, some_state, no_data, working),
        "Configuration": (*[r"\d+: majority \(green\)"] * 3, no_data, r"\d+: majority \(green\)"),
    }
    for title, patterns in stats.items():
        for phase, pattern in zip(PHASES, patterns, strict=True):
            yield f"{phase}: {title}", ", ".join(map(label, panel(phase, title))), pattern

    yes, no, down, gap = r"yes \(green\)", r"no \(red\)", r"down \(purple\)", r"no data \(#808080\)"
    role = r"leader \(blue\)|follower \(green\)"
    first, survivor = nodes[0], nodes[2]
    timelines = [
        # The last state of a row, in each phase.
        ("Leader by node", first, (role, down, down, down, role)),
        ("Leader by node", survivor, (r"follower \(green\)", role, r"(leader, )?no quorum \((red|orange)\)", down, role)),
        ("Phase 2 quorum (commits) available", survivor, (yes, yes, no, down, yes)),
        ("Phase 1 quorum (elections) reachable", survivor, (yes, yes, no, down, yes)),
        ("Leader known", survivor, (yes, yes, rf"{no}|yes, no quorum \(orange\)", down, yes)),
        ("Reconfiguration in progress", first, (r"no \(green\)", down, down, down, r"no \(green\)")),
        ("Connected", f"{survivor} to {first}", (yes, no, no, gap, yes)),
        ("Writes work, by keyspace", "eu-west-1", (yes, yes, no, gap, yes)),
    ]
    for title, row, patterns in timelines:
        for phase, pattern in zip(PHASES, patterns, strict=True):
            yield f"{phase}: {title}, {row}", label(panel(phase, title)[row][-1]), pattern

    yield "no quorum: keyspace's leader", " ".join(label(row["Leader"]) for row in panel("no quorum", "Home and leader")), no_leader
    yield "no quorum: colour of failures", panel("no quorum", "Requests by result")["unavailable"]["color"], "red"
    yield "no quorum: failures survived", str(panel("no quorum", "Node failures survived")["phase 2"]["last"]), "-1"
    yield "no quorum: a round trip of 0", str(any(series["min"] == 0 for series in panel("no quorum", "Round trip").values())), "False"
    annotations = displays["recovered", "synod-overview"]["annotations"]
    yield "annotation of the alert", " ".join(annotations), ".*SynodWritesStopped.*"
    yield "annotation of the failover", " ".join(annotations), f".*New leader: ({'|'.join(nodes[2:])}).*"
    for (phase, uid), display in displays.items():
        if phase == "recovered":
            yield f"{uid}: panels without data", ", ".join(title for title, content in display["panels"].items() if not content), ""
    late = displays["only the outage", "synod-overview"]
    yield "nodes to choose from while all are down", str(sorted(late["variables"]["node"]) == sorted(nodes)), "True"
    coarse = panel("long range", "Writes work, by keyspace")["eu-west-1"]
    yield "an outage that is shorter than a step", ", ".join(map(label, coarse)), f".*{no}.*"


def check(recording: Recording, renderer: Renderer) -> list[str]:
    uids = sorted(path.stem for path in HERE.glob("*.json"))
    # The largest dashboard has no panel with an expectation for each phase.
    views = {(phase, uid): recording.view(uid, phase) for phase in PHASES for uid in uids if uid != "synod-node" or phase == "recovered"}
    views["only the outage", "synod-overview"] = recording.view("synod-overview", "all down", start=recording.ends["all down"] - SCRAPE_SECONDS)
    day = 24 * 3600
    views["long range", "synod-keyspaces"] = recording.view("synod-keyspaces", "recovered", start=recording.start - 7 * day, end=recording.start + day)
    displays = dict(zip(views, renderer.render(recording, list(views.values())), strict=True))
    checks = list(expectations(displays, recording.nodes))
    faults = [f'{subject}: "{actual}" does not match "{pattern}"' for subject, actual, pattern in checks if not re.fullmatch(pattern, actual)]
    for fault in faults:
        print(fault, file=sys.stderr)
    print(f"outage: {renderer.name}, {len(views)} views, {len(checks)} expectations, {len(faults)} faults")
    return faults


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True)
    parser.add_argument("--grafana", action="append", default=[], metavar="VERSION", help="also with these packages, for example 11.6.0")
    arguments = parser.parse_args()
    renderers = [Renderer(version) for version in ("", *arguments.grafana)]
    with recorded_outage(arguments.synod, phase_seconds=10) as recording:
        faults = [fault for renderer in renderers for fault in check(recording, renderer)]
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
