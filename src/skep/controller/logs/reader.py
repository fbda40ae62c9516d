"""Reads one container's log into a bounded buffer, and continues at the same line after any interruption."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing, suppress
from copy import copy
from dataclasses import dataclass

from skep.controller.logs.connections import LogConnections
from skep.controller.logs.cursor import Position
from skep.controller.node_engines import Replica
from skep.model.engine import EXITED_STATES
from skep.model.errors import NotFoundError, RejectedError, SkepError
from skep.model.logs import SECOND_NS, LogLine, LogOptions, LogSource
from skep.ports import Clock

BUFFER_BYTES = 512 * 1024
"""Reading pauses while the buffer is larger than this."""

SEARCH_TAILS = (100, 2000, 40_000)
"""Tails in which to look for a position. An engine finds a tail at once, but scans the whole log to find a time."""

SPARE_ENTRIES = 100
"""Added to a requested tail, because an engine counts each 16 KiB of a long line as a line."""

DISORDER_NS = 5 * SECOND_NS
"""A generous limit for how far stdout and stderr are out of order in a log."""

RETRY_S = 1.0
IDLE_S = 2.0
"""Time for the last lines of a stopped container to arrive."""

EXITED = EXITED_STATES | {"shutdown", "orphaned", "exited", "dead"}
"""States of tasks and containers that write no more output."""

ROTATED = "the log was rotated before it was read"
REMOVED = "a container was removed before its log was read to the end"


def size_of(line: LogLine) -> int:
    """The approximate memory that a line takes, in bytes."""
    return len(line.text) + 150


@dataclass(frozen=True, slots=True)
class ReaderContext:
    """The parts that all readers of a stream share. `warn` takes a replica's name and the reason for missing output."""

    connections: LogConnections
    clock: Clock
    options: LogOptions
    wake: Callable[[], None]
    warn: Callable[[str, str], None]


class LogReader:
    """The log of one container. A task fills `lines`, and the stream empties it with `take`.

    `in_backlog`: the reader has not yet reached the end of the output that existed when the stream started.
    """

    def __init__(self, context: ReaderContext, replica: Replica, start: Position | None, in_backlog: bool) -> None:
        """If `start` is None, reading starts at the requested tail."""
        self.source = LogSource(replica.name, replica.node_name, replica.id[:12])
        self.lines: deque[LogLine] = deque()
        self.in_backlog = in_backlog
        self._context, self._replica = context, replica
        self._located = start is not None
        self._read_to, self._taken_to = copy(start or Position()), copy(start or Position())
        self._bytes, self._has_room = 0, asyncio.Event()
        self._listed, self._at_end, self._error = True, False, ""
        self._following: asyncio.Timeout | None = None
        self._active_s = 0.0
        self.task = asyncio.create_task(self._run(), name=f"log of {replica.name}")
        self.task.add_done_callback(lambda _: self._leave_backlog())

    @property
    def done(self) -> bool:
        """Whether all lines were taken, and no more will come."""
        return self.task.done() and not self.lines

    @property
    def position(self) -> Position | None:
        """The position after the last line taken. A finished task needs no marks, because it never runs again."""
        finished = self._read_to.finished and not self.lines
        if finished and self._replica.task is not None:
            return Position(finished=True)
        return Position(finished, self._taken_to.stdout, self._taken_to.stderr) if self._located else None

    def take(self) -> LogLine:
        """Remove the oldest line from the buffer."""
        line = self.lines.popleft()
        self._taken_to.advance(line)
        self._bytes -= size_of(line)
        if self._bytes < BUFFER_BYTES // 2:
            self._has_room.set()
        return line

    def update(self, replica: Replica | None) -> None:
        """Record the replica's state, or None if it is no longer listed.

        Interrupts the wait for a replica that does not run: a manager or a failed node would never end the response.
        """
        self._replica, self._listed = replica or self._replica, replica is not None
        is_idle = self._context.clock.monotonic_s() - self._active_s >= IDLE_S
        if self._following and not self._following.expired() and is_idle and not (replica and replica.running):
            self._following.reschedule(0)

    async def _run(self) -> None:
        self._read_to.finished = False
        while True:
            try:
                await self._read()
            except NotFoundError:
                if not self._at_end and max(self._read_to.stdout, self._read_to.stderr)[1]:
                    self._context.warn(self._replica.name, REMOVED)
                self._read_to.finished = True
            except SkepError as error:
                if not self._error:
                    self._context.warn(self._replica.name, str(error))
                self._error = str(error)
                if self._context.options.follow and self._listed and not isinstance(error, RejectedError):
                    self._leave_backlog()
                    await self._context.clock.sleep(RETRY_S)
                    continue
            return

    async def _read(self) -> None:
        """Alternate between catching up and following. An engine may end a followed log before its last lines."""
        while True:
            has_exited = self._replica.state in EXITED
            is_last = has_exited or not self._listed or not self._context.options.follow
            async with aclosing(self._resume(follow=False) if self._located else self._tail()) as log:
                async for lines in log:
                    await self._wait_for_room()
                    self._store(lines, unfinished=is_last)
            self._read_to.finished, self._error = has_exited, ""
            if is_last:
                return
            self._leave_backlog()
            if self._at_end:
                await self._context.clock.sleep(RETRY_S)  # until the listing shows the exit
            await self._follow()

    async def _follow(self) -> None:
        """Follow the log until it ends or the buffer is full. A follower that lags would miss rotated files."""
        self._active_s, self._at_end = self._context.clock.monotonic_s(), False
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(None) as self._following, aclosing(self._resume(follow=True)) as log:
                    async for lines in log:
                        self._active_s = self._context.clock.monotonic_s()
                        if self._bytes >= BUFFER_BYTES:
                            return
                        self._store(lines, unfinished=False)
            self._at_end = True
        finally:
            self._following = None

    def _leave_backlog(self) -> None:
        self.in_backlog = False
        self._context.wake()

    async def _wait_for_room(self) -> None:
        if self._bytes >= BUFFER_BYTES:
            self._has_room.clear()
            await self._has_room.wait()

    def _store(self, lines: Sequence[LogLine], *, unfinished: bool) -> None:
        """Buffer the lines. Without `unfinished`, a line that may still grow is left for the next read."""
        for line in lines:
            if line.time_ns >= self._context.options.since_ns and (unfinished or not line.unfinished):
                self._read_to.advance(line)
                self.lines.append(line)
                self._bytes += size_of(line)
        self._context.wake()

    def _open(self, options: LogOptions) -> aclosing[AsyncGenerator[list[LogLine]]]:
        return aclosing(self._context.connections.read(self._replica, options))

    async def _tail(self) -> AsyncGenerator[list[LogLine]]:
        """Yield the requested tail, and set the position to its start."""
        count = self._context.options.tail or 0
        if (short := await self._short_tail(count)) is not None:
            yield short
            return
        async with self._open(LogOptions(count)) as log:
            async for lines in log:
                if not self._located:
                    self._locate(Position.before(lines[0].time_ns))
                yield lines

    async def _short_tail(self, count: int) -> list[LogLine] | None:
        """Return exactly the last `count` lines, or None if they do not fit into the buffer."""
        kept: deque[LogLine] = deque()
        start, size = None, 0
        async with self._open(LogOptions(count + SPARE_ENTRIES)) as log:
            async for lines in log:
                start = start or Position.before(lines[0].time_ns)
                kept += lines
                size += sum(map(size_of, lines))
                while len(kept) > count:
                    size -= size_of(kept[0])
                    start.advance(kept.popleft())
                if size > BUFFER_BYTES and len(kept) > 1:
                    return None
        self._locate(start or Position())
        return list(kept)

    def _locate(self, start: Position) -> None:
        self._read_to, self._taken_to, self._located = copy(start), copy(start), True

    async def _resume(self, *, follow: bool) -> AsyncGenerator[list[LogLine]]:
        """Yield the lines after the last one read. Requests longer tails until one starts before that line."""
        start = copy(self._read_to)
        last_ns, count = max(start.stdout, start.stderr)
        tails = [LogOptions(tail, follow=follow) for tail in SEARCH_TAILS if last_ns]
        for options in (*tails, LogOptions(since_ns=max(0, last_ns - DISORDER_NS), follow=follow)):
            async with self._open(options) as log:
                lines = await anext(log, [])
                if lines and options.tail and lines[0].time_ns >= start.mark(lines[0])[0]:
                    continue
                if lines and count and lines[0].time_ns > last_ns:
                    self._context.warn(self._replica.name, ROTATED)
                is_new = _after(start)
                while lines:
                    yield list(filter(is_new, lines))
                    lines = await anext(log, [])
                return


def _after(start: Position) -> Callable[[LogLine], bool]:
    """A filter that drops the lines up to `start`. It then keeps all lines, even if the node's clock is set back."""
    skipped, passed = Position(), set[bool]()

    def is_new(line: LogLine) -> bool:
        if line.stderr not in passed and skipped.advance(line) > start.mark(line):
            passed.add(line.stderr)
        return line.stderr in passed

    return is_new
