"""The trials of `failover.py`. Each starts a cluster, causes a fault, and returns its figures."""

import argparse
import copy
import signal
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import results
import wan
from failover_stage import Writer, administer, leader_seen_by, member_ids, node_status, started, wait_until
from network import Line
from regions import IRELAND, TOKYO, VIRGINIA, Far
from rig.cluster import Failed, Synod

Figures = dict[str, float]

# Linux limits the ICMP errors to each host, and restores the full allowance within this many seconds. Real failures are further apart.
ICMP_RECOVERY_SECONDS = 6
# How long a slow leader is observed.
SLOW_SECONDS = 15
LOSSY = Line(mbit=100, loss=2, queue=100)
COMPACTION = ["compaction.mode=revisions", "compaction.keep=2000", "compaction.interval=5s"]


def neighbour(cluster: Far, leader: int) -> int:
    return next(index for index in cluster.members_in(VIRGINIA) if index != leader)


@contextmanager
def background_load(cluster: Far, member: int, rate: int) -> Iterator[None]:
    """Clients of a member that put at this rate, if it is not 0."""
    if not rate:
        yield
        return
    load = cluster.begin_load(cluster.arguments.synod, member, ["put", "--clients", "256", "--rate", str(rate)], 3600)
    try:
        before = cluster.revision(member)
        wait_until("the load has begun", lambda: cluster.revision(member) > before + rate)
        yield
    finally:
        load.kill()
        load.communicate()


def lose_leaders(
    cluster: Far, rounds: int, choose: Callable[[], tuple[int, int]], fault: signal.Signals = signal.SIGKILL, rate: int = 0
) -> Figures:
    """Sends the leader a signal in each round, and brings it back. `choose` returns the leader and the member with the client."""
    ids, pauses, wins = member_ids(cluster), [], 0
    returned: dict[int, float] = {}
    for _ in range(rounds):
        wait_until("all members are connected", lambda: is_connected(cluster))
        leader, member = choose()
        time.sleep(max(0, returned.get(leader, 0) + ICMP_RECOVERY_SECONDS - time.monotonic()))
        with background_load(cluster, member, rate), Writer(cluster, member) as writer:
            cluster.processes[leader].send_signal(fault)
            try:
                pauses.append(writer.pause_after(time.monotonic()))
                wins += leader_seen_by(cluster, member, ids) == member
            finally:
                cluster.processes[leader].send_signal(signal.SIGCONT)
        if fault == signal.SIGKILL:
            cluster.processes[leader].wait()
            cluster.restart(leader)
            returned[leader] = time.monotonic()
        wait_until("all members follow one leader", lambda: has_one_leader(cluster, ids))
    return {
        "rounds": rounds,
        "median pause, s": statistics.median(pauses),
        "shortest pause, s": min(pauses),
        "longest pause, s": max(pauses),
        "won by the client's node": wins,
    }


def is_connected(cluster: Far) -> bool:
    """Whether each member has a connection to every other one, and votes. etcd reports only its health."""
    if not isinstance(cluster, Synod):
        return cluster.ready()
    statuses = [node_status(cluster, index) for index in range(cluster.members)]
    return all(not status["abstaining"] and all(member["connected"] for member in status["members"]) for status in statuses)


def has_one_leader(cluster: Far, ids: list[str]) -> bool:
    leaders = {leader_seen_by(cluster, index, ids) for index in range(cluster.members)}
    return len(leaders) == 1 and None not in leaders


def at_home(cluster: Far) -> tuple[int, int]:
    leader = cluster.led_from(VIRGINIA)
    return leader, neighbour(cluster, leader)


def killed(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.kills, lambda: at_home(cluster))


def killed_under_load(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.rounds, lambda: at_home(cluster), rate=1000)


def frozen(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        return lose_leaders(cluster, arguments.rounds, lambda: at_home(cluster), signal.SIGSTOP)


def far_successor(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system, reluctances=(0, 16, 1, 1, 2)) as cluster:

        def choose() -> tuple[int, int]:
            if cluster.leader() != 0:
                cluster.run_once([arguments.synod, "move-leader", "--to", "1", *cluster.endpoints()])
            return 0, 1

        return lose_leaders(cluster, arguments.rounds, choose)


def single_node_home(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        administer(cluster, "keyspace", "move", "default", "--home", TOKYO.name)
        return lose_leaders(cluster, arguments.rounds, lambda: (cluster.led_from(TOKYO), cluster.members_in(VIRGINIA)[0]))


@contextmanager
def slow_syncs(process: subprocess.Popen[bytes]) -> Iterator[None]:
    calls = "fsync,fdatasync"
    command = ["strace", "-fqq", "-o", "/dev/null", f"--trace={calls}", f"--inject={calls}:delay_exit=300ms", "-p", str(process.pid)]
    with subprocess.Popen(command) as tracer:
        try:
            yield
            if tracer.poll() is not None:
                raise Failed("strace could not delay the leader's syncs")
        finally:
            tracer.kill()


@contextmanager
def tenth_of_a_cpu(process: subprocess.Popen[bytes]) -> Iterator[None]:
    ended = threading.Event()

    def throttle() -> None:
        while not ended.wait(0.05):
            process.send_signal(signal.SIGSTOP)
            ended.wait(0.45)
            process.send_signal(signal.SIGCONT)

    thread = threading.Thread(target=throttle, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def slowed(arguments: argparse.Namespace, system: str, slow_down: Callable[[subprocess.Popen[bytes]], AbstractContextManager[None]]) -> Figures:
    """Slows the leader down, and waits for another one. The time is infinite if none comes."""
    with started(arguments, system) as cluster:
        (leader, member), ids = at_home(cluster), member_ids(cluster)
        with Writer(cluster, member) as writer, slow_down(cluster.processes[leader]):
            begun = time.monotonic()
            while (successor := leader_seen_by(cluster, member, ids)) in (leader, None) and time.monotonic() < begun + SLOW_SECONDS:
                time.sleep(0.05)
            replaced = time.monotonic()
            time.sleep(2)
            latencies = [end - start for start, end in writer.writes.times if end > replaced + 1] or [float("inf")]
    return {
        "new leader after, s": float("inf") if successor in (leader, None) else replaced - begun,
        "won by the client's node": successor == member,
        "median write then, ms": 1000 * statistics.median(latencies),
    }


def slow_disk(arguments: argparse.Namespace, system: str) -> Figures:
    return slowed(arguments, system, slow_syncs)


def slow_cpu(arguments: argparse.Namespace, system: str) -> Figures:
    return slowed(arguments, system, tenth_of_a_cpu)


def endure(cluster: Far, loads: dict[str, list[str]]) -> Figures:
    """Runs these loads at the leader, one after the other. Every election and every transfer raises the ballot's round."""
    leader, figures = cluster.led_from(VIRGINIA), {}
    seconds = max(1, round(cluster.arguments.minutes * 60 / len(loads)))
    before = node_status(cluster, leader)["ballot_round"]
    for name, words in loads.items():
        revision = cluster.revision(leader)
        cluster.load(cluster.begin_load(cluster.arguments.synod, leader, ["put", *words], seconds), seconds + wan.PATIENCE)
        figures[f"puts of {name}"] = float(cluster.revision(leader) - revision)
    rounds = max(node_status(cluster, index)["ballot_round"] for index in range(cluster.members)) - before
    return {"minutes": cluster.arguments.minutes, **figures, "elections and transfers": rounds}


def full_load(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system, settings=COMPACTION) as cluster:
        large = ["--clients", "32", "--value-size", "100000", "--key-space", "1000"]
        return endure(cluster, {"256 B": ["--clients", "256", "--value-size", "256"], "100 kB": large})


def lossy_links(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system, LOSSY, COMPACTION) as cluster:
        return endure(cluster, {"1 kB": ["--clients", "64", "--value-size", "1000"]})


def adapt(cluster: Far) -> None:
    administer(cluster, "keyspace", "goal", "default", "--survive", "zone", "--home", VIRGINIA.name, "--adapt", "--accept-risk", "one-region")


def region_then_leader(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        adapt(cluster)
        leader, member = at_home(cluster)
        with Writer(cluster, member) as writer:
            begun = time.monotonic()
            for index in cluster.members_in(IRELAND):
                cluster.kill(index)
            first = writer.pause_after(begun)
            time.sleep(max(0, begun + 10 - time.monotonic()))
            cluster.kill(leader)
            writer.pause_after(time.monotonic())
            return {"pause at Ireland's loss, s": first, "longest pause, s": writer.pause_after(begun)}


def flapping(arguments: argparse.Namespace, system: str) -> Figures:
    with started(arguments, system) as cluster:
        adapt(cluster)
        _, member = at_home(cluster)
        process = cluster.processes[cluster.members_in(IRELAND)[0]]
        before, end = node_status(cluster, member)["epoch"], time.monotonic() + 60 * arguments.minutes
        while time.monotonic() < end:
            for action in (signal.SIGSTOP, signal.SIGCONT):
                process.send_signal(action)
                time.sleep(10)
        return {"minutes": arguments.minutes, "configuration changes": node_status(cluster, member)["epoch"] - before}


def throughput(arguments: argparse.Namespace, system: str) -> Figures:
    """The medians of three rounds, in which the two builds take turns."""
    rates: dict[str, list[float]] = {"baseline": [], "synod": []}
    for name in ("baseline", "synod", "synod", "baseline", "baseline", "synod"):
        own = copy.copy(arguments)
        own.synod = getattr(arguments, name)
        with started(own, system, Line(mbit=100, loss=0.5, queue=100)) as cluster:
            load = cluster.begin_load(arguments.synod, cluster.led_from(VIRGINIA), ["put", "--clients", "256", "--value-size", "1000"], 8)
            rates[name].append(results.Figures.of(cluster.load(load, wan.PATIENCE), 0).rate)
    baseline, rate = (statistics.median(rates[name]) for name in ("baseline", "synod"))
    return {"puts per second": rate, "of the baseline": baseline, "ratio": rate / baseline}
