"""Tells which data the running containers of a Swarm have outside their named volumes, and stores the finds."""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from skep.controller.clusters.registry import NO_SWARM
from skep.controller.runs.jobs import Jobs
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.unsaved import UnsavedRecords
from skep.controller.unsaved.early_searches import EarlySearches
from skep.controller.unsaved.search import NO_RESULTS, FileSearch, Results
from skep.controller.volume_pins import Pins
from skep.model.doctor.doctor import NoReport, Obstacle
from skep.model.errors import NotFoundError, NotReadyError, SkepError, StaleTermError, UnavailableError
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.unsaved import Find, FindState, Settlement
from skep.planner.unsaved.reports import MountReport, Unseen, mount_report
from skep.planner.unsaved.settlements import settled
from skep.planner.volumes.live_containers import LiveContainer, is_guarded, live_containers
from skep.planner.volumes.sites import SwarmData
from skep.store.documents import spec_of

LIST_S = 8.0
"""The time limit of a request's listing."""

REQUEST_S = 20.0
"""The time limit of a request's search. A client waits for 30 s."""

BACKGROUND_S = 300.0
"""The time limit of any other search."""

_FILTERED_MAX = 20
"""The most names in the filter of a listing. A request about few services must not read a whole large Swarm."""


class Searching(Enum):
    """When a request has the containers searched."""

    NOW = auto()
    NEVER = auto()
    """Only the earlier finds count."""
    EARLY = auto()
    """Like NEVER, but a search begins for the deploy that follows. With earlier finds, it is like NOW."""
    UNLESS_EARLY = auto()
    """Like NOW, but the results of such a search count."""


@dataclass(frozen=True, slots=True)
class Finds:
    """Searches the containers of services. In each method, None stands for all services, and "" for all nodes."""

    records: UnsavedRecords
    files: FileSearch
    early: EarlySearches
    jobs: Jobs
    pins: Pins
    catalog: SpecCatalog

    async def look(self, cluster: str, services: Collection[str] | None = None, node_id: str = "") -> MountReport:
        """Search the containers now. Raises the errors of the Swarm's managers."""
        return await self.search(cluster, await self.containers(cluster, services, node_id))

    async def for_request(
        self,
        cluster: str,
        services: Collection[str] | None = None,
        node_id: str = "",
        *,
        searching: Searching = Searching.NOW,
    ) -> MountReport:
        """Like `look`, while a user waits. A Swarm that is down still takes specs, so earlier finds count then."""
        searches = searching in (Searching.NOW, Searching.UNLESS_EARLY)
        if searching is Searching.NEVER and not MountReport(await self.running(cluster)).of(services).finds:
            return MountReport()
        try:
            async with asyncio.timeout(LIST_S):
                containers = await self._with_any_manager(cluster, services, node_id)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            is_down = isinstance(error, NotReadyError | NotFoundError)
            why = str(error) or "the Swarm has not responded in time"
            return (await self.unlisted(cluster, why, is_excused=is_down or not searches)).of(services, node_id)
        if searching is Searching.EARLY:
            if (await self.recall(cluster, containers)).finds:  # the block must name all data
                return await self.search(cluster, containers, REQUEST_S)
            self.early.begin(cluster, containers, REQUEST_S)
        if not searches:
            return await self.recall(cluster, containers)
        known = await self.early.take(containers) if searching is Searching.UNLESS_EARLY else NO_RESULTS
        return await self.search(cluster, containers, REQUEST_S, known)

    async def _with_any_manager(self, cluster: str, names: Collection[str] | None, node_id: str) -> list[LiveContainer]:
        """Like `containers`. After a manager has failed, the second attempt finds another, or that there is none."""
        try:
            return await self.containers(cluster, names, node_id)
        except UnavailableError:
            return await self.containers(cluster, names, node_id)

    async def unlisted(self, cluster: str, why: str, *, is_excused: bool) -> MountReport:
        """The report of a Swarm whose containers are unknown."""
        specs = (
            spec for spec in await self.pins.workloads(cluster) if is_guarded(spec) and not spec.restart.is_one_shot
        )
        unseen = [Unseen(spec.name, NoReport(Obstacle.OTHER, why), is_excused=is_excused) for spec in specs]
        return MountReport(await self.running(cluster), (), unseen)

    async def recall(self, cluster: str, containers: Sequence[LiveContainer]) -> MountReport:
        """The earlier finds in these containers."""
        ids = {container.id for container in containers}
        return MountReport([find for find in await self.running(cluster) if find.container in ids])

    async def running(self, cluster: str) -> list[Find]:
        """The stored finds whose containers are not known to have ended."""
        return [find for find in (await self.records.of(cluster)).finds if find.state is FindState.RUNNING]

    async def give_up(self, cluster: str, services: Collection[str], node_id: str) -> None:
        """Keep none of the containers of these services that a drain of the node ends."""
        own = (find for find in await self.running(cluster) if find.service in services and find.node_id == node_id)
        settlement = Settlement(cluster, given_up=frozenset(find.container for find in own))
        await self.records.change(cluster, lambda record: settled(record, settlement))

    async def containers(self, cluster: str, names: Collection[str] | None, node_id: str = "") -> list[LiveContainer]:
        """The guarded containers of these services. A plain Engine has none."""
        static = self.jobs.static
        if (names is not None and not names) or (static.has(cluster) and static.known(cluster).kind in NO_SWARM):
            return []
        async with self.jobs.manager(cluster) as manager:
            by_name = {"name": sorted(names)} if names and len(names) <= _FILTERED_MAX else {}
            services = [
                service for service in await manager.services(by_name) if names is None or service.name in names
            ]
            by_service = {"service": [service.id for service in services]} if by_name else {}
            tasks = await manager.tasks({"desired-state": ["running"], **by_service}) if services else ()
            node_ids = sorted({task.node_id for task in tasks if task.container_id and node_id in ("", task.node_id)})
            nodes = await manager.nodes({"id": node_ids} if len(node_ids) <= _FILTERED_MAX else {}) if node_ids else ()
        documents = [await self.catalog.get(Key(Kind.WORKLOAD, service.name)) for service in services]
        readable = [document for document in documents if document and not document.fault]
        specs = [spec for document in readable if isinstance(spec := spec_of(document.spec), WorkloadSpec)]
        stacks = {document.owner.stack for document in readable if document.owner}
        sites = {name: self.catalog.site_of(await self.catalog.get(Key(Kind.STACK, name))) for name in stacks}
        found = live_containers(SwarmData(nodes, services, tasks, {}), specs, sites)
        return [container for container in found if node_id in ("", container.node.id)]

    async def search(
        self,
        cluster: str,
        containers: Sequence[LiveContainer],
        limit_s: float = BACKGROUND_S,
        known: Results = NO_RESULTS,
    ) -> MountReport:
        """Search these containers unless their files are `known`, and store their finds."""
        if not containers:
            return MountReport()
        search = await self.files.search(cluster, containers, limit_s, known)
        searched = [(container, files) for container in containers if (files := search.files.get(container.id))]
        report = mount_report(searched)
        await self._store(cluster, {container.id for container, _ in searched if container.spec}, report.finds)
        earlier = await self.recall(
            cluster, [container for container in containers if not search.files.get(container.id)]
        )
        has_find = {find.service for find in earlier.finds}
        unseen = [unseen for unseen in search.unseen if unseen.service not in has_find]
        return replace(report, finds=[*report.finds, *earlier.finds], unseen=unseen)

    async def _store(self, cluster: str, searched: Collection[str], found: Sequence[Find]) -> None:
        """Replace the finds of the `searched` containers, unless one has ended since."""

        def changed(before: Sequence[Find]) -> list[Find]:
            staying = [find for find in before if find.container not in searched or find.state is not FindState.RUNNING]
            ids = {*searched}.difference(find.container for find in staying)
            given_up = {find.container for find in before if find.is_given_up}
            new = (find for find in found if find.container in ids)
            return [*staying, *(replace(find, is_given_up=find.container in given_up) for find in new)]

        await self.records.change_finds(cluster, changed)
