"""The steps of scenario.py that archive to an S3 server in the cluster, and run the CronJob of the restore drill."""

import json
import shutil
import subprocess

from harness import CHART_MANUAL, CLUSTER, ROLLOUT, UPGRADE, Harness, Step, wait_for
from rig.repository import manual

DRILL_MANUAL = "docs/operating/backup.md"
S3_IMAGE = "localhost/seaweedfs:1"
# The placeholders in the manual.
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "ID", "AWS_SECRET_ACCESS_KEY": "KEY"}
S3_COMMAND = [
    "/usr/bin/weed", "-logtostderr", "server", "-dir=/tmp", "-ip=127.0.0.1", "-ip.bind=0.0.0.0", "-master.telemetry=false",
    "-master.peers=none", "-master.volumeSizeLimitMB=64", "-volume.max=32", "-volume.minFreeSpace=100MiB", "-filer", "-s3",
]


def start_s3_server(harness: Harness) -> None:
    weed = shutil.which("weed")
    assert weed, "SeaweedFS is not installed: run this with ./dev kubernetes-test"
    containerfile = harness.directory / "seaweedfs.Containerfile"
    containerfile.write_text("FROM scratch\nCOPY --from=build /out/ /\n")
    subprocess.run([CLUSTER, "image", S3_IMAGE, containerfile, weed], check=True)
    container = {
        "name": "s3", "image": S3_IMAGE, "command": S3_COMMAND, "workingDir": "/tmp", "readinessProbe": {"tcpSocket": {"port": 8333}},
        "env": [{"name": name, "value": value} for name, value in CREDENTIALS.items()], "volumeMounts": [{"name": "data", "mountPath": "/tmp"}],
    }
    spec = {
        "nodeName": f"machine-{harness.machines}", "containers": [container], "volumes": [{"name": "data", "emptyDir": {}}],
        # SeaweedFS would take the Service's variable S3_PORT for its own option.
        "enableServiceLinks": False,
    }
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "s3", "labels": {"app": "s3"}}, "spec": spec}
    (harness.directory / "s3.json").write_text(json.dumps(pod))
    harness.shell("kubectl create -f s3.json; kubectl expose pod s3 --port 8333; kubectl wait pod s3 --for condition=Ready --timeout 3m")
    address = harness.shell("kubectl get pod s3 -o jsonpath={.status.podIP}")
    harness.shell(f"curl --fail --silent --show-error --noproxy '*' --request POST http://{address}:8888/buckets/backups/")


def enable_backup(harness: Harness) -> None:
    commands = manual(CHART_MANUAL, "secret generic synod-bucket")
    harness.shell(commands.replace("--set ", "--set continuousBackup.endpoint=http://s3.default.svc:8333,"))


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


STEPS: list[Step] = [start_s3_server, enable_backup, run_first_drill, run_scheduled_drill]
