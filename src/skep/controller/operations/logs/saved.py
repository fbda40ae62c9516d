"""The output of containers that no longer exist, as a stream."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from skep.controller.operations.logs.cursor import encode_cursor
from skep.model.logs import LogBatch, LogLine, LogOptions, LogSource, LogWarning

Lines = Sequence[tuple[LogSource, LogLine]]


@dataclass(frozen=True, slots=True)
class SavedOutput:
    """A stream of one batch. The fields are the format of the files of `previous.py`."""

    lines: Lines = ()
    warnings: Sequence[LogWarning] = ()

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


def last_lines(lines: Lines, count: int) -> Lines:
    """The last lines of each replica."""
    left = Counter(source.replica for source, _ in lines)
    kept = []
    for source, line in lines:
        if left[source.replica] <= count:
            kept.append((source, line))
        left[source.replica] -= 1
    return kept
