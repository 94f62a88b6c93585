#!/usr/bin/env python3
"""Measures what continuous backup costs: the put throughput of three nodes on loopback, and their CPU time per put.

  off       no backup.url
  file      an archive in a directory on the nodes' disk
  encrypted the same, with backup.recipients
  s3        an archive in SeaweedFS, which runs on the same CPUs and disk
  dead      an S3 endpoint that refuses connections
  hanging   an S3 endpoint that accepts connections and never responds

Each mode has its own cluster. The clusters take turns under load, so that a noisy machine affects all modes alike. The
CPU time includes the background work that follows each turn. The archiver's share of that time is measured per
thread, so noise affects it least; it omits the threads that read base snapshots.

Examples:
  ./dev trial archiving --modes file encrypted --rounds 6 --duration 5
  ./dev trial archiving --weed "$(which weed)"

Exit codes: 0 measured; 1 a cluster did not start, the generator failed or a working archive fell behind; 2 wrong arguments.
"""

import argparse
import glob
import os
import socket
import statistics
import subprocess
import time
from contextlib import ExitStack, suppress
from typing import Any

from options import add_cluster_options, executable
from rig import generator
from rig.cluster import TICKS, Failed, Synod, fetch, run_script
from seaweedfs import CREDENTIALS, SeaweedFS

MODES = ["off", "file", "encrypted", "s3", "dead", "hanging"]
CATCH_UP_SECONDS = 120


class Archiving(Synod):
    """Nodes that archive in one mode, and their measurements."""

    def __init__(self, arguments: argparse.Namespace, mode: str, endpoints: dict[str, str]) -> None:
        super().__init__(arguments)
        self.mode = mode
        self.rates: list[float] = []
        self.cpu_per_put: list[float] = []
        # The CPU seconds of each thread of the archivers, which exit after ten idle seconds.
        self.archiver_threads: dict[str, float] = {}
        self.overrides = [f"backup.url=file://{self.folder}/archive"] if mode in ("file", "encrypted") else []
        if mode == "encrypted":
            keygen = [arguments.synod, "backup", "keygen", "--out", f"{self.folder}/backup.key"]
            recipient = subprocess.run(keygen, check=True, capture_output=True, text=True).stdout.strip()
            self.overrides = [*self.overrides, f"backup.recipients={recipient}"]
        if mode in endpoints:
            self.overrides = ["backup.url=s3://backups/bench", f"backup.endpoint={endpoints[mode]}"]

    def leader_status(self) -> Any:
        return fetch(f"http://127.0.0.1:{self.pages[self.leader()]}/v1/status")

    def measure(self) -> None:
        """Runs the load once, and waits for the work that it has caused."""
        cpu, revision = self.cpu_seconds(), self.leader_status()["revision"]
        words = ["put", "--clients", str(self.arguments.clients), "--value-size", str(self.arguments.value_size)]
        run = generator.report(self, generator.begin(self.arguments.synod, self, words, self.arguments.duration))
        self.await_archive()
        self.sample_archiver_threads()
        self.settle()
        self.rates.append(run["throughput_rps"])
        self.cpu_per_put.append(1e6 * (self.cpu_seconds() - cpu) / (self.leader_status()["revision"] - revision))

    def sample_archiver_threads(self) -> None:
        for process in self.processes:
            for path in glob.glob(f"/proc/{process.pid}/task/*/stat"):
                with suppress(OSError), open(path) as stat:
                    name, _, rest = stat.read().rpartition(")")
                    if name.endswith("(archiver"):
                        self.archiver_threads[path] = sum(map(int, rest.split()[11:13])) / TICKS

    def await_archive(self) -> None:
        """Checks that a working archive gets every write, because the comparison would be worthless otherwise."""
        deadline = time.monotonic() + CATCH_UP_SECONDS
        while self.mode in ("file", "encrypted", "s3"):
            status = self.leader_status()
            if status["backup"]["archived_revision"] == status["revision"]:
                if bool(status["backup"].get("recipients")) != (self.mode == "encrypted"):
                    raise Failed(f"{self.mode}: wrong recipients: {status['backup']}")
                return
            if time.monotonic() > deadline:
                raise Failed(f"{self.mode}: the archive does not catch up: {status['backup']}")
            time.sleep(0.2)


def print_table(clusters: list[Archiving]) -> None:
    """Prints medians. Each ratio is the median of the ratios to the first mode in the same round."""

    def ratio(own: list[float], off: list[float]) -> float:
        return statistics.median(one / other for one, other in zip(own, off, strict=True))

    off = clusters[0]
    print("mode       puts/s   ratio   CPU µs/put   ratio  archiver   MiB   puts/s in each round")
    for cluster in clusters:
        print(
            f"{cluster.mode:9} {statistics.median(cluster.rates):7,.0f}  {ratio(cluster.rates, off.rates):6.2f}"
            f"   {statistics.median(cluster.cpu_per_put):10.1f}  {ratio(cluster.cpu_per_put, off.cpu_per_put):6.2f}"
            f"  {sum(cluster.archiver_threads.values()) / cluster.cpu_seconds():8.2%}"
            f"  {cluster.resident_mib():4.0f}   {' '.join(f'{rate:.0f}' for rate in cluster.rates)}"
        )


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary; also the generator")
    parser.add_argument("--weed", help="SeaweedFS's binary; without it, the mode s3 is skipped")
    parser.add_argument("--modes", nargs="+", choices=MODES, default=MODES, help="the modes; ratios are relative to the first")
    parser.add_argument("--rounds", type=int, default=5, help="turns of each cluster")
    parser.add_argument("--duration", type=int, default=10, help="seconds of each turn")
    parser.add_argument("--clients", type=int, default=64, help="concurrent clients")
    parser.add_argument("--value-size", type=int, default=256, help="bytes of each value")
    add_cluster_options(parser)
    return parser.parse_args()


def main() -> int:
    arguments = parse()
    os.environ.update(CREDENTIALS)
    with ExitStack() as running:
        # The kernel accepts connections to this socket, and nobody reads from them.
        silent = running.enter_context(socket.create_server(("127.0.0.1", 0), backlog=1024))
        # This socket does not listen, so the kernel refuses connections.
        closed = running.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        endpoints = {"dead": f"http://127.0.0.1:{closed.getsockname()[1]}", "hanging": f"http://127.0.0.1:{silent.getsockname()[1]}"}
        if arguments.weed:
            endpoints["s3"] = running.enter_context(SeaweedFS(arguments.weed, arguments.dir)).endpoint
        modes = [mode for mode in arguments.modes if mode != "s3" or arguments.weed]
        clusters = [running.enter_context(Archiving(arguments, mode, endpoints)) for mode in modes]
        for number in range(arguments.rounds):
            first = number % len(clusters)
            for cluster in clusters[first:] + clusters[:first]:
                cluster.measure()
        print_table(clusters)
    return 0


if __name__ == "__main__":
    run_script(main)
