"""The trials of `failover.py` that keep a working leader busy, and count the elections that this causes."""

import argparse
import math
import time
from contextlib import ExitStack

import cgroup
import wan
from failover_metrics import Counters, tcp_connects
from failover_stage import RELUCTANCES, Figures, at_home, is_connected, started, wait_until
from network import Line
from regions import Far
from rig.cluster import require

# A packet between two regions crosses two links, which together lose 5 %.
LOSSY = Line(mbit=100, loss=100 * (1 - math.sqrt(0.95)), queue=100)
COMPACTION = ["compaction.mode=revisions", "compaction.keep=2000", "compaction.interval=5s"]
SMALL_PUTS = ["--clients", "256", "--value-size", "256"]
# The CPU limit of each member, in cores.
CPU_LIMIT = 0.1


def endure(cluster: Far, loads: dict[str, list[str]]) -> Figures:
    """Runs these loads at the leader, one after the other."""
    wait_until("all members are connected", lambda: is_connected(cluster))
    leader, _ = at_home(cluster)
    # The load generator connects from the leader's host.
    followers = [index for index in range(cluster.members) if index != leader]
    seconds = max(1, round(cluster.arguments.minutes * 60 / len(loads)))
    before, begun = Counters.read(cluster), time.monotonic()
    connects_before = {index: tcp_connects(cluster, index) for index in followers}

    figures = {"minutes": cluster.arguments.minutes}
    for name, words in loads.items():
        revision = cluster.revision(leader)
        load = cluster.begin_load(cluster.arguments.synod, leader, ["put", *words], seconds)
        cluster.load(load, seconds + wan.PATIENCE)
        figures[f"puts of {name}"] = cluster.revision(leader) - revision

    connects = max(tcp_connects(cluster, index) - connects_before[index] for index in followers)
    rate = connects / (time.monotonic() - begun)
    return {**figures, **Counters.read(cluster).since(before), "most TCP connects of a follower, per s": rate}


def full_load(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system, settings=COMPACTION) as cluster:
        large = ["--clients", "32", "--value-size", "100000", "--key-space", "1000"]
        return endure(cluster, {"256 B": SMALL_PUTS, "100 kB": large})


def lossy_links(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system, LOSSY, COMPACTION) as cluster:
        return endure(cluster, {"1 kB": ["--clients", "64", "--value-size", "1000"]})


def cpu_limit(arguments: argparse.Namespace, system: str) -> Figures:
    """All members have the same limit. If only the leader had one, it would transfer leadership within seconds."""
    with ExitStack() as stack:
        groups = [stack.enter_context(cgroup.limit_cpu(CPU_LIMIT)) for _ in RELUCTANCES]
        launchers = [cgroup.launcher(group) for group in groups]
        cluster = stack.enter_context(started(arguments, system, settings=COMPACTION, launchers=launchers))
        leader, _ = at_home(cluster)
        before = cgroup.cpu_periods(groups[leader])
        figures = endure(cluster, {"256 B": SMALL_PUTS})
        periods, throttled = (now - then for now, then in zip(cgroup.cpu_periods(groups[leader]), before, strict=True))
    require(throttled, "the leader has not reached its CPU limit")
    return {**figures, "throttled periods of the first leader, %": 100 * throttled / periods}
