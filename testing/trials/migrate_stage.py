"""What the trials of `synod migrate` share: both clusters, the command, and writers that remember their acknowledgements."""

import argparse
import itertools
import os
import shutil
import subprocess
from dataclasses import dataclass
from typing import Any

from rig.cluster import Etcd, Failed, Synod, fetch, free_port, require
from rig.gateway import UNANSWERED, call, decode, encode
from rig.polling import Poller
from rig.processes import running
from rig.writer import Writer

wait_for = Poller(timeout_seconds=90, retried=UNANSWERED, failure=Failed)


@dataclass
class Store:
    """An etcd or a keyspace, through the JSON gateway."""

    ports: list[int]
    host: str = "127.0.0.1"

    def call(self, path: str, body: dict[str, Any], member: int = 0, timeout: float = 10) -> Any:
        return call(self.urls()[member % len(self.ports)], path, body, self.host, timeout)

    def put(self, key: str, member: int = 0, lease: int = 0, timeout: float = 1) -> int | None:
        """The revision, if the write was acknowledged."""
        try:
            return int(self.call("kv/put", {"key": encode(key), "lease": lease}, member, timeout)["header"]["revision"])
        except UNANSWERED:
            return None

    def keys(self, prefix: str) -> dict[str, Any]:
        found = self.call("kv/range", {"key": encode(prefix), "range_end": encode(prefix + "~")})
        return {decode(kv["key"]): kv for kv in found.get("kvs", [])}

    def urls(self) -> list[str]:
        return [f"http://127.0.0.1:{port}" for port in self.ports]


class Old(Etcd):
    def is_well(self, index: int) -> bool:
        """Under a fence `/health` fails."""
        try:
            return bool(self.status(index).get("leader"))
        except UNANSWERED:
            return False

    def restore(self, backup: str) -> None:
        """Starts all members anew from a backup, at the same addresses."""
        self.kill(*range(self.members))
        etcdutl = os.path.join(os.path.dirname(self.arguments.etcd), "etcdutl")
        commands, restores = [], []
        for process in self.processes:
            assert isinstance(process.args, list)
            words = [str(word) for word in process.args]
            flags = {flag: words[words.index(flag) + 1] for flag in ("--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls")}
            shutil.rmtree(flags["--data-dir"])
            restore = [etcdutl if os.path.exists(etcdutl) else "etcdctl", "snapshot", "restore", backup, *itertools.chain(*flags.items())]
            restores.append(subprocess.Popen(restore, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            commands.append(words)
        require(not any([restore.wait() for restore in restores]), f"etcd cannot restore {backup}")
        self.processes = [self.begin(command, index) for index, command in enumerate(commands)]


class New(Synod):
    """Nodes with a port for the keyspace `orders`."""

    def start(self) -> None:
        self.orders = [free_port() for _ in range(self.members)]
        super().start()

    def more(self, index: int) -> list[str]:
        return ["--set", f"listen.keyspaces=orders=127.0.0.1:{self.orders[index]}"]

    def keyspace(self, name: str) -> Any:
        return fetch(f"http://127.0.0.1:{self.pages[0]}/keyspaces/{name}/v1/status")

    def is_equal(self, name: str) -> bool:
        return bool((self.keyspace(name)["take_over"] or {}).get("equal"))

    def synod(self, *words: str) -> None:
        self.run_once([self.arguments.synod, *words, *(f"--endpoints=127.0.0.1:{port}" for port in self.pages)])


def migrate(arguments: argparse.Namespace, old: list[int], pages: list[int], name: str, *more: str) -> subprocess.Popen[str]:
    """Starts the command."""
    words = [arguments.synod, "migrate", ",".join(Store(old).urls()), "--keyspace", name, *more]
    words += [f"--endpoints=127.0.0.1:{port}" for port in pages]
    return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def succeeds(command: subprocess.Popen[str], seconds: float = 120) -> str:
    """Waits for its end; returns what it has printed."""
    with running(command):
        text, _ = command.communicate(timeout=seconds)
    require(command.returncode == 0, f"the command has ended with {command.returncode}:\n{text}")
    return text


class CheckedWriter(Writer):
    def goes_on(self, writes: int = 10) -> None:
        wanted = len(self.times) + writes
        wait_for(f"writes of {self.prefix} are acknowledged", lambda: len(self.times) >= wanted)

    def check(self, store: Store) -> None:
        """Each acknowledged write is in the store, once, with its revision."""
        acknowledged = dict(self.acknowledged)
        kept = {key: (int(kv["mod_revision"]), int(kv["version"])) for key, kv in store.keys(self.prefix).items()}
        wrong = {key: (revision, kept.get(key)) for key, revision in acknowledged.items() if kept.get(key) != (revision, 1)}
        require(not wrong, f"acknowledged writes are lost or doubled: {wrong}")
