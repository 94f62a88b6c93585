"""Tracks the Synod pods of one region by polling its API server."""

import threading
import time
from dataclasses import dataclass

from rig.apiserver import ApiClient, ApiError
from rig.gateway import Object

PODS = "/api/v1/namespaces/synod/pods"
POLL_SECONDS = 1


@dataclass(frozen=True)
class Pod:
    name: str
    machine: str
    address: str
    running: bool
    ready: bool
    restarts: int

    @staticmethod
    def parse(pod: Object) -> "Pod":
        status = pod["status"]
        (container,) = status.get("containerStatuses") or [{}]
        ready = any(condition["type"] == "Ready" and condition["status"] == "True" for condition in status.get("conditions", []))
        return Pod(
            name=pod["metadata"]["name"],
            machine=pod["spec"].get("nodeName", ""),
            address=status.get("podIP", ""),
            running="running" in container.get("state", {}),
            ready=ready and "deletionTimestamp" not in pod["metadata"],
            restarts=container.get("restartCount", 0),
        )


class PodTracker(threading.Thread):
    def __init__(self, api: ApiClient) -> None:
        super().__init__(daemon=True)
        self.api = api
        self.pods: dict[str, Pod] = {}
        # By UID: when each pod was first seen, its name and its image.
        self.history: dict[str, tuple[float, str, str]] = {}

    def poll(self) -> None:
        pods = self.api.call("GET", f"{PODS}?labelSelector=app.kubernetes.io/name=synod")["items"]
        seen = {pod["metadata"]["uid"]: (time.monotonic(), pod["metadata"]["name"], pod["spec"]["containers"][0]["image"]) for pod in pods}
        self.history = seen | self.history
        self.pods = {pod.name: pod for pod in map(Pod.parse, pods)}

    def run(self) -> None:
        while True:
            try:
                self.poll()
            except (OSError, ApiError) as error:
                print(f"cannot list pods: {error}", flush=True)
            time.sleep(POLL_SECONDS)
