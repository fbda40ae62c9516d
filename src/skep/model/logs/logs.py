"""The output of containers, and requests for it."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

SECOND_NS = 10**9

DISORDER_NS = 5 * SECOND_NS
"""A generous limit for how far stdout and stderr are out of order in a log."""


class LogLine(NamedTuple):
    """A line without its line break. `time_ns` is the Unix time on the container's node.

    `unfinished` marks a last line that has no line break, and may therefore still grow.
    """

    time_ns: int
    stderr: bool
    text: str
    unfinished: bool = False


@dataclass(frozen=True, slots=True)
class LogOptions:
    """The part of a log to read: the last `tail` lines (None for all), except those before `since_ns`.

    With `grep`, only the lines that contain this text count. An Engine ignores it.
    """

    tail: int | None = None
    since_ns: int = 0
    follow: bool = False
    grep: str = ""

    @property
    def reaches_back(self) -> bool:
        """Whether the request also asks for the lines that hosts have kept."""
        return bool(self.since_ns or self.grep)

    def matches(self, text: str) -> bool:
        """Whether a line contains `grep`. If that has no capital letter, it matches in any case."""
        return not self.grep or self.grep in (text.lower() if self.grep == self.grep.lower() else text)


@dataclass(frozen=True, slots=True)
class LogSource:
    """The container that wrote a line. `id` is the short ID of its task, or else its own."""

    replica: str
    node: str
    id: str


@dataclass(frozen=True, slots=True)
class LogWarning:
    """The reason why output is missing. `replicas` is empty if their names are unknown.

    `since` is the start of the missing time in RFC 3339, or empty if that is unknown.
    """

    replicas: tuple[str, ...]
    message: str
    since: str = ""


@dataclass(frozen=True, slots=True)
class LogRelease:
    """The creation of the first container of a workload's release."""

    time_ns: int
    workload: str
    image: str


@dataclass(frozen=True, slots=True)
class LogBatch:
    """The next part of a workload's output. `cursor` resumes after it. `last` ends the stream."""

    lines: Sequence[tuple[LogSource, LogLine]]
    warnings: Sequence[LogWarning]
    cursor: str
    last: bool = False
    releases: Sequence[LogRelease] = ()
