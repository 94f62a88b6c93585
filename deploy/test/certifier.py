#!/usr/bin/env python3
"""Runs the command of the chart's Job synod-certifier against a real API server, with the Job's own permissions.

certifier.py --synod PATH
"""

import argparse
import json
import shutil
import subprocess
from base64 import b64decode
from pathlib import Path
from tempfile import TemporaryDirectory

from helm import HelmError, Object, template
from rig.apiserver import ApiServer, standalone

LEAVES = {"synod-certificates", "synod-tls", "synod-client-root"}
SECRETS = "/api/v1/namespaces/synod/secrets"


def kubectl(kubernetes: ApiServer, *arguments: str, given: str = "") -> str:
    command = ["kubectl", "--namespace=synod", *arguments]
    return subprocess.check_output(command, input=given, env=kubernetes.kubectl_environment(), text=True)


def read_secrets(kubernetes: ApiServer) -> dict[str, dict[str, str]]:
    return {
        secret["metadata"]["name"]: {name: b64decode(text).decode() for name, text in secret["data"].items()}
        for secret in kubernetes.call("GET", SECRETS)["items"]
    }


def run_job(kubernetes: ApiServer, objects: list[Object], synod: str, copies: int = 1) -> set[str]:
    """Applies the Job, runs its command, and returns the Secrets that have changed. A failure raises RuntimeError."""
    own = [item for item in objects if item["metadata"]["name"].startswith("synod-certifier")]
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "synod"}}
    kubectl(kubernetes, "apply", "--validate=false", "-f-", given="".join(map(json.dumps, [namespace, *own])))
    (pod,) = (item["spec"]["template"]["spec"] for item in own if item["kind"] == "Job")

    before, account = read_secrets(kubernetes), kubernetes.directory
    (account / "token").write_text(kubectl(kubernetes, "create", "token", pod["serviceAccountName"]))
    (account / "namespace").write_text("synod")
    shutil.copy(kubernetes.ca_file, account / "ca.crt")
    command = [synod, *pod["containers"][0]["args"], f"--service-account-dir={account}"]
    address = {"KUBERNETES_SERVICE_HOST": kubernetes.host, "KUBERNETES_SERVICE_PORT": str(kubernetes.port)}
    pipe = subprocess.PIPE
    started = [subprocess.Popen(command, env=address, stdout=pipe, stderr=pipe, text=True) for _ in range(copies)]
    for process in started:
        errors = process.communicate(timeout=60)[1]
        if process.returncode != 0:
            raise RuntimeError(errors)
    return {name for name, files in read_secrets(kubernetes).items() if files != before.get(name)}


def verify(secret: dict[str, str], *checks: str) -> None:
    with TemporaryDirectory() as directory:
        Path(directory, "ca").write_text(secret["ca.crt"])
        command = ["openssl", "verify", "-CAfile", "ca", *checks]
        subprocess.run(command, input=secret["tls.crt"], cwd=directory, text=True, check=True)


def expect_error(words: str, function, *arguments, **options) -> None:
    try:
        function(*arguments, **options)
    except (HelmError, RuntimeError) as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"no error with {words!r}")


def check_job(kubernetes: ApiServer, synod: str) -> None:
    def run(copies: int = 1, **values: object) -> set[str]:
        return run_job(kubernetes, template(values), synod, copies)

    assert run(copies=3) == LEAVES | {"synod-ca", "synod-operators"}
    assert run(image="example.com/synod:2") == set()
    assert run(patches={"Job/synod-certifier": {"spec": {"template": {"spec": {"hostNetwork": True}}}}}) == set()
    assert run(addedNodes=[7]) == {"synod-certificates"}
    assert run(tls={"extraNames": ["db.example.com"]}, settings={"listen": {"domain": "kv.test"}}) == {"synod-tls"}
    for host in ("synod.synod.svc", "synod-0.synod-peers.synod.svc", "db.example.com", "orders.kv.test"):
        verify(read_secrets(kubernetes)["synod-tls"], "-verify_hostname", host, "-verify_ip", "127.0.0.1")
    for renewal, changed in (("first", LEAVES), ("second", LEAVES), ("first", set())):
        assert run(renewCertificates=renewal) == changed, renewal
    assert run(certificates="cert-manager") == set()
    own = {"certificates": "secret", "tls": {"secret": "synod-tls"}, "adminToken": {"existingSecret": True}}
    assert run(**own, renewCertificates="third") == {"synod-certificates"}
    expect_error("of the earlier cluster", run, cluster="other")

    command = [synod, "certs", "client", "--ca-secret=-", "--name=orders", "--secret=orders"]
    for _ in range(2):
        ca = kubectl(kubernetes, "get", "secret", "synod-ca", "--output=json")
        kubectl(kubernetes, "apply", "-f-", given=subprocess.check_output(command, input=ca, text=True))
    secrets = read_secrets(kubernetes)
    for name in ("orders", "synod-client-root"):
        verify(secrets[name] | {"ca.crt": secrets["synod-tls"]["ca.crt"]}, "-purpose", "sslclient")
        assert secrets[name]["ca.crt"] == secrets["synod-tls"]["ca.crt"]

    kubernetes.call("DELETE", f"{SECRETS}/synod-ca")
    assert run() == set()
    expect_error("create secret tls synod-ca", run, renewCertificates="fourth")


def check_existing_secrets() -> None:
    def stored(kind: str, name: str, data: Object) -> Object:
        return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": data}

    nodes, ca = stored("Secret", "synod-certificates", {}), stored("Secret", "synod-ca", {"tls.crt": "b2xk"})
    managed = {"certificates": "cert-manager"}
    for values in (managed, {"renewCertificates": "first"}):
        expect_error("create secret tls synod-ca", template, values, running=[nodes])
    expect_error("replaces the CA", template, managed | {"certManagerCA": True}, running=[nodes, ca])
    bundle = stored("ConfigMap", "synod-authority", {"ca.pem": "new"})
    expect_error("must contain tls.crt", template, managed | {"existingCA": True}, running=[nodes, ca, bundle])
    bundle["data"]["ca.pem"] = "old\nnew"
    objects = json.dumps(template(managed | {"existingCA": True}, running=[nodes, ca, bundle]))
    assert "synod-authority" in objects and "synod-client-root" in objects
    assert "renewBefore" not in objects, "cert-manager would renew in a loop if the issuer shortens the lifetime"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--synod", type=Path, required=True)
    binary = parser.parse_args().synod.resolve()
    check_existing_secrets()
    with standalone(binary) as server:
        check_job(server, str(binary))
    print("the certifier: 0 faults")
