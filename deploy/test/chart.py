#!/usr/bin/env python3
"""Checks the Helm chart: against the policy and the schemas, with bad values, and with real nodes.

    chart.py --synod PATH [--quick]

With --quick, it tries only the oldest and the newest Kubernetes, a third of the pairs of a network and a quorum system,
and the first samples for the settings.
"""

import argparse
import copy
import json
import re
import sys
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "policy"))

import bootstrap
import chart_access
import chart_bucket
import chart_layout
import chart_settings
import chart_step
import check
import manifests
import schemas
from bootstrap import from_now
from helm import CHART, Object, HelmError, helm, installed, template
from manifests import Region

IMAGE = "registry.acme.test/synod:1.2.3"
NAMES = {"cluster": "orders", "regions": ["eu-west-1", "us-central1", "us-east-1"], "image": IMAGE}
BACKUP = {"backup": {"schedule": "0 */6 * * *", "keep": 7, "size": "20Gi"}}
CONTINUOUS = {"continuousBackup": chart_bucket.BUCKET}
MONITORING = {"monitoring": {"enabled": True, "labels": {"release": "watch"}, "namespace": "watch"}}
RANGES = {"peerRanges": ["10.8.0.0/16", "10.9.0.0/16"]}

# Whole clusters that must satisfy every rule of the policy: a topology, and the values of all its regions.
CLUSTERS: list[tuple[str, Object]] = [
    ("one-cluster", {"bootstrapUntil": from_now(timedelta(minutes=15)), "zones": "node"}),
    ("one-cluster", NAMES | BACKUP | MONITORING | {"regions": ["no"], "certificates": "cert-manager", "storage": {"preset": "gcp"}}),
    ("one-cluster", BACKUP | CONTINUOUS | {"storage": {"preset": "local", "size": "1Ti"}, "resources": {"cpu": 2, "memory": "8Gi"}}),
    ("nested-3x3", NAMES | RANGES | {"backup": {"enabled": True, "keyspaces": "all"}}),
    ("nested-3x3", {"certificates": "secret", "storage": {"preset": "aws"}, "monitoring": {"enabled": False}}),
    ("grid-3x3", NAMES | RANGES | BACKUP | MONITORING | {"domain": "db.acme.test", "certificates": "cert-manager"}),
    ("four-node-2-2", NAMES | BACKUP | {"regions": ["dc1", "dc2"], "domain": "db.acme.test"}),
    ("five-node-2-2-1", NAMES | BACKUP | {"domain": "db.acme.test", "certificates": "cert-manager"}),
]

POD = "StatefulSet/synod spec template spec"
NODE = f"{POD} containers 0"
JOB = "CronJob/synod-backup spec jobTemplate spec template spec"
CLAIM = "StatefulSet/synod spec volumeClaimTemplates 0 spec"
RESTORE = "Job/synod-restore spec template spec"
SIDECAR = {"name": "sidecar", "image": "sidecar:1"}
PATCH = {"spec": {"template": {"spec": {"containers": [{"name": "synod", "imagePullPolicy": "Always"}, SIDECAR]}}}}

# Values, Helm options, and the expected content at paths in the objects. None means absent.
EFFECTS: list[tuple[Object, list[str], Object]] = [
    ({"settings": {"trace": {"otlp_endpoint": "http://otel.monitoring:4317/"}}}, [], {
        f"{NODE} env SYNOD_TRACE_OTLP_ENDPOINT value": "http://otel.monitoring:4317/",
        "NetworkPolicy/synod-tracing spec egress": [{"ports": [{"port": 4317, "protocol": "TCP"}]}],
    }),
    (BACKUP | MONITORING | {"image": IMAGE, "imagePullSecrets": ["pull"], "storage": {"preset": "aws"}}, ["--namespace=shop"], {
        f"{NODE} image": IMAGE, f"{JOB} imagePullSecrets": [{"name": "pull"}], f"{POD} imagePullSecrets": [{"name": "pull"}],
        "CronJob/synod-backup spec schedule": "0 */6 * * *", f"{JOB} initContainers 0 args 3": "--keep=7",
        f"{POD} priorityClassName": "synod-critical-shop", "PriorityClass/synod-critical-shop value": 1000000,
        f"{CLAIM} storageClassName": "synod-shop", "StorageClass/synod-shop provisioner": "ebs.csi.aws.com",
        "PersistentVolumeClaim/synod-backups spec storageClassName": "synod-shop",
        "PersistentVolumeClaim/synod-backups spec resources requests storage": "20Gi",
        "PersistentVolumeClaim/synod-backups metadata annotations helm.sh/resource-policy": "keep",
        "PrometheusRule/synod metadata labels release": "watch", "PodMonitor/synod metadata labels release": "watch",
        "NetworkPolicy/synod spec ingress 2 from 0 namespaceSelector matchLabels kubernetes.io/metadata.name": "watch",
    }),
    ({"ipv6": True, "keyspaces": {"orders": {"port": 2479}}}, [], {
        f"{NODE} env SYNOD_LISTEN_KEYSPACES value": "orders=[::]:2479",
        f"{NODE} env SYNOD_LISTEN_PEERS value": "[::]:7400", "Service/synod spec ports 1 port": 2479,
    }),
    ({"terminationGracePeriodSeconds": 60}, [], {
        f"{POD} terminationGracePeriodSeconds": 60, f"{NODE} lifecycle preStop exec command -1": "--wait=15s",
    }),
    ({"backup": {"enabled": True, "keyspaces": "default"}, "tls": {"requireClientCertificates": False}}, [], {
        f"{JOB} initContainers 0 args -1": "--endpoints=synod.synod.svc:2379", f"{JOB} volumes operators": None,
    }),
    ({"backup": {"enabled": True, "keyspaces": "default"}}, [], {
        f"{JOB} initContainers 0 args 5": "--keyspace=default", "NetworkPolicy/synod-backup kind": "NetworkPolicy",
        f"{JOB} volumes operators secret secretName": "synod-operators",
    }),
    ({"spread": "none", "storage": {"class": "fast", "size": "5Gi", "accessMode": "ReadWriteOnce"}, "resources": {"cpu": 0.5}}, [], {
        f"{POD} topologySpreadConstraints": None, f"{NODE} resources requests cpu": "0.5", "PodMonitor/synod": None,
        CLAIM: {"storageClassName": "fast", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "5Gi"}}},
    }),
    ({"spread": "machines", "nodeSelector": {"disk": "fast"}, "tolerations": [{"operator": "Exists"}], "certificates": "secret"},
     ["--api-versions=monitoring.coreos.com/v1/PodMonitor"], {
        f"{POD} topologySpreadConstraints 0 topologyKey": "kubernetes.io/hostname", f"{POD} topologySpreadConstraints 0 minDomains": 3,
        f"{POD} nodeSelector disk": "fast", f"{POD} tolerations 0 operator": "Exists",
        "PodMonitor/synod kind": "PodMonitor", "Job/synod-certifier spec template spec containers 0 args -1": "--create=token",
    }),
    ({"settings": {"storage": {"quota_bytes": 8000000000}, "reluctance": 3}, "patches": {"StatefulSet/synod": PATCH}}, [], {
        f"{NODE} env SYNOD_STORAGE_QUOTA_BYTES value": "8000000000",
        f"{NODE} env 3": {"name": "SYNOD_RELUCTANCE", "value": "3"},
        f"{NODE} imagePullPolicy": "Always", f"{NODE} args 0": "start", f"{POD} containers 1": SIDECAR,
    }),
    (RANGES | {"topology": "grid-3x3/ap-northeast-1", "addedNodes": [10], "certificates": "cert-manager"}, [], {
        "StatefulSet/synod spec replicas": 4, "Service/synod-3 spec selector statefulset.kubernetes.io/pod-name": "synod-3",
        "Certificate/synod-3 spec uris": ["spiffe://example/region/ap-northeast-1/node/10"],
        f"{POD} volumes 0 projected sources 4 secret items 1 path": "node-3.key",
        "NetworkPolicy/synod spec egress 0 to -1 ipBlock cidr": "10.9.0.0/16", "NetworkPolicy/synod spec egress 0 to 3": None,
    }),
    (BACKUP | {"restore": {"default": "default", "orders": "orders/a.snap", "done": ""}, "trafficDistribution": "PreferClose"}, [], {
        "CronJob/synod-backup spec suspend": True, "Service/synod spec trafficDistribution": "PreferClose",
        f"{RESTORE} initContainers 0 args 3": "--keyspace=default", f"{RESTORE} initContainers 1": None,
        f"{RESTORE} containers 0 args 2": "/backups/orders/a.snap",
    }),
    (BACKUP | {"restore": {"a": "a", "b": "b"}, "restoreFlags": {"b": ["--regions=eu,us", "--backup=none"]}}, [], {
        f"{RESTORE} initContainers 0 args 9": None, f"{RESTORE} containers 0 args 9": "--regions=eu,us",
    }),
    ({"topology": "nested-3x3/ap-northeast-1", "backup": {"keyspaces": "region"}}, [], {
        f"{JOB} initContainers 0 args 5": "--all-keyspaces",
        f"{JOB} initContainers 0 args 6": "--region=ap-northeast-1",
    }),
    (BACKUP | {"bootstrapFrom": ".", "restoreFlags": {"default": ["--skip=a"]}}, [], {
        "CronJob/synod-backup spec suspend": True, f"{RESTORE} containers 0 args 0": "bootstrap",
        f"{RESTORE} containers 0 args 1": "--from=/backups/.", f"{RESTORE} containers 0 args -1": "--skip=a",
    }),
    (BACKUP | {"restore": {"a": "a"}, "restoreIdentitySecret": "keys"}, [], {
        f"{RESTORE} containers 0 args 9": "--identity=/etc/synod/identity/identity", f"{RESTORE} volumes identity secret secretName": "keys",
    }),
    ({"topology": "nested-3x3/ap-northeast-1", "restore": {"default": "."}}, [], {
        f"{RESTORE} containers 0 args 2": "/backups/.", f"{NODE} env -1 name": "SYNOD_ADMIN_TOKEN_FILE",
        "NetworkPolicy/synod-backup kind": "NetworkPolicy",
    }),
    (NAMES | {"topology": "nested-3x3/us-east-1", "backup": {"enabled": False}}, [], {
        "ConfigMap/synod-region data reluctance": "2", "CronJob/synod-backup": None, "PersistentVolumeClaim/synod-backups": None,
        "Certificate/synod-0 spec uris": ["spiffe://orders/region/us-east-1/node/7"],
    }),
    *chart_access.EFFECTS,
    *chart_bucket.EFFECTS,
    *chart_layout.EFFECTS,
]

# Bad values, each with a fragment of the expected error.
REJECTIONS: list[tuple[Object, str]] = [
    ({"replicas": 5}, "replicas"),
    ({"cluster": "No Name"}, "cluster"),
    ({"storage": {"size": "50"}}, "size"),
    ({"storage": {"preset": "aws", "class": "fast"}}, "not both"),
    ({"topology": "ring"}, "only five-node-2-2-1, four-node-2-2, grid-3x3, nested-3x3, one-cluster, weighted-2-2-1"),
    ({"topology": "grid-3x3"}, "one of us-east-1, eu-west-1, ap-northeast-1"),
    ({"topology": "grid-3x3/a", "regions": ["a"]}, "one region needs the topology one-cluster"),
    ({"topology": "nested-3x3/a", "regions": list("abcd")}, "CIDR ranges of all 4 regions"),
    ({"topology": "five-node-2-2-1/us-east-1"} | RANGES, "firewall"),
    ({"domain": "db.acme.test"}, "domain:"),
    ({"bootstrapUntil": True}, "bootstrapUntil"),
    ({"bootstrapUntil": "2027-02-31T00:00:00Z"}, "date -u"),
    ({"bootstrapUntil": from_now(timedelta(hours=25))}, "at most a day ahead"),
    ({"image": "registry.acme.test:5000/synod"}, "a version or a digest"),
    ({"terminationGracePeriodSeconds": 30}, "terminationGracePeriodSeconds"),
    ({"image": "synod:latest"}, "a version or a digest"),
    ({"addedNodes": [3]}, "initial member local-2"),
    ({"settings": {"log": {"levl": "debug"}}}, "there is no log.levl"),
    ({"settings": {"listen": {"peers": "0.0.0.0:1"}}}, "is set by the topology"),
    ({"settings": {"system": "majority"}}, "quorumSystem"),
    ({"backup": {"schedule": "daily"}}, "minute, hour"),
    ({"backup": {"keep": 3}}, "no backup is taken"),
    ({"restore": {"default": "default"}}, "no claim synod-backups"),
    (BACKUP | {"restore": {"a": "a"}, "bootstrapFrom": "."}, "remove restore"),
    (BACKUP | {"restore": {"default": "/etc/passwd"}}, "restore"),
    ({"patches": {"Deployment/synod": {}}}, "there is no Deployment/synod"),
    *chart_access.REJECTIONS,
    *chart_bucket.REJECTIONS,
    *chart_layout.REJECTIONS,
    *chart_step.REJECTIONS,
]


def by_name(objects: list[Object]) -> dict[str, Object]:
    """Indexes objects by KIND/NAME. The hash suffix of Jobs is removed."""
    return {re.sub(r"^(Job/.*)-\w{8}$", r"\1", f"{item['kind']}/{item['metadata']['name']}"): item for item in objects}


def at(objects: list[Object], path: str) -> Any:
    """Follows keys, list indexes, and the names of list items."""
    found: Any = by_name(objects)
    try:
        for step in path.split():
            if isinstance(found, list) and step[0].isalpha():
                found = {item["name"]: item for item in found}
            found = found[int(step) if isinstance(found, list) else step]
    except LookupError:
        return None
    return found


def golden(topology: str, region: str) -> Region:
    return Region.load(topology, region, manifests.golden(topology, region).read_text())


def policy_holds(synod: str, made: list[Object]) -> Iterator[str]:
    for topology, values in CLUSTERS:
        namespace = golden(topology, manifests.regions(topology)[0]).one("Namespace", "synod")
        names = values.get("regions", manifests.regions(topology))
        regions = [Region(topology, name, [namespace, *template(values | {"topology": f"{topology}/{name}"})]) for name in names]
        made += [item for region in regions for item in region.objects]
        for rule, where, fault in check.judge({topology: regions}, synod)[0]:
            yield f"{where} with {values}: {rule}: {fault}"
        settings = regions[0].settings
        if settings["cluster"] != values.get("cluster", "example") or values.get("domain", "") not in settings["member"][0]["address"]:
            yield f"{topology} with {values} has the settings {settings}"


def values_take_effect(made: list[Object]) -> Iterator[str]:
    for values, options, wanted in EFFECTS:
        objects = template(values, *options)
        made += objects
        yield from (f"{path} is {at(objects, path)}, not {value}" for path, value in wanted.items() if at(objects, path) != value)
        text = json.dumps(objects)
        if "--namespace=shop" in options and (".synod.svc" in text or '"namespace": "synod"' in text):
            yield "in the namespace shop, something still names the namespace synod"


def refused(values: Object, words: str, running: list[Object]) -> Iterator[str]:
    try:
        template(values, running=running)
        yield f"{values} is accepted"
    except HelmError as error:
        if words not in str(error):
            yield f"{values} is refused without {words!r}: {error}"


def running_cluster_is_protected() -> Iterator[str]:
    """Values that would harm a running cluster are rejected."""
    certificates, ca = ({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}} for name in ("synod-certificates", "synod-ca"))
    running = golden("one-cluster", "local").objects
    released = installed(copy.deepcopy(running))
    yield from refused({"cluster": "orders"}, 'cluster is "example", not "orders"', running)
    yield from refused({}, "a different cluster", golden("grid-3x3", "eu-west-1").objects)
    yield from refused({"regions": [{"name": "local", "nodes": 2}]}, "removedNodes", released)
    yield from refused({"regions": [{"name": "local", "nodes": 4}]}, "a node with addedNodes", released)
    yield from refused({"topology": "grid-3x3/us-east-1"}, 'region is "eu-west-1"', golden("grid-3x3", "eu-west-1").objects)
    yield from refused({"image": IMAGE}, "adoption must not change", running)
    yield from refused({"storage": {"size": "60Gi"}}, "Larger disks", released)
    yield from refused({"certificates": "cert-manager"}, "create secret tls synod-ca", [certificates])
    yield from refused({"certificates": "secret"}, "create the Secret synod-tls", [certificates])
    yield from refused({}, "create the Secret synod-tls", [certificates])
    yield from refused({"topology": "grid-3x3/eu-west-1"}, "there is no Secret synod-operators", [ca])
    nested = golden("nested-3x3", "eu-west-1").one("ConfigMap", "synod-settings")
    regions = ["ap-northeast-1", "eu-west-1", "us-east-1"]
    yield from refused(chart_access.NESTED | {"regions": regions}, "a different cluster", [nested])


def faults(synod: str, quick: bool) -> Iterator[str]:
    helm("lint", "--strict", str(CHART))
    yield from (f"{path} is a symbolic link, which Flux leaves out" for path in CHART.rglob("*") if path.is_symlink())
    with TemporaryDirectory() as directory:
        helm("package", str(CHART), "--destination", directory)
        everything = {"monitoring": {"enabled": True, "dashboards": True}}
        if template(everything, chart=next(Path(directory).iterdir())) != template(everything):
            yield "the packaged chart renders other objects"
    made: list[Object] = []
    yield from policy_holds(synod, made)
    yield from chart_access.faults(synod)
    yield from chart_layout.faults(synod, made, quick)
    yield from chart_settings.faults(synod, quick)
    yield from values_take_effect(made)
    versions = [schemas.VERSIONS[0], schemas.VERSIONS[-1]] if quick else schemas.VERSIONS
    yield from schemas.faults(schemas.distinct(made), versions)
    for values, words in REJECTIONS:
        yield from refused(values, words, [])
    yield from running_cluster_is_protected()
    yield from chart_step.faults()
    yield from bootstrap.faults(synod)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True)
    parser.add_argument("--quick", action="store_true")
    arguments = parser.parse_args()
    count = 0
    for fault in faults(arguments.synod, arguments.quick):
        count += 1
        print(fault, file=sys.stderr)
    print(f"chart: {len(CLUSTERS)} clusters by the policy, {len(REJECTIONS)} bad values, a bootstrap with real nodes: {count} faults")
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
