#!/usr/bin/env python3
"""Installs the chart in a real API server: every network with every quorum system, over the last release,
against `helm template`, and with certificates from values through renewals, rollbacks and a reinstallation.

    chart_install.py --synod PATH
"""

import argparse
import copy
import json
import subprocess
import sys
import threading
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp

import chart_layout
import chart_step
import yaml
from helm import CHART, HelmError, Object, helm, parse
from rig.apiserver import ApiServer, standalone, wait_for
from rig.repository import released_deploy

# The API server knows these kinds without their schemas, which chart.py checks.
CUSTOM_KINDS = {
    "multicluster.x-k8s.io/v1alpha1": ["ServiceExport"],
    "net.gke.io/v1": ["ServiceExport"],
    "cert-manager.io/v1": ["Certificate", "Issuer"],
    "monitoring.coreos.com/v1": ["PodMonitor", "PrometheusRule"],
}
VALUES: Object = {
    "cluster": "shop",
    "regions": [{"name": "us-1", "nodes": 1}, {"name": "eu-1", "nodes": 2}],
    "region": "eu-1",
    "network": "mcs",
    "certificates": "values",
    "tls": {"enabled": True},
    "monitoring": {"dashboards": True},
}
BOOTSTRAP: Object = {"bootstrapUntil": f"{datetime.now(UTC) + timedelta(hours=1):%FT%TZ}"}
CRL = "-----BEGIN X509 CRL-----\n{}\n-----END X509 CRL-----\n"
RELEASE_0_7_0 = "eb716fb0"
# Helm stores a release in one Secret of at most 1 MiB.
MAX_RELEASE_BYTES = 512 * 1024


class Release:
    """The release `synod` in a namespace."""

    def __init__(self, kubernetes: ApiServer, namespace: str) -> None:
        self.kubernetes, self.namespace = kubernetes, namespace
        self.stateful_set = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/synod"

    def helm(self, *arguments: str, given: str = "") -> str:
        command = ["helm", f"--namespace={self.namespace}", *arguments]
        done = subprocess.run(
            command, input=given, env=self.kubernetes.kubectl_environment(), capture_output=True, text=True, check=False
        )
        if done.returncode != 0:
            raise HelmError(done.stderr)
        return done.stdout

    def apply(self, values: Object, *options: str, chart: Path = CHART) -> str:
        return self.helm(
            "upgrade",
            "--install",
            "--create-namespace",
            "synod",
            str(chart),
            "--values=-",
            *options,
            given=json.dumps(values),
        )

    def rejection(self, values: Object, *options: str) -> str:
        try:
            self.apply(values, *options)
        except HelmError as error:
            return str(error)
        return ""

    def generation(self) -> int:
        """Counts the changes of the StatefulSet's spec."""
        return int(self.kubernetes.call("GET", self.stateful_set)["metadata"]["generation"])

    def secret(self, name: str) -> dict[str, bytes]:
        data = self.kubernetes.call("GET", f"/api/v1/namespaces/{self.namespace}/secrets/{name}")["data"]
        return {key: b64decode(text) for key, text in data.items()}

    def has(self, secrets: Object) -> bool:
        """Whether the Secrets have the files of these values."""
        wanted = {"synod-certificates": secrets["certificateFiles"], "synod-tls": secrets["tls"]["files"]}
        return all(
            self.secret(name) == {key: text.encode() for key, text in files.items()} for name, files in wanted.items()
        )


@contextmanager
def completing_jobs(kubernetes: ApiServer) -> Iterator[None]:
    """Stands in for the controller of Jobs, for which Helm's hooks wait. preflight.py runs their command."""
    now, stopped = f"{datetime.now(UTC):%FT%TZ}", threading.Event()
    conditions = [{"type": name, "status": "True"} for name in ("SuccessCriteriaMet", "Complete")]
    status = {"status": {"startTime": now, "completionTime": now, "succeeded": 1, "conditions": conditions}}

    def complete() -> None:
        while not stopped.wait(0.3):
            for job in kubernetes.call("GET", "/apis/batch/v1/jobs")["items"]:
                if "helm.sh/hook" in job["metadata"].get("annotations", {}) and not job["status"]:
                    path = "/apis/batch/v1/namespaces/{namespace}/jobs/{name}/status".format(**job["metadata"])
                    kubernetes.call("PATCH", path, status)

    thread = threading.Thread(target=complete)
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join()


def define_custom_kinds(kubernetes: ApiServer) -> None:
    for api, kinds in CUSTOM_KINDS.items():
        group, version = api.split("/")
        for kind in kinds:
            plural = f"{kind.lower()}s"
            schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
            versions = [{"name": version, "served": True, "storage": True, "schema": schema}]
            spec = {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": versions,
            }
            kubernetes.call(
                "POST",
                "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
                {"metadata": {"name": f"{plural}.{group}"}, "spec": spec},
            )
            wait_for(f"the kind {kind}", partial(kubernetes.find, f"/apis/{api}/{plural}"))


def combinations_are_accepted(kubernetes: ApiServer) -> Iterator[str]:
    kubernetes.call("POST", "/api/v1/namespaces", {"metadata": {"name": "synod"}})
    distinct = {json.dumps(item) for _, objects in chart_layout.combinations() for item in objects}
    command = ["kubectl", "create", "--dry-run=server", "--validate=strict", "--filename=-"]
    done = subprocess.run(
        command,
        input="\n".join(sorted(distinct)),
        env=kubernetes.kubectl_environment(),
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode != 0 or "Warning" in done.stderr:
        yield f"the API server rejects a combination of network and quorum system: {done.stderr}"


def released_chart_upgrades(kubernetes: ApiServer, released: Path) -> Iterator[str]:
    for name, topology in yaml.safe_load((released / "files/topologies.yaml").read_text()).items():
        release = Release(kubernetes, name)
        values = {"topology": f"{name}/{topology['regions'][-1]['name']}", "image": "synod:1"} | BOOTSTRAP
        values["adminToken"] = {"value": "a" * 16}
        release.apply(values, chart=released)
        kubernetes.call("PATCH", f"{release.stateful_set}/status", {"status": {"replicas": 1, "readyReplicas": 1}})
        settings = f"/api/v1/namespaces/{name}/configmaps/synod-settings"
        before = kubernetes.call("GET", settings)["data"]
        # The first upgrade lacks the defaults of newer values.
        release.apply({}, "--reuse-values")
        release.apply(values)
        if release.generation() != 1 or kubernetes.call("GET", settings)["data"] != before:
            yield f"{name}: upgrades with the old values change the settings, or restart the pods"
        release.helm("rollback", "synod", "1")


def earlier_installation_needs_the_step(release: Release, earlier: Path, released: Path) -> Iterator[str]:
    """An open installation of 0.7.0, whose values have only ever been reused."""

    def variables() -> Object:
        return chart_step.variables([release.kubernetes.call("GET", release.stateful_set)])

    release.apply({"image": "synod:1", "certificates": "secret"}, chart=earlier)
    release.kubernetes.call("PATCH", f"{release.stateful_set}/status", {"status": {"replicas": 3, "readyReplicas": 3}})
    if "the chart of 0.8.0" not in release.rejection({}, "--reuse-values"):
        yield "a release of 0.7.0 is upgraded directly"
    release.apply({}, "--reuse-values", chart=released)
    before, generation = variables(), release.generation()

    if "helm get notes" not in release.rejection({}, "--reuse-values"):
        yield "a release with detected defaults is upgraded without the step"
    noted = chart_step.noted_values(release.helm("get", "notes", "synod"))
    step = chart_step.named_values(release.rejection(noted, "--reuse-values"))
    if release.generation() != generation:
        yield "a rejected upgrade changes the StatefulSet"
    release.apply(chart_step.merge(noted, step), "--reuse-values")
    release.apply({}, "--reuse-values")
    if variables() != before:
        yield f"the step changes {before} to {variables()}"

    release.helm("rollback", "synod", "2")
    if variables() != before or "helm get notes" not in release.rejection({}, "--reuse-values"):
        yield "a rollback to before the step changes the behaviour, or lets the next upgrade skip the step"


def upgrade_faults(kubernetes: ApiServer, directory: Path) -> Iterator[str]:
    try:
        released = released_deploy(Path(mkdtemp(dir=directory))) / "chart"
        earlier = released_deploy(Path(mkdtemp(dir=directory)), RELEASE_0_7_0) / "chart"
    except subprocess.CalledProcessError:
        print("LEFT OUT: this clone does not have the commit of the release", file=sys.stderr)
        return
    yield from earlier_installation_needs_the_step(Release(kubernetes, "earlier"), earlier, released)
    yield from released_chart_upgrades(kubernetes, released)


def helm_installs_what_it_renders(kubernetes: ApiServer, synod: Path, directory: Path) -> Iterator[str]:
    """Apart from Secrets, the objects depend neither on the cluster, the date, nor secrets.yaml."""

    def without_secrets(text: str) -> list[Object]:
        return [item for item in parse(text) if item["kind"] != "Secret"]

    expired = {"bootstrapUntil": "2020-01-01T00:00:00Z"}
    secrets = issue(synod, directory / "pure", "regions")
    cases: dict[str, tuple[Object, Object]] = {"bare": ({"image": "synod:1"}, {}), "regions": (VALUES, secrets)}
    for name, (values, secrets) in cases.items():
        release, renderings = Release(kubernetes, name), []
        # Only Helm sees that the cluster is new, so the default of this value is a documented exception.
        values = values | {"adminToken": {"hashOnly": True}}
        secrets = secrets and chart_step.merge(secrets, {"adminToken": values["adminToken"]})
        for deadline, given in ((BOOTSTRAP, secrets), (expired, {}), ({}, secrets)):
            release.apply(values | deadline | given)
            made = without_secrets(release.helm("get", "manifest", "synod"))
            options = [f"--namespace={name}", "--no-hooks", "--kube-version=1.34.0", "--values=-"]
            options.append("--api-versions=monitoring.coreos.com/v1/PodMonitor")
            for files in (values | deadline, values | deadline | secrets):
                if without_secrets(helm("template", "synod", str(CHART), *options, given=json.dumps(files))) != made:
                    yield f"{name}: with {list(files)}, helm template and helm upgrade give different objects"
            renderings.append([item for item in made if item["metadata"]["name"] != "synod-founding"])
        if renderings != renderings[:1] * 3:
            yield f"{name}: the objects depend on the bootstrap deadline"


def issue(synod: Path, directory: Path, namespace: str = "shop") -> Object:
    """Returns new certificates as in secrets.yaml, from the CA in a directory, which is created if needed."""

    def certs(*arguments: str) -> None:
        subprocess.run(
            [synod, "certs", *arguments, f"--dir={directory}", "--cluster=shop"], stdout=subprocess.DEVNULL, check=True
        )

    if not directory.exists():
        certs("ca")
    files = {"ca.pem": (directory / "ca.pem").read_text()}
    for index, node in enumerate((2, 3)):
        certs("node", "--force", "--region=eu-1", f"--node={node}", f"--host=synod.{namespace}.svc")
        files |= {f"node-{index}.{kind}": (directory / f"node-{node}.{kind}").read_text() for kind in ("pem", "key")}
    tls = {"tls.crt": files["node-0.pem"], "tls.key": files["node-0.key"], "ca.crt": files["ca.pem"]}
    return {"certificateFiles": files, "tls": {"enabled": True, "files": tls}, "adminToken": {"value": "a" * 16}}


def trusting(secrets: Object, bundle: str) -> Object:
    """The same certificates, with these CAs."""
    changed = copy.deepcopy(secrets)
    changed["certificateFiles"]["ca.pem"] = changed["tls"]["files"]["ca.crt"] = bundle
    return changed


def secrets_follow_the_values(release: Release, synod: Path, directory: Path) -> Iterator[str]:
    first, renewed = issue(synod, directory / "ca"), issue(synod, directory / "ca")
    subprocess.run(
        [synod, "certs", "renew", "--ca", f"--dir={directory / 'ca'}"], stdout=subprocess.DEVNULL, check=True
    )
    renewed_ca, foreign = issue(synod, directory / "ca"), issue(synod, directory / "foreign")

    def expect(step: str, secrets: Object) -> Iterator[str]:
        if not release.has(secrets) or release.generation() != 1:
            yield f"after {step}, the Secrets have other files, or the StatefulSet has changed"

    if "secrets.yaml" not in release.rejection(VALUES):
        yield "an installation without certificates is not rejected"
    first["certificateFiles"]["crl.pem"] = CRL.format("first")
    release.apply(VALUES | first | BOOTSTRAP)
    release.kubernetes.call("PATCH", f"{release.stateful_set}/status", {"status": {"replicas": 2, "readyReplicas": 2}})
    yield from expect("the installation", first)
    if (size := len(release.secret("sh.helm.release.v1.synod.v1")["release"])) > MAX_RELEASE_BYTES:
        yield f"the release has {size} bytes"
    monitor = release.kubernetes.call("GET", "/apis/monitoring.coreos.com/v1/namespaces/shop/podmonitors/synod")[
        "spec"
    ]["podMetricsEndpoints"][0]
    if monitor.get("tlsConfig") != {
        "serverName": "synod.shop.svc",
        "ca": {"secret": {"name": "synod-tls", "key": "ca.crt"}},
    }:
        yield f"the PodMonitor cannot verify the nodes: {monitor}"

    renewed["certificateFiles"]["crl.pem"] = CRL.format("second")
    release.apply(renewed, "--reuse-values")
    yield from expect("a renewal", renewed)
    release.helm("rollback", "synod")
    if "certificateFiles is ignored" not in release.apply({}, "--reuse-values"):
        yield "no warning says that the files of an older revision are ignored"
    yield from expect("a rollback and an upgrade with its values", renewed)
    release.apply(VALUES | {"tls": {}})
    yield from expect("an upgrade without secrets.yaml", renewed)

    files = renewed["certificateFiles"]
    rejections: list[tuple[Object, str]] = [
        (foreign, "none of the CAs that the running pods trust"),
        ({"certificateFiles": files | {"crl.pem": CRL.format("first")}}, "would undo revocations"),
        ({"addedNodes": [4]}, "node-2.pem is missing"),
        (
            {"certificateFiles": files | {"node-0.pem": files["node-1.pem"]}},
            "node-0.pem is not the certificate of eu-1-0",
        ),
        ({"certificateFiles": files | {"node-0.key": "certs/node-2.key"}}, "private key in PEM format"),
        ({"tls": issue(synod, directory / "ca", "other")["tls"]}, "lacks the name synod.shop.svc"),
        ({"renewCertificates": "now"}, "synod certs renew"),
    ]
    for values, words in rejections:
        if words not in (error := release.rejection(VALUES | values)):
            yield f"{list(values)} is not rejected with {words!r}: {error}"
    fewer = {name: text for name, text in files.items() if not name.startswith("node-1.")}
    release.apply(VALUES | renewed | {"certificateFiles": fewer})
    yield from expect("an upgrade without the files of a running pod", renewed)
    release.apply(VALUES | renewed_ca)
    yield from expect("a renewal of the CA", renewed_ca)

    both = renewed_ca["certificateFiles"]["ca.pem"] + foreign["certificateFiles"]["ca.pem"]
    for secrets in (trusting(renewed_ca, both), foreign):
        release.apply(secrets, "--reuse-values")
        yield from expect("a step of a rotation of the CA", secrets)

    release.helm("uninstall", "synod")
    release.apply(VALUES)
    yield from expect("a reinstallation without secrets.yaml", foreign)
    another = issue(synod, directory / "another")
    release.apply(VALUES | another)
    if not release.has(another):
        yield "pods that are not ready cannot get another CA"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=lambda path: Path(path).resolve())
    synod = parser.parse_args().synod
    with TemporaryDirectory() as name, standalone(synod) as kubernetes, completing_jobs(kubernetes):
        define_custom_kinds(kubernetes)
        faults = [
            *secrets_follow_the_values(Release(kubernetes, "shop"), synod, Path(name)),
            *helm_installs_what_it_renders(kubernetes, synod, Path(name)),
            *combinations_are_accepted(kubernetes),
            *upgrade_faults(kubernetes, Path(name)),
        ]
    for fault in faults:
        print(fault, file=sys.stderr)
    combinations = f"{len(chart_layout.NETWORKS)} networks with {len(chart_layout.SYSTEMS)} systems"
    print(f"chart install: {combinations}, upgrades, certificates: {len(faults)} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
