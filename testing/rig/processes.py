"""Starts and kills child processes."""

import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any


def start(command: Sequence[str], log: Path, environment: Mapping[str, str] | None = None) -> subprocess.Popen[bytes]:
    """Starts a process in the directory of `log`, and appends its output to that file."""
    with log.open("ab") as file:
        return subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, cwd=log.parent, env=environment
        )


def kill(*processes: subprocess.Popen[Any]) -> None:
    """Kills the processes at the same time, and waits until they have exited."""
    for process in processes:
        process.kill()
    for process in processes:
        process.wait()


@contextmanager
def running(process: subprocess.Popen[Any]) -> Iterator[subprocess.Popen[Any]]:
    """Kills the process at the end of the `with` block."""
    try:
        yield process
    finally:
        kill(process)
