"""Lets a background task sleep until a wall time, or until something has changed."""

import asyncio
import math
from contextlib import suppress

from skep.ports import Clock

CLOCK_CHECK_S = 60.0
"""The longest sleep before a wall time. Timers do not notice if the wall clock jumps."""


class Alarm:
    """An interruptible sleep. A ring while nobody waits ends the next `wait`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._rung = asyncio.Event()

    def ring(self, *_: object) -> None:
        """End the wait. Takes any arguments, so that it can serve as a listener."""
        self._rung.set()

    async def wait(self, until_s: float = math.inf) -> None:
        """Sleep until the alarm rings, or at most until the wall time `until_s`. This may also return earlier."""
        left_s = min(CLOCK_CHECK_S, max(0.001, until_s - self._clock.wall_s()))
        with suppress(TimeoutError):
            async with asyncio.timeout(left_s if until_s < math.inf else None):
                await self._rung.wait()
        self._rung.clear()
