#!/usr/bin/env python3
"""Measures whether keyspaces with data stay within the node's memory budget. All nodes run on loopback, with the generator.

Every key of each keyspace is written once. Then the keyspace is read completely with range reads, and at random with reads of one key.
The result is the highest resident memory that any node has had, as the kernel recorded it.

Example:
  ./dev trial memory --count 30 --megabytes 20 --budget 512

Exit codes: 0 within 1.25 times the budget; 1 above that, or a cluster did not start or the generator failed; 2 wrong arguments.
"""

import argparse
from concurrent.futures import ThreadPoolExecutor

from keyspaces import Keyspaces
from options import add_cluster_options, executable
from rig import generator
from rig.cluster import Failed, fetch, run_script

MAX_RATIO = 1.25
MIB = 1 << 20


def peak_mib(pid: int) -> float:
    with open(f"/proc/{pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmHWM:")) / 1024


def write_and_read(cluster: Keyspaces, number: int) -> None:
    arguments = cluster.arguments
    keys = arguments.megabytes * 1_000_000 // arguments.value_size
    common = ["--key-space", str(keys), "--value-size", str(arguments.value_size), "--warm-up", "0s"]
    whole = ["--prefill", "--limit", str(keys), "--clients", "1", "--total", str(cluster.members)]
    single = ["--clients", "32", "--total", str(arguments.reads)]
    for words in (whole, single):
        run = generator.report(cluster, generator.begin_at(arguments.synod, cluster.urls(number), ["range", *common, *words]))
        if run["errors"]:
            raise Failed(f"requests to {cluster.names[number]} failed: {run['errors']}\n{cluster.logs()}")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary; also the generator")
    parser.add_argument("--count", type=int, default=30, help="keyspaces")
    parser.add_argument("--megabytes", type=int, default=20, help="the values in each keyspace")
    parser.add_argument("--value-size", type=int, default=1000, help="bytes of one value")
    parser.add_argument("--reads", type=int, default=20_000, help="reads of one key in each keyspace")
    parser.add_argument("--parallel", type=int, default=2, help="keyspaces that are used at the same time")
    parser.add_argument("--budget", type=int, default=512, help="limits.memory_budget in MiB; 0 leaves it unset")
    parser.add_argument("--members", type=int, default=1, help="nodes")
    add_cluster_options(parser)
    return parser.parse_args()


def main() -> int:
    arguments = parse()
    settings = [f"limits.memory_budget={arguments.budget}MiB"] if arguments.budget else []
    with Keyspaces(arguments, arguments.members, arguments.count, settings) as cluster:
        cluster.create(arguments.count)
        with ThreadPoolExecutor(arguments.parallel) as pool:
            list(pool.map(lambda number: write_and_read(cluster, number), range(arguments.count)))
        peak = max(peak_mib(process.pid) for process in cluster.processes)
        print(f"{arguments.count} keyspaces of {arguments.megabytes} MB: {peak:.0f} MiB resident at most, {cluster.resident_mib() / cluster.members:.0f} at the end")
        if memory := fetch(f"http://127.0.0.1:{cluster.pages[0]}/v1/status").get("memory"):
            print("in MiB:", ", ".join(f"{name.removesuffix('_bytes')} {size / MIB:.0f}" for name, size in memory.items()))
    if not arguments.budget:
        return 0
    print(f"the peak is {peak / arguments.budget:.2f} times the budget")
    return 0 if peak <= MAX_RATIO * arguments.budget else 1


if __name__ == "__main__":
    run_script(main)
