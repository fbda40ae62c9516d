"""A container's output in compressed blocks, so that a long log is never in memory as lines."""

import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import dropwhile

import msgspec

from skep.model.logs.logs import LogLine, LogSource

BLOCK_BYTES = 64 * 1024
"""The size at which a block is full. A reader has one unpacked block of each container."""

LINE_BYTES = 40
"""Counts for each line beside its text, about as its timestamp would. It limits the number of short lines."""

CONTAINERS_MAX = 50
"""The most containers that are kept of a replica."""


def saved_size(line: LogLine) -> int:
    """The bytes that a line counts for."""
    return len(line.text.encode()) + LINE_BYTES


@dataclass(frozen=True, slots=True)
class Block:
    """Some lines, sorted by time. `size` is the sum of their `saved_size`. The fields are a format of files."""

    first_ns: int
    last_ns: int
    count: int
    size: int
    data: bytes
    checksum: int

    @classmethod
    def of(cls, unsorted: Sequence[LogLine]) -> "Block":
        """Pack at least one line."""
        lines = sorted(unsorted, key=lambda line: line.time_ns)
        data = zlib.compress(msgspec.msgpack.encode(lines), 1)
        return cls(lines[0].time_ns, lines[-1].time_ns, len(lines), sum(map(saved_size, lines)), data, zlib.crc32(data))

    def __post_init__(self) -> None:
        """Find damage when a file is read, and not in the middle of a stream."""
        if zlib.crc32(self.data) != self.checksum:
            raise ValueError("a block is damaged")

    def lines(self) -> list[LogLine]:
        return msgspec.msgpack.decode(zlib.decompress(self.data), type=list[LogLine])


@dataclass(frozen=True, slots=True)
class PackedLog:
    """The end of a container's output. `is_cut`: earlier lines of its replica are lost."""

    source: LogSource
    blocks: Sequence[Block] = ()
    is_cut: bool = False

    @property
    def size(self) -> int:
        return sum(block.size for block in self.blocks)

    @property
    def count(self) -> int:
        return sum(block.count for block in self.blocks)

    def lines(self, from_ns: int = 0) -> Iterator[tuple[LogSource, LogLine]]:
        """Unpack the lines as they are needed, from the first block that reaches this time."""
        for block in dropwhile(lambda block: block.last_ns < from_ns, self.blocks):
            for line in block.lines():
                yield self.source, line

    def with_lines(self, lines: Iterable[LogLine]) -> "PackedLog":
        """Add lines at the end."""
        blocks = [*self.blocks]
        pending: list[LogLine] = []
        size = 0
        for line in lines:
            pending.append(line)
            size += saved_size(line)
            if size >= BLOCK_BYTES:
                blocks.append(Block.of(pending))
                pending = []
                size = 0
        return replace(self, blocks=[*blocks, Block.of(pending)] if pending else blocks)

    def within(self, size: int) -> "PackedLog":
        """The fewest last blocks that reach this size."""
        start = len(self.blocks)
        while start and size > 0:
            start -= 1
            size -= self.blocks[start].size
        return PackedLog(self.source, self.blocks[start:], self.is_cut or start > 0)

    def tail(self, count: int) -> "PackedLog":
        """The last lines. They are not cut if there are enough."""
        kept = []
        for block in reversed(self.blocks):
            if count > 0:
                kept.append(block if block.count <= count else Block.of(block.lines()[-count:]))
            count -= block.count
        return PackedLog(self.source, kept[::-1], self.is_cut and count > 0)

    def since(self, time_ns: int) -> "PackedLog":
        """The lines from this time on. They are not cut if the log reaches back to it."""
        kept = []
        for block in self.blocks:
            if block.first_ns >= time_ns:
                kept.append(block)
            elif block.last_ns >= time_ns:
                kept.append(Block.of([line for line in block.lines() if line.time_ns >= time_ns]))
        return PackedLog(self.source, kept, self.is_cut and bool(kept) and time_ns < self.blocks[0].first_ns)


def by_replica(logs: Iterable[PackedLog]) -> list[list[PackedLog]]:
    """The logs of each replica that have lines, newest first."""
    found = defaultdict(list)
    for log in sorted((log for log in logs if log.blocks), key=lambda log: log.blocks[-1].last_ns):
        found[log.source.replica].append(log)
    return [own[::-1] for own in found.values()]


def newest(logs: Sequence[PackedLog], size: int) -> list[PackedLog]:
    """The end of one replica's logs, which come newest first, with about this size."""
    kept = []
    for log in logs[:CONTAINERS_MAX]:
        if size > 0:
            kept.append(log.within(size))
        size -= log.size
    if len(kept) < len(logs):
        kept[-1] = replace(kept[-1], is_cut=True)
    return kept
