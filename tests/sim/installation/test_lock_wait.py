"""Deploys that meet at the locks of fake hosts, in virtual time."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from skep.installation.lock_wait import PAUSE_S, WAIT_S, visit_in_turn
from skep.installation.visit import HostVisit
from skep.model.errors import RefusedError
from tests.sim.installation.site import A, B, C, Site, installed
from tests.sim.loop import run


async def hold_all(site: Site, holder: str, notes: list[str]) -> HostVisit:
    """Wait for the locks, and keep them for a minute."""
    async with HostVisit(site.folder, site.connect, holder, locks=True) as visit:
        await visit_in_turn(visit, lambda address, text: notes.append(text))
        await asyncio.sleep(60)
        assert {site.hosts[address].holder for address in visit.states} == {holder}
    return visit


@pytest.mark.guard
def test_a_waiter_holds_nothing_and_reads_the_hosts_afterwards() -> None:
    site = installed()
    site.hosts[B].holder = "bob"
    site.points = []
    notes: list[str] = []

    async def story() -> HostVisit:
        waiter = asyncio.create_task(hold_all(site, "ann", notes))
        await asyncio.sleep(600)
        assert [site.hosts[address].holder for address in (A, B, C)] == ["", "bob", ""]
        assert site.points.count((A, "lock", "before")) == 1
        site.hosts[B].holder = "carl"
        await asyncio.sleep(60)
        site.hosts[A].change(hostname="changed")
        site.hosts[B].holder = ""
        return await waiter

    assert run(story).states[A].hostname == "changed"
    assert notes == [
        "waiting up to 30 min for the lock, which bob holds",
        "waiting up to 20 min for the lock, which carl holds",
    ]


@pytest.mark.slow
def test_the_wait_ends_after_half_an_hour() -> None:
    site = installed()
    site.hosts[B].holder = "bob"

    async def story() -> float:
        began_s = asyncio.get_running_loop().time()
        with pytest.raises(RefusedError, match=f"nothing was changed after a wait of 30 min: {B} is locked by bob"):
            await hold_all(site, "ann", [])
        return asyncio.get_running_loop().time() - began_s

    assert WAIT_S <= run(story) <= WAIT_S + PAUSE_S[1]


def test_the_death_of_the_awaited_host_ends_the_wait() -> None:
    site = installed()
    site.hosts[B].holder = "bob"

    async def story() -> HostVisit:
        asyncio.get_running_loop().call_later(60, lambda: site.power(B, on=False))
        return await hold_all(site, "ann", [])

    assert list(run(story).silent) == [B]


def test_two_deploys_that_each_got_some_locks_both_get_their_turn() -> None:
    site = installed()
    notes: list[str] = []
    lock = site.hosts[B].lock

    @asynccontextmanager
    async def lock_late_for_ann(holder: str) -> AsyncIterator[None]:
        await asyncio.sleep(0.2 if holder == "ann" else 0)
        async with lock(holder):
            await asyncio.sleep(0.3)
            yield

    async def story() -> list[HostVisit]:
        return await asyncio.gather(hold_all(site, "ann", notes), hold_all(site, "bob", notes))

    site.hosts[B].lock = lock_late_for_ann
    assert [len(visit.states) for visit in run(story)] == [3, 3]
    assert {note.split()[-2] for note in notes} == {"ann", "bob"}
