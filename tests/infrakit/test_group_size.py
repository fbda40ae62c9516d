"""Size, SetSize and DestroyInstances of InfraKit master, in the group plugin and the manager, in virtual time."""

import asyncio
from collections.abc import Mapping, Sequence

import pytest

from skep.model.errors import NotFoundError, RefusedError, RejectedError, UnavailableError
from skep.model.machine import InstanceDescription
from tests.fakes.groups import FakeGroupStore, group
from tests.infrakit import manager_site
from tests.infrakit.site import Site, simulated
from tests.sim.loop import run


async def five_machines(site: Site) -> None:
    await site.commit(5)
    await site.converged()


def test_set_size_scales_and_replaces_nothing() -> None:
    async def body(site: Site) -> None:
        await five_machines(site)
        await site.groups.set_size("g", 7)
        await site.converged()
        assert (await site.groups.size("g"), len(site.instances.machines), site.instances.destroyed) == (7, 7, [])
        with pytest.raises(RefusedError, match="size cannot be negative"):
            await site.groups.set_size("g", -1)
        with pytest.raises(NotFoundError, match="Group 'other' is not being watched"):
            await site.groups.size("other")

    simulated(body)


def test_a_group_with_logical_ids_has_a_size_that_cannot_change() -> None:
    async def body(site: Site) -> None:
        await site.commit(["a", "b"])
        await site.converged()
        for change in (site.groups.set_size("g", 3), site.groups.destroy_instances("g", ["i-001"])):
            with pytest.raises(RefusedError, match="cannot set size when logical ids are explicitly set"):
                await change
        assert (await site.groups.size("g"), site.instances.destroyed) == (2, [])

    simulated(body)


def test_destroy_instances_removes_only_those_and_replaces_none() -> None:
    async def body(site: Site) -> None:
        await five_machines(site)
        site.instances.destroy_s = 25.0  # spans several polls
        await site.groups.destroy_instances("g", ["i-004", "i-002", "i-004"])
        await site.clock.sleep(60.0)
        assert site.flavor.drained == site.instances.destroyed == ["i-004", "i-002"]
        assert (await site.groups.size("g"), len(site.instances.attempts), await site.is_converged()) == (3, 5, True)

    simulated(body)


def test_an_unknown_instance_stops_all_destroys() -> None:
    async def body(site: Site) -> None:
        await five_machines(site)
        with pytest.raises(RefusedError, match="Group 'g' has no instance i-009; nothing was destroyed"):
            await site.groups.destroy_instances("g", ["i-001", "i-009"])
        assert (await site.groups.size("g"), site.flavor.drained) == (5, [])

    simulated(body)


def test_after_a_failed_drain_the_size_counts_the_destroyed_only() -> None:
    async def body(site: Site) -> None:
        await five_machines(site)
        site.flavor.undrainable = {"i-003"}
        with pytest.raises(RejectedError, match="instance i-003 of group 'g' was not destroyed: i-003 can't be"):
            await site.groups.destroy_instances("g", ["i-002", "i-003", "i-004"])
        await site.converged()
        assert list(site.instances.machines) == ["i-001", "i-003", "i-004", "i-005"]

    simulated(body)


@pytest.mark.parametrize(("stale_s", "size"), [(100.0, 4), (1000.0, 5)])
def test_a_stale_listing_costs_no_other_machine(stale_s: float, size: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(site: Site) -> None:
        await five_machines(site)
        describe, before = site.instances.describe, await site.instances.describe({})
        until_s = site.clock.monotonic_s() + stale_s

        async def stale(tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
            return before if site.clock.monotonic_s() < until_s else await describe(tags)

        monkeypatch.setattr(site.instances, "describe", stale)
        [error] = await asyncio.gather(site.groups.destroy_instances("g", ["i-003"]), return_exceptions=True)
        await site.clock.sleep(stale_s + 60.0)
        assert isinstance(error, UnavailableError) == (size == 5)
        assert (site.instances.destroyed, len(site.instances.machines)) == (["i-003"], size)

    simulated(body)


def test_the_next_leader_keeps_the_changed_size() -> None:
    async def main() -> None:
        site = manager_site.Site(FakeGroupStore().store(group("a", 5)))
        async with site.manager("alpha") as alpha, site.manager("bravo") as bravo:
            await site.until_watched("a")
            await alpha.set_size("a", 8)
            site.backend().refuse["destroy a-2"] = RejectedError("locked")
            with pytest.raises(RejectedError, match="locked"):
                await alpha.destroy_instances("a", ["a-0", "a-1", "a-2"])
            for call in (bravo.size("a"), bravo.set_size("a", 1), bravo.destroy_instances("a", ["a-3"])):
                with pytest.raises(RefusedError, match=r"^not-a-leader"):
                    await call
            await asyncio.sleep(manager_site.SOON_S)
            site.throne.leader = "bravo"
            await site.until_watched("a", by="bravo")
            assert (await bravo.size("a"), site.cloud.machines["a"], site.cloud.made["a"]) == (6, 6, 8)

    run(main)
