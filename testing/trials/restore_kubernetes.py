"""Rolls back the keyspace of a running Kubernetes API server."""

import contextlib
import json
import os
import secrets
import socket
import ssl
import urllib.error
import urllib.request
from collections.abc import Sequence
from typing import Any

from restore_nodes import Nodes, require, wait_until
from rig.cluster import Cluster, Failed, free_port

MAPS = "/api/v1/namespaces/default/configmaps"


class ApiServer:
    """A kube-apiserver that stores its objects in `default`."""

    def __init__(self, cluster: Cluster, flags: list[str], endpoints: Sequence[str] = (), host: str = "127.0.0.1", prefix: Sequence[str] = ()) -> None:
        """Without `endpoints`, it uses all members. `prefix` is the command that runs it on `host`."""
        self.host, endpoints = host, endpoints or list(map(cluster.url, range(cluster.members)))
        self.port, self.token, self.folder = free_port(socket.SOCK_STREAM), secrets.token_hex(16), cluster.folder
        with open(os.path.join(self.folder, "tokens"), "w") as tokens:
            tokens.write(f"{self.token},admin,admin,system:masters\n")
        cluster.run_once(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "accounts.key"])
        self.process = cluster.begin([
            *prefix, "kube-apiserver", f"--etcd-servers={','.join(endpoints)}", "--cert-dir=.",
            f"--bind-address={host}", f"--advertise-address={host}", f"--secure-port={self.port}", "--endpoint-reconciler-type=none",
            "--token-auth-file=tokens", "--service-cluster-ip-range=172.20.0.0/24",
            "--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key", *flags,
        ], cluster.members)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def trust(self) -> ssl.SSLContext:
        trust = ssl.create_default_context(cafile=os.path.join(self.folder, "apiserver.crt"))
        trust.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return trust

    def open(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        url = f"https://{self.host}:{self.port}{path}"
        request = urllib.request.Request(url, json.dumps(body).encode() if body else None, headers, method=method)
        try:
            return urllib.request.urlopen(request, timeout=120, context=self.trust())
        except urllib.error.HTTPError as error:
            return error

    def call(self, method: str, path: str, body: object = None) -> Any:
        with self.open(method, path, body) as response:
            return json.load(response)

    def is_ready(self) -> bool:
        if self.process.poll() is not None:
            raise Failed(f"kube-apiserver ended with code {self.process.returncode}")
        with contextlib.suppress(OSError), self.open("GET", "/readyz") as ready, self.open("GET", "/api/v1/namespaces/default") as namespace:
            return bool(ready.status == namespace.status == 200)
        return False

    def values(self, query: str = "") -> dict[str, str]:
        return {item["metadata"]["name"]: item["data"]["value"] for item in self.call("GET", MAPS + query).get("items", [])}

    def watch(self, after: Any) -> Any:
        return self.open("GET", f"{MAPS}?watch=1&resourceVersion={version(after)}")


def config_map(name: str, value: str) -> Any:
    return {"metadata": {"name": name}, "data": {"value": value}}


def version(item: Any) -> int:
    return int(item["metadata"]["resourceVersion"])


def roll_back_kubernetes(cluster: Nodes) -> bool:
    with contextlib.closing(ApiServer(cluster, ["--authorization-mode=RBAC"])) as server:
        wait_until("the API server is ready", server.is_ready)
        good = {"kept": "good", "changed": "good", "deleted": "good"}
        revision = max(version(server.call("POST", MAPS, config_map(name, value))) for name, value in good.items())
        server.call("DELETE", f"{MAPS}/deleted")
        server.call("POST", MAPS, config_map("added", "mistake"))
        stale = server.call("PUT", f"{MAPS}/changed", config_map("changed", "mistake"))
        cluster.await_archived()
        with server.watch(stale) as watch:
            cluster.synod("backup", "rollback", "default", "--revision", str(revision), "--yes")
            held = [require(watch.status == 200 and all(json.loads(line)["type"] == "ERROR" for line in watch), "an open Kubernetes watch ends")]
        wait_until("the API server's cache has the earlier objects", lambda: server.values("?resourceVersion=0") == good)
        listed = server.call("GET", MAPS)
        held.append(require(server.values() == good and version(listed) > version(stale), "lists have the earlier objects, at a higher version"))
        with server.watch(stale) as watch:
            held.append(require(json.loads(watch.readline())["object"].get("code") == 410, "a resumed watch must list again"))
        held.append(require(server.call("PUT", f"{MAPS}/changed", stale).get("code") == 409, "an update of a discarded version is a conflict"))
        with server.watch(listed) as watch:
            server.call("PUT", f"{MAPS}/deleted", server.call("GET", f"{MAPS}/deleted") | {"data": {"value": "new"}})
            server.call("POST", MAPS, config_map("added", "new"))
            server.call("DELETE", f"{MAPS}/kept")
            events = [json.loads(watch.readline())["type"] for _ in range(3)]
        held.append(require(events == ["MODIFIED", "ADDED", "DELETED"], f"a new watch gets the next changes: {events}"))
        wait_until("the API server is ready without a restart", server.is_ready)
    return all(held)
