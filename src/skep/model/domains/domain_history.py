"""The past states of a domain, and their causes. All times are wall times."""

from dataclasses import dataclass
from enum import StrEnum

from skep.model.domains.requests import RequestsView
from skep.model.domains.urls import UrlState


@dataclass(frozen=True, slots=True)
class DomainChange:
    """The state of a domain from `atSeconds` until its next change. Time that no leader has watched is `unknown`.

    If it was down, `detail` describes the error that lasted longest. `causes` are the known events that may explain it.
    `isNew`: the domain had never answered, so this is no outage.
    `isForced`: the stop follows a failure, as for a restore after a host's death, so nobody has planned it.
    """

    at_s: float
    state: UrlState
    detail: str = ""
    causes: tuple[str, ...] = ()
    is_new: bool = False
    is_forced: bool = False


@dataclass(frozen=True, slots=True)
class Wait:
    """A time in which requests waited in the proxies, while a release or restart replaced the service. It is no outage.

    It lasted from the service's stop until its successor answered, so no request has waited much longer.
    """

    start_s: float
    waited_s: float


@dataclass(frozen=True, slots=True)
class DomainHistory:
    """The stored past of one domain of a service, oldest first. `is_truncated`: older changes were dropped."""

    changes: tuple[DomainChange, ...] = ()
    is_truncated: bool = False
    waits: tuple[Wait, ...] = ()


@dataclass(frozen=True, slots=True)
class HistoryCheckpoint:
    """The time until which all stored histories are complete. A new leader knows nothing about the time after it."""

    at_s: float = 0.0


@dataclass(frozen=True, slots=True)
class Outage:
    """A time in which a domain was seen to be down, planned or not. `reason` has its longest error and its causes.

    `isOngoing`: it has not ended, and `endSeconds` is the present.
    `mayBeLonger`: the state just before or after it is unknown.
    """

    start_s: float
    end_s: float
    reason: str
    is_ongoing: bool = False
    may_be_longer: bool = False


class AnnotationKind(StrEnum):
    """The kind of work that is shown beside a domain's history."""

    RELEASE = "release"
    BACKUP = "backup"


@dataclass(frozen=True, slots=True)
class Annotation:
    """The start of a release or backup that may affect a domain. `text` names it, with its result."""

    at_s: float
    kind: AnnotationKind
    text: str


@dataclass(frozen=True, slots=True)
class DomainHistoryView:
    """The last 30 days of a domain of the workload `service`, until `untilSeconds`. All lists are oldest first.

    The state before the first change is unknown. `isTruncated`: older changes were dropped.
    `annotations` has the releases and backups that the histories of the stack and its volumes still keep.
    `requests` is null for the host of a mere `url`. During one of the `waits`, the state stays `answering`.
    """

    name: str
    service: str
    until_s: float
    changes: tuple[DomainChange, ...] = ()
    is_truncated: bool = False
    outages: tuple[Outage, ...] = ()
    annotations: tuple[Annotation, ...] = ()
    requests: RequestsView | None = None
    waits: tuple[Wait, ...] = ()
