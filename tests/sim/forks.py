"""Sets a simulated world up once, and runs each of its cases in a fork of this process.

The world waits here with its loop stopped. A case gets a copy with all tasks and timers, so its result does not depend
on the cases before it. Each case stays an ordinary test with a report of its own.

The set-up must depend only on its arguments: a test that patches code calls `run_in_world` instead. With
SKEP_SIM_FORK=0, each case gets a new world in this process, as a debugger or a profiler needs it.
"""

import gc
import os
import pickle
import signal
import sys
import warnings
from collections.abc import Awaitable, Callable, Hashable
from contextlib import AbstractAsyncContextManager, ExitStack
from functools import partial
from typing import Any, Generic, NoReturn, TypeVar

import pytest

from tests.sim.loop import no_bugs, run, virtual_runner

T = TypeVar("T")
World = TypeVar("World")
SetUp = Callable[..., AbstractAsyncContextManager[World]]
"""Builds a world, and yields it. After the case, it makes the checks that all cases share."""

LIMIT_S = 4 * 3600.0
"""The virtual time of a set-up and one case."""


class _WaitingWorld(Generic[World]):
    """A world that is set up, on a loop of its own."""

    def __init__(self, context: AbstractAsyncContextManager[World]) -> None:
        self._context = context
        with ExitStack() as stack, no_bugs():
            self._runner = stack.enter_context(virtual_runner(LIMIT_S))
            self._world = self._runner.run(context.__aenter__())
            self.close = stack.pop_all().close

    def finish(self, case: Callable[[World], Awaitable[T]]) -> T:
        """Run the case and the shared checks. That uses the world up."""

        async def main() -> T:
            result = await case(self._world)
            await self._context.__aexit__(None, None, None)
            return result

        with no_bugs():
            return self._runner.run(main())


_worlds: dict[Hashable, _WaitingWorld[Any]] = {}


def run_in_world(case: Callable[[World], Awaitable[T]], set_up: SetUp[World], *arguments: Hashable) -> T:
    """Run a case in a new world of `set_up(*arguments)`, in this process."""

    async def main() -> T:
        async with set_up(*arguments) as world:
            return await case(world)

    return run(main, LIMIT_S)


def as_test_in_world(
    case: Callable[[World], Awaitable[None]], set_up: SetUp[World], *arguments: Hashable
) -> Callable[[], None]:
    """A test that calls `run_in_world`."""

    def test() -> None:
        run_in_world(case, set_up, *arguments)

    return test


def run_in_fork(case: Callable[[World], Awaitable[T]], set_up: SetUp[World], *arguments: Hashable) -> T:
    """Run a case in a copy of the world of `set_up(*arguments)`. Only its result and its output reach this process."""
    key = (set_up, *arguments)
    if key not in _worlds:
        _worlds[key] = _WaitingWorld(set_up(*arguments))
    if os.environ.get("SKEP_SIM_FORK") == "0":
        world = _worlds.pop(key)
        try:
            return world.finish(case)
        finally:
            world.close()
    return call_in_fork(partial(_worlds[key].finish, case))


def close_worlds() -> None:
    """End the worlds that wait for more cases."""
    while _worlds:
        _worlds.popitem()[1].close()


def call_in_fork(call: Callable[[], T]) -> T:
    """The result of a call in a child process. Its exception or its death fails the test."""
    reading, writing = os.pipe()
    _flush()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # xdist has a thread, whose locks the child never takes
        child = os.fork()
    if child == 0:
        _report_and_exit(call, writing)
    os.close(writing)
    try:
        with os.fdopen(reading, "rb") as pipe:
            report = pipe.read()
    except BaseException:  # a timeout, or Ctrl-C
        os.kill(child, signal.SIGKILL)
        raise
    finally:
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    failure, result = pickle.loads(report) if code == 0 else (f"the case's process ended with code {code}", None)
    if failure:
        pytest.fail(failure, pytrace=False)
    return result


def _report_and_exit(call: Callable[[], object], pipe: int) -> NoReturn:
    """Write the failure's text and the result to the pipe. The child must never return into pytest."""
    code = 1
    try:
        gc.freeze()  # a collection would write to the inherited pages, and so copy them
        try:
            report = pickle.dumps(("", call()))
        except BaseException as error:
            report = pickle.dumps((_described(error), None))
        with os.fdopen(pipe, "wb") as file:
            file.write(report)
        _flush()
        code = 0
    finally:
        os._exit(code)


def _described(error: BaseException) -> str:
    """The error's first line, which pytest's summary shows, and its traceback."""
    info = pytest.ExceptionInfo.from_exception(error)
    return f"{info.exconly().splitlines()[0]}\n{info.getrepr(style='short', tbfilter=False)}"


def _flush() -> None:
    sys.stdout.flush()
    sys.stderr.flush()
