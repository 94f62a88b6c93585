#!/usr/bin/env python3
"""Checks that a node's resource use levels off, by repeating within an hour the events of a long uptime.

Three nodes run on loopback. Nodes 1 and 2 are never restarted, and are measured after each cycle. A cycle
  - connects new clients, which write, compact, and abandon their watches and leases;
  - appends enough to the journal that it is flushed every third cycle;
  - flushes node 1 by defragmenting it, while node 2 flushes and compacts on its own;
  - creates, uses and purges a keyspace with a new name;
  - adds, promotes and removes a node with a new number, which starts from a snapshot;
  - changes the quorum system twice;
  - kills node 3 while it leads, and starts it again.

A warm-up first fills the buffers and rotated files, which have fixed limits. The mean of the last tenth of the cycles may then exceed
that of the first tenth by at most 10 %. The store is tiny, so that its data hides no growth; endure.py covers heavy writes.
Disk use leaves out the newest file of the value log up to its rotation size, which takes over a thousand cycles to reach.

Example:
  ./dev trial endure-cycles

Exit codes: 0 everything levels off; 1 a resource grows, or the cluster failed; 2 wrong arguments.
"""

import argparse
import asyncio
import json
import os
import shutil
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from statistics import mean

from kube_client import Client, Watch, in_parallel, put_op
from options import add_cluster_options
from rig.cluster import Failed, Synod, free_port, run_script
from rig.polling import Poller

MAX_GROWTH = 0.10
TIMEOUT_SECONDS = 120
# Indexes of nodes.
MEASURED = (0, 1)
KILLED = 2
CLIENTS = 12
KEYS_PER_CLIENT = 8
VALUE_BYTES = 256
FLUSHES_PER_CYCLE = 3
# Together a third of the 3 MiB at which a small journal is flushed. A command of 400 bytes would go to the value log instead.
JOURNAL_COMMANDS = 2600
JOURNAL_KEY_BYTES = 180
# The journal grows for several cycles until it is trimmed and compacted, so each mean must cover many trims.
CYCLES_PER_MEAN = 60
VALUE_FILE_BYTES = 32 << 20
# The number of recent changes that the key count index keeps.
WARM_UP_KEY_CHANGES = 16 << 10
WARM_UP_CYCLES = 10
WARM_UP_FLUSHES = 80
DOMAIN = "endure.test"
SETTINGS = [
    f"listen.domain={DOMAIN}", "canary.interval=1s", "storage.reserve_bytes=16MiB",
    # The default sizes would hide growth.
    "limits.cache_bytes=64KiB", "limits.keep_bytes=64KiB",
    # A busy machine must not undo the leadership transfers.
    "timing.slow_node_threshold=0",
]

# The amount of each resource.
Usage = dict[str, float]


class CyclingCluster(Synod):
    """A cluster whose methods each cause one kind of event, and return to the same members and keyspaces."""

    overrides = SETTINGS

    def retry_until(self, what: str, condition: Callable[[], object]) -> None:
        """Polls `condition`, which may also raise an error while the cluster recovers from the previous event."""
        poll = Poller(
            TIMEOUT_SECONDS,
            retried=(OSError, Failed),
            failure=self.failure,
            has_exited=lambda: any(self.processes[index].poll() is not None for index in MEASURED),
        )
        poll(what, condition)

    def administer(self, *words: str, flag: str = "--endpoints") -> None:
        def run() -> bool:
            self.run_once([self.arguments.synod, *words, flag, self.admin_endpoints()])
            return True

        self.retry_until("a command succeeds", run)

    def call(self, index: int, path: str, keyspace: str = "default", **fields: str) -> None:
        """Calls the JSON gateway of a node."""
        request = urllib.request.Request(f"{self.url(index)}/v3/{path}", json.dumps(fields).encode(), {"Host": f"{keyspace}.{DOMAIN}"})
        self.retry_until(f"{keyspace} answers {path}", lambda: urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS).read())

    def flush(self, *indexes: int) -> None:
        self.call(0, "kv/put", key="a2V5")
        for index in indexes:
            self.call(index, "maintenance/defragment")

    async def connect_client(self, index: int) -> Client:
        return (await asyncio.get_running_loop().create_connection(Client, "127.0.0.1", self.clients[index]))[1]

    async def fill_key_count_index(self) -> None:
        client = await self.connect_client(0)
        for _ in range(WARM_UP_KEY_CHANGES // 256):
            await client.transact(put_op(b"/warm-up/%d" % key, b"") for key in range(128))
            await client.delete_prefix(b"/warm-up/")
        client.transport.abort()

    async def run_clients(self, cycle: int) -> None:
        client = await self.connect_client(0)
        # Deletions of absent keys add nothing to the store.
        await in_parallel(32, range(JOURNAL_COMMANDS), lambda _: client.delete_prefix(b"x" * JOURNAL_KEY_BYTES))
        client.transport.abort()
        for number in range(CLIENTS):
            client = await self.connect_client(number % self.members)
            await client.delete_prefix(b"/%d/" % number)
            prefix = b"/%d/%d/" % (number, cycle)
            revision = await client.revision()
            watch = Watch(client, prefix, revision + 1)
            revoked, expiring = await client.grant(TIMEOUT_SECONDS), await client.grant(5)
            await client.transact(put_op(b"%blease%d" % (prefix, lease), b"", lease) for lease in (revoked, expiring))
            await client.transact(put_op(b"%b%d" % (prefix, key), os.urandom(VALUE_BYTES)) for key in range(KEYS_PER_CLIENT))
            await watch.wait_for_events(KEYS_PER_CLIENT)
            await client.list_keys(prefix)
            await client.revoke(revoked)
            await client.compact(revision, physical=False)
            client.transport.abort()

    def create_and_purge_keyspace(self, cycle: int) -> None:
        name = f"cycle-{cycle}"
        self.administer("keyspace", "create", name, "--home", self.regions[cycle % self.members])
        for index in MEASURED:
            self.call(index, "kv/put", name, key="a2V5")
            self.call(index, "lease/grant", name, TTL="600")
            # A scrape creates the series that might outlive the keyspace.
            self.count_series(index)
        self.administer("keyspace", "delete", name)
        self.administer("keyspace", "purge", name)
        self.retry_until(f"{name} is erased", lambda: not any(Path(self.folder).glob("d*/keyspaces/[0-9]*")))

    def add_and_remove_node(self, cycle: int) -> None:
        node = self.members + 1 + cycle
        name, address = f"m{node}", f"127.0.0.1:{free_port(socket.SOCK_DGRAM)}"
        self.regions.append("r4")
        self.certificate(node)
        self.administer("member", "add", name, "--node", str(node), "--region", self.regions[-1], "--address", address, "--out", f"{name}.join")
        settings = [
            f"listen.peers={address}", *(f"listen.{port}=127.0.0.1:{free_port()}" for port in ("clients", "http")),
            "certificates.ca_file=certs/ca.pem", f"certificates.cert_file=certs/node-{node}.pem", f"certificates.key_file=certs/node-{node}.key",
        ]
        overrides = [f"--set={setting}" for setting in settings]
        self.spawn([self.arguments.synod, "start", "--join", f"{name}.join", "--data-dir", name, *overrides, *self.extra()])
        self.administer("member", "promote", name)
        self.administer("member", "remove", name)
        removed = self.processes.pop()
        removed.terminate()
        removed.wait()
        shutil.rmtree(Path(self.folder, name))

    def change_quorum_system(self) -> None:
        for system in ("counts 2/2", "majority"):
            self.administer("quorum", "apply", "--system", system)

    def kill_leader(self) -> None:
        self.administer("move-leader", "--to", str(KILLED + 1), flag="--admin-endpoints")
        self.kill(KILLED)
        self.call(0, "kv/put", key="a2V5")
        self.restart(KILLED)

    def run_cycle(self, cycle: int) -> None:
        def run_clients() -> bool:
            asyncio.run(asyncio.wait_for(self.run_clients(cycle), TIMEOUT_SECONDS))
            return True

        self.retry_until("the clients succeed", run_clients)
        for _ in range(FLUSHES_PER_CYCLE):
            self.flush(0)
        self.create_and_purge_keyspace(cycle)
        self.add_and_remove_node(cycle)
        self.change_quorum_system()
        self.kill_leader()

    def count_series(self, index: int) -> int:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.pages[index]}/metrics", timeout=TIMEOUT_SECONDS) as page:
            return sum(not line.startswith(b"#") for line in page)

    def measure(self, index: int) -> Usage:
        process = Path(f"/proc/{self.processes[index].pid}")
        status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
        # `du` fails if a file disappears while it counts, but still prints the sum.
        disk = subprocess.run(["du", "-sk", f"d{index + 1}"], cwd=self.folder, capture_output=True, check=False).stdout
        value_file = max(Path(self.folder).glob(f"d{index + 1}/journal/*.values"))
        return {
            "disk, MiB": (int(disk.split()[0]) * 1024 - min(value_file.stat().st_blocks * 512, VALUE_FILE_BYTES)) / (1 << 20),
            "memory, MiB": int(status["VmRSS"].split()[0]) / 1024,
            "threads": int(status["Threads"]),
            "open files": len(os.listdir(process / "fd")),
            "metric series": self.count_series(index),
        }


def report_growth(node: int, samples: list[Usage]) -> bool:
    """Prints a line for each resource, and returns whether all of them level off."""
    tenth, is_level = len(samples) // 10, True
    for resource in samples[0]:
        early, late = (mean(usage[resource] for usage in window) for window in (samples[:tenth], samples[-tenth:]))
        holds = late <= early * (1 + MAX_GROWTH)
        print(f"{'ok' if holds else 'MISSED':7}node {node}  {resource:14}{early:8.1f} -> {late:8.1f}  {late / early - 1:+.1%}")
        is_level &= holds
    return is_level


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=os.path.abspath, help="the binary")
    parser.add_argument("--cycles", type=int, default=10 * CYCLES_PER_MEAN, help="the number of measured cycles (%(default)s)")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    if not 10 <= arguments.cycles <= 5000:
        parser.error("--cycles must be from 10 to 5000")
    samples: dict[int, list[Usage]] = {index: [] for index in MEASURED}
    started = time.monotonic()
    with CyclingCluster(arguments) as cluster:
        print("warming up", flush=True)
        asyncio.run(asyncio.wait_for(cluster.fill_key_count_index(), TIMEOUT_SECONDS))
        for _ in range(WARM_UP_FLUSHES):
            cluster.flush(*MEASURED)
        for cycle in range(WARM_UP_CYCLES):
            cluster.run_cycle(cycle)
        for cycle in range(arguments.cycles):
            cluster.run_cycle(WARM_UP_CYCLES + cycle)
            for index, series in samples.items():
                series.append(cluster.measure(index))
                figures = "; ".join(f"{resource}: {amount:.0f}" for resource, amount in series[-1].items())
                print(f"{time.monotonic() - started:5.0f} s  cycle {cycle + 1}  node {index + 1}  {figures}", flush=True)
    verdicts = [report_growth(index + 1, series) for index, series in samples.items()]
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    run_script(main)
