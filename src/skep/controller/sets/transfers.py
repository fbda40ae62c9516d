"""Takes the requests for backups, restores and drills of stacks. `driver.py` carries them out."""

import asyncio
from contextlib import suppress
from dataclasses import replace

from skep.controller.repository.events import EventLog
from skep.controller.repository.revisions import attribution
from skep.controller.repository.stack_history import current_deploy
from skep.controller.sets.plans import Planned, StackPlans
from skep.model.backup_sets import BackupSet
from skep.model.durations import time_text
from skep.model.errors import NotFoundError, RefusedError, UnavailableError
from skep.model.restic import Cause, JobFailure
from skep.model.sets import (
    SetView,
    StackBackupsView,
    StackStep,
    StackTransfer,
    StackTransferKind,
    StackTransferPlanView,
    StackTransferRecord,
    StackTransferRequest,
    StoredStackTransfer,
    StoredStackTransfers,
)
from skep.model.spec import Key, Kind
from skep.model.transfers import StoredTransfer, TransferState
from skep.planner.backups.plans import busy_refusal, new_id, repository_for
from skep.planner.backups.policy_checks import policy_text
from skep.planner.backups.reports import subject_of
from skep.planner.sets import plans, records, steps
from skep.planner.sets.choice import sets_of
from skep.planner.sets.observation import StackObservation
from skep.planner.sets.reports import event_of
from skep.planner.sets.steps import BACKUP, DRILL
from skep.planner.stacks.deploy import OPEN, Gated
from skep.ports import Clock
from skep.store.documents import SpecDocument


class StackTransfers:
    """A stack has one active transfer at a time."""

    def __init__(self, planning: StackPlans, event_log: EventLog, clock: Clock) -> None:
        self._plans = planning
        self._event_log = event_log
        self._clock = clock
        self.records = planning.records
        self._volumes = planning.volumes
        self._observations = planning.places.observations
        self._changed = asyncio.Event()
        self.records.listeners.append(self._note_change)

    def _note_change(self, stack: str) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    # --- Plans

    async def plan(self, request: StackTransferRequest) -> StackTransferPlanView:
        """What `start` would do. Raises RefusedError with a line for each refusal. Its jobs only read."""
        self._observations.require_started()
        return (await self._prepare(request, await self._observe(request)))[1]

    async def _observe(self, request: StackTransferRequest) -> StackObservation:
        return await self._plans.observe(await self._plans.stack(request.stack, declared=request.kind is not BACKUP))

    async def _prepare(
        self, request: StackTransferRequest, observed: StackObservation, known: BackupSet | None = None
    ) -> Planned:
        self._require_idle(request.stack)
        repository = repository_for(request, observed.stack.policy, self._plans.jobs.repositories)
        bare = plans.bare_transfer(request, observed.stack.cluster, repository, self._clock.wall_s())
        return await self._plans.prepare(bare, observed, known)

    def _require_idle(self, stack: str) -> None:
        if active := self.records.of(stack).active:
            raise RefusedError(busy_refusal(active))

    # --- Starting and cancelling

    async def start(self, request: StackTransferRequest, known_set: BackupSet | None = None) -> StackTransfer:
        """Store a transfer. Its steps run in the background. A `known_set` spares the listing.

        A due time or an ID gets no second transfer. The refusal of a due time is recorded instead of raised. If that
        meets an active transfer of another kind, it stays due, and the result is that transfer.
        """
        self._observations.require_started()
        if known := records.repeated(request, self.records.document(request.stack)):
            return known
        observed = await self._observe(request)
        try:
            stored, plan = await self._prepare(request, observed, known_set)
            plans.require_consent(stored, plan)
            async with self._volumes.reserving(records.reservation_of(stored.transfer)):
                return await self._add(request, stored)
        except (RefusedError, NotFoundError, UnavailableError) as error:
            if not request.due_s or (isinstance(error, UnavailableError) and request.kind is BACKUP):
                raise
            if (active := self.records.of(request.stack).active) and active.kind is not request.kind:
                return active
            if excuse := self._excuse(request, observed, error):
                return await self._record(request, TransferState.SKIPPED, excuse)
            return await self._record(request, TransferState.FAILED, "; ".join(str(error).splitlines()))

    def _excuse(self, request: StackTransferRequest, observed: StackObservation, error: Exception) -> str:
        """Why the refusal of a due time is no failure, or "". If that goes on, the schedule becomes overdue."""
        stack = observed.stack
        of_volumes = self._volumes.records
        if active := self.records.of(stack.name).active:
            return f"{subject_of(active)} was running"
        if request.kind is DRILL:
            good = self.records.document(stack.name).last_good
            is_first = isinstance(error, NotFoundError) and not (good and good.repository == stack.policy.to)
            return "the stack had no backup yet" if is_first else ""
        volumes = [member.volume for member in stack.members]
        if holder := of_volumes.holder(stack.cluster, volumes, stack.name):
            return f"a {holder.kind} of its volumes was running"
        new = [of_volumes.document(stack.cluster, volume) for volume in volumes if volume not in observed.data.pins]
        if any(document.search and document.search.snapshot_s for document in new):
            return "its services waited for a restore"
        is_early = (observed.is_deploying or not observed.revision) and (
            new or not self.records.of(stack.name).last_good
        )
        return "its deploy had not created its volumes yet" if is_early else ""

    async def pass_over(
        self, stack: str, kind: StackTransferKind, state: TransferState, due_s: float, message: str
    ) -> None:
        """Record a due time as missed or skipped, unless it has been dealt with."""
        await self._record(StackTransferRequest(kind, stack, "", due_s=due_s), state, message)

    async def rewind(self, stack: str, kind: StackTransferKind, to_s: float) -> None:
        """Accept due times after `to_s` again, as is needed after a clock was far ahead."""
        await self.records.change(
            stack, lambda now: records.with_due(now, kind, min(records.last_due_s(now, kind), to_s))
        )

    async def _record(self, request: StackTransferRequest, state: TransferState, why: str) -> StackTransfer:
        """Store a due time that gets no steps."""
        stack = await self._plans.stack(request.stack)
        now_s = self._clock.wall_s()
        bare = plans.bare_transfer(request, stack.cluster, stack.policy.to, now_s).transfer
        ended = replace(bare, state=state, step=StackStep.DONE, ended_s=now_s)
        is_failed = state is TransferState.FAILED
        ended = replace(ended, error=why, failed_step=StackStep.QUEUED) if is_failed else replace(ended, message=why)
        return await self._add(request, StoredStackTransfer(ended))

    async def _add(self, request: StackTransferRequest, stored: StoredStackTransfer) -> StackTransfer:
        known: list[StackTransfer] = []

        def added(document: StoredStackTransfers) -> StoredStackTransfers:
            if first := records.repeated(request, document):
                known.append(first)
                return document
            if stored.transfer.is_active:
                self._require_idle(request.stack)
            if other := document.named(request.id):
                raise RefusedError(f"{subject_of(other.transfer)} has the ID {request.id} already")
            id = new_id(request, [old.transfer.id for old in document.transfers], stored.transfer.created_s)
            return records.with_transfer(document, replace(stored, transfer=replace(stored.transfer, id=id)))

        transfer = (await self.records.change(request.stack, added)).transfers[0].transfer
        if not known:
            await self._event_log.announce(str(Key(Kind.STACK, request.stack)), *event_of(transfer))
        return known[0] if known else transfer

    async def cancel(self, stack: str, who: str, why: str = "", id: str = "") -> StackTransfer:
        """Have a transfer take its way back. It stays active until that is done."""
        self._observations.require_started()
        transfer = await self.get(stack, id)

        def cancelled(stored: StoredStackTransfer) -> StoredStackTransfer:
            if not stored.transfer.is_active:
                raise RefusedError(f"{subject_of(transfer)} has ended already")
            if stored.outcome:
                return stored
            if refusal := steps.why_not_cancellable(stored, self._inner(stored)):
                raise RefusedError(f"it is too late to cancel {subject_of(transfer)}: {refusal}")
            return steps.failed(stored, f"cancelled {attribution(who, why)}", TransferState.CANCELLED)

        stored = await self.records.change_transfer(transfer, cancelled)
        return stored.transfer if stored else transfer

    def _inner(self, stored: StoredStackTransfer) -> StoredTransfer | None:
        return self._volumes.find(stored.transfer.cluster, stored.transfer.stack, stored.owner)

    async def gate(self, document: SpecDocument, cluster: str) -> Gated:
        """Hold a deploy that would disturb the stack's transfer."""
        stack = document.key.name
        is_rollback = bool(current_deploy(document).restores)
        for stored in (stored for stored in self.records.document(stack).transfers if stored.transfer.is_active):
            if steps.holds_deploys(stored, self._inner(stored), is_rollback=is_rollback):
                return Gated(
                    hold=f"waiting for {subject_of(stored.transfer)}. To end it, run `skep stack cancel {stack}`"
                )
        return OPEN

    # --- Reading

    async def _record_of(self, stack: str) -> StackTransferRecord:
        if self._observations.is_standing_by:
            await self.records.load()
        return self.records.of(stack)

    async def get(self, stack: str, id: str = "", wait_s: float = 0.0) -> StackTransfer:
        """One transfer, or else the running or the last one. Waits up to `wait_s` for its end. This calls no engine."""
        record = await self._record_of(stack)
        found = record.named(id) if id else record.active or next(iter(record.transfers), None)
        if found is None:
            await self._plans.stack(stack)
            what = f"transfer {id}" if id else "backup, restore or drill"
            raise NotFoundError(f"stack {stack} has no {what}: see `skep stack backups {stack}`")
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while wait_s and found.is_active:
                    await self._changed.wait()
                    found = self.records.of(stack).named(found.id) or found
        return self.records.of(stack).named(found.id) or found

    async def backups(self, stack: str, repository: str = "", *, stored: bool = False) -> StackBackupsView:
        """The transfers from the store, and the sets from the repositories. With `stored`, no job runs."""
        record = await self._record_of(stack)
        covered = await self._plans.stack(stack)
        every = self._plans.jobs.repositories
        if repository:
            repository_for(StackTransferRequest(DRILL, stack, "", repository=repository), None, every)
        good = (transfer for transfer in record.transfers if transfer.state is TransferState.SUCCEEDED)
        used = {covered.policy.to, *(transfer.repository for transfer in good)}.intersection(every)
        names = [repository] if repository else sorted(used or every)
        known = [view for view in records.known_sets(record) if view.repository in names]
        sets, errors = (known, []) if stored else await self._listed(await self._plans.observe(covered), names, known)
        views = (records.with_proof(view, record) for view in sorted(sets, key=lambda view: -view.time_s))
        policy = policy_text(covered.policy if covered.policy.to else None, self._clock.wall_s())
        return StackBackupsView(
            stack, covered.cluster, tuple(views), record.transfers, record.last_proof, tuple(errors), policy=policy
        )

    async def _listed(
        self, observed: StackObservation, names: list[str], known: list[SetView]
    ) -> tuple[list[SetView], list[str]]:
        """The whole sets of these repositories, and the errors. A repository exists only after its first backup."""
        sets: list[SetView] = []
        errors: list[str] = []
        listings = await asyncio.gather(*(self._plans.listing(observed, name) for name in names))
        for name, found in zip(names, listings, strict=True):
            if isinstance(found, JobFailure):
                expected = [view for view in known if view.repository == name]
                is_absent = found.cause is Cause.NO_REPOSITORY
                errors += [f"cannot read repository {name}: {found.message}"] if expected or not is_absent else []
                sets += [] if is_absent else expected
                continue
            for backup in sets_of(found, observed.stack.cluster, observed.stack.name):
                if backup.is_whole:
                    sets.append(records.listed_set(backup, name))
                else:
                    errors.append(f"the set of {time_text(backup.time_s)} in {name} cannot be restored: {backup.fault}")
        return sets, errors
