"""Takes each fill to its end: tries its copy, stops its services, and copies their files into the volume.

A workload's reconcile starts a fill once it is about to mount the volume, and holds the workload until the files are
there. So the copy comes after the backup of a release, and before its migration.

Swarm cannot start a stopped container again, so all that can fail is tried while the services run. The trial writes
only to scratch volumes: its files are torn, and may be deleted before the stop.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.controller.state.events import EventLog
from skep.controller.state.specs import SpecCatalog
from skep.controller.state.unsaved import UnsavedRecords
from skep.controller.unsaved.copies import Copy, FillCopies
from skep.controller.unsaved.keeper import Keeper
from skep.controller.workloads.swarm.held_requests import RequestHolds
from skep.controller.workloads.swarm.stops import unended
from skep.model.docker.engine import Service
from skep.model.errors import ConflictError, NotReadyError, SkepError, StaleTermError, UnavailableError
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.swarm.service_drain import is_settled
from skep.model.swarm.service_stop import is_stopped
from skep.model.unsaved import Fill, FillState, LeftOut, UnsavedRecord
from skep.model.volumes.volumes import local_volumes, volumes_on, with_pins
from skep.planner.explain.object_problems import listing
from skep.planner.unsaved import fills
from skep.planner.unsaved.fills import Source
from skep.planner.unsaved.keeping import is_copying
from skep.ports import Engine
from skep.service_updates import send_update
from skep.store.documents import SpecDocument, spec_of

STOP_POLL_S = 0.2
MOUNT_POLL_S = 3.0
TURN_POLL_S = 1.0

RETRY_S = 15.0
"""The shortest pause after a failure. Longer ones last as long as the fill has been failing."""

STOPPED_RETRY_MAX_S = 120.0
RUNNING_RETRY_MAX_S = 900.0
"""The longest pauses, for a fill that has stopped its services and for one that has not."""


@dataclass(slots=True)
class _Work:
    """The task of one fill.

    is_asked: a workload waits for the fill, or it has begun. Otherwise the task only removes trial copies.
    deploys: by workload, the generation of the deploy that waits for it.
    round: grows with each new one, which must not fail for an error from before it.
    has_tried: it has begun a trial in this round.
    may_have_trials: a failure or an earlier leader may have left trial copies.
    failed_s, retry_s: the monotonic times of its first failure in a row, and of its next try.
    """

    cluster: str
    volume: str
    is_asked: bool = False
    deploys: dict[Key, int] = field(default_factory=dict)
    round: int = 0
    has_tried: bool = False
    may_have_trials: bool = False
    failed_s: float | None = None
    retry_s: float = 0.0

    def back_off(self, now_s: float, pause_max_s: float) -> float:
        """Note a failure, and return the pause after it."""
        self.failed_s = now_s if self.failed_s is None else self.failed_s
        pause_s = min(max(RETRY_S, now_s - self.failed_s), pause_max_s)
        self.retry_s = now_s + pause_s
        return pause_s


_Step = Callable[[str, Fill, Sequence[WorkloadSpec]], Awaitable[float | None]]
"""Takes the cluster, the fill and the cluster's workloads. Returns the pause before the next step, or None."""

_Name = tuple[str, str]
"""The cluster and the volume of a fill."""


class _OutdatedError(Exception):
    """A request has changed the fill during a step."""


class Fills:
    """Runs one leader task for each fill that has begun, or that a workload waits for."""

    def __init__(
        self,
        records: UnsavedRecords,
        copies: FillCopies,
        keeper: Keeper,
        catalog: SpecCatalog,
        request_holds: RequestHolds,
        event_log: EventLog,
        wake: Callable[[Key], None],
        supervisor: Supervisor,
    ) -> None:
        self._records = records
        self._copies = copies
        self._sources = copies.sources
        self._keeper = keeper
        self._jobs = copies.facts.jobs
        self._clock = copies.facts.clock
        self._catalog = catalog
        self._request_holds = request_holds
        self._event_log = event_log
        self._wake = wake
        self._tasks = KeyedTasks(supervisor, "fills", self._step)
        self._trying: set[str] = set()
        """The clusters on which a trial runs."""
        self._tried: set[_Name] = set()
        """The fills whose room a trial has checked, and which have not begun to copy since."""

    async def distrust(self) -> None:
        """Let the unfinished fills of a restored store begin anew. Their volumes may be in use by now."""

        def anew(record: UnsavedRecord) -> UnsavedRecord:
            due = (
                Fill(fill.volume, fill.mounts, fill.labels, fill.chosen) for fill in record.fills if not fill.has_files
            )
            return replace(record, fills=(*(fill for fill in record.fills if fill.has_files), *due))

        for cluster in [*self._records.documents.known]:
            await self._records.change(cluster, anew)

    async def start(self, cluster: str, volume: str, waiting: SpecDocument) -> None:
        """Go on with a fill for a workload that waits. A new deploy of that, such as a retry, ends the fill's error."""
        work = self._work(cluster, volume)
        work.is_asked = True
        generation = waiting.owner.generation if waiting.owner else waiting.generation
        if work.deploys.get(waiting.key) == generation:
            return
        work.round += 1
        work.has_tried = False
        if any(fill.volume == volume and fill.error for fill in self._records.fills(cluster)):
            await self._note_error(cluster, volume, "")
            self._wake(waiting.key)
        work.deploys[waiting.key] = generation

    def take_over(self, cluster: str) -> None:
        """Go on with the cluster's fills at the start of a term."""
        for fill in self._records.fills(cluster):
            if fill.state is FillState.DUE:
                self._work(cluster, fill.volume).may_have_trials = True
        self.resume(cluster)

    def _work(self, cluster: str, volume: str) -> _Work:
        """The work of the fill's task. A new task takes its first step once the caller yields."""
        key = f"{cluster}/{volume}"
        work = self._tasks.get(key) or _Work(cluster, volume)
        self._tasks.start(key, work)
        return work

    def resume(self, cluster: str) -> None:
        """Start or wake the tasks of the cluster's fills that have begun."""
        for fill in self._records.fills(cluster):
            if fill.is_open or fill.is_cancelled:
                self._work(cluster, fill.volume).is_asked = True
            if not fill.error:
                self._tasks.wake(f"{cluster}/{fill.volume}")

    async def _step(self, work: _Work) -> float | None:
        """Go on with the fill. Before the task ends, remove the trial copies that may be left."""
        pause_s = await self._advance(work) if work.is_asked else None
        if pause_s is not None or not work.may_have_trials:
            return pause_s
        work.is_asked = False
        try:
            await self._copies.remove_trials(work.cluster, work.volume)
        except (UnavailableError, NotReadyError):
            return RETRY_S
        work.may_have_trials = False
        return 0.0 if work.is_asked else None

    async def _advance(self, work: _Work) -> float | None:
        """Take the fill's next step. An error is stored, and shown by the workloads that wait.

        The pause after an error ends as soon as that is cleared.
        """
        cluster = work.cluster
        fill = (await self._records.of(cluster)).fill_of(work.volume)
        if fill is None or fill.state is FillState.MOUNTED:
            return None
        if not fill.error:
            work.failed_s = None
        elif (left_s := work.retry_s - self._clock.monotonic_s()) > 0:
            return left_s
        specs = await self._copies.pins.workloads(cluster)
        steps: dict[FillState, _Step] = {
            FillState.DUE: partial(self._begin, work),
            FillState.STOPPING: self._stop,
            FillState.COPYING: self._copy,
            FillState.FILLED: self._await_mounts,
        }
        began_in = work.round
        try:
            return await (self._cancel if fill.is_cancelled else steps[fill.state])(cluster, fill, specs)
        except _OutdatedError:
            return STOP_POLL_S
        except StaleTermError:
            raise
        except SkepError as error:
            if work.round != began_in:
                return 0.0
            await self._note_error(cluster, fill.volume, str(error))
            stopped = fill.services & fills.stopped_services(self._records.fills(cluster))
            pause_max_s = STOPPED_RETRY_MAX_S if stopped else RUNNING_RETRY_MAX_S
            return work.back_off(self._clock.monotonic_s(), pause_max_s)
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
        """Replace a fill, and make another change in the same write. A new state has no error.

        Raises _OutdatedError.
        """

        def changed(record: UnsavedRecord) -> UnsavedRecord:
            stored = record.fill_of(before.volume)
            if stored is None or replace(stored, error="") != replace(before, error=""):
                raise _OutdatedError
            error = stored.error if after and after.state is stored.state else ""
            return also(record.with_fill(before.volume, after and replace(after, error=error)))

        await self._records.change(cluster, changed)

    async def _note_error(self, cluster: str, volume: str, error: str) -> None:
        def changed(record: UnsavedRecord) -> UnsavedRecord:
            stored = record.fill_of(volume)
            if stored is None or stored.has_files:
                return record
            return record.with_fill(volume, replace(stored, error=error))

        await self._records.change(cluster, changed)

    # --- Steps

    async def _begin(self, work: _Work, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> float | None:
        """Wait for the fill's turn. A trial shows nothing about the room while another copy is still to take some."""
        if not await self._is_awaited(fill, specs):
            return None
        stored = self._records.fills(cluster)
        is_stopped_anyway = fill.services <= fills.stopped_services(stored)
        is_busy = any(is_copying(other) and not other.error for other in stored)
        if cluster in self._trying or (is_busy and not is_stopped_anyway):
            return TURN_POLL_S
        self._trying.add(cluster)
        try:
            return await self._check(work, fill, specs, needs_trial=not is_stopped_anyway)
        finally:
            self._trying.remove(cluster)

    async def _check(
        self, work: _Work, fill: Fill, specs: Sequence[WorkloadSpec], *, needs_trial: bool
    ) -> float | None:
        """Check and try all that can fail while the services still run, and then decide to stop them."""
        cluster = work.cluster
        sources = await self._due_sources(cluster, fill)
        if not sources:
            await self._store(cluster, fill, None)
            return 0.0
        await self._sources.require_history(cluster)
        copy = await self._copies.plan(cluster, fill, sources, specs)
        if needs_trial:
            await self._try_out(work, fill, [copy, *await self._fellow_copies(cluster, fill, specs)])
            sources = await self._due_sources(cluster, fill)
        if not (sources and await self._is_awaited(fill, specs)):  # either may have changed during the checks
            return 0.0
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
        """Copy the files of the ended containers. An earlier copy is discarded only while these can be read."""
        has_room = (cluster, fill.volume) in self._tried
        self._tried.discard((cluster, fill.volume))
        sources = await self._survey(cluster, fill, partial(self._keep, cluster, fill, specs=specs))
        if not sources:
            raise NotReadyError("no container has files for it any more")
        if running := [source.id for source in sources if source.is_running]:
            raise NotReadyError(f"container {listing(running)} still runs")
        copy = await self._copies.plan(cluster, fill, sources, specs)
        if fill.node_ids:
            await self._copies.discard(cluster, fill)
            fill = await self._store_nodes(cluster, fill, ())
        if not has_room:
            await self._copies.require_room(cluster, [copy])
        fill, files = await self._write(cluster, fill, copy)
        await self._copies.flush(cluster, copy)
        await self._add_mounts(cluster, fill)
        left_out = fills.left_out_paths(fill, sources, files)

        def with_sources_given_up(record: UnsavedRecord) -> UnsavedRecord:
            finds = (fills.after_fill(find, fill, sources, left_out) for find in record.finds)
            return replace(record, finds=tuple(finds))

        await self._store(cluster, fill, replace(fill, state=FillState.FILLED), with_sources_given_up)
        self._report(fill, "Filled", fills.filled_text(fill, sources, left_out))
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
        await self._copies.discard(cluster, fill)
        await self._store(cluster, fill, None)
        return 0.0

    # --- Their parts

    async def _is_awaited(self, fill: Fill, specs: Sequence[WorkloadSpec]) -> bool:
        """Whether a workload has the mount. A failed deploy takes that back, although the stack's file still has it."""
        documents = [await self._catalog.get(spec.key) for spec in specs if fills.is_mounted(fill, spec)]
        stored = (spec_of(document.spec) for document in documents if document and not document.fault)
        return any(isinstance(spec, WorkloadSpec) and fills.is_mounted(fill, spec) for spec in stored)

    async def _due_sources(self, cluster: str, fill: Fill) -> Sequence[Source]:
        """The sources of a due fill. Empty if nothing is left to fill. Raises NotReadyError if its volume has files."""
        async with self._jobs.manager(cluster) as manager:
            is_done = any(fill.volume in local_volumes(live.spec) for live in await _services(manager, fill))
        sources = () if is_done else await self._survey(cluster, fill)
        if sources and (node := await self._sources.used_on(cluster, fill.volume)):
            raise NotReadyError(f"it has files on node {node.name} by now")
        return sources

    async def _try_out(self, work: _Work, fill: Fill, copies: Sequence[Copy]) -> None:
        """Make the trial copies. The error of an earlier check is over, and must not fail the deploy meanwhile."""
        if not work.has_tried:
            await self._note_error(work.cluster, fill.volume, "")
            for service in fill.services:
                self._wake(Key(Kind.WORKLOAD, service))
            self._report(fill, "Filling", f"runs on while skep tries the copy into volume {fill.volume}")
        work.has_tried = True
        work.may_have_trials = True
        await self._copies.try_out(work.cluster, copies)
        work.may_have_trials = False
        self._tried |= {(work.cluster, copy.volume) for copy in copies}

    async def _fellow_copies(self, cluster: str, fill: Fill, specs: Sequence[WorkloadSpec]) -> list[Copy]:
        """The copies into the other new volumes of the fill's services."""
        copies = []
        for other in fills.fellows(fill, self._records.fills(cluster), specs):
            try:
                if sources := await self._due_sources(cluster, other):
                    copies.append(await self._copies.plan(cluster, other, sources, specs))
            except NotReadyError as error:
                raise NotReadyError(f"it waits for volume {other.volume}, which cannot be filled: {error}") from error
        return copies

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
            if not source.is_running:
                find = fills.as_find(source, fill, stacks.get(source.mount.service, ""))
                await self._keeper.keep(cluster, await self._sources.engine(cluster, source.node), find)

    async def _write(self, cluster: str, fill: Fill, copy: Copy) -> tuple[Fill, Sequence[LeftOut]]:
        """Copy to each node, and discard a copy that fails. Returns the stored fill, and the files left out."""
        left_out: Sequence[LeftOut] = ()
        for node, engine in copy.targets:
            files = engine.container_files
            if not await files.is_empty(fill.volume):
                raise NotReadyError(f"it has files on node {node.name} by now")
            complete = fill.node_ids
            fill = await self._store_nodes(cluster, fill, (*complete, node.id))
            try:
                left_out = await files.fill(fill.volume, dict(fill.labels), copy.parts)
            except StaleTermError:
                raise
            except SkepError:
                with suppress(UnavailableError):  # the next try discards it
                    await files.discard(fill.volume)
                    await self._store_nodes(cluster, fill, complete)
                raise
        return fill, left_out

    async def _store_nodes(self, cluster: str, fill: Fill, node_ids: tuple[str, ...]) -> Fill:
        after = replace(fill, node_ids=node_ids)
        await self._store(cluster, fill, after)
        return after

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
