"""The scenario `first-month`: after the installation, docs/operating/kubernetes.md."""

import json
import shutil
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import guide
from continuous_backup import CREDENTIALS, start_s3_server
from harness import CLUSTER, ETCDCTL, IMAGE, NEW_IMAGE, NODES, SYNOD, is_running, wait_for
from regions import (
    ADDED_REGION,
    REGIONS,
    Regions,
    check_printed_commands,
    helm_upgrade,
    printed_commands,
    wait_for_output,
)
from rig.repository import manual

PAGE = "docs/operating/kubernetes.md"
NODES_PER_REGION = 3
WRONG_IMAGE = "registry.example.com/synod:0.81"
BUCKET_KEYS = [(f'"${name}"', value) for name, value in CREDENTIALS.items()]
# Longer than a pod waits for its permit in a cluster that is being deleted.
PERMIT_WAIT_SECONDS = 70


def follow_init(regions: Regions, words: str, *replacements: tuple[str, str]) -> None:
    check_printed_commands(regions.follow(PAGE, words, *replacements), manual(PAGE, words))


def follow_everywhere(regions: Regions, words: str, *replacements: tuple[str, str]) -> None:
    """Runs the block's loop for all regions at once, so that only the permits order the restarts."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda region: regions.follow(PAGE, words, (" ".join(REGIONS), region), *replacements), REGIONS))


def wait_for_voters(regions: Regions, names: set[str]) -> None:
    """These must be the only members, and the only pods."""
    def voters() -> dict[str, bool]:
        return {name: member["voter"] and member["connected"] for name, member in regions.first.members().items()}

    for region, harness in regions.all.items():
        harness.wait_until_ready(sum(name.startswith(region) for name in names))
    wait_for(f"the voters are {sorted(names)}", lambda: voters() == dict.fromkeys(names, True))


def wait_for_image(regions: Regions, image: str) -> None:
    wait_for(f"all pods have {image}", lambda: regions.images() == {image}, 600)
    wait_for_voters(regions, regions.members())


def check_rejected(regions: Regions, commands: dict[str, str]) -> None:
    """Runs all commands at once. Each must fail with these words in its message, and stop no pod."""
    pods = regions.uids()
    with ThreadPoolExecutor() as pool:
        errors = list(pool.map(lambda command: regions.shell(command, fails=True), commands))
    for error, words in zip(errors, commands.values(), strict=True):
        assert words in error, f"{words!r} is missing from:\n{error}"
    assert regions.uids() == pods, "a rejected change has stopped a pod"


def wait_for_backup(regions: Regions) -> None:
    """A restore from the bucket must reach the current revision."""
    revision = json.loads(regions.first.shell(f"{ETCDCTL} get hello -w json"))["header"]["revision"]

    def is_archived() -> bool:
        (listed,) = json.loads(regions.first.shell(f"{SYNOD} backup list -o json"))
        return any(window["to"]["revision"] >= revision for window in listed["windows"])

    wait_for_output("the bucket has the current writes", is_archived)
    regions.first.shell(f"{SYNOD} backup verify")


def add_backups(regions: Regions) -> None:
    endpoint = ("secret: synod-bucket", f'secret: synod-bucket, endpoint: "{start_s3_server(regions.first)}"')
    follow_everywhere(regions, "continuousBackup", endpoint, *BUCKET_KEYS)
    wait_for_backup(regions)


def upgrade(regions: Regions) -> None:
    regions.shell(f"./dev image --push {NEW_IMAGE}")
    follow_everywhere(regions, "0.8.0|/synod:0.8.1")
    assert regions.images() == {NEW_IMAGE}


def try_what_cannot_start(regions: Regions) -> None:
    """An image that does not exist, a setting that names a missing file, and pods that fit on no machine."""
    mistakes = [f"image={WRONG_IMAGE}", "settings.client_tls.client_crl_file=/missing.pem", "nodeSelector.pool=typo"]
    commands = [f"{helm_upgrade(region)} --set {value}" for region, value in zip(REGIONS, mistakes, strict=True)]
    check_rejected(regions, dict(zip(commands, ["synod-preflight", "/missing.pem", "synod-preflight"], strict=True)))


def try_wrong_image_without_hook(regions: Regions) -> None:
    """Each region loses a pod for good. Then a second one is deleted in each, which the quorum needs."""
    def is_stuck(region: str) -> bool:
        return "ImagePull" in json.dumps(regions.all[region].pods().get("synod-2", {}).get("status"))

    regions.shell("\n".join(f"{helm_upgrade(region)} --no-hooks --set image={WRONG_IMAGE}" for region in REGIONS))
    wait_for("two pods cannot pull their image", lambda: sum(map(is_stuck, REGIONS)) == 2)
    # The third waits until their permits end, which would take ten minutes.
    for region in list(filter(is_stuck, REGIONS)):
        regions.first.shell(f"{SYNOD} maintenance end {region}-2")
    wait_for("three pods cannot pull their image", lambda: all(map(is_stuck, REGIONS)))
    for region in REGIONS:
        regions.all[region].shell("kubectl -n synod delete pod synod-1 --wait=false")
    time.sleep(PERMIT_WAIT_SECONDS)
    for region in REGIONS:
        pod = regions.all[region].pods()["synod-1"]
        assert is_running(pod) and pod["metadata"]["deletionGracePeriodSeconds"] > 24 * 3600, pod
    print(f"    with three pods stuck: {regions.check_writes(time.time(), REGIONS)}", flush=True)

    regions.shell("\n".join(map(helm_upgrade, REGIONS)))
    wait_for_image(regions, NEW_IMAGE)


def roll_back(regions: Regions) -> None:
    follow_everywhere(regions, "0.8.1|/synod:0.8.0")
    assert regions.images() == {IMAGE}


def add_node(regions: Regions) -> None:
    regions.shell("cp -r shop/eu-west-1 outdated")
    follow_init(regions, "--add-node")
    wait_for_voters(regions, regions.members() | {"eu-west-1-3"})


def try_to_drop_member(regions: Regions) -> None:
    """The previous revision and the outdated files both lack the added node."""
    helm = "helm --kube-context eu-west-1 -n synod"
    check_rejected(regions, {f"{helm} rollback synod": "eu-west-1-3"})
    # Helm takes no upgrade until the rollback is concluded.
    history, pods = json.loads(regions.shell(f"{helm} history synod -o json")), regions.uids()
    regions.shell(f"{helm} rollback synod {next(one['revision'] for one in history if one['status'] == 'deployed')}")
    check_rejected(regions, {helm_upgrade("eu-west-1").replace("shop/eu-west-1", "outdated"): "eu-west-1-3"})
    assert regions.uids() == pods


def remove_node(regions: Regions) -> None:
    follow_init(regions, "--remove-node")
    wait_for_voters(regions, regions.members())


def add_region(regions: Regions) -> None:
    follow_init(regions, "--add-region", *BUCKET_KEYS)
    wait_for_voters(regions, regions.members(ADDED_REGION))
    guide.connect_application(regions, ADDED_REGION)
    check_status(regions)


def remove_region(regions: Regions) -> None:
    regions.all[ADDED_REGION].stop_writer()
    follow_init(regions, "--remove-region")
    wait_for_voters(regions, regions.members())


def reboot_without_volume(regions: Regions) -> None:
    """The PersistentVolume of eu-west-1-1 remains, so its claim stays `Bound`."""
    harness = regions.all["eu-west-1"]
    machine = f"eu-west-1/{harness.machine_of('synod-1')}"
    claim = harness.api.call("GET", "/api/v1/namespaces/synod/persistentvolumeclaims/data-synod-1")
    harness.stop_writer()
    harness.shell(f"{CLUSTER} power-off {machine}")
    shutil.rmtree(harness.state / "volumes" / claim["spec"]["volumeName"])
    harness.shell(f"{CLUSTER} power-on {machine}")
    guide.start_application(harness)
    wait_for("the kubelet misses the volume", lambda: "FailedMount" in harness.shell("kubectl -n synod events"))


def replace_volume(regions: Regions, page: str, words: str) -> None:
    before = regions.first.members()["eu-west-1-1"]["incarnation"]
    regions.follow(page, words)
    wait_for("a new incarnation", lambda: regions.first.members()["eu-west-1-1"]["incarnation"] > before)
    wait_for_voters(regions, regions.members())


def lose_volume(regions: Regions) -> None:
    reboot_without_volume(regions)
    replace_volume(regions, PAGE, "data-synod-1 --wait")


def remove_initial_pod(regions: Regions) -> None:
    """Runs the commands that `synod init` prints, unchanged."""
    commands = printed_commands(regions.shell("synod init shop --remove-node ap-northeast-1"))
    regions.first.shell("\n".join(commands))
    wait_for_voters(regions, regions.members() - {"ap-northeast-1-2"})


def renew_certificates(regions: Regions) -> None:
    def served() -> set[str]:
        return {ssl.get_server_certificate((pod["status"]["podIP"], 7480), timeout=10) for pod in regions.pods()}

    pods, before = regions.uids(), served()
    regions.follow(PAGE, "certs renew")
    for region in REGIONS:
        # This makes the kubelet update the pods' volumes at once.
        regions.all[region].shell(f"kubectl -n synod annotate pods {NODES} --overwrite changed={time.time()}")
    wait_for("all nodes have new certificates", lambda: not served() & before)
    assert regions.uids() == pods


def check_status(regions: Regions) -> None:
    def is_healthy() -> bool:
        status = regions.first.shell(f"{SYNOD} status")
        assert "writes work" in status and "no node is down" in status, status
        settings = json.loads(regions.first.shell(f"{SYNOD} status -o json"))[0]["settings"]
        assert settings == {"differences": [], "not_compared": [], "bucket_errors": []}, settings
        return True

    wait_for_output("a healthy status", is_healthy)
    wait_for_backup(regions)


STEPS: list[Callable[[Regions], None]] = [
    guide.install, guide.connect_applications, guide.monitor, guide.change_quorum_system, guide.lose_region,
    add_backups, upgrade, try_what_cannot_start, try_wrong_image_without_hook, roll_back,
    add_node, try_to_drop_member, remove_node, add_region, remove_region, lose_volume, remove_initial_pod,
    renew_certificates, check_status,
]
