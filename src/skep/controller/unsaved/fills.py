"""Takes each fill to its end: stops its services, copies their files into the volume, and flushes these.

A workload's reconcile starts a fill once it is about to mount the volume, and holds the workload until the files are
there. So the copy comes after the backup of a release, and before its migration.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.controller.node_facts.facts import NodeFacts
from skep.controller.state.events import EventLog
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.unsaved import UnsavedRecords
from skep.controller.unsaved.keeper import Keeper
from skep.controller.unsaved.sources import FillSources
from skep.controller.volume_pins import Pins
from skep.controller.workloads.swarm.held_requests import RequestHolds
from skep.controller.workloads.swarm.stops import unended
from skep.model.docker.engine import Node, Service
from skep.model.errors import ConflictError, NotReadyError, SkepError, StaleTermError
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.swarm.service_drain import is_settled
from skep.model.swarm.service_stop import is_stopped
from skep.model.unsaved import Fill, FillPart, FillState, UnsavedRecord
from skep.model.volumes.volumes import local_volumes, volumes_on, with_pins
from skep.planner.doctor import output, requests
from skep.planner.explain.object_problems import listing
from skep.planner.unsaved import fills
from skep.planner.unsaved.engine_search import mounts_below
from skep.planner.unsaved.fills import Source
from skep.ports import Engine
from skep.service_updates import send_update
from skep.store.documents import spec_of

STOP_POLL_S = 0.2
MOUNT_POLL_S = 3.0
RETRY_S = 15.0

WRITE_BACK_S = 35.0
"""The time after which Linux has written files to the disk by itself. A fill waits that long if its job cannot run."""


@dataclass(frozen=True, slots=True)
class _Work:
    cluster: str
    volume: str


class _OutdatedError(Exception):
    """A request has changed the fill during a step."""


class Fills:
    """Runs one leader task for each fill that has begun, or that a workload waits for."""

    def __init__(
        self,
        records: UnsavedRecords,
        sources: FillSources,
        keeper: Keeper,
        facts: NodeFacts,
        pins: Pins,
        catalog: SpecCatalog,
        request_holds: RequestHolds,
        event_log: EventLog,
        wake: Callable[[Key], None],
        supervisor: Supervisor,
    ) -> None:
        self._records = records
        self._sources = sources
        self._keeper = keeper
        self._facts = facts
        self._jobs = facts.jobs
        self._clock = facts.clock
        self._pins = pins
        self._catalog = catalog
        self._request_holds = request_holds
        self._event_log = event_log
        self._wake = wake
        self._tasks = KeyedTasks(supervisor, "fills", self._step)

    async def distrust(self) -> None:
        """Let the unfinished fills of a restored store begin anew. Their volumes may be in use by now."""

        def anew(record: UnsavedRecord) -> UnsavedRecord:
            due = (
                Fill(fill.volume, fill.mounts, fill.labels, fill.chosen) for fill in record.fills if not fill.has_files
            )
            return replace(record, fills=(*(fill for fill in record.fills if fill.has_files), *due))

        for cluster in [*self._records.documents.known]:
            await self._records.change(cluster, anew)

    def start(self, cluster: str, volume: str) -> None:
        self._tasks.start(f"{cluster}/{volume}", _Work(cluster, volume))

    def resume(self, cluster: str) -> None:
        """Start or wake the tasks of the cluster's fills that have begun."""
        for fill in self._records.fills(cluster):
            if fill.is_open or fill.is_cancelled:
                self.start(cluster, fill.volume)
            if not fill.error:
                self._tasks.wake(f"{cluster}/{fill.volume}")

    async def _step(self, work: _Work) -> float | None:
        """Take the fill's next step. An error is stored, and shown by the workloads that wait."""
        cluster = work.cluster
        fill = (await self._records.of(cluster)).fill_of(work.volume)
        if fill is None or fill.state is FillState.MOUNTED:
            return None
        specs = await self._pins.workloads(cluster)
        steps = {
            FillState.DUE: self._begin,
            FillState.STOPPING: self._stop,
            FillState.COPYING: self._copy,
            FillState.FILLED: self._await_mounts,
        }
        try:
            return await (self._cancel if fill.is_cancelled else steps[fill.state])(cluster, fill, specs)
        except _OutdatedError:
            return STOP_POLL_S
        except StaleTermError:
            raise
        except SkepError as error:
            await self._note_error(cluster, fill, str(error))
            return RETRY_S
        finally:
            self._wake_users(fill, specs)

    def _wake_users(self, fill: Fill, specs: Sequence[WorkloadSpec]) -> None:
        if fill.state is not FillState.STOPPING and not fill.has_files:
            for spec in specs:
                if spec.name in fill.services or fills.is_mounted(fill, spec):
                    self._wake(spec.key)

    async def _store(
        self,
        cluster: str,
        before: Fill,
        after: Fill | None,
        also: Callable[[UnsavedRecord], UnsavedRecord] = lambda record: record,
    ) -> None:
        """Replace a fill, and make another change in the same write. Raises _OutdatedError."""

        def changed(record: UnsavedRecord) -> UnsavedRecord:
            stored = record.fill_of(before.volume)
            if stored is None or replace(stored, error="") != replace(before, error=""):
                raise _OutdatedError
            return also(record.with_fill(before.volume, after and replace(after, error="")))

        await self._records.change(cluster, changed)

    async def _note_error(self, cluster: str, fill: Fill, error: str) -> None:
        def changed(record: UnsavedRecord) -> UnsavedRecord:
            stored = record.fill_of(fill.volume)
            return (
                record.with_fill(fill.volume, replace(stored, error=error))
                if stored and not stored.has_files
                else record
            )

        await self._records.change(cluster, changed)

    # --- Steps

    async def _begin(self, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> float | None:
        """Check all that can be checked while the services still run."""
        if not await self._is_awaited(fill, specs):
            return None
        async with self._jobs.manager(cluster) as manager:
            is_done = any(fill.volume in local_volumes(live.spec) for live in await _services(manager, fill))
        sources = () if is_done else await self._survey(cluster, fill)
        if not sources:
            await self._store(cluster, fill, None)
            return 0.0
        await self._sources.require_history(cluster)
        if node := await self._sources.used_on(cluster, fill.volume):
            raise NotReadyError(f"it has files on node {node.name} by now")
        await self._targets(cluster, fill, specs)
        if not await self._is_awaited(fill, specs):  # the checks may have outlasted the deploy
            return None
        ids = tuple(sorted({source.container.id for source in sources}))
        begun = replace(fill, state=FillState.STOPPING, source_ids=ids)
        await self._store(cluster, fill, begun)
        await self._keep(cluster, begun, sources, specs)  # the stop adds a task, for which Swarm deletes the oldest
        self._report(fill, "Filling", f"stops while its files are copied into volume {fill.volume}")
        return 0.0

    async def _stop(self, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> float:
        """Bar the services, and wait for their containers to end."""
        options = {spec.name: spec.stack.options for spec in specs if spec.stack}
        is_running = False
        async with self._jobs.manager(cluster) as manager:
            up = {node.id for node in await manager.nodes() if node.state != "down"}
            for live in await _services(manager, fill):
                tasks = await manager.tasks({"service": [live.id]})
                is_running |= not is_stopped(live.spec) or any(task.node_id in up for task in unended(live, tasks))
                if not is_stopped(live.spec):
                    barred = fills.barred(live.spec)
                    if live.name in options:
                        await self._request_holds.before_update(cluster, live, tasks, barred, options[live.name])
                    with suppress(ConflictError):
                        await send_update(manager, live, barred, may_rerun=True, tasks=tasks)
        if is_running:
            return STOP_POLL_S
        await self._store(cluster, fill, replace(fill, state=FillState.COPYING))
        return 0.0

    async def _copy(self, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> float:
        sources = await self._survey(cluster, fill, partial(self._keep, cluster, fill, specs=specs))
        if not sources:
            raise NotReadyError("no container has files for it any more")
        if running := [source.id for source in sources if source.container.state in ("running", "paused")]:
            raise NotReadyError(f"container {listing(running)} still runs")
        targets = await self._targets(cluster, fill, specs)
        for node, engine in targets:
            if node.id not in fill.node_ids and not await engine.container_files.is_empty(fill.volume):
                raise NotReadyError(f"it has files on node {node.name} by now")
        parts = await self._parts(cluster, fill, sources)
        begun = replace(fill, node_ids=tuple(sorted({*fill.node_ids, *(node.id for node, _ in targets)})))
        await self._store(cluster, fill, begun)
        for node, engine in targets:
            await engine.container_files.fill(fill.volume, dict(fill.labels), parts, is_repeat=node.id in fill.node_ids)
        await self._flush(cluster, fill.volume, [node.id for node, _ in targets])
        await self._add_mounts(cluster, fill)

        def with_sources_given_up(record: UnsavedRecord) -> UnsavedRecord:
            return replace(record, finds=tuple(fills.after_fill(find, fill, sources) for find in record.finds))

        await self._store(cluster, begun, replace(begun, state=FillState.FILLED), with_sources_given_up)
        copied = listing([source.id for source in fills.in_order(fill, sources)])
        self._report(fill, "Filled", f"volume {fill.volume} has the files of container {copied}")
        return 0.0

    async def _await_mounts(self, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> float:
        async with self._jobs.manager(cluster) as manager:
            services = await _services(manager, fill)
        wanted = {spec.name for spec in specs if spec.name not in {live.name for live in services}} & fill.services
        if wanted or not all(_has_released(live, fill) for live in services):
            return MOUNT_POLL_S
        await self._store(cluster, fill, replace(fill, state=FillState.MOUNTED))
        return 0.0

    async def _cancel(self, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> float:
        """Remove an unfinished copy, so that nothing starts on it. Its sources stay kept."""
        async with self._jobs.manager(cluster) as manager:
            nodes = [node for node in await manager.nodes() if node.id in fill.node_ids and not fill.has_files]
        for node in nodes:
            await (await self._sources.engine(cluster, node)).container_files.discard(fill.volume)
        await self._store(cluster, fill, None)
        return 0.0

    # --- Their parts

    async def _is_awaited(self, fill: Fill, specs: Sequence[WorkloadSpec]) -> bool:
        """Whether a workload has the mount. A failed deploy takes that back, although the stack's file still has it."""
        documents = [await self._catalog.get(spec.key) for spec in specs if fills.is_mounted(fill, spec)]
        stored = (spec_of(document.spec) for document in documents if document and not document.fault)
        return any(isinstance(spec, WorkloadSpec) and fills.is_mounted(fill, spec) for spec in stored)

    async def _survey(
        self, cluster: str, fill: Fill, keep: Callable[[Sequence[Source]], Awaitable[None]] | None = None
    ) -> Sequence[Source]:
        """The fill's sources, which `keep` gets first. Raises NotReadyError if one is missing, or for a choice."""
        finds = (await self._records.of(cluster)).finds
        survey = await self._sources.survey(cluster, fill, finds)
        if keep:
            await keep(survey.sources)
        present = {source.container.id for source in survey.sources}
        for id in sorted({*fill.source_ids}.difference(present) | survey.unread.keys() - fill.unread_ids):
            why = survey.unread.get(id, "it is gone")
            raise NotReadyError(
                f"cannot read container {id[:12]}: {why}. To go on without it, choose another with `--fill`"
            )
        if fault := fills.choice_fault(fill, survey.sources, self._clock.wall_s()):
            raise NotReadyError(fault)
        return survey.sources

    async def _keep(self, cluster: str, fill: Fill, sources: Sequence[Source], specs: Sequence[WorkloadSpec]) -> None:
        stacks = {spec.name: spec.stack.stack for spec in specs if spec.stack}
        for source in sources:
            if source.container.state not in ("running", "paused"):
                find = fills.as_find(source, fill, stacks.get(source.mount.service, ""))
                await self._keeper.keep(cluster, await self._sources.engine(cluster, source.node), find)

    async def _targets(self, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> list[tuple[Node, Engine]]:
        """The nodes that get the files, with their engines. On a shared file system, one does for all."""
        async with self._jobs.manager(cluster) as manager:
            nodes = fills.target_nodes(fill, specs, await manager.nodes())
        if not nodes:
            raise NotReadyError("no node can run its services")
        nodes = nodes[:1] if cluster in self._pins.shared else nodes
        return [(node, await self._sources.engine(cluster, node)) for node in nodes]

    async def _parts(self, cluster: str, fill: Fill, sources: Sequence[Source]) -> list[tuple[Engine, FillPart]]:
        parts: list[tuple[Engine, FillPart]] = []
        for source in fills.in_order(fill, sources):
            engine = await self._sources.engine(cluster, source.node)
            parts += (
                (engine, part) for part in fills.parts_of(source, mounts_below(source.container, source.mount.target))
            )
        return parts

    async def _flush(self, cluster: str, volume: str, node_ids: Sequence[str]) -> None:
        """Return once the volume's files are on the disks of these nodes. The Engine does not flush what it unpacks."""
        with suppress(TimeoutError):
            async with asyncio.timeout(WRITE_BACK_S):
                job = partial(requests.flush_job, volume=volume)
                results = await self._facts.read(cluster, node_ids, "flush", job, output.flushed)
                if any(results.get(id) is not True for id in node_ids):
                    await self._clock.sleep(WRITE_BACK_S)

    async def _add_mounts(self, cluster: str, fill: Fill) -> None:
        """Give the barred services the volume with its pin, since Swarm's rollback would restore these specs."""
        async with self._jobs.manager(cluster) as manager:
            is_pinned = any(fill.volume in volumes_on(node) for node in await manager.nodes())
            for live in await _services(manager, fill):
                spec = fills.with_volume(live.spec, fill)
                if spec != live.spec and is_stopped(live.spec):
                    await send_update(manager, live, with_pins(spec, [fill.volume] * is_pinned), may_rerun=True)

    def _report(self, fill: Fill, reason: str, message: str) -> None:
        for service in sorted(fill.services):
            self._event_log.report(Key(Kind.WORKLOAD, service), reason, message)


async def _services(manager: Engine, fill: Fill) -> list[Service]:
    return [service for service in await manager.services() if service.name in fill.services]


def _has_released(live: Service, fill: Fill) -> bool:
    """Whether the service runs with the volume, and Swarm will not roll it back."""
    return fill.volume in local_volumes(live.spec) and not is_stopped(live.spec) and is_settled(live)
