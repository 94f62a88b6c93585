"""The scenarios of feature_costs.py with maintenance, idle members and commands."""

import random
import shutil
import urllib.request
from pathlib import Path

import kube_usage as usage
from feature_costs_run import ALL, LEASE_SECONDS, TIMER_SECONDS, Cost, Run
from feature_costs_run import call_for_each, checked, fill, key, open_watches, put, watch_and_close
from kube_run import RESOLUTION_CPU_SECONDS
from kube_stores import ETCD
from rig.client import Stream

VALUE_BYTES = 1000
SNAPSHOT_FILE = "snapshot.db"
IDLE_SECONDS = 4
REGIONS = (
    "us-east-1", "eu-west-1", "ap-northeast-1", "us-west-2",
    "eu-central-1", "ap-southeast-1", "sa-east-1", "ap-south-1",
)


async def measure_hash(run: Run) -> None:
    async def step(_: int) -> object:
        # A new revision prevents a cached result.
        await run.leader("Put", **put(b"mark"))
        return (await run.leader("HashKV")).hash

    await run.repeat("hashkv", step)


async def measure_snapshot(run: Run) -> None:
    async def step(_: int) -> object:
        chunks = await Stream(run.leader, "Snapshot").receive_all()
        Path(run.store.folder, SNAPSHOT_FILE).write_bytes(b"".join(chunk.blob for chunk in chunks))
        return chunks[-1].remaining_bytes == 0

    await run.repeat("snapshot save", step)


async def measure_start(run: Run, name: str, keys: int) -> None:
    """The members must have been killed."""

    async def step(_: int) -> object:
        await run.start_again()
        return (await run.leader("Range", **ALL, limit=1)).count == keys

    await run.measure(name, step)


async def measure_idle_second(run: Run) -> None:
    await run.settle()
    run.idle_rate = await run.cpu_rate(IDLE_SECONDS)
    resolution = RESOLUTION_CPU_SECONDS * run.store.members / IDLE_SECONDS
    run.costs["one idle second"] = Cost(run.idle_rate * 1e6, resolution * 1e6)


def restore_command(run: Run) -> list[str]:
    if run.store.name != ETCD:
        return [run.synod, "snapshot", "restore", SNAPSHOT_FILE, "--settings=m1.toml"]
    start = run.store.processes[0].args
    assert isinstance(start, list)
    shared = ("--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls")
    options = [f"{option}={start[start.index(option) + 1]}" for option in shared]
    # From etcd 3.6 on, only etcdutl restores.
    return [shutil.which("etcdutl") or "etcdctl", "snapshot", "restore", SNAPSHOT_FILE, *options]


async def maintenance(run: Run, n: int) -> None:
    """n keys of 1,000 bytes, each written twice in key order."""
    client = run.leader
    [data_dir] = Path(run.store.folder).glob("d[0-9]")
    await run.measure("load, per key", lambda _: fill(client, range(n), VALUE_BYTES), 2, n, TIMER_SECONDS)
    await run.repeat("list", checked(lambda _: client("Range", **ALL), lambda got: len(got.kvs) == n))
    await measure_hash(run)

    revision = (await client("Put", **put(b"mark"))).header.revision
    await run.measure("compact", lambda _: client("Compact", revision=revision, physical=True), linger=TIMER_SECONDS)
    await run.measure("defragment", lambda _: client("Defragment"))
    stored_mib = n * (len(key(0)) + VALUE_BYTES) / usage.MIB
    run.costs["bytes on disk per stored byte"] = Cost(usage.disk_mib(str(data_dir)) / stored_mib)
    await measure_snapshot(run)

    run.kill()
    await measure_start(run, "restart after `kill -9`", n)
    run.kill()
    shutil.rmtree(data_dir)
    await run.measure("snapshot restore", run.command(*restore_command(run)))
    await measure_start(run, "start from a restore", n)


async def random_order(run: Run, n: int) -> None:
    """n keys of 1,000 bytes, each written twice in random order, and then with 256 bytes."""

    async def shuffled_fill(size: int) -> int:
        return await fill(run.leader, random.sample(range(n), n), size)

    async def measure_replay(size: int, after: int) -> None:
        await run.cpu_rate(TIMER_SECONDS)
        watch = {**ALL, "start_revision": after + 1}
        await run.repeat(f"replay, per event of {size:,} bytes", lambda _: watch_and_close(run.leader, [watch], n), n)

    first = await shuffled_fill(VALUE_BYTES)
    await shuffled_fill(VALUE_BYTES)
    await measure_replay(VALUE_BYTES, first)
    await measure_hash(run)
    await measure_snapshot(run)

    last = (await run.leader("Status")).header.revision
    await shuffled_fill(256)
    await measure_replay(256, last)


async def idle(run: Run, n: int) -> None:
    """n keys, n / 10 leases and n / 10 watches."""

    async def scrape(_: int) -> bool:
        with urllib.request.urlopen(f"{run.store.url(0)}/metrics", timeout=60) as page:
            return b"etcd_server_has_leader 1" in page.read()

    await fill(run.leader, range(n))
    await call_for_each(run.leader, "LeaseGrant", [{"TTL": LEASE_SECONDS}] * (n // 10))
    await open_watches(run.follower, [{"key": key(i)} for i in range(n // 10)])
    await run.cpu_rate(TIMER_SECONDS)
    await measure_idle_second(run)
    await run.repeat("scrape `/metrics`", scrape)
    run.kill()
    await measure_start(run, "restart after `kill -9`", n)


async def commands(run: Run, n: int) -> None:
    """Commands for a cluster of n nodes, which contact none."""

    def spread(regions: int) -> list[str]:
        sizes = [str(len(range(i, n, regions))) for i in range(regions)]
        return [f"--regions={','.join(REGIONS[:regions])}", f"--nodes={','.join(sizes)}"]

    nodes = [f"--node=127.0.0.1,{REGIONS[i % 3]},z{i % 9}" for i in range(n)]
    await run.measure("`init`", run.command(run.synod, "init", "large", "--base-port=23790", *nodes))
    await run.repeat("`quorum check`", run.command(run.synod, "quorum", "check", *spread(3)))
    for regions in (3, 5, 8):
        plan = run.command(run.synod, "quorum", "plan", "--rtt=aws", *spread(regions))
        await run.measure(f"`quorum plan`, {regions} regions", plan)


async def administration(run: Run, n: int) -> None:
    """n members, or one with n keyspaces."""
    endpoints = (f"--endpoints={run.store.admin_endpoints()}", "--timeout=30s")

    async def create_keyspace(number: int) -> object:
        home = f"--home={run.store.regions[0]}"
        return await run.command(run.synod, "keyspace", "create", f"k{number}", home, *endpoints)(number)

    if run.store.members == 1:
        await run.measure("`keyspace create`", create_keyspace, n)
    await fill(run.leader, range(100 * n))
    await measure_idle_second(run)
    for command in ("status", "keyspace list", "keyspace usage default"):
        await run.repeat(f"`{command}`", run.command(run.synod, *command.split(), *endpoints))
