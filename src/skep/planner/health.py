"""Restarts stopped members, replaces unhealthy ones, and tracks how long each has been unhealthy (semantics.md 4.6)."""

import math
from dataclasses import dataclass, replace

from skep.model.plan import Action, ActionKind, NoteKind, Reason
from skep.model.spec import Key
from skep.model.state import EVERYTHING, HEALTH, Desired, Health, Life, Member, Observed, Role
from skep.planner.data_blocks import holds_data
from skep.planner.members import Census, health_known, is_current, is_cut_off
from skep.planner.plan_builder import PlanBuilder


def start_stopped(builder: PlanBuilder) -> None:
    """Restart stopped machines. Replace a machine after too many failed starts, unless it is a manager.

    A machine with pinned data is started again and again, beside its replacement.
    """
    for member in builder.untouched():
        if member.life is not Life.STOPPED or _is_unneeded(builder, member):
            continue
        if _will_not_start(builder.census, member) and not builder.holds(member):
            builder.remove(member, Reason.DEAD, limit=builder.census.desired.limits.parallel)
        else:
            builder.try_act(Action(ActionKind.START, Reason.STOPPED, member.slot, member.id))


def _is_unneeded(builder: PlanBuilder, member: Member) -> bool:
    """Whether a stopped machine is surplus, and so stays off. Managers are restarted, as their vote may be needed."""
    return member.id in builder.unwanted and not _votes(builder.census.desired)


def _votes(desired: Desired) -> bool:
    """Whether the members are managers of a formed Swarm."""
    return desired.role is Role.MANAGER and desired.formed


def _will_not_start(census: Census, member: Member) -> bool:
    return member.life is Life.STOPPED and not member.in_maintenance and _starts_exhausted(census, member)


def replace_beside_unstartable(builder: PlanBuilder) -> None:
    """Replace the machines with pinned data whose starts have failed, also during another attempt."""
    for member in builder.census.staying:
        if _will_not_start(builder.census, member) and builder.holds(member):
            builder.replace_beside(member)


def _starts_exhausted(census: Census, member: Member) -> bool:
    failure = census.failure(member.id, ActionKind.START)
    return not _votes(census.desired) and failure is not None and failure.count >= census.desired.limits.start_attempts


def replace_unhealthy(builder: PlanBuilder) -> None:
    """Replace unhealthy machines one at a time. If too many are unhealthy, assume another cause (N28, N29)."""
    census = builder.census
    if not health_known(census.observed) or census.desired.in_place or census.desired.hold:
        return
    sick = [m for m in census.staying if is_unhealthy_too_long(census.desired, m) and not m.unreached]
    _wake_for_the_next(builder)
    # Unhealthy machines that stay for their data no longer count once they have a replacement.
    with_data = sum(holds_data(census.desired, m) for m in sick)
    replaced = min(with_data, max(0, len(census.staying) + len(census.creating) - census.desired.size))
    if len(sick) - replaced > _unhealthy_max(census.desired):
        builder.note(NoteKind.REMEDIATION_RESTRICTED, detail=f"{len(sick)} of {census.desired.size} are unhealthy")
        return
    free = {m.id for m in builder.untouched()}
    for member in sick:
        if builder.holds(member):
            builder.replace_beside(member)
        elif member.id in free:
            builder.remove(member, Reason.UNHEALTHY, limit=1)


def start_created(builder: PlanBuilder) -> None:
    """Start containers that were only created. Remove them if they are outdated or failed to start (W28)."""
    census = builder.census
    limit = census.desired.limits.parallel
    for member in builder.untouched():
        if member.life is not Life.STOPPED or member.id in builder.unwanted:
            continue
        if not is_current(census.desired, member) and member.id not in builder.awaited:
            builder.remove(member, Reason.SUPERSEDED, limit=limit)
        elif census.start_was_refused(member):
            builder.remove(member, Reason.DEAD, limit=limit)
        else:
            builder.try_act(Action(ActionKind.START, Reason.STOPPED, member.slot, member.id))


def stop_unhealthy(builder: PlanBuilder) -> None:
    """Stop unhealthy containers. Each stop counts as an exit, so the restart back-off applies (W30, W37).

    All are stopped at once, which costs no capacity; replacements come in batches (W9). Jobs are left to exit.
    """
    desired = builder.census.desired
    if not health_known(builder.census.observed) or desired.hold or desired.once:
        return
    for member in builder.untouched():
        if member.life is not Life.RUNNING or member.health is not Health.UNHEALTHY or member.id in builder.unwanted:
            continue
        if member.foreign:
            continue
        if member.sick_s >= desired.limits.unhealthy_after_s:
            builder.try_act(Action(ActionKind.STOP, Reason.UNHEALTHY, member.slot, member.id))
        elif math.isfinite(desired.limits.unhealthy_after_s):
            builder.wake_in(desired.limits.unhealthy_after_s - member.sick_s)


def is_unhealthy_too_long(desired: Desired, member: Member) -> bool:
    """Whether a member has been unhealthy for too long, or was not healthy within the start-up time (N27)."""
    if member.life not in (Life.RUNNING, Life.PENDING) or member.in_maintenance:
        return False
    return member.sick_s > 0 and member.sick_s >= _health_timeout_s(desired, member)


def replaced_in_s(desired: Desired, member: Member) -> float:
    """Seconds until an unhealthy member is replaced (N27)."""
    return _health_timeout_s(desired, member) - member.sick_s


def _health_timeout_s(desired: Desired, member: Member) -> float:
    if member.health is Health.UNHEALTHY:
        return desired.limits.unhealthy_after_s
    return desired.limits.startup_s


def _unhealthy_max(desired: Desired) -> int:
    """The number of unhealthy members above which replacement stops (N28). `quorum` protects a single manager."""
    return max(1, desired.size // 3)


def _wake_for_the_next(builder: PlanBuilder) -> None:
    """Schedule a reconcile for the moment when the next machine has been unhealthy for too long."""
    for member in builder.census.staying:
        if member.sick_s > 0 and not member.in_maintenance:
            left_s = replaced_in_s(builder.census.desired, member)
            if left_s > 0:
                builder.wake_in(left_s)


# --- Health timers

SILENCE_S = 30.0
"""Shorter outages do not extend a rollout's deadline (W35)."""

_UNOBSERVABLE = frozenset({Life.GONE, Life.UNKNOWN})


@dataclass(frozen=True, slots=True)
class _Since:
    """The start of a member's current state, on the monotonic clock. `crashed`: the last task that had crashed."""

    well: bool
    dead: bool
    at_s: float
    crashed: str


class HealthTimers:
    """Tracks how long members have been healthy or unhealthy.

    A restart of skep resets the timers, which only delays actions.
    """

    def __init__(self) -> None:
        self._since: dict[Key, dict[str, _Since]] = {}
        self._last_observed_s: dict[Key, float] = {}
        self._heard_since: dict[Key, float] = {}
        self._silent_since: dict[Key, float] = {}

    def timed(self, desired: Desired, observed: Observed, now_s: float) -> Observed:
        """Fill in `heard_s`, `sick_s` and `well_s`. The members' timers stop while health is unknown."""
        key = desired.key
        since = self._since.setdefault(key, {})
        is_health_known = HEALTH not in observed.silent
        if not is_health_known:
            unobserved_s = now_s - self._last_observed_s.get(key, now_s)
            since.update({m: replace(s, at_s=s.at_s + unobserved_s) for m, s in since.items()})
        self._last_observed_s[key] = now_s
        members = tuple(_timed(since, m, now_s, is_health_known) for m in observed.members)
        present = {m.id for m in members}
        if EVERYTHING not in observed.silent:
            self._since[key] = {m: s for m, s in since.items() if m in present}
        return replace(observed, members=members, heard_s=self._heard_s(desired, observed, now_s))

    def _heard_s(self, desired: Desired, observed: Observed, now_s: float) -> float:
        """Seconds since the last outage, ignoring short ones."""
        key = desired.key
        if is_cut_off(desired, observed):
            self._silent_since.setdefault(key, now_s)
            return 0.0
        if now_s - self._silent_since.pop(key, now_s) >= SILENCE_S:
            self._heard_since.pop(key, None)
        return now_s - self._heard_since.setdefault(key, now_s)

    def unchanged(self, key: Key, now_s: float) -> None:
        """Record an observation in which no member changed."""
        self._last_observed_s[key] = now_s

    def forget(self, key: Key) -> None:
        self._since.pop(key, None)
        self._last_observed_s.pop(key, None)
        self._heard_since.pop(key, None)
        self._silent_since.pop(key, None)


def _timed(since: dict[str, _Since], member: Member, now_s: float, is_health_known: bool) -> Member:
    """The member with its `well_s` or `sick_s`. Restarts its timer in `since` if its state has changed.

    Exited members are timed too, to order them: engine clocks differ and can be set back.
    """
    known = since.get(member.id)
    dead = member.life is Life.DEAD
    if member.life in _UNOBSERVABLE:
        if known is not None and not known.dead:
            del since[member.id]
        return member
    # A Swarm can replace a crashed task between two observations.
    crashed = member.crash.task if member.crash and not member.crash.is_over else ""
    was_down = known is not None and known.well and crashed not in ("", known.crashed)
    if known is None or was_down or dead != known.dead or (is_health_known and known.well != member.healthy):
        known = _Since(member.healthy, dead, now_s, crashed)
        since[member.id] = known
    passed_s = now_s - known.at_s
    return replace(member, well_s=passed_s) if known.well else replace(member, sick_s=passed_s)
