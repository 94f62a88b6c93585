"""A real kube-apiserver without controllers or machines, and a client of the Kubernetes API."""

import contextlib
import http.client
import json
import os
import secrets
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Self

from rig import processes
from rig.cluster import Cluster, Failed, Synod, default_arguments
from rig.gateway import Object, trust
from rig.polling import Poller
from rig.ports import free_port

MAPS = "/api/v1/namespaces/default/configmaps"
# The server closes connections that are idle for much longer.
MAX_IDLE_SECONDS = 30


class ApiError(Failed):
    """An error response from the API server."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


wait_for = Poller(timeout_seconds=180, interval_seconds=0.3, retried=(OSError, ApiError))


class ApiClient:
    """A client that repeats no request. Each thread has its own connection. A PATCH is a merge patch."""

    def __init__(self, host: str, port: int, token: str, ca_file: Path, timeout: float | None = 30) -> None:
        self.host, self.port, self.token, self.ca_file, self.timeout = host, port, token, ca_file, timeout
        self._thread = threading.local()

    def with_timeout(self, timeout: float | None) -> "ApiClient":
        return ApiClient(self.host, self.port, self.token, self.ca_file, timeout)

    def call(self, method: str, path: str, body: object = None) -> Object:
        """Returns the object in the response, or raises `ApiError`."""
        return _parse(self.send(method, path, body))

    def attempt(self, method: str, path: str, body: object = None) -> Object:
        """Like `call`, but returns the `Status` object of an error response."""
        return _parse(self._exchange(method, path, body)[1])

    def send(self, method: str, path: str, body: object = None) -> bytes:
        """Like `call`, but saves the CPU time for parsing the response."""
        status, content = self._exchange(method, path, body)
        if status >= 300:
            raise ApiError(status, f"{method} {path}: {_parse(content).get('message', content)}")
        return content

    def find(self, path: str) -> Object | None:
        try:
            return self.call("GET", path)
        except ApiError as error:
            if error.code != 404:
                raise
            return None

    def config_maps(self, query: str = "") -> dict[str, str]:
        """Returns the value of each `config_map`, or none after an error response."""
        items = self.attempt("GET", MAPS + query).get("items", [])
        return {item["metadata"]["name"]: item["data"]["value"] for item in items}

    def watch_config_maps(self, after: Object) -> http.client.HTTPResponse:
        """Opens a watch that starts after the version of an object or a list."""
        return self._request(self._connect(), "GET", f"{MAPS}?watch=1&resourceVersion={version(after)}", None)

    def _connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(self.host, self.port, context=trust(self.ca_file), timeout=self.timeout)

    def _request(
        self, connection: http.client.HTTPSConnection, method: str, path: str, body: object
    ) -> http.client.HTTPResponse:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
        return connection.getresponse()

    def _exchange(self, method: str, path: str, body: object) -> tuple[int, bytes]:
        if time.monotonic() > getattr(self._thread, "usable_until", 0):
            self._thread.connection = self._connect()
        self._thread.usable_until = time.monotonic() + MAX_IDLE_SECONDS

        try:
            response = self._request(self._thread.connection, method, path, body)
            return response.status, response.read()
        except (OSError, http.client.HTTPException) as error:
            self._thread.connection.close()
            self._thread.usable_until = 0
            raise OSError(f"{self.host}: {error!r}") from error


class ApiServer(ApiClient):
    """A kube-apiserver in the directory of a cluster. Leaving the `with` block kills it."""

    def __init__(
        self, cluster: Cluster, flags: Sequence[str] = (), endpoints: Sequence[str] = (),
        host: str = "127.0.0.1", command: Sequence[str] = ("kube-apiserver",),
    ) -> None:
        """Without `endpoints`, it uses `default` on all members. `command` must run it on `host`."""
        self.directory = Path(cluster.folder)
        self.log = self.directory / "apiserver.log"
        super().__init__(host, free_port(), secrets.token_hex(16), self.directory / "apiserver.crt", timeout=120)

        (self.directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        cluster.run_once(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "accounts.key"])
        self.process = processes.start([
            *command, f"--etcd-servers={','.join(endpoints or map(cluster.url, range(cluster.members)))}",
            f"--bind-address={host}", f"--advertise-address={host}", f"--secure-port={self.port}", "--cert-dir=.",
            "--endpoint-reconciler-type=none", "--token-auth-file=tokens", "--service-cluster-ip-range=172.20.0.0/24",
            "--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key", *flags,
        ], self.log)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        processes.kill(self.process)

    def is_ready(self) -> bool:
        if self.process.poll() is not None:
            log = self.log.read_text(errors="replace")
            raise Failed(f"kube-apiserver ended with code {self.process.returncode}\n{log[-1000:]}")
        with contextlib.suppress(OSError, ApiError):
            return bool(self.send("GET", "/readyz") and self.send("GET", "/api/v1/namespaces/default"))
        return False

    def kubectl_environment(self) -> dict[str, str]:
        """Writes a kubeconfig, and returns the whole environment for kubectl and helm."""
        cluster = {"server": f"https://{self.host}:{self.port}", "certificate-authority": str(self.ca_file)}
        kubeconfig = self.directory / "kubeconfig"
        kubeconfig.write_text(json.dumps({
            "current-context": "trial",
            "contexts": [{"name": "trial", "context": {"cluster": "trial", "user": "trial"}}],
            "clusters": [{"name": "trial", "cluster": cluster}],
            "users": [{"name": "trial", "user": {"token": self.token}}],
        }))
        return {"PATH": os.environ["PATH"], "HOME": str(self.directory), "KUBECONFIG": str(kubeconfig)}


@contextlib.contextmanager
def standalone(synod: Path) -> Iterator[ApiServer]:
    """Runs an API server with RBAC, which stores its objects in a single node."""
    flags = ["--authorization-mode=RBAC", "--enable-priority-and-fairness=false"]
    with Synod(default_arguments(synod), members=1) as store, ApiServer(store, flags) as server:
        wait_for("the API server is ready", server.is_ready)
        yield server


def config_map(name: str, value: str) -> Object:
    return {"metadata": {"name": name}, "data": {"value": value}}


def version(item: Object) -> int:
    return int(item["metadata"]["resourceVersion"])


def _parse(content: bytes) -> Object:
    parsed: Object = json.loads(content) if content.startswith(b"{") else {"message": content.decode()}
    return parsed
