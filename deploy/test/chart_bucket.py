"""Checks the chart's value `continuousBackup`."""

from helm import Object

URL = "s3://backups/synod"
BUCKET: Object = {"url": URL, "secret": "synod-bucket"}
ROLE = {"eks.amazonaws.com/role-arn": "arn:aws:iam::123456789012:role/synod"}
WAVE = {"argocd.argoproj.io/sync-wave": "-2"}
RULES = [{"to": [{"ipBlock": {"cidr": "10.7.0.0/16"}}]}]
NODE = "StatefulSet/synod spec template spec containers 0"
EGRESS = "NetworkPolicy/synod-bucket spec egress"
DRILL = "CronJob/synod-drill spec jobTemplate spec template spec"
SNAPSHOT = "CronJob/synod-backup spec jobTemplate spec template spec"
DAILY: Object = {"schedule": "0 3 * * *"}
RECIPIENTS = ["age1" + "q" * 58, "age1" + "p" * 58]
ENCRYPTED: Object = BUCKET | {"recipients": RECIPIENTS, "drill": DAILY | {"identitySecret": "keys"}}

# As EFFECTS and REJECTIONS in chart.py.
EFFECTS: list[tuple[Object, list[str], Object]] = [
    ({"continuousBackup": BUCKET | {"endpoint": "http://minio.storage:9000", "keep": "30d"}}, [], {
        f"{NODE} env SYNOD_BACKUP_ENDPOINT value": "http://minio.storage:9000",
        f"{NODE} env SYNOD_BACKUP_KEEP value": "30d", f"{NODE} env SYNOD_BACKUP_URL value": URL,
        EGRESS: [{"ports": [{"port": 9000, "protocol": "TCP"}]}], "CronJob/synod-backup": None,
    }),
    ({"continuousBackup": {"url": URL, "serviceAccountAnnotations": ROLE, "egress": RULES}}, [], {
        "ServiceAccount/synod metadata annotations": ROLE | WAVE, EGRESS: RULES, f"{NODE} envFrom": None, f"{NODE} env SYNOD_BACKUP_URL value": URL,
    }),
    ({"settings": {"backup": {"url": URL}}, "continuousBackup": None}, [], {f"{EGRESS} 0 ports 0 port": 443}),
    ({"continuousBackup": ENCRYPTED | {"url": "", "region": "eu-west-1"}}, [], {
        EGRESS: None, DRILL: None, f"{NODE} envFrom": None, f"{NODE} env SYNOD_BACKUP_REGION": None,
    }),
    ({"continuousBackup": ENCRYPTED}, [], {
        f"{NODE} env SYNOD_BACKUP_RECIPIENTS value": ",".join(RECIPIENTS),
        f"{NODE} env -2 name": "SYNOD_ADMIN_TOKEN_FILE", f"{DRILL} volumes identity secret secretName": "keys",
        f"{DRILL} containers 0 envFrom 0 secretRef name": "synod-bucket", "NetworkPolicy/synod-drill spec ingress 0 ports 0 port": 7480,
    }),
    ({"continuousBackup": {"url": URL, "drill": DAILY | {"size": "5Gi", "flags": ["--skip=cache"]}}}, [], {
        f"{DRILL} containers 0 args 7": "--endpoints=https://synod-2.synod-peers.synod.svc:7480",
        f"{DRILL} containers 0 args -1": "--skip=cache",
        f"{DRILL} volumes 0 emptyDir sizeLimit": "5Gi", "NetworkPolicy/synod-drill spec policyTypes": ["Ingress"],
    }),
    ({"continuousBackup": {"recipients": RECIPIENTS}, "backup": {"schedule": "0 3 * * *"}}, [], {
        f"{SNAPSHOT} containers 0 args 5": f"--recipient={RECIPIENTS[0]}", f"{SNAPSHOT} containers 0 args 6": f"--recipient={RECIPIENTS[1]}",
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
