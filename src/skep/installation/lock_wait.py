"""Lets a deploy wait for the command that has locked the hosts."""

import asyncio
import random
from collections.abc import Callable

from skep.installation.hosts.host import LockedError
from skep.installation.visit import HostVisit
from skep.model.errors import RefusedError
from skep.model.formats.durations import age_limit_text, age_text

WAIT_S = 1800.0

PAUSE_S = (0.5, 5.0)
"""The bounds of the pause between two attempts. It is random, so that two waiters do not keep meeting."""


async def visit_in_turn(visit: HostVisit, note: Callable[[str, str], None]) -> None:
    """Visit the listed hosts as soon as all their locks are free. Raises RefusedError after `WAIT_S`.

    A waiter holds no lock, because two that each kept some would wait for each other.
    `note` is as in `Console`.
    """
    clock = asyncio.get_running_loop()
    deadline_s = clock.time() + WAIT_S
    awaited: LockedError | None = None
    while True:
        try:
            if awaited:
                await visit.require_free(awaited.address)
            await visit.add_listed()
        except LockedError as locked:
            await visit.leave()
            if clock.time() >= deadline_s:
                raise RefusedError(f"nothing was changed after a wait of {age_text(WAIT_S)}: {locked}") from None
            if awaited is None or awaited.holder != locked.holder:
                left = age_limit_text(deadline_s - clock.time())
                note("", f"waiting up to {left} for the lock, which {locked.holder} holds")
            awaited = locked
            await asyncio.sleep(random.SystemRandom().uniform(*PAUSE_S))
        else:
            return
