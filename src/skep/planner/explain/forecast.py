"""Describes what happens next to each member, and when, from the planner's inputs.

The forecast decides nothing. Actions already in flight are described by their ledger entries.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import islice

from skep.model.phrases import WAITS
from skep.model.plan import ActionKind, NoteKind, Plan
from skep.model.state import EVERYTHING, ActionFailure, Desired, Entry, Health, Ledger, Life, Member, Observed
from skep.planner import members
from skep.planner.data_blocks import holds_data
from skep.planner.explain.messages import FROM_PREVIOUS, of_source
from skep.planner.health import is_unhealthy_too_long, replaced_in_s
from skep.planner.members import (
    ENDED,
    Census,
    is_current,
    is_exit_count,
    is_from_failed_rollout,
    last_exited,
    proven_s,
    take_census,
)
from skep.planner.placement import SourcePicker
from skep.planner.planner import taken_slots
from skep.planner.replicas import candidates, settled_candidates
from skep.planner.restarts import is_exhausted

NOT_REPLACED = "not replaced until you change the spec or use skep workload retry"
UNTIL_RESUMED = "kept until the rollout is resumed"
KEPT = "kept for its logs"


@dataclass(frozen=True, slots=True)
class Next:
    """A member's next step. `text` has no subject (`replaced`), and is empty if nothing is expected.

    `at_s` is on the planner's clock; 0 if the step waits for an event. `error` is the last error.
    """

    text: str = ""
    at_s: float = 0.0
    error: str = ""


@dataclass(frozen=True, slots=True)
class MissingMember:
    """A missing member. `entry` is its creation, if that has started."""

    slot: str
    next: Next
    entry: Entry | None = None


@dataclass(frozen=True)
class Forecast:
    """The forecast from one observation, taken at `look_s` and read at `now_s`, both on the planner's clock.

    `lost_s` gives the time at which each unreachable source will count as lost.
    """

    desired: Desired
    observed: Observed
    ledger: Ledger
    plan: Plan
    look_s: float
    now_s: float
    lost_s: Mapping[str, float]

    def of(self, member: Member) -> Next:
        """A member's next step; empty if there is only the action in flight."""
        entry = self.entry_of(member)
        if entry is not None:
            return self._again(entry)
        failed = self._failures.get(member.id)
        if failed is not None:
            return Next("retried", failed.retry_s, failed.message)
        held = self._held(member)
        if held:
            return Next(WAITS(why=held))
        if member.life is Life.UNKNOWN:
            return self._of_unreachable(member)
        if member.life is Life.STOPPED or self.desired.stopped:
            return Next("" if self.desired.stopped else "started")
        return self._by_kind(member)

    def _by_kind(self, member: Member) -> Next:
        if self.desired.numbered:
            return self._of_numbered(member)
        if holds_data(self.desired, member):
            return self._of_holder(member)
        if self.desired.hosts:
            return self._of_host(member)
        return self._of_machine(member)

    def entry_of(self, member: Member) -> Entry | None:
        """The action in flight on a member, including its creation."""
        return self._entries.get(member.id) or self._entries.get(member.request)

    @cached_property
    def openings(self) -> tuple[MissingMember, ...]:
        """Missing members and the rollout's next surge; empty if the listing failed. Cattle have empty slots."""
        if EVERYTHING in self.observed.silent or self.desired.in_place or self.desired.stopped:
            return ()
        begun = [MissingMember(e.slot or "", self._again(e), e) for e in self._census.creating]
        return (*begun, *(MissingMember(slot, self._opened(slot)) for slot in self._empty()))

    def restarts(self, slot: str | None) -> ActionFailure | None:
        """A numbered slot's count of consecutive exits, with the last message (W30)."""
        failure = self._census.failure(slot or "", ActionKind.START)
        return failure if failure is not None and is_exit_count(failure) and failure.count else None

    # --- Shared by containers and machines

    @cached_property
    def _census(self) -> Census:
        return take_census(self.desired, self.observed, self.ledger)

    @cached_property
    def _entries(self) -> Mapping[str, Entry]:
        """Ledger entries by member ID and by request ID."""
        entries = self.ledger.entries
        return {e.request: e for e in entries} | {e.member: e for e in entries if e.member}

    @cached_property
    def _failures(self) -> Mapping[str, ActionFailure]:
        """Failures in back-off, by subject."""
        return {f.subject: f for f in self.ledger.failures if f.subject and f.retry_s > self.now_s}

    def _again(self, entry: Entry) -> Next:
        """The retry of a failed action. A numbered creation waits for the back-off of its source and of its object."""
        subjects = [entry.member or entry.slot or ""]
        if entry.kind is ActionKind.CREATE:
            subjects = [entry.source, ""] if self.desired.numbered else [entry.slot or ""]
        failures = [f for s in subjects if (f := self._census.failure(s, entry.kind)) is not None and f.message]
        due = max(failures, key=lambda f: f.retry_s, default=None)
        if due is None:
            return Next()
        return Next("retried", due.retry_s, due.message) if due.retry_s > self.now_s else Next(error=due.message)

    def _held(self, member: Member) -> str:
        """The reason why this member, or the whole deletion, is on hold."""
        if self.desired.removed and self.desired.hold_removal:
            return self.desired.hold_removal
        noted = {NoteKind.WAITING_FOR_QUORUM, NoteKind.HELD, NoteKind.ROLL_REFUSED}
        names = {member.id, member.slot} - {"", None}
        return next((n.detail for n in self.plan.notes if n.kind in noted and n.subject in names), "")

    def _of_unreachable(self, member: Member) -> Next:
        """The next step for a member on an unreachable source (W35, W36)."""
        if self.observed.partitioned:
            return Next("kept: most engines are unreachable; assuming a network partition")
        if self.desired.removed or not self.desired.numbered:
            return Next(f"waits until {member.source or 'its plugin or engine'} responds")
        lost_s = self.lost_s.get(member.source)
        return Next("declared lost and replaced", 0.0 if lost_s is None else max(self.now_s, lost_s))

    def _opened(self, slot: str) -> Next:
        """The next step for an empty slot."""
        if self.desired.hold:
            return Next(WAITS(why=self.desired.hold))
        if slot in self._settled_numbers:
            coming = self._of_number(slot)
            return replace(coming, text=f"{coming.text} ({FROM_PREVIOUS})")
        return self._of_number(slot) if self.desired.numbered else self._of_slot(slot)

    def _empty(self) -> Sequence[str]:
        """The slots to fill whose creation has not started."""
        desired = self.desired
        census = self._census
        room = desired.size - len(census.staying) - len(census.creating)
        if desired.removed:
            return ()
        if desired.numbered:
            kept = len(self._settled_numbers)
            return (*self._settled_numbers, *self._empty_numbers(max(room, self._room_to_roll()) - kept))
        if desired.slots is None:
            return [""] * max(0, room)
        taken = taken_slots(census)
        return [slot for slot in desired.slots if slot not in taken]

    # --- Containers

    @cached_property
    def _settled_numbers(self) -> Sequence[str]:
        """The slots that `replicas.fill_from_settled` would take."""
        census = self._census
        desired = self.desired
        room = desired.size + desired.max_surge - len(census.staying) - len(census.creating)
        room = min(room, members.settled_to_create(census, census.available, self.now_s))
        return list(islice(settled_candidates(census, *self._taken_numbers), max(0, room)))

    @cached_property
    def _awaited(self) -> frozenset[str]:
        return members.awaited(self._census, self.now_s)

    @cached_property
    def _is_unproven(self) -> bool:
        return members.uses_settled(self._census, self.now_s)

    def _empty_numbers(self, room: int) -> Sequence[str]:
        """The slots that `replicas.fill` would take after that."""
        held, vacated = self._taken_numbers
        return list(islice(candidates(self._census, held.union(self._settled_numbers), vacated), max(0, room)))

    @cached_property
    def _taken_numbers(self) -> tuple[set[str | None], set[str | None]]:
        """Two sets of slots: those in use or completed, and those being vacated."""
        census = self._census
        held = {m.slot for m in census.staying} | self.desired.done
        held |= {e.slot for e in self.ledger.entries if e.kind is ActionKind.CREATE}
        return held, {m.slot for m in census.leaving if m.life not in ENDED}

    def _room_to_roll(self) -> int:
        """The number of new replicas that the rollout may create now."""
        desired = self.desired
        census = self._census
        if not census.outdated or desired.paused or desired.hold:
            return 0
        total = len(census.staying) + len(census.creating)
        new = len(census.current) + sum(is_current(desired, e) for e in census.creating)
        return min(desired.size + desired.max_surge - total, desired.size - new + len(self._settled_numbers))

    def _of_number(self, slot: str) -> Next:
        """The next step for a missing container."""
        from_settled = slot in self._settled_numbers
        ended = self.restarts(slot)
        refused = self._census.failure("", ActionKind.CREATE)
        if ended is not None and ended.settled and not from_settled:
            ended = None  # exits of the settled template do not delay the new one
        why = ended.message if ended else ""
        if self.observed.unlisted:
            return Next(f"waits for the container list of {_names(self.observed.unlisted)}", error=why)
        if ended is not None and is_exhausted(self.desired, ended):
            return Next(NOT_REPLACED, error=why)
        if ended is not None and ended.retry_s > self.now_s:
            return Next("replaced", ended.retry_s, why)
        if refused is not None and refused.retry_s > self.now_s and (refused.settled or not from_settled):
            return Next("retried", refused.retry_s, refused.message)
        return self._placed(why, from_settled)

    def _placed(self, why: str, from_settled: bool) -> Next:
        """The next step for a replica that needs an engine (W32, W34)."""
        picker = SourcePicker(self._census, self.now_s)
        pulls = self._census.pulls
        if picker.choose(from_settled) is not None:
            return Next("created next", error=why)
        if pulls:
            due = min(pulls.values(), key=lambda f: (f.retry_s, f.subject))
            asked = Next(f"image pull retried on {due.subject}", due.retry_s, of_source(due.subject, due.message))
            return asked if due.retry_s > self.now_s else Next("created next", error=asked.error)
        if picker.will_have_room():
            return Next("created after another replica is removed", error=why)
        if picker.silent:
            return Next(f"created when {_names(picker.silent)} responds", error=why)
        return Next("created when an eligible engine is free", error=why)

    def _of_numbered(self, member: Member) -> Next:
        if member.life in ENDED:
            return self._of_dead(member)
        if self.desired.removed:
            return Next("removed")
        if not is_current(self.desired, member):
            return self._of_old(member)
        coming = Next() if self.desired.once else self._of_new(member)
        return Next(UNTIL_RESUMED) if coming == Next() and self.desired.withheld else coming

    def _of_new(self, member: Member) -> Next:
        """The next step for an up-to-date container (W37, W44)."""
        if member.health is Health.UNHEALTHY:
            held = self.desired.hold
            return Next(f"kept: {held}") if held else Next("stopped and replaced")
        if member.life is Life.RUNNING and member.health is Health.UNKNOWN:
            return Next("counts as available when its health check passes")
        least_s = proven_s(self.desired) if self._census.outdated else self.desired.limits.min_ready_s or 0.0
        if member.healthy and member.well_s < least_s:
            return Next("counts as available", self.look_s + least_s - member.well_s)
        return Next()

    def _of_dead(self, member: Member) -> Next:
        if member.completed or member.slot in self.desired.done:
            return Next(KEPT)
        if self.desired.removed:
            return Next("removed")
        if self._last_exited.get(member.slot) != member:
            return Next("removed")
        successor = self._successors.get(member.slot or "")
        if successor is not None:
            return successor
        kept = member.slot in self._occupied or self._is_unproven or is_from_failed_rollout(self.desired, member)
        return Next(KEPT) if kept else Next("removed")

    @cached_property
    def _last_exited(self) -> Mapping[str | None, Member]:
        """The last exited container of each slot. It represents the slot until the next creation starts."""
        return last_exited(self._census.dead)

    @cached_property
    def _successors(self) -> Mapping[str, Next]:
        return {o.slot: o.next for o in self.openings if o.entry is None}

    @cached_property
    def _occupied(self) -> frozenset[str | None]:
        return frozenset({m.slot for m in self._census.staying} | {e.slot for e in self._census.creating})

    def is_shown_on_exited_row(self, opening: MissingMember) -> bool:
        """Whether the row of the slot's last exited container already shows the next step."""
        return opening.entry is None and bool(opening.slot) and opening.slot in self._last_exited

    def _of_old(self, member: Member) -> Next:
        if self.desired.paused:
            return Next(UNTIL_RESUMED)
        if self.desired.hold:
            return Next(f"kept: {self.desired.hold}")
        if member.id in self._awaited:
            return Next(f"kept while it starts ({FROM_PREVIOUS})")
        return Next("removed when a new replica is available" if member.healthy else "removed")

    # --- Machines

    def _of_slot(self, slot: str) -> Next:
        """The next step for a missing machine."""
        failure = self._census.failure(slot, ActionKind.CREATE)
        if failure is None:
            return Next("created next")
        if failure.retry_s > self.now_s:
            return Next("retried", failure.retry_s, failure.message)
        return Next("retried next", error=failure.message)

    def _of_machine(self, member: Member) -> Next:
        desired = self.desired
        kinds = {n.kind for n in self.plan.notes}
        if desired.removed or member.life in ENDED:
            return Next("removed")
        if is_unhealthy_too_long(desired, member) and not member.unreached:
            restricted = NoteKind.REMEDIATION_RESTRICTED in kinds
            return Next("kept: too many machines are unhealthy") if restricted else Next("queued for replacement")
        if not is_current(desired, member):
            return self._of_old_machine(kinds)
        if member.drift:
            return Next("repaired in place")
        return self._of_unhealthy(member) if member.sick_s > 0 else Next()

    def _of_unhealthy(self, member: Member) -> Next:
        if member.in_maintenance:
            return Next("kept while drained")
        if member.unreached:
            return Next("kept until skep can reach it")
        return Next("replaced if still unhealthy", self.look_s + replaced_in_s(self.desired, member))

    def _of_holder(self, member: Member) -> Next:
        """The next step for a machine with pinned data."""
        if member.healthy and is_current(self.desired, member):
            return Next("repaired in place" if member.drift else "")
        return Next(f"kept for volume {', '.join(member.volumes)}")

    def _of_host(self, member: Member) -> Next:
        if not is_current(self.desired, member):
            if self.desired.frees:
                return Next("freed")
            return Next("demoted" if member.moves_to else "removed")
        if member.life is Life.GONE:
            return Next("joined again after its old node is removed")
        return Next() if member.healthy else Next("kept: skep never replaces a host")

    def _of_old_machine(self, kinds: set[NoteKind]) -> Next:
        if self.desired.in_place:
            return Next("updated in place")
        if self.desired.paused:
            return Next(UNTIL_RESUMED)
        if NoteKind.ROLL_REFUSED in kinds:
            return Next("kept: the new spec is refused")
        return Next("queued for replacement")


def _names(sources: Sequence[str] | frozenset[str]) -> str:
    return ", ".join(sorted(sources))
