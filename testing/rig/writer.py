"""Clients that write in the background, one request after another."""

import itertools
import threading
import time
from collections.abc import Callable, Iterable
from functools import partial
from typing import Self

# Writes a key, which has this sequence number. Returns the revision if the write was acknowledged.
Put = Callable[[str, int], int | None]


class Background:
    """Threads that run during a `with` block. An exception ends its thread, and is raised again after the block."""

    def __init__(self, jobs: Iterable[Callable[[], None]]) -> None:
        self.stopping = threading.Event()
        self._errors: list[Exception] = []
        self._threads = [threading.Thread(target=self._run, args=[job], daemon=True) for job in jobs]

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.stopping.set()
        for thread in self._threads:
            thread.join()
        if self._errors and not error_type:
            raise self._errors[0]

    def start(self) -> None:
        for thread in self._threads:
            thread.start()

    def turns(self, pause: float) -> Iterable[int]:
        """Counts from 0 until the block ends, and waits `pause` seconds before each number."""
        return itertools.takewhile(lambda _: not self.stopping.wait(pause), itertools.count())

    def _run(self, job: Callable[[], None]) -> None:
        try:
            job()
        except Exception as error:
            self._errors.append(error)
            raise


class Writer(Background):
    """Writes new keys below a prefix, with one thread for each of `puts`. It never repeats a failed write."""

    def __init__(self, prefix: str, pause: float, *puts: Put) -> None:
        super().__init__(partial(self._write, f"{prefix}{index}-", pause, put) for index, put in enumerate(puts))
        self.prefix = prefix
        # The revision of each acknowledged key, and the times of the acknowledgements.
        self.acknowledged: dict[str, int] = {}
        self.times: list[float] = []

    def _write(self, prefix: str, pause: float, put: Put) -> None:
        for number in self.turns(pause):
            key = f"{prefix}{number}"
            if (revision := put(key, number)) is not None:
                self.acknowledged[key] = revision
                self.times.append(time.monotonic())


def longest_gap(times: Iterable[float], since: float = 0) -> float:
    """Returns the longest interval between consecutive times that ends after `since`."""
    return max(later - earlier for earlier, later in itertools.pairwise(sorted(times)) if later > since)
