"""Texts for plans, notes and events. They are derived from the plan, so they always match the actions."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from skep.model.builds.builds import BUILD_PREFIX
from skep.model.phrases import (
    CHANGE_OR_RETRY,
    FAILED_CALL,
    FIX_DEPLOY,
    FIX_RELEASE,
    HELD,
    NEXT_TRY,
    RELEASE_FAILED,
    UNCOUNTED,
    UNREADABLE,
    with_advice,
    without_engine,
)
from skep.model.plan import Action, ActionKind, Cause, HostChange, Note, NoteKind, Plan, Reason
from skep.model.spec import Kind, WorkloadSpec
from skep.model.state import ActionFailure, ConditionType, Entry, Phase, Record
from skep.model.swarm.nodes import is_node_label
from skep.model.views.views import FieldView, KeyView
from skep.planner.render.service_spec import (
    LEFT_SO,
    RENEWED,
    RESTARTED,
    STARTED,
    at_once,
    clash_of,
    has_health_check,
    pause_s,
    spec_fields,
    update_config,
    updating_of,
)

VALUE_MAX = 80
"""Longest field value shown in a message, in characters."""

NONE = "none"
EMPTY = '""'

CONTAINER_ID_SHOWN = 12
"""The characters of a container's ID that messages show, as in `docker ps`."""

_WHY = {
    Reason.MISSING: "required by the spec, but missing",
    Reason.DEAD: "gone, or cannot be started",
    Reason.STOPPED: "not running",
    Reason.SURPLUS: "more than the desired count",
    Reason.UNHEALTHY: "unhealthy for too long",
    Reason.OUTDATED: "the spec has changed",
    Reason.SUPERSEDED: "superseded by a newer spec",
    Reason.REMOVED: "the spec was deleted",
    Reason.DRIFTED: "changed outside skep",
    Reason.STOPPING: "a stop was requested",
}

TRIED_AGAIN = "the spec is unchanged; failed actions are retried"

_ENDED = "exited, no longer needed for its logs"
"""Reason.DEAD for a container, which still exists on its engine."""

FROM_PREVIOUS = "from the previous template: no new replica is available yet"
"""Explains a replica that is created from the settled template."""

UNSEEN = "no service found"
"""Shown in place of the replica counts, which only the service provides."""

REMOVING = "Removing"
"""The reason of the Progressing condition during a deletion."""

# The reasons of the Progressing condition while a stop is in force. Halted: skep has stopped it for a volume.
STOPPING = "Stopping"
STOPPED = "Stopped"
HALTED = "Halted"

CHECK_FAILED = "CheckFailed"
CHECK_FAILING = "CheckFailing"
PULLING = "Pulling"
STACK_REMOVED = "StackRemoved"
DEPLOYED_ELSEWHERE = "DeployedElsewhere"
"""The reason of the Progressing condition after another tool has deployed a stack's service."""

_TOO_FEW = "the group is below its desired size"
"""Reason.MISSING for a machine without a logical ID."""

_ADOPTED = "already exists"

_INCOMPLETE = "an image listed in Images is missing or outdated"
"""Reason.DRIFTED for a machine. Either the spec or an image on this host has changed."""

_LABELS_DIFFER = "its node's labels differ from the spec"

_FOLLOW_COUNT = ("UpdateConfig.Parallelism", "UpdateConfig.Delay", "RollbackConfig.Parallelism")
"""The fields of a service that are derived from Count."""

_NOT_REPAIRED = "repair needed"
_RENEWED = "this host's credentials have changed"

_ACTION_VERBS = {
    ActionKind.CREATE: "create",
    ActionKind.ADOPT: "adopt",
    ActionKind.START: "start",
    ActionKind.STOP: "stop",
    ActionKind.UPDATE: "update",
    ActionKind.DRAIN: "drain and remove",
    ActionKind.DESTROY: "remove",
}

_HOST_CHANGES = {
    HostChange.JOIN: ("add host {}", "listed, but not in the Swarm"),
    HostChange.ADOPT: ("adopt host {}", "already a node, so nothing restarts"),
    HostChange.PROMOTE: ("promote host {}", "listed as a manager"),
    HostChange.DEMOTE: ("demote host {}", "listed as a worker"),
    HostChange.RELABEL: ("relabel host {}", _LABELS_DIFFER),
    HostChange.LEAVE: ("drain host {} and let it leave", "no longer listed"),
    HostChange.FREE: ("free host {}", "the spec was deleted"),
    HostChange.FORGET: ("remove the old node of host {}", "the host came back empty, or has left the Swarm"),
}
"""The words for each change of a host: the action, and its reason."""

_NOTES = {
    NoteKind.HELD: HELD,
    NoteKind.HOLDS_DATA: "skep does not remove a machine with pinned data",
    NoteKind.HOST_DOWN: "skep does not replace hosts",
    NoteKind.WAITING_FOR_QUORUM: "waiting for the managers' quorum",
    NoteKind.PAUSED: "the rollout is paused",
    NoteKind.ROLL_REFUSED: "the latest spec cannot be rolled out",
    NoteKind.REVISION_FAILED: with_advice(RELEASE_FAILED, FIX_RELEASE),
    NoteKind.REMEDIATION_RESTRICTED: "replacement is suspended because too many machines are unhealthy",
    NoteKind.SOURCE_SILENT: "waiting for a response",
    NoteKind.BACKING_OFF: "will be retried",
    NoteKind.CRASH_LOOPING: "container keeps exiting",
    NoteKind.RETRIES_EXHAUSTED: with_advice("no restart attempts left", CHANGE_OR_RETRY),
    NoteKind.SERVER_EXITED: with_advice("the restart policy on-failure leaves it down", CHANGE_OR_RETRY),
    NoteKind.UNPLACEABLE: "cannot place a replica",
    NoteKind.PROGRESS_DEADLINE_EXCEEDED: "the rollout has stalled",
    NoteKind.JOB_FAILED: with_advice("the job failed", CHANGE_OR_RETRY),
    NoteKind.IMAGE_PULL_FAILED: "could not pull the image",
    NoteKind.PARTITION_SUSPECTED: "most engines became unreachable at once; assuming a network partition",
}

_STACK_RELEASE_FAILED = with_advice(RELEASE_FAILED, FIX_DEPLOY)

_OF_NUMBERS = frozenset({NoteKind.CRASH_LOOPING, NoteKind.RETRIES_EXHAUSTED, NoteKind.JOB_FAILED})
"""Notes whose subject is a replica number."""

_PHASES = {
    Phase.BEGUN: "in progress",
    Phase.PROVISION: "provisioning",
    Phase.CREATED: "starting",
    Phase.INSTALL: "installing Docker",
    Phase.PREPARE: "preparing to join",
    Phase.JOIN: "joining",
    Phase.DRAIN: "draining",
    Phase.WAIT: "waiting for its tasks to move",
    Phase.DEMOTE: "demoting",
    Phase.REMOVED: "removing it from the cluster",
    Phase.LEAVE: "leaving",
    Phase.DESTROYED: "destroying",
    Phase.AWAITED: "done, waiting for confirmation",
}


_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def explain(plan: Plan) -> tuple[str, ...]:
    """One sentence for each action, then one for each note."""
    actions = tuple(explain_action(plan.key.kind, action) for action in plan.actions)
    return actions + tuple(explain_note(note, plan.key.name) for note in plan.notes)


def explain_action(kind: Kind, action: Action) -> str:
    """Describe an action: `create machine 10.20.0.10: the spec has changed`."""
    if request := next((one for one in action.detail if one in (STARTED, RESTARTED)), ""):
        return f"{_doing(kind, action)}: {request}"
    what = f" ({', '.join(_fields(action))})" if action.detail and action.host is not HostChange.ADOPT else ""
    return f"{_doing(kind, action)}: {_why(kind, action)}{what}"


def _doing(kind: Kind, of: Action | Entry) -> str:
    return _HOST_CHANGES[of.host][0].format(of.slot) if of.host else f"{_ACTION_VERBS[of.kind]} {_subject(kind, of)}"


def _fields(action: Action) -> tuple[str, ...]:
    """The fields that an action changes. A scaling omits the update settings that are derived from Count."""
    fields = spec_fields(action.detail)
    is_scaling = action.reason is Reason.OUTDATED and "Count" in fields
    return spec_fields(path for path in action.detail if path not in _FOLLOW_COUNT) if is_scaling else fields


def _why(kind: Kind, action: Action) -> str:
    if action.host:
        return _HOST_CHANGES[action.host][1]
    return _why_member(kind, action)


def _why_member(kind: Kind, action: Action) -> str:
    if (action.kind, action.reason) == (ActionKind.ADOPT, Reason.DRIFTED):
        return _ADOPTED
    if kind is Kind.GROUP and action.reason is Reason.DRIFTED:
        return _LABELS_DIFFER if action.detail and all(map(is_node_label, action.detail)) else _INCOMPLETE
    if action.detail and LEFT_SO.issuperset(action.detail):
        return _NOT_REPAIRED
    if action.detail == (RENEWED,):
        return _RENEWED
    if kind is Kind.WORKLOAD and action.source and action.reason is Reason.DEAD:
        return _ENDED
    is_too_few = kind is Kind.GROUP and action.reason is Reason.MISSING and not action.slot
    why = _TOO_FEW if is_too_few else _WHY[action.reason]
    return f"{why} ({FROM_PREVIOUS})" if action.fingerprint else why


def explain_note(note: Note, name: str = "", stack: str = "") -> str:
    """Describe a note. `name` is the workload's name, which prefixes replica numbers: `web.2`."""
    if note.kind is NoteKind.IMAGE_PULL_FAILED and note.subject and FAILED_CALL.read(note.detail):
        return of_source(note.subject, note.detail)
    if note.kind is NoteKind.CRASH_LOOPING and note.cause is Cause.NOT_STARTED:
        return note.detail
    subject = f"{name}.{note.subject}" if name and note.subject and note.kind in _OF_NUMBERS else note.subject
    text = _STACK_RELEASE_FAILED if stack and note.kind is NoteKind.REVISION_FAILED else _NOTES[note.kind]
    if note.kind is NoteKind.IMAGE_PULL_FAILED and BUILD_PREFIX in note.detail:
        text = "a node has no copy of the build yet"
    return ": ".join(part for part in (subject, text, note.detail) if part)


def of_source(source: str, message: str) -> str:
    """Prefix an error with its engine, naming the engine only once: `edge-1: could not pull image web:9: …`."""
    return f"{source}: {without_engine(source, message)}"


def explain_retry(note: Note, ahead_s: float, name: str = "") -> str:
    """Describe a note and its retry time. `ahead_s` is wall time minus planner time."""
    told = explain_note(note, name)
    at = _EPOCH + timedelta(seconds=int(note.retry_s + ahead_s))
    return f"{told}; {NEXT_TRY(time=at.strftime('%Y-%m-%dT%H:%M:%SZ'))}" if note.retry_s else told


def explain_field(field: FieldView) -> str:
    """Describe a changed field: `Image web:1 -> web:2`. Secret values are hidden: `Env.TOKEN changed`."""
    if field.field == "Env":
        return "Env reordered"
    if field.secret:
        return f"{field.field} {field.change}"
    old, new = _around_the_difference(field.old, field.new)
    old = NONE if field.change == "added" else old
    new = NONE if field.change == "removed" else new
    return f"{field.field} {old} -> {new}"


def _around_the_difference(old: str, new: str) -> tuple[str, str]:
    """Put each text on one line. Long texts are cut to the part around the first difference."""
    old = old if old.isprintable() else json.dumps(old)
    new = new if new.isprintable() else json.dumps(new)
    if max(len(old), len(new)) <= VALUE_MAX:
        return old or EMPTY, new or EMPTY
    same = next(
        (at for at, (one, other) in enumerate(zip(old, new, strict=False)) if one != other), min(len(old), len(new))
    )
    begin = max(0, same - VALUE_MAX // 4)
    return _cut(old, begin), _cut(new, begin)


def _cut(text: str, begin: int) -> str:
    """At most VALUE_MAX characters from `begin`, with … marking each cut."""
    begin = begin if len(text) > VALUE_MAX else 0
    part = text[begin : begin + VALUE_MAX]
    return ("…" if begin else "") + (part or EMPTY) + ("…" if begin + VALUE_MAX < len(text) else "")


def explain_entry(kind: Kind, entry: Entry) -> str:
    """Describe an action in flight: `create machine 10.20.0.10: provisioning`."""
    return f"{_doing(kind, entry)}: {_PHASES[entry.phase]}"


def _subject(kind: Kind, of: Action | Entry) -> str:
    if kind is Kind.WORKLOAD:
        return _container(of) if of.source else "service"
    names = " ".join(part for part in (of.slot, f"({of.member})" if of.slot and of.member else of.member) if part)
    return f"machine {names}" if names else "a machine"


def _container(of: Action | Entry) -> str:
    short = f" ({of.member[:CONTAINER_ID_SHOWN]})" if of.member else ""
    return f"container {of.slot}{short} on {of.source}"


# --- Events

_ACTION_NOUNS = {
    ActionKind.CREATE: "creation",
    ActionKind.ADOPT: "adoption",
    ActionKind.START: "start",
    ActionKind.STOP: "stop",
    ActionKind.UPDATE: "update",
    ActionKind.DRAIN: "removal",
    ActionKind.DESTROY: "removal",
}


@dataclass(frozen=True, slots=True)
class EventText:
    """The reason (Failed, Ended, Available, …) and the message of an event."""

    reason: str
    message: str


def events_between(before: Record, after: Record, *, numbered: bool, now_s: float) -> tuple[EventText, ...]:
    """The events between two records of an object. `now_s` is on the ledger's clock.

    Each of these is reported once: a counted failure, a change of Available, a stalled, failed or refused rollout.
    """
    return (
        *_failures(before, after, numbered, now_s),
        *_available(before, after),
        *_given_up(before, after),
        *_refused(before, after),
    )


def _failures(before: Record, after: Record, numbered: bool, now_s: float) -> Iterator[EventText]:
    counted = {(f.subject, f.kind, f.pull): f.count for f in before.ledger.failures}
    for failure in after.ledger.failures:
        if failure.message and failure.count > counted.get((failure.subject, failure.kind, failure.pull), 0):
            yield _failure_event(after.key.kind, failure, numbered, now_s)


def _failure_event(kind: Kind, failure: ActionFailure, numbered: bool, now_s: float) -> EventText:
    if failure.pull:
        told = without_engine(failure.subject, failure.message)
        return EventText("Failed", f"pull on {failure.subject}: {told}; {_next(failure, now_s)}")
    return _ended(failure, now_s) if numbered and failure.counted else _failed(kind, failure, now_s)


def _ended(failure: ActionFailure, now_s: float) -> EventText:
    if failure.kind is not ActionKind.START:
        return EventText("Failed", f"creation on {failure.subject}: {failure.message}")
    times = f" ({failure.count} times in a row)" if failure.count > 1 else ""
    return EventText("Ended", f"container {failure.subject}: {failure.message}{times}; {_next(failure, now_s)}")


def _failed(kind: Kind, failure: ActionFailure, now_s: float) -> EventText:
    return EventText(
        "Failed", f"{_ACTION_NOUNS[failure.kind]}{_of(kind, failure)}: {failure.message}; {_next(failure, now_s)}"
    )


def _of(kind: Kind, failure: ActionFailure) -> str:
    """The failure's subject: a machine, a short container ID, or the engine on which a creation failed."""
    if not failure.subject:
        return ""
    if kind is Kind.WORKLOAD and failure.kind is ActionKind.CREATE:
        return f" on {failure.subject}"
    return f" of {failure.subject[:12] if kind is Kind.WORKLOAD else failure.subject}"


def _next(failure: ActionFailure, now_s: float) -> str:
    seconds = failure.retry_s - now_s
    return f"retrying in {seconds:.0f} s" if seconds >= 1 else "retrying now"


def _available(before: Record, after: Record) -> Iterator[EventText]:
    """Report a change of Available, unless the object is being stopped or deleted."""
    if any(c.reason in (REMOVING, STOPPING, STOPPED, HALTED) for c in after.conditions):
        return
    was = next((c for c in before.conditions if c.type is ConditionType.AVAILABLE), None)
    now = next((c for c in after.conditions if c.type is ConditionType.AVAILABLE), None)
    if was is not None and now is not None and was.status != now.status:
        away = next((c.message for c in after.conditions if c.type is ConditionType.UNREACHABLE and c.status), "")
        seen = now.message
        if seen not in (UNSEEN, UNREADABLE, UNCOUNTED):
            seen += " known to be available" if away else " available"
        yield EventText("Available" if now.status else "Unavailable", f"{seen}: {away}" if away else seen)


def _given_up(before: Record, after: Record) -> Iterator[EventText]:
    """Report a stalled or failed rollout (W46), or a deploy by another tool."""
    reasons = {NoteKind.PROGRESS_DEADLINE_EXCEEDED.value, NoteKind.REVISION_FAILED.value, DEPLOYED_ELSEWHERE}
    news = reasons - {c.reason for c in before.conditions}
    yield from (EventText(c.reason, c.message) for c in after.conditions if c.reason in news)


def _refused(before: Record, after: Record) -> Iterator[EventText]:
    """Report a refused rollout, once for each generation."""
    is_told = any(c.type is ConditionType.ROLL_REFUSED for c in before.conditions)
    if not is_told or before.observed_generation != after.observed_generation:
        refused = (c for c in after.conditions if c.type is ConditionType.ROLL_REFUSED)
        yield from (EventText(NoteKind.ROLL_REFUSED.value, c.message) for c in refused)


# --- Rollout pace, for `skep plan`

NO_HEALTH_CHECK = "without a HealthCheck "
"""Prefix for the case that Swarm cannot tell when a replica is ready."""

RECREATED = (
    "a Swarm can't change the Mode of a service: the service is removed and created again, and is unavailable until "
    "the new replicas run"
)
EVERYWHERE = ", one on each eligible node"


def pace(spec: WorkloadSpec) -> str:
    """Describe how Swarm replaces a service's replicas; empty if availability is not affected (W41, W44)."""
    if spec.restart.once or (spec.mode == "replicated" and not spec.count):
        return ""
    return _of_one(spec) if spec.mode == "replicated" and spec.count == 1 else _of_many(spec)


def pace_on_engines(spec: WorkloadSpec) -> str:
    """The note for plain Engines; empty unless a replica must stop before its successor starts."""
    if spec.restart.once or not clash_of(spec) or updating_of(spec).max_surge:
        return ""
    if spec.count == 1:
        return _of_one(spec)
    return f"each replica is stopped before its successor starts, since both would {clash_of(spec)}"


def _of_one(spec: WorkloadSpec) -> str:
    if update_config(spec)["Order"] == "stop-first":
        why = f", since both would {clash_of(spec)}" if clash_of(spec) else ""
        return f"expect downtime: the only replica is stopped before its successor starts{why}"
    if has_health_check(spec):
        return ""
    return f"{NO_HEALTH_CHECK}the workload is unavailable while its only replica is replaced"


def _of_many(spec: WorkloadSpec) -> str:
    if spec.updating.parallelism == 0:
        return "all replicas are replaced at once"
    number = at_once(spec)
    wait_s = spec.updating.min_ready_s or pause_s(spec)
    replicas_are = "replicas are" if number > 1 else "replica is"
    ones = "ones" if number > 1 else "one"
    later = f", the next {ones} {wait_s:g} s later" if wait_s else ""
    if clash_of(spec) and update_config(spec)["Order"] == "stop-first":
        later += f"; each is stopped before its successor starts, since both would {clash_of(spec)}"
    return f"{'' if has_health_check(spec) else NO_HEALTH_CHECK}{number} {replicas_are} replaced at a time{later}"


def halt_of(view: KeyView) -> str:
    """Why the workload is stopped for one of its volumes, or ""."""
    return next((condition.message for condition in view.conditions if condition.reason == HALTED), "")
