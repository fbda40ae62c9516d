"""Reads the end of a container's log up to a size, so that an interruption costs only the oldest lines.

An engine finds a tail by its number of lines, and sends the oldest first. So the recorder reads ever longer tails, and
each replaces the previous one once it is complete.
"""

import math
from collections.abc import AsyncGenerator
from contextlib import aclosing, closing
from dataclasses import replace

from skep.controller.operations.logs.connections import RESPONSE_TIMEOUT_S, LogConnections
from skep.controller.operations.logs.cursor import decode_cursor
from skep.controller.operations.logs.packed import PackedLog
from skep.controller.operations.logs.reader import source_of
from skep.controller.operations.logs.stream import MergedLog
from skep.controller.operations.node_engines import Replica
from skep.model.logs.logs import LogBatch, LogLine, LogOptions, LogWarning
from skep.ports import Clock

FIRST_TAIL = 1000

GROWTH_MAX = 15
MARGIN = 1.2
"""The next tail is this much longer than the sizes of the last one suggest, and at most GROWTH_MAX times as long."""

LINE_LENGTH = 4000
"""A longer line is cut, and ends in an ellipsis."""

ENTRY_LENGTH = 4096
"""The fewest characters in 16 KiB. An engine counts each such piece of a long line as a line."""


class Recorder:
    """Records one container. `log` is usable at any time, and `warnings` say why its newest lines may be missing."""

    def __init__(self, connections: LogConnections, clock: Clock, replica: Replica, size: int) -> None:
        self._connections = connections
        self._clock = clock
        self._replica = replica
        self._size = size
        self._cursor = ""
        self.log = PackedLog(source_of(replica))
        self.warnings = [LogWarning((replica.name,), "it was not read in time before the stop")]
        self.is_long = False

    async def record(self) -> None:
        """Read until the log has its size, or is complete."""
        tail = FIRST_TAIL
        self.log, self.warnings, self._cursor = await self._read_tail(tail)
        while self.log.is_cut and self.log.size < self._size and not self.warnings:
            self.is_long = True
            tail = math.ceil(tail * min(GROWTH_MAX, MARGIN * self._size / self.log.size))
            longer, warnings, cursor = await self._read_tail(tail)
            if warnings or longer.size < self.log.size / MARGIN:  # the container was removed, or its log rotated
                return
            self.log = longer
            self._cursor = cursor

    async def catch_up(self) -> None:
        """Add the lines that the container has written since `record`."""
        if self.warnings:
            return
        async with aclosing(self._batches(FIRST_TAIL, self._cursor)) as batches:
            async for batch in batches:
                self.log = self._extended(self.log, batch)
                self.warnings += batch.warnings

    async def _read_tail(self, tail: int) -> tuple[PackedLog, list[LogWarning], str]:
        """Return the last lines, the warnings, and the cursor after them."""
        log = PackedLog(self.log.source)
        warnings: list[LogWarning] = []
        entries = 0
        async with aclosing(self._batches(tail)) as batches:
            async for batch in batches:
                log = self._extended(log, batch)
                warnings += batch.warnings
                entries += sum(1 + len(line.text) // ENTRY_LENGTH for _, line in batch.lines)
        return replace(log, is_cut=log.is_cut or entries >= tail), warnings, batch.cursor

    def _extended(self, log: PackedLog, batch: LogBatch) -> PackedLog:
        return log.with_lines(_cut(line) for _, line in batch.lines).within(self._size)

    async def _batches(self, tail: int, cursor: str = "") -> AsyncGenerator[LogBatch]:
        positions = decode_cursor(cursor) if cursor else None
        with closing(MergedLog(self._connections, self._clock, LogOptions(tail), [self._replica], positions)) as stream:
            while True:
                if batch := await stream.read(RESPONSE_TIMEOUT_S):
                    yield batch
                    if batch.last:
                        return


def _cut(line: LogLine) -> LogLine:
    return line._replace(text=f"{line.text[:LINE_LENGTH]}…") if len(line.text) > LINE_LENGTH else line
