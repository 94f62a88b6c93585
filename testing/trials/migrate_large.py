"""A large etcd is copied while clients write to it, and to another keyspace of Synod.

Each cluster has half of this machine's processors, with its clients. They share the disk.
"""

import argparse
import os
import statistics
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from rig import generator
from rig.cluster import Cluster, Synod, require
from rig.processes import running
from migrate_stage import New, Old, Store, succeeds, migrate, wait_for

VALUE = 2000
# Seconds of each measurement.
WINDOW = 10
# The number of measurements before the copy, and of those after it.
ALONE = 3
# The old etcd's writers must keep this part of their rate.
KEPT = 0.8


@contextmanager
def on_half(half: int) -> Iterator[None]:
    """Processes that are started within the block stay on one half of the processors."""
    whole = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, whole[half::2] or whole)
    try:
        yield
    finally:
        os.sched_setaffinity(0, whole)


def make_backup(arguments: argparse.Namespace, path: str) -> None:
    """One node of Synod takes the keys many times faster than etcd."""
    with Synod(arguments, members=1) as node:
        fill = ["put", "--prefill", "--key-space", str(arguments.keys), "--value-size", str(VALUE), "--clients", "256"]
        generator.report(node, generator.begin(arguments.synod, node, fill, 1))
        subprocess.run(["etcdctl", "--endpoints", node.url(0), "snapshot", "save", path], check=True, capture_output=True)


def measure(arguments: argparse.Namespace, etcd: Cluster, synod: Cluster) -> tuple[Any, Any]:
    """Eight clients write to etcd as fast as it answers, and others 100 times a second to the keyspace `default`."""
    with on_half(0):
        writers = generator.begin(arguments.synod, etcd, ["put", "--clients", "8", "--key-size", "20"], WINDOW)
    with on_half(1):
        neighbours = generator.begin(arguments.synod, synod, ["put", "--clients", "8", "--rate", "100"], WINDOW)
    with running(writers), running(neighbours):
        return generator.report(etcd, writers), generator.report(synod, neighbours)


def tell(title: str, runs: list[tuple[Any, Any]]) -> float:
    """Returns the rate of etcd's writers."""
    rate: float = sum(writers["throughput_rps"] for writers, _ in runs) / len(runs)
    puts = [kind for _, neighbours in runs for kind in neighbours["latency_ms"].values() if kind["requests"]]
    p50, p99 = (statistics.median(kind[part] for kind in puts) for part in ("p50", "p99"))
    print(f"{title}: etcd takes {rate:.0f} puts a second; a put in `default` takes {p50:.1f} ms, p99 {p99:.1f} ms", flush=True)
    return rate


def run(arguments: argparse.Namespace) -> None:
    with Old(arguments) as etcd:
        backup = arguments.backup or os.path.join(etcd.folder, "large.db")
        if not os.path.exists(backup):
            make_backup(arguments, backup)
        with on_half(0):
            etcd.restore(backup)
        wait_for("etcd has read its keys", etcd.ready, 600)
        with on_half(1):
            synod = New(arguments).__enter__()
        try:
            copy(arguments, etcd, synod)
        finally:
            synod.stop()


def copy(arguments: argparse.Namespace, etcd: Old, synod: New) -> None:
    # An etcd that has just started is faster than later.
    measure(arguments, etcd, synod)
    alone = [measure(arguments, etcd, synod) for _ in range(ALONE)]
    with on_half(1):
        command = migrate(arguments, etcd.clients, synod.pages, "orders", *(["--rate", arguments.rate] if arguments.rate else []))
    with running(command):
        begun = time.monotonic()
        runs: list[tuple[Any, Any]] = []
        while not runs or not synod.keyspace("orders")["take_over"]["copied"]:
            require(command.poll() is None, "the command has ended")
            runs.append(measure(arguments, etcd, synod))
        took = time.monotonic() - begun
    # The copy has ended within the last one.
    during = tell(f"while it is copied, {took:.0f} s at most", runs[:-1] or runs)
    before = tell("before and after", alone + [measure(arguments, etcd, synod) for _ in range(ALONE)])
    begun = time.monotonic()
    print(succeeds(migrate(arguments, etcd.clients, synod.pages, "orders", "--switch", "--yes"), 1800), end="")
    print(f"the switch with its comparison took {time.monotonic() - begun:.0f} s")
    everything = {"key": "AA==", "range_end": "AA==", "count_only": True}
    counts = [Store(ports).call("kv/range", everything, timeout=120)["count"] for ports in (etcd.clients, synod.orders)]
    require(counts[0] == counts[1], f"the stores have {counts} keys")
    print(f"etcd's writers kept {during / before:.2f} of their rate")
    require(during >= KEPT * before, f"that is less than {KEPT}")
