"""Computes on a thread what would hold the event loop, and with it the lease and `/healthz`, for too long."""

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from skep.model.spec import Spec, StackSpec

T = TypeVar("T")

LARGE_BYTES = 50_000
LARGE_SERVICES = 100
"""Reading or comparing this much takes about 50 ms."""

THREAD = ThreadPoolExecutor(1, "aside")
"""Python runs one thread at a time, so each further one would only slow the event loop."""


async def aside(inputs: Iterable[bytes | Spec], compute: Callable[[], T]) -> T:
    """Call `compute`, on the thread if the specs that it reads are large. It must read only frozen values."""
    if sum(map(_share, inputs)) < 1:
        return compute()
    return await asyncio.get_running_loop().run_in_executor(THREAD, compute)


def _share(one: bytes | Spec) -> float:
    if isinstance(one, bytes):
        return len(one) / LARGE_BYTES
    return len(one.contents.services) / LARGE_SERVICES if isinstance(one, StackSpec) else 0
