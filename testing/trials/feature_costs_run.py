"""Measures the CPU time of one cluster's operations for feature_costs.py."""

import asyncio
import itertools
import random
import resource
import ssl
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import kube_usage as usage
from kube_client import in_parallel
from kube_run import RESOLUTION_CPU_SECONDS
from kube_stores import Store
from rig.client import Client, Stream, under
from rig.cluster import Failed, require
from rig.gateway import trust
from rig.schema import Fields

ALL = under(b"/k/")
LEASE_SECONDS = 900
KEYS_PER_TRANSACTION = 100
# Longer than the interval of etcd's backend commits.
QUIET_SECONDS = 0.15
# A member is quiet if it uses less than this share of a core beyond its idle rate.
QUIET_CPU_SHARE = 0.015
MAX_QUIET_INTERVALS = 100
IDLE_SAMPLE_SECONDS = 1
MIN_REPEATS, MAX_REPEAT_SECONDS = 2, 2
# Both stores start some background work on timers of up to a second.
TIMER_SECONDS = 1.2
# A step takes its number, and returns whether the responses were correct.
Step = Callable[[int], Awaitable[object]]


def key(number: int) -> bytes:
    return b"/k/%07d/" % number


def ten_keys(number: int) -> Fields:
    return {"key": key(10 * number), "range_end": key(10 * number + 10)}


def put(name: bytes, size: int = 256, **fields: Any) -> Fields:
    return {"key": name, "value": random.randbytes(size), **fields}


def checked(call: Callable[[int], Awaitable[Any]], check: Callable[[Any], object]) -> Step:
    async def step(number: int) -> object:
        return check(await call(number))

    return step


async def call_for_each(client: Client, method: str, requests: list[Fields]) -> None:
    await in_parallel(64, range(len(requests)), lambda number: client(method, **requests[number]))


async def fill(client: Client, numbers: Iterable[int], size: int = 256, **fields: Any) -> int:
    """Writes these keys in transactions, and returns the last revision."""
    puts, revision = ({"request_put": put(key(number), size, **fields)} for number in numbers), 0
    while batch := list(itertools.islice(puts, KEYS_PER_TRANSACTION)):
        revision = (await client("Txn", success=batch)).header.revision
    return revision


async def receive(stream: Stream, events: int, created: int = 0) -> bool:
    """Reads a watch stream, and returns whether exactly that many events and creations arrived."""
    while events > 0 or created > 0:
        response = await stream.receive()
        require(not response.canceled, f"a watch was cancelled: {response.cancel_reason}")
        events, created = events - len(response.events), created - response.created
    return events == created == 0


async def open_watches(client: Client, watches: list[Fields], events: int = 0) -> Stream:
    """Creates the watches on a new stream, and waits for that many past events."""
    stream = Stream(client, "Watch")
    for watch in watches:
        stream.send(create_request=watch)
    require(await receive(stream, events, len(watches)), "a watch delivered too many events")
    return stream


async def watch_and_close(client: Client, watches: list[Fields], events: int = 0) -> bool:
    with await open_watches(client, watches, events):
        return True


@dataclass(frozen=True)
class Cost:
    # CPU microseconds per operation, unless the name of the cell has another unit.
    value: float
    # The largest difference that timers and background work alone can cause.
    resolution: float = 0
    # Whether the operations took less CPU time than the idle members did meanwhile.
    is_noisy: bool = False


class Run:
    """One scenario on one cluster. `follower` is the leader's client if the cluster has one member."""

    leader: Client
    follower: Client

    def __init__(self, store: Store, costs: dict[str, Cost]) -> None:
        self.store, self.costs, self.synod = store, costs, store.arguments.synod
        self.idle_rate = 0.0
        self._clients: list[Client] = []
        self._tls = self._create_tls_context() if store.tls else None

    async def start(self) -> None:
        await self.connect_to_all()
        await self.settle(intervals=5)
        self.idle_rate = await self.cpu_rate(IDLE_SAMPLE_SECONDS)

    async def connect(self, member: int = 0) -> Client:
        self._clients.append(await Client.connect(self.store, member, self._tls))
        return self._clients[-1]

    async def connect_to_all(self) -> None:
        leader = None
        for member in range(self.store.members):
            client = await self.connect(member)
            status = await client("Status")
            if status.leader == status.header.member_id:
                leader = client
            else:
                self.follower = client
        if not leader:
            raise Failed("there is no leader")
        self.leader = leader
        if self.store.members == 1:
            self.follower = leader

    def disconnect(self) -> None:
        while self._clients:
            self._clients.pop().transport.abort()

    def kill(self) -> None:
        self.disconnect()
        self.store.kill(*range(self.store.members))
        self.idle_rate = 0

    async def start_again(self) -> None:
        for member in range(self.store.members):
            self.store.start_again(member)
        self.store.wait_until("all members are healthy again", self.store.ready)
        await self.connect_to_all()

    async def measure(self, name: str, step: Step, steps: int = 1, operations: int = 1, linger: float = 0) -> None:
        """Measures that many steps of `operations` each, and the background work that starts within `linger` s."""
        await self._measure(name, step, range(steps), operations, linger)

    async def repeat(self, name: str, step: Step, operations: int = 1) -> None:
        """Measures a step whose cost does not depend on earlier ones, until it has taken --cpu-seconds in total."""

        def numbers() -> Iterable[int]:
            enough = self.cpu_seconds() + self.store.arguments.cpu_seconds
            deadline = time.monotonic() + MAX_REPEAT_SECONDS
            for number in itertools.count():
                if number >= MIN_REPEATS and (self.cpu_seconds() >= enough or time.monotonic() >= deadline):
                    return
                yield number

        await self._measure(name, step, numbers(), operations, linger=0)

    def command(self, *words: str) -> Step:
        async def step(_: int) -> bool:
            self.store.run_once(list(words))
            return True

        return step

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the members and of all finished commands."""
        running = [process.pid for process in self.store.processes if process.poll() is None]
        finished = resource.getrusage(resource.RUSAGE_CHILDREN)
        return sum(map(usage.cpu_seconds, running)) + finished.ru_utime + finished.ru_stime

    async def cpu_rate(self, seconds: float) -> float:
        before, started = self.cpu_seconds(), time.monotonic()
        await asyncio.sleep(seconds)
        return (self.cpu_seconds() - before) / (time.monotonic() - started)

    async def settle(self, intervals: int = MAX_QUIET_INTERVALS) -> None:
        """Waits until the members have finished their background work."""
        for _ in range(intervals):
            if await self.cpu_rate(QUIET_SECONDS) < self.idle_rate + QUIET_CPU_SHARE * self.store.members:
                return

    async def _measure(self, name: str, step: Step, numbers: Iterable[int], operations: int, linger: float) -> None:
        await self.settle()
        before, started, steps = self.cpu_seconds(), time.monotonic(), 0
        for number in numbers:
            require(await step(number), f"{name}: a response was wrong")
            steps += 1
        await asyncio.sleep(linger)
        await self.settle()

        idle = self.idle_rate * (time.monotonic() - started)
        used = max(0, self.cpu_seconds() - before - idle)
        resolution = RESOLUTION_CPU_SECONDS * self.store.members + idle
        unit = 1e6 / steps / operations
        self.costs[name] = Cost(used * unit, resolution * unit, is_noisy=used <= idle)

    def _create_tls_context(self) -> ssl.SSLContext:
        self.store.run_once([self.synod, "certs", "client", "--dir=certs", "--name=app", "--offline"])
        directory = Path(self.store.folder, "certs")
        context = trust(directory / "ca.pem")
        context.load_cert_chain(directory / "client-app.pem", directory / "client-app.key")
        context.set_alpn_protocols(["h2"])
        return context
