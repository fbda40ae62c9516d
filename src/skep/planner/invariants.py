"""Checks every plan against the safety rules before its first action runs.

The check shares no code with the planner and does its own counting. The duplication is deliberate.

Each function in `_RULES` is one rule. Its docstring states the rule, and it yields a sentence for each
violation. `members.py` defines the terms: numbered, source, proven and settled template.
"""

from collections import Counter
from collections.abc import Iterator

from skep.model.plan import REMOVALS, Action, ActionKind, HostChange, Plan, Reason
from skep.model.state import EVERYTHING, HEALTH, Desired, Entry, Health, Ledger, Life, Member, Observed, Phase, Role

ENDED = (Life.GONE, Life.DEAD)


PROVEN_S = 2.0
"""Default healthy time before a new container may take the place of an old one (W44)."""


def check_plan(plan: Plan, desired: Desired, observed: Observed, ledger: Ledger) -> tuple[str, ...]:
    """Describe each rule that the plan would break; empty for a safe plan."""
    view = View(plan, desired, observed, ledger)
    return tuple(fault for rule in _RULES for fault in rule(view))


class View:
    """The check's own classification of members.

    `alive` members are not being removed; `leaving` ones are. `promised` are creations in flight that are not listed
    yet. This plan removes `taken` and leaves `staying`.
    """

    def __init__(self, plan: Plan, desired: Desired, observed: Observed, ledger: Ledger) -> None:
        self.plan = plan
        self.desired = desired
        self.observed = observed
        self.ledger = ledger
        self.by_id = {m.id: m for m in observed.members}
        self.creating = [e for e in ledger.entries if e.kind is ActionKind.CREATE]
        self.creates = [a for a in plan.actions if a.kind is ActionKind.CREATE]
        self.removals = [a for a in plan.actions if a.kind in REMOVALS]
        self.removing = {e.member for e in ledger.entries if e.kind in REMOVALS}
        self.alive = [m for m in observed.members if m.life not in ENDED and m.id not in self.removing]
        self.leaving = [m for m in observed.members if m.life not in ENDED and m.id in self.removing]
        requests = {m.request for m in observed.members if m.life not in ENDED}
        self.promised = [e for e in self.creating if not e.request or e.request not in requests]
        self.failures = {(f.subject, f.kind): f for f in ledger.failures}
        self.taken = [self.by_id[a.member] for a in self.removals if a.member in self.by_id]

        taken = {m.id for m in self.taken}
        self.staying = [m for m in self.alive if m.id not in taken]

    def is_settled(self, member: Member | Entry) -> bool:
        """Whether an outdated member has the settled template, and is on an eligible source."""
        settled = self.desired.settled
        placed = member.source in self.desired.sources
        return bool(settled) and placed and member.fingerprint == settled and not self.is_current(member)

    def is_current(self, member: Member | Entry) -> bool:
        """Whether a member is up to date."""
        misplaced = self.desired.numbered and member.source not in self.desired.sources
        same_template = not misplaced and member.fingerprint == self.desired.fingerprint
        same_machine = not misplaced and member.replace_sha == self.desired.replace_sha != ""
        return same_template or same_machine


# --- Rules for numbered members


def _stops(view: View) -> Iterator[str]:
    """Only unhealthy numbered members are stopped, unless a user has stopped the workload."""
    if view.desired.stopped:
        return
    for action in view.plan.actions:
        member = view.by_id.get(action.member)
        if action.kind is not ActionKind.STOP or member is None:
            continue
        sick = member.life is Life.RUNNING and member.health is Health.UNHEALTHY
        if not view.desired.numbered or not sick or action.reason is not Reason.UNHEALTHY:
            yield f"{member.id} would be stopped without a reason"
        if member.foreign:
            yield f"{member.id} was not created by skep and would be stopped"


def _numbers(view: View) -> Iterator[str]:
    """Every creation fills a free slot, and no slot is filled twice (W24, W38)."""
    if not view.desired.numbered:
        return
    held = {m.slot for m in view.observed.members if m.life not in (Life.GONE, Life.DEAD)}
    held |= {e.slot for e in view.creating}
    for slot, count in Counter(a.slot for a in view.creates).items():
        if slot is None or not slot.isdecimal():
            yield f"{slot} is not a number"
        if count > 1 or slot in held:
            yield f"slot {slot} would be filled twice"
        if slot in view.desired.done:
            yield f"slot {slot} has completed and would be filled again"
    for slot in {a.slot for a in view.creates if _is_over(view, a)}:
        yield f"slot {slot} has no restart attempts left and would be filled again"


def _is_over(view: View, action: Action) -> bool:
    """Whether a slot has no restart attempts left. Exits of the settled template do not count for the new one."""
    failure = view.failures.get((action.slot or "", ActionKind.START))
    most = view.desired.limits.restarts_max
    counts = failure is not None and (bool(action.fingerprint) or not failure.settled)
    return failure is not None and counts and 0 < most <= failure.count


def _sources(view: View) -> Iterator[str]:
    """A creation needs a reachable source with room, and container lists from all sources (W35)."""
    if not view.desired.numbered:
        return
    seen = view.observed
    most = view.desired.per_source_max
    held = Counter(m.source for m in view.observed.members if m.life not in (Life.GONE, Life.DEAD))
    held.update(e.source for e in view.promised)
    held.update(a.source for a in view.creates)
    for source in {a.source for a in view.creates}:
        if source not in view.desired.sources:
            yield f"{source or '(none)'} is not an eligible engine"
        elif source in seen.silent or source in seen.lost:
            yield f"{source} is unreachable and would get a new replica"
        if most and held[source] > most:
            yield f"there would be {held[source]} on {source}, and the limit is {most}"
    if view.creates and seen.unlisted:
        yield "a replica would be created before every engine has listed its containers"


def _batches(view: View) -> Iterator[str]:
    """Batches grow 1, 2, 4, 8, and return to 1 after a failure. A starting container is a success (W9, W10)."""
    if not view.desired.numbered or not view.creates:
        return
    failed = ("", ActionKind.CREATE) in view.failures
    asked = [e for e in view.creating if not _is_throttled(view, e.source, view.is_settled(e))]
    made = 0 if failed else sum(e.phase is Phase.CREATED for e in asked)
    pending = len(asked) - made
    streak = 0 if failed else view.ledger.streak + made
    begun = _paced(view)
    # The batch size by the streak of successes. From 15 on, any size is allowed.
    most = next((size for least, size in ((15, begun), (7, 8), (3, 4), (1, 2)) if streak >= least), 1)
    if begun > most:
        yield f"{begun} would be created at once after {streak} successful creations"
    if pending and begun and streak < 15:
        yield "a batch would begin before the last one has ended"


def _paced(view: View) -> int:
    """The number of this plan's creations that count towards the batch."""
    return sum(not _is_throttled(view, a.source, bool(a.fingerprint)) for a in view.creates)


def _is_throttled(view: View, source: str, settled: bool) -> bool:
    """Whether a source left a creation unanswered or failed to pull this template's image."""
    failure = view.failures.get((source, ActionKind.CREATE))
    return failure is not None and bool(failure.counted or (failure.pull and (failure.settled or not settled)))


def _pulls(view: View) -> Iterator[str]:
    """After a failed pull, a source gets one creation at a time (W32, W33)."""
    pulls = {f.subject: f.settled for f in view.ledger.failures if f.pull}
    tries = Counter(e.source for e in view.creating if not view.is_settled(e) or pulls.get(e.source))
    asked = (a.source for a in view.creates if not a.fingerprint or pulls.get(a.source))
    for source, count in Counter(asked).items():
        if source in pulls and count + tries[source] > 1:
            yield f"{source} could not pull the image and would retry {count + tries[source]} times at once"


def _proofs(view: View) -> Iterator[str]:
    """Only proven members can take the place of healthy outdated ones (W42, W44)."""
    desired = view.desired
    reasons = (Reason.OUTDATED, Reason.SURPLUS)
    old = {a.member for a in view.removals if a.reason in reasons}
    going = [m for m in view.taken if m.id in old and m.healthy and not view.is_current(m)]
    if not desired.numbered or desired.removed or not going:
        return
    least_s = PROVEN_S if desired.limits.min_ready_s is None else desired.limits.min_ready_s
    left = [m for m in view.alive if m.healthy and m not in going]
    proven = any(m.well_s >= least_s for m in going)
    # If none of the removed members is proven itself, any healthy outdated one makes up for it.
    sure = sum(m.well_s >= least_s or (not proven and not view.is_current(m)) for m in left)
    if sure < desired.size - desired.max_unavailable:
        yield f"{going[0].id} would be removed, and only {sure} have proven to be available"


def _settled_fallback(view: View) -> Iterator[str]:
    """Until a new member is proven, the settled template fills the gap to the required minimum and no more.

    The check has no clock, so in an overdue rollout it allows these creations without requiring them (W42, W45).
    """
    made = [a for a in view.creates if a.fingerprint]
    if any(a.fingerprint != view.desired.settled for a in made):
        yield "a replica would be created from neither the desired nor the previous template"
    missing = _missing_settled(view)
    if len(made) > missing:
        yield f"{len(made)} would be created from the previous template, and {missing} are missing"
    left = missing - len(made)
    total = len(view.staying) + len(view.promised) + len(view.creates)
    is_new = len(view.creates) > len(made) and _has_settled(view)
    if is_new and left > 0 and total + left > view.desired.size + view.desired.max_surge:
        yield f"{left} are needed from the previous template, and new ones would take their room"


def _missing_settled(view: View) -> int:
    """The number of replicas that may be created from the settled template."""
    desired = view.desired
    least_s = PROVEN_S if desired.limits.min_ready_s is None else desired.limits.min_ready_s
    if not desired.settled or not desired.numbered or desired.paused or desired.once or desired.removed:
        return 0
    if any(m.healthy and view.is_current(m) and m.well_s >= least_s for m in view.alive):
        return 0
    coming = sum(view.is_settled(m) and _may_serve_soon(view, m) for m in view.alive)
    coming += sum(map(view.is_settled, view.promised))
    serving = sum(m.healthy for m in view.staying)
    unreachable = sum(m.life is Life.UNKNOWN and not view.is_settled(m) for m in view.alive)
    return max(0, desired.size - desired.max_unavailable - serving - coming - unreachable)


def _has_settled(view: View) -> bool:
    """Whether a member of the settled template is healthy, starting or being created."""
    alive = any(view.is_settled(m) and (m.healthy or _may_serve_soon(view, m)) for m in view.alive)
    return alive or any(view.is_settled(e) for e in view.promised)


def _may_serve_soon(view: View, member: Member) -> bool:
    """Whether a member is still starting: neither healthy nor failed."""
    slot = view.failures.get((member.slot or "", ActionKind.START))
    refused = member.life is Life.STOPPED and slot is not None and slot.counted == member.id
    return not (refused or member.healthy or member.health is Health.UNHEALTHY)


def _keeps_last_exited(view: View) -> Iterator[str]:
    """A slot that is in use or will be filled keeps its last exited container for the logs."""
    if not view.desired.numbered or view.desired.removed:
        return
    last = _last_exited(view)
    removed = {a.member for a in view.removals} & {m.id for m in last.values()}
    if not removed:
        return
    used = {m.slot for m in view.observed.members if m.life not in (Life.GONE, Life.DEAD)} | _due(view, last)
    used |= {e.slot for e in view.promised} | {a.slot for a in view.creates} | view.desired.done
    for slot, member in last.items():
        if member.id in removed and slot in used:
            yield f"{member.id} would be removed, but is the last exited container of slot {slot}"


def _due(view: View, last: dict[str, Member]) -> set[str]:
    """The lowest slots with an exit, one for each missing replica."""
    held = {m.slot for m in view.staying} | {e.slot for e in view.creating} | {a.slot for a in view.creates}
    occupied = {m.slot for m in view.observed.members if m.life not in (Life.GONE, Life.DEAD)}
    counted = {f.subject for f in view.ledger.failures if f.kind is ActionKind.START and f.counted and f.count}
    empty = sorted((s for s in counted | (last.keys() - occupied) if s.isdecimal() and s not in held), key=int)
    return set(empty[: max(0, view.desired.size - len(view.staying) - len(view.promised) - len(view.creates))])


def _last_exited(view: View) -> dict[str, Member]:
    dead = [m for m in view.observed.members if m.life is Life.DEAD and m.id not in view.removing]
    return {m.slot: m for m in sorted(dead, key=lambda m: (-m.sick_s, m.created_s, m.id)) if m.slot is not None}


def _never_restarts_exited(view: View) -> Iterator[str]:
    """An exited container is never restarted or updated."""
    for action in view.plan.actions:
        member = view.by_id.get(action.member)
        if member is not None and member.life is Life.DEAD and action.kind not in REMOVALS:
            yield f"{member.id} has exited and can only be removed"


NUMBERED_RULES = (
    _stops,
    _numbers,
    _sources,
    _batches,
    _pulls,
    _proofs,
    _settled_fallback,
    _keeps_last_exited,
    _never_restarts_exited,
)
"""The rules for containers on plain Engines. For groups and services, they only forbid stopping a member."""


# --- Rules for all members


def _identity(view: View) -> Iterator[str]:
    """The plan is for this object and generation."""
    if (view.plan.key, view.plan.generation) != (view.desired.key, view.desired.generation):
        yield "the plan is for another key or generation"


def _subjects(view: View) -> Iterator[str]:
    """Every action except a creation names an observed member that has no other action."""
    under_way = {e.member for e in view.ledger.entries if e.member}
    creating = {e.request for e in view.creating}
    for member, count in Counter(a.member for a in view.plan.actions if a.member).items():
        seen = view.by_id.get(member)
        if seen is None:
            yield f"{member} was not seen"
        elif member in under_way or (seen.request and seen.request in creating):
            yield f"another action is under way on {member}"
        if count > 1:
            yield f"{member} is acted on {count} times"
    for action in view.plan.actions:
        if not action.member and action.kind is not ActionKind.CREATE:
            yield f"a {action.kind} names no member"


def _silence(view: View) -> Iterator[str]:
    """An unreachable member is never treated as absent, or acted on."""
    if EVERYTHING in view.observed.silent and view.plan.actions:
        yield "the plan has actions although the members could not be listed"
    for action in view.plan.actions:
        member = view.by_id.get(action.member)
        if member is not None and (member.life is Life.UNKNOWN or member.source in view.observed.silent):
            yield f"{member.id} would be acted on while its source is unreachable"
    if HEALTH in view.observed.silent and not view.desired.removed:
        for member in view.taken:
            if member.life is Life.RUNNING:
                yield f"{member.id} would be removed while its health is unknown"


def _drains(view: View) -> Iterator[str]:
    """Healthy machines are drained one at a time across all groups of a Swarm (N15)."""
    most = view.desired.drains_max
    drained = [a.member for a in view.removals if a.kind is ActionKind.DRAIN]
    drained = [member for member in drained if member in view.by_id and view.by_id[member].healthy]
    if not drained or not most:
        return
    if view.desired.hold_drain:
        yield f"{drained[0]} would be drained in spite of a hold"
    under_way = sum(e.kind is ActionKind.DRAIN for e in view.ledger.entries)
    if under_way + len(drained) > most:
        yield f"{under_way + len(drained)} would be drained at once, and at most {most} may be"


def _own(view: View) -> Iterator[str]:
    """The machine that skep runs on is never removed, unless its whole group is deleted."""
    own = "" if view.desired.removed else view.desired.own
    for member in view.taken:
        if own and member.slot == own and member.life is Life.RUNNING:
            yield f"{member.id} would be removed, but this controller runs on it"


def _hosts(view: View) -> Iterator[str]:
    """A host that its group lists is never removed, however unhealthy. Only a node that it has lost may go."""
    if not view.desired.hosts:
        return
    for member in view.taken:
        if member.slot in (view.desired.slots or ()) and member.life is not Life.GONE:
            yield f"host {member.id} would be removed, although its group lists it"
    for action in view.plan.actions:
        if action.host is None or (action.host is HostChange.FREE) != view.desired.frees:
            yield f"{action.kind} {action.slot} does not do to the host what its group asks for"


def _data(view: View) -> Iterator[str]:
    """A machine with pinned data is drained or removed only with its group. A host may move to another group."""
    if view.desired.removed:
        return
    for member in view.taken:
        if member.volumes and member.life is not Life.GONE and not member.moves_to:
            yield f"{member.id} would be removed, but holds volume {member.volumes[0]}"


def _ceiling(view: View) -> Iterator[str]:
    """Creations never exceed the size plus the surge. Members being removed still count (W42, N39).

    Failed machines that stay for their data do not, unless they have a logical ID.
    """
    if not view.creates:
        return
    failed = {m.id for m in view.staying if m.volumes and not m.healthy and view.desired.slots is None}
    total = len(view.staying) - len(failed) + len(view.promised) + len(view.creates)
    there = total + len(view.leaving) + len(view.alive) - len(view.staying)
    allowed = view.desired.size + view.desired.max_surge
    if there > allowed:
        yield f"there would be {there}, and at most {allowed} are allowed"
    to_roll = [
        *(m.id for m in view.staying if not view.is_current(m)),
        *(e for e in view.promised if not view.is_current(e)),
        *(a for a in view.creates if a.fingerprint),
    ]
    if total > view.desired.size and not to_roll:
        yield f"there would be {total} of {view.desired.size}, and none is outdated"
    under_way = len(view.creating) + len(view.creates)
    if under_way > view.desired.limits.parallel:
        yield f"{under_way} creations at once are more than {view.desired.limits.parallel}"


def _floor(view: View) -> Iterator[str]:
    """Removals never leave fewer available members than the size minus `max_unavailable` (W42)."""
    if view.desired.removed:
        return
    healthy_taken = sum(m.healthy for m in view.taken)
    left = sum(m.healthy for m in view.alive) - healthy_taken
    spare = 1 if view.desired.role is Role.MANAGER else view.desired.max_unavailable
    if healthy_taken and left < view.desired.size - spare:
        yield f"{left} would be available, and at least {view.desired.size - spare} must be"


def _surplus(view: View) -> Iterator[str]:
    """Without named slots, only the excess is removed as surplus, and healthy members last (W18)."""
    if view.desired.slots is not None or view.desired.removed:
        return
    overtaken = {
        m.id for m in view.alive if view.desired.numbered and m.life is Life.STOPPED and not view.is_current(m)
    }
    surplus = {a.member for a in view.removals if a.reason in (Reason.SURPLUS, Reason.SUPERSEDED)} - overtaken
    too_many = max(0, len(view.alive) - view.desired.size)
    if len(surplus) > too_many:
        yield f"{len(surplus)} would be removed as surplus, and there are {too_many} too many"
    others = [m.id for m in view.alive if not m.healthy and m.life is not Life.UNKNOWN]
    healthy = [m.id for m in view.alive if m.id in surplus and m.healthy]
    if len(healthy) > max(0, too_many - len(others)):
        yield f"{healthy[0]} is healthy and would be removed before {', '.join(others)}"


def _reasons(view: View) -> Iterator[str]:
    """The reason of each removal is true, and unhealthy members are replaced one at a time (N29)."""
    for action in view.removals:
        member = view.by_id.get(action.member)
        if member is not None:
            yield from _false_reasons(view, action, member)
    if sum(a.reason is Reason.UNHEALTHY for a in view.removals) > 1:
        yield "more than one would be replaced as unhealthy at once"


def _false_reasons(view: View, action: Action, member: Member) -> Iterator[str]:
    if action.reason is Reason.UNHEALTHY and member.healthy:
        yield f"{member.id} would be removed as unhealthy, but is healthy"
    if action.reason is Reason.OUTDATED and view.is_current(member):
        yield f"{member.id} would be removed as outdated, but is up to date"
    if action.reason is Reason.DEAD and member.life not in (Life.GONE, Life.DEAD) and not _gave_up(view, member):
        yield f"{member.id} would be removed as dead, but might be started"
    if view.desired.hold and action.reason in (Reason.UNHEALTHY, Reason.OUTDATED):
        yield f"{member.id} would be replaced while creation is on hold"
    if member.foreign and member.life is not Life.GONE and not view.desired.removed:
        yield f"{member.id} was not created by skep and would be removed"


def _gave_up(view: View, member: Member) -> bool:
    """Whether restarts of a stopped member have failed often enough. Managers are always restarted."""
    if view.desired.numbered:
        slot = view.failures.get((member.slot or "", ActionKind.START))
        return member.life is Life.STOPPED and slot is not None and slot.counted == member.id
    start = view.failures.get((member.id, ActionKind.START))
    tries = start.count if start is not None else 0
    votes = view.desired.role is Role.MANAGER and view.desired.formed
    return member.life is Life.STOPPED and tries >= view.desired.limits.start_attempts and not votes


def _removal_of_the_key(view: View) -> Iterator[str]:
    """A deleted object gets only removals, only it uses Reason.REMOVED, and holds are obeyed (W5)."""
    if view.desired.removed and any(a.kind not in REMOVALS for a in view.plan.actions):
        yield "the object is being deleted, but the plan has actions other than removals"
    for action in view.plan.actions:
        if action.reason is Reason.REMOVED and not view.desired.removed:
            yield f"{action.member} would be removed with its object, which was not deleted"
    moves = [a for a in view.plan.actions if a.kind is ActionKind.UPDATE and a.reason is Reason.OUTDATED]
    if view.desired.hold and (view.creates or moves):
        yield "a member would be created or updated in spite of a hold"
    if view.desired.removed and view.desired.hold_removal and view.removals:
        yield "a member would be removed in spite of a hold"


def _pauses(view: View) -> Iterator[str]:
    """A paused rollout replaces nothing. A paused service may still change its count (W49)."""
    if view.desired.paused and not view.desired.in_place:
        for action in view.plan.actions:
            if action.reason is Reason.OUTDATED:
                yield f"{action.kind} {action.member or action.slot or 'a member'} is part of a paused rollout"


def _stays_stopped(view: View) -> Iterator[str]:
    """Nothing of a stopped workload is started, changed or removed."""
    if not view.desired.stopped:
        return
    allowed = (ActionKind.STOP, ActionKind.ADOPT) if view.desired.numbered else (ActionKind.STOP,)
    for action in view.plan.actions:
        if action.kind not in allowed:
            yield f"{action.kind} {action.member or action.slot or 'a member'} would change a stopped workload"


def _slots(view: View) -> Iterator[str]:
    """Every creation fills a desired, empty slot, and no slot is filled twice."""
    if view.desired.numbered:
        return
    if view.desired.slots is None:
        if any(a.slot is not None for a in view.creates):
            yield "a group without logical IDs has no slots"
        return
    taken = Counter(m.slot for m in view.observed.members) + Counter(e.slot for e in view.promised)
    for slot, count in Counter(a.slot for a in view.creates).items():
        if slot not in view.desired.slots:
            yield f"slot {slot} is not wanted"
        if count + taken[slot] > 1:
            yield f"slot {slot} would be filled twice"


def _managers(view: View) -> Iterator[str]:
    """Managers change one at a time, and no change loses the quorum (N2, N3)."""
    desired = view.desired
    if desired.role is not Role.MANAGER or not desired.formed or desired.removed:
        return
    changes = [*view.creates, *view.removals]
    in_flight = [*view.creating, *(e for e in view.ledger.entries if e.kind in REMOVALS)]
    if len(changes) + (len(in_flight) if changes else 0) > 1:
        yield "more than one change to the managers at once"
    members = [m for m in view.observed.members if m.id not in view.removing]
    for action in view.removals:
        yield from _majority(action, members)
        yield from _spare(desired, action, members)
    if view.creates and any(not m.healthy for m in view.observed.members):
        yield "a manager would be added while another is unreachable"


def _majority(action: Action, members: list[Member]) -> Iterator[str]:
    """A majority of the remaining managers must be reachable, as Docker requires (semantics.md 4.1)."""
    if any(m.id == action.member and not m.votes for m in members):
        return
    rest = [m for m in members if m.id != action.member and m.votes]
    reachable = sum(m.healthy for m in rest)
    if reachable < len(rest) // 2 + 1:
        yield f"without {action.member}, {reachable} of {len(rest)} managers would be no majority"


def _spare(desired: Desired, action: Action, members: list[Member]) -> Iterator[str]:
    """A reachable manager is removed only if all are reachable and a majority plus one remains (N3, N4)."""
    if not any(m.id == action.member and m.healthy for m in members):
        return
    silent = [m.id for m in members if not m.healthy]
    if silent:
        yield f"{action.member} would be removed while {silent[0]} is unreachable"
    to_one = desired.size == 1 and action.reason is Reason.SURPLUS
    rest = len(members) - 1
    if rest < rest // 2 + 2 and not to_one and not desired.max_unavailable:
        yield f"without {action.member}, {rest} managers would have no spare"


_RULES = (
    _identity,
    _subjects,
    _silence,
    _drains,
    _own,
    _hosts,
    _data,
    _ceiling,
    _floor,
    _surplus,
    _reasons,
    _removal_of_the_key,
    _pauses,
    _stays_stopped,
    _slots,
    _managers,
    *NUMBERED_RULES,
)
