"""Searches new containers for data in the background, follows the finds, and reports them."""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.loop.alarm import Alarm
from skep.controller.unsaved.finds import Finds
from skep.controller.unsaved.keeper import Keeper
from skep.controller.unsaved.shutdown_lists import ShutdownLists
from skep.model.errors import NotReadyError, UnavailableError
from skep.model.views.overview import ProblemView
from skep.planner.unsaved.keeping import as_shown
from skep.planner.unsaved.problems import unsaved_problems
from skep.planner.volumes.live_containers import LiveContainer
from skep.planner.volumes.sharing import second_writer_problems
from skep.ports import Clock

LIST_S = 30.0
"""The pause between two listings of the containers."""

FOLLOW_S = 3.0
"""The pause between two looks at the containers with data. A crash loop deletes one within 30 s."""

FIRST_S = 20.0
"""The delay of the first listing. Groups have listed their machines by then."""

START_S = 30.0
"""The age of a container at its first search. Most programs have created their database by then."""

SEARCH_S = 3600.0
"""The longest pause between two searches of a container."""


@dataclass(frozen=True, slots=True)
class _Visits:
    """The monotonic times of the first and the next search of a container."""

    first_s: float
    next_s: float


class UnsavedWatch:
    """Two leader tasks: `search` and `follow`. Each returns the wall time of its next step.

    The searches of a container become rarer with its age. Without `is_searching`, only commands search.
    """

    def __init__(
        self,
        finds: Finds,
        keeper: Keeper,
        shutdown_lists: ShutdownLists | None,
        clusters: ClusterRegistry,
        clock: Clock,
        publish: Callable[[str, Sequence[ProblemView]], None],
        *,
        is_searching: bool,
    ) -> None:
        self._finds = finds
        self._records = finds.records
        self._keeper = keeper
        self._shutdown_lists = shutdown_lists
        self._clusters = clusters
        self._clock = clock
        self._publish = publish
        self._is_searching = is_searching
        self.alarm = Alarm(clock)
        self._visits: dict[str, dict[str, _Visits]] = {}
        """By cluster and container."""
        self._first_s = clock.monotonic_s() + FIRST_S
        self._records.documents.listeners.append(self.alarm.ring)

    async def follow(self) -> float:
        """Keep the containers that have ended with data, and publish the problems of all finds."""
        existing = await self._clusters.names()
        problems: list[ProblemView] = []
        for cluster in [*self._records.documents.known]:
            if cluster not in existing:
                continue
            specs = {spec.name: spec for spec in await self._finds.pins.workloads(cluster)}
            with suppress(UnavailableError, NotReadyError):  # a Swarm that does not respond keeps its problems
                await self._keeper.follow(cluster, specs)
            record = await self._records.of(cluster)
            shown = (as_shown(find, specs.get(find.service), record.fills) for find in record.finds)
            hooked = self._shutdown_lists.hooked_nodes(cluster) if self._shutdown_lists else ()
            problems += unsaved_problems(cluster, filter(None, shown), record.fills, hooked)
        self._publish("mounts", problems)
        has_finds = any(record.finds for record in self._records.documents.known.values())
        return self._clock.wall_s() + FOLLOW_S if has_finds else math.inf

    async def search(self) -> float:
        """Search the containers that are due, and publish the problems of databases with two writers."""
        if not self._is_searching:
            return math.inf
        await self._clock.sleep(max(0.0, self._first_s - self._clock.monotonic_s()))
        self._visits = {cluster: self._visits.get(cluster, {}) for cluster in await self._clusters.names()}
        problems: list[ProblemView] = []
        for cluster in self._visits:
            specs = await self._finds.pins.workloads(cluster)
            problems += second_writer_problems(cluster, specs)
            with suppress(UnavailableError, NotReadyError):
                containers = await self._finds.containers(cluster, {spec.name for spec in specs})
                await self._finds.search(cluster, self._take_due(cluster, containers))
        self._publish("writers", problems)
        return self._clock.wall_s() + LIST_S

    def _take_due(self, cluster: str, containers: Sequence[LiveContainer]) -> list[LiveContainer]:
        """Return the containers to search now, and schedule their next search.

        A search costs the same for one container as for all on its node. So it also takes the others there.
        """
        now_s = self._clock.monotonic_s()
        started = [container for container in containers if self._has_started(container)]
        before = self._visits[cluster]
        visits = {container.id: before.get(container.id, _Visits(now_s, now_s)) for container in started}
        nodes = {container.node.id for container in started if visits[container.id].next_s <= now_s}
        due = [container for container in started if container.node.id in nodes]
        for container in due:
            first_s = visits[container.id].first_s
            visits[container.id] = _Visits(first_s, now_s + min(SEARCH_S, max(LIST_S, now_s - first_s)))
        self._visits[cluster] = visits
        return due

    def _has_started(self, container: LiveContainer) -> bool:
        """Whether it is old enough for a search. A host whose clock is ahead must not delay that."""
        return abs(self._clock.wall_s() - container.created_s) >= START_S
