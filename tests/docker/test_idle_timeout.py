"""How long an engine may be silent, in virtual time: the whole may take as long as it likes."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import TypeVar

import pytest

from skep.docker.connection import IdleTimeoutError, IdleTimer
from tests.sim.loop import run as run_virtually

T = TypeVar("T")
SILENCE_S = 600.0


def run(main: Callable[[], Awaitable[T]]) -> T:
    return run_virtually(main, max_virtual_s=1e7)


async def after(pauses_s: Sequence[float]) -> AsyncIterator[bytes]:
    for pause_s in pauses_s:
        await asyncio.sleep(pause_s)
        yield b"x"


def test_a_stream_that_goes_on_is_read_for_hours() -> None:
    async def main() -> int:
        return len([chunk async for chunk in IdleTimer(SILENCE_S).received(after([599] * 100))])

    assert run(main) == 100


def test_a_stream_that_falls_silent_ends() -> None:
    async def main() -> None:
        seen = []
        with pytest.raises(IdleTimeoutError, match="the connection was idle for 600 s"):
            async for chunk in IdleTimer(SILENCE_S).received(after([1, 601])):
                seen.append(chunk)
        assert len(seen) == 1

    run(main)


def test_events_are_waited_for_without_end() -> None:
    async def main() -> int:
        return len([chunk async for chunk in IdleTimer(None).received(after([1_000_000]))])

    assert run(main) == 1


def test_a_reader_that_takes_its_time_is_no_silence() -> None:
    async def main() -> None:
        async for _ in IdleTimer(SILENCE_S).received(after([1, 1])):
            await asyncio.sleep(5000)

    run(main)


async def take(patience: IdleTimer, source_s: Sequence[float], taking_s: float) -> int:
    """An engine that takes each part of a tar so slowly, and answers at once when it has all."""
    taken = 0
    async with patience.waiting():
        async for _ in patience.sent(after(source_s)):
            await asyncio.sleep(taking_s)
            taken += 1
    return taken


def test_an_engine_that_takes_what_it_is_sent_is_not_silent() -> None:
    async def main() -> int:
        return await take(IdleTimer(SILENCE_S), [1] * 50, 599)

    assert run(main) == 50


def test_bytes_that_somebody_else_owes_are_not_its_silence() -> None:
    async def main() -> int:
        return await take(IdleTimer(SILENCE_S), [5000] * 3, 1)

    assert run(main) == 3


def test_an_engine_that_takes_no_more_is_silent() -> None:
    async def main() -> None:
        with pytest.raises(IdleTimeoutError):
            await take(IdleTimer(SILENCE_S), [1], 601)

    run(main)
