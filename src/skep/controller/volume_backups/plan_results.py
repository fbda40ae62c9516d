"""Hands the result of a plan's job to the start of the transfer, which plans again and would repeat that job."""

from collections.abc import Hashable
from typing import Generic, TypeVar

from skep.ports import Clock

FRESH_S = 10.0
"""How long a result is good for a start. With `--yes`, a client starts as soon as it has printed the plan."""

Result = TypeVar("Result")


class PlanResults(Generic[Result]):
    """The results of recent plans, in memory. Each serves one start."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._results: dict[Hashable, tuple[float, Result]] = {}
        """By key, the monotonic time and the result."""

    def keep(self, key: Hashable, result: Result) -> None:
        self._drop_stale()
        self._results[key] = (self._clock.monotonic_s(), result)

    def take(self, key: Hashable) -> Result | None:
        """Remove the result with this key, and return it if it is still fresh."""
        self._drop_stale()
        _, result = self._results.pop(key, (0.0, None))
        return result

    def _drop_stale(self) -> None:
        oldest_s = self._clock.monotonic_s() - FRESH_S
        self._results = {key: entry for key, entry in self._results.items() if entry[0] > oldest_s}
