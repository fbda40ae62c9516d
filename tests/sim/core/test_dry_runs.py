"""A dry run stores nothing, and agrees with the command that follows it."""

from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from skep.controller.workloads.swarm.stack_services import RECENT_IMAGE_S
from skep.model.errors import ConflictError, NotFoundError, RefusedError, SkepError
from skep.model.spec import Key, Kind
from skep.model.views.views import ApplyOptions, Caller, ChangeView, DryRun, PlanView
from skep.specs.parse import SourceFile
from tests.sim.controller import texts, workers, workload
from tests.sim.stack_files import SHOP, request
from tests.sim.stack_project import Project, changes, simulated

WEB, SHOP_WEB = Key(Kind.WORKLOAD, "web"), Key(Kind.WORKLOAD, "shop_web")
MANAGERS, WORKERS = Key(Kind.GROUP, "managers"), Key(Kind.GROUP, "workers")


def scenario(test: Callable[[Project], Awaitable[None]]) -> Callable[[], None]:
    """Start with two releases each of the workload `web` and the stack `shop`."""

    async def with_releases(p: Project) -> None:
        for image in ("web:1", "web:2"):
            p.web["image"] = image
            await p.sim.apply(workload("web", 3, image))
            await p.send()
            await p.settle()
        await test(p)

    return simulated(with_releases)


async def stored(p: Project) -> object:
    views = await p.core.status.views()
    specs = [(view.key, view.generation, view.paused, view.removed) for view in views]
    return specs, await p.core.status.events(0, 0), p.tasks(), set(p.sim.world.machines)


async def command(p: Project, key: Key, run: DryRun) -> tuple[ChangeView, ...]:
    match run.command:
        case "delete":
            return await p.core.commands.delete(
                key, Caller("ann", if_generation=run.if_generation), cascade=run.cascade
            )
        case "scale":
            return (await p.core.commands.scale(key, run.count, Caller("ann", if_generation=run.if_generation)),)
        case "rollback":
            return (await p.core.commands.rollback(key, run.to, Caller("ann", if_generation=run.if_generation)),)
    return (await getattr(p.core.commands, run.command)(key, Caller("ann", if_generation=run.if_generation)),)


async def planned_and_done(p: Project, key: Key, run: DryRun) -> PlanView:
    """Require that the plan stores nothing, and that the command reports the same and removes the announced tasks."""
    before, tasks = await stored(p), p.tasks()
    [plan] = await p.core.dry_runs.of_command(key, run)
    assert await stored(p) == before
    [done] = await command(p, key, replace(run, if_generation=plan.generation))
    assert (plan.key, plan.change) == (done.key, done.change)
    if run.command in ("scale", "rollback"):
        assert (plan.fields, plan.effects, plan.stack) == (done.fields, done.effects, done.stack)
    await p.settle()
    if key.kind is not Kind.GROUP:
        ending = sum(one.count for one in plan.effects if one.effect in ("replace", "remove"))
        for service in plan.stack.services if plan.stack else ():
            ending += service.replicas if service.change == "removed" else service.restarts
        assert len(tasks - p.tasks()) == ending
    return plan


def effects(plan: PlanView) -> dict[str, int]:
    return {one.effect: one.count for one in plan.effects}


@pytest.mark.slow
@scenario
async def test_each_command_does_what_its_plan_says(p: Project) -> None:
    assert effects(await planned_and_done(p, WEB, DryRun("scale", count=5))) == {"create": 2, "keep": 3}
    assert (await planned_and_done(p, WEB, DryRun("scale", count=5))).change == "unchanged"
    rollback = await planned_and_done(p, WEB, DryRun("rollback"))
    assert (rollback.restores, rollback.changed, effects(rollback)) == (1, ("Image web:2 -> web:1",), {"replace": 5})
    assert effects(await planned_and_done(p, WORKERS, DryRun("scale", count=2))) == {"create": 1, "keep": 1}
    owned = await planned_and_done(p, SHOP_WEB, DryRun("scale", count=2))
    assert "the next deploy of stack shop can reset the count" in owned.notes
    assert (await planned_and_done(p, SHOP, DryRun("rollback"))).restores == 1
    for key in (WORKERS, WEB, SHOP):
        runs = (DryRun("retry"), DryRun("pause"), DryRun("pause"), DryRun("resume"), DryRun("resume"), DryRun("delete"))
        results = [(await planned_and_done(p, key, run)).change for run in runs]
        assert results == ["configured", "paused", "unchanged", "resumed", "unchanged", "removed"]


@scenario
async def test_the_plan_of_resuming_shows_the_withheld_release(p: Project) -> None:
    for key in (WEB, SHOP):
        await p.core.commands.pause(key, Caller("ann"))
    p.web["image"] = "web:1"
    await p.sim.apply(workload("web", 3, "web:1"))
    await p.send()
    await p.sim.clock.sleep(30)
    plan, tasks = (await p.core.dry_runs.of_command(WEB, DryRun("resume")))[0], p.tasks()
    assert (plan.changed, effects(plan)) == (("Image web:2 -> web:1",), {"replace": 3})
    await p.core.commands.resume(WEB, Caller("ann"))
    await p.sim.until(lambda views: all(view.converged for view in views if view.name == "web"), 300)
    assert len(tasks - p.tasks()) == 3
    stack = (await planned_and_done(p, SHOP, DryRun("resume"))).stack
    assert stack is not None
    assert changes(stack) == {"shop_web": "configured"}


@scenario
async def test_a_plan_is_refused_with_the_error_of_its_command(p: Project) -> None:
    stale = [DryRun(name, 1) for name in ("scale", "rollback", "retry", "pause", "resume", "delete")]
    cases: list[tuple[Key, DryRun, type[SkepError]]] = [
        *((key, run, ConflictError) for key in (WEB, SHOP) for run in stale),
        (Key(Kind.WORKLOAD, "absent"), DryRun("retry"), NotFoundError),
        (WEB, DryRun("rollback", to=9), NotFoundError),
        (WORKERS, DryRun("rollback"), RefusedError),
        (MANAGERS, DryRun("scale", count=3), RefusedError),
        (MANAGERS, DryRun("delete"), RefusedError),
        (SHOP_WEB, DryRun("rollback"), RefusedError),
        (SHOP_WEB, DryRun("delete"), RefusedError),
    ]
    before = await stored(p)
    for key, run, error in cases:
        with pytest.raises(error) as planned:
            await p.core.dry_runs.of_command(key, run)
        with pytest.raises(error) as done:
            await command(p, key, run)
        assert str(planned.value) == str(done.value)
    assert await stored(p) == before


@scenario
async def test_a_cascade_plans_every_object_that_it_deletes(p: Project) -> None:
    plans = await p.core.dry_runs.of_command(MANAGERS, DryRun("delete", cascade=True))
    assert [one.count for plan in plans for one in plan.effects if one.disks] == [1, 1]
    p.sim.ending |= {"managers", "workers"}
    done = await command(p, MANAGERS, DryRun("delete", cascade=True))
    assert [plan.key for plan in plans] == [change.key for change in done]
    assert {plan.key for plan in plans} == {str(key) for key in (MANAGERS, WORKERS, WEB, SHOP)}


@pytest.mark.slow
@scenario
async def test_plans_work_while_the_cluster_is_unreachable(p: Project) -> None:
    p.sim.world.cut(p.sim.world.group("managers")[0], 600)
    await p.sim.clock.sleep(30)
    [plan] = await p.core.dry_runs.of_command(WEB, DryRun("scale", count=4))
    assert plan.changed == ("Count 3 -> 4",)
    assert plan.notes
    for key in (WEB, SHOP, WORKERS):
        for run in (DryRun("retry"), DryRun("pause"), DryRun("delete")):
            assert [one.key for one in await p.core.dry_runs.of_command(key, run)] == [str(key)]


@pytest.mark.slow
@scenario
async def test_only_the_commands_that_would_be_accepted_are_listed(p: Project) -> None:
    async def listed(key: Key) -> str:
        return " ".join(await p.core.dry_runs.available(key))

    assert await listed(WEB) == "apply scale rollback retry pause restart stop delete"
    assert await listed(SHOP) == "apply rollback retry pause restart stop delete"
    assert await listed(SHOP_WEB) == "scale retry pause restart stop"
    assert await listed(MANAGERS) == "apply retry pause delete"
    await p.core.commands.pause(WORKERS, Caller("ann"))
    assert await listed(WORKERS) == "apply scale retry resume delete"
    await p.core.commands.delete(WEB, Caller("ann"))
    assert await listed(WEB) == ""


@pytest.mark.slow
@scenario
async def test_the_history_has_results_and_rollback_targets(p: Project) -> None:
    async def history(key: Key) -> list[tuple[str, str, bool]]:
        return [(one.image, one.result, one.restorable) for one in await p.core.status.history(key)]

    assert await history(SHOP) == [("", "succeeded", False), ("", "succeeded", True)]
    assert await history(SHOP_WEB) == [("web:2", "succeeded", False), ("web:1", "succeeded", False)]
    p.sim.world.mark_bad("web:1")
    await p.sim.apply(workload("web", 3, "web:1"))
    await p.sim.clock.sleep(1)
    assert (await history(WEB))[0] == ("web:1", "deploying", False)
    await p.sim.clock.sleep(120)
    assert (await history(WEB))[0] == ("web:1", "failed", False)
    await p.sim.apply(workload("web", 4, "web:2"))
    await p.settle()
    assert await history(WEB) == [
        ("web:2", "succeeded", False),
        ("web:1", "failed", True),
        ("web:2", "succeeded", False),
        ("web:1", "succeeded", True),
    ]
    await p.sim.apply(workload("web", 4, "web:1") | {"Updating": {"FailureAction": "rollback"}})
    await p.settle()
    assert (await history(WEB))[:2] == [("web:2", "succeeded", False), ("web:1", "failed", True)]


@scenario
async def test_one_stale_generation_stops_the_whole_apply(p: Project) -> None:
    files = [SourceFile("sim", texts([workers(2), workload("new", 1), workload("web", 4)]))]
    generations = {plan.key: plan.generation for plan in await p.core.dry_runs.plan(files)}
    assert generations == {"group/workers": 1, "workload/new": 0, "workload/web": 2}
    await p.core.commands.retry(WEB, Caller("bob"))
    await p.settle()
    before = await stored(p)
    with pytest.raises(ConflictError, match="workload/web"):
        await p.core.commands.apply(files, Caller("ann"), ApplyOptions(if_generations=generations))
    assert await stored(p) == before
    done = await p.core.commands.apply(
        files, Caller("ann"), ApplyOptions(if_generations=generations | {"workload/web": 3})
    )
    assert [change.change for change in done] == ["configured", "created", "configured"]


@pytest.mark.slow
@scenario
async def test_cached_images_spare_the_registry_for_a_limited_time(p: Project) -> None:
    async def digest_planned(digit: str, *, cached: bool) -> str:
        p.sim.world.registry["web:2"] = f"sha256:{digit * 64}"
        [plan] = await p.core.dry_runs.plan(request(p.spec()), ApplyOptions(cached_images=cached))
        assert plan.stack is not None
        [image] = [one.new for service in plan.stack.services for one in service.fields if one.field == "Image"]
        return image[-1]

    p.web["deploy"] = {"replicas": 4}
    assert await digest_planned("1", cached=True) == "1"
    assert await digest_planned("2", cached=True) == "1"
    assert await digest_planned("3", cached=False) == "3"
    await p.sim.clock.sleep(RECENT_IMAGE_S)
    assert await digest_planned("4", cached=True) == "4"
