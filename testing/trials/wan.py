#!/usr/bin/env python3
"""Measures etcd and Synod across regions that are far apart, over links that lose packets, and prints a table in Markdown.

Five members on this machine: two in Virginia, which leads, two in Ireland, one in Tokyo; round trips of 70, 152 and 204 ms. Each region has
a link to the others, with a limited bandwidth and a queue that drops packets when it is full. A packet between regions takes two hops, and
may be lost on either. Systems take turns, with fsync on and their data on the same disk: etcd with TCP's congestion controls cubic and BBR,
and each build of Synod that is named. The generator runs on the host of the member that its clients use.

Columns: puts a second; median and 99th percentile of those that succeeded; requests that failed; bytes that left Virginia for each byte of
a value that was written, of which two regions need a copy; the rate against that of the better etcd in the same cell.

Examples, as root:
  ./dev trial wan                                                        every cell, in about twenty minutes
  ./dev trial wan --loss 0.5 --mbit 100 --clients-in ireland --systems synod
  ./dev trial wan --loss 0.5 --synod before=old/synod --synod after=new/synod --systems synod --rounds 3
  ./dev trial wan --loss 0,0.5 --mbit 100 --set timing.election_timeout=2s
  ./dev trial wan --loss 0.5 --mbit 100 --outages kill,cut,copy          the costs of these outages, and the time until the rate recovers
  ./dev trial wan --loss 0 --mbit 100 --kubernetes                       a real kube-apiserver in Virginia, with near and far endpoints
  ./dev trial wan --check                                                what the links do to plain streams

Outages, under load: `kill -9` of the leader; a region that is cut off for a minute (Ireland, or Tokyo if clients are in Ireland); a member in
Tokyo that comes with an empty disk and needs a copy of everything. Some clients remember each acknowledged write, and read it at the end.

Its hosts and networks are private to it, and end with it. Exit codes: 0 measured; 1 a cluster did not start, the generator
failed, or the API server's writes left Virginia; 2 wrong arguments, or something is missing on this machine.
"""

import argparse
import copy
import itertools
import math
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

import network
import outages
import probe
import wan_kubernetes
from options import add_cluster_options, among, require_executable
from regions import IRELAND, REGIONS, TOKYO, VIRGINIA, Far, FarEtcd, FarSynod
from results import Cell, Figures, Results, machine
from rig import peer
from rig.cluster import Failed

PLACES = {"virginia": VIRGINIA, "ireland": IRELAND}
CONTROLS = ("cubic", "bbr")
SYSTEMS = ("etcd-cubic", "etcd-bbr", "synod")
OUTAGES = ("kill", "cut", "copy")

# Seconds for a run to begin and to end; some requests wait for their deadline.
PATIENCE = 120

# A kind of cluster, its binary, and its TCP congestion control.
System = tuple[type[Far], str, str | None]


def systems(arguments: argparse.Namespace) -> dict[str, System]:
    """The compared systems, by name."""
    found: dict[str, System] = {}
    for control in CONTROLS:
        if f"etcd-{control}" in arguments.systems:
            found[f"etcd, {control}"] = (FarEtcd, arguments.etcd, control)
    if "synod" in arguments.systems:
        found |= {name: (FarSynod, path, None) for name, path in arguments.synod.items()}
    return found


def measure(arguments: argparse.Namespace, results: Results) -> None:
    everyone = systems(arguments)
    for turn in range(arguments.rounds):
        for mbit in arguments.mbit:
            for loss in arguments.loss:
                line = network.Line(mbit, loss, arguments.queue)
                for name in everyone if turn % 2 == 0 else reversed(everyone):
                    if arguments.outages:
                        for place, kind in itertools.product(arguments.clients_in, arguments.outages):
                            results.note_outage(Cell(mbit, loss, place), name, kind, outage(arguments, everyone[name], line, place, kind))
                        continue
                    with started(arguments, everyone[name], line) as cluster:
                        for place in arguments.clients_in:
                            results.note(Cell(mbit, loss, place), name, puts(arguments, cluster, place))


@contextmanager
def started(arguments: argparse.Namespace, system: System, line: network.Line, late: str | None = None) -> Iterator[Far]:
    """A cluster on a network of its own."""
    kind, binary, control = system
    own = copy.copy(arguments)
    own.synod = own.etcd = binary
    with network.Network(REGIONS, line, control) as far, kind(own, far, late) as cluster:
        try:
            yield cluster
        finally:
            # A graceful shutdown would spend seconds on leadership transfers.
            for process in cluster.processes:
                process.kill()


def outage(arguments: argparse.Namespace, system: System, line: network.Line, place: str, kind: str) -> outages.Outage:
    clients = ["--clients", str(arguments.clients), "--value-size", str(arguments.value_size)]
    late = TOKYO.hosts[0] if kind == "copy" else None
    if late:
        # Otherwise it would fetch the log instead.
        arguments = copy.copy(arguments)
        arguments.set = ["limits.max_log_bytes=64MiB", *arguments.set]
    with started(arguments, system, line, late) as cluster:
        if late:
            outages.fill(cluster, arguments.generator, arguments.mebibytes, line)
        return outages.suffer(kind, cluster, arguments.generator, clients, PLACES[place] == IRELAND)


def puts(arguments: argparse.Namespace, cluster: Far, place: str) -> Figures:
    """One run of the generator: at the leader, or at a member in another region."""
    leader = cluster.led_from(VIRGINIA)
    member = leader if PLACES[place] == VIRGINIA else cluster.members_in(PLACES[place])[0]
    bytes_out, revision = cluster.network.left(VIRGINIA), cluster.revision()
    words = ["put", "--clients", str(arguments.clients), "--value-size", str(arguments.value_size)]
    run = cluster.load(cluster.begin_load(arguments.generator, member, words, arguments.duration), arguments.duration + PATIENCE)
    if run["errors"]:
        print(f"  requests failed: {run['errors']}\n{cluster.logs()}", file=sys.stderr)
    # Requests that timed out may still be written and sent.
    cluster.calm()
    written = (cluster.revision() - revision) * arguments.value_size
    return Figures.of(run, (cluster.network.left(VIRGINIA) - bytes_out) / written if written > 0 else math.nan)


def check(arguments: argparse.Namespace) -> int:
    """Shows the effect of the links on plain streams."""
    print(f"| {probe.HEAD} |\n|" + "---|" * (probe.HEAD.count("|") + 1), flush=True)
    for mbit, loss in itertools.product(arguments.mbit, arguments.loss):
        print(f"| {probe.soundings(REGIONS, network.Line(mbit, loss, arguments.queue))} |", flush=True)
    return 0


def numbers(text: str) -> list[float]:
    return [float(word) for word in text.split(",")]


def builds(parser: argparse.ArgumentParser, given: list[str]) -> dict[str, str]:
    """Binaries, by their names in the table."""
    found: dict[str, str] = {}
    for word in given:
        name, _, path = word.rpartition("=")
        path = require_executable(parser, "synod", path)
        name = name or ("Synod" if len(given) == 1 else f"Synod {len(found) + 1}")
        if name in found or name.startswith("etcd"):
            parser.error(f"the name {name} is taken: write --synod NAME={path}")
        found[name] = path
    return found


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--synod", action="append", metavar="[NAME=]FILE", help="a build; the first is also the generator [default: target/release/synod]"
    )
    parser.add_argument("--etcd", help="the binary to compare with [default: version 3.5 or newer, installed or fetched]")
    parser.add_argument("--systems", type=among(*SYSTEMS), default=list(SYSTEMS), help=f"[default: {','.join(SYSTEMS)}]")
    parser.add_argument("--loss", type=numbers, default=[0, 0.05, 0.5, 2], help="percent of packets lost on each hop [default: 0,0.05,0.5,2]")
    parser.add_argument("--mbit", type=numbers, default=[8, 100], help="bandwidth of each region's link, each way [default: 8,100]")
    parser.add_argument("--queue", type=float, default=100, help="milliseconds that a packet waits at most for its link [default: %(default)g]")
    parser.add_argument("--clients-in", type=among(*PLACES), default=list(PLACES), help=f"[default: {','.join(PLACES)}]")
    parser.add_argument("--clients", type=int, default=256)
    parser.add_argument("--value-size", type=int, default=1000)
    parser.add_argument("--duration", type=int, default=10, help="seconds of each measurement, after three that warm up")
    parser.add_argument("--outages", type=among(*OUTAGES), default=[], help="measure these instead, each with a new cluster: " + ",".join(OUTAGES))
    parser.add_argument("--kubernetes", action="store_true", help="measure the kube-apiserver in the path on the first build instead")
    parser.add_argument("--check", action="store_true", help="only show what the links do to plain streams from Virginia to Ireland")
    parser.add_argument("--mebibytes", type=int, default=1024, help="what `copy` copies")
    parser.add_argument("--rounds", type=int, default=1, help="the table has their medians and ranges")
    add_cluster_options(parser)
    arguments = parser.parse_args()
    for name, least in (("loss", 0), ("mbit", 0.1)):
        if any(not least <= value < math.inf for value in getattr(arguments, name)) or max(arguments.loss) > 100:
            parser.error(f"--{name} is out of range")
    if min(arguments.mebibytes, arguments.clients, arguments.value_size, arguments.duration, arguments.rounds, arguments.queue) <= 0:
        parser.error("clients, sizes, seconds, rounds and the queue are more than 0")
    if lack := network.missing():
        parser.error(lack)
    if arguments.check:
        return arguments
    arguments.synod = builds(parser, arguments.synod or ["target/release/synod"])
    arguments.generator = next(iter(arguments.synod.values()))
    if arguments.kubernetes:
        if not shutil.which("kube-apiserver"):
            parser.error("--kubernetes needs kube-apiserver in the path")
        return arguments
    # It may need a download, which the hosts cannot do.
    arguments.etcd = os.path.abspath(arguments.etcd or peer.find()) if set(arguments.systems) - {"synod"} else None
    return arguments


def report(arguments: argparse.Namespace) -> int:
    """Measures, and prints the results even if it is interrupted."""
    results = Results()
    try:
        if arguments.kubernetes:
            return wan_kubernetes.run(arguments)
        measure(arguments, results)
    except (Failed, OSError, subprocess.TimeoutExpired) as error:
        print(f"wan: {error}", file=sys.stderr)
        return 1
    finally:
        if found := results.tables():
            print(f"{machine()}; {arguments.clients} clients, values of {arguments.value_size:,} bytes\n\n{found}")
    return 0


def main() -> int:
    arguments = parse()
    if arguments.check:
        return network.isolated(lambda: check(arguments))
    if arguments.keep:
        return network.isolated(lambda: report(arguments))
    with tempfile.TemporaryDirectory(prefix="wan-", dir=arguments.dir) as arguments.dir:
        return network.isolated(lambda: report(arguments))


if __name__ == "__main__":
    sys.exit(main())
