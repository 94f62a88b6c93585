"""The trials of `failover.py` with a slow leader, and with adaptive quorums."""

import argparse
import signal
import statistics
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from failover_stage import (
    LONGEST,
    Figures,
    Writer,
    administer,
    at_home,
    leader_seen_by,
    member_ids,
    node_status,
    sleep_until,
    started,
)
from regions import IRELAND, VIRGINIA, Far
from rig.cluster import Failed

# How long a slow leader is observed.
SLOW_SECONDS = 15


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
            sleep_until(begun + 10)
            cluster.kill(leader)
            writer.pause_after(time.monotonic())
            return {"pause at Ireland's loss, s": first, LONGEST: writer.pause_after(begun)}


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
