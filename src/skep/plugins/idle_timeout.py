"""Programs that are waited for as long as they move data: nobody knows how long a download takes."""

import asyncio
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

LOOK_S = 30.0
"""Between two looks at what was moved."""
MOVING_BYTES = 1024 * 1024
"""From one look to the next: a program that only asks again and again whether something is ready moves less."""


async def unless_idle(
    end: Coroutine[Any, Any, T], pid: int, idle_s: float, moved: Callable[[int], int] | None = None
) -> T:
    """What `end`, the end of a process, gives. TimeoutError once it, and what it has started, were idle for `idle_s`.

    pid: of the process, which leads a session of its own. moved: how many bytes those of a session have moved.
    """
    count, loop = moved or moved_bytes, asyncio.get_running_loop()
    ending = asyncio.ensure_future(end)
    try:
        before, idle_from_s = 0, loop.time()
        while True:
            left_s = idle_from_s + idle_s - loop.time()
            await asyncio.wait({ending}, timeout=min(LOOK_S, max(0.0, left_s)))
            if ending.done():
                return ending.result()
            now = count(pid)
            if now - before >= MOVING_BYTES:
                idle_from_s = loop.time()
            elif loop.time() >= idle_from_s + idle_s:
                raise TimeoutError
            before = now
    finally:
        ending.cancel()


def moved_bytes(session: int) -> int:
    """Read and written by the processes of a session, with those of their children that have ended."""
    return sum(_moved(process) for process in Path("/proc").glob("[0-9]*") if _session(process) == session)


def _session(process: Path) -> int:
    """0 for one that has just ended."""
    try:
        return int((process / "stat").read_text(errors="replace").rpartition(")")[2].split()[3])
    except (OSError, IndexError):
        return 0


def _moved(process: Path) -> int:
    try:
        lines = (process / "io").read_text().splitlines()
    except OSError:
        return 0
    return sum(int(line.split()[1]) for line in lines if line.startswith(("rchar:", "wchar:")))
