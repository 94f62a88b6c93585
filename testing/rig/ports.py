"""Allocates loopback ports."""

import random
import socket

_ALLOCATED: set[int] = set()


def free_port(kind: int = socket.SOCK_STREAM) -> int:
    """Returns a port that no earlier call has returned. It is below the ephemeral range, so no connection takes it first."""
    while True:
        port = random.randrange(15_000, 32_000)
        if port in _ALLOCATED:
            continue
        _ALLOCATED.add(port)
        with socket.socket(socket.AF_INET, kind) as probe:
            try:
                probe.bind(("127.0.0.1", port))
                return port
            except OSError:
                # Another process uses it.
                pass
