"""The system clock."""

import asyncio
import time


class SystemClock:
    """The real clock. Implements `ports.Clock`. `monotonic_s` stops while the host is suspended."""

    def monotonic_s(self) -> float:
        return time.monotonic()

    def wall_s(self) -> float:
        return time.time()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class BootClock(SystemClock):
    """A clock that keeps counting while the host is suspended, so that a lease expires meanwhile."""

    def monotonic_s(self) -> float:
        return time.clock_gettime(time.CLOCK_BOOTTIME)
