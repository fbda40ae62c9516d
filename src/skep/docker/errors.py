"""Classifies the Docker Engine's error responses by what the caller should do next."""

import re
from collections.abc import Callable

from skep.model.errors import (
    ConflictError,
    NoImageError,
    NotFoundError,
    RecreateRequiredError,
    RejectedError,
    SkepError,
    SpecRefusedError,
    UnavailableError,
    shortened,
)

_TOKEN = re.compile(r"SWMTKN-[\w.-]+")

# The text takes precedence over the status: the engine also returns 500 for many client errors (semantics.md 5.2).
_CONFLICTS = (
    "update out of sequence",  # a version on /nodes or /services that is out of date
    "code = AlreadyExists",
    "Address already in use",  # a fixed address that another container took in the meantime
    "has active endpoints",  # 403: a network that containers are still on
)
_UNAVAILABLE = (
    "does not have a leader",
    "not a swarm manager",
    "deadline exceeded",
    "DeadlineExceeded",
    "code = Unavailable",
    "needs to be unlocked",
    "cannot connect to the docker daemon",
)
_REFUSALS = (
    "must be demoted first",
    "code = InvalidArgument",
    "code = FailedPrecondition",
    "code = PermissionDenied",
    "code = Unimplemented",
    "OCI runtime",
    "oci runtime error",
    "failed to create shim",
    "unable to apply caps",
    "port is already allocated",
    "Pool overlaps",
    "message is too large",  # raft takes 1.5 MB, and gRPC 4 MiB
    "message larger than max",
    "invalid",
    "not supported",
)
_MISSING = ("code = NotFound",)
_TEMPORARY = (
    "is already in use by service",  # a published port
    "not found",  # a secret or config that was removed a moment ago
    "no ingress network is present",
    "code = PermissionDenied",
)
_MODE_CHANGE = "service mode change is not allowed"
"""SwarmKit checks this last, so the rest of the spec is valid."""


class UnreachableError(OSError):
    """The reason why an engine cannot be reached. `Connection` turns it into an UnavailableError.

    It is an OSError so that the connection pool passes it through.
    """


def redact(text: str) -> str:
    """`text` without join tokens."""
    return _TOKEN.sub("SWMTKN-…", text)


def _contains(text: str, parts: tuple[str, ...]) -> bool:
    return any(part in text for part in parts)


Classifier = Callable[[int, str], type[SkepError]]
"""Maps the status and text of an error response to an error class."""


def answer_kind(status: int, message: str) -> type[SkepError]:
    """The default classifier."""
    if _contains(message, _CONFLICTS):
        return ConflictError
    if _contains(message, _UNAVAILABLE):
        return UnavailableError
    if status == 404 or _contains(message, _MISSING):
        return NotFoundError
    if status == 409:
        return ConflictError
    if status < 500 or _contains(message, _REFUSALS):
        return RejectedError
    return UnavailableError


def pull_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failed pull. The engine relays the registry's error under any status, so permanent and temporary
    failures look the same and get the same back-off (semantics.md W32)."""
    return NoImageError


def start_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a failed start. A 404 can also mean a missing dependency (`network x not found`)."""
    kind = answer_kind(status, message)
    return RejectedError if kind is NotFoundError and not message.startswith("No such container") else kind


def service_kind(status: int, message: str) -> type[SkepError]:
    """Classifies a rejected service spec: permanent, unless a cluster resource is missing or in use."""
    if _MODE_CHANGE in message:
        return RecreateRequiredError
    kind = answer_kind(status, message)
    return SpecRefusedError if kind is RejectedError and not _contains(message, _TEMPORARY) else kind


def engine_error(status: int, message: str, what: str, endpoint: str, meaning: Classifier = answer_kind) -> SkepError:
    """The error for a failed response. `what` is the attempted action ("start x").

    Status 0 stands for an error inside a stream whose HTTP status was 200.
    """
    text = redact(
        f"could not {what} on {endpoint}: the engine answered {status or 'in its stream'}: {shortened(message.strip())}"
    )
    return meaning(status, message)(text)
