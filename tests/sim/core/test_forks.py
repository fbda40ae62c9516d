"""The cases of `forks.py` share one set-up, see nothing of each other, and each has its own result."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from skep.controller.loop.supervisor import UNEXPECTED
from skep.system.logs import log
from tests.sim.forks import close_worlds, run_in_fork, run_in_world

SET_UPS: list[int] = []


@pytest.fixture(autouse=True)
def _forks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SKEP_SIM_FORK", raising=False)
    close_worlds()
    SET_UPS.clear()


@asynccontextmanager
async def ticking(age_s: int) -> AsyncIterator[list[float]]:
    """A world of this age, in which a task notes the time each second."""
    SET_UPS.append(age_s)
    ticks: list[float] = []

    async def tick() -> None:
        while True:
            await asyncio.sleep(1)
            ticks.append(asyncio.get_running_loop().time())

    task = asyncio.create_task(tick())
    await asyncio.sleep(age_s + 0.5)
    yield ticks
    assert ticks == sorted(ticks), "the ticks are out of order"
    task.cancel()


async def two_more_ticks(ticks: list[float]) -> list[float]:
    await asyncio.sleep(2)
    return ticks


def test_each_case_gets_the_world_as_it_was_set_up() -> None:
    results = [run_in_fork(two_more_ticks, ticking, age_s) for age_s in (1, 2, 1)]
    assert results == [[1, 2, 3], [1, 2, 3, 4], [1, 2, 3]]
    assert SET_UPS == [1, 2]
    assert run_in_world(two_more_ticks, ticking, 1) == results[0]


async def fail(ticks: list[float]) -> None:
    assert len(ticks) == 7


async def spoil_the_world(ticks: list[float]) -> None:
    ticks.append(0)


async def log_a_bug(ticks: list[float]) -> None:
    log.write({"event": UNEXPECTED, "exception": "a bug", "level": "error", "timestamp": ""})


async def die(ticks: list[float]) -> None:
    os._exit(3)


@pytest.mark.parametrize(
    ("case", "report"),
    [
        (fail, r"(?s)assert 1 == 7.*test_forks.py:\d+: in fail"),
        (spoil_the_world, "AssertionError: the ticks are out of order"),
        (log_a_bug, "AssertionError: a bug"),
        (die, "ended with code 3"),
    ],
)
def test_a_failure_is_reported_and_spares_the_next_case(case, report: str) -> None:
    with pytest.raises(pytest.fail.Exception, match=report):
        run_in_fork(case, ticking, 1)
    assert run_in_fork(two_more_ticks, ticking, 1) == [1, 2, 3]


def test_without_forks_each_case_has_a_new_world_in_this_process(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SKEP_SIM_FORK", "0")
    with pytest.raises(AssertionError):
        run_in_fork(fail, ticking, 1)
    assert run_in_fork(two_more_ticks, ticking, 1) == [1, 2, 3]
    assert SET_UPS == [1, 1]
