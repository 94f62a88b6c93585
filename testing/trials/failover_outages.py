"""The trials of `failover.py` in which the leader's network drops all packets for a short time, and then returns."""

import argparse
import random
import statistics
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager

from failover_metrics import ELECTIONS, REPORTS, Counters, armed_followers
from failover_stage import (
    FAILED_WRITES,
    LONGEST,
    MEDIAN,
    Figures,
    Writer,
    administer,
    at_home,
    is_connected,
    leader_seen_by,
    led_by_first,
    log,
    member_ids,
    sleep_until,
    started,
    wait_for_random_phase,
    wait_until,
)
from regions import VIRGINIA, Far

# Drops the packets of a member, or of more than that, during a `with` block.
Scope = Callable[[Far, int], AbstractContextManager[None]]

PAUSE, LEADER_OUTAGES = "pause, s", "outages of the leader"
# An election can begin after an outage has ended, so writes are observed for this long after they have resumed.
WATCH_SECONDS = 2
# A new cluster runs for this long before its outage, to measure round trips and to send its first host probes.
WARM_UP_SECONDS = 1
# Creating a keyspace takes about 2 s on this network.
CONCURRENT_CREATIONS = 10

FLAP_SECONDS = 0.5
# The range of the time between two outages. It includes an election, `FAILBACK_DELAY` and the transfer, so that a
# cluster that elects a leader in each outage would also fail back after each.
FLAP_INTERVAL_SECONDS = (5, 7)
FAILBACK_DELAY = "failback_delay=2s"
# The first member is the only preferred leader.
FLAP_RELUCTANCES = (0, 1, 2, 2, 3)


def machine(cluster: Far, member: int) -> AbstractContextManager[None]:
    return cluster.network.host_disconnected(cluster.names[member])


def region(cluster: Far, member: int) -> AbstractContextManager[None]:
    return cluster.network.region_disconnected(cluster.network.region(cluster.names[member]))


def figure_name(seconds: float, figure: str) -> str:
    return f"{seconds:g} s outage, {figure}"


def interrupt(cluster: Far, scope: Scope, member: int, writer: Writer, seconds: float) -> float:
    """Causes one outage, and returns the pause of the writes."""
    armed = armed_followers(cluster, member)
    wait_for_random_phase()
    begun, clock = time.monotonic(), time.time()
    with scope(cluster, member):
        dropping = time.monotonic()
        time.sleep(seconds)
    healed = time.monotonic()
    pause = writer.pause_after(begun, until=healed, watch=WATCH_SECONDS)
    outage = f"outage of {healed - dropping:.3f} s at {cluster.names[member]}"
    log(cluster, clock, f"{outage}: pause {pause:.3f} s, armed: {' '.join(armed) or 'none'}")
    return pause


def create_idle_keyspaces(cluster: Far, count: int) -> None:
    def create(number: int) -> None:
        administer(cluster, "keyspace", "create", f"idle-{number}", "--home", VIRGINIA.name)

    with ThreadPoolExecutor(CONCURRENT_CREATIONS) as pool:
        list(pool.map(create, range(count)))


def first_outage(arguments: argparse.Namespace, system: str, scope: Scope, seconds: float) -> Figures:
    """Uses a new cluster, because a short outage suspends the reports of silent hosts."""
    with started(arguments, system) as cluster:
        wait_until("all members are connected", lambda: is_connected(cluster))
        create_idle_keyspaces(cluster, arguments.keyspaces)
        leader, member = at_home(cluster)
        with Writer(cluster, member) as writer:
            time.sleep(WARM_UP_SECONDS)
            before = Counters.read(cluster)
            pause = interrupt(cluster, scope, leader, writer, seconds)
            return {PAUSE: pause, FAILED_WRITES: writer.count_failed(), **Counters.read(cluster).since(before)}


def sweep(scope: Scope, arguments: argparse.Namespace, system: str) -> Figures:
    """A length that is given several times has the median of its pauses, and the sums of its counts."""
    figures = {}
    for seconds, rounds in Counter(arguments.outages).items():
        results = [first_outage(arguments, system, scope, seconds) for _ in range(rounds)]
        figures[figure_name(seconds, PAUSE)] = statistics.median(result[PAUSE] for result in results)
        for figure in (FAILED_WRITES, ELECTIONS, REPORTS):
            figures[figure_name(seconds, figure)] = sum(result[figure] for result in results)
    return figures


def flapping(scope: Scope, arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system, settings=[FAILBACK_DELAY], reluctances=FLAP_RELUCTANCES) as cluster:
        wait_until("all members are connected", lambda: is_connected(cluster))
        (preferred, member), ids = led_by_first(cluster), member_ids(cluster)
        pauses, leader_outages = [], 0
        with Writer(cluster, member) as writer:
            time.sleep(WARM_UP_SECONDS)
            before, end = Counters.read(cluster), time.monotonic() + 60 * arguments.minutes
            while (begun := time.monotonic()) < end:
                leader_outages += leader_seen_by(cluster, member, ids) == preferred
                pauses.append(interrupt(cluster, scope, preferred, writer, FLAP_SECONDS))
                sleep_until(begun + random.uniform(*FLAP_INTERVAL_SECONDS))
            return {
                "minutes": arguments.minutes,
                "outages": len(pauses),
                LEADER_OUTAGES: leader_outages,
                MEDIAN: statistics.median(pauses),
                LONGEST: writer.pause_after(end - 60 * arguments.minutes),
                FAILED_WRITES: writer.count_failed(),
                **Counters.read(cluster).since(before),
            }
