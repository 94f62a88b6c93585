"""The clients of `link_failures.py`. They use etcd's JSON API, and never switch to another member."""

import asyncio
import base64
import itertools
import json
import math
import statistics
import threading
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any, Self

from failover_stage import wait_until
from regions import Far

REQUEST_INTERVAL = 0.05
REQUEST_TIMEOUT = 5
# A longer time without a response is an outage.
OUTAGE_SECONDS = 0.5
LEASE_SECONDS = 5
KEEP_ALIVE_INTERVAL = 0.5
MAX_LINE_BYTES = 1 << 22


class Responses:
    """When each successful request began and ended, in the order of their ends."""

    def __init__(self) -> None:
        self.times: list[tuple[float, float]] = []

    def gaps(self, start: float, end: float) -> list[tuple[float, float]]:
        return list(itertools.pairwise([start, *(ended for _, ended in self.times if start < ended < end), end]))

    def longest_pause(self, start: float, end: float) -> float:
        return max(later - earlier for earlier, later in self.gaps(start, end))

    def recovery(self, fault: float, end: float) -> float:
        """The time from a fault until a later request has succeeded, and no outage follows before `end`."""
        first = min((ended for begun, ended in self.times if begun > fault), default=end)
        recovered = max([first, *(later for earlier, later in self.gaps(fault, end) if later - earlier > OUTAGE_SECONDS)])
        return recovered - fault if recovered < end else math.inf

    def median_ms(self, start: float, end: float) -> float:
        return statistics.median([ended - begun for begun, ended in self.times if start < ended < end] or [math.inf]) * 1e3


class Client:
    """Writes, reads and watches one key, and holds a lease. It starts requests at a fixed rate without waiting for earlier ones."""

    def __init__(self, cluster: Far, member: int) -> None:
        self.member = member
        self.address = cluster.hosts[member], cluster.clients[member]
        self.key = base64.b64encode(cluster.names[member].encode()).decode()
        self.lease = {"ID": member + 1}
        self.writes, self.reads = Responses(), Responses()
        self.written_revision = self.watched_revision = self.renewals = 0
        self.watch_failed = self.stopping = False
        self.thread = threading.Thread(target=lambda: asyncio.run(self.run()), daemon=True)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping = True
        self.thread.join()

    def wait_until_served(self) -> None:
        wait_until("a client is served", lambda: all((self.writes.times, self.reads.times, self.watched_revision, self.renewals)))

    def has_watch(self) -> bool:
        """Whether the first watch stream has delivered every write exactly once."""
        revision, deadline = self.written_revision, time.monotonic() + REQUEST_TIMEOUT
        while self.watched_revision < revision and not self.watch_failed and time.monotonic() < deadline:
            time.sleep(REQUEST_INTERVAL)
        return self.watched_revision >= revision and not self.watch_failed

    def has_lease(self) -> bool:
        response = asyncio.run(self.call("lease/timetolive", self.lease))
        return response is not None and int(response.get("TTL", 0)) > 0

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            jobs = [repeat(self.write, REQUEST_INTERVAL), repeat(self.read, REQUEST_INTERVAL), self.watch(), self.hold_lease()]
            tasks = [group.create_task(job) for job in jobs]
            while not self.stopping:
                await asyncio.sleep(REQUEST_INTERVAL)
            for task in tasks:
                task.cancel()

    @asynccontextmanager
    async def post(self, path: str, message: object) -> AsyncIterator[asyncio.StreamReader]:
        """Sends a request, and yields the body of a successful response."""
        body = json.dumps(message)
        reader, writer = await asyncio.open_connection(*self.address, limit=MAX_LINE_BYTES)
        try:
            head = f"POST /v3/{path} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
            writer.write(f"{head}\r\n\r\n{body}".encode())
            if (await reader.readuntil(b"\r\n\r\n"))[9:12] != b"200":
                raise ConnectionError(f"{path} was rejected")
            yield reader
        finally:
            writer.close()

    async def call(self, path: str, message: object) -> Any:
        """Returns the response, or None if the request fails or times out."""
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT), self.post(path, message) as body:
                return json.loads(await body.readline())
        except (OSError, EOFError, ValueError):
            return None

    async def write(self) -> None:
        begun = time.monotonic()
        if response := await self.call("kv/put", {"key": self.key, "value": self.key}):
            self.writes.times.append((begun, time.monotonic()))
            self.written_revision = max(self.written_revision, int(response["header"]["revision"]))

    async def read(self) -> None:
        begun = time.monotonic()
        if await self.call("kv/range", {"key": self.key}):
            self.reads.times.append((begun, time.monotonic()))

    async def watch(self) -> None:
        versions = itertools.count(1)
        try:
            async with self.post("watch", {"create_request": {"key": self.key, "start_revision": 1}}) as body:
                async for line in body:
                    for event in json.loads(line)["result"].get("events", []):
                        self.watch_failed |= int(event["kv"]["version"]) != next(versions)
                        self.watched_revision = int(event["kv"]["mod_revision"])
        except (OSError, EOFError, ValueError, KeyError):
            # An error counts like any other end of the stream.
            pass
        self.watch_failed = True

    async def hold_lease(self) -> None:
        while not await self.call("lease/grant", {**self.lease, "TTL": LEASE_SECONDS}):
            await asyncio.sleep(KEEP_ALIVE_INTERVAL)
        await repeat(self.renew, KEEP_ALIVE_INTERVAL)

    async def renew(self) -> None:
        response = await self.call("lease/keepalive", self.lease)
        self.renewals += "result" in (response or {})


async def repeat(request: Callable[[], Coroutine[None, None, None]], interval: float) -> None:
    async with asyncio.TaskGroup() as group:
        while True:
            group.create_task(request())
            await asyncio.sleep(interval)
