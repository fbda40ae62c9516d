"""Classifies an object's members and orders them for removal.

Terms used throughout the planner:

slot: a member's place in its object: a machine's logical ID, or a container's replica number.
numbered: containers on plain Engines, whose slots are 1, 2, 3, …
pets, cattle: machines with and without logical IDs.
source: the engine or plugin that reports a member. It is *silent* while it is unreachable, and *lost* once
    that has lasted so long that its members count as absent.
current, outdated: created from the desired template, or from another. A *fingerprint* is a template's hash.
foreign: not created by skep, and yet to be adopted.
hold: a reason why nothing may be created now.
proven: healthy for long enough to take the place of an outdated member.
settled template: the last template that was fully rolled out. Until a new member is proven, missing replicas
    are created from it, so a bad release costs no capacity after an exit or a scale-up. In all other respects
    its members are outdated (W42, W45, W49).
"""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from skep.model.plan import REMOVALS, ActionKind
from skep.model.state import EVERYTHING, HEALTH, ActionFailure, Desired, Entry, Health, Ledger, Life, Member, Observed
from skep.model.swarm.nodes import Availability

_LIVES_IN_REMOVAL_ORDER = (Life.GONE, Life.DEAD, Life.STOPPED, Life.PENDING, Life.UNKNOWN, Life.RUNNING)
REMOVAL_RANK = {life: worth for worth, life in enumerate(_LIVES_IN_REMOVAL_ORDER)}
"""Removal rank of each life; the lowest is removed first (semantics.md 3.4)."""

NUMBER_DIGITS_MAX = 9
"""The most digits in a replica number. Labels are untrusted text, and no workload has a billion members."""

ENDED = frozenset({Life.GONE, Life.DEAD})
"""Members in these states do not count towards the size (W7)."""


GRACE_S = 60.0
"""After a restart of skep or an outage, a rollout gets this long plus MinReady before it can be overdue (W46)."""

PROVEN_S = 2.0
"""Default healthy time before a new container may take the place of an old one. Docker reports a container without a
health check as healthy at once, and most broken ones exit within a second (W44)."""


LASTING_MAX_S = 30.0
"""Cap on the healthy time that earlier exits can require of a member. MinReady may ask for more."""


@dataclass(frozen=True)
class Census:
    """An object's members, in disjoint classes.

    staying: alive or unknown, and not being removed.
    leaving: being removed.
    gone: only a cluster membership is left.
    dead: exited containers, some of them kept for their logs.
    creating: creations in flight whose member is not listed yet or has exited (a retry creates it again).
    """

    desired: Desired
    observed: Observed
    ledger: Ledger
    staying: tuple[Member, ...]
    leaving: tuple[Member, ...]
    gone: tuple[Member, ...]
    dead: tuple[Member, ...]
    creating: tuple[Entry, ...]

    @cached_property
    def busy(self) -> frozenset[str]:
        """IDs of members with an action in flight."""
        requests = {e.request for e in self.ledger.entries if e.kind is ActionKind.CREATE}
        acted_on = {e.member for e in self.ledger.entries if e.member}
        return frozenset(acted_on | {m.id for m in self.observed.members if m.request in requests})

    @cached_property
    def late_at_s(self) -> float:
        """The progress deadline on the monotonic clock; infinite without a rollout (W46)."""
        progress = self.ledger.progress
        limit_s = self.desired.limits.progress_s
        if not limit_s or progress is None or progress.complete or progress.generation != self.desired.generation:
            return math.inf
        return progress.since_s + limit_s

    @cached_property
    def grace_left_s(self) -> float:
        """The rest of the grace period after a restart of skep or an outage."""
        limits = self.desired.limits
        return max(0.0, min(limits.progress_s, GRACE_S + (limits.min_ready_s or 0.0)) - self.observed.heard_s)

    def late_in_s(self, now_s: float) -> float:
        """Seconds until the rollout is overdue; 0 once it is (W46)."""
        return max(0.0, self.late_at_s - now_s, self.grace_left_s)

    @cached_property
    def by_id(self) -> Mapping[str, Member]:
        return {m.id: m for m in self.observed.members}

    @cached_property
    def current(self) -> tuple[Member, ...]:
        return tuple(m for m in self.staying if is_current(self.desired, m))

    @cached_property
    def outdated(self) -> tuple[Member, ...]:
        return tuple(m for m in self.staying if not is_current(self.desired, m))

    @cached_property
    def available(self) -> int:
        """The number of healthy members that stay."""
        return sum(m.healthy for m in self.staying)

    @cached_property
    def ready(self) -> tuple[Member, ...]:
        """Members that have been healthy for at least MinReady (W44)."""
        least_s = self.desired.limits.min_ready_s or 0.0
        return tuple(m for m in self.staying if m.healthy and m.well_s >= least_s)

    @cached_property
    def free(self) -> tuple[Member, ...]:
        """Members that may be acted on: their state is known and no action is in flight."""
        return tuple(m for m in self.staying if m.life is not Life.UNKNOWN and m.id not in self.busy)

    @property
    def removing(self) -> int:
        """The number of removals in flight."""
        return sum(e.kind in REMOVALS for e in self.ledger.entries)

    @cached_property
    def creations(self) -> int:
        """The number of creations in flight."""
        return sum(e.kind is ActionKind.CREATE for e in self.ledger.entries)

    @cached_property
    def unresponsive(self) -> frozenset[str]:
        """Sources that did not respond to their last creation (W26)."""
        return frozenset(f.subject for f in self.ledger.failures if f.kind is ActionKind.CREATE and f.counted)

    @cached_property
    def pulls(self) -> Mapping[str, ActionFailure]:
        """Failed image pulls, by source (W32)."""
        return {f.subject: f for f in self.ledger.failures if f.pull}

    @cached_property
    def throttled(self) -> frozenset[str]:
        """Sources that get one creation at a time, outside the batches."""
        return self.unresponsive.union(self.pulls)

    @cached_property
    def throttled_for_settled(self) -> frozenset[str]:
        """Like `throttled`, but for the settled template, which has its own image."""
        return self.unresponsive.union(source for source, failure in self.pulls.items() if failure.settled)

    def start_was_refused(self, member: Member) -> bool:
        """Whether a failed start was counted as an exit. The member is then replaced after the back-off (W30)."""
        failure = self.failure(member.slot or "", ActionKind.START)
        return failure is not None and failure.counted == member.id

    @cached_property
    def _failures(self) -> Mapping[tuple[str, ActionKind], ActionFailure]:
        return {(f.subject, f.kind): f for f in reversed(self.ledger.failures)}

    def failure(self, subject: str, kind: ActionKind) -> ActionFailure | None:
        """The recorded failure of this kind of action on a member, slot or source. "" is the whole object."""
        return self._failures.get((subject, kind))


def take_census(desired: Desired, observed: Observed, ledger: Ledger) -> Census:
    """Classify the members. They are sorted by ID, so that no result depends on the listing order."""
    members = sorted(observed.members, key=lambda m: m.id)
    leaving_ids = {e.member for e in ledger.entries if e.kind in REMOVALS}
    seen = {m.request for m in members if m.request and m.life not in ENDED}
    others = [m for m in members if m.id not in leaving_ids]
    ended = [m for m in others if m.life in ENDED]
    return Census(
        desired=desired,
        observed=observed,
        ledger=ledger,
        staying=tuple(m for m in others if m.life not in ENDED),
        leaving=tuple(m for m in members if m.id in leaving_ids),
        gone=tuple(m for m in ended if not _is_exited_container(desired, m)),
        dead=tuple(m for m in ended if _is_exited_container(desired, m)),
        creating=tuple(e for e in ledger.entries if e.kind is ActionKind.CREATE and e.request not in seen),
    )


def _is_exited_container(desired: Desired, member: Member) -> bool:
    """Whether this is an exited container, whose logs may still be useful."""
    return desired.numbered and member.life is Life.DEAD


def is_current(desired: Desired, member: Member | Entry) -> bool:
    """Whether a member is up to date: its fingerprint or its `replace_sha` matches.

    A numbered member must also be on an eligible source. New constraints affect only members that violate them (W39).
    """
    if desired.numbered and member.source not in desired.sources:
        return False
    if member.fingerprint == desired.fingerprint:
        return True
    return bool(member.replace_sha) and member.replace_sha == desired.replace_sha


def proven_s(desired: Desired) -> float:
    """How long a numbered member must be healthy before an outdated one is removed for it."""
    return lasting_s(desired.limits.min_ready_s)


def lasting_s(min_ready_s: float | None) -> float:
    """How long a workload must be converged before `skep wait` succeeds: as long as in a rollout (W54)."""
    return PROVEN_S if min_ready_s is None else min_ready_s


def is_from_failed_rollout(desired: Desired, member: Member) -> bool:
    """Whether an exited member belongs to a failed rollout, so that its logs may show the cause (W47)."""
    return bool(desired.undone or desired.given_up) and not is_current(desired, member)


def follows_newest(desired: Desired, member: Member) -> bool:
    """Whether a member has the newest template. While that is withheld, `desired` describes the previous one."""
    return is_current(desired, member) != desired.withheld


def removal_order(desired: Desired, member: Member) -> tuple[int, bool, bool, bool, bool, float, str]:
    """Sort key for removal: not running, unhealthy, outdated, not the leader, drained, newest (N34, N8).

    Unhealthy members are always removed before healthy ones (W18).
    """
    return (
        REMOVAL_RANK[member.life],
        member.health is Health.HEALTHY,
        is_current(desired, member),
        member.leader,
        member.node is None or member.node.availability is Availability.ACTIVE,
        -member.created_s,
        member.id,
    )


def keep_order(desired: Desired, member: Member) -> tuple[bool, int, bool, float, str]:
    """Sort key for duplicates in a slot, best first: healthy, then up to date, then oldest (W24).

    A member on an unreachable source sorts before all others, because it cannot be removed.
    """
    return (
        member.life is not Life.UNKNOWN,
        -_health_rank(member),
        not is_current(desired, member),
        member.created_s,
        member.id,
    )


def _health_rank(member: Member) -> int:
    """Rank a member: healthy above running or starting, and those above all others."""
    if member.healthy:
        return 3
    return 1 if member.life in (Life.RUNNING, Life.PENDING) else 0


def health_known(observed: Observed) -> bool:
    """Whether the members' health could be read."""
    return HEALTH not in observed.silent


def has_stopped(observed: Observed) -> bool:
    """Whether every member is known to have stopped. A lost source may still run its containers."""
    is_known = observed.complete and not (observed.unlisted or observed.lost or observed.deployed_elsewhere)
    return is_known and all(m.life is Life.STOPPED or m.life in ENDED for m in observed.members)


def is_cut_off(desired: Desired, observed: Observed) -> bool:
    """Whether outages make progress impossible: a partition, or no eligible source is reachable (W46)."""
    away = observed.silent | observed.lost
    return EVERYTHING in away or observed.partitioned or (bool(desired.sources) and away.issuperset(desired.sources))


def number_of(slot: str | None) -> int | None:
    """The replica number of a slot label; None if the label is not a valid number."""
    plain = slot is not None and slot.isascii() and slot.isdecimal() and len(slot) <= NUMBER_DIGITS_MAX
    if slot is None or not plain:
        return None
    return int(slot) or None


def is_newer(one: Member, other: Member) -> bool:
    """Whether `one` exited after `other`, as skep observed it. The engines' clocks may disagree."""
    return (-one.sick_s, one.created_s, one.id) > (-other.sick_s, other.created_s, other.id)


def last_exited(exited: Iterable[Member]) -> dict[str | None, Member]:
    """The member of each slot that exited last."""
    last: dict[str | None, Member] = {}
    for member in exited:
        if member.slot not in last or is_newer(member, last[member.slot]):
            last[member.slot] = member
    return last


def is_own_machine(desired: Desired, member: Member) -> bool:
    """Whether skep runs on this machine, and so could not finish removing it (infrakit-compat.md 7, #838)."""
    return bool(desired.own) and member.slot == desired.own and member.life is Life.RUNNING


def is_exit_count(failure: ActionFailure) -> bool:
    """Whether this failure is a slot's exit count rather than a failed action."""
    return failure.kind is ActionKind.START and bool(failure.counted)


# --- Falling back to the settled template


def is_settled(desired: Desired, member: Member | Entry) -> bool:
    """Whether an outdated member has the settled template."""
    is_old = member.fingerprint == desired.settled and not is_current(desired, member)
    return bool(desired.settled) and is_old and member.source in desired.sources


def uses_settled(census: Census, now_s: float) -> bool:
    """Whether missing replicas are created from the settled template.

    No new member may be proven yet. Also, an old member must be healthy or starting, or the rollout must be overdue: if
    all old members fail, the new template may be the fix.
    """
    desired = census.desired
    if not desired.settled or desired.paused or desired.removed or desired.once or _is_proven(census):
        return False
    serving = any(m.healthy and is_settled(desired, m) for m in census.staying)
    if serving or settled_starting(census) or settled_in_flight(census):
        return True
    return not census.late_in_s(now_s)  # the rollout is overdue


def _is_proven(census: Census) -> bool:
    """Whether an up-to-date member has been healthy for long enough."""
    least_s = proven_s(census.desired)
    return any(m.healthy and m.well_s >= least_s for m in census.current)


def settled_starting(census: Census) -> tuple[Member, ...]:
    """Members of the settled template that are still starting."""
    return tuple(m for m in census.staying if is_settled(census.desired, m) and _is_coming(census, m))


def _is_coming(census: Census, member: Member) -> bool:
    """Whether a member is still starting: neither healthy nor failed."""
    if member.life is Life.STOPPED:
        return not census.start_was_refused(member)
    return member.life not in ENDED and not member.healthy and member.health is not Health.UNHEALTHY


def settled_in_flight(census: Census) -> int:
    """The number of unlisted creations from the settled template."""
    return sum(is_settled(census.desired, e) for e in census.creating)


def lacking(census: Census, available: int) -> int:
    """The gap between `available` and the required minimum. Unreachable members are not missing (W35)."""
    desired = census.desired
    unreachable = sum(m.life is Life.UNKNOWN and not is_settled(desired, m) for m in census.staying)
    return max(0, desired.size - desired.max_unavailable - available - unreachable)


def settled_to_create(census: Census, available: int, now_s: float) -> int:
    """The number of replicas to create from the settled template, if there is room."""
    if not uses_settled(census, now_s):
        return 0
    return max(0, lacking(census, available) - len(settled_starting(census)) - settled_in_flight(census))


def awaited(census: Census, now_s: float) -> frozenset[str]:
    """IDs of the starting settled members that are needed. The rollout keeps them although they are outdated."""
    if not uses_settled(census, now_s):
        return frozenset()
    arriving = sorted(settled_starting(census), key=lambda m: (m.life is not Life.RUNNING, m.created_s, m.id))
    return frozenset(m.id for m in arriving[: lacking(census, census.available)])


# --- Removal order


def first_to_go(census: Census, members: Iterable[Member], awaited: Collection[str] = frozenset()) -> list[Member]:
    """Sort members in removal order. `awaited` members outlast other unavailable ones (W18, W24)."""
    if not census.desired.numbered:
        return sorted(members, key=lambda m: removal_order(census.desired, m))
    places = _numbered_order(census, awaited)
    return sorted(members, key=lambda m: places[m.id])


def _numbered_order(census: Census, awaited: Collection[str]) -> Mapping[str, int]:
    """Removal ranks: unavailable, not running, unhealthy, outdated, duplicate, on the fullest source, least proven.

    Each member is ranked by how many would remain on its source, so the spread stays even after every removal.
    """
    duplicates = _duplicates(census)
    restarts = _restarts(census)

    def worth(member: Member) -> tuple[bool, int, bool, bool, int]:
        counts = member.healthy or member.id in awaited
        well = member.health is Health.HEALTHY
        current = is_current(census.desired, member)
        return (counts, REMOVAL_RANK[member.life], well, current, -duplicates[member.id])

    def proof(member: Member) -> tuple[int, int, float, str]:
        """Least proven first: by healthy time in powers of two, then restarts, then age (W18)."""
        age = int(member.well_s).bit_length()
        return (age, -restarts.get(member.slot, 0), -member.created_s, member.id)

    left: Counter[str] = Counter()
    keys = {}
    for member in sorted(census.staying, key=lambda m: (worth(m), proof(m)), reverse=True):
        keys[member.id] = (worth(member), -left[member.source], proof(member))
        left[member.source] += 1
    return {member: place for place, member in enumerate(sorted(keys, key=lambda m: keys[m]))}


def _duplicates(census: Census) -> Mapping[str, int]:
    """Rank within each slot: 0 is kept, and the highest is removed first (W24)."""
    found: Counter[str | None] = Counter()
    ranks = {}
    for member in sorted(census.staying, key=lambda m: keep_order(census.desired, m)):
        ranks[member.id] = found[member.slot] if member.slot is not None else 0
        found[member.slot] += 1
    return ranks


def _restarts(census: Census) -> Mapping[str | None, int]:
    """The number of consecutive exits in each slot."""
    return {f.subject: f.count for f in census.ledger.failures if is_exit_count(f)}


# --- Jobs


def record_completions(desired: Desired, observed: Observed, ledger: Ledger) -> Ledger:
    """Add a job's new completions to the ledger. Containers stopped by skep do not count (W54).

    Completions belong to one template. They are stored because the container may be removed or its engine lost. A hold
    keeps them: a temporary refusal changes the fingerprint, though not the template.
    """
    if desired.in_place:
        return _record_service_completion(desired, observed, ledger)
    if not (desired.once or desired.may_complete):
        return replace(ledger, completed=(), completed_of="")
    if desired.hold and ledger.completed_of not in ("", desired.fingerprint):
        return ledger
    leaving = {e.member for e in ledger.entries if e.kind in REMOVALS}
    ended = {
        m.slot
        for m in observed.members
        if m.completed and m.slot and m.id not in leaving and is_current(desired, m) and number_of(m.slot)
    }
    known = set(ledger.completed) if ledger.completed_of == desired.fingerprint else set()
    if not desired.once:  # a container that was started by hand is supervised again
        known -= {m.slot for m in observed.members if m.life is Life.RUNNING and is_current(desired, m)}
    slots = sorted(known | {slot for slot in ended if slot}, key=int)
    return replace(ledger, completed=tuple(slots), completed_of=desired.fingerprint)


def _record_service_completion(desired: Desired, observed: Observed, ledger: Ledger) -> Ledger:
    """Record in the ledger whether a Swarm service has completed.

    A service completes as a whole. One that is no job is supervised again once it runs with the same spec.
    """
    is_unknown = not desired.fingerprint if observed.members else bool(desired.hold)
    if is_unknown or not observed.complete:
        return ledger
    for member in (m for m in observed.members if is_current(desired, m) and not m.foreign):
        is_known = bool(ledger.completed) and ledger.completed_of == desired.fingerprint
        is_restarted = member.running and not (desired.once or observed.drifted)
        if member.finished or (is_known and not is_restarted):
            return replace(ledger, completed=(member.slot or "",), completed_of=desired.fingerprint)
    return replace(ledger, completed=(), completed_of="")


def without_completed_slots(desired: Desired, observed: Observed, ledger: Ledger) -> Desired:
    """Subtract a job's completed slots from the desired state.

    A slot with a live container is not done: the list may be stale, and a second run after a lost engine may finish.
    """
    is_counted = (desired.once or desired.may_complete) and not (desired.removed or desired.in_place)
    if not is_counted or ledger.completed_of != desired.fingerprint:
        return desired
    occupied = {m.slot for m in observed.members if m.life not in ENDED and is_current(desired, m)}
    done = frozenset([slot for slot in ledger.completed if slot not in occupied][: desired.size])
    return replace(desired, size=desired.size - len(done), done=done)
