"""Positions in the logs of containers, and the cursor that carries them to the client and back.

The cursor has a position for each container, so resuming never compares the clocks of two nodes and needs no state
on the server.
"""

import hashlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Mapping
from typing import NamedTuple

import msgspec

from skep.model.errors import Fault, InvalidError
from skep.model.logs.logs import LogLine

KEY_BYTES = 6
"""The size of a container's key in a cursor."""


class Mark(NamedTuple):
    """The time of the last line that was read, and the number of lines read with exactly that time.

    `set_back_ns` is how far that time lies before the latest one. It is 0 unless the node's clock was set back.
    """

    time_ns: int = 0
    lines: int = 0
    set_back_ns: int = 0

    @property
    def latest_ns(self) -> int:
        return self.time_ns + self.set_back_ns


START = Mark()


class Position(msgspec.Struct, array_like=True, omit_defaults=True):
    """A position in one log. `finished`: the container has exited, and its log was read to the end.

    Each stream has its own mark, because an engine may store a line of stdout after a later line of stderr.
    `unlisted`: the container is no longer listed, and any missing output was reported. It may still return.
    """

    finished: bool = False
    stdout: Mark = START
    stderr: Mark = START
    unlisted: bool = False

    @classmethod
    def before(cls, time_ns: int) -> "Position":
        """The position before all lines of this time."""
        return cls(stdout=Mark(time_ns), stderr=Mark(time_ns))

    def mark(self, line: LogLine) -> Mark:
        """The mark of the line's stream."""
        return self.stderr if line.stderr else self.stdout

    def advance(self, line: LogLine) -> Mark:
        """Move past the line, and return the new mark of its stream."""
        time_ns, lines, set_back_ns = self.mark(line)
        step_ns = line.time_ns - time_ns
        mark = Mark(line.time_ns, 1 if step_ns else lines + 1, max(0, set_back_ns - step_ns))
        if line.stderr:
            self.stderr = mark
        else:
            self.stdout = mark
        return mark


def lines_after(start: Position) -> Callable[[LogLine], bool]:
    """A filter that drops the lines up to `start`. It then keeps all lines, even if the node's clock is set back."""
    skipped = Position()
    passed: set[bool] = set()  # the streams that are past their mark, each by its value of `stderr`

    def is_new(line: LogLine) -> bool:
        if line.stderr in passed:
            return True
        mark = start.mark(line)
        if line.time_ns == mark.time_ns and mark.lines:
            if skipped.advance(line).lines == mark.lines:
                passed.add(line.stderr)
            return False
        if line.time_ns > mark.latest_ns or line.time_ns == mark.time_ns:
            passed.add(line.stderr)
        return line.stderr in passed

    return is_new


def cursor_key(container: str) -> bytes:
    """A short hash of a container's ID. A cursor must fit into an HTTP header."""
    return hashlib.blake2s(container.encode(), digest_size=KEY_BYTES).digest()


def encode_cursor(positions: Mapping[bytes, Position | None]) -> str:
    """Encode positions by `cursor_key`. None stands for a container whose tail has not been located yet."""
    return urlsafe_b64encode(msgspec.msgpack.encode(positions)).decode().rstrip("=")


def decode_cursor(cursor: str) -> dict[bytes, Position | None]:
    """Reverse `encode_cursor`. Raises InvalidError."""
    try:
        return msgspec.msgpack.decode(urlsafe_b64decode(cursor + "=="), type=dict[bytes, Position | None])
    except (ValueError, RecursionError, msgspec.MsgspecError) as error:
        raise InvalidError([Fault("must be the ID of an event of this stream", "Last-Event-ID")]) from error
