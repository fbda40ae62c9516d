"""The overlay of a host is tested after it has joined."""

import pytest

from skep.model.restic.restic import HELPER_IMAGE
from tests.sim.maintenance.maintained import Fleet, maintained
from tests.sim.own_hosts import A, B, C, D, E, F, managers, workers

pytestmark = pytest.mark.slow


def test_a_host_that_rejoins_without_an_overlay_is_one_problem_until_it_has_one() -> None:
    async def test(fleet: Fleet) -> None:
        probes, old = fleet.sim.world.probes, fleet.node(C).id
        probes.hosts[C].blocks_gossip = True
        await fleet.site.apply(workers(D, E), managers(A, B))
        await fleet.sim.converged(300)
        await fleet.site.apply(managers(A, B, C))
        await fleet.sim.converged(300)
        assert fleet.node(C).id != old
        fleet.sim.doctor = {"managers": "@yearly"}
        for _ in range(2):
            await fleet.restart()
            await fleet.clock.sleep(100)
            [problem] = await fleet.needs_you()
            assert (problem.name, "7946" in problem.advice) == (C, True)
        await fleet.core.doctor.examine("managers")
        assert [found.id for found in await fleet.needs_you() if found.name == C] == [problem.id]

        probes.hosts[C].blocks_gossip = False
        await fleet.core.doctor.examine("managers")
        await fleet.clock.sleep(200)
        assert await fleet.needs_you() == []
        assert len([event for event in fleet.events("NeedsYou") if "names do not resolve" in event]) == 1
        probes.pairs.clear()
        await fleet.clock.sleep(200)
        assert not probes.pairs

    maintained(test)


def test_a_host_that_cannot_be_tested_is_only_an_event() -> None:
    async def test(fleet: Fleet) -> None:
        fleet.sim.world.probes.hosts[F].error = f"No such image: {HELPER_IMAGE}"
        await fleet.site.apply(workers(D, E, F))
        await fleet.clock.sleep(600)
        assert ([F in event for event in fleet.events("OverlayNotTested")], fleet.events("NeedsYou")) == ([True], [])

    maintained(test)


def test_new_hosts_behind_one_firewall_are_one_problem() -> None:
    async def test(fleet: Fleet) -> None:
        for host in (E, F):
            fleet.sim.world.probes.hosts[host].blocks_data = True
        await fleet.site.apply(workers(D, E, F))
        await fleet.clock.sleep(100)
        [problem] = await fleet.needs_you()
        assert (problem.name, problem.cause.endswith(f"also fails on {E}")) == (F, True)

    maintained(test, managers(A, B, C), workers(D))
