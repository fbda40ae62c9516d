"""A plan tells the whole of what apply does: which machines and containers go and come, and what runs on."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import pytest

from skep.model.views.views import PLAIN, ApplyOptions, Caller, ChangeView, PlanView
from skep.specs.parse import SourceFile
from tests.sim.container_farm import Farm, farmed
from tests.sim.container_hosts import Behaviour
from tests.sim.controller import Simulation, managers, simulation, texts, workers, workload
from tests.sim.loop import run

WORKERS = workers(3, Note="one")
WEB: Mapping[str, Any] = {**workload("web", 4), "Env": {"A": "1"}}


def _files(*documents: object) -> list[SourceFile]:
    return [SourceFile("sim", texts(documents))]


def _told(one: PlanView | ChangeView) -> str:
    return ", ".join(f"{effect.effect} {effect.count} {effect.what}" for effect in one.effects)


async def _planned_and_applied(sim: Simulation, document: object, options: ApplyOptions = PLAIN) -> str:
    """What the plan told; the apply after it tells the same, and the machines that it names are gone in the end."""
    assert sim.core is not None
    (plan,) = await sim.core.dry_runs.plan(_files(document), options)
    (change,) = await sim.core.commands.apply(_files(document), Caller("sim"), options)
    assert (plan.change, plan.changed, plan.fields) == (change.change, change.changed, change.fields)
    assert plan.effects == change.effects
    await sim.converged(900)
    gone = {name for effect in plan.effects if effect.disks for name in effect.members}
    assert gone.isdisjoint(sim.world.machines)
    return _told(plan)


def _with_a_swarm(body: Callable[[Simulation], Awaitable[None]]) -> None:
    async def main() -> None:
        sim = simulation(seed=5)
        async with sim.running():
            await sim.apply(managers(1), WORKERS, WEB)
            await sim.converged(300)
            await body(sim)
        assert not sim.world.violations

    run(main)


@pytest.mark.parametrize(
    ("document", "told", "stay"),
    [
        (workers(3, Note="two"), "replace 3 machine", 0),
        (workers(2, Note="two"), "replace 2 machine, remove 1 machine", 0),
        (workers(5, Note="one"), "create 2 machine, keep 3 machine", 3),
        (workers(1, Note="one"), "remove 2 machine, keep 1 machine", 1),
    ],
)
def test_machines_that_go_are_told_before(document: dict[str, Any], told: str, stay: int) -> None:
    async def body(sim: Simulation) -> None:
        before = {machine.id for machine in sim.world.group("workers")}
        assert await _planned_and_applied(sim, document) == told
        after = {machine.id for machine in sim.world.group("workers")}
        assert len(before & after) == stay
        assert len(after) == document["Properties"]["Allocation"]["Size"]

    _with_a_swarm(body)


FIELDS: list[tuple[dict[str, Any], str]] = [
    ({"Count": 6}, "create 2 container, keep 4 container"),
    ({"Count": 1}, "keep 1 container, remove 3 container"),
    ({"Image": "web:2"}, "replace 4 container"),
    ({"Ports": [80]}, "replace 4 container"),
    ({"Env": {"A": "2"}}, "replace 4 container"),
    ({"Env": {"A": "1", "B": ""}, "Count": 5}, "create 1 container, replace 4 container"),
    ({"Labels": {"team": "shop"}}, "replace 4 container"),
    ({"Updating": {"MaxUnavailable": 1}}, "keep 4 container"),
    ({"Constraints": ["node.hostname!=nowhere"]}, "move 4 container"),
]


@pytest.mark.slow
@pytest.mark.parametrize(("fields", "told"), FIELDS, ids=[str(fields) for fields, _ in FIELDS])
def test_a_service_tells_which_containers_are_replaced(fields: dict[str, Any], told: str) -> None:
    async def body(sim: Simulation) -> None:
        assert await _planned_and_applied(sim, {**WEB, **fields}) == told

    _with_a_swarm(body)


@pytest.mark.parametrize(("fields", "told"), FIELDS, ids=[str(fields) for fields, _ in FIELDS])
def test_containers_on_plain_engines_are_replaced_as_told(fields: dict[str, Any], told: str) -> None:
    async def body(farm: Farm) -> None:
        farm.watch.asked("web", 4, None)
        await farm.sim.apply(WEB)
        await farm.sim.converged(120)
        farm.watch.asked("web", fields.get("Count", 4), None)
        before = {container.shown.id for _, container in farm.containers()}
        found = await _planned_and_applied(farm.sim, {**WEB, **fields})
        assert sorted(found.split(", ")) == sorted(told.split(", "))
        kept = before & {container.shown.id for _, container in farm.containers()}
        assert not kept or f"keep {len(kept)} container" in found.replace("move", "keep")

    farmed(body)


def test_another_mode_is_told_to_cost_all_containers_of_the_service() -> None:
    """How many nodes fit, the Swarm alone knows."""
    everywhere = {**{name: value for name, value in WEB.items() if name != "Count"}, "Mode": "global"}

    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        (plan,) = await sim.core.dry_runs.plan(_files(everywhere))
        assert any("the service is removed and created again" in note for note in plan.notes)
        assert await _planned_and_applied(sim, everywhere) == "remove 4 container"
        assert await _planned_and_applied(sim, WEB) == "replace 4 container"

    _with_a_swarm(body)


@pytest.mark.parametrize("fields", [{"Image": "web:2"}, {"Ports": [80]}], ids=str)
def test_a_plan_tells_at_which_pace_a_swarm_replaces_containers(fields: dict[str, Any]) -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        (plan,) = await sim.core.dry_runs.plan(_files({**WEB, **fields}))
        assert any("replaced at a time" in note for note in plan.notes)

    _with_a_swarm(body)


def test_a_removal_tells_what_goes_with_it() -> None:
    async def body(sim: Simulation) -> None:
        assert sim.core is not None
        changes = await sim.core.commands.delete_files(_files(WORKERS, WEB), Caller("sim"))
        assert [_told(change) for change in changes] == ["remove 4 container", "remove 3 machine"]

    _with_a_swarm(body)


def test_resolving_a_tag_is_not_said_to_restart_nothing() -> None:
    async def body(sim: Simulation) -> None:
        assert await _planned_and_applied(sim, WEB, ApplyOptions(resolve=True)) == "resolve 4 container"

    _with_a_swarm(body)


@pytest.mark.parametrize("action", ["continue", "pause"])
def test_going_back_from_a_stuck_rollout_keeps_old_containers(action: str) -> None:
    updating = {"MaxUnavailable": 0, "FailureAction": action, "ProgressDeadline": "60s"}

    async def body(farm: Farm) -> None:
        await farm.up(4, Updating=updating)
        before = {container.shown.id for _, container in farm.containers()}
        farm.world.behaviours["web:2"] = Behaviour(health="starting", health_after_s=1.0)
        await farm.apply(4, "web:2", Updating=updating)
        await farm.clock.sleep(200)
        told = await _planned_and_applied(farm.sim, {**workload("web", 4), "Updating": updating})
        assert told == "remove 1 container, keep 4 container"
        assert {container.shown.id for _, container in farm.containers()} == before

    farmed(body)


def test_going_global_counts_one_container_for_each_engine() -> None:
    async def body(farm: Farm) -> None:
        await farm.up(1)
        farm.watch.asked("web", 3, None)
        told = await _planned_and_applied(farm.sim, {"Name": "web", "Image": "web:1", "Mode": "global"})
        assert (told, len(farm.containers())) == ("create 2 container, keep 1 container", 3)

    farmed(body, engines=3)


@pytest.mark.parametrize("count", [1, 2])
def test_a_plan_on_plain_engines_says_that_replicas_stop_first(count: int) -> None:
    mounts = ["data-{{.Task.Slot}}:/data"]

    async def body(farm: Farm) -> None:
        await farm.up(count, Mounts=mounts)
        await farm.clock.sleep(10)
        (plan,) = await farm.sim.core.dry_runs.plan(_files(workload("web", count, "web:2") | {"Mounts": mounts}))
        assert any("stopped before its successor starts" in note for note in plan.notes)

    farmed(body)
