#!/usr/bin/env python3
"""Compares the chart with that of the last release, over random combinations of values: they may differ only as intended.

    chart_upgrade.py [--cases NUMBER] [--seed NUMBER]

Any other difference in the StatefulSet would restart the pods of an upgraded installation. Needs the release's commit in this clone.
"""

import argparse
import copy
import json
import random
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from helm import CHART, HelmError, Object, template
from rig.repository import released_deploy

NAMES = ["eu-west-1", "us-central1", "no"]
POD_PATCH = {"spec": {"template": {"metadata": {"annotations": {"team": "db"}}, "spec": {"containers": [{"name": "side", "image": "side:1"}]}}}}

# Each value is given with a probability of one in four, as one of these.
CHOICES: dict[str, list[Any]] = {
    "founding": [f"{datetime.now(UTC) + timedelta(hours=1):%FT%TZ}"],
    "peerRanges": [["10.8.0.0/16"], ["10.8.0.0/16", "10.9.0.0/16", "fd00::/8"]],
    "turn": [True, False, None],
    "joined": [[10], [12, 11]],
    "image": ["registry.acme.test/synod:1.2.3"],
    "imagePullSecrets": [["pull", "other"]],
    "resources": [{"cpu": 0.5}, {"cpu": "1", "memory": "2Gi"}, {"cpu": 4, "memory": "8Gi"}],
    "spread": ["zones", "machines", "none"],
    "nodeSelector": [{"disk": "fast"}],
    "tolerations": [[{"operator": "Exists"}]],
    "settings": [
        {"log": {"level": "debug"}, "reluctance": 0, "storage": {"quota_bytes": 8000000000}},
        {"self_join": {"role": "learner"}, "operators": {"token_file": "/tmp/token"}, "reads": {"lease": "1s"}, "hand_back": "5s"},
    ],
    "storage": [
        *({"preset": preset} for preset in ("aws", "gcp", "gcp-pd", "local")),
        {"class": "fast", "size": "5Gi"}, {"class": "synod"}, {"size": "50Gi", "accessMode": "ReadWriteOnce"},
    ],
    "certificates": ["secret", "cert-manager"],
    "backup": [
        {"schedule": "@daily"}, {"enabled": False}, {"enabled": True, "keyspaces": "all", "keep": 7},
        {"enabled": True, "keyspaces": "default", "size": "1Gi", "class": "cheap"},
    ],
    "monitoring": [{"enabled": False}, {"enabled": True, "labels": {"release": "watch"}}, {"namespace": "watch"}],
    "operator": [True],
    "patches": [{"StatefulSet/synod": POD_PATCH, "PriorityClass/synod-critical": {"value": 5}, "Service/synod": {"spec": {"type": "NodePort"}}}],
}


def random_case(rng: random.Random, rendered: list[Path]) -> tuple[Object, list[str]]:
    """Values, and options of Helm."""
    values = {name: copy.deepcopy(rng.choice(choices)) for name, choices in CHOICES.items() if rng.random() < 0.25}
    options = [option for option in ("--namespace=shop", "--api-versions=monitoring.coreos.com/v1/PodMonitor") if rng.random() < 0.25]
    path = rng.choice(rendered)
    topology, kind = path.parent.name, rng.random()
    if kind < 0.3:
        if values.get("turn") is not None:
            # Pods of 0.1.0 have no self_join, so the place of its variable does not matter.
            values.get("settings", {}).pop("self_join", None)
        # As a user might have adapted them.
        text = path.read_text().replace("2Gi", "3Gi").replace("synod.example.com", "db.acme.test").replace("2160h", "1000h")
        return values | {"manifests": text}, options
    # The default image is that of each chart's own version.
    values.setdefault("image", "registry.example.com/synod:1.0.0")
    if kind < 0.6:
        regions = NAMES[-1:] if topology == "one-cluster" else NAMES
        domain = {"domain": "db.acme.test"} if topology in ("grid-3x3", "five-node-2-2-1") else {}
        return values | domain | {"topology": f"{topology}/{rng.choice(regions)}", "regions": regions, "cluster": "orders"}, options
    return values | {"topology": f"{topology}/{path.stem}"}, options


def render(chart: Path, values: Object, options: list[str]) -> Object:
    """The objects by name, without the parts that are random or generated."""
    try:
        made = template(values, *options, chart=chart)
    except HelmError as error:
        # The wording may change, but not the value that is rejected.
        return {"refused": re.findall(r"\): (\w+)", str(error))[:1]}
    objects = {}
    for item in made:
        if item["kind"] == "Job":
            item["metadata"]["name"] = item["metadata"]["name"][:-9]
        item.pop({"Secret": "data", "PrometheusRule": "spec"}.get(item["kind"], ""), None)
        if text := item.get("data", {}).get("synod.toml"):
            # Without zones, these two systems have the same quorums.
            item["data"] = tomllib.loads(re.sub(r"2 of \(majority@.*\)", "zones 2x2/2x2", text))
        objects[f"{item['kind']}/{item['metadata']['name']}"] = item
    return objects


def remove_new_defaults(new: Object, released: Object, values: Object) -> None:
    """Removes the default token and the zone. The chart omits both when it sees older pods."""
    pod = new["StatefulSet/synod"]["spec"]["template"]["spec"]
    node, added = pod["containers"][0], {"default-token", "SYNOD_ADVERTISE_ZONE"}
    node.pop("envFrom", None)
    if "founding" in values:
        del new["ConfigMap/synod-security"]
        if "Secret/synod-operators" not in released and new.pop("Secret/synod-operators", None):
            added |= {"operators", "SYNOD_OPERATORS_TOKEN_FILE"}
    for items in (node["env"], node["volumeMounts"], pod["volumes"]):
        items[:] = [item for item in items if item["name"] not in added]


def apply_intended_changes(released: Object, values: Object) -> None:
    for name, item in released.items():
        # The Certificates of manifests are the user's own.
        if re.fullmatch(r"Certificate/synod-\d+", name) and "renewBefore" not in values.get("manifests", ""):
            del item["spec"]["renewBefore"]
    if "refused" in released or "manifests" in values:
        return
    for name in released.keys() & {"NetworkPolicy/synod", "NetworkPolicy/synod-peers"}:
        for direction in ("ingress", "egress"):
            released[name]["spec"][direction][0]["ports"].append({"port": 7400, "protocol": "TCP"})
    del released["Service/synod"]["spec"]["trafficDistribution"]
    if values.get("turn") is None:
        node = released["StatefulSet/synod"]["spec"]["template"]["spec"]["containers"][0]
        for probe in ("startupProbe", "livenessProbe"):
            node[probe]["terminationGracePeriodSeconds"] = 20
        node["env"].insert(9, {"name": "PEERS_SERVICE", "value": "synod-peers"})
        source = {"name": "synod-security", "key": "client_port_operations", "optional": True}
        node["env"].insert(10, {"name": "SYNOD_ADMIN_CLIENT_PORT_OPERATIONS", "valueFrom": {"configMapKeyRef": source}})


def differences(path: str, old: Any, new: Any) -> Iterator[str]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key in old | new:
            yield from differences(f"{path} {key}", old.get(key), new.get(key))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, pair in enumerate(zip(old, new)):
            yield from differences(f"{path} {index}", *pair)
    elif old != new:
        yield f"{path}: was {json.dumps(old)[:300]}, is {json.dumps(new)[:300]}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    rng, faults, refused = random.Random(arguments.seed), 0, 0
    with TemporaryDirectory() as directory:
        try:
            released = released_deploy(Path(directory))
        except subprocess.CalledProcessError:
            print("LEFT OUT: this clone does not have the commit of the release", file=sys.stderr)
            return 0
        rendered = sorted(released.glob("rendered/*/*.yaml"))
        rendered += 3 * [released / "rendered/one-cluster/local.yaml"]
        for _ in range(arguments.cases):
            values, options = random_case(rng, rendered)
            old, new = render(released / "chart", values, options), render(CHART, values, options)
            apply_intended_changes(old, values)
            if "refused" not in new:
                remove_new_defaults(new, old, values)
            refused += "refused" in old
            if found := list(differences("", old, new)):
                faults += 1
                shown = values | ({"manifests": "…"} if "manifests" in values else {})
                print(f"with {json.dumps(shown)} {' '.join(options)}:", *found[:5], sep="\n   ", file=sys.stderr)
    print(f"chart upgrade: {arguments.cases} combinations of seed {arguments.seed}, {refused} refused by the release, {faults} faults")
    return 1 if faults or refused > arguments.cases / 2 else 0


if __name__ == "__main__":
    sys.exit(main())
