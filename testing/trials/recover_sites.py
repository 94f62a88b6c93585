"""The cluster of the recovery trials: nodes from `synod init --tls`, in sites that can be killed or cut off."""

import argparse
import json
import urllib.error
import urllib.request
from collections.abc import Iterable
from typing import Any

from network import run
from restore_nodes import TIMEOUT_SECONDS, URL
from rig.cluster import free_port, require
from rig.gateway import UNANSWERED, trust
from rig.initialized import Initialized

# Below the range of `free_port`. The trial has its own network namespace.
BASE_PORT = 12_000
# Clients with this source address still reach a site that is cut off, as the applications inside it do.
LOCAL_CLIENT = "127.0.0.2"


class Sites(Initialized):
    """One node for each of `regions`, with a client port for each of `keyspaces`."""

    name = "trial"
    command_timeout_seconds = TIMEOUT_SECONDS

    def __init__(self, arguments: argparse.Namespace, regions: list[str], keyspaces: Iterable[str], bucket_endpoint: str) -> None:
        super().__init__(arguments, tls=True, members=len(regions))
        self.regions, self.bucket_endpoint = regions, bucket_endpoint
        self.clients, self.pages, self.peers = ([BASE_PORT + 10 * node + offset for node in range(self.members)] for offset in range(3))
        self.ports = {name: [free_port() for _ in regions] for name in keyspaces} | {"default": self.clients}

    def start(self) -> None:
        self.initialize((f"zone{node}" for node in range(self.members)), "--home=dc1", f"--base-port={BASE_PORT}")
        self.trust = trust(self.ca_file)
        for node in range(self.members):
            ports = ",".join(f"{name}=127.0.0.1:{ports[node]}" for name, ports in self.ports.items() if name != "default")
            settings = [f"listen.keyspaces={ports}", f"backup.url={URL}", f"backup.endpoint={self.bucket_endpoint}"]
            # A node also dials from other ports, so `cut` recognises its packets by this group ID.
            self.spawn(["setpriv", f"--regid={self.peers[node]}", "--keep-groups", *self.start_command(node, *settings)])

    def nodes_in(self, site: str) -> list[int]:
        return [node for node, region in enumerate(self.regions) if region == site]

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

    def keyspace_status(self, node: int, name: str = "default") -> Any:
        return json.loads(self.get(node, "/v1/status" if name == "default" else f"/keyspaces/{name}/v1/status"))

    def cut(self, *nodes: int) -> None:
        """Separates these nodes from the others, from commands, and from all but local clients. They still reach the bucket."""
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
