"""Creates, observes, stops and removes jobs on Swarms and plain Engines. Every step can be repeated."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Protocol

from skep.controller.clusters.registry import ClusterRegistry
from skep.controller.clusters.static import StaticClusters
from skep.controller.workloads.containers.launch import connect_networks, with_data_files
from skep.model import placeholders
from skep.model.docker.engine import Container, Service, Task
from skep.model.errors import ConflictError, NotFoundError, RejectedError, UnavailableError
from skep.model.logs.logs import LogLine, LogOptions
from skep.model.restic.restic import Cause, JobFailure
from skep.model.runs.runs import RUN_LABEL, Job, JobPart, StoredRun
from skep.planner.render import container_spec
from skep.planner.render.service_spec import CONTROLLER_LABEL
from skep.planner.runs.copies import is_sealed, restarted, sealed
from skep.planner.runs.progress import container_part, false_starts, task_parts
from skep.ports import Engine, StreamsLogs, can
from skep.service_updates import send_update

OUTPUT_S = 20.0
"""Timeout of reading a job's output. A manager waits forever for the log of a node that has just failed."""


class JobDriver(Protocol):
    """Controls one job, wherever it runs. RejectedError means that it cannot start."""

    async def prepare(self, job: Job) -> None:
        """Do the slow work that may be interrupted at any time."""

    async def create(self, job: Job) -> None:
        """Create and start what is missing. No container starts twice."""

    async def observe(self) -> Sequence[JobPart] | None:
        """Return the state of each container, or None if the job does not exist or is incomplete.

        Repeats a start that has failed by chance.
        """

    async def stop(self) -> Sequence[JobPart]:
        """Make sure that its containers stop and never start again. Their output stays. Returns what is left."""

    async def end(self) -> bool:
        """Stop it. Returns whether it is certain that no container runs or can still start."""

    async def output(self, part: JobPart, tail: int | None) -> Sequence[LogLine]:
        """The last lines of a container, or all of them. Raises the errors of `StreamsLogs.logs`."""

    async def remove(self) -> None: ...


@dataclass(frozen=True, slots=True)
class Jobs:
    """Provides the driver for a run, or for a job of skep's own."""

    clusters: ClusterRegistry
    static: StaticClusters
    controller: str

    async def of(self, stored: StoredRun) -> JobDriver:
        """Return the driver of a run's job. A run without a place, or whose cluster no longer exists, has no job."""
        run = stored.run
        static = self.static
        owner = self.labels(run.name)
        if stored.on_swarm and run.cluster in await self.clusters.names():
            return _SwarmJob(self, run.cluster, run.name, owner)
        known = {engine.source for engine in static.known(run.cluster).engines} if static.has(run.cluster) else set()
        names = [run.name] if len(stored.engines) == 1 else [f"{run.name}.{n + 1}" for n in range(len(stored.engines))]
        places = {name: source for name, source in zip(names, stored.engines, strict=True) if source in known}
        return _EngineJob(static, run.cluster, run.workload, places, owner)

    def named(self, cluster: str, name: str, engine: str = "") -> JobDriver:
        """Return the driver of a job of one container, on a Swarm or on the plain Engine with the source `engine`."""
        if engine:
            return _EngineJob(self.static, cluster, name, {name: engine}, self.labels(name))
        return _SwarmJob(self, cluster, name, self.labels(name))

    def labels(self, name: str) -> Mapping[str, str]:
        """The labels by which a driver knows its job."""
        return {RUN_LABEL: name, CONTROLLER_LABEL: self.controller}

    async def closed_node(self, cluster: str, id: str) -> JobFailure | None:
        """Return why the node takes no task, or None. A node is `unknown` for a moment after an election."""
        async with self.manager(cluster) as manager:
            node = next(iter(await manager.nodes({"id": [id]})), None)
        if node is None:
            return JobFailure(Cause.NODE_DOWN, f"node {id} has left the Swarm")
        if node.state == "down":
            return JobFailure(Cause.NODE_DOWN, f"node {node.name} is down")
        if node.availability != "active":
            return JobFailure(
                Cause.NOT_STARTED, f"node {node.name} takes no jobs: its availability is {node.availability}"
            )
        return None

    @asynccontextmanager
    async def manager(self, cluster: str) -> AsyncIterator[Engine]:
        """A manager of the Swarm. After a failed call, the next one is chosen anew."""
        try:
            yield await self.clusters.manager(cluster)
        except UnavailableError:
            self.clusters.doubt(cluster)
            raise


@dataclass(frozen=True, slots=True)
class _SwarmJob:
    """Implements JobDriver with one Swarm service. `owner` are the labels that identify it.

    A stop *seals* the service: an update after which Swarm starts no more containers for it.
    """

    jobs: Jobs
    cluster: str
    name: str
    owner: Mapping[str, str]

    def _manager(self) -> AbstractAsyncContextManager[Engine]:
        return self.jobs.manager(self.cluster)

    async def _find(self, manager: Engine) -> Service | None:
        listed = await manager.services({"name": [self.name]})
        return next((one for one in listed if self.owner.items() <= one.labels.items()), None)

    async def _tasks(self, manager: Engine, service: Service, *, may_restart: bool = False) -> Sequence[Task]:
        """The tasks that count. With `may_restart`, a false start of the current spec is followed by another task."""
        tasks = await manager.tasks({"service": [service.id]})
        void = false_starts(service, tasks)
        if may_restart and len(void) == len(tasks) and any(task.template == service.template for task in void):
            with suppress(ConflictError, NotFoundError):
                await send_update(manager, service, restarted(service.spec), may_rerun=True, tasks=())
        return [task for task in tasks if task not in void]

    async def _parts(self, manager: Engine, tasks: Sequence[Task]) -> Sequence[JobPart]:
        nodes = sorted({task.node_id for task in tasks if task.node_id})
        return task_parts(tasks, await manager.nodes({"id": nodes}) if nodes else ())

    async def prepare(self, job: Job) -> None:
        """Do nothing: the nodes pull the image."""

    async def create(self, job: Job) -> None:
        async with self._manager() as manager:
            try:
                await manager.create_service(job.body, job.login)
            except ConflictError:
                if await self._find(manager) is None:
                    raise RejectedError(f"cluster {self.cluster} has another service {self.name}") from None

    async def observe(self) -> Sequence[JobPart] | None:
        async with self._manager() as manager:
            if (service := await self._find(manager)) is None:
                return None
            return await self._parts(manager, await self._tasks(manager, service, may_restart=True))

    async def stop(self) -> Sequence[JobPart]:
        async with self._manager() as manager:
            if (service := await self._find(manager)) is None:
                return ()
            if not is_sealed(service.spec):
                await send_update(manager, service, sealed(service.spec), may_rerun=True, tasks=())
            return await self._parts(manager, await self._tasks(manager, service))

    async def end(self) -> bool:
        """Stop the job, and return whether it has certainly ended.

        Until a service has its first task, Swarm may still make one from the spec before the seal.
        """
        if parts := await self.stop():
            return all(part.end and not part.may_run for part in parts)
        async with self._manager() as manager:
            service = await self._find(manager)
            tasks = await self._tasks(manager, service) if service else ()
            return service is None or (bool(tasks) and not any(task.run for task in tasks))

    async def output(self, part: JobPart, tail: int | None) -> Sequence[LogLine]:
        manager = await self.jobs.clusters.manager(self.cluster)
        return await _output(manager, part, tail)

    async def remove(self) -> None:
        async with self._manager() as manager:
            if service := await self._find(manager):
                await manager.remove_service(service.id)


@dataclass(frozen=True, slots=True)
class _EngineJob:
    """Implements JobDriver with containers on plain Engines. `places` has the engine of each container, by name."""

    static: StaticClusters
    cluster: str
    workload: str
    places: Mapping[str, str]
    owner: Mapping[str, str]

    def _engine(self, name: str) -> Engine:
        return self.static.engine(self.cluster, self.places[name])

    async def _find(self, name: str) -> Container | None:
        found = await self._engine(name).container(name)
        return found if found and self.owner.items() <= found.labels.items() else None

    async def _part(self, name: str, container: Container) -> JobPart:
        source = self.places[name]
        has_succeeded = container.state == "exited" and not container.exit_code
        hostname = next((one.hostname for one in self.static.known(self.cluster).engines if one.source == source), "")
        # Exit code 0 may also be due to the engine's shutdown, which only its start time shows.
        started_s = await self._engine(name).started_s() if has_succeeded else 0.0
        return container_part(container, source, hostname or source, started_s)

    async def prepare(self, job: Job) -> None:
        for engine in map(self._engine, self.places):
            if await _held_image(engine, str(job.body["Image"])) is None:
                await engine.fetch_image(str(job.body["Image"]))

    async def create(self, job: Job) -> None:
        for number, name in enumerate(self.places, 1):
            try:
                if container := await self._unstarted(name, number, job):
                    await self._start(name, container, job)
            except NotFoundError as error:
                raise RejectedError(str(error)) from error

    async def _unstarted(self, name: str, number: int, job: Job) -> str:
        """Create the container. Returns its ID, or "" if an earlier attempt has started it."""
        engine = self._engine(name)
        values = {placeholders.WORKLOAD: self.workload, placeholders.NUMBER: str(number)}
        if container_spec.asks_for_node(job.body):
            info = await engine.info()
            values |= {placeholders.NODE_NAME: info.name, placeholders.NODE_ID: info.id}
        body = await with_data_files(engine, container_spec.placed(job.body, values))
        body, _ = container_spec.split_networks(body)
        image = await _held_image(engine, str(body["Image"])) if "@" in str(body["Image"]) else None
        try:
            return await engine.create_container(name, {**body, "Image": image or body["Image"]})
        except ConflictError:
            if (found := await self._find(name)) is None:
                raise RejectedError(f"engine {self.places[name]} has another container {name}") from None
            return found.id if found.state == "created" else ""

    async def _start(self, name: str, container: str, job: Job) -> None:
        """Start a container. Engines report many rejections as 500, so inspect it after that error (W26)."""
        engine = self._engine(name)
        await connect_networks(engine, container, job.body)
        try:
            await engine.start_container(container)
        except UnavailableError as error:
            found = await engine.container(container)
            if found is None or found.state == "created":
                raise RejectedError(str(error)) from error

    async def observe(self) -> Sequence[JobPart] | None:
        found = {name: await self._find(name) for name in self.places}
        parts = [await self._part(name, one) for name, one in found.items() if one and one.state != "created"]
        return parts if parts and len(parts) == len(found) else None

    async def stop(self) -> Sequence[JobPart]:
        """Stop the running containers, and remove those that never started.

        A container that never started has no output, and a late request could still start it.
        """
        for name in self.places:
            found = await self._find(name)
            if found and found.state == "created":
                await self._engine(name).remove_container(found.id)
            elif found and found.state not in ("exited", "dead"):
                await self._engine(name).stop_container(found.id, None)
        return ()

    async def end(self) -> bool:
        await self.stop()
        return True

    async def output(self, part: JobPart, tail: int | None) -> Sequence[LogLine]:
        return await _output(self.static.engine(self.cluster, part.engine), part, tail)

    async def remove(self) -> None:
        for name in self.places:
            if found := await self._find(name):
                await self._engine(name).remove_container(found.id)


async def _output(engine: Engine, part: JobPart, tail: int | None) -> Sequence[LogLine]:
    writer = part.task or part.container
    if writer is None or not can(engine, StreamsLogs):
        raise RejectedError(f"node {part.node_name} does not provide logs")
    try:
        log = engine.logs(writer.id, LogOptions(tail), task=part.task is not None)
        async with asyncio.timeout(OUTPUT_S), aclosing(log):
            return [line async for lines in log for line in lines]
    except TimeoutError as error:
        raise UnavailableError(f"node {part.node_name} did not respond in time") from error


async def _held_image(engine: Engine, image: str) -> str | None:
    """The reference under which the engine has the image. After a rebuild, containerd knows only its digest."""
    for reference in filter(None, (image, image.partition("@")[2])):
        with suppress(NotFoundError):
            if await engine.image(reference) is not None:
                return reference
    return None
