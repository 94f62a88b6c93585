#!/usr/bin/env python3
"""Has a real API server judge both charts, the manifests and the operator's resources. It keeps its objects in Synod.

    dry_run.py --synod PATH
"""

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from kubernetes import Kubernetes, Object, Refused, Store, wait_for

DEPLOY = Path(__file__).resolve().parents[2]
RESOURCES = "/apis/synod.dev/v1alpha1/namespaces/synod"
OPERATOR = "system:serviceaccount:synod:synod-operator"

NODES = [{"name": "local", "nodes": 3}]
CLUSTER: Object = {"regions": NODES, "storage": "1Ti", "image": f"registry.acme.test:5000/synod@sha256:{'0' * 64}"}
KEYSPACE: Object = {"cluster": "synod/main", "home": "local"}
# Changes of good resources, and words of the refusal.
REFUSALS: list[tuple[str, Object, str]] = [
    ("synodclusters", {"storage": "999Gi"}, "disks can only grow"),
    ("synodclusters", {"storage": "big"}, "should match"),
    ("synodclusters", {"image": "registry.acme.test:5000/synod"}, "a version or a digest"),
    ("synodclusters", {"image": "synod:latest"}, "a version or a digest"),
    ("synodclusters", {"regions": []}, "at least 1"),
    ("synodclusters", {"regions": NODES * 2}, "each region once"),
    ("synodclusters", {"regions": [{"name": "local", "nodes": 0}]}, "greater than or equal to 1"),
    ("synodclusters", {"regions": [*NODES, {"name": "far", "nodes": 62}]}, "at most 64 nodes"),
    ("synodclusters", {"quorums": {"acceptRisks": ["all"]}}, "one-region"),
    ("synodkeyspaces", {"cluster": "synod/other"}, "stays in its cluster"),
    ("synodkeyspaces", {"home": None}, "Required"),
    ("synodkeyspaces", {"whenDeleted": "Purge"}, "Keep"),
]
# Verb, group, resource and namespace, and whether the operator may.
RIGHTS = [
    ("delete", "", "pods", "synod", True),
    ("delete", "", "pods", "default", False),
    ("delete", "", "persistentvolumeclaims", "synod", False),
    ("delete", "apps", "statefulsets", "synod", False),
    ("create", "", "configmaps", "synod", False),
    ("get", "", "secrets", "synod", False),
]


def complaints(kubernetes: Kubernetes, line: str) -> Iterator[str]:
    """What a command line says if it fails or warns, as about a pod that a namespace with the standard `restricted` would refuse."""
    environment = {"PATH": os.environ["PATH"], "HOME": str(kubernetes.folder), "KUBECONFIG": str(kubernetes.kubeconfig)}
    done = subprocess.run(["bash", "-o", "pipefail", "-c", line], cwd=DEPLOY, env=environment, capture_output=True, text=True)
    if done.returncode != 0 or "Warning" in done.stderr:
        yield f"{line}: {done.stderr.strip()}"


def refusal(kubernetes: Kubernetes, method: str, path: str, body: Object) -> str:
    try:
        kubernetes.call(method, path, body)
    except Refused as error:
        return str(error)
    return ""


def resource(kind: str, name: str, spec: Object) -> Object:
    return {"apiVersion": "synod.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def objects_are_accepted(kubernetes: Kubernetes) -> Iterator[str]:
    dry_run = "kubectl apply --server-side --dry-run=server --validate=strict -f"
    store = "helm -n synod template synod chart --set operator=true,backup.schedule=@daily,storage.preset=aws"
    yield from complaints(kubernetes, "kubectl apply --server-side -f base/namespace.yaml")
    yield from complaints(kubernetes, f"{{ {store}; cat operator/manifests.yaml; }} | {dry_run} -")
    yield from complaints(kubernetes, f"{dry_run} rendered/one-cluster/local.yaml -f rendered/grid-3x3/eu-west-1.yaml")
    if not list(complaints(kubernetes, f"sed s/Recreate/Sometimes/ operator/manifests.yaml | {dry_run} -")):
        yield "a Deployment with a strategy that does not exist is accepted"
    yield from complaints(kubernetes, "helm -n synod install synod-operator operator/chart")


def resources_are_checked(kubernetes: Kubernetes) -> Iterator[str]:
    for kind, spec in (("SynodCluster", CLUSTER), ("SynodKeyspace", KEYSPACE)):
        path = f"{RESOURCES}/{kind.lower()}s"
        wait_for(f"the kind {kind}", partial(kubernetes.find, path))
        kubernetes.call("POST", path, resource(kind, "main", spec))
    for plural, change, words in REFUSALS:
        if words not in (said := refusal(kubernetes, "PATCH", f"{RESOURCES}/{plural}/main", {"spec": change})):
            yield f"{plural} with {json.dumps(change)}: {said or 'accepted'}"
    for name in ("default", "with.dot"):
        if "name of a keyspace" not in refusal(kubernetes, "POST", f"{RESOURCES}/synodkeyspaces", resource("SynodKeyspace", name, KEYSPACE)):
            yield f"a keyspace may be named {name}"


def rights_are_few(kubernetes: Kubernetes) -> Iterator[str]:
    for verb, group, plural, namespace, wanted in RIGHTS:
        about = {"verb": verb, "group": group, "resource": plural, "namespace": namespace, "name": "synod"}
        question = {"user": OPERATOR, "resourceAttributes": about}
        if kubernetes.call("POST", "/apis/authorization.k8s.io/v1/subjectaccessreviews", {"spec": question})["status"]["allowed"] != wanted:
            yield f"the operator may {'not ' * wanted}{verb} {plural} in {namespace}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=lambda path: Path(path).resolve())
    synod = parser.parse_args().synod
    with TemporaryDirectory(prefix="synod-dry-run-") as folder:
        store = Store(Path(folder, "store"), synod)
        processes = [store.process]
        try:
            kubernetes = Kubernetes(Path(folder, "kubernetes"), store)
            processes += kubernetes.processes
            kubernetes.wait()
            version = kubernetes.call("GET", "/version")["gitVersion"]
            faults = list(objects_are_accepted(kubernetes)) or [*resources_are_checked(kubernetes), *rights_are_few(kubernetes)]
        finally:
            for process in processes:
                process.kill()
                process.wait()
    for fault in faults:
        print(fault, file=sys.stderr)
    print(f"API server {version}: charts and manifests, {len(REFUSALS)} bad resources, the operator's rights: {len(faults)} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
