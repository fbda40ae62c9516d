"""Events: numbered for ever, kept up to a number, written down when the store is there."""

import asyncio
from random import Random

import pytest

from skep.controller.state.events import EventLog
from skep.model.errors import UnavailableError
from skep.store.memory import MemoryStore
from tests.controller.values import WEB
from tests.sim.loop import SimClock, run


class Moody(MemoryStore):
    """Writes fail while it is away."""

    away = False

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        if self.away:
            raise UnavailableError("the disk is full")
        return await super().put(key, value, version=version, term=term)


async def loaded(store: MemoryStore, kept: int = 3) -> EventLog:
    event_log = EventLog(store, SimClock(), kept)
    await event_log.load()
    return event_log


def test_the_next_controller_goes_on_counting() -> None:
    async def body() -> None:
        store = MemoryStore()
        event_log = await loaded(store)
        for n in range(5):
            event_log.say(WEB, "Missing", f"event {n}")
        await event_log.flush()
        again = await loaded(store)
        assert [e.message for e in again.since(0)] == ["event 2", "event 3", "event 4"]
        assert again.say(WEB, "Missing", "one more").seq == 6
        assert [e.seq for e in again.since(4)] == [5, 6]

    run(body)


def test_no_more_events_are_stored_than_are_kept() -> None:
    async def body() -> None:
        store = MemoryStore()
        event_log = await loaded(store)
        for n in range(10):
            event_log.say(WEB, "Missing", f"event {n}")
            await event_log.flush()
        assert len(await store.list("event/")) == 3

    run(body)


def test_routine_steps_leave_before_older_failures() -> None:
    async def body() -> None:
        event_log = await loaded(MemoryStore(), kept=6)
        for reason in ("Ended", "Outdated", "Resolved", *["Configured", "Outdated"] * 50):
            event_log.say(WEB, reason, "")
        assert [event.seq for event in event_log.since(0)] == [1, 3, 100, 101, 102, 103]

    run(body)


@pytest.mark.parametrize("kept", [1, 2, 7, 20])
def test_the_newer_half_is_complete_across_outages_and_restarts(kept: int) -> None:
    async def body() -> None:
        random = Random(kept)
        store = Moody()
        event_log = await loaded(store, kept)
        for _ in range(200):
            for _ in range(random.randint(1, 12)):
                event_log.say(WEB, random.choice(["Ended", "Outdated", "Outdated"]), "")
            half = min(event_log.newest, (kept + 1) // 2)
            assert len(event_log.since(event_log.newest - half)) == half
            store.away = random.random() < 0.3
            await event_log.flush()
            if not store.away:
                successor = await loaded(store, kept)
                assert successor.since(0) == event_log.since(0)
                assert len(await store.list("event/")) <= kept
                event_log = random.choice([event_log, successor])

    run(body)


def test_a_lower_limit_deletes_the_surplus_from_the_store() -> None:
    async def body() -> None:
        store = MemoryStore()
        for kept in (10, 2):
            event_log = await loaded(store, kept)
            for _ in range(kept):
                await event_log.announce(str(WEB), "Missing", "")
        assert len(await store.list("event/")) == 2

    run(body)


def test_what_could_not_be_written_is_written_later() -> None:
    async def body() -> None:
        store = Moody()
        event_log = await loaded(store)
        store.away = True
        event_log.say(WEB, "Missing", "event 1")
        await event_log.flush()
        store.away = False
        event_log.say(WEB, "Missing", "event 2")
        await event_log.flush()
        assert [e.message for e in (await loaded(store)).since(0)] == ["event 1", "event 2"]

    run(body)


def test_what_many_keys_say_at_once_is_written_once() -> None:
    async def body() -> None:
        store = Slow()
        event_log = await loaded(store, kept=1000)
        await asyncio.gather(*(say(event_log, n) for n in range(300)))
        assert store.puts == 300
        assert [e.message for e in (await loaded(store, kept=1000)).since(0)] == [f"event {n}" for n in range(300)]

    async def say(event_log: EventLog, number: int) -> None:
        event_log.say(WEB, "Missing", f"event {number}")
        await event_log.flush()

    run(body)


def test_an_event_and_the_end_of_the_oldest_are_asked_of_the_store_together() -> None:
    async def body() -> None:
        store = Slow()
        event_log = await loaded(store, kept=1)
        for n in range(2):
            event_log.say(WEB, "Missing", f"event {n}")
            await event_log.flush()
        assert store.ended_during_puts == 1

    run(body)


class Slow(MemoryStore):
    """Takes a moment for each write, and counts them and the removals that were asked for meanwhile."""

    puts = ended_during_puts = waiting = 0

    async def put(self, key: str, value: bytes, *, version: int | None = None, term: int | None = None) -> int:
        self.puts += 1
        self.waiting += 1
        await asyncio.sleep(0.01)
        self.waiting -= 1
        return await super().put(key, value, version=version, term=term)

    async def delete(self, key: str, *, version: int | None = None, term: int | None = None) -> None:
        self.ended_during_puts += bool(self.waiting)
        await super().delete(key, version=version, term=term)
