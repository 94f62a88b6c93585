"""The scenario `operator-goals`: tenants, survival goals and continuous backup."""

import json

import operator_tenants
from operators import MAIN, ORDERS, STATUS_PATHS, Operators, OperatorStep
from regions import REGIONS
from rig.apiserver import wait_for

GOAL = {"survive": "region", "home": "us-east-1", "adapt": True}


def wait_for_goal(operators: Operators, text: str, path: str = MAIN) -> None:
    wait_for(f"{path} has {text!r}", lambda: operators.first.api.call("GET", path)["status"].get("goal") == text)


def set_goals(operators: Operators) -> None:
    operators.patch({"quorums": GOAL})
    wait_for_goal(operators, "survive a region, adapting")
    operators.settle()
    status = operators.get("/v1/status")
    assert status["goal"]["in_force"] and status["home"] == "us-east-1", status

    here = ["us-east-1"]
    operators.create(ORDERS, {"cluster": "synod/main", "home": "eu-west-1", "survive": "zone"}, here)
    operators.condition("us-east-1", "Stalled", True, "add to acceptRisks: one-region", ORDERS)
    operators.patch({"acceptRisks": ["one-region"]}, ORDERS, here)
    wait_for_goal(operators, "survive a zone", ORDERS)
    operators.patch({"adapt": True}, ORDERS, here)
    wait_for_goal(operators, "survive a zone, adapting", ORDERS)


def keep_manual_goal(operators: Operators) -> None:
    """It outlasts the resource's goal and system, until the resource gets a goal again."""
    operators.synod("keyspace goal default --survive region")
    for region in REGIONS:
        operators.condition(region, "Stalled", True, "changed manually")
    operators.patch({"quorums": dict.fromkeys(GOAL) | {"system": "majority"}})
    for region in REGIONS:
        operators.condition(region, "Stalled", True, "synod keyspace goal default --none")
    wait_for_goal(operators, "survive a region")
    operators.patch({"quorums": GOAL | {"system": None}})
    wait_for_goal(operators, "survive a region, adapting")
    operators.settle()


def shrink_under_goal(operators: Operators) -> None:
    regions = [{"name": region, "nodes": 2 if region == "ap-northeast-1" else 3} for region in reversed(REGIONS)]
    operators.patch({"regions": regions})
    operators.settle()
    operators.wait_until_ready(8)
    for status in map(operators.get, STATUS_PATHS):
        assert len(status["members"]) == 8 and status["goal"]["adapt"], status


def report_failing_backup(operators: Operators) -> None:
    """Nothing listens at the endpoint, which is the pod's own loopback address."""
    values = {"url": "s3://backups/synod", "endpoint": "http://127.0.0.1:9000", "secret": "synod-bucket"}
    keys = "--from-literal=AWS_ACCESS_KEY_ID=id --from-literal=AWS_SECRET_ACCESS_KEY=key"
    operators.shell(f"kubectl --context ap-northeast-1 -n synod create secret generic synod-bucket {keys}")
    with (operators.directory / "ap-northeast-1.yaml").open("a") as file:
        print(f"continuousBackup: {json.dumps(values)}", file=file)
    helm = "helm --kube-context ap-northeast-1 -n synod"
    operators.shell(f"{helm} upgrade --install synod deploy/chart -f ap-northeast-1.yaml")
    operators.condition("ap-northeast-1", "ContinuousBackup", False, "Failing", seconds=600)


STEPS: list[OperatorStep] = [
    *operator_tenants.STEPS, set_goals, keep_manual_goal, shrink_under_goal, report_failing_backup,
]
