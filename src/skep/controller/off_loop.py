"""Moves long computations to a thread, so that they do not delay the leader's lease and `/healthz`."""

import asyncio
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from skep.model.spec import Spec, StackSpec

T = TypeVar("T")

# Reading or comparing this much takes about 50 ms.
LARGE_BYTES = 50_000
LARGE_SERVICES = 100

THREAD = ThreadPoolExecutor(1, "aside")
"""The only worker thread. Python runs one thread at a time, so each further one would only slow the event loop."""


async def compute_off_loop(inputs: Iterable[bytes | Spec], compute: Callable[[], T]) -> T:
    """Call `compute`, on the thread if the specs that it reads are large. It must read only frozen values."""
    if sum(map(_share_of_limit, inputs)) < 1:
        return compute()
    return await asyncio.get_running_loop().run_in_executor(THREAD, compute)


def _share_of_limit(spec: bytes | Spec) -> float:
    """The size of a spec or its text, where 1 is large."""
    if isinstance(spec, bytes):
        return len(spec) / LARGE_BYTES
    return len(spec.contents.services) / LARGE_SERVICES if isinstance(spec, StackSpec) else 0
