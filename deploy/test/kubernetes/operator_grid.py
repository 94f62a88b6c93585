"""The scenario `operator-grid`: restarts in a grid, which commits only while one region has all its nodes."""

import operator_lifecycle
from harness import NEW_IMAGE
from invariants import QuorumCheck
from operators import PLAINTEXT, Operators, OperatorStep, create_node_certificates, install_nine_nodes, wait_for_zones

PEER_RANGES = "peerRanges: [10.1.0.0/16, 10.2.0.0/16, 10.3.0.0/16]\n"


def install(operators: Operators) -> None:
    create_node_certificates(operators)
    install_nine_nodes(operators, "grid-3x3", PLAINTEXT + PEER_RANGES)
    operators.start_writers()


def upgrade(operators: Operators) -> None:
    """Region by region, and one pod at a time."""
    operators.shell(f"./dev image --push {NEW_IMAGE}")
    with QuorumCheck(operators, spare=1):
        operators.patch({"image": NEW_IMAGE})
        operators.settle(1200)
    assert operators.images() == {NEW_IMAGE}
    pods = [pod for region in operator_lifecycle.ORDER for pod in operators.all[region].pods().values()]
    created = [pod["metadata"]["creationTimestamp"] for pod in pods]
    assert max(created[:3]) < min(created[3:6]) and max(created[3:6]) < min(created[6:]), created
    wait_for_zones(operators)
    operators.settle()


def drain(operators: Operators) -> None:
    operator_lifecycle.drain(operators, spare=2)


STEPS: list[OperatorStep] = [install, upgrade, drain]
