#!/usr/bin/env python3
"""Checks what applications see of a recovery: watches, leases, logins and a real kube-apiserver that is not restarted.

One of two sites with two nodes each is cut off while clients write in both. The other recovers, and the first rejoins.

majority  No acknowledged write may be lost, and watches continue.
home      The lost site commits alone, also during the partition. Watchers must be told to list again, and every
          acknowledged write must be present or exported.

Everything runs in namespaces of its own, which needs root. The lifetime drill of chaos covers repeated and interrupted
recoveries, and their effect on settings and archives.

Exit codes: 0 all requirements hold; 1 one was missed, or a cluster failed; 2 wrong arguments.
"""

import argparse
import json
import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import network
from migrate_stage import wait_for
from options import add_cluster_options, among, executable
from recover_clients import KeyspaceClient, KubernetesClient, Session
from recover_sites import KEYSPACES, LOST, SURVIVORS, Sites
from rig.apiserver import ApiServer
from rig.cluster import require, run_script
from rig.gateway import decode, encode
from rig.writer import Writer

SYSTEMS = {"majority": "majority", "home": "counts 3/2"}
RISKS = [f"--accept-risk={risk}" for risk in ("one-region", "one-region-stops", "one-zone-stops", "one-node-stops")]
SURVIVOR = SURVIVORS[0]
WRITE_PAUSE_SECONDS = 0.2

Clients = dict[str, KeyspaceClient]


def create_keyspaces(sites: Sites, system: str) -> Clients:
    sites.synod("quorum", "apply", f"--system={system}", *RISKS)
    for name in KEYSPACES:
        sites.synod("keyspace", "create", name, "--home=dc1", f"--system={system}", *RISKS)
    clients = {name: KeyspaceClient(sites, name) for name in ("default", *KEYSPACES)}
    for client in clients.values():
        client.write(SURVIVOR)
    clients["auth"].enable_auth()
    return clients


def recover(sites: Sites, clients: Clients, is_lossy: bool) -> str:
    """Returns the ID of the recovery."""
    began = time.monotonic()
    response = sites.query("recover", "--lost=dc1", "--yes", *(["--accept-risk=lost-writes"] if is_lossy else []))
    verdicts = {keyspace["name"]: keyspace["verdict"] for keyspace in response["keyspaces"]}
    expected = dict.fromkeys(clients, "possible_loss" if is_lossy else "no_loss")
    require(verdicts == expected, f"the verdicts are {verdicts}")

    for client in clients.values():
        client.write(SURVIVOR)
    print(f"  writes resumed {time.monotonic() - began:.1f} s after the command began", flush=True)
    return str(response["id"])


def write_in_lost_site(clients: Clients) -> None:
    node = LOST[0]
    for client in clients.values():
        client.write(node)
    clients["auth"].retry(node, "kv/deleterange", {"key": encode("leased")})
    clients["compacted"].retry(node, "kv/compaction", {"revision": clients["compacted"].revision(node)})


def export(sites: Sites, sources: list[Path], out: Path) -> dict[str, Any]:
    def list_files() -> dict[Path, int]:
        return {path: path.stat().st_mtime_ns for node in LOST for path in sites.fenced_dir(node).rglob("*")}

    before, options = list_files(), [f"--settings={sites.settings_file(LOST[0])}", f"--out={out}"]
    summary = sites.query("recover", *(f"--inspect={path}" for path in sources), *options)
    require(list_files() == before, "the export has changed the fenced data")
    return {keyspace["name"]: keyspace for keyspace in summary["keyspaces"]}


def check_export(summary: dict[str, Any], clients: Clients) -> None:
    """Every acknowledged write is present or exported. The clients forget those that are only exported."""
    for name, client in clients.items():
        lines = [json.loads(line) for line in Path(summary[name]["changes"]["file"]).read_text().splitlines()]
        revisions = [summary[name]["after_revision"] + 1, *(line["revision"] for line in lines)]
        require(revisions == sorted(revisions), f"the export of {name} has the revisions {revisions}")

        puts = {decode(line["key"]): line["revision"] for line in lines if line.get("value") == line["key"]}
        missing = client.missing(SURVIVOR)
        require(missing, f"{name} has the writes of the other side of the partition")
        lost = missing.items() - puts.items()
        require(not lost, f"writes of {name} are neither present nor exported: {lost}")
        for key in missing:
            del client.acknowledged[key]

    require(summary["auth"]["changes"]["deletes"] == 1, "the export lacks the deletion")
    require(summary["compacted"]["changes"]["compacted_revision"], "the export does not report the compaction")


def lose_site(sites: Sites, clients: Clients, kubernetes: KubernetesClient, is_lossy: bool) -> None:
    sessions = [Session(client, SURVIVOR) for client in clients.values()]
    sites.cut(*LOST)
    recovery = recover(sites, clients, is_lossy)
    for session in sessions:
        session.check(is_lossy)
    kubernetes.check()
    if is_lossy:
        write_in_lost_site(clients)

    sites.heal()
    fenced = [sites.fenced_dir(node) / recovery for node in LOST]
    wait_for("the lost nodes have moved their data", lambda: all((path / "recovery.json").exists() for path in fenced))
    wait_for("they are fenced", lambda: all(sites.status_code(node, "/v1/status") == 503 for node in LOST))
    first, second = Path(sites.folder, "export"), Path(sites.folder, "later-export")
    if is_lossy:
        check_export(export(sites, [sites.data_dir(node) for node in LOST], first), clients)

    sites.synod("recover", "--rejoin=dc1", "--yes", "--wait=10m")
    for client in clients.values():
        for node in range(sites.members):
            client.write(node)
            client.check(node)
    for session in sessions:
        session.check(may_have_lost=False)
    kubernetes.check()
    if is_lossy:
        export(sites, fenced, second)
        file = "auth.changes.jsonl"
        require((first / file).read_bytes() == (second / file).read_bytes(), "the export differs after the rejoin")


def run_trials(arguments: argparse.Namespace) -> int:
    def write(client: KeyspaceClient, nodes: list[int], _key: str, number: int) -> int | None:
        return client.try_write(nodes[number % len(nodes)])

    for trial in arguments.only:
        print(trial, flush=True)
        with Sites(arguments) as sites, ExitStack() as stack:
            clients = create_keyspaces(sites, SYSTEMS[trial])
            kubernetes = KubernetesClient(stack.enter_context(ApiServer(sites, [f"--etcd-cafile={sites.ca_file}"])))
            kubernetes.check()
            for client in clients.values():
                for nodes in (LOST, SURVIVORS):
                    stack.enter_context(Writer("", WRITE_PAUSE_SECONDS, partial(write, client, nodes)))
            lose_site(sites, clients, kubernetes, is_lossy=trial == "home")
        writes = sum(len(client.acknowledged) for client in clients.values())
        print(f"  all requirements hold, with {writes} acknowledged writes", flush=True)
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=executable, help="the binary")
    parser.add_argument("--only", type=among(*SYSTEMS), default=list(SYSTEMS), help=f"some of {','.join(SYSTEMS)}")
    add_cluster_options(parser, any_system=False)
    parser.set_defaults(dir=tempfile.gettempdir())
    arguments = parser.parse_args()
    if missing := network.missing():
        parser.error(missing)
    return network.isolated(lambda: run_script(lambda: run_trials(arguments)))


if __name__ == "__main__":
    run_script(main)
