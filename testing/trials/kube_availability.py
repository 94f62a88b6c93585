#!/usr/bin/env python3
"""Counts the requests and watch events that a real kube-apiserver loses during procedures and faults, beside etcd.

Each procedure gets three new members on loopback, and an API server with default settings and all three endpoints.
Eight clients create, read, update and list ConfigMaps, with at most 80 requests a second in total, and repeat nothing.
A request is lost if it fails. An event is lost if one watch, which is never resumed, misses an acknowledged write.
The trial needs root, because it runs in its own namespaces and mounts a file system to fill.

Examples:
  ./dev trial kube-availability
  ./dev trial kube-availability --stores synod --only removal,killed-leader --keep

Exit codes: 0 Synod lost nothing, except requests that were in flight when a node was killed; 1 it lost more, or a
procedure failed; 2 wrong arguments.
"""

import argparse
import contextlib
import copy
import http.client
import itertools
import json
import math
import os
import shutil
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import network
from kube_apiserver import TIMEOUT_SECONDS
from kube_stores import ETCD, SYNOD, EtcdStore, Setup, Store, SynodStore
from options import add_cluster_options, among, executable
from results import machine
from rig import peer
from rig.apiserver import MAPS, ApiServer, config_map, version
from rig.cluster import Failed, run_script
from rig.gateway import Object, call
from rig.polling import Poller
from rig.writer import Background

CLIENTS, REQUEST_INTERVAL_SECONDS = 8, 0.1
# How long the clients run before and after a procedure, and how long a fault lasts.
MARGIN_SECONDS, FAULT_SECONDS = 2, 5
EVENT_TIMEOUT_SECONDS = 15
FILL_STEP_BYTES = 128 << 20
# The roles of the members at the start of each procedure.
LEADER, FOLLOWER = 0, 2
RISKS = [f"--accept-risk=one-{domain}-stops" for domain in ("node", "zone", "region")]

wait_until = Poller(120, retried=(OSError, Failed), failure=Failed)


@dataclass(frozen=True)
class Request:
    start: float
    end: float
    error: str | None


class Application(Background):
    """The clients and the watch of one API server. Events are identified by their resource versions."""

    def __init__(self, server: ApiServer) -> None:
        super().__init__(partial(self._run_client, number) for number in range(CLIENTS))
        self.client = server.with_timeout(TIMEOUT_SECONDS)
        self.requests: list[Request] = []
        self.written: set[int] = set()
        self.watched: set[int] = set()

        watch = server.watch_config_maps(server.call("GET", MAPS))
        self._watcher = threading.Thread(target=self._read_events, args=[watch], daemon=True)
        self._watcher.start()

    def wait_for_events(self) -> None:
        deadline = time.monotonic() + EVENT_TIMEOUT_SECONDS
        while self.written - self.watched and self._watcher.is_alive() and time.monotonic() < deadline:
            time.sleep(0.1)

    def _read_events(self, watch: Any) -> None:
        with contextlib.suppress(OSError, http.client.HTTPException), watch:
            for event in map(json.loads, watch):
                if event["type"] == "ERROR":
                    print(f"  the watch failed: {event['object']}", file=sys.stderr)
                    return
                self.watched.add(version(event["object"]))

    def _run_client(self, number: int) -> None:
        time.sleep(REQUEST_INTERVAL_SECONDS * number / CLIENTS)

        for sequence in self.turns(0):
            name = f"map-{number}-{sequence}"
            if self._send("POST", MAPS, config_map(name, "created")):
                self._send("GET", f"{MAPS}/{name}")
                self._send("PATCH", f"{MAPS}/{name}", config_map(name, "updated"))
                self._send("GET", f"{MAPS}?fieldSelector=metadata.name%3D{name}")

    def _send(self, method: str, path: str, body: object = None) -> bool:
        start, error = time.monotonic(), None
        try:
            response = self.client.send(method, path, body)
            if body:
                self.written.add(version(json.loads(response)))
        except (Failed, OSError) as failure:
            error = str(failure)
        self.requests.append(Request(start, time.monotonic(), error))

        time.sleep(max(0, start + REQUEST_INTERVAL_SECONDS - time.monotonic()))
        return error is None


class Trial:
    """The procedures, on one cluster of either store."""

    def __init__(self, store: Store) -> None:
        self.store = store
        # The times just before a member was killed, and just after it had exited.
        self.kill_start = self.kill_end = -math.inf
        # Synod's directories are numbered from 1, and etcd's from 0.
        self.follower_disk = Path(store.folder, f"d{FOLLOWER + (store.name == SYNOD)}")

    def transfer_leadership(self) -> None:
        for target in (1, 2, 0, 1, 2, 0):
            self.move_leader(target)
            time.sleep(1)

    def change_quorums(self) -> None:
        for system in ("counts 3/2", "counts 1/3", "majority") * 2:
            self._run_synod(LEADER, "quorum", "apply", "--system", system, *RISKS)
            time.sleep(1)

    def restart_all(self) -> None:
        for index in range(self.store.members):
            if self.store.name == SYNOD:
                # The systemd unit and the pods do this before they send SIGTERM.
                self._run_synod(index, "drain", "--wait", "5m")
            self._stop(index)
            self.store.restart(index)
            time.sleep(MARGIN_SECONDS)

    def remove_follower(self) -> None:
        if self.store.name == SYNOD:
            self._run_synod(LEADER, "member", "remove", str(FOLLOWER + 1), *RISKS)
        else:
            # etcd rejects a removal until its members have been connected for 5 s.
            member = {"ID": self._header(FOLLOWER, "member_id")}
            wait_until("etcd removes the member", lambda: self._post(LEADER, "cluster/member/remove", member))
        time.sleep(FAULT_SECONDS)

    def fill_disk(self) -> None:
        """Shrinks the disk until the follower is full: Synod's at its reserve, and etcd's when no space is left."""

        def shrink() -> bool:
            space = os.statvfs(self.follower_disk)
            blocks = space.f_blocks - space.f_bfree + max(0, space.f_bfree - FILL_STEP_BYTES // space.f_frsize)
            self.store.run_once(["mount", "-o", f"remount,nr_blocks={blocks}", str(self.follower_disk)])
            time.sleep(1)
            return not self.store.is_well(FOLLOWER)

        wait_until("the full follower fails its health check", shrink)
        time.sleep(FAULT_SECONDS)

    def outdate_follower(self) -> None:
        """Stops the follower, and writes more entries and bytes than the logs of the others retain."""
        self._stop(FOLLOWER)
        load = ["--total=12000", "--key-space=12000", "--value-size=8192", "--clients=32", "--timeout=60s"]
        self.store.run_once([self.store.arguments.synod, "bench", "put", "--endpoints", self.store.url(LEADER), *load])

    def transfer_snapshot(self) -> None:
        revision = self._header(LEADER, "revision")
        self.store.start_again(FOLLOWER)

        wait_until("the follower receives a snapshot", self._has_received_snapshot)
        wait_until("the follower catches up", lambda: self._header(FOLLOWER, "revision") >= revision)
        wait_until("the follower is healthy", self.store.ready)

    def kill(self, index: int) -> None:
        self.kill_start = time.monotonic()
        self.store.kill(index)
        self.kill_end = time.monotonic()

        time.sleep(FAULT_SECONDS)
        self.store.restart(index)

    def move_leader(self, target: int) -> None:
        leader = wait_until("a member leads", lambda: [self.store.leader()])[0]
        if leader != target:
            self._post(leader, "maintenance/transfer-leadership", {"targetID": self._header(target, "member_id")})
        wait_until(f"member {target + 1} leads", lambda: self.store.leader() == target)

    def _has_received_snapshot(self) -> bool:
        counters = (b"synod_snapshot_received_bytes_total", b"etcd_network_snapshot_receive_success")
        with urllib.request.urlopen(f"http://127.0.0.1:{self.store.pages[FOLLOWER]}/metrics", timeout=5) as metrics:
            return any(line.startswith(counters) and float(line.split()[-1]) > 0 for line in metrics)

    def _stop(self, index: int) -> None:
        self.store.processes[index].terminate()
        self.store.processes[index].wait(timeout=60)

    def _header(self, index: int, field: str) -> int:
        return int(self.store.status(index)["header"].get(field, 0))

    def _post(self, index: int, path: str, body: Object) -> Any:
        return call(self.store.url(index), path, body, timeout=30)

    def _run_synod(self, index: int, *words: str) -> None:
        self.store.run_once([self.store.arguments.synod, *words, f"--endpoints=127.0.0.1:{self.store.pages[index]}"])


PROCEDURES: dict[str, tuple[str, Callable[[Trial], None]]] = {
    "transfers": ("6 leadership transfers", Trial.transfer_leadership),
    "quorums": ("6 quorum changes", Trial.change_quorums),
    "restart": ("rolling restart", Trial.restart_all),
    "removal": ("removal of a running follower", Trial.remove_follower),
    "full": ("full follower", Trial.fill_disk),
    "snapshot": ("snapshot transfer to a follower", Trial.transfer_snapshot),
    "killed-follower": ("killed follower", lambda trial: trial.kill(FOLLOWER)),
    "killed-leader": ("killed leader", lambda trial: trial.kill(LEADER)),
}


@contextlib.contextmanager
def start_trial(procedure: str, store_name: str, arguments: argparse.Namespace) -> Iterator[tuple[Trial, ApiServer]]:
    arguments = copy.copy(arguments)
    if procedure == "snapshot":
        # The transfer must last until the API server has reconnected to the follower.
        arguments.set = ["limits.max_log_bytes=64MiB", "catch_up.max_bytes_per_second=8MiB", *arguments.set]
    store = (SynodStore if store_name == SYNOD else EtcdStore)(arguments, Setup(members=3), [])
    trial = Trial(store)

    if procedure == "full":
        store.run_once(["mount", "--mkdir", "-t", "tmpfs", "-o", "size=1g,mode=700", "none", str(trial.follower_disk)])
    with store, contextlib.ExitStack() as stack:
        if procedure == "full":
            stack.callback(store.run_once, ["umount", "--lazy", str(trial.follower_disk)])
        trial.move_leader(LEADER)
        if procedure == "snapshot":
            trial.outdate_follower()

        server = stack.enter_context(ApiServer(store))
        wait_until("the API server is ready", server.is_ready)
        yield trial, server


def measure(procedure: str, store_name: str, arguments: argparse.Namespace) -> tuple[str, bool]:
    """Returns a row of the table, and whether nothing was lost except requests in flight at a kill."""
    title, execute = PROCEDURES[procedure]
    with start_trial(procedure, store_name, arguments) as (trial, server):
        print(f"{title}: {store_name}, in {trial.store.folder}", file=sys.stderr)
        with Application(server) as application:
            time.sleep(MARGIN_SECONDS)
            execute(trial)
            time.sleep(MARGIN_SECONDS)
        application.wait_for_events()

    lost = [request for request in application.requests if request.error is not None]
    in_flight = [request for request in lost if request.start <= trial.kill_end and request.end >= trial.kill_start]
    lost_events = len(application.written - application.watched)
    slowest = max(request.end - request.start for request in application.requests)
    for request in lost[:5]:
        print(f"  lost after {request.end - request.start:.3f} s: {request.error}", file=sys.stderr)

    counts = [len(application.requests), len(lost), len(in_flight), len(application.written), lost_events]
    row = f"| {title} | {store_name} | {' | '.join(map(str, counts))} | {slowest * 1000:.0f} |"
    print(f"  {row}", file=sys.stderr)
    return row, len(lost) == len(in_flight) and lost_events == 0


def compare(arguments: argparse.Namespace) -> int:
    rows, has_failed = [], False
    for procedure, store_name in itertools.product(arguments.only, arguments.stores):
        if (procedure, store_name) == ("quorums", ETCD):
            continue
        try:
            row, is_lossless = measure(procedure, store_name, arguments)
            has_failed |= store_name == SYNOD and not is_lossless
        except (Failed, OSError) as error:
            print(f"{procedure} FAILED on {store_name}: {error}", file=sys.stderr)
            row, has_failed = f"| {PROCEDURES[procedure][0]} | {store_name} |{' FAILED |' * 6}", True
        rows.append(row)

    header = "| during | store | requests | lost | of those, in flight at the kill | events | lost | slowest, ms |"
    print(machine(), "", header, "|---|---|" + "---:|" * 6, *rows, sep="\n", flush=True)
    return int(has_failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", type=executable, default="target/release/synod", help="the binary to test")
    parser.add_argument("--etcd", type=executable, help="the binary to compare with [default: version 3.5 or newer]")
    parser.add_argument("--stores", type=among(SYNOD, ETCD), default=[SYNOD, ETCD], help="synod, etcd or synod,etcd")
    parser.add_argument("--only", type=among(*PROCEDURES), default=[*PROCEDURES], help=f"of {', '.join(PROCEDURES)}")
    add_cluster_options(parser)
    arguments = parser.parse_args()

    if (arguments.only, arguments.stores) == (["quorums"], [ETCD]):
        parser.error("etcd cannot change its quorums: select another procedure or store")
    if missing := network.missing():
        parser.error(missing)
    if not shutil.which("kube-apiserver"):
        parser.error("kube-apiserver is not in the path: run this trial with ./dev trial kube-availability")
    if ETCD in arguments.stores:
        arguments.etcd = arguments.etcd or peer.find()
    return network.isolated(lambda: run_script(lambda: compare(arguments)))


if __name__ == "__main__":
    run_script(main)
