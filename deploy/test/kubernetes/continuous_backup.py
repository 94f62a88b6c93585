"""The steps of scenario.py that archive to an S3 server in the cluster, and run the CronJob of the restore drill."""

import json
import shutil

from harness import CHART_MANUAL, CPU_REQUEST, ROLLOUT, UPGRADE, Harness, Step, wait_for
from rig.repository import manual

DRILL_MANUAL = "docs/operating/backup.md"
# The placeholders in the manual.
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "ID", "AWS_SECRET_ACCESS_KEY": "KEY"}
S3_COMMAND = [
    "/usr/bin/weed", "-logtostderr", "server", "-dir=/tmp", "-ip=127.0.0.1", "-ip.bind=0.0.0.0", "-master.telemetry=false",
    "-master.peers=none", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=100MiB", "-filer", "-s3",
]


def start_s3_server(harness: Harness) -> str:
    """Returns the endpoint of a server with the bucket `backups`, which the pods of all regions can reach."""
    weed = shutil.which("weed")
    assert weed, "SeaweedFS is not installed: run this with ./dev kubernetes-test"
    container = {
        "name": "s3", "image": "localhost/client:1", "command": S3_COMMAND, "workingDir": "/tmp",
        "env": [{"name": name, "value": value} for name, value in CREDENTIALS.items()],
        "readinessProbe": {"tcpSocket": {"port": 8333}, "periodSeconds": 2}, "resources": CPU_REQUEST,
        "volumeMounts": [{"name": "data", "mountPath": "/tmp"}, {"name": "weed", "mountPath": S3_COMMAND[0]}],
    }
    spec = {
        "nodeName": f"machine-{harness.machines}", "containers": [container],
        "volumes": [{"name": "data", "emptyDir": {}}, {"name": "weed", "hostPath": {"path": weed}}],
    }
    harness.api.call("POST", "/api/v1/namespaces/default/pods", {"metadata": {"name": "s3"}, "spec": spec})
    harness.shell("kubectl wait pod s3 --for condition=Ready --timeout 3m")
    address = harness.shell("kubectl get pod s3 -o jsonpath={.status.podIP}")
    harness.shell(f"curl --fail --silent --show-error --noproxy '*' --request POST http://{address}:8888/buckets/backups/")
    return f"http://{address}:8333"


def enable_backup(harness: Harness) -> None:
    commands = manual(CHART_MANUAL, "secret generic synod-bucket")
    harness.shell(commands.replace("{url:", f'{{endpoint: "{start_s3_server(harness)}", url:'))


def run_first_drill(harness: Harness) -> None:
    harness.shell(manual(DRILL_MANUAL, "create job first-drill"))
    harness.shell("kubectl -n synod wait job first-drill --for condition=Complete --timeout 4m")
    print("   ", harness.shell("kubectl -n synod logs job/first-drill --tail 1").strip(), flush=True)


def run_scheduled_drill(harness: Harness) -> None:
    def has_succeeded() -> bool:
        jobs = json.loads(harness.shell("kubectl -n synod get jobs -o json"))["items"]
        return any(job["metadata"]["name"].startswith("synod-drill-") and job["status"].get("succeeded") for job in jobs)

    harness.shell(f"{UPGRADE} --set 'continuousBackup.drill.schedule=* * * * *'; {ROLLOUT}")
    wait_for("the CronJob runs a drill", has_succeeded)
    # Enabling the drill has restarted all nodes, while the client was writing.
    (listed,) = json.loads(harness.shell("kubectl -n synod exec synod-0 -- /usr/bin/synod backup list -o json"))
    assert len(listed["windows"]) == 1, f"the archive has a gap: {listed}"


STEPS: list[Step] = [enable_backup, run_first_drill, run_scheduled_drill]
