"""Finds the anonymous volumes of running containers, and whether they hold files.

Such files are lost with their container. `planner/volumes/real_mounts.py` judges what is found.

A container's mounts never change, and its node's engine lists them if skep reaches that. So a job is needed only to
look into an anonymous volume, and once for each container on other nodes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial

from skep.controller.clusters.registry import NO_SWARM
from skep.controller.node_facts.facts import NodeFacts
from skep.controller.volume_pins import Pins
from skep.model.doctor import AnonymousMount, NoReport, Obstacle
from skep.model.engine import Node
from skep.model.errors import SkepError, StaleTermError
from skep.planner.doctor.mounts import anonymous_mounts, mounts_job
from skep.planner.render.anonymous_volumes import is_named_by_docker
from skep.planner.volumes.real_mounts import LiveContainer, MountReport, is_kept, live_containers, mount_report
from skep.planner.volumes.sites import SwarmData
from skep.ports import Engine

NODE_LABEL = "com.docker.swarm.node.id"

LIST_S = 5.0
"""The time limit of a listing."""

REQUEST_S = 15.0
"""The time limit for the rest of a look that a request waits for. A client waits for 30 s."""

Wanted = Callable[[LiveContainer, Sequence[AnonymousMount] | None], bool]
"""Whether a container is worth a job, given its anonymous mounts. None means that they are unknown."""


def every_container(container: LiveContainer, mounts: Sequence[AnonymousMount] | None) -> bool:
    """Choose every container for a job, so that nothing stays unknown."""
    return True


def may_have_data(container: LiveContainer, mounts: Sequence[AnonymousMount] | None) -> bool:
    """Choose only the containers that have data, or are known to have an anonymous volume.

    This is for everyday commands, which should not wait for a job because of a service without any known volume.
    """
    return container.has_data or mounts is not None


class RealMounts:
    """Looks at the anonymous volumes of containers, and remembers the results while the containers run.

    `engine_of` returns a node's own engine, if that is known. `listeners` are called when a look finds files.
    """

    def __init__(
        self, facts: NodeFacts, pins: Pins, engine_of: Callable[[str, Node], Awaitable[Engine | None]]
    ) -> None:
        self.facts = facts
        self._pins = pins
        self._engine_of = engine_of
        self._known: dict[str, Sequence[AnonymousMount]] = {}
        """The anonymous mounts that earlier looks have found, by container ID."""
        self._running: dict[str, set[str]] = {}
        """By cluster, the IDs of the containers at the last look. Others are forgotten."""
        self.listeners: list[Callable[[], None]] = []

    async def look(
        self, cluster: str, services: Collection[str] | None = None, node_id: str = "", wanted: Wanted = every_container
    ) -> MountReport:
        """Look at the containers of these services, or of all. Raises the errors of the Swarm's managers."""
        return await self._read(cluster, await self._list(cluster, services, node_id), wanted)

    async def for_request(
        self, cluster: str, services: Collection[str] | None = None, node_id: str = "", wanted: Wanted = every_container
    ) -> MountReport:
        """Like `look`, within REQUEST_S. After a failure, the report has a warning and the results of earlier looks."""
        containers: Sequence[LiveContainer] | None = None
        try:
            async with asyncio.timeout(LIST_S):
                containers = await self._list(cluster, services, node_id)
            async with asyncio.timeout(REQUEST_S):
                return await self._read(cluster, containers, wanted)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            why = NoReport(Obstacle.OTHER, str(error) or "there was no response in time")
        if containers is None:
            specs = (spec for spec in await self._pins.declared(cluster) if services is None or spec.name in services)
            return MountReport(unlisted={spec.name: why for spec in specs if any(map(is_kept, spec.mounts))})
        unseen = {container.id: why for container in self.doubtful(containers, wanted)}
        return mount_report(containers, self._known, unseen)

    @property
    def has_found_files(self) -> bool:
        return any(mount.is_written for mounts in self._known.values() for mount in mounts)

    def recall(self, containers: Sequence[LiveContainer]) -> MountReport:
        """The results of earlier looks."""
        return mount_report(containers, self._known, {})

    async def _list(self, cluster: str, names: Collection[str] | None, node_id: str) -> list[LiveContainer]:
        """List the running containers of these services on this node, or on all, and forget those that have ended.

        A plain Engine keeps the volumes of a stopped container, so it needs no look.
        """
        jobs = self.facts.jobs
        if names is not None and not names:
            return []
        if jobs.static.has(cluster) and jobs.static.known(cluster).kind in NO_SWARM:
            return []
        async with jobs.manager(cluster) as manager:
            listed = await manager.services()
            services = [service for service in listed if names is None or service.name in names]
            tasks = await manager.tasks({"desired-state": ["running"]}) if services else ()
            swarm = SwarmData(await manager.nodes() if services else (), services, tasks, {})
        containers = live_containers(swarm, await self._pins.declared(cluster))
        if services:
            running = {task.container_id for task in tasks}
            for id in self._running.get(cluster, set()) - running:
                self._known.pop(id, None)
            self._running[cluster] = running
        return [container for container in containers if node_id in ("", container.node.id)]

    async def _read(self, cluster: str, containers: Sequence[LiveContainer], wanted: Wanted) -> MountReport:
        """Ask the engines about new containers, and run a job for those that are still in doubt."""
        nodes = {container.node.id: container.node for container in containers if container.id not in self._known}
        await asyncio.gather(*(self._ask_engine(cluster, node) for node in nodes.values()))
        doubtful = self.doubtful(containers, wanted)
        unseen = await self._run_job(cluster, doubtful) if doubtful else {}
        report = mount_report(containers, self._known, unseen)
        if doubtful and report.files:
            for listener in self.listeners:
                listener()
        return report

    async def _ask_engine(self, cluster: str, node: Node) -> None:
        """Note the anonymous mounts that the node's own engine lists. If it cannot be reached, they stay unknown."""
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(LIST_S):
                engine = await self._engine_of(cluster, node)
                listed = await engine.containers({NODE_LABEL: node.id}) if engine else ()
            for container in listed:
                if container.id in self._running[cluster]:
                    uses = (use for use in container.volumes if is_named_by_docker(use.name))
                    self._known.setdefault(container.id, [AnonymousMount(use.name, use.target) for use in uses])

    def doubtful(self, containers: Sequence[LiveContainer], wanted: Wanted = every_container) -> list[LiveContainer]:
        """The `wanted` containers that need a job: their mounts are unknown, or could hold files that matter."""
        found = []
        for container in containers:
            known = self._known.get(container.id)
            mounts = None if known is None else container.at_stake(known)
            if (mounts is None or mounts) and wanted(container, mounts):
                found.append(container)
        return found

    async def _run_job(self, cluster: str, containers: Sequence[LiveContainer]) -> dict[str, NoReport]:
        """Read and note these containers' mounts with a job. Returns why containers were not read, by their ID."""
        nodes = {container.id: container.node.id for container in containers}
        unseen = {}
        found = await self.facts.read(
            cluster, {*nodes.values()}, "mounts", partial(mounts_job, nodes), anonymous_mounts
        )
        for id, node_id in nodes.items():
            result = found.get(node_id, {})
            if isinstance(result, NoReport):
                unseen[id] = result
            elif id in result:
                self._known[id] = result[id]
            else:
                unseen[id] = NoReport(Obstacle.ABSENT, f"the job has not found the mounts of container {id[:12]}")
        return unseen
