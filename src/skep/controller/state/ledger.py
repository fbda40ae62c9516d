"""Updates a key's ledger: its actions in flight, failures and back-off. No I/O.

An entry is stored before its action starts. It stays until the action has finished and a later listing confirms the
result. A crash or a stale listing therefore causes no duplicates (W13-W17). Start with `begin` and `settle`.

A *slot* is a member's fixed place, such as a replica's number. A *source* is the engine that holds a member, and it
is *silent* if it did not answer the listing. `desired.numbered` marks a workload of containers on plain Engines,
and `desired.in_place` a Swarm service. `unit` is a random number in [0, 1) for the jitter of back-offs.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace

from skep.model.errors import NoImageError, NotReadyError, RejectedError, SpecRefusedError, UnavailableError, shortened
from skep.model.plan import REMOVALS, Action, ActionKind
from skep.model.state import (
    EVERYTHING,
    HEALTH,
    ActionFailure,
    Desired,
    Entry,
    Ledger,
    Life,
    Member,
    Observed,
    Phase,
    RecentFailures,
    Role,
)
from skep.planner import placement
from skep.planner.explain.conditions import next_progress
from skep.planner.members import (
    ENDED,
    is_current,
    is_exit_count,
    is_settled,
    record_completions,
    without_completed_slots,
)
from skep.planner.placement import is_at_rest
from skep.planner.render.service_spec import LEFT_SO, spec_fields
from skep.planner.restarts import (
    RESTART_CAP_S,
    UNSEEN,
    count_exits,
    create_delay_s,
    ended,
    record_seen_exits,
    reset_count,
    start_delay_s,
)

MESSAGE_MAX = 1000
"""Maximum characters of a stored error."""


def remembered(error: Exception | None) -> str:
    """Return the error's shortened text, or "" for None."""
    return shortened(str(error or ""), MESSAGE_MAX)


# --- Failures

NOT_READY_RETRY_S = 1.0
"""Retry delay for an action that waits for a dependency. Waiting does not count as a failure."""

TRIES_MAX = 5
"""Unanswered attempts after which a creation moves to another engine, if one is usable (W34)."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """How an action ended, on the monotonic clock; `error` is None for success."""

    request: str
    ended_s: float
    error: Exception | None = None


@dataclass(frozen=True, slots=True)
class Observation:
    """An observation, its start time, and the actions that were running or finished at that time."""

    desired: Desired
    observed: Observed
    began_s: float
    running: frozenset[str]
    outcomes: Mapping[str, Outcome]


def _has_no_listing(observation: Observation) -> bool:
    """Whether the listing failed completely."""
    return EVERYTHING in observation.observed.silent


def subject(entry: Entry, desired: Desired) -> str:
    """Return the subject that a failure is counted for: the member, the slot, or "" for the whole key.

    A failure to create a container is counted for its engine.
    """
    if desired.numbered and entry.kind is ActionKind.CREATE:
        return entry.source
    return entry.member or entry.slot or ""


class Listing:
    """The listed members, indexed by ID, request and slot."""

    def __init__(self, observed: Observed, ledger: Ledger) -> None:
        leaving = {e.member for e in ledger.entries if e.kind in REMOVALS}
        self.by_id = {m.id: m for m in reversed(observed.members)}
        self.requests = frozenset(m.request for m in observed.members)
        self.unmarked = frozenset(m.slot for m in observed.members if not m.request)
        """Slots of members that carry no request."""
        self.made = {m.request: m for m in reversed(observed.members) if m.request and m.life is not Life.GONE}
        """Members by the request that created them. A machine may exist before its Init has finished."""
        staying = [m for m in observed.members if m.life not in ENDED and m.id not in leaving]
        self.active = len(staying)
        """The number of members that stay. `settle` adds the pending creations."""
        self.coming = frozenset(m.request for m in staying)
        """The requests of the members that stay."""


_NO_FAILURE = ActionFailure("", ActionKind.CREATE, 0, 0.0, "")
"""Placeholder for no failure."""


class FailureCounter:
    """Counts failures and successes while a ledger is being settled."""

    def __init__(self, observation: Observation, ledger: Ledger, now_s: float, unit: float) -> None:
        self._observation = observation
        self._ledger = ledger
        self._unit = unit
        self.now_s = now_s
        self.listing = Listing(observation.observed, ledger)
        self.failures = {(f.subject, f.kind): f for f in ledger.failures}
        self.streak = ledger.streak
        self._applied = ledger.applied
        self._refusing: list[str] = []
        """The source of each creation that was refused."""

    def remember(self, entry: Entry, outcome: Outcome) -> None:
        """Note how an action ended."""
        if outcome.error is None and entry.kind in (ActionKind.UPDATE, ActionKind.CREATE, ActionKind.ADOPT):
            self._applied = entry.fingerprint
        key = (subject(entry, self._observation.desired), entry.kind)
        if isinstance(outcome.error, NotReadyError):
            count = self.failures[key].count if key in self.failures else 0
            self.failures[key] = ActionFailure(*key, count, self.now_s + NOT_READY_RETRY_S, remembered(outcome.error))
        elif self._observation.desired.numbered and entry.kind is ActionKind.CREATE:
            self._remember_numbered(entry, outcome.error)
        elif self._observation.desired.numbered and entry.kind is ActionKind.START:
            self._remember_start(entry, outcome.error)
        elif entry.kind is ActionKind.START:
            # A start counts as failed until the member is healthy, so that a crash loop backs off (W30).
            self._failed(key, start_delay_s, outcome.error)
        elif outcome.error is not None:
            self._failed(key, create_delay_s, outcome.error)
        elif drift := self._remaining_drift(entry):
            self._failed(key, create_delay_s, RejectedError(drift))
        else:
            self.failures.pop(key, None)

    def _remaining_drift(self, entry: Entry) -> str:
        """Describe drift that remains right after an update. Repeating the update is futile, so it backs off."""
        member = self.listing.by_id.get(entry.member)
        if entry.kind is not ActionKind.UPDATE or member is None or not self._observation.desired.in_place:
            return ""
        fields = spec_fields(path for path in member.drift if path not in LEFT_SO)
        if not fields or not member.fingerprint == entry.fingerprint == self._observation.desired.fingerprint:
            return ""
        return f"the service was updated, but still differs from the spec in {', '.join(fields)}"

    def _failed(
        self,
        key: tuple[str, ActionKind],
        delay_s: Callable[[int, float], float],
        error: Exception | None,
        request: str = "",
    ) -> None:
        """Count one more failure, and set the time of its retry."""
        count = self.failures[key].count + 1 if key in self.failures else 1
        retry_s = self.now_s + delay_s(count, self._unit)
        is_refused = isinstance(error, SpecRefusedError)
        self.failures[key] = ActionFailure(*key, count, retry_s, remembered(error), request, refused=is_refused)

    def _remember_numbered(self, entry: Entry, error: Exception | None) -> None:
        """Record the outcome of creating a container.

        A rejection backs off the whole key and lowers the engine's priority (W10, W33). A missing response backs off
        only the engine, and `counted` names the unanswered request (W26).
        """
        on_key = ("", ActionKind.CREATE)
        on_source = (entry.source, ActionKind.CREATE)
        is_old = is_settled(self._observation.desired, entry)
        if error is None:
            self._remember_created(on_key, on_source, is_old)
            return
        if isinstance(error, NoImageError):
            self._remember_pull(on_source, error, is_old)
            return
        self.streak = 0
        if self.failures.get(on_source, _NO_FAILURE).pull:
            del self.failures[on_source]
        if isinstance(error, UnavailableError):
            self._failed(on_source, create_delay_s, error, entry.request)
            return
        self._refusing.append(entry.source)
        was_old = self.failures.get(on_key, _NO_FAILURE).settled
        self._failed(on_source, start_delay_s, error)
        self._failed(on_key, create_delay_s, error)
        self.failures[on_key] = replace(self.failures[on_key], settled=was_old or is_old)

    def _remember_created(
        self, on_key: tuple[str, ActionKind], on_source: tuple[str, ActionKind], is_old: bool
    ) -> None:
        """Clear failures after a creation. Success with the settled template keeps the new template's back-off."""
        for key in (on_key, on_source):
            failure = self.failures.pop(key, None)
            if failure is not None and is_old and (failure.pull or key == on_key):
                self.failures[key] = replace(failure, settled=False)

    def _remember_pull(self, on_source: tuple[str, ActionKind], error: NoImageError, is_old: bool) -> None:
        """Back off only this engine after a failed pull: 10, 20, … 300 s. Concurrent failures count once (W32)."""
        known = self.failures.pop(on_source, _NO_FAILURE)
        if not known.pull:
            self.streak = 0
            known = _NO_FAILURE
        is_old = is_old or known.settled
        if known.retry_s > self.now_s:
            self.failures[on_source] = replace(known, settled=is_old)
            return
        retry_s = self.now_s + start_delay_s(known.count + 1, self._unit)
        self.failures[on_source] = ActionFailure(
            *on_source, known.count + 1, retry_s, remembered(error), pull=True, settled=is_old
        )

    def _remember_start(self, entry: Entry, error: Exception | None) -> None:
        """Count a rejected start as an exit of the slot. An unanswered start is retried."""
        member = self.listing.by_id.get(entry.member)
        if error is None or isinstance(error, UnavailableError) or member is None or member.slot is None:
            if error is not None:
                self._failed((entry.member, ActionKind.START), create_delay_s, error)
            return
        key = (member.slot, ActionKind.START)
        failure = ended(self.failures.get(key), member.slot, member, remembered(error), self.now_s, self._unit)
        self.failures[key] = replace(failure, settled=is_settled(self._observation.desired, member))

    def gives_up(self, entry: Entry) -> bool:
        """Whether to move a creation elsewhere, because a reachable engine keeps leaving it unanswered.

        If the engine creates the container late, the container is not started and shows in a later listing.
        """
        desired = self._observation.desired
        silent = self._observation.observed.silent
        if not desired.numbered or entry.kind is not ActionKind.CREATE or entry.request in self.listing.made:
            return False
        failure = self.failures.get((entry.source, ActionKind.CREATE))
        tried = failure is not None and failure.counted == entry.request and failure.count >= TRIES_MAX
        return tried and entry.source not in silent and any(map(self._is_usable, desired.sources))

    def _is_usable(self, source: str) -> bool:
        """Whether the engine is reachable, has no failures, and has room."""
        desired = self._observation.desired
        observed = self._observation.observed
        bad = observed.silent | observed.lost | placement.failing(self._ledger, self.now_s)
        if source in bad or (source, ActionKind.CREATE) in self.failures:
            return False
        held = sum(m.source == source and m.life not in ENDED for m in observed.members)
        held += sum(e.source == source and e.kind is ActionKind.CREATE for e in self._ledger.entries)
        return not desired.per_source_max or held < desired.per_source_max

    def closed(self, entries: tuple[Entry, ...]) -> Ledger:
        """Return the updated ledger, with only these entries."""
        desired = self._observation.desired
        observed = self._observation.observed
        ledger = replace(self._ledger, entries=entries, applied=self._applied_fingerprint())
        if not _has_no_listing(self._observation):
            ledger = record_completions(desired, observed, replace(ledger, entries=self._ledger.entries))
            desired = without_completed_slots(desired, observed, ledger)
            ledger = replace(ledger, entries=entries)
        if desired.numbered and not _has_no_listing(self._observation):
            self.failures = count_exits(desired, observed, self._ledger, self.failures, self.now_s, self._unit)
            ledger = replace(ledger, ended=record_seen_exits(ledger.ended, observed))
        is_kept = self._delays_stop if desired.stopped else self._still_matters
        failures = tuple(filter(is_kept, self.failures.values()))
        ledger = replace(ledger, failures=failures)
        ledger = replace(ledger, streak=self.streak) if desired.numbered else replace(ledger, streak=0, ended=())
        ledger = replace(ledger, setbacks=self._setbacks(failures))
        ledger = replace(ledger, progress=next_progress(desired, observed, ledger, self.now_s))
        if (
            desired.numbered
            and not _has_no_listing(self._observation)
            and is_at_rest(desired, observed, ledger, self.now_s)
        ):
            return replace(ledger, streak=0, failures=tuple(f for f in failures if f.subject or is_exit_count(f)))
        return ledger

    def _setbacks(self, failures: tuple[ActionFailure, ...]) -> tuple[RecentFailures, ...]:
        """Update the failure history used for placement. A deleted key needs none (W34)."""
        desired = self._observation.desired
        before = self._ledger
        if not desired.numbered or desired.removed:
            return ()
        ended_on = placement.ended_on(before.failures, failures, self.listing.by_id)
        return placement.record_setbacks(before.setbacks, (*self._refusing, *ended_on), desired.sources, self.now_s)

    def _applied_fingerprint(self) -> str:
        """Return the fingerprint last applied to the service.

        A template that the Swarm runs without rollback or failure counts as applied, even if the response was lost. It
        is not sent again if tasks fail later.
        """
        desired = self._observation.desired
        given = [
            m for m in self._observation.observed.members if m.fingerprint == desired.fingerprint and not m.foreign
        ]
        is_given = desired.in_place and any(not m.rolled_back and not m.failed for m in given)
        return desired.fingerprint if is_given else self._applied

    def _delays_stop(self, failure: ActionFailure) -> bool:
        """Whether a stopped workload keeps the failure: it is about a member that still runs, and not about an update.

        Exit counts stay too, so that a start does not run a failed job again.
        """
        member = self.listing.by_id.get(failure.subject)
        runs = member is not None and member.life is Life.RUNNING
        return is_exit_count(failure) or (runs and failure.kind is not ActionKind.UPDATE)

    def _still_matters(self, failure: ActionFailure) -> bool:
        """Whether the failure stays in the ledger of an object that is not stopped."""
        desired = self._observation.desired
        observed = self._observation.observed
        if failure.kind is ActionKind.CREATE:
            return not desired.removed and (not desired.numbered or self._is_of_a_source(failure))
        if desired.numbered and is_exit_count(failure):
            return not desired.removed
        member = self.listing.by_id.get(failure.subject)
        if member is None:
            return not observed.complete
        if failure.kind is ActionKind.STOP and member.life in ENDED:
            return False
        if failure.kind is ActionKind.UPDATE and desired.in_place and is_current(desired, member) and not member.drift:
            return member.rolled_back or bool(member.failed)
        return not (failure.kind in (ActionKind.START, ActionKind.STOP) and member.healthy)

    def _is_of_a_source(self, failure: ActionFailure) -> bool:
        """Whether a creation failure still counts. An engine's failures expire (W34)."""
        if not failure.subject:
            return True
        return failure.subject in self._observation.desired.sources and self.now_s < failure.retry_s + RESTART_CAP_S


# --- Actions in flight

LISTING_AGE_S = 10.0
"""How long to wait for a finished action to show in a listing.

Plugins may answer from a cache, and InfraKit polls at this interval (W16, W17).
"""


@dataclass(frozen=True, slots=True)
class Settled:
    """The updated ledger. `resume` lists the entries to run again with the same request ID."""

    ledger: Ledger
    resume: tuple[Entry, ...] = ()


def settle(ledger: Ledger, observation: Observation, now_s: float, unit: float) -> Settled:
    """Drop finished entries, record failures, and find the entries to resume. `unit` is random in [0, 1)."""
    counter = FailureCounter(observation, ledger, now_s, unit)
    counter.listing.active += sum(_is_on_its_way(e, observation, counter.listing) for e in ledger.entries)
    entries: list[Entry] = []
    resume: list[Entry] = []
    for entry in ledger.entries:
        outcome = observation.outcomes.get(entry.request)
        if outcome is not None:
            counter.remember(entry, outcome)
        done = outcome is not None and outcome.error is None
        if entry.request in observation.running:
            entries.append(entry)
        elif _is_open(entry, outcome, observation, counter.listing) and not counter.gives_up(entry):
            kept = replace(entry, phase=_phase(entry, outcome))
            entries.append(kept)
            if not done and entry.kind is ActionKind.CREATE and _is_unseen(entry, counter.listing):
                counter.listing.active += 1
            if not done and _is_due(kept, counter, observation):
                resume.append(kept)
        elif done and entry.kind is ActionKind.CREATE:
            counter.streak += 1
    return Settled(counter.closed(tuple(entries)), tuple(resume))


def _is_on_its_way(entry: Entry, observation: Observation, listing: Listing) -> bool:
    """Whether a running or finished creation is not listed yet. It has priority over interrupted ones (W42)."""
    outcome = observation.outcomes.get(entry.request)
    done = outcome is not None and outcome.error is None
    is_on = entry.request in observation.running or (done and _is_open(entry, outcome, observation, listing))
    return entry.kind is ActionKind.CREATE and is_on and _is_unseen(entry, listing)


def _is_unseen(entry: Entry, listing: Listing) -> bool:
    return entry.request not in listing.requests


def _phase(entry: Entry, outcome: Outcome | None) -> Phase:
    """Return the entry's next phase. An awaited action that failed when repeated after a crash starts over."""
    if outcome is None:
        return entry.phase
    if outcome.error is None:
        return Phase.AWAITED
    return Phase.BEGUN if entry.phase is Phase.AWAITED else entry.phase


def _is_open(entry: Entry, outcome: Outcome | None, observation: Observation, listing: Listing) -> bool:
    """Whether an action that is not running stays in the ledger. Without a listing, creations and removals stay."""
    if _has_no_listing(observation):
        return entry.kind is ActionKind.CREATE or entry.kind in REMOVALS
    if outcome is not None and outcome.error is None:
        return observation.began_s < outcome.ended_s + LISTING_AGE_S and not _shows_result(entry, observation, listing)
    made = listing.made.get(entry.request)
    if entry.kind is ActionKind.CREATE and (outcome is None or _may_have_acted(outcome.error) or made is not None):
        return _is_wanted(entry, made, observation, listing)
    begun = outcome is None or _may_have_acted(outcome.error)
    if (
        observation.desired.numbered
        and outcome is None
        and entry.kind is ActionKind.DRAIN
        and entry.phase is Phase.BEGUN
    ):
        # The stop was never sent, and other replicas may have exited since. Let the planner decide again (W42).
        return False
    return begun and entry.kind in REMOVALS and entry.member in listing.by_id


def _shows_result(entry: Entry, observation: Observation, listing: Listing) -> bool:
    """Whether the listing shows the action's result. Members without a request ID are matched by slot."""
    if entry.kind in REMOVALS:
        silent = observation.observed.silent
        heard = entry.source not in silent if observation.desired.numbered else not silent
        return heard and entry.member not in listing.by_id
    if entry.kind is ActionKind.CREATE:
        return entry.request in listing.requests or entry.slot in listing.unmarked
    return True


def _may_have_acted(error: Exception | None) -> bool:
    """Whether the result is unknown, so that the action is repeated with the same request ID (W26).

    This includes removals, because the replacement may already exist.
    """
    return isinstance(error, UnavailableError | NotReadyError)


def _is_wanted(entry: Entry, made: Member | None, observation: Observation, listing: Listing) -> bool:
    """Whether to resume a creation. If its spec or slot is obsolete, the planner removes any partial result."""
    desired = observation.desired
    if made is not None and not desired.removed and desired.role is Role.MANAGER and not desired.hosts:
        # A manager that never joined looks like an unreachable one. Let it finish, then remove it.
        return True
    is_emptied = desired.role is Role.WORKER and desired.size == 0
    if desired.removed or desired.stopped or is_emptied or (made is None and _left_a_node(entry, observation)):
        return False
    if not (entry.fingerprint == desired.fingerprint or is_settled(desired, entry)):
        return False
    if made is not None and (made.life is Life.DEAD or made.sick_s >= desired.limits.startup_s):
        return False
    if desired.numbered and not _has_a_place(entry, observation):
        return False
    is_coming = entry.request in listing.coming or listing.active < desired.size + desired.max_surge
    return is_coming if desired.slots is None else entry.slot in desired.slots


def _left_a_node(entry: Entry, observation: Observation) -> bool:
    """Whether the new manager joined and then vanished. Its node must leave Raft before it is replaced (N6)."""
    gone = [m for m in observation.observed.members if m.life is Life.GONE and m.slot in (entry.slot, None)]
    return observation.desired.role is Role.MANAGER and bool(gone)


def _has_a_place(entry: Entry, observation: Observation) -> bool:
    """Whether the entry's engine is still eligible and not lost (W35)."""
    return entry.source in observation.desired.sources and entry.source not in observation.observed.lost


def _is_due(entry: Entry, counter: FailureCounter, observation: Observation) -> bool:
    """Whether an unfinished action may run again now: its engine responds, and its back-off is over."""
    desired = observation.desired
    is_creation = entry.kind is ActionKind.CREATE
    if _has_no_listing(observation) or (is_creation and desired.hold):
        return False
    if is_creation and desired.role is Role.MANAGER and desired.formed and HEALTH in observation.observed.silent:
        # The manager may have joined and died, which cannot be checked now (N3).
        return entry.request in counter.listing.made
    if entry.source and entry.source in observation.observed.silent:
        return False
    failure = counter.failures.get((subject(entry, observation.desired), entry.kind))
    return failure is None or failure.retry_s <= counter.now_s


def forgive(ledger: Ledger) -> Ledger:
    """Reset the back-off for a new generation, even if the Swarm rolled the same template back before (F5).

    Earlier exits do not count against the new generation (W47).
    """
    kept = tuple(reset_count(f) for f in ledger.failures if is_exit_count(f))
    return replace(ledger, failures=kept, applied="", streak=0, setbacks=(), ended=UNSEEN)


def begin(
    ledger: Ledger, actions: Iterable[Action], desired: Desired, request: Callable[[], str], wall_s: float
) -> tuple[Ledger, tuple[Entry, ...]]:
    """Add the actions to the ledger. Returns the ledger and the new entries."""
    entries = tuple(
        Entry(
            request=request(),
            kind=a.kind,
            reason=a.reason,
            generation=desired.generation,
            slot=a.slot,
            member=a.member,
            fingerprint=a.fingerprint or desired.fingerprint,
            replace_sha="" if a.fingerprint else desired.replace_sha,
            began_s=wall_s,
            source=a.source,
            host=a.host,
        )
        for a in actions
    )
    return replace(ledger, entries=ledger.entries + entries), entries


def advance(ledger: Ledger, phases: Mapping[str, Phase]) -> Ledger:
    """Return the ledger with the given phases set, by request ID."""
    entries = tuple(replace(e, phase=phases[e.request]) if e.request in phases else e for e in ledger.entries)
    return replace(ledger, entries=entries)
