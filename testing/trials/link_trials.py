"""The trials of `link_failures.py`. Each starts a cluster, cuts a link between two regions, and heals it."""

import argparse
import itertools
import signal
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any, Literal

from failover_stage import leader_seen_by, member_ids, started, wait_until
from link_clients import LEASE_SECONDS, Client
from network import Region
from regions import IRELAND, REGIONS, TOKYO, VIRGINIA, Far
from rig.cluster import Failed, Synod, fetch

# Long enough for a lease to expire, and for a connection to time out.
CUT_SECONDS = 2 * LEASE_SECONDS
# Latencies are medians over this time, before the cut and at its end.
SAMPLE_SECONDS = 3
# How long clients are observed after healing: at least, and after the last detour has ended.
HEAL_SECONDS, DIRECT_SECONDS = 6, 2
# The time from the cut to a second fault.
SECOND_FAULT_SECONDS = 4


@dataclass(frozen=True)
class Trial:
    source: Region
    target: Region
    both_ways: bool = True
    second_fault: Literal["kill", "start"] | None = None

    def directions(self) -> list[tuple[Region, Region]]:
        return [(self.source, self.target), (self.target, self.source)][: 1 + self.both_ways]

    def round_trip_ms(self, one: Region, other: Region) -> float:
        """The round trip during the cut. A detour crosses the third region's link twice in each direction."""
        if one == other:
            return 0
        is_cut = {one, other} == {self.source, self.target}
        detour = sum(2 * region.milliseconds for region in REGIONS if is_cut and region not in (one, other))
        return 2 * (one.milliseconds + detour + other.milliseconds)


TRIALS = {
    **{f"{one.name}-{other.name}": Trial(one, other) for one, other in itertools.combinations(REGIONS, 2)},
    **{f"{one.name}-to-{other.name}": Trial(one, other, both_ways=False) for one, other in itertools.permutations(REGIONS, 2)},
    "forwarder-dies": Trial(VIRGINIA, TOKYO, second_fault="kill"),
    "node-starts": Trial(VIRGINIA, TOKYO, second_fault="start"),
}


@dataclass(frozen=True)
class Result:
    """What the client of one region has seen. Each list has the figure for writes, and that for reads."""

    region: str
    leader: str
    recovery_seconds: list[float]
    pause_seconds: list[float]
    before_ms: list[float]
    during_ms: list[float]
    predicted_ms: float
    # None if the trial kills the client's own member.
    has_watch: bool | None
    has_lease: bool | None
    healing_pause_seconds: float


def running(cluster: Far) -> list[int]:
    return [index for index, process in enumerate(cluster.processes) if process.poll() is None]


def detours(cluster: Far, member: int) -> list[Any]:
    """The links between running nodes that use a detour, according to a member."""
    if not isinstance(cluster, Synod):
        return []
    links = fetch(f"http://{cluster.hosts[member]}:{cluster.pages[member]}/v1/links")["links"]
    nodes = {index + 1 for index in running(cluster)}
    return [link for link in links if link["via"] and {link["from"], link["to"]} <= nodes]


def forwarder(cluster: Far, leader: int) -> int:
    """The member that forwards for the leader, or any member in Ireland if none does."""
    used = [link["via"] - 1 for link in detours(cluster, leader) if link["from"] == leader + 1]
    return int((used or cluster.members_in(IRELAND))[0])


def current_leader(cluster: Far, ids: list[str]) -> int | None:
    return Counter(leader_seen_by(cluster, index, ids) for index in running(cluster)).most_common(1)[0][0]


def predict_ms(cluster: Far, trial: Trial, member: int, leader: int) -> float:
    """One round trip to the leader, and one from there to a majority."""
    regions = [cluster.network.region(name) for name in cluster.names]
    from_leader = sorted(trial.round_trip_ms(regions[leader], regions[index]) for index in running(cluster))
    return trial.round_trip_ms(regions[member], regions[leader]) + from_leader[cluster.members // 2]


def inject(cluster: Far, trial: Trial, leader: int) -> int | None:
    """Causes the trial's faults, and returns the member that it has killed."""
    victim = None
    if trial.second_fault == "start":
        victim = cluster.members_in(TOKYO)[0]
        cluster.kill(victim)
    cluster.network.cut_links(trial.directions())
    if trial.second_fault:
        time.sleep(SECOND_FAULT_SECONDS)
    if victim is not None:
        cluster.start_again(victim)
    elif trial.second_fault == "kill":
        victim = forwarder(cluster, leader)
        cluster.kill(victim)
    return victim


def heal(cluster: Far) -> None:
    cluster.network.cut_links([])
    time.sleep(HEAL_SECONDS - DIRECT_SECONDS)
    wait_until("the direct paths are used again", lambda: not any(detours(cluster, index) for index in running(cluster)))
    time.sleep(DIRECT_SECONDS)


def run(arguments: argparse.Namespace, trial: Trial, system: str) -> list[Result]:
    with started(arguments, "etcd" if system == "etcd" else "majority") as cluster, ExitStack() as stack:
        cluster.stop_signal = signal.SIGKILL
        ids, first_leader = member_ids(cluster), cluster.led_from(VIRGINIA)
        # Either member in Ireland may be the forwarder that is killed, so each needs a client.
        clients = {index: stack.enter_context(Client(cluster, index)) for index in range(cluster.members) if index != first_leader}
        for client in clients.values():
            client.wait_until_served()
        time.sleep(SAMPLE_SECONDS)
        cut = time.monotonic()
        victim = inject(cluster, trial, first_leader)
        fault = time.monotonic()
        time.sleep(CUT_SECONDS)
        leader, healed = current_leader(cluster, ids), time.monotonic()
        heal(cluster)
        end = time.monotonic()
        if len(running(cluster)) < cluster.members - (trial.second_fault == "kill"):
            raise Failed(f"{cluster.name}: a member has exited\n{cluster.logs()}")

        def result(region: Region) -> Result:
            client = next(clients[index] for index in cluster.members_in(region) if index in clients and index in running(cluster))
            kinds = client.writes, client.reads
            return Result(
                region=region.name,
                leader="none" if leader is None else cluster.regions[leader],
                recovery_seconds=[kind.recovery(fault, healed) for kind in kinds],
                pause_seconds=[kind.longest_pause(fault, healed) for kind in kinds],
                before_ms=[kind.median_ms(cut - SAMPLE_SECONDS, cut) for kind in kinds],
                during_ms=[kind.median_ms(healed - SAMPLE_SECONDS, healed) for kind in kinds],
                predicted_ms=predict_ms(cluster, trial, client.member, first_leader if leader is None else leader),
                has_watch=None if client.member == victim else client.has_watch(),
                has_lease=None if client.member == victim else client.has_lease(),
                healing_pause_seconds=max(kind.longest_pause(healed, end) for kind in kinds),
            )

        return [result(region) for region in REGIONS]
