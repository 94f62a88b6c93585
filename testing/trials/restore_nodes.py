"""The cluster of the backup trials, and how they wait and report."""

import argparse
import json
import signal
import subprocess
from typing import Any

from rig.cluster import Failed, Synod, fetch
from rig.polling import Poller
from seaweedfs import SeaweedFS

URL = "s3://backups/synod"
DOMAIN = "trial.test"
TIMEOUT_SECONDS = 900
SETTINGS = ["home", "quorum_system", "write_limit", "read_everywhere"]


class Nodes(Synod):
    """A cluster that archives to `server` while `archives` is set. All such clusters have the same name."""

    def __init__(self, arguments: argparse.Namespace, server: SeaweedFS, archives: bool = True, members: int = 3) -> None:
        super().__init__(arguments, members=members)
        self.server, self.archives = server, archives

    def more(self, index: int) -> list[str]:
        backup = ["--set", f"backup.url={URL}", "--set", f"backup.endpoint={self.server.endpoint}"]
        return ["--set", f"listen.domain={DOMAIN}", *(backup if self.archives else [])]

    def command(self, *words: str) -> list[str]:
        archive = ["--url", URL, "--bucket-endpoint", self.server.endpoint] if words[0] == "backup" else []
        return [self.arguments.synod, *words, *archive, "--endpoints", self.admin_endpoints()]

    def synod(self, *words: str) -> str:
        done = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        if done.returncode != 0:
            raise Failed(f"synod {' '.join(words)} failed: {done.stdout}{done.stderr}\n{self.logs()}")
        print(*(line for line in done.stderr.splitlines(keepends=True) if line.startswith("warning:")), sep="", end="")
        return done.stdout

    def bench(self, *words: str) -> list[str]:
        return [self.arguments.synod, "bench", "put", *self.endpoints(), "--timeout", "60s", "--warm-up", "0s", *words]

    def restart_killed(self) -> None:
        for index, process in enumerate(self.processes):
            if process.poll() == -signal.SIGKILL:
                self.start_again(index)
        wait_until("all nodes are healthy", self.ready)

    def keyspace_settings(self) -> dict[str, list[Any]]:
        keyspaces = json.loads(self.synod("keyspace", "list", "-o", "json"))
        for keyspace in keyspaces:
            if goal := keyspace.get("goal"):
                # The leader derives the system again, from other round-trip times.
                keyspace["quorum_system"] = f"survive {goal['survive']}, adapt {goal['adapt']}"
        return {keyspace["name"]: [keyspace[field] for field in SETTINGS] for keyspace in keyspaces}

    def await_archived(self, name: str = "default", revision: int = 0) -> None:
        """Waits until a keyspace has a base, and the archive has `revision`, or else the current one of `default`."""
        prefix = "" if name == "default" else f"/keyspaces/{name}"
        revision = revision or max(int(self.status(index)["header"]["revision"]) for index in range(self.members))

        def is_archived() -> bool:
            backup = fetch(f"http://127.0.0.1:{self.pages[0]}{prefix}/v1/status", timeout=30)["backup"]
            return bool(backup["last_base"] and backup["archived_revision"] >= revision)

        wait_until(f"revision {revision} is archived", is_archived)


wait_until = Poller(TIMEOUT_SECONDS, interval_seconds=0.5, failure=Failed)


def require(holds: bool, text: str) -> bool:
    print(f"{'ok' if holds else 'MISSED':7}{text}", flush=True)
    return holds
