"""Idle timeout for child processes. A fixed timeout would cut off long downloads."""

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

POLL_S = 30.0
"""Interval between I/O measurements."""
MOVING_BYTES = 1024 * 1024
"""Minimum I/O per interval that counts as progress. A process that only polls stays below it."""


async def unless_idle(
    end: Coroutine[Any, Any, T], pid: int, idle_s: float, moved: Callable[[int], int] | None = None
) -> T:
    """Await `end`, the exit of a process. Raise TimeoutError if it and its children are idle for `idle_s`.

    `pid` must be a session leader. `moved` returns the I/O bytes of a session.
    """
    count = moved or moved_bytes
    loop = asyncio.get_running_loop()
    ending = asyncio.ensure_future(end)
    try:
        bytes_before = 0
        idle_from_s = loop.time()
        while True:
            left_s = idle_from_s + idle_s - loop.time()
            await asyncio.wait({ending}, timeout=min(POLL_S, max(0.0, left_s)))
            if ending.done():
                return ending.result()
            bytes_now = count(pid)
            if bytes_now - bytes_before >= MOVING_BYTES:
                idle_from_s = loop.time()
            elif loop.time() >= idle_from_s + idle_s:
                raise TimeoutError
            bytes_before = bytes_now
    finally:
        ending.cancel()


def moved_bytes(session: int) -> int:
    """Return the bytes read and written by a session's processes, including their exited children."""
    return sum(_moved(process) for process in Path("/proc").glob("[0-9]*") if _session(process) == session)


def _session(process: Path) -> int:
    """Return the session ID, or 0 if the process has exited."""
    try:
        after_name = (process / "stat").read_text(errors="replace").rpartition(")")[2]
        return int(after_name.split()[3])  # state, parent, process group, session
    except (OSError, IndexError):
        return 0


def _moved(process: Path) -> int:
    try:
        lines = (process / "io").read_text().splitlines()
    except OSError:
        return 0
    return sum(int(line.split()[1]) for line in lines if line.startswith(("rchar:", "wchar:")))
