"""Clients that write transactions, leases and large values, compact, and sample the live store's hash."""

import base64
import contextlib
import dataclasses
import http.client
import json
import random
import threading
import time
import urllib.request
from collections.abc import Callable
from types import TracebackType
from typing import Any, Self

from rig.cluster import Cluster

Request = dict[str, Any]


def call(port: int, method: str, request: Request, host: str = "127.0.0.1", timeout: float = 5) -> Any:
    """Calls etcd's JSON gateway. The host name selects the keyspace."""
    post = urllib.request.Request(f"http://127.0.0.1:{port}/v3/{method}", json.dumps(request).encode(), {"Host": host})
    with urllib.request.urlopen(post, timeout=timeout) as answer:
        return json.load(answer)


def encode(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


@dataclasses.dataclass(frozen=True)
class Sample:
    """The live store's hash of all versions from the compacted revision to this one."""

    revision: int
    compacted: int
    hash: int


class Writers:
    """Threads that run until the `with` block ends. They ignore failed requests."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster = cluster
        self.samples: list[Sample] = []
        # The time and revision of each acknowledged transaction.
        self.acknowledged: list[tuple[float, int]] = []
        self.done = threading.Event()
        jobs = [(self.transact, 0.03), (self.lease, 0.2), (self.put_large, 2), (self.compact, 7), (self.sample, 0.5)]
        self.threads = [
            threading.Thread(target=self.repeat, args=(job, pause, random.Random(seed + index))) for index, (job, pause) in enumerate(jobs)
        ]

    def __enter__(self) -> Self:
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.done.set()
        for thread in self.threads:
            thread.join()

    def repeat(self, job: Callable[[int, random.Random], None], pause: float, chance: random.Random) -> None:
        while not self.done.wait(pause):
            with contextlib.suppress(OSError, http.client.HTTPException):
                job(chance.choice(self.cluster.clients), chance)

    def revision(self) -> int:
        return self.acknowledged[-1][1] if self.acknowledged else 1

    def transact(self, port: int, chance: random.Random) -> None:
        first, second, third = (encode(f"account/{number}") for number in chance.sample(range(30), 3))
        puts = [{"request_put": {"key": key, "value": encode(chance.randbytes(20))}} for key in (first, second)]
        request = {
            "compare": [{"key": first, "target": "VERSION", "result": "LESS", "version": 3}],
            "success": puts,
            "failure": [puts[1], {"request_delete_range": {"key": third}}],
        }
        revision = int(call(port, "kv/txn", request)["header"]["revision"])
        self.acknowledged.append((time.monotonic(), revision))

    def lease(self, port: int, chance: random.Random) -> None:
        """Most leases expire, and some are revoked."""
        lease = call(port, "lease/grant", {"TTL": chance.randint(2, 5)})["ID"]
        for _ in range(2):
            call(port, "kv/put", {"key": encode(f"leased/{chance.randrange(100)}"), "value": encode(lease), "lease": lease})
        if chance.random() < 0.3:
            call(port, "lease/revoke", {"ID": lease})

    def put_large(self, port: int, chance: random.Random) -> None:
        value = chance.randbytes(chance.randint(20_000, 1_000_000))
        call(port, "kv/put", {"key": encode(f"large/{chance.randrange(3)}"), "value": encode(value)})

    def compact(self, port: int, chance: random.Random) -> None:
        call(port, "kv/compaction", {"revision": max(1, self.revision() - chance.randint(200, 1000))})

    def sample(self, port: int, chance: random.Random) -> None:
        revision = max(2, self.revision() - chance.randrange(150))
        answer = call(port, "maintenance/hashkv", {"revision": revision})
        self.samples.append(Sample(revision, int(answer.get("compact_revision", 0)), int(answer["hash"])))
