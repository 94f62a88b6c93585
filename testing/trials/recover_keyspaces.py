"""The keyspaces of the recovery trials, and the settings that they must keep."""

from collections.abc import Container
from dataclasses import dataclass
from typing import Any

from recover_sites import Sites

OWN_URL = "s3://backups/placed"
RISKS = [f"--accept-risk={risk}" for risk in ("one-region", "one-region-stops", "one-zone-stops", "one-node-stops")]
HOME_WEIGHTS = "--system=weighted 4/4 of (1=2, 2=2, 3, 4, 5)"
MAJORITY = "--system=majority"
POLICY_FIELDS = ["id", "home", "write_limit", "size_limit", "read_everywhere", "survive", "adapt", "regions", "backup"]
# A node of dc2, which has a replica of each of these keyspaces.
OBSERVER = 2


@dataclass(frozen=True)
class Layout:
    regions: list[str]
    # The options of `keyspace create`; for `default`, those of `quorum apply`.
    keyspaces: dict[str, list[str]]
    # The keyspaces that commit within dc1.
    lossy: set[str]


TWO_SITES = Layout(
    ["dc1", "dc1", "dc2", "dc2"],
    {
        "default": [],
        "plain": ["--home=dc2", MAJORITY],
        "counts": ["--home=dc1", "--system=counts 2/3"],
        "weights": ["--home=dc2", "--system=weighted 3/4 of (1=2, 2, 3=2, 4)"],
        "goal": ["--home=dc1", "--survive=zone"],
        "reads": ["--home=dc1", MAJORITY, "--local-reads"],
        "placed": ["--home=dc2", MAJORITY, "--regions=dc1,dc2", f"--backup-url={OWN_URL}"],
        "auth": ["--home=dc1", MAJORITY],
        "limited": ["--home=dc2", MAJORITY],
        "deleted": ["--home=dc1", MAJORITY],
    },
    set(),
)
WEIGHTED = Layout(
    [*TWO_SITES.regions, "dc3"],
    {
        "default": [HOME_WEIGHTS],
        "plain": ["--home=dc1", MAJORITY],
        "counts": ["--home=dc1", "--system=counts 2/4"],
        "weights": ["--home=dc1", HOME_WEIGHTS],
        "goal": ["--home=dc1", "--survive=region", "--adapt"],
        "reads": ["--home=dc1", HOME_WEIGHTS, "--local-reads"],
        "placed": ["--home=dc2", MAJORITY, "--regions=dc2,dc3", f"--backup-url={OWN_URL}"],
        "auth": ["--home=dc1", HOME_WEIGHTS],
        "limited": ["--home=dc1", HOME_WEIGHTS],
        "deleted": ["--home=dc1", HOME_WEIGHTS],
    },
    {"default", "weights", "reads", "auth", "limited", "deleted"},
)


def create_keyspaces(sites: Sites, layout: Layout) -> None:
    for name, options in layout.keyspaces.items():
        if options:
            sites.synod(*(["quorum", "apply"] if name == "default" else ["keyspace", "create", name]), *options, *RISKS)
    sites.synod("keyspace", "limit", "limited", "--writes=500", "--size-limit=1GiB")


def read_policies(sites: Sites, names: Container[str]) -> dict[str, Any]:
    """What a recovery must never change."""
    policies = {}
    for keyspace in sites.query("keyspace", "list"):
        fields = keyspace | (keyspace["goal"] or {}) | (keyspace["placement"] or {})
        if keyspace["name"] in names:
            policies[keyspace["name"]] = {field: fields[field] for field in POLICY_FIELDS if fields.get(field)}
    return policies


def read_quorums(sites: Sites, name: str) -> Any:
    """What a rejoin must restore. A goal derives its system again, from other round-trip times."""
    status = sites.keyspace_status(OBSERVER, name)
    system = status["goal"]["in_force"] if status.get("goal") else status["configurations"][-1]["configuration"]["system"]
    return system, {member["name"]: member["voter"] for member in status["members"]}
