"""What followers make of their leader's silence: of its machine, of only its process, and behind a firewall."""

import json
import signal
import time
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from machines import Cluster, add_rule, create_machines, ipv4, ipv6, sh, until

ARMED, REPORTS = "synod_peer_host_probe_armed", "synod_peer_host_silent_total"
LEADER, FOLLOWERS = 1, (2, 3)
# With this election timeout, a silent host is replaced after 2 s. So an interruption is long enough for that, and ends
# long before the timeout.
TIMEOUT_SECONDS, INTERRUPTION_SECONDS = 8, 3


def start_cluster(synod, started, timeouts=(TIMEOUT_SECONDS,) * 3, address=ipv4):
    """Returns three nodes with these election timeouts, of which n1 leads."""
    cluster = Cluster(synod, [address(node) for node in (1, 2, 3)], ["us", "eu", "ap"], ["--home=us"], reach=address)
    started(cluster)
    for node, seconds in zip(cluster.nodes, timeouts, strict=True):
        cluster.start(node, settings=[f"timing.election_timeout={seconds}s"])
    cluster.await_writes(*cluster.nodes)
    await_first_leader(cluster)
    return cluster


def await_first_leader(cluster):
    def is_followed():
        if all(status(cluster, node)["leader"] == LEADER for node in cluster.nodes):
            return True
        cluster.execute([cluster.synod, "move-leader", f"--to={LEADER}", f"--endpoints={cluster.reach(LEADER)}:2379"])

    until("n1 leads", is_followed)


def status(cluster, node):
    return json.loads(cluster.get(node, "/v1/status"))


def about_leader(cluster, metric):
    """Returns each follower's value of a metric for n1."""
    return [cluster.metric(node, f'{metric}{{peer="{LEADER}"}}') for node in FOLLOWERS]


def probe_states(cluster):
    return [status(cluster, node).get("host_probe") for node in FOLLOWERS]


def await_armed(cluster):
    until("the probes are armed", lambda: about_leader(cluster, ARMED) == [1, 1])


def await_log(cluster, text):
    until(f"the followers log '{text}'", lambda: all(text in cluster.log(node) for node in FOLLOWERS))


@contextmanager
def leader_disconnected():
    """The router drops the packets, so the commands of the test still reach n1."""
    sh("nft 'add table inet outage; add chain inet outage forward { type filter hook forward priority filter; }'")
    rules = (f"add rule inet outage forward {direction} n{LEADER} drop" for direction in ("iifname", "oifname"))
    sh(f"nft '{'; '.join(rules)}'")
    try:
        yield
    finally:
        sh("nft delete table inet outage")


@contextmanager
def leader_frozen(cluster):
    cluster.processes[LEADER].send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        cluster.processes[LEADER].send_signal(signal.SIGCONT)


def assert_tolerated(cluster, interruption):
    """Asserts that an interruption of the leader causes no report and no election."""

    def observe():
        return about_leader(cluster, REPORTS), [status(cluster, node)["ballot_round"] for node in FOLLOWERS]

    before = observe()
    with interruption:
        time.sleep(INTERRUPTION_SECONDS)
    cluster.await_writes(*cluster.nodes)
    after = observe()
    assert after == before, f"the reports and ballot rounds have changed from {before} to {after}"


def await_failover(cluster):
    until("a new leader", lambda: all(status(cluster, node)["leader"] in FOLLOWERS for node in FOLLOWERS))
    cluster.await_writes(*FOLLOWERS)


def silent_machine(synod, started):
    """The election needs n3, whose election timeout outlasts the wait. So only a report of the host can start it."""
    create_machines(3)
    cluster = start_cluster(synod, started, timeouts=(1, 16, until.timeout_seconds + 10))
    await_armed(cluster)
    assert about_leader(cluster, REPORTS) == [0, 0]
    with leader_disconnected():
        await_failover(cluster)
        assert any(about_leader(cluster, REPORTS)), "no follower has counted a report"


def blocked_host_probes(synod, started):
    create_machines(3)
    add_rule("tcp dport 7400 drop")
    cluster = start_cluster(synod, started)
    await_log(cluster, "TCP probes of the peer port get no answer")
    assert about_leader(cluster, ARMED) == [0, 0]
    assert_tolerated(cluster, leader_frozen(cluster))
    with leader_disconnected():
        await_failover(cluster)
        assert about_leader(cluster, REPORTS) == [0, 0]


def rejected_host_probes(address, synod, started):
    """ICMP "port unreachable" causes the same socket error as the host's reset, but must not arm the probes."""
    create_machines(3, has_ipv4=address is ipv4)
    cluster = start_cluster(synod, started, address=address)
    await_armed(cluster)
    # Errors that the rate limit suppresses would disarm the probes too.
    for setting in ("ipv4/icmp_ratelimit", "ipv6/icmp/ratelimit"):
        Path("/proc/sys/net", setting).write_text("0")
    add_rule("tcp dport 7400 reject with icmpx port-unreachable")
    await_log(cluster, "TCP probes of the peer port get no answer")
    until("the probes are disarmed", lambda: about_leader(cluster, ARMED) == [0, 0])
    assert_tolerated(cluster, leader_frozen(cluster))
    sh("nft delete table inet test")
    await_armed(cluster)


def answering_gateway(synod, started):
    """The router resets the probes of n1 with n1's address, which it would also do after the loss of that machine."""
    create_machines(3)
    add_rule(f"iifname n3 oifname n{LEADER} tcp dport 7400 reject with tcp reset")
    cluster = start_cluster(synod, started)
    until("only n2 is armed", lambda: probe_states(cluster) == ["armed", "intercepted"])
    assert about_leader(cluster, ARMED) == [1, 0]
    cluster.await_output("status", "failover: host probes from n2 would detect")

    cluster.kill(2)
    cluster.await_output("status", "failover: the election timeout", "a gateway or proxy answers the host probes of n3")


def count_pre_votes(cluster):
    return sum(cluster.log(node).count("starting pre-vote") for node in FOLLOWERS)


def frozen_leader_and_short_outages(synod, started):
    create_machines(3)
    cluster = start_cluster(synod, started)
    await_armed(cluster)
    assert_tolerated(cluster, leader_frozen(cluster))

    print("the first outage is reported", flush=True)
    await_armed(cluster)
    earlier_pre_votes = count_pre_votes(cluster)
    with leader_disconnected():
        until("both followers report the host", lambda: all(about_leader(cluster, REPORTS)))
        until("a follower starts a pre-vote", lambda: count_pre_votes(cluster) > earlier_pre_votes)
    await_log(cluster, "suspending failover by host probes")
    until("the leader suspends its reports too", lambda: "this leader was reported as failed" in cluster.log(LEADER))
    # The outage may have caused an election, and a host is probed only while it leads.
    cluster.await_writes(*cluster.nodes)
    await_first_leader(cluster)
    assert about_leader(cluster, ARMED) == [0, 0]

    print("the second outage is not", flush=True)
    assert_tolerated(cluster, leader_disconnected())


def short_outage_with_a_detour(synod, started):
    """n3 cannot probe n1, so it learns of the outage only from the election that n2 starts."""
    create_machines(3)
    add_rule(f"iifname n{LEADER} oifname n3 drop")
    cluster = start_cluster(synod, started)
    until("only n2 is armed", lambda: probe_states(cluster) == ["armed", "no_direct_path"])
    assert "suspending" not in cluster.log(3)
    with leader_disconnected():
        until("n3 follows n2", lambda: status(cluster, 3)["leader"] == 2)
    await_log(cluster, "suspending failover by host probes")
    assert about_leader(cluster, REPORTS) == [1, 0]

    print("with a direct path, n3 does not report the next outage", flush=True)
    sh("nft delete table inet test")
    await_first_leader(cluster)
    until("both paths are tested", lambda: probe_states(cluster) == ["suspended"] * 2)
    assert_tolerated(cluster, leader_disconnected())


def restarted_leader(synod, started):
    """The report of its closed port was true, so the leader's quick return must not suspend the probes."""
    create_machines(3)
    cluster = start_cluster(synod, started)
    await_armed(cluster)
    cluster.kill(LEADER)
    await_failover(cluster)
    cluster.start(LEADER, settings=[f"timing.election_timeout={TIMEOUT_SECONDS}s"])
    cluster.await_writes(*cluster.nodes)
    await_first_leader(cluster)
    # The followers check for a false report ten times within two election timeouts.
    time.sleep(TIMEOUT_SECONDS * 2 / 10)
    until("both paths are tested", lambda: set(probe_states(cluster)) <= {"armed", "suspended"})
    assert probe_states(cluster) == ["armed"] * 2


PLAIN_CASES = (
    silent_machine,
    blocked_host_probes,
    answering_gateway,
    frozen_leader_and_short_outages,
    short_outage_with_a_detour,
    restarted_leader,
)
CASES = {case.__name__: case for case in PLAIN_CASES}
CASES |= {f"rejected_host_probes_{ip.__name__}": partial(rejected_host_probes, ip) for ip in (ipv4, ipv6)}
