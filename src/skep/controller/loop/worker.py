"""The reconcile loop: one worker task for each key.

A wake-up carries only the key, so every reconcile starts from the current state (W1). A key has one reconcile at a
time, and wake-ups that arrive meanwhile are merged (W2). A failing key backs off without delaying others (W3). A
periodic resync wakes every key, in case events were lost (W6).
"""

import asyncio
import math
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from skep.controller.loop import cohorts
from skep.controller.loop.reconciler import ReconcileResult
from skep.controller.loop.tasks import start_task
from skep.controller.loop.turnstile import Turnstile
from skep.controller.state.specs import SpecCatalog
from skep.model.errors import BugError, SkepError, StaleTermError
from skep.model.spec import Key, Kind
from skep.ports import Clock
from skep.system.logs import log

# Bounds of the pause after a reconcile, which merges a burst of events into one wake-up.
# Within them, the pause is as long as the reconcile took, so a busy key leaves half of the time to others.
PAUSE_MIN_S = 0.001
PAUSE_MAX_S = 0.02

# The back-off after a failed reconcile doubles from base to cap. A resync may retry sooner (W3).
ERROR_BASE_S = 0.005
ERROR_CAP_S = 1000.0

RESYNC_JITTER = 0.1
"""The resync interval varies by ±10 % (W6)."""

# The retry limit shared by all keys of a kind, so that an outage causes no retry storm (W3).
RETRIES_PER_S = 10.0
RETRY_BURST = 100


class CachedViews(Protocol):
    """Learns of each reconcile: whether the key's status has changed, was only confirmed, or is gone."""

    def changed(self, key: Key) -> None: ...
    def looked(self, key: Key, now_s: float) -> None: ...
    def gone(self, key: Key) -> None: ...


class RetryLimiter:
    """A token bucket that limits the rate of retries."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._full_at_s = -math.inf
        """The time at which the bucket is full again."""

    def delay_s(self) -> float:
        """Reserve one retry and return how long it must wait."""
        now_s = self._clock.monotonic_s()
        self._full_at_s = max(self._full_at_s, now_s) + 1 / RETRIES_PER_S
        return max(0.0, self._full_at_s - now_s - RETRY_BURST / RETRIES_PER_S)


@dataclass(slots=True)
class _Worker:
    """The wake-up state of one key's task.

    cohort: the cohort whose reads the next reconcile shares, if any (`cohorts.py`).
    is_alone: a reconcile outside a cohort is due or running.
    """

    woken: asyncio.Event
    cohort: cohorts.Cohort | None = None
    is_alone: bool = False


class KeyReconciler(Protocol):
    """The reconciler of one kind of object."""

    async def reconcile(self, key: Key) -> ReconcileResult: ...


class WorkerPool:
    """Runs the workers for all objects of one kind. `cluster_of` returns the cluster that holds a key's members."""

    def __init__(
        self,
        kind: Kind,
        reconciler: KeyReconciler,
        catalog: SpecCatalog,
        clock: Clock,
        rng: random.Random,
        resync_s: float,
        view_cache: CachedViews,
        cluster_of: Callable[[Key], str] = lambda key: "",
    ) -> None:
        self._cluster_of = cluster_of
        self._kind = kind
        self._reconciler = reconciler
        self._catalog = catalog
        self._clock = clock
        self._rng = rng
        self._resync_s = resync_s
        self._retries = RetryLimiter(clock)
        self._turnstile = Turnstile()
        self._view_cache = view_cache
        self._workers: dict[Key, _Worker] = {}
        self._group: asyncio.TaskGroup | None = None

    def wake(self, key: Key) -> None:
        """Schedule a reconcile. Ignored outside `run`, which starts by waking every key."""
        self._wake(key, None)

    def wake_together(self, keys: Sequence[Key]) -> None:
        """Like `wake`, but workloads and stacks share their reads."""
        cohort = cohorts.Cohort(keys, self._cluster_of) if self._kind is not Kind.GROUP else None
        for key in keys:
            self._wake(key, cohort)

    def _wake(self, key: Key, cohort: cohorts.Cohort | None) -> None:
        if self._group is None or key.kind is not self._kind:
            return
        worker = self._workers.get(key)
        if worker is None:
            worker = _Worker(asyncio.Event())
            self._workers[key] = worker
            start_task(self._group, self._work(key, worker), f"worker {key}")
        # The cohort's reads may be older than those of a reconcile that runs alone.
        worker.cohort = None if worker.is_alone else cohort
        worker.is_alone = worker.cohort is None
        worker.woken.set()

    def wake_all(self) -> None:
        for key in list(self._workers):
            self.wake(key)

    async def run(self) -> None:
        """Resync periodically, until cancelled or until the leadership term ends."""
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                while True:
                    self.wake_together([document.key for document in await self._catalog.list(self._kind)])
                    await self._clock.sleep(self._resync_s * self._jitter())
        finally:
            self._group = None
            self._workers.clear()

    def _jitter(self) -> float:
        if self._kind is Kind.STACK:  # their workloads wake them at irregular times already
            return 1.0
        return 1 - RESYNC_JITTER + 2 * RESYNC_JITTER * self._rng.random()

    async def _work(self, key: Key, worker: _Worker) -> None:
        """Reconcile one key whenever it is woken or due, until its object is gone."""
        errors = 0
        woken = worker.woken
        while True:
            await self._turnstile.enter()
            woken.clear()
            began_s = self._clock.monotonic_s()
            cohorts.join(worker.cohort)
            worker.is_alone = worker.cohort is None
            worker.cohort = None
            result, errors = await self._reconcile(key, errors)
            cohorts.leave()
            worker.is_alone = woken.is_set() and worker.cohort is None
            self._update_view(key, result)
            if result.over and not woken.is_set():
                del self._workers[key]
                return
            took_s = self._clock.monotonic_s() - began_s
            await self._clock.sleep(max(min(took_s, PAUSE_MAX_S), PAUSE_MIN_S, result.pause_s))
            if result.recheck_after_s is None:  # the resync wakes it
                await woken.wait()
            else:
                await self._wait(woken, result.recheck_after_s)

    def _update_view(self, key: Key, result: ReconcileResult) -> None:
        if result.over:
            self._view_cache.gone(key)
        elif result.rested:
            self._view_cache.looked(key, self._clock.monotonic_s())
        else:
            self._view_cache.changed(key)

    async def _reconcile(self, key: Key, errors: int) -> tuple[ReconcileResult, int]:
        """Reconcile once. Returns the result and the number of consecutive errors, which sets the back-off."""
        try:
            return await self._reconciler.reconcile(key), 0
        except StaleTermError:
            raise
        except BugError as error:
            log.error("reconcile failed an internal check", key=str(key), error=str(error))
        except SkepError as error:
            log.warning("reconcile failed", key=str(key), error=str(error))
        except Exception:
            log.exception("reconcile failed with an unexpected error", key=str(key))
        delay_s = min(ERROR_BASE_S * 2.0**errors, ERROR_CAP_S)
        return ReconcileResult(max(delay_s, self._retries.delay_s())), min(errors + 1, 30)

    async def _wait(self, woken: asyncio.Event, seconds: float) -> None:
        """Wait for a wake-up, at most `seconds`."""
        sleeping = asyncio.ensure_future(self._clock.sleep(seconds))
        waiting = asyncio.ensure_future(woken.wait())
        try:
            await asyncio.wait({sleeping, waiting}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            sleeping.cancel()
            waiting.cancel()
