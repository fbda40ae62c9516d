"""Keeps the containers that have ended with data, and gives them up once that is saved or may be lost."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from skep.controller.runs.jobs import Jobs
from skep.controller.state.unsaved import UnsavedRecords
from skep.controller.unsaved.search import EngineOf
from skep.model.docker.engine import ENDED_STATES, Node, Task
from skep.model.errors import NotFoundError, UnavailableError
from skep.model.spec import WorkloadSpec
from skep.model.unsaved import Find, FindState
from skep.planner.unsaved import keeping
from skep.planner.unsaved.texts import kept_name
from skep.ports import Clock, Engine, InspectsContainers, can


class Keeper:
    """Follows the containers of the stored finds."""

    def __init__(self, records: UnsavedRecords, jobs: Jobs, engine_of: EngineOf, clock: Clock) -> None:
        self._records = records
        self._jobs = jobs
        self._engine_of = engine_of
        self._clock = clock
        self._lock = asyncio.Lock()

    async def follow(self, cluster: str, specs: Mapping[str, WorkloadSpec]) -> None:
        """Bring the cluster's finds up to date. Those on a node that does not respond stay as they are."""
        now_s = self._clock.wall_s()

        def under_specs(finds: Sequence[Find]) -> list[Find | None]:
            return [keeping.still_unsaved(find, specs.get(find.service), now_s) for find in finds]

        await self._records.change_finds(cluster, under_specs)
        finds = [find for find in (await self._records.of(cluster)).finds if find.state is not FindState.LOST]
        if not finds:
            return
        async with self._jobs.manager(cluster) as manager:
            nodes = {node.id: node for node in await manager.nodes()}
            names = {find.service for find in finds}
            ids = [service.id for service in await manager.services() if service.name in names]
            tasks = {task.container_id: task for task in (await manager.tasks({"service": ids}) if ids else ())}
        for find in finds:
            node = nodes.get(find.node_id)
            if node is None or node.state != "down":
                with suppress(UnavailableError):
                    async with self._lock:
                        await self._follow(cluster, find.container, node, tasks.get(find.container))

    async def _follow(self, cluster: str, container: str, node: Node | None, task: Task | None) -> None:
        record = await self._records.of(cluster)
        find = next((find for find in record.finds if find.container == container), None)
        if find is None or (task is not None and task.state not in ENDED_STATES):
            return
        if any(find.service in fill.services and keeping.is_copying(fill) for fill in record.fills):
            return
        engine = await self._engine_of(cluster, node) if node else None
        if find.state is FindState.KEPT:
            after = await _follow_kept(engine, find, task) if engine else None
        else:
            after = await self._follow_ended(engine, find, task, record.finds)
        if after != find:
            await self._records.put_find(cluster, container, after)

    async def _follow_ended(self, engine: Engine | None, find: Find, task: Task | None, finds: Sequence[Find]) -> Find:
        lost = replace(find, state=FindState.LOST, ended_s=self._clock.wall_s())
        container = await engine.container(find.container) if engine else None
        is_running = container is not None and container.state in ("running", "paused")
        if container and container.name == kept_name(find):  # by its host's shutdown hook, so Swarm never deletes it
            was_meant = keeping.was_meant(find, task)
            kept = replace(lost, state=FindState.KEPT, is_given_up=was_meant, is_outdated=not was_meant)
            return find if is_running else kept
        if keeping.was_meant(find, task):
            return lost
        if engine is None or not keeping.is_worth_keeping(find, task, finds):
            return replace(lost, is_given_up=engine is not None and keeping.is_short_lived(find, task))
        if is_running:  # its node has yet to stop it
            return find
        is_kept = await _rename(engine, find.container, kept_name(find))
        return replace(
            lost, state=FindState.KEPT if is_kept else FindState.LOST, is_given_up=False, is_outdated=is_kept
        )

    async def keep(self, cluster: str, engine: Engine, find: Find) -> None:
        """Keep an ended container for a fill. `find` counts if none is stored."""
        async with self._lock:
            stored = (other for other in (await self._records.of(cluster)).finds if other.container == find.container)
            find = next(stored, find)
            if find.state is not FindState.KEPT:
                kept = replace(find, state=FindState.KEPT, is_kept_for_fill=True, ended_s=self._clock.wall_s())
                await self._records.put_find(cluster, find.container, kept)
            await _rename(engine, find.container, kept_name(find))


async def _follow_kept(engine: Engine, find: Find, task: Task | None) -> Find | None:
    """Give a container back to Swarm if it is no longer needed. Remove it if Swarm has forgotten its task."""
    if await engine.container(find.container) is None:
        return None
    if find.is_outdated or not find.is_given_up:
        await _rename(engine, find.container, kept_name(find))
        return find
    if task and task.desired_state != "remove":
        await _rename(engine, find.container, f"{find.service}.{task.slot or task.node_id}.{task.id}")
    else:
        await engine.remove_container(find.container)
    return None


async def _rename(engine: Engine, id: str, name: str) -> bool:
    """Give an ended container this name, and return whether it has it now. Swarm could not stop a running one."""
    container = await engine.container(id)
    if container is None or container.state in ("running", "paused", "removing") or not can(engine, InspectsContainers):
        return False
    try:
        if container.name != name:
            await engine.rename_container(id, name)
    except NotFoundError:
        return False
    return True
