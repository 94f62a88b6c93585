"""Measures the phases of one workload on one store."""

import asyncio
import contextlib
import math
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field

import kube_usage as usage
from kube_client import Client
from kube_stores import SYNOD, Store
from rig.cluster import SETTLE_SECONDS, Failed

# A member is idle if it uses less than IDLE_CPU_SECONDS in IDLE_INTERVAL_SECONDS.
IDLE_CPU_SECONDS, IDLE_INTERVAL_SECONDS = 0.01, 0.3
# Synod's scrub starts after a minute, and reads a large store for many minutes at a fixed rate. A phase includes the scrub's CPU time,
# but does not wait for its end: after QUIET_INTERVALS in a row below QUIET_CPU_SECONDS, a member counts as idle too.
QUIET_CPU_SECONDS, QUIET_INTERVALS = 0.03, 10
PROBE_INTERVAL_SECONDS = 0.05
# Timers and background work alone can change a member's CPU time in a phase by this much.
RESOLUTION_CPU_SECONDS = IDLE_CPU_SECONDS


@dataclass
class Measurement:
    """The cost of a phase, summed over the members."""

    phase: str
    store: str
    operations: int
    cpu_seconds: float = math.nan
    client_cpu_seconds: float = math.nan
    seconds: float = math.nan
    resident_mib: float = math.nan
    anonymous_mib: float = math.nan
    written_mib: float = math.nan
    disk_mib: float = math.nan
    # For each member, by thread name.
    thread_nanoseconds: list[dict[str, int]] = field(default_factory=list)
    # Figures that only this phase has, by their labels.
    other: dict[str, float] = field(default_factory=dict)


class Run:
    def __init__(self, name: str, store: Store) -> None:
        self.name, self.store, self.arguments = name, store, store.arguments
        self.pids = [process.pid for process in store.processes]
        self.measurements: list[Measurement] = []
        self._clients: list[Client] = []

    def scaled(self, count: int) -> int:
        return max(1, round(count * float(self.arguments.scale)))

    async def connect(self, member: int = 0) -> Client:
        _, client = await asyncio.get_running_loop().create_connection(Client, self.store.hosts[member], self.store.clients[member])
        self._clients.append(client)
        await client.revision()
        return client

    async def connect_to_all(self) -> list[Client]:
        return [await self.connect(member) for member in range(self.store.members)]

    def disconnect(self) -> None:
        while self._clients:
            self._clients.pop().transport.abort()

    def require(self, holds: bool, failure: str) -> None:
        """Checks a guarantee of Synod. For the other stores, the table only shows the figures."""
        if self.name == SYNOD and not holds:
            raise Failed(failure)

    def cpu_seconds(self) -> float:
        return sum(map(usage.cpu_seconds, self.pids))

    def memory_mib(self, status_field: str) -> float:
        return sum(usage.memory_mib(pid, status_field) for pid in self.pids)

    async def settle(self) -> None:
        """Waits until the members have finished their background work."""
        deadline, quiet = time.monotonic() + SETTLE_SECONDS, 0
        while time.monotonic() < deadline:
            before = self.cpu_seconds()
            await asyncio.sleep(IDLE_INTERVAL_SECONDS)
            used = (self.cpu_seconds() - before) / len(self.pids)
            quiet = quiet + 1 if used < QUIET_CPU_SECONDS else 0
            if used < IDLE_CPU_SECONDS or quiet >= QUIET_INTERVALS:
                return
        raise Failed(f"the store is still busy {SETTLE_SECONDS} s after the last request")

    @contextlib.asynccontextmanager
    async def phase(self, name: str, operations: int = 1, writes: bool = False) -> AsyncIterator[Measurement]:
        """Measures a block. With `writes`, the cost includes the background work that follows it."""
        result, directory = Measurement(name, self.name, operations), self.store.folder
        with self._profile(name):
            threads, written = list(map(usage.thread_nanoseconds, self.pids)), usage.written_mib(directory)
            cpu, client_cpu, begun = self.cpu_seconds(), time.process_time(), time.monotonic()
            yield result
            result.seconds, result.client_cpu_seconds = time.monotonic() - begun, time.process_time() - client_cpu
            if writes:
                await self.settle()
            result.cpu_seconds = self.cpu_seconds() - cpu
            result.thread_nanoseconds = [dict(usage.thread_nanoseconds(pid) - before) for pid, before in zip(self.pids, threads, strict=True)]
        result.resident_mib, result.anonymous_mib = self.memory_mib("VmRSS"), self.memory_mib("RssAnon")
        if writes:
            result.written_mib, result.disk_mib = usage.written_mib(directory) - written, usage.disk_mib(directory)
        self.measurements.append(result)

    @contextlib.asynccontextmanager
    async def probed_phase(self, name: str, operations: int = 1) -> AsyncIterator[None]:
        """Measures a block that writes, and also how long it delays the puts of another client."""
        client, slowest, is_running = await self.connect(), 0.0, True

        async def probe() -> None:
            nonlocal slowest
            while is_running:
                begun = time.monotonic()
                await client.put(b"/probe", b"")
                slowest = max(slowest, time.monotonic() - begun)
                await asyncio.sleep(PROBE_INTERVAL_SECONDS)

        async with self.phase(name, operations, writes=True) as result:
            prober = asyncio.create_task(probe())
            yield
            is_running = False
        await prober
        result.other["slowest other put, ms"] = slowest * 1000

    async def repeat(self, name: str, times: int, read: Callable[[], Awaitable[object]]) -> None:
        async with self.phase(name, times):
            for _ in range(times):
                await read()

    def _profile(self, phase: str) -> contextlib.AbstractContextManager[None]:
        if self.name != SYNOD or not self.arguments.perf or not re.search(self.arguments.perf, phase):
            return contextlib.nullcontext()
        return usage.profile(self.pids, self.arguments.perf_options.split(), re.sub(r"\W+", "_", phase) + ".perf")
