"""A client for the Kubernetes API, and a standalone API server that stores its objects in a single-node Synod cluster."""

import http.client
import json
import secrets
import ssl
import subprocess
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any

from rig.polling import Poller
from rig.ports import free_port as free_port

Object = dict[str, Any]


class ApiError(Exception):
    """An error response from the API server."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


wait_for = Poller(timeout_seconds=180, interval_seconds=0.3, retried=(OSError, ApiError))


def start(directory: Path, name: str, *words: str | Path) -> subprocess.Popen[bytes]:
    with (directory / f"{name}.log").open("ab") as log:
        return subprocess.Popen(words, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


class ApiClient:
    """A client of an API server. Each thread has its own connection."""

    def __init__(self, host: str, port: int, token: str, ca_file: Path) -> None:
        self.host, self.port, self.token, self.ca_file = host, port, token, ca_file
        self.connections = threading.local()

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        """A PATCH is a merge patch."""
        # The server closes idle connections.
        if time.monotonic() > getattr(self.connections, "good_until", 0):
            context = ssl.create_default_context(cafile=self.ca_file)
            self.connections.open = http.client.HTTPSConnection(self.host, self.port, context=context, timeout=30)
        self.connections.good_until = time.monotonic() + 30
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        try:
            headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
            self.connections.open.request(method, path, None if body is None else json.dumps(body), headers)
            response = self.connections.open.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            self.connections.good_until = 0
            raise OSError(f"{self.host}: {error!r}") from error
        parsed: Object = json.loads(text) if text.startswith(b"{") else {"message": text.decode()}
        if response.status >= 300:
            raise ApiError(response.status, parsed["message"])
        return parsed

    def find(self, path: str) -> Object | None:
        try:
            return self.call("GET", path)
        except ApiError as error:
            if error.code != 404:
                raise
            return None


class Store:
    """A Synod node that replaces etcd."""

    def __init__(self, directory: Path, synod: Path) -> None:
        directory.mkdir()
        for words in (["ca"], ["node", "--node=1", "--region=here"]):
            subprocess.run([synod, "certs", *words, "--dir=.", "--cluster=store"], cwd=directory, check=True, capture_output=True)
        clients, peers = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        self.url = f"http://{clients}"
        (directory / "synod.toml").write_text(f"""
            cluster = "store"
            node = 1
            data_dir = "{directory}/data"
            member = [{{ node = 1, name = "store", region = "here", address = "{peers}", client_url = "{self.url}" }}]
            listen = {{ peers = "{peers}", clients = "{clients}", http = "127.0.0.1:{free_port()}" }}
            certificates = {{ authority = "{directory}/ca.pem", certificate = "{directory}/node-1.pem", key = "{directory}/node-1.key" }}
        """)
        self.process = start(directory, "synod", synod, "start", "--settings=synod.toml", "--bootstrap")
        wait_for("the store", lambda: self.process.poll() is not None or urllib.request.urlopen(f"{self.url}/health", timeout=5).read())


class Kubernetes(ApiClient):
    """An API server without controllers or machines."""

    def __init__(self, directory: Path, store: Store) -> None:
        directory.mkdir()
        host = "127.0.0.1"
        super().__init__(host, free_port(), secrets.token_hex(16), directory / "apiserver.crt")
        self.directory, self.name, self.kubeconfig = directory, directory.name, directory / "kubeconfig"
        (directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", directory / "accounts.key"], check=True)
        self.kubeconfig.write_text(json.dumps({
            "current-context": self.name,
            "contexts": [{"name": self.name, "context": {"cluster": self.name, "user": self.name}}],
            "clusters": [{"name": self.name, "cluster": {"server": f"https://{host}:{self.port}", "certificate-authority": str(self.ca_file)}}],
            "users": [{"name": self.name, "user": {"token": self.token}}],
        }))
        self.processes = [start(
            directory, "apiserver", "kube-apiserver", f"--etcd-servers={store.url}", f"--etcd-prefix=/{self.name}", "--cert-dir=.",
            f"--bind-address={host}", f"--advertise-address={host}", f"--secure-port={self.port}", "--endpoint-reconciler-type=none",
            "--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-cluster-ip-range=172.20.0.0/24",
            "--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key", "--enable-priority-and-fairness=false",
        )]

    def wait(self) -> None:
        server = self.processes[0]
        wait_for(f"the API server in {self.directory}", lambda: server.poll() is not None or self.call("GET", "/readyz"))
        assert server.poll() is None, (self.directory / "apiserver.log").read_text()[-1000:]
