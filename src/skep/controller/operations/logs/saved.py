"""The output of containers that no longer exist, as a stream or as a part of one."""

from collections import Counter, deque
from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass

from skep.controller.operations.logs.cursor import Position, encode_cursor, lines_after
from skep.model.logs import LogBatch, LogLine, LogOptions, LogSource, LogWarning

Lines = Sequence[tuple[LogSource, LogLine]]


@dataclass(frozen=True, slots=True)
class SavedOutput:
    """A stream of one batch. The fields are the format of the files of `previous.py`.

    saved_ns: the Unix time at which the file was written, or 0 if that is unknown.
    """

    lines: Lines = ()
    warnings: Sequence[LogWarning] = ()
    saved_ns: int = 0

    @property
    def sources(self) -> list[LogSource]:
        return [*dict.fromkeys(source for source, _ in self.lines)]

    def part(self, options: LogOptions) -> "SavedOutput":
        """The lines that the options' tail and start time select."""
        tail = self.lines if options.tail is None else last_lines(self.lines, options.tail)
        return SavedOutput([(source, line) for source, line in tail if line.time_ns >= options.since_ns], self.warnings)

    async def read(self, timeout_s: float) -> LogBatch:
        return LogBatch(self.lines, self.warnings, encode_cursor({}), last=True)

    def close(self) -> None:
        pass


class SavedReader:
    """The saved lines within a merged stream, which takes them as from a `LogReader`."""

    in_backlog = False
    """The stream never has to wait for these lines."""

    def __init__(self, saved: Lines, start: Position) -> None:
        """`saved` must be sorted by time."""
        is_new = lines_after(start)
        rest = [(source, line) for source, line in saved if is_new(line)]
        self.sources = deque(source for source, _ in rest)
        self.lines = deque(line for _, line in rest)
        self.position = copy(start)

    @property
    def source(self) -> LogSource:
        """The source of the next line."""
        return self.sources[0]

    def take(self) -> LogLine:
        """Remove the oldest line."""
        self.sources.popleft()
        line = self.lines.popleft()
        self.position.advance(line)
        return line


def last_lines(lines: Lines, count: int) -> Lines:
    """The last lines of each replica."""
    left = Counter(source.replica for source, _ in lines)
    kept = []
    for source, line in lines:
        if left[source.replica] <= count:
            kept.append((source, line))
        left[source.replica] -= 1
    return kept
