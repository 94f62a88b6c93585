"""Checks that an installation from 0.7.0 upgrades only with its upgrade step, and that the step keeps its behaviour."""

import json
import re
from collections.abc import Iterator

import yaml
from chart_settings import patch
from helm import HelmError, Object, installed, template

STEP = "docs/upgrading.md"
HISTORY: Object = {"settings": {"compaction": {"mode": "off", "early": False}}}
CURRENT: Object = {"compatibilityVersion": "0.8"}
PLAIN: Object = CURRENT | HISTORY | {"tls": {"enabled": False}}

# As in chart.py.
REJECTIONS: list[tuple[Object, str]] = [
    ({"compatibilityVersion": 0.7}, STEP),
    ({"manifests": "a", "founding": "2020-01-01T00:00:00Z", "joined": [4]}, "founding, joined, manifests. See"),
    ({"settings": {"scrub": {"rest": "1h"}}}, STEP),
    ({"settings": {"backup": {"url": "$(SYNOD_CERTIFICATES_KEY)"}}}, "supported: SYNOD_CERTIFICATES_KEY."),
    (patch({"operators.token_file": "a", "hand_back": "5s"}), "SYNOD_OPERATORS_TOKEN_FILE, SYNOD_HAND_BACK"),
]


def merge(values: Object, more: Object) -> Object:
    """As Helm merges two files."""
    return values | {
        key: merge(values[key], value) if isinstance(values.get(key), dict) else value for key, value in more.items()
    }


def named_values(error: str) -> Object:
    """The values that the chart's error asks for."""
    found = re.search(r"add these values: ({.*})", error)
    assert found, f"the chart names no values: {error}"
    return dict(json.loads(found[1]))


def noted_values(notes: str) -> Object:
    """The values that the notes of chart 0.8.0 ask for."""
    return dict(yaml.safe_load(notes.partition("alone describes it:\n\n")[2].partition("\n\n")[0]))


def variables(objects: list[Object]) -> Object:
    """The nodes' variables, without those that only restate what an installation without TLS has."""
    (nodes,) = (item for item in objects if item["kind"] == "StatefulSet")
    found = {entry["name"]: entry.get("value") for entry in nodes["spec"]["template"]["spec"]["containers"][0]["env"]}
    restated = r"SYNOD_(COMPACTION_MODE=off|COMPACTION_EARLY=false|ADVERTISE_CLIENT_URL=http://.*)"
    return {name: value for name, value in found.items() if not re.fullmatch(restated, f"{name}={value}")}


def recorded(values: Object, version: str) -> list[Object]:
    """A running release that has recorded this version."""
    objects = installed(template(values))
    (region,) = (item for item in objects if item["metadata"]["name"] == "synod-region")
    region["data"]["compatibilityVersion"] = version
    return objects


def rejection(values: Object, running: list[Object]) -> str:
    try:
        template(values, running=running)
    except HelmError as error:
        return str(error)
    return ""


def faults() -> Iterator[str]:
    plain, with_tls = recorded(PLAIN, "0.7"), recorded({}, "0.7")
    optional = CURRENT | HISTORY | {"tls": {"enabled": True, "requireClientCertificates": False}}
    managed = PLAIN | {"certificates": "cert-manager"}
    named: list[tuple[Object, list[Object], Object]] = [
        ({"compatibilityVersion": "0.7"}, [], PLAIN),
        (CURRENT, plain, PLAIN),
        (CURRENT, with_tls, optional),
        (managed, plain, CURRENT | {"certManagerCA": True}),
    ]
    for values, running, wanted in named:
        if (found := named_values(rejection(values, running))) != wanted:
            yield f"with {values}, the chart asks for {found}, not {wanted}"

    uninstalled = [
        {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}}
        for kind, name in (("ConfigMap", "synod-security"), ("PersistentVolumeClaim", "data-synod-0"))
    ]
    for case, running in (("0.7", plain), ("no version", recorded(PLAIN, "")), ("only disks", uninstalled)):
        if STEP not in rejection({}, running):
            yield f"an installation with {case} gets the defaults"
    if error := rejection(PLAIN, plain) + rejection({}, recorded(PLAIN, "0.8")):
        yield f"the step is rejected, or the defaults are after it: {error}"

    # Without an API server, only the Job can find the installation.
    for values, is_checked in ((PLAIN, False), (PLAIN | {"compatibilityVersion": ""}, True), (CURRENT, True)):
        if ("--assumed-compatibility" in json.dumps(template(values, with_preflight=True))) != is_checked:
            yield f"with {values}, the preflight Job {'ignores' if is_checked else 'rejects'} the defaults of 0.7"
