#!/usr/bin/env python3
"""A real Prometheus scrapes a node of `synod init --tls` with provisioning/prometheus.yaml, as README.md describes."""

import argparse
import json
import shutil
import socket
import subprocess
import urllib.request
from pathlib import Path
from tempfile import TemporaryDirectory

from rig.polling import Poller
from rig.ports import free_port
from rig.processes import running, start

DASHBOARDS = Path(__file__).resolve().parent.parent
QUERY = "/api/v1/query?query=synod_leader_known"


def copy_example(directory: Path, admin_port: int) -> Path:
    """Changes only addresses: the first target becomes the node, and all others become unused loopback ports."""
    for part in ("provisioning", "rules"):
        shutil.copytree(DASHBOARDS / part, directory / part)
    shutil.copy(directory / "example/ca/ca.pem", directory / "provisioning")
    config = directory / "provisioning/prometheus.yaml"
    text = config.read_text().replace("10.1.0.1:7480", f"127.0.0.1:{admin_port}").replace("15s", "1s")
    for address in ("10.1.0.2:7480", "10.2.0.1:7480", "10.2.0.2:7480", "10.3.0.1:7480", "127.0.0.1:9093"):
        text = text.replace(address, f"127.0.0.1:{free_port()}")
    assert '"10.' not in text, "the example has an address that this test does not replace"
    config.write_text(text)
    return config


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--synod", required=True, type=Path)
    synod = str(parser.parse_args().synod.resolve())
    admin_port, web = free_port(), f"127.0.0.1:{free_port()}"

    def scraped() -> list[dict[str, dict[str, str]]]:
        with urllib.request.urlopen(f"http://{web}{QUERY}", timeout=10) as response:
            return json.load(response)["data"]["result"]

    with TemporaryDirectory() as name:
        directory = Path(name)
        init = [synod, "init", "example", "--tls", "--node", "127.0.0.1,us-east-1"]
        subprocess.run(init, cwd=directory, check=True, stdout=subprocess.DEVNULL)
        node = [
            synod, "start", "--settings=example/n1/synod.toml", "--bootstrap", "--set=storage.reserve_bytes=16MiB",
            f"--set=listen.http=127.0.0.1:{admin_port}", f"--set=listen.clients=127.0.0.1:{free_port()}",
            f"--set=listen.peers=127.0.0.1:{free_port(socket.SOCK_DGRAM)}",
        ]
        config = copy_example(directory, admin_port)
        prometheus = ["prometheus", f"--config.file={config}", f"--web.listen-address={web}"]
        log = directory / "log"
        with running(start(node, log)), running(start([*prometheus, "--storage.tsdb.path=data"], log)):
            poll = Poller(120, retried=(OSError,), failure=lambda text: TimeoutError(f"{text}\n{log.read_text()}"))
            labels = poll("Prometheus has the node's metrics", scraped)[0]["metric"]

    found = [labels[label] for label in ("job", "cluster", "region", "node")]
    assert found == ["synod", "example", "us-east-1", "n1"], labels
    print("example: Prometheus scrapes a node with TLS")


if __name__ == "__main__":
    main()
