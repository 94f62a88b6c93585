"""The clients of the recovery trials, which remember what was acknowledged to them."""

import contextlib
import http.client
import itertools
import json
import threading
from typing import Any

from recover_sites import LOCAL_CLIENT, Sites
from rig.apiserver import MAPS, ApiServer, config_map, version
from rig.cluster import require
from rig.gateway import UNANSWERED, decode, encode
from migrate_stage import wait_for

ROOT = {"name": "root", "password": "trial"}
REVISION_JUMP = 1_000_000_000
WRITTEN = {"key": encode("written/"), "range_end": encode("written0")}


class KeyspaceClient:
    """Calls one keyspace through the JSON gateway, from any thread."""

    def __init__(self, sites: Sites, name: str) -> None:
        self.sites, self.name = sites, name
        # The revision of each key that the keyspace must have.
        self.acknowledged: dict[str, int] = {}
        self.headers: dict[str, str] = {}
        self._numbers = itertools.count()
        self._connections: dict[tuple[int, int], http.client.HTTPSConnection] = {}

    def connect(self, node: int, timeout: float) -> http.client.HTTPSConnection:
        port = self.sites.ports[self.name][node]
        return http.client.HTTPSConnection("127.0.0.1", port, timeout=timeout, source_address=(LOCAL_CLIENT, 0), context=self.sites.trust)

    def call(self, node: int, method: str, request: dict[str, Any]) -> Any:
        owner = (threading.get_ident(), node)
        connection = self._connections.pop(owner, None) or self.connect(node, 20)
        connection.request("POST", f"/v3/{method}", json.dumps(request).encode(), self.headers)
        response = connection.getresponse()
        body = response.read()
        if response.status != 200:
            if self.headers and (b"auth token" in body or b"auth store is old" in body):
                self.log_in(node)
            raise http.client.HTTPException(f"{method} in {self.name} on n{node + 1}: {body!r}")
        self._connections[owner] = connection
        return json.loads(body)

    def retry(self, node: int, method: str, request: dict[str, Any]) -> Any:
        what = f"{method} succeeds in {self.name} on n{node + 1}"
        # In a list, because a response may be empty.
        return wait_for(what, lambda: [self.call(node, method, request)])[0]

    def enable_auth(self) -> None:
        self.retry(0, "auth/user/add", ROOT)
        self.retry(0, "auth/user/grant", {"user": "root", "role": "root"})
        self.retry(0, "auth/enable", {})
        self.log_in(0)

    def log_in(self, node: int) -> None:
        self.headers = {"Authorization": KeyspaceClient(self.sites, self.name).call(node, "auth/authenticate", ROOT)["token"]}

    def try_write(self, node: int) -> int | None:
        """Writes a new key, which is also its value. Returns the revision if that is acknowledged."""
        key = f"written/{next(self._numbers)}"
        with contextlib.suppress(*UNANSWERED):
            self.acknowledged[key] = int(self.call(node, "kv/put", {"key": encode(key), "value": encode(key)})["header"]["revision"])
        return self.acknowledged.get(key)

    def write(self, node: int) -> None:
        wait_for(f"{self.name} accepts a write on n{node + 1}", lambda: self.try_write(node))

    def revision(self, node: int) -> int:
        return int(self.retry(node, "kv/range", {"key": encode("any")})["header"]["revision"])

    def read(self, node: int) -> dict[str, int]:
        """The revision of each key that has its value, and was written once."""
        found = self.retry(node, "kv/range", WRITTEN).get("kvs", [])
        return {decode(kv["key"]): int(kv["mod_revision"]) for kv in found if kv["value"] == kv["key"] and int(kv["version"]) == 1}

    def missing(self, node: int) -> dict[str, int]:
        acknowledged = dict(self.acknowledged)
        return dict(acknowledged.items() - self.read(node).items())

    def check(self, node: int) -> None:
        missing = self.missing(node)
        require(not missing, f"{self.name} on n{node + 1} lacks acknowledged writes: {missing}")


class Session:
    """A watch and a lease on a surviving node, from before the loss until after the rejoin."""

    def __init__(self, client: KeyspaceClient, node: int) -> None:
        self.client, self.node = client, node
        self.lease = client.retry(node, "lease/grant", {"TTL": 900})["ID"]
        self.revision = int(client.retry(node, "kv/put", {"key": encode("leased"), "lease": self.lease})["header"]["revision"])
        self.watch()

    def watch(self) -> None:
        client = self.client
        self.connection = client.connect(self.node, 60)
        request = {"create_request": {**WRITTEN, "start_revision": self.revision + 1}}
        self.connection.request("POST", "/v3/watch", json.dumps(request).encode(), client.headers)
        self.stream = self.connection.getresponse()
        require(self.next_response().get("created"), f"cannot watch {client.name}")

    def next_response(self) -> Any:
        line = self.stream.readline()
        require(b'"result"' in line, f"the watch of {self.client.name} has ended: {line!r}")
        return json.loads(line)["result"]

    def check(self, may_have_lost: bool) -> None:
        client, name = self.client, self.client.name
        jumps = (client.revision(self.node) - self.revision) // REVISION_JUMP
        require(jumps > 0 if may_have_lost else jumps == 0, f"the revision of {name} has jumped {jumps} times")
        expected = sorted(revision for revision in client.read(self.node).values() if revision > self.revision)
        if may_have_lost and client.headers:
            # The auth revision has jumped too, which ends the stream.
            require(any(b"restart the watch" in line or b"compact_revision" in line for line in self.stream), f"the watch of {name} has no error")
            self.watch()
        seen: list[int] = []
        response: dict[str, Any] = {}
        while len(seen) < len(expected) and not response.get("canceled"):
            response = self.next_response()
            seen += [int(event["kv"]["mod_revision"]) for event in response.get("events", [])]
        if may_have_lost:
            require(response.get("compact_revision"), f"the watch of {name} was not told to list again: {response}")
            self.connection.close()
            self.revision = client.revision(self.node)
            self.watch()
        else:
            require(seen[: len(expected)] == expected, f"the watch of {name} has seen {seen} instead of {expected}: {response}")
            self.revision = max(seen, default=self.revision)
        lease = client.retry(self.node, "lease/timetolive", {"ID": self.lease, "keys": True})
        renewed = client.retry(self.node, "lease/keepalive", {"ID": self.lease})
        require(lease.get("keys") == [encode("leased")] and renewed["result"].get("TTL"), f"the lease in {name} is lost: {lease}, {renewed}")


class KubernetesClient:
    """Creates config maps through an API server that is never restarted."""

    def __init__(self, server: ApiServer) -> None:
        self.server, self.numbers, self.version = server, itertools.count(), 0
        self.created: set[str] = set()
        wait_for("the API server is ready", server.is_ready, 600)

    def try_create(self) -> bool:
        name = f"map-{next(self.numbers)}"
        created = self.server.attempt("POST", MAPS, config_map(name, name))
        if created["kind"] == "ConfigMap":
            require(version(created) > self.version, f"the resource version of {name} is not above {self.version}")
            self.version = version(created)
            self.created.add(name)
        return name in self.created

    def check(self) -> None:
        # gRPC waits for up to two minutes before it connects to a node again.
        wait_for("the API server accepts a write", self.try_create, 180)
        wait_for("the API server's cache has all objects", lambda: self.created <= self.server.config_maps("?resourceVersion=0").keys(), 180)
        wait_for("the API server is ready", self.server.is_ready, 180)
