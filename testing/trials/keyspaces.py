#!/usr/bin/env python3
"""Measures how much keyspaces disturb each other. All nodes run on loopback, with the generator.

  neighbour    puts and reads in a quiet keyspace, alone and beside another whose 256 clients write as fast as they can.
               Each round runs the writers alone, the quiet keyspace alone, and both. Ratios are within a round; figures are medians.
  small        twenty keyspaces with ten puts a second each, against twenty clusters of etcd
  death        how long after `kill -9` of the node that leads every keyspace all are led again, against one keyspace

Example:
  ./dev trial keyspaces --count 100 --only death

Exit codes: 0 measured; 1 a cluster did not start or the generator failed; 2 wrong arguments.
"""

import argparse
import os
import signal
import statistics
import subprocess
import time
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Any

from options import add_cluster_options
from rig import generator, peer
from rig.cluster import Cluster, Etcd, Failed, Synod, fetch, free_port, run_script

PARTS = ["neighbour", "small", "death"]

# So long the members have to put in order what was created.
REST_SECONDS = 10
PATIENCE_SECONDS = 120

BUSY_CLIENTS = 256
# The workloads of a quiet keyspace: operation, clients, and their requests a second; without a rate each asks again at once.
QUIET = {
    "put": ("put", 3, 100),
    "put-1": ("put", 1, None),
    "put-8": ("put", 8, None),
    "read": ("range", 3, 100),
    "read-1": ("range", 1, None),
    "read-8": ("range", 8, None),
}
# Throttling ends two seconds after the last quiet request, and a peer's report of it is valid for one more.
THROTTLING_ENDS_SECONDS = 3
SMALL_STORES = 20


class Keyspaces(Synod):
    """Nodes with some keyspaces, the first of which have a port at each node."""

    def __init__(self, arguments: argparse.Namespace, members: int, with_port: int, settings: list[str] | None = None) -> None:
        super().__init__(arguments, members=members)
        self.names: list[str] = []
        self.overrides = settings or []
        self.ports = [[free_port() for _ in range(with_port)] for _ in range(members)]

    def more(self, index: int) -> list[str]:
        named = ",".join(f"k{number}=127.0.0.1:{port}" for number, port in enumerate(self.ports[index]))
        return ["--set", f"listen.keyspaces={named}"]

    def create(self, count: int, home: str | None = None) -> None:
        """Creates so many more, at home in this region or in each in turn."""
        page = f"127.0.0.1:{self.pages[0]}"
        for _ in range(count):
            number = len(self.names)
            region = home or self.regions[number % self.members]
            self.names.append(f"k{number}")
            self.run_once([self.arguments.synod, "keyspace", "create", self.names[-1], "--home", region, "--endpoints", page])

    def shown(self, index: int) -> list[dict[str, Any]]:
        """All keyspaces but `default`, as a node sees them."""
        shown: list[dict[str, Any]] = fetch(f"http://127.0.0.1:{self.pages[index]}/v1/keyspaces")
        return shown[1:]

    def urls(self, number: int) -> list[str]:
        """Those of a keyspace that has ports, at all nodes."""
        return [f"http://127.0.0.1:{ports[number]}" for ports in self.ports]

    def begin_load(self, operation: str, number: int, clients: int, rate: int | None = None) -> subprocess.Popen[str]:
        return begin_load(self.arguments, operation, self.urls(number), clients, rate)

    def load(self, operation: str, number: int, clients: int, rate: int | None = None) -> dict[str, Any]:
        return generator.report(self, self.begin_load(operation, number, clients, rate))


def begin_load(arguments: argparse.Namespace, operation: str, urls: list[str], clients: int, rate: int | None) -> subprocess.Popen[str]:
    words = [operation, "--endpoints", ",".join(urls), "--clients", str(clients), *(["--rate", str(rate)] if rate else [])]
    more = ["--key-space", "1000", "--duration", f"{arguments.duration}s", "--warm-up", "1s", "-o", "json"]
    return subprocess.Popen([arguments.synod, "bench", *words, *more], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def latency(run: dict[str, Any], quantile: str) -> float:
    return max(float(kind[quantile]) for kind in run["latency_ms"].values() if kind["requests"] > 0)


def neighbour_round(cluster: Keyspaces, workloads: list[str]) -> dict[str, dict[str, float]]:
    """The figures of one round, for each quiet workload."""
    time.sleep(THROTTLING_ENDS_SECONDS)
    full_rate = cluster.load("put", 1, BUSY_CLIENTS)["throughput_rps"]
    figures = {}
    for name in workloads:
        operation, clients, rate = QUIET[name]
        alone = cluster.load(operation, 0, clients, rate)
        writers = cluster.begin_load("put", 1, BUSY_CLIENTS)
        beside = cluster.load(operation, 0, clients, rate)
        busy_rate = generator.report(cluster, writers)["throughput_rps"]
        figures[name] = {
            "p50_alone": latency(alone, "p50"),
            "p50": latency(beside, "p50"),
            "p50_ratio": latency(beside, "p50") / latency(alone, "p50"),
            "p99_alone": latency(alone, "p99"),
            "p99": latency(beside, "p99"),
            "rate_alone": full_rate,
            "rate": busy_rate,
            "rate_ratio": busy_rate / full_rate,
        }
    return figures


def neighbour(arguments: argparse.Namespace) -> None:
    with Keyspaces(arguments, 3, 2) as cluster:
        cluster.create(2, cluster.regions[0])
        rounds = [neighbour_round(cluster, arguments.quiet) for _ in range(arguments.rounds)]
    for name in arguments.quiet:
        values = {figure: [figures[name][figure] for figures in rounds] for figure in rounds[0][name]}
        median = {figure: statistics.median(measured) for figure, measured in values.items()}
        print(
            f"neighbour  {name:6}: median {median['p50_alone']:.2f} ms alone, {median['p50']:.2f} beside {BUSY_CLIENTS} writers:"
            f" {median['p50_ratio']:.2f} times ({min(values['p50_ratio']):.2f} to {max(values['p50_ratio']):.2f});"
            f" p99 {median['p99_alone']:.1f} and {median['p99']:.1f} ms\n"
            f"                   the writers put {median['rate_alone']:,.0f} a second alone, {median['rate']:,.0f} beside it:"
            f" {median['rate_ratio']:.2f} times ({min(values['rate_ratio']):.2f} to {max(values['rate_ratio']):.2f})",
            flush=True,
        )


def small(arguments: argparse.Namespace) -> None:
    def measure(name: str, clusters: Sequence[Cluster], stores: list[list[str]]) -> None:
        time.sleep(REST_SECONDS)
        before, begun = sum(cluster.cpu_seconds() for cluster in clusters), time.monotonic()
        loads = [begin_load(arguments, "put", urls, 3, 10) for urls in stores]
        median = statistics.median(latency(generator.report(clusters[0], load), "p50") for load in loads)
        share = 100 * (sum(cluster.cpu_seconds() for cluster in clusters) - before) / (time.monotonic() - begun)
        mib = sum(cluster.proportional_mib() for cluster in clusters)
        print(f"small      {name:5}: {share:.0f} % of a processor, {mib:.0f} MiB, a median put of {median:.2f} ms", flush=True)

    with Keyspaces(arguments, 3, SMALL_STORES) as cluster:
        cluster.create(SMALL_STORES)
        measure("synod", [cluster], [cluster.urls(number) for number in range(SMALL_STORES)])
    arguments.etcd = peer.find()
    with ExitStack() as running:
        etcds = [running.enter_context(Etcd(arguments)) for _ in range(SMALL_STORES)]
        measure("etcd", etcds, [[etcd.url(index) for index in range(etcd.members)] for etcd in etcds])


def death(arguments: argparse.Namespace) -> None:
    took = []
    for count in (1, arguments.count):
        with Keyspaces(arguments, 3, 0) as cluster:
            cluster.create(count, cluster.regions[2])
            time.sleep(REST_SECONDS)
            if any(keyspace["leader"] != 3 for keyspace in cluster.shown(0)):
                raise Failed(f"not every keyspace is led from its home\n{cluster.logs()}")
            cluster.processes[2].send_signal(signal.SIGKILL)
            begun = time.monotonic()
            while any(keyspace["leader"] in (None, 3) for keyspace in cluster.shown(0)):
                if time.monotonic() > begun + PATIENCE_SECONDS:
                    raise Failed(f"some keyspaces have no leader\n{cluster.logs()}")
                time.sleep(0.01)
            took.append(time.monotonic() - begun)
    one, many = took
    print(f"death      {arguments.count} are led again after {many:.2f} s, one after {one:.2f} s: {many / one:.2f} times", flush=True)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", default="target/release/synod", help="the binary; also the generator")
    parser.add_argument("--only", default=",".join(PARTS), help="parts, separated by commas")
    parser.add_argument("--count", type=int, default=100, help="keyspaces for `death`")
    parser.add_argument("--quiet", nargs="+", choices=list(QUIET), default=list(QUIET), help="quiet workloads for `neighbour`")
    parser.add_argument("--rounds", type=int, default=3, help="rounds for `neighbour`")
    parser.add_argument("--duration", type=int, default=8, help="seconds of each measurement")
    add_cluster_options(parser)
    arguments = parser.parse_args()
    arguments.synod = os.path.abspath(arguments.synod)
    arguments.parts = arguments.only.split(",")
    if unknown := set(arguments.parts) - set(PARTS):
        parser.error(f"no such part: {', '.join(sorted(unknown))}")
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    return arguments


def main() -> int:
    arguments = parse()
    measures = {"neighbour": neighbour, "small": small, "death": death}
    for part in arguments.parts:
        measures[part](arguments)
    return 0


if __name__ == "__main__":
    run_script(main)
