"""The fixed work of cost.py, and its measurement."""

import asyncio
import contextlib
import itertools
import subprocess
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace

from callgrind import COPIED_BYTES, Counts
from cost_cluster import CountedCluster
from kube_client import Client, Watch, put_op
from kube_objects import LEASES, POD_BYTES, PODS, RANDOM, key, put_pod, value
from rig.cluster import Failed

POD_COUNT, UPDATED_PODS, SMALL_KEYS, SMALL_BYTES = 500, 4, 256, 256
SETTLE_SECONDS = 1
# A multiple of the periods of the node's timers.
IDLE_SECONDS = 5

# Sends the request with this number, and waits for all of its effects.
Request = Callable[[int], Awaitable[object]]
# The counts for one request, by the name of the thread.
Cost = dict[str, Counts]


@contextlib.asynccontextmanager
async def connect(cluster: CountedCluster) -> AsyncIterator[Client]:
    leader = cluster.conditions().leader
    address = cluster.hosts[leader], cluster.clients[leader]
    _, client = await asyncio.get_running_loop().create_connection(Client, *address)
    with contextlib.closing(client.transport):
        yield client


@contextlib.asynccontextmanager
async def puts(cluster: CountedCluster, client: Client) -> AsyncIterator[Request]:
    yield lambda number: client.put(key(LEASES, number % SMALL_KEYS), value(SMALL_BYTES))


@contextlib.asynccontextmanager
async def puts_with_top(cluster: CountedCluster, client: Client) -> AsyncIterator[Request]:
    endpoint = f"{cluster.hosts[0]}:{cluster.pages[0]}"
    command = [cluster.arguments.synod, "top", "--duration=1h", "--timeout=1m", f"--endpoints={endpoint}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as top:
        try:
            async with puts(cluster, client) as request:
                yield request
            if top.poll() is not None:
                raise Failed(f"synod top ended before the measurement did, with code {top.returncode}")
        finally:
            top.kill()


@contextlib.asynccontextmanager
async def updates(cluster: CountedCluster, client: Client) -> AsyncIterator[Request]:
    revisions = [await client.put(key(PODS, number), value(POD_BYTES)) for number in range(UPDATED_PODS)]

    async def update(number: int) -> None:
        index, events = number % len(revisions), watch.events
        pod = key(PODS, index)
        revisions[index] = await client.compare_and_swap(pod, revisions[index], put_op(pod, value(POD_BYTES)))
        await watch.wait_for_events(events + 1)

    async with connect(cluster) as watcher:
        watch = Watch(watcher, PODS, revisions[-1] + 1)
        await watch.request_progress(revisions[-1])
        yield update


@contextlib.asynccontextmanager
async def reads(cluster: CountedCluster, client: Client) -> AsyncIterator[Request]:
    yield lambda number: client.get(key(LEASES, number % SMALL_KEYS))


@contextlib.asynccontextmanager
async def lists(cluster: CountedCluster, client: Client) -> AsyncIterator[Request]:
    yield lambda number: client.list(PODS, POD_COUNT)


@dataclass(frozen=True)
class Workload:
    description: str
    open: Callable[[CountedCluster, Client], contextlib.AbstractAsyncContextManager[Request]]
    rounds: int
    # The requests of a round arrive in one TCP write, so the node batches them in the same way in every run.
    round_size: int = 1
    warm_up_rounds: int = 4
    members: int = 1


# Reads come first, so that they find one version of each key. 44 rounds of puts fill the write buffer once.
# If a first, slow read has loaded code from the disk, the node offloads the next 1,000. Its warm-up outlasts these.
WORKLOADS = {
    "read": Workload("linearizable read of 256 bytes, 64 at a time", reads, 16, 64, warm_up_rounds=40),
    "list": Workload("list of 500 Pods of 3 kB", lists, 16),
    "put": Workload("put of 256 bytes", puts, 300),
    "put-64": Workload("the same, 64 at a time", puts, 44, 64),
    "put-64-top": Workload("the same, while `synod top` runs", puts_with_top, 44, 64),
    "update": Workload("Kubernetes update of a Pod of 3 kB, with a watcher", updates, 200),
}
WORKLOADS |= {
    f"{name}-3": replace(WORKLOADS[name], description=f"{name} at the leader of three members", members=3)
    for name in ("read", "put", "put-64", "update")
}


async def fill(client: Client) -> None:
    RANDOM.seed(1)
    for first in range(0, POD_COUNT, 100):
        await client.transact(map(put_pod, range(first, first + 100)))
    for first in range(0, SMALL_KEYS, 64):
        await client.transact(put_op(key(LEASES, number), value(SMALL_BYTES)) for number in range(first, first + 64))


async def measure_workload(cluster: CountedCluster, name: str) -> Cost:
    workload, numbers = WORKLOADS[name], itertools.count()
    cluster.reset_state()
    conditions = cluster.conditions()
    # No connection may be open during that wait, because nothing would answer the node's pings.
    async with connect(cluster) as client, workload.open(cluster, client) as request:

        async def send_round() -> None:
            await asyncio.gather(*map(request, itertools.islice(numbers, workload.round_size)))
            cluster.wait_until_idle()

        await asyncio.sleep(SETTLE_SECONDS)
        with cluster.windows(f"{name}-idle") as idle_windows:
            await asyncio.sleep(IDLE_SECONDS)
        for _ in range(workload.warm_up_rounds):
            await send_round()
        with cluster.windows(name) as busy_windows:
            for _ in range(workload.rounds):
                await send_round()
                for busy in busy_windows:
                    busy.end_round()
        if cluster.conditions() != conditions:
            raise Failed(f"{name}: a flush or an election has changed the counts; the machine is too slow or too busy")

    requests = workload.rounds * workload.round_size
    cost: Cost = defaultdict(Counts)
    for member, (busy, idle) in enumerate(zip(busy_windows, idle_windows, strict=True)):
        role = "" if cluster.members == 1 else "leader: " if member == conditions.leader else "followers: "
        for thread, counts in busy.threads.items():
            cost[role + thread].add(counts, 1 / requests)
            cost[role + thread].add(idle.threads[thread], -busy.seconds / idle.seconds / requests)
    if not any(counts.total(COPIED_BYTES) for counts in cost.values()):
        raise Failed("no copies were counted: this needs glibc on x86-64, and its symbols (libc6-dbg)")
    return cost


async def measure(cluster: CountedCluster, names: list[str]) -> dict[str, Cost]:
    async with connect(cluster) as client:
        await fill(client)
    # Waiting for the flush takes less CPU time without the instrumentation.
    cluster.reset_state()
    for node in cluster.nodes:
        node.send("instrumentation on")
    return {name: await measure_workload(cluster, name) for name in names}
