"""A real S3 server on loopback: SeaweedFS with the bucket `backups`."""

import contextlib
import json
import os
import shutil
import socket
import subprocess
import tempfile
import time
import urllib.request
from types import TracebackType
from typing import Self

from rig.cluster import START_SECONDS, Failed, free_port

SERVICES = ["master", "volume", "filer", "s3"]
# With static credentials and an endpoint, no client looks for a cloud's metadata service.
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "trial-access-key", "AWS_SECRET_ACCESS_KEY": "trial-secret-key"}


class SeaweedFS:
    """The server and its directory; leaving the `with` block stops and removes them."""

    def __init__(self, weed: str, parent: str) -> None:
        self.weed = weed
        self.directory = tempfile.mkdtemp(prefix="seaweedfs-", dir=os.path.abspath(parent))
        self.ports = {f"{service}.port{kind}": free_port() for service in SERVICES for kind in ("", ".grpc")}
        self.endpoint = f"http://127.0.0.1:{self.ports['s3.port']}"
        self.process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        keys = {"accessKey": CREDENTIALS["AWS_ACCESS_KEY_ID"], "secretKey": CREDENTIALS["AWS_SECRET_ACCESS_KEY"]}
        with open(os.path.join(self.directory, "s3.json"), "w") as config:
            json.dump({"identities": [{"name": "synod", "credentials": [keys], "actions": ["Read", "Write", "List"]}]}, config)
        try:
            self.start()
            self.request("POST", "")
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.stop()
        shutil.rmtree(self.directory, ignore_errors=True)

    def start(self) -> None:
        command = [
            self.weed, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
            "-master.peers=none", "-master.volumeSizeLimitMB=1024", "-volume.max=32", "-volume.preStopSeconds=0",
            "-filer", "-filer.localSocket=filer.sock", "-s3", "-s3.localSocket=s3.sock", "-s3.config=s3.json", "-s3.port.iceberg=0",
            *(f"-{option}={port}" for option, port in self.ports.items()),
        ]
        with open(os.path.join(self.directory, "log"), "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory)
        deadline = time.monotonic() + START_SECONDS
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.ports["s3.port"])):
                return
            time.sleep(0.2)
        with open(os.path.join(self.directory, "log"), errors="replace") as text:
            raise Failed("SeaweedFS did not start\n" + "".join(text.readlines()[-10:]))

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        for service in SERVICES:
            with contextlib.suppress(FileNotFoundError):
                os.remove(f"/tmp/seaweedfs-{service}-grpc-{self.ports[f'{service}.port.grpc']}.sock")

    def request(self, method: str, path: str) -> bytes:
        """Sends a request for a path in the bucket to the filer, which needs no signature."""
        url = f"http://127.0.0.1:{self.ports['filer.port']}/buckets/backups/{path}"
        with urllib.request.urlopen(urllib.request.Request(url, method=method, headers={"Accept": "application/json"}), timeout=60) as answer:
            body: bytes = answer.read()
            return body

    def names(self, directory: str) -> list[str]:
        """The sorted names in a small directory of the bucket."""
        entries = json.loads(self.request("GET", f"{directory}/"))["Entries"] or []
        return sorted(os.path.basename(entry["FullPath"]) for entry in entries)
