"""The history of a stack, the plan of a rollback, and the names that a freed stack reports."""

import pytest

from skep.model.errors import NotFoundError
from tests.sim.stack_files import SHOP
from tests.sim.stack_project import Project, changes, simulated


async def history(p: Project) -> list[tuple[str, ...]]:
    return [(one.result, *one.changed) for one in reversed(await p.core.history(SHOP))]


@simulated
async def test_the_history_shows_what_each_deploy_did(p: Project) -> None:
    await p.deploy_with_docker()
    await p.deploy(adopt=True)
    p.web["environment"], p.contents["site"] = {"A": "1", "B": "2"}, b"second"
    await p.deploy()
    del p.file["services"]["db"]
    await p.deploy()
    await p.send(prune=True)
    assert await history(p) == [
        ("succeeded", "db, web adopted"),
        ("succeeded", "config site rotated", "web: Configs, Env changed"),
        ("succeeded", "db orphaned"),
        ("deploying", "db removed"),
    ]


@simulated
async def test_the_history_marks_failed_and_incomplete_deploys(p: Project) -> None:
    await p.deploy()
    p.web["image"] = "web:2"
    await p.send()
    p.db["deploy"] = {"placement": {"constraints": ["node.labels.disk==ssd"]}}
    await p.send(rollback_on_failure=True)
    await p.sim.clock.sleep(400)
    _, replaced, failed, rollback = await history(p)
    assert replaced == ("incomplete", "web.Image web:1 -> web:2")
    assert failed[:2] == ("failed", "db: Placement changed")
    assert rollback == ("succeeded", "rollback to generation 1")


@simulated
async def test_a_rollback_does_what_its_plan_says(p: Project) -> None:
    p.db["image"], p.sim.world.registry["web:1"] = "web:2", "sha256:a"
    await p.deploy()
    p.file["services"]["cache"], p.sim.world.registry["web:1"] = {"image": "web:2"}, "sha256:b"
    await p.deploy()
    tasks, plan = p.tasks(), (await p.core.plan_rollback("shop", None)).stack
    assert plan is not None
    assert (plan.restores, plan.notes, len(await history(p))) == (1, (), 2)
    assert changes(plan) == {"shop_web": "configured", "shop_cache": "removed"}
    assert (await p.core.rollback(SHOP, None, "ann")).stack == plan
    await p.settle()
    assert len(tasks - p.tasks()) == plan.totals.restarts + 1 == 4
    with pytest.raises(NotFoundError, match="no generation 9; its history has 3, 2, 1"):
        await p.core.plan_rollback("shop", 9)


@simulated
async def test_a_rollback_plan_names_a_missing_secret(p: Project) -> None:
    await p.deploy()
    p.contents["key"] = b"second"
    await p.deploy()
    del p.swarm.objects.all["secret", "shop_key"]
    assert "secret shop_key is missing" in str(await p.core.plan_rollback("shop", 1))


@simulated
async def test_free_reports_the_names_of_rotated_objects(p: Project) -> None:
    await p.deploy()
    p.contents["site"] = b"second"
    await p.deploy()
    [rotated] = (await p.core.free(SHOP, "ann")).rotated
    assert (rotated.name, rotated.deployed_as) == ("shop_site", p.mounted("shop_web", "Config")[0])
