"""Takes each piece of stored work, such as a run or a transfer, to its end in a task of its own."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Generic, TypeVar

from skep.controller.loop.supervisor import RETRY_S, Attempt, Supervisor

Work = TypeVar("Work")


async def _retry(work: object, error: str) -> float:
    return RETRY_S


class KeyedTasks(Generic[Work]):
    """Runs one task for each key, which calls `step` until the key's work is done.

    `step` returns the pause in seconds before the next step, or None at the end. After an error, `recover` gets its
    text for users, and returns the pause. `name` and the keys appear in problems.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        name: str,
        step: Callable[[Work], Awaitable[float | None]],
        recover: Callable[[Work, str], Awaitable[float]] = _retry,
    ) -> None:
        self._supervisor = supervisor
        self._name = name
        self._step = step
        self._recover = recover
        self._running: dict[str, tuple[Work, asyncio.Event]] = {}

    def get(self, key: str) -> Work | None:
        """The work that the key's task is running, or None if it has no task."""
        return self._running[key][0] if key in self._running else None

    def start(self, key: str, work: Work) -> None:
        """Give the key a task, unless it has one. Outside a term, it is left to the next leader."""
        if key not in self._running and self._supervisor.spawn(f"{self._name} {key}", lambda: self._follow(key)):
            self._running[key] = (work, asyncio.Event())

    def wake(self, key: str) -> None:
        """End the key's present or next pause."""
        if key in self._running:
            self._running[key][1].set()

    async def _follow(self, key: str) -> None:
        """Take steps until the work is done. A wake-up during the last step causes another one."""
        work, woken = self._running[key]
        try:
            while True:
                woken.clear()
                pause_s = await self._attempt(key, work)
                if pause_s is None and not woken.is_set():
                    return
                if pause_s:
                    with suppress(TimeoutError):
                        async with asyncio.timeout(pause_s):
                            await woken.wait()
        finally:
            del self._running[key]

    async def _attempt(self, key: str, work: Work) -> float | None:
        """Take one step, and return the pause after it. Code below a `with` runs only after a caught error."""
        with self._supervisor.guard(self._name, key) as attempt:
            return await self._step(work)
        with Attempt(attempt.on_error):  # its success does not end the failure
            return await self._recover(work, attempt.error)
        return RETRY_S
