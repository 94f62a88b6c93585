"""What a kubelet does with one pod: its volumes, variables, probe and hook are those of the pod's spec; its image is a few programs."""

import os
import re
import socket
import subprocess
import time
import urllib.request
from base64 import b64decode
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import sandbox
from kubernetes import Kubernetes, Object

PODS = "/api/v1/namespaces/synod/pods"
# Seconds after which volumes get their new content, and after which a container that has ended starts again.
REFRESH, BACK_OFF = 15, 3


@dataclass
class Image:
    """The programs in /usr/bin by their names; the first is the entry point."""

    programs: dict[str, Path]


class Missing(Exception):
    """The container cannot start without this."""


def now() -> str:
    return f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"


class Container:
    def __init__(self, kubernetes: Kubernetes, pod: Object, address: str, image: Image | None, hosts: str) -> None:
        self.kubernetes, self.pod, self.address, self.image = kubernetes, pod, address, image
        self.name: str = pod["metadata"]["name"]
        (self.spec,) = pod["spec"]["containers"]
        self.root = kubernetes.folder / "pods" / f"{self.name}-{pod['metadata']['uid'][:8]}"
        self.user = "{runAsUser}:{runAsGroup}".format(**pod["spec"]["securityContext"])
        self.process: subprocess.Popen[bytes] | None = None
        self.hook: subprocess.Popen[bytes] | None = None
        self.environment: dict[str, str] = {}
        self.disks: dict[str, Path] = {}
        self.told: tuple[bool, bool] | None = None
        self.starts, self.next_start, self.next_refresh, self.ready, self.signalled = 0, 0.0, 0.0, False, False
        self.write("/etc", {"hosts": hosts, "nsswitch.conf": "hosts: files\n"})
        (self.root / "usr/bin").mkdir(parents=True)
        for name, program in image.programs.items() if image else ():
            os.link(program, self.root / "usr/bin" / name)

    def keep_running(self) -> None:
        if self.process and self.process.poll() is not None:
            self.process, self.next_start = None, time.monotonic() + BACK_OFF
        try:
            if not self.process and self.image and time.monotonic() >= self.next_start:
                self.mount()
                self.environment = self.variables()
                self.process = self.run([f"/usr/bin/{next(iter(self.image.programs))}", *self.spec.get("args", [])])
                self.starts += 1
            elif self.process and time.monotonic() >= self.next_refresh:
                self.mount()
        except Missing:
            self.next_start = self.next_refresh = time.monotonic() + 1
        self.report()

    def has_stopped(self) -> bool:
        """Goes on with stopping: first the hook, then SIGTERM."""
        if not self.process or self.process.poll() is not None:
            self.kill()
            return True
        command = self.spec.get("lifecycle", {}).get("preStop", {}).get("exec", {}).get("command")
        if command and not self.hook:
            self.hook = self.run(command)
        elif not self.signalled and (not self.hook or self.hook.poll() is not None):
            self.process.terminate()
            self.signalled = True
        self.report()
        return False

    def kill(self) -> None:
        for process in filter(None, (self.process, self.hook)):
            process.kill()
            process.wait()
        self.ready = False

    def run(self, words: list[str]) -> subprocess.Popen[bytes]:
        return sandbox.run(self.root, self.disks, self.address, self.user, self.environment, words)

    def report(self) -> None:
        runs = self.process is not None
        self.ready = runs and self.probe()
        if self.told == (runs, self.ready):
            return
        state = {"running": {"startedAt": now()}} if runs else {"waiting": {"reason": "CrashLoopBackOff" if self.image else "ErrImagePull"}}
        container = {"name": self.spec["name"], "image": self.spec["image"], "imageID": "", "restartCount": max(self.starts - 1, 0)}
        self.kubernetes.call("PATCH", f"{PODS}/{self.name}/status", {"metadata": {"uid": self.pod["metadata"]["uid"]}, "status": {
            "phase": "Running" if self.starts else "Pending",
            "podIP": self.address,
            "podIPs": [{"ip": self.address}],
            "conditions": [{"type": "Ready", "status": str(self.ready), "lastTransitionTime": now()}],
            "containerStatuses": [container | {"ready": self.ready, "state": state}],
        }})
        self.told = (runs, self.ready)

    def probe(self) -> bool:
        probe = self.spec["readinessProbe"]
        target = probe.get("httpGet") or probe["tcpSocket"]
        port = next(port["containerPort"] for port in self.spec["ports"] if port["name"] == target["port"])
        try:
            if "path" in target:
                urllib.request.urlopen(f"http://{self.address}:{port}{target['path']}", timeout=probe["timeoutSeconds"]).close()
            else:
                socket.create_connection((self.address, port), probe["timeoutSeconds"]).close()
        except OSError:
            return False
        return True

    def variables(self) -> dict[str, str]:
        values = {"KUBERNETES_SERVICE_HOST": self.kubernetes.host, "KUBERNETES_SERVICE_PORT": str(self.kubernetes.port)}
        for variable in self.spec.get("env", []):
            name, source = variable["name"], variable.get("valueFrom", {})
            if reference := source.get("configMapKeyRef"):
                if (value := self.data("configmaps", reference).get(reference["key"])) is not None:
                    values[name] = value
            elif source:
                values[name] = self.field(source["fieldRef"])
            else:
                values[name] = re.sub(r"\$\((\w+)\)", lambda found: values.get(found[1], found[0]), variable.get("value", ""))
        return values

    def field(self, reference: Object) -> str:
        found = self.pod
        for step in re.findall(r"(?<=\[')[^']+|\w+", reference["fieldPath"]):
            found = found[step]
        return str(found)

    def data(self, plural: str, reference: Object) -> dict[str, str]:
        """The content of a ConfigMap or a Secret, under the names that the reference gives its items."""
        name = reference.get("name") or reference["secretName"]
        found = self.kubernetes.find(f"/api/v1/namespaces/synod/{plural}/{name}")
        if not found and not reference.get("optional"):
            raise Missing(name)
        data = {key: b64decode(text).decode() if plural == "secrets" else text for key, text in (found or {}).get("data", {}).items()}
        return {item["path"]: data[item["key"]] for item in reference["items"]} if "items" in reference else data

    def files(self, source: Object) -> dict[str, str]:
        match source:
            case {"configMap": reference}:
                return self.data("configmaps", reference)
            case {"secret": reference}:
                return self.data("secrets", reference)
            case {"projected": {"sources": sources}}:
                return {name: text for inner in sources for name, text in self.files(inner).items()}
            case {"downwardAPI": {"items": items}}:
                return {item["path"]: self.field(item["fieldRef"]) for item in items}
            case {"serviceAccountToken": {"path": path}}:
                account = f"/api/v1/namespaces/synod/serviceaccounts/{self.pod['spec']['serviceAccountName']}"
                return {path: self.kubernetes.call("POST", f"{account}/token", {"spec": {}})["status"]["token"]}
            case {"emptyDir": _}:
                return {}
        raise NotImplementedError(source)

    def mount(self) -> None:
        volumes = {volume["name"]: volume for volume in self.pod["spec"]["volumes"]}
        for mount in self.spec["volumeMounts"]:
            volume, path = volumes[mount["name"]], mount["mountPath"]
            if reference := volume.get("persistentVolumeClaim"):
                claim = self.kubernetes.find(f"/api/v1/namespaces/synod/persistentvolumeclaims/{reference['claimName']}")
                if not claim or claim["status"]["phase"] != "Bound":
                    raise Missing(reference["claimName"])
                self.disks[path] = self.kubernetes.folder / "volumes" / claim["spec"]["volumeName"]
                if not self.disks[path].exists():
                    raise Missing(path)
            else:
                self.write(path, self.files(volume))
                if "emptyDir" in volume:
                    (self.root / path.lstrip("/")).chmod(0o777)
        self.next_refresh = time.monotonic() + REFRESH

    def write(self, path: str, files: dict[str, str]) -> None:
        folder = self.root / path.lstrip("/")
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in files.items():
            if not (folder / name).exists() or (folder / name).read_text() != text:
                fresh = self.root / "fresh"
                fresh.write_text(text)
                os.chown(fresh, 0, self.pod["spec"]["securityContext"]["fsGroup"])
                fresh.chmod(0o440)
                fresh.rename(folder / name)
