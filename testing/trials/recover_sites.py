"""The cluster of the recovery trials: nodes from `synod init --tls`, in two sites that can be cut apart."""

import argparse
import urllib.error
import urllib.request
from pathlib import Path

from network import run
from rig.cluster import free_port, require
from rig.gateway import UNANSWERED, trust
from rig.initialized import Initialized

# Below the range of `free_port`. The trial has its own network namespace.
BASE_PORT = 12_000
# Clients with this source address still reach a site that is cut off, as the applications inside it do.
LOCAL_CLIENT = "127.0.0.2"
# The nodes of dc1 and of dc2.
LOST, SURVIVORS = [0, 1], [2, 3]
# These exist beside `default`.
KEYSPACES = ["auth", "compacted"]


class Sites(Initialized):
    """Nodes with a client port for each keyspace."""

    name = "trial"
    command_timeout_seconds = 900

    def __init__(self, arguments: argparse.Namespace) -> None:
        super().__init__(arguments, tls=True, members=len(LOST + SURVIVORS))
        self.regions = ["dc1" if node in LOST else "dc2" for node in range(self.members)]
        self.clients, self.pages, self.peers = ([BASE_PORT + 10 * node + offset for node in range(self.members)] for offset in range(3))
        self.ports = {name: [free_port() for _ in self.regions] for name in KEYSPACES} | {"default": self.clients}

    def start(self) -> None:
        self.initialize((f"zone{node}" for node in range(self.members)), "--home=dc1", f"--base-port={BASE_PORT}")
        self.trust = trust(self.ca_file)
        for node in range(self.members):
            ports = ",".join(f"{name}=127.0.0.1:{ports[node]}" for name, ports in self.ports.items() if name != "default")
            command = self.start_command(node, f"listen.keyspaces={ports}")
            # A node also dials from other ports, so `cut` recognises its packets by this group ID.
            self.spawn(["setpriv", f"--regid={self.peers[node]}", "--keep-groups", *command])

    def fenced_dir(self, node: int) -> Path:
        return self.data_dir(node) / "fenced"

    def get(self, node: int, path: str) -> bytes:
        with urllib.request.urlopen(f"https://127.0.0.1:{self.pages[node]}{path}", timeout=20, context=self.trust) as response:
            return bytes(response.read())

    def status_code(self, node: int, path: str) -> int | None:
        require(self.processes[node].poll() is None, f"n{node + 1} has ended with code {self.processes[node].returncode}")
        try:
            self.get(node, path)
        except urllib.error.HTTPError as error:
            return error.code
        except UNANSWERED:
            return None
        return 200

    def is_well(self, index: int) -> bool:
        return self.status_code(index, "/health") == 200

    def cut(self, *nodes: int) -> None:
        """Separates these nodes from the others, from commands, and from all but local clients."""
        inside = {self.peers[node] for node in nodes}
        outside = set(self.peers) - inside
        served = {ports[node] for node in nodes for ports in (self.clients, self.pages)}
        # A packet that is dropped on its way out would make the sender's call fail.
        run("nft", f"""table ip partition {{
            chain output {{
                type filter hook output priority 0
                meta skgid {inside} udp dport {outside} meta mark set 1
                meta skgid {outside} udp dport {inside} meta mark set 1
            }}
            chain input {{
                type filter hook input priority 0
                meta mark 1 drop
                ip saddr != {LOCAL_CLIENT} tcp dport {served} reject with tcp reset
            }}
        }}""")

    def heal(self) -> None:
        run("nft", "delete table ip partition")
