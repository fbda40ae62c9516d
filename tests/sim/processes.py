"""Several processes in one virtual loop. Each has its own clock, and can be paused at any await, as by SIGSTOP."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import Context, ContextVar, copy_context
from random import Random
from typing import Any, TypeVar

from tests.sim.loop import SimClock, VirtualLoop, run

T = TypeVar("T")

_CURRENT: ContextVar["Process | None"] = ContextVar("process", default=None)


class Process:
    """All tasks and timers that descend from `start`."""

    def __init__(self) -> None:
        self.is_paused = False
        self._steps_left = -1
        self._parked: list[_Step] = []

    def start(self, work: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
        context = Context()
        context.run(_CURRENT.set, self)
        return asyncio.create_task(work, context=context)

    def pause(self, after_steps: int = 0) -> None:
        """A step is one callback of the loop, such as a task's way from one await to the next."""
        self._steps_left, self.is_paused = after_steps, self.is_paused or not after_steps

    def resume(self, rng: Random | None = None) -> None:
        """Tasks wake before the timers that have expired, and with `rng` in any order."""
        parked, self._parked, self.is_paused, self._steps_left = self._parked, [], False, -1
        ready = [step for step in parked if not isinstance(step.handle, asyncio.TimerHandle)]
        if rng:
            rng.shuffle(ready)
        for step in (*ready, *(step for step in parked if isinstance(step.handle, asyncio.TimerHandle))):
            VirtualLoop.call_soon(asyncio.get_running_loop(), step, context=step.context)

    def admits(self, step: "_Step") -> bool:
        if self._steps_left == 0:
            self.is_paused = True
            self._parked.append(step)
            return False
        self._steps_left -= 1
        return True


class _Step:
    __slots__ = ("args", "callback", "context", "handle", "process")
    handle: asyncio.Handle

    def __init__(self, process: Process, callback: Callable[..., object], args: Any, context: Context) -> None:
        self.process, self.callback, self.args, self.context = process, callback, args, context

    def __call__(self) -> None:
        if not self.handle.cancelled() and self.process.admits(self):
            self.callback(*self.args)


class _ProcessLoop(VirtualLoop):
    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> asyncio.Handle:
        context = copy_context() if context is None else context
        if (process := context.get(_CURRENT)) is None:
            return super().call_soon(callback, *args, context=context)
        step = _Step(process, callback, args, context)
        step.handle = super().call_soon(step, context=context)
        return step.handle

    def call_at(self, when: float, callback: Any, *args: Any, context: Context | None = None) -> asyncio.TimerHandle:
        context = copy_context() if context is None else context
        if (process := context.get(_CURRENT)) is None:
            return super().call_at(when, callback, *args, context=context)
        step = _Step(process, callback, args, context)
        step.handle = handle = super().call_at(when, step, context=context)
        return handle


def run_processes(main: Callable[[], Awaitable[T]], max_virtual_s: float = 3600.0) -> T:
    """Like `loop.run`. `main` must resume every process before it returns."""
    return run(main, max_virtual_s, _ProcessLoop)


def sent(call: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
    """Run a call outside any process. It goes on if its sender is paused or gone."""
    task = asyncio.create_task(call, context=Context())
    task.add_done_callback(lambda done: done.cancelled() or done.exception(), context=Context())
    return task


class DriftingClock(SimClock):
    """A host's clock, which runs at `rate` times the true speed. Its monotonic time starts at `offset_s`."""

    def __init__(self, rate: float = 1.0, offset_s: float = 0.0) -> None:
        super().__init__(1_800_000_000.0 - offset_s)
        self._rate, self._offset_s = rate, offset_s
        self._time = asyncio.get_running_loop().time

    def monotonic_s(self) -> float:
        return self._offset_s + self._rate * self._time()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds / self._rate)
