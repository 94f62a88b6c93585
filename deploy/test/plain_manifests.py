#!/usr/bin/env python3
"""Follows docs/reference/kustomize.md in a real API server, also from the manifests of the last release.

    plain_manifests.py --synod PATH
"""

import argparse
import json
import shlex
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "policy"))

import manifests
from chart_install import define_custom_kinds
from rig.apiserver import standalone
from rig.repository import manual, released_deploy

PAGE = "docs/reference/kustomize.md"
STATEFUL_SET = "/apis/apps/v1/namespaces/synod/statefulsets/synod"


class User:
    """Runs commands in a directory that contains deploy/."""

    def __init__(self, kubernetes, directory):
        self.kubernetes, self.directory = kubernetes, directory
        (directory / "deploy").symlink_to(manifests.DEPLOY)

    def run(self, script):
        environment = self.kubernetes.kubectl_environment()
        command = ["bash", "-e", "-o", "pipefail", "-c", script]
        done = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{script}\n{done.stderr}"
        return done.stdout

    def follow(self, words):
        """Runs a block of the page, without the lines that wait for pods."""
        lines = manual(PAGE, words).splitlines()
        self.run("\n".join(line for line in lines if "rollout status" not in line and "bootstrap" not in line))

    def generation(self):
        return self.kubernetes.call("GET", STATEFUL_SET)["metadata"]["generation"]

    def installation(self):
        """Everything that an upgrade must keep. Fails if an applied object is gone."""
        region = manifests.Region("", "", json.loads(self.run("kubectl get -f applied.yaml -o json"))["items"])
        variables = region.environment(0)
        token = variables["SYNOD_ADMIN_TOKEN_FILE"]
        volumes = {volume["name"]: volume for volume in region.pod["volumes"]}
        mounts = {mount["mountPath"]: volumes.get(mount["name"]) for mount in region.container["volumeMounts"]}
        policy = region.find("NetworkPolicy", "synod")
        return {
            "objects": [item["metadata"]["uid"] for item in region.objects],
            "claims": [claim["spec"] for claim in region.statefulset["spec"]["volumeClaimTemplates"]],
            "pods": [region.environment(index)["SYNOD_NODE"] for index in range(region.replicas)],
            "settings": [region.settings[key] for key in ("cluster", "data_dir", "system", "member")],
            "token": mounts[str(Path(token).parent)]["secret"]["secretName"],
            "client port": variables["SYNOD_ADMIN_CLIENT_PORT_OPERATIONS"],
            "TLS and history": [name for name in variables if "_TLS_" in name or "_COMPACTION_" in name],
            "certificates": mounts["/etc/synod/certificates"],
            "peers": policy and policy["spec"]["ingress"][0]["from"],
        }


def rendering_installs(user, synod):
    """One region of `synod init` gets its Secrets, although there are no hooks."""
    regions = "--network mcs --region us-east-1=3 --region eu-west-1=3 --region ap-northeast-1=3"
    user.run(f"{shlex.quote(str(synod))} init shop --kubernetes --image registry.example.com/synod:1 {regions}")
    script = manual(PAGE, "secrets.yaml").partition("until")[0].replace("--context $region", "")
    user.run(script.replace("us-east-1 eu-west-1 ap-northeast-1", "eu-west-1"))
    user.run("kubectl -n synod delete secret synod-certificates synod-tls synod-operators")
    user.run("kubectl -n synod delete statefulset synod")


def overlay_works(user):
    (user.directory / "overlay").mkdir()
    (user.directory / "overlay/kustomization.yaml").write_text(manual(PAGE, "newName"))
    user.run("cd overlay; kubectl apply -k .")
    images = user.run("kubectl -n synod get statefulset,job -o jsonpath='{..image}'")
    assert "example.org" in images and "example.com" not in images, f"the overlay gives the images {images}"

    user.run("kubectl -n synod delete job --selector app.kubernetes.io/name=synod-certifier")
    user.run("kubectl apply -f deploy/rendered/one-cluster/local/synod.yaml")
    user.run("kubectl -n synod delete statefulset,job,service,configmap --all")


def upgrade_keeps_installation(user, released, topology):
    """The last release's preset gets the present rendering, and then moves to Helm."""
    region = manifests.regions(topology)[-1]
    (user.directory / "values.yaml").write_text(json.dumps({"topology": f"{topology}/{region}"}))
    (user.directory / "applied.yaml").write_text((released / "rendered" / topology / region / "synod.yaml").read_text())
    user.run("kubectl apply -f applied.yaml")
    before = user.installation()

    user.run(f"kubectl apply -f {manifests.golden(topology, region)}")
    generation = user.generation()
    user.follow("--take-ownership")

    after = user.installation()
    assert after == before, f"{topology}: {[(before[k], after[k]) for k in before if before[k] != after[k]]}"
    assert user.generation() == generation, f"{topology}: the move to Helm restarts the pods"
    user.run("helm -n synod uninstall synod --no-hooks; kubectl -n synod delete configmap --all")


def named(name):
    return {"metadata": {"name": name}}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=Path)
    synod = parser.parse_args().synod.resolve()
    with standalone(synod) as kubernetes, TemporaryDirectory() as name:
        define_custom_kinds(kubernetes)
        user = User(kubernetes, Path(name))
        rendering_installs(user, synod)
        overlay_works(user)

        kubernetes.call("POST", "/api/v1/namespaces/synod/secrets", named("synod-operators"))
        (user.directory / "released").mkdir()
        released = released_deploy(user.directory / "released")
        for topology in manifests.topologies():
            upgrade_keeps_installation(user, released, topology)
    print("plain manifests: an overlay applies, and every topology of the last release upgrades and moves to Helm")


if __name__ == "__main__":
    main()
