"""`synod bench`, the load generator, run against a cluster."""

import json
import subprocess
from typing import Any

from rig.cluster import Cluster

# Seconds for a whole run, with the writing of millions of keys before the measurement.
PATIENCE = 900


def begin(synod: str, cluster: Cluster, words: list[str], seconds: int) -> subprocess.Popen[str]:
    command = [synod, "bench", *words, *cluster.endpoints(), "--timeout", "60s", "--duration", f"{seconds}s", "--warm-up", "1s", "-o", "json"]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def begin_at(synod: str, urls: list[str], words: list[str]) -> subprocess.Popen[str]:
    """Starts a run against these endpoints. The words must say when it ends."""
    command = [synod, "bench", *words, "--endpoints", ",".join(urls), "--timeout", "60s", "-o", "json"]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def report(cluster: Cluster, process: subprocess.Popen[str]) -> dict[str, Any]:
    """Waits for the end of a run, and reads its result."""
    out, error = process.communicate(timeout=PATIENCE)
    if process.returncode != 0:
        raise cluster.failure(f"the generator failed: {error.strip()}{out}")
    run: dict[str, Any] = json.loads(out)
    return run
