"""Foreign programs with both addresses are moved from etcd to a keyspace and back, while they write."""

import argparse
import glob
import json
import os
import shutil
import subprocess
import threading
import time
import urllib.request
from contextlib import ExitStack, suppress
from typing import Any

from rig.apiserver import MAPS, ApiError, ApiServer, version
from rig.cluster import fetch, free_port, require
from rig.gateway import UNANSWERED, decode
from rig.processes import running
from rig.writer import longest_gap
from migrate_stage import CheckedWriter, New, Old, Store, succeeds, migrate, wait_for

# Seconds without an acknowledged write at the switch, at most.
PAUSE = 2
# Seconds of the leases. Patroni takes no fewer.
TTL = 20


class Program:
    """A client with a writer, whose acknowledged keys its watch must see once each, in their order."""

    name = ""

    def __init__(self, arguments: argparse.Namespace, folder: str, urls: list[str], stack: ExitStack) -> None:
        self.arguments, self.folder, self.urls, self.stack = arguments, folder, urls, stack
        self.port = free_port()
        self.seen: list[tuple[str, int]] = []
        self.watch_has_ended = False

    def spawn(self, words: list[str], **more: Any) -> subprocess.Popen[Any]:
        log = self.stack.enter_context(open(os.path.join(self.folder, f"{self.name}.log"), "ab"))
        process = subprocess.Popen(words, **{"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "cwd": self.folder, **more})
        return self.stack.enter_context(running(process))

    def watch(self) -> None:
        raise NotImplementedError

    def start(self, writer: CheckedWriter) -> None:
        def watch() -> None:
            with suppress(*UNANSWERED):
                self.watch()
            self.watch_has_ended = True

        threading.Thread(target=watch, daemon=True).start()
        self.writer = self.stack.enter_context(writer)

    def check_watch(self, store: Store) -> None:
        """The store also has writes whose answers were lost."""
        kept = sorted(((key, int(kv["mod_revision"])) for key, kv in store.keys(self.writer.prefix).items()), key=lambda pair: pair[1])
        wait_for(f"the watch of {self.name} has all", lambda: len(self.seen) >= len(kept) or self.watch_has_ended, 30)
        require(self.seen[: len(kept)] == kept, f"the watch of {self.name} has seen {len(self.seen)} of {len(kept)} writes, or others")


class Client(Program):
    """etcd's Go client: inside etcd's proxy for puts, and inside etcdctl for a watch and a lease."""

    name = "clientv3"

    def begin(self, store: Store) -> None:
        self.revision = store.put("begun", timeout=10)
        endpoints = ",".join(self.urls)
        own = f"127.0.0.1:{self.port}"
        self.spawn([self.arguments.etcd, "grpc-proxy", "start", "--endpoints", endpoints, "--listen-addr", own, "--advertise-client-url", own])
        lease = int(store.call("lease/grant", {"TTL": TTL})["ID"])
        store.put("held", lease=lease, timeout=10)
        self.spawn(["etcdctl", "--endpoints", endpoints, "lease", "keep-alive", f"{lease:x}"])
        watch = ["etcdctl", "--endpoints", endpoints, "watch", "--prefix", "puts/", f"--rev={self.revision}", "-w", "json"]
        self.watcher = self.spawn(watch, stdout=subprocess.PIPE)
        self.start(CheckedWriter("puts/", 0.05, self.put))

    def put(self, key: str, _: int) -> int | None:
        words = ["etcdctl", "--endpoints", f"127.0.0.1:{self.port}", "--command-timeout=1s", "put", key, "v", "-w", "json"]
        done = subprocess.run(words, capture_output=True)
        return int(json.loads(done.stdout)["header"]["revision"]) if done.returncode == 0 else None

    def watch(self) -> None:
        for line in self.watcher.stdout or []:
            for event in json.loads(line)["Events"] or []:
                self.seen.append((decode(event["kv"]["key"]), event["kv"]["mod_revision"]))


class Kubernetes(Program):
    """An API server, in which config maps are created and watched."""

    name = "Kubernetes"
    PREFIX = "/registry/configmaps/default/"

    def begin(self, cluster: New) -> None:
        server = self.stack.enter_context(ApiServer(cluster, endpoints=self.urls, command=[self.arguments.apiserver]))
        wait_for("the API server is ready", server.is_ready, 300)
        self.client = server.with_timeout(2)
        self.listed = server.call("GET", MAPS)
        self.start(CheckedWriter(self.PREFIX + "map-", 0.05, self.put))

    def put(self, key: str, _: int) -> int | None:
        try:
            return version(self.client.call("POST", MAPS, {"metadata": {"name": key.removeprefix(self.PREFIX)}}))
        except (*UNANSWERED, ApiError):
            return None

    def watch(self) -> None:
        for line in self.client.with_timeout(None).watch_config_maps(self.listed):
            event = json.loads(line)
            if event["type"] == "ADDED":
                metadata = event["object"]["metadata"]
                self.seen.append((self.PREFIX + metadata["name"], int(metadata["resourceVersion"])))


class Patroni(Program):
    """One PostgreSQL, which Patroni demotes if it cannot renew its lock."""

    name = "Patroni"

    def begin(self) -> None:
        home = os.path.join(self.folder, "patroni")
        shutil.copytree(self.arguments.patroni, os.path.join(home, "packages"))
        rest, database = f"127.0.0.1:{self.port}", f"127.0.0.1:{free_port()}"
        settings = {
            "scope": "trial", "name": "one", "restapi": {"listen": rest, "connect_address": rest},
            "etcd3": {"hosts": [url.removeprefix("http://") for url in self.urls]},
            "bootstrap": {"dcs": {"ttl": TTL, "loop_wait": 1, "retry_timeout": 9}, "initdb": ["no-sync"]},
            "postgresql": {
                "listen": database, "connect_address": database, "data_dir": f"{home}/data", "pgpass": f"{home}/pgpass",
                "bin_dir": max(glob.glob("/usr/lib/postgresql/*/bin")), "parameters": {"unix_socket_directories": home},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            },
        }
        with open(os.path.join(home, "patroni.yml"), "w") as file:
            json.dump(settings, file)
        # PostgreSQL does not run as root, and its user may not reach another Python than the system's.
        user = "postgres" if os.geteuid() == 0 else None
        if user:
            os.chmod(self.folder, 0o755)
            shutil.chown(home, user)
        words = ["/usr/bin/python3", "-m", "patroni", "patroni.yml"]
        process = self.spawn(words, cwd=home, user=user, env={"PYTHONPATH": f"{home}/packages", "PATH": os.defpath})
        # It stops its PostgreSQL.
        self.stack.callback(process.wait, 60)
        self.stack.callback(process.terminate)
        wait_for("Patroni leads", lambda: fetch(f"http://{rest}/primary"), 180)

    def pause(self, paused: bool) -> None:
        """As `patronictl pause` and `resume` do."""
        rest = f"http://127.0.0.1:{self.port}"
        change = urllib.request.Request(f"{rest}/config", json.dumps({"pause": paused}).encode(), method="PATCH")
        wait_for("Patroni takes the change", lambda: urllib.request.urlopen(change, timeout=10).read())
        wait_for("Patroni follows the change", lambda: fetch(f"{rest}/patroni").get("pause", False) == paused)

    def check(self, store: Store, lock: Any) -> None:
        require(store.keys("/service/trial/leader") == lock, "Patroni has lost its lock")
        require(fetch(f"http://127.0.0.1:{self.port}/primary")["timeline"] == 1, "Patroni has promoted its PostgreSQL anew")


def judge(title: str, since: float, store: Store, programs: list[Program], patroni: Patroni, lock: Any) -> float:
    """Returns the longest pause of a writer."""
    # Long enough for a lease that nobody renews to end.
    time.sleep(TTL + 3)
    patroni.check(store, lock)
    require(store.keys("held"), "the lease of clientv3 has ended")
    print(f"{title}: both leases live, and Patroni has kept its lock")
    for program in programs:
        program.writer.goes_on()
        program.writer.check(store)
        program.check_watch(store)
        pause = longest_gap(program.writer.times, since)
        print(f"  {program.name}: {len(program.writer.times)} writes, none lost or doubled, no hole in the watch; longest pause {pause:.2f} s")
    return max(longest_gap(program.writer.times, since) for program in programs)


def run(arguments: argparse.Namespace) -> None:
    require(arguments.apiserver and arguments.patroni, "this trial needs --apiserver and --patroni")
    with Old(arguments) as etcd, New(arguments) as synod, ExitStack() as stack:
        old, new = Store(etcd.clients), Store(synod.orders)
        stack.enter_context(running(migrate(arguments, etcd.clients, synod.pages, "orders")))
        wait_for("the copy is equal", lambda: synod.is_equal("orders"))
        given = (arguments, synod.folder, old.urls() + new.urls(), stack)
        patroni, kubernetes, client = Patroni(*given), Kubernetes(*given), Client(*given)
        patroni.begin()
        kubernetes.begin(synod)
        client.begin(old)
        programs, lock = [kubernetes, client], old.keys("/service/trial/leader")
        for program in programs:
            program.writer.goes_on(50)

        since = time.monotonic()
        print(succeeds(migrate(arguments, etcd.clients, synod.pages, "orders", "--switch")), end="")
        etcd.kill(*range(etcd.members))
        pause = judge("to Synod", since, new, programs, patroni, lock)

        # It demotes its primary if the restore takes longer than its `retry_timeout`.
        patroni.pause(True)
        since, backup = time.monotonic(), os.path.join(etcd.folder, "back.db")
        print(succeeds(migrate(arguments, etcd.clients, synod.pages, "orders", "--rollback")), end="")
        etcd.run_once(["etcdctl", "--endpoints", new.urls()[0], "snapshot", "save", backup])
        etcd.restore(backup)
        patroni.pause(False)
        judge("back to etcd", since, old, programs, patroni, lock)
        require(pause <= PAUSE, f"a writer has paused for {pause:.2f} s at the switch")
