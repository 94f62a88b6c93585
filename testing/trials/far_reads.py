#!/usr/bin/env python3
"""Compares linearizable reads with writes in each region, for Synod and etcd, and prints a table in Markdown.

The members have majority quorums, and are in Virginia (us), which leads, Ireland (eu) and Tokyo (ap); round trips of 70, 152 and 204 ms.
One client at a time reads, and later writes, 20 times a second: in an idle cluster, and beside ten writes a second from each other region.
Then 256 clients in Ireland read as fast as they can.

Synod's target: in every cell, the median read takes at most 1.1 times as long as the median write, or at most 3 ms longer.

Exit codes: 0 the target is met; 1 it is missed, or a cluster failed; 2 wrong arguments, or something is missing on this machine.
"""

import argparse
import asyncio
import copy
import dataclasses
import math
import signal
import sys
import time

import network
from failover_stage import CLEAN
from link_clients import REQUEST_INTERVAL, Client
from options import add_cluster_options, among, require_executable
from regions import REGIONS, Far, FarEtcd, FarSynod
from results import machine
from rig import peer
from rig.cluster import Failed, run_script
from rig.open_loop import repeat

LAYOUTS = ("1+1+1", "2+2+1", "3+3+3")
SYSTEMS = ("synod", "etcd")
# Not a multiple of the client's interval, or all its requests would meet these writes in the same phase.
BACKGROUND_INTERVAL = 0.093
# The leader favours a node for a second after its last request, so a sample must not include that second.
WARM_UP_SECONDS = 1.2
LOAD_TIMEOUT = 60
MAX_RATIO, MAX_EXCESS_MS = 1.1, 3


async def measure(client: Client, background: Client | None, seconds: int) -> list[float]:
    """Returns the median latency of reads and of writes, in milliseconds."""
    medians = []
    for request, responses in ((client.read, client.reads), (client.write, client.writes)):
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(repeat(request, REQUEST_INTERVAL))]
            if background:
                tasks.append(group.create_task(repeat(background.write, BACKGROUND_INTERVAL)))
            await asyncio.sleep(WARM_UP_SECONDS + seconds)
            for task in tasks:
                task.cancel()
        now = time.monotonic()
        medians.append(responses.median_ms(now - seconds, now))
        if math.isinf(medians[-1]) or (background and math.isinf(background.writes.median_ms(now - seconds, now))):
            raise Failed("a client got no response")
    return medians


def report(arguments: argparse.Namespace, cluster: Far, regions: list[network.Region], label: str) -> bool:
    """Prints a row for each region, and returns whether all meet the target."""
    members = [cluster.led_from(regions[0]), *(cluster.members_in(region)[-1] for region in regions[1:])]
    clients = [Client(cluster, member) for member in members]
    is_met = True
    for region, client in zip(regions, clients, strict=True):
        cells = []
        for background in (None, *clients):
            if background is client:
                cells.append("")
                continue
            read, write = asyncio.run(measure(client, background, arguments.duration))
            is_met &= read <= max(write * MAX_RATIO, write + MAX_EXCESS_MS)
            cells.append(f"{read:.0f} / {write:.0f}")
        throughput = ""
        if region is regions[1]:
            load = cluster.begin_load(arguments.synod, client.member, ["range", "--clients", "256"], arguments.duration)
            throughput = f"{cluster.load(load, arguments.duration + LOAD_TIMEOUT)['throughput_rps']:,.0f}"
        print(f"| {' | '.join([label, region.name, *cells, throughput])} |", flush=True)
    return is_met


def run(arguments: argparse.Namespace) -> int:
    print(f"{machine()}\n\nMedian read / write, ms\n")
    columns = ["layout", "system", "client", "idle", *(f"writes from {region.name}" for region in REGIONS), "reads a second"]
    print(f"| {' | '.join(columns)} |\n{'|---' * len(columns)}|", flush=True)
    status = 0
    for layout in arguments.layouts:
        regions = [
            dataclasses.replace(region, hosts=tuple(f"{region.name}{number + 1}" for number in range(int(size))))
            for region, size in zip(REGIONS, layout.split("+"), strict=True)
        ]
        for system in arguments.systems:
            own = copy.copy(arguments)
            own.synod = getattr(arguments, "baseline" if system == "baseline" else "synod")
            try:
                with network.Network(tuple(regions), CLEAN) as links, (FarEtcd if system == "etcd" else FarSynod)(own, links) as cluster:
                    if not report(arguments, cluster, regions, f"{layout} | {system}") and system == "synod":
                        raise Failed("reads are slower than writes")
                    cluster.stop_signal = signal.SIGKILL
            except Failed as error:
                print(f"far_reads: {layout}, {system}: {error}", file=sys.stderr)
                status = 1
    return status


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", default="target/release/synod", help="[default: %(default)s]")
    parser.add_argument("--baseline", help="an earlier build of Synod to measure as well")
    parser.add_argument("--etcd", help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--systems", type=among(*SYSTEMS), default=list(SYSTEMS), help=f"[default: {','.join(SYSTEMS)}]")
    parser.add_argument("--layouts", type=among(*LAYOUTS), default=list(LAYOUTS), help=f"[default: {','.join(LAYOUTS)}]")
    parser.add_argument("--duration", type=int, default=2, help="seconds for each figure [default: %(default)s]")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    if arguments.duration <= 0:
        parser.error("--duration must be above 0")
    if lack := network.missing():
        parser.error(lack)
    if "etcd" in arguments.systems:
        arguments.etcd = arguments.etcd or peer.find()
    if arguments.baseline:
        arguments.systems.append("baseline")
    for option in ("synod", *arguments.systems):
        setattr(arguments, option, require_executable(parser, option, getattr(arguments, option)))
    return network.isolated(lambda: run(arguments))


if __name__ == "__main__":
    run_script(main)
