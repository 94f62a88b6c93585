"""The scenario `operator-first-month`, in which the operator's guide replaces the steps for upgrades and members."""

from collections.abc import Callable

import first_month
import guide
from continuous_backup import CREDENTIALS
from first_month import WRONG_IMAGE, wait_for_image, wait_for_voters
from harness import IMAGE, NEW_IMAGE, wait_for
from operators import wait_for_condition
from regions import ADDED_REGION, Regions

PAGE = "docs/operating/operator.md"
# The operator restarts one pod at a time, so fewer pods save minutes.
NODES_PER_REGION = 2
UPGRADE = "s|/synod:0.8.0|/synod:0.8.1|"


def install_operator(regions: Regions) -> None:
    pods = regions.uids()
    for words in ("./dev image", "operator: true", "cat >shop/synodcluster.yaml"):
        regions.follow(PAGE, words)
    assert regions.uids() == pods


def upgrade(regions: Regions) -> None:
    regions.shell(f"./dev image --push {NEW_IMAGE}")
    regions.follow(PAGE, UPGRADE)
    assert regions.images() == {NEW_IMAGE}


def try_wrong_image(regions: Regions) -> None:
    """The upgrade must halt at its first pod."""
    def is_halted() -> bool:
        conditions = regions.first.shell("kubectl -n synod get synodcluster main -o jsonpath={.status.conditions}")
        return WRONG_IMAGE in regions.images() and "waiting for the upgrade of ap-northeast-1" in conditions

    pods = regions.uids()
    wrong = f"s|{NEW_IMAGE}|{WRONG_IMAGE}|"
    regions.follow(PAGE, UPGRADE, (UPGRADE, wrong), ("--timeout 1h", "--timeout 20s && exit 1 || true"))
    wait_for("the other regions wait", is_halted)
    regions.follow(PAGE, UPGRADE, (UPGRADE, f"s|{WRONG_IMAGE}|{NEW_IMAGE}|"))
    wait_for_image(regions, NEW_IMAGE)
    assert len(pods - regions.uids()) == 1


def roll_back(regions: Regions) -> None:
    regions.follow(PAGE, UPGRADE, (UPGRADE, f"s|{NEW_IMAGE}|{IMAGE}|"))
    assert regions.images() == {IMAGE}


def add_node(regions: Regions) -> None:
    regions.follow(PAGE, "--add-node")
    wait_for_voters(regions, regions.members() | {f"eu-west-1-{regions.nodes}"})


def remove_node(regions: Regions) -> None:
    regions.follow(PAGE, "--remove-node")
    wait_for_voters(regions, regions.members())


def add_region(regions: Regions) -> None:
    # The values name this Secret.
    keys = " ".join(f"--from-literal={name}={value}" for name, value in CREDENTIALS.items())
    regions.all[ADDED_REGION].shell("kubectl create namespace synod")
    regions.all[ADDED_REGION].shell(f"kubectl -n synod create secret generic synod-bucket {keys}")
    regions.follow(PAGE, "--add-region")
    wait_for_voters(regions, regions.members(ADDED_REGION))
    guide.connect_application(regions, ADDED_REGION)
    first_month.check_status(regions)


def remove_region(regions: Regions) -> None:
    regions.all[ADDED_REGION].stop_writer()
    regions.follow(PAGE, "--remove-region")
    wait_for_voters(regions, regions.members())


def lose_volume(regions: Regions) -> None:
    """The operator names the remedy after five minutes."""
    remedy = "delete --wait=false pvc/data-synod-1 pod/synod-1"
    first_month.reboot_without_volume(regions)
    wait_for_condition(regions.all["eu-west-1"], "Stalled", True, remedy, seconds=480)
    first_month.replace_volume(regions, PAGE, remedy)


def remove_initial_pod(regions: Regions) -> None:
    replacements = ("nodes: 3", "nodes: 2"), ("nodes: 4", "nodes: 3"), ("data-synod-3", "data-synod-2")
    regions.follow(PAGE, "--remove-node", *replacements)
    wait_for_voters(regions, regions.members() - {f"eu-west-1-{regions.nodes - 1}"})


STEPS: list[Callable[[Regions], None]] = [
    guide.install, guide.connect_applications, first_month.add_backups, install_operator,
    upgrade, try_wrong_image, roll_back, add_node, remove_node, add_region, remove_region, lose_volume,
    remove_initial_pod, first_month.renew_certificates, first_month.check_status,
]
