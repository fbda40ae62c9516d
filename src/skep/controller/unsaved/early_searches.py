"""Searches the containers of a planned deploy while its images are built."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field

from skep.controller.loop.supervisor import Supervisor
from skep.controller.unsaved.search import FileSearch, Results
from skep.planner.volumes.live_containers import LiveContainer
from skep.ports import Clock

FRESH_S = 60.0
"""The time for which an early search stands in for the deploy's own."""

_TASK = "early search"


@dataclass(slots=True)
class _Early:
    """One search. `files` has its results, once it has `ended`."""

    began_s: float
    ended: asyncio.Event = field(default_factory=asyncio.Event)
    files: Results = field(default_factory=dict)


class EarlySearches:
    """The searches that plans have begun. Each result serves one deploy."""

    def __init__(self, files: FileSearch, supervisor: Supervisor, clock: Clock) -> None:
        self._files = files
        self._supervisor = supervisor
        self._clock = clock
        self._searches: dict[str, _Early] = {}
        """By container ID."""

    def begin(self, cluster: str, containers: Sequence[LiveContainer], limit_s: float) -> None:
        early = _Early(self._clock.monotonic_s())

        async def search() -> None:
            try:
                with self._supervisor.guard(_TASK):
                    early.files = (await self._files.search(cluster, containers, limit_s)).files
            finally:
                early.ended.set()

        self._forget_old()
        if containers and self._supervisor.spawn(_TASK, search):
            self._searches |= {container.id: early for container in containers}

    async def take(self, containers: Sequence[LiveContainer]) -> Results:
        """The fresh results for these containers. It waits for a search that is under way."""
        self._forget_old()
        taken = {one.id: early for one in containers if (early := self._searches.pop(one.id, None))}
        for early in taken.values():
            await early.ended.wait()
        return {id: early.files[id] for id, early in taken.items() if id in early.files}

    def _forget_old(self) -> None:
        oldest_s = self._clock.monotonic_s() - FRESH_S
        self._searches = {id: early for id, early in self._searches.items() if early.began_s >= oldest_s}
