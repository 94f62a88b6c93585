"""Runs the chart's `one-cluster` on this machine, with its Job for certificates, its backup, and a bootstrap deadline."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from certifier import read_secrets, run_job
from helm import template
from manifests import Region
from pod import Pod, addresses_of, readable_by_all, wait_for
from rig.apiserver import standalone


def from_now(ahead: timedelta) -> str:
    return f"{datetime.now(UTC) + ahead:%FT%TZ}"


def etcdctl(pod: Pod, *arguments: str) -> str:
    """Returns the output, which is empty after a failure."""
    line = ["etcdctl", "--endpoints", pod.endpoint, "--command-timeout=5s", "--dial-timeout=1s", *arguments]
    done = subprocess.run(line, capture_output=True, text=True, check=False, env=os.environ | {"ETCDCTL_API": "3"})
    return done.stdout if done.returncode == 0 else ""


def run_commands(pod: Pod, directory: Path) -> Iterator[str]:
    """Commands in a pod need no client certificate. The last one is that of the CronJob for `default` alone."""
    environment = {name: pod.inside(value.replace("127.0.0.1", pod.address)) for name, value in pod.environment.items()}
    default = f"snapshot save --out={directory} --keep=2 --keyspace=default"
    for command in ("keyspace list", "move-leader", f"snapshot save {directory}/now", default):
        line = [pod.synod, *command.split()]
        done = subprocess.run(line, env=environment, capture_output=True, text=True, check=False, timeout=120)
        if done.returncode != 0:
            yield f"in a pod, `synod {command}` fails: {done.stderr}"
    if len(list(directory.glob("*.snap"))) != 1:
        yield "the backup of `default` is not directly in its directory"


def back_up(region: Region, pods: list[Pod], directory: Path) -> Iterator[str]:
    """The CronJob saves every keyspace, although the first node that it asks has stopped."""
    first = pods[0]
    token = first.inside(first.environment["SYNOD_ADMIN_TOKEN_FILE"])
    operator = ["--token-file", token, "--endpoints", f"{first.address}:{first.port('http')}"]
    subprocess.run([first.synod, "keyspace", "create", "shop", "--home", region.name, *operator], stdout=subprocess.DEVNULL, check=True)
    first.terminate()
    if first.wait() != 0 or first.drained != 0:
        yield f"with the admin token, {first.name} is not drained: {first.last_words()}"
    directory.mkdir()
    words = {"/backups": str(directory)} | {f"synod-{pod.index}.synod-peers.synod.svc": pod.address for pod in pods}
    spec = region.one("CronJob", "synod-backup")["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    for container in spec["initContainers"] + spec["containers"]:
        line = [first.synod, *map(first.below, container["args"])]
        for word, meaning in words.items():
            line = [argument.replace(word, meaning) for argument in line]
        # Every optional Secret exists.
        environment = {entry["name"]: "backup:secret" for entry in container.get("env", [])}
        done = subprocess.run(line, env=environment, capture_output=True, text=True, check=False, timeout=120)
        if done.returncode != 0:
            yield f"{container['name']} of the CronJob fails: {done.stderr}"
    if (saved := sorted(path.parent.name for path in directory.glob("*/*.snap"))) != ["default", "shop"]:
        yield f"the CronJob has saved {saved}"


def trial(region: Region, pods: list[Pod], directory: Path) -> Iterator[str]:
    for pod in pods:
        pod.start()
    wait_for("a write to the new cluster", lambda: etcdctl(pods[0], "put", "founded", "yes"))
    last = pods[-1]
    wait_for(f"{last.name} has the write", lambda: etcdctl(last, "get", "founded"))
    yield from run_commands(pods[0], directory)
    mark = region.one("ConfigMap", "synod-founding")["data"]
    passed, distant = from_now(timedelta(seconds=-1)), from_now(timedelta(days=2))

    for end in (mark["bootstrap"], passed):
        mark["bootstrap"] = end
        kill(last)
        last.start()
        wait_for(f"{last.name} starts with its data and the time {end}", lambda: etcdctl(last, "get", "founded"))

    yield from back_up(region, pods, directory / "backups")

    kill(last)
    last.lose_disk()
    mark["bootstrap"] = distant
    last.start()
    if last.wait() != 2 or "name an earlier one" not in last.last_words():
        yield f"on an empty disk, with the time {distant}, {last.name} says: {last.last_words()}"

    # The node does not bootstrap again, and is admitted as soon as the others have a quorum.
    mark["bootstrap"] = passed
    last.start()
    wait_for(f"{last.name} waits for admission", lambda: "not admitted yet" in last.last_words())
    pods[0].start()
    wait_for(f"{last.name} has the write again", lambda: etcdctl(last, "get", "founded"))
    if [member["incarnation"] for member in last.status()["members"]] != [1, 1, 2]:
        yield f"with a new disk, {last.name} knows the members {last.status()['members']}"


def kill(pod: Pod) -> None:
    if pod.process:
        pod.process.kill()
        pod.wait()


def faults(synod: str) -> Iterator[str]:
    values = {"cluster": "orders", "bootstrapUntil": from_now(timedelta(minutes=15)), "settings": {"log": {"level": "warn"}}, "backup": {"enabled": True}}
    if not shutil.which("kube-apiserver"):
        print("LEFT OUT: there is no kube-apiserver in the path", file=sys.stderr)
        return
    at, names = addresses_of([Region("one-cluster", "local", template(values))], 64 + os.getpid() % 128)
    objects = template(values | {"tls": {"extraNames": list(at.values())}}, "--no-hooks")
    region = Region("one-cluster", "local", objects)
    with standalone(Path(synod)) as kubernetes:
        run_job(kubernetes, objects, synod)
        secrets = read_secrets(kubernetes)
    with TemporaryDirectory() as name, patch.dict(os.environ):
        directory = Path(name)
        directory.chmod(0o755)
        synod = readable_by_all(synod, directory)
        for variable, file in {"CACERT": "ca.crt", "CERT": "tls.crt", "KEY": "tls.key"}.items():
            (directory / file).write_text(secrets["synod-client-root"][file])
            os.environ[f"ETCDCTL_{variable}"] = str(directory / file)
        pods = [Pod(region, index, at[region.name, index], directory, synod) for index in range(region.replicas)]
        try:
            for pod in pods:
                pod.root.mkdir(0o755)
                pod.prepare(secrets, names)
            yield from trial(region, pods, directory)
        except TimeoutError as error:
            yield f"{error}: {[pod.last_words() for pod in pods]}"
        finally:
            for pod in pods:
                kill(pod)
