"""Managers that are lost, one after the other: the majority outlives whatever it can (semantics.md N6, F12)."""

from collections.abc import Awaitable, Callable

import pytest

from skep.controller.clusters.quorum_recovery import TEST_NETWORK
from skep.model.errors import RefusedError, RejectedError
from skep.model.state import ConditionType, Life
from skep.model.views.views import Caller
from tests.fakes.instances import Machine
from tests.fakes.swarm import SimSwarm
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run
from tests.sim.seeds import each, first_in_ci
from tests.sim.world import votes_within

seeds = pytest.mark.parametrize("seed", each(range(1, 3), in_ci=2))


def with_managers(count: int, seed: int, body: Callable[[Simulation, SimSwarm], Awaitable[None]]) -> None:
    """A Swarm of managers that runs a service; none of the promises about managers is broken in the body."""

    async def main() -> None:
        sim = simulation(seed)
        sim.world.watch(votes_within(sim.world, count))
        async with sim.running():
            await sim.apply(managers(count), workload())
            await sim.converged(120)
            [swarm] = sim.world.swarms()
            await body(sim, swarm)
        assert not sim.world.violations, "\n".join(sim.world.kernel.history[-40:])

    run(main)


def machine_of(sim: Simulation, swarm: SimSwarm, *, leader: bool) -> Machine:
    """The leader's machine, or one of a follower."""
    found = [m for m in sim.world.group("managers") if (swarm.nodes[m.host.node_id] is swarm.leader) is leader]
    return found[0]


async def joined(sim: Simulation, swarm: SimSwarm, known: set[str]) -> Machine:
    """The next machine that enters the raft, in the moment in which it does."""
    for _ in range(4000):
        fresh = [node for node in swarm.raft() if node.id not in known]
        if fresh:
            return sim.world.machines[fresh[0].host.name]
        await sim.clock.sleep(0.05)
    raise AssertionError("nobody joined\n" + "\n".join(sim.world.kernel.history[-40:]))


@pytest.mark.ci
@seeds
@pytest.mark.parametrize("count", first_in_ci([3, 5]))
@pytest.mark.parametrize("leader", [False, True], ids=["follower", "leader"])
@pytest.mark.parametrize("reported", [False, True], ids=["nameless", "reported"])
def test_a_manager_and_then_its_successor_are_lost_with_their_disks(
    seed: int, count: int, leader: bool, reported: bool
) -> None:
    """The dead leave the raft before others join, whether or not the Swarm knows yet that they are down."""

    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        for _ in range(2):
            known = {node.id for node in swarm.raft()}
            sim.world.vanish(machine_of(sim, swarm, leader=leader))
            successor = await joined(sim, swarm, known)
            await sim.clock.sleep(0.5 if reported else 0.0)
            sim.world.vanish(successor)
            await sim.clock.sleep(1.0)
            await sim.converged(200)
            assert swarm.has_quorum()
            assert len(swarm.nodes) == len(swarm.raft()) == count

    with_managers(count, seed, body)


@seeds
@pytest.mark.parametrize("followers", [0, 1])
def test_a_leader_that_stopped_is_started_at_once_alone_or_with_a_follower(seed: int, followers: int) -> None:
    """The other managers hold all questions until there is a new leader: the start waits for none of them."""

    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        others = [m for m in sim.world.group("managers") if swarm.nodes[m.host.node_id] is not swarm.leader]
        killed = [machine_of(sim, swarm, leader=True), *others[:followers]]
        for machine in killed:
            sim.world.stop(machine)
        await sim.clock.sleep(5.0)
        assert all(machine.life is not Life.STOPPED for machine in killed)
        [view] = [v for v in await sim.views() if v.name == "managers"]
        assert not view.converged
        assert any(c.type is ConditionType.UNREACHABLE and "managers" in c.message for c in view.conditions)
        await sim.converged(60)
        assert len(swarm.raft()) == 3

    with_managers(3, seed, body)


@pytest.mark.parametrize("after_s", [3.0, 8.0, 15.0, 40.0, 100.0])
def test_a_machine_that_stops_while_managers_hang_is_started(after_s: float) -> None:
    """Each look waits longer for the silent ones; a start does not wait with it."""

    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        assert sim.core is not None
        first, *others = sim.world.group("managers")
        for machine in others:
            sim.world.sicken(machine)
        await sim.core.status.views(fresh=True)
        await sim.clock.sleep(after_s)
        sim.world.stop(first)
        await sim.clock.sleep(5.0)
        assert first.life is not Life.STOPPED

    with_managers(3, 1, body)


@pytest.mark.ci
@seeds
@pytest.mark.parametrize("left", [1, 2])
@pytest.mark.parametrize("disks", [False, True], ids=["gone", "back"])
def test_a_swarm_that_lost_its_majority_is_recovered(seed: int, left: int, disks: bool) -> None:
    """semantics.md 4.8: its services live on, and the group makes new managers."""
    count = 2 * left + 1

    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        assert sim.core is not None
        [service] = swarm.services.listed()
        lost = sim.world.group("managers")[left:]
        for machine in lost:
            sim.world.sicken(machine) if disks else sim.world.vanish(machine)
        await sim.clock.sleep(60.0)
        survivors = [m.host.address for m in sim.world.group("managers") if m not in lost]
        if left > 1:
            with pytest.raises(RefusedError, match="several managers"):
                await sim.core.clusters.recover("managers", "", Caller("sim"), confirmed=True)
        with pytest.raises(RefusedError, match=f"is not a surviving manager .* one of: {min(survivors)}"):
            await sim.core.clusters.recover("managers", "10.9.0.99", Caller("sim"), confirmed=True)
        dry = await sim.core.clusters.recover("managers", survivors[0], Caller("sim"), confirmed=False)
        assert (dry.managers, dry.group, dry.recovered, swarm.has_quorum()) == (count, "group/managers", False, False)
        done = await sim.core.clusters.recover("managers", survivors[0], Caller("sim", "fire"), confirmed=True)
        assert done.recovered
        assert TEST_NETWORK not in swarm.objects.ids("network")
        for machine in lost if disks else ():
            sim.world.sicken(machine, sick=False)
        await sim.converged(300)
        await sim.clock.sleep(60.0)  # nodes of lost managers are down by then
        await sim.converged(60)
        assert sim.world.swarms() == [swarm]
        assert len(swarm.raft()) == len(swarm.nodes) == count
        assert [one.id for one in swarm.services.listed()] == [service.id]
        with pytest.raises(RefusedError, match="nothing to recover"):
            await sim.core.clusters.recover("managers", "", Caller("sim"), confirmed=True)

    with_managers(count, seed, body)


def test_a_recovery_that_loses_the_overlay_networks_is_no_success() -> None:
    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        first, *lost = sim.world.group("managers")
        for machine in lost:
            sim.world.vanish(machine)
        await sim.clock.sleep(60.0)
        first.host.has_lost_overlays = True
        with pytest.raises(RejectedError, match=f"(?s)was recovered.*no VNI.*Restart Docker on {first.host.address}"):
            await sim.core.clusters.recover("managers", "", Caller("sim"), confirmed=True)
        assert swarm.has_quorum()
        first.host.has_lost_overlays = False
        await sim.converged(300)

    with_managers(3, 1, body)


@pytest.mark.slow
@seeds
def test_managers_that_a_recovered_swarm_goes_on_without_are_replaced(seed: int) -> None:
    """However many they are: nobody waits for them to come back."""

    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        assert sim.core is not None
        first, *lost = sim.world.group("managers")
        for machine in lost:
            sim.world.sicken(machine)
        await sim.clock.sleep(60.0)
        await sim.core.clusters.recover("managers", "", Caller("sim"), confirmed=True)
        await sim.clock.sleep(60.0)
        await sim.converged(120)
        assert first in sim.world.group("managers")
        assert not set(map(id, lost)) & set(map(id, sim.world.group("managers")))
        assert len(swarm.raft()) == len(swarm.nodes) == 3

    with_managers(3, seed, body)


@seeds
@pytest.mark.parametrize("group", ["managers", "workers"])
def test_a_machine_that_hangs_is_told_of_at_once(seed: int, group: str) -> None:
    """The Swarm calls it ready for 15 s more."""

    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        await sim.apply(workers(2))
        await sim.converged(60)
        hung = next(m for m in sim.world.group(group) if swarm.nodes[m.host.node_id] is not swarm.leader)
        sim.world.sicken(hung)
        await sim.clock.sleep(1.0)
        assert sim.core is not None
        await sim.core.status.views(fresh=True)
        await sim.clock.sleep(3.0)
        [view] = [v for v in await sim.views() if v.name == group]
        assert not view.converged
        assert [m.id for m in view.members if m.health != "healthy"] == [hung.id]

    with_managers(3, seed, body)


@pytest.mark.slow
@seeds
def test_a_workload_is_seen_through_the_new_leader_when_the_old_one_hangs(seed: int) -> None:
    """It was called unreachable, though the others had elected one."""

    async def body(sim: Simulation, swarm: SimSwarm) -> None:
        sim.world.sicken(machine_of(sim, swarm, leader=True))
        for _ in range(120):
            assert sim.core is not None
            [web] = [v for v in await sim.core.status.views(fresh=True) if v.name == "web"]
            assert all(c.type is not ConditionType.UNREACHABLE for c in web.conditions), web.conditions
            await sim.clock.sleep(0.5)

    with_managers(3, seed, body)
