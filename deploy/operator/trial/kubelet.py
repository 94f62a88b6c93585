"""Stands in for the machines of a region: scheduler, kubelets, the provisioner of volumes, and DNS."""

import re
import shutil
import threading
import time
import tomllib

import sandbox
from container import PODS, Container, Image
from kubernetes import Kubernetes, Object, Refused

REGIONS = ["us-east-1", "eu-west-1", "ap-northeast-1"]
MACHINES = [f"machine-{number}" for number in range(6)]
CLAIMS = "/api/v1/namespaces/synod/persistentvolumeclaims"
VOLUMES = "/api/v1/persistentvolumes"


def address_of(region: str, number: int) -> str:
    """Pod synod-N has number N; the API server and other pods have higher ones."""
    return f"10.{REGIONS.index(region) + 1}.0.{number + 1}"


def is_node(name: str) -> bool:
    return re.fullmatch(r"synod-\d+", name) is not None


class Kubelet(threading.Thread):
    def __init__(self, kubernetes: Kubernetes, images: dict[str, Image]) -> None:
        super().__init__(daemon=True)
        self.kubernetes, self.images, self.region = kubernetes, images, kubernetes.name
        self.containers: dict[str, Container] = {}
        # When which pod was made, with which image.
        self.history: list[tuple[float, str, str]] = []
        # Held during each round, and for as long as the region is lost.
        self.power = threading.Lock()
        for machine in MACHINES:
            kubernetes.call("POST", "/api/v1/nodes", {"metadata": {"name": machine}})

    def run(self) -> None:
        while True:
            with self.power:
                try:
                    self.round()
                except (OSError, Refused) as error:
                    with (self.kubernetes.folder / "kubelet.log").open("a") as log:
                        print(error, file=log)
            time.sleep(0.5)

    def nodes(self) -> dict[str, Container]:
        return {container.name: container for container in list(self.containers.values()) if is_node(container.name)}

    def cut_power(self) -> None:
        self.power.acquire()
        for container in self.containers.values():
            sandbox.connect(container.address, False)
            container.kill()

    def restore_power(self) -> None:
        for container in self.containers.values():
            sandbox.connect(container.address, True)
        self.power.release()

    def lose_volume(self, pod: str) -> None:
        with self.power:
            self.nodes()[pod].kill()
            volume = self.kubernetes.call("GET", f"{CLAIMS}/data-{pod}")["spec"]["volumeName"]
            shutil.rmtree(self.kubernetes.folder / "volumes" / volume)
            self.kubernetes.call("PATCH", f"{VOLUMES}/{volume}", {"metadata": {"finalizers": None}})
            self.kubernetes.call("DELETE", f"{VOLUMES}/{volume}")

    def round(self) -> None:
        pods = {pod["metadata"]["uid"]: pod for pod in self.kubernetes.call("GET", PODS)["items"]}
        claims = {claim["metadata"]["name"]: claim for claim in self.kubernetes.call("GET", CLAIMS)["items"]}
        for uid in self.containers.keys() - pods.keys():
            self.containers.pop(uid).kill()
        for claim in claims.values():
            self.provide(claim)
        for uid, pod in pods.items():
            name = pod["metadata"]["name"]
            if "deletionTimestamp" in pod["metadata"]:
                if uid not in self.containers or self.containers[uid].has_stopped():
                    self.kubernetes.call("DELETE", f"{PODS}/{name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}})
            elif "nodeName" not in pod["spec"]:
                self.schedule(pod, list(pods.values()), claims)
            else:
                if uid not in self.containers:
                    self.containers[uid] = self.admit(pod)
                self.containers[uid].keep_running()

    def schedule(self, pod: Object, pods: list[Object], claims: dict[str, Object]) -> None:
        """Each pod gets a machine of its own, once its claim exists."""
        for volume in pod["spec"]["volumes"]:
            if reference := volume.get("persistentVolumeClaim"):
                claim = claims.get(reference["claimName"])
                if not claim or "deletionTimestamp" in claim["metadata"]:
                    return
        taken = {other["spec"].get("nodeName") for other in pods}
        machines = self.kubernetes.call("GET", "/api/v1/nodes")["items"]
        free = [machine["metadata"]["name"] for machine in machines if not machine["spec"].get("unschedulable")]
        free = [machine for machine in free if machine not in taken]
        name = pod["metadata"]["name"]
        own = f"machine-{name.removeprefix('synod-')}"
        pod["spec"]["nodeName"] = own if own in free else free[-1]
        self.kubernetes.call("POST", f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"name": pod["spec"]["nodeName"]}})

    def admit(self, pod: Object) -> Container:
        name, image = pod["metadata"]["name"], pod["spec"]["containers"][0]["image"]
        number = int(name.removeprefix("synod-")) if is_node(name) else 100 + len(self.history)
        container = Container(self.kubernetes, pod, address_of(self.region, number), self.images.get(image), self.hosts())
        self.history.append((time.monotonic(), name, image))
        return container

    def hosts(self) -> str:
        """The names under which peers dial each other, also for pods that may be added."""
        settings = self.kubernetes.call("GET", "/api/v1/namespaces/synod/configmaps/synod-settings")["data"]["synod.toml"]
        firsts = [member for member in tomllib.loads(settings)["member"] if member["name"].endswith("-0")]
        return "".join(
            f"{address_of(first['region'], number)} {first['address'].split(':')[0].replace('synod-0', f'synod-{number}')}\n"
            for first in firsts for number in range(len(MACHINES))
        )

    def provide(self, claim: Object) -> None:
        """Makes a claim's volume, or enlarges it."""
        name, wanted = f"volume-{claim['metadata']['uid']}", claim["spec"]["resources"]["requests"]
        folder = self.kubernetes.folder / "volumes" / name
        if claim["status"]["phase"] == "Pending" and not folder.exists():
            reference = {key: claim["metadata"][key] for key in ("namespace", "name", "uid")}
            spec = {key: claim["spec"][key] for key in ("accessModes", "storageClassName")}
            spec |= {"capacity": wanted, "claimRef": reference, "csi": {"driver": "folders.test", "volumeHandle": name}}
            self.kubernetes.call("POST", VOLUMES, {"metadata": {"name": name}, "spec": spec})
            folder.mkdir(parents=True)
            folder.chmod(0o777)
        elif claim["status"]["phase"] == "Bound" and claim["status"]["capacity"] != wanted:
            self.kubernetes.call("PATCH", f"{VOLUMES}/{name}", {"spec": {"capacity": wanted}})
            self.kubernetes.call("PATCH", f"{CLAIMS}/{claim['metadata']['name']}/status", {"status": {"capacity": wanted}})
