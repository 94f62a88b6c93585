"""Nodes of Synod under callgrind, in which as little as possible depends on time."""

import argparse
import contextlib
import os
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TextIO

import callgrind
from callgrind import SYSTEM_CALLS, WAITS, Counts
from rig.cluster import Synod, fetch
from rig.polling import Poller

PATIENCE_SECONDS = 300
POLL_SECONDS = 0.001
SETTINGS = (
    # Few timers, and no timeouts or warnings because valgrind is slow.
    "timing.heartbeat_interval=1s", "timing.election_timeout=10s", "timing.request_timeout=1m",
    "timing.slow_node_threshold=0", "log.slow_request=0", "scrub.bytes_per_second=0",
    # The default depends on the machine.
    "limits.memory_budget=1GiB",
)
# The beginnings of the names of threads that run by the clock, and not for a request.
BACKGROUND_THREADS = ("archiver", "checks", "delays", "hasher", "key-counter", "memory", "rocksdb", "storage")
# The largest periodic tasks of the other threads. The less there is to subtract, the smaller the error.
PERIODIC_FUNCTIONS = (
    "node_engine::driver::*::on_signal",
    "node_server::certificates::inventory::list_peer",
    "node_server::certificates::renewal::run::{{closure}}",
    "node_server::keyspaces::supervisor::KeyspaceSupervisor::run::{{closure}}",
    "node_server::maintenance::expiry::*::run::{{closure}}",
)
# The node reads this file after a read that took 2 ms, which under valgrind happens by chance.
SLOW_READ_CHECK = "/proc/thread-self/io"


@dataclass(frozen=True)
class Conditions:
    """What must not change during a workload."""

    leader: int
    # The ballot and the last flushed slot of each member.
    members: list[tuple[str, int]]


@dataclass
class Window:
    """What the node did in a period, by the name of the thread."""

    log: TextIO
    threads: defaultdict[str, Counts] = field(default_factory=lambda: defaultdict(Counts))
    seconds: float = 0
    rounds: list[Counter[tuple[int, str]]] = field(default_factory=list)

    def end_round(self) -> None:
        self.rounds.append(callgrind.parse_system_calls(self.log.read(), SLOW_READ_CHECK))

    def count_system_calls(self, threads: dict[int, str]) -> None:
        """Counts each call as often in every round as in the lower quartile of them, because timers only add calls."""
        calls: defaultdict[tuple[str, str], list[int]] = defaultdict(lambda: [0] * len(self.rounds))
        for index, counts in enumerate(self.rounds):
            for (number, call), count in counts.items():
                if number in threads:
                    calls[threads[number], call][index] += count
        for (thread, call), by_round in calls.items():
            metric = WAITS if call in callgrind.WAIT_CALLS else SYSTEM_CALLS
            self.threads[thread].count(metric, call, sorted(by_round)[len(by_round) // 4] * len(by_round))


@dataclass(frozen=True)
class CountedNode:
    """A process under callgrind, and the directory of its log and profiles."""

    pid: int
    folder: Path

    def send(self, command: str) -> None:
        callgrind.send(self.pid, str(self.folder), command)

    def is_busy(self) -> bool:
        """Whether a thread runs, or waits for a CPU or the disk."""
        for task in os.listdir(f"/proc/{self.pid}/task"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                with open(f"/proc/{self.pid}/task/{task}/stat", "rb", buffering=0) as stat:
                    if stat.read().rpartition(b") ")[2][:1] in (b"R", b"D"):
                        return True
        return False

    @contextlib.contextmanager
    def window(self, name: str) -> Iterator[Window]:
        """Counts what the node does in the block. The result is complete after it."""
        folder = self.folder
        with open(folder / callgrind.LOG, errors="replace") as log:
            self.send("zero")
            log.seek(0, os.SEEK_END)
            window, begun = Window(log), time.monotonic()
            yield window
            window.seconds = time.monotonic() - begun
        self.send("dump")
        names = callgrind.thread_names(self.pid, str(folder))
        counted = {number: thread for number, thread in names.items() if not thread.startswith(BACKGROUND_THREADS)}
        window.count_system_calls(counted)
        for path in list(folder.glob("callgrind.*-*")):
            if (number := int(path.name.rpartition("-")[2])) in counted:
                with open(path, errors="replace") as profile:
                    window.threads[counted[number]].add(callgrind.parse_profile(profile))
            path.replace(folder / f"{name}.{names.get(number, 'ended')}.{number}.callgrind")


class CountedCluster(Synod):
    overrides = SETTINGS

    def __init__(self, arguments: argparse.Namespace, members: int) -> None:
        super().__init__(arguments, members=members)
        self.nodes: list[CountedNode] = []

    def begin(self, command: list[str], index: int) -> subprocess.Popen[bytes]:
        folder = Path(self.folder, f"profiles-{index + 1}")
        folder.mkdir()
        # On one CPU, a node has the same threads on every machine. With SCHED_BATCH, a thread is not preempted by
        # one that it wakes, so threads take turns in nearly the same order in every run.
        scheduling = ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0))), "chrt", "--batch", "0"]
        process = super().begin([*scheduling, *callgrind.wrap(command, str(folder), PERIODIC_FUNCTIONS)], index)
        self.nodes.append(CountedNode(process.pid, folder))
        return process

    def start(self) -> None:
        super().start()
        # On a busy machine, valgrind needs longer than `Cluster` waits.
        self.wait_until("all members are healthy", self.ready, PATIENCE_SECONDS)

    def wait_until_idle(self) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        # One scan can miss work that moves to a thread which it has already seen.
        while any(node.is_busy() for node in 2 * self.nodes):
            if time.monotonic() > deadline:
                raise self.failure(f"the nodes were not idle within {PATIENCE_SECONDS} s")
            time.sleep(POLL_SECONDS)

    def statuses(self) -> list[Any]:
        urls = (f"http://{host}:{port}/v1/status" for host, port in zip(self.hosts, self.pages, strict=True))
        return [fetch(url, timeout=PATIENCE_SECONDS) for url in urls]

    def conditions(self) -> Conditions:
        statuses = self.statuses()
        return Conditions(statuses[0]["leader"] - 1, [(status["ballot"], status["flushed"]) for status in statuses])

    def reset_state(self) -> None:
        """Leaves all rows in one sorted run on disk.

        Only a timer flushes so little data: 30 seconds after the first write. So the next flush is that far away.
        """

        def is_flushed() -> bool:
            return all(status["leader"] and status["flushed"] >= status["applied"] for status in self.statuses())

        Poller(PATIENCE_SECONDS, interval_seconds=1, failure=self.failure)("the nodes flush their state", is_flushed)
        for index in range(self.members):
            fetch(f"{self.url(index)}/v3/maintenance/defragment", b"{}", PATIENCE_SECONDS)

    @contextlib.contextmanager
    def windows(self, name: str) -> Iterator[list[Window]]:
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(node.window(name)) for node in self.nodes]
