"""Ten thousand submits of one name: a handful of looks at the world, and the last one's state (W2, 6.2)."""

import asyncio
import json
from collections.abc import Awaitable, Callable

import pytest

from skep.controller.control_plane import ControlPlane
from skep.model.views.views import Caller
from skep.specs.parse import SourceFile
from skep.store.memory import MemoryStore
from tests.log_lines import capture_logs
from tests.sim.container_run import farm
from tests.sim.loop import run

SUBMITS = 10_000
LAST = 3
MORE_MAX = 2
"""Looks beside those of a single submit: one that was under way, and one that is queued behind it."""

Submit = Callable[[ControlPlane, list[SourceFile]], Awaitable[None]]


async def _in_turn(core: ControlPlane, files: list[SourceFile]) -> None:
    for file in files:
        await core.commands.apply([file], Caller("ann"))


async def _at_once(core: ControlPlane, files: list[SourceFile]) -> None:
    await asyncio.gather(*(core.commands.apply([file], Caller("ann")) for file in files))


def _file(count: int) -> SourceFile:
    return SourceFile("submit", json.dumps({"Name": "web", "Image": "web:1", "Count": count}))


def _looks(submit: Submit, submits: int) -> int:
    """How often the engine was asked for its containers until all was as the last submit said: once in every turn.

    Each submit is a generation all the same, and none is told that somebody else was first.
    """

    async def main() -> int:
        sim = farm(1, 1)
        async with sim.running() as core:
            with capture_logs():
                await submit(core, [*(_file(4 + number % 50) for number in range(submits - 1)), _file(LAST)])
            while not (view := (await core.status.views())[0]).converged:
                await sim.clock.sleep(0.1)
        assert (sim.world.kernel.acts["create container"], view.current, view.generation) == (LAST, LAST, submits)
        return sum(" list " in line for line in sim.world.kernel.history)

    return run(main)


@pytest.mark.parametrize(
    "submit",
    [
        pytest.param(_in_turn, id="one after the other", marks=pytest.mark.slow),
        pytest.param(_at_once, id="all at once"),
    ],
)
@pytest.mark.slow
def test_ten_thousand_submits_of_one_name_are_a_handful_of_looks(submit: Submit) -> None:
    assert _looks(submit, SUBMITS) <= _looks(submit, 1) + MORE_MAX


class SlowAboutEvents(MemoryStore):
    """Takes an hour for each of them."""

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        if key.startswith("event/"):
            await asyncio.sleep(3600)
        return await super().put(key, value, version=version, term=term)


def test_who_submits_waits_for_the_spec_alone_to_be_on_the_disk() -> None:
    async def main() -> None:
        sim = farm(1, 1)
        sim.store = SlowAboutEvents()
        async with sim.running() as core:
            with capture_logs():
                asked_s = sim.clock.monotonic_s()
                await core.commands.apply([_file(LAST)], Caller("ann"))
                assert sim.clock.monotonic_s() - asked_s < 1

    run(main)


class RecordsListings(MemoryStore):
    """Remembers the keys that listings have returned."""

    def __init__(self):
        super().__init__()
        self.listed = set()

    async def list(self, prefix):
        found = await super().list(prefix)
        self.listed |= {document.key for document in found}
        return found


def test_a_submit_to_plain_engines_and_its_reconciles_list_no_other_workload() -> None:
    async def main() -> None:
        sim = farm(1, 1)
        sim.store = RecordsListings()
        async with sim.running() as core:
            await core.commands.apply([_file(1)], Caller("ann"))
            await sim.clock.sleep(5)
            sim.store.listed.clear()
            await core.commands.apply(
                [SourceFile("submit", '{"Name": "other", "Image": "web:1", "Count": 1}')], Caller("ann")
            )
            await sim.clock.sleep(5)
            assert sim.world.kernel.acts["create container"] == 2
            assert "spec/workload/web" not in sim.store.listed

    run(main)
