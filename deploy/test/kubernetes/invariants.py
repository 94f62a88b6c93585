"""Checks that sample the pods during a `with` block, and raise a violation at its end."""

import json
import ssl
from http.client import HTTPException
from pathlib import Path

from harness import Clusters, fetch, is_ready, is_running, unverified_tls
from rig.gateway import encode
from rig.writer import Background

# A node responds to this without a quorum too.
READ = json.dumps({"key": encode("hello"), "serializable": True}).encode()


def serves(url: str, context: ssl.SSLContext | None = None) -> bool:
    try:
        return "header" in fetch(f"{url}:2379/v3/kv/range", READ, context)
    except (OSError, HTTPException):
        return False


class QuorumCheck(Background):
    """At most `spare` voters are stopped at a time. Counts containers, so a slow node is no violation."""

    def __init__(self, clusters: Clusters, spare: int) -> None:
        super().__init__([self.watch])
        self.regions, self.spare = clusters.all, spare
        self.voters = {name for name, member in clusters.first.members().items() if member["voter"]}
        self.most_stopped = 0

    def watch(self) -> None:
        for _ in self.turns(1):
            stopped = set(self.voters)
            for region, harness in self.regions.items():
                stopped -= {name.replace("synod", region) for name, pod in harness.pods().items() if is_running(pod)}
            assert len(stopped) <= self.spare, f"{sorted(stopped)} are stopped at the same time"
            self.most_stopped = max(self.most_stopped, len(stopped))


class AccessCheck(Background):
    """No node serves a client without a certificate."""

    def __init__(self, clusters: Clusters, ca: Path) -> None:
        super().__init__([self.watch])
        self.regions, self.ca = clusters.all, ca

    def watch(self) -> None:
        for _ in self.turns(5):
            self.check_strangers()

    def check_strangers(self) -> None:
        for region, harness in self.regions.items():
            for name, pod in harness.pods().items():
                for scheme in ("http", "https") if is_running(pod) and "podIP" in pod["status"] else ():
                    url = f"{scheme}://{pod['status']['podIP']}"
                    assert not serves(url), f"{name} in {region} serves {url} without a client certificate"

    def check_administrator(self) -> None:
        """The request that the nodes deny to a stranger must succeed with a certificate."""
        self.check_strangers()
        context = unverified_tls()
        context.load_cert_chain(self.ca / "client-root.pem", self.ca / "client-root.key")
        for region, harness in self.regions.items():
            for name, pod in harness.pods().items():
                is_served = not is_ready(pod) or serves(f"https://{pod['status']['podIP']}", context)
                assert is_served, f"{name} in {region} rejects the administrator"
