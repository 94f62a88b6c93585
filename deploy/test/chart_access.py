"""Checks the chart's values for TLS, the admin token, zones, ports and regions."""

from base64 import b64encode
from collections.abc import Iterator
from hashlib import sha256

from chart_bucket import DAILY, DRILL, NODE, SNAPSHOT, URL
from helm import HelmError, Object, installed, template
from manifests import Region
from quorums import Quorums

PLAIN: Object = {"tls": {"enabled": False}}
CLOSED, CLIENT_CA, HISTORY, TOKEN_FILE = (
    f"{NODE} env SYNOD_{name} value"
    for name in ("ADMIN_CLIENT_PORT_OPERATIONS", "CLIENT_TLS_TRUSTED_CA_FILE", "COMPACTION_KEEP", "ADMIN_TOKEN_FILE")
)
SAFE: Object = {CLOSED: "false", CLIENT_CA: "/etc/synod/certificates/ca.pem", TOKEN_FILE: "/etc/synod/operators/token"}
NESTED: Object = {"topology": "nested-3x3/eu-west-1"}
TOKEN = "0123456789abcdef"
HTTP_TLS = {"cert_file": "a", "key_file": "b"}
CA_ONLY = {"secretName": "own", "items": [{"key": "ca.crt", "path": "ca.crt"}]}
TLS_SOURCES = "StatefulSet/synod spec template spec volumes -1 projected sources"
ORDERS = "orders=0.0.0.0:2479"
PORT_PATCH = {"spec": {"template": {"spec": {"containers": [{"name": "synod", "env": [{"name": "SYNOD_LISTEN_KEYSPACES", "value": ORDERS}]}]}}}}
OPEN: Object = {
    "Service/synod spec ports 1 port": 2479, "Service/synod spec ports 2": None,
    "NetworkPolicy/synod-keyspaces spec ingress 0 ports": [{"port": 2479, "protocol": "TCP"}],
}

# As EFFECTS and REJECTIONS in chart.py.
EFFECTS: list[tuple[Object, list[str], Object]] = [
    ({"tls": {"secret": "own"}, "backup": DAILY, "restore": {"a": "a"}, "continuousBackup": {"url": URL, "drill": DAILY}}, ["--namespace=shop"], {
        "Certificate/synod-tls": None, f"{SNAPSHOT} volumes 1 secret": CA_ONLY, f"{DRILL} volumes 1 secret": CA_ONLY,
        f"{DRILL} containers 0 args -1": "--cacert=/etc/synod/tls/ca.crt", "Job/synod-restore spec template spec volumes 1 secret": CA_ONLY,
    }),
    ({"tls": {"issuerRef": {"name": "own"}, "extraNames": ["10.0.0.9"]}, "settings": {"listen": {"domain": "db.test"}}}, [], {
        "Certificate/synod-tls spec dnsNames -1": "*.db.test", "Certificate/synod-tls spec ipAddresses": ["127.0.0.1", "10.0.0.9"],
        "Certificate/synod-tls spec issuerRef name": "own", f"{NODE} readinessProbe httpGet scheme": "HTTPS",
    }),
    ({"tls": {"issuerRef": {"name": "a"}, "caSecret": "own"}, "backup": DAILY, "monitoring": {"enabled": True}}, [], {
        "Certificate/synod-tls spec secretName": "synod-tls", f"{SNAPSHOT} volumes 1 secret": CA_ONLY,
        f"{TLS_SOURCES} 0 secret name": "synod-tls", f"{TLS_SOURCES} 0 secret items 2": None,
        f"{TLS_SOURCES} 1 secret": {"name": "own", "items": CA_ONLY["items"]},
        "PodMonitor/synod spec podMetricsEndpoints 0 tlsConfig ca secret name": "own",
    }),
    (PLAIN | {"settings": {"http_tls": HTTP_TLS}}, [], {f"{NODE} {probe}Probe httpGet scheme": "HTTPS" for probe in ("startup", "liveness", "readiness")}),
    ({}, [], SAFE | {HISTORY: "24h", "Secret/synod-operators": None, "ConfigMap/synod-region data compatibilityVersion": "0.8"}),
    ({"certificates": "cert-manager"}, [], SAFE | {"Certificate/synod-tls spec issuerRef name": "synod-ca"}),
    (NESTED | {"bootstrapUntil": "2020-01-01T00:00:00Z"}, [], SAFE | {HISTORY: None, "Job/synod-certifier": None}),
    ({"tls": {"secret": "own", "requireClientCertificates": False}}, [], {CLIENT_CA: None, f"{NODE} readinessProbe httpGet scheme": "HTTPS"}),
    (PLAIN, [], SAFE | {CLIENT_CA: None, f"{NODE} env SYNOD_ADVERTISE_CLIENT_URL value": "http://synod.synod.svc:2379"}),
    ({"settings": {"compaction": {"mode": "revisions"}, "admin": {"client_port_operations": True}}}, [], {HISTORY: None, CLOSED: "true"}),
    ({"settings": {"compaction": {"keep": "1h"}}}, [], {HISTORY: "1h", f"{NODE} env SYNOD_COMPACTION_MODE value": "age"}),
    (NESTED | {"adminToken": {"value": TOKEN}}, [], {"Secret/synod-operators data": {"token": b64encode(TOKEN.encode()).decode()}}),
    (NESTED | {"adminToken": {"value": TOKEN, "hashOnly": True}}, [], {
        "Secret/synod-operators data token-hash":
            b64encode(f"sha256:{sha256(TOKEN.encode()).hexdigest()}\n".encode()).decode(),
    }),
    ({"adminToken": {"existingSecret": True}, "certificates": "secret"}, [], SAFE | {"Job/synod-certifier": None}),
    ({"adminToken": {"enabled": False}}, [], {TOKEN_FILE: None}),
    ({"ipv6": True}, [], {f"Service/{name} spec ipFamilyPolicy": "PreferDualStack" for name in ("synod", "synod-peers")}),
    ({}, [], {"ClusterRole/synod-zones-synod": None, f"{NODE} env SYNOD_ADVERTISE_ZONE name": "SYNOD_ADVERTISE_ZONE"}),
    ({"settings": {"listen": {"keyspaces": f"{ORDERS}, private=127.0.0.1:2480"}}}, [], OPEN),
    ({"patches": {"StatefulSet/synod": PORT_PATCH, "Service/synod": {"spec": {"ports": [{"name": "orders", "port": 2479}]}}}}, [], OPEN),
]
REJECTIONS: list[tuple[Object, str]] = [
    ({"tls": {"enabled": False, "requireClientCertificates": True}}, "need tls.enabled"),
    ({"tls": {"requireClientCertificates": False}, "settings": {"client_tls": {"trusted_ca_file": "a"}}}, "contradicts"),
    ({"compatibilityVersion": "0.6"}, "compatibilityVersion"),
    (PLAIN | NESTED | {"settings": {"http_tls": HTTP_TLS}}, "use the value tls"),
    ({"tls": {"secret": "own"}, "settings": {"http_tls": {"trusted_ca_file": "c"}}}, "probes have no client certificate"),
    ({"adminToken": {"value": "short"}}, "adminToken"),
    ({"adminToken": {"enabled": False}, "operator": True}, "need the token"),
    ({"keyspaces": {"orders": {"port": 7480}}}, "already the admin port"),
    ({"keyspaces": {"users": {"port": 2479}}, "settings": {"listen": {"keyspaces": ORDERS}}}, "already that of orders"),
    ({"settings": {"failback_delay": 30}}, 'failback_delay is "30", but must be a duration'),
    ({"settings": {"limits": {"memory_budget": "1GiB"}}, "resources": {"memory": "1G"}}, "above the memory limit of 1G"),
]


def keyspace_ports_stay_limited() -> Iterator[str]:
    def rule(**port: object) -> Object:
        return {"from": [{"namespaceSelector": {"matchLabels": {"team": "orders"}}}], "ports": [{"protocol": "TCP"} | port]}

    def patch(only: Object, name: str = "synod") -> Object:
        return {"patches": {f"NetworkPolicy/{name}": {"spec": {"ingress": [only]}}}}

    def policy(only: Object, name: str = "orders", app: str = "synod") -> Object:
        spec = {"podSelector": {"matchLabels": {"app.kubernetes.io/name": app}}, "ingress": [only]}
        return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}, "spec": spec}

    tenant = rule(port=2479)
    clients = tenant | {"from": [{"namespaceSelector": {}, "podSelector": {"matchLabels": {"synod.dev/client": "true"}}}]}
    cases: list[tuple[str, Object, list[Object], list[Object]]] = [
        ("a limited client port", patch(rule(port=2379)), [], [tenant]),
        ("a named client port", patch(rule(port="clients")), [], [tenant]),
        ("a closed client port", patch(rule(port=7480)), [], []),
        ("a range in a patch", patch(rule(port=2379, endPort=2500)), [], []),
        ("a patch of the ports' policy", patch(tenant, "synod-keyspaces"), [policy(tenant)], [tenant]),
        ("unrelated policies", {}, [policy(tenant, "mail", app="mail"), policy(rule(port=2479, protocol="UDP"))], [clients]),
        ("generated policies", {}, [policy(clients, "synod-keyspaces"), policy(clients, "synod-keyspace-ports")], [clients]),
    ]
    for name, values, running, wanted in cases:
        objects = template(values | {"keyspaces": {"orders": {"port": 2479}}}, running=running)
        found = [entry for item in objects if item["metadata"]["name"] == "synod-keyspaces" for entry in item["spec"]["ingress"]]
        if found != wanted:
            yield f"with {name}, synod-keyspaces has the rules {found}"

    try:
        template({"keyspaces": {"orders": {"port": 2479}}}, running=[policy(tenant)])
        yield "a port that a policy outside the release limits is opened to all clients"
    except HelmError as error:
        if '{"NetworkPolicy/synod-keyspaces":{"spec":{"ingress":[]}}}' not in str(error):
            yield f"the patch for a limited port is not named: {error}"

    objects = template({"keyspaces": {"orders": {"port": 7400}}})
    for item in objects:
        if item["kind"] == "NetworkPolicy" and item["metadata"]["name"] != "synod-keyspaces":
            if any({"port": 7400, "protocol": "TCP"} in entry["ports"] for entry in item["spec"].get("ingress", [])):
                yield f"{item['metadata']['name']} exposes a keyspace on the port of the host probes"


def runbook_links_follow_the_value() -> Iterator[str]:
    (rules,) = [item for item in template(NESTED | {"monitoring": {"runbookUrl": "https://wiki.test/"}}) if item["kind"] == "PrometheusRule"]
    for rule in (rule for group in rules["spec"]["groups"] for rule in group["rules"] if "alert" in rule):
        if rule["annotations"]["runbook_url"] != f"https://wiki.test/{rule['alert']}.md":
            yield f"{rule['alert']} links to {rule['annotations']['runbook_url']}"


def any_regions_work(synod: str) -> Iterator[str]:
    """Every topology survives a node, keeps its promise about regions, and has the same quorums with and without zones."""
    for topology in ("nested-3x3", "grid-3x3", "four-node-2-2", "five-node-2-2-1", "weighted-2-2-1"):
        ranges = {"peerRanges": ["10.0.0.0/8"]} if topology.endswith("3x3") else {}
        for names in (["eu-1", "or"], ["eu-1", "or", "7", "westus2"]):
            region = Region(topology, names[-1], template({"topology": f"{topology}/{names[-1]}", "regions": names} | ranges))
            quorums, members = Quorums(synod, region.settings_text), region.settings["member"]
            losses = [{member["name"]} for member in members]
            if len(names) > 2 and topology in ("nested-3x3", "four-node-2-2", "five-node-2-2-1"):
                losses += [{member["name"] for member in members if member["region"] == name} for name in names]
            yield from (f"{topology} in {names} does not survive {lost}" for lost in losses if quorums.lost(frozenset(lost)))
            labelled = region.settings_text
            for member in members:
                labelled = labelled.replace(f"node = {member['node']}\n", f'node = {member["node"]}\nzone = "z{member["node"]}"\n')
            if Quorums(synod, labelled).fatal != quorums.fatal:
                yield f"zones change the quorums of {topology} in {names}"


def two_datacentres_keep_every_write(synod: str) -> Iterator[str]:
    """No site commits alone, so a recovery loses nothing. Only a third site makes the failover automatic."""
    for topology, names in (("four-node-2-2", ["dc1", "dc2"]), ("five-node-2-2-1", ["dc1", "dc2", "dc3"])):
        region = Region(topology, "dc1", template({"topology": f"{topology}/dc1", "regions": names}))
        quorums, members = Quorums(synod, region.settings_text), region.settings["member"]
        everybody = frozenset(member["name"] for member in members)
        for name in names:
            site = frozenset(member["name"] for member in members if member["region"] == name)
            if "phase2" not in quorums.lost(everybody - site):
                yield f"{topology}: {name} commits alone"
            if bool(quorums.lost(site)) != (len(names) == 2):
                yield f"{topology}: without {name}, the phases without a quorum are {quorums.lost(site)}"


def only_new_clusters_get_the_hash_unasked() -> Iterator[str]:
    """A running cluster keeps what it has, because its nodes may be too old for a hash."""
    other = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "other"}}
    plain = other | {"metadata": {"name": "synod-operators"}, "data": {"token": b64encode(TOKEN.encode()).decode()}}
    both = plain | {"data": plain["data"] | {"token-hash": ""}}
    old, new = (installed(template({"adminToken": {"hashOnly": is_new}})) for is_new in (False, True))
    cases: list[tuple[str, Object, list[Object], bool]] = [
        ("without an API server", {}, [], False),
        ("in a new cluster", {}, [other], True),
        ("with a Secret that has no hash", {}, [plain], False),
        ("after an uninstall", {}, [both], True),
        ("in a cluster with the token", {}, [both, *old], False),
        ("in a cluster with the hash", {}, [both, *new], True),
        ("after the upgrade step", {"hashOnly": True, "value": TOKEN}, [plain, *old], True),
    ]
    for case, values, running, expected in cases:
        pod = Region("", "local", template({"adminToken": values}, running=running)).pod
        (volume,) = [volume for volume in pod["volumes"] if volume["name"] == "operators"]
        if (volume["secret"].get("items") == [{"key": "token-hash", "path": "token"}]) != expected:
            yield f"{case}, the nodes mount {volume}"


def faults(synod: str) -> Iterator[str]:
    yield from only_new_clusters_get_the_hash_unasked()
    yield from keyspace_ports_stay_limited()
    yield from runbook_links_follow_the_value()
    yield from any_regions_work(synod)
    yield from two_datacentres_keep_every_write(synod)
