"""Workloads that read, delete and compact stored objects and their history, on one member."""

from kube_client import Client, Watch, check_count, delete_op, in_parallel
from kube_objects import EVENT_BYTES, EVENTS, LEASE_BYTES, LEASES, NAMESPACES, PODS, RANDOM, SECRETS, key, namespace, put_object, put_pod
from kube_run import Run
from kube_stores import ETCD


async def list_streamed(run: Run, client: Client, label: str, times: int, prefix: bytes, keys: int) -> None:
    # The compared etcd has no RangeStream.
    if run.name != ETCD:
        await run.repeat(f"{label}: list, one stream", times, lambda: client.list_streamed(prefix, keys))
        await run.repeat(f"{label}: list, streams of 500", times, lambda: client.list_streamed(prefix, keys, limit=500))


async def read_pods(run: Run, client: Client, pods: int) -> None:
    async def count_namespace() -> None:
        number = RANDOM.randrange(NAMESPACES)
        await client.count(namespace(PODS, number), len(range(number, pods, NAMESPACES)))

    await run.repeat("3 kB Pods: list, pages of 500", 2, lambda: client.list(PODS, pods))
    await run.repeat("3 kB Pods: list, pages of 10,000", 2, lambda: client.list(PODS, pods, limit=10_000))
    await list_streamed(run, client, "3 kB Pods", 2, PODS, pods)
    await run.repeat("3 kB Pods: keys only", 2, lambda: client.list_keys(PODS, pods))
    await run.repeat("3 kB Pods: count", 20, lambda: client.count(PODS, pods))
    await run.repeat("3 kB Pods: count one namespace", 200, count_namespace)
    async with run.phase("3 kB Pods: random get", 5000) as phase:
        await in_parallel(32, range(phase.operations), lambda _: client.get(key(PODS, RANDOM.randrange(pods))))


async def replay(run: Run) -> None:
    """40,000 Pods of 3 kB: lists, counts, watches that start in the past, and compactions."""
    pods, client = run.scaled(40_000), await run.connect()
    async with run.phase("3 kB Pods: fill", pods, writes=True):
        await client.write_batches(pods, put_pod)
    filled = await client.revision()
    await read_pods(run, client, pods)

    await client.write_batches(17_000, lambda number: put_object(EVENTS, number, 100))
    await run.settle()
    async with run.phase("3 kB Pods: list at a revision 17,000 creations ago"):
        await client.list(PODS, pods, revision=filled)

    await client.write_batches(pods, put_pod)
    updated = await client.revision()
    await client.write_batches(10, put_pod, batch=1)
    await run.settle()
    await run.repeat("watch: last 10 events, first watch of a member", 3, lambda: Watch(client, PODS, updated + 1).finish(10))
    async with run.phase("watch: far past, one namespace"):
        await Watch(client, namespace(PODS, 20), filled + 1).finish(len(range(20, pods, NAMESPACES)))
    async with run.phase("watch: one update of every Pod"):
        await Watch(client, PODS, filled + 1).finish(pods + 10)
    async with run.phase("3 kB Pods: compact half", writes=True):
        await client.compact(updated)
    async with run.phase("3 kB Pods: compact 10 revisions", writes=True):
        await client.compact(updated + 10)


async def versions(run: Run) -> None:
    """5,000 Leases with 60 versions each, which is ten minutes of heartbeats, and 5 keys with 10,000."""
    leases, client = run.scaled(5000), await run.connect()
    async with run.phase("versions: fill", 60 * leases, writes=True):
        await client.write_batches(60 * leases, lambda number: put_object(LEASES, number % leases, LEASE_BYTES), batch=min(100, leases))
    middle = await client.revision() // 2
    await run.repeat("60 versions: list", 5, lambda: client.list(LEASES, leases))
    await list_streamed(run, client, "60 versions", 5, LEASES, leases)
    await run.repeat("60 versions: list in the past", 5, lambda: client.list(LEASES, leases, revision=middle))
    await run.repeat("60 versions: limit 1", 50, lambda: client.read_page(LEASES, limit=1))

    hot, hot_keys = b"/hot/", 5
    await in_parallel(64, range(run.scaled(10_000)), lambda _: client.transact(put_object(hot, number, LEASE_BYTES) for number in range(hot_keys)))
    await run.settle()
    await run.repeat("hot keys: list", 300, lambda: client.list(hot, hot_keys))
    async with run.probed_phase("versions: compact"):
        await client.compact(await client.revision())
    await run.repeat("hot keys: list after compaction", 300, lambda: client.list(hot, hot_keys))
    await run.repeat("60 versions: list after compaction", 5, lambda: client.list(LEASES, leases))


async def churn(run: Run) -> None:
    """100 Pods among 30,000 deleted ones."""
    deleted, remaining, client = run.scaled(30_000), 100, await run.connect()
    await client.write_batches(deleted + remaining, put_pod)
    await client.write_batches(deleted, lambda number: delete_op(key(PODS, number)))
    await run.settle()
    await run.repeat("churn: list", 10, lambda: client.list(PODS, remaining))
    await list_streamed(run, client, "churn", 10, PODS, remaining)
    await run.repeat("churn: count", 10, lambda: client.count(PODS, remaining))
    async with run.phase("churn: compact", writes=True):
        await client.compact(await client.revision())
    await run.repeat("churn: list after compaction", 50, lambda: client.list(PODS, remaining))


async def watch_from_now(run: Run, client: Client, prefix: bytes) -> Watch:
    watch = Watch(client, prefix, await client.revision() + 1)
    await run.settle()
    return watch


async def large_values(run: Run) -> None:
    """20,000 Secrets of 8 kB."""
    secrets, client = run.scaled(20_000), await run.connect()
    async with run.phase("8 kB: fill", secrets, writes=True):
        await client.write_batches(secrets, lambda number: put_object(SECRETS, number, 8000))
    await run.repeat("8 kB: list", 2, lambda: client.list(SECRETS, secrets))
    await run.repeat("8 kB: keys only", 3, lambda: client.list_keys(SECRETS, secrets))
    watch = await watch_from_now(run, client, SECRETS)
    async with run.phase("8 kB: delete all, watched", secrets, writes=True):
        await client.write_batches(secrets, lambda number: delete_op(key(SECRETS, number)), batch=10)
        await watch.finish(secrets)


async def expiry(run: Run) -> None:
    """Watched deletions: a lease with 50,000 Events, a range of as many keys, and 3,000 leases that expire together."""
    keys, leases, client = run.scaled(50_000), run.scaled(3000), await run.connect()
    lease = await client.grant(3600)
    await client.write_batches(keys, lambda number: put_object(EVENTS, number, EVENT_BYTES, lease))
    watch = await watch_from_now(run, client, EVENTS)
    async with run.probed_phase("revoke one large lease"):
        await client.revoke(lease)
        await watch.finish(keys)

    await client.write_batches(keys, lambda number: put_object(SECRETS, number, EVENT_BYTES))
    watch = await watch_from_now(run, client, SECRETS)
    async with run.probed_phase("DeleteRange"):
        check_count("deleted keys", await client.delete_prefix(SECRETS), keys)
        await watch.finish(keys)

    async def create_with_lease(number: int) -> None:
        await client.compare_and_swap(key(LEASES, number), 0, put_object(LEASES, number, EVENT_BYTES, await client.grant(3)))

    watch = Watch(client, LEASES, await client.revision() + 1)
    async with run.probed_phase("grant and expire many leases", leases):
        await in_parallel(64, range(leases), create_with_lease)
        await watch.finish(2 * leases)
