"""Reads from Synod's metrics how often the leader has changed, and what the host probes have reported."""

import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from failover_stage import WRITE_TIMEOUT, Figures, node_status
from regions import Far

ELECTIONS, TRANSFERS, BALLOTS, REPORTS = "elections", "transfers", "new ballots", "silent-host reports"


def scrape(cluster: Far, member: int) -> list[str]:
    url = f"http://{cluster.hosts[member]}:{cluster.pages[member]}/metrics"
    with urllib.request.urlopen(url, timeout=WRITE_TIMEOUT) as response:
        text: str = response.read().decode()
    return text.splitlines()


def total(samples: list[str], name: str, label: str = "") -> float:
    """The sum of a metric's series that have this label. It is 0 for a build that lacks the metric."""
    return sum(float(line.rsplit(" ", 1)[1]) for line in samples if line.startswith(f"{name}{{") and label in line)


def armed_followers(cluster: Far, leader: int) -> list[str]:
    """The names of the members that would report the silence of the leader's host."""
    label = f'peer="{leader + 1}"'
    return [
        name
        for member, name in enumerate(cluster.names)
        if total(scrape(cluster, member), "synod_peer_host_probe_armed", label)
    ]


def tcp_connects(cluster: Far, member: int) -> int:
    """The number of TCP connections that a member's host has tried to open."""
    lines = Path(f"/proc/{cluster.processes[member].pid}/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Tcp:"))
    return int(values[names.index("ActiveOpens")])


@dataclass(frozen=True)
class Counters:
    """The counters of all members at one time."""

    samples: list[list[str]]
    ballot_round: int

    @classmethod
    def read(cls, cluster: Far) -> Self:
        members = range(cluster.members)
        ballot_round = max(node_status(cluster, member)["ballot_round"] for member in members)
        return cls([scrape(cluster, member) for member in members], ballot_round)

    def since(self, earlier: Self) -> Figures:
        """What has happened in between. No member may have restarted."""

        def increases(name: str, label: str = "") -> list[float]:
            pairs = zip(self.samples, earlier.samples, strict=True)
            return [total(now, name, label) - total(before, name, label) for now, before in pairs]

        # A member can miss a change, and counts a transfer as an election if it has missed the transfer's messages.
        changes = max(increases("synod_leader_changes_total"))
        transfers = max(increases("synod_leader_changes_total", 'cause="handoff"'))
        return {
            ELECTIONS: changes - transfers,
            TRANSFERS: transfers,
            # Every election and every transfer raises the round, even if it fails.
            BALLOTS: self.ballot_round - earlier.ballot_round,
            REPORTS: sum(increases("synod_peer_host_silent_total")),
        }
