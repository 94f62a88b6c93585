"""Causes outages between regions while clients write, and measures how soon the rate recovers.

Beside the generator a few clients keep a ledger: every acknowledged write must exist at the end.
"""

import csv
import os
import statistics
import subprocess
import time
from dataclasses import dataclass
from typing import ClassVar

from network import Line
from regions import IRELAND, TOKYO, VIRGINIA, WARM_UP_SECONDS, Far
from rig.cluster import Failed
from rig.gateway import UNANSWERED, call, decode, encode
from rig.formatting import number
from rig.writer import Writer

BEFORE_SECONDS = 10
AFTER_SECONDS = 60
CUT_SECONDS = 60
# The rate has recovered when it has this share of its mean for this many seconds in a row.
BACK_SECONDS, BACK = 3, 0.8
PATIENCE_SECONDS = 3600

SCRIBES = 8
ANSWER_SECONDS = 20

# For filling, while nothing is measured.
WIDE = Line(mbit=10_000, loss=0, queue=1000)
FILL_VALUE = 4096
# Each has half a megabyte under way: more would wait for longer than a request may take on a slow machine.
FILL_CLIENTS = 16


class Ledger(Writer):
    """Clients that write one key after another, and remember the acknowledged writes."""

    def __init__(self, url: str) -> None:
        super().__init__("ledger/", 0, *[self.put] * SCRIBES)
        self.url = url

    def put(self, key: str, _: int) -> int | None:
        try:
            response = call(self.url, "kv/put", {"key": encode(key), "value": encode(key)}, timeout=ANSWER_SECONDS)
            return int(response["header"]["revision"])
        except UNANSWERED:
            # Refused, or unknown: the write may exist or not.
            time.sleep(0.1)
            return None

    def missing(self) -> int:
        """The number of acknowledged writes that a linearizable read does not find."""
        request = {"key": encode("ledger/"), "range_end": encode("ledger0"), "keys_only": True}
        found = call(self.url, "kv/range", request, timeout=AFTER_SECONDS)
        return len(self.acknowledged.keys() - {decode(pair["key"]) for pair in found.get("kvs", [])})


class Series:
    """The generator's row for each second."""

    def __init__(self, path: str, generator: subprocess.Popen[str]) -> None:
        self.path = path
        while not os.path.exists(path):
            if generator.poll() is not None:
                raise Failed(f"the generator failed: {generator.communicate()[1].strip()}")
            time.sleep(0.01)
        self.begun = time.monotonic()

    def now(self) -> float:
        return time.monotonic() - self.begun

    def rows(self, since: float) -> list[dict[str, float]]:
        """The seconds that begin after that, as far as they are written."""
        with open(self.path, newline="") as file:
            rows = [row for row in csv.DictReader(file) if all(row.values())]
        return [{name: float(value) for name, value in row.items()} for row in rows if float(row["second"]) > since + 1]

    def back(self, since: float, rate: float) -> float | None:
        """The number of seconds until the rate had recovered."""
        rows = self.rows(since - 1)
        for index in range(len(rows) - BACK_SECONDS + 1):
            if statistics.mean(row["answers"] for row in rows[index : index + BACK_SECONDS]) >= BACK * rate:
                return index
        return None


@dataclass(frozen=True)
class Outage:
    """The costs of one outage."""

    before: float
    during: float
    gap_ms: float
    # Seconds from its end: until the rate was back, and until the member that was away knew what the others knew a second before.
    back: float | None
    level: float | None
    failed: float
    acknowledged: int
    lost: int

    HEAD: ClassVar[str] = "puts a second before | during | longest gap, ms | rate back, s | member level, s | failed | acknowledged | of these lost"

    def __str__(self) -> str:
        back, level = ("–" if seconds is None else f"{seconds:.0f}" for seconds in (self.back, self.level))
        cells = [number(self.before), number(self.during), number(self.gap_ms), back, level]
        return " | ".join([*cells, f"{self.failed:.0f}", f"{self.acknowledged:,}", str(self.lost)])


def fill(cluster: Far, generator: str, mebibytes: int, line: Line) -> None:
    """Writes this much data over links without losses, and then sets the links to `line`."""
    cluster.network.change(WIDE)
    words = ["put", "--prefill", "--key-space", str((mebibytes << 20) // FILL_VALUE), "--value-size", str(FILL_VALUE), "--timeout", "60s"]
    words += ["--clients", str(FILL_CLIENTS)]
    cluster.load(cluster.begin_load(generator, cluster.led_from(VIRGINIA), words, 1), PATIENCE_SECONDS)
    cluster.network.change(line)


def level(cluster: Far, away: list[int]) -> float:
    """Waits until these members are at most a second behind; returns how long that took."""
    begun = time.monotonic()
    others = [index for index in range(cluster.members) if index not in away]
    while time.monotonic() < begun + PATIENCE_SECONDS:
        target = cluster.revision(*others)
        time.sleep(1)
        if min(cluster.revision(member) for member in away) >= target:
            return time.monotonic() - begun
    raise Failed(f"{cluster.name}: a member was not level within {PATIENCE_SECONDS} s\n{cluster.logs()}")


def happen(kind: str, cluster: Far, series: Series, far: bool) -> tuple[float, float | None]:
    """Causes the outage; returns the time of its end, and how long members then took to catch up."""
    if kind == "kill":
        cluster.kill(cluster.leader())
        return series.now(), None
    if kind == "cut":
        region = TOKYO if far else IRELAND
        cluster.network.cut(region)
        time.sleep(CUT_SECONDS)
        cluster.network.heal(region)
        away = cluster.members_in(region)
    else:
        away = [cluster.start_late()]
    return series.now(), level(cluster, away)


def suffer(kind: str, cluster: Far, generator: str, clients: list[str], far: bool) -> Outage:
    """One outage under load. Clients are in Ireland if `far`, else in Virginia, at a member that does not lead."""
    leader = cluster.led_from(VIRGINIA)
    member = next(index for index in cluster.members_in(IRELAND if far else VIRGINIA) if index != leader)
    path = os.path.join(cluster.folder, "series.csv")
    load = cluster.begin_load(generator, member, ["put", *clients, "--series", path], PATIENCE_SECONDS)
    try:
        series = Series(path, load)
        with Ledger(cluster.url(member)) as ledger:
            time.sleep(WARM_UP_SECONDS + BEFORE_SECONDS)
            begun = series.now()
            before = statistics.median(row["answers"] for row in series.rows(WARM_UP_SECONDS))
            over, behind = happen(kind, cluster, series, far)
            while (back := series.back(over, before)) is None and series.now() < over + AFTER_SECONDS:
                time.sleep(1)
    finally:
        load.kill()
        load.communicate()
    rows = series.rows(begun - 1)
    cluster.calm()
    return Outage(
        before=before,
        during=statistics.median(row["answers"] for row in rows),
        gap_ms=max(row["longest_stall_ms"] for row in rows),
        back=back,
        level=behind,
        failed=sum(row["errors"] for row in rows),
        acknowledged=len(ledger.acknowledged),
        lost=ledger.missing(),
    )
