"""Measures a real kube-apiserver in Virginia, set up as in docs/reference/run-kubernetes.md. `wan.py --kubernetes` runs it."""

import argparse
import contextlib
import copy
import itertools
import statistics
import time
from collections.abc import Iterator

from kube_apiserver import EVENTS, LEASES, Controllers
from network import Line, Network
from regions import IRELAND, REGIONS, VIRGINIA, Far
from restore_nodes import require, wait_until
from results import machine
from rig.apiserver import MAPS, ApiServer
from rig.cluster import Failed
from rig.initialized import Initialized

PORTS = {"default": 2379, "events": 2479, "leases": 2579}
ADMIN_PORT = 7480
CA, CERTIFICATE, KEY = (f"example/ca/{name}" for name in ("ca.pem", "client-apiserver.pem", "client-apiserver.key"))
SHORTEST_ROUND_TRIP_MS = 2 * (VIRGINIA.milliseconds + IRELAND.milliseconds)
# One resource of each keyspace, with the fields that it requires.
RESOURCES: dict[str, dict[str, object]] = {MAPS: {}, EVENTS: {"involvedObject": {"namespace": "default"}}, LEASES: {}}
CREATES_PER_RESOURCE = 60


class Datastore(Far, Initialized):
    """Nodes from `synod init`, with client certificates and ports for the guide's keyspaces."""

    name = "example"

    def start(self) -> None:
        self.pages = [ADMIN_PORT] * self.members
        self.initialize(self.names)
        self.synod("certs", "client", "--dir=example/ca", "--cluster=example", "--name=apiserver")
        settings = [
            f"listen.keyspaces=events=0.0.0.0:{PORTS['events']},leases=0.0.0.0:{PORTS['leases']}", "timing.watch_progress_interval=5s",
        ]
        for index in range(self.members):
            self.spawn(self.start_command(index, *settings))

    def ready(self) -> bool:
        with contextlib.suppress(Failed):
            self.synod("status", "--check")
            return True
        return False

    def leaders(self) -> dict[str, int]:
        """The index of the leader of each keyspace that has one."""
        keyspaces = self.query("keyspace", "list")
        return {keyspace["name"]: keyspace["leader"] - 1 for keyspace in keyspaces if keyspace["leader"]}

    def is_led_from_home(self) -> bool:
        leaders = self.leaders()
        return all(leaders.get(name) in self.members_in(VIRGINIA) for name in PORTS)


@contextlib.contextmanager
def api_server(cluster: Datastore, members: list[int]) -> Iterator[Controllers]:
    """Runs an API server with the endpoints of these members on a host in Virginia, and returns its client."""
    urls = {name: [f"https://{cluster.hosts[member]}:{port}" for member in members] for name, port in PORTS.items()}
    flags = [
        f"--etcd-cafile={CA}", f"--etcd-certfile={CERTIFICATE}", f"--etcd-keyfile={KEY}",
        f"--etcd-servers-overrides=/events#{';'.join(urls['events'])},coordination.k8s.io/leases#{';'.join(urls['leases'])}",
    ]
    network, host = cluster.network, VIRGINIA.hosts[0]
    command = [*network.at(host), "kube-apiserver"]
    with ApiServer(cluster, flags, urls["default"], network.addresses[host], command) as server:
        wait_until("the API server is ready", server.is_ready)
        wait_until("Virginia leads all keyspaces", cluster.is_led_from_home)
        yield Controllers(server)


def create(client: Controllers, path: str) -> float:
    """Creates an object, and returns the latency in milliseconds."""
    begun = time.monotonic()
    client.call("POST", path, {"metadata": {"generateName": "wan-"}, **RESOURCES[path]})
    return (time.monotonic() - begun) * 1000


def can_write(client: Controllers) -> bool:
    with contextlib.suppress(Failed):
        for path in RESOURCES:
            create(client, path)
        return True
    return False


def measure(client: Controllers, label: str) -> float:
    """Prints a row, and returns the 90th percentile of all creates. None of them may fail."""
    latencies = [[create(client, path) for _ in range(CREATES_PER_RESOURCE)] for path in RESOURCES]
    p90 = statistics.quantiles(itertools.chain(*latencies), n=10)[-1]
    print(f"| {label} | {' | '.join(f'{figure:.0f}' for figure in (*map(statistics.median, latencies), p90))} |", flush=True)
    return p90


def run_trial(arguments: argparse.Namespace, line: Line) -> bool:
    with Network(REGIONS, line) as network, Datastore(arguments, network) as cluster:
        for name in ("events", "leases"):
            cluster.synod("keyspace", "create", name, f"--home={VIRGINIA.name}")
        for name in PORTS:
            cluster.synod("keyspace", "goal", name, "--survive=zone", f"--home={VIRGINIA.name}", "--accept-risk=one-region")
        print(f"\n{machine()}; {line.mbit:g} Mbit/s, {line.loss:g} % loss; milliseconds for a create\n")
        print("| endpoints | ConfigMap, median | Event | Lease | all, p90 |\n|---|---|---|---|---|")
        with api_server(cluster, [cluster.members_in(region)[0] for region in REGIONS]) as client:
            measure(client, "one in each region")
        with api_server(cluster, cluster.members_in(VIRGINIA)) as client:
            near = measure(client, "Virginia's")
            cluster.processes[cluster.leaders()["default"]].kill()
            killed = time.monotonic()
            wait_until("writes resume", lambda: can_write(client))
            pause = time.monotonic() - killed
            measure(client, "Virginia's, after its leader was killed")
    print(f"\nAll keyspaces accepted writes again {pause:.1f} s after the kill.")
    return require(near < SHORTEST_ROUND_TRIP_MS, "with Virginia's endpoints, nine of ten creates take less than a wide-area round trip")


def run(arguments: argparse.Namespace) -> int:
    arguments = copy.copy(arguments)
    arguments.synod = arguments.generator
    trials = itertools.product(range(arguments.rounds), arguments.mbit, arguments.loss)
    held = [run_trial(arguments, Line(mbit, loss, arguments.queue)) for _, mbit, loss in trials]
    return 0 if all(held) else 1
