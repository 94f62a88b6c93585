"""The trials of `failover.py` that lose the leader in several rounds, and measure the pauses."""

import argparse
import signal
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager

from failover_metrics import armed_followers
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
from regions import IRELAND, TOKYO, VIRGINIA, Far
from rig.cluster import Synod

# Takes the leader away during a `with` block, and brings it back afterwards.
Fault = Callable[[Far, int], AbstractContextManager[None]]

WINS = "won by the client's node"
# Linux limits the ICMP errors to each host, and restores the full allowance within this many seconds. Real failures
# are further apart.
ICMP_RECOVERY_SECONDS = 6
# A host that returns sooner has had a short outage, after which Synod suspends its reports of silent hosts.
LOSS_SECONDS = 3


@contextmanager
def kill_process(cluster: Far, leader: int) -> Iterator[None]:
    cluster.processes[leader].kill()
    yield
    cluster.processes[leader].wait()
    cluster.restart(leader)


@contextmanager
def freeze_process(cluster: Far, leader: int) -> Iterator[None]:
    cluster.processes[leader].send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        cluster.processes[leader].send_signal(signal.SIGCONT)


@contextmanager
def lose_members(cluster: Far, members: list[int], disconnected: AbstractContextManager[None]) -> Iterator[None]:
    """The processes are killed while they are disconnected, so no peer notices that."""
    with disconnected:
        end = time.monotonic() + LOSS_SECONDS
        yield
        sleep_until(end)
        cluster.kill(*members)
    for member in members:
        cluster.start_again(member)
    cluster.wait_until("all members are healthy again", cluster.ready)


def lose_machine(cluster: Far, leader: int) -> AbstractContextManager[None]:
    return lose_members(cluster, [leader], cluster.network.host_disconnected(cluster.names[leader]))


def lose_region(cluster: Far, leader: int) -> AbstractContextManager[None]:
    region = cluster.network.region(cluster.names[leader])
    return lose_members(cluster, cluster.members_in(region), cluster.network.region_disconnected(region))


@contextmanager
def background_load(cluster: Far, member: int, rate: int) -> Iterator[None]:
    """Clients of a member that put at this rate, if it is not 0."""
    if not rate:
        yield
        return
    load = cluster.begin_load(cluster.arguments.synod, member, ["put", "--clients", "256", "--rate", str(rate)], 3600)
    try:
        before = cluster.revision(member)
        wait_until("the load has begun", lambda: cluster.revision(member) > before + rate)
        yield
    finally:
        load.kill()
        load.communicate()


def has_one_leader(cluster: Far, ids: list[str]) -> bool:
    leaders = {leader_seen_by(cluster, index, ids) for index in range(cluster.members)}
    return len(leaders) == 1 and None not in leaders


def lose_leaders(
    cluster: Far, rounds: int, fault: Fault, choose: Callable[[Far], tuple[int, int]] = at_home, rate: int = 0
) -> Figures:
    """Causes the fault once in each round. `choose` returns the leader and the member with the client."""
    ids, pauses, wins, failed = member_ids(cluster), [], 0, 0
    killed_and_returned: dict[int, float] = {}
    for number in range(1, rounds + 1):
        wait_until("all members are connected", lambda: is_connected(cluster))
        leader, member = choose(cluster)
        sleep_until(killed_and_returned.get(leader, 0) + ICMP_RECOVERY_SECONDS)

        # The fault ends last, so that the leader's return is not measured.
        with ExitStack() as faults, background_load(cluster, member, rate), Writer(cluster, member) as writer:
            armed = armed_followers(cluster, leader) if isinstance(cluster, Synod) else []
            wait_for_random_phase()
            begun, clock = time.monotonic(), time.time()
            faults.enter_context(fault(cluster, leader))
            pauses.append(writer.pause_after(begun, until=time.monotonic()))
            failed += writer.count_failed()
            successor = leader_seen_by(cluster, member, ids)
        wins += successor == member
        change = f"{cluster.names[leader]} to {'none' if successor is None else cluster.names[successor]}"
        log(cluster, clock, f"round {number}: pause {pauses[-1]:.3f} s, {change}, armed: {' '.join(armed) or 'none'}")

        if fault is kill_process:
            killed_and_returned[leader] = time.monotonic()
        wait_until("all members follow one leader", lambda: has_one_leader(cluster, ids))
    return {
        "rounds": rounds,
        MEDIAN: statistics.median(pauses),
        "shortest pause, s": min(pauses),
        LONGEST: max(pauses),
        WINS: wins,
        FAILED_WRITES: failed,
    }


def killed(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.kills, kill_process)


def killed_under_load(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.rounds, kill_process, rate=1000)


def frozen(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.rounds, freeze_process)


def machine(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.kills, lose_machine)


def region(arguments: argparse.Namespace, system: str) -> Figures:
    def choose(cluster: Far) -> tuple[int, int]:
        return cluster.led_from(VIRGINIA), cluster.members_in(IRELAND)[0]

    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.kills, lose_region, choose)


def far_successor(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system, reluctances=(0, 16, 1, 1, 2)) as cluster:
        return lose_leaders(cluster, arguments.rounds, kill_process, led_by_first)


def single_node_home(arguments: argparse.Namespace, system: str) -> Figures:
    def choose(cluster: Far) -> tuple[int, int]:
        return cluster.led_from(TOKYO), cluster.members_in(VIRGINIA)[0]

    with started(arguments, system) as cluster:
        administer(cluster, "keyspace", "move", "default", "--home", TOKYO.name)
        return lose_leaders(cluster, arguments.rounds, kill_process, choose)
