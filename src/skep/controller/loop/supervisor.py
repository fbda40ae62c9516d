"""Runs all background work, with one answer to an error: the server stays up, and the step is retried.

A step that keeps failing becomes a problem. Only the loss of the term, this server's time as the leader, ends the
work. `keyed_tasks.py` builds on this.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, Self

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.tasks import start_task
from skep.model.errors import NotReadyError, SkepError, StaleTermError, UnavailableError, leaf_errors, shortened
from skep.model.views.overview import ProblemView
from skep.planner.explain.server_problems import TaskFailure, task_problem
from skep.ports import Clock
from skep.system.logs import log

RETRY_S = 5.0

# A restarted task has recovered once it has run twice as long as before its crash, within these limits.
STABLE_MIN_S = 60.0
STABLE_MAX_S = 3600.0

MESSAGE_MAX = 1000

UNEXPECTED = "background work failed with an unexpected error"


@dataclass(slots=True)
class Attempt:
    """A context manager that catches the error of one step, unless the term is lost.

    After a failure, `error` is its text for users.
    """

    on_error: Callable[[BaseException], str]
    on_success: Callable[[], None] = lambda: None
    error: str = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if error is None:
            self.on_success()
        elif isinstance(error, Exception) and not any(isinstance(leaf, StaleTermError) for leaf in leaf_errors(error)):
            self.error = self.on_error(leaf_errors(error)[0])
        return bool(self.error)


class Supervisor:
    """Starts background tasks, retries their failed steps, and reports lasting failures as problems.

    A `task` names a kind of work for users, such as "job schedules". A `subject` is one of its objects.

    `has_outage` says whether a problem reports something as unreachable. Calls without a response are then no news.
    `listeners` are called after each change of `problems`, which holds at most one problem for each task.
    """

    def __init__(self, clock: Clock, controller: str) -> None:
        self._clock = clock
        self._controller = controller
        self._group: asyncio.TaskGroup | None = None
        self._failures: dict[str, dict[str | None, TaskFailure]] = {}
        self.problems: dict[str, ProblemView] = {}
        self.has_outage: Callable[[], bool] = lambda: False
        self.listeners: list[Callable[[], object]] = []

    # --- Tasks

    @asynccontextmanager
    async def term(self) -> AsyncIterator[asyncio.TaskGroup]:
        """Open the task group of a term. Tasks can be started until the block and all tasks have ended."""
        try:
            async with asyncio.TaskGroup() as self._group:
                yield self._group
        finally:
            self._group = None

    @property
    def is_running(self) -> bool:
        return self._group is not None

    def spawn(self, name: str, work: Callable[[], Coroutine[Any, Any, None]]) -> bool:
        """Start work that guards its own steps. Returns False outside a term: the next leader finds it in the store."""
        return self._group is not None and start_task(self._group, work(), name)

    def start(self, task: str, run: Callable[[], Awaitable[None]]) -> None:
        """Call `run` in the background, and again after each error."""
        self.spawn(task, lambda: self._keep_running(task, run))

    async def _keep_running(self, task: str, run: Callable[[], Awaitable[None]]) -> None:
        recovery: asyncio.TimerHandle | None = None
        while True:
            began_s = self._clock.monotonic_s()
            with self.guard(task, None):
                await run()
                return
            if recovery:
                recovery.cancel()
            stable_s = min(STABLE_MAX_S, max(STABLE_MIN_S, 2 * (self._clock.monotonic_s() - began_s)))
            await self._clock.sleep(RETRY_S)
            recovery = asyncio.get_running_loop().call_later(stable_s, self.forget, task, None)

    def repeat(self, task: str, step: Callable[[], Awaitable[float]], alarm: Alarm, subject: str = "") -> None:
        """Take the step in the background: now, at each wall time that it returns, and whenever the alarm rings."""

        async def repeat() -> None:
            while True:
                with self.guard(task, subject) as attempt:
                    wake_s = await step()
                if attempt.error:
                    await self._clock.sleep(RETRY_S)
                else:
                    await alarm.wait(wake_s)

        self.spawn(task, repeat)

    # --- Steps

    def guard(self, task: str, subject: str | None = "") -> Attempt:
        """Return a context manager that catches and records the error of one step.

        The caller must repeat a step that has failed, or `forget` it. The subject None stands for the task as a whole.
        """
        return Attempt(partial(self._note, task, subject), partial(self.forget, task, subject))

    def failing(self, task: str) -> Collection[str | None]:
        """The subjects whose last step has failed."""
        return self._failures.get(task, {}).keys()

    def forget(self, task: str, subject: str | None) -> None:
        """Clear the failure of a subject that has succeeded, or needs no further step."""
        if self._failures.get(task, {}).pop(subject, None):
            self._report(task)

    def _note(self, task: str, subject: str | None, error: BaseException) -> str:
        """Record a failure, and return its text for users. Only the first error in a row is logged.

        The text of an unexpected error may hold secrets, so only its type is shown.
        """
        is_bug = not isinstance(error, SkepError | TimeoutError)
        failures = self._failures.setdefault(task, {})
        text = f"internal error ({type(error).__name__}); the log has the details" if is_bug else str(error)
        text = shortened(text or "no response", MESSAGE_MAX)
        before = failures.get(subject)
        now_s = self._clock.monotonic_s()
        if is_bug and not (before and before.is_bug):
            log.error(UNEXPECTED, task=task, subject=subject or "", exc_info=error)
        elif before is None and not isinstance(error, NotReadyError):
            log.warning("background work will be retried", task=task, subject=subject or "", error=text)
        if not self._is_waiting(error):
            attempts = before.attempts if before else 0
            since_s = before.since_s if before and attempts else now_s
            failures[subject] = TaskFailure(subject or "", text, is_bug, since_s, now_s, attempts + 1)
        elif not (before and before.is_lasting):  # only a success ends a problem
            failures[subject] = TaskFailure(subject or "", text, is_bug, now_s, now_s, 0)
        self._report(task)
        return text

    def _is_waiting(self, error: BaseException) -> bool:
        """Whether the error only means waiting, for a dependency or a known outage. It does not count as an attempt."""
        is_unanswered = isinstance(error, UnavailableError | TimeoutError)
        return isinstance(error, NotReadyError) or (is_unanswered and self.has_outage())

    def _report(self, task: str) -> None:
        """Update the task's problem, and call the listeners if it has changed."""
        before = self.problems.pop(task, None)
        since_s = before.since_s if before else self._clock.wall_s()
        if problem := task_problem(self._controller, task, self._failures[task].values(), since_s):
            self.problems[task] = problem
        if problem != before:
            for listener in self.listeners:
                listener()
