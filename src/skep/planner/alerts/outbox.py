"""Decides what a receiver is told, and when. Call `watch` and `collect` with the news, and then `compose`.

An outbox has at most one message. Whatever happens until the receiver accepts it goes into the next one, so an outage
of any length ends with a few messages, not with a storm.
"""

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate

from skep.model.alerts import (
    Alert,
    AlertState,
    DomainState,
    Message,
    Notice,
    Outbox,
    Receiver,
    ReceiverAnswer,
    ReceiverKind,
    Topic,
    TrackedProblem,
)
from skep.model.domains.urls import DomainView, UrlState
from skep.model.errors import shortened
from skep.model.stack_backups.shrunk_dumps import DUMP_SHRUNK
from skep.model.suggest import SiteKind
from skep.model.views.overview import Attention, ProblemView
from skep.planner.alerts.text import FAILED_RUNS, has_failed
from skep.planner.domains.disruptions import awaits_domain
from skep.planner.explain.object_problems import listing
from skep.planner.explain.reasons import advice_for

KEPT_MAX = 100
"""The most problems in an outbox, and also events and deploys. A full one fits into a document of any store."""

TEXT_MAX = 400
"""The most characters of a cause, an error or an event. The command in an alert leads to the whole text."""

EFFECTS_MAX = 2 * TEXT_MAX
"""The most characters of an alert's effects. Further ones are counted. Only a message stores them."""

FAILURES_APART_S = 30.0
"""Failures that follow a sent one within this time share the next message."""

ALONE_S = 180.0
"""A part that outlasts its lead by this long is news. Services and domains recover from their cause in less."""

JOINING_SHARE = 1 / 3
"""After this share of its wait, a problem joins a message that goes out anyway. A younger one may be a brief state."""

RETRY_FIRST_S = 2.0
RETRY_MAX_S = 60.0
"""The back-off doubles up to a minute, so a receiver that returns has its alerts within that time."""

_WORST_FIRST = (
    UrlState.FAILING,
    UrlState.HALTED,
    UrlState.STOPPED,
    UrlState.PAUSED,
    UrlState.UNKNOWN,
    UrlState.ANSWERING,
)

_TOLD_ONCE = frozenset({DUMP_SHRUNK})
"""The reasons of problems that cause no reminder and no resolution. A user may have meant them, and they expire
whether or not the harm is undone."""

RECEIVER = "receiver"
"""The kind of a failing receiver's problem."""


@dataclass(frozen=True, slots=True)
class Findings:
    """The problems at `now_s`, by ID. A watched problem that is neither among them nor `ruled_out` may still exist."""

    problems: Mapping[str, ProblemView]
    ruled_out: Collection[str]
    now_s: float
    domains: Sequence[DomainView] = ()


def _has_passed(span_s: float, since_s: float, now_s: float) -> bool:
    """Whether `span_s` has passed. Also true if the clock was set back, which must not silence a receiver."""
    return not 0 <= now_s - since_s < span_s


def _needing(receiver: Receiver, findings: Findings) -> dict[str, ProblemView]:
    """The problems to tell this receiver about. Its own failure would reach it only when it is over."""
    if Topic.NEEDS_YOU not in receiver.on:
        return {}
    own = f"{RECEIVER}/{receiver.name}"
    return {
        id: problem
        for id, problem in findings.problems.items()
        if problem.attention is Attention.NEEDS_YOU and id != own
    }


def _alert(problem: ProblemView) -> Alert:
    return Alert(
        id=problem.id,
        kind=problem.kind,
        name=problem.name,
        cluster=problem.cluster,
        reason=problem.reason,
        cause=shortened(problem.cause, TEXT_MAX),
        error=shortened(problem.error, TEXT_MAX),
        affects="" if problem.kind == "workload" else listing(list(problem.services)),
        advice=_advice(problem),
        command=problem.command,
        since_s=problem.since_s,
        domains=problem.domains,
        part_of=problem.part_of,
        outage=problem.outage,
    )


def _advice(problem: ProblemView) -> str:
    """The advice, in the room that the cause and the error leave. It is never cut: it may say what a command loses."""
    used = sum(min(len(text), TEXT_MAX) for text in (problem.cause, problem.error))
    return problem.advice if used + len(problem.advice) <= 3 * TEXT_MAX else "`skep status` has the steps."


def _effects(problem: ProblemView) -> tuple[str, ...]:
    effects = [shortened(effect, TEXT_MAX) for effect in problem.effects]
    fitting = sum(size <= EFFECTS_MAX for size in accumulate(map(len, effects)))
    shown = tuple(effects[:fitting])
    more = len(problem.effects) - len(shown)
    return (*shown, f"{more} more: `skep status`") if more else shown


def _is_resolved(watched: TrackedProblem) -> bool:
    return watched.alert.state is AlertState.RESOLVED


# --- News


def watch(outbox: Outbox, receiver: Receiver, findings: Findings) -> Outbox:
    """Follow the watched problems, and add new ones. In a full outbox, these displace the oldest resolved ones."""
    needing = _needing(receiver, findings)
    before = outbox.watched if Topic.NEEDS_YOU in receiver.on else ()
    watched = [after for entry in before if (after := _followed(entry, receiver.wait_s, findings))]
    known = {entry.alert.id for entry in watched}
    resolved = [entry for entry in watched if _is_resolved(entry)]
    room = KEPT_MAX - len(watched)
    new = [problem for id, problem in needing.items() if id not in known][: room + len(resolved)]
    displaced = resolved[: max(0, len(new) - room)]
    watched = [entry for entry in watched if entry not in displaced] + [
        TrackedProblem(_alert(p), findings.now_s) for p in new
    ]
    return replace(outbox, watched=tuple(watched), dropped=outbox.dropped + len(displaced))


def _followed(watched: TrackedProblem, wait_s: float, findings: Findings) -> TrackedProblem | None:
    """A watched problem after these findings; None forgets one that did not last.

    A gap shorter than the wait is no end, so flapping is one problem.
    """
    alert = watched.alert
    problem = findings.problems.get(alert.id)
    now_s = findings.now_s
    if problem and problem.attention is Attention.NEEDS_YOU:
        return _continued(watched, problem, wait_s, now_s)
    if _is_resolved(watched):
        return watched
    is_chosen = problem is not None and problem.attention is Attention.ON_PURPOSE
    is_brief = problem is not None and not watched.has_lasted
    dead = (other for other in findings.problems.values() if other.domains)
    is_held = watched.has_lasted and not alert.domains and awaits_domain(alert.kind, alert.cluster, alert.since_s, dead)
    if is_held or not (is_chosen or is_brief or alert.id in findings.ruled_out):
        return replace(watched, alert=replace(alert, ended_s=0.0))  # its effect lasts, or it is repaired or unseen
    alert = replace(alert, ended_s=alert.ended_s or now_s)
    if not _has_passed(wait_s, alert.ended_s, now_s):
        return replace(watched, alert=alert)
    if not watched.has_lasted or watched.told in _TOLD_ONCE:
        return None
    outcome = shortened(problem.cause, TEXT_MAX) if problem else ""
    return replace(watched, alert=replace(alert, state=AlertState.RESOLVED, outcome=outcome))


def _continued(watched: TrackedProblem, problem: ProblemView, wait_s: float, now_s: float) -> TrackedProblem:
    """A watched problem that needs a user now. Its alert keeps the told reason until another one has lasted."""
    alert = watched.alert
    watched = _with_time_alone(watched, problem, now_s)
    if alert.domains and not set(problem.domains) <= set(alert.domains):
        watched = replace(watched, told="")  # another dead domain is news
        alert = _alert(problem)
    watched = _with_time_changed(watched, problem, now_s)
    if watched.changed_s and not _has_passed(wait_s, watched.changed_s, now_s):
        return replace(watched, alert=replace(alert, state=AlertState.NEW, ended_s=0.0, outcome=""))
    alert = _alert(problem) if alert.ended_s or alert.reason != problem.reason else alert
    return replace(watched, alert=alert, has_lasted=watched.has_lasted or _has_passed(wait_s, watched.seen_s, now_s))


def _with_time_alone(watched: TrackedProblem, problem: ProblemView, now_s: float) -> TrackedProblem:
    """Follow a part that has left its group. It counts as untold after ALONE_S, because no text has had its advice."""
    if problem.part_of or not (watched.alert.part_of or watched.alone_s):
        return replace(watched, alone_s=0.0)
    watched = replace(watched, alone_s=watched.alone_s or now_s)
    return replace(watched, told="") if _has_passed(ALONE_S, watched.alone_s, now_s) else watched


def _with_time_changed(watched: TrackedProblem, problem: ProblemView, now_s: float) -> TrackedProblem:
    """Follow a told problem that has another reason now. Like a new problem, that reason must last to be news."""
    if watched.told in ("", problem.reason):
        return replace(watched, changed_s=0.0)
    return replace(watched, changed_s=watched.changed_s or now_s)


def collect(outbox: Outbox, events: Sequence[Notice], deploying: Sequence[str]) -> Outbox:
    """Add events, and replace the unfinished deploys. Of too many, the oldest are dropped."""
    queued = (*outbox.events, *(replace(event, message=shortened(event.message, TEXT_MAX)) for event in events))
    dropped = outbox.dropped + len(queued[:-KEPT_MAX]) + len(deploying[:-KEPT_MAX])
    return replace(outbox, events=queued[-KEPT_MAX:], deploying=tuple(deploying[-KEPT_MAX:]), dropped=dropped)


# --- Messages


def compose(
    outbox: Outbox, receiver: Receiver, findings: Findings, controller: str, *, is_paused: bool = False
) -> Outbox:
    """Write the next message, if one is due and the last one was accepted. Events never delay problems."""
    if outbox.message:
        return outbox
    now_s = findings.now_s
    needing = _needing(receiver, findings)
    more = len(needing.keys() - {entry.alert.id for entry in outbox.watched})
    message = replace(blank_message(controller, receiver, now_s), dropped=outbox.dropped, rehearsal=is_paused)
    message = replace(message, domains=_domain_states(findings.domains))
    is_due = _are_problems_due(outbox, receiver, needing, more, now_s)
    if is_due or _is_urgent(outbox, receiver, needing, now_s):
        return _with_problems(outbox, receiver, needing, replace(message, more=more), resolves=is_due)
    if events := _due_events(outbox, receiver, now_s):
        return _with_events(outbox, receiver, replace(message, events=events))
    return outbox


def _domain_states(domains: Sequence[DomainView]) -> tuple[DomainState, ...]:
    """The domains, the worst first. A host that several services share has the worst of their states."""
    states: dict[str, DomainState] = {}
    known = [domain for domain in domains if not domain.is_held]  # a hold ends within a minute, either way
    for domain in sorted(known, key=lambda domain: (_WORST_FIRST.index(domain.state), domain.name)):
        states.setdefault(domain.name, DomainState(domain.name, domain.state, is_new=not domain.has_answered))
    return tuple(states.values())


def blank_message(controller: str, receiver: Receiver, now_s: float) -> Message:
    """A message without content, which is a test.

    Its ID uses no counter, which a restored store would repeat.
    """
    return Message(
        hashlib.sha256(f"{controller} {receiver.name} {now_s!r}".encode()).hexdigest()[:16], controller, now_s
    )


def _are_problems_due(outbox: Outbox, receiver: Receiver, needing: Collection[str], more: int, now_s: float) -> bool:
    """Whether a message about problems is due: the first news, an update, or a reminder."""
    lasting = [entry for entry in outbox.watched if entry.has_lasted and entry.alert.id in needing]
    has_news = any(entry.told != entry.alert.reason for entry in lasting) or any(map(_is_resolved, outbox.watched))
    if not any(entry.told for entry in outbox.watched):
        return has_news
    if has_news or more > outbox.more:
        return _has_passed(receiver.update_s, outbox.problems_s, now_s)
    needs_reminder = any(entry.told not in _TOLD_ONCE for entry in lasting)
    return needs_reminder and _has_passed(receiver.repeat_s, outbox.problems_s, now_s)


def _is_urgent(outbox: Outbox, receiver: Receiver, needing: Mapping[str, ProblemView], now_s: float) -> bool:
    """Whether a new problem goes out before the next update is due.

    It waits only while the receiver has recent news of a problem that still needs it. A dead domain never waits.
    """
    lasting = [entry for entry in outbox.watched if entry.has_lasted and entry.alert.id in needing]
    new = [entry for entry in lasting if not entry.told]
    is_alerted = len(new) < len(lasting) and not _has_passed(receiver.update_s, outbox.news_s, now_s)
    return any(entry.alert.domains or not is_alerted for entry in new)


def _settled(
    outbox: Outbox, receiver: Receiver, needing: Mapping[str, ProblemView], now_s: float
) -> dict[str, ProblemView]:
    """The problems that are old enough for a message, all dead domains, and the other problems of their causes."""
    causes = set()
    for entry in outbox.watched:
        problem = needing.get(entry.alert.id)
        if problem is None or problem.reason != entry.alert.reason:
            continue
        if entry.has_lasted or problem.domains or _has_passed(JOINING_SHARE * receiver.wait_s, entry.seen_s, now_s):
            causes.add(problem.part_of or problem.id)
    return {id: problem for id, problem in needing.items() if (problem.part_of or id) in causes}


def _with_problems(
    outbox: Outbox, receiver: Receiver, needing: Mapping[str, ProblemView], message: Message, *, resolves: bool
) -> Outbox:
    """The outbox with a message about its problems. Resolved ones are no longer watched.

    Without `resolves`, they wait for the next update, so problems that flap in turns cause no storm.
    A problem that came and went untold is included even for a receiver that wants no resolutions.
    """
    alerts = []
    watched = []
    settled = _settled(outbox, receiver, needing, message.at_s)
    for entry in outbox.watched:
        if problem := settled.get(entry.alert.id):
            state = AlertState.OPEN if entry.told == problem.reason and not entry.alone_s else AlertState.NEW
            alerts.append(replace(_alert(problem), state=state, effects=_effects(problem)))
            watched.append(TrackedProblem(_alert(problem), entry.seen_s, has_lasted=True, told=problem.reason))
        elif entry.told and entry.alert.id in needing:  # its new reason is too young, but it is still open
            alerts.append(replace(entry.alert, state=AlertState.OPEN))
            watched.append(entry)
        elif not (resolves and _is_resolved(entry)):
            watched.append(entry)
        elif Topic.RESOLVED in receiver.on or not entry.told:
            alerts.append(entry.alert)
    is_unwanted = len(watched) < len(outbox.watched) and all(entry.state is AlertState.OPEN for entry in alerts)
    if is_unwanted or not alerts:
        return replace(
            outbox, watched=tuple(entry for entry in outbox.watched if not _is_resolved(entry)), more=message.more
        )
    message = replace(message, problems=tuple(alerts))
    has_news = any(alert.state is AlertState.NEW for alert in alerts)
    return replace(
        outbox,
        message=message,
        watched=tuple(watched),
        problems_s=message.at_s,
        news_s=message.at_s if has_news else outbox.news_s,
        more=message.more,
        dropped=0,
    )


def _due_events(outbox: Outbox, receiver: Receiver, now_s: float) -> tuple[Notice, ...]:
    """The events to send now. They wait for each other, unless one is a new failure."""
    is_update_due = _has_passed(receiver.update_s, outbox.events_s, now_s)
    if is_update_due and len(outbox.events) == KEPT_MAX:
        return outbox.events
    events = tuple(event for event in outbox.events if not _awaits_result(event, outbox, receiver, now_s))
    if events and is_update_due and _has_passed(receiver.wait_s, events[0].at_s, now_s):
        return events
    return events if _is_failure_due(outbox, receiver, now_s) else ()


def _awaits_result(event: Notice, outbox: Outbox, receiver: Receiver, now_s: float) -> bool:
    """Whether a success waits for the result of the object's next deploy, for which it would be mistaken."""
    if event.reason != "Deployed" or event.key not in outbox.deploying:
        return False
    has_result = any(other.key == event.key and has_failed(other) for other in outbox.events)
    return not has_result and not _has_passed(receiver.repeat_s, event.at_s, now_s)


def _is_failure_due(outbox: Outbox, receiver: Receiver, now_s: float) -> bool:
    """Whether a new failure is queued. Each failed deploy is one, but a job that keeps failing is not."""
    if _failed_within(FAILURES_APART_S, outbox, now_s):
        return False
    told = _failed_within(receiver.update_s, outbox, now_s)
    failures = filter(has_failed, outbox.events)
    return any(event.reason not in FAILED_RUNS or event.key not in told for event in failures)


def _failed_within(span_s: float, outbox: Outbox, now_s: float) -> dict[str, float]:
    """The newest entries of `failed_s` in this span."""
    newest = sorted(outbox.failed_s.items(), key=lambda entry: entry[1])[-KEPT_MAX:]
    return {key: at_s for key, at_s in newest if not _has_passed(span_s, at_s, now_s)}


def _with_events(outbox: Outbox, receiver: Receiver, message: Message) -> Outbox:
    """The outbox with a message about events."""
    failed_s = {event.key: message.at_s for event in message.events if has_failed(event)}
    return replace(
        outbox,
        message=message,
        events=tuple(event for event in outbox.events if event not in message.events),
        events_s=message.at_s,
        failed_s=_failed_within(receiver.update_s, outbox, message.at_s) | failed_s,
        dropped=0,
    )


# --- Failures


def retry_after_s(failures: int) -> float:
    """The pause after this many failed attempts in a row."""
    return min(RETRY_MAX_S, RETRY_FIRST_S * 2.0 ** min(failures - 1, 10))


def receiver_problem(receiver: Receiver, answer: ReceiverAnswer, retry_s: float, site: SiteKind) -> ProblemView:
    """The problem of a failing receiver. It omits the answer's detail, because viewers can read problems."""
    is_heartbeat = receiver.kind is ReceiverKind.HEARTBEAT
    return ProblemView(
        id=f"{RECEIVER}/{receiver.name}",
        attention=Attention.UNDER_WAY,
        kind=RECEIVER,
        subject=receiver.name,
        name=receiver.name,
        reason="ReceiverFailed",
        cause="heartbeats do not reach it" if is_heartbeat else "alerts do not reach it",
        error=answer.status,
        next="skep retries",
        next_at_s=retry_s,
        advice=advice_for("ReceiverFailed", site, name=receiver.name),
        command=f"skep notify test {receiver.name}",
    )
