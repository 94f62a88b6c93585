#!/usr/bin/env python3
"""Checks the predictions of the console and of the planner on real nodes, and prints a table in Markdown.

Five members are in Virginia (us), Ireland (eu) and Tokyo (ap), with round trips of 70, 152 and 204 ms. Each draw has a
quorum system, a home region or none, reluctances, and a failure of the leader or its region. The console predicts the
successor and the latency of writes in each region. Then the nodes are killed, and one client in each region measures
it.

The nodes then return, and `synod quorum plan` plans for the clients of a drawn region: for `default` in odd draws, and
for another keyspace in even ones. Its commands are run as printed, and the latency is measured again after the failback
delay.

The target: a predicted node leads, and each median latency is within 10 % or 3 ms of the prediction. Predictions leave
out the disk, so choose a fast one with --dir.

Exit codes: 0 the target is met; 1 it is missed, or a cluster failed; 2 wrong arguments, or something is missing on this
machine.
"""

import argparse
import copy
import json
import os
import random
import shlex
import signal
import subprocess
import time
import urllib.request
from dataclasses import dataclass
from typing import Any

import network
from failover_stage import CLEAN, QUORUMS, TOKEN_FILE, ZonedSynod
from options import add_cluster_options, positive, require_executable
from regions import REGIONS
from results import machine
from rig.cluster import START_SECONDS, Failed, require, run_script
from rig.gateway import UNANSWERED, Object, fetch
from rig.polling import Poller

SYSTEMS = ("majority", "counts 4/2", "counts 2/4", QUORUMS["weights"], "2 of (any@us, any@eu, any@ap)")
DEFAULT, KEYSPACE, KEYSPACE_PORT = "default", "orders", 2479
FAILBACK_SECONDS = 1
# The leader favours a node for a second after its last request, so a sample must not include that second.
WARM_UP = "1100ms"
MAX_ERROR_SHARE, MAX_ERROR_MS = 0.1, 3

wait_until = Poller(START_SECONDS, retried=UNANSWERED, failure=Failed)


@dataclass(frozen=True)
class Draw:
    seed: int
    system: str
    home: str | None
    reluctances: tuple[int, ...]
    loses_region: bool
    # The region of the clients, and the failure to survive, for the planner.
    clients: str
    survive: str

    @staticmethod
    def of(seed: int) -> "Draw":
        dice, regions = random.Random(seed), [region.name for region in REGIONS]
        return Draw(
            seed=seed,
            system=dice.choice(SYSTEMS),
            home=dice.choice([None, None, *regions]),
            reluctances=tuple(dice.randrange(3) for region in REGIONS for _ in region.hosts),
            loses_region=dice.random() < 0.5,
            clients=dice.choice(regions),
            survive=dice.choice(["node", "region"]),
        )


class Stage(ZonedSynod):
    """A cluster with the calls that the checks need. Members are named by their indexes."""

    stop_signal = signal.SIGKILL

    def more(self, index: int) -> list[str]:
        port = f"listen.keyspaces={KEYSPACE}={self.hosts[index]}:{KEYSPACE_PORT}"
        return [*super().more(index), "--set", port, "--set", f"failback_delay={FAILBACK_SECONDS}s"]

    def running(self) -> list[int]:
        return [index for index, process in enumerate(self.processes) if process.poll() is None]

    def admin_url(self, index: int) -> str:
        return f"http://{self.hosts[index]}:{self.pages[index]}"

    def synod(self, *words: str, prefix: tuple[str, ...] = ()) -> str:
        """Runs a command with the admin endpoints in its environment, and returns its output."""
        environment = {**os.environ, "SYNOD_ENDPOINTS": self.admin_endpoints(), "SYNOD_CLI_TOKEN_FILE": TOKEN_FILE}
        command = [*prefix, self.arguments.synod, *words]
        done = subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True, timeout=120)
        require(done.returncode == 0, f"synod {shlex.join(words)} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def settled_leader(self, keyspace: str = DEFAULT) -> int:
        """Returns the leader, once it has kept its ballot for longer than the failback delay."""
        path = "" if keyspace == DEFAULT else f"/keyspaces/{keyspace}"

        def ballot() -> tuple[int, str] | None:
            statuses = [fetch(f"{self.admin_url(index)}{path}/v1/status") for index in self.running()]
            leaders = {(status["leader"], status["ballot"]) if status["healthy"] else (None, "") for status in statuses}
            node, text = leaders.pop()
            return (node - 1, text) if node and node - 1 in self.running() and not leaders else None

        def lasting() -> tuple[int, str] | None:
            if not (first := ballot()):
                return None
            time.sleep(FAILBACK_SECONDS + 1.5)
            return first if ballot() == first else None

        return wait_until(f"{keyspace} keeps its leader", lasting)[0]

    def predict(self, gone: list[int]) -> Object:
        """Returns the console's prediction for the present system."""
        survivor = next(index for index in self.running() if index not in gone)
        url, body = f"{self.admin_url(survivor)}/v1/what-if", json.dumps({"gone": [index + 1 for index in gone]})
        request = urllib.request.Request(url, headers={"Content-Type": "application/json"})
        told: Object = fetch(request, body.encode(), 10)["systems"][0]["told"]
        return told

    def measure(self, region: str, keyspace: str) -> float:
        """Returns the median milliseconds of one client's writes at the first running member of a region."""
        member = next(index for index in self.running() if self.regions[index] == region)
        port = self.clients[member] if keyspace == DEFAULT else KEYSPACE_PORT
        words = ["bench", "put", "--clients", "1", "--endpoints", f"{self.hosts[member]}:{port}", "-o", "json"]
        words += ["--warm-up", WARM_UP, "--duration", f"{self.arguments.duration}s"]
        result = json.loads(self.synod(*words, prefix=tuple(self.network.at(self.names[member]))))
        require(result["throughput_rps"] > 0, f"no write succeeded in {region}")
        median: float = result["consensus_latency_ms"]["p50"]
        return median


def compare(stage: Stage, label: str, clients: list[Any], keyspace: str = DEFAULT) -> bool:
    """Prints a row for each predicted latency, and returns whether all are right."""
    require(clients, f"{label}: no latency is predicted")
    is_met = True
    for client in clients:
        require(client["write"] is not None, f"{label}: the latency in {client['region']} is not predicted")
        predicted, measured = client["write"] / 1000, stage.measure(client["region"], keyspace)
        is_right = abs(measured - predicted) <= max(predicted * MAX_ERROR_SHARE, MAX_ERROR_MS)
        cells = [label, client["region"], f"{predicted:.1f}", f"{measured:.1f}", "" if is_right else "MISSED"]
        print(f"| {' | '.join(cells)} |", flush=True)
        is_met &= is_right
    return is_met


def check_failure(stage: Stage, draw: Draw) -> bool:
    """Kills the leader or its region, checks the prediction, and starts the nodes again."""
    if draw.home:
        stage.synod("keyspace", "move", DEFAULT, "--home", draw.home)
    leader = stage.settled_leader()
    gone = [index for index in stage.running() if stage.regions[index] == stage.regions[leader]]
    if not draw.loses_region or not stage.predict(gone)["writes"]:
        gone = [leader]
    told = stage.predict(gone)

    stage.kill(*gone)
    candidates = {candidate["node"] - 1: candidate for candidate in told["candidates"]}
    successor = stage.settled_leader()
    lost, expected = (", ".join(stage.names[index] for index in indexes) for indexes in (gone, candidates))
    label = f"{draw.seed} | {draw.system}, home {draw.home}, reluctances {draw.reluctances}, without {lost}"
    label += f" | {expected} | {stage.names[successor]}"
    require(successor in candidates, f"{label}: another node leads\n{stage.logs()}")
    is_met = compare(stage, label, candidates[successor]["clients"])

    for index in gone:
        stage.start_again(index)
    stage.wait_until("all members are healthy again", stage.ready)
    return is_met


def check_plan(stage: Stage, draw: Draw) -> bool:
    """Runs the planner's commands, and checks its prediction after the failback delay."""
    keyspace = DEFAULT if draw.seed % 2 else KEYSPACE
    if keyspace != DEFAULT:
        home = next(region.name for region in REGIONS if region.name != draw.clients)
        stage.synod("keyspace", "create", keyspace, "--home", home, "--system", "majority")
    stage.settled_leader(keyspace)

    wishes = ["--clients", draw.clients, "--survive", draw.survive]
    plan = json.loads(stage.synod("quorum", "plan", "--keyspace", keyspace, *wishes, "-o", "json"))
    for command in plan["apply"]:
        stage.synod(*shlex.split(command)[1:])

    choice, leader = plan["plan"]["choices"][0], stage.settled_leader(keyspace)
    label = f"{draw.seed} | {'; '.join(plan['apply']) or 'no command'} | {choice['region']} | {stage.names[leader]}"
    require(stage.regions[leader] == choice["region"], f"{label}: another region leads\n{stage.logs()}")
    return compare(stage, label, choice["clients"], keyspace)


def run(arguments: argparse.Namespace) -> int:
    columns = ["seed", "case", "predicted leader", "leader", "client", "predicted, ms", "measured, ms", ""]
    print(f"{machine()}\n\n| {' | '.join(columns)} |\n{'|---' * len(columns)}|", flush=True)
    is_met = True
    for seed in range(arguments.seed, arguments.seed + arguments.draws):
        draw, own = Draw.of(seed), copy.copy(arguments)
        own.system, own.reluctances, own.launchers = draw.system, draw.reluctances, ()
        with network.Network(REGIONS, CLEAN) as links, Stage(own, links) as stage:
            is_met &= check_failure(stage, draw)
            is_met &= check_plan(stage, draw)
    return 0 if is_met else 1


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", default="target/release/synod", help="[default: %(default)s]")
    parser.add_argument("--seed", type=int, default=1, help="that of the first draw [default: %(default)s]")
    parser.add_argument("--draws", type=positive(int), default=8, help="[default: %(default)s]")
    parser.add_argument("--duration", type=positive(int), default=1, help="seconds per figure [default: %(default)s]")
    add_cluster_options(parser, any_system=False)
    arguments = parser.parse_args()
    if lack := network.missing():
        parser.error(lack)
    arguments.synod = require_executable(parser, "synod", arguments.synod)
    return network.isolated(lambda: run(arguments))


if __name__ == "__main__":
    run_script(main)
