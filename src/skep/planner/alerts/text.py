"""Writes a message as a title and a plain text that fit a phone, and that no chat reads as mentions or markup."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from itertools import accumulate

from skep.model.alerts import Alert, AlertState, DomainState, Message, Notice
from skep.model.domains.urls import UrlState
from skep.model.formats.durations import duration_text
from skep.planner.alerts.folding import folded
from skep.planner.domains.reports import no_answer
from skep.planner.explain.object_problems import listing

BODY_BYTES_MAX = 1500
"""The most bytes of a message's paragraphs.

With the title and the last lines, this fits Discord's 2,000 characters, the lowest limit of the common chats.
"""

IN_FULL_MAX = 3
"""More problems than these are shown with their cause alone."""

DOMAINS_BYTES_MAX = 400
"""The most bytes of the names of dead domains. The others are counted."""

DOMAIN_WORDS = {
    UrlState.FAILING: "No answer",
    UrlState.HALTED: "Down for a backup, restore or move",
    UrlState.STOPPED: "Stopped",
    UrlState.PAUSED: "Not probed while the site is paused",
    UrlState.UNKNOWN: "Not probed yet",
    UrlState.ANSWERING: "Answering",
}

EVENT_WORDS = {
    "Deployed": "Deployed",
    "DeployFailed": "Deploy failed",
    "RevisionFailed": "Release failed",
    "ProgressDeadlineExceeded": "Rollout stalled",
    "RolledBack": "Rolled back",
    "RunSucceeded": "Run succeeded",
    "RunFailed": "Run failed",
    "RunCancelled": "Run cancelled",
    "RunMissed": "Run missed",
    "RunSkipped": "Run skipped",
}

FAILED_RUNS = ("RunFailed", "RunMissed")

_LOOKALIKES = str.maketrans("@<>[]`*~|", "＠‹›()'∗∼¦")
_ACTIVE = (
    (re.compile(r"&(?=#?\w+;)"), "＆"),  # HTML entities
    (re.compile(r"(?<![^\W_])_|_(?![^\W_])"), "＿"),  # emphasis; `shop_web` is none
    (re.compile(r"(?<!\w)#"), "＃"),  # channels and headings
    (re.compile(r"=\?"), "= ?"),  # encoded words in mail headers
)


def inert(text: str) -> str:
    """One line of printable text. Characters that begin a mention or markup in some service become lookalikes.

    Escaping would not do: Apprise reaches hundreds of services, and many parse even text that is declared plain.
    """
    text = " ".join("".join(char if char.isprintable() else " " for char in text).split()).translate(_LOOKALIKES)
    for pattern, lookalike in _ACTIVE:
        text = pattern.sub(lookalike, text)
    return text


def in_state(message: Message, state: AlertState) -> list[Alert]:
    """The message's problems that are new, open or resolved."""
    return [alert for alert in message.problems if alert.state is state]


def _leading(message: Message) -> list[Alert]:
    """The problems that the title is about."""
    new, still, resolved = (in_state(message, state) for state in AlertState)
    return new or resolved or still


def title_of(message: Message) -> str:
    """The most urgent news, such as `Needs you: node worker-2 in prod`."""
    news = _news(folded(message))
    return f"(Rehearsal or rebuild) {news}" if message.rehearsal else news


def still_down(message: Message) -> list[str]:
    """The domains of ended problems that do not answer, so that nothing in the message may be called resolved.

    One that has never answered does not hide the recovery of another.
    """
    ended = {name for alert in in_state(message, AlertState.RESOLVED) for name in alert.domains}
    silent = [domain for domain in _silent(message) if domain.name in ended]
    has_recovery = len(silent) < len(ended)
    return [domain.name for domain in silent if not (domain.is_new and has_recovery)]


def _silent(message: Message) -> list[DomainState]:
    return [domain for domain in message.domains if domain.state is not UrlState.ANSWERING]


def _domain_news(message: Message) -> str:
    """The title of a message that is about domains, or ""."""
    leading = _leading(message)
    names = sorted({name for alert in leading for name in alert.domains})
    state = leading[0].state if leading else None
    if state is AlertState.RESOLVED and (down := still_down(message)):
        return f"Still down: {listing(down)}"
    if not names:
        return ""
    if state is AlertState.RESOLVED:
        silent = {domain.name for domain in _silent(message)}
        return f"Resolved: {listing([name for name in names if name not in silent])}"
    return f"{'Needs' if state is AlertState.NEW else 'Still needs'} you: {no_answer(names)}"


def _news(message: Message) -> str:
    if news := _domain_news(message):
        return inert(news)
    new, still, resolved = (in_state(message, state) for state in AlertState)
    if new:
        return inert(f"Needs you: {_subjects(new, message.more)}")
    if resolved:
        return inert(f"Resolved: {_subjects(resolved)}")
    if still:
        return inert(f"Still needs you: {_subjects(still, message.more)}")
    if not message.events:
        return "Test from skep"
    events = _worst_first(message.events)
    worst = [event for event in events if event.reason == events[0].reason]
    sequel = ", then deployed" if all(_is_fixed(event, events) for event in worst) else ""
    return inert(_headline(worst) + sequel)


def _is_fixed(event: Notice, events: Sequence[Notice]) -> bool:
    """Whether a failed deploy's object has had a successful one since. A deploy fixes no run."""
    newest = max((other for other in events if other.key == event.key), key=lambda other: other.at_s)
    return has_failed(event) and event.reason not in FAILED_RUNS and newest.reason == "Deployed"


def text_of(message: Message) -> str:
    """The body of a message: paragraphs, the most urgent first. Those that do not fit are counted.

    The domains come before problems, which put them at risk, but after the results of deploys and runs.
    """
    message = folded(message)
    shown: list[str] = []
    domains = ["\n".join(map(inert, _domain_lines(message)))] if message.domains else []
    problems = ["\n".join(map(inert, lines)) for lines in _paragraphs(message)]
    events = _worst_first(message.events)
    paragraphs = [*problems, *(_event_paragraph(event, message) for event in events)]
    for paragraph in paragraphs:
        if shown and len("\n\n".join([*domains, *shown, paragraph]).encode()) > BODY_BYTES_MAX:
            break
        shown.append(paragraph)
    fitting = events[: len(shown[len(problems) :])]
    shown[len(problems) :] = (_event_paragraph(event, message) for event in _in_order(fitting))
    if left := len(paragraphs) - len(shown) + message.more:
        shown.append(f"And {left} more: skep {'events' if message.events else 'status'}")
    elif _is_crowded(message) and not _leading(message)[0].ended_s:
        shown.append("Command: skep status")
    if message.dropped:
        shown.append(f"Older results dropped from a full outbox: {message.dropped}. See skep events")
    body = [*domains, *shown] if message.problems else [*shown, *domains]
    return "\n\n".join([*body, inert(f"{message.controller}, message {message.id}")])


def _domain_lines(message: Message) -> Iterator[str]:
    """A line for each state that a domain has, the worst first."""
    for state, words in DOMAIN_WORDS.items():
        if names := [domain.name for domain in message.domains if domain.state is state]:
            yield f"{words}: {_fitting(names) if state is UrlState.FAILING else listing(names)}"


def _fitting(names: Sequence[str]) -> str:
    """As many names as fit into DOMAINS_BYTES_MAX, and the number of the others."""
    sizes = accumulate(len(name.encode()) + len(", ") for name in names)
    count = max(1, sum(size <= DOMAINS_BYTES_MAX for size in sizes))
    return ", ".join(names[:count]) + (f" and {len(names) - count} more" if count < len(names) else "")


def _is_crowded(message: Message) -> bool:
    """Whether it has too many problems to show each in full. Those of domains do not count: they share paragraphs."""
    return sum(not alert.domains for alert in _leading(message)) > IN_FULL_MAX


def _paragraphs(message: Message) -> Iterator[Sequence[str]]:
    """The lines of a paragraph for each problem.

    If the title names a single one, its paragraph does not repeat the name. Each advice is given once.
    """
    new, still, resolved = (in_state(message, state) for state in AlertState)
    leading = _leading(message)
    is_named = len(leading) == 1 and (leading == resolved or not message.more) and not _domain_news(message)
    ended = "Over" if still_down(message) else "Resolved"
    advised: set[str] = set()
    for alert, *alike in _grouped([*new, *resolved, *still]):
        subject = _subjects([alert, *alike])
        head = [] if is_named else [_sentence(subject)]
        if alert not in leading:
            yield [f"{ended if alert in resolved else 'Still open'}: {subject}"]
        elif leading == resolved:
            yield [*head, *_resolution(alert)]
        elif _is_crowded(message) and not alert.domains:
            yield [*head, _sentence(alert.cause), *(f"Also: {effect}" for effect in alert.effects[:1])]
        else:
            shown = replace(alert, advice="") if alert.advice in advised else alert
            advised.add(alert.advice)
            outage = [f"Outage: {alert.outage}"] if alert.outage and len(leading) > 1 else []
            yield [*head, *_causes(alert, alike), *outage, *_details(shown, message.at_s)]
            yield from ([f"Also: {effect}"] for effect in alert.effects)
    if not message.problems and not message.events:
        yield ["Alerts will arrive here."]


def _is_of_domains(alert: Alert) -> bool:
    """Whether dead domains are the problem itself, and not its effect."""
    return bool(alert.domains) and not alert.outage


def _event_paragraph(event: Notice, message: Message) -> str:
    """The paragraph of an event. The title names the message's only event."""
    head = [_headline([event])] if len(message.events) > 1 else []
    return "\n".join(map(inert, [*head, _sentence(event.message), f"At: {_time(event.at_s)}"]))


def _in_order(events: Sequence[Notice]) -> list[Notice]:
    """The events of each object together, the oldest first. The objects keep their order."""
    keys = [event.key for event in events]
    return sorted(events, key=lambda event: (keys.index(event.key), event.at_s))


def _grouped(alerts: Sequence[Alert]) -> list[list[Alert]]:
    """The alerts of each paragraph. Dead domains come first in each state, and share one if their advice is equal."""
    groups: dict[object, list[Alert]] = {}
    states = [alert.state for alert in alerts]
    for number, alert in sorted(enumerate(alerts), key=lambda pair: (states.index(pair[1].state), not pair[1].domains)):
        groups.setdefault(_shared_topic(alert) or number, []).append(alert)
    return list(groups.values())


def _shared_topic(alert: Alert) -> tuple[AlertState, str] | None:
    """What the alert may share a paragraph for: the cause of a resolved part, or the advice for a dead domain."""
    if alert.state is AlertState.RESOLVED and alert.part_of:
        return alert.state, alert.part_of
    return (alert.state, alert.advice) if _is_of_domains(alert) else None


def _causes(alert: Alert, alike: Sequence[Alert]) -> Iterator[str]:
    """The cause of a paragraph's first alert, and the domains of the others. A domain gets no capital letter."""
    yield alert.cause if _is_of_domains(alert) else _sentence(alert.cause)
    if alike:
        yield f"Likewise: {listing([name for other in alike for name in other.domains])}"


def _worst_first(events: Sequence[Notice]) -> list[Notice]:
    return sorted(events, key=lambda event: (not has_failed(event), -event.at_s))


def has_failed(event: Notice) -> bool:
    """Whether the event is bad news."""
    return event.reason not in ("Deployed", "RunSucceeded", "RunCancelled", "RunSkipped")


def _details(alert: Alert, now_s: float) -> Iterator[str]:
    pairs = (
        ("Detail", alert.error),
        ("Affects", alert.affects),
        ("Since", f"{_time(alert.since_s)} ({_span(now_s - alert.since_s)})"),
        ("To do", alert.advice),
        ("Command", alert.command),
    )
    yield from (f"{label}: {value}" for label, value in pairs if value)


def _resolution(alert: Alert) -> Iterator[str]:
    yield f"Was: {alert.cause}"
    if alert.outcome:
        yield f"Now: {alert.outcome}"
    yield f"Lasted: {_span(alert.ended_s - alert.since_s)}, until {_time(alert.ended_s)}"


def _subject(alert: Alert) -> str:
    return f"{alert.kind} {alert.name}" + (f" in {alert.cluster}" if alert.cluster and alert.kind != "cluster" else "")


def _subjects(alerts: Sequence[Alert], more: int = 0) -> str:
    if len(alerts) + more == 1:
        return _subject(alerts[0])
    return f"{len(alerts) + more} problems ({listing(list(dict.fromkeys(alert.name for alert in alerts)))})"


def _headline(events: Sequence[Notice]) -> str:
    """Sum up events that have the same reason: `Deploy failed: stack shop`."""
    keys = list(dict.fromkeys(event.key for event in events))
    names = keys[0].replace("/", " ") if len(keys) == 1 else listing([key.partition("/")[2] for key in keys])
    return f"{EVENT_WORDS[events[0].reason]}: {names}"


def _sentence(text: str) -> str:
    """Capitalise a text, unless it begins with a URL."""
    return text if re.match(r"\w+://", text) else text[:1].upper() + text[1:]


def _time(at_s: float) -> str:
    moment = datetime.fromtimestamp(at_s, UTC)
    return f"{moment.day} {moment:%b %H:%M} UTC"


def _span(seconds: float) -> str:
    return duration_text(max(0, seconds // 1) if seconds < 60 else seconds // 60 * 60)
