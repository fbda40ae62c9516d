"""Reconciles that fail, with their messages, and reconciles that find nothing new, with their remains."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from random import Random

import pytest

from skep.controller.loop.backend import Resolved
from skep.controller.loop.reconciler import Actions, Reconciler, ReconcileResult
from skep.controller.state.events import EventLog
from skep.controller.state.records import RecordRepository
from skep.controller.state.specs import Author, SpecCatalog
from skep.controller.status.replica_views import Now
from skep.controller.status.views import key_view
from skep.controller.workloads.containers.actuator import ContainerActuator
from skep.model.errors import SkepError, StaleTermError, UnavailableError
from skep.model.state import ConditionType, Record
from skep.model.views.views import KeyView
from skep.specs.canonical import to_json
from skep.store.documents import SpecDocument
from skep.store.memory import MemoryStore
from tests.controller.lab import WEB, Lab
from tests.sim.loop import run


class Plugged:
    """Implements Backend: on the lab's engine, by way of something that can be away."""

    def __init__(self, lab: Lab) -> None:
        self._lab, self.away = lab, False
        self.error: type[SkepError] = UnavailableError

    async def resolve(self, document: SpecDocument, record: Record, world: Sequence[SpecDocument]) -> Resolved:
        if self.away:
            raise self.error("plugin vagrant does not answer")
        return await self._lab.level.resolve(document, record, await self._lab.book.snapshot("lab"))

    async def forgotten(self, document: SpecDocument, world: Sequence[SpecDocument]) -> None:
        await self._lab.level.forget(document.key)


class Desk:
    def __init__(self, group: asyncio.TaskGroup) -> None:
        self.lab, self.store = Lab("alpha"), (store := MemoryStore())
        clock, self.level = self.lab.clock, Plugged(self.lab)
        self.catalog, self.records = SpecCatalog(store, 10), RecordRepository(store, clock, 1)
        self.event_log, actions = EventLog(store, clock, 100), Actions(group, clock, lambda key: None)
        self.reconciler = Reconciler(self.level, self.catalog, self.records, self.event_log, actions, clock, Random(1))

    async def reconcile(self) -> ReconcileResult:
        return await self.reconciler.reconcile(WEB.key)

    async def settle(self) -> None:
        await self.catalog.write(WEB.key, to_json(WEB), Author("ann", 0.0), uid="u1")
        while not (await self.reconcile()).rested:
            await self.lab.clock.sleep(1.0)

    def actuator(self) -> ContainerActuator:
        seen = self.reconciler.seen(WEB.key)
        assert seen
        assert isinstance(seen.actuator, ContainerActuator)
        return seen.actuator

    async def view(self) -> KeyView:
        key, now = WEB.key, Now(self.lab.clock.monotonic_s(), 1000.0)
        document, record = await self.catalog.require(key), await self.records.read(key)
        return key_view(document, record, self.reconciler.seen(key), now, self.reconciler.trouble(key))


def test_nothing_counts_as_done_after_a_look_that_failed_until_the_next_one() -> None:
    """W50, W54: what nobody could look at may be so no more, and who waits is told why."""

    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            desk = Desk(group)
            await desk.settle()
            assert (await desk.view()).converged
            desk.level.away = True
            await desk.lab.clock.sleep(30.0)
            with pytest.raises(UnavailableError):
                await desk.reconcile()
            view = await desk.view()
            (told,) = [c for c in view.conditions if c.type is ConditionType.UNREACHABLE]
            assert (view.converged, told.status, told.reason) == (False, True, "LookFailed")
            assert told.message == "the last reconcile failed: plugin vagrant does not answer"
            assert told.since_s == pytest.approx(970.0, abs=2.0)
            desk.level.away = False
            assert not (await desk.reconcile()).rested, "what is shown of it is to be made anew"
            assert (await desk.view()).converged
            assert (await desk.reconcile()).rested

    run(main)


@pytest.mark.parametrize(("error", "written"), [(UnavailableError, 1), (StaleTermError, 0)])
def test_a_reconcile_that_fails_writes_what_was_said_unless_somebody_else_numbers_the_events(
    error: type[SkepError], written: int
) -> None:
    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            desk = Desk(group)
            await desk.settle()
            before = len(await desk.store.list("event/"))
            desk.level.away, desk.level.error = True, error
            desk.event_log.say(WEB.key, "Configured", "generation 2")
            with pytest.raises(error):
                await desk.reconcile()
            assert len(await desk.store.list("event/")) == before + written

    run(main)


def test_what_stays_as_it_was_is_as_wanted_for_longer_with_each_look() -> None:
    """W54: who waits is told as soon as it was for long enough, also where no look brings anything new."""

    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            desk = Desk(group)
            await desk.settle()
            left_s = [(await desk.view()).unproven_s]
            while left_s[-1]:
                await desk.lab.clock.sleep(0.5)
                assert (await desk.reconcile()).rested
                left_s.append((await desk.view()).unproven_s)
            assert 0.0 < left_s[0] <= 2.0
            assert len(left_s) == 1 + -(-left_s[0] // 0.5)

    run(main)


def test_what_stays_as_it_was_stays_the_same_objects() -> None:
    """Of ten thousand keys at rest, new ones in each resync would keep the garbage collector busy."""

    async def main() -> None:
        async with asyncio.TaskGroup() as group:
            desk = Desk(group)
            await desk.settle()
            before, kept = desk.actuator(), {f.container.id: f.container for f in desk.actuator().found}
            assert len(kept) == WEB.count
            held = desk.lab.hosts["alpha"].containers.values()
            for container in held:
                container.shown = replace(container.shown)
            assert (await desk.reconcile()).rested
            assert desk.actuator() is before
            changed = next(iter(held))
            changed.shown = replace(changed.shown, status="Up 5 minutes")
            assert (await desk.reconcile()).rested
            now = {f.container.id: f.container for f in desk.actuator().found}
            assert now[changed.shown.id].status == "Up 5 minutes"
            assert [id for id in now if now[id] is not kept[id]] == [changed.shown.id]

    run(main)
