"""The steps of `operator-goals` with TLS, a named token, and a tenant's Secret."""

import ssl
import time

from operators import (
    OPERATOR_UPGRADE,
    REFERENCE,
    RESOURCES,
    Operators,
    OperatorStep,
    create_node_certificates,
    install_nine_nodes,
)
from regions import REGIONS
from rig.apiserver import wait_for
from rig.gateway import decode
from rig.repository import manual

KEYSPACE = f"{RESOURCES}/shop/synodkeyspaces/carts"
SECRETS = "/api/v1/namespaces/shop/secrets"
# The regions in which the tenant runs.
TENANT = REGIONS[:2]
# The chart cannot see the port in this ConfigMap, so the operator has to open it.
CREATE_PORTS = "create configmap ports --from-literal=all=carts=0.0.0.0:2479"
TLS_VALUES = """
tls: {secret: synod-tls, requireClientCertificates: false}
patches: {StatefulSet/synod: {spec: {template: {spec: {containers: [{name: synod, env: [
  {name: SYNOD_LISTEN_KEYSPACES, valueFrom: {configMapKeyRef: {name: ports, key: all}}}]}]}}}}}
"""
HOSTS = ["synod.synod.svc", "*.synod-peers.synod.svc", "*.synod.example", "127.0.0.1"]


def issue_certificate(operators: Operators, ca: str) -> None:
    """Creates a CA and a server certificate in the directory `ca`."""
    hosts = " ".join(f"--host '{host}'" for host in HOSTS)
    operators.shell(f"synod certs ca --dir {ca} --cluster {ca}")
    operators.shell(f"synod certs node --dir {ca} --cluster {ca} --node 1 --region any {hosts}")


def refresh_volumes(operators: Operators, region: str) -> None:
    """A kubelet updates mounted Secrets every minute or so, and whenever the pod changes."""
    operators.all[region].shell(f"kubectl annotate pods --all --all-namespaces --overwrite refreshed={time.time()}")


def store_certificate(operators: Operators, ca: str, trusted: list[str]) -> None:
    bundle = operators.directory / "ca.crt"
    bundle.write_text("".join((operators.directory / name / "ca.pem").read_text() for name in trusted))
    files = f"--from-file=ca.crt --from-file=tls.crt={ca}/node-1.pem --from-file=tls.key={ca}/node-1.key"
    apply = "--dry-run=client -o yaml | kubectl apply -f -"
    for region, harness in operators.all.items():
        harness.shell(f"kubectl -n synod create secret generic synod-tls {files} {apply}")
        harness.shell(f"kubectl create secret generic writer --from-file=ca.crt {apply}")
        refresh_volumes(operators, region)


def read_secret(operators: Operators, region: str, name: str = "carts") -> dict[str, str]:
    secret = operators.all[region].api.call("GET", f"{SECRETS}/{name}")
    return {key: decode(value) for key, value in secret["data"].items()}


def write_from_pod(operators: Operators, region: str) -> None:
    """Runs the manual's Pod, which knows nothing but its Secret."""
    pod = manual(REFERENCE, "kind: Pod").replace("registry.example.com/etcdctl:3", "localhost/client:1")
    (operators.directory / "pod.yaml").write_text(pod)
    kubectl = f"kubectl --context {region} -n shop"
    wait = f"{kubectl} wait pod hello --for jsonpath={{.status.phase}}=Succeeded --timeout 3m"
    output = operators.shell(f"{kubectl} create -f pod.yaml; {wait} || true; {kubectl} logs hello")
    operators.shell(f"{kubectl} delete pod hello")
    assert "\nOK\n" in output, output


def read_greeting(operators: Operators, password: str | None, port: int = 2479) -> str:
    """Returns the value that the Pod writes, or the error."""
    login = f"--user=root:{password}" if password else ""
    options = f"--endpoints https://{operators.address()}:{port} --cacert ca.crt --insecure-skip-tls-verify"
    options += f" --dial-timeout 20s --command-timeout 20s {login}"
    return operators.shell(f"etcdctl {options} get greeting --print-value-only || true").strip()


def install_with_tls(operators: Operators) -> None:
    create_node_certificates(operators)
    issue_certificate(operators, "first")
    store_certificate(operators, "first", ["first"])
    for harness in operators.all.values():
        harness.shell(f"kubectl -n synod {CREATE_PORTS}")
    install_nine_nodes(operators, "nested-3x3", TLS_VALUES)
    operators.start_writers("writer")


def use_named_token(operators: Operators) -> None:
    """The operator of us-east-1 makes all later changes with this token."""
    output = operators.synod("token create operator --role admin")
    token = next(word for word in output.split() if word.startswith("synod_"))
    operators.shell(f"""
        kubectl --context us-east-1 -n synod create secret generic own-token --from-literal=token={token}
        echo 'tokenSecret: own-token' >>operator.yaml
        helm --kube-context us-east-1 {OPERATOR_UPGRADE}
        kubectl --context us-east-1 -n synod rollout status deployment synod-operator
    """)


def connect_tenant(operators: Operators) -> None:
    (operators.directory / "carts.yaml").write_text(manual(REFERENCE, "secret: {name: carts}"))
    for region in TENANT:
        kubectl = f"kubectl --context {region} -n shop"
        operators.shell(f"{kubectl} create namespace shop")
        operators.shell(f"{kubectl} create secret generic carts --from-literal=own=data; {kubectl} apply -f carts.yaml")
    for region in TENANT:
        operators.condition(region, "Stalled", True, "synod-password-key", KEYSPACE)
    assert "carts" not in operators.synod("keyspace list"), "the keyspace was created without a password"
    commands = manual(REFERENCE, "create rolebinding").replace(" ".join(REGIONS), " ".join(TENANT)).splitlines()
    operators.shell("\n".join(line for line in commands if "create rolebinding" not in line))
    for region in TENANT:
        refresh_volumes(operators, region)
        operators.condition(region, "Stalled", True, "create rolebinding", KEYSPACE)
    operators.shell("\n".join(line for line in commands if "password.key" not in line))
    for region in TENANT:
        operators.condition(region, "Stalled", True, "does not belong to this resource", KEYSPACE)
        assert read_secret(operators, region) == {"own": "data"}
    wait_for("a password is needed before there is a Secret", lambda: "name is empty" in read_greeting(operators, None))
    for region in TENANT:
        operators.all[region].api.call("DELETE", f"{SECRETS}/carts")
    for region in TENANT:
        operators.condition(region, "SecretReady", True, path=KEYSPACE)
        operators.all[region].shell("kubectl -n synod get networkpolicy synod-keyspace-ports")
        write_from_pod(operators, region)
    secret = read_secret(operators, TENANT[0])
    assert read_greeting(operators, secret["password"]) == "hello"
    assert "user name is empty" in read_greeting(operators, None)
    assert read_greeting(operators, None, 2379) == "", "the keyspace default is affected"


def rotate_password(operators: Operators) -> None:
    """The old password is rejected, and an outdated resource does not bring it back."""
    first, second = TENANT
    old = read_secret(operators, first)["password"]
    operators.patch({"secret": {"passwordVersion": 1}}, KEYSPACE, [first])
    operators.patch({"secret": {"passwordVersion": 1, "name": "renamed"}}, KEYSPACE, [second])
    for region in TENANT:
        operators.condition(region, "SecretReady", True, path=KEYSPACE)
    new = read_secret(operators, first)
    assert new == read_secret(operators, second, "renamed")
    assert not operators.all[second].api.find(f"{SECRETS}/carts")
    assert read_greeting(operators, new["password"]) == "hello"
    assert "authentication failed" in read_greeting(operators, old)
    operators.patch({"secret": {"passwordVersion": 0}}, KEYSPACE, [second])
    operators.condition(second, "Stalled", True, "has another password", KEYSPACE)
    operators.all[second].api.call("DELETE", KEYSPACE)
    wait_for("the Secret goes with its resource", lambda: not operators.all[second].api.find(f"{SECRETS}/renamed"))


def replace_ca(operators: Operators) -> None:
    """Nodes, operators and the tenant's Secret get a new CA, without a restart."""
    pods, region = operators.uids(), TENANT[0]

    def store(ca: str, trusted: list[str]) -> None:
        store_certificate(operators, ca, trusted)
        bundle = (operators.directory / "ca.crt").read_text()
        wait_for("the tenant has the CAs", lambda: read_secret(operators, region)["ca.crt"] == bundle)

    issue_certificate(operators, "second")
    store("first", ["first", "second"])
    store("second", ["first", "second"])
    renewed = (operators.directory / "second/node-1.pem").read_text()
    ports = [(address, port) for address in operators.addresses() for port in (2379, 7480)]
    wait_for("the nodes serve it", lambda: all(ssl.get_server_certificate(to, timeout=10) in renewed for to in ports))
    store("second", ["second"])
    write_from_pod(operators, region)
    operators.settle()
    assert operators.uids() == pods


STEPS: list[OperatorStep] = [install_with_tls, use_named_token, connect_tenant, rotate_password, replace_ca]
