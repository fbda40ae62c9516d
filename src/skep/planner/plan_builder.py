"""A plan under construction, which the planner's steps fill one after the other.

The actions of earlier steps limit those of later steps. The builder applies the limits that all steps share: back-off,
parallelism, the surge, pinned data and the managers' quorum. `members.py` defines the terms.
"""

from collections.abc import Collection
from dataclasses import replace
from functools import cached_property

from skep.model.plan import REMOVALS, Action, ActionKind, Cause, Note, NoteKind, Reason
from skep.model.state import ActionFailure, Life, Member, Role
from skep.planner import members, placement, quorum
from skep.planner.data_blocks import holds_data
from skep.planner.members import ENDED, Census, is_current, is_own_machine, proven_s
from skep.planner.placement import SourcePicker

BURST_MAX = 500
"""Most actions in flight for one object. Each is stored before it starts (W8)."""


class Unproven:
    """Numbered members that are healthy but not proven yet, except those chosen for removal (W44).

    `longest_s` is the longest healthy time among them; None if there are none.
    """

    def __init__(self, census: Census) -> None:
        desired = census.desired
        least_s = proven_s(desired)
        unproven = [m for m in census.staying if m.healthy and m.well_s < least_s] if desired.numbered else []
        self.current = {m.id for m in unproven if is_current(desired, m)}
        self.outdated = {m.id for m in unproven} - self.current
        self.longest_s = max((m.well_s for m in unproven), default=None)

    def leave(self, member: Member) -> None:
        """Account for a chosen removal."""
        self.current.discard(member.id)
        self.outdated.discard(member.id)


class PlanBuilder:
    """Collects the actions of a plan, and the notes that say why something has to wait.

    It is mutable, and never leaves the planner. The methods that add an action return whether they did.
    """

    def __init__(self, census: Census, now_s: float) -> None:
        self.census = census
        self.now_s = now_s
        self.actions: list[Action] = []
        self._notes: dict[Note, None] = {}
        self.wake_s: float | None = None
        self.unwanted: set[str] = set()
        """Surplus members, including those that cannot be removed yet. They are not restarted."""
        self.held: set[str] = set()
        """Machines that would be removed, if they did not hold pinned data."""
        self.set_aside: set[str] = set()
        """Those of them that have failed, and no longer count towards the size."""
        self.openings: set[str] = set()
        """Numbered slots to fill, including those that must wait."""
        self.removals = census.removing
        self.creations = 0
        """Drafted creations. `removals` also includes those in flight."""
        self.settled_openings: set[str] = set()
        """The `openings` to fill from the settled template."""
        self.settled_creations = 0
        """Drafted creations from the settled template."""
        self._paced = 0
        """Drafted creations that count towards the batch. Those on throttled sources do not."""
        self.total = len(census.staying) + len(census.creating)
        """The member count once all chosen and in-flight actions succeed."""
        self.going = sum(m.life not in ENDED for m in census.leaving)
        """Members whose removal is chosen or in flight. They still count against the surge (W42)."""
        self.unproven = Unproven(census)
        self.available = census.available
        """Healthy members left after the chosen removals."""

    @cached_property
    def picker(self) -> SourcePicker:
        """The sources on which numbered members may be created."""
        return SourcePicker(self.census, self.now_s)

    @cached_property
    def awaited(self) -> frozenset[str]:
        """Starting members of the settled template. The rollout keeps them until a new member is available."""
        return members.awaited(self.census, self.now_s)

    @property
    def settled_waiting(self) -> int:
        """The number of slots that are reserved for the settled template and not filled yet."""
        return len(self.settled_openings) - self.settled_creations

    def reserve_for_settled(self, slots: Collection[str]) -> None:
        """Reserve slots for the settled template, even if they cannot be filled yet."""
        self.openings.update(slots)
        self.settled_openings.update(slots)

    @cached_property
    def creations_max(self) -> int:
        """The most creations that this plan may start (W9, N39)."""
        census = self.census
        if census.desired.numbered:
            return placement.batch(census)
        return census.desired.limits.parallel - census.creations

    @property
    def notes(self) -> tuple[Note, ...]:
        """The notes, without duplicates."""
        return tuple(self._notes)

    def note(
        self, kind: NoteKind, subject: str = "", detail: str = "", retry_s: float = 0.0, cause: Cause | None = None
    ) -> None:
        """Add a note to the plan, unless it has an equal one."""
        self._notes[Note(kind, subject, detail, retry_s, cause)] = None

    def note_block(self) -> None:
        """Note why creation is blocked: a permanent refusal or a temporary hold."""
        desired = self.census.desired
        self.note(NoteKind.ROLL_REFUSED if desired.refused else NoteKind.HELD, detail=desired.hold)

    def note_silent(self, sources: Collection[str], detail: str = "") -> None:
        """Note `a, b are unreachable`, followed by `detail`."""
        told = f"{', '.join(sorted(sources))} {'is' if len(sources) == 1 else 'are'} unreachable"
        self.note(NoteKind.SOURCE_SILENT, detail=f"{told}: {detail}" if detail else told)

    def wake_in(self, seconds: float) -> None:
        """Ask for another reconcile after at most `seconds`."""
        self.wake_s = seconds if self.wake_s is None else min(self.wake_s, seconds)

    def untouched(self) -> tuple[Member, ...]:
        """Free members that no action of this plan names yet."""
        named = {a.member for a in self.actions}
        return tuple(m for m in self.census.free if m.id not in named)

    def try_act(self, action: Action) -> bool:
        """Add the action unless it is in back-off or too many actions are in flight (W8)."""
        if len(self.census.ledger.entries) + len(self.actions) >= BURST_MAX:
            return False
        if self.backing_off(action.member, action.kind):
            return False
        return self.try_change(action)

    def try_change(self, action: Action) -> bool:
        """Add the action. If it would risk the quorum, note the reason instead."""
        is_manager = self.census.desired.role is Role.MANAGER
        if is_manager and (refusal := quorum.refusal(self.census, self.actions, action)):
            self._notes[refusal] = None
            return False
        self._count(action)
        return True

    def _count(self, action: Action) -> None:
        """Append an action, and update the counts that limit later ones."""
        numbered = self.census.desired.numbered
        if action.kind is ActionKind.CREATE:
            self.creations += 1
            self.total += 1
            from_settled = bool(action.fingerprint)  # only such a creation names its template
            if from_settled:
                self.settled_creations += 1
            if numbered:
                self.picker.add(action.source, from_settled)
                if action.source not in self._throttled(from_settled):
                    self._paced += 1
        elif action.kind in REMOVALS:
            member = self.census.by_id[action.member]
            self.removals += 1
            if member.healthy:
                self.available -= 1
            self.unproven.leave(member)
            if member.life not in ENDED:
                self.total -= 1
                self.going += 1
                if numbered:
                    self.picker.leave(member)
        if numbered and action.member:
            action = replace(action, source=self.census.by_id[action.member].source)
        self.actions.append(action)

    def holds(self, member: Member) -> bool:
        """Whether a member that should go must stay for its data. If so, the plan reports it."""
        if holds_data(self.census.desired, member):
            self.held.add(member.id)
        return member.id in self.held

    def replace_beside(self, member: Member) -> None:
        """Make room for the replacement of a failed machine that stays. A logical ID cannot exist twice."""
        if self.census.desired.slots is None:
            self.set_aside.add(member.id)
            self.total -= 1

    def remove(self, member: Member, reason: Reason, *, limit: int) -> bool:
        """Drain a running member or destroy any other, with at most `limit` removals at a time (N15).

        A member that skep did not create must be adopted first, unless its whole object is deleted.
        """
        not_ours = member.foreign and member.life is not Life.GONE and reason is not Reason.REMOVED
        unreachable = member.life is Life.DEAD and member.source in self.census.observed.silent
        if is_own_machine(self.census.desired, member) and reason is not Reason.REMOVED:
            self.note(NoteKind.HELD, member.id, f"skep runs on {member.slot} and cannot remove its own machine")
            return False
        if self.holds(member):
            return False
        if not_ours or unreachable or member.id in self.census.busy or self.removals >= limit:
            return False
        kind = ActionKind.DRAIN if member.life in (Life.RUNNING, Life.PENDING) else ActionKind.DESTROY
        if any(self.backing_off(member.id, k) for k in REMOVALS) or not self._may_drain(member):
            return False
        return self.try_change(Action(kind, reason, member.slot, member.id))

    def _may_drain(self, member: Member) -> bool:
        """Whether the member's drain may start now.

        Healthy machines are drained one at a time across all groups of a Swarm (N15).
        """
        desired = self.census.desired
        if not member.healthy or not desired.drains_max:
            return True
        if desired.hold_drain:
            self.note(NoteKind.HELD, member.id, desired.hold_drain)
            return False
        under_way = sum(e.kind is ActionKind.DRAIN for e in self.census.ledger.entries)
        return under_way + sum(a.kind is ActionKind.DRAIN for a in self.actions) < desired.drains_max

    def create(self, slot: str | None, reason: Reason) -> bool:
        """Add a creation within the parallel limit. After a failure, try one at a time (N39, W33)."""
        failure = self.backing_off(slot or "", ActionKind.CREATE)
        limit = self.creations_max
        if slot is None and self.census.failure("", ActionKind.CREATE):
            limit = 1 - self.census.creations
        if failure or self.creations >= limit or self._is_full():
            return False
        return self.try_change(Action(ActionKind.CREATE, reason, slot))

    def _is_full(self) -> bool:
        """Whether the surge is used up. Members being removed count until they are gone (W42)."""
        desired = self.census.desired
        return self.total + self.going >= desired.size + desired.max_surge

    def create_numbered(self, slot: str, reason: Reason, *, from_settled: bool = False) -> bool:
        """Add a creation to the batch, or note that no source has room (W9).

        `from_settled` selects the settled template, which is not delayed by failures of the new one.
        """
        desired = self.census.desired
        throttled = self._throttled(from_settled)
        is_at_limit = self.census.creations + self.creations >= desired.limits.parallel or self._is_full()
        is_batch_full = self._paced >= self.creations_max
        # Throttled sources are outside the batches, so one of them may still take the replica.
        if is_at_limit or (is_batch_full and not throttled) or self._creation_waits(from_settled):
            return False
        source = self.picker.choose(from_settled)
        if source is None:
            if not self.picker.will_have_room():
                self._note_unplaceable()
            return False
        if is_batch_full and source not in throttled:
            return False
        fingerprint = desired.settled if from_settled else ""
        return self.try_change(Action(ActionKind.CREATE, reason, slot, source=source, fingerprint=fingerprint))

    def _throttled(self, from_settled: bool) -> frozenset[str]:
        return self.census.throttled_for_settled if from_settled else self.census.throttled

    def _creation_waits(self, from_settled: bool) -> bool:
        """Whether the object's creations are in back-off. Failures of the new template spare the settled one."""
        failure = self.census.failure("", ActionKind.CREATE)
        if from_settled and failure is not None and not failure.settled:
            return False
        return self.backing_off("", ActionKind.CREATE) is not None

    def _note_unplaceable(self) -> None:
        """Note why no source can take a replica. Sources that are wholly unreachable were noted earlier."""
        unresponsive = set(self.picker.silent) - self.census.observed.silent
        if unresponsive:
            self.note_silent(unresponsive)
        elif not self.picker.silent and not self.census.pulls:
            self.note(NoteKind.UNPLACEABLE, detail="no eligible engine is free")

    def backing_off(self, subject: str, kind: ActionKind) -> ActionFailure | None:
        """Note and return the failure that blocks this action; None if the action may run."""
        failure = self.census.failure(subject, kind)
        if failure is not None and failure.refused:
            self.note(NoteKind.ROLL_REFUSED, detail=failure.message)
            return failure
        if failure is None or failure.retry_s <= self.now_s:
            return None
        self.note(NoteKind.BACKING_OFF, subject, failure.message)
        self.wake_in(failure.retry_s - self.now_s)
        return failure
