"""Kubernetes' own API server and controllers, with their objects in a Synod of one node."""

import http.client
import json
import secrets
import socket
import ssl
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

Object = dict[str, Any]
Result = TypeVar("Result")

CONTROLLERS = [
    "statefulset", "deployment", "replicaset", "disruption", "endpointslice", "serviceaccount", "root-ca-certificate-publisher",
    "persistentvolume-binder", "persistentvolumeclaim-protection",
]


class Refused(Exception):
    """The API server has answered with an error."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


def wait_for(what: str, condition: Callable[[], Result | None], seconds: float = 180) -> Result:
    """Asks until the answer is true; a server that does not answer yet is no fault."""
    end, last = time.monotonic() + seconds, ""
    while time.monotonic() < end:
        try:
            if result := condition():
                return result
        except (OSError, Refused) as error:
            last = f" ({error})"
        time.sleep(0.3)
    raise TimeoutError(f"{what}: not within {seconds:.0f} s{last}")


def start(folder: Path, name: str, *words: str | Path) -> subprocess.Popen[bytes]:
    with (folder / f"{name}.log").open("ab") as log:
        return subprocess.Popen(words, cwd=folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


class Store:
    """In the place of etcd, for any number of API servers."""

    def __init__(self, folder: Path, synod: Path) -> None:
        folder.mkdir()
        for words in (["ca"], ["node", "--node=1", "--region=here"]):
            subprocess.run([synod, "certs", *words, "--dir=.", "--cluster=store"], cwd=folder, check=True, capture_output=True)
        clients, peers = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        self.url = f"http://{clients}"
        (folder / "synod.toml").write_text(f"""
            cluster = "store"
            node = 1
            data_dir = "{folder}/data"
            member = [{{ node = 1, name = "store", region = "here", address = "{peers}", client_url = "{self.url}" }}]
            listen = {{ peers = "{peers}", clients = "{clients}", http = "127.0.0.1:{free_port()}" }}
            certificates = {{ authority = "{folder}/ca.pem", certificate = "{folder}/node-1.pem", key = "{folder}/node-1.key" }}
        """)
        self.process = start(folder, "synod", synod, "start", "--settings=synod.toml", "--bootstrap")
        wait_for("the store", lambda: self.process.poll() is not None or urllib.request.urlopen(f"{self.url}/health", timeout=5).read())


class Kubernetes:
    """One Kubernetes cluster without machines."""

    def __init__(self, folder: Path, store: Store, host: str = "127.0.0.1") -> None:
        folder.mkdir()
        self.folder, self.name, self.host, self.port = folder, folder.name, host, free_port()
        self.token, self.authority, self.kubeconfig = secrets.token_hex(16), folder / "apiserver.crt", folder / "kubeconfig"
        self.connections = threading.local()
        (folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        subprocess.run(["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", folder / "accounts.key"], check=True)
        self.kubeconfig.write_text(json.dumps({
            "current-context": self.name,
            "contexts": [{"name": self.name, "context": {"cluster": self.name, "user": self.name}}],
            "clusters": [{"name": self.name, "cluster": {"server": f"https://{host}:{self.port}", "certificate-authority": str(self.authority)}}],
            "users": [{"name": self.name, "user": {"token": self.token}}],
        }))
        self.processes = [start(
            folder, "apiserver", "kube-apiserver", f"--etcd-servers={store.url}", f"--etcd-prefix=/{self.name}", "--cert-dir=.",
            f"--bind-address={host}", f"--advertise-address={host}", f"--secure-port={self.port}", "--endpoint-reconciler-type=none",
            "--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-cluster-ip-range=172.20.0.0/24",
            "--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key", "--enable-priority-and-fairness=false",
            # Webhooks are called at their pods' addresses: nothing here gives Services theirs.
            "--enable-aggregator-routing",
        )]

    def wait(self) -> None:
        server = self.processes[0]
        wait_for(f"the API server in {self.folder}", lambda: server.poll() is not None or self.call("GET", "/readyz"))
        assert server.poll() is None, (self.folder / "apiserver.log").read_text()[-1000:]

    def start_controllers(self) -> None:
        self.processes.append(start(
            self.folder, "controllers", "kube-controller-manager", f"--kubeconfig={self.kubeconfig}", f"--root-ca-file={self.authority}",
            "--leader-elect=false", "--secure-port=0", f"--controllers={','.join(f'{name}-controller' for name in CONTROLLERS)}",
        ))

    def call(self, method: str, path: str, body: Object | None = None) -> Object:
        """A PATCH is a merge patch."""
        # The server closes idle connections.
        if time.monotonic() > getattr(self.connections, "good_until", 0):
            context = ssl.create_default_context(cafile=self.authority)
            self.connections.open = http.client.HTTPSConnection(self.host, self.port, context=context, timeout=30)
        self.connections.good_until = time.monotonic() + 30
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        try:
            headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
            self.connections.open.request(method, path, None if body is None else json.dumps(body), headers)
            answer = self.connections.open.getresponse()
            text = answer.read()
        except (OSError, http.client.HTTPException) as error:
            self.connections.good_until = 0
            raise OSError(f"{self.name}: {error!r}") from error
        said: Object = json.loads(text) if text.startswith(b"{") else {"message": text.decode()}
        if answer.status >= 300:
            raise Refused(answer.status, said["message"])
        return said

    def find(self, path: str) -> Object | None:
        try:
            return self.call("GET", path)
        except Refused as error:
            if error.code != 404:
                raise
            return None
