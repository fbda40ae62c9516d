"""The reconciler: compares one object with its spec and starts the actions that remove the difference.

1. Resolve: the backend translates the spec into desired state.
2. Observe: list the members, and update the ledger of actions in flight.
3. Plan: the planner chooses the next actions.
4. Check: independent rules verify that the plan is safe.
5. Record: store the actions in the ledger, so that they survive a crash.
6. Act: start the actions as background tasks.

A reconcile does not wait for its actions. Each action wakes the key when it finishes.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass, replace
from typing import Literal
from weakref import WeakValueDictionary

from skep.controller.loop import cohorts
from skep.controller.loop.backend import Backend, DrainScope, Resolved
from skep.controller.loop.tasks import start_task
from skep.controller.state import ledger as ledgers
from skep.controller.state.events import EventLog
from skep.controller.state.image_digests import has_tag_moved
from skep.controller.state.ledger import Observation, Outcome
from skep.controller.state.outside_texts import hidden_in, observe
from skep.controller.state.records import RecordRepository, at_rest
from skep.controller.state.revisions import (
    as_settled,
    begin,
    is_automatic,
    settled_spec,
    with_complete,
    with_failed,
)
from skep.controller.state.specs import Author, SpecCatalog, next_document
from skep.model.errors import BugError, ConflictError, SkepError, StaleTermError, UnavailableError
from skep.model.maintenance import Turn
from skep.model.phrases import CREATING_MEMBERS, REMOVING_MEMBERS, UNDONE
from skep.model.plan import Action, ActionKind, HostChange, Note, NoteKind, Plan, Reason
from skep.model.spec import Key, Kind, WorkloadSpec
from skep.model.state import EVERYTHING, Desired, Entry, Ledger, Life, Member, Observed, Phase, Record
from skep.planner.crashes import count_crashes, crash_conditions
from skep.planner.data_blocks import without_advice
from skep.planner.explain.conditions import conditions, is_converged, is_deletion_done, is_rolled_out
from skep.planner.explain.messages import HALTED, STOPPED, STOPPING, events_between, explain_action
from skep.planner.health import HealthTimers, is_unhealthy_too_long
from skep.planner.invariants import check_plan
from skep.planner.members import record_completions, without_completed_slots
from skep.planner.planner import creation_count, removal_count, without_pacing
from skep.planner.planner import plan as make_plan
from skep.planner.rollout import why_failed
from skep.ports import Actuator, Advance, Clock, Fence, no_fence
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument
from skep.system.logs import log

CREATION_POLL_S = 10.0
"""The polling interval for a service that is still being created.

It has no tasks to watch while its request is on its way. In a large deploy, hundreds wait like that.
"""

AUTHOR = "skep"
"""The author of automatic rollbacks and pauses."""

OLDER_SPEC = frozenset({Reason.SURPLUS, Reason.OUTDATED, Reason.SUPERSEDED, Reason.REMOVED, Reason.STOPPING})
"""Reasons for actions that a restored spec would cause if it is older than the members."""

LOSS_NOTICED_S = 20.0
"""How long a Swarm may take to notice a dead node.

It lists the node's tasks as running until it has missed three heartbeats, 5 s apart.
"""


# --- Background actions


class Actions:
    """Runs actions as background tasks, and keeps their outcomes until a reconcile has recorded them."""

    def __init__(
        self, group: asyncio.TaskGroup, clock: Clock, wake: Callable[[Key], None], fence: Fence = no_fence
    ) -> None:
        self._group = group
        self._clock = clock
        self._wake = wake
        self._fence = fence
        self._running: dict[Key, set[str]] = {}
        self._made: dict[Key, set[str]] = {}
        self._outcomes: dict[Key, dict[str, Outcome]] = {}

    def start(self, key: Key, request: str, act: Callable[[], Awaitable[None]]) -> None:
        """Start an action. During shutdown, leave it in the ledger for the next controller."""
        if start_task(self._group, self._run(key, request, act), f"{key} {request}"):
            self._running.setdefault(key, set()).add(request)

    def running(self, key: Key) -> frozenset[str]:
        """Return the request IDs of the key's running actions."""
        return frozenset(self._running.get(key, ()))

    def made(self, key: Key, request: str) -> None:
        """Note that a create action's member exists and is starting. Kept in memory, since it only shows progress."""
        self._made.setdefault(key, set()).add(request)
        self._wake(key)

    def phases(self, key: Key) -> dict[str, Phase]:
        """Return the phases that are not stored yet, by request ID."""
        return dict.fromkeys(self._made.get(key, ()), Phase.CREATED)

    def outcomes(self, key: Key) -> dict[str, Outcome]:
        """Return a copy of the outcomes. Actions that finish later belong to the next reconcile."""
        return dict(self._outcomes.get(key, {}))

    def settled(self, key: Key, requests: set[str]) -> None:
        """Drop the outcomes that are now stored in the record."""
        kept = {r: o for r, o in self._outcomes.get(key, {}).items() if r not in requests}
        self._outcomes[key] = kept
        if not kept:
            del self._outcomes[key]

    async def _run(self, key: Key, request: str, act: Callable[[], Awaitable[None]]) -> None:
        """Run one action, keep its outcome, and wake the key. The fence raises if this server no longer leads."""
        error: Exception | None = None
        try:
            self._fence()
            await act()
        except SkepError as caught:
            error = caught
            if isinstance(caught, BugError):
                log.error("action failed an internal check", key=str(key), request=request, error=str(caught))
        except Exception as caught:
            log.exception("action failed with an unexpected error", key=str(key), request=request)
            error = BugError(f"internal error ({type(caught).__name__}); the log has the details")
        for tracked in (self._running, self._made):
            tracked.get(key, set()).discard(request)
            if not tracked.get(key):
                tracked.pop(key, None)
        self._outcomes.setdefault(key, {})[request] = Outcome(request, self._clock.monotonic_s(), error)
        self._wake(key)


# --- Failed rollouts


def failure_response(document: SpecDocument, record: Record, desired: Desired) -> Literal["", "pause", "rollback"]:
    """Return skep's response if this rollout fails.

    A failed rollback is paused. So is a rollout with no revision to roll back to (W47).
    """
    if record.settled == document.generation:
        return ""
    spec = settled_spec(document, record)
    # `spec` is the settled template: the last one that all members followed.
    is_new = spec is not None and (spec != document.spec or has_tag_moved(record))
    if desired.in_place and spec is not None and not is_new and not is_automatic(document):
        return ""
    return "rollback" if desired.limits.failure_action == "rollback" and is_new else "pause"


class FailedRollouts:
    """Rolls back or pauses a failed rollout (W46, W47).

    Either is one compare-and-set write of the spec under the leader's term. A crash before the write leaves the spec
    unchanged. After it, the new generation or the pause prevents a second response.
    """

    def __init__(self, catalog: SpecCatalog, records: RecordRepository, event_log: EventLog, clock: Clock) -> None:
        self._catalog = catalog
        self._records = records
        self._event_log = event_log
        self._clock = clock

    async def answer(self, document: SpecDocument, record: Record, desired: Desired, why: str) -> bool:
        """Handle the failure. Returns True if the spec changed, so that the key needs another reconcile."""
        response = failure_response(document, record, desired)
        if not response:
            return False
        spec = settled_spec(document, record)
        failed = UNDONE(generation=document.generation, why=why)
        try:
            if response == "rollback" and spec is not None:
                await self._roll_back(document, spec, failed)
            else:
                await self._pause(document, record, desired, failed)
        except ConflictError:
            log.info("rollout failed, but its spec has changed since", key=str(document.key), why=failed)
        return True

    async def _roll_back(self, document: SpecDocument, spec: bytes, why: str) -> None:
        after = await self._catalog.undo(document, spec, Author(AUTHOR, self._clock.wall_s(), why), self._records.term)
        self._announce(after, "RolledBack", why)

    async def _pause(self, document: SpecDocument, record: Record, desired: Desired, why: str) -> None:
        pause = begin(document, record, AUTHOR, self._clock.wall_s(), why, automatic=True)
        if desired.numbered and (
            as_settled(replace(document, paused=pause)).spec != document.spec or has_tag_moved(record)
        ):
            # The exits belong to the failed template, so reset the back-off for the previous one. Do it first: nothing
            # would reset it after the pause, while a crash in between only repeats the failure.
            forgiven = ledgers.forgive(record.ledger)
            await self._records.write(replace(record, ledger=replace(forgiven, streak=record.ledger.streak)))
        await self._catalog.set_paused(document, pause, self._records.term)
        self._announce(document, "Paused", why)

    def _announce(self, document: SpecDocument, reason: str, why: str) -> None:
        self._event_log.say(document.key, reason, f"generation {document.generation} by {AUTHOR}: {why}")
        log.warning("rollout failed", key=str(document.key), answer=reason, generation=document.generation, why=why)


# --- Reconciling


@dataclass(frozen=True, slots=True)
class LastReconcile:
    """The result of a key's last reconcile, kept in memory for status views.

    at_s: monotonic time of the reconcile.
    rested_s: how long nothing had changed before `at_s`. Durations in `observed` exclude this time.
    differs_from_backup: the key is on hold because its members may be newer than the restored backup.
    """

    desired: Desired
    observed: Observed
    plan: Plan
    actuator: Actuator
    cluster: str
    at_s: float
    rested_s: float = 0.0
    differs_from_backup: bool = False
    discard_canary: Callable[[], Awaitable[None]] | None = None


@dataclass(frozen=True, slots=True)
class _ActionSnapshot:
    """The state of a key's actions when a listing started. Later outcomes belong to the next reconcile."""

    at_s: float
    running: frozenset[str]
    outcomes: Mapping[str, Outcome]


@dataclass(frozen=True, slots=True)
class _PlanInput:
    """Desired and observed state, ready for planning. `listed` is the observation without health durations."""

    desired: Desired
    observed: Observed
    listed: Observed
    differs_from_backup: bool


@dataclass(frozen=True, slots=True)
class _LastInputs:
    """The inputs of the last plan. While they are unchanged, an idle key needs no new plan."""

    desired: Desired
    listed: Observed
    record: Record


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    """The result of a reconcile, for the worker.

    recheck_after_s: when to reconcile again without a wake-up. None waits for the resync.
    over: the object no longer exists.
    rested: nothing changed since the previous reconcile, which succeeded.
    pause_s: the least time until the next reconcile, in which wake-ups are merged.
    """

    recheck_after_s: float | None = None
    over: bool = False
    rested: bool = False
    pause_s: float = 0.0


class Reconciler:
    """Reconciles the objects of one backend. The caller must run only one reconcile per key at a time (W2).

    `lingers` says why a deleted object must stay although it has no members, or returns "".
    `expects_crashes` says whether a round of maintenance explains a workload's present crashes.
    """

    def __init__(
        self,
        backend: Backend,
        catalog: SpecCatalog,
        records: RecordRepository,
        event_log: EventLog,
        actions: Actions,
        clock: Clock,
        rng: random.Random,
        lingers: Callable[[Key], str] = lambda key: "",
        expects_crashes: Callable[[str], bool] = lambda workload: False,
    ) -> None:
        self._expects_crashes = expects_crashes
        self._backend = backend
        self._catalog = catalog
        self._records = records
        self._lingers = lingers
        self._event_log = event_log
        self._actions = actions
        self._clock = clock
        self._rng = rng
        self._failed_rollouts = FailedRollouts(catalog, records, event_log, clock)
        self._health_timers = HealthTimers()
        self._seen: dict[Key, LastReconcile] = {}
        self._errors: dict[Key, str] = {}
        self._last_inputs: dict[Key, _LastInputs] = {}
        self._lost_s: dict[str, float] = {}
        self._holds: WeakValueDictionary[Key, asyncio.Lock] = WeakValueDictionary()
        self.drains = Drains(records, self._last_observation, clock)

    def hold(self, key: Key) -> AbstractAsyncContextManager[None]:
        """Return the lock that keeps the key from being reconciled. Its running actions continue."""
        return self._holds.setdefault(key, asyncio.Lock())

    def trouble(self, key: Key) -> str:
        """Return the error of the key's last reconcile, or "" if it succeeded."""
        return self._errors.get(key, "")

    def seen(self, key: Key) -> LastReconcile | None:
        """Return the result of the key's last reconcile, or None before the first."""
        return self._seen.get(key)

    def recent_losses(self) -> Mapping[str, float]:
        """Clusters that just lost a machine, each with the seconds until its Swarm must have noticed."""
        since_s = self._clock.monotonic_s() - LOSS_NOTICED_S
        return {cluster: at_s - since_s for cluster, at_s in self._lost_s.items() if at_s > since_s}

    def _note_losses(self, resolved: Resolved, listed: Observed) -> None:
        """Note machines that stopped unexpectedly. Machines that skep removes were drained, and do not count."""
        seen = self._seen.get(resolved.desired.key)
        if seen is None or resolved.desired.role is None or EVERYTHING in listed.silent:
            return
        running = {m.id for m in listed.members if m.life is Life.RUNNING}
        handled = {entry.member for entry in resolved.record.ledger.entries}
        ran_before = {m.id for m in seen.observed.members if m.life is Life.RUNNING}
        if ran_before - running - handled:
            self._lost_s[resolved.cluster] = self._clock.monotonic_s()

    def _last_observation(self, key: Key) -> tuple[Desired, Observed] | None:
        seen = self._seen.get(key)
        return (seen.desired, seen.observed) if seen else None

    def keys_on(self, cluster: str) -> tuple[Key, ...]:
        """Return the keys last seen on this cluster, and those without a known cluster."""
        return tuple(k for k, seen in self._seen.items() if seen.cluster in (cluster, ""))

    async def reconcile(self, key: Key) -> ReconcileResult:
        """Reconcile the key once. Even if this raises SkepError, every started action is in the ledger."""
        try:
            async with self.hold(key):
                result = await self._reconcile(key)
        except SkepError as error:
            self._errors[key] = str(error)
            if not isinstance(error, StaleTermError):  # the new leader numbers the events now
                await self._event_log.flush()
            raise
        had_error = self._errors.pop(key, None) is not None
        return replace(result, rested=result.rested and not had_error)

    async def _reconcile(self, key: Key) -> ReconcileResult:
        """Resolve and observe. Then plan, unless the key is idle, fully deleted, or its rollout has just failed."""
        document, world = await self._catalog.for_reconcile(key)
        if document is None:
            cohorts.leave()
            return await self._clean_up_freed(key)
        record = await self._records.read(key)
        if record.ledger.entries or self._actions.running(key) or self._actions.outcomes(key):
            cohorts.leave()  # a shared listing may be older than these actions
        hidden = self._catalog.hidden_values(key)
        with hidden.removed_from_errors():
            resolved = await self._backend.resolve(document, record, world)
            desired = resolved.desired
            record = resolved.record
            if resolved.before_acting:
                await resolved.before_acting()
            before = _ActionSnapshot(self._clock.monotonic_s(), self._actions.running(key), self._actions.outcomes(key))
            listed = await observe(resolved.actuator, desired, hidden)
            cohorts.leave()
            if resolved.discard_canary and (desired.hold or desired.removed or desired.stopped):
                await resolved.discard_canary()
        if self._is_idle(resolved, before, listed):
            self._note_unchanged(resolved)
            await self._event_log.flush()
            return ReconcileResult(resolved.poll_s, rested=True)
        self._note_losses(resolved, listed)
        record = self._without_stale_actions(document, record, listed, before)
        if record.observed_generation != document.generation:
            record = replace(record, ledger=ledgers.forgive(record.ledger))
        observed, settled, outcomes = self._settle(desired, listed, record.ledger, before)
        desired = without_completed_slots(desired, observed, settled.ledger)
        if document.removed and is_deletion_done(observed, settled.ledger):
            why = resolved.lingers or self._lingers(key)
            if not why:
                return await self._finish_deletion(document, world)
            desired = replace(desired, hold_removal=why)
        differs = await self._differs_from_backup(document, desired, observed, settled.ledger)
        if differs:
            applied_as = Key(Kind.STACK, document.owner.stack) if document.owner else key
            desired = replace(desired, hold=backup_block(applied_as))
        failed = not differs and why_failed(desired, observed, settled.ledger, self._clock.monotonic_s())
        if failed and await self._failed_rollouts.answer(document, record, desired, failed):
            await self._event_log.flush()
            return ReconcileResult(recheck_after_s=0.0)
        async with self.drains.lock(resolved.share):
            desired = replace(desired, hold_drain=await self.drains.hold(resolved.share))
            return await self._plan_and_act(
                replace(resolved, record=record), _PlanInput(desired, observed, listed, differs), settled, outcomes
            )

    async def _plan_and_act(
        self, resolved: Resolved, state: _PlanInput, settled: ledgers.Settled, outcomes: set[str]
    ) -> ReconcileResult:
        """Plan, store the actions in the ledger, and start them."""
        desired = state.desired
        observed = state.observed
        record = resolved.record
        key = resolved.desired.key
        plan = self._checked_plan(desired, observed, settled.ledger)
        if state.differs_from_backup:
            kept = tuple(a for a in plan.actions if _keeps_members(a, desired))
            plan = replace(plan, actions=kept, notes=(Note(NoteKind.HELD, detail=desired.hold),))
        ledger, begun = ledgers.begin(settled.ledger, plan.actions, desired, self._new_request_id, self._clock.wall_s())
        wall_s = self._clock.wall_s()
        is_expected = self._expects_crashes(key.name)
        history, crashes = count_crashes(record.crashes, desired, observed, wall_s, is_expected=is_expected)
        updated = self._updated_record(replace(record, crashes=history), desired, observed, plan, ledger)
        try:
            await self._records.write(updated)
        except UnavailableError:  # nothing can be repaired, but status must not go on counting lost members
            self._last_inputs.pop(key, None)
            self._seen[key] = self._last_reconcile(resolved, state, plan)
            raise
        for crash in crashes:
            place = f" on {crash.node}" if crash.node else ""
            self._event_log.report(key, "Ended", f"{crash.replica}{place}: {crash.error}")
        for event in events_between(record, updated, numbered=desired.numbered, now_s=self._clock.monotonic_s()):
            was_stopped = any(condition.reason in (STOPPING, STOPPED, HALTED) for condition in record.conditions)
            is_asked = was_stopped or updated.observed_generation != record.observed_generation
            is_expected = is_asked and event.reason == "Unavailable"
            self._event_log.report(key, event.reason, event.message, is_expected=is_expected)
        if (settled.resume or begun) and await self._catalog.get(key) is None:
            return ReconcileResult(recheck_after_s=0.0)  # freed during this reconcile: start nothing
        self._actions.settled(key, outcomes)
        _log_block(self._seen.get(key), desired, resolved.refusal)
        self._seen[key] = self._last_reconcile(resolved, state, plan)
        self._last_inputs[key] = _LastInputs(resolved.desired, state.listed, updated)
        _log_counts(desired, observed, settled.ledger, plan)
        self._announce(key, plan, ledger)
        by_id = {m.id: m for m in reversed(observed.members)}
        for entry in (*settled.resume, *begun):
            self._start(resolved, by_id.get(entry.member) or Member(entry.member), entry)
        await self._event_log.flush()
        if desired.in_place and not observed.members and self._actions.running(key):
            return ReconcileResult(_sooner(CREATION_POLL_S, resolved.poll_s))
        return ReconcileResult(_sooner(plan.recheck_after_s, resolved.poll_s))

    def _last_reconcile(self, resolved: Resolved, state: _PlanInput, plan: Plan) -> LastReconcile:
        return LastReconcile(
            state.desired,
            state.observed,
            plan,
            resolved.actuator,
            resolved.cluster,
            self._clock.monotonic_s(),
            differs_from_backup=state.differs_from_backup,
            discard_canary=resolved.discard_canary,
        )

    def _is_idle(self, resolved: Resolved, before: _ActionSnapshot, listed: Observed) -> bool:
        """Whether planning can be skipped: nothing is pending, and the inputs of the last plan are unchanged."""
        key = resolved.desired.key
        seen = self._seen.get(key)
        last = self._last_inputs.get(key)
        if seen is None or last is None or seen.plan.actions or seen.plan.recheck_after_s is not None:
            return False
        if before.running or before.outcomes or resolved.desired.removed or resolved.record.crashes.is_frequent:
            return False
        ledger = resolved.record.ledger
        if ledger.entries or ledger.failures:
            return False
        return (last.desired, last.record, last.listed) == (resolved.desired, resolved.record, listed)

    def _note_unchanged(self, resolved: Resolved) -> None:
        """Renew the time of an idle key's last reconcile, and keep its observation and plan."""
        key = resolved.desired.key
        now_s = self._clock.monotonic_s()
        self._health_timers.unchanged(key, now_s)
        seen = self._seen[key]
        rested_s = seen.rested_s + now_s - seen.at_s
        # Reuse an equal actuator. With 10,000 keys, new objects would keep the garbage collector busy.
        actuator = seen.actuator if seen.actuator == resolved.actuator else resolved.actuator
        self._seen[key] = replace(seen, actuator=actuator, cluster=resolved.cluster, at_s=now_s, rested_s=rested_s)

    def _settle(
        self, desired: Desired, listed: Observed, ledger: Ledger, before: _ActionSnapshot
    ) -> tuple[Observed, ledgers.Settled, set[str]]:
        """Return the observation with health durations, the updated ledger, and the requests that are settled."""
        outcomes = before.outcomes
        observed = self._health_timers.timed(desired, listed, before.at_s)
        observation = Observation(desired, observed, before.at_s, before.running, outcomes)
        ledger = ledgers.advance(ledger, self._actions.phases(desired.key))
        settled = ledgers.settle(ledger, observation, self._clock.monotonic_s(), self._rng.random())
        awaited = {e.request for e in settled.ledger.entries if e.phase is Phase.AWAITED}
        return observed, settled, set(outcomes) - awaited

    async def _clean_up_freed(self, key: Key) -> ReconcileResult:
        """Clean up a key that was freed or never existed.

        Running actions finish first and wake the key again. The record stays until then, in case the spec is reapplied.
        """
        if self._actions.running(key):
            return ReconcileResult()
        if (seen := self._seen.get(key)) and seen.discard_canary:
            with suppress(SkepError):  # `free` must also work while the cluster is unreachable.
                await seen.discard_canary()
        await self._records.erase(key)
        self._actions.settled(key, set(self._actions.outcomes(key)))
        self._drop(key)
        return ReconcileResult(over=True)

    async def _finish_deletion(self, document: SpecDocument, world: Sequence[SpecDocument]) -> ReconcileResult:
        """Complete a deletion. The spec is deleted last, so that a crash in between repeats this step."""
        await self._backend.forgotten(document, world)
        await self._records.erase(document.key)
        if not await self._catalog.forget(document.key, document.generation):
            return ReconcileResult(recheck_after_s=0.0)
        self._drop(document.key)
        self._event_log.report(document.key, "Removed", "deletion complete")
        await self._event_log.flush()
        return ReconcileResult(over=True)

    def _drop(self, key: Key) -> None:
        """Forget all that is kept in memory about the key."""
        self._seen.pop(key, None)
        self._last_inputs.pop(key, None)
        self._errors.pop(key, None)
        self._health_timers.forget(key)
        self._records.forget(key)

    def _checked_plan(self, desired: Desired, observed: Observed, ledger: Ledger) -> Plan:
        """Make a plan. Raises BugError if it breaks a safety rule."""
        plan = make_plan(desired, observed, ledger, self._clock.monotonic_s())
        faults = check_plan(plan, desired, observed, ledger)
        if faults:
            raise BugError(f"the plan for {desired.key} failed a safety check and was not carried out: {faults[0]}")
        return plan

    def _without_stale_actions(
        self, document: SpecDocument, record: Record, listed: Observed, before: _ActionSnapshot
    ) -> Record:
        """When members first turn out to be newer than the store, drop the actions that it has in flight."""
        seen = self._seen.get(document.key)
        is_known = before.running or before.outcomes or (seen and _newest_ms(seen.observed) > document.spec_ms)
        if is_known or _newest_ms(listed) <= document.spec_ms:
            return record
        log.warning("members are newer than their stored spec: the store went back in time", key=str(document.key))
        return replace(record, ledger=at_rest(record.ledger))

    async def _differs_from_backup(
        self, document: SpecDocument, desired: Desired, observed: Observed, ledger: Ledger
    ) -> bool:
        """Whether the spec would change or remove members that are newer than it, or may be after a restore.

        Such a key waits for the user. Once a key matches its spec, it no longer counts as restored.
        """
        newest_ms = _newest_ms(observed)
        is_behind = newest_ms > document.spec_ms
        if not (await self._records.is_restored(desired.key, desired.generation) or is_behind):
            return False
        self._catalog.note_time(newest_ms)
        if any(_may_revert(action, desired) for action in self._checked_plan(desired, observed, ledger).actions):
            return True
        if is_converged(desired, observed, ledger) and not (desired.halted and is_behind):  # a halt compares no spec
            await self._records.confirm(desired.key)
            if is_behind:
                with suppress(ConflictError):  # a new generation has a later time anyway
                    await self._catalog.set_time(document, newest_ms, self._records.term)
        return False

    def _updated_record(
        self, record: Record, desired: Desired, observed: Observed, plan: Plan, ledger: Ledger
    ) -> Record:
        """Return the record with new conditions and ledger. A rolled-out generation becomes the settled one."""
        wall_s = self._clock.wall_s()
        now_s = self._clock.monotonic_s()
        done = is_rolled_out(desired, observed, ledger) and not plan.actions
        stated = conditions(desired, observed, ledger, plan, record.conditions, wall_s, now_s, record.settled)
        waits = desired.withheld or desired.stopped or any(m.canary for m in observed.members)
        return replace(
            record,
            observed_generation=desired.generation,
            conditions=(*stated, *crash_conditions(record.crashes, desired, record.conditions)),
            ledger=ledger,
            begun=record.begun if waits else desired.generation,
            settled=desired.generation if done else record.settled,
            complete=with_complete(record, desired.generation) if done else record.complete,
            failed=with_failed(record, desired, stated),
            settled_image=record.image if done else record.settled_image,
            settled_image_spec=record.image_spec if done else record.settled_image_spec,
            settled_image_id=record.image_id if done else record.settled_image_id,
            settled_platforms=record.platforms if done else record.settled_platforms,
        )

    def _new_request_id(self) -> str:
        return f"{self._rng.getrandbits(64):016x}"

    def _announce(self, key: Key, plan: Plan, ledger: Ledger) -> None:
        """Record events for the planned actions. Identical actions share one event; a waiting update gets none."""
        waiting = {(f.subject, f.kind) for f in ledger.failures if f.kind is ActionKind.UPDATE and not f.count}
        actions = [a for a in plan.actions if (a.member, a.kind) not in waiting]
        counts = Counter((a.kind.value, a.reason.value, explain_action(key.kind, a)) for a in actions)
        for (kind, reason, text), count in counts.items():
            message = text if count == 1 else f"{count} × {text}"
            self._event_log.say(key, reason, message)
            log.info("action", key=str(key), kind=kind, reason=reason, text=message)

    def _start(self, resolved: Resolved, member: Member, entry: Entry) -> None:
        """Run a ledger entry in the background. The actuator reports each phase through `advance`."""
        key = resolved.desired.key

        async def advance(phase: Phase) -> None:
            if phase is Phase.CREATED:
                self._actions.made(key, entry.request)
                return
            await self._records.advance(key, entry.request, phase)

        async def act() -> None:
            with self._catalog.hidden_values(key).removed_from_errors():
                await _perform(resolved, member, entry, advance)

        self._actions.start(key, entry.request, act)

    async def look_up(self, spec: WorkloadSpec) -> Record:
        """Return the record that resolving the image tag of `spec` again would give. Stores nothing."""
        before = await self._catalog.get(spec.key)
        world = await self._catalog.list(Kind.GROUP)
        asked = next_document(
            spec.key, to_json(spec), before, uid="", adopt=bool(before and before.adopt), resolve=True
        )
        owner = before.owner if before and not before.removed else None
        asked = replace(asked, owner=replace(owner, image=None) if owner else None)
        return (await self._backend.resolve(asked, await self._records.peek(spec.key), world)).record

    async def preview(self, document: SpecDocument, world: Sequence[SpecDocument]) -> tuple[Desired, Observed, Plan]:
        """Plan as if `world` were the stored specs, without acting.

        Temporary holds are ignored, since they only delay the plan. Refusals still apply. No target of a move is
        named, because the change may yet create the best one.
        """
        before = await self._records.peek(document.key)
        hidden = self._catalog.hidden_values(document.key) | hidden_in(document.spec)
        with hidden.removed_from_errors():
            resolved = await self._backend.resolve(document, before, world)
        wanted = replace(resolved.desired, hold=resolved.refusal, hold_removal="", drains_max=0)
        is_new = before.observed_generation != document.generation
        desired, ledger = without_pacing(wanted, ledgers.forgive(before.ledger) if is_new else before.ledger)
        observed = without_advice(await observe(resolved.actuator, desired, hidden))
        ledger = record_completions(desired, observed, ledger)
        desired = without_completed_slots(desired, observed, ledger)
        return desired, observed, make_plan(desired, observed, ledger, self._clock.monotonic_s())


def _log_block(before: LastReconcile | None, desired: Desired, refusal: str) -> None:
    """Log a new reason to hold an object. A hold has no event, because most end by themselves."""
    if desired.hold and (before is None or before.desired.hold != desired.hold):
        write = log.warning if refusal else log.info
        write("on hold", key=str(desired.key), reason=desired.hold)


def _log_counts(desired: Desired, observed: Observed, ledger: Ledger, plan: Plan) -> None:
    for event, count in (
        (CREATING_MEMBERS, creation_count(desired, observed, ledger, plan)),
        (REMOVING_MEMBERS, removal_count(desired, plan)),
    ):
        if count:
            log.info(event, key=str(desired.key), count=count)


def _sooner(one_s: float | None, other_s: float | None) -> float | None:
    waits = [s for s in (one_s, other_s) if s is not None]
    return min(waits) if waits else None


def _newest_ms(observed: Observed) -> int:
    """The time of the newest spec that any member was made from, or 0."""
    return max((member.spec_ms for member in observed.members), default=0)


def _keeps_members(action: Action, desired: Desired) -> bool:
    """Whether the action leaves the members as they are. A stack adopts a service by sending its spec."""
    return action.kind is ActionKind.START or (action.kind is ActionKind.ADOPT and not desired.stack)


def _may_revert(action: Action, desired: Desired) -> bool:
    """Whether the action could undo a change that is newer than the stored spec."""
    if action.kind is ActionKind.ADOPT and desired.stack:
        return True
    return action.reason in OLDER_SPEC or action.host not in (None, HostChange.ADOPT)


def backup_block(key: Key) -> str:
    """The message for an object that waits for the user after a restore."""
    return (
        f"the running {key.kind} differs from the restored backup and may be newer. Apply its current file again, or "
        f"revert it to the backup with `skep {key.kind} retry {key.name}`"
    )


async def _perform(resolved: Resolved, member: Member, entry: Entry, advance: Advance) -> None:
    """Call the actuator's method for the entry's kind of action."""
    actuator = resolved.actuator
    desired = resolved.desired
    match entry.kind:
        case ActionKind.CREATE:
            await actuator.create(desired, entry, advance)
        case ActionKind.START:
            await actuator.start(desired, member)
        case ActionKind.STOP:
            await actuator.stop(desired, member)
        case ActionKind.UPDATE:
            await actuator.update(desired, member, entry, advance)
        case ActionKind.ADOPT:
            await actuator.adopt(desired, member, advance)
        case ActionKind.DRAIN | ActionKind.DESTROY:
            await actuator.remove(desired, member, entry, advance)


# --- Drains
#
# Limits a Swarm to one drain at a time, across all of its groups.
#
# The decision uses the stored ledgers, so it survives a crash (N15).

AFTER_DRAIN_S = 60.0
"""Time allowed after a drain to leave the Swarm and destroy the machine. Other groups then stop waiting."""


LastObservation = Callable[[Key], tuple[Desired, Observed] | None]
"""Returns a key's last observation, or None if this process has made none."""


class Drains:
    """Serialises planning among the groups of a Swarm, so that no two start a drain at once."""

    def __init__(self, records: RecordRepository, look: LastObservation, clock: Clock) -> None:
        self._records = records
        self._last_observation_of = look
        self._clock = clock
        self._locks: dict[str, asyncio.Lock] = {}
        self.requested: set[str] = set()
        """The clusters with an unfinished `skep drain`, which takes priority over the groups' drains."""
        self.maintained: dict[str, Turn] = {}
        """The clusters in which a round of maintenance has its turn."""

    def lock(self, share: DrainScope) -> AbstractAsyncContextManager[None]:
        """Return the lock to hold from planning until the plan is stored."""
        return self._locks.setdefault(share.cluster, asyncio.Lock()) if share.cluster else nullcontext()

    async def hold(self, share: DrainScope) -> str:
        """Return why the group must not drain a machine now, or "" if it may."""
        if share.cluster in self.requested:
            return "a node is being drained (see `skep node ls`); only one machine of a Swarm is drained at a time"
        if turn := self.maintained.get(share.cluster):
            return turn.why
        return await self.held_by_groups(share)

    async def held_by_groups(self, share: DrainScope) -> str:
        """Name the groups of `share` that have a machine leaving or joining, or return ""."""
        away = [str(key) for key in share.beside if await self._is_away(key, share.drain_wait_s)]
        return (
            f"a machine of {', '.join(away)} is leaving or joining; only one machine of a Swarm is drained at a time"
            if away
            else ""
        )

    async def _is_away(self, key: Key, drain_wait_s: float) -> bool:
        """Whether the group has a machine that is being drained, or a missing one that is on its way."""
        ledger = (await self._records.read(key)).ledger
        seen = self._last_observation_of(key)
        wall_s = self._clock.wall_s()
        if _is_under_way(ledger, ActionKind.DRAIN, wall_s, drain_wait_s + AFTER_DRAIN_S):
            return True
        return seen is not None and is_awaited(*seen, ledger, wall_s)


def is_awaited(desired: Desired, observed: Observed, ledger: Ledger, wall_s: float) -> bool:
    """Whether a missing machine is being created or is joining, within its startup timeout."""
    if sum(m.healthy for m in observed.members) >= desired.size:
        return False
    startup_s = desired.limits.startup_s
    coming = _is_under_way(ledger, ActionKind.CREATE, wall_s, startup_s)
    hopeful = (m for m in observed.members if not (m.volumes and is_unhealthy_too_long(desired, m)))
    return coming or (not desired.hosts and any(_joins(m, startup_s) for m in hopeful))


def _joins(member: Member, startup_s: float) -> bool:
    return member.life in (Life.RUNNING, Life.PENDING) and 0 < member.sick_s < startup_s


def _is_under_way(ledger: Ledger, kind: ActionKind, wall_s: float, within_s: float) -> bool:
    """Whether an action of this kind began within `within_s`. False if the clock was set back."""
    entries: Sequence[Entry] = ledger.entries
    return any(e.kind is kind and 0 <= wall_s - e.began_s < within_s for e in entries)
