#!/usr/bin/env python3
"""Injects faults into real nodes in three regions, and checks that the explanations of slow writes name them.

The round trips are 70, 152 and 204 ms. Virginia leads, and clients write there and in Ireland.

  faults    A slow fsync, a slow link, packet loss and a paused process, each at the leader and at the voters of its
            nearest quorum, and a distant leader. For each, 19 of 20 explanations must name the injected cause.
            `synod status` must also name a slow disk that persists, and stop when the disk recovers.
  healthy   Ten minutes of writes from all regions on the real disk, in which `synod status` must name no cause.

The setups are `direct`, with a node in each region; `relays`, with two nodes each in Ireland and Tokyo, of which one
forwards proposals to the other; and `skewed`, which also has clocks that differ by minutes and run at different rates.

The machine must be otherwise idle, because a lack of CPU time slows writes too.

Examples, as root:
  ./dev trial slow-writes                      both parts, in about 25 minutes
  ./dev trial slow-writes --parts faults --setups relays --faults loss,pause
  ./dev trial slow-writes --parts healthy --minutes 2

Exit codes: 0 all checks passed; 1 one failed; 2 wrong arguments, or something is missing on this machine.
"""

import argparse
import json
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import network
import options
from network import Line, Network, Region
from regions import IRELAND, TOKYO, VIRGINIA, Far
from rig.cluster import Failed, Synod, run_script
from rig.gateway import UNANSWERED, Object, call, encode, fetch
from rig.writer import Background, Writer
from simulated_disk import SimulatedDisk, compile_library

SETUPS = ("direct", "relays", "skewed")
FAULTS = ("fsync", "delay", "loss", "pause", "distance", "persistence")
LINE = Line(mbit=100, loss=0, queue=100)

HEALTHY_FSYNC_MS, SLOW_FSYNC_MS = 1, 120
# Added to each way of a region's link.
DELAY_MS = 30
LOSS_PERCENT = 10
# A process is paused for less than the election timeout.
PAUSED_SECONDS, RUNNING_SECONDS = 0.3, 0.5
# Each node's clocks are this much further ahead, and faster, than those of the previous node.
SKEW_SECONDS, SKEW_PPM = 47, 250

REQUIRED_SHARE = 19 / 20
# The nodes learn their usual round trips in this time, after the start and after a fault.
CALM_SECONDS = 12
FAULT_SECONDS = 120
STATUS_PREFIX = "SLOW WRITES: "


class Stage(Far, Synod):
    """A cluster whose disks, links, processes and clocks can be changed."""

    stop_signal = signal.SIGKILL

    def __init__(self, arguments: argparse.Namespace, net: Network, is_skewed: bool, has_real_disk: bool) -> None:
        super().__init__(arguments, net)
        self.is_skewed = is_skewed
        folder = Path(self.folder)
        self.libraries = [compile_library(folder, Path(__file__).with_name("skewed_clock.c"))] if is_skewed else []
        self.disks: list[SimulatedDisk] = []
        if not has_real_disk:
            self.libraries.append(library := compile_library(folder))
            self.disks = [SimulatedDisk(library, folder / f"disk-{index}") for index in range(self.members)]
        for disk in self.disks:
            disk.configure(None, HEALTHY_FSYNC_MS)

    def spawn(self, command: list[str]) -> None:
        index = len(self.processes)
        launcher = self.disks[index].launcher if self.disks else ["env"]
        preload = ":".join(map(str, self.libraries))
        super().spawn([*launcher, f"LD_PRELOAD={preload}", f"CLOCK_SKEW_SECONDS={index * SKEW_SECONDS}", *command])

    def more(self, index: int) -> list[str]:
        return ["--set", f"clock_rate_ppm={index * SKEW_PPM}"] if self.is_skewed else []

    def writers(self, *regions: Region) -> Writer:
        def put(index: int, key: str, _: int) -> int | None:
            try:
                response = call(self.url(index), "kv/put", {"key": encode(key), "value": encode("value")})
            except UNANSWERED:
                return None
            return int(response["header"]["revision"])

        return Writer("slow/", 0.03, *(partial(put, self.members_in(region)[0]) for region in regions))

    def explanations(self, since: float) -> list[Object]:
        """Returns the slow writes of all nodes that began after `since`, the earliest first."""
        asked = time.monotonic()
        report = fetch(f"http://{self.hosts[-1]}:{self.pages[-1]}/v1/slow-writes?writes=true", timeout=10)
        return [write for write in reversed(report["writes"]) if write["age_ms"] / 1000 < asked - since]

    def is_calm(self) -> bool:
        time.sleep(1)
        return not self.explanations(time.monotonic() - CALM_SECONDS / 2)

    def named_causes(self) -> list[str]:
        """Returns the lines of `synod status` about slow writes."""
        command = [self.arguments.synod, "status", "--endpoints", self.admin_endpoints()]
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
        if done.returncode != 0:
            raise self.failure(f"synod status failed: {done.stdout}{done.stderr}")
        return [line for line in done.stdout.splitlines() if line.startswith(STATUS_PREFIX)]

    @contextmanager
    def slow_disk(self, index: int) -> Iterator[None]:
        self.disks[index].configure(None, SLOW_FSYNC_MS)
        try:
            yield
        finally:
            self.disks[index].configure(None, HEALTHY_FSYNC_MS)

    @contextmanager
    def bad_link(self, region: Region, delay_ms: float, loss_percent: float) -> Iterator[None]:
        longer = replace(region, milliseconds=region.milliseconds + delay_ms)
        self.network.tell(replace(LINE, loss=loss_percent).words(longer))
        try:
            yield
        finally:
            self.network.tell(LINE.words(region))

    def pauses(self, index: int) -> Background:
        def repeat() -> None:
            for _ in pausing.turns(RUNNING_SECONDS):
                self.processes[index].send_signal(signal.SIGSTOP)
                time.sleep(PAUSED_SECONDS)
                self.processes[index].send_signal(signal.SIGCONT)

        pausing = Background([repeat])
        return pausing

    @contextmanager
    def distant_leader(self) -> Iterator[None]:
        self.led_from(self.network.regions[-1])
        yield
        self.led_from(self.network.regions[0])


@dataclass(frozen=True)
class Fault:
    kind: str
    place: str
    inject: Callable[[], AbstractContextManager[Any]]
    is_named_by: Callable[[Object], bool]


def name(index: int) -> str:
    return f"m{index + 1}"


def is_at_node(kind: str, indexes: list[int], cause: Object) -> bool:
    return cause["kind"] == kind and cause["node"] in map(name, indexes)


def is_at_link(kind: str, inside: list[int], cause: Object) -> bool:
    """Returns whether the cause is a link that leaves the region of the nodes `inside`."""
    return cause["kind"] == kind and len(set(cause["between"]) & set(map(name, inside))) == 1


def faults(stage: Stage) -> Iterator[Fault]:
    virginia, ireland, tokyo = stage.network.regions
    for role, region in (("leader", virginia), ("voter", ireland)):
        members = stage.members_in(region)
        for index in members:
            place = f"{role} {name(index)}"
            yield Fault("fsync", place, partial(stage.slow_disk, index), partial(is_at_node, "disk", [index]))
            yield Fault("pause", place, partial(stage.pauses, index), partial(is_at_node, "paused", [index]))
        place = f"{role}'s region"
        delay, loss = partial(stage.bad_link, region, DELAY_MS, 0), partial(stage.bad_link, region, 0, LOSS_PERCENT)
        yield Fault("delay", place, delay, partial(is_at_link, "link_delay", members))
        yield Fault("loss", place, loss, partial(is_at_link, "packet_loss", members))
    is_distant = partial(is_at_node, "distant_leader", stage.members_in(tokyo))
    yield Fault("distance", "leader in Tokyo", stage.distant_leader, is_distant)


def check_fault(stage: Stage, setup: str, fault: Fault) -> bool:
    """Judges the first explanations after the injection, and prints a row."""
    wanted = stage.arguments.explanations
    time.sleep(CALM_SECONDS)
    stage.wait_until("no write is slow without a fault, which needs an idle machine", stage.is_calm, FAULT_SECONDS)
    if stage.leader() != 0:
        raise stage.failure(f"the leader has changed before the fault {fault.kind}")
    with fault.inject():
        since, writes = time.monotonic(), list[Object]()
        while len(writes) < wanted and time.monotonic() < since + FAULT_SECONDS:
            time.sleep(2)
            writes = stage.explanations(since)[:wanted]

    wrong = [write for write in writes if not fault.is_named_by(write["cause"])]
    right = len(writes) - len(wrong)
    passed: bool = right >= REQUIRED_SHARE * wanted
    causes = Counter(describe(write["cause"]) for write in wrong)
    others = ", ".join(f"{count} {cause}" for cause, count in causes.most_common())
    result = "ok" if passed else "FAILED"
    print(f"| {setup} | {fault.kind} | {fault.place} | {right} of {len(writes)} | {others} | {result} |", flush=True)
    with Path(stage.folder, "wrong-causes.jsonl").open("a") as file:
        file.writelines(json.dumps({"fault": f"{fault.kind}, {fault.place}"} | write) + "\n" for write in wrong)
    return passed


def describe(cause: Object) -> str:
    return " ".join([cause["kind"], *cause.get("between", [cause.get("node", "")])]).strip()


def check_persistence(stage: Stage, setup: str) -> None:
    def is_quiet() -> bool:
        return not stage.named_causes()

    def is_named() -> bool:
        time.sleep(2)
        return any(line.startswith(f"{STATUS_PREFIX}slow disk at {name(1)} ") for line in stage.named_causes())

    stage.wait_until("the status names no cause", is_quiet, FAULT_SECONDS)
    with stage.slow_disk(1):
        stage.wait_until("the status names the slow disk", is_named, FAULT_SECONDS)
    stage.wait_until("the status no longer names the disk", is_quiet, FAULT_SECONDS)
    print(f"| {setup} | persistence | voter {name(1)} | named by the status | | ok |", flush=True)


@contextmanager
def running(arguments: argparse.Namespace, setup: str, has_real_disk: bool) -> Iterator[Stage]:
    size = 1 if setup == "direct" else 2
    regions = (
        replace(VIRGINIA, hosts=("us1",)),
        replace(IRELAND, hosts=("eu1", "eu2")[:size]),
        replace(TOKYO, hosts=("ap1", "ap2")[:size]),
    )
    with Network(regions, LINE) as net, Stage(arguments, net, setup == "skewed", has_real_disk) as stage:
        stage.led_from(regions[0])
        yield stage


def run_faults(arguments: argparse.Namespace, setup: str) -> bool:
    with running(arguments, setup, has_real_disk=False) as stage, stage.writers(*stage.network.regions[:2]):
        results = [check_fault(stage, setup, fault) for fault in faults(stage) if fault.kind in arguments.faults]
        if "persistence" in arguments.faults:
            check_persistence(stage, setup)
    return all(results)


def run_healthy(arguments: argparse.Namespace) -> bool:
    with running(arguments, "relays", has_real_disk=True) as stage, stage.writers(*stage.network.regions) as writers:
        since, named = time.monotonic(), list[str]()
        while time.monotonic() < since + arguments.minutes * 60:
            time.sleep(5)
            named += stage.named_causes()
        causes = Counter(describe(write["cause"]) for write in stage.explanations(since))
    written = len(writers.acknowledged)
    print(f"healthy: {written} writes in {arguments.minutes:g} min; the last slow ones by cause: {dict(causes)}")
    print("\n".join(named) if named else "healthy: the status has named no cause", flush=True)
    # Without writes, there would be nothing to name.
    return not named and written >= arguments.minutes * 60


def run(arguments: argparse.Namespace) -> int:
    results = []
    try:
        if "faults" in arguments.parts:
            print("| setup | fault | at | named | other causes | result |\n|---|---|---|---|---|---|", flush=True)
            results += [run_faults(arguments, setup) for setup in arguments.setups]
        if "healthy" in arguments.parts:
            results.append(run_healthy(arguments))
    except Failed as error:
        print(f"slow_writes: {error}", file=sys.stderr)
        return 1
    return 0 if all(results) else 1


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=options.executable, required=True)
    parser.add_argument("--parts", type=options.among("faults", "healthy"), default=["faults", "healthy"])
    parser.add_argument("--setups", type=options.among(*SETUPS), default=SETUPS, help=", ".join(SETUPS))
    parser.add_argument("--faults", type=options.among(*FAULTS), default=FAULTS, help=", ".join(FAULTS))
    parser.add_argument("--explanations", type=options.positive(int), default=20, help="how many are judged per fault")
    parser.add_argument("--minutes", type=options.positive(float), default=10, help="the duration of `healthy`")
    options.add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    if missing := network.missing():
        parser.error(missing)
    return network.isolated(partial(run, arguments))


if __name__ == "__main__":
    run_script(main)
