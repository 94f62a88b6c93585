#!/usr/bin/env python3
"""Measures puts a second while other clients list all keys, for etcd and for Synod.

Three members of each run on loopback, one system after the other. Each is filled, then measured alone, then beside
readers of each kind: pages of one key, pages of 500, and counts. The leader should be the same at the end.

Example:
  ./dev trial crowd --keys 1000000 --readers 32

Exit codes: 0 measured; 1 a cluster did not start or the generator failed; 2 wrong arguments.
"""

import argparse
import json
import os
import subprocess
import time
from typing import Any

from options import add_cluster_options, executable
from rig import generator
from rig.cluster import Cluster, Etcd, Failed, Synod, run_script

CROWDS = {"limit 1": ["--limit", "1"], "limit 500": ["--limit", "500"], "count": ["--count"]}


def begin(
    arguments: argparse.Namespace, cluster: Cluster, operation: str, clients: int, seconds: int, *more: str
) -> subprocess.Popen[str]:
    words = [operation, "--clients", str(clients), "--key-space", str(arguments.keys), "--value-size", str(arguments.value_size), *more]
    return generator.begin(arguments.synod, cluster, words, seconds)


def answered(cluster: Cluster, process: subprocess.Popen[str]) -> dict[str, Any]:
    """The result of a run; it may have no answer in time."""
    try:
        return generator.report(cluster, process)
    except Failed:
        return {"throughput_rps": 0.0, "latency_ms": {}}


def leader(cluster: Cluster) -> tuple[int | None, int | None] | None:
    """Which member leads, by the status that both serve."""
    endpoint = f"127.0.0.1:{cluster.clients[0]}"
    command = ["etcdctl", "--endpoints", endpoint, "endpoint", "status", "-w", "json"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, env={**os.environ, "ETCDCTL_API": "3"})
    try:
        status = json.loads(done.stdout)[0]["Status"]
        return status.get("leader"), status.get("raftTerm")
    except (ValueError, IndexError, KeyError):
        return None


def p99(run: dict[str, Any]) -> float:
    kinds = [kind["p99"] for kind in run["latency_ms"].values() if kind["requests"] > 0]
    return max(kinds, default=float("nan"))


def measure(arguments: argparse.Namespace, cluster: Cluster) -> None:
    generator.report(cluster, begin(arguments, cluster, "put", 64, 1, "--prefill"))
    time.sleep(arguments.rest)
    alone = generator.report(cluster, begin(arguments, cluster, "put", arguments.writers, arguments.duration))
    rate = alone["throughput_rps"]
    print(f"{cluster.name:6} {'alone':10} {rate:>9,.0f} puts/s  p99 {p99(alone):8.1f} ms")
    for name, options in CROWDS.items():
        before = leader(cluster)
        readers = begin(arguments, cluster, "range", arguments.readers, arguments.duration + 3, *options)
        time.sleep(1)
        puts = answered(cluster, begin(arguments, cluster, "put", arguments.writers, arguments.duration))
        reads = answered(cluster, readers)
        kept = "the leader stayed" if leader(cluster) == before else "ANOTHER LEADER"
        print(
            f"{cluster.name:6} {name:10} {puts['throughput_rps']:>9,.0f} puts/s  p99 {p99(puts):8.1f} ms"
            f"  {puts['throughput_rps'] / rate:5.0%} of alone  {reads['throughput_rps']:>8,.1f} reads/s"
            f"  p99 {p99(reads):8.1f} ms  {cluster.resident_mib():,.0f} MiB  {kept}",
            flush=True,
        )


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary; also the generator")
    parser.add_argument("--etcd", default="/usr/bin/etcd")
    parser.add_argument("--only", choices=["etcd", "synod"], help="measure one of them")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value-size", type=int, default=100)
    parser.add_argument("--writers", type=int, default=64)
    parser.add_argument("--readers", type=int, default=32)
    parser.add_argument("--duration", type=int, default=8, help="seconds of each measurement")
    parser.add_argument("--rest", type=int, default=5, help="seconds between filling and measuring")
    add_cluster_options(parser)
    return parser.parse_args()


def main() -> int:
    arguments = parse()
    for system in (Etcd, Synod):
        if arguments.only in (None, system.name):
            with system(arguments) as cluster:
                measure(arguments, cluster)
    return 0


if __name__ == "__main__":
    run_script(main)
