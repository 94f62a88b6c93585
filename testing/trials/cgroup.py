"""Creates temporary cgroups with a CPU limit, or with a memory limit and no swap. Supports cgroups v1 and v2."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rig.cluster import Failed

ROOT = Path("/sys/fs/cgroup")
# The default of Linux and of Kubernetes.
CPU_PERIOD_MICROSECONDS = 100_000


def find_parent(controller: str) -> Path:
    """Returns the cgroup nearest to this process whose children can have a limit of this controller."""
    entries = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    paths = {name: path.lstrip("/") for _, names, path in entries for name in names.split(",")}
    if controller in paths:
        return ROOT / controller / paths[controller]
    own = ROOT / paths.get("", "")
    for directory in (own, *own.parents):
        controllers = directory / "cgroup.subtree_control"
        if controllers.exists() and controller in controllers.read_text().split():
            return directory
    raise Failed(f"no cgroup of this process has the {controller} controller")


@contextlib.contextmanager
def create(controller: str) -> Iterator[Path]:
    """Yields the directory of a new cgroup. Its processes must have exited at the end of the block."""
    try:
        directory = Path(tempfile.mkdtemp(prefix="synod-bench-", dir=find_parent(controller)))
    except OSError as error:
        raise Failed(f"cannot create a cgroup; run this as root: {error}") from error
    try:
        yield directory
    finally:
        directory.rmdir()


def launcher(directory: Path) -> list[str]:
    """The prefix that runs a command in a cgroup."""
    return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(directory / "cgroup.procs")]


@contextlib.contextmanager
def limit_memory(limit_bytes: int) -> Iterator[list[str]]:
    """Yields the prefix that runs a command in the cgroup. The command must have exited at the end of the block."""
    with create("memory") as directory:
        is_v2 = (directory / "memory.max").exists()
        limit, swap = ("memory.max", "memory.swap.max") if is_v2 else ("memory.limit_in_bytes", "memory.swappiness")
        (directory / limit).write_text(str(limit_bytes))
        if (directory / swap).exists():
            (directory / swap).write_text("0")
        yield launcher(directory)


@contextlib.contextmanager
def limit_cpu(cores: float) -> Iterator[Path]:
    """Yields the directory of the cgroup. Its processes must have exited at the end of the block."""
    quota = round(cores * CPU_PERIOD_MICROSECONDS)
    with create("cpu") as directory:
        if (directory / "cpu.max").exists():
            (directory / "cpu.max").write_text(f"{quota} {CPU_PERIOD_MICROSECONDS}")
        else:
            (directory / "cpu.cfs_period_us").write_text(str(CPU_PERIOD_MICROSECONDS))
            (directory / "cpu.cfs_quota_us").write_text(str(quota))
        yield directory


def cpu_periods(directory: Path) -> tuple[int, int]:
    """The number of periods in which a cgroup has run, and of those in which it was throttled."""
    counts = dict(line.split() for line in (directory / "cpu.stat").read_text().splitlines())
    return int(counts["nr_periods"]), int(counts["nr_throttled"])
