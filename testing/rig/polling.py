"""Waits for a condition."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

Result = TypeVar("Result")


@dataclass(frozen=True)
class Poller:
    """A function that polls a condition, and returns its first true result."""

    timeout_seconds: float
    interval_seconds: float = 0.1
    # The errors of the condition that count as a false result.
    retried: tuple[type[BaseException], ...] = ()
    # Creates the error for a timeout from its message.
    failure: Callable[[str], Exception] = TimeoutError
    # Returns whether waiting is pointless, because a process under test has exited.
    has_exited: Callable[[], bool] = lambda: False

    def __call__(self, what: str, condition: Callable[[], Result | None], seconds: float | None = None) -> Result:
        timeout = self.timeout_seconds if seconds is None else seconds
        deadline, cause = time.monotonic() + timeout, ""
        while not self.has_exited():
            try:
                if result := condition():
                    return result
            except self.retried as error:
                cause = f" ({error})"
            if time.monotonic() > deadline:
                raise self.failure(f"not within {timeout:.0f} s: {what}{cause}")
            time.sleep(self.interval_seconds)
        raise self.failure(f"a process exited during the wait for: {what}{cause}")
