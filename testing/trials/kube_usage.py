"""Reads from Linux what processes have used, and profiles them."""

import contextlib
import math
import os
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from rig.cluster import Failed

MIB = 1 << 20
SECTOR_BYTES = 512


def cpu_seconds(pid: int) -> float:
    """Reads the clock of clock_getcpuclockid(3). The ticks in /proc are too coarse for short phases."""
    return time.clock_gettime(~pid << 3 | 2)


def thread_nanoseconds(pid: int) -> Counter[str]:
    """Returns the CPU time of the running threads, summed by name."""
    times: Counter[str] = Counter()
    for task in Path(f"/proc/{pid}/task").iterdir():
        # The thread may have exited meanwhile.
        with contextlib.suppress(OSError):
            times[(task / "comm").read_text().strip()] += int((task / "schedstat").read_text().split()[0])
    return times


def memory_mib(pid: int, field: str) -> float:
    """Returns a field of /proc/PID/status, or 0 while the process exits."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith(f"{field}:")) / 1024


def written_mib(directory: str) -> float:
    """Counts all writes to the directory's device, because /proc/PID/io overstates small writes into large page cache folios."""
    device = os.stat(directory).st_dev
    statistics = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(statistics.read_text().split()[6]) * SECTOR_BYTES / MIB if statistics.exists() else math.nan


def disk_mib(directory: str) -> float:
    return int(subprocess.run(["du", "-sk", directory], capture_output=True).stdout.split()[0]) / 1024


@contextlib.contextmanager
def profile(pids: list[int], options: list[str], output: str) -> Iterator[None]:
    # perf starts the shell when it is ready, and records until the shell's input is closed.
    command = ["perf", "record", "-N", "-e", "cpu-clock", *options, "-p", ",".join(map(str, pids)), "-o", output, "--", "sh", "-c", "echo; cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as perf:
        if not perf.stdout or not perf.stdout.readline():
            raise Failed("perf record did not start")
        yield
