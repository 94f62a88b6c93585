"""Clients that write transactions, leases and large values, compact, and sample the live store's hash."""

import contextlib
import dataclasses
import http.client
import random
import time
from collections.abc import Callable
from functools import partial

from rig.cluster import Cluster
from rig.gateway import call, encode
from rig.writer import Background


@dataclasses.dataclass(frozen=True)
class Sample:
    """The live store's hash of all versions from the compacted revision to this one."""

    revision: int
    compacted: int
    hash: int


class Writers(Background):
    """Threads that run until the `with` block ends. They ignore failed requests."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster = cluster
        self.samples: list[Sample] = []
        # The time and revision of each acknowledged transaction.
        self.acknowledged: list[tuple[float, int]] = []
        jobs = [(self.transact, 0.03), (self.lease, 0.2), (self.put_large, 2), (self.compact, 7), (self.sample, 0.5)]
        super().__init__(partial(self.repeat, *job, random.Random(seed + index)) for index, job in enumerate(jobs))

    def repeat(self, job: Callable[[str, random.Random], None], pause: float, chance: random.Random) -> None:
        for _ in self.turns(pause):
            with contextlib.suppress(OSError, http.client.HTTPException):
                job(self.cluster.url(chance.randrange(self.cluster.members)), chance)

    def revision(self) -> int:
        return self.acknowledged[-1][1] if self.acknowledged else 1

    def transact(self, url: str, chance: random.Random) -> None:
        first, second, third = (encode(f"account/{number}") for number in chance.sample(range(30), 3))
        puts = [{"request_put": {"key": key, "value": encode(chance.randbytes(20))}} for key in (first, second)]
        request = {
            "compare": [{"key": first, "target": "VERSION", "result": "LESS", "version": 3}],
            "success": puts,
            "failure": [puts[1], {"request_delete_range": {"key": third}}],
        }
        revision = int(call(url, "kv/txn", request)["header"]["revision"])
        self.acknowledged.append((time.monotonic(), revision))

    def lease(self, url: str, chance: random.Random) -> None:
        """Most leases expire, and some are revoked."""
        lease = call(url, "lease/grant", {"TTL": chance.randint(2, 5)})["ID"]
        for _ in range(2):
            call(url, "kv/put", {"key": encode(f"leased/{chance.randrange(100)}"), "value": encode(lease), "lease": lease})
        if chance.random() < 0.3:
            call(url, "lease/revoke", {"ID": lease})

    def put_large(self, url: str, chance: random.Random) -> None:
        value = chance.randbytes(chance.randint(20_000, 1_000_000))
        call(url, "kv/put", {"key": encode(f"large/{chance.randrange(3)}"), "value": encode(value)})

    def compact(self, url: str, chance: random.Random) -> None:
        call(url, "kv/compaction", {"revision": max(1, self.revision() - chance.randint(200, 1000))})

    def sample(self, url: str, chance: random.Random) -> None:
        revision = max(2, self.revision() - chance.randrange(150))
        answer = call(url, "maintenance/hashkv", {"revision": revision})
        self.samples.append(Sample(revision, int(answer.get("compact_revision", 0)), int(answer["hash"])))
