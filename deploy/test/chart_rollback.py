#!/usr/bin/env python3
"""Checks with a real API server that no upgrade or rollback brings back a replaced admin token.

    chart_rollback.py --synod PATH
"""

import argparse
import subprocess
import sys
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from chart_install import completing_jobs
from rig.apiserver import ApiServer, standalone
from rig.repository import ROOT, released_deploy

FIRST, SECOND, THIRD = (letter * 16 for letter in "abc")
INSTALL = "helm -n synod install synod --create-namespace --set certificates=secret"
UPGRADE = "helm -n synod upgrade synod deploy/chart --reuse-values"
ROLLBACK = "helm -n synod rollback synod"
REPLACE = f"kubectl -n synod patch secret synod-operators -p 'stringData: {{token: {THIRD}}}'"
READ = "kubectl -n synod get secret synod-operators -o jsonpath={.data.token} | base64 -d"
REMOVE = "helm -n synod uninstall synod; kubectl -n synod delete secret synod-operators --ignore-not-found"

# Commands, and the token after them.
Steps = list[tuple[str, str]]
CURRENT: Steps = [
    (f"{INSTALL} deploy/chart --set adminToken.value={'z' * 16}; {REPLACE}; {UPGRADE}; {ROLLBACK}", THIRD),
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
    released = f"{REMOVE}; {INSTALL} {chart} --set adminToken.value={FIRST}"
    step = "--set compatibilityVersion=0.8,tls.enabled=false"
    step += ",settings.compaction.mode=off,settings.compaction.early=false"
    rejected = f"({UPGRADE} 2>&1 || true) | grep docs/upgrading.md"
    # Charts up to 0.7.0 have left this key beside a token that they derived from the CA's key.
    hashed = f"stringData: {{derived-hash: {sha256(FIRST.encode()).hexdigest()}}}"
    derived = f"kubectl -n synod patch secret synod-operators -p '{hashed}'"
    return [
        (f"{released}; {UPGRADE}; {ROLLBACK}", FIRST),
        (f"{UPGRADE} --set adminToken.value={SECOND}; {ROLLBACK}; {UPGRADE}", SECOND),
        (f"{released} --set compatibilityVersion=0.7; {rejected}", FIRST),
        (f"{derived}; {UPGRADE} {step} | grep 'token is derived'; {ROLLBACK}; {rejected}", FIRST),
        (f"{UPGRADE} {step} --set adminToken.value={SECOND} | (! grep 'token is derived'); {ROLLBACK}", SECOND),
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
        steps = CURRENT + steps_from_release(Path(directory))
        with standalone(synod) as kubernetes, completing_jobs(kubernetes):
            run_steps(kubernetes, steps)
    print(f"chart rollback: {len(steps)} steps, 0 faults")


if __name__ == "__main__":
    main()
