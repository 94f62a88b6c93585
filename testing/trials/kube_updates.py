"""Workloads of concurrent single updates, on three members."""

import asyncio
from collections import deque

from kube_client import Client, Watch, delete_op, in_parallel, put_op
from kube_objects import EVENT_BYTES, EVENTS, LEASE_BYTES, LEASES, PODS, key, namespace, put_object, value, varied_pod_bytes
from kube_run import Run

CONCURRENCY = 64
NODES = 1000
POD_WRITES, LEASE_UPDATES, EVENTS_PER_POD = 4, 6, 2
# The rest is a get for every Pod, a conflict for every fourth, and a deletion for every second.
CALLS_PER_POD = POD_WRITES + LEASE_UPDATES + EVENTS_PER_POD + 1.75
EVENTS_PER_LEASE, EVENT_TTL = 1000, 3660
BLIND_PUT, UNWATCHED_UPDATE, WATCHED_UPDATE = "Lease: blind put", "Lease: compare-and-swap", "Lease: compare-and-swap, watched"


class Mix:
    """The requests of one API server for each member."""

    def __init__(self, pods: int, clients: list[Client], watches: dict[bytes, list[Watch]], event_leases: list[int]) -> None:
        self.pods, self.clients, self.watches, self.event_leases = pods, clients, watches, event_leases
        # The key and mod_revision of each Lease that is not being updated.
        self.idle_leases = deque((key(LEASES, node), 0) for node in range(NODES))
        self.compacted = self.next_compaction = 0
        self.maintenance = asyncio.Lock()

    async def step(self, number: int) -> None:
        client = self.clients[number % len(self.clients)]
        await self.run_pod(client, number)
        for _ in range(LEASE_UPDATES):
            lease, revision = self.idle_leases.popleft()
            self.idle_leases.append((lease, await client.compare_and_swap(lease, revision, put_op(lease, value(LEASE_BYTES)))))
        for event in range(number * EVENTS_PER_POD, (number + 1) * EVENTS_PER_POD):
            name = key(EVENTS, event)
            await client.compare_and_swap(name, 0, put_op(name, value(EVENT_BYTES), self.event_leases[event // EVENTS_PER_LEASE]))
        if number % 50 == 0:
            await self.watches[PODS][0].request_progress(await client.revision())
            await client.list(namespace(EVENTS, 7))
        if (number + 1) % max(1, self.pods // 4) == 0:
            async with self.maintenance:
                await self.scan_and_compact(client)

    async def run_pod(self, client: Client, number: int) -> None:
        pod, size, revision = key(PODS, number), varied_pod_bytes(number), 0
        for _ in range(POD_WRITES):
            revision = await client.compare_and_swap(pod, revision, put_op(pod, value(size)))
        await client.get(pod)
        if number % 4 == 0:
            await client.compare_and_swap(pod, revision - 1, put_op(pod, value(size)), conflicts=True)
        if number % 2:
            await client.compare_and_swap(pod, revision, delete_op(pod))

    async def scan_and_compact(self, client: Client) -> None:
        await client.list(PODS)
        await client.list_keys(EVENTS)
        await client.count(PODS)
        revision = self.next_compaction
        self.next_compaction = min(watch.revision for watches in self.watches.values() for watch in watches)
        if revision > self.compacted:
            await client.compact(revision, physical=False)
            self.compacted = revision


async def mix(run: Run) -> None:
    """The life cycles of 3,000 Pods, with Lease updates, Events, watches, lists and compactions."""
    pods, clients = run.scaled(3000), await run.connect_to_all()
    expected_events = {PODS: pods * POD_WRITES + pods // 2, LEASES: pods * LEASE_UPDATES}
    start = await clients[0].revision() + 1
    watches = {resource: [Watch(client, resource, start) for client in await run.connect_to_all()] for resource in expected_events}
    leases = [await clients[0].grant(EVENT_TTL) for _ in range(0, pods * EVENTS_PER_POD, EVENTS_PER_LEASE)]
    async with run.phase("mix over gRPC, per call", int(pods * CALLS_PER_POD), writes=True):
        await in_parallel(CONCURRENCY, range(pods), Mix(pods, clients, watches, leases).step)
        for resource, events in expected_events.items():
            for watch in watches[resource]:
                await watch.finish(events)
    await clients[0].count(PODS, pods - pods // 2)
    await clients[0].count(EVENTS, pods * EVENTS_PER_POD)


async def compare_and_swap(run: Run) -> None:
    """What the comparison and the watches add to a put, among 20,000 Leases; also the CPU time of each thread."""
    leases, updates, clients = run.scaled(20_000), run.scaled(10_000), await run.connect_to_all()
    revisions = [0] * updates

    async def put(number: int) -> None:
        revisions[number] = await clients[number % len(clients)].put(key(LEASES, number), value(LEASE_BYTES))

    async def update(number: int) -> None:
        lease = key(LEASES, number)
        revisions[number] = await clients[number % len(clients)].compare_and_swap(lease, revisions[number], put_op(lease, value(LEASE_BYTES)))

    await clients[0].write_batches(3 * leases, lambda number: put_object(LEASES, number % leases, LEASE_BYTES))
    await run.settle()
    async with run.phase(BLIND_PUT, updates, writes=True):
        await in_parallel(CONCURRENCY, range(updates), put)
    async with run.phase(UNWATCHED_UPDATE, updates, writes=True):
        await in_parallel(CONCURRENCY, range(updates), update)
    watches = [Watch(client, LEASES, max(revisions) + 1) for client in await run.connect_to_all()]
    async with run.phase(WATCHED_UPDATE, updates, writes=True):
        await in_parallel(CONCURRENCY, range(updates), update)
        for watch in watches:
            await watch.finish(updates)
