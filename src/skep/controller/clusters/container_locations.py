"""Remembers which engines of a cluster hold containers of each workload, so that a reconcile lists only those."""

from collections.abc import Collection, Set
from itertools import count


class ContainerLocations:
    """An index from workloads to the engines (*sources*) that may hold their containers.

    It is filled by listings of whole engines, by events and by skep's own creations.

    `listed`: the engines that were listed since skep started.
    `due`: the engines that need a listing, because events may have been missed.
    """

    def __init__(self, sources: Collection[str]) -> None:
        self.listed: set[str] = set()
        self.due = set(sources)
        self._sources: dict[str, set[str]] = {}
        self._noted: dict[str, dict[str, int]] = {}
        self._ticks = count()

    def of(self, workload: str) -> Set[str]:
        """The engines that may hold a container with the workload's name."""
        return self._sources.get(workload, frozenset())

    def note(self, source: str, workload: str) -> None:
        """Record that the engine holds a container of the workload."""
        self._noted.setdefault(source, {})[workload] = self.tick()
        self._sources.setdefault(workload, set()).add(source)

    def tick(self) -> int:
        """A number that orders notes and the starts of listings."""
        return next(self._ticks)

    def replace(self, source: str, workloads: Collection[str], began: int) -> None:
        """Record the listing of a whole engine. Notes since the tick `began` are newer, and stay."""
        for workload in workloads:
            self.note(source, workload)
        noted = self._noted.get(source, {})
        for workload in [workload for workload, tick in noted.items() if tick < began]:
            del noted[workload]
            self._sources[workload].discard(source)
            if not self._sources[workload]:
                del self._sources[workload]
        self.listed.add(source)
        self.due.discard(source)
