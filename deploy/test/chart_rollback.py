#!/usr/bin/env python3
"""Checks with a real API server that no upgrade or rollback brings back a replaced admin token, and that a
token that is derived from the CA's key does not outlive that key.

    chart_rollback.py --synod PATH
"""

import argparse
import subprocess
import sys
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from rig.apiserver import ApiServer, standalone
from rig.repository import ROOT, manual, released_deploy

FIRST, SECOND, THIRD = (letter * 16 for letter in "abc")
INSTALL = "helm -n synod install synod --create-namespace --set certificates=secret"
UPGRADE = "helm -n synod upgrade synod deploy/chart --reuse-values"
ROLLBACK = "helm -n synod rollback synod"
CHART_MANUAL = "deploy/chart/README.md"
REPLACE = f"kubectl -n synod patch secret synod-operators -p 'stringData: {{token: {THIRD}}}'"
READ = "kubectl -n synod get secret synod-operators -o jsonpath={.data.token} | base64 -d"
REMOVE = "helm -n synod uninstall synod; kubectl -n synod delete secret/synod-operators configmap/synod-security --ignore-not-found"

# Commands, and the token after them.
Steps = list[tuple[str, str]]
CURRENT: Steps = [
    (f"{INSTALL} deploy/chart; {REPLACE}; {UPGRADE}; {ROLLBACK}", THIRD),
    (f"{UPGRADE} --set adminToken.value={FIRST}", FIRST),
    (f"{UPGRADE} --set adminToken.value={SECOND}; {ROLLBACK}", SECOND),
    (f"{UPGRADE} | grep 'adminToken.value is ignored'", SECOND),
]


def steps_from_release(directory: Path) -> Steps:
    try:
        chart = released_deploy(directory) / "chart"
    except subprocess.CalledProcessError:
        print("LEFT OUT: this clone does not have the commit of the release", file=sys.stderr)
        return []
    return [
        (f"{REMOVE}; {INSTALL} {chart} --set adminToken.value={FIRST}; {UPGRADE}; {ROLLBACK}", FIRST),
        (f"{manual(CHART_MANUAL, 'annotate secret')}{REPLACE}; {UPGRADE}; {ROLLBACK}", THIRD),
        (f"{UPGRADE} --set adminToken.value={SECOND}; {ROLLBACK}", SECOND),
    ]


def rotation_steps() -> Steps:
    def store_ca(key: str) -> str:
        secret = f"kubectl -n synod create secret generic synod-ca --from-literal=tls.key={key}"
        return f"{secret} --dry-run=client -o yaml | kubectl apply -f -"

    def upgrade(warning: str = "", options: str = "") -> str:
        warnings = f"$({UPGRADE} {options} | grep 'WARNING: the admin token' || true)"
        return f'[[ "{warnings}" == *"{warning}"* ]] || exit 1' if warning else f'test -z "{warnings}"'

    old, new = (sha256(f"admin token of example: {key}".encode()).hexdigest() for key in ("old", "new"))
    chosen = "d" * 64
    install = f"{REMOVE}; {store_ca('old')}; {INSTALL} --set topology=five-node-2-2-1/us-east-1"
    forget_hash = "kubectl -n synod patch secret synod-operators -p 'data: {derived-hash: null}'"
    return [
        (f"{install} deploy/chart; {upgrade('is derived')}", old),
        (f"{store_ca('new')}; {upgrade('has been replaced')}", new),
        (f"{ROLLBACK}; {upgrade('is derived')}", new),
        (f"{REPLACE.replace(THIRD, chosen)}; {store_ca('old')}; {upgrade()}", chosen),
        (f"{install} deploy/chart; {forget_hash}; {upgrade('is derived')}", old),
        (f"{store_ca('new')}; {upgrade('has been replaced')}", new),
        (f"{install} deploy/chart; {forget_hash}; {store_ca('new')}; {upgrade('earlier key')}", old),
        (upgrade(options=f"--set adminToken.value={chosen}"), chosen),
    ]


def run_steps(kubernetes: ApiServer, steps: Steps) -> None:
    environment = kubernetes.kubectl_environment()
    for commands, wanted in steps:
        script = f"({commands}) >/dev/null; {READ}"
        found = subprocess.check_output(["bash", "-e", "-o", "pipefail", "-c", script], cwd=ROOT, env=environment, text=True)
        assert found == wanted, f"after {commands}, the token is {found}, not {wanted}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=lambda path: Path(path).resolve())
    synod = parser.parse_args().synod
    with TemporaryDirectory(prefix="synod-rollback-") as directory:
        steps = CURRENT + steps_from_release(Path(directory)) + rotation_steps()
        with standalone(synod) as kubernetes:
            run_steps(kubernetes, steps)
    print(f"chart rollback: {len(steps)} steps, 0 faults")


if __name__ == "__main__":
    main()
