"""The clusters and the client of the failover trials."""

import argparse
import copy
import os
import random
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

from network import Line, Network
from regions import REGIONS, VIRGINIA, Far, FarEtcd
from rig.cluster import START_SECONDS, Etcd, Failed, Synod, fetch
from rig.open_loop import OpenLoopWriter
from rig.polling import Poller
from rig.writer import longest_gap

Figures = dict[str, float]
MEDIAN, LONGEST, FAILED_WRITES = "median pause, s", "longest pause, s", "failed writes"

# The system that runs the build --baseline.
BASELINE = "baseline"
# The quorum systems by name. The members m1 and m2 are in Virginia.
QUORUMS = {"weights": "weighted 4/4 of (m1=2, m2=2, m3, m4, m5)", "majority": "majority", BASELINE: "majority"}
# The reluctance of each member, as the chart sets it: the index of its region.
RELUCTANCES = (0, 0, 1, 1, 2)
CLEAN = Line(mbit=1000, loss=0, queue=100)
TOKEN_FILE = "admin-token"

WRITE_INTERVAL = 0.02
WRITE_TIMEOUT = 10
# A pause is measured until this many seconds after writes have resumed, because they may stall again.
WATCH_SECONDS = 1
# A multiple of the heartbeat interval of every system.
HEARTBEAT_CYCLE_SECONDS = 0.2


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

    def begin(self, command: list[str], index: int) -> subprocess.Popen[bytes]:
        launchers = self.arguments.launchers
        return super().begin([*launchers[index], *command] if launchers else command, index)

    def more(self, index: int) -> list[str]:
        return ["--set", f"reluctance={self.arguments.reluctances[index]}", "--set", f"admin.token_file={TOKEN_FILE}"]

    def member_keys(self, index: int) -> str:
        return f'zone = "{self.names[index]}"\n'


@contextmanager
def started(
    arguments: argparse.Namespace,
    system: str,
    line: Line = CLEAN,
    settings: Sequence[str] = (),
    reluctances: Sequence[int] = RELUCTANCES,
    launchers: Sequence[list[str]] = (),
) -> Iterator[Far]:
    """A cluster that Virginia leads. `system` is a key of ETCDS or of QUORUMS.

    `launchers` has a prefix for the command of each of Synod's members.
    """
    own = copy.copy(arguments)
    own.system, own.set = QUORUMS.get(system), [*settings, *arguments.set]
    own.reluctances, own.launchers = reluctances, launchers
    if system == BASELINE:
        own.synod = arguments.baseline
    kind = ETCDS.get(system, ZonedSynod)
    with Network(REGIONS, line) as network, kind(own, network) as cluster:
        cluster.stop_signal = signal.SIGKILL
        cluster.led_from(VIRGINIA)
        yield cluster


wait_until = Poller(START_SECONDS, interval_seconds=0.02, failure=Failed)


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


def wait_for_random_phase() -> None:
    """Makes the time of a fault independent of the heartbeats."""
    time.sleep(random.uniform(0, HEARTBEAT_CYCLE_SECONDS))


def log(cluster: Far, clock: float, text: str) -> None:
    """Prints an event with its time as in the members' logs, and the directory of those logs if they are kept."""
    moment = datetime.fromtimestamp(clock, UTC).strftime("%H:%M:%S.%f")[:-3]
    logs = f" ({cluster.folder})" if cluster.arguments.keep else ""
    print(f"{moment} {cluster.arguments.label}: {text}{logs}", file=sys.stderr)


def at_home(cluster: Far) -> tuple[int, int]:
    """The leader and its neighbour, after moving leadership to Virginia if necessary."""
    leader = cluster.led_from(VIRGINIA)
    return leader, next(index for index in cluster.members_in(VIRGINIA) if index != leader)


def led_by_first(cluster: Far) -> tuple[int, int]:
    """The leader and its neighbour, after moving Synod's leadership to the first member if necessary."""
    if cluster.leader() != 0:
        cluster.run_once([cluster.arguments.synod, "move-leader", "--to", "1", *cluster.endpoints()])
    return 0, 1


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


def is_connected(cluster: Far) -> bool:
    """Whether each member has a connection to every other one, and votes. etcd reports only its health."""
    if not isinstance(cluster, Synod):
        return cluster.ready()
    statuses = [node_status(cluster, index) for index in range(cluster.members)]
    return all(not status["abstaining"] and all(peer["connected"] for peer in status["members"]) for status in statuses)


def administer(cluster: Far, *words: str) -> None:
    """Runs a command of Synod on the admin ports."""
    cluster.run_once([cluster.arguments.synod, *words, "--endpoints", cluster.admin_endpoints(), "--token-file", TOKEN_FILE])


class Writer(OpenLoopWriter):
    """A client of one member that starts a write every 20 ms."""

    def __init__(self, cluster: Far, member: int) -> None:
        super().__init__((cluster.hosts[member], cluster.clients[member]), "k", WRITE_INTERVAL, WRITE_TIMEOUT)
        self.start_times: list[float] = []

    async def write(self) -> None:
        begun = time.monotonic()
        self.start_times.append(begun)
        if await self.call("kv/put", {"key": self.key, "value": self.key}):
            self.writes.times.append((begun, time.monotonic()))

    def start(self) -> None:
        super().start()
        wait_until("the first writes are acknowledged", lambda: len(self.writes.times) >= 10)

    def pause_after(self, fault: float, until: float | None = None, watch: float = WATCH_SECONDS) -> float:
        """Waits until writes have resumed after a fault, and returns the longest time without an acknowledgement.

        If it took time to cause the fault, `fault` is the start of that time and `until` its end. Only the
        acknowledgement of a write that began later shows that writes have resumed.
        """
        wait_until("writes resume", lambda: self.writes.times[-1][0] > (until or fault) + WRITE_INTERVAL)
        time.sleep(watch)
        return longest_gap([*(end for _, end in self.writes.times), time.monotonic()], fault)

    def count_failed(self) -> int:
        """The number of writes without an acknowledgement, except for those that began within `WATCH_SECONDS`."""
        cutoff = time.monotonic() - WATCH_SECONDS
        acknowledged = {begun for begun, _ in self.writes.times}
        return sum(begun < cutoff and begun not in acknowledged for begun in self.start_times)
