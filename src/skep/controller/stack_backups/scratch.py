"""Removes the temporary services, networks and scratch volumes of stack transfers.

Each of these is labelled with its *owner*, the unique ID of its transfer, and with the name of this controller. They
are found by these labels. A volume must also have SCRATCH_PREFIX in its name, so that a wrong label never costs a
user's data.

Only a node's own engine can remove a volume. Where skep has no endpoint for that engine, a job on the node, an
*emptier*, deletes the volume's files instead.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256

from skep.controller.runs.helper_image import HelperImage
from skep.controller.runs.jobs import Jobs
from skep.controller.workloads.swarm.actuator import service_named
from skep.model.app_jobs import OWNER_LABEL, SCRATCH_PREFIX, AppRole
from skep.model.docker.engine import Node, Service
from skep.model.docker.swarm_errors import is_missing_volume
from skep.model.errors import ConflictError, NotFoundError, NotReadyError, RejectedError, UnavailableError
from skep.model.json import list_at
from skep.model.restic.restic import HELPER_LABEL
from skep.model.runs.runs import Job
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.runs.progress import SUCCESS, is_stopping
from skep.planner.stack_backups.app_requests import GRACE_S, chore_service, retired
from skep.ports import Clock, Engine
from skep.service_updates import send_update

REMOVAL_S = GRACE_S + 60.0
"""How long a transfer waits for its clean-up, which includes the stop of a copy. `sweeps.py` removes the rest."""

KILL_S = 10.0
"""The longest wait for a node that is to kill a copy. It may have died, and not count as down yet."""

EngineOf = Callable[[str, Node], Awaitable[Engine | None]]
"""The engine of a cluster's node, or None if it has no endpoint."""

_OwnerFilter = Callable[[str], bool]
"""Tells by an owner's ID whether its objects are to be removed."""

_NODE_ERRORS = (UnavailableError, NotReadyError, RejectedError)


class ScratchCleaner:
    """Cleans up after one stack transfer (`remove`), or after all that have ended (`sweep`). Both can be repeated.

    UnavailableError and NotReadyError mean that the cluster cannot be seen now, and that the caller should try again.
    """

    def __init__(self, jobs: Jobs, engine_of: EngineOf, image: HelperImage, clock: Clock) -> None:
        self._jobs = jobs
        self._engine_of = engine_of
        self._image = image
        self._clock = clock
        self._removal_began_s: dict[str, float] = {}
        self._retired: dict[str, set[str]] = {}

    def labels(self, owner: str) -> Mapping[str, str]:
        """The labels with which a scratch volume must be created."""
        return {OWNER_LABEL: owner, CONTROLLER_LABEL: self._jobs.controller}

    async def retire(self, cluster: str, owner: str, job: str) -> None:
        """Have Swarm remove the container of a job whose success is stored. The service keeps its name taken.

        Docker takes up to 2 s to remove a container, which `remove` would otherwise wait for. This only saves time,
        so it is tried once, and may fail.
        """
        tried = self._retired.setdefault(owner, set())
        if job in tried:
            return
        tried.add(job)
        with suppress(*_NODE_ERRORS, ConflictError, NotFoundError):
            async with self._jobs.manager(cluster) as manager:
                if service := await service_named(manager, job):
                    await send_update(manager, service, retired(service.spec), may_rerun=True, tasks=())

    async def kill_copy(self, cluster: str, name: str) -> None:
        """End a copy whose files will not be used, without its grace period, which may be minutes.

        An image's entrypoint ignores the stop signal while it creates the database, and then starts the server anyway.
        Only the node's own engine can kill a task. If that fails, Swarm kills the copy after the grace period.
        """
        for part in await self._jobs.named(cluster, name).stop():
            # The task's state does not count: Swarm may reject a sealed task while its container still runs.
            if part.node and part.node.state != "down" and part.task and part.task.container_id:
                with suppress(*_NODE_ERRORS, ConflictError, TimeoutError):
                    async with asyncio.timeout(KILL_S):
                        if engine := await self._engine_of(cluster, part.node):
                            await engine.stop_container(part.task.container_id, grace_s=0)

    async def remove(self, cluster: str, owner: str, volumes: Collection[tuple[str, str]]) -> str | None:
        """Remove all that a stack transfer has made. Call this until it no longer returns None.

        The result is then a warning about what is left, or "" if all is gone. It waits for no dead node, and no longer
        than REMOVAL_S. `volumes` has the node's ID and the name of each scratch volume that may exist.
        """
        self._retired.pop(owner, None)
        began_s = self._removal_began_s.setdefault(owner, self._clock.monotonic_s())
        warning = await self._try_removal(cluster, owner, volumes)
        if warning is None:
            if self._clock.monotonic_s() - began_s < REMOVAL_S:
                return None
            warning = "its scratch volumes are still in use, and are removed later"
        del self._removal_began_s[owner]
        return warning

    async def sweep(self, cluster: str, is_active: Callable[[str], bool]) -> bool:
        """Remove the objects of all owners that are not active. Returns False if a later sweep may find more to do.

        The volumes on a node without an endpoint cannot be listed, and do not count.
        """

        def is_over(owner: str) -> bool:
            return not is_active(owner)

        nodes = await self._nodes(cluster)
        are_gone = [await self._remove_jobs(cluster, is_over)]
        are_gone.append(await self._remove_emptiers(cluster, is_over, nodes))
        for node in nodes:
            try:
                engine = await self._engine_of(cluster, node)
                are_gone.append(engine is None or await self._remove_volumes(engine, is_over))
            except _NODE_ERRORS:
                are_gone.append(False)
        return all(are_gone)

    async def _try_removal(self, cluster: str, owner: str, volumes: Collection[tuple[str, str]]) -> str | None:
        """Make one attempt for `remove`, with the same result. The jobs go first, because they hold the volumes."""
        if not await self._remove_jobs(cluster, _only(owner)):
            return None
        nodes = await self._nodes(cluster)
        warnings = []
        for node in nodes:
            names = [name for node_id, name in volumes if node_id == node.id and name.startswith(SCRATCH_PREFIX)]
            if names:
                warnings.append(await self._clear_node(cluster, owner, node, names))
        if None in warnings:  # a node has not finished yet
            return None
        await self._remove_emptiers(cluster, _only(owner), nodes)
        return "; ".join(filter(None, warnings))

    async def _nodes(self, cluster: str) -> Collection[Node]:
        async with self._jobs.manager(cluster) as manager:
            return await manager.nodes()

    def _is_removable(self, labels: Mapping[str, str], should_go: _OwnerFilter) -> bool:
        """Whether an object is of an owner that should go, and of this controller: another skep may share the Swarm."""
        is_own = OWNER_LABEL in labels and labels.get(CONTROLLER_LABEL) == self._jobs.controller
        return is_own and should_go(labels[OWNER_LABEL])

    # --- Services and networks

    async def _services(self, cluster: str, should_go: _OwnerFilter, *, emptiers: bool) -> list[Service]:
        """List the removable services: either the emptiers, or all others."""
        async with self._jobs.manager(cluster) as manager:
            listed = await manager.services({"label": [OWNER_LABEL]})
        services = (service for service in listed if self._is_removable(service.labels, should_go))
        return [service for service in services if (service.labels.get(HELPER_LABEL) == "empty") == emptiers]

    async def _remove_jobs(self, cluster: str, should_go: _OwnerFilter) -> bool:
        """Stop the jobs, and then remove their services and networks. Returns whether all are gone.

        The containers must stop first: a node that still has a removed network refuses the next with the same subnet.
        """
        services = await self._services(cluster, should_go, emptiers=False)
        drivers = [self._jobs.named(cluster, service.name) for service in services]
        with suppress(ConflictError, NotFoundError):
            containers = [part for driver in drivers for part in await driver.stop()]
            if is_stopping(containers):
                for service in services:
                    if service.labels.get(HELPER_LABEL) == AppRole.COPY:
                        await self.kill_copy(cluster, service.name)
                return False
            for driver in drivers:
                await driver.remove()
            async with self._jobs.manager(cluster) as manager:
                for network in await manager.cluster_objects("network"):
                    if self._is_removable(network.labels, should_go):
                        await manager.remove_network(network.id)
            return True
        return False

    # --- Volumes

    async def _clear_node(self, cluster: str, owner: str, node: Node, volumes: Collection[str]) -> str | None:
        """Remove or empty the owner's volumes on one node. Returns None while that goes on, then a warning or ""."""
        try:
            # Ask as if the node were up, to learn whether it has an endpoint at all. If so, a sweep can finish later.
            engine = await self._engine_of(cluster, replace(node, state="ready"))
            if engine and node.state != "down":
                are_gone = await self._remove_volumes(engine, _only(owner))
                return "" if are_gone else None
        except _NODE_ERRORS as error:
            return f"the scratch volumes on node {node.name} are removed later: {error}"
        if engine:
            return f"the scratch volumes on node {node.name} are removed when it is back"
        are_empty = [await self._empty_with_job(cluster, owner, node, volume) for volume in volumes]
        is_emptying = None in are_empty
        if is_emptying and not await self._jobs.closed_node(cluster, node.id):
            return None  # the node takes tasks, so the emptiers are worth waiting for
        return (
            f"{'empty ' if all(are_empty) else ''}scratch volumes stay on node {node.name}, because skep has no "
            f"endpoint for its engine: set node_endpoint, or run `docker volume rm {' '.join(volumes)}` there"
        )

    async def _remove_volumes(self, engine: Engine, should_go: _OwnerFilter) -> bool:
        """Remove the scratch volumes that should go from one engine. Returns whether all are gone."""
        are_gone = True
        for volume in await engine.volumes({CONTROLLER_LABEL: self._jobs.controller}):
            if volume.name.startswith(SCRATCH_PREFIX) and self._is_removable(volume.labels, should_go):
                try:
                    await engine.remove_volume(volume.name)
                except ConflictError:  # Swarm removes a container, which holds its volumes, a moment after its service
                    are_gone = False
        return are_gone

    async def _empty_with_job(self, cluster: str, owner: str, node: Node, volume: str) -> bool | None:
        """Create or observe the emptier of a volume. Returns whether the files are gone, or None until the job ends.

        If the node is down, the job stays, and runs when the node is back.
        """
        name = f"skep-empty-{sha256(f'{node.id}/{volume}'.encode()).hexdigest()[:16]}"
        driver = self._jobs.named(cluster, name)
        if (parts := await driver.observe()) is None:
            async with self._jobs.manager(cluster) as manager:
                image = await self._image.reference(cluster, manager, is_urgent=True)
            labels = {**self._jobs.labels(name), **self.labels(owner)}
            await driver.create(Job(cluster, chore_service("empty", name, node.id, volume, image, labels)))
        end = parts[0].end if parts else None
        if end is None:
            return None
        return end == SUCCESS or is_missing_volume(end.message)

    async def _remove_emptiers(self, cluster: str, should_go: _OwnerFilter, nodes: Collection[Node]) -> bool:
        """Remove the emptiers that have ended, or whose node has left the Swarm. Returns whether none remains."""
        are_gone = True
        node_constraints = {f"node.id=={node.id}" for node in nodes}
        for service in await self._services(cluster, should_go, emptiers=True):
            driver = self._jobs.named(cluster, service.name)
            constraints = list_at(service.spec, "TaskTemplate", "Placement", "Constraints")
            has_node_left = node_constraints.isdisjoint(constraints)
            if has_node_left or any(part.end for part in await driver.observe() or ()):
                await driver.remove()
            else:
                are_gone = False
        return are_gone


def _only(owner: str) -> _OwnerFilter:
    """The filter for the objects of one transfer."""
    return lambda other: other == owner
