#!/usr/bin/env python3
"""Loses a site and gets it back, on real nodes with ten keyspaces, TLS, a real S3 server, writers and a real kube-apiserver.

majority  2+2 nodes lose either site twenty times. No acknowledged write may be lost, and watches, leases and the archive continue.
weighted  2+2+1 nodes lose their home four times. Every acknowledged write must be present or exported. In the last round, a keyspace
          loses all its replicas, and is restored from the export.

The site is killed or only cut off, and some rounds kill the command or a survivor. Finally a new cluster is restored from the archive.
Everything runs in namespaces of its own, which needs root.

Examples:
  ./dev trial recover weighted
  ./dev trial recover majority --rounds 2 --megabytes 1000

Exit codes: 0 all requirements hold; 1 one was missed, or a cluster failed; 2 wrong arguments.
"""

import argparse
import os
import statistics
import tempfile
from contextlib import ExitStack
from functools import partial

import network
from options import executable
from recover_clients import KeyspaceClient, KubernetesClient
from recover_keyspaces import OBSERVER, OWN_URL, RISKS, TWO_SITES, WEIGHTED, Layout, create_keyspaces
from recover_round import Round, Victim
from recover_sites import Sites
from restore_nodes import TIMEOUT_SECONDS, URL
from restore_nodes import require as report
from rig.apiserver import ApiServer
from rig.cluster import require, run_script
from rig.writer import Writer
from seaweedfs import CREDENTIALS, SeaweedFS
from migrate_stage import wait_for

Clients = dict[str, KeyspaceClient]
# Five, so that twenty rounds combine each with both sites and both kinds of loss.
VICTIMS: list[Victim] = ["nothing", "nothing", "the command", "a survivor", "nothing"]


def populate(sites: Sites, layout: Layout) -> Clients:
    # All later commands depend on this token.
    token = sites.query("token", "create", "trial", "--role=admin")["secret"]
    sites.token_file = sites.root / "trial.token"
    sites.token_file.write_text(token)
    create_keyspaces(sites, layout)
    clients = {name: KeyspaceClient(sites, name) for name in layout.keyspaces}
    for client in clients.values():
        client.write(OBSERVER)
    clients["auth"].enable_auth()
    fill = [f"--key-space={sites.arguments.megabytes * 1000}", "--value-size=1000", "--prefill", "--total=1", "--timeout=60s", "--warm-up=0s"]
    sites.synod("bench", "put", f"--endpoints={sites.url(0)}", *fill)
    await_archived(sites, clients)
    return clients


def await_archived(sites: Sites, clients: Clients) -> None:
    def is_archived(name: str, revision: int) -> bool:
        backup = sites.keyspace_status(OBSERVER, name).get("backup")
        return bool(backup and backup["last_base"] and backup["archived_revision"] >= revision)

    for name, client in clients.items():
        wait_for(f"{name} is archived", partial(is_archived, name, client.revision(OBSERVER)), TIMEOUT_SECONDS)


def lose_all_replicas(loss: Round) -> float:
    sites, options = loss.sites, ["--home=dc1", "--regions=dc1", "--backup=none", "--system=majority", *RISKS]
    sites.synod("keyspace", "create", "local", *options)
    client = KeyspaceClient(sites, "local")
    client.write(0)
    loss.risky["local"] = "no_replica"
    seconds = loss.run()
    sites.synod("keyspace", "delete", "local", "--accept-risk=lost-writes")
    sites.synod("keyspace", "purge", "local")
    sites.synod("snapshot", "restore", str(loss.export_dir / "local.snap"), "--keyspace=local", "--no-auth", *options)
    require(client.read(0).keys() >= client.acknowledged.keys(), "the exported snapshot lacks an acknowledged write")
    sites.synod("keyspace", "delete", "local")
    return seconds


def run_rounds(sites: Sites, layout: Layout, clients: Clients, rounds: int) -> list[float]:
    def write(client: KeyspaceClient, site: str, _key: str, number: int) -> int | None:
        return client.try_write(sites.nodes_in(site)[number % 2])

    with ExitStack() as stack:
        kubernetes = KubernetesClient(stack.enter_context(ApiServer(sites, [f"--etcd-cafile={sites.ca_file}"])))
        kubernetes.check()
        for name in clients.keys() - {"deleted"}:
            for site in ("dc1", "dc2"):
                stack.enter_context(Writer(site, sites.arguments.pause, partial(write, clients[name], site)))
        refusal = sites.synod("recover", "--lost=dc1", "--yes", "--accept-risk=lost-writes", code=1)
        require("n1" in refusal or "n2" in refusal, f"the refusal names no node that still responds: {refusal}")
        seconds = []
        for number in range(rounds):
            site, other = ("dc1", "dc2") if layout.lossy or number % 2 == 0 else ("dc2", "dc1")
            is_partition, victim = number % 4 in (1, 2), VICTIMS[number % len(VICTIMS)]
            print(f"{number + 1:2} {site} is {'cut off' if is_partition else 'killed'}, then {victim} is killed: ", end="", flush=True)
            if not layout.lossy:
                move_goal(sites, other)
            loss = Round(sites, clients, kubernetes, site, is_partition, victim, dict.fromkeys(layout.lossy, "possible_loss"))
            seconds.append(lose_all_replicas(loss) if layout.lossy and number == rounds - 1 else loss.run())
        return seconds


def move_goal(sites: Sites, home: str) -> None:
    """A goal for zones commits within its home, so it loses nothing only if the other site is lost."""
    sites.synod("keyspace", "move", "goal", f"--home={home}")
    wait_for("the goal is in force", lambda: sites.keyspace_status(OBSERVER, "goal")["goal"]["in_force"])


def check_archive(sites: Sites, layout: Layout, clients: Clients, rounds: int) -> None:
    await_archived(sites, clients)
    histories = sites.query("backup", "list")
    count = len({history["cluster_id"] for history in histories if "cluster_id" in history})
    require(count > rounds if layout.lossy else count == 1, f"the archive has {count} cluster IDs")
    gaps = [history for history in histories if len(history.get("windows", [])) > 1]
    require(not gaps, f"the archive has gaps: {gaps}")
    sites.synod("backup", "verify")


def restore(new: Sites, clients: Clients, history: str) -> None:
    """Names the history, because the archive alone cannot tell which side of a recovery was kept."""
    options = [f"--bucket-endpoint={new.bucket_endpoint}", f"--cluster={history}", "--no-auth", *RISKS]
    new.synod("backup", "restore", "--all", "--skip=placed", f"--url={URL}", *options)
    new.synod("backup", "restore", "placed", "--keyspace=placed", f"--url={OWN_URL}", *options)
    for client in clients.values():
        client.sites = new
        client.check(OBSERVER)


def run_trial(arguments: argparse.Namespace) -> int:
    layout, rounds = (TWO_SITES, arguments.rounds or 20) if arguments.trial == "majority" else (WEIGHTED, arguments.rounds or 4)
    with SeaweedFS(arguments.weed, arguments.dir) as server:
        with Sites(arguments, layout.regions, [*layout.keyspaces, "local"], server.endpoint) as sites:
            clients = populate(sites, layout)
            seconds = run_rounds(sites, layout, clients, rounds)
            for client in clients.values():
                client.write(OBSERVER)
                client.check(OBSERVER)
            check_archive(sites, layout, clients, rounds)
            history = sites.keyspace_status(OBSERVER, "default")["backup"]["history"]
        with Sites(arguments, layout.regions, layout.keyspaces, server.endpoint) as new:
            restore(new, clients, history)
    print(f"the cluster and its restored archive have all {sum(len(client.acknowledged) for client in clients.values())} writes that must be present")
    timing = f"writes resumed within {max(seconds):.1f} s of the command, with a median of {statistics.median(seconds):.1f} s"
    return 0 if report(max(seconds) <= arguments.within, timing) else 1


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trial", choices=["majority", "weighted"])
    parser.add_argument("--synod", required=True, type=executable, help="the binary")
    parser.add_argument("--weed", default="weed", type=executable, help="the binary of SeaweedFS")
    parser.add_argument("--dir", default=tempfile.gettempdir(), help="where the data goes")
    parser.add_argument("--keep", action="store_true", help="keep the nodes' directories and logs, and the output of all commands")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the nodes")
    parser.add_argument("--rounds", type=int, help="how often a site is lost")
    parser.add_argument("--megabytes", type=int, default=1, help="the data in `default`; each round leaves two fenced copies of it")
    parser.add_argument("--pause", type=float, default=1, help="the seconds between the writes of each of the 18 writers")
    parser.add_argument("--within", type=float, default=10, help="the seconds within which writes must resume")
    arguments = parser.parse_args()
    if missing := network.missing():
        parser.error(missing)
    for name in [name for name in os.environ if name.startswith(("AWS_", "SYNOD_", "ETCDCTL_"))]:
        del os.environ[name]
    os.environ.update(CREDENTIALS)
    return network.isolated(lambda: run_script(lambda: run_trial(arguments)))


if __name__ == "__main__":
    run_script(main)
