"""The scenario `guide`: follows docs/install/kubernetes.md in three clusters, while a client in each one writes."""

import json
import re
import shlex
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import CLUSTER, IMAGE, Harness, wait_for
from rig.polling import Poller
from rig.repository import ROOT, manual

PAGE = "docs/install/kubernetes.md"
MONITORING_PAGE = "docs/install/monitoring.md"
REGIONS = ["us-east-1", "eu-west-1", "ap-northeast-1"]
MACHINES = 3
# The guide cuts off the first region, and runs Prometheus in the second.
LOST_REGION, MONITORING_REGION = REGIONS[:2]
# Long enough for connections to time out, and for Prometheus to notice.
OUTAGE_SECONDS = 60

wait_for_output = Poller(timeout_seconds=180, interval_seconds=3, retried=(AssertionError,))


class Regions:
    def __init__(self, directory: Path) -> None:
        """The administrator's shell has a context for each region. Each client sees only its own cluster."""
        self.administrator = Harness(directory, MACHINES)
        self.clients = {name: Harness(directory, MACHINES, number) for number, name in enumerate(REGIONS, 1)}
        for client in self.clients.values():
            client.has_tls = client.has_client_certificate = True

    def follow(self, words: str, page: str = PAGE) -> str:
        """Runs the guide's block with these words. Its output must have the lines of the text block that follows it."""
        commands = manual(page, words)
        output = self.administrator.shell(f"export SSL_CERT_FILE=$CLUSTER_STATE/pki/ca.crt\n{commands}")
        with (self.administrator.directory / "guide.log").open("a") as log:
            print(commands, output, sep="\n", file=log)
        expected = re.search(re.escape(commands) + r"```\n\n```text\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
        check_output(expected[1] if expected else "", output)
        return output

    def status(self, region: str) -> Any:
        return json.loads(self.clients[region].admin_request("synod-0", "/v1/status", "--fail --max-time 10"))

    def query(self, expression: str) -> list[float]:
        """The values of an instant query, without NaN."""
        monitoring = self.clients[MONITORING_REGION]
        address = monitoring.shell("kubectl -n monitoring get pods -o jsonpath={.items[0].status.podIP}")
        curl = f"curl --silent --show-error --fail-with-body --noproxy '*' http://{address}:9090/api/v1/query"
        response = json.loads(monitoring.shell(f"{curl} --data-urlencode query={shlex.quote(expression)}"))
        return [float(sample["value"][1]) for sample in response["data"]["result"] if sample["value"][1] != "NaN"]

    def overview(self) -> dict[str, list[str]]:
        """The queries of each panel of the installed dashboard, as Grafana sends them for all regions and nodes."""
        listing = "kubectl -n synod get configmaps --selector grafana_dashboard=1 -o json"
        items = json.loads(self.clients[MONITORING_REGION].shell(listing))["items"]
        files = {name: text for item in items for name, text in item["data"].items()}
        assert files.keys() == {path.name for path in ROOT.glob("dashboards/synod-*.json")}, list(files)
        variables = {"cluster": "shop", "region": ".*", "node": ".*", "__rate_interval": "1m", "__interval": "30s"}

        def substitute(expression: str) -> str:
            return re.sub(r"\$([a-z_]+)", lambda found: variables[found[1]], expression)

        panels = json.loads(files["synod-overview.json"])["panels"]
        return {panel["title"]: [substitute(target["expr"]) for target in panel["targets"]] for panel in panels}

    def wait_for_nodes_down(self, count: int) -> None:
        (query,) = self.overview()["Nodes down"]
        wait_for(f"the overview shows {count} nodes down", lambda: self.query(query) == [count])

    def check_writes(self, since: float, regions: list[str]) -> str:
        """These regions must accept writes, and have every write that any region has acknowledged."""
        summaries = [f"{region}: {self.clients[region].check_writes(since)}" for region in regions]
        written = {key: second for client in self.clients.values() for key, second in client.acknowledged().items()}
        for region in regions:
            self.clients[region].check_stored(written)
        return "".join(f"\n    {summary}" for summary in summaries)


def check_output(expected: str, output: str) -> None:
    """The lines must appear in this order. "…" stands for any text, and the widths of columns may differ."""
    lines = (" ".join(line.split()) for line in output.splitlines())
    for line in expected.splitlines():
        pattern = ".*".join(map(re.escape, " ".join(line.split()).split("…")))
        assert any(re.fullmatch(pattern, actual) for actual in lines), f"{line!r} is missing from:\n{output}"


def helm_commands(text: str) -> list[list[str]]:
    """The words of each Helm command."""
    commands = re.findall(r"^ *(helm --kube-context .*)$", text.replace("\\\n", " "), re.MULTILINE)
    return [command.split() for command in commands]


def install(regions: Regions) -> None:
    output = regions.follow("./dev image")
    assert helm_commands(output) == helm_commands(manual(PAGE, "./dev image")), f"init prints others:\n{output}"
    (bootstrap,) = [line for line in manual(PAGE, "rollout status").splitlines() if "synod bootstrap" in line]
    assert bootstrap in output, f"init prints another command:\n{output}"
    wait_for_output("the status of the guide", lambda: regions.follow("rollout status statefulset"))
    for client in regions.clients.values():
        client.wait_until_ready()
        pulled = [pod["status"]["containerStatuses"][0]["imageID"] for pod in client.pods().values()]
        assert all(image.partition("@")[2] in output for image in pulled), f"{pulled} is not the pushed image"
        assert {pod["spec"]["containers"][0]["image"] for pod in client.pods().values()} == {IMAGE}


def write(regions: Regions) -> None:
    regions.follow("etcdctl put")
    # The harness expects the CA there.
    (regions.administrator.directory / "tls").symlink_to("shop/ca")
    for client in regions.clients.values():
        client.shell("kubectl create configmap synod-ca --from-file=shop/ca/{ca.pem,client-root.pem,client-root.key}")
        client.start_writer()
        assert client.shell(f"kubectl exec writer -- {client.etcdctl} get hello").split() == ["hello", "world"]
        stranger = "etcdctl --cacert /tls/ca.pem --endpoints https://synod.synod.svc:2379"
        assert "world" not in client.shell(f"kubectl exec writer -- {stranger} get hello || true")


def monitor(regions: Regions) -> None:
    regions.follow("synod-prometheus", MONITORING_PAGE)
    nodes = 'count by (region) (group by (region, node) (up{job="synod",cluster="shop"} == 1))'
    wait_for("Prometheus scrapes three nodes in each region", lambda: regions.query(nodes) == [3, 3, 3])
    overview = regions.overview()
    for title, queries in overview.items():
        for query in queries:
            wait_for(f"data in the panel {title!r}: {query}", lambda query=query: regions.query(query))
    assert len(regions.query(overview["Requests by region"][0])) == len(REGIONS)
    regions.wait_for_nodes_down(0)
    print(f"    all {sum(map(len, overview.values()))} queries of the overview return data", flush=True)


def change_quorum_system(regions: Regions) -> None:
    def systems(region: str) -> list[str]:
        return [entry["configuration"]["system"] for entry in regions.status(region)["configurations"]]

    (before,) = systems(LOST_REGION)
    regions.follow("quorum apply")
    wanted = shlex.split(manual(PAGE, "quorum apply"))[-1]
    assert wanted != before
    wait_for("all regions have only the new system", lambda: all(systems(region) == [wanted] for region in REGIONS))


def lose_region(regions: Regions) -> None:
    """The region has the leader. Its writer keeps trying, and must get no acknowledgement."""
    wait_for(f"the leader is in {LOST_REGION}", lambda: regions.status(MONITORING_REGION)["leader"] in (1, 2, 3))
    started = time.time()
    subprocess.run([CLUSTER, "disconnect", LOST_REGION], check=True)
    disconnected = time.time()
    wait_for_output("the status of the guide", lambda: regions.follow("eu-west-1 -n synod exec"))
    wait_for("another region has the leader", lambda: regions.status(MONITORING_REGION)["leader"] in range(4, 10))
    regions.wait_for_nodes_down(3)
    time.sleep(max(0, disconnected + OUTAGE_SECONDS - time.time()))
    print(f"    without {LOST_REGION}:{regions.check_writes(started, REGIONS[1:])}", flush=True)

    # The writer logs the time at which its command has ended, which has a timeout of 2 s.
    last = max(regions.clients[LOST_REGION].acknowledged().values())
    assert last < disconnected + 5, f"{LOST_REGION} acknowledged a write {last - disconnected:.0f} s into the outage"
    subprocess.run([CLUSTER, "reconnect", LOST_REGION], check=True)
    wait_for_output("all nodes are back", lambda: regions.follow("rollout status statefulset"))
    regions.wait_for_nodes_down(0)
    for client in regions.clients.values():
        assert not any(pod["status"]["containerStatuses"][0]["restartCount"] for pod in client.pods().values())


STEPS: list[Callable[[Regions], None]] = [install, write, monitor, change_quorum_system, lose_region]


def prepare_directory(directory: Path, synod: Path, node_binary: Path) -> None:
    """Imitates a clone after `./dev install`. Its `./dev image` packages `node_binary`, and compiles nothing."""
    for name in ("deploy", "dashboards"):
        shutil.copytree(ROOT / name, directory / name, ignore=shutil.ignore_patterns("target"))
    (directory / "bin").mkdir()
    shutil.copy(synod, directory / "bin/synod")
    dev, binary = shlex.quote(str(ROOT / "dev")), shlex.quote(str(node_binary.resolve()))
    (directory / "dev").write_text(f'#!/bin/sh\nexec {dev} "$@" --binary {binary}\n')
    (directory / "dev").chmod(0o755)


def start_clusters(directory: Path) -> None:
    """Loads Debian's Prometheus under the name of the public image."""
    subprocess.run([CLUSTER, "up", str(MACHINES), *REGIONS], check=True)
    (image,) = re.findall(r"image: (\S+)", (ROOT / "deploy/monitoring/prometheus.yaml").read_text())
    containerfile = 'FROM scratch\nCOPY --from=build /out/ /\nENTRYPOINT ["/usr/bin/prometheus"]\n'
    (directory / "Containerfile").write_text(containerfile)
    binary = subprocess.check_output([CLUSTER, "run", "sh", "-c", "command -v prometheus"], text=True).strip()
    subprocess.run([CLUSTER, "image", image, directory / "Containerfile", binary], check=True)


def run_step(regions: Regions, step: Callable[[Regions], None]) -> None:
    started = time.time()
    try:
        step(regions)
        took = time.time() - started
        writes = "" if step is install else regions.check_writes(started, REGIONS)
        print(f"{step.__name__}: {took:.0f} s{writes}", flush=True)
    except (AssertionError, TimeoutError):
        for client in regions.clients.values():
            client.print_state()
        raise


def run(directory: Path, synod: Path, node_binary: Path) -> None:
    prepare_directory(directory, synod, node_binary)
    start_clusters(directory)
    regions = Regions(directory)
    for step in STEPS:
        run_step(regions, step)
