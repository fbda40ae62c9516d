"""Finds the files in the anonymous volumes of running containers, and the databases in their own layers.

Such files are lost with their container. `planner/volumes/real_mounts.py` judges what is found.

A container's mounts never change, and its node's engine lists them if skep reaches that. So a job is needed only to
look into an anonymous volume or a layer, and once for each container on other nodes. Every container has a layer, so
commands search only those that are at risk. For the others they use what `MountWatch` has found.
"""

import asyncio
import math
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from skep.controller.clusters.registry import NO_SWARM
from skep.controller.node_facts.facts import NodeFacts
from skep.controller.repository.specs import SpecCatalog
from skep.controller.volume_pins import Pins
from skep.model.doctor import AnonymousMount, ContainerFiles, NoReport, Obstacle
from skep.model.engine import Node
from skep.model.errors import SkepError, StaleTermError
from skep.model.spec import Kind
from skep.planner.doctor.mounts import container_files, mounts_job
from skep.planner.render.anonymous_volumes import is_named_by_docker
from skep.planner.volumes.live_containers import LiveContainer, is_kept, live_containers, unsaved_of
from skep.planner.volumes.real_mounts import MountReport, mount_report
from skep.planner.volumes.sites import SwarmData
from skep.ports import Engine

NODE_LABEL = "com.docker.swarm.node.id"

LIST_S = 5.0
"""The time limit of a listing."""

REQUEST_S = 15.0
"""The time limit for the rest of a look that a request waits for. A client waits for 30 s."""

FRESH_S = 60.0
"""The time for which the search of a layer counts as current. It lets a deploy search beside its build."""

Wanted = Callable[[LiveContainer, Sequence[AnonymousMount] | None], bool]
"""Whether a container is worth a job, given its anonymous mounts. None means that they are unknown."""

Searched = Callable[[LiveContainer], bool]
"""Whether a container's own layer is worth a job."""


def no_container(container: LiveContainer, mounts: Sequence[AnonymousMount] | None = None) -> bool:
    """Choose no container for a job. It serves as `Wanted`, and as `Searched`."""
    return False


def every_layer(container: LiveContainer) -> bool:
    """Choose each layer in which a database would matter."""
    return container.unsaved != "ignore"


def every_container(container: LiveContainer, mounts: Sequence[AnonymousMount] | None) -> bool:
    """Choose every container for a job, so that nothing stays unknown."""
    return True


def may_have_data(container: LiveContainer, mounts: Sequence[AnonymousMount] | None) -> bool:
    """Choose only the containers that have data, or are known to have an anonymous volume.

    This is for everyday commands, which should not wait for a job because of a service without any known volume.
    """
    return container.has_data or mounts is not None


def _is_among(container: LiveContainer, services: Collection[str] | None, node_id: str) -> bool:
    """Whether it belongs to one of these services, and runs on this node. None and "" stand for any."""
    return (services is None or container.service.name in services) and node_id in ("", container.node.id)


class RealMounts:
    """Looks at the anonymous volumes and layers of containers, and remembers the results while the containers run.

    `engine_of` returns a node's own engine, if that is known. `listeners` are called when a look finds files, and when
    a container joins `hurried`, which has the IDs of those that `MountWatch` should look at now.
    """

    def __init__(
        self,
        facts: NodeFacts,
        pins: Pins,
        catalog: SpecCatalog,
        engine_of: Callable[[str, Node], Awaitable[Engine | None]],
    ) -> None:
        self.facts = facts
        self._pins = pins
        self._catalog = catalog
        self._engine_of = engine_of
        self._known: dict[str, ContainerFiles] = {}
        """The files that earlier looks have found, by container ID."""
        self._searched_s: dict[str, float] = {}
        """By container ID, the monotonic time at which the last job that has read it began."""
        self._running: dict[str, set[str]] = {}
        """By cluster, the IDs of the containers at the last look. Others are forgotten."""
        self._listed: dict[str, LiveContainer] = {}
        """The containers as they were last listed, by ID. They stand in if a listing fails."""
        self._job_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self.hurried: set[str] = set()
        self.listeners: list[Callable[[], None]] = []

    async def look(
        self,
        cluster: str,
        services: Collection[str] | None = None,
        node_id: str = "",
        wanted: Wanted = every_container,
        searched: Searched | None = None,
    ) -> MountReport:
        """Look at the containers of these services, or of all. Raises the errors of the Swarm's managers.

        By default, the layers that are `searched` are those that are `at_risk`.
        """
        containers = await self._list(cluster, services, node_id)
        return await self._read(cluster, containers, wanted, searched or self.at_risk)

    async def for_request(
        self,
        cluster: str,
        services: Collection[str] | None = None,
        node_id: str = "",
        wanted: Wanted = every_container,
        searched: Searched | None = None,
    ) -> MountReport:
        """Like `look`, within REQUEST_S. After a failure, the report has a warning and the results of earlier looks."""
        searched = searched or self.at_risk
        containers: Sequence[LiveContainer] | None = None
        try:
            async with asyncio.timeout(LIST_S):
                containers = await self._list(cluster, services, node_id)
            async with asyncio.timeout(REQUEST_S):
                return await self._read(cluster, containers, wanted, searched)
        except StaleTermError:
            raise
        except (SkepError, TimeoutError) as error:
            why = NoReport(Obstacle.OTHER, str(error) or "there was no response in time")
        if containers is None:
            specs = (spec for spec in await self._pins.workloads(cluster) if services is None or spec.name in services)
            guarded = (spec for spec in specs if unsaved_of(spec) == "block" or any(map(is_kept, spec.mounts)))
            earlier = (self._listed.get(id) for id in sorted(self._running.get(cluster, ())))
            known = self.recall([one for one in earlier if one and _is_among(one, services, node_id)])
            return replace(known, unlisted={spec.name: why for spec in guarded})
        unseen = {container.id: why for container in self.doubtful(containers, wanted, searched)}
        return mount_report(containers, self._known, unseen)

    @property
    def has_found_files(self) -> bool:
        known = self._known.values()
        return any(files.databases or any(mount.is_written for mount in files.mounts) for files in known)

    def recall(self, containers: Sequence[LiveContainer]) -> MountReport:
        """The results of earlier looks."""
        return mount_report(containers, self._known, {})

    def has_database(self, container: LiveContainer) -> bool:
        """Whether an earlier look has found a database outside its volumes. A user may have rescued that since."""
        return bool(self.recall([container]).databases)

    def at_risk(self, container: LiveContainer) -> bool:
        """Whether a command must know the present state of the container's layer."""
        return container.unsaved == "block" or self.has_database(container)

    def was_searched(self, container: LiveContainer) -> bool:
        return container.id in self._searched_s

    def is_stale(self, container: LiveContainer) -> bool:
        """Whether no job has read the container within FRESH_S."""
        return self.facts.clock.monotonic_s() - self._searched_s.get(container.id, -math.inf) > FRESH_S

    def hurry(self, containers: Iterable[LiveContainer]) -> None:
        """Have the stale ones of these containers searched in the background."""
        if ids := {container.id for container in containers if self.is_stale(container)}:
            self.hurried |= ids
            self._notify()

    def _notify(self) -> None:
        for listener in self.listeners:
            listener()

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
        sites = {stack.key.name: self._catalog.site_of(stack) for stack in await self._catalog.list(Kind.STACK)}
        containers = live_containers(swarm, await self._pins.workloads(cluster), sites)
        if services:
            running = {task.container_id for task in tasks}
            for id in self._running.get(cluster, set()) - running:
                self._known.pop(id, None)
                self._searched_s.pop(id, None)
                self._listed.pop(id, None)
                self.hurried.discard(id)
            self._running[cluster] = running
        self._listed |= {container.id: container for container in containers}
        return [container for container in containers if _is_among(container, names, node_id)]

    async def _read(
        self, cluster: str, containers: Sequence[LiveContainer], wanted: Wanted, searched: Searched
    ) -> MountReport:
        """Ask the engines about new containers, and run a job for those that are still in doubt."""
        nodes = {container.node.id: container.node for container in containers if container.id not in self._known}
        await asyncio.gather(*(self._ask_engine(cluster, node) for node in nodes.values()))
        if not self.doubtful(containers, wanted, searched):
            return self.recall(containers)
        before = self.recall(containers).files
        async with self._job_locks[cluster]:  # the job of another look may make this one needless
            doubtful = self.doubtful(containers, wanted, searched)
            unseen = await self._run_job(cluster, doubtful) if doubtful else {}
        report = mount_report(containers, self._known, unseen)
        if report.files or before:
            self._notify()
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
                    mounts = tuple(AnonymousMount(use.name, use.target) for use in uses)
                    self._known.setdefault(container.id, ContainerFiles(mounts))

    def doubtful(self, containers: Sequence[LiveContainer], wanted: Wanted, searched: Searched) -> list[LiveContainer]:
        """The containers that need a job: for their layer, or because their mounts are unknown or could hold files."""
        found = []
        for container in containers:
            known = self._known.get(container.id)
            mounts = None if known is None else container.at_stake(known.mounts)
            if searched(container) or ((mounts is None or mounts) and wanted(container, mounts)):
                found.append(container)
        return found

    async def _run_job(self, cluster: str, containers: Sequence[LiveContainer]) -> dict[str, NoReport]:
        """Read and note these containers' files with a job. Returns why containers were not read, by their ID."""
        nodes = {container.id: container.node.id for container in containers}
        began_s = self.facts.clock.monotonic_s()
        found = await self.facts.read(cluster, {*nodes.values()}, "mounts", partial(mounts_job, nodes), container_files)
        unseen = {}
        for container in containers:
            id = container.id
            result = found.get(container.node.id, {})
            if isinstance(result, NoReport):
                unseen[id] = result
            elif id not in result:
                unseen[id] = NoReport(Obstacle.ABSENT, f"the job has not found the mounts of container {id[:12]}")
            elif result[id].is_layer_read:
                self._known[id] = result[id]
                self._searched_s[id] = began_s
                self.hurried.discard(id)  # a deploy that came during this job needs no second one
            else:
                self._known[id] = result[id].with_layer_of(self._known.get(id, ContainerFiles()))
                if every_layer(container):
                    unseen[id] = NoReport(Obstacle.OTHER, f"the job has not found the layer of container {id[:12]}")
        return unseen
