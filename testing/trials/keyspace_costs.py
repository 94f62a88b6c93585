#!/usr/bin/env python3
"""Measures what idle keyspaces cost a node, by their number. All nodes run on loopback.

For each number, the script creates keyspaces until there are that many, and measures the idle nodes. Then it kills the last node
with SIGKILL, and measures the CPU time that the node needs until it is ready again. It prints a Markdown table.

Examples:
  ./dev trial keyspace-costs --counts 0,100,300 --baseline /usr/bin/synod
  ./dev trial keyspace-costs --counts 1000 --members 1

Exit codes: 0 measured; 1 a node did not start, or a keyspace was not served; 2 wrong arguments.
"""

import argparse
import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from functools import partial
from statistics import mean, median

from options import add_cluster_options, executable
from rig.cluster import TICKS, Failed, Synod, fetch, run_script

TIMEOUT_SECONDS = 300
# The nodes get this long to finish the work of a creation or restart, before they count as idle.
REST_SECONDS = 3
# So many keyspaces are created before the script waits for the nodes to open them.
BATCH = 25
# A machine that is busy with many keyspaces must cause no elections, which would be measured too.
SETTINGS = ["timing.election_timeout=10s", "timing.request_timeout=25s"]

COLUMNS = [
    "binary", "keyspaces", "memory, MiB", "threads", "open files", "disk, MiB", "idle, % of a CPU", "CPU ms per creation",
    "CPU seconds to restart",
]


class ManyKeyspaces(Synod):
    """Nodes with keyspaces that no client uses."""

    overrides = SETTINGS

    def __init__(self, arguments: argparse.Namespace) -> None:
        super().__init__(arguments, members=arguments.members)
        self.count = 0

    def admin_url(self, index: int, path: str) -> str:
        return f"http://{self.hosts[index]}:{self.pages[index]}{path}"

    def is_ready(self, index: int, prefix: str = "") -> bool:
        try:
            with urllib.request.urlopen(self.admin_url(index, f"{prefix}/readyz"), timeout=TIMEOUT_SECONDS):
                return True
        except OSError:
            return False

    def grow(self, total: int) -> None:
        """Creates keyspaces until there are `total`, with each region in turn as the home region."""
        configuration = fetch(self.admin_url(0, "/v1/status"))["configurations"][-1]["configuration"]
        while self.count < total:
            name = f"k{self.count}"
            body = {"create": {"name": name, "home": self.regions[self.count % self.members], "configuration": configuration}}
            request = urllib.request.Request(self.admin_url(0, "/v1/keyspaces"), json.dumps(body).encode(), {"content-type": "application/json"})
            try:
                urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS).close()
            except urllib.error.HTTPError as error:
                raise Failed(f"cannot create keyspace {name}: {error.read().decode()}") from error
            self.count += 1
            if self.count % BATCH == 0 or self.count == total:
                self.wait_for_keyspace(name)

    def wait_for_keyspace(self, name: str) -> None:
        for index in range(self.members):
            self.wait_until(f"{name} is ready", partial(self.is_ready, index, f"/keyspaces/{name}"), TIMEOUT_SECONDS)

    def serves_all(self, index: int) -> bool:
        keyspaces = fetch(self.admin_url(index, "/v1/keyspaces"), timeout=TIMEOUT_SECONDS)
        return len(keyspaces) == self.count + 1 and all(keyspace["leader"] and not keyspace.get("unserved") for keyspace in keyspaces)

    def wait_until_idle(self) -> None:
        nodes = range(self.members)
        self.wait_until("every node serves every keyspace", lambda: all(map(self.serves_all, nodes)), TIMEOUT_SECONDS)
        time.sleep(REST_SECONDS)

    def count_entries(self, directory: str) -> float:
        """Returns the mean number of entries in a directory of the nodes in /proc."""
        return mean(len(os.listdir(f"/proc/{process.pid}/{directory}")) for process in self.processes)

    def disk_mib(self) -> float:
        """Returns the allocated size of the first node's data directory."""
        # `du` fails if a file disappears while it counts, but still prints the sum.
        done = subprocess.run(["du", "-sk", os.path.join(self.folder, "d1")], capture_output=True, text=True, check=False)
        return int(done.stdout.split()[0]) / 1024

    def measure_restart(self) -> float:
        """Kills and restarts the last node. Returns its CPU seconds until it is ready."""
        index = self.members - 1
        self.kill(index)
        self.start_again(index)
        self.wait_until("the restarted node is ready", lambda: self.is_ready(index), TIMEOUT_SECONDS)
        with open(f"/proc/{self.processes[index].pid}/stat") as stat:
            fields = stat.read().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / TICKS


def measure(cluster: ManyKeyspaces, total: int, seconds: float, rounds: int) -> list[str]:
    """Returns the cells of one row, from the number of keyspaces on."""
    created, before = total - cluster.count, cluster.cpu_seconds()
    cluster.grow(total)
    creation = (cluster.cpu_seconds() - before) / cluster.members
    cluster.wait_until_idle()
    before = cluster.cpu_seconds()
    time.sleep(seconds)
    idle = (cluster.cpu_seconds() - before) / cluster.members / seconds
    sizes = [total, cluster.resident_mib() / cluster.members, cluster.count_entries("task"), cluster.count_entries("fd"), cluster.disk_mib()]
    restarts = []
    for _ in range(rounds):
        restarts.append(cluster.measure_restart())
        cluster.wait_until_idle()
    restart = median(restarts)
    return [*(f"{size:,.0f}" for size in sizes), f"{100 * idle:.1f}", f"{1000 * creation / created:.0f}" if created else "", f"{restart:.2f}"]


def print_row(cells: list[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def counts(text: str) -> list[int]:
    return sorted({int(word) for word in text.split(",")})


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary")
    parser.add_argument("--baseline", type=executable, help="another binary, which is measured afterwards")
    parser.add_argument("--counts", type=counts, default="0,100,300", help="numbers of keyspaces beside `default`, separated by commas")
    parser.add_argument("--members", type=int, default=3, help="the number of nodes")
    parser.add_argument("--duration", type=float, default=5, help="seconds for which the idle CPU time is measured")
    parser.add_argument("--restarts", type=int, default=3, help="restarts for each number; the table has their median")
    add_cluster_options(parser)
    arguments = parser.parse_args()
    if arguments.members < 1 or arguments.duration <= 0 or arguments.counts[0] < 0:
        parser.error("--members and --duration must be positive, and --counts must not be negative")
    return arguments


def main() -> int:
    arguments = parse()
    print_row(COLUMNS)
    print("|---" * len(COLUMNS) + "|")
    for label, binary in [("synod", arguments.synod), ("baseline", arguments.baseline)]:
        if binary:
            arguments.synod = binary
            with ManyKeyspaces(arguments) as cluster:
                for total in arguments.counts:
                    print_row([label, *measure(cluster, total, arguments.duration, arguments.restarts)])
    return 0


if __name__ == "__main__":
    run_script(main)
