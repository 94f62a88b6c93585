#!/usr/bin/env python3
"""Checks that `synod top` and `synod keyspace usage` name the clients and keys that overload a Kubernetes datastore.

One client rewrites a large ConfigMap through a real kube-apiserver, and another lists all Pods directly in the store.
kube-apiserver, etcdctl and openssl must be in the path.
"""

import argparse
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

from rig.apiserver import MAPS, ApiServer, config_map
from rig.cluster import Failed, Synod, default_arguments, run_script
from rig.polling import Poller

PODS, POD_BYTES, MAP_BYTES, MIN_REWRITES = 200, 4000, 500_000, 10
LARGE_KEY = "/registry/configmaps/default/large"


class Store(Synod):
    """Nodes that identify their clients by certificates."""

    overrides = ["client_tls.trusted_ca_file=certs/ca.pem"]

    def client_flags(self, name: str, flags: list[str]) -> list[str]:
        """Issues a client certificate, and returns the flags for the CA, the certificate and its key."""
        self.run_once([self.arguments.synod, "certs", "client", "--dir=certs", "--cluster=compare", f"--name={name}"])
        files = ["ca.pem", f"client-{name}.pem", f"client-{name}.key"]
        return [f"--{flag}=certs/{file}" for flag, file in zip(flags, files)]

    def show(self, line: str) -> list[list[str]]:
        """Prints the output of a command, and returns the rows of each of its tables."""
        command = [self.arguments.synod, *line.split(), "--endpoints", self.admin_endpoints(), "--timeout", "30s"]
        output = subprocess.check_output(command, text=True, timeout=120)
        print(f"$ synod {line}\n{output}")
        return [table.splitlines()[1:] for table in output.split("\n\n")[1:]]


def rewrite(server: ApiServer, stop: threading.Event) -> None:
    count = 0
    while count < MIN_REWRITES or not stop.wait(0.3):
        count += 1
        server.send("PUT", f"{MAPS}/large", config_map("large", str(count).ljust(MAP_BYTES, "x")))


def list_pods(store: Store, stop: threading.Event) -> None:
    flags = store.client_flags("pod-lister", ["cacert", "cert", "key"])
    command = ["etcdctl", "--endpoints", store.url(1), "--command-timeout=60s", *flags]
    while not stop.wait(0.1):
        subprocess.run([*command, "get", "--prefix", "/registry/pods/"], cwd=store.folder, check=True,
                       stdout=subprocess.DEVNULL, env=os.environ | {"ETCDCTL_API": "3"})


def require(rows: list[str], *names: str) -> None:
    """Requires that the first rows of a table are the named ones, in any order."""
    for name in names:
        if not any(row.endswith(f" {name}") for row in rows[:len(names)]):
            raise Failed(f"{name} is not at the top of its table")


def check(store: Store, server: ApiServer) -> None:
    Poller(300, failure=Failed)("the API server is ready", server.is_ready)
    for number in range(PODS):
        metadata = {"name": f"pod-{number}", "annotations": {"a": "x" * POD_BYTES}}
        pod = {"metadata": metadata, "spec": {"containers": [{"name": "c", "image": "web"}]}}
        server.send("POST", "/api/v1/namespaces/default/pods", pod)
    server.send("POST", MAPS, config_map("large", ""))
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        load = [pool.submit(rewrite, server, stop), pool.submit(list_pods, store, stop)]
        try:
            clients, prefixes = store.show("top --duration 10s")
        finally:
            stop.set()
    for client in load:
        client.result()
    require(clients, "certificate:pod-lister at 127.0.0.1", "certificate:kube-apiserver at 127.0.0.1")
    require(prefixes, "/registry/pods/", "/registry/configmaps/")
    prefixes, largest_keys, most_versions = store.show("keyspace usage default")
    require(prefixes, "/registry/configmaps/")
    require(largest_keys, LARGE_KEY)
    require(most_versions, LARGE_KEY)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--synod", required=True, type=os.path.abspath, help="the binary")
    with Store(default_arguments(parser.parse_args().synod), tls=True) as store:
        flags = store.client_flags("kube-apiserver", ["etcd-cafile", "etcd-certfile", "etcd-keyfile"])
        with ApiServer(store, [*flags, "--disable-admission-plugins=ServiceAccount"]) as server:
            check(store, server)
    print("Both commands name the culprits.")
    return 0


if __name__ == "__main__":
    run_script(main)
