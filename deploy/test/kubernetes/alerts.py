"""The step of `faults` in which Prometheus evaluates the alert rules during a rolling restart."""

import json
import re
import urllib.parse
from typing import Any

from harness import CLUSTER, ROLLOUT, Harness, fetch, wait_for
from rig.repository import ROOT, manual


def query(harness: Harness, expression: str) -> Any:
    (pod,) = harness.api.call("GET", "/api/v1/namespaces/monitoring/pods")["items"]
    url = f"http://{pod['status']['podIP']}:9090/api/v1/query?query={urllib.parse.quote(expression)}"
    return json.loads(fetch(url))["data"]["result"]


def list_alerts(harness: Harness, state: str) -> list[str]:
    """Those that have been in this state at any time."""
    series = query(harness, f'max by (alertname) (max_over_time(ALERTS{{alertstate="{state}"}}[1h]))')
    return sorted(one["metric"]["alertname"] for one in series)


def start_prometheus(harness: Harness) -> None:
    """Follows the monitoring guide, with a scrape interval that misses no restart."""
    targets = [
        {
            "targets": [f"{pod}.synod-peers.synod.svc:7480"],
            "labels": {"cluster": "orders", "region": "local", "node": pod.replace("synod", "local")},
        }
        for pod in harness.pods()
    ]
    job = {"job_name": "synod", "scheme": "https", "tls_config": {"ca_file": "ca/ca.pem"}, "static_configs": targets}
    intervals = {"scrape_interval": "2s", "evaluation_interval": "2s"}
    harness.shell("install -D root/ca.crt shop/ca/ca.pem")
    configuration = {"global": intervals, "rule_files": ["rules/*.yaml"], "scrape_configs": [job]}
    (harness.directory / "shop/prometheus.yaml").write_text(json.dumps(configuration))

    (image,) = re.findall(r"image: (\S+)", (ROOT / "deploy/monitoring/prometheus.yaml").read_text())
    harness.shell(f"{CLUSTER} image {image} prometheus")
    harness.shell(manual("docs/install/monitoring.md", "synod-prometheus").replace("eu-west-1", "local"))
    wait_for("every pod is scraped", lambda: len(query(harness, 'up{job="synod"} == 1')) == len(targets))


def restart_without_alerts(harness: Harness) -> None:
    start_prometheus(harness)
    harness.shell(f"kubectl -n synod rollout restart statefulset synod; {ROLLOUT}")
    assert "SynodPeerDown" in list_alerts(harness, "pending"), "the rules have not noticed the restarts"
    assert not (fired := list_alerts(harness, "firing")), f"restarts with maintenance permits fire {fired}"
    harness.shell("kubectl delete namespace monitoring")
