"""One client per region that writes continuously, and records each acknowledged write with its time."""

import json
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from node_client import NODES
from rig.gateway import Object, decode, encode
from rig.writer import Writer, longest_gap

# Headers for every call: the auth token, once authentication is enabled.
LOGIN: dict[str, str] = {}


def call(address: str, path: str, body: Object, host: str | None = None, timeout: float = 10) -> Object:
    """A call of etcd's API. `host` names a keyspace."""
    headers = {"Content-Type": "application/json"} | ({"Host": host} if host else {}) | LOGIN
    return NODES.fetch(f"{address}:2379/v3/{path}", json.dumps(body).encode(), headers, timeout)


def put(address: str, key: str, host: str | None = None, timeout: float = 10) -> Object:
    return call(address, "kv/put", {"key": encode(key), "value": encode(key)}, host, timeout)


def keys(address: str, prefix: str, host: str | None = None) -> set[str]:
    """The keys under a prefix that have the value of `put`."""
    rows = call(address, "kv/range", {"key": encode(prefix), "range_end": encode(prefix + "~")}, host).get("kvs", [])
    return {decode(row["key"]) for row in rows if row["key"] == row["value"]}


class Writers(Writer):
    # The seconds between two writes of one client, and the timeout after which it tries another node.
    INTERVAL, TIMEOUT = 0.25, 1

    def __init__(self, regions: list[str], ready: Callable[[str], list[str]]) -> None:
        """`ready` returns the addresses of a region's ready pods, which its Service would use."""
        super().__init__("trial/", self.INTERVAL, *(partial(self.put_in, region) for region in regions))
        self.ready = ready
        self.start()

    def put_in(self, region: str, key: str, number: int) -> int | None:
        if addresses := self.ready(region):
            with suppress(OSError):
                return int(put(addresses[number % len(addresses)], key, timeout=self.TIMEOUT)["header"]["revision"])
        return None

    def longest_pause(self, since: float) -> float:
        """The longest time in which no client had a write acknowledged."""
        return longest_gap([since, *self.times, time.monotonic()], since)

    def lost(self, address: str) -> set[str]:
        written = set(self.acknowledged)
        return written - keys(address, self.prefix)
