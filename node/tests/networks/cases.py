"""The procedures that depend on calls between nodes, on each kind of network; and the mistakes that status names."""

import re
import subprocess
from functools import partial

from machines import (
    DEAD_NAME_SERVER,
    NAME_SERVER,
    Cluster,
    add_rule,
    create_machines,
    ipv4,
    ipv6,
    sh,
    start_name_servers,
    until,
)

NAT_ADDRESS = "10.0.99.2"


def two_sites(synod, host, size=2, options=(), reach=ipv4):
    regions = ["dc1"] * size + ["dc2"] * size
    return Cluster(synod, [host(node) for node in range(1, 2 * size + 1)], regions, ["--home=dc1", *options], reach)


def name(node):
    return f"db{node}.test"


# Each network returns its cluster, and a pattern for the log of n1 that shows how it has reached n2.


def dead_first_name_server(synod):
    create_machines(4)
    start_name_servers(lambda node: [ipv4(node)], [DEAD_NAME_SERVER, NAME_SERVER])
    return two_sites(synod, name), r"connected to peer peer=2 address=10\.0\.2\.2:7400"


def dead_first_address(synod):
    """The names have both families, and the firewall has a rule only for IPv4."""
    create_machines(4)
    start_name_servers(lambda node: [ipv6(node), ipv4(node)])
    add_rule("meta nfproto ipv6 meta l4proto udp drop")
    assert subprocess.getoutput(f"getent ahosts {name(2)}").startswith(ipv6(2)), "the resolver prefers IPv4"
    return two_sites(synod, name, options=["--ipv6"]), r"connected to peer peer=2 address=\[::ffff:10\.0\.2\.2\]:7400"


def nat(synod):
    """n2 gets a random port for each peer, and no port is forwarded to it."""
    create_machines(4)
    add_rule(f"ip saddr {ipv4(2)} meta l4proto udp snat ip to {NAT_ADDRESS} fully-random", "postrouting")
    cluster = two_sites(synod, lambda node: NAT_ADDRESS if node == 2 else ipv4(node))
    return cluster, r"connected to peer peer=2 address=10\.0\.99\.2:(?!7400)"


def port_preserving_nat(synod: str) -> tuple[Cluster, str]:
    """n2 keeps its port, but its router admits only the replies to packets that n2 has sent."""
    create_machines(4)
    add_rule(f"ip saddr {ipv4(2)} meta l4proto udp snat ip to {NAT_ADDRESS}", "postrouting")
    add_rule("oifname n2 meta l4proto udp ct state new drop")
    cluster = two_sites(synod, lambda node: NAT_ADDRESS if node == 2 else ipv4(node))
    return cluster, r"connected to peer peer=2 address=10\.0\.99\.2:"


def ipv6_only(synod):
    create_machines(4, has_ipv4=False)
    return two_sites(synod, ipv6, reach=ipv6), r"connected to peer peer=2 address=\[2001:db8:2::2\]:7400"


def detour(synod):
    """n1 and n2 reach each other only through n3, once the other site is lost."""
    create_machines(6)
    add_rule("iifname { n1, n2 } oifname { n1, n2 } drop")
    return two_sites(synod, ipv4, size=3), r"using a detour peer=2 forwarder=3"


def run_procedures(network, synod, started):
    cluster, evidence = network(synod)
    started(cluster)
    lost = cluster.nodes[len(cluster.nodes) // 2 :]

    print("bootstrap", flush=True)
    cluster.start(*cluster.nodes)
    cluster.await_writes(*cluster.nodes)

    print("join", flush=True)
    cluster.kill(2)
    cluster.wipe(2)
    cluster.start(2)
    cluster.await_writes(2)
    assert "self-join succeeded" in cluster.log(2)
    cluster.await_output("status", "writes work", "no node is")

    print("change", flush=True)
    until("a change", lambda: cluster.run("member update n3 --client-url http://changed.example:2379"))
    cluster.await_output("member list -o json", "changed.example")

    print("comparison", flush=True)
    cluster.await_output("keyspace compare default", "all replicas are equal")

    print("recovery", flush=True)
    cluster.kill(*lost)
    until("the recovery", lambda: cluster.run("recover --lost dc2 --yes"))
    cluster.await_writes(1, 2)
    assert re.search(evidence, cluster.log(1)), f"n1 has not logged {evidence}"

    print("fencing", flush=True)
    # The returning nodes must learn of the recovery from the node that is hardest to reach.
    cluster.kill(1)
    cluster.start(*lost)
    if network is nat:
        # They cannot dial n2 at its recorded address, so they cannot tell it from a copy behind the same NAT.
        for node in [2, *lost]:
            cluster.await_output("status", "(split brain)", at=[node])
        cluster.start(1)
    for node in lost:
        cluster.await_output("status", "this node is fenced", at=[node])


# Each mistake returns the recorded hosts, a function that makes the mistake, and the cause that the status must name.


def blocked_udp():
    return ipv4, lambda _: add_rule("meta l4proto udp drop"), [f"{ipv4(3)}:7400: no UDP answer"]


def small_mtu():
    return (
        ipv4,
        lambda _: sh("ip link set n3 mtu 1100"),
        [f"{ipv4(3)}:7400: small UDP packets arrive, but large ones are dropped"],
    )


def foreign_ca():
    def replace_certificate(cluster):
        sh(f"{cluster.synod} init shop --dir other --node {ipv4(1)},us --node {ipv4(2)},eu --node {ipv4(3)},ap")
        sh("cp other/n3/certificates/node.* other/n3/certificates/ca.pem shop/n3/certificates/")
        if 3 in cluster.processes:
            cluster.kill(3)
            cluster.start(3)

    return ipv4, replace_certificate, [f"{ipv4(3)}:7400: its certificate was issued by a CA that this node does not"]


def misspelled_name():
    start_name_servers(lambda node: [ipv4(node)])
    return (
        lambda node: "db3.tset" if node == 3 else name(node),
        lambda _: None,
        ["db3.tset:7400: the name does not resolve"],
    )


def wrong_address():
    # The router has no node at that port.
    return lambda node: "10.0.3.1" if node == 3 else ipv4(node), lambda _: None, ["10.0.3.1:7400: "]


def find_mistake(mistake, is_first_start, synod, started):
    create_machines(3)
    host, make, causes = mistake()
    cluster = Cluster(synod, [host(node) for node in (1, 2, 3)], ["us", "eu", "ap"])
    started(cluster)
    if is_first_start:
        make(cluster)
    cluster.start(*cluster.nodes)
    if not is_first_start:
        cluster.await_writes(*cluster.nodes)
        make(cluster)
    if mistake is small_mtu and not is_first_start:
        # An open connection survives on small packets.
        cluster.kill(3)
        cluster.start(3)

    def names_causes():
        cluster.run("status", at=cluster.nodes)
        lines = cluster.last_output.splitlines()
        # Connections with the same cause share a line, so other addresses may come between an address and its cause.
        return all(any(all(part in line for part in cause.split(": ", 1)) for line in lines) for cause in causes)

    until(f"synod status prints {causes}", names_causes)
    text = cluster.last_output
    print(text)
    assert "synod recover" not in text, "it advises a recovery"
    assert is_first_start or "down:" not in text.splitlines()[0], "it calls a running node down"


NETWORKS = [dead_first_name_server, dead_first_address, nat, port_preserving_nat, ipv6_only, detour]
MISTAKES = [blocked_udp, small_mtu, foreign_ca]
CASES = (
    {network.__name__: partial(run_procedures, network) for network in NETWORKS}
    | {
        f"{mistake.__name__}_at_first_start": partial(find_mistake, mistake, True)
        for mistake in [*MISTAKES, misspelled_name, wrong_address]
    }
    | {f"{mistake.__name__}_later": partial(find_mistake, mistake, False) for mistake in MISTAKES}
)
