"""Searches each container once more after it has ended unasked. Its last search may be an hour old."""

import math
from contextlib import suppress

from skep.controller.loop.alarm import Alarm
from skep.controller.unsaved.finds import Finds
from skep.controller.unsaved.search import EngineOf, listed_files
from skep.model.errors import NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.unsaved import Find
from skep.planner.unsaved.data_folders import find_of, with_later_data
from skep.planner.volumes.live_containers import LiveContainer
from skep.ports import Clock

RETRY_S = 60.0


class LastSearches:
    """The leader's task that completes the finds of kept containers. Until then, skep gives none of those back."""

    def __init__(self, finds: Finds, engine_of: EngineOf, clock: Clock) -> None:
        self._finds = finds
        self._records = finds.records
        self._engine_of = engine_of
        self._clock = clock
        self.alarm = Alarm(clock)
        self._records.documents.listeners.append(self.alarm.ring)

    async def step(self) -> float:
        """Search the containers that are due. Returns the wall time of the next attempt."""
        for cluster, find in self._due():
            with suppress(UnavailableError, NotReadyError, NotFoundError, RejectedError):
                await self._search(cluster, find)
        return self._clock.wall_s() + RETRY_S if self._due() else math.inf

    def _due(self) -> list[tuple[str, Find]]:
        records = self._records.documents.known.items()
        return [(cluster, find) for cluster, record in records for find in record.finds if find.is_outdated]

    async def _search(self, cluster: str, find: Find) -> None:
        async with self._finds.jobs.manager(cluster) as manager:
            service = next((one for one in await manager.services() if one.name == find.service), None)
            node = next((one for one in await manager.nodes() if one.id == find.node_id), None)
        engine = await self._engine_of(cluster, node) if node and node.state != "down" else None
        container = await engine.container(find.container) if engine else None
        if not (service and node and engine and container):
            return
        spec = next((spec for spec in await self._finds.pins.workloads(cluster) if spec.name == service.name), None)
        found = find_of(LiveContainer(container.id, service, node, spec), await listed_files(engine, container))
        await self._records.change_finds(
            cluster,
            lambda finds: [with_later_data(one, found) if one.container == container.id else one for one in finds],
        )
