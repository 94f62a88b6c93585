"""The clients of `link_failures.py`. They use etcd's JSON API, and never switch to another member."""

import asyncio
import itertools
import json
import time

from failover_stage import wait_until
from regions import Far
from rig.open_loop import Job, OpenLoopWriter, Responses, repeat

REQUEST_INTERVAL = 0.05
REQUEST_TIMEOUT = 5
LEASE_SECONDS = 5
KEEP_ALIVE_INTERVAL = 0.5


class Client(OpenLoopWriter):
    """Writes, reads and watches one key, and holds a lease."""

    def __init__(self, cluster: Far, member: int) -> None:
        address = cluster.hosts[member], cluster.clients[member]
        super().__init__(address, cluster.names[member], REQUEST_INTERVAL, REQUEST_TIMEOUT)
        self.member = member
        self.lease = {"ID": member + 1}
        self.reads = Responses()
        self.watched_revision = self.renewals = 0
        self.watch_failed = False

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

    def jobs(self) -> list[Job]:
        return [*super().jobs(), repeat(self.read, REQUEST_INTERVAL), self.watch(), self.hold_lease()]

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
