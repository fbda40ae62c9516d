"""Calls to a Swarm through whichever of its managers responds."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

from skep.model.docker.swarm_errors import MANAGER_FAULTS
from skep.model.errors import NotFoundError, RefusedError, RejectedError, SkepError, UnavailableError
from skep.ports import Engine

T = TypeVar("T")

TIMEOUT_S = 5.0
"""The timeout of one read or write. A manager without a raft leader holds each call for 20 s."""

NEXT_MANAGER_S = 0.5
"""The time after which a read also goes to the next manager."""


class Managers:
    """Sends calls to a Swarm's managers, and prefers the one that responded last."""

    def __init__(self, engines: Sequence[Engine]) -> None:
        self._engines = list(engines)

    @property
    def preferred(self) -> Engine:
        return self._engines[0]

    async def read(self, call: Callable[[Engine], Awaitable[T]], *, unanimous: bool = False) -> T:
        """Send a read to one manager after another, without cancelling the earlier ones, and return the first result.

        Raises NotFoundError only after every manager has had its chance. With `unanimous`, all managers must deny the
        object, because one of them may be in another Swarm by now.
        """
        waiting = list(self._engines)
        asked: dict[asyncio.Future[T], Engine] = {}
        failures: dict[str, SkepError] = {}
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while waiting or asked:
                    if waiting:
                        manager = waiting.pop(0)
                        asked[asyncio.ensure_future(call(manager))] = manager
                    wait_s = NEXT_MANAGER_S if waiting else None
                    await asyncio.wait(asked, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
                    for task in [task for task in asked if task.done()]:
                        engine = asked.pop(task)
                        try:
                            result = task.result()
                        except RefusedError:
                            raise
                        except SkepError as error:
                            failures[engine.endpoint] = error
                        else:
                            self._engines.sort(key=lambda other: other is not engine)  # it moves to the front
                            return result
        except TimeoutError:
            failures |= {engine.endpoint: _timeout_error(engine) for engine in asked.values()}
        finally:
            for task in asked:
                task.cancel()
                # Retrieve a late error, which asyncio would otherwise log.
                task.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
        denials = {endpoint: error for endpoint, error in failures.items() if isinstance(error, NotFoundError)}
        if not denials or (unanimous and denials != failures):
            raise _summary(failures)
        self._engines.sort(key=lambda other: other.endpoint not in denials)  # a working manager can create the object
        raise next(iter(denials.values()))

    async def write(self, call: Callable[[Engine], Awaitable[T]]) -> T:
        """Send a write to the preferred manager, only once, since its outcome may stay unknown.

        After a failure, the next manager is preferred.
        """
        engine = self.preferred
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await call(engine)
        except RejectedError as error:
            raise RefusedError(f"the Swarm refuses to change the store: {error}") from error
        except (TimeoutError, UnavailableError) as error:
            self._engines.sort(key=lambda other: other is engine)  # it moves to the end
            raise _summary(
                {engine.endpoint: error if isinstance(error, SkepError) else _timeout_error(engine)}
            ) from error


def _timeout_error(engine: Engine) -> UnavailableError:
    return UnavailableError(
        f"{engine.endpoint} did not respond within {TIMEOUT_S:g} s (a manager waits while its Swarm has no quorum)"
    )


def _summary(failures: dict[str, SkepError]) -> UnavailableError:
    reasons = (_reason(endpoint, error) for endpoint, error in sorted(failures.items()))
    return UnavailableError(f"the store in the Swarm is unavailable: {'; '.join(reasons)}")


def _reason(endpoint: str, error: SkepError) -> str:
    if isinstance(error, NotFoundError):
        return f"{endpoint} does not have it (a new store is created only if all managers in the settings say so)"
    return next((f"{endpoint} {say}" for text, say in MANAGER_FAULTS.items() if text in str(error)), str(error))
