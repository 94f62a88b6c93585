"""Runs the chart's `one-cluster` on this machine, from its Job for certificates to a founding that ends by itself."""

import json
import os
import subprocess
from base64 import b64decode
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory

from helm import cluster, template
from load import etcdctl, get_prefix
from manifests import Region
from pod import Pod, addresses_of, readable_by_all, wait_for


def from_now(ahead: timedelta) -> str:
    return f"{datetime.now(UTC) + ahead:%FT%TZ}"


def certify(region: Region, synod: str, folder: Path) -> dict[str, dict[str, str]]:
    """Runs the containers of the Job, one after the other; the Secrets that its kubectl would create."""
    (job,) = region.all("Job")
    spec, secrets = job["spec"]["template"]["spec"], {}
    with cluster() as environment:
        for container in spec["initContainers"] + spec["containers"]:
            arguments = [argument.replace("/certs", str(folder / "certs")) for argument in container["args"]]
            if container["image"] == region.container["image"]:
                subprocess.run([synod, *arguments], stdout=subprocess.DEVNULL, check=True)
                continue
            secret = json.loads(subprocess.check_output(["kubectl", *arguments, "--dry-run=client", "--output=json"], env=environment))
            secrets[secret["metadata"]["name"]] = {name: b64decode(text).decode() for name, text in secret["data"].items()}
    return secrets


def trial(region: Region, pods: list[Pod]) -> Iterator[str]:
    for pod in pods:
        pod.start()
    wait_for("a write to the new cluster", lambda: etcdctl([pods[0].endpoint], "put", "founded", "yes")[0])
    last = pods[-1]
    wait_for(f"{last.name} has the write", lambda: get_prefix([last.endpoint], "founded"))
    mark = region.one("ConfigMap", "synod-founding")["data"]
    passed, distant = from_now(timedelta(seconds=-1)), from_now(timedelta(days=2))

    for end in (mark["bootstrap"], passed):
        mark["bootstrap"] = end
        kill(last)
        last.start()
        wait_for(f"{last.name} starts with its data and the time {end}", lambda: get_prefix([last.endpoint], "founded"))

    kill(last)
    last.lose_disk()
    for end, code, words in ((passed, 1, "synod member replace"), (distant, 2, "name an earlier one")):
        mark["bootstrap"] = end
        last.start()
        if last.wait() != code or words not in last.last_words():
            yield f"on an empty disk, with the time {end}, {last.name} says: {last.last_words()}"


def kill(pod: Pod) -> None:
    if pod.process:
        pod.process.kill()
        pod.wait()


def faults(synod: str) -> Iterator[str]:
    values = {"cluster": "orders", "founding": from_now(timedelta(minutes=15)), "settings": {"log": {"level": "warn"}}}
    region = Region("one-cluster", "local", template(values))
    with TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        synod = readable_by_all(synod, folder)
        secrets = certify(region, synod, folder)
        at, names = addresses_of([region], 64 + os.getpid() % 128)
        pods = [Pod(region, index, at[region.name, index], folder, synod) for index in range(region.replicas)]
        try:
            for pod in pods:
                pod.root.mkdir(0o755)
                pod.prepare(secrets, names)
            yield from trial(region, pods)
        except TimeoutError as error:
            yield f"{error}: {[pod.last_words() for pod in pods]}"
        finally:
            for pod in pods:
                kill(pod)
