"""Checks the chart's value `continuousBackup`, and the component `continuous-backup`."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml
from helm import CHART, Object, template

URL = "s3://backups/synod"
BUCKET: Object = {"url": URL, "secret": "synod-bucket"}
ROLE = {"eks.amazonaws.com/role-arn": "arn:aws:iam::123456789012:role/synod"}
RULES = [{"to": [{"ipBlock": {"cidr": "10.7.0.0/16"}}]}]
NODE = "StatefulSet/synod spec template spec containers 0"
EGRESS = "NetworkPolicy/synod-bucket spec egress"
DRILL = "CronJob/synod-drill spec jobTemplate spec template spec"
SNAPSHOT = "CronJob/synod-backup spec jobTemplate spec template spec"
DAILY: Object = {"schedule": "0 3 * * *"}
RECIPIENTS = ["age1" + "q" * 58, "age1" + "p" * 58]
ENCRYPTED: Object = BUCKET | {"recipients": RECIPIENTS, "drill": DAILY | {"identitySecret": "keys"}}
MANIFESTS = (CHART.parent / "rendered/nested-3x3/eu-west-1.yaml").read_text()

# As EFFECTS and REJECTIONS in chart.py.
EFFECTS: list[tuple[Object, list[str], Object]] = [
    ({"continuousBackup": BUCKET | {"endpoint": "http://minio.storage:9000", "keep": "30d"}}, [], {
        f"{NODE} env -4": {"name": "SYNOD_BACKUP_ENDPOINT", "value": "http://minio.storage:9000"},
        f"{NODE} env -3": {"name": "SYNOD_BACKUP_KEEP", "value": "30d"}, f"{NODE} env -2": {"name": "SYNOD_BACKUP_URL", "value": URL},
        EGRESS: [{"ports": [{"port": 9000, "protocol": "TCP"}]}], "CronJob/synod-backup": None,
    }),
    ({"continuousBackup": {"url": URL, "serviceAccountAnnotations": ROLE, "egress": RULES}, "manifests": MANIFESTS}, [], {
        "ServiceAccount/synod metadata annotations": ROLE, EGRESS: RULES, f"{NODE} envFrom 1": None, f"{NODE} env -2 value": URL,
    }),
    ({"settings": {"backup": {"url": URL}}, "continuousBackup": None}, [], {f"{EGRESS} 0 ports 0 port": 443}),
    ({"continuousBackup": ENCRYPTED | {"url": "", "region": "eu-west-1"}}, [], {
        EGRESS: None, DRILL: None, f"{NODE} envFrom 1": None, f"{NODE} env -1 name": "SYNOD_ADMIN_CLIENT_PORT_OPERATIONS",
    }),
    ({"continuousBackup": ENCRYPTED}, [], {
        f"{NODE} env -4": {"name": "SYNOD_BACKUP_RECIPIENTS", "value": ",".join(RECIPIENTS)},
        f"{NODE} env -2 name": "SYNOD_ADMIN_TOKEN_FILE", f"{DRILL} volumes 2 secret secretName": "keys",
        f"{DRILL} containers 0 envFrom 0 secretRef name": "synod-bucket", "NetworkPolicy/synod-drill spec ingress 0 ports 0 port": 7480,
    }),
    ({"continuousBackup": {"url": URL, "drill": DAILY | {"size": "5Gi", "flags": ["--skip=cache"]}}, "manifests": MANIFESTS}, [], {
        f"{DRILL} containers 0 args -2": "--endpoints=synod-2.synod-peers.synod.svc:7480", f"{DRILL} containers 0 args -1": "--skip=cache",
        f"{DRILL} volumes 0 emptyDir sizeLimit": "5Gi", "NetworkPolicy/synod-drill spec policyTypes": ["Ingress"],
    }),
    ({"continuousBackup": {"recipients": RECIPIENTS}, "backup": {"schedule": "0 3 * * *"}}, [], {
        f"{SNAPSHOT} containers 0 args 4": f"--recipient={RECIPIENTS[0]}", f"{SNAPSHOT} containers 0 args 5": f"--recipient={RECIPIENTS[1]}",
        f"{SNAPSHOT} containers -1 name": "save", f"{SNAPSHOT} initContainers": None,
    }),
]
REJECTIONS: list[tuple[Object, str]] = [
    ({"continuousBackup": ENCRYPTED | {"drill": DAILY}}, "a Secret with a private key"),
    ({"continuousBackup": BUCKET | {"drill": {"schedule": "daily"}}}, "minute, hour, day"),
    ({"continuousBackup": BUCKET | {"recipients": ["ssh-rsa"]}}, "recipients"),
    ({"continuousBackup": {"url": "backups/synod"}}, "s3://BUCKET/PREFIX"),
    ({"continuousBackup": {"url": "s3://id:key@backups/synod"}}, "without credentials"),
    ({"continuousBackup": {"url": "file:///backups"}}, "a volume that the nodes of all regions share"),
    ({"continuousBackup": BUCKET | {"endpoint": "minio:9000"}}, "https://minio.example.com:9000"),
    ({"continuousBackup": BUCKET | {"keep": "7"}}, "keep"),
    ({"continuousBackup": BUCKET, "settings": {"backup": {"url": "gs://other"}}}, "differs from settings.backup.url"),
]


def summary(objects: list[Object]) -> Object:
    """The parts that continuous backup changes, without the order of lists and without the URL, which the component's Secret has."""
    specs = {f"{item['kind']}/{item['metadata']['name']}": item.get("spec", {}) for item in objects}
    pod = specs["StatefulSet/synod"]["template"]["spec"]
    lists = {key: pod["containers"][0].get(key, []) for key in ("env", "envFrom", "volumeMounts")} | {"volumes": pod["volumes"]}
    named = {key: {item.get("name"): item for item in items if item.get("name") != "SYNOD_BACKUP_URL"} for key, items in lists.items()}
    return named | {"policy": specs.get("NetworkPolicy/synod-bucket")}


def component_matches() -> Iterator[str]:
    with TemporaryDirectory() as directory:
        deploy = os.path.relpath(CHART.parent, directory)
        kustomization = {"resources": [f"{deploy}/topologies/one-cluster/local"], "components": [f"{deploy}/components/continuous-backup"]}
        Path(directory, "kustomization.yaml").write_text(json.dumps(kustomization))
        component = summary(list(yaml.safe_load_all(subprocess.check_output(["kubectl", "kustomize", directory], text=True))))
    chart = summary(template({"continuousBackup": BUCKET, "certificates": "secret"}))
    yield from (f"the component continuous-backup and the chart differ in {key}" for key in chart if chart[key] != component[key])
