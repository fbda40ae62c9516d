"""Error types, distinguished by how the caller should react."""

from collections.abc import Iterable
from dataclasses import dataclass
from difflib import get_close_matches

TEXT_MAX = 4000
"""Longest external error text shown, in characters. Normal errors of engines, registries and plugins are shorter."""


def shortened(text: str, most: int = TEXT_MAX) -> str:
    """Cut the middle out of a long text. The start usually says what failed, and the end says why."""
    head = most // 5
    return text if len(text) <= most else f"{text[:head]}…{text[head + 1 - most :]}"


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """The end of an error about an unknown name: `; did you mean web?`. Empty if no known name is similar."""
    spellings = {spelling.casefold(): spelling for spelling in known}
    close = get_close_matches(name.casefold(), spellings, n=1)
    return f"; did you mean {spellings[close[0]]}?" if close else ""


def leaf_errors(error: BaseException) -> list[BaseException]:
    """The errors in a group at any depth, or the error itself."""
    if isinstance(error, BaseExceptionGroup):
        return [leaf for inner in error.exceptions for leaf in leaf_errors(inner)]
    return [error]


class SkepError(Exception):
    """Base class of all expected errors. The message is written for users."""


@dataclass(frozen=True, slots=True)
class Fault:
    """One error in the user's input.

    `path` uses the documented field names (`Properties.Allocation.Size`), and is empty for a whole document. `file` is
    the name that the user gave (`standard input` for `-`). `line` counts from 1; 0 is unknown.
    A `lasting` error needs an edit of the input: no other change of the site removes it.
    """

    message: str
    path: str = ""
    file: str = ""
    line: int = 0
    lasting: bool = False

    def __str__(self) -> str:
        line = str(self.line) if self.line else ""
        place = ":".join(part for part in (self.file, line) if part)
        return ": ".join(part for part in (place, self.path, self.message) if part)


class InvalidError(SkepError):
    """The input is invalid. Lists all faults together. Nothing was changed."""

    def __init__(self, faults: tuple[Fault, ...] | list[Fault]) -> None:
        self.faults = tuple(faults)
        super().__init__("\n".join(str(fault) for fault in self.faults))


class RefusedError(SkepError):
    """The request is valid but would do harm. Nothing was changed."""


class StopDeletesDataError(RefusedError):
    """The work would stop a service that keeps data outside its named volumes."""


class StopNeededError(RefusedError):
    """A backup would have to stop services, and nobody has agreed to that."""


class NoRoomError(RefusedError):
    """The work would fill a disk, and has not begun. The message says how to make room."""


class NotFoundError(SkepError):
    """The named object does not exist."""


class ConflictError(SkepError):
    """The object has changed since it was read. Read it again."""


class UnavailableError(SkepError):
    """The other side is unreachable or temporarily failing. The outcome is unknown; retry later."""


class DeniedError(UnavailableError):
    """skep cannot log in, for example without a key. This says nothing about the other side's health."""


class NotReadyError(SkepError):
    """A prerequisite is not ready. Nothing was done, and this is no failure; retry later."""


class RejectedError(SkepError):
    """The other side refused, with this message. A retry helps only after something has changed."""


class SpecRefusedError(RejectedError):
    """The cluster will never accept this spec. Carries the cluster's message. Nothing was changed."""


class RecreateRequiredError(SpecRefusedError):
    """The cluster accepts this spec only for a new object: remove the old one first. Nothing was changed."""


class NoImageError(RejectedError):
    """An image pull failed, with the registry's message. Nothing was created; retry later or elsewhere."""


class DisconnectedError(SkepError):
    """The connection to the client has closed. There is nobody to respond to."""


class StaleTermError(SkepError):
    """Stop acting: another controller has taken over since this term began."""


class BugError(SkepError):
    """A bug in skep would have broken an invariant. Nothing was done."""
