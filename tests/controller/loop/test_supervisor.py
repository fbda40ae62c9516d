"""Which errors of background work become problems, and when."""

import asyncio
import math
from collections.abc import Awaitable, Callable

import pytest

from skep.controller.loop.alarm import Alarm
from skep.controller.loop.keyed_tasks import KeyedTasks
from skep.controller.loop.supervisor import Supervisor
from skep.model.errors import NotReadyError, RefusedError, StaleTermError, UnavailableError
from tests.log_lines import capture_logs
from tests.sim.loop import SimClock, run


def supervised(body: Callable[[Supervisor], Awaitable[None]]) -> list[dict]:
    """Returns the log. A task that has lost the term ends all others."""

    async def lose_the_term() -> None:
        raise ExceptionGroup("of its own tasks", [KeyError("bug"), StaleTermError("over")])

    async def main() -> list[dict]:
        supervisor, has_passed = Supervisor(SimClock(), "skep"), False
        with capture_logs() as lines, pytest.raises(ExceptionGroup) as ended:
            async with supervisor.term():
                await body(supervisor)
                has_passed = True
                supervisor.start("last", lose_the_term)
        assert has_passed, ended.value.exceptions
        assert not supervisor.spawn("late", lose_the_term)
        return lines

    return run(main)


async def attention(supervisor: Supervisor, after_s: float) -> str:
    await asyncio.sleep(after_s)
    return "".join(problem.attention for problem in supervisor.problems.values())


@pytest.mark.parametrize(
    ("error", "has_outage", "at_first", "later", "logged"),
    [
        (KeyError("bug"), True, "under-way", "needs-you", ["error"]),
        (RefusedError("unreadable"), True, "", "needs-you", ["warning"]),
        (UnavailableError("no route"), False, "", "needs-you", ["warning"]),
        (TimeoutError(), False, "", "needs-you", ["warning"]),
        (UnavailableError("no route"), True, "", "", ["warning"]),
        (NotReadyError("not formed"), False, "", "", []),
    ],
)
def test_a_failing_step(error: Exception, has_outage: bool, at_first: str, later: str, logged: list[str]) -> None:
    errors = [error]

    async def step() -> float:
        if errors:
            raise error
        return math.inf

    async def body(supervisor: Supervisor) -> None:
        supervisor.has_outage = lambda: has_outage
        supervisor.repeat("work", step, Alarm(SimClock()))
        assert (await attention(supervisor, 50), await attention(supervisor, 20)) == (at_first, later)
        errors.clear()
        assert await attention(supervisor, 6) == ""

    assert [line["level"] for line in supervised(body)] == logged


def test_a_task_that_crashes_every_ten_minutes_needs_a_user() -> None:
    async def crash() -> None:
        await asyncio.sleep(600)
        raise KeyError("bug")

    async def body(supervisor: Supervisor) -> None:
        supervisor.start("work", crash)
        assert [await attention(supervisor, 700) for _ in range(3)] == ["under-way", "needs-you", "needs-you"]

    supervised(body)


def test_a_key_whose_recovery_fails_too_is_retried_and_delays_no_other() -> None:
    async def step(key: str) -> None:
        assert key == "good"

    async def recover(key: str, error: str) -> float:
        raise KeyError("bug")

    async def body(supervisor: Supervisor) -> None:
        tasks = KeyedTasks(supervisor, "work", step, recover)
        for key in ("bad", "good"):
            tasks.start(key, key)
        assert (await attention(supervisor, 70), tasks.get("bad"), tasks.get("good")) == ("needs-you", "bad", None)
        assert supervisor.problems["work"].cause == "its work on work is failing (bad)"

    supervised(body)


@pytest.mark.parametrize("first", [[UnavailableError("connection reset")], [NotReadyError("no leader")] * 3])
def test_a_long_step_that_is_interrupted_twice_is_no_problem(first: list[Exception]) -> None:
    interruptions = [*((1, error) for error in first), (90, UnavailableError("connection reset"))]

    async def drain(key: str) -> None:
        after_s, error = interruptions.pop(0) if interruptions else (300, None)
        await asyncio.sleep(after_s)
        if error:
            raise error

    async def body(supervisor: Supervisor) -> None:
        KeyedTasks(supervisor, "drains", drain).start("prod", "prod")
        assert (await attention(supervisor, 200), interruptions) == ("", [])

    supervised(body)


@pytest.mark.parametrize("outage", [UnavailableError("no route"), NotReadyError("no leader")])
def test_an_outage_resolves_no_problem(outage: Exception) -> None:
    errors: list[Exception] = [RefusedError("unreadable")]

    async def step() -> float:
        raise errors[-1]

    async def body(supervisor: Supervisor) -> None:
        supervisor.has_outage = lambda: True
        supervisor.repeat("work", step, Alarm(SimClock()))
        assert await attention(supervisor, 70) == "needs-you"
        errors.append(outage)
        assert await attention(supervisor, 300) == "needs-you"
        assert supervisor.problems["work"].error == "unreadable"

    supervised(body)
