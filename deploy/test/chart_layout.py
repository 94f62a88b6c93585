"""Checks the chart's values for regions, network and quorum system, which are independent, and its dashboards."""

import copy
import json
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml
from helm import CHART, HelmError, Object, installed, template

DOMAIN = "db.acme.test"
# The values of each network, and the host of the first member.
NETWORKS: dict[str, tuple[Object, str]] = {
    "mcs": ({}, "synod-0.us-1.synod-peers.synod.svc.clusterset.local"),
    "mcs-gke": ({}, "synod-0.us-1.us-1.synod-peers.synod.svc.clusterset.local"),
    "lb-per-pod": ({"domain": DOMAIN}, f"synod-0.us-1.{DOMAIN}"),
    "host-network": ({"domain": DOMAIN}, f"synod-0.us-1.{DOMAIN}"),
}
UNEVEN: Object = {
    "regions": [{"name": "us-1", "nodes": 2}, {"name": "eu-1", "nodes": 5}, {"name": "ap-1", "nodes": 1}],
    "region": "eu-1",
}
PEER_PORTS = {"ports": [{"port": 7400, "protocol": "UDP"}, {"port": 7400, "protocol": "TCP"}]}
MCS = UNEVEN | {"network": "mcs"}
ADDED = MCS | {"region": "sa-1", "addedRegions": ["sa-1"], "addedNodes": [11, 12]}
EXPRESSION = '2 of (majority@us-1, majority@"eu-1",\n  any@ap-1)'
# The values of every shipped quorum system, of an expression, and of both goals.
SYSTEMS: list[Object] = [
    *(
        {"topology": name, "regions": ["us-1", "eu-1", "ap-1"], "region": "eu-1"}
        for name in yaml.safe_load((CHART / "files/topologies.yaml").read_text())
    ),
    UNEVEN | {"topology": "nested-3x3"},
    UNEVEN | {"quorumSystem": EXPRESSION, "survive": "region"},
    UNEVEN | {"survive": "zone"},
]
# In a pod, the environment names these files.
CERTIFICATE_FLAGS = ["--set=certificates.cert_file=node.pem", "--set=certificates.key_file=node.key"]

POD = "StatefulSet/synod spec template spec"
BACKUP = "CronJob/synod-backup spec jobTemplate spec template spec"
DASHBOARD = "ConfigMap/synod-dashboard-overview"
# As in chart.py: values, Helm options, and the expected content at paths in the objects.
EFFECTS: list[tuple[Object, list[str], Object]] = [
    (
        MCS | {"backup": {"enabled": True}},
        [],
        {
            "StatefulSet/synod spec replicas": 5,
            f"{POD} topologySpreadConstraints 0 minDomains": 3,
            "ConfigMap/synod-region data reluctance": "1",
            f"{BACKUP} initContainers 0 args -1": "--endpoints=synod-4.synod-peers.synod.svc:7480",
            "ServiceExport/synod-peers apiVersion": "multicluster.x-k8s.io/v1alpha1",
            "StorageClass/synod": None,
            "PodMonitor/synod": None,
            "Issuer/synod-ca": None,
            "Role/synod-certifier": None,
            DASHBOARD: None,
            "NetworkPolicy/synod-peers spec ingress 0": PEER_PORTS,
            "NetworkPolicy/synod-peers spec egress 0": PEER_PORTS,
            "NetworkPolicy/synod-peers spec ingress 1 from 0 ipBlock cidr": "10.0.0.0/8",
            "NetworkPolicy/synod-peers spec egress 1 ports 0 port": 7480,
        },
    ),
    (
        MCS | {"peerRanges": ["10.8.0.0/16"], "survive": "zone", "region": "us-1"},
        [],
        {
            "NetworkPolicy/synod-peers": None,
            "NetworkPolicy/synod spec ingress 0 from 1 ipBlock cidr": "10.8.0.0/16",
            "ClusterRole/synod-zones-synod kind": "ClusterRole",
            f"{POD} topologySpreadConstraints 0 minDomains": 2,
        },
    ),
    (
        UNEVEN | {"network": "lb-per-pod", "domain": DOMAIN, "addedNodes": [9], "certificates": "cert-manager"},
        [],
        {
            "Service/synod-5 spec type": "LoadBalancer",
            "Certificate/synod-5 spec uris": ["spiffe://example/region/eu-1/node/9"],
            "Certificate/synod-0 spec uris": ["spiffe://example/region/eu-1/node/3"],
            "NetworkPolicy/synod-peers spec ingress 1": None,
        },
    ),
    (
        {"topology": "nested-3x3/us-east-1", "network": "mcs", "storage": {"preset": "aws"}},
        [],
        {
            "ServiceExport/synod-peers apiVersion": "multicluster.x-k8s.io/v1alpha1",
            "StorageClass/synod provisioner": "ebs.csi.aws.com",
            "NetworkPolicy/synod spec ingress 0 from -1 ipBlock": None,
            "NetworkPolicy/synod-peers kind": "NetworkPolicy",
        },
    ),
    (
        ADDED | {"certificates": "cert-manager", "tls": {"enabled": True}, "spread": "machines"},
        [],
        {
            "StatefulSet/synod spec replicas": 2,
            f"{POD} topologySpreadConstraints 0 minDomains": 2,
            "ConfigMap/synod-region data reluctance": "3",
            f"{POD} containers 0 env SYNOD_ADMIN_CLIENT_PORT_OPERATIONS value": "false",
            "Certificate/synod-0 spec uris": ["spiffe://example/region/sa-1/node/11"],
            "Certificate/synod-tls spec dnsNames -1": "*.sa-1.synod-peers.synod.svc.clusterset.local",
        },
    ),
    (
        {"regions": [{"name": "eu-1", "nodes": 5}]},
        [],
        {
            "Job/synod-certifier spec template spec containers 0 args 4": "--nodes=1,2,3,4,5",
            "NetworkPolicy/synod-peers": None,
        },
    ),
    (
        UNEVEN | {"network": "lb-per-pod", "domain": DOMAIN, "removedNodes": [7, 6], "certificates": "cert-manager"},
        [],
        {"StatefulSet/synod spec replicas": 3, "Service/synod-3": None, "Certificate/synod-3": None},
    ),
    (
        {"monitoring": {"dashboards": True}},
        [],
        {f"{DASHBOARD} metadata labels grafana_dashboard": "1", "PodMonitor/synod": None},
    ),
    (
        {"monitoring": {"dashboards": True, "dashboardLabels": {"team": "db"}, "dashboardNamespace": "grafana"}},
        ["--namespace=shop"],
        {
            f"{DASHBOARD}-shop metadata namespace": "grafana",
            f"{DASHBOARD}-shop metadata labels team": "db",
            f"{DASHBOARD}-shop metadata labels grafana_dashboard": None,
        },
    ),
]

REJECTIONS: list[tuple[Object, str]] = [
    (MCS | {"network": "msc"}, "'mcs', 'mcs-gke', 'lb-per-pod', 'host-network'"),
    (UNEVEN, "network: several regions need one of"),
    (MCS | {"region": "eu-2"}, "eu-2 is not in regions; give one of us-1, eu-1, ap-1"),
    (MCS | {"region": ""}, "give the region of this Kubernetes cluster"),
    ({"regions": [{"name": "a", "nodes": 0}]}, "/regions/0/nodes"),
    ({"regions": [{"name": "a", "node": 3}]}, "'node' not allowed"),
    ({"regions": [{"name": "a", "nodes": 62}, "b"]}, "at most 64 members, not 65"),
    ({"regions": [{"name": "a", "nodes": 2}, "a"]}, "a is listed twice"),
    (MCS | {"regions": ["us-1", "eu-1"], "survive": "region"}, "needs nodes in three regions, not 2"),
    ({"regions": [{"name": "a", "nodes": 2}], "survive": "zone"}, "three nodes in three zones"),
    ({"survive": "zone", "zones": "none"}, "needs the nodes' zones"),
    ({"survive": "rack"}, "'zone', 'region'"),
    (UNEVEN | {"network": "host-network"}, "needs a DNS domain"),
    (MCS | {"domain": DOMAIN}, "mcs use no domain"),
    (MCS | {"quorumSystem": "counts 4/4"}, "4 + 4 must exceed all 8 votes"),
    ({"quorumSystem": "weighted 2/3 of (1=3, local-1, 3)"}, "2 + 3 must exceed all 5 votes"),
    ({"topology": "weighted-2-2-1/b", "regions": [{"name": "a", "nodes": 3}, "b"]}, "two nodes in the first region"),
    (UNEVEN | {"topology": "grid-3x3"}, "the only node of ap-1 would commit alone"),
    (MCS | {"removedNodes": [6]}, "only the last pods of eu-1 can go. Its nodes are [3,4,5,6,7]"),
    (MCS | {"removedNodes": [8]}, "only the last pods of eu-1"),
    ({"removedNodes": [1, 2, 3, 4]}, "only the last pods of local"),
    ({"removedNodes": [1, 2, 3]}, "uninstall its release"),
    ({"removedNodes": [3], "addedNodes": [4]}, "addedNodes must be empty"),
    (ADDED | {"removedNodes": [12]}, "shorten addedNodes"),
    (ADDED | {"addedNodes": []}, "list the nodes of the added region sa-1"),
    (ADDED | {"addedNodes": [8]}, "node 8 is the initial member ap-1-0"),
    (ADDED | {"addedRegions": ["sa-1", "us-1"]}, "us-1 is listed twice, or is in regions"),
    ({"addedRegions": ["sa-1"], "region": "sa-1", "addedNodes": [4]}, "network: several regions need one of"),
]


def combinations(quick: bool = False) -> Iterator[tuple[Object, list[Object]]]:
    """The values and the objects of every network with every quorum system, or with `quick` every third one."""
    for index, (network, (needed, _)) in enumerate(NETWORKS.items()):
        for system in SYSTEMS[index % 3 :: 3] if quick else SYSTEMS:
            values = system | needed | {"network": network}
            yield values, template(values)


def named(objects: list[Object], kind: str, name: str) -> Object:
    (found,) = [item for item in objects if (item["kind"], item["metadata"]["name"]) == (kind, name)]
    return found


def settings_text(objects: list[Object]) -> str:
    return str(named(objects, "ConfigMap", "synod-settings")["data"]["synod.toml"])


def node_error(synod: str, text: str, node: str) -> str:
    with TemporaryDirectory() as directory:
        file = Path(directory, "synod.toml")
        file.write_text(text)
        command = [synod, "settings", "check", str(file), f"--node={node}", "--skip-certificates", *CERTIFICATE_FLAGS]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr if done.returncode else ""


def networks_and_systems_are_independent(synod: str, made: list[Object], quick: bool) -> Iterator[str]:
    systems: dict[str, str] = {}
    for values, objects in combinations(quick):
        made += objects
        text, network = settings_text(objects), values.pop("network")
        settings = tomllib.loads(text)
        if error := node_error(synod, text, "eu-1-0"):
            yield f"{network} with {values}: {error}"
        if settings["member"][0]["address"] != f"{NETWORKS[network][1]}:7400":
            yield f"{network} with {values} has the address {settings['member'][0]['address']}"
        values.pop("domain", None)
        if settings["system"] != systems.setdefault(json.dumps(values), values.get("quorumSystem", settings["system"])):
            yield f"{network} changes the system of {values} to {settings['system']}"
        if settings.get("initial_goal") != (
            {"survive": values["survive"], "home": "us-1"} if "survive" in values else None
        ):
            yield f"{network} with {values} has the goal {settings.get('initial_goal')}"
    located = {"regions": [{"name": "us-1", "location": "us-east1"}], "network": "mcs-gke"}
    if "synod-2.us-1.us-east1.synod-peers" not in settings_text(template(located)):
        yield "the location is not in the peer address"


def unsafe_system_writes_nothing(synod: str) -> Iterator[str]:
    """The chart cannot see that this system is unsafe, so the node has to."""
    with TemporaryDirectory() as directory:
        file, data = Path(directory, "synod.toml"), Path(directory, "data")
        file.write_text(
            settings_text(template({"quorumSystem": "any@local / any@local"})).replace("0.0.0.0", "127.0.0.1")
        )
        command = [
            synod,
            "start",
            f"--settings={file}",
            "--node=local-0",
            f"--data-dir={data}",
            "--bootstrap",
            *CERTIFICATE_FLAGS,
        ]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
        if done.returncode == 0 or "are disjoint" not in done.stdout + done.stderr or data.exists():
            yield f"a node with an unsafe system has data ({data.exists()}), or gives no reason: {done}"


def running_pods_keep_valid_settings() -> Iterator[str]:
    values = MCS | {"quorumSystem": EXPRESSION, "survive": "region", "adminToken": {"existingSecret": True}}
    waiting = installed(template(values))
    ready = copy.deepcopy(waiting)
    named(ready, "StatefulSet", "synod")["status"] = {"readyReplicas": 1}
    grown = [UNEVEN["regions"][0] | {"nodes": 3}, *UNEVEN["regions"][1:]]
    changes: list[tuple[Object, str]] = [
        ({"quorumSystem": "majority"}, "synod quorum apply"),
        ({"survive": "zone"}, "synod keyspace goal"),
        ({"network": "mcs-gke"}, "a different cluster"),
        ({"regions": grown}, "a node with addedNodes"),
        ({"regions": [*UNEVEN["regions"], "sa-1"]}, "Add a region with addedRegions"),
    ]
    for change, words in changes:
        try:
            template(values | change, running=ready)
            yield f"a running cluster accepts {change}"
        except HelmError as error:
            if words not in str(error):
                yield f"{change} is refused without {words!r}: {error}"
    if 'system = "majority"' not in settings_text(template(values | {"quorumSystem": "majority"}, running=waiting)):
        yield "the system of pods that never started cannot be corrected"
    shrunk = named(template(values | {"removedNodes": [7]}, running=ready), "StatefulSet", "synod")["spec"]
    if shrunk != named(ready, "StatefulSet", "synod")["spec"] | {"replicas": 4}:
        yield "removing a pod changes more than the number of pods"


def added_region_has_the_same_settings() -> Iterator[str]:
    for network, (needed, host) in NETWORKS.items():
        values = needed | {"network": network, "quorumSystem": EXPRESSION, "survive": "region"}
        added = template(ADDED | values)
        if settings_text(added) != settings_text(template(UNEVEN | values)):
            yield f"with {network}, an added region has other settings"
        variables = named(added, "StatefulSet", "synod")["spec"]["template"]["spec"]["containers"][0]["env"]
        address = host.replace("us-1", "sa-1").replace("synod-0", "synod-$(POD_INDEX)") + ":7400"
        if {"name": "SYNOD_SELF_JOIN_ADDRESS", "value": address} not in variables:
            yield f"with {network}, the pods of an added region lack the address {address}"
        (seeds,) = [one["value"].split(",") for one in variables if one["name"] == "SYNOD_SELF_JOIN_SEEDS"]
        if (len(seeds), seeds[0], seeds[-1]) != (9, f"1={host}:7400", "11=" + address.replace("$(POD_INDEX)", "0")):
            yield f"with {network}, the pods of an added region call {seeds}"


def dashboards_are_complete() -> Iterator[str]:
    objects = template({"monitoring": {"dashboards": True}})
    found = {
        name: json.loads(text)
        for item in objects
        if "grafana_dashboard" in item["metadata"].get("labels", {})
        for name, text in item["data"].items()
    }
    if found != {path.name: json.loads(path.read_text()) for path in CHART.parents[1].glob("dashboards/synod-*.json")}:
        yield "the chart's dashboards differ from those in dashboards/; run deploy/policy/check.py --write"


def faults(synod: str, made: list[Object], quick: bool) -> Iterator[str]:
    yield from networks_and_systems_are_independent(synod, made, quick)
    yield from unsafe_system_writes_nothing(synod)
    yield from running_pods_keep_valid_settings()
    yield from added_region_has_the_same_settings()
    yield from dashboards_are_complete()
