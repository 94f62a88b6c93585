"""The steps of scenario.py that install the last release with Helm or its plain manifests, and upgrade it."""

import json
import re
from pathlib import Path

from harness import CHART_MANUAL, ETCDCTL, IMAGE, ROLLOUT, UPGRADE, Harness, Step, wait_for
from production import check_administration_is_closed
from rig.repository import manual, released_deploy

OLD_IMAGE = "registry.example.com/synod:released"
KUSTOMIZE_MANUAL = "docs/reference/kustomize.md"
RENDER = "helm template synod deploy/chart -n synod --no-hooks -f values.yaml"
BOOTSTRAP = "until kubectl -n synod exec synod-0 -- synod bootstrap; do sleep 5; done"


def unpack_release(harness: Harness) -> Path:
    harness.shell(f"mkdir released; ./dev image --push {OLD_IMAGE} --binary bin/synod-released")
    return released_deploy(harness.directory / "released")


def install_with_helm(harness: Harness) -> None:
    commands = manual(str(unpack_release(harness).parent / CHART_MANUAL), "--create-namespace")
    harness.shell(f"cd released\n{commands.replace(IMAGE, OLD_IMAGE)}cp values.yaml ..")
    harness.start_writer()


def install_with_earlier_defaults(harness: Harness) -> None:
    """The plain manifests of an installation that came from 0.7.0."""
    unpack_release(harness)
    (harness.directory / "values.yaml").write_text("")
    harness.set_values(compatibilityVersion="0.7", image=OLD_IMAGE)
    harness.shell(f"kubectl create namespace synod; {RENDER.replace('deploy/', 'released/deploy/')} >applied.yaml")
    harness.shell(f"kubectl apply -f applied.yaml; {BOOTSTRAP}; {ROLLOUT}")
    harness.start_writer_with(None)


def upgrade_and_compare(harness: Harness, commands: str) -> None:
    """The writer continues. The token and the members' disks stay too."""
    def observe() -> object:
        token = harness.shell("kubectl -n synod get secret synod-operators -o jsonpath={.data.token}")
        return token, {name: member["incarnation"] for name, member in harness.members().items()}

    before = observe()
    harness.shell(f"{commands}\n{ROLLOUT}")
    harness.wait_until_ready()
    assert observe() == before
    check_administration_is_closed(harness)
    for pod in harness.pods().values():
        assert pod["spec"]["containers"][0]["image"] == IMAGE, pod


def upgrade_with_reused_values(harness: Harness) -> None:
    upgrade_and_compare(harness, f"helm -n synod upgrade synod deploy/chart --reuse-values --set image={IMAGE}")


def check_no_restart(harness: Harness, commands: str) -> None:
    pods = harness.uids()
    harness.shell(f"{commands}\n{ROLLOUT}")
    assert harness.uids() == pods


def upgrade_with_values_file(harness: Harness) -> None:
    harness.set_values(image=IMAGE)
    check_no_restart(harness, UPGRADE)


def skip_upgrade_step(harness: Harness) -> None:
    """The chart rejects the old value. Without it, the Job that Argo CD would run rejects the new defaults."""
    harness.set_values(image=IMAGE)
    assert "docs/upgrading.md" in harness.shell(RENDER, fails=True)

    job = "--selector app.kubernetes.io/name=synod-preflight"
    hooks = RENDER.replace("--no-hooks", "--show-only templates/preflight.yaml") + " --set compatibilityVersion="
    harness.shell(f"{hooks} | kubectl apply -f -; kubectl -n synod wait job {job} --for condition=Failed --timeout 3m")
    assert "docs/upgrading.md" in harness.shell(f"kubectl -n synod logs {job} --tail 30")
    harness.shell(f"{hooks} | kubectl delete -f -")


def take_upgrade_step(harness: Harness) -> None:
    """The writer still needs no TLS, and no history is compacted."""
    harness.set_values(**json.loads(re.findall(r"{.*}", harness.shell(RENDER, fails=True))[0]))
    upgrade_and_compare(harness, f"{RENDER} | kubectl apply -f -")
    for pod in harness.pods().values():
        variables = {variable["name"]: variable.get("value") for variable in pod["spec"]["containers"][0]["env"]}
        assert (variables["SYNOD_COMPACTION_MODE"], variables["SYNOD_COMPACTION_EARLY"]) == ("off", "false"), pod


def move_to_helm(harness: Harness) -> None:
    check_no_restart(harness, manual(KUSTOMIZE_MANUAL, "--take-ownership") + UPGRADE)


def adopt_new_defaults(harness: Harness) -> None:
    """The writer cannot change to TLS, so another one continues."""
    harness.upgrade(tls={}, settings={})
    harness.shell(ROLLOUT)
    harness.start_writer()
    check_administration_is_closed(harness)
    listing = f"{ETCDCTL} member list"
    wait_for("the client URLs", lambda: harness.shell(listing).count("https://synod.synod.svc:2379") == 3)


FROM_HELM: list[Step] = [install_with_helm, upgrade_with_reused_values, upgrade_with_values_file]
FROM_MANIFESTS: list[Step] = [
    install_with_earlier_defaults, skip_upgrade_step, take_upgrade_step, move_to_helm, adopt_new_defaults,
]
