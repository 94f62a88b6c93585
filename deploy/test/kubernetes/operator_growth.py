"""The scenario `operator-growth`: three nodes in one Kubernetes cluster become six, and then a grid."""

from collections import Counter

from harness import UPGRADE
from operators import BOOTSTRAP, MAIN, ORDERS, PLAINTEXT, REFERENCE, STATUS_PATHS, VALUES, Operators, OperatorStep
from rig.apiserver import wait_for
from rig.gateway import Object
from rig.repository import manual

REGION = "local"
GRID = "grid zones rows/columns"


def voters_by_zone(status: Object) -> list[int]:
    return sorted(Counter(member["zone"] for member in status["members"] if member["voter"]).values())


def wait_for_voters(operators: Operators, per_zone: int) -> None:
    """Waits until both keyspaces have this many voters in each of three zones, and no other members."""
    for path in STATUS_PATHS:

        def has_them(path: str = path) -> bool:
            status = operators.get(path)
            return voters_by_zone(status) == [per_zone] * 3 and len(status["members"]) == 3 * per_zone

        wait_for(f"{path} has {per_zone} voters in each zone", has_them)


def install_three_nodes(operators: Operators) -> None:
    # Each machine will run two nodes.
    (operators.directory / "values.yaml").write_text(VALUES + PLAINTEXT + "resources: {cpu: 100m, memory: 512Mi}\n")
    operators.shell(f"{UPGRADE} --create-namespace")
    operators.install_operators()
    operators.shell(BOOTSTRAP)
    operators.create(MAIN, {"regions": [{"name": REGION, "nodes": 3}]})
    operators.wait_until_ready(3)
    wait_for("all zones are recorded", lambda: voters_by_zone(operators.get("/v1/status")) == [1, 1, 1])
    operators.create(ORDERS, {"cluster": "synod/main", "home": REGION})
    operators.condition(REGION, "Ready", True, path=ORDERS)
    operators.settle()
    operators.start_writers()


def grow_to_six(operators: Operators) -> None:
    """This needs no accepted risk, and no restart."""
    pods = operators.uids()
    operators.shell(manual(REFERENCE, "addedNodes: [4, 5, 6]"))
    operators.wait_until_ready(6)
    operators.settle()
    wait_for_voters(operators, 2)
    assert pods < operators.uids()


def change_to_grid(operators: Operators) -> None:
    operators.patch({"quorums": {"system": GRID}})
    operators.condition(REGION, "Stalled", True, "add to acceptRisks: one-zone-stops")
    assert operators.get("/v1/status")["quorum_system"] == "majority"
    operators.shell(manual(REFERENCE, GRID))
    operators.settle()
    status = operators.get("/v1/status")
    assert status["quorum_system"] == GRID and voters_by_zone(status) == [2, 2, 2], status


def shrink_to_three(operators: Operators) -> None:
    quorums = {"system": "majority", "acceptRisks": None}
    operators.patch({"regions": [{"name": REGION, "nodes": 3}], "quorums": quorums})
    operators.settle()
    operators.wait_until_ready(3)
    wait_for_voters(operators, 1)


STEPS: list[OperatorStep] = [install_three_nodes, grow_to_six, change_to_grid, shrink_to_three]
