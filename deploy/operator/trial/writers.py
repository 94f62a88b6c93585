"""One client per region that writes continuously, and records each acknowledged write with its time."""

import itertools
import json
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Callable

from kubernetes import Object
from node_client import NODES

# Headers for every call: the auth token, once authentication is enabled.
LOGIN: dict[str, str] = {}


def call(address: str, path: str, body: Object, host: str | None = None, timeout: float = 10) -> Object:
    """A call of etcd's API. `host` names a keyspace."""
    headers = {"Content-Type": "application/json"} | ({"Host": host} if host else {}) | LOGIN
    return NODES.fetch(f"{address}:2379/v3/{path}", json.dumps(body).encode(), headers, timeout)


def encoded(text: str) -> str:
    return b64encode(text.encode()).decode()


def put(address: str, key: str, host: str | None = None, timeout: float = 10) -> Object:
    return call(address, "kv/put", {"key": encoded(key), "value": encoded(key)}, host, timeout)


def keys(address: str, prefix: str, host: str | None = None) -> set[str]:
    """The keys under a prefix that have the value of `put`."""
    rows = call(address, "kv/range", {"key": encoded(prefix), "range_end": encoded(prefix + "~")}, host).get("kvs", [])
    return {b64decode(row["key"]).decode() for row in rows if row["key"] == row["value"]}


class Writers:
    # The seconds between two writes of one client, and the timeout after which it tries another node.
    INTERVAL, TIMEOUT = 0.25, 1

    def __init__(self, regions: list[str], ready: Callable[[str], list[str]]) -> None:
        """`ready` returns the addresses of a region's ready pods, which its Service would use."""
        self.acknowledged: list[tuple[float, str]] = []
        for region in regions:
            threading.Thread(target=self.write, args=(region, ready), daemon=True).start()

    def write(self, region: str, ready: Callable[[str], list[str]]) -> None:
        for number in itertools.count():
            time.sleep(self.INTERVAL)
            if addresses := ready(region):
                key = f"trial/{region}/{number:07}"
                try:
                    put(addresses[number % len(addresses)], key, timeout=self.TIMEOUT)
                except OSError:
                    continue
                self.acknowledged.append((time.monotonic(), key))

    def longest_pause(self, since: float) -> float:
        """The longest time in which no client had a write acknowledged."""
        times = [since, *sorted(when for when, _ in self.acknowledged if when > since), time.monotonic()]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def lost(self, address: str) -> set[str]:
        written = {key for _, key in self.acknowledged}
        return written - keys(address, "trial/")
