"""Checks that synod.toml is the only place where a topology names its cluster."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import manifests
import yaml

# The only topology with Certificates and a PodMonitor.
TOPOLOGY = "nested-3x3"
ORIGINAL_LINE = 'cluster = "example"\n'
TRANSFORMERS = "transformers:\n  - ../../../base/cluster-name\n"
# Each has the new name, the text that goes before the settings file, and the line that replaces the original one.
CASES = [
    ("orders", "", 'cluster = "orders"\n'),
    ("2027", '# Not "this", nor\n# cluster = "that"\n', 'cluster="2027"  # nor "the other"\n'),
    ("first-line", 'cluster = "first-line"\n', ""),
]


def render(directory: Path) -> list[object]:
    return list(yaml.safe_load_all(subprocess.check_output(["kubectl", "kustomize", directory], text=True)))


def expected(region: str, name: str, settings: str) -> list[object]:
    """Returns the reviewed objects, with these settings, and with the name in place of every other `example`."""
    reviewed = manifests.golden(TOPOLOGY, region).read_text()
    renamed = re.sub(r"(?<=\.)example(?=\.synod)|(?<=//)example(?=/)", name, reviewed)
    objects = list(yaml.safe_load_all(renamed.replace("replacement: example", f'replacement: "{name}"')))
    for item in objects:
        if item["metadata"]["name"] == "synod-settings":
            item["data"]["synod.toml"] = settings
    return objects


def faults() -> Iterator[str]:
    with TemporaryDirectory() as directory:
        for part in ("base", "components", "regions", f"topologies/{TOPOLOGY}"):
            shutil.copytree(manifests.DEPLOY / part, Path(directory, part))
        topology = Path(directory, "topologies", TOPOLOGY)
        settings_file = topology / "cluster/synod.toml"
        original = settings_file.read_text()

        for region, (name, prefix, line) in zip(manifests.regions(TOPOLOGY), CASES, strict=True):
            settings = prefix + original.replace(ORIGINAL_LINE, line)
            settings_file.write_text(settings)
            if render(topology / region) != expected(region, name, settings):
                yield f"{region} does not follow the name '{name}' in synod.toml, or changes more than the name"

        # A copy that was made before the transformers existed does not list them.
        settings_file.write_text(original)
        kustomization = topology / region / "kustomization.yaml"
        kustomization.write_text(kustomization.read_text().replace(TRANSFORMERS, ""))
        if render(topology / region) != expected(region, "example", original):
            yield f"{region} renders other objects without base/cluster-name"
