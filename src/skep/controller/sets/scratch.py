"""Removes the services, networks and scratch volumes of stack transfers. It finds them by their labels.

Only a node's own engine can remove a volume. On a node without an endpoint, a job empties it instead.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256

from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import Jobs
from skep.model.app_jobs import OWNER_LABEL, SCRATCH_PREFIX
from skep.model.engine import Node, Service
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import list_at
from skep.model.restic import HELPER_LABEL
from skep.model.runs import Job
from skep.model.swarm_errors import is_missing_volume
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.runs.progress import SUCCESS, is_stopping
from skep.planner.sets.app_requests import GRACE_S, chore_service
from skep.ports import Clock, Engine

REMOVAL_S = GRACE_S + 60.0
"""After this time, a stack transfer leaves the rest to the sweep."""

EngineOf = Callable[[str, Node], Awaitable[Engine | None]]
"""The engine of a cluster's node, or None if it has no endpoint."""

_Chosen = Callable[[str], bool]
"""Whether the objects of the stack transfer with this ID are to go."""

_NODE_ERRORS = (UnavailableError, NotReadyError, RejectedError)


class Scratch:
    """UnavailableError and NotReadyError mean that the cluster cannot be seen now: repeat the step."""

    def __init__(self, jobs: Jobs, engine_of: EngineOf, image: HelperImage, clock: Clock) -> None:
        self._jobs = jobs
        self._engine_of = engine_of
        self._image = image
        self._clock = clock
        self._since_s: dict[str, float] = {}

    def labels(self, owner: str) -> Mapping[str, str]:
        """The labels with which a scratch volume must be created."""
        return {OWNER_LABEL: owner, CONTROLLER_LABEL: self._jobs.controller}

    async def remove(self, cluster: str, owner: str, volumes: Collection[tuple[str, str]]) -> str | None:
        """Remove all that a stack transfer has made. `volumes` are pairs of a node's ID and a name.

        Returns None while that goes on, and then a warning about what is left, or "". It waits for no dead node.
        """
        since_s = self._since_s.setdefault(owner, self._clock.monotonic_s())
        warning = await self._remove(cluster, owner, volumes)
        if warning is None and self._clock.monotonic_s() - since_s < REMOVAL_S:
            return None
        del self._since_s[owner]
        return "its scratch volumes are still in use, and are removed later" if warning is None else warning

    async def sweep(self, cluster: str, is_active: Callable[[str], bool]) -> bool:
        """Remove what belongs to no active stack transfer. Returns whether nothing can be left."""

        def is_over(owner: str) -> bool:
            return not is_active(owner)

        nodes = await self._nodes(cluster)
        are_gone = [await self._remove_jobs(cluster, is_over), await self._remove_emptiers(cluster, is_over, nodes)]
        for node in nodes:
            try:
                engine = await self._engine_of(cluster, node)
                are_gone.append(engine is None or await self._remove_volumes(engine, is_over))
            except _NODE_ERRORS:
                are_gone.append(False)
        return all(are_gone)

    async def _remove(self, cluster: str, owner: str, volumes: Collection[tuple[str, str]]) -> str | None:
        if not await self._remove_jobs(cluster, owner.__eq__):
            return None
        nodes = await self._nodes(cluster)
        warnings = []
        for node in nodes:
            if names := [name for id, name in volumes if id == node.id and name.startswith(SCRATCH_PREFIX)]:
                warnings.append(await self._clear_node(cluster, owner, node, names))
        if None in warnings:
            return None
        await self._remove_emptiers(cluster, owner.__eq__, nodes)
        return "; ".join(filter(None, warnings))

    async def _nodes(self, cluster: str) -> Collection[Node]:
        async with self._jobs.manager(cluster) as manager:
            return await manager.nodes()

    def _is_chosen(self, labels: Mapping[str, str], chosen: _Chosen) -> bool:
        is_own = OWNER_LABEL in labels and labels.get(CONTROLLER_LABEL) == self._jobs.controller
        return is_own and chosen(labels[OWNER_LABEL])

    # --- Services and networks

    async def _services(self, cluster: str, chosen: _Chosen, *, emptiers: bool) -> list[Service]:
        async with self._jobs.manager(cluster) as manager:
            listed = await manager.services({"label": [OWNER_LABEL]})
        services = (service for service in listed if self._is_chosen(service.labels, chosen))
        return [service for service in services if (service.labels.get(HELPER_LABEL) == "empty") == emptiers]

    async def _remove_jobs(self, cluster: str, chosen: _Chosen) -> bool:
        """The containers stop first: a node that still has a removed network refuses the next with the same subnet."""
        services = await self._services(cluster, chosen, emptiers=False)
        drivers = [self._jobs.named(cluster, service.name) for service in services]
        with suppress(ConflictError, NotFoundError):
            if is_stopping([part for driver in drivers for part in await driver.stop()]):
                return False
            for driver in drivers:
                await driver.remove()
            async with self._jobs.manager(cluster) as manager:
                for network in await manager.cluster_objects("network"):
                    if self._is_chosen(network.labels, chosen):
                        await manager.remove_network(network.id)
            return True
        return False

    # --- Volumes

    async def _clear_node(self, cluster: str, owner: str, node: Node, volumes: Collection[str]) -> str | None:
        try:
            engine = await self._engine_of(cluster, replace(node, state="ready"))
            if engine and node.state != "down":
                return "" if await self._remove_volumes(engine, owner.__eq__) else None
        except _NODE_ERRORS as error:
            return f"the scratch volumes on node {node.name} are removed later: {error}"
        if engine:
            return f"the scratch volumes on node {node.name} are removed when it is back"
        are_empty = [await self._empty(cluster, owner, node, volume) for volume in volumes]
        if None in are_empty and not await self._jobs.closed_node(cluster, node.id):
            return None
        return (
            f"{'empty ' if all(are_empty) else ''}scratch volumes stay on node {node.name}, because skep has no "
            f"endpoint for its engine: set node_endpoint, or run `docker volume rm {' '.join(volumes)}` there"
        )

    async def _remove_volumes(self, engine: Engine, chosen: _Chosen) -> bool:
        """Swarm removes a job's container, which holds its volumes, a moment after its service."""
        are_gone = True
        for volume in await engine.volumes({CONTROLLER_LABEL: self._jobs.controller}):
            if volume.name.startswith(SCRATCH_PREFIX) and self._is_chosen(volume.labels, chosen):
                try:
                    await engine.remove_volume(volume.name)
                except ConflictError:
                    are_gone = False
        return are_gone

    async def _empty(self, cluster: str, owner: str, node: Node, volume: str) -> bool | None:
        """Whether the job has succeeded, or None until its end. It waits for a node that is down."""
        name = f"skep-empty-{sha256(f'{node.id}/{volume}'.encode()).hexdigest()[:16]}"
        driver = self._jobs.named(cluster, name)
        if (parts := await driver.observe()) is None:
            async with self._jobs.manager(cluster) as manager:
                image = await self._image.reference(cluster, manager, is_urgent=True)
            labels = {**self._jobs.labels(name), **self.labels(owner)}
            await driver.create(Job(cluster, chore_service("empty", name, node.id, volume, image, labels)))
        end = parts[0].end if parts else None
        return None if end is None else end == SUCCESS or is_missing_volume(end.message)

    async def _remove_emptiers(self, cluster: str, chosen: _Chosen, nodes: Collection[Node]) -> bool:
        are_gone = True
        places = {f"node.id=={node.id}" for node in nodes}
        for service in await self._services(cluster, chosen, emptiers=True):
            driver = self._jobs.named(cluster, service.name)
            has_left = places.isdisjoint(list_at(service.spec, "TaskTemplate", "Placement", "Constraints"))
            if has_left or any(part.end for part in await driver.observe() or ()):
                await driver.remove()
            else:
                are_gone = False
        return are_gone
