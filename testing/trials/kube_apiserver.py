"""The workload of a real kube-apiserver."""

import asyncio
import json
import threading
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import kube_objects as objects
import kube_usage as usage
from kube_client import check_count
from kube_run import Run
from rig.apiserver import ApiServer

PODS, EVENTS = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/events"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
# No controller runs that would create service accounts.
FLAGS = ["--disable-admission-plugins=ServiceAccount", "--etcd-compaction-interval=10s"]
CONCURRENCY, NODES = 16, 100
TIMEOUT_SECONDS = 60
LEASE_UPDATES, EVENTS_PER_POD = 5, 2
# What the API server stores for a Pod besides its annotation.
POD_OVERHEAD_BYTES = 800


class Controllers:
    """Sends the requests of controllers, the scheduler and kubelets, with one connection for each thread."""

    def __init__(self, server: ApiServer) -> None:
        self.client, self.requests = server.with_timeout(TIMEOUT_SECONDS), 0
        self._idle_leases: deque[Any] = deque()
        self._lock = threading.Lock()

    def call(self, method: str, path: str, body: object = None) -> bytes:
        content = self.client.send(method, path, body)
        with self._lock:
            self.requests += 1
        return content

    def run(self, pods: int) -> None:
        with ThreadPoolExecutor(CONCURRENCY) as pool:
            self._idle_leases.extend(pool.map(self.create_lease, range(NODES)))
            list(pool.map(self.run_pod, range(pods)))
        check_count("Pods", len(json.loads(self.call("GET", PODS))["items"]), pods - pods // 2)

    def create_lease(self, node: int) -> Any:
        return json.loads(self.call("POST", LEASES, {"metadata": {"name": f"node-{node}"}, "spec": {"holderIdentity": f"node-{node}"}}))

    def renew_lease(self) -> None:
        lease = self._idle_leases.popleft()
        # The API server does not store an update that changes nothing.
        lease["spec"]["leaseTransitions"] = lease["spec"].get("leaseTransitions", 0) + 1
        self._idle_leases.append(json.loads(self.call("PUT", f"{LEASES}/{lease['metadata']['name']}", lease)))

    def run_pod(self, number: int) -> None:
        name = objects.name(number).decode()
        annotations = {"a": objects.value(objects.varied_pod_bytes(number) - POD_OVERHEAD_BYTES).decode()}
        self.call("POST", PODS, {"metadata": {"name": name, "annotations": annotations}, "spec": {"containers": [{"name": "c", "image": "web"}]}})
        self.call("POST", f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"name": f"node-{number % NODES}"}})
        self.call("PATCH", f"{PODS}/{name}/status", {"status": {"phase": "Running"}})
        self.call("GET", f"{PODS}/{name}")
        for _ in range(LEASE_UPDATES):
            self.renew_lease()
        pod = {"kind": "Pod", "namespace": "default", "name": name}
        for event in range(EVENTS_PER_POD):
            self.call("POST", EVENTS, {"metadata": {"name": f"{name}.{event}"}, "involvedObject": pod, "message": objects.value(200).decode()})
        if number % 2:
            self.call("DELETE", f"{PODS}/{name}?gracePeriodSeconds=0")
        if number % 25 == 0:
            self.call("GET", f"{PODS}?fieldSelector=spec.nodeName%3Dnode-2")
            self.call("GET", f"{EVENTS}?limit=500&fieldSelector=involvedObject.name%3D{name}")


async def apiserver(run: Run) -> None:
    """The life cycles of 300 Pods, with Lease updates and Events, through the kube-apiserver in the path."""
    with ApiServer(run.store, FLAGS) as server:
        async with run.phase("API server: start"):
            while not server.is_ready():
                await asyncio.sleep(0.3)
        controllers, before = Controllers(server), usage.cpu_seconds(server.process.pid)
        async with run.phase("API server: mix, per request", writes=True) as phase:
            await asyncio.to_thread(controllers.run, run.scaled(300))
        phase.operations = controllers.requests
        log = server.log.read_text(errors="replace")
        phase.other = {
            "API server's CPU seconds": usage.cpu_seconds(server.process.pid) - before,
            "stale cache errors": log.count("Too large resource version"),
        }
