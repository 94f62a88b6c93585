"""Opens URLs on the nodes, with TLS once a scenario has enabled it."""

import json
import ssl
import urllib.request
from pathlib import Path

from rig.gateway import Object


class NodeClient:
    def __init__(self) -> None:
        self.context: ssl.SSLContext | None = None

    def trust(self, ca_file: Path) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(ca_file)
        # The test connects to pod addresses, which no certificate contains.
        context.check_hostname = False
        self.context = context

    def fetch(self, target: str, body: bytes | None = None, headers: dict[str, str] | None = None, timeout: float = 10) -> Object:
        """`target` is a URL without a scheme."""
        request = urllib.request.Request(f"{'https' if self.context else 'http'}://{target}", body, headers or {})
        with urllib.request.urlopen(request, timeout=timeout, context=self.context) as response:
            return dict(json.load(response))


NODES = NodeClient()
