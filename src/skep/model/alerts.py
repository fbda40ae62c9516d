"""Receivers of alerts, the messages for them, and their stored outboxes. All times are wall times."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from skep.model.domains.urls import UrlState


class Topic(StrEnum):
    """A kind of message to which a receiver can subscribe, with the setting `on`."""

    NEEDS_YOU = "needs-you"
    RESOLVED = "resolved"
    DEPLOYS = "deploys"
    JOBS = "jobs"


class ReceiverKind(StrEnum):
    """How a receiver is reached. A heartbeat gets no messages."""

    WEBHOOK = "webhook"
    APPRISE = "apprise"
    HEARTBEAT = "heartbeat"


@dataclass(frozen=True, slots=True)
class Receiver:
    """A destination of alerts, from a table `[notify.NAME]` of the settings.

    The URL is a secret. The timings are Alertmanager's defaults.

    key: signs a webhook, if it is not empty.
    wait_s: how long a problem must last to be reported, and be gone to be resolved.
    update_s: the least time before an update on told problems, and between two messages about events.
        A new failure does not wait for it.
    repeat_s: the silence after which open problems are reported again.
    """

    name: str
    kind: ReceiverKind
    url: str = field(repr=False)
    key: bytes = field(default=b"", repr=False)
    on: tuple[Topic, ...] = (Topic.NEEDS_YOU, Topic.RESOLVED)
    wait_s: float = 30.0
    update_s: float = 300.0
    repeat_s: float = 4 * 3600.0

    def __str__(self) -> str:
        if self.kind is ReceiverKind.HEARTBEAT:
            return self.kind
        return f"{self.url.partition(':')[0]}{', signed' if self.key else ''}: {', '.join(self.on)}"


@dataclass(frozen=True, slots=True)
class ReceiverAnswer:
    """The result of one attempt to reach a receiver. Its texts hold no part of the URL.

    `status` sums it up, such as `HTTP 200`. `detail` quotes the start of the response, or Apprise's log.
    """

    accepted: bool
    status: str
    detail: str = ""


class AlertState(StrEnum):
    """A problem's state in a message. It is `open` if the receiver has been told before."""

    NEW = "new"
    OPEN = "open"
    RESOLVED = "resolved"


@dataclass(frozen=True, slots=True)
class Alert:
    """A problem as a receiver gets it, with the fields of ProblemView. `affects` names the first few services.

    `outcome` is set if it has ended by a user's choice, such as a drain.
    """

    id: str
    kind: str
    name: str
    cluster: str
    reason: str
    cause: str
    error: str
    affects: str
    advice: str
    command: str
    since_s: float
    state: AlertState = AlertState.NEW
    ended_s: float = 0.0
    outcome: str = ""
    domains: tuple[str, ...] = ()
    part_of: str = ""
    outage: str = ""
    effects: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Notice:
    """The result of a deploy or of a run, with the fields of an event."""

    at_s: float
    key: str
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class DomainState:
    """A domain or the host of a URL, and whether visitors get an answer there. `is_new`: they never have."""

    name: str
    state: UrlState
    is_new: bool = False


@dataclass(frozen=True, slots=True)
class Message:
    """One delivery. It has either problems or events, and a test has neither. Every attempt sends the same content.

    more: open problems that did not fit.
    dropped: resolved problems and events that the receiver will never get, because its outbox was full.
    rehearsal: the site is paused after a rebuild, so it may not be the real one.
    domains: all domains, as they were when the message was written.
    """

    id: str
    controller: str
    at_s: float
    problems: tuple[Alert, ...] = ()
    events: tuple[Notice, ...] = ()
    more: int = 0
    dropped: int = 0
    rehearsal: bool = False
    domains: tuple[DomainState, ...] = ()


@dataclass(frozen=True, slots=True)
class TrackedProblem:
    """A problem that an outbox tracks for its receiver.

    alert: has an `ended_s` while the problem is gone.
    seen_s: a time at which the problem needed a user.
    has_lasted: it needed a user after the receiver's wait, so the receiver will hear of it.
    told: the reason that the receiver knows, or "".
    alone_s: since when it has stood alone, after the receiver heard of it as a part of another problem. Else 0.
    changed_s: since when its reason has differed from `told`. Else 0.
    """

    alert: Alert
    seen_s: float
    has_lasted: bool = False
    told: str = ""
    alone_s: float = 0.0
    changed_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Outbox:
    """The stored delivery state of one receiver: what it has been told, and what is still to be sent.

    message: is sent until the receiver accepts it. Meanwhile, the other fields collect the next one.
    problems_s, events_s: when the last message of each sort was written.
    news_s: when the last message with a new problem was written.
    more: the `more` of the last message about problems.
    on, cursor: the receiver's topics, and the number of the last event that was searched for them.
    deploying: the keys of the objects whose deploy has not ended.
    failed_s: when each object's last failure was written into a message, if that was lately.
    """

    message: Message | None = None
    watched: tuple[TrackedProblem, ...] = ()
    events: tuple[Notice, ...] = ()
    deploying: tuple[str, ...] = ()
    problems_s: float = 0.0
    events_s: float = 0.0
    more: int = 0
    dropped: int = 0
    on: tuple[Topic, ...] = ()
    cursor: int = 0
    news_s: float = 0.0
    failed_s: Mapping[str, float] = field(default_factory=dict)
