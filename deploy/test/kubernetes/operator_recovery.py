"""The scenario `operator-recovery`: one of two datacentres is lost, as in docs/install/two-datacentres.md."""

import re
import time

from harness import CHART_MANUAL, count_restarts
from operators import MAIN, ORDERS, PLAINTEXT, STATUS_PATHS, Operators, OperatorStep, list_orders, put_order
from rig.apiserver import wait_for
from rig.repository import manual

GUIDE = "docs/install/two-datacentres.md"
SITES = LOST, SURVIVOR = ["dc1", "dc2"]
ORDERS_HOST, ORDERS_SYSTEM = "orders.synod.example", "counts 2/3"
REJOIN = "synod recover --rejoin"
IN_SURVIVING_POD = f"kubectl --context {SURVIVOR} -n synod exec synod-0 --"
# Several reconciliations of each operator.
OBSERVATION_SECONDS = 25


def run_on_survivor(operators: Operators, words: str) -> None:
    """Runs the guide's block with these words."""
    operators.shell(manual(GUIDE, words).replace("synod recover", f"{IN_SURVIVING_POD} synod recover"))


def check_voters(operators: Operators, sites: list[str]) -> None:
    for status in map(operators.get, STATUS_PATHS):
        voters = {member["name"]: member["voter"] for member in status["members"]}
        assert voters == {f"{site}-{index}": site in sites for site in SITES for index in range(2)}, status


def check_operators_change_nothing(operators: Operators) -> None:
    def observe() -> tuple[list[int], list[int]]:
        return [operators.get(path)["epoch"] for path in STATUS_PATHS], list(map(count_restarts, operators.pods()))

    before = observe()
    time.sleep(OBSERVATION_SECONDS)
    assert observe() == before, (before, observe())
    check_voters(operators, [SURVIVOR])
    operators.condition(SURVIVOR, "Recovering", True, f"{REJOIN} {LOST}-0,{LOST}-1")
    operators.condition(SURVIVOR, "Stalled", True, REJOIN)
    operators.condition(SURVIVOR, "Reconciling", True, REJOIN, ORDERS)


def install_two_sites(operators: Operators) -> None:
    for harness in operators.all.values():
        harness.shell("kubectl label nodes --all synod.dev/dedicated=true")
    values = f"{PLAINTEXT}operator: true\n" + "settings: {listen: {domain: synod.example}, "
    operators.shell(manual(CHART_MANUAL, "cat >sites.yaml").replace("settings: {", values))
    operators.wait_until_ready(4)
    operators.start_writers()
    operators.install_operators()
    regions = [{"name": site, "nodes": 2} for site in SITES]
    operators.create(MAIN, {"regions": regions, "quorums": {"system": "majority"}})
    operators.create(ORDERS, {"cluster": "synod/main", "home": LOST, "system": ORDERS_SYSTEM})
    operators.settle()
    operators.condition(SURVIVOR, "Ready", True, path=ORDERS)
    wait_for("a write in orders", lambda: put_order(operators.address(), ORDERS_HOST, "before"))


def recover(operators: Operators) -> None:
    pods = operators.uids()
    operators.power_off(LOST)
    advice = f"synod recover --lost {LOST}-0,{LOST}-1 --dry-run"
    operators.condition(SURVIVOR, "Ready", False, advice)
    verdicts = operators.shell(f"{IN_SURVIVING_POD} {advice}")
    assert verdicts.count("no acknowledged write is lost") == len(STATUS_PATHS), verdicts
    assert "recovery" not in operators.get("/v1/status"), "a recovery has started by itself"
    run_on_survivor(operators, "--dry-run")
    wait_for("a write in orders", lambda: put_order(operators.address(), ORDERS_HOST, "during"))
    operators.condition(SURVIVOR, "Ready", True)
    check_operators_change_nothing(operators)
    assert operators.uids() == pods


def return_fenced(operators: Operators) -> None:
    """The pods of the lost site run, are not ready, and are not replaced."""
    def count_fenced() -> int:
        return len(list(operators.first.state.glob("volumes/*/node/fenced/*/recovery.json")))

    pods = operators.uids()
    operators.power_on(LOST)
    wait_for("both nodes have set their data aside", lambda: count_fenced() == 2)
    wait_for("the fenced pods are not ready", lambda: not operators.addresses(LOST))
    operators.condition(LOST, "Ready", False, REJOIN)
    check_operators_change_nothing(operators)
    assert not operators.addresses(LOST), "a fenced pod is ready"
    assert operators.uids() == pods


def rejoin(operators: Operators) -> None:
    pods = operators.uids()
    run_on_survivor(operators, "--rejoin")
    operators.wait_until_ready(4)
    operators.settle()
    for site, harness in operators.all.items():
        for kind in ("Reconciling", "Stalled"):
            operators.condition(site, kind, False, path=ORDERS)
        log = harness.shell("kubectl -n synod logs deployment/synod-operator")
        assert not re.search("reconfiguring to|changing the quorum system", log), f"{site} has made a change:\n{log}"
    check_voters(operators, SITES)
    assert [operators.get(path)["quorum_system"] for path in STATUS_PATHS] == ["majority", ORDERS_SYSTEM]
    for address in operators.addresses(LOST):
        assert list_orders(address, ORDERS_HOST) == {"before", "during"}
    assert operators.uids() == pods
    operators.start_writers()


STEPS: list[OperatorStep] = [install_two_sites, recover, return_fenced, rejoin]
