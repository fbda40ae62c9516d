"""Writes a message as a title and a plain text that fit a phone, and that no chat reads as mentions or markup."""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime

from skep.model.alerts import Alert, AlertState, Message, Notice
from skep.model.durations import duration_text
from skep.planner.explain.object_problems import listing

BODY_BYTES_MAX = 1500
"""The most bytes of a message's paragraphs.

With the title and the last lines, this fits Discord's 2,000 characters, the lowest limit of the common chats.
"""

IN_FULL_MAX = 3
"""More problems than these are shown with their cause alone."""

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
    return f"(Rehearsal or rebuild) {_news(message)}" if message.rehearsal else _news(message)


def _news(message: Message) -> str:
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
    sequel = ", then deployed" if all(_is_mended(event, events) for event in worst) else ""
    return inert(_headline(worst) + sequel)


def _is_mended(event: Notice, events: Sequence[Notice]) -> bool:
    """Whether a failed deploy's object has had a successful one since. A deploy mends no run."""
    newest = max((other for other in events if other.key == event.key), key=lambda other: other.at_s)
    return has_failed(event) and event.reason not in ("RunFailed", "RunMissed") and newest.reason == "Deployed"


def text_of(message: Message) -> str:
    """The body of a message: paragraphs, the most urgent first. Those that do not fit are counted."""
    shown: list[str] = []
    paragraphs = ["\n".join(map(inert, lines)) for lines in _paragraphs(message)]
    for paragraph in paragraphs:
        if shown and len("\n\n".join([*shown, paragraph]).encode()) > BODY_BYTES_MAX:
            break
        shown.append(paragraph)
    if left := len(paragraphs) - len(shown) + message.more:
        shown.append(f"And {left} more: skep {'events' if message.events else 'status'}")
    elif len(_leading(message)) > IN_FULL_MAX and not _leading(message)[0].ended_s:
        shown.append("Command: skep status")
    if message.dropped:
        shown.append(f"Older results dropped from a full outbox: {message.dropped}. See skep events")
    return "\n\n".join([*shown, inert(f"{message.controller}, message {message.id}")])


def _paragraphs(message: Message) -> Iterator[Sequence[str]]:
    """The lines of a paragraph for each problem or event.

    If the title names a single one, its paragraph does not repeat the name.
    """
    new, still, resolved = (in_state(message, state) for state in AlertState)
    leading = _leading(message)
    is_named = len(leading) == 1 and (leading == resolved or not message.more)
    for alert in (*new, *resolved, *still):
        head = [] if is_named else [_sentence(_subject(alert))]
        if alert not in leading:
            yield [f"{'Resolved' if alert in resolved else 'Still open'}: {_subject(alert)}"]
        elif leading == resolved:
            yield [*head, *_resolution(alert)]
        elif len(leading) > IN_FULL_MAX:
            yield [*head, _sentence(alert.cause)]
        else:
            yield [*head, _sentence(alert.cause), *_details(alert, message.at_s)]
    for event in _worst_first(message.events):
        head = [_headline([event])] if len(message.events) > 1 else []
        yield [*head, _sentence(event.message), f"At: {_time(event.at_s)}"]
    if not message.problems and not message.events:
        yield ["Alerts will arrive here."]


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
