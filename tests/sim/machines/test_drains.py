"""Machines that are taken out of a Swarm take no more from its workloads than their own tasks (semantics.md N15)."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

import pytest

from skep.model.docker.images import unaliased
from skep.model.spec import Key
from skep.model.views.views import Caller
from tests.fakes.kernel import Observer
from tests.sim.controller import Simulation, managers, simulation, workers, workload
from tests.sim.loop import run
from tests.sim.seeds import first_in_ci
from tests.sim.world import World

SLOW_START_S = 8.0
"""Longer than a machine takes to come and another to go."""


def drains_one_by_one(world: World, service: str, count: int) -> Observer:
    """Whoever drains a node does so while all of the service runs."""

    def observe(what: str, by_us: bool) -> str | None:
        running = world.running(service)
        is_drain = by_us and "updated: drain" in what
        return f"{what}, and {running} of {count} of {service} run" if is_drain and running < count else None

    return observe


async def settled(sim: Simulation, count: int, within_s: float) -> None:
    await sim.until(lambda views: all(v.converged for v in views) and sim.world.running("web") == count, within_s)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after"),
    [([workers(2)], [workers(2, Size="big")]), ([workers(5)], [workers(1)])],
    ids=["rolled", "scaled-down"],
)
def test_n15_the_next_machine_goes_when_what_ran_on_the_last_one_serves_again(
    before: Sequence[object], after: Sequence[object]
) -> None:
    async def main() -> None:
        sim = simulation(seed=1)
        sim.world.kernel.timings = replace(sim.world.kernel.timings, task_start_s=SLOW_START_S)
        async with sim.running():
            await sim.apply(managers(), *before, workload(count=6))
            await settled(sim, 6, 200)
            sim.world.watch(drains_one_by_one(sim.world, "web", 6))
            await sim.apply(*after)
            await settled(sim, 6, 600)
            assert sim.world.acts["remove node"] >= 2
        assert not sim.world.violations, sim.world.violations[0]

    run(main)


def one_away(world: World) -> Observer:
    """Of all machines of the Swarm at most one is missing or on its way out, whenever another one is to go."""

    def observe(what: str, by_us: bool) -> str | None:
        if not by_us or "updated: " not in what or not what.split("updated: ")[1].startswith(("pause", "drain")):
            return None
        nodes = [node for swarm in world.swarms() for node in swarm.nodes.values()]
        away = [node.host.name for node in nodes if node.availability != "active" and node.state == "ready"]
        serving = sum(node.availability == "active" and node.state == "ready" for node in nodes)
        return f"{what}, and {away} are away, {serving} serve" if len(away) > 1 or serving < 4 else None

    return observe


def keeps(world: World, service: str, count: int) -> Observer:
    """No replica is away for a moment."""

    def observe(what: str, by_us: bool) -> str | None:
        running = world.running(service)
        return f"{what}, and {running} of {count} of {service} run" if running < count else None

    return observe


def never_more(world: World, **allowed: int) -> Observer:
    """Machines of a group, those on their way out included (W42)."""

    def observe(what: str, by_us: bool) -> str | None:
        there = {name: len(world.group(name)) for name in allowed}
        too_many = {name: count for name, count in there.items() if count > allowed[name]}
        return f"{what}, and there are {too_many}" if too_many else None

    return observe


@pytest.mark.ci
@pytest.mark.parametrize("killed_after_s", [None, 3.0, 9.0, 20.0, 31.0, 47.0])
@pytest.mark.parametrize("seed", first_in_ci([1, 2]))
def test_n15_managers_and_workers_changed_together_leave_one_by_one(seed: int, killed_after_s: float | None) -> None:
    """Both groups allow one to be away, and a Swarm spares one of all."""
    updating = {"MaxUnavailable": 1}

    async def main() -> None:
        sim = simulation(seed)
        async with sim.running():
            await sim.apply(updated_as(managers(3), updating), updated_as(workers(2), updating), workload(count=6))
            await settled(sim, 6, 300)
            sim.world.watch(one_away(sim.world))
            sim.world.watch(keeps(sim.world, "web", 6))
            sim.world.watch(never_more(sim.world, managers=3, workers=3))
            both = managers(3, Size="big"), workers(2, Size="big")
            await sim.apply(*(updated_as(one, updating) for one in both))
            if killed_after_s is None:
                await settled(sim, 6, 900)
            else:
                await sim.clock.sleep(killed_after_s)
        async with sim.running():
            await settled(sim, 6, 900)
        assert all(b"big" in machine.spec.properties for machine in sim.world.machines.values())
        [service] = sim.world.swarms()[0].services.listed()
        assert "skep.leaving" not in service.labels
        assert "node.id" not in str(service.spec)
        assert not sim.world.violations, sim.world.violations[0]

    run(main)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("updating", "failed", "least"),
    [({"MaxSurge": 0, "MaxUnavailable": 1}, False, 8), ({"MaxSurge": 0, "MaxUnavailable": 1}, True, 8), ({}, True, 9)],
    ids=["no surge", "no surge after a failed release", "after a failed release"],
)
def test_a_drain_keeps_to_max_unavailable(updating: dict[str, int], failed: bool, least: int) -> None:
    async def main() -> None:
        sim, web = simulation(seed=1), {**workload(count=9), "Updating": updating}
        async with sim.running():
            await sim.apply(managers(), workers(2), web)
            await settled(sim, 9, 200)
            if failed:
                await sim.apply({**web, "Image": "web:none"})
                await sim.clock.sleep(120)
            sim.world.watch(keeps(sim.world, "web", least))
            await sim.apply(workers(2, Size="big"))
            await sim.clock.sleep(300)
            assert (sim.world.acts["remove node"], sim.world.running("web")) == (2, 9)
        assert not sim.world.violations, sim.world.violations[0]

    run(main)


def updated_as(document: dict[str, object], updating: dict[str, object]) -> dict[str, object]:
    """The group with these limits for its rolls."""
    properties = document["Properties"]
    assert isinstance(properties, dict)
    return {**document, "Properties": {**properties, "Updating": updating}}


BOTH = (workers(2, Size="big"), workload(count=6, image="web:2"))
WAITS = ("waiting: machines of group/workers are being added, replaced or removed",)


def image(sim: Simulation) -> str:
    """Of the only service."""
    [service] = sim.world.swarms()[0].services.listed()
    return unaliased(str(service.spec["TaskTemplate"]["ContainerSpec"]["Image"]))  # type: ignore[call-overload, index]


async def waiting(sim: Simulation) -> tuple[str, ...]:
    [told] = [v.waiting for v in await sim.views() if v.key == "workload/web"]
    return told


async def updated(sim: Simulation) -> None:
    """All of it is as it is wanted, and the Swarm has not stopped the update."""
    await settled(sim, 6, 600)
    [service] = sim.world.swarms()[0].services.listed()
    assert (service.update_state, image(sim)) == ("completed", "web:2")


def on_a_swarm(body: Callable[[Simulation], Awaitable[None]], *managed: object, seed: int = 1) -> None:
    """With six of web on two workers and a manager, or the managers that are given."""

    async def main() -> None:
        sim = simulation(seed)
        async with sim.running():
            await sim.apply(*(managed or (managers(),)), workers(2), workload(count=6))
            await settled(sim, 6, 200)
            sim.world.watch(drains_one_by_one(sim.world, "web", 6))
            await body(sim)
        assert not sim.world.violations, sim.world.violations[0]

    run(main)


@pytest.mark.ci
@pytest.mark.parametrize("documents", [BOTH, BOTH[::-1]], ids=["groups first", "groups last"])
@pytest.mark.parametrize("seed", first_in_ci([3, 4, 7]))
def test_an_update_waits_for_machines_that_come_and_go_for_a_newer_spec(seed: int, documents: Sequence[object]) -> None:
    """A drain that ends what an update has just made would fail it. Both are accepted in one go, in any order."""

    async def body(sim: Simulation) -> None:
        await sim.apply(*documents)
        await sim.clock.sleep(3)
        assert await waiting(sim) == WAITS
        await updated(sim)

    on_a_swarm(body, seed=seed)


@pytest.mark.slow
def test_it_waits_in_the_next_life_of_skep_too() -> None:
    async def main() -> None:
        sim = simulation(seed=3)
        async with sim.running():
            await sim.apply(managers(), workers(2), workload(count=6))
            await settled(sim, 6, 200)
            await sim.apply(*BOTH)
            await sim.clock.sleep(4)
        async with sim.running():
            await sim.clock.sleep(3)
            assert image(sim) == "web:1"
            await updated(sim)

    run(main)


def test_a_scale_does_not_wait_for_machines() -> None:
    async def body(sim: Simulation) -> None:
        await sim.apply(workers(2, Size="big"), workload(count=7))
        await sim.until(lambda _: sim.world.running("web") == 7, 60)
        assert not all(v.converged for v in await sim.views())

    on_a_swarm(body)


def test_an_update_does_not_wait_for_a_roll_that_is_paused() -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        await sim.core.commands.pause(Key.parse("group/workers"), Caller("sim"))
        await sim.apply(*BOTH)
        await sim.until(lambda _: image(sim) == "web:2", 10)

    on_a_swarm(body)


def test_an_update_does_not_wait_for_a_roll_that_is_refused() -> None:
    """N7: without a spare no manager of three goes unasked."""

    async def body(sim: Simulation) -> None:
        await sim.apply(managers(3, Size="big"), workload(count=6, image="web:2"))
        await sim.until(lambda _: image(sim) == "web:2", 10)
        [group] = [v for v in await sim.views() if v.key == "group/managers"]
        assert group.outdated == 3

    on_a_swarm(body, managers(3))
