"""Gives a process a simulated cloud volume, by preloading simulated_disk.c.

Each sync costs one write operation, and each 256 KiB written to files one more. Operations of all threads start in
order and evenly spaced, without bursts. A sync returns one latency after its last operation has started, so concurrent
syncs overlap. File system metadata, reads and the kernel's CPU time for a sync cost nothing.

The I/O limits of cgroups cannot add latency, and enforce their rate in time slices, which distorts percentiles.
"""

import mmap
import struct
import subprocess
from pathlib import Path
from typing import NamedTuple

from rig.cluster import Failed

SOURCE = Path(__file__).with_suffix(".c")
# The halves of `disk` in simulated_disk.c.
LIMITS = COUNTERS = struct.Struct("=QQ")


class Counters(NamedTuple):
    """What a disk has completed."""

    syncs: int
    operations: int


def compile_library(directory: Path, source: Path = SOURCE) -> Path:
    library = directory / f"{source.stem}.so"
    command = ["cc", "-shared", "-fPIC", "-O2", "-o", str(library), str(source), "-ldl"]
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        raise Failed(f"cannot compile {source.name}: {done.stderr.strip()}")
    return library


class SimulatedDisk:
    """The disk of one process, whose command must start with `launcher`. At first it has no limit and no latency."""

    def __init__(self, library: Path, state: Path) -> None:
        self.launcher = ["env", f"LD_PRELOAD={library}", f"SIMULATED_DISK={state}"]
        state.write_bytes(bytes(LIMITS.size + COUNTERS.size))
        with state.open("r+b") as file:
            self._state = mmap.mmap(file.fileno(), 0)

    def configure(self, iops: int | None, latency_ms: float) -> None:
        operation_nanoseconds = -(-10**9 // iops) if iops else 0
        LIMITS.pack_into(self._state, 0, operation_nanoseconds, round(latency_ms * 1e6))

    def counters(self) -> Counters:
        return Counters(*COUNTERS.unpack_from(self._state, LIMITS.size))
