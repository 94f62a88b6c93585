"""The trial `rollback`: all nodes are killed at each step of a rollback, and one runs under a Kubernetes API server."""

import argparse
import contextlib
import http.client
import http.server
import itertools
import random
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from restore_kubernetes import roll_back_kubernetes
from restore_nodes import DOMAIN, TIMEOUT_SECONDS, Nodes, require
from rig.cluster import Failed
from rig.gateway import Object, call, encode
from rig.polling import Poller
from seaweedfs import SeaweedFS

State = dict[str, str]
# Three pages of a rollback.
KEYS, VALUE_BYTES = 24, 100_000


def call_orders(cluster: Nodes, method: str, request: Object, index: int = 0) -> Any:
    """Repeats an idempotent request until `orders` responds."""
    poll = Poller(120, interval_seconds=0.2, retried=(OSError,), failure=cluster.failure)
    return poll(method, lambda: call(cluster.url(index), method, request, f"orders.{DOMAIN}", 30))


def put(cluster: Nodes, key: str, value: str | bytes, lease: int = 0) -> int:
    return int(call_orders(cluster, "kv/put", {"key": encode(key), "value": encode(value), "lease": lease})["header"]["revision"])


def read_state(cluster: Nodes, index: int = 0) -> tuple[State, int]:
    answer = call_orders(cluster, "kv/range", {"key": encode("\0"), "range_end": encode("\0")}, index)
    return {found["key"]: found["value"] for found in answer["kvs"]}, int(answer["header"]["revision"])


def make_mistake(cluster: Nodes) -> tuple[State, int]:
    call_orders(cluster, "kv/deleterange", {"key": encode("order/05"), "range_end": encode("order/15")})
    put(cluster, "order/23", random.randbytes(8))
    put(cluster, "stray", "mistake")
    return read_state(cluster)


@contextlib.contextmanager
def admin_proxy(port: int, on_step: Callable[[], None]) -> Iterator[int]:
    """Forwards requests to an admin port. Calls `on_step` when a request of a rollback is on its way to the node."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            node = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
            with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(node):
                node.request(self.command, self.path, body, {"Content-Type": "application/json"})
                if self.path.endswith("/v1/rollback"):
                    on_step()
                response = node.getresponse()
                content = response.read()
                self.send_response_only(response.status)
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

        do_GET = do_POST = forward

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def run_killed(cluster: Nodes, words: list[str], step: int) -> bool:
    """Runs the command, and kills it and all nodes during its request with this number. Returns false if it has fewer."""
    numbers = itertools.count()

    def on_step() -> None:
        if next(numbers) == step:
            command.kill()
            time.sleep(random.uniform(0, 0.1))
            cluster.kill(*range(cluster.members))

    with admin_proxy(cluster.pages[0], on_step) as port:
        line = [*cluster.command(*words)[:-1], f"127.0.0.1:{port}"]
        command = subprocess.Popen(line, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        _, errors = command.communicate(timeout=TIMEOUT_SECONDS)
    if command.returncode > 0:
        raise Failed(f"the rollback failed: {errors}")
    cluster.restart_killed()
    return command.returncode < 0


def kill_at_each_step(cluster: Nodes, words: list[str], good: State) -> bool:
    found, is_finished = [], True
    for step in itertools.count():
        mistaken, served = make_mistake(cluster)
        if not run_killed(cluster, words, step):
            break
        states = [read_state(cluster, index)[0] for index in range(cluster.members)]
        found.append("MIXED" if any(state not in (good, mistaken) for state in states) else "new" if states[-1] == good else "old")
        cluster.synod(*words)
        # A second switch would raise the revision again.
        is_finished &= all(read_state(cluster, index) == (good, served + 2) for index in range(cluster.members))
    is_atomic = require(set(found) == {"old", "new"}, f"kills at {len(found)} requests leave: {' '.join(found)}")
    return require(is_finished, "each time, the repeated command finishes the rollback, with one switch") and is_atomic


def rollback(arguments: argparse.Namespace, server: SeaweedFS) -> bool:
    arguments.set.insert(0, "backup.interval=500ms")
    with Nodes(arguments, server) as cluster:
        cluster.synod("keyspace", "create", "orders", "--home", "r1", "--survive", "region")
        cluster.synod("keyspace", "limit", "orders", "--writes", "500")
        lease = int(call_orders(cluster, "lease/grant", {"TTL": 36000})["ID"])
        for number in range(KEYS):
            put(cluster, f"order/{number:02}", random.randbytes(VALUE_BYTES), lease * (number % 2))
        good, revision = read_state(cluster)
        cluster.await_archived("orders", revision)
        settings = cluster.keyspace_settings()
        words = ["backup", "rollback", "orders", "--revision", str(revision), "--yes", "--again"]
        words += ["--work-dir", cluster.folder]
        held = [kill_at_each_step(cluster, words, good)]
        held.append(require(cluster.keyspace_settings() == settings, f"the settings are still {settings['orders']}"))
        held.append(roll_back_kubernetes(cluster))
        print(cluster.synod("backup", "verify"), end="")
    return all(held)
