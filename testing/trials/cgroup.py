"""Creates a temporary cgroup with a memory limit and no swap. Supports cgroups v1 and v2."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from rig.cluster import Failed

ROOT = Path("/sys/fs/cgroup")


def find_parent() -> Path:
    """Returns the cgroup nearest to this process whose children can have a memory limit."""
    entries = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    paths = {controller: path.lstrip("/") for _, controller, path in entries}
    if "memory" in paths:
        return ROOT / "memory" / paths["memory"]
    own = ROOT / paths.get("", "")
    for directory in (own, *own.parents):
        controllers = directory / "cgroup.subtree_control"
        if controllers.exists() and "memory" in controllers.read_text().split():
            return directory
    raise Failed("no cgroup of this process has the memory controller")


@contextlib.contextmanager
def limit_memory(limit_bytes: int) -> Iterator[list[str]]:
    """Yields the prefix that runs a command in the cgroup. The command must have exited at the end of the block."""
    directory = find_parent() / f"synod-bench-{os.getpid()}"
    try:
        directory.mkdir()
    except OSError as error:
        raise Failed(f"cannot create a cgroup; run this as root: {error}") from error
    try:
        is_v2 = (directory / "memory.max").exists()
        limit, swap = ("memory.max", "memory.swap.max") if is_v2 else ("memory.limit_in_bytes", "memory.swappiness")
        (directory / limit).write_text(str(limit_bytes))
        if (directory / swap).exists():
            (directory / swap).write_text("0")
        yield ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(directory / "cgroup.procs")]
    finally:
        directory.rmdir()
