"""Clusters whose members are spread over three regions of a network."""

import argparse
import json
import subprocess
import time
from typing import Any

from network import Network, Region
from rig.cluster import START_SECONDS, Cluster, Etcd, Failed, Synod, fetch

# Half of the round trips between Virginia, Ireland and Tokyo: 70, 152 and 204 ms.
VIRGINIA = Region("us", ("us1", "us2"), 4.6)
IRELAND = Region("eu", ("eu1", "eu2"), 30.6)
TOKYO = Region("ap", ("ap1",), 71.6)
REGIONS = (VIRGINIA, IRELAND, TOKYO)

WARM_UP_SECONDS = 3


class Far(Cluster):
    """A cluster with a member on each host of a network. Virginia leads.

    A member may come later than the others, on an empty disk.
    """

    def __init__(self, arguments: argparse.Namespace, network: Network, late: str | None = None) -> None:
        super().__init__(arguments, members=len(network.addresses))
        self.network = network
        self.names = list(network.addresses)
        self.hosts = list(network.addresses.values())
        self.regions = [network.region(name).name for name in self.names]
        self.late = late
        self.founding: list[str] = []

    def spawn(self, command: list[str]) -> None:
        name = self.names[len(self.processes)]
        command = [*self.network.at(name), *command]
        if name == self.late:
            # A process in its place.
            self.founding, command = command, ["sleep", "infinity"]
        super().spawn(command)

    def start_late(self) -> int:
        """Starts the late member."""
        assert self.late
        index = self.names.index(self.late)
        self.kill(index)
        self.processes[index] = self.begin(self.founding, index)
        self.late = None
        return index

    def is_well(self, index: int) -> bool:
        return self.names[index] == self.late or super().is_well(index)

    def leader(self) -> int:
        """Which member leads; some may be down."""
        for index in range(self.members):
            try:
                status = self.status(index)
            except OSError:
                continue
            if status["leader"] == status["header"]["member_id"]:
                return index
        raise Failed(f"{self.name}: there is no leader")

    def members_in(self, region: Region) -> list[int]:
        return [index for index, name in enumerate(self.names) if name in region.hosts]

    def led_from(self, region: Region) -> int:
        """The leader, after moving leadership to that region if necessary."""
        members, deadline = self.members_in(region), time.monotonic() + START_SECONDS
        while time.monotonic() < deadline:
            try:
                leader = self.leader()
                if leader in members:
                    return leader
                target = {"targetID": self.status(members[0])["header"]["member_id"]}
                url = f"http://{self.hosts[leader]}:{self.clients[leader]}/v3/maintenance/transfer-leadership"
                fetch(url, json.dumps(target).encode())
            except (OSError, ValueError, KeyError, Failed):
                # There is no leader, or the request timed out.
                pass
            time.sleep(0.5)
        raise Failed(f"{self.name}: no member in {region.name} leads within {START_SECONDS} s\n{self.logs()}")

    def revision(self, *members: int) -> int:
        """The progress of the most advanced of these members, in writes; of all members, if none is named."""
        revisions = [0]
        for index in members or range(self.members):
            try:
                revisions.append(int(self.status(index)["header"]["revision"]))
            except (OSError, ValueError, KeyError):
                # It is down or busy; another one answers.
                pass
        return max(revisions)

    def calm(self) -> None:
        """Waits until requests that clients gave up have ended, and all running members have the same writes."""
        deadline, before = time.monotonic() + START_SECONDS, {-1}
        while time.monotonic() < deadline:
            # A stopped member has no progress.
            now = {self.revision(index) for index in range(self.members)} - {0}
            if len(now) == 1 and now == before:
                return
            before = now
            time.sleep(1)

    def begin_load(self, synod: str, member: int, words: list[str], seconds: int) -> subprocess.Popen[str]:
        """The generator, on the host of the member that it asks. A member that fails makes it ask another one."""
        command = [synod, "bench", *words, "--endpoints", f"{self.hosts[member]}:{self.clients[member]}"]
        command += ["--duration", f"{seconds}s", "--warm-up", f"{WARM_UP_SECONDS}s", "-o", "json"]
        return subprocess.Popen(
            [*self.network.at(self.names[member]), *command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=self.folder
        )

    def load(self, process: subprocess.Popen[str], patience: int) -> dict[str, Any]:
        """Waits for the end of a run, and reads its result; that no request succeeded is one."""
        out, error = process.communicate(timeout=patience)
        try:
            result: dict[str, Any] = json.loads(out)
        except ValueError as fault:
            raise Failed(f"{self.name}: the generator failed: {error.strip()}{out}\n{self.logs()}") from fault
        return result


class FarEtcd(Far, Etcd):
    def more(self, index: int) -> list[str]:
        # As its manual recommends for round trips of 200 ms.
        return ["--heartbeat-interval", "200", "--election-timeout", "2000"]


class FarSynod(Far, Synod):
    def more(self, index: int) -> list[str]:
        return [] if self.regions[index] == VIRGINIA.name else ["--set", "reluctance=3"]
