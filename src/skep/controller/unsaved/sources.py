"""Finds the containers from which a new volume is filled, running or ended, and checks that the fill can work."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from skep.controller.runs.jobs import Jobs
from skep.controller.unsaved.search import EngineOf
from skep.model.docker.engine import Node
from skep.model.errors import NotReadyError, SkepError, StaleTermError
from skep.model.unsaved import Fill, FillMount, Find, FindState
from skep.model.volumes.volumes import volumes_on
from skep.planner.unsaved import fills
from skep.planner.unsaved.engine_search import mounts_below
from skep.planner.unsaved.fills import Source
from skep.ports import Engine

_NO_ENGINE = "skep has no endpoint for the engine of node {0}. Set `node_endpoint` for its cluster"


@dataclass(frozen=True, slots=True)
class SourceSurvey:
    """The sources of a fill. `unread` says by container ID why others are unknown."""

    sources: Sequence[Source] = ()
    unread: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class FillSources:
    """Asks the engines of a Swarm's nodes. Each method raises the errors of the managers."""

    jobs: Jobs
    engine_of: EngineOf

    async def survey(self, cluster: str, fill: Fill, finds: Sequence[Find]) -> SourceSurvey:
        """Look into each container of the fill's services that Swarm or skep still has."""
        async with self.jobs.manager(cluster) as manager:
            nodes = {node.id: node for node in await manager.nodes()}
            names = {service.id: service.name for service in await manager.services() if service.name in fill.services}
            tasks = await manager.tasks({"service": [*names]}) if names else ()
        places = {task.container_id: (names[task.service_id], task.node_id) for task in tasks if task.container_id}
        places |= {find.container: (find.service, find.node_id) for find in finds if find.state is FindState.KEPT}
        asked = [
            (id, mount, nodes[node_id])
            for id, (service, node_id) in sorted(places.items())
            for mount in fill.mounts
            if mount.service == service and node_id in nodes
        ]
        results = await asyncio.gather(*(self._source(cluster, *one, finds) for one in asked))
        unread = {id: why for (id, *_), why in zip(asked, results, strict=True) if isinstance(why, str)}
        return SourceSurvey([source for source in results if isinstance(source, Source)], unread)

    async def _source(
        self, cluster: str, id: str, mount: FillMount, node: Node, finds: Sequence[Find]
    ) -> Source | str | None:
        """The container as a source, or why that is unknown. None if it is none."""
        try:
            engine = await self.engine(cluster, node)
            container = await engine.container(id)
            if container is None or not fills.has_own_files(container, mount.target):
                return None
            access = engine.container_files
            folder = await access.listing(id, f"{mount.target}/.", mounts_below(container, mount.target))
            singles = [await access.listing(id, path) for path in fills.known_databases(mount, finds, folder)]
        except StaleTermError:
            raise
        except SkepError as error:
            return str(error)
        find = next((find for find in finds if find.container == id), None)
        return fills.source_of(mount, node, container, folder, [file for one in singles for file in one.files], find)

    async def engine(self, cluster: str, node: Node) -> Engine:
        if engine := await self.engine_of(cluster, node):
            return engine
        raise NotReadyError(_NO_ENGINE.format(node.name))

    async def used_on(self, cluster: str, volume: str) -> Node | None:
        """A node whose volume of this name has files. Only the nodes that skep reaches count."""
        async with self.jobs.manager(cluster) as manager:
            nodes = [node for node in await manager.nodes() if node.state != "down"]
        for node in [node for node in nodes if volume in volumes_on(node)] or nodes:
            engine = await self.engine_of(cluster, node)
            if engine and not await engine.container_files.is_empty(volume):
                return node
        return None

    async def require_history(self, cluster: str) -> None:
        """Raise NotReadyError if Swarm would delete a container as soon as a fill stops it."""
        async with self.jobs.manager(cluster) as manager:
            if 0 <= (await manager.swarm_labels()).task_history < 2:
                raise NotReadyError("Swarm keeps no ended containers. Run `docker swarm update --task-history-limit 5`")
