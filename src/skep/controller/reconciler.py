"""ONE TURN: resolve, observe, plan, check, record, act."""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace

import structlog

from skep.controller import ledger
from skep.controller import ledger as ledgers
from skep.controller.backend import Level, Resolved
from skep.controller.drains import Drains
from skep.controller.image_digests import is_another
from skep.controller.ledger import Outcome, Sight
from skep.controller.repository import Author, Catalog, Journal, Records, found
from skep.controller.revisions import as_settled, begin, is_automatic, settled_spec, with_complete
from skep.model.errors import BugError, ConflictError, SkepError, StaleTermError
from skep.model.plan import ActionKind, Note, NoteKind, Plan, Reason
from skep.model.spec import Key
from skep.model.state import EVERYTHING, Desired, Entry, Ledger, Life, Member, Observed, Phase, Record
from skep.planner.conditions import conditions, is_converged, is_over
from skep.planner.health import Sickness
from skep.planner.invariants import check_plan
from skep.planner.messages import explain_action, news
from skep.planner.planner import coming, going, unhurried
from skep.planner.planner import plan as make_plan
from skep.planner.replicas import recorded, remaining
from skep.planner.rollout import why_failed
from skep.ports import Actuator, Advance, Clock
from skep.store.documents import SpecDocument

# --- Actions that run: tasks that a key owns, whose end wakes it.

log = structlog.get_logger()


class Actions:
    """The running and the just ended actions of all keys. Ended ones are kept until their key has settled them."""

    def __init__(self, group: asyncio.TaskGroup, clock: Clock, wake: Callable[[Key], None]) -> None:
        self._group, self._clock, self._wake = group, clock, wake
        self._running: dict[Key, set[str]] = {}
        self._made: dict[Key, set[str]] = {}
        self._outcomes: dict[Key, dict[str, Outcome]] = {}

    def start(self, key: Key, request: str, act: Callable[[], Awaitable[None]]) -> None:
        """While the core is ending nothing is started: the entry stays in the ledger for the next one."""
        running = self._run(key, request, act)
        try:
            self._group.create_task(running, name=f"{key} {request}")
        except RuntimeError:
            running.close()
            return
        self._running.setdefault(key, set()).add(request)

    def running(self, key: Key) -> frozenset[str]:
        return frozenset(self._running.get(key, ()))

    def made(self, key: Key, request: str) -> None:
        """A running creation has made its member, and starts it yet. Not written down: only who waits for it cares."""
        self._made.setdefault(key, set()).add(request)
        self._wake(key)

    def phases(self, key: Key) -> dict[str, Phase]:
        """How far running actions have come beyond what is written down, by request."""
        return dict.fromkeys(self._made.get(key, ()), Phase.CREATED)

    def outcomes(self, key: Key) -> dict[str, Outcome]:
        """A copy: what ends later belongs to the next turn."""
        return dict(self._outcomes.get(key, {}))

    def settled(self, key: Key, requests: set[str]) -> None:
        """These outcomes are written down in the record and need not be kept."""
        kept = {r: o for r, o in self._outcomes.get(key, {}).items() if r not in requests}
        self._outcomes[key] = kept
        if not kept:
            del self._outcomes[key]

    async def _run(self, key: Key, request: str, act: Callable[[], Awaitable[None]]) -> None:
        error: Exception | None = None
        try:
            await act()
        except SkepError as caught:
            error = caught
            if isinstance(caught, BugError):
                log.error("action failed an internal check", key=str(key), request=request, error=str(caught))
        except Exception as caught:
            log.exception("action failed with an unexpected error", key=str(key), request=request)
            error = BugError(f"internal error ({type(caught).__name__}); the log has the details")
        for books in (self._running, self._made):
            books.get(key, set()).discard(request)
            if not books.get(key):
                books.pop(key, None)
        self._outcomes.setdefault(key, {})[request] = Outcome(request, self._clock.monotonic_s(), error)
        self._wake(key)


# --- What skep does by itself when a roll has failed: it goes back, or lets it stand still (semantics.md W46, W47).

WHO = "skep"
"""Who is told to have made such a revision or pause."""


class FailedRolls:
    """The answer to a roll that has failed.

    One write of the spec under the leader's term, with compare-and-set: a crash before it changes nothing of what is
    wanted, and after it there is another generation, or a pause, of which the roll is not asked again.
    """

    def __init__(self, catalog: Catalog, records: Records, journal: Journal, clock: Clock) -> None:
        self._catalog, self._records, self._journal, self._clock = catalog, records, journal, clock

    async def answer(self, document: SpecDocument, record: Record, desired: Desired, why: str) -> bool:
        """Whether anything was done, or done by others meanwhile: then the key is to be looked at again.

        What fails on the way back is never rolled back, but stands still (W47); so does what has nothing to go back to.
        """
        if record.settled == document.generation:
            return False
        spec, failed = settled_spec(document, record), f"generation {document.generation} failed: {why}"
        is_new = spec is not None and (spec != document.spec or is_another(record))
        if desired.in_place and spec is not None and not is_new and not is_automatic(document):
            return False
        try:
            if desired.limits.failure_action == "rollback" and spec is not None and is_new:
                await self._go_back(document, spec, failed)
            else:
                await self._stand_still(document, record, desired, failed)
        except ConflictError:
            log.info("rollout failed, but its spec has changed since", key=str(document.key), why=failed)
        return True

    async def _go_back(self, document: SpecDocument, spec: bytes, why: str) -> None:
        after = await self._catalog.undo(document, spec, Author(WHO, self._clock.wall_s(), why), self._records.term)
        self._say(after, "RolledBack", why)

    async def _stand_still(self, document: SpecDocument, record: Record, desired: Desired, why: str) -> None:
        pause = begin(document, record, WHO, self._clock.wall_s(), why, automatic=True)
        if desired.numbered and (
            as_settled(replace(document, paused=pause)).spec != document.spec or is_another(record)
        ):
            # What ended was of the template that failed; the one that is followed then has its first try at once. This
            # comes first, for nobody would do it after the pause; a crash in between lets the roll fail once more.
            forgiven = ledger.forgive(record.ledger)
            await self._records.write(replace(record, ledger=replace(forgiven, streak=record.ledger.streak)))
        await self._catalog.set_paused(document, pause, self._records.term)
        self._say(document, "Paused", why)

    def _say(self, document: SpecDocument, reason: str, why: str) -> None:
        self._journal.say(document.key, reason, f"generation {document.generation} by {WHO}: {why}")
        log.info("rollout failed", key=str(document.key), answer=reason, generation=document.generation, why=why)


# --- One turn of a key: observe, settle the ledger, plan, check, write the record, start the actions.
#
# The turn ends there. What runs on is written down, and wakes the key when it ends.


OLDER_SPEC = frozenset({Reason.SURPLUS, Reason.OUTDATED, Reason.SUPERSEDED, Reason.REMOVED})
"""Why members go or change where the spec is older than they are."""

LOSS_NOTICED_S = 20.0
"""A Swarm lists the tasks of a dead node as running until it has missed three heartbeats, 5 s apart."""


@dataclass(frozen=True, slots=True)
class Seen:
    """The last look at a key, kept in memory for people; `at_s` is monotonic. `rested_s`: for how long before that all
    was as here; the members are as old as when that began."""

    desired: Desired
    observed: Observed
    plan: Plan
    actuator: Actuator
    cluster: str
    at_s: float
    rested_s: float = 0.0


@dataclass(frozen=True, slots=True)
class _Before:
    """When a listing was begun, and what was running or had ended by then: what ends later belongs to the next turn."""

    at_s: float
    running: frozenset[str]
    outcomes: Mapping[str, Outcome]


@dataclass(frozen=True, slots=True)
class _Look:
    """What is wanted and what is there, as far as it is known now; `listed` is the bare listing."""

    desired: Desired
    observed: Observed
    listed: Observed


@dataclass(frozen=True, slots=True)
class _Rest:
    """What a turn saw after which nothing was left to do or to wait for: until one of these differs, nothing is."""

    desired: Desired
    listed: Observed
    record: Record


@dataclass(frozen=True, slots=True)
class Turn:
    """When to look again by time alone; None is at the next resync. `over`: the key is gone for good. `rested`: all was
    as at the last look, and that one did not fail."""

    recheck_after_s: float | None = None
    over: bool = False
    rested: bool = False


class Reconciler:
    """Only this acts. One instance serves one level; the caller sees to it that a key has one turn at a time (W2)."""

    def __init__(
        self,
        level: Level,
        catalog: Catalog,
        records: Records,
        journal: Journal,
        actions: Actions,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        self._level, self._catalog, self._records = level, catalog, records
        self._journal, self._actions, self._clock, self._rng = journal, actions, clock, rng
        self._failed_rolls = FailedRolls(catalog, records, journal, clock)
        self._sickness = Sickness()
        self._seen: dict[Key, Seen] = {}
        self._troubles: dict[Key, str] = {}
        self._rests: dict[Key, _Rest] = {}
        self._lost_s: dict[str, float] = {}
        self._drains = Drains(records, self._last_look, clock)

    def trouble(self, key: Key) -> str:
        """Why the last turn of the key failed; empty when it did not."""
        return self._troubles.get(key, "")

    def seen(self, key: Key) -> Seen | None:
        return self._seen.get(key)

    def recent_losses(self) -> Mapping[str, float]:
        """Clusters that just lost a machine, each with the seconds until its Swarm must have noticed."""
        since_s = self._clock.monotonic_s() - LOSS_NOTICED_S
        return {cluster: at_s - since_s for cluster, at_s in self._lost_s.items() if at_s > since_s}

    def _note_losses(self, resolved: Resolved, listed: Observed) -> None:
        """A machine that skep removes is no loss: it was drained first."""
        seen = self._seen.get(resolved.desired.key)
        if seen is None or resolved.desired.role is None or EVERYTHING in listed.silent:
            return
        running = {m.id for m in listed.members if m.life is Life.RUNNING}
        handled = {entry.member for entry in resolved.record.ledger.entries}
        if {m.id for m in seen.observed.members if m.life is Life.RUNNING} - running - handled:
            self._lost_s[resolved.cluster] = self._clock.monotonic_s()

    def _last_look(self, key: Key) -> tuple[Desired, Observed] | None:
        seen = self._seen.get(key)
        return (seen.desired, seen.observed) if seen else None

    def keys_on(self, cluster: str) -> tuple[Key, ...]:
        """Keys that were last seen to live on this cluster, or could not be placed."""
        return tuple(k for k, seen in self._seen.items() if seen.cluster in (cluster, ""))

    async def reconcile(self, key: Key) -> Turn:
        """One turn. SkepError when it could not be finished: nothing was begun then that is not in the ledger."""
        try:
            turn = await self._turn(key)
        except SkepError as error:
            self._troubles[key] = str(error)
            if not isinstance(error, StaleTermError):  # then somebody else numbers the events
                await self._journal.flush()
            raise
        was_in_trouble = self._troubles.pop(key, None) is not None
        return replace(turn, rested=turn.rested and not was_in_trouble)

    async def _turn(self, key: Key) -> Turn:
        world = await self._catalog.list()
        document = found(world, key)
        if document is None:
            return await self._let_go(key)
        resolved = await self._level.resolve(document, await self._records.read(key), world)
        desired, record = resolved.desired, resolved.record
        before = _Before(self._clock.monotonic_s(), self._actions.running(key), self._actions.outcomes(key))
        listed = await resolved.actuator.observe(desired)
        if self._is_at_rest(resolved, before, listed):
            self._saw_nothing_new(resolved)
            await self._journal.flush()
            return Turn(resolved.poll_s, rested=True)
        self._note_losses(resolved, listed)
        if record.observed_generation != document.generation:
            record = replace(record, ledger=ledgers.forgive(record.ledger))
        observed, settled, outcomes = self._looked(desired, listed, record.ledger, before)
        desired = remaining(desired, observed, settled.ledger)
        if document.removed and is_over(observed, settled.ledger):
            return await self._finish(document, world)
        if await self._records.is_restored(key, desired.generation):
            desired = await self._as_restored(desired, observed, settled.ledger)
        failed = why_failed(desired, observed, settled.ledger, self._clock.monotonic_s())
        if failed and await self._failed_rolls.answer(document, record, desired, failed):
            await self._journal.flush()
            return Turn(recheck_after_s=0.0)
        async with self._drains.turn(resolved.share):
            desired = replace(desired, hold_drain=await self._drains.hold(resolved.share))
            return await self._decided(
                replace(resolved, record=record), _Look(desired, observed, listed), settled, outcomes
            )

    async def _decided(self, resolved: Resolved, look: _Look, settled: ledgers.Settled, outcomes: set[str]) -> Turn:
        """Plan, write it down, and begin."""
        desired, observed, record, key = look.desired, look.observed, resolved.record, resolved.desired.key
        plan = self._planned(desired, observed, settled.ledger)
        if differs_from_backup(desired):
            kept = tuple(a for a in plan.actions if a.kind in (ActionKind.START, ActionKind.ADOPT))
            plan = replace(plan, actions=kept, notes=(Note(NoteKind.HELD, detail=desired.hold),))
        ledger, begun = ledgers.begin(settled.ledger, plan.actions, desired, self._request, self._clock.wall_s())
        stated = self._stated(record, desired, observed, plan, ledger)
        await self._records.write(stated)
        for one in news(record, stated, numbered=desired.numbered, now_s=self._clock.monotonic_s()):
            self._journal.say(key, one.reason, one.message)
            log.info("news", key=str(key), reason=one.reason, text=one.message)
        if (settled.resume or begun) and await self._catalog.get(key) is None:
            return Turn(recheck_after_s=0.0)
        self._actions.settled(key, outcomes)
        self._seen[key] = Seen(desired, observed, plan, resolved.actuator, resolved.cluster, self._clock.monotonic_s())
        self._rests[key] = _Rest(resolved.desired, look.listed, stated)
        _tell_numbers(desired, observed, settled.ledger, plan)
        self._announce(key, plan)
        for entry in (*settled.resume, *begun):
            self._start(resolved, observed, entry)
        await self._journal.flush()
        return Turn(_sooner(plan.recheck_after_s, resolved.poll_s))

    def _is_at_rest(self, resolved: Resolved, before: _Before, listed: Observed) -> bool:
        """Whether the last turn left nothing to do, to wait for or to count, and nothing differs from what it saw."""
        key = resolved.desired.key
        seen, rest = self._seen.get(key), self._rests.get(key)
        if seen is None or rest is None or seen.plan.actions or seen.plan.recheck_after_s is not None:
            return False
        if before.running or before.outcomes or resolved.desired.removed:
            return False
        books = resolved.record.ledger
        known = (rest.desired, rest.record, rest.listed)
        return not books.entries and not books.failures and known == (resolved.desired, resolved.record, listed)

    def _saw_nothing_new(self, resolved: Resolved) -> None:
        key, now_s = resolved.desired.key, self._clock.monotonic_s()
        self._sickness.unchanged(key, now_s)
        seen = self._seen[key]
        rested_s = seen.rested_s + now_s - seen.at_s
        # What stays as it was stays the same object: of ten thousand keys, new ones would keep the collector busy.
        actuator = seen.actuator if seen.actuator == resolved.actuator else resolved.actuator
        self._seen[key] = replace(seen, actuator=actuator, cluster=resolved.cluster, at_s=now_s, rested_s=rested_s)

    def _looked(
        self, desired: Desired, listed: Observed, ledger: Ledger, before: _Before
    ) -> tuple[Observed, ledgers.Settled, set[str]]:
        """What was seen, the ledger after it, and whose outcomes are settled by it."""
        outcomes = before.outcomes
        observed = self._sickness.timed(desired, listed, before.at_s)
        sight = Sight(desired, observed, before.at_s, before.running, outcomes)
        ledger = ledgers.advance(ledger, self._actions.phases(desired.key))
        settled = ledgers.settle(ledger, sight, self._clock.monotonic_s(), self._rng.random())
        awaited = {e.request for e in settled.ledger.entries if e.phase is Phase.AWAITED}
        return observed, settled, set(outcomes) - awaited

    async def _let_go(self, key: Key) -> Turn:
        """The key was freed, or there never was one. What still runs is let finish, and its end brings this back: until
        then the record says what is under way, for a spec that takes the members back."""
        if self._actions.running(key):
            return Turn()
        await self._records.erase(key)
        self._actions.settled(key, set(self._actions.outcomes(key)))
        self._drop(key)
        return Turn(over=True)

    async def _finish(self, document: SpecDocument, world: Sequence[SpecDocument]) -> Turn:
        """What was kept beside the spec goes first: after a crash in between, the spec brings this turn back."""
        await self._level.forgotten(document, world)
        await self._records.erase(document.key)
        if not await self._catalog.forget(document.key, document.generation):
            return Turn(recheck_after_s=0.0)
        self._drop(document.key)
        self._journal.say(document.key, "Removed", "deletion complete")
        await self._journal.flush()
        return Turn(over=True)

    def _drop(self, key: Key) -> None:
        self._seen.pop(key, None)
        self._rests.pop(key, None)
        self._troubles.pop(key, None)
        self._sickness.forget(key)
        self._records.forget(key)

    def _planned(self, desired: Desired, observed: Observed, ledger: Ledger) -> Plan:
        plan = make_plan(desired, observed, ledger, self._clock.monotonic_s())
        faults = check_plan(plan, desired, observed, ledger)
        if faults:
            raise BugError(f"the plan for {desired.key} failed a safety check and was not carried out: {faults[0]}")
        return plan

    async def _as_restored(self, desired: Desired, observed: Observed, ledger: Ledger) -> Desired:
        """A restored backup may be older than what runs: nothing is changed or removed for it until people say so."""
        plan = self._planned(desired, observed, ledger)
        if any(a.reason in OLDER_SPEC for a in plan.actions):
            return replace(desired, hold=_newer_than_the_backup(desired.key))
        if is_converged(desired, observed, ledger):
            await self._records.confirm(desired.key)
        return desired

    def _stated(self, record: Record, desired: Desired, observed: Observed, plan: Plan, ledger: Ledger) -> Record:
        wall_s, now_s = self._clock.wall_s(), self._clock.monotonic_s()
        done = is_converged(desired, observed, ledger) and not plan.actions
        return replace(
            record,
            observed_generation=desired.generation,
            conditions=conditions(desired, observed, ledger, plan, record.conditions, wall_s, now_s),
            ledger=ledger,
            begun=record.begun if desired.withheld else desired.generation,
            settled=desired.generation if done else record.settled,
            complete=with_complete(record, desired.generation) if done else record.complete,
            settled_image=record.image if done else record.settled_image,
            settled_image_spec=record.image_spec if done else record.settled_image_spec,
            settled_image_id=record.image_id if done else record.settled_image_id,
            settled_platforms=record.platforms if done else record.settled_platforms,
        )

    def _request(self) -> str:
        return f"{self._rng.getrandbits(64):016x}"

    def _announce(self, key: Key, plan: Plan) -> None:
        """What is done many times is said once."""
        said = Counter((a.kind.value, a.reason.value, explain_action(key.kind, a)) for a in plan.actions)
        for (kind, reason, text), count in said.items():
            told = text if count == 1 else f"{count} × {text}"
            self._journal.say(key, reason, told)
            log.info("action", key=str(key), kind=kind, reason=reason, text=told)

    def _start(self, resolved: Resolved, observed: Observed, entry: Entry) -> None:
        key = resolved.desired.key
        member = next((m for m in observed.members if m.id == entry.member), Member(entry.member))

        async def advance(phase: Phase) -> None:
            if phase is Phase.CREATED:
                self._actions.made(key, entry.request)
                return
            await self._records.advance(key, entry.request, phase)

        async def act() -> None:
            await _perform(resolved, member, entry, advance)

        self._actions.start(key, entry.request, act)

    async def preview(self, document: SpecDocument, world: Sequence[SpecDocument]) -> tuple[Desired, Observed, Plan]:
        """What the next turn would do if these were the specs: the same planner on the same values, and no acts.

        Holds are left out: they only say that something else comes first. What is refused is not.
        """
        before = await self._records.glance(document.key)
        resolved = await self._level.resolve(document, before, world)
        wanted = replace(resolved.desired, hold=resolved.refusal, hold_removal="", drains_max=0)
        is_new = before.observed_generation != document.generation
        desired, ledger = unhurried(wanted, ledgers.forgive(before.ledger) if is_new else before.ledger)
        observed = await resolved.actuator.observe(desired)
        ledger = recorded(desired, observed, ledger)
        desired = remaining(desired, observed, ledger)
        return desired, observed, make_plan(desired, observed, ledger, self._clock.monotonic_s())


def _tell_numbers(desired: Desired, observed: Observed, ledger: Ledger, plan: Plan) -> None:
    for event, count in (
        ("creating members", coming(desired, observed, ledger, plan)),
        ("removing members", going(desired, plan)),
    ):
        if count:
            log.info(event, key=str(desired.key), count=count)


def _sooner(one_s: float | None, other_s: float | None) -> float | None:
    waits = [s for s in (one_s, other_s) if s is not None]
    return min(waits) if waits else None


def differs_from_backup(desired: Desired) -> bool:
    """Whether the key is on hold because its members may be newer than the restored backup."""
    return desired.hold == _newer_than_the_backup(desired.key)


def _newer_than_the_backup(key: Key) -> str:
    return (
        f"the running {key.kind} differs from the restored backup and may be newer. Apply its current file again, or "
        f"revert it to the backup with `skep {key.kind} retry {key.name}`"
    )


async def _perform(resolved: Resolved, member: Member, entry: Entry, advance: Advance) -> None:
    actuator, desired = resolved.actuator, resolved.desired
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
