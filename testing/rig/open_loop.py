"""A writer that starts requests at a fixed rate without waiting for earlier ones, so a lost one hides no recovery."""

import asyncio
import itertools
import json
import math
import statistics
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from rig.gateway import encode
from rig.writer import Background

Job = Coroutine[None, None, None]
# A longer time without a response is an outage.
OUTAGE_SECONDS = 0.5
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
        outage_ends = [later for earlier, later in self.gaps(fault, end) if later - earlier > OUTAGE_SECONDS]
        recovered = max([first, *outage_ends])
        return recovered - fault if recovered < end else math.inf

    def median_ms(self, start: float, end: float) -> float:
        latencies = [ended - begun for begun, ended in self.times if start < ended < end]
        return statistics.median(latencies or [math.inf]) * 1e3


class OpenLoopWriter(Background):
    """Writes one key through the JSON gateway of one member, with a connection for each request."""

    def __init__(self, address: tuple[str, int], key: str, interval: float, timeout: float) -> None:
        super().__init__([lambda: asyncio.run(self._run_jobs())])
        self.address, self.key, self.interval, self.timeout = address, encode(key), interval, timeout
        self.writes = Responses()
        self.written_revision = 0

    def jobs(self) -> list[Job]:
        """Returns what runs concurrently during the `with` block."""
        return [repeat(self.write, self.interval)]

    async def _run_jobs(self) -> None:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(job) for job in self.jobs()]
            while not self.stopping.is_set():
                await asyncio.sleep(self.interval)
            for task in tasks:
                task.cancel()

    @asynccontextmanager
    async def post(self, path: str, message: object) -> AsyncIterator[asyncio.StreamReader]:
        """Sends a request, and yields the body of a successful response."""
        body = json.dumps(message)
        reader, writer = await asyncio.open_connection(*self.address, limit=MAX_LINE_BYTES)
        try:
            head = f"POST /v3/{path} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json"
            writer.write(f"{head}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
            if (await reader.readuntil(b"\r\n\r\n"))[9:12] != b"200":
                raise ConnectionError(f"{path} was rejected")
            yield reader
        finally:
            writer.close()

    async def call(self, path: str, message: object) -> Any:
        """Returns the response, or None if the request fails or times out."""
        try:
            async with asyncio.timeout(self.timeout), self.post(path, message) as body:
                return json.loads(await body.readline())
        except (OSError, EOFError, ValueError):
            return None

    async def write(self) -> None:
        begun = time.monotonic()
        if response := await self.call("kv/put", {"key": self.key, "value": self.key}):
            self.writes.times.append((begun, time.monotonic()))
            self.written_revision = max(self.written_revision, int(response["header"]["revision"]))


async def repeat(request: Callable[[], Job], interval: float) -> None:
    async with asyncio.TaskGroup() as group:
        while True:
            group.create_task(request())
            await asyncio.sleep(interval)
