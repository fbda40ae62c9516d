"""The history of a stack, the plan of a rollback, and the names that a freed stack reports."""

import pytest

from skep.controller.features.dependencies import Options
from skep.model.docker.images import unaliased
from skep.model.errors import NotFoundError, RefusedError
from skep.model.views.views import Caller, DryRun
from tests.sim.stack_files import SHOP
from tests.sim.stack_project import Project, changes, simulated


async def history(p: Project) -> list[tuple[str, ...]]:
    return [(one.result, *one.changed) for one in reversed(await p.core.status.history(SHOP))]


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


@pytest.mark.slow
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
    tasks, plan = p.tasks(), (await p.core.dry_runs.of_command(SHOP, DryRun("rollback")))[0].stack
    assert plan is not None
    assert (plan.restores, plan.notes, len(await history(p))) == (1, (), 2)
    assert changes(plan) == {"shop_web": "configured", "shop_cache": "removed"}
    assert (await p.core.commands.rollback(SHOP, None, Caller("ann"))).stack == plan
    await p.settle()
    assert len(tasks - p.tasks()) == plan.totals.restarts + 1 == 4
    with pytest.raises(NotFoundError, match="no generation 9; its history has 3, 2, 1"):
        await p.core.dry_runs.of_command(SHOP, DryRun("rollback", to=9))


@simulated
async def test_a_rollback_is_refused_if_its_objects_are_missing(p: Project) -> None:
    p.swarm.objects.create("config", {"Name": "site"}, b"shared")
    p.file["configs"]["site"] = {"external": True}
    await p.deploy()
    p.contents["key"], p.web["configs"] = b"second", []
    await p.deploy()
    del p.swarm.objects.all["secret", "shop_key"], p.swarm.objects.all["config", "site"]
    for command in (
        p.core.dry_runs.of_command(SHOP, DryRun("rollback", to=1)),
        p.core.commands.rollback(SHOP, 1, Caller("ann")),
    ):
        with pytest.raises(RefusedError, match=r"external config site .* does not exist.*\n.*shop_key is missing"):
            await command
    assert len(await history(p)) == 2


@simulated
async def test_a_rollback_can_take_the_port_of_a_service_that_it_removes(p: Project) -> None:
    p.web["ports"] = ["80:80"]
    await p.deploy()
    p.file["services"]["www"] = p.file["services"].pop("web")
    await p.deploy(prune=True)
    await p.core.commands.rollback(SHOP, None, Caller("ann"))
    await p.settle()
    assert {one.name for one in p.swarm.services.listed()} == {"shop_db", "shop_web"}


async def release_with_docker(p: Project, image: str = "web:2") -> None:
    """Deploy with skep, and then give `web` another image, config and network with Docker."""
    await p.deploy()
    p.web |= {"image": image, "networks": ["front"]}
    p.file["networks"], p.file["configs"]["site"]["name"], p.contents["site"] = {"front": {}}, "site2", b"docker"
    await p.deploy_with_docker()
    await p.sim.clock.sleep(30)


@pytest.mark.parametrize("broken", ["web", "db"])
def test_a_failed_deploy_returns_to_the_deploy_of_another_tool(broken: str) -> None:
    async def steps(p: Project) -> None:
        await release_with_docker(p)
        tasks = p.tasks()
        p.web["depends_on"], p.contents["site"] = {"db": {"condition": "service_healthy"}}, b"third"
        p.file["services"][broken]["image"] = "missing:1"
        await p.send(rollback_on_failure=True)
        await p.settle()
        assert (p.swarm.services.named("shop_web").image, p.mounted("shop_web", "Config")[2]) == ("web:2", b"docker")
        assert len(tasks - p.tasks()) == 1
        _, outside, _, rollback = await history(p)
        assert outside[:2] == ("succeeded", "web.Image web:1 -> web:2")
        assert rollback == ("succeeded", "rollback to generation 2")
        await p.core.commands.delete(SHOP, Caller("ann"))
        await p.sim.clock.sleep(60)
        assert p.swarm.objects.all == {}

    simulated(steps)()


@pytest.mark.parametrize("command", ["rollback", "retry"])
def test_the_deploy_of_another_tool_can_be_undone_and_restored(command: str) -> None:
    async def steps(p: Project) -> None:
        await release_with_docker(p)
        await (
            p.core.commands.retry(SHOP, Caller("ann"))
            if command == "retry"
            else p.core.commands.rollback(SHOP, None, Caller("ann"))
        )
        await p.settle()
        assert unaliased(p.swarm.services.named("shop_web").image) == "web:1"
        await p.core.commands.rollback(SHOP, None, Caller("ann"))
        await p.settle()
        assert p.swarm.services.named("shop_web").image == "web:2"

    simulated(steps)()


@simulated
async def test_a_rollback_skips_a_deploy_that_was_rolled_back_unchanged(p: Project) -> None:
    p.sim.world.registry["web:2"] = "sha256:b"
    await release_with_docker(p)
    assert (await p.deploy(resolve_image="changed")).totals.restarts == 0
    await p.core.commands.rollback(SHOP, None, Caller("ann"))
    await p.settle()
    assert (await history(p))[3:] == [("succeeded", "rollback to generation 1")]


@pytest.mark.slow
@simulated
async def test_a_failed_deploy_restores_a_service_that_another_tool_added(p: Project) -> None:
    await p.deploy()
    cache = p.file["services"]["cache"] = {"image": "web:2"}
    await p.deploy_with_docker()
    cache["image"] = "missing:1"
    await p.send(adopt=True, rollback_on_failure=True)
    await p.settle()
    assert p.swarm.services.named("shop_cache").image == "web:2"
    assert (await history(p))[1] == ("succeeded", "cache created")


@pytest.mark.slow
@simulated
async def test_a_plan_counts_the_deploy_of_another_tool_in_a_full_history(p: Project) -> None:
    for number in range(Options().history - 1):
        p.contents["site"] = b"version %d" % number
        await p.deploy()
    p.web["image"], p.file["configs"]["site"]["name"] = "web:2", p.mounted("shop_web", "Config")[0]
    await p.deploy_with_docker()
    del p.file["configs"]["site"]["name"]
    assert [one.name for one in (await p.deploy()).objects if one.change == "removed"] == ["shop_site"]


@simulated
async def test_an_orphan_that_another_tool_deployed_goes_with_prune(p: Project) -> None:
    await release_with_docker(p)
    del p.file["services"]["db"]
    await p.send()
    await p.sim.clock.sleep(120)
    [orphan] = [view for view in await p.sim.views() if view.name == "shop_db"]
    assert any(one.message.endswith("deploy stack shop with --prune") for one in orphan.conditions)
    await p.deploy(prune=True)
    assert [one.name for one in p.swarm.services.listed()] == ["shop_web"]


@simulated
async def test_a_failed_deploy_of_another_tool_is_no_rollback_target(p: Project) -> None:
    await release_with_docker(p, "missing:1")
    await p.send(rollback_on_failure=True)
    await p.settle()
    assert (await history(p))[2:] == [("succeeded", "rollback to generation 1")]


@simulated
async def test_free_reports_the_names_of_rotated_objects(p: Project) -> None:
    await p.deploy()
    p.contents["site"] = b"second"
    await p.deploy()
    [rotated] = (await p.core.commands.free(SHOP, Caller("ann"))).rotated
    assert (rotated.name, rotated.deployed_as) == ("shop_site", p.mounted("shop_web", "Config")[0])
