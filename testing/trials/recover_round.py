"""One round of a recovery trial: a site is lost, the others recover, and the site returns and rejoins."""

import json
import random
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from recover_clients import KeyspaceClient, KubernetesClient, Session
from recover_keyspaces import read_policies, read_quorums
from recover_sites import Sites
from rig.cluster import require
from rig.gateway import decode, encode
from rig.processes import running
from migrate_stage import wait_for

Victim = Literal["nothing", "the command", "a survivor"]


@dataclass
class Round:
    sites: Sites
    clients: dict[str, KeyspaceClient]
    kubernetes: KubernetesClient
    site: str
    is_partition: bool
    # What is killed during the first attempt.
    victim: Victim
    # The keyspaces that must get the verdict `possible_loss` or `no_replica`.
    risky: dict[str, str]

    def __post_init__(self) -> None:
        self.lost = self.sites.nodes_in(self.site)
        self.survivor, self.neighbour = random.sample(self.sites.nodes_in("dc2" if self.site == "dc1" else "dc1"), 2)
        self.export_dir = Path(self.sites.folder, f"export-{time.monotonic_ns()}")

    def run(self) -> float:
        """Returns the seconds from the last command until every keyspace has accepted a write."""
        sites = self.sites
        quorums = {name: read_quorums(sites, name) for name in self.clients}
        deleted = self.clients.pop("deleted")
        sites.synod("keyspace", "delete", "deleted")
        policies = read_policies(sites, self.clients)
        sessions = {name: Session(client, self.survivor) for name, client in self.clients.items()}
        (sites.cut if self.is_partition else sites.kill)(*self.lost)
        seconds = self.recover()
        for name, session in sessions.items():
            session.check(name in self.risky)
        self.kubernetes.check()
        wait_for(f"the settings stay {policies}", lambda: read_policies(sites, self.clients) == policies)
        if self.is_partition and self.risky:
            self.write_in_lost_site()
        self.bring_back()
        exported = self.check_export() if self.risky else 0
        began = time.monotonic()
        self.rejoin()
        self.clients["deleted"] = deleted
        rejoin_seconds = time.monotonic() - began
        self.check_rejoined(quorums)
        for session in sessions.values():
            session.check(may_have_lost=False)
            session.connection.close()
        print(f"writes resumed after {seconds:.1f} s, {exported} are only in the export, the rejoin took {rejoin_seconds:.0f} s", flush=True)
        return seconds

    def recover(self) -> float:
        sites, command = self.sites, ["recover", "--lost", self.site]
        preview = sites.query(*command, "--dry-run", "--accept-risk=lost-writes,no-quorum")
        verdicts = {keyspace["name"]: keyspace["verdict"] for keyspace in preview["keyspaces"]}
        risky = {name: verdict for name, verdict in verdicts.items() if verdict not in ("unaffected", "no_loss")}
        require(risky == self.risky and verdicts.keys() >= {*self.clients, "deleted"}, f"the verdicts are {verdicts}")
        command.append("--yes")
        if self.risky:
            require("lost-writes" in sites.synod(*command, code=1), "the refusal does not name the risk")
            command.append("--accept-risk=lost-writes" + (",no-quorum" if "no_replica" in risky.values() else ""))
        if self.victim != "nothing":
            self.interrupt(command)
        began = time.monotonic()
        self.id = sites.query(*command)["id"]
        for client in self.clients.values():
            client.write(self.survivor)
        seconds = time.monotonic() - began
        shown = sites.keyspace_status(self.survivor).get("recovery")
        require(shown == {"id": self.id, "finished": True, "lost": [f"n{node + 1}" for node in self.lost]}, f"the status has {shown} for {self.id}")
        return seconds

    def interrupt(self, command: list[str]) -> None:
        """Kills the victim when a survivor stores the record, or shortly afterwards."""
        record = self.sites.data_dir(self.neighbour) / "recovery.json"

        def read_generation() -> Any:
            return record.exists() and json.loads(record.read_text())["generation"]

        before = read_generation()
        with running(self.sites.begin_command(*command)) as attempt:
            while read_generation() == before and attempt.poll() is None:
                time.sleep(0.005)
            require(read_generation() != before, f"the command has ended with {attempt.returncode} before its fence")
            time.sleep(random.choice([0, random.uniform(0, 0.5)]))
            if self.victim == "a survivor":
                self.sites.kill(self.neighbour)
                self.sites.start_again(self.neighbour)
                attempt.communicate(timeout=300)
                wait_for("the survivor has restarted", lambda: self.sites.status_code(self.neighbour, "/v1/status") == 200)

    def write_in_lost_site(self) -> None:
        """A home that is only cut off still commits, compacts and archives."""
        node = self.lost[0]
        for name in self.risky.keys() & self.clients.keys():
            self.clients[name].write(node)
        self.clients["weights"].retry(node, "kv/deleterange", {"key": encode("leased")})
        self.clients["limited"].retry(node, "kv/compaction", {"revision": self.clients["limited"].revision(node)})

    def bring_back(self) -> None:
        sites = self.sites
        if self.is_partition:
            sites.heal()
        else:
            for node in self.lost:
                sites.start_again(node)

        def is_fenced(node: int) -> bool:
            has_moved = (sites.data_dir(node) / "fenced" / self.id / "recovery.json").exists()
            if has_moved or not self.is_partition:
                accepted = [name for name, client in self.clients.items() if client.try_write(node)]
                require(not accepted, f"n{node + 1} has accepted writes in {accepted} after its return")
            return sites.status_code(node, "/livez") == 200 and has_moved and sites.status_code(node, "/v1/status") == 503

        wait_for("the returning nodes are fenced", lambda: all([is_fenced(node) for node in self.lost]))

    def inspect(self, directories: list[Path], *options: str) -> dict[str, Any]:
        def list_files() -> dict[Path, int]:
            return {path: path.stat().st_mtime_ns for node in self.lost for path in (self.sites.data_dir(node) / "fenced").rglob("*")}

        before, settings = list_files(), self.sites.settings_file(self.lost[0])
        summary = self.sites.query("recover", *(f"--inspect={path}" for path in directories), f"--settings={settings}", *options)
        require(list_files() == before, "the export has changed the fenced data")
        return {keyspace["name"]: keyspace for keyspace in summary["keyspaces"]}

    def check_export(self) -> int:
        """Every acknowledged write is present or exported. Returns the number of those that are only exported, and forgets them."""
        summary, count = self.inspect([self.sites.data_dir(node) for node in self.lost], f"--out={self.export_dir}"), 0
        for name in self.risky.keys() & self.clients.keys():
            client, changes = self.clients[name], summary[name]["changes"]
            lines = [json.loads(line) for line in Path(changes["file"]).read_text().splitlines()]
            revisions = [summary[name]["after_revision"] + 1, *(line["revision"] for line in lines)]
            require(revisions == sorted(revisions), f"the export of {name} has the revisions {revisions}")
            puts = {decode(line["key"]): line["revision"] for line in lines if line.get("value") == line["key"]}
            missing = client.missing(self.survivor)
            require(missing.items() <= puts.items(), f"writes of {name} are neither present nor exported: {missing.items() - puts.items()}")
            require(missing or not self.is_partition, f"{name} has the writes of the other side of the partition")
            for key in missing:
                del client.acknowledged[key]
            count += len(missing)
        if self.is_partition:
            require(summary["weights"]["changes"]["deletes"] == 1, "the export lacks the deletion")
            require(summary["limited"]["changes"]["compacted_revision"], "the export does not report the compaction")
        return count

    def rejoin(self) -> None:
        """A deleted keyspace is closed, so it can rejoin only after its undelete."""
        command = ["recover", "--rejoin", self.site, "--yes", "--wait=10m"]
        require("undelete" in self.sites.synod(*command), "the rejoin does not mention the deleted keyspace")
        self.sites.synod("keyspace", "undelete", "deleted")
        self.sites.synod(*command)

    def check_rejoined(self, quorums: dict[str, Any]) -> None:
        sites = self.sites
        wait_for(f"the quorums are {quorums} again", lambda: quorums == {name: read_quorums(sites, name) for name in quorums})
        wait_for("no status shows a recovery", lambda: all("recovery" not in sites.keyspace_status(node) for node in range(sites.members)))
        for name, client in self.clients.items():
            for node in (self.survivor, *self.lost):
                if f"n{node + 1}" in quorums[name][1]:
                    client.write(node)
                    client.check(node)
        self.kubernetes.check()
        if self.risky:
            again = self.export_dir / "again"
            self.inspect([sites.data_dir(node) / "fenced" / self.id for node in self.lost], f"--out={again}", "--keyspace=weights")
            file = "weights.changes.jsonl"
            require((again / file).read_bytes() == (self.export_dir / file).read_bytes(), "the export differs after the rejoin")
