"""How long a program is waited for: for as long as it moves data, in virtual time, and how much a real one moved."""

import asyncio
import subprocess
import sys

import pytest

from skep.plugins.idle_timeout import MOVING_BYTES, moved_bytes, unless_idle
from tests.sim.loop import run

IDLE_S = 600.0


async def ending(after_s: float) -> str:
    await asyncio.sleep(after_s)
    return "done"


async def waited(lasts_s: float, moves_s: float) -> str:
    """For a program that moves data for so long."""
    loop = asyncio.get_running_loop()

    def moved(pid: int) -> int:
        return int(min(loop.time(), moves_s) * MOVING_BYTES)

    return await unless_idle(ending(lasts_s), 1, IDLE_S, moved)


def test_a_download_may_take_hours() -> None:
    assert run(lambda: waited(3000, 3000)) == "done"


def test_a_program_may_rest_for_a_while_after_it() -> None:
    assert run(lambda: waited(3500, 3000)) == "done"


def test_an_idle_program_is_given_up() -> None:
    with pytest.raises(TimeoutError):
        run(lambda: waited(3500, 1000))


def test_bytes_of_a_whole_session_are_counted() -> None:
    """Also those of a child that has ended."""
    script = "head -c 5000000 /dev/zero | cat > /dev/null; echo over; exec cat"
    with subprocess.Popen(
        ["sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
    ) as process:
        assert process.stdout is not None
        assert process.stdin is not None
        assert process.stdout.readline() == b"over\n"
        assert moved_bytes(process.pid) >= 5_000_000
        process.stdin.close()
    assert moved_bytes(process.pid) == 0
    assert moved_bytes(-1) == 0, sys.platform
