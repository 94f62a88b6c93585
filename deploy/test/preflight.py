#!/usr/bin/env python3
"""Runs the command of the chart's preflight Job, with its variables and volumes, against real nodes on this machine.

With a kube-apiserver in the path, it also checks what Helm and kubectl do with the Job.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from base64 import b64decode
from pathlib import Path

import yaml

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "policy"))

from helm import CHART, helm, parse
from manifests import Region
from pod import Pod, addresses_of, readable_by_all, wait_for
from rig.apiserver import standalone
from rig.repository import released_deploy


class JobPod(Pod):
    """The Job's pod. It sees its own hooks, and the other ConfigMaps as they are installed."""

    def __init__(self, objects, installed, folder, synod):
        hooks = [item for item in objects if "preflight" in item["metadata"]["name"]]
        (job,) = [item for item in hooks if item["kind"] == "Job"]
        as_set = job | {"kind": "StatefulSet", "metadata": {"name": "synod"}}
        self.region = Region("", "job", [as_set, *hooks, *(item for item in installed if item["kind"] == "ConfigMap")])
        self.root, self.address, self.synod, self.user = Path(tempfile.mkdtemp(dir=folder)), "0.0.0.0", synod, None
        self.environment = self.region.environment(0)

    def content(self, volume, secrets, addresses):
        if volume["name"] != "installed":
            return super().content(volume, secrets, addresses)
        sources = [{"configMap": source["configMap"]} for source in volume["projected"]["sources"]]
        return {key: text for source in sources for key, text in Pod.content(self, source, {}, addresses).items()}

    def run(self, running):
        arguments = [self.below(item) for item in self.region.container["args"] if not item.startswith("--running=")]
        # No API server projects its CA here.
        arguments = [item for item in arguments if "kube-root-ca.crt" not in item]
        arguments += ["--wait=0", *(f"--running={address}" for address in running)]
        environment = {name: self.inside(value) for name, value in self.environment.items()}
        return subprocess.run([self.synod, *arguments], env=environment, capture_output=True, text=True, check=False)


def secrets_of(objects):
    secrets = {item["metadata"]["name"]: item["data"] for item in objects if item["kind"] == "Secret"}
    return {name: {key: b64decode(text).decode() for key, text in data.items()} for name, data in secrets.items()}


def check(synod, folder, pods):
    init = "init shop --kubernetes --image synod:1 --network mcs --region eu=3 --region us=1"
    subprocess.run([synod, *init.split()], cwd=folder, check=True, stdout=subprocess.DEVNULL)

    def render(region="eu", hooks="--no-hooks=false", chart=CHART, **changes):
        files = [yaml.safe_load((folder / f"shop/{region}/{name}.yaml").read_text()) for name in ("values", "secrets")]
        values = json.dumps(files[0] | files[1] | changes)
        return parse(helm("template", "synod", str(chart), "-nsynod", "-f-", hooks, given=values))

    # The nodes run with the objects of the last release's chart, which lacks adminToken.hashOnly.
    released, token = released_deploy(folder) / "chart", {"value": (folder / "shop/admin.token").read_text()}
    regions = [Region("", name, render(name, "--no-hooks", released, adminToken=token)) for name in ("eu", "us")]
    addresses, names = addresses_of(regions, 77)
    live, stored = regions[0].objects, secrets_of(regions[0].objects)

    def expect(code, text, objects, secrets=stored, installed=live):
        job = JobPod(objects, installed, folder, synod)
        job.prepare(secrets, names)
        done = job.run([f"{pod.address}:7480" for pod in pods[:3] if pod.process] or ["nowhere"])
        assert done.returncode == code and text in done.stdout + done.stderr, (text, done)

    same, smaller = render(), render(removedNodes=[3])
    expect(0, "may proceed", same, secrets={}, installed=[])
    expect(0, "only the settings are checked", smaller)
    for region in regions:
        for index in range(region.replicas):
            pods.append(Pod(region, index, addresses[region.name, index], folder, synod))
            pods[-1].prepare(secrets_of(region.objects), names)
            pods[-1].start(founding=True)
    wait_for("all nodes are ready", lambda: all(pod.probe("readiness") for pod in pods))
    wait_for("eu is connected to us", lambda: all(member["connected"] for member in pods[0].status()["members"]))

    expect(0, "may proceed", same)
    expect(1, "the Secret synod-tls is missing", same, secrets=stored | {"synod-tls": {}})
    expect(1, "eu-0, eu-1, eu-2 cannot start", render(settings={"client_tls": {"trusted_ca_file": "/nowhere.pem"}}))
    expect(1, "eu-3 cannot start: its certificate", render(addedNodes=[5], certificateFiles={}, certificates="secret"))
    expect(1, "synod member remove eu-2", smaller)
    expect(1, "synod member remove eu-2", render(removedNodes=[3], tls={"enabled": False}, settings={}))
    expect(0, "may proceed", render(peerRanges=["127.77.2.0/24"]))
    expect(1, "us-0 at 127.77.2.1 would be cut off", render(peerRanges=["127.77.1.0/24"]))
    expect(1, "runs here, but the pods would be us-N", render("us"), secrets=secrets_of(regions[1].objects))
    appended = [{"name": name, "nodes": nodes} for name, nodes in (("eu", 3), ("us", 1), ("ap", 1))]
    expect(1, "among them ap-0", render(regions=appended, quorumSystem="majority"))
    record = {"region": "eu", "compatibilityVersion": "0.7"}
    earlier = [{"kind": "ConfigMap", "metadata": {"name": "synod-region"}, "data": record}]
    for skipped in render(compatibilityVersion=""), render(tls={"enabled": True}):
        expect(1, "the defaults of", skipped, installed=earlier)
        expect(0, "may proceed", skipped)
    expect(0, "may proceed", render(tls={"enabled": True, "requireClientCertificates": True}), installed=earlier)
    renumbered = JobPod(same, live, folder, synod)
    renumbered.prepare(stored, names)
    renumbered.environment["SYNOD_PREFLIGHT_NODES"] = "1,2,7"
    assert "eu-2 would be node 7" in renumbered.run([f"{pods[0].address}:7480"]).stderr
    issuing = render(tls={"issuerRef": {"kind": "Issuer", "name": "own"}})
    expect(0, "may proceed", issuing, secrets=stored | {"synod-tls": {}})

    environment = {name: pods[0].inside(value) for name, value in pods[0].environment.items()}
    admin = [f"--endpoints={pods[0].address}:7480", "--insecure-skip-tls-verify"]
    subprocess.run([synod, "member", "remove", "eu-2", *admin], env=environment, check=True, capture_output=True)
    expect(0, "may proceed", smaller)
    pods[2].terminate(drained=False)
    pods[2].wait()
    expect(1, "synod member allow 3", same)
    subprocess.run([synod, "member", "allow", "3", *admin], env=environment, check=True, capture_output=True)
    wait_for("the nodes admit node 3", lambda: not any(pod.status()["admitted_since"] for pod in pods[:2]))
    expect(0, "may proceed", same)


def check_hook(kubernetes):
    # The call rewrites the kubeconfig, which a running Helm reads again and again.
    environment = kubernetes.kubectl_environment()

    def start(line, **options):
        command = [*line.split(), "--namespace=synod"]
        return subprocess.Popen(command, env=environment, text=True, stdout=subprocess.PIPE, **options)

    def run(line, given=""):
        process = start(line, stdin=subprocess.PIPE)
        output = process.communicate(given)[0]
        assert process.returncode == 0, line
        return output

    def jobs():
        return json.loads(run("kubectl get jobs -o json -l app.kubernetes.io/name=synod-preflight"))["items"]

    run(f"helm install synod {CHART} --create-namespace --set image=synod:1")
    run("kubectl label namespace synod pod-security.kubernetes.io/enforce=restricted")
    run(f"helm upgrade synod {CHART} --set image=synod:2")
    run('kubectl patch statefulset synod --subresource=status --patch={"status":{"replicas":3}}')
    for line in f"helm upgrade synod {CHART} --set image=synod:typo", "helm rollback synod 1":
        change = start(line, stderr=subprocess.PIPE)
        wait_for("Helm runs the hook", lambda change=change: jobs() or change.poll() is not None)
        assert change.returncode is None, change.communicate()
        (job,) = jobs()
        pod = job["spec"]["template"] | {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "trial"}}
        run("kubectl create --dry-run=server -f -", json.dumps(pod))
        conditions = [{"type": name, "status": "True"} for name in ("FailureTarget", "Failed")]
        status = json.dumps({"status": {"startTime": "2026-01-01T00:00:00Z", "conditions": conditions}})
        run(f"kubectl patch job {job['metadata']['name']} --subresource=status --patch-file=/dev/stdin", status)
        assert job["metadata"]["name"] in change.communicate()[1] and change.returncode == 1
        assert "synod:2" in run("kubectl get statefulset synod -o json")
        run(f"kubectl delete job {job['metadata']['name']}")
    run("helm rollback synod 2 --no-hooks")
    assert "pending" not in run("helm status synod")

    for tag in 2, 2, 3:
        objects = run(f"helm template synod {CHART} --show-only=templates/preflight.yaml --set image=synod:{tag}")
        run("kubectl apply -f -", objects)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--synod", required=True)
    binary = Path(parser.parse_args().synod).resolve()
    if shutil.which("kube-apiserver"):
        with standalone(binary) as server:
            check_hook(server)
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        started = []
        try:
            check(readable_by_all(binary, Path(directory)), Path(directory), started)
        finally:
            for node in started:
                node.terminate(drained=False)
                node.wait()
    print("the preflight Job accepts and rejects the right changes")
