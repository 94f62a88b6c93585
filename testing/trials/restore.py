#!/usr/bin/env python3
"""Tries continuous backup and point-in-time restore on three real nodes and a real S3 server, all on loopback.

faults  Clients write while leaders are killed and the S3 server is stopped for a minute. Then all nodes are killed and their disks
        deleted, and a new cluster is restored from the bucket: at most 10 s of writes may be missing. Finally 50 random revisions
        are restored, and must have the hash that the live store had.
large   A base of 1 GB and a million logged puts are restored to a file. That may take a third of the time of writing them, and 1 GiB
        of memory. The restore into a running cluster is timed, too.
rollback
        A rollback is killed with all nodes at each of its requests: the old or the new state must be left, and
        repeating the command must finish it. Another rollback runs under a real kube-apiserver.

Example:
  ./dev trial restore faults

Exit codes: 0 all requirements hold; 1 one was missed, or a cluster failed; 2 wrong arguments.
"""

import argparse
import json
import os
import random
import subprocess
import tempfile
import time

from restore_nodes import DOMAIN, TIMEOUT_SECONDS, Nodes, require, wait_until
from restore_rollback import rollback
from restore_writers import Sample, Writers
from rig.cluster import Failed, run_script
from rig.gateway import call, encode
from seaweedfs import CREDENTIALS, SeaweedFS

MAX_MISSING_SECONDS = 10
BUMP = 1_000_000_000


def kill_leader(cluster: Nodes) -> None:
    time.sleep(5)
    leader = cluster.leader()
    cluster.kill(leader)
    time.sleep(3)
    cluster.restart(leader)


def write_under_faults(cluster: Nodes, writers: Writers) -> float:
    """Injects the faults, and returns the time at which all nodes were killed."""
    # These puts share log entries, so that many revisions are in the middle of an entry.
    load = cluster.bench("--clients", "16", "--rate", "400", "--key-space", "200", "--value-size", "32", "--duration", "1h")
    with subprocess.Popen(load, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as generator, writers:
        try:
            kill_leader(cluster)
            cluster.server.stop()
            back_at = time.monotonic() + cluster.arguments.outage
            kill_leader(cluster)
            time.sleep(max(0, back_at - time.monotonic()))
            cluster.server.start()
            kill_leader(cluster)
            cluster.await_archived()
            time.sleep(random.uniform(MAX_MISSING_SECONDS + 2, MAX_MISSING_SECONDS + 6))
            killed_at = time.monotonic()
            cluster.kill(*range(cluster.members))
            return killed_at
        finally:
            generator.kill()


def restored_hash(checker: Nodes, cluster_id: str, sample: Sample) -> int:
    """Restores a revision into a new keyspace, and hashes it."""
    name = f"r{sample.revision}"
    point = ["--cluster", cluster_id, "--revision", str(sample.revision), "--keep-revisions"]
    restored = json.loads(checker.synod("backup", "restore", "default", *point, "--keyspace", name, "-o", "json"))
    url, host = checker.url(0), f"{name}.{DOMAIN}"
    # The live store may have been compacted between that revision and the sample.
    if restored["compacted"] < sample.compacted:
        call(url, "kv/compaction", {"revision": sample.compacted}, host, 60)
    # Restored leases expire within seconds, which adds revisions.
    answer = call(url, "maintenance/hashkv", {"revision": sample.revision}, host, 60)
    checker.synod("keyspace", "delete", name)
    checker.synod("keyspace", "purge", name)
    return int(answer["hash"])


def faults(arguments: argparse.Namespace, server: SeaweedFS) -> bool:
    with Nodes(arguments, server) as old:
        old.synod("keyspace", "create", "orders", "--home", "r2", "--system", "counts 3/2", "--accept-risk", "one-node-stops", "--local-reads")
        old.synod("keyspace", "create", "bills", "--home", "r3", "--survive", "region", "--adapt")
        old.synod("quorum", "apply", "--system", "counts 2/2")
        old.synod("keyspace", "limit", "orders", "--writes", "500")
        call(old.url(1), "kv/put", {"key": encode("order"), "value": encode("paid")}, f"orders.{DOMAIN}", 60)
        old.await_archived()
        # A follower lists the limit only when it has applied it.
        wait_until("the limit is listed", lambda: 500 in old.keyspace_settings()["orders"])
        settings, writers = old.keyspace_settings(), Writers(old, arguments.seed)
        killed_at = write_under_faults(old, writers)
    # The disks of the old cluster are deleted now.
    (listed,) = json.loads(old.synod("backup", "list", "default", "-o", "json"))
    print(old.synod("backup", "list") + old.synod("backup", "verify"), end="")
    held = [require(len(listed["windows"]) == 1, "the archive has no gap")]
    with Nodes(arguments, server) as new:
        new.await_archived()
        print(new.synod("backup", "restore", "--all", "--bump-revision", str(BUMP), "--mark-compacted"), end="")
        revision = int(call(new.url(0), "kv/range", {"key": encode("any")}, timeout=60)["header"]["revision"]) - BUMP
        missing = killed_at - min((at for at, written in writers.acknowledged if written > revision), default=killed_at)
        held.append(require(missing <= MAX_MISSING_SECONDS, f"the new cluster lacks the last {missing:.1f} s of writes"))
        order = call(new.url(0), "kv/range", {"key": encode("order")}, f"orders.{DOMAIN}", 60)["kvs"][0]["value"]
        # The status shows local reads a moment after they are set.
        deadline = time.monotonic() + 30
        while (found := new.keyspace_settings()) != settings and time.monotonic() < deadline:
            time.sleep(1)
        held.append(require(found == settings and order == encode("paid"), f"its keyspaces {found} are as they were {'' if found == settings else settings}"))
    candidates = list({sample.revision: sample for sample in writers.samples if sample.revision <= revision}.values())
    if len(candidates) < arguments.revisions:
        raise Failed(f"only {len(candidates)} revisions were sampled")
    with Nodes(arguments, server, archives=False, members=1) as checker:
        chosen = random.sample(candidates, arguments.revisions)
        wrong = [sample.revision for sample in chosen if restored_hash(checker, listed["cluster_id"], sample) != sample.hash]
    held.append(require(not wrong, f"{len(chosen) - len(wrong)} of {len(chosen)} revisions up to {revision} have the live hash {wrong or ''}"))
    return all(held)


def measure(command: list[str]) -> tuple[float, float]:
    """Runs a command, and returns its duration in seconds and its peak memory in MiB."""
    began = time.monotonic()
    with tempfile.TemporaryFile("w+") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        _, status, usage = os.wait4(process.pid, 0)
        output.seek(0)
        if status != 0:
            raise Failed(f"{' '.join(command)} failed: {output.read()}")
    return time.monotonic() - began, usage.ru_maxrss / 1024


def large(arguments: argparse.Namespace, server: SeaweedFS) -> bool:
    keys = ["--key-space", str(arguments.puts)]
    with Nodes(arguments, server, archives=False, members=arguments.members) as old:
        filling, _ = measure(old.bench(*keys, "--value-size", "1000", "--prefill", "--total", "1"))
        # The archive begins now, so that its first base has all this data.
        old.archives = True
        for index, process in enumerate(old.processes):
            process.terminate()
            process.wait()
            assert isinstance(process.args, list)
            process.args += old.more(index)
            old.restart(index)
        old.await_archived()
        putting, _ = measure(old.bench(*keys, "--total", str(arguments.puts)))
        old.await_archived()
        live = call(old.url(old.leader()), "maintenance/hashkv", {}, timeout=TIMEOUT_SECONDS)["hash"]
    (listed,) = json.loads(old.synod("backup", "list", "-o", "json"))
    # A newer base would spare the restore a part of the log.
    bases = f"synod/{listed['cluster']}-{listed['cluster_id']}/default-{listed['id']}/bases"
    for name in [name for name in server.names(bases) if name.endswith(".snap")][1:]:
        server.request("DELETE", f"{bases}/{name}")
    print(old.synod("backup", "list") + f"writing took {filling:.0f} s for the base, and {putting:.0f} s for the puts", flush=True)
    writing = filling + putting
    with tempfile.TemporaryDirectory(dir=arguments.dir) as directory:
        seconds, memory = measure(old.command("backup", "restore", "default", "--out", os.path.join(directory, "default.snap")))
    held = [require(seconds <= writing / 3, f"the restore to a file took {seconds:.0f} s, {seconds / writing:.2f} of that")]
    with Nodes(arguments, server, archives=False, members=arguments.members) as new:
        restore = new.command("backup", "restore", "--all", "--keep-revisions", "--work-dir", arguments.dir)
        seconds, more = measure(restore)
        print(f"{'':7}the restore into a cluster took {seconds:.0f} s, {seconds / writing:.2f} of that")
        restored = call(new.url(new.leader()), "maintenance/hashkv", {}, timeout=TIMEOUT_SECONDS)["hash"]
    held.append(require(max(memory, more) < 1024, f"they used {memory:.0f} MiB and {more:.0f} MiB of memory"))
    held.append(require(restored == live, "the restored cluster has the live store's hash"))
    return all(held)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("trial", choices=["faults", "large", "rollback"])
    parser.add_argument("--synod", required=True, type=os.path.abspath, help="the binary")
    parser.add_argument("--weed", default="weed", help="the binary of SeaweedFS")
    parser.add_argument("--dir", default=tempfile.gettempdir(), help="where the data goes; `large` needs 15 GB")
    parser.add_argument("--keep", action="store_true", help="keep the nodes' directories")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the nodes")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="the seed of the clients' choices")
    parser.add_argument("--outage", type=float, default=60, help="faults: the seconds for which the S3 server is stopped")
    parser.add_argument("--revisions", type=int, default=50, help="faults: how many revisions are restored")
    parser.add_argument("--puts", type=int, default=1_000_000, help="large: the number of logged puts, and of kilobytes in the base")
    parser.add_argument("--members", type=int, default=3, help="large: the number of nodes; one node writes faster, and needs less CPU")
    parser.set_defaults(system="majority")
    arguments = parser.parse_args()
    print(f"seed {arguments.seed}", flush=True)
    random.seed(arguments.seed)
    for name in [name for name in os.environ if name.startswith(("AWS_", "SYNOD_"))]:
        del os.environ[name]
    os.environ.update(CREDENTIALS)
    with SeaweedFS(arguments.weed, arguments.dir) as server:
        return 0 if {"faults": faults, "large": large, "rollback": rollback}[arguments.trial](arguments, server) else 1


if __name__ == "__main__":
    run_script(main)
