"""The clusters and the client of the failover trials."""

import argparse
import copy
import os
import secrets
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from network import Line, Network
from regions import REGIONS, VIRGINIA, Far, FarEtcd
from rig.cluster import START_SECONDS, Etcd, Failed, Synod, fetch
from rig.open_loop import OpenLoopWriter
from rig.polling import Poller
from rig.writer import longest_gap

# The quorum systems by name. The members m1 and m2 are in Virginia.
QUORUMS = {"weights": "weighted 4/4 of (m1=2, m2=2, m3, m4, m5)", "majority": "majority"}
# The reluctance of each member, as in deploy/regions.
RELUCTANCES = (0, 0, 1, 1, 2)
CLEAN = Line(mbit=1000, loss=0, queue=100)
TOKEN_FILE = "admin-token"

WRITE_INTERVAL = 0.02
WRITE_TIMEOUT = 10
# A pause is measured until this many seconds after writes have resumed, because they may stall again.
WATCH_SECONDS = 1


class DefaultEtcd(Far, Etcd):
    """etcd with its default timeouts, which equal Synod's. Those that its manual recommends for these distances fail over later."""


# The variants of etcd by name.
ETCDS: dict[str, type[Far]] = {"etcd": DefaultEtcd, "etcd-tuned": FarEtcd}


class ZonedSynod(Far, Synod):
    """Synod with each member in a zone of its own."""

    def start(self) -> None:
        with open(os.open(os.path.join(self.folder, TOKEN_FILE), os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(secrets.token_hex(32))
        super().start()

    def more(self, index: int) -> list[str]:
        # A baseline build may know only the old name of `admin.token_file`.
        return ["--set", f"reluctance={self.arguments.reluctances[index]}", "--set", f"operators.token_file={TOKEN_FILE}"]

    def member_keys(self, index: int) -> str:
        return f'zone = "{self.names[index]}"\n'


@contextmanager
def started(
    arguments: argparse.Namespace, system: str, line: Line = CLEAN, settings: Sequence[str] = (), reluctances: Sequence[int] = RELUCTANCES
) -> Iterator[Far]:
    """A cluster that Virginia leads. `system` is a key of ETCDS or of QUORUMS."""
    own = copy.copy(arguments)
    own.system, own.set, own.reluctances = QUORUMS.get(system), [*settings, *arguments.set], reluctances
    kind = ETCDS.get(system, ZonedSynod)
    with Network(REGIONS, line) as network, kind(own, network) as cluster:
        cluster.led_from(VIRGINIA)
        yield cluster


wait_until = Poller(START_SECONDS, interval_seconds=0.02, failure=Failed)


def leader_seen_by(cluster: Far, member: int, ids: list[str]) -> int | None:
    """The leader according to one member. `ids` are those of `member_ids`."""
    try:
        return ids.index(cluster.status(member)["leader"])
    except (OSError, ValueError, KeyError):
        return None


def member_ids(cluster: Far) -> list[str]:
    return [cluster.status(index)["header"]["member_id"] for index in range(cluster.members)]


def node_status(cluster: Far, member: int) -> Any:
    """Synod's own status of a member."""
    return fetch(f"http://{cluster.hosts[member]}:{cluster.pages[member]}/v1/status", timeout=WRITE_TIMEOUT)


def administer(cluster: Far, *words: str) -> None:
    """Runs a command of Synod on the admin ports."""
    cluster.run_once([cluster.arguments.synod, *words, "--endpoints", cluster.admin_endpoints(), "--token-file", TOKEN_FILE])


class Writer(OpenLoopWriter):
    """A client of one member that starts a write every 20 ms."""

    def __init__(self, cluster: Far, member: int) -> None:
        super().__init__((cluster.hosts[member], cluster.clients[member]), "k", WRITE_INTERVAL, WRITE_TIMEOUT)

    def start(self) -> None:
        super().start()
        wait_until("the first writes are acknowledged", lambda: len(self.writes.times) >= 10)

    def pause_after(self, fault: float) -> float:
        """Waits until writes have resumed after a fault at that time, and returns the longest time without an acknowledgement."""
        wait_until("writes resume", lambda: self.writes.times[-1][0] > fault + WRITE_INTERVAL)
        time.sleep(WATCH_SECONDS)
        return longest_gap([*(end for _, end in self.writes.times), time.monotonic()], fault)
