"""Decides whether the leader can do its work and report problems. Only then does it send heartbeats."""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.supervisor import RETRY_S, Supervisor
from skep.controller.state.leader_store import LeaderStore
from skep.controller.status.overview.monitor import OVERVIEW
from skep.model.errors import UnavailableError
from skep.model.views.overview import Attention, ProblemView
from skep.planner.explain.server_problems import store_problem
from skep.ports import Clock
from skep.store.documents import WRITE_TEST_PATH

ALERTS = "alerts"
"""The name of the couriers' work in problems."""

FAILING_S = 30.0
"""Writes that keep failing for this long are a problem."""

QUIET_S = 15.0
"""The problem ends once no write has failed for this long.

One success proves little: a full disk may still take a small write.
"""


class ServerHealth:
    """Watches the leader's writes to the store, and its work on the overview and on alerts.

    Writes that keep failing become a problem. `publish` replaces the problems of a source in the overview.
    """

    def __init__(
        self,
        store: LeaderStore,
        supervisor: Supervisor,
        clock: Clock,
        controller: str,
        publish: Callable[[str, Sequence[ProblemView]], None],
    ) -> None:
        self._store = store
        self._supervisor = supervisor
        self._clock = clock
        self._controller = controller
        self._publish = publish
        self._alarm = Alarm(clock)
        # The monotonic times of the first and the last of the writes that have failed lately.
        self._first_s = math.inf
        self._last_s = -math.inf
        store.listeners.append(self._note_failure)

    @property
    def is_store_failing(self) -> bool:
        return self._last_s - self._first_s >= FAILING_S

    async def is_healthy(self) -> bool:
        """Whether the leader can report problems and write to the store.

        An idle server writes nothing, so this tries a write.
        """
        problems = (self._supervisor.problems.get(task) for task in (OVERVIEW, ALERTS))
        cannot_report = any(problem and problem.attention is Attention.NEEDS_YOU for problem in problems)
        if cannot_report or self.is_store_failing:
            return False
        return await self._can_write()

    async def run(self) -> None:
        """After a failed write, try others until the store has recovered."""
        while True:
            while self._clock.monotonic_s() - self._last_s < QUIET_S:
                await self._clock.sleep(RETRY_S)
                await self._can_write()
            self._first_s = math.inf
            self._publish("store", [])
            await self._alarm.wait()

    async def _can_write(self) -> bool:
        with suppress(UnavailableError):
            await self._store.put(WRITE_TEST_PATH, b"{}", term=self._store.term)
            return True
        return False

    def _note_failure(self, error: str) -> None:
        was_failing = self.is_store_failing
        self._last_s = self._clock.monotonic_s()
        self._first_s = min(self._first_s, self._last_s)
        if self.is_store_failing and not was_failing:
            since_s = self._clock.wall_s() - (self._last_s - self._first_s)
            self._publish("store", [store_problem(self._controller, error, since_s)])
        self._alarm.ring()
