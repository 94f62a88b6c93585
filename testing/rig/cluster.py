"""Starts, watches and removes clusters of etcd and of Synod on this machine.

Both run on loopback with their data on the same disk and fsync on, with their default settings.
"""

import argparse
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NoReturn, Self

from rig import processes
from rig.gateway import fetch as fetch
from rig.polling import Poller
from rig.ports import free_port as free_port

MEMBERS = 3
START_SECONDS = 60
STOP_SECONDS = 20
SETTLE_SECONDS = 120
# A member is idle if it uses less than this share of a core.
IDLE_CPU_SHARE = 0.05
TICKS = os.sysconf("SC_CLK_TCK")


class Failed(Exception):
    """A cluster or the generator failed."""


def run_script(main: Callable[[], int]) -> NoReturn:
    """Ends the program with the code of `main`. A failure ends it with a message, an interrupt without any."""
    # SIGTERM must stop the clusters too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main())
    except (Failed, subprocess.TimeoutExpired) as error:
        name, _ = os.path.splitext(os.path.basename(sys.argv[0]))
        print(f"{name}: {error}", file=sys.stderr)
        sys.exit(1)
    except KeyboardInterrupt:
        sys.exit(130)


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise Failed(otherwise)


def default_arguments(synod: str | Path) -> argparse.Namespace:
    """Returns the arguments of a temporary cluster, for a script that has no options for them."""
    return argparse.Namespace(synod=str(synod), dir=tempfile.gettempdir(), keep=False, system="majority", set=[])


class Cluster:
    """Processes and their folder; leaving the `with` block stops and removes them."""

    name = ""
    # SIGKILL saves the seconds that a graceful shutdown spends on leadership transfers.
    stop_signal = signal.SIGTERM
    # Whether the node certificates must also be valid for the admin port.
    has_admin_tls = False
    # The whole environment of the members, if not that of this process.
    environment: dict[str, str] | None = None

    def __init__(self, arguments: argparse.Namespace, tls: bool = False, members: int = MEMBERS) -> None:
        self.arguments = arguments
        self.members = members
        self.tls = tls
        self.folder = tempfile.mkdtemp(prefix=f"compare-{self.name}-", dir=os.path.abspath(arguments.dir))
        # The address of each member, and its region in the settings.
        self.hosts = ["127.0.0.1"] * members
        self.regions = [f"r{node}" for node in range(1, members + 1)]
        self.processes: list[subprocess.Popen[bytes]] = []
        self.clients: list[int] = []
        # The port of each member's health check, in plain HTTP.
        self.pages: list[int] = []

    def __enter__(self) -> Self:
        try:
            self.start()
            self.wait_until("all members are healthy", self.ready)
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        raise NotImplementedError

    def failure(self, message: str) -> Failed:
        return Failed(f"{self.name}: {message}\n{self.logs()}")

    def wait_until(self, what: str, condition: Callable[[], object], seconds: float = START_SECONDS) -> None:
        """Polls a condition, but fails as soon as a member exits."""
        Poller(seconds, failure=self.failure, has_exited=self.has_exited)(what, condition)

    def has_exited(self) -> bool:
        return any(process.poll() is not None for process in self.processes)

    def ready(self) -> bool:
        return all(self.is_well(index) for index in range(len(self.pages)))

    def is_well(self, index: int) -> bool:
        try:
            health: str = fetch(f"http://{self.hosts[index]}:{self.pages[index]}/health")["health"]
            return health == "true"
        except (OSError, ValueError, KeyError):
            return False

    def url(self, index: int) -> str:
        """A member's address for clients."""
        return f"{'https' if self.tls else 'http'}://{self.hosts[index]}:{self.clients[index]}"

    def more(self, index: int) -> list[str]:
        """Further arguments of a member."""
        return []

    def endpoints(self) -> list[str]:
        """A client's arguments to reach all members."""
        trust = ["--cacert", os.path.join(self.folder, "certs", "ca.pem")] if self.tls else []
        return ["--endpoints", ",".join(map(self.url, range(len(self.clients)))), *trust]

    def admin_endpoints(self, scheme: str = "") -> str:
        return ",".join(f"{scheme}{host}:{port}" for host, port in zip(self.hosts, self.pages, strict=True))

    def certificate(self, node: int) -> None:
        """Makes a node's certificate, and the authority before the first."""

        def make(kind: str, *more: str) -> None:
            self.run_once([self.arguments.synod, "certs", kind, "--dir", "certs", "--cluster", "compare", *more])

        if not os.path.exists(os.path.join(self.folder, "certs")):
            make("ca")
        host = ["--host", self.hosts[node - 1]] if self.tls or self.has_admin_tls else []
        make("node", "--node", str(node), "--region", self.regions[node - 1], *host)

    def run_once(self, command: list[str]) -> None:
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, timeout=60)
        if done.returncode != 0:
            raise Failed(f"{' '.join(command)} failed: {done.stderr.strip()}")

    def stop(self) -> None:
        for process in self.processes:
            process.send_signal(self.stop_signal)
        for process in self.processes:
            try:
                process.wait(timeout=STOP_SECONDS)
            except subprocess.TimeoutExpired:
                processes.kill(process)
        if not self.arguments.keep:
            shutil.rmtree(self.folder, ignore_errors=True)

    def spawn(self, command: list[str]) -> None:
        self.processes.append(self.begin(command, len(self.processes)))

    def begin(self, command: list[str], index: int) -> subprocess.Popen[bytes]:
        return processes.start(command, Path(self.folder, f"log-{index}"), self.environment)

    def kill(self, *indexes: int) -> None:
        processes.kill(*(self.processes[index] for index in indexes))

    def start_again(self, index: int) -> None:
        """Starts a member that was killed."""
        first = self.processes[index].args
        assert isinstance(first, list)
        # This option is only for a first start.
        command = [word for word in first if word != "--bootstrap"]
        self.processes[index] = self.begin(command, index)

    def restart(self, index: int) -> None:
        """Starts a member that was killed, and waits until all are healthy again."""
        self.start_again(index)
        Poller(START_SECONDS, failure=self.failure)("all members are healthy again", self.ready)

    def status(self, index: int) -> Any:
        """A member's status in etcd's format."""
        return fetch(f"http://{self.hosts[index]}:{self.clients[index]}/v3/maintenance/status", b"{}")

    def leader(self) -> int:
        """Which member leads."""
        for index in range(len(self.clients)):
            status = self.status(index)
            if status["leader"] == status["header"]["member_id"]:
                return index
        raise Failed(f"{self.name}: there is no leader")

    def logs(self) -> str:
        text = ""
        for index, process in enumerate(self.processes):
            state = "running" if process.poll() is None else f"exit code {process.returncode}"
            with open(os.path.join(self.folder, f"log-{index}"), errors="replace") as log:
                text += f"--- member {index + 1}, {state}\n" + "".join(log.readlines()[-10:])
        return text

    def cpu_seconds(self) -> float:
        total = 0
        for process in self.processes:
            with open(f"/proc/{process.pid}/stat") as stat:
                fields = stat.read().rsplit(")", 1)[1].split()
            total += int(fields[11]) + int(fields[12])
        return total / TICKS

    def settle(self, idle_seconds: float = 2) -> None:
        """Waits until the members have finished their background work, and have been idle for that long."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while time.monotonic() < deadline:
            before = self.cpu_seconds()
            time.sleep(idle_seconds)
            if self.cpu_seconds() - before < IDLE_CPU_SHARE * idle_seconds * self.members:
                return

    def resident_mib(self) -> float:
        pages = 0
        for process in self.processes:
            with open(f"/proc/{process.pid}/statm") as statm:
                pages += int(statm.read().split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE") / (1 << 20)

    def proportional_mib(self) -> float:
        """Resident memory, of which pages that processes share count once for all of them."""
        kib = 0
        for process in self.processes:
            with open(f"/proc/{process.pid}/smaps_rollup") as sums:
                kib += sum(int(line.split()[1]) for line in sums if line.startswith("Pss:"))
        return kib / 1024


class Etcd(Cluster):
    """Members of etcd with their default settings, but with the largest quota that etcd recommends."""

    name = "etcd"

    def start(self) -> None:
        self.clients = [free_port(socket.SOCK_STREAM) for _ in range(self.members)]
        self.pages = [free_port(socket.SOCK_STREAM) for _ in range(self.members)]
        peers = [free_port(socket.SOCK_STREAM) for _ in range(self.members)]
        urls = [f"http://{host}:{port}" for host, port in zip(self.hosts, peers, strict=True)]
        members = ",".join(f"m{index}={url}" for index, url in enumerate(urls))
        for index in range(self.members):
            client, peer = self.url(index), urls[index]
            tls = []
            if self.tls:
                self.certificate(index + 1)
                tls = ["--cert-file", f"certs/node-{index + 1}.pem", "--key-file", f"certs/node-{index + 1}.key"]
            self.spawn([
                self.arguments.etcd, "--name", f"m{index}", "--data-dir", os.path.join(self.folder, f"d{index}"),
                "--listen-client-urls", client, "--advertise-client-urls", client,
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                "--initial-cluster", members, "--initial-cluster-state", "new", "--quota-backend-bytes", str(8 << 30),
                "--listen-metrics-urls", f"http://{self.hosts[index]}:{self.pages[index]}", *tls, *self.more(index),
            ])


class Synod(Cluster):
    """Nodes of Synod with their default settings."""

    name = "synod"
    # Settings of all nodes, as KEY=VALUE.
    overrides: Sequence[str] = ()

    def start(self) -> None:
        self.clients = self.clients or [free_port() for _ in range(self.members)]
        self.pages = self.pages or [free_port() for _ in range(self.members)]
        peers = [free_port(socket.SOCK_DGRAM) for _ in range(self.members)]
        tables = ""
        for index in range(self.members):
            node = index + 1
            self.certificate(node)
            tables += f'[[member]]\nnode = {node}\nname = "m{node}"\nregion = "{self.regions[index]}"\n'
            tables += f'address = "{self.hosts[index]}:{peers[index]}"\nclient_url = "{self.url(index)}"\n{self.member_keys(index)}\n'
        for index in range(self.members):
            node, host = index + 1, self.hosts[index]
            path = os.path.join(self.folder, f"m{node}.toml")
            certificate = f'cert_file = "certs/node-{node}.pem"\nkey_file = "certs/node-{node}.key"\n\n'
            if self.tls:
                certificate += f'[client_tls]\ncert_file = "certs/node-{node}.pem"\nkey_file = "certs/node-{node}.key"\n\n'
            with open(path, "w") as settings:
                settings.write(
                    f'cluster = "compare"\nnode = {node}\ndata_dir = "d{node}"\nsystem = "{self.arguments.system}"\n\n'
                    f'[listen]\npeers = "{host}:{peers[index]}"\nclients = "{host}:{self.clients[index]}"\n'
                    f'http = "{host}:{self.pages[index]}"\n\n[certificates]\nca_file = "certs/ca.pem"\n'
                    f"{certificate}{tables}"
                )
            self.spawn([self.arguments.synod, "start", "--settings", path, "--bootstrap", *self.more(index), *self.extra()])

    def member_keys(self, index: int) -> str:
        """Further lines of a member's table in the settings."""
        return ""

    def extra(self) -> list[str]:
        return [part for setting in (*self.overrides, *self.arguments.set) for part in ("--set", setting)]
