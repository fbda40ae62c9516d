"""Keeps garbage collection pauses short.

With 10,000 workloads, a full collection blocks all requests for a second (`bench/workload_status.py`). Its survivors
are therefore frozen (`gc.freeze`), and the next one scans only newer objects. Reference counting still frees frozen
objects. Once an hour everything is unfrozen, so that cycles are collected too.

Python triggers a collection by the net growth in objects. A reconcile that changes nothing replaces old objects with
new ones, so tens of thousands of young objects can pile up. `collect_while_busy` collects them ten times a second while
the process is busy.
"""

import asyncio
import gc
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Never

WHOLE_EVERY_S = 3600.0
"""A pause of a second with ten thousand workloads, of milliseconds with a hundred."""


class Freezer:
    """A callback of the collector (`gc.callbacks`). `now_s` is monotonic."""

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._whole_at_s = now_s() + WHOLE_EVERY_S

    def __call__(self, phase: str, info: Mapping[str, int]) -> None:
        if phase != "stop" or info["generation"] != 2:
            return
        if self._now_s() < self._whole_at_s:
            gc.freeze()
            return
        self._whole_at_s = self._now_s() + WHOLE_EVERY_S
        gc.unfreeze()


STEP_S, IDLE_STEP_S = 0.1, 1.0
"""Intervals when busy and idle. Collecting after 200 reconciles of 8 objects each takes under a millisecond."""

BUSY = 0.1
"""The share of a core that counts as busy. Below it, Python's own trigger is enough."""


async def collect_while_busy(
    cpu_s: Callable[[], float] = time.process_time, sleep: Callable[[float], Awaitable[object]] = asyncio.sleep
) -> Never:
    """Collects the young generations while busy, until cancelled. `cpu_s` returns the process's CPU time."""
    step_s = IDLE_STEP_S
    while True:
        before_s = cpu_s()
        await sleep(step_s)
        is_busy = cpu_s() - before_s > BUSY * step_s
        step_s = STEP_S if is_busy else IDLE_STEP_S
        if is_busy:
            gc.collect(1)


def keep_pauses_short() -> None:
    """Installs the Freezer for the whole process."""
    gc.callbacks.append(Freezer(time.monotonic))
