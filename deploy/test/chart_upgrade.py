#!/usr/bin/env python3
"""Compares the chart with that of the last release, over random combinations of values: they may differ only as intended.

    chart_upgrade.py [--cases NUMBER] [--seed NUMBER] [--old SYNOD]

With compatibilityVersion "0.7", the values that the chart's error names must keep the behaviour. With the binary of the
last release, the values of its `synod init` are compared too. Needs the release's commit in this clone.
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
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import yaml
from chart_step import merge, named_values
from helm import CHART, HelmError, Object, template
from rig.repository import released_deploy

NAMES = ["eu-west-1", "us-central1", "no"]
CONTAINERS = [
    {"name": "side", "image": "side:1"},
    {"name": "synod", "env": [{"name": "SYNOD_CERTIFICATES_KEY_FILE", "value": "/etc/synod/own.key"}]},
]
POD_PATCH = {"spec": {"template": {"metadata": {"annotations": {"team": "db"}}, "spec": {"containers": CONTAINERS}}}}

# Each value is given with a probability of one in four, as one of these.
CHOICES: dict[str, list[Any]] = {
    "peerRanges": [["10.8.0.0/16"], ["10.8.0.0/16", "10.9.0.0/16", "fd00::/8"]],
    "addedNodes": [[10], [12, 11]],
    "image": ["registry.acme.test/synod:1.2.3"],
    "imagePullSecrets": [["pull", "other"]],
    "resources": [{"cpu": 0.5}, {"cpu": "1", "memory": "2Gi"}, {"cpu": 4, "memory": "8Gi"}],
    "spread": ["zones", "machines", "none"],
    "nodeSelector": [{"disk": "fast"}],
    "tolerations": [[{"operator": "Exists"}]],
    "settings": [
        {"log": {"level": "debug"}, "reluctance": 0, "storage": {"quota_bytes": 8000000000}},
        {"self_join": {"role": "learner"}, "admin": {"token_file": "/tmp/token"}, "failback_delay": "5s"},
        {"compaction": {"mode": "revisions"}}, {"compaction": {"keep": "2h", "early": True}},
    ],
    "storage": [
        *({"preset": preset} for preset in ("aws", "gcp", "gcp-pd", "local")),
        {"class": "fast", "size": "5Gi"}, {"class": "synod"}, {"size": "50Gi", "accessMode": "ReadWriteOnce"},
    ],
    "certificates": ["secret", "cert-manager"],
    "zones": ["node", "none"],
    "tls": [{"enabled": False}, {"enabled": True}, {"secret": "own"}, {"secret": "own", "requireClientCertificates": True}],
    "backup": [
        {"schedule": "@daily"}, {"enabled": False}, {"enabled": True, "keyspaces": "all", "keep": 7},
        {"enabled": True, "keyspaces": "default", "size": "1Gi", "class": "cheap"},
    ],
    "monitoring": [{"enabled": False}, {"enabled": True, "labels": {"release": "watch"}}, {"namespace": "watch"}],
    "operator": [True],
    "terminationGracePeriodSeconds": [60],
    "adminToken": [{"enabled": True}, {"enabled": False}, {"existingSecret": True}],
    "patches": [{"StatefulSet/synod": POD_PATCH, "PriorityClass/synod-critical": {"value": 5}, "Service/synod": {"spec": {"type": "NodePort"}}}],
}


def random_case(rng: random.Random, presets: list[Path]) -> tuple[Object, list[str]]:
    """Values, and options of Helm."""
    values = {name: copy.deepcopy(rng.choice(choices)) for name, choices in CHOICES.items() if rng.random() < 0.25}
    options = [option for option in ("--namespace=shop", "--api-versions=monitoring.coreos.com/v1/PodMonitor") if rng.random() < 0.25]
    topology, region = rng.choice(presets).parts[-2:]
    # The default image is that of each chart's own version.
    values.setdefault("image", "registry.example.com/synod:1.0.0")
    values["compatibilityVersion"] = rng.choice(["", "0.8", "0.7", "0.7"])
    if rng.random() < 0.5:
        regions = NAMES[-1:] if topology == "one-cluster" else NAMES
        region = rng.choice(regions)
        values |= {"regions": regions, "cluster": "orders"}
        if topology in ("grid-3x3", "five-node-2-2-1"):
            values["domain"] = "db.acme.test"
    return values | {"topology": f"{topology}/{region}"}, options


def render(chart: Path, values: Object, options: list[str]) -> Object:
    """The objects by name, without the parts that are generated, or that the last release lacks."""
    objects = {}
    for item in template(values, *options, chart=chart):
        if item["kind"] == "PrometheusRule" or re.match("synod-(dashboard|bootstrap)", item["metadata"]["name"]):
            continue
        if text := item.get("data", {}).get("synod.toml"):
            item["data"] = tomllib.loads(text)
        objects[f"{item['kind']}/{item['metadata']['name']}"] = item

    pod = objects["StatefulSet/synod"]["spec"]["template"]["spec"]
    for sources in (volume["projected"]["sources"] for volume in pod["volumes"] if volume["name"] == "kubernetes"):
        sources[:] = [source for source in sources if "downwardAPI" not in source]
    node = pod["containers"][0]
    node["env"] = {variable["name"]: variable for variable in node["env"]}
    node["env"].pop("SYNOD_CLI_BOOTSTRAP_RECORD", None)
    return objects


def spell_out_defaults(objects: Object) -> None:
    """Adds the variables that only restate the node's defaults and its settings file."""
    region = objects["ConfigMap/synod-region"]["data"]
    region["compatibilityVersion"] = "0.8"
    members = objects["ConfigMap/synod-settings"]["data"]["member"]
    url = next(member["client_url"] for member in members if member["name"] == f"{region['region']}-0")
    variables = objects["StatefulSet/synod"]["spec"]["template"]["spec"]["containers"][0]["env"]
    defaults = {"SYNOD_COMPACTION_MODE": "off", "SYNOD_COMPACTION_EARLY": "false"}
    defaults["SYNOD_ADVERTISE_CLIENT_URL"] = url.replace("synod-0.", "synod-$(POD_INDEX).")
    for name, value in defaults.items():
        variables.setdefault(name, {"name": name, "value": value})


def compare(released: Path, values: Object, options: list[str]) -> list[str] | None:
    """The differences, or None for values that both charts reject."""
    try:
        old = render(released, values, options)
    except HelmError:
        old = {}
    try:
        new = render(CHART, values, options)
    except HelmError as error:
        if not old:
            return None
        if values["compatibilityVersion"] != "0.7":
            return [str(error)]
        new = render(CHART, merge(values, named_values(str(error))), options)
        spell_out_defaults(old)
        spell_out_defaults(new)
    else:
        if values["compatibilityVersion"] == "0.7":
            return ["the upgrade step can be skipped"]
    return list(differences("", old, new))


def values_of_init(synod: Path, directory: Path) -> Iterator[Object]:
    for name, flags in (("one", "--region eu=3 --survive zone"), ("two", "--network mcs --region eu=3 --region us=2")):
        command = [synod, "init", name, "--kubernetes", "--image=synod:1", *flags.split()]
        subprocess.run(command, cwd=directory, stdout=subprocess.DEVNULL, check=True)
        files = (directory / name / "eu" / file for file in ("values.yaml", "secrets.yaml"))
        yield merge(*(yaml.safe_load(file.read_text()) for file in files))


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
    parser.add_argument("--old", type=lambda path: Path(path).resolve(), help="the binary of the last release")
    arguments = parser.parse_args()
    rng, faults, refused = random.Random(arguments.seed), 0, 0
    with TemporaryDirectory() as directory:
        try:
            released = released_deploy(Path(directory))
        except subprocess.CalledProcessError:
            print("LEFT OUT: this clone does not have the commit of the release", file=sys.stderr)
            return 0
        presets = sorted(released.glob("rendered/*/*")) + 8 * [released / "rendered/one-cluster/local"]
        cases = [random_case(rng, presets) for _ in range(arguments.cases)]
        if arguments.old:
            cases += [(values, []) for values in values_of_init(arguments.old, Path(directory))]
        for values, options in cases:
            found = compare(released / "chart", values, options)
            refused += found is None
            if found:
                faults += 1
                print(f"with {json.dumps(values)[:2000]} {' '.join(options)}:", *found[:5], sep="\n   ", file=sys.stderr)
    print(f"chart upgrade: {len(cases)} combinations of seed {arguments.seed}, {refused} refused, {faults} faults")
    return 1 if faults or refused > arguments.cases / 2 else 0


if __name__ == "__main__":
    sys.exit(main())
